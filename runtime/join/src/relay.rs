//! Connections between two nodes through a manager. Firewalls already admit each node to this port,
//! and workers need no port of their own.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use kit_model::{NodeId, Timestamp};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, copy_bidirectional_with_sizes};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;

use crate::client::{JoinRequestError, open};
use crate::node::{MAX_WORKER_BYTES, NodeAnswer, NodeRequest, node_config};
use crate::wire::write;

/// Time for which a node waits for the other one. Its client waits a little longer.
const PEER_WITHIN: Duration = Duration::from_secs(45);

const BUFFER_BYTES: usize = 64 << 10;

type Stream = TlsStream<TcpStream>;

/// A transfer, the node that waits, and the node that it waits for.
type Meeting = (Timestamp, NodeId, NodeId);

/// Nodes that wait for their peer.
#[derive(Default)]
pub(crate) struct Relay(Mutex<BTreeMap<Meeting, oneshot::Sender<Stream>>>);

impl Relay {
    /// Connects `own` with `peer`, once that asks for the same. After an error, both ask again.
    pub(crate) async fn join(&self, mut stream: Stream, (id, own, peer): Meeting) {
        let (sender, arrived) = oneshot::channel();
        {
            let mut waiting = self.0.lock();
            waiting.retain(|_, sender| !sender.is_closed());
            match waiting.remove(&(id, peer.clone(), own.clone())) {
                Some(first) => return drop(first.send(stream)),
                None => waiting.insert((id, own.clone(), peer.clone()), sender),
            };
        }
        if let Ok(Ok(mut other)) = timeout(PEER_WITHIN, arrived).await
            && write(&mut stream, &NodeAnswer::Relay(peer)).await.is_ok()
            && write(&mut other, &NodeAnswer::Relay(own)).await.is_ok()
        {
            let _ =
                copy_bidirectional_with_sizes(&mut stream, &mut other, BUFFER_BYTES, BUFFER_BYTES)
                    .await;
        }
    }
}

/// Returns a connection to the other node of the transfer `id`, through the leader at `manager`.
pub async fn connect_to_peer(
    manager: SocketAddr,
    certificates: &Path,
    id: Timestamp,
) -> Result<impl AsyncRead + AsyncWrite + Unpin + Send + use<>, JoinRequestError> {
    match open(
        manager,
        None,
        node_config(certificates)?,
        &NodeRequest::Relay(id),
        MAX_WORKER_BYTES,
    )
    .await?
    {
        (NodeAnswer::Relay(_), stream) => Ok(stream),
        _ => Err(JoinRequestError::Broken(
            "the manager does not lead this transfer".to_owned(),
        )),
    }
}
