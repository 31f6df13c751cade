//! State of one run: virtual time, the controllers, an operator, faults, and the simulated cloud.

mod controller;
mod damage;
mod false_reports;
mod faults;
mod hosts;
mod idle;
mod justification;
mod operator;
mod queue;
mod requests;
mod scheduler;
mod status;
mod tracker;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Action, Address, BlockedCondition, CallId, ClusterState, ClusterUid, EffectId, Event, Level,
    Observation, Outcome, Policy, Spec, StateVersion, Timestamp,
};
use kit_sim::{Sender, SimCloud, SimSettings, Span};

use crate::cluster::SimulatedCluster;
use crate::fault::{Fault, Origin};
use crate::history::{self, History, SentCall};
use crate::invariants::{self, CheckInput, InvariantViolation};
use crate::random::{Random, Stream};
use crate::run::{CONVERGENCE_BOUND, Line, TimelineActor};
use crate::search::Moment;
use controller::{Controller, Running, StateVolume};
use hosts::{Hosts, use_host_settings};
use operator::{Operator, operator_call};
use queue::Queue;
use scheduler::Scheduler;
use status::StatusWatch;
use tracker::Tracker;

/// Maximum number of events in one run. An hour with five managers has about 20,000.
const MAX_STEPS: u64 = 5_000_000;

/// One of so many events is handled twice, to check that the decision is the same (I14).
const CHECK_DETERMINISM_EVERY: u64 = 16;
/// Maximum number of managers for that check.
const MAX_MANAGERS_TO_CHECK: usize = 9;

/// Event that is due at some time.
#[derive(Debug, Clone)]
enum Task {
    StartFault(usize),
    EndFault(usize),
    /// The planned reboot of a host ends.
    EndReboot,
    /// Work for the controller of a member. It is cancelled if the process ends.
    Controller(Address, ControllerTask),
    /// A write of the cluster state arrives at the store.
    Write(PendingWrite),
    /// A request arrives. If its answer is lost, the sender knows nothing until `timeout`.
    Execute {
        sent: Box<SentCall>,
        process: u64,
        timeout: Option<Timestamp>,
    },
    /// The operator checks the cluster.
    Operator,
    /// Docker starts and stops the tasks of services.
    ScheduleTasks,
    /// Nodes follow the orders for their ports, and load balancers check their targets.
    Traffic,
    /// Ends the minimum duration of a run.
    Continue,
}

/// Event of a controller's process.
#[derive(Debug, Clone)]
enum ControllerTask {
    /// A supervisor starts kitc.
    Start,
    Wake,
    /// The next part of an observation is answered.
    Observe(PendingObservation),
    /// It receives an event.
    Receive(Box<Event>),
    /// It sends its next request.
    Send,
    /// It receives the result of a request.
    Answer(CallId, Outcome),
}

/// Observation whose `part` is answered next.
#[derive(Debug, Clone)]
struct PendingObservation {
    id: EffectId,
    part: Part,
    full: bool,
    seen: Box<Observation>,
}

/// Write of the cluster state on its way to the store.
#[derive(Debug, Clone)]
struct PendingWrite {
    member: Address,
    process: u64,
    id: EffectId,
    base: Option<StateVersion>,
    state: Box<ClusterState>,
    started_at: Timestamp,
}

/// Part of an observation. Each one is answered at another time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    ClusterState,
    Inventory,
    Swarm,
}

