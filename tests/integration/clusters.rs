//! End-to-end tests of clusters on the simulated cloud at twenty times its speed. Each controller
//! is a process that can be killed at any time. Nothing may be created twice or lost.

mod conventions;
mod identity;
mod messages;
mod watch;

use std::assert_matches;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use kit_model::{Action, Authority, BootInstant, Call, CallId, Outcome};
use kit_operator::Clusters;
use kit_provider::Registry;
use kit_sim::CloudFault;
use serde_json::Value;

/// Timeout for a cluster to become healthy. Minutes on a real cloud are seconds here, but other
/// tests run at the same time.
const TIMEOUT: Duration = Duration::from_secs(90);

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/swarm-sim.kit");

/// A cluster in a temporary directory, with the controllers that the test started.
struct Cluster {
    directory: tempfile::TempDir,
    controllers: Vec<(String, Child)>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill_controllers();
    }
}

impl Cluster {
    /// Applies the example without a running controller.
    fn applied() -> Self {
        let cluster = Self {
            directory: tempfile::tempdir().expect("a directory"),
            controllers: Vec::new(),
        };
        cluster.ok(&["apply", FILE, "--yes", "--pace", "20"]);
        cluster
    }

    /// Applies the example and starts a controller process for each manager.
    fn watched() -> Self {
        let mut cluster = Self::applied();
        cluster.start_controllers();
        // A controller without a copy of the cluster state cannot recover the quorum, so all must
        // have read it.
        let begun = Instant::now();
        for member in ["managers.m1", "managers.m2", "managers.m3"] {
            while !cluster
                .path(".kit/clusters/demo/members")
                .join(member)
                .join("head.json")
                .exists()
            {
                assert!(
                    begun.elapsed() < TIMEOUT,
                    "the controller of {member} reads no cluster state"
                );
                sleep(Duration::from_millis(50));
            }
        }
        cluster
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kitc"));
        command
            .args(arguments)
            .current_dir(self.directory.path())
            .env_remove("KIT_STATE_DIR")
            .stdin(Stdio::null());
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

    /// Runs a command that must fail, and returns its error code.
    fn refused(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(
            output.status.code(),
            Some(1),
            "kitc {}: {printed}",
            arguments.join(" ")
        );
        printed
            .split(['[', ']'])
            .nth(1)
            .unwrap_or_default()
            .to_owned()
    }

    fn start_controllers(&mut self) {
        for member in ["managers.m1", "managers.m2", "managers.m3"] {
            let child = self
                .command(&["apply", FILE, "--watch", "--as", member, "--run-hooks"])
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .expect("kitc starts");
            self.controllers.push((member.to_owned(), child));
        }
    }

    /// Kills all controller processes with SIGKILL.
    fn kill_controllers(&mut self) {
        for (_, mut child) in self.controllers.drain(..) {
            child.kill().expect("it runs until it is killed");
            child.wait().expect("it ends");
        }
    }

    fn status(&self) -> Value {
        // The exit code is 3 if an action is required, which is common in these tests.
        let output = self.run(&["status", "--format", "json"]);
        serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&output.stderr)))
    }

    fn leader(&self) -> String {
        self.until("a leader", |status| status["leader"].is_string())["leader"]
            .as_str()
            .expect("text")
            .to_owned()
    }

    /// Waits until `holds` is true, and returns the status at that moment.
    fn until(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let begun = Instant::now();
        loop {
            let status = self.status();
            if holds(&status) {
                return status;
            }
            assert!(
                begun.elapsed() < TIMEOUT,
                "no {what} within {TIMEOUT:?}: {status:#}"
            );
            sleep(Duration::from_millis(200));
        }
    }

    /// Starts `kitc apply FILE --watch`, and waits for its controllers. The cluster has converged
    /// before that, so a fault or an order of the test could otherwise change the command's plan.
    fn start_watch(&mut self, file: &str) {
        let mut watch = self.command(&["apply", file, "--watch", "--yes"]);
        let watch = watch
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("kitc starts");
        let process = watch.id();
        self.controllers.push(("all".to_owned(), watch));
        self.until("controller of the watch", |status| {
            let mut controllers = status["replicas"].as_array().into_iter().flatten();
            controllers.any(|controller| controller["process"] == process)
        });
    }

    fn converged(&self) -> Value {
        self.until("convergence", |status| status["converged"] == true)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}

/// Returns the address, IP and volume of each manager. They never change.
fn pairing(status: &Value) -> Vec<(String, String, String)> {
    members(status, "managers")
        .map(|member| {
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            (
                text(&member["address"]),
                text(&member["ip"]),
                text(&member["volume"]["id"]),
            )
        })
        .collect()
}

/// Returns the IDs of the managers' nodes in the Swarm.
fn node_ids(status: &Value) -> Vec<&Value> {
    members(status, "managers")
        .map(|member| &member["nodes"][0]["id"])
        .collect()
}

fn members<'a>(status: &'a Value, group: &'a str) -> impl Iterator<Item = &'a Value> {
    status["members"]
        .as_array()
        .expect("a list")
        .iter()
        .filter(move |member| member["group"] == group)
}

fn member<'a>(status: &'a Value, address: &str) -> &'a Value {
    let members = status["members"].as_array().expect("a list");
    members
        .iter()
        .find(|member| member["address"] == address)
        .expect("the member")
}

/// Asserts that each member has one machine and one node, and that each manager has its own volume
/// attached.
fn assert_single(status: &Value) {
    for member in status["members"].as_array().expect("a list") {
        for what in ["machines", "nodes"] {
            assert_eq!(
                member[what].as_array().map(Vec::len),
                Some(1),
                "{what} of {member:#}"
            );
        }
        if member["group"] == "managers" {
            assert_eq!(
                member["volume"]["held_by"], member["machines"][0]["id"],
                "{member:#}"
            );
        }
    }
}

fn copied_with(from: &Path, to: &Path, find: &str, replace: &str) {
    let text = std::fs::read_to_string(from).expect("the example");
    assert!(text.contains(find), "the example contains no {find}");
    std::fs::write(to, text.replace(find, replace)).expect("written");
}

/// The provider's list shows the conflict, without a controller.
#[test]
fn ip_conflict_is_reported_without_a_controller() {
    let cluster = Cluster::applied();
    cluster.ok(&["simulate", "kill", "managers.m2"]);
    cluster.until("the IP in use by an unmanaged machine", |_| {
        cluster.run(&["simulate", "unmanaged-resource", "managers.m2"]);
        let printed = String::from_utf8_lossy(&cluster.run(&["status"]).stdout).into_owned();
        printed.contains("Action required: managers.m2: IP address is in use by")
            && printed.contains("[KIT7022]")
    });
}

#[test]
fn status_does_not_call_a_swarm_down_whose_managers_only_do_not_answer() {
    let cluster = Cluster::applied();
    let managers = ["managers.m1", "managers.m2", "managers.m3"];
    cluster.ok(&[&["simulate", "freeze"][..], &managers].concat());
    let printed = String::from_utf8_lossy(&cluster.run(&["status"]).stdout).into_owned();
    let headline = "Unknown: no manager answers, although 3 of 3 are running";
    assert!(printed.contains(headline), "{printed}");
}

#[test]
fn status_of_a_simulated_cluster_expects_no_keepalived() {
    let cluster = Cluster {
        directory: tempfile::tempdir().expect("a directory"),
        controllers: Vec::new(),
    };
    let text = std::fs::read_to_string(FILE).expect("the example");
    let text = text.replace("member m1 {", "floating_ip = 172.31.16.100\n  member m1 {");
    std::fs::write(cluster.path("cluster.kit"), text).expect("the file");
    cluster.ok(&["apply", "cluster.kit", "--yes", "--pace", "20"]);
    let printed = String::from_utf8_lossy(&cluster.run(&["status"]).stdout).to_lowercase();
    assert!(printed.contains("managers.m1"), "{printed}");
    assert!(!printed.contains("floating ip"), "{printed}");
}

/// Changes what the simulated cloud has stored about a member: in `machines`, or in the Swarm's
/// `entries`.
fn edit_cloud(cluster: &Cluster, list: &str, address: &str, edit: impl Fn(&mut Value)) {
    let path = cluster.path(".kit/clusters/demo/cloud.json");
    let mut file: Value =
        serde_json::from_slice(&std::fs::read(&path).expect("the cloud")).expect("JSON");
    let records = file
        .pointer_mut(list)
        .and_then(Value::as_object_mut)
        .expect("a list of the cloud");
    let is_of_member =
        |record: &&mut Value| record["address"] == address || record["marks"]["address"] == address;
    edit(records.values_mut().find(is_of_member).expect("the member"));
    std::fs::write(path, file.to_string()).expect("written");
}

