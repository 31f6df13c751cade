//! The age of each backup in the report of a cluster, and data that has none.

use std::time::Duration;

use itertools::Itertools as _;
use kit_controller::PublishedMonitor;
use kit_model::{
    Address, BackupFacts, BackupSummary, Kitc, Node, SwarmService, SwarmView, Timestamp, short_age,
    short_duration, short_size,
};
use kit_system::codes::{DATA_NOT_RESTORED, NO_GOOD_BACKUP};
use serde::Serialize;

use super::conditions::{MAX_NAMES, list};
use crate::services::layout::homes_of;
use crate::{ClusterView, ConditionReport, Report};

/// A backup is overdue after two intervals and this time.
const GRACE: Duration = Duration::from_mins(10);

/// Number of backups that the status shows by default.
const MAX_LINES: usize = 8;

/// Backups of the data of one service on one machine, or of the Swarm.
#[derive(Debug, Clone, Serialize)]
pub struct BackupReport {
    /// `None` for the Swarm.
    pub service: Option<String>,
    pub member: Address,
    /// False if the machine has not reported its backups.
    pub known: bool,
    /// Of several slots, the oldest.
    pub last_good: Option<BackupSummary>,
    /// Time of the last check that its repository has passed.
    #[serde(rename = "checked_wall_ms")]
    pub checked_at: Option<Timestamp>,
    /// Why it needs a person. It is also a condition.
    pub problem: Option<String>,
    /// The current step of its machine, if that concerns it.
    pub progress: Option<String>,
}

impl BackupReport {
    fn new(
        service: Option<&str>,
        member: &Address,
        facts: Option<&BackupFacts>,
        every: Duration,
        now: Timestamp,
    ) -> Self {
        let (known, nothing) = (facts.is_some(), BackupFacts::default());
        let facts = facts.unwrap_or(&nothing);
        let own = || {
            facts
                .data
                .iter()
                .filter(|it| service.is_none_or(|name| it.service == name))
        };
        let last_good = own()
            .map(|it| it.last_good)
            .min_by_key(|it| it.map(|it| it.taken_at))
            .flatten();
        let age = last_good.map(|it| now - it.taken_at);
        let problem = if let Some(why) = &facts.failure {
            Some(format!(
                "the repository of the backups cannot be used: {why}"
            ))
        } else if let Some(why) = &facts.check_failure {
            Some(format!(
                "the repository has failed its check, so its backups may be damaged: {why}"
            ))
        } else if let Some(why) = own().find_map(|it| it.failure.as_ref()) {
            Some(format!("the last attempt gave no good backup: {why}"))
        } else if let Some(why) = own().find_map(|it| it.proof_failure.as_ref()) {
            Some(format!(
                "its backup has failed `{}`: {why}",
                Kitc::CheckBackups
            ))
        } else {
            age.filter(|age| age.saturating_sub(GRACE) / 2 > every)
                .map(|age| {
                    format!(
                        "the last good backup is {} old, and one is due every {}",
                        short_age(age),
                        short_duration(every)
                    )
                })
        };
        let is_own = |text: &String| {
            text.split([' ', ':', '.'])
                .any(|word| Some(word) == service)
        };
        Self {
            service: service.map(str::to_owned),
            member: member.clone(),
            known,
            last_good,
            checked_at: facts.checked_at,
            problem,
            progress: facts.progress.clone().filter(is_own),
        }
    }

    fn line(&self, now: Timestamp) -> String {
        let state = match self.last_good {
            Some(it) => format!(
                "{} old, {}, {}",
                short_age(now - it.taken_at),
                short_size(it.bytes),
                it.consistency
            ),
            None if self.known => "no good one".to_owned(),
            None => "unknown".to_owned(),
        };
        let progress = self
            .progress
            .iter()
            .map(|text| format!(" ({text})"))
            .join("");
        match &self.service {
            Some(service) => format!("Backup of {service} on {}: {state}{progress}", self.member),
            None => format!("Backup of the Swarm: {state}"),
        }
    }
}

impl Report {
    /// Returns the lines about backups. Unless `all`, only those with the oldest ones.
    #[must_use]
    pub fn backup_lines(&self, all: bool) -> Vec<String> {
        if self
            .spec
            .as_ref()
            .is_none_or(|spec| spec.repository().is_none())
        {
            let names = list(
                self.backups.iter().flat_map(|it| &it.service).dedup(),
                MAX_NAMES,
            );
            return Vec::from_iter(names.map(|names| format!("No backup of the data of {names}: the managers have no `backup` with a `repository`")));
        }
        let oldest_first = self
            .backups
            .iter()
            .sorted_by_key(|it| it.last_good.map(|it| it.taken_at));
        let oldest_backups = oldest_first.take(if all { usize::MAX } else { MAX_LINES });
        let mut lines = oldest_backups
            .map(|it| it.line(self.observed_at))
            .sorted()
            .collect_vec();
        if let more @ 1.. = self.backups.len() - lines.len() {
            lines.push(format!(
                "Newer backups, which `{}` lists: {more}",
                Kitc::StatusOfAll
            ));
        }
        lines
    }

