//! Preview of a commit: all changes, and the first steps that the leader's controller would take
//! now. Changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use itertools::Itertools as _;
use kit_graph::{Explained, Graph, Moves, OriginKind, Value};
use kit_model::{
    Address, BootId, ClusterState, ClusterUid, Condition, ControllerIdentity, Inventory,
    MonthlyCost, Now, Plan, RevisionId, Spec, SwarmView,
};
use kit_planner::{ChangeRefused, Move, ReconcileState, RetryTracker, Specs};
use kit_provider::Revision;
use kit_system::{OperatorError, ResultExt as _, codes};
use serde::Serialize;
use tokio::time::timeout;

use crate::apply::refused;
use crate::changes::{PlannedChange, changes};
use crate::condition::{ConditionGroup, ConditionReport, grouped};
use crate::review::Review;
use crate::versions::NeededFormat;
use crate::view::ClusterView;
use crate::{Operator, Route};

/// Result of a dry run.
#[derive(Debug, Clone, Serialize)]
pub struct DryRun {
    /// The cluster's name.
    pub cluster: String,
    /// True once the Swarm was initialized.
    pub formed: bool,
    /// True if the cluster was destroyed, and would start again on the volumes that were kept.
    pub restarts: bool,
    /// The committed revision. A commit of this plan fails if it has changed.
    pub base: Option<RevisionId>,
    /// The planned revision.
    pub revision: RevisionId,
    /// Why the cluster is paused. The planned steps then begin after `kitc resume`.
    pub paused: Option<String>,
    /// Changed values, including parameters that were set before and are no longer set.
    pub values: Vec<ChangedValue>,
    /// New addresses. They change no machine.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<Move>,
    /// Declarations that would keep what the plan deletes and creates under another address.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_moves: Vec<Move>,
    /// Current addresses, also of what the plan deletes.
    #[serde(skip)]
    addresses: Moves,
    /// All changes, in order of address.
    pub changes: Vec<PlannedChange>,
    /// First steps.
    pub steps: Vec<PlannedStep>,
    /// Why changes are pending.
    pub conditions: Vec<ConditionReport>,
    /// Effects on the quorum, the services and their data.
    #[serde(flatten)]
    pub review: Review,
    /// Cost of the declared machines, volumes and resources, if the provider has prices.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub monthly_cost: Option<CostForecast>,
    /// Warnings that require no action.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Why the commit would be refused.
    pub refused: Option<Refusal>,
}

/// Monthly cost before and after a commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CostForecast {
    /// Cost of the committed revision. None for a cluster that does not run.
    pub before: Option<MonthlyCost>,
    /// Cost of the planned revision.
    pub after: MonthlyCost,
}

/// A value that differs between the committed revision and the planned one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ChangedValue {
    /// Address of the value, such as `workers.count`.
    pub address: String,
    /// Committed value. None for a new one.
    pub before: Option<Value>,
    /// Planned value. None for a removed one.
    pub after: Option<Value>,
    /// Parameter that set the committed value, if it is no longer set.
    #[serde(rename = "not_given")]
    pub unset_parameter: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PlannedStep {
    /// Member, slot or resource.
    pub address: Address,
    pub action: String,
    pub why: String,
}

/// Why a commit of the planned revision would be refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Refusal {
    /// Error code (`kitc explain`).
    pub code: &'static str,
    pub why: String,
    /// The suggested fix.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub help: Option<String>,
}

impl Refusal {
    /// Returns the refusal for an error. With `missing_moves`, these are the remedy.
    pub(crate) fn new(error: OperatorError, missing_moves: &[Move]) -> Self {
        match missing_moves {
            [] => error.into(),
            _ => error
                .with_help("add the `moved` lines above to the file")
                .into(),
        }
    }
}

impl From<OperatorError> for Refusal {
    fn from(error: OperatorError) -> Self {
        Self {
            code: error.code,
            why: error.message,
            help: error.help,
        }
    }
}

/// Returns a warning for each load balancer that `new` removes. Its cost is not in that of `new`.
fn costs_that_stay(committed: &Spec, new: &Spec) -> Vec<String> {
    let is_in_file = |address| new.resources.iter().any(|it| it.address == address);
    let resources = committed.resources.iter();
    let removed = resources.filter(|it| it.is_load_balancer() && !is_in_file(it.address.clone()));
    let remedy = "until you delete it at the provider, or destroy the cluster";
    Vec::from_iter(removed.map(|it| {
        format!(
            "{} stays, and costs money in addition, {remedy}",
            it.address
        )
    }))
}