#[test]
fn status_shows_a_wrong_ip_a_promotion_and_a_node_without_a_member() {
    const NODES: &str = "/cloud/swarm/entries";
    let cluster = Cluster::applied();
    let printed = || String::from_utf8_lossy(&cluster.run(&["status"]).stdout).into_owned();
    let node = member(&cluster.status(), "workers.1")["nodes"][0]["id"]
        .as_str()
        .expect("an ID")
        .to_owned();

    edit_cloud(&cluster, NODES, "workers.1", |node| {
        node["role"] = "manager".into()
    });
    assert!(
        printed().contains(&format!(
            "[KIT7072]\n  Run: kitc docker node demote {node}\n"
        )),
        "{}",
        printed()
    );
    assert_eq!(
        member(&cluster.status(), "workers.1")["nodes"][0]["role"],
        "manager"
    );

    edit_cloud(&cluster, "/cloud/machines", "managers.m2", |machine| {
        machine["ip"] = "172.31.16.77".into()
    });
    assert!(
        printed().contains("has the IP address 172.31.16.77, but the file gives it 172.31.16.102"),
        "{}",
        printed()
    );
    assert_eq!(
        member(&cluster.status(), "managers.m2")["ip"],
        "172.31.16.77"
    );

    edit_cloud(&cluster, NODES, "workers.1", |node| {
        node["ip"] = "192.0.2.9".into();
        node["labels"] = serde_json::json!({});
    });
    assert!(
        printed().contains(&format!("node {node} at 192.0.2.9 belongs to no member")),
        "{}",
        printed()
    );
    assert!(
        printed().contains("Ready, not in the file"),
        "{}",
        printed()
    );
    assert_eq!(cluster.status()["unmanaged_nodes"][0]["id"], node.as_str());
}

#[test]
fn leader_repair_survives_controller_crashes() {
    let mut cluster = Cluster::watched();
    let before = cluster.converged();
    let leader = cluster.leader();
    let former = member(&before, &leader)["machines"][0]["id"].clone();
    cluster.ok(&["simulate", "kill", "leader"]);
    // Restarts the controllers at irregular intervals, from the loss of the leader over the
    // election to the repair.
    for pause_ms in [700, 330, 210, 170, 130, 290, 90, 410, 50, 370] {
        sleep(Duration::from_millis(pause_ms));
        cluster.kill_controllers();
        cluster.start_controllers();
    }
    let after = cluster.until("convergence with another machine", |status| {
        status["converged"] == true && member(status, &leader)["machines"][0]["id"] != former
    });
    assert_eq!(
        pairing(&after),
        pairing(&before),
        "IP and volume never change"
    );
    assert_single(&after);
    // Only the leader's controller acts, so exactly one machine was created.
    let truth = cluster.ok(&["simulate", "status", "--all"]);
    let made = truth
        .lines()
        .filter(|line| line.starts_with(&leader) && line.contains(" i-"))
        .count();
    assert_eq!(
        made, 3,
        "one line each for the old machine, the new one and the volume: {truth}"
    );
}

#[test]
fn recovery_from_loss_of_two_and_three_managers() {
    let cluster = Cluster::watched();
    let before = cluster.converged();
    cluster.ok(&["simulate", "kill", "managers.m1", "managers.m2"]);
    let lost = cluster.until("loss of the quorum", |status| {
        status["unreachable"].is_string()
    });
    assert_eq!(lost["converged"], false);
    // In one of ten cases, the simulated cloud leaves both volumes attached to the lost machines.
    // Automatic recovery does not detach volumes: the status then asks for `kitc recover`.
    let stuck = |status: &Value| {
        let attached = |member: &Value| member["conditions"].to_string().contains("KIT7019");
        members(status, "managers")
            .filter(|member| attached(member))
            .count()
            == 2
    };
    let rescued = cluster.until("rescue", |status| {
        status["converged"] == true || stuck(status)
    });
    if stuck(&rescued) {
        cluster.ok(&["recover", FILE, "--yes"]);
    }
    let rescued = cluster.converged();
    assert_eq!(pairing(&rescued), pairing(&before));
    assert_single(&rescued);
    assert_eq!(
        cluster.refused(&["recover", FILE, "--yes"]),
        "KIT8012",
        "managers run"
    );

    cluster.ok(&[
        "simulate",
        "kill",
        "managers.m1",
        "managers.m2",
        "managers.m3",
    ]);
    cluster.until("loss of all", |status| {
        members(status, "managers")
            .all(|member| member["machines"] == Value::from(Vec::<Value>::new()))
    });
    let lost = cluster.status();
    assert_eq!(lost["needs_recovery"], true);
    assert!(
        lost["unreachable_causes"]
            .as_array()
            .is_some_and(|causes| causes.len() == 3),
        "{lost:#}"
    );
    // `recover` ignores changes in the file.
    let printed = cluster.ok(&["recover", FILE, "--set", "size=6", "--yes"]);
    assert!(printed.contains("the last committed one"), "{printed}");
    let recovered = cluster.converged();
    assert_eq!(recovered["revision"], before["revision"]);
    assert_eq!(pairing(&recovered), pairing(&before));
    assert_single(&recovered);
}

#[test]
fn apply_ends_if_a_paused_manager_blocks_the_update() {
    let cluster = Cluster::watched();
    cluster.converged();
    cluster.ok(&["pause", "managers.m2"]);
    let apply = cluster.run(&["apply", FILE, "--set", "machine_type=medium", "--yes"]);
    let printed = String::from_utf8_lossy(&apply.stderr);
    assert_eq!(apply.status.code(), Some(1), "{printed}");
    assert!(
        printed.contains("waits while managers.m2 is paused")
            && printed.contains("kitc resume managers.m2"),
        "{printed}"
    );
}

