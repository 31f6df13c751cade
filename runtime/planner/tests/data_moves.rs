//! The label `db` goes from `managers.m2` to `managers.m3`, and the data of `app` follows it.

use std::assert_matches;
use std::sync::Arc;

use kit_model::{
    Action, Address, Condition, Consent, CopyProgress, DataLoss, LossKind, NodeLabel, NodeState,
    Plan, Timestamp, TransferPhase, TransferReport, TransferState, Workload,
};

use crate::cluster::TestCluster;

const M2: &str = "managers.m2";
const M3: &str = "managers.m3";

/// Returns the cluster just after the commit, and after these lines of a scenario.
fn committed(lines: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::new();
    let first = [
        "revision A managers 3 workers 1",
        "healthy managers.m1 managers.m2 managers.m3 workers.1",
        "label managers.m2 db from-file",
        "swarm-service app 1 volume=db running@managers.m2 requires=node.labels.db",
    ];
    first
        .iter()
        .chain(lines)
        .for_each(|line| cluster.apply(line));
    let revision = &cluster.state.revision;
    let spec = cluster
        .specs
        .values_mut()
        .find(|it| it.revision == *revision)
        .unwrap();
    let label = NodeLabel::new("db", "true");
    let [old, new] = [M2, M3].map(|home| spec.with_labels_at([(&label, &Address::new(home))]));
    cluster.state.data_moves.add_changes(&old, &new);
    *spec = new;
    cluster
}

/// Plans once, and commits the result.
fn step(cluster: &mut TestCluster) -> Plan {
    let mut plan = cluster.plan();
    if let Some(state) = plan.cluster_state.take() {
        cluster.state = *state;
    }
    plan
}

/// Returns the members whose labels a plan sets, and whether each gets `db`.
fn labelled(plan: &Plan) -> Vec<(&str, bool)> {
    let steps = plan.steps.iter().filter_map(|step| match &step.action {
        Action::SetLabels { labels, .. } => {
            Some((step.address.as_str(), labels.contains_key("db")))
        }
        _ => None,
    });
    steps.collect()
}

fn report(cluster: &mut TestCluster, states: [TransferState; 2]) {
    let transfer = cluster.state.data_moves.transfer.clone().unwrap();
    let reports = states.map(|state| TransferReport {
        id: transfer.id,
        state,
        // The leader of these tests has seen each state for a long time.
        progress: CopyProgress {
            total: 1 << 40,
            ..CopyProgress::default()
        },
    });
    cluster.swarm.transfers = transfer.nodes.into_iter().zip(reports).collect();
}

fn source(cluster: &mut TestCluster) -> &mut kit_model::Node {
    cluster
        .swarm
        .nodes
        .iter_mut()
        .find(|it| it.address == Some(M2.into()))
        .unwrap()
}

/// Returns the cluster in phase `Finish`, with two reports of a verified copy.
fn verified() -> TestCluster {
    let mut cluster = committed(&[]);
    assert_eq!(labelled(&step(&mut cluster)), []);
    report(&mut cluster, [const { TransferState::CaughtUp }; 2]);
    assert_eq!(labelled(&step(&mut cluster)), [(M2, false)]);
    Arc::make_mut(&mut source(&mut cluster).labels).remove("db");
    if let Workload::Services(services) = &mut cluster.swarm.workload {
        Arc::make_mut(services)[0].tasks.clear();
    }
    assert_eq!(labelled(&step(&mut cluster)), []);
    assert_eq!(
        cluster.state.data_moves.transfer.as_ref().unwrap().phase,
        TransferPhase::Finish
    );
    report(&mut cluster, [const { TransferState::Verified }; 2]);
    cluster
}

fn forecast(cluster: &TestCluster) -> kit_planner::Forecast {
    let specs = cluster.specs.values().cloned().collect();
    kit_planner::forecast(
        &specs,
        &cluster.inventory,
        &cluster.swarm,
        &cluster.state,
        None,
    )
}

#[test]
fn forecast_offers_the_move_and_needs_no_consent() {
    let mut forecast = forecast(&committed(&[]));
    forecast.data_moves[0].set_size(2 << 30);
    assert_eq!(
        forecast.lines()[1..],
        [
            "Services: 0 stay up; app (1 replica) is down while it starts on another node",
            "Move: the data of app from managers.m2 to managers.m3, 2.0GiB; outage: one restart and about 15s",
        ]
    );
}

#[test]
fn data_that_cannot_move_needs_a_consent() {
    let mut down = committed(&[]);
    let mut restored = committed(&[]);
    restored.state.data_moves.is_restored = true;
    source(&mut down).state = NodeState::Down;
    for mut cluster in [
        down,
        committed(&["label workers.1 db"]),
        restored,
        committed(&["swarm-service cron 0 volume=db ran@managers.m2"]),
        committed(&[
            "swarm-service log 1 volume=log requires=node.labels.db requires=node.labels.ssd",
        ]),
        committed(&["swarm-service log 1 volume=log-{{.Task.Slot}} requires=node.labels.db"]),
    ] {
        assert!(forecast(&cluster).losses().any(|loss| loss.owner == "app"));
        assert_eq!(labelled(&step(&mut cluster)), []);
        assert_eq!(cluster.state.data_moves.transfer, None);
    }
}

