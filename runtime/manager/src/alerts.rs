//! Alerts: which states of a cluster a person is notified of, and when. The module has no I/O.
//!
//! An alert has a key: its kind, and the member if it has one. Each alert is sent once when it
//! starts, and once when it ends. It ends only on evidence: what a new leader does not know yet
//! is not over.

use std::collections::BTreeMap;
use std::time::Duration;

use itertools::Itertools;
use kit_model::{
    Address, BootInstant, Condition, DISK_WARNING_PERCENT, DiskFacts, Finding, Kitc,
    MAX_OPEN_ALERTS, Now, OperationKind, SentAlerts, SwarmService,
};
use kit_operator::findings::{
    DISK_FULL, FLOATING_IP, NO_NODE, NOT_IN_DNS, NOT_SERVING, PORT_CLOSED, PROBE_CODES,
    about_address, unheard_warning,
};
use kit_operator::{BackupReport, ConditionReport, MemberReport, MemberState, MtuCheck, Report};
use kit_planner::Next;
use kit_system::codes::NO_GOOD_BACKUP;
use serde::Serialize;

// Kinds of alerts. A condition that requires action has its code as its kind.
const NOT_READY: &str = "not-ready";
const REPAIR: &str = "repair";
const DISK_FILLING: &str = "disk-filling";
const HOST_BUSY: &str = "host-busy";
const NO_STANDBY: &str = "no-standby";
const NO_BACKUP: &str = "no-backup";
const MTU: &str = "mtu";
const NO_FACTS: &str = "no-facts";
const NO_LEADER: &str = "no-leader";
const CUT_OFF: &str = "cut-off";
const NO_CONTROLLER: &str = "no-controller";
const NOT_OBSERVED: &str = "not-observed";
const NEW_SCRIPT: &str = "new-script";

/// Time for which a failure must last. Docker restarts in less.
const FAILURE_DELAY: Duration = Duration::from_secs(25);

/// The same for a host with a script or a package manager, for which Kit waits without a limit.
const BUSY_DELAY: Duration = Duration::from_hours(1);

/// The same for a change that waits for another node to take a floating IP. A new node installs
/// keepalived in less.
const STANDBY_DELAY: Duration = Duration::from_mins(10);

/// The same for data whose first backup neither runs nor has failed.
const FIRST_BACKUP_DELAY: Duration = Duration::from_hours(1);

/// The same for a missing leader. An election takes up to half a minute.
const LEADER_DELAY: Duration = Duration::from_secs(45);

/// The same for a provider or a controller that does not answer.
const OBSERVATION_DELAY: Duration = Duration::from_secs(90);

/// Time for which an alert must be over.
const END_DELAY: Duration = Duration::from_secs(10);

/// The same for a failed probe. A finding pauses while a task or a witness starts again.
const PROBE_END_DELAY: Duration = Duration::from_mins(1);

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
    Cluster(&'a Report),
    /// It is the Swarm leader, and cannot observe the cluster, for this reason.
    Failed(&'a str),
    /// It follows a Swarm leader whose controller does not answer.
    NoController,
    /// It sees no Swarm leader. This many of all managers answer, itself included.
    NoLeader { answering: usize, managers: usize },
}

/// Start or end of an alert.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct AlertChange {
    pub(crate) key: String,
    pub(crate) resolved: bool,
    pub(crate) message: String,
    /// The message of its end, for the record. None if this is the end.
    #[serde(skip)]
    pub(crate) problem: Option<String>,
    /// Time for which the change must last before it is sent.
    #[serde(skip)]
    pub(crate) delay: Duration,
}

