//! Settings that keep upgrades and removals of packages from harming Docker and Kit, no matter who runs
//! the package manager.

use std::path::Path;
use std::process::Command;

use kit_system::process::output_of;
use kit_system::{PathError, atomic_file};

use super::Steps;

const SCRIPT: &str = include_str!("package_guards.sh");

/// File in which the script names the units of Kit.
const NEEDRESTART: &str = "/etc/needrestart/conf.d/kit.conf";

/// Drop-in in which the script keeps the containers' limit of open files.
const OPEN_FILES: &str = "/etc/systemd/system/containerd.service.d/10-kit.conf";

/// Removes the files of the script. The purge of `docker.io` stays disarmed, because it deletes data.
pub(super) fn remove() -> Result<(), PathError> {
    atomic_file::remove(NEEDRESTART.as_ref())?;
    atomic_file::remove(OPEN_FILES.as_ref())?;
    // It stays if it has drop-ins of the user.
    let _ = Path::new(OPEN_FILES).parent().map(std::fs::remove_dir);
    Ok(())
}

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
