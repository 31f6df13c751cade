//! Applies a revision: creates a new cluster, or commits a change to a running one.
//!
//! The operator creates the cluster's claim, the declared resources, the managers' volumes and the
//! first manager. Once that has initialized the Swarm, the controllers create everything else.
//! Rollbacks, pause, resume and destruction are commits too.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kit_controller::{describe_failure, logged, spec_of};
use kit_graph::Graph;
use kit_model::{
    Action, Address, Authority, Call, CallError, CallId, ClusterClaim, ClusterState, ClusterUid,
    Commit, Condition, Consent, ErrorClass, Generation, Inventory, MachineId, Outcome, Plan,
    RevisionId, Snapshot, Spec, Step, StoreError, Token, Volume,
};
use kit_planner::{ChangeRefused, LeaseGuard, Resume, RetryTracker};
use kit_provider::user_data::UserDataError;
use kit_provider::{Revision, damaged};
use kit_swarm::failpoints::{Point, fail_point};
use kit_system::random::random_uid;
use kit_system::{OperatorError, ResultExt as _, codes};
use tokio::time::{Instant, sleep, timeout};

use crate::author::author;
use crate::boots::BootWatch;
use crate::change::Changed;
use crate::condition::about_address;
use crate::follow::targets_of;
use crate::{Operator, Progress, Reached, Route};

/// Interval at which the first manager is asked for the error of its boot.
const BOOT_CHECK_EVERY: Duration = Duration::from_secs(10);

/// Result of the creation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bootstrapped {
    /// True if this process created the first manager, which then initialized the Swarm with the
    /// given revision.
    pub created_first_manager: bool,
}

