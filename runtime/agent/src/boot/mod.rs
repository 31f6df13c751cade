//! Boot of a machine: mounts and checks its volume, starts Docker, joins the Swarm, and starts the
//! controller. Repeating it changes nothing.

mod creation;
pub(crate) mod disk;
mod engine_config;
mod engine_startup;
mod engine_storage;
mod health;
mod host;
mod host_keys;
mod host_name;
pub(crate) mod image_store;
mod ingress;
pub(crate) mod install_docker;
pub(crate) mod join;
mod last_boot;
mod log_rotation;
pub(crate) mod maintenance;
pub(crate) mod new_cluster;
pub(crate) mod package_guards;
mod replaced_engine;
mod restore;
mod secrets;
pub(crate) mod setup;
mod stale_vxlan;
pub(crate) mod state_volume;
mod steps;

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use disk::Disk;
use engine_config::EngineConfig;
pub use host::{HOST_RECORD, Installation, InstallationError};
use host_keys::HostKeys;
pub use host_name::keep_host_name;
pub use install_docker::docker_script;
use join::{JoinAttempts, NoAnswer};
use kit_join::Answer;
use kit_model::{BootDocument, BootReport, BootStage, EnsembleReport, Kitc, Spec};
use kit_planner::{BootRefusal, BootStep, SwarmEntry, VolumeRecord, boot, boot_new_cluster};
use kit_provider::Registry;
use kit_swarm::{Backup, Engine, EngineError, SwarmMembership, run_command};
use kit_system::event_log::EventSink;
use kit_system::file_lock::FileLock;
use kit_system::machine::{CONTROLLER_LISTENS, PROVIDED_VOLUME, boot_revision, read_boot_document};
use kit_system::mounts::{bind, is_mounted};
use kit_system::{AnyError, PathError, console, own_address};
pub use last_boot::last_boot_error;
pub use maintenance::maintenance_report;
pub use new_cluster::manager_state;
use package_guards::EngineState;
pub use restore::{cluster_key, receive_backup, take_backup};
use state_volume::StateVolume;
pub(crate) use steps::Steps;
use tokio::time::{Instant, sleep, timeout};

use crate::daemons::{ensemble, facts, rebalance};
use crate::error::{BootError, ErrorKind, ResultExt as _};
use crate::traffic::floating_ip::Keepalived;
use crate::units;
use crate::units::{InitSystem, Storage, Unit};

/// Interval for polling.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Timeout for Docker to answer after its start. With thousands of containers, it reads them all
/// first.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(180);

/// First timeout for Docker to report its role in the Swarm. Without a leader, an answer takes 20
/// s.
const PART_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout for a known node to rejoin the Swarm. Without a leader it may take hours, and Docker
/// continues to try after the boot has ended.
const RETURN_TIMEOUT: Duration = Duration::from_secs(120);

/// Timeout for a new machine to join. The boot then fails, and is repeated.
pub(crate) const JOIN_TIMEOUT: Duration = Duration::from_secs(900);

/// Interval for reporting to the managers that Docker fails to join the Swarm.
const REPORT_EVERY: Duration = Duration::from_secs(30);

/// Timeout for reporting to the managers that Docker is not started. The boot then fails, and is
/// repeated.
const REPORT_TIMEOUT: Duration = Duration::from_secs(20);

/// Time for which an interrupted boot continues to create a file system. It takes seconds, and
/// systemd kills the process after 90 s.
const FINISH_TIMEOUT: Duration = Duration::from_secs(60);

/// Name of the controller's unit.
const CONTROLLER: &str = "kit";

/// Name of the unit that boots a machine with systemd.
const BOOT: &str = "kit-boot";

/// The user data of the machine, next to its boot document. It checks the hash of `kitc`, and
/// fetches it again if that is wrong.
const USER_DATA: &str = "start";

/// File next to the boot document in which the user data has written the image's default user.
pub(crate) const DEFAULT_USER: &str = "user";

/// Kind of events about SSH host keys.
const HOST_KEYS: &str = "boot-host-keys";

/// File in the directory of the boot document. Once it exists, the machine's SSH host keys count,
/// and no longer those on the volume.
const HOST_KEYS_SETTLED: &str = "host-keys-settled";

/// Lock file in the directory of the boot document: systemd, user data and a person may each start
/// a boot.
const LOCK: &str = "boot.lock";

/// Timeout for another boot, which may check a large disk and join late.
const OTHER_BOOT_TIMEOUT: Duration = Duration::from_secs(3600);

