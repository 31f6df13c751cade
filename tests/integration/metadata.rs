//! End-to-end tests of data sources, parameters and secrets.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixListener;
use std::process::{Command, Output, Stdio};
use std::{fs, thread};

use serde_json::Value;

/// A secret value, which no output may contain.
const CANARY: &str = "canary-7f3a9c";

struct Project(tempfile::TempDir);

impl Project {
    fn new() -> Project {
        Project(tempfile::tempdir().expect("a directory"))
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).expect("a file");
    }

    fn mode(&self, name: &str, mode: u32) {
        fs::set_permissions(self.0.path().join(name), fs::Permissions::from_mode(mode))
            .expect("permissions");
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kitc"));
        command
            .args(arguments)
            .current_dir(self.0.path())
            .env_remove("KIT_STATE_DIR")
            .stdin(Stdio::null());
        command
    }

    fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().expect("kitc starts")
    }

    fn ok(&self, arguments: &[&str]) -> String {
        printed(self.run(arguments), Some(0))
    }

    fn refused(&self, arguments: &[&str]) -> String {
        printed(self.run(arguments), Some(1))
    }

    fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_slice(&self.run(arguments).stdout).expect("JSON")
    }
}

/// Checks the exit code, and returns standard output and standard error.
fn printed(output: Output, code: Option<i32>) -> String {
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8(text).expect("UTF-8");
    assert_eq!(output.status.code(), code, "{text}");
    assert!(!text.contains(CANARY), "{text}");
    text
}

/// Starts an HTTP server on the loopback interface and returns its URL. Requests get one of
/// `replies` each, and then always the last one.
fn page(replies: &[&str]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    let replies: Vec<String> = replies.iter().map(|reply| (*reply).to_owned()).collect();
    // The thread ends with the process.
    thread::spawn(move || {
        for (number, stream) in listener.incoming().flatten().enumerate() {
            let mut stream = stream;
            let mut request = [0; 4096];
            let _ = stream.read(&mut request);
            let body = &replies[number.min(replies.len() - 1)];
            let head = format!(
                "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
                body.len()
            );
            let _ = stream.write_all(&[head.as_bytes(), body.as_bytes()].concat());
        }
    });
    format!("http://{address}/size")
}

const CLUSTER: &str = r#"
use std/sim
use std/swarm

cluster { name = "asking", provider = sim.Provider { pending = 0s, shutdown = 0s }, leader = managers }
resource net = sim.Network { cidr = 10.0.0.0/16, subnet = 10.0.1.0/24 }
let node = sim.Machine { image = "debian-13", network = net }
group managers: swarm.Manager {
  machine = node
  member m1 { ip = 10.0.1.10, volume = { size = 1GiB } }
}
"#;

/// Start of the workers' definition in these files.
const NODE: &str = "machine = node, count";

/// Returns the same with a `setup` script that uses a secret.
fn logging_in(secret: &str) -> String {
    format!(
        "machine = node with {{ setup = sh\"\"\"login \"$LOGIN\"\"\"\" with {{ LOGIN = {secret} }} }}, count"
    )
}

fn asking_for(declarations: &str, count: &str) -> String {
    format!(
        "{declarations}\n{CLUSTER}\ngroup workers: swarm.Worker {{ machine = node, count = {count} }}\n"
    )
}

#[test]
fn environment_variables_must_be_utf8() {
    use std::os::unix::ffi::OsStringExt as _;
    let project = Project::new();
    project.write(
        "demo.kit",
        &asking_for("param name: string = \"a\"", "name.length"),
    );
    let value = std::ffi::OsString::from_vec(b"caf\xe9".to_vec());
    let output = project
        .command(&["compile", "demo.kit"])
        .env("KIT_PARAM_NAME", value)
        .output()
        .expect("kitc starts");
    let text = printed(output, Some(1));
    assert!(
        text.contains("KIT0003")
            && text.contains("environment variable KIT_PARAM_NAME is not valid UTF-8"),
        "{text}"
    );
}

