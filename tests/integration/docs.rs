//! Runs the commands of the documentation, as a reader would.

use std::process::Command;

/// Runs `tests/docs-run` on a page. `kind` selects the page's commands.
fn run(page: &str, kind: &str, variables: &[(&str, String)]) {
    let root = env!("CARGO_MANIFEST_DIR");
    let kitc = std::path::Path::new(env!("CARGO_BIN_EXE_kitc"))
        .parent()
        .expect("a directory")
        .display();
    let path = format!("{kitc}:{}", std::env::var("PATH").unwrap_or_default());
    let mut command = Command::new(format!("{root}/tests/docs-run"));
    command
        .args([&format!("{root}/{page}"), kind])
        .env("PATH", path)
        .envs(variables.iter().cloned());
    let output = command.env_remove("KIT_STATE_DIR").output().expect("bash");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[test]
fn getting_started() {
    run("docs/getting-started.md", "sim", &[]);
}

#[test]
fn parameters_and_secrets() {
    run("docs/parameters.md", "sim", &[]);
}

#[test]
fn pull_requests() {
    run("docs/pull-requests.md", "sim", &[]);
}

#[test]
fn ensembles() {
    run("docs/stateful.md", "sim", &[]);
}

#[test]
fn plugin_guide() {
    run("docs/contributing/writing-a-plugin.md", "sim", &[]);
}

#[test]
fn team_example() {
    run("examples/team/README.md", "sim", &[]);
}

#[test]
fn day_two() {
    run("docs/operations.md", "sim", &[]);
}

#[test]
fn recovery_and_eviction_of_a_stolen_member() {
    run("docs/recovery.md", "sim", &[]);
}

#[test]
#[ignore = "needs the Docker Engine of the lab"]
fn docker() {
    std::env::var_os("DOCKER_HOST").expect("the variables of `tests/lab/machines/engine env`");
    let edit = r"s/172\.31\./10.214./g; s/docker:27-dind/kit-lab\/node/";
    run("docs/docker.md", "docker", &[("DOCS_SED", edit.to_owned())]);
}
