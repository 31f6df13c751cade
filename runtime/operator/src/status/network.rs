//! Findings of the nodes' probes: closed ports, and addresses that differ from the file.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{
    DOCKER_DATA_PATH_PORT, Finding, NetworkFacts, NodeId, Spec, SwarmPort, SwarmSettings,
    describe_closed_port,
};
use kit_system::{OperatorError, ResultExt as _, codes};

use super::conditions::{MAX_NAMES, list};
use crate::{ClusterView, ConditionReport, MemberReport, MtuCheck, Operator, Report, Result};

/// Code of a closed port.
pub const PORT_CLOSED: &str = "KIT7101";

/// Age of a machine from which its facts must be known.
const FIRST_REPORT_WITHIN: Duration = Duration::from_mins(3);

/// The same after a node has joined or returned: two reports with their timeouts.
const NEXT_REPORT_WITHIN: Duration = Duration::from_mins(1);

/// Ports of the Swarm, as the nodes have probed them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PortCheck {
    /// Description of each closed port, by its name, such as `4789/udp`.
    pub closed: BTreeMap<String, Finding>,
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
        let closed = Vec::from_iter(network.closed.keys().map(|port| port.name(data_path_port)));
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
pub(super) fn by_node(members: &[MemberReport]) -> BTreeMap<&NodeId, &MemberReport> {
    members
        .iter()
        .flat_map(|member| member.nodes.iter().map(move |node| (&node.id, member)))
        .collect()
}

/// Returns the port of overlay networks, as a manager reports it.
fn reported_port(members: &[MemberReport]) -> Option<u16> {
    let mut managers = members.iter().filter(|member| member.is_manager());
    managers.find_map(|manager| manager.network()?.data_path_port)
}

/// Returns the warning about ready nodes without facts, while others have some. A new machine has
/// time for its first report.
pub fn unheard_warning(report: &Report) -> Option<Finding> {
    let names = report.names_of(|member| {
        let mut times = member
            .machines
            .iter()
            .filter_map(|machine| machine.created_at);
        let mut changes = member.nodes.iter().filter_map(|node| node.changed_at);
        let is_new = member.operation.is_some()
            || changes.any(|at| report.observed_at - at < NEXT_REPORT_WITHIN)
            || times.any(|at| report.observed_at - at < FIRST_REPORT_WITHIN);
        member.is_in_swarm() && member.is_ready() && member.facts.is_none() && !is_new
    })?;
    report
        .members
        .iter()
        .any(|member| member.facts.is_some())
        .then(|| Finding {
            problem: format!(
                "no facts arrive from {names}, so a full disk or a closed port goes unnoticed"
            ),
            advice: format!(
                "Check that port {} of the managers is open",
                SwarmPort::Join.name(0)
            ),
        })
}

