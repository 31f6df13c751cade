//! Alerts: which states of a cluster a person is notified of, and when. The module has no I/O.
//!
//! An alert has a key: its kind, and the member if it has one. Each alert is sent once when it
//! starts, and once when it ends. It ends only on evidence: what a new leader does not know yet
//! is not over.

use std::collections::BTreeMap;
use std::time::Duration;

use kit_model::{
    Address, BootInstant, Condition, DISK_WARNING_PERCENT, DiskFacts, MAX_OPEN_ALERTS, Now,
    OperationKind, SentAlerts, ServiceShortage, SwarmService, Timestamp,
};
use kit_planner::Next;
use serde::Serialize;

use crate::services::NO_NODE;
use crate::status::conditions::about_address;
use crate::status::facts::DISK_FULL;
use crate::status::members::MEMBER_PAUSED;
use crate::status::network::{PORT_CLOSED, unheard_warning};
use crate::{ConditionReport, MemberReport, MemberState, MtuCheck, PortCheck, Report};

// Kinds of alerts. A condition that requires action has its code as its kind.
const NOT_READY: &str = "not-ready";
const REPAIR: &str = "repair";
const DISK_FILLING: &str = "disk-filling";
const HOST_BUSY: &str = "host-busy";
const MTU: &str = "mtu";
const NO_FACTS: &str = "no-facts";
const NO_LEADER: &str = "no-leader";
const NO_CONTROLLER: &str = "no-controller";
const NOT_OBSERVED: &str = "not-observed";
const NEW_SCRIPT: &str = "new-script";

/// Codes of the conditions of a restart. The planner opens no operation for one.
const RESTARTS: [&str; 2] = ["KIT7028", "KIT7063"];

/// Time for which a failure must last. Docker restarts in less.
const FAILURE_DELAY: Duration = Duration::from_secs(25);

/// Code of a host with a script or a package manager, for which Kit waits without a limit, and the
/// time after which that is an alert.
const BUSY: &str = "KIT7082";
const BUSY_DELAY: Duration = Duration::from_hours(1);

/// The same for a missing leader. An election takes up to half a minute.
const LEADER_DELAY: Duration = Duration::from_secs(45);

/// The same for a provider or a controller that does not answer.
const OBSERVATION_DELAY: Duration = Duration::from_secs(90);

/// Time for which an alert must be over.
const END_DELAY: Duration = Duration::from_secs(10);

/// Time after which a new leader reports all conditions: it waits for the former lease, and checks
/// no nodes in its first minute.
const CONDITIONS_KNOWN_AFTER: Duration = Duration::from_secs(90);

/// Points by which a disk must fall below the warning, so that one at the limit sends no series.
const DISK_MARGIN_PERCENT: u32 = 5;

/// Free space from which a full disk has recovered, in bytes.
const RECOVERED_BYTES: u64 = 1 << 30;

/// Maximum length of a message.
const MAX_MESSAGE_CHARS: usize = 400;

/// View of the manager that sends the notifications.
#[derive(Clone, Copy)]
pub(crate) enum Observation<'a> {
    /// It is the Swarm leader, and has observed the cluster.
    Cluster(Findings<'a>),
    /// It is the Swarm leader, and cannot observe the cluster, for this reason.
    Failed(&'a str),
    /// It follows a Swarm leader whose controller does not answer.
    NoController,
    /// It sees no Swarm leader. This many of all managers answer, itself included.
    NoLeader { answering: usize, managers: usize },
}

/// The parts of a [`Report`] that alerts follow from.
#[derive(Clone, Copy)]
pub(crate) struct Findings<'a> {
    members: &'a [MemberReport],
    /// Conditions of no member.
    conditions: &'a [ConditionReport],
    /// True if the plan of the controller is known.
    has_plan: bool,
    /// None if the tasks of services are unknown.
    lacking_services: Option<&'a [ServiceShortage]>,
    mtu: &'a MtuCheck,
    ports: &'a PortCheck,
    observed_at: Timestamp,
}

impl<'a> From<&'a Report> for Findings<'a> {
    fn from(report: &'a Report) -> Self {
        Self {
            members: &report.members,
            conditions: &report.conditions,
            has_plan: report.next != Next::Unknown,
            lacking_services: report
                .services
                .as_ref()
                .map(|services| &services.lacking[..]),
            mtu: &report.mtu,
            ports: &report.ports,
            observed_at: report.observed_at,
        }
    }
}

/// Start or end of an alert.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct AlertChange {
    pub(crate) key: String,
    pub(crate) resolved: bool,
    pub(crate) message: String,
}

impl AlertChange {
    /// Returns its line in a notification. The end of a repair has none, because the member's own
    /// alert ends with it.
    pub(crate) fn line(&self) -> Option<String> {
        match (self.resolved, split(&self.key).0) {
            (false, _) => Some(self.message.clone()),
            (true, REPAIR | NEW_SCRIPT) => None,
            (true, _) => {
                let (problem, _) = self.message.split_once(". ").unwrap_or((&self.message, ""));
                Some(format!("Resolved: {problem}"))
            }
        }
    }
}

