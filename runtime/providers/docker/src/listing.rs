//! Inventory of a cluster from the Docker Engine. It includes everything that Docker confirmed
//! before, so it is strongly consistent.

use std::collections::BTreeSet;
use std::net::IpAddr;

use bollard::models::{
    ContainerSummary, ContainerSummaryStateEnum as State, Network, Volume as EngineVolume,
};
use kit_model::{
    Attachment, ClusterUid, Details, Inventory, LiveResource, Machine, MachineState, Now,
    ProviderError, ResourceId, UnmanagedResource, Volume, VolumeId, VolumeState,
};

use crate::engine::{Engine, EngineError, machine_id};
use crate::labels;
use crate::records::{self, FORMED, RETIRED};
use crate::volumes::holder;

impl Engine {
    pub(crate) async fn list(
        &self,
        uid: &ClusterUid,
        ips: &[IpAddr],
        at: Now,
    ) -> Result<Inventory, ProviderError> {
        // Containers first: if one is terminated during the listing, it is shown as running or as
        // terminated, and never left out.
        let containers = self
            .containers()
            .await
            .map_err(EngineError::into_provider)?;
        let volumes = self
            .volumes(uid)
            .await
            .map_err(EngineError::into_provider)?;
        let networks = self
            .networks(uid)
            .await
            .map_err(EngineError::into_provider)?;
        Ok(inventory(uid, ips, at, &containers, &volumes, &networks))
    }
}

fn inventory(
    uid: &ClusterUid,
    ips: &[IpAddr],
    at: Now,
    containers: &[ContainerSummary],
    volumes: &[EngineVolume],
    networks: &[Network],
) -> Inventory {
    let details = containers.iter().map(|container| {
        let created = container
            .created
            .and_then(|seconds| u64::try_from(seconds).ok());
        let created_wall_ms = created.map(|seconds| seconds.saturating_mul(1000));
        (
            machine_id(container.id.as_deref()).to_string(),
            Details {
                created_wall_ms,
                ..Details::default()
            },
        )
    });
    let mut machines: Vec<Machine> = containers
        .iter()
        .filter_map(|container| machine(container, uid))
        .collect();
    for ended in records::ended(volumes, uid) {
        // The record is written before the container is removed. While the container exists, its
        // own state counts.
        if !machines.iter().any(|machine| machine.id == ended.machine) {
            let state = MachineState::Terminated;
            machines.push(Machine {
                id: ended.machine,
                ownership: ended.ownership,
                state,
                ip: ended.ip,
            });
        }
    }
    machines.sort_by(|a, b| a.id.cmp(&b.id));
    let mut data: Vec<Volume> = volumes
        .iter()
        .filter(|volume| records::kind(volume).is_none())
        .filter_map(|volume| {
            let state = match holder(containers, uid, &volume.name) {
                Some(machine) => VolumeState::Held(Attachment {
                    machine,
                    attached: true,
                }),
                None => VolumeState::Available,
            };
            Some(Volume {
                id: VolumeId::from(volume.name.as_str()),
                ownership: labels::ownership(&volume.labels, uid)?,
                state,
                formed: records::has_record(volumes, FORMED, &volume.name),
            })
        })
        .collect();
    data.sort_by(|a, b| a.id.cmp(&b.id));
    let (retired, active) = data
        .into_iter()
        .partition(|volume| records::has_record(volumes, RETIRED, volume.id.as_str()));
    let mut resources: Vec<LiveResource> = networks
        .iter()
        .filter_map(|network| {
            let ownership = labels::ownership(network.labels.as_ref()?, uid)?;
            let id = ResourceId::from(network.name.as_deref()?);
            Some(LiveResource {
                id,
                address: ownership.address,
                content: ownership.content,
                ready: true,
            })
        })
        .collect();
    resources.sort_by(|a, b| a.address.cmp(&b.address));
    let unmanaged = ips
        .iter()
        .filter_map(|ip| other(containers, uid, *ip))
        .collect();
    Inventory {
        machines,
        volumes: active,
        retired,
        resources,
        unmanaged,
        complete: true,
        unclear: Vec::new(),
        strong: true,
        self_reported: false,
        ending: BTreeSet::new(),
        load_balancers: [].into(),
        snapshots: std::collections::BTreeMap::new(),
        problems: [].into(),
        busy: [].into(),
        details: details.collect(),
        at,
    }
}

