//! The controller of one member. It passes events to the reconciler and executes the effects, while
//! its machine runs. Errors and panics do not end it.
//!
//! Each request is sent once. After a timeout, its result is unknown.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kit_graph::Moves;
use kit_model::{
    Action, Address, Authority, BootId, BootInstant, Call, ClusterState, ClusterUid, CommitResult,
    ControllerIdentity, Effect, EffectError, EffectId, Event, Host, HostState, Inventory,
    LeaderDetector, Leadership, Level, Now, Observation, Outcome, Policy, Provider, Report,
    RevisionId, Spec, StateStore, StateVersion, StoreError, SwarmControl, SwarmView, Versioned,
};
use kit_planner::{LeaseGuard, Reconciler, RequestPace};
use kit_swarm::failpoints::{Point, fail_point};
use kit_system::clock::Clock;
use kit_system::event_log::{EventLog, EventRecord, EventSink, report};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::task::{Id, JoinSet};
use tokio::time::{sleep, timeout};
use tracing::{Instrument as _, debug, info_span};

use crate::hook;
use crate::hook::Hooks;
use crate::paced_listing::{PacedListing, SwarmFingerprint};
use crate::request_log::logged;
use crate::revision::{RevisionError, spec_of};
use crate::state_directory::StateDirectory;
use crate::status_file::StatusFiles;

/// Interval for checking the machine and the time while there is nothing to do. Shorter than all
/// times of a policy.
const POLL_INTERVAL: Duration = Duration::from_millis(1000);

/// Pause before a restart after a panic: the first one, and the maximum. Doubled with each panic.
const RESTART_AFTER: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

/// The controller of one member.
pub struct Controller {
    /// The member on whose machine it runs.
    pub member: Address,
    /// Access to the provider, the Swarm and its machine.
    pub context: Context,
    /// The directory for its files.
    pub state: Arc<StateDirectory>,
    /// Timeouts and limits.
    pub policy: Policy,
    /// Receiver of its events, in addition to the log in its directory.
    pub events: Arc<dyn EventSink>,
    /// Permission to run autoscaling hooks.
    pub hooks: Hooks,
}

/// Reason why a controller ended.
#[derive(Debug)]
pub enum ControllerExit {
    /// Stopped by its process.
    Stopped,
    /// Another process on this machine runs the member's controller.
    AlreadyRunning,
}

/// Behavior of a controller if another process runs its member's controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfRunning {
    Exit,
    /// Wait until the other process ends, then take over.
    Wait,
}

impl Controller {
    /// Runs until `stop` is set. Continues after errors.
    ///
    /// # Errors
    /// If its lock file cannot be opened.
    pub async fn run(
        self,
        if_running: IfRunning,
        mut stop: watch::Receiver<bool>,
    ) -> io::Result<ControllerExit> {
        let _lock = loop {
            match self.state.lock()? {
                Some(lock) => break lock,
                None if if_running == IfRunning::Exit => return Ok(ControllerExit::AlreadyRunning),
                None if *stop.borrow() => return Ok(ControllerExit::Stopped),
                None => sleep(POLL_INTERVAL).await,
            }
        };
        let mut work = JoinSet::new();
        tokio::select! {
            biased;
            true = async { stop.wait_for(|stop| *stop).await.is_ok() } => {}
            never = Arc::new(self).follow_machine(&mut work) => never,
        }
        // The lock is held until the work has ended.
        work.shutdown().await;
        Ok(ControllerExit::Stopped)
    }