/// Creation of a cluster.
impl Operator {
    /// Claims the cluster's name, or returns the existing claim.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn claim(&self) -> Result<ClusterClaim, OperatorError> {
        if let Some(cluster_claim) = self.cluster_claim().await? {
            return Ok(cluster_claim);
        }
        let uid = random_uid().context(
            codes::STATE_UNREADABLE,
            "cannot read a random ID from the kernel",
        )?;
        self.call_provider(self.provider().claim_cluster(self.cluster(), uid))
            .await
    }

    /// Creates the cluster until its first manager has initialized the Swarm. May be interrupted
    /// and repeated, also by several operators at once.
    ///
    /// # Errors
    /// If the provider refuses permanently, or the Swarm is not initialized within `timeout`.
    pub async fn bootstrap(
        &self,
        revision: &Revision,
        timeout: Duration,
        progress: &dyn Progress,
    ) -> Result<Bootstrapped, OperatorError> {
        let revision = &self.initial_revision(revision)?;
        if let Some(bootstrap) = self.connection.bootstrap() {
            bootstrap
                .prepare(revision, &|line| progress.step(line))
                .await?;
        }
        self.prepare_hosts(&revision.spec, progress).await?;
        let uid = self.claim().await?.uid;
        let deadline = Instant::now() + timeout;
        let total = targets_of(&revision.spec);
        let mut waits_for = String::new();
        let mut is_prepared = false;
        let mut created_first_manager = false;
        let (mut boot_error, mut next_boot_check) = (None, Instant::now() + BOOT_CHECK_EVERY);
        let (mut attempts, mut boots) = (RetryTracker::default(), BootWatch::default());
        loop {
            match self.list(&uid, Some(&revision.spec)).await {
                // Checked before each request: once the Swarm is initialized, the operator creates
                // nothing more.
                Ok(inventory) if kit_planner::is_formed(&inventory) => {
                    if is_prepared {
                        self.forget_first_secrets(&uid, &revision.spec).await;
                    }
                    return Ok(Bootstrapped {
                        created_first_manager,
                    });
                }
                Ok(inventory) => {
                    if let (false, Some(seed)) = (is_prepared, revision.spec.seed()) {
                        self.prepare_first_manager(&seed.address, revision).await?;
                        is_prepared = true;
                    }
                    let plan = self.plan_bootstrap(&revision.spec, &uid, &inventory, &mut attempts);
                    // Members count once they are ready, which is later.
                    let done = inventory.resources.iter().filter(|live| live.ready).count();
                    let mut sends = false;
                    for step in &plan.steps {
                        // A request that was sent shortly before does not block the others.
                        sends = self
                            .bootstrap_step(&uid, step, &mut attempts, progress, &mut waits_for)
                            .await?;
                        if sends {
                            created_first_manager |=
                                matches!(step.action, Action::CreateMachine(_));
                            break;
                        }
                    }
                    if plan.steps.is_empty() {
                        waits_for = first_condition(&plan, &inventory).unwrap_or(waits_for);
                        if self.route() == Route::ProviderOnly {
                            boot_error = self
                                .watch_boots(&revision.spec, &inventory, &mut boots, progress)
                                .await?;
                        } else if let Some(problem) = self
                            .supply_managers(&revision.spec, &inventory, progress)
                            .await
                        {
                            boot_error = Some(problem);
                        } else if Instant::now() >= next_boot_check && !self.has_hosts() {
                            boot_error = self.first_manager_error(&revision.spec, &plan).await;
                            next_boot_check = Instant::now() + BOOT_CHECK_EVERY;
                        }
                        waits_for = boot_error.clone().unwrap_or(waits_for);
                    }
                    if !sends {
                        progress.waiting(done.min(total), total, &self.translate(&waits_for));
                    }
                    // The next step follows at once. The same one is repeated only after a pause,
                    // because listings may lag.
                    if sends && Instant::now() < deadline {
                        continue;
                    }
                }
                Err(error) => waits_for = error.in_one_line(),
            }
            if Instant::now() >= deadline {
                return Err(self.bootstrap_timed_out(timeout, &waits_for));
            }
            sleep(self.connection.poll_interval()).await;
        }
    }

    fn plan_bootstrap(
        &self,
        spec: &Spec,
        uid: &ClusterUid,
        inventory: &Inventory,
        attempts: &mut RetryTracker,
    ) -> Plan {
        let now = self.connection.clock_now();
        let mut plan = kit_planner::bootstrap(spec, uid, inventory, attempts, now);
        // The operator may have corrected the file since an earlier attempt, such as
        // the addresses in a firewall.
        let changes = kit_planner::update_resources(spec, spec, uid, inventory).steps;
        let is_change =
            |step: &Step| matches!(step.action, Action::CreateResource { changes: true, .. });
        plan.steps
            .splice(..0, changes.into_iter().filter(is_change));
        plan
    }

    /// Deletes the secrets that the provider stored for the first manager.
    async fn forget_first_secrets(&self, uid: &ClusterUid, spec: &Spec) {
        if let Some(store) = self
            .provider()
            .secret_store()
            .filter(|_| !spec.fingerprints.is_empty())
        {
            // The first manager usually deleted them already. After an error, they are
            // deleted with the cluster.
            let _ = store.forget_secrets(uid).await;
        }
    }

    fn bootstrap_timed_out(&self, timeout: Duration, waits_for: &str) -> OperatorError {
        let message = format!(
            "the Swarm of {} was not initialized within {} s (--timeout)",
            self.cluster(),
            timeout.as_secs()
        );
        let waits_for = self.translate(waits_for);
        let help = if waits_for.starts_with("cannot log in") {
            crate::boots::LOGIN_HELP
        } else if self.route() == Route::ProviderOnly {
            "run the same command again to continue; if the first manager runs, `kitc logs MEMBER` shows its boot"
        } else {
            "run the same command again to continue"
        };
        OperatorError::new(
            codes::NOT_FORMED,
            format!("{message}; waiting for {waits_for}"),
        )
        .with_help(help)
    }

    /// Returns the revision to create the cluster with: `revision`, or the part of it that fits
    /// into the request for the first machine.
    pub(crate) fn initial_revision(&self, revision: &Revision) -> Result<Revision, OperatorError> {
        let Err(too_large) = self.check_size(revision) else {
            return Ok(revision.clone());
        };
        let managers = revision.managers_only()?;
        let Err(why) = self.check_size(&managers) else {
            return Ok(managers);
        };
        let has_other_groups = managers.spec.revision != revision.spec.revision;
        let why = if has_other_groups {
            format!("{why}, even with only the group of managers")
        } else {
            too_large.to_string()
        };
        Err(kit_provider::invalid_settings(
            &revision.spec.provider.kind,
            why,
        ))
    }

    fn check_size(&self, revision: &Revision) -> Result<(), UserDataError> {
        // As long as a real ID, and with more different characters, so that it compresses worse.
        let uid = ClusterUid::from("7dzf3k52-w86b-49xq-b3h5-0cpf8nv2ay17");
        let seed = revision.spec.seed().and_then(|seed| {
            let token = Token::of_generation(&uid, &seed.address, Generation(0));
            kit_planner::machine_request(&uid, &revision.spec, &seed.address, Generation(0), token)
        });
        seed.zip(self.connection.bootstrap())
            .map_or(Ok(()), |(seed, bootstrap)| {
                bootstrap.check_size(&seed, &revision.bytes)
            })
    }

    /// Prepares what the first manager needs to initialize the Swarm with `revision`.
    async fn prepare_first_manager(
        &self,
        seed: &Address,
        revision: &Revision,
    ) -> Result<(), OperatorError> {
        match (self.connection.bootstrap(), self.route()) {
            (Some(bootstrap), route) => {
                bootstrap.finish_claim(revision).await?;
                if route == Route::ProviderOnly {
                    self.note_first_revision(&revision.spec.revision);
                }
                Ok(())
            }
            (None, Route::Simulated) => self.connection.cache_first_revision(seed, revision).await,
            (None, _) => {
                let cluster = self.cluster();
                let why = format!(
                    "cannot create {seed} as the first manager: cluster {cluster} already has managers"
                );
                Err(OperatorError::new(codes::CANNOT_APPLY, why))
            }
        }
    }

    /// Asks the running machine of the first manager for the error of its boot, which it has no
    /// leader to report to, or else for that of its controller.
    async fn first_manager_error(&self, spec: &Spec, plan: &Plan) -> Option<String> {
        let joining = plan
            .blocked
            .iter()
            .find(|blocked| matches!(blocked.reason, Condition::Joining { .. }))?;
        let address = joining.address.as_ref()?;
        let answer = timeout(
            BOOT_CHECK_EVERY,
            self.connection.run_kitc(address, &["boot", "--last-error"]),
        )
        .await;
        match serde_json::from_slice(&answer.ok()?.ok()?).ok()? {
            Some(why) => Some(format!("{address}: {}", Condition::BootFailed { why })),
            None => self.view(Some(spec)).await.ok()?.leader_listing_error(),
        }
    }

    /// Returns the error of an operator that found no cluster to change, when another one created
    /// it first, as `revision`.
    #[must_use]
    pub fn formed_by_another(&self, revision: &RevisionId) -> OperatorError {
        let why = format!(
            "another process created {} first, as revision {}",
            self.cluster(),
            revision.short()
        );
        OperatorError::new(codes::BASE_MOVED, why)
            .with_help("run the same command again: it shows the changes and commits them")
    }

    /// Sends a step, and sets `waits_for`. Returns false if it was sent shortly before.
    async fn bootstrap_step(
        &self,
        uid: &ClusterUid,
        step: &Step,
        attempts: &mut RetryTracker,
        progress: &dyn Progress,
        waits_for: &mut String,
    ) -> Result<bool, OperatorError> {
        let Some(outcome) = self.send(uid, step, attempts, progress).await else {
            return Ok(false);
        };
        if let Outcome::Refused(error) = &outcome
            && (matches!(error.class, ErrorClass::Fatal | ErrorClass::Conflict)
                || self.provider().remedy(&error.code).is_some())
        {
            let refusal = self.with_remedy(step_refused(step, error), &error.code);
            let message = self.translate(&refusal.message);
            return Err(refusal.about(message));
        }
        *waits_for = format!("{}: {}", step.address, step.action.verb());
        if let Some(failure) = describe_failure(&outcome) {
            waits_for.push_str(&format!(": {failure}"));
            sleep(self.connection.poll_interval()).await;
        }
        Ok(true)
    }
}

