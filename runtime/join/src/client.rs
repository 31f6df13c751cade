//! Client side: a new machine sends a request to a manager.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use kit_model::SwarmPin;
use kit_system::tls;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::pin::{MANAGER, PinnedManager};
use super::wire::{Answer, MAX_ANSWER_BYTES, Request, read, write};

/// Timeout for the connection. A running manager answers in milliseconds, and there are others to
/// ask.
const CONNECT_WITHIN: Duration = Duration::from_secs(3);

/// Timeout for the answer. The manager lists machines and nodes, and writes the cluster state. It
/// has a shorter timeout of its own.
const ANSWERED_WITHIN: Duration = Duration::from_secs(60);

/// Reason why there is no answer.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum JoinRequestError {
    /// The certificate of this node cannot be used.
    #[error("cannot read the certificate of this node: {0}")]
    NoCertificate(String),
    /// The connection failed.
    #[error("cannot connect: {0}")]
    Unreachable(String),
    /// The server did not prove that it is a manager of the Swarm. It got no data.
    #[error("not a manager of this Swarm: {0}")]
    NoManager(String),
    /// The server gives no ticket for the voucher.
    #[error("{0}")]
    VoucherRefused(String),
    /// The connection ended, or the answer is invalid.
    #[error("no valid answer: {0}")]
    Broken(String),
}

/// Sends one request to the manager at `manager`, from the address `from` if that is set. The
/// manager must first prove that it belongs to the Swarm of `pin`.
pub async fn ask(
    manager: SocketAddr,
    from: Option<IpAddr>,
    pin: &SwarmPin,
    request: &Request,
) -> Result<Answer, JoinRequestError> {
    let config = tls::client(PinnedManager { pin: pin.clone() }).map_err(broken)?;
    exchange(
        manager,
        from,
        config.with_no_client_auth(),
        request,
        MAX_ANSWER_BYTES,
    )
    .await
}

/// Sends one request, and reads an answer of at most `max_bytes`.
pub(crate) async fn exchange<T: DeserializeOwned>(
    manager: SocketAddr,
    from: Option<IpAddr>,
    config: ClientConfig,
    request: &impl Serialize,
    max_bytes: usize,
) -> Result<T, JoinRequestError> {
    Ok(open(manager, from, config, request, max_bytes).await?.0)
}

/// Like [`exchange`], and keeps the connection.
pub(crate) async fn open<T: DeserializeOwned>(
    manager: SocketAddr,
    from: Option<IpAddr>,
    config: ClientConfig,
    request: &impl Serialize,
    max_bytes: usize,
) -> Result<(T, TlsStream<TcpStream>), JoinRequestError> {
    let stream = timeout(CONNECT_WITHIN, open_socket(manager, from))
        .await
        .map_err(|_| JoinRequestError::Unreachable(timed_out(CONNECT_WITHIN)))?
        .map_err(|error| JoinRequestError::Unreachable(error.to_string()))?;
    let answer = async {
        let name = ServerName::try_from(MANAGER).map_err(broken)?;
        let handshake = TlsConnector::from(Arc::new(config)).connect(name, stream);
        let mut stream = handshake.await.map_err(handshake_error)?;
        write(&mut stream, request).await.map_err(broken)?;
        Ok((read(&mut stream, max_bytes).await.map_err(broken)?, stream))
    };
    timeout(ANSWERED_WITHIN, answer)
        .await
        .map_err(|_| broken(timed_out(ANSWERED_WITHIN)))?
}

pub(crate) fn broken(why: impl ToString) -> JoinRequestError {
    JoinRequestError::Broken(why.to_string())
}

fn timed_out(limit: Duration) -> String {
    format!("timeout after {} s", limit.as_secs())
}

async fn open_socket(manager: SocketAddr, from: Option<IpAddr>) -> io::Result<TcpStream> {
    let socket = if manager.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }?;
    if let Some(from) = from {
        socket.bind(SocketAddr::new(from, 0))?;
    }
    socket.connect(manager).await
}

fn handshake_error(error: io::Error) -> JoinRequestError {
    match error.get_ref().and_then(|error| error.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(why)) => {
            JoinRequestError::NoManager(why.to_string())
        }
        _ => broken(error),
    }
}
