//! Data that simulated tasks write, and the check of I29. It follows tasks and disks by itself,
//! without the planner's functions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::{Address, ClusterState, LocalData, MachineId, NodeId, TaskState, Timestamp};

use super::{Host, HostsById, RunningService, Slot};
use crate::simulation::Simulation;
use crate::stack::DataOutcome;

/// Time in which Kit cannot know of a new task: from its observation to the end of its lease.
const MAX_UNSEEN: Duration = Duration::from_secs(20);

/// Data of one service.
#[derive(Debug, Clone, Default)]
pub(super) struct WrittenData {
    /// Machines on which a task has run, each with its node and the first time.
    machines: BTreeMap<MachineId, (NodeId, Timestamp)>,
    /// Disks of its tasks when the cluster was first ready: a member, and its machine unless the disk
    /// outlives that.
    first_disks: Option<BTreeSet<(Address, Option<MachineId>)>>,
    /// Tasks that Kit has stopped, each with the members on which it may start again.
    stopped: Vec<(Slot, BTreeSet<Address>)>,
    /// Last commit with a consent. Its requests may arrive after a new revision has ended that.
    consent_at: Option<Timestamp>,
}

impl RunningService {
    /// Records the tasks that Kit stops on the nodes `taken`.
    pub(super) fn note_stopped_tasks(&mut self, taken: &[&Host], hosts: &HostsById, at: Timestamp) {
        let has_data = |host: &&&Host| {
            let written = host
                .actual
                .machine
                .as_ref()
                .and_then(|machine| self.data.machines.get(machine));
            written.is_some_and(|(_, since)| *since + MAX_UNSEEN < at)
        };
        for host in Vec::from_iter(taken.iter().filter(has_data)) {
            let wanted = || self.tasks.iter().filter(|task| task.is_wanted());
            let is_stopped = host.is_drained() || self.is_rejected(host);
            let mut homes = BTreeSet::from_iter(
                wanted().filter_map(|task| Some(task.host(hosts)?.actual.address.clone())),
            );
            homes.extend(
                self.listed
                    .pin
                    .iter()
                    .flat_map(|pin| pin.nodes.values())
                    .filter_map(|node| Some(hosts.get(node)?.actual.address.clone())),
            );
            // A member keeps its data when a person removes its node.
            homes.extend(
                self.listed
                    .pin
                    .iter()
                    .flat_map(|pin| pin.members())
                    .cloned(),
            );
            let own = wanted().filter(|task| {
                is_stopped
                    && task.state == TaskState::Running
                    && task.node.as_ref() == Some(&host.listed.id)
            });
            self.data
                .stopped
                .extend(own.map(|task| (task.slot.clone(), homes.clone())));
        }
    }
}

impl Simulation {
    /// True if all of `data` outlives a machine of `address`.
    fn outlives_machine(&self, data: &[LocalData], address: &Address) -> bool {
        let is_safe = |place: &LocalData| {
            let data_volume = self.cluster.spec().volume(&address.data_volume());
            let mount = data_volume.and_then(|volume| volume.properties.get("mount")?.as_str());
            matches!(place, LocalData::Volume(_))
                || place.is_in("/var/lib/docker")
                || mount.is_some_and(|mount| place.is_in(mount))
        };
        let has_volume = self
            .history
            .specs
            .values()
            .any(|spec| spec.has_volume(address));
        self.cluster.has_hosts() || (has_volume && data.iter().all(is_safe))
    }

