//! The members that have, or wait for, the data of each service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kit_model::{
    Address, DataMoves, Node, NodeId, Role, ServiceMode, Spec, SwarmService, SwarmView,
};
use kit_planner::RESTORE_PAUSE;
use kit_swarm::ServiceDefinition;

use crate::{ClusterView, Operator, Result};

/// Names of services, by member or slot.
type ServicesByMember = BTreeMap<Address, BTreeSet<String>>;

/// The data of a cluster's services.
pub struct DataLayout {
    /// The observation that the other fields come from.
    pub view: ClusterView,
    pub spec: Arc<Spec>,
    pub leader: Address,
    /// True until `kitc restore` has ended its pause.
    pub is_restoring: bool,
    /// The data in use, on machines that are not held.
    pub homes: ServicesByMember,
    /// The data that held members wait for.
    pub lost: ServicesByMember,
    /// Members without a ready node of their current machine, or whose loss is not known yet.
    pub absent: BTreeSet<Address>,
    /// Services that want no backup.
    pub skipped: BTreeSet<String>,
    pub definitions: BTreeMap<String, ServiceDefinition>,
}

/// Returns the nodes with the data that a service uses, or used last.
pub(crate) fn homes_of<'a>(
    service: &'a SwarmService,
    swarm: &'a SwarmView,
) -> impl Iterator<Item = (&'a Address, &'a Node)> {
    let mut ids = BTreeSet::new();
    if !service.data.is_empty() {
        ids.extend(service.task_nodes());
        ids.extend(service.stopped_nodes().map(|(node, _)| node));
        ids.extend(service.pin.iter().flat_map(|pin| pin.nodes.values()));
    }
    let is_home = move |node: &&Node| match ids.is_empty() {
        true => service.used_nodes.contains(&node.id) && service.fits(node),
        false => ids.contains(&node.id),
    };
    let with_data = swarm
        .nodes
        .iter()
        .filter(|node| !service.data_on(&node.id).is_empty());
    with_data
        .filter(is_home)
        .filter_map(|node| Some((node.address.as_ref()?, node)))
}

/// True if the managers have given `node` a task of `service`.
fn was_assigned(service: &SwarmService, node: &NodeId) -> bool {
    let mut tasks = service.tasks.iter();
    tasks.any(|task| task.node.as_ref() == Some(node)) || service.is_stopped_on(node)
}

/// Returns the members from which the data of `service` has yet to move. They need no node that
/// reports it, which a restored Swarm may lack.
fn sources_of_moves<'a>(
    service: &'a SwarmService,
    moves: &'a DataMoves,
) -> impl Iterator<Item = &'a Address> {
    let homes = moves.homes.iter();
    homes.filter_map(|(label, home)| label.places_data_of(service).then_some(home))
}

impl DataLayout {
    /// Returns the other members with a copy of a service that has one replica, on `home`. Any
    /// node can report such a copy, so only a person may choose its backups.
    #[must_use]
    pub fn former_homes(&self, name: &str, home: &Address) -> BTreeSet<Address> {
        let (Ok(swarm), Some(state)) = (&self.view.swarm, self.view.state()) else {
            return BTreeSet::new();
        };
        let mut services = swarm.workload.services().iter();
        let Some(service) = services.find(|service| {
            service.name == name && matches!(service.mode, ServiceMode::Replicated(0 | 1))
        }) else {
            return BTreeSet::new();
        };
        let nodes = service.used_nodes.iter();
        nodes
            .filter_map(|node| swarm.node(node)?.address.as_ref())
            .chain(sources_of_moves(service, &state.data_moves))
            .filter(|member| *member != home)
            .cloned()
            .collect()
    }

    /// Returns the dead member whose data of a service the new `member` waits for.
    #[must_use]
    pub fn predecessor(&self, member: &Address, service: &str) -> Option<&Address> {
        self.view
            .state()?
            .disks
            .get(member)?
            .predecessors
            .get(service)
    }

