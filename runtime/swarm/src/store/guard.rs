//! The guard: a service without tasks that uses all of a cluster's configs, and its seal. Docker refuses to delete
//! a config that a service uses, so a cleanup of unused configs leaves the cluster state alone.

use std::collections::BTreeSet;

use kit_model::StoreError;
use serde_json::{Value, json};

use super::revisions::is_pending_deletion;
use super::sealed::inspect_seal;
use super::{StoredConfig, all_named};
use crate::engine::{CALL_TIMEOUT, Engine, EngineError};
use crate::names::Names;

/// Label of a guard. Its value tells people what the service is for.
const GUARD_LABEL: &str = "kit.guard";

/// Maximum number of attempts, if other processes change the guard at the same time.
const MAX_TRIES: u32 = 5;

pub(crate) fn is_guard(service: &bollard::models::Service) -> bool {
    let labels = service.spec.as_ref().and_then(|spec| spec.labels.as_ref());
    labels.is_some_and(|labels| labels.contains_key(GUARD_LABEL))
}

/// Creates or updates the guard. A Swarm without the cluster state gets none.
pub(crate) async fn ensure(engine: &Engine, names: &Names) -> Result<(), StoreError> {
    if inspect(engine, names).await?.is_some() {
        return update(engine, names, None).await;
    }
    let configs = all_named(engine, names.prefix()).await?;
    if configs
        .iter()
        .any(|config| config.name == names.cluster_state())
    {
        let spec = spec_of(names, &configs, inspect_seal(engine, names).await?);
        engine.send_json("/services/create", Some(&spec)).await?;
    }
    Ok(())
}

/// Lets an existing guard use all configs, except the one with the ID `released`. Writes only if
/// that changes something.
pub(crate) async fn update(
    engine: &Engine,
    names: &Names,
    released: Option<&str>,
) -> Result<(), StoreError> {
    let mut tries = 0;
    // The version is read before the configs, so an old list never replaces a newer one.
    while let Some(guard) = inspect(engine, names).await? {
        let mut configs = all_named(engine, names.prefix()).await?;
        configs.retain(|config| released != Some(&config.id) && !is_pending_deletion(config));
        let spec = spec_of(names, &configs, inspect_seal(engine, names).await?);
        if used_ids(&spec) == used_ids(&guard["Spec"]) {
            break;
        }
        let path = format!(
            "/services/{}/update?version={}",
            names.guard(),
            guard["Version"]["Index"]
        );
        tries += 1;
        match engine.send_json(&path, Some(&spec)).await {
            Ok(_) => break,
            Err(EngineError::Refused { .. }) if tries < MAX_TRIES => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Deletes the guard. A missing one is no error.
pub(crate) async fn remove(engine: &Engine, names: &Names) -> Result<(), EngineError> {
    let name = names.guard();
    match engine
        .send_request(CALL_TIMEOUT, async |docker| {
            docker.delete_service(&name).await
        })
        .await
    {
        Err(error) if !error.is_missing(&name) => Err(error),
        _ => Ok(()),
    }
}

async fn inspect(engine: &Engine, names: &Names) -> Result<Option<Value>, EngineError> {
    let name = names.guard();
    match engine.send_json(&format!("/services/{name}"), None).await {
        Err(error) if error.is_missing(&name) => Ok(None),
        answer => answer.map(Some),
    }
}

fn used_ids(spec: &Value) -> BTreeSet<&str> {
    let ids = |(list, id): (&str, &'static str)| {
        let used = spec["TaskTemplate"]["ContainerSpec"][list].as_array();
        used.into_iter()
            .flatten()
            .filter_map(move |it| it[id].as_str())
    };
    let lists = [("Configs", "ConfigID"), ("Secrets", "SecretID")];
    lists.into_iter().flat_map(ids).collect()
}

fn spec_of(names: &Names, configs: &[StoredConfig], seal: Option<Value>) -> Value {
    let file = |name: &str| json!({ "Name": name, "UID": "0", "GID": "0", "Mode": 0 });
    let seal = seal.map(
        |seal| json!({ "SecretID": seal["ID"], "SecretName": names.seal(), "File": file("seal") }),
    );
    let reference = |config: &StoredConfig| json!({ "ConfigID": config.id, "ConfigName": config.name, "File": file(&config.name) });
    json!({
        "Name": names.guard(),
        "Labels": { GUARD_LABEL: "Keeps Docker from deleting Kit's configs. It runs no task." },
        "Mode": { "Replicated": { "Replicas": 0 } },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "kit.invalid/guard",
                "Configs": Value::from_iter(configs.iter().map(reference)),
                "Secrets": Value::from_iter(seal),
            },
            // No node gets the seal or a config, even if a person scales the service.
            "Placement": { "Constraints": ["node.role==manager", "node.role!=manager"] },
        },
    })
}
