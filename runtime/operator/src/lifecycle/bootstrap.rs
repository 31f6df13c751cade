//! Creation of a cluster.
//!
//! The operator creates the cluster's claim, the declared resources, the volumes and the first
//! machines. Once the first manager has initialized the Swarm, the controllers do everything else.

use std::cell::OnceCell;
use std::fs;
use std::time::Duration;

use kit_model::{
    Action, Address, CallError, ClusterClaim, ClusterUid, Condition, CreationKey, ErrorClass,
    Generation, Inventory, Kitc, Plan, RevisionId, Spec, Step, Token,
};
use kit_provider::Revision;
use kit_provider::user_data::{Program, UserDataError, own_programs};
use kit_system::random::random_uid;
use kit_system::{OperatorError, ResultExt as _, atomic_file, codes, private_directory};
use tokio::time::Instant;

use super::first_manager::FirstManager;
use super::restarts::Restarts;
use crate::driver::Driver;
use crate::driver::boots::LOGIN_HELP;
use crate::follow::targets_of;
use crate::hosts::describe_host_problem;
use crate::operator::within;
use crate::recovery::managers::Managers;
use crate::{Operator, Progress, Result, Route, TargetProgress};

/// Interval at which the first manager is asked for the error of its boot.
const BOOT_CHECK_EVERY: Duration = Duration::from_secs(10);

impl Operator {
    /// Claims the cluster's name, or returns the existing claim.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn claim(&self) -> Result<ClusterClaim> {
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
    /// and repeated, also by several operators at once. Returns true if this process created the
    /// first manager, which then initialized the Swarm with the given revision.
    ///
    /// # Errors
    /// If the provider refuses permanently, another command ends the first manager, or the Swarm is
    /// not initialized within `timeout`.
    pub async fn bootstrap(
        &self,
        revision: &Revision,
        timeout: Duration,
        progress: &dyn Progress,
    ) -> Result<bool> {
        let revision = &self.initial_revision(revision)?;
        self.prepare_provider(revision, &revision.spec, progress)
            .await?;
        let (uid, spec) = (self.claim().await?.uid, &*revision.spec);
        let mut driver = Driver::new(self, &uid, spec, timeout, progress);
        let mut waits_for = String::new();
        let (mut key, mut rounds) = (None::<CreationKey>, Rounds::default());
        // The other managers get `kitc` from the first one, and report to it.
        let first_manager = spec.managers().get(..1).unwrap_or_default();
        let (mut boot_error, mut next_boot_check) = (None, Instant::now() + BOOT_CHECK_EVERY);
        let (mut first, mut restarts) = (FirstManager::default(), Restarts::default());
        loop {
            match driver.list().await {
                // Checked before each request: once the Swarm is initialized, the operator creates
                // nothing more.
                Ok(inventory) if kit_planner::is_formed(&inventory) => {
                    self.expect_leader(first_manager.first());
                    // A key that stays is worthless once the first machines have joined.
                    let _ = atomic_file::remove(&self.directory().join(CREATION_KEY));
                    if key.is_some()
                        && !spec.fingerprints.is_empty()
                        && let Some(store) = self.provider().secret_store()
                    {
                        // The first manager usually deleted its secrets already. After an error, they
                        // are deleted with the cluster.
                        let _ = store.forget_secrets(&uid).await;
                    }
                    // The answer to the request may have been lost.
                    let mut tokens = inventory.live_machines().map(|it| &it.ownership.token);
                    let is_own =
                        key.is_some_and(|key| tokens.any(|it| key.mark(it, &spec.revision) == *it));
                    return Ok(is_own || driver.done.iter().any(creates_first_manager));
                }
                Ok(inventory) => {
                    if let (None, Some(seed)) = (&key, spec.seed()) {
                        self.prepare_first_manager(&seed.address, revision).await?;
                        key = Some(self.creation_key()?);
                    }
                    let mut plan = driver.plan_bootstrap(
                        &inventory,
                        key.as_ref().filter(|_| !names_other_program(spec)),
                    );
                    let now = Instant::now();
                    restarts.observe(&inventory, now);
                    plan.steps
                        .retain(|step| !restarts.is_too_early(&step.action, now));
                    if let Some(seed) = spec.seed() {
                        first.check(
                            (&seed.address, &seed.content),
                            &inventory,
                            &plan,
                            boot_error.is_some(),
                        )?;
                    }
                    if let Some(result) = driver.send_next(&plan, &inventory, &mut rounds).await? {
                        waits_for = result;
                        // The next step follows at once. The same one is repeated only after a
                        // pause, because listings may lag.
                        if !driver.poller.is_over() {
                            continue;
                        }
                    } else if plan.steps.is_empty() {
                        if self.route() == Route::ProviderOnly {
                            boot_error = driver.watch_boots_of(first_manager, &inventory).await?;
                        } else if driver.supplies_through_api()
                            && let Some(problem) =
                                driver.watch_boots_of(first_manager, &inventory).await?
                        {
                            boot_error = Some(problem);
                        } else if Instant::now() >= next_boot_check && !self.has_hosts() {
                            boot_error = self.first_manager_error(spec, &plan).await;
                            next_boot_check = Instant::now() + BOOT_CHECK_EVERY;
                        }
                        let of_host = plan.blocked.first().and_then(|blocked| {
                            describe_host_problem(&inventory, blocked.address.as_ref()?)
                        });
                        waits_for = boot_error
                            .clone()
                            .or(of_host)
                            .or(driver.first_condition(&plan))
                            .unwrap_or(waits_for);
                    }
                    // The lines of the machines say that already, and a message hides them in a log.
                    let only_boots = plan.blocked.first().is_some_and(|blocked| {
                        matches!(
                            blocked.reason,
                            Condition::Joining { .. } | Condition::HostBusy { .. }
                        )
                    }) && driver.first_condition(&plan).as_ref()
                        == Some(&waits_for);
                    let message = if only_boots { "" } else { &waits_for };
                    progress.targets(first_targets(spec, &inventory), message);
                }
                Err(error) => waits_for = error.in_one_line(),
            }
            if !driver.pause(&mut rounds).await {
                break;
            }
        }
        let help = if boot_error.is_some() && !driver.boots.unreachable.is_empty() {
            LOGIN_HELP
        } else if let (Route::ProviderOnly, Some(seed)) = (self.route(), spec.seed()) {
            &format!(
                "run the same command again to continue; if the first manager runs, `{}` shows its boot",
                Kitc::Logs(seed.address.as_str().into())
            )
        } else {
            "run the same command again to continue"
        };
        let why = format!(
            "the Swarm of {} was not initialized within {} s (--timeout); waiting for {waits_for}",
            self.cluster(),
            timeout.as_secs()
        );
        Err(OperatorError::new(codes::NOT_FORMED, why).with_help(help))
    }

