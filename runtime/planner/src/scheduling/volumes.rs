//! Data of services on the volumes of members, and the volumes that are replaced (I32).

use std::collections::BTreeSet;

use kit_model::{
    Address, Approval, Availability, ClusterState, DataOwners, DiskRecord, LocalData, Node, Pin,
    Role, Spec, SwarmService, SwarmView, Task, TaskState, VolumeSpec,
};

use crate::scheduling::data::{DOCKER_DATA, DataEffect, DataFate, DataView, lives_on};
use crate::scheduling::placement::unmet_on_new_node;

/// Returns the places of the data that `service` has or had on `node`.
pub(crate) fn data_written_on<'a>(
    service: &'a SwarmService,
    node: &Node,
    swarm: &SwarmView,
) -> &'a [LocalData] {
    // Tasks that cannot start push the one that ran out of Docker's history.
    let failed = service
        .tasks
        .iter()
        .filter(|task| task.state == TaskState::Failed && task.node.as_ref() == Some(&node.id));
    if lives_on(service, node)
        || service.used_nodes.contains(&node.id)
        || (!service.data.is_empty() && failed.count() >= Task::FAILURES_OF_A_LOOP)
        || is_only_home(service, node, swarm)
    {
        service.data_on(&node.id)
    } else {
        &[]
    }
}

/// True if a service with data has no task, and can run only on `node`. Zero replicas delete its
/// history, also in a stop for a backup, and a restored Swarm has no reports of volumes.
fn is_only_home(service: &SwarmService, node: &Node, swarm: &SwarmView) -> bool {
    let is_home = |other: &Node| {
        other.id != node.id
            && service.fits(other)
            && (other.availability != Availability::Drain || service.used_nodes.contains(&other.id))
    };
    !service.data.is_empty()
        && service.task_nodes().next().is_none()
        && service.fits(node)
        && !swarm.nodes.iter().any(is_home)
}

impl<'a> DataView<'a> {
    /// Returns the volumes and data volumes of the members that run tasks.
    pub(crate) fn volumes(self) -> impl Iterator<Item = VolumeSpec<'a>> {
        let spec = self.observed.spec;
        spec.volumes().filter(|volume| {
            let group = spec.group_of(&volume.member.address);
            group.is_some_and(|group| matches!(group.role, Role::Manager | Role::Worker))
        })
    }

    pub(crate) fn is_on(self, volume: &VolumeSpec<'_>, place: &LocalData) -> bool {
        if volume.address != volume.member.address {
            let mount = volume
                .properties
                .get("mount")
                .and_then(|mount| mount.as_str());
            return mount.is_some_and(|mount| place.is_in(mount));
        }
        self.observed.inventory.self_reported
            || matches!(place, LocalData::Volume(_))
            || place.is_in(DOCKER_DATA)
    }

    /// True if the member has, or had, a node.
    pub(crate) fn has_run(self, member: &Address, state: &ClusterState) -> bool {
        let good = state.last_good.get(member.group());
        !self.observed.member(member).nodes.is_empty()
            || good
                .and_then(|good| self.specs.get(good))
                .is_some_and(|spec| spec.has_volume(member))
    }

    /// Returns the services with data on `volume`: those of its record, and those that the Swarm shows.
    /// If the node was removed before Kit read its tasks, each service that fits the member counts.
    pub(crate) fn owners(
        self,
        volume: &VolumeSpec<'_>,
        record: &DiskRecord,
        state: &ClusterState,
    ) -> BTreeSet<String> {
        let (observed, member) = (self.observed, &volume.member.address);
        let nodes = Vec::from_iter(observed.swarm.nodes_of(member));
        let (mut names, is_forgotten) = match &record.owners {
            DataOwners::Named(names) if record.is_lost => return names.clone(),
            DataOwners::Named(names) => (names.clone(), false),
            DataOwners::NotRead | DataOwners::TooMany => {
                let had_disk = |node: &&Node| {
                    node.is_recorded_as(member) || record.new_nodes.contains(&node.id)
                };
                (BTreeSet::new(), !nodes.iter().any(had_disk))
            }
        };
        let last_good = state
            .last_good
            .get(member.group())
            .and_then(|good| self.specs.get(good));
        let is_here = |data: &[LocalData]| data.iter().any(|place| self.is_on(volume, place));
        for service in observed.swarm.workload.services() {
            let keeps_host_name = observed.inventory.self_reported;
            let fits = |spec: &Spec| {
                spec.contains(member)
                    && unmet_on_new_node(service, spec, member, keeps_host_name).is_none()
            };
            // The node may still have had the labels of an earlier revision.
            let may_have_run = (is_forgotten
                && (fits(observed.spec) || last_good.is_some_and(|spec| fits(spec))))
                || service
                    .pin
                    .iter()
                    .flat_map(Pin::members)
                    .any(|pinned| pinned == member);
            if nodes
                .iter()
                .any(|node| is_here(data_written_on(service, node, observed.swarm)))
                || (may_have_run && is_here(&service.data))
            {
                names.insert(service.name.clone());
            }
        }
        names
    }

    /// True for a host that still has Kit's files. Its "new volume" is only a new Swarm state.
    pub(crate) fn keeps_disk(self, member: &Address) -> bool {
        let inventory = self.observed.inventory;
        inventory.self_reported
            && !self.observed.member(member).machines.is_empty()
            && !inventory.has_unreachable_host(member)
    }

    /// True if an operator has ordered or approved another volume in place of this one.
    pub(crate) fn is_replaced(self, volume: &VolumeSpec<'_>, state: &ClusterState) -> bool {
        let member = &volume.member.address;
        let replaces = |approval: &Approval| match approval {
            Approval::ReplaceVolume(_) => !self.observed.is_healthy(member),
            _ => approval.restoration().is_some(),
        };
        let mut own = state
            .approvals
            .iter()
            .filter(|approval| *approval.address() == volume.address);
        own.any(replaces) && !self.keeps_disk(member)
    }

    /// Returns the data on lost and replaced volumes about which no operator has decided.
    pub(crate) fn replaced_data(self, state: &ClusterState) -> Vec<DataEffect> {
        let workload = &self.observed.swarm.workload;
        let mut effects = Vec::new();
        for volume in self.volumes() {
            let mut record = state
                .disks
                .get(&volume.address)
                .cloned()
                .unwrap_or_default();
            if !record.is_lost && !self.is_replaced(&volume, state) {
                continue;
            }
            if record.owners != DataOwners::TooMany {
                record.owners = DataOwners::Named(self.owners(&volume, &record, state));
            }
            for owner in record.undecided(workload).unwrap_or_default() {
                let service = workload
                    .services()
                    .iter()
                    .find(|service| service.name == owner);
                let places = service.into_iter().flat_map(|service| &service.data);
                effects.push(DataEffect {
                    fate: DataFate::Replaced,
                    owner,
                    is_container: false,
                    is_old_copy: false,
                    data: places
                        .filter(|place| self.is_on(&volume, place))
                        .cloned()
                        .collect(),
                    address: volume.address.clone(),
                    machine: None,
                });
            }
        }
        effects
    }
}
