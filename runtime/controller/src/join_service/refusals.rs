//! Log entries for refused join requests. Repeated ones are logged once a minute.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{Address, BootInstant, Level};
use kit_system::codes;
use parking_lot::Mutex;

use super::EventReporter;

/// Interval after which the same refusal is logged again.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// Maximum number of different refusals during this interval. More are not logged.
const MAX_LOGGED: usize = 256;

/// IP address, member and reason.
type Refusal = (IpAddr, Option<Address>, String);

/// Recently logged refusals.
pub(crate) struct Refusals {
    reporter: Arc<EventReporter>,
    reported: Mutex<BTreeMap<Refusal, BootInstant>>,
}

impl Refusals {
    pub(crate) fn of(reporter: Arc<EventReporter>) -> Self {
        Self {
            reporter,
            reported: Mutex::default(),
        }
    }

    /// Logs the refusal of a request from `from`. `address` is the member if the request had a
    /// valid ticket.
    pub(crate) fn emit(&self, address: Option<&Address>, from: IpAddr, code: &str, why: &str) {
        let now = self.reporter.clock.now().boot;
        {
            let mut reported = self.reported.lock();
            reported.retain(|_, reported_at| now - *reported_at < LOG_INTERVAL);
            let key = (from, address.cloned(), code.to_owned());
            if reported.contains_key(&key) || reported.len() >= MAX_LOGGED {
                return;
            }
            reported.insert(key, now);
        }
        // Nodes also send their facts to the join service.
        let what = format!("the join service refused a request from {from}: {why} ({code})");
        self.reporter.report_with_code(
            Level::Warn,
            "ticket-refused",
            address,
            what,
            Some(codes::TICKET_REFUSED),
        );
    }
}
