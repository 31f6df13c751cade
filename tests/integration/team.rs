//! Tests of the repository in `examples/team`.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::root;

const WEBHOOK: &str = "https://chat.example.com/hunter2";

/// A copy of the example, in a Git repository.
struct Checkout {
    directory: tempfile::TempDir,
}

impl Checkout {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let checkout = Self { directory };
        checkout.succeeds(r#"cp -r "$EXAMPLE/." . && git init --quiet"#);
        checkout.commit();
        checkout
    }

    fn commit(&self) {
        self.succeeds(
            "git add . && git -c user.name=Ada -c user.email=ada@example.com commit -m change",
        );
    }

    /// Runs a script as a step of the workflow. Returns true if it succeeds, and its output.
    fn run(&self, script: &str) -> (bool, String) {
        let kitc = Path::new(env!("CARGO_BIN_EXE_kitc"));
        let programs = kitc.parent().expect("a directory").display();
        let path = format!("{programs}:{}", std::env::var("PATH").unwrap_or_default());
        let output = Command::new("bash")
            .args(["-eo", "pipefail", "-c", &format!("exec 2>&1; {script}")])
            .current_dir(&self.directory)
            .env_remove("KIT_STATE_DIR")
            .env("PATH", path)
            .env("GIT_CONFIG_GLOBAL", "/dev/null")
            .env("EXAMPLE", root().join("examples/team"))
            .env("ENVIRONMENT", "envs/dev/params.kit")
            .env("GITHUB_OUTPUT", "outputs")
            .env("GITHUB_STEP_SUMMARY", "summary")
            .output()
            .expect("bash runs");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(!text.contains(WEBHOOK), "{text}");
        (output.status.success(), text)
    }

    fn succeeds(&self, script: &str) -> String {
        let (is_success, text) = self.run(script);
        assert!(is_success, "{script}\n{text}");
        text
    }
}

/// Returns the steps of a job that run `kitc`, as one script.
fn job(name: &str) -> String {
    let path = root().join("examples/team/.github/workflows/kit.yml");
    let text = fs::read_to_string(path).expect("the workflow");
    let workflow: Value = serde_saphyr::from_str(&text).expect("YAML");
    let steps = workflow["jobs"][name]["steps"].as_array().expect("steps");
    let scripts = steps.iter().filter_map(|step| step["run"].as_str());
    let scripts = Vec::from_iter(scripts.filter(|script| script.starts_with("kitc ")));
    assert!(!scripts.is_empty(), "{name} does not run kitc");
    scripts.join("\n")
}

#[test]
fn pull_request_shows_its_changes_and_follows_the_policies() {
    let checkout = Checkout::new();
    checkout.succeeds("sed -i s/ami-0/ami-1/ envs/production/params.kit");
    checkout.commit();
    checkout.succeeds(&job("check"));
    let summary = checkout.succeeds("cat summary");
    assert!(summary.contains("core.managers.m1"), "{summary}");

    checkout.succeeds("sed -i 's/= 6$/= 60/' envs/production/params.kit");
    let (is_success, text) = checkout.run(&job("check"));
    assert!(!is_success && text.contains("up to 66 machines"), "{text}");
}

#[test]
fn pipeline_applies_only_the_approved_plan() {
    let checkout = Checkout::new();
    let secret = format!("export KIT_PARAM_WEBHOOK={WEBHOOK}");
    checkout.succeeds(&format!("{secret}; {}", job("plan")));
    let apply = format!(
        "{secret}; EXPECT=$(sed s/^expect=// outputs); {} --pace 20",
        job("apply")
    );
    let (is_success, text) = checkout.run(&format!("export KIT_PARAM_WEB_SIZE=3; {apply}"));
    assert!(!is_success && text.contains("KIT8065"), "{text}");
    checkout.succeeds(&apply);
}

#[test]
fn each_environment_recovers_from_the_loss_of_its_leader() {
    let checkout = Checkout::new();
    for environment in [
        "envs/dev/params.kit --runs 3",
        "envs/staging/cluster.kit --crash leader@60s",
        "envs/production/params.kit --kill leader@60s",
    ] {
        checkout.succeeds(&format!(
            "KIT_PARAM_WEBHOOK={WEBHOOK} kitc simulate {environment}"
        ));
    }
}
