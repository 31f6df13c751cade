//! Recovery of a cluster without quorum by the operator. If one manager still runs, its controller
//! creates the others by itself, but does not detach a volume by force from a terminated machine.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{
    Action, Address, BootInstant, ClusterUid, Inventory, Leadership, MachineState, Outcome, Plan,
    Spec, Volume, short_duration,
};
use kit_planner::{RetryTracker, host_problem};
use kit_system::{OperatorError, codes};
use tokio::time::{Instant, sleep};

use crate::apply::check_not_fatal;
use crate::boots::BootWatch;
use crate::condition::about_address;
use crate::expired::{ElectionAbility, Recovery};
use crate::logins::Logins;
use crate::lost_states::LostStates;
use crate::reach::candidates;
use crate::{Operator, Progress, Route, is_simulated};

/// Timeout of a recovery: slow machines boot, and elect a leader. It grows with `start_timeout`.
const TIME_LIMIT: Duration = Duration::from_mins(15);

/// Time in which a new machine starts its SSH server. After it, a recovery no longer waits for
/// managers that it cannot log in to.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(90);

/// Interval between checks.
const POLL_INTERVAL: Duration = Duration::from_millis(1000);

/// Advice for a cluster that may have no Swarm state left.
const FROM_BACKUP: &str =
    "if all managers have lost their Swarm state, `kitc recover --from-backup` restores a backup";

/// State of the managers at the start of a recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    /// Nothing was done to them yet.
    AsFound,
    /// Hosts were restarted, and are booting.
    RebootedHosts,
    /// The cluster was destroyed, and starts again on its volumes.
    Destroyed,
}

/// Result of a recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Recovered {
    /// A manager answers.
    Answers,
    /// Enough managers run to elect a leader. None can be reached from here.
    Runs,
    /// A manager started the Swarm again. These others must rejoin as new nodes.
    StartedAgain(Vec<Address>),
}

/// State of a recovery of managers, between its rounds.
struct RecoveryRun<'a> {
    operator: &'a Operator,
    uid: &'a ClusterUid,
    spec: &'a Spec,
    recovery: &'a Recovery,
    progress: &'a dyn Progress,
    /// True if the cluster was destroyed.
    restarts: bool,
    boot_timeout: Duration,
    election_timeout: Duration,
    attempts: RetryTracker,
    boots: BootWatch,
    /// Boot time since which enough managers run without interruption and none answers.
    enough_since: Option<BootInstant>,
    first_absent: BTreeMap<Address, BootInstant>,
    /// Members whose machine this recovery created.
    created: BTreeSet<Address>,
    electing: ElectionAbility,
    /// Time of the first check of the managers' certificates.
    running_since: Option<Instant>,
}

/// Result of one round of a recovery.
enum Round {
    Done(Recovered),
    /// The next round follows without a pause.
    Repeat,
    WaitsFor(String),
}

