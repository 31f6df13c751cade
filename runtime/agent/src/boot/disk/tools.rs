//! Programs that identify, create, check and mount a file system.

use std::process::ExitStatus;
use std::time::Duration;

use kit_swarm::{CommandError, output_within};
use tokio::sync::Mutex;

/// Timeout of these programs. Checking a large file system reads all its metadata.
pub(super) const TIME_LIMIT: Duration = Duration::from_secs(1800);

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

/// Returns the output of `blkid` as lines of names and values. Empty without a signature.
pub(super) async fn probe(device: &str) -> Result<String, CommandError> {
    const NOTHING_FOUND: i32 = 2;
    const CONTRADICTION: i32 = 8;
    let (status, printed) = run(&["blkid", "-p", "-o", "export", device]).await?;
    match status.code() {
        Some(0) => Ok(printed),
        Some(NOTHING_FOUND) => Ok(String::new()),
        // The disk is not blank.
        Some(CONTRADICTION) => Ok("USAGE=signatures that contradict each other".to_owned()),
        _ => Err(failed("blkid", status, &printed)),
    }
}

pub(super) async fn make(device: &str, label: &str, uuid: &str) -> Result<(), CommandError> {
    let _making = MAKING.lock().await;
    run_to_success(&["mkfs.ext4", "-q", "-L", label, "-U", uuid, device])
        .await
        .map(drop)
}

/// Checks the file system on a device, and repairs what can be repaired automatically.
pub(super) async fn check(device: &str) -> Result<Check, CommandError> {
    // Bits: 1 and 2 after repairs, 4 for remaining errors, 8 and higher if the check failed.
    let (status, printed) = run(&["e2fsck", "-p", device]).await?;
    match status.code() {
        Some(0..4) => Ok(Check::Intact),
        Some(4..8) => Ok(Check::Damaged(first_line("e2fsck", &printed))),
        _ => Err(failed("e2fsck", status, &printed)),
    }
}

pub(super) async fn mount(device: &str, place: &str) -> Result<(), CommandError> {
    run_to_success(&["mount", "-t", "ext4", device, place])
        .await
        .map(drop)
}

/// Grows a mounted file system to the size of its device. Returns true if it was smaller.
pub(super) async fn grow(device: &str) -> Result<bool, CommandError> {
    let printed = run_to_success(&["resize2fs", device]).await?;
    Ok(!printed.contains("Nothing to do"))
}

/// Runs a program that must exit with 0, and returns its output.
async fn run_to_success(words: &[&str]) -> Result<String, CommandError> {
    match run(words).await? {
        (status, printed) if status.success() => Ok(printed),
        (status, printed) => Err(failed(words[0], status, &printed)),
    }
}

async fn run(words: &[&str]) -> Result<(ExitStatus, String), CommandError> {
    let output = output_within(TIME_LIMIT, words).await?;
    let printed = [output.stderr, output.stdout].concat();
    Ok((
        output.status,
        String::from_utf8_lossy(&printed).into_owned(),
    ))
}

fn failed(program: &str, status: ExitStatus, printed: &str) -> CommandError {
    CommandError::Failed(program.to_owned(), status, first_line(program, printed))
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

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;

    use super::*;

    #[test]
    fn error_has_the_reason_and_not_the_version() {
        let printed = "resize2fs 1.47.0 (5-Feb-2023)\n\
                       resize2fs: Permission denied to resize filesystem\n\
                       Filesystem at /dev/sdb is mounted on /var/lib/docker\n";
        assert_eq!(
            failed("resize2fs", ExitStatus::from_raw(1 << 8), printed).to_string(),
            "`resize2fs` failed (exit status: 1): resize2fs: Permission denied to resize filesystem"
        );
    }
}
