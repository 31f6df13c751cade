//! Maintenance windows, and orders to patch and reboot hosts.
//!
//! A planned reboot is a rolling update. Kit drains the node and stops Docker by the rules of each
//! update; the host's next boot then does the [`Maintenance`] before it starts Docker.

use std::time::Duration;

use jiff::civil::{Date, Time};
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Span, ZonedDateTime};
use kit_graph::Value;
use serde::{Deserialize, Serialize};

use crate::fields::{Parsed, duration, from_text, list, record, required, text};
use crate::{Address, ClusterState, Generation, Inventory, Machine, Spec, Timestamp};

/// Names of the days in a file, from Monday.
const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

/// Weekly times in which a group may be patched, rebooted and updated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MaintenanceWindow {
    /// Days on which it opens, as indexes of [`DAYS`]. Never empty.
    days: Vec<usize>,
    start: Time,
    /// At most a day.
    length: Duration,
    zone: TimeZone,
    /// True if updates of the group start only while it is open.
    pub limits_updates: bool,
}

/// State of a [`MaintenanceWindow`] at some time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WindowState {
    /// It opened at `since`, and closes in `left`.
    Open { since: Timestamp, left: Duration },
    /// It opens in `left`.
    Closed { left: Duration },
}

impl MaintenanceWindow {
    /// Reads the field `maintenance` of a role.
    pub fn from_field(field: &Value) -> Parsed<Self> {
        let fields = record(field)?;
        let index = |day: &Value| DAYS.iter().position(|name| day.as_str() == Some(name));
        let days: Option<Vec<_>> = required(fields, "days", list)?.iter().map(index).collect();
        Ok(Self {
            days: days
                .filter(|days| !days.is_empty())
                .ok_or("days are invalid")?,
            start: required(fields, "start", from_text)?,
            length: required(fields, "length", duration)?,
            // The system's database would be I/O, and could differ between the managers.
            zone: TimeZoneDatabase::bundled().get(required(fields, "time_zone", text)?)?,
            limits_updates: required(fields, "updates", Ok)?
                .as_bool()
                .ok_or("updates is invalid")?,
        })
    }

    /// Returns its state at `now`.
    ///
    /// On the day on which the clocks skip the start, it opens that much later. If they repeat the
    /// start, it opens only the first time. Its length is elapsed time.
    #[must_use]
    pub fn at(&self, now: Timestamp) -> WindowState {
        let today = i64::try_from(now.as_millis())
            .ok()
            .and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok())
            .map(|now| ZonedDateTime::new(now, self.zone.clone()).date());
        // The clocks may have skipped an hour since a start on the day before yesterday.
        let starts = (-2..=7)
            .filter_map(|days| self.start_on(today?.checked_add(Span::new().days(days)).ok()?));
        let mut current = starts.filter(|start| now < *start + self.length);
        match current.next() {
            Some(since) if since <= now => WindowState::Open {
                since,
                left: since + self.length - now,
            },
            next => WindowState::Closed {
                left: next.map_or(Duration::from_hours(7 * 24), |start| start - now),
            },
        }
    }

    fn start_on(&self, day: Date) -> Option<Timestamp> {
        let start = self.zone.to_timestamp(day.to_datetime(self.start)).ok()?;
        let millis = u64::try_from(start.as_millisecond()).ok()?;
        self.days
            .contains(&(day.weekday().to_monday_zero_offset() as usize))
            .then_some(Timestamp::from_millis(millis))
    }
}

/// Work of a host before it starts Docker again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    /// True if it runs its `patch` script first.
    pub patch: bool,
    pub reboot: RebootPolicy,
}

/// Condition for a reboot, the weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RebootPolicy {
    Never,
    /// Only if the package manager has asked for one.
    IfRequired,
    Always,
}

/// Order to patch or reboot a host, or all hosts of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MaintenanceOrder {
    /// First generation whose maintenance is new enough.
    pub after: Generation,
    pub cause: MaintenanceCause,
}

impl MaintenanceOrder {
    /// Returns the key of the order of a group's window, which is independent of an operator's.
    #[must_use]
    pub fn window_key(group: &str) -> Address {
        Address::new(format!("{group}.*"))
    }
}

/// Origin of a [`MaintenanceOrder`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MaintenanceCause {
    /// `kitc reboot` has ordered this work. It does not wait for a window.
    Operator(Maintenance),
    /// The group's window opened at this time. The fields of each host name the work.
    Window(Timestamp),
}

/// Report of a host about its maintenance. A false one affects only that host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceReport {
    /// Generation of the last maintenance that succeeded.
    pub done: Generation,
    /// True if the boot of the present generation has a maintenance that has not ended.
    pub is_pending: bool,
    /// Error of the maintenance of the present generation.
    pub failure: Option<String>,
    /// True if the package manager has asked for a reboot.
    pub requires_reboot: bool,
}

