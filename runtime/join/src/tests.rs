//! Tests over TLS on loopback, with certificates like those of a Swarm.

use std::assert_matches;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use kit_graph::SecretText;
use kit_model::{CaDigest, Generation, Nonce, SwarmPin, Ticket, TicketKey};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinHandle;

use super::certificates::*;
use super::server::{DOWNLOADS, MAX_DOWNLOADS, REQUESTS};
use super::wire::MAX_REQUEST_BYTES;
use super::{Answer, JoinGrant, JoinHandler, JoinRequestError, Rejected, Request, ask, serve};
use super::{NodeAnswer, NodeIdentity, NodeRequest, ask_as_node};

/// Address of a member with a reserved place.
const RESERVED: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 200));

/// Handler that accepts and records all requests.
#[derive(Default)]
struct Recorder {
    requests: Mutex<Vec<(Request, IpAddr)>>,
    rejected: Mutex<Vec<&'static str>>,
    nodes: Mutex<Vec<NodeIdentity>>,
}

fn granted() -> Answer {
    Answer::Granted(JoinGrant {
        data_path_ip: None,
        drained: None,
        token: SecretText::new("SWMTKN-1-x-y".to_owned()),
        managers: vec![[10, 0, 0, 1].into()],
        ip: [127, 0, 0, 1].into(),
    })
}

#[async_trait]
impl JoinHandler for Recorder {
    async fn answer(&self, request: Request, from: IpAddr) -> Answer {
        self.requests.lock().unwrap().push((request, from));
        granted()
    }

    async fn answer_node(
        &self,
        request: NodeRequest,
        sender: NodeIdentity,
        _: IpAddr,
    ) -> NodeAnswer {
        match (request, sender.node.as_str()) {
            (NodeRequest::Relay(_), "w1") => return NodeAnswer::Relay("w2".into()),
            (NodeRequest::Relay(_), "w2") => return NodeAnswer::Relay("w1".into()),
            _ => {}
        }
        self.nodes.lock().unwrap().push(sender);
        NodeAnswer::Refused
    }

    fn rejected(&self, _: IpAddr, why: Rejected) {
        self.rejected.lock().unwrap().push(why.into());
    }

    fn is_reserved(&self, from: IpAddr) -> bool {
        from == RESERVED
    }

    fn program(&self, sha256: &str) -> Option<PathBuf> {
        if sha256 == "large" {
            return std::env::current_exe().ok();
        }
        (sha256 == "a0").then(|| concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests.rs").into())
    }
}

struct Manager {
    directory: tempfile::TempDir,
    handler: Arc<Recorder>,
    at: SocketAddr,
    pin: SwarmPin,
    serving: JoinHandle<()>,
}

impl Drop for Manager {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl Manager {
    async fn with(ca: &Ca, node: &Node<'_>) -> Self {
        Self::showing(ca, node, &ca.pem()).await
    }

    async fn showing(ca: &Ca, node: &Node<'_>, shown: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path(), node, ca, shown);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let (at, handler) = (
            listener.local_addr().unwrap(),
            Arc::new(Recorder::default()),
        );
        let serving = tokio::spawn(serve(
            listener,
            directory.path().to_owned(),
            Arc::clone(&handler) as _,
        ));
        Self {
            directory,
            handler,
            at,
            pin: pin(ca),
            serving,
        }
    }

    async fn ask(&self) -> Result<Answer, JoinRequestError> {
        ask(self.at, None, &self.pin, &request()).await
    }

