//! Operations on hosts that Kit did not create. Other providers have nothing to do for them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use kit_model::{
    Action, Address, ClusterUid, HostProblem, Inventory, Outcome, ProviderError, Spec, Step,
};
use kit_planner::{Resume, RetryTracker, host_problem, majority};
use kit_system::{OperatorError, codes};
use tokio::time::{Instant, sleep, timeout};

use crate::changes::{ChangeKind, PlannedChange};
use crate::expired::Recovery;
use crate::{Operator, Progress, Route};

/// Timeout for a manager to report a leader, with the login. Without one, Docker answers after 20
/// s.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the managers that have joined the Swarm, and whose hosts answer.
fn answering_managers(spec: &Spec, inventory: &Inventory) -> Vec<Address> {
    inventory
        .joined_managers(spec)
        .into_iter()
        .filter(|address| !inventory.has_unreachable_host(address))
        .cloned()
        .collect()
}

pub(crate) fn refused(error: ProviderError) -> OperatorError {
    OperatorError::new(codes::HOST_REFUSED, error.message)
}

/// `newest` is the manager that answers and has the newest state of the Swarm.
fn lost_managers_help(newest: Option<&Address>) -> String {
    let or_else = newest.map(|member| {
                format!(
                    ". If they are lost, `kitc recover --force-new-cluster {member}` starts the Swarm again from the newest state that \
                     is left; its last changes may be missing"
                )
            });
    format!(
        "turn the other hosts on; the Swarm then recovers by itself{}",
        or_else.unwrap_or_default()
    )
}

impl Operator {
    /// Checks the new hosts of `spec`, and describes in `changes` what happens to them. Returns
    /// warnings about their network.
    pub(crate) async fn plan_hosts(
        &self,
        spec: &Spec,
        changes: &mut Vec<PlannedChange>,
    ) -> Result<Vec<String>, OperatorError> {
        let Some(hosts) = self.provider().hosts() else {
            return Ok(Vec::new());
        };
        let plan = hosts.check_hosts(spec).await.map_err(refused)?;
        for (address, host) in plan.new {
            let change = if host.is_adopted {
                ChangeKind::Adopt
            } else {
                ChangeKind::Create
            };
            changes.retain(|planned| planned.address != address);
            let at = changes.partition_point(|planned| planned.address < address);
            changes.insert(
                at,
                PlannedChange {
                    address,
                    change,
                    why: host.what,
                    under_way: false,
                },
            );
        }
        Ok(plan.warnings)
    }

    /// Installs Kit on the new hosts of `spec`.
    pub(crate) async fn prepare_hosts(
        &self,
        spec: &Spec,
        progress: &dyn Progress,
    ) -> Result<(), OperatorError> {
        let Some(hosts) = self.provider().hosts() else {
            return Ok(());
        };
        let prepared = hosts.prepare_hosts(spec, &|line| progress.step(line)).await;
        let help = "correct this, and run the same command again to continue";
        for address in prepared.map_err(|error| refused(error).with_help(help))? {
            // The plan said that it joins as a new node. Without a leader, `kitc status` asks for
            // this approval later.
            let approval = Resume {
                address: Some(address.clone()),
                replace_volumes: vec![address],
                ..Resume::default()
            };
            let _ = self.resume(None, &approval).await;
        }
        Ok(())
    }

    /// Restarts the hosts of managers that hang, and waits until a majority answers. If too few
    /// can, the manager in `recovery` starts the Swarm again: then returns the other managers,
    /// which must join as new nodes.
    ///
    /// Controllers never do this. Without a quorum they cannot tell a lost majority from their own
    /// isolation.
    pub(crate) async fn recover_hosts(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        inventory: &Inventory,
        recovery: &Recovery,
        progress: &dyn Progress,
    ) -> Result<Option<Vec<Address>>, OperatorError> {
        let managers = spec.managers();
        let voters = inventory.joined_managers(spec).len();
        let needed = majority(u32::try_from(voters).unwrap_or(u32::MAX)) as usize;
        let mut left = answering_managers(spec, inventory);
        let Some(hosts) = self
            .provider()
            .hosts()
            .filter(|_| !inventory.problems.is_empty())
        else {
            return Ok(None);
        };
        if left.len() >= needed || recovery.force_new_cluster.is_none() {
            let restarted = self.restart_hosts(uid, managers, inventory, progress).await;
            let deadline = Instant::now() + self.boot_timeout(spec);
            while left.len() < needed
                && left.len() + restarted >= needed
                && Instant::now() < deadline
            {
                progress.waits_for(&format!(
                    "the hosts of {needed} managers to answer; {} do",
                    left.len()
                ));
                sleep(self.connection.poll_interval()).await;
                left = answering_managers(spec, &self.list(uid, Some(spec)).await?);
            }
        }
        if left.len() >= needed {
            return Ok(None);
        }
        let logs = self.raft_positions(spec, &left, recovery).await;
        let newest = logs.iter().max_by_key(|(_, committed)| **committed);
        let is_newest = |member: &&Address| {
            logs.get(member)
                .is_some_and(|own| Some(own) == newest.map(|it| it.1))
        };
        let Some(member) = recovery.force_new_cluster.as_ref().filter(is_newest) else {
            let problems = managers
                .iter()
                .filter_map(|it| Some(format!("{it}: {}", host_problem(inventory, it)?)));
            let why = format!(
                "{} of {voters} managers answer, and the Swarm needs {needed}",
                left.len()
            );
            let help = lost_managers_help(newest.map(|(member, _)| *member));
            return Err(OperatorError::new(codes::MANAGERS_LOST, why)
                .with_causes(problems.collect())
                .with_help(help));
        };
        let others: Vec<Address> = managers
            .iter()
            .filter(|other| *other != member)
            .cloned()
            .collect();
        if self.route() != Route::Direct {
            let why =
                "only an operator with a login to each host can leave managers out of a recovery";
            return Err(OperatorError::new(codes::MANAGERS_LOST, why)
                .with_help("run `kitc recover FILE` on your own computer"));
        }
        hosts
            .fence_managers(&others)
            .await
            .map_err(|error| OperatorError::new(codes::MANAGERS_LOST, error.message))?;
        self.force_new_cluster(spec, member, recovery, progress)
            .await?;
        self.wait_for_answer(spec).await;
        Ok(Some(others))
    }