    /// Records where tasks write, and checks that those that Kit has stopped return to their data.
    pub(super) fn track_data(&mut self, hosts: &HostsById) {
        let mut services = std::mem::take(&mut self.scheduler.services);
        for service in services
            .iter_mut()
            .filter(|service| !service.listed.data.is_empty())
        {
            let name = &service.listed.name;
            let running = Vec::from_iter(
                service
                    .tasks_in(TaskState::Running)
                    .filter_map(|task| task.host(hosts))
                    .filter(|host| host.actual.healthy),
            );
            let mut disks = BTreeSet::new();
            for Host { actual, .. } in running {
                let Some(machine) = &actual.machine else {
                    continue;
                };
                service.listed.used_nodes.insert(actual.id.clone());
                service
                    .data
                    .machines
                    .entry(machine.clone())
                    .or_insert((actual.id.clone(), self.at));
                let is_own = !self.outlives_machine(&service.listed.data, &actual.address);
                disks.insert((actual.address.clone(), is_own.then(|| machine.clone())));
            }
            let is_complete = service
                .tasks
                .iter()
                .all(|task| task.state == TaskState::Running);
            match (&mut service.outage, &mut service.data.first_disks) {
                (Some(outage), Some(first))
                    if !disks.is_subset(first) && !first.is_subset(&disks) && is_complete =>
                {
                    outage.data_outcome = outage.data_outcome.max(DataOutcome::LostInFailure);
                }
                (Some(_), _) => {}
                (None, first) => *first = Some(disks),
            }
            let has_consent = self
                .history
                .state
                .as_ref()
                .is_some_and(|state| state.guard.may_lose_data_of(name))
                || service
                    .data
                    .consent_at
                    .is_some_and(|at| self.at < at + self.policy.settle_time);
            for (slot, homes) in std::mem::take(&mut service.data.stopped)
                .into_iter()
                .filter(|_| !has_consent)
            {
                let task = service
                    .tasks
                    .iter()
                    .find(|task| task.slot == slot && task.is_wanted());
                match task
                    .and_then(|task| task.host(hosts))
                    .map(|host| &host.actual.address)
                {
                    None => service.data.stopped.push((slot, homes)),
                    Some(address) if homes.contains(address) => {}
                    Some(address) => self.report_violation(
                        "I29",
                        format!("{name} starts on {address}, away from its data"),
                    ),
                }
            }
        }
        self.scheduler.services = services;
    }

    /// Checks the machines whose termination the cluster state `new` has decided.
    pub(in crate::simulation) fn check_deleted_data(
        &mut self,
        old: Option<&ClusterState>,
        new: &ClusterState,
    ) {
        let mut services = std::mem::take(&mut self.scheduler.services);
        for service in &mut services {
            let name = &service.listed.name;
            if new.guard.may_lose_data_of(name) {
                service.data.stopped.clear();
                service.data.consent_at = Some(self.at);
                service
                    .outage
                    .iter_mut()
                    .for_each(|outage| outage.data_outcome = DataOutcome::NeedsConsent);
                continue;
            }
            // The plan that has used a consent may also end it.
            let had_consent = old.is_some_and(|old| old.guard.may_lose_data_of(name));
            let Some(write) = self.history.write_of(new).filter(|_| !had_consent) else {
                continue;
            };
            let is_deleted = |(id, (node, since)): &(&MachineId, &(NodeId, Timestamp))| {
                let Some(machine) = self
                    .cloud
                    .machine(id)
                    .filter(|machine| !machine.state.is_terminal())
                else {
                    return false;
                };
                let is_pending =
                    |state: &ClusterState| state.is_pending_termination(id, &machine.ownership);
                // A person may have removed its node, and the provider ends a spot machine anyway.
                let is_known = || {
                    write.view.nodes().iter().any(|seen| {
                        seen.id == *node
                            && seen.generation == Some(machine.ownership.generation)
                            && seen.address.as_ref() == Some(&machine.ownership.address)
                    })
                };
                let is_ending = write
                    .view
                    .inventory
                    .as_ref()
                    .is_some_and(|inventory| inventory.ending.contains(*id));
                is_pending(new)
                    && !old.is_some_and(is_pending)
                    && is_known()
                    && !is_ending
                    && machine.state != kit_model::MachineState::ShuttingDown
                    && *since + MAX_UNSEEN < write.started_at
                    && !self.outlives_machine(&service.listed.data, &machine.ownership.address)
            };
            if let Some((machine, _)) = service.data.machines.iter().find(is_deleted) {
                self.report_violation(
                    "I29",
                    format!("{machine} is terminated with data of {name}"),
                );
            }
        }
        self.scheduler.services = services;
    }
}