/// Paths on the machine.
#[derive(Debug, Clone)]
pub struct BootPaths {
    /// The boot document.
    pub document: PathBuf,
    /// Docker's data directory, where the volume is mounted. [`BootDocument::data`] replaces it.
    pub state: PathBuf,
    /// Docker's configuration file.
    pub engine_config: PathBuf,
    /// Directory of sshd's keys.
    pub ssh: PathBuf,
    /// The console, whose output operators read through the provider.
    pub console: PathBuf,
    /// Directory of systemd's unit files.
    pub units: PathBuf,
    /// A directory in memory, for secrets while `setup` runs.
    pub run: PathBuf,
    /// Docker's socket.
    pub socket: PathBuf,
    /// Path of `kitc` for unit files.
    pub program: PathBuf,
}

impl BootPaths {
    pub(crate) fn keepalived(&self) -> Keepalived {
        Keepalived {
            directory: self.run.clone(),
            environment: setup::environment(),
        }
    }

    fn engine_config(&self) -> EngineConfig<'_> {
        EngineConfig(&self.engine_config)
    }

    /// Returns the path of a file in the directory of the boot document.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.document.with_file_name(name)
    }

    /// Returns a unit that runs `kitc boot` with these options.
    fn unit(&self, name: &'static str, description: &'static str, options: &[&str]) -> Unit {
        let mut command = vec![self.program.display().to_string(), "boot".to_owned()];
        command.extend(options.iter().map(ToString::to_string));
        command.push(self.document.display().to_string());
        Unit {
            name,
            description,
            command,
        }
    }
}

/// Boots this machine as its boot document describes, and reports each step to `events`. Returns
/// false if it is `interrupted`, but completes a file system before that.
///
/// With `force_new_cluster`, the machine starts the Swarm again from the Raft state on its volume.
/// Only a person may request this, for a Swarm that can no longer elect a leader.
///
/// # Errors
/// If a step fails. The next call continues there.
pub async fn boot_machine(
    paths: &BootPaths,
    providers: &'static Registry,
    force_new_cluster: bool,
    events: &dyn EventSink,
    interrupted: impl Future<Output = ()>,
) -> Result<bool, BootError> {
    let document = document_of(paths)?;
    let state = document
        .data
        .as_ref()
        .map_or_else(|| paths.state.clone(), PathBuf::from);
    let paths = &BootPaths {
        state,
        ..paths.clone()
    };
    let mut machine = Machine {
        engine: Engine::at(&paths.socket),
        state_volume: StateVolume::at(&paths.state),
        init_system: units::of_this_machine(&paths.units),
        steps: Steps::new(&document.address, events),
        document,
        paths,
        providers,
        force_new_cluster,
        backup: None,
        has_reported: false,
        engine_runs: false,
    };
    machine.write_to_console(console::BOOTING);
    let Some(booted) =
        until_interrupted(machine.boot_alone(), interrupted, disk::wait_for_mkfs()).await
    else {
        return Ok(false);
    };
    match &booted {
        Ok(()) => {
            machine.steps.end();
            machine.write_to_console(console::BOOTED);
        }
        Err(error) => {
            machine.steps.failed(error);
            machine.write_to_console(&format!("{}{error}", console::BOOT_FAILED));
            // The report of an ensemble, or one about the Swarm state, says more, and must
            // not be replaced.
            if !machine.has_reported && machine.document.data.is_none() {
                machine
                    .report_stage(BootStage::Failed(error.message.clone()))
                    .await;
            }
        }
    }
    booted.map(|()| true)
}

/// Runs `work`. Returns none if it is `interrupted`, but waits for `whole` before, at most
/// [`FINISH_TIMEOUT`].
async fn until_interrupted<T>(
    work: impl Future<Output = T>,
    interrupted: impl Future<Output = ()>,
    whole: impl Future<Output = ()>,
) -> Option<T> {
    let mut work = pin!(work);
    tokio::select! {
        done = &mut work => return Some(done),
        () = interrupted => {}
    }
    let last = async {
        tokio::select! {
            // First, so that no further step begins.
            biased;
            () = whole => None,
            done = &mut work => Some(done),
        }
    };
    timeout(FINISH_TIMEOUT, last).await.unwrap_or_default()
}

/// Repeats an attempt until it succeeds. Returns its error after `time_limit`.
async fn retry_for<T, E, Attempt>(
    time_limit: Duration,
    attempt: impl Fn() -> Attempt,
) -> Result<T, E>
where
    Attempt: Future<Output = Result<T, E>>,
{
    let begun = Instant::now();
    loop {
        match attempt().await {
            Err(_) if begun.elapsed() < time_limit => sleep(POLL_INTERVAL).await,
            result => return result,
        }
    }
}

