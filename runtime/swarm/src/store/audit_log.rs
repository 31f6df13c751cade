//! The last commands of operators, in a label of their own config. The cluster state cannot have
//! them: its size is limited, and older controllers refuse unknown fields.

use std::collections::HashMap;

use kit_model::{AuditEntry, StoreError};

use super::{StoredConfig, create, inspect, relabel};
use crate::engine::Engine;

/// Label with the entries as JSON, the newest first.
const ENTRIES_LABEL: &str = "kit.commands";

/// Maximum number of entries. Each has at most 300 bytes.
const MAX_ENTRIES: usize = 100;

/// Maximum number of attempts, if other operators write at the same time.
const MAX_TRIES: u32 = 5;

/// Returns the entries of a config. A damaged log starts again.
fn entries_of(config: Option<&StoredConfig>) -> Vec<AuditEntry> {
    let label = config.and_then(|config| config.labels.get(ENTRIES_LABEL));
    label
        .and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default()
}

pub(crate) async fn read(engine: &Engine, name: &str) -> Result<Vec<AuditEntry>, StoreError> {
    Ok(entries_of(inspect(engine, name).await?.as_ref()))
}

pub(crate) async fn add(engine: &Engine, name: &str, entry: &AuditEntry) -> Result<(), StoreError> {
    for _ in 0..MAX_TRIES {
        let config = inspect(engine, name).await?;
        let mut entries = entries_of(config.as_ref());
        entries.insert(0, entry.clone());
        entries.truncate(MAX_ENTRIES);
        let text = serde_json::json!(entries).to_string();
        let labels = HashMap::from([(ENTRIES_LABEL.to_owned(), text)]);
        let is_written = match &config {
            Some(config) => relabel(engine, config, labels).await?,
            // Docker refuses a config without data.
            None => {
                match create(engine, name, Some(labels), b"Commands of Kit's operators\n").await {
                    Err(error) if error.is_conflict() => false,
                    result => result.map(|_| true)?,
                }
            }
        };
        if is_written {
            return Ok(());
        }
    }
    Err(StoreError::Unavailable(format!(
        "other processes changed config {name} during all {MAX_TRIES} attempts"
    )))
}
