//! The load balancers of a provider, and their targets.

use std::collections::BTreeMap;
use std::time::Duration;

use kit_model::{
    Action, Address, Call, Inventory, LoadBalancer, MachineId, Outcome, TargetState, Timestamp,
};

use super::HEALTH_CHECK_TIME;
use crate::simulation::Simulation;

/// Time in which the connections of a deregistered target end.
const DRAINING_TIME: Duration = Duration::from_secs(15);

/// Targets by the address of their load balancer.
#[derive(Debug, Clone, Default)]
pub(super) struct LoadBalancers(pub(super) BTreeMap<Address, BTreeMap<MachineId, Target>>);

#[derive(Debug, Clone)]
pub(super) struct Target {
    pub(super) state: TargetState,
    /// Time of its next state.
    due_at: Option<Timestamp>,
}

impl LoadBalancers {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn timers(&self) -> impl Iterator<Item = Timestamp> {
        self.0
            .values()
            .flatten()
            .filter_map(|(_, target)| target.due_at)
    }

    /// Returns a load balancer that has connections to `machine`.
    pub(super) fn user_of(&self, machine: &MachineId) -> Option<&Address> {
        self.0.iter().find_map(|(address, targets)| {
            let state = targets.get(machine)?.state;
            matches!(state, TargetState::Healthy | TargetState::Draining).then_some(address)
        })
    }
}

impl Simulation {
    fn load_balancers(&self) -> impl Iterator<Item = &Address> {
        let resources = self.cluster.spec().resources.iter();
        resources
            .filter(|it| it.is_load_balancer())
            .map(|it| &it.address)
    }

    /// Adds the load balancers that exist to a listing.
    pub(in crate::simulation) fn list_targets(&self, inventory: &mut Inventory) {
        for address in self.load_balancers() {
            let Some(resource) = inventory.resources.iter().find(|it| it.address == *address)
            else {
                continue;
            };
            let targets = self.traffic.balancers.0.get(address).into_iter().flatten();
            let balancer = LoadBalancer {
                id: resource.id.clone(),
                dns_name: address.to_string(),
                targets: targets.map(|(id, it)| (id.clone(), it.state)).collect(),
                error: None,
            };
            inventory.load_balancers.insert(address.clone(), balancer);
        }
    }

    /// Executes a request that changes targets. `None` for other requests.
    pub(in crate::simulation) fn change_targets(&mut self, call: &Call) -> Option<Outcome> {
        let (machines, state, time) = match &call.action {
            Action::RegisterTargets { machines, .. } => {
                (machines, TargetState::Initial, HEALTH_CHECK_TIME)
            }
            Action::DeregisterTargets { machines, .. } => {
                (machines, TargetState::Draining, DRAINING_TIME)
            }
            _ => return None,
        };
        if let Err(error) = self.cloud.check_rate_limit() {
            return Some(Outcome::Refused(error));
        }
        let targets = self
            .traffic
            .balancers
            .0
            .entry(call.address.clone())
            .or_default();
        for machine in machines {
            let is_registered = targets
                .get(machine)
                .is_some_and(|it| it.state != TargetState::Draining);
            if is_registered == (state == TargetState::Draining) {
                let due_at = Some(self.at + time);
                targets.insert(machine.clone(), Target { state, due_at });
            }
        }
        self.wake_controllers();
        self.touch_traffic();
        Some(Outcome::Done)
    }

    /// Runs the health checks. Returns true if the state of a target has changed.
    pub(super) fn advance_targets(&mut self) -> bool {
        let (at, mut has_changed) = (self.at, false);
        for targets in self.traffic.balancers.0.values_mut() {
            targets.retain(|id, target| {
                let machine = self.cloud.machine(id).filter(|it| !it.state.is_terminal());
                let next = machine
                    .filter(|_| target.state != TargetState::Draining)
                    .map(|it| match it.engine_runs() && !it.is_cut_off() {
                        true => TargetState::Healthy,
                        false => TargetState::Unhealthy,
                    });
                if next == Some(target.state) {
                    target.due_at = None;
                } else if at >= *target.due_at.get_or_insert(at + HEALTH_CHECK_TIME) {
                    has_changed = true;
                    let Some(state) = next else { return false };
                    *target = Target {
                        state,
                        due_at: None,
                    };
                }
                true
            });
        }
        has_changed
    }

    /// Describes a machine that its load balancer does not use yet.
    pub(super) fn missing_target(&self) -> Option<String> {
        self.load_balancers().find_map(|balancer| {
            let targets = self.traffic.balancers.0.get(balancer);
            let machine = self.cloud.machines().find(|machine| {
                let target = targets.and_then(|targets| targets.get(&machine.id));
                !machine.state.is_terminal()
                    && self
                        .wanted
                        .is_target_of(&machine.ownership.address, balancer)
                    && target.is_none_or(|it| {
                        matches!(it.state, TargetState::Initial | TargetState::Draining)
                    })
            })?;
            Some(format!(
                "{} is no target of {balancer}",
                machine.ownership.address
            ))
        })
    }
}
