//! Reports of members and slots, with their machines, volumes and nodes.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::net::IpAddr;

use itertools::Itertools as _;
use kit_model::{
    Address, Availability, Condition, GroupSpec, Inventory, Machine, MachineState, Node, NodeId,
    NodeRole, NodeState, OperationKind, Phase, Reachability, Role, Spec, SwarmView, Timestamp,
    Volume,
};
use kit_planner::{Drift, DriftKind, ObservedMember, observe_members};
use serde::Serialize;
use strum::IntoStaticStr;

use super::conditions::Conditions;
use crate::{ClusterView, ConditionReport};

/// State of a member or slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, IntoStaticStr)]
#[serde(rename_all = "kebab-case")]
pub enum MemberState {
    /// It failed: its machine or node is down, or it is being repaired.
    NotReady,
    /// The Swarm does not report the state of its node.
    Unknown,
    /// It is being created.
    Pending,
    /// An update replaces its machine.
    Replacing,
    /// The revision no longer contains it.
    Removing,
    /// Its machine runs with its volume, and its node answers.
    Ready,
}

impl MemberState {
    /// Returns the state of a member or slot of the revision.
    fn of(
        observed: &ObservedMember<'_>,
        drift: Option<DriftKind>,
        operation: Option<OperationKind>,
    ) -> Self {
        match drift {
            None | Some(DriftKind::Outdated | DriftKind::Stabilizing) => Self::Ready,
            Some(DriftKind::Unknown) => Self::Unknown,
            Some(DriftKind::NotReady) => match operation {
                Some(OperationKind::Update) => Self::Replacing,
                Some(OperationKind::Remove) => Self::Removing,
                Some(OperationKind::Repair) => Self::NotReady,
                None if has_existed(observed) => Self::NotReady,
                None | Some(OperationKind::Create) => Self::Pending,
            },
        }
    }

    /// The name that people read.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// One member or slot.
#[derive(Debug, Clone, Serialize)]
pub struct MemberReport {
    pub address: Address,
    pub group: String,
    /// The role of its group.
    pub role: Role,
    pub state: MemberState,
    /// True if its machine was created from an earlier revision.
    pub outdated: bool,
    /// The IP address of its machine. Without a machine, that of the file.
    pub ip: Option<IpAddr>,
    /// Its machines. More than one is an error that Kit resolves.
    pub machines: Vec<MachineReport>,
    pub volume: Option<VolumeReport>,
    /// Its second volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_volume: Option<VolumeReport>,
    /// Its nodes in the Swarm. More than one is an error that Kit resolves.
    pub nodes: Vec<NodeReport>,
    /// Facts that its node has reported recently. None if they are unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub facts: Option<kit_model::MachineFacts>,
    /// The difference to the revision: `machine i-1 is stopped`.
    pub drift: Option<String>,
    /// The open operation.
    pub operation: Option<OperationKind>,
    /// Why it is pending, or what a person has to do.
    pub conditions: Vec<ConditionReport>,
    /// Failed replacements in a row.
    pub failures: u32,
}

impl MemberReport {
    pub(super) fn is_running(&self) -> bool {
        self.machines
            .iter()
            .any(|machine| machine.state == MachineState::Running)
    }

    pub fn is_ready(&self) -> bool {
        self.state == MemberState::Ready
    }

    /// Returns its first condition whose reason `is_wanted`.
    pub fn condition(&self, is_wanted: impl Fn(&Condition) -> bool) -> Option<&ConditionReport> {
        self.conditions
            .iter()
            .find(|condition| condition.reason.iter().any(&is_wanted))
    }

    pub fn is_paused(&self) -> bool {
        self.condition(|reason| matches!(reason, Condition::MemberPaused { .. }))
            .is_some()
    }

    /// True if a condition of the last plan still applies. A member that is ready without an
    /// operation only waits for its turn. Of an unknown one nothing is known now.
    fn is_affected_by(&self, condition: &ConditionReport) -> bool {
        let differs = self.drift.is_some();
        match (&condition.reason, self.state) {
            (Some(Condition::MemberPaused { .. }), _) => true,
            (Some(Condition::OutsideWindow { .. } | Condition::NoSuccessor { .. }), _)
                if differs =>
            {
                true
            }
            (Some(reason), _) if differs && waits_for_service(reason) => true,
            (_, MemberState::Unknown) => condition.action_required,
            (_, MemberState::Ready) => {
                self.operation.is_some() || (condition.action_required && differs)
            }
            _ => true,
        }
    }

