//! Processes of a unit that still run after its main process has ended.
//!
//! Docker's start script runs an init process before dockerd. If only that is killed, dockerd
//! continues, and a second one would damage its state.

use std::fs;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use thiserror::Error;
use tokio::time::{Instant, sleep};

/// Environment variable of all processes of a unit. Child processes inherit it.
const MARK: &str = "KIT_SERVICE";

/// Returns this variable and its value for a unit of this process.
pub(super) fn mark(unit: &str) -> (&'static str, String) {
    (MARK, format!("{unit}@{}", std::process::id()))
}

/// Interval for checking if they have ended.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Timeout after SIGKILL. The kernel may wait for a disk.
const KILLED_TIMEOUT: Duration = Duration::from_secs(10);

/// Processes of this unit cannot be ended.
#[derive(Debug, Error)]
#[error("processes of {0} are still running after SIGKILL")]
pub(super) struct StillRunning(String);

/// Terminates the processes of `unit`, kills them after `time_limit`, and waits until all have
/// ended.
pub(super) async fn end_all(unit: &str, time_limit: Duration) -> Result<(), StillRunning> {
    for (signal, time_limit) in [(Signal::TERM, time_limit), (Signal::KILL, KILLED_TIMEOUT)] {
        let begun = Instant::now();
        let mut signalled = Vec::new();
        loop {
            let running = of_unit(unit);
            if running.is_empty() {
                return Ok(());
            }
            for process in running {
                if !signalled.contains(&process) {
                    // An error means that it has ended.
                    let _ = kill_process(process, signal);
                    signalled.push(process);
                }
            }
            if begun.elapsed() > time_limit {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
    Err(StillRunning(unit.to_owned()))
}

/// Returns the processes with the variable in the session of this process. Docker's container shims
/// have another session: the next dockerd takes them over.
fn of_unit(unit: &str) -> Vec<Pid> {
    let Some(ours) = session_of("self") else {
        return Vec::new();
    };
    let (name, value) = mark(unit);
    let mark = format!("{name}={value}");
    let is_marked = |process: &str| {
        // A zombie process has no environment.
        let environment = fs::read(format!("/proc/{process}/environ")).unwrap_or_default();
        environment
            .split(|byte| *byte == 0)
            .any(|entry| entry == mark.as_bytes())
    };
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let processes = entries.filter_map(|entry| {
        let process = entry.file_name().into_string().ok()?;
        let number = process.parse().ok().filter(|number| *number > 0)?;
        (session_of(&process)? == ours && is_marked(&process)).then_some(number)
    });
    processes.filter_map(Pid::from_raw).collect()
}

/// Returns the session of a process: the sixth field. The name before it is in parentheses and may
/// have any characters. It is 0 for a process that was started from outside of the container.
fn session_of(process: &str) -> Option<u32> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    let (_, after_name) = stat.rsplit_once(')')?;
    after_name.split_whitespace().nth(3)?.parse().ok()
}