/// Converts a container to a machine. None if it does not belong to the cluster.
fn machine(container: &ContainerSummary, uid: &ClusterUid) -> Option<Machine> {
    let ownership = labels::ownership(container.labels.as_ref()?, uid)?;
    let state = match container.state {
        // A paused container keeps its IP address and volume.
        Some(State::RUNNING | State::PAUSED) => MachineState::Running,
        Some(State::RESTARTING) => MachineState::Pending,
        // A container that never started is left from an interrupted call. Starting it finishes
        // that call.
        Some(State::CREATED | State::EXITED) => MachineState::Stopped,
        Some(State::REMOVING) => MachineState::ShuttingDown,
        // Its removal failed. It never runs again and has no IP address.
        Some(State::DEAD) => MachineState::Terminated,
        _ => MachineState::Unknown,
    };
    Some(Machine {
        id: machine_id(container.id.as_deref()),
        ownership,
        state,
        ip: requested_ip(container),
    })
}

/// Returns the IP address with which a machine of the cluster was created.
fn requested_ip(container: &ContainerSummary) -> Option<IpAddr> {
    container.labels.as_ref()?.get(labels::IP)?.parse().ok()
}

/// Returns the current IP addresses of a container in all networks, which never overlap.
pub(crate) fn held_ips(container: &ContainerSummary) -> impl Iterator<Item = IpAddr> + '_ {
    let networks = container
        .network_settings
        .iter()
        .filter_map(|settings| settings.networks.as_ref());
    let endpoints = networks.flat_map(|networks| networks.values());
    endpoints.filter_map(|endpoint| endpoint.ip_address.as_ref()?.parse().ok())
}

/// Returns all IP addresses that are in use, or that a stopped machine of the cluster needs when it
/// starts again.
pub(crate) fn known_ips(containers: &[ContainerSummary]) -> impl Iterator<Item = IpAddr> + '_ {
    containers
        .iter()
        .flat_map(|container| held_ips(container).chain(requested_ip(container)))
}

/// Returns the container outside the cluster that uses `ip`.
pub(crate) fn other(
    containers: &[ContainerSummary],
    uid: &ClusterUid,
    ip: IpAddr,
) -> Option<UnmanagedResource> {
    let foreign = |container: &&ContainerSummary| {
        container
            .labels
            .as_ref()
            .is_none_or(|labels| labels::ownership(labels, uid).is_none())
    };
    let holder = containers
        .iter()
        .filter(foreign)
        .find(|container| held_ips(container).any(|address| address == ip))?;
    Some(UnmanagedResource {
        ip,
        what: what(holder),
    })
}

/// Describes a container for the operator.
pub(crate) fn what(container: &ContainerSummary) -> String {
    let name = container
        .names
        .iter()
        .flatten()
        .next()
        .map(|name| name.trim_start_matches('/'));
    let name = name.unwrap_or_else(|| container.id.as_deref().unwrap_or_default());
    match container
        .labels
        .as_ref()
        .and_then(|labels| labels.get(labels::UID))
    {
        Some(_) => format!("container {name} of another cluster"),
        None => format!("container {name}"),
    }
}

/// Describes a machine of the cluster for the operator.
pub(crate) fn describe_machine(container: &ContainerSummary) -> String {
    let id = machine_id(container.id.as_deref());
    match container
        .labels
        .as_ref()
        .and_then(|labels| labels.get(labels::ADDRESS))
    {
        Some(address) => format!("container {id} of {address}"),
        None => what(container),
    }
}
