//! Starts and creates managers until they have elected a leader.

use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{Action, Inventory, Kitc, Leadership, short_duration};
use kit_system::{OperatorError, codes};
use tokio::time::Instant;

use super::certificates::ElectionAbility;
use super::{RecoveryRun, backup_advice};
use crate::driver::Driver;
use crate::hosts::describe_host_problem;
use crate::{Recovered, Result, Route, is_simulated};

/// Timeout of a recovery: slow machines boot, and elect a leader. It grows with `start_timeout`.
const TIME_LIMIT: Duration = Duration::from_mins(15);

/// Time in which a new machine starts its SSH server. After it, a recovery no longer waits for
/// managers that it cannot log in to.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(90);

impl RecoveryRun<'_> {
    /// Starts and creates managers until one answers.
    pub(super) async fn elect(mut self) -> Result<Recovered> {
        let Driver { operator, spec, .. } = self.driver;
        self.driver.poller = operator.poller(spec.time_for_starts(TIME_LIMIT));
        let is_api_only = operator.route() == Route::ProviderOnly;
        let mut ability = ElectionAbility::Unknown(None);
        // Since when enough managers run without interruption, and none answers.
        let mut enough_since = None;
        // The first check of the managers' certificates.
        let mut first_check: Option<Instant> = None;
        loop {
            if let Ok(managers) = operator.candidates(Some(spec), None).await
                && let Ok(reached) = operator.reach(&managers).await
            {
                enough_since = None;
                // The first leader commits that the destruction is over.
                if !self.restarts
                    || reached
                        .cluster_state
                        .is_some_and(|state| !state.value.destroying)
                {
                    return Ok(match ability {
                        ElectionAbility::Done(recovered) => recovered,
                        _ => Recovered::Answers,
                    });
                }
            }
            let inventory = match self.driver.list().await {
                Ok(inventory) => inventory,
                Err(error) => {
                    self.wait_for(&error.in_one_line()).await?;
                    continue;
                }
            };
            let absent = self.driver.confirmed_absent(&inventory);
            let mut problem = match self.driver.watch_boots(&inventory).await {
                // The other managers may be enough for a leader.
                Err(error) if error.code == codes::NOT_FORMED => Some(error.in_one_line()),
                problem => problem?,
            };
            // Once enough managers run, they elect a leader, and its controller repairs the others.
            let electors = self.managers.electors(&inventory);
            let logins_are_due = first_check.is_some_and(|since| since.elapsed() >= LOGIN_TIMEOUT);
            if electors.is_some() {
                if logins_are_due
                    && problem.is_none()
                    && self.managers.login_errors(&inventory).await.is_some()
                {
                    return Ok(Recovered::Runs);
                }
                // Only this check shows a leader of managers that are reached over SSH.
                if is_api_only || matches!(ability, ElectionAbility::Unknown(_)) {
                    let since = *first_check.get_or_insert_with(Instant::now);
                    ability = self.check_certificates(&inventory, since).await?;
                }
            }
            let now = operator.now();
            enough_since = electors.as_ref().and(enough_since.or(Some(now.boot)));
            match ability {
                // A slow machine of this recovery may still need `kitc`. The leader replaces one
                // that never boots.
                ElectionAbility::Done(Recovered::Answers)
                    if !logins_are_due && self.has_booting_machine() => {}
                ElectionAbility::Done(recovered) if is_api_only => return Ok(recovered),
                ElectionAbility::Unknown(_) | ElectionAbility::Able
                    if enough_since
                        .is_some_and(|since| now.since(since) >= self.election_timeout) =>
                {
                    self.start_from_last_volume(&inventory).await?;
                    ability = ElectionAbility::Done(Recovered::StartedAgain(Vec::new()));
                    continue;
                }
                _ => {}
            }
            if electors.is_none() {
                self.election_timeout = operator.boot_timeout(spec);
                let planner = self.driver.planner(&inventory);
                let plan = if self.restarts {
                    planner.restart(&absent)
                } else {
                    planner.recover(&absent)
                };
                self.driver.send_all(&plan.steps).await?;
                problem = self.driver.first_condition(&plan).or(problem);
            }
            let mut election = electors.unwrap_or("the managers".into()) + " to elect a leader";
            if let ElectionAbility::Unknown(Some(why)) = &ability {
                election += &format!("; cannot check their certificates ({why})");
            }
            self.wait_for(&problem.unwrap_or(election)).await?;
        }
    }

    async fn wait_for(&mut self, what: &str) -> Result<()> {
        let help = format!(
            "`{}` shows the state of each manager; run the same command again to continue",
            Kitc::Status
        );
        self.driver
            .wait_for(what, "no manager answers", &help)
            .await
    }

    /// True if a machine that this recovery has created does not run `kitc` yet.
    fn has_booting_machine(&self) -> bool {
        self.driver.done.iter().any(|step| {
            matches!(step.action, Action::CreateMachine(_))
                && !self.driver.boots.started.contains(&step.address)
        })
    }

    /// Starts the Swarm again after an election has timed out, if the operator has named the only
    /// manager that still has its volume.
    async fn start_from_last_volume(&self, inventory: &Inventory) -> Result<()> {
        let spec = self.driver.spec;
        let (survivors, lost): (Vec<_>, Vec<_>) = spec
            .managers()
            .iter()
            .partition(|member| inventory.volume_of(member).is_some());
        if !inventory.complete || survivors.len() > lost.len() {
            return Err(self.no_election(inventory).await);
        }
        let help = match survivors[..] {
            [member] if self.chosen == Some(member) => return self.force_new_cluster(member).await,
            _ if is_simulated(&spec.provider.kind) => {
                "a simulated Swarm cannot start again without a majority"
            }
            [member] => &format!(
                "`{}` starts the Swarm again from the state of that manager; its last changes \
                 may be missing. Then `{}` gives each of the others an empty volume",
                Kitc::ForceNewCluster(member.into()),
                Kitc::NewVolume("MEMBER".into())
            ),
            _ => {
                "stop Docker on all but one manager, and run `docker swarm init --force-new-cluster` on that one"
            }
        };
        let why = format!(
            "the managers can never elect a leader, because the volumes of {} are gone",
            lost.iter().join(", ")
        );
        Err(OperatorError::new(codes::MANAGERS_LOST, why).with_help(help))
    }

    /// Returns the error of managers that have elected no leader in time, with the state of each.
    async fn no_election(&self, inventory: &Inventory) -> OperatorError {
        let operator = self.driver.operator;
        let (mut causes, mut failing) = (Vec::new(), Vec::new());
        let present = self.managers.present(inventory);
        for &member in &present {
            let leadership = if operator.route() != Route::ProviderOnly {
                operator.leadership_at(member).await
            } else if let Err(error) = self.managers.state_of(member).await {
                Leadership::Unknown(error.to_string())
            } else {
                Leadership::NoLeader("its Docker is not running, or knows no leader".to_owned())
            };
            let Some(why) = leadership.why_no_leader() else {
                continue;
            };
            let mut cause = format!("{member}: {why}");
            if !matches!(leadership, Leadership::NoLeader(_)) {
                cause = describe_host_problem(inventory, member).unwrap_or(cause);
                failing.push(member);
            }
            causes.push(cause);
        }
        let first = failing
            .first()
            .or(present.first())
            .map_or("MEMBER", |member| member.as_str());
        let mut help = match operator.route() {
            Route::Simulated if failing.is_empty() => {
                format!(
                    "`{}` shows the faults of the simulated machines",
                    Kitc::SimulatedStatus
                )
            }
            Route::Simulated => format!(
                "`{}` starts their Docker",
                Kitc::StartSimulatedDocker(failing.iter().collect())
            ),
            _ => format!("`{}` shows the log of its Docker", Kitc::Logs(first.into())),
        };
        help += ". The managers elect a leader by themselves once Docker works on most of them";
        if self.chosen.is_some() {
            help += ". --force-new-cluster was not used: it is for expired certificates and for lost hosts";
        }
        if operator.route() != Route::Simulated {
            help += &format!("; {}", backup_advice());
        }
        let why = format!(
            "enough managers are running, but they elected no leader within {}",
            short_duration(self.election_timeout)
        );
        OperatorError::new(codes::NO_MANAGER_ANSWERS, why)
            .with_causes(causes)
            .with_help(help)
    }
}