/// Plans the creation of a cluster, before any request was sent.
fn from_nothing(new: &Revision, uid: &ClusterUid, inventory: &Inventory) -> Plan {
    kit_planner::bootstrap(
        &new.spec,
        uid,
        inventory,
        &mut RetryTracker::default(),
        Now::default(),
    )
}

impl DryRun {
    /// Returns the plan for a cluster that does not exist yet.
    #[must_use]
    pub fn of_nothing(new: &Revision) -> Self {
        Self::of_unclaimed(new, false).at_current_addresses()
    }

    /// Returns the plan with the addresses of the file.
    pub(crate) fn at_current_addresses(mut self) -> Self {
        let moves = &std::mem::take(&mut self.addresses);
        if moves.is_empty() {
            return self;
        }
        let changes = self
            .changes
            .iter_mut()
            .map(|it| (&mut it.address, &mut it.why));
        let steps = self
            .steps
            .iter_mut()
            .map(|it| (&mut it.address, &mut it.why));
        for (address, why) in changes.chain(steps) {
            (*address, *why) = (address.current(moves), moves.in_text(why));
        }
        self.review.forecast.use_current_addresses(moves);
        for condition in &mut self.conditions {
            condition.use_current_addresses(moves);
        }
        let refusal = self.refused.iter_mut().map(|refusal| &mut refusal.why);
        for text in self.warnings.iter_mut().chain(refusal) {
            *text = moves.in_text(text);
        }
        self
    }

    fn of_unclaimed(new: &Revision, has_hosts: bool) -> Self {
        let nothing = Inventory {
            complete: true,
            ..Inventory::default()
        };
        // The name is not claimed yet. The plan does not depend on the cluster's ID.
        let plan = from_nothing(new, &ClusterUid::from("unclaimed"), &nothing);
        dry_run_of(new, None, None, &nothing, plan, has_hosts)
    }

    /// Why changes are pending, one entry for each cause.
    #[must_use]
    pub fn causes(&self) -> Vec<ConditionGroup> {
        grouped(self.conditions.iter())
    }

    /// True if there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let has_work = !self.changes.is_empty() || !self.steps.is_empty();
        !has_work && self.moves.is_empty() && self.refused.is_none()
    }
}

impl Operator {
    /// Plans the commit of `new`. Changes nothing.
    ///
    /// # Errors
    /// If the provider does not answer, or the Swarm was initialized and no manager answers.
    pub async fn dry_run(&self, new: &Revision) -> Result<DryRun, OperatorError> {
        let planned = self.plan_commit(new).await?;
        let planned = self.with_checked_machines(planned, &new.spec).await;
        Ok(planned.at_current_addresses())
    }

    /// Refuses a plan with machines that the provider cannot create, or with hosts that cannot
    /// join. Returns it in the provider's words.
    async fn with_checked_machines(&self, mut planned: DryRun, spec: &Spec) -> DryRun {
        let steps = planned
            .steps
            .iter_mut()
            .flat_map(|step| [&mut step.action, &mut step.why]);
        let changes = planned.changes.iter_mut().map(|change| &mut change.why);
        let conditions = planned
            .conditions
            .iter_mut()
            .map(|condition| &mut condition.message);
        steps
            .chain(changes)
            .chain(conditions)
            .for_each(|message| *message = self.translate(message));
        if planned.refused.is_some() {
            return planned;
        }
        if !planned.formed {
            planned
                .warnings
                .extend(self.provider().warnings(spec, None).await);
        }
        if planned.base.is_none() {
            self.add_cost(&mut planned, None, spec).await;
        }
        let checked = match self.check_machines(spec, &planned.changes).await {
            Ok(()) => self.plan_hosts(spec, &mut planned.changes).await,
            Err(error) => Err(error),
        };
        match checked {
            Ok(warnings) => planned.warnings.extend(warnings),
            Err(error) => planned.refused = Some(error.into()),
        }
        planned
    }

