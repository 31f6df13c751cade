//! The forecast of a change for services and their data.

use std::collections::BTreeSet;

use kit_model::{LocalData, NodeContents};
use kit_planner::{ManualDrain, stranded_services};

use crate::cluster::TestCluster;

const UPDATE: &str = "revision B managers 3 workers 2 image new; state revision B";

/// Returns a cluster after these lines of a scenario, separated by semicolons.
fn cluster(lines: &str) -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.apply("revision A managers 3 workers 2");
    cluster.apply("healthy managers.m1 managers.m2 managers.m3 workers.1 workers.2");
    lines.split(';').for_each(|line| cluster.apply(line));
    cluster
}

/// Returns the lines after that of the quorum.
fn lines_of(cluster: &TestCluster, drain: Option<ManualDrain<'_>>) -> Vec<String> {
    let specs = cluster.specs.values().cloned().collect();
    kit_planner::forecast(
        &specs,
        &cluster.inventory,
        &cluster.swarm,
        &cluster.state,
        drain,
    )
    .lines()
    .split_off(1)
}

/// Returns the forecast for one service while all nodes are replaced.
fn forecast(service: &str) -> String {
    lines_of(
        &cluster(&format!(
            "{UPDATE}; label workers.1 db; swarm-service app {service}"
        )),
        None,
    )
    .remove(0)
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
fn ports_that_close_are_named_with_the_groups_that_give_no_notice() {
    let ports = |update: &str, port: &str| {
        let web = format!("swarm-service web 2 {port} running@workers.1 running@workers.2");
        lines_of(&cluster(&format!("{update}; {web}")), None).remove(1)
    };
    assert_eq!(
        ports(UPDATE, "port=80"),
        "Ports: 80/tcp closes on 5 nodes, without notice to a load balancer: set `readiness` in managers, workers"
    );
    assert_eq!(
        ports(&UPDATE.replace("new", "new readiness"), "host-port=80"),
        "Ports: 80/tcp closes on 2 nodes, after a notice to load balancers"
    );
}

#[test]
fn reservations_limit_the_room_on_other_nodes() {
    let forecast = |change: &str, memory: &str| {
        let app = format!(
            "swarm-service app 2 on-workers reserves=0/{memory} running@workers.1 running@workers.2"
        );
        let lines = format!("{change}; size 2/4GiB workers.1 workers.2; {app}");
        lines_of(&cluster(&lines), None).remove(0)
    };
    let removal = "revision B managers 3 workers 1; state revision B";
    for change in [UPDATE, removal] {
        assert!(!forecast(change, "2GiB").contains("2GiB"));
    }
    assert_eq!(
        forecast(UPDATE, "3GiB"),
        "Services: 0 stay up; app (2 replicas, 3GiB each) has room for only 1 during the update of workers.2"
    );
    assert_eq!(
        forecast(removal, "3GiB"),
        "Services: 0 stay up; app may end permanently: with its reservation of 3GiB, the remaining nodes take 1 of its 2 tasks"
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
            "1 volume=db start-first running@managers.m1",
            "(1 replica, data on managers.m1) stops during that node's update",
        ),
        (
            "2 volume=db running@managers.m1 running@workers.1",
            "(2 replicas, all move to managers.m1) stops during that node's update",
        ),
        (
            "5 volume=db running@managers.m1 running@managers.m1 running@managers.m1 running@managers.m2 running@workers.1",
            "(5 replicas, up to 3 on one node) loses 3 tasks at a time",
        ),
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

#[test]
fn update_names_the_data_and_the_containers_that_it_deletes() {
    let cluster = cluster(&format!(
        "{UPDATE};
        swarm-service admin 1 volume=admin running@managers.m1;
        swarm-service db 1 volume=db running@workers.1 ran@workers.2;
        swarm-service files 1 volume=index bind=/srv/files running@managers.m2;
        container managers.m1 proxy restarts;
        container workers.2 wiki restarts volume pages"
    ));
    assert_eq!(
        lines_of(&cluster, None)[1..],
        [
            "Containers: wiki on workers.2 is deleted",
            "Containers: unknown on workers.1, so Kit cannot protect their data",
            "Data: db LOSES volume db on workers.1: the disk is deleted",
            "Data: db LOSES an earlier copy of volume db on workers.2: the disk is deleted",
            "Data: files LOSES /srv/files on managers.m2: the disk is deleted",
            "Data: container wiki LOSES volume pages on workers.2: the disk is deleted",
            "Data: kept for admin",
            "Do not deploy admin during the change: a deploy removes the pin that keeps a service with its data",
        ]
    );
}

#[test]
fn report_of_a_node_adds_stopped_services_and_removes_network_file_systems() {
    let mut cluster = cluster(&format!(
        "{UPDATE};
        swarm-service db 0 volume=db;
        swarm-service files 1 volume=nas bind=/mnt/nfs/files running@workers.1"
    ));
    let report = NodeContents {
        volumes: vec![
            ("db".into(), Some(LocalData::Volume("db".into()))),
            ("nas".into(), None),
        ],
        shared_paths: vec!["/mnt/nfs".into()],
        ..NodeContents::default()
    };
    cluster.swarm.add_contents(
        [
            ("n-w1".into(), report),
            ("n-w2".into(), NodeContents::default()),
        ]
        .into(),
    );
    assert_eq!(
        lines_of(&cluster, None)[1..],
        ["Data: db LOSES volume db on workers.1: the disk is deleted"]
    );
}

#[test]
fn report_of_a_node_changes_no_data_of_another_one() {
    let volume = |place| NodeContents {
        volumes: vec![("db".into(), place)],
        ..NodeContents::default()
    };
    let about_home = |reports: &[(&str, &NodeContents)]| {
        let mut cluster = cluster(&format!(
            "{UPDATE}; swarm-service db 1 volume=db bind=/srv running@workers.1"
        ));
        let reports = reports
            .iter()
            .map(|&(node, report)| (node.into(), report.clone()));
        cluster.swarm.add_contents(reports.collect());
        let mut lines = lines_of(&cluster, None);
        lines.retain(|line| line.starts_with("Data:") && line.contains("workers.1"));
        lines
    };
    let (expected, own) = (
        about_home(&[]),
        volume(Some(LocalData::Volume("db".into()))),
    );
    assert!(
        expected.concat().contains("volume db and /srv"),
        "{expected:?}"
    );
    let all_shared = NodeContents {
        shared_paths: vec!["/".into()],
        ..volume(None)
    };
    for other in [volume(Some(LocalData::Path("/marker".into()))), all_shared] {
        assert_eq!(about_home(&[("n-w2", &other)]), expected);
        assert_eq!(about_home(&[("n-w1", &own), ("n-w2", &other)]), expected);
    }
}

#[test]
fn removed_label_leaves_a_service_without_a_node() {
    let cluster = cluster(
        "label workers.1 db from-file; swarm-service app 1 requires=node.labels.db running@workers.1",
    );
    assert_eq!(
        lines_of(&cluster, None)[0],
        "Services: 0 stay up; app (1 replica) is left without a node: \
         workers.1 no longer meets `node.labels.db==true`, and no other node fits"
    );
}

#[test]
fn drain_keeps_a_service_with_its_data_unless_it_may_move() {
    let cluster = cluster("swarm-service db 1 volume=db running@workers.1");
    let address = &"workers.1".into();
    let drain = |moving: BTreeSet<String>| {
        lines_of(
            &cluster,
            Some(ManualDrain {
                address,
                moving: &moving,
            }),
        )
    };
    assert_eq!(
        drain([].into()),
        [
            "Services: 0 stay up; db (1 replica) waits for its data for as long as workers.1 is drained",
            "Data: kept for db",
            "Do not deploy db during the change: a deploy removes the pin that keeps a service with its data"
        ]
    );
    assert_eq!(
        drain(["db".into()].into())[1],
        "Data: db LOSES volume db on workers.1: the data is left behind"
    );
}

#[test]
fn service_is_stranded_only_if_no_operation_returns_its_node() {
    let stranded = |line: &str| {
        let cluster = cluster(&format!(
            "swarm-service db 1 fits@managers.m2 unplaced; {line}"
        ));
        stranded_services(&cluster.swarm, &cluster.specs["A"], &cluster.state).count()
    };
    assert_eq!(stranded("node managers.m2 drained"), 1);
    assert_eq!(
        stranded("node managers.m2 drained; operation managers.m2 update"),
        0
    );
    assert_eq!(stranded("node managers.m3 drained"), 0);
}

#[test]
fn service_without_tasks_may_have_data_on_each_node_that_fits_and_cannot_tell() {
    let mut cluster = cluster(&format!(
        "{UPDATE}; swarm-service db 0 volume=db; swarm-service files 0 bind=/srv fits@managers.m3"
    ));
    cluster
        .swarm
        .add_contents([("n-w2".into(), NodeContents::default())].into());
    assert_eq!(
        lines_of(&cluster, None)[2..],
        [
            "Data: db LOSES volume db on workers.1: the disk is deleted",
            "Data: files LOSES /srv on managers.m3: the disk is deleted"
        ]
    );
}

#[test]
fn second_drain_could_swap_the_volumes_of_two_slots() {
    let cluster = cluster(
        "swarm-service db 2 volume=db{{.Task.Slot}} unplaced running@managers.m3 pinned@managers.m2 pinned@managers.m3",
    );
    let drain = ManualDrain {
        address: &"managers.m3".into(),
        moving: &BTreeSet::new(),
    };
    assert!(lines_of(&cluster, Some(drain))[1].starts_with("Data: db LOSES"));
}

#[test]
fn demotion_of_a_promoted_worker_needs_consent_for_its_data() {
    let loses_data = |replaced: &str| {
        let cluster = cluster(&format!(
            "node workers.1 promoted; swarm-service db 1 volume=db running@workers.1 on-managers; approve replace {replaced}"
        ));
        let lines = lines_of(&cluster, None);
        lines.iter().any(|line| line.starts_with("Data: db LOSES"))
    };
    assert!(loses_data("managers.m1"));
    assert!(!loses_data("workers.2"));
}

#[test]
fn forecast_names_the_refusal_of_the_gate() {
    let waits = |lines: &str| lines_of(&cluster(&format!("{UPDATE}; {lines}")), None);
    assert_eq!(
        waits("node managers.m3 down"),
        ["Waits: managers.m1: the Swarm would lose its quorum: 1 managers left, 2 needed"]
    );
    assert_eq!(
        waits("pause managers.m3"),
        ["Waits: managers.m1: one at a time: waiting for managers.m3"]
    );
    assert_eq!(
        waits("node workers.2 down"),
        ["Waits: workers.1: the group has no node to spare (unavailable: 1, allowed: 1)"]
    );
    assert_eq!(
        waits("window workers closed updates"),
        ["Waits: workers.1: its update waits for the maintenance window, which opens in 143h"]
    );
}

#[test]
fn forecast_names_no_wait_for_new_members_or_for_their_order() {
    let growth = "revision B managers 5 workers 3 image new; state revision B";
    for change in [UPDATE, growth] {
        assert_eq!(lines_of(&cluster(change), None), [""; 0]);
    }
}

#[test]
fn snapshot_names_the_data_on_the_volume_whatever_other_nodes_report() {
    let mut cluster = cluster(
        "approve restore managers.m2 snap-1; swarm-service db 1 volume=db running@managers.m2",
    );
    let elsewhere = NodeContents {
        volumes: vec![("db".into(), None)],
        ..NodeContents::default()
    };
    cluster
        .swarm
        .add_contents([("n-w1".into(), elsewhere)].into());
    let lines = lines_of(&cluster, None).join("\n");
    assert!(
        lines.contains("db LOSES volume db on managers.m2"),
        "{lines}"
    );
    assert!(lines.contains("No task starts on managers.m2"), "{lines}");
    assert!(!lines.contains("kept for"), "{lines}");
}

#[test]
fn service_with_a_refused_image_waits_for_a_node_that_keeps_its_disk() {
    assert_eq!(
        forecast("1 on-managers running@managers.m2 has-image@managers.m2 pull-fails@managers.m1"),
        "Services: 0 stay up; app (1 replica, image on managers.m2) stops during that node's update: \
         managers.m1 cannot pull app:1 (toomanyrequests)"
    );
}

#[test]
fn last_copy_of_a_refused_image_needs_an_approval() {
    assert_eq!(
        forecast("1 on-workers running@workers.1 has-image@workers.1 pull-fails@workers.2"),
        "Services: 0 stay up; app (1 replica, image on workers.1) may end permanently: \
         workers.2 cannot pull app:1 (toomanyrequests)"
    );
}

#[test]
fn node_that_fails_a_probe_is_no_room() {
    let drain = |failing: &str| {
        let cluster = cluster(&format!(
            "node managers.m1 drained; node managers.m2 drained; node managers.m3 drained; swarm-service app 1 running@workers.1; fails {failing} disk"
        ));
        let (address, moving) = (&"workers.1".into(), &BTreeSet::new());
        lines_of(&cluster, Some(ManualDrain { address, moving })).remove(0)
    };
    assert_eq!(
        drain("n-w2"),
        "Services: 0 stay up; app (1 replica) has room for only 0: workers.1 is drained, and workers.2 fails a probe"
    );
    assert!(drain("n-w1").ends_with("is down while it starts on another node"));
}
