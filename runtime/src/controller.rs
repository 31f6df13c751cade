//! The controller of one member. It passes events to the reconciler and executes the effects, while its machine runs. Errors and panics do not
//! end it.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Address, BootId, ClusterState, ClusterUid, CommitResult, ControllerIdentity, Effect, Event, Level, Outcome, Policy,
    Report,
};
use kit_planner::Reconciler;
use tokio::sync::watch;
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::{sleep, timeout};
use tracing::{Instrument as _, debug, info_span};

use crate::context::{Context, HostState};
use crate::event_log::{EventLog, EventRecord, EventSink, report};
use crate::executor::Executor;
use crate::state_directory::StateDirectory;
use crate::status_file::{MemoryFile, StatusFile};

/// Interval for checking the machine and the time while there is nothing to do. Shorter than all times of a policy.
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
}

/// Reason why a controller ended.
#[derive(Debug)]
pub enum ControllerExit {
    /// Stopped by its process.
    Stopped,
    /// Another process on this machine runs the member's controller.
    RunsElsewhere,
}

/// Behavior of a controller if another process runs its member's controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfRunning {
    /// Exit.
    Exit,
    /// Wait until the other process ends, then take over.
    Wait,
}

/// Reason why the work of one boot ended.
enum BootEnd {
    Stopped,
    MachineGone,
}

impl Controller {
    /// Runs until `stop` is set. Continues after errors.
    ///
    /// # Errors
    /// If its lock file cannot be opened.
    pub async fn run(self, if_running: IfRunning, mut stop: watch::Receiver<bool>) -> io::Result<ControllerExit> {
        let _lock = loop {
            match self.state.lock()? {
                Some(lock) => break lock,
                None if if_running == IfRunning::Exit => return Ok(ControllerExit::RunsElsewhere),
                None if pause(POLL_INTERVAL, &mut stop).await.is_break() => return Ok(ControllerExit::Stopped),
                None => {}
            }
        };
        let controller = Arc::new(self);
        let log = Arc::new(EventLog::in_directory(controller.state.path()));
        let mut restart_after = RESTART_AFTER.0;
        // A machine that never ran is not reported as down.
        let mut said_down = true;
        loop {
            let boot_id = match controller.machine().await {
                HostState::Running(boot_id) => boot_id,
                HostState::Frozen => {
                    if pause(POLL_INTERVAL, &mut stop).await.is_break() {
                        return Ok(ControllerExit::Stopped);
                    }
                    continue;
                }
                HostState::Down(why) => {
                    if !said_down {
                        said_down = true;
                        controller.tell(&log, report(Level::Info, "machine-down", format!("machine is down: {why}")));
                    }
                    if pause(POLL_INTERVAL, &mut stop).await.is_break() {
                        return Ok(ControllerExit::Stopped);
                    }
                    continue;
                }
            };
            said_down = false;
            controller.tell(&log, report(Level::Info, "started", "machine is running"));
            // In a task of its own, so that a panic ends the work of this boot and not the process.
            let span = info_span!("controller", member = controller.member.as_str());
            let work = Arc::clone(&controller).work(boot_id, Arc::clone(&log), stop.clone());
            let work = tokio::spawn(work.instrument(span));
            match work.await {
                Ok(BootEnd::Stopped) => return Ok(ControllerExit::Stopped),
                Ok(BootEnd::MachineGone) => restart_after = RESTART_AFTER.0,
                Err(error) => {
                    let message = format!(
                        "the controller crashed because of a bug in kitc ({}); restarting in {} s",
                        panic_message(error),
                        restart_after.as_secs()
                    );
                    controller.tell(&log, report(Level::Error, "restart", message));
                    if pause(restart_after, &mut stop).await.is_break() {
                        return Ok(ControllerExit::Stopped);
                    }
                    restart_after = (restart_after * 2).min(RESTART_AFTER.1);
                }
            }
        }
    }

    /// Returns the state of the machine. After a timeout, it counts as frozen: the controller then waits, and keeps its state.
    async fn machine(&self) -> HostState {
        let time_limit = Duration::from_millis(self.policy.call_timeout_ms);
        timeout(time_limit, self.context.host.state()).await.unwrap_or(HostState::Frozen)
    }

