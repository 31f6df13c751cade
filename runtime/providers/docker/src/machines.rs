//! Machines as containers. The name of a member's container is its lock: no two containers have the
//! same name. Docker assigns the IP address when the container starts.

use std::collections::BTreeSet;
use std::io::Read as _;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use bollard::models::{
    ContainerCreateBody, ContainerInspectResponse, ContainerStateStatusEnum as State,
    ContainerSummary, EndpointIpamConfig, EndpointSettings, HostConfig, Mount, MountType,
    MountVolumeOptions, NetworkingConfig,
};
use bollard::query_parameters::{
    ContainerArchiveInfoOptionsBuilder, CreateContainerOptionsBuilder,
    DownloadFromContainerOptionsBuilder, RemoveContainerOptionsBuilder,
    RestartContainerOptionsBuilder, StartContainerOptions, UploadToContainerOptionsBuilder,
};
use futures_util::{StreamExt as _, TryStreamExt as _};
use kit_graph::{Script, Value, parse_bytes};
use kit_model::{
    BootDocument, CallError, ClusterUid, ErrorClass, GuardedCall, Inventory, MachineId,
    MachineRequest, Outcome, OwnershipTags, VolumeState,
};

use crate::addresses::{IpReservation, ReservedIps};
use crate::engine::{Engine, EngineError, machine_id, refusal, refused};
use crate::labels::{self, Labels};
use crate::networks::{MachineNetwork, machine_network};
use crate::provider::MACHINE_SOCKET;
use crate::seed::SeedFiles;
use crate::{listing, names, privileges, records, seed};

/// The resource type of machines.
const MACHINE: &str = "docker.Machine";

/// Mount point of a member's volume, unless it has a stateful service: Docker's data directory,
/// which includes the state of the Swarm.
const STATE: &str = "/var/lib/docker";

/// Time for a machine's processes to end before a reboot, in seconds.
const REBOOT_GRACE_S: i32 = 5;

/// Attempts to choose an IP address, if other machines take the chosen ones.
const MAX_CHOICES: usize = 8;

/// Maximum size of a file that is read from a machine: twice that of a controller's event log.
const MAX_READ_BYTES: usize = 4 << 20;

/// Returns the Engine's socket on its host, as a running manager has it mounted.
fn host_socket(containers: &[ContainerSummary]) -> Option<PathBuf> {
    let mut mounts = containers
        .iter()
        .flat_map(|container| container.mounts.iter().flatten());
    let mount = mounts.find(|mount| mount.destination.as_deref() == Some(MACHINE_SOCKET))?;
    mount.source.as_ref().map(PathBuf::from)
}

/// Inputs for creating a machine.
pub(crate) struct Creation<'a> {
    pub(crate) uid: &'a ClusterUid,
    pub(crate) request: &'a MachineRequest,
    pub(crate) seed_files: SeedFiles<'a>,
    /// The Engine's socket, as a path on its host.
    pub(crate) host_socket: Option<&'a Path>,
    pub(crate) chosen: &'a ReservedIps,
}

/// Fields of a `docker.Machine`.
struct Fields<'a> {
    image: &'a str,
    network: &'a str,
    memory: Option<i64>,
    setup: Option<&'a Script>,
    labels: Labels,
}

/// Result of starting a container.
enum Start {
    Done,
    AddressInUse,
}

