//! Observed state of a cluster, as an operator's process sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use itertools::chain;
use kit_controller::{MEMORY, PublishedState, STATUS, SwarmFingerprint, status_in};
use kit_model::{
    Address, BlockedCondition, ClusterClaim, ClusterState, Condition, EffectError, Inventory,
    IpNet, Now, OperationKind, RevisionId, Spec, SwarmView, Versioned, Wording,
};
use kit_planner::{ReconcileState, Specs, Status, identify_nodes};
use kit_system::{OperatorError, ResultExt as _, codes};

use crate::connection::reach::{ManagerApi, Reached};
use crate::{ControllerReport, Operator, Result, Route};

/// Observed state of a cluster. A source that did not answer has an error, and never counts as
/// empty.
#[derive(Clone)]
pub struct ClusterView {
    /// Start time of the observation.
    pub at: Now,
    /// The words of the cluster's platform.
    pub wording: Wording,
    /// The cluster's claim on its name.
    pub cluster_claim: Option<ClusterClaim>,
    /// The provider's inventory.
    pub inventory: Result<Inventory>,
    /// The manager that answered, or why none did.
    pub via: Result<Address>,
    /// Its Docker Engine.
    pub(crate) engine: Option<Arc<dyn ManagerApi>>,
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
    pub cached: Option<(ClusterState, Arc<Spec>)>,
    /// Status of the controllers.
    pub controllers: BTreeMap<Address, ControllerReport>,
    /// True if a controller may run whose status is not visible here.
    pub remote_controllers: bool,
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

    /// Returns the cluster state, or that in the cache if no manager answers.
    pub(crate) fn last_state(&self) -> Option<&ClusterState> {
        self.state().or_else(|| Some(&self.cached.as_ref()?.0))
    }

    /// Returns the committed revision, or that in the cache if no manager answers.
    #[must_use]
    pub fn last_spec(&self) -> Option<&Arc<Spec>> {
        self.committed().or_else(|| Some(&self.cached.as_ref()?.1))
    }

    /// Returns the open operation of a member or slot in [`Self::last_state`].
    pub(crate) fn operation_of(&self, address: &Address) -> Option<OperationKind> {
        Some(self.last_state()?.intent(address)?.kind)
    }

    /// Returns the inventory for a command that cannot continue without it.
    pub(crate) fn require_inventory(&self) -> Result<&Inventory> {
        self.inventory
            .as_ref()
            .map_err(Clone::clone)
            .with_code(codes::PROVIDER_FAILED)
    }

    /// Returns the Swarm for a command that cannot continue without it.
    pub(crate) fn require_swarm(&self) -> Result<&SwarmView> {
        self.swarm
            .as_ref()
            .map_err(Clone::clone)
            .with_code(codes::NO_MANAGER_ANSWERS)
    }

    /// The same for its services.
    pub(crate) fn require_services(&self) -> Result<&[kit_model::SwarmService]> {
        match &self.require_swarm()?.workload {
            kit_model::Workload::Unreadable(why) => Err(OperatorError::new(
                codes::NO_MANAGER_ANSWERS,
                format!("cannot read the services: {why}"),
            )),
            workload => Ok(workload.services()),
        }
    }

    /// Returns the conditions that the leader's controller reports.
    pub(crate) fn leader_conditions(&self) -> &[BlockedCondition] {
        self.leader_status().map_or(&[], |status| &status.blocked)
    }

    /// Returns the status of the leader's controller.
    pub(crate) fn leader_status(&self) -> Option<&Status> {
        Some(&self.controllers.get(self.leader.as_ref()?)?.status)
    }

    /// Returns the status of the leader's controller if that has planned for `revision`.
    pub(crate) fn leader_plan(&self, revision: &RevisionId) -> Option<&Status> {
        self.leader_status()
            .filter(|status| status.revision.as_ref() == Some(revision))
    }

    /// Returns the error with which the leader fails to list machines. An operator's own listing
    /// may work, with other credentials and another route.
    pub(crate) fn leader_listing_error(&self) -> Option<String> {
        let mut blocked = self.leader_conditions().iter();
        let failed =
            blocked.find(|blocked| matches!(blocked.reason, Condition::ListingFailed { .. }))?;
        Some(format!(
            "{}: {}",
            self.leader.as_ref()?,
            failed.reason.message_in(self.wording)
        ))
    }
}