    /// Returns how far the Raft log of each member is committed, if its host tells.
    async fn raft_positions<'a>(
        &self,
        spec: &Spec,
        members: &'a [Address],
        recovery: &Recovery,
    ) -> BTreeMap<&'a Address, u64> {
        let mut logs = BTreeMap::new();
        for member in members {
            logs.extend(
                self.state_of(spec, member, recovery)
                    .await
                    .ok()
                    .and_then(|it| Some((member, it.committed?))),
            );
        }
        logs
    }

    /// Returns one of `managers` whose Docker reports a leader, by asking the `kitc` on their
    /// machines.
    pub(crate) async fn manager_with_leader(
        &self,
        spec: &Spec,
        managers: &[Address],
        recovery: &Recovery,
    ) -> Option<Address> {
        let leads = async |member: &Address| {
            let state = timeout(LEADER_TIMEOUT, self.state_of(spec, member, recovery)).await;
            matches!(state, Ok(Ok(state)) if state.has_leader).then(|| member.clone())
        };
        join_all(managers.iter().map(leads))
            .await
            .into_iter()
            .flatten()
            .next()
    }

    /// Checks that the fault is not in the way from this computer to the managers. A restart would
    /// then stop a working Swarm.
    pub(crate) async fn check_recovery_is_needed(
        &self,
        spec: &Spec,
        inventory: &Inventory,
        recovery: &Recovery,
    ) -> Result<(), OperatorError> {
        let answering = answering_managers(spec, inventory);
        let led = self.manager_with_leader(spec, &answering, recovery);
        let lost = async {
            match self
                .provider()
                .hosts()
                .filter(|_| self.route() == Route::Direct)
            {
                Some(hosts) => hosts.confirm_lost_managers().await,
                None => Ok(()),
            }
        };
        let (led, lost) = tokio::join!(led, lost);
        let why = match (lost, led) {
            (Err(error), _) => error.message,
            (Ok(()), Some(member)) => {
                format!(
                    "the Swarm of {member} has a leader, but this computer cannot reach its Docker"
                )
            }
            (Ok(()), None) => return Ok(()),
        };
        let help = "nothing was restarted; you need a login to each running manager, and its sshd must allow forwarding";
        Err(OperatorError::new(codes::MANAGERS_RUN, why).with_help(help))
    }

    /// Reboots managers whose Docker hangs, and runs the power command of those that do not answer.
    /// Returns the number of the latter.
    async fn restart_hosts(
        &self,
        uid: &ClusterUid,
        managers: &[Address],
        inventory: &Inventory,
        progress: &dyn Progress,
    ) -> usize {
        let mut powered = 0;
        let mut machines = Vec::from_iter(
            inventory
                .machines
                .iter()
                .filter(|it| managers.contains(&it.ownership.address)),
        );
        // A manager must run the power commands before it reboots.
        machines.sort_by_key(|machine| !inventory.is_unreachable(&machine.id));
        for machine in machines {
            let (why, is_powered) = match inventory.problems.get(&machine.id) {
                Some(HostProblem::Unreachable {
                    has_power: true, ..
                }) => ("host does not answer", true),
                Some(HostProblem::DockerDown) => ("Docker does not answer", false),
                _ => continue,
            };
            let action = Action::RebootMachine {
                machine: machine.id.clone(),
            };
            let step = Step {
                address: machine.ownership.address.clone(),
                action,
                why: why.to_owned(),
            };
            let outcome = self
                .send(uid, &step, &mut RetryTracker::default(), progress)
                .await;
            powered += usize::from(is_powered && outcome == Some(Outcome::Done));
        }
        powered
    }
}
