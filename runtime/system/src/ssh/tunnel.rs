//! SSH tunnel to a manager: forwards the unix socket of its Docker Engine with the `ssh` program,
//! and reads the files of its controller. Docker's socket is never opened on TCP.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;
use std::{io, thread};

use parking_lot::Mutex;
use tempfile::TempDir;
use thiserror::Error;

use super::command::{AS_ROOT, NO_FORWARDINGS, ssh_program, ssh_to};
use super::destination::{DEFAULT_SOCKET, Destination, destination, split_user};
use super::login_limit::{RETRY_PAUSES, is_dropped};
use super::socket_proxy::{PROXY_DIRECTORY, PROXY_OPEN};
use super::{SshError, SshLogin, working_login};
use crate::clock::{Clock as _, SystemClock};
use crate::machine_program::Architecture;
use crate::own_program::{INSTALL, KITC};
use crate::process::{
    MAX_BACKUP_BYTES, MAX_STDERR_BYTES, ProcessError, is_plain, last_error_line, output_of,
    output_within,
};
use crate::random::random_uid;
use crate::{OperatorError, PathError, codes, private_directory};

/// Timeout for opening the tunnel: 10 s for the connection, and time for a slow login.
const TIME_LIMIT: Duration = Duration::from_secs(45);

/// Interval for checking that ssh still runs. A manager that is replaced is back within a minute.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Timeout for reading the error output of ssh after it has ended.
const STDERR_TIMEOUT: Duration = Duration::from_secs(1);

/// Line that the other end prints once the tunnel is open.
const OPEN: &str = "kit: open";

/// An open tunnel. It closes when this is dropped or the process ends. If ssh ends before, for
/// example because the manager is replaced, the tunnel is opened again at the same socket.
#[derive(Debug)]
pub struct SshTunnel {
    to: String,
    program: OsString,
    destination: Destination,
    /// Difference between the clock of the manager and that of this machine, in milliseconds.
    ahead_ms: i64,
    socket: PathBuf,
    /// Other managers, which are used while the chosen one does not answer.
    others: Arc<Mutex<Others>>,
    _line: Arc<Mutex<SshProcess>>,
    /// Only this user can enter it.
    _directory: TempDir,
}

/// Asks the provider for the logins to the running managers, with their private IP addresses.
pub type FindManagers = Arc<dyn Fn() -> Vec<(IpAddr, SshLogin)> + Send + Sync>;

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
        f.debug_struct("Others")
            .field("ips", &self.ips)
            .field("current", &self.current)
            .finish_non_exhaustive()
    }
}