impl Operator {
    /// Observes the cluster. `spec` has the managers if nothing is committed yet.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn view(&self, spec: Option<&Spec>) -> Result<ClusterView> {
        let at = self.now();
        let pace = self.provider().listing_pace().for_display();
        let (cluster_claim, recent) = match self.listing.recent(pace, at) {
            Some((cluster_claim, inventory)) => (Some(cluster_claim), Some(inventory)),
            None => (self.cluster_claim().await?, None),
        };
        let mut view = self.view_of_unclaimed(at);
        let Some(claimed) = &cluster_claim else {
            return Ok(view);
        };
        // The cluster state before the machines, as in a controller.
        let first = match (spec, recent) {
            (Some(_), _) => None,
            (None, None) => self.list(&claimed.uid, None).await.ok().map(Arc::new),
            (None, recent) => recent,
        };
        let (candidates, reached) = self.search(spec, first.as_deref()).await;
        match &reached {
            Ok(reached) => self.read_swarm(reached, &mut view).await,
            Err(error) => view.swarm = Err(error.in_one_line().into()),
        }
        view.via = reached.map(|reached| reached.via);
        let fingerprint = (view.cluster_state.as_ref().zip(view.swarm.as_ref().ok()))
            .map(|(state, swarm)| SwarmFingerprint::new(&claimed.uid, state.version, swarm));
        let request = self.list(&claimed.uid, view.committed().map(Arc::as_ref).or(spec));
        let inventory = self.listing.list((pace, at), fingerprint, request).await;
        view.inventory = inventory.map(Arc::unwrap_or_clone);
        if let (Ok(nodes), Ok(inventory)) = (&mut view.swarm, &view.inventory) {
            *nodes = identify_nodes(nodes, inventory);
        }
        self.read_controllers(&candidates, &mut view).await;
        if view.cluster_state.is_none() {
            view.cached = self.cached(&claimed.uid).await;
        }
        view.cluster_claim = cluster_claim;
        Ok(view)
    }

    /// Returns the cluster state of a view, for a command that cannot continue without it.
    pub(crate) fn require_state<'v>(&self, view: &'v ClusterView) -> Result<&'v ClusterState> {
        view.state().ok_or_else(|| self.not_formed())
    }

    fn view_of_unclaimed(&self, at: Now) -> ClusterView {
        let why = format!("cluster {} does not exist", self.cluster());
        let no_manager = OperatorError::new(codes::NOT_FORMED, why.clone());
        ClusterView {
            at,
            cluster_claim: None,
            inventory: Ok(Inventory {
                complete: true,
                self_reported: self.has_hosts(),
                at,
                ..Inventory::default()
            }),
            via: Err(no_manager),
            leader: None,
            cluster_state: None,
            swarm: Err(why.into()),
            overlay_pools: Vec::new(),
            specs: Specs::default(),
            cached: None,
            controllers: BTreeMap::new(),

            remote_controllers: false,
            engine: None,
            wording: self.wording(),
        }
    }

    /// Adds what the manager knows.
    async fn read_swarm(&self, reached: &Reached, view: &mut ClusterView) {
        view.engine = Some(Arc::clone(&reached.engine));
        view.leader.clone_from(&reached.leader);
        view.cluster_state.clone_from(&reached.cluster_state);
        let (specs, swarm, pools) = tokio::join!(
            self.read_specs(reached),
            self.in_time(reached.engine.nodes_with_tasks()),
            self.in_time(reached.engine.overlay_pools())
        );
        (view.specs, view.swarm, view.overlay_pools) = (specs, swarm, pools.unwrap_or_default());
    }

    /// Returns the revisions of the cluster state that can be read. Each view reads the committed one
    /// again, to notice a damaged copy.
    async fn read_specs(&self, reached: &Reached) -> Specs {
        let Some(Versioned { value: state, .. }) = &reached.cluster_state else {
            return Specs::default();
        };
        let (known, mut specs) = (self.specs.lock().clone(), Specs::default());
        for revision in BTreeSet::from_iter(state.revisions()) {
            if let Some(spec) = known.get(revision).filter(|_| *revision != state.revision) {
                specs.insert(Arc::clone(spec));
            } else if let Ok(stored) = self.revision_at(&*reached.engine, revision).await {
                specs.insert(stored.spec);
            }
        }
        self.specs.lock().clone_from(&specs);
        specs.scaled(state)
    }

    /// Adds the status of the controllers on this machine, and of those that it reaches.
    async fn read_controllers(&self, candidates: &[Address], view: &mut ClusterView) {
        let mut add = |published, is_remote| {
            let controller = ControllerReport::new(published, is_remote, view.at.wall);
            view.controllers
                .insert(controller.member.clone(), controller);
        };
        // All controllers that ever ran here: one of a simulated machine continues when that is
        // gone.
        for directory in self.member_directories() {
            if let Ok(Some(published)) = status_in(&directory) {
                add(published, false);
            }
        }
        // Only the leader knows why a change waits. With `--via`, there may be no way to it.
        let found_leader = self.found_login().and(view.leader.as_ref());
        let remote = match self.route() {
            Route::Direct => candidates.iter().collect(),
            Route::ThroughManager => chain(self.manager(), found_leader).collect(),
            _ => BTreeSet::new(),
        };
        for member in remote {
            if let Some(published) = self.controller_json(member, STATUS).await {
                add(published, true);
            }
        }
        view.remote_controllers = self.route() != Route::Simulated;
        let ensembles = view.leader_status().map(|status| status.ensembles.clone());
        if let (Ok(swarm), Some(ensembles)) = (&mut view.swarm, ensembles) {
            swarm.ensembles = ensembles;
        }
    }

    /// Returns the planner's state that the lease holder has published since its last boot.
    pub(crate) async fn leader_memory(&self, state: &ClusterState) -> Option<ReconcileState> {
        // Its times are those of the machine's boot clock, which differs from that of this machine.
        let holder = state
            .holder
            .as_ref()
            .filter(|_| self.route() != Route::ThroughManager)?;
        let published: PublishedState = self.controller_json(&holder.member, MEMORY).await?;
        (published.boot_id == holder.boot_id).then_some(published.memory)
    }
}