#[test]
fn commit_scale_update_pause_and_rollback() {
    let cluster = Cluster::watched();
    let first = cluster.converged()["revision"].clone();
    cluster.ok(&["apply", "--no-wait", FILE, "--set", "size=6", "--yes"]);
    let grown = cluster.until("six machines", |status| {
        status["converged"] == true && members(status, "workers").count() == 3
    });
    assert_single(&grown);

    cluster.ok(&["apply", "--no-wait", FILE, "--set", "size=5", "--yes"]);
    cluster.until("five machines", |status| {
        status["converged"] == true && members(status, "workers").count() == 2
    });
    let again = cluster.ok(&["plan", FILE, "--set", "size=6"]);
    assert!(
        again.contains("Plan: 1 to create\n"),
        "a slot that was removed is created: {again}"
    );
    cluster.ok(&["apply", "--no-wait", FILE, "--set", "size=6", "--yes"]);
    cluster.until("six machines again", |status| {
        status["converged"] == true && members(status, "workers").count() == 3
    });

    cluster.ok(&["pause", "--reason", "moving racks"]);
    cluster.ok(&["simulate", "kill", "workers.2"]);
    sleep(Duration::from_secs(2));
    let paused = cluster.status();
    assert!(
        paused["paused"]
            .as_str()
            .is_some_and(|why| why.starts_with("moving racks (")),
        "who paused it: {paused}"
    );
    let plan = cluster.ok(&["plan", FILE, "--set", "size=7"]);
    assert!(
        plan.contains("Paused: moving racks (")
            && plan.contains("Changes start after `kitc resume`"),
        "{plan}"
    );
    assert!(plan.contains("Quorum: safe (3 managers now, "), "{plan}");
    let commit = cluster.run(&[
        "apply",
        "--no-wait",
        FILE,
        "--set",
        "size=6",
        "--set",
        "machine_type=medium",
        "--yes",
    ]);
    let warned = String::from_utf8_lossy(&commit.stderr).into_owned();
    assert!(
        commit.status.success() && warned.contains("changes start after `kitc resume`"),
        "{warned}"
    );
    let apply = cluster.run(&["apply", FILE, "--unset", "machine_type", "--yes"]);
    let (out, printed) = (
        String::from_utf8_lossy(&apply.stdout),
        String::from_utf8_lossy(&apply.stderr),
    );
    assert_eq!(apply.status.code(), Some(1), "{printed}");
    assert!(
        out.contains("managers.machine.type \"medium\" -> \"small\""),
        "{out}"
    );
    assert!(
        printed.contains("committed revision")
            && printed.contains("the cluster is paused: moving racks"),
        "{printed}"
    );
    assert_eq!(
        member(&paused, "workers.2")["machines"],
        Value::from(Vec::<Value>::new()),
        "no repairs during a pause"
    );
    cluster.ok(&["resume"]);
    assert_single(&cluster.converged());

    let history = cluster.ok(&["history"]);
    let by = history
        .lines()
        .next()
        .and_then(|line| line.split("  by ").nth(1))
        .expect("who committed it");
    assert!(
        history.contains("managers.machine.type \"medium\" -> \"small\""),
        "what it changed: {history}"
    );
    assert!(
        by.contains('@')
            && history
                .lines()
                .last()
                .is_some_and(|line| line.contains("initial")),
        "{history}"
    );
    let events = cluster.ok(&["events"]);
    for order in [
        format!("{by} committed revision "),
        format!("moving racks ({by})"),
        "no longer paused".to_owned(),
    ] {
        assert!(
            events.contains(&order),
            "{order} is in the events: {events}"
        );
    }
    let moved = cluster.path("moved.kit");
    copied_with(Path::new(FILE), &moved, "172.31.16.103", "172.31.16.104");
    let moved = moved.to_str().expect("a path");
    assert_eq!(
        cluster.refused(&["apply", "--no-wait", moved, "--set", "size=6", "--yes"]),
        "KIT8007",
        "an IP never changes"
    );
    assert_eq!(
        cluster.refused(&[
            "apply",
            "--no-wait",
            FILE,
            "--expect",
            "000000000000..000000000000",
            "--yes"
        ]),
        "KIT8006",
        "the base moved"
    );
    assert_eq!(
        cluster.ok(&["history"]),
        history,
        "rejected commits are not in the history"
    );

    cluster.ok(&[
        "apply",
        "--no-wait",
        FILE,
        "--set",
        "size=6",
        "--set",
        "machine_type=medium",
        "--yes",
    ]);
    let rolled = cluster.until("a finished roll", |status| {
        status["converged"] == true && status["revision"] != grown["revision"]
    });
    assert_eq!(pairing(&rolled), pairing(&grown));
    assert_ne!(
        member(&rolled, "managers.m1")["machines"],
        member(&grown, "managers.m1")["machines"]
    );

    let digits = first
        .as_str()
        .and_then(|text| text.strip_prefix("sha256:"))
        .expect("a hash");
    assert_eq!(
        cluster.refused(&["rollback", &digits[..12]]),
        "KIT8015",
        "a rollback asks for confirmation"
    );
    let plan = cluster.ok(&["rollback", &digits[..12], "--yes"]);
    assert!(
        plan.contains("2 to delete") && plan.contains("Changed values:"),
        "{plan}"
    );
    let back = cluster.until("the first revision", |status| {
        status["converged"] == true && status["revision"] == first
    });
    assert_eq!(members(&back, "workers").count(), 1);
    assert_eq!(pairing(&back), pairing(&grown));
    // The same parameters give the same revision.
    cluster.ok(&["apply", "--no-wait", FILE, "--set", "size=5", "--yes"]);
    let again = cluster.ok(&["apply", "--no-wait", FILE, "--unset", "size", "--yes"]);
    assert!(
        again.contains(&format!("committed revision {}", &digits[..12])),
        "{again}"
    );
}

/// Returns the lines of a plan below `Parameters:`, with single spaces.
fn parameters(plan: &str) -> String {
    let lines = plan
        .lines()
        .skip_while(|line| *line != "Parameters:")
        .skip(1)
        .take_while(|line| line.starts_with("  "));
    let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n";
    lines.map(words).collect()
}

#[test]
fn revisions_keep_given_parameters_and_no_defaults() {
    let cluster = Cluster::applied();
    let committed = || {
        cluster.status()["revision"].as_str().expect("a revision")["sha256:".len()..][..12]
            .to_owned()
    };
    let first = committed();
    cluster.ok(&["apply", "--no-wait", FILE, "--set", "size=5", "--yes"]);
    let second = committed();
    let planned = cluster.ok(&[
        "apply",
        "--no-wait",
        FILE,
        "--set",
        "machine_type=medium",
        "--yes",
    ]);
    assert_eq!(
        parameters(&planned),
        format!(
            "name \"demo\" default\nsize 5 kept from revision {second}\nmachine_type \"medium\" given\n"
        )
    );
    assert!(
        !planned.contains("workers.count"),
        "one parameter changes, and no other: {planned}"
    );
    let third = committed();

    let changed = cluster.path("changed.kit");
    copied_with(Path::new(FILE), &changed, "= \"small\"", "= \"large\"");
    let text = std::fs::read_to_string(&changed)
        .expect("the copy")
        .replace("size: int = 4", "size: int = 7");
    std::fs::write(&changed, text).expect("written");
    let changed = changed.to_str().expect("a path");
    let of =
        |arguments: &[&str]| parameters(&cluster.ok(&[&["plan", changed], arguments].concat()));
    let kept = |size: &str, machine: &str| {
        format!("name \"demo\" default\nsize {size}\nmachine_type {machine}\n")
    };
    let medium = format!("\"medium\" kept from revision {third}");
    assert_eq!(
        of(&[]),
        kept(&format!("5 kept from revision {third}"), &medium)
    );
    assert_eq!(of(&["--unset", "size"]), kept("7 default", &medium));
    std::fs::write(cluster.path("all.toml"), "size = 6\n").expect("written");
    assert_eq!(
        of(&["--params", "all.toml"]),
        kept("6 given", "\"large\" default")
    );
    assert_eq!(
        cluster
            .run(&["plan", FILE, "--unset", "siez"])
            .status
            .code(),
        Some(2)
    );

    // A rollback also restores the parameters.
    cluster.ok(&["rollback", &second, "--yes"]);
    assert_eq!(
        of(&[]),
        kept(
            &format!("5 kept from revision {second}"),
            "\"large\" default"
        )
    );
    cluster.ok(&["rollback", &first, "--yes"]);
    assert_eq!(of(&[]), kept("7 default", "\"large\" default"));
}

#[test]
fn kept_parameters_that_do_not_fit_are_named() {
    let cluster = Cluster::applied();
    cluster.ok(&["apply", "--no-wait", FILE, "--set", "size=5", "--yes"]);
    let file = cluster.path("changed.kit");
    let name = file.to_str().expect("a path").to_owned();
    let declared = "size: int = 4 where it > 3";
    for (find, replace, code, way) in [
        (
            declared,
            "size: int = 7 where it > 5",
            "KIT4003",
            "or --unset size to use the file's default",
        ),
        (
            declared,
            "size: string = \"few\" where it != \"\"",
            "KIT4002",
            "add --set size=VALUE",
        ),
        (
            "param size:",
            "param machines:",
            "KIT4004",
            "add --unset size to drop the committed value",
        ),
    ] {
        let text = std::fs::read_to_string(FILE)
            .expect("the example")
            .replace("size - managers.count", "1");
        std::fs::write(&file, text.replace(find, replace)).expect("written");
        let refused = cluster.run(&["plan", &name]);
        let printed = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert_eq!(refused.status.code(), Some(1), "{printed}");
        assert!(
            printed.contains(code) && printed.contains("revision ") && printed.contains(way),
            "{printed}"
        );
        cluster.ok(&["plan", &name, "--unset", "size"]);
    }
}

#[test]
fn missing_parameter_says_that_the_cluster_does_not_answer() {
    let cluster = Cluster::applied();
    let text = std::fs::read_to_string(FILE).expect("the example");
    let text = text.replace("size: int = 4", "size: int");
    std::fs::write(cluster.path("required.kit"), text).expect("written");
    cluster.ok(&[
        "apply",
        "--no-wait",
        "required.kit",
        "--set",
        "size=5",
        "--yes",
    ]);
    cluster.ok(&[
        "simulate",
        "kill",
        "managers.m1",
        "managers.m2",
        "managers.m3",
    ]);
    // As on the computer of a colleague, which has no copy of the revision.
    for cache in ["members", "operator"] {
        let _ = std::fs::remove_dir_all(cluster.path(".kit/clusters/demo").join(cache));
    }
    let refused = cluster.run(&["plan", "required.kit"]);
    let printed = String::from_utf8_lossy(&refused.stderr);
    let message = "If you have committed a value before";
    assert!(printed.contains(message), "{printed}");
}