impl AlertChange {
    fn start(kind: &str, subject: Option<&Address>, finding: Finding) -> Self {
        // Messages quote machines and providers.
        let plain = |text: &str| kit_model::plain_text(text, MAX_MESSAGE_CHARS);

        Self {
            key: subject.map_or(kind.to_owned(), |subject| format!("{kind} {subject}")),
            resolved: false,
            message: plain(&finding.to_string()),
            problem: Some(plain(&finding.problem)),
            delay: match kind {
                REPAIR | DISK_FILLING | DISK_FULL | MTU | NEW_SCRIPT => Duration::ZERO,
                _ if kind.starts_with(PORT_CLOSED) => Duration::ZERO,
                NO_LEADER | CUT_OFF => LEADER_DELAY,
                NO_CONTROLLER | NOT_OBSERVED => OBSERVATION_DELAY,
                HOST_BUSY => BUSY_DELAY,
                NO_BACKUP => FIRST_BACKUP_DELAY,
                NO_STANDBY => STANDBY_DELAY,
                _ => FAILURE_DELAY,
            },
        }
    }

    fn end((key, problem): (&str, &str)) -> Self {
        Self {
            key: key.to_owned(),
            resolved: true,
            message: problem.to_owned(),
            problem: None,
            delay: match PROBE_CODES.contains(&split(key).0) {
                true => PROBE_END_DELAY,
                false => END_DELAY,
            },
        }
    }

