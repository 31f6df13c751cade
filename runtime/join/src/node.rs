//! Requests of nodes that have joined. A node proves its identity with its own certificate of the
//! Swarm, so it needs no join ticket, and follows a rotation of the CA.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kit_model::{
    BackupOrder, CaDigest, ImageKey, MachineFacts, NodeId, NotifierState, Overlap, ProbeTargets,
    RegistryLogins, StopStep, SwarmPin, Timestamp, TrafficOrder, TrafficReport, Transfer,
    TransferData, TransferReport,
};
use kit_system::tls;
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, RootCertStore};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer as _, X509Certificate};

use super::certificate::{CertificateError, KnownCas, NodeCertificate};
use super::client::{JoinRequestError, exchange};
use super::pin::{MANAGER, PinnedManager};

/// Maximum size of a message of a manager, in bytes. It has the record of sent notifications.
const MAX_MANAGER_BYTES: usize = 1 << 20;

/// The same for a worker. Its facts list its containers and volumes.
pub(crate) const MAX_WORKER_BYTES: usize = 64 << 10;

/// Request of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(clippy::large_enum_variant, reason = "a connection has one request")]
pub enum NodeRequest {
    /// Report of its facts. `group` only selects the settings in the answer.
    Facts { group: String, facts: MachineFacts },
    /// Report of its traffic, with `group` as above.
    Traffic {
        group: String,
        report: TrafficReport,
    },
    /// State of notifications on another manager.
    Notifier(NotifierState),
    /// Asks the leader for the settings of its backups.
    Backups,
    /// Asks the leader to keep the tasks of a service off its data, or to start them again.
    Stop { service: String, step: StopStep },
    /// Asks the leader for the transfer of data in which it takes part, and reports its own end.
    Transfer(Option<TransferReport>),
    /// Asks for the data of the transfer with this ID.
    TransferData(Timestamp),
    /// Asks to be connected with the other node of that transfer.
    Relay(Timestamp),
    /// Asks for the images that it must not remove.
    NeededImages,
    /// Asks the leader for the logins of the images that it must pull.
    RegistryLogins,
    /// Asks whether its new task with this ID may run next to an earlier one.
    Overlap { task: String },
}

/// Answer of a manager to a [`NodeRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeAnswer {
    /// The facts were stored.
    Facts {
        /// Disk usage above which the group removes unused images, in percent.
        prune_images_above: Option<u32>,
        /// Nodes to probe. None from earlier versions, and until the Swarm's ports are known.
        #[serde(default)]
        probes: Option<ProbeTargets>,
        /// True if the revision has a repository for backups.
        #[serde(default)]
        has_repository: bool,
    },
    Backups(Box<BackupOrder>),
    /// The transfer of the sender, and whether it is the source.
    Transfer(Option<(Box<Transfer>, bool)>),
    TransferData(TransferData),
    /// From here on, the connection leads to this node.
    Relay(NodeId),
    NeededImages(BTreeSet<ImageKey>),
    RegistryLogins(RegistryLogins),
    Overlap(Overlap),
    /// The step of a stop is committed.
    Done,
    /// The leader refuses a request about data. A later one may succeed if `is_temporary`.
    Failed {
        why: String,
        is_temporary: bool,
    },
    Traffic(TrafficOrder),
    /// State of notifications on this manager.
    Notifier(NotifierState),
    /// The node may not send this request.
    Refused,
}

/// Subject of a node's certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeIdentity {
    pub node: NodeId,
    /// True if it was a manager when the certificate was issued.
    pub is_manager: bool,
    /// ID of its Swarm.
    pub swarm: String,
}

impl NodeIdentity {
    /// Reads the first certificate of a chain. Does not verify it.
    pub(crate) fn from_chain(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(chain.first()?).ok()?;
        let subject = certificate.subject();
        Some(Self {
            node: only(subject.iter_common_name())?.into(),
            is_manager: only(subject.iter_organizational_unit())? == MANAGER,
            swarm: only(subject.iter_organization())?.to_owned(),
        })
    }

    /// Returns the maximum size of its requests, in bytes.
    pub(crate) const fn max_request_bytes(&self) -> usize {
        if self.is_manager {
            MAX_MANAGER_BYTES
        } else {
            MAX_WORKER_BYTES
        }
    }
}

/// Returns the value of an attribute that occurs exactly once.
fn only<'a>(mut values: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>) -> Option<&'a str> {
    let first = values.next()?.as_str().ok()?;
    values.next().is_none().then_some(first)
}

/// Returns the verifier of clients. It accepts certificates of the Swarm's present CA, and clients
/// without a certificate: those send a join ticket.
pub(crate) fn client_verifier(
    certificates: &Path,
) -> Result<Arc<dyn ClientCertVerifier>, CertificateError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(KnownCas::default().update(certificates)?);
    let provider = kit_system::tls::provider().into();
    let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
    Ok(builder.allow_unauthenticated().build()?)
}

/// Sends one request to the manager at `manager`, as the node whose certificate is in
/// `certificates`. The manager must prove that it belongs to the same Swarm.
pub async fn ask_as_node(
    manager: SocketAddr,
    from: Option<IpAddr>,
    certificates: &Path,
    request: &NodeRequest,
) -> Result<NodeAnswer, JoinRequestError> {
    exchange(
        manager,
        from,
        node_config(certificates)?,
        request,
        MAX_MANAGER_BYTES,
    )
    .await
}

/// Returns the TLS settings of the node whose certificate is in `certificates`.
pub(crate) fn node_config(certificates: &Path) -> Result<ClientConfig, JoinRequestError> {
    let unusable = |why: &dyn ToString| JoinRequestError::NoCertificate(why.to_string());
    let cas = KnownCas::default();
    let NodeCertificate { chain, key } =
        NodeCertificate::in_directory(certificates, &cas).map_err(|error| unusable(&error))?;
    let own = NodeIdentity::from_chain(&chain).ok_or_else(|| unusable(&"it names no node"))?;
    let roots = cas.update(certificates).map_err(|error| unusable(&error))?;
    let pin = SwarmPin {
        swarm: own.swarm,
        ca: roots.iter().map(|root| CaDigest::of_der(root)).collect(),
        managers: Vec::new(),
        ips: Vec::new(),
    };
    tls::client(PinnedManager { pin })
        .and_then(|config| config.with_client_auth_cert(chain, key))
        .map_err(|error| unusable(&error))
}

/// Sends a request to all `managers` at once, as [`ask_as_node`] does. Returns the answers that
/// arrive within `time_limit`.
pub async fn ask_managers(
    managers: &[IpAddr],
    from: Option<IpAddr>,
    certificates: &Path,
    request: &NodeRequest,
    time_limit: Duration,
) -> Vec<(IpAddr, NodeAnswer)> {
    let answers = managers.iter().copied().map(|ip| async move {
        let answer = ask_as_node(
            SocketAddr::new(ip, crate::PORT),
            from,
            certificates,
            request,
        );
        Some((ip, timeout(time_limit, answer).await.ok()?.ok()?))
    });
    join_all(answers).await.into_iter().flatten().collect()
}