    /// The work of one boot of the machine, with a reconciler of its own.
    async fn work(self: Arc<Self>, boot_id: BootId, log: Arc<EventLog>, mut stop: watch::Receiver<bool>) -> BootEnd {
        let time_limit = Duration::from_millis(self.policy.call_timeout_ms);
        // After a timeout, the cluster's ID comes from the cluster state.
        let told = timeout(time_limit, self.context.host.boot_document()).await.unwrap_or_default();
        // The cache may be that of an earlier cluster with the same name.
        let ours = |uid: &ClusterUid| told.as_ref().is_none_or(|told| told.uid == *uid);
        let of_use = |cluster_state: &ClusterState| {
            told.as_ref().is_none_or(|told| kit_planner::may_restore(told, cluster_state))
        };
        let cached = self
            .state
            .cached_state()
            .filter(|cluster_state| ours(&cluster_state.value.uid) && of_use(&cluster_state.value));
        let uid = told
            .as_ref()
            .map(|told| &told.uid)
            .or(cached.as_ref().map(|cluster_state| &cluster_state.value.uid))
            .cloned();
        let executor =
            Arc::new(Executor::new(self.context.clone(), Arc::clone(&self.state), self.policy.clone(), uid.clone()));
        let identity = ControllerIdentity { member: self.member.clone(), boot_id: boot_id.clone(), uid };
        let mut reconciler = Reconciler::new(identity, self.policy.clone());
        if let Some(told) = told.filter(|told| told.seed) {
            reconciler = reconciler.with_first_revision(told.revision);
        }
        if let Some(cluster_state) = cached
            && let Ok(spec) = executor.cached_spec(&cluster_state.value.revision).await
        {
            reconciler.restore(cluster_state, spec, self.context.clock.now());
        }
        let mut shown = StatusFile::new(Arc::clone(&self.state), self.member.clone(), boot_id.clone());
        let mut memory = MemoryFile::new(Arc::clone(&self.state), self.member.clone(), boot_id.clone());
        let mut under_way = UnderWay::default();
        let mut wake_ms = None;
        let mut next = Some(Event::Tick);
        loop {
            let event = match next.take() {
                Some(event) => Some(event),
                None => {
                    let now = self.context.clock.now();
                    let until_wake = wake_ms.map(|due: u64| Duration::from_millis(due.saturating_sub(now.boot_ms)));
                    let nap = until_wake.map_or(POLL_INTERVAL, |left| left.min(POLL_INTERVAL));
                    tokio::select! {
                        biased;
                        () = stopped(&mut stop) => return BootEnd::Stopped,
                        Some(event) = under_way.next() => Some(event),
                        () = sleep(nap) => {
                            let due = wake_ms.is_some_and(|due| due <= self.context.clock.now().boot_ms);
                            due.then(|| {
                                wake_ms = None;
                                Event::Tick
                            })
                        }
                    }
                }
            };
            match self.machine().await {
                HostState::Running(current) if current == boot_id => {}
                HostState::Running(_) | HostState::Down(_) => {
                    executor.publish(kit_planner::LeaseGuard::closed());
                    return BootEnd::MachineGone;
                }
                HostState::Frozen => {
                    // The controller of a frozen machine does nothing. It handles the event later.
                    next = event;
                    if pause(POLL_INTERVAL, &mut stop).await.is_break() {
                        return BootEnd::Stopped;
                    }
                    continue;
                }
            }
            let Some(event) = event else {
                // Writes the status that was skipped because the last one was recent.
                shown.show(&reconciler, self.context.clock.now());
                continue;
            };
            let reconcile = info_span!("reconcile", trigger = trigger(&event));
            let effects = reconcile.in_scope(|| reconciler.handle(event, self.context.clock.now()));
            reconcile.in_scope(|| debug!(effects = effects.len(), "reconciled"));
            // Before any effect starts, because this gate admits the requests.
            executor.publish(reconciler.lease_guard());
            for effect in effects {
                match effect {
                    Effect::Report(report) => self.tell(&log, report),
                    Effect::WakeAt { boot_ms } => wake_ms = Some(boot_ms),
                    effect => reconcile.in_scope(|| under_way.begin(&executor, effect)),
                }
            }
            let now = self.context.clock.now();
            shown.show(&reconciler, now);
            memory.show(&reconciler, now);
        }
    }

