//! Reasons why members are pending or need a person, as `kitc status`, `kitc plan` and the web page
//! show them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use itertools::Itertools as _;
use kit_model::{Address, ClusterState, Condition, HostProblem, Inventory, Node, Spec, Wording};
use kit_planner::Outlook;
use serde::Serialize;
use serde_json::json;

use super::members::MEMBER_PAUSED;
use crate::{ClusterView, MemberReport};

/// A reason why something is pending, or why it needs a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ConditionReport {
    /// The member, slot or resource; none for the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<Address>,
    /// The code for `kitc explain`.
    pub code: &'static str,
    /// Description with its values.
    pub message: String,
    /// True if it does not resolve by itself.
    pub action_required: bool,
    /// The command that resolves it, if there is one. `FILE` in it is the cluster's file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// Equal for the conditions of one code that are shown as one.
    #[serde(skip)]
    pub(crate) cause: serde_json::Value,
}

/// One cause for one or more members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ConditionGroup {
    /// `managers.m2: volume was deleted [KIT7020]`, with the first few members.
    pub text: String,
    /// True if it does not resolve by itself.
    pub action_required: bool,
    /// The commands that resolve it, one for each member.
    pub commands: Vec<String>,
}

/// The number of members that are listed for one cause.
pub(crate) const MAX_MEMBERS: usize = 5;

impl ConditionReport {
    pub(crate) fn new(address: Option<&Address>, reason: &Condition, wording: Wording) -> Self {
        Self {
            address: address.cloned(),
            code: reason.code(),
            message: reason.message_in(wording),
            action_required: reason.needs_action(),
            command: reason.command(address),
            cause: cause_of(reason),
        }
    }

    /// Returns a problem of the whole cluster that the operator has found, and that needs a person.
    pub(crate) fn urgent(code: &'static str, message: String, command: Option<String>) -> Self {
        Self {
            address: None,
            code,
            cause: message.as_str().into(),
            message,
            action_required: true,
            command,
        }
    }

    pub(crate) fn use_current_addresses(&mut self, moves: &kit_graph::Moves) {
        self.address = self.address.as_ref().map(|it| it.current(moves));
        self.message = moves.in_text(&self.message);
        // A shell would need quotes for a key, and commands accept the first address too.
        let command = self.command.as_ref().map(|it| moves.in_text(it));
        self.command = command
            .filter(|it| !it.contains('['))
            .or(self.command.take());
    }
}

/// Returns the fields of a condition without IDs, counts and times, which differ between members.
fn cause_of(reason: &Condition) -> serde_json::Value {
    const IDS: [&str; 5] = ["machine", "machines", "node", "nodes", "volume"];
    let mut cause = json!(reason);
    // A person needs the ID to save the data.
    if !matches!(reason, Condition::DataKept { .. })
        && let Some(fields) = cause
            .as_object_mut()
            .and_then(|variant| variant.values_mut().next()?.as_object_mut())
    {
        fields.retain(|name, value| !value.is_number() && !IDS.contains(&name.as_str()));
    }
    cause
}

/// Merges conditions with the same cause, those that need a person first.
pub(crate) fn grouped<'c>(
    conditions: impl Iterator<Item = &'c ConditionReport>,
) -> Vec<ConditionGroup> {
    let mut causes: Vec<Vec<&ConditionReport>> = Vec::new();
    for condition in conditions {
        let is_same = |other: &ConditionReport| {
            other.code == condition.code && other.cause == condition.cause
        };
        match causes.iter_mut().find(|all| is_same(all[0])) {
            Some(all) => all.push(condition),
            None => causes.push(vec![condition]),
        }
    }
    causes.sort_by_key(|all| !all[0].action_required);
    causes.iter().map(|all| group(all)).collect()
}

/// Merges one or more conditions with the same cause.
fn group(all: &[&ConditionReport]) -> ConditionGroup {
    let first = all[0];
    let mut text = first.message.clone();
    let addresses: Vec<&str> = all
        .iter()
        .filter_map(|one| one.address.as_ref())
        .map(Address::as_str)
        .collect();
    if !addresses.is_empty() {
        text = format!("{}: {text}", list(&addresses, MAX_MEMBERS));
    }
    let commands = all
        .iter()
        .filter_map(|one| one.command.clone())
        .dedup()
        .collect();
    ConditionGroup {
        text: format!("{text} [{}]", first.code),
        action_required: first.action_required,
        commands,
    }
}

/// Joins names with commas: the first `max`, and the number of the others.
pub(crate) fn list(names: &[&str], max: usize) -> String {
    let listed = names.iter().take(max).join(", ");
    match names.len().checked_sub(max) {
        None | Some(0) => listed,
        Some(others) => format!("{listed} and {others} more"),
    }
}

/// Returns `ADDRESS: MESSAGE`, or only the message if it is about the whole cluster.
pub(crate) fn about_address(address: Option<&Address>, message: &impl Display) -> String {
    address.map_or_else(
        || message.to_string(),
        |address| format!("{address}: {message}"),
    )
}

/// Code of [`Condition::ServiceHarmed`].
const SERVICE_HARMED: &str = "KIT7092";

/// Codes of the conditions of a host that does not answer.
const HOST_DOES_NOT_ANSWER: [&str; 4] = ["KIT7063", "KIT7064", "KIT7082", MEMBER_PAUSED];

pub(super) type Conditions = BTreeMap<Option<Address>, Vec<ConditionReport>>;

