//! Logins to machines.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::process::{Command, Stdio};

use flate2::Compression;
use flate2::read::GzEncoder;
use kit_model::MemberSpec;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::command::{
    AS_ROOT, NO_CREDENTIALS, NO_FORWARDINGS, PinnedKey, batch_mode, require_key, ssh_program,
};
use super::destination::destination;
use super::{SharedLogin, SshError, limited_login};
use crate::process::{
    Input, MAX_FILE_BYTES, ProcessError, RootCommand, input_of, is_plain, output_of, output_within,
};
use crate::{OperatorError, PathError, codes};

/// Options of ssh for a login to a machine. `None` leaves an option to the configuration of ssh.
///
/// Logins come from files and from managers, and ssh passes them to a shell if it uses a jump host.
/// So each constructor, and reading one as JSON, accepts only characters that mean nothing to a
/// shell, to ssh or to Ansible.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "StoredLogin")]
pub struct SshLogin {
    host: String,
    user: Option<String>,
    port: Option<u16>,
    jump: Option<String>,
    /// The host key of a login that was found through the provider.
    #[serde(skip)]
    pinned: Option<PinnedKey>,
    /// The control socket through which its commands share one login.
    #[serde(skip)]
    control_path: Option<String>,
}

/// Login in a file or in a manager's list of hosts, before it is checked.
#[derive(Deserialize)]
struct StoredLogin {
    host: String,
    user: Option<String>,
    port: Option<u16>,
    jump: Option<String>,
}

/// Reason why a login is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum InvalidLogin {
    /// The host is empty, or has other characters than a name or an IP address.
    #[error("invalid SSH host {0:?}: expected a name or an IP address")]
    Host(String),
    /// The user is empty, or has special characters.
    #[error("invalid SSH user {0:?}: expected letters, digits, `-`, `_` and `.`")]
    User(String),
    /// A stored login has a jump host. Only `--via` and the configuration of ssh may name one.
    #[error("unexpected SSH jump host {0:?}: Kit never stores one")]
    Jump(String),
}

impl From<InvalidLogin> for OperatorError {
    fn from(error: InvalidLogin) -> Self {
        Self::new(codes::NOT_REACHABLE, error)
    }
}

impl TryFrom<StoredLogin> for SshLogin {
    type Error = InvalidLogin;

    fn try_from(login: StoredLogin) -> Result<Self, InvalidLogin> {
        match login.jump {
            Some(jump) => Err(InvalidLogin::Jump(jump)),
            None => Self::direct(&login.host, login.user.as_deref(), login.port),
        }
    }
}

impl SshLogin {
    /// Returns a login without a jump host.
    pub fn direct(host: &str, user: Option<&str>, port: Option<u16>) -> Result<Self, InvalidLogin> {
        if !is_plain(host, ":%") {
            return Err(InvalidLogin::Host(host.to_owned()));
        }
        Self {
            host: host.to_owned(),
            user: None,
            port,
            jump: None,
            pinned: None,
            control_path: None,
        }
        .with_user(user)
    }

    /// Returns the same login, which accepts only this host key.
    pub fn with_pinned_key(self, pinned: PinnedKey) -> Self {
        Self {
            pinned: Some(pinned),
            ..self
        }
    }

    pub(super) const fn pinned_key(&self) -> Option<&PinnedKey> {
        self.pinned.as_ref()
    }

    /// Returns the same login with `jump` as its jump host.
    pub fn through(self, jump: &Self) -> Self {
        Self {
            jump: jump.url().strip_prefix("ssh://").map(str::to_owned),
            ..self
        }
    }

    /// Returns the same user and port on another machine.
    pub(super) fn at(&self, ip: IpAddr) -> Self {
        Self {
            host: ip.to_string(),
            ..self.clone()
        }
    }

    /// Returns the same user and port on another machine, with this one as the jump host.
    pub fn jump_to(&self, ip: IpAddr) -> Self {
        self.at(ip).through(self)
    }

    /// Returns the same login as another `user`, if that is set.
    ///
    /// # Errors
    /// If the name has special characters.
    pub fn with_user(self, user: Option<&str>) -> Result<Self, InvalidLogin> {
        match user {
            None => Ok(self),
            // Users of a directory service have a domain.
            Some(user) if is_plain(user, "@") => Ok(Self {
                user: Some(user.to_owned()),
                ..self
            }),
            Some(user) => Err(InvalidLogin::User(user.to_owned())),
        }
    }