/// Returns the first condition of a plan without steps.
fn first_condition(plan: &Plan, inventory: &Inventory) -> Option<String> {
    let blocked = plan.blocked.first()?;
    let address = blocked.address.as_ref();
    let problem = address.and_then(|address| kit_planner::host_problem(inventory, address));
    let why = problem.unwrap_or_else(|| blocked.reason.to_string());
    Some(about_address(address, &why))
}

/// Number of the next call of this process.
static NEXT_CALL: AtomicU64 = AtomicU64::new(1);

/// Requests that the operator's process sends: to create, recover or destroy a cluster.
impl Operator {
    /// Returns a request with the operator's authority.
    pub(crate) fn call(&self, address: &Address, action: Action) -> Call {
        Call {
            id: CallId(NEXT_CALL.fetch_add(1, Ordering::Relaxed)),
            address: address.clone(),
            authority: Authority::Operator,
            not_after: self.connection.clock_now().boot + self.connection.policy().lease_duration,
            action,
        }
    }

    /// Sends one step once, and reports it. None if the same step was sent shortly before: the next
    /// listing shows its result.
    pub(crate) async fn send(
        &self,
        uid: &ClusterUid,
        step: &Step,
        attempts: &mut RetryTracker,
        progress: &dyn Progress,
    ) -> Option<Outcome> {
        let now = self.connection.clock_now();
        attempts.may_send(&step.address, &step.action, now).ok()?;
        let request = format!("{}: {}", step.address, step.action.verb());
        progress.step(&self.translate(&format!("{request} ({})", step.why)));
        let policy = self.connection.policy();
        let call = self.call(&step.address, step.action.clone());
        let lease_guard = LeaseGuard::operator();
        let admission = || {
            let admitted = lease_guard.admit(&call, &policy, self.connection.clock_now());
            if admitted.is_ok() {
                fail_point(Point::OperatorCallAdmitted, call.action.verb());
            }
            admitted.map_err(|refusal| refusal.to_string())
        };
        let provider = self.provider();
        attempts.sent(&call, now, &policy);
        let send = async {
            timeout(self.time_limit(), provider.send(uid, &call, &admission))
                .await
                .unwrap_or_else(|_| {
                    Outcome::Unknown("the provider did not answer in time".to_owned())
                })
        };
        let outcome = logged(&call, send).await;
        fail_point(Point::OperatorCallAnswered, call.action.verb());
        attempts.answered(&call, &outcome, self.connection.clock_now(), &policy);
        if let Some(failure) = describe_failure(&outcome) {
            progress.step(&self.translate(&format!("{request}: {failure}")));
        }
        Some(outcome)
    }
}

