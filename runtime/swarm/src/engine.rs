//! Client of a Docker Engine at a unix socket. Each request is sent once and has a timeout.

use std::ffi::OsString;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bollard::errors::Error;
use bollard::models::SystemInfo;
use bollard::{API_DEFAULT_VERSION, Docker};
use http_body_util::{BodyExt as _, Full};
use hyper::Request;
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use kit_model::{DockerApiVersion, StoreError};
use kit_system::slow;
use parking_lot::Mutex;
use serde_json::Value;
use thiserror::Error;
use tokio::net::UnixStream;
use tokio::time::timeout;

/// Docker's default socket.
pub const DEFAULT_SOCKET: &str = "/var/run/docker.sock";

/// Timeout of a short request. Docker usually answers within 20 ms. If the Swarm leader is gone, it
/// would wait for 20 s, even if it becomes the leader itself.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout of all other requests: as long as a lease lasts.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Time that an operator's requests may need in addition. Docker itself waits 20 s for a leader.
const PATIENCE: Duration = Duration::from_secs(22);

/// Timeout of the HTTP client. It is longer, so that it never ends a request.
const CLIENT_TIMEOUT_S: u64 = 60;

/// A Docker engine.
#[derive(Debug, Clone)]
pub struct Engine {
    socket: PathBuf,
    /// Name of its socket or machine, for messages.
    place: String,
    /// The negotiated version of its API, until it refuses that.
    api_version: Arc<Mutex<Option<DockerApiVersion>>>,
    /// Time that each request may need in addition, to connect.
    connect_time: Duration,
    /// True if a person waits for the answers.
    pub(crate) is_patient: bool,
}

/// Error of a request.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EngineError {
    /// Docker answered with an error.
    #[error("{}", words_of(message))]
    Refused {
        /// The HTTP status.
        status: u16,
        /// Docker's message.
        message: String,
    },
    /// No answer. The request may have had an effect, or may still have one.
    #[error("{0}")]
    Silent(String),
}

impl EngineError {
    /// True if Docker answered that the Swarm has no leader. It does so with different HTTP
    /// statuses.
    #[must_use]
    pub fn has_no_leader(&self) -> bool {
        matches!(self, Self::Refused { message, .. } if is_no_leader_error(message))
    }

    pub(crate) fn is_out_of_sequence(&self) -> bool {
        matches!(self, Self::Refused { message, .. } if message.contains("update out of sequence"))
    }

    /// True if Docker answered that `name` does not exist. A 404 for an unknown URL does not count.
    pub(crate) fn is_missing(&self, name: &str) -> bool {
        matches!(self, Self::Refused { status: 404, message } if message.contains(name))
    }

    pub(crate) fn is_conflict(&self) -> bool {
        matches!(self, Self::Refused { status: 409, .. })
    }
}

impl From<EngineError> for StoreError {
    fn from(error: EngineError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

/// True if a message of Docker means that the Swarm has no leader.
pub fn is_no_leader_error(message: &str) -> bool {
    message.contains("does not have a leader")
}

/// Returns a message of Docker without the prefix of the RPC protocol.
pub(crate) fn words_of(message: &str) -> &str {
    let message = message.trim();
    match message
        .strip_prefix("rpc error: code = ")
        .and_then(|rest| rest.split_once(" desc = "))
    {
        Some((_, words)) => words_of(words),
        None => message,
    }
}

/// Address of a Docker Engine that is not a unix socket of this machine.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error(
    "{setting} is {address}, and Kit reaches a Docker Engine only through a unix socket of this machine"
)]
pub struct SocketError {
    /// The setting that names it: `DOCKER_HOST`, or a Docker context.
    pub setting: String,
    pub address: String,
}

/// Returns the socket that the `docker` command of this user would use: that of `DOCKER_HOST`, or
/// of the context in `DOCKER_CONTEXT` or `~/.docker/config.json`. The default is
/// `/var/run/docker.sock`.
///
/// Source: docs.docker.com/engine/manage-resources/contexts, with the files as Docker 28 writes
/// them.
///
/// # Errors
/// If the address is no unix socket.
pub fn engine_socket() -> Result<PathBuf, SocketError> {
    socket_from(|name| std::env::var_os(name).filter(|value| !value.is_empty()))
}

