//! Facts of the machines in the report of a cluster, and the warnings that follow from them.

use futures_util::future::join_all;
use itertools::Itertools as _;
use kit_controller::PublishedMonitor;
use kit_model::{Address, DISK_WARNING_PERCENT, DiskFacts, MachineFacts, NodeId, Role, Timestamp};
use kit_system::machine::{MONITOR, MONITOR_FILE};

use super::conditions::{MAX_MEMBERS, list};
use crate::{
    ClusterView, ConditionReport, MemberReport, MemberState, Operator, Report, Result, Route,
};

/// Code of a full disk.
pub(crate) const DISK_FULL: &str = "KIT7100";

impl Operator {
    /// [`Self::view`] with the containers and volumes that the nodes have reported.
    pub(crate) async fn view_with_contents(
        &self,
        spec: Option<&kit_model::Spec>,
    ) -> Result<ClusterView> {
        let mut view = self.view(spec).await?;
        let contents = self.read_monitor(&view, &[]).await.contents();
        if let Ok(swarm) = &mut view.swarm {
            swarm.add_contents(contents);
        }
        Ok(view)
    }

    /// Reads the facts from the manager that answered. If it lacks those of a ready member, which
    /// may not reach it, the other managers fill in.
    pub(crate) async fn read_monitor(
        &self,
        view: &ClusterView,
        members: &[MemberReport],
    ) -> PublishedMonitor {
        let Ok(via) = &view.via else {
            return PublishedMonitor::default();
        };
        if self.route() == Route::OnManager {
            return PublishedMonitor::read(MONITOR_FILE.as_ref());
        }
        let Some(mut monitor) = self.controller_json(via, MONITOR).await else {
            return PublishedMonitor::default();
        };
        let now = self.now().wall;
        let ready = || members.iter().filter(|it| it.state == MemberState::Ready);
        if ready().any(|it| it.is_in_swarm() && it.facts_in(&monitor, now).is_none()) {
            let others = ready().filter(|it| it.role == Role::Manager && it.address != *via);
            let others =
                join_all(others.map(|it| self.controller_json(&it.address, MONITOR))).await;
            for other in others.into_iter().flatten() {
                monitor.fill_from(other, now);
            }
        }
        monitor
    }
}

impl Report {
    /// Adds the facts of each member, a condition for each full disk, and warnings.
    pub(crate) fn add_facts(&mut self, monitor: &PublishedMonitor) {
        for member in &mut self.members {
            member.facts = member.facts_in(monitor, self.observed_at).cloned();
            let full = member.fullest_disk().filter(|disk| disk.is_full());
            let condition = full.map(|disk| disk_full(&member.address, disk));
            member.conditions.extend(condition);
        }
        self.warnings.extend(fact_warnings(&self.members));
        self.notify_failure.clone_from(&monitor.notify_failure);
        if let Some(why) = &self.notify_failure {
            let warning = format!("notifications are not sent, and Kit tries again: {why}");
            self.warnings.push(warning);
        }
    }
}

impl MemberReport {
    /// True if its role is one of the Swarm. Other machines report no facts.
    #[must_use]
    pub const fn is_in_swarm(&self) -> bool {
        matches!(self.role, Role::Manager | Role::Worker)
    }

    fn facts_in<'a>(
        &self,
        monitor: &'a PublishedMonitor,
        now: Timestamp,
    ) -> Option<&'a MachineFacts> {
        let mut nodes = self.nodes.iter().map(|it| NodeId::from(it.id.as_str()));
        nodes.find_map(|node| monitor.facts_of(&node, now))
    }

    /// Returns the disk that needs attention first. None if its facts are unknown.
    #[must_use]
    pub fn fullest_disk(&self) -> Option<&DiskFacts> {
        self.facts.as_ref().and_then(MachineFacts::fullest_disk)
    }

    /// Returns the warning about a disk that fills up, and is not full yet.
    pub(crate) fn disk_warning(&self) -> Option<String> {
        let disk = self.fullest_disk()?;
        (disk.percent() >= DISK_WARNING_PERCENT && !disk.is_full()).then(|| {
            format!(
                "{}: the disk of {} is filling up: {}. `kitc explain {DISK_FULL}` shows remedies",
                self.address,
                disk.path,
                usage(disk)
            )
        })
    }
}

