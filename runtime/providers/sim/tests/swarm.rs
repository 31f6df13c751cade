//! Rules of the simulated Swarm, as measured on real Docker Engines.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use kit_graph::Value;
use kit_model::{
    Action, Address, Availability, BootReport, CommitResult, Leadership, NewNodeReason, NodeRole,
    NodeState, Outcome, Reachability, StoreError,
};
use kit_sim::{CloudFault, Sender, SimSettings};

use crate::cluster::{MINUTE, TestCluster, exact, instance, ip, member, mend_all};

#[test]
fn three_managers_elect_one_leader() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    assert_eq!(cluster.cloud.voters().len(), 3);
    assert_eq!(cluster.cloud.majority(), 2);
    assert_eq!(
        cluster
            .nodes()
            .iter()
            .filter(|node| node.manager.is_some_and(|status| status.leader))
            .count(),
        1
    );
    assert!(cluster.cloud.violations().is_empty());
}

#[test]
fn new_leader_is_elected_after_a_delay() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let first = cluster.leader();
    cluster.inject(CloudFault::Kill(member(first)));
    cluster.pass(Duration::from_secs(14));
    assert_eq!(cluster.cloud.leader(), None);
    let other = member(if first == 1 { 2 } else { 1 });
    assert_matches!(cluster.cloud.leadership(&other), Leadership::NoLeader(_));
    assert_matches!(
        cluster.cloud.cluster_state(&other),
        Err(StoreError::Unavailable(_))
    );
    cluster.pass(Duration::from_secs(2));
    assert_ne!(cluster.leader(), first);
    let unknown = cluster
        .nodes()
        .iter()
        .filter(|node| node.state == NodeState::Unknown)
        .count();
    assert!(unknown >= 2, "nodes are unknown after an election");
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.ready(), 2);
    cluster.pass(MINUTE);
    assert_eq!(cluster.node(first).state, NodeState::Down);
}

#[test]
fn partitioned_leader_reads_old_state_only() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let old = cluster.leader();
    let cluster_state = cluster.cloud.cluster_state(&member(old)).unwrap().unwrap();
    cluster.inject(CloudFault::Cut(member(old)));
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.cloud.leadership(&member(old)), Leadership::Leader);
    cluster.pass(Duration::from_secs(15));
    // For a while, two managers report themselves as leader.
    let new = cluster.leader();
    assert_ne!(new, old);
    assert_eq!(cluster.cloud.leadership(&member(old)), Leadership::Leader);
    assert_eq!(cluster.cloud.leadership(&member(new)), Leadership::Leader);
    cluster.commit_creation(&member(9), 77);
    assert_ne!(cluster.epoch_at(new), cluster.epoch_at(old));
    assert_matches!(
        cluster.cloud.write_state(
            &member(old),
            Some(cluster_state.version),
            &cluster_state.value
        ),
        CommitResult::Unknown(_)
    );
    assert_eq!(cluster.epoch_at(new), 77);
    cluster.pass(Duration::from_secs(3));
    assert_matches!(
        cluster.cloud.leadership(&member(old)),
        Leadership::NoLeader(_)
    );
    mend_all(&mut cluster.cloud);
    cluster.pass(Duration::from_secs(5));
    assert_eq!(
        cluster.cloud.leadership(&member(old)),
        Leadership::Follower(Some(member(new)))
    );
    assert_eq!(cluster.epoch_at(old), 77);
}

#[test]
fn next_leader_may_commit_a_timed_out_write() {
    let mut settings = exact();
    settings.late_commit_permille = 1000;
    let mut cluster = TestCluster::with_managers(settings, 3);
    let old = cluster.leader();
    cluster.inject(CloudFault::Cut(member(old)));
    let mut cluster_state = cluster.cloud.cluster_state(&member(old)).unwrap().unwrap();
    Arc::make_mut(&mut cluster_state.value).epoch.0 = 500;
    assert_matches!(
        cluster.cloud.write_state(
            &member(old),
            Some(cluster_state.version),
            &cluster_state.value
        ),
        CommitResult::Unknown(_)
    );
    cluster.pass(Duration::from_secs(16));
    let new = cluster.leader();
    assert_eq!(cluster.epoch_at(new), 500);
}

