//! Preview of a commit: all changes, and the first steps that the leader's controller would take
//! now. Changes nothing.

pub(crate) mod changes;
pub(crate) mod comparison;
pub(crate) mod cost;
mod docker;
mod registries;
pub(crate) mod review;
pub(crate) mod values;

use std::collections::BTreeSet;
use std::sync::Arc;

use itertools::{Itertools as _, chain};
use kit_graph::Moves;
use kit_model::{
    Address, ClusterClaim, ClusterState, ClusterUid, Condition, ControllerIdentity, Difference,
    Generation, Inventory, Kitc, NodeState, Now, Plan, RevisionId, Spec, Wording,
};
use kit_planner::{ChangeRefused, Move, ReconcileState, RetryTracker};
use kit_provider::Revision;
use kit_system::{OperatorError, codes};
use serde::Serialize;

use self::changes::{ChangeKind, PlannedChange, changes};
use self::cost::CostForecast;
use self::review::Review;
use self::values::{ChangedValue, changed_values};
use crate::state::commit::refused;
use crate::status::conditions::{MAX_NAMES, about_address, grouped, use_current_addresses};
use crate::status::engines::defect_warnings;
use crate::{ClusterView, ConditionGroup, ConditionReport, Operator, Result, Route};

/// Start of the warning after an error of [`Operator::differences`].
pub(crate) const NOT_COMPARED: &str =
    "firewall rules and other settings at the provider are not compared";

/// Result of a dry run.
#[derive(Debug, Clone, Serialize)]
pub struct DryRun {
    /// The cluster's name.
    pub cluster: String,
    /// True if it has no real machines.
    pub simulated: bool,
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
    /// Changed values.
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
    /// Settings at the provider that differ from the revision. `changes` describes each.
    #[serde(skip)]
    pub differences: Vec<Difference>,
    /// True if the revision is committed, and the controllers make all changes without the operator.
    #[serde(skip)]
    pub only_waits: bool,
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
    pub refused: Option<OperatorError>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PlannedStep {
    /// Member, slot or resource.
    pub address: Address,
    pub action: String,
    pub why: String,
}

impl DryRun {
    /// Returns the changes from `committed` to `new`, without steps.
    fn new(new: &Spec, committed: Option<(&ClusterState, &Spec)>, inventory: &Inventory) -> Self {
        Self::with_history(new, committed, inventory, &[])
    }

    /// Like [`Self::new`], with the revisions from which machines may come.
    fn with_history(
        new: &Spec,
        committed: Option<(&ClusterState, &Spec)>,
        inventory: &Inventory,
        history: &[&Spec],
    ) -> Self {
        let (state, committed) = committed.unzip();
        Self {
            cluster: new.cluster.clone(),
            simulated: crate::is_simulated(&new.provider.kind),
            formed: state.is_some(),
            restarts: false,
            base: state.map(|state| state.revision.clone()),
            revision: new.revision.clone(),
            paused: state.and_then(|state| state.paused.clone()),
            values: Vec::new(),
            addresses: kit_planner::addresses_in_plan(committed.unwrap_or(new), new),
            moves: committed.map_or_else(Vec::new, |old| kit_planner::moves_between(old, new)),
            missing_moves: committed
                .map_or_else(Vec::new, |old| kit_planner::missing_moves(old, new)),
            changes: changes(new, committed, inventory, state, history),
            only_waits: false,
            differences: Vec::new(),
            steps: Vec::new(),
            conditions: Vec::new(),
            review: Review::default(),
            monthly_cost: None,
            warnings: Vec::new(),
            refused: None,
        }
    }

    /// Adds the steps and conditions of the planner.
    fn with_plan(mut self, plan: Plan, wording: Wording) -> Self {
        self.steps
            .extend(plan.steps.into_iter().map(|step| PlannedStep {
                address: step.address,
                action: step.action.verb_in(wording).to_owned(),
                why: step.why,
            }));
        self.conditions.extend(plan.blocked.iter().map(|blocked| {
            ConditionReport::new(blocked.address.as_ref(), &blocked.reason, wording)
        }));
        self
    }

