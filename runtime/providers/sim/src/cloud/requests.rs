//! Execution of mutating requests.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::{IpAdd as _, IpNet};
use kit_graph::{Instance, Properties, Value};
use kit_model::{
    Action, Address, Call, CallError, ClusterUid, ContentHash, ErrorClass, Generation, MachineId,
    MachineRequest, MachineState, Outcome, OwnershipTags, SnapshotId, Timestamp, Token, VolumeId,
};

use super::{SimCloud, Timer};
use crate::records::{
    Disk, IpHolder, Key, Sender, SimResource, SimSnapshot, SimVolume, SimVolumeState, TokenUse,
    machine_id, machine_key, resource_id, snapshot_key, volume_key,
};
use crate::swarm::{RaftState, TIMED_OUT, Write, refusal};

/// Reserved IP addresses at the start of a subnet: its own and the gateway's.
const RESERVED_AT_START: u64 = 2;

impl SimCloud {
    /// Executes a mutating request in the cloud or the Swarm. The sender may have stopped since.
    pub fn execute(&mut self, from: &Sender, uid: &ClusterUid, call: &Call) -> Outcome {
        self.touch();
        if call.action.is_for_swarm() {
            return self.swarm_call(from, &call.action);
        }
        self.cloud_call(uid, &call.action)
            .map_or_else(Outcome::Refused, |()| Outcome::Done)
    }

    fn swarm_call(&mut self, from: &Sender, action: &Action) -> Outcome {
        // Requests of an operator go to the Swarm leader.
        let via = match from {
            Sender::Member(member) => Some(member.clone()),
            Sender::Operator => self.leader(),
        };
        match via.map(|via| (self.raft_state(&via), via)) {
            Some((RaftState::Leader | RaftState::Follower, _)) => self
                .apply_to_swarm(action)
                .map_or_else(Outcome::Refused, |()| Outcome::Done),
            Some((RaftState::StaleLeader, via)) => {
                self.store_uncommitted(&via, Write::Call(action.clone()));
                Outcome::Unknown(TIMED_OUT.to_owned())
            }
            _ => Outcome::Unknown("the Swarm does not have a leader".to_owned()),
        }
    }

    /// Checks that the cloud accepts requests now.
    ///
    /// # Errors
    /// During a throttling.
    pub fn check_rate_limit(&self) -> Result<(), CallError> {
        if self.now < self.faults.throttled_until {
            return Err(refusal(
                ErrorClass::Throttled,
                "RequestLimitExceeded",
                "too many requests",
            ));
        }
        Ok(())
    }

