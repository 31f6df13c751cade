//! Proxy to the Docker Engine inside a machine's container: a unix socket of this process.
//! `docker exec` carries each connection, so nothing listens on a network.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bollard::container::LogOutput;
use bollard::exec::{CreateExecOptions, StartExecResults};
use futures_util::StreamExt as _;
use kit_model::{Address, MachineId};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::engine::EngineError;
use crate::provider::{DockerProvider, MachineStatus};

/// Command that carries a connection inside the machine. It is part of Docker; `docker -H ssh://…`
/// runs it, too.
const CARRIER: [&str; 3] = ["docker", "system", "dial-stdio"];

/// Maximum number of simultaneous connections. A controller sends ten requests at once, an operator
/// fewer.
const MAX_CONNECTIONS: usize = 16;

/// Time for the rest of an answer after the request has ended.
const LAST_WORDS: Duration = Duration::from_secs(5);

/// Maximum size of the error output that is read.
const MAX_WORDS_BYTES: usize = 1024;

/// Size of the buffer.
const PIECE_BYTES: usize = 16 * 1024;

/// Socket at which the Docker Engine of a member's machine answers, until this is dropped.
#[derive(Debug)]
pub struct EngineProxy {
    socket: PathBuf,
    listening: JoinHandle<()>,
}

impl EngineProxy {
    /// Opens a socket in `directory`, which only its owner may enter. Each connection looks up the
    /// member's current machine.
    ///
    /// # Errors
    /// If the socket cannot be created.
    pub fn open(
        provider: &Arc<DockerProvider>,
        cluster: &str,
        member: &Address,
        directory: &Path,
        number: usize,
    ) -> io::Result<Self> {
        // Short: the path of a socket may have 107 bytes, and the name of a member may be longer.
        let socket = directory.join(number.to_string());
        let listener = UnixListener::bind(&socket)?;
        let (provider, cluster, member) =
            (Arc::clone(provider), cluster.to_owned(), member.clone());
        let listening = tokio::spawn(async move {
            let room = Arc::new(Semaphore::new(MAX_CONNECTIONS));
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(place) = Arc::clone(&room).acquire_owned().await else {
                    return;
                };
                let (provider, cluster, member) =
                    (Arc::clone(&provider), cluster.clone(), member.clone());
                tokio::spawn(async move {
                    // The client sees that the connection ends. The state of the machine is
                    // requested separately.
                    let _ = carry(&provider, &cluster, &member, stream).await;
                    drop(place);
                });
            }
        });
        Ok(Self { socket, listening })
    }

    /// True if it no longer accepts connections, because its event loop has ended.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.listening.is_finished()
    }

    /// Returns the path of the socket.
    #[must_use]
    pub fn socket(&self) -> &Path {
        &self.socket
    }
}

impl Drop for EngineProxy {
    fn drop(&mut self) {
        self.listening.abort();
        // Its directory is deleted, too.
        let _ = std::fs::remove_file(&self.socket);
    }
}

async fn carry(
    provider: &DockerProvider,
    cluster: &str,
    member: &Address,
    mut stream: UnixStream,
) -> Result<(), EngineError> {
    let MachineStatus::Running { machine, .. } = provider.machine_status(cluster, member).await?
    else {
        return Ok(());
    };
    let (mut output, mut input) = carrier(provider, &machine).await?;
    let (mut from_client, mut to_client) = stream.split();
    let asks = async {
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            match from_client.read(&mut piece).await {
                Ok(0) | Err(_) => break,
                Ok(bytes) => match piece.get(..bytes) {
                    Some(bytes)
                        if input.write_all(bytes).await.is_ok() && input.flush().await.is_ok() => {}
                    _ => break,
                },
            }
        }
        let _ = input.shutdown().await;
    };
    let answers = async {
        let mut answered = false;
        let mut words = Vec::new();
        while let Some(Ok(piece)) = output.next().await {
            match piece {
                LogOutput::StdOut { message } => {
                    answered = true;
                    if to_client.write_all(&message).await.is_err() {
                        break;
                    }
                }
                LogOutput::StdErr { message } if words.len() < MAX_WORDS_BYTES => {
                    words.extend_from_slice(&message)
                }
                _ => {}
            }
        }
        if !answered {
            let _ = to_client.write_all(&no_answer(&words)).await;
        }
        let _ = to_client.shutdown().await;
    };
    tokio::pin!(asks, answers);
    tokio::select! {
        () = &mut answers => {}
        () = &mut asks => {
            let _ = tokio::time::timeout(LAST_WORDS, answers).await;
        }
    }
    Ok(())
}

/// Returns an error in the format of the Docker API, for a connection that the machine did not
/// carry.
fn no_answer(words: &[u8]) -> Vec<u8> {
    let words = String::from_utf8_lossy(words);
    let words = words
        .lines()
        .map(str::trim)
        .find(|line| !line.is_empty())
        .unwrap_or("no output");
    let body = serde_json::json!({ "message": format!("cannot connect to Docker inside the machine: {words}") });
    let body = body.to_string();
    let length = body.len();
    format!("HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}")
        .into_bytes()
}

type ProxyTarget = (
    std::pin::Pin<
        Box<dyn futures_util::Stream<Item = Result<LogOutput, bollard::errors::Error>> + Send>,
    >,
    std::pin::Pin<Box<dyn tokio::io::AsyncWrite + Send>>,
);

async fn carrier(
    provider: &DockerProvider,
    machine: &MachineId,
) -> Result<ProxyTarget, EngineError> {
    let engine = provider.engine();
    let options = CreateExecOptions {
        attach_stdin: Some(true),
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        cmd: Some(CARRIER.to_vec()),
        ..CreateExecOptions::default()
    };
    let exec = engine
        .connect()
        .await?
        .create_exec(machine.as_str(), options)
        .await
        .map_err(|error| engine.error(error))?;
    match engine
        .connect()
        .await?
        .start_exec(&exec.id, None)
        .await
        .map_err(|error| engine.error(error))?
    {
        StartExecResults::Attached { output, input } => Ok((output, input)),
        StartExecResults::Detached => Err(EngineError::Silent(
            "Docker did not attach to the command in the machine".to_owned(),
        )),
    }
}