impl PortCheck {
    /// Evaluates the probes in the facts of `members`.
    pub fn of(members: &[MemberReport]) -> Self {
        let by_node = by_node(members);
        let mut paths: BTreeMap<SwarmPort, Vec<_>> = BTreeMap::new();
        let mut is_complete = true;
        for from in members {
            is_complete &= from.facts.is_some() || !from.is_in_swarm();
            let Some(network) = from.network() else {
                continue;
            };
            is_complete &= network.is_settled;
            for (port, nodes) in &network.closed {
                let targets = nodes.iter().filter_map(|node| by_node.get(node));
                for to in targets.filter(|to| to.is_manager() || !port.is_only_on_managers()) {
                    // A closed port of a manager can be the reason why a node that runs is not
                    // ready.
                    if to.is_ready() || to.facts.is_some() {
                        paths
                            .entry(*port)
                            .or_default()
                            .push((&from.address, &to.address));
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

/// Returns the warning about networks without addresses. On Docker 29.7.2, one of them also makes
/// other networks "not found" by name (moby/moby@1b7bdd064c).
fn allocation_warning(networks: &[kit_model::OverlayNetwork]) -> Option<String> {
    let failed = networks.iter().filter(|it| !it.is_allocated);
    let names = list(failed.map(|it| &it.name).sorted(), MAX_NAMES)?;
    Some(format!(
        "overlay networks have no addresses, so their tasks cannot start, and Docker 29 may not \
         find other networks by name: {names}. Create them again with an unused subnet"
    ))
}

impl Operator {
    /// Checks that the running Swarm has the settings of `spec`. Docker is asked, because a Swarm
    /// that was taken over may have others than the committed revision.
    pub(crate) async fn check_swarm_settings(&self, view: &ClusterView, spec: &Spec) -> Result<()> {
        if let Some(engine) = &view.engine
            && spec.swarm != SwarmSettings::default()
        {
            let formed = self.in_time(engine.settings()).await.context(
                codes::NO_MANAGER_ANSWERS,
                "cannot read the settings of the Swarm",
            )?;
            if let Some(formed) = formed.or_else(|| Some(view.committed()?.swarm))
                && let Some(difference) = formed.difference(&spec.swarm)
            {
                return Err(OperatorError::new(codes::CHANGE_REFUSED, difference));
            }
        }
        Ok(())
    }

    /// Returns the findings of the nodes' probes, for the plan from `committed` to `new`.
    pub(crate) async fn network_warnings(
        &self,
        view: &ClusterView,
        committed: &Spec,
        new: &Arc<Spec>,
    ) -> Vec<String> {
        let mut report = self.report_of(view, Some(committed));
        self.read_monitor(view, &mut report.members).await;
        self.check_network(view, Some(new), &mut report).await;
        if new.swarm.ingress_mtu.is_some() && committed.swarm.ingress_mtu != new.swarm.ingress_mtu {
            let warning = "`ingress_mtu` counts only for a new Swarm: Kit does not change the network ingress of this one";
            report.warnings.push(warning.to_owned());
        }
        let closed = report.ports.closed.values().map(Finding::to_string);
        closed.chain(report.warnings).collect()
    }

    /// Adds a condition for each closed port, and warnings about missing facts, the MTU, and what
    /// differs from `spec`. The members must have their facts.
    pub(super) async fn check_network(
        &self,
        view: &ClusterView,
        spec: Option<&Arc<Spec>>,
        report: &mut Report,
    ) {
        let unheard = unheard_warning(report);
        let Report {
            members, warnings, ..
        } = report;
        report.ports = PortCheck::of(members);
        for finding in report.ports.closed.values() {
            report.conditions.push(ConditionReport::urgent(
                PORT_CLOSED,
                finding.to_string(),
                None,
            ));
        }
        warnings.extend(unheard.iter().map(Finding::to_string));
        if let Some((port, spec)) = reported_port(members).zip(spec)
            && spec.swarm.data_path_port.is_none()
            && port != DOCKER_DATA_PATH_PORT
        {
            warnings.push(format!(
                "overlay networks use port {port}/udp: write `data_path_port = {port}` in the managers' group, so that a plan probes it"
            ));
        }
        warnings.extend(
            members
                .iter()
                .filter_map(|member| data_path_warning(member, spec?)),
        );
        if let Some(engine) = &view.engine
            && let Ok(networks) = self.in_time(engine.overlay_networks()).await
        {
            report.mtu = MtuCheck::of(&networks, members);
            warnings.extend(allocation_warning(&networks));
        }
        if let MtuCheck::TooLarge(finding) = &report.mtu {
            warnings.push(finding.to_string());
        }
    }
}

/// Returns the warning about a node whose overlay traffic does not use the address of the file.
fn data_path_warning(member: &MemberReport, spec: &Spec) -> Option<String> {
    let address = &member.address;
    let own = spec.ip_of(address)?;
    let used = member.network()?.data_path_ip.unwrap_or(own);
    let wanted = spec.data_path_ip(address).unwrap_or(own);
    (used != wanted).then(|| {
        format!(
            "{address} sends overlay traffic from {used}, and its `data_path_ip` is {wanted}. Docker changes that only when the \
             member joins as a new node; to keep it, write `data_path_ip = {used}` in its `node`"
        )
    })
}
