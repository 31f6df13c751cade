//! Schedules that broke an invariant in the past.

use kit_model::Policy;
use kit_simulator::{Fault, FaultKind, SimulatedCluster, Simulator};

/// Lines with managers, workers, members of a stateful service, seed, and faults.
const SCHEDULES: &str = include_str!("regressions/schedules.txt");

#[test]
fn fixed_schedules_break_nothing() {
    for line in SCHEDULES.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#')) {
        let mut words = line.split_whitespace();
        let mut number = || words.next().and_then(|word| word.parse::<u64>().ok()).expect(line);
        let (managers, workers, members, seed) = (number(), number(), number(), number());
        let flags: Vec<&str> = words.collect();
        let faults: Vec<Fault> = flags
            .chunks(2)
            .map(|pair| {
                let kind = FaultKind::named(pair[0].trim_start_matches("--")).expect(line);
                Fault::parse(kind, pair[1]).expect(line)
            })
            .collect();
        let size = |count: u64| u32::try_from(count).expect("a size");
        let cluster = SimulatedCluster::of_size(size(managers), size(workers)).expect("a cluster");
        let cluster = if members > 0 { cluster.with_service(size(members)).expect("a cluster") } else { cluster };
        let run = Simulator::new(cluster, Policy::default()).run(seed, &faults, 0, false);
        assert_eq!(run.violation, None, "{line}");
    }
}

/// Regression: with delayed listings, a commit created a second machine for a slot.
#[test]
fn unlisted_creation_is_not_repeated() {
    let mut graph = SimulatedCluster::of_size(3, 6).expect("a cluster").graph().clone();
    let lag = kit_graph::Value::String("20s".to_owned());
    graph.cluster.provider.properties.insert("listing_lag".to_owned(), lag);
    graph.hash = graph.content_hash();
    let simulator = Simulator::new(SimulatedCluster::new(graph).expect("a cluster"), Policy::default());
    assert_eq!(simulator.violation(), None);
    let fault = |kind, text: &str| Fault::parse(kind, text).expect("a fault");
    for seed in [3, 7] {
        for update in (436..=460).step_by(2) {
            let faults = [
                fault(FaultKind::Lag, "355s+3min"),
                fault(FaultKind::Kill, "workers.3@6min"),
                fault(FaultKind::Kill, "workers.4@6min"),
                fault(FaultKind::Update, &format!("{update}s")),
            ];
            let run = simulator.run(seed, &faults, 0, false);
            assert_eq!(run.violation, None, "seed {seed}, --update {update}s");
        }
    }
}

#[test]
fn same_seed_gives_the_same_run() {
    let simulator = Simulator::new(SimulatedCluster::of_size(3, 2).expect("a cluster"), Policy::default());
    let kinds = kit_simulator::FAULTS.iter().map(|info| info.kind).collect();
    for seed in 1..20 {
        let faults = simulator.schedule(seed, &kinds);
        assert_eq!(simulator.run(seed, &faults, 0, true), simulator.run(seed, &faults, 0, true), "seed {seed}");
    }
}

#[test]
fn first_hundred_seeds_break_nothing() {
    let kinds = kit_simulator::FAULTS.iter().map(|info| info.kind).collect();
    let cluster = |managers, workers| SimulatedCluster::of_size(managers, workers).expect("a cluster");
    let with_service = cluster(3, 0).with_service(5).expect("a cluster");
    let shapes = [cluster(3, 1), cluster(5, 2), with_service].map(|it| Simulator::new(it, Policy::default()));
    for seed in 1..=100_usize {
        let (simulator, seed) = (&shapes[seed % 3], seed as u64);
        let run = simulator.run(seed, &simulator.schedule(seed, &kinds), 0, false);
        let flags: Vec<String> = run.faults.iter().map(ToString::to_string).collect();
        assert_eq!(run.violation, None, "seed {seed}: {}", flags.join(" "));
    }
}
