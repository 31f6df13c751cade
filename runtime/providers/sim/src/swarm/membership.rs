//! Membership of the Swarm: initialization, joins with tickets, returning nodes and role changes.

use std::time::Duration;

use kit_model::{Approval, Availability, BootReport, NewNodeReason, NodeRole, NodeState};

use super::{Entry, Link, Swarm};
use crate::cloud::{InjectError, SimCloud, Timer};
use crate::records::{DiskSwarm, Key, node_id};

/// Time in which a demoted node gets a worker's certificate. An idle engine needs 2 s, and SwarmKit
/// forces the renewal after this time.
const RENEWAL_TIME: Duration = Duration::from_secs(16);

impl SimCloud {
    /// Initializes the Swarm on the first manager.
    pub(crate) fn init_swarm(&mut self, key: Key) {
        let machine = &self.machines[&key];
        let (uid, address) = (Some(machine.boot.uid.clone()), &machine.boot.address);
        let mut former_nodes = self.swarm.entries.values();
        if self.swarm.uid == uid && former_nodes.any(|entry| entry.address != *address) {
            let what = format!("{address} began a second Swarm while the first had other nodes");
            self.history.violated("I17", what);
        }
        self.swarm = Swarm {
            uid,
            number: self.swarm.number + 1,
            ca: 1,
            home: machine.island,
            lost_at: self.now,
            next_version: 10,
            waiting: std::mem::take(&mut self.swarm.waiting),
            ..Swarm::default()
        };
        for machine in self.machines.values_mut() {
            machine.node = None;
        }
        self.add_entry(key, NodeRole::Manager, Availability::Active);
        self.machine_mut(key).finding = Some(BootReport::CanRejoin);
        self.set_leader(key, true);
    }

    /// Adds the machine as a new node and writes the node's state to its disk.
    fn add_entry(&mut self, key: Key, role: NodeRole, availability: Availability) {
        let node = self.next_key();
        self.machine_mut(key).node = Some(node);
        let (swarm, machine, now) = (&mut self.swarm, &self.machines[&key], self.now);
        swarm.next_version += 1;
        let entry = Entry {
            id: node_id(node),
            address: machine.boot.address.clone(),
            generation: machine.boot.generation,
            machine: Some(key),
            false_claim: None,
            is_unlabelled: false,
            ip: machine.ip,
            role,
            demoted_at: None,
            availability,
            availability_since: now,
            labels: std::sync::Arc::default(),
            version: swarm.next_version,
            link: Link {
                up: true,
                since: now,
                before: NodeState::Unknown,
            },
        };
        swarm.entries.insert(node, entry);
        if role == NodeRole::Manager {
            swarm.voters.insert(node);
        }
        let state = DiskSwarm {
            swarm: swarm.number,
            node,
            expired: false,
            raft_lost: false,
            ca: swarm.ca,
        };
        self.write_disk(key, Some(state));
    }

    /// Lets the machine return as the node that is stored on its disk.
    pub(crate) fn resume_node(&mut self, key: Key, disk: &DiskSwarm) {
        let machine = &self.machines[&key];
        let address = &machine.boot.address;
        let Some(entry) = self.swarm.entries.get_mut(&disk.node) else {
            return;
        };
        if entry.address != *address {
            self.history.violated(
                "I18",
                format!("{address} goes on as the node of {}", entry.address),
            );
        }
        let former = entry.machine.replace(key);
        entry.generation = machine.boot.generation;
        entry.ip = machine.ip;
        entry.is_unlabelled = false;
        if former != Some(key) {
            // Engine labels belong to the machine, not to the node.
            entry.false_claim = None;
            self.swarm.renew_version(disk.node);
        }
        if let Some(former) = former.filter(|former| *former != key)
            && let Some(former) = self.machines.get_mut(&former)
        {
            if former.engine_runs() {
                let what = format!("{} and another machine go on as one node", former.id);
                self.history.violated("I18", what);
            }
            former.node = None;
        }
        self.machine_mut(key).node = Some(disk.node);
    }

