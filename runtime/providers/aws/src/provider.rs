//! Implementation of `kit_model::Provider` for EC2.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use aws_smithy_runtime_api::client::http::{
    HttpClient, HttpConnector, HttpConnectorFuture, SharedHttpClient, SharedHttpConnector,
    http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::HttpRequest;
use aws_smithy_runtime_api::client::result::ConnectorError;
use kit_graph::{Instance, Secrets};
use kit_model::{
    Action, Address, Admission, Call, ClusterClaim, ClusterUid, Console, GuardedCall, Inventory,
    MachineId, MachineRequest, Outcome, Permissions, Provider, ProviderError, RevisionId,
    SecretStore, Snapshot, Snapshots, Spec, VolumeId,
};
use kit_system::clock::{Clock as _, SystemClock};
use parking_lot::Mutex;
use tokio::sync::{OnceCell, mpsc, oneshot};

use crate::adoption::{AdoptionInput, Adoptions};
use crate::connection::Connection;
use crate::errors::{self, Failure, failed, fatal, not_sent};
use crate::machines::{InstanceLaunch, check_user_data_size};
use crate::policy::{boundary_of, types_in};
use crate::references::text;
use crate::resources::ResourceCreation;
use crate::{account, tags, volumes};
use kit_provider::FirstManager;
use kit_provider::user_data::Program;

/// The provider type of this crate.
pub const PROVIDER: &str = "aws.Provider";

/// Time for which the cluster's claim is cached. It never changes while the cluster exists, and IAM
/// allows an account only a few calls a second.
const CLAIM_CACHE_TIME: Duration = Duration::from_secs(60);

/// The AWS account of one cluster, in one region.
#[derive(Debug)]
pub struct AwsProvider {
    cluster: String,
    region: String,
    /// The permissions boundary of the managers' role.
    boundary: Option<String>,
    connection: OnceCell<Connection>,
    /// The last claim that IAM returned, and when.
    cluster_claim: Mutex<Option<(String, ClusterClaim, Instant)>>,
    pub(crate) first_manager: FirstManager,
    /// Instance types of the first revision. The zone of a new subnet must offer them.
    instance_types: Mutex<BTreeSet<String>>,
    /// Path at which new machines fetch `kitc` from the managers. It ends with the SHA-256 of the
    /// program.
    pub(crate) kitc_path: Option<String>,
    /// The `kitc` for machines whose configuration names none, unless a manager has another.
    pub(crate) release: Option<Program>,
}

/// Reason why a provider's block does not describe an AWS account.
#[derive(Debug, thiserror::Error)]
pub enum InvalidProvider {
    /// It has this other type.
    #[error("expected provider {PROVIDER}, found {0}")]
    OtherKind(String),
    /// Its `region` is absent or empty.
    #[error("the provider has no region")]
    NoRegion,
}

impl AwsProvider {
    /// Creates the provider of `cluster` from its description in the file. Credentials and endpoint
    /// come from the same sources as those of the AWS CLI. Sends nothing.
    ///
    /// # Errors
    /// If a field of the provider is wrong.
    pub fn of(cluster: &str, provider: &Instance) -> Result<Self, InvalidProvider> {
        if provider.kind != PROVIDER {
            return Err(InvalidProvider::OtherKind(provider.kind.clone()));
        }
        let region = text(&provider.properties, "region").filter(|region| !region.is_empty());
        Ok(Self {
            cluster: cluster.to_owned(),
            region: region.ok_or(InvalidProvider::NoRegion)?.to_owned(),
            boundary: boundary_of(&provider.properties).map(str::to_owned),
            connection: OnceCell::new(),
            cluster_claim: Mutex::new(None),
            first_manager: FirstManager::default(),
            instance_types: Mutex::default(),
            kitc_path: None,
            release: None,
        })
    }

    /// Sets the first revision, which the first manager writes into the Swarm.
    pub fn set_first_revision(&self, revision: RevisionId, bytes: Arc<[u8]>) {
        self.first_manager.set_revision(revision, bytes);
    }

    /// Checks that existing resources match the file, and describes each for the operator. Changes
    /// nothing.
    ///
    /// # Errors
    /// If one differs from the file or belongs to a cluster, or EC2 does not answer.
    pub async fn check_adoptions(
        &self,
        uid: Option<&ClusterUid>,
        spec: &Spec,
        wanted: &Adoptions,
    ) -> Result<Vec<(Address, String)>, ProviderError> {
        let adopting = self.adopting(uid, spec, wanted).await?;
        let mut found = Vec::new();
        for (address, id) in wanted {
            found.push((address.clone(), adopting.observe(address, id).await?));
        }
        Ok(found)
    }

