//! The places where Docker stores its data. The machine's image or `setup` can change them, so the
//! boot asks.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use kit_model::BootStage;
use kit_planner::SwarmEntry;
use kit_swarm::SwarmMembership;
use kit_system::atomic_file;
use tokio::net::UnixStream;

use super::image_store::ImageStore;
use super::{ENGINE_TIMEOUT, HOST_KEYS_SETTLED, Machine, inode, silent};
use crate::error::{BootError, ErrorKind, ResultExt as _};

/// Exists if containerd's data belongs on the volume, in the directory of the boot document.
const CONTAINERD_ON_VOLUME: &str = "containerd-on-volume";

/// Sockets of containerd, for a Docker that does not name it: the system's, which Docker prefers,
/// and that of Docker's own containerd.
const CONTAINERD_SOCKETS: [&str; 2] = [
    "/run/containerd/containerd.sock",
    "/run/docker/containerd/containerd.sock",
];

/// Database that containerd keeps open, in its root directory.
const CONTAINERD_DATABASE: &str = "io.containerd.metadata.v1.bolt/meta.db";

/// Kind of the events of these steps.
const KIND: &str = "boot-storage";

impl Machine<'_> {
    /// Decides on the first boot of a machine that containerd's data belongs on its volume. On a
    /// machine that booted with an earlier version, the data stays where it is, because a mount
    /// would hide its images and containers.
    pub(super) fn plan_containerd_directory(&self) -> Result<(), BootError> {
        let has_booted = self.paths.file(HOST_KEYS_SETTLED).exists()
            || self
                .paths
                .engine_config()
                .has_labels(&self.document)
                .unwrap_or(false);
        if has_booted || !self.document.has_volume || self.document.data.is_some() {
            return Ok(());
        }
        let path = self.paths.file(CONTAINERD_ON_VOLUME);
        atomic_file::replace(&path, b"").at_path(&path)
    }

    /// Mounts a directory of the volume for containerd's data, if that was decided. An error is
    /// only a warning: [`Self::check_storage`] finds out if Docker stores anything there.
    pub(super) async fn move_containerd(&mut self) {
        if !self.paths.file(CONTAINERD_ON_VOLUME).exists() {
            return;
        }
        match self
            .init_system
            .move_containerd(&self.paths.state.join("kit/containerd"))
            .await
        {
            Ok(true) => self
                .steps
                .did(KIND, "moved the directory of containerd to the volume"),
            Ok(false) => {}
            Err(why) => self.steps.warn(
                KIND,
                format!("cannot move the directory of containerd to the volume: {why}"),
            ),
        }
    }

    /// Checks that the running Docker stores its data on the member's volume, or on a host in the
    /// directory that Kit reads.
    ///
    /// # Errors
    /// If it does not, and has no Swarm state yet. Docker is then stopped. A node keeps running
    /// with a warning, because a stop could cost the quorum.
    pub(super) async fn check_storage(&mut self, entry: &SwarmEntry) -> Result<(), BootError> {
        if !self.document.has_volume && !self.is_host() {
            return Ok(());
        }
        let storage = self
            .engine
            .storage(ENGINE_TIMEOUT)
            .await
            .map_err(|error| silent(&error))?;
        let problem = if is_same_directory(&storage.root, &self.paths.state) {
            self.keep_image_store(storage.has_containerd_store).await?;
            if !storage.has_containerd_store || self.is_host() {
                return Ok(());
            }
            let Some(problem) = self.misplaced_images(storage.containerd).await else {
                return Ok(());
            };
            if matches!(entry, SwarmEntry::As(_) | SwarmEntry::ForceNewCluster(_)) {
                self.warn_managers(KIND, problem).await;
                return Ok(());
            }
            problem
        } else {
            self.misplaced_root(&storage.root)
        };
        if self.part().await? != SwarmMembership::None {
            self.warn_managers(KIND, problem).await;
            return Ok(());
        }
        self.stop_engine().await?;
        Err(BootError::new(ErrorKind::DataNotOnVolume, problem))
    }

    /// Stops a Docker that this boot has started, if it does not see its images and containers. One
    /// that ran before keeps running, and the status names it.
    async fn keep_image_store(&mut self, has_containerd_store: bool) -> Result<(), BootError> {
        let store = ImageStore(self.paths);
        let is_hidden = store.observe(has_containerd_store).await;
        if self.engine_runs {
            return Ok(());
        }
        if !is_hidden {
            return store.configure().await;
        }
        self.stop_engine().await?;
        let why = "stopped Docker, because its images and containers are in containerd's store, \
                   which this version does not use: install Docker 24 or later";
        Err(BootError::new(ErrorKind::EngineNotStarted, why))
    }

    fn misplaced_root(&self, root: &Path) -> String {
        let (root, state, config) = (
            root.display(),
            self.paths.state.display(),
            self.paths.engine_config.display(),
        );
        if self.is_host() {
            format!(
                "Docker's data is in {root}, but Kit reads it in {state}: make {state} a symbolic link to {root}"
            )
        } else {
            format!(
                "Docker's data is in {root}, not on the volume at {state}: remove `data-root` or `userns-remap` from {config}"
            )
        }
    }

    /// Describes the problem if containerd's data is not on the volume. Only warns if its place is
    /// unknown.
    async fn misplaced_images(&self, socket: Option<PathBuf>) -> Option<String> {
        let default_socket = || {
            CONTAINERD_SOCKETS
                .into_iter()
                .map(PathBuf::from)
                .find(|socket| socket.exists())
        };
        let found = match socket.or_else(default_socket) {
            Some(socket) => containerd_root(&socket).await,
            None => Err(io::Error::other("it has no socket")),
        };
        match found
            .and_then(|(root, device)| Ok((root, device == fs::metadata(&self.paths.state)?.dev())))
        {
            Ok((_, true)) => None,
            Ok((root, false)) => Some(format!(
                "Docker's images and containers are in {}, not on the volume: {}",
                root.display(),
                if self.paths.file(CONTAINERD_ON_VOLUME).exists() {
                    "use the default `root` in /etc/containerd/config.toml"
                } else {
                    "an earlier version of Kit set up this machine, and its next replacement changes that"
                }
            )),
            Err(error) => {
                self.steps.warn(
                    KIND,
                    format!("cannot check where containerd stores Docker's images: {error}"),
                );
                None
            }
        }
    }

    /// Logs a warning, and reports it to the managers.
    pub(super) async fn warn_managers(&self, kind: &'static str, problem: String) {
        self.steps.warn(kind, problem.clone());
        // Without a leader, the report would only delay the recovery.
        if !self.force_new_cluster {
            self.report_stage(BootStage::Warning(problem)).await;
        }
    }
}

fn is_same_directory(one: &Path, other: &Path) -> bool {
    inode(one).is_some_and(|one| Some(one) == inode(other))
}

/// Returns the root directory of the containerd at `socket`, and its device. Docker reports
/// neither, and flags and imported files can override containerd's configuration. So this looks for
/// the database among the open files of the process.
async fn containerd_root(socket: &Path) -> io::Result<(PathBuf, u64)> {
    let process = UnixStream::connect(socket)
        .await?
        .peer_cred()?
        .pid()
        .unwrap_or_default();
    for descriptor in fs::read_dir(format!("/proc/{process}/fd"))?.flatten() {
        let file = fs::read_link(descriptor.path()).unwrap_or_default();
        if let Some(root) = file
            .ancestors()
            .nth(2)
            .filter(|_| file.ends_with(CONTAINERD_DATABASE))
        {
            return Ok((root.to_owned(), fs::metadata(descriptor.path())?.dev()));
        }
    }
    Err(io::Error::other(format!(
        "process {process} has not opened {CONTAINERD_DATABASE}"
    )))
}
