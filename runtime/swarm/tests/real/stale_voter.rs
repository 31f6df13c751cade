//! A manager that lost its state and joined again leaves its old node, which still counts as a
//! voter.

use std::assert_matches;
use std::time::{Duration, Instant};

use kit_model::{
    Action, Address, Authority, Availability, BootInstant, Call, CallId, CommitResult, Epoch, Node,
    NodeRole, NodeState, Outcome, StateStore as _, SwarmControl, SwarmView,
};
use kit_swarm::ManagerEngine;
use kit_swarm_conformance::SwarmWorld as _;
use tokio::time::sleep;

use crate::lab::{leader, say, swarm};

/// Timeout for changes of a node's state or role.
const TIME_LIMIT: Duration = Duration::from_secs(120);

async fn until<T>(
    manager: &ManagerEngine,
    what: &str,
    observe: impl Fn(&SwarmView) -> Option<T>,
) -> T {
    let deadline = Instant::now() + TIME_LIMIT;
    let mut last = Err("nothing was seen".to_owned());
    while Instant::now() < deadline {
        last = manager.nodes().await.map_err(|error| error.to_string());
        if let Some(found) = last.as_ref().ok().and_then(&observe) {
            return found;
        }
        sleep(Duration::from_millis(300)).await;
    }
    panic!("{TIME_LIMIT:?} passed without {what}: {last:#?}")
}

async fn sent(manager: &ManagerEngine, action: Action) -> Outcome {
    let call = Call {
        id: CallId(1),
        address: "managers.m1".into(),
        authority: Authority::Lease(Epoch(1)),
        not_after: BootInstant::MAX,
        action,
    };
    SwarmControl::send(manager, &call, &|| Ok(())).await
}

fn entries<'a>(seen: &'a SwarmView, address: &'a Address) -> Vec<&'a Node> {
    seen.nodes
        .iter()
        .filter(|node| node.claims(address))
        .collect()
}

#[tokio::test]
async fn rejoined_manager_leaves_stale_voter() {
    let lab = swarm().await;
    let leads = leader(&lab).await;
    let (through, manager) = lab.managers()[leads].clone();
    let wiped = lab.managers()[(leads + 1) % 3].0.clone();
    let former = until(&manager, "its entry", |seen| {
        entries(seen, &wiped).first().map(|node| node.id.clone())
    })
    .await;

    lab.rejoin_wiped(&wiped, &through);
    // Two nodes with the same IP, both voters: four votes at three addresses.
    let (ghost, new) = until(&manager, "two entries", |seen| {
        let ghost = entries(seen, &wiped)
            .into_iter()
            .find(|node| node.id == former)?
            .clone();
        let new = entries(seen, &wiped)
            .into_iter()
            .find(|node| node.id != former && node.is_healthy_voter())?
            .clone();
        let votes = seen
            .nodes
            .iter()
            .filter(|node| node.manager.is_some())
            .count();
        (votes == 4).then_some((ghost, new))
    })
    .await;
    assert_eq!(ghost.ip, new.ip);
    assert_eq!(new.claim, ghost.claim);
    say(&format!(
        "stale voter after rejoining {:?}, {:?}",
        ghost.state, ghost.manager
    ));

    // The Swarm removes the old node only after its demotion.
    let down = until(&manager, "the former entry down", |seen| {
        entries(seen, &wiped)
            .into_iter()
            .find(|node| node.id == former && node.state == NodeState::Down)
            .cloned()
    })
    .await;
    let remove = Action::RemoveNode {
        force: false,
        node: former.clone(),
    };
    assert_matches!(
        sent(&manager, remove.clone()).await,
        Outcome::Refused(_),
        "a voter cannot be removed"
    );
    let demote = Action::SetRole {
        node: former.clone(),
        version: down.version,
        role: NodeRole::Worker,
    };
    assert_eq!(sent(&manager, demote).await, Outcome::Done);
    until(&manager, "its vote gone", |seen| {
        entries(seen, &wiped)
            .into_iter()
            .find(|node| node.id == former)?
            .manager
            .is_none()
            .then_some(())
    })
    .await;
    assert_eq!(sent(&manager, remove.clone()).await, Outcome::Done);
    assert_eq!(
        sent(&manager, remove).await,
        Outcome::Done,
        "a removed node is no error"
    );
    let left = until(&manager, "three voters", |seen| {
        (seen.nodes.len() == 4).then(|| seen.clone())
    })
    .await;
    assert_eq!(
        entries(&left, &wiped)
            .iter()
            .map(|node| &node.id)
            .collect::<Vec<_>>(),
        [&new.id]
    );
    assert_eq!(
        left.nodes
            .iter()
            .filter(|node| node.is_healthy_voter())
            .count(),
        3
    );

    // The new node works like the old one.
    let (_, again) = lab
        .managers()
        .iter()
        .find(|(address, _)| *address == wiped)
        .expect("a manager");
    let cluster_state = again
        .cluster_state()
        .await
        .expect("readable")
        .expect("there is a head");
    assert_matches!(
        again
            .update_state(cluster_state.version, &cluster_state.value)
            .await,
        CommitResult::Committed(_)
    );
    let drain = |node: &Node, availability| Action::SetAvailability {
        node: node.id.clone(),
        version: node.version,
        availability,
    };
    for availability in [Availability::Drain, Availability::Active] {
        let now = until(again, "the new entry", |seen| {
            entries(seen, &wiped).first().map(|node| (*node).clone())
        })
        .await;
        assert_eq!(sent(again, drain(&now, availability)).await, Outcome::Done);
        until(&manager, "it set", |seen| {
            entries(seen, &wiped)
                .into_iter()
                .find(|node| node.availability == availability)
                .map(|_| ())
        })
        .await;
    }
}
