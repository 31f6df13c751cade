//! Commands in an instance. The `incus` client runs them, because the API needs four WebSockets for
//! one command.

use std::process::Stdio;

use async_trait::async_trait;
use kit_provider::{CloudError, CloudMachine, CloudResult, Exec, Shell};
use kit_system::process::all_of;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::process::Command;

use crate::client::Incus;
use crate::identity::Route;

/// Error output beyond this size is dropped.
const MAX_ERROR_BYTES: u64 = 1024;

impl Incus {
    /// Returns the client's name of the server.
    fn remote(&self) -> &str {
        match &self.identity.route {
            Route::Remote { name, .. } => name,
            Route::Local(_) | Route::Manager(_) => "local",
        }
    }

    /// Returns the arguments of `incus` before a command. `mode` is `-t` for a terminal, or `-T`.
    fn exec_arguments(&self, machine: &CloudMachine, mode: &str) -> [String; 6] {
        let instance = format!("{}:{}", self.remote(), machine.name);
        [
            "exec",
            &instance,
            "--project",
            &self.settings.project,
            mode,
            "--",
        ]
        .map(str::to_owned)
    }
}

#[async_trait]
impl Exec for Incus {
    async fn run(
        &self,
        machine: &CloudMachine,
        command: &[&str],
        input: &mut (dyn AsyncRead + Send + Unpin),
        output: &mut (dyn AsyncWrite + Send + Unpin),
    ) -> CloudResult {
        let mut incus = Command::new("incus");
        incus
            .args(self.exec_arguments(machine, "-T"))
            .args(command)
            .kill_on_drop(true);
        incus
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = incus.spawn().map_err(|error| {
            CloudError::Unreachable(
                format!(
                    "cannot run the `incus` client, which kitc needs on this computer: {error}"
                )
                .into(),
            )
        })?;
        let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(mut stdin), Some(mut stdout), Some(stderr)) = pipes else {
            return Err(CloudError::unknown("the `incus` client has no pipes"));
        };
        let send = async move {
            // If the command ends early, its exit code has the reason.
            let _ = tokio::io::copy(input, &mut stdin).await;
            drop(stdin);
            std::future::pending().await
        };
        let receive = async {
            tokio::try_join!(
                child.wait(),
                tokio::io::copy(&mut stdout, output),
                all_of(Some(stderr), MAX_ERROR_BYTES)
            )
        };
        let result = tokio::select! {
            result = send => result,
            result = receive => result,
        };
        match result.map_err(CloudError::unknown)? {
            (status, ..) if status.success() => Ok(()),
            (.., errors) => Err(CloudError::command_failed(&errors)),
        }
    }

    fn shell(&self, machine: &CloudMachine) -> Shell {
        let incus = |mode| {
            [
                &["incus".to_owned()],
                &self.exec_arguments(machine, mode)[..],
            ]
            .concat()
        };
        Shell {
            exec: incus("-T"),
            terminal: incus("-t"),
            logs: None,
            ansible: vec![
                ("ansible_host", machine.name.clone()),
                ("ansible_connection", "community.general.incus".to_owned()),
                ("ansible_incus_remote", self.remote().to_owned()),
                ("ansible_incus_project", self.settings.project.clone()),
            ],
        }
    }
}
