//! Effects of controllers: observations, writes and requests, with latencies and lost answers.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kit_model::{
    Action, Address, Authority, Call, CallId, ClusterState, CommitResult, Effect, EffectError,
    EffectId, Event, Inventory, Leadership, MachineState, Now, Observation, Outcome, RevisionId,
    Spec, StateVersion, StoreError, Timestamp,
};
use kit_planner::ensemble_reports;
use kit_sim::{CallStep, CloudFault, Sender};

use super::controller::{ListedNodes, PendingFault, Running};
use super::{ControllerTask, Part, PendingObservation, PendingWrite, Simulation, Task};
use crate::cluster::SimulatedCluster;
use crate::fault::FaultKind;
use crate::history::{self, Actor, Creation, Disruption, SentCall, View, Write};
use crate::invariants::{disruption, token_of};
use crate::run::TimelineActor;

/// Usual latency of Docker on the same machine.
const LOCAL_LATENCY: Duration = Duration::from_millis(8);
/// Usual time to stop or start Docker.
const ENGINE_LATENCY: Duration = Duration::from_millis(500);
/// Usual latency of the provider.
const PROVIDER_LATENCY: Duration = Duration::from_millis(120);
/// Usual latency of a committed write.
const WRITE_LATENCY: Duration = Duration::from_millis(30);
/// Longest latency of a committed write: most of a lease.
const SLOWEST_WRITE: Duration = Duration::from_secs(8);
/// Usual time to sign a request.
const SIGN_LATENCY: Duration = Duration::from_millis(10);
/// Longest time to sign a request: more than a lease.
const SLOWEST_SIGN: Duration = Duration::from_secs(12);
/// Share of incomplete listings during that fault.
const PARTIAL_PERCENT: u64 = 70;
/// Time until the result of a write without an answer is unknown.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Usual time to create a machine that does not run yet. Measured on Incus: 3 to 6 s.
const CREATION_LATENCY: Duration = Duration::from_secs(3);
/// Longest time for it: more than a lease.
const SLOWEST_CREATION: Duration = Duration::from_secs(15);
/// Factor of the delay of a creation without a token. It has no signature that expires after 5
/// minutes.
const NO_EXPIRY_FACTOR: u32 = 4;

/// Longest time from a promotion or demotion until tasks see the new role.
const ROLE_CHANGE_TIME: Duration = Duration::from_secs(5);

impl Simulation {
    /// Executes an effect of a controller.
    pub(super) fn perform(&mut self, member: &Address, effect: Effect) {
        match effect {
            Effect::Observe { id, full, tasks } => {
                self.schedule_observation(member, id, full, tasks)
            }
            Effect::LoadRevision { id, revision } => self.load_revision(member, id, revision),
            Effect::CreateState {
                id, cluster_state, ..
            } => self.start_write(member, id, None, cluster_state),
            Effect::CommitState {
                id,
                base,
                cluster_state,
            } => self.start_write(member, id, Some(base), cluster_state),
            Effect::Mutate(call) => {
                self.note_step(&call.address);
                if call.authority == Authority::Recovery {
                    // The other controllers see its effects only in their next listing.
                    self.watch.note_disturbance(self.at);
                }
                self.queue_call(member, call);
            }
            Effect::StopLocalEngine { id } => {
                self.note_step(member);
                let view = self.view_of(member);
                self.check_invariants(history::Event::TransferringLeadership {
                    member,
                    view: &view,
                });
                self.note_disruption(member, "stopped");
                let machine = self.cloud.newest_machine(member);
                self.check_withdrawn(
                    machine.and_then(|it| self.cloud.node_of_machine(it)),
                    "stops",
                );
                let result = self.cloud.inject(&CloudFault::FailDocker(member.clone()));
                let event = Event::EngineStopped(id, result.map_err(EffectError::new));
                self.reply(member, ENGINE_LATENCY, event);
            }
            Effect::StartLocalEngine { id } => {
                let result = self.cloud.inject(&CloudFault::StartDocker(member.clone()));
                let event = Event::EngineStarted(id, result.map_err(EffectError::new));
                self.reply(member, ENGINE_LATENCY, event);
            }
            // Simulated clusters have fixed counts.
            Effect::RunHook { .. } => {}
            Effect::Report(report) => {
                let who = TimelineActor::Controller(member.clone());
                let address = report.address.as_ref();
                self.add_line(who, &report.kind, report.level, address, &report.message);
            }
            Effect::WakeAt { at } => {
                let when = self.controllers[member].clocks.when(at, self.at);
                let when = self.skip_observations(member, when);
                self.wake_at(member, when);
            }
        }
    }

