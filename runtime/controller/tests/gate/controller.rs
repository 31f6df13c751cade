//! A controller in a separate process: this test program with a single test that does not end.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use async_trait::async_trait;
use kit_controller::{Context, Controller, IfRunning, StateDirectory};
use kit_graph::Graph;
use kit_model::{
    Address, BootDocument, BootId, BootReport, ClusterUid, Host, HostState, Policy, Spec,
};
use kit_swarm::{Engine, ManagerEngine};
use kit_system::clock::SystemClock;
use kit_system::event_log::{EventRecord, EventSink};
use tokio::sync::watch;

use crate::cloud::Cloud;

/// Environment variable with the member, cluster ID, socket and directory of the child process.
const CHILD: &str = "KIT_GATE_REPLICA";

/// File with the graph, in the directory of the child process.
const GRAPH: &str = "graph.json";

/// Starts the controller of `member`.
pub(crate) fn start(
    member: &Address,
    uid: &ClusterUid,
    socket: &Path,
    directory: &Path,
    graph: &Graph,
) -> Child {
    std::fs::create_dir_all(directory).expect("a directory");
    std::fs::write(directory.join(GRAPH), graph.to_canonical_bytes()).expect("written");
    let what = format!(
        "{member}\n{uid}\n{}\n{}",
        socket.display(),
        directory.display()
    );
    Command::new(std::env::current_exe().expect("this program"))
        .args([
            "--exact",
            "controller::runs_a_controller_as_child_process",
            "--nocapture",
            "--test-threads",
            "1",
        ])
        .env(CHILD, what)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("it runs")
}

struct Quiet;

impl EventSink for Quiet {
    fn event(&self, _: &EventRecord) {}
}

/// Machine of a manager. It keeps running during all tests.
struct Machine(BootId);

#[async_trait]
impl Host for Machine {
    async fn state(&self) -> HostState {
        HostState::Running(self.0.clone())
    }

    async fn boot_document(&self) -> Option<BootDocument> {
        None
    }

    async fn boot_reports(&self) -> Vec<(Address, BootReport)> {
        Vec::new()
    }
}

#[tokio::test]
async fn runs_a_controller_as_child_process() {
    let Ok(what) = std::env::var(CHILD) else {
        return;
    };
    let [member, uid, socket, directory] = what.lines().collect::<Vec<_>>()[..] else {
        panic!("{what}")
    };
    let (member, uid, directory) = (
        Address::from(member),
        ClusterUid::from(uid),
        PathBuf::from(directory),
    );
    let graph = std::fs::read(directory.join(GRAPH)).expect("a graph");
    let graph = Graph::from_bytes(&graph).expect("a graph");
    let spec = Spec::from_graph(&graph).expect("a spec");
    let manager = ManagerEngine::without_unit(Engine::at(socket), uid.clone()).expect("it fits");
    let manager = Arc::new(manager);
    let controller = Controller {
        context: Context {
            cluster: spec.cluster.clone(),
            provider: Arc::new(Cloud { uid, spec }),
            detector: Arc::clone(&manager) as _,
            swarm: Arc::clone(&manager) as _,
            store: manager,
            host: Arc::new(Machine(BootId::new(format!("boot of {member}")))),
            clock: Arc::new(SystemClock),
        },
        state: Arc::new(StateDirectory::open(directory.join("state")).expect("a directory")),
        policy: Policy::default(),
        events: Arc::new(Quiet),
        hooks: kit_controller::Hooks::Refuse,
        member,
    };
    let (_stop, stopping) = watch::channel(false);
    controller
        .run(IfRunning::Exit, stopping)
        .await
        .expect("it runs");
}