/// Reason why a tunnel does not open.
#[derive(Debug, Error)]
enum OpenError {
    #[error("cannot create a temporary directory: {0}")]
    Directory(#[source] io::Error),
    #[error("cannot run {}: {source}", program.to_string_lossy())]
    Spawn {
        program: OsString,
        source: io::Error,
    },
    #[error("cannot prepare the socket for sudo: {0}")]
    Proxy(#[source] io::Error),
    #[error("cannot read the output of ssh")]
    NoPipes,
    #[error("no connection within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("{last_line}")]
    Ended { last_line: String },
}

/// An ssh process that keeps the tunnel open.
#[derive(Debug)]
struct SshProcess {
    ssh: Child,
    /// The command at the other end runs until this is closed.
    _open: ChildStdin,
}

impl Drop for SshProcess {
    fn drop(&mut self) {
        // ssh ends with its input. This is for one that hangs.
        let _ = self.ssh.kill();
        let _ = self.ssh.wait();
    }
}

impl SshTunnel {
    /// Opens a tunnel to `to`: `ssh://USER@MANAGER`, with `:PORT` and `/PATH/OF/THE/SOCKET` if they
    /// differ from the defaults. Never asks for a password.
    ///
    /// # Errors
    /// If `to` is not such an address, or ssh cannot connect in time.
    pub fn open(to: &str) -> Result<Self, OperatorError> {
        Self::open_by(&ssh_program(), to, TIME_LIMIT)
    }

    /// Opens a tunnel to a manager that was found through the provider. If it ends, `find` names
    /// the managers to continue with.
    pub fn open_found(login: &SshLogin, find: FindManagers) -> Result<Self, OperatorError> {
        let tunnel = Self::open_at(
            &ssh_program(),
            &login.url(),
            Destination::of(login)?,
            TIME_LIMIT,
        )?;
        tunnel.others.lock().find = Some(find);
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
        let port = destination
            .port
            .map(|port| format!("-p {port} "))
            .unwrap_or_default();
        let failed = |why: OpenError| {
            OperatorError::caused_by(codes::NOT_REACHABLE, format!("cannot connect to {to}"), why)
                .with_help(format!(
                    "check that `ssh {port}{} docker info` works without a password",
                    destination.host
                ))
        };
        let directory =
            private_directory::temporary().map_err(|error| failed(OpenError::Directory(error)))?;
        let socket = directory.path().join("docker.sock");
        let mut pauses = RETRY_PAUSES.into_iter();
        let (line, far_s) = loop {
            let error = match SshProcess::open(program, &destination, &socket, time_limit) {
                Ok(opened) => break opened,
                Err(error) => error,
            };
            match pauses.next().filter(|_| is_dropped(&error)) {
                Some(pause) => thread::sleep(pause),
                None => return Err(failed(error)),
            }
        };
        let here_ms = i64::try_from(SystemClock.now().wall.as_millis()).unwrap_or(i64::MAX);
        let line = Arc::new(Mutex::new(line));
        let others = Arc::new(Mutex::new(Others::default()));
        let again = {
            let (program, destination, socket) =
                (program.to_owned(), destination.clone(), socket.clone());
            let others = Arc::clone(&others);
            move || {
                let find = others.lock().find.clone();
                let managers: Vec<Option<(IpAddr, Destination)>> = match find {
                    Some(find) => find()
                        .iter()
                        .filter_map(|(ip, login)| Some(Some((*ip, Destination::of(login).ok()?))))
                        .collect(),
                    None => {
                        let ips = others.lock().ips.clone();
                        std::iter::once(None)
                            .chain(ips.into_iter().map(|ip| Some((ip, destination.at(ip)))))
                            .collect()
                    }
                };
                managers.into_iter().find_map(|manager| {
                    let to = manager.as_ref().map_or(&destination, |(_, to)| to);
                    let (line, _) = SshProcess::open(&program, to, &socket, time_limit).ok()?;
                    others.lock().current = manager;
                    Some(line)
                })
            }
        };
        let process = Arc::downgrade(&line);
        thread::spawn(move || keep_open(&process, again));
        Ok(Self {
            to: to.to_owned(),
            program: program.to_owned(),
            destination,
            ahead_ms: far_s.saturating_mul(1000).saturating_sub(here_ms),
            socket,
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
        self.others.lock().ips = ips;
    }

    /// Returns the other manager that is in use now, if the chosen one does not answer.
    #[must_use]
    pub fn fallback_manager(&self) -> Option<IpAddr> {
        self.others.lock().current.as_ref().map(|(ip, _)| *ip)
    }

    fn end(&self) -> Destination {
        self.others
            .lock()
            .current
            .as_ref()
            .map_or(&self.destination, |(_, to)| to)
            .clone()
    }

    /// Returns the login to the manager that is in use now, if it was found through the provider.
    pub fn found_login(&self) -> Option<SshLogin> {
        let Destination {
            host, port, pinned, ..
        } = self.end();
        let (user, name) = split_user(&host);
        Some(
            SshLogin::direct(name, user, port)
                .ok()?
                .with_pinned_key(pinned?),
        )
    }

    /// Returns the socket on this machine that leads to the manager's Docker Engine.
    #[must_use]
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Returns the difference between the clock of the manager and that of this machine, to a
    /// second.
    #[must_use]
    pub const fn ahead_ms(&self) -> i64 {
        self.ahead_ms
    }

    /// Runs `kitc` with these arguments as root on the manager at `ip` and returns its output.
    ///
    /// # Errors
    /// If ssh cannot connect, its user may not become root, or `kitc` fails; the error message of
    /// that program.
    pub async fn run_kitc(&self, ip: IpAddr, arguments: &[&str]) -> Result<Vec<u8>, SshError> {
        self.run(
            Some(ip),
            &format!("{KITC} {}", arguments.join(" ")),
            Stdio::null(),
        )
        .await
    }

    /// Runs `kitc` as root on the manager of this tunnel. Its output may be as large as a backup.
    ///
    /// # Errors
    /// As [`Self::run_kitc`].
    pub async fn pipe_kitc(&self, arguments: &[&str]) -> Result<Vec<u8>, SshError> {
        let end = self.end();
        let line = format!("{AS_ROOT} {KITC} {}", arguments.join(" "));
        let mut ssh = ssh_to(&self.program, &end);
        ssh.args(NO_FORWARDINGS).args(["--", &end.host, &line]);
        Ok(output_within(MAX_BACKUP_BYTES, ssh, Stdio::null()).await?)
    }

    /// Asks the manager at `ip` for its architecture, or else the manager of this tunnel.
    ///
    /// # Errors
    /// If ssh cannot connect, or its user may not become root.
    pub async fn architecture(&self, ip: Option<IpAddr>) -> Result<Architecture, SshError> {
        let command = Architecture::COMMAND.join(" ");
        let output = self.run(ip, &command, Stdio::null()).await?;
        Ok(Architecture::from_output(&output))
    }

    /// Installs the `kitc` at `program`, with this SHA-256, on the manager at `ip`, or else on the
    /// manager of this tunnel. See [`INSTALL`].
    ///
    /// # Errors
    /// If ssh cannot connect, its user may not become root, or the new version does not run; the
    /// error message of that program.
    pub async fn install_kitc(
        &self,
        ip: Option<IpAddr>,
        program: &Path,
        sha256: &str,
    ) -> Result<(), SshError> {
        let file = std::fs::File::open(program).map_err(PathError::at(program))?;
        self.run(
            ip,
            &format!("sh -c '{INSTALL}' sh {KITC} {sha256}"),
            file.into(),
        )
        .await
        .map(|_| ())
    }

    /// Runs a command as root on the manager at `ip`, with a login of the provider.
    async fn run_found(
        &self,
        find: FindManagers,
        ip: IpAddr,
        command: &str,
        input: Stdio,
    ) -> Result<Vec<u8>, SshError> {
        // After an error, the next call searches again: the machine may have been replaced.
        let known = self.others.lock().working.remove(&ip);
        let login = match known {
            Some(login) => login,
            None => {
                let managers = tokio::task::spawn_blocking(move || find()).await?;
                working_login(
                    managers
                        .into_iter()
                        .filter(|(at, _)| *at == ip)
                        .map(|(_, login)| login)
                        .collect(),
                )
                .await?
            }
        };
        let output = login.run_as_root(command, input).await?;
        self.others.lock().working.insert(ip, login);
        Ok(output)
    }

    /// Runs a command as root on the manager at `ip`, or else on that of this tunnel. With `--via`,
    /// the latter is the jump host.
    async fn run(
        &self,
        ip: Option<IpAddr>,
        command: &str,
        input: Stdio,
    ) -> Result<Vec<u8>, SshError> {
        let find = self.others.lock().find.clone();
        if let Some((find, ip)) = find.zip(ip) {
            return self.run_found(find, ip, command, input).await;
        }
        let end = self.end();
        let mut ssh = ssh_to(&self.program, &end);
        let mut host = end.host.clone();
        if let Some(ip) = ip {
            let port = end.port.map(|port| format!(":{port}")).unwrap_or_default();
            ssh.args(["-J", &format!("{}{port}", end.host)]);
            host = end.at(ip).host;
        }
        Ok(remote_output(ssh, &host, &format!("{AS_ROOT} {command}"), input).await?)
    }

    /// Reads the file at `path` on the manager at `ip`.
    pub async fn file_on(&self, ip: IpAddr, path: &str) -> Result<Vec<u8>, SshError> {
        if !is_plain(path, "/") {
            return Err(SshError::UnsupportedPath(path.to_owned()));
        }
        self.run(Some(ip), &format!("cat {path}"), Stdio::null())
            .await
    }

    /// Reads the file at `path` on the manager. None if it does not exist or is empty.
    ///
    /// # Errors
    /// If ssh cannot connect, or its user may not become root; the error message of that program.
    pub async fn file(&self, path: &str) -> Result<Option<Vec<u8>>, SshError> {
        if !is_plain(path, "/") {
            return Err(SshError::UnsupportedPath(path.to_owned()));
        }
        let end = self.end();
        let mut command = ssh_to(&self.program, &end);
        command.arg("-C");
        let read = format!("{AS_ROOT} sh -c 'test ! -e \"$1\" || exec cat \"$1\"' sh {path}");
        let content = remote_output(command, &end.host, &read, Stdio::null()).await;
        let content = content.map_err(|error| SshError::RemoteFile(path.to_owned(), error))?;
        Ok(Some(content).filter(|content| !content.is_empty()))
    }
}

/// Runs a program at `host` with `ssh` and returns its output, or the reason of its failure.
async fn remote_output(
    mut ssh: Command,
    host: &str,
    program: &str,
    input: Stdio,
) -> Result<Vec<u8>, ProcessError> {
    ssh.args(NO_FORWARDINGS).args(["--", host, program]);
    output_of(ssh, input).await
}

/// Returns the ssh command that forwards `socket` to Docker. If the user cannot open Docker's
/// socket, it starts a proxy with `sudo`, to which `to_proxy` leads.
fn tunnel_command(
    program: &OsStr,
    to: &Destination,
    socket: &Path,
    to_proxy: &Path,
) -> Result<Command, OpenError> {
    let mut command = ssh_to(program, to);
    command.args(["-o", "ExitOnForwardFailure=yes"]);
    let (engine, mut line) = (&to.socket, String::new());
    if engine == DEFAULT_SOCKET {
        let name = random_uid().map_err(OpenError::Proxy)?;
        let forwarding = format!("{}:{PROXY_DIRECTORY}/{name}", to_proxy.display());
        command.args(["-L", &forwarding]);
        line = format!("test -w {engine} || ");
        // A manager of a cloud that still boots is left for another one.
        if to.pinned.is_some() {
            line += &format!("test ! -S {engine} || ");
        }
        // Without sudo, or with an older kitc, the line continues.
        line += &format!("sudo -n {KITC} host --proxy {name}; ");
    }
    command.args(["-L", &format!("{}:{engine}", socket.display())]);
    // A session keeps the groups of its start, so one that begins while a machine boots could
    // never open the socket.
    if to.pinned.is_some() {
        line +=
            &format!("test -w {engine} || echo 'cannot open {engine}' >&2; test -w {engine} && ");
    }
    line += &format!("echo {OPEN:?} && date +%s && exec cat");
    command.args(["--", &to.host, &line]);
    Ok(command)
}

impl SshProcess {
    /// Starts ssh, which forwards the manager's socket to `socket`. Also returns the manager's
    /// time, in seconds since 1970.
    fn open(
        program: &OsStr,
        to: &Destination,
        socket: &Path,
        time_limit: Duration,
    ) -> Result<(Self, i64), OpenError> {
        let to_proxy = socket.with_extension("sudo");
        // An earlier ssh process may have left them.
        let _ = std::fs::remove_file(socket);
        let _ = std::fs::remove_file(&to_proxy);
        let mut command = tunnel_command(program, to, socket, &to_proxy)?;
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut ssh = command.spawn().map_err(|source| OpenError::Spawn {
            program: program.to_owned(),
            source,
        })?;
        let pipes = (ssh.stdin.take(), ssh.stdout.take(), ssh.stderr.take());
        let (Some(stdin), Some(stdout), Some(mut stderr)) = pipes else {
            return Err(OpenError::NoPipes);
        };
        let line = Self { ssh, _open: stdin };
        let (line_sender, line_receiver) = mpsc::channel();
        // Both end with ssh.
        let (error_sender, error_output) = mpsc::channel();
        thread::spawn(move || {
            let mut bytes = Vec::new();
            let _ = stderr
                .by_ref()
                .take(MAX_STDERR_BYTES)
                .read_to_end(&mut bytes);
            let _ = error_sender.send(String::from_utf8_lossy(&bytes).into_owned());
            // The rest is discarded, so that it does not block ssh.
            let _ = io::copy(&mut stderr, &mut io::sink());
        });
        thread::spawn(move || {
            let mut lines = BufReader::new(stdout).lines();
            // The login shell may print a greeting before it.
            let open = lines
                .by_ref()
                .take(64)
                .map_while(Result::ok)
                .find(|line| line == OPEN || line == PROXY_OPEN);
            let time = lines
                .next()
                .and_then(Result::ok)
                .and_then(|line| line.trim().parse::<i64>().ok());
            // After the timeout, the channel is closed.
            let _ = line_sender.send(open.zip(time));
        });
        let outcome = line_receiver.recv_timeout(time_limit);
        if let Ok(Some((open, far_s))) = &outcome {
            if open == PROXY_OPEN {
                std::fs::rename(&to_proxy, socket).map_err(OpenError::Proxy)?;
            }
            return Ok((line, *far_s));
        }
        drop(line);
        // A child process of ssh may keep the pipe open.
        let stderr_text = error_output
            .recv_timeout(STDERR_TIMEOUT)
            .unwrap_or_default();
        Err(match outcome {
            Ok(_) => OpenError::Ended {
                last_line: last_error_line(&stderr_text),
            },
            Err(_) => OpenError::Timeout(time_limit),
        })
    }
}

/// Opens the tunnel `again` whenever its ssh process has ended, until the tunnel is dropped.
fn keep_open(line: &Weak<Mutex<SshProcess>>, again: impl Fn() -> Option<SshProcess>) {
    loop {
        thread::sleep(POLL_INTERVAL);
        let Some(ended) = line
            .upgrade()
            .map(|line| matches!(line.lock().ssh.try_wait(), Ok(Some(_))))
        else {
            return;
        };
        // The lock is free during this, so that dropping the tunnel does not wait.
        if ended
            && let Some(another) = again()
            && let Some(line) = line.upgrade()
        {
            *line.lock() = another;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replacement for ssh that runs `script`, which knows both ends of the tunnel.
    fn fake_ssh(script: &str) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let ends = "all=$*; while [ \"$1\" != -- ]; do [ \"$1\" != -L ] || { near=${2%%:*} far=${2#*:}; }; shift; done; shift";
        program(&directory, "ssh", &format!("{ends}\n{script}"));
        directory
    }

    fn program(directory: &tempfile::TempDir, name: &str, script: &str) {
        // Written by a process of its own: what this one holds open while another test forks cannot
        // be run.
        let mut write = Command::new("sh");
        write.args([
            "-c",
            "printf '#!/bin/sh\\n%s\\n' \"$1\" > \"$2\" && chmod 755 \"$2\"",
            "sh",
        ]);
        assert!(
            write
                .arg(script)
                .arg(directory.path().join(name))
                .status()
                .unwrap()
                .success()
        );
    }

    fn opened(script: &str, timeout: Duration) -> Result<SshTunnel, OperatorError> {
        let directory = fake_ssh(script);
        let program = directory.path().join("ssh");
        SshTunnel::open_by(program.as_os_str(), "ssh://admin@m1/run/d.sock", timeout)
    }

    #[test]
    fn tunnel_stays_open_until_it_is_dropped() {
        let tunnel = opened(
            "[ \"$1\" = admin@m1 ] && ln -s \"$far\" \"$near\" && exec sh -c \"$2\"",
            Duration::from_secs(5),
        )
        .unwrap();
        assert_eq!(tunnel.to(), "ssh://admin@m1/run/d.sock");
        let socket = tunnel.socket().to_owned();
        assert_eq!(
            std::fs::read_link(&socket).unwrap(),
            std::path::Path::new("/run/d.sock")
        );
        let mode = std::os::unix::fs::MetadataExt::mode(
            &std::fs::metadata(socket.parent().unwrap()).unwrap(),
        );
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
        let tunnel = SshTunnel::open_by(
            ssh.path().join("ssh").as_os_str(),
            "ssh://m1/d.sock",
            Duration::from_secs(5),
        )
        .unwrap();
        let leads_to = || std::fs::read_link(tunnel.socket()).ok();
        let until = std::time::Instant::now() + 5 * POLL_INTERVAL;
        while leads_to().as_deref() != Some(Path::new("/d.sock-2")) {
            assert!(
                std::time::Instant::now() < until,
                "it leads to {:?}",
                leads_to()
            );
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
        let tunnel = SshTunnel::open_by(
            ssh.path().join("ssh").as_os_str(),
            "ssh://admin@m1",
            Duration::from_secs(5),
        )
        .unwrap();
        let other: IpAddr = [10, 0, 0, 2].into();
        tunnel.add_managers(vec![other]);
        let until = std::time::Instant::now() + 5 * POLL_INTERVAL;
        while tunnel.fallback_manager() != Some(other) {
            assert!(
                std::time::Instant::now() < until,
                "it leads to {:?}",
                std::fs::read_link(tunnel.socket())
            );
            thread::sleep(Duration::from_millis(50));
        }
        assert_eq!(
            std::fs::read_link(tunnel.socket()).unwrap(),
            Path::new("admin@10.0.0.2")
        );
    }

    #[tokio::test]
    async fn remote_file_is_read_as_root() {
        let far = fake_ssh(
            "[ -z \"$near\" ] || ln -s \"$far\" \"$near\"\nPATH=${0%/*}:$PATH exec sh -c \"$2\"",
        );
        // The SSH user is not root, but can become root.
        program(&far, "id", "echo 1000");
        program(&far, "sudo", "[ \"$1\" = -n ] && shift && exec \"$@\"");
        let tunnel = SshTunnel::open_by(
            far.path().join("ssh").as_os_str(),
            "ssh://admin@m1",
            Duration::from_secs(5),
        )
        .unwrap();
        assert!(
            tunnel.ahead_ms().abs() < 5_000,
            "both ends have one clock: {}",
            tunnel.ahead_ms()
        );
        std::fs::write(far.path().join("events"), "a\nb").unwrap();
        let path = |name: &str| far.path().join(name).display().to_string();
        assert_eq!(
            tunnel.file(&path("events")).await.unwrap(),
            Some(b"a\nb".to_vec())
        );
        assert_eq!(tunnel.file(&path("nothing")).await.unwrap(), None);
        assert!(
            tunnel
                .file("/tmp/$(id)")
                .await
                .unwrap_err()
                .to_string()
                .contains("unsupported characters")
        );

        program(
            &far,
            "sudo",
            "echo 'sudo: a password is required' >&2; exit 1",
        );
        let refused = tunnel.file(&path("events")).await.unwrap_err().to_string();
        assert!(refused.contains("a password is required"), "{refused}");
    }

    #[tokio::test]
    async fn kitc_runs_on_other_managers_through_the_named_one() {
        let far = fake_ssh("[ -z \"$near\" ] && echo \"$all\" || exec sh -c \"$2\"");
        let tunnel = |to| {
            SshTunnel::open_by(
                far.path().join("ssh").as_os_str(),
                to,
                Duration::from_secs(5),
            )
            .unwrap()
        };
        let run = async |to| {
            String::from_utf8(
                tunnel(to)
                    .run_kitc([10, 0, 0, 2].into(), &["boot", "--state"])
                    .await
                    .unwrap(),
            )
            .unwrap()
        };
        let ran = run("ssh://admin@m1.example:2222").await;
        assert!(ran.contains("-p 2222 -J admin@m1.example:2222 "), "{ran}");
        assert!(ran.contains(" -- admin@10.0.0.2 sh -c"), "{ran}");
        assert!(
            ran.trim_end()
                .ends_with("sh /usr/local/bin/kitc boot --state"),
            "{ran}"
        );
        assert!(
            run("ssh://m1")
                .await
                .contains("-J m1 -o ClearAllForwardings=yes -- 10.0.0.2 ")
        );
    }

    #[test]
    fn failed_tunnel_reports_the_error_of_ssh() {
        let why = |script: &str| opened(script, Duration::from_millis(400)).unwrap_err();
        let denied = why(
            "echo 'Warning: added' >&2; echo 'admin@m1: Permission denied (publickey).' >&2; exit 255",
        );
        assert!(
            denied.code == codes::NOT_REACHABLE && denied.message.contains("Permission denied"),
            "{denied:?}"
        );
        assert!(denied.help.unwrap().contains("ssh admin@m1 docker info"));
        assert!(why("exit 1").message.contains("without an error message"));
        assert!(
            why("exec sleep 60")
                .message
                .contains("no connection within")
        );
        let gone = SshTunnel::open_by(
            OsStr::new("/nowhere/ssh"),
            "ssh://m1",
            Duration::from_secs(1),
        )
        .unwrap_err();
        assert!(gone.message.contains("cannot run /nowhere/ssh"), "{gone:?}");
    }
}
