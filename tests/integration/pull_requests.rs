//! The commands of a pull request, in a repository with a library and two environments.

mod secrecy;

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
        repository.environment("dev", "name = \"dev\"\n");
        repository.environment("prod", "name = \"prod\"\nsize = 3\n");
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

    /// Writes `envs/NAME.kit` for `cluster.kit`.
    fn environment(&self, name: &str, values: &str) {
        self.write(
            &format!("envs/{name}.kit"),
            &format!("{values}use \"../cluster.kit\"\n"),
        );
    }

    fn link(&self, name: &str, target: impl AsRef<Path>) {
        std::os::unix::fs::symlink(target, self.path().join(name)).expect("a link");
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

    repository.environment("dev", "size = \"two\"\n");
    repository.environment("prod", "spare = 2\n");
    let errors = [
        "envs/dev.kit:1:8",
        "more spare machines than machines (with envs/prod.kit)",
        "2 errors",
    ];
    assert_outcome(repository.kitc("check ."), 1, &errors);
    assert_outcome(repository.kitc("check envs/dev.kit"), 1, &["1 error"]);
    assert_outcome(repository.kitc("check cluster.kit"), 0, &[]);
}

#[test]
fn check_warns_about_a_parameter_file_without_a_cluster_file() {
    let repository = Repository::new();
    repository.write("envs/other.kit", "token = \"hunter2\"\n");
    let (code, text) = repository.kitc("check envs/other.kit");
    assert!(!text.contains("hunter2"), "{text}");
    assert_outcome((code, text), 0, &["KIT6025", "`use \"../cluster.kit\"`"]);

    repository.write("envs/other.kit", "# allow KIT6025: for both\nsize = 1\n");
    assert_outcome(repository.kitc("check . --deny warnings"), 0, &[]);
}

#[test]
fn malformed_parameter_file_is_never_quoted() {
    let repository = Repository::new();
    for content in ["token: \"hunter2\"\n", "token = \"hunter2\n"] {
        repository.environment("dev", content);
        for command in ["check .", "fmt --check .", "compile envs/dev.kit"] {
            let (code, text) = repository.kitc(command);
            assert!(!text.contains("hunter2"), "{command}: {text}");
            assert_outcome((code, text), 1, &["envs/dev.kit:1:"]);
        }
    }
}

#[test]
fn environment_is_refused_for_another_cluster_file() {
    let repository = Repository::new();
    repository.write("other.kit", CLUSTER);
    for command in ["plan", "status"] {
        let outcome = repository.kitc(&format!("{command} other.kit --params envs/dev.kit"));
        assert_outcome(
            outcome,
            1,
            &["envs/dev.kit is an environment of cluster.kit"],
        );
    }
}

#[test]
fn two_environments_of_one_cluster_are_an_error() {
    let repository = Repository::new();
    repository.environment("qa", "name = \"prod\"\nsize = 1\n");
    assert_outcome(
        repository.kitc("apply envs/qa.kit --yes"),
        1,
        &["envs/prod.kit is an environment of cluster prod, too"],
    );
    assert_outcome(
        repository.kitc("check ."),
        1,
        &["envs/prod.kit is an environment of cluster prod, too"],
    );
    assert_outcome(
        repository.kitc("diff main ."),
        1,
        &["both define cluster prod"],
    );
    assert_outcome(
        repository.kitc("diff main envs/qa.kit"),
        0,
        &["Cluster prod (simulated): 2 to delete"],
    );
}

