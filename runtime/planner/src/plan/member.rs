//! The next step of one member or slot. Each plan has at most one, and the next plan starts from a
//! new observation.
//!
//! A dead machine passes through these functions, one plan after another:
//! [`Planner::replace_machine`] (the machine is gone), [`Planner::create_machine`] (its volume,
//! then the machine), [`Planner::repair_machine`] (attach the volume), [`Planner::repair_node`]
//! (wait for the node) and [`Planner::finish_operation`].

use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Action, Address, Approval, BootReport, Condition, ContentHash, HostProblem, Machine, MachineId,
    MachineRequest, MachineState, NewNodeReason, Node, NodeRole, NodeState, Operation,
    OperationKind, Reachability, RevisionId, Role, Token, Volume,
};

use super::{MemberContext, Planner, RESERVED_OPERATIONS, StepResult, outcome_unknown};
use crate::observed::NodeHealth;
use crate::repair::{self, RepairStep, machine_request, with_boot};

impl<'s> Planner<'s> {
    /// Plans the next step of a member or slot, or records what it waits for.
    pub(super) fn plan_member(&mut self, it: &MemberContext<'s>) {
        let result = self.next_step(it);
        self.report(&it.address, result);
    }

    fn next_step(&mut self, it: &MemberContext<'s>) -> StepResult {
        // A member with an operation cannot be paused. A later one has only demoted its node.
        self.check_not_paused(&it.address)
            .inspect_err(|_| self.end(&it.address))?;
        let is_lost_vote = |node: &&Node| node.may_vote() && node.state == NodeState::Down;
        if !it.is_manager() && it.observed.nodes.iter().any(is_lost_vote) {
            // A promoted worker that is down only raises the majority.
            self.check_no_vote(it)?;
        }
        if self.leave_stopped_wave(it)? {
            return Ok(());
        }
        let operation = self.next_state.state().operation(&it.address);
        self.use_volume_approval(it, operation.as_ref());
        let pending = operation
            .iter()
            .flat_map(|operation| &operation.pending_termination);
        let mut pending = pending.filter_map(|id| it.observed.machine(id));
        if let Some(machine) = pending.find(|machine| !machine.state.is_terminal()) {
            return self.terminate(it, machine);
        }
        let live: Vec<&'s Machine> = it.observed.live().collect();
        if operation
            .as_ref()
            .is_some_and(|operation| operation.availability.is_some())
            && live.len() < 2
        {
            self.give_up_after_failures(&it.address)?;
        }
        match live[..] {
            [] => self.replace_machine(it, operation.as_ref()),
            [machine] => match self.input.inventory.problems.get(&machine.id) {
                Some(HostProblem::Unreachable { why, has_power }) => {
                    self.restart_host(it, machine, why, *has_power)
                }
                _ => self.repair_machine(it, operation.as_ref(), machine),
            },
            _ => self.terminate_surplus(it, &live),
        }
    }

    /// Terminates a machine that is pending termination.
    fn terminate(&mut self, it: &MemberContext<'s>, machine: &Machine) -> StepResult {
        let input = self.input;
        if matches!(
            machine.state,
            MachineState::ShuttingDown | MachineState::Unknown
        ) {
            return repair::check_running(machine);
        }
        if let Err(condition) = self.may_stop(it) {
            let survived = !input.reconcile_state.may_be_terminated(&it.address)
                && input
                    .healthy_left(&it.address, input.policy.settle_time)
                    .is_zero();
            let is_outage = matches!(condition, Condition::OperatorTerminates { .. });
            if survived && self.transfer_leadership.is_none() && !is_outage {
                // It came back before it was terminated. An update of it waits for its turn again,
                // and a repair is done.
                self.next_state
                    .operation(&it.address)?
                    .pending_termination
                    .remove(&machine.id);
            }
            return Err(condition);
        }
        self.check_join_is_over(it, machine)?;
        if !self.drain_returned(it, machine)? {
            return Ok(());
        }
        self.note_stopped(it);
        let action = Action::TerminateMachine {
            machine: machine.id.clone(),
        };
        self.add_step(
            &it.address,
            action,
            format!("machine {} must be terminated", machine.id),
        )
    }

