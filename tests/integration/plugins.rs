//! Tests of provider plugins, with the one in `runtime/plugin/tests/files` and broken variants of
//! it. Its machines run nothing.

use std::assert_matches;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use kit_graph::{Instance, Value as Field};
use kit_plugin::{Caller, Plugin, Program, protocol};
use kit_provider::{Cloud as _, CloudError, Credentials};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::root;

/// First line of the plugin. It avoids wrappers of Python, because the tests start it a thousand
/// times.
static INTERPRETER: LazyLock<String> = LazyLock::new(|| {
    let python = Command::new("python3")
        .args(["-c", "import sys; print(sys.executable)"])
        .output();
    let path = python.expect("these tests need python3").stdout;
    format!("#!{} -IS", String::from_utf8_lossy(&path).trim())
});

/// A line of the plugin before it handles a request, and one before it prints the answer.
const BEFORE_REQUEST: &str = "    verb = request[\"verb\"]";
const BEFORE_ANSWER: &str = "json.dump(answer, sys.stdout)";

const LISTING: &str = "return {\"complete\": True, **listing}";
const WITHOUT_MACHINES: &str = "return {\"complete\": True, **listing, \"machines\": []}";
const WRONG_IP: (&str, &str) = ("ips=[request[\"ip\"]]", "ips=[\"10.0.0.99\"]");

/// A directory with a cluster's file, its plugin and the plugin's objects.
struct Project(tempfile::TempDir);

impl Project {
    fn new() -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        for name in ["cluster.kit", "files.kit"] {
            fs::copy(source(name), project.path(name)).unwrap();
        }
        project.set_plugin(&[]);
        project
    }

    /// Returns a project whose first manager runs.
    fn with_manager() -> Self {
        let project = Self::new();
        // The machine never boots, so the command ends with its time limit.
        for _ in 0..10 {
            project.kitc("apply cluster.kit --yes --timeout 3s");
            if project.objects().contains("\"running\"") {
                return project;
            }
        }
        panic!("no machine runs: {}", project.objects());
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Writes the correct plugin, with these replacements.
    fn set_plugin(&self, edits: &[(&str, &str)]) {
        let text = fs::read_to_string(source("files.py")).unwrap();
        let mut text = text.replace("#!/usr/bin/env python3", &INTERPRETER);
        for (old, new) in edits {
            assert!(text.contains(old), "the plugin has no `{old}`");
            text = text.replace(old, new);
        }
        fs::write(self.path("files.py"), text).unwrap();
    }

    /// Makes the platform demand a token, and gives the file a parameter for it.
    fn add_token(&self, token: &str) {
        let file = fs::read_to_string(self.path("cluster.kit")).unwrap();
        let file = file.replace("= directory }", "= directory, token = token }");
        fs::write(
            self.path("cluster.kit"),
            file + "param token: secret<string>\n",
        )
        .unwrap();
        fs::write(self.path("token"), token).unwrap();
    }

    fn program(&self) -> Program {
        let text = fs::read_to_string(self.path("files.py")).unwrap();
        Program::new(text, &self.path("home/kit/plugins"))
    }

    fn objects(&self) -> String {
        fs::read_to_string(self.path("cloud.json")).unwrap_or_default()
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command
            .current_dir(self.0.path())
            .env("XDG_STATE_HOME", self.path("home"))
            .env("KIT_PUBLIC_PARAMS", "directory")
            .env("KIT_PARAM_DIRECTORY", self.0.path())
            .env_remove("KIT_ALLOW_PLUGIN")
            .stdin(Stdio::null());
        command
    }

    /// Runs kitc with consent. Returns its exit code and both outputs.
    fn kitc(&self, arguments: &str) -> (i32, String) {
        self.kitc_allowing(self.program().sha256(), arguments)
    }

    fn kitc_allowing(&self, sha256: &str, arguments: &str) -> (i32, String) {
        let mut kitc = self.command(env!("CARGO_BIN_EXE_kitc"));
        kitc.env("KIT_ALLOW_PLUGIN", sha256);
        let output = kitc.args(arguments.split(' ')).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat());
        (output.status.code().unwrap(), text.unwrap())
    }

    /// Runs the conformance tests with `filter` in their names, and returns the broken promises.
    fn broken_promises(&self, filter: &str) -> Vec<String> {
        let filter = filter.replace(' ', "_");
        let (code, text) = self.kitc(&format!("test --conformance cluster.kit --filter={filter}"));
        let broken = text.lines().filter_map(|line| line.strip_prefix("BROKEN "));
        let broken = Vec::from_iter(broken.map(str::to_owned));
        assert_has(&text, &format!(" kept, {} broken", broken.len()));
        assert_eq!(code, i32::from(!broken.is_empty()), "{text}");
        broken
    }

    /// Returns the client of the plugin.
    fn plugin(&self, caller: Caller, credentials: Credentials) -> Plugin {
        let text = fs::read_to_string(self.path("files.py")).unwrap();
        let fields = [
            ("plugin", &*text),
            ("directory", self.0.path().to_str().unwrap()),
        ];
        let provider = Instance {
            kind: "plugin.Provider".to_owned(),
            properties: fields
                .map(|(name, text)| (name.to_owned(), Field::from(text)))
                .into_iter()
                .collect(),
        };
        Plugin::new("demo", &provider, caller, credentials, self.path("home")).unwrap()
    }
}

