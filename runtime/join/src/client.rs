//! Client side: a new machine sends a request to a manager.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use kit_model::SwarmPin;
use kit_system::tls;
use rustls::pki_types::ServerName;
use thiserror::Error;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::pin::{MANAGER, PinnedManager};
use super::wire::{Answer, Request, read_answer, write_request};

/// Timeout for the connection. A running manager answers in milliseconds, and there are others to
/// ask.
const CONNECT_WITHIN: Duration = Duration::from_secs(3);

/// Timeout for the answer. The manager lists machines and nodes, and writes the cluster state. It
/// has a shorter timeout of its own.
pub(crate) const ANSWERED_WITHIN: Duration = Duration::from_secs(60);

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
    let stream = connect(manager, from).await?;
    timeout(ANSWERED_WITHIN, exchange(stream, pin, request))
        .await
        .map_err(|_| broken(timed_out(ANSWERED_WITHIN)))?
}

pub(crate) fn broken(why: impl ToString) -> JoinRequestError {
    JoinRequestError::Broken(why.to_string())
}

fn timed_out(limit: Duration) -> String {
    format!("timeout after {} s", limit.as_secs())
}

pub(crate) async fn connect(
    manager: SocketAddr,
    from: Option<IpAddr>,
) -> Result<TcpStream, JoinRequestError> {
    timeout(CONNECT_WITHIN, open_socket(manager, from))
        .await
        .map_err(|_| JoinRequestError::Unreachable(timed_out(CONNECT_WITHIN)))?
        .map_err(|error| JoinRequestError::Unreachable(error.to_string()))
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

async fn exchange(
    stream: TcpStream,
    pin: &SwarmPin,
    request: &Request,
) -> Result<Answer, JoinRequestError> {
    let config = tls::client(PinnedManager { pin: pin.clone() })
        .map_err(broken)?
        .with_no_client_auth();
    let mut stream = handshake(stream, config).await?;
    write_request(&mut stream, request).await.map_err(broken)?;
    read_answer(&mut stream).await.map_err(broken)
}

pub(crate) async fn handshake(
    stream: TcpStream,
    config: rustls::ClientConfig,
) -> Result<tokio_rustls::client::TlsStream<TcpStream>, JoinRequestError> {
    let name = ServerName::try_from(MANAGER).map_err(broken)?;
    TlsConnector::from(Arc::new(config))
        .connect(name, stream)
        .await
        .map_err(|error| {
            match error
                .get_ref()
                .and_then(|error| error.downcast_ref::<rustls::Error>())
            {
                Some(rustls::Error::InvalidCertificate(why)) => {
                    JoinRequestError::NoManager(why.to_string())
                }
                _ => broken(error),
            }
        })
}
