//! The last commands of operators, in a label of their own config. The cluster state cannot have
//! them: its size is limited, and older controllers refuse unknown fields.

use kit_model::{AuditEntry, StoreError};

use super::{StoredConfig, label};
use crate::ManagerEngine;

/// Label with the entries as JSON, the newest first.
const ENTRIES_LABEL: &str = "kit.commands";

/// Maximum number of entries. Each has at most 300 bytes.
const MAX_ENTRIES: usize = 100;

/// Returns the entries of a config. A damaged log starts again.
fn entries_of(config: Option<&StoredConfig>) -> Vec<AuditEntry> {
    config
        .and_then(|config| serde_json::from_str(config.label(ENTRIES_LABEL)?).ok())
        .unwrap_or_default()
}

impl ManagerEngine {
    pub(crate) async fn read_audit_log(&self) -> Result<Vec<AuditEntry>, StoreError> {
        let config = self.engine.config(&self.names.audit_log()).await?;
        Ok(entries_of(config.as_ref()))
    }

    pub(crate) async fn write_audit_entry(&self, entry: &AuditEntry) -> Result<(), StoreError> {
        let with_entry = |config: Option<&StoredConfig>| {
            let mut entries = entries_of(config);
            entries.insert(0, entry.clone());
            entries.truncate(MAX_ENTRIES);
            label(ENTRIES_LABEL, serde_json::json!(entries))
        };
        self.engine
            .update_labels(&self.names.audit_log(), with_entry)
            .await?;
        self.guard_new_configs().await;
        Ok(())
    }
}