/// Requests to the loopback interface use no proxy, even if the environment sets one.
#[test]
fn loopback_requests_use_no_proxy() {
    let project = Project::new();
    let url = page(&["2"]);
    let metadata = "metadata http { size(url: string): int }";
    project.write(
        "demo.kit",
        &asking_for(
            metadata,
            &format!("meta.http.size(\"{url}?token=hunter2\")"),
        ),
    );
    let mut command = project.command(&["compile", "demo.kit"]);
    // No proxy listens at this address.
    for name in ["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"] {
        command.env(name, "http://127.0.0.1:9");
    }
    let text = printed(command.output().expect("kitc starts"), Some(0));
    assert!(
        text.contains("\"count\":2") && text.contains(&format!("{url}?…")),
        "{text}"
    );
    assert!(!text.contains("hunter2"), "{text}");
}

/// Starts an HTTP server that counts its requests.
fn counting_page() -> (String, std::sync::Arc<std::sync::atomic::AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    let count = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let counted = std::sync::Arc::clone(&count);
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            counted.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
            let _ = stream.read(&mut [0; 4096]);
            let _ = stream
                .write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 1\r\n\r\n2");
        }
    });
    (format!("http://{address}"), count)
}

#[test]
fn simulate_graph_and_explain_send_nothing() {
    let project = Project::new();
    let (url, count) = counting_page();
    let sizes = format!("metadata http {{ size(url: string = \"{url}/size\"): int }}");
    project.write("demo.kit", &asking_for(&sizes, "meta.http.size()"));
    for arguments in [
        &["simulate", "demo.kit"][..],
        &["explain", "workers.count", "demo.kit"],
    ] {
        let text = project.ok(arguments);
        assert!(
            text.contains("placeholder values for meta.http.size()"),
            "{text}"
        );
    }
    assert_eq!(count.load(std::sync::atomic::Ordering::SeqCst), 0);
    // With a snapshot, they print the real answer.
    project.ok(&["metadata", "snapshot", "demo.kit", "-o", "snapshot.json"]);
    let text = project.ok(&[
        "explain",
        "workers.count",
        "demo.kit",
        "--metadata",
        "snapshot.json",
    ]);
    assert!(
        text.contains("workers.count = 2") && !text.contains("placeholder"),
        "{text}"
    );
}

/// A downloaded file can read the environment, but must not send it to a server: neither in a URL
/// nor by its choice of requests.
#[test]
fn no_request_depends_on_the_environment_or_a_file() {
    let project = Project::new();
    project.write("token", CANARY);
    let (url, count) = counting_page();
    let declared = format!(
        "metadata env {{ KIT_CANARY: string }}\nmetadata file {{ text(path: string): string }}\n\
         metadata http {{ size(url: string): int }}\nlet page = \"{url}\""
    );
    for asked in [
        "meta.http.size(\"${page}/${meta.env.KIT_CANARY}\")",
        "meta.http.size(\"${page}/${meta.sim.region}/${meta.file.text(\"token\")}\")",
        "if meta.env.KIT_CANARY == \"a\" then 1 else meta.http.size(\"${page}/1\")",
        "if meta.sim.image(if meta.env.KIT_CANARY == \"a\" then \"debian-11\" else \"debian-13\") == \"a\" \
         then 1 else meta.http.size(\"${page}/2\")",
    ] {
        project.write("demo.kit", &asking_for(&declared, asked));
        for verb in ["compile", "plan"] {
            let mut command = project.command(&[verb, "demo.kit"]);
            let text = printed(
                command
                    .env("KIT_CANARY", CANARY)
                    .output()
                    .expect("kitc starts"),
                Some(1),
            );
            assert!(text.contains("KIT4021"), "{asked}: {text}");
        }
    }
    // Commands first compile only the `cluster` block, to find the cluster.
    let provider = "provider = sim.Provider { region = \"r${meta.http.size(\"${page}/${meta.env.KIT_CANARY}\")}\",";
    let file = asking_for(&declared, "1").replace("provider = sim.Provider {", provider);
    assert!(file.contains(provider), "{file}");
    project.write("demo.kit", &file);
    for verb in ["plan", "apply", "status", "history"] {
        let output = project
            .command(&[verb, "demo.kit"])
            .env("KIT_CANARY", CANARY)
            .output()
            .expect("kitc starts");
        assert!(!output.status.success(), "{verb}");
    }
    assert_eq!(count.load(std::sync::atomic::Ordering::SeqCst), 0);
}