struct Alert {
    key: String,
    message: String,
    /// Time for which it must last.
    delay: Duration,
}

impl Alert {
    fn new(kind: &str, subject: Option<&Address>, message: &str, delay: Duration) -> Self {
        // Messages quote machines and providers.
        let plain = message.replace(char::is_control, " ");
        Self {
            key: subject.map_or_else(|| kind.to_owned(), |it| format!("{kind} {it}")),
            message: plain.chars().take(MAX_MESSAGE_CHARS).collect(),
            delay,
        }
    }
}

/// Returns the kind and the subject of a key.
fn split(key: &str) -> (&str, &str) {
    key.split_once(' ').unwrap_or((key, ""))
}

/// Timers of the manager that sends. Another manager starts its own.
#[derive(Debug, Default)]
pub(crate) struct AlertTimers {
    present_since: BTreeMap<String, BootInstant>,
    over_since: BTreeMap<String, BootInstant>,
    leads_since: Option<BootInstant>,
}

impl AlertTimers {
    /// Returns the changes that `manager` must send now. `script` is a hash of the script `notify`:
    /// a new one sends a test.
    pub(crate) fn changes(
        &mut self,
        (manager, script): (&Address, &str),
        observation: Observation<'_>,
        sent: &SentAlerts,
        now: Now,
    ) -> Vec<AlertChange> {
        let mut alerts = alerts_of(manager, observation);
        let test = "Notifications work: this is a test of the new script `notify`";
        let script = Address::from(script);
        alerts.push(Alert::new(NEW_SCRIPT, Some(&script), test, Duration::ZERO));
        let alerts: BTreeMap<&str, &Alert> = alerts.iter().map(|it| (&*it.key, it)).collect();
        restart_timers(&mut self.present_since, alerts.keys().copied(), now);

        let report = match observation {
            Observation::Cluster(report) => Some(report),
            _ => None,
        };
        self.leads_since = report.map(|_| self.leads_since.unwrap_or(now.boot));
        let has_led = |since| now.since(since) >= CONDITIONS_KNOWN_AFTER;
        let knows_conditions = self.leads_since.is_some_and(has_led);
        let over = sent.open().map(|(key, _)| key).filter(|key| {
            !alerts.contains_key(key) && report.is_some_and(|it| is_over(key, it, knows_conditions))
        });
        restart_timers(&mut self.over_since, over, now);

        let has_lasted = |timers: &BTreeMap<String, BootInstant>, key: &str, delay| {
            timers.get(key).is_some_and(|at| now.since(*at) >= delay)
        };
        let change = |key: &str, resolved, message: &str| AlertChange {
            key: key.to_owned(),
            resolved,
            message: message.to_owned(),
        };
        let mut started: Vec<&Alert> = alerts
            .into_values()
            .filter(|it| !sent.is_open(&it.key))
            .filter(|it| has_lasted(&self.present_since, &it.key, it.delay))
            .collect();
        // Alerts of the whole cluster come first, and are sent even if the record is full.
        let of_member = |alert: &Alert| !split(&alert.key).1.is_empty();
        started.sort_by_key(|alert| of_member(alert));
        let of_cluster = started.partition_point(|alert| !of_member(alert));
        started.truncate(of_cluster + MAX_OPEN_ALERTS.saturating_sub(sent.open().count()));
        let ended = sent
            .open()
            .filter(|(key, _)| has_lasted(&self.over_since, key, END_DELAY));
        let started = started.iter().map(|it| change(&it.key, false, &it.message));
        started
            .chain(ended.map(|(key, message)| change(key, true, message)))
            .collect()
    }
}

/// Keeps the timers of `keys`, starts missing ones, and removes all others.
fn restart_timers<'a>(
    timers: &mut BTreeMap<String, BootInstant>,
    keys: impl Iterator<Item = &'a str>,
    now: Now,
) {
    let timer = |key: &str| (key.to_owned(), timers.get(key).copied().unwrap_or(now.boot));
    *timers = keys.map(timer).collect();
}

fn alerts_of(manager: &Address, observation: Observation<'_>) -> Vec<Alert> {
    let (kind, delay, message) = match observation {
        Observation::Cluster(report) => return alerts_of_report(report),
        Observation::Failed(why) => (
            NOT_OBSERVED,
            OBSERVATION_DELAY,
            format!("{manager} cannot observe the cluster: {why}"),
        ),
        Observation::NoController => (
            NO_CONTROLLER,
            OBSERVATION_DELAY,
            format!("The controller on the Swarm leader does not answer {manager}"),
        ),
        Observation::NoLeader {
            answering,
            managers,
        } => (
            NO_LEADER,
            LEADER_DELAY,
            format!(
                "Quorum lost: {manager} sees no Swarm leader. Managers that answer: {answering} of {managers}"
            ),
        ),
    };
    let message = format!("{message}. Run: kitc status");
    vec![Alert::new(kind, None, &message, delay)]
}