fn source(name: &str) -> PathBuf {
    root().join("runtime/plugin/tests/files").join(name)
}

#[track_caller]
fn assert_has(text: &str, expected: &str) {
    assert!(text.contains(expected), "expected `{expected}` in:\n{text}");
}

#[test]
fn commands_for_files_never_run_the_plugin() {
    let project = Project::new();
    fs::copy(project.path("cluster.kit"), project.path("old.kit")).unwrap();
    for arguments in [
        "check cluster.kit",
        "check files.kit",
        "fmt --check .",
        "compile cluster.kit",
        "diff old.kit cluster.kit",
        "simulate cluster.kit --kill leader@60s",
        "explain managers.m1.ip cluster.kit",
    ] {
        let (code, text) = project.kitc(arguments);
        assert_eq!(code, 0, "{arguments}: {text}");
    }
    assert!(!project.path("home").exists() && !project.path("lock").exists());
    assert_eq!(project.kitc("plan cluster.kit").0, 0);
    assert!(project.path("lock").exists());
}

#[test]
fn diff_shows_a_new_program_by_its_hash() {
    let (old, new) = (Project::new(), Project::new());
    new.set_plugin(&[("import sys", "import sys  # changed")]);
    let (_, text) = new.kitc(&format!(
        "diff {} cluster.kit",
        old.path("cluster.kit").display()
    ));
    let (old, new) = (old.program(), new.program());
    assert_has(&text, "no changes to machines");
    assert_has(
        &text,
        &format!("\"sha256:{}\" -> \"sha256:{}\"", old.sha256(), new.sha256()),
    );
}

#[test]
fn lock_file_pins_a_remote_program() {
    let project = Project::new();
    let file = fs::read_to_string(project.path("cluster.kit")).unwrap();
    let file = file.replace("./files.kit", "https://example.com/files.kit");
    fs::write(project.path("cluster.kit"), file).unwrap();
    fs::create_dir(project.path("kit.modules")).unwrap();
    let copy = |pin: &str| project.path(&format!("kit.modules/{}.kit", pin.replace("sha256:", "")));
    let mut lock = json!({ "version": 1, "modules": {} });
    for name in ["files.kit", "files.py"] {
        let bytes = fs::read(project.path(name)).unwrap();
        let pin = kit_graph::sha256_hex(&bytes);
        fs::write(copy(&pin), bytes).unwrap();
        lock["modules"][format!("https://example.com/{name}")] = pin.into();
    }
    fs::write(project.path("kit.lock"), lock.to_string()).unwrap();
    let pin = lock["modules"]["https://example.com/files.py"]
        .as_str()
        .unwrap();
    let (code, text) = project.kitc_allowing(pin, "plan cluster.kit");
    assert_eq!(code, 0, "{text}");
    fs::write(copy(pin), "#!/bin/sh\n").unwrap();
    assert_has(
        &project.kitc_allowing(pin, "plan cluster.kit").1,
        "was modified",
    );
}