impl Engine {
    pub(crate) async fn create_machine(
        &self,
        creation: &Creation<'_>,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        let Creation { uid, request, .. } = creation;
        let fields = fields_of(request).map_err(Outcome::Refused)?;
        let setup = match fields.setup {
            Some(script) => Some(self.resolved(uid, script).await?),
            None => None,
        };
        let creation = &Creation {
            seed_files: SeedFiles {
                setup: setup.as_deref(),
                ..creation.seed_files
            },
            ..*creation
        };
        for _ in 0..MAX_CHOICES {
            let containers = self.containers().await.map_err(EngineError::into_outcome)?;
            let existing = containers.iter().find(|container| {
                container.labels.as_ref().is_some_and(|labels| {
                    labels::ownership(labels, uid)
                        .is_some_and(|ownership| ownership.token == request.token)
                })
            });
            if let Some(existing) = existing {
                let labels = existing.labels.clone().unwrap_or_default();
                same_request(&labels, request)?;
                let id = machine_id(existing.id.as_deref());
                return self.finish(&id, creation, call).await;
            }
            if self.is_ended(uid, request).await? {
                // The machine was created and terminated since: the same answer as that of the
                // first call.
                return Ok(());
            }
            let socket = host_socket(&containers);
            let creation = &Creation {
                host_socket: creation.host_socket.or(socket.as_deref()),
                ..*creation
            };
            let network = self.network_of(uid, fields.network).await?;
            let volume = if request.boot.has_volume {
                Some(self.volume_for(uid, request).await?)
            } else {
                None
            };
            let (ip, choice) = match request.ip {
                Some(ip) => {
                    may_hold(ip, &network, &containers, creation)?;
                    (ip, None)
                }
                None => {
                    let choice = free_ip(creation, &network, &containers)?;
                    (choice.ip, Some(choice))
                }
            };
            match self
                .create_at(creation, &fields, &network, volume.as_deref(), ip, call)
                .await?
            {
                Start::Done => return Ok(()),
                Start::AddressInUse if choice.is_some() => {}
                Start::AddressInUse => return Err(self.address_in_use(uid, ip).await),
            }
        }
        let why = format!(
            "other containers took all IP addresses that were chosen in {}",
            fields.network
        );
        Err(refused(ErrorClass::NotYet, "AddressInUse", why))
    }

    /// Returns the setup script as JSON, with the values of its runtime fields.
    async fn resolved(&self, uid: &ClusterUid, script: &Script) -> Result<String, Outcome> {
        let networks = self
            .networks(uid)
            .await
            .map_err(EngineError::into_outcome)?;
        let live = |address: &str| {
            let address = address.strip_suffix(".id")?;
            let at = |labels: &Labels| {
                labels
                    .get(labels::ADDRESS)
                    .is_some_and(|label| label == address)
            };
            networks
                .iter()
                .find(|network| network.labels.as_ref().is_some_and(at))?
                .id
                .clone()
        };
        let invalid_script = |why: String| {
            refused(
                ErrorClass::Fatal,
                "InvalidScript",
                format!("the setup script cannot run: {why}"),
            )
        };
        let script = script
            .resolve(&live)
            .map_err(|why| invalid_script(why.to_string()))?;
        serde_json::to_string(&Value::Script(Box::new(script)))
            .map_err(|error| invalid_script(error.to_string()))
    }

    /// Creates and starts the container. If its IP address is in use, it never ran and is removed
    /// again.
    async fn create_at(
        &self,
        creation: &Creation<'_>,
        fields: &Fields<'_>,
        network: &MachineNetwork,
        volume: Option<&str>,
        ip: IpAddr,
        call: &mut GuardedCall<'_>,
    ) -> Result<Start, Outcome> {
        let Creation { uid, request, .. } = creation;
        let name = names::new_machine(uid, &request.address, request.generation);
        let booting = self
            .booting(fields.image)
            .await
            .map_err(EngineError::into_outcome)?;
        let booting = booting.ok_or_else(|| no_such_image(fields.image))?;
        let mut body = body(creation, fields, network, volume, ip);
        booting.arrange(&mut body);
        let created = loop {
            let options = CreateContainerOptionsBuilder::new().name(&name).build();
            let connection = self.connect().await.map_err(EngineError::into_outcome)?;
            call.check_lease()?;
            let created = connection
                .create_container(Some(options), body.clone())
                .await;
            let created = created.map_err(|error| self.error(error));
            // Each attempt asks for fewer capabilities, so the loop ends.
            let asks_for_less = match (&created, &mut body.host_config) {
                (Err(EngineError::Answered(400, message)), Some(host)) => {
                    privileges::take_back_unknown(host, message)
                }
                _ => false,
            };
            if !asks_for_less {
                break created;
            }
        };
        let id = match created {
            Ok(created) => machine_id(Some(&created.id)),
            Err(EngineError::Answered(409, _)) => {
                return self.name_in_use(&name, creation, call).await;
            }
            Err(EngineError::Answered(404, _)) => return Err(no_such_image(fields.image)),
            Err(error) => return Err(error.into_outcome()),
        };
        if self.is_ended(uid, request).await? {
            // Another call created and terminated the machine at the same time.
            call.check_lease()?;
            self.take_back(&id)
                .await
                .map_err(EngineError::into_outcome)?;
            return Ok(Start::Done);
        }
        match self
            .start(&id, &request.boot, creation.seed_files, call)
            .await
        {
            Ok(Start::AddressInUse) => {
                call.check_lease()?;
                let taken_back = self
                    .take_back(&id)
                    .await
                    .map_err(EngineError::into_outcome)?;
                // Another process may have started it once the address was free.
                Ok(if taken_back {
                    Start::AddressInUse
                } else {
                    Start::Done
                })
            }
            Ok(Start::Done) => Ok(Start::Done),
            Err(Outcome::Refused(error)) => {
                // It never ran, so it has no data. Its name is free for the next attempt.
                call.check_lease()?;
                let taken_back = self
                    .take_back(&id)
                    .await
                    .map_err(EngineError::into_outcome)?;
                if taken_back {
                    Err(Outcome::Refused(error))
                } else {
                    Ok(Start::Done)
                }
            }
            Err(other) => Err(other),
        }
    }

