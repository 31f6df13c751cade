//! End-to-end tests of files of the repository, and of joined scripts and JSON in real shells.

use std::fs;
use std::process::{Command, Output, Stdio};

use kit_compiler::{Inputs, Sources, Step};
use kit_graph::{Secrets, Value};

/// A cluster whose machines have the script `setup`.
const CLUSTER: &str = r#"
use std/sim
use std/swarm
cluster { name = "demo", provider = sim.Provider {}, leader = managers }
resource net = sim.Network { cidr = 10.0.0.0/16, subnet = 10.0.1.0/24 }
group managers: swarm.Manager {
  machine = sim.Machine { image = "debian-13", network = net, setup = setup }
  for n in 1..=3 { member "m${n}" { ip = 10.0.1.0/24.host(10 + n), volume = { size = 20GiB } } }
}
"#;

const APPLY: &[&str] = &["apply", "cluster.kit", "--yes", "--pace", "20"];
const PLAN: &[&str] = &["plan", "cluster.kit", "--format", "json"];

struct Project(tempfile::TempDir);

impl Project {
    fn new(declarations: &str) -> Self {
        let project = Self(tempfile::tempdir().expect("a directory"));
        project.write("cluster.kit", &format!("{CLUSTER}{declarations}\n"));
        project
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
        fs::write(path, text).expect("a file");
    }

    fn run(&self, arguments: &[&str]) -> Output {
        Command::new(env!("CARGO_BIN_EXE_kitc"))
            .args(arguments)
            .current_dir(self.0.path())
            .env_remove("KIT_STATE_DIR")
            .stdin(Stdio::null())
            .output()
            .expect("kitc starts")
    }

    fn ok(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {errors}");
        String::from_utf8(output.stdout).expect("UTF-8")
    }

    /// True if the project compiles to another revision than the committed one.
    fn has_changes(&self, options: &[&str]) -> bool {
        let plan: serde_json::Value =
            serde_json::from_str(&self.ok(&[PLAN, options].concat())).expect("JSON");
        plan["base"] != plan["revision"]
    }
}

#[test]
fn edited_script_of_a_module_is_a_change() {
    let project = Project::new("use \"./lib/scripts.kit\"\nlet setup = scripts.setup");
    project.write("lib/scripts.kit", "let setup = file(\"setup.sh\")\n");
    project.write("lib/setup.sh", "echo one\n");
    project.ok(APPLY);
    assert!(!project.has_changes(&[]));

    project.write("lib/setup.sh", "echo two\n");
    assert!(project.has_changes(&[]));
    assert_eq!(
        project.ok(&["history", "--source=lib/setup.sh"]),
        "echo one\n"
    );
}

#[test]
fn stored_files_have_paths_relative_to_the_cluster_file() {
    let project = Project::new("");
    let declarations = "use \"../lib/scripts.kit\"\nlet setup = scripts.setup\n";
    project.write("prod/cluster.kit", &format!("{CLUSTER}{declarations}"));
    project.write("lib/scripts.kit", "let setup = file(\"setup.sh\")\n");
    project.write("lib/setup.sh", "true\n");
    project.ok(&["apply", "./prod/cluster.kit", "--yes", "--pace", "20"]);
    assert_eq!(
        project.ok(&["history", "--source=../lib/setup.sh"]),
        "true\n"
    );
}

#[test]
fn edited_file_of_a_data_source_is_a_change() {
    let project = Project::new(
        "metadata file { setup(path: string = \"setup.sh\"): script }\nlet setup = meta.file.setup()",
    );
    project.write("setup.sh", "echo one\n");
    project.ok(APPLY);
    assert!(!project.has_changes(&[]));

    project.write("setup.sh", "echo two\n");
    assert!(project.has_changes(&[]));

    // An operator without the file keeps the committed answer.
    fs::remove_file(project.0.path().join("setup.sh")).expect("the file");
    assert!(!project.has_changes(&[]));
}

#[test]
fn secret_in_json_is_kept_until_it_is_given_again() {
    let project = Project::new(
        r#"param token: secret<string>
let setup = sh"""echo "$CONFIG"""" with { CONFIG = { token = token }.json() }"#,
    );
    let secret = ["--secret", "token=@token.txt"];
    project.write("token.txt", "one");
    project.ok(&[APPLY, &secret].concat());
    assert!(!project.has_changes(&[]) && !project.has_changes(&secret));

    project.write("token.txt", "two");
    assert!(project.has_changes(&secret));
}

#[test]
fn tests_read_files() {
    let project = Project::new("let setup = file(\"setup.sh\")");
    project.write("setup.sh", "true\n");
    project.write("expected.json", "{ \"managers\": 3 }");
    project.write(
        "cluster.test.kit",
        r#"test "size" {
  let expected: { managers: int } = file("expected.json")
  require managers.count == expected.managers else "three"
}"#,
    );
    assert!(project.ok(&["test", "cluster.kit"]).contains("1 passed"));
}

#[test]
fn shell_check_points_into_the_script_file() {
    let project = Project::new("let setup = file(\"setup.sh\") with { TEXT = file(\"text.sh\") }");
    project.write("setup.sh", "echo \"$TEXT\"\r\nfi\r\necho\r\n");
    project.write("text.sh", "not ( a script");
    let output = project.run(&["check", "cluster.kit", "--shell", "--format", "json"]);
    let errors: Vec<serde_json::Value> = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(errors.len(), 1, "{errors:?}");
    assert_eq!(errors[0]["file"], "setup.sh");
    assert_eq!(errors[0]["line"], 2, "{errors:?}");
}