    /// Prepares the provider for a first manager of `revision`, and sets up the new hosts of `spec`.
    pub(crate) async fn prepare_provider(
        &self,
        revision: &Revision,
        spec: &Spec,
        progress: &dyn Progress,
    ) -> Result<()> {
        if let Some(bootstrap) = self.creation() {
            bootstrap
                .prepare(revision, &|line| progress.step(line))
                .await?;
        }
        self.prepare_hosts(spec, progress).await
    }

    /// Returns the revision to create the cluster with: `revision`, or the part of it that fits
    /// into the request for the first machine.
    pub(crate) fn initial_revision(&self, revision: &Revision) -> Result<Revision> {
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
        seed.zip(self.creation())
            .map_or(Ok(()), |(seed, bootstrap)| {
                bootstrap.check_size(&seed, &revision.bytes)
            })
    }

    /// Prepares what the first manager needs to initialize the Swarm with `revision`.
    async fn prepare_first_manager(&self, seed: &Address, revision: &Revision) -> Result<()> {
        match (self.creation(), self.route()) {
            (Some(bootstrap), route) => {
                bootstrap.finish_claim(revision).await?;
                if route == Route::ProviderOnly {
                    let directory = self.directory();
                    let line = format!("{}\n", revision.spec.revision);
                    // After an error, a later `kitc apply` must be repeated once.
                    let _ = private_directory::create(directory).and_then(|()| {
                        atomic_file::append(&directory.join(FIRST_REVISIONS), line.as_bytes())
                    });
                }
                Ok(())
            }
            (None, Route::Simulated) => self.cache_first_revision(seed, revision).await,
            (None, _) => {
                let cluster = self.cluster();
                let why = format!(
                    "cannot create {seed} as the first manager: cluster {cluster} already has managers"
                );
                Err(OperatorError::new(codes::CANNOT_APPLY, why))
            }
        }
    }

