//! Server side: a manager answers requests, with limits.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use rustls::ServerConfig;
use rustls::crypto::ring;
use rustls::server::NoServerSessionStorage;
use rustls::version::TLS13;
use serde::Serialize;
use thiserror::Error;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;

use super::certificate::{CertificateError, KnownCas, NodeCertificate};
use super::node::{NodeAnswer, NodeIdentity, NodeRequest, client_verifier};
use super::program;
use super::wire::{Answer, ReadError, Request, read, read_request, write};

/// Maximum number of open connections, with those that wait for a place: half of the usual limit of
/// file descriptors.
pub(super) const MAX_OPEN: usize = 512;

/// Maximum number of requests that are answered at once: three times the number of machines that
/// may join at once.
pub(super) const MAX_REQUESTS: usize = 64;

/// Maximum number of downloads at once. Each may take minutes, so they have places of their own.
pub(super) const MAX_DOWNLOADS: usize = 64;

/// Time for which a connection waits for a place. Its client has given up by then.
const PLACE_WITHIN: Duration = Duration::from_secs(300);

/// Maximum number of connections from one IP address. A machine needs one, and a second after a
/// timeout.
pub(super) const MAX_PER_IP: usize = 4;

/// Timeout for the TLS handshake and the request.
const REQUEST_WITHIN: Duration = Duration::from_secs(5);

/// Timeout for the answer: some observations and a write, each with its own timeout.
const ANSWER_WITHIN: Duration = Duration::from_secs(45);

/// Timeout for sending the answer.
const SENT_WITHIN: Duration = Duration::from_secs(5);

/// Interval for reading the Swarm's CA without requests.
const CA_EVERY: Duration = Duration::from_secs(60);

/// Pause after a failed `accept`, for example without free file descriptors.
const AFTER_FAILURE: Duration = Duration::from_millis(500);

/// Decides about requests.
#[async_trait]
pub trait JoinHandler: Send + Sync {
    /// Answers a request from the IP address `from`.
    async fn answer(&self, request: Request, from: IpAddr) -> Answer;

    /// Answers a request of a node of this Swarm, which has proved its identity.
    fn answer_node(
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
    /// The client's address has used its share of connections.
    #[error("more than {MAX_PER_IP} open requests")]
    #[strum(serialize = "too-many-connections")]
    TooMany,
    /// Addresses without a reserved place have used all shared connections.
    #[error("other machines have {MAX_OPEN} open connections")]
    Full,
}

/// Serves requests on `listener` with the node's certificate in `certificates`. `handler` decides
/// about them. Runs until it is dropped.
pub async fn serve(listener: TcpListener, certificates: PathBuf, handler: Arc<dyn JoinHandler>) {
    let open = Arc::new(Semaphore::new(MAX_OPEN));
    let server = Arc::new(Server {
        certificates,
        cas: KnownCas::default(),
        handler,
        requests: Semaphore::new(MAX_REQUESTS),
        downloads: Semaphore::new(MAX_DOWNLOADS),
    });
    let handler = &server.handler;
    let mut connections = Vec::new();
    let mut answering = tokio::task::JoinSet::new();
    loop {
        while answering.try_join_next().is_some() {}
        // The next request reports an error.
        let _ = server.cas.update(&server.certificates);
        let Ok(accepted) = timeout(CA_EVERY, listener.accept()).await else {
            continue;
        };
        let Ok((stream, from)) = accepted else {
            sleep(AFTER_FAILURE).await;
            continue;
        };
        let from = from.ip().to_canonical();
        if !make_room(&mut connections, from) {
            handler.rejected(from, Rejected::TooMany);
            continue;
        }
        let Ok(permit) = (!handler.is_reserved(from))
            .then(|| Arc::clone(&open).try_acquire_owned())
            .transpose()
        else {
            handler.rejected(from, Rejected::Full);
            continue;
        };
        let has_asked = Arc::new(AtomicBool::new(false));
        let task = answering.spawn(Arc::clone(&server).serve(
            stream,
            from,
            permit,
            Arc::clone(&has_asked),
        ));
        connections.push(Connection {
            from,
            task,
            has_asked,
        });
    }
}

/// State that all connections share.
struct Server {
    certificates: PathBuf,
    cas: KnownCas,
    handler: Arc<dyn JoinHandler>,
    requests: Semaphore,
    downloads: Semaphore,
}

impl Server {
    /// Serves one connection. That of a reserved address has no `permit`, and needs no place.
    async fn serve(
        self: Arc<Self>,
        stream: TcpStream,
        from: IpAddr,
        permit: Option<OwnedSemaphorePermit>,
        has_asked: Arc<AtomicBool>,
    ) {
        let mut first = [0];
        if let Ok(Ok(0) | Err(_)) = timeout(REQUEST_WITHIN, stream.peek(&mut first)).await {
            // A check of the port, such as Kit's own, is no request.
            return;
        }
        // HTTP starts with its method, and TLS with the byte 22.
        let is_download = first[0].is_ascii_uppercase();
        let places = if is_download {
            &self.downloads
        } else {
            &self.requests
        };
        let _place = if permit.is_none() {
            None
        } else {
            let Ok(place) = timeout(PLACE_WITHIN, places.acquire()).await else {
                return;
            };
            place.ok()
        };
        if is_download {
            program::serve(stream, &self.handler).await;
        } else if let Err(why) = self.answer(stream, from, &has_asked).await {
            self.handler.rejected(from, why);
        }
    }