    /// Records in the cluster state that a machine is pending termination, and terminates it.
    pub(super) fn mark_and_terminate(
        &mut self,
        it: &MemberContext<'s>,
        machine: &Machine,
        why: &str,
    ) -> StepResult {
        if machine.state == MachineState::Unknown {
            return repair::check_running(machine);
        }
        if it.address == *self.input.me {
            return Err(self.replace_leader(it));
        }
        if !it.is_manager() {
            self.check_no_vote(it)?;
        }
        self.keep_data(it, machine)?;
        if let Some(node) = it.anonymous_node(machine) {
            return self.record_node(&it.address, node);
        }
        self.next_state
            .operation(&it.address)?
            .pending_termination
            .insert(machine.id.clone());
        self.check_host_is_idle(it)?;
        self.check_join_is_over(it, machine)?;
        self.note_stopped(it);
        self.add_step(
            &it.address,
            Action::TerminateMachine {
                machine: machine.id.clone(),
            },
            why,
        )
    }

    /// Replaces a machine that is terminated or no longer listed.
    fn replace_machine(
        &mut self,
        it: &MemberContext<'s>,
        operation: Option<&Operation>,
    ) -> StepResult {
        let input = self.input;
        let address = &it.address;
        self.use_rejoin_order(it, operation);
        let dead = it.observed.dead();
        let newest_node = it
            .observed
            .nodes
            .iter()
            .filter_map(|node| node.generation)
            .max();
        let is_terminated = dead
            .is_some_and(|dead| newest_node.is_none_or(|node| node <= dead.ownership.generation))
            && (it.group.role != Role::Plain || input.inventory.strong)
            && input.inventory.complete;
        if !is_terminated {
            input.check_machine_absence(address)?;
        }
        self.give_up_after_failures(address)?;
        let Some(operation) = operation else {
            if !is_terminated {
                self.check_mass_failure(it)?;
            }
            return self.start_creation(it, dead);
        };
        if let Some(dead) = dead.filter(|dead| dead.ownership.generation >= operation.generation) {
            if operation.pending_termination.contains(&dead.id) {
                // Kit terminated the machine of this operation, as after a removal that was taken
                // back. Its token is used.
                let wanted = self.wanted_revision(it, operation, Some(dead));
                return self.next_state.start(address, operation.kind, wanted, 0);
            }
            return self.restart_creation(it, operation, &dead.id);
        }
        let wanted = self.wanted_revision(it, operation, dead);
        let is_new_volume = it.has_volume() && it.observed.volume().is_none();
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
            || (input.state.wave_of(address).is_some()
                && content(wanted) == content(&operation.revision));
        if !is_right && (is_unsent || self.confirmation_wait(&it.address).is_zero()) {
            self.next_state.start(address, operation.kind, wanted, 0)?;
            let restarted = self.next_state.state().operation(address);
            return restarted.map_or(Ok(()), |restarted| self.create_machine(it, &restarted));
        }
        self.create_machine(it, operation)
    }

    /// Returns the time for which an earlier request may still give the member a running machine.
    pub(super) fn confirmation_wait(&self, address: &Address) -> Duration {
        let input = self.input;
        let inventory = input.inventory;
        let mut unfinished = inventory.unfinished.iter();
        if inventory.creates_in_steps
            && inventory.complete
            && !unfinished.any(|machine| machine.address == *address)
        {
            return Duration::ZERO;
        }
        input.timer(
            input.policy.settle_time,
            input.reconcile_state.unconfirmed_for(address, input.now),
        )
    }

