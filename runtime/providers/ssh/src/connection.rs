//! Connections to `kitc host`, through the `ssh` program.

use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use kit_agent::HOST_RECORD;
use kit_model::{CallError, ClusterUid};
use kit_system::machine::BOOT_DOCUMENT;
use kit_system::own_program::KITC;
use kit_system::process::{MAX_FILE_BYTES, MAX_STDERR_BYTES, all_of, last_error_line};
use kit_system::ssh::{AS_ROOT, InvalidLogin, SharedLogin, SshLogin, limited_login};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use thiserror::Error;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout};
use tokio::runtime::Runtime;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::timeout;

use super::error::HostError;
use super::host_list::HostEntry;
use super::protocol::{Change, NOT_ENROLLED, PREFIX, READY, Report, Request};

/// File with a manager's private key, in the directory of the boot document. It never leaves its
/// host.
pub(super) const MANAGER_KEY: &str = "id_ed25519";

/// File with the keys of all hosts, in the same directory.
pub(super) const KNOWN_HOSTS: &str = "known_hosts";

/// Timeout of a manager for connecting to a host, in seconds. An operator has the longer default,
/// which includes the login to a jump host.
const CONNECT_S: u32 = 5;

/// Timeout for a login. It is longer than that of the connection, because `sudo` may wait for DNS,
/// and the host may be overloaded. A manager gives up sooner, after [`REPORT_TIMEOUT`].
const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout for a request that only reads.
const READ_TIMEOUT: Duration = Duration::from_secs(8);

/// Timeout for such a request with its logins. A listing of all hosts has 30 s.
const REPORT_TIMEOUT: Duration = Duration::from_secs(20);

/// The same for an operator, whose login may wait for those to hundreds of other hosts.
const QUEUED_REPORT_TIMEOUT: Duration = Duration::from_secs(180);

/// Timeout for any other request. It may wait for another change, and then stop Docker.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(90);

/// Time for which a host counts as unreachable without a new attempt, so that it does not delay
/// each listing.
const FAILURE_LASTS: Duration = Duration::from_secs(20);

/// Maximum size of a report, in bytes. Workers are not trusted with more.
const MAX_REPORT_BYTES: u64 = 64 << 10;

/// Event loop of open connections. A command may use several event loops, one after another.
static CONNECTIONS: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
});

