//! Status of a controller and its cluster, for `kitc status`.

use std::collections::BTreeMap;

use kit_model::{
    Address, BlockedCondition, EnsembleReport, Inventory, RevisionId, Timestamp, Wording,
};
use serde::{Deserialize, Serialize};

use crate::reconciler::Reconciler;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ControllerRole {
    /// Another manager is the Swarm leader.
    #[default]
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
    /// Revision of the last cluster state.
    pub revision: Option<RevisionId>,
    /// Conditions by address.
    pub blocked: Vec<BlockedCondition>,
    /// Last requests: address, action and reason.
    pub steps: Vec<(Address, String, String)>,
    /// Autoscaled groups.
    pub groups: BTreeMap<String, GroupStatus>,
    /// Reports of the machines of ensembles.
    #[serde(rename = "services")]
    pub ensembles: BTreeMap<Address, EnsembleReport>,
    /// Time of the last plan. Its conditions count from then.
    #[serde(rename = "planned_wall_ms")]
    pub planned_at: Option<Timestamp>,
    /// True if everything matches the revision and no operation is open.
    pub converged: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// Last answer of its autoscaling hook.
    pub wanted: Option<u32>,
}

impl Reconciler {
    /// Returns the status of this controller and its cluster.
    #[must_use]
    pub fn status(&self) -> Status {
        let revision = self.cluster_state().map(|state| &state.value.revision);
        let spec = revision.and_then(|revision| self.specs.get(revision));
        let groups = spec
            .iter()
            .flat_map(|spec| spec.groups.keys())
            .filter_map(|name| {
                let answer = self
                    .reconcile_state
                    .as_ref()?
                    .hook_answer(name, revision?)?;
                let wanted = answer.wanted.clone().ok();
                Some((name.clone(), GroupStatus { wanted }))
            });
        let steps = self.last.plan.steps.iter().map(|step| {
            (
                step.address.clone(),
                step.action.verb().to_owned(),
                step.why.clone(),
            )
        });
        Status {
            member: self.identity.member.clone(),
            role: self.role,
            revision: revision.cloned(),
            blocked: self.last.plan.blocked.clone(),
            steps: steps.collect(),
            groups: groups.collect(),
            ensembles: self
                .last
                .swarm
                .as_ref()
                .map(|swarm| swarm.ensembles.clone())
                .unwrap_or_default(),
            planned_at: self.last.planned.map(|planned| planned.wall),
            converged: self.last.converged,
        }
    }

    /// Returns the words for the machines of the last listing.
    pub(super) fn wording(&self) -> Wording {
        self.last
            .inventory
            .as_deref()
            .map(Inventory::wording)
            .unwrap_or_default()
    }
}
