//! The reboot of a machine whose node or service is down. If that does not help, the machine is
//! replaced.
//!
//! An operation records the reboot before it is sent. It counts as done only after the provider has
//! confirmed it.

use std::time::Duration;

use kit_model::{Condition, Machine, Phase, Role};

use crate::observed::NodeHealth;
use crate::plan::gate::{Cause, Disruption, Harm};
use crate::plan::{MemberContext, Planner, StepResult};
use crate::reconcile_state::Reboot;
use crate::repair::is_from_recovery;
use crate::timers::Timer;

/// Number of reboots without an answer after which a machine is replaced.
const MAX_UNCONFIRMED: u32 = 2;

impl<'s> Planner<'s> {
    /// Reboots a machine without an operation, after its node or service was down for the grace period.
    pub(crate) fn repair_node(
        &mut self,
        member: &MemberContext<'s>,
        machine: &Machine,
    ) -> StepResult {
        if member.node_health() == NodeHealth::Missing {
            // Quorum recovery or an earlier leader has created it, or a new leader lacks its reports.
            if member.group.role == Role::Stateful || !self.start_left(member, machine).is_zero() {
                return Err(self.start_condition(member, machine));
            }
        } else if let left = self.input.left(
            Timer::Down,
            member.address.as_str(),
            self.grace(member, machine),
        ) && !left.is_zero()
        {
            let grace_left = self.time_to_repair(member, left)?;
            return Err(match member.service_failure(machine) {
                Some(why) => Condition::ServiceDown {
                    why,
                    grace_left: Some(grace_left),
                },
                None => Condition::NodeDown { grace_left },
            });
        }
        self.reboot_now(member)
    }

    /// Returns the time until the reboot of a member, if the gate has no other objection. The status
    /// shows it as a promise.
    pub(crate) fn time_to_repair(
        &self,
        member: &MemberContext<'s>,
        grace_left: Duration,
    ) -> StepResult<Duration> {
        let is_known = || {
            self.input
                .swarm
                .nodes
                .iter()
                .all(|node| !member.is_manager() || !node.may_vote() || !node.is_unknown())
        };
        match self.admit(Disruption::new(Harm::Reboot, Cause::Down, member)) {
            Err(Condition::AfterElection { left }) if is_known() => Ok(left.max(grace_left)),
            Ok(_) | Err(Condition::PromotedByHand { .. } | Condition::TransferringLeadership) => {
                Ok(grace_left)
            }
            Err(condition) => Err(condition),
        }
    }

    pub(crate) fn reboot_now(&mut self, member: &MemberContext<'s>) -> StepResult {
        let permit = self.admit(Disruption::new(Harm::Reboot, Cause::Down, member))?;
        let what = if member.group.role == Role::Stateful {
            "service"
        } else {
            "node"
        };
        let down_for = self
            .input
            .elapsed(Timer::Down, member.address.as_str())
            .unwrap_or_default();
        self.reboot(
            permit,
            format!("{what} is down for {} s", down_for.as_secs()),
        )
    }

    /// Continues an operation with a reboot while the node is still down.
    pub(crate) fn continue_reboot(
        &mut self,
        member: &MemberContext<'s>,
        machine: &Machine,
    ) -> StepResult {
        let input = self.input;
        match input.reboot(&member.address) {
            (
                Reboot::Unconfirmed {
                    sent: MAX_UNCONFIRMED..,
                },
                _,
            ) => {
                input.check_reboot_settled(&member.address)?;
                self.replace_after_reboot(
                    member,
                    machine,
                    "it is down, and no reboot was confirmed",
                )
            }
            (Reboot::Unsent | Reboot::Unconfirmed { .. }, _) => {
                input.check_reboot_settled(&member.address)?;
                self.reboot_now(member)
            }
            // A recovery may have created the machine after the reboot.
            (Reboot::Done, _)
                if is_from_recovery(machine) && !input.reconcile_state.has_rebooted(machine) =>
            {
                self.repair_node(member, machine)
            }
            (Reboot::Refused(error), _) => self.replace_after_reboot(
                member,
                machine,
                &format!("it is down, and its reboot was refused: {error}"),
            ),
            (Reboot::Done, elapsed) => {
                // After a stop and a start, the time counts from the start.
                let down_for = input.elapsed(Timer::Down, member.address.as_str());
                let reboot_timeout = member
                    .group
                    .at_least_start_timeout(input.policy.reboot_timeout);
                match input.timer(
                    reboot_timeout,
                    down_for.map_or(elapsed, |down| down.min(elapsed)),
                ) {
                    Duration::ZERO => {
                        self.replace_after_reboot(member, machine, "it stayed down after a reboot")
                    }
                    left => Err(Condition::Rebooting { left }),
                }
            }
        }
    }

    /// Records the reboots that the provider confirmed, for later leaders.
    pub(crate) fn confirm_reboots(&mut self) {
        for (address, operation) in &self.input.state.operations {
            if operation.phase == Phase::Reboot && *self.input.reboot(address).0 == Reboot::Done {
                self.next_state.advance(address, Some(Phase::Rebooted));
            }
        }
    }

    /// Replaces a machine that a reboot did not repair.
    fn replace_after_reboot(
        &mut self,
        member: &MemberContext<'s>,
        machine: &Machine,
        why: &str,
    ) -> StepResult {
        let permit = self.admit(Disruption::new(Harm::Terminate, Cause::Down, member))?;
        let has_joined = !member.is_manager() && member.observed.node_of(machine).is_some();
        if !has_joined
            && !self
                .input
                .reconcile_state
                .was_healthy_with(&member.address, &machine.id)
        {
            self.next_state.fail(&member.address, why);
            self.give_up_after_failures(&member.address)?;
        }
        self.terminate(permit, why)
    }
}