    /// Separates the machine from its former node. The node stays in the list until it is removed,
    /// as a stale voter if it was a manager.
    pub(crate) fn forget_node(&mut self, key: Key) {
        let Some(node) = self.machine_mut(key).node.take() else {
            return;
        };
        if let Some(entry) = self.swarm.entries.get_mut(&node) {
            entry.machine.take_if(|machine| *machine == key);
        }
        self.update_link(node);
        self.touch();
    }

    pub(crate) fn wait_to_join(&mut self, key: Key) {
        self.swarm.waiting.insert(key);
        if self.swarm.uid.is_some() {
            self.schedule_with_jitter(self.settings.join_time, Timer::Join(key));
        }
    }

    /// Lets the machines with a voucher try again, once the cluster is formed.
    pub(crate) fn retry_first_joins(&mut self) {
        let mut waiting = self
            .swarm
            .waiting
            .iter()
            .filter_map(|key| self.machines.get(key));
        if waiting.any(|machine| machine.boot.voucher().is_some()) {
            self.retry_joins();
        }
    }

    /// Lets waiting machines try to join again, after an election or a change of the cluster state.
    pub(crate) fn retry_joins(&mut self) {
        for key in self.swarm.waiting.clone() {
            self.schedule_with_jitter(self.settings.join_time, Timer::Join(key));
        }
    }

    /// True if a machine has only a voucher, and the cluster is not formed yet, or no machine that
    /// it reaches has the key.
    fn lacks_ticket(&self, key: Key) -> bool {
        let Some(machine) = self
            .machines
            .get(&key)
            .filter(|it| it.boot.voucher().is_some())
        else {
            return false;
        };
        let boot = &machine.boot;
        let mut keys = self
            .machines
            .values()
            .filter(|other| other.engine_runs() && other.island == machine.island)
            .filter_map(|other| other.boot.creation_key());
        !self.volumes.values().any(|volume| volume.formed)
            || !keys.any(|key| Some(&key.voucher(&boot.uid, &boot.address)) == boot.voucher())
    }

    pub(crate) fn try_join(&mut self, key: Key) {
        if self.swarm.waiting.contains(&key) && self.lacks_ticket(key) {
            return;
        }
        let formed = self.volume_on(key).is_some_and(|volume| volume.formed);
        let is_blank = self
            .volume_on(key)
            .is_none_or(|volume| !volume.disk.had_node);
        let (swarm, Some(machine)) = (&mut self.swarm, self.machines.get(&key)) else {
            return;
        };
        let (id, address, generation) =
            (&machine.id, &machine.boot.address, machine.boot.generation);
        let is_new_node = matches!(machine.finding, Some(BootReport::NewNode(_)));
        if !swarm.waiting.contains(&key) || !machine.engine_runs() || !is_new_node {
            return;
        }
        if swarm.leader.is_none() || swarm.home != machine.island {
            return;
        }
        let Some(cluster_state) = &swarm.cluster_state else {
            return;
        };
        let intent = cluster_state.value.intent(address).filter(|it| {
            it.generation == generation && it.kind != kit_model::OperationKind::Remove
        });
        if intent.is_none_or(|intent| self.now > intent.begun_at + self.settings.ticket_lifetime) {
            return;
        }
        if formed
            && !cluster_state
                .value
                .approvals
                .contains(&Approval::Rejoin(address.clone()))
        {
            return;
        }
        let availability = match cluster_state.value.join_drained(address) {
            Some(order) if order.applies(is_blank) => Availability::Drain,
            _ => Availability::Active,
        };
        // A ticket is valid only for the first machine that uses it.
        match swarm.redeemed.get(address) {
            Some((redeemed, by)) if *redeemed == generation && by != id => return,
            _ => swarm
                .redeemed
                .insert(address.clone(), (generation, id.clone())),
        };
        swarm.waiting.remove(&key);
        let role = if machine.boot.manager {
            NodeRole::Manager
        } else {
            NodeRole::Worker
        };
        self.add_entry(key, role, availability);
        self.machine_mut(key).finding = Some(BootReport::CanRejoin);
        self.update_node(key);
        if role == NodeRole::Manager {
            self.update_raft();
        }
    }

