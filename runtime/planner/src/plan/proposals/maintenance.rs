//! Maintenance windows, planned reboots of hosts, and members that an operator has paused.
//!
//! A host with a due [`Maintenance`] counts as outdated, so that its reboot follows all rules of an
//! update. Repairs neither wait for a window nor patch a host.

use std::sync::Arc;

use kit_model::{
    Address, Condition, Generation, GroupSpec, HostWork, Machine, MachineRequest, Maintenance,
    MaintenanceCause, MaintenanceOrder, Operation, WindowState,
};

use crate::plan::facts::wait_until;
use crate::plan::{MemberContext, PlanInput, Planner, StepResult};
use crate::repair::with_boot;
use crate::timers::Timer;

impl PlanInput<'_> {
    /// Returns the state of the group's window, and records the timer of its next change.
    pub(crate) fn window_of(&self, group: &GroupSpec) -> Option<WindowState> {
        let state = group.window.as_ref()?.at(self.now.wall);
        let (WindowState::Open { left, .. } | WindowState::Closed { left }) = state;
        self.timer(left, std::time::Duration::ZERO);
        Some(state)
    }
}

/// True if `order` may start the maintenance of a host while the group's window is in this state.
pub(crate) fn is_in_force(order: &MaintenanceOrder, window: Option<WindowState>) -> bool {
    match (order.cause, window) {
        (MaintenanceCause::Operator(_), _) => true,
        (MaintenanceCause::Window(start), Some(WindowState::Open { since, .. })) => start == since,
        (MaintenanceCause::Window(_), _) => false,
    }
}

impl<'s> Planner<'s> {
    /// Withdraws the orders that have ended, and records one for each window that has opened.
    pub(crate) fn update_maintenance_orders(&mut self) {
        let input = self.input;
        for (target, order) in &input.state.maintenance {
            if !self.is_order_needed(target, order) {
                self.next_state.maintenance.remove(target);
            }
        }
        // Only hosts are patched.
        let groups = input.spec.groups.values();
        for group in groups.filter(|_| input.inventory.self_reported) {
            if let Some(WindowState::Open { since, .. }) = input.window_of(group) {
                self.next_state.order_maintenance(&group.name, since);
            }
        }
    }

    /// True while a host waits for the order or carries it out. The order of a window stays until
    /// the window closes, so that it is not recorded again.
    fn is_order_needed(&self, target: &Address, order: &MaintenanceOrder) -> bool {
        let input = self.input;
        // The name of a group in a component has a dot, too.
        let named = input.spec.groups.get(target.as_str());
        let is_member = input.spec.contains(target);
        let has_group = is_member || matches!(order.cause, MaintenanceCause::Window(_));
        let Some(group) = named.or_else(|| input.spec.group_of(target).filter(|_| has_group))
        else {
            return false;
        };
        let mut members = group
            .members
            .iter()
            .filter(|address| *address == target || !is_member);
        let is_updated = |address: &Address| {
            let intent = input.state.intent(address);
            intent.is_some_and(|operation| operation.is_update())
        };
        // A host that does not answer has no report, so it counts as due.
        let is_due = |address: &Address| {
            let mut live = input.observed.member(address).live().peekable();
            let is_due = |machine| {
                Maintenance::is_due(input.state, input.spec, input.inventory, machine, |other| {
                    other == order
                })
            };
            live.peek().is_none() || live.any(is_due)
        };
        match order.cause {
            MaintenanceCause::Window(_) => {
                is_in_force(order, input.window_of(group)) || members.any(is_updated)
            }
            MaintenanceCause::Operator(_) => {
                members.any(|address| is_updated(address) || is_due(address))
            }
        }
    }

    /// True if the member's host must be patched or rebooted now.
    pub(crate) fn needs_maintenance(&self, member: &MemberContext<'s>) -> bool {
        let (input, state) = (self.input, &*self.next_state);
        let applies = |order: &MaintenanceOrder| is_in_force(order, input.window_of(member.group));
        member.observed.live().any(|machine| {
            Maintenance::is_due(state, input.spec, input.inventory, machine, applies)
        })
    }