    /// Adds the backups and their problems. A report counts only for the data on its sender.
    pub(super) fn check_backups(&mut self, view: &ClusterView, monitor: &PublishedMonitor) {
        let (Some(spec), Some(state), Ok(swarm)) = (view.committed(), view.state(), &view.swarm)
        else {
            return;
        };
        let schedule = spec.backup.as_ref().filter(|it| it.repository.is_some());
        let (every, now) = (
            schedule.map_or(Duration::MAX, |it| it.every),
            self.observed_at,
        );
        let reported = |member: &Address| {
            let ready_first = swarm
                .nodes_of(member)
                .sorted_by_key(|node| !node.is_ready());
            ready_first
                .filter(|_| schedule.is_some())
                .find_map(|node| monitor.backups_of(&node.id))
        };
        for service in swarm.workload.services() {
            self.check_stop(service, swarm);
            let lost = state.disks.iter().filter(|(_, record)| {
                record.is_lost
                    && record
                        .undecided(&swarm.workload)
                        .is_some_and(|names| names.contains(&service.name))
            });
            let held_members =
                lost.map(|(volume, _)| volume.owner().unwrap_or_else(|| volume.clone()));
            let members = homes_of(service, swarm)
                .map(|(member, _)| member.clone())
                .chain(held_members);
            for member in members.unique().filter(|_| !service.skips_backup) {
                let facts = reported(&member);
                let mut backup = BackupReport::new(Some(&service.name), &member, facts, every, now);
                // A member with a new disk may not have read its repository yet, and one that is
                // down may have taken a backup after its last report.
                let is_current =
                    !state.is_held(&member) && swarm.nodes_of(&member).any(Node::is_ready);
                backup.known &= backup.last_good.is_some() || is_current;
                if schedule.is_none() {
                    backup.known = true;
                } else if facts.is_none()
                    && self
                        .member(member.as_str())
                        .is_some_and(|it| it.facts.is_some())
                {
                    backup.problem = Some(format!(
                        "the data has no backup, because its machine has an older kitc: a host needs `{}`, and another worker `{}`",
                        Kitc::Upgrade,
                        Kitc::Replace(member.as_str().into())
                    ));
                }
                self.add_backup(backup, facts);
            }
        }
        if let Some(leader) = view.leader.as_ref().filter(|_| schedule.is_some()) {
            let facts = reported(leader).and_then(|facts| facts.swarm.as_deref());
            self.add_backup(BackupReport::new(None, leader, facts, every, now), facts);
        }
    }

    fn add_backup(&mut self, backup: BackupReport, facts: Option<&BackupFacts>) {
        let expiry = facts.and_then(|facts| facts.expiry_failure.as_ref());
        let warning =
            expiry.map(|why| format!("{}: old backups are not deleted: {why}", backup.member));
        if let Some(warning) = warning.filter(|it| !self.warnings.contains(it)) {
            self.warnings.push(warning);
        }
        if let Some(problem) = &backup.problem {
            let address = backup.service.as_deref().map(SwarmService::address_of);
            let message = match address {
                Some(_) => format!("on {}, {problem}", backup.member),
                None => format!("for the Swarm, {problem}"),
            };
            let command = Kitc::Explain(NO_GOOD_BACKUP.into());
            // One for each service, however many nodes it has.
            if !self
                .conditions
                .iter()
                .any(|it| it.code == NO_GOOD_BACKUP && it.address == address)
            {
                self.conditions.push(ConditionReport {
                    address,
                    ..ConditionReport::urgent(NO_GOOD_BACKUP, message, Some(command))
                });
            }
        }
        self.backups.push(backup);
    }

    fn check_stop(&mut self, service: &SwarmService, swarm: &SwarmView) {
        let name = &service.name;
        match service.stopped_nodes().max_by_key(|(_, is_locked)| *is_locked) {
            Some((node, true)) => {
                let member = swarm.node(node).and_then(|node| node.address.as_ref());
                let command = match member { Some(member) => Kitc::RestoreOn(name.into(), member.into()), None => Kitc::Restore(name.into()), };
                let message =
                    "a restore of its data is not finished, so it stays stopped; repeat that restore with the same options".to_owned();
                let condition = ConditionReport::urgent(
                    DATA_NOT_RESTORED,
                    message,
                    Some(command),
                );
                self.conditions.push(ConditionReport {
                    address: Some(service.address()),
                    ..condition
                });
            }
            Some(_) => self.warnings.push(format!(
                "service {name} is stopped for a copy of its data, and Kit starts it again unless that node is down"
            )),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use kit_model::{Consistency, DataFacts};

    use super::*;

    /// Returns the report at hour 50 of daily backups, for slots with backups at these hours.
    fn report(hours: &[Option<u64>]) -> BackupReport {
        let at = |hour| Timestamp::ZERO + Duration::from_hours(hour);
        let data = hours.iter().map(|hour| DataFacts {
            service: "db".to_owned(),
            last_good: hour.map(|hour| BackupSummary {
                taken_at: at(hour),
                consistency: Consistency::Dump,
                bytes: 1,
            }),
            ..DataFacts::default()
        });
        let facts = BackupFacts {
            data: data.collect(),
            ..BackupFacts::default()
        };
        BackupReport::new(
            Some("db"),
            &"db.d1".into(),
            Some(&facts),
            Duration::from_hours(24),
            at(50),
        )
    }

    #[test]
    fn slot_with_the_oldest_backup_counts() {
        assert_eq!(report(&[Some(49), Some(2)]).problem, None);
        assert!(
            report(&[Some(49), Some(1)])
                .problem
                .unwrap()
                .contains("49h old")
        );
        assert_eq!(report(&[Some(49), None]).last_good, None);
    }

    #[test]
    fn failed_proof_is_a_problem_of_its_service() {
        let data = vec![DataFacts {
            service: "db".to_owned(),
            proof_failure: Some("no rows".to_owned()),
            ..DataFacts::default()
        }];
        let facts = BackupFacts {
            data,
            ..BackupFacts::default()
        };
        let problem = |service| {
            BackupReport::new(
                Some(service),
                &"db.d1".into(),
                Some(&facts),
                Duration::MAX,
                Timestamp::ZERO,
            )
            .problem
        };
        assert!(problem("db").unwrap().contains("no rows"));
        assert_eq!(problem("files"), None);
    }
}
