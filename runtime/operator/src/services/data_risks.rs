//! Data that the failure of a machine would delete or leave behind.

use itertools::Itertools as _;
use kit_model::{ServiceMode, Spec, SwarmView};
use kit_planner::{DataEffect, DataFate, data_at_risk};
use serde::Serialize;

use crate::ClusterView;

const USE_A_VOLUME: &str = "move it into a named volume, such as `volumes: [\"data:/data\"]`";

const LABEL_ITS_MEMBERS: &str = "give the members with its data a label in `node`, and add a \
    constraint on it and `max_replicas_per_node: 1`";

/// Data that the failure of a machine would delete or leave behind.
#[derive(Debug, Clone, Serialize)]
pub struct DataRisk {
    /// Name of the service or container.
    pub owner: String,
    pub message: String,
    /// The change that makes it safe.
    pub remedy: String,
}

impl DataRisk {
    /// `effects` differ only in their node.
    fn new(effects: &[DataEffect], spec: &Spec, swarm: &SwarmView) -> Self {
        let DataEffect {
            fate,
            owner,
            address,
            is_container,
            is_old_copy,
            ..
        } = &effects[0];
        let kind = if *is_container {
            "container"
        } else {
            "service"
        };
        let harm = match fate {
            DataFate::Deleted | DataFate::Replaced => "which is deleted with the machine",
            DataFate::LeftBehind | DataFate::Kept => {
                "and starts empty on another node after a failure"
            }
        };
        // Only data behind a label of the file can move to another member later.
        let label = format!("data_{}", owner.replace(['-', '.'], "_"));
        let tie_to = |member: &str| {
            format!(
                "give {member} `node = {{ labels = {{ {label} = \"true\" }} }}`, apply the file, and \
                 add `constraints: [node.labels.{label} == true]` under `deploy.placement`"
            )
        };
        let service = swarm
            .workload
            .services()
            .iter()
            .find(|service| service.name == *owner);
        let is_single = service.is_some_and(|service| service.mode == ServiceMode::Replicated(1));
        let former = service.iter().flat_map(|service| {
            service
                .used_nodes
                .iter()
                .filter(|node| !service.has_task_on(node))
        });
        let former = former
            .filter_map(|node| Some(swarm.node(node)?.address.as_ref()?.current(&spec.moves)))
            .join(", ");
        let (any, own) = (
            tie_to("that member"),
            tie_to(address.current(&spec.moves).as_str()),
        );
        let mut remedy = match fate {
            _ if *is_old_copy => "check if the service lacks something of that copy".to_owned(),
            DataFate::Deleted if spec.has_volume(address) => USE_A_VOLUME.to_owned(),
            DataFate::Deleted if *is_container => "move it to a member with a volume".to_owned(),
            DataFate::Deleted => format!("move it to a member with a volume, {any}"),
            _ if is_single && former.is_empty() => own,
            _ if is_single => any,
            _ => LABEL_ITS_MEMBERS.to_owned(),
        };
        if *fate != DataFate::Deleted && !former.is_empty() {
            remedy = format!(
                "it has moved, and left a copy on {former}. Check which copy it needs, then {remedy}"
            );
        }
        let places = spec.moves.in_text(&DataEffect::describe_places(effects));
        Self {
            owner: owner.clone(),
            message: format!("{kind} {owner} has {places}, {harm}"),
            remedy,
        }
    }
}

impl ClusterView {
    /// Returns the data at risk, the worst first.
    pub(crate) fn data_risks(&self) -> Vec<DataRisk> {
        let (Some(spec), Ok(inventory), Ok(swarm)) =
            (self.committed(), &self.inventory, &self.swarm)
        else {
            return Vec::new();
        };
        // A label stays with its data until that has moved.
        let spec =
            &spec.with_labels_at(self.state().into_iter().flat_map(|it| &it.data_moves.homes));
        let effects = data_at_risk(&self.specs, spec, inventory, swarm);
        effects
            .chunk_by(DataEffect::is_like)
            .map(|effects| DataRisk::new(effects, spec, swarm))
            .collect()
    }
}
