//! A [`Cloud`] as a [`Provider`]: the claim, declared resources, and the rules of all requests.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use kit_graph::{Instance, Secrets};
use kit_model::{
    Action, Address, Admission, Call, ClusterClaim, ClusterUid, Console, Difference, Generation,
    Inventory, MachineRequest, MachineState, Outcome, OwnershipTags, Permissions, Provider,
    ProviderError, SecretStore, Snapshots, Spec, TRACE_TARGET, VolumeId,
};
use parking_lot::Mutex;

use super::access::CloudAccess;
use super::addresses::ReservedIps;
use super::lease::{as_operator, check_lease, with_lease};
use super::machines::Goal;
use super::termination::Shutdowns;
use super::{Cloud, CloudError, CloudMachine, CloudResult, NewObject, Object, Power, Scope};
use crate::labels::{self, Labels};
use crate::{OperatorProvider, Revision};

/// Time limit of one request. It ends before that of the controller, which knows no reason.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);

/// The provider of a [`Cloud`]. It has the rules that make requests safe to repeat and harmless if
/// they are late.
pub struct CloudProvider {
    pub(super) cloud: Box<dyn Cloud>,
    /// True if the managers run the same `kitc` as this process.
    pub(super) is_on_manager: bool,
    /// The revision that the first manager writes into the Swarm.
    pub(super) first_revision: Mutex<Option<Revision>>,
    /// All secrets of a new cluster. None if it has none.
    pub(super) secrets: Mutex<Option<Secrets>>,
    /// The ID with which this process has tried to claim the name.
    pub(super) own_claim: Mutex<Option<ClusterUid>>,
    pub(super) reserved_ips: ReservedIps,
    pub(super) shutdowns: Mutex<Shutdowns>,
}

impl CloudProvider {
    /// Returns the provider for a manager.
    #[must_use]
    pub fn for_manager(cloud: impl Cloud + 'static) -> Arc<dyn Provider> {
        Arc::new(Self::new(Box::new(cloud), true))
    }

    /// Returns the provider for the operator of `cluster`.
    #[must_use]
    pub fn for_operator(cluster: &str, cloud: impl Cloud + 'static) -> OperatorProvider {
        let has_exec = cloud.exec().is_some();
        let provider = Arc::new(Self::new(Box::new(cloud), false));
        let access = CloudAccess::new(cluster, Arc::clone(&provider));
        OperatorProvider {
            provider: Arc::clone(&provider) as _,
            bootstrap: provider,
            machines: has_exec.then(|| Arc::new(access) as _),
        }
    }

    fn new(cloud: Box<dyn Cloud>, is_on_manager: bool) -> Self {
        Self {
            cloud,
            is_on_manager,
            first_revision: Mutex::default(),
            secrets: Mutex::default(),
            own_claim: Mutex::default(),
            reserved_ips: ReservedIps::default(),
            shutdowns: Mutex::default(),
        }
    }

    pub(super) fn has_tokens(&self) -> bool {
        self.cloud.tokens().is_some()
    }

    /// Returns the name and the labels of a new object.
    pub(super) fn new_object(&self, ownership: OwnershipTags, labels: Labels) -> NewObject {
        let address = ownership.address.host_name();
        let address = address.get(..40).unwrap_or(&address).trim_end_matches('-');
        // The token depends on the cluster, the address and the generation. `Token::in_revision`
        // changes only its end, so both ends are needed.
        let digest = kit_model::ContentHash::of(&[ownership.token.as_str().as_bytes()]);
        NewObject {
            name: format!("kit-{address}-{}", &digest.as_str()[..10]),
            labels: labels::encode(labels, self.cloud.max_label_length()),
            ownership,
        }
    }

    async fn execute(&self, uid: &ClusterUid, call: &Call) -> CloudResult<Outcome> {
        let result = match &call.action {
            Action::CreateResource {
                address,
                instance,
                content,
                changes,
                token,
            } => {
                let ownership = OwnershipTags {
                    uid: uid.clone(),
                    address: address.clone(),
                    generation: Generation(0),
                    content: content.clone(),
                    token: token.clone(),
                };
                self.create_resource(ownership, instance, *changes).await
            }
            Action::CreateMachine(request) if let Some(cloud) = self.cloud.tokens() => {
                self.run_machine(cloud, uid, request, call.authority).await
            }
            Action::CreateMachine(request) => {
                self.create_machine(uid, request, Goal::Running).await
            }
            Action::ReserveMachine(_) if !self.cloud.can_lack_capacity() => Ok(()),
            Action::ReserveMachine(request) => {
                self.create_machine(uid, request, Goal::Reserved).await
            }
            Action::StartMachine { machine } => self.power(uid, machine, Power::Start).await,
            Action::RebootMachine { machine } => self.power(uid, machine, Power::Reboot).await,
            Action::TerminateMachine { machine } if let Some(cloud) = self.cloud.tokens() => {
                change("terminate", cloud.terminate(machine)).await
            }
            Action::TerminateMachine { machine } => {
                return self.terminate(uid, machine).await;
            }
            Action::DiscardMachine { machine } => match self.machine(uid, machine).await? {
                Some(machine) if !machine.has_run => self.delete(Object::Machine(&machine)).await,
                _ => Ok(()),
            },
            Action::ChangeMachines {
                machines: ids,
                change: new,
            } => {
                let labels = labels::changes(new);
                for machine in self.machines_in(Scope::Cluster(uid)).await? {
                    if ids.contains(&machine.id) && machine.owner(uid).is_some() {
                        let request =
                            self.cloud
                                .change_machine(&machine, &new.machine.properties, &labels);
                        change("change machine", request).await?;
                    }
                }
                Ok(())
            }
            Action::RegisterTargets {
                load_balancer,
                machines,
            } => self.set_targets(uid, load_balancer, machines, true).await,
            Action::DeregisterTargets {
                load_balancer,
                machines,
            } => self.set_targets(uid, load_balancer, machines, false).await,
            other => self.execute_on_volume(uid, other).await,
        };
        result.map(|()| Outcome::Done)
    }

