//! Size limits and commit times of a real Swarm.

use std::assert_matches;
use std::time::{Duration, Instant};

use kit_graph::sha256_hex;
use kit_model::{ClusterState, CommitResult, MAX_STATE_BYTES, RevisionId, StateStore as _};
use kit_swarm_conformance::{StoreWorld as _, SwarmWorld as _};

use crate::lab::{leader, say, swarm};

/// Maximum median time of a commit on a busy machine: a tenth of a lease.
const MAX_COMMIT: Duration = Duration::from_secs(1);

/// Returns incompressible bytes.
fn noise(length: usize) -> Vec<u8> {
    let mut state = 88_172_645_463_325_252_u64;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_be_bytes()[0]
    };
    (0..length).map(|_| next()).collect()
}

#[tokio::test]
async fn largest_state_and_revision_are_stored() {
    let lab = swarm().await;
    let world = lab.fresh_store();
    let store = world.store();
    let mut cluster_state = ClusterState::first("limits".into(), "sha256:0".into());
    let CommitResult::Committed(version) = store.create_state(&cluster_state).await else {
        panic!("not created")
    };
    let used = cluster_state.to_bytes().unwrap().len() + r#","paused":"""#.len();
    cluster_state.paused = Some("x".repeat(MAX_STATE_BYTES - used));
    assert_eq!(cluster_state.to_bytes().unwrap().len(), MAX_STATE_BYTES);
    assert_matches!(
        store.update_state(version, &cluster_state).await,
        CommitResult::Committed(_)
    );
    assert_eq!(
        store.cluster_state().await.unwrap().unwrap().value,
        cluster_state
    );

    let bytes = noise(3_990_000);
    let revision = RevisionId::new(sha256_hex(&bytes));
    let begun = Instant::now();
    store.put_revision(&revision, &bytes).await.unwrap();
    let put = begun.elapsed();
    assert_eq!(store.revision(&revision).await.unwrap().as_ref(), bytes);
    say(&format!(
        "a revision of four parts: put in {:.1} s, read in {:.1} s",
        put.as_secs_f64(),
        (begun.elapsed() - put).as_secs_f64()
    ));
}

#[tokio::test]
async fn commit_time_is_short_compared_to_lease() {
    let lab = swarm().await;
    let leads = leader(&lab).await;
    for (via, who) in [(leads, "the leader"), ((leads + 1) % 3, "a follower")] {
        let manager = &lab.managers()[via].1;
        let mut current = manager.cluster_state().await.unwrap().unwrap();
        let mut took = Vec::new();
        for epoch in 1..=50 {
            current.value.epoch.0 += epoch;
            let begun = Instant::now();
            let CommitResult::Committed(version) =
                manager.update_state(current.version, &current.value).await
            else {
                panic!("not committed")
            };
            took.push(begun.elapsed());
            current.version = version;
        }
        took.sort_unstable();
        say(&format!(
            "a commit through {who}: median {:?}, maximum {:?} of 50",
            took[25], took[49]
        ));
        assert!(took[25] < MAX_COMMIT, "{took:?}");
    }
}
