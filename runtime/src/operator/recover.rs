//! Recovery of a cluster without quorum by the operator. If one manager still runs, its controller creates the others by itself, but does not
//! detach a volume by force from a terminated machine.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::{Address, ClusterUid, Inventory, MachineState, Plan, Spec, Volume};
use kit_planner::RetryTracker;
use tokio::time::{Instant, sleep};

use super::apply::check_not_fatal;
use super::expired::{ElectionAbility, Recovery};
use super::reach::candidates;
use super::{Operator, Progress};
use crate::codes;
use crate::error::OperatorError;

/// Timeout of a recovery: slow machines boot, and elect a leader. It grows with `start_timeout`.
const TIME_LIMIT_MS: u64 = 900_000;

/// Interval between checks.
const POLL_INTERVAL: Duration = Duration::from_millis(1000);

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

impl Operator {
    /// Starts stopped managers and creates missing ones, with their IP addresses and volumes, until one answers. The Swarm and its nodes stay
    /// the same. If enough managers run to elect a leader, it only waits for them. If their certificates expired, the manager in `recovery`
    /// starts the Swarm again.
    ///
    /// # Errors
    /// If a manager answers, or enough run and none can be reached; if the Swarm was never initialized; after a timeout; or if certificates
    /// expired and `recovery` has no manager.
    pub async fn recover(
        &self,
        spec: &Spec,
        recovery: &Recovery,
        progress: &dyn Progress,
    ) -> Result<Recovered, OperatorError> {
        let cluster_claim = self.cluster_claim().await?.ok_or_else(|| self.not_formed())?;
        let inventory = self.list(&cluster_claim.uid, Some(spec)).await?;
        // An incomplete listing proves nothing. The loop below waits for a complete one.
        if inventory.complete && !kit_planner::is_formed(&inventory) {
            return Err(self.not_formed());
        }
        if let Some(destroyed) = self.if_destroyed(Some(spec)).await {
            return Err(destroyed);
        }
        if let Ok(reached) = self.reach_for(Some(spec)).await {
            let message = format!("{} answers, so the cluster does not need a recovery", reached.via);
            return Err(OperatorError::new(codes::MANAGERS_RUN, message)
                .with_help("the controllers repair the other managers; `kitc status` shows the progress"));
        }
        // If no manager can be reached, those that run may have a leader.
        let blind = self.backend.is_provider_api_only() && recovery.tunnel.is_none();
        if let Some(electors) = electors(spec, &inventory).filter(|_| blind) {
            let message = format!("{electors} are running, which is enough to elect a Swarm leader");
            return Err(OperatorError::new(codes::MANAGERS_RUN, message).with_help(
                "`kitc status --via ssh://USER@MANAGER` shows their state; if they have no leader, \
                 `kitc recover --via ssh://USER@MANAGER` checks their certificates",
            ));
        }
        let restarted = self.recover_hosts(&cluster_claim.uid, spec, &inventory, recovery, progress).await?;
        let recovered = match restarted {
            Some(lost) => Recovered::StartedAgain(lost),
            None => self.recover_managers(&cluster_claim.uid, spec, false, recovery, progress).await?,
        };
        if let Recovered::StartedAgain(lost) = &recovered
            && !lost.is_empty()
            && !self.backend.is_provider_api_only()
        {
            // By choosing one manager, the operator approved that the others rejoin as new nodes.
            self.change_state(Some(spec), None, &|cluster_state| Ok(kit_planner::allow_rejoin(cluster_state, lost)))
                .await?;
        }
        Ok(recovered)
    }

    /// Starts a destroyed cluster again on its volumes, with the same Swarm and nodes. Returns once its managers answer and continue by
    /// themselves.
    ///
    /// # Errors
    /// If the provider refuses permanently, or no manager answers in time.
    pub async fn restart(&self, spec: &Spec, progress: &dyn Progress) -> Result<Recovered, OperatorError> {
        let cluster_claim = self.cluster_claim().await?.ok_or_else(|| self.not_formed())?;
        // The file may have other managers than the Swarm.
        let committed = self.cached(&cluster_claim.uid).await.map(|(_, spec)| spec);
        self.recover_managers(
            &cluster_claim.uid,
            committed.as_deref().unwrap_or(spec),
            true,
            &Recovery::default(),
            progress,
        )
        .await
    }

