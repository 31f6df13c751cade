//! Tests of the interfaces for other tools: JSON schema of parameters, GitHub Action, pre-commit
//! hooks.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::{Value, json};

use crate::root;

fn kitc(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_kitc"))
        .args(arguments)
        .current_dir(root())
        .output()
        .expect("kitc runs")
}

fn schema(file: &str) -> Value {
    let output = kitc(&["compile", "--schema", file]);
    assert!(
        output.status.success(),
        "{file}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    serde_json::from_slice(&output.stdout).expect("JSON")
}

#[test]
fn schemas_of_examples_are_valid() {
    let mut count = 0;
    for entry in fs::read_dir(root().join("examples"))
        .expect("examples")
        .flatten()
    {
        let path = entry.path();
        if path.extension().is_some_and(|end| end == "kit") {
            let schema = schema(path.to_str().expect("UTF-8"));
            if let Err(error) = jsonschema::meta::validate(&schema) {
                panic!("{}: {error}", path.display());
            }
            count += 1;
        }
    }
    assert!(count >= 5, "only {count} examples");
}

/// The schema and the compiler accept the same parameter files.
#[test]
fn schema_agrees_with_the_compiler() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("cluster.kit");
    let declared = "\
type Port = int where it in 1..=65535 else \"a port is a number from 1 to 65535\"

## Machines in all.
param size: int = 4 where it > 3 && it <= 9 else \"four to nine machines\"
param key: string
param admins: list<cidr> = [10.0.0.0/8]
param type: \"small\" | \"large\" = \"small\"
param listen: { port: Port, host: ip? } = { port = 80 }
param disk: bytes = 20GiB
param grace: duration? = 30s
param away: int | percent = 25%
param labels: map<string> = {}
param token: secret<string>? = none
";
    let rest = "
use std/sim
cluster { name = \"demo\", provider = sim.Provider {} }
";
    fs::write(&file, [declared, rest].concat()).expect("a file");
    let path = file.to_str().expect("UTF-8");
    let schema = schema(path);
    jsonschema::meta::validate(&schema).expect("a valid schema");
    assert_eq!(
        schema["properties"]["size"]["description"],
        "Machines in all.\nfour to nine machines"
    );
    assert_eq!(schema["properties"]["size"]["default"], 4);
    assert_eq!(schema["properties"]["disk"]["default"], "20GiB");
    assert_eq!(
        schema["properties"]["admins"]["default"],
        json!(["10.0.0.0/8"])
    );
    assert_eq!(schema["required"], json!(["key"]));
    let validator = jsonschema::validator_for(&schema).expect("a valid schema");
    let given = directory.path().join("parameters.json");
    let samples = [
        (json!({ "key": "ops" }), true),
        (
            json!({ "key": "ops", "size": 9, "type": "large", "disk": "1TiB", "grace": null, "away": "5%" }),
            true,
        ),
        (
            json!({ "key": "ops", "listen": { "port": 443, "host": "fd00::1" }, "labels": { "a": "b" }, "away": 2 }),
            true,
        ),
        (
            json!({ "$schema": "./parameters.schema.json", "key": "ops" }),
            true,
        ),
        (json!({ "$schema": 3, "key": "ops" }), false),
        (json!({}), false),
        (json!({ "key": 3 }), false),
        (json!({ "key": "ops", "size": 3 }), false),
        (json!({ "key": "ops", "size": 10 }), false),
        (json!({ "key": "ops", "size": "4" }), false),
        (json!({ "key": "ops", "type": "medium" }), false),
        (json!({ "key": "ops", "disk": 20 }), false),
        (json!({ "key": "ops", "disk": "20GB" }), false),
        (json!({ "key": "ops", "admins": ["office"] }), false),
        (
            json!({ "key": "ops", "listen": { "host": "10.0.0.1" } }),
            false,
        ),
        (json!({ "key": "ops", "listen": { "port": 70000 } }), false),
        (
            json!({ "key": "ops", "listen": { "port": 80, "path": "/" } }),
            false,
        ),
        (json!({ "key": "ops", "sise": 4 }), false),
    ];
    for (sample, right) in samples {
        assert_eq!(validator.is_valid(&sample), right, "the schema: {sample}");
        fs::write(&given, sample.to_string()).expect("a file");
        let output = kitc(&["compile", path, "--params", given.to_str().expect("UTF-8")]);
        assert_eq!(
            output.status.success(),
            right,
            "{sample}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
}

/// Secrets are required, but not in the parameter file, so that editors do not ask for them there.
#[test]
fn schema_does_not_require_secrets() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("cluster.kit");
    let text = "\
use std/sim
param key: string
param token: secret<string>
param users: list<{ name: string, password: secret<string> }>
cluster { name = key, provider = sim.Provider {} }
";
    fs::write(&file, text).expect("a file");
    let schema = schema(file.to_str().expect("UTF-8"));
    assert_eq!(schema["required"], json!(["key"]));
    let validator = jsonschema::validator_for(&schema).expect("a valid schema");
    assert!(validator.is_valid(&json!({ "key": "ops" })));
    assert!(validator.is_valid(
        &json!({ "key": "ops", "token": "a", "users": [{ "name": "a", "password": "b" }] })
    ));
    // An object with a secret must be complete if it is in the file.
    assert!(!validator.is_valid(&json!({ "key": "ops", "users": [{ "name": "a" }] })));
}

/// Runs the script of the GitHub Action as a workflow does.
fn run_action(directory: &Path, files: &str, deny: &str) -> (Option<i32>, String) {
    let action = fs::read_to_string(root().join("action.yml")).expect("the action");
    let (_, script) = action.split_once("      run: |\n").expect("a script");
    let (script, _) = script.split_once("    - name: ").expect("a second step");
    let output = Command::new("bash")
        .args(["--noprofile", "--norc", "-eo", "pipefail", "-c", script])
        .current_dir(directory)
        .env("FILES", files)
        .env("DENY", deny)
        .env("KITC", env!("CARGO_BIN_EXE_kitc"))
        .env("RUNNER_TEMP", directory)
        .env("SOURCE", root())
        .output()
        .expect("bash runs");
    (
        output.status.code(),
        String::from_utf8_lossy(&output.stdout).into_owned(),
    )
}

#[test]
fn github_action_annotates_lines() {
    let directory = tempfile::tempdir().expect("a directory");
    for (from, to) in [
        ("examples/swarm-sim.kit", "right.kit"),
        ("tests/cli/warnings.kit", "warned.kit"),
    ] {
        fs::copy(root().join(from), directory.path().join(to)).expect("a copy");
    }
    assert_eq!(
        run_action(directory.path(), "right.kit", ""),
        (Some(0), String::new())
    );
    let (code, shown) = run_action(directory.path(), "*.kit", "");
    assert_eq!((code, shown.lines().count()), (Some(0), 2), "{shown}");
    assert!(
        shown.starts_with("::warning file=warned.kit,line=1,"),
        "{shown}"
    );
    let (code, shown) = run_action(directory.path(), "*.kit", "KIT6001 KIT6002");
    assert_eq!((code, shown.lines().count()), (Some(1), 2), "{shown}");
    assert!(
        shown.starts_with("::error file=warned.kit,line=1,"),
        "{shown}"
    );
    // Directories are searched, and modules are checked by themselves.
    assert_eq!(
        run_action(root(), "examples", "warnings"),
        (Some(0), String::new())
    );
    // A pattern without files is an error.
    assert_eq!(run_action(directory.path(), "none/*.kit", "").0, Some(1));
}

#[test]
fn workflows_pin_actions_and_grant_rights_only_to_jobs() {
    for entry in fs::read_dir(root().join(".github/workflows"))
        .expect("workflows")
        .flatten()
    {
        let workflow = fs::read_to_string(entry.path()).expect("a workflow");
        for action in workflow
            .lines()
            .filter_map(|line| line.split_once("uses: ")?.1.split(' ').next())
            // A workflow of this repository runs at the commit of its caller.
            .filter(|action| !action.starts_with("./.github/workflows/"))
        {
            let commit = action.split_once('@').map_or("", |(_, commit)| commit);
            assert!(
                commit.len() == 40 && commit.bytes().all(|digit| digit.is_ascii_hexdigit()),
                "{action}"
            );
        }
        let (for_all_jobs, _) = workflow.split_once("\njobs:").expect("jobs");
        assert!(
            for_all_jobs.contains("\npermissions:") && !for_all_jobs.contains("write"),
            "{for_all_jobs}"
        );
    }
}

#[test]
fn pre_commit_hooks_run_existing_commands() {
    let hooks = fs::read_to_string(root().join(".pre-commit-hooks.yaml")).expect("the hooks");
    let verbs: Vec<&str> = hooks
        .lines()
        .filter_map(|line| line.trim().strip_prefix("entry: kitc "))
        .collect();
    assert_eq!(verbs, ["check", "fmt", "test"]);
    for verb in verbs {
        assert!(kitc(&[verb, "--help"]).status.success(), "{verb}");
    }
}