    fn schedule_observation(&mut self, member: &Address, id: EffectId, full: bool, tasks: bool) {
        self.begin_observation(member, full);
        if let Some(running) = self.running_mut(member) {
            running.reads_tasks = tasks;
        }
        let seen = Box::new(Observation {
            begun: self.controllers[member].clocks.now(self.at),
            leadership: Leadership::Unknown(String::new()),
            cluster_state: Err(StoreError::Unavailable(String::new())),
            inventory: None,
            swarm: None,
            boot_reports: Vec::new(),
            cluster_claim: None,
        });
        let at = self.at + self.random.latency(LOCAL_LATENCY);
        let observation = PendingObservation {
            id,
            part: Part::ClusterState,
            full,
            seen,
        };
        self.schedule_for(member, at, ControllerTask::Observe(observation));
    }

    fn load_revision(&mut self, member: &Address, id: EffectId, revision: RevisionId) {
        let is_cached = self
            .volumes
            .get(member)
            .is_some_and(|volume| volume.revisions.contains(&revision));
        let result = match self.history.specs.get(&revision).cloned() {
            Some(spec) if is_cached || self.cloud.cluster_state(member).is_ok() => {
                self.volumes
                    .entry(member.clone())
                    .or_default()
                    .revisions
                    .insert(revision.clone());
                Ok(spec)
            }
            Some(_) => Err(EffectError::new("the store does not answer")),
            None => Err(format!("the store has no revision {revision}").into()),
        };
        self.reply(member, LOCAL_LATENCY, Event::Revision(id, revision, result));
    }

    /// Sends an event to a controller.
    fn reply(&mut self, member: &Address, latency: Duration, event: Event) {
        let at = self.at + self.random.latency(latency);
        self.schedule_for(member, at, ControllerTask::Receive(Box::new(event)));
    }

    /// Answers one part of an observation, and requests the next one.
    pub(super) fn observe(&mut self, member: &Address, mut pending: PendingObservation) {
        let seen = &mut pending.seen;
        let next = match pending.part {
            Part::ClusterState => {
                seen.leadership = self.cloud.leadership(member);
                seen.cluster_state = self.cloud.cluster_state(member);
                pending.full.then_some((Part::Inventory, PROVIDER_LATENCY))
            }
            Part::Inventory => {
                seen.inventory = Some(self.list(&Sender::Member(member.clone()), seen.begun));
                seen.cluster_claim = self.cloud.cluster_claim(&self.cluster.spec().cluster);
                Some((Part::Swarm, LOCAL_LATENCY))
            }
            Part::Swarm => {
                let reads_tasks = self
                    .running(member)
                    .is_some_and(|running| running.reads_tasks);
                let mut swarm = self.cloud.nodes(member);
                if reads_tasks {
                    self.relist_services();
                }
                if let Ok(swarm) = &mut swarm {
                    self.scheduler.add_tasks(swarm, reads_tasks);
                    self.add_traffic(swarm);
                }
                seen.swarm = Some(swarm.map(Arc::new).map_err(EffectError::new));
                seen.boot_reports = self.cloud.boot_reports(member);
                self.order_ensembles(seen);
                self.falsify_reports(seen);
                None
            }
        };
        match next {
            Some((part, latency)) => {
                let next_at = self.at + self.random.latency(latency);
                pending.part = part;
                self.schedule_for(member, next_at, ControllerTask::Observe(pending));
            }
            None => self.reply(
                member,
                LOCAL_LATENCY / 2,
                Event::Observed(pending.id, pending.seen),
            ),
        }
    }

    /// Answers the reports of ensembles with their orders, unless they already followed the
    /// same ones.
    fn order_ensembles(&mut self, seen: &Observation) {
        let Ok(Some(state)) = &seen.cluster_state else {
            return;
        };
        let Some(spec) = self.history.specs.get(&state.value.revision) else {
            return;
        };
        let inputs = Some((state.version, self.cloud.changes()));
        if !seen.boot_reports.is_empty() && self.ensembles_ordered != inputs {
            self.ensembles_ordered = inputs;
            self.cloud.order_ensembles(&kit_planner::memberships(
                &state.value,
                spec,
                &seen.boot_reports,
            ));
        }
    }