/// Returns an error if a step can never succeed.
pub(crate) fn check_not_fatal(step: &Step, outcome: Option<&Outcome>) -> Result<(), OperatorError> {
    match outcome {
        Some(Outcome::Refused(error)) if error.class == ErrorClass::Fatal => {
            Err(step_refused(step, error))
        }
        _ => Ok(()),
    }
}

/// Converts a refused step to the error of the command.
pub(crate) fn step_refused(step: &Step, error: &CallError) -> OperatorError {
    let message = format!("{}: cannot {}: {error}", step.address, step.action.verb());
    OperatorError::new(codes::PROVIDER_SILENT, message)
}

/// Commits.
impl Operator {
    /// Commits `new`, which was planned against the revision `base`. Its new and changed resources
    /// are ready before.
    ///
    /// # Errors
    /// If another revision is committed by now, the change is not allowed, or no manager answers.
    pub async fn commit(
        &self,
        base: &RevisionId,
        new: &Revision,
        consent: &Consent,
        progress: &dyn Progress,
    ) -> Result<Changed, OperatorError> {
        let reached = self.reach_for(Some(&new.spec)).await?;
        let committed = self.spec_at(&reached, base).await?;
        let commits = |cluster_state: &ClusterState| {
            kit_planner::commit_revision(cluster_state, base, &committed, &new.spec)
        };
        if reached
            .cluster_state
            .as_ref()
            .is_some_and(|cluster_state| commits(&cluster_state.value).is_ok())
        {
            self.prepare_hosts(&new.spec, progress).await?;
            self.update_resources(&committed, &new.spec.at_maximum(), progress)
                .await?;
        }
        let commit = Commit {
            by: author(),
            at: self.connection.clock_now().wall,
        };
        self.change_state(
            Some(&committed),
            Some((&new.spec.revision, &new.bytes)),
            &|cluster_state| {
                match commits(cluster_state) {
                    Ok(mut next) => {
                        next.guard.allow(consent);
                        Ok(next.signed(commit.clone()))
                    }
                    // Committed before, possibly by an earlier attempt whose answer was lost.
                    Err(ChangeRefused::NothingChanged) => Ok(cluster_state.clone()),
                    Err(ChangeRefused::BaseMoved { .. })
                        if cluster_state.revision == new.spec.revision =>
                    {
                        Ok(cluster_state.clone())
                    }
                    Err(refusal) => Err(refused(refusal)),
                }
            },
        )
        .await
    }

