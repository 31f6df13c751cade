//! A plugin as a [`Cloud`].

use async_trait::async_trait;
use kit_graph::{Instance, Properties, SecretText, Value};
use kit_model::{ClusterUid, MachineState};
use kit_provider::labels::{self, Labels};
use kit_provider::{
    Cloud, CloudError, CloudMachine, CloudResource, CloudResult, CloudVolume, Exec, Launch,
    NewObject, NewVolume, Object, Power, Scope, check_lease,
};
use serde_json::json;

use crate::Plugin;
use crate::client::{UNSUPPORTED, to_json};
use crate::listing::{USER_LABEL, claim_name};
use crate::protocol::{self, State, Target, Verb};

/// Fields of a machine that a request has in other keys, or in its user data.
const FIELDS_OF_KIT: [&str; 5] = ["network", "ip", "volume", "setup", "setup_for"];

/// Maximum length of a label's value. Each plugin gets such labels, so none declares a limit.
const MAX_LABEL_LENGTH: usize = 63;

/// Common limits of user data, in bytes. A plugin gets a script within the first one that suffices.
const USER_DATA_LIMITS: [usize; 4] = [16 << 10, 32 << 10, 64 << 10, 4 << 20];

impl Plugin {
    /// Converts fields to JSON. A reference becomes the ID of its resource, or null if that does not
    /// exist yet.
    fn fields(&self, fields: &Properties, uid: &str) -> CloudResult<serde_json::Value> {
        let listing = self.latest();
        to_json(fields, &mut |field| {
            let Value::Ref(reference) = field else {
                let why = "only the fields of a plugin's provider can be secrets";
                return Err(CloudError::invalid(why));
            };
            let resource = listing.resources.iter().find(|resource| {
                labels::address_in(&resource.labels, &uid.into()).is_some_and(|address| {
                    matches!(reference.strip_prefix(address.as_str()), Some("" | ".id"))
                })
            });
            Ok(resource.map(|resource| resource.id.clone()))
        })
    }

    /// Converts the fields of a machine, without those that a request has elsewhere.
    pub fn machine_fields(&self, fields: &Properties, uid: &str) -> CloudResult<serde_json::Value> {
        let mut fields = fields.clone();
        fields.retain(|name, _| !FIELDS_OF_KIT.contains(&name.as_str()));
        self.fields(&fields, uid)
    }

    /// Returns the request for a volume of the cluster `uid`.
    pub fn volume_request(
        &self,
        (name, labels): (&str, &Labels),
        fields: &Properties,
        machine: &Instance,
        uid: &str,
    ) -> CloudResult<Verb> {
        let size = fields.get("size").and_then(Value::as_str);
        Ok(Verb::CreateVolume {
            name: name.to_owned(),
            labels: labels.clone(),
            bytes: size.and_then(|size| kit_graph::parse_bytes(size).ok()),
            fields: self.fields(fields, uid)?,
            machine: self.machine_fields(&machine.properties, uid)?,
        })
    }

    fn launch(&self, launch: &Launch<'_>) -> CloudResult<protocol::Launch> {
        let [smaller @ .., largest] = USER_DATA_LIMITS;
        let small = smaller.iter().find_map(|it| launch.user_data(*it).ok());
        let CloudResource {
            name,
            id,
            labels,
            subnet,
            ..
        } = launch.network;
        let volume = |volume: &CloudVolume| protocol::Volume {
            id: volume.id.to_string(),
            labels: volume.labels.clone(),
            bytes: volume.bytes,
            serial: launch.boot.disk.as_ref().map(|disk| disk.serial.clone()),
        };
        Ok(protocol::Launch {
            fields: self.machine_fields(launch.fields, launch.boot.uid.as_str())?,
            host_name: launch.host_name(),
            network: protocol::Resource {
                id: id.clone(),
                name: name.to_string(),
                labels: labels.clone(),
                subnet: *subnet,
            },
            ip: launch.ip,
            volume: launch.volume.map(volume),
            user_data: small.map_or_else(|| launch.user_data(largest), Ok)?,
        })
    }

    /// Sends a verb that a plugin may lack.
    async fn send_optional(&self, verb: Verb) -> CloudResult {
        match self.change(verb).await {
            Err(CloudError::Refused(error)) if error.code == UNSUPPORTED => Ok(()),
            result => result,
        }
    }