    /// Lists the provider's resources.
    pub(super) fn list(
        &mut self,
        from: &Sender,
        started: Now,
    ) -> Result<Arc<Inventory>, EffectError> {
        let ips = Vec::from_iter(self.wanted.members.values().filter_map(|member| member.ip));
        if self.has_partial_listings && self.random.percent(PARTIAL_PERCENT) {
            let _always_possible = self.cloud.inject(&CloudFault::PartialListings(1));
        }
        let mut inventory = self
            .cloud
            .list(from, &self.uid, &ips, started)
            .map_err(|error| error.to_string())?;
        self.list_targets(&mut inventory);
        Ok(Arc::new(self.list_hosts(from, inventory)))
    }

    /// Lets a controller receive an event other than the result of a request.
    pub(super) fn receive(&mut self, member: &Address, event: Event) {
        if let Some(controller) = self.controllers.get_mut(member)
            && let Some(running) = &mut controller.running
        {
            match &event {
                Event::Observed(_, seen) => note_view(running, seen, &self.cluster, &self.wanted),
                Event::Committed(..)
                    if controller
                        .take_fault(|kind| kind == FaultKind::CrashOnCommit)
                        .is_some() =>
                {
                    self.damage.note_kind(FaultKind::CrashOnCommit, self.at);
                    return self.crash(member, "after its write of the cluster state");
                }
                _ => {}
            }
        }
        self.handle(member, event);
    }

    /// Returns the last observation of a member's controller.
    fn view_of(&self, member: &Address) -> View {
        self.running(member).map(Running::view).unwrap_or_default()
    }

    fn start_write(
        &mut self,
        member: &Address,
        id: EffectId,
        base: Option<StateVersion>,
        state: Box<ClusterState>,
    ) {
        let started_at = self.at;
        let write = Write {
            started_at,
            view: self.view_of(member),
            committed: false,
        };
        self.history.note_write(member, &state, write);
        let at = started_at + self.slow_latency(WRITE_LATENCY, SLOWEST_WRITE);
        self.schedule(
            at,
            Task::Write(PendingWrite {
                member: member.clone(),
                process: self.controllers[member].process,
                id,
                base,
                state,
                started_at,
            }),
        );
    }

    /// Executes a write, even if the controller has ended since.
    pub(super) fn execute_write(&mut self, write: PendingWrite) {
        let PendingWrite { member, state, .. } = &write;
        self.note_moment(member, None);
        let mut result = self.cloud.write_state(member, write.base, state);
        self.track_commits();
        let controller = self.controllers.get_mut(member);
        if controller.is_some_and(|it| {
            it.take_fault(|kind| kind == FaultKind::LoseCommit)
                .is_some()
        }) {
            self.watch.note_disturbance(self.at);
            result = CommitResult::Unknown("the answer was lost".to_owned());
        }
        let answer_at = match result {
            CommitResult::Unknown(_) => write.started_at + WRITE_TIMEOUT,
            CommitResult::Committed(_) | CommitResult::Stale => {
                self.at + self.random.latency(WRITE_LATENCY)
            }
        };
        if self.is_current(member, write.process) {
            let event = Box::new(Event::Committed(write.id, result));
            self.schedule_for(member, answer_at, ControllerTask::Receive(event));
        }
    }

    fn queue_call(&mut self, member: &Address, call: Call) {
        let Some(running) = self.running_mut(member) else {
            return;
        };
        running.calls.push_back(call);
        if running.in_flight < running.reconciler.pace().in_flight() as usize {
            running.in_flight += 1;
            self.sign_next(member);
        }
    }

    fn slow_latency(&mut self, usual: Duration, longest: Duration) -> Duration {
        let latency = self.random.slow_latency(usual, longest);
        if self.has_stalls {
            latency
        } else {
            latency.min(usual * 12)
        }
    }

    fn sign_next(&mut self, member: &Address) {
        let at = self.at + self.slow_latency(SIGN_LATENCY, SLOWEST_SIGN);
        self.schedule_for(member, at, ControllerTask::Send);
    }

