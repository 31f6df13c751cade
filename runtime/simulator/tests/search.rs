//! Tests of the search that tries each fault at each commit and request.

use std::time::Duration;

use itertools::Itertools as _;
use kit_model::Policy;
use kit_simulator::{FAULTS, Fault, FaultKind, SearchNode, SimulatedCluster, Simulator};

use crate::clusters::Shapes as _;

/// Number of pairs of faults that are tried for each operation, after all single ones.
const PAIRS: usize = 1_000;

#[test]
fn search_crashes_the_leader_at_each_request_of_a_repair() {
    let cluster = SimulatedCluster::of_size(3, 0).expect("a cluster");
    let simulator = Simulator::new(cluster.clone(), Policy::default());
    let kill = Fault::parse(FaultKind::Kill, "managers.m2@10s").expect("a fault");
    let (repair, _) = SearchNode::run(&simulator, vec![kill]);
    let mut interrupted = Vec::new();
    for fault in repair.next_faults(&cluster, &[FaultKind::CrashOnSend].into()) {
        let run = simulator.run(0, &repair.with(fault), Duration::ZERO, true);
        assert_eq!(run.violation, None);
        let crash = run
            .lines
            .iter()
            .position(|line| line.kind == "crash")
            .unwrap_or(0);
        let step = run.lines[..crash].iter().rfind(|line| line.kind == "step");
        interrupted.extend(step.and_then(|line| Some(line.what.split_once(':')?.0.to_owned())));
    }
    interrupted.dedup();
    assert_eq!(
        interrupted,
        ["force-detach volume", "create machine", "attach volume"]
    );
}

#[test]
#[ignore = "takes minutes, even with --release"]
fn no_fault_at_any_step_breaks_an_invariant() {
    let cluster = SimulatedCluster::of_size(3, 2).expect("a cluster");
    let simulator = Simulator::new(cluster.clone(), Policy::default());
    let kinds = FAULTS.iter().map(|info| info.kind).collect();
    let mut broken = Vec::new();
    for (name, events) in cluster.search_scenarios() {
        let mut run = |faults: Vec<Fault>| {
            let (node, run) = SearchNode::run(&simulator, faults);
            let flags = run.faults.iter().join(" ");
            broken.extend(
                run.violation
                    .map(|violation| format!("{name}: {flags}: {violation}")),
            );
            node
        };
        let root = run(events);
        let faults = root.next_faults(&cluster, &kinds);
        let singles = faults.map(|fault| run(root.with(fault))).collect_vec();
        assert!(!singles.is_empty(), "{name} has no step");
        let pairs = || {
            singles.iter().flat_map(|node| {
                node.next_faults(&cluster, &kinds)
                    .map(move |fault| (node, fault))
            })
        };
        for (node, fault) in pairs().step_by(pairs().count() / PAIRS + 1) {
            run(node.with(fault));
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}
