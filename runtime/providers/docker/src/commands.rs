//! Commands in a machine's container, as `docker exec` runs them.

use async_trait::async_trait;
use bollard::container::LogOutput;
use bollard::exec::{CreateExecOptions, StartExecResults};
use futures_util::StreamExt as _;
use kit_provider::{CloudError, CloudMachine, CloudResult, Exec, Shell};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};

use crate::engine::Engine;

/// Error output beyond this size is dropped.
const MAX_ERROR_BYTES: usize = 1024;

#[async_trait]
impl Exec for Engine {
    async fn run(
        &self,
        machine: &CloudMachine,
        command: &[&str],
        input: &mut (dyn AsyncRead + Send + Unpin),
        output: &mut (dyn AsyncWrite + Send + Unpin),
    ) -> CloudResult {
        let options = CreateExecOptions {
            attach_stdin: Some(true),
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            cmd: Some(command.to_vec()),
            ..CreateExecOptions::default()
        };
        let failed = |error| self.error(error);
        let exec = self
            .connect()
            .await?
            .create_exec(machine.id.as_str(), options)
            .await
            .map_err(failed)?;
        let started = self
            .connect()
            .await?
            .start_exec(&exec.id, None)
            .await
            .map_err(failed)?;
        let StartExecResults::Attached {
            output: mut pieces,
            input: mut stdin,
        } = started
        else {
            return Err(CloudError::Unknown(
                "Docker did not attach to the command".into(),
            ));
        };
        let send = async {
            // If the command ends early, its exit code has the reason.
            let _ = tokio::io::copy(input, &mut stdin).await;
            let _ = stdin.shutdown().await;
            std::future::pending().await
        };
        let mut errors = Vec::new();
        let receive = async {
            while let Some(piece) = pieces.next().await {
                match piece.map_err(failed)? {
                    LogOutput::StdErr { message } if errors.len() < MAX_ERROR_BYTES => {
                        errors.extend_from_slice(&message)
                    }
                    LogOutput::StdErr { .. } => {}
                    piece => output
                        .write_all(piece.as_ref())
                        .await
                        .map_err(CloudError::unknown)?,
                }
            }
            CloudResult::Ok(())
        };
        tokio::select! {
            result = send => result,
            result = receive => result,
        }?;
        let ended = self
            .connect()
            .await?
            .inspect_exec(&exec.id)
            .await
            .map_err(failed)?;
        match ended.exit_code {
            Some(0) => Ok(()),
            _ => Err(CloudError::command_failed(&errors)),
        }
    }

    fn shell(&self, machine: &CloudMachine) -> Shell {
        let (engine, id) = (
            format!("unix://{}", self.socket().display()),
            machine.id.as_str(),
        );
        let docker = |words: &[&str]| {
            [&["docker", "--host", &engine], words]
                .concat()
                .into_iter()
                .map(str::to_owned)
                .collect()
        };
        // Ansible splits its arguments as a shell does.
        let host = shlex::try_quote(&engine).unwrap_or_default();
        Shell {
            exec: docker(&["exec", "-i", id]),
            terminal: docker(&["exec", "-it", id]),
            logs: Some(docker(&["logs", id])),
            ansible: vec![
                ("ansible_host", id.to_owned()),
                ("ansible_connection", "community.docker.docker".to_owned()),
                ("ansible_docker_extra_args", format!("--host={host}")),
            ],
        }
    }
}
