//! Tests that no output and no file of Kit contains a secret. All secrets contain a canary, which
//! the tests search for.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Part of each secret. No other value contains it.
const CANARY: &str = "c4n4ry";

const FILE: &str = r#"use std/sim
use std/swarm

param size: int = 1
param token: secret<string>
param login: { user: string, password: secret<string> } = { user = "ada", password = meta.env.SECRET_OF_ENV }
param port: secret<int>?
param keys: list<secret<string>> = []

metadata env { SECRET_OF_ENV: secret<string> }

cluster {
  name     = "demo"
  provider = sim.Provider {}
  leader   = managers
}

resource net = sim.Network { cidr = 172.31.0.0/16, subnet = 172.31.16.0/20 }

let node = sim.Machine {
  image   = "debian-13"
  network = net
  setup   = sh"""
    login "$USER_NAME" "$PASSWORD" "$HEADER" "$KEYS"
  """ with {
    USER_NAME = login.user
    PASSWORD  = login.password
    HEADER    = "Bearer ${token}"
    FROM_ENV  = meta.env.SECRET_OF_ENV
    if port != none { PORT = port }
    KEYS      = keys.count
  }
}

group managers: swarm.Manager {
  machine = node
  member m1 { ip = 172.31.16.101, volume = { size = 20GiB } }
}

group workers: swarm.Worker {
  machine = node
  count   = size
}

output user = login.user

test "with two" with { size = 2 } {
  require workers.count == 2 else "it has two"
}
"#;

/// A working directory, which is searched for secrets, and a directory of input files, which is
/// not.
struct Project {
    work: tempfile::TempDir,
    given: tempfile::TempDir,
    printed: Vec<(String, Vec<u8>)>,
    controller: Option<Child>,
}

impl Drop for Project {
    fn drop(&mut self) {
        self.stop_controller();
    }
}

impl Project {
    fn new() -> Self {
        let directory = || tempfile::tempdir().expect("a directory");
        let project = Self {
            work: directory(),
            given: directory(),
            printed: Vec::new(),
            controller: None,
        };
        project.write("demo.kit", FILE);
        project
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.work.path().join(name), text).expect("a file");
    }

    /// Writes an input file with secrets and returns its path.
    fn write_secret(&self, name: &str, text: &str) -> String {
        let path = self.given.path().join(name);
        std::fs::write(&path, text).expect("a file");
        // Files with secrets must not be readable by others.
        std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o600))
            .expect("a mode");
        path.to_str().expect("a path").to_owned()
    }

    fn command(&self, arguments: &[&str], variables: &[(&str, &str)]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kitc"));
        command
            .args(arguments)
            .current_dir(self.work.path())
            .env_remove("KIT_STATE_DIR")
            .stdin(Stdio::null());
        command
            .env("SECRET_OF_ENV", format!("{CANARY}-env"))
            .env("KIT_PUBLIC_PARAMS", "login.user")
            .env("RUST_BACKTRACE", "full")
            .env("TOKEN_1", format!("{CANARY}-1"))
            .env("TOKEN_2", format!("{CANARY}-2"))
            .envs(variables.iter().copied());
        command
    }

    /// Runs `kitc` and keeps its output for the search.
    fn run_with(&mut self, arguments: &[&str], variables: &[(&str, &str)]) -> (i32, String) {
        let output = self
            .command(arguments, variables)
            .output()
            .expect("kitc starts");
        let what = arguments.join(" ");
        let printed = String::from_utf8_lossy(&output.stdout).into_owned()
            + &String::from_utf8_lossy(&output.stderr);
        self.printed
            .push((format!("standard output of {what}"), output.stdout));
        self.printed
            .push((format!("standard error of {what}"), output.stderr));
        let code = output
            .status
            .code()
            .unwrap_or_else(|| panic!("{what} ended by a signal"));
        assert_ne!(code, 70, "{what} panicked:\n{printed}");
        (code, printed)
    }

    fn run(&mut self, arguments: &[&str]) -> (i32, String) {
        self.run_with(arguments, &[])
    }

    #[track_caller]
    fn ok(&mut self, arguments: &[&str]) -> String {
        let (code, printed) = self.run(arguments);
        assert_eq!(code, 0, "{}:\n{printed}", arguments.join(" "));
        printed
    }

    #[track_caller]
    fn wrong(&mut self, arguments: &[&str]) {
        let (code, printed) = self.run(arguments);
        assert_eq!(code, 1, "{}:\n{printed}", arguments.join(" "));
    }

    /// Keeps the responses of the controller's HTTP server for the search.
    fn record_http_responses(&mut self) {
        let printed = std::fs::read_to_string(self.work.path().join("watch.err"))
            .expect("its standard error");
        let address = printed
            .lines()
            .find_map(|line| line.strip_prefix("listening on http://"))
            .expect("the address");
        for path in [
            "/",
            "/live.json",
            "/status.json",
            "/metrics",
            "/healthz",
            "/nothing",
        ] {
            let mut stream = TcpStream::connect(address.trim_end_matches('/')).expect("it listens");
            stream
                .write_all(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes())
                .expect("it reads");
            let mut answer = Vec::new();
            stream.read_to_end(&mut answer).expect("an answer");
            assert!(
                answer.starts_with(b"HTTP/1.1 ") && answer.len() > 200,
                "{}",
                String::from_utf8_lossy(&answer)
            );
            self.printed.push((format!("response at {path}"), answer));
        }
    }

    fn stop_controller(&mut self) {
        if let Some(mut controller) = self.controller.take() {
            controller.kill().expect("it runs until it is killed");
            controller.wait().expect("it ends");
        }
    }

    /// Returns the outputs and files that contain a secret.
    fn found(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (what, bytes) in &self.printed {
            if holds_canary(bytes) {
                found.push(format!("{what}:\n{}", String::from_utf8_lossy(bytes)));
            }
        }
        let mut files = Vec::new();
        files_below(self.work.path(), &mut files);
        assert!(!files.is_empty());
        found.extend(
            files
                .into_iter()
                .filter(|file| holds_canary(&std::fs::read(file).unwrap_or_default()))
                .map(|file| file.display().to_string()),
        );
        found
    }
}