#[test]
fn consent_to_the_deletion_of_the_old_copy_does_not_end_the_move() {
    for (kind, ends) in [
        (LossKind::Deleted("i-1".into()), false),
        (LossKind::LeftBehind, true),
    ] {
        let mut cluster = committed(&[]);
        let losses = vec![DataLoss {
            owner: "app".to_owned(),
            address: M2.into(),
            kind,
        }];
        cluster.state.allow(&Consent {
            losses,
            ..Consent::default()
        });
        step(&mut cluster);
        assert_eq!(cluster.state.data_moves.is_empty(), ends);
    }
}

#[test]
fn target_gets_the_label_only_after_both_reports_about_this_attempt() {
    assert_eq!(labelled(&verified().plan()), [(M3, true)]);
    for end in 0..2 {
        let mut cluster = verified();
        cluster.swarm.transfers.values_mut().nth(end).unwrap().id = Timestamp::from_millis(1);
        assert!(!labelled(&cluster.plan()).contains(&(M3, true)));
    }
}

#[test]
fn failure_or_new_service_gives_the_label_back() {
    let [mut failed, mut down, mut deployed, mut slow, mut silent] = [(); 5].map(|()| verified());
    slow.swarm
        .transfers
        .values_mut()
        .for_each(|it| it.progress.total = 0);
    silent.swarm.transfers.pop_last();
    report(
        &mut failed,
        [
            TransferState::Verified,
            TransferState::Failed("full".to_owned()),
        ],
    );
    source(&mut down).state = NodeState::Down;
    deployed.apply("swarm-service log 1 volume=log requires=node.labels.db");
    for mut cluster in [failed, down, deployed, slow, silent] {
        assert_eq!(labelled(&step(&mut cluster)), [(M2, true)]);
        assert_eq!(cluster.state.data_moves.failures.unwrap().count, 1);
    }
}

#[test]
fn label_that_a_person_returns_voids_the_copy() {
    let mut cluster = verified();
    cluster.apply("label managers.m2 db from-file");
    assert_eq!(labelled(&step(&mut cluster)), []);
    assert_eq!(cluster.state.data_moves.transfer, None);
}

#[test]
fn third_failure_asks_a_person() {
    let mut cluster = committed(&[]);
    for _ in 0..3 {
        step(&mut cluster);
        report(
            &mut cluster,
            [
                TransferState::Copying,
                TransferState::Failed("full".to_owned()),
            ],
        );
        step(&mut cluster);
    }
    let reason = &cluster.plan().blocked[0].reason;
    assert_eq!(
        reason.to_string(),
        "the data of app cannot move: 3 attempts have failed; last error: managers.m3: full"
    );
    assert_eq!(reason.command(None).unwrap().to_string(), "kitc resume");
}

#[test]
fn label_does_not_drive_other_data_off_the_target() {
    let mut cluster = committed(&["swarm-service wiki 1 volume=wiki running@managers.m3"]);
    if let Workload::Services(services) = &mut cluster.swarm.workload {
        Arc::make_mut(services)[1].constraints = vec!["node.labels.db!=true".to_owned()];
    }
    step(&mut cluster);
    report(&mut cluster, [const { TransferState::CaughtUp }; 2]);
    assert_eq!(
        cluster.plan().blocked[0].reason,
        Condition::DataAtRisk {
            owners: vec!["wiki".to_owned()]
        }
    );
}

#[test]
fn move_can_be_declined_unless_the_consent_has_another_use() {
    assert_eq!(forecast(&committed(&[])).declinable_moves().count(), 1);
    let mut cluster = committed(&[
        "swarm-service files 1 bind=/srv running@managers.m2 ran@managers.m3 requires=node.labels.db",
    ]);
    cluster
        .state
        .approvals
        .insert(kit_model::Approval::Replace {
            address: M2.into(),
            after: kit_model::Generation(99),
        });
    let forecast = forecast(&cluster);
    assert!(forecast.losses().all(|loss| loss.is_old_copy));
    assert_eq!(forecast.declinable_moves().count(), 0);
    assert!(forecast.data_moves[0].replaces_copy && forecast.data_moves[0].is_on_root_disk);
}

#[test]
fn services_keep_running_while_the_target_has_no_room() {
    let mut cluster = committed(&[
        "swarm-service big 1 reserves=0/900GiB running@managers.m2 requires=node.labels.db",
    ]);
    step(&mut cluster);
    report(&mut cluster, [const { TransferState::CaughtUp }; 2]);
    assert_matches!(
        cluster.plan().blocked[0].reason,
        Condition::WaitingForRoom { .. }
    );
}

#[test]
fn old_copy_is_not_deleted_if_the_tasks_do_not_start() {
    let mut cluster = verified();
    step(&mut cluster);
    let losses = vec![DataLoss {
        owner: "app".to_owned(),
        address: M2.into(),
        kind: LossKind::Deleted("i-1".into()),
    }];
    cluster.state.allow(&Consent {
        losses,
        ..Consent::default()
    });
    step(&mut cluster);
    assert_eq!(cluster.state.guard.stopped.unwrap().address.as_str(), M2);
}
