//! Observed state of a cluster, as an operator's process sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kit_controller::{
    MEMORY, PublishedState, PublishedStatus, STATUS, StateDirectory, SwarmFingerprint, memory_in,
    spec_of, status_in,
};
use kit_model::{
    Address, BlockedCondition, ClusterClaim, ClusterState, ClusterUid, Condition, EffectError,
    Inventory, IpNet, Leadership, LeaseHolder, Now, Spec, SwarmView, Versioned, overlap,
};
use kit_planner::{Specs, identify_nodes};
use kit_system::OperatorError;
use tokio::time::timeout;

use crate::reach::candidates;
use crate::remote_files::CopiedFiles;
use crate::{Operator, Reached, Route};

/// Observed state of a cluster. A source that did not answer has an error, and never counts as
/// empty.
#[derive(Debug, Clone)]
pub struct ClusterView {
    /// Start time of the observation.
    pub at: Now,
    /// The cluster's claim on its name.
    pub cluster_claim: Option<ClusterClaim>,
    /// The provider's inventory.
    pub inventory: Result<Inventory, OperatorError>,
    /// The manager that answered, or why none did.
    pub via: Result<Address, OperatorError>,
    /// The Swarm leader.
    pub leader: Option<Address>,
    /// The cluster state. None if no manager answers, or there is none yet.
    pub cluster_state: Option<Versioned<ClusterState>>,
    /// The Swarm's nodes.
    pub swarm: Result<SwarmView, EffectError>,
    /// The address pools of overlay networks, if the Swarm reports them.
    pub overlay_pools: Vec<IpNet>,
    /// The revisions in the cluster state that could be read.
    pub specs: Specs,
    /// The latest cluster state in a cache on this machine, with its specification. Only for
    /// display, while no manager answers.
    pub cached: Option<(Versioned<ClusterState>, Arc<Spec>)>,
    /// Status of the controllers.
    pub controllers: BTreeMap<Address, PublishedStatus>,
    /// Controllers that run on other machines.
    pub seen_elsewhere: BTreeSet<Address>,
    /// True if a controller may run whose status is not visible here.
    pub remote_controllers: bool,
    /// State that the lease holder keeps between reconciliations.
    pub memory: Option<PublishedState>,
}

impl ClusterView {
    /// Returns the specification of the committed revision.
    #[must_use]
    pub fn committed(&self) -> Option<&Arc<Spec>> {
        self.specs.get(&self.state()?.revision)
    }

    /// Returns the cluster state without its version.
    pub(crate) fn state(&self) -> Option<&ClusterState> {
        self.cluster_state.as_ref().map(|state| &state.value)
    }

    /// Returns the conditions that the leader's controller reports.
    pub(crate) fn leader_conditions(&self) -> &[BlockedCondition] {
        self.leader_status()
            .map_or(&[], |leader| &leader.status.blocked)
    }

    /// Returns the status of the leader's controller.
    pub(crate) fn leader_status(&self) -> Option<&PublishedStatus> {
        self.controllers.get(self.leader.as_ref()?)
    }

    /// Returns the error with which the leader fails to list machines. An operator's own listing
    /// may work, with other credentials and another route.
    pub(crate) fn leader_listing_error(&self) -> Option<String> {
        let mut blocked = self.leader_conditions().iter();
        let failed = blocked.find(|it| matches!(it.reason, Condition::ListingFailed { .. }))?;
        Some(format!("{}: {}", self.leader.as_ref()?, failed.reason))
    }

    /// Returns warnings that do not depend on a change of the revision.
    #[must_use]
    pub fn warnings(&self, spec: &Spec) -> Vec<String> {
        let of_services = self
            .swarm
            .iter()
            .flat_map(super::swarm_services::service_warnings);
        let own = self
            .drain_warning(spec)
            .into_iter()
            .chain(self.restore_warning());
        self.overlay_warnings(spec)
            .into_iter()
            .chain(own)
            .chain(of_services)
            .collect()
    }