    /// Adds the correction of each difference to the change of its resource or machine.
    fn add_differences(&mut self, mut differences: Vec<Difference>) {
        for Difference {
            address, setting, ..
        } in differences.extract_if(.., |it| it.needs_replacement())
        {
            self.warnings.push(format!(
                "{address} lacks {setting}, which only a new machine gets: `{}`",
                Kitc::Replace(address.as_str().into())
            ));
        }
        for difference in &differences {
            match self
                .changes
                .iter_mut()
                .find(|change| change.address == difference.address)
            {
                Some(change) if change.why.is_empty() => change.why = difference.to_string(),
                Some(change) => change.why += &format!("; {difference}"),
                None => self.changes.push(PlannedChange {
                    address: difference.address.clone(),
                    change: ChangeKind::Update,
                    why: format!("changed outside of Kit: {difference}"),
                    under_way: false,
                }),
            }
        }
        self.differences = differences;
    }

    /// Refuses the commit. If `moved` lines are missing, they are the remedy.
    fn refuse(&mut self, mut error: OperatorError) {
        if !self.missing_moves.is_empty() {
            error = error.with_help("add the `moved` lines above to the file");
        }
        self.refused = Some(error);
    }

    /// Plans the creation of a cluster, before any request was sent.
    fn of_creation(new: &Spec, claim: Option<&ClusterClaim>, inventory: &Inventory) -> Self {
        // Without a claim, the plan does not depend on the cluster's ID.
        let uid = claim.map_or("unclaimed".into(), |claim| claim.uid.clone());
        let plan = kit_planner::OperatorPlanner {
            spec: new,
            uid: &uid,
            inventory,
            retries: &mut RetryTracker::default(),
            now: Now::default(),
        }
        .bootstrap(None);
        Self::new(new, None, inventory).with_plan(plan, inventory.wording())
    }

    /// Returns the plan for a cluster that does not exist yet.
    #[must_use]
    pub fn of_nothing(new: &Revision) -> Self {
        let nothing = Inventory {
            complete: true,
            ..Inventory::default()
        };
        Self::of_creation(&new.spec, None, &nothing).at_current_addresses()
    }

    /// Returns the plan with the addresses of the file.
    fn at_current_addresses(mut self) -> Self {
        let moves = &self.addresses;
        for PlannedChange { address, why, .. } in &mut self.changes {
            (*address, *why) = (address.current(moves), moves.in_text(why));
        }
        for PlannedStep { address, why, .. } in &mut self.steps {
            (*address, *why) = (address.current(moves), moves.in_text(why));
        }
        self.review.forecast.use_current_addresses(moves);
        use_current_addresses(&mut self.conditions, moves);
        let refusal = self.refused.iter_mut().map(|refusal| &mut refusal.message);
        for text in self.warnings.iter_mut().chain(refusal) {
            *text = moves.in_text(text);
        }
        self
    }

    /// Why changes are pending, one entry for each cause.
    #[must_use]
    pub fn causes(&self) -> Vec<ConditionGroup> {
        grouped(self.conditions.iter())
    }

    /// True if there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let has_work = !self.changes.is_empty()
            || !self.steps.is_empty()
            || !self.review.forecast.data_moves.is_empty();
        !has_work && self.moves.is_empty() && self.refused.is_none()
    }
}

/// Returns a warning for each SSH key that `new` adds. An earlier revision, or an old copy of the
/// file, may have that of an operator who was removed since.
fn new_key_warnings(committed: &Spec, new: &Spec) -> Vec<String> {
    // Type and data identify a key. Its comment is any text.
    let key_of = |line: &String| line.split_whitespace().take(2).join(" ");
    let known = BTreeSet::from_iter(committed.monitoring.authorized_keys.iter().map(key_of));
    let keys = new.monitoring.authorized_keys.iter();
    keys.filter(|line| !known.contains(&key_of(line)))
        .map(|line| format!("this revision gives root on all nodes to a key that `authorized_keys` does not have now: {line}"))
        .collect()
}

/// Returns warnings for the first few machines whose boot fails now. Their changes are under way,
/// so the plan does not list them.
fn failed_boots(view: &ClusterView) -> impl Iterator<Item = String> {
    let conditions = view.leader_conditions().iter();
    conditions
        .filter(|it| matches!(it.reason, Condition::BootFailed { .. }))
        .take(MAX_NAMES)
        .map(|it| about_address(it.address.as_ref(), &it.reason))
}

impl Operator {
    /// Plans the commit of `new`. Changes nothing.
    ///
    /// # Errors
    /// If the provider does not answer, or the Swarm was initialized and no manager answers.
    pub async fn dry_run(&self, new: &Revision) -> Result<DryRun> {
        let view = self.view_with_contents(Some(&new.spec)).await?;
        self.dry_run_in(view, new).await
    }

