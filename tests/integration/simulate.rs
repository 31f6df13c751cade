//! Tests of `kitc simulate --runs`: the command after "Run:" repeats the violation.

use std::path::Path;
use std::process::Command;

/// Faults that no cluster survives: three managers lose their volumes. Two have the same time, so
/// their order matters.
const FATAL_FAULTS: &str = "--faults none --lose-volume managers.m3@0s --lose-volume managers.m2@0s --lose-volume managers.m1@1s";

/// Runs a shell command that must find a violation, and returns its output.
fn find_violation(directory: &Path, command: &str) -> String {
    let programs = Path::new(env!("CARGO_BIN_EXE_kitc"))
        .parent()
        .expect("a directory");
    let output = Command::new("/bin/sh")
        .args(["-c", command])
        .env("PATH", programs)
        .env("TOKEN", "hunter2")
        .current_dir(directory)
        .output()
        .expect("a shell");
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    assert_eq!(
        output.status.code(),
        Some(1),
        "{command}\n{text}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    text
}

fn line_after<'t>(text: &'t str, label: &str) -> &'t str {
    text.lines()
        .find_map(|line| line.trim().strip_prefix(label))
        .expect(text)
        .trim()
}

/// Runs the command that `search` prints, checks that it finds the same violation, and returns its
/// output.
fn reproduce(directory: &Path, search: &str) -> String {
    let findings = find_violation(directory, search);
    let command = line_after(&findings, "Run:");
    let timeline = find_violation(directory, command);
    assert!(
        line_after(&timeline, "VIOLATED").ends_with(line_after(&findings, "found:")),
        "{findings}{timeline}"
    );
    assert_eq!(line_after(&timeline, "Run:"), command);
    timeline
}

#[test]
fn printed_command_has_all_inputs_but_no_secret() {
    let directory = tempfile::tempdir().expect("a directory");
    let example =
        std::fs::read_to_string(crate::root().join("examples/swarm-sim.kit")).expect("the example");
    let parameters = "param a: string\nparam b: string\nparam c: secret<string>\nparam d: secret<string>? = none\n";
    std::fs::write(
        directory.path().join("my cluster.kit"),
        example + parameters,
    )
    .expect("a file");
    std::fs::write(directory.path().join("size.toml"), "size = 5\n").expect("a file");
    let variables = "KIT_PUBLIC_PARAMS=a KIT_PARAM_B=hunter2 KIT_PARAM_A='one two' KIT_PARAM_D=hunter2 KIT_PARAM_UNKNOWN=hunter2";
    let inputs = "'my cluster.kit' --params size.toml --set 'b=$HOME; x' --secret c=env:TOKEN";

    let search =
        format!("{variables} kitc simulate {inputs} --runs 1 --duration 1min {FATAL_FAULTS}");
    let timeline = reproduce(directory.path(), &search);

    assert!(timeline.contains("managers 3, workers 2,"), "{timeline}");
    assert!(!timeline.contains("hunter2"), "{timeline}");
}

const TWO_SERVICES: &str =
    "services: { web: { deploy: { replicas: 2 } }, cache: { stop_grace_period: 50s } }";

/// Runs the example with a stack, and returns the exit code and all output.
fn simulate_stack(services: &str, arguments: &[&str]) -> (Option<i32>, String) {
    let directory = tempfile::tempdir().expect("a directory");
    let stack = directory.path().join("app.yml");
    std::fs::write(&stack, services).expect("a file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_kitc"));
    command
        .args(["simulate", "examples/swarm-sim.kit", "--stack"])
        .arg(&stack)
        .args(arguments);
    let output = command.current_dir(crate::root()).output().expect("kitc");
    (
        output.status.code(),
        String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8"),
    )
}

#[test]
fn stack_gets_the_longest_outage_of_each_service() {
    let (code, text) = simulate_stack(TWO_SERVICES, &["--update", "10s"]);
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(
        line_after(&text, "Service web"),
        "stayed up, with at least 1 of 2 tasks."
    );
    assert!(text.contains("Requests: 0 of "), "{text}");
    // The only task of the cache moves twice, for 52 s each.
    let failed = line_after(&text, "Requests:");
    let failed: u32 = failed.split(' ').next().unwrap().parse().unwrap();
    assert!((1020..1070).contains(&failed), "{text}");
    assert_eq!(
        line_after(&text, "Service cache"),
        "was down for 52 s at the longest."
    );
    assert_eq!(
        line_after(&text, "Assumed:"),
        "a task stops in 50 s (stop_grace_period, the worst case), and starts in 2 s (a guess)."
    );
}