    /// Returns a warning if a service has temporary settings that no controller will take back.
    fn restore_warning(&self) -> Option<String> {
        let services = self.swarm.as_ref().ok()?.workload.services();
        if !self.state()?.guard.pinning
            && let Some(service) = services.iter().find(|service| service.pin.is_some())
        {
            return Some(format!(
                "service {} still has the constraint of Kit's label `kit.pin`; deploying its stack removes it",
                service.name
            ));
        }
        let service = services.iter().find(|service| service.leaving.is_some())?;
        (!self.state()?.guard.moving).then(|| {
            format!(
                "service {} has temporary settings from `kitc drain` or `kitc rebalance`; if that has ended early, run it again",
                service.name
            )
        })
    }

    /// Returns a warning if operators have drained all nodes that `spec` keeps.
    fn drain_warning(&self, spec: &Spec) -> Option<String> {
        let (nodes, state) = (&self.swarm.as_ref().ok()?.nodes, self.state()?);
        let drained = nodes
            .iter()
            .filter(|node| node.availability == kit_model::Availability::Drain);
        let drained: BTreeSet<&Address> =
            drained.filter_map(|node| node.address.as_ref()).collect();
        let is_drained =
            |address: &Address| drained.contains(address) && state.intent(address).is_none();
        let groups = spec.groups.values();
        let mut addresses = groups.flat_map(kit_model::GroupSpec::active_nodes);
        let first = addresses.next().filter(is_drained)?;
        addresses.all(|it| is_drained(&it)).then(|| {
            format!("all remaining nodes are drained, such as {first}, so no service can run")
        })
    }

    fn overlay_warnings(&self, spec: &Spec) -> Vec<String> {
        let Some(network) = spec.network() else {
            return Vec::new();
        };
        let overlapping = self
            .overlay_pools
            .iter()
            .filter(|pool| overlap(pool, &network));
        let warning = |pool: &IpNet| {
            format!(
                "overlay networks use addresses of {pool}, which overlaps the machines' network {network}: containers cannot reach \
                 machines at these addresses. Create overlay networks with a subnet outside of {network}: \
                 `docker network create --driver overlay --subnet SUBNET NAME`"
            )
        };
        overlapping.map(warning).collect()
    }
}

