//! Groups with a range, under failures, updates and loads. Each node has 4 GiB.

use std::time::Duration;

use kit_graph::{Properties, Value};
use kit_model::{Policy, Resources, START_FIRST, ServiceMode};
use kit_simulator::{Fault, Run, SimulatedCluster, Simulator, StackService};

use crate::clusters::{Shapes as _, service};

fn range(min: u32, max: u32) -> SimulatedCluster {
    SimulatedCluster::of_size(3, 1)
        .and_then(|cluster| cluster.with_waves(1, 1)?.with_range(min, max))
        .expect("a cluster")
}

fn reserving(name: &str, replicas: u32, mebibytes: u64) -> StackService {
    let mode = ServiceMode::Replicated(replicas);
    let mut service = service(name, mode, &["node.role==worker"]);
    service.listed.reserved = Resources::new(0, mebibytes << 20);
    service
}

/// Runs faults such as `load 1min+2min`, and asserts that no invariant breaks.
fn run(cluster: SimulatedCluster, stack: &[StackService], faults: &[&str]) -> Run {
    let faults = Vec::from_iter(faults.iter().map(|text| {
        let (kind, argument) = text.split_once(' ').expect("two words");
        Fault::parse(kind.parse().expect("a kind"), argument).expect("a fault")
    }));
    let cluster = cluster
        .with_stack(stack)
        .with_node_size(Resources::new(2, 4 << 30));
    let run = Simulator::new(cluster, Policy::default()).run(0, &faults, Duration::ZERO, true);
    assert_eq!(run.violation, None);
    run
}

fn lines_with(run: &Run, text: &str) -> usize {
    run.lines
        .iter()
        .filter(|line| line.what.contains(text))
        .count()
}

#[test]
fn group_grows_while_its_repairs_are_on_hold() {
    let faults = ["cut workers.1@10s+15min", "cut workers.2@10s+15min"];
    let run = run(range(2, 10), &[reserving("web", 4, 3072)], &faults);
    assert_eq!(lines_with(&run, " to 6"), 1);
}

#[test]
fn group_grows_with_the_former_image_while_its_update_waits() {
    let mut graph = range(2, 10).graph().clone();
    let days = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
    let window = Properties::from_iter([
        ("days".to_owned(), Value::List(days.map(Value::from).into())),
        ("length".to_owned(), "2h".into()),
        ("time_zone".to_owned(), "UTC".into()),
        ("start".to_owned(), "01:00".into()),
        ("updates".to_owned(), Value::Bool(true)),
    ]);
    let workers = graph.groups.last_mut().expect("the workers");
    workers
        .role
        .properties
        .insert("maintenance".to_owned(), Value::Map(window));
    let cluster = SimulatedCluster::new(graph.sealed()).expect("a cluster");
    let mut web = reserving("web", 4, 1500);
    web.fails_on_new_machines = true;
    run(
        cluster,
        &[web],
        &["update 10s", "load 10min+15min", "rollback 26min"],
    );
}

#[test]
fn node_leaves_once_while_several_of_its_tasks_move() {
    for parallelism in [1, 2, 0] {
        let mut api = reserving("api", 3, 700);
        api.listed.order_label = Some(START_FIRST.to_owned());
        api.parallelism = parallelism;
        let run = run(range(1, 10), &[api, reserving("worker", 2, 2500)], &[]);
        assert_eq!(run.totals.machines, 3 + 2, "parallelism {parallelism}");
    }
}

#[test]
fn update_waits_for_a_load_at_the_maximum_and_needs_no_operator() {
    for start in (20..=120).step_by(10) {
        let load = format!("load {start}s+15min");
        let run = run(
            range(2, 5),
            &[reserving("web", 4, 1500)],
            &["update 10s", &load],
        );
        assert_eq!(lines_with(&run, "resumes"), 0, "{load}");
    }
}

#[test]
fn periodic_load_removes_its_node_only_once_in_vain() {
    let loads = [1, 11, 21, 31].map(|minute| format!("load {minute}min+2min"));
    let loads = loads.each_ref().map(String::as_str);
    let run = run(range(2, 6), &[reserving("web", 2, 1500)], &loads);
    assert_eq!(lines_with(&run, "count changed from 2 to 3"), 2);
    assert!(lines_with(&run, "soon after its last removal") > 0);
}

#[test]
fn overdue_wait_for_room_is_logged_as_needing_an_operator() {
    let run = run(
        range(2, 2),
        &[reserving("web", 4, 1500)],
        &["update 10s", "load 20s+20min"],
    );
    let mut lines = run.lines.iter();
    assert!(lines.any(|line| line.kind == "action-required" && line.what.contains("have room")));
}