    async fn plan_commit(&self, new: &Revision) -> Result<DryRun, OperatorError> {
        let mut view = self.view_with_contents(Some(&new.spec)).await?;
        let mut repair = None;
        if let Some(base) = view.state().map(|state| state.revision.clone())
            && view.committed().is_none()
        {
            let spec = match self.stored_revision(&base).await {
                Ok(stored) => stored.spec,
                Err(error)
                    if base == new.spec.revision && error.code == codes::STATE_UNREADABLE =>
                {
                    repair = Some(format!(
                        "{}; `kitc apply` with this file stores it again",
                        error.message
                    ));
                    Arc::clone(&new.spec)
                }
                Err(error) => return Err(error),
            };
            view.specs.insert(spec);
        }
        let inventory = view.inventory.as_ref().with_code(codes::PROVIDER_SILENT)?;
        if !kit_planner::is_formed(inventory) {
            let Some(cluster_claim) = &view.cluster_claim else {
                return Ok(DryRun::of_unclaimed(new, self.has_hosts()));
            };
            let plan = from_nothing(new, &cluster_claim.uid, inventory);
            return Ok(dry_run_of(
                new,
                None,
                None,
                inventory,
                plan,
                self.has_hosts(),
            ));
        }
        let cluster_state = match (&view.cluster_state, &view.via) {
            (Some(cluster_state), _) => &cluster_state.value,
            (None, Err(why)) => {
                if let Some(destroyed) = self.if_destroyed(Some(&new.spec)).await {
                    return Err(destroyed);
                }
                if self.route() == Route::ProviderOnly {
                    return Err(self.needs_a_manager(&new.spec).await);
                }
                return Err(why.clone().with_help(
                    "run `kitc status`: it shows if the cluster recovers by itself, or what to do",
                ));
            }
            (None, Ok(_)) => return Err(self.state_lost()),
        };
        let swarm = view.swarm.as_ref().with_code(codes::NO_MANAGER_ANSWERS)?;
        let mut plan = self
            .under_state(new, &view, inventory, swarm, cluster_state)
            .await;
        plan.paused.clone_from(&cluster_state.paused);
        if plan.paused.as_deref() == Some(kit_planner::RESTORE_PAUSE) {
            // The end of the restore orders the repairs that they ask for.
            plan.conditions.clear();
        }
        plan.warnings
            .extend(view.warnings(&new.spec.scaled(cluster_state)));
        plan.warnings.extend(repair);
        if plan.refused.is_none() {
            let checked = self.check_swarm_settings(&view, &new.spec).await;
            plan.refused = checked.err().map(Refusal::from);
        }
        plan.warnings
            .extend(self.network_warnings(&view, &new.spec).await);
        if let Some(committed) = view.committed() {
            plan.warnings
                .extend(self.provider().warnings(&new.spec, Some(committed)).await);
            let [before, after] = [committed, &new.spec].map(|spec| spec.scaled(cluster_state));
            self.add_cost(&mut plan, Some(&before), &after).await;
            if plan.monthly_cost.is_some() {
                plan.warnings.extend(costs_that_stay(committed, &new.spec));
            }
        }
        if cluster_state.revision != new.spec.revision {
            plan.values = self
                .changed_values(&view, &cluster_state.revision, new)
                .await;
        }
        Ok(plan)
    }

    /// Plans `kitc apply`: like [`Operator::dry_run`], but a destroyed cluster starts again on its
    /// volumes.
    ///
    /// # Errors
    /// If the provider does not answer, or the Swarm was initialized and no manager answers.
    pub async fn plan_apply(&self, new: &Revision) -> Result<DryRun, OperatorError> {
        if !self.is_destroyed(&new.spec).await {
            return self.dry_run(new).await;
        }
        let uid = self.existing_uid().await?;
        let inventory = self.list(&uid, Some(&new.spec)).await?;
        let (absent, mut attempts) = (BTreeSet::new(), RetryTracker::default());
        let plan = kit_planner::restart(
            &new.spec,
            &uid,
            &inventory,
            &absent,
            &mut attempts,
            self.connection.clock_now(),
        );
        let planned = DryRun {
            restarts: true,
            refused: self.check_restart(&uid, new).await.err().map(Refusal::from),
            ..dry_run_of(new, None, None, &inventory, plan, self.has_hosts())
        };
        let planned = self.with_checked_machines(planned, &new.spec).await;
        Ok(planned.at_current_addresses())
    }

    /// Checks that `new` can be committed after a restart, if this machine has the last revision.
    async fn check_restart(&self, uid: &ClusterUid, new: &Revision) -> Result<(), OperatorError> {
        let Some((last, committed)) = self.cached(uid).await else {
            return Ok(());
        };
        let state = ClusterState {
            destroying: false,
            ..last.value
        };
        match kit_planner::commit_revision(&state, &state.revision, &committed, &new.spec) {
            Ok(_) | Err(ChangeRefused::NothingChanged) => Ok(()),
            Err(refusal) => Err(refused(refusal)),
        }
    }