#[test]
fn command_never_acts_on_the_cluster_of_another_environment() {
    let repository = Repository::with_cluster();
    for command in [
        "pause", "resume", "status", "rollback", "history", "destroy",
    ] {
        let outcome = repository.kitc(&format!("{command} envs/prod.kit"));
        assert_outcome(outcome, 1, &["cluster prod does not exist"]);
    }
    for command in ["replace", "drain", "reboot", "ssh"] {
        let outcome = repository.kitc(&format!("{command} envs/prod.kit workers.1"));
        assert_outcome(outcome, 1, &["cluster prod does not exist"]);
    }
    let injected = repository.kitc("simulate envs/prod.kit kill leader");
    assert_outcome(injected, 1, &["prod"]);
    let late = repository.kitc("--color never pause --reason x envs/prod.kit");
    assert_outcome(late, 1, &["cluster prod does not exist"]);
    for command in ["pause envs/prod.kit", "plan envs/prod.kit"] {
        let mut command = repository.command(command);
        assert_outcome(
            outcome(command.env("KIT_PARAM_NAME", "dev")),
            1,
            &["KIT4020"],
        );
        let renamed = outcome(command.env("KIT_PUBLIC_PARAMS", "name"));
        assert_outcome(renamed, 2, &["other inputs name cluster dev"]);
    }
    assert_outcome(
        repository.kitc("status --params envs/prod.kit"),
        2,
        &["--params needs a file"],
    );
    assert_outcome(
        repository.kitc("pause envs/dev.kit"),
        0,
        &["Cluster dev", "paused"],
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
    assert_outcome(check("check .", "KIT_PARAM_SIZE", b"true"), 1, &["KIT4002"]);
}

/// File and options of the environment `dev`.
const DEV: &str = "envs/dev.kit --secret token=@token";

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
    for command in ["apply", "apply --no-wait"] {
        let other_size = repository.pinned(command, "--set size=5", &reviewed);
        assert_outcome(other_size, 1, &["KIT8065"]);
        repository.write("token", "two");
        let other_secret = repository.pinned(command, "--set size=3", &reviewed);
        assert_outcome(other_secret, 1, &["KIT8065"]);
        repository.write("token", "one");
    }
    assert_eq!(repository.kitc("history"), history);

    let colleague = repository.plan("--set size=2");
    let committed = repository.pinned("apply --no-wait", "--set size=2", &colleague);
    assert_outcome(committed, 0, &["committed revision"]);
    for command in ["apply", "apply --no-wait"] {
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
            scope.spawn(move || repository.pinned("apply --no-wait", options, &plan))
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

impl Repository {
    /// Returns the only cluster of a diff as JSON.
    fn diff(&self, arguments: &str) -> serde_json::Value {
        let (_, text) = self.kitc(&format!("diff {arguments} --format json"));
        let mut report: serde_json::Value = serde_json::from_str(&text).expect(&text);
        assert_eq!(
            report["clusters"].as_array().map(Vec::len),
            Some(1),
            "{text}"
        );
        report["clusters"][0].take()
    }
}

/// Returns `ADDRESS KIND` for each change of a plan or a diff.
fn changes(plan: &serde_json::Value) -> Vec<String> {
    let changes = plan["changes"].as_array().expect("a list");
    let line =
        |it: &serde_json::Value| format!("{} {}", it["address"], it["change"]).replace('"', "");
    changes.iter().map(line).collect()
}

#[test]
fn diff_agrees_with_the_plan_of_a_running_cluster() {
    let repository = Repository::with_cluster();
    repository.environment("dev", "name = \"dev\"\nsize = 1\n");
    repository.commit();
    for (file, old, new) in [
        ("lib/base.kit", "debian-13", "debian-14"),
        ("envs/dev.kit", "size = 1", "size = 3"),
        ("cluster.kit", "\"web\"", "\"api\""),
        ("cluster.kit", "group workers", "group web"),
        (
            "cluster.kit",
            "group workers",
            "moved workers -> web\ngroup web",
        ),
        ("cluster.kit", "/root/token", "/root/key"),
        ("cluster.kit", "10 + n", "20 + n"),
        ("cluster.kit", "10.0.0.0/16", "10.0.0.0/17"),
    ] {
        repository.edit(file, old, new);
        let (_, plan) = repository.kitc(&format!("plan {DEV} --format json"));
        let plan: serde_json::Value = serde_json::from_str(&plan).expect(&plan);
        let diff = repository.diff("main envs/dev.kit");
        assert_eq!(diff["values"], plan["values"], "{new}");
        assert_eq!(diff["refused"]["why"], plan["refused"]["why"], "{new}");
        for field in ["moves", "missing_moves"] {
            let moves = plan[field].as_array().cloned().unwrap_or_default();
            assert_eq!(diff[field].as_array(), Some(&moves), "{new}");
        }
        if plan["refused"].is_null() {
            assert_eq!(changes(&plan).is_empty(), new.starts_with("moved"), "{new}");
            assert_eq!(changes(&diff), changes(&plan), "{new}");
        }
        repository.edit(file, new, old);
    }
}

#[test]
fn diff_compares_each_environment() {
    let repository = Repository::new();
    repository.edit("cluster.kit", "use std/sim", "# A comment.\nuse std/sim");
    let unchanged = [
        "dev (simulated): no changes",
        "prod (simulated): no changes",
        "secret token keeps its value",
    ];
    assert_outcome(repository.kitc("diff main . --exit-code"), 0, &unchanged);

    repository.git(&["switch", "--create", "change"]);
    repository.git(&["mv", "envs/prod.kit", "envs/live.kit"]);
    repository.edit("envs/live.kit", "size = 3", "size = 2");
    repository.git(&["rm", "envs/dev.kit"]);
    repository.environment("test", "name = \"test\"\n");
    repository.commit();
    let summaries = [
        "Cluster prod (simulated): 1 to delete",
        "Cluster test (simulated): new cluster; 6 to create",
        "Cluster dev (simulated): its files are removed",
    ];
    for arguments in ["main change", "main: .", "main:cluster.kit cluster.kit"] {
        assert_outcome(
            repository.kitc(&format!("diff {arguments} --exit-code")),
            3,
            &summaries,
        );
    }
    assert_eq!(
        repository.diff("main:envs/test.kit envs/test.kit")["verdict"],
        "new"
    );
    assert_eq!(repository.diff("main envs/dev.kit")["verdict"], "removed");
}

#[test]
fn diff_reads_links_and_parameter_files_of_the_revision_from_any_directory() {
    let repository = Repository::new();
    repository.git(&["mv", "lib", "library"]);
    repository.link("lib", "library");
    repository.commit();
    repository.edit("library/base.kit", "debian-13", "debian-14");
    repository.environment("dev", "name = \"dev\"\nsize = 3\n");
    for arguments in [
        "diff main dev.kit",
        "diff main:./dev.kit dev.kit",
        "diff main:envs/dev.kit dev.kit",
        "diff main:cluster.kit ../cluster.kit --params dev.kit",
    ] {
        let mut command = repository.command(arguments);
        let result = outcome(command.current_dir(repository.path().join("envs")));
        assert_outcome(
            result,
            0,
            &["Cluster dev (simulated): 1 to create, 5 to replace"],
        );
    }
}

#[test]
fn diff_marks_what_depends_on_a_data_source() {
    let repository = Repository::new();
    repository.edit("cluster.kit", "base.image", "meta.sim.image(\"debian-13\")");
    repository.commit();
    repository.edit("cluster.kit", "\"web\"", "\"api\"");
    let same_query = [
        "2 to update in place",
        "meta.sim.image(\"debian-13\") keeps its answer",
    ];
    assert_outcome(repository.kitc("diff main envs/dev.kit"), 0, &same_query);

    repository.edit("cluster.kit", "debian-13", "debian-*");
    let other_query = [
        "up to 5 to replace",
        "(depends on a data source)",
        "meta.sim.image(\"debian-*\") has an answer that no other value equals",
    ];
    assert_outcome(repository.kitc("diff main envs/dev.kit"), 0, &other_query);
    let answers = r#"{"sim.image(\"debian-13\")": "a", "sim.image(\"debian-*\")": "a"}"#;
    repository.write("answers.json", answers);
    let with_answers = repository.kitc("diff main envs/dev.kit --metadata answers.json");
    assert_outcome(with_answers, 0, &["dev (simulated): 2 to update in place"]);

    repository.edit(
        "cluster.kit",
        "Provider {}",
        "Provider { region = meta.sim.region }",
    );
    assert_outcome(
        repository.kitc("diff main envs/dev.kit"),
        0,
        &[
            "may be refused",
            "Refused, depending on a data source: ",
            "meta.sim.region has an answer that no other value equals",
        ],
    );
    repository.edit("cluster.kit", "10 + n", "20 + n");
    assert_outcome(
        repository.kitc("diff main envs/dev.kit"),
        1,
        &["Refused: managers.m1"],
    );
}

#[test]
fn diff_reads_files_of_the_project_but_no_variables_or_hidden_files() {
    let repository = Repository::new();
    let sources =
        "metadata env { TIER: string }\nmetadata file { text(path: string): string }\nlet node";
    let labels = r#"a = meta.file.text("a.txt"), b = meta.file.text(".b"), c = meta.env.TIER"#;
    repository.edit("cluster.kit", "let node", sources);
    repository.edit("cluster.kit", "tier = \"web\"", labels);
    repository.write("a.txt", "one");
    repository.commit();
    repository.write("a.txt", "two");
    repository.write(".b", "hunter2");
    repository.edit("cluster.kit", "b = meta", "d = meta");
    repository.edit("cluster.kit", "c = meta", "e = meta");
    let (code, text) = outcome(
        repository
            .command("diff main envs/dev.kit")
            .env("TIER", "hunter2"),
    );
    assert!(!text.contains("hunter2"), "{text}");
    assert_outcome((code, text), 0, &["label a one -> two"]);
}

#[test]
fn diff_reports_bad_arguments_and_errors_of_one_environment() {
    let repository = Repository::new();
    assert_outcome(repository.kitc("diff mian ."), 1, &["KIT0054"]);
    assert_outcome(
        repository.kitc("diff main:clustr.kit cluster.kit"),
        1,
        &["KIT0001"],
    );
    assert_outcome(repository.kitc("diff main lib"), 1, &["KIT0027"]);
    repository.environment("dev", "name = 1\n");
    let results = [
        "dev: not compared",
        "prod (simulated): no changes",
        "envs/dev.kit:1:8",
    ];
    assert_outcome(repository.kitc("diff main ."), 1, &results);
}

#[test]
fn examples_can_be_compared_without_data_sources() {
    for example in [
        "swarm-docker",
        "swarm-sim",
        "secrets",
        "autoscaling",
        "etcd",
    ] {
        let file = crate::root().join(format!("examples/{example}.kit"));
        let mut command = Command::new(env!("CARGO_BIN_EXE_kitc"));
        assert_outcome(
            outcome(command.arg("diff").args([&file, &file])),
            0,
            &["no changes"],
        );
    }
}

/// Replaces GitHub's program. The pull request is at `$NEWEST`, and has the comment `$EARLIER`. A body
/// that matches `$REFUSED` cannot be posted.
const GH: &str = r#"gh() {
  case $2 in
    --paginate) echo "$EARLIER" ;;
    */pulls/7) echo "${NEWEST:-$COMMIT}" ;;
    *) body=$(cat) && [[ $body != $REFUSED ]] && echo "$* $body" ;;
  esac
}"#;