    /// Adopts existing resources: from now on they belong to the cluster. May be repeated.
    ///
    /// # Errors
    /// Those of [`AwsProvider::check_adoptions`], before anything is changed.
    pub async fn adopt(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        wanted: &Adoptions,
    ) -> Result<(), ProviderError> {
        self.check_adoptions(Some(uid), spec, wanted).await?;
        let adopting = self.adopting(Some(uid), spec, wanted).await?;
        for (address, id) in wanted {
            adopting.adopt(uid, address, id).await?;
        }
        Ok(())
    }

    async fn adopting<'a>(
        &'a self,
        uid: Option<&'a ClusterUid>,
        spec: &'a Spec,
        wanted: &'a Adoptions,
    ) -> Result<AdoptionInput<'a>, ProviderError> {
        let connection = self.connection().await;
        let resources = match uid {
            Some(uid) => connection.resources(uid).await?,
            None => Vec::new(),
        };
        let known: BTreeMap<Address, String> = resources
            .into_iter()
            .map(|resource| (resource.mark.address, resource.id))
            .collect();
        for (address, id) in wanted {
            if let Some(is) = known.get(address).filter(|is| *is != id) {
                return Err(failed(
                    "AlreadyExists",
                    format!("{address} already exists as {is}, so {id} cannot be adopted for it"),
                ));
            }
        }
        Ok(AdoptionInput {
            connection,
            uid,
            cluster: &self.cluster,
            spec,
            wanted,
            known,
        })
    }

    /// Sets the specification of a new cluster. A subnet without a `zone` is then created in a zone
    /// that offers its instance types.
    pub fn set_first_spec(&self, spec: &Spec) {
        *self.instance_types.lock() = types_in(spec);
    }

    /// Creates the policy and the instance profile of the managers' role, and stores the secrets
    /// for the first manager. May be repeated.
    ///
    /// # Errors
    /// If AWS refuses a request, or does not answer.
    pub async fn ensure_manager_role(&self, spec: &Spec) -> Result<(), ProviderError> {
        let connection = self.connection().await;
        connection.ensure_manager_role(spec).await?;
        match self.first_manager.secrets() {
            Some(secrets) => connection.put_secrets(&self.cluster, &secrets).await,
            None => Ok(()),
        }
    }

    fn remember(&self, cluster: &str, cluster_claim: Option<&ClusterClaim>) {
        let known = cluster_claim
            .map(|cluster_claim| (cluster.to_owned(), cluster_claim.clone(), Instant::now()));
        *self.cluster_claim.lock() = known;
    }

    fn remembered(&self, cluster: &str) -> Option<ClusterClaim> {
        let known = self.cluster_claim.lock();
        let (_, cluster_claim, _) = known
            .as_ref()
            .filter(|(of, _, at)| of == cluster && at.elapsed() < CLAIM_CACHE_TIME)?;
        Some(cluster_claim.clone())
    }

    pub(crate) async fn connection(&self) -> &Connection {
        self.connection
            .get_or_init(|| Connection::to(&self.region))
            .await
    }

    async fn execute(
        &self,
        uid: &ClusterUid,
        provider_call: &Call,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        let connection = self.connection().await;
        let (cluster, address) = (self.cluster.as_str(), &provider_call.address);
        match &provider_call.action {
            Action::CreateResource { .. }
            | Action::CreateVolume { .. }
            | Action::CreateMachine(_) => self.create(uid, provider_call, call).await,
            Action::TakeSnapshot {
                volume,
                since,
                keep,
            } => {
                connection
                    .take_snapshot(
                        (cluster, uid),
                        address,
                        volume,
                        *since,
                        *keep as usize,
                        call,
                    )
                    .await
            }
            Action::StartMachine { machine } => connection.start(machine, call).await,
            Action::RebootMachine { machine } => connection.reboot(machine, call).await,
            Action::TerminateMachine { machine } => connection.terminate(machine, call).await,
            // EC2 creates a machine with one request, so none is ever unfinished.
            Action::DiscardMachine { .. } => Ok(()),
            Action::AttachVolume { volume, machine } => {
                connection.attach(address, volume, machine, call).await
            }
            Action::ForceDetach { volume, machine } => {
                connection.force_detach(volume, machine, call).await
            }
            Action::MarkFormed { volume } => {
                connection.note(volume, tags::FORMED, "true", call).await
            }
            Action::ChangeVolume { volume, properties } => {
                connection.change_volume(volume, properties, call).await
            }
            Action::RetireVolume { volume } => {
                connection.note(volume, tags::RETIRED, "true", call).await
            }
            // Managers may set this tag, but may not delete tags.
            Action::ReturnVolume { volume } => {
                connection.note(volume, tags::RETIRED, "false", call).await
            }
            Action::ChangeTags { machines, tags } => {
                connection.change_tags(machines, tags, call).await
            }
            Action::RegisterTargets {
                load_balancer,
                machines,
            } => {
                connection
                    .set_targets(load_balancer, machines, true, call)
                    .await
            }
            Action::DeregisterTargets {
                load_balancer,
                machines,
            } => {
                connection
                    .set_targets(load_balancer, machines, false, call)
                    .await
            }
            Action::SetAvailability { .. }
            | Action::SetRole { .. }
            | Action::SetLabels { .. }
            | Action::RemoveNode { .. }
            | Action::ChangeService { .. } => {
                let why = format!(
                    "\"{}\" is a request for the Swarm, not for the provider",
                    provider_call.action.verb()
                );
                Err(fatal("NotTheProviders", why))
            }
        }
    }

    /// Creates a resource, a volume or a machine.
    async fn create(
        &self,
        uid: &ClusterUid,
        provider_call: &Call,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        let connection = self.connection().await;
        let cluster = self.cluster.as_str();
        match &provider_call.action {
            Action::CreateResource {
                address,
                instance,
                content,
                changes,
                token,
            } => {
                let instance_types = &self.instance_types.lock().clone();
                let creation = ResourceCreation {
                    connection,
                    cluster,
                    uid,
                    address,
                    kind: &instance.kind,
                    fields: &instance.properties,
                    content,
                    token,
                    instance_types,
                };
                creation.run(*changes, call).await
            }
            Action::CreateVolume {
                address,
                generation,
                properties,
                machine,
                ip,
                snapshot,
                token,
            } => {
                let subnets = connection
                    .subnets_for(cluster, uid, &machine.properties, *ip)
                    .await?;
                let zone = volumes::zone_of(address, &subnets);
                let tags =
                    volumes::ownership(cluster, uid, address, *generation, properties, token);
                connection
                    .create_volume(zone, properties, snapshot.as_ref(), token, tags, call)
                    .await
            }
            Action::CreateMachine(request) => {
                let revision = self.first_manager.revision_for(&request.boot);
                let release = self.release_for(&request.machine).await;
                let creation = InstanceLaunch {
                    connection,
                    cluster,
                    uid,
                    request,
                    authority: provider_call.authority,
                    revision: revision.as_deref(),
                    kitc_path: self.kitc_path.as_deref(),
                    release: release.as_ref(),
                };
                creation.run(call).await
            }
            other => unreachable!("\"{}\" creates nothing", other.verb()),
        }
    }
}

