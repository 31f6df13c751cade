//! Rows of services after the loss of a disk, and the end of consents.

use std::time::Duration;

use kit_model::{LocalData, Policy, ServiceMode};
use kit_simulator::{DataOutcome, Fault, FaultKind, Run, SimulatedCluster, Simulator};

use crate::clusters::{Shapes as _, service};

/// With this constraint, the cluster also has that member.
const ON_WORKER_MEMBER: &str = "node.hostname == db-s1";
const ON_M2: &str = "node.hostname == managers-m2";

/// Runs a database with one constraint on three managers and `workers` workers.
fn run(workers: u32, constraint: &str, faults: &[(FaultKind, &str)]) -> Run {
    let mut db = service("db", ServiceMode::Replicated(1), &[constraint]);
    db.listed.data = vec![LocalData::Volume("db".to_owned())];
    let cluster = SimulatedCluster::of_size(3, workers).expect("a cluster");
    let cluster = match constraint {
        ON_WORKER_MEMBER => cluster.with_databases(1).expect("a cluster"),
        _ => cluster,
    };
    let faults = faults
        .iter()
        .map(|(kind, at)| Fault::parse(*kind, at).expect("a fault"));
    let simulator = Simulator::new(cluster.with_stack(&[db]), Policy::default());
    let run = simulator.run(0, &Vec::from_iter(faults), Duration::ZERO, true);
    assert_eq!(run.violation, None);
    run
}

fn consents(run: &Run) -> usize {
    let lines = run.lines.iter();
    lines
        .filter(|line| line.what.starts_with("gives up the data"))
        .count()
}

#[test]
fn erased_or_deleted_volume_loses_its_rows_and_needs_consent() {
    for kind in [FaultKind::Wipe, FaultKind::LoseVolume] {
        let run = run(1, ON_M2, &[(kind, "managers.m2@60s")]);
        let db = &run.outages[0];
        assert_eq!(db.data_outcome, DataOutcome::LostWithVolume);
        assert!((60..65).contains(&db.lost_rows), "{db:?}");
        assert_eq!((consents(&run), db.is_down), (1, false));
    }
}

#[test]
fn each_lost_disk_needs_its_own_consent() {
    let faults = ["managers.m2@60s", "managers.m2@20min"].map(|at| (FaultKind::Wipe, at));
    assert_eq!(consents(&run(1, ON_M2, &faults)), 2);
}

#[test]
fn member_that_keeps_its_data_or_has_none_needs_no_consent() {
    for fault in [
        (FaultKind::Kill, "managers.m2@60s"),
        (FaultKind::Expire, "managers.m2@60s"),
        (FaultKind::Wipe, "managers.m3@60s"),
    ] {
        let run = run(1, ON_M2, &[fault]);
        assert_eq!(
            (consents(&run), run.outages[0].lost_rows),
            (0, 0),
            "{fault:?}"
        );
    }
}

#[test]
fn service_that_docker_moves_after_a_failure_loses_its_rows() {
    let run = run(
        1,
        "node.role == worker",
        &[(FaultKind::Kill, "workers.1@60s")],
    );
    assert_eq!(run.outages[0].data_outcome, DataOutcome::LostInFailure);
    assert!((60..65).contains(&run.outages[0].lost_rows));
}

#[test]
fn consent_does_not_cover_the_next_machine_while_another_change_waits() {
    let faults = [
        (FaultKind::PauseMember, "managers.m3@5s+40min"),
        (FaultKind::Update, "10s"),
        (FaultKind::Replace, "workers.1@20min"),
    ];
    assert_eq!(consents(&run(1, "node.role == worker", &faults)), 2);
}

#[test]
fn snapshot_loses_only_the_later_rows() {
    let run = run(
        1,
        ON_M2,
        &[
            (FaultKind::Pause, "590s+40s"),
            (FaultKind::Restore, "managers.m2@10min"),
        ],
    );
    assert!((1..60).contains(&run.outages[0].lost_rows));
    assert_eq!((consents(&run), run.totals.stops), (1, 0));
}

#[test]
fn worker_that_joins_again_is_held_only_if_its_disk_is_blank() {
    for (kind, expected) in [(FaultKind::Wipe, 1), (FaultKind::Leave, 0)] {
        let run = run(1, ON_WORKER_MEMBER, &[(kind, "db.s1@60s")]);
        assert_eq!((consents(&run), run.outages[0].is_down), (expected, false));
    }
}
