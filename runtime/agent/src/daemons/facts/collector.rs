//! Collection of a node's facts from its kernel, its disks and its Docker Engine.

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{
    BootDocument, DiskFacts, MachineFacts, MeshFacts, NetworkFacts, NodeContents, ProbeTargets,
};
use kit_swarm::{
    Endpoints, Engine, ServiceTables, SwarmMembership, data_path_on_disk, output_within,
};
use kit_system::{mounts, own_address};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::is_due;
use crate::boot::disk::{room_to_grow, usage};
use crate::boot::image_store::ImageStore;
use crate::boot::install_docker::INSTALLATION_FAILED;
use crate::boot::maintenance::requires_reboot;
use crate::boot::new_cluster::DOCKER_STATE;
use crate::boot::{BootPaths, Steps};
use crate::effects::{Effects, Offers, REACHED_PORTS};
use crate::probe::{Prober, listeners};
use crate::traffic::mesh;

/// Interval and timeout of `needs-restarting`, which loads the database of packages.
const PACKAGES_EVERY: Duration = Duration::from_mins(30);
const PACKAGES_TIMEOUT: Duration = Duration::from_secs(20);

/// Directory of containerd. New installations of Docker 29 have their images there.
const CONTAINERD_DATA: &str = "/var/lib/containerd";

/// Timeout of `docker info`.
const INFO_TIMEOUT: Duration = Duration::from_secs(3);

/// Source of the facts. Docker's last answers stay while it is down, which a full disk may cause.
pub(super) struct Collector<'a> {
    paths: &'a BootPaths,
    document: &'a BootDocument,
    engine: &'a Engine,
    prober: Prober,
    effects: &'a Effects,
    offers: Offers<'a>,
    /// ID of the network of the routing mesh, until Docker fails to describe it.
    ingress: Option<String>,
    service_tables: ServiceTables,
    /// Those of the last report. They bridge one error of Docker, which must not end a failure.
    endpoints: Endpoints,
    /// Directories with Docker's data.
    directories: Vec<PathBuf>,
    /// Time and result of the last `needs-restarting`.
    packages_checked: Option<Instant>,
    needs_restart: bool,
    hides_images: bool,
    contents: Option<NodeContents>,
    /// The start of containers, if one is under way. It returns their names.
    starts: JoinSet<Vec<String>>,
    /// Service of each task that was missing in DNS the last time.
    unregistered: BTreeMap<String, String>,
}

impl<'a> Collector<'a> {
    /// Starts to answer the probes of other nodes.
    pub(super) fn start(
        paths: &'a BootPaths,
        document: &'a BootDocument,
        engine: &'a Engine,
        effects: &'a Effects,
        steps: &Steps<'_>,
    ) -> Self {
        let (prober, refusal) = Prober::start();
        if let Some(why) = refusal {
            let what = format!("UDP ports are not probed, because a raw socket is refused: {why}");
            steps.warn("facts", what);
        }
        Self {
            paths,
            document,
            engine,
            prober,
            effects,
            offers: Offers::new(effects, paths.file(REACHED_PORTS)),
            ingress: None,
            service_tables: ServiceTables::default(),
            endpoints: Endpoints::default(),
            directories: vec![paths.state.clone()],
            packages_checked: None,
            needs_restart: false,
            hides_images: false,
            contents: None,
            starts: JoinSet::new(),
            unregistered: BTreeMap::new(),
        }
    }

    /// Returns all facts except the SSH keys and the floating IP, which other tasks know.
    pub(super) async fn facts(
        &mut self,
        managers: &[IpAddr],
        steps: &mut Steps<'_>,
    ) -> MachineFacts {
        if self.document.manager
            && !self.prober.knows_data_path_port()
            && let Ok(settings) = self.engine.settings().await
        {
            self.prober.set_data_path_port(settings.port());
        }
        let data_path_ip = self.data_path_ip();
        let (mesh, endpoints) = self.mesh().await;
        let own = managers.iter().find_map(|ip| own_address::toward(*ip));
        MachineFacts {
            reboot_required: self.requires_reboot().await,
            disks: self.disks().await,
            hides_images: self.hides_images,
            has_failed_installation: self.paths.file(INSTALLATION_FAILED).exists(),
            lacks_raft_state: self.lacks_raft_state().await,
            contents: self.contents(steps).await,
            witness: Some(self.offers.report(endpoints, own, &mesh).await),
            probes: Some(self.effects.facts()),
            mesh,
            kernel: rustix::system::uname().release().to_string_lossy().into(),
            docker: self.engine.version().await.ok().flatten(),
            kitc: env!("CARGO_PKG_VERSION").to_owned(),
            mtu: data_path_ip
                .iter()
                .chain(managers)
                .find_map(|ip| own_address::mtu_toward(*ip)),
            unused_volume_bytes: self.unused_volume_bytes(),
            network: Some(self.prober.facts(data_path_ip)),
            backups: Some(crate::daemons::data_jobs::directories(self.paths).facts()),
            authorized_keys: None,
            floating_ip: None,
            other_floating_ips: Vec::new(),
        }
    }

    /// Runs the probes that each manager has ordered, and returns their results.
    pub(super) async fn probe(
        &mut self,
        targets: &[(IpAddr, ProbeTargets)],
        asked_at: Instant,
    ) -> NetworkFacts {
        // A controller that has just started knows fewer nodes.
        let best_first = targets
            .iter()
            .filter_map(|(_, it)| it.witness.as_ref())
            .sorted_by_key(|it| std::cmp::Reverse(it.targets.len()));
        self.offers.conclude(best_first.as_slice());
        self.prober.round(targets, asked_at).await;
        self.prober.facts(self.data_path_ip())
    }

