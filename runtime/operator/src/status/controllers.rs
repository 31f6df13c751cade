//! State of the controllers, from their status files.

use std::time::Duration;

use kit_controller::{PublishedStatus, STATUS_AT_LEAST_EVERY, status_in};
use kit_model::{Address, Spec, Timestamp, serde_millis, short_duration};
use kit_planner::{ControllerRole, Outlook, outlook};
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use serde::Serialize;

use crate::{ClusterView, MemberReport, MemberState, Operator};

/// Age at which a controller's last report counts as stale: several times the interval between
/// reports.
const STALE_AFTER: Duration = STATUS_AT_LEAST_EVERY.saturating_mul(6);

#[derive(Debug, Clone, Serialize)]
pub struct ControllerReport {
    pub member: Address,
    /// Its process ID.
    pub process: u32,
    /// True if this process still runs on this machine.
    pub runs: bool,
    pub role: ControllerRole,
    /// Time of its last report.
    #[serde(rename = "wall_ms")]
    pub at: Timestamp,
}

/// State of a controller that runs in this process.
#[derive(Debug, Clone, Serialize)]
pub struct ControllerStatus {
    /// The manager that it runs for.
    pub member: Address,
    /// True if it reported its state in time.
    pub running: bool,
    /// Why it counts as not running.
    pub error: Option<String>,
    /// Its role, from its last report.
    pub role: Option<ControllerRole>,
    /// True if its manager is the Swarm leader, from its last report.
    pub leads: bool,
    /// Age of its last report.
    #[serde(default, rename = "age_ms", with = "serde_millis::option")]
    pub age: Option<Duration>,
}

impl Operator {
    /// Returns the state of the controller of `member`, or none if another process runs it.
    #[must_use]
    pub fn controller_status(&self, member: &Address) -> Option<ControllerStatus> {
        let now = self.now().wall;
        let failed = |error: String| ControllerStatus {
            member: member.clone(),
            running: false,
            error: Some(error),
            role: None,
            leads: false,
            age: None,
        };
        let published = match status_in(&self.connection.member_directory(member)) {
            Ok(Some(published)) => published,
            Ok(None) => return Some(failed(format!("the controller of {member} is starting"))),
            Err(error) => {
                return Some(failed(format!(
                    "cannot read the state of the controller of {member}: {error}"
                )));
            }
        };
        if published.process != std::process::id() {
            return (!process_exists(published.process))
                .then(|| failed(format!("the controller of {member} is starting")));
        }
        let age = now - published.at;
        let running = is_recent(&published, now);
        Some(ControllerStatus {
            member: member.clone(),
            running,
            error: (!running).then(|| {
                format!(
                    "the controller of {member} has not responded since {}",
                    short_duration(age)
                )
            }),
            role: Some(published.status.role),
            leads: running
                && matches!(
                    published.status.role,
                    ControllerRole::LeaseHolder | ControllerRole::Waiting
                ),
            age: Some(age),
        })
    }
}

pub(super) fn controllers_of(view: &ClusterView) -> Vec<ControllerReport> {
    view.controllers
        .values()
        .map(|published| ControllerReport {
            member: published.controller.clone(),
            process: published.process,
            runs: if view.seen_elsewhere.contains(&published.controller) {
                is_up(view, published)
            } else {
                process_exists(published.process)
            },
            role: published.status.role,
            at: published.at,
        })
        .collect()
}

/// Returns what the planner says about the controllers that run. With a known leader, only its
/// controller counts.
pub(super) fn outlook_of(view: &ClusterView, spec: Option<&Spec>) -> Outlook {
    let is_asked = |published: &&PublishedStatus| {
        view.leader
            .as_ref()
            .is_none_or(|leader| *leader == published.controller)
    };
    let reports = view
        .controllers
        .values()
        .filter(is_asked)
        .filter(|published| is_up(view, published))
        .map(|published| {
            // A controller that has just started has no plan yet.
            let planned_at = published.status.planned_at.unwrap_or(published.at);
            (&published.status, view.at.wall - planned_at)
        });
    outlook(
        view.via.is_ok(),
        &Vec::from_iter(reports),
        spec.zip(view.inventory.as_ref().ok()),
    )
}

/// Why no controller changes and repairs the cluster, as far as the reports on this machine show.
/// The text follows "Controller".
pub(super) fn controller_down(view: &ClusterView) -> Option<String> {
    let now = view.at.wall;
    if !view.inventory.as_ref().is_ok_and(kit_planner::is_formed) {
        return None;
    }
    if view.remote_controllers
        && view
            .leader
            .as_ref()
            .is_none_or(|leader| !view.controllers.contains_key(leader))
    {
        return None;
    }
    let controllers = || view.controllers.values();
    let Some(last) = controllers().map(|controller| controller.at).max() else {
        return Some("never started".to_owned());
    };
    if !controllers().any(|controller| is_up(view, controller)) {
        let age = short_duration(now - last);

        return Some(
            match controllers().any(|controller| has_process(view, controller)) {
                true => format!("not responding since {age}"),
                false => format!("not running since {age}"),
            },
        );
    }
    let leader = view.leader.as_ref()?;
    let leads_up = view
        .controllers
        .get(leader)
        .is_some_and(|controller| is_up(view, controller));
    (!leads_up).then(|| format!("not running on {leader}, the Swarm leader"))
}

/// The leader, if only its machine has the conditions of pending members.
pub(super) fn conditions_on(view: &ClusterView, members: &[MemberReport]) -> Option<Address> {
    let is_hidden =
        |leader: &&Address| view.remote_controllers && !view.controllers.contains_key(*leader);
    let leader = view.leader.as_ref().filter(is_hidden)?;
    members
        .iter()
        .any(|member| member.state != MemberState::Ready)
        .then(|| leader.clone())
}

/// True if a controller reported its state recently. On this machine its process must run, too.
fn is_up(view: &ClusterView, published: &PublishedStatus) -> bool {
    has_process(view, published) && is_recent(published, view.at.wall)
}

/// False if the controller belongs to this machine, and its process has ended.
fn has_process(view: &ClusterView, published: &PublishedStatus) -> bool {
    view.seen_elsewhere.contains(&published.controller) || process_exists(published.process)
}

fn is_recent(published: &PublishedStatus, now: Timestamp) -> bool {
    now - published.at < STALE_AFTER
}

/// True if a process with this ID exists on this machine, also one of another user.
pub(crate) fn process_exists(id: u32) -> bool {
    let pid = i32::try_from(id).ok().and_then(Pid::from_raw);
    pid.is_some_and(|pid| test_kill_process(pid) != Err(Errno::SRCH))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_exists_until_it_has_ended() {
        let mut child = std::process::Command::new("true").spawn().unwrap();
        assert!(process_exists(child.id()));
        child.wait().unwrap();
        assert!(!process_exists(child.id()));
    }

    #[test]
    fn process_of_root_exists_and_process_groups_do_not() {
        assert!(process_exists(1));
        assert!(!process_exists(0) && !process_exists(u32::MAX));
    }
}
