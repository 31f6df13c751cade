//! Autoscaling hooks: a command or a Prometheus query. Both return their value as text, and the planner reads it.

use std::error::Error;
use std::process::Stdio;
use std::time::Duration;

use kit_graph::{Script, Secrets};
use kit_model::{Hook, HookRun};
use reqwest::{Client, Url, redirect};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;
use tokio::time::timeout;

use crate::services::ErrorOutput;

/// Maximum size of the output of a command, and of the response of Prometheus.
const MAX_BYTES: usize = 64 << 10;

/// Maximum length of a quoted error of Prometheus.
const MAX_ERROR_CHARS: usize = 300;

/// Permission of a controller to run hooks. They are code of the file's author, who has no rights on the operator's computer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hooks {
    /// The controller is the service of a manager, or the operator allowed it.
    Run,
    /// Each hook fails without running, so the count of its group stays.
    Refuse,
}

/// Error of a hook with [`Hooks::Refuse`].
pub(crate) const REFUSED: &str = "its hook would run on your computer; add --run-hooks to `kitc apply` to allow that";

/// Runs a hook for at most `limit`. Returns its value, or the error for `kitc status`.
pub(crate) async fn run(run: &HookRun, limit: Duration) -> Result<String, String> {
    let too_long = |what: &str| Err(format!("{what} did not answer within {} s", limit.as_secs()));
    match &run.autoscale.hook {
        Hook::Command(script) => timeout(limit, command(script, run)).await.unwrap_or_else(|_| too_long("the command")),
        Hook::Prometheus { url, query } => {
            timeout(limit, prometheus(url, query)).await.unwrap_or_else(|_| too_long(url))
        }
    }
}

/// Processes of a command. They are killed when it ends or is cancelled, so that none outlives its run.
struct ProcessGroup(Option<Pid>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // Fails if all of them have ended.
        let _ = self.0.map(|group| kill_process_group(group, Signal::KILL));
    }
}

async fn command(script: &Script, run: &HookRun) -> Result<String, String> {
    let numbers = [("KIT_COUNT", run.count), ("KIT_MIN", run.autoscale.min), ("KIT_MAX", run.autoscale.max)];
    let mut variables = Vec::from(numbers.map(|(name, number)| (name, number.to_string())));
    variables.push(("KIT_GROUP", run.group.clone()));
    run_script(script, "the command", &variables, Output::Value).await
}

/// Use of a script's standard output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Output {
    /// It is the script's result, and must not be empty.
    Value,
    Ignored,
}

/// Runs a script with these environment variables, and returns its output. Errors call it `name`, and end with its last error line.
/// All its processes are killed when it ends, or the future is dropped.
pub(crate) async fn run_script(
    script: &Script,
    name: &str,
    variables: &[(&str, String)],
    output_use: Output,
) -> Result<String, String> {
    let cannot = |why: &dyn std::fmt::Display| format!("cannot run {name}: {why}");
    let (shell, first_line) = kit_graph::shell_of(&script.text).map_err(|why| cannot(&why))?;
    let options = script.text[..first_line].split_whitespace().filter(|word| word.starts_with('-'));
    let rendered = script.render("", &Secrets::default()).map_err(|why| cannot(&why))?;
    let mut command = Command::new(shell.program());
    command.args(options).arg("-c").arg(rendered.script).current_dir("/").process_group(0);
    command.envs(variables.iter().map(|(name, value)| (name, value))).stdin(Stdio::null()).stderr(Stdio::piped());
    command.stdout(if output_use == Output::Value { Stdio::piped() } else { Stdio::null() });
    let mut child = command.spawn().map_err(|why| cannot(&why))?;
    let _group = ProcessGroup(child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?)));
    let errors = child.stderr.take().map(ErrorOutput::tail_only);
    let mut output = Vec::new();
    if let Some(stdout) = child.stdout.take() {
        stdout.take(MAX_BYTES as u64 + 1).read_to_end(&mut output).await.map_err(|why| cannot(&why))?;
    }
    if output.len() > MAX_BYTES {
        return Err(format!("{name} printed more than {MAX_BYTES} bytes"));
    }
    let output = String::from_utf8_lossy(&output);
    let why = match child.wait().await.map_err(|why| cannot(&why))? {
        status if !status.success() => format!("{name} failed ({status})"),
        // A pipeline succeeds although its first command failed.
        _ if output_use == Output::Value && output.trim().is_empty() => format!("{name} printed nothing"),
        _ => return Ok(output.into_owned()),
    };
    Err(match errors {
        Some(errors) => errors.explain(why).await,
        None => why,
    })
}

async fn prometheus(server: &str, query: &str) -> Result<String, String> {
    let cannot = |error: &(dyn Error + 'static)| {
        let cause = std::iter::successors(Some(error), |error| (*error).source()).last().unwrap_or(error);
        format!("cannot query {server}: {cause}")
    };
    let endpoint = format!("{}/api/v1/query", server.trim_end_matches('/'));
    let url = Url::parse_with_params(&endpoint, [("query", query)]).map_err(|error| cannot(&error))?;
    // Fails if a provider is already installed, which is then the same one.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let mut client = Client::builder().no_proxy().redirect(redirect::Policy::none());
    if url.scheme() == "http" {
        // The machine may have no certificate authorities.
        client = client.tls_certs_only([]);
    }
    let request = client.build().map_err(|error| cannot(&error))?.get(url);
    let mut response = request.send().await.map_err(|error| cannot(&error))?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| cannot(&error))? {
        body.extend_from_slice(&chunk);
        if body.len() > MAX_BYTES {
            return Err(format!("the query returned more than {MAX_BYTES} bytes: expected one series"));
        }
    }
    let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
    match (answer["status"].as_str(), answer["error"].as_str()) {
        (Some("success"), _) => only_value(&answer["data"]),
        (_, Some(why)) => Err(format!("the query failed: {}", why.chars().take(MAX_ERROR_CHARS).collect::<String>())),
        _ => Err(format!("{endpoint} is not the API of Prometheus: it answered {}", response.status())),
    }
}

/// Returns the value of a scalar, or of a vector with one series.
fn only_value(data: &Value) -> Result<String, String> {
    let result = &data["result"];
    let sample = match (data["resultType"].as_str(), result.as_array().map(Vec::as_slice)) {
        (Some("scalar"), _) => result,
        (Some("vector"), Some([series])) => &series["value"],
        (Some("vector"), Some([])) => return Err("the query returned no series".to_owned()),
        (Some("vector"), Some(all)) => return Err(format!("the query returned {} series: expected one", all.len())),
        _ => &Value::Null,
    };
    let value = sample[1].as_str().map(str::to_owned);
    value.ok_or_else(|| "the query returned neither a scalar nor an instant vector of numbers".to_owned())
}

#[cfg(test)]
mod tests;
