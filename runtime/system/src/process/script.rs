//! Scripts of a cluster's file.

use std::process::Stdio;

use kit_graph::{Script, Secrets};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;

use super::ErrorOutput;

/// Maximum size of a script's output, in bytes.
const MAX_BYTES: usize = 64 << 10;

/// Processes of a command. They are killed when it ends or is cancelled, so that none outlives its
/// run.
struct ProcessGroup(Option<Pid>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // Fails if all of them have ended.
        let _ = self.0.map(|group| kill_process_group(group, Signal::KILL));
    }
}

/// Use of a script's standard output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Output {
    /// It is the script's result, and must not be empty.
    Value,
    /// Only the exit code counts.
    Ignored,
}

/// Runs a script with these environment variables, and returns its output. Errors call it `name`,
/// and end with its last error line. All its processes are killed when it ends, or the future is
/// dropped.
pub async fn run_script(
    script: &Script,
    name: &str,
    variables: &[(&str, String)],
    output_use: Output,
) -> Result<String, String> {
    let cannot = |why: &dyn std::fmt::Display| format!("cannot run {name}: {why}");
    let (shell, first_line) = kit_graph::shell_of(&script.text).map_err(|why| cannot(&why))?;
    let options = script.text[..first_line]
        .split_whitespace()
        .filter(|word| word.starts_with('-'));
    let rendered = script
        .render("", &Secrets::default())
        .map_err(|why| cannot(&why))?;
    let mut command = Command::new(shell.program());
    command
        .args(options)
        .arg("-c")
        .arg(rendered.script)
        .current_dir("/")
        .process_group(0);
    command
        .envs(variables.iter().map(|(name, value)| (name, value)))
        .stdin(Stdio::null())
        .stderr(Stdio::piped());
    command.stdout(if output_use == Output::Value {
        Stdio::piped()
    } else {
        Stdio::null()
    });
    let mut child = command.spawn().map_err(|why| cannot(&why))?;
    let _group = ProcessGroup(
        child
            .id()
            .and_then(|id| Pid::from_raw(i32::try_from(id).ok()?)),
    );
    let errors = child.stderr.take().map(ErrorOutput::tail_only);
    let mut output = Vec::new();
    if let Some(stdout) = child.stdout.take() {
        stdout
            .take(MAX_BYTES as u64 + 1)
            .read_to_end(&mut output)
            .await
            .map_err(|why| cannot(&why))?;
    }
    if output.len() > MAX_BYTES {
        return Err(format!("{name} printed more than {MAX_BYTES} bytes"));
    }
    let output = String::from_utf8_lossy(&output);
    let why = match child.wait().await.map_err(|why| cannot(&why))? {
        status if !status.success() => format!("{name} failed ({status})"),
        // A pipeline succeeds although its first command failed.
        _ if output_use == Output::Value && output.trim().is_empty() => {
            format!("{name} printed nothing")
        }
        _ => return Ok(output.into_owned()),
    };
    Err(match errors {
        Some(errors) => errors.explain(why).await,
        None => why,
    })
}