    /// Outcome if the name of the member's container is in use.
    async fn name_in_use(
        &self,
        name: &str,
        creation: &Creation<'_>,
        call: &mut GuardedCall<'_>,
    ) -> Result<Start, Outcome> {
        let Some(container) = self
            .container(name)
            .await
            .map_err(EngineError::into_outcome)?
        else {
            return Err(refused(
                ErrorClass::NotYet,
                "NameInUse",
                format!("container {name} is being created or removed"),
            ));
        };
        let labels = labels_of(&container);
        match labels::ownership(&labels, creation.uid) {
            Some(ownership) if ownership.token == creation.request.token => {
                same_request(&labels, creation.request)?;
                let id = machine_id(container.id.as_deref());
                self.finish(&id, creation, call).await.map(|()| Start::Done)
            }
            Some(ownership) => Err(refused(
                ErrorClass::Conflict,
                "MachineExists",
                format!(
                    "{} already has container {}",
                    ownership.address,
                    machine_id(container.id.as_deref())
                ),
            )),
            None => Err(refused(
                ErrorClass::Conflict,
                "NameInUse",
                format!("container {name} exists, but Kit did not create it; rename it"),
            )),
        }
    }

    /// Starts a container that an earlier call with the same token created.
    async fn finish(
        &self,
        id: &MachineId,
        creation: &Creation<'_>,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        let Some(container) = self
            .container(id.as_str())
            .await
            .map_err(EngineError::into_outcome)?
        else {
            return Ok(());
        };
        if status(&container) != Some(State::CREATED) {
            return Ok(());
        }
        match self
            .start(id, &creation.request.boot, creation.seed_files, call)
            .await?
        {
            Start::Done => Ok(()),
            Start::AddressInUse => Err(self.address_of_in_use(&container, creation.uid).await),
        }
    }

    /// Copies the files for the first boot into a container, and starts it.
    async fn start(
        &self,
        id: &MachineId,
        boot: &BootDocument,
        seed_files: SeedFiles<'_>,
        call: &mut GuardedCall<'_>,
    ) -> Result<Start, Outcome> {
        let mut seed_files = SeedFiles {
            revision: seed_files.revision.filter(|_| boot.seed),
            secrets: seed_files.secrets.filter(|_| boot.seed),
            ..seed_files
        };
        if seed_files.kitc.is_some()
            && self
                .has_its_own_kitc(id)
                .await
                .map_err(EngineError::into_outcome)?
        {
            seed_files.kitc = None;
        }
        let archive = seed::archive(boot, seed_files).await.map_err(|error| {
            refused(
                ErrorClass::Fatal,
                "BootDocument",
                format!("cannot read the files for its first boot: {error}"),
            )
        })?;
        let options = UploadToContainerOptionsBuilder::new().path("/").build();
        let connection = self.connect().await.map_err(EngineError::into_outcome)?;
        call.check_lease()?;
        let body = bollard::body_try_stream(archive.map_ok(Into::into));
        let sent = connection
            .upload_to_container(id.as_str(), Some(options), body)
            .await;
        sent.map_err(|error| vanished_or(self.error(error), id))?;
        self.run(id, call).await
    }

