//! Updates of a Swarm with services.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::time::Duration;

use kit_model::{LocalData, Policy, Resources, ServiceMode};
use kit_simulator::{
    DataOutcome, FAULTS, Fault, FaultKind, Run, SimulatedCluster, Simulator, StackService,
};

use crate::clusters::{Shapes as _, service, shape_of};

/// Two replicas that need 40 s to start, a global service, and a database that is pinned to a
/// manager.
fn stack() -> [StackService; 3] {
    [
        StackService {
            start_time: Duration::from_secs(40),
            ..service("web", ServiceMode::Replicated(2), &[])
        },
        service("agent", ServiceMode::Global, &[]),
        service(
            "db",
            ServiceMode::Replicated(1),
            &["node.hostname == managers-m2"],
        ),
    ]
}

fn update(stack: &[StackService]) -> Run {
    let cluster = SimulatedCluster::of_size(3, 8)
        .expect("a cluster")
        .with_stack(stack);
    let faults = [Fault::parse(FaultKind::Update, "10s").expect("a fault")];
    let run = Simulator::new(cluster, Policy::default()).run(0, &faults, Duration::ZERO, true);
    assert_eq!(run.violation, None);
    run
}

#[test]
fn update_stops_only_the_pinned_service() {
    let run = update(&stack());
    let stopped = run
        .outages
        .iter()
        .filter(|outage| !outage.longest.is_zero());
    assert_eq!(
        Vec::from_iter(stopped.map(|outage| outage.service.as_str())),
        ["db"]
    );
}

#[test]
fn image_on_which_ports_are_silent_stops_the_update_and_no_service() {
    let cluster = SimulatedCluster::of_size(3, 2).and_then(|it| it.with_mesh(true));
    let faults = [Fault::parse(FaultKind::Update, "10s").expect("a fault")];
    let simulator = Simulator::new(cluster.expect("a cluster"), Policy::default());
    let run = simulator.run(0, &faults, Duration::ZERO, true);
    assert_eq!(run.violation, None);
    let stop = "failed: port 8080 answers only on other nodes";
    assert!(run.lines.iter().any(|line| line.what.contains(stop)));
    assert!(run.outages[0].longest.is_zero());
}

#[test]
fn image_on_which_tasks_fail_stops_the_update_after_one_node() {
    let [web, mut agent, _] = stack();
    agent.fails_on_new_machines = true;
    let run = update(&[web, agent]);
    let stop = run
        .lines
        .iter()
        .position(|line| line.what.contains("updates and removals stopped"))
        .expect("a stop");
    assert!(
        run.lines[stop].what.contains("service agent"),
        "{}",
        run.lines[stop].what
    );
    assert_eq!(
        run.lines[..stop]
            .iter()
            .filter(|line| line.what.starts_with("terminate machine:"))
            .filter(|line| line.kind == "step")
            .count(),
        1
    );
    assert!(
        run.outages.iter().all(|outage| outage.longest.is_zero()),
        "{:?}",
        run.outages
    );
}

#[test]
fn random_schedules_keep_the_budgets() {
    let simulator =
        |cluster: SimulatedCluster| Simulator::new(cluster.with_stack(&stack()), Policy::default());
    let simulators: Vec<Simulator> = SimulatedCluster::shapes()
        .expect("the clusters")
        .into_iter()
        .map(simulator)
        .collect();
    let kinds: BTreeSet<FaultKind> = FAULTS.iter().map(|info| info.kind).collect();
    for seed in 1..=45 {
        let simulator = shape_of(seed, &simulators).expect("a cluster");
        assert_eq!(
            simulator
                .run(
                    seed,
                    &simulator.schedule(seed, &kinds),
                    Duration::ZERO,
                    false
                )
                .violation,
            None,
            "seed {seed}"
        );
    }
}

#[test]
fn moves_and_their_rollback_create_no_machine_and_stop_no_service() {
    let cluster = SimulatedCluster::of_size(3, 8).expect("a cluster");
    let simulator = Simulator::new(cluster.with_stack(&stack()), Policy::default());
    let faults = [
        (FaultKind::Move, "10s"),
        (FaultKind::Move, "1min"),
        (FaultKind::Rollback, "2min"),
    ];
    let faults = faults.map(|(kind, at)| Fault::parse(kind, at).expect("a fault"));
    let [quiet, run] = [&[], &faults[..]].map(|it| simulator.run(0, it, Duration::ZERO, true));
    assert_eq!(run.violation, None);
    let commits = run
        .lines
        .iter()
        .filter(|line| line.what == "commits new addresses");
    assert_eq!(commits.count(), 2);
    assert_eq!(run.totals.created, quiet.totals.created);
    assert!(run.outages.iter().all(|outage| outage.longest.is_zero()));
}