#[async_trait]
impl Provider for AwsProvider {
    async fn cluster_claim(&self, cluster: &str) -> Result<Option<ClusterClaim>, ProviderError> {
        if let Some(cluster_claim) = self.remembered(cluster) {
            return Ok(Some(cluster_claim));
        }
        let cluster_claim = self.connection().await.cluster_claim(cluster).await?;
        self.remember(cluster, cluster_claim.as_ref());
        Ok(cluster_claim)
    }

    async fn claim_cluster(
        &self,
        cluster: &str,
        uid: ClusterUid,
    ) -> Result<ClusterClaim, ProviderError> {
        let cluster_claim = self
            .connection()
            .await
            .claim_cluster(cluster, &uid, self.boundary.as_deref())
            .await?;
        // IAM may not show a new role for some seconds.
        self.remember(cluster, Some(&cluster_claim));
        Ok(cluster_claim)
    }

    async fn release_cluster(&self, cluster: &str, uid: &ClusterUid) -> Result<(), ProviderError> {
        self.remember(cluster, None);
        let connection = self.connection().await;
        // They exist only if the Swarm was never initialized. The operator of a cluster without
        // secrets has no right to delete them.
        let _ = connection.forget_secrets(cluster).await;
        connection.release_cluster(cluster, uid).await
    }

