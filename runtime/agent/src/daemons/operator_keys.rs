//! The SSH keys of operators on this machine. The Swarm leader sends them with its orders.

use std::fs;

use kit_model::{ContentHash, Monitoring};
use kit_system::atomic_file;
use parking_lot::Mutex;

use crate::authorized_keys::{AuthorizedKeys, KeysError, OPERATORS};
use crate::boot::{BootPaths, DEFAULT_USER, HOST_RECORD};

/// The keys that this process has written last.
#[derive(Default)]
pub(super) struct OperatorKeys(Mutex<Option<ContentHash>>);

impl OperatorKeys {
    /// Writes `keys`, if they are new.
    pub(super) async fn follow(&self, paths: &BootPaths, keys: &[String]) -> Result<(), KeysError> {
        let hash = Some(Monitoring::hash_of_keys(keys));
        if self.hash() != hash {
            AuthorizedKeys::of(login_user(paths).trim())
                .await?
                .replace(OPERATORS, keys)?;
            *self.0.lock() = hash;
        }
        Ok(())
    }

    /// Returns the value for [`kit_model::MachineFacts::authorized_keys`].
    pub(super) fn hash(&self) -> Option<ContentHash> {
        self.0.lock().clone()
    }
}

/// Returns the user as which `kitc` logs in. That is root on a machine whose creator has made its
/// host key.
fn login_user(paths: &BootPaths) -> String {
    let of_host = || {
        let record: serde_json::Value =
            atomic_file::read_json(&paths.file(HOST_RECORD), 1 << 20).ok()??;
        Some(record["enrollment"]["user"].as_str()?.to_owned())
    };
    let of_image = fs::read_to_string(paths.file(DEFAULT_USER)).ok();
    let of_image = of_image.filter(|_| !paths.ssh.join("kit_host_key").exists());
    of_host().or(of_image).unwrap_or_else(|| "root".to_owned())
}
