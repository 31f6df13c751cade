//! Rotation of container logs on new machines. By default, Docker lets them grow without a limit.

use std::path::Path;
use std::{fs, io};

use kit_system::{OperatorError, atomic_file};
use serde_json::{Map, Value, json};

use super::Machine;

/// File in the directory of the boot document. It exists from the first boot of a new machine until
/// Kit starts Docker.
const PENDING: &str = "log-rotation.pending";

/// Kind of the events.
const KIND: &str = "boot-logs";

impl Machine<'_> {
    /// Notes that the machine is new, before `setup` runs. A host's configuration belongs to its
    /// administrators.
    pub(super) fn plan_log_rotation(&self) {
        let config = self.paths.engine_config();
        if !self.is_host() && config.has_labels(&self.document).is_ok_and(|has| !has) {
            // Without the file, the machine works as one of an earlier version.
            let _ = atomic_file::replace(&self.paths.file(PENDING), b"");
        }
    }

    /// Starts Docker, with log rotation if the machine is new. If that fails, the next boot tries
    /// without: Docker refuses a setting that its command line has too.
    pub(super) async fn start_engine_with_log_rotation(&mut self) -> Result<(), OperatorError> {
        let (config, pending) = (&self.paths.engine_config, self.paths.file(PENDING));
        let original = match pending.exists().then(|| add_rotation(config)) {
            Some(Ok(original)) => original,
            Some(Err(error)) => {
                let what = format!("cannot turn on the rotation of container logs: {error}");
                self.steps.warn(KIND, what);
                None
            }
            None => None,
        };
        let _ = atomic_file::remove(&pending);
        let started = self.start_engine().await;
        match (&started, original) {
            (_, None) => {}
            (Ok(()), Some(_)) => self
                .steps
                .did(KIND, "Docker rotates the logs of containers"),
            (Err(_), Some(original)) => {
                if atomic_file::replace_config(config, &original).is_ok() {
                    let what = "turned off the rotation of logs, because Docker did not start";
                    self.steps.warn(KIND, what);
                }
            }
        }
        started
    }
}

/// Limits the logs of each container to 100 MB. Returns the former content of the file, or none if
/// it has its own settings for logs.
fn add_rotation(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let original = atomic_file::if_exists(fs::read(path))?;
    let original = original.filter(|bytes| !bytes.trim_ascii().is_empty());
    let original = original.unwrap_or_else(|| b"{}".to_vec());
    let mut config: Map<String, Value> = serde_json::from_slice(&original)?;
    let has_other_driver = config.get("log-driver").is_some_and(|it| it != "json-file");
    if has_other_driver || config.contains_key("log-opts") {
        return Ok(None);
    }
    let options = json!({ "max-size": "20m", "max-file": "5" });
    config.insert("log-opts".to_owned(), options);
    atomic_file::replace_config(path, &serde_json::to_vec_pretty(&config)?)?;
    Ok(Some(original))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_rotation(config: &str) -> Value {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("daemon.json");
        fs::write(&path, config).unwrap();
        add_rotation(&path).unwrap();
        serde_json::from_slice(&fs::read(&path).unwrap()).unwrap()
    }

    #[test]
    fn rotation_is_added_and_other_settings_stay() {
        let expected = json!({ "mtu": 1400, "log-opts": { "max-size": "20m", "max-file": "5" } });
        assert_eq!(with_rotation(r#"{"mtu": 1400}"#), expected);
    }

    #[test]
    fn own_settings_for_logs_stay() {
        for config in [
            json!({ "log-driver": "journald" }),
            json!({ "log-opts": {} }),
        ] {
            assert_eq!(with_rotation(&config.to_string()), config);
        }
    }
}
