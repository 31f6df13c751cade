//! Statements of `kitc status` during a run, and the check that they are true (I24).
//!
//! The operator looks at the status with each check. It comes from the same functions as that of a
//! real cluster.

use std::collections::BTreeMap;

use kit_model::{Address, Condition, Inventory, MachineState, Role};
use kit_planner::{ControllerRole, DriftKind, Next, Outlook, Promise, Status, drift, outlook};

use super::Simulation;
use crate::history::Event;

/// Time in milliseconds until a controller must have noticed an event: missed heartbeats, a delayed
/// listing, and an observation.
const MAX_UNNOTICED_MS: u64 = 45_000;

/// Time in milliseconds from the end of a timer to its request: an observation, a slow write, and
/// clocks with different speeds.
const TOLERANCE_MS: u64 = 30_000;

/// Statements of the status that are not verified yet. Times are milliseconds of virtual time.
#[derive(Debug, Clone, Default)]
pub(super) struct StatusWatch {
    /// The earliest open promise of each group, and of the quorum.
    promises: Vec<OpenPromise>,
    /// Time until which faults or an operator may have changed the cluster, or what controllers see
    /// of it.
    disturbed_ms: u64,
    /// Members and slots that were not ready or not up to date at each check since this time.
    unhealthy_since: BTreeMap<Address, u64>,
    /// Time of the last of those checks.
    health_checked_ms: u64,
}

#[derive(Debug, Clone)]
struct OpenPromise {
    promise: Promise,
    /// Time of the plan that it comes from.
    planned_ms: u64,
}

/// Status of one controller. Times are milliseconds before now.
struct ControllerReport {
    status: Status,
    /// Age of its plan.
    planned_ms: u64,
    /// Age of the last observation that led to this plan, or would have if it had not been skipped.
    confirmed_ms: u64,
}

impl StatusWatch {
    /// Records an event that the status could not foresee, and that has effects until this time.
    pub(super) fn note_disturbance(&mut self, until_ms: u64) {
        self.disturbed_ms = self.disturbed_ms.max(until_ms);
    }

    /// Records that a controller takes a step for `address`. That keeps the promise of its group,
    /// and that of a recovery.
    pub(super) fn note_step(&mut self, address: &Address) {
        self.promises.retain(|open| {
            open.promise
                .group()
                .is_some_and(|group| group != address.group())
        });
        // It may have been healthy since the last check.
        self.unhealthy_since.remove(address);
    }

    /// True if controllers must have known about all faults and changes at this time, and none has
    /// followed.
    const fn was_quiet_since(&self, at_ms: u64) -> bool {
        self.disturbed_ms + MAX_UNNOTICED_MS <= at_ms
    }
}

impl Simulation {
    /// Returns the status of the controllers that `kitc status` reads.
    fn reports(&self) -> Vec<ControllerReport> {
        let leader = self.cloud.leader();
        let controllers = self
            .controllers
            .iter()
            .filter(|(member, _)| leader.as_ref().is_none_or(|it| it == *member));
        let reports = controllers.filter_map(|(_, controller)| {
            let running = controller.running.as_ref()?;
            let status = running.reconciler.plan_status();
            let planned_ms = controller
                .clocks
                .now(self.at_ms)
                .wall_ms
                .saturating_sub(status.planned_wall_ms?);
            let confirmed_ms =
                planned_ms.min(self.at_ms - running.polling.confirmed_ms(self.at_ms));
            Some(ControllerReport {
                status,
                planned_ms,
                confirmed_ms,
            })
        });
        reports.collect()
    }

    /// Returns what `kitc status` says about the next steps. `inventory` is the operator's own
    /// listing.
    pub(super) fn outlook(&self, inventory: Option<&Inventory>) -> Outlook {
        self.outlook_from(&self.reports(), inventory)
    }

    fn outlook_from(&self, reports: &[ControllerReport], inventory: Option<&Inventory>) -> Outlook {
        let reports: Vec<(&Status, u64)> = reports
            .iter()
            .map(|report| (&report.status, report.confirmed_ms))
            .collect();
        outlook(
            self.cloud.leader().is_some(),
            &reports,
            Some(&*self.operator.wanted).zip(inventory),
        )
    }

    /// Checks I24: earlier promises against the steps since, and the present status against the
    /// simulated world.
    pub(super) fn check_status(&mut self) {
        if !self.watch.was_quiet_since(self.at_ms) {
            // Nothing that the status says now can be held against it.
            self.watch.promises.clear();
            self.watch.unhealthy_since.clear();
            return;
        }
        let reports = self.reports();
        let next = self.outlook_from(&reports, None).next;
        if let Some(what) = self
            .broken_promise(&reports)
            .or_else(|| self.false_health(&next))
        {
            return self.check_invariants(Event::FalseStatus(&what));
        }
        let Next::Acts { promises } = next else {
            return;
        };
        // The newest plan gives the latest deadline, whichever controller made the promise.
        let Some(newest) = reports.iter().min_by_key(|report| report.planned_ms) else {
            return;
        };
        let planned_ms = self.at_ms.saturating_sub(newest.planned_ms);
        // I14 checks that the steps of a plan are sent.
        for promise in promises.into_iter().filter(|promise| promise.within_ms > 0) {
            let is_open = self
                .watch
                .promises
                .iter()
                .any(|open| open.promise.group() == promise.group());
            if !is_open && self.watch.was_quiet_since(self.at_ms - newest.confirmed_ms) {
                self.watch.promises.push(OpenPromise {
                    promise,
                    planned_ms,
                });
            }
        }
    }