    /// Sends the next request after the final lease check.
    pub(super) fn send_next(&mut self, member: &Address) {
        let at = self.at;
        let Some(controller) = self.controllers.get_mut(member) else {
            return;
        };
        let (now, process) = (controller.clocks.now(at), controller.process);
        let Some(running) = &mut controller.running else {
            return;
        };
        let Some(call) = running.calls.pop_front() else {
            running.in_flight = running.in_flight.saturating_sub(1);
            return;
        };
        let id = call.id;
        let answer =
            |outcome| Task::Controller(member.clone(), ControllerTask::Answer(id, outcome));
        if let Err(refusal) = running
            .reconciler
            .lease_guard()
            .admit(&call, &self.policy, now)
        {
            // After a long freeze, the reconciler no longer waits for this answer, and cannot know it.
            if matches!(call.action, Action::RebootMachine { .. })
                && now.boot >= call.not_after + 2 * self.policy.call_timeout
            {
                self.note_reboot(&call.address);
            }
            return self.schedule(at, answer(Outcome::NotSent(refusal.to_string())));
        }
        let by = Actor::Controller {
            member: member.clone(),
            machine: controller.machine.clone(),
        };
        let mut sent = SentCall {
            at,
            by,
            call,
            step: CallStep::Whole,
            view: running.view(),
        };
        self.note_sent(&sent);
        self.note_moment(member, Some(&sent.call.address));

        let timeout = at + self.policy.call_timeout;
        let is_for_swarm = sent.call.action.is_for_swarm();
        let machine = self.cloud.newest_machine(member);
        if !is_for_swarm && machine.is_none_or(|machine| machine.cloud_cut) {
            return self.schedule(
                timeout,
                answer(Outcome::Unknown(
                    "the provider cannot be reached".to_owned(),
                )),
            );
        }
        let latency = if is_for_swarm {
            LOCAL_LATENCY
        } else {
            PROVIDER_LATENCY
        };
        let mut arrival = at + self.random.latency(latency / 2);
        let mut lost = None;
        sent.step = self.cloud.next_step(&sent.call.action);
        match self.take_send_fault(member, sent.step == CallStep::Create) {
            Some((FaultKind::FreezeOnSend, duration)) => {
                self.freeze(member, duration, "between the lease check and the send");
                arrival += duration;
            }
            Some((FaultKind::LoseReply, _)) => lost = Some(timeout),
            Some((FaultKind::DelayCall, duration)) => {
                arrival += match sent.step {
                    CallStep::Whole => duration,
                    _ => duration * NO_EXPIRY_FACTOR,
                };
                lost = Some(timeout);
            }
            Some((FaultKind::LoseCall, _)) => {
                self.watch.note_disturbance(timeout);
                self.damage.note_stall(at, timeout);
                return self.schedule(
                    timeout,
                    answer(Outcome::Unknown("no answer in time".to_owned())),
                );
            }
            Some((FaultKind::CrashOnSend, _)) => self.crash(member, "after it sent a request"),
            _ => {}
        }
        if lost.is_some() {
            // The controller waits for the answer.
            self.watch.note_disturbance(timeout);
            // The reconciler gives up by itself on an executor that hangs.
            let limit = timeout + self.policy.call_timeout + self.policy.lease_duration;
            self.damage.note_stall(at, arrival.clamp(timeout, limit));
        }
        self.deliver(arrival, sent, process, lost);
    }

    /// Records a reboot for all machines of `address`: the power command of a host names none.
    fn note_reboot(&mut self, address: &Address) {
        for machine in self.cloud.machines_at(address) {
            self.history
                .rebooted
                .insert((address.clone(), machine.ownership.generation));
        }
    }

    /// Lets a request arrive at this time.
    pub(super) fn deliver(
        &mut self,
        at: Timestamp,
        sent: SentCall,
        process: u64,
        timeout: Option<Timestamp>,
    ) {
        self.requests_in_flight += 1;
        let sent = Box::new(sent);
        self.schedule(
            at,
            Task::Execute {
                sent,
                process,
                timeout,
            },
        );
    }

    /// Takes the pending fault of a controller that hits its next request.
    fn take_send_fault(&mut self, member: &Address, is_creation: bool) -> Option<PendingFault> {
        // Otherwise no fault would hit the last request of a creation.
        let is_spared = is_creation && self.random.percent(50);
        let is_send_fault =
            |kind| !is_spared && !matches!(kind, FaultKind::CrashOnCommit | FaultKind::LoseCommit);
        let (kind, duration) = self
            .controllers
            .get_mut(member)?
            .take_fault(is_send_fault)?;
        self.damage.note_kind(kind, self.at + duration);
        Some((kind, duration))
    }

