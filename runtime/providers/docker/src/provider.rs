//! A Docker Engine as a [`Cloud`].

use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use kit_graph::{Instance, Value};
use kit_model::{ClusterUid, Spec, StepLog};
use kit_provider::labels::Labels;
use kit_provider::{
    Cloud, CloudMachine, CloudProvider, CloudResource, CloudResult, CloudVolume, Exec, Launch,
    NewObject, NewVolume, Object, Power, ProviderDefinition, Scope, invalid_settings,
};
use kit_system::OperatorError;

use crate::engine::Engine;
use crate::metadata::DockerSource;

/// The provider type of this crate.
pub(crate) const PROVIDER: &str = "docker.Provider";

/// Path in a manager's machine of the socket of the Docker Engine on which the machine runs.
pub const MACHINE_SOCKET: &str = "/run/kit-engine.sock";

/// The provider of `std/docker`.
pub const DEFINITION: ProviderDefinition = ProviderDefinition {
    name: "docker",
    has_tokens: false,
    for_manager: |cluster, _credentials| {
        Ok(CloudProvider::for_manager(DockerCloud {
            engine: Engine::at(MACHINE_SOCKET.into()),
            host_socket: socket_of(&cluster.provider)?,
            kitc: None,
        }))
    },
    for_operator: |cluster, settings| {
        let socket = match socket_of(&ProviderDefinition::instance(settings)?)? {
            Some(socket) => socket,
            None => {
                kit_swarm::engine_socket().map_err(|error| invalid_settings(PROVIDER, error))?
            }
        };
        Ok(CloudProvider::for_operator(
            cluster,
            DockerCloud::at(socket),
        ))
    },
    hosts: None,
    data_source: Some(|| Arc::new(DockerSource)),
    rebalance_recommendation: None,
};

/// A cloud whose machines are containers.
#[derive(Debug)]
pub struct DockerCloud {
    pub(crate) engine: Engine,
    /// The socket as a path on the Engine's host, which managers get mounted. None on a manager
    /// whose provider does not name it: its own container shows it.
    pub(crate) host_socket: Option<PathBuf>,
    /// Replaces [`kit_system::machine_program`] for machines whose image has no `kitc`.
    pub kitc: Option<PathBuf>,
}

impl DockerCloud {
    /// Returns the Engine at a socket of this machine, which is its host. Sends no request.
    #[must_use]
    pub fn at(socket: PathBuf) -> Self {
        Self {
            engine: Engine::at(socket.clone()),
            host_socket: Some(socket),
            kitc: None,
        }
    }
}

#[async_trait]
impl Cloud for DockerCloud {
    async fn claim(&self, cluster: &str) -> CloudResult<Option<Labels>> {
        self.engine.claim(cluster).await
    }

    async fn create_claim(&self, cluster: &str, labels: &Labels) -> CloudResult {
        self.engine.create_claim(cluster, labels).await
    }

    async fn machines(&self, _scope: Scope<'_>) -> CloudResult<Vec<CloudMachine>> {
        self.engine.machines().await
    }

    async fn volumes(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudVolume>> {
        self.engine.member_volumes(uid).await
    }

    async fn resources(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudResource>> {
        self.engine.networks(uid).await
    }

    async fn create_resource(&self, new: &NewObject, resource: &Instance) -> CloudResult {
        self.engine.create_network(new, resource).await
    }

    async fn create_volume(&self, volume: &NewVolume<'_>) -> CloudResult {
        self.engine.create_member_volume(&volume.object).await
    }

    async fn set_flag(&self, volume: &CloudVolume, flag: &str, is_set: bool) -> CloudResult {
        self.engine.set_flag(volume, flag, is_set).await
    }

    async fn create_machine(&self, launch: &Launch<'_>) -> CloudResult {
        self.create_container(launch).await
    }

    async fn prepare_machine(&self, machine: &CloudMachine, launch: &Launch<'_>) -> CloudResult {
        self.copy_boot_files(&machine.id, launch).await
    }

    async fn power(&self, machine: &CloudMachine, power: Power) -> CloudResult {
        self.engine.power(&machine.id, power).await
    }

    async fn delete(&self, object: Object<'_>) -> CloudResult {
        match object {
            Object::Claim(cluster, uid) => self.engine.remove_claim(cluster, uid).await,
            Object::Resource(network) => self.engine.remove_network(network).await,
            Object::Volume(volume) => self.engine.remove_member_volume(&volume.id).await,
            Object::Machine(machine) => self.engine.remove_container(&machine.id).await,
        }
    }

    fn exec(&self) -> Option<&dyn Exec> {
        Some(&self.engine)
    }

    /// A stopped container reserves nothing, and the former one has the member's name.
    fn can_lack_capacity(&self) -> bool {
        false
    }

    fn writes_boot_files(&self) -> bool {
        true
    }

    async fn prepare(&self, spec: &Spec, step: StepLog<'_>) -> Result<(), OperatorError> {
        self.engine.pull_images(spec, step).await
    }
}

/// Returns the socket in the provider's `host`. None for the default.
pub(crate) fn socket_of(provider: &Instance) -> Result<Option<PathBuf>, OperatorError> {
    let Some(host) = provider.properties.get("host").and_then(Value::as_str) else {
        return Ok(None);
    };
    match host.strip_prefix("unix://") {
        Some(path) if path.starts_with('/') => Ok(Some(path.into())),
        _ => Err(invalid_settings(
            PROVIDER,
            format!("`host`: expected a unix socket of this machine (unix:///PATH), found {host}"),
        )),
    }
}
