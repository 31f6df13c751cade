//! The commands of a pull request, in a repository with a library and two environments.

use std::fs;
use std::path::Path;
use std::process::Command;

const CLUSTER: &str = r#"use std/sim
use std/swarm
use "./lib/base.kit"

param name: string
param size: int = 2
param spare: int = 0
param token: secret<string>

require spare < size else "more spare machines than machines"

cluster { name = name, provider = sim.Provider {}, leader = managers }

resource net = sim.Network { cidr = 10.0.0.0/16, subnet = 10.0.1.0/24 }

let node = sim.Machine { image = base.image, network = net }

group managers: swarm.Manager {
  machine = node
  for n in 1..=3 { member "m${n}" { ip = 10.0.1.0/24.host(10 + n), volume = { size = 20GiB } } }
}

group workers: swarm.Worker {
  machine = node with { setup = sh"""echo "$TOKEN" >/root/token""" with { TOKEN = token } }
  count   = size
  labels  = { tier = "web" }
}
"#;

struct Repository {
    directory: tempfile::TempDir,
}

/// Exit code, and standard output followed by standard error.
type Outcome = (i32, String);

impl Repository {
    /// Creates the repository, with all files committed on the branch `main`.
    fn new() -> Self {
        let repository = Self {
            directory: tempfile::tempdir().expect("a directory"),
        };
        repository.write("lib/base.kit", "let image = \"debian-13\"\n");
        repository.write("cluster.kit", CLUSTER);
        repository.write("envs/dev.kit", "name = \"dev\"\n");
        repository.write("envs/prod.params.toml", "name = \"prod\"\nsize = 3\n");
        repository.git(&["init", "--initial-branch=main"]);
        repository.commit();
        repository
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(path, text).expect("written");
    }

    fn edit(&self, name: &str, old: &str, new: &str) {
        let text = fs::read_to_string(self.path().join(name)).expect("the file");
        assert!(text.contains(old), "{name} has no {old}");
        self.write(name, &text.replace(old, new));
    }

    fn git(&self, arguments: &[&str]) {
        let output = Command::new("git")
            .args(["-c", "user.name=Ada", "-c", "user.email=ada@example.com"])
            .args(arguments)
            .env("GIT_CONFIG_GLOBAL", "/dev/null")
            .current_dir(self.path())
            .output()
            .expect("git runs");
        assert!(output.status.success(), "{output:?}");
    }

    fn commit(&self) {
        self.git(&["add", "."]);
        self.git(&["commit", "--message=change"]);
    }

    /// Returns a `kitc` command. Spaces separate the arguments.
    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kitc"));
        command
            .args(arguments.split(' '))
            .current_dir(self.path())
            .env_remove("KIT_STATE_DIR");
        command
    }

    fn kitc(&self, arguments: &str) -> Outcome {
        outcome(&mut self.command(arguments))
    }
}

fn outcome(command: &mut Command) -> Outcome {
    let output = command.output().expect("it runs");
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8(text).expect("UTF-8");
    (output.status.code().expect("an exit code"), text)
}

#[track_caller]
fn assert_outcome((code, text): Outcome, expected_code: i32, parts: &[&str]) {
    assert_eq!(code, expected_code, "{text}");
    for part in parts {
        assert!(text.contains(part), "no `{part}` in:\n{text}");
    }
}

#[test]
fn check_covers_each_parameter_file() {
    let repository = Repository::new();
    assert_eq!(repository.kitc("check ."), (0, "no errors\n".to_owned()));

    repository.write("envs/dev.kit", "size = \"two\"\n");
    repository.write("envs/prod.params.toml", "spare = 2\n");
    let errors = [
        "envs/dev.kit:1:8",
        "more spare machines than machines (with envs/prod.params.toml)",
        "2 errors",
    ];
    assert_outcome(repository.kitc("check ."), 1, &errors);
    assert_outcome(repository.kitc("check envs/dev.kit"), 1, &["1 error"]);
    assert_outcome(repository.kitc("check cluster.kit"), 0, &[]);
}

#[test]
fn check_warns_about_a_parameter_file_without_a_cluster_file() {
    let repository = Repository::new();
    repository.write("other.kit", CLUSTER);
    repository.write("envs/dev.kit", "token = \"hunter2\"\n");
    let (code, text) = repository.kitc("check envs/dev.kit");
    assert!(!text.contains("hunter2"), "{text}");
    assert_outcome((code, text), 0, &["KIT6025", "cluster.kit or other.kit"]);

    repository.write("envs/dev.kit", "# allow KIT6025: for both\nsize = 1\n");
    assert_outcome(
        repository.kitc("check envs/dev.kit --deny warnings"),
        0,
        &[],
    );
}

