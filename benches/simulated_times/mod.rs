//! Figures in virtual time. They depend only on the planner and the simulator, not on the speed of
//! this machine.

use std::process::Command;

use serde_json::Value;

/// A simulation, and the limit of one of its times.
struct SimulatedTime {
    name: &'static str,
    /// Arguments of `kitc simulate FILE`.
    arguments: &'static str,
    /// Reads the milliseconds from the JSON output.
    read_ms: fn(&Value) -> Option<u64>,
    limit_s: u64,
}

const FIGURES: [SimulatedTime; 3] = [
    SimulatedTime {
        name: "virtual time of an update of 1,000 workers",
        arguments: "--set size=1003 --update 10s",
        read_ms: |run| {
            run["ended_ms"]
                .as_u64()?
                .checked_sub(run["faults_over_ms"].as_u64()?)
        },
        limit_s: 9 * 60,
    },
    SimulatedTime {
        name: "virtual time without two managers and a leader",
        arguments: "--kill managers.m1@10s --kill managers.m2@10s",
        read_ms: |run| {
            let election = run["timeline"]
                .as_array()?
                .iter()
                .rfind(|line| line["kind"] == "leader")?;
            election["at_ms"]
                .as_u64()?
                .checked_sub(run["faults_over_ms"].as_u64()?)
        },
        limit_s: 35,
    },
    SimulatedTime {
        name: "virtual time of a repair while 250 workers fail",
        arguments: "--set size=253 --fail-workers 10s+20min --kill managers.m2@12min",
        read_ms: |run| {
            let repair = run["recoveries"]
                .as_array()?
                .iter()
                .find(|repair| repair["address"] == "managers.m2")?;
            repair["whole_ms"]
                .as_u64()?
                .checked_sub(repair["hurt_ms"].as_u64()?)
        },
        limit_s: 60,
    },
];

/// Prints the figures whose name contains `wanted`, for a cluster `file` with the parameter `size`.
/// Returns false if one exceeds its limit, or its simulation fails.
pub(crate) fn measure(file: &str, wanted: &str) -> bool {
    let mut is_within_limits = true;
    for SimulatedTime {
        name,
        arguments,
        read_ms,
        limit_s,
    } in FIGURES.iter().filter(|it| it.name.contains(wanted))
    {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kitc"));
        let output = command
            .args(["simulate", file, "--format", "json"])
            .args(arguments.split(' '))
            .output();
        let run = output
            .ok()
            .filter(|it| it.status.success())
            .and_then(|it| serde_json::from_slice(&it.stdout).ok());
        let Some(seconds) = run.as_ref().and_then(read_ms).map(|ms| ms.div_ceil(1000)) else {
            println!("{name:<50} failed: kitc simulate {file} {arguments}");
            is_within_limits = false;
            continue;
        };
        let verdict = if seconds > *limit_s { " EXCEEDED" } else { "" };
        println!("{name:<50} {seconds:>8} s {:>24} {limit_s} s{verdict}", "");
        is_within_limits &= seconds <= *limit_s;
    }
    is_within_limits
}
