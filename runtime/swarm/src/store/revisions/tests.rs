//! Tests of the store with a fake engine that keeps configs like a Swarm.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kit_model::{ClusterState, CommitResult, StateStore};
use kit_swarm_conformance::StoreWorld;
use serde_json::{Value, json};

use super::*;
use crate::engine::tests::{FakeEngine, Reply, error_reply, reply};
use crate::store::RETAINED_REVISIONS;
use crate::store::pruning::{PENDING_DELETION_LABEL, PUT_LABEL};

/// Configs by ID, and the index of the last change.
#[derive(Default)]
struct Configs {
    by_id: BTreeMap<String, (u64, Value)>,
    index: u64,
}

impl Configs {
    fn answer(&mut self, request: &str) -> Reply {
        let mut words = request.splitn(3, ' ');
        let (method, target, body) = (
            words.next().unwrap(),
            words.next().unwrap(),
            words.next().unwrap_or_default(),
        );
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        if path.starts_with("/services") || path.starts_with("/secrets") {
            return error_reply(404, &format!("{path} not found"));
        }
        let path: Vec<&str> = path
            .trim_start_matches("/configs")
            .split('/')
            .filter(|part| !part.is_empty())
            .collect();
        let spec = || serde_json::from_str::<Value>(body).unwrap();
        match (method, path.as_slice()) {
            ("POST", ["create"]) => self.create(spec()),
            ("GET", []) => reply(
                &Value::from_iter(self.by_id.iter().map(|(id, kept)| shown(id, kept))).to_string(),
            ),
            (_, [name, ..]) => {
                let named = |(id, (_, spec)): (&String, &(u64, Value))| {
                    (id == name || spec["Name"] == **name).then(|| id.clone())
                };
                let Some(id) = self.by_id.iter().find_map(named) else {
                    return error_reply(404, &format!("config {name} not found"));
                };
                match method {
                    "GET" => reply(&shown(&id, &self.by_id[&id]).to_string()),
                    "DELETE" => {
                        self.by_id.remove(&id);
                        reply("")
                    }
                    _ => self.update(
                        &id,
                        query.strip_prefix("version=").unwrap().parse().unwrap(),
                        spec(),
                    ),
                }
            }
            other => panic!("{other:?}"),
        }
    }

    fn create(&mut self, spec: Value) -> Reply {
        if self
            .by_id
            .values()
            .any(|(_, kept)| kept["Name"] == spec["Name"])
        {
            return error_reply(
                409,
                "rpc error: code = AlreadyExists desc = it already exists",
            );
        }
        let data = STANDARD
            .decode(spec["Data"].as_str().unwrap_or_default())
            .unwrap();
        if data.is_empty() || data.len() > 1_024_000 || spec["Name"].as_str().unwrap().len() > 64 {
            return error_reply(
                400,
                "rpc error: code = InvalidArgument desc = no such config can be",
            );
        }
        self.index += 1;
        let id = format!("id{}", self.index);
        self.by_id.insert(id.clone(), (self.index, spec));
        reply(&json!({ "ID": id }).to_string())
    }

    fn update(&mut self, id: &str, version: u64, spec: Value) -> Reply {
        let kept = self.by_id.get_mut(id).unwrap();
        if kept.0 != version {
            return error_reply(
                500,
                "rpc error: code = Unknown desc = update out of sequence",
            );
        }
        if (&kept.1["Name"], &kept.1["Data"]) != (&spec["Name"], &spec["Data"]) {
            return error_reply(
                400,
                "rpc error: code = InvalidArgument desc = only updates to Labels are allowed",
            );
        }
        self.index += 1;
        *kept = (self.index, spec);
        reply("")
    }
}

fn shown(id: &str, (index, spec): &(u64, Value)) -> Value {
    json!({ "ID": id, "Version": { "Index": index }, "Spec": spec })
}

struct World {
    configs: Arc<Mutex<Configs>>,
    store: ManagerEngine,
    _fake: FakeEngine,
}

fn world() -> World {
    let configs = Arc::new(Mutex::new(Configs::default()));
    let answers = Arc::clone(&configs);
    let fake = FakeEngine::answering(move |request| {
        answers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .answer(request)
    });
    let store =
        ManagerEngine::without_unit(fake.engine.clone(), "contract".into()).expect("it fits");
    World {
        configs,
        store,
        _fake: fake,
    }
}

impl StoreWorld for World {
    fn store(&self) -> &dyn StateStore {
        &self.store
    }
}