    async fn check_machines(
        &self,
        spec: &Spec,
        machines: &[MachineRequest],
    ) -> Result<(), (Address, String)> {
        for request in machines {
            check_user_data_size(request, None, self.release.as_ref())
                .map_err(|why| (request.address.clone(), why.to_string()))?;
        }
        let connection = self.connection().await;
        connection.check_offers(machines).await?;
        connection.check_zones(spec, machines).await?;
        connection.check_key_pairs(machines).await?;
        if machines.is_empty() {
            return Ok(());
        }
        connection.check_programs(spec).await?;
        connection.beyond_quota(spec).await.map_or(Ok(()), Err)
    }

    async fn warnings(&self, spec: &Spec, committed: Option<&Spec>) -> Vec<String> {
        if let Some(committed) = committed {
            return Vec::from_iter(kit_provider::lockout_warning(
                &committed.resources,
                &spec.resources,
            ));
        }
        let connection = self.connection().await;
        let mut warnings = Vec::from_iter(connection.permission_warning(spec).await);
        warnings.extend(account::firewall_warning(spec));
        if let Some(seed) = spec.seed() {
            warnings.extend(connection.program_warning(seed).await);
        }
        warnings
    }

    fn remedy(&self, code: &str) -> Option<&'static str> {
        errors::remedy(code)
    }

    fn console(&self) -> Option<&dyn Console> {
        Some(self)
    }

    fn snapshots(&self) -> Option<&dyn Snapshots> {
        Some(self)
    }

    fn permissions(&self) -> Option<&dyn Permissions> {
        Some(self)
    }

    fn secret_store(&self) -> Option<&dyn SecretStore> {
        Some(self)
    }

    async fn list(&self, uid: &ClusterUid, ips: &[IpAddr]) -> Result<Inventory, ProviderError> {
        let at = SystemClock.now();
        let connection = self.connection().await;
        let inventory = connection.list(uid, ips, at).await?;
        connection.known.learn(uid, &inventory);
        Ok(inventory)
    }

    async fn send(&self, uid: &ClusterUid, call: &Call, admission: Admission<'_>) -> Outcome {
        let result = self
            .execute(uid, call, &mut GuardedCall::by(admission))
            .await;
        result.err().unwrap_or(Outcome::Done)
    }

    async fn remove_resource(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<(), ProviderError> {
        self.connection().await.remove(uid, address).await
    }

    async fn remove_volume(
        &self,
        uid: &ClusterUid,
        volume: &VolumeId,
    ) -> Result<(), ProviderError> {
        self.connection().await.delete_volume(uid, volume).await
    }
}

#[async_trait]
impl Console for AwsProvider {
    async fn output(&self, machine: &MachineId) -> Result<String, ProviderError> {
        Ok(self.connection().await.console_output(machine).await?)
    }
}

#[async_trait]
impl Snapshots for AwsProvider {
    async fn snapshots_of(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<Vec<Snapshot>, ProviderError> {
        Ok(self.connection().await.snapshots(uid, address).await?)
    }
}

#[async_trait]
impl Permissions for AwsProvider {
    async fn update_permissions(&self, spec: &Spec) -> Result<Option<String>, ProviderError> {
        self.connection().await.update_iam_policy(spec).await
    }
}

#[async_trait]
impl SecretStore for AwsProvider {
    async fn secrets(&self, _uid: &ClusterUid) -> Result<Option<Secrets>, ProviderError> {
        self.connection().await.secrets(&self.cluster).await
    }