impl RecoveryRun<'_> {
    async fn round(&mut self) -> Result<Round, OperatorError> {
        let Self {
            operator,
            uid,
            spec,
            progress,
            ..
        } = *self;
        if let Some(recovered) = self.try_managers().await {
            return Ok(Round::Done(recovered));
        }
        let inventory = match operator.list(uid, Some(spec)).await {
            Ok(inventory) => inventory,
            Err(error) => return Ok(Round::WaitsFor(error.in_one_line())),
        };
        let absent = operator.confirmed_absent(spec, &inventory, &mut self.first_absent);
        // Once enough managers run, they elect a leader, and its controller repairs the
        // others.
        let electors = electors(spec, &inventory);
        let boot_problem = match operator
            .watch_boots(spec, &inventory, &mut self.boots, progress)
            .await
        {
            // The other managers may be enough for a leader.
            Err(error) if error.code == codes::NOT_FORMED => Some(error.in_one_line()),
            problem => problem?,
        };
        let boot_problem =
            boot_problem.or(operator.supply_managers(spec, &inventory, progress).await);
        if electors.is_some()
            && let Some(recovered) = self
                .check_logins_and_certificates(&inventory, boot_problem.is_some())
                .await?
        {
            return Ok(Round::Done(recovered));
        }
        if let Some(recovered) = self.election_result() {
            return Ok(Round::Done(recovered));
        }
        let now = operator.connection.clock_now();
        self.enough_since = electors.as_ref().and(self.enough_since.or(Some(now.boot)));
        let is_late = self
            .enough_since
            .is_some_and(|since| now.since(since) >= self.election_timeout);
        if is_late
            && matches!(
                self.electing,
                ElectionAbility::Unknown(_) | ElectionAbility::Able
            )
        {
            self.force_new_cluster(&inventory).await?;
            return Ok(Round::Repeat);
        }
        let plan = if electors.is_some() {
            Plan::default()
        } else {
            self.election_timeout = self.boot_timeout;
            let plan = if self.restarts {
                kit_planner::restart
            } else {
                kit_planner::recover
            };
            plan(spec, uid, &inventory, &absent, &mut self.attempts, now)
        };
        self.send_steps(&plan).await?;
        Ok(Round::WaitsFor(match plan.blocked.first() {
            Some(blocked) => about_address(blocked.address.as_ref(), &blocked.reason),
            None => boot_problem.unwrap_or_else(|| {
                self.electing
                    .waits(electors.as_deref().unwrap_or("the managers"))
            }),
        }))
    }

    /// Returns the result of the recovery if a manager answers.
    async fn try_managers(&mut self) -> Option<Recovered> {
        let managers = candidates(Some(self.spec), None);
        let reached = self.operator.reach(&managers).await.ok()?;
        self.enough_since = None;
        // The first leader commits that the destruction is over.
        let is_over = reached
            .cluster_state
            .as_ref()
            .is_some_and(|cluster_state| !cluster_state.value.destroying);
        (is_over || !self.restarts).then(|| match &self.electing {
            ElectionAbility::StartedAgain(lost) => Recovered::StartedAgain(lost.clone()),
            ElectionAbility::Unknown(_) | ElectionAbility::Able | ElectionAbility::Elected => {
                Recovered::Answers
            }
        })
    }

    /// Checks managers that are enough for an election. Ends the recovery if no login works.
    async fn check_logins_and_certificates(
        &mut self,
        inventory: &Inventory,
        has_boot_problem: bool,
    ) -> Result<Option<Recovered>, OperatorError> {
        let Self {
            operator,
            spec,
            recovery,
            progress,
            ..
        } = *self;
        if self
            .running_since
            .is_some_and(|since| since.elapsed() >= LOGIN_TIMEOUT)
            && !has_boot_problem
            && operator
                .login_errors(spec, inventory, recovery)
                .await
                .is_some()
        {
            return Ok(Some(Recovered::Runs));
        }
        // Only this check shows a leader of managers that are reached over SSH.
        if self.is_api_only() || matches!(self.electing, ElectionAbility::Unknown(_)) {
            let since = *self.running_since.get_or_insert_with(Instant::now);
            self.electing = operator
                .check_certificates(spec, inventory, since, recovery, progress)
                .await?;
        }
        Ok(None)
    }

    fn is_api_only(&self) -> bool {
        self.operator.route() == Route::ProviderOnly
    }

    /// Returns the result of the recovery for an operator that reaches only the provider.
    fn election_result(&self) -> Option<Recovered> {
        if !self.is_api_only() {
            return None;
        }
        match &self.electing {
            ElectionAbility::Unknown(_) | ElectionAbility::Able => None,
            // A slow machine of this recovery may still need `kitc`. The leader
            // replaces one that never boots.
            ElectionAbility::Elected
                if self
                    .created
                    .iter()
                    .any(|member| !self.boots.has_started(member))
                    && self
                        .running_since
                        .is_some_and(|since| since.elapsed() < LOGIN_TIMEOUT) =>
            {
                None
            }
            ElectionAbility::Elected => Some(Recovered::Answers),
            ElectionAbility::StartedAgain(lost) => Some(Recovered::StartedAgain(lost.clone())),
        }
    }

    /// Starts the Swarm again after an election has timed out, if the operator has named the only
    /// manager that still has its volume.
    async fn force_new_cluster(&mut self, inventory: &Inventory) -> Result<(), OperatorError> {
        let Self {
            operator,
            spec,
            recovery,
            progress,
            ..
        } = *self;
        let Some(lost) = lost_volumes(spec, inventory) else {
            return Err(operator
                .no_election(spec, inventory, recovery, self.election_timeout)
                .await);
        };
        let member = recovery
            .force_new_cluster
            .as_ref()
            .filter(|it| lost.survivors == [(*it).clone()]);
        operator
            .force_new_cluster(
                spec,
                member.ok_or_else(|| lost.error(spec))?,
                recovery,
                progress,
            )
            .await?;
        self.electing = ElectionAbility::StartedAgain(Vec::new());
        Ok(())
    }

    async fn send_steps(&mut self, plan: &Plan) -> Result<(), OperatorError> {
        for step in &plan.steps {
            let outcome = self
                .operator
                .send(self.uid, step, &mut self.attempts, self.progress)
                .await;
            check_not_fatal(step, outcome.as_ref())?;
            if matches!(
                (&step.action, outcome),
                (Action::CreateMachine(_), Some(Outcome::Done))
            ) {
                self.created.insert(step.address.clone());
            }
        }
        Ok(())
    }
}

