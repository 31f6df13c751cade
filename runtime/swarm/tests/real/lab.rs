//! Test environment: a real Swarm with three managers and a worker. Each is a lab machine with its
//! own Docker Engine.
//!
//! Needs root and a Docker Engine. Each test has a Swarm to itself. A child process removes the
//! machines when this process ends, even if it is killed.

use std::assert_matches;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use kit_model::{
    Address, ClusterState, ClusterUid, CommitResult, LeaderDetector as _, Leadership, StateStore,
    SwarmControl as _,
};
use kit_swarm::{Engine, EngineUnit, ManagerEngine, run_command};
use kit_swarm_conformance::{StoreWorld, SwarmWorld};
use kit_system::AnyError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Cluster ID of the machines.
pub(crate) const UID: &str = "contract";

/// Timeout for an election and the update of the node states: usually up to 40 s, twice that on a
/// busy machine.
const TIME_LIMIT: Duration = Duration::from_secs(90);

/// Maximum number of simultaneous Swarms. Each has four Docker Engines to boot.
const MAX_SWARMS: usize = 4;

/// Permits for Swarms.
static PLACES: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Arc::new(Semaphore::new(MAX_SWARMS)));

/// Undamaged Swarms for reuse.
static WHOLE: Mutex<Vec<Machines>> = Mutex::new(Vec::new());

/// The machines of a Swarm. Removed on drop.
struct Machines {
    holder: Child,
    /// The machines exist while this pipe is open.
    open: Option<ChildStdin>,
    engine: String,
    managers: Vec<(Address, ManagerEngine)>,
    containers: Vec<(Address, String)>,
}

/// A Swarm in use by one test.
pub(crate) struct Lab {
    /// Present until drop.
    machines: Option<Machines>,
    is_faulted: AtomicBool,
    _place: OwnedSemaphorePermit,
}

/// Root of the repository. Several crates include this file.
fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors()
        .find(|above| above.join("tests/lab/machines/swarm").is_file())
        .expect("the lab is there")
        .to_owned()
}

/// Writes to standard error directly, because the test runner captures the output of macros.
pub(crate) fn say(what: &str) {
    let _ = writeln!(std::io::stderr(), "{what}");
}

/// Returns an undamaged Swarm.
pub(crate) async fn swarm() -> Lab {
    let place = Arc::clone(&*PLACES)
        .acquire_owned()
        .await
        .expect("never closed");
    let left = WHOLE.lock().expect("nothing panics with it").pop();
    let machines = match left {
        Some(machines) if machines.are_whole().await => machines,
        _ => Machines::make().await,
    };
    Lab {
        machines: Some(machines),
        is_faulted: AtomicBool::new(false),
        _place: place,
    }
}

