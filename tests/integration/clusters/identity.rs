//! Commands reach the cluster that they name, and only its managers.

use std::fs;

use super::{Cluster, FILE};

impl Cluster {
    /// Returns both output streams of a command, which may fail.
    fn printed(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }
}

#[test]
fn worker_is_never_asked_as_a_manager() {
    let cluster = Cluster::applied();
    let example = fs::read_to_string(FILE).expect("the example");
    let group = "group data: swarm.Worker {
        machine = node
        member w1 { ip = 172.31.16.121, volume = { size = 20GiB } }
    }";
    fs::write(cluster.path("own.kit"), format!("{example}{group}")).expect("a file");
    let swapped = example.replace("swarm.Manager", "swarm.Worker")
        + &group.replace("swarm.Worker", "swarm.Manager");
    fs::write(cluster.path("swapped.kit"), swapped).expect("a file");
    cluster.ok(&["apply", "own.kit", "--yes"]);
    assert!(
        cluster
            .printed(&["plan", "swapped.kit"])
            .contains("Refused")
    );

    cluster.ok(&["simulate", "kill", "managers.m1"]);
    cluster.ok(&["simulate", "kill", "managers.m2"]);
    // The error names each member that was asked.
    for command in [&["rollback"][..], &["pause"], &["plan", "swapped.kit"]] {
        let printed = cluster.printed(command);
        assert!(
            printed.contains("managers.m3") && !printed.contains("data.w1"),
            "{printed}"
        );
    }
}

#[test]
fn rollback_warns_of_a_key_that_was_removed() {
    let cluster = Cluster::applied();
    let key = format!("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIA{:042} bob", 0);
    let example = fs::read_to_string(FILE).expect("the example");
    let field = format!("swarm.Manager {{\nauthorized_keys = [\"{key}\"]");
    fs::write(
        cluster.path("bob.kit"),
        example.replace("swarm.Manager {", &field),
    )
    .expect("a file");
    cluster.ok(&["apply", "bob.kit", "--yes", "--no-wait"]);
    assert!(
        !cluster
            .ok(&["apply", FILE, "--yes", "--no-wait"])
            .contains("gives root")
    );
    let plan = cluster.ok(&["rollback", "--dry-run"]);
    let is_warning = |line: &str| line.starts_with("Warning: ") && line.ends_with(&key);
    assert!(plan.lines().any(is_warning), "{plan}");
}

#[test]
fn simulated_cluster_says_so() {
    let cluster = Cluster::applied();
    for command in [
        "status", "history", "events", "pause", "resume", "recover", "destroy", "plan", "apply",
    ] {
        let printed = cluster.printed(&[command, FILE]);
        assert!(printed.contains("demo (simulated)"), "{command}: {printed}");
    }
    assert_eq!(cluster.status()["simulated"], true);
}

#[test]
fn simulated_cluster_never_hides_a_real_one() {
    let cluster = Cluster::applied();
    let real = fs::read_to_string(FILE.replace("swarm-sim", "swarm-docker")).expect("the example");
    let real = real.replace("Provider {}", r#"Provider { host = "unix:///absent" }"#);
    fs::write(cluster.path("real.kit"), real).expect("a file");
    assert_eq!(cluster.refused(&["apply", "real.kit", "--yes"]), "KIT8029");

    let settings = r#"{"type":"docker.Provider","properties":{"host":"unix:///absent"}}"#;
    fs::write(cluster.path(".kit/clusters/demo/docker.json"), settings).expect("a file");
    assert_eq!(cluster.refused(&["pause"]), "KIT8004");
    assert_eq!(cluster.refused(&["apply", FILE, "--yes"]), "KIT8029");
    fs::write(cluster.path(".kit/clusters/demo/ssh.json"), "{}").expect("a file");
    assert_eq!(cluster.refused(&["pause"]), "KIT8029");
}
