//! Store for the cluster state and its revisions in a directory.
//!
//! The file `head` is replaced atomically under a lock. `revisions/` has one file for each
//! revision, which never changes. The first lines of each file have its kind and the hash of the
//! rest, so that damage is detected.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use async_trait::async_trait;
use kit_graph::sha256_hex;
use kit_model::{
    ClusterState, CommitResult, MAX_STATE_BYTES, RevisionId, StateError, StateStore, StateVersion,
    StoreError, Versioned,
};
use kit_system::file_lock::FileLock;
use kit_system::machine::MAX_REVISION_BYTES;
use kit_system::{atomic_file, file_name, private_directory};

/// Minimum number of revisions that are kept: the current one and nine for a rollback.
pub const RETAINED_REVISIONS: usize = 10;

/// Minimum age of a revision before it is deleted. A commit stores its revision before the cluster
/// state that refers to it.
const PRUNE_AFTER: Duration = Duration::from_secs(3600);

/// Timeout for the lock of another process, which writes a small file.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of the lines before the content, in bytes.
const MAX_PREFACE_BYTES: usize = 256;

/// A store in a directory, shared by the processes of one machine.
#[derive(Debug)]
pub struct FileStore {
    directory: PathBuf,
}

impl FileStore {
    /// Opens the store in `directory`, and creates a missing one.
    ///
    /// # Errors
    /// If the directory cannot be created.
    pub fn open(directory: impl Into<PathBuf>) -> io::Result<Self> {
        let directory = directory.into();
        private_directory::create(&directory.join("revisions"))?;
        Ok(Self { directory })
    }

    fn state_path(&self) -> PathBuf {
        self.directory.join("head")
    }

    fn revision_path(&self, revision: &RevisionId) -> PathBuf {
        self.directory
            .join("revisions")
            .join(file_name::of(revision.as_str()))
    }

    fn read_state(&self) -> Result<Option<Versioned<ClusterState>>, StoreError> {
        let path = self.state_path();
        let Some(bytes) = read(&path, MAX_STATE_BYTES)? else {
            return Ok(None);
        };
        let (version, content) = open_envelope(&path, &bytes, "kit-head")?;
        let version = version.parse().map(StateVersion).map_err(|_| {
            corrupt(
                &path,
                format!("expected a version number, found \"{version}\""),
            )
        })?;
        let value = ClusterState::from_bytes(content).map_err(|error| match error {
            StateError::TooNew { format } => StoreError::TooNew { format },
            other @ (StateError::Malformed(_) | StateError::TooLarge { .. }) => {
                corrupt(&path, other)
            }
        })?;
        Ok(Some(Versioned { version, value }))
    }

    /// Writes the cluster state if the current one has the version `base`. Holds the lock from read
    /// to rename.
    async fn write_state(
        &self,
        base: Option<StateVersion>,
        cluster_state: &ClusterState,
    ) -> CommitResult {
        let content = match cluster_state.to_bytes() {
            Ok(content) => content,
            // Not written, so not committed. The contract has no better result for that.
            Err(error) => return CommitResult::Unknown(error.to_string()),
        };
        let _lock = match FileLock::take(&self.directory.join("lock"), LOCK_TIMEOUT).await {
            Ok(lock) => lock,
            Err(error) => return CommitResult::Unknown(error.to_string()),
        };
        let current = match self.read_state() {
            Ok(current) => current.map(|cluster_state| cluster_state.version),
            Err(error) => return CommitResult::Unknown(error.to_string()),
        };
        if current != base {
            return CommitResult::Stale;
        }
        // The file is never deleted, so versions never repeat.
        let Some(next) = current.map_or(Some(1), |version| version.0.checked_add(1)) else {
            return CommitResult::Unknown(
                "no more version numbers for the cluster state".to_owned(),
            );
        };
        let bytes = envelope("kit-head", &next.to_string(), &content);
        match atomic_file::replace(&self.state_path(), &bytes) {
            Ok(()) => CommitResult::Committed(StateVersion(next)),
            Err(error) => {
                CommitResult::Unknown(format!("{}: {error}", self.state_path().display()))
            }
        }
    }

    /// Deletes revisions beyond the newest [`RETAINED_REVISIONS`] that the cluster state does not
    /// use and that are older than [`PRUNE_AFTER`]. Called under the lock.
    fn prune(&self, now: SystemTime, put: Option<&RevisionId>) -> Result<(), StoreError> {
        let Some(cluster_state) = self.read_state()? else {
            return Ok(());
        };
        self.prune_but(&cluster_state.value.revisions().collect(), now, put)
    }

