//! Phase `Create`: a new machine for a member or slot without one, and attempts that have failed.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use kit_model::{
    Action, Address, Condition, ContentHash, Machine, MachineId, MachineRequest, MachineState,
    Operation, OperationKind, Phase, RevisionId, Role, Token,
};

use crate::plan::gate::{Cause, Disruption, Harm, wait_for};
use crate::plan::{MemberContext, Planner, RESERVED_OPERATIONS, StepResult};
use crate::repair::{self, machine_request, with_boot};

impl<'s> Planner<'s> {
    /// Replaces a machine that is terminated or no longer listed.
    pub(crate) fn replace_machine(
        &mut self,
        member: &MemberContext<'s>,
        operation: Option<&Operation>,
    ) -> StepResult {
        let input = self.input;
        let address = &member.address;
        let dead = member.observed.dead();
        let newest_node = member
            .observed
            .nodes
            .iter()
            .filter_map(|node| node.generation)
            .max();
        let is_terminated = dead
            .is_some_and(|dead| newest_node.is_none_or(|node| node <= dead.ownership.generation))
            && (member.group.role != Role::Plain || input.inventory.strong)
            && input.inventory.complete;
        if !is_terminated {
            input.check_machine_absence(address)?;
        }
        self.give_up_after_failures(address)?;
        let Some(operation) = operation else {
            if !is_terminated {
                self.check_mass_failure(member)?;
            }
            return self.start_creation(member, dead);
        };
        self.next_state.advance(
            address,
            Some(match operation.request_hash {
                Some(_) => Phase::Join,
                None => Phase::Create,
            }),
        );
        if let Some(dead) = dead.filter(|dead| dead.ownership.generation >= operation.generation) {
            if operation.pending_termination.contains(&dead.id) {
                // Kit terminated the machine of this operation, as after a removal that was taken
                // back. Its token is used.
                let wanted = self.wanted_revision(member, operation, Some(dead));
                return self.restart(address, operation.kind, wanted);
            }
            return self.restart_creation(member, operation, &dead.id);
        }
        if self.try_other_type(member, operation)?.is_sent() {
            return Ok(());
        }
        let wanted = self.wanted_revision(member, operation, dead);
        let is_new_volume = member.has_volume() && member.observed.volume().is_none();
        // Before a request is recorded, only a volume may have been requested.
        let is_unsent = operation.request_hash.is_none()
            && input.state.operations.contains_key(address)
            && !is_new_volume;
        // A wave stays together as long as its revision creates the right machines.
        let content = |revision| {
            input
                .specs
                .get(revision)
                .and_then(|spec| spec.content_of(address))
        };
        let is_right = *wanted == operation.revision
            || self.reservation_fits(member, operation, wanted) == Some(true)
            || (input.state.wave_of(address).is_some()
                && content(wanted) == content(&operation.revision));
        if operation.kind == OperationKind::Remove
            || (!is_right && (is_unsent || input.creation_left(address).is_zero()))
        {
            self.restart(address, operation.kind, wanted)?;
            let restarted = self.operation(address).cloned();
            return restarted.map_or(Ok(()), |restarted| self.create_machine(member, &restarted));
        }
        self.create_machine(member, operation)
    }

