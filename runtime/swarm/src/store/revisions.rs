//! Revisions as compressed configs that never change. A large revision has several parts.
//!
//! The first part is written last and has the IDs of the others, so a revision is complete or does
//! not exist. Its labels also have its time, and whether it is about to be deleted.

use std::io::{self, Read as _};
use std::sync::Arc;

use flate2::Compression;
use flate2::read::{ZlibDecoder, ZlibEncoder};
use itertools::Itertools as _;
use kit_graph::sha256_hex;
use kit_model::{RevisionId, StoreError};

use super::pruning::{is_pending_deletion, put_now};
use super::{MAX_REVISION_BYTES, StoredConfig, until_written};
use crate::ManagerEngine;
use crate::names::Names;

/// Maximum size of a part, in bytes. Docker allows 1,000 KiB for a config.
const MAX_PART_BYTES: usize = 1_000_000;

/// Maximum number of parts of a revision. Each manager has all revisions in memory. Graphs compress
/// to a tenth, so this is enough for [`MAX_REVISION_BYTES`].
const MAX_PARTS: usize = 4;

/// Label of a first part: the complete ID of the revision.
pub(crate) const REVISION_LABEL: &str = "kit.revision";

/// Label of a further part: its revision.
pub(crate) const PART_LABEL: &str = "kit.part-of";

/// Label of a first part: the IDs of the further ones, in order.
pub(crate) const PARTS_LABEL: &str = "kit.parts";

/// Label of a first part: the hash of the revision's bytes.
const HASH_LABEL: &str = "kit.sha256";

impl ManagerEngine {
    pub(crate) async fn read_revision(
        &self,
        revision: &RevisionId,
    ) -> Result<Arc<[u8]>, StoreError> {
        let first = self.engine.config(&self.names.revision(revision)).await?;
        // A config that is about to be deleted counts as missing.
        let first = first
            .filter(|first| {
                first.label(REVISION_LABEL) == Some(revision.as_str())
                    && !is_pending_deletion(first)
            })
            .ok_or_else(|| StoreError::NoRevision(revision.to_string()))?;
        self.join_parts(&first).await
    }

    async fn join_parts(&self, first: &StoredConfig) -> Result<Arc<[u8]>, StoreError> {
        let mut compressed = first.bytes()?;
        let parts: Vec<&str> = parts_of(first).collect();
        if parts.len() >= MAX_PARTS {
            return Err(first.corrupt(format!("too many parts: {}", parts.len())));
        }
        for id in parts {
            let gone = || first.corrupt(format!("part {id} is gone"));
            compressed.extend(self.engine.config(id).await?.ok_or_else(gone)?.bytes()?);
        }
        let bytes = decompress(&compressed)
            .map_err(|error| first.corrupt(format!("cannot decompress it: {error}")))?;
        if first.label(HASH_LABEL) != Some(sha256_hex(&bytes).as_str()) {
            return Err(first.corrupt("the data is damaged or was edited: its hash does not match"));
        }
        Ok(bytes.into())
    }

    pub(crate) async fn write_revision(
        &self,
        revision: &RevisionId,
        bytes: &[u8],
    ) -> Result<(), StoreError> {
        StoreError::check_size(bytes, MAX_REVISION_BYTES)?;
        let name = self.names.revision(revision);
        until_written(&name, || async {
            match self.engine.config(&name).await? {
                Some(first) => self.renew_revision(revision, &first).await,
                None => self.create_parts(revision, bytes).await,
            }
        })
        .await?;
        // Errors are ignored: the next call deletes old revisions and secrets.
        let _ = self.prune_revisions(revision).await;
        self.guard_new_configs().await;
        let _ = self.prune_secrets().await;
        Ok(())
    }

    /// Updates the time of an existing revision, so that it is not deleted before the cluster state
    /// refers to it. Returns false if it must be written again.
    async fn renew_revision(
        &self,
        revision: &RevisionId,
        first: &StoredConfig,
    ) -> Result<bool, StoreError> {
        if let Some(other) = first
            .label(REVISION_LABEL)
            .filter(|other| *other != revision.as_str())
        {
            return Err(first.corrupt(format!("it has revision {other}")));
        }
        match self.join_parts(first).await {
            Ok(_) => self.renew(first).await,
            Err(StoreError::Corrupt(_)) => self.remove_config(&first.id).await.map(|()| false),
            Err(error) => Err(error),
        }
    }

    /// Writes all parts, the first one last. Returns false if another process was faster. Parts
    /// that stay without a first one are pruned later.
    async fn create_parts(&self, revision: &RevisionId, bytes: &[u8]) -> Result<bool, StoreError> {
        let failed = |error: io::Error| {
            StoreError::Unavailable(format!("cannot prepare the revision: {error}"))
        };
        let owned = bytes.to_vec();
        let compressed = tokio::task::spawn_blocking(move || compress(&owned))
            .await
            .map_err(io::Error::other)
            .flatten()
            .map_err(failed)?;
        StoreError::check_size(&compressed, MAX_PARTS * MAX_PART_BYTES)?;
        let mut parts = compressed.chunks(MAX_PART_BYTES);
        let first = parts.next().unwrap_or_default();
        let mut ids = Vec::new();
        for part in parts {
            let random = kit_system::random::bytes().map_err(failed)?;
            let name = self.names.part(revision, u16::from_be_bytes(random));
            let mut labels = put_now();
            labels.insert(PART_LABEL.to_owned(), revision.to_string());
            let Some(id) = self.engine.create_config(&name, labels, part).await? else {
                return Ok(false);
            };
            ids.push(id);
        }
        let mut labels = put_now();
        labels.insert(REVISION_LABEL.to_owned(), revision.to_string());
        labels.insert(PARTS_LABEL.to_owned(), ids.join(","));
        labels.insert(HASH_LABEL.to_owned(), sha256_hex(bytes));
        let name = self.names.revision(revision);
        Ok(self
            .engine
            .create_config(&name, labels, first)
            .await?
            .is_some())
    }

    pub(crate) async fn list_revisions(&self) -> Result<Vec<RevisionId>, StoreError> {
        let configs = self.engine.configs(&self.names.revisions()).await?;
        Ok(configs
            .iter()
            .filter(|config| !is_pending_deletion(config))
            .filter_map(|first| revision_in(first, &self.names))
            .sorted()
            .collect())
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

/// Returns the revision of a first part. None for other configs.
pub(crate) fn revision_in(config: &StoredConfig, names: &Names) -> Option<RevisionId> {
    let revision = RevisionId::new(config.label(REVISION_LABEL)?);
    (names.revision(&revision) == config.name).then_some(revision)
}

pub(crate) fn parts_of(first: &StoredConfig) -> impl Iterator<Item = &str> {
    let ids = first.label(PARTS_LABEL).unwrap_or_default();
    ids.split(',').filter(|id| !id.is_empty())
}

#[cfg(test)]
mod tests;
