//! Services with data, as a backup and a restore need them.

use std::collections::BTreeMap;
use std::time::Duration;

use bollard::models;
use kit_model::{
    Address, BACKUP_LABEL, DataMount, DataService, LocalData, Mount, Repository, Spec, StoreError,
    TaskFile,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::ManagerEngine;
use crate::contents::TASK_LABEL;
use crate::engine::{Engine, EngineError, if_exists};
use crate::workload::{mount_kind, mount_of};

/// Timeout of a request next to a copy, which keeps the disk busy.
const BUSY_TIMEOUT: Duration = Duration::from_secs(60);

/// A service with data. It has no `Debug`, because its environment may have passwords.
#[derive(Clone, Serialize, Deserialize)]
pub struct ServiceDefinition {
    pub data: DataService,
    /// Docker's `TaskTemplate`.
    pub template: Value,
}

impl Engine {
    /// Returns the services that mount local data, by name.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn data_services(&self) -> Result<BTreeMap<String, ServiceDefinition>, EngineError> {
        let services = self.send_json("/services", None).await?;
        let all = items(&services).map(|service| definition_of(&service["Spec"]));
        let with_data = all.filter(|service| !service.data.mounts.is_empty());
        Ok(with_data
            .map(|service| (service.data.name.clone(), service))
            .collect())
    }

    /// True if the container of a task, which may have ended, can write to a volume or to a directory
    /// with data.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn has_task_with_data(&self) -> Result<bool, EngineError> {
        let listed = self.send_json("/containers/json?all=1", None).await?;
        Ok(items(&listed).any(|container| !data_of_task(container).is_empty()))
    }

    /// True if the container of a task runs on this engine.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn runs_a_task(&self) -> Result<bool, EngineError> {
        let listed = self.send_json("/containers/json", None).await?;
        Ok(items(&listed).any(|container| container["Labels"][TASK_LABEL].is_string()))
    }

    /// Returns all containers of this engine, as `docker inspect` prints them.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn containers(&self) -> Result<Vec<Value>, EngineError> {
        let listed = self
            .send_json_within(BUSY_TIMEOUT, "/containers/json?all=1", None)
            .await?;
        let mut containers = Vec::new();
        for container in items(&listed) {
            containers.extend(
                self.container(container["Id"].as_str().unwrap_or_default())
                    .await?,
            );
        }
        Ok(containers)
    }

    /// Returns one of them, if it exists.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn container(&self, name: &str) -> Result<Option<Value>, EngineError> {
        let path = format!("/containers/{name}/json");
        if_exists(name, self.send_json_within(BUSY_TIMEOUT, &path, None).await)
    }

    /// Returns a volume as `docker volume inspect` prints it, if it exists.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn volume(&self, name: &str) -> Result<Option<Value>, EngineError> {
        self.inspect("volumes", name).await
    }

    /// Creates an object of the `collection` `containers` or `volumes`.
    ///
    /// # Errors
    /// If Docker does not answer, or refuses it.
    pub async fn create(
        &self,
        collection: &str,
        name: &str,
        body: &Value,
    ) -> Result<Value, EngineError> {
        let path = format!("/{collection}/create?name={name}");
        self.send_json_within(BUSY_TIMEOUT, &path, Some(body)).await
    }
}

impl ManagerEngine {
    /// Returns the repository of `member`, or that of the Swarm. `None` if `spec` has none.
    ///
    /// # Errors
    /// If the Swarm does not answer, or lacks a valid secret.
    pub async fn repository(
        &self,
        spec: &Spec,
        member: Option<&Address>,
    ) -> Result<Option<Repository>, StoreError> {
        let Some(settings) = spec.repository() else {
            return Ok(None);
        };
        let secrets = self
            .secrets_by_name(&spec.fingerprints, settings.secrets())
            .await?;
        let opened = settings.open(&spec.cluster, member, &secrets);
        opened
            .map(Some)
            .map_err(|error| StoreError::Corrupt(error.to_string()))
    }
}

/// Returns the data to which an item of Docker's list of containers can write, if it is a task.
pub(crate) fn data_of_task(container: &Value) -> Vec<LocalData> {
    if !container["Labels"][TASK_LABEL].is_string() {
        return Vec::new();
    }
    let mounts = items(&container["Mounts"]).map(|listed| Mount {
        kind: mount_kind(listed["Type"].as_str()),
        source: text(listed.get("Name").unwrap_or(&listed["Source"])),
        is_read_only: listed["RW"] == false,
        ..Mount::default()
    });
    mounts.filter_map(|mount| mount.local_data()).collect()
}

pub(crate) fn items(list: &Value) -> std::slice::Iter<'_, Value> {
    list.as_array().map_or(&[][..], Vec::as_slice).iter()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn labels_of(object: &Value) -> BTreeMap<String, String> {
    BTreeMap::deserialize(&object["Labels"]).unwrap_or_default()
}

fn definition_of(spec: &Value) -> ServiceDefinition {
    let container = &spec["TaskTemplate"]["ContainerSpec"];
    let mut labels = labels_of(container);
    labels.extend(labels_of(spec));
    labels.retain(|name, _| name.starts_with(BACKUP_LABEL));
    let mounts = items(&container["Mounts"]).filter_map(|listed| {
        let mount = mount_of(models::Mount::deserialize(listed).ok()?);
        mount.local_data().map(|_| DataMount {
            target: text(&listed["Target"]),
            mount,
            subpath: text(&listed["VolumeOptions"]["Subpath"]),
            volume_labels: labels_of(&listed["VolumeOptions"]),
        })
    });
    let files = [("Secrets", "/run/secrets"), ("Configs", "/")]
        .into_iter()
        .flat_map(|(kind, directory)| {
            items(&container[kind]).filter_map(move |reference| {
                let file = &reference["File"];
                let path = std::path::Path::new(directory).join(file["Name"].as_str()?);
                Some(TaskFile {
                    path: path.display().to_string(),
                    uid: text(&file["UID"]).parse().unwrap_or(0),
                    gid: text(&file["GID"]).parse().unwrap_or(0),
                    mode: u32::deserialize(&file["Mode"]).unwrap_or(0o444),
                })
            })
        });
    ServiceDefinition {
        data: DataService {
            name: text(&spec["Name"]),
            mounts: mounts.collect(),
            labels,
            files: files.collect(),
            is_idle: false,
        },
        template: spec["TaskTemplate"].clone(),
    }
}