    /// Runs the work of each boot of the machine in a task of `work`, so that a panic ends only
    /// that.
    async fn follow_machine(self: Arc<Self>, work: &mut JoinSet<()>) -> ! {
        let log = Arc::new(EventLog::in_directory(self.state.path()));
        let mut restart_after = RESTART_AFTER.0;
        // A machine that never ran is not reported as down.
        let mut reported_down = true;
        loop {
            let emit = |level, kind, message| self.emit(&log, report(level, kind, message), None);
            let state = self.machine().await;
            if let HostState::Down(why) = &state
                && !reported_down
            {
                reported_down = true;
                emit(
                    Level::Info,
                    "machine-down",
                    format!("machine is down: {why}"),
                );
            }
            let HostState::Running(boot_id) = state else {
                sleep(POLL_INTERVAL).await;
                continue;
            };
            reported_down = false;
            emit(Level::Info, "started", "machine is running".to_owned());
            let span = info_span!("controller", member = self.member.as_str());
            work.spawn(
                Arc::clone(&self)
                    .work(boot_id, Arc::clone(&log))
                    .instrument(span),
            );
            if let Some(Err(error)) = work.join_next().await {
                let message = format!(
                    "the controller crashed because of a bug in kitc ({error}); restarting in {} s",
                    restart_after.as_secs()
                );
                emit(Level::Error, "restart", message);
                sleep(restart_after).await;
                restart_after = (restart_after * 2).min(RESTART_AFTER.1);
            } else {
                restart_after = RESTART_AFTER.0;
            }
        }
    }

    /// Returns the state of the machine. After a timeout, it counts as frozen: the controller then
    /// waits, and keeps its state.
    async fn machine(&self) -> HostState {
        let time_limit = self.policy.call_timeout;
        timeout(time_limit, self.context.host.state())
            .await
            .unwrap_or(HostState::Frozen)
    }

    /// Returns the reconciler and the executor of one boot, with the cached cluster state if it is
    /// still valid.
    async fn restore(&self, boot_id: &BootId) -> (Reconciler, Arc<Executor>) {
        let time_limit = self.policy.call_timeout;
        // After a timeout, the cluster's ID comes from the cluster state.
        let document = timeout(time_limit, self.context.host.boot_document())
            .await
            .unwrap_or_default();
        // The cache may be that of an earlier cluster with the same name.
        let cached = self.state.cached_state().filter(|cached| {
            document.as_ref().is_none_or(|document| {
                document.uid == cached.value.uid
                    && kit_planner::may_restore(document, &cached.value)
            })
        });
        let uid = match &document {
            Some(document) => Some(document.uid.clone()),
            None => cached.as_ref().map(|cached| cached.value.uid.clone()),
        };
        let executor = Arc::new(Executor::new(
            self.context.clone(),
            Arc::clone(&self.state),
            self.policy.clone(),
            uid.clone(),
        ));
        let identity = ControllerIdentity {
            member: self.member.clone(),
            boot_id: boot_id.clone(),
            uid,
        };
        let mut reconciler = Reconciler::new(identity, self.policy.clone());
        if let Some(document) = document.filter(|document| document.seed) {
            reconciler = reconciler.with_first_revision(document.revision);
        }
        if let Some(cluster_state) = cached
            && let Ok(spec) = executor.cached_spec(&cluster_state.value.revision).await
        {
            reconciler.restore(cluster_state, spec, self.context.clock.now());
        }
        (reconciler, executor)
    }

    /// The work of one boot of the machine, with a reconciler of its own. It ends with that boot.
    async fn work(self: Arc<Self>, boot_id: BootId, log: Arc<EventLog>) {
        let (mut reconciler, executor) = self.restore(&boot_id).await;
        let mut files = StatusFiles::new(
            Arc::clone(&self.state),
            self.member.clone(),
            boot_id.clone(),
        );
        let mut effects_running = RunningEffects::default();
        let mut wake_time = None;
        let mut next = Some(Event::Tick);
        loop {
            let event = match next.take() {
                Some(event) => Some(event),
                None => {
                    let now = self.context.clock.now();
                    let until_wake = wake_time.map(|due: BootInstant| due - now.boot);
                    let nap = until_wake.map_or(POLL_INTERVAL, |left| left.min(POLL_INTERVAL));
                    tokio::select! {
                        biased;
                        Some(event) = effects_running.next() => Some(event),
                        () = sleep(nap) => {
                            let due = wake_time.is_some_and(|due| due <= self.context.clock.now().boot);
                            due.then(|| {
                                wake_time = None;
                                Event::Tick
                            })
                        }
                    }
                }
            };
            match self.machine().await {
                HostState::Running(current) if current == boot_id => {}
                HostState::Running(_) | HostState::Down(_) => {
                    executor.publish(LeaseGuard::Closed);
                    return;
                }
                HostState::Frozen => {
                    // The controller of a frozen machine does nothing. It handles the event later.
                    next = event;
                    sleep(POLL_INTERVAL).await;
                    continue;
                }
            }
            let Some(event) = event else {
                // Writes the status that was skipped because the last one was recent.
                files.write_status(&reconciler, self.context.clock.now());
                continue;
            };
            let reconcile = info_span!("reconcile", trigger = <&str>::from(&event));
            let effects = reconcile.in_scope(|| executor.handle(&mut reconciler, event));
            reconcile.in_scope(|| debug!(effects = effects.len(), "reconciled"));
            // Before any effect starts, because this gate admits the requests.
            executor.publish(reconciler.lease_guard());
            *executor.pace.lock() = reconciler.pace();
            self.context
                .host
                .set_traffic_plan(reconciler.traffic_plan());
            for effect in effects {
                match effect {
                    Effect::Report(report) => self.emit(&log, report, reconciler.moves()),
                    Effect::WakeAt { at } => wake_time = Some(at),
                    effect => {
                        reconcile.in_scope(|| effects_running.begin(&executor, self.hooks, effect))
                    }
                }
            }
            let now = self.context.clock.now();
            files.write_status(&reconciler, now);
            files.write_memory(&reconciler, now);
        }
    }

