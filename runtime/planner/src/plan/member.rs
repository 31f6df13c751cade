//! The next step of one member or slot. Each plan has at most one, and the next plan starts from a new observation.
//!
//! A dead machine passes through these functions, one plan after another: [`Planner::replace_machine`] (the machine is gone),
//! [`Planner::create_machine`] (its volume, then the machine), [`Planner::repair_machine`] (attach the volume),
//! [`Planner::repair_node`] (wait for the node) and [`Planner::finish_operation`].

use std::collections::BTreeMap;
use std::sync::Arc;

use kit_model::{
    Action, Address, Approval, Availability, BootReport, Condition, Generation, GroupSpec, HostProblem, MEMBER_LABEL,
    Machine, MachineId, MachineRequest, MachineState, NewNodeReason, Node, NodeRole, NodeState, Operation,
    OperationKind, Reachability, RevisionId, Role, ServiceStage, Token, Volume, VolumeSource,
};

use super::service::former_volume;
use super::{MemberContext, Planner, RESERVED_OPERATIONS, StepResult};
use crate::observed::NodeHealth;
use crate::repair::{self, RepairStep, machine_request, with_boot};

impl<'s> Planner<'s> {
    /// Plans the next step of a member or slot, or records what it waits for.
    pub(super) fn plan_member(&mut self, it: &MemberContext<'s>) {
        let result = self.next_step(it);
        self.report(&it.address, result);
    }

    fn next_step(&mut self, it: &MemberContext<'s>) -> StepResult {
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
        let pending = operation.iter().flat_map(|operation| &operation.pending_termination);
        let mut pending = pending.filter_map(|id| it.observed.machine(id));
        if let Some(machine) = pending.find(|machine| !machine.state.is_terminal()) {
            return self.terminate(it, machine);
        }
        if operation.as_ref().is_some_and(|operation| operation.availability.is_some())
            && let Err(condition) = self.check_failures(&it.address)
        {
            self.give_up(&it.address);
            return Err(condition);
        }
        let live: Vec<&Machine> = it.observed.live().collect();
        match live[..] {
            [] => self.replace_machine(it, operation.as_ref()),
            [machine] => match self.input.inventory.problems.get(&machine.id) {
                Some(HostProblem::Unreachable { why, has_power }) => self.restart_host(it, machine, why, *has_power),
                _ => self.repair_machine(it, operation.as_ref(), machine),
            },
            _ => self.terminate_surplus(it, &live),
        }
    }

    /// Terminates a machine that is pending termination.
    fn terminate(&mut self, it: &MemberContext<'s>, machine: &Machine) -> StepResult {
        let input = self.input;
        if matches!(machine.state, MachineState::ShuttingDown | MachineState::Unknown) {
            return repair::check_running(machine);
        }
        if let Err(condition) = self.may_stop(it) {
            let survived = !input.reconcile_state.may_be_terminated(&it.address)
                && input.healthy_left_ms(&it.address, input.policy.settle_ms) == 0;
            let is_outage = matches!(condition, Condition::OperatorTerminates { .. });
            if survived && self.transfer_leadership.is_none() && !is_outage {
                // It came back before it was terminated. An update of it waits for its turn again, and a repair is done.
                self.next_state.operation(&it.address)?.pending_termination.remove(&machine.id);
            }
            return Err(condition);
        }
        self.check_join_is_over(it, machine)?;
        self.note_stopped(it);
        let action = Action::TerminateMachine { machine: machine.id.clone() };
        self.add_step(&it.address, action, format!("machine {} must be terminated", machine.id))
    }

    /// Records in the cluster state that a machine is pending termination, and terminates it.
    pub(super) fn mark_and_terminate(&mut self, it: &MemberContext<'s>, machine: &Machine, why: &str) -> StepResult {
        if it.address == *self.input.me {
            return Err(self.replace_leader(it));
        }
        if !it.is_manager() {
            self.check_no_vote(it)?;
        }
        // Without engine labels and without a record, only the machine's IP address tells whose node this is.
        let is_anonymous = |node: &&Node| !node.claims(&it.address) && !node.is_recorded_as(&it.address);
        if let Some(node) = it.observed.node_of(machine).filter(is_anonymous) {
            return self.record_node(&it.address, node);
        }
        self.next_state.operation(&it.address)?.pending_termination.insert(machine.id.clone());
        self.check_host_is_idle(it)?;
        self.check_join_is_over(it, machine)?;
        self.note_stopped(it);
        self.add_step(&it.address, Action::TerminateMachine { machine: machine.id.clone() }, why)
    }

    /// Records the member or slot of a node in the Swarm.
    pub(super) fn record_node(&mut self, address: &Address, node: &Node) -> StepResult {
        let mut labels = BTreeMap::clone(&node.labels);
        labels.insert(MEMBER_LABEL.to_owned(), address.to_string());
        let action = Action::SetLabels { node: node.id.clone(), version: node.version, labels };
        self.add_step(address, action, "set the member of this node in the Swarm")
    }

    /// Terminates one of several machines. The one with the volume and a ready node stays.
    fn terminate_surplus(&mut self, it: &MemberContext<'s>, live: &[&Machine]) -> StepResult {
        if let Some(unknown) = live.iter().find(|machine| machine.state == MachineState::Unknown) {
            return repair::check_running(unknown);
        }
        if !self.input.inventory.complete {
            return Err(Condition::PartialListing);
        }
        let holder = it.observed.volume().and_then(Volume::holder).map(|holder| &holder.machine);
        let rank = |machine: &&&Machine| {
            let is_ready = it.observed.node_of(machine).is_some_and(|node| node.state == NodeState::Ready);
            (holder == Some(&machine.id), is_ready, machine.ownership.generation, machine.id.clone())
        };
        let kept = live.iter().max_by_key(rank).map(|machine| &machine.id);
        let is_surplus = |machine: &&&Machine| Some(&machine.id) != kept && machine.state != MachineState::ShuttingDown;
        let machines = live.iter().map(|machine| machine.id.clone()).collect();
        self.wait(Some(&it.address), Condition::TwoMachines { machines });
        let (Some(kept), Some(surplus)) = (kept, live.iter().find(is_surplus)) else { return Ok(()) };
        if it.address == *self.input.me {
            return Ok(());
        }
        if it.is_manager() {
            self.may_repair(it)?;
        }
        self.start_repair(&it.address)?;
        self.mark_and_terminate(it, surplus, &format!("machine {kept} replaced it"))
    }

