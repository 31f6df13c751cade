//! Runs random schedules on all cores and prints broken invariants:
//! `explore [--no-tokens] [--dense] [--mesh] [--autoscale] [RUNS] [FIRST_SEED] [STEP] [FAULTS]`. One run also prints
//! its timeline. Faults such as `--kill leader@10s` replace the random ones.
//! `--no-tokens` selects a cloud like Incus, and leaves out the shapes with hosts. `--dense` draws
//! many events of few kinds. `--mesh` adds readiness ports and a published port, which does not answer
//! on the updated machines of every second shape. `--autoscale` selects clusters with a range and
//! reservations.
//!
//! With the number of shapes as the step between seeds, all runs have the same shape.

#![allow(
    clippy::print_stdout,
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a program, unlike the crate"
)]

#[path = "../tests/clusters.rs"]
mod clusters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kit_model::Policy;
use kit_simulator::{
    FAULTS, Fault, FaultKind, InvariantViolation, Run, SimulatedCluster, Simulator,
};

use clusters::{Shapes as _, shape_of};

/// Number of runs with a similar violation that are reduced to the shortest schedule.
const MAX_SHOWN: u64 = 2;

fn main() {
    let numbers: Vec<u64> = std::env::args()
        .skip(1)
        .filter_map(|text| text.parse().ok())
        .collect();
    let runs = numbers.first().copied().unwrap_or(1_000);
    let first = numbers.get(1).copied().unwrap_or(1);
    let step = numbers.get(2).copied().unwrap_or(1);
    let kinds: BTreeSet<FaultKind> = FAULTS.iter().map(|info| info.kind).collect();
    let is_dense = std::env::args().any(|argument| argument == "--dense");
    let create_simulators = || {
        let mut clusters = if std::env::args().any(|argument| argument == "--autoscale") {
            SimulatedCluster::autoscaled()
        } else if is_dense {
            SimulatedCluster::combinations()
        } else {
            SimulatedCluster::shapes()
        }
        .expect("clusters");
        if std::env::args().any(|argument| argument == "--mesh") {
            clusters = SimulatedCluster::all_with_mesh(&clusters).expect("clusters");
        }
        if std::env::args().any(|argument| argument == "--no-tokens") {
            let in_cloud = clusters.into_iter().filter(|cluster| !cluster.has_hosts());
            clusters = in_cloud.map(SimulatedCluster::without_tokens).collect();
        }
        clusters
            .into_iter()
            .map(|cluster| Simulator::new(cluster, Policy::default()))
            .collect::<Vec<_>>()
    };

    let arguments = Vec::from_iter(std::env::args());
    let chosen_faults = Vec::from_iter(arguments.windows(2).filter_map(|pair| {
        let kind = pair[0].strip_prefix("--")?.parse().ok()?;
        Some(Fault::parse(kind, &pair[1]).expect("a fault"))
    }));
    let schedule = |simulator: &Simulator, seed| match is_dense {
        _ if !chosen_faults.is_empty() => chosen_faults.clone(),
        true => simulator.dense_schedule(seed, &kinds),
        false => simulator.schedule(seed, &kinds),
    };
    let started = std::time::Instant::now();
    let next = AtomicU64::new(first);
    let broken: Mutex<BTreeMap<u64, Run>> = Mutex::new(BTreeMap::new());
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                // Threads that share a cluster wait for each other's reference counts.
                let simulators = create_simulators();
                loop {
                    let seed = next.fetch_add(step, Ordering::Relaxed);
                    if seed >= first + runs * step {
                        break;
                    }
                    let simulator = shape_of(seed, &simulators).expect("a cluster");
                    let run =
                        simulator.run(seed, &schedule(simulator, seed), Duration::ZERO, false);
                    if let Some(violation) = &run.violation {
                        println!("seed {seed} breaks {}", violation.invariant);
                        broken.lock().expect("no panic").insert(seed, run);
                    }
                }
            });
        }
    });
    let seconds = started.elapsed().as_secs();
    let broken = broken.into_inner().expect("no panic");
    let simulators = create_simulators();
    let simulator_of = |seed: u64| shape_of(seed, &simulators).expect("a cluster");
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    for (seed, run) in &broken {
        let violation = run.violation.as_ref().expect("a breach");
        let count = counts.entry(kind_of(violation)).or_default();
        *count += 1;
        if *count <= MAX_SHOWN {
            let shortest = simulator_of(*seed).shortest(run, Duration::ZERO);
            let flags: Vec<String> = shortest.iter().map(ToString::to_string).collect();
            println!(
                "seed {seed} at {} ms: {violation}\n    {}",
                violation.at.as_millis(),
                flags.join(" ")
            );
            if runs == 1 {
                for line in simulator_of(*seed)
                    .run(*seed, &shortest, Duration::ZERO, true)
                    .lines
                {
                    let address = line
                        .address
                        .map(|address| format!("{address}: "))
                        .unwrap_or_default();
                    println!(
                        "{:>8} {} {}: {address}{}",
                        line.at.as_millis(),
                        line.who,
                        line.kind,
                        line.what
                    );
                }
            }
        }
    }
    println!(
        "{runs} runs in {seconds} s, {} with a broken invariant {counts:#?}",
        broken.len()
    );
}

/// Returns the invariant and the start of its message, without numbers, IDs and members.
fn kind_of(violation: &InvariantViolation) -> String {
    let words = violation
        .what
        .split(' ')
        .filter(|word| !word.contains(|it: char| it.is_ascii_digit()));
    format!(
        "{} {}",
        violation.invariant,
        words.take(16).collect::<Vec<_>>().join(" ")
    )
}
