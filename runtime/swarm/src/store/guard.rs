//! The guard: a service without tasks that uses all of a cluster's configs, and its seal. Docker refuses to delete
//! a config that a service uses, so a cleanup of unused configs leaves the cluster state alone.

use std::collections::BTreeSet;

use kit_model::StoreError;
use serde_json::{Value, json};

use super::pruning::is_pending_deletion;
use super::{MAX_TRIES, StoredConfig};
use crate::ManagerEngine;
use crate::engine::EngineError;

/// Label of a guard. Its value tells people what the service is for.
const GUARD_LABEL: &str = "kit.guard";

pub(crate) fn is_guard(service: &bollard::models::Service) -> bool {
    let labels = service.spec.as_ref().and_then(|spec| spec.labels.as_ref());
    labels.is_some_and(|labels| labels.contains_key(GUARD_LABEL))
}

impl ManagerEngine {
    /// Makes Docker refuse the deletion of the cluster's configs: creates or updates the guard. A
    /// Swarm without the cluster state gets none.
    ///
    /// # Errors
    /// If the Swarm does not answer, or refuses the service.
    pub async fn guard_configs(&self) -> Result<(), StoreError> {
        if self
            .engine
            .inspect("services", &self.names.guard())
            .await?
            .is_some()
        {
            return self.update_guard(None).await;
        }
        let configs = self.engine.configs(self.names.prefix()).await?;
        if configs
            .iter()
            .any(|config| config.name == self.names.cluster_state())
        {
            let spec = self.guard_spec(&configs).await?;
            self.engine
                .send_json("/services/create", Some(&spec))
                .await?;
        }
        Ok(())
    }

    /// Adds new configs to the guard. After an error, the leader's controller adds them.
    pub(super) async fn guard_new_configs(&self) {
        let _ = self.update_guard(None).await;
    }

    /// Lets an existing guard use all configs, except the one with the ID `released`. Writes only
    /// if that changes something.
    pub(super) async fn update_guard(&self, released: Option<&str>) -> Result<(), StoreError> {
        let mut tries = 0;
        // The version is read before the configs, so an old list never replaces a newer one.
        while let Some(mut guard) = self.engine.inspect("services", &self.names.guard()).await? {
            let mut configs = self.engine.configs(self.names.prefix()).await?;
            configs.retain(|config| released != Some(&config.id) && !is_pending_deletion(config));
            let spec = self.guard_spec(&configs).await?;
            if used_ids(&spec) == used_ids(&guard["Spec"]) {
                break;
            }
            guard["Spec"] = spec;
            tries += 1;
            match self.engine.update("services", &guard).await {
                Ok(()) => break,
                Err(EngineError::Refused { .. }) if tries < MAX_TRIES => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    async fn guard_spec(&self, configs: &[StoredConfig]) -> Result<Value, EngineError> {
        let file = |name: &str| json!({ "Name": name, "UID": "0", "GID": "0", "Mode": 0 });
        let name = self.names.seal();
        let seal = self.engine.inspect("secrets", &name).await?;
        let seal = seal.map(
            |seal| json!({ "SecretID": seal["ID"], "SecretName": name, "File": file("seal") }),
        );
        let reference = |StoredConfig { id, name, .. }: &StoredConfig| json!({ "ConfigID": id, "ConfigName": name, "File": file(name) });
        Ok(json!({
            "Name": self.names.guard(),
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
        }))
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
