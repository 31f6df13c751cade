//! Docker as a unit of this machine. The Swarm leader stops and starts it, for example before
//! its own machine is replaced.

use std::process::{ExitStatus, Output, Stdio};
use std::time::Duration;
use std::{fmt, io};

use async_trait::async_trait;
use itertools::Itertools as _;
use kit_system::AnyError;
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
    /// The program failed, with these lines of its output.
    #[error("`{0}` failed ({1}): {2}")]
    Failed(String, ExitStatus, String),
    /// The program was killed after its timeout.
    #[error("`{}` did not finish within {} s", .0, .1.as_secs())]
    Timeout(String, Duration),
}

/// Stops and starts Docker on this machine.
#[async_trait]
pub trait EngineUnit: fmt::Debug + Send + Sync {
    /// Stops Docker, and waits until it has ended. It stays off until it is started again.
    ///
    /// # Errors
    /// If it cannot be stopped.
    async fn stop(&self) -> Result<(), AnyError>;

    /// Starts Docker. It may not answer yet when this returns.
    ///
    /// # Errors
    /// If it cannot be started.
    async fn start(&self) -> Result<(), AnyError>;
}

/// Runs a program with its arguments and returns its output.
///
/// # Errors
/// If it cannot be run, fails, or takes more than 90 s: the reason, with the end of its standard
/// error.
pub async fn run_command(words: &[&str]) -> Result<String, CommandError> {
    let output = output_within(TIME_LIMIT, words).await?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let text = String::from_utf8_lossy(&output.stderr);
    // systemctl ends with a line that only names other commands.
    let lines = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with("See \""));
    let last = lines.tail(LAST_LINES).join(" ");
    Err(CommandError::Failed(words.join(" "), output.status, last))
}

/// Runs a program with its arguments, and returns its output with any exit status. It has its own
/// process group, so that Ctrl+C at a terminal does not interrupt it.
///
/// # Errors
/// If it cannot be run, or is killed after `time_limit`.
pub async fn output_within(time_limit: Duration, words: &[&str]) -> Result<Output, CommandError> {
    let (program, arguments) = words.split_first().ok_or(CommandError::Empty)?;
    let mut child = Command::new(program);
    child
        .args(arguments)
        .stdin(Stdio::null())
        .process_group(0)
        .kill_on_drop(true);
    timeout(time_limit, child.output())
        .await
        .map_err(|_| CommandError::Timeout(words.join(" "), time_limit))?
        .map_err(|error| CommandError::Spawn(words.join(" "), error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn failed_commands_show_their_last_lines() {
        let fails = ["sh", "-c", "echo one >&2; echo 'no such unit' >&2; exit 5"];
        let why = run_command(&fails).await.unwrap_err().to_string();
        assert!(why.ends_with("(exit status: 5): one no such unit"), "{why}");
        let why = run_command(&["/nowhere/systemctl"]).await.unwrap_err();
        assert!(why.to_string().contains("cannot run"), "{why}");
        run_command(&["true"]).await.unwrap();
    }
}