/// State of one run.
#[derive(Debug, Clone)]
pub(crate) struct Simulation {
    pub(crate) cluster: Arc<SimulatedCluster>,
    pub(crate) policy: Policy,
    cloud: SimCloud,
    uid: ClusterUid,
    at: Timestamp,
    tasks: Queue<Task>,
    steps: u64,
    random: Random,
    controllers: BTreeMap<Address, Controller>,
    volumes: BTreeMap<Address, StateVolume>,
    /// Number of started processes.
    processes: u64,
    operator: Operator,
    /// The revision that the cluster should have.
    wanted: Arc<Spec>,
    faults: Vec<Fault>,
    faults_over_at: Timestamp,
    converged_at: Timestamp,
    /// Opening of the last maintenance window that an update has waited for.
    window_opens_at: Timestamp,
    /// Number of `faults` that have started. Several can have the same time.
    started_faults: usize,
    ready_at: Option<Timestamp>,
    history: History,
    tracker: Tracker,
    watch: StatusWatch,
    damage: damage::Damage,
    traffic: traffic::Traffic,
    scheduler: Scheduler,
    /// None in a cloud.
    hosts: Option<Hosts>,
    violation: Option<InvariantViolation>,
    /// `None` if it is not requested.
    pub(crate) timeline: Option<Vec<Line>>,
    /// Number of events that controllers handled.
    decisions: u64,
    /// Number of requests that have not arrived yet.
    requests_in_flight: usize,
    has_partial_listings: bool,
    /// False while seed 0 has had no fault: no request or write outlasts its lease by chance.
    has_stalls: bool,
    seed: u64,
    moments: Vec<Moment>,
    /// [`SimCloud::changes`], and [`SimCloud::next_change_at`] after them.
    next_change: (u64, Timestamp),
    /// Version of the cluster state and [`SimCloud::changes`] when ensembles last got their
    /// orders.
    ensembles_ordered: Option<(StateVersion, u64)>,
    /// Members that send false reports.
    liars: BTreeSet<Address>,
    /// Members without a running Docker Engine.
    without_docker: BTreeSet<Address>,
    /// Those of them that `--fail-workers` has hit.
    failed_workers: BTreeSet<Address>,
    /// IP addresses that an unmanaged resource takes once they are free.
    unmanaged_ips: BTreeSet<IpAddr>,
}

impl Simulation {
    /// Creates a run without any machines.
    pub(crate) fn new(cluster: Arc<SimulatedCluster>, policy: Policy, seed: u64) -> Self {
        let spec = Arc::clone(cluster.spec());
        let history = History {
            policy: policy.clone(),
            has_hosts: cluster.has_hosts(),
            specs: [(spec.revision.clone(), Arc::clone(&spec))].into(),
            ..History::default()
        };
        let mut simulation = Self {
            cloud: SimCloud::new(settings_of(&cluster), seed),
            uid: ClusterUid::new(format!(
                "{:016x}",
                Random::new(seed, Stream::ClusterUid).number()
            )),
            hosts: cluster.has_hosts().then(Hosts::default),
            cluster,
            policy,
            at: Timestamp::ZERO,
            tasks: Queue::new(),
            steps: 0,
            random: Random::new(seed, Stream::Latencies),
            controllers: BTreeMap::new(),
            volumes: BTreeMap::new(),
            processes: 0,
            operator: Operator::default(),
            wanted: spec,
            faults: Vec::new(),
            faults_over_at: Timestamp::ZERO,
            converged_at: Timestamp::ZERO,
            window_opens_at: Timestamp::ZERO,
            started_faults: 0,
            ready_at: None,
            history,
            tracker: Tracker::default(),
            watch: StatusWatch::default(),
            damage: damage::Damage::default(),
            traffic: traffic::Traffic::default(),
            scheduler: Scheduler::default(),
            violation: None,
            timeline: None,
            decisions: 0,
            requests_in_flight: 0,
            has_partial_listings: false,
            has_stalls: true,
            seed,
            moments: Vec::new(),
            next_change: (0, Timestamp::ZERO),
            ensembles_ordered: None,
            liars: BTreeSet::new(),
            without_docker: BTreeSet::new(),
            failed_workers: BTreeSet::new(),
            unmanaged_ips: BTreeSet::new(),
        };
        simulation.check_as_operator(Duration::ZERO);
        simulation
    }

    /// Uses another seed from now on.
    pub(crate) fn reseed(&mut self, seed: u64) {
        self.random = Random::new(seed, Stream::Latencies);
        self.cloud.reseed(seed);
        self.has_stalls = seed != 0;
        self.seed = seed;
    }

