//! Output of a simulated run, as text and as JSON.

use std::io::Write;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{Kitc, Level, Timestamp};
use kit_simulator::{
    DataOutcome, Fault, Line, Run, ServiceOutage, SimulatedCluster, TimelineActor,
};
use serde_json::{Value, json};

use crate::Failure;
use crate::output::color::{
    BOLD, BOLD_GREEN, BOLD_RED, CYAN, DIM, GREEN, PLAIN, RED, YELLOW, paint,
};
use crate::output::formats::counted;
use crate::output::printable::printable_line;

/// Returns true if the timeline shows a line without `--verbose`: routine events are left out.
fn is_notable(line: &Line) -> bool {
    match line.kind.as_str() {
        "pending" => line.level > Level::Info,
        "resolved" | "leads" | "follows" => false,
        _ => line.level > Level::Debug,
    }
}

/// Formats faults as the options that reproduce them.
pub(crate) fn flags(faults: &[Fault]) -> Vec<String> {
    faults.iter().map(ToString::to_string).collect()
}

/// Formats a duration: `34 s`, `3 min 5 s`.
pub(crate) fn span(duration: Duration) -> String {
    let seconds = duration.as_secs();
    match (seconds / 60, seconds % 60) {
        (0, seconds) => format!("{seconds} s"),
        (minutes @ 120.., _) => format!("{} h {} min", minutes / 60, minutes % 60),
        (minutes, 0) => format!("{minutes} min"),
        (minutes, seconds) => format!("{minutes} min {seconds} s"),
    }
}

/// Describes the tasks that no node fitted at the start, with what they need.
pub(crate) fn placement_problems(run: &Run) -> impl Iterator<Item = String> {
    run.outages.iter().filter_map(|outage| {
        let (service, needs) = (&outage.service, outage.unmet_placement.as_ref()?);
        Some(match outage.unplaced_tasks {
            0 => format!("service {service}, which needs {needs}"),
            tasks => format!(
                "{} of service {service}, which needs {needs}",
                counted(tasks as usize, "task")
            ),
        })
    })
}

/// Output of one run as text.
pub(crate) struct Page<'a> {
    run: &'a Run,
    color: bool,
    ready_at: Timestamp,
}

