//! Machines as instances.
//!
//! Incus accepts an IP address twice, and then refuses to start its owner. It also mounts one volume
//! twice. So a new instance has neither, until a listing has shown that it is the only one.

use std::collections::BTreeMap;

use kit_model::{Address, Difference, MachineState, Setting, Spec};
use kit_provider::labels::{self, LabelChanges, Labels};
use kit_provider::{Bytes, CloudError, CloudMachine, CloudResult, Launch, Power, parse_fields};
use kit_system::machine::PROVIDED_VOLUME;
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;

use crate::client::{Config, Incus, NAME, own_labels, time_of, to_config};

/// Name of the device of a member's volume. A virtual machine sees it in the disk's serial number.
pub(crate) const STATE_DEVICE: &str = "state";

/// Prefix and server of the images of the Linux Containers project.
pub(crate) const PUBLIC_IMAGES: (&str, &str) = ("images:", "https://images.linuxcontainers.org");

/// Incus limits the body of a request to 1 MiB, and JSON needs escapes.
const MAX_USER_DATA_BYTES: usize = 512 << 10;

/// Number of digits of `volatile.uuid` in a machine's ID. The name is no ID: a recovery may use it
/// twice.
const ID_DIGITS: usize = 12;

/// Fields of an `incus.Machine`.
#[derive(Deserialize)]
pub(crate) struct Fields {
    pub(crate) image: String,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) privileged: bool,
    cpus: Option<u32>,
    memory: Option<Bytes>,
    disk: Option<Bytes>,
    pub(crate) zone: Option<String>,
    pub(crate) profiles: Vec<String>,
    labels: Labels,
}

impl Fields {
    /// Returns the keys for CPUs and memory. Incus removes a key with an empty value.
    fn limits(&self) -> [(String, String); 2] {
        let limits = [
            ("limits.cpu", self.cpus.map(u64::from)),
            ("limits.memory", self.memory.map(|Bytes(bytes)| bytes)),
        ];
        limits.map(|(key, limit)| {
            (
                key.to_owned(),
                limit.map(|limit| limit.to_string()).unwrap_or_default(),
            )
        })
    }

