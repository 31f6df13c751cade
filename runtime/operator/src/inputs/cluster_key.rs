//! The key of a cluster, which computes the fingerprints of its secrets. Only its operators and
//! controllers have it. It is never part of a graph, a revision or a tag.

use std::path::{Path, PathBuf};

use kit_graph::{ClusterKey, KEY_BYTES};
use kit_system::{OperatorError, ResultExt as _, atomic_file, codes, file_name, private_directory};

use crate::Result;

/// Returns the key of a cluster. None if it has none yet.
///
/// # Errors
/// If it cannot be read, or is invalid.
pub fn key_of(cluster: &str, clouds: &Path) -> Result<Option<ClusterKey>> {
    let path = path_of(cluster, clouds);
    let Some(bytes) = atomic_file::read_limited(&path, KEY_BYTES).at_path(&path)? else {
        return Ok(None);
    };
    let bytes = bytes
        .try_into()
        .map_err(|_| format!("expected {KEY_BYTES} bytes"));
    Ok(Some(ClusterKey::new(bytes.at_path(&path)?)))
}

/// Returns a new random key.
///
/// # Errors
/// If the kernel returns no random bytes.
pub fn new_key() -> Result<ClusterKey> {
    let bytes =
        kit_system::random::bytes().context(codes::STATE_UNREADABLE, "cannot get a random key")?;
    Ok(ClusterKey::new(bytes))
}

/// Stores the key of a cluster that has none yet.
///
/// # Errors
/// If it cannot be written, or the cluster has another one by now: then all fingerprints with this
/// one are invalid.
pub fn store_key(cluster: &str, clouds: &Path, key: &ClusterKey) -> Result<()> {
    let path = path_of(cluster, clouds);
    if let Some(directory) = path.parent() {
        private_directory::create(directory).at_path(&path)?;
    }
    if atomic_file::create_private(&path, key.expose()).at_path(&path)? {
        return Ok(());
    }
    match key_of(cluster, clouds)? {
        Some(stored) if stored.expose() == key.expose() => Ok(()),
        _ => Err(OperatorError::new(
            codes::STATE_UNREADABLE,
            format!("another process just set the secrets key of {cluster}"),
        )
        .with_help("run the command again")),
    }
}

fn path_of(cluster: &str, clouds: &Path) -> PathBuf {
    clouds.join(file_name::of(cluster)).join("key")
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn key_is_private_and_never_replaced() {
        let clouds = tempfile::tempdir().unwrap();
        assert!(key_of("demo", clouds.path()).unwrap().is_none());
        let (key, other) = (new_key().unwrap(), new_key().unwrap());
        store_key("demo", clouds.path(), &key).unwrap();
        store_key("demo", clouds.path(), &key).unwrap();
        let refused = store_key("demo", clouds.path(), &other).unwrap_err();
        assert!(
            refused.message.contains("another process"),
            "{}",
            refused.message
        );
        assert_eq!(
            key_of("demo", clouds.path()).unwrap().unwrap().expose(),
            key.expose()
        );
        let path = clouds.path().join("demo/key");
        assert_eq!(
            fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            0o600
        );
        assert_eq!(fs::read_dir(clouds.path().join("demo")).unwrap().count(), 1);
        fs::write(&path, "short").unwrap();
        assert!(key_of("demo", clouds.path()).is_err());
    }
}