    /// Logs an event with the addresses that the committed revision has now.
    fn emit(&self, log: &EventLog, report: Report, moves: Option<&Moves>) {
        let unmoved = Moves::default();
        let moves = moves.unwrap_or(&unmoved);
        let report = Report {
            message: moves.in_text(&report.message),
            address: report.address.as_ref().map(|it| it.current(moves)),
            ..report
        };
        let record = EventRecord::new(
            self.context.clock.now().wall,
            Some(self.member.current(moves)),
            report,
        );
        if record.report.level > Level::Debug {
            log.event(&record);
        }
        self.events.event(&record);
    }
}

/// Running effects, each in a task.
#[derive(Default)]
struct RunningEffects {
    tasks: JoinSet<Event>,
    /// The event for the reconciler if a task panics: the result is unknown.
    on_panic: HashMap<Id, Event>,
}

impl RunningEffects {
    fn begin(&mut self, executor: &Arc<Executor>, hooks: Hooks, effect: Effect) {
        let executor = Arc::clone(executor);
        let died = || "kitc crashed because of a bug".to_owned();
        match effect {
            Effect::Observe { id, full, tasks } => {
                let failed =
                    Executor::failed_observation(executor.context.clock.now(), full, &died());
                self.spawn(
                    async move { executor.observe(id, full, tasks).await },
                    Event::Observed(id, Box::new(failed)),
                );
            }
            Effect::LoadRevision { id, revision } => {
                let failed = Event::Revision(id, revision.clone(), Err(died().into()));
                self.spawn(async move { executor.load(id, revision).await }, failed);
            }
            Effect::CreateState {
                id,
                cluster_state,
                revision,
            } => self.spawn(
                async move { executor.create_state(id, &cluster_state, &revision).await },
                Event::Committed(id, CommitResult::Unknown(died())),
            ),
            Effect::CommitState {
                id,
                base,
                cluster_state,
            } => self.spawn(
                async move { executor.commit(id, base, &cluster_state).await },
                Event::Committed(id, CommitResult::Unknown(died())),
            ),
            Effect::Mutate(call) => {
                let failed = Event::Called(call.id, Outcome::Unknown(died()));
                self.spawn(
                    async move { executor.send(call).await }.in_current_span(),
                    failed,
                );
            }
            Effect::StopLocalEngine { id } => self.spawn(
                async move { executor.stop_engine(id).await },
                Event::EngineStopped(id, Err(died().into())),
            ),
            Effect::StartLocalEngine { id } => self.spawn(
                async move { executor.start_engine(id).await },
                Event::EngineStarted(id, Err(died().into())),
            ),
            Effect::RunHook { id, run } => {
                let limit = kit_model::HOOK_TIMEOUT;
                let answer = async move {
                    let value = match hooks {
                        Hooks::Run => hook::run(&run, limit).await.map_err(EffectError::new),
                        Hooks::Refuse => Err(EffectError::new(hook::refusal())),
                    };
                    Event::HookAnswered(id, value)
                };
                self.spawn(answer, Event::HookAnswered(id, Err(died().into())));
            }
            // The caller executes these at once.
            Effect::Report(_) | Effect::WakeAt { .. } => {}
        }
    }

