//! Runs random schedules on all cores and prints broken invariants:
//! `explore [FLAGS] [RUNS] [FIRST_SEED] [STEP] [FAULTS]`. One run also prints its cluster and its
//! timeline. Faults such as `--kill leader@10s` replace the random ones. Exits with 1 if an
//! invariant is broken.
//!
//! - `--dense` draws the cluster and its stack, and many events of few kinds.
//! - `--combinations` draws such events for one of 57 fixed clusters.
//! - `--changes` draws overlapping changes of many kinds instead, for the same clusters.
//! - `--moves` adds a database to the clusters of `--dense`, and moves its label among such events.
//! - `--autoscale` selects fixed clusters with a range and reservations.
//! - `--mesh` adds readiness ports and a published port to fixed clusters. The port does not answer
//!   on the updated machines of every second one.
//! - `--no-tokens` selects a cloud like Incus for fixed clusters, and leaves out those with hosts.
//! - `--no-shrink` does not reduce schedules to the faults that matter.
//!
//! With the number of fixed clusters as the step between seeds, all runs have the same one.

#![allow(
    clippy::print_stdout,
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a program, unlike the crate"
)]

#[path = "../tests/clusters.rs"]
mod clusters;
#[path = "../tests/drawn.rs"]
mod drawn;

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kit_model::Policy;
use kit_simulator::{
    FAULTS, Fault, FaultKind, InvariantViolation, Run, SimulatedCluster, Simulator,
};

use clusters::{Shapes as _, shape_of};
use drawn::{SEEDS_PER_CLUSTER, drawn_cluster};

/// Number of runs with a similar violation that are reduced to the shortest schedule.
const MAX_SHOWN: u64 = 2;

fn has_flag(flag: &str) -> bool {
    std::env::args().any(|argument| argument == flag)
}

/// Simulators of one thread. Threads that share a cluster wait for each other's reference counts.
struct Simulators {
    /// Empty if the seed draws the cluster.
    fixed: Vec<SimulatedCluster>,
    ready: BTreeMap<u64, Simulator>,
}

impl Simulators {
    fn new() -> Self {
        let needs_fixed = has_flag("--mesh") || has_flag("--no-tokens");
        let mut fixed = if has_flag("--autoscale") {
            SimulatedCluster::autoscaled()
        } else if has_flag("--combinations") || (has_flag("--dense") && needs_fixed) {
            SimulatedCluster::combinations()
        } else if has_flag("--dense") || has_flag("--moves") {
            Ok(Vec::new())
        } else {
            SimulatedCluster::shapes()
        }
        .expect("clusters");
        if has_flag("--mesh") {
            fixed = SimulatedCluster::all_with_mesh(&fixed).expect("clusters");
        }
        if has_flag("--no-tokens") {
            let in_cloud = fixed.into_iter().filter(|cluster| !cluster.has_hosts());
            fixed = in_cloud.map(SimulatedCluster::without_tokens).collect();
        }
        Self {
            fixed,
            ready: BTreeMap::new(),
        }
    }

