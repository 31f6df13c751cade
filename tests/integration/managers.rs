//! Tests of `kitc` on a manager of a real Swarm, and through SSH to a manager. They need root and a
//! Docker Engine for the lab.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Output, Stdio};
use std::sync::Arc;

use kit_graph::{Graph, Properties, Value};
use kit_model::{
    Action, Authority, BootDocument, BootInstant, Call, CallId, Generation, Outcome, Provider,
    RevisionId, Token,
};

use crate::root;

const UID: &str = "6d1d6d0e-2f2b-4f0e-9f5b-1f0a4a6c9b11";

/// The only manager of a Swarm, which is deleted when this is dropped.
struct Manager {
    holder: Child,
    open: Option<ChildStdin>,
    outer: String,
    container: String,
    socket: String,
    directory: tempfile::TempDir,
}

impl Drop for Manager {
    fn drop(&mut self) {
        let filter = format!("label=kit.uid={UID}");
        for kind in ["volume", "network"] {
            let ours = self.docker(&[kind, "ls", "-q", "--filter", &filter]);
            for id in String::from_utf8_lossy(&ours.stdout).lines() {
                let _ = self.docker(&[kind, "rm", id]);
            }
        }
        self.open = None;
        let _ = self.holder.wait();
    }
}

fn manager() -> Manager {
    let mut holder = Command::new(root().join("tests/lab/machines/swarm"))
        .args(["1", "0", UID])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("tests/lab/machines/swarm can be run");
    let open = holder.stdin.take();
    let (mut outer, mut machine) = (String::new(), Vec::new());
    for line in BufReader::new(holder.stdout.take().expect("its output")).lines() {
        let line = line.expect("text");
        match line.split(' ').collect::<Vec<_>>().as_slice() {
            ["engine", host] => outer = (*host).to_owned(),
            ["machine", words @ ..] => {
                machine = words.iter().map(|word| (*word).to_owned()).collect()
            }
            ["ready"] => break,
            _ => {}
        }
    }
    assert_eq!(machine.len(), 4, "the Swarm runs");
    let directory = tempfile::tempdir().expect("a directory");
    let (container, socket) = (machine[1].clone(), machine[2].clone());
    Manager {
        holder,
        open,
        outer,
        container,
        socket,
        directory,
    }
}