    fn spawn(&mut self, work: impl Future<Output = Event> + Send + 'static, on_panic: Event) {
        self.on_panic.insert(self.tasks.spawn(work).id(), on_panic);
    }

    /// Waits for the next result. None if no effect is running.
    async fn next(&mut self) -> Option<Event> {
        match self.tasks.join_next_with_id().await? {
            Ok((id, event)) => {
                self.on_panic.remove(&id);
                Some(event)
            }
            Err(error) => self.on_panic.remove(&error.id()),
        }
    }
}

/// Access of one controller to its cluster.
#[derive(Clone)]
pub struct Context {
    /// The cluster's name.
    pub cluster: String,
    pub provider: Arc<dyn Provider>,
    /// Reports the Swarm leader, as the Docker Engine of this member sees it.
    pub detector: Arc<dyn LeaderDetector>,
    /// The Swarm, through the same engine.
    pub swarm: Arc<dyn SwarmControl>,
    /// The cluster state and its revisions, through the same engine.
    pub store: Arc<dyn StateStore>,
    /// The controller's machine.
    pub host: Arc<dyn Host>,
    /// The clock that leases are measured with.
    pub clock: Arc<dyn Clock>,
}

/// Executor of one controller.
pub(crate) struct Executor {
    context: Context,
    state: Arc<StateDirectory>,
    policy: Policy,
    lease_guard: Mutex<LeaseGuard>,
    /// A request takes more permits at a lower `pace`.
    calls: Semaphore,
    pace: Mutex<RequestPace>,
    /// IP addresses of members in all revisions that were read. Listings show who uses them.
    ips: Mutex<BTreeSet<IpAddr>>,
    /// Version of the cluster state in the cache.
    cached: Mutex<Option<StateVersion>>,
    /// The cluster's ID, once it is known.
    uid: Mutex<Option<ClusterUid>>,
    listing: PacedListing,
    /// The effect of the last observation, if that has an earlier listing.
    with_earlier_listing: Mutex<Option<Effect>>,
}

impl Executor {
    pub(crate) fn new(
        context: Context,
        state: Arc<StateDirectory>,
        policy: Policy,
        uid: Option<ClusterUid>,
    ) -> Self {
        Self {
            context,
            state,
            policy,
            lease_guard: Mutex::new(LeaseGuard::Closed),
            calls: Semaphore::new(RequestPace::MAX_IN_FLIGHT as usize),
            pace: Mutex::default(),
            ips: Mutex::new(BTreeSet::new()),
            cached: Mutex::new(None),
            uid: Mutex::new(uid),
            listing: PacedListing::default(),
            with_earlier_listing: Mutex::new(None),
        }
    }

    /// Passes an event to the reconciler. An earlier listing may only show that there is nothing to
    /// do: otherwise the reconciler stays as it was, and the observation is repeated with a new one.
    fn handle(&self, reconciler: &mut Reconciler, event: Event) -> Vec<Effect> {
        let now = self.context.clock.now();
        let is_observation = matches!(event, Event::Observed(..));
        let Some(observe) = self.with_earlier_listing.lock().take_if(|_| is_observation) else {
            return reconciler.handle(event, now);
        };
        let mut trial = reconciler.clone();
        let effects = trial.handle(event, now);
        let changes_nothing = |effect: &Effect| {
            matches!(
                effect,
                Effect::WakeAt { .. }
                    | Effect::Observe { .. }
                    | Effect::RunHook { .. }
                    | Effect::LoadRevision { .. }
            )
        };
        if effects.iter().all(changes_nothing) {
            *reconciler = trial;
            effects
        } else {
            self.listing.forget();
            vec![observe]
        }
    }

    /// Replaces the lease guard that admits requests.
    pub(crate) fn publish(&self, lease_guard: LeaseGuard) {
        *self.lease_guard.lock() = lease_guard;
    }

