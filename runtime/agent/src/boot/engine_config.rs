//! Docker's configuration file. Kit adds labels with the machine's member. All other settings stay.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use kit_model::BootDocument;
use kit_swarm::{ADDRESS_LABEL, GENERATION_LABEL, UID_LABEL};
use kit_system::{OperatorError, atomic_file, codes};
use serde_json::{Map, Value};

/// Maximum size of the file, in bytes.
const MAX_CONFIG_BYTES: usize = 1 << 20;

const LABELS: &str = "labels";

pub(super) struct EngineConfig {
    path: PathBuf,
}

impl EngineConfig {
    pub(super) fn at(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
        }
    }

    /// Returns true if the labels of this machine are in it: Docker was started here before.
    pub(super) fn has_labels(&self, document: &BootDocument) -> Result<bool, OperatorError> {
        Ok(self.labelled(Some(document))?.is_none())
    }

    /// Adds the labels of this machine. Returns false if they are there already.
    pub(super) fn add_labels(&self, document: &BootDocument) -> Result<bool, OperatorError> {
        self.write(Some(document))
    }

    /// Removes Kit's labels. An empty list stays, because Docker keeps its labels when it reloads a
    /// file without that setting. Returns false if there are none.
    pub(super) fn remove_labels(&self) -> Result<bool, OperatorError> {
        self.write(None)
    }

    fn write(&self, document: Option<&BootDocument>) -> Result<bool, OperatorError> {
        let Some(text) = self.labelled(document)? else {
            return Ok(false);
        };
        atomic_file::replace_config(&self.path, &text).map_err(|error| self.failed(error))?;
        Ok(true)
    }

    fn failed(&self, why: impl Display) -> OperatorError {
        OperatorError::new(
            codes::ENGINE_NOT_STARTED,
            format!("{}: {why}", self.path.display()),
        )
    }

    /// Returns the file with the labels of this machine, or without any of Kit. None if it is like
    /// that already.
    fn labelled(&self, document: Option<&BootDocument>) -> Result<Option<Vec<u8>>, OperatorError> {
        let bytes = atomic_file::read_limited(&self.path, MAX_CONFIG_BYTES)
            .map_err(|error| self.failed(error))?;
        let mut config: Map<String, Value> = match &bytes {
            Some(bytes) if !bytes.trim_ascii().is_empty() => {
                serde_json::from_slice(bytes).map_err(|error| self.failed(error))?
            }
            _ => Map::new(),
        };
        let mut labels = match config.remove(LABELS) {
            None => Vec::new(),
            Some(Value::Array(labels)) => labels,
            Some(_) => return Err(self.failed("`labels` must be a list")),
        };
        let before = labels.clone();
        let names = [UID_LABEL, ADDRESS_LABEL, GENERATION_LABEL];
        let is_ours = |label: &Value| {
            let name = label
                .as_str()
                .and_then(|label| label.split_once('='))
                .map(|(name, _)| name);
            name.is_some_and(|name| names.contains(&name))
        };
        labels.retain(|label| !is_ours(label));
        let values = document.into_iter().flat_map(|it| {
            [
                it.uid.to_string(),
                it.address.to_string(),
                it.generation.to_string(),
            ]
        });
        labels.extend(
            names
                .iter()
                .zip(values)
                .map(|(name, value)| Value::String(format!("{name}={value}"))),
        );
        if labels == before {
            return Ok(None);
        }
        config.insert(LABELS.to_owned(), Value::Array(labels));
        serde_json::to_vec_pretty(&config)
            .map(Some)
            .map_err(|error| self.failed(error))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn labels_are_added_and_other_settings_stay() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("docker/daemon.json");
        let document = BootDocument {
            uid: "u".into(),
            address: "managers.m1".into(),
            generation: kit_model::Generation(4),
            revision: "sha256:1".into(),
            manager: true,
            manager_ips: Vec::new(),
            seed: false,
            has_volume: true,
            new_node: false,
            data: None,
            disk: None,
            data_disk: None,
            spot: false,
            maintenance: None,
            health: false,
            join: None,
        };
        let config = EngineConfig::at(&path);
        assert!(config.add_labels(&document).unwrap());
        assert!(!config.add_labels(&document).unwrap());
        fs::write(
            &path,
            r#"{"log-level":"warn","labels":["rack=7","kit.generation=3"]}"#,
        )
        .unwrap();
        assert!(config.add_labels(&document).unwrap());
        let written: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        let labels = [
            "rack=7",
            "kit.uid=u",
            "kit.address=managers.m1",
            "kit.generation=4",
        ];
        assert_eq!(
            written,
            serde_json::json!({ "log-level": "warn", "labels": labels })
        );
        for torn in ["{", "[]", r#"{"labels":"rack=7"}"#] {
            fs::write(&path, torn).unwrap();
            let error = config.add_labels(&document).unwrap_err();
            assert!(error.message.contains("daemon.json"), "{error}");
            assert_eq!(fs::read_to_string(&path).unwrap(), torn);
        }
    }
}
