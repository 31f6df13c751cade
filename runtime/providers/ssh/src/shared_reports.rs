//! Reports of all hosts through one manager. The leader reads them every few seconds anyway, so a
//! command needs no login to a worker that it does not change.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use kit_system::{atomic_file, private_directory};

use super::agent;
use super::error::HostError;
use super::host_list::HostList;
use super::protocol::Request;
use super::provider::{Reports, SshProvider, own_report};

/// File in memory with the reports that this manager has read last.
const REPORTS: &str = "/run/kit/host-reports.json";

/// Maximum age of that file. An idle leader lists the hosts every 5 s.
const MAX_AGE: Duration = Duration::from_secs(10);

/// Stores reports for [`recent_reports`]. After an error, the manager logs in again when it is
/// asked.
pub(super) fn share_reports(reports: &Reports) {
    let path = Path::new(REPORTS);
    let _ = private_directory::create_parent(path)
        .and_then(|()| atomic_file::replace_unsynced(path, &serde_json::to_vec(reports)?));
}

/// Returns the reports that this manager has read in the last seconds.
pub(super) fn recent_reports() -> Option<Reports> {
    let path = Path::new(REPORTS);
    let age = path.metadata().ok()?.modified().ok()?.elapsed().ok()?;
    agent::read(path).ok()?.filter(|_| age <= MAX_AGE)
}

/// Completes the operator's `own` reports of the managers with those that a manager has `shared`.
/// None if a host of `list` is still missing, because the manager had an older list.
fn merge(list: &HostList, own: &Reports, mut shared: Reports) -> Option<Reports> {
    let answers = own.iter().filter(|(_, report)| report.is_ok());
    shared.extend(answers.map(|(ip, report)| (*ip, report.clone())));
    let is_complete = list.hosts.keys().all(|ip| shared.contains_key(ip));
    is_complete.then_some(shared)
}

fn answering_managers(list: &HostList, own: &Reports) -> Vec<IpAddr> {
    let mut managers = list.managers();
    managers.retain(|ip| own_report(list, *ip, own).is_some());
    managers
}

/// True if Kit runs on the host at `ip`, and has no work there. A plan needs nothing from such a
/// host, so its report may be some seconds old.
fn is_at_rest(list: &HostList, ip: IpAddr, reports: &Reports) -> bool {
    own_report(list, ip, reports).is_some_and(|report| {
        report.record.live_machine().is_some()
            && report.is_started
            && report.problem.is_none()
            && report.work.is_none()
            && report.list_version == list.version
    })
}

/// Returns the reports of the hosts that are at rest in each of the managers' `shared` reports.
/// Those differ in age, so a failure in any of them may be the latest news.
fn reports_at_rest(list: &HostList, shared: &[Reports]) -> Reports {
    let mut reports = shared.first().cloned().unwrap_or_default();
    reports.retain(|ip, _| shared.iter().all(|one| is_at_rest(list, *ip, one)));
    reports
}

impl SshProvider {
    /// Like [`Self::observe`], but an operator does not log in to a worker that the leader has just
    /// found at rest.
    pub(super) async fn observe_with_few_logins(
        &self,
    ) -> Result<Option<(HostList, Reports)>, HostError> {
        if self.is_on_manager() {
            return self.observe().await;
        }
        let (Some(list), mut reports) = self.newest_list().await? else {
            return Ok(None);
        };
        reports.retain(|ip, _| list.hosts.contains_key(ip));
        if !list.hosts.keys().all(|ip| self.has_connection(*ip)) {
            let managers = answering_managers(&list, &reports);
            let shared = self.recent_reports_of(&managers).await;
            let needs_no_login = |ip: IpAddr| {
                !self.is_manager(ip)
                    && self
                        .targets
                        .lock()
                        .get(&ip)
                        .is_none_or(|it| it.login == list.hosts[&ip].login)
                    && !self.has_connection(ip)
            };
            let at_rest = reports_at_rest(&list, &shared).into_iter();
            reports.extend(at_rest.filter(|(ip, _)| needs_no_login(*ip)));
        }
        let others = Vec::from_iter(
            list.hosts
                .keys()
                .copied()
                .filter(|ip| !reports.contains_key(ip)),
        );
        reports.extend(self.reports(others).await);
        // A manager that the file does not have may know a newer list.
        match self.follow_list(&reports).await? {
            true => self.observe().await,
            false => Ok(Some((list, reports))),
        }
    }