/// Waits for a file. Returns false if it does not exist after `time_limit`.
async fn wait_for(path: &Path, time_limit: Duration) -> bool {
    retry_for(time_limit, || tokio::fs::metadata(path))
        .await
        .is_ok()
}

pub(crate) fn document_of(paths: &BootPaths) -> Result<BootDocument, BootError> {
    read_boot_document(&paths.document).with_kind(ErrorKind::BadDocument)
}

struct Machine<'a> {
    document: BootDocument,
    paths: &'a BootPaths,
    providers: &'static Registry,
    engine: Engine,
    state_volume: StateVolume,
    init_system: Box<dyn InitSystem>,
    steps: Steps<'a>,
    force_new_cluster: bool,
    /// The backup that this boot restores.
    backup: Option<Backup>,
    /// True once this boot has told the managers why Docker does not run.
    has_reported: bool,
    /// True if this boot has found Docker with the labels of this member, and has not stopped it.
    engine_runs: bool,
}

impl Machine<'_> {
    /// Boots once no other boot of this machine is running.
    async fn boot_alone(&mut self) -> Result<(), BootError> {
        let path = self.paths.file(LOCK);

        let _alone = match FileLock::try_take(&path).at_path(&path)? {
            Some(lock) => lock,
            None => {
                self.steps.is(
                    "boot-waits",
                    format!(
                        "waiting for another `{}` on this machine",
                        Kitc::Boot.name()
                    ),
                );
                FileLock::take(&path, OTHER_BOOT_TIMEOUT)
                    .await
                    .at_path(&path)?
            }
        };
        self.boot().await
    }

    async fn boot(&mut self) -> Result<(), BootError> {
        let document = &self.document;
        let role = if document.manager {
            "a manager"
        } else {
            "not a manager"
        };
        self.steps.is(
            "boot-document",
            format!(
                "{}, {role}, of cluster {}, generation {}",
                document.address, document.uid, document.generation.0
            ),
        );
        self.install_boot_unit().await?;
        if self.document.data.is_some() {
            return self.boot_ensemble_member().await;
        }
        if self.is_host() {
            let accepted = Installation { paths: self.paths }.accept_other_node();
            accepted.with_kind(ErrorKind::EngineNotStarted)?;
        }
        let mut downloads = self.serve_program();
        self.engine_runs = self.engine_is_ours().await?;
        self.force_new_cluster &= !self.engine_runs || !self.has_leader().await;
        let entry = self.prepare_volume().await?;
        self.plan_log_rotation();
        if let Some(data) = &self.document.data_disk
            && let Err(error) = Disk::of_data(&self.document, &self.paths.document, data)
                .mount(&mut self.steps)
                .await
        {
            // Containers would write to the root disk.
            self.ensure_engine_stopped().await?;
            return Err(error);
        }
        package_guards::apply(EngineState::MayRun, &self.steps).await;
        self.set_up(&[]).await?;
        self.maintain().await?;
        replaced_engine::forget();
        if let SwarmEntry::ForceNewCluster(_) = entry {
            self.ensure_engine_stopped().await?;
            self.forget_docker_state()?;
        }
        self.provide_engine().await?;
        if self.engine_runs {
            self.steps.is(
                "boot-engine",
                "Docker is running with the labels of this member",
            );
        } else if let Err(error) = self.start_engine_with_log_rotation().await {
            // Docker reads its Swarm state at each start, and fails if that is damaged. Only a
            // person can decide to give it up.
            if let SwarmEntry::As(_) = entry {
                self.send_report(BootReport::DockerFails(error.message.clone()))
                    .await;
            }
            return Err(error);
        }
        self.check_storage(&entry).await?;
        self.add_user_to_docker().await;
        if let SwarmEntry::Init | SwarmEntry::Join = entry {
            // After an interrupted restore, the marker would hide the new node's state.
            let marker = self.paths.state.join(restore::RESTORING);
            kit_system::atomic_file::remove(&marker).with_kind(ErrorKind::File)?;
            self.check_firewall().await?;
        }
        let no_containers = self.prevent_containers();
        match entry {
            SwarmEntry::Init => self.init_swarm().await?,
            SwarmEntry::ForceNewCluster(_) => self.force_new_cluster().await?,
            SwarmEntry::As(_) | SwarmEntry::Join | SwarmEntry::NoSwarm => {}
        }
        self.complete_restore().await?;
        drop(no_containers);
        self.resize_ingress().await?;
        self.share_secrets().await?;
        // The controller needs the port.
        downloads.shutdown().await;
        if entry == SwarmEntry::Join {
            self.await_ticket().await?;
        }
        if self.document.manager {
            self.keep_running(
                controller(&self.paths.program),
                ErrorKind::ControllerNotStarted,
            )
            .await?;
        }
        let is_node = entry != SwarmEntry::NoSwarm;
        self.come_in(entry).await?;
        // On a manager, the process of the controller reports the facts, so that they follow `kitc
        // upgrade`.
        if is_node && !self.document.manager {
            let description = "Kit reports the facts of this machine";
            self.start_reports(facts::UNIT, description, "--facts")
                .await;
        }
        if self.document.spot && self.document.join.is_some() {
            let description = "Kit reports rebalance recommendations";
            self.start_reports(rebalance::UNIT, description, "--rebalance")
                .await;
        }
        self.report_health().await;
        Ok(())
    }

    /// Writes to the console of a machine with user data. The operators of other machines reach
    /// them without it.
    fn write_to_console(&self, message: &str) {
        if self.paths.file(USER_DATA).exists() {
            console::write(&self.paths.console, message);
        }
    }

    /// Lets the image's default user open Docker's socket, as `kitc` and `DOCKER_HOST` do over SSH.
    /// That user can become root anyway.
    async fn add_user_to_docker(&self) {
        let Ok(user) = fs::read_to_string(self.paths.file(DEFAULT_USER)) else {
            return;
        };
        if let Err(why) = run_command(&["usermod", "-aG", "docker", "--", user.trim()]).await {
            self.steps.warn(
                "boot-engine",
                format!("cannot add {} to the group docker: {why}", user.trim()),
            );
        }
    }

    /// Returns the join requests of this machine. None if it has no join ticket.
    async fn join_attempts(&self) -> Result<Option<JoinAttempts>, BootError> {
        let document = BootDocument {
            join: self.fetch_ticket().await?,
            ..self.document.clone()
        };
        JoinAttempts::of(&document, &self.paths.document)
    }

    /// True on a host that Kit did not create.
    fn is_host(&self) -> bool {
        self.paths.file(HOST_RECORD).exists()
    }

    /// Boots a machine with an ensemble. It is not part of the Swarm, and Docker is left
    /// alone.
    async fn boot_ensemble_member(&mut self) -> Result<(), BootError> {
        self.prepare_volume().await?;
        let variables = ensemble::prepare(&self.document, self.paths, &self.steps).await?;
        self.set_up(&variables).await?;
        let description = "Kit runs the stateful service of this machine";
        let unit = self.paths.unit(ensemble::UNIT, description, &["--service"]);
        self.keep_running(unit, ErrorKind::SetupFailed).await
    }

    /// Records the member on its volume, and restores the SSH host keys from there.
    async fn claim_volume(&mut self, record: Option<VolumeRecord>) -> Result<(), BootError> {
        if let Some(record) = record {
            self.state_volume.write(&record)?;
            self.steps.did(
                "boot-identity",
                format!("the empty volume now belongs to {}", record.address),
            );
        }
        // Before the host keys, which show that the machine has booted.
        self.plan_containerd_directory()?;
        if self.document.has_volume
            && let Err(why) = self.settle_host_keys().await
        {
            let what = "cannot keep the SSH host keys on the volume, so SSH clients may report a changed key";
            self.steps.warn(HOST_KEYS, format!("{what}: {why}"));
        }
        Ok(())
    }

    /// Installs the boot unit. This is the first step, so that a failed boot is repeated.
    async fn install_boot_unit(&mut self) -> Result<(), BootError> {
        let storage = match self.document.data {
            _ if self.is_host() => Storage::Host,
            Some(_) => Storage::Ensemble,
            None => Storage::Docker,
        };
        let has_changed = self
            .init_system
            .install_boot_unit(&boot_unit(self.paths), storage)
            .await
            .context(
                ErrorKind::EngineNotStarted,
                format!("cannot install {BOOT}.service"),
            )?;
        if let Some(has_changed) = has_changed {
            let what = format!("{BOOT}.service boots this machine");
            self.steps.ensured("boot-units", what, has_changed);
        }
        Ok(())
    }

    /// Binds [`PROVIDED_VOLUME`] to its place, if the provider has mounted the volume there.
    async fn bind_provided_volume(&mut self) -> Result<(), BootError> {
        let state = &self.paths.state;
        let provided = Path::new(PROVIDED_VOLUME);
        if !is_mounted(provided).unwrap_or(false) || inode(provided) == inode(state) {
            return Ok(());
        }
        if self.document.data.is_none() && self.paths.socket.exists() {
            // A Docker that has made its directory a mount point would unmount the volume later.
            self.stop_engine().await?;
        }
        let what = format!("{PROVIDED_VOLUME} at {}", state.display());
        bind(provided, state).context(ErrorKind::NoVolume, format!("cannot mount {what}"))?;
        self.steps.did("boot-volume", format!("mounted {what}"));
        Ok(())
    }

    /// Mounts, checks and claims the volume, and decides how the machine joins the Swarm. Stops
    /// Docker if it must not run.
    async fn prepare_volume(&mut self) -> Result<SwarmEntry, BootError> {
        self.bind_provided_volume().await?;
        if let Some(disk) = &self.document.disk
            && let Err(error) = Disk::of(
                &self.document,
                &self.paths.document,
                disk,
                &self.paths.state,
            )
            .mount(&mut self.steps)
            .await
        {
            return self.stay_off(error).await;
        }
        if self.document.restores {
            self.unpack_backup().await?;
        }
        if self.force_new_cluster {
            self.check_raft_state()?;
        }
        if let BootStep::DiscardSwarm(record) = boot(&self.document, &self.state_volume.observe()?)
        {
            if self.engine_runs {
                self.stop_engine().await?;
            }
            self.state_volume.discard_swarm(&record)?;
            let what = "deleted the Swarm state of the removed node from the volume; all other data is kept";
            self.steps.did("boot-discard", what);
        }
        let decide = if self.force_new_cluster {
            boot_new_cluster
        } else {
            boot
        };
        let error = match decide(&self.document, &self.state_volume.observe()?) {
            BootStep::Start { record, entry } => {
                self.set_host_name(record.as_ref());
                self.claim_volume(record).await?;
                return Ok(entry);
            }
            BootStep::DiscardSwarm(_) => BootError::new(
                ErrorKind::File,
                "the state of a removed node is still on the volume",
            ),
            BootStep::StayOff(reason) => {
                self.send_report(BootReport::NewNode(reason)).await;
                let why = format!("Docker is not started: {reason}");
                BootError::new(ErrorKind::EngineStaysOff, why).with_help(format!(
                    "to let it join as a new node with the other data on its volume, run \
                     `{}` on another manager; if no manager is left, run \
                     `{}`",
                    Kitc::Rejoin((&self.document.address).into()),
                    Kitc::Recover
                ))
            }
            BootStep::Refuse(refusal) => self.refused(&refusal),
        };
        self.stay_off(error).await
    }

    /// Stops Docker because of an error of the volume, and returns that.
    async fn stay_off(&mut self, error: BootError) -> Result<SwarmEntry, BootError> {
        // Only a wrong volume is reported. A missing one may still be attached.
        if error.kind == ErrorKind::WrongVolume {
            self.send_report(BootReport::Refused(error.message.clone()))
                .await;
        }
        self.ensure_engine_stopped().await?;
        Err(error)
    }

    /// Reports to the managers why Docker is not started. A machine without a join ticket cannot
    /// prove its identity, and reports nothing.
    async fn send_report(&mut self, found: BootReport) {
        self.has_reported = true;
        let reported = match self.join_attempts().await {
            Ok(Some(join_attempts)) => timeout(REPORT_TIMEOUT, join_attempts.send_report(&found))
                .await
                .map_or_else(
                    |_| Err("no manager answers".to_owned()),
                    |sent| sent.map_err(|why| why.to_string()),
                ),
            Ok(None) => Err("this machine has no join ticket".to_owned()),
            Err(error) => Err(error.message),
        };
        match reported {
            Ok(()) => self.steps.is(
                "boot-told",
                format!("reported this to the managers; `{}` shows it", Kitc::Status),
            ),
            Err(why) => self.steps.warn(
                "boot-told",
                format!("cannot report this to a manager, so only the log of this machine shows it: {why}"),
            ),
        }
    }

    /// Tells the managers the stage of this boot, for `kitc status`. They ask a host over SSH
    /// instead. An error does not matter to the boot.
    async fn report_stage(&self, stage: BootStage) {
        if self.is_host() {
            return;
        }
        let Ok(Some(managers)) = self.join_attempts().await else {
            return;
        };
        let generation = self.document.generation;
        let report = match stage {
            BootStage::Setup if self.document.data.is_some() => {
                let failure = Some("the setup script is running".to_owned());
                BootReport::Ensemble(EnsembleReport {
                    generation,
                    failure,
                    removed: None,
                })
            }
            // The service reports its health next.
            _ if self.document.data.is_some() => return,
            stage => BootReport::Stage(generation, stage),
        };
        let _ = timeout(REPORT_TIMEOUT, managers.send_report(&report)).await;
    }

    fn refused(&self, refusal: &BootRefusal) -> BootError {
        let state = self.paths.state.display();
        let invalid = |why: String| {
            BootError::new(ErrorKind::WrongVolume, why)
                .with_help("nothing was changed; check to which machine the volume belongs")
        };
        match refusal {
            BootRefusal::NoVolume => BootError::new(
                ErrorKind::NoVolume,
                format!("no volume is mounted at {state}; Docker is not started"),
            ),
            BootRefusal::Another(record) => invalid(format!(
                "the volume at {state} belongs to {} of cluster {}, but this machine is {} of cluster {}",
                record.address, record.uid, self.document.address, self.document.uid
            )),
            BootRefusal::Unclaimed(what) => invalid(format!(
                "the volume at {state} belongs to no member, but is not empty: it has {what}"
            )),
            BootRefusal::Unreadable(why) => invalid(format!(
                "cannot check to which member the volume at {state} belongs: {why}"
            )),
            BootRefusal::AnotherNode { record, found } => invalid(format!(
                "the volume at {state} has the state of node {found}, expected node {record}"
            )),
        }
    }

    /// Restores the SSH host keys of the member's previous machine, or saves those of this one.
    async fn settle_host_keys(&mut self) -> Result<(), AnyError> {
        let keys = HostKeys {
            ssh: &self.paths.ssh,
            volume: &self.paths.state,
        };
        let settled = self.paths.file(HOST_KEYS_SETTLED);
        let is_new = !settled.exists();
        if is_new && keys.take_over()? {
            let key = fs::read_to_string(self.paths.ssh.join("ssh_host_ed25519_key.pub"))
                .unwrap_or_default();
            self.write_to_console(&format!("{}{key}", console::HOST_KEY));
            self.init_system.renew_ssh().await?;
            self.steps.did(
                HOST_KEYS,
                "restored the SSH host keys of the previous machine",
            );
        }
        if keys.save()? {
            self.steps
                .did(HOST_KEYS, "saved the SSH host keys on the volume");
        }
        if is_new {
            fs::write(&settled, "").map_err(PathError::at(&settled))?;
        }
        Ok(())
    }

    async fn init_swarm(&mut self) -> Result<(), BootError> {
        if self.part().await? != SwarmMembership::None {
            return Ok(());
        }
        let ip = own_address::of_manager(&self.document)?;
        let revision = boot_revision(&self.paths.document, &self.document.revision);
        let spec = revision.as_ref().map(Spec::from_graph).transpose();
        let spec = spec.context(
            ErrorKind::NotInSwarm,
            "the first revision on this machine is invalid",
        )?;
        let spec = spec.as_ref();
        let pool = spec.and_then(|spec| spec.overlay_pool);
        let settings = spec.map(|spec| spec.swarm).unwrap_or_default();
        let data_path_ip = spec.and_then(|spec| spec.data_path_ip(&self.document.address));
        self.plan_ingress(data_path_ip.unwrap_or(ip), settings.ingress_mtu)?;
        let addresses = kit_swarm::NodeAddresses { ip, data_path_ip };
        let begun = self.engine.init_swarm(addresses, pool, settings).await;
        begun.context(ErrorKind::NotInSwarm, "cannot initialize the Swarm")?;
        let pool = pool
            .map(|pool| format!("; overlay networks use addresses of {pool}"))
            .unwrap_or_default();
        self.steps
            .did("boot-swarm", format!("initialized the Swarm at {ip}{pool}"));
        Ok(())
    }

    /// Runs a unit, now and at each start of the machine. An error has this `kind`.
    async fn keep_running(&mut self, unit: Unit, kind: ErrorKind) -> Result<(), BootError> {
        let name = unit.name;
        let started = self.init_system.keep_running(&unit).await;
        let started = started.context(kind, format!("cannot start {name}.service"))?;
        let what = format!("{name}.service is running, and starts with the machine");
        self.steps.ensured("boot-units", what, started);
        Ok(())
    }

    /// Runs `kitc boot OPTION` as a unit. The machine also works without it.
    async fn start_reports(&mut self, name: &'static str, description: &'static str, option: &str) {
        let unit = self.paths.unit(name, description, &[option]);
        if let Err(error) = self.keep_running(unit, ErrorKind::SetupFailed).await {
            self.steps.warn("boot-units", error.message);
        }
    }

    /// Waits until the machine's node is in the Swarm, and records its ID on the volume.
    async fn come_in(&mut self, entry: SwarmEntry) -> Result<(), BootError> {
        let (expected, mut join_attempts, time_limit) = match entry {
            SwarmEntry::As(node) | SwarmEntry::ForceNewCluster(node) => {
                (Some(node), None, RETURN_TIMEOUT)
            }
            SwarmEntry::Init => (None, None, RETURN_TIMEOUT),
            SwarmEntry::Join => (None, self.join_attempts().await?, JOIN_TIMEOUT),
            SwarmEntry::NoSwarm => return Ok(()),
        };
        let begun = Instant::now();
        let mut last_message = String::new();
        let mut reported = None;
        let mut was_outside = false;
        let node = loop {
            let part = self.part().await?;
            was_outside |= part == SwarmMembership::None;
            // The managers keep a report for two minutes.
            if let SwarmMembership::Pending(why) | SwarmMembership::Failed(why) = &part
                && !why.is_empty()
                && expected.is_some()
                && begun.elapsed() > RETURN_TIMEOUT / 2
                && reported.is_none_or(|at: Instant| at.elapsed() > REPORT_EVERY)
            {
                self.send_report(BootReport::DockerFails(why.clone())).await;
                reported = Some(Instant::now());
            }
            let progress = match part {
                SwarmMembership::Active { node, .. } => break node,
                SwarmMembership::None if expected.is_some() => {
                    return Err(BootError::new(
                        ErrorKind::NotInSwarm,
                        "Docker has lost its Swarm state",
                    ));
                }
                SwarmMembership::None => match &mut join_attempts {
                    Some(join_attempts) => self.request_join(join_attempts).await?,
                    None => "this machine has no join ticket".to_owned(),
                },
                SwarmMembership::Locked => return Err(locked()),
                // Only the state of this boot's own join goes. A manager may have a vote already.
                SwarmMembership::Failed(why) if was_outside && !self.document.manager => {
                    match self.engine.leave_swarm().await {
                        Ok(()) => format!("the join has failed, and is repeated: {why}"),
                        Err(error) => format!("Docker cannot give up its failed join: {error}"),
                    }
                }
                SwarmMembership::Failed(why) => format!("Docker cannot join the Swarm: {why}"),
                SwarmMembership::Pending(why) if why.is_empty() => {
                    "Docker is joining the Swarm".to_owned()
                }
                SwarmMembership::Pending(why) => format!("Docker is joining the Swarm: {why}"),
            };
            if begun.elapsed() > time_limit {
                return Err(BootError::new(
                    ErrorKind::NotInSwarm,
                    format!(
                        "this machine is not in the Swarm after {} s: {progress}",
                        time_limit.as_secs()
                    ),
                )
                .with_help(format!(
                    "run `{}` on a manager to see the reason",
                    Kitc::Status
                )));
            }
            if last_message != progress && expected.is_none() {
                self.steps.is("boot-swarm", progress.clone());
                last_message = progress;
            }
            sleep(POLL_INTERVAL).await;
        };
        if let Some(expected) = expected.filter(|expected| *expected != node) {
            self.stop_engine().await?;
            return Err(self.refused(&BootRefusal::AnotherNode {
                record: expected,
                found: node,
            }));
        }
        let (uid, address) = (self.document.uid.clone(), self.document.address.clone());
        let discarded_by = self.document.new_node.then_some(self.document.generation);
        let changed = self.state_volume.write(&VolumeRecord {
            uid,
            address,
            node: Some(node.clone()),
            discarded_by,
        })?;
        let what = format!("this machine is node {node} of the Swarm");
        self.steps.ensured("boot-node", what, changed);
        Ok(())
    }

    /// Sends the join ticket to the managers, and lets Docker join if one accepts it. Returns what
    /// the machine waits for.
    async fn request_join(
        &mut self,
        join_attempts: &mut JoinAttempts,
    ) -> Result<String, BootError> {
        let welcome = match join_attempts.request_join().await {
            Ok(Answer::Granted(welcome)) => welcome,
            Ok(_) => return Ok("the leader has answered another request".to_owned()),
            Err(NoAnswer::NotYet(why)) => {
                return Ok(format!(
                    "waiting for a manager to accept the join ticket; {why}"
                ));
            }
            Err(NoAnswer::Never(why)) => {
                return Err(BootError::new(
                    ErrorKind::TicketRefused,
                    format!("the managers refused the join ticket: {why}"),
                )
                .with_help(format!(
                    "run `{}` on a manager to see if the machine is replaced",
                    Kitc::Status
                )));
            }
        };
        let addresses = kit_swarm::NodeAddresses {
            ip: welcome.ip,
            data_path_ip: welcome.data_path_ip,
        };
        let is_blank = self.state_volume.is_blank();
        let is_drained = welcome.drained.is_some_and(|order| order.applies(is_blank));
        self.state_volume.set_held(is_drained)?;
        // Docker continues to join, even after a timeout of this request.
        Ok(
            match self
                .engine
                .join_swarm(&welcome.token, &welcome.managers, addresses, is_drained)
                .await
            {
                Ok(()) => {
                    self.steps.did(
                        "boot-swarm",
                        format!(
                            "a manager accepted the join ticket; joining the Swarm at {}",
                            welcome.ip
                        ),
                    );
                    "Docker is joining the Swarm".to_owned()
                }
                Err(error) => format!("Docker cannot join the Swarm: {error}"),
            },
        )
    }

    /// Returns the machine's role in the Swarm. Repeats the request if Docker does not answer, with
    /// longer and longer timeouts: Docker finishes all of them.
    async fn part(&self) -> Result<SwarmMembership, BootError> {
        let begun = Instant::now();
        let mut time_limit = PART_TIMEOUT;
        loop {
            match self.engine.part(time_limit).await {
                Ok(part) => return Ok(part),
                Err(error @ EngineError::Refused { .. }) => return Err(silent(&error)),
                Err(error) if begun.elapsed() > ENGINE_TIMEOUT => return Err(silent(&error)),
                // A refused connection takes no time.
                Err(_) => {
                    sleep(POLL_INTERVAL).await;
                    time_limit = (time_limit * 2).min(ENGINE_TIMEOUT);
                }
            }
        }
    }
}

