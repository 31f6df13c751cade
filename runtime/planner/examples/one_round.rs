//! Measures one round of the planner with ten tasks on each worker:
//! `cargo run --release -p kit-planner --example one_round WORKERS PHASE SERVICES [ROUNDS]`.
//!
//! - PHASE is `idle`, `autoscale` for an idle group with a range, or a step of the second of four
//!   waves: `begin`, `surge`, `drain`, `drained` or `terminate`.
//! - SERVICES is `large` for ten services, or `small` for services with ten tasks each.
//!
//! It prints the mean CPU time of a round in µs, the peak memory in KiB, the CPU time of a
//! [`linear_pass`] in µs, and then the plan.
//! `cargo bench --bench figures -- ratio` compares two sizes.
#![allow(
    clippy::print_stdout,
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a program, not part of the crate"
)]

#[path = "../tests/cluster/mod.rs"]
mod cluster;

use std::collections::HashMap;
use std::net::Ipv4Addr;

use cluster::TestCluster;
use kit_model::{
    Address, Availability, ContentHash, ImageKey, MachineState, NodeId, PublishedPort, Resources,
    ServiceMode, SwarmService, Task, TaskState, TrafficReport,
};

const TASKS_PER_NODE: usize = 10;
const SMALL_REPLICAS: usize = 10;

/// Number of services with a published port.
const PORTS: u16 = 3;

fn main() {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [workers, phase, services, rounds @ ..] = &arguments[..] else {
        panic!("expected WORKERS PHASE SERVICES [ROUNDS]");
    };
    let rounds = rounds.first().map_or(1, |it| it.parse().expect("a number"));
    let mut cluster = cluster_in(phase, workers.parse().expect("a number of workers"));
    scatter_ids(&mut cluster);
    add_services(&mut cluster, phase, services == "large");
    add_reports(&mut cluster);
    // Long enough to trust the node states after an election.
    cluster.observations = vec![0, 60];
    let (mut timers, inventory, now) = cluster.observe();
    let specs: kit_planner::Specs = cluster.specs.values().cloned().collect();
    let TestCluster {
        state, policy, me, ..
    } = &cluster;
    let spec = cluster.specs[state.revision.as_str()].scaled(state);

    let before = cpu_nanos();
    let mut plan = kit_model::Plan::default();
    for _ in 0..rounds {
        let swarm = kit_planner::identify_nodes(&cluster.swarm, &inventory);
        timers.observe(&spec, &inventory, &swarm, state, now, policy);
        plan = kit_planner::plan(&specs, &inventory, &swarm, state, &timers, policy, me, now);
    }
    let micros = (cpu_nanos() - before) / rounds / 1000;
    let (peak, before) = (number_in("status", "VmHWM:"), cpu_nanos());
    for _ in 0..rounds {
        std::hint::black_box(linear_pass(&cluster.swarm));
    }
    println!("{micros} {peak} {}", (cpu_nanos() - before) / rounds / 1000);
    print!("{}", cluster::render(&cluster, &plan));
}

/// Counts the tasks of each node in a hash table. Its work is exactly linear, so its growth beyond
/// that is the cost of data that no longer fits into the processor's caches.
fn linear_pass(swarm: &kit_model::SwarmView) -> HashMap<&NodeId, u32> {
    let mut counts = HashMap::from_iter(swarm.nodes.iter().map(|node| (&node.id, 0)));
    for node in swarm
        .workload
        .services()
        .iter()
        .flat_map(SwarmService::task_nodes)
    {
        *counts.entry(node).or_default() += 1;
    }
    counts
}

fn cluster_in(phase: &str, workers: u32) -> TestCluster {
    let (mut cluster, quarter) = (TestCluster::new(), workers / 4);
    let is_update = !matches!(phase, "idle" | "autoscale");
    if phase == "autoscale" {
        cluster.apply(&format!("revision A managers 3 workers 1..={workers}"));
        cluster
            .state
            .scaling
            .entry("workers".into())
            .or_default()
            .count = workers;
    } else {
        cluster.apply(&format!("revision A managers 3 workers {workers}"));
    }
    cluster.apply("healthy managers.m1 managers.m2 managers.m3");
    if is_update {
        cluster.apply(&format!(
            "revision B managers 3 workers {workers} image new same-managers surge {quarter}"
        ));
        cluster.apply("state revision B");
        cluster.apply("good managers B");
    }
    for slot in 1..=workers {
        let image = if is_update && slot <= quarter {
            "new"
        } else {
            "old"
        };
        cluster.add_healthy(&Address::of_slot("workers", slot), image);
    }
    if is_update && phase != "begin" {
        add_wave(&mut cluster, phase, quarter + 1, 2 * quarter);
    }
    cluster
}

