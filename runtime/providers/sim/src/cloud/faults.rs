//! Fault injection: faults of machines and of the cloud, and their repair.

use std::net::IpAddr;
use std::time::Duration;

use kit_model::{Address, Claim, MachineState, Timestamp};
use serde::{Deserialize, Serialize};

use super::SimCloud;
use crate::records::{Disk, DiskSwarm, Engine, IpHolder, Key, SimMachine, SimVolumeState};
use crate::swarm::NodeChange;

/// Reason why a node with an expired certificate does not work.
pub(crate) const EXPIRED: &str = "its certificate expired";

/// Fault, or the repair of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CloudFault {
    /// Terminates the machine.
    Kill(Address),
    /// Stops the machine.
    Stop(Address),
    /// Starts a stopped machine.
    Start(Address),
    /// Reboots the machine.
    Reboot(Address),
    /// Freezes the machine. The cloud still reports that it runs.
    Freeze(Address),
    /// Continues a frozen machine.
    Thaw(Address),
    /// Cuts the machine off from all other ones, but not from the cloud's API.
    Cut(Address),
    /// Cuts the machine off from all other ones and from the cloud's API.
    Isolate(Address),
    /// Restores the machine's network.
    Mend(Address),
    /// Erases the member's disk, which takes effect at the next boot.
    WipeDisk(Address),
    /// Deletes the member's volume.
    LoseVolume(Address),
    /// Lets the node's certificate expire.
    ExpireCertificate(Address),
    /// Rotates the Swarm's CA. Disconnected nodes keep their old certificates.
    RotateCa,
    /// Wipes a manager and lets it join again, so that two nodes have the same address.
    RejoinWiped(Address),
    /// Lets the Docker Engine of a running worker claim to be this member.
    Impersonate(Address),
    /// Changes the member's node, as a person would.
    ByHand(Address, NodeChange),
    /// Stops Docker. The machine continues to run.
    FailDocker(Address),
    /// Starts Docker again.
    StartDocker(Address),
    /// Assigns a free IP address to an unmanaged resource.
    UnmanagedResource(IpAddr),
    /// Releases the IP address of an unmanaged resource.
    RemoveUnmanaged(IpAddr),
    /// Hides the machine's state for this time.
    UnknownState(Address, Duration),
    /// Lets the cloud run out of capacity.
    NoCapacity,
    /// Restores the cloud's capacity.
    Capacity,
    /// Throttles requests for this time.
    Throttle(Duration),
    /// Delays listings by the maximum for this time. No effect on strongly consistent clouds.
    Lag(Duration),
    /// Makes the next listings incomplete, and reports them as such.
    PartialListings(u32),
}

/// Current faults of the cloud's API.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct CloudFaults {
    pub(super) no_capacity: bool,
    #[serde(rename = "throttled_until_ms")]
    pub(super) throttled_until: Timestamp,
    #[serde(rename = "lag_until_ms")]
    pub(super) lag_until: Timestamp,
    pub(super) partial_listings: u32,
}

/// Reason why a [`CloudFault`] cannot happen now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InjectError {
    #[error("{0} has no running or stopped machine")]
    NoMachine(Address),
    #[error("the machine of {0} is not running")]
    NotRunning(Address),
    #[error("the machine of {0} is in state {1:?}")]
    WrongState(Address, MachineState),
    #[error("{0} has no volume")]
    NoVolume(Address),
    #[error("the disk of {0} does not contain Swarm state")]
    NoSwarmState(Address),
    #[error("{0} is already in use")]
    IpInUse(IpAddr),
    #[error("Docker refuses to change the node of {0}")]
    ChangeRefused(Address),
    #[error("the Swarm has no running worker")]
    NoWorker,
    #[error("Docker does not run on the machine")]
    EngineDown,
    #[error("the machine is not a Swarm manager")]
    NotManager,
    #[error("the machine is the Swarm leader, or the Swarm has no leader")]
    NotFollower,
}

