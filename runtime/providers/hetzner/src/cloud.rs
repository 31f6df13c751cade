//! A project as a [`Cloud`]. The managers' placement group is the claim of the cluster's name.

use async_trait::async_trait;
use kit_graph::{Instance, Properties, SecretText};
use kit_model::{
    Address, ClusterUid, Difference, ListingPace, MachineId, MachineRequest, MonthlyCost,
    ResourceSpec, Spec, StepLog,
};
use kit_provider::labels::{self, LabelChanges, Labels};
use kit_provider::{
    Cloud, CloudError, CloudMachine, CloudResource, CloudResult, CloudVolume, Launch, NewObject,
    NewVolume, Object, Power, Scope, parse_fields,
};
use kit_system::{OperatorError, ResultExt as _, codes};
use serde_json::json;

use crate::Project;
use crate::checks::parse_network;
use crate::client::{Labelled, number_of, server_target};
use crate::placement_groups::find_overfull;
use crate::servers::{MAX_USER_DATA_BYTES, Server};

pub(crate) const LOAD_BALANCER: &str = "hetzner.LoadBalancer";
const FIREWALL: &str = "hetzner.Firewall";
const NETWORK: &str = "hetzner.Network";

fn claim_name(cluster: &str) -> String {
    format!("kit-{cluster}")
}

impl Project {
    /// Finds the claim of a cluster, also if a person has renamed it.
    pub(crate) async fn placement_group(&self, cluster: &str) -> CloudResult<Option<Labelled>> {
        let mut groups: Vec<Labelled> = self.api.list("placement_groups", &[]).await?;
        let has_label = |it: &Labels| it.get(labels::CLUSTER) == Some(&cluster.to_owned());
        groups.retain(|group| group.name == claim_name(cluster) || has_label(&group.labels));
        Ok(groups.into_iter().min_by_key(|group| group.id))
    }

    /// Returns the ID of the cluster, if it exists.
    pub(crate) async fn uid(&self) -> CloudResult<Option<ClusterUid>> {
        let group = self.placement_group(&self.cluster).await?;
        Ok(group.and_then(|it| Some(it.labels.get(labels::UID)?.as_str().into())))
    }

    async fn delete_claim(&self, cluster: &str, uid: &ClusterUid) -> CloudResult {
        // An interrupted creation may have left a network without a firewall.
        self.delete_networks(uid, None).await?;
        self.delete_placement_groups(uid).await?;
        match self.placement_group(cluster).await? {
            Some(group) if group.labels.get(labels::UID) == Some(&uid.to_string()) => {
                let path = format!("placement_groups/{}", group.id);
                self.api.delete(&path).await
            }
            _ => Ok(()),
        }
    }
}

#[async_trait]
impl Cloud for Project {
    async fn claim(&self, cluster: &str) -> CloudResult<Option<Labels>> {
        Ok(self.placement_group(cluster).await?.map(|it| it.labels))
    }

    async fn create_claim(&self, cluster: &str, labels: &Labels) -> CloudResult {
        let group = json!({ "name": claim_name(cluster), "type": "spread", "labels": labels });
        self.api.post("placement_groups", group).await
    }

    async fn machines(&self, _scope: Scope<'_>) -> CloudResult<Vec<CloudMachine>> {
        let servers = self.servers().await?;
        Ok(servers.into_iter().map(Server::into_machine).collect())
    }