    /// Like [`Self::dry_run`], with the eviction of a member that `new` lacks. Its node counts as
    /// down, because nothing is copied from it.
    ///
    /// # Errors
    /// The same as those of [`Self::dry_run`].
    pub async fn plan_eviction(&self, new: &Revision, evicted: &Address) -> Result<DryRun> {
        let mut view = self.view_with_contents(Some(&new.spec)).await?;
        let nodes = view.swarm.iter_mut().flat_map(|swarm| &mut swarm.nodes);
        for node in nodes.filter(|node| node.address.as_ref() == Some(evicted)) {
            node.state = NodeState::Down;
        }
        let mut plan = self.dry_run_in(view, new).await?;
        let current = evicted.current(&new.spec.moves);
        for change in plan.changes.iter_mut().filter(|it| it.address == current) {
            changes::EVICT_HOST.clone_into(&mut change.why);
        }
        Ok(plan)
    }

    async fn dry_run_in(&self, mut view: ClusterView, new: &Revision) -> Result<DryRun> {
        let repair = self.load_committed(&mut view, &new.spec).await?;
        let inventory = view.require_inventory()?;
        if !kit_planner::is_formed(inventory) {
            let plan = DryRun::of_creation(&new.spec, view.cluster_claim.as_ref(), inventory);
            return Ok(self.finish_plan(plan, &new.spec, Some(&view)).await);
        }
        let Some((state, committed)) = view.state().zip(view.committed()) else {
            return Err(match view.via {
                Ok(_) => self.state_lost(),
                _ if let Some(destroyed) = self.if_destroyed(Some(&new.spec)).await => destroyed,
                _ if self.route() == Route::ProviderOnly => self.needs_a_manager(&new.spec).await,
                Err(why) => why.with_help(format!(
                    "run `{}`: it shows if the cluster recovers by itself, or what to do",
                    Kitc::Status
                )),
            });
        };
        let mut plan = self.plan_change(&view, state, committed, &new.spec).await?;
        if plan.paused.as_deref() == Some(kit_planner::RESTORE_PAUSE) {
            // The end of the restore orders the repairs that they ask for.
            plan.conditions.clear();
            // The restored Swarm has not yet noticed which of its nodes are gone.
            let moves = &mut plan.review.forecast.data_moves;
            moves.retain(|it| {
                it.obstacle.is_some() || inventory.running_machine_of(&it.from).is_some()
            });
        }
        if plan.refused.is_none()
            && let Err(error) = self.check_swarm_settings(&view, &new.spec).await
        {
            plan.refused = Some(error);
        }
        let after = new.spec.scaled(state);
        match self.differences(&after).await {
            Ok(differences) => plan.add_differences(differences),
            Err(error) => plan
                .warnings
                .push(format!("{NOT_COMPARED}: {}", error.message)),
        }
        let options = self.option_changes(committed, &after).await?;
        if let Some(managers) = after.leader.as_deref().filter(|_| !options.is_empty()) {
            plan.changes.push(PlannedChange {
                address: managers.into(),
                change: ChangeKind::Update,
                why: format!("update Swarm: {}", options.iter().join(", ")),
                under_way: false,
            });
        }
        plan.only_waits = committed.revision == after.revision
            && repair.is_none()
            && options.is_empty()
            && plan.differences.is_empty()
            && plan
                .changes
                .iter()
                .all(|it| after.resource(&it.address).is_none());
        let of_network = self.network_warnings(&view, committed, &new.spec).await;
        let of_provider = self.provider().warnings(&new.spec, Some(committed)).await;
        plan.warnings.extend(chain!(
            new_key_warnings(committed, &new.spec),
            view.warnings(&after),
            failed_boots(&view),
            repair,
            of_network,
            of_provider
        ));
        plan.add_cost(self, Some(&committed.scaled(state)), &after)
            .await;
        for resource in &committed.resources {
            let address = &resource.address;
            if resource.is_load_balancer()
                && !resource.is_target_group()
                && after.resource(address).is_none()
            {
                plan.warnings.push(format!(
                    "{address} stays, and costs money, until you delete it at the provider, or destroy the cluster"
                ));
            }
        }
        if committed.revision != new.spec.revision
            && let Some(engine) = &view.engine
            && let Ok(before) = self.revision_at(&**engine, &committed.revision).await
        {
            plan.values = changed_values(&before, new);
        }
        Ok(self.finish_plan(plan, &new.spec, Some(&view)).await)
    }