#[test]
fn plugin_needs_consent_for_its_hash() {
    let project = Project::new();
    let first = project.program().sha256().to_owned();
    project.set_plugin(&[("import sys", "import sys  # changed")]);
    let second = project.program().sha256().to_owned();
    for arguments in [
        "plan cluster.kit",
        "apply cluster.kit --yes",
        "status cluster.kit",
        "destroy cluster.kit",
    ] {
        let (code, text) = project.kitc_allowing(&first, arguments);
        assert_eq!(code, 1, "{arguments}: {text}");
        assert_has(&text, &format!("KIT_ALLOW_PLUGIN={second}"));
    }
    assert!(!project.path("lock").exists());
    let both = format!("{first},{second}");
    assert_eq!(project.kitc_allowing(&both, "plan cluster.kit").0, 0);
    // The variable records no consent.
    assert_eq!(project.kitc_allowing("", "plan cluster.kit").0, 1);
}

#[test]
fn consent_on_a_terminal_is_remembered() {
    let project = Project::new();
    let on_terminal = "import os, pty, sys
child, terminal = pty.fork()
if child == 0: os.execv(sys.argv[2], sys.argv[2:])
os.write(terminal, sys.argv[1].encode() + b'\\n')
try:
    while os.read(terminal, 4096): pass
except OSError: pass
os.waitpid(child, 0)";
    for (answer, code) in [("no", 1), ("yes", 0)] {
        let mut python = project.command("python3");
        python.args(["-c", on_terminal, answer, env!("CARGO_BIN_EXE_kitc")]);
        assert!(
            python
                .args(["plan", "cluster.kit"])
                .status()
                .unwrap()
                .success()
        );
        assert_eq!(project.kitc_allowing("", "plan cluster.kit").0, code);
    }
}

#[test]
fn secret_reaches_the_plugin_and_no_message() {
    let project = Project::new();
    project.add_token("right-c4n4ry");
    fs::write(project.path("other"), "wrong-c4n4ry").unwrap();
    let (code, text) = project.kitc("plan cluster.kit --secret token=@token");
    assert_eq!(code, 0, "{text}");
    let (_, text) = project.kitc("plan cluster.kit --secret token=@other");
    assert_has(&text, "the token (secret) is wrong");
    project.set_plugin(&[(BEFORE_REQUEST, "    sys.exit(json.dumps(request))")]);
    let (_, text) = project.kitc("plan cluster.kit --secret token=@token");
    assert_has(&text, "\"token\": \"(secret)\"");
}

