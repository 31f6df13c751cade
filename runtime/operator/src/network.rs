//! Findings of the nodes' probes: closed ports, and addresses that differ from the file.

use std::collections::BTreeMap;

use kit_model::{
    Address, DOCKER_DATA_PATH_PORT, NetworkFacts, NodeId, Role, Spec, SwarmPort,
    describe_closed_port,
};

use crate::Operator;
use crate::condition::ConditionReport;
use crate::health::MemberState;
use crate::report::{MemberReport, Report};
use crate::view::ClusterView;

/// Code of a closed port.
pub(crate) const PORT_CLOSED: &str = "KIT7101";

/// Ports of the Swarm, as the ready nodes have probed them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PortCheck {
    /// Description of each closed port, by its name, such as `4789/udp`.
    pub closed: BTreeMap<String, String>,
    /// True if no other port can be closed: no result is pending, or about a node that is down.
    pub is_complete: bool,
}

impl MemberReport {
    pub(crate) fn network(&self) -> Option<&NetworkFacts> {
        self.facts.as_ref()?.network.as_ref()
    }

    /// Returns the cell of `kitc status --all`: `open to 4 nodes`.
    pub(crate) fn ports_cell(&self) -> Option<String> {
        let network = self.network()?;
        let data_path_port = network.data_path_port?;
        let closed = Vec::from_iter(network.closed.keys().map(|it| it.name(data_path_port)));
        Some(match network.probed {
            _ if !closed.is_empty() => format!("cannot reach {}", closed.join(", ")),
            _ if !network.is_settled => "probing".to_owned(),
            0 => "no node to probe".to_owned(),
            1 => "reaches 1 node".to_owned(),
            nodes => format!("reaches {nodes} nodes"),
        })
    }
}

/// Returns the members by the IDs of their nodes.
pub(crate) fn by_node(members: &[MemberReport]) -> BTreeMap<NodeId, &MemberReport> {
    let mut by_node = BTreeMap::new();
    for member in members {
        by_node.extend(
            member
                .nodes
                .iter()
                .map(|it| (it.id.as_str().into(), member)),
        );
    }
    by_node
}

impl PortCheck {
    pub(crate) fn of(members: &[MemberReport]) -> Self {
        let is_ready = |member: &MemberReport| member.state == MemberState::Ready;
        let by_node = by_node(members);
        let mut paths: BTreeMap<SwarmPort, Vec<(&Address, &Address)>> = BTreeMap::new();
        let mut is_complete = members.iter().any(|member| member.network().is_some());
        for (from, network) in members.iter().filter_map(|it| Some((it, it.network()?))) {
            is_complete &= network.is_settled;
            for (port, nodes) in &network.closed {
                let targets = nodes.iter().filter_map(|node| by_node.get(node));
                for to in
                    targets.filter(|it| it.role == Role::Manager || !port.is_only_on_managers())
                {
                    if is_ready(from) && is_ready(to) {
                        let path = (&from.address, &to.address);
                        paths.entry(*port).or_default().push(path);
                    } else {
                        is_complete = false;
                    }
                }
            }
        }
        let managers = members.iter().filter(|it| it.role == Role::Manager);
        let mut ports = managers.filter_map(|manager| manager.network()?.data_path_port);
        let data_path_port = ports.next().unwrap_or(DOCKER_DATA_PATH_PORT);
        let closed = paths.iter().map(|(port, paths)| {
            let finding = describe_closed_port(*port, data_path_port, paths);
            (port.name(data_path_port), finding)
        });
        Self {
            closed: closed.collect(),
            is_complete,
        }
    }
}

impl Operator {
    /// Returns the findings of the nodes' probes, for the plan of `spec`.
    pub(crate) async fn network_warnings(&self, view: &ClusterView, spec: &Spec) -> Vec<String> {
        let mut report = self.report_of(view, Some(spec));
        report.add_facts(&self.read_monitor(view, &report.members).await);
        report.warnings.clear();
        report.add_probes(Some(spec));
        self.check_mtu(&mut report).await;
        let closed = report.ports.closed.into_values();
        closed.chain(report.warnings).collect()
    }
}

impl Report {
    /// Adds a condition for each closed port, and a warning for each address that differs from
    /// `spec`. The members must have their facts.
    pub(crate) fn add_probes(&mut self, spec: Option<&Spec>) {
        self.ports = PortCheck::of(&self.members);
        let conditions = self.ports.closed.values().map(|finding| ConditionReport {
            address: None,
            code: PORT_CLOSED,
            message: finding.clone(),
            action_required: true,
            command: None,
        });
        self.conditions.extend(conditions);
        let warning = |member| data_path_warning(member, spec?);
        self.warnings
            .extend(self.members.iter().filter_map(warning));
    }
}

/// Returns the warning about a node whose overlay traffic does not use the address of the file.
fn data_path_warning(member: &MemberReport, spec: &Spec) -> Option<String> {
    let address = &member.address;
    let own = spec.members.get(address)?.ip?;
    let used = member.network()?.data_path_ip.unwrap_or(own);
    let wanted = spec.data_path_ip(address).unwrap_or(own);
    (used != wanted).then(|| {
        format!(
            "{address} sends overlay traffic from {used}, and its `data_path_ip` is {wanted}. Docker changes that only when the \
             member joins as a new node; to keep it, write `data_path_ip = {used}` in `nodes`"
        )
    })
}