#[test]
fn check_ignores_variables_for_other_files() {
    use std::os::unix::ffi::OsStrExt as _;

    let repository = Repository::new();
    let check = |arguments: &str, variable: &str, value: &[u8]| {
        let value = std::ffi::OsStr::from_bytes(value);
        outcome(repository.command(arguments).env(variable, value))
    };
    assert_outcome(check("check lib/base.kit", "KIT_PARAM_OTHER", b"1"), 0, &[]);
    for (variable, value) in [
        ("KIT_PARAM_TOKEN", &b"abc"[..]),
        ("KIT_PARAM_SIZES", b"1"),
        ("KIT_PARAM_OTHER", b"\xff"),
    ] {
        assert_outcome(check("check . --deny warnings", variable, value), 0, &[]);
    }
    assert_outcome(check("check .", "KIT_PARAM_SIZE", b"two"), 1, &["KIT4002"]);
}

/// File and options of the environment `dev`.
const DEV: &str = "cluster.kit --params envs/dev.kit --secret token=@token";

impl Repository {
    /// Returns the value of `--expect` for a plan of `dev`.
    fn plan(&self, options: &str) -> String {
        let (_, text) = self.kitc(&format!("plan {DEV} {options} --format json"));
        let plan: serde_json::Value = serde_json::from_str(&text).expect(&text);
        plan["expect"].as_str().expect("a value").to_owned()
    }

    /// Runs `apply` or `commit` for `dev`, pinned to a plan.
    fn pinned(&self, command: &str, options: &str, plan: &str) -> Outcome {
        self.kitc(&format!("{command} {DEV} {options} --expect {plan} --yes"))
    }

    /// Creates `dev` by a pinned plan.
    fn with_cluster() -> Self {
        let repository = Self::new();
        repository.write("token", "one");
        let plan = repository.plan("--set size=1");
        assert!(plan.starts_with("new.."), "{plan}");
        let other = repository.pinned("apply", "--set size=2", &plan);
        assert_outcome(other, 1, &["KIT8065"]);
        assert!(!repository.path().join(".kit").exists());
        // The second command repeats an interrupted one.
        for _ in 0..2 {
            let created = repository.pinned("apply --pace 20", "--set size=1", &plan);
            assert_outcome(created, 0, &["is up to date"]);
        }
        repository
    }
}

#[test]
fn expect_refuses_another_target_or_start() {
    let repository = Repository::with_cluster();
    let reviewed = repository.plan("--set size=3");
    let history = repository.kitc("history");
    for command in ["apply", "commit"] {
        let other_size = repository.pinned(command, "--set size=5", &reviewed);
        assert_outcome(other_size, 1, &["KIT8065"]);
        repository.write("token", "two");
        let other_secret = repository.pinned(command, "--set size=3", &reviewed);
        assert_outcome(other_secret, 1, &["KIT8065"]);
        repository.write("token", "one");
    }
    assert_eq!(repository.kitc("history"), history);

    let colleague = repository.plan("--set size=2");
    let committed = repository.pinned("commit", "--set size=2", &colleague);
    assert_outcome(committed, 0, &["committed revision"]);
    for command in ["apply", "commit"] {
        let outdated = repository.pinned(command, "--set size=3", &reviewed);
        assert_outcome(outdated, 1, &["KIT8006"]);
    }
}

#[test]
fn only_one_of_several_pinned_commits_wins_a_race() {
    let repository = &Repository::with_cluster();
    let options = ["--set size=2", "--set size=3", "--set size=4"];
    let plans = options.map(|options| (options, repository.plan(options)));
    let outcomes = std::thread::scope(|scope| {
        let threads = plans.map(|(options, plan)| {
            scope.spawn(move || repository.pinned("commit", options, &plan))
        });
        threads.map(|thread| thread.join().expect("it ends"))
    });
    let (winners, losers): (Vec<_>, Vec<_>) =
        outcomes.into_iter().partition(|(code, _)| *code == 0);
    assert_eq!(winners.len(), 1, "{winners:?} {losers:?}");
    for loser in losers {
        assert_outcome(loser, 1, &["KIT8006"]);
    }
}

#[test]
fn empty_secret_is_an_error() {
    let repository = Repository::new();
    repository.write("token", "\n");
    let plan = repository.kitc(&format!("plan {DEV}"));
    assert_outcome(plan, 1, &["the secret `token` is empty"]);
}
