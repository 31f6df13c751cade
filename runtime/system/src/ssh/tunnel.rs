//! SSH tunnel to a manager: a local socket that leads to its Docker Engine, with the `ssh` program.
//!
//! ssh forwards Docker's socket, which needs no program on the manager. If the server refuses that,
//! [`DialStdio`] takes its place. Docker's socket is never opened on TCP.

use std::ffi::{OsStr, OsString};
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;
use std::{fmt, io, thread};

use itertools::chain;
use parking_lot::Mutex;
use tempfile::TempDir;
use thiserror::Error;

use super::SshLogin;
use super::command::{ssh_program, ssh_to};
use super::destination::{DEFAULT_SOCKET, Destination, destination};
use super::dial_stdio::{DialStdio, is_refused};
use super::login_limit::{RETRY_PAUSES, is_dropped};
use super::shared_login::{SharedLogin, control_path, master_options};
use crate::clock::{Clock as _, SystemClock};
use crate::process::{MAX_STDERR_BYTES, last_error_line};
use crate::{OperatorError, codes, private_directory};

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
pub struct SshTunnel {
    to: String,
    /// Difference between the clock of the manager and that of this machine, in milliseconds.
    ahead_ms: i64,
    line: Arc<Line>,
    /// Only this user can enter it.
    _directory: TempDir,
    _shared: Option<Arc<SharedLogin>>,
}

impl fmt::Debug for SshTunnel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to)
    }
}

/// Asks the provider for the logins to the running managers, with their private IP addresses. None
/// if it does not answer.
pub type FindManagers = Box<dyn Fn() -> Option<Vec<(IpAddr, SshLogin)>> + Send + Sync>;

/// The part of a tunnel that it shares with the thread which keeps it open.
struct Line {
    program: OsString,
    chosen: Destination,
    socket: PathBuf,
    time_limit: Duration,
    /// Other managers, which are used while the chosen one does not answer.
    others: Mutex<Vec<IpAddr>>,
    /// Replaces `chosen` and `others`, whose public addresses change with their machines.
    find: Option<FindManagers>,
    /// The manager that is in use now. None for the chosen one.
    current: Mutex<Option<(IpAddr, SshLogin)>>,
    process: Mutex<SshProcess>,
}

impl Line {
    /// Starts ssh again if it has ended.
    fn keep_open(&self) {
        let has_ended = matches!(self.process.lock().ssh.try_wait(), Ok(Some(_)));
        if has_ended {
            self.reopen();
        }
    }

