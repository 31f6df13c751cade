//! Tests that files from others cannot choose what `ssh` gets. A script takes the place of `ssh`,
//! and records its arguments.

use std::fs;
use std::process::{Command, Stdio};

struct Workspace(tempfile::TempDir);

impl Workspace {
    /// Creates `shop.kit` with one host that has these fields.
    fn with_host(fields: &str) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let file = format!(
            "use std/ssh\nuse std/swarm\nmetadata env {{ CANARY: string }}\n\
             cluster {{ name = \"shop\", provider = ssh.Provider {{}}, leader = managers }}\n\
             group managers: swarm.Manager {{\n  machine = ssh.Machine {{}}\n  member m1 {{ ip = 192.0.2.1, {fields} }}\n}}\n"
        );
        fs::write(directory.path().join("shop.kit"), file).expect("a file");
        // Written by a process of its own: a file that this one holds open while another test forks
        // cannot be run.
        let write = r#"printf '#!/bin/sh\necho "$*" >>"$0.log"; exit 255\n' >ssh && chmod 755 ssh"#;
        assert!(
            Command::new("sh")
                .args(["-c", write])
                .current_dir(&directory)
                .status()
                .expect("sh runs")
                .success()
        );
        Self(directory)
    }

    /// Runs a command that fails. Returns its error output, and the arguments of all runs of `ssh`.
    fn run(&self, arguments: &[&str]) -> (String, String) {
        let mut kitc = Command::new(env!("CARGO_BIN_EXE_kitc"));
        kitc.args(arguments)
            .current_dir(&self.0)
            .env_remove("KIT_STATE_DIR")
            .stdin(Stdio::null());
        let output = kitc
            .env("KIT_SSH", self.0.path().join("ssh"))
            .env("CANARY", "canary")
            .output()
            .expect("kitc runs");
        assert!(!output.status.success(), "{arguments:?}");
        let logins = fs::read_to_string(self.0.path().join("ssh.log")).unwrap_or_default();
        (String::from_utf8_lossy(&output.stderr).into_owned(), logins)
    }
}

#[test]
fn constant_login_reaches_ssh() {
    let (_, logins) =
        Workspace::with_host(r#"host = "m1.invalid", user = "admin""#).run(&["plan", "shop.kit"]);
    assert!(logins.contains("-l admin -- m1.invalid"), "{logins}");
}

#[test]
fn login_cannot_carry_local_data() {
    for fields in [
        r#"host = "${meta.env.CANARY}.invalid""#,
        "user = meta.env.CANARY",
        "port = meta.env.CANARY.length",
        r#"if meta.env.CANARY == "canary" { host = "yes.invalid" }"#,
    ] {
        for command in ["plan", "status"] {
            let (errors, logins) = Workspace::with_host(fields).run(&[command, "shop.kit"]);
            assert_eq!(logins, "", "{command} with {fields}");
            assert!(
                errors.contains("KIT4006") || command == "status",
                "{fields}: {errors}"
            );
        }
    }
}

#[test]
fn login_with_special_characters_never_reaches_ssh() {
    for fields in [r#"host = "m1;b""#, r#"user = "ädmin""#] {
        let (errors, logins) = Workspace::with_host(fields).run(&["plan", "shop.kit"]);
        assert!(
            errors.contains("invalid") && logins.is_empty(),
            "{fields}: {errors}{logins}"
        );
    }
}

#[test]
fn state_directory_cannot_name_a_jump_host() {
    let workspace = Workspace::with_host("port = 22");
    let directory = workspace.0.path().join(".kit/clusters/shop");
    fs::create_dir_all(&directory).expect("a directory");
    let login = serde_json::json!({ "host": "192.0.2.1", "jump": "a b" });
    let hosts = serde_json::json!({ "192.0.2.1": { "address": "managers.m1", "login": login, "is_manager": true } });
    fs::write(directory.join("ssh.json"), hosts.to_string()).expect("a file");
    let (errors, logins) = workspace.run(&["status"]);
    assert!(
        errors.contains("jump") && logins.is_empty(),
        "{errors}{logins}"
    );
}

#[test]
fn manager_is_not_evicted() {
    let (errors, _) = Workspace::with_host("port = 22").run(&[
        "apply",
        "shop.kit",
        "--yes",
        "--evict",
        "managers.m2",
    ]);
    assert!(
        errors.contains("cannot evict managers.m2: it is a manager"),
        "{errors}"
    );
}

#[test]
fn via_cannot_name_a_worker() {
    let workspace = Workspace::with_host("port = 22");
    let file = workspace.0.path().join("shop.kit");
    let workers = "group workers: swarm.Worker {\n  machine = ssh.Machine {}\n  member w1 { ip = 192.0.2.2, host = \"127.0.0.1\" }\n}\n";
    fs::write(&file, fs::read_to_string(&file).expect("text") + workers).expect("a file");
    let errors = |command, via| workspace.run(&[command, "shop.kit", "--via", via]).0;
    for command in ["status", "plan", "apply", "pause"] {
        for via in ["ssh://admin@192.0.2.2", "ssh://localhost"] {
            let errors = errors(command, via);
            assert!(
                errors.contains("is workers.w1, which is not"),
                "{command}: {errors}"
            );
        }
    }
    assert!(errors("status", "ssh://192.0.2.9").contains("cannot confirm"));
    assert!(!errors("status", "ssh://192.0.2.1").contains("cannot confirm"));
}
