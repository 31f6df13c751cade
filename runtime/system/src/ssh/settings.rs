//! The user's configuration of ssh, and `known_hosts`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use itertools::Itertools as _;

use super::SshLogin;
use super::command::ssh_program;
use crate::atomic_file::{self, if_exists};
use crate::private_directory;
use crate::process::{ProcessError, output_of};

impl SshLogin {
    /// Adds the verified host key of this login to the user's `known_hosts`, so that `ssh`,
    /// `DOCKER_HOST` and Ansible accept it. If that fails, they ask as for any new host.
    pub async fn add_to_known_hosts(&self) {
        let Some(entry) = self
            .pinned_key()
            .and_then(|pinned| fs::read_to_string(&pinned.file).ok())
        else {
            return;
        };
        let key = entry.split_whitespace().skip(1).take(2).join(" ");
        if let Ok(settings) = SshSettings::at_port(self.host(), self.port()).await
            && let Some(path) = settings.known_hosts()
        {
            let _ = add_known_host(
                &path,
                &format!("{} {key}", settings.name_in_known_hosts(self.host())),
            );
        }
    }
}

/// The settings that ssh would use for a host, from `ssh -G`.
pub struct SshSettings(String);

impl SshSettings {
    /// Asks ssh, without a connection. The error is the message of ssh about its configuration.
    pub async fn of(host: &str) -> Result<Self, ProcessError> {
        Self::at_port(host, None).await
    }

    async fn at_port(host: &str, port: Option<u16>) -> Result<Self, ProcessError> {
        let mut ssh = Command::new(ssh_program());
        ssh.args(port.map(|port| format!("-p{port}")));
        ssh.args(["-G", "--", host]);
        let output = output_of(ssh).await?;
        Ok(Self(String::from_utf8_lossy(&output).into_owned()))
    }

    /// Returns a setting by its name in lower case, such as `proxyjump`.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
    }

    /// Returns the user's first `known_hosts` file. ssh prints its paths without quotes, and before
    /// version 8.5 with `~`.
    fn known_hosts(&self) -> Option<PathBuf> {
        let files = self.get("userknownhostsfile")?;
        let first = files.split(" /").next()?.split(" ~/").next()?;
        match first.strip_prefix("~/") {
            Some(in_home) => Some(std::env::home_dir()?.join(in_home)),
            None => first.starts_with('/').then(|| PathBuf::from(first)),
        }
    }

    /// Returns the name under which ssh looks up the key of `host`. Source: sshd(8),
    /// "SSH_KNOWN_HOSTS FILE FORMAT".
    fn name_in_known_hosts(&self, host: &str) -> String {
        let name = self.get("hostname").unwrap_or(host);
        match (self.get("hostkeyalias"), self.get("port")) {
            (Some(alias), _) => alias.to_owned(),
            (None, None | Some("22")) => name.to_owned(),
            (None, Some(port)) => format!("[{name}]:{port}"),
        }
    }
}

/// Appends a line to a `known_hosts` file, unless it has that line. Other lines stay: ssh accepts a
/// host if one of its keys matches.
fn add_known_host(path: &Path, entry: &str) -> io::Result<()> {
    let known = if_exists(fs::read(path))?.unwrap_or_default();
    if known
        .split(|byte| *byte == b'\n')
        .any(|line| line == entry.as_bytes())
    {
        return Ok(());
    }
    private_directory::create_parent(path)?;
    let separator = if known.last().is_none_or(|byte| *byte == b'\n') {
        ""
    } else {
        "\n"
    };
    atomic_file::append(path, format!("{separator}{entry}\n").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_host_is_added_once_and_keeps_other_lines() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("known_hosts");
        fs::write(&path, "other key").unwrap();
        for _ in 0..2 {
            add_known_host(&path, "10.0.0.1 key").unwrap();
        }
        assert_eq!(
            fs::read_to_string(&path).unwrap(),
            "other key\n10.0.0.1 key\n"
        );
    }

    #[test]
    fn key_is_stored_under_the_name_that_ssh_looks_up() {
        let name =
            |settings: &str| SshSettings(settings.to_owned()).name_in_known_hosts("10.0.0.1");
        assert_eq!(name("hostname 10.0.0.1\nport 22\n"), "10.0.0.1");
        assert_eq!(
            name("hostname m1.example\nport 2222\n"),
            "[m1.example]:2222"
        );
        assert_eq!(
            name("hostname 10.0.0.1\nport 2222\nhostkeyalias shop\n"),
            "shop"
        );
    }

    #[test]
    fn path_of_known_hosts_may_have_spaces() {
        let path = |files: &str| SshSettings(format!("userknownhostsfile {files}\n")).known_hosts();
        assert_eq!(
            path("/home/a b/known_hosts /home/a b/known_hosts2"),
            Some("/home/a b/known_hosts".into())
        );
        assert_eq!(path("none"), None);
    }
}
