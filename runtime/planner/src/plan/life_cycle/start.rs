//! Machines that start: how long they may need, and what they report in that time.

use std::time::Duration;

use kit_graph::format_duration;
use kit_model::{BootReport, BootStage, Condition, HostProblem, Machine, RevisionId, Role};

use crate::plan::{MemberContext, Planner, StepResult};
use crate::repair::is_from_recovery;
use crate::timers::Timer;

impl<'s> Planner<'s> {
    /// Returns the time that a new machine has left to start and join.
    pub(crate) fn start_left(&self, member: &MemberContext<'s>, machine: &Machine) -> Duration {
        let input = self.input;
        input.left(
            Timer::Joining,
            machine.id.as_str(),
            input.policy.start_timeout(member.group),
        )
    }

    /// Returns the condition of a running machine whose node has not joined yet.
    pub(crate) fn start_condition(
        &self,
        member: &MemberContext<'s>,
        machine: &Machine,
    ) -> Condition {
        if member.group.role == Role::Stateful {
            let why = member
                .service_failure(machine)
                .unwrap_or_else(|| "its machine has not reported yet".to_owned());
            Condition::ServiceDown {
                why,
                grace_left: None,
            }
        } else if let Some(why) = self.boot_error(member, machine) {
            Condition::BootFailed {
                why: why.to_owned(),
            }
        } else if let Some(work) = self.input.inventory.boot_work(&machine.id) {
            Condition::HostBusy { work }
        } else if self.is_in_setup(member, machine) {
            Condition::SetupRunning {
                left: self.start_left(member, machine),
            }
        } else {
            Condition::Joining {
                machine: machine.id.clone(),
            }
        }
    }

    /// Returns the error of a running machine whose node has not joined in time.
    pub(crate) fn why_not_joined(&self, member: &MemberContext<'s>, machine: &Machine) -> String {
        match self.boot_error(member, machine) {
            Some(why) => why.to_owned(),
            None if self.is_in_setup(member, machine) => self.start_timed_out(member, "not set up"),
            None if member.group.role == Role::Worker
                && member.has_volume()
                && member.observed.nodes.is_empty() =>
            {
                format!(
                    "not joined within `start_timeout`; if its volume is from a removed node, run `kitc replace {} --rejoin`",
                    member.address
                )
            }
            None if member.observed.node_of(machine).is_some() => {
                self.start_timed_out(member, "not ready")
            }
            None => self.start_timed_out(member, "not joined"),
        }
    }

    /// Returns the error of a start that took too long. It is short for a slot, of whose error the
    /// cluster state keeps only 40 characters.
    pub(crate) fn start_timed_out(&self, member: &MemberContext<'s>, state: &str) -> String {
        let limit = format_duration(self.input.policy.start_timeout(member.group));
        match member.member {
            Some(_) => {
                format!(
                    "{state} after {limit}; to allow more time, set `start_timeout` in group {}",
                    member.group.name
                )
            }
            None => format!("{state} after {limit} (`start_timeout`)"),
        }
    }

    /// Waits until the group's `health` script has passed on a new machine of `revision`. Returns
    /// the failure once the time is over.
    pub(crate) fn health_failure(
        &self,
        member: &MemberContext<'s>,
        machine: &Machine,
        revision: &RevisionId,
    ) -> StepResult<Option<String>> {
        let input = self.input;
        // Only a machine that was created with a script asks for it.
        let created_with = input
            .specs
            .get(revision)
            .and_then(|spec| spec.groups.get(&member.group.name));
        // That needs a join ticket, which a recovery and the operator's process cannot give.
        let has_ticket =
            !(is_from_recovery(machine) || (member.is_manager() && member.group.count == 1));
        if member.group.health.is_none()
            || created_with.is_none_or(|group| group.health.is_none())
            || !has_ticket
        {
            return Ok(None);
        }
        let why = match input.reconcile_state.boot_report(&member.address) {
            Some(BootReport::Health(generation, failure))
                if *generation == machine.ownership.generation =>
            {
                failure.clone()
            }
            _ => Some("the script `health` has not reported a result".to_owned()),
        };
        match (
            why,
            input.healthy_left(&member.address, member.group.service_timeout),
        ) {
            (Some(why), left) if !left.is_zero() => Err(Condition::HealthCheck { why, left }),
            (failure, _) => Ok(failure),
        }
    }

    /// Returns the time that the node of a running machine may be down. A machine of a quorum
    /// recovery has the node of the lost one, which is down while the machine starts.
    pub(crate) fn grace(&self, member: &MemberContext<'s>, machine: &Machine) -> Duration {
        let may_be_starting = member.is_manager()
            && member.group.start_timeout.is_some()
            && !self
                .input
                .reconcile_state
                .was_healthy_with(&member.address, &machine.id)
            && is_from_recovery(machine);
        if may_be_starting {
            member.group.at_least_start_timeout(member.group.grace)
        } else {
            member.group.grace
        }
    }

    /// True if the machine reports that its `setup` script is running.
    pub(crate) fn is_in_setup(&self, member: &MemberContext<'s>, machine: &Machine) -> bool {
        self.boot_stage(member, machine) == Some(&BootStage::Setup)
    }

    fn boot_stage(&self, member: &MemberContext<'s>, machine: &Machine) -> Option<&BootStage> {
        match self.input.reconcile_state.boot_report(&member.address)? {
            BootReport::Stage(generation, stage) if *generation == machine.ownership.generation => {
                Some(stage)
            }
            _ => None,
        }
    }

    /// Returns the error of the machine's last boot. A host tells it over SSH, and another machine
    /// reports it.
    fn boot_error(&self, member: &MemberContext<'s>, machine: &Machine) -> Option<&str> {
        match (
            self.input.inventory.problems.get(&machine.id),
            self.boot_stage(member, machine),
        ) {
            (Some(HostProblem::BootFailed(why)), _) | (_, Some(BootStage::Failed(why))) => {
                Some(why)
            }
            _ => None,
        }
    }
}
