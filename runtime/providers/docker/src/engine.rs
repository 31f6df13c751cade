//! Client of the Docker Engine: requests with a timeout, and errors for the operator.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use bollard::Docker;
use bollard::errors::Error;
use kit_model::{ClusterUid, DockerApiVersion, ErrorClass};
use kit_provider::{CloudError, labels};
use kit_swarm::docker_client;
use kit_system::root_cause;
use parking_lot::Mutex;

/// Timeout of one request. Docker waits ten seconds for the processes of a container that it stops.
const REQUEST_SECONDS: u64 = 25;

/// Client of a Docker Engine.
#[derive(Debug)]
pub(crate) struct Engine {
    socket: PathBuf,
    /// The negotiated version of its API, until it refuses that.
    api_version: Mutex<Option<DockerApiVersion>>,
}

/// Error of a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EngineError {
    /// Nothing listens at the socket, or no API version was agreed on, so the request had no
    /// effect.
    #[error("{0}")]
    Unreachable(String),
    /// Docker answered with this HTTP status and message.
    #[error("Docker answered with status {0}: {1}")]
    Answered(u16, String),
    /// No answer, or an unreadable one. The request may have had an effect.
    #[error("{0}")]
    Silent(String),
}

impl Engine {
    pub(crate) fn at(socket: PathBuf) -> Self {
        Self {
            socket,
            api_version: Mutex::default(),
        }
    }

    pub(crate) fn socket(&self) -> &Path {
        &self.socket
    }

    /// Returns a connection for one request. It opens with the request. Before the first one, asks
    /// Docker for the versions of its API.
    pub(crate) async fn connect(&self) -> Result<Docker, EngineError> {
        let known = *self.api_version.lock();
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
        *self.api_version.lock() = version;
        self.connect_with_version(version)
    }

    fn connect_with_version(
        &self,
        version: Option<DockerApiVersion>,
    ) -> Result<Docker, EngineError> {
        self.result(docker_client(&self.socket, REQUEST_SECONDS, version))
    }

    /// Converts the error of an answer.
    pub(crate) fn result<T>(&self, answer: Result<T, Error>) -> Result<T, EngineError> {
        answer.map_err(|error| self.error(error))
    }

    /// Like [`Self::result`], but converts the error 404 to none.
    pub(crate) fn found<T>(&self, answer: Result<T, Error>) -> Result<Option<T>, EngineError> {
        match self.result(answer) {
            Err(EngineError::Answered(404, _)) => Ok(None),
            result => result.map(Some),
        }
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
                *self.api_version.lock() = None;
                EngineError::Unreachable(format!(
                    "Docker at {socket} has changed its API versions: {message}"
                ))
            }
            Error::DockerResponseServerError {
                status_code,
                message,
            } => EngineError::Answered(status_code, message),
            Error::SocketNotFoundError(_) => unreachable("no such socket"),
            Error::HyperLegacyError { err } if err.is_connect() => {
                unreachable(&root_cause(&err).to_string())
            }
            Error::RequestTimeoutError => EngineError::Silent(format!(
                "Docker at {socket} did not answer within {REQUEST_SECONDS} s"
            )),
            other => EngineError::Silent(format!(
                "Docker at {socket} did not answer: {}",
                root_cause(&other)
            )),
        }
    }
}

/// Returns the filter for everything of a cluster.
pub(crate) fn of_cluster(uid: &ClusterUid) -> HashMap<&'static str, Vec<String>> {
    [("label", vec![format!("{}={uid}", labels::UID)])].into()
}

impl From<EngineError> for CloudError {
    fn from(error: EngineError) -> Self {
        let (class, code) = match error {
            EngineError::Unreachable(_) => return Self::Unreachable(error.into()),
            EngineError::Answered(404, message) => return Self::NotFound(message),
            EngineError::Answered(429 | 503, _) => (ErrorClass::Throttled, "EngineBusy"),
            EngineError::Answered(409, _) => (ErrorClass::Conflict, "Conflict"),
            EngineError::Answered(400..=499, _) => (ErrorClass::Fatal, "EngineRefused"),
            // Docker failed during the request, which may have had an effect.
            EngineError::Answered(..) | EngineError::Silent(_) => return Self::unknown(error),
        };
        Self::refused(class, code, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::os::unix::net::UnixListener;

    use super::*;

    const VOLUME: &str = r#"{"Name":"a","Driver":"local","Mountpoint":"/a","Labels":{},"Scope":"local","Options":{}}"#;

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
            std::thread::spawn(move || [r#"{"ApiVersion":"1.45"}"#, VOLUME, VOLUME].map(answer));
        engine.claim("a").await.unwrap();
        engine.claim("b").await.unwrap();
        assert_eq!(
            docker.join().unwrap(),
            [
                "GET /version HTTP/1.1",
                "GET /v1.45/volumes/kit-anchor-a HTTP/1.1",
                "GET /v1.45/volumes/kit-anchor-b HTTP/1.1"
            ]
        );
    }
}
