//! Child processes and their output.

mod error_output;
mod root_command;
mod script;

use std::io;
use std::process::{Command, ExitStatus, Stdio};

pub use error_output::{ErrorOutput, LastLine};
pub use root_command::{Input, RootCommand};
pub use script::{ProcessGroup, ScriptError, run_script, run_script_with_secrets};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};

/// Maximum size of ssh's error output that is read, in bytes.
pub const MAX_STDERR_BYTES: u64 = 4096;

/// Maximum size of a file that is read, in bytes. The status of 10,000 members has about 10 MB.
pub const MAX_FILE_BYTES: u64 = 64 << 20;

/// sudo prints this before each command on a host whose name is not in `/etc/hosts`, and runs the
/// command all the same.
const SUDO_WARNING: &str = "sudo: unable to resolve host ";

/// Parts of OpenSSH's errors about a jump host, or about its connection to the host.
const JUMP_ERRORS: [&str; 5] = [
    "open failed: ",
    "ssh: ",
    "Permission denied (",
    "Host key verification failed",
    "timed out",
];

/// Error of [`output_of`].
#[derive(Debug, Error)]
pub enum ProcessError {
    /// The program cannot be started, or its output cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The program failed, with this last line of its error output.
    #[error("{0}")]
    Failed(String),
}

/// Runs a command and returns its output.
///
/// # Errors
/// If it cannot be run, or fails.
pub async fn output_of(command: Command) -> Result<Vec<u8>, ProcessError> {
    output_within(MAX_FILE_BYTES, command, Stdio::null()).await
}

/// Returns a standard input with these bytes. They are never written to a disk.
pub(crate) fn input_of(bytes: &[u8]) -> io::Result<Stdio> {
    let (reader, mut writer) = io::pipe()?;
    let bytes = bytes.to_vec();
    // If the program ends early, its exit code has the reason.
    std::thread::spawn(move || io::Write::write_all(&mut writer, &bytes));
    Ok(reader.into())
}

/// Starts a command with pipes for its output. It is killed if the result is dropped.
fn spawn(command: Command, input: Stdio) -> io::Result<tokio::process::Child> {
    tokio::process::Command::from(command)
        .kill_on_drop(true)
        .stdin(input)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
}

/// Like [`output_of`], and returns at most `limit` bytes.
pub(crate) async fn output_within(
    limit: u64,
    command: Command,
    input: Stdio,
) -> Result<Vec<u8>, ProcessError> {
    let mut ssh = spawn(command, input)?;
    let (printed, error_output) = tokio::join!(
        all_of(ssh.stdout.take(), limit),
        all_of(ssh.stderr.take(), MAX_STDERR_BYTES)
    );
    let (printed, error_output) = (printed?, error_output?);
    if ssh.wait().await?.success() {
        return Ok(printed);
    }
    let line = last_error_line(&String::from_utf8_lossy(&error_output));
    Err(ProcessError::Failed(line))
}

/// Runs a command with streams as its standard input and output. Returns its exit status and the
/// first [`MAX_STDERR_BYTES`] of its error output. It is killed if this future is dropped.
pub async fn run_with_streams(
    command: Command,
    input: &mut (impl AsyncRead + Unpin + ?Sized),
    output: &mut (impl AsyncWrite + Unpin + ?Sized),
) -> io::Result<(ExitStatus, Vec<u8>)> {
    let mut child = spawn(command, Stdio::piped())?;
    let pipes = child.stdin.take().zip(child.stdout.take());
    let (mut stdin, mut stdout) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
    let errors = all_of(child.stderr.take(), MAX_STDERR_BYTES);
    let send = async move {
        // If the command ends early, its exit code has the reason.
        let _ = tokio::io::copy(input, &mut stdin).await;
        drop(stdin);
        std::future::pending().await
    };
    let receive =
        async { tokio::try_join!(child.wait(), tokio::io::copy(&mut stdout, output), errors) };
    let (status, _, errors) = tokio::select! {
        result = send => result,
        result = receive => result,
    }?;
    Ok((status, errors))
}

/// Reads at most `limit` bytes of `pipe`. The rest is discarded, so that it does not block the
/// other end.
pub async fn all_of(pipe: Option<impl AsyncRead + Unpin>, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let Some(mut pipe) = pipe else {
        return Ok(bytes);
    };
    (&mut pipe).take(limit).read_to_end(&mut bytes).await?;
    tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await?;
    Ok(bytes)
}

/// Returns the last line of ssh's error output. Behind a jump host, that only says that the
/// connection is closed, so an earlier line with the reason counts.
pub fn last_error_line(stderr_text: &str) -> String {
    let mut lines = stderr_text.lines().map(str::trim);
    let last = lines.rfind(|line| !line.is_empty() && !line.starts_with(SUDO_WARNING));
    let last = last.unwrap_or("ssh ended without an error message");
    let is_reason = |line: &&str| JUMP_ERRORS.iter().any(|error| line.contains(error));
    let is_proxied = last.contains("UNKNOWN port 65535") || last.starts_with("kex_exchange");
    let reason = lines.rfind(is_reason).filter(|_| is_proxied);
    reason.unwrap_or(last).to_owned()
}

/// True if `text` needs no quoting in a shell, and cannot be an option of ssh. `also` has more
/// allowed characters.
pub fn is_plain(text: &str, also: &str) -> bool {
    let fits = |one: char| one.is_ascii_alphanumeric() || "-_.".contains(one) || also.contains(one);
    !text.is_empty() && !text.starts_with('-') && text.chars().all(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_of_sudo_is_not_the_reason_of_a_failure() {
        let warning = "sudo: unable to resolve host m1: Name or service not known\n";
        assert_eq!(last_error_line(warning), last_error_line(""));
        assert_eq!(
            last_error_line(&format!("disk full\n{warning}")),
            "disk full"
        );
    }
}