fn socket_from(variable: impl Fn(&str) -> Option<OsString>) -> Result<PathBuf, SocketError> {
    let text = |name: &str| variable(name).map(|value| value.to_string_lossy().into_owned());
    let socket = |setting: String, address: String| match address.strip_prefix("unix://") {
        Some(path) if path.starts_with('/') => Ok(path.into()),
        _ => Err(SocketError { setting, address }),
    };
    if let Some(address) = text("DOCKER_HOST") {
        return socket("DOCKER_HOST".to_owned(), address);
    }
    let home = || variable("HOME").map(|home| Path::new(&home).join(".docker"));
    let Some(directory) = variable("DOCKER_CONFIG").map(PathBuf::from).or_else(home) else {
        return Ok(DEFAULT_SOCKET.into());
    };
    let json = |path: &Path| serde_json::from_slice::<Value>(&std::fs::read(path).ok()?).ok();
    let current = || {
        Some(
            json(&directory.join("config.json"))?
                .get("currentContext")?
                .as_str()?
                .to_owned(),
        )
    };
    let Some(context) = text("DOCKER_CONTEXT")
        .or_else(current)
        .filter(|name| !name.is_empty() && name != "default")
    else {
        return Ok(DEFAULT_SOCKET.into());
    };
    let contexts = std::fs::read_dir(directory.join("contexts/meta"))
        .into_iter()
        .flatten()
        .flatten();
    let found = contexts
        .filter_map(|entry| json(&entry.path().join("meta.json")))
        .find(|meta| meta["Name"] == *context);
    let address = found
        .as_ref()
        .and_then(|meta| meta["Endpoints"]["docker"]["Host"].as_str());
    socket(
        format!("the Docker context {context}"),
        address.unwrap_or("not defined").to_owned(),
    )
}

/// Returns a client that sends `version` in the path of each request.
pub fn docker_client(
    socket: &Path,
    timeout_s: u64,
    version: Option<DockerApiVersion>,
) -> Result<Docker, Error> {
    let path = socket.to_string_lossy();
    let docker = Docker::connect_with_unix(&path, timeout_s, API_DEFAULT_VERSION)?;
    // Bollard 0.21 drops the version that it is given.
    Ok(docker.with_request_modifier(move |mut request| {
        if let Ok(uri) = DockerApiVersion::set_in_url(version, &request.uri().to_string()).parse() {
            *request.uri_mut() = uri;
        }
        request
    }))
}

impl Engine {
    /// Returns a client for this socket. Sends nothing.
    #[must_use]
    pub fn at(socket: impl Into<PathBuf>) -> Self {
        let socket = socket.into();
        Self {
            place: socket.display().to_string(),
            socket,
            api_version: Arc::default(),
            connect_time: Duration::ZERO,
            is_patient: false,
        }
    }

    /// Names the engine's machine in messages, for a socket that is the end of a tunnel.
    #[must_use]
    pub fn with_place(self, place: String) -> Self {
        Self { place, ..self }
    }

    /// Extends the limit of each request, for a socket that starts a program for each connection.
    #[must_use]
    pub fn with_connect_time(self, connect_time: Duration) -> Self {
        Self {
            connect_time,
            ..self
        }
    }

    /// Waits longer for a Docker that is overloaded, and says so. A controller asks again instead.
    #[must_use]
    pub fn with_patience(self) -> Self {
        Self {
            is_patient: true,
            ..self
        }
    }

    #[must_use]
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Sends one request. Before the first one, asks Docker for the versions of its API.
    pub(crate) async fn send_request<T, Answer>(
        &self,
        time_limit: Duration,
        question: impl FnOnce(Docker) -> Answer,
    ) -> Result<T, EngineError>
    where
        Answer: Future<Output = Result<T, Error>>,
    {
        let version = self.negotiate_version(time_limit).await?;
        let answer = self
            .send_with_version(Some(version), time_limit, question)
            .await;
        if let Err(EngineError::Refused { status, message }) = &answer
            && DockerApiVersion::is_refusal(*status, message)
        {
            *self.api_version.lock() = None;
        }
        answer
    }

    /// Returns the answer of `docker info`.
    pub(crate) async fn info(&self, time_limit: Duration) -> Result<SystemInfo, EngineError> {
        self.send_request(time_limit, async |docker| docker.info().await)
            .await
    }