#[test]
fn engine_retries_a_timed_out_write_for_a_while() {
    for (late_permille, wait, committed) in [
        (1000, 5_000, true),
        (1000, 25_000, false),
        (0, 5_000, false),
    ] {
        let mut settings = exact();
        settings.late_commit_permille = late_permille;
        let mut cluster = TestCluster::with_managers(settings, 3);
        let old = cluster.leader();
        cluster.inject(CloudFault::Cut(member(old)));
        let mut cluster_state = cluster.cloud.cluster_state(&member(old)).unwrap().unwrap();
        Arc::make_mut(&mut cluster_state.value).epoch.0 = 500;
        while cluster
            .cloud
            .leader()
            .is_none_or(|leader| leader == member(old))
        {
            cluster.pass(Duration::from_millis(500));
        }
        let result = cluster.cloud.write_state(
            &member(old),
            Some(cluster_state.version),
            &cluster_state.value,
        );
        assert_matches!(
            result,
            CommitResult::Unknown(_),
            "it still claims to lead: {result:?}"
        );
        cluster.pass(Duration::from_millis(wait));
        let new = cluster.leader();
        assert_ne!(cluster.epoch_at(new), 500);
        mend_all(&mut cluster.cloud);
        cluster.pass(Duration::from_secs(5));
        let seen = cluster.epoch_at(cluster.leader());
        assert_eq!(
            seen == 500,
            committed,
            "after {wait} ms with {late_permille}: {seen}"
        );
    }
}

#[test]
fn stale_version_is_refused() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let via = member(cluster.leader());
    let cluster_state = cluster.cloud.cluster_state(&via).unwrap().unwrap();
    let CommitResult::Committed(next) =
        cluster
            .cloud
            .write_state(&via, Some(cluster_state.version), &cluster_state.value)
    else {
        panic!("refused")
    };
    assert!(next > cluster_state.version);
    assert_eq!(
        cluster
            .cloud
            .write_state(&via, Some(cluster_state.version), &cluster_state.value),
        CommitResult::Stale
    );
    assert_eq!(
        cluster.cloud.write_state(&via, None, &cluster_state.value),
        CommitResult::Stale
    );
}

#[test]
fn no_leader_without_a_majority() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let last = cluster.leader();
    for number in (1..=3).filter(|number| *number != last) {
        cluster.inject(CloudFault::Stop(member(number)));
    }
    assert_eq!(
        cluster.cloud.leadership(&member(last)),
        Leadership::Leader,
        "it does not know the loss yet"
    );
    cluster.pass(5 * MINUTE);
    assert_eq!(cluster.cloud.leader(), None);
    assert_matches!(
        cluster.cloud.leadership(&member(last)),
        Leadership::NoLeader(_)
    );
    let other = (1..=3).find(|number| *number != last).unwrap();
    cluster.inject(CloudFault::Start(member(other)));
    cluster.pass(MINUTE);
    assert!(cluster.cloud.leader().is_some());
    assert_eq!(cluster.ready(), 2);
}

#[test]
fn new_machine_with_its_volume_is_the_same_node() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let number = if cluster.leader() == 2 { 3 } else { 2 };
    let (node, volume) = (cluster.node(number), cluster.volume(number));
    let dead = cluster.machine(number);
    cluster.inject(CloudFault::Kill(member(number)));
    cluster.pass(Duration::from_secs(10));
    cluster.commit_creation(&member(number), 50);
    let request = cluster.request(number, 50, false);
    assert_eq!(
        cluster.call(
            member(number).as_str(),
            Action::CreateMachine(request.into())
        ),
        Outcome::Done
    );
    cluster.pass(Duration::from_secs(5));
    let attach = Action::AttachVolume {
        volume: volume.clone(),
        machine: cluster.machine(number),
    };
    assert_eq!(cluster.refused("", attach.clone()).code, "VolumeInUse");
    assert_eq!(
        cluster.call(
            "",
            Action::ForceDetach {
                volume,
                machine: dead
            }
        ),
        Outcome::Done
    );
    cluster.pass(Duration::from_secs(2));
    assert_eq!(cluster.call("", attach), Outcome::Done);
    cluster.pass(Duration::from_secs(10));
    let again = cluster.node(number);
    assert_eq!((again.id, again.state), (node.id, NodeState::Ready));
    assert_eq!(again.claim.unwrap().generation.0, 50);
    assert_eq!(cluster.cloud.voters().len(), 3);
    assert!(cluster.cloud.violations().is_empty());
}

