//! End-to-end tests of a cluster on a real Docker Engine: plan, apply, status through the first
//! manager, and destroy.

use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use kit_graph::{Graph, Properties};

const EXAMPLE: &str = include_str!("../../examples/swarm-docker.kit");

/// Image of the machines. It is built by the test lab.
const IMAGE: &str = "kit-lab/node";

/// Timeout for the start of a machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Number of clusters of this process, for unique names.
static CLUSTERS: AtomicUsize = AtomicUsize::new(0);

/// A cluster in an Engine. Its containers, networks and volumes are deleted at the end of the test.
struct Cluster {
    host: String,
    name: String,
    directory: tempfile::TempDir,
}

fn docker(host: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new("docker")
        .arg("-H")
        .arg(host)
        .args(arguments)
        .output()
        .ok()?;
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Returns the Engine to use: that of `DOCKER_HOST`, the lab's, or the system's.
fn host() -> Option<String> {
    let lab =
        std::env::var_os("KIT_LAB_DIR").map_or_else(|| "/var/tmp/kit-lab".into(), PathBuf::from);
    let named = std::env::var("DOCKER_HOST").ok();
    let lab = std::fs::read_to_string(lab.join("engine/host"))
        .ok()
        .map(|host| host.trim().to_owned());
    let system = "unix:///var/run/docker.sock".to_owned();
    let candidates = named.map_or_else(
        || lab.into_iter().chain([system]).collect(),
        |named| vec![named],
    );
    candidates
        .into_iter()
        .find(|host| docker(host, &["image", "inspect", IMAGE]).is_some())
}

impl Cluster {
    /// Prepares the example.
    fn of_example() -> Self {
        let Some(host) = host() else {
            panic!("no Docker Engine has the image {IMAGE}; run `tests/lab/machines/image build`");
        };
        let directory = tempfile::tempdir().expect("a directory");
        let mut text = EXAMPLE.to_owned();
        for (there, here) in [
            (
                "docker.Provider {}",
                format!("docker.Provider {{ host = \"{host}\" }}"),
            ),
            ("docker:27-dind", IMAGE.to_owned()),
            ("172.31.0.0/16", "10.212.0.0/16".to_owned()),
            ("172.31.16", "10.212.16".to_owned()),
        ] {
            assert!(text.contains(there), "the example has no {there}");
            text = text.replace(there, &here);
        }
        std::fs::write(directory.path().join("cluster.kit"), text).expect("written");
        Self {
            host,
            name: format!(
                "t{}-{}",
                std::process::id(),
                CLUSTERS.fetch_add(1, Ordering::SeqCst)
            ),
            directory,
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kitc"));
        command
            .args(arguments)
            .current_dir(self.directory.path())
            .env_remove("KIT_STATE_DIR")
            .stdin(Stdio::null());
        command
            .env("KIT_PUBLIC_PARAMS", "name")
            .env("KIT_PARAM_NAME", &self.name);
        command
    }

    fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().expect("kitc starts")
    }

    fn ok(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(
            output.status.success(),
            "kitc {}: {printed}",
            arguments.join(" ")
        );
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn docker(&self, arguments: &[&str]) -> Option<String> {
        docker(&self.host, arguments)
    }

    /// Starts to create the cluster, and interrupts `kitc` once the first machine runs.
    fn begun(&self) {
        let mut child = self.command(&["apply", "cluster.kit", "--yes"]);
        let mut child = child
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("kitc starts");
        let begun = Instant::now();
        while self.machine().is_none() {
            assert!(begun.elapsed() < TIMEOUT, "no machine runs");
            sleep(Duration::from_millis(50));
        }
        interrupt(&child);
        let status = child.wait().expect("it ended");
        assert_eq!((status.code(), status.signal()), (Some(1), None));
    }

    fn ids(&self, list: &[&str]) -> Vec<String> {
        let mut ids = Vec::new();
        for name in ["kit.cluster", "kit.uid"] {
            let text = if name == "kit.uid" {
                self.uid().unwrap_or_default()
            } else {
                self.name.clone()
            };
            let filter = format!("label={name}={text}");
            let found = self
                .docker(&[list, &["--filter", &filter]].concat())
                .unwrap_or_default();
            ids.extend(found.split_whitespace().map(str::to_owned));
        }
        ids.sort();
        ids.dedup();
        ids
    }

    fn uid(&self) -> Option<String> {
        let cluster_claim = format!("kit-anchor-{}", self.name);
        self.docker(&[
            "volume",
            "inspect",
            "-f",
            "{{index .Labels \"kit.uid\"}}",
            &cluster_claim,
        ])
    }

    /// Returns the container of the first manager, once it runs.
    fn machine(&self) -> Option<String> {
        let filter = format!("label=kit.uid={}", self.uid()?);
        let id = self.docker(&[
            "ps",
            "-q",
            "--filter",
            &filter,
            "--filter",
            "label=kit.address=managers.m1",
        ])?;
        (!id.is_empty()).then_some(id)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (list, remove) in [
            (&["ps", "-aq"][..], &["rm", "-fv"][..]),
            (&["network", "ls", "-q"], &["network", "rm"]),
            (&["volume", "ls", "-q"], &["volume", "rm"]),
        ] {
            let ids = self.ids(list);
            let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
            if !ids.is_empty() {
                let _ = self.docker(&[remove, &ids].concat());
            }
        }
    }
}

fn interrupt(child: &Child) {
    let process = rustix::process::Pid::from_child(child);
    rustix::process::kill_process(process, rustix::process::Signal::INT).expect("it runs");
}

#[test]
#[ignore = "needs a Docker Engine with the image of the lab"]
fn cluster_lifecycle_on_a_real_engine() {
    let cluster = Cluster::of_example();
    let plan = cluster.ok(&["plan", "cluster.kit"]);
    assert!(
        plan.starts_with("New cluster ") && plan.contains("5 to create"),
        "{plan}"
    );
    assert_eq!(
        cluster.ids(&["volume", "ls", "-q"]),
        [""; 0],
        "a plan creates nothing"
    );

    cluster.begun();
    let (machine, uid) = (
        cluster.machine().expect("a machine"),
        cluster.uid().expect("an anchor"),
    );
    // A second `apply` continues and creates nothing twice.
    let printed = cluster.ok(&["apply", "cluster.kit", "--yes"]);
    assert_eq!(printed.matches("  manager  Ready").count(), 2, "{printed}");
    assert!(
        printed.contains("  leader   Ready") && printed.contains("is up to date"),
        "{printed}"
    );
    assert_eq!(cluster.machine().as_deref(), Some(machine.as_str()));
    assert_eq!(cluster.ids(&["ps", "-aq"]).len(), 4);
    let graph = cluster.ok(&["compile", "cluster.kit"]);
    // A committed revision records the given parameters.
    let given = Properties::from_iter([("name".to_owned(), cluster.name.as_str().into())]);
    let graph = Graph::from_bytes(graph.as_bytes())
        .expect("a graph")
        .with_parameters(given);
    let short = graph
        .hash
        .trim_start_matches("sha256:")
        .get(..12)
        .expect("digits")
        .to_owned();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .expect("an event loop");

    // All operators use the same key for the Swarm.
    runtime.block_on(async {
        let providers = &kit_provider::Registry {
            providers: &[kit_docker::DEFINITION],
            left_out: &[],
        };
        let place = |name: &str| {
            let directory = &cluster.directory.path().join(name);
            kit_operator::Clusters {
                directory,
                providers,
                open: &Default::default(),
            }
            .create(&graph)
            .expect("a connection")
        };
        assert!(
            place("first")
                .swarm_key()
                .await
                .expect("an answer")
                .is_none()
        );
        let (key, other) = (
            kit_operator::new_key().expect("random"),
            kit_operator::new_key().expect("random"),
        );
        for _ in 0..2 {
            place("first").store_swarm_key(&key).await.expect("kept");
        }
        let is_sealed = place("second").is_swarm_key_sealed().await;
        assert_eq!(is_sealed.expect("an answer"), Some(true));
        let kept = place("second").swarm_key().await.expect("an answer");
        assert_eq!(kept.map(|kept| *kept.expose()), Some(*key.expose()));
        place("second")
            .store_swarm_key(&other)
            .await
            .expect_err("a key exists already");
    });

    // Operators now connect through the machine.
    let status = cluster.run(&["status", "cluster.kit"]);
    let printed = String::from_utf8_lossy(&status.stdout).into_owned();
    assert!(
        printed.contains("Controller managers.m1") && printed.contains("managers.m1  leader"),
        "{printed}"
    );
    let history = cluster.ok(&["history"]);
    assert!(history.contains(&short), "{history}");
    cluster.ok(&["pause", "--reason", "a test"]);
    let status = cluster.run(&["status", "cluster.kit"]);
    let printed = String::from_utf8_lossy(&status.stdout).into_owned();
    assert!(
        printed.contains("Paused: a test") && printed.contains("Run: kitc resume"),
        "{printed}"
    );
    let events = cluster.ok(&["events"]);
    assert!(
        events.contains("managers.m1") && events.contains("leads") && events.contains("let-in"),
        "{events}"
    );
    let plan = cluster.ok(&["plan", "cluster.kit", "--set", "size=5"]);
    assert!(
        plan.contains("Paused: ") && plan.contains("workers.2"),
        "{plan}"
    );
    cluster.ok(&["resume"]);

    let kept = cluster.ids(&["volume", "ls", "-q"]);
    let volumes: Vec<&str> = kept
        .iter()
        .map(String::as_str)
        .filter(|name| name.ends_with("-v0"))
        .collect();
    assert_eq!(volumes.len(), 3);
    cluster.ok(&[
        "destroy",
        "cluster.kit",
        "--yes",
        &cluster.name,
        "--volumes",
        &volumes.join(","),
    ]);
    let left = cluster.docker(&[
        "volume",
        "ls",
        "-q",
        "--filter",
        &format!("label=kit.uid={uid}"),
    ]);
    assert_eq!(left.as_deref(), Some(""));
    let left = cluster.docker(&["ps", "-aq", "--filter", &format!("label=kit.uid={uid}")]);
    assert_eq!(left.as_deref(), Some(""));
    let left = cluster.docker(&[
        "network",
        "ls",
        "-q",
        "--filter",
        &format!("label=kit.uid={uid}"),
    ]);
    assert_eq!(left.as_deref(), Some(""));
}

#[test]
#[ignore = "needs a Docker Engine with the image of the lab"]
fn missing_image_is_reported_before_changes() {
    let cluster = Cluster::of_example();
    let file = cluster.directory.path().join("cluster.kit");
    let text = std::fs::read_to_string(&file).expect("read");
    // No registry listens at this address.
    std::fs::write(&file, text.replace(IMAGE, "127.0.0.1:9/kit/none:1")).expect("written");
    let output = cluster.run(&["apply", "cluster.kit", "--yes"]);
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{printed}");
    assert!(
        printed.contains("KIT8032") && printed.contains("127.0.0.1:9/kit/none:1"),
        "{printed}"
    );
    assert!(printed.contains("connection refused"), "{printed}");
    assert_eq!(cluster.ids(&["volume", "ls", "-q"]), [""; 0]);
}

#[test]
fn missing_engine_is_reported_before_changes() {
    let directory = tempfile::tempdir().expect("a directory");
    let socket = directory.path().join("docker.sock");
    let here = format!(
        "docker.Provider {{ host = \"unix://{}\" }}",
        socket.display()
    );
    std::fs::write(
        directory.path().join("cluster.kit"),
        EXAMPLE.replace("docker.Provider {}", &here),
    )
    .expect("written");
    for verb in ["plan", "apply", "status"] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kitc"));
        command
            .args([verb, "cluster.kit"])
            .current_dir(directory.path())
            .env_remove("KIT_STATE_DIR");
        let output = command.stdin(Stdio::null()).output().expect("kitc starts");
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(1), "{printed}");
        assert!(
            printed.contains("KIT8004") && printed.contains("cannot connect to"),
            "{printed}"
        );
        assert!(
            !directory.path().join(".kit").exists(),
            "{verb} leaves files"
        );
    }
}
