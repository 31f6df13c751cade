//! Machines as containers. A container gets its IP address when it starts, and requests name its
//! ID.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use bollard::models::{
    ContainerCreateBody, ContainerSummary, ContainerSummaryStateEnum as State, EndpointIpamConfig,
    EndpointSettings, HostConfig, Mount, MountType, MountVolumeOptions, NetworkingConfig,
};
use bollard::query_parameters::{
    ContainerArchiveInfoOptionsBuilder, CreateContainerOptionsBuilder, InspectImageOptions,
    KillContainerOptionsBuilder, ListContainersOptionsBuilder, RemoveContainerOptionsBuilder,
    RestartContainerOptionsBuilder, UploadToContainerOptionsBuilder,
};
use futures_util::TryStreamExt as _;
use kit_model::{ErrorClass, MachineId, MachineState};
use kit_provider::{
    Bytes, CloudError, CloudMachine, CloudResult, Launch, Power, labels, parse_fields,
};
use kit_system::machine_program::{Architecture, MachineProgram};
use kit_system::own_program::KITC;
use serde::Deserialize;

use crate::engine::{Engine, EngineError};
use crate::provider::{DockerCloud, MACHINE_SOCKET};
use crate::seed::{self, SeedFiles};
use crate::{names, privileges};

/// Time for a machine's processes to end before a reboot, in seconds.
const REBOOT_GRACE_S: i32 = 5;

/// Length of a container's short ID, as in `docker ps`.
const ID_CHARACTERS: usize = 12;

/// Fields of a `docker.Machine`.
#[derive(Deserialize)]
struct Fields {
    image: String,
    memory: Option<Bytes>,
    #[serde(default)]
    labels: BTreeMap<String, String>,
}

fn machine(container: ContainerSummary) -> CloudMachine {
    let id = container.id.unwrap_or_default();
    let name = container.names.into_iter().flatten().next();
    // Networks never overlap, so all of them count.
    let endpoints = container
        .network_settings
        .and_then(|it| it.networks)
        .unwrap_or_default();
    let mounts = container.mounts.into_iter().flatten();
    let created = container
        .created
        .and_then(|seconds| u64::try_from(seconds).ok());
    CloudMachine {
        id: id.get(..ID_CHARACTERS).unwrap_or(&id).into(),
        name: name
            .as_deref()
            .unwrap_or(&id)
            .trim_start_matches('/')
            .to_owned(),
        noun: "container",
        labels: container.labels.into_iter().flatten().collect(),
        state: match container.state {
            // A paused container keeps its IP address and volume.
            Some(State::RUNNING | State::PAUSED) => MachineState::Running,
            Some(State::RESTARTING) => MachineState::Pending,
            Some(State::CREATED | State::EXITED) => MachineState::Stopped,
            Some(State::REMOVING) => MachineState::ShuttingDown,
            // Its removal failed. It never runs again and has no IP address.
            Some(State::DEAD) => MachineState::Terminated,
            _ => MachineState::Unknown,
        },
        has_run: container.state != Some(State::CREATED),
        ips: endpoints
            .into_values()
            .filter_map(|it| it.ip_address?.parse().ok())
            .collect(),
        volumes: mounts
            .filter_map(|mount| Some(mount.name?.as_str().into()))
            .collect(),
        networks: Vec::new(),
        public_ip: None,
        type_name: None,
        created: created.map(|seconds| UNIX_EPOCH + Duration::from_secs(seconds)),
        end: None,
    }
}

impl DockerCloud {
    pub(crate) async fn create_container(&self, launch: &Launch<'_>) -> CloudResult {
        let engine = &self.engine;
        let fields: Fields = parse_fields(launch.fields)?;
        let Some(boot_method) = engine.boot_method(&fields.image).await? else {
            let why = format!(
                "Docker has no image {0}; run `docker pull {0}`, or build it",
                fields.image
            );
            return Err(CloudError::fatal("NoSuchImage", why));
        };
        // Managers create machines. Workers cannot reach the Docker Engine on which they run.
        let socket = match &self.host_socket {
            _ if !launch.boot.manager => None,
            Some(socket) => Some(socket.clone()),
            None => engine.mounted_socket().await?,
        };
        let mut body = body(launch, fields, socket);
        boot_method.arrange(&mut body);
        let boot = &launch.boot;
        let name = names::machine(&boot.uid, &boot.address, boot.generation);
        loop {
            let options = CreateContainerOptionsBuilder::new().name(&name).build();
            let created = engine
                .connect()
                .await?
                .create_container(Some(options), body.clone())
                .await;
            let created = engine.result(created);
            // Each attempt asks for fewer capabilities, so the loop ends.
            if let (Err(EngineError::Answered(400, message)), Some(host)) =
                (&created, &mut body.host_config)
                && privileges::take_back_unknown(host, message)
            {
                continue;
            }
            return match created {
                Err(EngineError::Answered(409, _)) => Err(engine.name_in_use(&name).await?),
                result => Ok(result.map(drop)?),
            };
        }
    }

