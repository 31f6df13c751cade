//! Docker's configuration file. Kit adds labels with the machine's member. All other settings stay.
//!
//! On a host, the file belongs to its administrators and their tools, such as Ansible. The labels
//! are in it only while Docker reads it.

use std::fmt::Display;
use std::fs;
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

    /// Sets the labels of this machine, or none of Kit, until the result is dropped. The file always
    /// gets a list, because Docker keeps its labels when it reloads a file without that setting.
    pub(super) fn set_temporary_labels(
        &self,
        document: Option<&BootDocument>,
    ) -> Result<TemporaryLabels, OperatorError> {
        // An earlier version, or an interrupted boot, has left its labels.
        self.remove_labels()?;
        let original = self.read()?;
        let (config, _) = self.with_labels(original.as_deref(), document)?;
        let temporary = self.to_bytes(&config)?;
        // The file may be a link.
        let path = fs::canonicalize(&self.path).unwrap_or_else(|_| self.path.clone());
        atomic_file::replace_config(&path, &temporary).map_err(|error| self.failed(error))?;
        Ok(TemporaryLabels {
            path,
            original,
            temporary,
        })
    }

    /// Removes Kit's labels. Returns false if there are none.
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
        let (config, has_changed) = self.with_labels(self.read()?.as_deref(), document)?;
        has_changed.then(|| self.to_bytes(&config)).transpose()
    }

    fn read(&self) -> Result<Option<Vec<u8>>, OperatorError> {
        atomic_file::read_limited(&self.path, MAX_CONFIG_BYTES).map_err(|error| self.failed(error))
    }

    fn to_bytes(&self, config: &Map<String, Value>) -> Result<Vec<u8>, OperatorError> {
        serde_json::to_vec_pretty(config).map_err(|error| self.failed(error))
    }

    /// Returns the settings of `file` with these labels of Kit, and true if it has other ones.
    fn with_labels(
        &self,
        file: Option<&[u8]>,
        document: Option<&BootDocument>,
    ) -> Result<(Map<String, Value>, bool), OperatorError> {
        let mut config: Map<String, Value> = match file {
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
        let has_changed = labels != before;
        config.insert(LABELS.to_owned(), Value::Array(labels));
        Ok((config, has_changed))
    }
}

/// Restores the former content of the file when it is dropped, unless another program has written
/// the file since.
pub(super) struct TemporaryLabels {
    path: PathBuf,
    /// None if there was no file.
    original: Option<Vec<u8>>,
    temporary: Vec<u8>,
}

impl Drop for TemporaryLabels {
    fn drop(&mut self) {
        if !fs::read(&self.path).is_ok_and(|content| content == self.temporary) {
            return;
        }
        // After an error the labels stay, and the next boot removes them.
        let _ = match &self.original {
            Some(original) => atomic_file::replace_config(&self.path, original),
            None => fs::remove_file(&self.path),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document() -> BootDocument {
        BootDocument {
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
            restores: false,
            docker_version: None,
            health: false,
            join: None,
        }
    }

    #[test]
    fn temporary_labels_leave_the_file_as_it_was() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("daemon.json");
        let (config, document) = (EngineConfig::at(&path), document());
        for original in [
            None,
            Some("{ \"mtu\":1400,\n\t\"labels\": [\"rack=7\"] }\n"),
        ] {
            original.inspect(|text| fs::write(&path, text).unwrap());
            let labels = config.set_temporary_labels(Some(&document)).unwrap();
            assert!(config.has_labels(&document).unwrap());
            drop(labels);
            assert_eq!(fs::read_to_string(&path).ok().as_deref(), original);
        }
    }

    #[test]
    fn file_that_another_program_writes_in_between_stays() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("daemon.json");
        let labels = EngineConfig::at(&path).set_temporary_labels(Some(&document()));
        fs::write(&path, r#"{"mtu": 1400}"#).unwrap();
        drop(labels.unwrap());
        assert_eq!(fs::read_to_string(&path).unwrap(), r#"{"mtu": 1400}"#);
    }

    #[test]
    fn temporary_labels_remove_those_of_an_earlier_version() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("daemon.json");
        let (config, document) = (EngineConfig::at(&path), document());
        config.add_labels(&document).unwrap();
        drop(config.set_temporary_labels(Some(&document)).unwrap());
        assert!(!fs::read_to_string(&path).unwrap().contains("kit."));
    }

    #[test]
    fn labels_are_added_and_other_settings_stay() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("docker/daemon.json");
        let (config, document) = (EngineConfig::at(&path), document());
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
