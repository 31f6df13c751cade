//! Maintenance windows, planned reboots of hosts, and members that an operator has paused.
//!
//! A host with a due [`Maintenance`] counts as outdated, so that its reboot follows all rules of an
//! update. Repairs neither wait for a window nor patch a host.

use kit_model::{
    Address, Condition, Generation, GroupSpec, HostWork, Machine, Maintenance, MaintenanceCause,
    MaintenanceOrder, Operation, OperationKind, WindowState,
};

use super::{MemberContext, PlanInput, Planner, StepResult};

impl PlanInput<'_> {
    /// Returns the state of the group's window, and records the timer of its next change.
    fn window_of(&self, group: &GroupSpec) -> Option<WindowState> {
        let state = group.window.as_ref()?.at(self.now.wall);
        let (WindowState::Open { left, .. } | WindowState::Closed { left }) = state;
        self.timer(left, std::time::Duration::ZERO);
        Some(state)
    }

    /// True if `order` may start the maintenance of another host of `group` now.
    fn is_in_force(&self, group: &GroupSpec, order: &MaintenanceOrder) -> bool {
        match (order.cause, self.window_of(group)) {
            (MaintenanceCause::Operator(_), _) => true,
            (MaintenanceCause::Window(start), Some(WindowState::Open { since, .. })) => {
                start == since
            }
            (MaintenanceCause::Window(_), _) => false,
        }
    }
}

impl<'s> Planner<'s> {
    /// Withdraws the orders that have ended, and records one for each window that has opened.
    pub(super) fn update_maintenance_orders(&mut self) {
        let input = self.input;
        for (target, order) in &input.state.maintenance {
            if !self.is_order_needed(target, order) {
                self.next_state.end_maintenance(target);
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
        let Some(group) = named.or_else(|| input.spec.group_of(target)) else {
            return false;
        };
        let mut members = group
            .members
            .iter()
            .filter(|address| *address == target || target.as_str() == group.name);
        let is_updated = |address: &Address| {
            let intent = input.state.intent(address);
            intent.is_some_and(|it| it.kind == OperationKind::Update)
        };
        // A host that does not answer has no report, so it counts as due.
        let is_due = |address: &Address| {
            let mut live = input.observed.member(address).live().peekable();
            let is_due = |machine| {
                Maintenance::is_due(input.state, input.spec, input.inventory, machine, |it| {
                    it == order
                })
            };
            live.peek().is_none() || live.any(is_due)
        };
        match order.cause {
            MaintenanceCause::Window(_) => {
                input.is_in_force(group, order) || members.any(is_updated)
            }
            MaintenanceCause::Operator(_) => members.any(|it| is_updated(it) || is_due(it)),
        }
    }

    /// True if the member's host must be patched or rebooted now.
    pub(super) fn needs_maintenance(&self, it: &MemberContext<'s>) -> bool {
        let (input, state) = (self.input, self.next_state.state());
        let is_in_force = |order: &MaintenanceOrder| input.is_in_force(it.group, order);
        it.observed.live().any(|machine| {
            Maintenance::is_due(state, input.spec, input.inventory, machine, is_in_force)
        })
    }

    /// Returns the generation of the last maintenance, if the member's host reports it.
    pub(super) fn last_maintenance(&self, it: &MemberContext<'s>) -> Option<Generation> {
        let reports = &self.input.inventory.maintenance;
        let machines = it.observed.machines.iter();
        machines
            .filter_map(|machine| Some(reports.get(&machine.id)?.done))
            .max()
    }

    /// Returns the work for the boot that `operation` starts. Each update that began after an order
    /// carries it out, unless the host has done so before.
    pub(super) fn maintenance_of(
        &self,
        it: &MemberContext<'s>,
        operation: &Operation,
    ) -> Option<Maintenance> {
        let (input, state) = (self.input, self.next_state.state());
        if operation.kind != OperationKind::Update || state.maintenance.is_empty() {
            return None;
        }
        let done = self.last_maintenance(it);
        Maintenance::ordered(state, input.spec, &it.address, |order| {
            done < Some(order.after) && order.after <= operation.generation
        })
    }

    /// Checks that the host has ended its maintenance, before its node gets tasks again. A patch
    /// script may start Docker before the reboot.
    pub(super) fn check_maintenance_is_over(
        &self,
        it: &MemberContext<'s>,
        machine: &Machine,
    ) -> StepResult {
        let report = self.input.inventory.maintenance.get(&machine.id);
        if !report.is_some_and(|report| report.is_pending) {
            return Ok(());
        }
        Err(match self.start_condition(it, machine) {
            // Docker starts with the host, before the boot records the reboot.
            Condition::Joining { .. } => Condition::HostBusy {
                work: HostWork::Reboot,
            },
            condition => condition,
        })
    }

    /// Returns the error of the maintenance that `operation` has ordered.
    pub(super) fn maintenance_failure(
        &self,
        it: &MemberContext<'s>,
        operation: &Operation,
        machine: &Machine,
    ) -> Option<String> {
        let is_undone = self.maintenance_of(it, operation).is_some();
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
    pub(super) fn check_planned_reboot(
        &self,
        it: &MemberContext<'s>,
        operation: &Operation,
    ) -> StepResult {
        let input = self.input;
        if operation.request_hash.is_none() || self.maintenance_of(it, operation).is_none() {
            return Ok(());
        }
        let left = input.timer(
            it.group
                .at_least_start_timeout(input.policy.host_boot_timeout),
            input
                .reconcile_state
                .unreachable_for(&it.address, input.now),
        );
        if left.is_zero() {
            return Ok(());
        }
        Err(Condition::PlannedReboot { left })
    }

    /// Checks that the group's window lets an update start.
    pub(super) fn check_window(&self, group: &GroupSpec) -> StepResult {
        if !group.window.as_ref().is_some_and(|it| it.limits_updates) {
            return Ok(());
        }
        match self.input.window_of(group) {
            Some(WindowState::Closed { left }) => Err(Condition::OutsideWindow { left }),
            _ => Ok(()),
        }
    }

    /// Checks that no operator has paused the member.
    pub(super) fn check_not_paused(&self, address: &Address) -> StepResult {
        match self.next_state.state().paused_members.get(address) {
            Some(why) => Err(Condition::MemberPaused { why: why.clone() }),
            None => Ok(()),
        }
    }
}