    /// Copies the files for the first boot into a container.
    pub(crate) async fn copy_boot_files(&self, id: &MachineId, launch: &Launch<'_>) -> CloudResult {
        let engine = &self.engine;
        let unreadable = |error: std::io::Error| {
            let why = format!("cannot read the files for its first boot: {error}");
            CloudError::fatal("BootFiles", why)
        };
        let found_bytes = engine.file_size(id, KITC).await?;
        let has_own_kitc =
            found_bytes.is_some() && engine.file_size(id, seed::KITC_COPIED).await?.is_none();
        let kitc = match &self.kitc {
            _ if has_own_kitc => None,
            Some(path) => Some(path.clone()),
            None => {
                let program = MachineProgram::find(&engine.architecture(id).await?);
                let path = program.and_then(|program| program.path());
                Some(path.map_err(|error| CloudError::fatal("BootFiles", error.to_string()))?)
            }
        };
        // Only an incomplete copy is repeated. On a busy host a copy outlasts its lease, and
        // the machine would never start.
        let is_copied = |path: &PathBuf| {
            path.metadata()
                .is_ok_and(|file| Some(file.len()) == found_bytes)
        };
        let kitc = kitc.filter(|path| !is_copied(path));
        let files = SeedFiles {
            revision: launch.revision.as_deref(),
            secrets: launch.secrets.as_ref(),
            setup: launch.setup,
            kitc: kitc.as_deref(),
        };
        let archive = seed::archive(&launch.boot, files)
            .await
            .map_err(unreadable)?;
        let options = UploadToContainerOptionsBuilder::new().path("/").build();
        let body = bollard::body_try_stream(archive.map_ok(Into::into));
        let sent = engine
            .connect()
            .await?
            .upload_to_container(id.as_str(), Some(options), body)
            .await;
        Ok(engine.result(sent)?)
    }
}

impl Engine {
    pub(crate) async fn machines(&self) -> CloudResult<Vec<CloudMachine>> {
        Ok(self.containers().await?.into_iter().map(machine).collect())
    }

    async fn containers(&self) -> Result<Vec<ContainerSummary>, EngineError> {
        let options = ListContainersOptionsBuilder::new().all(true).build();
        let containers = self.connect().await?.list_containers(Some(options)).await;
        self.result(containers)
    }

    /// Returns the Engine's socket on its host, as a manager has it mounted.
    async fn mounted_socket(&self) -> Result<Option<PathBuf>, EngineError> {
        let containers = self.containers().await?.into_iter();
        let mut mounts = containers.flat_map(|container| container.mounts.into_iter().flatten());
        let mount = mounts.find(|mount| mount.destination.as_deref() == Some(MACHINE_SOCKET));
        Ok(mount.and_then(|mount| mount.source).map(PathBuf::from))
    }

    /// Returns the error of a creation whose name another container has.
    async fn name_in_use(&self, name: &str) -> Result<CloudError, EngineError> {
        let container = self.connect().await?.inspect_container(name, None).await;
        let labels = self.found(container)?.map(|it| it.config?.labels);
        let (class, why) = match labels.map(Option::unwrap_or_default) {
            Some(labels) if !labels.contains_key(labels::UID) => (
                ErrorClass::Conflict,
                "exists, but Kit did not create it; rename it",
            ),
            _ => (ErrorClass::NotYet, "is being created or removed"),
        };
        Ok(CloudError::refused(
            class,
            "NameInUse",
            format!("container {name} {why}"),
        ))
    }

    /// Returns the architecture of a container's image. The engine may emulate it.
    async fn architecture(&self, id: &MachineId) -> Result<Architecture, EngineError> {
        let docker = self.connect().await?;
        let container = self.result(docker.inspect_container(id.as_str(), None).await)?;
        let image = docker
            .inspect_image(
                &container.image.unwrap_or_default(),
                None::<InspectImageOptions>,
            )
            .await;
        let name = self.result(image)?.architecture.filter(|it| !it.is_empty());
        Ok(name.map_or_else(Architecture::own, |name| Architecture::from_name(&name)))
    }