    async fn create_resource(
        &self,
        ownership: OwnershipTags,
        instance: &Instance,
        changes: bool,
    ) -> CloudResult {
        let labels = labels::from_ownership(&ownership, &ownership.content);
        let new = self.new_object(ownership, labels);
        let OwnershipTags {
            uid,
            address,
            content,
            ..
        } = &new.ownership;
        let existing = || async {
            let mut resources = self.resources(uid).await?.into_iter();
            CloudResult::Ok(resources.find(|(owner, _)| owner.address == *address))
        };
        let create = || {
            change(
                "create resource",
                self.cloud.create_resource(&new, instance),
            )
        };
        let result = match existing().await? {
            Some((_, resource)) if changes => {
                let request = self.cloud.change_resource(&resource, &new, instance);
                return change("change resource", request).await;
            }
            _ if self.has_tokens() => return create().await,
            None => create().await,
            Some(_) => Ok(()),
        };
        match existing().await? {
            Some((owner, _)) if owner.content == *content => Ok(()),
            Some(_) => {
                let why = format!("{address} already exists, with another configuration");
                Err(CloudError::conflict("AlreadyExists", why))
            }
            None => result,
        }
    }

    /// Deletes an object. It is no error if another process was faster.
    pub(super) async fn delete(&self, object: Object<'_>) -> CloudResult {
        match change("delete", self.cloud.delete(object)).await {
            Err(CloudError::NotFound(_)) => Ok(()),
            result => result,
        }
    }
}

/// Sends a request that changes something, if the lease allows it.
pub(super) async fn change(name: &str, request: impl Future<Output = CloudResult>) -> CloudResult {
    check_lease().await?;
    traced(name, request).await
}

/// Sends a request that changes nothing, so that its failure leaves no doubt.
pub(super) async fn read<T>(
    name: &str,
    request: impl Future<Output = CloudResult<T>>,
) -> CloudResult<T> {
    traced(name, request).await.map_err(|error| match error {
        CloudError::Unknown(source) => CloudError::Unreachable(source),
        error => error,
    })
}

async fn traced<T>(name: &str, request: impl Future<Output = CloudResult<T>>) -> CloudResult<T> {
    let started = Instant::now();
    let result = tokio::time::timeout(REQUEST_TIMEOUT, request)
        .await
        .unwrap_or_else(|_| {
            let why = format!(
                "\"{name}\" got no answer within {} s",
                REQUEST_TIMEOUT.as_secs()
            );
            Err(CloudError::Unknown(why.into()))
        });
    // Users share traces, and an error's message may name their account.
    tracing::debug!(target: TRACE_TARGET, request = name, duration = ?started.elapsed(), failed = result.is_err());
    result
}

#[async_trait]
impl Provider for CloudProvider {
    async fn cluster_claim(&self, cluster: &str) -> Result<Option<ClusterClaim>, ProviderError> {
        let Some(mut claim) = read("read claim", self.cloud.claim(cluster)).await? else {
            return Ok(None);
        };
        labels::decode(&mut claim);
        match (claim.get(labels::CLUSTER), claim.get(labels::UID)) {
            (Some(name), Some(uid)) if name == cluster => Ok(Some(ClusterClaim {
                uid: uid.as_str().into(),
            })),
            _ => {
                let why = format!(
                    "something that Kit did not create has the name that the cluster {cluster} needs; choose another name for the cluster"
                );
                Err(ProviderError::new("NameInUse", why).permanent())
            }
        }
    }

    async fn claim_cluster(
        &self,
        cluster: &str,
        uid: ClusterUid,
    ) -> Result<ClusterClaim, ProviderError> {
        let claim = labels::of_claim(cluster, &uid);
        *self.own_claim.lock() = Some(uid);
        let claim = labels::encode(claim, self.cloud.max_label_length());
        // The loser of a race may get any error, so only the next read shows the result.
        let result = as_operator(change(
            "create claim",
            self.cloud.create_claim(cluster, &claim),
        ))
        .await;
        match (self.cluster_claim(cluster).await?, result) {
            (Some(claim), _) => Ok(claim),
            (None, Err(error)) => Err(error.into()),
            (None, Ok(())) => Err(ProviderError::new(
                "",
                format!("the new claim of {cluster} is gone again"),
            )),
        }
    }