#[test]
fn commands_that_need_only_a_name_take_any_file() {
    let cluster = Cluster::applied();
    for (file, text) in [
        (
            "missing.kit",
            "param token: secret<string>\nparam owner: string\n",
        ),
        ("wrong.kit", "let a = 1 + \"b\"\ngroup {\n"),
    ] {
        let path = cluster.path(file);
        std::fs::write(
            &path,
            std::fs::read_to_string(FILE).expect("the example") + text,
        )
        .expect("written");
        assert!(
            !cluster.run(&["plan", file]).status.success(),
            "{file} cannot be planned"
        );
        for verb in ["status", "history", "events", "pause"] {
            let printed = cluster.run(&[verb, file]);
            assert_matches!(
                &printed.stderr[..],
                b"" | b"Cluster demo (simulated)\n",
                "{verb} {file}: {}",
                String::from_utf8_lossy(&printed.stderr)
            );
        }
        cluster.ok(&["resume"]);
        assert_eq!(
            cluster.refused(&["recover", file, "--yes"]),
            "KIT8012",
            "managers run"
        );
        assert_eq!(
            cluster.refused(&["destroy", file, "--yes", "prod"]),
            "KIT8011",
            "another name"
        );
    }
    assert!(
        cluster
            .ok(&["destroy", "wrong.kit", "--yes", "demo"])
            .contains("demo (simulated) is destroyed")
    );
}

#[test]
fn destroy_prints_its_plan_first_and_finds_no_cluster_afterwards() {
    let cluster = Cluster::applied();
    let volumes = pairing(&cluster.status());
    let volumes = Vec::from_iter(volumes.into_iter().map(|it| it.2)).join(",");
    let log = std::fs::File::create(cluster.path("log")).expect("a file");
    let mut destroy = cluster.command(&["destroy", FILE, "--yes", "demo", "--volumes", &volumes]);
    destroy.stdout(log.try_clone().expect("a copy")).stderr(log);
    assert!(destroy.status().expect("kitc starts").success());
    let printed = std::fs::read_to_string(cluster.path("log")).expect("text");
    assert!(printed.starts_with("Destroy cluster demo"), "{printed}");

    let file = std::fs::read_to_string(FILE).expect("the example");
    let file = format!("{file}param owner: string\noutput contact = owner\n");
    std::fs::write(cluster.path("owned.kit"), file).expect("a file");
    assert_eq!(
        cluster.refused(&["destroy", "owned.kit", "--yes", "demo"]),
        "KIT8001"
    );
}

#[test]
fn plan_changes_nothing_and_destroy_deletes_selection() {
    let nothing = Cluster {
        directory: tempfile::tempdir().expect("a directory"),
        controllers: Vec::new(),
    };
    assert_eq!(
        nothing.run(&["plan", FILE, "--exit-code"]).status.code(),
        Some(3)
    );
    assert!(
        std::fs::read_dir(nothing.directory.path())
            .expect("readable")
            .next()
            .is_none(),
        "a plan writes no files"
    );
    assert_eq!(nothing.refused(&["status"]), "KIT8001");

    let mut cluster = Cluster::applied();
    assert_eq!(
        cluster.run(&["plan", FILE, "--exit-code"]).status.code(),
        Some(0),
        "the plan is empty"
    );
    let cluster_state =
        std::fs::read(cluster.path(".kit/clusters/demo/cloud.json")).expect("the cloud");
    cluster.ok(&["plan", FILE, "--set", "size=9"]);
    let cloud = std::fs::read(cluster.path(".kit/clusters/demo/cloud.json")).expect("the cloud");
    assert_eq!(cluster_state.len(), cloud.len(), "a plan changes nothing");

    cluster.start_controllers();
    let volumes = pairing(&cluster.converged());
    assert_eq!(
        cluster.refused(&["destroy", FILE, "--yes", "other"]),
        "KIT8011"
    );
    let unasked = cluster.run(&["destroy", FILE]);
    let plan = String::from_utf8_lossy(&unasked.stdout).into_owned();
    assert!(
        plan.contains("delete 4 machines, 1 resource and no volumes; keep 3 volumes"),
        "{plan}"
    );
    assert!(
        String::from_utf8_lossy(&unasked.stderr).contains("KIT8015"),
        "it asks for confirmation"
    );
    assert_eq!(
        cluster.status()["destroying"],
        false,
        "nothing is deleted before the confirmation"
    );
    assert_eq!(
        cluster.refused(&["destroy", FILE, "--yes", "demo", "--volumes", "vol-none"]),
        "KIT8011"
    );
    cluster.ok(&["destroy", FILE, "--yes", "demo", "--volumes", &volumes[0].2]);
    let left = cluster.ok(&["simulate", "status"]);
    assert!(
        !left.contains(&volumes[0].2) && left.contains(&volumes[1].2),
        "only the named volume goes: {left}"
    );
    cluster.ok(&[
        "destroy",
        FILE,
        "--yes",
        "demo",
        "--volumes",
        &format!("{},{}", volumes[1].2, volumes[2].2),
    ]);
    // The name is free again, and the new cluster has new volumes.
    cluster.ok(&["apply", FILE, "--yes"]);
    let new = cluster.converged();
    assert_single(&new);
    assert_ne!(pairing(&new), volumes);
}

/// `apply` continues the work itself if the controllers of other processes stop.
#[test]
fn apply_continues_after_controllers_stop() {
    let mut cluster = Cluster::watched();
    let mut apply = cluster
        .command(&["apply", FILE, "--yes", "--set", "size=9"])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("kitc starts");
    cluster.until("the change", |status| {
        members(status, "workers").count() == 6
    });
    cluster.kill_controllers();
    let begun = Instant::now();
    let ended = loop {
        if let Some(ended) = apply.try_wait().expect("it can be asked") {
            break ended;
        }
        if begun.elapsed() > TIMEOUT {
            apply.kill().expect("it runs");
            apply.wait().expect("it ends");
            panic!("apply waits for controllers that were killed");
        }
        sleep(Duration::from_millis(100));
    };
    assert!(ended.success(), "{ended}");
    assert_single(&cluster.converged());
}

#[test]
fn watch_repairs_after_convergence() {
    let mut cluster = Cluster::applied();
    let mut watch = cluster.command(&["apply", FILE, "--yes", "--watch"]);
    let mut watch = watch
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("kitc starts");
    // Stays open until the end of the test, because a broken pipe ends `kitc`.
    let mut printed = BufReader::new(watch.stdout.take().expect("piped")).lines();
    assert!(
        printed
            .by_ref()
            .map_while(Result::ok)
            .any(|line| line.contains("is up to date (revision")),
        "it is healthy"
    );
    cluster.controllers.push(("all".to_owned(), watch));
    let before = cluster.converged();
    cluster.ok(&["simulate", "kill", "leader"]);
    let after = cluster.until("healing", |status| {
        status["converged"] == true && status["members"] != before["members"]
    });
    assert_eq!(pairing(&after), pairing(&before));
}

#[test]
fn apply_after_destroy_reuses_volumes() {
    let mut cluster = Cluster::watched();
    let before = cluster.converged();
    let volumes: Vec<String> = pairing(&before)
        .into_iter()
        .map(|(_, _, volume)| volume)
        .collect();
    cluster.ok(&["destroy", FILE, "--yes", "demo"]);
    let status = cluster.run(&["status"]);
    let printed = String::from_utf8_lossy(&status.stdout).into_owned();
    assert_eq!(status.status.code(), Some(3), "{printed}");
    assert!(
        printed.contains("Cluster demo (simulated)   Destroyed")
            && volumes.iter().all(|id| printed.contains(id)),
        "{printed}"
    );
    assert_eq!(
        cluster.status()["needs_recovery"],
        false,
        "a destroyed cluster needs no recovery"
    );
    for command in [
        &["recover", FILE, "--yes"][..],
        &["recover", FILE],
        &["history"],
        &["history", FILE],
        &["rollback", "--yes"],
        &["pause"],
    ] {
        assert_eq!(cluster.refused(command), "KIT8020", "{command:?}");
    }
    let begun = Instant::now();
    for (member, controller) in &mut cluster.controllers {
        while controller.try_wait().expect("known").is_none() {
            assert!(
                begun.elapsed() < TIMEOUT,
                "the controller of {member} still runs"
            );
            sleep(Duration::from_millis(100));
        }
    }
    cluster.controllers.clear();
    let planned = cluster.ok(&["plan", FILE]);
    assert!(
        planned.contains("it was destroyed and starts again on its volumes"),
        "{planned}"
    );
    // Twice, to test that the machines and the network of the previous start are deleted too.
    for size in ["4", "6"] {
        cluster.ok(&["apply", FILE, "--yes", "--set", &format!("size={size}")]);
        let after = cluster.status();
        assert_eq!(
            (&after["converged"], &after["destroying"]),
            (&Value::from(true), &Value::from(false))
        );
        assert_eq!(pairing(&after), pairing(&before));
        assert_eq!(node_ids(&after), node_ids(&before), "the Swarm is the same");
        assert_single(&after);
        cluster.ok(&["destroy", FILE, "--yes", "demo"]);
    }
    let all = volumes.join(",");
    let gone = cluster.ok(&["destroy", FILE, "--yes", "demo", "--volumes", &all]);
    assert!(gone.contains("3 volumes deleted, 0 kept"), "{gone}");
    assert_eq!(
        cluster.refused(&["destroy", FILE, "--yes", "demo"]),
        "KIT8001",
        "there is nothing left"
    );
}

