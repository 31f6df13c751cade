//! Statements of `kitc status` during a run, and the check that they are true (I24).
//!
//! The operator looks at the status with each check. It comes from the same functions as that of a
//! real cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use kit_model::{Address, Condition, Inventory, MachineState, Role, Timestamp};
use kit_planner::{ControllerRole, DriftKind, Next, Outlook, Promise, Status, drift, outlook};

use super::Simulation;

/// Time until a controller must have noticed an event: missed heartbeats, a delayed
/// listing, and an observation.
const MAX_UNNOTICED: Duration = Duration::from_secs(45);

/// Time from the end of a timer to its request: an observation, a slow write, and
/// clocks with different speeds.
const TOLERANCE: Duration = Duration::from_secs(30);

/// Statements of the status that are not verified yet. Times are milliseconds of virtual time.
#[derive(Debug, Clone, Default)]
pub(super) struct StatusWatch {
    /// The earliest open promise of each group, and of the quorum.
    promises: Vec<OpenPromise>,
    /// Time until which a fault or an election may have kept controllers from seeing the cluster.
    disturbed_at: Timestamp,
    /// Last event that may delay the repairs of each group, or with `None` those of all groups.
    changed_at: BTreeMap<Option<String>, Timestamp>,
    /// Members and slots that were not ready or not up to date at each check since this time.
    unhealthy_since: BTreeMap<Address, Timestamp>,
    /// Time of the last of those checks.
    health_checked_at: Timestamp,
}

#[derive(Debug, Clone)]
struct OpenPromise {
    promise: Promise,
    /// Time of the plan that it comes from.
    planned_at: Timestamp,
}

/// Status of one controller.
struct ControllerReport {
    status: Status,
    plan_age: Duration,
    /// Age of the last observation that led to this plan, or would have if it had not been skipped.
    confirmation_age: Duration,
}

impl StatusWatch {
    /// Records an event that the status could not foresee, and that has effects until this time.
    pub(super) fn note_disturbance(&mut self, until: Timestamp) {
        self.disturbed_at = self.disturbed_at.max(until);
    }

    /// Records an event that voids the promises for one group, or for all. Controllers still see
    /// the cluster, so it is no excuse for a healthy status.
    fn note_change(&mut self, group: Option<&str>, at: Timestamp) {
        self.promises
            .retain(|open| group.is_some() && open.promise.group() != group);
        self.changed_at.insert(group.map(str::to_owned), at);
    }

    /// True if a plan of this time knew all events that concern `promise`.
    fn is_binding(&self, promise: &Promise, planned_at: Timestamp) -> bool {
        let keys = [None, promise.group().map(str::to_owned)];
        let mut changes = keys.iter().filter_map(|key| self.changed_at.get(key));
        self.was_quiet_since(planned_at) && changes.all(|at| *at + MAX_UNNOTICED <= planned_at)
    }

    /// True if controllers must have known about all faults and changes at this time, and none has
    /// followed.
    fn was_quiet_since(&self, at: Timestamp) -> bool {
        self.disturbed_at + MAX_UNNOTICED <= at
    }
}

impl Simulation {
    /// Records a fault or an action of the operator, on `member` or on the whole cluster.
    pub(super) fn note_event(&mut self, member: Option<&Address>) {
        let Some(member) = member else {
            return self.watch.note_change(None, self.at);
        };
        if self.cluster.managers().contains(member) || self.history.promoted.contains(member) {
            return self.watch.note_disturbance(self.at);
        }
        self.watch.unhealthy_since.remove(member);
        self.watch.note_change(Some(member.group()), self.at);
    }

    /// Records that a controller takes a step for `address`. That keeps the promise for it, and that
    /// of a recovery. Repairs take turns, so the repair of another member of the group does too.
    pub(super) fn note_step(&mut self, address: &Address) {
        let is_repair = !self.serves(address);
        self.watch.promises.retain(|open| {
            let promised = open.promise.address.as_ref();
            promised
                .is_some_and(|own| own != address && !(is_repair && own.group() == address.group()))
        });
        // It may have been healthy since the last check.
        self.watch.unhealthy_since.remove(address);
    }

