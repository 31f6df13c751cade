//! The objects of one cluster. Labels are compared here, because the filters of clouds are
//! patterns.

use std::net::IpAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use kit_model::{
    Attachment, ClusterUid, Details, Inventory, LiveResource, Machine, MachineId, MachineLogin,
    MachineState, OwnershipTags, Timestamp, UnfinishedMachine, UnmanagedResource, Volume, VolumeId,
    VolumeState,
};
use kit_system::clock::{Clock as _, SystemClock};

use super::provider::read;
use super::{
    CloudError, CloudMachine, CloudProvider, CloudResource, CloudResult, CloudVolume, MachineEnd,
    Scope,
};
use crate::labels::{self, FORMED, Labels, RETIRED, UNFINISHED};

impl CloudMachine {
    pub(super) const fn is_off(&self) -> bool {
        matches!(self.state, MachineState::Stopped | MachineState::Terminated)
    }

    /// Returns its ownership, if it belongs to the cluster `uid`.
    pub(super) fn owner(&self, uid: &ClusterUid) -> Option<OwnershipTags> {
        labels::ownership(&self.labels, uid)
    }

    /// Returns the IP address with which Kit created it. It needs that again after each stop.
    pub(super) fn requested_ip(&self) -> Option<IpAddr> {
        self.labels.get(labels::IP)?.parse().ok()
    }

    /// False if its addresses are those of other networks.
    pub(super) fn may_be_in(&self, network: &CloudResource) -> bool {
        self.networks.is_empty() || self.networks.contains(&network.id)
    }

    /// Returns that IP address, unless the cloud has given it only others.
    fn actual_ip(&self) -> Option<IpAddr> {
        let requested = self.requested_ip();
        let confirmed = requested.filter(|ip| self.ips.contains(ip));
        confirmed.or(self.ips.first().copied()).or(requested)
    }

    /// Describes it for a person who looks at the cluster `uid`.
    pub(super) fn describe(&self, uid: &ClusterUid) -> String {
        let Self { noun, name, .. } = self;
        match self.owner(uid) {
            Some(owner) => format!("{noun} {} of {}", self.id, owner.address),
            None if self.labels.contains_key(labels::UID) => {
                format!("{noun} {name} of another cluster")
            }
            None => format!("{noun} {name}"),
        }
    }
}

/// Returns the machine that keeps others from using a volume: one of the cluster that has run, or
/// else any that is not stopped.
pub(super) fn holder<'a>(
    machines: &'a [CloudMachine],
    uid: &ClusterUid,
    volume: &VolumeId,
) -> Option<&'a CloudMachine> {
    let users = || {
        machines
            .iter()
            .filter(|machine| machine.volumes.contains(volume))
    };
    users()
        .find(|machine| machine.has_run && machine.owner(uid).is_some())
        .or_else(|| users().find(|machine| !machine.is_off()))
}

impl CloudVolume {
    /// True if it is the volume of its member now.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        !labels::has_flag(&self.labels, RETIRED) && !labels::has_flag(&self.labels, UNFINISHED)
    }
}