    pub(crate) fn is_container(&self) -> bool {
        self.kind == "container"
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Instance {
    name: String,
    status: String,
    created_at: String,
    last_used_at: String,
    config: Config,
    expanded_devices: BTreeMap<String, Config>,
}

impl Instance {
    fn into_machine(self, pool: &str) -> CloudMachine {
        let state = match self.status.as_str() {
            "Running" | "Ready" | "Frozen" | "Freezing" => MachineState::Running,
            "Starting" => MachineState::Pending,
            "Stopping" => MachineState::Stopping,
            // Also during its creation and its deletion.
            "Stopped" => MachineState::Stopped,
            // `Error`, such as on a cluster member that is offline.
            _ => MachineState::Unknown,
        };
        let devices = || self.expanded_devices.values();
        let in_pool = devices().filter(|device| device.get("pool").is_some_and(|it| it == pool));
        let uuid = self
            .config
            .get("volatile.uuid")
            .map(|it| it.replace('-', ""));
        let id = uuid.as_deref().and_then(|uuid| uuid.get(..ID_DIGITS));
        CloudMachine {
            id: id.unwrap_or(&self.name).into(),
            noun: "instance",
            labels: own_labels(&self.name, &self.config),
            state,
            has_run: state != MachineState::Stopped || time_of(&self.last_used_at).is_some(),
            ips: devices()
                .filter_map(|it| it.get("ipv4.address")?.parse().ok())
                .collect(),
            volumes: in_pool
                .filter_map(|it| Some(it.get("source")?.as_str().into()))
                .collect(),
            networks: Vec::new(),
            public_ip: None,
            type_name: None,
            created: time_of(&self.created_at),
            name: self.name,
            end: None,
        }
    }
}

impl Incus {
    pub(crate) async fn instances(&self) -> CloudResult<Vec<CloudMachine>> {
        let ((), instances) = tokio::try_join!(
            self.check_project(),
            self.get::<Vec<Instance>>(&["instances"])
        )?;
        Ok(instances
            .into_iter()
            .map(|it| it.into_machine(&self.settings.pool))
            .collect())
    }

    pub(crate) async fn create_instance(&self, launch: &Launch<'_>) -> CloudResult {
        let fields: Fields = parse_fields(launch.fields)?;
        let mut config = to_config(&fields.labels);
        config.extend(to_config(&launch.object.labels));
        config.insert(NAME.to_owned(), launch.object.name.clone());
        config.extend(
            fields
                .limits()
                .into_iter()
                .filter(|(_, limit)| !limit.is_empty()),
        );
        if fields.is_container() {
            // With its own ID map, a container cannot start while another one has its volume.
            let root = if fields.privileged {
                "security.privileged"
            } else {
                "security.idmap.isolated"
            };
            config.extend(["security.nesting", root].map(|key| (key.to_owned(), true.to_string())));
        }
        let mut root = json!({ "type": "disk", "path": "/", "pool": self.settings.pool });
        if let Some(Bytes(size)) = fields.disk {
            root["size"] = size.to_string().into();
        }
        let source = match fields.image.strip_prefix(PUBLIC_IMAGES.0) {
            Some(alias) => {
                json!({ "type": "image", "alias": alias, "server": PUBLIC_IMAGES.1, "protocol": "simplestreams", "mode": "pull" })
            }
            None => json!({ "type": "image", "alias": fields.image }),
        };
        let instance = json!({
            "name": launch.object.name, "type": fields.kind, "source": source, "config": config,
            "profiles": fields.profiles, "devices": { "root": root },
        });
        let zone = launch
            .volume
            .and_then(|it| it.zone.as_deref())
            .or(fields.zone.as_deref());
        match self
            .change(Method::POST, &["instances"], zone, Some(instance))
            .await
        {
            // The image, the pool or a profile is missing. No other process will create it.
            Err(CloudError::NotFound(why)) => Err(CloudError::fatal("NotFound", why)),
            result => result,
        }
    }

    /// Adds the IP address, the volume and the user data. PATCH merges them into the instance.
    pub(crate) async fn prepare_instance(&self, name: &str, launch: &Launch<'_>) -> CloudResult {
        let network = &launch.network.id;
        let mut devices =
            json!({ "eth0": { "type": "nic", "network": network, "ipv4.address": launch.ip } });
        if let Some(volume) = launch.volume {
            devices[STATE_DEVICE] =
                json!({ "type": "disk", "pool": self.settings.pool, "source": volume.id });
            // `kitc` mounts the disk of a virtual machine itself.
            if launch.boot.disk.is_none() {
                devices[STATE_DEVICE]["path"] = PROVIDED_VOLUME.into();
            }
        }
        let config = json!({ "cloud-init.user-data": launch.user_data(MAX_USER_DATA_BYTES)? });
        let changes = json!({ "config": config, "devices": devices });
        self.change(Method::PATCH, &["instances", name], None, Some(changes))
            .await
    }

    pub(crate) async fn change_instance(
        &self,
        name: &str,
        fields: &Fields,
        labels: &LabelChanges,
    ) -> CloudResult {
        let labels = labels
            .iter()
            .map(|(name, value)| (name.clone(), value.clone().unwrap_or_default()));
        let mut config = to_config(&labels.collect());
        config.extend(fields.limits());
        self.change(
            Method::PATCH,
            &["instances", name],
            None,
            Some(json!({ "config": config })),
        )
        .await
    }

    /// Compares the limits and the labels of machines with `spec`.
    pub(crate) async fn compare_instances(
        &self,
        spec: &Spec,
        machines: &[(Address, CloudMachine)],
    ) -> CloudResult<Vec<Difference>> {
        let instances: Vec<Instance> = self.get(&["instances"]).await?;
        let mut differences = Vec::new();
        for (address, machine) in machines {
            let instance = instances
                .iter()
                .find(|instance| instance.name == machine.name);
            let Some((instance, wanted)) = instance.zip(spec.machine_of(address)) else {
                continue;
            };
            for (key, limit) in parse_fields::<Fields>(&wanted.properties)?.limits() {
                let setting = |limit: &String| {
                    (!limit.is_empty()).then(|| Setting::Other(format!("{key}={limit}")))
                };
                differences.extend(Difference::between(
                    address,
                    setting(&limit),
                    instance.config.get(&key).and_then(setting),
                ));
            }
            differences.extend(labels::differences(spec, address, &machine.labels));
        }
        Ok(differences)
    }

    pub(crate) async fn delete_instance(&self, name: &str) -> CloudResult {
        match self
            .change(Method::DELETE, &["instances", name], None, None)
            .await
        {
            Err(CloudError::Refused(error)) if error.message.contains("protect") => {
                let why = format!(
                    "instance {name} is protected against deletion; run `incus config set {name} security.protection.delete=false --project {}`",
                    self.settings.project
                );
                Err(CloudError::fatal("Protected", why))
            }
            result => result,
        }
    }

    pub(crate) async fn set_power(&self, name: &str, power: Power) -> CloudResult {
        let (action, is_done) = match power {
            Power::Start => ("start", "already running"),
            Power::ShutDown => {
                // With the default timeout of 0, Incus would cut the power.
                let state = json!({ "action": "stop", "timeout": -1 });
                let path = ["instances", name, "state"];
                return self.begin(Method::PUT, &path, state).await;
            }
            Power::Off => ("stop", "already stopped"),
            Power::Reboot => ("restart", "already restarting"),
        };
        let state = json!({ "action": action, "force": power != Power::Start });
        match self
            .change(
                Method::PUT,
                &["instances", name, "state"],
                None,
                Some(state),
            )
            .await
        {
            Err(CloudError::Refused(error)) if error.message.contains(is_done) => Ok(()),
            // Incus 6.0 says so if a shutdown ends during the request.
            Err(CloudError::Refused(error))
                if power == Power::Off && error.message.contains("is not running") =>
            {
                Ok(())
            }
            result => result,
        }
    }
}