    /// Refuses a plan with machines that the provider cannot create, or with hosts that cannot
    /// join. Returns it with the addresses of the file.
    async fn finish_plan(
        &self,
        mut plan: DryRun,
        spec: &Spec,
        view: Option<&ClusterView>,
    ) -> DryRun {
        if plan.refused.is_none() {
            if !plan.formed {
                plan.warnings
                    .extend(self.provider().warnings(spec, None).await);
                plan.add_cost(self, None, spec).await;
            }
            let of_controllers = plan.changes.clone();
            let mut engines = view.map(ClusterView::engines).unwrap_or_default();
            let committed = view.and_then(ClusterView::committed).map(|it| &**it);
            let checks = async {
                self.check_machines(spec, &plan.changes).await?;
                if !self.has_hosts() && !plan.simulated {
                    let unchecked = docker::check_offers(spec, &plan.changes, &mut engines).await?;
                    plan.warnings.extend(unchecked);
                }
                self.plan_hosts(spec, committed, &mut plan.changes, &mut engines)
                    .await
            };
            match checks.await {
                Ok((warnings, reinstalled)) => {
                    plan.only_waits &= plan.changes == of_controllers;
                    plan.warnings.extend(warnings);
                    // The operator's login works, so this change restores the access of the managers.
                    plan.conditions
                        .retain(|it| !matches!(it.reason, Some(Condition::HostRefuses { .. })));
                    // These describe a host at its former address.
                    for address in committed.iter().flat_map(|it| spec.readdressed(it)) {
                        plan.conditions
                            .retain(|it| it.address.as_ref() != Some(address));
                        plan.steps.retain(|it| it.address != *address);
                    }
                    plan.warnings.extend(defect_warnings(&engines));
                    if let Some(view) = view {
                        plan.review.add_reinstalled(view, reinstalled);
                    }
                }
                Err(error) => plan.refused = Some(error),
            }
        }
        plan.at_current_addresses()
    }

    /// Adds the committed revision to a view that lacks it. Returns a warning if it is damaged, and
    /// `new` is the same revision.
    async fn load_committed(
        &self,
        view: &mut ClusterView,
        new: &Arc<Spec>,
    ) -> Result<Option<String>> {
        if let (Some(state), None) = (view.state(), view.committed()) {
            match self.stored_revision(&state.revision).await {
                Err(error)
                    if state.revision == new.revision && error.code == codes::STATE_UNREADABLE =>
                {
                    view.specs.insert(Arc::clone(new));
                    return Ok(Some(format!(
                        "{}; applying this file stores it again",
                        error.message
                    )));
                }
                stored => view.specs.insert(stored?.spec),
            }
        }
        Ok(None)
    }

    /// Plans `kitc apply`: like [`Operator::dry_run`], but a destroyed cluster starts again on its
    /// volumes.
    ///
    /// # Errors
    /// If the provider does not answer, or the Swarm was initialized and no manager answers.
    pub async fn plan_apply(&self, new: &Revision) -> Result<DryRun> {
        let spec = &new.spec;
        if !self.is_destroyed(spec).await {
            return self.dry_run(new).await;
        }
        let uid = self.existing_uid().await?;
        let inventory = self.list(&uid, Some(spec)).await?;
        let steps = kit_planner::OperatorPlanner {
            spec,
            uid: &uid,
            inventory: &inventory,
            retries: &mut RetryTracker::default(),
            now: self.now(),
        }
        .restart(&BTreeSet::new());
        let mut plan = DryRun::new(spec, None, &inventory).with_plan(steps, self.wording());
        plan.restarts = true;
        // If this machine has the last revision, it can check the commit that follows the restart.
        if let Some((mut last, committed)) = self.cached(&uid).await {
            last.destroying = false;
            plan.refused = state_after_commit(&last, &committed, spec).err();
        }
        Ok(self.finish_plan(plan, spec, None).await)
    }

