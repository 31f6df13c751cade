//! Server side: a manager answers requests, with limits.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit_system::limiter::{Limiter, Limits, Place, Stage, accept};
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::server::NoServerSessionStorage;
use rustls::version::TLS13;
use serde::Serialize;
use thiserror::Error;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;

use super::certificate::{CertificateError, KnownCas, NodeCertificate};
use super::node::{NodeAnswer, NodeIdentity, NodeRequest, client_verifier};
use super::program;
use super::relay::Relay;
use super::wire::{Answer, ReadError, Request, read, read_request, write};

/// Open connections, except downloads. Both together get half of the usual limit of file
/// descriptors. An address has enough for a handshake to end while other processes connect.
pub(super) const REQUESTS: Limits = Limits {
    total: 256,
    per_address: 32,
};

/// Downloads, with those that wait. Each may take minutes, so they have places of their own. A
/// machine needs one, and a second after a timeout.
pub(super) const DOWNLOADS: Limits = Limits {
    total: 256,
    per_address: 4,
};

/// Maximum number of downloads that are sent at once.
pub(super) const MAX_DOWNLOADS: usize = 64;

/// Time for which a download waits for its turn. Its client has given up by then.
const TURN_WITHIN: Duration = Duration::from_secs(300);

/// Timeout for the TLS handshake and the request.
const REQUEST_WITHIN: Duration = Duration::from_secs(5);

/// Timeout for the answer: some observations and a write, each with its own timeout.
const ANSWER_WITHIN: Duration = Duration::from_secs(45);

/// Timeout for sending the answer.
const SENT_WITHIN: Duration = Duration::from_secs(5);

/// Interval for reading the Swarm's CA without requests.
const CA_EVERY: Duration = Duration::from_secs(60);

/// Decides about requests.
#[async_trait]
pub trait JoinHandler: Send + Sync {
    /// Answers a request from the IP address `from`.
    async fn answer(&self, request: Request, from: IpAddr) -> Answer;

    /// True if the ticket of a request is known to be valid. Its connection then yields last.
    fn has_valid_ticket(&self, _request: &Request) -> bool {
        false
    }

    /// Answers a request of a node of this Swarm, which has proved its identity.
    async fn answer_node(
        &self,
        _request: NodeRequest,
        _sender: NodeIdentity,
        _from: IpAddr,
    ) -> NodeAnswer {
        NodeAnswer::Refused
    }

    /// Reports a connection without a valid request.
    fn rejected(&self, from: IpAddr, why: Rejected);

    /// True if connections from this IP address need none of the shared places, so that others
    /// cannot keep them out.
    fn is_reserved(&self, _from: IpAddr) -> bool {
        false
    }

    /// Returns the path of the `kitc` with this SHA-256, which new machines download. None if this
    /// manager does not have it.
    fn program(&self, _sha256: &str) -> Option<PathBuf> {
        None
    }
}

/// Reason why a connection was rejected. As a `&str`, it is a stable code for the log.
#[derive(Debug, Clone, PartialEq, Eq, Error, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Rejected {
    /// Docker has not written it yet, or this node is no manager.
    #[error("cannot read the certificate of this node: {0}")]
    NoCertificate(String),
    /// The client does not speak TLS 1.3, or does not trust the certificate.
    #[error("TLS handshake failed: {0}")]
    NoTls(String),
    /// The client has given up, as nodes do while a manager is slow. That is not reported.
    #[error("the client has closed the connection")]
    Closed,
    /// The request exceeds the size limit of the protocol.
    #[error("the request is too large")]
    TooLarge,
    /// The client connected, and sent no complete request in time.
    #[error("no request within {} s", REQUEST_WITHIN.as_secs())]
    TooSlow,
    /// The request is not JSON of a known form.
    #[error("invalid request: {0}")]
    #[strum(serialize = "garbage")]
    Invalid(String),
    /// The connection has yielded to a new one.
    #[error("too many connections are open, so Kit closed one of this address")]
    #[strum(serialize = "too-many-connections")]
    TooMany,
}

/// Serves requests on `listener` with the node's certificate in `certificates`. `handler` decides
/// about them. Runs until it is dropped.
pub async fn serve(listener: TcpListener, certificates: PathBuf, handler: Arc<dyn JoinHandler>) {
    let server = Arc::new(Server {
        certificates,
        cas: KnownCas::default(),
        relay: Relay::default(),
        handler,
        downloads: Mutex::new(Limiter::new(DOWNLOADS)),
        turns: Arc::new(Semaphore::new(MAX_DOWNLOADS)),
    });
    let mut limiter = Limiter::new(REQUESTS);
    loop {
        // The next request reports an error.
        let _ = server.cas.update(&server.certificates);
        let Ok((stream, from)) = timeout(CA_EVERY, accept(&listener)).await else {
            continue;
        };
        let answer = |place| Arc::clone(&server).serve(stream, from, place);
        if let Some(closed) = limiter.admit(from, server.handler.is_reserved(from), answer) {
            server.handler.rejected(closed, Rejected::TooMany);
        }
    }
}

