//! Autoscaling hooks: a command or a Prometheus query. Both return their value as text, and the
//! planner reads it.

use std::error::Error;
use std::time::Duration;

use kit_graph::Script;
use kit_model::{Hook, HookRun, Kitc};
use kit_system::process::{ScriptError, run_script};
use kit_system::root_cause;
use reqwest::{Client, StatusCode, Url, redirect};
use serde_json::Value;
use tokio::time::timeout;

/// Maximum size of the response of Prometheus.
const MAX_BYTES: usize = 64 << 10;

/// Maximum length of a quoted error of Prometheus.
const MAX_ERROR_CHARS: usize = 300;

/// Permission of a controller to run hooks. They are code of the file's author, who has no rights
/// on the operator's computer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hooks {
    /// The controller is the service of a manager, or the operator allowed it.
    Run,
    /// Each hook fails without running, so the count of its group stays.
    Refuse,
}

/// Error of a hook with [`Hooks::Refuse`].
pub(crate) fn refusal() -> String {
    format!(
        "its hook would run on your computer; add --run-hooks to `{}` to allow that",
        Kitc::Apply.name()
    )
}

/// Reason why a hook has no value.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HookError {
    #[error(transparent)]
    Script(ScriptError),
    #[error("{hook} did not answer within {} s", limit.as_secs())]
    Timeout { hook: String, limit: Duration },
    #[error("cannot query {server}: {}", root_cause(source.as_ref()))]
    Request {
        server: String,
        source: Box<dyn Error + Send + Sync>,
    },
    #[error("{endpoint} is not the API of Prometheus: it answered {status}")]
    NotPrometheus {
        endpoint: String,
        status: StatusCode,
    },
    #[error("the query failed: {0}")]
    QueryFailed(String),
    #[error("the query returned more than {MAX_BYTES} bytes: expected one series")]
    TooLarge,
    #[error("the query returned no series")]
    NoSeries,
    #[error("the query returned {0} series: expected one")]
    SeveralSeries(usize),
    #[error("the query returned neither a scalar nor an instant vector of numbers")]
    NotNumber,
}

/// Runs a hook for at most `limit`. Returns its value, or the error for `kitc status`.
pub(crate) async fn run(run: &HookRun, limit: Duration) -> Result<String, HookError> {
    let (hook, answer) = match &run.hook {
        Hook::Command(script) => ("the command", timeout(limit, command(script, run)).await),
        Hook::Prometheus { url, query } => {
            (url.as_str(), timeout(limit, prometheus(url, query)).await)
        }
    };
    answer.map_err(|_| HookError::Timeout {
        hook: hook.to_owned(),
        limit,
    })?
}

async fn command(script: &Script, run: &HookRun) -> Result<String, HookError> {
    let numbers = [
        ("KIT_COUNT", run.count),
        ("KIT_MIN", run.autoscale.min),
        ("KIT_MAX", run.autoscale.max),
    ];
    let mut variables = Vec::from(numbers.map(|(name, number)| (name, number.to_string())));
    variables.push(("KIT_GROUP", run.group.clone()));
    run_script(script, "the command", &variables)
        .await
        .map_err(HookError::Script)
}

async fn prometheus(server: &str, query: &str) -> Result<String, HookError> {
    let cannot = |source| HookError::Request {
        server: server.to_owned(),
        source,
    };
    let endpoint = format!("{}/api/v1/query", server.trim_end_matches('/'));
    let url = Url::parse_with_params(&endpoint, [("query", query)])
        .map_err(|error| cannot(error.into()))?;
    kit_system::tls::install_provider();
    let mut client = Client::builder()
        .no_proxy()
        .redirect(redirect::Policy::none());
    if url.scheme() == "http" {
        // The machine may have no certificate authorities.
        client = client.tls_certs_only([]);
    }
    let request = client
        .build()
        .map_err(|error| cannot(error.into()))?
        .get(url);
    let mut response = request.send().await.map_err(|error| cannot(error.into()))?;
    let mut body = Vec::new();
    while let Some(chunk) = response
        .chunk()
        .await
        .map_err(|error| cannot(error.into()))?
    {
        body.extend_from_slice(&chunk);
        if body.len() > MAX_BYTES {
            return Err(HookError::TooLarge);
        }
    }
    let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
    match (answer["status"].as_str(), answer["error"].as_str()) {
        (Some("success"), _) => only_value(&answer["data"]),
        (_, Some(why)) => Err(HookError::QueryFailed(
            why.chars().take(MAX_ERROR_CHARS).collect(),
        )),
        _ => Err(HookError::NotPrometheus {
            endpoint,
            status: response.status(),
        }),
    }
}

/// Returns the value of a scalar, or of a vector with one series.
fn only_value(data: &Value) -> Result<String, HookError> {
    let result = &data["result"];
    let sample = match (
        data["resultType"].as_str(),
        result.as_array().map(Vec::as_slice),
    ) {
        (Some("scalar"), _) => result,
        (Some("vector"), Some([series])) => &series["value"],
        (Some("vector"), Some([])) => return Err(HookError::NoSeries),
        (Some("vector"), Some(all)) => {
            return Err(HookError::SeveralSeries(all.len()));
        }
        _ => &Value::Null,
    };
    let value = sample[1].as_str().map(str::to_owned);
    value.ok_or(HookError::NotNumber)
}

#[cfg(test)]
mod tests;
