//! Revisions as compressed configs that never change. A large revision has several parts.
//!
//! The first part is written last and has the IDs of the others, so a revision is complete or does
//! not exist. Its labels also have its time, and whether it is about to be deleted.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, Hasher as _};
use std::io::{self, Read as _};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::read::{ZlibDecoder, ZlibEncoder};
use itertools::Itertools as _;
use kit_graph::sha256_hex;
use kit_model::{RevisionId, StoreError, Timestamp};

use super::{MAX_REVISION_BYTES, StoredConfig, all_named, inspect, pruning, relabel, remove};
use crate::engine::Engine;
use crate::names::Names;

/// Maximum size of a part, in bytes. Docker allows 1,000 KiB for a config.
const MAX_PART_BYTES: usize = 1_000_000;

/// Maximum number of parts of a revision. Each manager has all revisions in memory. Graphs compress
/// to a tenth, so this is enough for [`MAX_REVISION_BYTES`].
const MAX_PARTS: usize = 4;

/// Maximum number of attempts, if other processes change the config at the same time.
const MAX_TRIES: u32 = 5;

/// Label of a first part: the complete ID of the revision.
pub(crate) const REVISION_LABEL: &str = "kit.revision";

/// Label of a further part: its revision.
pub(crate) const PART_LABEL: &str = "kit.part-of";

/// Label of a first part: the IDs of the further ones, in order.
pub(crate) const PARTS_LABEL: &str = "kit.parts";

/// Label of a first part: the hash of the revision's bytes.
const HASH_LABEL: &str = "kit.sha256";

/// Label with the time of a config, in milliseconds since 1970.
pub(crate) const PUT_LABEL: &str = "kit.put-ms";

/// Label of a first part that is about to be deleted. A process that needs the revision writes it
/// again.
pub(crate) const PENDING_DELETION_LABEL: &str = "kit.condemned";

pub(crate) async fn read(
    engine: &Engine,
    names: &Names,
    revision: &RevisionId,
) -> Result<Arc<[u8]>, StoreError> {
    let first = inspect(engine, &names.revision(revision)).await?;
    // A config that is about to be deleted counts as missing.
    let first = first.filter(|first| is_of(first, revision) && !is_pending_deletion(first));
    let first = first.ok_or_else(|| StoreError::NoRevision(revision.to_string()))?;
    content(engine, &first).await
}

async fn content(engine: &Engine, first: &StoredConfig) -> Result<Arc<[u8]>, StoreError> {
    let corrupt = |why: String| StoreError::Corrupt(format!("config {}: {why}", first.name));
    let decoded = |data: &str| {
        STANDARD
            .decode(data)
            .map_err(|error| corrupt(format!("invalid data: {error}")))
    };
    let mut compressed = decoded(&first.data)?;
    let parts: Vec<&str> = parts_of(first).collect();
    if parts.len() >= MAX_PARTS {
        return Err(corrupt(format!("too many parts: {}", parts.len())));
    }
    for id in parts {
        let part = inspect(engine, id)
            .await?
            .ok_or_else(|| corrupt(format!("part {id} is gone")))?;
        compressed.extend(decoded(&part.data)?);
    }
    let bytes = decompress(&compressed)
        .map_err(|error| corrupt(format!("cannot decompress it: {error}")))?;
    match first.labels.get(HASH_LABEL) {
        Some(hash) if *hash == sha256_hex(&bytes) => Ok(bytes.into()),
        _ => Err(corrupt(
            "the data is damaged or was edited: its hash does not match".to_owned(),
        )),
    }
}

pub(crate) async fn put(
    engine: &Engine,
    names: &Names,
    revision: &RevisionId,
    bytes: &[u8],
) -> Result<(), StoreError> {
    StoreError::check_size(bytes, MAX_REVISION_BYTES)?;
    let name = names.revision(revision);
    for _ in 0..MAX_TRIES {
        let done = match inspect(engine, &name).await? {
            Some(first) => renew(engine, names, revision, &first).await?,
            None => make(engine, names, revision, bytes).await?,
        };
        if done {
            // Errors are ignored: the next call deletes old revisions.
            let _ = pruning::prune(engine, names, revision, now()).await;
            return Ok(());
        }
    }
    Err(StoreError::Unavailable(format!(
        "other processes changed config {name} during all {MAX_TRIES} attempts"
    )))
}

/// Updates the time of an existing revision, so that it is not deleted before the cluster state
/// refers to it. Returns false if it must be written again.
async fn renew(
    engine: &Engine,
    names: &Names,
    revision: &RevisionId,
    first: &StoredConfig,
) -> Result<bool, StoreError> {
    if let Some(other) = first
        .labels
        .get(REVISION_LABEL)
        .filter(|other| *other != revision.as_str())
    {
        return Err(StoreError::Corrupt(format!(
            "config {} has revision {other}",
            first.name
        )));
    }
    let whole = match content(engine, first).await {
        Ok(_) => true,
        Err(StoreError::Corrupt(_)) => false,
        Err(error) => return Err(error),
    };
    // A damaged config is deleted by its ID, and so is one that another process is about to delete.
    if !whole || is_pending_deletion(first) {
        remove(engine, names, &first.id).await?;
        return Ok(false);
    }
    let mut labels = first.labels.clone();
    labels.extend(labels_with_time([]));
    Ok(relabel(engine, first, labels).await?)
}

