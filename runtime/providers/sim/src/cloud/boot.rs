//! Boot of a simulated machine, with the rules of `kitc boot`: it checks its disk, formats it only
//! if it is new and blank, and then returns as the node on the disk, initializes the Swarm (first
//! manager only), or joins with a ticket.

use kit_model::{BootReport, MachineState, NewNodeReason};

use super::{SimCloud, Timer};
use crate::records::{DiskSwarm, Engine, Key};

impl SimCloud {
    /// Boots a running machine as soon as its volume is attached.
    pub(super) fn begin_boot(&mut self, key: Key) {
        let now = self.now;
        let machine = self.machine_mut(key);
        machine.boots += 1;
        machine.booted = false;
        machine.broken = None;
        let boots = machine.boots;
        machine.island_since = machine.island_since.min(now);
        if !machine.boot.has_volume || self.attached_volume(key).is_some() {
            self.schedule_with_jitter(self.settings.boot_time, Timer::MachineBooted(key, boots));
        }
    }

    /// Continues the boot of a machine that waits for a volume, after the volume was attached.
    pub(super) fn volume_arrived(&mut self, key: Key) {
        let waits = self.machines.get(&key).filter(|machine| {
            machine.state == MachineState::Running && !machine.booted && machine.boot.has_volume
        });
        if let Some(boots) = waits.map(|machine| machine.boots) {
            self.schedule_with_jitter(self.settings.boot_time, Timer::MachineBooted(key, boots));
        }
    }

    pub(super) fn machine_booted(&mut self, key: Key, boots: u32) {
        let Some(machine) = self.machines.get(&key) else {
            return;
        };
        if machine.state != MachineState::Running || machine.boots != boots || machine.booted {
            return;
        }
        // The volume was detached again, so the machine continues to wait.
        if machine.boot.has_volume && self.attached_volume(key).is_none() {
            return;
        }
        let (finding, disk) = self.classify(key);
        let machine = self.machine_mut(key);
        machine.booted = true;
        machine.engine = if matches!(finding, BootReport::Refused(_)) {
            Engine::Dead
        } else {
            Engine::Up
        };
        machine.finding = Some(finding.clone());
        let is_seed = machine.boot.seed;
        if finding != BootReport::CanRejoin {
            self.forget_node(key);
        }
        let joins = self.may_join(key);
        match (finding, disk) {
            (BootReport::CanRejoin, Some(disk)) => self.resume_node(key, &disk),
            // Also a worker waits for an order to discard that state.
            (BootReport::NewNode(NewNodeReason::RaftLost), _) => {}
            (BootReport::NewNode(_), _) if joins => {
                // The real first manager knows a Swarm only from its disk, so it initializes a new
                // one. `init_swarm` records if that was wrong.
                if is_seed {
                    self.init_swarm(key);
                } else {
                    self.wait_to_join(key);
                }
            }
            _ => {}
        }
        self.update_node(key);
    }

    /// Checks the disk, and formats it if it is blank, new and belongs to this machine.
    fn classify(&mut self, key: Key) -> (BootReport, Option<DiskSwarm>) {
        let new_node = |reason| (BootReport::NewNode(reason), None);
        let refused = |why| (BootReport::Refused(why), None);
        let machine = &self.machines[&key];
        let boot = &machine.boot;
        let disk = if boot.has_volume {
            let attached_volume = self
                .attached_volume(key)
                .and_then(|volume| self.volumes.get_mut(&volume));
            let Some(volume) = attached_volume else {
                return refused("the volume is not attached".to_owned());
            };
            if volume.ownership.uid != boot.uid || volume.ownership.address != boot.address {
                let why = format!(
                    "volume {} belongs to {}, not to {}",
                    volume.id, volume.ownership.address, boot.address
                );
                return refused(why);
            }
            if volume.retired {
                return refused(format!(
                    "volume {} is retired and cannot be used again",
                    volume.id
                ));
            }
            if !volume.disk.formatted {
                // A blank volume that contained a node's state before means data loss, so it is not
                // formatted. Otherwise there is nothing to lose: a machine cannot distinguish a
                // wiped disk from a new one.
                if volume.formed {
                    let why = format!(
                        "volume {} is blank, but contained the state of a node before",
                        volume.id
                    );
                    return refused(why);
                }
                volume.disk.formatted = true;
            }
            if boot.new_node && volume.disk.discarded_by != Some(boot.generation) {
                let erased = volume.disk.swarm.take().map(|disk| disk.node);
                if let Some(entry) = erased.and_then(|node| self.swarm.entries.get(&node))
                    // Kit cannot know that a node with a false claim has followed its order already.
                    && entry.false_claim.is_none()
                {
                    self.history.violated(
                        "I23",
                        format!("{} erases {}, a node of the Swarm", boot.address, entry.id),
                    );
                }
                volume.disk.discarded_by = Some(boot.generation);
            }
            volume.disk.swarm.clone()
        } else {
            machine.root.clone()
        };
        let swarm = &self.swarm;
        let Some(disk) = disk else {
            return new_node(NewNodeReason::NoState);
        };
        if disk.raft_lost {
            return new_node(NewNodeReason::RaftLost);
        }
        if disk.expired {
            return new_node(NewNodeReason::CertificateExpired);
        }
        if disk.ca != swarm.ca {
            return new_node(NewNodeReason::CaRotated);
        }
        if disk.swarm != swarm.number || !swarm.entries.contains_key(&disk.node) {
            return new_node(NewNodeReason::NodeRemoved);
        }
        (BootReport::CanRejoin, Some(disk))
    }

    /// Returns true if a new node on this machine may join. With a volume that was used before,
    /// this requires that the machine was created as a new node. A machine without manager
    /// addresses is not part of the Swarm.
    pub(super) fn may_join(&self, key: Key) -> bool {
        let machine = &self.machines[&key];
        if machine.boot.manager_ips.is_empty() || machine.boot.data.is_some() {
            return false;
        }
        !machine.boot.has_volume
            || self.volume_on(key).is_some_and(|volume| {
                (!volume.formed || machine.boot.new_node) && volume.disk.formatted
            })
    }

    /// Writes or erases the Swarm state on the machine's volume or root disk.
    pub(crate) fn write_disk(&mut self, key: Key, state: Option<DiskSwarm>) {
        let boot = &self.machines[&key].boot;
        if !boot.has_volume {
            self.machine_mut(key).root = state;
        } else if let Some(volume) = self
            .attached_volume(key)
            .and_then(|volume| self.volumes.get_mut(&volume))
        {
            if volume.ownership.address != boot.address {
                let what = format!("{} keeps its state on {}", boot.address, volume.id);
                self.history.violated("I18", what);
            }
            volume.disk.had_node |= state.is_some();
            volume.disk.swarm = state;
        }
        self.touch();
    }
}
