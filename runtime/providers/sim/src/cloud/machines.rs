//! Lifecycle of machines and volumes.

use std::sync::Arc;
use std::time::Duration;

use kit_graph::Value;
use kit_model::{Address, ClusterUid, MachineRequest, MachineState, OwnershipTags, Timestamp};

use super::{SimCloud, Timer};
use crate::records::{
    Disk, Engine, IpHolder, Key, SimMachine, SimVolume, SimVolumeState, machine_id, volume_id,
};

impl SimCloud {
    /// Returns the newest machine of `member` that is not terminated.
    pub(crate) fn machine_of(&self, member: &Address) -> Option<Key> {
        let keys = self.by_address.get(member)?;
        keys.iter().copied().rfind(|key| self.is_live(*key))
    }

    /// Returns the record of [`Self::machine_of`].
    pub(crate) fn newest_machine(&self, member: &Address) -> Option<&SimMachine> {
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
    ) -> Key {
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
            removed: None,
        };
        self.machines.insert(key, machine);
        self.by_address
            .entry(request.address.clone())
            .or_default()
            .push(key);
        self.live_machines += 1;
        if let Some(ip) = ip {
            self.ips.insert(ip, IpHolder::Machine(key));
        }
        self.schedule_with_jitter(self.settings.pending_time, Timer::MachineRuns(key));
        key
    }

    pub(super) fn set_state(&mut self, key: Key, state: MachineState) {
        if let Some(machine) = self.machines.get_mut(&key) {
            machine.before = Some(machine.state);
            machine.state = state;
            machine.since = self.now;
        }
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
        if let Some(machine) = self.machines.get_mut(&key) {
            machine.engine = Engine::Off;
            machine.booted = false;
            machine.frozen = false;
            machine.finding = None;
        }
        self.update_node(key);
        // After a start it is a follower.
        if let Some(swarm) = &mut self.swarm {
            swarm.stale_leaders.remove(&key);
            swarm.waiting.remove(&key);
        }
    }

    pub(super) fn machine_stopped(&mut self, key: Key) {
        if self.state_of(key) == Some(MachineState::Stopping) {
            self.set_state(key, MachineState::Stopped);
        }
    }

    pub(super) fn machine_terminated(&mut self, key: Key) {
        let Some(machine) = self
            .machines
            .get(&key)
            .filter(|machine| machine.state == MachineState::ShuttingDown)
        else {
            return;
        };
        if let Some(ip) = machine.ip
            && self.ips.get(&ip) == Some(&IpHolder::Machine(key))
        {
            self.ips.remove(&ip);
        }
        self.set_state(key, MachineState::Terminated);
        self.live_machines = self.live_machines.saturating_sub(1);
        for volume in self.volumes_on(key) {
            // The other ones stay attached until a forced detach.
            if self.random.chance(self.settings.freed_permille) {
                self.detach(volume, key);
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

    pub(super) fn add_volume(
        &mut self,
        ownership: OwnershipTags,
        size: Option<&str>,
        disk: Disk,
    ) -> Key {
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
        key
    }

    fn set_volume_state(&mut self, key: Key, state: SimVolumeState) {
        if let Some(volume) = self.volumes.get_mut(&key) {
            volume.before = Some(std::mem::replace(&mut volume.state, state));
            volume.since = self.now;
            volume.turn += 1;
        }
        self.touch();
    }

    pub(super) fn attach(&mut self, volume: Key, machine: Key) {
        self.begin_volume_change(
            volume,
            SimVolumeState::Attaching(machine),
            self.settings.attach_time,
        );
    }

    pub(super) fn detach(&mut self, volume: Key, machine: Key) {
        self.begin_volume_change(
            volume,
            SimVolumeState::Detaching(machine),
            self.settings.detach_time,
        );
    }

    fn begin_volume_change(&mut self, key: Key, state: SimVolumeState, base: Duration) {
        let duration = self.jitter(base);
        self.set_volume_state(key, state);
        if let Some(turn) = self.volumes.get(&key).map(|volume| volume.turn) {
            self.schedule(duration, Timer::VolumeSettles(key, turn));
        }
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
