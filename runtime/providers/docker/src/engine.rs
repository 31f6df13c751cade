//! Client of the Docker Engine: requests with a timeout, and errors for the operator.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bollard::errors::Error;
use bollard::models::{ContainerInspectResponse, ContainerSummary, Network, Volume};
use bollard::query_parameters::{
    InspectContainerOptions, ListContainersOptionsBuilder, ListNetworksOptionsBuilder,
    ListVolumesOptionsBuilder,
};
use bollard::{API_DEFAULT_VERSION, Docker};
use kit_model::{
    CallError, ClusterUid, DockerApiVersion, ErrorClass, MachineId, Outcome, ProviderError,
};

use crate::labels;

/// Timeout of one request. Docker waits ten seconds for the processes of a container that it stops.
const REQUEST_SECONDS: u64 = 25;

/// Length of a container's short ID, as in `docker ps`.
const ID_CHARACTERS: usize = 12;

/// Client of a Docker Engine.
#[derive(Debug, Clone)]
pub(crate) struct Engine {
    socket: PathBuf,
    /// The negotiated version of its API, until it refuses that.
    api_version: Arc<Mutex<Option<DockerApiVersion>>>,
}

/// Error of a request.
#[derive(Debug)]
pub(crate) enum EngineError {
    /// Nothing listens at the socket, or no API version was agreed on, so the request had no
    /// effect.
    Unreachable(String),
    /// Docker answered with this HTTP status and message.
    Answered(u16, String),
    /// No answer, or an unreadable one. The request may have had an effect.
    Silent(String),
}

impl Engine {
    pub(crate) fn at(socket: PathBuf) -> Self {
        Self {
            socket,
            api_version: Arc::default(),
        }
    }

    pub(crate) fn socket(&self) -> &Path {
        &self.socket
    }

    /// Returns a connection for one request. It opens with the request. Before the first one, asks
    /// Docker for the versions of its API.
    pub(crate) async fn connect(&self) -> Result<Docker, EngineError> {
        let known = *self.known_version();
        if known.is_some() {
            return self.connect_with_version(known);
        }
        let served =
            self.connect_with_version(None)?
                .version()
                .await
                .map_err(|error| match self.error(error) {
                    EngineError::Silent(why) => EngineError::Unreachable(why),
                    error => error,
                })?;
        let version = DockerApiVersion::negotiate(
            served.api_version.as_deref(),
            served.min_api_version.as_deref(),
        );
        if version.is_none() {
            return Err(EngineError::Unreachable(format!(
                "Docker at {} names no API version",
                self.socket.display()
            )));
        }
        *self.known_version() = version;
        self.connect_with_version(version)
    }

    fn known_version(&self) -> MutexGuard<'_, Option<DockerApiVersion>> {
        self.api_version
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn connect_with_version(
        &self,
        version: Option<DockerApiVersion>,
    ) -> Result<Docker, EngineError> {
        let path = self.socket.to_string_lossy();
        let docker = Docker::connect_with_unix(&path, REQUEST_SECONDS, API_DEFAULT_VERSION);
        // Bollard 0.21 drops the version that it is given.
        Ok(docker
            .map_err(|error| self.error(error))?
            .with_request_modifier(move |mut request| {
                if let Ok(uri) =
                    DockerApiVersion::set_in_url(version, &request.uri().to_string()).parse()
                {
                    *request.uri_mut() = uri;
                }
                request
            }))
    }

    /// Converts an error of the client library.
    pub(crate) fn error(&self, error: Error) -> EngineError {
        let socket = self.socket.display();
        let unreachable = |why: &str| {
            EngineError::Unreachable(match why {
                why if why.contains("ermission denied") => format!(
                    "no permission to use Docker's socket {socket}. Add your user to the group `docker`, or run kitc as root"
                ),
                why => format!(
                    "cannot connect to {socket}: {why}. Start Docker, or check DOCKER_HOST and the Docker context"
                ),
            })
        };
        match error {
            Error::DockerResponseServerError {
                status_code,
                message,
            } if DockerApiVersion::is_refusal(status_code, &message) => {
                // The request had no effect, and the next one negotiates again.
                *self.known_version() = None;
                EngineError::Unreachable(format!(
                    "Docker at {socket} has changed its API versions: {message}"
                ))
            }
            Error::DockerResponseServerError {
                status_code,
                message,
            } => EngineError::Answered(status_code, message),
            Error::SocketNotFoundError(_) => unreachable("no such socket"),
            Error::HyperLegacyError { err } if err.is_connect() => unreachable(&root_of(&err)),
            Error::RequestTimeoutError => EngineError::Silent(format!(
                "Docker at {socket} did not answer within {REQUEST_SECONDS} s"
            )),
            other => EngineError::Silent(format!(
                "Docker at {socket} did not answer: {}",
                root_of(&other)
            )),
        }
    }

    /// Returns all containers. Those outside the cluster may use a member's IP address.
    pub(crate) async fn containers(&self) -> Result<Vec<ContainerSummary>, EngineError> {
        let options = ListContainersOptionsBuilder::new().all(true).build();
        self.connect()
            .await?
            .list_containers(Some(options))
            .await
            .map_err(|error| self.error(error))
    }

