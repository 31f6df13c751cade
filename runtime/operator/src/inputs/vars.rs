//! Values that operators set for a cluster (`meta.vars`): strings by name.
//!
//! They are stored in a file in the cluster's directory, with a version and a hash. They can be set
//! before the cluster is created, because its file may need them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kit_controller::{envelope, open_envelope};
use kit_model::{MetadataAnswer, MetadataError, MetadataQuery, MetadataSource};
use kit_system::file_lock::FileLock;
use kit_system::{OperatorError, ResultExt as _, atomic_file, codes, file_name, private_directory};

use crate::Result;

/// Maximum size of all values, in bytes. A config of the Swarm has 500 KB at most.
const MAX_VARS_BYTES: usize = 256 << 10;

/// Maximum length of a name, in bytes.
const MAX_NAME_BYTES: usize = 128;

/// Timeout for the lock of another process, which writes a small file.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// Kind of the file, in its first line.
const KIND: &str = "kit-vars";

/// All values of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Vars {
    /// Number of changes.
    pub version: u64,
    /// The values by their names, such as `db.zone`.
    pub values: BTreeMap<String, String>,
}

/// Store for the values of one cluster.
#[derive(Debug, Clone)]
pub struct VarsStore {
    directory: PathBuf,
}

impl VarsStore {
    /// Returns the store of `cluster`. `clusters` is the directory for clusters.
    #[must_use]
    pub fn of(clusters: &Path, cluster: &str) -> Self {
        Self {
            directory: clusters.join(file_name::of(cluster)),
        }
    }

    fn path(&self) -> PathBuf {
        self.directory.join("vars")
    }

    /// Returns the current values. Empty if none was ever set.
    ///
    /// # Errors
    /// If the file cannot be read, or is damaged.
    pub fn read(&self) -> Result<Vars> {
        let path = self.path();
        let bytes = atomic_file::read_limited(&path, 2 * MAX_VARS_BYTES).at_path(&path)?;
        let Some(bytes) = bytes else {
            return Ok(Vars::default());
        };
        let (version, content) =
            open_envelope(&path, &bytes, KIND).with_code(codes::STATE_UNREADABLE)?;
        let version = version
            .parse()
            .map_err(|_| OperatorError::at_path(&path, "its version is not a number"))?;
        let values = serde_json::from_slice(content).at_path(&path)?;
        Ok(Vars { version, values })
    }

    /// Sets the values in `changes`, and deletes those that are none. Applies all changes or none,
    /// and returns the new values.
    ///
    /// # Errors
    /// If a name is invalid, the values are too large, or the file cannot be read or written. Then
    /// nothing is changed.
    pub async fn change(&self, changes: &[(String, Option<String>)]) -> Result<Vars> {
        for (name, _) in changes {
            if !is_name(name) {
                return Err(OperatorError::new(codes::BAD_VARS, format!("invalid name {name:?}"))
                    .with_help("expected letters, digits and `_`, with dots between words: `size`, `db.zone`"));
            }
        }
        let path = self.path();

        private_directory::create(&self.directory).at_path(&path)?;
        let _lock = FileLock::take(&self.directory.join("vars.lock"), LOCK_TIMEOUT)
            .await
            .at_path(&path)?;
        let mut vars = self.read()?;
        let before = vars.values.clone();
        for (name, value) in changes {
            match value {
                Some(value) => drop(vars.values.insert(name.clone(), value.clone())),
                None => drop(vars.values.remove(name)),
            }
        }
        if vars.values == before {
            return Ok(vars);
        }
        let content = serde_json::to_vec(&vars.values).at_path(&path)?;
        if content.len() > MAX_VARS_BYTES {
            return Err(OperatorError::new(
                codes::BAD_VARS,
                format!(
                    "the values of a cluster may have {MAX_VARS_BYTES} bytes in total; these have {}",
                    content.len()
                ),
            ));
        }
        vars.version += 1;
        atomic_file::replace(&path, &envelope(KIND, &vars.version.to_string(), &content))
            .at_path(&path)?;
        Ok(vars)
    }
}

