//! Facts of the machines in the report of a cluster, and the warnings that follow from them.

use futures_util::future::join_all;
use itertools::Itertools as _;
use kit_controller::PublishedMonitor;
use kit_model::{
    Address, DISK_WARNING_PERCENT, DiskFacts, Finding, Kitc, MachineFacts, Role, Timestamp,
};
use kit_system::machine::{MONITOR, MONITOR_FILE};

use super::conditions::{MAX_NAMES, list};
use crate::{ClusterView, ConditionReport, MemberReport, Operator, Report, Result, Route};

/// Code of a full disk.
pub const DISK_FULL: &str = "KIT7100";

impl Operator {
    /// [`Self::view`] with the containers, volumes and failed probes that the nodes have reported.
    pub(crate) async fn view_with_contents(
        &self,
        spec: Option<&kit_model::Spec>,
    ) -> Result<ClusterView> {
        let mut view = self.view(spec).await?;
        let monitor = self.read_monitor(&view, &mut []).await;
        if let Ok(swarm) = &mut view.swarm {
            swarm.add_contents(monitor.contents());
            swarm.set_failing(monitor.failing(view.at.wall));
        }
        Ok(view)
    }

    /// Reads the facts from the manager that answered, and gives `members` theirs. If it lacks
    /// those of a ready member, which may not reach it, the other managers fill in.
    pub(super) async fn read_monitor(
        &self,
        view: &ClusterView,
        members: &mut [MemberReport],
    ) -> PublishedMonitor {
        let monitor = match &view.via {
            Ok(_) if self.route() == Route::OnManager => {
                PublishedMonitor::read(MONITOR_FILE.as_ref())
            }
            Ok(via) if let Some(mut monitor) = self.controller_json(via, MONITOR).await => {
                let now = self.now().wall;
                let ready = || members.iter().filter(|member| member.is_ready());
                if ready()
                    .any(|member| member.is_in_swarm() && member.facts_in(&monitor, now).is_none())
                {
                    let others = ready()
                        .filter(|member| member.is_manager() && member.address != *via)
                        .map(|manager| self.controller_json(&manager.address, MONITOR));
                    for other in join_all(others).await.into_iter().flatten() {
                        monitor.fill_from(other, now);
                    }
                }
                monitor
            }
            _ => PublishedMonitor::default(),
        };
        for member in members {
            member.facts = member.facts_in(&monitor, view.at.wall).cloned();
        }
        monitor
    }
}

impl Report {
    /// Adds a condition for each full disk, and warnings. The members must have their facts.
    pub(super) fn check_facts(&mut self) {
        for member in &mut self.members {
            let full = member.fullest_disk().filter(|disk| disk.is_full());
            member
                .conditions
                .extend(full.map(|disk| disk_full(&member.address, disk)));
        }
        let fullest_first = self
            .members
            .iter()
            .sorted_by_key(|member| member.disk_percent())
            .rev();
        let mut disks = fullest_first.filter_map(|member| Some(member.disk_warning()?.to_string()));
        self.warnings.extend(disks.by_ref().take(MAX_NAMES));
        if let more @ 1.. = disks.count() {
            self.warnings
                .push(format!("more disks are filling up: {more}"));
        }
        if let Some(names) =
            self.names_of(|member| member.facts.iter().any(|facts| facts.reboot_required))
        {
            self.warnings
                .push(format!("{names}: updated packages require a reboot"));
        }
        self.warnings.extend(self.growth_warning());
        if let Some(why) = &self.notify_failure {
            self.warnings.push(format!(
                "notifications are not sent, and Kit tries again: {why}"
            ));
        }
    }

    /// Lists the first few members for which `holds` is true, if there are any.
    pub(super) fn names_of(&self, holds: impl Fn(&&MemberReport) -> bool) -> Option<String> {
        list(
            self.members
                .iter()
                .filter(holds)
                .map(|member| &member.address),
            MAX_NAMES,
        )
    }

    /// Returns the warning about file systems that have not grown with their volumes.
    fn growth_warning(&self) -> Option<String> {
        let is_affected = |member: &&MemberReport| {
            member
                .facts
                .iter()
                .any(|facts| facts.unused_volume_bytes > 0)
        };
        let MemberReport { address, facts, .. } = self.members.iter().find(is_affected)?;
        Some(format!(
            "{}: the file system has not grown with its volume ({} unused on {address}). \
             `{}` grows it, or prints the reason",
            self.names_of(is_affected)?,
            size(facts.as_ref()?.unused_volume_bytes),
            Kitc::ssh(address, ["sudo", "kitc", "boot"])
        ))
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
        self.nodes
            .iter()
            .find_map(|node| monitor.facts_of(&node.id, now))
    }

    /// Returns the disk that needs attention first. None if its facts are unknown.
    #[must_use]
    pub fn fullest_disk(&self) -> Option<&DiskFacts> {
        self.facts.as_ref()?.fullest_disk()
    }

    pub(super) fn disk_percent(&self) -> Option<u32> {
        self.fullest_disk().map(DiskFacts::percent)
    }

    /// Returns the warning about a disk that fills up, and is not full yet.
    pub fn disk_warning(&self) -> Option<Finding> {
        let disk = self.fullest_disk()?;
        (disk.percent() >= DISK_WARNING_PERCENT && !disk.is_full()).then(|| Finding {
            problem: format!(
                "{}: the disk of {} is filling up: {}",
                self.address,
                disk.path,
                usage(disk)
            ),
            advice: format!("`{}` shows remedies", Kitc::Explain(DISK_FULL.into())),
        })
    }
}

/// Returns the condition of a member with a full disk.
pub fn disk_full(address: &Address, disk: &DiskFacts) -> ConditionReport {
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
            Some(Kitc::ssh(address, ["sudo", "docker", "system", "df"])),
        )
    }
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