#[test]
fn update_keeps_the_data_of_members_and_asks_before_it_deletes_that_of_workers() {
    let with_volume = |role: &str, replicas| {
        let (name, constraint) = (format!("{role}-{replicas}"), format!("node.role=={role}"));
        let mut service = service(&name, ServiceMode::Replicated(replicas), &[&constraint]);
        service.listed.data = vec![LocalData::Volume("data".to_owned())];
        service
    };
    let run = update(&[
        with_volume("manager", 1),
        with_volume("manager", 2),
        with_volume("manager", 4),
        with_volume("worker", 1),
    ]);
    let outcomes = Vec::from_iter(run.outages.iter().map(|outage| outage.data_outcome));
    assert_eq!(outcomes[..3], [DataOutcome::Kept; 3]);
    assert_eq!(outcomes[3], DataOutcome::NeedsConsent);
    assert_eq!(run.totals.stops, 0);
}

/// Simulates `count = 2..=10` with four replicas that fill two workers.
static FULL_WORKERS: LazyLock<Simulator> = LazyLock::new(|| {
    let mut web = service("web", ServiceMode::Replicated(4), &["node.role==worker"]);
    web.listed.reserved = Resources::new(0, 1536 << 20);
    let cluster = SimulatedCluster::of_size(3, 2).and_then(|cluster| cluster.with_range(2, 10));
    let cluster = cluster.expect("a cluster").with_stack(&[web]);
    let cluster = cluster.with_node_size(Resources::new(2, 4 << 30));
    Simulator::new(cluster, Policy::default())
});

/// Runs [`FULL_WORKERS`], and returns the changes of the count.
fn counts_of(faults: &[(FaultKind, &str)]) -> (Run, Vec<String>) {
    let faults = faults
        .iter()
        .map(|(kind, at)| Fault::parse(*kind, at).expect("a fault"));
    let faults = Vec::from_iter(faults);
    let run = FULL_WORKERS.run(0, &faults, Duration::ZERO, true);
    assert_eq!(run.violation, None);
    let lines = run.lines.iter();
    let changes = lines.filter_map(|line| line.what.strip_prefix("count changed from "));
    let changes = changes.map(str::to_owned).collect();
    (run, changes)
}

#[test]
fn load_adds_its_machines_in_one_step_and_they_go_again_whenever_the_leader_fails() {
    for at in ["15s", "22s", "30s", "2min", "12min", "915s", "16min"] {
        let leader = format!("leader@{at}");
        let (run, changes) =
            counts_of(&[(FaultKind::Load, "10s+10min"), (FaultKind::Kill, &leader)]);
        assert_eq!(
            changes,
            ["2 to 6", "6 to 5", "5 to 4", "4 to 3", "3 to 2"],
            "{at}"
        );
        assert_eq!(run.totals.machines, 3 + 2, "{at}");
        assert_eq!(run.outages[0].fewest_tasks, 4, "{at}");
    }
}

#[test]
fn failure_of_all_workers_includes_those_of_autoscaling() {
    let (run, _) = counts_of(&[
        (FaultKind::Load, "10s+10min"),
        (FaultKind::FailWorkers, "200s+1min"),
    ]);
    assert_eq!(run.outages[0].fewest_tasks, 0);
}

#[test]
fn member_takes_the_address_of_a_worker_of_a_range() {
    let (run, _) = counts_of(&[(FaultKind::Pin, "10s")]);
    assert_eq!(run.totals.machines, 3 + 2 + 1);
}

#[test]
fn repair_and_update_of_full_workers_add_no_slot() {
    let (_, changes) = counts_of(&[
        (FaultKind::Kill, "workers.1@10s"),
        (FaultKind::FailDocker, "workers.2@5min+6min"),
        (FaultKind::Update, "20min"),
    ]);
    assert_eq!(changes, [""; 0]);
}

#[test]
fn full_worker_that_stays_down_after_its_reboot_adds_a_slot() {
    let (_, changes) = counts_of(&[(FaultKind::FailDocker, "workers.2@5min+8min")]);
    assert_eq!(changes, ["2 to 3", "3 to 2"]);
}

#[test]
fn random_schedules_with_loads_end_without_waiting_tasks_or_unneeded_nodes() {
    let kinds: BTreeSet<FaultKind> = FAULTS.iter().map(|info| info.kind).collect();
    for (seed, cluster) in (1..).zip(SimulatedCluster::autoscaled().expect("the clusters")) {
        let simulator = Simulator::new(cluster, Policy::default());
        let run = simulator.run(
            seed,
            &simulator.schedule(seed, &kinds),
            Duration::ZERO,
            false,
        );
        assert_eq!(run.violation, None, "seed {seed}");
    }
}
