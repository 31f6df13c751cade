//! Starts and creates managers until they have elected a leader.

use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{
    Action, Address, BootInstant, ClusterUid, Inventory, Leadership, Plan, Spec, Step,
    short_duration,
};
use kit_planner::host_problem;
use kit_system::{OperatorError, codes};
use tokio::time::Instant;

use super::certificates::ElectionAbility;
use super::{FROM_BACKUP, Start, electors, present_managers};
use crate::driver::Driver;
use crate::{Operator, Progress, Recovered, Recovery, Result, Route, is_simulated};

/// Timeout of a recovery: slow machines boot, and elect a leader. It grows with `start_timeout`.
const TIME_LIMIT: Duration = Duration::from_mins(15);

/// Time in which a new machine starts its SSH server. After it, a recovery no longer waits for
/// managers that it cannot log in to.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(90);

/// State of a recovery of managers, between its rounds.
struct RecoveryRun<'a> {
    driver: Driver<'a>,
    recovery: &'a Recovery,
    /// True if the cluster was destroyed.
    restarts: bool,

    election_timeout: Duration,

    /// Boot time since which enough managers run without interruption and none answers.
    enough_since: Option<BootInstant>,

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
    async fn round(&mut self) -> Result<Round> {
        let Driver {
            operator,
            uid,
            spec,
            ..
        } = self.driver;
        if let Some(recovered) = self.try_managers().await {
            return Ok(Round::Done(recovered));
        }
        let inventory = match self.driver.list().await {
            Ok(inventory) => inventory,
            Err(error) => return Ok(Round::WaitsFor(error.in_one_line())),
        };
        let absent = self.driver.confirmed_absent(&inventory);
        // Once enough managers run, they elect a leader, and its controller repairs the
        // others.
        let electors = electors(spec, &inventory);
        let boot_problem = match self.driver.watch_boots(&inventory).await {
            // The other managers may be enough for a leader.
            Err(error) if error.code == codes::NOT_FORMED => Some(error.in_one_line()),
            problem => problem?,
        };
        let boot_problem = boot_problem.or(self.driver.supply_managers(&inventory).await);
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
        let now = operator.now();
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
            self.election_timeout = operator.boot_timeout(spec);
            let plan = if self.restarts {
                kit_planner::restart
            } else {
                kit_planner::recover
            };
            plan(
                spec,
                uid,
                &inventory,
                &absent,
                &mut self.driver.retries,
                now,
            )
        };
        self.driver.send_all(&plan.steps).await?;
        let election = self
            .electing
            .waits(electors.as_deref().unwrap_or("the managers"));
        Ok(Round::WaitsFor(
            self.driver
                .first_condition(&plan)
                .or(boot_problem)
                .unwrap_or(election),
        ))
    }

    /// Returns the result of the recovery if a manager answers.
    async fn try_managers(&mut self) -> Option<Recovered> {
        let reached = self
            .driver
            .operator
            .reach(self.driver.spec.managers())
            .await
            .ok()?;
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
    ) -> Result<Option<Recovered>> {
        let Driver {
            operator,
            spec,
            progress,
            ..
        } = self.driver;
        let recovery = self.recovery;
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
        self.driver.operator.route() == Route::ProviderOnly
    }

    /// Returns the result of the recovery for an operator that reaches only the provider.
    fn election_result(&self) -> Option<Recovered> {
        if !self.is_api_only() {
            return None;
        }
        let is_booting = |step: &Step| {
            matches!(step.action, Action::CreateMachine(_))
                && !self.driver.boots.has_started(&step.address)
        };
        match &self.electing {
            ElectionAbility::Unknown(_) | ElectionAbility::Able => None,
            // A slow machine of this recovery may still need `kitc`. The leader
            // replaces one that never boots.
            ElectionAbility::Elected
                if self.driver.done.iter().any(is_booting)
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
    async fn force_new_cluster(&mut self, inventory: &Inventory) -> Result<()> {
        let Driver {
            operator,
            spec,
            progress,
            ..
        } = self.driver;
        let recovery = self.recovery;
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
}

impl Operator {
    pub(super) async fn recover_managers(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        start: Start,
        recovery: &Recovery,
        progress: &dyn Progress,
    ) -> Result<Recovered> {
        let time_limit = spec.time_for_starts(TIME_LIMIT);

        // Time for managers that run to elect a leader. It exceeds the minute that the check of
        // their certificates may take. Machines that this recovery starts must boot first.

        let election_timeout = if start == Start::AsFound {
            2 * self.connection.policy().after_election
        } else {
            self.boot_timeout(spec)
        };
        let mut run = RecoveryRun {
            driver: Driver::new(self, uid, spec, time_limit, progress),
            recovery,
            restarts: start == Start::Destroyed,
            election_timeout,
            enough_since: None,
            electing: ElectionAbility::Unknown(None),
            running_since: None,
        };
        loop {
            let waits_for = match run.round().await? {
                Round::Done(recovered) => return Ok(recovered),
                Round::Repeat => continue,
                Round::WaitsFor(waits_for) => waits_for,
            };
            if !run.driver.wait_for(&waits_for).await {
                return Err(OperatorError::new(
                    codes::NOT_CONVERGED,
                    format!("no manager answers after {} min; waiting for {waits_for}", time_limit.as_secs() / 60),
                )
                .with_help("`kitc status` shows the state of each manager; run the same command again to continue"));
            }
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