impl SimCloud {
    /// Applies a fault or a repair.
    ///
    /// # Errors
    /// When its target does not exist, or is in the wrong state.
    pub fn inject(&mut self, fault: &CloudFault) -> Result<(), InjectError> {
        self.touch();
        match fault {
            CloudFault::Kill(address) => {
                // Of a slot with a successor, either machine may be hit.
                let oldest = self.live_keys_at(address).next();
                let key = match oldest {
                    Some(oldest) if self.now.as_millis().is_multiple_of(2) => oldest,
                    _ => self.machine_at(address)?,
                };
                if self.state_of(key) != Some(MachineState::ShuttingDown) {
                    self.terminate_machine(key);
                }
            }
            CloudFault::Stop(address) => self.stop_machine(self.running_at(address)?),
            CloudFault::Start(address) => {
                self.start_machine(self.in_state(address, MachineState::Stopped)?)
            }
            CloudFault::Reboot(address) => self.reboot_machine(self.running_at(address)?),
            CloudFault::Freeze(address) => {
                self.with_machine(self.running_at(address)?, |machine| machine.frozen = true);
            }
            CloudFault::Thaw(address) => {
                let key = self.machine_at(address)?;
                self.with_machine(key, |machine| machine.frozen = false);
                self.extend_claim(key);
            }
            CloudFault::Cut(address) => {
                let key = self.machine_at(address)?;
                self.move_to_island(key, key.max(1), false);
            }
            CloudFault::Isolate(address) => {
                let key = self.machine_at(address)?;
                self.move_to_island(key, key.max(1), true);
            }
            CloudFault::Mend(address) => self.mend(self.machine_at(address)?),
            CloudFault::WipeDisk(address) => self.wipe_disk(address)?,
            CloudFault::LoseVolume(address) => self.lose_volume(address)?,
            CloudFault::ExpireCertificate(address) => self.expire_certificate(address)?,
            CloudFault::RotateCa => self.rotate_ca(),
            CloudFault::RejoinWiped(address) => self.rejoin_wiped(self.running_at(address)?)?,
            CloudFault::Impersonate(address) => self.impersonate(address)?,
            CloudFault::ByHand(address, change) => {
                let key = self.machine_at(address)?;
                let refused = || InjectError::ChangeRefused(address.clone());
                self.change_by_hand(key, *change).ok_or_else(refused)?;
            }
            CloudFault::FailDocker(address) => {
                self.with_machine(self.running_at(address)?, |machine| {
                    machine.engine = Engine::Dead
                });
            }
            CloudFault::StartDocker(address) => {
                self.with_machine(self.running_at(address)?, |machine| {
                    if machine.may_run_engine() {
                        machine.engine = Engine::Up;
                    }
                });
            }
            CloudFault::UnmanagedResource(ip) => {
                if self.ips.contains_key(ip) {
                    return Err(InjectError::IpInUse(*ip));
                }
                self.ips.insert(
                    *ip,
                    IpHolder::UnmanagedResource("an unmanaged network interface".to_owned()),
                );
            }
            CloudFault::RemoveUnmanaged(ip) => {
                if matches!(self.ips.get(ip), Some(IpHolder::UnmanagedResource(_))) {
                    self.ips.remove(ip);
                }
            }
            CloudFault::UnknownState(address, duration) => {
                let key = self.machine_at(address)?;
                let until = self.now + *duration;
                self.with_machine(key, |machine| machine.unknown_until = until);
            }
            CloudFault::NoCapacity => self.faults.no_capacity = true,
            CloudFault::Capacity => self.faults.no_capacity = false,
            CloudFault::Throttle(duration) => self.faults.throttled_until = self.now + *duration,
            CloudFault::Lag(duration) => self.faults.lag_until = self.now + *duration,
            CloudFault::PartialListings(count) => self.faults.partial_listings = *count,
        }
        Ok(())
    }

    fn expire_certificate(&mut self, address: &Address) -> Result<(), InjectError> {
        let disk = self.swarm_state(self.volume_of_member(address), self.machine_of(address));
        let missing = || InjectError::NoSwarmState(address.clone());
        disk.ok_or_else(missing)?.expired = true;
        // The other nodes reject it immediately.
        if let Some(key) = self.machine_of(address) {
            self.with_machine(key, |machine| machine.broken = Some(EXPIRED.to_owned()));
        }
        Ok(())
    }