    /// Deletes old revisions from a cache, except those in `named`.
    pub fn prune_unnamed<'a>(
        &self,
        named: impl IntoIterator<Item = &'a RevisionId>,
    ) -> Result<(), StoreError> {
        self.prune_but(&named.into_iter().collect(), SystemTime::now(), None)
    }

    fn prune_but(
        &self,
        named: &BTreeSet<&RevisionId>,
        now: SystemTime,
        put: Option<&RevisionId>,
    ) -> Result<(), StoreError> {
        let mut spare: Vec<(SystemTime, PathBuf)> = self
            .revision_files()?
            .into_iter()
            .filter(|(revision, _)| !named.contains(revision) && put != Some(revision))
            .filter_map(|(_, path)| Some((fs::metadata(&path).ok()?.modified().ok()?, path)))
            .collect();
        spare.sort_unstable();
        let kept = RETAINED_REVISIONS.saturating_sub(named.len());
        let surplus = spare.len().saturating_sub(kept);
        for (written, path) in spare.into_iter().take(surplus) {
            if now
                .duration_since(written)
                .is_ok_and(|age| age > PRUNE_AFTER)
            {
                // After an error, the next commit tries again.
                let _ = fs::remove_file(path);
            }
        }
        Ok(())
    }

    fn revision_files(&self) -> Result<Vec<(RevisionId, PathBuf)>, StoreError> {
        let directory = self.directory.join("revisions");
        let entries = fs::read_dir(&directory).map_err(unavailable(&directory))?;
        let mut found = Vec::new();
        for entry in entries {
            let entry = entry.map_err(unavailable(&directory))?;
            if let Some(revision) = entry.file_name().to_str().and_then(file_name::text_of) {
                found.push((RevisionId::new(revision), entry.path()));
            }
        }
        found.sort_unstable();
        Ok(found)
    }
}

#[async_trait]
impl StateStore for FileStore {
    async fn cluster_state(&self) -> Result<Option<Versioned<ClusterState>>, StoreError> {
        self.read_state()
    }

    async fn create_state(&self, cluster_state: &ClusterState) -> CommitResult {
        self.write_state(None, cluster_state).await
    }

    async fn update_state(&self, base: StateVersion, cluster_state: &ClusterState) -> CommitResult {
        self.write_state(Some(base), cluster_state).await
    }

    async fn revision(&self, revision: &RevisionId) -> Result<Arc<[u8]>, StoreError> {
        let path = self.revision_path(revision);
        let bytes = read(&path, MAX_REVISION_BYTES)?
            .ok_or_else(|| StoreError::NoRevision(revision.as_str().to_owned()))?;
        let (name, content) = open_envelope(&path, &bytes, "kit-revision")?;
        if name != revision.as_str() {
            return Err(corrupt(&path, format!("it has revision {name}")));
        }
        Ok(content.into())
    }

    async fn put_revision(&self, revision: &RevisionId, bytes: &[u8]) -> Result<(), StoreError> {
        if bytes.len() > MAX_REVISION_BYTES {
            return Err(StoreError::TooLarge {
                bytes: bytes.len(),
                limit: MAX_REVISION_BYTES,
            });
        }
        let lock = self.directory.join("lock");
        let _lock = FileLock::take(&lock, LOCK_TIMEOUT)
            .await
            .map_err(unavailable(&lock))?;
        let path = self.revision_path(revision);
        // A revision never changes, so an existing file stays. A damaged one is written again.
        if matches!(
            self.revision(revision).await,
            Err(StoreError::NoRevision(_) | StoreError::Corrupt(_))
        ) {
            let content = envelope("kit-revision", revision.as_str(), bytes);
            atomic_file::replace(&path, &content).map_err(unavailable(&path))?;
        } else {
            // The new time prevents its deletion until the cluster state refers to it.
            let renewed = fs::File::options()
                .append(true)
                .open(&path)
                .and_then(|file| file.set_modified(SystemTime::now()));
            renewed.map_err(unavailable(&path))?;
        }
        // Errors are ignored. The new revision is never deleted here.
        let _ = self.prune(SystemTime::now(), Some(revision));
        Ok(())
    }

    async fn revisions(&self) -> Result<Vec<RevisionId>, StoreError> {
        Ok(self
            .revision_files()?
            .into_iter()
            .map(|(revision, _)| revision)
            .collect())
    }
}

/// Wraps `content` with its kind, its name and a checksum. [`open_envelope`] detects a file that
/// was damaged or renamed.
pub fn envelope(kind: &str, name: &str, content: &[u8]) -> Vec<u8> {
    let first = format!("{kind} {name}\n");
    let mut bytes = format!(
        "{first}{}\n",
        sha256_hex(&[first.as_bytes(), content].concat())
    )
    .into_bytes();
    bytes.extend_from_slice(content);
    bytes
}