impl Operator {
    /// Starts stopped managers and creates missing ones, with their IP addresses and volumes, until
    /// one answers. The Swarm and its nodes stay the same. If enough managers run to elect a
    /// leader, it only waits for them. If their certificates expired, the manager in `recovery`
    /// starts the Swarm again.
    ///
    /// # Errors
    /// If a manager answers, or enough run and none can be reached; if the Swarm was never
    /// initialized; after a timeout; or if certificates expired and `recovery` has no manager.
    pub async fn recover(
        &self,
        spec: &Spec,
        recovery: &Recovery,
        progress: &dyn Progress,
    ) -> Result<Recovered, OperatorError> {
        let (uid, inventory) = self.check_recovery(spec, recovery).await?;
        let voting = self.revision_with_removed_voters().await;
        let spec = voting.as_deref().unwrap_or(spec);
        let started_without = match self.last_state(spec, &inventory, recovery).await? {
            Some((member, lost)) => {
                self.force_new_cluster(spec, &member, recovery, progress)
                    .await?;
                self.wait_for_answer(spec).await;
                Some(lost)
            }
            None => {
                self.recover_hosts(&uid, spec, &inventory, recovery, progress)
                    .await?
            }
        };
        let recovered = match started_without {
            Some(lost) => Recovered::StartedAgain(lost),
            None => {
                let are_booting = self.has_hosts() && !inventory.problems.is_empty();
                let start = if are_booting {
                    Start::RebootedHosts
                } else {
                    Start::AsFound
                };
                self.recover_managers(&uid, spec, start, recovery, progress)
                    .await?
            }
        };
        if let Recovered::StartedAgain(lost) = &recovered
            && !lost.is_empty()
            && self.route() != Route::ProviderOnly
        {
            // By choosing one manager, the operator approved that the others rejoin as new nodes.
            self.change_state(Some(spec), None, &|cluster_state| {
                Ok(kit_planner::allow_rejoin(cluster_state, lost))
            })
            .await?;
        }
        Ok(recovered)
    }

    /// Returns the manager of `recovery` and all others, if only that one has a Swarm state.
    ///
    /// # Errors
    /// If too few managers have a state for an election, and `recovery` does not name the only one.
    async fn last_state(
        &self,
        spec: &Spec,
        inventory: &Inventory,
        recovery: &Recovery,
    ) -> Result<Option<(Address, Vec<Address>)>, OperatorError> {
        let states = self.lost_states(spec, inventory, recovery).await;
        let Some(states) = states.filter(LostStates::is_complete) else {
            return Ok(None);
        };
        match &recovery.force_new_cluster {
            Some(member) if states.only_survivor() == Some(member) => {
                Ok(Some((member.clone(), states.lost)))
            }
            _ => Err(states.error()),
        }
    }