    /// Adds the rights that the managers need for this version and for the machines of `spec`.
    /// Returns the role whose rights changed. Does nothing on a manager, which cannot change its
    /// own rights.
    ///
    /// # Errors
    /// If the provider does not answer, or the operator lacks the right.
    pub async fn update_iam_policy(&self, spec: &Spec) -> Result<Option<String>, OperatorError> {
        match self.provider().permissions() {
            Some(permissions) if self.route() != Route::OnManager => {
                self.call_provider(permissions.update_permissions(spec))
                    .await
            }
            _ => Ok(None),
        }
    }

    /// Returns the revision that a rollback restores.
    ///
    /// # Errors
    /// If no manager answers, or the revision does not exist.
    pub async fn rollback_target(&self, wanted: Option<&str>) -> Result<RevisionId, OperatorError> {
        let reached = self.reach_for(None).await?;
        kit_planner::rollback_target(self.state_at(&reached).await?, wanted).map_err(refused)
    }

    /// Returns a stored revision. A rollback commits it again.
    ///
    /// # Errors
    /// If no manager answers, or it cannot be read.
    pub async fn stored_revision(&self, revision: &RevisionId) -> Result<Revision, OperatorError> {
        self.stored_revision_at(&self.reach_for(None).await?, revision)
            .await
    }

    async fn stored_revision_at(
        &self,
        reached: &Reached,
        revision: &RevisionId,
    ) -> Result<Revision, OperatorError> {
        let bytes = self.revision_at(reached, revision).await?;
        let spec = spec_of(&bytes, revision).map_err(|why| damaged(revision, &why.to_string()))?;
        Ok(Revision {
            spec: Arc::new(spec),
            bytes,
        })
    }

