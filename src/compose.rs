//! Services of a Compose file, for `kitc simulate --stack`. Only the fields that decide where and when tasks run are read.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;

use kit_model::{BUDGET_LABEL, Constraint, DrainHazard, ServiceMode, SwarmService};
use kit_simulator::StackService;
use serde::Deserialize;
use serde_json::Value;

use crate::codes;
use crate::failure::Failure;

/// Docker's default interval of health checks. The first one runs after it.
const HEALTH_INTERVAL_MS: u64 = 30_000;

/// Maximum number of replicas of one service. The simulated scheduler is quadratic in it.
const MAX_REPLICAS: u32 = 1_000;

/// Keys of `deploy` that Docker knows, and that are not simulated.
const IGNORED_DEPLOY_KEYS: [&str; 4] = ["endpoint_mode", "resources", "rollback_config", "update_config"];

#[derive(Deserialize)]
struct ComposeFile {
    services: BTreeMap<String, Option<Service>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Service {
    deploy: Option<Deploy>,
    healthcheck: Option<Healthcheck>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Deploy {
    mode: Option<String>,
    replicas: Option<Value>,
    labels: Value,
    placement: Placement,
    restart_policy: RestartPolicy,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Placement {
    constraints: Vec<String>,
    max_replicas_per_node: Option<Value>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RestartPolicy {
    condition: Option<String>,
    max_attempts: Option<Value>,
    window: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Healthcheck {
    test: Value,
    disable: bool,
    interval: Option<String>,
    start_period: Option<String>,
}

/// Reads the services of a Compose file, without its jobs.
///
/// # Errors
/// If the file cannot be read, is no Compose file, or needs a variable that is not set.
pub(crate) fn read_stack(path: &Path) -> Result<Vec<StackService>, Failure> {
    let invalid = |why: String| Failure::new(codes::NOT_SIMULATED, format!("cannot read {}: {why}", path.display()));
    let text = std::fs::read_to_string(path).map_err(|error| invalid(error.to_string()))?;
    parse_stack(&text).map_err(invalid)
}

fn parse_stack(text: &str) -> Result<Vec<StackService>, String> {
    let first_line = |error: serde_saphyr::Error| error.to_string().lines().next().unwrap_or_default().to_owned();
    let file: ComposeFile = serde_saphyr::from_str(text).map_err(first_line)?;
    let mut stack = Vec::new();
    for (name, service) in file.services {
        let service = convert(&name, service.unwrap_or_default()).map_err(|why| format!("service {name}: {why}"))?;
        stack.extend(Some(service).filter(|service| service.mode != ServiceMode::Job));
    }
    Ok(stack)
}

fn convert(name: &str, Service { deploy, healthcheck }: Service) -> Result<StackService, String> {
    let deploy = deploy.unwrap_or_default();
    let is_unknown = |key: &&String| !IGNORED_DEPLOY_KEYS.contains(&key.as_str()) && !key.starts_with("x-");
    if let Some(key) = deploy.others.keys().find(is_unknown) {
        return Err(format!("`deploy` has no key {key:?}"));
    }
    let mode = match deploy.mode.as_deref().map(interpolate).transpose()?.as_deref() {
        None | Some("replicated") => {
            ServiceMode::Replicated(number("replicas", deploy.replicas.as_ref())?.unwrap_or(1))
        }
        Some("global") => ServiceMode::Global,
        Some("replicated-job" | "global-job") => ServiceMode::Job,
        Some(other) => return Err(format!("mode is {other:?}: expected replicated, global or a job")),
    };
    let constraints = deploy.placement.constraints.iter().map(|text| interpolate(text));
    let constraints = constraints.collect::<Result<Vec<String>, _>>()?;
    if let Some(text) = constraints.iter().find(|text| Constraint::parse(text).is_none()) {
        return Err(format!("a constraint is {text:?}: expected one such as node.role == worker"));
    }
    let restart = &deploy.restart_policy;
    let has_limit = number("max_attempts", restart.max_attempts.as_ref())?.is_some_and(|attempts| attempts > 0);
    let hazard = match restart.condition.as_deref() {
        Some("none") => Some(DrainHazard::NoRestart),
        _ => (has_limit && restart.window.is_none()).then_some(DrainHazard::RestartLimit),
    };
    let defaults = StackService::new(name, mode);
    let start_ms = match healthcheck.filter(|check| !check.disable && check.test[0] != "NONE") {
        Some(check) => {
            let read = |field, text: &Option<String>| text.as_ref().map_or(Ok(0), |text| milliseconds(field, text));
            let times = [read("start_period", &check.start_period)?, read("interval", &check.interval)?];
            times.into_iter().find(|time| *time > 0).unwrap_or(HEALTH_INTERVAL_MS)
        }
        None => defaults.start_ms,
    };
    let budget_label = label(&deploy.labels, BUDGET_LABEL).as_deref().map(interpolate).transpose()?;
    let labelled = SwarmService { budget_label, ..SwarmService::new(name, mode) };
    if let Some(text) = labelled.invalid_budget() {
        return Err(format!("{BUDGET_LABEL} is {text:?}: expected a number or a percentage above 0"));
    }
    let max_per_node = number("max_replicas_per_node", deploy.placement.max_replicas_per_node.as_ref())?;
    Ok(StackService {
        constraints,
        max_per_node: max_per_node.filter(|max| *max > 0),
        budget_label: labelled.budget_label,
        hazard,
        start_ms,
        ..defaults
    })
}

/// Replaces `$NAME`, `${NAME}` and `${NAME:-default}` by the variables of the environment.
fn interpolate(text: &str) -> Result<String, String> {
    shellexpand::env(text).map(Cow::into_owned).map_err(|error| format!("the variable {} is not set", error.var_name))
}

/// Returns a scalar as text. Compose accepts numbers with and without quotes.
fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn number(field: &str, value: Option<&Value>) -> Result<Option<u32>, String> {
    let Some(text) = value.map(|value| interpolate(&text_of(value))).transpose()? else { return Ok(None) };
    let number = text.parse().ok().filter(|number| *number <= MAX_REPLICAS);
    number.map(Some).ok_or_else(|| format!("{field} is {text:?}: expected a number up to {MAX_REPLICAS}"))
}

/// Parses a duration such as `1m30s`.
fn milliseconds(field: &str, text: &str) -> Result<u64, String> {
    let text = interpolate(text)?;
    let duration = text.parse::<jiff::SignedDuration>().ok().filter(|duration| duration.as_hours() < 24);
    let milliseconds = duration.and_then(|duration| u64::try_from(duration.as_millis()).ok());
    milliseconds.ok_or_else(|| format!("{field} is {text:?}: expected a duration such as 1m30s, below 24h"))
}

/// Returns a label from a map, or from a list of `NAME=VALUE`.
fn label(labels: &Value, name: &str) -> Option<String> {
    let in_list = |item: &Value| Some(item.as_str()?.strip_prefix(name)?.strip_prefix('=')?.to_owned());
    labels.get(name).map(text_of).or_else(|| labels.as_array()?.iter().find_map(in_list))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_placement_start_times_and_budgets() {
        let stack = parse_stack(
            "
x-base: &base
  healthcheck: { test: [CMD, 'true'], start_period: 1m30s }
services:
  backup:
    deploy: { mode: replicated-job }
  db:
    image: postgres:${VERSION}
    deploy:
      placement: { constraints: [node.labels.disk == ssd] }
      restart_policy: { max_attempts: 3 }
      labels: [kit.max-unavailable=100%]
  web:
    <<: *base
    deploy: { replicas: '${KIT_TEST_UNSET:-4}', labels: { kit.max-unavailable: 2 } }
",
        );
        let [db, web] = &stack.unwrap()[..] else { panic!("expected two services") };
        assert_eq!((db.mode, db.hazard), (ServiceMode::Replicated(1), Some(DrainHazard::RestartLimit)));
        assert_eq!((db.constraints.len(), db.budget_label.as_deref()), (1, Some("100%")));
        assert_eq!((web.mode, web.start_ms), (ServiceMode::Replicated(4), 90_000));
        assert_eq!(web.budget_label.as_deref(), Some("2"));
    }

    #[test]
    fn wrong_values_name_their_service_and_key() {
        for (deploy, expected) in [
            ("replicas: '${KIT_TEST_UNSET}'", "the variable KIT_TEST_UNSET is not set"),
            ("replicas: -1", r#"replicas is "-1": expected a number up to 1000"#),
            ("replica: 2", r#"`deploy` has no key "replica""#),
        ] {
            let error = parse_stack(&format!("services: {{ web: {{ deploy: {{ {deploy} }} }} }}")).unwrap_err();
            assert_eq!(error, format!("service web: {expected}"));
        }
    }
}