    /// Waits for a manager of a Swarm that was started again, at most for the time limit of a call.
    pub(crate) async fn wait_for_answer(&self, spec: &Spec) {
        let begun = Instant::now();
        while self.reach_for(Some(spec)).await.is_err() && begun.elapsed() < self.time_limit() {
            sleep(self.connection.poll_interval()).await;
        }
    }

    /// Checks that the cluster needs a recovery, and returns its ID and inventory. Changes nothing.
    ///
    /// # Errors
    /// If the Swarm has a leader or may have one, was never initialized, or was destroyed.
    pub async fn check_recovery(
        &self,
        spec: &Spec,
        recovery: &Recovery,
    ) -> Result<(ClusterUid, Inventory), OperatorError> {
        let not_formed = || {
            let help = format!("create it with `kitc apply FILE`; {FROM_BACKUP}");
            self.not_formed().with_help(help)
        };
        let uid = self.cluster_claim().await?.ok_or_else(not_formed)?.uid;
        // The quorum needs a removed manager until its demotion is committed.
        let voting = self.revision_with_removed_voters().await;
        let spec = voting.as_deref().unwrap_or(spec);
        let inventory = self.list(&uid, Some(spec)).await?;
        // An incomplete listing proves nothing. The recovery waits for a complete one.
        if inventory.complete && !kit_planner::is_formed(&inventory) {
            return Err(not_formed());
        }
        if let Some(destroyed) = self.if_destroyed(Some(spec)).await {
            return Err(destroyed);
        }
        let mut answers = match self.reach_for(Some(spec)).await {
            Ok(reached) if reached.cluster_state.is_none() => return Err(self.state_lost()),
            reached => reached.ok().map(|reached| reached.via),
        };
        if self.route() == Route::ProviderOnly {
            answers = self
                .manager_with_leader(spec, &present_managers(spec, &inventory), recovery)
                .await;
        }
        if let Some(manager) = answers {
            let message = format!("{manager} answers, so the cluster does not need a recovery");
            return Err(OperatorError::new(codes::MANAGERS_RUN, message).with_help(
                "the controllers repair the other managers; `kitc status` shows the progress",
            ));
        }
        // If no manager can be reached, those that run may have a leader.
        if let Some(electors) = electors(spec, &inventory)
            && let Some(causes) = self.login_errors(spec, &inventory, recovery).await
        {
            let message =
                format!("{electors} are running, which is enough to elect a Swarm leader");
            return Err(OperatorError::new(codes::MANAGERS_RUN, message).with_causes(causes).with_help(
                "only a login to them shows if they have a leader; `kitc explain KIT8030` says what that needs",
            ));
        }
        if self.has_hosts() {
            self.check_recovery_is_needed(spec, &inventory, recovery)
                .await?;
        }
        Ok((uid, inventory))
    }

    /// Returns the error of each running manager, if this process sees only the provider, and can
    /// log in to none of them.
    async fn login_errors(
        &self,
        spec: &Spec,
        inventory: &Inventory,
        recovery: &Recovery,
    ) -> Option<Vec<String>> {
        if self.route() != Route::ProviderOnly || recovery.tunnel.is_some() {
            return None;
        }
        let mut errors = Vec::new();
        for member in present_managers(spec, inventory) {
            for machine in inventory.live_machines_of(&member) {
                errors.push(format!(
                    "{member}: {}",
                    Logins::of(&self.connection)
                        .working(inventory, machine)
                        .await
                        .err()?
                ));
            }
        }
        Some(errors)
    }

    /// Starts a destroyed cluster again on its volumes, with the same Swarm and nodes. Returns once
    /// its managers answer and continue by themselves.
    ///
    /// # Errors
    /// If the provider refuses permanently, or no manager answers in time.
    pub async fn restart(
        &self,
        spec: &Spec,
        progress: &dyn Progress,
    ) -> Result<Recovered, OperatorError> {
        let uid = self.existing_uid().await?;
        // The file may have other managers than the Swarm.
        let mut restarted = self
            .cached(&uid)
            .await
            .map_or_else(|| spec.clone(), |(_, spec)| (*spec).clone());
        // Its firewall may admit the operator's new address, which is needed before anything can be
        // committed.
        for resource in &mut restarted.resources {
            let in_file = spec
                .resources
                .iter()
                .find(|in_file| in_file.address == resource.address);
            if let Some(changed) = in_file.filter(|it| resource.can_become(it)) {
                resource.clone_from(changed);
            }
        }
        self.recover_managers(
            &uid,
            &restarted,
            Start::Destroyed,
            &Recovery::default(),
            progress,
        )
        .await
    }

