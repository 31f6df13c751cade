//! Metrics in Prometheus's text format. The number of series is bounded.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::time::Duration;

use kit_model::{DiskFacts, Kitc, Level, MachineFacts};
use kit_operator::{ControllerStatus, Health, Operator, Report, ServicesReport};

use super::status_cache::ClusterStatus;

/// Age at which metrics of the cluster are left out: Prometheus takes each value for the present
/// one.
const MAX_AGE: Duration = Duration::from_secs(60);

/// Groups with series of their own. The others are counted as [`OTHER`].
const MAX_GROUPS: usize = 50;

/// Services with a series of their own.
const MAX_SERVICES: usize = 50;

/// Nodes with series of their own: those with the fullest disks.
const MAX_NODES: usize = 500;

/// Label of the groups beyond [`MAX_GROUPS`]. No group can have this name.
const OTHER: &str = "-other-";

/// Returns the metrics.
pub(super) fn text(
    operator: &Operator,
    status: &ClusterStatus,
    controllers: &[ControllerStatus],
) -> String {
    let mut out = Exposition::default();
    out.family("kit_build_info", GAUGE, "Version of kitc; always 1.")
        .sample(&[("version", env!("CARGO_PKG_VERSION"))], 1);
    out.family("kit_cluster_info", GAUGE, "Name of the cluster; always 1.")
        .sample(&[("cluster", operator.cluster())], 1);
    out.gauge(
        "kit_cluster_simulated",
        "1 if the cluster is simulated.",
        u64::from(operator.is_simulated()),
    );
    out.family(
        "kit_controller_running",
        GAUGE,
        "1 if the controller reported its state in time.",
    )
    .by_member(controllers, |controller| {
        Some(u64::from(controller.running))
    });
    out.family(
        "kit_controller_leads",
        GAUGE,
        "1 if the controller's manager is the Swarm leader.",
    )
    .by_member(controllers, |controller| Some(u64::from(controller.leads)));
    out.family(
        "kit_controller_age_seconds",
        GAUGE,
        "Age of the controller's last report.",
    )
    .by_member(controllers, |controller| {
        Some(controller.age?.as_secs_f64())
    });
    out.gauge(
        "kit_observation_failed",
        "1 if the last observation of the cluster failed.",
        u64::from(status.failed.is_some()),
    );
    out.family(
        "kit_events_total",
        COUNTER,
        "Events of the controllers on this machine, by level.",
    );
    for (name, level) in [
        ("info", Level::Info),
        ("warn", Level::Warn),
        ("error", Level::Error),
    ] {
        out.sample(
            &[("level", name)],
            status.counted.get(&level).copied().unwrap_or_default(),
        );
    }
    if let Some((begun, report)) = &status.report {
        out.gauge(
            "kit_observation_age_seconds",
            "Age of the cluster's metrics.",
            begun.elapsed().as_secs_f64(),
        );
        if begun.elapsed() < MAX_AGE {
            cluster_of(report, &mut out);
        }
    }
    out.0
}

fn cluster_of(report: &Report, out: &mut Exposition) {
    health_of(report, out);
    nodes_of(report, out);
    conditions_of(report, out);
    services_of(report, out);
    facts_of(report, out);
    floating_ips_of(report, out);
    backups_of(report, out);
    out.gauge(
        "kit_failed_replacements",
        "Failed replacements in a row, summed over all members.",
        report
            .members
            .iter()
            .map(|member| u64::from(member.failures))
            .sum::<u64>(),
    );
}

fn health_of(report: &Report, out: &mut Exposition) {
    for (name, help, holds) in [
        (
            "kit_cluster_problem",
            format!(
                "1 if a person should look: `{}` exits with 3.",
                Kitc::Status
            )
            .as_str(),
            report.health.needs_attention(),
        ),
        (
            "kit_cluster_healthy",
            "1 if all nodes are ready and up to date.",
            report.health == Health::Healthy,
        ),
        (
            "kit_cluster_has_leader",
            "1 if the Swarm has a leader.",
            report.via.is_some(),
        ),
        (
            "kit_cluster_paused",
            "1 if a person paused the cluster.",
            report.paused.is_some(),
        ),
        (
            "kit_notify_failing",
            "1 if the last run of the script `notify` failed.",
            report.notify_failure.is_some(),
        ),
        (
            "kit_cluster_controller_down",
            "1 if no controller repairs the cluster.",
            report.controller_down.is_some(),
        ),
    ] {
        out.gauge(name, help, u64::from(holds));
    }
    if let Some(epoch) = report.epoch {
        out.gauge(
            "kit_cluster_epoch",
            "Fencing token of the controller's last lease.",
            epoch,
        );
    }
}

