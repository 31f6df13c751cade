//! Services of Compose files, for `kitc simulate --stack`. Only the fields that decide where and
//! when tasks run, and where their data is, are read.

mod document;
mod mounts;
#[cfg(test)]
mod tests;
mod variables;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{
    BUDGET_LABEL, Constraint, DATA_LABEL, DATA_LABEL_VALUES, DrainHazard, LocalData, ORDER_LABEL,
    PublishedPort, Resources, SCALE_DOWN_LABEL, ServiceMode, SwarmService,
};
use serde::Deserialize;
use serde_json::Value;

use self::variables::Variables;
use crate::StackService;

/// Docker's default interval of health checks. The first one runs after it.
const HEALTH_INTERVAL: Duration = Duration::from_secs(30);

/// Maximum number of replicas of one service. The simulated scheduler is quadratic in it.
const MAX_REPLICAS: u32 = 1_000;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Service {
    deploy: Option<Deploy>,
    healthcheck: Option<Healthcheck>,
    /// Labels of its containers.
    labels: Value,
    ports: Vec<Value>,
    stop_grace_period: Option<String>,
    volumes: Vec<Value>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Deploy {
    mode: Option<String>,
    replicas: Option<String>,
    labels: Value,
    placement: Placement,
    resources: Value,
    restart_policy: RestartPolicy,
    update_config: UpdateConfig,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct UpdateConfig {
    parallelism: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Placement {
    constraints: Vec<String>,
    max_replicas_per_node: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RestartPolicy {
    condition: Option<String>,
    max_attempts: Option<String>,
    window: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Healthcheck {
    test: Value,
    disable: Value,
    interval: Option<String>,
    start_period: Option<String>,
}

/// Reason why a service of a Compose file is invalid.
#[derive(Debug, thiserror::Error)]
enum ServiceError {
    #[error(transparent)]
    WrongType(#[from] serde_json::Error),
    #[error("{field} is {value:?}: expected {expected}")]
    WrongValue {
        field: String,
        value: String,
        expected: String,
    },
    #[error(
        "{name} has no effect as a label of containers: move it from `labels` to `deploy.labels`"
    )]
    ContainerLabel { name: &'static str },
}

fn wrong(field: &str, value: &str, expected: impl Display) -> ServiceError {
    ServiceError::WrongValue {
        field: field.to_owned(),
        value: value.to_owned(),
        expected: expected.to_string(),
    }
}

/// Services of all files, without their jobs.
#[derive(Debug, Default)]
pub struct Stacks {
    pub services: Vec<StackService>,
    /// Results of reading the files that their author may not expect.
    pub notes: Vec<String>,
}

/// Reason why Compose files cannot be simulated.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct StackError {
    /// Names the file or the service.
    pub message: String,
    pub help: Option<String>,
}

/// Parses the files of `--stack [NAME=]FILE`, with these environment variables. `read` returns the
/// text at a path. Later files of a stack override earlier ones.
///
/// # Errors
/// If a file cannot be read, or is no valid Compose file.
pub fn parse_stacks(
    arguments: &[String],
    read: impl Fn(&str) -> std::io::Result<String>,
    values: BTreeMap<String, String>,
) -> Result<Stacks, StackError> {
    let mut variables = Variables {
        values,
        ..Variables::default()
    };
    let failure = |message| StackError {
        message,
        help: None,
    };
    let mut stacks = Stacks::default();
    let mut documents: BTreeMap<String, Value> = BTreeMap::new();
    for argument in arguments {
        let (prefix, path) = match argument.split_once('=') {
            Some((name, path)) if !name.contains('/') => (format!("{name}_"), path),
            _ => (String::new(), argument.as_str()),
        };
        let file = read(path)
            .map_err(document::FileError::from)
            .and_then(|text| document::parse(&text, &mut variables))
            .map_err(|error| failure(format!("cannot read {path}: {error}")))?;
        if !file["services"].is_object() && !documents.contains_key(&prefix) {
            return Err(failure(format!("{path} has no `services`")));
        }
        let base = documents.entry(prefix.clone()).or_default();
        let names = services_in(&file).map(|(name, _)| name);
        let overridden = names
            .filter(|name| base["services"].get(name).is_some())
            .join(", ");
        if prefix.is_empty() && !overridden.is_empty() {
            stacks.notes.push(format!(
                "{path} overrides {overridden}; if it is another stack, use --stack NAME={path}"
            ));
        }
        document::apply_override(base, file);
    }
    let unset = variables.unset.iter().join(", ");
    let unset = (!unset.is_empty())
        .then(|| format!("these variables are not set, and count as empty: {unset}"));
    for (prefix, file) in &documents {
        for (name, service) in services_in(file) {
            let is_allowed = |sign: char| sign.is_ascii_alphanumeric() || "._-".contains(sign);
            if name.is_empty() || !name.chars().all(is_allowed) {
                let error = wrong(
                    "the name of a service",
                    name,
                    "letters, digits, `.`, `_` or `-`",
                );
                return Err(failure(error.to_string()));
            }
            let name = format!("{prefix}{name}");
            match convert(&name, service, prefix, &file["volumes"]) {
                Ok(service) if service.listed.mode == ServiceMode::Job => {}
                Ok(service) => stacks.services.push(service),
                Err(error) => {
                    let failure = failure(format!("service {name}: {error}"));
                    return Err(StackError {
                        help: unset,
                        ..failure
                    });
                }
            }
        }
    }
    stacks
        .services
        .sort_by_key(|service| service.listed.name.clone());
    if let Some(name) = stacks
        .services
        .iter()
        .map(|service| &service.listed.name)
        .duplicates()
        .next()
    {
        return Err(failure(format!("two stacks have a service {name}")));
    }
    stacks.notes.extend(unset);
    Ok(stacks)
}

fn services_in(file: &Value) -> impl Iterator<Item = (&String, &Value)> {
    file["services"].as_object().into_iter().flatten()
}

/// Converts a service. `volumes` are those of its stack, whose names start with `prefix`.
fn convert(
    name: &str,
    service: &Value,
    prefix: &str,
    volumes: &Value,
) -> Result<StackService, ServiceError> {
    let service = Option::<Service>::deserialize(service)?;
    let service = service.unwrap_or_default();
    let deploy = service.deploy.unwrap_or_default();
    let label = |name: &str| deploy.labels[name].as_str().map(str::to_owned);
    let is_misplaced = |name: &&str| service.labels.get(name).is_some() && label(name).is_none();
    if let Some(name) = [BUDGET_LABEL, ORDER_LABEL, DATA_LABEL, SCALE_DOWN_LABEL]
        .into_iter()
        .find(is_misplaced)
    {
        return Err(ServiceError::ContainerLabel { name });
    }
    let mode = deploy.service_mode()?;
    let labelled = SwarmService {
        budget_label: label(BUDGET_LABEL),
        order_label: label(ORDER_LABEL),
        scale_down_label: label(SCALE_DOWN_LABEL),
        data_label: label(DATA_LABEL),
        ..SwarmService::new(name, mode)
    };
    if let Some(text) = labelled.invalid_budget() {
        return Err(wrong(
            BUDGET_LABEL,
            text,
            "a number or a percentage above 0",
        ));
    }
    if let Some(text) = labelled.invalid_scale_down() {
        return Err(wrong(SCALE_DOWN_LABEL, text, "true or false"));
    }
    if let Some(text) = labelled.invalid_order() {
        return Err(wrong(ORDER_LABEL, text, "start-first or stop-first"));
    }
    if let Some(text) = label(DATA_LABEL).filter(|text| !DATA_LABEL_VALUES.contains(&text.as_str()))
    {
        return Err(wrong(DATA_LABEL, &text, DATA_LABEL_VALUES.join(" or ")));
    }
    let max_per_node = number(
        "max_replicas_per_node",
        deploy.placement.max_replicas_per_node.as_ref(),
    )?;
    let mut constraints = deploy.placement.constraints.iter();
    if let Some(text) = constraints.find(|text| Constraint::parse(text).is_none()) {
        return Err(wrong(
            "a constraint",
            text,
            "one such as node.role == worker",
        ));
    }
    service.ports.iter().try_for_each(check_port)?;
    let ports = published_ports(&service.ports);
    let on_host = ports.iter().filter(|(_, is_on_host)| **is_on_host);
    let host_ports = Vec::from_iter(on_host.map(|(port, _)| port.clone()));
    let mounts = mounts::mounts_of(&service.volumes, prefix, volumes)?;
    let published = |(text, is_on_host): (&String, &bool)| {
        let (number, protocol) = text.split_once('/')?;
        Some(PublishedPort {
            number: number.parse().ok().filter(|number| *number > 0)?,
            protocol: protocol.to_owned(),
            is_ingress: !is_on_host,
        })
    };
    let mut converted = StackService::new(SwarmService {
        constraints: deploy.placement.constraints,
        max_per_node: if host_ports.is_empty() {
            max_per_node.filter(|max| *max > 0)
        } else {
            Some(1)
        },
        ports: ports.iter().filter_map(published).collect(),
        reserved: reservations(&deploy.resources["reservations"])?,
        data: LocalData::from_mounts(&mounts, labelled.data_label.as_deref()),
        hazard: deploy.restart_policy.drain_hazard()?,
        ..labelled
    });
    converted.host_ports = host_ports;
    if let Some(tasks) = number("parallelism", deploy.update_config.parallelism.as_ref())? {
        converted.parallelism = tasks;
    }
    let is_enabled = |check: &Healthcheck| !is_true(&check.disable) && check.test[0] != "NONE";
    if let Some(check) = service.healthcheck.filter(is_enabled) {
        (converted.start_time, converted.start_source) = check.start_time()?;
    }
    if let Some(text) = &service.stop_grace_period {
        converted.stop_time = duration("stop_grace_period", text)?;
        converted.stop_source = "stop_grace_period, the worst case";
    }
    Ok(converted)
}

/// Checks the numbers in an entry of `ports`. The short syntax is
/// `[[IP:]PUBLISHED:]TARGET[/PROTOCOL]`, with ranges such as `80-89`.
fn check_port(port: &Value) -> Result<(), ServiceError> {
    let (target, published) = match port.as_str() {
        Some(short) => {
            let mut parts = short.split('/').next().unwrap_or_default().rsplit(':');
            (parts.next(), parts.next())
        }
        None => (port["target"].as_str(), port["published"].as_str()),
    };
    // Docker chooses a published port that is empty.
    for text in target
        .into_iter()
        .chain(published.filter(|it| !it.is_empty()))
    {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        if !matches!((first.parse::<u16>(), last.parse::<u16>()), (Ok(first), Ok(last)) if first <= last)
        {
            return Err(wrong(
                "a port",
                text,
                "a number up to 65535, or a range such as 80-89",
            ));
        }
    }
    Ok(())
}

/// Returns the published ports, and whether a task has each on its own node. A later entry for a
/// port replaces an earlier one. The short syntax always uses the routing mesh.
fn published_ports(ports: &[Value]) -> BTreeMap<String, bool> {
    let published = |port: &Value| {
        let (number, protocol) = match port.as_str() {
            Some(short) => (short.rsplit(':').nth(1)?, short.split('/').nth(1)),
            None => (port["published"].as_str()?, port["protocol"].as_str()),
        };
        let is_fixed_on_host = port["mode"] == "host" && number != "0";
        Some((
            format!("{number}/{}", protocol.unwrap_or("tcp")),
            is_fixed_on_host,
        ))
    };
    ports.iter().filter_map(published).collect()
}

impl Deploy {
    fn service_mode(&self) -> Result<ServiceMode, ServiceError> {
        Ok(match self.mode.as_deref() {
            None | Some("" | "replicated") => {
                ServiceMode::Replicated(number("replicas", self.replicas.as_ref())?.unwrap_or(1))
            }
            Some("global") => ServiceMode::Global,
            Some("replicated-job" | "global-job") => ServiceMode::Job,
            Some(other) => return Err(wrong("mode", other, "replicated, global or a job")),
        })
    }
}

impl RestartPolicy {
    fn drain_hazard(&self) -> Result<Option<DrainHazard>, ServiceError> {
        let has_limit = number("max_attempts", self.max_attempts.as_ref())?
            .is_some_and(|attempts| attempts > 0);
        Ok(match self.condition.as_deref() {
            Some("none") => Some(DrainHazard::NoRestart),
            None | Some("" | "any" | "on-failure") => {
                (has_limit && self.window.is_none()).then_some(DrainHazard::RestartLimit)
            }
            Some(other) => return Err(wrong("condition", other, "any, on-failure or none")),
        })
    }
}

impl Healthcheck {
    /// Returns the time until a new task is healthy, and the source of that time.
    fn start_time(&self) -> Result<(Duration, &'static str), ServiceError> {
        let read = |field, text: &Option<String>| {
            text.as_ref()
                .map_or(Ok(Duration::ZERO), |text| duration(field, text))
        };
        let times = [
            (
                read("start_period", &self.start_period)?,
                "start_period, the worst case",
            ),
            (
                read("interval", &self.interval)?,
                "interval of the health check",
            ),
        ];
        let first = times.into_iter().find(|(time, _)| !time.is_zero());
        Ok(first.unwrap_or((HEALTH_INTERVAL, "default interval of health checks")))
    }
}

fn is_true(value: &Value) -> bool {
    let text = value.as_str().unwrap_or_default().to_lowercase();
    matches!(text.as_str(), "true" | "yes" | "y" | "on")
}

fn number(field: &str, text: Option<&String>) -> Result<Option<u32>, ServiceError> {
    let Some(text) = text else {
        return Ok(None);
    };
    let number = text.parse().ok().filter(|number| *number <= MAX_REPLICAS);
    number
        .map(Some)
        .ok_or_else(|| wrong(field, text, format!("a number up to {MAX_REPLICAS}")))
}

/// Reads `cpus` and `memory`. As in Docker, `512m`, `512MB` and `512MiB` are the same size.
fn reservations(fields: &Value) -> Result<Resources, ServiceError> {
    let amount = |number: &str, unit: u64| {
        let number = number.trim().parse::<f64>().ok()?;
        (number.is_finite() && number >= 0.0).then(|| (number * unit as f64).round() as u64)
    };
    let bytes = |text: &str| {
        let text = text.to_lowercase();
        let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
        let prefix = unit.strip_suffix("ib").or(unit.strip_suffix('b'));
        let mut prefixes = ["", "k", "m", "g", "t"].into_iter();
        let power = prefixes.position(|known| known == prefix.unwrap_or(unit))?;
        amount(number, 1 << (10 * power))
    };
    let [cpus, memory] = ["cpus", "memory"].map(|name| fields[name].as_str().unwrap_or("0"));
    Ok(Resources {
        memory: bytes(memory).ok_or_else(|| wrong("memory", memory, "a size such as 512M"))?,
        nano_cpus: amount(cpus, Resources::CPU)
            .ok_or_else(|| wrong("cpus", cpus, "a number such as 0.5"))?,
    })
}

/// Parses a duration such as `1m30s`.
fn duration(field: &str, text: &str) -> Result<Duration, ServiceError> {
    let duration = text
        .parse::<jiff::SignedDuration>()
        .ok()
        .filter(|duration| duration.as_hours() < 24);
    let milliseconds = duration.and_then(|duration| u64::try_from(duration.as_millis()).ok());
    milliseconds
        .map(Duration::from_millis)
        .ok_or_else(|| wrong(field, text, "a duration such as 1m30s, below 24h"))
}
