//! Client of the service supervisor, for machines on which `kitc` is the first process. Requests
//! and answers are lines of JSON.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use kit_swarm::EngineService;
use kit_system::AnyError;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::{ENGINE, Service, ServiceError, Services};

/// Timeout of a request. Stopping a service takes half a minute, until its processes are killed.
const TIME_LIMIT: Duration = Duration::from_secs(90);

/// Maximum size of a line, in bytes.
const MAX_LINE_BYTES: u64 = 64 << 10;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "verb")]
pub(super) enum Request {
    /// Starts a service.
    Start { service: String },
    /// Stops a service.
    Stop { service: String },
    /// Runs a service with this command.
    Keep {
        service: String,
        command: Vec<String>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "answer")]
pub(super) enum Answer {
    Done { changed: bool },
    Failed { why: String },
}

/// Client of the supervisor at a socket.
#[derive(Debug)]
pub(super) struct Supervised {
    socket: PathBuf,
}

impl Supervised {
    pub(super) fn at(socket: impl Into<PathBuf>) -> Self {
        Self {
            socket: socket.into(),
        }
    }

    async fn send_request(&self, request: &Request) -> Result<bool, ServiceError> {
        let exchange = async {
            let mut stream = UnixStream::connect(&self.socket).await?;
            write_line(&mut stream, request).await?;
            timeout(TIME_LIMIT, read_line(&mut stream)).await?
        };
        let unreachable = |error| ServiceError::SupervisorUnreachable(self.socket.clone(), error);
        match exchange.await.map_err(unreachable)? {
            Answer::Done { changed } => Ok(changed),
            Answer::Failed { why } => Err(ServiceError::SupervisorRefused(why)),
        }
    }
}

pub(super) async fn read_line<T: for<'a> Deserialize<'a>>(
    stream: &mut UnixStream,
) -> io::Result<T> {
    let mut line = Vec::new();
    BufReader::new(stream.take(MAX_LINE_BYTES))
        .read_until(b'\n', &mut line)
        .await?;
    Ok(serde_json::from_slice(&line)?)
}

pub(super) async fn write_line(stream: &mut UnixStream, what: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(what)?;
    line.push(b'\n');
    stream.write_all(&line).await
}

#[async_trait]
impl EngineService for Supervised {
    async fn stop(&self) -> Result<(), AnyError> {
        self.send_request(&Request::Stop {
            service: ENGINE.to_owned(),
        })
        .await?;
        Ok(())
    }

    async fn start(&self) -> Result<(), AnyError> {
        self.send_request(&Request::Start {
            service: ENGINE.to_owned(),
        })
        .await?;
        Ok(())
    }
}

#[async_trait]
impl Services for Supervised {
    async fn keep_running(&self, service: &Service) -> Result<bool, ServiceError> {
        let (service, command) = (service.name.to_owned(), service.command.clone());
        self.send_request(&Request::Keep { service, command }).await
    }

    async fn install_boot_service(
        &self,
        _: &Service,
        _: super::Storage,
    ) -> Result<Option<bool>, ServiceError> {
        // The supervisor boots the machine itself, and starts Docker only on request.
        Ok(None)
    }

    fn engine_log(&self) -> &'static str {
        "`docker logs` of this machine's container"
    }
}
