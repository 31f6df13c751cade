//! Isolates, freezes or kills the Swarm leader, and records what each manager reports, with time
//! limits.

use std::assert_matches;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kit_model::{
    Address, ClusterState, CommitResult, LeaderDetector as _, Leadership, StateStore as _,
    StateVersion, StoreError, Versioned,
};
use kit_swarm::ManagerEngine;
use kit_swarm_conformance::SwarmWorld as _;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::lab::{Lab, leader, say, swarm};

/// Maximum time for which a leader that cannot commit may report that it leads: the measured time
/// plus 50 %. The planner does not rely on it, but operators see two leaders.
const MAX_STALE_CLAIM: Duration = Duration::from_secs(35);

/// Maximum duration of an election on a busy machine.
const MAX_ELECTION: Duration = Duration::from_secs(60);

/// Maximum duration of a request: Docker's timeouts and a margin.
const MAX_CALL: Duration = Duration::from_secs(13);

/// Leadership reported by each manager, recorded continuously.
struct Claims {
    begun: Instant,
    seen: Arc<Mutex<Vec<(Duration, usize, Leadership)>>>,
    watchers: JoinSet<()>,
    names: Vec<Address>,
}

impl Claims {
    fn watch(lab: &Lab) -> Self {
        let (begun, seen, mut watchers) = (
            Instant::now(),
            Arc::new(Mutex::new(Vec::new())),
            JoinSet::new(),
        );
        for (index, (_, manager)) in lab.managers().iter().enumerate() {
            let (manager, seen) = (manager.clone(), Arc::clone(&seen));
            watchers.spawn(async move {
                loop {
                    let asked = Instant::now();
                    let claim = manager.observe().await;
                    assert!(
                        asked.elapsed() < MAX_CALL,
                        "a query took {:?}",
                        asked.elapsed()
                    );
                    seen.lock().unwrap().push((begun.elapsed(), index, claim));
                    sleep(Duration::from_millis(250)).await;
                }
            });
        }
        Self {
            begun,
            seen,
            watchers,
            names: lab
                .managers()
                .iter()
                .map(|(address, _)| address.clone())
                .collect(),
        }
    }

    fn at(&self) -> Duration {
        self.begun.elapsed()
    }

    /// Returns the last report of a manager since `since`.
    fn last(&self, index: usize, since: Duration) -> Option<Leadership> {
        let seen = self.seen.lock().unwrap();
        seen.iter()
            .rev()
            .find(|(at, who, _)| *who == index && *at >= since)
            .map(|(_, _, claim)| claim.clone())
    }

    /// Returns the time at which a manager last reported that it leads.
    fn last_claim(&self, index: usize) -> Option<Duration> {
        let seen = self.seen.lock().unwrap();
        seen.iter()
            .rev()
            .find(|(_, who, claim)| *who == index && *claim == Leadership::Leader)
            .map(|(at, _, _)| *at)
    }

    /// Waits until one of `others` reports that it leads, and returns it.
    async fn elected(&self, others: &[usize], since: Duration) -> usize {
        while self.at() < since + MAX_ELECTION {
            let found = others
                .iter()
                .find(|index| self.last(**index, since) == Some(Leadership::Leader));
            if let Some(index) = found {
                return *index;
            }
            sleep(Duration::from_millis(100)).await;
        }
        panic!("no leader elected within {MAX_ELECTION:?}")
    }

    /// Waits until a manager stops reporting that it leads, and returns the time of its last such
    /// report.
    async fn let_go(&self, index: usize, since: Duration) -> Duration {
        while self.at() < since + MAX_STALE_CLAIM + MAX_CALL {
            if self
                .last(index, since)
                .is_some_and(|claim| claim != Leadership::Leader)
            {
                return self.last_claim(index).unwrap_or_default();
            }
            sleep(Duration::from_millis(100)).await;
        }
        panic!("{} still reports that it leads", self.names[index])
    }