    async fn label_volume(&self, volume: &CloudVolume, label: &str, value: &str) -> CloudResult {
        self.change(Verb::LabelVolume {
            volume: Target::volume(volume.id.as_str()),
            label: label.to_owned(),
            value: value.to_owned(),
        })
        .await
    }
}

fn target(machine: &CloudMachine) -> Target {
    Target {
        id: machine.id.to_string(),
        name: machine.name.clone(),
    }
}

/// Checks that a prepared machine has the IP address and the volume of its request, and no other
/// volume of Kit.
fn check_prepared(
    machine: &protocol::Machine,
    launch: &Launch<'_>,
    volumes: &[protocol::Volume],
) -> CloudResult {
    let refuse = |code, found: String, expected: String| {
        let name = &launch.object.name;
        let why = format!(
            "the plugin gave the machine {name} {found} instead of {expected}, so Kit does not start it"
        );
        Err(CloudError::fatal(code, why))
    };
    if !machine.ips.contains(&launch.ip) {
        let found = match machine.ips.first() {
            Some(ip) => format!("the IP address {ip}"),
            None => "no IP address".to_owned(),
        };
        return refuse("WrongAddress", found, launch.ip.to_string());
    }
    let of_kit = volumes
        .iter()
        .filter(|it| it.labels.contains_key(labels::UID));
    let ids = of_kit.map(|it| it.id.as_str());
    let found = Vec::from_iter(ids.filter(|id| machine.volumes.iter().any(|it| it == id)));
    let expected = Vec::from_iter(launch.volume.map(|volume| volume.id.as_str()));
    if found != expected {
        let found = format!("the volumes {found:?}");
        return refuse("WrongVolume", found, format!("{expected:?}"));
    }
    Ok(())
}

#[async_trait]
impl Cloud for Plugin {
    async fn claim(&self, cluster: &str) -> CloudResult<Option<Labels>> {
        let (listing, name) = (self.list().await?, claim_name(cluster));
        let claim = listing.resources.iter().find(|it| it.name == name);
        Ok(claim.map(|claim| claim.labels.clone()))
    }

    async fn create_claim(&self, cluster: &str, labels: &Labels) -> CloudResult {
        self.change(Verb::CreateResource {
            name: claim_name(cluster),
            labels: labels.clone(),
            kind: "Claim".to_owned(),
            fields: json!({}),
        })
        .await
    }

    async fn machines(&self, _scope: Scope<'_>) -> CloudResult<Vec<CloudMachine>> {
        let convert = |machine: &protocol::Machine| CloudMachine {
            id: machine.id.as_str().into(),
            name: machine.name.clone(),
            noun: "machine",
            labels: machine.labels.clone(),
            state: match machine.state {
                State::Starting => MachineState::Pending,
                State::Running => MachineState::Running,
                State::Stopping => MachineState::Stopping,
                State::Stopped => MachineState::Stopped,
                State::Unknown => MachineState::Unknown,
            },
            // Kit discards a machine that has never run.
            has_run: machine.has_run || machine.state != State::Stopped,
            ips: machine.ips.clone(),
            volumes: Vec::from_iter(machine.volumes.iter().map(|id| id.as_str().into())),
            created: None,
            networks: Vec::new(),
            public_ip: None,
            type_name: None,
            end: None,
        };
        Ok(self.list().await?.machines.iter().map(convert).collect())
    }

    async fn volumes(&self, _uid: &ClusterUid) -> CloudResult<Vec<CloudVolume>> {
        let convert = |volume: &protocol::Volume| CloudVolume {
            id: volume.id.as_str().into(),
            labels: volume.labels.clone(),
            bytes: volume.bytes,
            zone: None,
            created: None,
            snapshots: Vec::new(),
            state: None,
        };
        Ok(self.list().await?.volumes.iter().map(convert).collect())
    }

    async fn resources(&self, _uid: &ClusterUid) -> CloudResult<Vec<CloudResource>> {
        let convert = |resource: &protocol::Resource| CloudResource {
            name: resource.name.as_str().into(),
            id: resource.id.clone(),
            labels: resource.labels.clone(),
            subnet: resource.subnet,
            load_balancer: None,
            is_ready: true,
        };
        Ok(self.list().await?.resources.iter().map(convert).collect())
    }