#[test]
fn faulty_plugin_is_named_and_changes_nothing() {
    let project = Project::with_manager();
    let objects = project.objects();
    for (old, new, expected) in [
        (
            BEFORE_REQUEST,
            "    1 / 0",
            "failed (exit status: 1): ZeroDivisionError",
        ),
        (
            BEFORE_REQUEST,
            "    os.kill(os.getpid(), 9)",
            "failed (signal: 9",
        ),
        (
            BEFORE_REQUEST,
            "    sys.exit('TypeError: no pool\\n    at list (toy.js:3)\\n\\nNode.js v22')",
            "failed (exit status: 1): TypeError: no pool",
        ),
        (
            LISTING,
            "raise Refused(\"fatal\", \"no pool\")",
            "`list`: the plugin refused: no pool",
        ),
        (BEFORE_ANSWER, "pass", "printed an invalid answer: nothing"),
        (
            BEFORE_ANSWER,
            "print('hello\\x1b[2J', json.dumps(answer))",
            "found: hello [2J",
        ),
        (
            BEFORE_ANSWER,
            "print(json.dumps(answer)[:-9])",
            "expected one JSON object",
        ),
        (
            BEFORE_ANSWER,
            "print('{}')",
            "either the key `result` or the key `error`",
        ),
        (
            BEFORE_ANSWER,
            "while True: print('x' * 65536)",
            "printed more than",
        ),
        (LISTING, "return listing", "missing field `complete`"),
        (
            LISTING,
            "return {**listing, \"complete\": 1}",
            "complete: invalid type",
        ),
        (
            LISTING,
            "return {\"complete\": True}",
            "missing field `machines`",
        ),
        (
            "\"complete\": True",
            "\"complete\": False",
            "says that it is not complete",
        ),
        (
            LISTING,
            WITHOUT_MACHINES,
            "lacks the machine kit-managers-m1-",
        ),
        (
            "list(cloud[kind].values())",
            "2 * list(cloud[kind].values())",
            "with the ID",
        ),
        (
            "list(cloud[kind].values())",
            "[{**it, 'id': ''} for it in cloud[kind].values()]",
            "which is empty",
        ),
        (
            &INTERPRETER,
            "#!/no/such/python",
            "cannot be started with `/no/such/python`",
        ),
    ] {
        project.set_plugin(&[(old, new)]);
        let (code, text) = project.kitc("apply cluster.kit --yes --timeout 3s");
        assert_eq!(code, 1, "{new}: {text}");
        assert_has(&text, expected);
        assert_eq!(project.objects(), objects, "{new}");
    }
}

#[test]
fn machine_with_the_wrong_ip_is_never_started() {
    let project = Project::new();
    let start = "    elif verb in (\"start_machine\", \"reboot_machine\"):";
    let note_start = format!("{start}\n        open(\"started\", \"w\")");
    project.set_plugin(&[WRONG_IP, (start, &note_start)]);
    let (code, text) = project.kitc("apply cluster.kit --yes --timeout 2min");
    assert_eq!(code, 1);
    assert_has(&text, "the IP address 10.0.0.99 instead of 10.0.0.11");
    assert!(!project.path("started").exists());
}

#[test]
fn status_shows_the_ip_that_a_machine_really_has() {
    let project = Project::with_manager();
    let objects = project
        .objects()
        .replace("[\"10.0.0.11\"]", "[\"10.0.0.99\"]");
    fs::write(project.path("cloud.json"), objects).unwrap();
    assert_has(&project.kitc("status cluster.kit").1, "10.0.0.99");
}

#[tokio::test]
async fn hanging_plugin_is_killed_with_its_children() {
    let project = Project::new();
    // Parent and child share the lock.
    let hang = "    os.fork(); open(\"hangs\", \"w\"); __import__(\"time\").sleep(3600)";
    project.set_plugin(&[(BEFORE_REQUEST, hang)]);
    let plugin = project.plugin(Caller::Operator, Credentials::default());
    let plugin = plugin.with_timeout(Duration::from_secs(1));
    while !project.path("hangs").exists() {
        let error = plugin.create_claim("demo", &[].into()).await.unwrap_err();
        assert_matches!(error, CloudError::Unknown(_), "{error}");
        assert_has(&error.to_string(), "gave no answer within 1 s");
    }
    project.set_plugin(&[]);
    let (code, text) = project.kitc("plan cluster.kit");
    assert_eq!(code, 0, "{text}");
}

#[tokio::test]
async fn caller_that_is_not_polled_blocks_no_listing() {
    let project = Project::new();
    let plugin = project.plugin(Caller::Operator, Credentials::default());
    let mut suspended = plugin.machines(kit_provider::Scope::All);
    while !project.path("lock").exists() {
        let step = tokio::time::timeout(Duration::from_millis(1), &mut suspended);
        if step.await.is_ok() {
            return;
        }
    }
    let other = tokio::time::timeout(
        Duration::from_secs(120),
        plugin.machines(kit_provider::Scope::All),
    );
    other.await.expect("no deadlock").unwrap();
}

