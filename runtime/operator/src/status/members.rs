//! Reports of members and slots, with their machines, volumes and nodes.

use std::collections::BTreeMap;
use std::net::IpAddr;

use itertools::Itertools as _;
use kit_model::{
    Address, Availability, ClusterState, Condition, Details, Inventory, Machine, MachineState,
    Node, NodeRole, NodeState, OperationKind, Reachability, Role, Spec, Timestamp,
};
use kit_planner::{Drift, DriftKind, ObservedMember};
use serde::Serialize;
use strum::IntoStaticStr;

use super::conditions::Conditions;
use crate::ConditionReport;

/// Codes of conditions that last while their member is ready.
const OUTSIDE_WINDOW: &str = "KIT7083";

pub(crate) const MEMBER_PAUSED: &str = "KIT7084";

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
    pub ip: Option<String>,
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
            .any(|machine| machine.state == kit_model::MachineState::Running)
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
    pub id: String,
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
}

/// Inputs of the reports of members.
pub(super) struct MemberReporter<'a> {
    pub(super) inventory: &'a Inventory,
    pub(super) observed: BTreeMap<&'a Address, ObservedMember<'a>>,
    pub(super) cluster_state: Option<&'a ClusterState>,
    pub(super) conditions: &'a Conditions,
    /// None if the machines are unknown.
    pub(super) differences: Option<BTreeMap<Address, Drift>>,
}

impl MemberReporter<'_> {
    /// Reports the members of `spec`, then those that exist but are not in it.
    pub(super) fn members(&self, spec: Option<&Spec>) -> Vec<MemberReport> {
        let mut members: Vec<MemberReport> = Vec::new();
        for group in spec.iter().flat_map(|spec| spec.groups.values()) {
            members.extend(group.addresses().map(|address| {
                let ip = spec.and_then(|spec| spec.ip_of(&address));
                self.member(address, ip, Some(group.role))
            }));
        }
        let is_wanted = |address: &Address| spec.is_some_and(|spec| spec.contains(address));
        let existing = self
            .observed
            .iter()
            .filter(|(_, member)| member.newest().is_some() || !member.nodes.is_empty())
            .map(|(address, _)| *address);
        let surplus = existing.filter(|address| !is_wanted(address));
        members.extend(surplus.map(|address| self.member(address.clone(), None, None)));
        members
    }

    /// `ip` is the address in the file. `role` is none for a member that the revision no longer
    /// contains.
    fn member(&self, address: Address, ip: Option<IpAddr>, role: Option<Role>) -> MemberReport {
        let nothing = ObservedMember::default();
        let observed = self.observed.get(&address).unwrap_or(&nothing);
        // Of two machines of a slot, the row describes the last one.
        let machines = observed
            .live()
            .sorted_by_key(|machine| machine.ownership.generation);
        let actual_ip = machines.clone().rev().find_map(|machine| machine.ip);
        let operation = self
            .cluster_state
            .and_then(|cluster_state| cluster_state.intent(&address))
            .map(|intent| intent.kind);
        let drift = self
            .differences
            .as_ref()
            .and_then(|differences| differences.get(&address));
        let state = match drift.map(|drift| drift.kind) {
            // Before the first commit, the members are not known.
            _ if role.is_none() && self.cluster_state.is_none() => MemberState::Pending,
            _ if role.is_none() => MemberState::Removing,
            _ if self.differences.is_none() => MemberState::Unknown,
            None | Some(DriftKind::Outdated | DriftKind::Stabilizing) => MemberState::Ready,
            Some(DriftKind::Unknown) => MemberState::Unknown,
            Some(DriftKind::NotReady) => match operation {
                Some(OperationKind::Update) => MemberState::Replacing,
                Some(OperationKind::Remove) => MemberState::Removing,
                Some(OperationKind::Create) => MemberState::Pending,
                Some(OperationKind::Repair) => MemberState::NotReady,
                None if has_existed(observed) => MemberState::NotReady,
                None => MemberState::Pending,
            },
        };
        // A member that is ready without an operation only waits for its turn. Of an unknown one
        // nothing is known now.
        let says_more =
            state != MemberState::Unknown && (state != MemberState::Ready || operation.is_some());
        let waits_for_service = |condition: &ConditionReport| {
            drift.is_some() && condition.code == Condition::TasksUnknown { why: None }.code()
        };
        let is_current = |condition: &&ConditionReport| {
            says_more
                || condition.code == MEMBER_PAUSED
                || (condition.code == OUTSIDE_WINDOW && drift.is_some())
                || waits_for_service(condition)
                || condition.action_required && (state != MemberState::Ready || drift.is_some())
        };
        let conditions = self
            .conditions
            .get(&Some(address.clone()))
            .into_iter()
            .flatten()
            .filter(is_current)
            .cloned();
        let mut conditions: Vec<ConditionReport> = conditions.collect();
        // Kit corrects neither a promoted worker nor a wrong IP address.
        let promoted = observed
            .nodes
            .iter()
            .filter(|node| role == Some(Role::Worker) && node.may_vote())
            .map(|node| Condition::PromotedByHand {
                node: node.id.clone(),
            });
        let wrong_ip = actual_ip
            .zip(ip)
            .filter(|(actual, wanted)| actual != wanted)
            .map(|(actual, wanted)| Condition::WrongIp { actual, wanted });
        for reason in promoted.chain(wrong_ip) {
            if !conditions
                .iter()
                .any(|condition| condition.code == reason.code())
            {
                conditions.push(ConditionReport::new(
                    Some(&address),
                    &reason,
                    self.inventory.wording(),
                ));
            }
        }
        MemberReport {
            group: address.group().to_owned(),
            role: role.unwrap_or(Role::Plain),
            state,
            outdated: drift.is_some_and(|drift| drift.kind == DriftKind::Outdated),
            ip: actual_ip.or(ip).map(|ip| ip.to_string()),
            machines: machines.map(|machine| self.machine(machine)).collect(),
            volume: self.volume(&address),
            data_volume: self.volume(&address.data_volume()),
            nodes: observed.nodes.iter().copied().map(node_report).collect(),
            facts: None,
            drift: drift.map(|drift| drift.why.clone()),
            operation,
            conditions,
            failures: self
                .cluster_state
                .and_then(|cluster_state| cluster_state.failures.get(&address))
                .map_or(0, |failures| failures.count),
            address,
        }
    }

    /// Returns the provider's details of a machine or volume.
    fn details(&self, id: &str) -> Details {
        self.inventory.details.get(id).cloned().unwrap_or_default()
    }

    fn machine(&self, machine: &Machine) -> MachineReport {
        let details = self.details(machine.id.as_str());
        MachineReport {
            id: machine.id.to_string(),
            state: machine.state,
            type_name: details.type_name,
            public_ip: details.public_ip,
            created_at: details.created_at,
        }
    }

    fn volume(&self, address: &Address) -> Option<VolumeReport> {
        let volume = self.observed.get(address)?.volume()?;
        Some(VolumeReport {
            id: volume.id.to_string(),
            size: self.details(volume.id.as_str()).size,
            held_by: volume.holder().map(|holder| holder.machine.to_string()),
            formed: volume.formed,
        })
    }
}

pub(super) fn node_report(node: &Node) -> NodeReport {
    NodeReport {
        id: node.id.to_string(),
        role: if node.manager.is_some() {
            NodeRole::Manager
        } else {
            node.role
        },
        ip: node.ip,
        state: node.state,
        availability: node.availability,
        reachability: node.manager.map(|status| status.reachability),
        leader: node.manager.is_some_and(|status| status.leader),
    }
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