    /// Reads a file of a container, which need not run. None if the file does not exist.
    pub(crate) async fn file_of(
        &self,
        id: &MachineId,
        path: &str,
    ) -> Result<Option<Vec<u8>>, EngineError> {
        let options = DownloadFromContainerOptionsBuilder::new()
            .path(path)
            .build();
        let connection = self.connect().await?;
        let mut pieces = connection.download_from_container(id.as_str(), Some(options));
        let mut archive = Vec::new();
        while let Some(piece) = pieces.next().await {
            match piece.map_err(|error| self.error(error)) {
                Ok(piece) => archive.extend_from_slice(&piece),
                Err(EngineError::Answered(404, _)) => return Ok(None),
                Err(error) => return Err(error),
            }
            if archive.len() > MAX_READ_BYTES {
                return Err(EngineError::Silent(format!(
                    "{path} is larger than {} MB",
                    MAX_READ_BYTES >> 20
                )));
            }
        }
        let unreadable = |error: std::io::Error| EngineError::Silent(format!("{path}: {error}"));
        let mut archive = tar::Archive::new(archive.as_slice());
        let Some(file) = archive.entries().map_err(unreadable)?.next() else {
            return Ok(None);
        };
        let mut bytes = Vec::new();
        file.and_then(|mut file| file.read_to_end(&mut bytes))
            .map_err(unreadable)?;
        Ok(Some(bytes))
    }

    /// True if its image has a `kitc`. A copied one may be incomplete, and is copied again.
    async fn has_its_own_kitc(&self, id: &MachineId) -> Result<bool, EngineError> {
        Ok(self.has_file(id, seed::KITC).await? && !self.has_file(id, seed::KITC_COPIED).await?)
    }