impl Repository {
    /// Runs both steps of the GitHub action. The exit code is that of the job.
    fn action(&self, variables: &[(&str, &str)]) -> Outcome {
        let action = fs::read_to_string(crate::root().join("action.yml")).expect("the action");
        let steps = Vec::from_iter(action.split("    - name: ").skip(1));
        assert!(!steps[0].contains("inputs.token") && steps[1].contains("always()"));
        let [check, post] = [steps[0], steps[1]].map(|step| {
            let (_, script) = step.split_once("      run: |\n").expect("a script");
            let mut command = Command::new("bash");
            command
                .args(["-eo", "pipefail", "-c", &format!("{GH}\n{script}")])
                .current_dir(self.path())
                .envs([
                    ("FILES", "."),
                    ("DIFF", "main ."),
                    ("RUNNER_TEMP", "."),
                    ("PULL_REQUEST", "7"),
                    ("COMMIT", "c0ffee"),
                    ("GITHUB_REPOSITORY", "team/infra"),
                    ("GITHUB_STEP_SUMMARY", "summary"),
                    ("KITC", env!("CARGO_BIN_EXE_kitc")),
                ]);
            outcome(command.envs(variables.iter().copied()))
        });
        (check.0.max(post.0), check.1 + &post.1)
    }
}