fn locked() -> BootError {
    let why = "the Swarm is locked (autolock), and this manager needs its key to start";
    BootError::new(ErrorKind::NotInSwarm, why).with_help(
        "run `docker swarm unlock-key` on a running manager, then `docker swarm unlock` here. Do not disable autolock before all managers \
         are unlocked: that deletes the key",
    )
}

fn silent(error: &EngineError) -> BootError {
    BootError::new(
        ErrorKind::EngineNotStarted,
        format!("cannot read the Swarm state of Docker: {error}"),
    )
}

/// Returns the unit that boots a machine with systemd.
fn boot_unit(paths: &BootPaths) -> Unit {
    let mut unit = paths.unit(BOOT, "Kit boots this machine", &[]);
    let user_data = paths.file(USER_DATA);
    if user_data.exists() {
        unit.command = vec!["/bin/sh".to_owned(), user_data.display().to_string()];
    }
    unit
}

/// Returns the unit of the controller.
fn controller(program: &Path) -> Unit {
    let program = program.display().to_string();
    Unit {
        name: CONTROLLER,
        description: "Kit keeps this cluster as its file says",
        command: [&program, "apply", "--watch", "--listen", CONTROLLER_LISTENS]
            .map(str::to_owned)
            .to_vec(),
    }
}

