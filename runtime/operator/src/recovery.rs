//! Recovery of a cluster without quorum by the operator. If one manager still runs, its controller
//! creates the others by itself, but does not detach a volume by force from a terminated machine.

mod automatic;
mod certificates;
mod election;
mod hosts;
mod lost_states;
pub(crate) mod managers;

use std::time::Duration;

use kit_model::{Address, ClusterUid, Inventory, Kitc, Spec};
use kit_system::ssh::SshTunnel;
use kit_system::{OperatorError, codes};

use self::lost_states::LostStates;
use self::managers::Managers;
use crate::driver::Driver;
use crate::{Operator, Progress, Result, Route};

/// Advice for a cluster that may have no Swarm state left.
fn backup_advice() -> String {
    format!(
        "if all managers have lost their Swarm state, `{}` restores a backup",
        Kitc::RestoreCluster
    )
}

/// Options of a recovery.
#[derive(Debug, Default)]
pub struct Recovery {
    /// The manager that may start the Swarm again from its Raft state.
    pub force_new_cluster: Option<Address>,
    /// An SSH tunnel to a manager, through which the others are reached. None if the provider can
    /// reach all of them.
    pub tunnel: Option<SshTunnel>,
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
    ) -> Result<Recovered> {
        let (uid, inventory) = self.check_recovery(spec, recovery).await?;
        let voting = self.revision_with_removed_voters().await;
        let spec = voting.as_deref().unwrap_or(spec);
        let mut run = RecoveryRun::new(self, &uid, spec, recovery, progress);
        let lost_states = run.managers.lost_states(&inventory).await;
        let recovered = if let Some(states) = lost_states.filter(LostStates::is_complete) {
            // The operator must name the only manager that has a Swarm state.
            let member = run
                .chosen
                .filter(|named| states.only_survivor() == Some(named));
            run.start_without(member.ok_or_else(|| states.error())?, states.lost)
                .await?
        } else if self.has_hosts() && !inventory.problems.is_empty() {
            run.recover_hosts(&inventory).await?
        } else {
            // It exceeds the minute that the check of the certificates may take.
            run.election_timeout = 2 * self.policy().after_election;
            run.elect().await?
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

    /// Checks that the cluster needs a recovery, and returns its ID and inventory. Changes nothing.
    ///
    /// # Errors
    /// If the Swarm has a leader or may have one, was never initialized, or was destroyed.
    pub async fn check_recovery(
        &self,
        spec: &Spec,
        recovery: &Recovery,
    ) -> Result<(ClusterUid, Inventory)> {
        let not_formed = || {
            let help = format!("create it with `{}`; {}", Kitc::Apply, backup_advice());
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
        let mut answers = match self.reach_unverified(Some(spec)).await {
            Ok(reached) if reached.cluster_state.is_none() => return Err(self.state_lost()),
            reached => reached.ok().map(|reached| reached.via),
        };
        let managers = Managers::new(self, spec, recovery.tunnel.as_ref());
        if self.route() == Route::ProviderOnly {
            answers = managers.with_leader(managers.present(&inventory)).await;
        }
        if let Some(manager) = answers {
            let message = format!("{manager} answers, so the cluster does not need a recovery");
            return Err(
                OperatorError::new(codes::MANAGERS_RUN, message).with_help(format!(
                    "the controllers repair the other managers; `{}` shows the progress",
                    Kitc::Status
                )),
            );
        }
        // If no manager can be reached, those that run may have a leader.
        if let Some(electors) = managers.electors(&inventory)
            && let Some(causes) = managers.login_errors(&inventory).await
        {
            let message =
                format!("{electors} are running, which is enough to elect a Swarm leader");
            return Err(OperatorError::new(codes::MANAGERS_RUN, message)
                .with_causes(causes)
                .with_help(format!(
                    "only a login to them shows if they have a leader; `{}` says what that needs",
                    Kitc::Explain("KIT8030".into())
                )));
        }
        if self.has_hosts() {
            managers.check_hosts_are_lost(&inventory).await?;
        }
        Ok((uid, inventory))
    }

    /// Starts a destroyed cluster again on its volumes, with the same Swarm and nodes. Returns once
    /// its managers answer and continue by themselves.
    ///
    /// # Errors
    /// If the provider refuses permanently, or no manager answers in time.
    pub async fn restart(&self, spec: &Spec, progress: &dyn Progress) -> Result<Recovered> {
        let uid = self.existing_uid().await?;
        // The file may have other managers than the Swarm.
        let mut restarted = self
            .cached(&uid)
            .await
            .map_or_else(|| spec.clone(), |(_, spec)| (*spec).clone());
        // Its firewall may admit the operator's new address, which is needed before anything can be
        // committed.
        for resource in &mut restarted.resources {
            if let Some(changed) = spec
                .resource(&resource.address)
                .filter(|in_file| resource.can_become(in_file))
            {
                resource.clone_from(changed);
            }
        }
        let recovery = Recovery::default();
        let mut run = RecoveryRun::new(self, &uid, &restarted, &recovery, progress);
        run.restarts = true;
        run.elect().await
    }
}

/// A recovery in progress.
struct RecoveryRun<'a> {
    driver: Driver<'a>,
    managers: Managers<'a>,
    /// See [`Recovery::force_new_cluster`].
    chosen: Option<&'a Address>,
    /// True if the cluster was destroyed, and starts again on its volumes.
    restarts: bool,
    /// Time for running managers to elect a leader. Those that this recovery starts must boot first.
    election_timeout: Duration,
}

impl<'a> RecoveryRun<'a> {
    fn new(
        operator: &'a Operator,
        uid: &'a ClusterUid,
        spec: &'a Spec,
        recovery: &'a Recovery,
        progress: &'a dyn Progress,
    ) -> Self {
        let election_timeout = operator.boot_timeout(spec);
        Self {
            driver: Driver::new(operator, uid, spec, election_timeout, progress),
            managers: Managers::new(operator, spec, recovery.tunnel.as_ref()),
            chosen: recovery.force_new_cluster.as_ref(),
            restarts: false,
            election_timeout,
        }
    }

    /// Starts the Swarm again from the Raft state of `member`, as its only manager.
    async fn force_new_cluster(&self, member: &Address) -> Result<()> {
        self.driver.progress.step(&format!(
            "{member}: start the Swarm again from its Raft state"
        ));
        let started = self.managers.run_boot(member, "--force-new-cluster").await;
        started.map(drop).map_err(|error| {
            OperatorError::caused_by(codes::NOT_IN_SWARM, member, error)
                .with_help("run the same command again to continue")
        })
    }

    /// Starts the Swarm again on `member`, without the `lost` managers. Waits for its answer, at
    /// most for the time limit of a call.
    async fn start_without(&self, member: &Address, lost: Vec<Address>) -> Result<Recovered> {
        let Driver { operator, spec, .. } = self.driver;
        self.force_new_cluster(member).await?;
        let mut poller = operator.poller(operator.time_limit());
        while operator.reach_unverified(Some(spec)).await.is_err() && poller.wait().await {}
        Ok(Recovered::StartedAgain(lost))
    }
}
