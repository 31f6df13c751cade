//! A Docker Engine that still runs the program from before an upgrade. Debian's package neither
//! restarts it nor asks for a reboot.

use std::fs;
use std::path::Path;

/// Docker's default `pidfile`.
const PID_FILE: &str = "/run/docker.pid";

/// Exists from Kit's stop of such an engine until its next start. The boot decides about a reboot in
/// between.
const STOPPED: &str = "/run/kit-engine-replaced";

/// True if Docker runs a program that was replaced since, or did so until Kit stopped it.
pub(super) fn is_replaced() -> bool {
    runs_deleted_program(PID_FILE.as_ref()) || Path::new(STOPPED).exists()
}

/// Keeps the answer of [`is_replaced`] while Docker is stopped. After an error, the host only gets
/// the new program without a reboot.
pub(super) fn remember() {
    if is_replaced() {
        let _ = fs::write(STOPPED, "");
    }
}

/// Forgets it, because Docker starts with the new program.
pub(super) fn forget() {
    let _ = fs::remove_file(STOPPED);
}

fn runs_deleted_program(pid_file: &Path) -> bool {
    let program = || {
        let process: u32 = fs::read_to_string(pid_file).ok()?.trim().parse().ok()?;
        fs::read_link(format!("/proc/{process}/exe")).ok()
    };
    program().is_some_and(|path| path.to_string_lossy().ends_with(" (deleted)"))
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn program_counts_as_replaced_only_while_the_old_one_runs() {
        let directory = tempfile::tempdir().unwrap();
        let [program, pid_file] = ["sh", "pid"].map(|name| directory.path().join(name));
        let install = || {
            Command::new("install")
                .arg("/bin/sh")
                .arg(&program)
                .status()
        };
        install().unwrap();
        let mut engine = Command::new(&program)
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        fs::write(&pid_file, engine.id().to_string()).unwrap();
        assert!(!runs_deleted_program(&pid_file));
        install().unwrap();
        assert!(runs_deleted_program(&pid_file));
        engine.wait().unwrap();
        assert!(!runs_deleted_program(&pid_file));
    }
}
