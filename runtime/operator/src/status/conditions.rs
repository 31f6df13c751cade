//! Reasons why members are pending or need a person, as `kitc status`, `kitc plan` and the web page
//! show them.

use std::collections::BTreeMap;
use std::fmt::Display;

use itertools::{Itertools as _, chain};
use kit_model::{
    Address, BlockedCondition, Claim, Condition, Finding, HostProblem, Inventory, Kitc, MachineId,
    Node, Spec, Wording,
};
use kit_planner::Outlook;
use serde::Serialize;
use serde_json::json;

use crate::ClusterView;

/// A reason why something is pending, or why it needs a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ConditionReport {
    /// The member, slot or resource; none for the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<Address>,
    /// The code for `kitc explain`.
    pub code: &'static str,
    /// Description with its values.
    #[serde(serialize_with = "as_text")]
    pub message: Finding,
    /// True if it does not resolve by itself.
    pub action_required: bool,
    /// The command that resolves it, if there is one. `FILE` in it is the cluster's file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// Equal for the conditions of one code that are shown as one.
    #[serde(skip)]
    pub(crate) cause: serde_json::Value,
    /// None for a problem that only an operator's process knows.
    #[serde(skip)]
    pub reason: Option<Condition>,
}

fn as_text<S: serde::Serializer>(finding: &Finding, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(finding)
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

/// The number of members or networks that are listed for one cause.
pub(crate) const MAX_NAMES: usize = 5;

impl ConditionReport {
    /// Describes a condition of the planner. `address` is none for the whole cluster.
    pub fn new(address: Option<&Address>, reason: &Condition, wording: Wording) -> Self {
        Self {
            address: address.cloned(),
            code: reason.code(),
            message: reason.finding_in(wording),
            action_required: reason.needs_action(),
            command: reason.command(address).as_ref().map(Kitc::to_string),
            cause: cause_of(reason),
            reason: Some(reason.clone()),
        }
    }

    /// Returns a problem of the whole cluster that the operator has found, and that needs a person.
    pub(crate) fn urgent(code: &'static str, message: String, command: Option<Kitc>) -> Self {
        Self {
            address: None,
            code,
            cause: message.as_str().into(),
            message: message.into(),
            action_required: true,
            command: command.as_ref().map(Kitc::to_string),
            reason: None,
        }
    }

    /// True if it still holds in a converged cluster. There, the conditions of groups and resources
    /// are outdated, except those of autoscaling.
    pub(super) fn outlasts_convergence(&self) -> bool {
        self.address.is_none() || self.reason.iter().any(Condition::is_about_autoscaling)
    }

    /// True if it says why a host does not answer.
    fn explains_silent_host(&self) -> bool {
        matches!(
            self.reason,
            Some(
                Condition::HostRestarts { .. }
                    | Condition::HostUnreachable { .. }
                    | Condition::HostRefuses { .. }
                    | Condition::HostBusy { .. }
                    | Condition::PlannedReboot { .. }
                    | Condition::MemberPaused { .. }
            )
        )
    }
}

/// Replaces first addresses by those of the file.
pub(crate) fn use_current_addresses(conditions: &mut [ConditionReport], moves: &kit_graph::Moves) {
    for ConditionReport {
        address,
        message,
        command,
        ..
    } in conditions
    {
        *address = address.take().map(|address| address.current(moves));
        message.problem = moves.in_text(&message.problem);
        // A shell would need quotes for a key, and commands accept the first address too.
        if let Some(command) = command
            && !moves.in_text(command).contains('[')
        {
            *command = moves.in_text(command);
        }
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
    let addresses = list(all.iter().flat_map(|one| &one.address), MAX_NAMES);
    ConditionGroup {
        text: format!(
            "{} [{}]",
            about_address(addresses, &first.message),
            first.code
        ),
        action_required: first.action_required,
        commands: all
            .iter()
            .filter_map(|one| one.command.clone())
            .dedup()
            .collect(),
    }
}

/// Joins names with commas: the first `max`, and the number of the others. None without names.
pub(crate) fn list(mut names: impl Iterator<Item: Display>, max: usize) -> Option<String> {
    let listed = names.by_ref().take(max).join(", ");
    match names.count() {
        0 => (!listed.is_empty()).then_some(listed),
        others => Some(format!("{listed} and {others} more")),
    }
}

/// Returns `ADDRESS: MESSAGE`, or only the message if it is about the whole cluster.
pub fn about_address(address: Option<impl Display>, message: &impl Display) -> String {
    address.map_or_else(
        || message.to_string(),
        |address| format!("{address}: {message}"),
    )
}

pub(super) type Conditions = BTreeMap<Option<Address>, Vec<ConditionReport>>;

impl ClusterView {
    /// Returns the conditions of the planner, and those that the operator observes itself.
    pub(super) fn conditions(
        &self,
        spec: Option<&Spec>,
        inventory: &Inventory,
        outlook: &Outlook,
    ) -> Conditions {
        let report = |address: Option<&Address>, reason: &Condition| {
            ConditionReport::new(address, reason, self.wording)
        };
        let mut conditions = Conditions::new();
        for BlockedCondition { address, reason } in &outlook.conditions {
            // The cluster state has these, also if the plan of the leader is not known here.
            if !matches!(
                reason,
                Condition::ServiceHarmed(_) | Condition::DataLost { .. }
            ) {
                conditions
                    .entry(address.clone())
                    .or_default()
                    .push(report(address.as_ref(), reason));
            }
        }
        let harm = self
            .last_state()
            .and_then(|state| state.guard.stopped.clone());
        let unmanaged = self.unmanaged_nodes().map(|node| Condition::UnmanagedNode {
            node: node.id.clone(),
            ip: node.ip,
        });
        for reason in chain(harm.map(Condition::ServiceHarmed), unmanaged) {
            conditions
                .entry(None)
                .or_default()
                .push(report(None, &reason));
        }
        // The provider's list shows without a controller that something else has a member's IP.
        for (address, member) in spec.iter().flat_map(|spec| &spec.members) {
            if let Some(other) = inventory
                .unmanaged
                .iter()
                .find(|other| member.ip == Some(other.ip))
            {
                let reason = Condition::IpHeldByUnmanaged {
                    what: other.what.clone(),
                };
                conditions
                    .entry(Some(address.clone()))
                    .or_insert(vec![report(Some(address), &reason)]);
            }
        }
        for machine in &inventory.machines {
            let Some(reason) = self.host_condition(inventory, &machine.id) else {
                continue;
            };
            let mut own = report(Some(&machine.ownership.address), &reason);
            // The controller decides if a person is needed.
            own.action_required = false;
            let reported = conditions.entry(own.address.clone()).or_default();
            if !reported
                .iter()
                .any(|other| other.code == own.code || other.explains_silent_host())
            {
                reported.insert(0, own);
            }
        }
        conditions
    }

    /// Returns the condition of a host that is busy, has failed to boot, or does not answer this
    /// machine.
    fn host_condition(&self, inventory: &Inventory, host: &MachineId) -> Option<Condition> {
        let because = match self.leader {
            Some(_) => "the Swarm leader reports no restart",
            None => "Kit restarts no host without a Swarm leader",
        };
        Some(match inventory.problems.get(host).cloned() {
            Some(HostProblem::BootFailed(why)) => Condition::BootFailed { why },
            Some(HostProblem::Unreachable {
                why,
                is_running: true,
                ..
            }) => Condition::HostRefuses { why },
            Some(HostProblem::Unreachable { why, .. }) => Condition::HostUnreachable {
                why,
                because: because.to_owned(),
            },
            Some(HostProblem::DockerDown) => return None,
            None => Condition::HostBusy {
                work: inventory.boot_work(host)?,
            },
        })
    }

    /// Returns the nodes that belong to no member or slot.
    pub(super) fn unmanaged_nodes(&self) -> impl Iterator<Item = &Node> {
        // The node of a terminated machine has no proven slot while the Swarm still reports it as
        // ready.
        let is_former = |claim: &Claim| {
            claim.address.slot().is_some() && self.operation_of(&claim.address).is_some()
        };
        let nodes = self.swarm.iter().flat_map(|swarm| &swarm.nodes);
        nodes.filter(move |node| node.address.is_none() && !node.claim.iter().any(is_former))
    }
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