    async fn create_resource(&self, new: &NewObject, resource: &Instance) -> CloudResult {
        let kind = resource.kind.rsplit('.').next().unwrap_or_default();
        let verb = Verb::CreateResource {
            name: new.name.clone(),
            labels: new.labels.clone(),
            kind: kind.to_owned(),
            fields: self.fields(&resource.properties, new.ownership.uid.as_str())?,
        };
        self.change(verb).await
    }

    async fn create_volume(&self, volume: &NewVolume<'_>) -> CloudResult {
        let NewObject {
            name,
            labels,
            ownership,
        } = &volume.object;
        let uid = ownership.uid.as_str();
        let verb = self.volume_request((name, labels), volume.fields, volume.machine, uid)?;
        self.change(verb).await
    }

    async fn set_flag(&self, volume: &CloudVolume, flag: &str, is_set: bool) -> CloudResult {
        self.label_volume(volume, flag, &is_set.to_string()).await
    }

    async fn create_machine(&self, launch: &Launch<'_>) -> CloudResult {
        let verb = Verb::CreateMachine {
            name: launch.object.name.clone(),
            labels: launch.object.labels.clone(),
            launch: self.launch(launch)?,
        };
        self.change(verb).await
    }

    async fn prepare_machine(&self, machine: &CloudMachine, launch: &Launch<'_>) -> CloudResult {
        // With this label, a process that has never seen the machine notices a listing that lacks it.
        if let Some(volume) = launch.volume
            && volume.labels.get(USER_LABEL) != Some(&machine.name)
        {
            self.label_volume(volume, USER_LABEL, &machine.name).await?;
            check_lease().await?;
        }
        let verb = Verb::PrepareMachine {
            machine: target(machine),
            launch: self.launch(launch)?,
        };
        self.change(verb).await?;
        let check = |listing: &protocol::Listing| {
            let mut machines = listing.machines.iter();
            match machines.find(|it| it.id == machine.id.as_str()) {
                Some(prepared) => check_prepared(prepared, launch, &listing.volumes),
                None => Err(CloudError::NotFound(format!("{} is gone", machine.name))),
            }
        };
        // A repetition saves the listing, so that a slow plugin reaches the start within the lease.
        match check(&self.latest()) {
            Ok(()) => Ok(()),
            Err(_) => check(&*self.list().await?),
        }
    }

    async fn power(&self, machine: &CloudMachine, power: Power) -> CloudResult {
        let verb = match power {
            Power::Start => Verb::StartMachine,
            Power::ShutDown => Verb::ShutDownMachine,
            Power::Off => Verb::StopMachine,
            Power::Reboot => Verb::RebootMachine,
        };
        self.change(verb(target(machine))).await
    }

    async fn delete(&self, object: Object<'_>) -> CloudResult {
        let verb = match object {
            Object::Claim(cluster, _) => {
                let (listing, name) = (self.latest(), claim_name(cluster));
                let claim = listing.resources.iter().find(|it| it.name == name);
                Verb::DeleteResource(claim.ok_or(CloudError::NotFound(name))?.target())
            }
            Object::Resource(resource) => Verb::DeleteResource(Target {
                id: resource.id.clone(),
                name: resource.name.to_string(),
            }),
            Object::Volume(volume) => Verb::DeleteVolume(Target::volume(volume.id.as_str())),
            Object::Machine(machine) => Verb::DeleteMachine(target(machine)),
        };
        self.change(verb).await
    }

    fn max_label_length(&self) -> Option<usize> {
        Some(MAX_LABEL_LENGTH)
    }

    fn disk_serial(&self, _machine: &Instance, volume: &CloudVolume) -> Option<String> {
        let listing = self.latest();
        let listed = listing
            .volumes
            .iter()
            .find(|it| it.id == volume.id.as_str());
        listed?.serial.clone()
    }

    fn exec(&self) -> Option<&dyn Exec> {
        Some(self)
    }

    async fn check_machine(&self, machine: &Instance) -> CloudResult {
        let fields = self.machine_fields(&machine.properties, "")?;
        self.send_optional(Verb::CheckMachine { fields }).await
    }

    /// Each request of an operator has the new secrets.
    async fn check_credentials(&self, _secret: &SecretText) -> CloudResult {
        self.send_optional(Verb::CheckCredentials).await
    }
}
