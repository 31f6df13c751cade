//! Docker on a machine that boots. It may run only with the labels of this member and with its data
//! on the volume.

use std::io;
use std::time::Duration;

use kit_model::BootDocument;
use kit_swarm::{Engine, Identity};
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep, timeout};

use super::image_store::ImageStore;
use super::{ENGINE_TIMEOUT, Installation, Machine, POLL_INTERVAL};
use crate::error::{BootError, ErrorKind, ResultExt as _};

/// Timeout for a running Docker to return its labels. A busy one answers later, and must not be
/// stopped with its containers.
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout for a Docker that systemd reports as starting. With many containers on a slow disk, that
/// takes minutes.
const STARTING_TIMEOUT: Duration = Duration::from_mins(15);

/// Timeout of one request for the labels. Docker waits up to 20 s for a Swarm leader before it
/// answers (`swarmRequestTimeout` in moby); after a shorter timeout, the boot would stop a working
/// manager.
pub(super) const INFO_TIMEOUT: Duration = Duration::from_secs(25);

/// Timeout for connecting to Docker's socket. The kernel accepts the connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

impl Machine<'_> {
    /// Returns true if Docker runs with the labels of this member and with its data on the volume.
    /// Stops it otherwise, also if it does not answer: it may use the root disk, and the volume
    /// must not be mounted over its data.
    pub(super) async fn engine_is_ours(&mut self) -> Result<bool, BootError> {
        let Some(identity) = self.engine_labels().await else {
            let stopped = self.stop_engine().await;
            // An error does not matter if Docker does not run: its unit may be missing.
            if self.engine_listens().await {
                stopped?;
                self.steps
                    .did("boot-engine", "stopped Docker, because it did not answer");
            }
            return Ok(false);
        };
        if self.is_host() && !is_machine_of(&identity, &self.document) {
            // Docker starts with the host, and then has none of Kit's labels.
            let host = Installation { paths: self.paths };
            let reloaded = host.reload_labels(Some(&self.document)).await;
            reloaded.with_kind(ErrorKind::EngineNotStarted)?;
            return Ok(true);
        }
        let ours = is_machine_of(&identity, &self.document)
            && (!self.document.has_volume || self.state_volume.observe()?.mounted);
        if !ours {
            self.stop_engine().await?;
            self.steps.did(
                "boot-engine",
                "stopped Docker, because it ran without the labels or the volume of this member",
            );
        }
        Ok(ours)
    }

    /// Returns the labels of Docker. None if it does not run, or does not answer in time.
    async fn engine_labels(&self) -> Option<Identity> {
        let (begun, mut started_at) = (Instant::now(), Instant::now());
        loop {
            if let Ok(identity) = self.engine.identity(INFO_TIMEOUT).await {
                return Some(identity);
            }
            if begun.elapsed() < STARTING_TIMEOUT && self.init_system.is_engine_starting().await {
                started_at = Instant::now();
            } else if started_at.elapsed() > BUSY_TIMEOUT || !self.engine_listens().await {
                return None;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// True if Docker listens at its socket, or that is unknown.
    pub(super) async fn engine_listens(&self) -> bool {
        let connection = timeout(CONNECT_TIMEOUT, UnixStream::connect(&self.paths.socket)).await;
        let is_closed = |error: &io::Error| {
            matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused
            )
        };
        !matches!(connection, Ok(Err(error)) if is_closed(&error))
    }

    /// Stops Docker if it is installed. Without Docker, its unit may be missing too.
    pub(super) async fn ensure_engine_stopped(&mut self) -> Result<(), BootError> {
        match self.stop_engine().await {
            Err(error) if self.engine_listens().await => Err(error),
            _ => Ok(()),
        }
    }

    pub(super) async fn stop_engine(&mut self) -> Result<(), BootError> {
        self.engine_runs = false;
        self.init_system
            .stop()
            .await
            .context(ErrorKind::EngineNotStarted, "cannot stop Docker")
    }

    /// Starts Docker with the labels of this member, and checks them. Otherwise, a Docker with
    /// another configuration could join the Swarm.
    pub(super) async fn start_engine(&mut self) -> Result<(), BootError> {
        self.move_containerd().await;
        self.delete_stale_vxlan().await;
        ImageStore(self.paths).configure().await?;
        let (config, document) = (self.paths.engine_config(), Some(&self.document));
        // On a host, the labels stay only until Docker has read them.
        let _labels = if self.is_host() {
            Some(config.set_temporary_labels(document)?)
        } else {
            config.set_labels(document)?;
            None
        };
        let log = self.init_system.engine_log();
        let failed = |why: String| {
            BootError::new(
                ErrorKind::EngineNotStarted,
                format!("Docker does not start: {why}"),
            )
            .with_help(format!("see its log: {log}"))
        };
        self.init_system
            .start()
            .await
            .map_err(|error| failed(error.to_string()))?;
        // The `setup` script may have installed a Docker with other API versions.
        self.engine = Engine::at(&self.paths.socket);
        let begun = Instant::now();
        let identity = loop {
            match self.engine.identity(INFO_TIMEOUT).await {
                Ok(identity) => break identity,
                Err(error) if begun.elapsed() > ENGINE_TIMEOUT => {
                    return Err(failed(format!(
                        "no answer within {} s: {error}",
                        ENGINE_TIMEOUT.as_secs()
                    )));
                }
                Err(_) => sleep(POLL_INTERVAL).await,
            }
            if let Some(why) = self.init_system.engine_failure().await {
                return Err(failed(format!("it fails at every start: {why}")));
            }
        };
        if !is_machine_of(&identity, &self.document) {
            self.stop_engine().await?;
            let (document, config) = (&self.document, self.paths.engine_config.display());
            let why = format!(
                "stopped Docker, because it does not have the labels of {} of cluster {}, generation {}",
                document.address, document.uid, document.generation.0
            );
            return Err(BootError::new(ErrorKind::EngineNotStarted, why).with_help(format!(
                "the labels are in {config}: check if Docker reads another file (`--config-file`), or if another Docker \
                 runs on this machine"
            )));
        }
        self.steps.did("boot-engine", "started Docker");
        Ok(())
    }

    /// Returns an error if Docker uses nftables: overlay networks need iptables, and dockerd does
    /// not start with nftables once it is in a Swarm (Docker's documentation of version 29, "Docker
    /// with nftables").
    pub(super) async fn check_firewall(&self) -> Result<(), BootError> {
        let Some(identity) = self.engine_labels().await else {
            return Ok(());
        };
        if !identity
            .firewall
            .as_ref()
            .is_some_and(|driver| driver.starts_with("nftables"))
        {
            return Ok(());
        }
        let why = "Docker uses the firewall backend nftables, which Swarm does not support";
        let config = self.paths.engine_config.display();
        Err(BootError::new(ErrorKind::NotInSwarm, why).with_help(format!(
            "set \"firewall-backend\": \"iptables\" in {config} of the machine's image or `setup`, and restart Docker"
        )))
    }
}

/// True if Docker has the labels of the machine with this boot document.
pub(super) fn is_machine_of(identity: &Identity, document: &BootDocument) -> bool {
    identity.uid.as_ref() == Some(&document.uid)
        && identity.address.as_ref() == Some(&document.address)
        && identity.generation == Some(document.generation)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::path::Path;
    use std::sync::{Arc, Mutex};

    use async_trait::async_trait;
    use kit_graph::{Script, Value};
    use kit_model::{BootDocument, Generation};
    use kit_planner::SwarmEntry;
    use kit_swarm::EngineUnit;
    use kit_system::AnyError;
    use kit_system::event_log::{EventRecord, EventSink};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::UnixListener;

    use super::super::{BootPaths, StateVolume, Steps};
    use super::*;
    use crate::units::{InitSystem, Storage, Unit, UnitError};

    struct NoEvents;

    impl EventSink for NoEvents {
        fn event(&self, _: &EventRecord) {}
    }

    /// Init system that records its calls, and can fail to stop a unit.
    #[derive(Debug, Clone, Default)]
    struct WrittenDown {
        asked: Arc<Mutex<Vec<&'static str>>>,
        cannot_stop: bool,
        is_starting: bool,
    }

    impl WrittenDown {
        fn asked(&self) -> Vec<&'static str> {
            std::mem::take(&mut *self.asked.lock().unwrap())
        }
    }

    #[async_trait]
    impl EngineUnit for WrittenDown {
        async fn stop(&self) -> Result<(), AnyError> {
            self.asked.lock().unwrap().push("stop");
            if self.cannot_stop {
                Err("a test".into())
            } else {
                Ok(())
            }
        }

        async fn start(&self) -> Result<(), AnyError> {
            self.asked.lock().unwrap().push("start");
            Ok(())
        }
    }

    #[async_trait]
    impl InitSystem for WrittenDown {
        async fn is_engine_starting(&self) -> bool {
            self.is_starting
        }

        async fn keep_running(&self, _: &Unit) -> Result<bool, UnitError> {
            Ok(false)
        }

        async fn install_boot_unit(&self, _: &Unit, _: Storage) -> Result<Option<bool>, UnitError> {
            Ok(None)
        }

        fn let_engine_start(&self) -> Result<(), UnitError> {
            self.asked.lock().unwrap().push("setup");
            Ok(())
        }

        async fn move_containerd(&self, _: &Path) -> Result<bool, UnitError> {
            self.asked.lock().unwrap().push("move containerd");
            Ok(true)
        }

        fn engine_log(&self) -> &'static str {
            "a log"
        }
    }

    fn document() -> BootDocument {
        BootDocument {
            uid: "u".into(),
            address: "managers.m1".into(),
            generation: Generation(7),
            revision: "sha256:1".into(),
            manager: true,
            manager_ips: Vec::new(),
            seed: true,
            has_volume: false,
            new_node: false,
            data: None,
            disk: None,
            data_disk: None,
            spot: false,
            maintenance: None,
            restores: false,
            docker_version: None,
            docker_source: None,
            health: false,
            join: None,
            creation: None,
        }
    }

    fn machine<'a>(paths: &'a BootPaths, init_system: &WrittenDown) -> Machine<'a> {
        Machine {
            engine: Engine::at(&paths.socket),
            state_volume: StateVolume::at(&paths.state),
            init_system: Box::new(init_system.clone()),
            steps: Steps::new(&"managers.m1".into(), &NoEvents),
            document: document(),
            paths,
            providers: &kit_provider::Registry {
                providers: &[],
                left_out: &[],
            },
            force_new_cluster: false,
            backup: None,
            has_reported: false,
            engine_runs: false,
        }
    }

    /// Starts a Docker Engine that does not answer the first `silent` requests, and then returns
    /// these labels.
    fn engine_at(socket: &Path, silent: usize, labels: &str) {
        engine_with_info(socket, silent, format!(r#""Labels":[{labels}]"#));
    }

    /// The same with these fields of `docker info`.
    fn engine_with_info(socket: &Path, silent: usize, info: String) {
        engine_answering(socket, silent, move |_| info.clone());
    }

    /// The same with the fields that `answer` returns for each request.
    fn engine_answering(
        socket: &Path,
        mut silent: usize,
        mut answer: impl FnMut(&str) -> String + Send + 'static,
    ) {
        let listener = UnixListener::bind(socket).unwrap();
        tokio::spawn(async move {
            let mut kept = Vec::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut piece = [0; 4096];
                // A connection without a request only checks that it listens.
                if stream.read(&mut piece).await.unwrap_or(0) == 0 {
                    continue;
                }
                let asks_for_versions = piece.starts_with(b"GET /version ");
                if silent > 0 && !asks_for_versions {
                    silent -= 1;
                    kept.push(stream);
                    continue;
                }
                let info = answer(&String::from_utf8_lossy(&piece));
                let body = format!(r#"{{"ApiVersion":"1.52",{info}}}"#);
                let head =
                    "HTTP/1.1 200 x\r\nContent-Type: application/json\r\nConnection: close\r\n";
                let _ = stream
                    .write_all(
                        format!("{head}Content-Length: {}\r\n\r\n{body}", body.len()).as_bytes(),
                    )
                    .await;
            }
        });
    }

    const OURS: &str = r#""kit.uid=u","kit.address=managers.m1","kit.generation=7""#;
    const FORMER: &str = r#""kit.uid=u","kit.address=managers.m1","kit.generation=6""#;

    #[tokio::test(start_paused = true)]
    async fn slow_engine_is_retried_and_hung_one_is_stopped() {
        for (silent, labels, ours) in [
            (0, OURS, true),
            (1, OURS, true),
            (0, FORMER, false),
            (0, "", false),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let (paths, init_system) = (
                BootPaths::in_directory(directory.path()),
                WrittenDown::default(),
            );
            engine_at(&paths.socket, silent, labels);
            assert_eq!(
                machine(&paths, &init_system)
                    .engine_is_ours()
                    .await
                    .unwrap(),
                ours,
                "{labels}"
            );
            assert_eq!(
                init_system.asked(),
                if ours { vec![] } else { vec!["stop"] }
            );
        }
        let directory = tempfile::tempdir().unwrap();
        let (paths, init_system) = (
            BootPaths::in_directory(directory.path()),
            WrittenDown::default(),
        );
        engine_at(&paths.socket, usize::MAX, OURS);
        assert!(
            !machine(&paths, &init_system)
                .engine_is_ours()
                .await
                .unwrap()
        );
        assert_eq!(init_system.asked(), ["stop"]);
        // If Docker cannot be stopped, nothing is mounted over its data.
        let cannot_stop = WrittenDown {
            cannot_stop: true,
            ..init_system
        };
        let error = machine(&paths, &cannot_stop)
            .engine_is_ours()
            .await
            .unwrap_err();
        assert_eq!(error.kind, ErrorKind::EngineNotStarted);
    }

    #[tokio::test(start_paused = true)]
    async fn engine_that_is_still_starting_is_not_stopped() {
        let directory = tempfile::tempdir().unwrap();
        let paths = BootPaths::in_directory(directory.path());
        let init_system = WrittenDown {
            is_starting: true,
            ..WrittenDown::default()
        };
        engine_at(&paths.socket, 5, OURS);
        assert!(
            machine(&paths, &init_system)
                .engine_is_ours()
                .await
                .unwrap()
        );
        assert!(init_system.asked().is_empty());
    }

    #[tokio::test]
    async fn forced_new_cluster_without_raft_state_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let (paths, init_system) = (
            BootPaths::in_directory(directory.path()),
            WrittenDown::default(),
        );
        let mut first_manager = Machine {
            force_new_cluster: true,
            engine_runs: true,
            ..machine(&paths, &init_system)
        };
        let error = first_manager.prepare_volume().await.unwrap_err();
        assert!(
            error.message.ends_with("so the new Swarm would be empty"),
            "{error}"
        );
        assert!(init_system.asked().is_empty());
    }

    #[tokio::test]
    async fn socket_without_listener_means_no_engine() {
        let directory = tempfile::tempdir().unwrap();
        let (paths, init_system) = (
            BootPaths::in_directory(directory.path()),
            WrittenDown {
                cannot_stop: true,
                ..WrittenDown::default()
            },
        );
        assert!(
            !machine(&paths, &init_system)
                .engine_is_ours()
                .await
                .unwrap()
        );
        // A socket of a Docker Engine that no longer runs.
        drop(std::os::unix::net::UnixListener::bind(&paths.socket).unwrap());
        assert!(
            !machine(&paths, &init_system)
                .engine_is_ours()
                .await
                .unwrap()
        );
        assert_eq!(init_system.asked(), ["stop", "stop"]);
    }

    #[tokio::test(start_paused = true)]
    async fn started_engine_must_have_the_machine_labels() {
        for (silent, labels, ours) in [
            (0, OURS, true),
            (3, OURS, true),
            (0, FORMER, false),
            (1, "", false),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let (paths, init_system) = (
                BootPaths::in_directory(directory.path()),
                WrittenDown::default(),
            );
            engine_at(&paths.socket, silent, labels);
            let started = machine(&paths, &init_system).start_engine().await;
            if ours {
                started.unwrap();
                assert_eq!(init_system.asked(), ["start"]);
            } else {
                let error = started.unwrap_err();
                assert_eq!(error.kind, ErrorKind::EngineNotStarted);
                assert!(
                    error
                        .message
                        .contains("managers.m1 of cluster u, generation 7"),
                    "{error:?}"
                );
                assert_eq!(
                    init_system.asked(),
                    ["start", "stop"],
                    "it is stopped again"
                );
            }
        }
    }

    fn machine_with_volume<'a>(paths: &'a BootPaths, init_system: &WrittenDown) -> Machine<'a> {
        fs::create_dir_all(&paths.state).unwrap();
        Machine {
            document: BootDocument {
                has_volume: true,
                ..document()
            },
            ..machine(paths, init_system)
        }
    }

    #[tokio::test]
    async fn containerd_is_on_the_volume_before_a_setup_that_installs_docker() {
        let directory = tempfile::tempdir().unwrap();
        let (paths, init_system) = (
            BootPaths::in_directory(directory.path()),
            WrittenDown::default(),
        );
        let text = "command -v dockerd || apt-get install -qy docker.io";
        let script = Value::Script(Box::new(Script {
            text: text.to_owned(),
            variables: Default::default(),
        }));
        fs::write(
            directory.path().join("setup.json"),
            serde_json::to_vec(&script).unwrap(),
        )
        .unwrap();
        // The script finds a Docker, and no package manager.
        for program in ["sh", "dockerd"] {
            symlink("/bin/sh", directory.path().join(program)).unwrap();
        }
        let mut machine = machine_with_volume(&paths, &init_system);
        machine.claim_volume(None).await.unwrap();
        machine
            .set_up(&[("PATH", directory.path().display().to_string())])
            .await
            .unwrap();
        assert_eq!(init_system.asked(), ["move containerd", "setup", "stop"]);
        // A reboot mounts the directory again.
        engine_at(&paths.socket, 0, OURS);
        machine.claim_volume(None).await.unwrap();
        machine.start_engine().await.unwrap();
        assert_eq!(init_system.asked(), ["move containerd", "start"]);
    }

    #[tokio::test]
    async fn containerd_stays_in_place_on_a_machine_that_booted_before() {
        let directory = tempfile::tempdir().unwrap();
        let (paths, init_system) = (
            BootPaths::in_directory(directory.path()),
            WrittenDown::default(),
        );
        // Its daemon.json was rewritten, and has no labels.
        fs::write(directory.path().join(super::super::HOST_KEYS_SETTLED), "").unwrap();
        engine_at(&paths.socket, 0, OURS);
        let mut machine = machine_with_volume(&paths, &init_system);
        machine.claim_volume(None).await.unwrap();
        machine.start_engine().await.unwrap();
        assert_eq!(init_system.asked(), ["start"]);
    }

    #[tokio::test]
    async fn only_a_worker_gives_up_its_own_failed_join() {
        for (manager, first_state, leaves) in [
            (false, "inactive", 1),
            (true, "inactive", 0),
            (false, "pending", 0),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let paths = BootPaths::in_directory(directory.path());
            fs::create_dir(&paths.state).unwrap();
            let left = Arc::new(Mutex::new(0));
            let (count, mut states) = (Arc::clone(&left), vec![("error", ""), (first_state, "")]);
            engine_answering(&paths.socket, 0, move |request| {
                *count.lock().unwrap() += usize::from(request.contains("/swarm/leave"));
                let next = states.pop_if(|_| request.contains("/info"));
                let (state, node) = next.unwrap_or(("active", "n1"));
                format!(r#""Swarm":{{"LocalNodeState":"{state}","NodeID":"{node}"}}"#)
            });
            let mut machine = machine(&paths, &WrittenDown::default());
            machine.document.manager = manager;
            machine.come_in(SwarmEntry::Join).await.unwrap();
            assert_eq!(*left.lock().unwrap(), leaves, "{manager} {first_state}");
        }
    }

    #[tokio::test]
    async fn data_root_outside_the_volume_stops_only_a_docker_that_is_no_node() {
        for (root, node_state, is_stopped) in [
            ("data", "inactive", false),
            ("", "inactive", true),
            ("", "pending", false),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let (paths, init_system) = (
                BootPaths::in_directory(directory.path()),
                WrittenDown::default(),
            );
            let root = directory.path().join(root).display().to_string();
            let info =
                format!(r#""DockerRootDir":"{root}","Swarm":{{"LocalNodeState":"{node_state}"}}"#);
            engine_with_info(&paths.socket, 0, info);
            let error = machine_with_volume(&paths, &init_system)
                .check_storage(&SwarmEntry::Init)
                .await
                .err();
            assert_eq!(
                error.is_some_and(|error| error.message.contains(&root)),
                is_stopped,
                "{root} {node_state}"
            );
            assert_eq!(init_system.asked() == ["stop"], is_stopped);
        }
    }

    #[tokio::test]
    async fn images_outside_the_volume_stop_a_new_node_but_not_a_returning_one() {
        // This process acts as containerd, with its data on another file system.
        let (directory, root) = (
            tempfile::tempdir().unwrap(),
            tempfile::tempdir_in("/dev/shm").unwrap(),
        );
        fs::create_dir(root.path().join("io.containerd.metadata.v1.bolt")).unwrap();
        let _database =
            fs::File::create(root.path().join("io.containerd.metadata.v1.bolt/meta.db")).unwrap();
        let socket = directory.path().join("containerd.sock");
        let _containerd = UnixListener::bind(&socket).unwrap();
        let (paths, init_system) = (
            BootPaths::in_directory(directory.path()),
            WrittenDown::default(),
        );
        let store = r#""DriverStatus":[["driver-type","io.containerd.snapshotter.v1"]]"#;
        let info = format!(
            r#""DockerRootDir":{:?},"Containerd":{{"Address":{socket:?}}},{store}"#,
            paths.state
        );
        engine_with_info(&paths.socket, 0, info);
        let mut machine = machine_with_volume(&paths, &init_system);
        machine
            .check_storage(&SwarmEntry::As("n".into()))
            .await
            .unwrap();
        let error = machine.check_storage(&SwarmEntry::Join).await.unwrap_err();
        assert!(
            error.message.contains(root.path().to_str().unwrap()),
            "{error}"
        );
        assert_eq!(init_system.asked(), ["stop"]);
    }
}