    /// Chooses the settings of the cloud for a seed. Seed 0 has those of the file.
    pub(crate) fn randomize_cloud(&mut self, seed: u64) {
        if seed == 0 {
            return;
        }
        let mut random = Random::new(seed, Stream::CloudSettings);
        let mut settings = settings_of(&self.cluster);
        if random.percent(50) {
            // Eventually consistent listings, as on EC2.
            settings.strong_listings = false;
            settings.listing_lag = random.time_within(0, 8_000);
        }
        if random.percent(50) {
            settings.pending_time = random.time_within(1_000, 40_000);
            settings.boot_time = random.time_within(500, 20_000);
            settings.shutdown_time = random.time_within(1_000, 60_000);
            settings.stop_time = random.time_within(1_000, 40_000);
            settings.attach_time = random.time_within(200, 8_000);
            settings.detach_time = random.time_within(200, 8_000);
        }
        if random.percent(40) {
            // Terminated machines soon disappear from listings.
            settings.forget_after = random.time_within(1_000, 90_000);
        }
        if random.percent(30) {
            // Elections before the previous lease has expired.
            settings.election = Span::from_millis(1_000, 6_000);
            settings.re_election = Span::from_millis(500, 3_000);
        }
        settings.random_addresses = true;
        settings.freed_permille = random.pick(&[0, 500, 1_000]).copied().unwrap_or(700);
        settings.late_commit_permille = if random.percent(30) { 1_000 } else { 500 };
        settings.task_stop_time = random.time_within(1_000, 30_000);
        settings.tasks_per_node = u32::try_from(random.below(5)).unwrap_or(2);
        if random.percent(30) {
            // A new leader learns slowly which managers answer.
            settings.reachability_unknown_for = random.time_within(5_000, 50_000);
        }
        if self.hosts.is_some() {
            use_host_settings(&mut settings);
        }
        if self.cloud.settings().creates_in_steps {
            settings.remove_tokens();
        }
        self.cloud.set_settings(settings);
    }

    /// Schedules the faults with a time that starts now.
    pub(crate) fn schedule_faults(&mut self, from: Origin, faults: &[Fault]) {
        self.faults_over_at = self.at;
        for fault in faults.iter().filter(|fault| fault.from == from) {
            let index = self.faults.len();
            self.faults.push(fault.clone());
            let start = self.at + fault.at;
            let end = start + fault.duration;
            self.schedule(start, Task::StartFault(index));
            if !fault.duration.is_zero() {
                self.schedule(end, Task::EndFault(index));
            }
            self.faults_over_at = self.faults_over_at.max(end);
        }
    }

    /// Creates the cluster, and deploys its services.
    pub(crate) fn run_until_ready(&mut self) {
        self.run_until_converged(self.faults_over_at);
        self.deploy_stack();
        if self.violation.is_none() {
            self.ready_at = Some(self.at);
            self.count_requests();
            self.log(TimelineActor::Swarm, "ready", None, "the cluster is ready");
        }
    }

    /// Runs a ready cluster with `faults` until it is healthy again, and for at least `at_least`.
    pub(crate) fn run_with(&mut self, faults: &[Fault], at_least: Duration) {
        if self.violation.is_none() {
            self.schedule_faults(Origin::Ready, faults);
            let end = self.at + at_least;
            self.schedule(end, Task::Continue);
            self.run_until_converged(self.faults_over_at);
            self.converged_at = self.at;
            if self.at < end {
                self.run_until_converged(end);
            }
        }
    }

    fn log(
        &mut self,
        who: TimelineActor,
        kind: &str,
        address: Option<&Address>,
        what: impl Display,
    ) {
        match (&who, kind) {
            // A new leader starts its timers again.
            (_, "leader") => self.watch.note_disturbance(self.at),
            (_, "missed" | "spared") => {}
            (TimelineActor::Fault | TimelineActor::Operator, _) => self.note_event(address),
            _ => {}
        }
        self.add_line(who, kind, Level::Info, address, what);
    }

    fn add_line(
        &mut self,
        who: TimelineActor,
        kind: &str,
        level: Level,
        address: Option<&Address>,
        what: impl Display,
    ) {
        if let Some(lines) = &mut self.timeline {
            lines.push(Line {
                at: self.at,
                who,
                kind: kind.to_owned(),
                level,
                address: address.cloned(),
                what: what.to_string(),
            });
        }
    }

    fn schedule(&mut self, at: Timestamp, task: Task) {
        self.tasks.add(at.max(self.at), task);
    }

    fn schedule_for(&mut self, member: &Address, at: Timestamp, task: ControllerTask) {
        self.schedule(at, Task::Controller(member.clone(), task));
    }

    /// Cancels the work of a controller whose process has ended.
    fn cancel_tasks_of(&mut self, member: &Address) {
        self.tasks
            .cancel(|task| matches!(task, Task::Controller(other, _) if other == member));
    }

    /// True if this process of a member's controller has not ended.
    fn is_current(&self, member: &Address, process: u64) -> bool {
        let controller = self.controllers.get(member);
        controller.is_some_and(|controller| controller.process == process)
    }

    /// Returns the process of a member's controller, if it runs.
    fn running(&self, member: &Address) -> Option<&Running> {
        self.controllers.get(member)?.running.as_ref()
    }