    async fn release_cluster(&self, cluster: &str, uid: &ClusterUid) -> Result<(), ProviderError> {
        match self.cluster_claim(cluster).await? {
            Some(claim) if claim.uid != *uid => {
                let why = format!(
                    "the name {cluster} now belongs to another cluster, {}",
                    claim.uid
                );
                Err(ProviderError::new("NameInUse", why))
            }
            Some(_) => Ok(as_operator(self.delete(Object::Claim(cluster, uid))).await?),
            None => Ok(()),
        }
    }

    async fn check_machines(
        &self,
        spec: &Spec,
        machines: &[MachineRequest],
    ) -> Result<(), (Address, String)> {
        for resource in &spec.resources {
            read("check resource", self.cloud.check_resource(resource, spec))
                .await
                .map_err(|error| (resource.address.clone(), error.to_string()))?;
        }

        let mut checked = BTreeSet::new();
        for request in machines.iter().filter(|it| checked.insert(&it.content)) {
            self.check_user_data(request, None)
                .map_err(|error| (request.address.clone(), error.to_string()))?;
            read("check machine", self.cloud.check_machine(&request.machine))
                .await
                .map_err(|error| (request.address.clone(), error.to_string()))?;
        }
        match read("check cluster", self.cloud.check_spec(spec, machines)).await {
            Ok(misfit) => misfit.map_or(Ok(()), Err),
            Err(error) => machines.first().map_or(Ok(()), |first| {
                Err((first.address.clone(), error.to_string()))
            }),
        }
    }

    async fn warnings(&self, spec: &Spec, committed: Option<&Spec>) -> Vec<String> {
        let mut warnings = self.cloud.warnings(spec, committed.is_none()).await;
        let lockout = |before: &Spec| crate::lockout_warning(before, spec);
        warnings.extend(committed.and_then(lockout));
        warnings
    }

    async fn differences(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
    ) -> Result<Vec<Difference>, ProviderError> {
        let current = |machine: CloudMachine| {
            let owner = machine
                .owner(uid)
                .filter(|owner| machine.has_run && spec.is_current(owner))?;
            (!matches!(
                machine.state,
                MachineState::ShuttingDown | MachineState::Terminated
            ))
            .then_some((owner.address, machine))
        };
        let machines = Vec::from_iter(
            self.machines_in(Scope::Cluster(uid))
                .await?
                .into_iter()
                .filter_map(current),
        );
        Ok(read(
            "compare settings",
            self.cloud.differences(uid, spec, &machines),
        )
        .await?)
    }

    async fn monthly_cost(
        &self,
        spec: &Spec,
    ) -> Result<Option<kit_model::MonthlyCost>, ProviderError> {
        Ok(read("read prices", self.cloud.monthly_cost(spec)).await?)
    }

    fn snapshots(&self) -> Option<&dyn Snapshots> {
        match self.cloud.tokens() {
            Some(cloud) => Some(cloud),
            None => self.cloud.snapshots().map(|_| self as _),
        }
    }

    fn remedy(&self, code: &str) -> Option<String> {
        self.cloud.remedy(code)
    }

    fn console(&self) -> Option<&dyn Console> {
        self.cloud.console()
    }

    fn permissions(&self) -> Option<&dyn Permissions> {
        self.cloud.permissions()
    }

    fn secret_store(&self) -> Option<&dyn SecretStore> {
        self.cloud.secret_store()
    }

    fn listing_pace(&self) -> kit_model::ListingPace {
        self.cloud.listing_pace()
    }

    fn set_shutdown_timeout(&self, timeout: Duration) {
        self.shutdowns.lock().timeout = timeout;
    }

    async fn list(&self, uid: &ClusterUid, ips: &[IpAddr]) -> Result<Inventory, ProviderError> {
        Ok(self.inventory(uid, ips).await?)
    }

    async fn send(&self, uid: &ClusterUid, call: &Call, admission: Admission<'_>) -> Outcome {
        let result = with_lease(admission, self.execute(uid, call)).await;
        result.unwrap_or_else(Outcome::from)
    }

    async fn remove_resource(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<(), ProviderError> {
        let machines = self.machines_in(Scope::Cluster(uid)).await?;
        if machines
            .iter()
            .any(|machine| machine.owner(uid).is_some() && !machine.state.is_terminal())
        {
            return Err(ProviderError::new(
                "InUse",
                format!("{address} still has machines"),
            ));
        }
        for (owner, resource) in self.resources(uid).await? {
            if owner.address == *address {
                as_operator(self.delete(Object::Resource(&resource))).await?;
            }
        }
        Ok(())
    }

    async fn remove_volume(
        &self,
        uid: &ClusterUid,
        volume: &VolumeId,
    ) -> Result<(), ProviderError> {
        let volume = self.volume(uid, volume).await?;
        Ok(as_operator(self.delete(Object::Volume(&volume))).await?)
    }
}
