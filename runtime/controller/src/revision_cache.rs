//! Cache of revisions in a directory.
//!
//! `revisions/` has one file for each revision, which never changes. The first lines of each file
//! have its kind and the hash of the rest, so that damage is detected.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use kit_graph::sha256_hex;
use kit_model::{RevisionId, StoreError};
use kit_system::machine::MAX_REVISION_BYTES;
use kit_system::{atomic_file, file_name, private_directory};

/// Minimum number of revisions that are kept: the current one and nine for a rollback.
const RETAINED_REVISIONS: usize = 10;

/// Minimum age of a revision before it is deleted. A commit stores its revision before the cluster
/// state that refers to it.
const PRUNE_AFTER: Duration = Duration::from_secs(3600);

/// Maximum size of the lines before the content, in bytes.
const MAX_PREFACE_BYTES: usize = 512;

/// A cache in a directory, shared by the processes of one machine.
#[derive(Debug)]
pub struct RevisionCache {
    directory: PathBuf,
}

impl RevisionCache {
    /// Opens the cache in `directory`, and creates a missing one.
    ///
    /// # Errors
    /// If the directory cannot be created.
    pub fn open(directory: impl Into<PathBuf>) -> io::Result<Self> {
        let directory = directory.into().join("revisions");
        private_directory::create(&directory)?;
        Ok(Self { directory })
    }

    fn revision_path(&self, revision: &RevisionId) -> PathBuf {
        self.directory.join(file_name::of(revision.as_str()))
    }

    /// Deletes revisions that are not in `named` and older than an hour, while there are more than
    /// ten.
    pub fn prune_unnamed<'a>(
        &self,
        named: impl IntoIterator<Item = &'a RevisionId>,
    ) -> io::Result<()> {
        let named: BTreeSet<&RevisionId> = named.into_iter().collect();
        let mut spare = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            if let Some(revision) = entry.file_name().to_str().and_then(file_name::text_of)
                && !named.contains(&RevisionId::new(revision))
                && let Ok(written) = fs::metadata(entry.path()).and_then(|file| file.modified())
            {
                spare.push((written, entry.path()));
            }
        }
        spare.sort_unstable();
        let free_places = RETAINED_REVISIONS.saturating_sub(named.len());
        let surplus = spare.len().saturating_sub(free_places);
        for (written, path) in spare.into_iter().take(surplus) {
            if written.elapsed().is_ok_and(|age| age > PRUNE_AFTER) {
                // After an error, the next call tries again.
                let _ = fs::remove_file(path);
            }
        }
        Ok(())
    }

    /// Reads a revision.
    pub async fn revision(&self, revision: &RevisionId) -> Result<Arc<[u8]>, StoreError> {
        let path = self.revision_path(revision);
        let corrupt = || {
            let why = "the file is damaged or was edited: its hash does not match";
            StoreError::Corrupt(format!("{}: {why}", path.display()))
        };
        let file = match atomic_file::read_limited(&path, MAX_REVISION_BYTES + MAX_PREFACE_BYTES) {
            Ok(Some(file)) => file,
            Ok(None) => return Err(StoreError::NoRevision(revision.to_string())),
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => return Err(corrupt()),
            Err(error) => return Err(unavailable(&path, &error)),
        };
        let content = file.splitn(3, |byte| *byte == b'\n').nth(2);
        let content = content.filter(|content| envelope(revision, content) == file);
        content.map(Arc::from).ok_or_else(corrupt)
    }

    /// Stores a revision. Storing it again is no error.
    pub async fn put_revision(
        &self,
        revision: &RevisionId,
        bytes: &[u8],
    ) -> Result<(), StoreError> {
        StoreError::check_size(bytes, MAX_REVISION_BYTES)?;
        let path = self.revision_path(revision);
        // A revision never changes, so an existing file stays. A damaged one is written again.
        let stored = match self.revision(revision).await {
            Err(StoreError::NoRevision(_) | StoreError::Corrupt(_)) => {
                atomic_file::replace(&path, &envelope(revision, bytes))
            }
            // The new time prevents its deletion until the cluster state refers to it.
            _ => fs::File::options()
                .append(true)
                .open(&path)
                .and_then(|file| file.set_modified(SystemTime::now())),
        };
        stored.map_err(|error| unavailable(&path, &error))
    }
}