    fn of(&mut self, seed: u64) -> &Simulator {
        let key = seed
            .checked_rem(self.fixed.len() as u64)
            .unwrap_or(seed / SEEDS_PER_CLUSTER);
        self.ready
            .retain(|other, _| *other == key || !self.fixed.is_empty());
        self.ready.entry(key).or_insert_with(|| {
            let cluster = shape_of(seed, &self.fixed).cloned();
            let draw = if has_flag("--moves") {
                drawn::cluster_with_label
            } else {
                drawn_cluster
            };
            let cluster = cluster.unwrap_or_else(|| draw(seed).expect("a cluster"));
            Simulator::new(cluster, Policy::default())
        })
    }
}

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args());
    let mut numbers = arguments.iter().filter_map(|text| text.parse::<u64>().ok());
    let [runs, first, step] = [1_000, 1, 1].map(|usual| numbers.next().unwrap_or(usual));
    let kinds: BTreeSet<FaultKind> = FAULTS.iter().map(|info| info.kind).collect();
    let is_dense = has_flag("--dense") || has_flag("--combinations");
    let chosen_faults = Vec::from_iter(arguments.windows(2).filter_map(|pair| {
        let kind = pair[0].strip_prefix("--")?.parse().ok()?;
        Some(Fault::parse(kind, &pair[1]).expect("a fault"))
    }));
    let schedule = |simulator: &Simulator, seed| match is_dense {
        _ if !chosen_faults.is_empty() => chosen_faults.clone(),
        _ if has_flag("--moves") => simulator.schedule_of_moves(seed, &kinds),
        _ if has_flag("--changes") => simulator.schedule_of_changes(seed, &kinds),
        true => simulator.dense_schedule(seed, &kinds),
        false => simulator.schedule(seed, &kinds),
    };
    let started = std::time::Instant::now();

    let next = AtomicU64::new(0);
    let broken: Mutex<BTreeMap<u64, Run>> = Mutex::new(BTreeMap::new());
    let seeds = Vec::from_iter((0..runs).map(|index| first + index * step));
    let batches = Vec::from_iter(
        seeds.chunk_by(|one, other| one / SEEDS_PER_CLUSTER == other / SEEDS_PER_CLUSTER),
    );
    let work = || {
        let mut simulators = Simulators::new();
        while let Some(batch) = batches.get(next.fetch_add(1, Ordering::Relaxed) as usize) {
            for &seed in *batch {
                let simulator = simulators.of(seed);
                let run = simulator.run(seed, &schedule(simulator, seed), Duration::ZERO, false);
                if let Some(InvariantViolation {
                    invariant, what, ..
                }) = &run.violation
                {
                    println!("seed {seed} breaks {invariant}: {what}");
                    broken.lock().expect("no panic").insert(seed, run);
                }
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let seconds = started.elapsed().as_secs();
    let broken = broken.into_inner().expect("no panic");
    let mut simulators = Simulators::new();
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    let mut reduced = None;
    for (seed, run) in &broken {
        let violation = run.violation.as_ref().expect("a breach");
        let count = counts.entry(kind_of(violation)).or_default();
        *count += 1;
        if *count <= MAX_SHOWN && !has_flag("--no-shrink") {
            let shortest = simulators.of(*seed).shortest(run, Duration::ZERO);
            let flags: Vec<String> = shortest.iter().map(ToString::to_string).collect();
            println!(
                "seed {seed} at {} ms: {violation}\n    {}",
                violation.at.as_millis(),
                flags.join(" ")
            );
            reduced = Some(shortest);
        }
    }
    if runs == 1 {
        let simulator = simulators.of(first);
        let faults = reduced.unwrap_or_else(|| schedule(simulator, first));
        print_cluster(simulator.cluster());
        for line in simulator.run(first, &faults, Duration::ZERO, true).lines {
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
    println!(
        "{runs} runs in {seconds} s, {} with a broken invariant {counts:#?}",
        broken.len()
    );
    ExitCode::from(u8::from(!broken.is_empty()))
}

fn print_cluster(cluster: &SimulatedCluster) {
    for group in &cluster.graph().groups {
        let size = match group.population {
            kit_graph::Population::Range { min, max } => format!("{min}..={max}"),
            _ => group.count().to_string(),
        };
        let fields = serde_json::json!(group.role.properties);
        println!(
            "group {}: {size}, {fields}, needs {:?}",
            group.name, group.depends_on
        );
    }
    for service in cluster.stack() {
        let it = &service.listed;
        println!(
            "service {}: {:?} {:?}, reserves {}, budget {:?}, order {:?}, per node {:?}, {:?}, {:?}, starts in {:?}",
            it.name,
            it.mode,
            it.constraints,
            it.reserved,
            it.budget_label,
            it.order_label,
            it.max_per_node,
            it.data,
            it.ports,
            service.start_time
        );
    }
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