impl Maintenance {
    /// True if the host has anything to do, so that its node must be drained. Without a `report`,
    /// its `kitc` is too old to know.
    #[must_use]
    pub fn has_work(self, report: Option<&MaintenanceReport>) -> bool {
        self.patch
            || match self.reboot {
                RebootPolicy::Never => false,
                RebootPolicy::IfRequired => report.is_none_or(|it| it.requires_reboot),
                RebootPolicy::Always => true,
            }
    }

    /// Returns the work of the orders for the member and its group that `applies` accepts.
    pub fn ordered(
        state: &ClusterState,
        spec: &Spec,
        address: &Address,
        applies: impl Fn(&MaintenanceOrder) -> bool,
    ) -> Option<Self> {
        // No other manager could start the only one again.
        if state.maintenance.is_empty() || spec.is_only_manager(address) {
            return None;
        }
        let member = spec.members.get(address)?;
        let work = |order: &MaintenanceOrder| match order.cause {
            MaintenanceCause::Operator(work) => work,
            MaintenanceCause::Window(_) => Self {
                patch: true,
                reboot: match member
                    .machine
                    .properties
                    .get("reboot")
                    .and_then(Value::as_str)
                {
                    Some("never") => RebootPolicy::Never,
                    Some("always") => RebootPolicy::Always,
                    _ => RebootPolicy::IfRequired,
                },
            },
        };
        let group = address.group();
        let orders = [
            address.clone(),
            group.into(),
            MaintenanceOrder::window_key(group),
        ];
        let orders = orders.iter().filter_map(|key| state.maintenance.get(key));
        let work = orders.filter(|order| applies(order)).map(work);
        let work = work.reduce(|one, other| Self {
            patch: one.patch || other.patch,
            reboot: one.reboot.max(other.reboot),
        })?;
        Some(Self {
            patch: work.patch && member.can_patch(),
            ..work
        })
    }

    /// True if the host of `machine` has work from an order that `applies` accepts, and that it has
    /// not carried out yet.
    pub fn is_due(
        state: &ClusterState,
        spec: &Spec,
        inventory: &Inventory,
        machine: &Machine,
        applies: impl Fn(&MaintenanceOrder) -> bool,
    ) -> bool {
        if state.maintenance.is_empty() {
            return false;
        }
        let report = inventory.maintenance.get(&machine.id);
        let is_open = |order: &MaintenanceOrder| {
            applies(order) && report.is_none_or(|report| report.done < order.after)
        };
        Self::ordered(state, spec, &machine.ownership.address, is_open)
            .is_some_and(|work| work.has_work(report))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(days: &[&str], start: &str, length: &str) -> MaintenanceWindow {
        let fields = serde_json::json!({
            "days": days, "start": start, "length": length,
            "time_zone": "Europe/Berlin", "updates": false,
        });
        MaintenanceWindow::from_field(&serde_json::from_value(fields).unwrap()).unwrap()
    }

    fn time(text: &str) -> Timestamp {
        let time: jiff::Timestamp = text.parse().unwrap();
        Timestamp::from_millis(time.as_millisecond().cast_unsigned())
    }

    fn open(since: &str, minutes_left: u64) -> WindowState {
        WindowState::Open {
            since: time(since),
            left: Duration::from_mins(minutes_left),
        }
    }

    fn closed(hours_left: u64) -> WindowState {
        WindowState::Closed {
            left: Duration::from_hours(hours_left),
        }
    }

    #[test]
    fn window_lasts_past_midnight_and_returns_after_a_week() {
        let saturday = window(&["sat"], "23:00", "2h");
        let start = "2027-01-02T23:00+01";
        assert_eq!(saturday.at(time("2027-01-02T22:00+01")), closed(1));
        assert_eq!(saturday.at(time(start)), open(start, 120));
        assert_eq!(saturday.at(time("2027-01-03T00:59+01")), open(start, 1));
        assert_eq!(saturday.at(time("2027-01-03T01:00+01")), closed(166));
    }

    #[test]
    fn skipped_start_opens_an_hour_later() {
        let start = "2027-03-28T03:30+02";
        let sunday = window(&["sun"], "02:30", "1h");
        assert_eq!(sunday.at(time(start)), open(start, 60));
    }

    #[test]
    fn repeated_start_opens_once() {
        let start = "2027-10-31T02:30+02";
        let sunday = window(&["sun"], "02:30", "30min");
        assert_eq!(sunday.at(time(start)), open(start, 30));
        assert_eq!(sunday.at(time("2027-10-31T02:30+01")), closed(168));
    }
}
