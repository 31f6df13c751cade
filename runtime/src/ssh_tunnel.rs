//! SSH tunnel to a manager: forwards the unix socket of its Docker Engine with the `ssh` program, and reads the files of its controller.
//! Docker's socket is never opened on TCP.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, mpsc};
use std::time::Duration;
use std::{io, thread};

use kit_model::MemberSpec;
use kit_swarm::{DEFAULT_SOCKET, Engine};
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt as _};

use crate::clock::{Clock as _, SystemClock};
use crate::codes;
use crate::error::OperatorError;
use crate::logins::working_login;
use crate::own_program::{INSTALL, KITC};

/// Timeout for opening the tunnel: 10 s for the connection, and time for a slow login.
const TIME_LIMIT: Duration = Duration::from_secs(20);

/// Interval for checking that ssh still runs. A manager that is replaced is back within a minute.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Timeout for reading the error output of ssh after it has ended.
const STDERR_TIMEOUT: Duration = Duration::from_secs(1);

/// Connection timeout of ssh, in seconds.
const CONNECT_S: u32 = 10;

/// Line that the other end prints once the tunnel is open.
const OPEN: &str = "kit: open";

/// Maximum size of ssh's error output that is read, in bytes.
pub(crate) const MAX_STDERR_BYTES: u64 = 4096;

/// Maximum size of a file that is read, in bytes. The status of 10,000 members has about 10 MB.
pub(crate) const MAX_FILE_BYTES: u64 = 64 << 20;

/// Runs the rest of the command as root, which alone may read a controller's files. Never asks for a password. Works in every login
/// shell.
pub(crate) const AS_ROOT: &str = "sh -c 'test \"$(id -u)\" = 0 || exec sudo -n \"$@\"; exec \"$@\"' sh";

/// Environment variable with a program to use instead of `ssh`.
const SSH_VARIABLE: &str = "KIT_SSH";

/// Options of every login, which override the configuration of ssh: a machine gets no SSH agent, Kerberos ticket or X11 display. Root on a
/// worker could log in to the managers with them.
const NO_CREDENTIALS: [&str; 3] = ["-a", "-k", "-x"];

/// Options that turn off the `RemoteForward`s of the configuration, which can carry an agent too. They would also turn off a tunnel.
const NO_FORWARDINGS: [&str; 2] = ["-o", "ClearAllForwardings=yes"];

/// Destination of a tunnel.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Destination {
    /// Host for ssh, with the user.
    host: String,
    port: Option<u16>,
    socket: String,
    /// None leaves the check of the host key to the configuration of ssh.
    pinned: Option<PinnedKey>,
}

impl Destination {
    fn of(login: &SshLogin) -> Result<Self, OperatorError> {
        Ok(Self { pinned: login.pinned.clone(), ..destination(&login.url())? })
    }

    /// Returns the same user, port and socket on another machine.
    fn at(&self, ip: IpAddr) -> Self {
        let host = self.host.rsplit_once('@').map_or_else(|| ip.to_string(), |(user, _)| format!("{user}@{ip}"));
        Self { host, ..self.clone() }
    }
}

fn ssh_program() -> OsString {
    std::env::var_os(SSH_VARIABLE).unwrap_or_else(|| "ssh".into())
}

/// Returns the command that prints the settings of ssh for `host`.
pub(crate) fn settings_command(host: &str) -> Command {
    let mut ssh = Command::new(ssh_program());
    ssh.args(["-G", "--", host]);
    ssh
}

/// The only host key that a login accepts: that of `alias` in the known hosts `file`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PinnedKey {
    pub(crate) alias: String,
    pub(crate) file: PathBuf,
}

/// Makes ssh accept only the `pinned` key, and overrides its configuration. A shared connection would skip the check.
fn require_key(ssh: &mut Command, pinned: Option<&PinnedKey>) {
    let Some(PinnedKey { alias, file }) = pinned else { return };
    let file = file.display().to_string().replace('%', "%%");
    let own = [format!("HostKeyAlias={alias}"), format!("UserKnownHostsFile=\"{file}\"")];
    let fixed = [
        "StrictHostKeyChecking=yes",
        "GlobalKnownHostsFile=/dev/null",
        "UpdateHostKeys=no",
        "CheckHostIP=no",
        "ControlPath=none",
    ];
    for option in own.iter().map(String::as_str).chain(fixed) {
        ssh.args(["-o", option]);
    }
}