    pub(super) fn cloud_call(
        &mut self,
        uid: &ClusterUid,
        action: &Action,
    ) -> Result<(), CallError> {
        self.check_rate_limit()?;
        match action {
            Action::CreateResource {
                address,
                instance,
                content,
                token,
                ..
            } => self.create_resource(uid, address, instance, content, token),
            Action::CreateVolume {
                address,
                generation,
                properties,
                snapshot,
                token,
                ..
            } => self.create_volume(
                uid,
                address,
                *generation,
                properties,
                snapshot.as_ref(),
                token,
            ),
            Action::CreateMachine(request) => self.create_machine(uid, request),
            Action::ReserveMachine(request) => self.reserve_machine(request),
            Action::StartMachine { machine } => {
                let (key, state) = self.machine_for(machine)?;
                match state {
                    MachineState::Stopped => {
                        self.check_capacity()?;
                        self.start_machine(key);
                        Ok(())
                    }
                    MachineState::Pending | MachineState::Running => Ok(()),
                    MachineState::Terminated | MachineState::ShuttingDown => {
                        Err(wrong_state(machine, state, true))
                    }
                    _ => Err(wrong_state(machine, state, false)),
                }
            }
            Action::RebootMachine { machine } => {
                let (key, state) = self.machine_for(machine)?;
                if state != MachineState::Running {
                    return Err(wrong_state(machine, state, state.is_terminal()));
                }
                self.interrupt_demotion(key);
                self.reboot_machine(key);
                Ok(())
            }
            Action::TerminateMachine { machine } => {
                let (key, state) = self.machine_for(machine)?;
                if !matches!(state, MachineState::Terminated | MachineState::ShuttingDown) {
                    self.interrupt_demotion(key);
                    self.terminate_machine(key);
                }
                Ok(())
            }
            Action::DiscardMachine { machine } => {
                self.discard_machine(machine);
                Ok(())
            }
            Action::AttachVolume { volume, machine } => self.attach_volume(volume, machine),
            Action::ForceDetach { volume, machine } => self.force_detach(volume, machine),
            Action::TakeSnapshot {
                volume,
                since,
                keep,
            } => self.take_snapshot(volume, *since, *keep),
            // Its snapshots are the only field that can change, and the leader reads it from the
            // revision.
            Action::ChangeVolume { volume, .. } => self.volume_for(volume).map(drop),
            Action::MarkFormed { volume } => self
                .volume_for(volume)
                .map(|(_, volume)| volume.formed = true)
                .inspect(|()| self.retry_first_joins()),
            Action::RetireVolume { volume } => self
                .volume_for(volume)
                .map(|(_, volume)| volume.retired = true),
            Action::ReturnVolume { volume } => self
                .volume_for(volume)
                .map(|(_, volume)| volume.retired = false),
            _ => Err(refusal(
                ErrorClass::Fatal,
                "InvalidAction",
                "unsupported request",
            )),
        }
    }

    fn create_resource(
        &mut self,
        uid: &ClusterUid,
        address: &Address,
        instance: &Arc<Instance>,
        content: &ContentHash,
        token: &Token,
    ) -> Result<(), CallError> {
        if self.is_repeated(token, content)? {
            return Ok(());
        }
        if let Some(existing) = self
            .resources
            .get(address)
            .filter(|existing| existing.uid == *uid)
        {
            if existing.content == *content {
                return Ok(());
            }
            return Err(refusal(
                ErrorClass::Conflict,
                "AlreadyExists",
                format!("{address} already exists with another configuration"),
            ));
        }
        let key = self.next_key();
        let ready_at = self.now + self.jitter(self.settings.resource_time);
        let resource = SimResource {
            id: resource_id(key),
            uid: uid.clone(),
            address: address.clone(),
            instance: instance.clone(),
            content: content.clone(),
            ready_at,
        };
        self.resources.insert(address.clone(), resource);
        self.schedule(ready_at - self.now, Timer::Wake);
        self.note_token(token, content.clone());
        Ok(())
    }

    fn create_volume(
        &mut self,
        uid: &ClusterUid,
        address: &Address,
        generation: Generation,
        properties: &Properties,
        snapshot: Option<&SnapshotId>,
        token: &Token,
    ) -> Result<(), CallError> {
        let fields = serde_json::to_vec(properties).unwrap_or_default();
        let from = snapshot.map_or("", SnapshotId::as_str).as_bytes();
        let request = ContentHash::of(&[
            address.as_str().as_bytes(),
            &generation.0.to_be_bytes(),
            &fields,
            from,
        ]);
        if self.is_repeated(token, &request)? {
            return Ok(());
        }
        let disk = snapshot.map_or(Ok(Disk::default()), |snapshot| self.disk_of(uid, snapshot))?;
        let (ownership, _) = OwnershipTags::of_volume(uid, address, generation, properties, token);
        self.add_volume(
            ownership,
            properties.get("size").and_then(Value::as_str),
            disk,
        );
        self.note_token(token, request);
        Ok(())
    }