/// A cluster whose number of managers is a parameter.
const RESIZABLE: &str = r#"use std/sim
use std/swarm

param managers_count: 1 | 3 | 5 = 3

cluster { name = "demo", provider = sim.Provider { region = "sim-1" }, leader = managers }

resource net = sim.Network { cidr = 172.31.0.0/16, subnet = 172.31.16.0/20 }

let node = sim.Machine { image = "debian-13", type = "small", network = net }

group managers: swarm.Manager {
  machine = node

  for n in 1..=managers_count {
    member "m${n}" { ip = net.subnet.host(100 + n), volume = { size = 20GiB } }
  }
}

group workers: swarm.Worker { machine = node, count = 2 }
"#;

/// Applies [`RESIZABLE`] with `--watch`, in one process for the controllers of all managers.
fn watch_resizable() -> Cluster {
    let mut cluster = Cluster {
        directory: tempfile::tempdir().expect("a directory"),
        controllers: Vec::new(),
    };
    std::fs::write(cluster.path("resizable.kit"), RESIZABLE).expect("written");
    let mut watch =
        cluster.command(&["apply", "resizable.kit", "--yes", "--watch", "--pace", "20"]);
    let watch = watch
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("kitc starts");
    cluster.controllers.push(("all".to_owned(), watch));
    let begun = Instant::now();
    while !cluster.run(&["status"]).stdout.starts_with(b"Cluster demo") {
        assert!(begun.elapsed() < TIMEOUT, "the cluster is not created");
        sleep(Duration::from_millis(50));
    }
    cluster
}

/// True if the cluster is up to date with this number of managers.
fn is_sized(status: &Value, managers: usize) -> bool {
    status["converged"] == true && members(status, "managers").count() == managers
}

#[test]
fn shrink_then_grow_rejoins_managers() {
    let cluster = watch_resizable();
    let commit = |managers: &str| {
        cluster.ok(&[
            "apply",
            "--no-wait",
            "resizable.kit",
            "--yes",
            "--set",
            &format!("managers_count={managers}"),
        ]);
    };
    let before = cluster.until("three managers", |status| is_sized(status, 3));
    commit("1");
    cluster.until("one manager", |status| is_sized(status, 1));
    cluster.ok(&["rollback", "--yes"]);
    // Workers are repaired while managers join.
    cluster.ok(&["simulate", "kill", "workers.1"]);
    let after = cluster.until("three managers again", |status| is_sized(status, 3));
    assert_eq!(
        pairing(&after),
        pairing(&before),
        "IP and volume never change"
    );
    assert_eq!(node_ids(&after)[0], node_ids(&before)[0]);
    commit("1");
    cluster.until("one manager again", |status| is_sized(status, 1));
    commit("5");
    let after = cluster.until("five managers", |status| is_sized(status, 5));
    assert_eq!(pairing(&after)[..3], pairing(&before)[..]);
    assert_single(&after);
}

#[test]
fn watch_survives_machine_loss_and_commit() {
    let mut cluster = watch_resizable();
    cluster.until("the machine of the second manager", |status| {
        let machines = |member: &Value| member["machines"].as_array().map_or(0, Vec::len);
        let members = status["members"]
            .as_array()
            .map(Vec::as_slice)
            .unwrap_or_default();
        members
            .iter()
            .any(|member| member["address"] == "managers.m2" && machines(member) > 0)
    });
    cluster.ok(&["simulate", "kill", "managers.m1"]);
    cluster.until("a leader", |status| status["leader"].is_string());
    cluster.ok(&[
        "apply",
        "--no-wait",
        "resizable.kit",
        "--yes",
        "--set",
        "managers_count=5",
    ]);
    assert_single(&cluster.until("five managers", |status| is_sized(status, 5)));
    let (_, watch) = &mut cluster.controllers[0];
    assert!(
        watch.try_wait().expect("known").is_none(),
        "the watch still runs"
    );
}

#[test]
fn destroy_lists_unused_volumes_and_needs_full_list() {
    let cluster = Cluster::applied();
    let status = cluster.status();
    let volumes = pairing(&status);
    let (directory, providers) = (
        &cluster.path(".kit/clusters"),
        &Registry {
            providers: &[],
            left_out: &[],
        },
    );
    let cloud = Clusters {
        directory,
        providers,
        open: &Default::default(),
    }
    .find_simulated(None)
    .expect("the cloud");
    let call = Call {
        id: CallId(1),
        address: "managers.m1".into(),
        authority: Authority::Operator,
        not_after: BootInstant::MAX,
        action: Action::RetireVolume {
            volume: volumes[0].2.as_str().into(),
        },
    };
    let event_loop = tokio::runtime::Runtime::new().expect("an event loop");
    let uid = status["uid"].as_str().expect("claimed").into();
    let outcome = event_loop.block_on(async {
        cloud
            .operator()
            .provider()
            .send(&uid, &call, &|| Ok(()))
            .await
    });
    assert_eq!(outcome, Outcome::Done);

    cloud
        .inject("managers.m1", |_| CloudFault::PartialListings(u32::MAX))
        .expect("fault injected");
    assert_eq!(
        cluster.refused(&["destroy", FILE, "--yes", "demo"]),
        "KIT8022"
    );
    assert_eq!(cluster.status()["destroying"], false, "nothing is deleted");
    cloud
        .inject("managers.m1", |_| CloudFault::PartialListings(0))
        .expect("fault removed");

    let planned = String::from_utf8_lossy(&cluster.run(&["destroy", FILE]).stdout).into_owned();
    assert!(
        planned.contains(&format!("volume {} (no longer used) is kept", volumes[0].2)),
        "{planned}"
    );
    let kept = cluster.ok(&["destroy", FILE, "--yes", "demo"]);
    assert!(
        kept.contains("no volumes deleted, 3 kept") && kept.contains(&volumes[0].2),
        "{kept}"
    );
    let all = volumes
        .iter()
        .map(|(_, _, volume)| volume.as_str())
        .collect::<Vec<_>>()
        .join(",");
    cluster.ok(&["destroy", FILE, "--yes", "demo", "--volumes", &all]);
    assert!(
        cluster.refused(&["destroy", FILE, "--yes", "demo"]) == "KIT8001",
        "the name is free"
    );
}

#[test]
fn status_reports_elections_and_a_missing_controller() {
    let mut cluster = Cluster::applied();
    let alone = cluster.status();
    assert_eq!(alone["converged"], true);
    assert!(
        alone["controller_down"]
            .as_str()
            .is_some_and(|why| why.starts_with("not running since ")),
        "{alone:#}"
    );
    assert_eq!(
        cluster.run(&["status"]).status.code(),
        Some(3),
        "without a controller there are no repairs"
    );
    cluster.ok(&["pause", FILE]);
    assert!(String::from_utf8_lossy(&cluster.run(&["status"]).stdout).contains("no reason given"));
    let resumed = cluster.run(&["resume"]);
    assert!(
        resumed.status.success()
            && String::from_utf8_lossy(&resumed.stderr).contains("controller not running")
    );
    // Without a controller the state after the election stays as it is.
    let leader = cluster.leader();
    cluster.ok(&["simulate", "kill", "leader"]);
    let election = cluster.status();
    assert!(
        election["unreachable"].is_string(),
        "the election takes longer than a status request: {election:#}"
    );
    for member in election["members"].as_array().expect("a list") {
        let lost = member["address"] == leader.as_str();
        assert_eq!(
            member["state"],
            if lost { "not-ready" } else { "unknown" },
            "{member:#}"
        );
        assert!(
            !member["drift"].to_string().contains("not joined"),
            "{member:#}"
        );
    }
    // The new leader has no heartbeats of the other nodes yet.
    let elected = cluster.until("another leader", |status| status["leader"].is_string());
    for member in elected["members"].as_array().expect("a list") {
        let known = member["state"] == "ready" || member["state"] == "unknown";
        assert!(known || member["address"] == leader.as_str(), "{member:#}");
    }
    // With heartbeats, the status contains the quorum.
    let judged = cluster.until("a count of voters", |status| status["quorum"].is_object());
    assert_eq!(
        judged["quorum"],
        serde_json::json!({ "voters": 3, "healthy": 2, "needed": 2 })
    );
    let printed = cluster.run(&["status"]).stdout;
    let quorum = "Quorum 2/3, tolerates 0 failures";
    assert!(
        String::from_utf8_lossy(&printed).contains(quorum),
        "{}",
        String::from_utf8_lossy(&printed)
    );
    cluster.start_controllers();
    cluster.converged();
    let watched = cluster.until("a running controller", |status| {
        status["controller_down"].is_null()
    });
    assert_eq!(watched["converged"], true);
    assert_eq!(cluster.run(&["status"]).status.code(), Some(0));
}

