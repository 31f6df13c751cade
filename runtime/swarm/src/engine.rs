//! Client of a Docker Engine at a unix socket. Each request is sent once and has a timeout.

use std::ffi::OsString;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bollard::errors::Error;
use bollard::models::SystemInfo;
use bollard::{API_DEFAULT_VERSION, ClientVersion, Docker};
use http_body_util::{BodyExt as _, Full};
use hyper::Request;
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use kit_graph::SecretText;
use kit_model::{DockerApiVersion, StoreError};
use kit_system::{AnyError, root_cause, slow};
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
    pub(crate) connect_time: Duration,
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

    pub(crate) fn is_conflict(&self) -> bool {
        matches!(self, Self::Refused { status: 409, .. })
    }
}

impl From<EngineError> for StoreError {
    fn from(error: EngineError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

/// Returns the answer about the object `name`. None if Docker answered that it does not exist. A
/// 404 for an unknown URL does not count.
pub(crate) fn if_exists<T>(
    name: &str,
    answer: Result<T, EngineError>,
) -> Result<Option<T>, EngineError> {
    match answer {
        Err(EngineError::Refused {
            status: 404,
            message,
        }) if message.contains(name) => Ok(None),
        answer => answer.map(Some),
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
    // Bollard also decides by this version how the output of a command is framed.
    if let Some(version) = version {
        let version = ClientVersion {
            major_version: version.major,
            minor_version: version.minor,
        };
        return Docker::connect_with_unix(&path, timeout_s, &version);
    }
    // Bollard 0.22 takes a socket's path only together with a version.
    let docker = Docker::connect_with_unix(&path, timeout_s, API_DEFAULT_VERSION)?;
    Ok(docker.with_request_modifier(|mut request| {
        if let Ok(uri) = DockerApiVersion::set_in_url(None, &request.uri().to_string()).parse() {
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
        self.send_with_version(Some(version), time_limit, question)
            .await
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
        self.send_json_within(CALL_TIMEOUT, path, body).await
    }

    /// [`Self::send_json`] with another time limit.
    pub(crate) async fn send_json_within(
        &self,
        time_limit: Duration,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, EngineError> {
        let bytes = self.send_raw(time_limit, path, body, None).await?;
        // The update of a node has no body.
        if bytes.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&bytes)
            .map_err(|error| self.silent(format!("does not answer: {error}")))
    }

    /// Returns the whole body of an answer. `login` is for a registry.
    pub(crate) async fn send_raw(
        &self,
        time_limit: Duration,
        path: &str,
        body: Option<&Value>,
        login: Option<&SecretText>,
    ) -> Result<Bytes, EngineError> {
        let version = self.negotiate_version(time_limit).await?;
        let exchange = async {
            let url = DockerApiVersion::set_in_url(Some(version), &format!("http://docker{path}"));
            let mut request = Request::builder();
            if let Some(login) = login {
                request = request.header("X-Registry-Auth", login.expose());
            }
            let request = request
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
            if status.is_success() {
                return Ok(Ok(bytes));
            }
            let refusal = if bytes.is_empty() {
                Value::Null
            } else {
                serde_json::from_slice(&bytes)?
            };
            Ok::<_, AnyError>(Err(EngineError::Refused {
                status: status.as_u16(),
                message: refusal["message"].as_str().unwrap_or_default().to_owned(),
            }))
        };
        self.in_time(time_limit, async {
            match exchange.await {
                Ok(answer) => answer,
                Err(error) => Err(self.silent(format!("does not answer: {error}"))),
            }
        })
        .await
    }

    /// Returns an object of a `collection`, such as `services`, if it exists.
    pub(crate) async fn inspect(
        &self,
        collection: &str,
        name: &str,
    ) -> Result<Option<Value>, EngineError> {
        if_exists(
            name,
            self.send_json(&format!("/{collection}/{name}"), None).await,
        )
    }

    /// Writes the `Spec` of an object from [`Self::inspect`], if it still has its version.
    pub(crate) async fn update(&self, collection: &str, object: &Value) -> Result<(), EngineError> {
        let id = object["ID"].as_str().unwrap_or_default();
        let path = format!(
            "/{collection}/{id}/update?version={}",
            object["Version"]["Index"]
        );
        self.send_json(&path, Some(&object["Spec"])).await.map(drop)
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
        let answer = question(docker);
        self.in_time(time_limit, async {
            answer.await.map_err(|error| self.no_answer(error))
        })
        .await
    }

    /// Waits for the answer to a request.
    pub(crate) async fn in_time<T>(
        &self,
        time_limit: Duration,
        answer: impl Future<Output = Result<T, EngineError>>,
    ) -> Result<T, EngineError> {
        let patience = if self.is_patient {
            PATIENCE
        } else {
            Duration::ZERO
        };
        let time_limit = time_limit + self.connect_time.max(patience);
        let answer = timeout(time_limit, answer);
        let answer = match self.is_patient {
            true => slow::noticed(&format!("Docker at {}", self.place), time_limit, answer).await,
            false => answer.await,
        };
        let answer = answer.map_err(|_| {
            self.silent(format!("did not answer within {} s", time_limit.as_secs()))
        })?;
        if let Err(EngineError::Refused { status, message }) = &answer
            && DockerApiVersion::is_refusal(*status, message)
        {
            *self.api_version.lock() = None;
        }
        answer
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
            // Only the innermost cause has details.
            other => self.silent(format!("does not answer: {}", root_cause(&other))),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