    /// Returns its line in a notification. The end of a repair has none, because the member's own
    /// alert ends with it.
    pub(crate) fn line(&self) -> Option<String> {
        match (self.resolved, split(&self.key).0) {
            (false, _) => Some(self.message.clone()),
            (true, REPAIR | NEW_SCRIPT) => None,
            (true, _) => Some(format!("Resolved: {}", self.message)),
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
    /// Since when each change is observed, by its `key` and `resolved`.
    observed_since: BTreeMap<(String, bool), BootInstant>,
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
        let test = "Notifications work: this is a test of the new script `notify`".to_owned();
        alerts.push(AlertChange::start(
            NEW_SCRIPT,
            Some(&script.into()),
            test.into(),
        ));
        let alerts = BTreeMap::from_iter(alerts.iter().map(|alert| (&*alert.key, alert)));

        // The timer of a change that is no longer observed ends.
        let former = std::mem::take(&mut self.observed_since);
        let mut has_lasted = |change: &AlertChange| {
            let timer = (change.key.clone(), change.resolved);
            let since = former.get(&timer).copied().unwrap_or(now.boot);
            self.observed_since.insert(timer, since);
            now.since(since) >= change.delay
        };
        if let Observation::NoLeader { .. } = observation {
            // This timer also runs with a majority, or a manager that comes and goes would reset both.
            has_lasted(&AlertChange::start(CUT_OFF, None, String::new().into()));
        }
        // Alerts of the whole cluster come first, and are sent even if the record is full.
        let (mut changes, of_members): (Vec<_>, _) = alerts
            .values()
            .filter(|alert| has_lasted(alert) && !sent.is_open(&alert.key))
            .map(|&alert| alert.clone())
            .partition(|alert| split(&alert.key).1.is_empty());
        let room = MAX_OPEN_ALERTS.saturating_sub(sent.open().count());
        changes.extend(of_members.into_iter().take(room));

        if let Observation::Cluster(report) = observation {
            let leads_since = *self.leads_since.get_or_insert(now.boot);
            let knows_conditions = now.since(leads_since) >= CONDITIONS_KNOWN_AFTER;
            let over = sent.open().filter(|(key, _)| {
                !alerts.contains_key(key) && is_over(key, report, knows_conditions)
            });
            changes.extend(over.map(AlertChange::end).filter(has_lasted));
        } else {
            self.leads_since = None;
        }
        changes
    }
}

fn alerts_of(manager: &Address, observation: Observation<'_>) -> Vec<AlertChange> {
    let mut advice = format!("Run: {}", Kitc::Status);
    let (kind, problem) = match observation {
        Observation::Cluster(report) => return alerts_of_report(report),
        Observation::Failed(why) => (
            NOT_OBSERVED,
            format!("{manager} cannot observe the cluster: {why}"),
        ),
        Observation::NoController => (
            NO_CONTROLLER,
            format!("The controller on the Swarm leader does not answer {manager}"),
        ),
        Observation::NoLeader {
            answering,
            managers,
        } => {
            advice = format!("Managers that answer: {answering} of {managers}. {advice}");
            // A minority cannot know whether the others have a leader.
            match answering > managers / 2 {
                true => (
                    NO_LEADER,
                    format!("Quorum lost: {manager} sees no Swarm leader"),
                ),
                false => (
                    CUT_OFF,
                    format!("{manager} is cut off from most managers, or they are down"),
                ),
            }
        }
    };
    vec![AlertChange::start(kind, None, Finding { problem, advice })]
}

fn alerts_of_report(report: &Report) -> Vec<AlertChange> {
    let urgent = report
        .all_conditions()
        .filter(|condition| condition.action_required && condition.code != PORT_CLOSED);
    let mut alerts = Vec::from_iter(urgent.map(alert_of_condition));
    let mut add =
        |kind: &str, subject, finding| alerts.push(AlertChange::start(kind, subject, finding));
    for (port, mut finding) in report.ports.closed.clone() {
        finding.advice += &format!(" [{PORT_CLOSED}]");
        add(&format!("{PORT_CLOSED}:{port}"), None, finding);
    }
    if let Some(warning) = unheard_warning(report) {
        add(NO_FACTS, None, warning);
    }
    if let MtuCheck::TooLarge(warning) = &report.mtu {
        add(MTU, None, warning.clone());
    }
    for member in &report.members {
        let MemberReport {
            address,
            conditions,
            ..
        } = member;
        let mut add = |kind, finding| add(kind, Some(address), finding);
        let explain = |why: Option<&String>| why.map(|why| format!(": {why}")).unwrap_or_default();
        // A person works on a paused member.
        if member.state == MemberState::NotReady && !member.is_paused() {
            let why = explain(member.drift.as_ref());
            add(NOT_READY, format!("{address} is NotReady{why}").into());
        }
        // The planner opens no operation for a restart.
        let restart = member.condition(|reason| {
            matches!(
                reason,
                Condition::Rebooting { .. } | Condition::HostRestarts { .. }
            )
        });
        if restart.is_some() || member.operation == Some(OperationKind::Repair) {
            let step = explain(
                restart
                    .or(conditions.first())
                    .map(|step| &step.message.problem),
            );
            add(REPAIR, format!("Kit repairs {address}{step}").into());
        }
        let busy = member.condition(|reason| {
            matches!(
                reason,
                Condition::HostBusy { .. } | Condition::PlannedReboot { .. }
            )
        });
        if let Some(busy) = busy {
            add(
                HOST_BUSY,
                format!("{address} is busy for an hour: {}", busy.message).into(),
            );
        }
        // Only its own report says that a peer can take the address, so one can wait forever.
        let is_changing_peer = |peer: &MemberReport| {
            peer.group == member.group && peer.operation.is_some() && standby_wait(peer).is_none()
        };
        if let Some(wait) = standby_wait(member)
            && !report.members.iter().any(is_changing_peer)
        {
            let problem = format!("The change of {address} is on hold: {}", wait.message);
            let advice = format!("Run: {}", Kitc::StatusOfAll);
            add(NO_STANDBY, Finding { problem, advice });
        }
        if let Some(warning) = member.disk_warning() {
            add(DISK_FILLING, warning);
        }
    }
    for (address, backup) in without_backup(report) {
        if backup.problem.is_none() && backup.progress.is_none() {
            let name = backup.service.as_deref().unwrap_or("The Swarm");
            let problem = format!("{name} on {} has no known backup", backup.member);
            let advice = format!("Run: {}", Kitc::BackUpData);
            alerts.push(AlertChange::start(
                NO_BACKUP,
                address.as_ref(),
                Finding { problem, advice },
            ));
        }
    }
    alerts
}

/// Returns what should have a good backup and has none, with the subject of its alert.
fn without_backup(report: &Report) -> impl Iterator<Item = (Option<Address>, &BackupReport)> {
    // Only a cluster with a repository reports the Swarm.
    let is_scheduled = report.backups.iter().any(|it| it.service.is_none());
    let lacking = report
        .backups
        .iter()
        .filter(move |it| is_scheduled && it.last_good.is_none());
    lacking.map(|it| (it.service.as_deref().map(SwarmService::address_of), it))
}

fn standby_wait(member: &MemberReport) -> Option<&ConditionReport> {
    member.condition(|reason| matches!(reason, Condition::NoStandby { .. }))
}

fn alert_of_condition(condition: &ConditionReport) -> AlertChange {
    let (code, address) = (condition.code, condition.address.as_ref());
    let problem = format!(
        "{} [{code}]",
        about_address(address, &condition.message.problem)
    );
    let step = match &condition.command {
        // A manager does not know the path of the operator's file.
        _ if condition.reason == Some(Condition::NeedsOutage) => {
            "Apply the cluster's file again with --allow-outage".to_owned()
        }
        Some(command) => format!("Run: {command}"),
        None => String::new(),
    };
    let parts = [&condition.message.advice, &step].into_iter();
    let advice = parts.filter(|part| !part.is_empty()).join(". ");
    AlertChange::start(code, address, Finding { problem, advice })
}

/// True if `report` proves that an alert which it does not have is over.
fn is_over(key: &str, report: &Report, knows_conditions: bool) -> bool {
    let (kind, subject) = split(key);
    let member = report.member(subject);
    let is_ready = member.is_none_or(MemberReport::is_ready);
    let disk_is = |holds: fn(&DiskFacts) -> bool| {
        member.is_none_or(|member| member.fullest_disk().is_some_and(holds))
    };
    let has_all_facts = || {
        let mut members = report.members.iter();
        members.all(|member| member.facts.is_some() || !member.is_in_swarm())
    };
    match kind {
        NO_LEADER | CUT_OFF | NO_CONTROLLER | NOT_OBSERVED | NEW_SCRIPT => true,
        NOT_READY | REPAIR => is_ready,
        NO_NODE => report.services.as_ref().is_some_and(|services| {
            !services.lacking.iter().any(|shortage| {
                shortage.running == 0
                    && SwarmService::address_of(&shortage.service).as_str() == subject
            })
        }),
        NOT_SERVING => is_ready && knows_conditions && report.services.is_some() && has_all_facts(),
        NO_GOOD_BACKUP | NO_BACKUP => {
            let mut lacking = without_backup(report).map(|(address, _)| address);
            report.services.is_some()
                && !lacking.any(|it| it.as_ref().map_or("", Address::as_str) == subject)
        }
        NOT_IN_DNS => report.services.is_some() && has_all_facts(),
        FLOATING_IP => is_ready && has_all_facts(),
        MTU => report.mtu == MtuCheck::Fits,
        _ if kind.starts_with(PORT_CLOSED) => report.ports.is_complete,
        NO_FACTS => has_all_facts(),
        _ if PROBE_CODES.contains(&kind) => {
            is_ready
                && report.services.is_some()
                && member.is_none_or(|it| {
                    it.probes().is_some_and(|it| {
                        it.is_settled
                            && it
                                .failures
                                .keys()
                                .all(|probe| PROBE_CODES[*probe as usize] != kind)
                    })
                })
        }
        DISK_FILLING => disk_is(has_room),
        DISK_FULL => disk_is(|disk| has_room(disk) || disk.bytes.free >= RECOVERED_BYTES),
        _ => is_ready && knows_conditions && report.next != Next::Unknown,
    }
}

fn has_room(disk: &DiskFacts) -> bool {
    disk.percent() + DISK_MARGIN_PERCENT < DISK_WARNING_PERCENT
}

#[cfg(test)]
mod tests;
