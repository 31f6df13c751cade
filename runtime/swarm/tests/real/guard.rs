//! Protection of Kit's configs against the cleanup of unused ones.

use kit_graph::{ClusterKey, KEY_BYTES, sha256_hex};
use kit_model::{ClusterState, RevisionId, StateStore as _, SwarmControl as _, Workload};
use kit_swarm::ManagerEngine;
use kit_swarm_conformance::SwarmWorld as _;

use crate::lab::swarm;

#[tokio::test]
async fn only_kit_deletes_its_configs() {
    let lab = swarm().await;
    let (member, manager) = &lab.managers()[0];
    let store = ManagerEngine::without_unit(manager.engine().clone(), "guarded".into()).unwrap();
    let list = |kind| format!("docker {kind} ls -q --filter name=kit-guarded");
    let left_by_cleanup = || {
        let script = format!(
            "{0} | xargs docker config rm >/dev/null 2>&1; {0}",
            list("config")
        );
        lab.on(member, &script).lines().count()
    };
    let revision = RevisionId::new(sha256_hex(b"one"));
    store
        .create_state(&ClusterState::first("guarded".into(), revision.clone()))
        .await;
    store.guard_configs().await.unwrap();
    store.put_revision(&revision, b"one").await.unwrap();
    assert_eq!(left_by_cleanup(), 2);
    let key = ClusterKey::new([1; KEY_BYTES]);
    let (stored, tickets) = tokio::join!(store.store_key(&key), store.ticket_key());
    assert!(stored.is_ok() && tickets.is_ok());
    assert_eq!(left_by_cleanup(), 4);

    lab.on(member, "docker service rm kit-guarded-guard");
    store.guard_configs().await.unwrap();
    assert_eq!(left_by_cleanup(), 4, "a missing guard returns");

    let version = || {
        lab.on(
            member,
            "docker service inspect -f '{{.Version.Index}}' kit-guarded-guard",
        )
    };
    let before = version();
    store.guard_configs().await.unwrap();
    assert_eq!(version(), before, "an idle check writes nothing");

    let Workload::Services(services) = store.nodes_with_tasks().await.unwrap().workload else {
        panic!("the services are unknown")
    };
    assert!(
        !services
            .iter()
            .any(|service| service.name.ends_with("guard"))
    );

    store.delete_cluster().await.unwrap();
    store.guard_configs().await.unwrap();
    assert_eq!(
        lab.on(member, &["config", "service"].map(list).join(";")),
        ""
    );
}