    /// Returns the definition of a service, if `member` may know it. A worker needs a task of it: any
    /// node can report a volume of that name, and the environment may have passwords.
    #[must_use]
    pub fn definition_for(&self, name: &str, member: &Address) -> Option<ServiceDefinition> {
        let swarm = self.view.require_swarm().ok()?;
        let service = swarm
            .workload
            .services()
            .iter()
            .find(|service| service.name == name)?;

        let may_know = self.spec.is_in_manager_group(member)
            || swarm
                .nodes_of(member)
                .any(|node| was_assigned(service, &node.id));
        self.definitions.get(name).filter(|_| may_know).cloned()
    }
}

impl Operator {
    /// Returns where the data of the services is.
    ///
    /// # Errors
    /// If no manager answers.
    pub async fn data_layout(&self) -> Result<DataLayout> {
        let view = self.view_with_contents(None).await?;
        let (via, swarm, state) = (
            view.via.clone()?,
            view.require_swarm()?,
            self.require_state(&view)?,
        );
        let spec = view.committed().ok_or_else(|| self.not_formed())?;
        let definitions =
            self.ask_a_manager(async |manager| Ok(manager.engine().data_services().await?));
        let mut layout = DataLayout {
            view: view.clone(),
            spec: Arc::clone(spec),
            leader: view.leader.clone().unwrap_or(via),
            is_restoring: state.paused.as_deref() == Some(RESTORE_PAUSE),
            homes: BTreeMap::new(),
            lost: BTreeMap::new(),
            absent: BTreeSet::new(),
            skipped: BTreeSet::new(),
            definitions: definitions.await?.unwrap_or_default(),
        };
        for service in view.require_services()? {
            layout
                .skipped
                .extend(service.skips_backup.then(|| service.name.clone()));
            for (member, _) in homes_of(service, swarm).filter(|(member, _)| !state.is_held(member))
            {
                layout
                    .homes
                    .entry(member.clone())
                    .or_default()
                    .insert(service.name.clone());
            }
        }
        let inventory = view.require_inventory()?;
        let groups = spec
            .groups
            .values()
            .filter(|group| matches!(group.role, Role::Manager | Role::Worker));
        for member in groups.flat_map(|group| &group.members) {
            let machine = inventory
                .running_machine_of(member)
                .map(|it| it.ownership.generation);
            // A machine that is about to be replaced may still have the former disk.
            let is_current = machine.is_some()
                && state
                    .intent(member)
                    .is_none_or(|it| Some(it.generation) <= machine);
            let mut is_present = is_current
                && swarm.nodes_of(member).any(|it| {
                    it.is_ready() && it.is_recorded_as(member) && it.generation == machine
                });
            for (_, record) in state.disks_of(member).filter(|(_, record)| record.is_lost) {
                let names = record.undecided(&swarm.workload);
                is_present &= names.is_some();
                for name in names.into_iter().flatten() {
                    layout.lost.entry(member.clone()).or_default().insert(name);
                }
            }
            layout.absent.extend((!is_present).then(|| member.clone()));
        }
        Ok(layout)
    }
}

#[cfg(test)]
mod tests {
    use kit_model::{LocalData, NodeLabel, ServiceMode, ServiceStop};

    use super::*;

    #[test]
    fn source_of_an_open_move_may_have_backups_without_a_node() {
        let service = SwarmService {
            constraints: vec!["node.labels.database==true".to_owned()],
            data: vec![LocalData::Volume("db".to_owned())],
            ..SwarmService::new("db", ServiceMode::Replicated(1))
        };
        let homes = [("database", "db.d2"), ("queue", "db.d3")];
        let moves = DataMoves {
            homes: homes
                .map(|(label, home)| (NodeLabel::new(label, "true"), home.into()))
                .into(),
            ..DataMoves::default()
        };
        assert!(sources_of_moves(&service, &moves).eq([&Address::from("db.d2")]));
    }

    #[test]
    fn reported_volume_gives_no_right_to_a_definition() {
        let service = SwarmService {
            used_nodes: ["home".into(), "stolen".into()].into(),
            stop: ServiceStop::of([("home".into(), false)].into(), Some(1)),
            ..SwarmService::new("db", ServiceMode::Replicated(0))
        };
        assert_eq!(
            ["home", "stolen"].map(|node| was_assigned(&service, &node.into())),
            [true, false]
        );
    }
}
