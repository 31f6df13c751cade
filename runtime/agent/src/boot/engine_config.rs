//! Docker's configuration file. Kit adds labels with the machine's member. All other settings stay.
//!
//! On a host, the file belongs to its administrators and their tools, such as Ansible. The labels
//! are in it only while Docker reads it.

use std::path::{Path, PathBuf};
use std::{fs, io};

use kit_model::BootDocument;
use kit_swarm::{ADDRESS_LABEL, GENERATION_LABEL, UID_LABEL};
use kit_system::atomic_file;
use serde_json::{Map, Value, json};

use crate::error::{BootError, ErrorKind, ResultExt as _};

/// Maximum size of the file, in bytes.
const MAX_CONFIG_BYTES: usize = 1 << 20;

pub(super) type Settings = Map<String, Value>;

/// The file at this path.
pub(super) struct EngineConfig<'a>(pub(super) &'a Path);

impl EngineConfig<'_> {
    /// True if the labels of this machine are in it: Docker was started here before.
    pub(super) fn has_labels(&self, document: &BootDocument) -> io::Result<bool> {
        Ok(!set_labels(&mut self.settings()?, Some(document))?)
    }

    /// Sets the labels of this machine, or none of Kit. Returns false if the file is like that
    /// already.
    pub(super) fn set_labels(&self, document: Option<&BootDocument>) -> Result<bool, BootError> {
        let written = self.edit(|settings| set_labels(settings, document));
        Ok(written
            .context(ErrorKind::EngineNotStarted, self.0.display())?
            .is_some())
    }

    /// Sets the labels of this machine, or none of Kit, until the result is dropped. The file always
    /// gets a list, because Docker keeps its labels when it reloads a file without that setting.
    pub(super) fn set_temporary_labels(
        &self,
        document: Option<&BootDocument>,
    ) -> Result<TemporaryLabels, BootError> {
        // An earlier version, or an interrupted boot, has left its labels.
        self.set_labels(None)?;
        // The file may be a link.
        let path = fs::canonicalize(self.0).unwrap_or_else(|_| self.0.to_owned());
        let labels = self.read().and_then(|original| {
            let with_labels =
                |settings: &mut Settings| set_labels(settings, document).map(|_| true);
            Ok(TemporaryLabels {
                original,
                temporary: EngineConfig(&path).edit(with_labels)?,
                path,
            })
        });
        labels.context(ErrorKind::EngineNotStarted, self.0.display())
    }

    /// Changes the settings, and writes them if `change` returns true. Returns the written bytes.
    pub(super) fn edit(
        &self,
        change: impl FnOnce(&mut Settings) -> io::Result<bool>,
    ) -> io::Result<Option<Vec<u8>>> {
        let mut settings = self.settings()?;
        if !change(&mut settings)? {
            return Ok(None);
        }
        let bytes = serde_json::to_vec_pretty(&settings)?;
        atomic_file::replace_config(self.0, &bytes)?;
        Ok(Some(bytes))
    }

    fn read(&self) -> io::Result<Option<Vec<u8>>> {
        atomic_file::read_limited(self.0, MAX_CONFIG_BYTES)
    }

    pub(super) fn settings(&self) -> io::Result<Settings> {
        match self.read()? {
            Some(bytes) if !bytes.trim_ascii().is_empty() => Ok(serde_json::from_slice(&bytes)?),
            _ => Ok(Settings::new()),
        }
    }
}

/// Replaces Kit's labels by those of `document`. Returns true if they were other ones.
fn set_labels(settings: &mut Settings, document: Option<&BootDocument>) -> io::Result<bool> {
    let Value::Array(labels) = settings.entry("labels").or_insert(json!([])) else {
        return Err(io::Error::other("`labels` must be a list"));
    };
    let before = labels.clone();
    labels.retain(|label| {
        let label = label.as_str().and_then(|label| label.split_once('='));
        !matches!(
            label,
            Some((UID_LABEL | ADDRESS_LABEL | GENERATION_LABEL, _))
        )
    });
    if let Some(document) = document {
        labels.push(json!(format!("{UID_LABEL}={}", document.uid)));
        labels.push(json!(format!("{ADDRESS_LABEL}={}", document.address)));
        labels.push(json!(format!("{GENERATION_LABEL}={}", document.generation)));
    }
    Ok(*labels != before)
}

/// Restores the former content of the file when it is dropped, unless another program has written
/// the file since.
pub(super) struct TemporaryLabels {
    path: PathBuf,
    /// None if there was no file.
    original: Option<Vec<u8>>,
    temporary: Option<Vec<u8>>,
}

impl Drop for TemporaryLabels {
    fn drop(&mut self) {
        if fs::read(&self.path).ok() != self.temporary {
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
            docker_source: None,
            health: false,
            join: None,
            creation: None,
        }
    }

    #[test]
    fn temporary_labels_leave_the_file_as_it_was() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("daemon.json");
        let (config, document) = (EngineConfig(&path), document());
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
        let labels = EngineConfig(&path).set_temporary_labels(Some(&document()));
        fs::write(&path, r#"{"mtu": 1400}"#).unwrap();
        drop(labels.unwrap());
        assert_eq!(fs::read_to_string(&path).unwrap(), r#"{"mtu": 1400}"#);
    }

    #[test]
    fn temporary_labels_remove_those_of_an_earlier_version() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("daemon.json");
        let (config, document) = (EngineConfig(&path), document());
        config.set_labels(Some(&document)).unwrap();
        drop(config.set_temporary_labels(Some(&document)).unwrap());
        assert!(!fs::read_to_string(&path).unwrap().contains("kit."));
    }

    #[test]
    fn labels_are_added_and_other_settings_stay() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("docker/daemon.json");
        let (config, document) = (EngineConfig(&path), document());
        assert!(config.set_labels(Some(&document)).unwrap());
        assert!(!config.set_labels(Some(&document)).unwrap());
        fs::write(
            &path,
            r#"{"log-level":"warn","labels":["rack=7","kit.generation=3"]}"#,
        )
        .unwrap();
        assert!(config.set_labels(Some(&document)).unwrap());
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
            let error = config.set_labels(Some(&document)).unwrap_err();
            assert!(error.message.contains("daemon.json"), "{error}");
            assert_eq!(fs::read_to_string(&path).unwrap(), torn);
        }
    }
}
