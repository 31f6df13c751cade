//! Settings that keep upgrades and removals of packages from harming Docker and Kit, no matter who runs
//! the package manager.

use std::path::Path;
use std::process::Command;

use kit_system::process::output_of;

use super::Steps;

const SCRIPT: &str = include_str!("package_guards.sh");

/// File in which the script names the units of Kit.
pub(super) const NEEDRESTART: &str = "/etc/needrestart/conf.d/kit.conf";

/// State of Docker. Only while it is stopped or just installed, a setting may restart containerd.
#[derive(Clone, Copy)]
pub(crate) enum EngineState {
    MayRun,
    Stopped,
}

/// Applies the settings on a machine with systemd. An error is a warning, because Docker works
/// without them.
pub(crate) async fn apply(engine: EngineState, steps: &Steps<'_>) {
    if !Path::new("/run/systemd/system").exists() {
        return;
    }
    let engine = match engine {
        EngineState::MayRun => "may-run",
        EngineState::Stopped => "stopped",
    };
    let mut shell = Command::new("sh");
    shell.args(["-c", SCRIPT, "sh", engine]);
    if let Err(why) = output_of(shell).await {
        let what = format!("cannot protect Docker from changes of packages: {why}");
        steps.warn("boot-packages", what);
    }
}