    async fn recover_managers(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        start: Start,
        recovery: &Recovery,
        progress: &dyn Progress,
    ) -> Result<Recovered, OperatorError> {
        let time_limit = spec.time_for_starts(TIME_LIMIT);
        let deadline = Instant::now() + time_limit;
        // Time for managers that run to elect a leader. It exceeds the minute that the check of
        // their certificates may take. Machines that this recovery starts must boot first.
        let boot_timeout = self.boot_timeout(spec);
        let election_timeout = if start == Start::AsFound {
            2 * self.connection.policy().after_election
        } else {
            boot_timeout
        };
        let mut run = RecoveryRun {
            operator: self,
            uid,
            spec,
            recovery,
            progress,
            restarts: start == Start::Destroyed,
            boot_timeout,
            election_timeout,
            attempts: RetryTracker::default(),
            boots: BootWatch::default(),
            enough_since: None,
            first_absent: BTreeMap::new(),
            created: BTreeSet::new(),
            electing: ElectionAbility::Unknown(None),
            running_since: None,
        };
        loop {
            let waits_for = match run.round().await? {
                Round::Done(recovered) => return Ok(recovered),
                Round::Repeat => continue,
                Round::WaitsFor(waits_for) => waits_for,
            };
            progress.waits_for(&self.translate(&waits_for));
            if Instant::now() >= deadline {
                return Err(OperatorError::new(
                    codes::NOT_CONVERGED,
                    format!("no manager answers after {} min; waiting for {waits_for}", time_limit.as_secs() / 60),
                )
                .with_help("`kitc status` shows the state of each manager; run the same command again to continue"));
            }
            self.wait_to_list(POLL_INTERVAL).await;
        }
    }

    /// Returns the error of managers whose machines have run for `waited` without a leader, with
    /// the state of each.
    async fn no_election(
        &self,
        spec: &Spec,
        inventory: &Inventory,
        recovery: &Recovery,
        waited: Duration,
    ) -> OperatorError {
        let (mut causes, mut failing) = (Vec::new(), Vec::new());
        let managers = present_managers(spec, inventory);
        for member in &managers {
            let leadership = match self.route() == Route::ProviderOnly {
                true => match self.state_of(spec, member, recovery).await {
                    Ok(_) => Leadership::NoLeader(
                        "its Docker is not running, or knows no leader".to_owned(),
                    ),
                    Err(error) => Leadership::Unknown(error.to_string()),
                },
                false => self.leadership_at(member).await,
            };
            let Some(why) = leadership.why_no_leader() else {
                continue;
            };
            if matches!(leadership, Leadership::NoLeader(_)) {
                causes.push(format!("{member}: {why}"));
            } else {
                causes.push(format!(
                    "{member}: {}",
                    host_problem(inventory, member).as_deref().unwrap_or(why)
                ));
                failing.push(member.as_str());
            }
        }
        let first = failing
            .first()
            .copied()
            .or(managers.first().map(Address::as_str))
            .unwrap_or("MEMBER");
        let mut help = match is_simulated(&spec.provider.kind) {
            true if failing.is_empty() => {
                "`kitc simulate status` shows the faults of the simulated machines".to_owned()
            }
            true => format!(
                "`kitc simulate start-docker {}` starts their Docker",
                failing.join(" ")
            ),
            false => format!("`kitc logs {first}` shows the log of its Docker"),
        };
        help.push_str(
            ". The managers elect a leader by themselves once Docker works on most of them",
        );
        if recovery.force_new_cluster.is_some() {
            help.push_str(". --force-new-cluster was not used: it is for expired certificates and for lost hosts");
        }
        if !is_simulated(&spec.provider.kind) {
            help.push_str(&format!("; {FROM_BACKUP}"));
        }
        let why = format!(
            "enough managers are running, but they elected no leader within {}",
            short_duration(waited)
        );
        OperatorError::new(codes::NO_MANAGER_ANSWERS, why)
            .with_causes(causes)
            .with_help(help)
    }