    fn impersonate(&mut self, address: &Address) -> Result<(), InjectError> {
        let ownership = &self.machines[&self.machine_at(address)?].ownership;
        let claim = Claim {
            address: ownership.address.clone(),
            generation: ownership.generation,
        };
        // A node reports its labels over its connection to the managers.
        let is_worker = |machine: &&SimMachine| {
            machine.engine_runs() && machine.broken.is_none() && !machine.boot.manager
        };
        let worker = self
            .machines
            .values()
            .filter(is_worker)
            .find_map(|machine| machine.node);
        let entry = worker.and_then(|worker| self.swarm.entries.get_mut(&worker));
        entry.ok_or(InjectError::NoWorker)?.false_claim = Some(claim);
        Ok(())
    }

    fn machine_at(&self, address: &Address) -> Result<Key, InjectError> {
        self.machine_of(address)
            .ok_or_else(|| InjectError::NoMachine(address.clone()))
    }

    fn running_at(&self, address: &Address) -> Result<Key, InjectError> {
        self.in_state(address, MachineState::Running)
    }

    fn in_state(&self, address: &Address, state: MachineState) -> Result<Key, InjectError> {
        let key = self.machine_at(address)?;
        match self.machines[&key].state {
            actual if actual == state => Ok(key),
            actual => Err(InjectError::WrongState(address.clone(), actual)),
        }
    }

    fn with_machine(&mut self, key: Key, change: impl FnOnce(&mut SimMachine)) {
        change(self.machine_mut(key));
        self.update_node(key);
    }

    fn move_to_island(&mut self, key: Key, island: u64, cloud_cut: bool) {
        let now = self.now;
        self.with_machine(key, |machine| {
            if machine.island != island {
                machine.island = island;
                machine.island_since = now;
            }
            machine.cloud_cut = cloud_cut;
        });
    }

    fn mend(&mut self, key: Key) {
        self.move_to_island(key, self.machines[&key].home, false);
        self.extend_claim(key);
        self.update_raft();
        self.retry_uncommitted(key);
        self.retry_joins();
    }

    fn wipe_disk(&mut self, address: &Address) -> Result<(), InjectError> {
        let volume = self.volume_of_member(address);
        match volume.and_then(|volume| self.volumes.get_mut(&volume)) {
            Some(volume) => {
                volume.disk = Disk {
                    erasures: volume.disk.erasures + 1,
                    ..Disk::default()
                }
            }
            None => {
                let key = self.machine_at(address)?;
                let machine = self.machine_mut(key);
                machine.root = None;
                machine.erasures += 1;
            }
        }
        Ok(())
    }

    fn volume_of_member(&self, address: &Address) -> Option<Key> {
        let volumes = self
            .volumes
            .iter()
            .filter(|(_, volume)| volume.ownership.address == *address && !volume.retired);
        volumes
            .max_by_key(|(_, volume)| volume.created_at)
            .map(|(key, _)| *key)
    }

    /// Returns the Swarm state on a volume, or without one on the root disk of a machine.
    fn swarm_state(&mut self, volume: Option<Key>, machine: Option<Key>) -> Option<&mut DiskSwarm> {
        match volume {
            Some(volume) => self.volumes.get_mut(&volume)?.disk.swarm.as_mut(),
            None => self.machines.get_mut(&machine?)?.root.as_mut(),
        }
    }

    fn lose_volume(&mut self, address: &Address) -> Result<(), InjectError> {
        let volume = self
            .volume_of_member(address)
            .ok_or_else(|| InjectError::NoVolume(address.clone()))?;
        let lost = self.volumes.remove(&volume);
        if let Some(SimVolumeState::Attached(machine)) = lost.map(|volume| volume.state) {
            self.with_machine(machine, |machine| {
                machine.broken = Some("its volume was deleted".to_owned());
                machine.engine = Engine::Dead;
            });
        }
        Ok(())
    }

    fn rotate_ca(&mut self) {
        let swarm = &mut self.swarm;
        swarm.ca += 1;
        let ca = swarm.ca;
        // Connected nodes get new certificates immediately.
        let present: Vec<Key> = swarm
            .entries
            .values()
            .filter(|entry| entry.link.up)
            .filter_map(|entry| entry.machine)
            .collect();
        for key in present {
            if let Some(disk) = self.swarm_state(self.attached_volume(key), Some(key)) {
                disk.ca = ca;
            }
        }
    }
}
