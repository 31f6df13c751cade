//! Cluster state and revisions as configs of the Swarm. Only the labels of a config can change, and
//! an update must have the current version.

mod audit_log;
mod cluster_state;
pub(crate) mod guard;
mod key;
mod pruning;
mod revisions;
mod seal_key;
mod sealed;
mod secrets;

use std::collections::HashMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bollard::models::{Config, ConfigSpec};
use bollard::query_parameters::{ListConfigsOptions, UpdateConfigOptions};
use itertools::Itertools as _;
use kit_model::StoreError;
pub use kit_system::machine::MAX_REVISION_BYTES;

use crate::ManagerEngine;
use crate::engine::{CALL_TIMEOUT, Engine, EngineError, if_exists};

/// Maximum number of attempts, if other processes change an object at the same time.
const MAX_TRIES: u32 = 20;

/// Data of a config that has only labels. Docker refuses a config without data.
const ONE_BYTE: &[u8] = &[0];

pub(crate) type Labels = HashMap<String, String>;

/// Minimum number of revisions that are kept: the current one and nine for a rollback.
const RETAINED_REVISIONS: usize = 10;

/// A config with its ID and version.
#[derive(Debug, Clone)]
pub(crate) struct StoredConfig {
    pub(crate) id: String,
    pub(crate) version: u64,
    pub(crate) name: String,
    pub(crate) labels: Labels,
    /// Base 64, as in Docker's API.
    pub(crate) data: String,
}

impl StoredConfig {
    fn of(config: Config) -> Result<Self, StoreError> {
        let without = |what: &str| {
            StoreError::Corrupt(format!("Docker returned a config without its {what}"))
        };
        let spec = config.spec.ok_or_else(|| without("spec"))?;
        Ok(Self {
            id: config
                .id
                .filter(|id| !id.is_empty())
                .ok_or_else(|| without("ID"))?,
            version: config
                .version
                .and_then(|version| version.index)
                .ok_or_else(|| without("version"))?,
            name: spec.name.unwrap_or_default(),
            labels: spec.labels.unwrap_or_default(),
            data: spec.data.unwrap_or_default(),
        })
    }

    pub(crate) fn label(&self, name: &str) -> Option<&str> {
        self.labels.get(name).map(String::as_str)
    }

    /// Returns the error for a config whose content is invalid.
    fn corrupt(&self, why: impl std::fmt::Display) -> StoreError {
        StoreError::Corrupt(format!("config {}: {why}", self.name))
    }

    fn bytes(&self) -> Result<Vec<u8>, StoreError> {
        // The error must not repeat the data.
        STANDARD
            .decode(&self.data)
            .map_err(|_| self.corrupt("its data is not base 64"))
    }
}

/// Returns a map with one label.
pub(crate) fn label(name: &str, value: impl ToString) -> Labels {
    Labels::from([(name.to_owned(), value.to_string())])
}

/// Repeats a write of the config `name` while it returns false, because another process was faster.
async fn until_written<Attempt>(name: &str, attempt: impl Fn() -> Attempt) -> Result<(), StoreError>
where
    Attempt: Future<Output = Result<bool, StoreError>>,
{
    for _ in 0..MAX_TRIES {
        if attempt().await? {
            return Ok(());
        }
    }
    Err(StoreError::Unavailable(format!(
        "other processes changed config {name} during all {MAX_TRIES} attempts"
    )))
}

impl Engine {
    /// Returns the config with this name or ID, if it exists.
    pub(crate) async fn config(&self, name: &str) -> Result<Option<StoredConfig>, StoreError> {
        self.config_within(CALL_TIMEOUT, name).await
    }

    /// Like [`Self::config`], with another timeout.
    async fn config_within(
        &self,
        time_limit: Duration,
        name: &str,
    ) -> Result<Option<StoredConfig>, StoreError> {
        let config =
            self.send_request(time_limit, async |docker| docker.inspect_config(name).await);
        if_exists(name, config.await)?
            .map(StoredConfig::of)
            .transpose()
    }

    /// Returns all configs whose names have this prefix.
    pub(crate) async fn configs(&self, prefix: &str) -> Result<Vec<StoredConfig>, StoreError> {
        let filters = Some(HashMap::from([(
            "name".to_owned(),
            vec![prefix.to_owned()],
        )]));
        let options = Some(ListConfigsOptions { filters });
        self.send_request(CALL_TIMEOUT, async |docker| {
            docker.list_configs(options).await
        })
        .await?
        .into_iter()
        .map(StoredConfig::of)
        .filter_ok(|config| config.name.starts_with(prefix))
        .collect()
    }

    /// Creates a config and returns its ID. None if a config has this name.
    async fn create_config(
        &self,
        name: &str,
        labels: Labels,
        data: &[u8],
    ) -> Result<Option<String>, EngineError> {
        let spec = ConfigSpec {
            name: Some(name.to_owned()),
            labels: Some(labels),
            data: Some(STANDARD.encode(data)),
            templating: None,
        };
        match self
            .send_request(CALL_TIMEOUT, async |docker| {
                docker.create_config(spec).await
            })
            .await
        {
            Err(error) if error.is_conflict() => Ok(None),
            created => Ok(Some(created?.id)),
        }
    }

    /// Sets labels of a config, if it still has the version that was read. Its other labels stay.
    /// Returns false if another process changed or deleted it. After an error, the result is
    /// unknown.
    async fn relabel(&self, config: &StoredConfig, labels: Labels) -> Result<bool, EngineError> {
        let Ok(version) = i64::try_from(config.version) else {
            return Ok(false);
        };
        // The update must repeat the name and the data.
        let spec = ConfigSpec {
            name: Some(config.name.clone()),
            labels: Some(config.labels.clone().into_iter().chain(labels).collect()),
            data: Some(config.data.clone()),
            templating: None,
        };
        let options = UpdateConfigOptions { version };
        match self
            .send_request(CALL_TIMEOUT, async |docker| {
                docker.update_config(&config.id, spec, options).await
            })
            .await
        {
            Err(error) if error.is_out_of_sequence() => Ok(false),
            updated => Ok(if_exists(&config.id, updated)?.is_some()),
        }
    }

    /// Sets the labels that `labels` returns for the present config `name`. Creates a missing one.
    pub(crate) async fn update_labels(
        &self,
        name: &str,
        labels: impl Fn(Option<&StoredConfig>) -> Labels,
    ) -> Result<(), StoreError> {
        until_written(name, || async {
            Ok(match self.config(name).await? {
                Some(config) => self.relabel(&config, labels(Some(&config))).await?,
                None => self
                    .create_config(name, labels(None), ONE_BYTE)
                    .await?
                    .is_some(),
            })
        })
        .await
    }
}

impl ManagerEngine {
    /// Deletes a config by its ID, so that a new one with the same name stays. A missing one is no
    /// error.
    pub(crate) async fn remove_config(&self, id: &str) -> Result<(), StoreError> {
        self.update_guard(Some(id)).await?;
        let deleted = self
            .engine
            .send_request(CALL_TIMEOUT, async |docker| docker.delete_config(id).await);
        if_exists(id, deleted.await)?;
        Ok(())
    }
}
