//! An AWS account as a [`Cloud`] with [`Tokens`].

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use kit_graph::{Instance, Properties, Secrets};
use kit_model::{
    Address, Authority, ClusterUid, Console, Difference, Kitc, MachineId, MachineRequest,
    OwnershipTags, Permissions, ProviderError, ResourceSpec, SecretStore, Spec, StepLog, Timestamp,
    UnmanagedResource, VolumeId,
};
use kit_provider::labels::{self, LabelChanges, Labels};
use kit_provider::user_data::UserData;
use kit_provider::{
    Cloud, CloudError, CloudMachine, CloudResource, CloudResult, CloudVolume, NewObject, NewVolume,
    Object, Power, Scope, Tokens, invalid_settings,
};
use kit_system::OperatorError;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::connection::Connection;
use crate::listing::volume_of;
use crate::machines::{InstanceLaunch, MAX_USER_DATA_BYTES};
use crate::policy::{boundary_of, types_in};
use crate::references::text;
use crate::requests::done;
use crate::resources::ResourceCreation;
use crate::{account, cluster_claim, errors, security_groups, tags};

/// The provider type of this crate.
pub const PROVIDER: &str = "aws.Provider";

/// Time for which the cluster's claim is cached. It never changes while the cluster exists, and IAM
/// allows an account only a few calls a second.
const CLAIM_CACHE_TIME: Duration = Duration::from_secs(60);

/// The AWS account of one cluster, in one region. Clones share their state.
#[derive(Debug, Clone)]
pub struct Account {
    pub(crate) cluster: String,
    pub(crate) region: String,
    /// The permissions boundary of the managers' role.
    boundary: Option<String>,
    connection: Arc<OnceCell<Connection>>,
    /// The last claim that IAM returned, and when.
    cluster_claim: Arc<Mutex<Option<(String, ClusterUid, Instant)>>>,
    /// Instance types of the first revision. The zone of a new subnet must offer them.
    instance_types: Arc<Mutex<BTreeSet<String>>>,
    pub(crate) is_on_manager: bool,
}

impl Account {
    /// Creates the provider of `cluster` from its description in the file. Credentials and endpoint
    /// come from the same sources as those of the AWS CLI. Sends nothing.
    ///
    /// # Errors
    /// If a field of the provider is wrong.
    pub fn of(cluster: &str, provider: &Instance) -> Result<Self, OperatorError> {
        let region = text(&provider.properties, "region").filter(|region| !region.is_empty());
        let region = region.ok_or_else(|| invalid_settings(PROVIDER, "it has no region"))?;
        Ok(Self {
            cluster: cluster.to_owned(),
            region: region.to_owned(),
            boundary: boundary_of(&provider.properties).map(str::to_owned),
            connection: Arc::default(),
            cluster_claim: Arc::default(),
            instance_types: Arc::default(),
            is_on_manager: false,
        })
    }

    fn remember(&self, cluster: &str, uid: Option<ClusterUid>) {
        *self.cluster_claim.lock() = uid.map(|uid| (cluster.to_owned(), uid, Instant::now()));
    }

    fn remembered(&self, cluster: &str) -> Option<ClusterUid> {
        let (of, uid, at) = self.cluster_claim.lock().clone()?;
        (of == cluster && at.elapsed() < CLAIM_CACHE_TIME).then_some(uid)
    }

    pub(crate) async fn connection(&self) -> &Connection {
        self.connection
            .get_or_init(|| Connection::to(&self.region))
            .await
    }

    async fn apply_resource(
        &self,
        new: &NewObject,
        resource: &Instance,
        changes: bool,
    ) -> CloudResult {
        let instance_types = &self.instance_types.lock().clone();
        let creation = ResourceCreation {
            connection: self.connection().await,
            cluster: &self.cluster,
            owner: &new.ownership,
            kind: &resource.kind,
            fields: &resource.properties,
            instance_types,
        };
        creation.run(changes).await
    }
}

/// Returns the ownership of a listed object of the cluster.
fn owner_of(labels: &Labels) -> CloudResult<OwnershipTags> {
    let owner = labels
        .get(labels::UID)
        .and_then(|uid| labels::ownership(labels, &ClusterUid::new(uid)));
    owner.ok_or_else(|| CloudError::invalid("it has no ownership tags"))
}

#[async_trait]
impl Cloud for Account {
    async fn claim(&self, cluster: &str) -> CloudResult<Option<Labels>> {
        let mut claim = self.remembered(cluster);
        if claim.is_none() {
            claim = self.connection().await.cluster_claim(cluster).await?;
            self.remember(cluster, claim.clone());
        }
        Ok(claim.map(|uid| labels::of_claim(cluster, &uid)))
    }