#[test]
fn erased_host_is_installed_again_and_its_backup_saves_rows() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kitc"));
    command
        .args(["simulate", "cluster.kit", "--stack", "shop=stack.yml"])
        .args(["--back-up", "40s", "--wipe", "managers.m3@60s"])
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/first-app"));
    let text = String::from_utf8(command.output().expect("kitc").stdout).expect("UTF-8");
    assert!(
        text.contains(": the same host, set up again with the same IP."),
        "{text}"
    );
    assert!(text.contains("set back to a snapshot or backup"), "{text}");
    assert!(text.contains("Lost rows: 20 of 60,"), "{text}");
}

#[test]
fn slow_stop_violates_no_invariant() {
    let services = "services: { db: { stop_grace_period: 30m, deploy: { replicas: 3 } } }";
    let (code, text) = simulate_stack(services, &["--update", "10s"]);
    assert_eq!(code, Some(0), "{text}");
}

#[test]
fn tasks_with_one_host_port_never_share_a_node() {
    let services = "
services:
  first: &proxy
    ports: [{ target: 80, published: 80, mode: host }]
    deploy: { replicas: 2, placement: { constraints: [node.role == manager] } }
  second: *proxy";
    let (code, text) = simulate_stack(services, &[]);
    assert_eq!(code, Some(1), "{text}");
    assert_eq!(
        line_after(&text, "No node fits 1 task of service second, which needs"),
        "an active node with `node.role == manager` and the free host port 80/tcp."
    );
}

#[test]
fn tasks_without_a_node_count_in_the_summary() {
    let services =
        "services: { web: { deploy: { replicas: 20, placement: { max_replicas_per_node: 1 } } } }";
    let (_, text) = simulate_stack(services, &[]);
    assert!(
        line_after(&text, "Service web").ends_with(" of 20 tasks."),
        "{text}"
    );
}

#[test]
fn load_without_reservations_gets_a_note() {
    let (_, text) = simulate_stack(TWO_SERVICES, &["--load", "10s+20s"]);
    assert!(text.contains("note: --load has no effect"), "{text}");
}

#[test]
fn global_service_without_a_node_fails_with_its_constraint() {
    let services = "services: { db: { deploy: { mode: global, placement: { constraints: [node.labels.db == 1] } } } }";
    for arguments in [&[][..], &["--runs", "1"]] {
        let (code, text) = simulate_stack(services, arguments);
        assert_eq!(code, Some(1), "{text}");
        assert!(text.contains("node.labels.db"), "{text}");
    }
}

#[test]
fn failing_service_needs_an_update() {
    let (code, text) = simulate_stack(TWO_SERVICES, &["--failing-service", "web"]);
    assert_eq!(code, Some(2), "{text}");
    assert!(text.contains("add --update 10s"), "{text}");
}

/// Runs `kitc simulate` with these options, expects no violation, and returns its JSON.
fn simulate_as_json(file: &Path, options: &str) -> serde_json::Value {
    let output = Command::new(env!("CARGO_BIN_EXE_kitc"))
        .args(["simulate", "--format", "json"])
        .arg(file)
        .args(options.split(' '))
        .output()
        .expect("kitc runs");
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("JSON")
}

#[test]
fn search_counts_one_crash_for_each_step_and_limits_the_pairs() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/swarm-sim.kit");
    let result = simulate_as_json(&file, "--search --faults crash --pairs 3 --kill leader@1s");
    let coverage = &result["coverage"][0];
    assert!(coverage["steps"].as_u64() > Some(3), "{result}");
    assert_eq!(coverage["single_faults"], coverage["steps"]);
    assert_eq!(coverage["pairs"], 3);
}

#[test]
fn search_without_any_case_fails() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/swarm-sim.kit");
    let output = Command::new(env!("CARGO_BIN_EXE_kitc"))
        .arg("simulate")
        .arg(file)
        .args(["--search", "--faults", "reboot"])
        .output()
        .expect("kitc runs");
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("nothing to search"));
}

#[test]
fn search_prints_a_command_that_repeats_its_violation() {
    let search = format!("kitc simulate examples/swarm-sim.kit --search {FATAL_FAULTS}");
    reproduce(Path::new(env!("CARGO_MANIFEST_DIR")), &search);
}

