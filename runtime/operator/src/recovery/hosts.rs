//! Recovery of managers on hosts, which Kit can restart but not replace.

use kit_model::{Action, Address, HostProblem, Inventory, Kitc, Step};
use kit_system::{OperatorError, codes};

use super::{Managers, RecoveryRun};
use crate::driver::Driver;
use crate::hosts::describe_host_problem;
use crate::{Recovered, Result};

impl RecoveryRun<'_> {
    /// Restarts the hosts of managers that hang, and waits for an election. If too few can answer,
    /// the chosen manager starts the Swarm again, and the others must join as new nodes.
    ///
    /// Controllers never do this. Without a quorum they cannot tell a lost majority from their own
    /// isolation.
    pub(super) async fn recover_hosts(mut self, inventory: &Inventory) -> Result<Recovered> {
        let Driver {
            operator,
            spec,
            progress,
            ..
        } = self.driver;
        let voters = inventory.joined_managers(spec).len();
        let needed = voters / 2 + 1;
        let mut left = self.managers.answering(inventory);
        if left.len() >= needed || self.chosen.is_none() {
            let restarted = self.driver.restart_hosts(inventory).await?;
            let mut poller = operator.poller(operator.boot_timeout(spec));
            while left.len() < needed && left.len() + restarted >= needed {
                progress.waits_for(&format!(
                    "the hosts of {needed} managers to answer; {} do",
                    left.len()
                ));
                if !poller.wait().await {
                    break;
                }
                left = self.managers.answering(&self.driver.list().await?);
            }
        }
        if left.len() >= needed {
            return self.elect().await;
        }
        let mut logs = Vec::new();
        for &member in &left {
            if let Ok(state) = self.managers.state_of(member).await
                && let Some(committed) = state.committed
            {
                logs.push((committed, member));
            }
        }
        let newest = logs.iter().max();
        let is_newest = |member: &&Address| {
            newest.is_some_and(|(committed, _)| logs.contains(&(*committed, member)))
        };
        let Some(member) = self.chosen.filter(is_newest) else {
            let problems = spec
                .managers()
                .iter()
                .filter_map(|member| describe_host_problem(inventory, member));
            let why = format!(
                "{} of {voters} managers answer, and the Swarm needs {needed}",
                left.len()
            );
            let mut help = "turn the other hosts on; the Swarm then recovers by itself".to_owned();
            if let Some((_, member)) = newest {
                help += &format!(
                    ". If they are lost, `{}` starts the Swarm again from the newest state that \
                     is left; its last changes may be missing",
                    Kitc::ForceNewCluster(member.into())
                );
            }
            return Err(OperatorError::new(codes::MANAGERS_LOST, why)
                .with_causes(problems.collect())
                .with_help(help));
        };
        let Some(hosts) = operator.direct_hosts() else {
            let why =
                "only an operator with a login to each host can leave managers out of a recovery";
            return Err(
                OperatorError::new(codes::MANAGERS_LOST, why).with_help(format!(
                    "run `{}` on your own computer",
                    Kitc::RecoverWithFile
                )),
            );
        };
        let mut others = spec.managers().to_vec();
        others.retain(|other| other != member);
        hosts.fence_managers(&others).await.map_err(|error| {
            OperatorError::new(codes::MANAGERS_LOST, &error.message).with_source(error)
        })?;
        self.start_without(member, others).await
    }
}

impl<'a> Managers<'a> {
    /// Returns the managers that have joined the Swarm, and whose hosts answer.
    fn answering(&self, inventory: &Inventory) -> Vec<&'a Address> {
        let mut members = inventory.joined_managers(self.spec);
        members.retain(|member| !inventory.has_unreachable_host(member));
        members
    }

    /// Checks that the fault is not in the way from this computer to the managers. A restart would
    /// then stop a working Swarm.
    pub(super) async fn check_hosts_are_lost(&self, inventory: &Inventory) -> Result<()> {
        let doubt = async {
            self.operator
                .direct_hosts()?
                .confirm_lost_managers()
                .await
                .err()
        };
        let refusal = match tokio::join!(doubt, self.with_leader(self.answering(inventory))) {
            (Some(error), _) => {
                OperatorError::new(codes::MANAGERS_RUN, &error.message).with_source(error)
            }
            (None, Some(member)) => {
                let why = format!(
                    "the Swarm of {member} has a leader, but this computer cannot reach its Docker"
                );
                OperatorError::new(codes::MANAGERS_RUN, why)
            }
            (None, None) => return Ok(()),
        };
        let help = "nothing was restarted; you need a login to each running manager, and its sshd must allow forwarding";
        Err(refusal.with_help(help))
    }
}

impl Driver<'_> {
    /// Reboots managers whose Docker hangs, and runs the power command of those that do not answer.
    /// Returns the number of the latter.
    async fn restart_hosts(&mut self, inventory: &Inventory) -> Result<usize> {
        let mut powered = 0;
        let mut machines = Vec::from_iter(
            inventory
                .machines
                .iter()
                .filter(|machine| self.spec.managers().contains(&machine.ownership.address)),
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
            self.send(&step, |_| false).await?;
            powered += usize::from(is_powered && self.done.contains(&step));
        }
        Ok(powered)
    }
}
