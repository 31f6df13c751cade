//! Scripts of a cluster's file.

use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use kit_graph::{Script, Secrets};
use rustix::process::{Pid, Signal, kill_process_group};
use thiserror::Error;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::{ErrorOutput, LastLine};

/// Maximum size of a script's output, in bytes.
const MAX_BYTES: usize = 64 << 10;

/// Processes of a command. They are killed when it ends or is cancelled, so that none outlives its
/// run.
pub struct ProcessGroup(Option<Pid>);

impl ProcessGroup {
    /// Returns the group of a child that was started with `process_group(0)`.
    #[must_use]
    pub fn of(child: &Child) -> Self {
        Self(
            child
                .id()
                .and_then(|id| Pid::from_raw(i32::try_from(id).ok()?)),
        )
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // Fails if all of them have ended.
        let _ = self.0.map(|group| kill_process_group(group, Signal::KILL));
    }
}

/// Use of a script's standard output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Output {
    /// It is the script's result, and must not be empty.
    Value,
    /// Only the exit code counts.
    Ignored,
}

/// Error of [`run_script`]. The first field is the name of the script.
#[derive(Debug, Error)]
pub enum ScriptError {
    /// Its text or a variable is invalid.
    #[error("cannot run {0}: {1}")]
    Invalid(&'static str, #[source] kit_graph::ScriptError),
    /// Its shell cannot be started, or its output cannot be read.
    #[error("cannot run {0}: {1}")]
    Io(&'static str, #[source] std::io::Error),
    /// Its output exceeds the limit.
    #[error("{0} printed more than {MAX_BYTES} bytes")]
    TooMuchOutput(&'static str),
    /// It ended without success.
    #[error("{0} failed ({1}){2}")]
    Failed(&'static str, ExitStatus, LastLine),
    /// It succeeded without the value that it must print.
    #[error("{0} printed nothing{1}")]
    NoOutput(&'static str, LastLine),
    /// It was killed after this time.
    #[error("{} did not end within {} s", .0, .1.as_secs())]
    Timeout(&'static str, Duration),
}

/// Runs a script with these environment variables, and returns its output. All its processes are
/// killed when it ends, or the future is dropped.
///
/// # Errors
/// If it cannot be run, fails, or prints too much or no value. Errors call it `name`.
pub async fn run_script(
    script: &Script,
    name: &'static str,
    variables: &[(&str, String)],
) -> Result<String, ScriptError> {
    run(script, name, variables, &Secrets::default(), Output::Value).await
}

/// Runs a script that may read secrets, and ignores its output. The shell reads the secrets from a
/// pipe, so they are in no file, argument or environment. Its error output may have them: it goes
/// to the log of this process, and is not part of the error.
///
/// # Errors
/// As [`run_script`], and after `time_limit`.
pub async fn run_script_with_secrets(
    script: &Script,
    name: &'static str,
    variables: &[(&str, String)],
    secrets: &Secrets,
    time_limit: Duration,
) -> Result<(), ScriptError> {
    let result = timeout(
        time_limit,
        run(script, name, variables, secrets, Output::Ignored),
    )
    .await;
    result
        .map_err(|_| ScriptError::Timeout(name, time_limit))?
        .map(drop)
}

async fn run(
    script: &Script,
    name: &'static str,
    variables: &[(&str, String)],
    secrets: &Secrets,
    output_use: Output,
) -> Result<String, ScriptError> {
    let invalid = |error| ScriptError::Invalid(name, error);
    let io_error = |error| ScriptError::Io(name, error);
    let (shell, first_line) = kit_graph::shell_of(&script.text).map_err(invalid)?;
    let options = script.text[..first_line]
        .split_whitespace()
        .filter(|word| word.starts_with('-'));
    let rendered = script.render("/dev/stdin", secrets).map_err(invalid)?;
    let mut command = Command::new(shell.program());
    command
        .args(options)
        .arg("-c")
        .arg(rendered.script)
        .current_dir("/")
        .process_group(0)
        .envs(variables.iter().map(|(name, value)| (name, value)));
    match rendered.secrets {
        Some(_) => command.stdin(Stdio::piped()),
        None => command.stdin(Stdio::null()).stderr(Stdio::piped()),
    };
    command.stdout(match output_use {
        Output::Value => Stdio::piped(),
        Output::Ignored => Stdio::null(),
    });
    let mut child = command.spawn().map_err(io_error)?;
    let _group = ProcessGroup::of(&child);
    let errors = child.stderr.take().map(ErrorOutput::tail_only);
    if let Some((mut input, assignments)) = child.stdin.take().zip(rendered.secrets) {
        let bytes = assignments.expose().as_bytes();
        input.write_all(bytes).await.map_err(io_error)?;
    }
    let mut output = Vec::new();
    if let Some(stdout) = child.stdout.take() {
        stdout
            .take(MAX_BYTES as u64 + 1)
            .read_to_end(&mut output)
            .await
            .map_err(io_error)?;
    }
    if output.len() > MAX_BYTES {
        return Err(ScriptError::TooMuchOutput(name));
    }
    let output = String::from_utf8_lossy(&output);
    match child.wait().await.map_err(io_error)? {
        status if !status.success() => Err(ScriptError::Failed(
            name,
            status,
            LastLine::read(errors).await,
        )),
        // A pipeline succeeds although its first command failed.
        _ if output_use == Output::Value && output.trim().is_empty() => {
            Err(ScriptError::NoOutput(name, LastLine::read(errors).await))
        }
        _ => Ok(output.into_owned()),
    }
}

#[cfg(test)]
mod tests {
    use kit_graph::{SecretText, Value};

    use super::*;

    async fn run_with_token(text: &str) -> Result<(), ScriptError> {
        let script = Script {
            text: text.to_owned(),
            variables: [("TOKEN".to_owned(), Value::Secret("token".to_owned()))]
                .into_iter()
                .collect(),
        };
        let secrets = [("token".to_owned(), SecretText::new("s3'cret".to_owned()))];
        run_script_with_secrets(
            &script,
            "it",
            &[],
            &Secrets::from_iter(secrets),
            Duration::from_mins(1),
        )
        .await
    }

    #[tokio::test]
    async fn secret_reaches_the_shell_and_not_its_arguments_or_environment() {
        let check = r#"[ ${#TOKEN} = 7 ] && ! grep -qF "$TOKEN" /proc/$$/cmdline && ! env | grep -q TOKEN=s3"#;
        for first_line in ["", "#!/bin/bash -eu\n"] {
            let result = run_with_token(&format!("{first_line}{check}")).await;
            result.unwrap();
        }
    }

    #[tokio::test]
    async fn error_does_not_quote_a_script_with_secrets() {
        let error = run_with_token("echo $TOKEN >&2; exit 3").await.unwrap_err();
        assert_eq!(error.to_string(), "it failed (exit status: 3)");
    }
}
