//! Tests of the installer of a release, with a directory as its server.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use tempfile::TempDir;

const PROGRAMS: [&str; 3] = ["kitc-linux-amd64", "kitc-linux-arm64", "kitc-macos-arm64"];

/// Returns a directory with a release, and with an older `kitc` in `old`.
fn computer() -> TempDir {
    let computer = tempfile::tempdir().expect("a directory");
    fs::create_dir(computer.path().join("old")).expect("a directory");
    for name in PROGRAMS.into_iter().chain(["old/kitc"]) {
        let path = computer.path().join(name);
        fs::write(&path, "#!/bin/sh\necho kitc 1.2.3\n").expect("a program");
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("its mode");
    }
    shell(
        &computer,
        "(sha256sum kitc-* || shasum -a 256 kitc-*) >SHA256SUMS",
    );
    computer
}

/// Returns all output of a script, in which `$INSTALL` is the installer.
fn shell(computer: &TempDir, script: &str) -> String {
    let path = computer.path().canonicalize().expect("a path");
    let output = Command::new("sh")
        .args(["-c", &format!("exec 2>&1; {script}")])
        .current_dir(&path)
        .env("INSTALL", crate::root().join(".github/install.sh"))
        .env("KIT_DOWNLOADS", format!("file://{}", path.display()))
        .output()
        .expect("sh runs");
    String::from_utf8_lossy(&output.stdout).replace(&*path.to_string_lossy(), "/home")
}

#[test]
fn program_in_the_path_needs_no_hint() {
    assert_eq!(
        shell(&computer(), r#"PATH=$PWD/old:$PATH sh "$INSTALL" old"#),
        "installed kitc 1.2.3 as /home/old/kitc\n"
    );
}

#[test]
fn older_program_that_hides_the_new_one_is_named() {
    let script = r#"PATH=$PWD/old:$PWD/new:$PATH sh "$INSTALL" new"#;
    assert_eq!(
        shell(&computer(), script),
        "installed kitc 1.2.3 as /home/new/kitc\n\
         Your shell finds /home/old/kitc first.\n\
         To use the new kitc: export PATH=\"/home/new:$PATH\"\n"
    );
}

#[test]
fn missing_checksum_tool_is_not_blamed_on_the_download() {
    let script = r#"ln -s "$(command -v uname)" old; PATH=$PWD/old /bin/sh "$INSTALL" new"#;
    assert_eq!(
        shell(&computer(), script),
        "error: install sha256sum or shasum first\n"
    );
}
