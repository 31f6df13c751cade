//! Findings of the nodes' probes: closed ports, and addresses that differ from the file.

use std::collections::BTreeMap;
use std::time::Duration;

use kit_model::{
    Address, DOCKER_DATA_PATH_PORT, NetworkFacts, NodeId, Role, Spec, SwarmPort, SwarmSettings,
    Timestamp, describe_closed_port,
};
use kit_system::{OperatorError, ResultExt as _, codes};

use super::conditions::{MAX_MEMBERS, list};
use crate::{ClusterView, ConditionReport, MemberReport, MemberState, Operator, Report, Result};

/// Code of a closed port.
pub(crate) const PORT_CLOSED: &str = "KIT7101";

/// Age of a machine from which its facts must be known.
const FIRST_REPORT_WITHIN: Duration = Duration::from_mins(3);

/// Ports of the Swarm, as the nodes have probed them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PortCheck {
    /// Description of each closed port, by its name, such as `4789/udp`.
    pub closed: BTreeMap<String, String>,
    /// True if no other port can be closed: all nodes have reported, and no result is pending.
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

/// Returns the port of overlay networks, as a manager reports it.
fn reported_port(members: &[MemberReport]) -> Option<u16> {
    let mut managers = members.iter().filter(|it| it.role == Role::Manager);
    managers.find_map(|manager| manager.network()?.data_path_port)
}

/// Returns the warning about ready nodes without facts, while others have some. A new machine has
/// time for its first report.
pub(crate) fn unheard_warning(members: &[MemberReport], now: Timestamp) -> Option<String> {
    let is_new = |member: &MemberReport| {
        let mut times = member.machines.iter().filter_map(|it| it.created_at);
        member.operation.is_some() || times.any(|at| now - at < FIRST_REPORT_WITHIN)
    };
    let unheard = members.iter().filter(|it| {
        it.is_in_swarm() && it.state == MemberState::Ready && it.facts.is_none() && !is_new(it)
    });
    let names = Vec::from_iter(unheard.map(|member| member.address.as_str()));
    (!names.is_empty() && members.iter().any(|it| it.facts.is_some())).then(|| {
        format!(
            "no facts arrive from {}, so a full disk or a closed port goes unnoticed. Check that port {} of the managers is open",
            list(&names, MAX_MEMBERS),
            SwarmPort::Join.name(0)
        )
    })
}

impl PortCheck {
    pub(crate) fn of(members: &[MemberReport]) -> Self {
        // A closed port of a manager can be the reason why a node that runs is not ready.
        let runs =
            |member: &MemberReport| member.state == MemberState::Ready || member.facts.is_some();
        let by_node = by_node(members);
        let mut paths: BTreeMap<SwarmPort, Vec<(&Address, &Address)>> = BTreeMap::new();
        let nodes = || members.iter().filter(|member| member.is_in_swarm());
        let mut is_complete = nodes().all(|member| member.facts.is_some());
        for (from, network) in members.iter().filter_map(|it| Some((it, it.network()?))) {
            is_complete &= network.is_settled;
            for (port, nodes) in &network.closed {
                let targets = nodes.iter().filter_map(|node| by_node.get(node));
                for to in
                    targets.filter(|it| it.role == Role::Manager || !port.is_only_on_managers())
                {
                    if runs(to) {
                        let path = (&from.address, &to.address);
                        paths.entry(*port).or_default().push(path);
                    } else {
                        is_complete = false;
                    }
                }
            }
        }
        let data_path_port = reported_port(members).unwrap_or(DOCKER_DATA_PATH_PORT);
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
    /// Checks that the running Swarm has the settings of `spec`. Docker is asked, because a Swarm
    /// that was taken over may have others than the committed revision.
    pub(crate) async fn check_swarm_settings(&self, view: &ClusterView, spec: &Spec) -> Result<()> {
        let Some(engine) = view
            .engine
            .iter()
            .find(|_| spec.swarm != SwarmSettings::default())
        else {
            return Ok(());
        };

        let what = "cannot read the settings of the Swarm";
        let formed = self
            .in_time(engine.settings())
            .await
            .context(codes::NO_MANAGER_ANSWERS, what)?;
        let formed = formed.or_else(|| Some(view.committed()?.swarm));
        match formed.and_then(|formed| formed.difference(&spec.swarm)) {
            Some(difference) => Err(OperatorError::new(
                codes::CHANGE_REFUSED,
                difference.to_string(),
            )),
            None => Ok(()),
        }
    }

    /// Returns the findings of the nodes' probes, for the plan of `spec`.
    pub(crate) async fn network_warnings(&self, view: &ClusterView, spec: &Spec) -> Vec<String> {
        let mut report = self.report_of(view, Some(spec));
        report.add_facts(&self.read_monitor(view, &report.members).await);
        report.warnings.clear();
        report.add_probes(Some(spec));
        self.check_mtu(view, &mut report).await;
        let committed_mtu = view.committed().map(|it| it.swarm.ingress_mtu);
        if spec.swarm.ingress_mtu.is_some() && committed_mtu != Some(spec.swarm.ingress_mtu) {
            let warning = "`ingress_mtu` counts only for a new Swarm: Kit does not change the network ingress of this one";
            report.warnings.push(warning.to_owned());
        }
        let closed = report.ports.closed.into_values();
        closed.chain(report.warnings).collect()
    }
}

impl Report {
    /// Adds a condition for each closed port, and warnings about missing facts and what differs from
    /// `spec`. The members must have their facts.
    pub(crate) fn add_probes(&mut self, spec: Option<&Spec>) {
        self.ports = PortCheck::of(&self.members);
        let conditions = self
            .ports
            .closed
            .values()
            .map(|finding| ConditionReport::urgent(PORT_CLOSED, finding.clone(), None));
        self.conditions.extend(conditions);
        self.warnings
            .extend(unheard_warning(&self.members, self.observed_at));
        if let Some((port, spec)) = reported_port(&self.members).zip(spec)
            && spec.swarm.data_path_port.is_none()
            && port != DOCKER_DATA_PATH_PORT
        {
            self.warnings.push(format!(
                "overlay networks use port {port}/udp: write `data_path_port = {port}` in the managers' group, so that a plan probes it"
            ));
        }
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