fn nodes_of(report: &Report, out: &mut Exposition) {
    out.family("kit_nodes", GAUGE, "Nodes by group and state.");
    let mut groups: BTreeMap<&str, BTreeMap<&str, u64>> = BTreeMap::new();
    for member in &report.members {
        let known = groups.contains_key(member.group.as_str()) || groups.len() < MAX_GROUPS;
        let states = groups
            .entry(if known { &member.group } else { OTHER })
            .or_default();
        *states.entry(member.state.name()).or_default() += 1;
    }
    for (group, states) in groups {
        for (state, count) in states {
            out.sample(&[("group", group), ("state", state)], count);
        }
    }
    out.gauge(
        "kit_nodes_outdated",
        "Nodes whose machine was created from an earlier revision.",
        report
            .members
            .iter()
            .filter(|member| member.outdated)
            .count(),
    );
}

fn conditions_of(report: &Report, out: &mut Exposition) {
    out.family(
        "kit_conditions",
        GAUGE,
        &format!(
            "Pending changes and problems, by code (`{}`).",
            Kitc::Explain("CODE".into())
        ),
    );
    let mut conditions: BTreeMap<&str, u64> = BTreeMap::new();
    for condition in report.all_conditions() {
        *conditions.entry(condition.code).or_default() += 1;
    }
    for (code, count) in conditions {
        out.sample(&[("code", code)], count);
    }
}

/// Returns the number of tasks that each service lacks. Docker wants none for a global service that
/// fits no node, and that counts as one.
fn missing_tasks(services: &ServicesReport) -> BTreeMap<&str, u32> {
    let down = services.down.iter().map(|name| (name.as_str(), 1));
    let lacking = services.lacking.iter();
    down.chain(lacking.map(|it| (it.service.as_str(), it.wanted.saturating_sub(it.running))))
        .collect()
}

fn services_of(report: &Report, out: &mut Exposition) {
    if let Some(services) = &report.services {
        let missing = missing_tasks(services);
        out.gauge(
            "kit_services",
            "Services of the Swarm, without jobs.",
            services.count,
        );
        out.gauge(
            "kit_services_lacking_tasks",
            "Services with fewer healthy tasks than they should have.",
            missing.len(),
        );
        out.family(
            "kit_service_missing_tasks",
            GAUGE,
            "Tasks that a service lacks, for the first 50 such services.",
        );
        for (service, count) in missing.into_iter().take(MAX_SERVICES) {
            out.sample(&[("service", service)], count);
        }
    }
}

fn backups_of(report: &Report, out: &mut Exposition) {
    let mut backups = Vec::from_iter(report.backups.iter().filter(|it| it.known));
    backups.sort_by_key(|it| it.last_good.map(|it| it.taken_at));
    out.family(
        "kit_backup_age_seconds",
        GAUGE,
        "Age of the last good backup; +Inf without one. That of the Swarm has no service.",
    );
    for backup in backups.into_iter().take(MAX_NODES) {
        let labels = [
            ("service", backup.service.as_deref().unwrap_or_default()),
            ("member", backup.member.as_str()),
        ];
        match backup.last_good {
            Some(last) => out.sample(&labels, (report.observed_at - last.taken_at).as_secs()),
            None => out.sample(&labels, "+Inf"),
        }
    }
    out.family(
        "kit_backup_problem",
        GAUGE,
        "1 for a backup that has failed, is overdue, or has failed its check.",
    );
    for backup in report
        .backups
        .iter()
        .filter(|it| it.problem.is_some())
        .take(MAX_NODES)
    {
        let service = backup.service.as_deref().unwrap_or_default();
        out.sample(
            &[("service", service), ("member", backup.member.as_str())],
            1,
        );
    }
}

fn floating_ips_of(report: &Report, out: &mut Exposition) {
    out.family(
        "kit_floating_ip_holders",
        GAUGE,
        "Nodes that report a floating IP; 1 is right. Missing while that is not known.",
    );
    for floating in &report.floating_ips {
        if floating.is_known || !floating.holders.is_empty() {
            out.sample(&[("ip", &floating.ip.to_string())], floating.holders.len());
        }
    }
    out.family(
        "kit_floating_ip_holder",
        GAUGE,
        "A node that reports a floating IP; always 1.",
    );
    for floating in &report.floating_ips {
        let ip = floating.ip.to_string();
        for holder in &floating.holders {
            out.sample(&[("ip", &ip), ("member", holder.as_str())], 1);
        }
    }
}