impl World {
    fn named(&self, prefix: &str) -> Vec<String> {
        let configs = self.configs.lock().unwrap();
        let names = configs
            .by_id
            .values()
            .map(|(_, spec)| spec["Name"].as_str().unwrap().to_owned());
        names.filter(|name| name.starts_with(prefix)).collect()
    }

    /// Changes all configs whose names start with `prefix`.
    fn edit(&self, prefix: &str, edit: impl Fn(&mut Value)) {
        let mut configs = self.configs.lock().unwrap();
        let found = configs
            .by_id
            .values_mut()
            .filter(|(_, spec)| spec["Name"].as_str().unwrap().starts_with(prefix));
        found.for_each(|(_, spec)| edit(spec));
    }
}

kit_swarm_conformance::store_promises!(world());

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

fn revision_of(bytes: &[u8]) -> RevisionId {
    RevisionId::new(sha256_hex(bytes))
}

const REVISIONS: &str = "kit-contract-r-";

#[tokio::test]
async fn large_revision_is_split() {
    let world = world();
    for (length, configs) in [(900_000, 1), (1_200_000, 3), (3_900_000, 7)] {
        let bytes = noise(length);
        let revision = revision_of(&bytes);
        world.store.put_revision(&revision, &bytes).await.unwrap();
        assert_eq!(
            world.store.revision(&revision).await.unwrap().as_ref(),
            bytes
        );
        assert_eq!(
            world.named(REVISIONS).len(),
            configs,
            "after {length} bytes"
        );
    }
    assert_eq!(world.store.revisions().await.unwrap().len(), 3);
    let large = noise(4_100_000);
    let refused = world.store.put_revision(&revision_of(&large), &large).await;
    assert!(
        matches!(refused, Err(StoreError::TooLarge { bytes, limit: 4_000_000 }) if bytes > large.len())
    );
    assert_eq!(
        world.named(REVISIONS).len(),
        7,
        "a refused revision leaves no configs"
    );
}

#[tokio::test]
async fn damaged_revision_is_written_again() {
    let bytes = noise(1_200_000);
    let revision = revision_of(&bytes);
    let flip = |spec: &mut Value| {
        let mut data = STANDARD.decode(spec["Data"].as_str().unwrap()).unwrap();
        let middle = data.len() / 2;
        data[middle] ^= 1;
        spec["Data"] = STANDARD.encode(data).into();
    };
    let label = |spec: &mut Value| spec["Labels"][HASH_LABEL] = "other".into();
    for damage in [&flip as &dyn Fn(&mut Value), &label] {
        let world = world();
        world.store.put_revision(&revision, &bytes).await.unwrap();
        world.edit(REVISIONS, damage);
        let error = world.store.revision(&revision).await.unwrap_err();
        assert!(
            matches!(&error, StoreError::Corrupt(why) if why.contains(REVISIONS)),
            "{error:?}"
        );
        world.store.put_revision(&revision, &bytes).await.unwrap();
        assert_eq!(
            world.store.revision(&revision).await.unwrap().as_ref(),
            bytes
        );
    }
}

#[tokio::test]
async fn missing_part_is_an_error() {
    let world = world();
    let bytes = noise(1_200_000);
    world
        .store
        .put_revision(&revision_of(&bytes), &bytes)
        .await
        .unwrap();
    let is_part = |spec: &Value| spec["Labels"][PART_LABEL].is_string();
    world
        .configs
        .lock()
        .unwrap()
        .by_id
        .retain(|_, (_, spec)| !is_part(spec));
    let error = world
        .store
        .revision(&revision_of(&bytes))
        .await
        .unwrap_err();
    assert!(
        matches!(&error, StoreError::Corrupt(why) if why.contains("is gone")),
        "{error:?}"
    );
}

#[tokio::test]
async fn revisions_with_equal_name_prefix_differ() {
    let world = world();
    let one = revision_of(b"one");
    let alike = RevisionId::new(format!("{}{}", &one.as_str()[..23], "0".repeat(48)));
    world.store.put_revision(&one, b"one").await.unwrap();
    assert_matches!(
        world.store.revision(&alike).await,
        Err(StoreError::NoRevision(_))
    );
    assert_matches!(
        world.store.put_revision(&alike, b"two").await,
        Err(StoreError::Corrupt(_))
    );
    assert_eq!(world.store.revision(&one).await.unwrap().as_ref(), b"one");
}