    /// Revision that the machine of an open operation should have now.
    fn wanted_revision(
        &self,
        it: &MemberContext<'s>,
        operation: &Operation,
        dead: Option<&Machine>,
    ) -> &'s RevisionId {
        let current = &self.input.spec.revision;
        let is_update =
            operation.kind == OperationKind::Update && self.stopped_update(it.group).is_none();
        if is_update || operation.revision == *current {
            current
        } else {
            self.repair_revision(it.group, &it.address, dead)
        }
    }

    /// Starts the operation that creates a machine.
    fn start_creation(&mut self, it: &MemberContext<'s>, dead: Option<&Machine>) -> StepResult {
        let address = &it.address;
        let is_new = dead.is_none() && it.observed.nodes.is_empty();
        if is_new && it.is_manager() {
            // New managers join one after another.
            if let Some(other) = self.other_busy(it) {
                return Err(Condition::AnotherDisrupted {
                    address: other.clone(),
                });
            }
        }
        let left = self.confirmation_wait(&it.address);
        if is_new && !left.is_zero() && self.input.reconcile_state.is_unconfirmed(address) {
            return Err(outcome_unknown("create machine", left));
        }
        let kind = if is_new {
            OperationKind::Create
        } else {
            OperationKind::Repair
        };
        let revision = self.repair_revision(it.group, address, dead);
        let steps = self.steps.len();
        self.start(address, kind, revision, RESERVED_OPERATIONS)?;
        let operation = self.next_state.state().operation(address);
        let result = operation.map_or(Ok(()), |operation| self.create_machine(it, &operation));
        if self.steps.len() == steps {
            // Other members do not wait for an operation that cannot send anything yet.
            self.next_state.cancel(address);
        }
        result
    }

    /// Creates the machine of an open operation, after its volume.
    pub(super) fn create_machine(
        &mut self,
        it: &MemberContext<'s>,
        operation: &Operation,
    ) -> StepResult {
        let input = self.input;
        let address = &it.address;
        repair::check_ip(it.member.and_then(|member| member.ip), input.inventory)?;
        if it.has_volume() && !self.prepare_volume(it, operation)? {
            return Ok(());
        }
        input.check_resources()?;
        if it.member.is_none() {
            self.check_surplus(address, it.group)?;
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
            && !self.prepare_data_volume(it, &volume, operation)?
        {
            return Ok(());
        }
        let token = Token::of_generation(&input.state.uid, address, operation.generation);
        let request = machine_request(&input.state.uid, spec, address, operation.generation, token);
        let Some(mut request) = request else {
            return Err(Condition::CannotReproduce);
        };
        if self.joins_as_new_node(it) {
            request = with_boot(request, |boot| boot.new_node = true);
        }
        let request = self.with_maintenance(it, operation, request);
        let is_recorded = match &operation.request_hash {
            Some(recorded) => *recorded == request.hash,
            None => self.reproduces_batch(address, spec),
        };
        if !is_recorded {
            if self.confirmation_wait(&it.address).is_zero() {
                let revision = self.repair_revision(it.group, address, None);
                self.next_state
                    .start(address, operation.kind, revision, 0)?;
            }
            return Err(Condition::CannotReproduce);
        }
        let retries = &input.reconcile_state.retries;
        if let Some(gone) = retries.created_machine(address, &request.token) {
            if it.observed.machine(gone).is_none() {
                // A listing may lack a new machine that an earlier one showed.
                input.check_machine_absence(address)?;
            }
            return self.restart_creation(it, operation, gone);
        }
        // A listing that lags may lack a machine whose node has just joined.
        if input.inventory.strong && !it.has_volume() && has_former_node(it, operation) {
            // Another leader created its machine, and the provider has forgotten it. A second
            // machine of this generation could not join.
            input.check_machine_absence(address)?;
            let wanted = self.wanted_revision(it, operation, it.observed.dead());
            return self.next_state.start(address, operation.kind, wanted, 0);
        }
        if retries.is_lost(address, &request.token, input.inventory.at) {
            return self.count_failure(
                it,
                operation,
                "the provider does not list the new machine",
                None,
            );
        }
        if retries.is_lost(address, &request.token, input.now) {
            // The next listing is late enough to decide.
            return Err(outcome_unknown("create machine", Duration::ZERO));
        }
        let hash = request.hash.clone();
        let why = it.observed.dead().map_or("none exists".to_owned(), |dead| {
            format!("machine {} is gone", dead.id)
        });
        self.send_creation(address, request, why)?;
        self.record_creation(it, operation, hash)
    }

    /// Updates the operation after the request for its machine was planned.
    fn record_creation(
        &mut self,
        it: &MemberContext<'s>,
        operation: &Operation,
        hash: ContentHash,
    ) -> StepResult {
        let (input, address) = (self.input, &it.address);
        if operation.kind == OperationKind::Remove {
            // The removal was taken back, and its operation would give the new machine no join
            // ticket.
            self.next_state.operation(address)?.kind = OperationKind::Repair;
        }
        let is_new = operation.generation == self.next_state.generation();
        if operation.request_hash.is_none()
            && (is_new || input.state.operations.contains_key(address))
        {
            self.next_state.operation(address)?.request_hash = Some(hash);
            if self.has_stopped_by_itself(it, operation) {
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
    fn has_stopped_by_itself(&self, it: &MemberContext<'s>, operation: &Operation) -> bool {
        self.input.inventory.self_reported
            && match it.observed.dead() {
                Some(dead) => !operation.pending_termination.contains(&dead.id),
                None => operation.kind == OperationKind::Repair,
            }
    }

    /// Requests a machine. It may get any free IP address that no member of the current revision
    /// owns.
    pub(super) fn send_creation(
        &mut self,
        address: &Address,
        request: MachineRequest,
        why: String,
    ) -> StepResult {
        let request = MachineRequest {
            reserved_ips: Arc::clone(self.input.pinned_ips()),
            ..request
        };
        self.add_step(address, Action::CreateMachine(Arc::new(request)), why)
    }

    /// Restarts an operation after its new machine is gone. Unless the machine was healthy before,
    /// that is a failure. The first one does not stop an update, because anything may have
    /// terminated the machine.
    fn restart_creation(
        &mut self,
        it: &MemberContext<'s>,
        operation: &Operation,
        machine: &MachineId,
    ) -> StepResult {
        // The failure of a host is counted with its next machine.
        if !self
            .input
            .reconcile_state
            .was_healthy_with(&it.address, machine)
            && !self.has_stopped_by_itself(it, operation)
        {
            let why = format!("machine {machine} ended before it was ready");
            let is_first = !self.next_state.state().failures.contains_key(&it.address);
            if operation.kind != OperationKind::Update || !is_first {
                return self.count_failure(it, operation, &why, None);
            }
            self.next_state.fail(&it.address, &why);
        }
        let wanted = self.wanted_revision(it, operation, it.observed.dead());
        self.next_state
            .start(&it.address, operation.kind, wanted, 0)
    }

    /// Counts a failed creation. Then it is repeated, or paused after too many failures. `machine`
    /// is the failed one, if it exists.
    pub(super) fn count_failure(
        &mut self,
        it: &MemberContext<'s>,
        operation: &Operation,
        why: &str,
        machine: Option<&Machine>,
    ) -> StepResult {
        let input = self.input;
        let address = &it.address;
        self.check_failures(address)?;
        if let Some(machine) = machine {
            if machine.state == MachineState::Running {
                input.check_election()?;
            }
            self.may_stop(it)?;
            self.keep_data(it, machine)?;
        }
        // Without space for the next attempt, the same failure would be counted in each plan.
        self.next_state.operation(address)?;
        self.next_state.fail(address, why);
        self.use_rejoin_order(it, Some(operation));
        let last_good = input.state.last_good.get(&it.group.name);
        let last_good = last_good.filter(|last_good| {
            operation.kind == OperationKind::Update
                && operation.revision == input.state.revision
                && **last_good != input.state.revision
        });
        if last_good.is_some() {
            self.next_state.stop_update(&it.group.name, address);
        }
        self.give_up_after_failures(address)?;
        let kind = if last_good.is_some() {
            OperationKind::Repair
        } else {
            operation.kind
        };
        let revision = last_good.unwrap_or_else(|| self.repair_revision(it.group, address, None));
        self.next_state.start(address, kind, revision, 0)?;
        machine.map_or(Ok(()), |machine| self.mark_and_terminate(it, machine, why))
    }

    /// Brings a machine to running with its volume, then continues with its node.
    fn repair_machine(
        &mut self,
        it: &MemberContext<'s>,
        operation: Option<&Operation>,
        machine: &Machine,
    ) -> StepResult {
        let input = self.input;
        if let Some(operation) = operation
            && machine.state == MachineState::Pending
            && self.start_left(it, machine).is_zero()
        {
            return self.count_failure(
                it,
                operation,
                &self.start_timed_out(it, "not started"),
                Some(machine),
            );
        }
        if machine.state == MachineState::Running
            && it.has_volume()
            && it.observed.volume().is_none()
        {
            return self.replace_missing_volume(it, machine);
        }
        let ip = it.member.and_then(|member| member.ip);
        match repair::next_step(it.observed, ip, it.has_volume(), input.inventory)? {
            RepairStep::Send(action, why) => {
                self.start_repair(&it.address)?;
                self.add_step(&it.address, action, why)
            }
            RepairStep::Done if self.attach_data_volume(it, machine)? => Ok(()),
            RepairStep::Done | RepairStep::Create => self.repair_node(it, operation, machine),
        }
    }

    /// Waits for the node of a running machine. If it stays away, the machine is rebooted, then
    /// replaced.
    fn repair_node(
        &mut self,
        it: &MemberContext<'s>,
        operation: Option<&Operation>,
        machine: &Machine,
    ) -> StepResult {
        let input = self.input;
        let address = &it.address;
        let node = it.observed.node_of(machine);
        // A node votes before it is ready, and quorum recovery counts only members with a formed
        // volume.
        let votes = it.is_manager()
            && node
                .and_then(|node| node.manager)
                .is_some_and(|status| status.reachability != Reachability::Unreachable);
        if let Some(volume) = it
            .observed
            .volume()
            .filter(|volume| votes && !volume.formed)
        {
            self.start(address, OperationKind::Create, &input.spec.revision, 0)?;
            let action = Action::MarkFormed {
                volume: volume.id.clone(),
            };
            return self.add_step(address, action, "volume has the state of a manager");
        }
        let health = it.observed.assess(it.group.role, it.has_volume()).node;
        if votes || health == NodeHealth::NotPromoted {
            self.forget_removal(it, operation);
        }
        match (health, node) {
            (NodeHealth::NotNeeded, _) => {
                return self.finish_operation(it, operation, machine, None);
            }
            _ if health.is_ready() => return self.finish_operation(it, operation, machine, node),
            (NodeHealth::NotPromoted, Some(node)) => return self.promote(it, node, machine),
            (NodeHealth::Unknown, Some(node)) => {
                return Err(Condition::NodeUnknown {
                    node: node.id.clone(),
                });
            }
            _ => {}
        }
        if input.state.guard.kept.contains_key(&machine.id) {
            self.keep_data(it, machine)?;
        }
        let has_reported = node.is_some() || health == NodeHealth::Down;
        if let Some(loss) = self.lost_state(it, operation, machine, node) {
            return match self.input.reconcile_state.boot_report(address) {
                Some(BootReport::DockerFails(_)) => {
                    self.replace_image(it, operation, machine, loss)
                }
                _ => self.replace_lost_state(it, machine, loss),
            };
        }
        if let Some(operation) =
            operation.filter(|operation| self.is_corrected(it, operation, machine))
        {
            if it.is_manager() {
                self.may_repair(it)?;
            }
            self.restart_operation(address, operation)?;
            return self.mark_and_terminate(
                it,
                machine,
                "its boot fails, and its configuration has changed",
            );
        }
        if operation.is_some_and(|operation| {
            operation.rebooted && machine.ownership.generation < operation.generation
        }) {
            return self.continue_reboot(it, machine);
        }
        self.wait_for_node(it, operation, machine, node, has_reported)
    }

    /// Starts `operation` again in a new generation, with the committed revision.
    fn restart_operation(&mut self, address: &Address, operation: &Operation) -> StepResult {
        self.next_state
            .start(address, operation.kind, &self.input.spec.revision, 0)
    }

    /// Waits while a machine may still join. After that, counts a failure or reboots the machine.
    fn wait_for_node(
        &mut self,
        it: &MemberContext<'s>,
        operation: Option<&Operation>,
        machine: &Machine,
        node: Option<&Node>,
        has_reported: bool,
    ) -> StepResult {
        let address = &it.address;
        let is_joining = !self.start_left(it, machine).is_zero();
        match operation {
            Some(operation) if is_former(operation, machine) => {
                self.continue_update(it, machine, node)
            }
            // Without an operation, quorum recovery or an earlier leader created the machine.
            Some(_) | None if is_joining && (operation.is_some() || !has_reported) => {
                Err(match it.group.role {
                    Role::Stateful => service_starts(it, machine),
                    _ => self.start_condition(it, machine),
                })
            }
            // An update of a service that does not become healthy is taken back. Other members may
            // need hours to copy their data.
            Some(operation)
                if has_reported && node.is_none() && operation.kind != OperationKind::Update =>
            {
                if !self.is_outdated(it) {
                    let why = it.service_failure(machine);
                    return Err(Condition::ServiceNotStarted {
                        why: why.unwrap_or_default(),
                    });
                }
                if !self.has_failed_lastingly(it) {
                    return Err(service_starts(it, machine));
                }
                self.restart_operation(address, operation)?;
                self.mark_and_terminate(it, machine, "machine is outdated")
            }
            // A new leader may only miss the reports.
            None if it.group.role == Role::Stateful && !has_reported => {
                Err(service_starts(it, machine))
            }
            Some(operation) => {
                if operation.kind == OperationKind::Repair {
                    self.check_mass_failure(it)?;
                }
                let why = match it.service_failure(machine) {
                    Some(why) => {
                        format!("its service did not become healthy within `start_timeout`: {why}")
                    }
                    None => self.why_not_joined(it, machine),
                };
                self.count_failure(it, operation, &why, Some(machine))
            }
            None => self.reboot(it, machine, has_reported),
        }
    }

    /// Clears what an earlier removal has recorded for a manager that gets its vote back. If it is
    /// removed again, a recovery would take that as proof of its demotion.
    fn forget_removal(&mut self, it: &MemberContext<'s>, operation: Option<&Operation>) {
        self.use_rejoin_order(it, operation);
        if operation.is_some_and(|operation| operation.kind == OperationKind::Remove)
            && let Ok(operation) = self.next_state.operation(&it.address)
        {
            operation.kind = OperationKind::Repair;
        }
    }

    /// True if the new machine of a host fails to boot, and a later revision has changed it. It
    /// need not wait for its timeout.
    fn is_corrected(
        &self,
        it: &MemberContext<'s>,
        operation: &Operation,
        machine: &Machine,
    ) -> bool {
        matches!(
            self.input.inventory.problems.get(&machine.id),
            Some(HostProblem::BootFailed(_))
        ) && operation.generation == machine.ownership.generation
            && operation.revision != self.input.spec.revision
            && self.is_outdated(it)
            && self.stopped_update(it.group).is_none()
    }

    /// Replaces a machine on which Docker fails at every start. The image may be the reason as well
    /// as the Swarm state. So a failed update is taken back, and an outdated machine gets the
    /// committed revision, before a person must decide about the state.
    fn replace_image(
        &mut self,
        it: &MemberContext<'s>,
        operation: Option<&Operation>,
        machine: &Machine,
        loss: Condition,
    ) -> StepResult {
        const WHY: &str = "Docker fails at every start";
        let updated = operation.filter(|operation| {
            operation.kind == OperationKind::Update
                && operation.generation == machine.ownership.generation
        });
        if let Some(operation) = updated {
            return self.count_failure(it, operation, WHY, Some(machine));
        }
        if !self.is_outdated(it)
            || self.stopped_update(it.group).is_some()
            || self.check_failures(&it.address).is_err()
        {
            return self.replace_lost_state(it, machine, loss);
        }
        if it.is_manager() {
            self.may_repair(it)?;
        }
        self.next_state.start(
            &it.address,
            OperationKind::Update,
            &self.input.spec.revision,
            0,
        )?;
        self.mark_and_terminate(it, machine, WHY)
    }

    /// Returns the reason why the machine cannot return as the node on its volume, if one is known.
    fn lost_state(
        &self,
        it: &MemberContext<'s>,
        operation: Option<&Operation>,
        machine: &Machine,
        node: Option<&Node>,
    ) -> Option<Condition> {
        let is_old_state = it.has_volume() && !self.is_rejoining(it, operation, machine);
        // Only the volumes of managers are tagged. A worker without Swarm state joins without an
        // approval.
        let is_formed = is_old_state && it.observed.volume().is_some_and(|volume| volume.formed);
        let has_no_node =
            is_old_state && it.group.role != Role::Stateful && it.observed.nodes.is_empty();
        let (why, keeps_disk) = match self.input.reconcile_state.boot_report(&it.address) {
            Some(BootReport::Refused(why)) => (why.clone(), false),
            Some(BootReport::NewNode(reason))
                if is_formed || (is_old_state && *reason != NewNodeReason::NoState) =>
            {
                (reason.to_string(), true)
            }
            Some(BootReport::DockerFails(why)) if is_formed || has_no_node => {
                (format!("Docker fails at every start: {why}"), true)
            }
            _ if has_no_node && (is_formed || self.has_lost_node(it, operation, machine)) => {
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
        it: &MemberContext<'s>,
        operation: Option<&Operation>,
        machine: &Machine,
    ) -> bool {
        let input = self.input;
        let is_used = |volume: &Volume| volume.ownership.generation < machine.ownership.generation;
        let is_late = self.start_left(it, machine).is_zero() && !self.is_in_setup(it, machine);
        let had_joined = input
            .reconcile_state
            .was_healthy_with(&it.address, &machine.id);
        // A machine can join only once, and only during its operation.
        let cannot_join = operation.is_none()
            || had_joined
            || (is_late && it.observed.volume().is_some_and(is_used));
        cannot_join && self.had_volume(it) && !input.state.failures.contains_key(&it.address)
    }

    /// Promotes the node of a manager. The entry that it replaces is demoted first.
    fn promote(&mut self, it: &MemberContext<'s>, node: &Node, machine: &Machine) -> StepResult {
        let is_replaced = |other: &&&Node| {
            other.id != node.id && other.manager.is_some() && other.state != NodeState::Ready
        };
        if let Some(former) = it.observed.nodes.iter().find(is_replaced) {
            self.start_repair(&it.address)?;
            return self.demote(it, former);
        }
        if node.role == NodeRole::Manager {
            return Err(Condition::Joining {
                machine: machine.id.clone(),
            });
        }
        self.start_repair(&it.address)?;
        self.set_role(
            &it.address,
            node,
            NodeRole::Manager,
            "node is not a manager yet",
        )
    }

    /// Demotes a manager that lost its state.
    pub(super) fn demote(&mut self, it: &MemberContext<'s>, node: &Node) -> StepResult {
        if node.role == NodeRole::Worker {
            return Err(Condition::Demoting {
                node: node.id.clone(),
            });
        }
        self.may_repair(it)?;
        self.input
            .voters
            .may_demote(node.is_healthy_voter().then_some(&it.address))?;
        self.set_role(
            &it.address,
            node,
            NodeRole::Worker,
            format!(
                "node {} lost its state and still counts as a voter",
                node.id
            ),
        )
    }

    /// Finishes the operation of a member after its node is ready: former nodes, node settings, and
    /// time to stabilize.
    fn finish_operation(
        &mut self,
        it: &MemberContext<'s>,
        operation: Option<&Operation>,
        machine: &Machine,
        node: Option<&'s Node>,
    ) -> StepResult {
        let input = self.input;
        let address = &it.address;
        if let Some(node) =
            node.filter(|_| !it.is_manager() && input.inventory.ending.contains(&machine.id))
        {
            return self.replace_ending(it, machine, node);
        }
        if operation.is_some_and(|operation| is_former(operation, machine)) {
            return self.continue_update(it, machine, node);
        }
        self.use_rejoin_order(it, operation);
        self.check_maintenance_is_over(it, machine)?;
        if let Some(node) = node
            && (self.remove_former_node(it, node)? || self.change_node(it, operation, node)?)
        {
            return Ok(());
        }
        let Some(operation) = operation else {
            // The approval was for an earlier loss.
            self.next_state
                .withdraw(&Approval::ReplaceVolume(address.clone()));
            return Ok(());
        };
        if input.state.wave_of(address).is_some() {
            // The wave checks all its slots together.
            return Ok(());
        }
        if operation.rebooted {
            // The operation must still be open when a late reboot arrives.
            self.check_reboot_settled(address)?;
        }
        let keeps_node = operation.kind == OperationKind::Remove || it.member.is_none();
        if keeps_node
            && operation.availability.is_some()
            && let left = input.settle_left()
            && !left.is_zero()
        {
            // Only the operation can take back a drain that arrives late.
            return Err(Condition::WaveCancelled { left });
        }
        if it.member.is_none() && operation.kind == OperationKind::Remove {
            self.check_nodes_noticed(it.group, |claimed| claimed == address)?;
        }
        // A new machine has Kit's engine labels. A node without them may be that of the former
        // machine, which is not reported as down yet.
        let may_be_former =
            operation.request_hash.is_some() && node.is_some_and(|node| !node.claims(address));
        let must_stabilize = operation.kind == OperationKind::Update
            || (it.is_manager() && operation.kind != OperationKind::Create)
            || may_be_former;
        if must_stabilize {
            input.check_stable(address)?;
        }
        if operation.kind == OperationKind::Update {
            self.check_registered(it, machine)?;
            let failure = self.maintenance_failure(it, operation, machine);
            if let Some(why) = failure.or(self.health_failure(it, machine, &operation.revision)?) {
                self.next_state.fail(address, &why);
                self.next_state.stop_update(&it.group.name, address);
            }
            self.check_tasks_returned(it)?;
        }
        if input.state.operations.contains_key(address) {
            self.end(address);
        }
        self.next_state.use_approvals(address);
        Ok(())
    }

    /// Replaces a worker that the provider will end within minutes, as soon as its tasks have
    /// moved.
    fn replace_ending(
        &mut self,
        it: &MemberContext<'s>,
        machine: &Machine,
        node: &Node,
    ) -> StepResult {
        self.start_repair(&it.address)?;
        if node.state == NodeState::Ready
            && !self.drain(&it.address, node, it.group.drain_timeout)?
        {
            return Ok(());
        }
        self.check_deregistered(it)?;
        self.mark_and_terminate(it, machine, "the provider will end it")
    }

    /// Removes the node of a former machine. Returns false if there is none.
    fn remove_former_node(&mut self, it: &MemberContext<'s>, own: &Node) -> StepResult<bool> {
        let is_removable = |node: &&&Node| {
            node.id != own.id && node.manager.is_none() && it.observed.is_gone(node)
        };
        let former = it.observed.nodes.iter().find(is_removable);
        // An incomplete listing may lack the machine that returns as this node.
        let Some(node) = former.filter(|_| self.input.inventory.complete) else {
            return Ok(false);
        };
        self.start_repair(&it.address)?;
        self.remove_node(
            &it.address,
            node,
            format!("node {} cannot come back", node.id),
        )?;
        Ok(true)
    }

    /// Removes a node from the Swarm. Docker refuses that while the node is ready.
    pub(super) fn remove_node(
        &mut self,
        address: &Address,
        node: &Node,
        why: String,
    ) -> StepResult {
        if node.state == NodeState::Ready {
            return Err(Condition::NodeStillReady {
                node: node.id.clone(),
            });
        }
        self.add_step(
            address,
            Action::RemoveNode {
                node: node.id.clone(),
            },
            why,
        )
    }

    /// Replaces the former machine in an update. Its node is drained first.
    fn continue_update(
        &mut self,
        it: &MemberContext<'s>,
        machine: &Machine,
        node: Option<&Node>,
    ) -> StepResult {
        let input = self.input;
        if it.is_manager() {
            if it.address == *input.me {
                return Err(self.replace_leader(it));
            }
            if node.is_some_and(Node::is_healthy_voter) {
                self.may_disrupt(it)
            } else {
                self.may_repair(it)
            }?;
        } else {
            self.may_stop(it)?;
        }
        self.check_deregistered(it)?;
        if !self.drain_for_update(it)? {
            return Ok(());
        }
        self.mark_and_terminate(it, machine, &self.update_reason(it, machine))
    }
}

/// Returns the condition of a service that is not healthy yet.
fn service_starts(it: &MemberContext<'_>, machine: &Machine) -> Condition {
    let why = it.service_failure(machine);
    let why = why.unwrap_or_else(|| "its machine has not reported yet".to_owned());
    Condition::ServiceDown {
        why,
        grace_left: None,
    }
}

/// True if an update has not replaced this machine yet.
pub(crate) fn is_former(operation: &Operation, machine: &Machine) -> bool {
    operation.kind == OperationKind::Update
        && operation.pending_termination.is_empty()
        && machine.ownership.generation < operation.generation
}

/// True if a machine of `operation` has joined the Swarm, and its node is no longer ready.
fn has_former_node(it: &MemberContext<'_>, operation: &Operation) -> bool {
    it.observed.nodes.iter().any(|node| {
        node.generation == Some(operation.generation)
            && node.claims(&it.address)
            && node.state != NodeState::Ready
    })
}