fn facts_of(report: &Report, out: &mut Exposition) {
    let in_swarm = || report.members.iter().filter(|it| it.is_in_swarm());
    out.gauge(
        "kit_nodes_without_facts",
        "Nodes of the Swarm that have not reported their facts recently.",
        in_swarm().filter(|member| member.facts.is_none()).count(),
    );
    out.family(
        "kit_node_probe_failed",
        GAUGE,
        "A probe that a node fails: disk, tasks, ports or overlay; always 1.",
    );
    for member in in_swarm() {
        for probe in member.failed_probes() {
            out.sample(
                &[("member", member.address.as_str()), ("probe", probe.into())],
                1,
            );
        }
    }
    let mut nodes: Vec<(&str, &MachineFacts)> = in_swarm()
        .filter_map(|member| Some((member.address.as_str(), member.facts.as_ref()?)))
        .collect();
    nodes.sort_by_key(|(_, facts)| std::cmp::Reverse(facts.fullest_disk().map(DiskFacts::percent)));
    nodes.truncate(MAX_NODES);
    out.family("kit_node_info", GAUGE, "Versions on a node; always 1.");
    for (member, facts) in &nodes {
        let labels = [
            ("member", *member),
            ("kernel", &facts.kernel),
            ("docker", facts.docker.as_deref().unwrap_or_default()),
            ("kitc", &facts.kitc),
        ];
        out.sample(&labels, 1);
    }
    let mut of_nodes = |name, help, value: fn(&MachineFacts) -> Option<u64>| {
        out.family(name, GAUGE, help);
        for (member, facts) in &nodes {
            if let Some(value) = value(facts) {
                out.sample(&[("member", member)], value);
            }
        }
    };
    of_nodes(
        "kit_node_reboot_required",
        "1 if updated packages require a reboot.",
        |facts| Some(facts.reboot_required.into()),
    );
    of_nodes(
        "kit_node_mtu_bytes",
        "MTU of the interface through which a node reaches the managers.",
        |facts| Some(facts.mtu?.into()),
    );
    of_nodes(
        "kit_node_path_mtu_bytes",
        "Largest packet that arrives at all nodes that a node probes.",
        |facts| Some(facts.network.as_ref()?.narrowest.as_ref()?.mtu.into()),
    );
    let mut of_disks = |name, help, value: fn(&DiskFacts) -> u64| {
        out.family(name, GAUGE, help);
        for (member, facts) in &nodes {
            for disk in &facts.disks {
                out.sample(&[("member", member), ("path", &disk.path)], value(disk));
            }
        }
    };
    of_disks("kit_node_disk_size_bytes", "Size of Docker's disk.", |it| {
        it.bytes.total
    });
    of_disks(
        "kit_node_disk_free_bytes",
        "Free space of Docker's disk.",
        |it| it.bytes.free,
    );
    of_disks(
        "kit_node_disk_inodes",
        "Inodes of Docker's disk; 0 without a limit.",
        |it| it.inodes.total,
    );
    of_disks(
        "kit_node_disk_inodes_free",
        "Free inodes of Docker's disk.",
        |it| it.inodes.free,
    );
}

const GAUGE: &str = "gauge";
const COUNTER: &str = "counter";

/// Prometheus's text format, version 0.0.4.
#[derive(Default)]
struct Exposition(String, &'static str);

impl Exposition {
    /// Adds the header of a metric.
    fn family(&mut self, name: &'static str, kind: &str, help: &str) -> &mut Self {
        self.1 = name;
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
        self
    }

    /// Adds a gauge with one sample, which has no labels.
    fn gauge(&mut self, name: &'static str, help: &str, value: impl Display) {
        self.family(name, GAUGE, help).sample(&[], value);
    }

    /// Adds a sample of the last metric for each controller that has a value.
    fn by_member<T: Display>(
        &mut self,
        controllers: &[ControllerStatus],
        value: fn(&ControllerStatus) -> Option<T>,
    ) {
        for controller in controllers {
            if let Some(value) = value(controller) {
                self.sample(&[("member", controller.member.as_str())], value);
            }
        }
    }

    /// Adds a sample of the last metric.
    fn sample(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.0.push_str(self.1);
        for (index, (label, text)) in labels.iter().enumerate() {
            let open = if index == 0 { '{' } else { ',' };
            let text = text
                .replace('\\', "\\\\")
                .replace('"', "\\\"")
                .replace('\n', "\\n");
            let _ = write!(self.0, "{open}{label}=\"{text}\"");
        }
        let close = if labels.is_empty() { "" } else { "}" };
        let _ = writeln!(self.0, "{close} {value}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn global_service_without_a_node_lacks_a_task() {
        let services = ServicesReport {
            down: vec!["agent".to_owned()],
            ..ServicesReport::default()
        };
        assert_eq!(missing_tasks(&services), [("agent", 1)].into());
    }

    #[test]
    fn labels_are_escaped() {
        let mut out = Exposition::default();
        out.family("kit_a", GAUGE, "A.")
            .sample(&[("b", "x\"} 1\n\\"), ("c", "")], 0.5);
        assert_eq!(
            out.0,
            "# HELP kit_a A.\n# TYPE kit_a gauge\nkit_a{b=\"x\\\"} 1\\n\\\\\",c=\"\"} 0.5\n"
        );
    }
}
