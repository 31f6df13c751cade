//! Supervision of one unit: it is restarted when it ends, with growing pauses.

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{Address, Level};
use kit_swarm::CommandError;
use kit_system::AnyError;
use kit_system::clock::{Clock as _, SystemClock};
use kit_system::event_log::{EventRecord, EventSink, report};
use kit_system::process::{ErrorOutput, LastLine};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::processes;

/// Pause before a restart: the first one, and the maximum.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// Run time after which a start counts as successful, so that the next pause is the first one
/// again.
const RAN_WELL: Duration = Duration::from_secs(60);

/// Timeout for stopping a unit. Docker gives its containers 15 s.
const END_TIMEOUT: Duration = Duration::from_secs(30);

/// Receiver of events, and the member in them.
#[derive(Clone)]
pub(crate) struct UnitEvents {
    pub(crate) events: Arc<dyn EventSink>,
    pub(crate) address: Option<Address>,
}

impl UnitEvents {
    pub(crate) fn warn(&self, kind: &str, what: String) {
        let report = report(Level::Warn, kind, what);
        self.events.event(&EventRecord::new(
            SystemClock.now().wall,
            self.address.clone(),
            report,
        ));
    }
}

/// Condition on which a unit is not restarted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RestartUntil {
    /// Never.
    Stopped,
    /// If it succeeded.
    Succeeded,
}

/// Time and event of an end of a unit.
type Exit = (Instant, String);

/// A unit that is supervised until it is stopped.
pub(crate) struct SupervisedUnit {
    command: Vec<String>,
    stop: oneshot::Sender<()>,
    last_exit: watch::Receiver<Option<Exit>>,
    restart_task: JoinHandle<()>,
}

impl SupervisedUnit {
    pub(crate) fn start(
        name: &str,
        command: Vec<String>,
        until: RestartUntil,
        reporter: UnitEvents,
    ) -> Self {
        let (stop, stopped) = oneshot::channel();
        let (exits, last_exit) = watch::channel(None);
        let restart_task = tokio::spawn(keep(
            name.to_owned(),
            command.clone(),
            until,
            reporter,
            exits,
            stopped,
        ));
        Self {
            command,
            stop,
            last_exit,
            restart_task,
        }
    }

    /// True if it is supervised with this command.
    pub(crate) fn is(&self, command: &[String]) -> bool {
        self.command == command && !self.restart_task.is_finished()
    }

    /// Returns why it last ended, if that was within `time`.
    pub(crate) fn exit_within(&self, time: Duration) -> Option<String> {
        let (at, why) = self.last_exit.borrow().clone()?;
        (at.elapsed() < time).then_some(why)
    }

    /// Stops it, and waits until all its processes have ended.
    pub(crate) async fn stop(self) {
        // The supervising task may have ended already.
        let _ = self.stop.send(());
        let _ = self.restart_task.await;
    }
}

async fn keep(
    name: String,
    command: Vec<String>,
    until: RestartUntil,
    reporter: UnitEvents,
    exits: watch::Sender<Option<Exit>>,
    mut stopped: oneshot::Receiver<()>,
) {
    let mut pause = FIRST_PAUSE;
    loop {
        let begun = Instant::now();
        let mut ended = match start_process(&name, &command).await {
            Err(error) => error.to_string(),
            Ok(mut child) => {
                let errors = child.stderr.take().map(ErrorOutput::copy);
                let status = tokio::select! {
                    status = child.wait() => status,
                    _ = &mut stopped => {
                        end(child).await;
                        break;
                    }
                };
                let why = match status {
                    Ok(status) if status.success() && until == RestartUntil::Succeeded => return,
                    Ok(status) => status.to_string(),
                    Err(error) => error.to_string(),
                };
                format!("{why}{}", LastLine::read(errors).await)
            }
        };
        if begun.elapsed() >= RAN_WELL {
            pause = FIRST_PAUSE;
        }
        ended = format!("{name} ended: {ended}; restarting in {} s", pause.as_secs());
        exits.send_replace(Some((Instant::now(), ended.clone())));
        reporter.warn("service-ended", ended);
        tokio::select! {
            () = sleep(pause) => {}
            _ = &mut stopped => break,
        }
        pause = LONGEST_PAUSE.min(pause * 2);
    }
    if let Err(why) = processes::end_all(&name, END_TIMEOUT).await {
        reporter.warn("service-ended", why.to_string());
    }
}

/// Ends the remaining processes of a unit, and starts its command.
async fn start_process(name: &str, command: &[String]) -> Result<Child, AnyError> {
    processes::end_all(name, END_TIMEOUT).await?;
    let (program, arguments) = command.split_first().ok_or(CommandError::Empty)?;
    let mut process = Command::new(program);
    // Its output goes to that of this process.
    let (mark, value) = processes::mark(name);
    process
        .args(arguments)
        .env(mark, value)
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    process
        .spawn()
        .map_err(|error| CommandError::Spawn(program.clone(), error).into())
}

/// Terminates the process, and kills it after a timeout.
async fn end(mut child: Child) {
    let process = child
        .id()
        .and_then(|id| i32::try_from(id).ok())
        .and_then(Pid::from_raw);
    if let Some(process) = process {
        let _ = kill_process(process, Signal::TERM);
    }
    if timeout(END_TIMEOUT, child.wait()).await.is_err() {
        let _ = child.kill().await;
    }
}
