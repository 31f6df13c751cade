//! Docker as a service of this machine. The Swarm leader stops and starts it, for example before
//! its own machine is replaced.

use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use std::{fmt, io};

use async_trait::async_trait;
use itertools::Itertools as _;
use thiserror::Error;
use tokio::process::Command;
use tokio::time::timeout;

/// Timeout for stopping or starting Docker. Containers have 10 s to end, and disks may be slow.
const TIME_LIMIT: Duration = Duration::from_secs(90);

/// Lines of a failed command's standard error that an error shows.
const LAST_LINES: usize = 3;

/// Error of [`run_command`]. The first field is the command line.
#[derive(Debug, Error)]
pub enum CommandError {
    /// The command has no program.
    #[error("no command")]
    Empty,
    /// The program cannot be started.
    #[error("cannot run `{0}`: {1}")]
    Spawn(String, #[source] io::Error),
    /// The program failed, with these last lines of its standard error.
    #[error("`{0}` failed ({1}): {2}")]
    Failed(String, ExitStatus, String),
    /// The program was killed after its timeout.
    #[error("`{0}` did not finish within {seconds} s", seconds = TIME_LIMIT.as_secs())]
    Timeout(String),
}

/// Reason why Docker does not stop or start.
#[derive(Debug, Error)]
pub enum EngineServiceError {
    /// The command of the service manager failed.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// The start failed, and Docker has logged these lines.
    #[error("{0}; Docker's log ends with: {1}")]
    Start(#[source] CommandError, String),
    /// Error of an [`EngineService`] of another crate.
    #[error(transparent)]
    Other(Box<dyn std::error::Error + Send + Sync>),
}

/// Stops and starts Docker on this machine.
#[async_trait]
pub trait EngineService: fmt::Debug + Send + Sync {
    /// Stops Docker, and waits until it has ended. It stays off until it is started again.
    ///
    /// # Errors
    /// If it cannot be stopped.
    async fn stop(&self) -> Result<(), EngineServiceError>;

    /// Starts Docker. It may not answer yet when this returns.
    ///
    /// # Errors
    /// If it cannot be started.
    async fn start(&self) -> Result<(), EngineServiceError>;

    /// Returns the reason of an engine that keeps failing, if its service manager no longer starts
    /// it: its last log lines.
    async fn failure(&self) -> Option<String> {
        None
    }

    /// True while its service manager waits for a Docker process to finish its start.
    async fn is_starting(&self) -> bool {
        false
    }
}

/// Docker as a service: the commands that stop and start it, each a program and its arguments.
#[derive(Debug, Clone, Default)]
pub struct ServiceCommands {
    stop: Vec<String>,
    start: Vec<String>,
    /// Runs before a start. Its result does not matter.
    before_start: Vec<String>,
    /// Succeeds if Docker failed so often that it is not started again.
    has_failed: Vec<String>,
    /// Prints `start` while Docker starts.
    state: Vec<String>,
    /// Prints Docker's last log lines.
    log: Vec<String>,
}

impl ServiceCommands {
    /// The units of systemd. The socket's unit stops too: otherwise the next request would start
    /// Docker again.
    #[must_use]
    pub fn of_systemd() -> Self {
        // Docker's unit allows three starts a minute. Failed starts by systemd itself count too.
        let before_start = words(&[
            "systemctl",
            "reset-failed",
            "docker.service",
            "docker.socket",
        ]);
        let has_failed = words(&["systemctl", "is-failed", "--quiet", "docker.service"]);
        // Lines by Docker alone, without those of systemd about it.
        let log = words(&[
            "journalctl",
            "--no-pager",
            "-o",
            "cat",
            "-n",
            "200",
            "_SYSTEMD_UNIT=docker.service",
        ]);
        let stop = words(&["systemctl", "stop", "docker.socket", "docker.service"]);
        // A start must not cancel a stop: the boot stops Docker before it mounts the volume.
        let start = words(&["systemctl", "start", "--job-mode=fail", "docker.service"]);
        Self {
            stop,
            start,
            before_start,
            has_failed,
            state: words(&[
                "systemctl",
                "show",
                "--value",
                "-p",
                "SubState",
                "docker.service",
            ]),
            log,
        }
    }

    /// Commands for a machine without systemd.
    #[must_use]
    pub fn of_commands(stop: Vec<String>, start: Vec<String>) -> Self {
        Self {
            stop,
            start,
            ..Self::default()
        }
    }
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

#[async_trait]
impl EngineService for ServiceCommands {
    async fn stop(&self) -> Result<(), EngineServiceError> {
        run_command(&self.stop).await?;
        Ok(())
    }

    async fn start(&self) -> Result<(), EngineServiceError> {
        let _ = run_command(&self.before_start).await;
        let Err(error) = run_command(&self.start).await else {
            return Ok(());
        };
        Err(match self.last_words().await {
            Some(log) => EngineServiceError::Start(error, log),
            None => error.into(),
        })
    }

