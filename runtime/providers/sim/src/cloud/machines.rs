//! Lifecycle of machines and volumes.

use std::sync::Arc;

use kit_graph::Value;
use kit_model::{Address, ClusterUid, MachineRequest, MachineState, OwnershipTags, Timestamp};

use super::{SimCloud, Timer};
use crate::records::{
    Disk, Engine, IpHolder, Key, SimMachine, SimVolume, SimVolumeState, machine_id, volume_id,
};

impl SimCloud {
    /// Returns the key of [`Self::newest_machine`].
    pub(crate) fn machine_of(&self, member: &Address) -> Option<Key> {
        self.live_keys_at(member).next_back()
    }

    /// Returns the machines of `address` that are not terminated, the oldest first.
    pub(super) fn live_keys_at(&self, address: &Address) -> impl DoubleEndedIterator<Item = Key> {
        let keys = self.by_address.get(address).map_or(&[][..], Vec::as_slice);
        keys.iter().copied().filter(|key| self.is_live(*key))
    }

    /// Returns a machine that is known to be listed.
    pub(crate) fn machine_mut(&mut self, key: Key) -> &mut SimMachine {
        self.machines.get_mut(&key).expect("the machine is listed")
    }

    /// Returns the newest machine of `member` that is not terminated.
    #[must_use]
    pub fn newest_machine(&self, member: &Address) -> Option<&SimMachine> {
        self.machines.get(&self.machine_of(member)?)
    }

    pub(super) fn state_of(&self, key: Key) -> Option<MachineState> {
        Some(self.machines.get(&key)?.state)
    }

    pub(super) fn is_live(&self, key: Key) -> bool {
        self.state_of(key).is_some_and(|state| !state.is_terminal())
    }

    /// Returns a machine if Docker answers on it.
    pub(crate) fn machine_with_engine(&self, key: Key) -> Option<&SimMachine> {
        self.machines
            .get(&key)
            .filter(|machine| machine.engine_runs())
    }

    pub(super) fn add_machine(
        &mut self,
        uid: &ClusterUid,
        request: &MachineRequest,
        ip: Option<std::net::IpAddr>,
        home: u64,
    ) {
        let key = self.next_key();
        let machine = SimMachine {
            id: machine_id(key),
            ownership: OwnershipTags::of_machine(uid, request),
            ip,
            state: MachineState::Pending,
            since: self.now,
            before: None,
            unknown_until: Timestamp::ZERO,
            type_name: request
                .machine
                .properties
                .get("type")
                .and_then(Value::as_str)
                .map(str::to_owned),
            created_at: self.now,
            boot: Arc::new(request.boot.clone()),
            boots: 0,
            booted: false,
            engine: Engine::Off,
            frozen: false,
            home,
            island: home,
            island_since: Timestamp::ZERO,
            cloud_cut: false,
            broken: None,
            finding: None,
            node: None,
            root: None,
            erasures: 0,
            removed: None,
        };
        self.machines.insert(key, machine);
        self.by_address
            .entry(request.address.clone())
            .or_default()
            .push(key);
        self.live_machines += 1;
        self.created_machines += 1;
        if let Some(ip) = ip {
            self.ips.insert(ip, IpHolder::Machine(key));
        }
        self.schedule_with_jitter(self.settings.pending_time, Timer::MachineRuns(key));
    }

    pub(super) fn set_state(&mut self, key: Key, state: MachineState) {
        let now = self.now;
        let machine = self.machine_mut(key);
        machine.before = Some(machine.state);
        machine.state = state;
        machine.since = now;
        self.touch();
    }

    pub(super) fn machine_runs_now(&mut self, key: Key) {
        if self.state_of(key) == Some(MachineState::Pending) {
            self.set_state(key, MachineState::Running);
            self.begin_boot(key);
        }
    }

    /// Starts a stopped machine.
    pub(super) fn start_machine(&mut self, key: Key) {
        self.set_state(key, MachineState::Pending);
        self.schedule_with_jitter(self.settings.pending_time, Timer::MachineRuns(key));
    }

    /// Boots a running machine again.
    pub(super) fn reboot_machine(&mut self, key: Key) {
        self.power_off(key);
        self.begin_boot(key);
    }

    pub(super) fn stop_machine(&mut self, key: Key) {
        self.power_off(key);
        self.set_state(key, MachineState::Stopping);
        self.schedule_with_jitter(self.settings.stop_time, Timer::MachineStopped(key));
    }

    pub(super) fn terminate_machine(&mut self, key: Key) {
        self.power_off(key);
        self.set_state(key, MachineState::ShuttingDown);
        self.schedule_with_jitter(self.settings.shutdown_time, Timer::MachineTerminated(key));
    }