    fn tell(&self, log: &EventLog, report: Report) {
        let record = EventRecord::new(self.context.clock.now().wall_ms, Some(self.member.clone()), report);
        if record.report.level > Level::Debug {
            log.event(&record);
        }
        self.events.event(&record);
    }
}

/// Running effects, each in a task.
#[derive(Default)]
struct UnderWay {
    tasks: JoinSet<Event>,
    /// The event for the reconciler if a task panics: the result is unknown.
    if_it_dies: BTreeMap<String, Event>,
}

impl UnderWay {
    fn begin(&mut self, executor: &Arc<Executor>, effect: Effect) {
        let executor = Arc::clone(executor);
        let died = || "kitc crashed because of a bug".to_owned();
        let (task, if_it_dies) = match effect {
            Effect::Observe { id, full } => {
                let begun = executor.now();
                (
                    self.tasks.spawn(async move { executor.observe(id, full).await }),
                    Event::Observed(id, Box::new(Executor::saw_nothing(begun, full, &died()))),
                )
            }
            Effect::LoadRevision { id, revision } => {
                let failed = Event::Revision(id, revision.clone(), Err(died()));
                (self.tasks.spawn(async move { executor.load(id, revision).await }), failed)
            }
            Effect::CreateState { id, cluster_state, revision } => (
                self.tasks.spawn(async move { executor.create_state(id, &cluster_state, &revision).await }),
                Event::Committed(id, CommitResult::Unknown(died())),
            ),
            Effect::CommitState { id, base, cluster_state } => (
                self.tasks.spawn(async move { executor.commit(id, base, &cluster_state).await }),
                Event::Committed(id, CommitResult::Unknown(died())),
            ),
            Effect::Mutate(call) => {
                let failed = Event::Called(call.id, Outcome::Unknown(died()));
                (self.tasks.spawn(async move { executor.send(call).await }.in_current_span()), failed)
            }
            Effect::StopLocalEngine { id } => {
                (self.tasks.spawn(async move { executor.stop_engine(id).await }), Event::EngineStopped(id, Err(died())))
            }
            Effect::StartLocalEngine { id } => (
                self.tasks.spawn(async move { executor.start_engine(id).await }),
                Event::EngineStarted(id, Err(died())),
            ),
            Effect::RunHook { id, run } => {
                let limit = Duration::from_millis(kit_model::HOOK_TIMEOUT_MS);
                let answer = async move { Event::HookAnswered(id, crate::hook::run(&run, limit).await) };
                (self.tasks.spawn(answer), Event::HookAnswered(id, Err(died())))
            }
            // The caller executes these at once.
            Effect::Report(_) | Effect::WakeAt { .. } => return,
        };
        self.if_it_dies.insert(key(task.id()), if_it_dies);
    }

    /// Waits for the next result. None if no effect is running.
    async fn next(&mut self) -> Option<Event> {
        match self.tasks.join_next_with_id().await? {
            Ok((id, event)) => {
                self.if_it_dies.remove(&key(id));
                Some(event)
            }
            Err(error) => self.if_it_dies.remove(&key(error.id())),
        }
    }
}

/// Returns the name of an event for the log.
const fn trigger(event: &Event) -> &'static str {
    match event {
        Event::Tick => "tick",
        Event::Observed(..) => "observed",
        Event::Revision(..) => "revision",
        Event::Committed(..) => "committed",
        Event::Called(..) => "called",
        Event::EngineStopped(..) => "engine-stopped",
        Event::EngineStarted(..) => "engine-started",
        Event::HookAnswered(..) => "hook",
    }
}

fn key(id: Id) -> String {
    id.to_string()
}

fn panic_message(error: JoinError) -> String {
    match error.try_into_panic() {
        Ok(cause) => cause
            .downcast_ref::<&str>()
            .map(|text| (*text).to_owned())
            .or_else(|| cause.downcast_ref::<String>().cloned())
            .unwrap_or_else(|| "panic without a message".to_owned()),
        Err(error) => error.to_string(),
    }
}

