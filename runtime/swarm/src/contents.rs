//! Containers outside of services, and the volumes of the local Docker Engine.

use std::time::Duration;

use bollard::models::{self, RestartPolicyNameEnum};
use bollard::query_parameters::{ListContainersOptions, ListVolumesOptions};
use kit_model::{Container, DATA_LABEL, LocalData, Mount, NodeContents};

use crate::engine::{CALL_TIMEOUT, Engine, EngineError};
use crate::workload::mount_kind;

/// Label of the containers of services.
pub(crate) const TASK_LABEL: &str = "com.docker.swarm.task.id";

/// Docker waits 20 s for each overlay network.
const START_TIMEOUT: Duration = Duration::from_mins(1);

impl Engine {
    /// Returns the containers and volumes. `shared_paths` are the node's network file systems.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn contents(&self, shared_paths: Vec<String>) -> Result<NodeContents, EngineError> {
        let all = None::<ListVolumesOptions>;
        let listed = self
            .send_request(CALL_TIMEOUT, async |docker| docker.list_volumes(all).await)
            .await?;
        let named = listed
            .volumes
            .into_iter()
            .flatten()
            .filter(|volume| !is_anonymous(&volume.name));
        let locate = |volume: models::Volume| {
            let mount = Mount {
                source: volume.name.clone(),
                driver: Some(volume.driver),
                options: volume.options.into_iter().collect(),
                ..Mount::default()
            };
            (volume.name, mount.local_data())
        };
        let mut contents = NodeContents {
            containers: Vec::new(),
            images: None,
            volumes: named.map(locate).collect(),
            shared_paths,
        };
        contents.volumes.sort();
        for inspected in self.plain_containers().await? {
            let container = container_of(inspected, &contents);
            if container.is_running || container.has_failed || !container.data.is_empty() {
                contents.containers.push(container);
            }
        }
        Ok(contents)
    }

    /// Starts the containers that Docker could not attach to an overlay network when it started.
    /// Docker does not try that again, despite their restart policy. Returns the names of those that
    /// run now.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn start_detached_containers(&self) -> Result<Vec<String>, EngineError> {
        let mut started = Vec::new();
        for inspected in self.plain_containers().await? {
            let error = inspected
                .state
                .as_ref()
                .and_then(|state| state.error.as_ref());
            // On a drained node: "attaching to network failed", and later "network ID not found".
            let is_detached = error.is_some_and(|error| error.contains("network "));
            let Container {
                name, has_failed, ..
            } = container_of(inspected, &NodeContents::default());
            let start = async |docker: bollard::Docker| docker.start_container(&name, None).await;
            if is_detached && has_failed && self.send_request(START_TIMEOUT, start).await.is_ok() {
                started.push(name);
            }
        }
        Ok(started)
    }

    async fn plain_containers(&self) -> Result<Vec<models::ContainerInspectResponse>, EngineError> {
        let options = ListContainersOptions {
            all: true,
            ..ListContainersOptions::default()
        };
        let list = async |docker: bollard::Docker| docker.list_containers(Some(options)).await;
        let mut containers = Vec::new();
        for listed in self.send_request(CALL_TIMEOUT, list).await? {
            if listed.labels.is_some_and(|labels| {
                labels.contains_key(TASK_LABEL)
                    || labels.contains_key(crate::probe_container::LABEL)
            }) {
                continue;
            }
            let id = listed.id.unwrap_or_default();
            let inspect = async |docker: bollard::Docker| docker.inspect_container(&id, None).await;
            match self.send_request(CALL_TIMEOUT, inspect).await {
                Err(EngineError::Refused { status: 404, .. }) => {}
                inspected => containers.push(inspected?),
            }
        }
        Ok(containers)
    }
}

/// True for a name that Docker has chosen.
fn is_anonymous(volume: &str) -> bool {
    volume.len() == 64 && volume.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn container_of(inspected: models::ContainerInspectResponse, contents: &NodeContents) -> Container {
    let (host, state) = (
        inspected.host_config.unwrap_or_default(),
        inspected.state.unwrap_or_default(),
    );
    let mount_of = |mount: models::MountPoint| Mount {
        kind: mount_kind(mount.typ),
        source: mount.name.or(mount.source).unwrap_or_default(),
        is_read_only: mount.rw == Some(false),
        driver: mount.driver,
        ..Mount::default()
    };
    let mut mounts = Vec::from_iter(inspected.mounts.into_iter().flatten().map(mount_of));
    // `docker run --rm` deletes them itself.
    mounts.retain(|mount| host.auto_remove != Some(true) || !is_anonymous(&mount.source));
    let label = inspected
        .config
        .and_then(|config| config.labels?.remove(DATA_LABEL));
    let data = LocalData::from_mounts(&mounts, label.as_deref());
    let restarts = matches!(
        host.restart_policy.and_then(|policy| policy.name),
        Some(RestartPolicyNameEnum::ALWAYS | RestartPolicyNameEnum::UNLESS_STOPPED)
    );
    let is_running = state.running == Some(true);
    Container {
        name: inspected
            .name
            .unwrap_or_default()
            .trim_start_matches('/')
            .to_owned(),
        data: data
            .iter()
            .filter_map(|data| contents.locate(data))
            .cloned()
            .collect(),
        is_running,
        restarts,
        has_failed: restarts && !is_running && state.error.is_some_and(|error| !error.is_empty()),
    }
}
