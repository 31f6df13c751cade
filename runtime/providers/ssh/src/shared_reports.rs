//! Reports of all hosts through one manager. The leader reads them every few seconds anyway, so a
//! command that only displays them needs no login to a worker.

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

impl SshProvider {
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
        let mut managers = list.managers();
        managers.retain(|ip| own_report(list, *ip, own).is_some());
        let recent = async |ip: &std::net::IpAddr| {
            let answer = self.connection(*ip).ok()?.read(Request::RecentReports);
            merge(list, own, answer.await.ok()??)
        };
        let answers = join_all(managers.iter().map(recent)).await;
        if let Some(reports) = answers.into_iter().flatten().next() {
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
    fn reports_without_a_new_host_do_not_count() {
        let shared = Reports::from([(ip(1), Ok(None)), (ip(2), Ok(None))]);
        assert_eq!(merge(&three_hosts(), &Reports::new(), shared), None);
    }
}
