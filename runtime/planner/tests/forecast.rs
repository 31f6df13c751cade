//! The forecast of `kitc plan` for services.

mod cluster;

use std::collections::BTreeSet;

use cluster::TestCluster;
use kit_model::Workload;
use kit_planner::ServiceForecast;

/// Returns the forecast for one service while all nodes are replaced.
fn forecast(service: &str) -> String {
    let mut cluster = TestCluster::new();
    cluster.apply("revision B managers 3 workers 2 image new");
    cluster.apply("healthy managers.m1 managers.m2 managers.m3 workers.1 workers.2");
    cluster.apply(&format!("swarm-service app {service}"));
    let Workload::Services(services) = &cluster.swarm.workload else {
        panic!("expected services")
    };
    let changed: BTreeSet<_> = cluster
        .swarm
        .nodes
        .iter()
        .filter_map(|node| node.address.as_ref())
        .collect();
    ServiceForecast::new(&cluster.swarm, services, &cluster.specs["B"], &changed).to_string()
}

#[test]
fn replicas_on_several_nodes_stay_up() {
    assert_eq!(
        forecast("2 running@workers.1 running@workers.2"),
        "Services: 1 stays up"
    );
    assert_eq!(
        forecast("global running@workers.1 running@workers.2"),
        "Services: 1 stays up"
    );
}

#[test]
fn service_that_is_still_starting_is_forecast() {
    assert_eq!(
        forecast("2 starting@workers.1 starting@workers.2"),
        "Services: 1 stays up"
    );
    assert!(forecast("1 starting@workers.1").contains("app (1 replica) is down"));
}

#[test]
fn each_outage_is_named_with_its_cause() {
    for (service, expected) in [
        (
            "1 running@workers.1",
            "(1 replica) is down while it starts on another node",
        ),
        (
            "1 fits@managers.m2 running@managers.m2",
            "(1 replica, pinned to managers.m2) stops during that node's update",
        ),
        (
            "2 running@workers.1 running@workers.1",
            "(2 replicas, 2 on workers.1) is down while it starts on another node",
        ),
        (
            "2 fits@workers.1 fits@workers.2 running@workers.1 running@workers.2",
            "(2 replicas, only 2 nodes fit) is down while it starts on another node",
        ),
        (
            "3 running@workers.1 running@workers.1 running@workers.2",
            "(3 replicas, 2 on workers.1) loses 2 tasks at a time",
        ),
        (
            "1 fits@workers.1 requires=node.labels.db running@workers.1",
            "may end permanently: it is pinned to workers.1 by `node.labels.db`, which the new node does not inherit",
        ),
    ] {
        assert_eq!(
            forecast(service),
            format!("Services: 0 stay up; app {expected}")
        );
    }
}