#[test]
fn github_action_leaves_no_comment_of_an_earlier_push() {
    let (repository, earlier) = (Repository::new(), ("EARLIER", "12"));
    let replaced = ["PATCH", "commit c0ffee", "cannot be shown"];
    assert_outcome(
        repository.action(&[earlier]),
        0,
        &["PATCH", "commit c0ffee", "working tree at commit"],
    );
    assert_outcome(
        repository.action(&[earlier, ("REFUSED", "*Cluster*")]),
        1,
        &replaced,
    );
    assert_outcome(
        repository.action(&[earlier, ("REFUSED", "*")]),
        1,
        &["cannot replace"],
    );
    assert_outcome(repository.action(&[("REFUSED", "*")]), 0, &["::warning::"]);
    let (_, late) = repository.action(&[earlier, ("NEWEST", "beef")]);
    assert!(!late.contains("PATCH"), "{late}");
    repository.edit("cluster.kit", "let node", "let");
    assert_outcome(repository.action(&[earlier]), 1, &replaced);
}

#[test]
fn github_action_posts_a_refused_change_and_then_fails() {
    let repository = Repository::new();
    repository.edit("cluster.kit", "10 + n", "20 + n");
    for (earlier, request) in [
        ("", "POST repos/team/infra/issues/7/comments"),
        ("12", "PATCH repos/team/infra/issues/comments/12"),
    ] {
        assert_outcome(
            repository.action(&[("EARLIER", earlier)]),
            1,
            &[request, "| `prod (simulated)` | refused |"],
        );
    }
    let summary = fs::read_to_string(repository.path().join("summary")).expect("a summary");
    assert!(
        summary.contains("```diff\nFiles: main:cluster.kit"),
        "{summary}"
    );
}

