//! The witnesses of each node, and what they agree on. The nodes form a ring in order of ID, and each
//! one connects to its successors. So the work of a node does not depend on the size of the Swarm.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{
    Agreement, Endpoint, NodeId, WITNESSES, WitnessOrder, WitnessReport, WitnessTargets,
};
use tokio::time::Instant;

/// Age from which a report is forgotten: its node has missed two.
const LIFETIME: Duration = Duration::from_mins(1);

#[derive(Debug)]
struct Entry {
    at: Instant,
    ip: IpAddr,
    is_manager: bool,
    report: WitnessReport,
}

/// The result of a connection to an endpoint, with the node at its other end.
type Connection<'a> = (&'a NodeId, &'a Endpoint, &'a Result<(), String>);

/// The last report of each node.
#[derive(Debug, Default)]
pub(crate) struct WitnessBoard(BTreeMap<NodeId, Entry>);

impl WitnessBoard {
    pub(crate) fn add(
        &mut self,
        node: NodeId,
        ip: IpAddr,
        is_manager: bool,
        mut report: WitnessReport,
    ) {
        let at = Instant::now();
        report.results.remove(&node);
        self.0.retain(|_, entry| at - entry.at < LIFETIME);
        self.0.insert(
            node,
            Entry {
                at,
                ip,
                is_manager,
                report,
            },
        );
    }

    /// Returns the order for a node that has reported. `is_in_group` is true for the nodes that must
    /// answer at the same ports.
    pub(crate) fn order(
        &self,
        node: &NodeId,
        is_in_group: impl Fn(&NodeId) -> bool,
    ) -> Option<WitnessOrder> {
        let offers = &self.0.get(node)?.report.offers;
        let (inbound, outbound) = (self.inbound(node), self.outbound(node));
        let has_failed = |it: &Agreement| it.result.is_err();
        let agreement = |offer: &Endpoint| {
            let found = self.agreement(offer, inbound.iter().filter(|it| it.1 == offer));
            if offer.port().is_some() {
                return found;
            }
            // With wrong checksums, a node may answer each connection, and open none.
            let own = outbound
                .iter()
                .filter(|it| it.1.network() == offer.network());
            found
                .filter(has_failed)
                .or_else(|| self.agreement(offer, own).filter(has_failed))
        };
        let mut agreements = Vec::from_iter(offers.iter().filter_map(agreement));
        for silent in agreements
            .iter_mut()
            .filter(|it| has_failed(it) && it.endpoint.port().is_some())
        {
            silent.answers_in_group = self.answers_on(&is_in_group, silent);
        }
        Some(WitnessOrder {
            targets: self.targets(node, offers),
            agreements,
        })
    }

    /// Returns [`kit_model::ProbeFacts::unreached`].
    pub(crate) fn unreached(&self, node: &NodeId) -> BTreeMap<NodeId, (String, String)> {
        let failure = |(other, endpoint, result): Connection<'_>| {
            let error = result.clone().err()?;
            Some((other.clone(), (endpoint.network()?.to_owned(), error)))
        };
        self.outbound(node)
            .into_iter()
            .filter_map(failure)
            .take(WITNESSES)
            .collect()
    }

    /// Returns the ports of the next nodes, and the next endpoints in each network of `offers`.
    fn targets(&self, node: &NodeId, offers: &BTreeSet<Endpoint>) -> WitnessTargets {
        let mut lacking = BTreeMap::from_iter(
            offers
                .iter()
                .filter_map(|it| Some((it.network()?, WITNESSES))),
        );
        let later = self.0.range::<NodeId, _>((Excluded(node), Unbounded));
        let mut targets = WitnessTargets::new();
        for (index, (other, entry)) in later.chain(self.0.range::<NodeId, _>(..node)).enumerate() {
            if index >= WITNESSES && lacking.is_empty() {
                break;
            }
            let theirs = || entry.report.offers.iter();
            let mut endpoints = BTreeSet::from_iter(
                theirs()
                    .filter(|it| index < WITNESSES && it.port().is_some())
                    .cloned(),
            );
            let networks = theirs().filter_map(|it| Some((it.network()?, it)));
            for (network, endpoint) in networks.dedup_by(|one, other| one.0 == other.0) {
                if let Some(count) = lacking.get_mut(network) {
                    *count -= 1;
                    endpoints.insert(endpoint.clone());
                }
            }
            lacking.retain(|_, count| *count > 0);
            if !endpoints.is_empty() {
                targets.insert(other.clone(), (entry.ip, endpoints));
            }
        }
        targets
    }

    /// Returns the connections of other nodes to `node`.
    fn inbound(&self, node: &NodeId) -> Vec<Connection<'_>> {
        let mut all = Vec::new();
        for (witness, entry) in &self.0 {
            let results = entry.report.results.get(node).into_iter().flatten();
            all.extend(results.map(|(endpoint, result)| (witness, endpoint, result)));
        }
        all
    }

    /// Returns the connections of `node` to endpoints that are still offered.
    fn outbound(&self, node: &NodeId) -> Vec<Connection<'_>> {
        let mut all = Vec::new();
        for (other, results) in self
            .0
            .get(node)
            .into_iter()
            .flat_map(|it| &it.report.results)
        {
            all.extend(
                results
                    .iter()
                    .map(|(endpoint, result)| (other, endpoint, result)),
            );
        }
        all.retain(|(other, endpoint, _)| {
            self.0
                .get(*other)
                .is_some_and(|it| it.report.offers.contains(*endpoint))
        });
        all
    }

    /// Returns the result of `connections`, if all pass or all fail. That takes two nodes: one may
    /// lie, or have the fault itself. In a Swarm of two, the manager decides about a port alone.
    fn agreement<'a>(
        &self,
        endpoint: &Endpoint,
        connections: impl Iterator<Item = &'a Connection<'a>>,
    ) -> Option<Agreement> {
        let (witnesses, results): (BTreeSet<_>, Vec<_>) =
            connections.map(|it| (it.0.clone(), it.2)).unzip();
        let result = (*results.first()?).clone();
        let decides_alone = self.0.len() == 2
            && endpoint.port().is_some()
            && self.0.get(witnesses.first()?)?.is_manager;
        let are_enough = witnesses.len() > 1 || decides_alone;
        (are_enough && results.iter().all(|it| it.is_ok() == result.is_ok())).then(|| Agreement {
            endpoint: endpoint.clone(),
            witnesses,
            result,
            answers_in_group: false,
        })
    }

    /// True if a witness of a `silent` port reaches it on a node of the group, as all others do.
    fn answers_on(&self, is_in_group: impl Fn(&NodeId) -> bool, silent: &Agreement) -> bool {
        let mut connections = silent.witnesses.iter().flat_map(|it| self.outbound(it));
        connections.any(|(other, endpoint, result)| {
            result.is_ok()
                && endpoint.port() == silent.endpoint.port()
                && is_in_group(other)
                && self
                    .agreement(
                        endpoint,
                        self.inbound(other).iter().filter(|it| it.1 == endpoint),
                    )
                    .is_some()
        })
    }
}

#[cfg(test)]
mod tests;