    /// Checks and records a request that is being sent.
    pub(super) fn note_sent(&mut self, sent: &SentCall) {
        self.check_invariants(history::Event::Sending(sent));
        if let Some((address, what)) = disruption(&self.check_input(history::Event::Sending(sent)))
        {
            self.note_disruption(&address, what);
        }
        let action = &sent.call.action;
        if let Some((token, request)) = token_of(action) {
            self.history.tokens.entry(token.clone()).or_insert(request);
        }
        let address = &sent.call.address;
        let is_removed = |spec: &Arc<Spec>| !spec.contains(address);
        let has_ended = match action {
            Action::TerminateMachine { .. } => true,
            // Its machine may have ended by itself.
            Action::RemoveNode { .. } => self.cloud.live_machines_at(address).next().is_none(),
            _ => false,
        };
        if has_ended && self.history.spec().is_some_and(is_removed) {
            self.history.created.remove(address);
            // A removal is no failure.
            self.history.creations.remove(address);
        }
        match action {
            Action::CreateMachine(request) => {
                let generation = request.generation;
                self.history.created.insert(address.clone());
                if matches!(sent.call.authority, Authority::Lease(_)) {
                    let token = self
                        .history
                        .generations
                        .entry((address.clone(), generation));
                    token.or_insert_with(|| request.token.clone());
                    let creations = self.history.creations.entry(address.clone()).or_default();
                    if !creations
                        .iter()
                        .any(|creation| creation.generation == generation)
                    {
                        creations.push(Creation {
                            generation,
                            failed: false,
                        });
                    }
                }
            }
            Action::RebootMachine { .. } => self.note_reboot(address),
            Action::TerminateMachine { machine } => {
                // A machine that was healthy has no creation any more.
                if let Some(machine) = self.cloud.machine(machine)
                    && let Some(creations) = self.history.creations.get_mut(address)
                    && let Some(creation) = creations
                        .iter_mut()
                        .find(|it| it.generation == machine.ownership.generation)
                {
                    creation.failed = true;
                }
            }
            _ => {}
        }
    }

    /// Executes a request in the cloud or the Swarm.
    pub(super) fn execute_call(&mut self, sent: SentCall, process: u64, lost: Option<Timestamp>) {
        self.requests_in_flight = self.requests_in_flight.saturating_sub(1);
        let at = self.at;
        let was_ready = match &sent.call.action {
            Action::TerminateMachine { machine } | Action::RebootMachine { machine } => {
                self.cloud.node_on(machine).is_some_and(|node| node.healthy)
            }
            _ => false,
        };
        let from = match &sent.by {
            Actor::Controller { member, .. } => Sender::Member(member.clone()),
            Actor::Operator(_) => Sender::Operator,
        };
        self.check_connections(&sent);
        let on_host = self
            .execute_on_host(&from, &sent.call)
            .or_else(|| self.change_targets(&sent.call))
            .or_else(|| self.change_service(&from, &sent.call.action))
            .or_else(|| {
                self.cloud
                    .execute_step(&self.uid, &sent.call.action, &sent.step)
            });
        let mut outcome =
            on_host.unwrap_or_else(|| self.cloud.execute(&from, &self.uid, &sent.call));
        if lost.is_some() {
            // The fault that delayed it, or lost its answer, takes effect only now.
            self.watch.note_disturbance(at);
        }
        let has_sender = match &from {
            Sender::Member(member) => self.is_current(member, process),
            Sender::Operator => true,
        };
        if lost.is_none() && has_sender && at < sent.at + self.policy.call_timeout {
            if sent.step == CallStep::Create && outcome == Outcome::Done {
                return self.continue_creation(sent, process);
            }
            // Only a request whose answer arrives need not be repeated.
            self.note_repeat(&sent.call, &outcome);
        } else if sent.step == CallStep::Create && outcome == Outcome::Done {
            outcome = Outcome::Unknown("no time was left to start the machine".to_owned());
        }
        if let (Action::SetRole { .. }, Outcome::Refused(_)) = (&sent.call.action, &outcome) {
            let is_void =
                |disruption: &Disruption| disruption.what == "demoted" && !disruption.was_down;
            self.history.disruptions.retain(|address, disruption| {
                *address != sent.call.address || !is_void(disruption)
            });
        }
        let address = &sent.call.address;
        if matches!(
            (&sent.call.action, &outcome),
            (Action::CreateMachine(_), Outcome::Refused(_))
        ) && self.cloud.machines_at(address).next().is_none()
        {
            // The listings cannot lack a machine that the provider has refused.
            self.history.created.remove(address);
        }
        let late = at - sent.at;
        match sent.call.action {
            _ if late < self.policy.lease_duration => {}
            Action::SetAvailability { .. } | Action::SetLabels { .. } => {
                self.scheduler.note_late_drain(at)
            }
            Action::SetRole { .. } => self.scheduler.note_late_drain(at + ROLE_CHANGE_TIME),
            _ => {}
        }
        self.check_invariants(history::Event::Executed {
            sent: &sent,
            outcome: &outcome,
            late,
            was_ready,
        });
        let Actor::Controller { member, .. } = sent.by else {
            return self.note_answer(&sent.call, outcome);
        };
        let (answer_at, outcome) = match (lost, outcome) {
            (Some(timeout), _) => (timeout, Outcome::Unknown("no answer in time".to_owned())),
            (None, outcome @ Outcome::Unknown(_)) => (sent.at + self.policy.call_timeout, outcome),
            (None, outcome) => (at + self.random.latency(PROVIDER_LATENCY / 2), outcome),
        };
        if has_sender {
            self.schedule_for(
                &member,
                answer_at,
                ControllerTask::Answer(sent.call.id, outcome),
            );
        }
    }