    fn create_machine(
        &mut self,
        uid: &ClusterUid,
        request: &MachineRequest,
    ) -> Result<(), CallError> {
        if self.is_repeated(&request.token, &request.hash)? {
            // Repeats the first answer, even if the machine no longer exists.
            return Ok(());
        }
        let subnet = self.subnet_of(uid, &request.machine)?;
        let ip = match request.ip {
            Some(ip) => {
                self.pinned_ips.insert(ip);
                if let Some((address, net)) = &subnet
                    && !net.contains(&ip)
                {
                    let why = format!("{ip} is not in subnet {net} of {address}");
                    return Err(refusal(ErrorClass::Fatal, "InvalidParameterValue", why));
                }
                if let Some(holder) = self.ips.get(&ip) {
                    let who = match holder {
                        IpHolder::Machine(key) => machine_id(*key).to_string(),
                        IpHolder::UnmanagedResource(what) => what.clone(),
                    };
                    return Err(refusal(
                        ErrorClass::Conflict,
                        "InvalidIPAddress.InUse",
                        format!("{ip} is used by {who}"),
                    ));
                }
                self.check_capacity()?;
                Some(ip)
            }
            None => {
                self.check_capacity()?;
                match &subnet {
                    Some((address, net)) => {
                        Some(self.free_ip(address, *net, &request.reserved_ips)?)
                    }
                    None => None,
                }
            }
        };
        let home = subnet.map_or(0, |(address, _)| self.island_of(&address));
        self.add_machine(uid, request, ip, home);
        self.note_token(&request.token, request.hash.clone());
        Ok(())
    }

    /// Returns the subnet for a machine. Fails unless all resources that it references are ready.
    fn subnet_of(
        &self,
        uid: &ClusterUid,
        machine: &Instance,
    ) -> Result<Option<(Address, IpNet)>, CallError> {
        let mut subnet = None;
        for address in references(machine) {
            // A reference can be a resource or one of its fields.
            let found = self.resources.get(&address).or_else(|| {
                let (resource, _) = address.as_str().rsplit_once('.')?;
                self.resources.get(&Address::from(resource))
            });
            let Some(resource) = found.filter(|resource| resource.uid == *uid) else {
                let why = format!("{address} does not exist");
                return Err(refusal(ErrorClass::NotYet, "NotFound", why));
            };
            if self.now < resource.ready_at {
                let why = format!("{address} is not ready");
                return Err(refusal(ErrorClass::NotYet, "IncorrectState", why));
            }
            let fields = &resource.instance.properties;
            let range = fields.get("subnet").or(fields.get("cidr"));
            if let Some(net) = range.and_then(|range| range.as_str()?.parse().ok())
                && fields.get("machines") != Some(&Value::Bool(false))
            {
                subnet = Some((resource.address.clone(), net));
            }
        }
        Ok(subnet)
    }

    pub(super) fn check_capacity(&self) -> Result<(), CallError> {
        if self.faults.no_capacity {
            let why = "insufficient capacity for this machine type";
            return Err(refusal(
                ErrorClass::Capacity,
                "InsufficientInstanceCapacity",
                why,
            ));
        }
        if self.live_machines >= self.settings.capacity {
            let why = "the account has reached its quota of machines";
            return Err(refusal(ErrorClass::Quota, "InstanceLimitExceeded", why));
        }
        Ok(())
    }

    /// Returns the partition of a subnet's machines. Separate networks cannot reach each other.
    fn island_of(&mut self, subnet: &Address) -> u64 {
        let mut network = &self.resources[subnet];
        // Ends because each resource references only earlier ones.
        while let Some(around) = references(&network.instance)
            .iter()
            .filter_map(|address| self.resources.get(address))
            .find(|around| around.instance.properties.contains_key("cidr"))
        {
            network = around;
        }
        let next = self.islands.len() as u64;
        *self.islands.entry(network.address.clone()).or_insert(next)
    }

