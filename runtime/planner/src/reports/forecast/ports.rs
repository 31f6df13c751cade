//! Forecast of the published ports that close on nodes.

use std::collections::BTreeSet;
use std::fmt;

use kit_model::{Address, Node, PublishedPort, Spec, SwarmView};
use serde::Serialize;

use crate::scheduling::data::shortened;

/// Published ports of the nodes that are replaced, restarted or removed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct PortForecast {
    /// Each as `8080/tcp`, the lowest first.
    pub ports: Vec<String>,
    /// Number of nodes with one of them.
    pub nodes: usize,
    /// Groups of those nodes without `readiness`, and without a load balancer of the file.
    pub unannounced: BTreeSet<String>,
}

impl PortForecast {
    /// Returns `None` if no port closes. `spec_of` returns the revision with the settings of a node.
    pub(super) fn new<'a>(
        swarm: &SwarmView,
        leaving: impl Iterator<Item = &'a Node>,
        spec_of: impl Fn(&Address) -> &'a Spec,
    ) -> Option<Self> {
        let (mut forecast, mut ports) = (Self::default(), BTreeSet::new());
        for (node, address) in leaving.filter_map(|node| Some((node, node.address.as_ref()?))) {
            let own = swarm.workload.services().iter().flat_map(|service| {
                let is_here =
                    |port: &&PublishedPort| port.is_ingress || service.has_task_on(&node.id);
                service.ports.iter().filter(is_here)
            });
            let own = Vec::from_iter(own.map(|port| (port.number, &port.protocol)));
            if own.is_empty() {
                continue;
            }
            forecast.nodes += 1;
            ports.extend(own);
            let spec = spec_of(address);
            let mut balancers = spec.resources.iter();
            if spec
                .group_of(address)
                .is_none_or(|group| group.readiness.is_none())
                && !balancers.any(|balancer| spec.is_target_of(address, &balancer.address))
            {
                forecast.unannounced.insert(address.group().to_owned());
            }
        }
        let name = |(number, protocol)| format!("{number}/{protocol}");
        forecast.ports = ports.into_iter().map(name).collect();
        (forecast.nodes > 0).then_some(forecast)
    }
}

impl fmt::Display for PortForecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ports = shortened(&self.ports, ", ");
        let verb = if self.ports.len() == 1 {
            "closes"
        } else {
            "close"
        };
        let nodes = if self.nodes == 1 { "node" } else { "nodes" };
        write!(f, "Ports: {ports} {verb} on {} {nodes}, ", self.nodes)?;
        if self.unannounced.is_empty() {
            return f.write_str("after a notice to load balancers");
        }
        let groups = shortened(&self.unannounced, ", ");
        write!(
            f,
            "without notice to a load balancer: set `readiness` in {groups}"
        )
    }
}