#[test]
fn update_waits_for_its_maintenance_window_without_a_violation() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("window.kit");
    let group = "group workers: swarm.Worker {";
    let window = r#"maintenance = { days = ["sun"], start = "03:00", updates = true }"#;
    let text =
        include_str!("../../examples/swarm-sim.kit").replace(group, &format!("{group}\n{window}"));
    assert!(text.contains(window));
    std::fs::write(&file, text).expect("a file");
    simulate_as_json(&file, "--update 10s");
}

/// Returns a stack with one service that has this line in `deploy`, and reserves 3 GiB for a task.
fn reserving(deploy: &str) -> String {
    let resources = "resources: { reservations: { memory: 3G } }";
    format!("services: {{ web: {{ deploy: {{ {deploy}, {resources} }} }} }}")
}

#[test]
fn global_task_needs_room_on_its_node() {
    let (code, text) = simulate_stack(&reserving("mode: global"), &["--node-size", "2/2GiB"]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("No node fits 4 tasks"), "{text}");
}

#[test]
fn summary_counts_the_tasks_of_a_load_that_got_no_node() {
    let options = ["--node-size", "2/4GiB", "--load", "10s+1min"];
    let (_, text) = simulate_stack(&reserving("replicas: 2"), &options);
    assert!(text.contains("2 tasks had no node"), "{text}");
}

#[test]
fn task_dies_with_its_machine_even_if_its_node_is_never_down() {
    let services = "services: { db: { healthcheck: { test: 'true', start_period: 5m }, \
        deploy: { placement: { constraints: [node.hostname == managers-m3] } } } }";
    let (_, text) = simulate_stack(services, &["--kill", "managers.m3@10s"]);
    assert!(text.contains("Service db was down for 5 min"), "{text}");
}

#[test]
fn run_lasts_until_a_task_is_back_on_its_host() {
    let options = "--stack examples/first-app/stack.yml --kill managers.m3@10s";
    let run = simulate_as_json(Path::new("examples/first-app/cluster.kit"), options).to_string();
    assert!(run.contains(r#""is_down":false"#) && !run.contains(r#""is_down":true"#));
}

#[test]
fn longer_run_has_the_same_time_of_convergence() {
    let [short, long] = ["1s", "5min"].map(|duration| {
        let options = ["--kill", "leader@10s", "--duration", duration];
        let (_, text) = simulate_stack(TWO_SERVICES, &options);
        line_after(&text, "Converged").to_owned()
    });
    assert_eq!(short, long);
}

#[test]
fn later_update_does_not_change_the_time_of_a_recovery() {
    let options = ["--kill", "workers.1@10s", "--update", "3min"];
    let [alone, updated] = [&options[..2], &options].map(|options| {
        let (_, text) = simulate_stack(TWO_SERVICES, options);
        line_after(&text, "workers.1 recovered").to_owned()
    });
    assert_eq!(alone, updated);
}

#[test]
fn kill_of_a_slot_that_does_not_exist_is_missed() {
    let options = ["--kill", "workers.9@10s", "--scale", "20s"];
    let (_, text) = simulate_stack(TWO_SERVICES, &options);
    assert!(text.contains("it has no machine"), "{text}");
    assert!(!text.contains("recovered"), "{text}");
}

#[test]
fn restore_of_a_slot_is_missed() {
    let (_, text) = simulate_stack(TWO_SERVICES, &["--restore", "workers.1@5s"]);
    assert!(text.contains("it has no volume"), "{text}");
}

#[test]
fn stack_needs_valid_names_and_ports() {
    for (service, error) in [
        ("'': {}", "the name of a service is \"\""),
        ("'a b': {}", "the name of a service is \"a b\""),
        ("web: { ports: ['99999:80'] }", "a port is \"99999\""),
        ("web: { ports: ['80:http/tcp'] }", "a port is \"http\""),
        ("web: { ports: ['89-80:80'] }", "a port is \"89-80\""),
        ("web: { ports: [{ published: -1 }] }", "a port is \"-1\""),
    ] {
        let (code, text) = simulate_stack(&format!("services: {{ {service} }}"), &[]);
        assert!(code != Some(0) && text.contains(error), "{text}");
    }
    let valid =
        "services: { web: { ports: [80, '81-82:81-82/udp', '[::1]:83:83', '127.0.0.1::84'] } }";
    let (code, text) = simulate_stack(valid, &[]);
    assert_eq!(code, Some(0), "{text}");
}
