//! Phase `Terminate`, and the machines that Kit replaces without a reboot.

use kit_model::{
    BootReport, Condition, HostProblem, Machine, NewNodeReason, Node, Operation, OperationKind,
    Phase, Role, Volume,
};

use crate::observed::NodeHealth;
use crate::plan::gate::{Cause, Disruption, Harm};
use crate::plan::{MemberContext, Planner, Progress, StepResult};

impl<'s> Planner<'s> {
    /// Returns a machine that the member's own operation has given up, and that still exists.
    pub(crate) fn pending_machine(&self, member: &MemberContext<'s>) -> Option<&'s Machine> {
        let operation = self.next_state.operations.get(&member.address)?;
        member
            .observed
            .live()
            .find(|machine| operation.pending_termination.contains(&machine.id))
    }

    /// Terminates a machine in the member's open operation.
    pub(crate) fn end_machine(
        &mut self,
        member: &MemberContext<'s>,
        machine: &'s Machine,
        cause: Cause,
        why: &str,
    ) -> StepResult {
        match self.admit(Disruption::new(Harm::Terminate, cause, member).of_machine(machine)) {
            // Its node has come back.
            Err(Condition::Draining { .. }) => self.drain_nodes(member, machine, cause).map(drop),
            permit => self.terminate(permit?, why),
        }
    }

    /// Terminates the member's machine in a new operation, which then creates the next one.
    pub(crate) fn replace(
        &mut self,
        member: &MemberContext<'s>,
        cause: Cause,
        kind: OperationKind,
        why: &str,
    ) -> StepResult {
        let permit = self.admit(Disruption::new(Harm::Terminate, cause, member))?;
        let revision = match kind {
            OperationKind::Update | OperationKind::Create => &self.input.spec.revision,
            OperationKind::Repair | OperationKind::Remove => {
                self.repair_revision(member.group, &member.address, member.observed.newest())
            }
        };
        self.restart(&member.address, kind, revision)?;
        self.terminate(permit, why)
    }

    /// Replaces a worker that the provider will end within minutes, as soon as its tasks have moved.
    pub(crate) fn replace_ending(
        &mut self,
        member: &MemberContext<'s>,
        machine: &'s Machine,
    ) -> StepResult {
        self.start_repair(&member.address)?;
        if self.drain_nodes(member, machine, Cause::Decided)?.is_sent() {
            return Ok(());
        }
        self.check_deregistered(machine)?;
        self.end_machine(member, machine, Cause::Decided, "the provider will end it")
    }

    /// Replaces a machine without a ready node, if neither time nor a reboot would help.
    pub(crate) fn replace_broken(
        &mut self,
        member: &MemberContext<'s>,
        operation: Option<&Operation>,
        machine: &'s Machine,
    ) -> StepResult<Progress> {
        let (input, address) = (self.input, &member.address);
        if input.state.guard.kept.contains_key(&machine.id) {
            self.check_disk(member, machine)?;
        }
        let creation =
            operation.filter(|operation| operation.generation == machine.ownership.generation);
        let has_correction =
            self.is_outdated(member) && self.stopped_update(member.group).is_none();
        let result = if let Some(loss) =
            self.lost_state(member, operation, machine, member.observed.node_of(machine))
        {
            // The image may be the reason as well as the Swarm state. So Kit tries another image before a
            // person must decide about the state.
            const WHY: &str = "Docker fails at every start";
            let docker_fails = matches!(
                input.reconcile_state.boot_report(address),
                Some(BootReport::DockerFails(_))
            );
            match creation {
                Some(update) if docker_fails && update.is_update() => {
                    self.count_failure(member, update, WHY)
                }
                _ if docker_fails && has_correction && self.check_failures(address).is_ok() => {
                    self.replace(member, Cause::Broken, OperationKind::Update, WHY)
                }
                _ => self.replace_lost_state(member, loss),
            }
        } else if let Some(creation) = creation
            && creation.revision != input.spec.revision
            && has_correction
            && matches!(
                input.inventory.problems.get(&machine.id),
                Some(HostProblem::BootFailed(_))
            )
        {
            self.replace(
                member,
                Cause::Broken,
                creation.kind,
                "its boot fails, and its configuration has changed",
            )
        } else if member.node_health() == NodeHealth::Down
            && self.is_ordered(member)
            && operation.is_none_or(|operation| operation.phase == Phase::Rebooted)
            && !matches!(
                self.check_disk(member, machine),
                Err(Condition::DataKept { .. })
            )
        {
            self.replace(
                member,
                Cause::Down,
                OperationKind::Repair,
                &self.update_reason(member, machine),
            )
        } else {
            return Ok(Progress::Done);
        };
        result.map(Progress::sent)
    }

    /// Returns the reason why the machine cannot return as the node on its volume, if one is known.
    fn lost_state(
        &self,
        member: &MemberContext<'s>,
        operation: Option<&Operation>,
        machine: &Machine,
        node: Option<&Node>,
    ) -> Option<Condition> {
        let is_old_state = member.has_volume() && !self.is_rejoining(member, operation, machine);
        // Only the volumes of managers are tagged. A worker without Swarm state joins without an
        // approval.
        let is_formed =
            is_old_state && member.observed.volume().is_some_and(|volume| volume.formed);
        let has_no_node =
            is_old_state && member.group.role != Role::Stateful && member.observed.nodes.is_empty();
        let (why, keeps_disk) = match self.input.reconcile_state.boot_report(&member.address) {
            Some(BootReport::Refused(why)) => (why.clone(), false),
            Some(BootReport::NewNode(reason))
                if is_formed || (is_old_state && *reason != NewNodeReason::NoState) =>
            {
                (reason.to_string(), true)
            }
            Some(BootReport::DockerFails(why)) if is_formed || has_no_node => {
                (format!("Docker fails at every start: {why}"), true)
            }
            _ if has_no_node && (is_formed || self.has_lost_node(member, operation, machine)) => {
                (NewNodeReason::NodeRemoved.to_string(), true)
            }
            _ => return None,
        };
        Some(Condition::NewNode {
            node: node.map(|node| node.id.clone()),
            why,
            keeps_disk,
        })
    }

    /// True if a worker without a node had one on this volume, and does not join again by itself.
    fn has_lost_node(
        &self,
        member: &MemberContext<'s>,
        operation: Option<&Operation>,
        machine: &Machine,
    ) -> bool {
        let input = self.input;
        let is_used = |volume: &Volume| volume.ownership.generation < machine.ownership.generation;
        let is_late =
            self.start_left(member, machine).is_zero() && !self.is_in_setup(member, machine);
        let had_joined = input
            .reconcile_state
            .was_healthy_with(&member.address, &machine.id);
        // A machine can join only once, and only during its operation.
        let cannot_join = operation.is_none()
            || had_joined
            || (is_late && member.observed.volume().is_some_and(is_used));
        cannot_join
            && self.had_volume(member)
            && !input.state.failures.contains_key(&member.address)
    }
}