/// State that all connections share.
struct Server {
    certificates: PathBuf,
    cas: KnownCas,
    relay: Relay,
    handler: Arc<dyn JoinHandler>,
    downloads: Mutex<Limiter>,
    /// Permits to send a download.
    turns: Arc<Semaphore>,
}

impl Server {
    /// Serves one connection.
    async fn serve(self: Arc<Self>, stream: TcpStream, from: IpAddr, place: Place) {
        let mut first = [0];
        match timeout(REQUEST_WITHIN, stream.peek(&mut first)).await {
            // A check of the port, such as Kit's own, is no request.
            Ok(Ok(0) | Err(_)) => return,
            Ok(Ok(_)) => place.advance(Stage::Active),
            Err(_) => return self.handler.rejected(from, Rejected::TooSlow),
        }
        // HTTP starts with its method, and TLS with the byte 22.
        if first[0].is_ascii_uppercase() {
            self.start_download(stream, from);
        } else if let Err(why) = self.answer(stream, from, &place).await
            && why != Rejected::Closed
        {
            self.handler.rejected(from, why);
        }
    }

    /// Moves a connection to the downloads. That of a reserved address waits for no turn.
    fn start_download(&self, stream: TcpStream, from: IpAddr) {
        let (handler, turns) = (Arc::clone(&self.handler), Arc::clone(&self.turns));
        let is_reserved = handler.is_reserved(from);
        let download = |_| async move {
            let find = |sha256: &str| handler.program(sha256);
            if is_reserved {
                program::serve(stream, &find).await;
            } else if let Ok(_turn) = timeout(TURN_WITHIN, turns.acquire()).await {
                program::serve(stream, &find).await;
            }
        };
        self.downloads.lock().admit(from, is_reserved, download);
    }

    async fn answer(&self, stream: TcpStream, from: IpAddr, place: &Place) -> Result<(), Rejected> {
        // Read for each connection, because Docker renews it.
        let (acceptor, own) = self
            .acceptor()
            .map_err(|error| Rejected::NoCertificate(error.to_string()))?;
        let deadline = Instant::now() + REQUEST_WITHIN;
        let mut stream = timeout_at(deadline, acceptor.accept(stream))
            .await
            .map_err(|_| Rejected::TooSlow)?
            .map_err(|error| match error.kind() {
                io::ErrorKind::InvalidData => Rejected::NoTls(error.to_string()),
                _ => Rejected::Closed,
            })?;
        if let Some(chain) = stream.get_ref().1.peer_certificates() {
            // Several Swarms may share an external CA.
            let sender = NodeIdentity::from_chain(chain)
                .filter(|sender| own.is_some_and(|own| own.swarm == sender.swarm))
                .ok_or_else(|| Rejected::NoTls("not a node of this Swarm".to_owned()))?;
            let request =
                read_until(deadline, read(&mut stream, sender.max_request_bytes())).await?;
            place.advance(Stage::Authenticated);
            let meeting = match request {
                NodeRequest::Relay(id) => Some((id, sender.node.clone())),
                _ => None,
            };
            match (
                self.handler.answer_node(request, sender, from).await,
                meeting,
            ) {
                (NodeAnswer::Relay(peer), Some((id, own))) => {
                    self.relay.join(stream, (id, own, peer)).await
                }
                (answer, _) => send(stream, &answer).await,
            }
            return Ok(());
        }
        let request = read_until(deadline, read_request(&mut stream)).await?;
        if self.handler.has_valid_ticket(&request) {
            place.advance(Stage::Authenticated);
        }
        let answer = timeout(ANSWER_WITHIN, self.handler.answer(request, from))
            .await
            .unwrap_or_else(|_| Answer::try_again("no-answer", "the manager timed out"));
        send(stream, &answer).await;
        Ok(())
    }

    /// Returns the TLS settings, and the identity of this node.
    fn acceptor(&self) -> Result<(TlsAcceptor, Option<NodeIdentity>), CertificateError> {
        let NodeCertificate { chain, key } =
            NodeCertificate::in_directory(&self.certificates, &self.cas)?;
        let own = NodeIdentity::from_chain(&chain);
        let mut config = ServerConfig::builder_with_provider(Arc::new(kit_system::tls::provider()))
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(client_verifier(&self.certificates)?)
            .with_single_cert(chain, key)?;
        // No session resumption.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok((TlsAcceptor::from(Arc::new(config)), own))
    }
}

/// Sends an answer. After an error, the client asks again.
async fn send(mut stream: impl AsyncWrite + Unpin, answer: &impl Serialize) {
    let _ = timeout(SENT_WITHIN, async {
        write(&mut stream, answer).await?;
        stream.shutdown().await
    })
    .await;
}

async fn read_until<T>(
    deadline: Instant,
    request: impl Future<Output = Result<T, ReadError>>,
) -> Result<T, Rejected> {
    match timeout_at(deadline, request).await {
        Ok(Ok(request)) => Ok(request),
        Ok(Err(ReadError::TooLarge)) => Err(Rejected::TooLarge),
        Ok(Err(ReadError::Incomplete(error))) if error.kind() != io::ErrorKind::InvalidData => {
            Err(Rejected::Closed)
        }
        Ok(Err(error)) => Err(Rejected::Invalid(error.to_string())),
        Err(_) => Err(Rejected::TooSlow),
    }
}