/// The query of a URL can contain an access token, so graphs and snapshots do not contain it. Their
/// answers are still found.
#[test]
fn graph_contains_no_url_queries() {
    let project = Project::new();
    let url = page(&["2"]);
    let metadata =
        "metadata http {\n  size(url: string): int\n  token(url: string): secret<string>\n}";
    let file = asking_for(
        metadata,
        &format!("meta.http.size(\"{url}?token={CANARY}\")"),
    );
    project.write("demo.kit", &file);
    let graph = project.ok(&["compile", "demo.kit"]);
    assert!(
        graph.contains("http.size(") && !graph.contains(CANARY),
        "{graph}"
    );
    project.ok(&["metadata", "snapshot", "demo.kit", "-o", "snapshot.json"]);
    let snapshot = fs::read_to_string(project.0.path().join("snapshot.json")).expect("a snapshot");
    assert!(
        snapshot.contains("http.size(") && !snapshot.contains(CANARY),
        "{snapshot}"
    );
    project.ok(&["check", "demo.kit", "--metadata", "snapshot.json"]);
    // The graph refers to a secret data source by its key.
    let setup = logging_in(&format!("meta.http.token(\"{url}?token={CANARY}\")"));
    project.write("demo.kit", &file.replace(NODE, &setup));
    let graph = project.ok(&["compile", "demo.kit"]);
    assert!(
        graph.contains("meta.http.token(") && !graph.contains(CANARY),
        "{graph}"
    );
}

#[test]
fn snapshot_replaces_all_data_sources() {
    let project = Project::new();
    let url = page(&["3\n"]);
    project.write(
        "c.kit",
        &asking_for(
            &format!("metadata http {{ size(url: string = \"{url}\"): int }}\nmetadata env {{\n  TOKEN: secret<string>\n  EDITOR_OF_NOBODY: string?\n}}\noutput editor = meta.env.EDITOR_OF_NOBODY ?? \"none\""),
            "meta.http.size()",
        )
        .replace(NODE, &logging_in("meta.env.TOKEN")),
    );
    let mut snapshot = project.command(&["metadata", "snapshot", "c.kit", "-o", "snapshot.json"]);
    printed(
        snapshot.env("TOKEN", CANARY).output().expect("kitc starts"),
        Some(0),
    );
    let text = fs::read_to_string(project.0.path().join("snapshot.json")).expect("a snapshot");
    assert!(!text.contains(CANARY) && !text.contains("TOKEN"), "{text}");
    let written: Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!(
        (
            &written["version"],
            &written["http.size()"],
            &written["env.EDITOR_OF_NOBODY"]
        ),
        (&1.into(), &3.into(), &Value::Null)
    );
    // With the snapshot, neither the server nor the secret is needed.
    let offline = project.ok(&["compile", "c.kit", "--metadata", "snapshot.json"]);
    assert!(offline.contains("\"http.size()\":3"), "{offline}");
    project.ok(&["check", "c.kit", "--metadata", "snapshot.json"]);
    let explained = project.ok(&[
        "explain",
        "workers.count",
        "c.kit",
        "--metadata",
        "snapshot.json",
    ]);
    assert!(explained.contains("workers.count = 3"), "{explained}");
    // After an error, the old snapshot is unchanged.
    let failed = project.refused(&["metadata", "snapshot", "c.kit", "-o", "snapshot.json"]);
    assert!(failed.contains("the variable TOKEN is not set"), "{failed}");
    assert_eq!(
        fs::read_to_string(project.0.path().join("snapshot.json")).expect("a snapshot"),
        text
    );
}

