//! Programs that create, check and mount a file system.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use thiserror::Error;
use tokio::process::Command;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// Timeout of these programs. Checking a large file system reads all its metadata.
pub(super) const TIME_LIMIT: Duration = Duration::from_secs(1800);

/// Error of a program that reads or changes a disk.
#[derive(Debug, Error)]
pub(super) enum ToolError {
    #[error("cannot run `{0}`: {1}")]
    Spawn(&'static str, #[source] io::Error),
    #[error("`{0}` timed out")]
    Timeout(&'static str),
    #[error("`{program}` failed ({status}): {output}")]
    Failed {
        program: &'static str,
        status: String,
        output: String,
    },
}

/// Result of a check.
pub(super) enum Check {
    /// The file system is intact, possibly after an automatic repair.
    Intact,
    /// It is damaged, and a person must decide how to repair it.
    Damaged(String),
}

/// Locked while a file system is created. A disk with an incomplete one is neither blank nor
/// usable, and would be refused from then on.
static MAKING: Mutex<()> = Mutex::const_new(());

/// Waits until no file system is being created.
pub(in crate::boot) async fn wait_for_mkfs() {
    drop(MAKING.lock().await);
}

pub(super) async fn make(device: &str, label: &str, uuid: &str) -> Result<(), ToolError> {
    let _making = MAKING.lock().await;
    run_to_success("mkfs.ext4", &["-q", "-L", label, "-U", uuid, device])
        .await
        .map(drop)
}

/// Checks the file system on a device, and repairs what can be repaired automatically.
pub(super) async fn check(device: &str) -> Result<Check, ToolError> {
    // Bits: 1 and 2 after repairs, 4 for remaining errors, 8 and higher if the check failed.
    let (code, printed) = run("e2fsck", &["-p", device]).await?;
    match code {
        Some(0..4) => Ok(Check::Intact),
        Some(4..8) => Ok(Check::Damaged(first_line("e2fsck", &printed))),
        code => Err(failed("e2fsck", code, &printed)),
    }
}

pub(super) async fn mount(device: &str, place: &str) -> Result<(), ToolError> {
    run_to_success("mount", &["-t", "ext4", device, place])
        .await
        .map(drop)
}

/// Grows a mounted file system to the size of its device. Returns true if it was smaller.
pub(super) async fn grow(device: &str) -> Result<bool, ToolError> {
    let printed = run_to_success("resize2fs", &[device]).await?;
    Ok(!printed.contains("Nothing to do"))
}

/// Runs a program that must exit with 0, and returns its output.
async fn run_to_success(program: &'static str, arguments: &[&str]) -> Result<String, ToolError> {
    match run(program, arguments).await? {
        (Some(0), printed) => Ok(printed),
        (code, printed) => Err(failed(program, code, &printed)),
    }
}

async fn run(
    program: &'static str,
    arguments: &[&str],
) -> Result<(Option<i32>, String), ToolError> {
    let mut command = Command::new(program);
    command
        .args(arguments)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    // Its own process group: Ctrl+C at a terminal must not interrupt it.
    command.process_group(0);
    let output = timeout(TIME_LIMIT, command.output())
        .await
        .map_err(|_| ToolError::Timeout(program))?;
    let output = output.map_err(|error| ToolError::Spawn(program, error))?;
    let printed = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stderr),
        String::from_utf8_lossy(&output.stdout)
    );
    Ok((output.status.code(), printed))
}

/// Returns the first line of a program's output. It skips the version, with which the programs of
/// e2fsprogs begin their standard error: `resize2fs 1.47.0 (5-Feb-2023)`.
fn first_line(program: &str, printed: &str) -> String {
    let is_version = |line: &str| {
        line.split_once(' ').is_some_and(|(name, rest)| {
            name == program && rest.starts_with(|first: char| first.is_ascii_digit())
        })
    };
    printed
        .lines()
        .find(|line| !line.trim().is_empty() && !is_version(line))
        .unwrap_or("no output")
        .trim()
        .to_owned()
}

fn failed(program: &'static str, code: Option<i32>, printed: &str) -> ToolError {
    let status = code.map_or_else(
        || "a signal".to_owned(),
        |code| format!("exit status {code}"),
    );
    ToolError::Failed {
        program,
        status,
        output: first_line(program, printed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_has_the_reason_and_not_the_version() {
        let printed = "resize2fs 1.47.0 (5-Feb-2023)\n\
                       resize2fs: Permission denied to resize filesystem\n\
                       Filesystem at /dev/sdb is mounted on /var/lib/docker\n";
        assert_eq!(
            failed("resize2fs", Some(1), printed).to_string(),
            "`resize2fs` failed (exit status 1): resize2fs: Permission denied to resize filesystem"
        );
    }
}
