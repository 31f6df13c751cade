//! Tests of a [`StateStore`].

use std::assert_matches;

use futures_util::future::join;
use kit_graph::sha256_hex;
use kit_model::{
    ClusterState, CommitResult, MAX_STATE_BYTES, RevisionId, StateStore, StateVersion, StoreError,
    Versioned,
};

/// New store for one test.
pub trait StoreWorld: Send + Sync {
    fn store(&self) -> &dyn StateStore;
}

/// Size that every store refuses.
const BEYOND_EVERY_LIMIT: usize = 64 << 20;

fn cluster_state(epoch: u64) -> ClusterState {
    let mut cluster_state = ClusterState::first("contract".into(), "sha256:0".into());
    cluster_state.epoch.0 = epoch;
    cluster_state
}

fn committed(result: &CommitResult) -> StateVersion {
    match result {
        CommitResult::Committed(version) => *version,
        other => panic!("expected a commit, found {other:?}"),
    }
}

async fn read(store: &dyn StateStore) -> Versioned<ClusterState> {
    store
        .cluster_state()
        .await
        .expect("readable")
        .expect("a cluster state")
}

fn revision_of(bytes: &[u8]) -> RevisionId {
    RevisionId::new(sha256_hex(bytes))
}

/// A missing cluster state is not an error.
pub async fn new_store_has_no_cluster_state(world: &impl StoreWorld) {
    assert_eq!(world.store().cluster_state().await, Ok(None));
}

/// A second creation is refused.
pub async fn cluster_state_is_created_once(world: &impl StoreWorld) {
    let store = world.store();
    let version = committed(&store.create_state(&cluster_state(1)).await);
    assert_eq!(
        store.create_state(&cluster_state(2)).await,
        CommitResult::Stale
    );
    assert_eq!(
        read(store).await,
        Versioned {
            version,
            value: cluster_state(1)
        }
    );
}

/// The next read returns the committed state with its version.
pub async fn committed_state_is_read_back(world: &impl StoreWorld) {
    let store = world.store();
    let first = committed(&store.create_state(&cluster_state(1)).await);
    let version = committed(&store.update_state(first, &cluster_state(2)).await);
    assert_eq!(
        read(store).await,
        Versioned {
            version,
            value: cluster_state(2)
        }
    );
}

/// An update must name the current version.
pub async fn outdated_version_is_refused(world: &impl StoreWorld) {
    let store = world.store();
    let first = committed(&store.create_state(&cluster_state(1)).await);
    committed(&store.update_state(first, &cluster_state(2)).await);
    assert_eq!(
        store.update_state(first, &cluster_state(3)).await,
        CommitResult::Stale
    );
}

/// A refused update is never committed later.
pub async fn refused_update_changes_nothing(world: &impl StoreWorld) {
    let store = world.store();
    let first = committed(&store.create_state(&cluster_state(1)).await);
    let second = committed(&store.update_state(first, &cluster_state(2)).await);
    assert_eq!(
        store.update_state(first, &cluster_state(3)).await,
        CommitResult::Stale
    );
    assert_eq!(
        read(store).await,
        Versioned {
            version: second,
            value: cluster_state(2)
        }
    );
    let third = committed(&store.update_state(second, &cluster_state(4)).await);
    assert_eq!(
        read(store).await,
        Versioned {
            version: third,
            value: cluster_state(4)
        }
    );
}

/// An update does not create the cluster state.
pub async fn update_before_creation_is_refused(world: &impl StoreWorld) {
    let store = world.store();
    assert_eq!(
        store.update_state(StateVersion(1), &cluster_state(1)).await,
        CommitResult::Stale
    );
    assert_eq!(store.cluster_state().await, Ok(None));
}

/// The same content gets a new version.
pub async fn versions_never_repeat(world: &impl StoreWorld) {
    let store = world.store();
    let mut version = committed(&store.create_state(&cluster_state(1)).await);
    let mut seen = vec![version];
    for _ in 0..20 {
        version = committed(&store.update_state(version, &cluster_state(1)).await);
        assert!(!seen.contains(&version), "version {version} is repeated");
        seen.push(version);
    }
}

