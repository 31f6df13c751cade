//! A new cluster boots all its machines at once, also if its command is killed or runs twice.

use std::time::Duration;

use itertools::Itertools as _;
use kit_model::Policy;
use kit_simulator::{Fault, FaultKind, SearchNode, SimulatedCluster, Simulator, TimelineActor};

use crate::clusters::Shapes as _;

/// Returns clusters of five machines.
fn simulators() -> [Simulator; 4] {
    let of_size = |workers| SimulatedCluster::of_size(3, workers).expect("a cluster");
    [
        of_size(2),
        of_size(2).without_tokens(),
        of_size(0).with_databases(2).expect("a cluster"),
        SimulatedCluster::of_hosts(3, 2).expect("a cluster"),
    ]
    .map(|cluster| Simulator::new(cluster, Policy::default()))
}

#[test]
fn slow_boot_delays_a_new_cluster_once() {
    let slow = [Fault::parse(FaultKind::SlowStart, "boot+0s+4min").expect("a fault")];
    for simulator in simulators() {
        let run = simulator.run(0, &slow, Duration::ZERO, true);
        assert_eq!(run.violation, None);
        let of_leader = run
            .lines
            .iter()
            .filter(|line| line.kind == "step" && line.who != TimelineActor::Operator);
        let creations = of_leader.filter(|line| {
            line.what.ends_with("none exists") || line.what.ends_with("new in the cluster")
        });
        assert_eq!(creations.count(), 0);
        assert!(run.ready_at.expect("a time").since_epoch() < Duration::from_mins(6));
    }
}

#[test]
fn killed_or_doubled_apply_creates_each_machine_once() {
    let kinds = [
        FaultKind::KillApply,
        FaultKind::SecondApply,
        FaultKind::OtherApply,
    ]
    .into();
    for simulator in simulators() {
        let (root, faultless) = SearchNode::run(&simulator, Vec::new());
        let mut faults = root.next_faults(simulator.cluster(), &kinds).collect_vec();
        // In this time, the leader takes over.
        let kills = faults
            .iter()
            .filter(|fault| fault.kind == FaultKind::KillApply);
        let long = kills
            .map(|fault| Fault {
                duration: Duration::from_mins(20),
                ..fault.clone()
            })
            .collect_vec();
        assert!(long.len() >= 8);
        faults.extend(long);
        for fault in faults {
            let (_, run) = SearchNode::run(&simulator, root.with(fault.clone()));
            assert_eq!(run.violation, None, "{fault}");
            assert_eq!(
                (run.totals.created, run.totals.machines, run.totals.voters),
                (faultless.totals.created, 5, 3),
                "{fault}"
            );
        }
    }
}

#[test]
fn machine_may_fail_at_each_step_of_the_creation() {
    let kinds = [FaultKind::Kill, FaultKind::Stop].into();
    for simulator in simulators() {
        let (root, _) = SearchNode::run(&simulator, Vec::new());
        for fault in root.next_faults(simulator.cluster(), &kinds) {
            let (_, run) = SearchNode::run(&simulator, root.with(fault.clone()));
            assert_eq!((run.violation, run.totals.machines), (None, 5), "{fault}");
        }
    }
}