    async fn volumes(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudVolume>> {
        self.list_volumes(uid).await
    }

    async fn resources(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudResource>> {
        let (firewalls, load_balancers) =
            tokio::try_join!(self.list_firewalls(uid), self.list_load_balancers(uid))?;
        Ok([firewalls, load_balancers].concat())
    }

    async fn create_resource(&self, new: &NewObject, resource: &Instance) -> CloudResult {
        match resource.kind.as_str() {
            LOAD_BALANCER => self.create_load_balancer(new, resource).await,
            FIREWALL => self.create_firewall(new, resource).await,
            _ => self.create_network(new, resource).await,
        }
    }

    async fn change_resource(
        &self,
        existing: &CloudResource,
        new: &NewObject,
        resource: &Instance,
    ) -> CloudResult {
        let path = existing.name.as_str();
        match (
            resource.kind.as_str(),
            &existing.load_balancer,
            existing.subnet,
        ) {
            (LOAD_BALANCER, Some(_), _) => self.change_load_balancer(path, new, resource).await,
            (NETWORK, _, Some(_)) => self.change_network(existing, new, resource).await,
            (FIREWALL, None, None) => self.change_firewall(path, new, resource).await,
            _ => {
                let why = "a former resource of another type has this name; choose another name";
                Err(CloudError::conflict("AlreadyExists", why))
            }
        }
    }

    async fn set_targets(
        &self,
        load_balancer: &CloudResource,
        machines: &[MachineId],
        is_target: bool,
    ) -> CloudResult {
        let action = if is_target {
            "add_target"
        } else {
            "remove_target"
        };
        let path = format!("{}/actions/{action}", load_balancer.name);
        for machine in machines {
            let mut target = server_target(number_of(machine.as_str())?);
            if is_target {
                target["use_private_ip"] = true.into();
            }
            kit_provider::check_lease().await?;
            self.api.post(&path, target).await?;
        }
        Ok(())
    }

    async fn create_volume(&self, volume: &NewVolume<'_>) -> CloudResult {
        self.new_volume(volume).await
    }

    async fn set_flag(&self, volume: &CloudVolume, flag: &str, is_set: bool) -> CloudResult {
        self.label_volume(volume, flag, is_set).await
    }

    async fn attach_volume(&self, server: &CloudMachine, volume: &CloudVolume) -> CloudResult {
        let path = format!("volumes/{}/actions/attach", volume.id);
        let attachment = json!({ "server": number_of(server.id.as_str())?, "automount": false });
        let result = self.api.post(&path, attachment).await;
        result.map_err(|error| error.about(&format!("cannot attach volume {}", volume.id)))
    }

    async fn change_volume(&self, volume: &CloudVolume, fields: &Properties) -> CloudResult {
        self.resize_volume(volume, fields).await
    }

    async fn create_machine(&self, launch: &Launch<'_>) -> CloudResult {
        self.create_server(launch).await
    }

    async fn prepare_machine(&self, machine: &CloudMachine, launch: &Launch<'_>) -> CloudResult {
        self.prepare_server(machine, launch).await
    }

    async fn change_machine(
        &self,
        machine: &CloudMachine,
        fields: &Properties,
        changes: &LabelChanges,
    ) -> CloudResult {
        self.set_firewalls(machine, fields).await?;
        // The request replaces all labels.
        let mut labels = labels::as_listed(&machine.labels);
        for (name, value) in changes {
            match value {
                Some(value) => labels.insert(name.clone(), value.clone()),
                None => labels.remove(name),
            };
        }
        self.api
            .put(
                &format!("servers/{}", machine.id),
                json!({ "labels": labels }),
            )
            .await
    }

    async fn differences(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        machines: &[(Address, CloudMachine)],
    ) -> CloudResult<Vec<Difference>> {
        let (placement, firewalls, load_balancers) = tokio::try_join!(
            self.compare_placement(uid, spec, machines),
            self.compare_firewalls(uid, spec, machines),
            self.compare_load_balancers(uid, spec)
        )?;
        let labels = machines
            .iter()
            .flat_map(|(address, machine)| labels::differences(spec, address, &machine.labels));
        Ok([firewalls, load_balancers, labels.collect(), placement].concat())
    }

    async fn prepare(&self, spec: &Spec, step: StepLog<'_>) -> Result<(), OperatorError> {
        let deleted = self.delete_misplaced_volumes(spec, step).await;
        deleted.context(
            codes::PROVIDER_FAILED,
            "cannot check the locations of the volumes",
        )
    }

    async fn power(&self, machine: &CloudMachine, power: Power) -> CloudResult {
        self.set_power(machine, power).await
    }

    async fn delete(&self, object: Object<'_>) -> CloudResult {
        match object {
            Object::Claim(cluster, uid) => self.delete_claim(cluster, uid).await,
            Object::Machine(server) => self.delete_server(server).await,
            Object::Volume(volume) => self.api.delete(&format!("volumes/{}", volume.id)).await,
            Object::Resource(resource) => {
                if let Some(uid) = resource.subnet.and(resource.labels.get(labels::UID)) {
                    self.delete_networks(&uid.as_str().into(), Some(&resource.id))
                        .await?;
                    self.delete_placement_groups(&uid.as_str().into()).await?;
                }
                self.api.delete(resource.name.as_str()).await
            }
        }
    }

    fn max_label_length(&self) -> Option<usize> {
        Some(63)
    }

    /// The end of /dev/disk/by-id/scsi-0HC_Volume_ID. The number alone could be that of the root
    /// disk.
    fn disk_serial(&self, _machine: &Instance, volume: &CloudVolume) -> Option<String> {
        Some(format!("Volume_{}", volume.id))
    }

    fn ssh_user(&self) -> Option<&'static str> {
        Some("root")
    }

    fn max_user_data_bytes(&self) -> Option<usize> {
        Some(MAX_USER_DATA_BYTES)
    }

    fn listing_pace(&self) -> ListingPace {
        self.api.listing_pace()
    }

    async fn check_machine(&self, machine: &Instance) -> CloudResult {
        self.check_server(&parse_fields(&machine.properties)?).await
    }

    async fn check_spec(
        &self,
        spec: &Spec,
        new: &[MachineRequest],
    ) -> CloudResult<Option<(Address, String)>> {
        let misfit = match new {
            [] => None,
            _ => self.find_misfit(spec).await?,
        };
        // A larger maximum of a range creates no machine yet.
        let misfit = misfit.or_else(|| find_overfull(spec));
        Ok(misfit.map(|(address, why)| (address, why.to_string())))
    }

    async fn check_resource(&self, resource: &ResourceSpec, spec: &Spec) -> CloudResult {
        match parse_network(&resource.instance) {
            Some(network) => self.existing_network(&network).await.map(drop),
            None if resource.instance.kind == FIREWALL => Ok(()),
            None => self.check_load_balancer(resource, spec).await,
        }
    }

    async fn check_credentials(&self, secret: &SecretText) -> CloudResult {
        self.check_token(secret).await
    }

    async fn monthly_cost(&self, spec: &Spec) -> CloudResult<Option<MonthlyCost>> {
        self.cost_of(spec).await.map(Some)
    }

    async fn warnings(&self, spec: &Spec, _is_new: bool) -> Vec<String> {
        self.spec_warnings(spec).await
    }
}
