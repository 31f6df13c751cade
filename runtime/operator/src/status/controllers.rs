//! State of the controllers, from their status files.

use std::time::Duration;

use kit_controller::{PublishedStatus, STATUS_AT_LEAST_EVERY, status_in};
use kit_model::{Address, Spec, Timestamp, serde_millis, short_duration};
use kit_planner::{ControllerRole, Outlook, Status, outlook};
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use serde::Serialize;

use crate::{ClusterView, Operator};

/// Age at which a controller's last report counts as stale: several times the interval between
/// reports.
const STALE_AFTER: Duration = STATUS_AT_LEAST_EVERY.saturating_mul(6);

/// A controller, as its last report shows it.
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
    #[serde(skip)]
    pub(super) status: Status,
    /// False if it belongs to this machine, and its process has ended.
    #[serde(skip)]
    has_process: bool,
    /// True if it has its process, and reported its state recently.
    #[serde(skip)]
    is_up: bool,
}

impl ControllerReport {
    pub(super) fn new(published: PublishedStatus, is_remote: bool, now: Timestamp) -> Self {
        let has_process = is_remote || process_exists(published.process);
        let is_up = has_process && now - published.at < STALE_AFTER;
        Self {
            member: published.controller,
            process: published.process,
            runs: if is_remote { is_up } else { has_process },
            role: published.status.role,
            at: published.at,
            status: published.status,
            has_process,
            is_up,
        }
    }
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
    #[serde(rename = "age_ms", with = "serde_millis::option")]
    pub age: Option<Duration>,
}

impl Operator {
    /// Returns the state of the controller of `member`, or none if another process runs it.
    #[must_use]
    pub fn controller_status(&self, member: &Address) -> Option<ControllerStatus> {
        let published = status_in(&self.member_directory(member));
        let (role, age) = match &published {
            Ok(Some(own)) if own.process == std::process::id() => {
                (Some(own.status.role), Some(self.now().wall - own.at))
            }
            Ok(Some(other)) if process_exists(other.process) => return None,
            _ => (None, None),
        };
        let name = format!("the controller of {member}");
        let error = match (published, age) {
            (Err(error), _) => Some(format!("cannot read the state of {name}: {error}")),
            (_, None) => Some(format!("{name} is starting")),
            (_, Some(age)) => (age >= STALE_AFTER)
                .then(|| format!("{name} has not responded since {}", short_duration(age))),
        };
        let running = error.is_none();
        Some(ControllerStatus {
            member: member.clone(),
            running,
            error,
            role,
            leads: running
                && matches!(
                    role,
                    Some(ControllerRole::LeaseHolder | ControllerRole::Waiting)
                ),
            age,
        })
    }
}

impl ClusterView {
    /// Returns the controllers that are up. With a known leader, only its controller counts.
    fn acting_controllers(&self) -> impl Iterator<Item = &ControllerReport> {
        self.controllers.values().filter(|controller| {
            controller.is_up
                && self
                    .leader
                    .iter()
                    .all(|leader| *leader == controller.member)
        })
    }

    /// Returns what the planner says about the controllers that run.
    pub(super) fn outlook(&self, spec: Option<&Spec>) -> Outlook {
        let reports = self.acting_controllers().map(|controller| {
            // A controller that has just started has no plan yet.
            let planned_at = controller.status.planned_at.unwrap_or(controller.at);
            (&controller.status, self.at.wall - planned_at)
        });
        outlook(
            self.via.is_ok(),
            &Vec::from_iter(reports),
            spec.zip(self.inventory.as_ref().ok()),
        )
    }

    /// True if the leader's controller may run although its status is not visible here.
    pub(super) fn is_leader_hidden(&self) -> bool {
        self.remote_controllers && self.leader_status().is_none()
    }

    /// Why no controller changes and repairs the cluster, as far as the reports on this machine
    /// show. The text follows "Controller".
    pub(super) fn controller_down(&self) -> Option<String> {
        if self.is_leader_hidden() || self.acting_controllers().next().is_some() {
            return None;
        }
        let all = || self.controllers.values();
        let Some(last) = all().map(|controller| controller.at).max() else {
            return Some("never started".to_owned());
        };
        let age = short_duration(self.at.wall - last);
        Some(if all().any(|controller| controller.is_up) {
            format!("not running on {}, the Swarm leader", self.leader.as_ref()?)
        } else if all().any(|controller| controller.has_process) {
            format!("not responding since {age}")
        } else {
            format!("not running since {age}")
        })
    }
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
