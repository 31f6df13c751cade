//! Rows of a service whose label moves from `managers.m2` to `managers.m3`.

use std::time::Duration;

use kit_model::{DrainHazard, LocalData, Policy};
use kit_simulator::{FAULTS, Fault, Run, SimulatedCluster, Simulator, StackService};

use crate::clusters::Shapes as _;
use crate::drawn::{SEEDS_PER_CLUSTER, add_label, cluster_with_label, labelled_store};

fn simulator(store: StackService) -> Simulator {
    let mut graph = SimulatedCluster::of_size(3, 1)
        .expect("a cluster")
        .graph()
        .clone();
    add_label(&mut graph, "m2");
    let cluster = SimulatedCluster::new(graph.sealed()).expect("a cluster");
    Simulator::new(cluster.with_stack(&[store]), Policy::default())
}

/// Runs `--move-data 10s` and these flags.
fn run(simulator: &Simulator, flags: &str) -> Run {
    let words = Vec::from_iter(
        ["--move-data", "10s"]
            .into_iter()
            .chain(flags.split_whitespace()),
    );
    let faults = words
        .chunks(2)
        .map(|pair| Fault::parse(pair[0][2..].parse().expect("a flag"), pair[1]).expect("a fault"));
    let run = simulator.run(0, &Vec::from_iter(faults), Duration::ZERO, true);
    assert_eq!(run.violation, None, "{flags}");
    run
}

fn position(run: &Run, text: &str) -> Option<usize> {
    run.lines.iter().position(|line| line.what.contains(text))
}

fn run_without_loss(simulator: &Simulator, flags: &str) -> Run {
    let run = run(simulator, flags);
    let store = &run.outages[0];
    assert_eq!(
        (store.lost_rows, store.is_down, position(&run, "gives up")),
        (0, false, None),
        "{flags}"
    );
    run
}

/// Runs `flags` with each third second of a move in place of `TIME`.
fn at_each_moment(flags: &[&str]) {
    let simulator = simulator(labelled_store());
    for flags in flags {
        for second in (11..45).step_by(3) {
            run_without_loss(&simulator, &flags.replace("TIME", &format!("{second}s")));
        }
    }
}

#[test]
fn service_runs_during_the_first_copy() {
    let run = run_without_loss(&simulator(labelled_store()), "");
    assert!(position(&run, "managers.m3 has a verified copy").is_some());
    assert!(run.outages[0].longest < Duration::from_secs(15));
}

#[test]
fn killed_leader_source_or_target_loses_no_row() {
    at_each_moment(&[
        "--kill leader@TIME",
        "--kill managers.m2@TIME",
        "--kill managers.m3@TIME",
    ]);
}

#[test]
fn source_that_is_cut_off_stays_the_only_writer() {
    at_each_moment(&["--cut managers.m2@TIME+2min"]);
}

#[test]
fn rollback_or_second_move_loses_no_row() {
    at_each_moment(&["--rollback TIME", "--move-data TIME"]);
}

#[test]
fn removed_member_stays_until_its_data_has_moved() {
    let run = run_without_loss(&simulator(labelled_store()), "--resize 10s");
    assert_eq!(position(&run, "would lose data"), None);
}

#[test]
fn update_deletes_a_root_disk_only_after_its_data_has_moved() {
    let mut store = labelled_store();
    store.listed.data = vec![LocalData::Path("/srv/store".to_owned())];
    assert_eq!(
        run(&simulator(store), "--replace managers.m2@11s").outages[0].lost_rows,
        0
    );
}

#[test]
fn lost_disk_of_the_target_is_never_used() {
    let simulator = simulator(labelled_store());
    for second in 30..45 {
        run(&simulator, &format!("--wipe managers.m3@{second}s"));
    }
}

#[test]
fn service_stops_only_after_the_update_of_another_node() {
    let run = run_without_loss(
        &simulator(labelled_store()),
        "--replace workers.1@15s --slow-start 15s+2min",
    );
    let stop = &run.lines[position(&run, "tasks stop").expect("a stop")];
    assert!(stop.at - run.ready_at.expect("a start") > Duration::from_mins(2));
}

#[test]
fn service_that_may_not_restart_needs_a_consent() {
    let mut store = labelled_store();
    store.listed.hazard = Some(DrainHazard::RestartLimit);
    let run = run_without_loss(&simulator(store), "");
    assert!(
        position(&run, "allows an outage").expect("a consent")
            < position(&run, "tasks stop").expect("a stop")
    );
}

#[test]
fn first_schedules_of_moves_break_nothing() {
    let kinds = FAULTS.iter().map(|info| info.kind).collect();
    for first in (0..3).map(|cluster| cluster * SEEDS_PER_CLUSTER) {
        let simulator = Simulator::new(
            cluster_with_label(first).expect("a cluster"),
            Policy::default(),
        );
        for seed in first..first + SEEDS_PER_CLUSTER {
            let faults = simulator.schedule_of_moves(seed, &kinds);
            assert_eq!(
                simulator
                    .run(seed, &faults, Duration::ZERO, false)
                    .violation,
                None,
                "seed {seed}"
            );
        }
    }
}