    /// Returns the key for the first manager. A repeated or concurrent command in the same directory
    /// gets the same one, and so sends the same requests.
    fn creation_key(&self) -> Result<CreationKey> {
        const MAX_BYTES: usize = 128;
        let random = kit_system::random::bytes().context(
            codes::STATE_UNREADABLE,
            "cannot read a random key from the kernel",
        )?;
        let (new, path) = (
            CreationKey::new(random),
            self.directory().join(CREATION_KEY),
        );
        let stored = private_directory::create(self.directory()).and_then(|()| {
            atomic_file::create_private(&path, &serde_json::to_vec(&new)?)?;
            atomic_file::read_json(&path, MAX_BYTES)
        });
        // Without the file, a repeated command leaves the remaining machines to the leader.
        Ok(stored.ok().flatten().unwrap_or(new))
    }

    /// Asks the running machine of the first manager for the error of its boot, which it has no
    /// leader to report to, or else for that of its controller.
    async fn first_manager_error(&self, spec: &Spec, plan: &Plan) -> Option<String> {
        let joining = plan
            .blocked
            .iter()
            .find(|blocked| matches!(blocked.reason, Condition::Joining { .. }))?;
        let address = joining.address.as_ref()?;
        let managers = Managers::new(self, spec, None);
        match within(BOOT_CHECK_EVERY, managers.last_boot_error(address))
            .await
            .ok()?
        {
            Some(why) => Some(format!(
                "{address}: {}; if the file is the cause, correct it and apply it",
                Condition::BootFailed { why }
            )),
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

    /// True if this computer has given `revision` to the first manager in a cloud, perhaps before
    /// the operator corrected the file.
    #[must_use]
    pub fn has_sent_first(&self, revision: &RevisionId) -> bool {
        let sent = fs::read_to_string(self.directory().join(FIRST_REVISIONS)).unwrap_or_default();
        sent.lines().any(|line| line == revision.as_str())
    }
}

/// Returns the targets of a cluster without a Swarm.
fn first_targets(spec: &Spec, inventory: &Inventory) -> Vec<TargetProgress> {
    // Hosts may be nodes of a running Swarm, which a takeover neither initializes nor joins.
    let [of_first, of_others] = inventory.wording().choose(
        [
            "it initializes the Swarm",
            "it starts, and then joins the Swarm",
        ],
        ["waits for Kit's controller"; 2],
    );
    let target = |address: Address| {
        let is_first = spec.seed().is_some_and(|seed| seed.address == address);
        let machine = inventory.live_machines_of(&address).next();
        let work = machine
            .and_then(|it| inventory.busy.get(&it.id))
            .map(ToString::to_string);
        let is_starting = is_first || machine.is_some();
        let waits_for = match inventory.resource(&address) {
            Some(resource) if resource.ready => None,
            _ if is_first => Some(work.as_deref().unwrap_or(of_first)),
            _ if is_starting => Some(work.as_deref().unwrap_or(of_others)),
            _ if spec.contains(&address) => Some("waits for the first manager"),
            _ => Some("is being created"),
        };
        TargetProgress {
            waits_for: waits_for.map(str::to_owned),
            is_queued: !is_starting,
            is_machine: spec.contains(&address),
            step: is_starting.then_some("starting"),
            address,
        }
    };
    targets_of(spec).map(target).collect()
}

/// Results of the earlier requests of a creation.
#[derive(Default)]
struct Rounds {
    /// Time of the first conflict for the first manager.
    conflict_since: OnceCell<Instant>,
    /// Set once all concurrent requests have failed. On a busy Docker host they slow each other
    /// down, so that none ends within its lease.
    max_requests: Option<usize>,
    short_pauses: u32,
}

impl Driver<'_> {
    fn plan_bootstrap(&mut self, inventory: &Inventory, key: Option<&CreationKey>) -> Plan {
        let mut plan = self.planner(inventory).bootstrap(key);
        // The operator may have corrected the file since an earlier attempt, such as the addresses
        // in a firewall.
        let mut changes =
            kit_planner::update_resources(self.spec, self.spec, self.uid, inventory, &[]).steps;
        changes.retain(|step| matches!(step.action, Action::CreateResource { changes: true, .. }));
        plan.steps.splice(..0, changes);
        plan
    }

    /// Waits for the next listing. Returns false if the time is over. Until the first manager runs
    /// `kitc`, each pause delays all machines: on EC2, for its volume, its start and its console.
    async fn pause(&mut self, rounds: &mut Rounds) -> bool {
        const SHORT_PAUSE: Duration = Duration::from_millis(500);
        const MAX_SHORT_PAUSES: u32 = 40;
        let has_budget = self.operator.provider().listing_pace().shortest.is_zero();
        if has_budget && self.boots.started.is_empty() && rounds.short_pauses < MAX_SHORT_PAUSES {
            rounds.short_pauses += 1;
            return self.poller.pause(SHORT_PAUSE).await;
        }
        self.poller.wait().await
    }

    /// Sends the step of one resource, or else all other steps at once, and pauses if they fail.
    /// Returns the description of one. None if all were sent shortly before.
    async fn send_next(
        &mut self,
        plan: &Plan,
        inventory: &Inventory,
        rounds: &mut Rounds,
    ) -> Result<Option<String>> {
        let (operator, spec, accepted) = (self.operator, self.spec, self.done.len());
        let is_final = |step: &Step, error: &CallError| {
            let is_first = spec.seed().is_some_and(|seed| seed.address == step.address);
            match (&step.action, error.class) {
                // The leader repeats the request, and a corrected file can then be committed.
                (Action::CreateMachine(_) | Action::AttachVolume { .. }, _) if !is_first => false,
                // Another operator may have been faster, which a listing shows in this time.
                (Action::CreateMachine(_), ErrorClass::Conflict) => {
                    rounds.conflict_since.get_or_init(Instant::now).elapsed()
                        > operator.policy().absence_interval
                }
                (_, ErrorClass::Fatal | ErrorClass::Conflict) => true,
                _ => operator.provider().remedy(&error.code).is_some(),
            }
        };
        // All machines wait until the first manager has `kitc`.
        let supply = async |driver: &mut Self| {
            if let Some(seed) = spec.seed() {
                driver.supply_early(&seed.address, inventory).await;
            }
        };
        // A provider may need the network to find the place of a volume.
        let is_resource = |step: &Step| matches!(step.action, Action::CreateResource { .. });
        let independent = plan
            .steps
            .chunk_by(|one, next| !is_resource(one) && !is_resource(next));
        let limit = rounds.max_requests.unwrap_or(usize::MAX);
        for steps in independent.flat_map(|steps| steps.chunks(limit)) {
            if let Some(result) = self.send_together(steps, is_final, supply).await? {
                if self.done.len() == accepted {
                    if steps.len() > 1 {
                        rounds.max_requests = Some(steps.len() / 2);
                    }
                    self.poller.wait().await;
                }
                return Ok(Some(result));
            }
        }
        Ok(None)
    }
}

/// True if the file gives a machine another `kitc` than this one, which may know no vouchers.
fn names_other_program(spec: &Spec) -> bool {
    let members = spec.members.values().map(|member| &member.machine);
    let machines = members.chain(spec.groups.values().map(|group| &group.machine));
    let mut programs = machines.filter_map(|machine| Program::of(machine).ok()?);
    programs.any(|named| {
        !own_programs()
            .iter()
            .any(|own| own.sha256() == named.sha256())
    })
}

fn creates_first_manager(step: &Step) -> bool {
    matches!(&step.action, Action::CreateMachine(request) if request.boot.seed)
}

/// File in a cluster's directory with the key of its first manager, until the Swarm is initialized.
const CREATION_KEY: &str = "creation-key";

/// File in a cluster's directory with the revisions that this computer has given to a first
/// manager, one a line.
const FIRST_REVISIONS: &str = "first-revisions";
