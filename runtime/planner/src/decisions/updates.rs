//! Which machines are outdated, and which revision their successors get.

use kit_model::{
    Address, GroupSpec, Machine, Maintenance, MaintenanceOrder, RevisionId, Spec, StoppedUpdate,
};

use crate::decisions::Decisions;
use crate::facts::groups::is_in_force;
use crate::facts::member::MemberContext;
use crate::observation::outdated::Outdated;

impl<'s> Decisions<'s> {
    /// Revision for a new machine of `address`: the last good one while an update is stopped, or
    /// while it runs and the lost machine was not updated yet.
    pub(crate) fn repair_revision(
        &self,
        group: &GroupSpec,
        address: &Address,
        dead: Option<&Machine>,
    ) -> &'s RevisionId {
        let facts = self.facts;
        let current = facts.revision_of(address);
        let Some(last_good) = facts.state.last_good.get(&group.name) else {
            return current;
        };
        let Some(former) = facts
            .specs
            .get(last_good)
            .filter(|former| former.contains(address))
        else {
            return current;
        };
        // A host cannot return to its former address.
        if facts.inventory.self_reported && facts.spec.readdressed(former).any(|it| it == address) {
            return current;
        }
        if self.needs_new_data_volume(group, address, former) {
            return current;
        }
        let is_update = |(address, operation): (&Address, &kit_model::Operation)| {
            operation.is_update() && address.group() == group.name
        };
        let was_former = dead.is_none_or(|dead| {
            former
                .groups
                .get(&group.name)
                .is_some_and(|former| former.content == dead.ownership.content)
        });
        let is_updating = facts.state.operations.iter().any(is_update)
            || facts.state.waves().any(|wave| wave.group == group.name);
        let is_stopped =
            self.stopped_update(group).is_some() || facts.state.guard.stopped.is_some();
        if is_stopped || (was_former && (is_updating || facts.grows_with(former, group, address))) {
            last_good
        } else {
            current
        }
    }

    /// The failure that stopped the update of `group` to this revision.
    pub(crate) fn stopped_update(&self, group: &GroupSpec) -> Option<&StoppedUpdate> {
        let stopped = self.next_state.stopped_updates.get(&group.name)?;
        (stopped.revision == self.facts.state.revision).then_some(stopped)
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
            .facts
            .spec
            .members
            .get(address)
            .and_then(|member| member.data_volume())
        else {
            return false;
        };
        let mount = wanted.properties.get("mount");
        let is_in_use = self
            .facts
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

    /// True if a machine of the member is [`Outdated`], or the provider wants a new one.
    pub(crate) fn is_outdated(&self, member: &MemberContext<'s>) -> bool {
        let mut machines = member.observed.live();
        machines.any(|machine| self.why_outdated(member, machine).is_some())
            || self.facts.must_rebalance(member)
    }

    fn why_outdated(&self, member: &MemberContext<'s>, machine: &Machine) -> Option<Outdated> {
        let (facts, state) = (self.facts, &*self.next_state);
        facts.observed.why_outdated(machine, Some(state), |order| {
            is_in_force(order, facts.window_of(member.group))
        })
    }

    pub(crate) fn is_ordered(&self, member: &MemberContext<'s>) -> bool {
        let state = &*self.next_state;
        self.facts.observed.is_ordered(&member.address, state)
    }

    /// Returns why the machine of an update is replaced.
    pub(crate) fn update_reason(&self, member: &MemberContext<'s>, machine: &Machine) -> String {
        match self.why_outdated(member, machine) {
            None if self.facts.must_rebalance(member) => {
                "the provider recommends replacing this spot instance".to_owned()
            }
            // A later revision may have the configuration of this machine again.
            why => why
                .unwrap_or(Outdated::Configuration)
                .describe(self.facts.inventory.wording()),
        }
    }

    /// Returns the revision of an update that starts now. While the update to the committed one is
    /// stopped, an order gets the last good one.
    pub(crate) fn update_revision(&self, member: &MemberContext<'s>) -> &'s RevisionId {
        match self.stopped_update(member.group) {
            Some(_) => self.repair_revision(member.group, &member.address, None),
            None => &self.facts.spec.revision,
        }
    }

    /// True if the member's host must be patched or rebooted now.
    pub(crate) fn needs_maintenance(&self, member: &MemberContext<'s>) -> bool {
        let (facts, state) = (self.facts, &*self.next_state);
        let applies = |order: &MaintenanceOrder| is_in_force(order, facts.window_of(member.group));
        member.observed.live().any(|machine| {
            Maintenance::is_due(state, facts.spec, facts.inventory, machine, applies)
        })
    }
}