fn alerts_of_report(report: Findings<'_>) -> Vec<Alert> {
    let of_members = report.members.iter().flat_map(|member| &member.conditions);
    let conditions = report.conditions.iter().chain(of_members);
    let urgent = conditions.filter(|it| it.action_required && it.code != PORT_CLOSED);
    let mut alerts: Vec<Alert> = urgent.map(alert_of_condition).collect();
    for (port, finding) in &report.ports.closed {
        let (kind, message) = (
            format!("{PORT_CLOSED}:{port}"),
            format!("{finding} [{PORT_CLOSED}]"),
        );
        alerts.push(Alert::new(&kind, None, &message, Duration::ZERO));
    }
    if let Some(warning) = unheard_warning(report.members, report.observed_at) {
        alerts.push(Alert::new(NO_FACTS, None, &warning, FAILURE_DELAY));
    }
    if let MtuCheck::TooLarge(warning) = report.mtu {
        alerts.push(Alert::new(MTU, None, warning, Duration::ZERO));
    }
    for member in report.members {
        let address = &member.address;
        let mut add = |kind, message: String, delay| {
            alerts.push(Alert::new(kind, Some(address), &message, delay));
        };
        let explain = |why: Option<&String>| why.map(|it| format!(": {it}")).unwrap_or_default();
        // A person works on a paused member.
        let is_paused = member.conditions.iter().any(|it| it.code == MEMBER_PAUSED);
        if member.state == MemberState::NotReady && !is_paused {
            let why = explain(member.drift.as_ref());
            add(
                NOT_READY,
                format!("{address} is NotReady{why}"),
                FAILURE_DELAY,
            );
        }
        let mut conditions = member.conditions.iter();
        let restart = conditions.find(|it| RESTARTS.contains(&it.code));
        if restart.is_some() || member.operation == Some(OperationKind::Repair) {
            let step = explain(restart.or(member.conditions.first()).map(|it| &it.message));
            add(
                REPAIR,
                format!("Kit repairs {address}{step}"),
                Duration::ZERO,
            );
        }
        if let Some(busy) = member.conditions.iter().find(|it| it.code == BUSY) {
            let message = format!("{address} is busy for an hour: {}", busy.message);
            add(HOST_BUSY, message, BUSY_DELAY);
        }
        if let Some(warning) = member.disk_warning() {
            add(DISK_FILLING, warning, Duration::ZERO);
        }
    }
    alerts
}

fn alert_of_condition(condition: &ConditionReport) -> Alert {
    let (code, address) = (condition.code, condition.address.as_ref());
    let problem = about_address(address, &condition.message);
    let advice = match &condition.command {
        // A manager does not know the path of the operator's file.
        _ if code == Condition::NeedsOutage.code() => {
            ". Apply the cluster's file again with --allow-outage".to_owned()
        }
        Some(command) => format!(". Run: {command}"),
        None => String::new(),
    };
    let message = format!("{problem} [{code}]{advice}");
    let delay = match code {
        DISK_FULL => Duration::ZERO,
        _ => FAILURE_DELAY,
    };
    Alert::new(code, address, &message, delay)
}

/// True if `report` proves that an alert which it does not have is over.
fn is_over(key: &str, report: Findings<'_>, knows_conditions: bool) -> bool {
    let (kind, subject) = split(key);
    let mut members = report.members.iter();
    let member = members.find(|member| member.address.as_str() == subject);
    let is_ready = member.is_none_or(|member| member.state == MemberState::Ready);
    let disk_is = |holds: fn(&DiskFacts) -> bool| {
        member.is_none_or(|member: &MemberReport| member.fullest_disk().is_some_and(holds))
    };
    match kind {
        NO_LEADER | NO_CONTROLLER | NOT_OBSERVED | NEW_SCRIPT => true,
        NOT_READY | REPAIR => is_ready,
        NO_NODE => report.lacking_services.is_some_and(|lacking| {
            !lacking.iter().any(|shortage| {
                shortage.running == 0
                    && SwarmService::address_of(&shortage.service).as_str() == subject
            })
        }),
        MTU => *report.mtu == MtuCheck::Fits,
        _ if kind.starts_with(PORT_CLOSED) => report.ports.is_complete,
        NO_FACTS => report
            .members
            .iter()
            .all(|it| it.facts.is_some() || !it.is_in_swarm()),
        DISK_FILLING => disk_is(has_room),
        DISK_FULL => disk_is(|disk| has_room(disk) || disk.bytes.free >= RECOVERED_BYTES),
        _ => is_ready && knows_conditions && report.has_plan,
    }
}

fn has_room(disk: &DiskFacts) -> bool {
    disk.percent() + DISK_MARGIN_PERCENT < DISK_WARNING_PERCENT
}

#[cfg(test)]
mod tests;