    /// Returns the committed revision and its graph.
    ///
    /// # Errors
    /// If no manager answers, nothing was committed yet, or it cannot be read.
    pub async fn committed_graph(&self) -> Result<(RevisionId, Graph), OperatorError> {
        let reached = self.reach_for(None).await?;
        let revision = self.state_at(&reached).await?.revision.clone();
        let bytes = self.revision_at(&reached, &revision).await?;
        let graph =
            Graph::from_bytes(&bytes).map_err(|error| damaged(&revision, &error.to_string()))?;
        Ok((revision, graph))
    }

    /// Returns the committed revision and its graph. While no manager answers, returns the last one
    /// that this machine knows, which may be outdated.
    ///
    /// # Errors
    /// Those of [`Self::committed_graph`], if this machine knows no revision.
    pub async fn last_known_graph(&self) -> Result<(RevisionId, Graph), OperatorError> {
        match self.committed_graph().await {
            Ok(committed) => Ok(committed),
            Err(error) => self.cached_graph().await.ok_or(error),
        }
    }

    /// Returns the last revision that this machine knows, and its graph.
    pub async fn cached_graph(&self) -> Option<(RevisionId, Graph)> {
        let (cluster_state, bytes) = self
            .cached_revision(&self.cluster_claim().await.ok()??.uid)
            .await?;
        Some((
            cluster_state.value.revision,
            Graph::from_bytes(&bytes).ok()?,
        ))
    }

    /// Returns the moves of the last known revision. Empty if there is none.
    pub async fn moves(&self) -> kit_graph::Moves {
        let known = self.last_known_graph().await;
        known.map(|(_, graph)| graph.moves()).unwrap_or_default()
    }

    /// Pauses the changes and repairs of `member`, or else all. The operator's name is added to the
    /// reason.
    ///
    /// # Errors
    /// If no manager answers, or the cluster is being destroyed.
    pub async fn pause(
        &self,
        member: Option<&Address>,
        why: Option<&str>,
    ) -> Result<Changed, OperatorError> {
        let by = author();
        // A long reason is shortened, so that the name fits.
        let room =
            kit_planner::MAX_PAUSE_REASON_CHARS.saturating_sub(by.chars().count() + " ()".len());
        let cut = |why: &str| why.chars().take(room).collect::<String>();
        let why = why.map_or_else(
            || format!("no reason given ({by})"),
            |why| format!("{} ({by})", cut(why)),
        );
        let member = match member {
            Some(address) => Some((address, self.committed_spec(None).await?)),
            None => None,
        };
        let pause = |state: &ClusterState| match &member {
            Some((address, spec)) => kit_planner::pause_member(state, spec, address, &why),
            None => kit_planner::pause(state, &why),
        };
        let changed = self
            .change_state(None, None, &|state| pause(state).map_err(refused))
            .await?;
        if self.route() != Route::Simulated {
            // A controller whose Docker stops before it has read the pause would start it again.
            sleep(3 * self.connection.policy().standby_every).await;
        }
        Ok(changed)
    }

    /// Continues after a pause or failures.
    ///
    /// # Errors
    /// If no manager answers, an address does not exist, or the cluster is being destroyed.
    pub async fn resume(
        &self,
        spec: Option<&Spec>,
        what: &Resume,
    ) -> Result<Changed, OperatorError> {
        let committed = self.committed_spec(spec).await?;
        self.change_state(spec, None, &|cluster_state| {
            kit_planner::resume(cluster_state, &committed, what).map_err(refused)
        })
        .await
    }