    /// Returns an observation in which every source failed.
    pub(crate) fn failed_observation(begun: Now, full: bool, why: &str) -> Observation {
        Observation {
            begun,
            leadership: Leadership::Unknown(why.to_owned()),
            cluster_state: Err(StoreError::Unavailable(why.to_owned())),
            inventory: full.then(|| Err(EffectError::new(why))),
            swarm: full.then(|| Err(EffectError::new(why))),
            boot_reports: Vec::new(),
            cluster_claim: None,
        }
    }

    /// Waits for `request` until the time limit. The error says that `who` did not answer.
    async fn in_time<T>(
        &self,
        who: &str,
        request: impl Future<Output = T>,
    ) -> Result<T, EffectError> {
        let time_limit = self.policy.call_timeout;
        timeout(time_limit, request)
            .await
            .map_err(|_| format!("{who} did not answer within {} s", time_limit.as_secs()).into())
    }

    /// Observes the cluster. The cluster state is read before the machines are listed: otherwise,
    /// the listing could lack a machine that the state already expects.
    pub(crate) async fn observe(&self, id: EffectId, full: bool, tasks: bool) -> Event {
        let begun = self.context.clock.now();
        let leadership = self
            .in_time("Docker", self.context.detector.observe())
            .await
            .unwrap_or_else(|why| Leadership::Unknown(why.into()));
        // Without a leader, the Swarm answers no request, and waiting for it would delay the next
        // observation.
        let read = match leadership.why_no_leader() {
            Some(why) => Err(StoreError::Unavailable(why.to_owned())),
            None => self
                .in_time("the Swarm", self.context.store.cluster_state())
                .await
                .unwrap_or_else(|why| Err(StoreError::Unavailable(why.into()))),
        };
        if let Ok(Some(cluster_state)) = &read {
            self.remember(cluster_state);
        }
        let boot_reports = timeout(self.policy.call_timeout, self.context.host.boot_reports())
            .await
            .unwrap_or_default();
        let mut observation = Observation {
            begun,
            leadership,
            cluster_state: read.map(|state| state.map(|state| state.map(Arc::new))),
            inventory: None,
            swarm: None,
            boot_reports,
            cluster_claim: None,
        };
        if full {
            let is_paced = self.context.provider.listing_pace().is_limited();
            if is_paced && let Ok(Some(cluster_state)) = &observation.cluster_state {
                let (uid, version) = (&cluster_state.value.uid, cluster_state.version);
                *self.uid.lock() = Some(uid.clone());
                let swarm = self.nodes(tasks).await;
                let fingerprint = |swarm| SwarmFingerprint::new(uid, version, swarm);
                let fingerprint = swarm.as_deref().ok().map(fingerprint);
                let inventory = self.list(uid, fingerprint).await;
                let is_earlier = inventory.as_ref().is_ok_and(|it| it.at.boot < begun.boot);
                *self.with_earlier_listing.lock() =
                    is_earlier.then_some(Effect::Observe { id, full, tasks });
                (observation.inventory, observation.swarm) = (Some(inventory), Some(swarm));
            } else {
                self.add_machines_and_nodes(&mut observation, tasks).await;
            }
        }
        Event::Observed(id, Box::new(observation))
    }

    /// Adds the claim, a new listing and the nodes to an observation.
    async fn add_machines_and_nodes(&self, observation: &mut Observation, tasks: bool) {
        let cluster = &self.context.cluster;
        let request = self.context.provider.cluster_claim(cluster);
        let cluster_claim = self.answer_of("the provider", request).await;
        let unclaimed = match &cluster_claim {
            Ok(_) => format!("cluster {cluster} does not exist"),
            Err(why) => format!("cannot check if cluster {cluster} exists: {why}"),
        };
        observation.cluster_claim = cluster_claim.ok().flatten();
        let uid = match &observation.cluster_state {
            Ok(Some(cluster_state)) => Some(cluster_state.value.uid.clone()),
            _ => observation
                .cluster_claim
                .as_ref()
                .map(|cluster_claim| cluster_claim.uid.clone()),
        };
        if uid.is_some() {
            uid.clone_into(&mut self.uid.lock());
        }
        let (inventory, swarm) = tokio::join!(
            async {
                match &uid {
                    Some(uid) => self.list(uid, None).await,
                    None => Err(unclaimed.into()),
                }
            },
            async {
                match observation.leadership.why_no_leader() {
                    Some(why) => Err(why.to_owned().into()),
                    None => self.nodes(tasks).await,
                }
            },
        );
        (observation.inventory, observation.swarm) = (Some(inventory), Some(swarm));
    }