pub(super) fn timestamp(time: SystemTime) -> Timestamp {
    Timestamp::ZERO + time.duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Returns the objects of the cluster `uid`, each with its ownership.
fn owned<T>(
    objects: Vec<T>,
    uid: &ClusterUid,
    labels: impl Fn(&mut T) -> &mut Labels,
) -> Vec<(OwnershipTags, T)> {
    let with_owner = |mut object: T| {
        labels::decode(labels(&mut object));
        Some((labels::ownership(labels(&mut object), uid)?, object))
    };
    objects.into_iter().filter_map(with_owner).collect()
}

impl CloudProvider {
    /// Returns the machines of all owners.
    pub(super) async fn machines(&self) -> CloudResult<Vec<CloudMachine>> {
        self.machines_in(Scope::All).await
    }

    /// Returns at least the machines in `scope`.
    pub(super) async fn machines_in(&self, scope: Scope<'_>) -> CloudResult<Vec<CloudMachine>> {
        let mut machines = read("list machines", self.cloud.machines(scope)).await?;
        for machine in &mut machines {
            labels::decode(&mut machine.labels);
            self.shutdowns.lock().observe(machine);
        }
        Ok(machines)
    }

    pub(super) async fn volumes(
        &self,
        uid: &ClusterUid,
    ) -> CloudResult<Vec<(OwnershipTags, CloudVolume)>> {
        let volumes = read("list volumes", self.cloud.volumes(uid)).await?;
        Ok(owned(volumes, uid, |volume| &mut volume.labels))
    }

    pub(super) async fn resources(
        &self,
        uid: &ClusterUid,
    ) -> CloudResult<Vec<(OwnershipTags, CloudResource)>> {
        let resources = read("list resources", self.cloud.resources(uid)).await?;
        Ok(owned(resources, uid, |resource| &mut resource.labels))
    }

    /// Returns a machine of the cluster. None if it does not exist, and an error if it has another
    /// owner.
    pub(super) async fn machine(
        &self,
        uid: &ClusterUid,
        id: &MachineId,
    ) -> CloudResult<Option<CloudMachine>> {
        let machines = self.machines_in(Scope::Machine(id)).await?;
        match machines.into_iter().find(|machine| machine.id == *id) {
            None if self.has_tokens() => {
                Err(self.not_listed("NoSuchMachine", "machine", id.as_str()))
            }
            Some(machine) if machine.owner(uid).is_none() => Err(no_such_machine(id)),
            machine => Ok(machine),
        }
    }

    pub(super) async fn volume(&self, uid: &ClusterUid, id: &VolumeId) -> CloudResult<CloudVolume> {
        let mut volumes = self
            .volumes(uid)
            .await?
            .into_iter()
            .map(|(_, volume)| volume);
        volumes
            .find(|volume| volume.id == *id)
            .ok_or_else(|| self.not_listed("NoSuchVolume", "volume", id.as_str()))
    }

    /// Returns the error for an object that a listing lacks. One that lags may show it later.
    pub(super) fn not_listed(&self, code: &str, noun: &str, id: &str) -> CloudError {
        let why = format!("the cluster has no {noun} {id}");
        match self.has_tokens() {
            true => CloudError::not_yet(code, why),
            false => CloudError::fatal(code, why),
        }
    }

    pub(super) async fn inventory(
        &self,
        uid: &ClusterUid,
        ips: &[IpAddr],
    ) -> CloudResult<Inventory> {
        let mut inventory = Inventory {
            strong: !self.has_tokens(),
            creates_in_steps: !self.has_tokens(),
            at: SystemClock.now(),
            ..Inventory::default()
        };
        let machines = self.machines_in(Scope::Cluster(uid));
        let volumes = read("list volumes", self.cloud.volumes(uid));
        let (mut machines, mut volumes, mut resources) = match self.has_tokens() {
            // A machine that ends in between is shown as before, and its volume as it is afterwards.
            true => (machines.await?, volumes.await?, self.resources(uid).await?),
            false => tokio::try_join!(machines, volumes, self.resources(uid))?,
        };
        volumes
            .iter_mut()
            .for_each(|volume| labels::decode(&mut volume.labels));
        // The other clouds list such a machine as unmanaged.
        if self.has_tokens() {
            inventory.unclear = unclear(&machines, &volumes, uid);
        }
        inventory.complete = inventory.unclear.is_empty();
        let mut volumes = owned(volumes, uid, |volume| &mut volume.labels);
        machines.sort_by(|a, b| a.id.cmp(&b.id));
        for machine in &machines {
            let mut networks = resources.iter().filter(|(_, it)| it.subnet.is_some());
            let is_neighbor =
                machine.networks.is_empty() || networks.any(|(_, it)| machine.may_be_in(it));
            let ips = if is_neighbor { ips } else { &[] };
            add_machine(&mut inventory, uid, ips, machine, self.cloud.ssh_user());
        }
        volumes.sort_by(|(_, a), (_, b)| a.id.cmp(&b.id));
        for (ownership, volume) in volumes {
            let holder = holder(&machines, uid, &volume.id);
            add_volume(&mut inventory, ownership, &volume, holder);
        }
        if let Some(cloud) = self.cloud.tokens() {
            let own = Vec::from_iter(resources.iter().map(|(_, resource)| resource));
            inventory.unmanaged =
                read("list addresses", cloud.unmanaged(uid, ips, &machines, &own)).await?;
        }
        resources.sort_by_key(|(owner, resource)| (owner.address.clone(), resource.name.clone()));
        // Of two duplicates, the first one counts. Its creator deletes the other one, or else `kitc destroy`.
        resources.dedup_by(|(later, _), (first, _)| later.address == first.address);
        for (owner, resource) in &mut resources {
            let load_balancer = resource.load_balancer.take();
            inventory
                .load_balancers
                .extend(load_balancer.map(|it| (owner.address.clone(), it)));
        }
        let live = |(owner, resource): (OwnershipTags, CloudResource)| LiveResource {
            id: resource.name,
            address: owner.address,
            content: owner.content,
            ready: resource.is_ready,
        };
        inventory.resources = resources.into_iter().map(live).collect();
        Ok(inventory)
    }
}

/// Returns the objects with the cluster's ID whose other labels a person has damaged. They may belong
/// to any member. EC2 removes the tags of a terminated machine.
fn unclear(machines: &[CloudMachine], volumes: &[CloudVolume], uid: &ClusterUid) -> Vec<String> {
    let live = machines
        .iter()
        .filter(|machine| !machine.state.is_terminal());
    let objects = live
        .map(|machine| (machine.id.as_str(), &machine.labels))
        .chain(
            volumes
                .iter()
                .map(|volume| (volume.id.as_str(), &volume.labels)),
        );
    let is_damaged = |labels: &Labels| {
        labels
            .get(labels::UID)
            .is_some_and(|own| own == uid.as_str())
            && labels::ownership(labels, uid).is_none()
    };
    objects
        .filter(|(_, labels)| is_damaged(labels))
        .map(|(id, _)| id.to_owned())
        .collect()
}

fn add_machine(
    inventory: &mut Inventory,
    uid: &ClusterUid,
    ips: &[IpAddr],
    machine: &CloudMachine,
    ssh_user: Option<&str>,
) {
    let id = machine.id.clone();
    match machine.owner(uid) {
        None => {
            let taken = machine.ips.iter().filter(|ip| ips.contains(ip));
            inventory
                .unmanaged
                .extend(taken.map(|&ip| UnmanagedResource {
                    ip,
                    what: machine.describe(uid),
                }));
        }
        Some(OwnershipTags { address, .. }) if !machine.has_run => {
            inventory.unfinished.push(UnfinishedMachine { id, address });
        }
        Some(ownership) => {
            let login = ssh_user.zip(machine.labels.get(labels::HOST_KEY));
            let mut details = Details {
                type_name: machine.type_name.clone(),
                created_at: machine.created.map(timestamp),
                public_ip: machine.public_ip,
                ssh_port: machine
                    .labels
                    .get(labels::SSH_PORT)
                    .and_then(|port| port.parse().ok()),
                login: login.map(|(user, host_key)| MachineLogin {
                    user: user.to_owned(),
                    host_key: host_key.clone(),
                }),
                ..Details::default()
            };
            match &machine.end {
                Some(MachineEnd::Announced) => inventory.ending.extend([id.clone()]),
                Some(MachineEnd::Terminated(reason)) => {
                    details.termination_reason = Some(reason.clone())
                }
                None => {}
            }
            inventory.details.insert(id.to_string(), details);
            inventory.machines.push(Machine {
                id,
                ownership,
                state: machine.state,
                ip: machine.actual_ip(),
            });
        }
    }
}

fn add_volume(
    inventory: &mut Inventory,
    ownership: OwnershipTags,
    volume: &CloudVolume,
    holder: Option<&CloudMachine>,
) {
    let id = volume.id.clone();
    let times = volume.snapshots.iter().map(|(_, time)| *time);
    if let Some(time) = times.chain(volume.created).max() {
        inventory.snapshots.insert(id.clone(), timestamp(time));
    }
    let details = Details {
        size: volume.bytes.map(kit_graph::format_bytes),
        created_at: volume.created.map(timestamp),
        ..Details::default()
    };
    inventory.details.insert(id.to_string(), details);
    let state = holder.map_or(VolumeState::Available, |holder| {
        // Kit sends no request for an unmanaged machine, and a person finds it by its name.
        let machine = match holder.owner(&ownership.uid) {
            Some(_) => holder.id.clone(),
            None => holder.name.as_str().into(),
        };
        VolumeState::Held(Attachment {
            machine,
            attached: true,
        })
    });
    let listed = Volume {
        id,
        ownership,
        state: volume.state.clone().unwrap_or(state),
        formed: labels::has_flag(&volume.labels, FORMED),
    };
    // An unfinished volume is shown as retired, so that an operator can delete it.
    if volume.is_in_use() {
        inventory.volumes.push(listed);
    } else {
        inventory.retired.push(listed);
    }
}

pub(super) fn no_such_machine(id: &MachineId) -> CloudError {
    CloudError::fatal("NoSuchMachine", format!("the cluster has no machine {id}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machine_with_damaged_labels_is_unclear_unless_terminated() {
        let machine = |id: &str, state| CloudMachine {
            id: id.into(),
            name: id.into(),
            noun: "instance",
            labels: [(labels::UID.into(), "u".into())].into(),
            state,
            has_run: true,
            ips: Vec::new(),
            networks: Vec::new(),
            public_ip: None,
            type_name: None,
            volumes: Vec::new(),
            created: None,
            end: None,
        };
        let machines = [
            machine("i-1", MachineState::Terminated),
            machine("i-2", MachineState::Running),
        ];
        assert_eq!(unclear(&machines, &[], &"u".into()), ["i-2"]);
    }
}
