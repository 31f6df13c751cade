//! Services of a Compose file, for `kitc simulate --stack`. Only the fields that decide where and
//! when tasks run are read.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use kit_model::{BUDGET_LABEL, Constraint, DrainHazard, ORDER_LABEL, ServiceMode, SwarmService};
use kit_simulator::StackService;
use serde::Deserialize;
use serde_json::Value;

use crate::{Failure, codes};

/// Docker's default interval of health checks. The first one runs after it.
const HEALTH_INTERVAL: Duration = Duration::from_secs(30);

/// Maximum number of replicas of one service. The simulated scheduler is quadratic in it.
const MAX_REPLICAS: u32 = 1_000;

/// Keys of `deploy` that Docker knows, and that are not simulated.
const IGNORED_DEPLOY_KEYS: [&str; 4] = [
    "endpoint_mode",
    "resources",
    "rollback_config",
    "update_config",
];

#[derive(Deserialize)]
struct ComposeFile {
    services: BTreeMap<String, Option<Service>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Service {
    deploy: Option<Deploy>,
    healthcheck: Option<Healthcheck>,
    /// Labels of its containers.
    labels: Value,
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

/// Reason why a Compose file cannot be simulated.
#[derive(Debug, thiserror::Error)]
enum StackError {
    #[error(transparent)]
    Unreadable(#[from] std::io::Error),
    #[error("{0}")]
    Malformed(String),
    #[error("service {0}: {1}")]
    Service(String, ServiceError),
}

#[derive(Debug, thiserror::Error)]
enum ServiceError {
    #[error("`deploy` has no key {0:?}")]
    UnknownKey(String),
    #[error("{0} has no effect as a label of containers: move it from `labels` to `deploy.labels`")]
    ContainerLabel(&'static str),
    #[error("the variable {0} is not set")]
    UnsetVariable(String),
    #[error("{field} is {value:?}: expected {expected}")]
    WrongValue {
        field: &'static str,
        value: String,
        expected: String,
    },
}

fn wrong(field: &'static str, value: &str, expected: impl Into<String>) -> ServiceError {
    ServiceError::WrongValue {
        field,
        value: value.to_owned(),
        expected: expected.into(),
    }
}

/// Reads the services of a Compose file, without its jobs.
///
/// # Errors
/// If the file cannot be read, is no Compose file, or needs a variable that is not set.
pub(crate) fn read_stack(path: &Path) -> Result<Vec<StackService>, Failure> {
    let stack = std::fs::read_to_string(path)
        .map_err(StackError::from)
        .and_then(|text| parse_stack(&text));
    stack.map_err(|error| {
        Failure::new(
            codes::NOT_SIMULATED,
            format!("cannot read {}: {error}", path.display()),
        )
    })
}

fn parse_stack(text: &str) -> Result<Vec<StackService>, StackError> {
    let first_line = |error: serde_saphyr::Error| {
        error
            .to_string()
            .lines()
            .next()
            .unwrap_or_default()
            .to_owned()
    };
    let file: ComposeFile = serde_saphyr::from_str(text)
        .map_err(first_line)
        .map_err(StackError::Malformed)?;
    let mut stack = Vec::new();
    for (name, service) in file.services {
        let service = convert(&name, service.unwrap_or_default())
            .map_err(|error| StackError::Service(name, error))?;
        stack.extend(Some(service).filter(|service| service.mode != ServiceMode::Job));
    }
    Ok(stack)
}

fn convert(
    name: &str,
    Service {
        deploy,
        healthcheck,
        labels,
    }: Service,
) -> Result<StackService, ServiceError> {
    let deploy = deploy.unwrap_or_default();
    let is_unknown =
        |key: &&String| !IGNORED_DEPLOY_KEYS.contains(&key.as_str()) && !key.starts_with("x-");
    if let Some(key) = deploy.others.keys().find(is_unknown) {
        return Err(ServiceError::UnknownKey(key.clone()));
    }
    let is_misplaced =
        |name: &&str| label(&labels, name).is_some() && label(&deploy.labels, name).is_none();
    if let Some(name) = [BUDGET_LABEL, ORDER_LABEL].into_iter().find(is_misplaced) {
        return Err(ServiceError::ContainerLabel(name));
    }
    let mode = deploy.service_mode()?;
    let constraints = deploy.placement.checked_constraints()?;
    let hazard = deploy.restart_policy.drain_hazard()?;
    let defaults = StackService::new(name, mode);
    let start_time = match healthcheck.filter(|check| !check.disable && check.test[0] != "NONE") {
        Some(check) => check.start_time()?,
        None => defaults.start_time,
    };
    let read_label = |name| {
        label(&deploy.labels, name)
            .as_deref()
            .map(interpolate)
            .transpose()
    };
    let (budget_label, order_label) = (read_label(BUDGET_LABEL)?, read_label(ORDER_LABEL)?);
    let labelled = SwarmService {
        budget_label,
        order_label,
        ..SwarmService::new(name, mode)
    };
    if let Some(text) = labelled.invalid_budget() {
        return Err(wrong(
            BUDGET_LABEL,
            text,
            "a number or a percentage above 0",
        ));
    }
    if let Some(text) = labelled.invalid_order() {
        return Err(wrong(ORDER_LABEL, text, "start-first or stop-first"));
    }
    let max_per_node = number(
        "max_replicas_per_node",
        deploy.placement.max_replicas_per_node.as_ref(),
    )?;
    Ok(StackService {
        constraints,
        max_per_node: max_per_node.filter(|max| *max > 0),
        budget_label: labelled.budget_label,
        order_label: labelled.order_label,
        hazard,
        start_time,
        ..defaults
    })
}

impl Deploy {
    fn service_mode(&self) -> Result<ServiceMode, ServiceError> {
        let mode = self.mode.as_deref().map(interpolate).transpose()?;
        Ok(match mode.as_deref() {
            None | Some("replicated") => {
                ServiceMode::Replicated(number("replicas", self.replicas.as_ref())?.unwrap_or(1))
            }
            Some("global") => ServiceMode::Global,
            Some("replicated-job" | "global-job") => ServiceMode::Job,
            Some(other) => return Err(wrong("mode", other, "replicated, global or a job")),
        })
    }
}

impl Placement {
    fn checked_constraints(&self) -> Result<Vec<String>, ServiceError> {
        let constraints = self.constraints.iter().map(|text| interpolate(text));
        let constraints = constraints.collect::<Result<Vec<String>, _>>()?;
        if let Some(text) = constraints
            .iter()
            .find(|text| Constraint::parse(text).is_none())
        {
            return Err(wrong(
                "a constraint",
                text,
                "one such as node.role == worker",
            ));
        }
        Ok(constraints)
    }
}

impl RestartPolicy {
    fn drain_hazard(&self) -> Result<Option<DrainHazard>, ServiceError> {
        let has_limit = number("max_attempts", self.max_attempts.as_ref())?
            .is_some_and(|attempts| attempts > 0);
        Ok(match self.condition.as_deref() {
            Some("none") => Some(DrainHazard::NoRestart),
            _ => (has_limit && self.window.is_none()).then_some(DrainHazard::RestartLimit),
        })
    }
}

impl Healthcheck {
    /// Returns the time until a new task is healthy.
    fn start_time(&self) -> Result<Duration, ServiceError> {
        let read = |field, text: &Option<String>| {
            text.as_ref()
                .map_or(Ok(Duration::ZERO), |text| duration(field, text))
        };
        let times = [
            read("start_period", &self.start_period)?,
            read("interval", &self.interval)?,
        ];
        let first = times.into_iter().find(|time| !time.is_zero());
        Ok(first.unwrap_or(HEALTH_INTERVAL))
    }
}

/// Replaces `$NAME`, `${NAME}` and `${NAME:-default}` by the variables of the environment.
fn interpolate(text: &str) -> Result<String, ServiceError> {
    shellexpand::env(text)
        .map(Cow::into_owned)
        .map_err(|error| ServiceError::UnsetVariable(error.var_name))
}

/// Returns a scalar as text. Compose accepts numbers with and without quotes.
fn text_of(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

fn number(field: &'static str, value: Option<&Value>) -> Result<Option<u32>, ServiceError> {
    let Some(text) = value
        .map(|value| interpolate(&text_of(value)))
        .transpose()?
    else {
        return Ok(None);
    };
    let number = text.parse().ok().filter(|number| *number <= MAX_REPLICAS);
    number
        .map(Some)
        .ok_or_else(|| wrong(field, &text, format!("a number up to {MAX_REPLICAS}")))
}

/// Parses a duration such as `1m30s`.
fn duration(field: &'static str, text: &str) -> Result<Duration, ServiceError> {
    let text = interpolate(text)?;
    let duration = text
        .parse::<jiff::SignedDuration>()
        .ok()
        .filter(|duration| duration.as_hours() < 24);
    let milliseconds = duration.and_then(|duration| u64::try_from(duration.as_millis()).ok());
    milliseconds
        .map(Duration::from_millis)
        .ok_or_else(|| wrong(field, &text, "a duration such as 1m30s, below 24h"))
}

/// Returns a label from a map, or from a list of `NAME=VALUE`.
fn label(labels: &Value, name: &str) -> Option<String> {
    let in_list = |item: &Value| {
        Some(
            item.as_str()?
                .strip_prefix(name)?
                .strip_prefix('=')?
                .to_owned(),
        )
    };
    labels
        .get(name)
        .map(text_of)
        .or_else(|| labels.as_array()?.iter().find_map(in_list))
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
      labels: [kit.max-unavailable=100%, kit.drain-order=start-first]
  web:
    <<: *base
    deploy: { replicas: '${KIT_TEST_UNSET:-4}', labels: { kit.max-unavailable: 2 } }
",
        );
        let [db, web] = &stack.unwrap()[..] else {
            panic!("expected two services")
        };
        assert_eq!(
            (db.mode, db.hazard),
            (ServiceMode::Replicated(1), Some(DrainHazard::RestartLimit))
        );
        assert_eq!(
            (db.constraints.len(), db.budget_label.as_deref()),
            (1, Some("100%"))
        );
        assert_eq!(db.order_label.as_deref(), Some("start-first"));
        assert_eq!(
            (web.mode, web.start_time),
            (ServiceMode::Replicated(4), Duration::from_secs(90))
        );
        assert_eq!(web.budget_label.as_deref(), Some("2"));
    }

    #[test]
    fn label_of_containers_is_an_error() {
        let error = parse_stack("services: { web: { labels: [kit.drain-order=start-first] } }")
            .unwrap_err();
        assert!(
            error
                .to_string()
                .ends_with("move it from `labels` to `deploy.labels`"),
            "{error}"
        );
    }

    #[test]
    fn wrong_values_name_their_service_and_key() {
        for (deploy, expected) in [
            (
                "replicas: '${KIT_TEST_UNSET}'",
                "the variable KIT_TEST_UNSET is not set",
            ),
            (
                "replicas: -1",
                r#"replicas is "-1": expected a number up to 1000"#,
            ),
            (
                "labels: [kit.drain-order=first]",
                r#"kit.drain-order is "first": expected start-first or stop-first"#,
            ),
            ("replica: 2", r#"`deploy` has no key "replica""#),
        ] {
            let error = parse_stack(&format!(
                "services: {{ web: {{ deploy: {{ {deploy} }} }} }}"
            ))
            .unwrap_err();
            assert_eq!(error.to_string(), format!("service web: {expected}"));
        }
    }
}
