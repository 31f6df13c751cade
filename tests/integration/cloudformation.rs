//! `kitc aws export` and `kitc aws iam`. These tests need no endpoint; the drill `cloudformation` creates stacks.

use std::process::{Command, Output};

use kit_system::machine::{boot_document_at, boot_revision};
use serde_json::{Value, json};

const EXAMPLE: &str = include_str!("../../examples/swarm-aws.kit");
const EXPORT: &[&str] = &["aws", "export", "--image-has-kitc"];

fn run(arguments: &[&str], file: &str) -> Output {
    let path = tempfile::NamedTempFile::with_suffix(".kit").expect("a file");
    std::fs::write(&path, file).expect("written");
    Command::new(env!("CARGO_BIN_EXE_kitc"))
        .args(arguments)
        .arg(path.path())
        .args(["--metadata", "tests/cli/aws-snapshot.json"])
        .envs([
            ("KIT_PUBLIC_PARAMS", "ssh_key,admins"),
            ("KIT_PARAM_SSH_KEY", "ops"),
            ("KIT_PARAM_ADMINS", "10.0.0.0/8"),
            ("TOKEN", "marker"),
        ])
        .output()
        .expect("kitc starts")
}

fn json_of(arguments: &[&str], file: &str) -> Value {
    let output = run(arguments, file);
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

fn error_of(arguments: &[&str], file: &str) -> String {
    let output = run(arguments, file);
    assert!(
        output.stdout.is_empty() && output.status.code() == Some(1),
        "{output:?}"
    );
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn first_manager_gets_the_graph_that_the_file_has_for_the_stacks_values() {
    let template = json_of(EXPORT, EXAMPLE);
    let user_data = &template["Resources"]["FirstManager"]["Properties"]["UserData"];
    let mut script = user_data["Fn::Base64"]["Fn::Sub"][0]
        .as_str()
        .expect("a script")
        .to_owned();
    for (name, value) in [
        ("Size", "9"),
        ("SshKey", "it's \"$mine\""),
        ("MachineType", "m6i.large"),
        ("Image", "ami-0123456789abcdef0"),
        ("KitUid", "uid-of-the-stack"),
        ("KitSerial", "vol0123"),
    ] {
        script = script.replace(&format!("${{{name}}}"), value);
    }
    // Only the part that writes the files runs here.
    let (_, files) = script.split_once("\nkit_login\n").expect("the prelude");
    let (files, _) = files.split_once("kit_no_program").expect("the end");
    let writers = "kit_file() { cat >\"$1\"; }; kit_packed() { base64 -d | gzip -d >\"$1\"; }";
    let directory = tempfile::tempdir().expect("a directory");
    let shell = Command::new("sh")
        .args(["-ec", &format!("{writers}\n{files}")])
        .env("KIT_DIR", directory.path())
        .status();
    assert!(shell.expect("sh starts").success());

    let path = directory.path().join("boot.json");
    let boot = boot_document_at(&path).expect("valid").expect("written");
    assert_eq!(boot.uid.as_str(), "uid-of-the-stack");
    assert_eq!(boot.disk.expect("a disk").serial, "vol0123");
    let graph = json!(boot_revision(&path, &boot.revision).expect("a revision"));
    let compile = [
        "compile",
        "--set=size=9",
        "--set=ssh_key=it's \"$mine\"",
        "--set=machine_type=m6i.large",
    ];
    assert_eq!(graph["groups"], json_of(&compile, EXAMPLE)["groups"]);
    assert_eq!(graph["lookups"]["param"]["size"], 9);
}

#[test]
fn stack_offers_no_value_with_other_effects() {
    let file = EXAMPLE.replace("25%", "if size > 6 then 10% else 25%") + "output key = ssh_key\n";
    let parameters = &json_of(EXPORT, &file)["Parameters"];
    assert_eq!(parameters["Size"]["AllowedValues"], json!(["4", "5", "6"]));
    assert!(parameters["SshKey"].is_null());
}

#[test]
fn stack_offers_no_two_sizes_that_break_a_rule_together() {
    let file = EXAMPLE.to_owned()
        + r#"
param extra: int = 1
param batch_type: string = "c6i.large"
group batch: swarm.Worker { machine = node with { type = batch_type }, count = extra }
require size + extra <= 8 else "too many"
"#;
    let parameters = &json_of(EXPORT, &file)["Parameters"];
    assert!(parameters["Size"].is_null() != parameters["Extra"].is_null());
    assert_eq!(parameters["BatchType"]["Default"], "c6i.large");
}

#[test]
fn export_is_refused_if_the_first_manager_cannot_get_kitc() {
    assert!(error_of(&["aws", "export"], EXAMPLE).contains("cannot get kitc"));
}

#[test]
fn export_is_refused_if_any_machine_needs_a_secret() {
    let file = EXAMPLE.to_owned()
        + r#"
param token: secret<string>
group batch: swarm.Worker { machine = node with { setup = sh"""login "$TOKEN" """ with { TOKEN = token } }, count = 1 }
"#;
    let error = error_of(&[EXPORT, &["--secret", "token=env:TOKEN"]].concat(), &file);
    assert!(error.contains("needs the secret token"), "{error}");
}

#[test]
fn export_is_refused_if_two_names_become_one() {
    let file = format!("{EXAMPLE}resource net_vpc = aws.SecurityGroup {{ vpc_id = net.id }}\n");
    let error = error_of(EXPORT, &file);
    assert!(error.contains("the name NetVpc"), "{error}");
}

#[test]
fn another_setup_changes_the_guard_and_keeps_the_template_in_ascii() {
    let file = EXAMPLE.replace(
        "  network = net\n",
        "  network = net\n  setup = sh\"\"\"echo grüß\"\"\"\n",
    );
    let [before, after] = [EXAMPLE, &file].map(|file| json_of(EXPORT, file)["Resources"].take());
    assert_ne!(before["KitUpdateGuard"], after["KitUpdateGuard"]);
    assert!(after.to_string().is_ascii());
}

#[test]
fn operator_may_request_spot_instances_only_if_the_file_has_some() {
    let with_spot = EXAMPLE.replace(
        "machine = node\n  count",
        "machine = node with { spot = true }\n  count",
    );
    for (file, is_allowed) in [(EXAMPLE, false), (&with_spot, true)] {
        let policy = json_of(&["aws", "iam", "--of", "operator"], file).to_string();
        for needed in ["spot-instances-request/*", "spot.amazonaws.com"] {
            assert_eq!(policy.contains(needed), is_allowed, "{needed}");
        }
    }
}