impl Manager {
    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).expect("written");
    }

    /// Writes a replacement for `ssh`, which links the forwarded socket and runs commands in the
    /// manager's container.
    fn ssh(&self) -> PathBuf {
        let script = "#!/bin/sh\nwhile [ \"$1\" != -- ]; do\n[ \"$1\" != -L ] || ln -s \"${2#*:}\" \"${2%%:*}\"\nshift\ndone\n";
        let run = format!(
            "exec docker -H {} exec -i {} sh -c \"$3\"\n",
            self.outer, self.container
        );
        self.write("ssh", &format!("{script}{run}"));
        let path = self.path("ssh");
        assert!(
            Command::new("chmod")
                .arg("755")
                .arg(&path)
                .status()
                .expect("chmod runs")
                .success()
        );
        path
    }

    fn kitc(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kitc"));
        command
            .args(arguments)
            .current_dir(self.directory.path())
            .env("KIT_SSH", self.path("ssh"));
        command.env_remove("DOCKER_HOST").stdin(Stdio::null());
        command.output().expect("kitc runs")
    }

    /// Runs `kitc` with `--via` and returns its output.
    fn via(&self, arguments: &[&str]) -> String {
        let way = format!("ssh://admin@m1{}", self.socket);
        let output = self.kitc(&[arguments, &["--via", &way]].concat());
        text_of(arguments, &output)
    }

    fn docker(&self, arguments: &[&str]) -> Output {
        Command::new("docker")
            .args(["-H", &self.outer])
            .args(arguments)
            .output()
            .expect("docker runs")
    }

    fn on_it(&self, arguments: &[&str]) -> String {
        text_of(
            arguments,
            &self.docker(&[&["exec", &self.container], arguments].concat()),
        )
    }

    fn put(&self, file: &Path, place: &str) {
        let to = format!("{}:{place}", self.container);
        text_of(
            &["cp"],
            &self.docker(&["cp", &file.display().to_string(), &to]),
        );
    }

    /// Runs the manager's controller until `enough` is true for its event kinds, then calls `then`
    /// and kills it.
    fn run_controller_until(
        &self,
        what: &str,
        enough: impl Fn(&[String]) -> bool,
        then: impl FnOnce(),
    ) {
        let mut controller = Command::new("docker")
            .args([
                "-H",
                &self.outer,
                "exec",
                &self.container,
                "timeout",
                "-s",
                "KILL",
                "60",
            ])
            .args([
                "kitc",
                "apply",
                "--watch",
                "--format",
                "json",
                "--listen",
                "127.0.0.1:24864",
            ])
            .stdout(Stdio::piped())
            .spawn()
            .expect("docker runs");
        let mut kinds = Vec::new();
        for line in BufReader::new(controller.stdout.take().expect("its output"))
            .lines()
            .map_while(Result::ok)
        {
            let event: serde_json::Value = serde_json::from_str(&line).expect("an event");
            kinds.push(event["kind"].as_str().unwrap_or_default().to_owned());
            if enough(&kinds) {
                break;
            }
        }
        assert!(enough(&kinds), "the controller never {what}: {kinds:?}");
        then();
        self.on_it(&["sh", "-c", "kill -KILL $(pidof kitc)"]);
        let _ = controller.wait();
    }

    /// Returns the controller's HTTP response once it contains `wanted`.
    fn shown(&self, path: &str, wanted: &str) -> String {
        let ask = format!(
            "exec 3<>/dev/tcp/127.0.0.1/24864 && printf 'GET {path} HTTP/1.1\\r\\nHost: localhost\\r\\n\\r\\n' >&3 && cat <&3"
        );
        let mut printed = String::new();
        for _ in 0..300 {
            printed = self.on_it(&["bash", "-c", &ask]);
            if printed.contains(wanted) {
                return printed;
            }
            std::thread::sleep(std::time::Duration::from_millis(200));
        }
        panic!("{path} never contains {wanted}: {printed}");
    }

    /// Returns the names and versions of all configs in the Swarm.
    fn configs(&self) -> String {
        let names = self.on_it(&["docker", "config", "ls", "-q"]);
        let mut all = vec![
            "docker",
            "config",
            "inspect",
            "--format",
            "{{.Spec.Name}} {{.Version.Index}}",
        ];
        all.extend(names.lines());
        self.on_it(&all)
    }
}

fn text_of(arguments: &[&str], output: &Output) -> String {
    let printed = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(output.status.success(), "{arguments:?}: {printed}");
    printed
}