/// True for words joined by dots.
fn is_name(text: &str) -> bool {
    let is_word = |word: &str| {
        word.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
            && word
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    text.len() <= MAX_NAME_BYTES && text.split('.').all(is_word)
}

/// The data source `meta.vars`.
#[derive(Debug, Clone)]
pub struct VarsSource {
    /// The directory for clusters.
    pub clusters: PathBuf,
}

impl MetadataSource for VarsSource {
    fn name(&self) -> &'static str {
        "vars"
    }

    fn look_up(&self, question: &MetadataQuery) -> Result<MetadataAnswer, MetadataError> {
        let Some(cluster) = &question.cluster else {
            return Err(MetadataError::new(
                "`meta.vars` needs the name of the cluster, which is not known yet",
            ));
        };
        let vars = VarsStore::of(&self.clusters, cluster)
            .read()
            .map_err(|error| MetadataError::new(error.message))?;
        Ok(match vars.values.get(&question.path) {
            Some(text) => MetadataAnswer::text(
                text.clone(),
                format!("the values of cluster {cluster} (version {})", vars.version),
            ),
            None => MetadataAnswer::absent(format!(
                "{} is not set for cluster {cluster}",
                question.path
            )),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(name: &str, value: &str) -> (String, Option<String>) {
        (name.to_owned(), Some(value.to_owned()))
    }

    #[tokio::test]
    async fn set_values_are_shared_and_versioned() {
        let directory = tempfile::tempdir().unwrap();
        let store = VarsStore::of(directory.path(), "demo");
        assert_eq!(store.read().unwrap(), Vars::default());
        let first = store
            .change(&[set("size", "3"), set("db.zone", "a")])
            .await
            .unwrap();
        assert_eq!((first.version, first.values.len()), (1, 2));
        assert_eq!(
            store.change(&[set("size", "3")]).await.unwrap().version,
            1,
            "nothing has changed"
        );
        let second = VarsStore::of(directory.path(), "demo")
            .change(&[("size".to_owned(), None)])
            .await
            .unwrap();
        assert_eq!((second.version, second.values.len()), (2, 1));
        assert_eq!(store.read().unwrap(), second);
        assert_eq!(
            VarsStore::of(directory.path(), "other").read().unwrap(),
            Vars::default()
        );
    }

    #[tokio::test]
    async fn changes_are_atomic() {
        let directory = tempfile::tempdir().unwrap();
        let store = VarsStore::of(directory.path(), "demo");
        let refused = store
            .change(&[set("size", "3"), set("no name", "3")])
            .await
            .unwrap_err();
        assert_eq!(refused.code, codes::BAD_VARS);
        let refused = store
            .change(&[set("size", &"x".repeat(MAX_VARS_BYTES))])
            .await
            .unwrap_err();
        assert_eq!(refused.code, codes::BAD_VARS);
        assert_eq!(store.read().unwrap(), Vars::default());
    }

    #[tokio::test]
    async fn damaged_file_is_refused_and_kept() {
        let directory = tempfile::tempdir().unwrap();
        let store = VarsStore::of(directory.path(), "demo");
        store.change(&[set("size", "3")]).await.unwrap();
        let whole = std::fs::read(store.path()).unwrap();
        for at in [0, whole.len() / 2, whole.len() - 2] {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            std::fs::write(store.path(), &damaged).unwrap();
            assert_eq!(
                store.read().unwrap_err().code,
                codes::STATE_UNREADABLE,
                "byte {at}"
            );
            assert_eq!(
                store.change(&[set("size", "4")]).await.unwrap_err().code,
                codes::STATE_UNREADABLE
            );
            assert_eq!(std::fs::read(store.path()).unwrap(), damaged);
        }
    }

    #[tokio::test]
    async fn changes_at_once_are_all_kept() {
        let directory = tempfile::tempdir().unwrap();
        let tasks: Vec<_> = (0..20)
            .map(|number| {
                let store = VarsStore::of(directory.path(), "demo");
                tokio::spawn(async move { store.change(&[set(&format!("n{number}"), "x")]).await })
            })
            .collect();
        for task in tasks {
            task.await.unwrap().unwrap();
        }
        let vars = VarsStore::of(directory.path(), "demo").read().unwrap();
        assert_eq!((vars.version, vars.values.len()), (20, 20));
    }
}
