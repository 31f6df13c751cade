//! Maintenance windows, planned reboots of hosts, and members that an operator has paused.
//!
//! A host with a due [`Maintenance`] counts as outdated, so that its reboot follows all rules of an
//! update. Repairs neither wait for a window nor patch a host.

use kit_model::{Address, Maintenance, MaintenanceCause, MaintenanceOrder, WindowState};

use crate::builder::PlanBuilder;
use crate::facts::Facts;
use crate::facts::groups::is_in_force;

/// Withdraws the orders that have ended, and records one for each window that has opened.
pub(crate) fn update_maintenance_orders(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    for (target, order) in &facts.state.maintenance {
        if !is_order_needed(facts, target, order) {
            plan.state_mut().maintenance.remove(target);
        }
    }
    // Only hosts are patched.
    let groups = facts.spec.groups.values();
    for group in groups.filter(|_| facts.inventory.self_reported) {
        if let Some(WindowState::Open { since, .. }) = facts.window_of(group) {
            plan.state_mut().order_maintenance(&group.name, since);
        }
    }
}

/// True while a host waits for the order or carries it out. The order of a window stays until
/// the window closes, so that it is not recorded again.
fn is_order_needed<'s>(facts: &'s Facts<'s>, target: &Address, order: &MaintenanceOrder) -> bool {
    // The name of a group in a component has a dot, too.
    let named = facts.spec.groups.get(target.as_str());
    let is_member = facts.spec.contains(target);
    let has_group = is_member || matches!(order.cause, MaintenanceCause::Window(_));
    let Some(group) = named.or_else(|| facts.spec.group_of(target).filter(|_| has_group)) else {
        return false;
    };
    let mut members = group
        .members
        .iter()
        .filter(|address| *address == target || !is_member);
    let is_updated = |address: &Address| {
        let intent = facts.state.intent(address);
        intent.is_some_and(|operation| operation.is_update())
    };
    // A host that does not answer has no report, so it counts as due.
    let is_due = |address: &Address| {
        let mut live = facts.observed.member(address).live().peekable();
        let is_due = |machine| {
            Maintenance::is_due(facts.state, facts.spec, facts.inventory, machine, |other| {
                other == order
            })
        };
        live.peek().is_none() || live.any(is_due)
    };
    match order.cause {
        MaintenanceCause::Window(_) => {
            is_in_force(order, facts.window_of(group)) || members.any(is_updated)
        }
        MaintenanceCause::Operator(_) => {
            members.any(|address| is_updated(address) || is_due(address))
        }
    }
}
