//! Secrets of the cluster: one config each, named by its fingerprint. Docker returns the data of a
//! config to managers alone, and never returns that of a Swarm secret.

use std::collections::{BTreeSet, HashMap};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kit_graph::{Graph, SecretText};
use kit_model::{RevisionId, StoreError};
use zeroize::Zeroizing;

use super::pruning::is_old;
use super::revisions::{PENDING_DELETION_LABEL, is_pending_deletion, now};
use super::{StoredConfig, all_named, create, inspect, relabel, remove, revisions};
use crate::engine::Engine;
use crate::names::Names;

/// Attempts of a write that conflicts with another process.
const MAX_TRIES: usize = 5;

/// Returns the secret with this fingerprint.
pub(crate) async fn read(
    engine: &Engine,
    names: &Names,
    fingerprint: &str,
) -> Result<Option<SecretText>, StoreError> {
    let Some(stored) = inspect(engine, &names.secret(fingerprint))
        .await?
        .filter(|stored| !is_pending_deletion(stored))
    else {
        return Ok(None);
    };
    let data = Zeroizing::new(stored.data);
    let text = STANDARD
        .decode(&*data)
        .ok()
        .and_then(|bytes| String::from_utf8(bytes).ok());
    // The error must not repeat the data.
    text.map(|text| Some(SecretText::new(text)))
        .ok_or_else(|| StoreError::Corrupt(format!("config {} is not valid UTF-8", stored.name)))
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
        match inspect(engine, &name).await? {
            Some(stored) if is_pending_deletion(&stored) => {
                remove(engine, names, &stored.id).await?;
            }
            Some(stored) => {
                if relabel(engine, &stored, labels).await? {
                    return Ok(());
                }
            }
            None => match create(engine, &name, Some(labels), secret.expose().as_bytes()).await {
                Ok(_) => return Ok(()),
                Err(error) if error.is_conflict() => {}
                Err(error) => return Err(error.into()),
            },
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
    let configs = all_named(engine, &names.secrets()).await?;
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
                .map(|fingerprint| names.secret(fingerprint)),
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
