//! Asks OpenSSH for the effect of a command line. The tests of several crates include this file.

use std::process::Command;

/// Returns the settings with which OpenSSH would run `command`, one a line, if the user's
/// configuration is `configuration`.
pub(crate) fn settings_of(command: &Command, configuration: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, configuration).unwrap();
    // A later `-F` replaces this one.
    let mut ssh = Command::new("ssh");
    let output = ssh
        .args(["-G", "-F"])
        .arg(file.path())
        .args(command.get_args())
        .output()
        .expect("ssh runs");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}