/// Returns the name and the content of a file of this kind.
pub fn open_envelope<'a>(
    path: &Path,
    bytes: &'a [u8],
    kind: &str,
) -> Result<(&'a str, &'a [u8]), StoreError> {
    let line = |bytes: &'a [u8]| {
        let end = bytes
            .iter()
            .take(MAX_PREFACE_BYTES)
            .position(|byte| *byte == b'\n')?;
        Some((std::str::from_utf8(&bytes[..end]).ok()?, &bytes[end + 1..]))
    };
    let (name, hash, content) = line(bytes)
        .and_then(|(first, rest)| {
            let name = first.strip_prefix(kind)?.strip_prefix(' ')?;
            let (hash, content) = line(rest)?;
            Some((name, hash, content))
        })
        .ok_or_else(|| corrupt(path, format!("not a {kind} file")))?;
    if sha256_hex(&[kind.as_bytes(), b" ", name.as_bytes(), b"\n", content].concat()) != hash {
        return Err(corrupt(
            path,
            "the file is damaged or was edited: its hash does not match",
        ));
    }
    Ok((name, content))
}

fn read(path: &Path, limit: usize) -> Result<Option<Vec<u8>>, StoreError> {
    atomic_file::read_limited(path, limit + 2 * MAX_PREFACE_BYTES).map_err(|error| {
        match error.kind() {
            io::ErrorKind::FileTooLarge => corrupt(path, error),
            _ => unavailable(path)(error),
        }
    })
}

fn corrupt(path: &Path, why: impl Display) -> StoreError {
    StoreError::Corrupt(format!("{}: {why}", path.display()))
}