    pub(super) fn is_manager(&self) -> bool {
        self.role == Role::Manager
    }
}

#[derive(Debug, Clone, Serialize)]
pub struct MachineReport {
    /// The provider's ID.
    pub id: String,
    pub state: MachineState,
    /// Its instance type, if the provider has types.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub type_name: Option<String>,
    /// Its public address, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public_ip: Option<IpAddr>,
    /// Its creation time.
    #[serde(rename = "created_wall_ms", skip_serializing_if = "Option::is_none")]
    pub created_at: Option<Timestamp>,
}

#[derive(Debug, Clone, Serialize)]
pub struct VolumeReport {
    /// The provider's ID.
    pub id: String,
    /// Its size: `20GiB`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<String>,
    /// ID of the machine that it is attached to, if any.
    pub held_by: Option<String>,
    /// True if it has the state of an initialized Swarm.
    pub formed: bool,
}

/// A node of the Swarm.
#[derive(Debug, Clone, Serialize)]
pub struct NodeReport {
    /// The Swarm's ID.
    pub id: NodeId,
    /// Its host name, as in `docker node ls`.
    pub host_name: Option<String>,
    /// Its role in the Swarm. It is a manager from its promotion until it has lost its vote.
    pub role: NodeRole,
    /// The address from which it connects to the managers. None for the leader.
    pub ip: Option<IpAddr>,
    /// True if it answers, as the Swarm reports.
    pub state: NodeState,
    /// True if it accepts tasks.
    pub availability: Availability,
    /// Connection to the leader, for managers.
    pub reachability: Option<Reachability>,
    /// True for the leader.
    pub leader: bool,
    /// Time of the last change of its state or settings.
    #[serde(skip)]
    pub changed_at: Option<Timestamp>,
}

impl ClusterView {
    /// Reports the members of `spec`, then those that exist but are not in it, and takes theirs out
    /// of `conditions`. `drifts` is none if the machines are unknown.
    pub(super) fn members(
        &self,
        spec: Option<&Spec>,
        inventory: &Inventory,
        drifts: Option<&[Drift]>,
        conditions: &mut Conditions,
    ) -> Vec<MemberReport> {
        let (no_nodes, nothing) = (SwarmView::default(), ObservedMember::default());
        let all = observe_members(None, inventory, self.swarm.as_ref().unwrap_or(&no_nodes));
        let drift_of: BTreeMap<_, _> = drifts
            .into_iter()
            .flatten()
            .map(|drift| (drift.address.as_ref(), drift))
            .collect();
        let volume =
            |address: &Address| Some(VolumeReport::new(all.get(address)?.volume()?, inventory));
        // None for a member that the revision no longer contains.
        let role_of = |address: &Address| {
            Some(
                spec.filter(|spec| spec.contains(address))?
                    .group_of(address)?
                    .role,
            )
        };
        let report = |address: Address| {
            let observed = all.get(&address).unwrap_or(&nothing);
            let (role, operation) = (role_of(&address), self.operation_of(&address));
            let drift = drift_of.get(&Some(&address));
            let kind = drift.map(|drift| drift.kind);
            // Of two machines of a slot, the row describes the last one.
            let machines = observed
                .live()
                .sorted_by_key(|machine| machine.ownership.generation);
            let wanted_ip = spec.and_then(|spec| spec.ip_of(&address));
            let mut member = MemberReport {
                group: address.group().to_owned(),
                role: role.unwrap_or(Role::Plain),
                state: match role {
                    // Before the first commit, the members are not known.
                    None if self.last_state().is_none() => MemberState::Pending,
                    None => MemberState::Removing,
                    Some(_) if drifts.is_none() => MemberState::Unknown,
                    Some(_) => MemberState::of(observed, kind, operation),
                },
                outdated: kind == Some(DriftKind::Outdated),
                ip: machines
                    .clone()
                    .rev()
                    .find_map(|machine| machine.ip)
                    .or(wanted_ip),
                machines: machines
                    .map(|machine| MachineReport::new(machine, inventory))
                    .collect(),
                volume: volume(&address),
                data_volume: volume(&address.data_volume()),
                nodes: observed
                    .nodes
                    .iter()
                    .copied()
                    .map(NodeReport::new)
                    .collect(),
                facts: None,
                drift: drift.map(|drift| drift.why.clone()),
                operation: self
                    .last_state()
                    .and_then(|state| state.intent(&address))
                    .map(|it| reported_kind(it.kind, it.phase)),
                conditions: Vec::new(),
                failures: self
                    .last_state()
                    .and_then(|state| state.failures.get(&address))
                    .map_or(0, |failures| failures.count),
                address: address.clone(),
            };
            let planned = conditions.remove(&Some(address)).into_iter().flatten();
            member.conditions = planned
                .filter(|condition| member.is_affected_by(condition))
                .collect();
            // Kit corrects neither a promoted worker nor a wrong IP address.
            let promoted = observed
                .nodes
                .iter()
                .filter(|node| role == Some(Role::Worker) && node.may_vote())
                .map(|node| Condition::PromotedByHand {
                    node: node.id.clone(),
                });
            let wrong_ip = member
                .ip
                .zip(wanted_ip)
                .filter(|(actual, wanted)| actual != wanted)
                .map(|(actual, wanted)| Condition::WrongIp { actual, wanted });
            for reason in promoted.chain(wrong_ip) {
                if member
                    .condition(|other| discriminant(other) == discriminant(&reason))
                    .is_none()
                {
                    member.conditions.push(ConditionReport::new(
                        Some(&member.address),
                        &reason,
                        self.wording,
                    ));
                }
            }
            member
        };
        let groups = spec.iter().flat_map(|spec| spec.groups.values());
        let surplus = all
            .iter()
            .filter(|(address, member)| {
                role_of(address).is_none()
                    && (member.newest().is_some() || !member.nodes.is_empty())
            })
            .map(|(&address, _)| address.clone());
        groups
            .flat_map(GroupSpec::addresses)
            .chain(surplus)
            .map(report)
            .collect()
    }
}

impl MachineReport {
    fn new(machine: &Machine, inventory: &Inventory) -> Self {
        let id = machine.id.to_string();
        let details = inventory.details.get(&id).cloned().unwrap_or_default();
        Self {
            id,
            state: machine.state,
            type_name: details.type_name,
            public_ip: details.public_ip,
            created_at: details.created_at,
        }
    }
}

impl VolumeReport {
    fn new(volume: &Volume, inventory: &Inventory) -> Self {
        let id = volume.id.to_string();
        Self {
            size: inventory
                .details
                .get(&id)
                .and_then(|details| details.size.clone()),
            id,
            held_by: volume.holder().map(|holder| holder.machine.to_string()),
            formed: volume.formed,
        }
    }
}

impl NodeReport {
    pub(super) fn new(node: &Node) -> Self {
        Self {
            id: node.id.clone(),
            host_name: (node.host_name.clone())
                .or_else(|| node.address.as_ref().map(Address::host_name)),
            role: node.manager.map_or(node.role, |_| NodeRole::Manager),
            ip: node.ip,
            changed_at: node.changed_at,
            state: node.state,
            availability: node.availability,
            reachability: node.manager.map(|status| status.reachability),
            leader: node.manager.is_some_and(|status| status.leader),
        }
    }
}

const fn waits_for_service(reason: &Condition) -> bool {
    matches!(
        reason,
        Condition::TasksUnknown { .. }
            | Condition::ServiceBudget { .. }
            | Condition::WaitingForTasks { .. }
            | Condition::MovingTasks { .. }
            | Condition::MovingData { .. }
            | Condition::WaitingForMove { .. }
            | Condition::WaitingForSuccessor { .. }
            | Condition::RolloutRunning { .. }
            | Condition::PinningService { .. }
            | Condition::PullingImage { .. }
            | Condition::PinningToImage { .. }
            | Condition::RestoringService { .. }
    )
}

/// True if the member was ready before, as far as its remains show.
fn has_existed(member: &ObservedMember<'_>) -> bool {
    let is_down = |machine: &&Machine| {
        !matches!(machine.state, MachineState::Pending | MachineState::Running)
    };
    !member.nodes.is_empty()
        || member.volume().is_some_and(|volume| volume.formed)
        || member.machines.iter().any(is_down)
}

/// Returns the kind of an operation in the user's terms. The cluster state stores a drain or a change of
/// labels as a repair, although nothing has failed.
const fn reported_kind(kind: OperationKind, phase: Phase) -> OperationKind {
    match (kind, phase) {
        (OperationKind::Repair, Phase::Evict | Phase::Undo) => OperationKind::Update,
        _ => kind,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drain_is_not_reported_as_a_repair() {
        let kind_at = |phase| reported_kind(OperationKind::Repair, phase);
        assert_eq!(kind_at(Phase::Evict), OperationKind::Update);
        assert_eq!(kind_at(Phase::Reboot), OperationKind::Repair);
    }
}