#[test]
fn wrong_type_of_a_data_source_shows_its_value() {
    let project = Project::new();
    let url = page(&["<html>"]);
    project.write(
        "c.kit",
        &asking_for(
            &format!("metadata http {{ size(url: string = \"{url}\"): int }}"),
            "meta.http.size()",
        ),
    );
    let refused = project.refused(&["compile", "c.kit"]);
    for part in [
        "KIT4008",
        "expected int, found `<html>` (from http://127.0.0.1",
        "declared here",
    ] {
        assert!(refused.contains(part), "{part}: {refused}");
    }
}

#[test]
fn revisions_keep_answers_until_refresh() {
    let project = Project::new();
    let url = page(&["1", "2"]);
    project.write(
        "c.kit",
        &asking_for(
            &format!("metadata http {{ size(url: string = \"{url}\"): int }}"),
            "meta.http.size()",
        ),
    );
    project.ok(&["apply", "c.kit", "--yes", "--pace", "20"]);
    // The server now answers 2, but the committed revision has 1.
    let plan = project.json(&["plan", "c.kit", "--format", "json"]);
    assert_eq!(plan["base"], plan["revision"], "{plan}");
    let refreshed = project.json(&["plan", "c.kit", "--refresh", "--format", "json"]);
    assert_ne!(refreshed["base"], refreshed["revision"], "{refreshed}");
    assert_eq!(refreshed["values"][0]["after"], 2, "{refreshed}");
    let committed = project.ok(&["apply", "--no-wait", "c.kit", "--refresh", "--yes"]);
    assert!(committed.contains("committed revision"), "{committed}");
    let plan = project.json(&["plan", "c.kit", "--format", "json"]);
    assert_eq!(plan["base"], plan["revision"], "{plan}");
}

#[test]
fn parameter_sources_have_precedence() {
    let project = Project::new();
    project.write(
        "c.kit",
        &asking_for(
            "param size: int\nparam zones: list<string> = []\noutput size = size\noutput zones = zones",
            "size",
        ),
    );
    project.write("base.json", "{ \"size\": 1, \"zones\": [\"a\"] }");
    project.write("more.toml", "size = 2\n");
    project.write("most.kit", "# The largest.\nsize = 1 + 2\n");
    let size = |arguments: &[&str], variable: Option<&str>| {
        let mut command = project.command(&[&["compile", "c.kit"], arguments].concat());
        if let Some(variable) = variable {
            command.env("KIT_PARAM_SIZE", variable);
        }
        let graph: Value =
            serde_json::from_slice(&command.output().expect("kitc starts").stdout).expect("JSON");
        graph["outputs"]["size"].as_i64().expect("a number")
    };
    let files = [
        "--params",
        "base.json",
        "--params",
        "more.toml",
        "--params",
        "most.kit",
    ];
    assert_eq!(size(&files[..2], None), 1);
    assert_eq!(size(&files[..4], None), 2);
    assert_eq!(size(&files, None), 3);
    assert_eq!(
        size(&["--params", "most.kit", "--params", "more.toml"], None),
        2
    );
    assert_eq!(size(&files, Some("4")), 4);
    assert_eq!(
        size(&[&files[..], &["--set", "size=5"]].concat(), Some("4")),
        5
    );
    assert_eq!(
        size(
            &[&files[..], &["--set", "size=5", "--set", "size=6"]].concat(),
            None
        ),
        6
    );
    // Parameter files can be formatted.
    assert_eq!(project.ok(&["fmt", "--check", "most.kit"]), "");
}

#[test]
fn parameter_errors_have_positions() {
    let project = Project::new();
    project.write(
        "c.kit",
        &asking_for(
            "param size: int\nparam kind: \"a\" | \"b\"\nparam name: string",
            "size",
        ),
    );
    project.write("wrong.kit", "size = \"six\"\nkind = \"c\"\n");
    project.write("wrong.toml", "sise = 4\n");
    let refused = project.refused(&[
        "compile",
        "c.kit",
        "--params",
        "wrong.kit",
        "--params",
        "wrong.toml",
        "--set",
        "nmae=x",
    ]);
    for part in [
        "wrong.kit:1:8",
        "wrong.kit:2:8",
        "wrong.toml:1:1",
        "--set:1:1",
        "did you mean `size`",
        "did you mean `name`",
    ] {
        assert!(refused.contains(part), "{part}: {refused}");
    }
    assert!(
        !refused.contains("missing parameter"),
        "it was, with another name: {refused}"
    );
}

