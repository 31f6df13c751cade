//! Services of a Compose file, for `kitc simulate --stack`. Only the fields that decide where and when tasks run are read.

use std::collections::BTreeMap;
use std::path::Path;

use kit_model::{BUDGET_LABEL, Constraint, DrainHazard, ServiceMode};
use kit_simulator::StackService;
use serde::Deserialize;
use serde_json::Value;

use crate::codes;
use crate::failure::Failure;

/// Docker's default interval of health checks. The first one runs after it.
const HEALTH_INTERVAL_MS: u64 = 30_000;

/// Maximum number of replicas of one service. The simulated scheduler is quadratic in it.
const MAX_REPLICAS: u32 = 1_000;

#[derive(Deserialize)]
struct ComposeFile {
    services: BTreeMap<String, Option<Service>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Service {
    deploy: Deploy,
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
    disable: bool,
    interval: Option<String>,
    start_period: Option<String>,
}

/// Reads the services of a Compose file, without its jobs.
///
/// # Errors
/// If the file cannot be read, is no Compose file, or has a variable where the simulation needs a value.
pub(crate) fn read_stack(path: &Path) -> Result<Vec<StackService>, Failure> {
    let invalid = |why: String| Failure::new(codes::NOT_SIMULATED, format!("cannot read {}: {why}", path.display()));
    let text = std::fs::read_to_string(path).map_err(|error| invalid(error.to_string()))?;
    parse_stack(&text).map_err(|why| {
        let help = "`docker stack config --compose-file FILE` prints a Compose file with its variables replaced";
        invalid(why).with_help(help)
    })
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
    let mode = match deploy.mode.as_deref() {
        None | Some("replicated") => {
            ServiceMode::Replicated(number("replicas", deploy.replicas.as_ref())?.unwrap_or(1))
        }
        Some("global") => ServiceMode::Global,
        Some("replicated-job" | "global-job") => ServiceMode::Job,
        Some(other) => return Err(format!("mode is {other:?}: expected replicated, global or a job")),
    };
    let is_valid = |text: &&String| !text.contains('$') && Constraint::parse(text).is_some();
    if let Some(text) = deploy.placement.constraints.iter().find(|text| !is_valid(text)) {
        return Err(format!("a constraint is {text:?}: expected one such as node.role == worker"));
    }
    let restart = &deploy.restart_policy;
    let has_limit = number("max_attempts", restart.max_attempts.as_ref())?.is_some_and(|attempts| attempts > 0);
    let hazard = match restart.condition.as_deref() {
        Some("none") => Some(DrainHazard::NoRestart),
        _ => (has_limit && restart.window.is_none()).then_some(DrainHazard::RestartLimit),
    };
    let defaults = StackService::new(name, mode);
    let start_ms = match healthcheck.filter(|check| !check.disable) {
        Some(Healthcheck { start_period: Some(period), .. }) => milliseconds("start_period", &period)?,
        Some(Healthcheck { interval: Some(interval), .. }) => milliseconds("interval", &interval)?,
        Some(_) => HEALTH_INTERVAL_MS,
        None => defaults.start_ms,
    };
    let max_per_node = number("max_replicas_per_node", deploy.placement.max_replicas_per_node.as_ref())?;
    Ok(StackService {
        constraints: deploy.placement.constraints,
        max_per_node: max_per_node.filter(|max| *max > 0),
        budget_label: label(&deploy.labels, BUDGET_LABEL),
        hazard,
        start_ms,
        ..defaults
    })
}

/// Returns a scalar as text. Compose accepts numbers with and without quotes.
fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn number(field: &str, value: Option<&Value>) -> Result<Option<u32>, String> {
    let Some(text) = value.map(text_of) else { return Ok(None) };
    let number = text.parse().ok().filter(|number| *number <= MAX_REPLICAS);
    number.map(Some).ok_or_else(|| format!("{field} is {text:?}: expected a number up to {MAX_REPLICAS}"))
}

/// Parses a duration such as `1m30s`.
fn milliseconds(field: &str, text: &str) -> Result<u64, String> {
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
    deploy: { replicas: '4', labels: { kit.max-unavailable: 2 } }
",
        );
        let [db, web] = &stack.unwrap()[..] else { panic!("expected two services") };
        assert_eq!((db.mode, db.hazard), (ServiceMode::Replicated(1), Some(DrainHazard::RestartLimit)));
        assert_eq!((db.constraints.len(), db.budget_label.as_deref()), (1, Some("100%")));
        assert_eq!((web.mode, web.start_ms), (ServiceMode::Replicated(4), 90_000));
        assert_eq!(web.budget_label.as_deref(), Some("2"));
    }

    #[test]
    fn variable_instead_of_a_needed_value_is_an_error() {
        let error = parse_stack("services: { web: { deploy: { replicas: '${N}' } } }").unwrap_err();
        assert_eq!(error, r#"service web: replicas is "${N}": expected a number up to 1000"#);
    }
}