/// Options of ssh for a login to a machine. `None` leaves an option to the configuration of ssh.
///
/// Logins come from files and from managers, and ssh passes them to a shell if it uses a jump host. So each constructor, and reading one as JSON,
/// accepts only characters that mean nothing to a shell, to ssh or to Ansible.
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
        Self::new(codes::NOT_REACHABLE, error.to_string())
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
    pub(crate) fn direct(host: &str, user: Option<&str>, port: Option<u16>) -> Result<Self, InvalidLogin> {
        if !is_plain(host, ":%") {
            return Err(InvalidLogin::Host(host.to_owned()));
        }
        Self { host: host.to_owned(), user: None, port, jump: None, pinned: None }.with_user(user)
    }

    /// Returns the same login, which accepts only this host key.
    pub(crate) fn with_pinned_key(self, pinned: PinnedKey) -> Self {
        Self { pinned: Some(pinned), ..self }
    }

    pub(crate) const fn pinned_key(&self) -> Option<&PinnedKey> {
        self.pinned.as_ref()
    }

    /// Returns the same login with `jump` as its jump host.
    pub(crate) fn through(self, jump: &Self) -> Self {
        Self { jump: jump.url().strip_prefix("ssh://").map(str::to_owned), ..self }
    }

    /// Returns the same login as another `user`, if that is set.
    ///
    /// # Errors
    /// If the name has special characters.
    pub fn with_user(self, user: Option<&str>) -> Result<Self, InvalidLogin> {
        match user {
            None => Ok(self),
            // Users of a directory service have a domain.
            Some(user) if is_plain(user, "@") => Ok(Self { user: Some(user.to_owned()), ..self }),
            Some(user) => Err(InvalidLogin::User(user.to_owned())),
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

    /// Returns the login to the machine at `ip`. The manager in `via` gives the default user, and is the jump host unless it `is_via` itself.
    ///
    /// # Errors
    /// If `via` is not `ssh://USER@MANAGER`, or `user` has special characters.
    pub fn new(via: Option<&str>, is_via: bool, ip: IpAddr, user: Option<&str>) -> Result<Self, OperatorError> {
        let mut login = Self::direct(&ip.to_string(), user, None)?;
        let Some(via) = via else { return Ok(login) };
        let Destination { host, port, .. } = destination(via)?;
        let (user, name) = host.split_once('@').map_or((None, &*host), |(user, name)| (Some(user), name));
        login.user = login.user.or(user.map(str::to_owned));
        if is_via {
            (login.host, login.port) = (name.to_owned(), port);
        } else {
            login.jump = via.split('/').nth(2).map(str::to_owned);
        }
        Ok(login)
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
        Self::new(Some(url), true, Ipv4Addr::UNSPECIFIED.into(), None)
    }

    /// Returns it as `ssh://USER@HOST:PORT`.
    #[must_use]
    pub fn url(&self) -> String {
        let user = self.user.as_ref().map(|user| format!("{user}@")).unwrap_or_default();
        let port = self.port.map(|port| format!(":{port}")).unwrap_or_default();
        let host = if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() };
        format!("ssh://{user}{host}{port}")
    }

    /// Returns the ssh command. An additional argument is a command line for the machine.
    #[must_use]
    pub fn command(&self) -> Command {
        self.with(Command::new(ssh_program()))
    }

    /// Returns the ssh command that never asks a question. `options` are arguments of ssh, and override the others.
    pub(crate) fn batch_command(&self, options: &[String]) -> Command {
        let mut ssh = Command::new(ssh_program());
        // The first value of an option counts.
        ssh.args(options);
        batch_mode(&mut ssh);
        self.with(ssh)
    }

    fn with(&self, mut ssh: Command) -> Command {
        ssh.args(NO_CREDENTIALS).args(NO_FORWARDINGS);
        require_key(&mut ssh, self.pinned.as_ref());
        for (option, value) in [("-l", &self.user), ("-p", &self.port.map(|it| it.to_string())), ("-J", &self.jump)] {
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

    /// Runs a command as root, and returns its output or the last line of its error output.
    pub(crate) async fn run_as_root(&self, line: &str, input: Stdio) -> Result<Vec<u8>, String> {
        let mut ssh = self.batch_command(&[]);
        ssh.arg(format!("{AS_ROOT} {line}"));
        output_of(ssh, input).await
    }

    /// Installs the `kitc` at `program`, with this SHA-256, on a machine that has none. See [`INSTALL`].
    pub(crate) async fn install_kitc(&self, program: &Path, sha256: &str) -> Result<(), String> {
        let file = std::fs::File::open(program).map_err(|error| format!("{}: {error}", program.display()))?;
        self.run_as_root(&format!("sh -c '{INSTALL}' sh {KITC} {sha256} no-controller"), file.into()).await.map(drop)
    }
}

/// An open tunnel. It closes when this is dropped or the process ends. If ssh ends before, for example because the manager is replaced, the
/// tunnel is opened again at the same socket.
#[derive(Debug)]
pub struct SshTunnel {
    to: String,
    program: OsString,
    destination: Destination,
    /// Difference between the clock of the manager and that of this machine, in milliseconds.
    ahead_ms: i64,
    engine: Engine,
    /// Other managers, which are used while the chosen one does not answer.
    others: Arc<Mutex<Others>>,
    _line: Arc<Mutex<SshProcess>>,
    _directory: Directory,
}

/// Asks the provider for the logins to the running managers, with their private IP addresses.
pub(crate) type FindManagers = Arc<dyn Fn() -> Vec<(IpAddr, SshLogin)> + Send + Sync>;

/// Managers other than the chosen one.
#[derive(Default)]
struct Others {
    ips: Vec<IpAddr>,
    /// Replaces the chosen manager and `ips`, whose public addresses change with their machines.
    find: Option<FindManagers>,
    /// The one that is in use now. None for the chosen one.
    current: Option<(IpAddr, Destination)>,
    /// Logins of `find` that have worked.
    working: BTreeMap<IpAddr, SshLogin>,
}

impl std::fmt::Debug for Others {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Others").field("ips", &self.ips).field("current", &self.current).finish_non_exhaustive()
    }
}

/// An ssh process that keeps the tunnel open.
#[derive(Debug)]
struct SshProcess {
    ssh: Child,
    /// The command at the other end runs until this is closed.
    _open: ChildStdin,
}

/// A directory that only this user can enter. It is deleted with the tunnel.
#[derive(Debug)]
struct Directory(std::path::PathBuf);

impl Drop for Directory {
    fn drop(&mut self) {
        // An error leaves an empty temporary directory.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl Drop for SshProcess {
    fn drop(&mut self) {
        // ssh ends with its input. This is for one that hangs.
        let _ = self.ssh.kill();
        let _ = self.ssh.wait();
    }
}

impl SshTunnel {
    /// Opens a tunnel to `to`: `ssh://USER@MANAGER`, with `:PORT` and `/PATH/OF/THE/SOCKET` if they differ from the defaults. Never asks for a
    /// password.
    ///
    /// # Errors
    /// If `to` is not such an address, or ssh cannot connect in time.
    pub fn open(to: &str) -> Result<Self, OperatorError> {
        Self::open_by(&ssh_program(), to, TIME_LIMIT)
    }

    /// Opens a tunnel to a manager that was found through the provider. If it ends, `find` names the managers to continue with.
    pub(crate) fn open_found(login: &SshLogin, find: FindManagers) -> Result<Self, OperatorError> {
        let tunnel = Self::open_at(&ssh_program(), &login.url(), Destination::of(login)?, TIME_LIMIT)?;
        held(&tunnel.others).find = Some(find);
        Ok(tunnel)
    }

    fn open_by(program: &OsStr, to: &str, time_limit: Duration) -> Result<Self, OperatorError> {
        Self::open_at(program, to, destination(to)?, time_limit)
    }

    fn open_at(
        program: &OsStr,
        to: &str,
        destination: Destination,
        time_limit: Duration,
    ) -> Result<Self, OperatorError> {
        let port = destination.port.map(|port| format!("-p {port} ")).unwrap_or_default();
        let failed = |why: String| {
            OperatorError::new(codes::NOT_REACHABLE, format!("cannot connect to {to}: {why}"))
                .with_help(format!("check that `ssh {port}{} docker info` works without a password", destination.host))
        };
        let directory =
            private_directory().map_err(|error| failed(format!("cannot create a temporary directory: {error}")))?;
        let socket = directory.0.join("docker.sock");
        let (line, far_s) = SshProcess::open(program, &destination, &socket, time_limit).map_err(failed)?;
        let here_ms = i64::try_from(SystemClock.now().wall_ms).unwrap_or(i64::MAX);
        let line = Arc::new(Mutex::new(line));
        let others = Arc::new(Mutex::new(Others::default()));
        let again = {
            let (program, destination, socket) = (program.to_owned(), destination.clone(), socket.clone());
            let others = Arc::clone(&others);
            move || {
                let find = held(&others).find.clone();
                let managers: Vec<Option<(IpAddr, Destination)>> = match find {
                    Some(find) => find()
                        .iter()
                        .filter_map(|(ip, login)| Some(Some((*ip, Destination::of(login).ok()?))))
                        .collect(),
                    None => {
                        let ips = held(&others).ips.clone();
                        std::iter::once(None).chain(ips.into_iter().map(|ip| Some((ip, destination.at(ip))))).collect()
                    }
                };
                managers.into_iter().find_map(|manager| {
                    let to = manager.as_ref().map_or(&destination, |(_, to)| to);
                    let (line, _) = SshProcess::open(&program, to, &socket, time_limit).ok()?;
                    held(&others).current = manager;
                    Some(line)
                })
            }
        };
        let kept = Arc::downgrade(&line);
        thread::spawn(move || keep(&kept, again));
        Ok(Self {
            to: to.to_owned(),
            program: program.to_owned(),
            destination,
            ahead_ms: far_s.saturating_mul(1000).saturating_sub(here_ms),
            engine: Engine::at(socket),
            others,
            _line: line,
            _directory: directory,
        })
    }

    /// Returns the destination as it was given.
    #[must_use]
    pub fn to(&self) -> &str {
        &self.to
    }

    /// Adds other managers, which are used while the chosen one does not answer.
    pub fn add_managers(&self, ips: Vec<IpAddr>) {
        held(&self.others).ips = ips;
    }

    /// Returns the other manager that is in use now, if the chosen one does not answer.
    #[must_use]
    pub fn fallback_manager(&self) -> Option<IpAddr> {
        held(&self.others).current.as_ref().map(|(ip, _)| *ip)
    }

    fn end(&self) -> Destination {
        held(&self.others).current.as_ref().map_or(&self.destination, |(_, to)| to).clone()
    }

    /// Returns the login to the manager that is in use now, if it was found through the provider.
    pub(crate) fn found_login(&self) -> Option<SshLogin> {
        let Destination { host, port, pinned, .. } = self.end();
        let (user, name) = host.split_once('@').map_or((None, &*host), |(user, name)| (Some(user), name));
        Some(SshLogin::direct(name, user, port).ok()?.with_pinned_key(pinned?))
    }

    /// Returns the manager's Docker Engine.
    #[must_use]
    pub fn engine(&self) -> Engine {
        self.engine.clone()
    }

    /// Returns the difference between the clock of the manager and that of this machine, to a second.
    #[must_use]
    pub const fn ahead_ms(&self) -> i64 {
        self.ahead_ms
    }

    /// Runs `kitc` with these arguments as root on the manager at `ip` and returns its output.
    ///
    /// # Errors
    /// If ssh cannot connect, its user may not become root, or `kitc` fails; the error message of that program.
    pub async fn run_kitc(&self, ip: IpAddr, arguments: &[&str]) -> Result<Vec<u8>, String> {
        self.run(Some(ip), &format!("{KITC} {}", arguments.join(" ")), Stdio::null()).await
    }

    /// Installs the `kitc` at `program`, with this SHA-256, on the manager at `ip`, or else on the manager of this tunnel. See [`INSTALL`].
    ///
    /// # Errors
    /// If ssh cannot connect, its user may not become root, or the new version does not run; the error message of that program.
    pub async fn install_kitc(&self, ip: Option<IpAddr>, program: &Path, sha256: &str) -> Result<(), String> {
        let file = std::fs::File::open(program).map_err(|error| format!("{}: {error}", program.display()))?;
        self.run(ip, &format!("sh -c '{INSTALL}' sh {KITC} {sha256}"), file.into()).await.map(|_| ())
    }

    /// Runs a command as root on the manager at `ip`, with a login of the provider.
    async fn run_found(&self, find: FindManagers, ip: IpAddr, command: &str, input: Stdio) -> Result<Vec<u8>, String> {
        // After an error, the next call searches again: the machine may have been replaced.
        let known = held(&self.others).working.remove(&ip);
        let login = match known {
            Some(login) => login,
            None => {
                let managers = tokio::task::spawn_blocking(move || find()).await.map_err(|error| error.to_string())?;
                working_login(managers.into_iter().filter(|(at, _)| *at == ip).map(|(_, login)| login).collect())
                    .await?
            }
        };
        let output = login.run_as_root(command, input).await?;
        held(&self.others).working.insert(ip, login);
        Ok(output)
    }

    /// Runs a command as root on the manager at `ip`, or else on that of this tunnel. With `--via`, the latter is the jump host.
    async fn run(&self, ip: Option<IpAddr>, command: &str, input: Stdio) -> Result<Vec<u8>, String> {
        let find = held(&self.others).find.clone();
        if let Some((find, ip)) = find.zip(ip) {
            return self.run_found(find, ip, command, input).await;
        }
        let end = self.end();
        let mut ssh = ssh_to(&self.program, &end);
        let mut there = end.host.clone();
        if let Some(ip) = ip {
            let port = end.port.map(|port| format!(":{port}")).unwrap_or_default();
            ssh.args(["-J", &format!("{}{port}", end.host)]);
            there = end.at(ip).host;
        }
        remote_output(ssh, &there, &format!("{AS_ROOT} {command}"), input).await
    }

    /// Reads the file at `path` on the manager at `ip`.
    pub(crate) async fn file_on(&self, ip: IpAddr, path: &str) -> Result<Vec<u8>, String> {
        if !is_plain(path, "/") {
            return Err(format!("cannot read {path:?}: unsupported characters in the path"));
        }
        self.run(Some(ip), &format!("cat {path}"), Stdio::null()).await
    }

    /// Reads the file at `path` on the manager. None if it does not exist or is empty.
    ///
    /// # Errors
    /// If ssh cannot connect, or its user may not become root; the error message of that program.
    pub async fn file(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        if !is_plain(path, "/") {
            return Err(format!("cannot read {path:?}: unsupported characters in the path"));
        }
        let end = self.end();
        let mut command = ssh_to(&self.program, &end);
        command.arg("-C");
        let read = format!("{AS_ROOT} sh -c 'test ! -e \"$1\" || exec cat \"$1\"' sh {path}");
        let content = remote_output(command, &end.host, &read, Stdio::null()).await;
        let content = content.map_err(|why| format!("cannot read {path}: {why}"))?;
        Ok(Some(content).filter(|content| !content.is_empty()))
    }
}

/// Runs a program at `host` with `ssh` and returns its output, or the reason of its failure.
async fn remote_output(mut ssh: Command, host: &str, program: &str, input: Stdio) -> Result<Vec<u8>, String> {
    ssh.args(NO_FORWARDINGS).args(["--", host, program]);
    output_of(ssh, input).await
}

/// Runs a command and returns its output, or the last line of its error output.
pub(crate) async fn output_of(command: Command, input: Stdio) -> Result<Vec<u8>, String> {
    let mut command = tokio::process::Command::from(command);
    command.kill_on_drop(true);
    command.stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped());
    let io_message = |error: io::Error| error.to_string();
    let mut ssh = command.spawn().map_err(io_message)?;
    let (printed, error_output) =
        tokio::join!(all_of(ssh.stdout.take(), MAX_FILE_BYTES), all_of(ssh.stderr.take(), MAX_STDERR_BYTES));
    let (printed, error_output) = (printed.map_err(io_message)?, error_output.map_err(io_message)?);
    if ssh.wait().await.map_err(io_message)?.success() {
        return Ok(printed);
    }
    Err(last_error_line(&String::from_utf8_lossy(&error_output)))
}

impl SshProcess {
    /// Starts ssh, which forwards the manager's socket to `socket`. Also returns the manager's time, in seconds since 1970.
    fn open(program: &OsStr, to: &Destination, socket: &Path, time_limit: Duration) -> Result<(Self, i64), String> {
        // An earlier ssh process may have left it.
        let _ = std::fs::remove_file(socket);
        let mut command = ssh_to(program, to);
        command.args(["-o", "ExitOnForwardFailure=yes"]);
        command.arg("-L").arg(format!("{}:{}", socket.display(), to.socket));
        // A session keeps the groups of its start, so one that begins while a machine boots could never open the socket.
        let check = format!("test -w {0} || echo 'cannot open {0}' >&2; test -w {0} && ", to.socket);
        let check = if to.pinned.is_some() { &check } else { "" };
        command.args(["--", &to.host, &format!("{check}echo {OPEN:?} && date +%s && exec cat")]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut ssh = command.spawn().map_err(|error| format!("cannot run {}: {error}", program.to_string_lossy()))?;
        let pipes = (ssh.stdin.take(), ssh.stdout.take(), ssh.stderr.take());
        let (Some(stdin), Some(stdout), Some(stderr)) = pipes else {
            return Err("cannot read the output of ssh".to_owned());
        };
        let line = Self { ssh, _open: stdin };
        let (line_sender, line_receiver) = mpsc::channel();
        // Both end with ssh.
        let (error_sender, error_output) = mpsc::channel();
        thread::spawn(move || {
            let mut bytes = Vec::new();
            let mut stderr = stderr;
            let _ = stderr.by_ref().take(MAX_STDERR_BYTES).read_to_end(&mut bytes);
            let _ = error_sender.send(String::from_utf8_lossy(&bytes).into_owned());
            // The rest is discarded, so that it does not block ssh.
            let _ = io::copy(&mut stderr, &mut io::sink());
        });
        thread::spawn(move || {
            let mut lines = BufReader::new(stdout).lines();
            // The login shell may print a greeting before it.
            let open = lines.by_ref().take(64).map_while(Result::ok).any(|line| line == OPEN);
            let time = lines.next().and_then(Result::ok).and_then(|line| line.trim().parse::<i64>().ok());
            // After the timeout, the channel is closed.
            let _ = line_sender.send(time.filter(|_| open));
        });
        let outcome = line_receiver.recv_timeout(time_limit);
        if let Ok(Some(far_s)) = outcome {
            return Ok((line, far_s));
        }
        drop(line);
        let late = outcome.is_err().then(|| format!("no connection within {} s", time_limit.as_secs()));
        // A child process of ssh may keep the pipe open.
        let stderr_text = error_output.recv_timeout(STDERR_TIMEOUT).unwrap_or_default();
        Err(late.unwrap_or_else(|| last_error_line(&stderr_text)))
    }
}

/// Opens the tunnel `again` whenever its ssh process has ended, until the tunnel is dropped.
fn keep(line: &Weak<Mutex<SshProcess>>, again: impl Fn() -> Option<SshProcess>) {
    loop {
        thread::sleep(POLL_INTERVAL);
        let Some(ended) = line.upgrade().map(|line| matches!(held(&line).ssh.try_wait(), Ok(Some(_)))) else { return };
        // The lock is free during this, so that dropping the tunnel does not wait.
        if ended
            && let Some(another) = again()
            && let Some(line) = line.upgrade()
        {
            *held(&line) = another;
        }
    }
}

pub(crate) fn held<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reads at most `limit` bytes of `pipe`. The rest is discarded, so that it does not block the other end.
pub(crate) async fn all_of(pipe: Option<impl AsyncRead + Unpin>, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let Some(mut pipe) = pipe else { return Ok(bytes) };
    (&mut pipe).take(limit).read_to_end(&mut bytes).await?;
    tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await?;
    Ok(bytes)
}

/// Returns an ssh command that never asks a question, and shares no connection with others.
fn ssh_to(program: &OsStr, destination: &Destination) -> Command {
    let mut command = Command::new(program);
    command.args(NO_CREDENTIALS);
    require_key(&mut command, destination.pinned.as_ref());
    batch_mode(&mut command);
    if let Some(port) = destination.port {
        command.args(["-p", &port.to_string()]);
    }
    command
}

fn batch_mode(command: &mut Command) {
    command.args(["-T", "-o", "BatchMode=yes", "-o", &format!("ConnectTimeout={CONNECT_S}")]);
    command.args(["-o", "ServerAliveInterval=5", "-o", "ServerAliveCountMax=3"]);
    command.args(["-o", "ControlMaster=no", "-o", "ControlPath=none"]);
}

/// Returns the last line of ssh's error output.
pub(crate) fn last_error_line(stderr_text: &str) -> String {
    let last = stderr_text.lines().rev().map(str::trim).find(|line| !line.is_empty());
    last.unwrap_or("ssh ended without an error message").to_owned()
}

/// True if `text` needs no quoting in a shell, and cannot be an option of ssh. `also` has more allowed characters.
pub(crate) fn is_plain(text: &str, also: &str) -> bool {
    let fits = |one: char| one.is_ascii_alphanumeric() || "-_.".contains(one) || also.contains(one);
    !text.is_empty() && !text.starts_with('-') && text.chars().all(fits)
}

fn destination(to: &str) -> Result<Destination, OperatorError> {
    let wrong = |why: &str| {
        OperatorError::new(codes::NOT_REACHABLE, format!("invalid address `{to}`: {why}"))
            .with_help("expected ssh://USER@MANAGER, optionally with :PORT and /PATH/OF/THE/SOCKET")
    };
    let rest = to.strip_prefix("ssh://").ok_or_else(|| wrong("it must begin with ssh://"))?;
    let (host, socket) = match rest.split_once('/') {
        Some((host, path)) if !path.is_empty() => (host, format!("/{path}")),
        Some((host, _)) => (host, DEFAULT_SOCKET.to_owned()),
        None => (rest, DEFAULT_SOCKET.to_owned()),
    };
    let colon = host.rfind(':').filter(|colon| !host[*colon..].contains(']'));
    let (host, port) = match colon {
        Some(colon) => {
            let port = host[colon + 1..].parse().map_err(|_| wrong("the port must be a number from 0 to 65535"))?;
            (&host[..colon], Some(port))
        }
        None => (host, None),
    };
    let (user, name) = host.split_once('@').map_or((None, host), |(user, name)| (Some(user), name));
    let name = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
    // Rejects everything that ssh could read as an option, or a shell could interpret.
    if !is_plain(name, ":%") || !user.is_none_or(|user| is_plain(user, "")) || !is_plain(&socket, "/") {
        return Err(wrong("the user, host or path is empty, or has unsupported characters"));
    }
    let host = user.map_or_else(|| name.to_owned(), |user| format!("{user}@{name}"));
    Ok(Destination { host, port, socket, pinned: None })
}

fn private_directory() -> io::Result<Directory> {
    use std::os::unix::fs::DirBuilderExt as _;
    let name = format!("kit-{}", std::fs::read_to_string("/proc/sys/kernel/random/uuid")?.trim());
    let path = std::env::temp_dir().join(name);
    std::fs::DirBuilder::new().mode(0o700).create(&path)?;
    Ok(Directory(path))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    #[test]
    fn destination_is_parsed() {
        let is = |to: &str, host: &str, port: Option<u16>, socket: &str| {
            let expected = Destination { host: host.to_owned(), port, socket: socket.to_owned(), pinned: None };
            assert_eq!(destination(to).unwrap(), expected, "{to}");
        };
        is("ssh://admin@172.31.16.101", "admin@172.31.16.101", None, DEFAULT_SOCKET);
        is("ssh://m1/", "m1", None, DEFAULT_SOCKET);
        is("ssh://admin@m1.example:2222/run/d.sock", "admin@m1.example", Some(2222), "/run/d.sock");
        is("ssh://[fd00::1]:22", "fd00::1", Some(22), DEFAULT_SOCKET);
        is("ssh://a@[fd00::1]", "a@fd00::1", None, DEFAULT_SOCKET);
    }

    #[test]
    fn invalid_destination_runs_no_ssh() {
        for wrong in [
            "m1",
            "tcp://m1:2375",
            "ssh://",
            "ssh:///run/d.sock",
            "ssh://a@",
            "ssh://@m1",
            "ssh://-oProxyCommand=x",
            "ssh://a b@m1",
            "ssh://m1:99999",
            "ssh://m1/a;b",
            "ssh://m1\n",
        ] {
            let error = destination(wrong).unwrap_err();
            assert!(error.code == codes::NOT_REACHABLE && error.help.is_some(), "{wrong}: {error:?}");
        }
    }

    #[test]
    fn login_jumps_through_the_manager() {
        let arguments = |via, is_via, user| {
            let ssh = SshLogin::new(via, is_via, [10, 0, 0, 7].into(), user).unwrap().command();
            let arguments = ssh.get_args().skip(NO_CREDENTIALS.len() + NO_FORWARDINGS.len());
            Vec::from_iter(arguments).join(OsStr::new(" "))
        };
        let via = Some("ssh://admin@[fd00::1]:2222/run/d.sock");
        assert_eq!(arguments(None, false, None), "-- 10.0.0.7");
        assert_eq!(arguments(via, false, None), "-l admin -J admin@[fd00::1]:2222 -- 10.0.0.7");
        assert_eq!(arguments(via, true, Some("root")), "-l root -p 2222 -- fd00::1");
    }

    /// Returns the settings with which OpenSSH would run `command`, one a line, if the user's configuration is `configuration`.
    pub(crate) fn settings_of(command: &Command, configuration: &str) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, configuration).unwrap();
        // A later `-F` replaces this one.
        let mut ssh = Command::new("ssh");
        let output = ssh.args(["-G", "-F"]).arg(file.path()).args(command.get_args()).output().expect("ssh runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    #[test]
    fn no_login_forwards_the_agent_of_the_operator() {
        let configuration = "ForwardAgent yes\nForwardX11 yes\nRemoteForward /tmp/far.sock /tmp/near.sock\n";
        let login = SshLogin::parse("ssh://admin@10.0.0.21").unwrap();
        for command in [login.command(), login.as_root("true"), login.batch_command(&[])] {
            let settings = settings_of(&command, configuration);
            assert!(settings.contains("\nforwardagent no\n") && settings.contains("\nforwardx11 no\n"), "{settings}");
            assert!(!settings.contains("far.sock"), "{settings}");
        }
        let mut tunnel = ssh_to(OsStr::new("ssh"), &destination("ssh://m1").unwrap());
        assert!(settings_of(tunnel.arg("m1"), configuration).contains("\nforwardagent no\n"));
    }

    #[test]
    fn pinned_key_overrides_the_configuration() {
        let pinned = PinnedKey { alias: "i-1".to_owned(), file: "/a b/100%/i-1".into() };
        let login = SshLogin::parse("ssh://admin@10.0.0.21").unwrap().with_pinned_key(pinned);
        let settings =
            settings_of(&login.command(), "StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nHostKeyAlias any\n");
        for setting in ["stricthostkeychecking true", "hostkeyalias i-1", "userknownhostsfile /a b/100%/i-1"] {
            assert!(settings.lines().any(|line| line == setting), "{setting}: {settings}");
        }
    }

    #[test]
    fn stored_login_has_no_special_character_and_no_jump_host() {
        let read = |json: &str| serde_json::from_str::<SshLogin>(json).map_err(|error| error.to_string());
        let login = SshLogin::direct("fe80::1%eth0", Some("a.b@example.org"), Some(2222)).unwrap();
        assert_eq!(read(&serde_json::to_string(&login).unwrap()), Ok(login));
        for (json, error) in [
            (r#"{"host": "m1;b"}"#, "invalid SSH host"),
            (r#"{"host": "-v"}"#, "invalid SSH host"),
            (r#"{"host": "m1", "user": "{{a}}"}"#, "invalid SSH user"),
            (r#"{"host": "m1", "jump": "a b"}"#, "unexpected SSH jump host"),
            (r#"{"host": "m1", "jump": "m2"}"#, "unexpected SSH jump host"),
        ] {
            assert!(read(json).unwrap_err().starts_with(error), "{json}");
        }
    }

    /// Replacement for ssh that runs `script`, which knows both ends of the tunnel.
    fn fake_ssh(script: &str) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let ends =
            "all=$*; while [ \"$1\" != -- ]; do [ \"$1\" != -L ] || { near=${2%%:*} far=${2#*:}; }; shift; done; shift";
        program(&directory, "ssh", &format!("{ends}\n{script}"));
        directory
    }

    fn program(directory: &tempfile::TempDir, name: &str, script: &str) {
        // Written by a process of its own: what this one holds open while another test forks cannot be run.
        let mut write = Command::new("sh");
        write.args(["-c", "printf '#!/bin/sh\\n%s\\n' \"$1\" > \"$2\" && chmod 755 \"$2\"", "sh"]);
        assert!(write.arg(script).arg(directory.path().join(name)).status().unwrap().success());
    }

    fn opened(script: &str, timeout_ms: u64) -> Result<SshTunnel, OperatorError> {
        let directory = fake_ssh(script);
        let program = directory.path().join("ssh");
        SshTunnel::open_by(program.as_os_str(), "ssh://admin@m1/run/d.sock", Duration::from_millis(timeout_ms))
    }

    #[test]
    fn tunnel_stays_open_until_it_is_dropped() {
        let tunnel = opened("[ \"$1\" = admin@m1 ] && ln -s \"$far\" \"$near\" && exec sh -c \"$2\"", 5_000).unwrap();
        assert_eq!(tunnel.to(), "ssh://admin@m1/run/d.sock");
        let socket = tunnel.engine().socket().to_owned();
        assert_eq!(std::fs::read_link(&socket).unwrap(), std::path::Path::new("/run/d.sock"));
        let mode = std::os::unix::fs::MetadataExt::mode(&std::fs::metadata(socket.parent().unwrap()).unwrap());
        assert_eq!(mode & 0o777, 0o700, "only this user has access");
        drop(tunnel);
        assert!(!socket.parent().unwrap().exists());
    }

    #[test]
    fn tunnel_reopens_at_the_same_socket() {
        // The first one ends as soon as it is open.
        let ssh = fake_ssh(
            "echo >>\"$0.runs\"; run=$(wc -l <\"$0.runs\"); ln -s \"$far-$run\" \"$near\"
             [ \"$run\" = 1 ] && exec sh -c \"$2\" </dev/null || exec sh -c \"$2\"",
        );
        let tunnel =
            SshTunnel::open_by(ssh.path().join("ssh").as_os_str(), "ssh://m1/d.sock", Duration::from_secs(5)).unwrap();
        let leads_to = || std::fs::read_link(tunnel.engine().socket()).ok();
        let until = std::time::Instant::now() + 5 * POLL_INTERVAL;
        while leads_to().as_deref() != Some(Path::new("/d.sock-2")) {
            assert!(std::time::Instant::now() < until, "it leads to {:?}", leads_to());
            thread::sleep(Duration::from_millis(50));
        }
    }

    #[test]
    fn tunnel_fails_over_to_another_manager() {
        // The first manager answers once, and its ssh ends at once.
        let ssh = fake_ssh(
            "[ \"$1\" != admin@m1 ] || { [ ! -e \"$0.ran\" ] && : >\"$0.ran\" || exit 255; }
             ln -s \"$1\" \"$near\"; [ \"$1\" = admin@m1 ] && exec sh -c \"$2\" </dev/null || exec sh -c \"$2\"",
        );
        let tunnel =
            SshTunnel::open_by(ssh.path().join("ssh").as_os_str(), "ssh://admin@m1", Duration::from_secs(5)).unwrap();
        let other: IpAddr = [10, 0, 0, 2].into();
        tunnel.add_managers(vec![other]);
        let until = std::time::Instant::now() + 5 * POLL_INTERVAL;
        while tunnel.fallback_manager() != Some(other) {
            assert!(
                std::time::Instant::now() < until,
                "it leads to {:?}",
                std::fs::read_link(tunnel.engine().socket())
            );
            thread::sleep(Duration::from_millis(50));
        }
        assert_eq!(std::fs::read_link(tunnel.engine().socket()).unwrap(), Path::new("admin@10.0.0.2"));
    }

    #[tokio::test]
    async fn remote_file_is_read_as_root() {
        let far = fake_ssh("[ -z \"$near\" ] || ln -s \"$far\" \"$near\"\nPATH=${0%/*}:$PATH exec sh -c \"$2\"");
        // The SSH user is not root, but can become root.
        program(&far, "id", "echo 1000");
        program(&far, "sudo", "[ \"$1\" = -n ] && shift && exec \"$@\"");
        let tunnel =
            SshTunnel::open_by(far.path().join("ssh").as_os_str(), "ssh://admin@m1", Duration::from_secs(5)).unwrap();
        assert!(tunnel.ahead_ms().abs() < 5_000, "both ends have one clock: {}", tunnel.ahead_ms());
        std::fs::write(far.path().join("events"), "a\nb").unwrap();
        let path = |name: &str| far.path().join(name).display().to_string();
        assert_eq!(tunnel.file(&path("events")).await, Ok(Some(b"a\nb".to_vec())));
        assert_eq!(tunnel.file(&path("nothing")).await, Ok(None));
        assert!(tunnel.file("/tmp/$(id)").await.unwrap_err().contains("unsupported characters"));

        program(&far, "sudo", "echo 'sudo: a password is required' >&2; exit 1");
        let refused = tunnel.file(&path("events")).await.unwrap_err();
        assert!(refused.contains("a password is required"), "{refused}");
    }

    #[tokio::test]
    async fn kitc_runs_on_other_managers_through_the_named_one() {
        let far = fake_ssh("[ -z \"$near\" ] && echo \"$all\" || exec sh -c \"$2\"");
        let tunnel = |to| SshTunnel::open_by(far.path().join("ssh").as_os_str(), to, Duration::from_secs(5)).unwrap();
        let run = async |to| {
            String::from_utf8(tunnel(to).run_kitc([10, 0, 0, 2].into(), &["boot", "--state"]).await.unwrap()).unwrap()
        };
        let ran = run("ssh://admin@m1.example:2222").await;
        assert!(ran.contains("-p 2222 -J admin@m1.example:2222 "), "{ran}");
        assert!(ran.contains(" -- admin@10.0.0.2 sh -c"), "{ran}");
        assert!(ran.trim_end().ends_with("sh /usr/local/bin/kitc boot --state"), "{ran}");
        assert!(run("ssh://m1").await.contains("-J m1 -o ClearAllForwardings=yes -- 10.0.0.2 "));
    }

    #[test]
    fn failed_tunnel_reports_the_error_of_ssh() {
        let why = |script: &str| opened(script, 400).unwrap_err();
        let denied = why("echo 'Warning: added' >&2; echo 'admin@m1: Permission denied (publickey).' >&2; exit 255");
        assert!(denied.code == codes::NOT_REACHABLE && denied.message.contains("Permission denied"), "{denied:?}");
        assert!(denied.help.unwrap().contains("ssh admin@m1 docker info"));
        assert!(why("exit 1").message.contains("without an error message"));
        assert!(why("exec sleep 60").message.contains("no connection within"));
        let gone = SshTunnel::open_by(OsStr::new("/nowhere/ssh"), "ssh://m1", Duration::from_secs(1)).unwrap_err();
        assert!(gone.message.contains("cannot run /nowhere/ssh"), "{gone:?}");
    }
}