/// Concurrent updates of one version exclude each other.
pub async fn one_of_two_concurrent_updates_is_committed(world: &impl StoreWorld) {
    let store = world.store();
    let first = committed(&store.create_state(&cluster_state(1)).await);
    let (two, three) = (cluster_state(2), cluster_state(3));
    let (one, other) = join(
        store.update_state(first, &two),
        store.update_state(first, &three),
    )
    .await;
    let expected = match (&one, &other) {
        (CommitResult::Committed(version), CommitResult::Stale) => Versioned {
            version: *version,
            value: two,
        },
        (CommitResult::Stale, CommitResult::Committed(version)) => Versioned {
            version: *version,
            value: three,
        },
        both => panic!("expected one commit, found {both:?}"),
    };
    assert_eq!(read(store).await, expected);
}

/// The former state stays.
pub async fn too_large_state_is_not_committed(world: &impl StoreWorld) {
    let store = world.store();
    let version = committed(&store.create_state(&cluster_state(1)).await);
    let mut large = cluster_state(2);
    large.paused = Some("x".repeat(MAX_STATE_BYTES));
    let result = store.update_state(version, &large).await;
    assert!(
        !matches!(result, CommitResult::Committed(_)),
        "more than {MAX_STATE_BYTES} bytes: {result:?}"
    );
    assert_eq!(
        read(store).await,
        Versioned {
            version,
            value: cluster_state(1)
        }
    );
}

/// A revision has the same bytes. Storing it again succeeds.
pub async fn revision_is_read_back(world: &impl StoreWorld) {
    let store = world.store();
    for bytes in [&b""[..], b"{}", &[0, 255, 10, 13, 128]] {
        let revision = revision_of(bytes);
        for _ in 0..2 {
            store.put_revision(&revision, bytes).await.expect("stored");
        }
        assert_eq!(
            store.revision(&revision).await.expect("readable").as_ref(),
            bytes
        );
    }
}

/// A missing revision is not reported as an unavailable store.
pub async fn missing_revision_is_named(world: &impl StoreWorld) {
    let revision = revision_of(b"missing");
    match world.store().revision(&revision).await {
        Err(StoreError::NoRevision(named)) => assert!(named.contains(revision.as_str()), "{named}"),
        other => panic!("expected NoRevision, found {other:?}"),
    }
}

/// Other content with the same ID does not replace it.
pub async fn stored_revision_never_changes(world: &impl StoreWorld) {
    let store = world.store();
    let revision = revision_of(b"first");
    store
        .put_revision(&revision, b"first")
        .await
        .expect("stored");
    let _refused_or_ignored = store.put_revision(&revision, b"second").await;
    assert_eq!(
        store.revision(&revision).await.expect("readable").as_ref(),
        b"first"
    );
}

/// The error has the size and the limit.
pub async fn too_large_revision_is_refused(world: &impl StoreWorld) {
    let store = world.store();
    let large = vec![b'x'; BEYOND_EVERY_LIMIT];
    let revision = revision_of(b"too large");
    match store.put_revision(&revision, &large).await {
        Err(StoreError::TooLarge { bytes, limit }) => {
            assert!(bytes == large.len() && limit < bytes)
        }
        other => panic!("expected a refusal, found {other:?}"),
    }
    assert_matches!(
        store.revision(&revision).await,
        Err(StoreError::NoRevision(_))
    );
}

/// Each revision is listed once, in order of ID.
pub async fn revisions_are_listed_in_order(world: &impl StoreWorld) {
    let store = world.store();
    let mut stored = Vec::new();
    for bytes in [b"one", b"two", b"six"] {
        let revision = revision_of(bytes);
        store.put_revision(&revision, bytes).await.expect("stored");
        stored.push(revision);
    }
    stored.sort();
    assert_eq!(store.revisions().await.expect("listed"), stored);
}