    /// Prints all changes, and returns the periods in which two managers reported that they lead.
    fn changes(self, drill: &str) -> Vec<(Duration, Duration)> {
        drop(self.watchers);
        let seen = self.seen.lock().unwrap();
        let mut text = format!("{drill}:");
        let mut last: Vec<Option<Leadership>> = vec![None; self.names.len()];
        let (mut overlaps, mut since) = (Vec::new(), None);
        for (at, index, claim) in seen.iter() {
            if last[*index].as_ref() != Some(claim) {
                let _ = write!(
                    text,
                    "\n  {:6.1} s  {}  {claim:?}",
                    at.as_secs_f64(),
                    self.names[*index]
                );
                last[*index] = Some(claim.clone());
            }
            let claims = last
                .iter()
                .filter(|claim| **claim == Some(Leadership::Leader))
                .count();
            match (claims > 1, since) {
                (true, None) => since = Some(*at),
                (false, Some(begun)) => {
                    overlaps.push((begun, *at));
                    since = None;
                }
                _ => {}
            }
        }
        overlaps.extend(since.map(|begun| (begun, self.begun.elapsed())));
        for (begun, ended) in &overlaps {
            let _ = write!(
                text,
                "\n  two leaders from {:.1} s on, for {:.1} s",
                begun.as_secs_f64(),
                (*ended - *begun).as_secs_f64()
            );
        }
        say(&text);
        overlaps
    }
}

fn others(index: usize) -> Vec<usize> {
    (0..3).filter(|other| *other != index).collect()
}

async fn cluster_state(manager: &ManagerEngine) -> Versioned<ClusterState> {
    manager
        .cluster_state()
        .await
        .expect("the head is readable")
        .expect("there is a head")
}

/// Returns the state with another reason for a pause, to distinguish the writes.
fn marked(cluster_state: &ClusterState, mark: &str) -> ClusterState {
    ClusterState {
        paused: Some(mark.to_owned()),
        ..cluster_state.clone()
    }
}

/// Writes the state, and checks the duration.
async fn write(
    manager: &ManagerEngine,
    base: StateVersion,
    cluster_state: &ClusterState,
) -> CommitResult {
    let asked = Instant::now();
    let result = manager.update_state(base, cluster_state).await;
    assert!(
        asked.elapsed() < MAX_CALL * 2,
        "a write took {:?}",
        asked.elapsed()
    );
    result
}

/// Waits until a manager returns this state.
async fn shows(manager: &ManagerEngine, expected: &Versioned<ClusterState>) {
    let deadline = Instant::now() + MAX_ELECTION * 2;
    loop {
        let read = manager.cluster_state().await;
        match &read {
            Ok(Some(cluster_state)) if cluster_state == expected => return,
            Ok(Some(_)) | Err(StoreError::Unavailable(_)) if Instant::now() < deadline => {}
            _ => panic!("expected {expected:?}, found {read:?}"),
        }
        sleep(Duration::from_millis(300)).await;
    }
}