#[test]
fn typos_change_nothing() {
    let cluster = Cluster::applied();
    let error_of = |arguments: &[&str]| {
        let output = cluster.run(arguments);
        assert_eq!(output.status.code(), Some(1), "{arguments:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    for typo in ["manager.m1", "leadr", "managers"] {
        let error = error_of(&["simulate", "kill", "managers.m1", typo]);
        assert!(
            error.contains(&format!("has no machine {typo}\n")),
            "{error}"
        );
    }
    assert!(error_of(&["resume", "missing.kit"]).contains("missing.kit"));
    assert!(error_of(&["rollback", "missing.kit"]).contains("KIT8016"));
    assert!(
        error_of(&["apply", FILE, "--pace", "5"]).contains("KIT8019"),
        "the error comes before the confirmation"
    );
    assert_eq!(cluster.status()["converged"], true, "no machine was killed");
    cluster.ok(&["simulate", "kill", "workers.1"]);
    let begun = Instant::now();
    // The machine shuts down first.
    while !cluster
        .ok(&["simulate", "status"])
        .contains("1 terminated machines (shown with --all)")
    {
        assert!(
            begun.elapsed() < TIMEOUT,
            "terminated machines are listed only with --all"
        );
        sleep(Duration::from_millis(100));
    }
    assert!(
        !cluster
            .ok(&["simulate", "status", "--all"])
            .contains("--all")
    );
}

#[test]
fn interrupted_wait_does_not_advise_a_second_replacement() {
    let cluster = Cluster::applied();
    let mut command = cluster.command(&["replace", "workers.1", "--yes", "--wait"]);
    let mut child = command
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("kitc starts");
    let stderr = BufReader::new(child.stderr.take().expect("a pipe"));
    let mut lines = stderr.lines().map_while(Result::ok);
    assert!(lines.any(|line| line.contains("machines up to date")));
    let process = rustix::process::Pid::from_child(&child);
    rustix::process::kill_process(process, rustix::process::Signal::INT).expect("it runs");
    let error = Vec::from_iter(lines).join("\n");
    child.wait().expect("it ends");
    assert!(error.contains("do not repeat the command"), "{error}");
}

#[test]
fn plan_does_not_keep_a_volume_whose_replacement_is_approved() {
    let cluster = Cluster::applied();
    cluster.ok(&["pause"]);
    cluster.ok(&["simulate", "kill", "managers.m2"]);
    let plan = || cluster.ok(&["plan", FILE]);
    assert!(plan().contains("keeps volume"), "{}", plan());
    cluster.ok(&["replace", "managers.m2", "--new-volume", "--yes"]);
    assert!(plan().contains("retires volume"), "{}", plan());
}

/// A lost volume is replaced only after the operator's confirmation, and an existing one is kept
/// despite it.
#[test]
fn lost_volume_needs_confirmation() {
    let mut cluster = Cluster {
        directory: tempfile::tempdir().expect("a directory"),
        controllers: Vec::new(),
    };
    let text = std::fs::read_to_string(FILE).expect("the example");
    let text = text.replace("use std/swarm\n", "use std/stateful\nuse std/swarm\n");
    let store = "\ngroup store: stateful.Member {\n  machine = node\n  data = \"/var/lib/store\"\n  run = sh\"\"\"sleep 1d\"\"\"\n  \
                 health = sh\"\"\"true\"\"\"\n  join = sh\"\"\"true\"\"\"\n  \
                 for n in 1..=3 { member \"s${n}\" { ip = net.subnet.host(200 + n), volume = { size = 20GiB } } }\n}\n";
    std::fs::write(cluster.path("store.kit"), text + store).expect("a file");
    cluster.ok(&["apply", "store.kit", "--yes", "--pace", "20"]);
    cluster.start_watch("store.kit");
    let before = cluster.converged();
    let volume = |status: &Value, address: &str| member(status, address)["volume"]["id"].clone();

    cluster.ok(&["simulate", "lose-volume", "store.s1"]);
    cluster.until("question", |status| {
        member(status, "store.s1")["conditions"]
            .to_string()
            .contains("KIT7020")
    });
    assert_eq!(
        cluster.run(&["status"]).status.code(),
        Some(3),
        "an action is required"
    );
    cluster.ok(&["replace", "store.s1", "--new-volume", "--yes"]);
    let renewed = cluster.until("new volume", |status| {
        status["converged"] == true && volume(status, "store.s1").is_string()
    });
    assert_ne!(volume(&renewed, "store.s1"), volume(&before, "store.s1"));

    cluster.ok(&["replace", "store.s2", "--new-volume", "--yes"]);
    // Longer than the leader's controller waits between reconciliations.
    sleep(Duration::from_secs(3));
    cluster.ok(&["simulate", "kill", "store.s2"]);
    let machines = |status: &Value| member(status, "store.s2")["machines"].clone();
    let healed = cluster.until("repair", |status| {
        status["converged"] == true && machines(status) != machines(&before)
    });
    assert_eq!(volume(&healed, "store.s2"), volume(&before, "store.s2"));
}

#[test]
fn volume_is_restored_from_a_snapshot_or_a_retired_volume() {
    let mut cluster = Cluster {
        directory: tempfile::tempdir().expect("a directory"),
        controllers: Vec::new(),
    };
    let text = std::fs::read_to_string(FILE).expect("the example");
    let database = "\ngroup db: swarm.Worker {\n  machine = node\n  member a { ip = 172.31.16.50, volume = { size = 20GiB, snapshots = { every = 2s } } }\n}\n";
    std::fs::write(cluster.path("db.kit"), text + database).expect("a file");
    cluster.ok(&["apply", "db.kit", "--yes", "--pace", "20"]);
    cluster.start_watch("db.kit");
    let before = cluster.converged();
    let volume = |status: &Value| member(status, "db.a")["volume"]["id"].clone();
    let begun = Instant::now();
    while !cluster
        .run(&["replace", "db.a", "--snapshots"])
        .status
        .success()
    {
        assert!(begun.elapsed() < TIMEOUT, "no snapshot is taken");
        sleep(Duration::from_millis(100));
    }

    assert_eq!(
        cluster.refused(&["replace", "db.b", "--snapshots"]),
        "KIT8014"
    );
    assert_eq!(
        cluster.refused(&["replace", "managers.m1", "--snapshot"]),
        "KIT8007",
        "it has no snapshots"
    );
    assert_eq!(
        cluster.refused(&["replace", "db.a", "--snapshot=snap-1", "--yes"]),
        "KIT8007"
    );
    assert_eq!(
        cluster.refused(&["replace", "db.a", "--snapshot"]),
        "KIT8015",
        "it needs a confirmation"
    );
    cluster.ok(&["replace", "db.a", "--snapshot", "--yes"]);
    let is_new = |before: Value| {
        move |status: &Value| {
            status["converged"] == true && volume(status).is_string() && volume(status) != before
        }
    };
    let restored = cluster.until("restored volume", is_new(volume(&before)));

    cluster.ok(&["simulate", "lose-volume", "db.a"]);
    cluster.until("question", |status| {
        member(status, "db.a")["conditions"]
            .to_string()
            .contains("KIT7020")
    });
    cluster.ok(&["replace", "db.a", "--snapshot", "--yes"]);
    cluster.until("restored volume", is_new(volume(&restored)));

    let first = volume(&before).as_str().expect("an ID").to_owned();
    assert!(
        cluster
            .ok(&["replace", "db.a", "--snapshots"])
            .contains(&format!("{first}  retired volume"))
    );
    assert_eq!(
        cluster.refused(&["replace", "db.a", "--volume", "vol-1", "--yes"]),
        "KIT8007"
    );
    cluster.ok(&["replace", "db.a", "--volume", &first, "--yes"]);
    cluster.until("first volume", |status| {
        status["converged"] == true && volume(status) == first
    });

    // Without a confirmation, it only shows its plan.
    let plan = String::from_utf8_lossy(&cluster.run(&["destroy", "db.kit"]).stdout).into_owned();
    let snapshots = plan
        .split_once("These snapshots stay")
        .map_or("", |(_, snapshots)| snapshots);
    assert!(
        snapshots.contains("db.a") && snapshots.contains("snap-"),
        "{plan}"
    );
}

#[test]
fn machine_is_replaced_on_request() {
    let cluster = Cluster::watched();
    let before = cluster.converged();
    let machines = |status: &Value, address: &str| member(status, address)["machines"].clone();
    for address in ["workers.1", "managers.m2"] {
        cluster.ok(&["replace", address, "--yes"]);
        let after = cluster.until("new machine", |status| {
            status["converged"] == true && machines(status, address) != machines(&before, address)
        });
        assert_eq!(pairing(&after), pairing(&before));
    }
    assert_eq!(cluster.refused(&["replace", "workers.99"]), "KIT8014");
}

#[test]
fn hook_scales_workers_and_apply_keeps_them() {
    let cluster = Cluster::watched();
    let wanted = cluster.path("wanted");
    let range = format!(
        "1..=4\n  autoscale = {{ command = sh\"\"\"cat {}\"\"\", interval = 1s, cooldown = 0s }}",
        wanted.display()
    );
    copied_with(
        Path::new(FILE),
        &cluster.path("range.kit"),
        "size - managers.count",
        &range,
    );
    cluster.ok(&["apply", "--no-wait", "range.kit", "--yes"]);
    let failed = cluster.until("the hook's error", |status| {
        status["conditions"][0]["code"] == "KIT7062"
    });
    assert_eq!(members(&failed, "workers").count(), 1);
    let scale_to = |answer: &str, count: usize| {
        std::fs::write(&wanted, answer).expect("written");
        let has_count = |status: &Value| {
            status["converged"] == true && members(status, "workers").count() == count
        };
        assert_single(&cluster.until("the new count", has_count));
    };
    scale_to("2.5", 3);
    // Without an answer, only the cluster state has the count.
    std::fs::remove_file(&wanted).expect("removed");
    copied_with(
        &cluster.path("range.kit"),
        &cluster.path("wider.kit"),
        "1..=4",
        "0..=9",
    );
    assert!(!cluster.ok(&["plan", "range.kit"]).contains("workers.3"));
    cluster.ok(&["apply", "wider.kit", "--yes"]);
    cluster.ok(&["rollback", "--yes"]);
    assert_eq!(members(&cluster.converged(), "workers").count(), 3);
    scale_to("0", 1);
    let events = cluster.ok(&["events"]);
    for change in ["1 to 3", "3 to 2", "2 to 1"] {
        assert!(
            events.contains(&format!("workers: count changed from {change}")),
            "{events}"
        );
    }
}

#[test]
fn hook_is_shown_and_does_not_run_without_permission() {
    let mut cluster = Cluster {
        directory: tempfile::tempdir().expect("a directory"),
        controllers: Vec::new(),
    };
    let command = format!("touch {}", cluster.path("marker").display());
    let range = format!("1..=4\n  autoscale = {{ command = sh\"\"\"{command}\"\"\" }}");
    copied_with(
        Path::new(FILE),
        &cluster.path("range.kit"),
        "size - managers.count",
        &range,
    );
    let applied = cluster.run(&["apply", "range.kit", "--yes", "--pace", "20"]);
    let errors = String::from_utf8_lossy(&applied.stderr);
    assert!(
        applied.status.success()
            && errors.contains(&format!("--run-hooks, on this computer: {command}")),
        "{errors}"
    );
    let mut watch = cluster.command(&["apply", "range.kit", "--watch", "--yes"]);
    let watch = watch.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    cluster
        .controllers
        .push(("all".to_owned(), watch.expect("kitc starts")));
    cluster.until("refusal of the hook", |status| {
        status["conditions"].to_string().contains("add --run-hooks")
    });
    assert!(!cluster.path("marker").exists());
}

#[test]
fn drain_is_an_order_that_a_pause_refuses() {
    let cluster = Cluster::watched();
    cluster.converged();
    cluster.ok(&["drain", "managers.m2", "--yes"]);
    let events = cluster.run(&["events"]).stdout;
    assert!(String::from_utf8_lossy(&events).contains("an operator has ordered it"));
    cluster.ok(&["pause"]);
    assert_eq!(cluster.refused(&["drain", "workers.1", "--yes"]), "KIT8007");
    cluster.ok(&["drain", "managers.m2", "--undo"]);
}

#[test]
fn drain_leaves_one_node_for_the_tasks() {
    let cluster = Cluster::watched();
    let status = cluster.converged();
    let addresses = status["members"]
        .as_array()
        .expect("members")
        .iter()
        .filter_map(|it| it["address"].as_str());
    for address in addresses.filter(|address| *address != "workers.1") {
        cluster.ok(&["drain", address, "--yes"]);
    }
    assert_eq!(cluster.refused(&["drain", "workers.1"]), "KIT8007");
    copied_with(
        Path::new(FILE),
        &cluster.path("none.kit"),
        "size - managers.count",
        "size - size",
    );
    let plan = cluster.run(&["plan", "none.kit"]);
    assert!(
        String::from_utf8_lossy(&[plan.stdout, plan.stderr].concat())
            .contains("no service can run")
    );
    cluster.ok(&["drain", "managers.m2", "--undo"]);
    cluster.ok(&["drain", "workers.1", "--yes"]);
    assert_eq!(
        member(&cluster.converged(), "workers.1")["nodes"][0]["availability"],
        "drain"
    );
    assert_eq!(cluster.refused(&["drain", "workers.99"]), "KIT8014");
}

#[test]
fn json_log_has_events_and_requests() {
    let cluster = Cluster {
        directory: tempfile::tempdir().expect("a directory"),
        controllers: Vec::new(),
    };
    let mut apply = cluster.command(&["apply", FILE, "--yes", "--pace", "20"]);
    apply.env("KIT_LOG", "debug").env("KIT_LOG_FORMAT", "json");
    let output = apply.output().expect("kitc starts");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}");
    // The other lines are the progress of the command.
    let log: Vec<Value> = text
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok())
        .collect();
    let request = log
        .iter()
        .find(|event| event["span"]["name"] == "request" && event["outcome"] == "done");
    let request = request.unwrap_or_else(|| panic!("no request: {text}"));
    assert!(
        request["span"]["method"].is_string() && request["span"]["address"].is_string(),
        "{request}"
    );
    assert!(
        request["duration_ms"].is_u64() && request["timestamp"].is_string(),
        "{request}"
    );
    let event = log
        .iter()
        .find(|event| event["kind"] == "step")
        .unwrap_or_else(|| panic!("no step: {text}"));
    assert!(
        event["member"].is_string() && event["message"].is_string(),
        "{event}"
    );
}