#[test]
fn erased_volume_with_state_is_not_formatted() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let number = if cluster.leader() == 2 { 3 } else { 2 };
    cluster.inject(CloudFault::WipeDisk(member(number)));
    cluster.commit_creation(&member(number), u64::from(number));
    cluster.inject(CloudFault::Reboot(member(number)));
    cluster.pass(MINUTE);
    assert_eq!(cluster.node(number).state, NodeState::Down);
    let leader = member(cluster.leader());
    let findings = cluster.cloud.boot_reports(&leader);
    let found = findings
        .iter()
        .find(|(address, _)| *address == member(number))
        .map(|(_, found)| found);
    assert_matches!(found, Some(BootReport::Refused(_)), "{findings:?}");
    assert!(
        cluster
            .cloud
            .volumes()
            .all(|volume| volume.disk.formatted != (volume.ownership.address == member(number)))
    );
}

#[test]
fn new_node_joins_after_its_operation_is_committed() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let request = cluster.worker(1, 60);
    assert_eq!(
        cluster.call("workers.1", Action::CreateMachine(request.into())),
        Outcome::Done
    );
    cluster.pass(MINUTE);
    assert_eq!(cluster.nodes().len(), 3);
    cluster.commit_creation(&"workers.1".into(), 61);
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.nodes().len(), 3, "the ticket of another generation");
    cluster.commit_creation(&"workers.1".into(), 60);
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.ready(), 4);
    let worker = cluster
        .nodes()
        .into_iter()
        .find(|node| node.role == NodeRole::Worker)
        .unwrap();
    assert!(worker.claims(&Address::from("workers.1")) && worker.manager.is_none());
}

#[test]
fn join_ticket_expires_after_15_minutes() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    cluster.commit_creation(&"workers.1".into(), 60);
    cluster.pass(15 * MINUTE + Duration::from_millis(1));
    let request = cluster.worker(1, 60);
    assert_eq!(
        cluster.call("workers.1", Action::CreateMachine(request.into())),
        Outcome::Done
    );
    cluster.pass(MINUTE);
    assert_eq!(cluster.nodes().len(), 3);
}

#[test]
fn stale_voter_is_reachable_and_counts_as_voter() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let number = if cluster.leader() == 2 { 3 } else { 2 };
    cluster.inject(CloudFault::RejoinWiped(member(number)));
    cluster.pass(MINUTE);
    let entries: Vec<_> = cluster
        .nodes()
        .into_iter()
        .filter(|node| node.claims(&member(number)))
        .collect();
    assert_eq!(entries.len(), 2);
    assert!(
        entries
            .iter()
            .all(|node| node.manager.unwrap().reachability == Reachability::Reachable)
    );
    assert_eq!(
        entries
            .iter()
            .filter(|node| node.state == NodeState::Ready)
            .count(),
        1
    );
    assert_eq!(
        (cluster.cloud.voters().len(), cluster.cloud.majority()),
        (4, 3)
    );
    // After one more loss there is no majority.
    let other = (1..=3)
        .find(|other| *other != number && *other != cluster.leader())
        .unwrap();
    cluster.inject(CloudFault::Kill(member(other)));
    cluster.pass(MINUTE);
    assert_eq!(cluster.cloud.leader(), None);
}