/// Checks that no write through the old leader is committed, regardless of what it reports, and
/// that a write through the new one is.
async fn loses_its_lead(
    lab: &Lab,
    claims: &Claims,
    old: usize,
    since: Duration,
    base: &Versioned<ClusterState>,
) -> Versioned<ClusterState> {
    let (_, stale) = &lab.managers()[old];
    let mark = marked(&base.value, "by the old leader");
    let others = others(old);
    let writes = async {
        let mut changes = Vec::new();
        loop {
            let result = write(stale, base.version, &mark).await;
            assert!(
                !matches!(result, CommitResult::Committed(_)),
                "the old leader committed: {result:?}"
            );
            changes.push(result);
            sleep(Duration::from_secs(1)).await;
        }
    };
    let new = tokio::select! {
        new = claims.elected(&others, since) => new,
        () = writes => unreachable!("writes never end"),
    };
    let took = claims.at() - since;
    let (_, manager) = &lab.managers()[new];
    let before = cluster_state(manager).await;
    let CommitResult::Committed(version) = write(
        manager,
        before.version,
        &marked(&before.value, "by the new one"),
    )
    .await
    else {
        panic!("the new leader commits nothing")
    };
    let committed = Versioned {
        version,
        value: marked(&before.value, "by the new one"),
    };
    say(&format!(
        "  {} leads {:.1} s after {} failed",
        claims.names[new],
        took.as_secs_f64(),
        claims.names[old]
    ));
    let late = write(stale, base.version, &mark).await;
    assert!(
        !matches!(late, CommitResult::Committed(_)),
        "a late write was committed: {late:?}"
    );
    committed
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn isolated_leader_commits_nothing() {
    let lab = swarm().await;
    let old = leader(&lab).await;
    let (address, manager) = lab.managers()[old].clone();
    let claims = Claims::watch(&lab);
    let base = cluster_state(&manager).await;
    sleep(Duration::from_secs(1)).await;
    let since = claims.at();
    lab.cut(&address).await;
    // The old leader returns the last state that it knows, or an error.
    let known = manager.cluster_state().await;
    assert_matches!(known, Ok(Some(_)) | Err(StoreError::Unavailable(_)));
    let committed = loses_its_lead(&lab, &claims, old, since, &base).await;
    let claimed = claims.let_go(old, since).await;
    say(&format!(
        "  isolated, it reported that it leads for {:.1} s",
        claimed.saturating_sub(since).as_secs_f64()
    ));
    assert!(claimed.saturating_sub(since) < MAX_STALE_CLAIM);
    lab.mend().await;
    shows(&manager, &committed).await;
    claims.changes("a leader cut off");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resumed_leader_commits_nothing() {
    let lab = swarm().await;
    let old = leader(&lab).await;
    let (address, manager) = lab.managers()[old].clone();
    let claims = Claims::watch(&lab);
    let base = cluster_state(&manager).await;
    sleep(Duration::from_secs(1)).await;
    let since = claims.at();
    lab.freeze(&address);
    let committed = loses_its_lead(&lab, &claims, old, since, &base).await;
    let before = claims.at();
    assert!(
        !matches!(
            claims.last(old, since),
            Some(Leadership::Leader | Leadership::Follower(_))
        ),
        "it is frozen"
    );
    // The resumed leader still believes that it leads.
    let stale = marked(&committed.value, "by the thawed one");
    let named = StateVersion(committed.version.0 - 1);
    lab.thaw(&address);
    for _ in 0..3 {
        let result = write(&manager, named, &stale).await;
        assert!(
            !matches!(result, CommitResult::Committed(_)),
            "the thawed leader committed: {result:?}"
        );
    }
    shows(&manager, &committed).await;
    let claimed = claims.let_go(old, before).await;
    say(&format!(
        "  resumed, it reported that it leads for {:.1} s",
        claimed.saturating_sub(before).as_secs_f64()
    ));
    assert!(claimed.saturating_sub(before) < MAX_STALE_CLAIM);
    claims.changes("a leader frozen");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_leader_is_replaced() {
    let lab = swarm().await;
    let old = leader(&lab).await;
    let (address, manager) = lab.managers()[old].clone();
    let claims = Claims::watch(&lab);
    let base = cluster_state(&manager).await;
    sleep(Duration::from_secs(1)).await;
    let since = claims.at();
    lab.kill(&address).await;
    assert_matches!(
        manager.observe().await,
        Leadership::Unknown(_),
        "no answer is unknown"
    );
    assert_matches!(
        manager.cluster_state().await,
        Err(StoreError::Unavailable(_)),
        "the store is unavailable"
    );
    loses_its_lead(&lab, &claims, old, since, &base).await;
    assert!(
        claims.changes("a leader killed").is_empty(),
        "a killed leader reports nothing"
    );
}

/// A write that timed out may be committed once the managers are connected again. It opened no
/// lease, and the next read shows it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_without_answer_can_be_committed_later() {
    let lab = swarm().await;
    let old = leader(&lab).await;
    let (address, manager) = lab.managers()[old].clone();
    let before = cluster_state(&manager).await;
    lab.cut(&address).await;
    let late = marked(&before.value, "late");
    let result = write(&manager, before.version, &late).await;
    assert_matches!(result, CommitResult::Unknown(_));
    lab.mend().await;
    let deadline = Instant::now() + MAX_ELECTION * 2;
    let via = &lab.managers()[others(old)[0]].1;
    // A successful write settles it, because the pending one then names an old version.
    let settled = loop {
        assert!(Instant::now() < deadline, "the Swarm does not recover");
        if let Ok(Some(current)) = via.cluster_state().await {
            assert!(
                current.value == before.value || current.value == late,
                "unexpected state: {current:?}"
            );
            let next = marked(&current.value, "settled");
            if let CommitResult::Committed(version) = write(via, current.version, &next).await {
                say(&format!(
                    "  the write without an answer was {}committed",
                    if current.value == late { "" } else { "not " }
                ));
                break Versioned {
                    version,
                    value: next,
                };
            }
        }
        sleep(Duration::from_millis(500)).await;
    };
    for (_, manager) in lab.managers() {
        shows(manager, &settled).await;
    }
    let again = write(&manager, before.version, &late).await;
    assert!(!matches!(again, CommitResult::Committed(_)), "{again:?}");
    shows(via, &settled).await;
}