    /// Returns the same login at `port`, unless it has a port of its own.
    #[must_use]
    pub fn with_default_port(self, port: Option<u16>) -> Self {
        Self {
            port: self.port.or(port),
            ..self
        }
    }

    /// Returns the name or IP address.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the user, unless ssh chooses it.
    #[must_use]
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// Returns the port, unless ssh chooses it.
    #[must_use]
    pub const fn port(&self) -> Option<u16> {
        self.port
    }

    /// Returns the jump host as `USER@HOST:PORT`.
    #[must_use]
    pub fn jump(&self) -> Option<&str> {
        self.jump.as_deref()
    }

    /// Returns the login to the machine at `ip`. The manager in `via` gives the default user, and
    /// is the jump host unless it `is_via` itself.
    ///
    /// # Errors
    /// If `via` is not `ssh://USER@MANAGER`, or `user` has special characters.
    pub fn new(
        via: Option<&str>,
        is_via: bool,
        ip: IpAddr,
        user: Option<&str>,
    ) -> Result<Self, OperatorError> {
        let login = match via.map(Self::parse).transpose()? {
            Some(via) if is_via => via,
            Some(via) => Self::direct(&ip.to_string(), via.user(), None)?.through(&via),
            None => Self::direct(&ip.to_string(), None, None)?,
        };
        Ok(login.with_user(user)?)
    }

    /// Returns the login to the host of a member at `ip`, from its fields in `std/ssh`.
    ///
    /// # Errors
    /// If a field has special characters. A revision that a manager sends may have any.
    pub fn of_host(member: &MemberSpec, ip: IpAddr) -> Result<Self, InvalidLogin> {
        let field = |name: &str| member.machine.properties.get(name);
        let text = |name: &str| field(name)?.as_str();
        let port = field("port").and_then(|port| u16::try_from(port.as_int()?).ok());
        Self::direct(text("host").unwrap_or(&ip.to_string()), text("user"), port)
    }

    /// Parses `ssh://USER@HOST:PORT`.
    ///
    /// # Errors
    /// If it is not such an address.
    pub fn parse(url: &str) -> Result<Self, OperatorError> {
        Ok(destination(url)?.login)
    }

    pub(super) fn user_at_host(&self) -> String {
        match &self.user {
            Some(user) => format!("{user}@{}", self.host),
            None => self.host.clone(),
        }
    }

    /// Returns it as `ssh://USER@HOST:PORT`.
    #[must_use]
    pub fn url(&self) -> String {
        let user = self
            .user
            .as_ref()
            .map(|user| format!("{user}@"))
            .unwrap_or_default();
        let port = self.port.map(|port| format!(":{port}")).unwrap_or_default();
        let host = if self.host.contains(':') {
            format!("[{}]", self.host)
        } else {
            self.host.clone()
        };
        format!("ssh://{user}{host}{port}")
    }

    /// Returns the ssh command. An additional argument is a command line for the machine.
    #[must_use]
    pub fn command(&self) -> Command {
        self.with(Command::new(ssh_program()))
    }

    /// Returns the ssh command that never asks a question. `options` are arguments of ssh, and
    /// override the others.
    pub fn batch_command(&self, options: &[String]) -> Command {
        let mut ssh = Command::new(ssh_program());
        // The first value of an option counts.
        ssh.args(options);
        if let Some(path) = &self.control_path {
            ssh.args([
                "-oControlMaster=auto",
                "-oControlPersist=5",
                &format!("-oControlPath=\"{path}\""),
            ]);
        }
        batch_mode(&mut ssh);
        self.with(ssh)
    }

    /// Lets the batch commands share one login, until none has run for five seconds.
    #[must_use]
    pub fn within(self, shared: &SharedLogin) -> Self {
        Self {
            control_path: Some(shared.control_path()),
            ..self
        }
    }

    /// True for a result of [`Self::within`].
    #[must_use]
    pub const fn is_shared(&self) -> bool {
        self.control_path.is_some()
    }