    async fn answer(
        &self,
        stream: TcpStream,
        from: IpAddr,
        has_asked: &AtomicBool,
    ) -> Result<(), Rejected> {
        // Read for each connection, because Docker renews it.
        let (acceptor, own) = self
            .acceptor()
            .map_err(|error| Rejected::NoCertificate(error.to_string()))?;
        let deadline = Instant::now() + REQUEST_WITHIN;
        let mut stream = timeout_at(deadline, acceptor.accept(stream))
            .await
            .map_err(|_| Rejected::TooSlow)?
            .map_err(|error| Rejected::NoTls(error.to_string()))?;
        if let Some(chain) = stream.get_ref().1.peer_certificates() {
            // Several Swarms may share an external CA.
            let sender = NodeIdentity::from_chain(chain)
                .filter(|sender| own.is_some_and(|own| own.swarm == sender.swarm))
                .ok_or_else(|| Rejected::NoTls("not a node of this Swarm".to_owned()))?;
            has_asked.store(true, Ordering::Relaxed);
            let request =
                read_until(deadline, read(&mut stream, sender.max_request_bytes())).await?;
            send(stream, &self.handler.answer_node(request, sender, from)).await;
            return Ok(());
        }
        let request = read_until(deadline, read_request(&mut stream)).await?;
        has_asked.store(true, Ordering::Relaxed);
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
        let mut config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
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
        Ok(Err(error)) => Err(Rejected::Invalid(error.to_string())),
        Err(_) => Err(Rejected::TooSlow),
    }
}

/// An open connection.
struct Connection {
    from: IpAddr,
    task: AbortHandle,
    /// Set once it has sent a request.
    has_asked: Arc<AtomicBool>,
}

/// Makes room for another connection from `from`, and returns false if that is impossible. Each
/// process of a machine has its address. So the oldest connection without a request ends: downloads
/// and idle ones cannot keep the machine's reports out.
fn make_room(connections: &mut Vec<Connection>, from: IpAddr) -> bool {
    connections.retain(|other| !other.task.is_finished());
    let is_own = |other: &&Connection| other.from == from;
    if connections.iter().filter(is_own).count() < MAX_PER_IP {
        return true;
    }
    let is_idle = |other: &Connection| is_own(&other) && !other.has_asked.load(Ordering::Relaxed);
    let oldest = connections.iter().position(is_idle);
    oldest
        .map(|oldest| connections.remove(oldest).task.abort())
        .is_some()
}