    /// Returns an IP address of the subnet that is free and not reserved for a member.
    fn free_ip(
        &mut self,
        network: &Address,
        net: IpNet,
        pinned: &BTreeSet<IpAddr>,
    ) -> Result<IpAddr, CallError> {
        let bits = net.max_prefix_len() - net.prefix_len();
        // Limits the search in IPv6 subnets.
        let size = 1_u64 << u32::from(bits.min(32));
        let mut place = self
            .ip_cursor
            .get(network)
            .copied()
            .unwrap_or(RESERVED_AT_START);
        if self.settings.random_addresses {
            let free = |ip: &IpAddr| {
                net.contains(ip) && !self.ips.contains_key(ip) && !pinned.contains(ip)
            };
            if let Some(ip) = self.pinned_ips.iter().copied().find(free) {
                return Ok(ip);
            }
            place = self.random.below(size).max(RESERVED_AT_START);
        }
        for _ in 0..size {
            if place + 1 >= size {
                place = RESERVED_AT_START;
            }
            let ip = match net.network() {
                IpAddr::V4(first) => IpAddr::V4(first.saturating_add(place as u32)),
                IpAddr::V6(first) => IpAddr::V6(first.saturating_add(u128::from(place))),
            };
            place += 1;
            if !self.ips.contains_key(&ip) && !pinned.contains(&ip) {
                self.ip_cursor.insert(network.clone(), place);
                return Ok(ip);
            }
        }
        let why = format!("subnet {net} of {network} has no free IP address");
        Err(refusal(
            ErrorClass::Quota,
            "InsufficientFreeAddressesInSubnet",
            why,
        ))
    }

    fn attach_volume(&mut self, volume: &VolumeId, machine: &MachineId) -> Result<(), CallError> {
        let (volume_key, _) = self.volume_for(volume)?;
        let (machine_key, state) = self.machine_for(machine)?;
        match self.volumes[&volume_key].state {
            SimVolumeState::Attaching(holder) | SimVolumeState::Attached(holder)
                if holder == machine_key =>
            {
                return Ok(());
            }
            SimVolumeState::Available => {}
            SimVolumeState::Creating => {
                let why = format!("volume {volume} is still being created");
                return Err(refusal(ErrorClass::NotYet, "IncorrectState", why));
            }
            SimVolumeState::Attaching(holder)
            | SimVolumeState::Attached(holder)
            | SimVolumeState::Detaching(holder) => {
                let why = format!("volume {volume} is attached to {}", machine_id(holder));
                return Err(refusal(ErrorClass::Conflict, "VolumeInUse", why));
            }
        }
        match state {
            MachineState::Running | MachineState::Stopped => {
                self.begin_volume_change(volume_key, SimVolumeState::Attaching(machine_key));
                Ok(())
            }
            _ => Err(wrong_state(machine, state, state.is_terminal())),
        }
    }

    fn force_detach(&mut self, volume: &VolumeId, machine: &MachineId) -> Result<(), CallError> {
        let (volume_key, found) = self.volume_for(volume)?;
        let is_holder = |key: &Key| {
            [
                SimVolumeState::Attaching(*key),
                SimVolumeState::Attached(*key),
            ]
            .contains(&found.state)
        };
        let Some(machine_key) = machine_key(machine).filter(is_holder) else {
            let why = format!("volume {volume} is not attached to {machine}");
            return Err(refusal(ErrorClass::NotYet, "IncorrectState", why));
        };
        if let Some(alive) = self
            .machines
            .get_mut(&machine_key)
            .filter(|machine| !machine.state.is_terminal())
        {
            // Real clouds allow this, and the running machine loses its file system.
            alive.broken = Some(format!("its volume {volume} was detached by force"));
            let what = format!(
                "{volume} was taken from {machine}, which is {:?}",
                alive.state
            );
            self.history.violated("I3", what);
            self.update_node(machine_key);
        }
        self.begin_volume_change(volume_key, SimVolumeState::Detaching(machine_key));
        Ok(())
    }