    /// Replaces a machine that is terminated or no longer listed.
    fn replace_machine(&mut self, it: &MemberContext<'s>, operation: Option<&Operation>) -> StepResult {
        let input = self.input;
        let address = &it.address;
        self.use_rejoin_order(it, operation);
        let dead = it.observed.dead();
        let newest_node = it.observed.nodes.iter().filter_map(|node| node.generation).max();
        let is_terminated = dead.is_some_and(|dead| newest_node.is_none_or(|node| node <= dead.ownership.generation))
            && (it.group.role != Role::Plain || input.inventory.strong)
            && input.inventory.complete;
        if !is_terminated {
            input.check_absence(input.reconcile_state.absence(address))?;
        }
        if let Err(condition) = self.check_failures(address) {
            self.give_up(address);
            return Err(condition);
        }
        let Some(operation) = operation else {
            if !is_terminated {
                self.check_mass_failure(it)?;
            }
            return self.start_creation(it, dead);
        };
        if let Some(dead) = dead.filter(|dead| dead.ownership.generation >= operation.generation) {
            if operation.pending_termination.contains(&dead.id) {
                // Kit terminated the machine of this operation, as after a removal that was taken back. Its token is used.
                let wanted = self.wanted_revision(it, operation, Some(dead));
                return self.next_state.start(address, operation.kind, wanted, 0, input.policy);
            }
            return self.restart_creation(it, operation, &dead.id);
        }
        let wanted = self.wanted_revision(it, operation, dead);
        let is_new_volume = it.has_volume() && it.observed.volume().is_none();
        // Before a request is recorded, only a volume may have been requested.
        let is_unsent =
            operation.request_hash.is_none() && input.state.operations.contains_key(address) && !is_new_volume;
        if *wanted != operation.revision && (is_unsent || self.confirmation_wait_ms(it) == 0) {
            self.next_state.start(address, operation.kind, wanted, 0, input.policy)?;
            let restarted = self.next_state.state().operation(address);
            return restarted.map_or(Ok(()), |restarted| self.create_machine(it, &restarted));
        }
        self.create_machine(it, operation)
    }

    pub(super) fn confirmation_wait_ms(&self, it: &MemberContext<'s>) -> u64 {
        let input = self.input;
        input.timer(input.policy.settle_ms, input.reconcile_state.unconfirmed_for(&it.address, input.now))
    }