    /// Waits for `count` rejected connections and returns their codes.
    async fn rejected(&self, count: usize) -> Vec<&'static str> {
        let begun = Instant::now();
        loop {
            let codes = self.handler.rejected.lock().unwrap().clone();
            if codes.len() >= count {
                return codes;
            }
            assert!(
                begun.elapsed() < Duration::from_secs(20),
                "only {codes:?} were rejected"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

fn request() -> Request {
    let (uid, address, generation) = ("u".into(), "managers.m2".into(), Generation(4));
    let ticket = Ticket::of(&TicketKey::new([1; 32]), &uid, &address, generation);
    Request::new(uid, address, generation, ticket, Nonce::new([2; 16]))
}

/// Opens a TLS connection without the checks of [`ask`].
async fn connect(manager: &Manager) -> tokio_rustls::client::TlsStream<TcpStream> {
    let pem = std::fs::read(manager.directory.path().join("swarm-root-ca.crt")).unwrap();
    let root = <rustls::pki_types::CertificateDer<'_> as rustls::pki_types::pem::PemObject>::from_pem_slice(&pem);
    let mut roots = rustls::RootCertStore::empty();
    roots.add(root.unwrap()).unwrap();
    let config = rustls::ClientConfig::builder_with_provider(Arc::new(kit_system::tls::provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let stream = TcpStream::connect(manager.at).await.unwrap();
    let name = "swarm-manager".try_into().unwrap();
    tokio_rustls::TlsConnector::from(Arc::new(config))
        .connect(name, stream)
        .await
        .unwrap()
}

#[tokio::test]
async fn manager_answers_a_join_request() {
    let manager = Manager::with(&ca(), &MANAGER).await;
    assert_eq!(manager.ask().await, Ok(granted()));
    assert_eq!(
        *manager.handler.requests.lock().unwrap(),
        [(request(), IpAddr::from([127, 0, 0, 1]))]
    );
    // Sent from the given address.
    let from = Some([127, 0, 0, 7].into());
    assert_eq!(
        ask(manager.at, from, &manager.pin, &request()).await,
        Ok(granted())
    );
    assert_eq!(
        manager.handler.requests.lock().unwrap()[1].1,
        IpAddr::from([127, 0, 0, 7])
    );
}

#[tokio::test]
async fn manager_sends_kitc_by_its_hash() {
    let manager = Manager::with(&ca(), &MANAGER).await;
    let get = async |path: &str| {
        let mut stream = TcpStream::connect(manager.at).await.unwrap();
        stream
            .write_all(format!("GET {path} HTTP/1.1\r\nHost: m1\r\n\r\n").as_bytes())
            .await
            .unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    };
    let answer = get("/kitc/a0").await;
    assert!(
        answer.starts_with("HTTP/1.1 200 OK\r\n") && answer.ends_with(include_str!("tests.rs")),
        "{answer}"
    );
    for path in ["/kitc/a1", "/kitc/../a0", "/", "/a0"] {
        assert!(get(path).await.starts_with("HTTP/1.1 404 "), "{path}");
    }
    assert_eq!(
        manager.ask().await,
        Ok(granted()),
        "join requests use the same port"
    );
}

#[tokio::test]
async fn renewed_certificate_is_used() {
    let (first, second) = (ca(), ca());
    let mut manager = Manager::with(&first, &MANAGER).await;
    assert_eq!(manager.ask().await, Ok(granted()));
    write(manager.directory.path(), &MANAGER, &second, &second.pem());
    assert_matches!(manager.ask().await, Err(JoinRequestError::NoManager(_)));
    manager.pin.ca.push(CaDigest::of_der(second.der()));
    assert_eq!(manager.ask().await, Ok(granted()));
    // An incomplete file rejects connections until the next renewal.
    std::fs::write(
        manager.directory.path().join("swarm-node.key"),
        "-----BEGIN PRIVATE KEY-----\n",
    )
    .unwrap();
    assert_matches!(manager.ask().await, Err(JoinRequestError::Broken(_)));
    assert_eq!(manager.rejected(2).await.last(), Some(&"no-certificate"));
    write(manager.directory.path(), &MANAGER, &second, &second.pem());
    assert_eq!(manager.ask().await, Ok(granted()));
}

#[tokio::test]
async fn earlier_ca_is_accepted_after_a_rotation() {
    let (first, second) = (ca(), ca());
    let manager = Manager::with(&first, &MANAGER).await;
    let restarted = Manager::with(&second, &MANAGER).await;
    assert_eq!(manager.ask().await, Ok(granted()));
    // During a rotation, the earlier CA signs the new one, and certificates contain both.
    let signed = ca_parameters().signed_by(second.key(), &first).unwrap();
    for manager in [&manager, &restarted] {
        write(manager.directory.path(), &MANAGER, &second, &second.pem());
        let own = manager.directory.path().join("swarm-node.crt");
        let chain = std::fs::read_to_string(&own).unwrap() + &signed.pem();
        std::fs::write(&own, chain).unwrap();
    }
    assert_eq!(manager.ask().await, Ok(granted()));
    // A manager that started after the rotation does not know the earlier CA.
    let answer = ask(restarted.at, None, &manager.pin, &request()).await;
    assert_matches!(answer, Err(JoinRequestError::NoManager(_)));
}

#[tokio::test]
async fn request_is_sent_only_to_managers_of_the_swarm() {
    let (own, other) = (ca(), ca());
    let valid = Manager::with(&own, &MANAGER).await;
    let worker = Node {
        unit: "swarm-worker",
        names: &["swarm-worker", "n1"],
        ..MANAGER
    };
    let too_many = Manager::with(&own, &MANAGER).await;
    let certificate = too_many.directory.path().join("swarm-node.crt");
    std::fs::write(
        &certificate,
        std::fs::read_to_string(&certificate).unwrap() + &own.pem().repeat(9),
    )
    .unwrap();
    let table = [
        ("of another CA", Manager::with(&other, &MANAGER).await),
        (
            "of another CA that sends ours",
            Manager::showing(&other, &MANAGER, &own.pem()).await,
        ),
        (
            "without its CA",
            Manager::showing(&own, &MANAGER, &other.pem()).await,
        ),
        ("of a worker", Manager::with(&own, &worker).await),
        (
            "of a worker with a manager's name",
            Manager::with(
                &own,
                &Node {
                    unit: "swarm-worker",
                    ..MANAGER
                },
            )
            .await,
        ),
        (
            "of a manager without the name",
            Manager::with(
                &own,
                &Node {
                    names: &["n1"],
                    ..MANAGER
                },
            )
            .await,
        ),
        (
            "of another Swarm with the same CA",
            Manager::with(
                &own,
                &Node {
                    swarm: "another",
                    ..MANAGER
                },
            )
            .await,
        ),
        (
            "of a removed node",
            Manager::with(
                &own,
                &Node {
                    id: "n2",
                    ..MANAGER
                },
            )
            .await,
        ),
        (
            "that expired",
            Manager::with(
                &own,
                &Node {
                    until: 2021,
                    ..MANAGER
                },
            )
            .await,
        ),
        ("with too many CAs", too_many),
    ];
    let pin = valid.pin.clone();
    for (what, manager) in &table {
        let answer = ask(manager.at, None, &pin, &request()).await;
        assert_matches!(
            answer,
            Err(JoinRequestError::NoManager(_)),
            "{what}: {answer:?}"
        );
        assert!(
            manager.handler.requests.lock().unwrap().is_empty(),
            "{what}"
        );
    }
    assert_eq!(ask(valid.at, None, &pin, &request()).await, Ok(granted()));
}

#[tokio::test]
async fn invalid_requests_are_rejected_in_time() {
    let manager = Manager::with(&ca(), &MANAGER).await;
    // A check of the port is not reported.
    drop(TcpStream::connect(manager.at).await.unwrap());
    // Nor is a client that gives up during or after the handshake.
    let mut impatient = TcpStream::connect(manager.at).await.unwrap();
    impatient.write_all(&[22, 3, 1]).await.unwrap();
    drop(impatient);
    drop(connect(&manager).await);
    // Not TLS.
    let mut plain = TcpStream::connect(manager.at).await.unwrap();
    plain.write_all(b"hello\r\n\r\n").await.unwrap();
    assert_eq!(manager.rejected(1).await, ["no-tls"]);
    // Endless request.
    let mut endless = connect(&manager).await;
    let _ = endless.write_all(&u32::MAX.to_be_bytes()).await;
    let piece = [b'x'; 4096];
    while endless.write_all(&piece).await.is_ok() && endless.flush().await.is_ok() {}
    assert_eq!(manager.rejected(2).await[1], "too-large");
    // Invalid JSON.
    let mut garbage = connect(&manager).await;
    let length = u32::try_from(MAX_REQUEST_BYTES).unwrap();
    garbage.write_all(&length.to_be_bytes()).await.unwrap();
    let _ = garbage.write_all(&vec![b'{'; MAX_REQUEST_BYTES]).await;
    assert_eq!(
        garbage.read(&mut [0; 64]).await.unwrap_or(0),
        0,
        "no answer"
    );
    assert_eq!(manager.rejected(3).await[2], "garbage");
    // Incomplete request.
    let mut slow = connect(&manager).await;
    let begun = Instant::now();
    slow.write_all(&[0, 0, 0]).await.unwrap();
    assert_eq!(manager.rejected(4).await[3], "too-slow");
    assert!(
        begun.elapsed() < Duration::from_secs(8),
        "{:?}",
        begun.elapsed()
    );
    assert!(manager.handler.requests.lock().unwrap().is_empty());
    assert_eq!(manager.ask().await, Ok(granted()));
}

#[tokio::test]
async fn oldest_idle_connection_of_an_address_makes_room() {
    use tokio::io::AsyncReadExt as _;

    let manager = Manager::with(&ca(), &MANAGER).await;
    let mut held = Vec::new();
    for _ in 0..REQUESTS.per_address {
        held.push(TcpStream::connect(manager.at).await.unwrap());
    }
    assert_eq!(manager.ask().await, Ok(granted()));
    assert_eq!(held[0].read(&mut [0]).await.unwrap(), 0);
    assert_eq!(
        manager.rejected(1).await,
        ["too-many-connections"],
        "it did not wait for its timeout"
    );
}

#[tokio::test]
async fn stalled_downloads_do_not_stop_requests_of_their_own_address() {
    let manager = Manager::with(&ca(), &MANAGER).await;
    let _downloads = stalled_downloads(&manager, DOWNLOADS.per_address).await;
    let from = Some([127, 0, 1, 1].into());
    assert_eq!(
        ask(manager.at, from, &manager.pin, &request()).await,
        Ok(granted())
    );
}

/// Opens `count` connections from several addresses. Each asks for a file that is larger than the
/// buffers of its socket, and reads nothing.
async fn stalled_downloads(manager: &Manager, count: usize) -> Vec<TcpStream> {
    let mut streams = Vec::new();
    for number in 0..count {
        let from = Ipv4Addr::new(
            127,
            0,
            1,
            u8::try_from(1 + number / DOWNLOADS.per_address).unwrap(),
        );
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((from, 0).into()).unwrap();
        let mut stream = socket.connect(manager.at).await.unwrap();
        stream
            .write_all(b"GET /kitc/large HTTP/1.1\r\nHost: m1\r\n\r\n")
            .await
            .unwrap();
        streams.push(stream);
    }
    streams
}

#[tokio::test]
async fn stalled_downloads_do_not_stop_requests() {
    let manager = Manager::with(&ca(), &MANAGER).await;
    let _downloads = stalled_downloads(&manager, MAX_DOWNLOADS + 1).await;
    assert_eq!(manager.ask().await, Ok(granted()));
}

#[tokio::test]
async fn each_address_is_answered_while_all_places_are_taken() {
    // Both ends of each connection are in this process.
    let mut files = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    files.current = files.maximum;
    rustix::process::setrlimit(rustix::process::Resource::Nofile, files).unwrap();
    let manager = Manager::with(&ca(), &MANAGER).await;
    let mut held = stalled_downloads(&manager, DOWNLOADS.total).await;
    for from in (1..=16).cycle().take(REQUESTS.total) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 2, from], 0).into()).unwrap();
        held.push(socket.connect(manager.at).await.unwrap());
    }
    assert_eq!(manager.ask().await, Ok(granted()));
    assert_eq!(
        ask(manager.at, Some(RESERVED), &manager.pin, &request()).await,
        Ok(granted())
    );
}

#[tokio::test]
async fn refused_connection_is_unreachable() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let at = listener.local_addr().unwrap();
    drop(listener);
    let pin = SwarmPin {
        swarm: SWARM.to_owned(),
        ca: Vec::new(),
        managers: Vec::new(),
        ips: Vec::new(),
    };
    assert_matches!(
        ask(at, None, &pin, &request()).await,
        Err(JoinRequestError::Unreachable(_))
    );
}

const WORKER_NODE: Node<'static> = Node {
    id: "w1",
    unit: "swarm-worker",
    names: &["swarm-worker", "w1"],
    ..MANAGER
};