fn unavailable(path: &Path) -> impl Fn(io::Error) -> StoreError {
    move |error| StoreError::Unavailable(format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use kit_model::ClusterUid;

    use super::*;

    fn cluster_state(revision: &str) -> ClusterState {
        ClusterState::first(ClusterUid::new("uid-1"), RevisionId::new(revision))
    }

    fn committed(result: CommitResult) -> StateVersion {
        match result {
            CommitResult::Committed(version) => version,
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn update_needs_the_current_version() {
        let directory = tempfile::tempdir().unwrap();
        let store = FileStore::open(directory.path()).unwrap();
        assert_eq!(store.cluster_state().await.unwrap(), None);
        let first = committed(store.create_state(&cluster_state("a")).await);
        assert_eq!(
            store.create_state(&cluster_state("b")).await,
            CommitResult::Stale
        );
        let second = committed(store.update_state(first, &cluster_state("b")).await);
        assert_eq!(
            store.update_state(first, &cluster_state("c")).await,
            CommitResult::Stale
        );
        let third = committed(store.update_state(second, &cluster_state("a")).await);
        assert!(first != second && second != third && first != third);
        // Another process sees the same.
        let other = FileStore::open(directory.path()).unwrap();
        assert_eq!(
            other.cluster_state().await.unwrap().unwrap(),
            Versioned {
                version: third,
                value: cluster_state("a")
            }
        );
    }

    #[tokio::test]
    async fn of_many_writers_of_one_version_one_wins() {
        let directory = tempfile::tempdir().unwrap();
        let base = committed(
            FileStore::open(directory.path())
                .unwrap()
                .create_state(&cluster_state("a"))
                .await,
        );
        let mut writers = tokio::task::JoinSet::new();
        for number in 0..16 {
            let store = FileStore::open(directory.path()).unwrap();
            writers.spawn(async move {
                store
                    .update_state(base, &cluster_state(&format!("r{number}")))
                    .await
            });
        }
        let results = writers.join_all().await;
        assert_eq!(
            results
                .iter()
                .filter(|result| matches!(result, CommitResult::Committed(_)))
                .count(),
            1
        );
        assert_eq!(
            results
                .iter()
                .filter(|result| **result == CommitResult::Stale)
                .count(),
            15
        );
    }

    #[tokio::test]
    async fn damaged_state_file_is_an_error_with_its_path() {
        let directory = tempfile::tempdir().unwrap();
        let store = FileStore::open(directory.path()).unwrap();
        committed(store.create_state(&cluster_state("a")).await);
        let path = directory.path().join("head");
        let whole = fs::read(&path).unwrap();
        for index in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[index] ^= 1;
            fs::write(&path, &damaged).unwrap();
            match store.cluster_state().await {
                Err(StoreError::Corrupt(why)) => assert!(why.contains("head"), "{why}"),
                other => panic!("byte {index}: {other:?}"),
            }
        }
        for length in 0..whole.len() {
            fs::write(&path, &whole[..length]).unwrap();
            assert!(
                matches!(store.cluster_state().await, Err(StoreError::Corrupt(_))),
                "cut to {length}"
            );
            assert!(
                matches!(
                    store.create_state(&cluster_state("b")).await,
                    CommitResult::Unknown(_)
                ),
                "cut to {length}"
            );
        }
    }

    #[tokio::test]
    async fn newer_state_format_is_not_called_damaged() {
        let directory = tempfile::tempdir().unwrap();
        let store = FileStore::open(directory.path()).unwrap();
        let newer = envelope("kit-head", "7", br#"{"format":99,"new":true}"#);
        fs::write(directory.path().join("head"), newer).unwrap();
        assert_eq!(
            store.cluster_state().await,
            Err(StoreError::TooNew { format: 99 })
        );
    }

    #[tokio::test]
    async fn revision_is_immutable() {
        let directory = tempfile::tempdir().unwrap();
        let store = FileStore::open(directory.path()).unwrap();
        let names = ["sha256:00ff", "r 1/../x", ".hidden", "ü"].map(RevisionId::new);
        for name in &names {
            store
                .put_revision(name, name.as_str().as_bytes())
                .await
                .unwrap();
            store.put_revision(name, b"other").await.unwrap();
            assert_eq!(
                &*store.revision(name).await.unwrap(),
                name.as_str().as_bytes()
            );
        }
        let mut sorted = names.to_vec();
        sorted.sort();
        assert_eq!(store.revisions().await.unwrap(), sorted);
        assert!(matches!(
            store.revision(&RevisionId::new("none")).await,
            Err(StoreError::NoRevision(_))
        ));
        let large = vec![0; MAX_REVISION_BYTES + 1];
        assert!(matches!(
            store.put_revision(&names[0], &large).await,
            Err(StoreError::TooLarge { .. })
        ));
    }

    #[tokio::test]
    async fn revision_stored_again_counts_as_new() {
        let directory = tempfile::tempdir().unwrap();
        let store = FileStore::open(directory.path()).unwrap();
        let old = SystemTime::now() - 2 * PRUNE_AFTER;
        let mut current = cluster_state("n00");
        current.history = (1..10)
            .map(|number| RevisionId::new(format!("n{number:02}")))
            .collect();
        committed(store.create_state(&current).await);
        let again = RevisionId::new("again");
        for revision in [&again, &RevisionId::new("other")] {
            store.put_revision(revision, b"{}").await.unwrap();
            fs::File::options()
                .append(true)
                .open(store.revision_path(revision))
                .unwrap()
                .set_modified(old)
                .unwrap();
        }
        store.put_revision(&again, b"{}").await.unwrap();
        store
            .put_revision(&RevisionId::new("next"), b"{}")
            .await
            .unwrap();
        assert!(
            store.revision(&again).await.is_ok(),
            "a head is about to name it"
        );
        assert!(
            store.revision(&RevisionId::new("other")).await.is_err(),
            "nothing names it"
        );
    }

    #[tokio::test]
    async fn cache_keeps_revisions_of_the_cached_state() {
        let directory = tempfile::tempdir().unwrap();
        let store = FileStore::open(directory.path()).unwrap();
        let names: Vec<RevisionId> = (0..14)
            .map(|number| RevisionId::new(format!("r{number:02}")))
            .collect();
        for name in &names {
            store.put_revision(name, b"{}").await.unwrap();
        }
        let later = SystemTime::now() + 2 * PRUNE_AFTER;
        store
            .prune_but(&names[..2].iter().collect(), later, None)
            .unwrap();
        let kept = store.revisions().await.unwrap();
        assert!(
            kept.len() == RETAINED_REVISIONS
                && kept.contains(&names[0])
                && kept.contains(&names[1]),
            "{kept:?}"
        );
    }

    #[tokio::test]
    async fn only_old_revisions_that_nothing_names_are_pruned() {
        let directory = tempfile::tempdir().unwrap();
        let store = FileStore::open(directory.path()).unwrap();
        for number in 0..14 {
            store
                .put_revision(&RevisionId::new(format!("r{number:02}")), b"{}")
                .await
                .unwrap();
        }
        let mut current = cluster_state("r00");
        current.history = vec![RevisionId::new("r01")];
        committed(store.create_state(&current).await);
        store.prune(SystemTime::now(), None).unwrap();
        assert_eq!(
            store.revisions().await.unwrap().len(),
            14,
            "none is an hour old"
        );
        store
            .prune(SystemTime::now() + 2 * PRUNE_AFTER, None)
            .unwrap();
        let kept = store.revisions().await.unwrap();
        assert_eq!(kept.len(), RETAINED_REVISIONS);
        assert!(kept.contains(&RevisionId::new("r00")) && kept.contains(&RevisionId::new("r01")));
    }
}
