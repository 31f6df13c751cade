//! Execution of commands on the machine of a member.

use bollard::container::LogOutput;
use bollard::exec::{CreateExecOptions, StartExecResults};
use futures_util::StreamExt as _;
use kit_model::Address;
use tokio::io::AsyncWriteExt as _;

use crate::engine::EngineError;
use crate::provider::{DockerProvider, MachineStatus};

/// Maximum size of the kept output, in bytes.
const MAX_OUTPUT_BYTES: usize = 1 << 20;

impl DockerProvider {
    /// Runs a command as root on the machine of `member`, with `input` as its standard input, and
    /// returns its output.
    ///
    /// # Errors
    /// If the machine does not run, Docker does not answer, or the command fails; the reason.
    pub async fn run(
        &self,
        cluster: &str,
        member: &Address,
        command: &[&str],
        input: Option<std::fs::File>,
    ) -> Result<Vec<u8>, String> {
        match self.try_run(cluster, member, command, input).await {
            Ok(done) => done,
            Err(error) => Err(error.into_provider().message),
        }
    }

    async fn try_run(
        &self,
        cluster: &str,
        member: &Address,
        command: &[&str],
        input: Option<std::fs::File>,
    ) -> Result<Result<Vec<u8>, String>, EngineError> {
        let machine = match self.machine_status(cluster, member).await? {
            MachineStatus::Running { machine, .. } => machine,
            MachineStatus::Frozen => return Ok(Err("its container is paused".to_owned())),
            MachineStatus::Down(why) => return Ok(Err(why)),
        };
        let engine = self.engine();
        let options = CreateExecOptions {
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            attach_stdin: Some(input.is_some()),
            cmd: Some(command.to_vec()),
            ..CreateExecOptions::default()
        };
        let exec = engine
            .connect()
            .await?
            .create_exec(machine.as_str(), options)
            .await
            .map_err(|error| engine.error(error))?;
        let started = engine
            .connect()
            .await?
            .start_exec(&exec.id, None)
            .await
            .map_err(|error| engine.error(error))?;
        let (mut printed, mut error_output) = (Vec::new(), Vec::new());
        if let StartExecResults::Attached {
            mut output,
            input: mut stdin,
        } = started
        {
            if let Some(file) = input {
                // The command reads all before it prints. If it ends early, its exit code has the
                // reason.
                let _ = tokio::io::copy(&mut tokio::fs::File::from_std(file), &mut stdin).await;
                let _ = stdin.shutdown().await;
            }
            while let Some(piece) = output.next().await {
                let (buffer, piece) = match piece.map_err(|error| engine.error(error))? {
                    LogOutput::StdErr { message } => (&mut error_output, message),
                    other => (&mut printed, other.into_bytes()),
                };
                if buffer.len() < MAX_OUTPUT_BYTES {
                    buffer.extend_from_slice(&piece);
                }
            }
        }
        let ended = engine
            .connect()
            .await?
            .inspect_exec(&exec.id)
            .await
            .map_err(|error| engine.error(error))?;
        if ended.exit_code == Some(0) {
            return Ok(Ok(printed));
        }
        let reply = String::from_utf8_lossy(&error_output);
        let last = reply
            .lines()
            .map(str::trim)
            .find(|line| !line.is_empty())
            .unwrap_or("the command failed without an error message");
        Ok(Err(last.to_owned()))
    }
}
