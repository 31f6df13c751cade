//! Log entries for refused join requests. Repeated ones are logged once a minute.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use kit_model::{Address, BootInstant, Level};

use super::JoinService;

/// Kind of their events.
pub(super) const REFUSED: &str = "ticket-refused";

/// Interval after which the same refusal is logged again.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// Maximum number of different refusals during this interval. More are not logged.
const MAX_LOGGED: usize = 256;

/// Recently logged refusals, by IP address, member and reason.
pub(super) type Refusals = BTreeMap<(IpAddr, Option<Address>, String), BootInstant>;

impl JoinService {
    /// Logs the refusal of a request from `from`. `address` is the member if the request had a
    /// valid ticket.
    pub(super) fn log_refusal(
        &self,
        address: Option<&Address>,
        from: IpAddr,
        code: &str,
        why: &str,
    ) {
        let now = self.context.clock.now().boot;
        {
            let mut reported = self.refusals.lock();
            reported.retain(|_, reported_at| now - *reported_at < LOG_INTERVAL);
            let key = (from, address.cloned(), code.to_owned());
            if reported.contains_key(&key) || reported.len() >= MAX_LOGGED {
                return;
            }
            reported.insert(key, now);
        }
        // Nodes also send their facts to the join service.
        let what = format!("the join service refused a request from {from}: {why} ({code})");
        self.emit(Level::Warn, REFUSED, address, what);
    }
}