/// Writes all parts, the first one last. Returns false if another process was faster.
async fn make(
    engine: &Engine,
    names: &Names,
    revision: &RevisionId,
    bytes: &[u8],
) -> Result<bool, StoreError> {
    let hash = sha256_hex(bytes);
    let owned = bytes.to_vec();
    let compressed = tokio::task::spawn_blocking(move || compress(&owned))
        .await
        .map_err(io::Error::other)
        .flatten();
    let compressed = compressed.map_err(|error| {
        StoreError::Unavailable(format!("cannot compress the revision: {error}"))
    })?;
    if compressed.len() > MAX_PARTS * MAX_PART_BYTES {
        return Err(StoreError::TooLarge {
            bytes: compressed.len(),
            limit: MAX_PARTS * MAX_PART_BYTES,
        });
    }
    let mut parts = compressed.chunks(MAX_PART_BYTES);
    let first = parts.next().unwrap_or_default();
    let mut ids = Vec::new();
    for part in parts {
        let labels = labels_with_time([(PART_LABEL, revision.to_string())]);
        match super::create(engine, &names.part(revision, random()), Some(labels), part).await {
            Ok(id) => ids.push(id),
            Err(error) => {
                discard(engine, names, &ids).await;
                return Err(error.into());
            }
        }
    }
    let labels = labels_with_time([
        (REVISION_LABEL, revision.to_string()),
        (PARTS_LABEL, ids.join(",")),
        (HASH_LABEL, hash),
    ]);
    match super::create(engine, &names.revision(revision), Some(labels), first).await {
        Ok(_) => Ok(true),
        Err(error) if error.is_conflict() => {
            discard(engine, names, &ids).await;
            Ok(false)
        }
        // The config may still be created, and then needs its parts. Otherwise, they are deleted
        // later.
        Err(error) => Err(error.into()),
    }
}

fn compress(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut compressed = Vec::new();
    ZlibEncoder::new(bytes, Compression::default()).read_to_end(&mut compressed)?;
    Ok(compressed)
}

/// Decompresses at most [`MAX_REVISION_BYTES`]. The hash does not match if there are more.
fn decompress(compressed: &[u8]) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    ZlibDecoder::new(compressed)
        .take(MAX_REVISION_BYTES as u64)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Deletes parts without a first one.
async fn discard(engine: &Engine, names: &Names, ids: &[String]) {
    for id in ids {
        // After an error, they are deleted later.
        let _ = remove(engine, names, id).await;
    }
}

pub(crate) async fn list(engine: &Engine, names: &Names) -> Result<Vec<RevisionId>, StoreError> {
    let configs = all_named(engine, &names.revisions()).await?;
    Ok(configs
        .iter()
        .filter(|config| !is_pending_deletion(config))
        .filter_map(|first| revision_in(first, names))
        .sorted()
        .collect())
}

/// Returns the revision of a first part. None for other configs.
pub(crate) fn revision_in(config: &StoredConfig, names: &Names) -> Option<RevisionId> {
    let revision = RevisionId::new(config.labels.get(REVISION_LABEL)?.as_str());
    (names.revision(&revision) == config.name).then_some(revision)
}

pub(crate) fn parts_of(first: &StoredConfig) -> impl Iterator<Item = &str> {
    first
        .labels
        .get(PARTS_LABEL)
        .into_iter()
        .flat_map(|ids| ids.split(','))
        .filter(|id| !id.is_empty())
}

fn is_of(first: &StoredConfig, revision: &RevisionId) -> bool {
    first
        .labels
        .get(REVISION_LABEL)
        .is_some_and(|named| named == revision.as_str())
}

pub(crate) fn is_pending_deletion(config: &StoredConfig) -> bool {
    config.labels.contains_key(PENDING_DELETION_LABEL)
}

/// Returns `labels` together with the current time in [`PUT_LABEL`].
pub(crate) fn labels_with_time<const N: usize>(
    labels: [(&str, String); N],
) -> HashMap<String, String> {
    let labels = labels
        .into_iter()
        .chain([(PUT_LABEL, now().as_millis().to_string())]);
    labels
        .map(|(label, text)| (label.to_owned(), text))
        .collect()
}

pub(crate) fn now() -> Timestamp {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    Timestamp::ZERO + since
}

/// Returns a random number: the seed of a hasher, which comes from the kernel.
fn random() -> u64 {
    std::hash::RandomState::new().build_hasher().finish()
}

#[cfg(test)]
mod tests;