    /// Waits for the answer of `who` until the time limit.
    async fn answer_of<T, E: std::error::Error + Send + Sync + 'static>(
        &self,
        who: &str,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, EffectError> {
        self.in_time(who, request).await?.map_err(EffectError::new)
    }

    async fn list(
        &self,
        uid: &ClusterUid,
        swarm: Option<SwarmFingerprint>,
    ) -> Result<Arc<Inventory>, EffectError> {
        let ips: Vec<IpAddr> = self.ips.lock().iter().copied().collect();
        let Context {
            provider, clock, ..
        } = &self.context;
        let request = self.answer_of("the provider", provider.list(uid, &ips));
        self.listing
            .list((provider.listing_pace(), clock.now()), swarm, request)
            .await
    }

    async fn nodes(&self, with_tasks: bool) -> Result<Arc<SwarmView>, EffectError> {
        let swarm = &self.context.swarm;
        let request = if with_tasks {
            swarm.nodes_with_tasks()
        } else {
            swarm.nodes()
        };
        let mut swarm = self.answer_of("the Swarm", request).await?;
        if with_tasks {
            swarm.add_contents(self.context.host.node_contents());
        }
        swarm.transfers = self.context.host.transfer_reports();
        if let Some(reports) = self.context.host.traffic_reports() {
            let failing = reports
                .iter()
                .filter_map(|(node, it)| Some((node.clone(), it.failed_probe?)));
            swarm.set_failing(failing);
            swarm.traffic = reports;
        }
        Ok(Arc::new(swarm))
    }

    /// Caches each version of the cluster state once, for quorum recovery.
    fn remember(&self, cluster_state: &Versioned<ClusterState>) {
        let mut cached = self.cached.lock();
        // After an error, the next observation tries again.
        if *cached != Some(cluster_state.version) && self.state.cache_state(cluster_state).is_ok() {
            *cached = Some(cluster_state.version);
        }
    }

    /// Reads a revision from the cache or the Swarm.
    pub(crate) async fn load(&self, id: EffectId, revision: RevisionId) -> Event {
        let loaded = self.spec(&revision).await;
        Event::Revision(id, revision, loaded)
    }

    async fn spec(&self, revision: &RevisionId) -> Result<Arc<Spec>, EffectError> {
        if let Ok(spec) = self.cached_spec(revision).await {
            return Ok(spec);
        }
        let request = self.context.store.revision(revision);
        let bytes = self.answer_of("the Swarm", request).await?;
        let spec = spec_of(&bytes, revision).map_err(EffectError::new)?;
        // After an error, it is read again after a restart.
        let _ = self.state.revisions().put_revision(revision, &bytes).await;
        if let Some(cluster_state) = self.state.cached_state() {
            // After an error, the next revision tries again.
            let _ = self
                .state
                .revisions()
                .prune_unnamed(cluster_state.value.revisions());
        }
        Ok(self.track_member_ips(spec))
    }

    /// Returns the specification of a revision in the cache.
    pub(crate) async fn cached_spec(
        &self,
        revision: &RevisionId,
    ) -> Result<Arc<Spec>, RevisionError> {
        let bytes = self.state.revisions().revision(revision).await?;
        Ok(self.track_member_ips(spec_of(&bytes, revision)?))
    }

    fn track_member_ips(&self, spec: Spec) -> Arc<Spec> {
        let ips = spec.members.values().filter_map(|member| member.ip);
        self.ips.lock().extend(ips);
        Arc::new(spec)
    }

    /// Writes the first revision, which is in the machine's boot files, and then the first cluster
    /// state.
    pub(crate) async fn create_state(
        &self,
        id: EffectId,
        cluster_state: &ClusterState,
        revision: &RevisionId,
    ) -> Event {
        fail_point(Point::FirstStateToWrite, "");
        let write = async {
            let bytes = match self.state.revisions().revision(revision).await {
                Ok(bytes) => bytes,
                Err(error) => {
                    let why = format!("the first revision is missing on this machine: {error}");
                    return CommitResult::Unknown(why);
                }
            };
            if let Err(error) = self.context.store.put_revision(revision, &bytes).await {
                return CommitResult::Unknown(format!("cannot store the revision: {error}"));
            }
            fail_point(Point::FirstRevisionPut, "");
            self.context.store.create_state(cluster_state).await
        };
        Event::Committed(id, self.committed(write).await)
    }