    /// Adds the monthly cost to a plan, or a warning if the provider's prices cannot be read.
    async fn add_cost(&self, planned: &mut DryRun, before: Option<&Spec>, after: &Spec) {
        let cost_of = async |spec: Option<&Spec>| match spec {
            Some(spec) => self.call_provider(self.provider().monthly_cost(spec)).await,
            None => Ok(None),
        };
        match tokio::try_join!(cost_of(before), cost_of(Some(after))) {
            Ok((before, after)) => {
                planned.monthly_cost = after.map(|after| CostForecast { before, after })
            }
            Err(error) => planned
                .warnings
                .push(format!("the monthly cost is unknown: {}", error.message)),
        }
    }

    /// Returns the changed values. Empty if the committed revision cannot be read.
    async fn changed_values(
        &self,
        view: &ClusterView,
        base: &RevisionId,
        new: &Revision,
    ) -> Vec<ChangedValue> {
        let Ok(via) = &view.via else {
            return Vec::new();
        };
        let store = self.connection.context_of(via).store;
        let Ok(Ok(bytes)) = timeout(self.time_limit(), store.revision(base)).await else {
            return Vec::new();
        };
        match (Graph::from_bytes(&bytes), new.graph()) {
            (Ok(before), Ok(after)) => changed_values(&before, &after),
            _ => Vec::new(),
        }
    }

    async fn under_state(
        &self,
        new: &Revision,
        view: &ClusterView,
        inventory: &Inventory,
        swarm: &SwarmView,
        cluster_state: &ClusterState,
    ) -> DryRun {
        let mut specs: Specs = view.specs.clone();
        specs.insert(Arc::clone(&new.spec));
        let scaled = |state: &ClusterState| Revision {
            spec: new.spec.scaled(state),
            ..new.clone()
        };
        let (mut next, unknown_versions) = match view.committed() {
            Some(committed) => match self.state_after_commit(cluster_state, committed, new).await {
                Ok(accepted) => accepted,
                Err(error) => {
                    let mut planned = dry_run_of(
                        &scaled(cluster_state),
                        Some(cluster_state),
                        Some(committed),
                        inventory,
                        Plan::default(),
                        self.has_hosts(),
                    );
                    planned.refused = Some(Refusal::new(error, &planned.missing_moves));
                    return planned;
                }
            },
            None => (cluster_state.clone(), Vec::new()),
        };
        let review = self.review(view, &specs, &mut next, None).await;
        let new = &scaled(&next);
        let policy = self.connection.policy();
        let now = self.connection.clock_now();
        let memory = view.memory.as_ref().map_or_else(
            || {
                let mut memory = ReconcileState::new(now);
                memory.observe(&new.spec, inventory, swarm, &next, now, &policy);
                memory
            },
            |published| published.memory.clone(),
        );
        let member = view
            .leader
            .clone()
            .or_else(|| view.via.clone().ok())
            .unwrap_or_else(|| Address::from("operator"));
        let me = ControllerIdentity {
            member,
            boot_id: BootId::from("operator"),
            uid: Some(cluster_state.uid.clone()),
        };
        let mut plan =
            kit_planner::plan(&specs, inventory, swarm, &next, &memory, &policy, &me, now);
        // The forecast names all of them, and the flags.
        let has_outages = review
            .as_ref()
            .is_ok_and(|review| review.forecast.outages().next().is_some());
        plan.blocked.retain(|blocked| match blocked.reason {
            Condition::ServiceWouldEnd { .. } => !has_outages,
            Condition::DataAtRisk { .. } => false,
            _ => true,
        });
        let mut planned = dry_run_of(
            new,
            Some(cluster_state),
            view.committed().map(Arc::as_ref),
            inventory,
            plan,
            self.has_hosts(),
        );
        if !unknown_versions.is_empty() {
            let managers = unknown_versions.iter().join(", ");
            planned.warnings.push(format!(
                "this change needs a recent kitc on all managers, and the version on {managers} cannot be read from here; \
                 `kitc upgrade` installs this one"
            ));
        }
        match review {
            Ok(review) => planned.review = review,
            Err(error) => planned.refused = Some(error.into()),
        }
        planned
    }

    /// Returns the cluster state after a commit of `new`, and the managers whose version matters
    /// but cannot be read.
    async fn state_after_commit(
        &self,
        cluster_state: &ClusterState,
        committed: &Spec,
        new: &Revision,
    ) -> Result<(ClusterState, Vec<Address>), OperatorError> {
        let (next, unknown_versions) = match kit_planner::commit_revision(
            cluster_state,
            &cluster_state.revision,
            committed,
            &new.spec,
        ) {
            Ok(next) => {
                let needed =
                    NeededFormat::for_change(cluster_state, &next, new.graph().ok().as_ref());
                (next, self.check_versions(committed, needed).await?)
            }
            Err(ChangeRefused::NothingChanged) => (cluster_state.clone(), Vec::new()),
            Err(refusal) => return Err(refused(refusal)),
        };
        // The plan shows the steps after `kitc resume`, and the pause separately.
        let next = ClusterState {
            paused: None,
            ..next
        };
        Ok((next, unknown_versions))
    }
}