    async fn recent_reports_of(&self, managers: &[IpAddr]) -> Vec<Reports> {
        let recent = async |ip: &IpAddr| {
            self.connection(*ip)
                .ok()?
                .read::<Reports>(Request::RecentReports)
                .await
                .ok()?
        };
        join_all(managers.iter().map(recent))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    /// Like [`Self::observe`], but logs in only to managers, unless none of them has the reports.
    pub(super) async fn observe_through_manager(
        &self,
    ) -> Result<Option<(HostList, Reports)>, HostError> {
        let (Some(list), own) = self.newest_list().await? else {
            return Ok(None);
        };
        match self.reports_of_a_manager(&list, &own).await {
            Some(reports) => Ok(Some((list, reports))),
            None => self.observe().await,
        }
    }

    async fn reports_of_a_manager(&self, list: &HostList, own: &Reports) -> Option<Reports> {
        if let Some(reports) = merge(list, own, Reports::new()) {
            return Some(reports);
        }
        let managers = answering_managers(list, own);
        let mut recent = self.recent_reports_of(&managers).await.into_iter();
        if let Some(reports) = recent.find_map(|shared| merge(list, own, shared)) {
            return Some(reports);
        }
        // The Swarm has no leader, or this computer cannot log in to it.
        let connection = self.connection(*managers.first()?).ok()?;
        let collected = connection.route.request(&Request::CollectReports).await;
        merge(list, own, collected.ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host_list::tests::{ip, three_hosts};

    #[test]
    fn own_answers_count_and_the_manager_adds_the_others() {
        let silent = |why: &str| Err(crate::provider::NoReport(why.to_owned()));
        let own = Reports::from([(ip(1), Ok(None)), (ip(2), silent("no login"))]);
        let shared = Reports::from([
            (ip(1), silent("old")),
            (ip(2), Ok(None)),
            (ip(3), silent("off")),
        ]);
        assert_eq!(
            merge(&three_hosts(), &own, shared),
            Some([(ip(1), Ok(None)), (ip(2), Ok(None)), (ip(3), silent("off"))].into())
        );
    }

    #[test]
    fn only_a_worker_that_runs_without_trouble_needs_no_login() {
        let list = HostList {
            version: 1,
            ..three_hosts()
        };
        let is_at_rest_after = |change: fn(&mut crate::protocol::Report)| {
            let mut report =
                crate::provider::tests::running(list.hosts[&ip(3)].address.as_str(), false);
            change(report.as_mut().unwrap().as_mut().unwrap());
            is_at_rest(&list, ip(3), &Reports::from([(ip(3), report)]))
        };
        assert!(is_at_rest_after(|_| {}));
        assert!(!is_at_rest_after(|it| it.record.machine = None));
        assert!(!is_at_rest_after(|it| it.list_version = 0));
        assert!(!is_at_rest_after(
            |it| it.problem = Some(kit_model::HostProblem::DockerDown)
        ));
    }

    #[test]
    fn worker_needs_a_login_if_one_manager_has_lost_it() {
        let list = HostList {
            version: 1,
            ..three_hosts()
        };
        let report = crate::provider::tests::running(list.hosts[&ip(3)].address.as_str(), false);
        let running = Reports::from([(ip(3), report)]);
        let lost = Reports::from([(ip(3), Err(crate::provider::NoReport("off".to_owned())))]);
        let both = [running.clone(), running.clone()];
        assert_eq!(reports_at_rest(&list, &both), running);
        assert!(reports_at_rest(&list, &[running, lost]).is_empty());
    }

    #[test]
    fn reports_without_a_new_host_do_not_count() {
        let shared = Reports::from([(ip(1), Ok(None)), (ip(2), Ok(None))]);
        assert_eq!(merge(&three_hosts(), &Reports::new(), shared), None);
    }
}