#[tokio::test]
async fn old_unused_revisions_are_pruned() {
    let world = world();
    let bytes: Vec<Vec<u8>> = (0..14_u8).map(|number| vec![number]).collect();
    for one in &bytes {
        world
            .store
            .put_revision(&revision_of(one), one)
            .await
            .unwrap();
    }
    let cluster_state = ClusterState::first("contract".into(), revision_of(&bytes[0]));
    assert_matches!(
        world.store.create_state(&cluster_state).await,
        CommitResult::Committed(_)
    );
    world
        .store
        .put_revision(&revision_of(b"young"), b"young")
        .await
        .unwrap();
    assert_eq!(
        world.store.revisions().await.unwrap().len(),
        15,
        "no revision is old enough"
    );
    let age = |spec: &mut Value| {
        let put: u64 = spec["Labels"][PUT_LABEL].as_str().unwrap().parse().unwrap();
        spec["Labels"][PUT_LABEL] = (put - 4_000_000).to_string().into();
    };
    world.edit(REVISIONS, age);
    // Storing a revision again renews it.
    world
        .store
        .put_revision(&revision_of(&bytes[1]), &bytes[1])
        .await
        .unwrap();
    let left = world.store.revisions().await.unwrap();
    assert_eq!(left.len(), RETAINED_REVISIONS);
    for kept in [&bytes[0][..], &bytes[1], &bytes[13], b"young"] {
        assert!(left.contains(&revision_of(kept)), "{kept:?}");
    }
    assert!(!left.contains(&revision_of(&bytes[2])));
}

#[tokio::test]
async fn revision_in_deletion_is_created_again() {
    let world = world();
    let revision = revision_of(b"one");
    world.store.put_revision(&revision, b"one").await.unwrap();
    let before: Vec<String> = world
        .configs
        .lock()
        .unwrap()
        .by_id
        .keys()
        .cloned()
        .collect();
    world.edit(REVISIONS, |spec| {
        spec["Labels"][PENDING_DELETION_LABEL] = "".into()
    });
    assert_matches!(
        world.store.revision(&revision).await,
        Err(StoreError::NoRevision(_))
    );
    assert!(world.store.revisions().await.unwrap().is_empty());
    world.store.put_revision(&revision, b"one").await.unwrap();
    assert_eq!(
        world.store.revision(&revision).await.unwrap().as_ref(),
        b"one"
    );
    assert!(!world.configs.lock().unwrap().by_id.contains_key(&before[0]));
}

#[tokio::test]
async fn key_is_stored_once_and_never_in_errors() {
    let world = world();
    let (one, two) = (
        kit_graph::ClusterKey::new([1; 32]),
        kit_graph::ClusterKey::new([2; 32]),
    );
    assert!(world.store.key().await.unwrap().is_none());
    assert!(world.store.store_key(&one).await.unwrap());
    assert!(
        world.store.store_key(&one).await.unwrap(),
        "storing the same key again is no error"
    );
    assert!(!world.store.store_key(&two).await.unwrap());
    assert_eq!(
        world.store.key().await.unwrap().unwrap().expose(),
        one.expose()
    );
    world.edit("kit-contract-key", |spec| spec["Data"] = "c2hvcnQ=".into());
    let Err(StoreError::Corrupt(why)) = world.store.key().await else {
        panic!("a short key is an error")
    };
    assert!(
        why.contains("kit-contract-key") && !why.contains("short"),
        "{why}"
    );
}

#[tokio::test]
async fn ticket_key_is_created_once() {
    let world = world();
    let made = world.store.ticket_key().await.unwrap();
    assert_eq!(
        world.store.ticket_key().await.unwrap().expose(),
        made.expose()
    );
    assert!(
        world.store.key().await.unwrap().is_none(),
        "it differs from the key for secrets"
    );
    // Docker keeps it in base 64.
    world.edit("kit-contract-tickets", |spec| {
        spec["Data"] = "c2hvcnQ=".into()
    });
    assert_matches!(world.store.ticket_key().await, Err(StoreError::Corrupt(_)));
}

/// Managers with different versions of Kit use the same configs during an upgrade.
#[test]
fn stored_labels_never_change() {
    let labels = [
        REVISION_LABEL,
        PART_LABEL,
        PARTS_LABEL,
        HASH_LABEL,
        PUT_LABEL,
        PENDING_DELETION_LABEL,
    ];
    assert_eq!(
        labels,
        [
            "kit.revision",
            "kit.part-of",
            "kit.parts",
            "kit.sha256",
            "kit.put-ms",
            "kit.condemned"
        ]
    );
}