    /// Replaces the cluster state.
    pub(crate) async fn commit(
        &self,
        id: EffectId,
        base: StateVersion,
        cluster_state: &ClusterState,
    ) -> Event {
        fail_point(Point::StateToWrite, cluster_state.lease.into());
        let result = self
            .committed(self.context.store.update_state(base, cluster_state))
            .await;
        fail_point(Point::StateConfirmed, cluster_state.lease.into());
        Event::Committed(id, result)
    }

    async fn committed(&self, write: impl Future<Output = CommitResult>) -> CommitResult {
        self.in_time("the Swarm", write)
            .await
            .unwrap_or_else(|why| CommitResult::Unknown(why.into()))
    }

    /// Sends a request once. The provider asks the lease guard right before that.
    pub(crate) async fn send(&self, mut call: Call) -> Event {
        let id = call.id;
        let not_sent = |why: &str| Event::Called(id, Outcome::NotSent(why.to_owned()));
        let Some(uid) = self.uid.lock().clone() else {
            return not_sent("the cluster's ID is not known yet");
        };
        let permits = RequestPace::MAX_IN_FLIGHT / self.pace.lock().in_flight();
        let Ok(_turn) = self.calls.acquire_many(permits).await else {
            return not_sent("the controller is stopping");
        };
        fail_point(Point::CallToSend, call.action.verb());
        // Before the lease guard is asked, which must be last.
        if let Err(error) = self.add_join_ticket(&mut call).await {
            return not_sent(&format!("cannot create its join ticket: {error}"));
        }
        let admission = || {
            let lease_guard = *self.lease_guard.lock();
            let admitted = lease_guard.admit(&call, &self.policy, self.context.clock.now());
            if admitted.is_ok() {
                fail_point(Point::CallAdmitted, call.action.verb());
            }
            admitted
        };
        let send = async {
            let sent = async {
                if call.action.is_for_swarm() {
                    self.context.swarm.send(&call, &admission).await
                } else {
                    self.context.provider.send(&uid, &call, &admission).await
                }
            };
            self.in_time("the provider", sent)
                .await
                .unwrap_or_else(|why| Outcome::Unknown(why.into()))
        };
        let outcome = logged(&call, send).await;
        fail_point(Point::CallAnswered, call.action.verb());
        Event::Called(call.id, outcome)
    }

    /// Adds the join ticket to the request for a new machine.
    /// During quorum recovery, a machine gets no ticket, because it continues as the same node.
    async fn add_join_ticket(&self, call: &mut Call) -> Result<(), EffectError> {
        let verb = call.action.verb();
        let (Action::CreateMachine(request) | Action::ReserveMachine(request), Authority::Lease(_)) =
            (&mut call.action, call.authority)
        else {
            return Ok(());
        };
        let request_for_ticket = self.context.swarm.join_credentials(&request.boot);
        let entry = self.answer_of("the Swarm", request_for_ticket).await?;
        fail_point(Point::TicketCreated, verb);
        Arc::make_mut(request).boot.join = entry.map(Box::new);
        Ok(())
    }

    /// Stops the Docker Engine of this machine.
    pub(crate) async fn stop_engine(&self, id: EffectId) -> Event {
        fail_point(Point::EngineToStop, "");
        let request = self.context.swarm.stop_local_engine();
        let stopped = self.answer_of("Docker", request).await;
        fail_point(Point::EngineStopped, "");
        Event::EngineStopped(id, stopped)
    }

    /// Starts the Docker Engine of this machine, if it does not run.
    pub(crate) async fn start_engine(&self, id: EffectId) -> Event {
        fail_point(Point::EngineToStart, "");
        let request = self.context.swarm.start_local_engine();
        let started = self.answer_of("Docker", request).await;
        fail_point(Point::EngineStarted, "");
        Event::EngineStarted(id, started)
    }
}

#[cfg(test)]
pub(crate) mod tests;
