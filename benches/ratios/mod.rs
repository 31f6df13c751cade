//! Costs of 10,000 workers divided by those of 1,000. The two sizes run in turn, so the speed of
//! this machine cancels out.

use std::process::Command;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use serde_json::Value;

const WORKERS: [u32; 2] = [1_000, 10_000];
const RUNS: usize = 3;

/// Highest ratio of a cost that should be linear.
const LINEAR: f64 = 12.0;

/// Arguments of the planner's example `one_round`.
const PHASES: [&str; 7] = [
    "idle",
    "autoscale",
    "begin",
    "surge",
    "drain",
    "drained",
    "terminate",
];

/// Prints the ratios whose name contains `wanted`, for a cluster `file` with the parameter `size`.
/// Returns false if one exceeds its limit, or its program fails.
pub(crate) fn measure(file: &str, wanted: &str) -> bool {
    let name = "ratio of a simulated update";
    let mut is_good = !name.contains(wanted)
        || compare(name, [("CPU ms", LINEAR), ("virtual s", 1.5)], |workers| {
            update(file, workers)
        });
    let program = crate::planner("one_round").ok();
    for phase in PHASES {
        for services in ["large", "small"] {
            let name = format!("ratio of one round: {phase}, {services} services");
            let run = |workers| round(program.as_ref()?, workers, [phase, services]);
            is_good &= !name.contains(wanted)
                || compare(
                    &name,
                    [
                        ("CPU ms", LINEAR),
                        ("MiB", LINEAR),
                        ("linear µs", f64::INFINITY),
                    ],
                    run,
                );
        }
    }
    is_good
}

/// Prints the medians of the costs at both sizes, and their ratios.
fn compare<const N: usize>(
    name: &str,
    limits: [(&str, f64); N],
    run: impl Fn(u32) -> Option<[f64; N]>,
) -> bool {
    let pairs = (0..RUNS).map(|_| Some([run(WORKERS[0])?, run(WORKERS[1])?]));
    let Some(pairs) = pairs.collect::<Option<Vec<_>>>() else {
        println!("{name:<50} failed");
        return false;
    };
    let mut is_good = true;
    for (cost, (unit, limit)) in limits.into_iter().enumerate() {
        let [small, large] = [0, 1].map(|size| {
            let mut values = Vec::from_iter(pairs.iter().map(|pair| pair[size][cost]));
            values.sort_by(f64::total_cmp);
            values[RUNS / 2]
        });
        let ratio = large / small;
        let verdict = if ratio <= limit { "" } else { " EXCEEDED" };
        println!(
            "{name:<50} {large:>8.1} / {small:>6.1} {unit:<9} = {ratio:>4.1}   {limit}{verdict}"
        );
        is_good &= ratio <= limit;
    }
    is_good
}

/// Returns the CPU time of the command in ms, and the virtual time of its update in s.
fn update(file: &str, workers: u32) -> Option<[f64; 2]> {
    let cpu_ms = || {
        let used = getrusage(UsageWho::RUSAGE_CHILDREN).ok()?;
        Some((used.user_time() + used.system_time()).num_milliseconds() as f64)
    };
    let (size, before) = (format!("size={}", workers + 3), cpu_ms()?);
    let text = output_of(
        Command::new(env!("CARGO_BIN_EXE_kitc"))
            .args(["simulate", file, "--format", "json"])
            .args(["--set", &size, "--update", "10s"]),
    )?;
    let run: Value = serde_json::from_str(&text).ok()?;
    let virtual_ms = run["ended_ms"].as_f64()? - run["faults_over_ms"].as_f64()?;
    Some([cpu_ms()? - before, virtual_ms / 1e3])
}

/// Returns the CPU time of a round in ms, the peak memory in MiB, and the CPU time of a linear pass
/// over the same tasks in µs.
fn round(program: &str, workers: u32, arguments: [&str; 2]) -> Option<[f64; 3]> {
    let text = output_of(
        Command::new(program)
            .arg(workers.to_string())
            .args(arguments),
    )?;
    let mut numbers = text
        .split_whitespace()
        .map_while(|it| it.parse::<f64>().ok());
    Some([
        numbers.next()? / 1e3,
        numbers.next()? / 1024.0,
        numbers.next()?,
    ])
}

fn output_of(command: &mut Command) -> Option<String> {
    let output = command.output().ok().filter(|it| it.status.success())?;
    String::from_utf8(output.stdout).ok()
}