    fn running_mut(&mut self, member: &Address) -> Option<&mut Running> {
        self.controllers.get_mut(member)?.running.as_mut()
    }

    /// Executes a request of a person, which no invariant checks.
    fn execute_by_hand(&mut self, address: &Address, action: Action) {
        let call = operator_call(CallId(0), address.clone(), action);
        self.cloud.execute(&Sender::Operator, &self.uid, &call);
    }

    /// Runs until the cluster is healthy, not before `earliest`, or an invariant breaks. A cluster
    /// that stays unhealthy breaks I21.
    fn run_until_converged(&mut self, earliest: Timestamp) {
        // An update may wait for the slowest task on each node.
        let (spec, services) = (self.cluster.spec(), self.cluster.stack().iter());
        let slowest = services
            .map(|service| service.stop_time + service.start_time)
            .max();
        let nodes: u32 = spec.groups.values().map(|group| group.count).sum();
        let bound = spec.time_for_starts(CONVERGENCE_BOUND) + slowest.unwrap_or_default() * nodes;
        let (mut until, mut windows) = (earliest + bound, 0);
        while self.violation.is_none() && self.steps < MAX_STEPS {
            self.steps += 1;
            let next_task = self.tasks.next();
            let next_change = self.cloud.next_event_at();
            let Some(next) = [next_task, next_change].into_iter().flatten().min() else {
                break;
            };
            // An update may wait for days, and each window may have time for one machine only.
            if next > until && windows <= nodes && self.window_opens_at + bound > until {
                until = self.window_opens_at + bound;
                windows += 1;
            }
            if next > until {
                self.at = until;
                break;
            }
            self.at = self.at.max(next);
            self.cloud.advance(self.at);
            if next_task == Some(next)
                && let Some(task) = self.tasks.pop()
            {
                self.execute(task);
            }
            self.track_changes();
            let is_over = self.at >= earliest && self.started_faults == self.faults.len();
            if is_over && self.requests_in_flight == 0 && self.is_converged() {
                return;
            }
        }
        if self.violation.is_none() {
            let minutes = (self.at - self.faults_over_at).as_secs() / 60;
            let what = format!(
                "{minutes} min after the last fault: {}",
                self.describe_missing()
            );
            self.record_violation(InvariantViolation {
                never: "a cluster that does not converge after the last fault",
                ..InvariantViolation::new("I21", self.at, what)
            });
        }
    }

    /// Returns the time until the next maintenance window that an update waits for.
    fn time_to_window(&self) -> Option<Duration> {
        let waits = self
            .blocked()
            .iter()
            .filter_map(|blocked| match blocked.reason {
                kit_model::Condition::OutsideWindow { left } => Some(left),
                _ => None,
            });
        waits.min()
    }

    /// Records that a controller commits, or sends a request for `subject`.
    fn note_moment(&mut self, actor: &Address, subject: Option<&Address>) {
        self.moments.push(Moment {
            at: self.at,
            actor: actor.clone(),
            subject: subject.cloned(),
        });
    }

    fn execute_in_controller(&mut self, member: &Address, task: ControllerTask) {
        let frozen_until = self.controllers[member].frozen_until;
        match task {
            ControllerTask::Start => self.start_controller(member),
            // A frozen process handles everything at once when it continues.
            _ if frozen_until > self.at => self.schedule_for(member, frozen_until, task),
            ControllerTask::Wake => self.handle(member, Event::Tick),
            ControllerTask::Observe(observation) => self.observe(member, observation),
            ControllerTask::Receive(event) => self.receive(member, *event),
            ControllerTask::Send => self.send_next(member),
            ControllerTask::Answer(id, outcome) => self.answer(member, id, outcome),
        }
    }

    fn execute(&mut self, task: Task) {
        if matches!(
            task,
            Task::StartFault(_) | Task::EndFault(_) | Task::EndReboot
        ) {
            self.wake_controllers();
        }
        match task {
            Task::StartFault(index) => self.start_fault(index),
            Task::EndFault(index) => self.end_fault(index),
            Task::EndReboot | Task::Continue => self.touch(),
            Task::Operator => {
                self.check_scaling();
                self.operate();
            }
            Task::Traffic => self.advance_traffic(),
            Task::ScheduleTasks => self.schedule_tasks(),
            Task::Execute {
                sent,
                process,
                timeout,
            } => self.execute_call(*sent, process, timeout),
            Task::Write(write) => self.execute_write(write),
            Task::Controller(member, task) => self.execute_in_controller(&member, task),
        }
    }

