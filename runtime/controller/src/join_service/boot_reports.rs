//! Boot errors that machines report to the Swarm leader if they do not start Docker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{Address, BootReport, EnsembleReport, Generation};
use parking_lot::Mutex;
use tokio::time::Instant;

/// Time for which a report is valid. A machine repeats it with each attempt to boot, about every
/// half minute.
const REPORT_LIFETIME: Duration = Duration::from_secs(120);

/// Time for which the report of an ensemble is valid. Its machine repeats it every 5 s.
const ENSEMBLE_REPORT_LIFETIME: Duration = Duration::from_secs(30);

/// Minimum interval between log entries for one machine, even if its error changes.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Last report of one machine.
#[derive(Debug, Clone)]
struct LastReport {
    received: Instant,
    /// Start of the silence that counts: the last report, or a later request that Kit has dropped.
    silent_since: Instant,
    generation: Generation,
    found: BootReport,
    /// The last report that was logged, and when.
    last: Option<(Instant, BootReport)>,
}

/// Recent reports, by member.
#[derive(Debug, Clone, Default)]
pub(crate) struct BootReports(Arc<Mutex<BTreeMap<Address, LastReport>>>);

impl BootReports {
    /// Stores the report of a machine. Returns true if it is new and must be logged.
    pub(crate) fn record(
        &self,
        address: &Address,
        generation: Generation,
        found: BootReport,
    ) -> bool {
        let mut reports = self.0.lock();
        reports.retain(|_, reported| reported.is_valid());
        let is_successor = |it: &LastReport| {
            it.generation > generation && matches!(it.found, BootReport::Health(..))
        };
        if reports.get(address).is_some_and(is_successor) {
            return false;
        }
        let now = Instant::now();
        let last = reports.remove(address).and_then(|reported| reported.last);
        let is_notable = last
            .as_ref()
            .is_none_or(|(at, before)| *before != found && at.elapsed() >= LOG_INTERVAL);
        let last = if is_notable {
            Some((now, found.clone()))
        } else {
            last
        };
        reports.insert(
            address.clone(),
            LastReport {
                received: now,
                silent_since: now,
                generation,
                found,
                last,
            },
        );
        is_notable
    }

    /// Notes that Kit may have dropped a report of a stateful member. A member that was silent before
    /// stays so.
    pub(crate) fn excuse_silence(&self, address: &Address) {
        if let Some(last) = self.0.lock().get_mut(address)
            && matches!(last.found, BootReport::Ensemble(_))
            && last.silent_since.elapsed() < ENSEMBLE_REPORT_LIFETIME
        {
            last.silent_since = Instant::now();
        }
    }

    /// Deletes the reports of machines for which `is_there` is false.
    pub(crate) fn retain(&self, is_there: impl Fn(&Address, Generation) -> bool) {
        let mut reports = self.0.lock();
        reports.retain(|address, reported| is_there(address, reported.generation));
    }

    /// Deletes the report of a member whose machine joins the Swarm.
    pub(crate) fn forget(&self, address: &Address) {
        self.0.lock().remove(address);
    }

    /// Returns all valid reports.
    pub(crate) fn all(&self) -> Vec<(Address, BootReport)> {
        let reports = self.0.lock();
        let valid = reports.iter().filter(|(_, reported)| reported.is_valid());
        valid
            .filter_map(|(address, reported)| Some((address.clone(), reported.found()?)))
            .collect()
    }
}

impl LastReport {
    fn is_valid(&self) -> bool {
        self.received.elapsed() < REPORT_LIFETIME || matches!(self.found, BootReport::Ensemble(_))
    }

    /// Returns the report. The server of a machine that no longer reports is not healthy.
    ///
    /// None if Kit may have dropped the reports of a healthy one. Its health is then unknown, as for
    /// a new leader. It must not stay healthy: Kit would stop a second member, and never repair it.
    fn found(&self) -> Option<BootReport> {
        let silent = self.received.elapsed();
        match &self.found {
            BootReport::Ensemble(report) if silent >= ENSEMBLE_REPORT_LIFETIME => {
                if self.silent_since.elapsed() < ENSEMBLE_REPORT_LIFETIME {
                    return report.failure.is_some().then(|| self.found.clone());
                }
                Some(BootReport::Ensemble(EnsembleReport {
                    failure: Some(format!(
                        "its machine has not reported since {} s",
                        silent.as_secs()
                    )),
                    ..report.clone()
                }))
            }
            found => Some(found.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MADE: Generation = Generation(4);

    #[tokio::test(start_paused = true)]
    async fn report_counts_until_it_expires_or_machine_joins() {
        let (findings, address) = (BootReports::default(), Address::from("managers.m2"));
        let found = BootReport::Refused("it belongs to another member".to_owned());
        assert!(findings.record(&address, MADE, found.clone()));
        assert!(
            !findings.clone().record(&address, MADE, found.clone()),
            "nothing has changed"
        );
        assert_eq!(findings.all(), [(address.clone(), found.clone())]);
        findings.retain(|_, generation| generation == MADE);
        assert_eq!(findings.all().len(), 1);
        findings.retain(|_, generation| generation == Generation(5));
        assert_eq!(findings.all(), []);
        findings.record(&address, MADE, found.clone());
        findings.forget(&address);
        assert_eq!(findings.all(), []);
        findings.record(&address, MADE, found.clone());
        tokio::time::advance(REPORT_LIFETIME).await;
        assert_eq!(findings.all(), []);
        assert!(
            findings.record(&address, MADE, found),
            "the minimum interval is over"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn former_machine_does_not_hide_the_health_of_its_successor() {
        let (findings, address) = (BootReports::default(), Address::from("workers.1"));
        let passed = BootReport::Health(Generation(5), None);
        findings.record(&address, Generation(5), passed.clone());
        findings.record(&address, MADE, BootReport::Rebalance(MADE));
        assert_eq!(findings.all(), [(address, passed)]);
    }

    #[tokio::test(start_paused = true)]
    async fn changing_reports_are_logged_once_a_minute() {
        let (findings, address) = (BootReports::default(), Address::from("managers.m2"));
        let found = |number: u64| BootReport::Refused(format!("the disk {number}"));
        let mut reported = 0;
        for second in 0..180 {
            reported +=
                usize::from(findings.record(&address, Generation(second % 2), found(second)));
            // Only the last report counts.
            assert_eq!(findings.all(), [(address.clone(), found(second))]);
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(reported, 3);
        // Findings that were not reported before, and still apply, are reported now.
        assert!(findings.record(&address, MADE, found(0)));
        assert!(!findings.record(&address, MADE, found(1)));
        tokio::time::advance(LOG_INTERVAL).await;
        assert!(findings.record(&address, MADE, found(1)));
    }

    #[tokio::test(start_paused = true)]
    async fn member_is_neither_silent_nor_healthy_while_kit_drops_its_connections() {
        let (reports, address) = (BootReports::default(), Address::from("store.s1"));
        let healthy = BootReport::Ensemble(EnsembleReport {
            generation: MADE,
            failure: None,
            removed: None,
        });
        reports.record(&address, MADE, healthy.clone());
        for _ in 0..10 {
            tokio::time::advance(ENSEMBLE_REPORT_LIFETIME / 2).await;
            reports.excuse_silence(&address);
        }
        assert_eq!(reports.all(), []);
        tokio::time::advance(ENSEMBLE_REPORT_LIFETIME).await;
        reports.excuse_silence(&address);
        assert_ne!(reports.all()[0].1, healthy);
    }
}
