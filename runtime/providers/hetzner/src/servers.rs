//! Machines as servers.
//!
//! A server cannot be created with a chosen private IP address. So it is created stopped, gets its
//! volume, joins its network, and starts. The API records no starts: a server in a network counts
//! as one that has run, because it has all that it needs.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use kit_model::{ErrorClass, MachineState};
use kit_provider::labels::Labels;
use kit_provider::{
    Cloud as _, CloudError, CloudMachine, CloudResult, Launch, Power, parse_fields,
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::Project;
use crate::client::{Named, number_of, parse_time};
use crate::firewalls::firewalls_for;

pub(crate) const MAX_USER_DATA_BYTES: usize = 32 << 10;

/// Time for which a type that was sold out is the last choice.
const SOLD_OUT_FOR: Duration = Duration::from_mins(5);

/// Start of the name of a server that must not be started, because a deletion may be on its way.
const DISCARDED: &str = "kit-discarded-";

/// Fields of a `hetzner.Machine`.
#[derive(Deserialize)]
pub(crate) struct Fields {
    pub(crate) image: String,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    or_types: Vec<String>,
    location: Option<String>,
    placement_group: Option<String>,
    pub(crate) ssh_keys: Option<Vec<String>>,
    pub(crate) primary_ip: Option<String>,
    pub(crate) kitc: Option<Value>,
    labels: Labels,
}

impl Fields {
    /// Returns its server types, in order of preference.
    pub(crate) fn types(&self) -> Vec<&str> {
        let others = self.or_types.iter().filter(|it| **it != self.kind);
        [&self.kind]
            .into_iter()
            .chain(others)
            .map(String::as_str)
            .collect()
    }
}

/// A server. The fields without a default decide about its ownership and its deletion.
#[derive(Deserialize)]
pub(crate) struct Server {
    id: u64,
    name: String,
    pub(crate) labels: Labels,
    status: String,
    private_net: Vec<PrivateNet>,
    volumes: Vec<u64>,
    #[serde(default)]
    public_net: PublicNet,
    pub(crate) server_type: Option<Named>,
    pub(crate) placement_group: Option<Named>,
    created: Option<String>,
    #[serde(default)]
    protection: Protection,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Protection {
    delete: bool,
}

#[derive(Deserialize)]
struct PrivateNet {
    network: u64,
    ip: Option<IpAddr>,
    #[serde(default)]
    alias_ips: Vec<IpAddr>,
}

#[derive(Default, Deserialize)]
pub(crate) struct PublicNet {
    ipv4: Option<PublicIp>,
}

#[derive(Deserialize)]
struct PublicIp {
    ip: Option<IpAddr>,
}

impl PublicNet {
    pub(crate) fn ip(&self) -> Option<IpAddr> {
        self.ipv4.as_ref()?.ip
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct PrimaryIp {
    id: u64,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) auto_delete: bool,
    pub(crate) assignee_id: Option<u64>,
    pub(crate) location: Named,
}

impl Server {
    fn state(&self) -> MachineState {
        match self.status.as_str() {
            "running" | "migrating" => MachineState::Running,
            "initializing" | "starting" | "rebuilding" => MachineState::Pending,
            "stopping" => MachineState::Stopping,
            "off" => MachineState::Stopped,
            "deleting" => MachineState::ShuttingDown,
            _ => MachineState::Unknown,
        }
    }

    pub(crate) fn into_machine(self) -> CloudMachine {
        let (state, networks) = (self.state(), || self.private_net.iter());
        let ips = networks().flat_map(|it| it.ip.iter().chain(&it.alias_ips));
        CloudMachine {
            id: self.id.to_string().as_str().into(),
            noun: "server",
            state,
            has_run: !self.private_net.is_empty()
                || !(self.status == "initializing"
                    || matches!(state, MachineState::Stopped | MachineState::Unknown)),
            ips: ips.copied().collect(),
            networks: networks().map(|it| it.network.to_string()).collect(),
            public_ip: self.public_net.ip(),
            type_name: self.server_type.map(|it| it.name),
            volumes: Vec::from_iter(self.volumes.iter().map(|id| id.to_string().as_str().into())),
            created: self.created.as_deref().and_then(parse_time),
            name: self.name,
            labels: self.labels,
            end: None,
        }
    }
}

impl Project {
    pub(crate) fn location_of<'a>(&'a self, fields: &'a Fields) -> &'a str {
        fields.location.as_deref().unwrap_or(&self.location)
    }

    pub(crate) async fn servers(&self) -> CloudResult<Vec<Server>> {
        self.api.list("servers", &[]).await
    }

    pub(crate) async fn primary_ip(&self, name: &str) -> CloudResult<PrimaryIp> {
        self.api.find("primary_ips", name).await?.ok_or_else(|| {
            CloudError::invalid(format!("the project has no primary IP {name}; `hcloud primary-ip list` shows the existing ones"))
        })
    }

    /// Creates a stopped server of the first type that is not sold out.
    pub(crate) async fn create_server(&self, launch: &Launch<'_>) -> CloudResult {
        let fields: Fields = parse_fields(launch.fields)?;
        let location = launch.volume.and_then(|it| it.zone.as_deref());
        let location = location.unwrap_or(self.location_of(&fields));
        let mut server = self.describe_server(launch, &fields).await?;
        server["location"] = location.into();
        let key = |kind: &str| (location.to_owned(), kind.to_owned());
        let mut types = fields.types();
        // An action may report the lack only after the lease has ended.
        types.sort_by_cached_key(|kind| {
            let time = self.sold_out.lock().get(&key(kind)).copied();
            time.filter(|time| time.elapsed() < SOLD_OUT_FOR)
        });
        let mut last_message = String::new();
        for kind in types {
            server["server_type"] = kind.into();
            match self.api.post("servers", server.clone()).await {
                Err(CloudError::Refused(error)) if error.class == ErrorClass::Capacity => {
                    last_message = error.message;
                    self.sold_out.lock().insert(key(kind), Instant::now());
                    kit_provider::check_lease().await?;
                }
                // The image is gone. No other process will create it.
                Err(CloudError::NotFound(why)) => return Err(CloudError::invalid(why)),
                result => return result,
            }
        }
        let why = format!(
            "Hetzner has no {} in {location}: {last_message}",
            fields.types().join(" or ")
        );
        Err(CloudError::refused(ErrorClass::Capacity, "SoldOut", why))
    }

    /// Returns the request for a server, without its type and its location.
    async fn describe_server(&self, launch: &Launch<'_>, fields: &Fields) -> CloudResult<Value> {
        let mut labels = fields.labels.clone();
        labels.extend(launch.object.labels.clone());
        // A key that a person has deleted must not stop repairs.
        let mut keys = Vec::from_iter(self.api.ssh_keys().await?.into_iter().map(|it| it.name));
        keys.retain(|key| {
            fields
                .ssh_keys
                .as_ref()
                .is_none_or(|names| names.contains(key))
        });
        let firewalls = firewalls_for(launch)?
            .into_iter()
            .map(|id| json!({ "firewall": id }));
        let mut server = json!({
            "name": launch.object.name, "labels": labels, "image": fields.image, "ssh_keys": keys,
            "start_after_create": false, "user_data": launch.user_data(MAX_USER_DATA_BYTES)?,
            "firewalls": Vec::from_iter(firewalls),
        });
        if launch.boot.manager
            && let Some(group) = self.placement_group(&self.cluster).await?
        {
            server["placement_group"] = group.id.into();
        } else if let Some(name) = &fields.placement_group {
            let uid = &launch.object.ownership.uid;
            server["placement_group"] = self.ensure_placement_group(uid, name).await?.into();
        }
        // The former server of its member may still have that address.
        if fields.primary_ip.is_some() {
            server["public_net"] = json!({ "enable_ipv4": false, "enable_ipv6": true });
        }
        Ok(server)
    }

    /// Attaches the primary IP, the volume, and then the network. All must be there at the first boot.
    pub(crate) async fn prepare_server(
        &self,
        server: &CloudMachine,
        launch: &Launch<'_>,
    ) -> CloudResult {
        let fields: Fields = parse_fields(launch.fields)?;
        if let Some(name) = fields.primary_ip.filter(|_| server.public_ip.is_none()) {
            let path = format!(
                "primary_ips/{}/actions/assign",
                self.primary_ip(&name).await?.id
            );
            let assignee =
                json!({ "assignee_type": "server", "assignee_id": number_of(server.id.as_str())? });
            kit_provider::check_lease().await?;
            self.api.post(&path, assignee).await?;
            kit_provider::check_lease().await?;
        }
        if let Some(volume) = launch.volume.filter(|it| !server.volumes.contains(&it.id)) {
            self.attach_volume(server, volume).await?;
            kit_provider::check_lease().await?;
        }
        let path = format!("servers/{}/actions/attach_to_network", server.id);
        let attachment = json!({ "network": number_of(&launch.network.id)?, "ip": launch.ip });
        let result = self.api.post(&path, attachment).await;
        result.map_err(|error| error.about(&format!("cannot assign {}", launch.ip)))
    }

    pub(crate) async fn set_power(&self, server: &CloudMachine, power: Power) -> CloudResult {
        let (id, present) = (&server.id, self.server(server.id.as_str()).await?);
        let action = match power {
            Power::Start if present.name.starts_with(DISCARDED) => {
                self.api.delete(&format!("servers/{id}")).await?;
                let why = format!("another process has discarded server {id}");
                return Err(CloudError::not_yet("Discarded", why));
            }
            // It would stay off, and could not be replaced.
            Power::ShutDown | Power::Off if present.protection.delete => {
                let why = format!(
                    "server {id} is protected against deletion; run `hcloud server disable-protection {id} delete rebuild`"
                );
                return Err(CloudError::fatal("Protected", why));
            }
            Power::Start => "poweron",
            Power::ShutDown => "shutdown",
            Power::Off => "poweroff",
            Power::Reboot => "reset",
        };
        let path = format!("servers/{}/actions/{action}", server.id);
        self.api.post(&path, Value::Null).await
    }

    pub(crate) async fn server(&self, id: &str) -> CloudResult<Server> {
        self.api.get(&format!("servers/{id}")).await
    }

    /// Deletes a server that does not run. The API itself would delete any, also minutes later.
    ///
    /// So an unfinished server is renamed, and then read. Its creation attaches the network, and
    /// then reads the name. At least one of both sees the other's change, and stops.
    pub(crate) async fn delete_server(&self, listed: &CloudMachine) -> CloudResult {
        let path = format!("servers/{}", listed.id);
        if !listed.has_run {
            let name = format!("{DISCARDED}{}", listed.id);
            self.api.put(&path, json!({ "name": name })).await?;
        }
        let server = self.server(listed.id.as_str()).await?.into_machine();
        if matches!(server.state, MachineState::Running | MachineState::Pending)
            || (server.has_run && !listed.has_run)
        {
            let why = format!("server {} is in use", server.id);
            return Err(CloudError::not_yet("MachineState", why));
        }
        self.api.delete(&path).await
    }
}