    async fn forget_secrets(&self, _uid: &ClusterUid) -> Result<(), ProviderError> {
        self.connection().await.forget_secrets(&self.cluster).await
    }
}

tokio::task_local! {
    /// Channel on which a request that changes something asks for admission.
    static ADMISSION: mpsc::UnboundedSender<oneshot::Sender<bool>>;
}

/// Sends a request once. The lease guard is asked after signing, right before the first byte.
///
/// # Errors
/// The outcome of the call. [`Outcome::Done`] if there was nothing to do.
pub(crate) fn sent<T, E: Into<Failure>>(
    call: &mut GuardedCall<'_>,
    sending: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = Result<T, Outcome>> {
    // The SDK's futures are large, and each `async fn` that took one would add a copy of it to the
    // stack.
    let sending = Box::pin(sending);
    async move {
        send_request(call, sending)
            .await?
            .map_err(Failure::into_outcome)
    }
}

/// Sends a request once, and returns the error of AWS.
///
/// # Errors
/// If it was not sent.
pub(crate) fn send_request<T, E: Into<Failure>>(
    call: &mut GuardedCall<'_>,
    sending: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = Result<Result<T, Failure>, Outcome>> {
    let sending = Box::pin(sending);
    async move {
        let (sender, mut requests) = mpsc::unbounded_channel::<oneshot::Sender<bool>>();
        let mut sending = pin!(ADMISSION.scope(sender, sending));
        let mut left = false;
        let mut refused = None;
        // The one request that changes something is sent only if the guard admits `call`.
        let answer = loop {
            tokio::select! {
                biased;
                Some(answer) = requests.recv() => {
                    let admitted = if left {
                        // One attempt: the caller decides about retries.
                        Err(Outcome::Unknown("the request was already sent once".to_owned()))
                    } else {
                        call.check_lease()
                    };
                    left |= admitted.is_ok();
                    // The request may have been cancelled.
                    let _ = answer.send(admitted.is_ok());
                    refused = admitted.err();
                }
                answer = &mut sending => break answer,
            }
        };
        match (refused, answer) {
            (Some(outcome), _) => Err(outcome),
            (None, answer) if left => Ok(answer.map_err(Into::into)),
            (None, Ok(_)) => Err(Outcome::Unknown(
                "got an answer to a request that was not sent".to_owned(),
            )),
            // For example without credentials: nothing was sent.
            (None, Err(error)) => Err(call.unsent(not_sent(error))),
        }
    }
}

/// Sends a request of an operator, which needs no lease. The outer error means that it was not
/// sent.
pub(crate) fn send_as_operator<T, E: Into<Failure>>(
    sending: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = Result<Result<T, Failure>, ProviderError>> {
    let sending = Box::pin(sending);
    async move {
        let answer = send_request(&mut GuardedCall::by(&|| Ok(())), sending).await;
        answer.map_err(|outcome| failed("NotSent", format!("{outcome:?}")))
    }
}

/// Sends a request once, and accepts that there was nothing to do.
///
/// # Errors
/// The outcome of the call.
pub(crate) fn done<T, E: Into<Failure>>(
    call: &mut GuardedCall<'_>,
    sending: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = Result<(), Outcome>> {
    let sending = Box::pin(sending);
    async move {
        match sent(call, sending).await {
            Ok(_) | Err(Outcome::Done) => Ok(()),
            Err(outcome) => Err(outcome),
        }
    }
}

/// Returns an HTTP client that asks the lease guard before each request that changes something.
pub(crate) fn guarded(http: SharedHttpClient) -> SharedHttpClient {
    http_client_fn(move |settings, components| {
        SharedHttpConnector::new(GuardedConnector(http.http_connector(settings, components)))
    })
}

/// Connector of a [`guarded`] client.
#[derive(Debug)]
struct GuardedConnector(SharedHttpConnector);

/// Error of a request that the guard did not admit.
#[derive(Debug, thiserror::Error)]
#[error("the request was not admitted")]
struct NotAdmitted;

impl HttpConnector for GuardedConnector {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        if request.body().bytes().is_some_and(only_reads) {
            return self.0.call(request);
        }
        let guard = ADMISSION.try_with(Clone::clone).ok();
        let connector = self.0.clone();
        HttpConnectorFuture::new(async move {
            let (answer, admitted) = oneshot::channel();
            let is_requested = guard.is_some_and(|guard| guard.send(answer).is_ok());
            if is_requested && admitted.await == Ok(true) {
                connector.call(request).await
            } else {
                Err(ConnectorError::user(NotAdmitted.into()))
            }
        })
    }
}

/// True if a request to EC2 or IAM only reads, or is a dry run. Its body begins with the action.
fn only_reads(body: &[u8]) -> bool {
    ["Describe", "Get", "List"]
        .iter()
        .any(|verb| body.starts_with(format!("Action={verb}").as_bytes()))
        || body
            .split(|byte| *byte == b'&')
            .any(|parameter| parameter == b"DryRun=true")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_read_actions_skip_the_guard() {
        assert!(only_reads(b"Action=DescribeInstances&Version=2016-11-15"));
        assert!(only_reads(b"Action=GetRole&Version=2010-05-08"));
        assert!(only_reads(b"Action=CreateVpc&DryRun=true"));
        for body in [
            "Action=RunInstances&X=Action=Describe&Y=DryRun=true",
            "Version=1&Action=DescribeInstances",
            "",
        ] {
            assert!(!only_reads(body.as_bytes()), "{body}");
        }
    }
}
