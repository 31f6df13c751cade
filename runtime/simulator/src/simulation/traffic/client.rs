//! A client that sends requests to each service. The share that fails is constant between two
//! changes, so the requests are counted, and never simulated one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use kit_model::{Address, TargetState, Timestamp, millis};

use super::Agent;
use crate::simulation::Simulation;
use crate::stack::{REQUESTS_PER_SECOND, ServiceOutage};

/// Share of all requests, in thousandths.
const ALL: u64 = 1_000;

/// Requests of each service, by its position in the stack.
#[derive(Debug, Clone, Default)]
pub(super) struct Client(BTreeMap<usize, Requests>);

#[derive(Debug, Clone, Default)]
struct Requests {
    /// Entrances through which the service has ever answered. Each gets the same share.
    entrances: BTreeSet<Entrance>,
    counted_at: Timestamp,
    /// Thousandths of the requests that have failed since then.
    failing: u64,
    /// Sum of that share over each earlier millisecond.
    failed: u64,
}

/// Way of clients to the published ports.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Entrance {
    FloatingIp(IpAddr),
    /// A load balancer of the file.
    LoadBalancer(Address),
    /// Another load balancer, which checks the readiness ports.
    ReadinessPorts,
    /// One that checks the published port on all nodes. It is used if there is no other entrance.
    AnyNode,
}

impl Requests {
    fn failed_until(&self, at: Timestamp) -> u64 {
        self.failed + self.failing * millis(at - self.counted_at)
    }
}

impl Simulation {
    /// Returns the nodes that get connections from each entrance.
    fn entrances(&self) -> BTreeMap<Entrance, Vec<&Agent>> {
        let (traffic, mut entrances) = (&self.traffic, BTreeMap::<_, Vec<_>>::new());
        for (id, agent) in &traffic.agents {
            let mut add = |entrance| entrances.entry(entrance).or_default().push(agent);
            match agent.floating_ip() {
                Some(ip) if traffic.holders.get(&ip) == Some(id) => add(Entrance::FloatingIp(ip)),
                None if agent.is_in_rotation(self.at) => add(match agent.readiness {
                    Some(_) => Entrance::ReadinessPorts,
                    None => Entrance::AnyNode,
                }),
                _ => {}
            }
            for (address, targets) in &traffic.balancers.0 {
                let target = agent.node.machine.as_ref().and_then(|id| targets.get(id));
                if target.is_some_and(|it| it.state == TargetState::Healthy) {
                    add(Entrance::LoadBalancer(address.clone()));
                }
            }
        }
        entrances
    }

    /// Counts the requests up to now, and finds the share that fails from now on.
    pub(in crate::simulation) fn count_requests(&mut self) {
        if self.ready_at.is_none() || self.cluster.stack().is_empty() {
            return;
        }
        let mut client = std::mem::take(&mut self.traffic.client);
        let entrances = std::cell::LazyCell::new(|| self.entrances());
        for (index, service) in self.cluster.stack().iter().enumerate() {
            let requests = client.0.entry(index).or_default();
            (requests.failed, requests.counted_at) = (requests.failed_until(self.at), self.at);
            requests.failing = if self.scheduler.is_serving(index) {
                0
            } else {
                ALL
            };
            if service.listed.ports.is_empty() || requests.failing == ALL {
                continue;
            }
            let failing_at = |entrance: &Entrance| {
                // A load balancer that checks a port of the host uses only the nodes with a task.
                let is_used = |agent: &&&Agent| {
                    matches!(entrance, Entrance::FloatingIp(_))
                        || self.scheduler.may_listen(
                            index,
                            &agent.node.id,
                            *entrance == Entrance::ReadinessPorts,
                        )
                };
                let used = entrances
                    .get(entrance)
                    .into_iter()
                    .flatten()
                    .filter(is_used);
                let fails = |agent: &&&Agent| {
                    !(agent.is_reachable && self.port_answers(index, &agent.node))
                };
                let failing = ALL * used.clone().filter(fails).count() as u64;
                failing.checked_div(used.count() as u64).unwrap_or(ALL)
            };
            for entrance in entrances.keys() {
                let is_new = match entrance {
                    Entrance::AnyNode => requests.entrances.is_empty(),
                    _ => !requests.entrances.contains(entrance),
                };
                if is_new && failing_at(entrance) < ALL {
                    requests.entrances.insert(entrance.clone());
                }
            }
            let failing: u64 = requests.entrances.iter().map(failing_at).sum();
            requests.failing = failing
                .checked_div(requests.entrances.len() as u64)
                .unwrap_or(ALL);
        }
        drop(entrances);
        self.traffic.client = client;
    }

    /// Adds the requests of the whole run to the results of the services.
    pub(in crate::simulation) fn add_requests(&self, outages: &mut [ServiceOutage]) {
        let time = millis(self.at - self.ready_at.unwrap_or(self.at));
        let number = |share: u64| (share * REQUESTS_PER_SECOND).div_ceil(ALL * 1_000);
        for (outage, requests) in outages.iter_mut().zip(self.traffic.client.0.values()) {
            outage.requests = number(ALL * time);
            outage.failed_requests = number(requests.failed_until(self.at));
        }
    }
}
