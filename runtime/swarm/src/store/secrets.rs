//! Secrets of the cluster: one encrypted config each, named by its fingerprint.

use std::collections::{BTreeSet, HashMap};

use kit_graph::{Graph, SecretText};
use kit_model::{RevisionId, StoreError};

use super::pruning::is_old;
use super::revisions::{PENDING_DELETION_LABEL, is_pending_deletion, now};
use super::{StoredConfig, all_named, relabel, remove, revisions, sealed};
use crate::engine::Engine;
use crate::names::Names;

/// Attempts of a write that conflicts with another process.
const MAX_TRIES: usize = 5;

/// Returns the config of the secret with this fingerprint.
pub(crate) async fn find(
    engine: &Engine,
    names: &Names,
    fingerprint: &str,
) -> Result<Option<StoredConfig>, StoreError> {
    let stored = sealed::find(engine, names, &names.secret(fingerprint)).await?;
    Ok(stored.filter(|stored| !is_pending_deletion(stored)))
}

/// Returns the secret with this fingerprint.
pub(crate) async fn read(
    engine: &Engine,
    names: &Names,
    fingerprint: &str,
) -> Result<Option<SecretText>, StoreError> {
    let Some(stored) = find(engine, names, fingerprint).await? else {
        return Ok(None);
    };
    // The error must not repeat the data.
    str::from_utf8(&sealed::open(engine, names, &stored).await?)
        .map(|text| Some(SecretText::new(text.to_owned())))
        .map_err(|_| StoreError::Corrupt(format!("config {} is not valid UTF-8", stored.name)))
}

/// Stores a secret. The time of an existing one is updated, so that it is not deleted before a
/// revision refers to it.
pub(crate) async fn put(
    engine: &Engine,
    names: &Names,
    fingerprint: &str,
    secret: &SecretText,
) -> Result<(), StoreError> {
    let name = names.secret(fingerprint);
    for _ in 0..MAX_TRIES {
        let labels = revisions::labels_with_time([]);
        match sealed::find(engine, names, &name).await? {
            Some(stored) if is_pending_deletion(&stored) => {
                remove(engine, names, &stored.id).await?;
            }
            Some(stored) => {
                if relabel(engine, &stored, labels).await? {
                    return Ok(());
                }
            }
            None => {
                if sealed::create(engine, names, &name, labels, secret.expose().as_bytes()).await? {
                    return Ok(());
                }
            }
        }
    }
    Err(StoreError::Unavailable(format!(
        "other processes changed config {name} during all {MAX_TRIES} attempts"
    )))
}

/// Deletes secrets that no stored revision uses and that are older than an hour. A commit stores
/// them before its revision.
pub(crate) async fn prune(
    engine: &Engine,
    names: &Names,
    revisions: &[RevisionId],
) -> Result<(), StoreError> {
    let mut configs = all_named(engine, &names.secrets()).await?;
    configs.extend(all_named(engine, &names.sealed(&names.secrets())).await?);
    let old: Vec<&StoredConfig> = configs
        .iter()
        .filter(|config| is_pending_deletion(config) || is_old(config, now()))
        .collect();
    if old.is_empty() {
        return Ok(());
    }
    let mut named = BTreeSet::new();
    for revision in revisions {
        let bytes = revisions::read(engine, names, revision).await?;
        let graph =
            Graph::from_bytes(&bytes).map_err(|error| StoreError::Corrupt(error.to_string()))?;
        named.extend(
            graph
                .fingerprints
                .values()
                .map(|fingerprint| names.secret(fingerprint))
                .flat_map(|name| [names.sealed(&name), name]),
        );
    }
    for config in old
        .into_iter()
        .filter(|config| !named.contains(&config.name))
    {
        if !is_pending_deletion(config) {
            let labels = HashMap::from([(PENDING_DELETION_LABEL.to_owned(), String::new())]);
            if !relabel(engine, config, labels).await? {
                // Another process stored it again.
                continue;
            }
        }
        remove(engine, names, &config.id).await?;
    }
    Ok(())
}
