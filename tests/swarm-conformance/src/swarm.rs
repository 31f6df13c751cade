//! Tests of a Swarm: [`LeaderDetector`], [`SwarmControl`] and its [`StateStore`].

use std::assert_matches;
use std::time::Duration;

use async_trait::async_trait;
use kit_model::{
    Action, Address, Authority, Availability, BootInstant, Call, CallId, ClusterState,
    CommitResult, Epoch, LeaderDetector, Leadership, Node, NodeRole, NodeState, Outcome,
    StateStore, SwarmControl, Versioned,
};

/// Swarm for one test: three managers and a worker, all ready, with a cluster state.
#[async_trait]
pub trait SwarmWorld: Send + Sync {
    type ManagerConnection: LeaderDetector + SwarmControl + StateStore;
    /// Returns the three managers.
    fn managers(&self) -> &[(Address, Self::ManagerConnection)];
    /// Terminates the machine of a manager.
    async fn kill(&self, manager: &Address);
    /// Disconnects a manager from the others.
    async fn cut(&self, manager: &Address);
    /// Reconnects all managers.
    async fn mend(&self);
    /// Waits for this time.
    async fn pass(&self, duration: Duration);
    /// Maximum time of an election and of the changes of node states after it.
    fn timeout(&self) -> Duration;
}

/// Number of observations during the maximum time.
const ATTEMPTS: u32 = 60;

/// Waits until `look` returns a value.
async fn until<W: SwarmWorld, T>(world: &W, what: &str, observe: impl AsyncFn() -> Option<T>) -> T {
    for _ in 0..=ATTEMPTS {
        if let Some(seen) = observe().await {
            return seen;
        }
        world.pass(world.timeout() / ATTEMPTS).await;
    }
    panic!("no {what} within {} ms", world.timeout().as_millis());
}

/// Returns the manager among `indices` that is the leader and lists the nodes.
async fn leader_among<W: SwarmWorld>(world: &W, indices: &[usize]) -> usize {
    until(world, "leader", async || {
        for index in indices {
            let manager = &world.managers()[*index].1;
            if manager.observe().await == Leadership::Leader && manager.nodes().await.is_ok() {
                return Some(*index);
            }
        }
        None
    })
    .await
}

async fn leader<W: SwarmWorld>(world: &W) -> usize {
    leader_among(world, &[0, 1, 2]).await
}

fn others(index: usize) -> Vec<usize> {
    (0..3).filter(|other| *other != index).collect()
}

async fn nodes<W: SwarmWorld>(world: &W, via: usize) -> Vec<Node> {
    world.managers()[via]
        .1
        .nodes_with_tasks()
        .await
        .expect("readable")
        .nodes
}

async fn node_of<W: SwarmWorld>(world: &W, via: usize, address: &Address) -> Node {
    let found = nodes(world, via)
        .await
        .into_iter()
        .find(|node| node.claims(address));
    found.expect("a node")
}

async fn cluster_state<W: SwarmWorld>(world: &W, via: usize) -> Versioned<ClusterState> {
    world.managers()[via]
        .1
        .cluster_state()
        .await
        .expect("readable")
        .expect("a cluster state")
}

async fn send<W: SwarmWorld>(world: &W, via: usize, action: Action) -> Outcome {
    let call = Call {
        id: CallId(1),
        address: "contract".into(),
        authority: Authority::Lease(Epoch(1)),
        not_after: BootInstant::MAX,
        action,
    };
    SwarmControl::send(&world.managers()[via].1, &call, &|| Ok(())).await
}

async fn worker<W: SwarmWorld>(world: &W, via: usize) -> Node {
    nodes(world, via)
        .await
        .into_iter()
        .find(|node| node.manager.is_none())
        .expect("a worker")
}

/// One manager reports itself as leader, and the others name it.
pub async fn followers_name_the_leader(world: &impl SwarmWorld) {
    let leader = leader(world).await;
    let address = world.managers()[leader].0.clone();
    for other in others(leader) {
        assert_eq!(
            world.managers()[other].1.observe().await,
            Leadership::Follower(Some(address.clone()))
        );
    }
}

/// Three nodes vote, and one of them leads.
pub async fn all_managers_list_the_same_voters(world: &impl SwarmWorld) {
    let leader = leader(world).await;
    let expected: Vec<_> = nodes(world, leader)
        .await
        .into_iter()
        .map(|node| node.id)
        .collect();
    for via in 0..3 {
        let seen = nodes(world, via).await;
        assert_eq!(
            seen.iter().filter(|node| node.is_healthy_voter()).count(),
            3
        );
        assert_eq!(
            seen.iter()
                .filter(|node| node.manager.is_some_and(|status| status.leader))
                .count(),
            1
        );
        assert_eq!(
            seen.into_iter().map(|node| node.id).collect::<Vec<_>>(),
            expected
        );
    }
}