    /// Lets a controller handle an event, and executes its effects.
    fn handle(&mut self, member: &Address, event: Event) {
        let Some(controller) = self.controllers.get_mut(member) else {
            return;
        };
        let now = controller.clocks.now(self.at);
        controller.end_skipping(self.at);
        let Some(running) = &mut controller.running else {
            return;
        };
        self.decisions += 1;
        let is_checked = matches!(&event, Event::Observed(_, seen) if seen.inventory.is_some())
            && self.decisions.is_multiple_of(CHECK_DETERMINISM_EVERY)
            && self.cluster.managers().len() <= MAX_MANAGERS_TO_CHECK;
        let former = is_checked.then(|| (running.reconciler.clone(), event.clone()));
        let inventory = match &event {
            Event::Observed(_, seen) => seen.inventory.clone().and_then(Result::ok),
            _ => None,
        };
        // The orders have an entry for each node, and the answer to a request changes none.
        let keeps_orders = matches!(event, Event::Called(..));
        let effects = running.reconciler.handle(event, now);
        let differs = former.and_then(|(former, event)| {
            controller::check_determinism(
                former,
                event,
                &running.reconciler,
                &effects,
                &self.history,
                now,
            )
        });
        let differs = differs.or_else(|| {
            let has_acted = running.polling.is_contradicted_by(&effects, self.at);
            has_acted
                .then(|| format!("{member} acted although nothing had changed, and no timer had ended: {effects:?}"))
        });
        let waits = running
            .reconciler
            .blocked()
            .iter()
            .filter(|blocked| invariants::may_depend_on_workers(blocked));
        // A plan cannot react to a loss that its listing does not show. While a new revision is
        // loaded, the conditions are still those of an earlier listing.
        let is_new_plan = || running.reconciler.status().planned_at == Some(now.wall);
        let lacks_manager = |listed: &Arc<_>| self.cluster.lacks_manager_in(listed);
        let waits = waits.filter(|_| inventory.iter().any(lacks_manager) && is_new_plan());
        let waits: Vec<BlockedCondition> = waits.cloned().collect();
        // The driver caches the cluster state on the state volume.
        if let Some(state) = running.reconciler.cluster_state() {
            let cached = self
                .volumes
                .get(member)
                .and_then(|volume| volume.state.as_ref());
            if cached.is_none_or(|cached| cached.version != state.version) {
                self.volumes.entry(member.clone()).or_default().state = Some(state.clone());
            }
        }
        if let Some(what) = differs {
            self.report_violation("I14", what);
        }
        for blocked in &waits {
            self.check_invariants(history::Event::Waits(blocked));
        }
        for effect in effects {
            self.perform(member, effect);
        }
        if !keeps_orders {
            self.publish_orders(member);
        }
    }

    /// State for the invariants after an event.
    const fn check_input<'a>(&'a self, event: history::Event<'a>) -> CheckInput<'a> {
        CheckInput {
            at: self.at,
            event,
            cloud: &self.cloud,
            uid: &self.uid,
            history: &self.history,
        }
    }

    fn check_invariants(&mut self, event: history::Event<'_>) {
        if self.violation.is_none() {
            for violation in invariants::check(&self.check_input(event)) {
                self.record_violation(violation);
            }
        }
    }

    /// Reports a broken invariant that [`invariants::check`] cannot see.
    fn report_violation(&mut self, invariant: &'static str, what: String) {
        if self.violation.is_none() {
            self.record_violation(InvariantViolation::new(invariant, self.at, what));
        }
    }

    fn record_violation(&mut self, violation: InvariantViolation) {
        let who = TimelineActor::Invariant(violation.invariant);
        self.add_line(who, "broken", Level::Error, None, &violation);
        self.violation.get_or_insert(violation);
    }
}

/// Returns the settings of the simulated cloud in the cluster's file.
fn settings_of(cluster: &SimulatedCluster) -> SimSettings {
    let mut settings = SimSettings::from_provider(&cluster.spec().provider).unwrap_or_default();
    if cluster.has_hosts() {
        use_host_settings(&mut settings);
    } else if !cluster.has_tokens() {
        settings.remove_tokens();
    }
    settings.ticket_lifetime = cluster.spec().ticket_lifetime(settings.ticket_lifetime);
    settings
}