    async fn is_starting(&self) -> bool {
        let state = run_command(&self.state).await;
        state.is_ok_and(|state| state.starts_with("start"))
    }

    async fn failure(&self) -> Option<String> {
        run_command(&self.has_failed).await.ok()?;
        Some(
            self.last_words()
                .await
                .unwrap_or_else(|| "its log is empty".to_owned()),
        )
    }
}

impl ServiceCommands {
    async fn last_words(&self) -> Option<String> {
        reason_in(&run_command(&self.log).await.ok()?)
    }
}

/// Returns the lines of Docker's log that say why it ended: the last panic or fatal error,
/// otherwise the last three lines.
fn reason_in(log: &str) -> Option<String> {
    let lines: Vec<&str> = log
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .collect();
    let is_reason = |line: &&&str| {
        ["panic: ", "failed to start daemon", "level=fatal"]
            .iter()
            .any(|it| line.contains(it))
    };
    let reason = lines.iter().rfind(is_reason).map(|line| (*line).to_owned());
    reason
        .or_else(|| Some(lines.iter().tail(LAST_LINES).join(" | ")).filter(|text| !text.is_empty()))
}

/// Runs a program with its arguments and returns its output.
///
/// # Errors
/// If it cannot be run, fails, or takes more than 90 s: the reason, with the end of its standard
/// error.
pub async fn run_command(command: &[impl AsRef<str>]) -> Result<String, CommandError> {
    let words: Vec<&str> = command.iter().map(AsRef::as_ref).collect();
    let command_line = words.join(" ");
    let Some((program, arguments)) = words.split_first() else {
        return Err(CommandError::Empty);
    };
    let mut child = Command::new(program);
    child
        .args(arguments)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    match timeout(TIME_LIMIT, child.output()).await {
        Ok(Ok(output)) if output.status.success() => {
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        }
        Ok(Ok(output)) => {
            let text = String::from_utf8_lossy(&output.stderr);
            // systemctl ends with a line that only names other commands.
            let lines = text
                .lines()
                .map(str::trim)
                .filter(|line| !line.is_empty() && !line.starts_with("See \""));
            let last = lines.tail(LAST_LINES).join(" ");
            Err(CommandError::Failed(command_line, output.status, last))
        }
        Ok(Err(error)) => Err(CommandError::Spawn(command_line, error)),
        Err(_) => Err(CommandError::Timeout(command_line)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn failed_start_shows_reason_and_log() {
        // What systemctl 257 and Docker 28 wrote when Docker could not create its network rules.
        let fails = "echo 'Job for docker.service failed because the control process exited with error code.' >&2
                     echo 'See \"systemctl status docker.service\" for details.' >&2; exit 1";
        let service = ServiceCommands {
            log: words(&[
                "printf",
                "level=info msg=x\nfailed to start daemon: no NAT\nlevel=info msg=y\n",
            ]),
            has_failed: words(&["true"]),
            ..ServiceCommands::of_commands(Vec::new(), words(&["sh", "-c", fails]))
        };
        let why = service.start().await.unwrap_err().to_string();
        assert!(
            why.ends_with(
                "exited with error code.; Docker's log ends with: failed to start daemon: no NAT"
            ),
            "{why}"
        );
        assert_eq!(
            service.failure().await.unwrap(),
            "failed to start daemon: no NAT"
        );
        assert_eq!(
            ServiceCommands {
                has_failed: words(&["false"]),
                ..service
            }
            .failure()
            .await,
            None
        );
        // dockerd 28.5 with a Raft log that lost its end.
        let panic = "panic: tocommit(9) is out of range [lastIndex(4)]. Was the raft log corrupted, truncated, or lost?";
        let log = format!(
            "level=info msg=x\n{panic}\ngoroutine 1 [running]:\nmain.main()\n\t/go/main.go:1\n"
        );
        assert_eq!(reason_in(&log).unwrap(), panic);
        assert_eq!(reason_in("a\nb\n\nc\nd\n").unwrap(), "b | c | d");
        assert_eq!(reason_in("\n"), None);
    }

    #[tokio::test]
    async fn failed_commands_show_their_last_lines() {
        let line = words;
        let service = ServiceCommands::of_commands(
            line(&["sh", "-c", "echo one >&2; echo 'no such unit' >&2; exit 5"]),
            line(&["/nowhere/systemctl", "start"]),
        );
        let why = service.stop().await.unwrap_err().to_string();
        assert!(why.contains("no such unit") && why.contains('5'), "{why}");
        assert!(
            service
                .start()
                .await
                .unwrap_err()
                .to_string()
                .contains("cannot run")
        );
        let fine = ServiceCommands::of_commands(line(&["true"]), line(&["true"]));
        fine.stop().await.unwrap();
        fine.start().await.unwrap();
    }
}
