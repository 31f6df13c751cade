//! Schedules that broke an invariant in the past.

use std::cell::{LazyCell, OnceCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::Policy;
use kit_simulator::{Fault, FaultKind, SimulatedCluster, Simulator};

use crate::clusters::{Shapes as _, shape_of};
use crate::drawn::{cluster_with_label, drawn_cluster};

/// Lines with managers, workers, members of an ensemble, seed, and faults. Without the first
/// three, the seed selects the cluster. `--no-tokens`, `--dense`, `--combinations` or `--autoscale`
/// at the start is that flag of `explore`, and `--mesh` is `--mesh --combinations`.
const SCHEDULES: &str = include_str!("regressions/schedules.txt");

fn shapes_without_tokens() -> Vec<SimulatedCluster> {
    let mut shapes = SimulatedCluster::shapes().expect("the clusters");
    shapes.retain(|cluster| !cluster.has_hosts());
    shapes.into_iter().map(|it| it.without_tokens()).collect()
}

/// Returns simulators that create their cluster on first use, and only once.
fn simulators(
    clusters: Vec<SimulatedCluster>,
    create: fn(SimulatedCluster) -> Simulator,
) -> Vec<LazyCell<Simulator, impl FnOnce() -> Simulator>> {
    let simulator = |cluster| LazyCell::new(move || create(cluster));
    clusters.into_iter().map(simulator).collect()
}

fn in_one_boot(cluster: SimulatedCluster) -> Simulator {
    Simulator::new(cluster, Policy::default())
}

#[test]
fn fixed_schedules_break_nothing() {
    let (earlier, later) = SCHEDULES.split_once("[one boot]").expect("two sections");
    check_schedules(earlier, |cluster| {
        Simulator::new(cluster.in_two_boots(), Policy::default())
    });
    check_schedules(later, in_one_boot);
}

fn check_schedules(schedules: &str, create: fn(SimulatedCluster) -> Simulator) {
    let simulators = |clusters| simulators(clusters, create);
    let shapes = simulators(SimulatedCluster::shapes().expect("the clusters"));
    let shapes_without_tokens = simulators(shapes_without_tokens());
    let combinations = simulators(SimulatedCluster::combinations().expect("the clusters"));
    let autoscaled = simulators(SimulatedCluster::autoscaled().expect("the clusters"));
    let with_mesh = SimulatedCluster::combinations().expect("the clusters");
    let with_mesh = simulators(SimulatedCluster::all_with_mesh(&with_mesh).expect("the clusters"));
    let mut by_size = BTreeMap::new();
    let mut broken = Vec::new();
    for line in schedules
        .lines()
        .filter(|line| !line.trim().is_empty() && !line.starts_with('#'))
    {
        let (rest, shapes) = match line.strip_prefix("--no-tokens") {
            Some(rest) => (rest, &shapes_without_tokens),
            None if let Some(rest) = line.strip_prefix("--autoscale") => (rest, &autoscaled),
            None if let Some(rest) = line.strip_prefix("--mesh") => (rest, &with_mesh),
            None => line
                .strip_prefix("--combinations")
                .map_or((line, &shapes), |rest| (rest, &combinations)),
        };
        let moves = rest.strip_prefix("--moves");
        let (dense, drawn) = (rest.strip_prefix("--dense").or(moves), OnceCell::new());
        let words: Vec<&str> = dense.unwrap_or(rest).split_whitespace().collect();
        let numbers: Vec<u32> = words.iter().map_while(|word| word.parse().ok()).collect();
        let faults: Vec<Fault> = words[numbers.len()..]
            .chunks(2)
            .map(|pair| {
                let kind = pair[0].trim_start_matches("--").parse().expect(line);
                Fault::parse(kind, pair[1]).expect(line)
            })
            .collect();
        let (simulator, seed) = match numbers[..] {
            [seed] if dense.is_some() => {
                let draw = if moves.is_some() {
                    cluster_with_label
                } else {
                    drawn_cluster
                };
                let cluster = draw(seed.into()).expect(line);
                (drawn.get_or_init(|| create(cluster)), seed)
            }
            [seed] => (&**shape_of(seed.into(), shapes).expect(line), seed),
            [managers, workers, members, seed] => {
                let of_size = || {
                    let mut cluster = SimulatedCluster::of_size(managers, workers).expect(line);
                    if members > 0 {
                        cluster = cluster.with_service(members).expect(line);
                    }
                    create(cluster)
                };
                let known = by_size.entry((managers, workers, members));
                (&*known.or_insert_with(of_size), seed)
            }
            _ => panic!("expected one or four numbers: {line}"),
        };
        let run = simulator.run(seed.into(), &faults, Duration::ZERO, false);
        broken.extend(
            run.violation
                .map(|violation| format!("{line}\n  {violation}")),
        );
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

/// Regression: with delayed listings, a commit created a second machine for a slot.
#[test]
fn unlisted_creation_is_not_repeated() {
    let mut graph = SimulatedCluster::of_size(3, 6)
        .expect("a cluster")
        .graph()
        .clone();
    let lag = kit_graph::Value::String("20s".to_owned());
    graph
        .cluster
        .provider
        .properties
        .insert("listing_lag".to_owned(), lag);
    graph.hash = graph.content_hash();
    let simulator = Simulator::new(
        SimulatedCluster::new(graph)
            .expect("a cluster")
            .in_two_boots(),
        Policy::default(),
    );
    let fault = |kind, text: &str| Fault::parse(kind, text).expect("a fault");
    for seed in [3, 7] {
        for update in (436..=460).step_by(2) {
            let faults = [
                fault(FaultKind::Lag, "355s+3min"),
                fault(FaultKind::Kill, "workers.3@6min"),
                fault(FaultKind::Kill, "workers.4@6min"),
                fault(FaultKind::Update, &format!("{update}s")),
            ];
            let run = simulator.run(seed, &faults, Duration::ZERO, false);
            assert_eq!(run.violation, None, "seed {seed}, --update {update}s");
        }
    }
}

#[test]
fn cloud_without_tokens_breaks_nothing() {
    let shapes = simulators(shapes_without_tokens(), in_one_boot);
    let kinds = kit_simulator::FAULTS.iter().map(|info| info.kind).collect();
    for seed in 1..=200 {
        let simulator = shape_of(seed, &shapes).expect("a cluster");
        let run = simulator.run(
            seed,
            &simulator.schedule(seed, &kinds),
            Duration::ZERO,
            false,
        );
        assert_eq!(run.violation, None, "seed {seed}");
    }
}

#[test]
fn same_seed_gives_the_same_run() {
    let simulator = Simulator::new(
        SimulatedCluster::of_size(3, 2).expect("a cluster"),
        Policy::default(),
    );
    let kinds = kit_simulator::FAULTS.iter().map(|info| info.kind).collect();
    for seed in 1..20 {
        let faults = simulator.schedule(seed, &kinds);
        assert_eq!(
            simulator.run(seed, &faults, Duration::ZERO, true),
            simulator.run(seed, &faults, Duration::ZERO, true),
            "seed {seed}"
        );
    }
}

#[test]
fn first_hundred_seeds_break_nothing() {
    let kinds = kit_simulator::FAULTS.iter().map(|info| info.kind).collect();
    let cluster =
        |managers, workers| SimulatedCluster::of_size(managers, workers).expect("a cluster");
    let with_service = cluster(3, 0).with_service(5).expect("a cluster");
    let hosts = SimulatedCluster::of_hosts(3, 2).expect("a cluster");
    let shapes = [cluster(3, 1), cluster(5, 2), with_service, hosts]
        .map(|it| Simulator::new(it, Policy::default()));
    for seed in 1..=100_usize {
        let (simulator, seed) = (&shapes[seed % shapes.len()], seed as u64);
        let run = simulator.run(
            seed,
            &simulator.schedule(seed, &kinds),
            Duration::ZERO,
            false,
        );
        let flags: Vec<String> = run.faults.iter().map(ToString::to_string).collect();
        assert_eq!(run.violation, None, "seed {seed}: {}", flags.join(" "));
    }
}

#[test]
fn retry_of_a_refused_request_is_not_reported_as_resolved() {
    let cluster = SimulatedCluster::of_size(3, 1).expect("a cluster");
    let fault = |kind, text: &str| Fault::parse(kind, text).expect("a fault");
    let faults = [
        fault(FaultKind::Capacity, "10s+10min"),
        fault(FaultKind::Kill, "workers.1@20s"),
    ];
    let run = Simulator::new(cluster, Policy::default()).run(0, &faults, Duration::ZERO, true);
    let resolved = run.lines.iter().filter(|line| line.kind == "resolved");
    let times = Vec::from_iter(resolved.map(|line| line.at.since_epoch().as_secs()));
    assert!(!times.iter().any(|at| (120..600).contains(at)), "{times:?}");
    assert!(times.iter().any(|at| *at >= 600), "{times:?}");
}

/// Returns the timeline of the ten minutes in which an update finds no capacity.
fn update_without_capacity(cluster: SimulatedCluster) -> String {
    let fault = |kind, text: &str| Fault::parse(kind, text).expect("a fault");
    let faults = [
        fault(FaultKind::Capacity, "5s+10min"),
        fault(FaultKind::Update, "10s"),
    ];
    let run = Simulator::new(cluster, Policy::default()).run(0, &faults, Duration::ZERO, true);
    assert_eq!(run.violation, None);
    let lines = run
        .lines
        .iter()
        .filter(|line| line.at.since_epoch().as_secs() < 600);
    lines.map(|line| format!("{line:?}\n")).collect()
}

#[test]
fn update_without_capacity_keeps_all_machines_if_they_can_be_reserved() {
    let cluster = SimulatedCluster::of_size(3, 2).expect("a cluster");
    let timeline = update_without_capacity(cluster.without_tokens());
    assert!(
        timeline.contains("the old one stays") && !timeline.contains("terminate machine"),
        "{timeline}"
    );
}

#[test]
fn update_without_capacity_stops_at_the_first_manager_and_keeps_the_workers() {
    let timeline = update_without_capacity(SimulatedCluster::of_size(3, 2).expect("a cluster"));
    assert!(timeline.contains("update stopped"), "{timeline}");
    let mut terminations = timeline
        .lines()
        .filter(|line| line.contains("terminate machine"));
    assert!(
        terminations.all(|line| line.contains("managers.m2")),
        "{timeline}"
    );
}

#[test]
fn harmless_fault_does_not_end_the_run_before_another_at_the_same_time() {
    let cluster = SimulatedCluster::of_size(3, 1).expect("a cluster");
    let fault = |kind| Fault::parse(kind, "leader@10s").expect("a fault");
    let faults = [fault(FaultKind::Promote), fault(FaultKind::Kill)];
    let run = Simulator::new(cluster, Policy::default()).run(0, &faults, Duration::ZERO, true);
    assert!(run.lines.iter().any(|line| line.kind == "kill"));
}

/// Runs three managers and two workers on hosts with one schedule, and returns the timeline.
fn on_hosts(faults: &[(FaultKind, &str)]) -> Vec<String> {
    let simulator = Simulator::new(
        SimulatedCluster::of_hosts(3, 2).expect("a cluster"),
        Policy::default(),
    );
    let faults: Vec<Fault> = faults
        .iter()
        .map(|(kind, text)| Fault::parse(*kind, text).expect("a fault"))
        .collect();
    let run = simulator.run(0, &faults, Duration::ZERO, true);
    assert_eq!(run.violation, None);
    run.lines
        .into_iter()
        .map(|line| format!("{} {}: {}", line.who, line.kind, line.what))
        .collect()
}

/// The leader dies after it has stopped Docker on the first manager of an update, and before it
/// sets that host up again.
#[test]
fn controller_starts_the_manager_that_an_update_had_stopped() {
    let lines = on_hosts(&[
        (FaultKind::CrashOnSend, "leader@59s"),
        (FaultKind::Update, "60s"),
        (FaultKind::Stop, "leader@63s"),
    ]);
    assert!(
        lines
            .iter()
            .any(|line| line.starts_with("managers.m3 step: set up host")),
        "{lines:#?}"
    );
    assert!(
        !lines
            .iter()
            .any(|line| line.starts_with("operator recover")),
        "{lines:#?}"
    );
}

#[test]
fn person_recovers_hosts_when_the_status_asks() {
    let lines = on_hosts(&[
        (FaultKind::Kill, "managers.m1@60s"),
        (FaultKind::Kill, "managers.m2@60s"),
    ]);
    assert!(
        lines
            .iter()
            .any(|line| line.contains("reaches the hosts of 1 of 3 managers")),
        "{lines:#?}"
    );
}

#[test]
fn controllers_on_hosts_do_not_speak_of_machines_and_volumes() {
    let faults = [
        (FaultKind::Update, "10s"),
        (FaultKind::FailDocker, "workers.w2@5min+15min"),
        (FaultKind::Resize, "20min"),
    ];
    for line in on_hosts(&faults)
        .iter()
        .filter(|line| line.starts_with("managers."))
    {
        assert!(
            !["machine", "volume", "terminat"]
                .iter()
                .any(|word| line.contains(word)),
            "{line}"
        );
    }
}

/// Returns a cluster of three managers with this number of groups of workers.
fn with_groups(groups: u32, workers: u32) -> Simulator {
    let mut graph = SimulatedCluster::of_size(3, workers)
        .expect("a cluster")
        .graph()
        .clone();
    let group = graph.groups.pop().expect("the workers");
    graph.groups.extend((1..=groups).map(|n| kit_graph::Group {
        name: format!("tenant.t{n}.workers"),
        ..group.clone()
    }));
    Simulator::new(
        SimulatedCluster::new(graph.sealed()).expect("a cluster"),
        Policy::default(),
    )
}

#[test]
fn cluster_with_many_groups_converges() {
    let run = with_groups(150, 1).run(0, &[], Duration::ZERO, false);
    assert_eq!(run.violation, None);
}

#[test]
fn manager_is_replaced_while_all_workers_fail() {
    let fault = |kind, text: &str| Fault::parse(kind, text).expect("a fault");
    let faults = [
        fault(FaultKind::FailWorkers, "30s+10min"),
        fault(FaultKind::Kill, "managers.m2@7min"),
    ];
    let run = with_groups(4, 24).run(0, &faults, Duration::ZERO, false);
    assert_eq!(run.violation, None);
    let manager = run
        .recoveries
        .iter()
        .find(|it| it.address.as_str() == "managers.m2")
        .expect("its recovery");
    assert!(
        manager
            .healthy_at
            .is_some_and(|healthy_at| healthy_at < manager.faulted_at + Duration::from_mins(1)),
        "{manager:?}"
    );
}

#[test]
fn managers_without_tasks_converge() {
    let mut graph = SimulatedCluster::of_size(3, 2)
        .expect("a cluster")
        .graph()
        .clone();
    graph.groups[0]
        .role
        .properties
        .insert("tasks".to_owned(), kit_graph::Value::Bool(false));
    let simulator = Simulator::new(
        SimulatedCluster::new(graph.sealed()).expect("a cluster"),
        Policy::default(),
    );
    let update = Fault::parse(FaultKind::Update, "10s").expect("a fault");
    assert_eq!(
        simulator.run(1, &[update], Duration::ZERO, false).violation,
        None
    );
}

#[test]
fn promoted_worker_keeps_its_node_when_it_is_replaced() {
    let cluster = SimulatedCluster::of_hosts(3, 1).expect("a cluster");
    let faults = [
        (FaultKind::Promote, "workers.w1@1min"),
        (FaultKind::Replace, "workers.w1@2min"),
    ];
    let faults = faults.map(|(kind, text)| Fault::parse(kind, text).expect("a fault"));
    let run = Simulator::new(cluster, Policy::default()).run(0, &faults, Duration::ZERO, false);
    assert_eq!(run.violation, None);
}

#[test]
fn time_to_converge_counts_from_the_opening_of_a_window() {
    let mut graph = SimulatedCluster::of_size(3, 0)
        .expect("a cluster")
        .graph()
        .clone();
    let window = serde_json::json!({
        "days": ["thu"], "start": "01:00", "length": "2h", "time_zone": "UTC", "updates": true,
    });
    let window = serde_json::from_value(window).expect("a value");
    graph.groups[0]
        .role
        .properties
        .insert("maintenance".to_owned(), window);
    let cluster = SimulatedCluster::new(graph.sealed()).expect("a cluster");
    let update = Fault::parse(FaultKind::Update, "1s").expect("a fault");
    let run = Simulator::new(cluster, Policy::default()).run(0, &[update], Duration::ZERO, false);
    assert_eq!(run.violation, None);
    assert!(run.converged_at - run.faults_over_at > Duration::from_hours(1));
}

#[test]
fn timeline_says_that_a_command_has_no_effect() {
    let cluster = SimulatedCluster::of_size(3, 1).expect("a cluster");
    let faults = [
        (FaultKind::PauseMember, "workers.1@1s"),
        (FaultKind::Rollback, "2s"),
    ];
    let faults = faults.map(|(kind, text)| Fault::parse(kind, text).expect("a fault"));
    let run = Simulator::new(cluster, Policy::default()).run(0, &faults, Duration::ZERO, true);
    let says = |text| run.lines.iter().any(|line| line.what.contains(text));
    assert!(says("only a named member can be paused") && !says("pauses the member"));
    assert!(says("Kit refuses the command"));
}

#[test]
fn timeline_of_hosts_names_no_image() {
    let cluster = SimulatedCluster::of_hosts(3, 1).expect("a cluster");
    let faults = [Fault::parse(FaultKind::Update, "1s").expect("a fault")];
    let run = Simulator::new(cluster, Policy::default()).run(0, &faults, Duration::ZERO, true);
    let says = |text| run.lines.iter().any(|line| line.what.contains(text));
    assert!(says("commits another setup") && !says("image"));
}

#[test]
fn demoted_manager_that_waits_for_its_removal_asks_for_no_recovery() {
    let cluster = SimulatedCluster::of_size(5, 0).expect("a cluster");
    let faults = [(FaultKind::Resize, "10s"), (FaultKind::Pause, "35s+10min")]
        .map(|(kind, text)| Fault::parse(kind, text).expect("a fault"));
    let run = Simulator::new(cluster, Policy::default()).run(0, &faults, Duration::ZERO, true);
    let has_line = |text| run.lines.iter().any(|line| line.what.contains(text));
    assert!(has_line("is not a Swarm manager"));
    assert!(!has_line("has seen no leader"));
}

#[test]
fn timeline_of_a_large_cluster_is_complete() {
    let cluster = SimulatedCluster::of_size(3, 2_000).expect("a cluster");
    let cluster = cluster.with_waves(500, 0).expect("a cluster");
    let faults = [Fault::parse(FaultKind::Update, "10s").expect("a fault")];
    let run = Simulator::new(cluster, Policy::default()).run(0, &faults, Duration::ZERO, true);
    let removals = run
        .lines
        .iter()
        .filter(|line| line.what.starts_with("remove node"));
    let slots = BTreeSet::from_iter(removals.map(|line| &line.address));
    assert_eq!(slots.len(), 2_000);
}