fn facts_of_group(group: String) -> NodeRequest {
    let facts = kit_model::MachineFacts::default();
    NodeRequest::Facts { group, facts }
}

#[tokio::test]
async fn node_is_known_by_its_certificate_and_its_request_is_limited() {
    let ca = ca();
    let manager = Manager::with(&ca, &MANAGER).await;
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), &WORKER_NODE, &ca, &ca.pem());
    let send =
        async |group| ask_as_node(manager.at, None, directory.path(), &facts_of_group(group)).await;
    assert_eq!(send("workers".to_owned()).await, Ok(NodeAnswer::Refused));
    send("w".repeat(crate::node::MAX_WORKER_BYTES))
        .await
        .unwrap_err();
    assert_eq!(manager.rejected(1).await, ["too-large"]);
    let worker = NodeIdentity {
        node: "w1".into(),
        is_manager: false,
        swarm: SWARM.to_owned(),
    };
    assert_eq!(*manager.handler.nodes.lock().unwrap(), [worker]);
}

#[tokio::test]
async fn node_with_a_foreign_or_expired_certificate_is_refused() {
    let (ours, foreign) = (ca(), ca());
    let manager = Manager::with(&ours, &MANAGER).await;
    let expired = Node {
        until: 2021,
        ..WORKER_NODE
    };
    for (node, signer) in [(&WORKER_NODE, &foreign), (&expired, &ours)] {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path(), node, signer, &ours.pem());
        let request = facts_of_group("workers".to_owned());
        let answer = ask_as_node(manager.at, None, directory.path(), &request).await;
        answer.unwrap_err();
    }
    assert_eq!(manager.rejected(2).await, ["no-tls", "no-tls"]);
    assert_eq!(*manager.handler.nodes.lock().unwrap(), []);
}

#[tokio::test]
async fn relay_connects_only_the_two_nodes_of_one_transfer() {
    let ca = ca();
    let manager = Manager::with(&ca, &MANAGER).await;
    let connect = async |id, transfer| {
        let directory = tempfile::tempdir().unwrap();
        write(
            directory.path(),
            &Node { id, ..WORKER_NODE },
            &ca,
            &ca.pem(),
        );
        crate::connect_to_peer(
            manager.at,
            directory.path(),
            kit_model::Timestamp::from_millis(transfer),
        )
        .await
    };
    let second = async {
        assert!(connect("w3", 1).await.is_err());
        assert!(
            tokio::time::timeout(Duration::from_millis(500), connect("w2", 2))
                .await
                .is_err()
        );
        connect("w2", 1).await
    };
    let (mut one, mut other) = tokio::try_join!(connect("w1", 1), second).unwrap();
    crate::wire::write(&mut one, &7).await.unwrap();
    assert_eq!(crate::wire::read::<u8>(&mut other, 9).await.unwrap(), 7);
}