/// Adds a wave whose successors are ready.
fn add_wave(cluster: &mut TestCluster, phase: &str, first: u32, last: u32) {
    let stored = phase.trim_end_matches("ed");
    cluster.apply(&format!(
        "wave workers {first}-{last} at {stored} revision B hashed"
    ));
    for slot in first..=last {
        cluster.apply(&format!(
            "also machine i-{slot} workers.{slot} gen 4 image new"
        ));
        cluster.apply(&format!("also node n-{slot} workers.{slot} gen 4"));
        // The managers come first.
        let former = slot as usize + 2;
        if matches!(phase, "drained" | "terminate") {
            cluster.swarm.nodes[former].availability = Availability::Drain;
        }
        if phase == "terminate" && slot % 2 == 0 {
            cluster.inventory.machines[former].state = MachineState::Terminated;
        }
    }
}

/// Gives the workers IP addresses, and the nodes IDs that say nothing about their slots, as Docker's.
fn scatter_ids(cluster: &mut TestCluster) {
    let pairs = cluster
        .inventory
        .machines
        .iter_mut()
        .zip(&mut cluster.swarm.nodes);
    for (ip, (machine, node)) in (0x0A01_0000..).zip(pairs) {
        node.ip = Some(*machine.ip.get_or_insert(Ipv4Addr::from_bits(ip).into()));
        node.id = ContentHash::of(&[node.id.as_bytes()]).as_str()[..25].into();
        node.resources = Resources::new(16, 32 << 30);
    }
    cluster
        .swarm
        .nodes
        .sort_by(|one, other| one.id.cmp(&other.id));
}

fn add_services(cluster: &mut TestCluster, phase: &str, are_large: bool) {
    // Successors are empty until the drain.
    let has_moved = matches!(phase, "drained" | "terminate");
    let mut nodes = Vec::from_iter(cluster.swarm.nodes.iter().filter(|node| {
        !node.may_vote()
            && node.availability == Availability::Active
            && (has_moved || node.generation.is_some_and(|it| it.0 == 0))
    }));
    nodes.sort_by_key(|node| node.address.as_ref().and_then(Address::slot));
    let replicas = if are_large {
        nodes.len()
    } else {
        SMALL_REPLICAS
    };
    let service = |number: usize| {
        let mode = ServiceMode::Replicated(replicas as u32);
        let mut service = SwarmService::new(format!("app_{number:05}"), mode);
        service.image = format!("{}:1", service.name);
        service.reserved = Resources::new(1, 1 << 30);
        // A wave takes up to three of ten tasks.
        service.budget_label = Some("30%".to_owned());
        service.tasks.extend((0..replicas).map(|index| {
            let node = nodes[(number + index * nodes.len() / replicas) % nodes.len()];
            Task {
                // Docker's answer has a copy of the ID for each task.
                node: Some(NodeId::from(node.id.as_str())),
                state: TaskState::Running,
                error: None,
                reserved: service.reserved,
            }
        }));
        service
    };
    let mut services = Vec::from_iter((0..nodes.len() * TASKS_PER_NODE / replicas).map(service));
    for (number, service) in (1..=PORTS).zip(&mut services) {
        service.ports.push(PublishedPort {
            number,
            protocol: "tcp".to_owned(),
            is_ingress: true,
        });
    }
    cluster.swarm.set_services(services.into());
}

/// Lets each node report that its ports answer, and that it has the images of its own tasks.
fn add_reports(cluster: &mut TestCluster) {
    let swarm = &mut cluster.swarm;
    for node in &swarm.nodes {
        let report = TrafficReport {
            generation: node.generation.unwrap_or_default(),
            serves: true,
            is_withdrawn: false,
            failed_probe: None,
            runs_keepalived: false,
            uses_legacy_vrrp: Some(false),
            ports: (1..=PORTS).map(|port| (port, true)).collect(),
        };
        swarm.traffic.insert(node.id.clone(), report);
        swarm.images.entry(node.id.clone()).or_default();
    }
    for service in swarm.workload.services() {
        let image = ImageKey::of(&service.image);
        for node in service.task_nodes() {
            swarm
                .images
                .entry(node.clone())
                .or_default()
                .present
                .insert(image.clone());
        }
    }
}

fn cpu_nanos() -> u64 {
    // The kernel updates this number when it schedules.
    std::thread::yield_now();
    number_in("schedstat", "")
}

/// Returns the first number after `label` in a file about this process.
fn number_in(file: &str, label: &str) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/self/{file}")).expect("Linux");
    let word = text
        .split_once(label)
        .and_then(|(_, rest)| rest.split_whitespace().next());
    word.and_then(|it| it.parse().ok()).expect("a number")
}
