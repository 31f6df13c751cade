//! Rules that every plan must follow, for random clusters.

use std::collections::BTreeSet;

use kit_model::{Action, Address, ClusterState, MachineState, NodeRole, Plan, Token};
use kit_planner::ReconcileState;
use proptest::prelude::*;

use crate::cluster::TestCluster;

const MEMBERS: [&str; 5] = [
    "managers.m1",
    "managers.m2",
    "managers.m3",
    "managers.m4",
    "managers.m5",
];
const SLOTS: [&str; 4] = ["workers.1", "workers.2", "workers.3", "workers.4"];

fn any_address() -> impl Strategy<Value = &'static str> {
    prop_oneof![4 => prop::sample::select(&MEMBERS[..]), 1 => prop::sample::select(&SLOTS[..])]
}

/// Returns a random fact about a cluster.
fn any_line() -> impl Strategy<Value = String> {
    let states = prop::sample::select(vec![
        "pending",
        "running",
        "stopping",
        "stopped",
        "shutting-down",
        "terminated",
        "unknown",
    ]);
    let nodes = prop::sample::select(vec![
        "ready", "down", "lying", "unknown", "demoted", "demoting", "drained", "busy", "gone",
    ]);
    let volumes = prop::sample::select(vec!["gone", "free", "unformed", "held i-m3", "held i-x"]);
    let kinds = prop::sample::select(vec!["create", "repair", "update", "remove"]);
    let extras = prop::sample::select(vec![
        "",
        " rebooted",
        " availability active",
        " request abc",
    ]);
    let pending_termination = prop::sample::select(vec![
        "",
        " terminating i-m1",
        " terminating i-m2",
        " terminating i-m3",
        " terminating i-x",
    ]);
    prop_oneof![
        (any_address(), states.clone()).prop_map(|(who, state)| format!("machine {who} {state}")),
        (any_address(), nodes.clone()).prop_map(|(who, state)| format!("node {who} {state}")),
        (prop::sample::select(&MEMBERS[..]), volumes)
            .prop_map(|(who, state)| format!("volume {who} {state}")),
        any_address().prop_map(|who| format!("no machine {who}")),
        (any_address(), 0u64..6, states).prop_map(|(who, generation, state)| format!(
            "also machine i-x{generation} {who} gen {generation} state {state}"
        )),
        (prop::sample::select(&MEMBERS[..]), 0u64..6, nodes).prop_map(
            |(who, generation, state)| format!(
                "also node n-x{generation} {who} gen {generation} voter {state}"
            )
        ),
        (any_address(), kinds, 1u64..5, extras, pending_termination).prop_map(
            |(who, kind, generation, extra, pending_termination)| format!(
                "operation {who} {kind} gen {generation} revision A{extra}{pending_termination}"
            )
        ),
        (any_address(), 1u32..5).prop_map(|(who, count)| format!("failures {who} {count}")),
        prop::sample::select(&MEMBERS[..]).prop_map(|who| format!("approve replace-volume {who}")),
        prop::sample::select(&MEMBERS[..]).prop_map(|who| format!("new-node {who}")),
        prop::sample::select(&MEMBERS[..]).prop_map(|who| format!("me {who}")),
        (1u8..6).prop_map(|n| format!("unmanaged 10.0.0.{n} other")),
        Just("listing weak".to_owned()),
        Just("listing partial".to_owned()),
        Just("stopped managers managers.m2".to_owned()),
        Just("state revision B".to_owned()),
        prop::sample::select(vec![
            "observations 0",
            "observations 0 20",
            "observations 0 70",
            "observations 0 840 900"
        ])
        .prop_map(ToOwned::to_owned),
    ]
}

fn any_world() -> impl Strategy<Value = (u32, Vec<String>)> {
    (
        prop::sample::select(vec![1u32, 3, 5]),
        prop::collection::vec(any_line(), 0..9),
    )
}

fn cluster_with(managers: u32, lines: &[String]) -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.apply(&format!("revision A managers {managers} workers 4"));
    cluster.apply("revision B managers 3 workers 2 image new");
    let members = &MEMBERS[..managers as usize];
    for address in members.iter().chain(&SLOTS) {
        cluster.apply(&format!("healthy {address}"));
    }
    for line in lines {
        let words: Vec<&str> = line.split_whitespace().collect();
        // Lines about something that an earlier one removed have no effect.
        let known = match words[0] {
            "machine" => cluster
                .inventory
                .machines
                .iter()
                .any(|it| it.ownership.address.as_str() == words[1]),
            "volume" => cluster
                .inventory
                .volumes
                .iter()
                .any(|it| it.ownership.address.as_str() == words[1]),
            "node" => cluster.swarm.nodes.iter().any(|it| {
                it.address
                    .as_ref()
                    .is_some_and(|at| at.as_str() == words[1])
            }),
            "me" => members.contains(&words[1]),
            "also" => match words[1] {
                "machine" => cluster
                    .inventory
                    .machines
                    .iter()
                    .all(|it| it.id.as_str() != words[2]),
                _ => cluster
                    .swarm
                    .nodes
                    .iter()
                    .all(|it| it.id.as_str() != words[2]),
            },
            _ => true,
        };
        if known {
            cluster.apply(line);
        }
    }
    cluster
}