fn holds_canary(bytes: &[u8]) -> bool {
    // The secret port is a number, so it has its own canary: one that no hash has by chance.
    [CANARY, "486135902771"].iter().any(|canary| {
        bytes
            .windows(canary.len())
            .any(|part| part == canary.as_bytes())
    })
}

fn files_below(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).expect("a directory").flatten() {
        let path = entry.path();
        if path.is_dir() {
            files_below(&path, found)
        } else {
            found.push(path)
        }
    }
}

/// Arguments and environment variables that set the parameters.
type ParameterSource = (Vec<String>, Vec<(&'static str, String)>);

/// Returns all parameter_sources to set the parameters.
fn parameter_sources(project: &Project) -> Vec<ParameterSource> {
    let login = format!("{{\"user\": \"ada\", \"password\": \"{CANARY}-login\"}}");
    let keys = format!("[\"{CANARY}-a\", \"{CANARY}-b\"]");
    let words = |words: &[&str]| {
        words
            .iter()
            .map(|word| (*word).to_owned())
            .collect::<Vec<_>>()
    };
    let json = project.write_secret(
        "given.json",
        &format!(
            "{{\n  \"token\": \"{CANARY}-json\",\n  \"login\": {login},\n  \"port\": 486135902771, \"keys\": {keys}\n}}\n"
        ),
    );
    let toml = project.write_secret(
        "given.toml",
        &format!("token = \"{CANARY}-toml\"\nport = 486135902771\nkeys = {keys}\n[login]\nuser = \"ada\"\npassword = \"{CANARY}-login\"\n"),
    );
    let kit = project.write_secret(
        "given.kit",
        &format!("token = \"{CANARY}-kit\"\nport = 486135902771\nkeys = {keys}\nlogin = {{ user = \"ada\", password = \"{CANARY}-login\" }}\n"),
    );
    let file = project.write_secret("token", &format!("{CANARY}-file\n"));
    vec![
        (words(&["--params", &kit]), Vec::new()),
        (
            words(&[
                "--secret",
                &format!("token=@{file}"),
                "--secret",
                "port=env:PORT_OF_ENV",
            ]),
            vec![("PORT_OF_ENV", "486135902771".to_owned())],
        ),
        (
            words(&[
                "--set",
                &format!("token={CANARY}-set"),
                "--set",
                &format!("login={login}"),
                "--set",
                "port=486135902771",
                "--set",
                &format!("keys={keys}"),
            ]),
            Vec::new(),
        ),
        (
            Vec::new(),
            vec![
                ("KIT_PARAM_TOKEN", format!("{CANARY}-variable")),
                ("KIT_PARAM_LOGIN", login.clone()),
                ("KIT_PARAM_PORT", "486135902771".to_owned()),
                ("KIT_PARAM_KEYS", keys.clone()),
            ],
        ),
        (words(&["--params", &json]), Vec::new()),
        (words(&["--params", &toml]), Vec::new()),
    ]
}

#[test]
fn commands_print_no_secrets() {
    let mut project = Project::new();
    for (arguments, variables) in parameter_sources(&project) {
        let variables: Vec<(&str, &str)> = variables
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
            .collect();
        let verbs: [&[&str]; 8] = [
            &["check", "demo.kit"],
            &["check", "--shell", "--format", "json", "demo.kit"],
            &["compile", "demo.kit"],
            &["compile", "demo.kit", "--pretty", "-o", "graph.json"],
            &["explain", "managers.m1", "demo.kit"],
            &["plan", "demo.kit"],
            &["plan", "demo.kit", "--format", "json"],
            &["simulate", "demo.kit", "--kill", "leader@60s"],
        ];
        for verb in verbs {
            let all: Vec<&str> = verb
                .iter()
                .copied()
                .chain(arguments.iter().map(String::as_str))
                .collect();
            let (code, printed) = project.run_with(&all, &variables);
            assert_eq!(code, 0, "{all:?}:\n{printed}");
        }
        project.ok(&["test", "demo.kit"]);
    }
    let graph = std::fs::read_to_string(project.work.path().join("graph.json")).expect("a graph");
    for name in ["token", "login.password", "meta.env.SECRET_OF_ENV", "port"] {
        assert!(
            graph.contains(&format!("{{\n              \"$secret\": \"{name}\""))
                || graph.contains(&format!("\"$secret\": \"{name}\"")),
            "{name} is not in\n{graph}"
        );
    }
    assert_eq!(project.found(), [] as [String; 0]);
}

#[test]
fn errors_contain_no_secrets() {
    let mut project = Project::new();
    let types = [
        "secret<int>",
        "secret<ip>",
        "secret<\"a\" | \"b\">",
        "secret<Long>",
        "list<secret<string>>",
        "{ a: string, token: secret<int> }",
        "{ a: string }",
    ];
    for (number, ty) in types.iter().enumerate() {
        let name = format!("wrong-{number}.kit");
        let declared = format!(
            "param token: {ty}\ntype Long = string where it.length > 90 else \"${{it}} is short\"\n"
        );
        project.write(
            &name,
            &FILE
                .replace("param token: secret<string>\n", &declared)
                .replace("    HEADER    = \"Bearer ${token}\"\n", ""),
        );
        // Values without a secret type may be printed, so they contain none.
        let given = if ty.contains("secret") {
            format!("{CANARY}-1")
        } else {
            "none".to_owned()
        };
        let json = project.write_secret(
            "wrong.json",
            &format!("{{\"size\": \"x\", \"token\": \"{given}\"}}"),
        );
        let toml = project.write_secret(
            "wrong.toml",
            &format!("size = \"x\"\ntoken = \"{given}\"\n"),
        );
        for verb in [
            &["check"] as &[&str],
            &["check", "--format", "json"],
            &["compile"],
            &["plan"],
            &["apply", "--yes"],
        ] {
            let verb: Vec<&str> = verb.iter().copied().chain([name.as_str()]).collect();
            project.wrong(&[&verb[..], &["--set", &format!("token={given}")]].concat());
            project.wrong(&[&verb[..], &["--params", &json]].concat());
            project.wrong(&[&verb[..], &["--params", &toml]].concat());
        }
    }
    // Invalid `--secret`, and a file that others can read.
    project.wrong(&[
        "compile",
        "wrong-0.kit",
        "--secret",
        "token=env:SECRET_OF_ENV",
    ]);
    project.wrong(&[
        "compile",
        "demo.kit",
        "--secret",
        &format!("token={CANARY}-1"),
    ]);
    let open = project.write_secret("open.json", &format!("{{\"token\": \"{CANARY}-1\"}}"));
    std::fs::set_permissions(&open, std::os::unix::fs::PermissionsExt::from_mode(0o644))
        .expect("a mode");
    project.wrong(&["compile", "demo.kit", "--params", &open]);
    // Misspelt names and invalid files.
    project.wrong(&["check", "demo.kit", "--set", &format!("tokne={CANARY}-1")]);
    for (name, text) in [
        (
            "broken.json",
            format!("{{\"token\": \"{CANARY}-1\", \"size\": }}"),
        ),
        ("text.json", format!("\"{CANARY}-1\"")),
        (
            "twice.json",
            format!("{{\"token\": \"{CANARY}-1\", \"token\": \"{CANARY}-2\"}}"),
        ),
        (
            "fraction.json",
            format!("{{\"login\": {{\"user\": 1.5, \"password\": \"{CANARY}-1\"}}}}"),
        ),
        (
            "inner.json",
            format!("{{\"login\": {{\"user\": \"a\", \"password\": {CANARY}}}}}"),
        ),
        ("broken.toml", format!("token = \"{CANARY}-1\nsize = \n")),
        (
            "date.toml",
            format!("token = \"{CANARY}-1\"\nsize = 1979-05-27\n"),
        ),
        ("word.kit", format!("token = {CANARY}\n")),
        ("type.kit", format!("token = {{ a = \"{CANARY}-1\" }}\n")),
        ("broken.kit", format!("token = \"{CANARY}-1\nsize = [\n")),
        ("more.kit", format!("token = \"{CANARY}-1\" {CANARY}\n")),
        (
            "twice.kit",
            format!("token = \"{CANARY}-1\"\ntoken = \"{CANARY}-2\"\n"),
        ),
        ("tokne.kit", format!("tokne = \"{CANARY}-1\"\n")),
        (
            "line.toml",
            format!("token = {{ a = \"{CANARY}-1\", b = 1.5 }}\n"),
        ),
    ] {
        let path = project.write_secret(name, &text);
        project.wrong(&["check", "demo.kit", "--params", &path]);
        project.wrong(&["compile", "demo.kit", "--params", &path]);
    }
    // A snapshot must not contain secrets.
    let snapshot = project.write_secret(
        "snapshot.json",
        &format!("{{\"env.SECRET_OF_ENV\": \"{CANARY}-1\", \"env.OTHER\": 3}}"),
    );
    project.wrong(&[
        "compile",
        "demo.kit",
        "--set",
        "token=x",
        "--metadata",
        &snapshot,
    ]);
    // A secret of the environment with another type.
    project.write(
        "number.kit",
        &FILE
            .replace(
                "SECRET_OF_ENV: secret<string>",
                "SECRET_OF_ENV: secret<int>",
            )
            .replace(
                ", password = meta.env.SECRET_OF_ENV }",
                ", password = token }",
            ),
    );
    project.wrong(&["compile", "number.kit", "--set", "token=x"]);
    assert_eq!(project.found(), [] as [String; 0]);
}

/// Tests the files, events and plans of a cluster from its creation to a rollback.
#[test]
fn clusters_store_no_secrets() {
    let mut project = Project::new();
    let token = |number: u32| format!("token={CANARY}-{number}");
    project.ok(&[
        "apply",
        "demo.kit",
        "--yes",
        "--pace",
        "20",
        "--set",
        &token(1),
    ]);
    let watching = project
        .command(
            &[
                "apply",
                "demo.kit",
                "--watch",
                "--as",
                "managers.m1",
                "--set",
                &token(1),
                "--listen",
                "127.0.0.1:0",
            ],
            &[],
        )
        .stdout(std::fs::File::create(project.work.path().join("watch.out")).expect("a file"))
        .stderr(std::fs::File::create(project.work.path().join("watch.err")).expect("a file"))
        .spawn()
        .expect("kitc starts");
    project.controller = Some(watching);
    let begun = Instant::now();
    while !project
        .work
        .path()
        .join(".kit/clusters/demo/members/managers.m1/head.json")
        .exists()
    {
        assert!(
            begun.elapsed() < Duration::from_secs(60),
            "the controller reads no cluster state"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
    assert!(
        project
            .ok(&["plan", "demo.kit", "--set", &token(1)])
            .contains("Plan: no changes")
    );
    project.ok(&["plan", "demo.kit", "--set", &token(1), "--set", "size=2"]);
    project.ok(&[
        "plan",
        "demo.kit",
        "--set",
        &token(2),
        "--set",
        "port=486135902771",
        "--format",
        "json",
    ]);
    // A changed secret changes the revision and replaces machines.
    let planned = project.ok(&["plan", "demo.kit", "--set", &token(2)]);
    assert!(
        planned.contains("Changed values:\n  token            secret changed\n"),
        "{planned}"
    );
    assert!(
        planned.contains("workers.1        replace machine, the new one first: a secret changed"),
        "{planned}"
    );
    // With a snapshot, secrets are unknown and stay unchanged.
    let snapshot = project.write_secret("snapshot.json", "{}");
    let planned = project.ok(&[
        "plan",
        "demo.kit",
        "--set",
        &token(1),
        "--metadata",
        &snapshot,
    ]);
    assert!(planned.contains("Plan: no changes"), "{planned}");
    project.ok(&[
        "apply",
        "--no-wait",
        "demo.kit",
        "--set",
        &token(2),
        "--set",
        "size=2",
        "--yes",
    ]);
    let planned = project.ok(&["plan", "demo.kit", "--set", &token(2), "--set", "size=2"]);
    assert!(!planned.contains("Changed values"), "{planned}");
    // A secret of an earlier revision is kept by its name and fingerprint.
    let planned = project.ok(&["plan", "demo.kit"]);
    assert!(
        planned.contains("token            (secret)         kept from revision"),
        "{planned}"
    );
    assert!(!planned.contains("Changed values"), "{planned}");
    // Without the cluster's key, the graph has no fingerprint of the secret.
    let compiled = |project: &mut Project, number: u32| {
        project.ok(&[
            "compile",
            "demo.kit",
            "--secret",
            &format!("token=env:TOKEN_{number}"),
        ])
    };
    let one = compiled(&mut project, 1);
    assert!(
        one == compiled(&mut project, 2) && !one.contains("fingerprint"),
        "{one}"
    );
    std::thread::sleep(Duration::from_millis(500));
    for verb in [
        &["status"] as &[&str],
        &["status", "--format", "json"],
        &["events"],
        &["history"],
    ] {
        project.run(verb);
    }
    project.record_http_responses();
    project.ok(&["pause"]);
    project.ok(&["resume"]);
    project.ok(&["rollback", "--yes"]);
    project.stop_controller();
    project.run(&["events"]);
    assert_eq!(project.found(), [] as [String; 0]);
    let mut files = Vec::new();
    files_below(&project.work.path().join(".kit"), &mut files);
    assert!(files.len() > 5, "the cluster has files: {files:?}");
}

/// Checks the search itself, with a parameter that is not secret.
#[test]
fn search_finds_canaries() {
    let mut project = Project::new();
    project.write(
        "demo.kit",
        &FILE.replace("param token: secret<string>", "param token: string"),
    );
    project.ok(&[
        "compile",
        "demo.kit",
        "--set",
        &format!("token={CANARY}-1"),
        "-o",
        "graph.json",
    ]);
    project.ok(&[
        "explain",
        "managers.m1",
        "demo.kit",
        "--set",
        &format!("token={CANARY}-1"),
    ]);
    let found = project.found();
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(
        found[0].starts_with("standard output of explain") && found[1].ends_with("graph.json"),
        "{found:?}"
    );
}