    /// Revision that the machine of an open operation should have now.
    fn wanted_revision(&self, it: &MemberContext<'s>, operation: &Operation, dead: Option<&Machine>) -> &'s RevisionId {
        let current = &self.input.spec.revision;
        let is_update = operation.kind == OperationKind::Update && self.stopped_update(it.group).is_none();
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
                return Err(Condition::AnotherDisrupted { address: other.clone() });
            }
        }
        let left_ms = self.confirmation_wait_ms(it);
        if is_new && left_ms > 0 && self.input.reconcile_state.is_unconfirmed(address) {
            return Err(Condition::OutcomeUnknown { what: "create machine".to_owned(), left_ms });
        }
        let kind = if is_new { OperationKind::Create } else { OperationKind::Repair };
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
    pub(super) fn create_machine(&mut self, it: &MemberContext<'s>, operation: &Operation) -> StepResult {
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
            return Err(Condition::RevisionUnreadable { why: format!("{} is not loaded", operation.revision) });
        };
        if let Some(volume) = spec.members.get(address).and_then(|member| member.data_volume())
            && !self.prepare_data_volume(it, &volume, operation)?
        {
            return Ok(());
        }
        let token = Token::of_generation(&input.state.uid, address, operation.generation);
        let request = machine_request(&input.state.uid, spec, address, operation.generation, token);
        let Some(mut request) = request else { return Err(Condition::CannotReproduce) };
        if self.joins_as_new_node(it) {
            request = with_boot(request, |boot| boot.new_node = true);
        }
        let is_recorded = match &operation.request_hash {
            Some(recorded) => *recorded == request.hash,
            None => self.reproduces_batch(address, spec),
        };
        if !is_recorded {
            if self.confirmation_wait_ms(it) == 0 {
                let revision = self.repair_revision(it.group, address, None);
                self.next_state.start(address, operation.kind, revision, 0, input.policy)?;
            }
            return Err(Condition::CannotReproduce);
        }
        if let Some(gone) = input.reconcile_state.retries.created_machine(address, &request.token) {
            if it.observed.machine(gone).is_none() {
                // A listing may lack a new machine that an earlier one showed.
                input.check_absence(input.reconcile_state.absence(address))?;
            }
            return self.restart_creation(it, operation, gone);
        }
        if input.reconcile_state.retries.is_lost(address, &request.token, input.inventory.at) {
            return self.count_failure(it, operation, "the provider does not list the new machine", None);
        }
        if input.reconcile_state.retries.is_lost(address, &request.token, input.now) {
            // The next listing is late enough to decide.
            return Err(Condition::OutcomeUnknown { what: "create machine".to_owned(), left_ms: 0 });
        }
        let hash = request.hash.clone();
        let why = it.observed.dead().map_or("none exists".to_owned(), |dead| format!("machine {} is gone", dead.id));
        self.send_creation(address, request, why)?;
        let is_new = operation.generation == self.next_state.generation();
        if operation.request_hash.is_none() && (is_new || input.state.operations.contains_key(address)) {
            self.next_state.operation(address)?.request_hash = Some(hash);
            if self.has_stopped_by_itself(it, operation) {
                self.next_state.fail(address, "its host was found stopped, and no operation had stopped it");
            }
        }
        Ok(())
    }

    /// True if a host says that its machine is gone, and `operation` did not terminate it. The next machine gets a join ticket and secrets, so
    /// each such claim counts as a failure, which limits them.
    fn has_stopped_by_itself(&self, it: &MemberContext<'s>, operation: &Operation) -> bool {
        self.input.inventory.self_reported
            && match it.observed.dead() {
                Some(dead) => !operation.pending_termination.contains(&dead.id),
                None => operation.kind == OperationKind::Repair,
            }
    }

    /// Requests a machine. It may get any free IP address that no member of the current revision owns.
    pub(super) fn send_creation(&mut self, address: &Address, request: MachineRequest, why: String) -> StepResult {
        let request = MachineRequest { reserved_ips: Arc::clone(self.input.pinned_ips()), ..request };
        self.add_step(address, Action::CreateMachine(Arc::new(request)), why)
    }

    /// Restarts an operation after its new machine is gone. Unless the machine was healthy before, that is a failure. The first one does
    /// not stop an update, because anything may have terminated the machine.
    fn restart_creation(&mut self, it: &MemberContext<'s>, operation: &Operation, machine: &MachineId) -> StepResult {
        // The failure of a host is counted with its next machine.
        if !self.input.reconcile_state.was_healthy_with(&it.address, machine)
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
        self.next_state.start(&it.address, operation.kind, wanted, 0, self.input.policy)
    }

    /// Counts a failed creation. Then it is repeated, or paused after too many failures. `machine` is the failed one, if it exists.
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
        if let Err(condition) = self.check_failures(address) {
            self.give_up(address);
            return Err(condition);
        }
        let kind = if last_good.is_some() { OperationKind::Repair } else { operation.kind };
        let revision = last_good.unwrap_or_else(|| self.repair_revision(it.group, address, None));
        self.next_state.start(address, kind, revision, 0, input.policy)?;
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
            && self.start_left_ms(it, machine) == 0
        {
            return self.count_failure(it, operation, &self.start_timed_out(it, "not started"), Some(machine));
        }
        if machine.state == MachineState::Running && it.has_volume() && it.observed.volume().is_none() {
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

    /// Waits for the node of a running machine. If it stays away, the machine is rebooted, then replaced.
    fn repair_node(&mut self, it: &MemberContext<'s>, operation: Option<&Operation>, machine: &Machine) -> StepResult {
        let input = self.input;
        let address = &it.address;
        let node = it.observed.node_of(machine);
        // A node votes before it is ready, and quorum recovery counts only members with a formed volume.
        let votes = it.is_manager()
            && node
                .and_then(|node| node.manager)
                .is_some_and(|status| status.reachability != Reachability::Unreachable);
        if let Some(volume) = it.observed.volume().filter(|volume| votes && !volume.formed) {
            self.start(address, OperationKind::Create, &input.spec.revision, 0)?;
            let action = Action::MarkFormed { volume: volume.id.clone() };
            return self.add_step(address, action, "volume has the state of a manager");
        }
        let health = it.observed.assess(it.group.role, it.has_volume()).node;
        if votes || health == NodeHealth::NotPromoted {
            self.forget_removal(it, operation);
        }
        match (health, node) {
            (NodeHealth::NotNeeded, _) => return self.finish_operation(it, operation, machine, None),
            _ if health.is_ready() => return self.finish_operation(it, operation, machine, node),
            (NodeHealth::NotPromoted, Some(node)) => return self.promote(it, node, machine),
            (NodeHealth::Unknown, Some(node)) => return Err(Condition::NodeUnknown { node: node.id.clone() }),
            _ => {}
        }
        let has_reported = node.is_some() || health == NodeHealth::Down;
        if let Some(loss) = self.lost_state(it, operation, machine, node) {
            return match self.input.reconcile_state.boot_report(address) {
                Some(BootReport::DockerFails(_)) => self.replace_image(it, operation, machine, loss),
                _ => self.replace_lost_state(it, machine, loss),
            };
        }
        if let Some(operation) = operation.filter(|operation| self.is_corrected(it, operation, machine)) {
            if it.is_manager() {
                self.may_repair(it)?;
            }
            self.next_state.start(address, operation.kind, &input.spec.revision, 0, input.policy)?;
            return self.mark_and_terminate(it, machine, "its boot fails, and its configuration has changed");
        }
        if operation.is_some_and(|operation| operation.rebooted && machine.ownership.generation < operation.generation)
        {
            return self.continue_reboot(it, machine);
        }
        let is_joining = self.start_left_ms(it, machine) > 0;
        match operation {
            Some(operation) if is_former(operation, machine) => self.continue_update(it, machine, node),
            // Without an operation, quorum recovery or an earlier leader created the machine.
            Some(_) | None if is_joining && (operation.is_some() || !has_reported) => Err(match it.group.role {
                Role::Stateful => service_starts(it, machine),
                _ => self.start_condition(it, machine),
            }),
            // An update of a service that does not become healthy is taken back. Other members may need hours to copy their data.
            Some(operation) if has_reported && node.is_none() && operation.kind != OperationKind::Update => {
                if !self.is_outdated(it) {
                    let why = it.observed.service_on(machine).and_then(|service| service.failure.clone());
                    return Err(Condition::ServiceNotStarted { why: why.unwrap_or_default() });
                }
                // After a slow boot, the first reports come from a service that is still starting.
                let down_ms = input.reconcile_state.down_for(address, input.now).unwrap_or(0);
                if input.timer(input.policy.stable_ms, down_ms) > 0 {
                    return Err(service_starts(it, machine));
                }
                self.next_state.start(address, operation.kind, &input.spec.revision, 0, input.policy)?;
                self.mark_and_terminate(it, machine, "machine is outdated")
            }
            // A new leader may only miss the reports.
            None if it.group.role == Role::Stateful && !has_reported => Err(service_starts(it, machine)),
            Some(operation) => {
                if operation.kind == OperationKind::Repair {
                    self.check_mass_failure(it)?;
                }
                let why = match it.observed.service_on(machine).and_then(|service| service.failure.as_ref()) {
                    Some(why) => format!("its service did not become healthy within `start_timeout`: {why}"),
                    None => self.why_not_joined(it, machine),
                };
                self.count_failure(it, operation, &why, Some(machine))
            }
            None => self.reboot(it, machine, has_reported),
        }
    }

    /// Clears what an earlier removal has recorded for a manager that gets its vote back. If it is removed again, a recovery would take
    /// that as proof of its demotion.
    fn forget_removal(&mut self, it: &MemberContext<'s>, operation: Option<&Operation>) {
        self.use_rejoin_order(it, operation);
        if operation.is_some_and(|operation| operation.kind == OperationKind::Remove)
            && let Ok(operation) = self.next_state.operation(&it.address)
        {
            operation.kind = OperationKind::Repair;
        }
    }

    /// True if the new machine of a host fails to boot, and a later revision has changed it. It need not wait for its timeout.
    fn is_corrected(&self, it: &MemberContext<'s>, operation: &Operation, machine: &Machine) -> bool {
        matches!(self.input.inventory.problems.get(&machine.id), Some(HostProblem::BootFailed(_)))
            && operation.generation == machine.ownership.generation
            && operation.revision != self.input.spec.revision
            && self.is_outdated(it)
            && self.stopped_update(it.group).is_none()
    }

    /// Replaces a machine on which Docker fails at every start. The image may be the reason as well as the Swarm state. So a failed update is taken
    /// back, and an outdated machine gets the committed revision, before a person must decide about the state.
    fn replace_image(
        &mut self,
        it: &MemberContext<'s>,
        operation: Option<&Operation>,
        machine: &Machine,
        loss: Condition,
    ) -> StepResult {
        const WHY: &str = "Docker fails at every start";
        let updated = operation.filter(|operation| {
            operation.kind == OperationKind::Update && operation.generation == machine.ownership.generation
        });
        if let Some(operation) = updated {
            return self.count_failure(it, operation, WHY, Some(machine));
        }
        if !self.is_outdated(it) || self.stopped_update(it.group).is_some() || self.check_failures(&it.address).is_err()
        {
            return self.replace_lost_state(it, machine, loss);
        }
        if it.is_manager() {
            self.may_repair(it)?;
        }
        self.next_state.start(&it.address, OperationKind::Update, &self.input.spec.revision, 0, self.input.policy)?;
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
        // Only the volumes of managers are tagged. A worker without Swarm state joins without an approval.
        let is_formed = is_old_state && it.observed.volume().is_some_and(|volume| volume.formed);
        let has_no_node = is_old_state && it.group.role != Role::Stateful && it.observed.nodes.is_empty();
        let (why, keeps_disk) = match self.input.reconcile_state.boot_report(&it.address) {
            Some(BootReport::Refused(why)) => (why.clone(), false),
            Some(BootReport::NewNode(reason)) if is_formed || (is_old_state && *reason != NewNodeReason::NoState) => {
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
        Some(Condition::NewNode { node: node.map(|node| node.id.clone()), why, keeps_disk })
    }

    /// True if a worker without a node had one on this volume, and does not join again by itself.
    fn has_lost_node(&self, it: &MemberContext<'s>, operation: Option<&Operation>, machine: &Machine) -> bool {
        let input = self.input;
        let is_used = |volume: &Volume| volume.ownership.generation < machine.ownership.generation;
        let is_late = self.start_left_ms(it, machine) == 0 && !self.is_in_setup(it, machine);
        let had_joined = input.reconcile_state.was_healthy_with(&it.address, &machine.id);
        // A machine can join only once, and only during its operation.
        let cannot_join = operation.is_none() || had_joined || (is_late && it.observed.volume().is_some_and(is_used));
        cannot_join && self.had_volume(it) && !input.state.failures.contains_key(&it.address)
    }

    /// Promotes the node of a manager. The entry that it replaces is demoted first.
    fn promote(&mut self, it: &MemberContext<'s>, node: &Node, machine: &Machine) -> StepResult {
        let is_replaced =
            |other: &&&Node| other.id != node.id && other.manager.is_some() && other.state != NodeState::Ready;
        if let Some(former) = it.observed.nodes.iter().find(is_replaced) {
            self.start_repair(&it.address)?;
            return self.demote(it, former);
        }
        if node.role == NodeRole::Manager {
            return Err(Condition::Joining { machine: machine.id.clone() });
        }
        self.start_repair(&it.address)?;
        let action = Action::SetRole { node: node.id.clone(), version: node.version, role: NodeRole::Manager };
        self.add_step(&it.address, action, "node is not a manager yet")
    }

    /// Demotes a manager that lost its state.
    pub(super) fn demote(&mut self, it: &MemberContext<'s>, node: &Node) -> StepResult {
        if node.role == NodeRole::Worker {
            return Err(Condition::Demoting { node: node.id.clone() });
        }
        self.may_repair(it)?;
        self.input.voters.may_demote(node.is_healthy_voter().then_some(&it.address))?;
        let action = Action::SetRole { node: node.id.clone(), version: node.version, role: NodeRole::Worker };
        self.add_step(&it.address, action, format!("node {} lost its state and still counts as a voter", node.id))
    }

    /// Finishes the operation of a member after its node is ready: former nodes, node settings, and time to stabilize.
    fn finish_operation(
        &mut self,
        it: &MemberContext<'s>,
        operation: Option<&Operation>,
        machine: &Machine,
        node: Option<&Node>,
    ) -> StepResult {
        let input = self.input;
        let address = &it.address;
        if let Some(node) = node.filter(|_| !it.is_manager() && input.inventory.ending.contains(&machine.id)) {
            return self.replace_ending(it, machine, node);
        }
        if operation.is_some_and(|operation| is_former(operation, machine)) {
            return self.continue_update(it, machine, node);
        }
        self.use_rejoin_order(it, operation);
        if let Some(node) = node
            && (self.remove_former_node(it, node)? || self.change_node(it, operation, node)?)
        {
            return Ok(());
        }
        let Some(operation) = operation else {
            // The approval was for an earlier loss.
            self.next_state.withdraw(&Approval::ReplaceVolume(address.clone()));
            return Ok(());
        };
        if operation.rebooted {
            // The operation must still be open when a late reboot arrives.
            self.check_reboot_settled(address)?;
        }
        // A new machine has Kit's engine labels. A node without them may be that of the former machine, which is not reported as down yet.
        let may_be_former = operation.request_hash.is_some() && node.is_some_and(|node| !node.claims(address));
        let must_stabilize = operation.kind == OperationKind::Update
            || (it.is_manager() && operation.kind != OperationKind::Create)
            || may_be_former;
        if must_stabilize {
            input.check_stable(address)?;
        }
        if operation.kind == OperationKind::Update {
            self.check_registered(it, machine)?;
            self.check_tasks_returned(it)?;
        }
        if input.state.operations.contains_key(address) {
            self.end(address);
        }
        self.next_state.use_approvals(address);
        Ok(())
    }

    /// Replaces a worker that the provider will end within minutes, as soon as its tasks have moved.
    fn replace_ending(&mut self, it: &MemberContext<'s>, machine: &Machine, node: &Node) -> StepResult {
        self.start_repair(&it.address)?;
        if node.state == NodeState::Ready && !self.drain(&it.address, node, it.group.drain_ms)? {
            return Ok(());
        }
        self.check_deregistered(it)?;
        self.mark_and_terminate(it, machine, "the provider will end it")
    }

    /// Removes the node of a former machine. Returns false if there is none.
    fn remove_former_node(&mut self, it: &MemberContext<'s>, own: &Node) -> StepResult<bool> {
        let is_removable = |node: &&&Node| node.id != own.id && node.manager.is_none() && it.observed.is_gone(node);
        let former = it.observed.nodes.iter().find(is_removable);
        // An incomplete listing may lack the machine that returns as this node.
        let Some(node) = former.filter(|_| self.input.inventory.complete) else { return Ok(false) };
        self.start_repair(&it.address)?;
        self.remove_node(&it.address, node, format!("the machine of node {} is terminated", node.id))?;
        Ok(true)
    }

    /// Removes a node from the Swarm. Docker refuses that while the node is ready.
    pub(super) fn remove_node(&mut self, address: &Address, node: &Node, why: String) -> StepResult {
        if node.state == NodeState::Ready {
            return Err(Condition::NodeStillReady { node: node.id.clone() });
        }
        self.add_step(address, Action::RemoveNode { node: node.id.clone() }, why)
    }

    /// Corrects labels and availability of a node. Returns false if they are right.
    fn change_node(&mut self, it: &MemberContext<'s>, operation: Option<&Operation>, node: &Node) -> StepResult<bool> {
        let address = &it.address;
        let (id, version) = (node.id.clone(), node.version);
        let set = |availability| Action::SetAvailability { node: id.clone(), version, availability };
        if let Some(former) = operation.and_then(|operation| operation.availability)
            && node.availability != former
        {
            self.add_step(address, set(former), "restore its availability")?;
            return Ok(true);
        }
        let (action, why) = if let Some(labels) = wanted_labels(it.group, address, node) {
            (Action::SetLabels { node: id, version, labels }, "labels are outdated")
        } else if let Some(availability) = wanted_availability(it.group, node) {
            let why = if it.group.tasks { "its group runs services" } else { "its group runs no services" };
            (set(availability), why)
        } else {
            return Ok(false);
        };
        self.start_repair(address)?;
        self.add_step(address, action, why)?;
        Ok(true)
    }

    /// Replaces the former machine in an update. Its node is drained first.
    fn continue_update(&mut self, it: &MemberContext<'s>, machine: &Machine, node: Option<&Node>) -> StepResult {
        let input = self.input;
        if it.is_manager() {
            if it.address == *input.me {
                return Err(self.replace_leader(it));
            }
            if node.is_some_and(Node::is_healthy_voter) { self.may_disrupt(it) } else { self.may_repair(it) }?;
        } else {
            self.may_stop(it)?;
        }
        self.check_deregistered(it)?;
        if !self.drain_for_update(it)? {
            return Ok(());
        }
        self.mark_and_terminate(it, machine, &self.update_reason(it, machine))
    }

    /// Drains the node of an update. Returns true once its tasks run elsewhere, and at once for a manager of a Swarm without
    /// services. An empty node is drained too, so that it gets no task of another one.
    pub(super) fn drain_for_update(&mut self, it: &MemberContext<'s>) -> StepResult<bool> {
        let input = self.input;
        let Some(node) = it.ready_node() else { return Ok(true) };
        input.services()?;
        let operation = self.next_state.state().operations.get(&it.address);
        let is_draining = operation.is_some_and(|operation| operation.availability.is_some());
        if it.is_manager() && !is_draining && !input.swarm.workload.has_services() {
            return Ok(true);
        }
        if node.availability != Availability::Drain {
            self.confirm_wave(it, node)?;
        }
        if !self.drain(&it.address, node, it.group.drain_ms)? {
            return Ok(false);
        }
        self.check_tasks_moved(&it.address, node, it.group)?;
        Ok(true)
    }

    /// Drains a node before its machine is terminated. Returns true once its tasks have moved, or the time is over.
    pub(super) fn drain(&mut self, address: &Address, node: &Node, drain_ms: u64) -> StepResult<bool> {
        let input = self.input;
        let left_ms = input.timer(drain_ms, input.reconcile_state.draining_for(node, input.now));
        if node.availability == Availability::Drain {
            if left_ms == 0 {
                return Ok(true);
            }
            input.services()?;
            return match node.running_tasks {
                0 => Ok(true),
                tasks => Err(Condition::Draining { tasks, left_ms }),
            };
        }
        // The former availability is restored if the node stays.
        self.next_state.operation(address)?.availability.get_or_insert(node.availability);
        let (id, version) = (node.id.clone(), node.version);
        let action = Action::SetAvailability { node: id, version, availability: Availability::Drain };
        match self.add_step(address, action, "moving its tasks to other nodes before its machine is replaced") {
            Err(condition) if left_ms > 0 => Err(condition),
            sent => Ok(sent.is_err()),
        }
    }
}

/// Returns the condition of a service that is not healthy yet.
fn service_starts(it: &MemberContext<'_>, machine: &Machine) -> Condition {
    let why = it.observed.service_on(machine).and_then(|service| service.failure.clone());
    let why = why.unwrap_or_else(|| "its machine has not reported yet".to_owned());
    Condition::ServiceDown { why, grace_left_ms: None }
}

/// True if an update has not replaced this machine yet.
pub(super) fn is_former(operation: &Operation, machine: &Machine) -> bool {
    operation.kind == OperationKind::Update
        && operation.pending_termination.is_empty()
        && machine.ownership.generation < operation.generation
}

/// Node label with the names of the labels that come from the file. Kit removes only those; others belong to operators.
const OWN_LABELS: &str = "kit.labels";

/// Node label of groups without services. On nodes with it, Kit controls the availability; on others, operators do.
const NO_TASKS: &str = "kit.no-tasks";

/// Returns true if a node has the labels and the availability of its group.
pub(super) fn has_wanted_settings(group: &GroupSpec, address: &Address, node: &Node) -> bool {
    wanted_labels(group, address, node).is_none() && wanted_availability(group, node).is_none()
}

/// True if a node has the labels of its group, and none that the group no longer has.
#[must_use]
pub fn has_labels_of(group: &GroupSpec, node: &Node) -> bool {
    let mut own = node.labels.get(OWN_LABELS).into_iter().flat_map(|names| names.split(','));
    own.all(|name| group.labels.contains_key(name) || !node.labels.contains_key(name))
        && group.labels.iter().all(|(name, value)| node.labels.get(name) == Some(value))
}

/// Returns the labels of a node if they must change: those of its group, and the record of its member.
fn wanted_labels(group: &GroupSpec, address: &Address, node: &Node) -> Option<BTreeMap<String, String>> {
    // Set before the node is drained, and removed after it accepts tasks again.
    let is_marked = match node.availability {
        Availability::Drain => node.labels.contains_key(NO_TASKS),
        Availability::Active | Availability::Pause => !group.tasks,
    };
    let own_names = Vec::from_iter(group.labels.keys().map(String::as_str)).join(",");
    let reserved = [
        (OWN_LABELS, (!group.labels.is_empty()).then_some(own_names.as_str())),
        (NO_TASKS, is_marked.then_some("true")),
    ];
    // Thousands of slots would need as many writes, so their engine labels suffice as long as they are there.
    let needs_record = (address.slot().is_none() || !node.claims(address)) && !node.is_recorded_as(address);
    let has_label = |(name, value): &(&str, Option<&str>)| node.labels.get(*name).map(String::as_str) == *value;
    if !needs_record && reserved.iter().all(has_label) && has_labels_of(group, node) {
        return None;
    }
    let mut labels = BTreeMap::clone(&node.labels);
    for name in labels.remove(OWN_LABELS).iter().flat_map(|names| names.split(',')) {
        labels.remove(name);
    }
    labels.extend(group.labels.clone());
    if !group.labels.is_empty() {
        labels.insert(OWN_LABELS.to_owned(), own_names);
    }
    if needs_record {
        labels.insert(MEMBER_LABEL.to_owned(), address.to_string());
    }
    labels.remove(NO_TASKS);
    labels.extend(is_marked.then(|| (NO_TASKS.to_owned(), "true".to_owned())));
    (labels != *node.labels).then_some(labels)
}

/// Returns the availability of a node if Kit controls it and it must change.
fn wanted_availability(group: &GroupSpec, node: &Node) -> Option<Availability> {
    let wanted = if group.tasks { Availability::Active } else { Availability::Drain };
    let is_drained = node.availability == Availability::Drain;
    (node.labels.contains_key(NO_TASKS) && is_drained == group.tasks).then_some(wanted)
}

/// Volume of a member. It is created once, detached only from terminated machines, and replaced only with an operator's approval.
impl<'s> Planner<'s> {
    /// Prepares the volume for a new machine. Returns true once it is free.
    pub(super) fn prepare_volume(&mut self, it: &MemberContext<'s>, operation: &Operation) -> StepResult<bool> {
        let input = self.input;
        let address = &it.address;
        let mut restore = self.restore_order(address);
        if restore.as_ref().is_some_and(|(_, after)| operation.generation < *after) {
            let left_ms = self.confirmation_wait_ms(it);
            let has_volume = it.observed.volume().is_some();
            if left_ms == 0 || (operation.request_hash.is_none() && has_volume) {
                // With the generation of this operation, a new volume would look like one from before the order.
                return self
                    .next_state
                    .start(address, operation.kind, &operation.revision, 0, input.policy)
                    .map(|()| false);
            }
            if !has_volume {
                return Err(Condition::OutcomeUnknown { what: "create volume".to_owned(), left_ms });
            }
            // It may have created a machine already, which gets the former volume. The order follows.
            restore = None;
        }
        // The data of a member that left its service is of no use when it joins again.
        let joined = self.service_member(it).filter(|member| member.stage == ServiceStage::Joining);
        let is_replaced = restore.is_some() || self.is_approved(&Approval::ReplaceVolume(address.clone()));
        let Some(volume) = it.observed.volume() else {
            input.check_absence(input.reconcile_state.volume_absence(address))?;
            if self.has_lost_volume(it) {
                if !is_replaced {
                    let is_started = self.next_state.state().operations.contains_key(address);
                    if is_started && operation.request_hash.is_none() && !operation.stops_machine() {
                        // Other members do not wait until an operator decides.
                        self.end(address);
                    }
                    return Err(it.volume_deleted());
                }
                if !self.remove_nodes(it)? {
                    return Ok(false);
                }
                if restore.is_none() {
                    self.join_service(it, operation.generation);
                }
            }
            self.create_volume(it, operation)?;
            return Ok(false);
        };
        let is_former = match (&restore, joined) {
            (Some((source, after)), _) => !source.is_restored(volume, *after),
            (None, Some(member)) => volume.ownership.generation < member.since,
            (None, None) => is_replaced && volume.ownership.generation < operation.generation,
        };
        if is_former && !is_replaced {
            return Err(former_volume(volume));
        }
        let is_new_node = is_former || self.is_approved(&Approval::Rejoin(address.clone()));
        if (is_new_node && !self.remove_nodes(it)?) || !self.free_volume(it, volume)? {
            return Ok(false);
        }
        if is_former {
            self.add_step(
                address,
                Action::RetireVolume { volume: volume.id.clone() },
                if restore.is_some() {
                    "an operator restores another one"
                } else {
                    "replacing the volume was approved"
                },
            )?;
        } else if restore.is_some() {
            self.next_state.end_order(address);
            self.keep_service_data(it);
        } else if is_replaced {
            // An approval to rejoin stays: the volume may be from a snapshot that the operator gave up.
            self.next_state.withdraw(&Approval::ReplaceVolume(address.clone()));
        }
        Ok(!is_former)
    }

    /// Withdraws the approval to replace a volume once the operation has created the new one, so that it never retires that one, too. Only
    /// if a machine refuses the new volume, an approval can be meant for it.
    fn use_volume_approval(&mut self, it: &MemberContext<'s>, operation: Option<&Operation>) {
        let Some((operation, volume)) = operation.zip(it.observed.volume()) else { return };
        let is_refused = matches!(self.input.reconcile_state.boot_report(&it.address), Some(BootReport::Refused(_)));
        if volume.ownership.generation >= operation.generation && !is_refused {
            self.next_state.withdraw(&Approval::ReplaceVolume(it.address.clone()));
        }
    }

    /// Detaches a volume from a terminated machine. Returns true once it is free.
    pub(super) fn free_volume(&mut self, it: &MemberContext<'s>, volume: &Volume) -> StepResult<bool> {
        let Some((action, why)) = repair::volume_step(volume, None, self.input.inventory)? else { return Ok(true) };
        self.start_repair(&it.address)?;
        self.add_step(&it.address, action, why)?;
        Ok(false)
    }

    fn create_volume(&mut self, it: &MemberContext<'s>, operation: &Operation) -> StepResult {
        let input = self.input;
        let Some((member, properties)) = it.member.and_then(|member| Some((member, member.volume.clone()?))) else {
            return Ok(());
        };
        if operation.request_hash.is_some() {
            // The volume existed when the machine was requested, so the token of this generation may be used.
            let left_ms = self.confirmation_wait_ms(it);
            if left_ms > 0 && it.observed.machines.iter().all(|it| it.ownership.generation < operation.generation) {
                return Err(Condition::OutcomeUnknown { what: "create machine".to_owned(), left_ms });
            }
            return self.count_failure(it, operation, "its volume was deleted before it was ready", None);
        }
        let token = Token::of_volume(&input.state.uid, &it.address, operation.generation);
        if input.reconcile_state.retries.is_lost(&it.address, &token, input.inventory.at) {
            return self.count_failure(it, operation, "the provider does not list the new volume", None);
        }
        let source = self.restore_order(&it.address).map(|(source, _)| source);
        let action = Action::CreateVolume {
            address: it.address.clone(),
            generation: operation.generation,
            properties,
            machine: Arc::clone(&member.machine),
            ip: member.ip,
            snapshot: source.as_ref().and_then(VolumeSource::snapshot).cloned(),
            token,
        };
        if source.is_some() {
            // Its Swarm state is as old as its data: a manager with an old Raft log could break the promises of the quorum.
            self.next_state.approve(Approval::Rejoin(it.address.clone()));
        }
        self.add_volume_step(it, source, action, "none exists")
    }

    /// Requests a missing volume: the retired one if that is the `source`, or else the `creation`.
    pub(super) fn add_volume_step(
        &mut self,
        it: &MemberContext<'s>,
        source: Option<VolumeSource>,
        creation: Action,
        why: &str,
    ) -> StepResult {
        match source {
            Some(VolumeSource::Retired(volume)) => {
                self.add_step(&it.address, Action::ReturnVolume { volume }, "an operator wants it back")
            }
            _ => self.add_step(&it.address, creation, why),
        }
    }

    /// Returns the data that an operator wants for a member, and the first generation of its new volume.
    pub(super) fn restore_order(&self, address: &Address) -> Option<(VolumeSource, Generation)> {
        let approvals = self.next_state.state().approvals.iter();
        approvals.filter(|approval| approval.address() == address).find_map(Approval::restoration)
    }

    /// Takes due snapshots of healthy members. Others wait, so that no request of a repair is lost among them.
    pub(super) fn take_snapshots(&mut self) {
        let input = self.input;
        for wanted in input.spec.volumes() {
            let (address, member) = (&wanted.address, &wanted.member.address);
            let Some(policy) = wanted.snapshots else { continue };
            let Some(volume) = input.observed.member(address).volume() else { continue };
            let since_wall_ms = input.now.wall_ms.saturating_sub(policy.every_ms);
            let is_due =
                input.inventory.snapshots.get(&volume.id).is_some_and(|last| input.timer(*last, since_wall_ms) == 0);
            let is_idle =
                self.next_state.state().intent(member).is_none() && !self.steps.iter().any(|it| it.address == *address);
            // An old snapshot may be the one that is wanted.
            if is_due && is_idle && self.restore_order(address).is_none() && input.observed.is_healthy(member) {
                let action = Action::TakeSnapshot { volume: volume.id.clone(), since_wall_ms, keep: policy.keep };
                let result = self.add_step(address, action, "it is due");
                self.report(address, result);
            }
        }
    }

    /// True if a member without a volume had one with state: the Swarm, the provider or the cluster state remembers it.
    fn has_lost_volume(&self, it: &MemberContext<'s>) -> bool {
        if let Some(member) = self.service_member(it) {
            return member.stage == ServiceStage::Joined;
        }
        !it.observed.nodes.is_empty()
            || self.is_approved(&Approval::Rejoin(it.address.clone()))
            || (!it.is_manager() && (!it.observed.machines.is_empty() || self.had_volume(it)))
    }

    /// True if the member was healthy with a volume in the last good revision of its group.
    fn had_volume(&self, it: &MemberContext<'s>) -> bool {
        self.last_good(&it.group.name).is_some_and(|spec| spec.has_volume(&it.address))
    }

    /// Removes the nodes of a member that lost its state, after the demotion of managers. Returns true once none is left.
    fn remove_nodes(&mut self, it: &MemberContext<'s>) -> StepResult<bool> {
        let nodes = &it.observed.nodes;
        if let Some(voter) = nodes.iter().find(|node| node.manager.is_some()) {
            self.demote(it, voter)?;
            return Ok(false);
        }
        let Some(first) = nodes.first() else {
            // A manager that a person demoted before Kit had recorded it counts as the member's node only once it is down.
            let unrecorded = self.input.swarm.nodes_of(&it.address).next();
            return unrecorded.map_or(Ok(true), |node| Err(Condition::NodeStillReady { node: node.id.clone() }));
        };
        let gone: Option<&&Node> = nodes.iter().find(|node| it.observed.is_gone(node));
        let node = gone.ok_or_else(|| Condition::NodeUnknown { node: first.id.clone() })?;
        self.remove_node(&it.address, node, format!("node {} cannot come back", node.id))?;
        Ok(false)
    }

    /// Creates the missing volume of a running machine.
    pub(super) fn replace_missing_volume(&mut self, it: &MemberContext<'s>, machine: &Machine) -> StepResult {
        self.input.check_absence(self.input.reconcile_state.volume_absence(&it.address))?;
        if self.has_lost_volume(it) {
            return self.replace_lost_state(it, machine, it.volume_deleted());
        }
        self.start_repair(&it.address)?;
        let operation = self.next_state.state().operation(&it.address);
        operation.map_or(Ok(()), |operation| self.create_volume(it, &operation))
    }

    /// Replaces a member that lost its Swarm state by a new node, after an operator approved `loss`.
    pub(super) fn replace_lost_state(
        &mut self,
        it: &MemberContext<'s>,
        machine: &Machine,
        loss: Condition,
    ) -> StepResult {
        let address = &it.address;
        let may_rejoin = matches!(loss, Condition::NewNode { keeps_disk: true, .. });
        let is_approved = (may_rejoin && self.is_approved(&Approval::Rejoin(address.clone())))
            || self.is_approved(&Approval::ReplaceVolume(address.clone()))
            || self.restore_order(address).is_some();
        if !is_approved {
            return Err(loss);
        }
        self.check_failures(address)?;
        if it.is_manager() {
            self.may_repair(it)?;
        }
        let revision = self.repair_revision(it.group, address, Some(machine));
        self.next_state.start(address, OperationKind::Repair, revision, 0, self.input.policy)?;
        self.mark_and_terminate(it, machine, "replacing it was approved")
    }

    /// True if a new machine must discard the Swarm state on its volume. Only the cluster state orders that: an operator approved it, or
    /// Kit itself removed the member's node. A missing node is no order.
    pub(super) fn joins_as_new_node(&self, it: &MemberContext<'s>) -> bool {
        it.has_volume()
            && matches!(it.group.role, Role::Manager | Role::Worker)
            && it.observed.nodes.is_empty()
            && self.is_approved(&Approval::Rejoin(it.address.clone()))
    }

    /// Withdraws the order to discard the Swarm state once `operation` has a new node. The order was for the former node.
    fn use_rejoin_order(&mut self, it: &MemberContext<'s>, operation: Option<&Operation>) {
        let has_node =
            |operation: &&Operation| it.observed.nodes.iter().any(|node| node.generation == Some(operation.generation));
        if operation.filter(has_node).is_some_and(|operation| self.requests_new_node(it, operation)) {
            self.next_state.withdraw(&Approval::Rejoin(it.address.clone()));
        }
    }

    /// True if `operation` created `machine` with the order to discard the Swarm state on its volume.
    fn is_rejoining(&self, it: &MemberContext<'s>, operation: Option<&Operation>, machine: &Machine) -> bool {
        operation.is_some_and(|operation| {
            operation.generation == machine.ownership.generation && self.requests_new_node(it, operation)
        })
    }

    /// True if the recorded request of `operation` has the order to discard the Swarm state, and that order is still open.
    fn requests_new_node(&self, it: &MemberContext<'s>, operation: &Operation) -> bool {
        if !self.is_approved(&Approval::Rejoin(it.address.clone())) {
            return false;
        }
        let uid = &self.input.state.uid;
        let token = Token::of_generation(uid, &it.address, operation.generation);
        let spec = self.input.specs.get(&operation.revision);
        let request = spec.and_then(|spec| machine_request(uid, spec, &it.address, operation.generation, token));
        let hash = request.map(|request| with_boot(request, |boot| boot.new_node = true).hash);
        hash == operation.request_hash
    }
}
