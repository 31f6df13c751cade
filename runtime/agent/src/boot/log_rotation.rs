//! Rotation of container logs on new machines. By default, Docker lets them grow without a limit.

use kit_system::atomic_file;
use serde_json::json;

use super::Machine;
use super::engine_config::Settings;
use crate::error::BootError;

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
    pub(super) async fn start_engine_with_log_rotation(&mut self) -> Result<(), BootError> {
        let (config, pending) = (self.paths.engine_config(), self.paths.file(PENDING));
        if !pending.exists() {
            return self.start_engine().await;
        }
        let added = config.edit(|settings| Ok(add_rotation(settings)));
        let _ = atomic_file::remove(&pending);
        let started = self.start_engine().await;
        match added {
            Ok(None) => {}
            Ok(Some(_)) if started.is_ok() => self
                .steps
                .did(KIND, "Docker rotates the logs of containers"),
            Ok(Some(_)) => {
                if config
                    .edit(|settings| Ok(settings.remove("log-opts").is_some()))
                    .is_ok()
                {
                    let what = "turned off the rotation of logs, because Docker did not start";
                    self.steps.warn(KIND, what);
                }
            }
            Err(error) => {
                let what = format!("cannot turn on the rotation of container logs: {error}");
                self.steps.warn(KIND, what);
            }
        }
        started
    }
}

/// Limits the logs of each container to 100 MB. Returns false if there are other settings for logs.
fn add_rotation(settings: &mut Settings) -> bool {
    let has_other_driver = settings
        .get("log-driver")
        .is_some_and(|it| it != "json-file");
    if has_other_driver || settings.contains_key("log-opts") {
        return false;
    }
    let options = json!({ "max-size": "20m", "max-file": "5" });
    settings.insert("log-opts".to_owned(), options);
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_rotation(config: &str) -> serde_json::Value {
        let mut settings = serde_json::from_str(config).unwrap();
        add_rotation(&mut settings);
        settings.into()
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