impl<'a> Page<'a> {
    /// Creates the output of a run.
    pub(crate) fn new(run: &'a Run, color: bool) -> Page<'a> {
        Page {
            run,
            color,
            ready_at: run.ready_at.unwrap_or(run.ended_at),
        }
    }

    /// Formats a time as minutes and seconds since the cluster was ready.
    fn clock(&self, at: Timestamp) -> String {
        let before = at < self.ready_at;
        let tenths = at.as_millis().abs_diff(self.ready_at.as_millis()) / 100;
        let sign = if before { "-" } else { "" };
        format!(
            "{sign}{}:{:02}.{}",
            tenths / 600,
            tenths / 10 % 60,
            tenths % 10
        )
    }

    /// Writes the timeline and a summary.
    pub(crate) fn show(
        &self,
        subject: &SimulatedCluster,
        verbose: bool,
        out: &mut impl Write,
    ) -> Result<(), Failure> {
        let run = self.run;
        let spec = subject.spec();
        let groups: Vec<String> = spec
            .groups
            .values()
            .map(|group| format!("{} {}", group.name, group.count))
            .collect();
        writeln!(
            out,
            "{}: {}, in virtual time (0:00: the cluster is ready)",
            spec.cluster,
            groups.join(", ")
        )?;
        if subject.is_substituted() {
            writeln!(out, "The simulated cloud replaces the file's provider.")?;
        }
        writeln!(out)?;
        for line in run.lines.iter().filter(|line| verbose || is_notable(line)) {
            let who = format!("{:<12}", line.who.to_string());
            let style = match (line.kind.as_str(), line.level) {
                ("broken", _) | (_, Level::Error) => BOLD_RED,
                (_, Level::Warn) => YELLOW,
                ("ready" | "recovered" | "converged", _) => GREEN,
                _ if line.who == TimelineActor::Fault => RED,
                ("leader", _) => CYAN,
                _ => PLAIN,
            };
            let clock = format!("{:>9}", self.clock(line.at));
            let what = match &line.address {
                Some(address) if !line.what.contains(address.as_str()) => {
                    format!("{address}: {}", line.what)
                }
                _ => line.what.clone(),
            };
            writeln!(
                out,
                "{}  {}  {}",
                paint(self.color, DIM, &clock),
                paint(self.color, BOLD, &who),
                paint(self.color, style, &what)
            )?;
        }
        writeln!(out)?;
        self.recoveries(subject, out)?;
        self.service_outages(out)?;
        self.verdict(subject, out)
    }

    fn recoveries(&self, subject: &SimulatedCluster, out: &mut impl Write) -> Result<(), Failure> {
        let run = self.run;
        for recovery in &run.recoveries {
            let address = &recovery.address;
            match recovery.healthy_at {
                // A run converges only if all members of the last revision are healthy.
                None if run.violation.is_none() => {
                    writeln!(out, "{address} was removed before it recovered.")?
                }
                None => writeln!(out, "{address} has not recovered.")?,
                Some(ready_at) => {
                    let same_parts = [
                        (recovery.same_ip, "the same IP"),
                        (recovery.same_volume, "the same volume"),
                        (recovery.same_node, "the same node"),
                    ]
                    .into_iter()
                    .filter_map(|(holds, what)| holds.then_some(what))
                    .join(", ");
                    let machine = match recovery.other_machine {
                        true if subject.has_hosts() => "the same host, set up again",
                        true => "a new machine",
                        false => "the same machine",
                    };
                    let with = if same_parts.is_empty() { "" } else { " with " };
                    writeln!(
                        out,
                        "{address} recovered in {}: {machine}{with}{same_parts}.",
                        span(ready_at - recovery.faulted_at)
                    )?;
                }
            }
        }
        Ok(())
    }

    fn service_outages(&self, out: &mut impl Write) -> Result<(), Failure> {
        let run = self.run;
        for outage in &run.outages {
            let service = printable_line(&outage.service);
            match outage {
                ServiceOutage { first_tasks: 0, .. } => {
                    writeln!(out, "Service {service} had no task at the start.")?
                }
                ServiceOutage { is_down: true, .. } => {
                    writeln!(out, "Service {service} is still down at the end.")?
                }
                ServiceOutage {
                    longest: Duration::ZERO,
                    fewest_tasks,
                    first_tasks,
                    unplaced_tasks,
                    ..
                } => {
                    let tasks = first_tasks + unplaced_tasks;
                    writeln!(
                        out,
                        "Service {service} stayed up, with at least {fewest_tasks} of {tasks} tasks."
                    )?;
                }
                ServiceOutage { longest, .. } => {
                    writeln!(
                        out,
                        "Service {service} was down for {} at the longest.",
                        span(*longest)
                    )?;
                }
            }
            if outage.requests > 0 {
                writeln!(
                    out,
                    "  Requests: {} of {} failed, at {} a second.",
                    outage.failed_requests,
                    outage.requests,
                    kit_simulator::REQUESTS_PER_SECOND
                )?;
            }
            if outage.unplaced_under_load > 0 {
                let tasks = counted(outage.unplaced_under_load as usize, "task");
                writeln!(out, "  At the end of the load, {tasks} had no node.")?;
            }
            if !outage.data.is_empty() {
                let outcome = match outage.data_outcome {
                    DataOutcome::Kept if outage.first_tasks == 0 => "not simulated",
                    DataOutcome::Kept => "kept",
                    DataOutcome::LostInFailure => {
                        "LOST. After a node had failed, no task could read it [KIT7096]"
                    }
                    DataOutcome::LostWithVolume => {
                        "LOST, or set back to a snapshot or backup. The member took no task until the simulated operator had decided [KIT7110]"
                    }
                    DataOutcome::StartedElsewhere => {
                        "LOST with its disk. No constraint kept Docker from starting the task on another node [KIT7110]"
                    }
                    DataOutcome::NeedsConsent => {
                        "LOST. Kit waited until the simulated operator gave it up [KIT7096]"
                    }
                };
                writeln!(
                    out,
                    "  Data in {}: {outcome}.",
                    printable_line(&outage.data.iter().join(" and "))
                )?;
                if outage.lost_rows > 0 {
                    let (lost, all) = (outage.lost_rows, outage.rows);
                    writeln!(
                        out,
                        "  Lost rows: {lost} of {all}, at one row a second since the service first ran, before 0:00."
                    )?;
                }
            }
            if !outage.longest.is_zero() || run.totals.stops > 0 {
                writeln!(
                    out,
                    "  Assumed: a task stops in {} ({}), and starts in {} ({}).",
                    span(outage.stop_time),
                    outage.stop_source,
                    span(outage.start_time),
                    outage.start_source
                )?;
            }
        }
        for problem in placement_problems(run) {
            writeln!(out, "No node fits {}.", printable_line(&problem))?;
        }
        if run.totals.stops > 0 {
            let times = counted(run.totals.stops as usize, "time");
            writeln!(
                out,
                "Kit stopped {times} because of a service, until the simulated operator stepped in."
            )?;
        }
        Ok(())
    }

    fn verdict(&self, subject: &SimulatedCluster, out: &mut impl Write) -> Result<(), Failure> {
        let run = self.run;
        let census = &run.totals;
        match &run.violation {
            Some(violation) => {
                writeln!(
                    out,
                    "{} at {}: {}",
                    paint(self.color, BOLD_RED, "VIOLATED"),
                    self.clock(violation.at),
                    violation.what
                )?;
                writeln!(
                    out,
                    "Invariant {}: never {}",
                    violation.invariant, violation.never
                )?;
                writeln!(
                    out,
                    "`{}` describes it.",
                    Kitc::Explain((&violation.invariant).into())
                )?;
            }
            None => {
                let recovery_time = run.converged_at - run.faults_over_at;
                let after = if run.faults.is_empty() {
                    format!("Converged in {}", span(self.ready_at.since_epoch()))
                } else {
                    format!("Converged {} after the last fault", span(recovery_time))
                };
                let created = match subject.has_hosts() {
                    true => String::new(),
                    false => format!("; {} created in all", census.created),
                };
                writeln!(
                    out,
                    "{}: {}, {}, epoch {}{created}. No invariant was violated.",
                    paint(self.color, BOLD_GREEN, &after),
                    counted(census.machines, "machine"),
                    counted(census.voters, "voter"),
                    census.epoch
                )?;
            }
        }
        Ok(())
    }
}

/// Returns a run as one JSON object.
pub(crate) fn json_of(run: &Run) -> Value {
    let lines: Vec<Value> = run
        .lines
        .iter()
        .map(|line| {
            json!({
                "at_ms": line.at,
                "who": line.who.to_string(),
                "kind": line.kind,
                "level": line.level,
                "address": line.address,
                "what": line.what,
            })
        })
        .collect();
    let recoveries: Vec<Value> = run
        .recoveries
        .iter()
        .map(|it| {
            json!({
                "address": it.address,
                "hurt_ms": it.faulted_at,
                "whole_ms": it.healthy_at,
                "other_machine": it.other_machine,
                "same_ip": it.same_ip,
                "same_volume": it.same_volume,
                "same_node": it.same_node,
            })
        })
        .collect();
    json!({
        "seed": run.seed,
        "faults": flags(&run.faults),
        "breach": run.violation,
        "whole_ms": run.ready_at,
        "ended_ms": run.ended_at,
        "faults_over_ms": run.faults_over_at,
        "recoveries": recoveries,
        "services": run.outages,
        "stops": run.totals.stops,
        "machines": run.totals.machines,
        "voters": run.totals.voters,
        "epoch": run.totals.epoch,
        "timeline": lines,
    })
}
