//! The reboot of a machine whose node or service is down. If that does not help, the machine is
//! replaced.
//!
//! An operation records the reboot before it is sent. It counts as done only after the provider has
//! confirmed it.

use std::time::Duration;

use kit_model::{Action, Address, Condition, Machine, OperationKind, Role};

use super::{MemberContext, Planner, RESERVED_OPERATIONS, StepResult, outcome_unknown};
use crate::reconcile_state::Reboot;
use crate::repair::is_from_recovery;

/// Number of reboots without an answer after which a machine is replaced.
const MAX_UNCONFIRMED: u32 = 2;

impl<'s> Planner<'s> {
    /// Reboots a machine after its node or service was down for the grace period.
    pub(super) fn reboot(
        &mut self,
        it: &MemberContext<'s>,
        machine: &Machine,
        has_reported: bool,
    ) -> StepResult {
        let input = self.input;
        let address = &it.address;
        let down_for = input
            .reconcile_state
            .down_for(address, input.now)
            .unwrap_or(Duration::ZERO);
        self.check_host_is_idle(it)?;
        let grace_left = input.timer(self.grace(it, machine), down_for);
        if has_reported && !grace_left.is_zero() {
            let grace_left = self.time_to_repair(it, grace_left)?;
            return Err(match it.service_failure(machine) {
                Some(why) => Condition::ServiceDown {
                    why,
                    grace_left: Some(grace_left),
                },
                None => Condition::NodeDown { grace_left },
            });
        }
        input.check_election()?;
        self.check_failures(address)?;
        self.check_mass_failure(it)?;
        self.may_stop(it)?;
        let revision = self.repair_revision(it.group, address, Some(machine));
        self.start(
            address,
            OperationKind::Repair,
            revision,
            RESERVED_OPERATIONS,
        )?;
        self.next_state.operation(address)?.rebooted = true;
        self.note_stopped(it);
        let action = Action::RebootMachine {
            machine: machine.id.clone(),
        };
        let what = if it.group.role == Role::Stateful {
            "service"
        } else {
            "node"
        };
        self.add_step(
            address,
            action,
            format!("{what} is down for {} s", down_for.as_secs()),
        )
    }

    /// Continues an operation with a reboot while the node is still down.
    pub(super) fn continue_reboot(
        &mut self,
        it: &MemberContext<'s>,
        machine: &Machine,
    ) -> StepResult {
        let input = self.input;
        match input.reconcile_state.reboot(&it.address, input.now) {
            (
                Reboot::Unconfirmed {
                    sent: MAX_UNCONFIRMED..,
                },
                _,
            ) => {
                self.check_reboot_settled(&it.address)?;
                self.replace_after_reboot(it, machine, "it is down, and no reboot was confirmed")
            }
            (Reboot::Unsent | Reboot::Unconfirmed { .. }, _) => {
                self.check_reboot_settled(&it.address)?;
                self.reboot(it, machine, false)
            }
            // A recovery may have created the machine after the reboot.
            (Reboot::Done, _)
                if is_from_recovery(machine) && !input.reconcile_state.has_rebooted(machine) =>
            {
                self.reboot(it, machine, it.observed.node_of(machine).is_some())
            }
            (Reboot::Refused(error), _) => self.replace_after_reboot(
                it,
                machine,
                &format!("it is down, and its reboot was refused: {error}"),
            ),
            (Reboot::Done, elapsed) => {
                // After a stop and a start, the time counts from the start.
                let down_for = input.reconcile_state.down_for(&it.address, input.now);
                let reboot_timeout = it.group.at_least_start_timeout(input.policy.reboot_timeout);
                match input.timer(
                    reboot_timeout,
                    down_for.map_or(elapsed, |down| down.min(elapsed)),
                ) {
                    Duration::ZERO => {
                        self.replace_after_reboot(it, machine, "it stayed down after a reboot")
                    }
                    left => Err(Condition::Rebooting { left }),
                }
            }
        }
    }

    /// Checks that no request to reboot the machine of `address` can still take effect.
    pub(super) fn check_reboot_settled(&self, address: &Address) -> StepResult {
        let input = self.input;
        match input.reconcile_state.reboot(address, input.now) {
            (Reboot::Unconfirmed { .. }, elapsed) if elapsed < input.policy.settle_time => {
                let left = input.timer(input.policy.settle_time, elapsed);
                Err(outcome_unknown("reboot machine", left))
            }
            _ => Ok(()),
        }
    }

    /// Records the reboots that the provider confirmed, for later leaders.
    pub(super) fn confirm_reboots(&mut self) {
        let input = self.input;
        for (address, _) in input
            .state
            .operations
            .iter()
            .filter(|(_, operation)| operation.rebooted)
        {
            if let (Reboot::Done, _) = input.reconcile_state.reboot(address, input.now)
                && let Ok(operation) = self.next_state.operation(address)
            {
                operation.reboot_confirmed = true;
            }
        }
    }

    /// Replaces a machine that a reboot did not repair.
    fn replace_after_reboot(
        &mut self,
        it: &MemberContext<'s>,
        machine: &Machine,
        why: &str,
    ) -> StepResult {
        self.input.check_election()?;
        self.check_mass_failure(it)?;
        self.may_stop(it)?;
        self.keep_data(it, machine)?;
        let operation = self.next_state.operation(&it.address)?;
        (operation.rebooted, operation.reboot_confirmed) = (false, false);
        let has_joined = !it.is_manager() && it.observed.node_of(machine).is_some();
        if !has_joined
            && !self
                .input
                .reconcile_state
                .was_healthy_with(&it.address, &machine.id)
        {
            self.next_state.fail(&it.address, why);
            self.give_up_after_failures(&it.address)?;
        }
        self.mark_and_terminate(it, machine, why)
    }
}
