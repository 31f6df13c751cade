//! Recovery of a cluster without quorum by the operator. If one manager still runs, its controller
//! creates the others by itself, but does not detach a volume by force from a terminated machine.

pub(crate) mod automatic;
mod certificates;
mod election;
mod hosts;
mod lost_states;
mod raft_state;

use itertools::Itertools as _;
use kit_model::{Address, ClusterUid, Inventory, MachineState, Spec, Volume};
use kit_system::ssh::SshTunnel;
use kit_system::{OperatorError, codes};

use self::lost_states::LostStates;
use self::raft_state::majority_of;
use crate::connection::logins::Logins;
use crate::{Operator, Progress, Result, Route};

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
        let lost_states = self.lost_states(spec, &inventory, recovery).await;
        let started_without = match lost_states.filter(LostStates::is_complete) {
            Some(states) => {
                // The operator must name the only manager that has a Swarm state.
                let member = recovery
                    .force_new_cluster
                    .as_ref()
                    .filter(|named| states.only_survivor() == Some(named))
                    .ok_or_else(|| states.error())?;
                self.force_new_cluster(spec, member, recovery, progress)
                    .await?;
                self.wait_for_answer(spec).await;
                Some(states.lost)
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

    /// Waits for a manager of a Swarm that was started again, at most for the time limit of a call.
    pub(crate) async fn wait_for_answer(&self, spec: &Spec) {
        let mut poller = self.poller(self.time_limit());
        while self.reach_for(Some(spec)).await.is_err() && poller.wait().await {}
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
        self.recover_managers(
            &uid,
            &restarted,
            Start::Destroyed,
            &Recovery::default(),
            progress,
        )
        .await
    }
}

/// Returns the managers that run with their volumes, if they are enough to elect a leader.
fn electors(spec: &Spec, inventory: &Inventory) -> Option<String> {
    let present = present_managers(spec, inventory);
    // The tag of its volume shows that a member is a voter.
    let voters = inventory.joined_managers(spec).len();
    (present.len() >= majority_of(voters)).then(|| present.iter().join(", "))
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