#[test]
fn manager_is_removed_only_after_its_demotion() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let number = if cluster.leader() == 2 { 3 } else { 2 };
    cluster.inject(CloudFault::Kill(member(number)));
    cluster.pass(MINUTE);
    let dead = cluster.node(number);
    let from = Sender::Member(member(cluster.leader()));
    let remove = Action::RemoveNode {
        force: false,
        node: dead.id.clone(),
    };
    assert_matches!(
        cluster.call_from(&from, "", remove.clone()),
        Outcome::Refused(_),
        "it still votes"
    );
    let demote = |version| Action::SetRole {
        node: dead.id.clone(),
        version,
        role: NodeRole::Worker,
    };
    assert_matches!(
        cluster.call_from(&from, "", demote(dead.version + 1)),
        Outcome::Refused(_),
        "out of sequence"
    );
    assert_eq!(
        cluster.call_from(&from, "", demote(dead.version)),
        Outcome::Done
    );
    assert!(cluster.node(number).manager.is_some());
    cluster.pass(Duration::from_secs(5));
    assert!(cluster.node(number).manager.is_none());
    assert_eq!(cluster.call_from(&from, "", remove), Outcome::Done);
    assert_eq!(cluster.nodes().len(), 2);
}

#[test]
fn ready_node_is_not_removed() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    cluster.commit_creation(&"workers.1".into(), 60);
    let request = cluster.worker(1, 60);
    cluster.call("workers.1", Action::CreateMachine(request.into()));
    cluster.pass(MINUTE);
    let worker = cluster
        .nodes()
        .into_iter()
        .find(|node| node.manager.is_none())
        .unwrap();
    let from = Sender::Member(member(cluster.leader()));
    assert_matches!(
        cluster.call_from(
            &from,
            "",
            Action::RemoveNode {
                node: worker.id,
                force: false
            }
        ),
        Outcome::Refused(_)
    );
}

#[test]
fn drained_node_loses_its_tasks_slowly() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let node = cluster.node(2);
    let from = Sender::Member(member(cluster.leader()));
    let drain = Action::SetAvailability {
        node: node.id,
        version: node.version,
        availability: Availability::Drain,
    };
    assert_eq!(cluster.call_from(&from, "", drain), Outcome::Done);
    assert!(cluster.node(2).running_tasks > 0);
    cluster.pass(Duration::from_secs(8));
    assert_eq!(cluster.node(2).running_tasks, 0);
}

#[test]
fn thawed_leader_reports_itself_for_a_moment() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let old = cluster.leader();
    cluster.inject(CloudFault::Freeze(member(old)));
    assert!(!cluster.cloud.machine_runs(&member(old)));
    cluster.pass(MINUTE);
    assert_ne!(cluster.leader(), old);
    cluster.inject(CloudFault::Thaw(member(old)));
    assert_eq!(cluster.cloud.leadership(&member(old)), Leadership::Leader);
    cluster.pass(Duration::from_secs(2));
    assert_matches!(
        cluster.cloud.leadership(&member(old)),
        Leadership::Follower(Some(_))
    );
}

#[test]
fn expired_certificate_makes_a_new_node() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let number = if cluster.leader() == 2 { 3 } else { 2 };
    cluster.inject(CloudFault::ExpireCertificate(member(number)));
    cluster.pass(MINUTE);
    assert_eq!(cluster.node(number).state, NodeState::Down);
    cluster.inject(CloudFault::Reboot(member(number)));
    cluster.pass(MINUTE);
    let leader = member(cluster.leader());
    let findings = cluster.cloud.boot_reports(&leader);
    assert!(findings.contains(&(
        member(number),
        BootReport::NewNode(NewNodeReason::CertificateExpired)
    )));
}

#[test]
fn machine_runs_without_docker() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let leader = cluster.leader();
    cluster.inject(CloudFault::FailDocker(member(leader)));
    assert!(cluster.cloud.machine_runs(&member(leader)));
    assert_matches!(
        cluster.cloud.leadership(&member(leader)),
        Leadership::Unknown(_)
    );
    cluster.pass(MINUTE);
    assert_ne!(cluster.leader(), leader);
}

#[test]
fn swarm_survives_a_stop_of_all_managers() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let before: Vec<_> = cluster.nodes().into_iter().map(|node| node.id).collect();
    let epoch = {
        let leader = cluster.leader();
        cluster.epoch_at(leader)
    };
    for number in 1..=3 {
        cluster.inject(CloudFault::Stop(member(number)));
    }
    cluster.pass(MINUTE);
    for number in 1..=3 {
        cluster.inject(CloudFault::Start(member(number)));
    }
    cluster.pass(MINUTE);
    let after: Vec<_> = cluster.nodes().into_iter().map(|node| node.id).collect();
    assert_eq!(before, after);
    let leader = cluster.leader();
    assert_eq!(cluster.epoch_at(leader), epoch);
}