#[test]
fn no_environment_is_skipped_by_policies_or_by_a_diff() {
    let repository = Repository::new();
    repository.environment("dev", "name: \"dev\"\n");
    assert_outcome(repository.kitc("diff main ."), 1, &["dev.kit"]);

    repository.write("envs/dev.kit", "# allow KIT6025\nname = \"dev\"\n");
    repository.write("rules/all.kit", "require 1 < 2 else \"never\"\n");
    let outcome = repository.kitc("check envs/dev.kit --policy rules");
    assert_outcome(outcome, 1, &["this parameter file names no cluster file"]);
}

#[test]
fn link_to_a_directory_is_named_and_an_error_with_policies() {
    let repository = Repository::new();
    repository.write("rules/all.kit", "require 1 < 2 else \"never\"\n");
    repository.git(&["mv", "envs", ".envs"]);
    repository.link("envs", ".envs");
    for command in ["check .", "fmt --check .", "diff main ."] {
        let (_, text) = repository.kitc(command);
        assert!(
            text.contains("warning: `envs` is not searched"),
            "{command}: {text}"
        );
    }
    assert_outcome(
        repository.kitc("check . --policy rules"),
        1,
        &["`envs` is not searched"],
    );
    assert_outcome(
        repository.kitc("plan envs/dev.kit"),
        1,
        &["begins with a dot"],
    );
}

#[test]
fn policies_judge_the_revision_that_is_committed() {
    let repository = Repository::with_cluster();
    let rule = "use std/any\nparam groups: map<any.Group>\nrequire groups[\"workers\"].count <= 3 else \"too many\"\n";
    repository.write("rules/all.kit", rule);
    let history = repository.kitc("history");
    for command in ["plan", "apply --yes", "apply --no-wait --yes"] {
        let outcome = repository.kitc(&format!("{command} {DEV} --set size=4 --policy rules"));
        assert_outcome(outcome, 1, &["too many"]);
    }
    assert_eq!(repository.kitc("history"), history);
    assert_outcome(
        repository.kitc(&format!(
            "apply --no-wait {DEV} --set size=3 --policy rules --yes"
        )),
        0,
        &[],
    );
}

