//! Plans, prompts and errors say what is true, and what helps.

use std::process::Command;

use super::{Cluster, FILE};

#[test]
fn prompt_accepts_y_and_asks_again_after_a_typo() {
    let cluster = Cluster::applied();
    let line = format!("{} replace workers.1", env!("CARGO_BIN_EXE_kitc"));
    for (answers, exit) in [("yse\nn\n", 1), ("yse\ny\n", 0)] {
        let output = Command::new("sh")
            .args([
                "-c",
                r#"printf "$0" | script -qec "$1" /dev/null"#,
                answers,
                &line,
            ])
            .current_dir(cluster.directory.path())
            .output()
            .expect("`script` of util-linux runs");
        let printed = String::from_utf8_lossy(&output.stdout);
        assert_eq!(printed.matches("to continue:").count(), 2, "{printed}");
        assert_eq!(output.status.code(), Some(exit), "{printed}");
    }
}

#[test]
fn new_setup_of_a_host_is_a_restart() {
    let printed = diff_of_hosts(|file| file.replace("true", "false"));
    assert!(printed.contains(": 1 to restart"), "{printed}");
}

/// Returns the output of `kitc diff` for an edit of a cluster with one host.
fn diff_of_hosts(edit: impl Fn(&str) -> String) -> String {
    let old = r#"use std/ssh
use std/swarm
cluster { name = "shop", provider = ssh.Provider {} }
group managers: swarm.Manager {
  machine = ssh.Machine { setup = sh"""true""" }
  member m1 { ip = 192.168.0.11 }
}
"#;
    let directory = super::conventions::empty_directory();
    std::fs::write(directory.path("old.kit"), old).expect("written");
    std::fs::write(directory.path("new.kit"), edit(old)).expect("written");
    directory.ok(&["diff", "old.kit", "new.kit"])
}

#[test]
fn new_group_lists_only_the_values_of_the_file() {
    let group = r#"param user: string = "admin"
group workers: swarm.Worker {
  machine = ssh.Machine { user = user }
  member w1 { ip = 192.168.0.21 }
}
"#;
    let printed = diff_of_hosts(|file| format!("{file}{group}"));
    assert!(printed.contains("workers.machine.user"), "{printed}");
    assert!(
        !printed.contains("workers.grace") && !printed.contains("workers.labels"),
        "{printed}"
    );
}

#[test]
fn repeated_apply_keeps_its_reason_and_only_waits() {
    let cluster = Cluster::applied();
    let apply = ["apply", FILE, "--set", "machine_type=medium"];
    cluster.ok(&[&apply[..], &["--no-wait", "--yes"]].concat());
    let again = cluster.run(&apply);
    let [plan, progress] = [&again.stdout, &again.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(again.status.success(), "{progress}");
    assert!(plan.contains("type small -> medium"), "{plan}");
    // At this pace, a poll sees only some of the steps.
    for part in ["4 of 4 machines up to date", "ing took ", ": queued: "] {
        assert!(progress.contains(part), "{part}: {progress}");
    }
}

#[test]
fn short_name_of_a_member_gets_its_address() {
    let cluster = Cluster::applied();
    for command in [
        "drain m3",
        "pause m3",
        "resume m3",
        "reboot m3",
        "replace m3",
        "ssh managers-m3",
        "simulate kill m3",
        "recover --force-new-cluster m3",
    ] {
        let output = cluster.run(&Vec::from_iter(command.split(' ')));
        let printed = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{command}: {printed}");
        assert!(
            printed.contains("write managers.m3"),
            "{command}: {printed}"
        );
    }
}

#[test]
fn simulated_cluster_refuses_a_command_before_it_asks_for_other_arguments() {
    let cluster = Cluster::applied();
    for command in ["exec shop_db -- true", "backup"] {
        let output = cluster.run(&Vec::from_iter(command.split(' ')));
        let printed = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{command}: {printed}");
        assert!(
            printed.contains("a simulated cluster has no"),
            "{command}: {printed}"
        );
    }
}
