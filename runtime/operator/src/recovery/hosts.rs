//! Recovery of managers on hosts, which Kit can restart but not replace.

use std::collections::BTreeMap;

use kit_model::{Action, Address, ClusterUid, HostProblem, Inventory, Outcome, Spec, Step};
use kit_system::{OperatorError, codes};

use super::raft_state::majority_of;
use crate::driver::Driver;
use crate::hosts::describe_host_problem;
use crate::{Operator, Progress, Recovery, Result, Route};

/// Returns the managers that have joined the Swarm, and whose hosts answer.
fn answering_managers(spec: &Spec, inventory: &Inventory) -> Vec<Address> {
    inventory
        .joined_managers(spec)
        .into_iter()
        .filter(|address| !inventory.has_unreachable_host(address))
        .cloned()
        .collect()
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
    ) -> Result<Option<Vec<Address>>> {
        let managers = spec.managers();
        let voters = inventory.joined_managers(spec).len();
        let needed = majority_of(voters);
        let mut left = answering_managers(spec, inventory);
        let Some(hosts) = self
            .provider()
            .hosts()
            .filter(|_| !inventory.problems.is_empty())
        else {
            return Ok(None);
        };
        if left.len() >= needed || recovery.force_new_cluster.is_none() {
            let mut driver = Driver::new(self, uid, spec, self.boot_timeout(spec), progress);
            let restarted = driver.restart_hosts(inventory).await;
            driver.poller = self.poller(self.boot_timeout(spec));
            while left.len() < needed && left.len() + restarted >= needed {
                let waits_for = format!(
                    "the hosts of {needed} managers to answer; {} do",
                    left.len()
                );
                if !driver.wait_for(&waits_for).await {
                    break;
                }
                left = answering_managers(spec, &driver.list().await?);
            }
        }
        if left.len() >= needed {
            return Ok(None);
        }
        let mut logs = BTreeMap::new();
        for member in &left {
            let state = self.state_of(spec, member, recovery).await;
            logs.extend(
                state
                    .ok()
                    .and_then(|state| Some((member, state.committed?))),
            );
        }
        let newest = logs.iter().max_by_key(|(_, committed)| **committed);
        let is_newest = |member: &&Address| {
            logs.get(member)
                .is_some_and(|own| Some(own) == newest.map(|it| it.1))
        };
        let Some(member) = recovery.force_new_cluster.as_ref().filter(is_newest) else {
            let problems = managers
                .iter()
                .filter_map(|member| describe_host_problem(inventory, member));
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
        hosts.fence_managers(&others).await.map_err(|error| {
            OperatorError::new(codes::MANAGERS_LOST, &error.message).with_source(error)
        })?;
        self.force_new_cluster(spec, member, recovery, progress)
            .await?;
        self.wait_for_answer(spec).await;
        Ok(Some(others))
    }

    /// Checks that the fault is not in the way from this computer to the managers. A restart would
    /// then stop a working Swarm.
    pub(crate) async fn check_recovery_is_needed(
        &self,
        spec: &Spec,
        inventory: &Inventory,
        recovery: &Recovery,
    ) -> Result<()> {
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
}

impl Driver<'_> {
    /// Reboots managers whose Docker hangs, and runs the power command of those that do not answer.
    /// Returns the number of the latter.
    async fn restart_hosts(&mut self, inventory: &Inventory) -> usize {
        let managers = self.spec.managers();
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
            let outcome = self.send(&step).await;
            powered += usize::from(is_powered && outcome == Some(Outcome::Done));
        }
        powered
    }
}