#[test]
fn no_command_quotes_or_rewrites_a_file_through_a_link() {
    // The default name begins with a dot, which another rule refuses.
    let outside = tempfile::TempDir::with_prefix("outside").expect("a directory");
    let canary = "let  word = CANARY\n";
    for link in ["cluster.test.kit", "envs/qa.kit", "lib/base.kit"] {
        let repository = Repository::new();
        for target in [
            outside.path().join("a.kit"),
            repository.path().join(".git/a.kit"),
        ] {
            fs::write(&target, canary).expect("written");
            let _ = fs::remove_file(repository.path().join(link));
            repository.link(link, &target);
            for command in [
                "check .",
                &format!("check {link} --fix"),
                "fmt --check .",
                "fmt .",
                "test",
                "diff main .",
            ] {
                let (code, text) = repository.kitc(command);
                assert!(
                    code == 1 && !text.contains("CANARY"),
                    "{link}: {command}: {text}"
                );
            }
            assert_eq!(fs::read_to_string(target).expect("the file"), canary);
        }
    }
}

#[test]
fn state_directory_with_a_link_is_refused() {
    let repository = Repository::new();
    repository.write(".kit/clusters/dev/other", "");
    repository.write("token", "unchanged");
    repository.link(".kit/clusters/dev/file", "../../../token");
    assert_outcome(
        repository.kitc(&format!("apply {DEV} --yes")),
        1,
        &["is a symbolic link"],
    );
}

#[test]
fn file_refuses_what_may_be_a_key() {
    use std::os::unix::fs::PermissionsExt as _;

    let repository = Repository::new();
    repository.write(
        "lib/base.kit",
        "let image = \"debian-13\"\nlet key = file(\"backup.key\")\n",
    );
    repository.write("lib/backup.key", "CANARY");
    assert_outcome(repository.kitc("check ."), 0, &[]);
    repository.write(".gitignore", "*.key\n");
    assert_outcome(repository.kitc("check ."), 1, &["Git ignores it"]);
    let private = fs::Permissions::from_mode(0o600);
    fs::set_permissions(repository.path().join("lib/backup.key"), private).expect("changed");
    assert_outcome(
        repository.kitc("diff main ."),
        1,
        &["only its owner may read it"],
    );
}

#[test]
fn expect_refuses_another_stored_file() {
    let repository = Repository::with_cluster();
    let reviewed = repository.plan("--set size=3");
    repository.write("notes.txt", "text");
    repository.edit(
        "cluster.kit",
        "require spare",
        "require file(\"notes.txt\") != \"\" && spare",
    );
    assert_outcome(
        repository.pinned("apply --no-wait", "--set size=3", &reviewed),
        1,
        &["KIT8065"],
    );
}

#[test]
fn diff_refuses_a_path_with_the_name_of_its_revision() {
    let repository = Repository::new();
    repository.link("main", ".");
    assert_outcome(
        repository.kitc("diff main ."),
        1,
        &["both a path and a revision"],
    );
}

#[test]
fn diff_prints_a_script_after_many_other_values() {
    let repository = Repository::new();
    let fields = "labels = { for n in 1..=50 { \"l${n}\" = \"x\" } }\nnotify = sh\"\"\"echo CANARY\"\"\"\nmachine = node\n";
    repository.edit("cluster.kit", "machine = node\n", fields);
    assert_outcome(
        repository.kitc("diff main envs/dev.kit"),
        0,
        &["echo CANARY"],
    );
}

#[test]
fn diff_reads_a_submodule_without_running_git_in_it() {
    let (repository, library) = (Repository::new(), Repository::new());
    let url = library.path().to_str().expect("UTF-8");
    repository.git(&[
        "-c",
        "protocol.file.allow=always",
        "submodule",
        "add",
        url,
        "shared",
    ]);
    repository.edit("cluster.kit", "./lib/base.kit", "./shared/lib/base.kit");
    repository.commit();
    fs::remove_dir_all(repository.path().join("shared")).expect("removed");
    repository.write("shared/lib/base.kit", "let image = \"debian-14\"\n");
    let trace = library.path().join("trace");
    let mut command = repository.command("diff main envs/dev.kit");
    assert_outcome(
        outcome(command.env("GIT_TRACE2", &trace)),
        0,
        &["5 to replace"],
    );
    let calls = fs::read_to_string(trace).expect("a trace");
    let mut directories = calls
        .split(" -C ")
        .skip(1)
        .filter_map(|rest| rest.split(' ').next());
    assert!(
        calls.contains("cat-file")
            && !directories.any(|it| it.contains("shared"))
            && !calls.contains("--filters"),
        "{calls}"
    );
}

