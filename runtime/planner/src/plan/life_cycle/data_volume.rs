//! Second volume of a worker, with its own address: `database.db/data`. It has no Swarm state, so
//! the node stays the same if it is replaced.

use std::time::Duration;

use kit_model::{
    Action, Address, Approval, Condition, GroupSpec, Machine, Operation, Spec, VolumeSpec,
};

use crate::plan::{MemberContext, Planner, Progress, StepResult, outcome_unknown};
use crate::repair;

impl<'s> Planner<'s> {
    /// Prepares the data volume for a new machine. Done once it is free.
    pub(crate) fn prepare_data_volume(
        &mut self,
        member: &MemberContext<'s>,
        wanted: &VolumeSpec<'_>,
        operation: &Operation,
    ) -> StepResult<Progress> {
        let address = &wanted.address;
        let Some(volume) = self.input.observed.member(address).volume() else {
            return self
                .create_data_volume(member, wanted, operation)
                .map(Progress::sent);
        };
        if self.free_volume(member, volume)?.is_sent() {
            return Ok(Progress::Sent);
        }
        let approval = Approval::ReplaceVolume(address.clone());
        let is_former = match self.restore_order(address) {
            // A machine may exist that expects this volume.
            _ if operation.request_hash.is_some() => return Ok(Progress::Done),
            Some((source, after)) => !source.is_restored(volume, after),
            None if self.is_approved(&approval) => {
                volume.ownership.generation < operation.generation
            }
            None => return Ok(Progress::Done),
        };
        if is_former {
            self.add_step(
                &member.address,
                Action::RetireVolume {
                    volume: volume.id.clone(),
                },
                "an operator replaces it",
            )?;
            return Ok(Progress::Sent);
        }
        self.next_state.end_order(address);
        self.next_state.approvals.remove(&approval);
        Ok(Progress::Done)
    }

    /// Creates the first data volume of a member. Another one needs an operator's approval or a
    /// snapshot.
    fn create_data_volume(
        &mut self,
        member: &MemberContext<'s>,
        wanted: &VolumeSpec<'_>,
        operation: &Operation,
    ) -> StepResult {
        let input = self.input;
        let address = &wanted.address;
        let restore = self.restore_order(address);
        // Also after Kit retired the former one: an earlier leader may have created its successor.
        input.check_absence(input.reconcile_state.volume_absence(address))?;
        if !self.gets_other_volume(address) && self.had_data_volume(member, wanted) {
            self.wait(
                Some(address),
                Condition::VolumeDeleted {
                    has_snapshots: wanted.snapshots.is_some(),
                },
            );
            return Err(Condition::DependsOn {
                address: address.clone(),
            });
        }
        if operation.request_hash.is_some()
            || restore
                .as_ref()
                .is_some_and(|(_, after)| operation.generation < *after)
        {
            // The tokens of this generation belong to the former volume.
            return match self.input.creation_left(&member.address) {
                Duration::ZERO => {
                    self.restart(&member.address, operation.kind, &operation.revision)
                }
                left => Err(outcome_unknown("create volume", left)),
            };
        }
        self.add_volume_step(member, wanted, operation)
    }

    /// True if a former machine of the member had a data volume.
    fn had_data_volume(&self, member: &MemberContext<'s>, wanted: &VolumeSpec<'_>) -> bool {
        let input = self.input;
        let last_good = input.last_good(&member.group.name);
        member
            .observed
            .machines
            .iter()
            .any(|machine| machine.ownership.content == wanted.member.content)
            || last_good.map_or(!member.observed.nodes.is_empty(), |spec| {
                spec.volume(&wanted.address).is_some()
            })
    }

    /// True if the member uses a data volume that a machine of the `former` revision would not
    /// mount there.
    pub(crate) fn needs_new_data_volume(
        &self,
        group: &GroupSpec,
        address: &Address,
        former: &Spec,
    ) -> bool {
        let Some(wanted) = self
            .input
            .spec
            .members
            .get(address)
            .and_then(|member| member.data_volume())
        else {
            return false;
        };
        let mount = wanted.properties.get("mount");
        let is_in_use = self
            .input
            .observed
            .member(&wanted.address)
            .volume()
            .is_some()
            && self
                .stopped_update(group)
                .is_none_or(|stopped| stopped.because != *address);
        former
            .volume(&wanted.address)
            .is_none_or(|before| before.properties.get("mount") != mount)
            && (is_in_use || self.restore_order(&wanted.address).is_some())
    }

    /// Attaches the data volume to a running machine that was created with one.
    pub(crate) fn attach_data_volume(
        &mut self,
        context: &MemberContext<'s>,
        machine: &Machine,
    ) -> StepResult<Progress> {
        let input = self.input;
        let revision = input
            .state
            .operations
            .get(&context.address)
            .map_or(&input.spec.revision, |operation| &operation.revision);
        let member = input
            .specs
            .get(revision)
            .and_then(|spec| spec.members.get(&context.address));
        let member = member.filter(|member| member.content == machine.ownership.content);
        let Some(wanted) = member.and_then(|member| member.data_volume()) else {
            return Ok(Progress::Done);
        };
        // Without it, the machine does not start Docker and is replaced.
        let Some(volume) = input.observed.member(&wanted.address).volume() else {
            return Ok(Progress::Done);
        };
        let Some((action, why)) = repair::volume_step(volume, Some(machine), input.inventory)?
        else {
            return Ok(Progress::Done);
        };
        self.start_repair(&context.address)?;
        self.add_step(&wanted.address, action, why)
            .map(Progress::sent)
    }
}