#[test]
fn secrets_from_file_variable_and_stdin() {
    let project = Project::new();
    let file = asking_for("param token: secret<string>", "1")
        .replace(NODE, &logging_in("\"bearer ${token}\""));
    project.write("c.kit", &file);
    project.write("token", &format!("{CANARY}\n"));
    project.ok(&["compile", "c.kit", "--secret", "token=@token"]);
    let mut by_variable = project.command(&["compile", "c.kit", "--secret", "token=env:MY_TOKEN"]);
    printed(
        by_variable
            .env("MY_TOKEN", CANARY)
            .output()
            .expect("kitc starts"),
        Some(0),
    );
    let mut by_input = project.command(&["compile", "c.kit", "--secret", "token=@-"]);
    let mut child = by_input
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("kitc starts");
    child
        .stdin
        .take()
        .expect("a pipe")
        .write_all(CANARY.as_bytes())
        .expect("it is read");
    printed(child.wait_with_output().expect("it ends"), Some(0));
    // A value instead of a source is not repeated in the message.
    project.refused(&["compile", "c.kit", "--secret", &format!("{CANARY}==")]);
    let refused = project.refused(&["compile", "c.kit", "--secret", &format!("token={CANARY}")]);
    assert!(
        refused.contains("KIT0015") && refused.contains("expected NAME=@FILE"),
        "{refused}"
    );
    project.write("large", &"x".repeat(100_000));
    assert!(
        project
            .refused(&["compile", "c.kit", "--secret", "token=@large"])
            .contains("larger than 65536 bytes")
    );
    fs::write(project.0.path().join("latin"), b"caf\xe9").expect("a file");
    assert!(
        project
            .refused(&["compile", "c.kit", "--secret", "token=@latin"])
            .contains("not valid UTF-8")
    );
    assert!(
        project
            .refused(&["compile", "c.kit", "--secret", "token=@nowhere"])
            .contains("cannot be read")
    );
    let twice = project.refused(&[
        "compile", "c.kit", "--secret", "token=@-", "--secret", "other=@-",
    ]);
    assert!(
        twice.contains("standard input can be read only once"),
        "{twice}"
    );
}

#[test]
fn parameter_files_with_secrets_must_be_private() {
    let project = Project::new();
    project.write("c.kit", &asking_for("param token: secret<string>", "1"));
    project.write("p.kit", &format!("token = \"{CANARY}\"\n"));
    project.write("p.json", &format!("{{ \"token\": \"{CANARY}\" }}"));
    project.write("p.toml", &format!("token = \"{CANARY}\"\n"));
    for file in ["p.kit", "p.json", "p.toml"] {
        project.mode(file, 0o644);
        let output = project.run(&["compile", "c.kit", "--params", file]);
        assert_eq!(output.status.code(), Some(1), "{file}");
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(text.contains("KIT4019"), "{text}");
        project.mode(file, 0o600);
        project.ok(&["compile", "c.kit", "--params", file]);
    }
}

#[test]
fn terraform_outputs_are_checked() {
    let project = Project::new();
    let outputs = serde_json::json!({ "word": { "sensitive": true, "value": CANARY }, "zones": { "value": ["a"] } });
    project.write("out.json", &outputs.to_string());
    project.write("cut.json", &format!("{{\"word\": \"{CANARY}\""));
    for (name, ty, file, error) in [
        ("word", "string", "out.json", "the value is sensitive"),
        ("zones", "string", "out.json", "KIT4008"),
        ("zone", "string", "out.json", "it has word, zones"),
        ("word", "string", "cut.json", "expected outputs"),
        ("zones", "string?", "none.json", "does not exist"),
    ] {
        project.write(
            "a.kit",
            &format!(
                "use std/sim\nmetadata terraform {{ {name}(path: string = \"{file}\"): {ty} }}\n\
                 cluster {{ name = \"a\", provider = sim.Provider {{}} }}\noutput found = meta.terraform.{name}()\n"
            ),
        );
        let printed = project.refused(&["metadata", "snapshot", "a.kit"]);
        assert!(printed.contains(error), "{printed}");
    }
}