    fn with(&self, mut ssh: Command) -> Command {
        ssh.args(NO_CREDENTIALS).args(NO_FORWARDINGS);
        require_key(&mut ssh, self.pinned.as_ref());
        for (option, value) in [
            ("-l", &self.user),
            ("-p", &self.port.map(|it| it.to_string())),
            ("-J", &self.jump),
        ] {
            ssh.args(value.iter().flat_map(|value| [option, value]));
        }
        ssh.args(["--", &self.host]);
        ssh
    }

    /// Returns the ssh command that runs `line` as root.
    #[must_use]
    pub fn as_root(&self, line: &str) -> Command {
        let mut ssh = self.command();
        ssh.arg(format!("{AS_ROOT} {line}"));
        ssh
    }

    /// Like [`Self::as_root`], for a command that may run for hours, with or without a terminal. It
    /// ends a minute after the machine has stopped answering.
    #[must_use]
    pub fn session_as_root(&self, line: &str, has_terminal: bool) -> Command {
        let mut ssh = Command::new(ssh_program());
        ssh.args([
            if has_terminal { "-t" } else { "-T" },
            "-o",
            "ServerAliveInterval=15",
        ]);
        let mut ssh = self.with(ssh);
        ssh.arg(format!("{AS_ROOT} {line}"));
        ssh
    }

    /// Runs a command, and returns its output or the last line of its error output. The whole
    /// command counts as a login of [`limited_login`].
    pub async fn run(&self, command: RootCommand<'_>) -> Result<Vec<u8>, SshError> {
        let line = command.shell_line()?;
        let limit = command.output_limit.unwrap_or(MAX_FILE_BYTES);
        let compression = command.reads_file().then(|| "-C".to_owned());
        self.output(compression.as_slice(), &line, command.input, limit)
            .await
    }

    /// Like [`Self::run`], for a command line that runs as the user of the login.
    pub async fn run_as_user(&self, line: &str, input: &[u8]) -> Result<Vec<u8>, SshError> {
        self.output(&[], line, Input::Bytes(input), MAX_FILE_BYTES)
            .await
    }

    /// True if a file should go through the machine's gzip. ssh ignores `-C` within a shared login.
    /// A private network is usually faster than gzip.
    async fn needs_gzip(&self) -> bool {
        let is_near = self.host.parse().is_ok_and(|ip: Ipv4Addr| ip.is_private());
        let has_gzip = || {
            let mut ssh = self.batch_command(&[]);
            ssh.arg("gzip </dev/null");
            output_of(ssh)
        };
        self.is_shared() && !is_near && limited_login(has_gzip).await.is_ok()
    }

    async fn output(
        &self,
        options: &[String],
        line: &str,
        input: Input<'_>,
        limit: u64,
    ) -> Result<Vec<u8>, SshError> {
        let compresses = matches!(input, Input::File(_)) && self.needs_gzip().await;
        let line = if compresses {
            &format!("gzip -dc | {line}")
        } else {
            line
        };
        limited_login(|| async {
            let input = match input {
                Input::Bytes([]) => Stdio::null(),
                Input::Bytes(bytes) => input_of(bytes).map_err(ProcessError::Io)?,
                Input::File(path) if compresses => File::open(path)
                    .and_then(compressed)
                    .map_err(PathError::at(path))?,
                Input::File(path) => File::open(path).map_err(PathError::at(path))?.into(),
            };
            let mut ssh = self.batch_command(options);
            ssh.arg(line);
            Ok(output_within(limit, ssh, input).await?)
        })
        .await
    }
}

/// Returns a pipe with the content of `file` in the format of gzip.
fn compressed(file: File) -> io::Result<Stdio> {
    let (reader, mut writer) = io::pipe()?;
    // After an error, the receiver gets a truncated file, as after a lost connection.
    std::thread::spawn(move || {
        io::copy(&mut GzEncoder::new(file, Compression::fast()), &mut writer)
    });
    Ok(reader.into())
}