    /// Returns the status of the controllers that `kitc status` reads.
    fn reports(&self) -> Vec<ControllerReport> {
        let leader = self.cloud.leader();
        let controllers = self
            .controllers
            .iter()
            .filter(|(member, _)| leader.as_ref().is_none_or(|it| it == *member));
        let reports = controllers.filter_map(|(_, controller)| {
            let running = controller.running.as_ref()?;
            let status = running.reconciler.status();
            let plan_age = controller.clocks.now(self.at).wall - status.planned_at?;
            let confirmation_age = plan_age.min(self.at - running.polling.confirmed_at(self.at));
            Some(ControllerReport {
                status,
                plan_age,
                confirmation_age,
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
        let reports: Vec<(&Status, Duration)> = reports
            .iter()
            .map(|report| (&report.status, report.confirmation_age))
            .collect();
        outlook(
            self.cloud.leader().is_some(),
            &reports,
            Some(&*self.wanted).zip(inventory),
        )
    }

    /// Checks I24: earlier promises against the steps since, and the present status against the
    /// simulated world.
    pub(super) fn check_status(&mut self) {
        if !self.watch.was_quiet_since(self.at) {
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
            return self.report_violation("I24", what);
        }
        let Next::Acts { promises } = next else {
            return;
        };
        // The newest plan gives the latest deadline, whichever controller made the promise.
        let Some(newest) = reports.iter().min_by_key(|report| report.plan_age) else {
            return;
        };
        let planned_at = self.at - newest.plan_age;
        // I14 checks that the steps of a plan are sent.
        for promise in promises
            .into_iter()
            .filter(|promise| !promise.within.is_zero())
        {
            let is_open = self
                .watch
                .promises
                .iter()
                .any(|open| open.promise.group() == promise.group());
            if !is_open
                && self
                    .watch
                    .is_binding(&promise, self.at - newest.confirmation_age)
            {
                self.watch.promises.push(OpenPromise {
                    promise,
                    planned_at,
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
            .is_some_and(|(_, until)| until.is_none());
        // A fault that damaged a disk shows only when the machine has booted.
        let has_lost_state = |address: &Address| {
            let mut conditions = reports.iter().flat_map(|report| &report.status.blocked);
            self.may_have_lost_state(address)
                && conditions.any(|it| {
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
            .find(|open| self.at > open.planned_at + open.promise.within + TOLERANCE);
        let what = late.map(|open| {
            format!(
                "{} s ago, the status said \"{}\" Kit has taken no step since",
                (self.at - open.planned_at).as_secs(),
                open.promise
            )
        });
        self.watch.promises = promises;
        what
    }

    /// True if enough machines of managers run, so that they need only time to elect a leader.
    fn has_running_majority(&self) -> bool {
        self.history
            .no_quorum
            .is_none_or(|(_, until)| until.is_some())
    }

    /// Describes a member that has been down or outdated for long, while the status is Healthy or
    /// the controller has nothing to do.
    fn false_health(&mut self, next: &Next) -> Option<String> {
        if !self.is_check_due(self.watch.health_checked_at) {
            return None;
        }
        self.watch.health_checked_at = self.at;
        let before = std::mem::take(&mut self.watch.unhealthy_since);
        let spec = self.history.spec()?;
        let addresses = spec.groups.values().flat_map(|group| group.addresses());
        let unhealthy =
            addresses.filter(|address| !(self.is_ready(address) && self.is_up_to_date(address)));
        let since = |address: &Address| before.get(address).copied().unwrap_or(self.at);
        let unhealthy: BTreeMap<Address, Timestamp> = unhealthy
            .map(|address| (address.clone(), since(&address)))
            .collect();
        let longest = unhealthy.iter().min_by_key(|(_, since)| **since);
        let what = longest
            .filter(|(_, since)| **since + MAX_UNNOTICED < self.at)
            .and_then(|(address, since)| {
                let claim = match next {
                    Next::Unknown => return None,
                    Next::Nothing => "the controller has nothing to do",
                    _ if self.looks_healthy() => "the status is Healthy",
                    _ => return None,
                };
                Some(format!(
                    "{claim}, but {address} has been down or outdated for {} s",
                    (self.at - *since).as_secs()
                ))
            });
        self.watch.unhealthy_since = unhealthy;
        what
    }

    /// True if the last observation on the Swarm leader makes the status Healthy.
    fn looks_healthy(&self) -> bool {
        let differences = || {
            let view = self.running(&self.cloud.leader()?)?.view();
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
    pub(super) fn is_ready(&self, address: &Address) -> bool {
        let Some(group) = self.wanted.group_of(address) else {
            return true;
        };
        let mut running = self
            .cloud
            .live_machines_at(address)
            .filter(|it| it.state == MachineState::Running);
        running.any(|machine| match group.role {
            Role::Plain => true,
            Role::Stateful => self.cloud.ensemble_of(address).is_some(),
            Role::Worker | Role::Manager => self
                .cloud
                .node_of_machine(machine)
                .is_some_and(|node| node.healthy && (node.votes || group.role == Role::Worker)),
        })
    }
}