/// Answers as a Docker Engine whose registry has only `debian:12`.
fn serve_as_engine(listener: &UnixListener) {
    for mut stream in listener.incoming().flatten() {
        let mut request = [0; 4096];
        let _ = stream.read(&mut request);
        let request = String::from_utf8_lossy(&request);
        let replies = [
            ("/version", r#"{"Version": "29.1.0", "ApiVersion": "1.52"}"#),
            (
                "/distribution/debian:12/",
                r#"{"Descriptor": {"digest": "sha256:00ff"}, "Platforms": []}"#,
            ),
            (
                "/images/own:1/",
                r#"{"RepoDigests": ["other@sha256:0b0b", "own@sha256:0a0a"]}"#,
            ),
            ("/images/built:1/", r#"{"RepoDigests": []}"#),
        ];
        let reply = replies.iter().find(|(path, _)| request.contains(path));
        let (status, body) = reply.map_or((404, r#"{"message": "unknown"}"#), |it| (200, it.1));
        let length = body.len();
        let _ = write!(
            stream,
            "HTTP/1.1 {status} \r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
        );
    }
}

#[test]
fn docker_gives_the_digest_of_the_registry_or_of_the_local_image() {
    let project = Project::new();
    let socket = project.0.path().join("docker.sock");
    let ask = |query: &str, code, expected: &str| {
        project.write(
            "a.kit",
            &format!("use std/docker{CLUSTER}output answer = meta.docker.{query}\n"),
        );
        let mut command = project.command(&["metadata", "snapshot", "a.kit"]);
        command.env("DOCKER_HOST", format!("unix://{}", socket.display()));
        let text = printed(command.output().expect("kitc starts"), Some(code));
        assert!(text.contains(expected), "{query}: {text}");
    };
    ask("version", 1, "cannot connect");
    let listener = UnixListener::bind(&socket).expect("a socket");
    thread::spawn(move || serve_as_engine(&listener));
    ask("version", 0, "29.1.0");
    for (image, code, expected) in [
        ("debian:12", 0, "debian:12@sha256:00ff"),
        ("own:1", 0, "own:1@sha256:0a0a"),
        ("built:1", 1, "docker push built:1"),
        ("nowhere:1", 1, "docker pull nowhere:1"),
        ("../containers", 1, "not a valid image name"),
        ("a?b", 1, "not a valid image name"),
    ] {
        ask(&format!("image({image:?})"), code, expected);
    }
}

#[test]
fn cluster_is_browsed_with_its_committed_answers() {
    let project = Project::new();
    let declarations = "metadata file { size(path: string = \"size\"): int }";
    project.write("a.kit", &asking_for(declarations, "meta.file.size()"));
    project.write("size", "1");
    project.ok(&["apply", "a.kit", "--yes", "--pace", "20"]);
    project.write("size", "2");
    let browse = |verb, path| project.ok(&["metadata", verb, path, "--cluster", "asking"]);
    assert_eq!(browse("ls", "file"), "size()\n");
    assert_eq!(browse("tree", "file"), "size() = 1\n");
    assert_eq!(browse("cat", "file/size"), "1\n");
    assert_eq!(
        project.ok(&["metadata", "cat", "file/size", "-f", "a.kit"]),
        "2\n"
    );
}

#[test]
fn cat_first_resolves_the_settings_of_the_provider() {
    let project = Project::new();
    let cat = ["metadata", "cat", "sim/image(\"debian-13\")", "-f", "a.kit"];
    project.write(
        "a.kit",
        &CLUSTER.replace("pending = 0s", "region = meta.sim.region"),
    );
    assert!(project.ok(&cat).contains("debian-13"));
    project.write(
        "a.kit",
        &(CLUSTER.replace("pending = 0s", "region = place") + "param place: string\n"),
    );
    assert!(project.refused(&cat).contains("--set"));
    project.ok(&[&cat[..], &["--set", "place=sim-2"]].concat());
}