/// A commit through a follower is visible everywhere.
pub async fn committed_state_is_read_on_all_managers(world: &impl SwarmWorld) {
    let via = others(leader(world).await)[0];
    let mut changed = cluster_state(world, via).await;
    changed.value.epoch.0 += 1;
    let CommitResult::Committed(version) = world.managers()[via]
        .1
        .update_state(changed.version, &changed.value)
        .await
    else {
        panic!("expected a commit")
    };
    for through in 0..3 {
        assert_eq!(
            cluster_state(world, through).await,
            Versioned {
                version,
                value: changed.value.clone()
            }
        );
    }
}

/// The loss of the leader loses no commit.
pub async fn new_leader_has_the_committed_state(world: &impl SwarmWorld) {
    let first = leader(world).await;
    let before = cluster_state(world, first).await;
    world.kill(&world.managers()[first].0).await;
    let next = leader_among(world, &others(first)).await;
    assert_eq!(cluster_state(world, next).await, before);
}

/// The new leader first reports the lost node as unknown, and in the end only that node as down.
///
/// In between, a running worker can be down too. The leader gives each node about 30 s to register,
/// and a worker picks a manager at random for each attempt, also the lost one. A manager uses its
/// own engine. Seen with Docker 20.10.24; see swarmkit's `agent/agent.go` and
/// `manager/dispatcher/nodes.go`.
pub async fn only_the_lost_node_is_down_after_an_election(world: &impl SwarmWorld) {
    let first = leader(world).await;
    let lost = world.managers()[first].0.clone();
    world.kill(&lost).await;
    let next = leader_among(world, &others(first)).await;

    let first_state = until(world, "new state of the lost node", async || {
        let state = node_of(world, next, &lost).await.state;
        (state != NodeState::Ready).then_some(state)
    })
    .await;
    assert_eq!(first_state, NodeState::Unknown);

    let has_final_state = |node: &Node| match node.state {
        NodeState::Down => node.claims(&lost),
        NodeState::Ready => !node.claims(&lost),
        _ => false,
    };
    until(
        world,
        "state in which only the lost node is down",
        async || {
            let nodes = nodes(world, next).await;
            let mut running_managers = nodes
                .iter()
                .filter(|node| node.manager.is_some() && !node.claims(&lost));
            let down = running_managers.find(|node| node.state == NodeState::Down);
            assert_eq!(down, None, "a running manager is down");
            nodes.iter().all(has_final_state).then_some(())
        },
    )
    .await;
}

/// A write without an answer may be committed after the leader is connected again.
pub async fn partitioned_leader_commits_nothing(world: &impl SwarmWorld) {
    let old = leader(world).await;
    let (address, manager) = &world.managers()[old];
    let mut stale = cluster_state(world, old).await;
    world.cut(address).await;
    let new = leader_among(world, &others(old)).await;
    let before = cluster_state(world, new).await;
    stale.value.epoch.0 += 100;
    let result = manager.update_state(stale.version, &stale.value).await;
    assert!(!matches!(result, CommitResult::Committed(_)), "{result:?}");
    assert_eq!(cluster_state(world, new).await, before);
    world.mend().await;
    world.pass(world.timeout()).await;
    let new = leader(world).await;
    let after = cluster_state(world, new).await;
    let late = matches!(result, CommitResult::Unknown(_)) && after.value == stale.value;
    assert!(
        after == before || late,
        "{result:?}, and then {after:?} after {before:?}"
    );
}

/// It reads what was committed since.
pub async fn reconnected_leader_follows(world: &impl SwarmWorld) {
    let old = leader(world).await;
    world.cut(&world.managers()[old].0).await;
    let new = leader_among(world, &others(old)).await;
    let mut changed = cluster_state(world, new).await;
    changed.value.epoch.0 += 1;
    let result = world.managers()[new]
        .1
        .update_state(changed.version, &changed.value)
        .await;
    assert_matches!(result, CommitResult::Committed(_));
    world.mend().await;
    until(world, "follower", async || {
        let manager = &world.managers()[old].1;
        matches!(manager.observe().await, Leadership::Follower(Some(_))).then_some(())
    })
    .await;
    assert_eq!(cluster_state(world, old).await.value, changed.value);
}