/// Returns the error output of a command that must fail, on one line.
fn error_of(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = cluster.run(arguments);
    let printed = String::from_utf8_lossy(&output.stderr)
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    assert_eq!(
        output.status.code(),
        Some(1),
        "kitc {}: {printed}",
        arguments.join(" ")
    );
    printed
}

#[test]
fn changes_that_cannot_work_are_refused_with_advice() {
    let cluster = Cluster::applied();
    let text = std::fs::read_to_string(FILE).expect("the example");
    let with_network = text
        .replace("resource net ", "resource vpc ")
        .replace("= net\n", "= vpc\n");
    let with_managers = text
        .replace("group managers", "group bosses")
        .replace("= managers", "= bosses");
    let with_role =
        "use std/plain\n".to_owned() + &text[..text.find("group workers").expect("workers")];
    let cases = [
        (
            with_network,
            "in the network vpc, but the cluster runs in the network net",
            "the `moved` lines",
        ),
        (
            with_managers.replace("managers.count", "bosses.count"),
            "the group that leads is",
            "the `moved` lines",
        ),
        (
            with_role + "group workers: plain.Node { machine = node, count = 1 }",
            "the role of workers",
            "add a group",
        ),
    ];
    for (file, reason, advice) in cases {
        std::fs::write(cluster.path("changed.kit"), file).expect("written");
        let plan = cluster.run(&["plan", "changed.kit"]);
        assert!(
            String::from_utf8_lossy(&plan.stdout).contains(advice) && !plan.status.success(),
            "{plan:?}"
        );
        for options in [&["--yes"][..], &["--yes", "--no-wait"]] {
            let error = error_of(&cluster, &[&["apply", "changed.kit"], options].concat());
            assert!(
                error.contains("KIT8007") && error.contains(reason) && error.contains(advice),
                "{error}"
            );
        }
    }
}