    /// Returns the size of a file in bytes, or none if it does not exist. The container need not run.
    async fn file_size(&self, id: &MachineId, path: &str) -> Result<Option<u64>, EngineError> {
        let options = ContainerArchiveInfoOptionsBuilder::new().path(path).build();
        let answer = self
            .connect()
            .await?
            .get_container_archive_info(id.as_str(), Some(options))
            .await;
        Ok(self.found(answer)?.map(|file| file.size.unsigned_abs()))
    }

    pub(crate) async fn power(&self, id: &MachineId, power: Power) -> CloudResult {
        let (docker, id) = (self.connect().await?, id.as_str());
        let result = match power {
            Power::Start => docker.start_container(id, None).await.map(drop),
            Power::ShutDown => {
                // `docker stop` would wait. After its own stop signal, Docker does not restart it.
                let config = self
                    .result(docker.inspect_container(id, None).await)?
                    .config;
                let signal = config.and_then(|config| config.stop_signal);
                let options = KillContainerOptionsBuilder::new()
                    .signal(signal.as_deref().unwrap_or("SIGTERM"))
                    .build();
                docker.kill_container(id, Some(options)).await
            }
            Power::Off => docker.kill_container(id, None).await,
            Power::Reboot => {
                let options = RestartContainerOptionsBuilder::new()
                    .t(REBOOT_GRACE_S)
                    .build();
                docker.restart_container(id, Some(options)).await
            }
        };
        match (power, self.result(result)) {
            // It is in that state already.
            (Power::ShutDown | Power::Off, Err(EngineError::Answered(409, _))) => Ok(()),
            (_, Err(EngineError::Answered(_, message)))
                if message
                    .to_ascii_lowercase()
                    .contains("address already in use") =>
            {
                let why = format!("the IP address of container {id} is in use");
                Err(CloudError::conflict("AddressInUse", why))
            }
            // With this status, Docker reports that the container did not start.
            (Power::Start, Err(EngineError::Answered(500, message))) => {
                let why = format!("Docker cannot start the container: {message}");
                Err(CloudError::fatal("CannotStart", why))
            }
            (_, result) => Ok(result?),
        }
    }

    /// Removes a container that does not run, and its anonymous volumes.
    pub(crate) async fn remove_container(&self, id: &MachineId) -> CloudResult {
        let options = RemoveContainerOptionsBuilder::new().v(true).build();
        let removed = self
            .connect()
            .await?
            .remove_container(id.as_str(), Some(options))
            .await;
        match self.result(removed) {
            // Another process is removing it.
            Err(EngineError::Answered(409, message)) if message.contains("already in progress") => {
                Ok(())
            }
            // Another process has started it since its shutdown.
            Err(EngineError::Answered(409, _)) => {
                let why = format!("container {id} runs again");
                Err(CloudError::not_yet("MachineState", why))
            }
            result => Ok(result?),
        }
    }
}

fn body(
    launch: &Launch<'_>,
    fields: Fields,
    engine_socket: Option<PathBuf>,
) -> ContainerCreateBody {
    let mount = |typ, source: String, target: &str| Mount {
        typ: Some(typ),
        source: Some(source),
        target: Some(target.to_owned()),
        ..Mount::default()
    };
    let volume = launch.volume.map(|volume| Mount {
        // Docker would copy the image's files into a new volume.
        volume_options: launch.boot.data.as_ref().map(|_| MountVolumeOptions {
            no_copy: Some(true),
            ..MountVolumeOptions::default()
        }),
        ..mount(
            MountType::VOLUME,
            volume.id.to_string(),
            launch.mount_point(),
        )
    });
    let socket = engine_socket.map(|socket| {
        mount(
            MountType::BIND,
            socket.display().to_string(),
            MACHINE_SOCKET,
        )
    });
    let network = launch.network.name.to_string();
    let mut host = HostConfig {
        mounts: Some(volume.into_iter().chain(socket).collect()),
        memory: fields.memory.and_then(|Bytes(bytes)| bytes.try_into().ok()),
        network_mode: Some(network.clone()),
        ..HostConfig::default()
    };
    privileges::give(&mut host);
    let endpoint = EndpointSettings {
        ipam_config: Some(EndpointIpamConfig {
            ipv4_address: Some(launch.ip.to_string()),
            ..EndpointIpamConfig::default()
        }),
        ..EndpointSettings::default()
    };
    ContainerCreateBody {
        image: Some(fields.image),
        hostname: Some(launch.host_name()),
        labels: Some(
            fields
                .labels
                .into_iter()
                .chain(launch.object.labels.clone())
                .collect(),
        ),
        host_config: Some(host),
        networking_config: Some(NetworkingConfig {
            endpoints_config: Some([(network, endpoint)].into()),
        }),
        ..ContainerCreateBody::default()
    }
}
