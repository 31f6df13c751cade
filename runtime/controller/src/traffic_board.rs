//! The exchange between a controller and the nodes about traffic: their last reports, and the
//! orders of its last plan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    FloatingIp, MAX_PROBED_PORTS, NodeId, Readiness, TrafficOrder, TrafficPlan, TrafficReport,
};
use parking_lot::Mutex;
use tokio::time::Instant;

/// Interval of the reports of a node that probes.
const PROBING_EVERY: Duration = Duration::from_secs(1);

/// The same for a node with a readiness port. It learns that much later that it must close it.
const READINESS_EVERY: Duration = Duration::from_secs(2);

/// The same for other nodes.
const IDLE_EVERY: Duration = Duration::from_secs(10);

/// Lower limit of the last two intervals for each node that reports: 50 handshakes a second in all.
const TIME_PER_NODE: Duration = Duration::from_millis(20);

/// Time by which a report may be late before the last one is forgotten.
const LATE_AFTER: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, Default)]
pub(crate) struct TrafficBoard(Arc<Mutex<Board>>);

#[derive(Debug, Default)]
struct Board {
    /// Each with the time at which it expires.
    reports: BTreeMap<NodeId, (Instant, TrafficReport)>,
    /// `None` unless the controller acts as the leader.
    plan: Option<TrafficPlan>,
}

impl Board {
    fn pulls_of(&self, node: &NodeId) -> BTreeSet<String> {
        let pulls = self
            .plan
            .as_ref()
            .and_then(|plan| plan.pulls.by_node.get(node));
        pulls.cloned().unwrap_or_default()
    }
}

impl TrafficBoard {
    /// Returns the images that the last plan wants on `node`.
    pub(crate) fn pulls_of(&self, node: &NodeId) -> BTreeSet<String> {
        self.0.lock().pulls_of(node)
    }

    pub(crate) fn set_plan(&self, plan: Option<&TrafficPlan>) {
        let mut board = self.0.lock();
        if board.plan.as_ref() != plan {
            board.plan = plan.cloned();
        }
    }

    /// True if the leader's plan has both nodes in one group with a readiness port.
    pub(crate) fn serve_together(&self, one: &NodeId, other: &NodeId) -> bool {
        let board = self.0.lock();
        let group = |node| board.plan.as_ref()?.groups.get(node);
        group(one).is_some() && group(one) == group(other)
    }

    /// Returns the reports that have not expired.
    pub(crate) fn reports(&self) -> BTreeMap<NodeId, TrafficReport> {
        let (reports, now) = (&mut self.0.lock().reports, Instant::now());
        reports.retain(|_, (expires_at, _)| now < *expires_at);
        reports
            .iter()
            .map(|(node, (_, report))| (node.clone(), report.clone()))
            .collect()
    }

    /// Stores the report of `node`, whose group has this `readiness`, and returns its order.
    /// The outer `None` is for a group that the revision lacks.
    pub(crate) fn exchange(
        &self,
        node: NodeId,
        mut report: TrafficReport,
        readiness: Option<Option<Readiness>>,
        floating_ips: &[FloatingIp],
    ) -> TrafficOrder {
        let mut board = self.0.lock();
        let plan = board.plan.as_ref();
        let serves = plan.and_then(|plan| plan.serves.get(&node).copied());
        let probes = plan
            .filter(|plan| plan.probing.contains(&node))
            .map(|plan| plan.ports.clone());
        let crowded = TIME_PER_NODE * u32::try_from(board.reports.len()).unwrap_or(u32::MAX);
        let is_free =
            |it: &FloatingIp| plan.is_some_and(|plan| !plan.taken_ips.contains(&it.ip.into()));
        let mut order = TrafficOrder {
            authorized_keys: None,
            has_transfer: plan.is_some_and(|plan| plan.transferring.contains(&node)),
            is_from_leader: plan.is_some(),
            pulls: board.pulls_of(&node),
            readiness: readiness.flatten(),
            is_group_removed: readiness.is_none(),
            floating_ips: Some(floating_ips.iter().copied().filter(is_free).collect()),
            uses_legacy_vrrp: plan.and_then(|plan| plan.uses_legacy_vrrp.get(&node).copied()),
            serves,
            next_in: match (&probes, readiness) {
                (Some(_), _) => PROBING_EVERY,
                (None, Some(None)) if plan.is_some() => IDLE_EVERY.max(crowded),
                (None, _) => READINESS_EVERY.max(crowded),
            },
            probes: probes.unwrap_or_default(),
        };
        if let Some((plan, readiness)) = plan.zip(order.readiness.as_mut()) {
            let floating_ip = &mut readiness.floating_ip;
            floating_ip.take_if(|ip| plan.taken_ips.contains(&(*ip).into()));
        }
        // The node opens its port when it gets this order.
        report.is_withdrawn &= serves != Some(true);
        report.ports = report.ports.into_iter().take(MAX_PROBED_PORTS).collect();
        let expires_at = Instant::now() + order.next_in + LATE_AFTER;
        board.reports.insert(node, (expires_at, report));
        order
    }
}

#[cfg(test)]
mod tests {
    use kit_model::Generation;

    use super::*;

    fn withdrawn() -> TrafficReport {
        TrafficReport {
            generation: Generation(1),
            serves: false,
            is_withdrawn: true,
            failed_probe: None,
            runs_keepalived: false,
            uses_legacy_vrrp: None,
            ports: BTreeMap::new(),
        }
    }

    #[tokio::test]
    async fn node_that_is_told_to_serve_no_longer_counts_as_withdrawn() {
        let (board, node) = (TrafficBoard::default(), NodeId::from("n1"));
        board.set_plan(Some(&TrafficPlan {
            serves: [(node.clone(), true)].into(),
            ..TrafficPlan::default()
        }));
        let order = board.exchange(node.clone(), withdrawn(), None, &[]);
        assert_eq!(order.serves, Some(true));
        assert!(!board.reports()[&node].is_withdrawn);
    }

    #[tokio::test]
    async fn floating_ip_waits_for_the_machine_that_has_the_address() {
        let (board, ip) = (TrafficBoard::default(), [10, 0, 0, 9]);
        let readiness = Readiness {
            floating_ip: Some(ip.into()),
            ..Readiness::default()
        };
        let ordered = |taken_ips| {
            board.set_plan(Some(&TrafficPlan {
                taken_ips,
                ..TrafficPlan::default()
            }));
            let order = board.exchange(
                "n1".into(),
                withdrawn(),
                Some(Some(readiness)),
                &[FloatingIp::new(ip.into())],
            );
            let first = order.readiness.unwrap().floating_ip;
            assert_eq!(order.floating_ips.unwrap().pop().map(|it| it.ip), first);
            first
        };
        assert_eq!(ordered([ip.into()].into()), None);
        assert_eq!(ordered([].into()), Some(ip.into()));
    }

    #[tokio::test(start_paused = true)]
    async fn report_of_a_silent_node_expires() {
        let board = TrafficBoard::default();
        let order = board.exchange("n1".into(), withdrawn(), None, &[]);
        assert!(!order.is_from_leader);
        tokio::time::advance(order.next_in).await;
        assert_eq!(board.reports().len(), 1);
        tokio::time::advance(LATE_AFTER).await;
        assert!(board.reports().is_empty());
    }
}