/// Returns the conditions of the planner, and those that the operator observes itself.
pub(super) fn collect_conditions(
    view: &ClusterView,
    spec: Option<&Spec>,
    cluster_state: Option<&ClusterState>,
    outlook: &Outlook,
) -> Conditions {
    let mut conditions = Conditions::new();
    for blocked in &outlook.conditions {
        conditions
            .entry(blocked.address.clone())
            .or_default()
            .push(ConditionReport::new(
                blocked.address.as_ref(),
                &blocked.reason,
                view.wording,
            ));
    }
    // The cluster state has a stop, also if the plan of the leader is not known here.
    conditions
        .values_mut()
        .for_each(|all| all.retain(|condition| condition.code != SERVICE_HARMED));
    let harm = cluster_state
        .and_then(|state| state.guard.stopped.clone())
        .map(Condition::ServiceHarmed);
    let unmanaged = unmanaged_nodes(view, cluster_state).map(|node| Condition::UnmanagedNode {
        node: node.id.clone(),
        ip: node.ip,
    });
    for reason in harm.into_iter().chain(unmanaged) {
        conditions
            .entry(None)
            .or_default()
            .push(ConditionReport::new(None, &reason, view.wording));
    }
    if let Ok(inventory) = &view.inventory {
        if let Some(spec) = spec {
            add_ip_conflicts(&mut conditions, spec, inventory);
        }
        add_host_problems(&mut conditions, inventory, view.leader.is_some());
    }
    conditions
}

pub(super) fn unmanaged_nodes<'a>(
    view: &'a ClusterView,
    cluster_state: Option<&'a ClusterState>,
) -> impl Iterator<Item = &'a Node> {
    // The node of a terminated machine has no proven slot while the Swarm still reports it as
    // ready.
    let is_former = move |node: &Node| {
        let claimed = node
            .claim
            .as_ref()
            .map(|claim| &claim.address)
            .filter(|address| address.slot().is_some());
        claimed
            .zip(cluster_state)
            .is_some_and(|(address, state)| state.intent(address).is_some())
    };
    let nodes = view.swarm.iter().flat_map(|swarm| &swarm.nodes);
    nodes.filter(move |node| node.address.is_none() && !is_former(node))
}

/// Adds a condition for each member whose IP address is in use by something else. The provider's
/// list shows that without a controller.
fn add_ip_conflicts(conditions: &mut Conditions, spec: &Spec, inventory: &Inventory) {
    for other in &inventory.unmanaged {
        let members = spec
            .members
            .iter()
            .filter(|(_, member)| member.ip == Some(other.ip));
        for (address, _) in members {
            let reason = Condition::IpHeldByUnmanaged {
                what: other.what.clone(),
            };
            conditions.entry(Some(address.clone())).or_insert_with(|| {
                vec![ConditionReport::new(
                    Some(address),
                    &reason,
                    inventory.wording(),
                )]
            });
        }
    }
}

/// Adds failed boots of hosts, and hosts that do not answer this machine, unless a controller
/// reports them.
fn add_host_problems(conditions: &mut Conditions, inventory: &Inventory, has_leader: bool) {
    for machine in &inventory.machines {
        let address = Some(machine.ownership.address.clone());
        let reason = match inventory.problems.get(&machine.id) {
            Some(HostProblem::BootFailed(why)) => Condition::BootFailed { why: why.clone() },
            Some(HostProblem::Unreachable { why, .. }) => {
                let because = if has_leader {
                    "the Swarm leader reports no restart"
                } else {
                    "Kit restarts no host without a Swarm leader"
                };
                Condition::HostUnreachable {
                    why: why.clone(),
                    because: because.to_owned(),
                }
            }
            None if let Some(work) = inventory.boot_work(&machine.id) => {
                Condition::HostBusy { work }
            }
            _ => continue,
        };
        // The controller decides if a person is needed.
        let report = ConditionReport::new(address.as_ref(), &reason, inventory.wording());
        let reported = conditions.entry(address).or_default();
        let is_about_host = |condition: &ConditionReport| {
            HOST_DOES_NOT_ANSWER.contains(&condition.code) || condition.code == report.code
        };
        if !reported.iter().any(is_about_host) {
            reported.insert(
                0,
                ConditionReport {
                    action_required: false,
                    ..report
                },
            );
        }
    }
}

/// Conditions that belong to no member. In a converged cluster those of groups and resources are
/// outdated, except the error of a hook.
pub(super) fn conditions_of_no_member(
    conditions: Conditions,
    members: &[MemberReport],
    converged: bool,
) -> Vec<ConditionReport> {
    let of_members: BTreeSet<&Address> = members.iter().map(|member| &member.address).collect();
    let hook_failed = Condition::HookFailed { why: String::new() }.code();
    let is_current = |condition: &ConditionReport| match &condition.address {
        None => true,
        Some(address) => {
            condition.code == hook_failed || (!converged && !of_members.contains(address))
        }
    };
    conditions
        .into_values()
        .flatten()
        .filter(is_current)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_are_merged_if_only_ids_and_times_differ() {
        let moving = |service: &str, seconds| Condition::MovingTasks {
            service: service.to_owned(),
            left: std::time::Duration::from_secs(seconds),
        };
        let unknown = |id: &str| Condition::StateUnknown { machine: id.into() };
        let reports = [
            moving("db1", 5),
            moving("db1", 9),
            moving("db2", 5),
            unknown("a"),
            unknown("b"),
        ]
        .map(|reason| ConditionReport::new(None, &reason, Wording::Machines));
        assert_eq!(grouped(reports.iter()).len(), 3);
    }
}