    /// Returns the snapshots of a member's volumes, and its retired volumes, each the newest first.
    ///
    /// # Errors
    /// If the provider does not answer, or the cluster or the member does not exist, or it has
    /// neither.
    pub async fn restore_sources(
        &self,
        address: &Address,
    ) -> Result<(Vec<Snapshot>, Vec<Volume>), OperatorError> {
        let known = self
            .last_known_graph()
            .await
            .ok()
            .and_then(|(_, graph)| Spec::from_graph(&graph).ok());
        let why = match known
            .as_ref()
            .map(|spec| (spec.content_of(address), spec.volume(address)))
        {
            Some((None, None)) => {
                return Err(refused(ChangeRefused::NoSuchAddress {
                    address: address.clone(),
                }));
            }
            Some((_, None)) if address.slot().is_some() => "only members have volumes",
            Some((_, None)) => "it has no volume",
            Some(_) if self.provider().snapshots().is_none() => {
                "the provider of this cluster takes none; `kitc backup` saves the Swarm's state"
            }
            Some((_, Some(volume))) if volume.snapshots.is_none() => {
                "add `snapshots = { every = 24h }` to its volume"
            }
            Some(_) | None => "the first one is taken after the time in `every`",
        };
        let uid = self.existing_uid().await?;
        let snapshots = self.snapshots_of(&uid, address).await?;
        let mut retired = self.list(&uid, known.as_ref()).await?.retired;
        retired.retain(|volume| volume.ownership.address == *address);
        retired.sort_by_key(|volume| std::cmp::Reverse(volume.ownership.generation));
        if snapshots.is_empty() && retired.is_empty() {
            return Err(OperatorError::new(
                codes::CHANGE_REFUSED,
                format!("{address} has no snapshots: {why}"),
            ));
        }
        Ok((snapshots, retired))
    }

    /// Returns the snapshots of a member's volumes, the newest first. Empty if the provider takes
    /// none.
    pub(crate) async fn snapshots_of(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<Vec<Snapshot>, OperatorError> {
        let Some(snapshots) = self.provider().snapshots() else {
            return Ok(Vec::new());
        };
        self.call_provider(snapshots.snapshots_of(uid, address))
            .await
    }

    /// Commits the destruction, which ends all repairs. `managers` are the machines of the
    /// managers.
    ///
    /// # Errors
    /// If no manager answers.
    pub async fn begin_destruction(
        &self,
        spec: Option<&Spec>,
        managers: &BTreeSet<MachineId>,
    ) -> Result<Changed, OperatorError> {
        self.change_state(spec, None, &|cluster_state| {
            Ok(kit_planner::destroy(cluster_state, managers))
        })
        .await
    }

    /// Returns the specification of a stored revision, with the current counts.
    pub(crate) async fn spec_at(
        &self,
        reached: &Reached,
        revision: &RevisionId,
    ) -> Result<Arc<Spec>, OperatorError> {
        let spec = self.stored_revision_at(reached, revision).await?.spec;
        Ok(reached
            .cluster_state
            .as_ref()
            .map(|cluster_state| spec.scaled(&cluster_state.value))
            .unwrap_or(spec))
    }

    /// Returns the cluster state of a manager that answered, if the Swarm is initialized.
    pub(crate) async fn state_at<'a>(
        &self,
        reached: &'a Reached,
    ) -> Result<&'a ClusterState, OperatorError> {
        match &reached.cluster_state {
            Some(state) => Ok(&state.value),
            None => Err(self.no_state().await),
        }
    }

    /// Returns the specification of the committed revision.
    ///
    /// # Errors
    /// If no manager answers, or the revision cannot be read.
    pub async fn committed_spec(&self, spec: Option<&Spec>) -> Result<Arc<Spec>, OperatorError> {
        let reached = self.reach_for(spec).await?;
        self.spec_at(&reached, &self.state_at(&reached).await?.revision)
            .await
    }

    pub(crate) async fn revision_at(
        &self,
        reached: &Reached,
        revision: &RevisionId,
    ) -> Result<Arc<[u8]>, OperatorError> {
        let unreadable = |why: &str| {
            OperatorError::new(
                codes::NO_MANAGER_ANSWERS,
                format!("cannot read revision {}: {why}", revision.short()),
            )
        };
        match timeout(self.time_limit(), reached.store().revision(revision)).await {
            Ok(Ok(bytes)) => Ok(bytes),
            Ok(Err(StoreError::Corrupt(why))) => Err(damaged(revision, &why)),
            Ok(Err(StoreError::NoRevision(_))) => {
                Err(damaged(revision, "the Swarm no longer has it"))
            }
            Ok(Err(error)) => Err(unreadable(&error.to_string())),
            Err(_) => Err(unreadable("the Swarm did not answer in time")),
        }
    }

    /// Stores the committed revision again if its copy in the Swarm is damaged.
    ///
    /// # Errors
    /// If no manager answers, or the copy stays damaged.
    pub async fn repair_revision(
        &self,
        revision: &Revision,
        progress: &dyn Progress,
    ) -> Result<(), OperatorError> {
        let reached = self.reach_for(Some(&revision.spec)).await?;
        let id = &revision.spec.revision;
        if self.spec_at(&reached, id).await.is_ok() {
            return Ok(());
        }
        self.put(&reached, id, &revision.bytes).await?;
        self.spec_at(&reached, id)
            .await
            .map_err(|error| OperatorError {
                help: None,
                ..error
            })?;
        progress.step(&format!("stored revision {} again", id.short()));
        Ok(())
    }
}