/// Returns the index of the leader.
pub(crate) async fn leader(lab: &Lab) -> usize {
    let deadline = Instant::now() + TIME_LIMIT;
    while Instant::now() < deadline {
        for (index, (_, manager)) in lab.managers().iter().enumerate() {
            if manager.observe().await == Leadership::Leader {
                return index;
            }
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    panic!("there is no leader")
}

impl Machines {
    async fn make() -> Self {
        let mut holder = Command::new(root().join("tests/lab/machines/swarm"))
            .args(["3", "1", UID])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("tests/lab/machines/swarm can be run");
        let open = holder.stdin.take();
        let mut lines = BufReader::new(holder.stdout.take().expect("its output")).lines();
        let (mut engine, mut managers, mut containers) = (String::new(), Vec::new(), Vec::new());
        loop {
            let line = lines.next().expect("the Swarm comes up").expect("text");
            match line.split(' ').collect::<Vec<_>>().as_slice() {
                ["engine", host] => engine = (*host).to_owned(),
                ["machine", member, container, socket, _ip] => {
                    let address = Address::from(*member);
                    if member.starts_with("managers.") {
                        managers.push((
                            address.clone(),
                            manager_engine(&engine, container, socket, &UID.into()),
                        ));
                    }
                    containers.push((address, (*container).to_owned()));
                }
                ["ready"] => break,
                _ => {}
            }
        }
        let first = ClusterState::first(UID.into(), "sha256:0".into());
        let created = managers[0].1.create_state(&first).await;
        assert_matches!(created, CommitResult::Committed(_));
        Self {
            holder,
            open,
            engine,
            managers,
            containers,
        }
    }

    /// Returns true if each manager sees all managers voting. A test may have left a stopped
    /// engine.
    async fn are_whole(&self) -> bool {
        for (_, manager) in &self.managers {
            let voters = manager.nodes().await.map_or(0, |view| {
                view.nodes
                    .iter()
                    .filter(|node| node.is_healthy_voter())
                    .count()
            });
            if voters != self.managers.len() {
                return false;
            }
        }
        true
    }
}

/// Docker's service on the lab machine in `container`.
#[derive(Debug)]
struct LabUnit {
    engine: String,
    container: String,
}

impl LabUnit {
    async fn systemctl(&self, arguments: &[&str]) -> Result<(), AnyError> {
        let program = [
            "docker",
            "-H",
            &self.engine,
            "exec",
            &self.container,
            "systemctl",
        ];
        run_command(&[&program, arguments].concat()).await?;
        Ok(())
    }
}

#[async_trait]
impl EngineUnit for LabUnit {
    async fn stop(&self) -> Result<(), AnyError> {
        self.systemctl(&["stop", "docker.socket", "docker.service"])
            .await
    }

    async fn start(&self) -> Result<(), AnyError> {
        self.systemctl(&["start", "docker.service"]).await
    }
}

fn manager_engine(engine: &str, container: &str, socket: &str, uid: &ClusterUid) -> ManagerEngine {
    let service = Arc::new(LabUnit {
        engine: engine.to_owned(),
        container: container.to_owned(),
    });
    ManagerEngine::new(Engine::at(socket), uid.clone(), service).expect("a uid that fits")
}

impl Drop for Machines {
    fn drop(&mut self) {
        self.open = None;
        let _ = self.holder.wait();
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let machines = self.machines.take().expect("they were made");
        if !self.is_faulted.load(Ordering::SeqCst) && !std::thread::panicking() {
            WHOLE.lock().expect("nothing panics with it").push(machines);
        }
    }
}

impl Lab {
    fn machines(&self) -> &Machines {
        self.machines.as_ref().expect("they were made")
    }

    fn docker(&self, arguments: &[&str]) -> String {
        self.is_faulted.store(true, Ordering::SeqCst);
        let output = Command::new("docker")
            .args(["-H", &self.machines().engine])
            .args(arguments)
            .output()
            .expect("docker runs");
        assert!(
            output.status.success(),
            "docker {arguments:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    fn container(&self, member: &Address) -> &str {
        &self
            .machines()
            .containers
            .iter()
            .find(|(address, _)| address == member)
            .expect("a machine")
            .1
    }

    pub(crate) fn on(&self, member: &Address, script: &str) -> String {
        self.docker(&["exec", self.container(member), "sh", "-c", script])
    }

    /// Deletes a manager's Swarm state and joins it again manually, at the same address.
    pub(crate) fn rejoin_wiped(&self, manager: &Address, through: &Address) {
        let token = self.on(through, "docker swarm join-token -q manager");
        let at = self.on(through, "docker info -f '{{.Swarm.NodeAddr}}'");
        self.on(
            manager,
            "systemctl stop docker && rm -rf /var/lib/docker/swarm && systemctl start docker",
        );
        let own = self.on(manager, "hostname -i");
        self.on(
            manager,
            &format!("docker swarm join --token {token} --advertise-addr {own} {at}:2377"),
        );
    }

    /// Suspends the manager's dockerd.
    pub(crate) fn freeze(&self, manager: &Address) {
        self.on(manager, "kill -STOP $(cat /run/units/docker.pid)");
    }

    /// Resumes it.
    pub(crate) fn thaw(&self, manager: &Address) {
        self.on(manager, "kill -CONT $(cat /run/units/docker.pid)");
    }

    /// Returns an unused store in this Swarm.
    pub(crate) fn fresh_store(&self) -> Store<'_> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let uid = ClusterUid::new(format!("store-{}", NEXT.fetch_add(1, Ordering::SeqCst)));
        let via = NEXT.load(Ordering::SeqCst) as usize % self.managers().len();
        let engine = self.managers()[via].1.engine().clone();
        let store = ManagerEngine::without_unit(engine, uid).expect("a uid that fits");
        Store { store, _lab: self }
    }
}

/// A store in a Swarm, accessed through one of its managers.
pub(crate) struct Store<'a> {
    store: ManagerEngine,
    _lab: &'a Lab,
}

impl StoreWorld for Store<'_> {
    fn store(&self) -> &dyn StateStore {
        &self.store
    }
}

#[async_trait]
impl SwarmWorld for Lab {
    type ManagerConnection = ManagerEngine;

    fn managers(&self) -> &[(Address, ManagerEngine)] {
        &self.machines().managers
    }

    async fn kill(&self, manager: &Address) {
        self.docker(&["kill", self.container(manager)]);
    }

    async fn cut(&self, manager: &Address) {
        self.on(manager, "ip link set eth0 down");
    }

    async fn mend(&self) {
        for (manager, _) in self.managers() {
            self.on(manager, "ip link set eth0 up");
        }
    }

    async fn pass(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    fn timeout(&self) -> Duration {
        TIME_LIMIT
    }
}
