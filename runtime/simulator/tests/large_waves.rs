//! The pace of requests in waves of hundreds of machines.

use std::time::Duration;

use kit_model::{Policy, Timestamp};
use kit_simulator::{Fault, FaultKind, Line, Run, SimulatedCluster, Simulator};

use crate::clusters::Shapes as _;

/// More than one lease holds at the default pace.
const WORKERS: u32 = 600;

fn creations(run: &Run) -> impl Iterator<Item = &Line> {
    run.lines
        .iter()
        .filter(|line| line.kind == "step" && line.what.starts_with("create machine: it replaces"))
}

/// Returns the time and the size of the first lease with successors after `time`.
fn lease_after(run: &Run, time: Timestamp) -> (Timestamp, usize) {
    let at = creations(run)
        .find(|line| line.at > time)
        .expect("a lease")
        .at;
    (at, creations(run).filter(|line| line.at == at).count())
}

#[test]
fn pace_rises_with_accepted_requests_and_falls_at_the_rate_limit() {
    let cluster =
        SimulatedCluster::of_size(3, WORKERS).and_then(|it| it.with_waves(1, WORKERS.into()));
    let (simulator, usual) = (
        Simulator::new(cluster.expect("a cluster"), Policy::default()),
        Policy::default().max_requests,
    );
    let run = |faults: &[(FaultKind, &str)]| {
        let faults = faults
            .iter()
            .map(|(kind, text)| Fault::parse(*kind, text).expect("a fault"));
        let run = simulator.run(0, &Vec::from_iter(faults), Duration::ZERO, true);
        assert_eq!(run.violation, None);
        run
    };

    // A slot gets no second machine within 30 s of its first one.
    let fast = run(&[(FaultKind::Update, "40s")]);
    let (sent_at, size) = lease_after(&fast, Timestamp::ZERO);
    assert_eq!(size, WORKERS as usize, "the creation has raised the pace");

    let later = run(&[(FaultKind::Update, "6min")]);
    assert!(lease_after(&later, Timestamp::ZERO).1 <= usual);

    let throttle = format!(
        "{}ms+5s",
        (sent_at - fast.ready_at.expect("a time")).as_millis()
    );
    let limited = run(&[(FaultKind::Update, "40s"), (FaultKind::Throttle, &throttle)]);
    let unsent = limited
        .lines
        .iter()
        .find(|line| line.at > sent_at && line.what.contains("not sent"));
    assert!(
        unsent.is_some_and(|line| line.at < sent_at + Duration::from_secs(1)),
        "the first refusal ends the lease"
    );
    assert!(lease_after(&limited, sent_at).1 <= usual);
}