    fn data_path_ip(&self) -> Option<IpAddr> {
        data_path_on_disk(&self.paths.state.join(DOCKER_STATE))
    }

    async fn disks(&mut self) -> Vec<DiskFacts> {
        if let Ok(storage) = self.engine.storage(INFO_TIMEOUT).await {
            let store = ImageStore(self.paths);
            self.hides_images = store.observe(storage.has_containerd_store).await;
            self.directories = vec![storage.root];
            self.directories
                .extend(storage.has_containerd_store.then(|| CONTAINERD_DATA.into()));
        }
        let disks = disks(&self.directories);
        // One write for each file system. The volumes may have their own.
        let volumes = self.directories.first().map(|root| root.join("volumes"));
        let device = |path: &PathBuf| fs::metadata(path).ok().map(|it| it.dev());
        let written = self
            .directories
            .iter()
            .cloned()
            .chain(volumes)
            .unique_by(device);
        self.effects.directories.send_replace(written.collect());
        disks
    }

    async fn lacks_raft_state(&self) -> bool {
        let is_gone = || matches!(self.paths.state.join("swarm/raft").try_exists(), Ok(false));
        if !self.document.manager || !is_gone() {
            return false;
        }
        let part = self.engine.part(INFO_TIMEOUT).await;
        // A node that has just joined has created the directory in between.
        matches!(
            part,
            Ok(SwarmMembership::Active {
                is_manager: true,
                ..
            })
        ) && is_gone()
    }

    fn unused_volume_bytes(&self) -> u64 {
        let BootDocument {
            disk, data_disk, ..
        } = self.document;
        let state = disk.as_ref().map(|_| self.paths.state.as_path());
        let data = data_disk.as_ref().map(|it| Path::new(&it.mount));
        state.into_iter().chain(data).filter_map(room_to_grow).sum()
    }

    async fn requires_reboot(&mut self) -> bool {
        if is_due(&mut self.packages_checked, PACKAGES_EVERY) {
            self.needs_restart = rpm_needs_restart().await;
        }
        self.needs_restart || requires_reboot()
    }

    /// Lists volumes and containers, and starts the containers that a drain has left without their
    /// network.
    async fn contents(&mut self, steps: &mut Steps<'_>) -> Option<NodeContents> {
        let started = self.starts.try_join_next().and_then(Result::ok);
        for name in started.unwrap_or_default() {
            let what = format!("started container {name}: its overlay network is available again");
            steps.did("start-container", what);
        }
        // A container that is being started does not answer.
        if self.starts.is_empty()
            && let Ok(listed) = self.engine.contents(mounts::shared_paths()).await
        {
            if listed.containers.iter().any(|it| it.has_failed) {
                let engine = self.engine.clone();
                self.starts.spawn(async move {
                    engine.start_detached_containers().await.unwrap_or_default()
                });
            }
            self.contents = Some(listed.sanitized());
        }
        self.contents.clone()
    }

    async fn mesh(&mut self) -> (MeshFacts, Endpoints) {
        let mut mesh = MeshFacts {
            lacks_ipvs: mesh::lacks_ipvs().await,
            unrouted: mesh::unrouted_ports().await,
            ..MeshFacts::default()
        };
        let ingress = match self.ingress.take() {
            None => self.engine.ingress_id().await.unwrap_or_default(),
            known => known,
        };
        let mut endpoints = std::mem::take(&mut self.endpoints);
        let (ports, tables) = (listeners().into_keys().collect(), &mut self.service_tables);
        let discovery = self.engine.discovery(ingress.as_deref(), &ports, tables);
        if let Ok(discovery) = discovery.await {
            (self.ingress, endpoints) = (ingress, discovery.endpoints);
            self.endpoints.clone_from(&endpoints);
            self.prober.uses_esp = discovery.is_encrypted;
            // A task is entered a moment after its start, so it must be missing twice.
            let mut missing = std::mem::replace(&mut self.unregistered, discovery.unregistered);
            missing.retain(|task, _| self.unregistered.contains_key(task));
            mesh.unregistered = missing.into_values().collect();
        }
        (mesh.sanitized(), endpoints)
    }
}

/// Returns the usage of the file systems of these directories, each once.
fn disks(directories: &[PathBuf]) -> Vec<DiskFacts> {
    let existing = directories
        .iter()
        .filter_map(|path| Some((fs::metadata(path).ok()?.dev(), path)));
    existing
        .unique_by(|(device, _)| *device)
        .filter_map(|(_, path)| usage(path))
        .collect()
}

/// True if `needs-restarting` of dnf or yum asks for a reboot. It also exits with 1 after an error,
/// so its text decides.
async fn rpm_needs_restart() -> bool {
    let command = ["env", "LC_ALL=C", "needs-restarting", "-r"];
    let output = output_within(PACKAGES_TIMEOUT, &command).await;
    output.is_ok_and(|it| String::from_utf8_lossy(&it.stdout).contains("Reboot is required"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_system_is_reported_once_with_the_size_that_df_shows() {
        let directory = tempfile::tempdir().unwrap();
        let (docker, containerd) = (directory.path(), directory.path().join("containerd"));
        fs::create_dir(&containerd).unwrap();
        let found = disks(&[docker.join("missing"), docker.to_owned(), containerd]);
        assert_eq!(found.len(), 1);
        assert_eq!(Path::new(&found[0].path), docker);

        let mut df = std::process::Command::new("df");
        let output = df.arg("-P").arg(docker).output().unwrap().stdout;
        let output = String::from_utf8(output).unwrap();
        let mut words = output.split_whitespace();
        let percent: u32 = words
            .find_map(|word| word.strip_suffix('%')?.parse().ok())
            .unwrap();
        // Other tests write at the same time.
        assert!(found[0].bytes.percent().abs_diff(percent) <= 1, "{output}");
    }
}