pub(crate) fn disk_full(address: &Address, disk: &DiskFacts) -> ConditionReport {
    let message = format!(
        "the disk of {} is full, so containers may not start: {}",
        disk.path,
        usage(disk)
    );
    ConditionReport {
        address: Some(address.clone()),
        cause: disk.path.as_str().into(),
        ..ConditionReport::urgent(
            DISK_FULL,
            message,
            Some(format!("kitc ssh {address} -- sudo docker system df")),
        )
    }
}

fn fact_warnings(members: &[MemberReport]) -> Vec<String> {
    let percent = |member: &&MemberReport| member.fullest_disk().map(DiskFacts::percent);
    let fullest_first = members.iter().sorted_by_key(percent).rev();
    let mut warnings: Vec<String> = fullest_first
        .filter_map(MemberReport::disk_warning)
        .collect();
    if warnings.len() > MAX_MEMBERS {
        let more = warnings.split_off(MAX_MEMBERS).len();
        warnings.push(format!("more disks are filling up: {more}"));
    }
    let rebooting = members
        .iter()
        .filter(|member| member.facts.as_ref().is_some_and(|it| it.reboot_required));
    let names = Vec::from_iter(rebooting.map(|member| member.address.as_str()));
    if !names.is_empty() {
        let names = list(&names, MAX_MEMBERS);
        warnings.push(format!("{names}: updated packages require a reboot"));
    }
    warnings.extend(growth_warning(members));
    warnings
}

/// Returns the warning about file systems that have not grown with their volumes.
fn growth_warning(members: &[MemberReport]) -> Option<String> {
    let unused_bytes = |member: &MemberReport| {
        let facts = member.facts.as_ref();
        facts.map_or(0, |it| it.unused_volume_bytes)
    };
    let affected = Vec::from_iter(members.iter().filter(|it| unused_bytes(it) > 0));
    let first = affected.first()?;
    let names = Vec::from_iter(affected.iter().map(|member| member.address.as_str()));
    let (address, unused) = (&first.address, size(unused_bytes(first)));
    Some(format!(
        "{}: the file system has not grown with its volume ({unused} unused on {address}). \
         `kitc ssh {address} -- sudo kitc boot` grows it, or prints the reason",
        list(&names, MAX_MEMBERS)
    ))
}

/// Returns the usage of what is scarcer: `85% used, 3.0GiB free`.
fn usage(disk: &DiskFacts) -> String {
    let (bytes, inodes) = (disk.bytes, disk.inodes);
    if inodes.percent() > bytes.percent() {
        format!("{}% of inodes used, {} free", inodes.percent(), inodes.free)
    } else {
        format!("{}% used, {} free", bytes.percent(), size(bytes.free))
    }
}

/// Returns a size, rounded down: `3.2GiB`, `120MiB`.
fn size(bytes: u64) -> String {
    match bytes >> 20 {
        mebibytes @ ..1024 => format!("{mebibytes}MiB"),
        mebibytes => format!("{}.{}GiB", mebibytes / 1024, mebibytes % 1024 * 10 / 1024),
    }
}

/// Names of the columns of [`Report::fact_rows`].
pub const FACT_COLUMNS: [&str; 8] = [
    "NAME", "DISK", "KERNEL", "DOCKER", "KITC", "MTU", "PORTS", "REBOOT",
];

impl MemberReport {
    fn fact_cells(&self) -> [String; 8] {
        let facts = self.facts.as_ref();
        let reboot = |facts: &MachineFacts| match facts.reboot_required {
            true => "required".to_owned(),
            false => "no".to_owned(),
        };
        [
            Some(self.address.to_string()),
            self.fullest_disk().map(usage),
            facts.map(|facts| facts.kernel.clone()),
            facts.and_then(|facts| facts.docker.clone()),
            facts.map(|facts| facts.kitc.clone()),
            self.mtu_cell(),
            self.ports_cell(),
            facts.map(reboot),
        ]
        .map(|cell| cell.unwrap_or_else(|| "unknown".to_owned()))
    }
}

impl Report {
    /// Returns the table of facts, with the columns [`FACT_COLUMNS`]. It is empty if no node has
    /// reported.
    #[must_use]
    pub fn fact_rows(&self) -> Vec<[String; 8]> {
        if self.members.iter().all(|member| member.facts.is_none()) {
            return Vec::new();
        }
        let nodes = self.members.iter().filter(|member| member.is_in_swarm());
        nodes.map(MemberReport::fact_cells).collect()
    }
}