    /// Revision that the machine of an open operation should have now.
    fn wanted_revision(
        &self,
        member: &MemberContext<'s>,
        operation: &Operation,
        dead: Option<&Machine>,
    ) -> &'s RevisionId {
        let current = self.revision_of(&member.address);
        let is_update = operation.is_update() && self.stopped_update(member.group).is_none();
        if is_update || operation.revision == *current {
            current
        } else {
            self.repair_revision(member.group, &member.address, dead)
        }
    }

    /// Starts the operation that creates a machine.
    fn start_creation(&mut self, member: &MemberContext<'s>, dead: Option<&Machine>) -> StepResult {
        let address = &member.address;
        let is_new = dead.is_none() && member.observed.nodes.is_empty();
        if is_new && member.is_manager() {
            // New managers boot together. The join service lets them in one after another.
            let is_new = |other: &Address| {
                self.operation(other)
                    .is_some_and(|operation| operation.kind == OperationKind::Create)
            };
            wait_for(self.manager_in_turn().filter(|other| !is_new(other)))?;
        }
        if is_new && self.input.reconcile_state.is_unconfirmed(address) {
            self.input.check_no_late_machine(address)?;
        }
        let kind = if is_new {
            OperationKind::Create
        } else {
            OperationKind::Repair
        };
        let revision = self.repair_revision(member.group, address, dead);
        let steps = self.steps.len();
        self.start(address, kind, revision, RESERVED_OPERATIONS)?;
        let operation = self.operation(address).cloned();
        let result = operation.map_or(Ok(()), |operation| self.create_machine(member, &operation));
        if self.steps.len() == steps {
            // Other members do not wait for an operation that cannot send anything yet.
            self.next_state.cancel(address);
        }
        result
    }

    /// Creates the machine of an open operation, after its volume.
    pub(crate) fn create_machine(
        &mut self,
        context: &MemberContext<'s>,
        operation: &Operation,
    ) -> StepResult {
        let input = self.input;
        let address = &context.address;
        repair::check_ip(context.member.and_then(|member| member.ip), input.inventory)?;
        if context.has_volume() && self.prepare_volume(context, operation)?.is_sent() {
            return Ok(());
        }
        input.check_resources()?;
        if context.member.is_none() {
            self.check_surplus(address, context.group)?;
        }
        let Some(spec) = input.specs.get(&operation.revision) else {
            return Err(Condition::RevisionUnreadable {
                why: format!("{} is not loaded", operation.revision),
            });
        };
        if let Some(volume) = spec
            .members
            .get(address)
            .and_then(|member| member.data_volume())
            && self
                .prepare_data_volume(context, &volume, operation)?
                .is_sent()
        {
            return Ok(());
        }
        let token = Token::of_generation(&input.state.uid, address, operation.generation);
        let request = machine_request(&input.state.uid, spec, address, operation.generation, token);
        let Some(mut request) = request else {
            return Err(Condition::CannotReproduce);
        };
        if self.joins_as_new_node(context) {
            request = with_boot(request, |boot| boot.new_node = true);
        }
        let request = self.with_maintenance(context, operation, request);
        let is_recorded = match &operation.request_hash {
            Some(recorded) => *recorded == request.hash,
            None => self.reproduces_batch(address, spec),
        };
        if !is_recorded {
            if self.input.creation_left(&context.address).is_zero() {
                let revision = self.repair_revision(context.group, address, None);
                self.restart(address, operation.kind, revision)?;
            }
            return Err(Condition::CannotReproduce);
        }
        let retries = &input.reconcile_state.retries;
        if let Some(gone) = retries.created_machine(address, &request.token) {
            if context.observed.machine(gone).is_none() {
                // A listing may lack a new machine that an earlier one showed.
                input.check_machine_absence(address)?;
            }
            return self.restart_creation(context, operation, gone);
        }
        // A listing that lags may lack a machine whose node has just joined.
        if input.inventory.strong && !context.has_volume() && has_former_node(context, operation) {
            // Another leader created its machine, and the provider has forgotten it. A second
            // machine of this generation could not join.
            input.check_machine_absence(address)?;
            let wanted = self.wanted_revision(context, operation, context.observed.dead());
            return self.restart(address, operation.kind, wanted);
        }
        if input.is_creation_lost(address, &request.token)? {
            return self.count_failure(
                context,
                operation,
                "the provider does not list the new machine",
            );
        }

        let hash = request.hash.clone();
        let why = match context.observed.dead() {
            Some(dead) => input
                .words(&format!("machine {} is gone", dead.id), "Docker is stopped")
                .to_owned(),
            None => input
                .words("none exists", "it is new in the cluster")
                .to_owned(),
        };
        self.send_creation(address, request, why)?;
        self.record_creation(context, operation, hash)
    }

    /// Updates the operation after the request for its machine was planned.
    fn record_creation(
        &mut self,
        member: &MemberContext<'s>,
        operation: &Operation,
        hash: ContentHash,
    ) -> StepResult {
        let (input, address) = (self.input, &member.address);

        let is_new = operation.generation == self.next_state.generation();
        if operation.request_hash.is_none()
            && (is_new || input.state.operations.contains_key(address))
        {
            self.next_state.operation(address)?.request_hash = Some(hash);
            self.next_state.advance(address, Some(Phase::Join));
            if self.has_stopped_by_itself(member, operation) {
                self.next_state.fail(
                    address,
                    "its host was found stopped, and no operation had stopped it",
                );
            }
        }
        Ok(())
    }

    /// True if a host says that its machine is gone, and `operation` did not terminate it. The next
    /// machine gets a join ticket and secrets, so each such claim counts as a failure, which limits
    /// them.
    fn has_stopped_by_itself(&self, member: &MemberContext<'s>, operation: &Operation) -> bool {
        self.input.inventory.self_reported
            && match member.observed.dead() {
                Some(dead) => !operation.pending_termination.contains(&dead.id),
                None => operation.kind == OperationKind::Repair,
            }
    }

    /// Requests a machine. It may get any free IP address that no member of the current revision
    /// owns.
    pub(crate) fn send_creation(
        &mut self,
        address: &Address,
        request: MachineRequest,
        why: String,
    ) -> StepResult {
        let request = MachineRequest {
            reserved_ips: self.reserved_ips(),
            ..request
        };
        self.add_step(address, Action::CreateMachine(Arc::new(request)), why)
    }

    /// Returns the IP addresses that only their members may get.
    pub(crate) fn reserved_ips(&self) -> Arc<BTreeSet<IpAddr>> {
        let mut reserved_ips = Arc::clone(self.input.observed.pinned_ips());
        // A removed member of a service needs its address until it has left.
        for member in self
            .input
            .state
            .services
            .values()
            .flat_map(|members| members.values())
        {
            if !reserved_ips.contains(&member.ip) {
                Arc::make_mut(&mut reserved_ips).insert(member.ip);
            }
        }
        reserved_ips
    }

    /// Restarts an operation after its new machine is gone. Unless the machine was healthy before,
    /// that is a failure. The first one does not stop an update, because anything may have
    /// terminated the machine.
    fn restart_creation(
        &mut self,
        member: &MemberContext<'s>,
        operation: &Operation,
        machine: &MachineId,
    ) -> StepResult {
        // The failure of a host is counted with its next machine.
        if !self
            .input
            .reconcile_state
            .was_healthy_with(&member.address, machine)
            && !self.has_stopped_by_itself(member, operation)
        {
            let why = format!("machine {machine} ended before it was ready");
            let why = self
                .input
                .words(&why, "Docker was stopped before its node was ready");
            let is_first = !self.next_state.failures.contains_key(&member.address);
            if !operation.is_update() || !is_first {
                return self.count_failure(member, operation, why);
            }
            self.next_state.fail(&member.address, why);
        }
        let wanted = self.wanted_revision(member, operation, member.observed.dead());
        self.restart(&member.address, operation.kind, wanted)
    }

    /// Counts a failed creation. Then it is repeated, or paused after too many failures.
    pub(crate) fn count_failure(
        &mut self,
        member: &MemberContext<'s>,
        operation: &Operation,
        why: &str,
    ) -> StepResult {
        let input = self.input;
        let address = &member.address;
        self.check_failures(address)?;
        // Only a machine that runs can be cut off from the Swarm.
        let cause = |machine: &Machine| match machine.state {
            MachineState::Running => Cause::Down,
            _ => Cause::Broken,
        };
        let failed = member
            .observed
            .newest()
            .map(|machine| Disruption::new(Harm::Terminate, cause(machine), member));
        let permit = failed
            .map(|disruption| self.admit(disruption))
            .transpose()?;
        // Without space for the next attempt, the same failure would be counted in each plan.
        self.next_state.operation(address)?;
        // A node that registers just as its former session expires stays down until Docker starts
        // again (20.10.24; SwarmKit's `Dispatcher.register`). So the first such failure stops no update.
        let is_repeated = operation.is_update()
            && has_former_node(member, operation)
            && !self.next_state.failures.contains_key(address);
        self.next_state.fail(address, why);
        let last_good = input.state.last_good.get(&member.group.name);
        let last_good = last_good.filter(|last_good| {
            operation.is_update()
                && !is_repeated
                && operation.revision == input.state.revision
                && **last_good != input.state.revision
        });
        if last_good.is_some() {
            self.next_state.stop_update(&member.group.name, address);
        }
        self.give_up_after_failures(address)?;
        let kind = if last_good.is_some() {
            OperationKind::Repair
        } else {
            operation.kind
        };
        let revision = match last_good {
            Some(last_good) => last_good,
            None if is_repeated => self.wanted_revision(member, operation, None),
            None => self.repair_revision(member.group, address, None),
        };
        self.restart(address, kind, revision)?;
        permit.map_or(Ok(()), |permit| self.terminate(permit, why))
    }
}

/// True if a machine of `operation` has joined the Swarm, and its node is no longer ready.
fn has_former_node(member: &MemberContext<'_>, operation: &Operation) -> bool {
    member.observed.nodes.iter().any(|node| {
        node.generation == Some(operation.generation)
            && node.claims(&member.address)
            && !node.is_ready()
    })
}