    /// Takes a snapshot, and deletes the oldest ones of the volume.
    fn take_snapshot(
        &mut self,
        volume: &VolumeId,
        since: Timestamp,
        keep: u32,
    ) -> Result<(), CallError> {
        let (_, found) = self.volume_for(volume)?;
        let (ownership, mut disk) = (found.ownership.clone(), found.disk.clone());
        disk.copies.push((found.disk_id(), self.now));
        let snapshot = SimSnapshot {
            volume: volume.clone(),
            ownership,
            at: self.now,
            disk,
        };
        let is_later = |it: &SimSnapshot| it.volume == *volume && it.at > since;
        if !self.snapshots.values().any(is_later) {
            let key = self.next_key();
            self.snapshots.insert(key, snapshot);
        }
        let own = self
            .snapshots
            .iter()
            .filter(|(_, snapshot)| snapshot.volume == *volume);
        let mut own: Vec<(Timestamp, Key)> =
            own.map(|(key, snapshot)| (snapshot.at, *key)).collect();
        own.sort_unstable();
        for (_, key) in own.iter().rev().skip(keep as usize) {
            self.snapshots.remove(key);
        }
        Ok(())
    }

    fn disk_of(&self, uid: &ClusterUid, snapshot: &SnapshotId) -> Result<Disk, CallError> {
        let found = snapshot_key(snapshot).and_then(|key| self.snapshots.get(&key));
        let found = found.filter(|found| found.ownership.uid == *uid);
        found.map(|found| found.disk.clone()).ok_or_else(|| {
            let why = format!("snapshot {snapshot} does not exist");
            refusal(ErrorClass::Fatal, "InvalidSnapshot.NotFound", why)
        })
    }

    fn machine_for(&self, machine: &MachineId) -> Result<(Key, MachineState), CallError> {
        let found = machine_key(machine).and_then(|key| Some((key, self.state_of(key)?)));
        found.ok_or_else(|| {
            let why = format!("machine {machine} does not exist");
            refusal(ErrorClass::Fatal, "InvalidInstanceID.NotFound", why)
        })
    }

    fn volume_for(&mut self, volume: &VolumeId) -> Result<(Key, &mut SimVolume), CallError> {
        let found = volume_key(volume).and_then(|key| Some((key, self.volumes.get_mut(&key)?)));
        found.ok_or_else(|| {
            let why = format!("volume {volume} does not exist");
            refusal(ErrorClass::Fatal, "InvalidVolume.NotFound", why)
        })
    }

    /// Returns true if this request was executed with this idempotency token. A different request
    /// with the same token is refused.
    fn is_repeated(&mut self, token: &Token, request: &ContentHash) -> Result<bool, CallError> {
        match self.tokens.get(token) {
            None => Ok(false),
            Some(used) if used.request == *request => Ok(true),
            Some(_) => {
                let why = "the token was used for another request";
                self.history.violated("I12", format!("{token}: {why}"));
                Err(refusal(
                    ErrorClass::Fatal,
                    "IdempotentParameterMismatch",
                    why,
                ))
            }
        }
    }

    fn note_token(&mut self, token: &Token, request: ContentHash) {
        self.tokens.insert(token.clone(), TokenUse { request });
        self.token_ends
            .push_back((self.now + self.settings.token_lifetime, token.clone()));
        while let Some((_, token)) = self.token_ends.front().filter(|(end, _)| *end <= self.now) {
            self.tokens.remove(token);
            self.token_ends.pop_front();
        }
    }
}

/// Returns the resources and fields that an instance references.
fn references(instance: &Instance) -> Vec<Address> {
    let mut references = Vec::new();
    for value in instance.properties.values() {
        value.each_ref(&mut |reference| references.push(Address::from(reference)));
    }
    references
}

fn wrong_state(machine: &MachineId, state: MachineState, for_good: bool) -> CallError {
    let class = if for_good {
        ErrorClass::Fatal
    } else {
        ErrorClass::NotYet
    };
    refusal(
        class,
        "IncorrectInstanceState",
        format!("machine {machine} is in state {state:?}"),
    )
}
