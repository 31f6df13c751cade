//! The check of I29. It follows tasks and machines by itself, and knows consents only from the
//! commands of the operator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::{Address, ClusterState, LocalData, MachineId, NodeId, TaskState, Timestamp};
use kit_planner::{DataEffect, DataFate};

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
    stopped: Vec<StoppedTask>,
    /// Machines that the operator was shown with a consent.
    given_up: BTreeMap<MachineId, Address>,
    /// Members whose volumes it may leave behind, each with the end of that consent once it is known.
    may_leave: BTreeMap<Address, Option<Timestamp>>,
    /// Cause of a loss to which the operator has consented.
    pub(super) outcome: DataOutcome,
}

/// Task that Kit has stopped.
#[derive(Debug, Clone)]
struct StoppedTask {
    slot: Slot,
    at: Timestamp,
    address: Address,
    machine: Option<MachineId>,
    /// Members on which it may start again.
    homes: BTreeSet<Address>,
}

impl WrittenData {
    /// Forgets the stopped tasks of replicas that a person has removed.
    pub(super) fn forget_slots(&mut self, is_removed: impl Fn(&Slot) -> bool) {
        self.stopped.retain(|task| !is_removed(&task.slot));
    }

    /// Lets the tasks that Kit has stopped start on a member with a copy of their data.
    pub(super) fn add_home(&mut self, member: &Address) {
        for task in &mut self.stopped {
            task.homes.insert(member.clone());
        }
    }

    fn may_move(&self, task: &StoppedTask) -> bool {
        self.may_leave.contains_key(&task.address)
            || task
                .machine
                .iter()
                .any(|machine| self.given_up.contains_key(machine))
    }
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
            self.data.stopped.extend(own.map(|task| StoppedTask {
                slot: task.slot.clone(),
                at,
                address: host.actual.address.clone(),
                machine: host.actual.machine.clone(),
                homes: homes.clone(),
            }));
        }
    }
}

impl Simulation {
    /// True if all of `data` outlives a machine of `address`.
    fn outlives_machine(&self, data: &[LocalData], address: &Address) -> bool {
        data.iter()
            .all(|place| self.volume_with(place, address).is_some())
    }

    /// True if the service `name` has data on a member that the file pauses or drains. Its task cannot
    /// return there, so each further update would take one more.
    pub(in crate::simulation) fn waits_for_restricted_node(&self, name: &str) -> bool {
        let services = self
            .scheduler
            .services
            .iter()
            .filter(|it| it.listed.name == name);
        let used = services.flat_map(|it| &it.listed.used_nodes);
        used.filter_map(|id| self.cloud.node(id)).any(|node| {
            let group = self.wanted.group_of(&node.address);
            group.is_some_and(|it| {
                it.availability_of(&node.address) != kit_model::Availability::Active
            })
        })
    }

    /// Records that the operator consents to a loss that the forecast has shown.
    pub(in crate::simulation) fn note_consent(&mut self, loss: &DataEffect) {
        let mut services = self.scheduler.services.iter_mut();
        let Some(service) = services.find(|service| service.listed.name == loss.owner) else {
            return;
        };
        service.moved.note_consent(loss);
        let (data, address) = (&mut service.data, &loss.address);
        if loss.fate == DataFate::Replaced {
            let has_waited = service.listed.mode == kit_model::ServiceMode::Global
                || service
                    .tasks
                    .iter()
                    .any(|task| task.state == TaskState::Unplaced);
            data.outcome = data.outcome.max(match has_waited {
                true => DataOutcome::LostWithVolume,
                false => DataOutcome::StartedElsewhere,
            });
            let ordered = self
                .cloud
                .volumes_at(address)
                .filter(|volume| self.history.released_volumes.contains(&volume.id));
            service
                .rows
                .discarded
                .extend(ordered.map(kit_sim::SimVolume::disk_id));
            return service
                .rows
                .discard(&address.owner().unwrap_or_else(|| address.clone()), &[]);
        }
        data.outcome = data.outcome.max(DataOutcome::NeedsConsent);
        let machines = self.cloud.live_machines_at(address);
        data.given_up
            .extend(machines.map(|machine| (machine.id.clone(), address.clone())));
        if loss.fate == DataFate::LeftBehind && address.slot().is_none() {
            data.may_leave.insert(address.clone(), None);
            service.rows.give_up(address);
        }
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
            }
            service
                .data
                .may_leave
                .retain(|_, end| end.is_none_or(|end| self.at < end));
            for stopped in std::mem::take(&mut service.data.stopped) {
                if service.data.may_move(&stopped)
                    || self.has_given_up_successor(&service.data, &stopped)
                {
                    continue;
                }
                let task = service
                    .tasks
                    .iter()
                    .find(|task| task.slot == stopped.slot && task.is_wanted());
                match task
                    .and_then(|task| task.host(hosts))
                    .map(|host| &host.actual.address)
                {
                    None => service.data.stopped.push(stopped),
                    Some(address) if stopped.homes.contains(address) => {}
                    Some(_) if self.has_lost_its_place(service, &stopped, hosts) => {}
                    Some(address) => self.report_violation(
                        "I29",
                        format!("{name} starts on {address}, away from its data"),
                    ),
                }
            }
        }
        self.scheduler.services = services;
    }

    /// True if a fault has ended the machine of `stopped`, and a consent names the next one.
    fn has_given_up_successor(&self, data: &WrittenData, stopped: &StoppedTask) -> bool {
        let newest = self.cloud.newest_machine(&stopped.address);
        stopped.address.slot().is_none()
            && self.damage.was_hit(&stopped.address, stopped.at)
            && newest.is_some_and(|machine| data.given_up.contains_key(&machine.id))
    }

    /// True if another replica now uses the data of `stopped`, and only a fault or a consent has
    /// left a copy unused.
    fn has_lost_its_place(
        &self,
        service: &RunningService,
        stopped: &StoppedTask,
        hosts: &HostsById,
    ) -> bool {
        let wanted = service.tasks.iter().filter(|task| task.is_wanted());
        let used =
            BTreeSet::from_iter(wanted.filter_map(|task| Some(&task.host(hosts)?.actual.address)));
        let mut others = stopped
            .homes
            .iter()
            .filter(|home| **home != stopped.address);
        let WrittenData {
            machines, given_up, ..
        } = &service.data;
        let is_given_up = |home: &Address| {
            let mut live = self.cloud.live_machines_at(home).map(|machine| &machine.id);
            given_up.values().any(|address| address == home)
                && live.all(|id| given_up.contains_key(id) || !machines.contains_key(id))
        };
        !service.listed.has_data_per_slot()
            && used.contains(&stopped.address)
            && others.all(|home| {
                used.contains(home)
                    || service.data.may_leave.contains_key(home)
                    || is_given_up(home)
                    || self.damage.was_hit(home, stopped.at)
            })
    }

    /// Checks the machines whose termination the cluster state `new` has decided.
    pub(in crate::simulation) fn check_deleted_data(
        &mut self,
        old: Option<&ClusterState>,
        new: &ClusterState,
    ) {
        if old.is_some_and(|old| old.revision != new.revision) {
            // The requests of a consent may arrive after a new revision has ended it.
            for service in &mut self.scheduler.services {
                for end in service.data.may_leave.values_mut() {
                    end.get_or_insert(self.at + self.policy.settle_time);
                }
            }
        }
        let services = std::mem::take(&mut self.scheduler.services);
        for service in &services {
            let name = &service.listed.name;
            let Some(write) = self.history.write_of(new) else {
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
                    && !service.data.given_up.contains_key(*id)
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