impl Operator {
    /// Observes the cluster. `spec` has the managers if nothing is committed yet.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn view(&self, spec: Option<&Spec>) -> Result<ClusterView, OperatorError> {
        let at = self.connection.clock_now();
        let pace = self.provider().listing_pace().for_display();
        let (cluster_claim, recent) = match self.listing.recent(pace, at) {
            Some((cluster_claim, inventory)) => (Some(cluster_claim), Some(inventory)),
            None => (self.cluster_claim().await?, None),
        };
        let Some(claimed) = &cluster_claim else {
            return Ok(self.view_of_unclaimed(at));
        };
        // The cluster state before the machines, as in a controller.
        let first = match (spec, recent) {
            (Some(_), _) => None,
            (None, None) => self.list(&claimed.uid, None).await.ok().map(Arc::new),
            (None, recent) => recent,
        };
        let candidates = self.candidates(&claimed.uid, spec, first.as_deref()).await;
        let reached = self.reach_any_manager(&candidates).await;
        let mut specs = Specs::new();
        let mut swarm = Err(reached
            .as_ref()
            .err()
            .map(|error| error.in_one_line())
            .unwrap_or_default()
            .into());
        let (mut cluster_state, mut leader) = (None, None);
        let mut overlay_pools = Vec::new();
        if let Ok(reached) = &reached {
            cluster_state.clone_from(&reached.cluster_state);
            leader.clone_from(&reached.leader);
            if let Some(cluster_state) = &cluster_state {
                specs = self.read_specs(reached, &cluster_state.value).await;
            }
            swarm = timeout(self.time_limit(), reached.context.swarm.nodes_with_tasks())
                .await
                .unwrap_or_else(|_| Err(EffectError::new("the Swarm did not answer in time")));
            let pools = timeout(self.time_limit(), reached.context.swarm.overlay_pools()).await;
            overlay_pools = pools.ok().and_then(Result::ok).unwrap_or_default();
        }
        let committed = cluster_state
            .as_ref()
            .and_then(|cluster_state| specs.get(&cluster_state.value.revision))
            .map(Arc::as_ref);
        let fingerprint = (cluster_state.as_ref().zip(swarm.as_ref().ok()))
            .map(|(state, swarm)| SwarmFingerprint::new(&claimed.uid, state.version, swarm));
        let request = self.list(&claimed.uid, committed.or(spec));
        let inventory = self.listing.list((pace, at), fingerprint, request).await;
        let inventory = inventory.map(Arc::unwrap_or_clone);
        if let (Ok(nodes), Ok(inventory)) = (&mut swarm, &inventory) {
            *nodes = identify_nodes(nodes, inventory);
        }
        let mut controllers = self.local_statuses();
        let (remote, memories) = self.remote_statuses(&candidates, leader.as_ref()).await;
        let seen_elsewhere = remote.keys().cloned().collect();
        controllers.extend(remote);
        if let (Ok(swarm), Some(published)) = (
            &mut swarm,
            leader.as_ref().and_then(|leader| controllers.get(leader)),
        ) {
            swarm.services.clone_from(&published.status.services);
        }
        let cached = if cluster_state.is_none() {
            self.cached(&claimed.uid).await
        } else {
            None
        };
        let holder = cluster_state
            .as_ref()
            .and_then(|cluster_state| cluster_state.value.holder.as_ref());
        let memory = holder.and_then(|holder| self.memory_of(holder, memories));
        Ok(ClusterView {
            at,
            cluster_claim,
            inventory,
            via: reached.map(|reached| reached.via),
            leader,
            cluster_state,
            swarm,
            overlay_pools,
            specs,
            cached,
            controllers,
            seen_elsewhere,
            remote_controllers: self.route() != Route::Simulated,
            memory,
        })
    }

    fn view_of_unclaimed(&self, at: Now) -> ClusterView {
        let why = format!("cluster {} does not exist", self.cluster());
        let no_manager = OperatorError::new(kit_system::codes::NOT_FORMED, why.clone());
        ClusterView {
            at,
            cluster_claim: None,
            inventory: Ok(Inventory {
                complete: true,
                at,
                ..Inventory::default()
            }),
            via: Err(no_manager),
            leader: None,
            cluster_state: None,
            swarm: Err(why.into()),
            overlay_pools: Vec::new(),
            specs: Specs::new(),
            cached: None,
            controllers: BTreeMap::new(),
            seen_elsewhere: BTreeSet::new(),
            remote_controllers: false,
            memory: None,
        }
    }

    /// Reads the revisions that `cluster_state` refers to. Skips those that cannot be read.
    async fn read_specs(&self, reached: &Reached, cluster_state: &ClusterState) -> Specs {
        let mut specs = Specs::new();
        for revision in cluster_state.revisions() {
            if specs.get(revision).is_none()
                && let Ok(Ok(bytes)) =
                    timeout(self.time_limit(), reached.store().revision(revision)).await
                && let Ok(spec) = spec_of(&bytes, revision)
            {
                specs.insert(Arc::new(spec));
            }
        }
        specs.scaled(cluster_state)
    }

    fn local_statuses(&self) -> BTreeMap<Address, PublishedStatus> {
        // All controllers that ever ran here: one of a simulated machine continues when that is
        // gone.
        self.member_directories()
            .filter_map(|directory| status_in(&directory).ok()?)
            .map(|published| (published.controller.clone(), published))
            .collect()
    }

    /// Copies the status and the planner's state of controllers on other machines.
    async fn remote_statuses(
        &self,
        candidates: &[Address],
        leader: Option<&Address>,
    ) -> (BTreeMap<Address, PublishedStatus>, Vec<PublishedState>) {
        let mut controllers = BTreeMap::new();
        let mut memories = Vec::new();
        if self.route().reaches_other_machines()
            && let Ok(copies) = CopiedFiles::create()
        {
            let through = self.connection.manager();
            // Only the leader knows why a change waits. With `--via`, there may be no way to it.
            let found_leader = leader.filter(|_| self.connection.found_login().is_some());
            let reachable: BTreeSet<&Address> = through.into_iter().chain(found_leader).collect();
            let reachable: Vec<Address> = reachable.into_iter().cloned().collect();
            let members = if through.is_some() {
                &reachable
            } else {
                candidates
            };
            // The times in this state are those of the machine's boot clock, which differs from
            // that of this machine.
            let files: &[&str] = if through.is_some() {
                &[STATUS]
            } else {
                &[STATUS, MEMORY]
            };
            // The report shows which controllers have no status.
            let _ = self.bring(&copies, members, files).await;
            for member in members {
                if let Ok(Some(published)) = status_in(&copies.of(member)) {
                    controllers.insert(member.clone(), published);
                }
                memories.extend(memory_in(&copies.of(member)).ok().flatten());
            }
        }
        (controllers, memories)
    }

    /// Returns the planner's state that the lease holder has published since its last boot.
    fn memory_of(
        &self,
        holder: &LeaseHolder,
        remote: Vec<PublishedState>,
    ) -> Option<PublishedState> {
        let here = || {
            memory_in(&self.connection.member_directory(&holder.member))
                .ok()
                .flatten()
        };
        remote
            .into_iter()
            .find(|memory| memory.controller == holder.member)
            .or_else(here)
            .filter(|memory| memory.boot_id == holder.boot_id)
    }

    /// Returns the members that may be managers. Without `spec` and machines, those of the last
    /// committed revision that this machine knows.
    pub(crate) async fn candidates(
        &self,
        uid: &ClusterUid,
        spec: Option<&Spec>,
        inventory: Option<&Inventory>,
    ) -> Vec<Address> {
        let listed = candidates(spec, inventory);
        if !listed.is_empty() || spec.is_some() {
            return listed;
        }
        let cached = self.cached(uid).await;
        candidates(cached.as_ref().map(|(_, spec)| &**spec), None)
    }

    /// True if the cached cluster state changed within `time`.
    pub(crate) fn state_changed_within(&self, time: Duration) -> bool {
        let changed = self.cache_directories().filter_map(|path| {
            path.join("head.json")
                .metadata()
                .ok()?
                .modified()
                .ok()?
                .elapsed()
                .ok()
        });
        changed.min().is_some_and(|age| age < time)
    }

    /// Returns the latest cluster state in the caches on this machine, with its specification.
    pub(crate) async fn cached(
        &self,
        uid: &ClusterUid,
    ) -> Option<(Versioned<ClusterState>, Arc<Spec>)> {
        let (cluster_state, bytes) = self.cached_revision(uid).await?;
        let spec = Arc::new(spec_of(&bytes, &cluster_state.value.revision).ok()?)
            .scaled(&cluster_state.value);
        Some((cluster_state, spec))
    }

    /// Returns the latest cluster state in the caches of controllers and operators on this machine,
    /// and of the managers on hosts, with its revision.
    pub(crate) async fn cached_revision(
        &self,
        uid: &ClusterUid,
    ) -> Option<(Versioned<ClusterState>, Arc<[u8]>)> {
        // Another operator may have committed since this machine has.
        let copies = self.copy_caches_of_hosts().await;
        let caches = self.caches(copies.as_ref());
        let cluster_state = caches
            .iter()
            .filter_map(StateDirectory::cached_state)
            // The name may have belonged to another cluster before.
            .filter(|cluster_state| cluster_state.value.uid == *uid)
            .max_by_key(|cluster_state| cluster_state.version)?;
        let bytes = read_revision(&caches, &cluster_state.value.revision).await?;
        Some((cluster_state, bytes))
    }

    /// Returns the caches of controllers and operators on this machine, and those in `copies`.
    fn caches(&self, copies: Option<&CopiedFiles>) -> Vec<StateDirectory> {
        // Opening a missing directory would create it.
        let places = self
            .cache_directories()
            .chain(copies.into_iter().flat_map(CopiedFiles::directories))
            .filter(|path| path.join("head.json").exists());
        places
            .filter_map(|path| StateDirectory::open(path).ok())
            .collect()
    }

    /// Returns a former revision, if the cached cluster state shows that managers of it are being
    /// removed and may still vote.
    pub(crate) async fn revision_with_removed_voters(&self) -> Option<Arc<Spec>> {
        let uid = self.cluster_claim().await.ok()??.uid;
        let (cached, committed) = self.cached(&uid).await?;
        let cluster_state = cached.value;
        let mut specs = Specs::from_iter([Arc::clone(&committed)]);
        let former_revisions = specs.missing(&cluster_state);
        if former_revisions.is_empty() {
            return None;
        }
        let copies = self.copy_caches_of_hosts().await;
        let caches = self.caches(copies.as_ref());
        for revision in &former_revisions {
            let bytes = read_revision(&caches, revision).await;
            if let Some(spec) = bytes.and_then(|bytes| spec_of(&bytes, revision).ok()) {
                specs.insert(Arc::new(spec));
            }
        }
        let inventory = self.list(&uid, Some(&committed)).await.ok()?;
        specs.with_removed_voters(&cluster_state, &inventory, None)
    }

    /// Returns the managers of the last committed revision that this machine knows.
    pub async fn committed_managers(&self) -> Vec<Address> {
        let Ok(Some(cluster_claim)) = self.cluster_claim().await else {
            return Vec::new();
        };
        let committed = self.cached(&cluster_claim.uid).await.map(|(_, spec)| spec);
        candidates(committed.as_deref(), None)
    }

    /// Returns the directories of controllers on this machine.
    fn member_directories(&self) -> impl Iterator<Item = PathBuf> {
        let members = std::fs::read_dir(self.connection.directory().join("members"));
        members
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
    }

    /// Returns the directories that may have a copy of the cluster state.
    fn cache_directories(&self) -> impl Iterator<Item = PathBuf> {
        self.member_directories().chain([self.own_cache()])
    }

    /// Returns the directory in which operators on this machine cache the cluster state.
    fn own_cache(&self) -> PathBuf {
        self.connection.directory().join("operator")
    }

    /// Caches a cluster state, and its revision if available, for display while no manager answers.
    /// Errors are ignored.
    pub async fn remember(&self, cluster_state: &Versioned<ClusterState>, revision: Option<&[u8]>) {
        let Ok(state) = StateDirectory::open(self.own_cache()) else {
            return;
        };
        let _ = state.cache_state(cluster_state);
        if let Some(bytes) = revision {
            let _ = state
                .revisions()
                .put_revision(&cluster_state.value.revision, bytes)
                .await;
        }
        let _ = state
            .revisions()
            .prune_unnamed(cluster_state.value.revisions());
    }

    /// Returns the leadership that the Docker Engine of `member` reports.
    pub async fn leadership_at(&self, member: &Address) -> Leadership {
        let context = self.connection.context_of(member);
        timeout(self.time_limit(), context.detector.observe())
            .await
            .unwrap_or_else(|_| Leadership::Unknown("no answer in time".to_owned()))
    }
}

/// Returns a revision from the first cache that has it.
async fn read_revision(
    caches: &[StateDirectory],
    revision: &kit_model::RevisionId,
) -> Option<Arc<[u8]>> {
    for cache in caches {
        if let Ok(bytes) = cache.revisions().revision(revision).await {
            return Some(bytes);
        }
    }
    None
}