/// Reason why a request to `kitc host` has no result.
#[derive(Debug, Error)]
pub(super) enum ConnectionError {
    #[error("cannot start an event loop: {0}")]
    Runtime(#[source] &'static io::Error),
    #[error("cannot run {0}: {1}")]
    Spawn(String, #[source] io::Error),
    #[error("cannot talk to ssh")]
    NoPipes,
    #[error("no login within {} s", LOGIN_TIMEOUT.as_secs())]
    LoginTimeout,
    #[error("no answer within {} s", .0.as_secs())]
    NoAnswer(Duration),
    #[error("{last_line}")]
    Closed { last_line: String },
    #[error("the answer has more than {0} bytes")]
    TooLarge(u64),
    #[error("invalid answer: {0}")]
    InvalidAnswer(#[source] serde_json::Error),
    #[error("{}", .0.message)]
    Refused(CallError),
    #[error(transparent)]
    InvalidRequest(#[from] serde_json::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Task(#[from] JoinError),
    /// An error that later requests return too, for [`FAILURE_LASTS`].
    #[error(transparent)]
    Cached(#[from] Arc<Self>),
}

/// Way to start `kitc host` on a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Route {
    /// The host is this machine.
    Local,
    /// The operator's own login.
    Operator(SshLogin),
    /// The key of this manager, with these options of ssh.
    Manager(SshLogin, Vec<String>),
}

impl Route {
    /// Returns the route from the manager at `own` to the host at `ip`. `document` is the path of
    /// the manager's boot document.
    pub(super) fn from_manager(
        document: &Path,
        own: IpAddr,
        ip: IpAddr,
        host: &HostEntry,
    ) -> Result<Self, InvalidLogin> {
        if ip == own {
            return Ok(Self::Local);
        }
        let file = |name: &str| document.with_file_name(name).display().to_string();
        let options = vec![
            // Only the keys that an operator has read count: nothing of this machine's own
            // configuration or known hosts.
            "-F/dev/null".to_owned(),
            "-oGlobalKnownHostsFile=/dev/null".to_owned(),
            format!("-oUserKnownHostsFile={}", file(KNOWN_HOSTS)),
            format!("-oHostKeyAlias={ip}"),
            format!("-oIdentityFile={}", file(MANAGER_KEY)),
            // The key is valid only from this address.
            format!("-oBindAddress={own}"),
            "-oIdentitiesOnly=yes".to_owned(),
            "-oIdentityAgent=none".to_owned(),
            "-oStrictHostKeyChecking=yes".to_owned(),
            "-oUpdateHostKeys=no".to_owned(),
        ];
        let login = SshLogin::direct(&ip.to_string(), Some(&host.user), Some(host.port))?;
        Ok(Self::Manager(login, options))
    }

    /// Logs in to an enrolled host for one request, and returns the answer.
    pub(super) async fn request<T: DeserializeOwned>(
        &self,
        request: &Request,
    ) -> Result<T, HostError> {
        let session = Session::open(self, false).await?;
        let mut session = session.ok_or(HostError::NotInstalled)?;
        Ok(session.request(request).await?)
    }

    /// Sends a change that needs no lease.
    pub(super) async fn change(&self, uid: &ClusterUid, change: Change) -> Result<(), HostError> {
        self.request(&Request::Change(uid.clone(), Box::new(change)))
            .await
    }

    /// Returns the command that starts `kitc host`. Unless it `enrolls`, a host without a record
    /// says so: it may have no `kitc`.
    fn command(&self, enrolls: bool, shared: Option<&SharedLogin>) -> Command {
        let connect = format!("-oConnectTimeout={CONNECT_S}");
        match self {
            Self::Local => {
                let mut command = Command::new(KITC);
                command.arg("host");
                command
            }
            // The host runs the command of the key.
            Self::Manager(login, options) => {
                login.batch_command(&[&[connect], &options[..]].concat())
            }
            Self::Operator(login) => {
                let record = Path::new(BOOT_DOCUMENT).with_file_name(HOST_RECORD);
                let needs = if enrolls { KITC.into() } else { record };
                let line = start_once_exists(&needs, &format!("{KITC} host"));
                let options = shared.map(SharedLogin::master_options);
                let mut command = login.batch_command(&options.unwrap_or_default());
                command.arg(format!("{AS_ROOT} sh -c '{line}'"));
                command
            }
        }
    }
}

/// Returns a shell script that starts `program` if `file` exists. Otherwise it says that the host is
/// not enrolled, and looks again for each line of its input. A first plan asks six times.
fn start_once_exists(file: &Path, program: &str) -> String {
    format!(
        "until test -e {}; do echo {PREFIX}{NOT_ENROLLED}; read -r _ || exit 0; done; exec {program}",
        file.display()
    )
}

/// Open connection to `kitc host`.
pub(super) struct Session {
    _process: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    errors: JoinHandle<io::Result<Vec<u8>>>,
    shared: Option<Arc<SharedLogin>>,
    is_enrolled: bool,
}

/// Login that the commands on a new host share.
pub(super) struct KeptLogin {
    pub(super) shared: Arc<SharedLogin>,
    /// The session that keeps it open. Without one, the first command logs in.
    _session: Option<Session>,
}

impl KeptLogin {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self {
            shared: Arc::new(SharedLogin::new()?),
            _session: None,
        })
    }
}

impl Session {
    /// Connects to a host. None if it is not enrolled, unless this connection `enrolls` it.
    pub(super) async fn open(
        route: &Route,
        enrolls: bool,
    ) -> Result<Option<Self>, ConnectionError> {
        let session = Self::open_shared(route, enrolls, None).await?;
        Ok(session.is_enrolled.then_some(session))
    }

    async fn open_shared(
        route: &Route,
        enrolls: bool,
        shared: Option<Arc<SharedLogin>>,
    ) -> Result<Self, ConnectionError> {
        match route {
            Route::Operator(_) => {
                limited_login(|| Self::log_in(route, enrolls, shared.clone())).await
            }
            // A manager uses no jump host, and hosts that are off must not delay its repairs.
            Route::Local | Route::Manager(..) => Self::log_in(route, enrolls, None).await,
        }
    }

    async fn log_in(
        route: &Route,
        enrolls: bool,
        shared: Option<Arc<SharedLogin>>,
    ) -> Result<Self, ConnectionError> {
        let mut command = tokio::process::Command::from(route.command(enrolls, shared.as_deref()));
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // A shared login ends by itself, once its tunnel has ended too.
            .kill_on_drop(shared.is_none());
        let program = command.as_std().get_program().display().to_string();
        let mut process = command
            .spawn()
            .map_err(|error| ConnectionError::Spawn(program, error))?;
        let errors = tokio::spawn(all_of(process.stderr.take(), MAX_STDERR_BYTES));
        let (input, output) = process
            .stdin
            .take()
            .zip(process.stdout.take())
            .ok_or(ConnectionError::NoPipes)?;
        let mut session = Self {
            _process: process,
            input,
            output: BufReader::new(output),
            errors,
            shared,
            is_enrolled: false,
        };
        let first = timeout(LOGIN_TIMEOUT, session.line(MAX_REPORT_BYTES));
        let first = kit_system::slow::noticed("the login to a host", LOGIN_TIMEOUT, first).await;
        let first = first.map_err(|_| ConnectionError::LoginTimeout)??;
        session.is_enrolled = first == READY;
        Ok(session)
    }

    /// Asks a host that was not enrolled whether it is now.
    async fn update_enrollment(&mut self) -> Result<(), ConnectionError> {
        if !self.is_enrolled {
            self.input.write_all(b"\n").await?;
            let answer = timeout(READ_TIMEOUT, self.line(MAX_REPORT_BYTES)).await;
            self.is_enrolled =
                answer.map_err(|_| ConnectionError::NoAnswer(READ_TIMEOUT))?? == READY;
        }
        Ok(())
    }

    /// Sends a request and returns the host's answer. After the outer error, the request may still
    /// take effect.
    pub(super) async fn send_request<T: DeserializeOwned>(
        &mut self,
        request: &Request,
    ) -> Result<Result<T, CallError>, ConnectionError> {
        let mut line = zeroize::Zeroizing::new(serde_json::to_vec(request)?);
        line.push(b'\n');
        // After an error, the read returns the reason.
        let _ = self.input.write_all(&line).await;
        let limit = match request {
            Request::GetList
            | Request::ReadFile { .. }
            | Request::CheckLogins
            | Request::RecentReports
            | Request::CollectReports => MAX_FILE_BYTES,
            _ => MAX_REPORT_BYTES,
        };
        let answer = timeout(CHANGE_TIMEOUT, self.line(limit))
            .await
            .map_err(|_| ConnectionError::NoAnswer(CHANGE_TIMEOUT))??;
        serde_json::from_str(&answer).map_err(ConnectionError::InvalidAnswer)
    }

    /// Like [`Self::send_request`], with a refusal of the host as an error.
    pub(super) async fn request<T: DeserializeOwned>(
        &mut self,
        request: &Request,
    ) -> Result<T, ConnectionError> {
        self.send_request(request)
            .await?
            .map_err(ConnectionError::Refused)
    }

    /// Returns the next line of `kitc host`, within `limit` bytes of output.
    async fn line(&mut self, limit: u64) -> Result<String, ConnectionError> {
        let mut output = (&mut self.output).take(limit);
        loop {
            let mut line = Vec::new();
            output.read_until(b'\n', &mut line).await?;
            if output.limit() == 0 {
                return Err(ConnectionError::TooLarge(limit));
            }
            if line.is_empty() {
                let errors = timeout(Duration::from_secs(1), &mut self.errors).await;
                let errors = errors
                    .ok()
                    .and_then(|errors| errors.ok()?.ok())
                    .unwrap_or_default();
                let last_line = last_error_line(&String::from_utf8_lossy(&errors));
                return Err(ConnectionError::Closed { last_line });
            }
            if let Some(text) = String::from_utf8_lossy(&line).strip_prefix(PREFIX) {
                return Ok(text.trim_end().to_owned());
            }
        }
    }
}

/// Connection for requests that only read. It stays open, because a login every few seconds would
/// fill the host's log.
pub(super) struct Connection {
    pub(super) route: Route,
    /// True if a tunnel to Docker may use its login.
    shares_login: bool,
    session: tokio::sync::Mutex<Option<Session>>,
    /// The login that has found the host without Kit.
    unused_login: Mutex<Option<KeptLogin>>,
    /// The last error with its time, unless a later request succeeded.
    failure: Mutex<Option<(Instant, Arc<ConnectionError>)>>,
    background: tokio::sync::Mutex<()>,
}

impl Connection {
    pub(super) fn new(route: Route, is_to_manager: bool) -> Arc<Self> {
        Arc::new(Self {
            shares_login: is_to_manager
                && matches!(&route, Route::Operator(login) if !login.is_shared()),
            route,
            session: None.into(),
            unused_login: None.into(),
            failure: None.into(),
            background: ().into(),
        })
    }

    /// Returns the open login of an operator to a manager.
    pub(super) async fn shared_login(&self) -> Option<Arc<SharedLogin>> {
        self.session.lock().await.as_ref()?.shared.clone()
    }

    /// Returns the open login to a manager that is not enrolled, once.
    pub(super) fn take_unused_login(&self) -> Option<KeptLogin> {
        self.unused_login.lock().take()
    }

    /// Returns the host's report. None if it is not enrolled.
    pub(super) async fn report(self: Arc<Self>) -> Result<Option<Report>, ConnectionError> {
        self.read(Request::Report).await
    }

    /// Returns the answer to a request. None if the host is not enrolled. After a recent failure,
    /// returns that at once, and tries again in the background.
    pub(super) async fn read<T>(
        self: Arc<Self>,
        request: Request,
    ) -> Result<Option<T>, ConnectionError>
    where
        T: DeserializeOwned + Send + 'static,
    {
        let failure = self
            .failure
            .lock()
            .clone()
            .filter(|(at, _)| at.elapsed() < FAILURE_LASTS);
        let is_retry = failure.is_some();
        let time_limit = match self.route {
            Route::Operator(_) => QUEUED_REPORT_TIMEOUT,
            Route::Local | Route::Manager(..) => REPORT_TIMEOUT,
        };
        let runtime = CONNECTIONS.as_ref().map_err(ConnectionError::Runtime)?;
        let task = runtime.spawn(async move {
            let mut session = match self.session.try_lock() {
                Ok(session) => session,
                Err(_) if is_retry => return Ok(None),
                Err(_) => self.session.lock().await,
            };
            let answer = self
                .send_request(&mut session, &request)
                .await
                .map_err(Arc::new);
            *self.failure.lock() = answer
                .as_ref()
                .err()
                // An older kitc refuses new requests, and answers the others.
                .filter(|why| !matches!(***why, ConnectionError::Refused(_)))
                .map(|why| (Instant::now(), Arc::clone(why)));
            answer
        });
        match failure {
            Some((_, why)) => Err(why.into()),
            None => match timeout(time_limit, task).await {
                Ok(answer) => Ok(answer??),
                Err(_) => Err(ConnectionError::NoAnswer(time_limit)),
            },
        }
    }

    /// Sends a request without waiting for it, unless the last such request is still running. Its
    /// result is lost.
    pub(super) fn send_in_background(self: Arc<Self>, request: Request) {
        let Ok(runtime) = CONNECTIONS.as_ref() else {
            return;
        };
        runtime.spawn(async move {
            let _alone = self.background.try_lock().ok()?;
            self.route.request::<()>(&request).await.ok()
        });
    }

    async fn send_request<T: DeserializeOwned>(
        &self,
        open_session: &mut Option<Session>,
        request: &Request,
    ) -> Result<Option<T>, ConnectionError> {
        loop {
            let is_new = open_session.is_none();
            let mut session = if let Some(mut session) = open_session.take() {
                if session.update_enrollment().await.is_err() {
                    // The connection has ended since. A new login finds the reason.
                    continue;
                }
                session
            } else {
                // Without its directory, the tunnel logs in again.
                let shared = self
                    .shares_login
                    .then(SharedLogin::new)
                    .and_then(Result::ok);
                Session::open_shared(&self.route, false, shared.map(Arc::new)).await?
            };
            if !session.is_enrolled {
                match session.shared.clone() {
                    Some(shared) => {
                        let _session = Some(session);
                        *self.unused_login.lock() = Some(KeptLogin { shared, _session });
                    }
                    None => *open_session = Some(session),
                }
                return Ok(None);
            }
            match timeout(READ_TIMEOUT, session.send_request(request)).await {
                Ok(Ok(answer)) => {
                    *open_session = Some(session);
                    return answer.map_err(ConnectionError::Refused);
                }
                Ok(Err(why)) if is_new => return Err(why),
                // The host restarted, or got another kitc.
                Ok(Err(_)) => {}
                Err(_) => return Err(ConnectionError::NoAnswer(READ_TIMEOUT)),
            }
        }
    }
}

#[cfg(test)]
#[path = "../../../system/tests/support/ssh_settings.rs"]
mod ssh_settings;

#[cfg(test)]
mod tests {
    use super::ssh_settings::settings_of;
    use super::*;
    use crate::host_list::tests::{ip, three_hosts};

    fn route_to(host: &HostEntry) -> Result<Route, InvalidLogin> {
        Route::from_manager(Path::new("/kit/boot.json"), ip(1), ip(2), host)
    }

    #[test]
    fn manager_trusts_only_the_host_keys_of_the_list() {
        let command = route_to(&three_hosts().hosts[&ip(2)])
            .unwrap()
            .command(false, None);
        let settings = settings_of(
            &command,
            "HostName elsewhere.invalid\nKnownHostsCommand /bin/true\n",
        );
        for line in [
            "hostname 10.0.0.2",
            "globalknownhostsfile /dev/null",
            "userknownhostsfile /kit/known_hosts",
        ] {
            assert!(
                settings.lines().any(|setting| setting == line),
                "{line}: {settings}"
            );
        }
        assert!(!settings.contains("knownhostscommand"), "{settings}");
    }

    #[test]
    fn one_session_sees_that_the_host_is_enrolled_later() {
        use std::io::{BufRead as _, Write as _};

        let directory = tempfile::tempdir().unwrap();
        let record = directory.path().join(HOST_RECORD);
        let mut shell = Command::new("sh")
            .args(["-c", &start_once_exists(&record, "echo started")])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut input = shell.stdin.take().unwrap();
        let mut lines = io::BufReader::new(shell.stdout.take().unwrap()).lines();
        let mut answer = || lines.next().unwrap().unwrap();

        assert_eq!(answer(), "kit: not enrolled");
        writeln!(input).unwrap();
        assert_eq!(answer(), "kit: not enrolled");
        std::fs::write(&record, "").unwrap();
        writeln!(input).unwrap();
        assert_eq!(answer(), "started");
        assert!(shell.wait().unwrap().success());
    }

    #[test]
    fn manager_refuses_a_user_with_special_characters() {
        let host = HostEntry {
            user: "a;b".to_owned(),
            ..three_hosts().hosts[&ip(2)].clone()
        };
        assert_eq!(route_to(&host), Err(InvalidLogin::User("a;b".to_owned())));
    }
}