#[test]
fn old_revisions_are_deleted_unless_referenced() {
    let mut cluster = TestCluster::with_managers(exact(), 1);
    let put = |cluster: &mut TestCluster, name: &str| {
        cluster
            .cloud
            .put_revision(&member(1), &name.into(), name.as_bytes())
            .expect("kept");
    };
    put(&mut cluster, "sha256:1");
    for number in 10..30 {
        put(&mut cluster, &format!("sha256:{number}"));
        cluster.pass(10 * MINUTE);
    }
    let kept = cluster.cloud.revisions(&member(1)).unwrap();
    assert!(
        kept.contains(&"sha256:1".into()),
        "the cluster state names it"
    );
    assert!(kept.contains(&"sha256:29".into()));
    assert_eq!(kept.len(), 10);
}

#[test]
fn new_node_joins_after_a_docker_failure() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let request = cluster.worker(1, 60);
    cluster.call("workers.1", Action::CreateMachine(request.into()));
    cluster.pass(Duration::from_secs(10));
    cluster.inject(CloudFault::FailDocker("workers.1".into()));
    cluster.commit_creation(&"workers.1".into(), 60);
    cluster.pass(MINUTE);
    assert_eq!(cluster.nodes().len(), 3);
    cluster.inject(CloudFault::StartDocker("workers.1".into()));
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.ready(), 4);
}

#[test]
fn docker_does_not_start_without_its_disk() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let number = if cluster.leader() == 2 { 3 } else { 2 };
    cluster.inject(CloudFault::LoseVolume(member(number)));
    cluster.inject(CloudFault::StartDocker(member(number)));
    assert!(
        cluster
            .cloud
            .leadership(&member(number))
            .why_no_leader()
            .is_some()
    );
}

#[test]
fn only_machines_in_reach_of_a_manager_join() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let far = instance(
        "sim.Network",
        &[
            ("cidr", "10.9.0.0/16".into()),
            ("subnet", "10.9.1.0/24".into()),
        ],
    );
    let near = instance(
        "aws.Subnet",
        &[
            ("vpc", Value::Ref("net".to_owned())),
            ("cidr", "172.31.32.0/20".into()),
        ],
    );
    for (slot, (network, made, nodes)) in (1..).zip([("far", far, 3), ("near", near, 4)]) {
        let (address, content, token) = (network.into(), network.into(), network.into());
        cluster.call(
            network,
            Action::CreateResource {
                address,
                instance: made,
                content,
                changes: false,
                token,
            },
        );
        cluster.pass(Duration::from_secs(1));
        let mut request = cluster.worker(slot, 60);
        request.machine = instance(
            "sim.Machine",
            &[("network", Value::Ref(network.to_owned()))],
        );
        let address = request.address.clone();
        assert_eq!(
            cluster.call(address.as_str(), Action::CreateMachine(request.into())),
            Outcome::Done
        );
        cluster.commit_creation(&address, 60);
        cluster.pass(MINUTE);
        assert_eq!(cluster.nodes().len(), nodes, "{network}");
    }
}

#[test]
fn ip_address_of_a_terminated_member_is_reserved() {
    let mut cluster = TestCluster::with_managers(
        SimSettings {
            random_addresses: true,
            ..exact()
        },
        3,
    );
    cluster.inject(CloudFault::Kill(member(2)));
    cluster.pass(MINUTE);
    let mut request = cluster.worker(1, 60);
    assert_eq!(
        cluster.call("workers.1", Action::CreateMachine(request.clone().into())),
        Outcome::Done
    );
    request = cluster.worker(2, 61);
    request.reserved_ips = Arc::default();
    assert_eq!(
        cluster.call("workers.2", Action::CreateMachine(request.into())),
        Outcome::Done
    );
    let ips = ["workers.1", "workers.2"].map(|slot| {
        cluster
            .cloud
            .live_machines_at(&slot.into())
            .find_map(|it| it.ip)
    });
    assert_ne!(ips[0], Some(ip(2)));
    assert_eq!(
        ips[1],
        Some(ip(2)),
        "an address without a reservation is free"
    );
}
