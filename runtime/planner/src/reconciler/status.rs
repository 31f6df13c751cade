//! Status of a controller and its cluster, for `kitc status`.

use std::collections::BTreeMap;

use kit_model::{Address, Inventory, ServiceReport, Timestamp};
use kit_model::{
    BlockedCondition, Condition, Epoch, MachineId, MachineState, NodeId, NodeState, OperationKind,
    RevisionId, Risk, SwarmView, VolumeId,
};
use serde::{Deserialize, Serialize};

use super::Reconciler;
use crate::observed::ObservedState;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ControllerRole {
    /// Another manager is the Swarm leader.
    Standby,
    /// Its manager is the Swarm leader, but it may not act yet.
    Waiting,
    /// It manages the cluster.
    #[serde(rename = "holder")]
    LeaseHolder,
    /// It recovers the quorum.
    #[serde(rename = "rescuer")]
    Recovering,
    /// This kitc is too old for the cluster state.
    #[serde(rename = "stood-down")]
    TooOld,
}

/// Status of a controller and its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Member on which the controller runs.
    pub member: Address,
    pub role: ControllerRole,
    /// Epoch of the last cluster state.
    pub epoch: Option<Epoch>,
    /// Revision of the last cluster state.
    pub revision: Option<RevisionId>,
    /// Member that wrote the last cluster state.
    pub holder: Option<Address>,
    /// Condition of the whole cluster.
    pub waits: Option<Condition>,
    /// Conditions by address.
    pub blocked: Vec<BlockedCondition>,
    /// Last requests: address, action and reason.
    pub steps: Vec<(Address, String, String)>,
    pub members: BTreeMap<Address, MemberStatus>,
    pub groups: BTreeMap<String, GroupStatus>,
    /// Reports of the machines of stateful services.
    #[serde(default)]
    pub services: BTreeMap<Address, ServiceReport>,
    /// Time of the last plan. Its conditions count from then.
    #[serde(rename = "planned_wall_ms", default)]
    pub planned_at: Option<Timestamp>,
    /// Voters at the last plan.
    pub risk: Risk,
    /// True if everything matches the revision and no operation is open.
    pub converged: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// Fixed private IP address.
    pub ip: Option<std::net::IpAddr>,
    /// Machine and its state.
    pub machine: Option<(MachineId, MachineState)>,
    pub volume: Option<VolumeId>,
    /// Node and its state.
    pub node: Option<(NodeId, NodeState)>,
    /// True if the member is healthy.
    #[serde(rename = "whole")]
    pub healthy: bool,
    /// Open operation.
    pub operation: Option<OperationKind>,
    /// Condition that it waits for.
    pub waits: Option<Condition>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// Number of wanted members.
    pub count: u32,
    /// Number of healthy members.
    #[serde(rename = "whole")]
    pub healthy: u32,
    /// Last answer of its autoscaling hook.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wanted: Option<u32>,
}

impl Reconciler {
    /// Returns the status of this controller and its cluster.
    #[must_use]
    pub fn status(&self) -> Status {
        let mut status = self.plan_status();
        if let Some(inventory) = &self.last.inventory {
            self.add_members(&mut status, inventory);
        }
        status
    }

    /// Returns [`Self::status`] without members and groups, which is enough for [`crate::outlook`].
    #[must_use]
    pub fn plan_status(&self) -> Status {
        let state = self.last_state.as_ref().map(|seen| &seen.state.value);
        let plan = &self.last.plan;
        let steps = plan.steps.iter();
        Status {
            member: self.identity.member.clone(),
            role: self.role,
            epoch: state.map(|state| state.epoch),
            revision: state.map(|state| state.revision.clone()),
            holder: state
                .and_then(|state| state.holder.as_ref())
                .map(|holder| holder.member.clone()),
            waits: plan
                .blocked
                .iter()
                .find(|one| one.address.is_none())
                .map(|one| one.reason.clone()),
            blocked: plan.blocked.clone(),
            steps: steps
                .map(|it| {
                    (
                        it.address.clone(),
                        it.action.verb().to_owned(),
                        it.why.clone(),
                    )
                })
                .collect(),
            members: BTreeMap::new(),
            groups: BTreeMap::new(),
            services: self
                .last
                .swarm
                .as_ref()
                .map(|swarm| swarm.services.clone())
                .unwrap_or_default(),
            planned_at: self.last.planned.map(|planned| planned.wall),
            risk: plan.risk,
            converged: self.last.converged,
        }
    }

    fn add_members(&self, status: &mut Status, inventory: &Inventory) {
        let Some(state) = self.last_state.as_ref().map(|seen| &seen.state.value) else {
            return;
        };
        let Some(spec) = &self.specs.committed(state) else {
            return;
        };
        let nothing = SwarmView::default();
        let observed = ObservedState::new(
            spec,
            inventory,
            self.last.swarm.as_deref().unwrap_or(&nothing),
        );
        for group in spec.groups.values() {
            let healthy = group
                .addresses()
                .filter(|address| observed.is_healthy(address))
                .count();
            let healthy = u32::try_from(healthy).unwrap_or(u32::MAX);
            let answer = self
                .reconcile_state
                .as_ref()
                .and_then(|it| it.hook_answer(&group.name, &spec.revision));
            let wanted = answer.and_then(|answer| answer.wanted.clone().ok());
            status.groups.insert(
                group.name.clone(),
                GroupStatus {
                    count: group.count,
                    healthy,
                    wanted,
                },
            );
        }
        for (address, member) in &spec.members {
            let seen = observed.member(address);
            let machine = seen.live().last().or_else(|| seen.dead());
            let node = machine
                .and_then(|machine| seen.node_of(machine))
                .or_else(|| seen.nodes.first().copied());
            let waits = status
                .blocked
                .iter()
                .find(|one| one.address.as_ref() == Some(address));
            let member = MemberStatus {
                ip: member.ip,
                machine: machine.map(|machine| (machine.id.clone(), machine.state)),
                volume: seen.volume().map(|volume| volume.id.clone()),
                node: node.map(|node| (node.id.clone(), node.state)),
                healthy: observed.is_healthy(address),
                operation: state
                    .operations
                    .get(address)
                    .map(|operation| operation.kind),
                waits: waits.map(|one| one.reason.clone()),
            };
            status.members.insert(address.clone(), member);
        }
    }
}