    /// Ends all processes of the machine.
    fn power_off(&mut self, key: Key) {
        let machine = self.machine_mut(key);
        machine.engine = Engine::Off;
        machine.booted = false;
        machine.frozen = false;
        machine.finding = None;
        self.update_node(key);
        // After a start it is a follower.
        self.swarm.stale_leaders.remove(&key);
        self.swarm.waiting.remove(&key);
    }

    pub(super) fn machine_stopped(&mut self, key: Key) {
        if self.state_of(key) == Some(MachineState::Stopping) {
            self.set_state(key, MachineState::Stopped);
        }
    }

    pub(super) fn machine_terminated(&mut self, key: Key) {
        // Until now the machine has kept its IP address, and no other state could follow.
        if let Some(ip) = self.machines[&key].ip {
            self.ips.remove(&ip);
        }
        self.set_state(key, MachineState::Terminated);
        self.live_machines -= 1;
        for volume in self.volumes_on(key) {
            // The other ones stay attached until a forced detach.
            if self.random.chance(self.settings.freed_permille) {
                self.begin_volume_change(volume, SimVolumeState::Detaching(key));
            }
        }
        self.schedule(self.settings.forget_after, Timer::MachineForgotten(key));
    }

    pub(super) fn machine_forgotten(&mut self, key: Key) {
        let Some(machine) = self.machines.remove(&key) else {
            return;
        };
        if let Some(keys) = self.by_address.get_mut(&machine.ownership.address) {
            keys.retain(|other| *other != key);
            if keys.is_empty() {
                self.by_address.remove(&machine.ownership.address);
            }
        }
        for volume in self.volumes_on(key) {
            self.set_volume_state(volume, SimVolumeState::Available);
        }
        self.touch();
    }

    pub(super) fn add_volume(&mut self, ownership: OwnershipTags, size: Option<&str>, disk: Disk) {
        let key = self.next_key();
        let volume = SimVolume {
            id: volume_id(key),
            ownership,
            state: SimVolumeState::Creating,
            since: self.now,
            before: None,
            turn: 0,
            size: size.map(str::to_owned),
            created_at: self.now,
            formed: false,
            retired: false,
            disk,
        };
        self.volumes.insert(key, volume);
        self.schedule_with_jitter(self.settings.volume_time, Timer::VolumeSettles(key, 0));
    }

    fn set_volume_state(&mut self, key: Key, state: SimVolumeState) {
        if let Some(volume) = self.volumes.get_mut(&key) {
            volume.before = Some(std::mem::replace(&mut volume.state, state));
            volume.since = self.now;
            volume.turn += 1;
        }
        self.touch();
    }

    /// Starts to attach or to detach a volume.
    pub(super) fn begin_volume_change(&mut self, key: Key, state: SimVolumeState) {
        let time = match state {
            SimVolumeState::Attaching(_) => self.settings.attach_time,
            _ => self.settings.detach_time,
        };
        self.set_volume_state(key, state);
        self.schedule_with_jitter(time, Timer::VolumeSettles(key, self.volumes[&key].turn));
    }

    pub(super) fn volume_settles(&mut self, key: Key, turn: u32) {
        // A later change has its own timer.
        let Some(volume) = self.volumes.get(&key).filter(|volume| volume.turn == turn) else {
            return;
        };
        match volume.state {
            SimVolumeState::Creating | SimVolumeState::Detaching(_) => {
                self.set_volume_state(key, SimVolumeState::Available);
            }
            SimVolumeState::Attaching(machine) => {
                self.set_volume_state(key, SimVolumeState::Attached(machine));
                self.volume_arrived(machine);
            }
            SimVolumeState::Available | SimVolumeState::Attached(_) => {}
        }
    }

    fn volumes_on(&self, machine: Key) -> Vec<Key> {
        let attached = self
            .volumes
            .iter()
            .filter(|(_, volume)| volume.state.holder() == Some(machine));
        attached.map(|(key, _)| *key).collect()
    }

    /// Returns the record of [`Self::attached_volume`].
    pub(crate) fn volume_on(&self, machine: Key) -> Option<&SimVolume> {
        self.volumes.get(&self.attached_volume(machine)?)
    }

    /// Returns the volume that is attached to `machine`.
    pub(crate) fn attached_volume(&self, machine: Key) -> Option<Key> {
        let mut volumes = self.volumes.iter();
        volumes
            .find(|(_, volume)| volume.state == SimVolumeState::Attached(machine))
            .map(|(key, _)| *key)
    }
}