#[tokio::test]
async fn manager_needs_its_claim_and_follows_a_new_program() {
    let (project, credentials) = (Project::new(), Credentials::default());
    let plugin = project.plugin(Caller::Manager, credentials.clone());
    let error = plugin.machines(kit_provider::Scope::All).await.unwrap_err();
    assert_has(&error.to_string(), "lacks the claim of this cluster");
    plugin.create_claim("demo", &[].into()).await.unwrap();
    assert!(plugin.machines(kit_provider::Scope::All).await.is_ok());
    credentials.set_plugin(Some("#!/bin/sh\necho second >&2; exit 1"));
    assert_has(
        &plugin
            .machines(kit_provider::Scope::All)
            .await
            .unwrap_err()
            .to_string(),
        "second",
    );
}

/// Lets two creations of a volume read the state before either writes it.
const NO_LOCK: (&str, &str) = (
    "try:\n    if os.path",
    r#"if request["verb"] == "create_volume":
    fcntl.flock(lock, fcntl.LOCK_UN)
    open(request["labels"]["kit.test"], "w").close()
    while not (os.path.exists("first") and os.path.exists("second")):
        __import__("time").sleep(0.1)
    fcntl.flock(lock, fcntl.LOCK_EX)
try:
    if os.path"#,
);

#[test]
fn conformance_names_the_promise_that_a_plugin_breaks() {
    let project = Project::new();
    for (edit, promise) in [
        (
            ("if request[\"name\"] in table:", "if False:"),
            "machine name is unique",
        ),
        (NO_LOCK, "volume name is unique"),
        (
            ("Refused(\"unsupported\"", "Refused(\"fatal\""),
            "unknown verb is unsupported",
        ),
        (
            (
                "list(cloud[kind].values())",
                "list(cloud[kind].values())[:2]",
            ),
            "listing has all machines",
        ),
        (("has_run=False", "has_run=True"), "new machine has not run"),
        (
            ("state=\"stopped\")", "state=\"stopped\", has_run=False)"),
            "stopped machine has run and starts again",
        ),
        (
            ("== \"running\":", "== \"never\":"),
            "running machine is not deleted",
        ),
        (
            ("f\"id-{cloud['last_id']}\"", "request[\"name\"]"),
            "old id spares a machine with the same name",
        ),
        (
            (
                "del machines[machine[\"name\"]]",
                "del machines[machine[\"name\"]]; volumes.clear()",
            ),
            "volume survives its machine",
        ),
        (WRONG_IP, "new machine runs with its tags"),
    ] {
        project.set_plugin(&[edit]);
        let broken = project.broken_promises(promise);
        assert!(broken.iter().any(|it| it == promise), "{promise}");
        assert!(
            !project.objects().contains("labels"),
            "{}",
            project.objects()
        );
    }
}

#[test]
fn conformance_needs_consent_one_file_and_a_test() {
    let project = Project::new();
    let (code, text) = project.kitc_allowing("", "test --conformance cluster.kit");
    assert_eq!(code, 1);
    assert_has(&text, "KIT_ALLOW_PLUGIN=");
    assert_eq!(project.kitc("test --conformance").0, 2);
    assert_has(
        &project
            .kitc("test --conformance cluster.kit --filter=xyz")
            .1,
        "no test has",
    );
    assert_eq!(project.objects(), "");
}

fn schema() -> Value {
    let text = fs::read(root().join("runtime/plugin/protocol-1.schema.json"));
    serde_json::from_slice(&text.unwrap()).unwrap()
}

fn validator(definition: &str) -> jsonschema::Validator {
    let schema = json!({ "$defs": schema()["$defs"], "$ref": format!("#/$defs/{definition}") });
    jsonschema::draft202012::new(&schema).unwrap()
}

fn read_lines(path: &Path) -> Vec<Value> {
    let text = fs::read_to_string(path).unwrap();
    Vec::from_iter(text.lines().map(|line| serde_json::from_str(line).unwrap()))
}

fn keys(object: &Value) -> Vec<&String> {
    let mut keys = Vec::from_iter(object.as_object().unwrap().keys());
    keys.sort();
    keys
}