    async fn create_claim(&self, cluster: &str, labels: &Labels) -> CloudResult {
        let uid = ClusterUid::new(&labels[labels::UID]);
        let claim = self
            .connection()
            .await
            .claim_cluster(cluster, &uid, self.boundary.as_deref())
            .await?;
        // IAM may not show a new role for some seconds.
        self.remember(cluster, Some(claim));
        Ok(())
    }

    async fn finish_claim(
        &self,
        spec: &Spec,
        secrets: Option<Secrets>,
    ) -> Result<(), ProviderError> {
        let connection = self.connection().await;
        connection.ensure_manager_role(spec).await?;
        match secrets {
            Some(secrets) => connection.put_secrets(&self.cluster, &secrets).await,
            None => Ok(()),
        }
    }

    async fn machines(&self, scope: Scope<'_>) -> CloudResult<Vec<CloudMachine>> {
        Ok(self.connection().await.machines(scope).await?)
    }

    async fn volumes(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudVolume>> {
        let volumes = self.connection().await.volumes(uid).await?;
        Ok(volumes.iter().filter_map(volume_of).collect())
    }

    async fn resources(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudResource>> {
        Ok(self.connection().await.described_resources(uid).await?)
    }

    async fn create_resource(&self, new: &NewObject, resource: &Instance) -> CloudResult {
        self.apply_resource(new, resource, false).await
    }

    async fn change_resource(
        &self,
        _existing: &CloudResource,
        new: &NewObject,
        resource: &Instance,
    ) -> CloudResult {
        self.apply_resource(new, resource, true).await
    }

    async fn create_volume(&self, volume: &NewVolume<'_>) -> CloudResult {
        self.connection()
            .await
            .create_volume(&self.cluster, volume)
            .await
    }

    /// Managers may set these tags, but may not delete any.
    async fn set_flag(&self, volume: &CloudVolume, flag: &str, is_set: bool) -> CloudResult {
        let tag = tags::tag(&tags::key_of(flag), is_set.to_string());
        self.connection()
            .await
            .add_tag(volume.id.as_str(), tag)
            .await
    }

    async fn attach_volume(&self, machine: &CloudMachine, volume: &CloudVolume) -> CloudResult {
        let address = owner_of(&volume.labels)?.address;
        self.connection()
            .await
            .attach(&address, &volume.id, &machine.id)
            .await
    }

    async fn change_volume(&self, volume: &CloudVolume, fields: &Properties) -> CloudResult {
        self.connection()
            .await
            .change_volume(&volume.id, fields)
            .await
    }

    async fn change_machine(
        &self,
        machine: &CloudMachine,
        fields: &Properties,
        labels: &LabelChanges,
    ) -> CloudResult {
        let uid = owner_of(&machine.labels)?.uid;
        self.connection()
            .await
            .change_instance(&uid, &machine.id, fields, labels)
            .await
    }

    async fn power(&self, machine: &CloudMachine, power: Power) -> CloudResult {
        let connection = self.connection().await;
        match power {
            Power::Start => {
                done(
                    connection
                        .writer
                        .start_instances()
                        .instance_ids(&machine.name)
                        .send(),
                )
                .await
            }
            Power::Reboot => connection.reboot(&machine.id).await,
            Power::ShutDown | Power::Off => Err(CloudError::invalid("Kit stops no instance")),
        }
    }

    async fn delete(&self, object: Object<'_>) -> CloudResult {
        let connection = self.connection().await;
        match object {
            Object::Machine(machine) => self.terminate(&machine.id).await,
            Object::Volume(volume) => {
                done(
                    connection
                        .writer
                        .delete_volume()
                        .volume_id(volume.id.as_str())
                        .send(),
                )
                .await
            }
            Object::Resource(resource) => {
                let owner = owner_of(&resource.labels)?;
                Ok(connection.remove(&owner.uid, &owner.address).await?)
            }
            Object::Claim(cluster, uid) => {
                self.remember(cluster, None);
                // They exist only if the Swarm was never initialized. The operator of a cluster
                // without secrets has no right to delete them.
                let _ = self.forget_secrets(uid).await;
                Ok(connection.release_cluster(cluster, uid).await?)
            }
        }
    }

    async fn set_targets(
        &self,
        load_balancer: &CloudResource,
        machines: &[MachineId],
        is_target: bool,
    ) -> CloudResult {
        self.connection()
            .await
            .set_targets(&load_balancer.id, machines, is_target)
            .await
    }

    async fn differences(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        machines: &[(Address, CloudMachine)],
    ) -> CloudResult<Vec<Difference>> {
        self.connection()
            .await
            .differences(uid, spec, machines)
            .await
    }

    async fn check_spec(
        &self,
        spec: &Spec,
        new: &[MachineRequest],
    ) -> CloudResult<Option<(Address, String)>> {
        let connection = self.connection().await;
        let checks = async {
            connection.check_offers(new).await?;
            connection.check_zones(spec, new).await?;
            connection.check_key_pairs(new).await?;
            if new.is_empty() {
                return Ok(());
            }
            connection.check_programs(spec).await?;
            connection.beyond_quota(spec).await.map_or(Ok(()), Err)
        };
        Ok(checks.await.err())
    }

    async fn check_resource(&self, resource: &ResourceSpec, spec: &Spec) -> CloudResult {
        security_groups::check_sources(resource, spec)?;
        if !resource.is_target_group() {
            return Ok(());
        }
        let connection = self.connection().await;
        let uid = connection.cluster_claim(&spec.cluster).await?;
        connection
            .check_target_group(uid.as_ref(), resource, spec)
            .await
    }

    async fn warnings(&self, spec: &Spec, is_new: bool) -> Vec<String> {
        let (connection, mut warnings) = (self.connection().await, Vec::new());
        if is_new {
            warnings.extend(account::firewall_warning(spec));
            warnings.extend(connection.permission_warning(spec).await);
            if let Some(seed) = spec.seed() {
                warnings.extend(connection.program_warning(seed).await);
            }
        } else if let Some(uid) = self
            .remembered(&spec.cluster)
            .filter(|_| !self.is_on_manager)
            && let Ok(Some(_)) = connection.completed_policy(spec, &uid).await
        {
            let role = cluster_claim::name(&spec.cluster);
            warnings.push(format!(
                "IAM role {role} lacks permissions for this revision, and `{}` tries to add \
                 them; `{}` prints them",
                Kitc::Apply.name(),
                Kitc::AwsPolicyOfManagers
            ));
        }
        warnings
    }

    async fn prepare(&self, spec: &Spec, _step: StepLog<'_>) -> Result<(), OperatorError> {
        *self.instance_types.lock() = types_in(spec);
        Ok(())
    }

    fn max_user_data_bytes(&self) -> Option<usize> {
        Some(MAX_USER_DATA_BYTES)
    }

    fn remedy(&self, code: &str) -> Option<String> {
        errors::remedy(code)
    }

    fn tokens(&self) -> Option<&dyn Tokens> {
        Some(self)
    }

    fn console(&self) -> Option<&dyn Console> {
        Some(self)
    }

    fn permissions(&self) -> Option<&dyn Permissions> {
        Some(self)
    }

    fn secret_store(&self) -> Option<&dyn SecretStore> {
        Some(self)
    }
}

#[async_trait]
impl Tokens for Account {
    async fn run_machine(
        &self,
        uid: &ClusterUid,
        request: &MachineRequest,
        authority: Authority,
        user_data: UserData<'_>,
    ) -> CloudResult {
        let release = self.release_for(&request.machine).await;
        let user_data = UserData {
            program: user_data.program.or(release.as_ref()),
            ..user_data
        };
        let launch = InstanceLaunch {
            connection: self.connection().await,
            cluster: &self.cluster,
            uid,
            request,
            authority,
            user_data,
        };
        launch.run().await
    }

    /// A batch would fail for all machines of a zone if one has termination protection.
    async fn terminate(&self, machine: &MachineId) -> CloudResult {
        let request = self.connection().await.writer.terminate_instances();
        done(request.instance_ids(machine.as_str()).send()).await
    }

    async fn force_detach(&self, volume: &VolumeId, machine: &MachineId) -> CloudResult {
        self.connection().await.force_detach(volume, machine).await
    }

    async fn renew_snapshots(
        &self,
        owner: &OwnershipTags,
        volume: &VolumeId,
        since: Timestamp,
        keep: usize,
    ) -> CloudResult {
        self.connection()
            .await
            .take_snapshot(&self.cluster, owner, volume, since, keep)
            .await
    }

    async fn unmanaged(
        &self,
        uid: &ClusterUid,
        ips: &[IpAddr],
        machines: &[CloudMachine],
        resources: &[&CloudResource],
    ) -> CloudResult<Vec<UnmanagedResource>> {
        Ok(self
            .connection()
            .await
            .unmanaged(uid, ips, machines, resources)
            .await?)
    }
}