/// Addresses of healthy voters, counted independently.
fn healthy(cluster: &TestCluster) -> BTreeSet<Address> {
    let voters = cluster
        .swarm
        .nodes
        .iter()
        .filter(|node| node.is_healthy_voter());
    voters.filter_map(|node| node.address.clone()).collect()
}

fn entries(cluster: &TestCluster) -> usize {
    cluster
        .swarm
        .nodes
        .iter()
        .filter(|node| node.manager.is_some())
        .count()
}

fn new_state<'a>(cluster: &'a TestCluster, plan: &'a Plan) -> &'a ClusterState {
    plan.cluster_state.as_deref().unwrap_or(&cluster.state)
}

/// Healthy voters that the plan stops, and the number of demotions.
fn stopped_voters(cluster: &TestCluster, plan: &Plan) -> (BTreeSet<Address>, usize) {
    let healthy = healthy(cluster);
    let mut stopped: BTreeSet<Address> = plan.transfer_leadership.iter().cloned().collect();
    let mut demoted = 0;
    for step in &plan.steps {
        match &step.action {
            Action::TerminateMachine { machine } | Action::RebootMachine { machine } => {
                let found = cluster
                    .inventory
                    .machines
                    .iter()
                    .find(|it| it.id == *machine)
                    .expect("a listed machine");
                // A second machine has no vote.
                let carries = cluster.swarm.nodes.iter().any(|node| {
                    node.is_healthy_voter()
                        && node.address.as_ref() == Some(&found.ownership.address)
                        && node.generation == Some(found.ownership.generation)
                });
                if carries && found.state == MachineState::Running {
                    stopped.insert(found.ownership.address.clone());
                }
            }
            Action::SetRole {
                node,
                role: NodeRole::Worker,
                ..
            } => {
                let found = cluster
                    .swarm
                    .nodes
                    .iter()
                    .find(|it| it.id == *node)
                    .expect("a listed node");
                demoted += 1;
                let address = found.address.clone().expect("an address");
                let twin = cluster.swarm.nodes.iter().any(|other| {
                    other.id != found.id
                        && other.is_healthy_voter()
                        && other.address == found.address
                });
                if found.is_healthy_voter() && !twin {
                    stopped.insert(address);
                }
            }
            _ => {}
        }
    }
    (stopped.intersection(&healthy).cloned().collect(), demoted)
}