/// Also compares the JSON Schema with each request of the run, and so with the types in Rust.
#[test]
fn correct_plugin_keeps_all_promises_next_to_a_cluster() {
    let project = Project::with_manager();
    let before: Value = serde_json::from_str(&project.objects()).unwrap();
    let log = "print(json.dumps([request, answer]), file=open(\"log\", \"a\"), flush=True)";
    project.set_plugin(&[(BEFORE_ANSWER, &format!("{log}\n{BEFORE_ANSWER}"))]);
    assert_eq!(project.broken_promises(""), [""; 0]);
    let after: Value = serde_json::from_str(&project.objects()).unwrap();
    for kind in ["machines", "volumes", "resources"] {
        assert_eq!(after[kind], before[kind]);
    }

    // Only a plan with new machines sends the optional verbs.
    fs::remove_file(project.path("cloud.json")).unwrap();
    project.add_token("c4n4ry");
    project.kitc("plan cluster.kit --secret token=@token");
    let calls = read_lines(&project.path("log"));
    let (requests, answers) = (validator("request"), validator("answer"));
    let request_schema = &schema()["$defs"]["request"];
    let verbs = request_schema["oneOf"].as_array().unwrap();
    for call in calls.iter().filter(|it| it[0]["verb"] != "no_such_verb") {
        assert!(requests.is_valid(&call[0]), "{}", call[0]);
        assert!(answers.is_valid(&call[1]), "{}", call[1]);
    }
    for verb in verbs {
        let name = &verb["properties"]["verb"]["const"];
        let call = calls.iter().find(|call| call[0]["verb"] == *name);
        let call = call.unwrap_or_else(|| panic!("Kit never sends {name}"));
        let mut expected = request_schema["properties"].as_object().unwrap().clone();
        expected.extend(verb["properties"].as_object().unwrap().clone());
        assert_eq!(keys(&call[0]), keys(&expected.into()), "{name}");
    }
}

/// Checks that `T` and a definition accept the same: `example`, which has all keys, without each of
/// them, and with each value of an enumeration.
fn assert_same_rules<T: DeserializeOwned>(definition: &str, example: &Value) {
    let properties = &schema()["$defs"][definition]["properties"];
    assert_eq!(keys(example), keys(properties));
    let validator = validator(definition);
    let mut variants = vec![example.clone()];
    for key in keys(example) {
        let mut without = example.clone();
        without.as_object_mut().unwrap().remove(key);
        variants.push(without);
        let allowed = properties[key]["enum"].as_array().into_iter().flatten();
        for value in allowed.chain([&Value::Null, &json!(0.5)]) {
            let mut variant = example.clone();
            variant[key] = value.clone();
            variants.push(variant);
        }
    }
    assert!(validator.is_valid(example), "{example}");
    for variant in variants {
        let is_read = serde_json::from_value::<T>(variant.clone()).is_ok();
        assert_eq!(is_read, validator.is_valid(&variant), "{variant}");
    }
}

#[test]
fn schema_of_answers_matches_the_types() {
    let machine = json!({
        "id": "1", "name": "a", "labels": {}, "state": "running", "has_run": true,
        "ips": ["10.0.0.1"], "volumes": ["2"], "exec": ["ssh"], "terminal": ["ssh", "-t"],
    });
    let volume = json!({ "id": "2", "labels": {}, "bytes": 1, "serial": "s" });
    let resource = json!({ "id": "3", "name": "b", "labels": {}, "subnet": "10.0.0.0/24" });
    assert_same_rules::<protocol::Machine>("machine", &machine);
    assert_same_rules::<protocol::Volume>("volume", &volume);
    assert_same_rules::<protocol::Resource>("resource", &resource);
    assert_same_rules::<protocol::Refusal>("error", &json!({ "kind": "fatal", "message": "no" }));
    let listing = json!({
        "complete": true, "machines": [machine], "volumes": [volume], "resources": [resource],
    });
    assert_same_rules::<protocol::Listing>("listing", &listing);
    let read: protocol::Listing = serde_json::from_value(listing.clone()).unwrap();
    assert_eq!(json!(read), listing);
}
