//! Restores of a held member from a backup (I32).

use std::time::Duration;

use kit_model::{LocalData, Policy, ServiceMode};
use kit_simulator::{Fault, FaultKind, Run, SimulatedCluster, Simulator};

use crate::clusters::{Shapes as _, service};

/// Erases the disk of two services with two volumes each, 20 s after their backup. Checks that they
/// return with each row of that backup.
fn run(member: &str, later: &[(FaultKind, &str)]) -> Run {
    let constraint = format!("node.labels.kit.member == {member}");
    let stack = ["db", "files"].map(|name| {
        let mut service = service(name, ServiceMode::Replicated(1), &[&constraint]);
        service.listed.data = ["data", "log"]
            .map(|part| LocalData::Volume(format!("{name}-{part}")))
            .into();
        service
    });
    let cluster = SimulatedCluster::of_size(3, 1)
        .and_then(|cluster| cluster.with_databases(1))
        .expect("a cluster");
    let loss = format!("{member}@80s");
    let first = [(FaultKind::BackUp, "60s"), (FaultKind::Wipe, loss.as_str())];
    let faults = first
        .iter()
        .chain(later)
        .map(|(kind, at)| Fault::parse(*kind, at).expect("a fault"));
    let simulator = Simulator::new(cluster.with_stack(&stack), Policy::default());
    let run = simulator.run(0, &Vec::from_iter(faults), Duration::ZERO, true);
    assert_eq!(run.violation, None, "{member}: {later:?}");
    assert_eq!(count(&run, "gives up the data"), 0, "{member}: {later:?}");
    assert!(
        run.outages.iter().all(|service| !service.is_down),
        "{member}: {later:?}"
    );
    run
}

fn count(run: &Run, start: &str) -> usize {
    run.lines
        .iter()
        .filter(|line| line.what.starts_with(start))
        .count()
}

/// Returns the seconds from before the restore of `member` until after its end.
fn moments(member: &str) -> impl Iterator<Item = u64> {
    let run = run(member, &[]);
    let last = run
        .lines
        .iter()
        .rfind(|line| line.what.starts_with("has restored"));
    let end = (last.expect("a restore").at - run.ready_at.expect("a ready cluster")).as_secs();
    (end - 140..end)
        .step_by(20)
        .chain([0, 1, 2, 4, 8, 30].map(|seconds| end + seconds))
}

#[test]
fn restore_loses_only_the_rows_after_its_backup() {
    for member in ["managers.m2", "db.s1"] {
        let run = run(member, &[]);
        assert_eq!(count(&run, "has restored"), 2);
        for service in &run.outages {
            assert!((19..23).contains(&service.lost_rows), "{service:?}");
        }
    }
}

#[test]
fn interrupted_restore_starts_no_task_before_its_end() {
    for at in moments("db.s1") {
        for (kind, target) in [
            (FaultKind::Kill, "db.s1"),
            (FaultKind::Kill, "leader"),
            (FaultKind::CrashOnCommit, "leader"),
        ] {
            let run = run("db.s1", &[(kind, &format!("{target}@{at}s"))]);
            assert!(
                run.outages.iter().all(|service| service.lost_rows < 23),
                "{kind:?} {target} at {at}"
            );
        }
    }
}

#[test]
fn second_loss_during_a_restore_repeats_it() {
    for member in ["managers.m2", "db.s1"] {
        let runs =
            moments(member).map(|at| run(member, &[(FaultKind::Wipe, &format!("{member}@{at}s"))]));
        let restores = Vec::from_iter(runs.map(|run| count(&run, "has restored")));
        // The loss comes before the first service, between the two, and after both.
        assert!(
            [2, 3, 4].iter().all(|count| restores.contains(count)),
            "{restores:?}"
        );
    }
}
