//! The leader's answers to the two nodes of a transfer of data. Each follows from the committed
//! cluster state, so no other node learns of the data, or gets a connection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kit_join::{NodeAnswer, NodeRequest};
use kit_model::{Leadership, NodeId, Transfer, TransferData, TransferPhase, TransferReport};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::JoinService;

/// Age from which a report does not count. A node sends several a second.
const REPORT_LIFETIME: Duration = Duration::from_secs(5);

/// The last report of each node, with its arrival.
#[derive(Debug, Clone, Default)]
pub(crate) struct TransferReports(Arc<Mutex<BTreeMap<NodeId, (Instant, TransferReport)>>>);

impl TransferReports {
    pub(crate) fn recent(&self) -> BTreeMap<NodeId, TransferReport> {
        let mut reports = self.0.lock();
        reports.retain(|_, (at, _)| at.elapsed() < REPORT_LIFETIME);
        reports
            .iter()
            .map(|(node, (_, report))| (node.clone(), report.clone()))
            .collect()
    }
}

/// Returns the other node, if `sender` has work in `transfer`.
fn peer_of(transfer: &Transfer, sender: &NodeId) -> Option<NodeId> {
    let own = transfer.nodes.iter().position(|node| node == sender)?;
    (transfer.phase != TransferPhase::Start).then(|| transfer.nodes[1 - own].clone())
}

impl JoinService {
    /// Returns `None` for a refusal, and if this manager cannot tell.
    pub(super) async fn answer_about_transfer(
        &self,
        request: NodeRequest,
        sender: &NodeId,
    ) -> Option<NodeAnswer> {
        if self.context.detector.observe().await != Leadership::Leader {
            return None;
        }
        let transfer = self.existing_state().await.ok()?.value.data_moves.transfer;
        let Some((peer, transfer)) = transfer.and_then(|it| Some((peer_of(&it, sender)?, it)))
        else {
            return Some(NodeAnswer::Transfer(None));
        };
        match request {
            NodeRequest::Transfer(report) => {
                self.transfers
                    .0
                    .lock()
                    .extend(report.map(|it| (sender.clone(), (Instant::now(), it))));
                let is_source = transfer.nodes[0] == *sender;
                Some(NodeAnswer::Transfer(Some((Box::new(transfer), is_source))))
            }
            NodeRequest::TransferData(id) if id == transfer.id => self.data_of(&transfer).await,
            NodeRequest::Relay(id) if id == transfer.id => Some(NodeAnswer::Relay(peer)),
            _ => None,
        }
    }

    async fn data_of(&self, transfer: &Transfer) -> Option<NodeAnswer> {
        let mut definitions = self
            .data
            .as_ref()?
            .manager
            .engine()
            .data_services()
            .await
            .ok()?;
        let swarm = self.context.swarm.nodes_with_tasks().await.ok()?;
        let all = swarm.workload.services().iter();
        let moving = Vec::from_iter(
            all.filter(|it| transfer.labels.iter().any(|label| label.places_data_of(it))),
        );
        if Transfer::hash_of(&moving) != transfer.services {
            return None;
        }
        let mut data = TransferData::default();
        for service in moving {
            let definition = definitions.remove(&service.name)?;
            let container = &definition.template["ContainerSpec"];
            let binds = container["Mounts"]
                .as_array()
                .into_iter()
                .flatten()
                .filter(|it| it["Type"] == "bind");
            data.binds
                .extend(binds.filter_map(|it| Some(it["Source"].as_str()?.to_owned())));
            data.images
                .extend(container["Image"].as_str().map(str::to_owned));
            data.services.push(definition.data.only_mounts());
        }
        Some(NodeAnswer::TransferData(data))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_two_nodes_take_part_until_the_copy_is_verified() {
        let mut transfer = Transfer {
            id: kit_model::Timestamp::ZERO,
            phase: TransferPhase::Finish,
            labels: [].into(),
            from: "db.a".into(),
            to: "db.b".into(),
            nodes: ["a".into(), "b".into()],
            services: Transfer::hash_of(&[]),
        };
        let peers = ["a", "b", "c"].map(|node| peer_of(&transfer, &node.into()));
        assert_eq!(peers, [Some("b".into()), Some("a".into()), None]);
        transfer.phase = TransferPhase::Start;
        assert_eq!(peer_of(&transfer, &"a".into()), None);
    }
}