    /// Starts ssh again, with the first manager that answers.
    fn reopen(&self) {
        let managers = match &self.find {
            Some(find) => Vec::from_iter(find().into_iter().flatten().map(Some)),
            None => {
                let others = self.others.lock().clone().into_iter();
                chain(
                    [None],
                    others.map(|ip| Some((ip, self.chosen.login.at(ip)))),
                )
                .collect()
            }
        };
        for manager in managers {
            let mut to = self.chosen.clone();
            if let Some((_, login)) = &manager {
                to.login = login.clone();
            }
            if let Ok((process, _)) =
                SshProcess::open(&self.program, &to, &self.socket, None, self.time_limit)
            {
                *self.current.lock() = manager;
                *self.process.lock() = process;
                return;
            }
        }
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
    #[error("cannot create the local socket: {0}")]
    Proxy(#[source] io::Error),
    #[error("cannot read the output of ssh")]
    NoPipes,
    #[error("no connection within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("{last_line}")]
    Ended { last_line: String },
}

/// An ssh process that keeps the tunnel open.
struct SshProcess {
    ssh: Child,
    /// The command at the other end runs until this is closed.
    _open: ChildStdin,
    /// The proxy for a server that forwards nothing runs until this is dropped.
    proxy: Option<tokio::sync::oneshot::Sender<()>>,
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

    /// Like [`Self::open`], within a `shared` login to the same machine. After the end of that, the
    /// tunnel has its own.
    pub fn open_within(to: &str, shared: Option<Arc<SharedLogin>>) -> Result<Self, OperatorError> {
        Self::open_at(
            &ssh_program(),
            to,
            destination(to)?,
            None,
            shared,
            TIME_LIMIT,
        )
    }

    /// Opens a tunnel to a manager that was found through the provider. If it ends, `find` names
    /// the managers to continue with.
    pub fn open_found(login: &SshLogin, find: FindManagers) -> Result<Self, OperatorError> {
        let destination = Destination {
            login: login.clone(),
            socket: DEFAULT_SOCKET.to_owned(),
        };
        Self::open_at(
            &ssh_program(),
            &login.url(),
            destination,
            Some(find),
            None,
            TIME_LIMIT,
        )
    }

    fn open_by(program: &OsStr, to: &str, time_limit: Duration) -> Result<Self, OperatorError> {
        Self::open_at(program, to, destination(to)?, None, None, time_limit)
    }

    fn open_at(
        program: &OsStr,
        to: &str,
        destination: Destination,
        find: Option<FindManagers>,
        shared: Option<Arc<SharedLogin>>,
        time_limit: Duration,
    ) -> Result<Self, OperatorError> {
        let port = destination
            .login
            .port()
            .map(|port| format!("-p {port} "))
            .unwrap_or_default();
        let failed = |why: OpenError| {
            OperatorError::caused_by(codes::NOT_REACHABLE, format!("cannot connect to {to}"), why)
                .with_help(format!(
                    "check that `ssh {port}{} docker info` works without a password",
                    destination.login.user_at_host()
                ))
        };
        let directory =
            private_directory::temporary().map_err(|error| failed(OpenError::Directory(error)))?;
        let socket = directory.path().join("docker.sock");
        let mut pauses = RETRY_PAUSES.into_iter();
        let (process, far_s) = loop {
            let error = match SshProcess::open(
                program,
                &destination,
                &socket,
                shared.as_deref(),
                time_limit,
            ) {
                Ok(opened) => break opened,
                Err(error) => error,
            };
            match pauses.next().filter(|_| is_dropped(&error)) {
                Some(pause) => thread::sleep(pause),
                None => return Err(failed(error)),
            }
        };
        let here_ms = i64::try_from(SystemClock.now().wall.as_millis()).unwrap_or(i64::MAX);
        let line = Arc::new(Line {
            program: program.to_owned(),
            chosen: destination,
            socket,
            time_limit,
            others: Mutex::default(),
            find,
            current: Mutex::default(),
            process: Mutex::new(process),
        });
        let watched = Arc::downgrade(&line);
        thread::spawn(move || keep_open(&watched));
        Ok(Self {
            to: to.to_owned(),
            ahead_ms: far_s.saturating_mul(1000).saturating_sub(here_ms),
            line,
            _directory: directory,
            _shared: shared,
        })
    }

    /// Returns the destination as it was given.
    #[must_use]
    pub fn to(&self) -> &str {
        &self.to
    }

    /// Adds other managers, which are used while the chosen one does not answer.
    pub fn add_managers(&self, ips: Vec<IpAddr>) {
        *self.line.others.lock() = ips;
    }

    /// Returns the other manager that is in use now, if the chosen one does not answer.
    #[must_use]
    pub fn fallback_manager(&self) -> Option<IpAddr> {
        self.line.current.lock().as_ref().map(|(ip, _)| *ip)
    }

    /// Returns the login to the manager that is in use now.
    pub fn login(&self) -> SshLogin {
        match &*self.line.current.lock() {
            Some((_, login)) => login.clone(),
            None => self.line.chosen.login.clone(),
        }
    }

    /// Returns that login, if it was found through the provider.
    pub fn found_login(&self) -> Option<SshLogin> {
        Some(self.login()).filter(|login| login.pinned_key().is_some())
    }

    /// Returns the socket on this machine that leads to the manager's Docker Engine.
    #[must_use]
    pub fn socket(&self) -> &Path {
        &self.line.socket
    }

    /// Returns the difference between the clock of the manager and that of this machine, to a
    /// second.
    #[must_use]
    pub const fn ahead_ms(&self) -> i64 {
        self.ahead_ms
    }
}

/// Returns the ssh command that forwards `socket` to Docker, with these options for a shared login.
fn tunnel_command(program: &OsStr, to: &Destination, socket: &Path, sharing: &[&str]) -> Command {
    let (mut command, engine) = (ssh_to(program, &to.login), &to.socket);
    command.args(sharing);
    command.args(["-o", "ExitOnForwardFailure=yes"]);
    command.args(["-L", &format!("{}:{engine}", socket.display())]);
    let mut line = format!("echo {OPEN:?} && date +%s && exec cat");
    // A manager of a cloud that still boots is left for another one.
    if to.login.pinned_key().is_some() {
        line = format!(
            "test -w {engine} || sudo -n test -S {engine} && {line}; echo 'cannot open {engine}' >&2"
        );
    }
    command.args(["--", &to.login.user_at_host(), &line]);
    command
}

impl SshProcess {
    /// Starts ssh, which forwards the manager's socket to `socket`. Also returns the manager's
    /// time, in seconds since 1970.
    fn open(
        program: &OsStr,
        to: &Destination,
        socket: &Path,
        shared: Option<&SharedLogin>,
        time_limit: Duration,
    ) -> Result<(Self, i64), OpenError> {
        let control = socket.with_file_name("ssh");
        // An earlier ssh process may have left them.
        let _ = std::fs::remove_file(socket);
        let _ = std::fs::remove_file(&control);
        let control_path = shared.map_or_else(|| control_path(&control), SharedLogin::control_path);
        let mut command = match shared {
            Some(_) => tunnel_command(program, to, socket, &["-S", &control_path]),
            None => tunnel_command(program, to, socket, &master_options(&control_path)),
        };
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
        let mut line = Self {
            ssh,
            _open: stdin,
            proxy: None,
        };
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
            let is_open = lines
                .by_ref()
                .take(64)
                .map_while(Result::ok)
                .any(|line| line == OPEN);
            let time = lines
                .next()
                .and_then(Result::ok)
                .and_then(|line| line.trim().parse::<i64>().ok());
            // After the timeout, the channel is closed.
            let _ = line_sender.send(time.filter(|_| is_open));
        });
        let outcome = line_receiver.recv_timeout(time_limit);
        if let Ok(Some(far_s)) = outcome {
            if is_refused(socket) {
                let (ssh, to) = (program.to_owned(), to.clone());
                let dialer = DialStdio {
                    ssh,
                    to,
                    control_path,
                };
                line.proxy = Some(dialer.serve(socket).map_err(OpenError::Proxy)?);
            }
            return Ok((line, far_s));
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

/// Opens the tunnel again whenever its ssh process has ended, until the tunnel is dropped.
fn keep_open(line: &Weak<Line>) {
    loop {
        thread::sleep(POLL_INTERVAL);
        let Some(line) = line.upgrade() else {
            return;
        };
        line.keep_open();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::{RootCommand, output_of};
    use crate::ssh::SshError;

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
    fn docker_answers_through_a_server_that_forwards_nothing() {
        use std::io::Write as _;
        use std::os::unix::net::{UnixListener, UnixStream};

        let far = fake_ssh(
            "[ -z \"$near\" ] || ln -s \"$far\" \"$near\"\necho Welcome; PATH=${0%/*}:$PATH exec sh -c \"$2\"",
        );
        let answer = r#"read -r _; printf 'HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n%s' "$*""#;
        program(&far, "docker", answer);
        let engine = far.path().join("d.sock").display().to_string();
        let refusing = UnixListener::bind(&engine).unwrap();
        thread::spawn(move || drop(refusing.accept()));

        let (ssh, to) = (far.path().join("ssh"), format!("ssh://admin@m1{engine}"));
        let tunnel = SshTunnel::open_by(ssh.as_os_str(), &to, TIME_LIMIT).unwrap();
        let mut client = UnixStream::connect(tunnel.socket()).unwrap();
        client.write_all(b"GET /info HTTP/1.0\r\n\r\n").unwrap();
        let answer = io::read_to_string(client).unwrap();
        let command = format!("--host unix://{engine} system dial-stdio");
        assert!(answer.ends_with(&command), "{answer}");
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
        let read = async |name: &str| {
            let path = far.path().join(name).display().to_string();
            let mut ssh = Command::new(far.path().join("ssh"));
            ssh.args(tunnel.login().batch_command(&[]).get_args());
            ssh.arg(RootCommand::read_file(&path).shell_line()?);
            Ok::<_, SshError>(output_of(ssh).await?)
        };
        assert_eq!(read("events").await.unwrap(), b"a\nb");
        assert_eq!(read("nothing").await.unwrap(), b"");
        let refused = read("$(id)").await.unwrap_err().to_string();
        assert!(refused.contains("unsupported characters"), "{refused}");

        program(
            &far,
            "sudo",
            "echo 'sudo: a password is required' >&2; exit 1",
        );
        let refused = read("events").await.unwrap_err().to_string();
        assert!(refused.contains("a password is required"), "{refused}");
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
