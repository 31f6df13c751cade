//! Readiness ports, floating IPs, load balancers, and the requests of the client.

use std::time::Duration;

use kit_model::{Policy, PublishedPort, ServiceMode};
use kit_simulator::{Fault, Run, SimulatedCluster, Simulator, StackService};

use crate::clusters::{Shapes as _, service};
use crate::drawn::{add_load_balancer, readiness};

/// Returns a cluster like one on Incus whose workers share a floating IP. They are the named
/// members of `db`, or slots that may all be unavailable together.
pub(crate) fn with_floating_ip(workers: u32, are_named: bool) -> SimulatedCluster {
    let cluster = match are_named {
        true => SimulatedCluster::of_size(3, 0).and_then(|it| it.with_databases(workers)),
        false => {
            SimulatedCluster::of_size(3, workers).and_then(|it| it.with_waves(workers.into(), 0))
        }
    };
    let mut graph = cluster.expect("a cluster").graph().clone();
    let fields = &mut graph.groups[1].role.properties;
    fields.insert("floating_ip".to_owned(), "192.0.2.1".into());
    fields.insert("readiness".to_owned(), readiness("10s"));
    SimulatedCluster::new(graph.sealed())
        .expect("a cluster")
        .without_tokens()
}

pub(crate) fn with_load_balancer(workers: u32) -> SimulatedCluster {
    let mut graph = SimulatedCluster::of_size(3, workers)
        .expect("a cluster")
        .graph()
        .clone();
    add_load_balancer(&mut graph);
    SimulatedCluster::new(graph.sealed()).expect("a cluster")
}

fn web(mode: ServiceMode, is_ingress: bool) -> [StackService; 1] {
    let mut web = service("web", mode, &["node.role==worker"]);
    web.listed.ports = vec![PublishedPort {
        number: 80,
        protocol: "tcp".to_owned(),
        is_ingress,
    }];
    [web]
}

/// Runs a schedule that must break no invariant.
fn run(cluster: SimulatedCluster, flags: &str) -> Run {
    let faults = Vec::from_iter(flags.split("--").skip(1).map(|flag| {
        let (kind, value) = flag.trim().split_once(' ').expect(flag);
        Fault::parse(kind.parse().expect(flag), value).expect(flag)
    }));
    let run = Simulator::new(cluster, Policy::default()).run(0, &faults, Duration::ZERO, false);
    assert_eq!(run.violation, None);
    run
}

#[test]
fn last_holder_of_a_floating_ip_waits_if_its_standby_fails_during_the_surge() {
    let faults = "--delay-call leader@9s+60s --replace db.s1@10s --fail-docker db.s2@20s+10min";
    run(with_floating_ip(2, true), faults);
}

#[test]
fn slots_with_a_floating_ip_take_turns() {
    run(with_floating_ip(2, false), "--update 10s");
}

#[test]
fn retried_reservation_does_not_shorten_the_readiness_delay() {
    run(
        with_floating_ip(2, true),
        "--lose-call leader@8s --lose-call leader@9s --replace db.s1@10s",
    );
}

#[test]
fn update_fails_requests_only_without_notice_to_a_load_balancer() {
    let failed = |cluster: SimulatedCluster, is_ingress| {
        let cluster = cluster.with_stack(&web(ServiceMode::Global, is_ingress));
        let outage = &run(cluster, "--update 10s").outages[0];
        assert!(outage.requests > 1_000);
        outage.failed_requests
    };
    assert_eq!(failed(with_floating_ip(2, true), false), 0);
    assert_eq!(failed(with_load_balancer(2), true), 0);
    assert_ne!(
        failed(SimulatedCluster::of_size(3, 2).expect("a cluster"), true),
        0
    );
}

#[test]
fn lost_target_fails_its_share_of_the_requests_until_its_health_check_fails() {
    let cluster = with_load_balancer(2).with_stack(&web(ServiceMode::Global, true));
    let run = run(cluster, "--fail-docker workers.1@10s+1min");
    // Half of 10 requests a second, for 10 s.
    assert_eq!(run.outages[0].failed_requests, 50);
}

#[test]
fn each_request_fails_while_a_service_has_no_task() {
    let cluster = with_load_balancer(2).with_stack(&web(ServiceMode::Replicated(1), true));
    let outage = &run(cluster, "--update 10s").outages[0];
    assert!(!outage.longest.is_zero());
    assert!(outage.failed_requests >= 10 * outage.longest.as_secs());
}

#[test]
fn demotion_waits_for_the_tasks_of_the_last_one() {
    let mut api = service("api", ServiceMode::Replicated(3), &["node.role==manager"]);
    (api.start_time, api.stop_time) = (Duration::from_secs(40), Duration::from_secs(1));
    let cluster = SimulatedCluster::of_size(3, 0).expect("a cluster");
    let run = run(cluster.with_stack(&[api]), "--resize 10s");
    assert_eq!(run.outages[0].fewest_tasks, 2);
}

#[test]
fn node_with_a_closed_port_stays_if_its_standby_fails() {
    let mut stack = web(ServiceMode::Global, true);
    stack[0].stop_time = Duration::from_mins(1);
    let cluster = with_floating_ip(2, true).with_stack(&stack);
    let run = run(cluster, "--replace db.s1@10s --fail-docker db.s2@20s+4min");
    let replaced = &run.recoveries[0];
    assert!(replaced.healthy_at > Some(run.faults_over_at));
}