    /// Describes a repair that has not started by the promised time, although it is still needed.
    fn broken_promise(&mut self, reports: &[ControllerReport]) -> Option<String> {
        let mut promises = std::mem::take(&mut self.watch.promises);
        // A recovery that has started may have to wait for a machine that is shutting down.
        let is_recovering = reports
            .iter()
            .any(|report| report.status.role == ControllerRole::Recovering);
        let lacks_managers = self
            .history
            .no_answers
            .is_some_and(|(_, until_ms)| until_ms.is_none());
        // A fault that damaged a disk shows only when the machine has booted.
        let has_lost_state = |address: &Address| {
            let mut conditions = reports.iter().flat_map(|report| &report.status.blocked);
            conditions.any(|it| {
                it.address.as_ref() == Some(address)
                    && matches!(it.reason, Condition::NewNode { .. })
            })
        };
        promises.retain(|open| match &open.promise.address {
            Some(address) => !self.is_ready(address) && !has_lost_state(address),
            None => lacks_managers && !is_recovering && !self.has_running_majority(),
        });
        let late = promises
            .iter()
            .find(|open| self.at_ms > open.planned_ms + open.promise.within_ms + TOLERANCE_MS);
        let what = late.map(
            |OpenPromise {
                 promise,
                 planned_ms,
             }| {
                format!(
                    "{} s ago, the status said \"{promise}\" Kit has taken no step since",
                    (self.at_ms - planned_ms) / 1000
                )
            },
        );
        self.watch.promises = promises;
        what
    }

    /// True if enough machines of managers run, so that they need only time to elect a leader.
    fn has_running_majority(&self) -> bool {
        self.history
            .no_quorum
            .is_none_or(|(_, until_ms)| until_ms.is_some())
    }

    /// Describes a member that has been down or outdated for long, while the status is Healthy or
    /// the controller has nothing to do.
    fn false_health(&mut self, next: &Next) -> Option<String> {
        if !self.is_check_due(self.watch.health_checked_ms) {
            return None;
        }
        self.watch.health_checked_ms = self.at_ms;
        let before = std::mem::take(&mut self.watch.unhealthy_since);
        let spec = self.history.spec()?;
        let addresses = spec.groups.values().flat_map(|group| group.addresses());
        let unhealthy =
            addresses.filter(|address| !(self.is_ready(address) && self.is_up_to_date(address)));
        let since = |address: Address| {
            let since_ms = before.get(&address).copied().unwrap_or(self.at_ms);
            (address, since_ms)
        };
        let unhealthy: BTreeMap<Address, u64> = unhealthy.map(since).collect();
        let longest = unhealthy.iter().min_by_key(|(_, since_ms)| **since_ms);
        let what = longest
            .filter(|(_, since_ms)| *since_ms + MAX_UNNOTICED_MS < self.at_ms)
            .and_then(|(address, since_ms)| {
                let claim = match next {
                    Next::Unknown => return None,
                    Next::Nothing => "the controller has nothing to do",
                    _ if self.looks_healthy() => "the status is Healthy",
                    _ => return None,
                };
                Some(format!(
                    "{claim}, but {address} has been down or outdated for {} s",
                    (self.at_ms - since_ms) / 1000
                ))
            });
        self.watch.unhealthy_since = unhealthy;
        what
    }

    /// True if the last observation on the Swarm leader makes the status Healthy.
    fn looks_healthy(&self) -> bool {
        let differences = || {
            let view = self
                .controllers
                .get(&self.cloud.leader()?)?
                .running
                .as_ref()?
                .view();
            let inventory = view.inventory.as_deref().filter(|_| !view.listing_failed)?;
            Some(drift(
                self.history.spec()?,
                inventory,
                Some(view.swarm.as_deref()?),
                self.history.state.as_deref(),
            ))
        };
        differences().is_some_and(|all| all.iter().all(|one| one.kind == DriftKind::Stabilizing))
    }

    /// True if a member or slot has a running machine, and its node or service answers. It may be
    /// drained.
    fn is_ready(&self, address: &Address) -> bool {
        let Some(group) = self.operator.wanted.group_of(address) else {
            return true;
        };
        let mut running = self
            .cloud
            .live_machines_at(address)
            .filter(|it| it.state == MachineState::Running);
        running.any(|machine| match group.role {
            Role::Plain => true,
            Role::Stateful => self.cloud.service_of(address).is_some(),
            Role::Worker => self
                .cloud
                .node_on(&machine.id)
                .is_some_and(|node| node.healthy),
            Role::Manager => self
                .cloud
                .node_on(&machine.id)
                .is_some_and(|node| node.healthy && node.votes),
        })
    }
}