#[cfg(test)]
#[path = "../../tests/support/ssh_settings.rs"]
mod ssh_settings;

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;

    use super::ssh_settings::settings_of;
    use super::*;
    use crate::ssh::command::ssh_to;

    #[test]
    fn login_jumps_through_the_manager() {
        let arguments = |via, is_via, user| {
            let ssh = SshLogin::new(via, is_via, [10, 0, 0, 7].into(), user)
                .unwrap()
                .command();
            let arguments = ssh
                .get_args()
                .skip(NO_CREDENTIALS.len() + NO_FORWARDINGS.len());
            Vec::from_iter(arguments).join(OsStr::new(" "))
        };
        let via = Some("ssh://admin@[fd00::1]:2222/run/d.sock");
        assert_eq!(arguments(None, false, None), "-- 10.0.0.7");
        assert_eq!(
            arguments(via, false, None),
            "-l admin -J admin@[fd00::1]:2222 -- 10.0.0.7"
        );
        assert_eq!(
            arguments(via, true, Some("root")),
            "-l root -p 2222 -- fd00::1"
        );
    }

    #[test]
    fn kitc_runs_on_other_managers_through_the_named_one() {
        for (via, expected) in [
            (
                "ssh://admin@m1.example:2222",
                "-l admin -p 2222 -J admin@m1.example:2222 -- 10.0.0.2",
            ),
            ("ssh://m1", "-o ClearAllForwardings=yes -J m1 -- 10.0.0.2"),
        ] {
            let login = SshLogin::parse(via).unwrap().jump_to([10, 0, 0, 2].into());
            let ssh = Vec::from_iter(login.batch_command(&[]).get_args()).join(OsStr::new(" "));
            assert!(ssh.to_string_lossy().ends_with(expected), "{ssh:?}");
        }
        let line = RootCommand::kitc(&["boot", "--state"]).shell_line();
        assert_eq!(
            line.unwrap(),
            format!("{AS_ROOT} /usr/local/bin/kitc boot --state")
        );
    }

    #[test]
    fn no_login_forwards_the_agent_of_the_operator() {
        let configuration =
            "ForwardAgent yes\nForwardX11 yes\nRemoteForward /tmp/far.sock /tmp/near.sock\n";
        let login = SshLogin::parse("ssh://admin@10.0.0.21").unwrap();
        for command in [
            login.command(),
            login.as_root("true"),
            login.batch_command(&[]),
        ] {
            let settings = settings_of(&command, configuration);
            assert!(
                settings.contains("\nforwardagent no\n") && settings.contains("\nforwardx11 no\n"),
                "{settings}"
            );
            assert!(!settings.contains("far.sock"), "{settings}");
        }
        let mut tunnel = ssh_to(OsStr::new("ssh"), &login);
        assert!(settings_of(tunnel.arg("m1"), configuration).contains("\nforwardagent no\n"));
    }

    #[test]
    fn pinned_key_overrides_the_configuration() {
        let pinned = PinnedKey {
            alias: "i-1".to_owned(),
            file: "/a b/100%/i-1".into(),
        };
        let login = SshLogin::parse("ssh://admin@10.0.0.21")
            .unwrap()
            .with_pinned_key(pinned);
        let settings = settings_of(
            &login.command(),
            "StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nHostKeyAlias any\n",
        );
        for setting in [
            "stricthostkeychecking true",
            "hostkeyalias i-1",
            "userknownhostsfile /a b/100%/i-1",
        ] {
            assert!(
                settings.lines().any(|line| line == setting),
                "{setting}: {settings}"
            );
        }
    }

    #[test]
    fn stored_login_has_no_special_character_and_no_jump_host() {
        let read =
            |json: &str| serde_json::from_str::<SshLogin>(json).map_err(|error| error.to_string());
        let login = SshLogin::direct("fe80::1%eth0", Some("a.b@example.org"), Some(2222)).unwrap();
        assert_eq!(read(&serde_json::to_string(&login).unwrap()), Ok(login));
        for (json, error) in [
            (r#"{"host": "m1;b"}"#, "invalid SSH host"),
            (r#"{"host": "-v"}"#, "invalid SSH host"),
            (r#"{"host": "m1", "user": "{{a}}"}"#, "invalid SSH user"),
            (
                r#"{"host": "m1", "jump": "a b"}"#,
                "unexpected SSH jump host",
            ),
            (
                r#"{"host": "m1", "jump": "m2"}"#,
                "unexpected SSH jump host",
            ),
        ] {
            assert!(read(json).unwrap_err().starts_with(error), "{json}");
        }
    }
}
