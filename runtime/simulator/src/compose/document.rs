//! Compose files as YAML: their keys, their variables, and override files.

use serde_json::{Map, Value};

use super::variables::{VariableError, Variables};

/// Reason why a Compose file cannot be read. A `path` has the keys of YAML, with dots.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("{}", .0.to_string().lines().next().unwrap_or_default())]
    Yaml(Box<serde_saphyr::Error>),
    #[error("{path}: {error}")]
    Variable { path: String, error: VariableError },
    #[error("`docker stack deploy` does not know the key {path}")]
    UnknownKey { path: String },
    #[error("`docker stack deploy` does not know the key {path}: did you mean `{nearest}`?")]
    MisspelledKey { path: String, nearest: &'static str },
}

/// Parses a file. In the result, all scalars are strings without variables, and labels are maps.
pub(super) fn parse(text: &str, variables: &mut Variables) -> Result<Value, FileError> {
    let file: Map<String, Value> =
        serde_saphyr::from_str(text).map_err(|error| FileError::Yaml(Box::new(error)))?;
    let mut file = Value::Object(file);
    normalize(&mut file, &[], variables)?;
    Ok(file)
}

/// Applies an override file, as `docker stack deploy -c base -c other` does.
pub(super) fn apply_override(base: &mut Value, mut other: Value) {
    merge(&mut base["services"], other["services"].take());
    // The definition of a volume is replaced as a whole.
    for (name, volume) in other["volumes"].as_object().into_iter().flatten() {
        base["volumes"][name] = volume.clone();
    }
}

fn merge(base: &mut Value, other: Value) {
    match (base, other) {
        (Value::Object(base), Value::Object(other)) => {
            for (key, value) in other {
                merge(base.entry(key).or_insert(Value::Null), value);
            }
        }
        (Value::Array(base), Value::Array(other)) => base.extend(other),
        (_, Value::Null) => {}
        (base, other) => *base = other,
    }
}

fn normalize(value: &mut Value, path: &[&str], variables: &mut Variables) -> Result<(), FileError> {
    match value {
        Value::Null => {}
        Value::Bool(_) | Value::Number(_) => *value = value.to_string().into(),
        Value::String(text) => {
            *text = variables
                .interpolate(text)
                .map_err(|error| FileError::Variable {
                    path: path.join("."),
                    error,
                })?;
        }
        Value::Array(items) => {
            for item in items.iter_mut() {
                normalize(item, path, variables)?;
            }
            if path.ends_with(&["labels"]) {
                let labels = items.iter().filter_map(Value::as_str);
                *value = labels.filter_map(|label| label.split_once('=')).collect();
            }
        }
        Value::Object(entries) => {
            for (key, entry) in entries {
                check_key(path, key)?;
                normalize(entry, &[path, &[key]].concat(), variables)?;
            }
        }
    }
    Ok(())
}

fn check_key(path: &[&str], key: &str) -> Result<(), FileError> {
    let Some(known) = known_keys(path) else {
        return Ok(());
    };
    let is_extension = key.starts_with("x-") && path.len() <= 2;
    if is_extension || known.split(' ').any(|known| known == key) {
        return Ok(());
    }
    let path = [path, &[key]].concat().join(".");
    let distance = |known| (strsim::damerau_levenshtein(key, known), known);
    Err(match known.split(' ').map(distance).min() {
        Some((..=2, nearest)) => FileError::MisspelledKey { path, nearest },
        _ => FileError::UnknownKey { path },
    })
}

/// Returns the keys that Docker 28 accepts at `path`, or `None` if it accepts any.
fn known_keys(path: &[&str]) -> Option<&'static str> {
    Some(match path {
        [] => "configs networks secrets services version volumes",
        ["configs", _] => "external file labels name template_driver",
        ["networks", _] => "attachable driver driver_opts external internal ipam labels name",
        ["networks", _, "ipam"] => "config driver",
        ["networks", _, "ipam", "config"] => "subnet",
        ["networks" | "volumes", _, "external"] => "name",
        ["secrets", _] => "driver driver_opts external file labels name template_driver",
        ["services", _, path @ ..] => known_service_keys(path)?,
        ["volumes", _] => "driver driver_opts external labels name",
        _ => return None,
    })
}

fn known_service_keys(path: &[&str]) -> Option<&'static str> {
    Some(match path {
        [] => {
            "build cap_add cap_drop cgroup_parent cgroupns_mode command configs container_name \
             credential_spec depends_on deploy devices dns dns_search domainname entrypoint \
             env_file environment expose external_links extra_hosts healthcheck hostname image \
             init ipc isolation labels links logging mac_address network_mode networks \
             oom_score_adj pid ports privileged read_only restart secrets security_opt shm_size \
             stdin_open stop_grace_period stop_signal sysctls tmpfs tty ulimits user userns_mode \
             volumes working_dir"
        }
        ["credential_spec"] => "config file registry",
        ["deploy"] => {
            "endpoint_mode labels mode placement replicas resources restart_policy \
             rollback_config update_config"
        }
        ["deploy", "placement"] => "constraints max_replicas_per_node preferences",
        ["deploy", "placement", "preferences"] => "spread",
        ["deploy", "resources"] => "limits reservations",
        ["deploy", "resources", "limits"] => "cpus memory pids",
        ["deploy", "resources", "reservations"] => "cpus generic_resources memory",
        ["deploy", "restart_policy"] => "condition delay max_attempts window",
        ["deploy", "rollback_config" | "update_config"] => {
            "delay failure_action max_failure_ratio monitor order parallelism"
        }
        ["healthcheck"] => "disable interval retries start_interval start_period test timeout",
        ["logging"] => "driver options",
        ["networks", _] => "aliases driver_opts ipv4_address ipv6_address",
        ["ports"] => "mode protocol published target",
        ["ulimits", _] => "hard soft",
        ["volumes"] => "bind consistency read_only source target tmpfs type volume",
        _ => return None,
    })
}