/// Returns the device and the inode of a file.
fn inode(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|it| (it.dev(), it.ino()))
}

/// Returns the home directory for scripts.
fn home_directory() -> PathBuf {
    std::env::home_dir().unwrap_or_else(|| "/root".into())
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::sync::Arc;

    use tokio::sync::Mutex;

    use super::*;

    impl BootPaths {
        /// Returns paths that are all in one directory.
        pub(crate) fn in_directory(directory: &Path) -> Self {
            let at = |name: &str| directory.join(name);
            Self {
                document: at("boot.json"),
                state: at("data"),
                engine_config: at("daemon.json"),
                ssh: at("ssh"),
                console: at("console"),
                units: at("units"),
                run: at("run"),
                socket: at("docker.sock"),
                program: at("kitc"),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn interrupt_waits_only_for_critical_steps() {
        assert_eq!(
            until_interrupted(ready(1), pending(), pending()).await,
            Some(1)
        );
        assert_eq!(
            until_interrupted(pending::<u8>(), ready(()), ready(())).await,
            None
        );
        let begun = Instant::now();
        let in_the_middle = Arc::new(Mutex::new(0));
        let work = async {
            let mut made = in_the_middle.lock().await;
            sleep(Duration::from_secs(20)).await;
            *made = 1;
            drop(made);
            pending::<u8>().await
        };
        let interrupted = sleep(Duration::from_secs(1));
        let whole = async { drop(in_the_middle.lock().await) };
        assert_eq!(until_interrupted(work, interrupted, whole).await, None);
        assert_eq!(
            (*in_the_middle.lock().await, begun.elapsed().as_secs()),
            (1, 20)
        );
        // If the work is never complete, there is no wait for it.
        assert_eq!(
            until_interrupted(pending::<u8>(), ready(()), pending()).await,
            None
        );
        assert_eq!(begun.elapsed().as_secs(), 20 + FINISH_TIMEOUT.as_secs());
    }
}