    async fn recover_managers(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        restarts: bool,
        recovery: &Recovery,
        progress: &dyn Progress,
    ) -> Result<Recovered, OperatorError> {
        let blind = self.backend.is_provider_api_only() && recovery.tunnel.is_none();
        let mut attempts = RetryTracker::default();
        let time_limit = Duration::from_millis(spec.time_for_starts_ms(TIME_LIMIT_MS));
        let deadline = Instant::now() + time_limit;
        let mut first_absent: BTreeMap<Address, u64> = BTreeMap::new();
        let mut waits_for;
        let (mut electing, mut running_since) = (ElectionAbility::Unknown(None), None);
        loop {
            if let Ok(reached) = self.reach(&candidates(Some(spec), None)).await {
                // The first leader commits that the destruction is over.
                let is_over =
                    reached.cluster_state.as_ref().is_some_and(|cluster_state| !cluster_state.value.destroying);
                if is_over || !restarts {
                    return Ok(match electing {
                        ElectionAbility::StartedAgain(lost) => Recovered::StartedAgain(lost),
                        ElectionAbility::Unknown(_) | ElectionAbility::Able => Recovered::Answers,
                    });
                }
            }
            match self.list(uid, Some(spec)).await {
                Ok(inventory) => {
                    let absent = self.confirmed_absent(spec, &inventory, &mut first_absent);
                    // Once enough managers run, they elect a leader, and its controller repairs the others.
                    let electors = electors(spec, &inventory);
                    if blind && electors.is_some() {
                        return Ok(Recovered::Runs);
                    }
                    if electors.is_some() && matches!(electing, ElectionAbility::Unknown(_)) {
                        let since = *running_since.get_or_insert_with(Instant::now);
                        electing = self.check_certificates(spec, &inventory, since, recovery, progress).await?;
                    }
                    if self.backend.is_provider_api_only() {
                        match electing {
                            ElectionAbility::Unknown(_) => {}
                            ElectionAbility::Able => return Ok(Recovered::Runs),
                            ElectionAbility::StartedAgain(lost) => return Ok(Recovered::StartedAgain(lost)),
                        }
                    }
                    let plan = if electors.is_some() {
                        Plan::default()
                    } else {
                        let now = self.backend.clock_now();
                        let plan = if restarts { kit_planner::restart } else { kit_planner::recover };
                        plan(spec, uid, &inventory, &absent, &mut attempts, now)
                    };
                    for step in &plan.steps {
                        let outcome = self.send(uid, step, &mut attempts, progress).await;
                        check_not_fatal(step, outcome.as_ref())?;
                    }
                    waits_for = match plan.blocked.first() {
                        Some(blocked) => match &blocked.address {
                            Some(address) => format!("{address}: {}", blocked.reason),
                            None => blocked.reason.to_string(),
                        },
                        None => electing.waits(electors.as_deref().unwrap_or("the managers")),
                    };
                }
                Err(error) => waits_for = error.in_one_line(),
            }
            progress.waits_for(&self.translate(&waits_for));
            if Instant::now() >= deadline {
                return Err(OperatorError::new(
                    codes::NOT_CONVERGED,
                    format!("no manager answers after {} min; waiting for {waits_for}", time_limit.as_secs() / 60),
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the members whose machines are missing from this listing and from an earlier one.
    pub(super) fn confirmed_absent(
        &self,
        spec: &Spec,
        inventory: &Inventory,
        first_absent: &mut BTreeMap<Address, u64>,
    ) -> BTreeSet<Address> {
        // An incomplete listing proves no absence.
        if !inventory.complete {
            return BTreeSet::new();
        }
        let members: BTreeSet<&Address> = spec.manager_group().iter().flat_map(|group| &group.members).collect();
        let absent: BTreeSet<Address> = members
            .into_iter()
            .filter(|address| inventory.machines_of(address).all(|machine| machine.state.is_terminal()))
            .cloned()
            .collect();
        first_absent.retain(|address, _| absent.contains(address));
        let now = self.backend.clock_now();
        let distance = if inventory.strong { 0 } else { self.backend.policy().absence_ms };
        absent
            .into_iter()
            .filter(|address| now.since(*first_absent.entry(address.clone()).or_insert(now.boot_ms)) >= distance)
            .collect()
    }
}

/// Returns the managers that run with their volumes, if they are enough to elect a leader.
fn electors(spec: &Spec, inventory: &Inventory) -> Option<String> {
    let present = present_managers(spec, inventory);
    // The tag of its volume shows that a member is a voter.
    let members = spec.manager_group().into_iter().flat_map(|group| &group.members);
    let voters = members.filter(|address| inventory.volume_of(address).is_some_and(|volume| volume.formed)).count();
    let voters = u32::try_from(voters).unwrap_or(u32::MAX);
    (present.len() >= kit_planner::majority(voters) as usize).then(|| present.join(", "))
}

/// Returns the managers whose machine runs with its volume, or is in an unknown state.
fn present_managers(spec: &Spec, inventory: &Inventory) -> Vec<String> {
    spec.manager_group()
        .iter()
        .flat_map(|group| &group.members)
        .filter(|address| {
            let volume = inventory.volume_of(address).filter(|volume| volume.formed);
            let holder = volume.and_then(Volume::holder).map(|holder| &holder.machine);
            inventory.machines_of(address).any(|machine| {
                machine.state == MachineState::Unknown
                    || machine.state == MachineState::Running && holder.is_some_and(|holder| *holder == machine.id)
            })
        })
        .map(ToString::to_string)
        .collect()
}