    /// Simulates a manager that was wiped and joined again manually: its former node stays as a
    /// stale voter.
    pub(crate) fn rejoin_wiped(&mut self, key: Key) -> Result<(), InjectError> {
        let swarm = &self.swarm;
        let machine = self
            .machine_with_engine(key)
            .ok_or(InjectError::EngineDown)?;
        if !swarm.has_vote(machine) {
            return Err(InjectError::NotManager);
        }
        if swarm.leader.is_none_or(|leader| leader == key) || machine.island != swarm.home {
            return Err(InjectError::NotFollower);
        }
        // It gets a new certificate.
        self.machine_mut(key)
            .broken
            .take_if(|why| why == crate::cloud::EXPIRED);
        self.forget_node(key);
        self.add_entry(key, NodeRole::Manager, Availability::Active);
        self.update_node(key);
        self.update_raft();
        Ok(())
    }

    /// Applies a changed role to the Raft group, unless the remaining managers would have no
    /// majority.
    pub(crate) fn role_settles(&mut self, node: Key) {
        let swarm = &self.swarm;
        let Some(entry) = swarm.entries.get(&node) else {
            return;
        };
        let (machine, votes) = (entry.machine, swarm.voters.contains(&node));
        let is_possible = match (entry.role, votes) {
            (NodeRole::Manager, false) => machine
                .and_then(|key| self.machine_with_engine(key))
                .is_some(),
            (NodeRole::Worker, true) => {
                let rest = swarm.voters.len() - 1;
                let home = swarm.home;
                let up = self.voters_on(home) - usize::from(self.node_island(node) == Some(home));
                up > rest / 2
            }
            _ => return,
        };
        if !is_possible || swarm.leader.is_none() {
            return self.schedule(self.settings.role_time, Timer::RoleSettles(node));
        }
        let erases_raft = votes && self.node_island(node) == Some(swarm.home);
        let swarm = &mut self.swarm;
        if let Some(entry) = swarm.entries.get_mut(&node) {
            entry.demoted_at = erases_raft.then_some(self.now);
        }
        if votes {
            swarm.voters.remove(&node);
            if swarm.leader == machine {
                swarm.leader = None;
                swarm.lost_at = self.now;
            }
        } else {
            swarm.voters.insert(node);
        }
        swarm.renew_version(node);
        self.touch();
        self.update_raft();
    }

    /// Leaves a manager's certificate without Raft state on the volume of a machine that a request
    /// stops just after its demotion. A crash at that moment is the fault `Wipe`.
    pub(crate) fn interrupt_demotion(&mut self, key: Key) {
        let node = self.machine_with_engine(key).and_then(|it| it.node);
        let demoted_at = node.and_then(|node| self.swarm.entries.get(&node)?.demoted_at);
        if demoted_at.is_some_and(|at| self.now < at + RENEWAL_TIME)
            && let Some(volume) = self.attached_volume(key)
            && let Some(volume) = self.volumes.get_mut(&volume)
            && let Some(state) = &mut volume.disk.swarm
        {
            state.raft_lost = true;
        }
    }

    /// Removes a node from the list.
    pub(crate) fn remove_entry(&mut self, node: Key) {
        let Some(entry) = self.swarm.entries.remove(&node) else {
            return;
        };
        self.swarm.voters.remove(&node);
        if let Some(machine) = entry
            .machine
            .and_then(|machine| self.machines.get_mut(&machine))
        {
            machine.node = None;
            if machine.engine_runs() {
                machine.finding = Some(BootReport::NewNode(NewNodeReason::NodeRemoved));
            }
        }
        self.touch();
    }
}