pub(crate) fn dry_run_of(
    new: &Revision,
    cluster_state: Option<&ClusterState>,
    committed: Option<&Spec>,
    inventory: &Inventory,
    plan: Plan,
    has_hosts: bool,
) -> DryRun {
    DryRun {
        cluster: new.spec.cluster.clone(),
        formed: cluster_state.is_some(),
        restarts: false,
        base: cluster_state.map(|cluster_state| cluster_state.revision.clone()),
        revision: new.spec.revision.clone(),
        paused: None,
        values: Vec::new(),
        addresses: kit_planner::addresses_in_plan(committed.unwrap_or(&new.spec), &new.spec),
        moves: committed.map_or_else(Vec::new, |it| kit_planner::moves_between(it, &new.spec)),
        missing_moves: committed
            .map_or_else(Vec::new, |it| kit_planner::missing_moves(it, &new.spec)),
        changes: changes(&new.spec, committed, inventory, cluster_state, has_hosts),
        steps: plan
            .steps
            .iter()
            .map(|step| PlannedStep {
                address: step.address.clone(),
                action: step.action.verb().to_owned(),
                why: step.why.clone(),
            })
            .collect(),
        conditions: plan.blocked.iter().map(ConditionReport::from).collect(),
        review: Review::default(),
        monthly_cost: None,
        warnings: Vec::new(),
        refused: None,
    }
}

/// Returns the values that differ between two graphs, in order of address, and then the changed
/// secrets.
pub(crate) fn changed_values(before: &Graph, after: &Graph) -> Vec<ChangedValue> {
    let moves = match [before, after].map(Spec::from_graph) {
        [Ok(before), Ok(after)] => kit_planner::addresses_in_plan(&before, &after),
        _ => after.moves(),
    };
    let [old, new] = [before, after].map(|it| leaves(&it.clone().at_current_addresses(&moves)));
    let addresses = old.keys().merge(new.keys()).dedup();
    let mut changed = Vec::new();
    for address in addresses {
        let (was, is) = (old.get(address), new.get(address));
        if was.map(|one| &one.value) == is.map(|one| &one.value) {
            continue;
        }
        let is_from_input = |one: Option<&Explained>| match one?.origin.as_ref()?.kind {
            OriginKind::Param(ref name) => Some(name.clone()),
            _ => None,
        };
        let unset_parameter = is_from_input(was).filter(|_| is_from_input(is).is_none());
        changed.push(ChangedValue {
            address: address.clone(),
            before: was.map(|one| one.value.clone()),
            after: is.map(|one| one.value.clone()),
            unset_parameter,
        });
    }
    let name_of = |name: &String, graph: &Graph| {
        graph
            .fingerprints
            .get(name)
            .map(|_| Value::Secret(name.clone()))
    };
    for name in before
        .fingerprints
        .keys()
        .chain(after.fingerprints.keys())
        .sorted()
        .dedup()
    {
        if before.fingerprints.get(name) != after.fingerprints.get(name) {
            let (before, after) = (name_of(name, before), name_of(name, after));
            changed.push(ChangedValue {
                address: name.clone(),
                before,
                after,
                unset_parameter: None,
            });
        }
    }
    changed
}

/// Returns all values of a graph with their origin, by address.
fn leaves(graph: &Graph) -> BTreeMap<String, Explained> {
    let resources = graph
        .resources
        .iter()
        .map(|resource| resource.address.as_str());
    let groups = graph.groups.iter().map(|group| group.name.as_str());
    let mut leaves: BTreeMap<String, Explained> = ["cluster", "outputs"]
        .into_iter()
        .chain(resources)
        .chain(groups)
        .flat_map(|root| graph.explain(root))
        .map(|one| (one.address.clone(), one))
        .collect();
    // A program is too long for a plan, and operators consent to its hash.
    if let Some(program) = graph.cluster.provider.plugin()
        && let Some(leaf) = leaves.get_mut("cluster.provider.plugin")
    {
        leaf.value = Value::String(kit_graph::sha256_hex(program.as_bytes()));
    }
    leaves
}