    /// Lets the sender of an unfinished creation send its next request. A controller checks its
    /// lease again.
    fn continue_creation(&mut self, mut sent: SentCall, process: u64) {
        let at = self.at + self.slow_latency(CREATION_LATENCY, SLOWEST_CREATION);
        let Actor::Controller { member, .. } = sent.by.clone() else {
            sent.step = self.cloud.next_step(&sent.call.action);
            sent.at = at;
            return self.deliver(at, sent, process, None);
        };
        if let Some(running) = self.running_mut(&member) {
            running.calls.push_front(sent.call);
            self.schedule_for(&member, at, ControllerTask::Send);
        }
    }

    /// Gives the result of a request to its controller, which then sends the next one.
    pub(super) fn answer(&mut self, member: &Address, id: CallId, outcome: Outcome) {
        if let Some(running) = self.running_mut(member) {
            if running.calls.is_empty() {
                running.in_flight = running.in_flight.saturating_sub(1);
            } else {
                self.sign_next(member);
            }
        }
        self.handle(member, Event::Called(id, outcome));
    }
}

/// Records what a controller observed.
fn note_view(running: &mut Running, seen: &Observation, cluster: &SimulatedCluster, wanted: &Spec) {
    let view = &mut running.listings;
    match &seen.inventory {
        Some(Ok(inventory)) => {
            view.inventory = Some(Arc::clone(inventory));
            view.listing_failed = false;
            // An operator's commit may add members.
            let added = wanted
                .members
                .keys()
                .filter(|member| !cluster.spec().members.contains_key(*member));
            for member in cluster.watched().iter().chain(added) {
                let mut machines = inventory.machines_of(member).peekable();
                if machines.peek().is_some() {
                    view.absent_since.remove(member);
                    // It stays dead, even if the provider no longer lists the machine.
                    // A slot shares no address or volume with its next machine, so a shutdown is enough.
                    let is_ending =
                        |state| state == MachineState::ShuttingDown && member.slot().is_some();
                    if machines
                        .all(|machine| machine.state.is_terminal() || is_ending(machine.state))
                    {
                        view.seen_dead.insert(member.clone());
                    } else {
                        view.seen_dead.remove(member);
                    }
                } else if inventory.complete {
                    view.absent_since
                        .entry(member.clone())
                        .or_insert(inventory.at.boot);
                }
            }
        }
        Some(Err(_)) => view.listing_failed = true,
        None => {}
    }
    if let (Some(Ok(swarm)), Some(Ok(inventory))) = (&seen.swarm, &seen.inventory) {
        running.nodes = Some(ListedNodes {
            inventory: Arc::clone(inventory),
            swarm: Arc::clone(swarm),
            ensembles: ensemble_reports(&seen.boot_reports),
            identified: OnceLock::new(),
        });
    }
}