    /// Returns the volumes with the cluster's label, including records.
    pub(crate) async fn volumes(&self, uid: &ClusterUid) -> Result<Vec<Volume>, EngineError> {
        let filters = labels::filter(labels::UID, uid.as_str());
        let options = ListVolumesOptionsBuilder::new().filters(&filters).build();
        let answer = self
            .connect()
            .await?
            .list_volumes(Some(options))
            .await
            .map_err(|error| self.error(error))?;
        Ok(answer.volumes.unwrap_or_default())
    }

    /// Returns the networks with the cluster's label.
    pub(crate) async fn networks(&self, uid: &ClusterUid) -> Result<Vec<Network>, EngineError> {
        let filters = labels::filter(labels::UID, uid.as_str());
        let options = ListNetworksOptionsBuilder::new().filters(&filters).build();
        self.connect()
            .await?
            .list_networks(Some(options))
            .await
            .map_err(|error| self.error(error))
    }

    /// Returns the volume with this name.
    pub(crate) async fn volume(&self, name: &str) -> Result<Option<Volume>, EngineError> {
        found(
            self.connect()
                .await?
                .inspect_volume(name)
                .await
                .map_err(|error| self.error(error)),
        )
    }

    /// Returns the container with this name or ID.
    pub(crate) async fn container(
        &self,
        name: &str,
    ) -> Result<Option<ContainerInspectResponse>, EngineError> {
        let answer = self
            .connect()
            .await?
            .inspect_container(name, None::<InspectContainerOptions>)
            .await;
        found(answer.map_err(|error| self.error(error)))
    }
}

/// Converts the error 404 to none.
fn found<T>(answer: Result<T, EngineError>) -> Result<Option<T>, EngineError> {
    match answer {
        Ok(found) => Ok(Some(found)),
        Err(EngineError::Answered(404, _)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the first cause. The errors above it only say that a request failed.
fn root_of(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}

/// Returns the short ID of a container.
pub(crate) fn machine_id(id: Option<&str>) -> MachineId {
    let id = id.unwrap_or_default();
    MachineId::from(id.get(..ID_CHARACTERS).unwrap_or(id))
}

impl EngineError {
    /// True if an IP address is in use. Only the message of the error shows that.
    pub(crate) fn is_address_in_use(&self) -> bool {
        matches!(self, Self::Answered(_, message) if message.to_ascii_lowercase().contains("address already in use"))
    }

    /// Converts to the error of a request that only reads.
    pub(crate) fn into_provider(self) -> ProviderError {
        match self {
            Self::Unreachable(message) => failed("Docker", message),
            Self::Answered(status, message) => failed(
                "EngineRefused",
                format!("Docker answered with status {status}: {message}"),
            ),
            Self::Silent(message) => failed("EngineSilent", message),
        }
    }

    /// Converts to the outcome of a call.
    pub(crate) fn into_outcome(self) -> Outcome {
        match self {
            Self::Unreachable(message) => {
                Outcome::Refused(refusal(ErrorClass::NotYet, "Docker", message))
            }
            Self::Answered(429 | 503, message) => {
                Outcome::Refused(refusal(ErrorClass::Throttled, "EngineBusy", message))
            }
            Self::Answered(409, message) => {
                Outcome::Refused(refusal(ErrorClass::Conflict, "Conflict", message))
            }
            Self::Answered(status @ 400..=499, message) => Outcome::Refused(refusal(
                ErrorClass::Fatal,
                "EngineRefused",
                format!("Docker answered with status {status}: {message}"),
            )),
            // Docker failed during the request, which may have had an effect.
            Self::Answered(status, message) => {
                Outcome::Unknown(format!("Docker failed with status {status}: {message}"))
            }
            Self::Silent(message) => Outcome::Unknown(message),
        }
    }
}

pub(crate) fn failed(code: &str, message: impl Into<String>) -> ProviderError {
    ProviderError::new(code, message)
}

pub(crate) fn refusal(class: ErrorClass, code: &str, message: impl Into<String>) -> CallError {
    CallError {
        class,
        code: code.to_owned(),
        message: message.into(),
    }
}

pub(crate) fn refused(class: ErrorClass, code: &str, message: impl Into<String>) -> Outcome {
    Outcome::Refused(refusal(class, code, message))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::os::unix::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn request_line_has_the_negotiated_version() {
        let directory = tempfile::tempdir().unwrap();
        let engine = Engine::at(directory.path().join("docker.sock"));
        let listener = UnixListener::bind(engine.socket()).unwrap();
        let answer = move |body: &str| {
            let (mut stream, _) = listener.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let mut head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            write!(
                stream,
                "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            )
            .unwrap();
            head.remove(0)
        };
        let docker =
            std::thread::spawn(move || [r#"{"ApiVersion":"1.45"}"#, "{}", "{}"].map(answer));
        engine.container("a").await.unwrap();
        engine.container("b").await.unwrap();
        assert_eq!(
            docker.join().unwrap(),
            [
                "GET /version HTTP/1.1",
                "GET /v1.45/containers/a/json HTTP/1.1",
                "GET /v1.45/containers/b/json HTTP/1.1"
            ]
        );
    }
}
