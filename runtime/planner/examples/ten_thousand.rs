//! Measures one planning run for a large cluster, and prints the plan:
//! `cargo run --release -p kit-planner --example ten_thousand [MACHINES [MISSING]]`.
//!
//! Every MISSING-th worker has no machine; 0, the default, means none.
//! `cargo bench --bench figures` measures the whole process.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::disallowed_methods,
    clippy::disallowed_types,
    unused,
    reason = "a program, not part of the crate"
)]

#[path = "../tests/cluster/mod.rs"]
mod cluster;

use cluster::TestCluster;
use kit_model::Address;

fn main() {
    let mut numbers = std::env::args()
        .skip(1)
        .filter_map(|text| text.parse::<u32>().ok());
    let count = numbers.next().unwrap_or(10_000);
    let missing = numbers.next().unwrap_or(0);
    let workers = count.saturating_sub(3);
    let mut cluster = TestCluster::new();
    cluster.apply(&format!("revision A managers 3 workers {workers}"));
    cluster.apply("healthy managers.m1 managers.m2 managers.m3");
    for slot in 1..=workers {
        if missing == 0 || slot % missing != 0 {
            cluster.add_healthy(&Address::of_slot("workers", slot), "old");
        }
    }
    // Long enough to trust the node states after an election.
    cluster.observations = vec![0, 60];
    let (mut state, inventory, now) = cluster.observe();
    let specs: kit_planner::Specs = cluster.specs.values().cloned().collect();
    let begun = std::time::Instant::now();
    state.observe(
        &cluster.specs["A"],
        &inventory,
        &cluster.swarm,
        &cluster.state,
        now,
        &cluster.policy,
    );
    let plan = kit_planner::plan(
        &specs,
        &inventory,
        &cluster.swarm,
        &cluster.state,
        &state,
        &cluster.policy,
        &cluster.me,
        now,
    );
    let took = begun.elapsed();
    print!("{}", cluster::render(&cluster, &plan));
    eprintln!(
        "{count} machines: observed and planned in {:.2} ms",
        took.as_secs_f64() * 1000.0
    );
}
