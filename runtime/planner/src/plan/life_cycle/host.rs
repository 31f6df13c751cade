//! Hosts that do not answer. Kit did not create them and cannot replace them; it can only run their
//! power command.

use std::time::Duration;

use kit_model::Condition;

use crate::plan::gate::{Cause, Disruption, Harm};
use crate::plan::{MemberContext, Planner, StepResult};
use crate::reconcile_state::Reboot;
use crate::timers::Timer;

fn host_restarts(why: &str, is_restarted: bool, left: Duration) -> Condition {
    Condition::HostRestarts {
        why: why.to_owned(),
        is_restarted,
        left,
    }
}

fn host_unreachable(why: &str, because: &str) -> Condition {
    Condition::HostUnreachable {
        why: why.to_owned(),
        because: because.to_owned(),
    }
}

impl<'s> Planner<'s> {
    /// Runs the power command of a host after its node was down for the grace period. `why` is the
    /// error of the connection.
    pub(crate) fn restart_host(
        &mut self,
        member: &MemberContext<'s>,

        why: &str,
        has_power: bool,
    ) -> StepResult {
        let (input, address) = (self.input, &member.address);
        let waits = |left| host_restarts(why, false, left);
        let stays = |because: &str| host_unreachable(why, because);
        self.end_host_operation(member, why)?;
        let down_for = input
            .elapsed(Timer::Unreachable, address.as_str())
            .unwrap_or_default();
        let grace_left = input.timer(member.group.grace, down_for);
        let is_unknown = member.observed.nodes.iter().any(|node| node.is_unknown());
        if grace_left.is_zero() && !member.observed.has_only_down_nodes() && !is_unknown {
            return Err(stays(
                "the Swarm does not report its node as down, so check its SSH server",
            ));
        }
        if !has_power {
            return Err(stays(
                "Kit cannot create a host: restart it, or replace it in the file",
            ));
        }
        if let Err(Condition::PausedAfterFailures { failures, last }) = self.check_failures(address)
        {
            return Err(stays(&format!(
                "{failures} restarts failed ({last}): repair it, or replace it in the file"
            )));
        }
        if let Some(node) = member
            .observed
            .nodes
            .first()
            .filter(|_| !member.observed.has_only_down_nodes())
        {
            return Err(Condition::NodeStillReady {
                node: node.id.clone(),
            });
        }
        if !grace_left.is_zero() {
            return Err(waits(self.time_to_repair(member, grace_left)?));
        }
        if input.state.operations.contains_key(address) {
            // The end of the former operation is committed first, so that its reboot does not count
            // for the next one.
            return Err(waits(Duration::ZERO));
        }
        let permit = self
            .admit(Disruption::new(Harm::Reboot, Cause::Down, member))
            .inspect_err(|_| self.wait(Some(address), waits(Duration::ZERO)))?;
        let why = format!("host does not answer for {} s", down_for.as_secs());
        self.reboot(permit, why)
            .inspect_err(|_| self.next_state.cancel(address))
    }

    /// Ends the open operation of a host that does not answer, unless it must still wait.
    fn end_host_operation(&mut self, member: &MemberContext<'s>, why: &str) -> StepResult {
        let (input, address) = (self.input, &member.address);
        let Some(operation) = self.operation(address).cloned() else {
            return Ok(());
        };
        self.check_planned_reboot(member, &operation)?;
        let stays = |because: &str| host_unreachable(why, because);

        let boot_timeout = member
            .group
            .at_least_start_timeout(input.policy.host_boot_timeout);
        let failure = match input.reboot(address) {
            _ if !operation.reboots()
                && !input
                    .operation_left(address, input.policy.start_timeout(member.group))
                    .is_zero() =>
            {
                return Err(stays("Kit continues its work on the host when it answers"));
            }
            (Reboot::Done, since) if since < boot_timeout => {
                return Err(host_restarts(why, true, input.timer(boot_timeout, since)));
            }
            (Reboot::Done, _) => Some("no answer after a restart"),
            (Reboot::Refused(error), _) => Some(error.as_str()),
            (Reboot::Unconfirmed { .. }, _) => {
                input.check_reboot_settled(address)?;
                Some("its power command did not report a result")
            }
            (Reboot::Unsent, _) => None,
        };
        // Other members must not wait for it. A drained node keeps its operation, which
        // restores its availability.
        if operation.availability.is_some() {
            return Err(stays("restart it, or remove it from the file"));
        }
        if let Some(failure) = failure {
            self.next_state.fail(address, failure);
        }
        self.end(address);
        Ok(())
    }
}