    /// Checks that the provider can create the new machines of a revision, such as that their image
    /// exists. Others are not checked: a change of the firewall must work although their image was
    /// deleted.
    ///
    /// # Errors
    /// If it cannot.
    async fn check_machines(&self, spec: &Spec, changes: &[PlannedChange]) -> Result<()> {
        // The result does not depend on the cluster's ID, which may not exist yet.
        let uid = ClusterUid::from("00000000-0000-0000-0000-000000000000");
        let machines = changes
            .iter()
            .filter(|change| {
                matches!(
                    change.change,
                    ChangeKind::Create | ChangeKind::Replace | ChangeKind::Restart
                )
            })
            .map(|change| &change.address)
            // Members of a group usually have the same configuration.
            .unique_by(|&address| (address.group(), spec.content_of(address)))
            .filter_map(|address| kit_planner::leader_request(&uid, spec, address, Generation(0)))
            .collect_vec();
        self.provider()
            .check_machines(spec, &machines)
            .await
            .map_err(|(address, why)| {
                let why = match spec.resource(&address).is_some() {
                    true => format!("{address}: {why}"),
                    false => format!("the machine of {address} cannot be created: {why}"),
                };
                OperatorError::new(codes::CANNOT_APPLY, why)
            })
    }

    /// Plans the commit of `new` in a running cluster, as its leader would.
    async fn plan_change(
        &self,
        view: &ClusterView,
        state: &ClusterState,
        committed: &Spec,
        new: &Arc<Spec>,
    ) -> Result<DryRun> {
        let (inventory, swarm) = (view.require_inventory()?, view.require_swarm()?);
        let history = state
            .revisions()
            .filter_map(|id| Some(view.specs.get(id)?.as_ref()))
            .collect_vec();
        let changes_under = |next: &ClusterState| {
            DryRun::with_history(
                &new.scaled(next),
                Some((state, committed)),
                inventory,
                &history,
            )
        };
        let accepted = async {
            let next = state_after_commit(state, committed, new)?;
            if next == *state {
                return Ok((next, Vec::new()));
            }
            Ok((next, self.check_versions(state, committed).await?))
        };
        let (mut next, unknown_versions) = match accepted.await {
            Ok(accepted) => accepted,
            Err(error) => {
                let mut planned = changes_under(state);
                planned.refuse(error);
                return Ok(planned);
            }
        };
        // The plan shows the steps after `kitc resume`, and the pause separately.
        next.paused = None;
        let mut specs = view.specs.clone();
        specs.insert(Arc::clone(new));
        let mut review = self.review(view, &specs, &mut next, None).await?;
        let memory = self.leader_memory(state).await;
        let (policy, now) = (self.policy(), self.now());
        let memory = memory.unwrap_or_else(|| {
            let mut memory = ReconcileState::new(now);
            memory.observe(&new.scaled(&next), inventory, swarm, &next, now, &policy);
            memory
        });
        let member = view.leader.clone().or_else(|| view.via.clone().ok());
        let me = ControllerIdentity {
            member: member.unwrap_or_else(|| "operator".into()),
            boot_id: "operator".into(),
            uid: Some(state.uid.clone()),
        };
        let mut plan =
            kit_planner::plan(&specs, inventory, swarm, &next, &memory, &policy, &me, now);
        if next.revision == state.revision {
            plan.blocked
                .iter()
                .for_each(|it| review.add_wait(&it.reason));
        }
        // The forecast names all of them, and the flags.
        plan.blocked.retain(|blocked| match blocked.reason {
            Condition::ServiceWouldEnd { .. } => review.forecast.outages().next().is_none(),
            Condition::DataAtRisk { .. }
            | Condition::MoveBlocked { .. }
            | Condition::DataLost { .. } => false,
            _ => true,
        });
        let mut planned = changes_under(&next).with_plan(plan, view.wording);
        // Once the cluster has this format, a change asks nothing new of a manager.
        if !unknown_versions.is_empty() && state.format < kit_model::STATE_FORMAT {
            let managers = unknown_versions.iter().join(", ");
            planned.warnings.push(format!(
                "this change needs a recent kitc on all managers, and the version on \
                 {managers} cannot be read from here; `{}` installs this one",
                Kitc::Upgrade
            ));
        }
        Ok(DryRun { review, ..planned })
    }
}

/// Returns the cluster state after a commit of `new`, which may be committed already.
fn state_after_commit(state: &ClusterState, committed: &Spec, new: &Spec) -> Result<ClusterState> {
    match kit_planner::commit_revision(state, &state.revision, committed, new) {
        Err(ChangeRefused::NothingChanged) => Ok(state.clone()),
        next => next.map_err(refused),
    }
}