#[test]
fn damaged_revision_is_reported_and_stored_again() {
    let cluster = Cluster::applied();
    let cloud = cluster.path(".kit/clusters/demo/cloud.json");
    copied_with(&cloud, &cloud, r#"\"version\":1,"#, r#"\"version\":1"#);
    for cache in ["operator", "members"] {
        std::fs::remove_dir_all(cluster.path(".kit/clusters/demo").join(cache)).expect("a cache");
    }
    let error = error_of(&cluster, &["plan", FILE, "--set", "size=5"]);
    assert!(
        error.contains("KIT8017") && error.contains("is damaged"),
        "{error}"
    );
    cluster.ok(&["apply", FILE, "--yes"]);
    cluster.ok(&["plan", FILE, "--set", "size=5"]);
}

#[test]
fn recover_ends_if_docker_fails_on_most_managers() {
    let cluster = Cluster::applied();
    assert_eq!(
        cluster.refused(&["recover"]),
        "KIT8012",
        "no prompt for a cluster that needs no recovery"
    );
    cluster.ok(&["simulate", "fail-docker", "managers.m1", "managers.m2"]);
    cluster.until("loss of the quorum", |status| {
        status["unreachable"].is_string()
    });
    let error = error_of(&cluster, &["recover", "--yes"]);
    assert!(
        error.contains("Docker on managers.m2 does not answer"),
        "{error}"
    );
    assert!(
        error.contains("`kitc simulate start-docker managers.m1 managers.m2`"),
        "{error}"
    );
}

#[test]
fn change_that_an_older_controller_cannot_read_is_refused() {
    let cluster = Cluster::applied();
    let pretend_format_of = |member: &str, format: u32| {
        // Only the leader is certain to have written a status.
        let of_leader = std::fs::read_to_string(
            cluster.path(".kit/clusters/demo/members/managers.m1/status.json"),
        );
        let text = of_leader.expect("a status").replace("managers.m1", member);
        let mut status: Value = serde_json::from_str(&text).expect("JSON");
        (status["state_format"], status["process"]) = (format.into(), std::process::id().into());
        let directory = cluster.path(".kit/clusters/demo/members").join(member);
        std::fs::create_dir_all(&directory).expect("a directory");
        std::fs::write(directory.join("status.json"), status.to_string()).expect("written");
    };
    pretend_format_of("managers.m2", kit_model::STATE_FORMAT - 1);
    let commit = ["apply", "--no-wait", FILE, "--set", "size=5", "--yes"];
    for change in [
        &commit[..],
        &["replace", "workers.1", "--yes"],
        &["drain", "workers.1", "--yes"],
    ] {
        let error = error_of(&cluster, change);
        assert!(
            error.contains("the kitc on managers.m2 is too old"),
            "{error}"
        );
    }
    cluster.ok(&["pause"]);
    cluster.ok(&["resume"]);

    pretend_format_of("managers.m2", kit_model::STATE_FORMAT);
    cluster.ok(&commit);
}

#[test]
fn every_command_with_json_output_prints_only_json() {
    let cluster = Cluster::applied();
    let wrong = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/fix.in/wrong.kit");
    std::fs::copy(wrong, cluster.path("wrong.kit")).expect("copied");
    let text = std::fs::read_to_string(FILE).expect("the example");
    std::fs::write(
        cluster.path("tested.kit"),
        text + "test \"size\" { require size > 3 else \"small\" }\n",
    )
    .expect("written");
    let commands: &[&[&str]] = &[
        &["apply", "tested.kit", "--yes"],
        &["apply", FILE, "--yes", "--no-wait"],
        &["backup", "--list"],
        &["boot", "missing.json"],
        &["check", "wrong.kit"],
        &["diff", FILE, "tested.kit"],
        &["events"],
        &["history"],
        &["metadata", "cat", "sim/region"],
        &["metadata", "ls"],
        &["metadata", "tree", "sim"],
        &["plan", FILE, "--set", "size=5"],
        &["simulate", FILE],
        &["simulate", FILE, "--runs", "2"],
        &["status"],
        &["test", "tested.kit"],
    ];
    for command in commands {
        let output = cluster.run(&[command, &["--format", "json"][..]].concat());
        let values: Result<Vec<Value>, _> = serde_json::Deserializer::from_slice(&output.stdout)
            .into_iter()
            .collect();
        // Only a real machine can boot, or read a repository: the drill `data-backups` reads that JSON.
        assert!(
            values
                .is_ok_and(|values| !values.is_empty() || ["boot", "backup"].contains(&command[0])),
            "{command:?}: {output:?}"
        );
    }
    for command in commands_with_json(&cluster, &[]) {
        assert!(
            commands
                .iter()
                .any(|tested| tested.join(" ").starts_with(&command)),
            "no test of `kitc {command}`"
        );
    }
}

/// Returns `command` and its subcommands, if their help offers `--format json`.
fn commands_with_json(cluster: &Cluster, command: &[&str]) -> Vec<String> {
    let help = cluster.ok(&[command, &["--help"]].concat());
    let mut found = Vec::from_iter(help.contains("Output format").then(|| command.join(" ")));
    let listed = help
        .lines()
        .filter_map(|line| line.strip_prefix("  ")?.split_once("  "))
        .map(|(name, _)| name);
    for name in listed.filter(|name| {
        !name.is_empty() && name.bytes().all(|it| it.is_ascii_lowercase() || it == b'-')
    }) {
        if !name.starts_with('-') && name != "help" && help.contains("<COMMAND>") {
            found.extend(commands_with_json(cluster, &[command, &[name]].concat()));
        }
    }
    assert!(!command.is_empty() || found.len() >= 9, "{found:?}");
    found
}

#[test]
fn history_returns_the_committed_file_and_its_modules() {
    let cluster = Cluster::applied();
    let example = std::fs::read_to_string(FILE).expect("the example");
    assert_eq!(cluster.ok(&["history", "--source"]), example);

    let module = "# Shared by all clusters.\nlet rack = 7\n";
    let imports = "\nuse \"./parts/site.kit\"\nuse std/";
    let file = example.replacen("\nuse std/", imports, 1) + "output rack = site.rack\n";
    std::fs::create_dir_all(cluster.path("prod/parts")).expect("a directory");
    std::fs::write(cluster.path("prod/parts/site.kit"), module).expect("written");
    std::fs::write(cluster.path("prod/shop.kit"), &file).expect("written");
    cluster.ok(&["apply", "--no-wait", "prod/shop.kit", "--yes"]);
    assert_eq!(cluster.ok(&["history", "--source"]), file);
    assert_eq!(cluster.ok(&["history", "--source=parts/site.kit"]), module);
    assert!(
        !cluster
            .run(&["history", "--source=net.kit"])
            .status
            .success()
    );

    cluster.ok(&["rollback", "--yes"]);
    assert_eq!(cluster.ok(&["history", "--source"]), example);
}

#[test]
fn moved_cluster_keeps_its_machines_and_repairs_them_under_the_new_addresses() {
    let cluster = Cluster::watched();
    let machines = |status: &Value| {
        let members = status["members"].as_array().expect("members").iter();
        let mut ids = Vec::from_iter(members.map(|it| it["machines"][0]["id"].to_string()));
        ids.sort();
        ids
    };
    let before = cluster.converged();
    let text = std::fs::read_to_string(FILE).expect("the example");
    let renamed = text.replace("managers", "control").replace("m1", "first");
    let write = |text: &str| std::fs::write(cluster.path("new.kit"), text).expect("a file");
    write(&renamed);
    let plan = String::from_utf8(cluster.run(&["plan", "new.kit"]).stdout).expect("text");
    let lines = "  moved managers -> control\n  moved managers.m1 -> control.first\n";
    assert!(plan.contains(lines), "{plan}");

    write(&format!("{renamed}{lines}"));
    cluster.ok(&["apply", "--no-wait", "new.kit", "--yes"]);
    let after = cluster.converged();
    assert_eq!(machines(&after), machines(&before));
    assert_eq!(members(&after, "control").count(), 3);
    write(&renamed);
    assert_eq!(
        cluster.refused(&["apply", "--no-wait", "new.kit", "--yes"]),
        "KIT8007"
    );

    cluster.ok(&["simulate", "kill", "control.first"]);
    cluster.until("a new machine", |status| {
        status["converged"] == true && machines(status) != machines(&before)
    });
    assert!(cluster.ok(&["events"]).contains("control.first"));
    cluster.ok(&["pause", "control.first"]);
    cluster.ok(&["resume", "control.first"]);
    cluster.ok(&["rollback", "--yes"]);
    assert_eq!(pairing(&cluster.converged()), pairing(&before));
}