/// Returns the file of a revision. Its first lines show if it was damaged or renamed.
fn envelope(revision: &RevisionId, content: &[u8]) -> Vec<u8> {
    let first = format!("kit-revision {revision}\n");
    let hash = sha256_hex(&[first.as_bytes(), content].concat());
    [format!("{first}{hash}\n").as_bytes(), content].concat()
}

fn unavailable(path: &Path, error: &io::Error) -> StoreError {
    StoreError::Unavailable(format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn make_old(cache: &RevisionCache, revision: &RevisionId) {
        let old = SystemTime::now() - 2 * PRUNE_AFTER;
        fs::File::options()
            .append(true)
            .open(cache.revision_path(revision))
            .unwrap()
            .set_modified(old)
            .unwrap();
    }

    fn cached(cache: &RevisionCache) -> Vec<RevisionId> {
        let mut revisions = Vec::new();
        for entry in fs::read_dir(&cache.directory).unwrap() {
            let name = entry.unwrap().file_name();
            revisions.push(RevisionId::new(
                file_name::text_of(name.to_str().unwrap()).unwrap(),
            ));
        }
        revisions.sort();
        revisions
    }

    #[tokio::test]
    async fn revision_is_immutable() {
        let directory = tempfile::tempdir().unwrap();
        let cache = RevisionCache::open(directory.path()).unwrap();
        let names = ["sha256:00ff", "r 1/../x", ".hidden", "ü"].map(RevisionId::new);
        for name in &names {
            cache
                .put_revision(name, name.as_str().as_bytes())
                .await
                .unwrap();
            cache.put_revision(name, b"other").await.unwrap();
            assert_eq!(
                &*cache.revision(name).await.unwrap(),
                name.as_str().as_bytes()
            );
        }
        let mut sorted = names.to_vec();
        sorted.sort();
        assert_eq!(cached(&cache), sorted);
        assert_matches!(
            cache.revision(&RevisionId::new("none")).await,
            Err(StoreError::NoRevision(_))
        );
        let large = vec![0; MAX_REVISION_BYTES + 1];
        assert_matches!(
            cache.put_revision(&names[0], &large).await,
            Err(StoreError::TooLarge { .. })
        );
    }

    #[tokio::test]
    async fn revision_stored_again_counts_as_new() {
        let directory = tempfile::tempdir().unwrap();
        let cache = RevisionCache::open(directory.path()).unwrap();

        let again = RevisionId::new("again");
        for revision in [&again, &RevisionId::new("other")] {
            cache.put_revision(revision, b"{}").await.unwrap();
            make_old(&cache, revision);
        }
        cache.put_revision(&again, b"{}").await.unwrap();
        let named: Vec<RevisionId> = (0..10)
            .map(|number| RevisionId::new(format!("n{number:02}")))
            .collect();
        cache.prune_unnamed(&named).unwrap();
        assert!(
            cache.revision(&again).await.is_ok(),
            "a head is about to name it"
        );
        assert!(
            cache.revision(&RevisionId::new("other")).await.is_err(),
            "nothing names it"
        );
    }

    #[tokio::test]
    async fn cache_keeps_revisions_of_the_cached_state() {
        let directory = tempfile::tempdir().unwrap();
        let cache = RevisionCache::open(directory.path()).unwrap();
        let names: Vec<RevisionId> = (0..14)
            .map(|number| RevisionId::new(format!("r{number:02}")))
            .collect();
        for name in &names {
            cache.put_revision(name, b"{}").await.unwrap();
        }
        cache.prune_unnamed(&names[..2]).unwrap();
        assert_eq!(cached(&cache), names, "none is an hour old");
        for name in &names {
            make_old(&cache, name);
        }
        cache.prune_unnamed(&names[..2]).unwrap();
        let revisions = cached(&cache);
        assert!(
            revisions.len() == RETAINED_REVISIONS
                && revisions.contains(&names[0])
                && revisions.contains(&names[1]),
            "{revisions:?}"
        );
    }
}