/// All managers with a vote that the plan stops.
fn stopped_managers(cluster: &TestCluster, plan: &Plan) -> BTreeSet<Address> {
    let voters = || {
        cluster
            .swarm
            .nodes
            .iter()
            .filter(|node| node.manager.is_some())
    };
    let taken = plan.steps.iter().filter(|step| match &step.action {
        Action::TerminateMachine { machine } | Action::RebootMachine { machine } => {
            let found = cluster
                .inventory
                .machines
                .iter()
                .find(|it| it.id == *machine)
                .expect("a listed machine");
            voters().any(|node| {
                node.address.as_ref() == Some(&found.ownership.address)
                    && node.generation == Some(found.ownership.generation)
            })
        }
        Action::SetRole {
            node,
            role: NodeRole::Worker,
            ..
        } => {
            // Of two entries at one address, one may be removed.
            voters()
                .filter(|it| it.address.as_ref() == Some(&step.address))
                .all(|it| it.id == *node)
        }
        _ => false,
    });
    taken.map(|step| step.address.clone()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn plans_follow_the_safety_rules((managers, lines) in any_world()) {
        let cluster = cluster_with(managers, &lines);
        let observed = cluster.observe();
        let text = serde_json::to_string(&observed.0).expect("text");
        let read: ReconcileState = serde_json::from_str(&text).expect("a state");
        prop_assert_eq!(&read, &observed.0, "the reconcile state survives serialization");
        let again = cluster.plan_after((read, observed.1.clone(), observed.2));
        let plan = cluster.plan_after(observed);
        prop_assert_eq!(&plan, &again, "the same inputs give the same plan");
        let state = new_state(&cluster, &plan);
        prop_assert!(state.to_bytes().is_ok());
        prop_assert_ne!(plan.cluster_state.as_deref(), Some(&cluster.state), "an unchanged state is not written");

        // I1, I2
        let (stopped, demoted) = stopped_voters(&cluster, &plan);
        prop_assert!(stopped.len() <= 1, "two managers at once: {stopped:?}");
        let stopped_managers = stopped_managers(&cluster, &plan);
        prop_assert!(stopped_managers.len() <= 1, "two managers at once, silent or not: {stopped_managers:?}");
        let approved = cluster.state.approvals.iter().any(|it| matches!(it, kit_model::Approval::Outage(_)));
        if (!stopped.is_empty() || demoted > 0) && !approved {
            let left = healthy(&cluster).len() - stopped.len();
            let majority = (entries(&cluster) - demoted) / 2 + 1;
            prop_assert!(left >= majority, "{left} of the {majority} that are needed are left");
        }

        for step in &plan.steps {
            // I11: the cluster state has an operation. The tag of a voter's volume needs none: the
            // next leader sees if it is missing.
            let is_tag = matches!(step.action, Action::MarkFormed { .. });
            prop_assert!(is_tag || state.intent(&step.address).is_some(), "no intent for {}", step.address);
            match &step.action {
                Action::CreateMachine(request) => {
                    // I4, I5, I10: a complete listing shows no machine, and the IP address is free.
                    prop_assert!(cluster.inventory.complete);
                    let alive = |state: MachineState| state != MachineState::Terminated;
                    prop_assert!(
                        !cluster.inventory.machines.iter().any(|it| it.ownership.address == request.address && alive(it.state))
                    );
                    if let Some(ip) = request.ip {
                        prop_assert!(!cluster.inventory.machines.iter().any(|it| it.ip == Some(ip) && alive(it.state)));
                        prop_assert!(!cluster.inventory.unmanaged.iter().any(|it| it.ip == ip));
                    }
                    // I12, I13: token and revision of the operation.
                    let intent = state.intent(&request.address).expect("an intent");
                    prop_assert_eq!(intent.generation, request.generation);
                    prop_assert_eq!(&intent.revision, &request.boot.revision);
                    let token = Token::of_generation(&state.uid, &request.address, request.generation);
                    prop_assert_eq!(&request.token, &token);
                    prop_assert!(state.revisions().any(|it| *it == request.boot.revision));
                    // I16: no fourth failure.
                    let failures = state.failures.get(&request.address).map_or(0, |it| it.count);
                    prop_assert!(failures < cluster.policy.max_failures);
                }
                Action::TerminateMachine { machine } => {
                    // I9, I19, I20: pending termination, listed, and not the own machine.
                    let operation = state.operations.get(&step.address).expect("an operation");
                    prop_assert!(operation.pending_termination.contains(machine));
                    let found = cluster.inventory.machines.iter().find(|it| it.id == *machine).expect("listed");
                    prop_assert!(found.ownership.address != cluster.me.member);
                }
                Action::RebootMachine { machine } => {
                    let found = cluster.inventory.machines.iter().find(|it| it.id == *machine).expect("listed");
                    prop_assert!(found.ownership.address != cluster.me.member);
                }
                Action::ForceDetach { machine, .. } => {
                    // I3: only from terminated machines.
                    let found = cluster.inventory.machines.iter().find(|it| it.id == *machine).expect("listed");
                    prop_assert!(found.state.is_terminal());
                }
                Action::AttachVolume { volume, machine } => {
                    // I5: only the volume of the same member.
                    let volume = cluster.inventory.volumes.iter().find(|it| it.id == *volume).expect("listed");
                    let machine = cluster.inventory.machines.iter().find(|it| it.id == *machine).expect("listed");
                    prop_assert_eq!(&volume.ownership.address, &machine.ownership.address);
                }
                Action::RemoveNode { node, .. } => {
                    // I17: no machine may come back as that node.
                    let node = cluster.swarm.nodes.iter().find(|it| it.id == *node).expect("listed");
                    prop_assert!(node.manager.is_none());
                    let may_return = cluster.inventory.machines.iter().any(|it| {
                        let other_serves = cluster.swarm.nodes.iter().any(|other| {
                            other.id != node.id
                                && other.address == node.address
                                && other.generation == Some(it.ownership.generation)
                                && other.state == kit_model::NodeState::Ready
                        });
                        Some(&it.ownership.address) == node.address.as_ref() && !it.state.is_terminal() && !other_serves
                    });
                    prop_assert!(!may_return);
                }
                _ => {}
            }
        }

        // A leader that steps down sends nothing.
        prop_assert!(plan.transfer_leadership.is_none() || plan.steps.is_empty());
    }
}