    /// Returns the members whose machines are missing from this listing and from an earlier one.
    pub(crate) fn confirmed_absent(
        &self,
        spec: &Spec,
        inventory: &Inventory,
        first_absent: &mut BTreeMap<Address, BootInstant>,
    ) -> BTreeSet<Address> {
        // An incomplete listing proves no absence.
        if !inventory.complete {
            return BTreeSet::new();
        }
        let absent: BTreeSet<Address> = spec
            .managers()
            .iter()
            .filter(|address| inventory.live_machines_of(address).next().is_none())
            .cloned()
            .collect();
        first_absent.retain(|address, _| absent.contains(address));
        let now = self.connection.clock_now();
        let distance = if inventory.strong {
            Duration::ZERO
        } else {
            self.connection.policy().absence_interval
        };
        absent
            .into_iter()
            .filter(|address| {
                now.since(*first_absent.entry(address.clone()).or_insert(now.boot)) >= distance
            })
            .collect()
    }
}

/// Managers of a Swarm whose majority has no volume any more.
struct LostVolumes {
    lost: Vec<Address>,
    survivors: Vec<Address>,
}

/// Returns the managers with and without a volume, if too few have one for any election.
fn lost_volumes(spec: &Spec, inventory: &Inventory) -> Option<LostVolumes> {
    let group = spec.manager_group().filter(|_| inventory.complete)?;
    let (survivors, lost): (Vec<_>, Vec<_>) = group
        .members
        .iter()
        .cloned()
        .partition(|member| inventory.volume_of(member).is_some());
    (survivors.len() < kit_planner::majority(group.count) as usize)
        .then_some(LostVolumes { lost, survivors })
}

impl LostVolumes {
    fn error(&self, spec: &Spec) -> OperatorError {
        let lost = self.lost.iter().join(", ");
        let why = format!(
            "the managers can never elect a leader, because the volumes of {lost} are gone"
        );
        let help = match &self.survivors[..] {
            _ if is_simulated(&spec.provider.kind) => {
                "a simulated Swarm cannot start again without a majority".to_owned()
            }
            [member] => format!(
                "`kitc recover --force-new-cluster {member}` starts the Swarm again from the state of that manager; its last changes \
                 may be missing. Then `kitc resume --replace-volume MEMBER` gives each of the others an empty volume"
            ),
            _ => "stop Docker on all but one manager, and run `docker swarm init --force-new-cluster` on that one"
                .to_owned(),
        };
        OperatorError::new(codes::MANAGERS_LOST, why).with_help(help)
    }
}

/// Returns the managers that run with their volumes, if they are enough to elect a leader.
fn electors(spec: &Spec, inventory: &Inventory) -> Option<String> {
    let present = present_managers(spec, inventory);
    // The tag of its volume shows that a member is a voter.
    let voters = inventory.joined_managers(spec).len();
    let voters = u32::try_from(voters).unwrap_or(u32::MAX);
    (present.len() >= kit_planner::majority(voters) as usize).then(|| present.iter().join(", "))
}

/// Returns the managers whose machine runs with its volume, or is in an unknown state.
fn present_managers(spec: &Spec, inventory: &Inventory) -> Vec<Address> {
    spec.managers()
        .iter()
        .filter(|address| {
            let volume = inventory.volume_of(address).filter(|volume| volume.formed);
            let holder = volume
                .and_then(Volume::holder)
                .map(|holder| &holder.machine);
            inventory.machines_of(address).any(|machine| {
                machine.state == MachineState::Unknown
                    || machine.state == MachineState::Running && holder == Some(&machine.id)
            })
        })
        .cloned()
        .collect()
}