fn refused(output: &Output) -> String {
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Compiles the example and prepares the cluster as an operator does: the claim of its name, the
/// volume, the boot document and the revision of the first manager. The manager's controller then
/// creates the cluster. Returns the graph.
async fn form(manager: &Manager) -> Graph {
    let file =
        std::fs::read_to_string(root().join("examples/swarm-docker.kit")).expect("the example");
    let here = format!("docker.Provider {{ host = \"{}\" }}", manager.outer);
    // Another test creates the network of the unchanged example.
    let file = file.replace("172.31.", "172.29.");
    manager.write("cluster.kit", &file.replace("docker.Provider {}", &here));
    let name = format!("name={}", manager.container);
    let compiled = manager.kitc(&[
        "compile",
        "cluster.kit",
        "--set",
        &name,
        "-o",
        "revision.json",
    ]);
    assert!(compiled.status.success(), "{compiled:?}");
    let bytes = std::fs::read(manager.path("revision.json")).expect("a graph");
    let graph = Graph::from_bytes(&bytes).expect("a graph");
    let provider = (kit_docker::DEFINITION.for_operator)(
        &graph.cluster.name,
        &serde_json::json!(graph.cluster.provider),
    )
    .expect("valid settings")
    .provider;
    provider
        .claim_cluster(&graph.cluster.name, UID.into())
        .await
        .expect("a claim");
    let size = Properties::from_iter([("size".to_owned(), Value::Int(20 << 30))]);
    let token = Token::of_volume(&UID.into(), &"managers.m1".into(), Generation(0));
    let address = "managers.m1".into();
    let machine = Arc::new(graph.groups[0].machine.clone());
    let volume = Action::CreateVolume {
        address,
        generation: Generation(0),
        properties: Arc::new(size),
        machine,
        ip: None,
        snapshot: None,
        token,
    };
    sent(&*provider, volume).await;

    let made = BootDocument {
        uid: UID.into(),
        address: "managers.m1".into(),
        generation: Generation(0),
        revision: RevisionId::new(graph.hash.as_str()),
        manager: true,
        manager_ips: Vec::new(),
        seed: true,
        has_volume: true,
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
    };
    manager.write("boot.json", &serde_json::to_string(&made).expect("JSON"));
    manager.put(Path::new(env!("CARGO_BIN_EXE_kitc")), "/usr/local/bin/kitc");
    manager.on_it(&["mkdir", "-p", "/var/lib/kit"]);
    for name in ["boot.json", "revision.json"] {
        manager.put(&manager.path(name), &format!("/var/lib/kit/{name}"));
    }
    // The controller is killed once the cluster state exists, before it creates the other machines.
    manager.run_controller_until(
        "created the cluster state",
        |events| events.iter().any(|kind| kind == "took-over"),
        || (),
    );
    let listed = provider.list(&UID.into(), &[]).await.expect("listed");
    sent(
        &*provider,
        Action::MarkFormed {
            volume: listed.volumes[0].id.clone(),
        },
    )
    .await;
    graph
}

async fn sent(provider: &dyn Provider, action: Action) {
    let (id, address) = (CallId(1), "managers.m1".into());
    let call = Call {
        id,
        address,
        authority: Authority::Operator,
        not_after: BootInstant::MAX,
        action,
    };
    assert_eq!(
        provider.send(&UID.into(), &call, &|| Ok(())).await,
        Outcome::Done
    );
}

#[tokio::test]
#[ignore = "needs root and the Docker Engine of the lab"]
async fn commands_work_on_and_through_a_manager() {
    let manager = manager();
    manager.ssh();
    let graph = form(&manager).await;
    let name = graph.cluster.name.clone();
    let first = graph.hash["sha256:".len()..][..12].to_owned();
    let set = format!("name={name}");
    let given = ["cluster.kit", "--set", &set];

    assert_eq!(
        manager.via(&["history"]),
        format!("* {first}  initial            managers 3, workers 1\n")
    );
    assert!(
        manager
            .via(&["pause", "--reason", "a drill"])
            .contains("paused")
    );
    let status = manager.via(&["history", "--format", "json"]);
    assert!(status.contains(&graph.hash), "{status}");
    assert!(
        manager
            .via(&["pause", "--reason", "a drill"])
            .contains("already")
    );
    assert!(manager.via(&["resume"]).contains("resumed"));

    let committed = manager.via(
        &[
            &["apply", "--no-wait"],
            &given[..],
            &["--set", "size=5", "--yes"],
        ]
        .concat(),
    );
    assert!(
        committed.contains("committed revision") && committed.contains(&first),
        "{committed}"
    );
    let history = manager.via(&["history"]);
    let (revisions, changes): (Vec<&str>, Vec<&str>) =
        history.lines().partition(|line| !line.starts_with("     "));
    assert_eq!(
        (revisions.len(), changes),
        (2, vec!["      workers.count    1 -> 2"]),
        "{history}"
    );
    assert!(
        history.starts_with("* ") && history.contains("workers 2  by ") && history.contains(&first),
        "{history}"
    );
    assert!(manager.via(&["rollback", "--yes"]).contains(&first));
    assert!(manager.via(&["history"]).starts_with(&format!("* {first}")));

    // Rejected commands change nothing.
    let before = manager.configs();
    let way = format!("ssh://admin@m1{}", manager.socket);
    let moved = manager.kitc(&[
        "apply",
        "--no-wait",
        "cluster.kit",
        "--set",
        &set,
        "--set",
        "size=6",
        "--expect",
        "000000000000..000000000000",
        "--yes",
        "--via",
        &way,
    ]);
    assert!(refused(&moved).contains("KIT8006"), "{moved:?}");
    let other = manager.kitc(&["history", "--cluster", "another", "--via", &way]);
    assert!(
        refused(&other).contains("KIT8001") && refused(&other).contains(&name),
        "{other:?}"
    );
    let outer = format!(
        "ssh://admin@host{}",
        manager.outer.trim_start_matches("unix://")
    );
    let no_manager = manager.kitc(&["history", "--via", &outer]);
    assert!(refused(&no_manager).contains("KIT8031"), "{no_manager:?}");
    // The events of a controller are stored on its machine.
    let events = manager.via(&["events"]);
    assert!(
        events.contains("managers.m1") && events.contains("took-over"),
        "{events}"
    );
    assert_eq!(events, manager.on_it(&["kitc", "events"]));
    // Only a running controller knows why two managers are missing.
    let status = manager.kitc(&["status", "--format", "json", "--via", &way]);
    let printed = String::from_utf8_lossy(&status.stdout).into_owned();
    assert_eq!(status.status.code(), Some(3), "{printed}");
    assert!(
        printed.contains("\"conditions_on\": null")
            && printed.contains("\"member\": \"managers.m1\""),
        "{printed}"
    );
    assert_eq!(manager.configs(), before);

    on_the_machine_itself(&manager, &first);
}

/// Runs the same commands on the manager, without `--via` and a file, and tests its controller.
fn on_the_machine_itself(manager: &Manager, first: &str) {
    assert!(
        manager
            .on_it(&["kitc", "history"])
            .starts_with(&format!("* {first}"))
    );
    assert!(
        manager
            .on_it(&["kitc", "resume"])
            .contains("nothing to resume")
    );
    assert_eq!(
        manager.on_it(&["kitc", "metadata", "ls", "docker"]).trim(),
        "image\nversion"
    );
    // Paused, so that the controller does not create the missing machines.
    assert!(manager.on_it(&["kitc", "pause"]).contains("paused"));
    let then = || {
        let health = manager.shown("/healthz", "\"leads\": true");
        assert!(
            health.starts_with("HTTP/1.1 200 OK\r\n")
                && health.contains("\"member\": \"managers.m1\""),
            "{health}"
        );
        let live = manager.shown("/live.json", "\"role\": \"leader\"");
        assert!(
            live.contains("\"health\": \"paused\"")
                && live.contains("172.29.16.102")
                && live.contains("\"kind\": \"leads\""),
            "{live}"
        );
        assert!(
            manager
                .shown("/metrics", "kit_cluster_paused 1")
                .contains("kit_observation_failed 0\n")
        );
    };
    manager.run_controller_until(
        "leads",
        |events| events.iter().any(|kind| kind == "leads"),
        then,
    );
    let shown = manager.on_it(&["kitc", "events"]);
    assert!(
        shown.contains("managers.m1") && shown.contains("leads"),
        "{shown}"
    );

    // Without the Engine, the events are still available, but the cluster state is not.
    manager.on_it(&["systemctl", "stop", "docker"]);
    assert_eq!(manager.on_it(&["kitc", "events"]), shown);
    let silent = manager.docker(&["exec", &manager.container, "kitc", "history"]);
    assert!(refused(&silent).contains("KIT8005"), "{silent:?}");
}