/// Returns when `stop` is set. Never returns if the sender is gone.
pub(crate) async fn stopped(stop: &mut watch::Receiver<bool>) {
    if stop.wait_for(|stop| *stop).await.is_err() {
        std::future::pending::<()>().await;
    }
}

async fn pause(how_long: Duration, stop: &mut watch::Receiver<bool>) -> std::ops::ControlFlow<()> {
    tokio::select! {
        biased;
        () = stopped(stop) => std::ops::ControlFlow::Break(()),
        () = sleep(how_long) => std::ops::ControlFlow::Continue(()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::sync::atomic::Ordering;

    use super::*;
    use crate::executor::tests::{World, context};

    #[derive(Default)]
    struct Heard(Mutex<Vec<EventRecord>>);

    impl EventSink for Heard {
        fn event(&self, event: &EventRecord) {
            self.0.lock().unwrap().push(event.clone());
        }
    }

    impl Heard {
        fn kinds(&self) -> Vec<String> {
            self.0.lock().unwrap().iter().map(|event| event.report.kind.clone()).collect()
        }
    }

    /// Runs a controller for this time.
    async fn run_for(world: &Arc<World>, how_long: Duration) -> Arc<Heard> {
        let directory = tempfile::tempdir().unwrap();
        let heard = Arc::new(Heard::default());
        let controller = Controller {
            member: Address::from("managers.m1"),
            context: context(world, directory.path()),
            state: Arc::new(StateDirectory::open(directory.path()).unwrap()),
            policy: Policy::default(),
            events: Arc::clone(&heard) as _,
        };
        let (stop, stopping) = watch::channel(false);
        let running = tokio::spawn(controller.run(IfRunning::Exit, stopping));
        sleep(how_long).await;
        stop.send(true).unwrap();
        assert!(matches!(running.await.unwrap().unwrap(), ControllerExit::Stopped));
        heard
    }

    #[tokio::test(start_paused = true)]
    async fn panic_in_a_task_counts_as_a_failed_request() {
        let world = Arc::new(World { look_that_panics: 1, tick_ms: 500, ..World::default() });
        let heard = run_for(&world, Duration::from_secs(60)).await;
        assert!(world.looks.load(Ordering::SeqCst) > 3, "it continues to observe");
        assert!(!heard.kinds().contains(&"restart".to_owned()), "{:?}", heard.kinds());
    }

    #[tokio::test(start_paused = true)]
    async fn panic_in_the_main_loop_restarts_it() {
        let world = Arc::new(World { state_that_panics: 5, tick_ms: 500, ..World::default() });
        let heard = run_for(&world, Duration::from_secs(60)).await;
        let kinds = heard.kinds();
        assert_eq!(kinds.iter().filter(|kind| *kind == "restart").count(), 1, "{kinds:?}");
        assert_eq!(kinds.iter().filter(|kind| *kind == "started").count(), 2, "{kinds:?}");
        assert!(world.states.load(Ordering::SeqCst) > 10, "it continues");
    }

    #[tokio::test]
    async fn only_one_controller_runs_for_a_member() {
        let directory = tempfile::tempdir().unwrap();
        let controller = || Controller {
            member: Address::from("managers.m1"),
            context: context(&Arc::new(World::default()), directory.path()),
            state: Arc::new(StateDirectory::open(directory.path()).unwrap()),
            policy: Policy::default(),
            events: Arc::new(Heard::default()),
        };
        let (stop, stopping) = watch::channel(false);
        let first = tokio::spawn(controller().run(IfRunning::Exit, stopping.clone()));
        sleep(Duration::from_millis(50)).await;
        assert!(matches!(
            controller().run(IfRunning::Exit, stopping.clone()).await.unwrap(),
            ControllerExit::RunsElsewhere
        ));
        let waits = tokio::spawn(controller().run(IfRunning::Wait, stopping));
        sleep(Duration::from_millis(50)).await;
        assert!(!waits.is_finished(), "it waits until the first one ends");
        stop.send(true).unwrap();
        assert!(matches!(waits.await.unwrap().unwrap(), ControllerExit::Stopped));
        assert!(matches!(first.await.unwrap().unwrap(), ControllerExit::Stopped));
    }
}