    /// True if a container has a file. It need not run.
    async fn has_file(&self, id: &MachineId, path: &str) -> Result<bool, EngineError> {
        let options = ContainerArchiveInfoOptionsBuilder::new().path(path).build();
        let answer = self
            .connect()
            .await?
            .get_container_archive_info(id.as_str(), Some(options))
            .await;
        match answer.map_err(|error| self.error(error)) {
            Ok(_) => Ok(true),
            Err(EngineError::Answered(404, _)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn run(&self, id: &MachineId, call: &mut GuardedCall<'_>) -> Result<Start, Outcome> {
        let connection = self.connect().await.map_err(EngineError::into_outcome)?;
        call.check_lease()?;
        let started = connection
            .start_container(id.as_str(), None::<StartContainerOptions>)
            .await;
        match started.map_err(|error| self.error(error)) {
            Ok(()) | Err(EngineError::Answered(304, _)) => Ok(Start::Done),
            Err(error) if error.is_address_in_use() => Ok(Start::AddressInUse),
            Err(EngineError::Answered(500, message)) => {
                // With this status, Docker reports that the container did not start.
                let why = format!("Docker cannot start the container: {message}");
                Err(refused(ErrorClass::Fatal, "CannotStart", why))
            }
            Err(error) => Err(vanished_or(error, id)),
        }
    }

    pub(crate) async fn start_machine(
        &self,
        uid: &ClusterUid,
        machine: &MachineId,
        revision: impl Fn(&BootDocument) -> Option<std::sync::Arc<[u8]>>,
        seed_files: SeedFiles<'_>,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        let container = self.machine(uid, machine).await?;
        let started = match status(&container) {
            Some(State::RUNNING | State::RESTARTING | State::PAUSED) => return Ok(()),
            Some(State::EXITED) => self.run(machine, call).await?,
            Some(State::CREATED) => {
                let labels = labels_of(&container);
                let boot = labels
                    .get(labels::BOOT)
                    .and_then(|text| serde_json::from_str::<BootDocument>(text).ok());
                let Some(boot) = boot else {
                    let why = format!("container {machine} has no valid boot document");
                    return Err(refused(ErrorClass::Fatal, "BootDocument", why));
                };
                let revision = revision(&boot);
                let setup = labels.get(labels::SETUP).map(String::as_str);
                self.start(
                    machine,
                    &boot,
                    SeedFiles {
                        revision: revision.as_deref(),
                        setup,
                        ..seed_files
                    },
                    call,
                )
                .await?
            }
            other => return Err(wrong_state(machine, other)),
        };
        match started {
            Start::Done => Ok(()),
            Start::AddressInUse => Err(self.address_of_in_use(&container, uid).await),
        }
    }

    pub(crate) async fn reboot_machine(
        &self,
        uid: &ClusterUid,
        machine: &MachineId,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        let container = self.machine(uid, machine).await?;
        match status(&container) {
            Some(State::RUNNING | State::PAUSED) => {}
            other => return Err(wrong_state(machine, other)),
        }
        let options = RestartContainerOptionsBuilder::new()
            .t(REBOOT_GRACE_S)
            .build();
        let connection = self.connect().await.map_err(EngineError::into_outcome)?;
        call.check_lease()?;
        let done = connection
            .restart_container(machine.as_str(), Some(options))
            .await;
        match done.map_err(|error| self.error(error)) {
            Ok(()) => Ok(()),
            Err(error) if error.is_address_in_use() => {
                Err(self.address_of_in_use(&container, uid).await)
            }
            Err(error) => Err(error.into_outcome()),
        }
    }

    pub(crate) async fn terminate_machine(
        &self,
        uid: &ClusterUid,
        machine: &MachineId,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        let Some(container) = self
            .container(machine.as_str())
            .await
            .map_err(EngineError::into_outcome)?
        else {
            return Ok(());
        };
        let labels = labels_of(&container);
        let ownership = ours(&container, &labels, uid, machine)?;
        call.check_lease()?;
        self.note_ended(machine, &ownership, &labels)
            .await
            .map_err(EngineError::into_outcome)?;
        call.check_lease()?;
        self.remove_container(machine, true)
            .await
            .map_err(EngineError::into_outcome)?;
        self.forget_ended(uid, call).await;
        Ok(())
    }

    /// Removes a container that never ran. Returns false if it ran: then it stays.
    async fn take_back(&self, id: &MachineId) -> Result<bool, EngineError> {
        match self.container(id.as_str()).await? {
            Some(container) if status(&container) == Some(State::CREATED) => {
                match self.remove_container(id, false).await {
                    // Docker refuses to remove a running container.
                    Err(EngineError::Answered(409, _)) => Ok(false),
                    done => done.map(|()| true),
                }
            }
            Some(_) => Ok(false),
            None => Ok(true),
        }
    }

    /// Removes a container and its anonymous volumes. A running one only with `force`.
    async fn remove_container(&self, id: &MachineId, force: bool) -> Result<(), EngineError> {
        let options = RemoveContainerOptionsBuilder::new()
            .force(force)
            .v(true)
            .build();
        match self
            .connect()
            .await?
            .remove_container(id.as_str(), Some(options))
            .await
            .map_err(|error| self.error(error))
        {
            Err(EngineError::Answered(404, _)) => Ok(()),
            // Another process is removing it.
            Err(EngineError::Answered(409, message)) if message.contains("already in progress") => {
                Ok(())
            }
            done => done,
        }
    }

    /// Returns the container with this ID. It must be a machine of the cluster.
    async fn machine(
        &self,
        uid: &ClusterUid,
        machine: &MachineId,
    ) -> Result<ContainerInspectResponse, Outcome> {
        let container = self
            .container(machine.as_str())
            .await
            .map_err(EngineError::into_outcome)?;
        let container = container.ok_or_else(|| no_such(machine))?;
        ours(&container, &labels_of(&container), uid, machine)?;
        Ok(container)
    }

    /// True if the machine with the request's token was terminated.
    async fn is_ended(&self, uid: &ClusterUid, request: &MachineRequest) -> Result<bool, Outcome> {
        let volumes = self.volumes(uid).await.map_err(EngineError::into_outcome)?;
        let ended =
            records::ended(&volumes, uid).find(|ended| ended.ownership.token == request.token);
        match ended {
            None => Ok(false),
            Some(ended) if ended.request == request.hash.as_str() => Ok(true),
            Some(ended) => Err(token_reused(&ended.machine)),
        }
    }

    async fn network_of(&self, uid: &ClusterUid, address: &str) -> Result<MachineNetwork, Outcome> {
        let networks = self
            .networks(uid)
            .await
            .map_err(EngineError::into_outcome)?;
        let at = |network: &&bollard::models::Network| {
            network
                .labels
                .as_ref()
                .and_then(|labels| labels.get(labels::ADDRESS))
                .is_some_and(|label| label == address)
        };
        let existing = networks.iter().find(at);
        let existing = existing.ok_or_else(|| {
            refused(
                ErrorClass::NotYet,
                "NoSuchNetwork",
                format!("{address} does not exist yet"),
            )
        })?;
        machine_network(existing).ok_or_else(|| {
            refused(
                ErrorClass::Fatal,
                "InvalidNetwork",
                format!("{address} has no IPv4 subnet"),
            )
        })
    }

    /// Returns the volume for the machine of the request.
    async fn volume_for(
        &self,
        uid: &ClusterUid,
        request: &MachineRequest,
    ) -> Result<String, Outcome> {
        let address = &request.address;
        let inventory: Inventory = self
            .list(uid, &[], kit_model::Now::default())
            .await
            .map_err(|error| refused(ErrorClass::NotYet, "Docker", error.to_string()))?;
        let volume = inventory.volume_of(address);
        let volume = volume.ok_or_else(|| {
            refused(
                ErrorClass::NotYet,
                "NoSuchVolume",
                format!("the volume of {address} does not exist yet"),
            )
        })?;
        match &volume.state {
            VolumeState::Held(holder) => Err(refused(
                ErrorClass::Conflict,
                "VolumeInUse",
                format!(
                    "volume {} is in use by container {}",
                    volume.id, holder.machine
                ),
            )),
            _ => Ok(volume.id.to_string()),
        }
    }

    async fn address_of_in_use(
        &self,
        container: &ContainerInspectResponse,
        uid: &ClusterUid,
    ) -> Outcome {
        match labels_of(container)
            .get(labels::IP)
            .and_then(|ip| ip.parse().ok())
        {
            Some(ip) => self.address_in_use(uid, ip).await,
            None => refused(
                ErrorClass::Conflict,
                "AddressInUse",
                "its IP address is in use".to_owned(),
            ),
        }
    }

    async fn address_in_use(&self, uid: &ClusterUid, ip: IpAddr) -> Outcome {
        let containers = self.containers().await.unwrap_or_default();
        let who = match listing::other(&containers, uid, ip) {
            Some(other) => other.what,
            None => containers
                .iter()
                .find(|container| listing::held_ips(container).any(|address| address == ip))
                .map_or_else(
                    || "an unknown container".to_owned(),
                    listing::describe_machine,
                ),
        };
        refused(
            ErrorClass::Conflict,
            "AddressInUse",
            format!("IP address {ip} is in use by {who}"),
        )
    }
}

fn body(
    creation: &Creation<'_>,
    fields: &Fields<'_>,
    network: &MachineNetwork,
    volume: Option<&str>,
    ip: IpAddr,
) -> ContainerCreateBody {
    let request = creation.request;
    let ownership = OwnershipTags {
        uid: creation.uid.clone(),
        address: request.address.clone(),
        generation: request.generation,
        content: request.content.clone(),
        token: request.token.clone(),
    };
    let mut labels = fields.labels.clone();
    labels.extend(labels::of_ownership(&ownership, &request.hash));
    labels.insert(labels::IP.to_owned(), ip.to_string());
    labels.insert(
        labels::BOOT.to_owned(),
        serde_json::to_string(&request.boot).unwrap_or_default(),
    );
    labels.extend(
        creation
            .seed_files
            .setup
            .map(|script| (labels::SETUP.to_owned(), script.to_owned())),
    );
    let mount = |typ, source: String, target: &str| Mount {
        typ: Some(typ),
        source: Some(source),
        target: Some(target.to_owned()),
        ..Mount::default()
    };
    let mut mounts = Vec::new();
    let data = request.boot.data.as_deref();
    mounts.extend(volume.map(|volume| Mount {
        // Docker would copy the image's files into a new volume.
        volume_options: data.map(|_| MountVolumeOptions {
            no_copy: Some(true),
            ..MountVolumeOptions::default()
        }),
        ..mount(MountType::VOLUME, volume.to_owned(), data.unwrap_or(STATE))
    }));
    if request.boot.manager {
        // Managers create machines. Workers cannot reach the Docker Engine on which they run.
        let socket = creation
            .host_socket
            .map(|socket| socket.display().to_string());
        mounts.extend(socket.map(|socket| mount(MountType::BIND, socket, MACHINE_SOCKET)));
    }
    let mut host = HostConfig {
        mounts: Some(mounts),
        memory: fields.memory,
        network_mode: Some(network.name.clone()),
        ..HostConfig::default()
    };
    privileges::give(&mut host);
    let endpoint = EndpointSettings {
        ipam_config: Some(EndpointIpamConfig {
            ipv4_address: Some(ip.to_string()),
            ..EndpointIpamConfig::default()
        }),
        ..EndpointSettings::default()
    };
    ContainerCreateBody {
        image: Some(fields.image.to_owned()),
        hostname: Some(names::host(&request.address)),
        labels: Some(labels),
        host_config: Some(host),
        networking_config: Some(NetworkingConfig {
            endpoints_config: Some([(network.name.clone(), endpoint)].into()),
        }),
        ..ContainerCreateBody::default()
    }
}

fn no_such_image(image: &str) -> Outcome {
    let why = format!("Docker has no image {image}; run `docker pull {image}`, or build it");
    refused(ErrorClass::Fatal, "NoSuchImage", why)
}

fn fields_of(request: &MachineRequest) -> Result<Fields<'_>, CallError> {
    let invalid = |why: String| refusal(ErrorClass::Fatal, "InvalidMachine", why);
    let machine = &request.machine;
    if machine.kind != MACHINE {
        return Err(invalid(format!(
            "{}: expected {MACHINE}, found {}",
            request.address, machine.kind
        )));
    }
    let field = |name: &str| {
        machine
            .properties
            .get(name)
            .filter(|value| **value != Value::Null)
    };
    let image = field("image")
        .and_then(Value::as_str)
        .ok_or_else(|| invalid("`image` is missing".to_owned()))?;
    let network = match field("network") {
        Some(Value::Ref(address)) => address.as_str(),
        _ => {
            return Err(invalid(
                "`network`: expected a reference to a network".to_owned(),
            ));
        }
    };
    let memory = match field("memory") {
        None => None,
        Some(value) => {
            let bytes = value
                .as_str()
                .and_then(|text| parse_bytes(text).ok())
                .and_then(|bytes| i64::try_from(bytes).ok());
            Some(
                bytes
                    .ok_or_else(|| invalid("`memory`: expected a size, such as 2GiB".to_owned()))?,
            )
        }
    };
    let setup = match field("setup") {
        None => None,
        Some(Value::Script(script)) => Some(&**script),
        Some(_) => return Err(invalid("`setup`: expected a script".to_owned())),
    };
    let mut labels = Labels::new();
    for (name, value) in field("labels")
        .and_then(Value::as_map)
        .into_iter()
        .flatten()
    {
        let text = value
            .as_str()
            .ok_or_else(|| invalid(format!("label \"{name}\": expected a string")))?;
        if name.starts_with(labels::PREFIX) {
            return Err(invalid(format!(
                "label \"{name}\": labels that begin with \"{}\" are reserved for Kit",
                labels::PREFIX
            )));
        }
        labels.insert(name.clone(), text.to_owned());
    }
    Ok(Fields {
        image,
        network,
        memory,
        setup,
        labels,
    })
}

/// Checks that a machine can get an IP address.
fn may_hold(
    ip: IpAddr,
    network: &MachineNetwork,
    containers: &[bollard::models::ContainerSummary],
    creation: &Creation<'_>,
) -> Result<(), Outcome> {
    if !matches!(ip, IpAddr::V4(ip) if network.subnet.contains(&ip)) {
        let why = format!("IP address {ip} is outside the subnet {}", network.subnet);
        return Err(refused(ErrorClass::Fatal, "InvalidAddress", why));
    }
    if let Some(other) = listing::other(containers, creation.uid, ip) {
        let why = format!("IP address {ip} is in use by {}", other.what);
        return Err(refused(ErrorClass::Conflict, "AddressInUse", why));
    }
    // A stopped machine of the cluster needs its address again when it starts.
    let other = containers.iter().find(|container| {
        let labels = container.labels.as_ref();
        let ownership = labels.and_then(|labels| labels::ownership(labels, creation.uid));
        ownership.is_some_and(|ownership| ownership.address != creation.request.address)
            && labels
                .and_then(|labels| labels.get(labels::IP))
                .is_some_and(|label| *label == ip.to_string())
    });
    match other {
        None => Ok(()),
        Some(other) => {
            let why = format!(
                "IP address {ip} is in use by {}",
                listing::describe_machine(other)
            );
            Err(refused(ErrorClass::Conflict, "AddressInUse", why))
        }
    }
}

fn free_ip<'a>(
    creation: &Creation<'a>,
    network: &MachineNetwork,
    containers: &[bollard::models::ContainerSummary],
) -> Result<IpReservation<'a>, Outcome> {
    let mut taken: BTreeSet<IpAddr> = listing::known_ips(containers).collect();
    taken.extend(creation.request.reserved_ips.iter().copied());
    creation
        .chosen
        .choose(network.subnet, &taken)
        .ok_or_else(|| {
            let why = format!("subnet {} has no free IP address", network.subnet);
            refused(ErrorClass::Capacity, "NoFreeAddress", why)
        })
}