#[test]
fn environment_that_lost_its_cluster_file_is_not_removed() {
    let repository = Repository::new();
    // In the second case, the provider is known from the former version.
    for (line, name) in [
        ("use \"./cluster.kit\"\n", "prod"),
        ("", "prod (simulated)"),
    ] {
        repository.write("envs/prod.kit", &format!("{line}name = \"prod\"\n"));
        assert_outcome(
            repository.kitc("diff main ."),
            1,
            &[&format!("{name}: not compared")],
        );
    }
}

#[test]
fn ignored_file_with_secrets_is_never_quoted() {
    let repository = Repository::new();
    repository.write(".gitignore", "secrets.kit\n");
    repository.write("secrets.kit", "token=\"CANARY\"\n");
    repository.link("cluster.test.kit", "secrets.kit");
    repository.write("module.kit", "use \"./secrets.kit\"\nlet a = 1\n");
    repository.edit(
        "cluster.kit",
        "let node",
        "metadata file { text(path: string): string }\nlet node",
    );
    repository.edit("cluster.kit", "\"web\"", "meta.file.text(\"secrets.kit\")");
    for command in ["check .", "fmt --check .", "test", "diff main ."] {
        let (_, text) = repository.kitc(command);
        assert!(!text.contains("CANARY"), "{command}: {text}");
    }
}

#[test]
fn parameters_can_come_through_a_link_outside_of_the_repository() {
    let (repository, mount) = (Repository::new(), tempfile::tempdir().expect("a directory"));
    fs::write(mount.path().join("..data"), r#"{"size": 1}"#).expect("written");
    let link = mount.path().join("size.json");
    std::os::unix::fs::symlink("..data", &link).expect("a link");
    let check = repository.kitc(&format!("check cluster.kit --params {}", link.display()));
    assert_outcome(check, 0, &[]);
}

#[test]
fn file_name_writes_no_line_of_its_own() {
    let repository = Repository::new();
    repository.link("a\n::notice::link", "lib");
    repository.write(
        "b\n::notice::module.kit",
        "let  a: int = true\ntest \"a\" {}\n",
    );
    repository.link("linked.kit", "b\n::notice::module.kit");
    repository.write("user.kit", "use \"./linked.kit\"\nlet b = linked.a\n");
    repository.write(
        "::notice::environment.kit",
        "use \"./missing.kit\"\nsize=1\n",
    );
    for command in [
        "check .",
        "check . --format github",
        "fmt --check .",
        "test",
        "diff main .",
    ] {
        let (_, text) = repository.kitc(command);
        let is_command = |line: &str| line.trim_start().starts_with("::notice");
        assert!(!text.lines().any(is_command), "{command}: {text}");
    }
}

#[test]
fn search_follows_no_link_out_of_a_directory_without_git() {
    let repository = Repository::new();
    fs::remove_dir_all(repository.path().join(".git")).expect("removed");
    repository.link("params.json", "/dev/null");
    assert_outcome(repository.kitc("check ."), 1, &["leads out of the project"]);
}

#[test]
fn quoted_line_does_not_look_like_a_workflow_command() {
    let repository = Repository::new();
    repository.write("a.kit", "let a   = sh\"\"\"\n::marker::\n\"\"\"\n");
    let result = repository.kitc("fmt --check a.kit");
    assert_outcome(result, 1, &["\\u{3a}:marker::"]);
}

#[test]
fn diff_shows_the_restart_of_a_host_with_a_new_address() {
    let repository = Repository::new();
    for (name, ip) in [("old.kit", "10.77.0.13"), ("new.kit", "10.77.0.33")] {
        let text = format!(
            r#"use std/ssh
use std/swarm
cluster {{ name = "shop", provider = ssh.Provider {{}} }}
group managers: swarm.Manager {{
  machine = ssh.Machine {{ user = "admin" }}
  member m1 {{ ip = 10.77.0.11 }}
  member m2 {{ ip = 10.77.0.12 }}
  member m3 {{ ip = {ip} }}
}}
"#
        );
        repository.write(name, &text);
    }
    assert_outcome(
        repository.kitc("diff old.kit new.kit"),
        0,
        &["1 to restart", "joins as a new node"],
    );
}