    /// Returns the generation of the last maintenance, if the member's host reports it.
    pub(crate) fn last_maintenance(&self, member: &MemberContext<'s>) -> Option<Generation> {
        let reports = &self.input.inventory.maintenance;
        let machines = member.observed.machines.iter();
        machines
            .filter_map(|machine| Some(reports.get(&machine.id)?.done))
            .max()
    }

    /// Returns the work for the boot that `operation` starts. Each update that began while an order
    /// was in force carries it out, unless the host has done so before.
    pub(crate) fn maintenance_of(
        &self,
        member: &MemberContext<'s>,
        operation: &Operation,
    ) -> Option<Maintenance> {
        let (input, state) = (self.input, &*self.next_state);
        if !operation.is_update() || state.maintenance.is_empty() {
            return None;
        }
        let done = self.last_maintenance(member);
        let window = member.group.window.as_ref();
        let window = window.map(|window| window.at(operation.begun_at));
        Maintenance::ordered(state, input.spec, &member.address, |order| {
            done < Some(order.after)
                && order.after <= operation.generation
                && is_in_force(order, window)
        })
    }

    /// Adds the maintenance of `operation` to the request for its machine. A host that only needs
    /// that does not run its `setup` again.
    pub(crate) fn with_maintenance(
        &self,
        member: &MemberContext<'s>,
        operation: &Operation,
        mut request: MachineRequest,
    ) -> MachineRequest {
        let Some(maintenance) = self.maintenance_of(member, operation) else {
            return request;
        };
        // A second termination follows a failed boot, whose `setup` may not have ended.
        let is_first_attempt = operation.pending_termination.len() == 1;
        let is_current = |dead: &Machine| dead.ownership.content == request.content;
        let wants_setup = self
            .input
            .state
            .approvals
            .iter()
            .any(|order| order.asks_for_repair_of(&member.address));
        if is_first_attempt && !wants_setup && member.observed.dead().is_some_and(is_current) {
            Arc::make_mut(&mut request.machine)
                .properties
                .remove("setup");
        }
        with_boot(request, |boot| boot.maintenance = Some(maintenance))
    }

    /// Checks that the host has ended its maintenance, before its node gets tasks again. A patch
    /// script may start Docker before the reboot.
    pub(crate) fn check_maintenance_is_over(
        &self,
        member: &MemberContext<'s>,
        machine: &Machine,
    ) -> StepResult {
        let report = self.input.inventory.maintenance.get(&machine.id);
        if !report.is_some_and(|report| report.is_pending) {
            return Ok(());
        }
        Err(match self.start_condition(member, machine) {
            // Docker starts with the host, before the boot records the reboot.
            Condition::Joining { .. } => Condition::HostBusy {
                work: HostWork::Reboot,
            },
            condition => condition,
        })
    }

    /// Returns the error of the maintenance that `operation` has ordered.
    pub(crate) fn maintenance_failure(
        &self,
        member: &MemberContext<'s>,
        operation: &Operation,
        machine: &Machine,
    ) -> Option<String> {
        let is_undone = self.maintenance_of(member, operation).is_some();
        let why = match self.input.inventory.maintenance.get(&machine.id) {
            Some(report) if report.failure.is_some() => return report.failure.clone(),
            // Otherwise a host that denies its maintenance would be drained again and again.
            Some(_) if operation.generation == machine.ownership.generation => {
                "the host does not confirm its maintenance"
            }
            Some(_) => return None,
            None => "its kitc is too old to patch or reboot the host; run `kitc upgrade`",
        };
        is_undone.then(|| why.to_owned())
    }

    /// Waits for a host that does not answer during its maintenance, for as long as a boot may take.
    pub(crate) fn check_planned_reboot(
        &self,
        member: &MemberContext<'s>,
        operation: &Operation,
    ) -> StepResult {
        let input = self.input;
        if operation.request_hash.is_none() || self.maintenance_of(member, operation).is_none() {
            return Ok(());
        }
        let limit = member
            .group
            .at_least_start_timeout(input.policy.host_boot_timeout);
        wait_until(
            input.left(Timer::Unreachable, member.address.as_str(), limit),
            |left| Condition::PlannedReboot { left },
        )
    }
}