/// One of three managers cannot commit.
pub async fn nothing_is_committed_without_a_majority(world: &impl SwarmWorld) {
    let last = leader(world).await;
    let before = cluster_state(world, last).await;
    for other in others(last) {
        world.kill(&world.managers()[other].0).await;
    }
    let manager = &world.managers()[last].1;
    for _ in 0..2 {
        let result = manager.update_state(before.version, &before.value).await;
        assert!(!matches!(result, CommitResult::Committed(_)), "{result:?}");
        world.pass(world.timeout()).await;
    }
    assert_ne!(manager.observe().await, Leadership::Leader);
}

/// A change must name the current version of the node.
pub async fn outdated_node_version_is_refused(world: &impl SwarmWorld) {
    let via = leader(world).await;
    let node = worker(world, via).await;
    let labels = |text: &str| Action::SetLabels {
        node: node.id.clone(),
        version: node.version,
        labels: [("contract".to_owned(), text.to_owned())].into(),
    };
    assert_eq!(send(world, via, labels("one")).await, Outcome::Done);
    assert_matches!(send(world, via, labels("two")).await, Outcome::Refused(_));
    assert_eq!(worker(world, via).await.labels["contract"], "one");
}

/// A manager must be demoted first.
pub async fn voter_is_not_removed(world: &impl SwarmWorld) {
    let via = leader(world).await;
    let dead = world.managers()[others(via)[0]].0.clone();
    world.kill(&dead).await;
    until(world, "node that is down", async || {
        (node_of(world, via, &dead).await.state == NodeState::Down).then_some(())
    })
    .await;
    let node = node_of(world, via, &dead).await;
    assert_matches!(
        send(
            world,
            via,
            Action::RemoveNode {
                node: node.id,
                force: false
            }
        )
        .await,
        Outcome::Refused(_)
    );
    assert!(node_of(world, via, &dead).await.manager.is_some());
}

/// Only a node that is down can be removed.
pub async fn ready_node_is_not_removed(world: &impl SwarmWorld) {
    let via = leader(world).await;
    let node = worker(world, via).await;
    assert_matches!(
        send(
            world,
            via,
            Action::RemoveNode {
                node: node.id,
                force: false
            }
        )
        .await,
        Outcome::Refused(_)
    );
}

/// Then it can be removed if it is down.
pub async fn demoted_manager_loses_its_vote(world: &impl SwarmWorld) {
    let via = leader(world).await;
    let dead = world.managers()[others(via)[0]].0.clone();
    world.kill(&dead).await;
    until(world, "node that is down", async || {
        (node_of(world, via, &dead).await.state == NodeState::Down).then_some(())
    })
    .await;
    let node = node_of(world, via, &dead).await;
    let demote = Action::SetRole {
        node: node.id.clone(),
        version: node.version,
        role: NodeRole::Worker,
    };
    assert_eq!(send(world, via, demote).await, Outcome::Done);
    until(world, "demoted node", async || {
        node_of(world, via, &dead)
            .await
            .manager
            .is_none()
            .then_some(())
    })
    .await;
    assert_eq!(
        send(
            world,
            via,
            Action::RemoveNode {
                node: node.id,
                force: false
            }
        )
        .await,
        Outcome::Done
    );
    assert!(
        nodes(world, via)
            .await
            .iter()
            .all(|node| !node.claims(&dead))
    );
}

/// It stays ready.
pub async fn drained_node_loses_its_tasks(world: &impl SwarmWorld) {
    let via = leader(world).await;
    let node = worker(world, via).await;
    let drain = Action::SetAvailability {
        node: node.id,
        version: node.version,
        availability: Availability::Drain,
    };
    assert_eq!(send(world, via, drain).await, Outcome::Done);
    until(world, "node without tasks", async || {
        (worker(world, via).await.running_tasks == 0).then_some(())
    })
    .await;
    let node = worker(world, via).await;
    assert_eq!(
        (node.availability, node.state),
        (Availability::Drain, NodeState::Ready)
    );
}

/// Another manager is elected.
pub async fn stopped_docker_no_longer_leads(world: &impl SwarmWorld) {
    let first = leader(world).await;
    world.managers()[first]
        .1
        .stop_local_engine()
        .await
        .expect("stopped");
    assert_ne!(
        world.managers()[first].1.observe().await,
        Leadership::Leader
    );
    let next = leader_among(world, &others(first)).await;
    assert_ne!(next, first);
}
