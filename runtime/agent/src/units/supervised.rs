//! Client of the supervisor, for machines on which `kitc` is the first process. Requests
//! and answers are lines of JSON.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use kit_swarm::EngineUnit;
use kit_system::AnyError;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::{ENGINE, InitSystem, Unit, UnitError};

/// Timeout of a request. Stopping a unit takes half a minute, until its processes are killed.
const TIME_LIMIT: Duration = Duration::from_secs(90);

/// Maximum size of a line, in bytes.
const MAX_LINE_BYTES: u64 = 64 << 10;

/// A request. After `kitc upgrade`, the supervisor is still the former program, so the keys stay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "verb")]
pub(super) enum Request {
    /// Starts a unit.
    Start {
        #[serde(rename = "service")]
        unit: String,
    },
    /// Stops a unit.
    Stop {
        #[serde(rename = "service")]
        unit: String,
    },
    /// Runs a unit with this command.
    Keep {
        #[serde(rename = "service")]
        unit: String,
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

    async fn send_request(&self, request: &Request) -> Result<bool, UnitError> {
        let exchange = async {
            let mut stream = UnixStream::connect(&self.socket).await?;
            write_line(&mut stream, request).await?;
            timeout(TIME_LIMIT, read_line(&mut stream)).await?
        };
        let unreachable = |error| UnitError::SupervisorUnreachable(self.socket.clone(), error);
        match exchange.await.map_err(unreachable)? {
            Answer::Done { changed } => Ok(changed),
            Answer::Failed { why } => Err(UnitError::SupervisorRefused(why)),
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
impl EngineUnit for Supervised {
    async fn stop(&self) -> Result<(), AnyError> {
        self.send_request(&Request::Stop {
            unit: ENGINE.to_owned(),
        })
        .await?;
        Ok(())
    }

    async fn start(&self) -> Result<(), AnyError> {
        self.send_request(&Request::Start {
            unit: ENGINE.to_owned(),
        })
        .await?;
        Ok(())
    }
}

#[async_trait]
impl InitSystem for Supervised {
    async fn keep_running(&self, unit: &Unit) -> Result<bool, UnitError> {
        let (unit, command) = (unit.name.to_owned(), unit.command.clone());
        self.send_request(&Request::Keep { unit, command }).await
    }

    async fn install_boot_unit(
        &self,
        _: &Unit,
        _: super::Storage,
    ) -> Result<Option<bool>, UnitError> {
        // The supervisor boots the machine itself, and starts Docker only on request.
        Ok(None)
    }

    fn engine_log(&self) -> &'static str {
        "`docker logs` of this machine's container"
    }
}