    /// Sends one request without bollard's types, which drop the fields that they do not know. With
    /// a `body`, it is a POST.
    pub(crate) async fn send_json(
        &self,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, EngineError> {
        let version = self.negotiate_version(CALL_TIMEOUT).await?;
        let exchange = async {
            let url = DockerApiVersion::set_in_url(Some(version), &format!("http://docker{path}"));
            let request = Request::builder()
                .method(if body.is_some() { "POST" } else { "GET" })
                .uri(url.trim_start_matches("http://docker"))
                .header("Host", "docker")
                .header("Content-Type", "application/json")
                .body(Full::new(Bytes::from(
                    body.map(Value::to_string).unwrap_or_default(),
                )))?;
            let (mut sender, connection) =
                http1::handshake(TokioIo::new(UnixStream::connect(&self.socket).await?)).await?;
            // The connection ends with the sender.
            tokio::spawn(connection);
            let answer = sender.send_request(request).await?;
            let status = answer.status();
            let bytes = answer.into_body().collect().await?.to_bytes();
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>((
                status,
                // The update of a node has no body.
                if bytes.is_empty() {
                    Value::Null
                } else {
                    serde_json::from_slice(&bytes)?
                },
            ))
        };
        match timeout(CALL_TIMEOUT, exchange).await {
            Ok(Ok((status, answer))) if status.is_success() => Ok(answer),
            Ok(Ok((status, answer))) => {
                let message = answer["message"].as_str().unwrap_or_default().to_owned();
                Err(EngineError::Refused {
                    status: status.as_u16(),
                    message,
                })
            }
            Ok(Err(error)) => Err(self.silent(format!("does not answer: {error}"))),
            Err(elapsed) => Err(self.silent(format!("does not answer: {elapsed}"))),
        }
    }

    /// Returns the error of a request without an answer. `what` follows "Docker at PLACE".
    fn silent(&self, what: impl Display) -> EngineError {
        EngineError::Silent(format!("Docker at {} {what}", self.place))
    }

    async fn negotiate_version(
        &self,
        time_limit: Duration,
    ) -> Result<DockerApiVersion, EngineError> {
        let known = *self.api_version.lock();
        if let Some(version) = known {
            return Ok(version);
        }
        let served = self
            .send_with_version(None, time_limit, async |docker| docker.version().await)
            .await?;
        let version = DockerApiVersion::negotiate(
            served.api_version.as_deref(),
            served.min_api_version.as_deref(),
        );
        *self.api_version.lock() = version;
        version.ok_or_else(|| self.silent("names no API version"))
    }

    /// Sends one request with this version in its path. Each has its own HTTP client, so that a new
    /// socket is found.
    pub(crate) async fn send_with_version<T, Answer>(
        &self,
        version: Option<DockerApiVersion>,
        time_limit: Duration,
        question: impl FnOnce(Docker) -> Answer,
    ) -> Result<T, EngineError>
    where
        Answer: Future<Output = Result<T, Error>>,
    {
        let docker = docker_client(&self.socket, CLIENT_TIMEOUT_S, version)
            .map_err(|error| self.no_answer(error))?;
        let patience = if self.is_patient {
            PATIENCE
        } else {
            Duration::ZERO
        };
        let time_limit = time_limit + self.connect_time.max(patience);
        let answer = timeout(time_limit, question(docker));
        let answer = match self.is_patient {
            true => slow::noticed(&format!("Docker at {}", self.place), time_limit, answer).await,
            false => answer.await,
        };
        match answer {
            Ok(answer) => answer.map_err(|error| self.no_answer(error)),
            Err(_) => Err(self.silent(format!("did not answer within {} s", time_limit.as_secs()))),
        }
    }

    fn no_answer(&self, error: Error) -> EngineError {
        match error {
            Error::DockerResponseServerError {
                status_code,
                message,
            } => EngineError::Refused {
                status: status_code,
                message,
            },
            other => {
                // Only the innermost cause has details.
                let mut cause: &dyn std::error::Error = &other;
                while let Some(next) = cause.source() {
                    cause = next;
                }
                self.silent(format!("does not answer: {cause}"))
            }
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::VecDeque;
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::UnixListener;

    use super::*;

    /// Behavior of a fake engine for the next request.
    pub(crate) enum Reply {
        /// Answers with this status and body.
        Complete(u16, String),
        /// Disconnects in the middle of its answer.
        Incomplete,
        /// Disconnects without an answer.
        Disconnect,
        /// Never answers.
        None,
    }

    /// Fake engine with prepared answers that records its requests.
    pub(crate) struct FakeEngine {
        pub(crate) engine: Engine,
        pub(crate) asked: Arc<Mutex<Vec<String>>>,
        /// Number of requests for its API versions.
        negotiations: Arc<AtomicU32>,
        _directory: tempfile::TempDir,
    }

    impl FakeEngine {
        pub(crate) fn with_replies(answers: Vec<Reply>) -> Self {
            let mut answers = VecDeque::from(answers);
            Self::answering(move |_| answers.pop_front().expect("unexpected request"))
        }

        /// Starts an engine that answers each request by `answer`, which gets the request line and
        /// the body.
        pub(crate) fn answering(mut answer: impl FnMut(&str) -> Reply + Send + 'static) -> Self {
            let directory = tempfile::tempdir().unwrap();
            let socket = directory.path().join("docker.sock");
            let listener = UnixListener::bind(&socket).unwrap();
            let asked = Arc::new(Mutex::new(Vec::new()));
            let received = Arc::clone(&asked);
            let negotiations = Arc::new(AtomicU32::new(0));
            let negotiated = Arc::clone(&negotiations);
            tokio::spawn(async move {
                let mut kept = Vec::new();
                while let Ok((mut stream, _)) = listener.accept().await {
                    let request = read_request(&mut stream).await;
                    // As Docker 20.10, but it requires the version. Tests see the requests without
                    // it.
                    let answer = match request.split_once(" /v1.41/") {
                        Some((method, rest)) => {
                            let request = format!("{method} /{rest}");
                            let answer = answer(&request);
                            received.lock().push(request);
                            answer
                        }
                        None if request == "GET /version" => {
                            negotiated.fetch_add(1, Ordering::SeqCst);
                            reply(r#"{"ApiVersion":"1.41","MinAPIVersion":"1.12"}"#)
                        }
                        None => error_reply(
                            400,
                            &format!("wrong version in the request line: {request}"),
                        ),
                    };
                    match answer {
                        Reply::Complete(status, body) => {
                            let head = format!(
                                "HTTP/1.1 {status} x\r\nContent-Type: application/json\r\n"
                            );
                            let head = format!(
                                "{head}Connection: close\r\nContent-Length: {}\r\n\r\n",
                                body.len()
                            );
                            stream
                                .write_all(&[head.as_bytes(), body.as_bytes()].concat())
                                .await
                                .unwrap();
                        }
                        Reply::Incomplete => stream
                            .write_all(b"HTTP/1.1 200 x\r\nContent-Length: 99\r\n\r\n{")
                            .await
                            .unwrap(),
                        Reply::Disconnect => drop(stream),
                        Reply::None => kept.push(stream),
                    }
                }
            });
            Self {
                engine: Engine::at(socket),
                asked,
                negotiations,
                _directory: directory,
            }
        }

        pub(crate) fn asked(&self) -> Vec<String> {
            self.asked.lock().clone()
        }
    }

    pub(crate) fn reply(body: &str) -> Reply {
        Reply::Complete(200, body.to_owned())
    }

    pub(crate) fn error_reply(status: u16, message: &str) -> Reply {
        Reply::Complete(
            status,
            serde_json::json!({ "message": message }).to_string(),
        )
    }

    /// Reads a request and returns its first line and body.
    async fn read_request(stream: &mut tokio::net::UnixStream) -> String {
        let mut bytes = Vec::new();
        loop {
            let text = String::from_utf8_lossy(&bytes).into_owned();
            if let Some((head, body)) = text.split_once("\r\n\r\n") {
                let length = head
                    .lines()
                    .find_map(|line| {
                        line.to_ascii_lowercase()
                            .strip_prefix("content-length: ")?
                            .parse()
                            .ok()
                    })
                    .unwrap_or(0);
                if body.len() >= length {
                    let first = head
                        .lines()
                        .next()
                        .unwrap_or_default()
                        .trim_end_matches(" HTTP/1.1");
                    return format!("{first} {body}").trim_end().to_owned();
                }
            }
            let mut part = [0; 4096];
            let read = stream.read(&mut part).await.unwrap();
            assert_ne!(read, 0, "incomplete request");
            bytes.extend_from_slice(&part[..read]);
        }
    }

    #[test]
    fn docker_host_and_contexts_choose_the_socket() {
        let directory = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = directory.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        let socket = |variables: &[(&str, &str)]| {
            let config = ("DOCKER_CONFIG", directory.path().to_str().unwrap());
            let find = |name: &str| {
                variables
                    .iter()
                    .chain([&config])
                    .find(|(known, _)| *known == name)
            };
            socket_from(|name| find(name).map(|(_, value)| value.into()))
                .map_err(|error| error.to_string())
        };
        assert_eq!(
            socket(&[]),
            Ok(DEFAULT_SOCKET.into()),
            "without any setting"
        );
        // Files as `docker context create` and `docker context use` write them.
        let context = |host: &str, name: &str| {
            format!(
                r#"{{"Name":"{name}","Metadata":{{}},"Endpoints":{{"docker":{{"Host":"{host}","SkipTLSVerify":false}}}}}}"#
            )
        };
        write(
            "contexts/meta/1a/meta.json",
            &context("unix:///run/user/1000/docker.sock", "rootless"),
        );
        write(
            "contexts/meta/2b/meta.json",
            &context("ssh://ops@build", "build"),
        );
        write("config.json", r#"{"auths":{},"currentContext":"rootless"}"#);
        assert_eq!(socket(&[]), Ok("/run/user/1000/docker.sock".into()));
        assert_eq!(
            socket(&[("DOCKER_CONTEXT", "default")]),
            Ok(DEFAULT_SOCKET.into())
        );
        assert_eq!(
            socket(&[
                ("DOCKER_HOST", "unix:///a.sock"),
                ("DOCKER_CONTEXT", "build")
            ]),
            Ok("/a.sock".into())
        );
        for (variable, value, address) in [
            ("DOCKER_CONTEXT", "build", "ssh://ops@build"),
            ("DOCKER_CONTEXT", "gone", "not defined"),
            (
                "DOCKER_HOST",
                "tcp://127.0.0.1:2375",
                "tcp://127.0.0.1:2375",
            ),
        ] {
            let error = socket(&[(variable, value)]).unwrap_err();
            assert!(
                error.contains(address) && error.contains("unix socket"),
                "{error}"
            );
        }
    }

    #[test]
    fn rpc_prefixes_are_removed_from_messages() {
        let error_text = "rpc error: code = Unknown desc = rpc error: code = DeadlineExceeded desc = context canceled";
        assert_eq!(words_of(error_text), "context canceled");
        assert_eq!(words_of(" plain words\n"), "plain words");
    }

    #[tokio::test]
    async fn unreachable_engine_gives_no_answer() {
        let gone = Engine::at("/nowhere/docker.sock");
        let error = gone
            .send_request(QUERY_TIMEOUT, async |docker| docker.version().await)
            .await
            .unwrap_err();
        assert!(
            matches!(&error, EngineError::Silent(why) if why.contains("/nowhere/docker.sock")),
            "{error:?}"
        );
        for answer in [Reply::Incomplete, Reply::Disconnect] {
            let fake = FakeEngine::with_replies(vec![answer]);
            let error = fake
                .engine
                .send_request(QUERY_TIMEOUT, async |docker| docker.version().await)
                .await
                .unwrap_err();
            assert!(matches!(error, EngineError::Silent(_)), "{error:?}");
        }
    }

    #[tokio::test]
    async fn version_is_negotiated_once_and_again_after_a_refusal() {
        let too_old = "client version 1.41 is too old. Minimum supported API version is 1.44";
        let fake =
            FakeEngine::with_replies(vec![reply("{}"), error_reply(400, too_old), reply("{}")]);
        let info = || {
            fake.engine
                .send_request(QUERY_TIMEOUT, async |docker| docker.info().await)
        };
        info().await.unwrap();
        assert_eq!(info().await.unwrap_err().to_string(), too_old);
        assert_eq!(fake.negotiations.load(Ordering::SeqCst), 1);
        info().await.unwrap();
        assert_eq!(fake.negotiations.load(Ordering::SeqCst), 2);
    }

    #[tokio::test]
    async fn request_times_out() {
        let fake = FakeEngine::with_replies(vec![Reply::None]);
        let time_limit = Duration::from_millis(50);
        let error = fake
            .engine
            .send_request(time_limit, async |docker| docker.version().await)
            .await
            .unwrap_err();
        assert!(
            matches!(&error, EngineError::Silent(why) if why.contains("did not answer within")),
            "{error:?}"
        );
    }
}
