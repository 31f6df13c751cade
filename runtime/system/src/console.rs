//! Kit's lines in the console output of a machine: how to log in, and the state of its boot.
//!
//! The user data and `kitc boot` write them, and operators read them through the provider. Only
//! root can write to the console, so its host key is as trustworthy as the provider. A machine's
//! lines are used only for logins to that same machine.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use kit_model::MachineLogin;

use crate::process::is_plain;

/// Start of each line. The user data of EC2 writes the same words.
const PREFIX: &str = "kit: ";
const USER: &str = "user ";
/// Start of the message with the public SSH host key.
pub const HOST_KEY: &str = "host key ";
const WAITING: &str = "waiting for kitc";
/// Message at the start of each attempt to boot.
pub const BOOTING: &str = "booting";
/// Message after a boot that succeeded.
pub const BOOTED: &str = "booted";
/// Start of the message with the error of a boot.
pub const BOOT_FAILED: &str = "boot failed: ";

/// Number of lines that an error shows.
const MAX_LINES: usize = 12;

/// Writes a message to the `console`. A machine without one still boots.
pub fn write(console: &Path, message: &str) {
    let not_as_terminal = rustix::fs::OFlags::NOCTTY.bits().cast_signed();
    // The first line break ends a login prompt.
    let line = format!("\n{PREFIX}{}\n", message.replace(char::is_control, " "));
    let file = OpenOptions::new()
        .append(true)
        .custom_flags(not_as_terminal)
        .open(console);
    let _ = file.and_then(|mut file| file.write_all(line.as_bytes()));
}

/// State of a machine's boot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum BootState {
    /// It has written nothing yet, or an older Kit created it.
    #[default]
    Unknown,
    /// It has no `kitc`, and no URL of one.
    WaitingForProgram,
    /// `kitc boot` runs.
    Booting,
    /// The last attempt succeeded.
    Booted,
    /// The last attempt failed.
    Failed,
}

/// Kit's lines in a console output. The last one of each kind counts.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ConsoleLog {
    /// The image's default user.
    pub user: Option<String>,
    /// Type and Base64 data of the SSH host key.
    pub host_key: Option<String>,
    /// State of the last attempt.
    pub state: BootState,
    /// The other lines of the last attempt to boot.
    pub messages: Vec<String>,
}

impl ConsoleLog {
    /// Returns the log of a machine that has written only this login. Values with special
    /// characters are ignored.
    #[must_use]
    pub fn from_login(login: &MachineLogin) -> Self {
        Self {
            user: Some(login.user.clone()).filter(|user| is_plain(user, "")),
            host_key: ed25519_key(&login.host_key),
            ..Self::default()
        }
    }

    /// Reads Kit's lines. Lines of other programs, and values with special characters, are ignored.
    pub fn parse(output: &str) -> Self {
        let mut log = Self::default();
        for line in output
            .lines()
            .filter_map(|line| line.trim_end().strip_prefix(PREFIX))
        {
            if let Some(user) = line.strip_prefix(USER) {
                log.user = is_plain(user, "").then(|| user.to_owned());
            } else if let Some(key) = line.strip_prefix(HOST_KEY) {
                // A message of the kernel can interrupt the line.
                log.host_key = ed25519_key(key).or(log.host_key);
            } else if line == BOOTING {
                (log.state, log.messages) = (BootState::Booting, Vec::new());
            } else if line == BOOTED {
                log.state = BootState::Booted;
            } else if line.starts_with(WAITING) {
                log.state = BootState::WaitingForProgram;
            } else {
                if line.starts_with(BOOT_FAILED) {
                    log.state = BootState::Failed;
                }
                log.messages.push(line.replace(char::is_control, " "));
            }
        }
        log.messages.dedup();
        log.messages
            .drain(..log.messages.len().saturating_sub(MAX_LINES));
        log
    }
}

/// Returns an Ed25519 public key without its comment. RFC 8709 fixes its length.
fn ed25519_key(line: &str) -> Option<String> {
    const BASE64_LENGTH: usize = 68;
    let data = line.strip_prefix("ssh-ed25519 ")?.split(' ').next()?;
    (data.len() == BASE64_LENGTH && is_plain(data, "+/")).then(|| format!("ssh-ed25519 {data}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(letter: &str) -> String {
        format!("ssh-ed25519 {}", letter.repeat(68))
    }

    #[test]
    fn key_from_the_volume_replaces_that_of_the_image() {
        let (fresh, restored) = (key("A"), key("B"));
        let output = format!(
            "kit: user admin\r\nkit: host key {fresh} root@ip\r\nlogin: \r\nkit: host key {restored}\r\n"
        );
        let log = ConsoleLog::parse(&output);
        assert_eq!(
            (log.user.as_deref(), log.host_key),
            (Some("admin"), Some(restored))
        );
    }

    #[test]
    fn other_programs_and_special_characters_do_not_count() {
        let output = format!(
            "[ 9.1] app[7]: kit: host key {}\nkit: host key ssh-ed25519 AAAA*\nkit: user -v\n",
            key("A")
        );
        assert_eq!(ConsoleLog::parse(&output), ConsoleLog::default());
    }

    #[test]
    fn last_attempt_gives_the_state_and_the_messages() {
        let console = tempfile::NamedTempFile::new().unwrap();
        let after = |message: &str| {
            write(console.path(), message);
            let log = ConsoleLog::parse(&std::fs::read_to_string(console.path()).unwrap());
            (log.state, log.messages.join("|"))
        };
        assert_eq!(
            after("waiting for kitc over SSH"),
            (BootState::WaitingForProgram, String::new())
        );
        assert_eq!(
            after("boot failed: two\nkit: booted"),
            (BootState::Failed, "boot failed: two kit: booted".to_owned())
        );
        assert_eq!(after(BOOTING), (BootState::Booting, String::new()));
        assert_eq!(after(BOOTED), (BootState::Booted, String::new()));
    }
}
