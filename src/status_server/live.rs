//! Data of the web page: the same lines and rows as `kitc status`, and the newest events.

use std::sync::Arc;
use std::time::Duration;

use kit_model::serde_millis;
use kit_operator::{ConditionGroup, ControllerStatus, Health, Report, Row};
use kit_system::event_log::EventRecord;
use serde::Serialize;
use tokio::time::Instant;

use super::status_cache::ClusterStatus;

/// Rows of the table. More are not sent every two seconds; `/status.json` has all nodes.
const MAX_ROWS: usize = 400;

/// Age at which the page says that its data is old. A slow provider answers within it.
const OLD_AFTER: Duration = Duration::from_secs(10);

/// Answer of `/live.json`.
#[derive(Serialize)]
pub(super) struct Live<'a> {
    /// The cluster's name, marked if it is simulated.
    cluster: &'a str,
    /// Controllers of this process.
    controllers: &'a [ControllerStatus],
    /// Why a controller of this process does not run.
    controller_error: Option<String>,
    /// Why the last observation failed.
    failed: Option<&'a str>,
    /// Age at which the data counts as old.
    #[serde(rename = "old_after_ms", with = "serde_millis")]
    old_after: Duration,
    /// The state of the cluster.
    state: Option<State<'a>>,
    /// The newest events, in order of time.
    events: Vec<&'a EventRecord>,
}

#[derive(Serialize)]
struct State<'a> {
    /// Time since the observation began.
    #[serde(rename = "age_ms", with = "serde_millis")]
    age: Duration,
    /// The manager that answered.
    via: Option<&'a str>,
    health: Health,
    needs_attention: bool,
    headline: String,
    revision: Option<String>,
    controller: Option<String>,
    quorum: Option<String>,
    floating_ips: Vec<String>,
    causes: Vec<ConditionGroup>,
    unreachable_causes: &'a [String],
    warnings: &'a [String],
    backups: Vec<String>,
    rows: Vec<Row>,
    /// The table of facts, with its header. Empty if no node has reported.
    facts: Vec<[String; 8]>,
    /// Nodes without a row.
    left_out: usize,
}

impl<'a> Live<'a> {
    pub(super) fn of(
        cluster: &'a str,
        status: &'a ClusterStatus,
        controllers: &'a [ControllerStatus],
        controller_error: Option<String>,
    ) -> Self {
        Self {
            cluster,
            controllers,
            controller_error,
            failed: status.failed.as_deref(),
            old_after: OLD_AFTER,
            state: status
                .report
                .as_ref()
                .map(|(begun, report)| State::of(*begun, report)),
            events: status.events.iter().collect(),
        }
    }
}

impl<'a> State<'a> {
    fn of(begun: Instant, report: &'a Arc<Report>) -> Self {
        let mut rows = report.rows(true);
        if report.has_hosts {
            rows.iter_mut().for_each(Row::hide_ids);
        }
        let left_out = rows.len().saturating_sub(MAX_ROWS);
        if left_out > 0 {
            rows.sort_by_key(|row| row.ready);
            rows.truncate(MAX_ROWS);
        }
        let mut facts = report.fact_rows();
        facts.truncate(MAX_ROWS);
        if !facts.is_empty() {
            facts.insert(0, kit_operator::FACT_COLUMNS.map(str::to_owned));
        }
        Self {
            facts,
            age: begun.elapsed(),
            via: report.via.as_ref().map(kit_model::Address::as_str),
            health: report.health,
            needs_attention: report.health.needs_attention(),
            headline: report.headline(),
            revision: report.revision_line(),
            controller: report.controller_line(),
            quorum: report.quorum.map(|quorum| quorum.to_string()),
            floating_ips: report
                .floating_ips
                .iter()
                .map(ToString::to_string)
                .collect(),
            causes: report.causes(),
            unreachable_causes: &report.connection_errors,
            warnings: &report.warnings,
            backups: report.backup_lines(report.backups.len() <= MAX_ROWS),
            rows,
            left_out,
        }
    }
}
