//! Rules that all commands follow: exit codes, errors as JSON, prompts and calm output.

use std::process::{Command, Stdio};

use serde_json::Value;

use super::{Cluster, FILE};

/// Each command with arguments for which it must fail, because `absent.kit` does not exist.
const FAILING: [&str; 31] = [
    "init ./absent/absent.kit",
    "check ./absent.kit",
    "fmt ./absent.kit",
    "test ./absent.kit",
    "diff ./absent.kit ./absent.kit",
    "lock ./absent.kit",
    "import swarm absent.kit --via absent",
    "compile ./absent.kit --output graph.json",
    "metadata snapshot ./absent.kit",
    "explain managers ./absent.kit",
    "plan ./absent.kit",
    "apply ./absent.kit",
    "docker ./absent.kit node ls",
    "rollback ./absent.kit",
    "pause ./absent.kit",
    "resume ./absent.kit",
    "backup ./absent.kit --list",
    "restore ./absent.kit absent.age --identity absent.key",
    "recover ./absent.kit",
    "upgrade ./absent.kit",
    "destroy ./absent.kit",
    "drain ./absent.kit workers.1",
    "reboot ./absent.kit workers",
    "replace ./absent.kit workers.1",
    "ssh ./absent.kit workers.1",
    "exec ./absent.kit web -- true",
    "status ./absent.kit",
    "history ./absent.kit",
    "events ./absent.kit",
    "simulate ./absent.kit",
    "aws iam ./absent.kit",
];

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Adds an option after the first two words: later ones may belong to Docker.
fn with_option(line: &str, option: &str) -> String {
    let mut words = words(line);
    words.insert(2, option);
    words.join(" ")
}

pub(super) fn empty_directory() -> Cluster {
    Cluster {
        directory: tempfile::tempdir().expect("a directory"),
        controllers: Vec::new(),
    }
}

#[test]
fn all_commands_report_errors_in_one_way() {
    let directory = empty_directory();
    let help = directory.ok(&["--help"]);
    let lines = help.lines().take_while(|line| *line != "Options:");
    let commands = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    assert_eq!(
        Vec::from_iter(commands),
        FAILING.map(|line| words(line)[0]),
        "each command needs a line"
    );
    for line in FAILING {
        // Without EC2, `kitc aws` answers any arguments with the command that installs it.
        if line.starts_with("aws ") && !cfg!(feature = "aws") {
            continue;
        }
        let usage = directory.ok(&words(&with_option(line, "--help")));
        let mut options = usage.split("\n      --");
        let has_json = options.any(|it| it.starts_with("format") && it.contains("json"));
        for (line, exit) in [(line.to_owned(), 1), (with_option(line, "--unknown"), 2)] {
            let output = directory.run(&words(&line));
            assert_eq!(output.status.code(), Some(exit), "{line}: {output:?}");
            assert!(!output.stderr.is_empty(), "{line} is silent");
            if !has_json {
                continue;
            }
            let output = directory.run(&words(&format!("{line} --format json")));
            assert_eq!(output.status.code(), Some(exit), "{line}: {output:?}");
            let errors: Value = serde_json::from_slice(&output.stdout)
                .unwrap_or_else(|error| panic!("{line}: {error}: {output:?}"));
            let code = errors[0]["code"].as_str().unwrap_or_default();
            assert!(
                code.starts_with("KIT") && errors[0]["message"].is_string(),
                "{line}: {errors}"
            );
        }
    }
}

#[test]
fn no_change_starts_without_a_confirmation() {
    let cluster = Cluster::applied();
    cluster.ok(&["apply", FILE, "--set", "size=5", "--yes"]);
    let commands = cluster.ok(&["history", "--commands"]);
    for line in [
        &format!("apply {FILE} --set size=6"),
        &format!("apply {FILE} --set size=6 --no-wait"),
        "rollback",
        "destroy",
        "drain workers.1",
        "replace workers.1",
        "replace managers.m1 --new-volume",
        "replace managers.m1 --rejoin",
    ] {
        assert_eq!(cluster.refused(&words(line)), "KIT8015", "{line}");
    }
    assert_eq!(cluster.ok(&["history", "--commands"]), commands);
}

#[test]
fn faultless_run_prints_no_code() {
    let cluster = empty_directory();
    for options in [
        "--pace 20",
        "--set machine_type=medium",
        "--set size=6",
        "--set size=4",
    ] {
        let output = cluster.run(&words(&format!("apply {FILE} --yes {options}")));
        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
        assert!(output.status.success() && !text.contains("KIT"), "{text}");
    }
    let events = cluster.ok(&["events"]);
    assert!(!events.contains("KIT"), "{events}");
    assert!(cluster.ok(&["events", "--all"]).contains("[KIT7"));
}

#[test]
fn status_fits_80_columns_and_exits_with_3_for_a_problem() {
    let mut cluster = Cluster::watched();
    cluster.until("health", |status| status["health"] == "healthy");
    let in_terminal = |cluster: &Cluster| {
        let status = format!("{} status --color never", env!("CARGO_BIN_EXE_kitc"));
        let mut script = Command::new("script");
        script
            .args(["-qec", &status, "/dev/null"])
            .current_dir(cluster.directory.path());
        let output = script
            .stdin(Stdio::null())
            .output()
            .expect("`script` of util-linux runs");
        (
            output.status.code(),
            String::from_utf8(output.stdout).expect("UTF-8"),
        )
    };
    let (exit, healthy) = in_terminal(&cluster);
    assert!(
        exit == Some(0) && healthy.contains("managers-m1"),
        "{healthy}"
    );
    cluster.kill_controllers();
    cluster.ok(&["simulate", "lose-volume", "managers.m2"]);
    let (exit, unhealthy) = in_terminal(&cluster);
    assert_eq!(exit, Some(3), "{unhealthy}");
    // A command stays on one line, so that it can be pasted.
    for line in healthy.lines().chain(unhealthy.lines()) {
        assert!(
            line.chars().count() <= 80 || line.contains("Run: "),
            "{line}"
        );
    }
}

#[test]
fn plan_counts_an_ordered_replacement_as_a_change() {
    let cluster = Cluster::applied();
    cluster.ok(&["plan", FILE, "--exit-code"]);
    cluster.ok(&["replace", "workers.1", "--yes"]);
    let plan = cluster.run(&["plan", FILE, "--exit-code"]);
    assert_eq!(plan.status.code(), Some(3), "{plan:?}");
}
