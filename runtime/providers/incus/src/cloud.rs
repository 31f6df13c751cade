//! An Incus project as a [`Cloud`]. Profiles store the claim and the declared networks: a
//! restricted certificate may read them, unlike the settings of a network.

use std::collections::BTreeMap;

use async_trait::async_trait;
use ipnet::Ipv4Net;
use kit_graph::{Instance, Properties, SecretText};
use kit_model::{Address, ClusterUid, Difference, ResourceSpec, Spec};
use kit_provider::labels::{LabelChanges, Labels};
use kit_provider::{
    Cloud, CloudError, CloudMachine, CloudResource, CloudResult, CloudSnapshots, CloudVolume, Exec,
    Launch, NewObject, NewVolume, Object, Power, Scope, parse_fields,
};
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;

use crate::client::{Config, Incus, to_config, to_labels};
use crate::instances::{self, STATE_DEVICE};
use crate::volumes;

/// Label of a network's profile with the addresses for machines.
const SUBNET: &str = "kit.subnet";

/// Fields of an `incus.Network`.
#[derive(Deserialize)]
pub(crate) struct NetworkFields {
    pub(crate) name: String,
    pub(crate) cidr: Ipv4Net,
    pub(crate) subnet: Ipv4Net,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Profile {
    name: String,
    config: Config,
    devices: BTreeMap<String, Config>,
}

fn claim_name(cluster: &str) -> String {
    format!("kit-cluster-{cluster}")
}

#[async_trait]
impl Cloud for Incus {
    async fn claim(&self, cluster: &str) -> CloudResult<Option<Labels>> {
        match self
            .get::<Profile>(&["profiles", &claim_name(cluster)])
            .await
        {
            Ok(profile) => Ok(Some(to_labels(&profile.config))),
            Err(CloudError::NotFound(_)) => self.check_project().await.map(|()| None),
            Err(error) => Err(error),
        }
    }

    async fn create_claim(&self, cluster: &str, labels: &Labels) -> CloudResult {
        let description = format!("Claims the name of the Kit cluster {cluster}");
        let profile = json!({ "name": claim_name(cluster), "description": description, "config": to_config(labels) });
        self.change(Method::POST, &["profiles"], None, Some(profile))
            .await
    }

    async fn machines(&self, _scope: Scope<'_>) -> CloudResult<Vec<CloudMachine>> {
        self.instances().await
    }

    async fn volumes(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudVolume>> {
        self.custom_volumes(uid).await
    }

    async fn resources(&self, _uid: &ClusterUid) -> CloudResult<Vec<CloudResource>> {
        let network = |profile: Profile| {
            let labels = to_labels(&profile.config);
            Some(CloudResource {
                name: profile.name.as_str().into(),
                id: profile.devices.get("eth0")?.get("network")?.clone(),
                load_balancer: None,
                subnet: labels.get(SUBNET)?.parse().ok(),
                labels,
                is_ready: true,
            })
        };
        let profiles: Vec<Profile> = self.get(&["profiles"]).await?;
        Ok(profiles.into_iter().filter_map(network).collect())
    }

    async fn create_resource(&self, new: &NewObject, resource: &Instance) -> CloudResult {
        let network: NetworkFields = parse_fields(&resource.properties)?;
        let mut labels = new.labels.clone();
        labels.insert(SUBNET.to_owned(), network.subnet.to_string());
        // Incus checks that the project may use the network, and keeps it from being deleted.
        let devices = json!({ "eth0": { "type": "nic", "network": network.name } });
        let profile = json!({ "name": new.name, "config": to_config(&labels), "devices": devices });
        self.change(Method::POST, &["profiles"], None, Some(profile))
            .await
    }

    async fn create_volume(&self, volume: &NewVolume<'_>) -> CloudResult {
        self.create_custom_volume(volume).await
    }

    async fn set_flag(&self, volume: &CloudVolume, flag: &str, is_set: bool) -> CloudResult {
        self.set_keys(
            volume,
            to_config(&[(flag.to_owned(), is_set.to_string())].into()),
        )
        .await
    }

    async fn create_machine(&self, launch: &Launch<'_>) -> CloudResult {
        self.create_instance(launch).await
    }

    async fn prepare_machine(&self, machine: &CloudMachine, launch: &Launch<'_>) -> CloudResult {
        self.prepare_instance(&machine.name, launch).await
    }

    async fn change_machine(
        &self,
        machine: &CloudMachine,
        fields: &Properties,
        labels: &LabelChanges,
    ) -> CloudResult {
        self.change_instance(&machine.name, &parse_fields(fields)?, labels)
            .await
    }

    async fn differences(
        &self,
        _uid: &ClusterUid,
        spec: &Spec,
        machines: &[(Address, CloudMachine)],
    ) -> CloudResult<Vec<Difference>> {
        self.compare_instances(spec, machines).await
    }

    async fn power(&self, machine: &CloudMachine, power: Power) -> CloudResult {
        self.set_power(&machine.name, power).await
    }

    async fn delete(&self, object: Object<'_>) -> CloudResult {
        let profile = match object {
            Object::Claim(cluster, _) => claim_name(cluster),
            Object::Resource(network) => network.name.to_string(),
            Object::Machine(machine) => return self.delete_instance(&machine.name).await,
            Object::Volume(volume) => {
                return self
                    .change_custom_volume(Method::DELETE, volume, &[], None)
                    .await;
            }
        };
        self.change(Method::DELETE, &["profiles", &profile], None, None)
            .await
    }

    fn disk_serial(&self, machine: &Instance, _volume: &CloudVolume) -> Option<String> {
        let fields: instances::Fields = parse_fields(&machine.properties).ok()?;
        (!fields.is_container()).then(|| format!("incus_{STATE_DEVICE}"))
    }

    async fn change_volume(&self, volume: &CloudVolume, fields: &Properties) -> CloudResult {
        let volumes::Fields { size } = parse_fields(fields)?;
        self.set_keys(volume, [("size".to_owned(), size.0.to_string())].into())
            .await
    }

    fn snapshots(&self) -> Option<&dyn CloudSnapshots> {
        Some(self)
    }

    fn exec(&self) -> Option<&dyn Exec> {
        Some(self)
    }

    async fn check_machine(&self, machine: &Instance) -> CloudResult {
        self.check_instance(&parse_fields(&machine.properties)?)
            .await
    }

    async fn check_resource(&self, resource: &ResourceSpec, _spec: &Spec) -> CloudResult {
        self.check_network(&parse_fields(&resource.instance.properties)?)
            .await
    }

    async fn check_credentials(&self, secret: &SecretText) -> CloudResult {
        self.check_certificate(secret).await
    }

    async fn warnings(&self, spec: &Spec, _is_new: bool) -> Vec<String> {
        self.server_warnings(spec).await
    }
}