/// The value of the secret `token`, with characters that JSON or a shell interpret.
const TOKEN: &str = "canary \"$(id)\" 'a' \\ \n`id`";

/// Compiles the script `setup` and runs it as a machine does. Returns its output and exit code.
fn run_setup(declarations: &str) -> (String, Option<i32>) {
    let (mut sources, mut inputs) = (Sources::new(), Inputs::new());
    let text = format!("{CLUSTER}param token: secret<string>\n{declarations}");
    let root = sources.add("cluster.kit", text);
    inputs.secret(&mut sources, "--secret", "token", TOKEN.to_owned());
    let compiled = match kit_compiler::compile(&mut sources, root, &inputs) {
        Step::Done(compiled) => compiled,
        other => panic!("{other:?}"),
    };
    let graph = compiled.graph.to_canonical_bytes();
    assert!(!String::from_utf8_lossy(&graph).contains("canary"));
    let Some(Value::Script(script)) = compiled.graph.groups[0].machine.properties.get("setup")
    else {
        panic!("the machine has no script");
    };

    let directory = tempfile::tempdir().expect("a directory");
    let secrets: Secrets = compiled.secrets.clone().into_iter().collect();
    let rendered = script.render("./secrets", &secrets).expect("a script");
    assert!(!rendered.script.contains("canary"));
    let assignments = rendered.secrets.as_ref().map_or("", |it| it.expose());
    fs::write(directory.path().join("secrets"), assignments).expect("a file");
    let (shell, _) = kit_graph::shell_of(&rendered.script).expect("a shell");
    let output = Command::new(shell.program())
        .args(["-c", &rendered.script])
        .current_dir(directory.path())
        .output()
        .expect("the shell starts");
    let printed = String::from_utf8(output.stdout).expect("UTF-8");
    (printed, output.status.code())
}

#[test]
fn parts_of_a_joined_script_do_not_affect_each_other() {
    for first_line in ["", "#!/bin/bash"] {
        let (printed, code) = run_setup(&format!(
            r#"
let first = sh"""{first_line}
  set -e; echo "$A"; B=set; exit 0
""" with {{ A = "it's $(one)" }}
let second = sh"""cat <<END
  open here-document
"""
let third = sh"""false; echo "$A" 'and' "[$B]" # a comment""" with {{ A = 2 }}
let setup = first + second + third + sh"""echo "[$A]"""""#
        ));
        assert_eq!(printed, "it's $(one)\nopen here-document\n2 and []\n[]\n");
        assert_eq!(code, Some(0));
    }
}

#[test]
fn failed_part_ends_a_joined_script() {
    for shell in ["sh", "bash"] {
        let result = run_setup(&format!(
            r##"let setup = sh"""echo one""" + sh"""#!/bin/{shell} -e
  (exit 7)
  echo two
""" + sh"""echo three""""##
        ));
        assert_eq!(result, ("one\n".to_owned(), Some(7)));
    }
}

#[test]
fn joined_script_runs_in_bash_if_a_part_needs_it() {
    let result = run_setup(
        r##"let setup = sh"""echo one""" + sh"""#!/usr/bin/env bash
  words=(one two); echo "${words[1]}"
""""##,
    );
    assert_eq!(result, ("one\ntwo\n".to_owned(), Some(0)));
}

#[test]
fn part_without_a_secret_has_the_usual_umask() {
    let (printed, _) = run_setup(
        r#"let setup = sh"""printf '%s\n' "$T"""" with { T = token } + sh"""umask; echo "[$T]"""""#,
    );
    assert_eq!(printed, format!("{TOKEN}\n0022\n[]\n"));
}

#[test]
fn json_escapes_secrets() {
    let (printed, _) = run_setup(
        r#"let config = { "x-auth" = "Bearer ${token}", "nested" = [token].json(), "port" = 80 }.json()
let setup = sh"""printf %s "$CONFIG"""" with { CONFIG = config }"#,
    );
    let expected = serde_json::json!({
        "x-auth": format!("Bearer {TOKEN}"),
        "nested": serde_json::json!([TOKEN]).to_string(),
        "port": 80,
    });
    let config: serde_json::Value = serde_json::from_str(&printed).expect("JSON");
    assert_eq!(config, expected);
}

#[test]
fn fix_chooses_no_other_name_or_value() {
    let text = r#"use std/sim
cluster { name = "demo", provider = sim.Provider {} }
let min_size = 1
let subnet_a = 10.0.1.0/24
let kind: "m6i.large" | "t3.small" = "m6g.large"
output all = "${min_size} ${max_size} ${subnet_a} ${subnet_b} ${kind}"
"#;
    let file = tempfile::NamedTempFile::with_suffix(".kit").expect("a file");
    std::fs::write(&file, text).expect("written");
    let mut kitc = std::process::Command::new(env!("CARGO_BIN_EXE_kitc"));
    let output = kitc.args(["check", "--fix"]).arg(file.path()).output();
    assert_eq!(
        std::fs::read_to_string(&file).expect("read"),
        text,
        "{output:?}"
    );
}

#[test]
fn placeholder_of_a_data_source_causes_no_warning() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_kitc"))
        .args([
            "explain",
            "size",
            "examples/swarm-aws.kit",
            "--set=ssh_key=ops",
            "--set=admins=10.0.0.0/8",
        ])
        .output()
        .expect("kitc starts");
    assert!(
        output.status.success() && !String::from_utf8_lossy(&output.stderr).contains("KIT6006"),
        "{output:?}"
    );
}