/// Converts a refused change to an error with a code.
pub(crate) fn refused(refusal: ChangeRefused) -> OperatorError {
    let message = refusal.to_string();
    let (code, help) = match refusal {
        ChangeRefused::BaseMoved { .. } => (
            codes::BASE_MOVED,
            "see the changes with `kitc history`, then plan and commit again",
        ),
        ChangeRefused::NoSuchAddress { .. } => {
            (codes::NO_SUCH_MEMBER, "`kitc status` lists the addresses")
        }
        ChangeRefused::NoSuchRevision { history, .. } if history.is_empty() => {
            return OperatorError::new(
                codes::NO_SUCH_REVISION,
                "no earlier revision: the current one is the first",
            );
        }
        ChangeRefused::NoSuchRevision { .. } | ChangeRefused::AmbiguousRevision { .. } => (
            codes::NO_SUCH_REVISION,
            "`kitc history` lists the revisions",
        ),
        ChangeRefused::Pairing { .. } | ChangeRefused::IpCrossed { .. } => (
            codes::CHANGE_REFUSED,
            "write the committed value again. A member with another ID starts with an empty volume; to give it this IP \
             address, remove the former member in one commit, and add it in the next",
        ),
        ChangeRefused::ServiceSize { .. } => (
            codes::CHANGE_REFUSED,
            "add the script to the group; the page \"Stateful services\" of the documentation describes it",
        ),
        ChangeRefused::Network { .. } => (
            codes::CHANGE_REFUSED,
            "give the network its former settings, and add a `moved` line if it has another address. To use a new \
             network, create another cluster in it",
        ),
        ChangeRefused::OtherFirstAddress {
            address, committed, ..
        } if address == committed => (codes::CHANGE_REFUSED, "remove the `moved` line for it"),
        ChangeRefused::OtherFirstAddress { .. } => (
            codes::CHANGE_REFUSED,
            "keep the `moved` line in the file: the provider knows machines and volumes by their first address",
        ),
        ChangeRefused::MovedKind { .. } => (codes::CHANGE_REFUSED, "correct or remove the line"),
        ChangeRefused::GroupRole { .. } => (
            codes::CHANGE_REFUSED,
            "add a group with another name for the new role",
        ),
        ChangeRefused::OtherCluster { .. } => (
            codes::CHANGE_REFUSED,
            "write the committed value again; it cannot change while the cluster exists",
        ),
        ChangeRefused::NothingChanged
        | ChangeRefused::Destroying
        | ChangeRefused::OrderImpossible { .. }
        | ChangeRefused::NotPossible { .. }
        | ChangeRefused::OverlayPool { .. }
        | ChangeRefused::Resource { .. } => {
            return OperatorError::new(codes::CHANGE_REFUSED, message);
        }
    };
    OperatorError::new(code, message).with_help(help)
}