fn same_request(labels: &Labels, request: &MachineRequest) -> Result<(), Outcome> {
    match labels.get(labels::REQUEST) {
        Some(hash_label) if hash_label == request.hash.as_str() => Ok(()),
        _ => Err(token_reused(&MachineId::from(request.address.as_str()))),
    }
}

fn token_reused(existing: &MachineId) -> Outcome {
    refused(
        ErrorClass::Fatal,
        "TokenReused",
        format!("{existing} was already created from another request"),
    )
}

/// Returns the ownership labels of a container if it has this ID: a name may look like an ID.
fn ours(
    container: &ContainerInspectResponse,
    labels: &Labels,
    uid: &ClusterUid,
    machine: &MachineId,
) -> Result<OwnershipTags, Outcome> {
    labels::ownership(labels, uid)
        .filter(|_| machine_id(container.id.as_deref()) == *machine)
        .ok_or_else(|| no_such(machine))
}

fn no_such(machine: &MachineId) -> Outcome {
    refused(
        ErrorClass::Fatal,
        "NoSuchMachine",
        format!("the cluster has no machine {machine}"),
    )
}

/// Outcome of starting a container. If something is missing now, another call removed the container
/// or its network.
fn vanished_or(error: EngineError, machine: &MachineId) -> Outcome {
    match error {
        EngineError::Answered(404, message) => refused(
            ErrorClass::NotYet,
            "Vanished",
            format!("cannot start container {machine} now: {message}"),
        ),
        error => error.into_outcome(),
    }
}

fn wrong_state(machine: &MachineId, state: Option<State>) -> Outcome {
    let state = state.map_or_else(
        || "in an unknown state".to_owned(),
        |state| state.to_string(),
    );
    refused(
        ErrorClass::NotYet,
        "MachineState",
        format!("container {machine} is {state}"),
    )
}

pub(crate) fn labels_of(container: &ContainerInspectResponse) -> Labels {
    container
        .config
        .as_ref()
        .and_then(|config| config.labels.clone())
        .unwrap_or_default()
}

fn status(container: &ContainerInspectResponse) -> Option<State> {
    container.state.as_ref()?.status
}
