//! Configs with secrets and keys. Docker's API returns the data of each config, so these are
//! encrypted with age.
//!
//! The private key is a Swarm secret, *the seal*, whose data the API never returns. Managers read
//! it from their Raft files, so Docker replicates it and each backup has it. The public key is a
//! label of the seal, so an operator writes without the private one. A cluster from before the seal
//! has plain configs until its leader encrypts them.

use std::fmt::Display;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kit_graph::sha256_hex;
use kit_model::StoreError;
use kit_system::atomic_file;
use kit_system::machine::ENGINE_STATE;
use serde_json::json;
use tokio::task::spawn_blocking;
use zeroize::Zeroizing;

use super::pruning::is_pending_deletion;
use super::seal_key::{self, SealKey};
use super::{Labels, StoredConfig};
use crate::engine::EngineError;
use crate::{ManagerEngine, raft_data};

/// Label of the seal with its public key.
const RECIPIENT_LABEL: &str = "kit.recipient";

/// Label of a key's config with the SHA-256 of the key. It lets an operator compare keys.
pub(super) const DIGEST_LABEL: &str = "kit.key-sha256";

/// Length of a private key in age's text format, in bytes.
const IDENTITY_BYTES: usize = 77;

impl ManagerEngine {
    /// Returns the config `name`, plain or encrypted.
    pub(super) async fn find_sealed(&self, name: &str) -> Result<Option<StoredConfig>, StoreError> {
        // In this order, because `seal_configs` creates the encrypted one before it deletes the
        // plain one.
        match self.engine.config(name).await? {
            None => self.engine.config(&self.names.sealed(name)).await,
            plain => Ok(plain),
        }
    }

    /// Creates the config `name`, encrypted if the cluster has a seal. Returns false if it exists.
    pub(super) async fn create_sealed(
        &self,
        name: &str,
        labels: Labels,
        data: &[u8],
    ) -> Result<bool, StoreError> {
        let created = match self.seal_recipient().await? {
            None => self.engine.create_config(name, labels, data).await?,
            Some(recipient) => {
                let data = seal_key::encrypt(&recipient, data).ok_or_else(|| {
                    let seal = self.names.seal();
                    StoreError::Corrupt(format!("secret {seal} has no valid {RECIPIENT_LABEL}"))
                })?;
                self.engine
                    .create_config(&self.names.sealed(name), labels, &data)
                    .await?
            }
        };
        Ok(created.is_some())
    }

    /// Returns the plain data of a config. Only root on a manager can read an encrypted one.
    pub(super) async fn open_sealed(
        &self,
        config: &StoredConfig,
    ) -> Result<Zeroizing<Vec<u8>>, StoreError> {
        let (name, data) = (&config.name, config.bytes()?);
        if !self.names.is_sealed(name) {
            return Ok(Zeroizing::new(data));
        }
        let absent = || {
            let seal = self.names.seal();
            StoreError::Unavailable(format!(
                "cannot decrypt config {name}: this manager lacks secret {seal}"
            ))
        };
        self.seal_identity()
            .await?
            .ok_or_else(absent)?
            .decrypt(&data)
            .map(Zeroizing::new)
            .map_err(|error| StoreError::Corrupt(format!("cannot decrypt config {name}: {error}")))
    }

    /// Encrypts the cluster's secrets and keys, and all later ones. Only for root on this manager,
    /// and only if no controller from before [`kit_model::SEALED_FORMAT`] acts.
    ///
    /// # Errors
    /// If the Swarm does not answer, or its Raft files cannot be decrypted.
    pub async fn seal_configs(&self) -> Result<(), StoreError> {
        let Self { engine, names, .. } = self;
        if self.seal_recipient().await?.is_none() {
            let identity = match self.seal_identity().await? {
                // A person has deleted the seal, and the configs need its key.
                Some(former) => former,
                None if !engine
                    .configs(&names.sealed(names.prefix()))
                    .await?
                    .is_empty() =>
                {
                    let why = format!(
                        "secret {} was deleted, and this manager has no copy",
                        names.seal()
                    );
                    return Err(StoreError::Corrupt(why));
                }
                None => {
                    // This fails if no manager could read the seal.
                    search_raft_files(|_| None).await?;
                    SealKey::generate()
                }
            };
            let data = Zeroizing::new(self.seal_marker() + &identity.text());
            let spec = json!({
                "Name": names.seal(),
                "Labels": { RECIPIENT_LABEL: identity.recipient() },
                "Data": STANDARD.encode(&*data),
            });
            match engine.send_json("/secrets/create", Some(&spec)).await {
                Err(error) if !error.is_conflict() => return Err(error.into()),
                _ => {}
            }
        }
        let mut configs = engine.configs(&names.secrets()).await?;
        for key in [names.key(), names.tickets()] {
            configs.extend(engine.config(&key).await?);
        }
        for plain in configs.iter().filter(|it| !is_pending_deletion(it)) {
            let (data, mut labels) = (self.open_sealed(plain).await?, plain.labels.clone());
            if !plain.name.starts_with(&names.secrets()) {
                labels.insert(DIGEST_LABEL.to_owned(), sha256_hex(&data));
            }
            self.create_sealed(&plain.name, labels, &data).await?;
            // The only readable copy is never deleted.
            if let Some(sealed) = engine.config(&names.sealed(&plain.name)).await?
                && !is_pending_deletion(&sealed)
                && self.open_sealed(&sealed).await? == data
            {
                self.remove_config(&plain.id).await?;
            }
        }
        Ok(())
    }

    /// Returns the public key in the label of the seal. None without a seal.
    async fn seal_recipient(&self) -> Result<Option<String>, EngineError> {
        let seal = self.engine.inspect("secrets", &self.names.seal()).await?;
        Ok(seal.map(|seal| {
            seal["Spec"]["Labels"][RECIPIENT_LABEL]
                .as_str()
                .unwrap_or_default()
                .to_owned()
        }))
    }

    /// Copies the key of the encrypted configs from this manager's Raft files, while they can be
    /// read. Errors are ignored: they appear when a config is decrypted.
    pub async fn copy_seal(&self) {
        let _ = self.seal_identity().await;
    }

    /// Returns the private key of the seal from this manager's disk. Without a seal, it is the last
    /// one that this manager has read.
    ///
    /// The first call stores a copy, because autolock makes the Raft files unreadable.
    async fn seal_identity(&self) -> Result<Option<SealKey>, StoreError> {
        let path = Path::new(ENGINE_STATE).join("kit").join(self.names.seal());
        let copy = atomic_file::read_limited(&path, IDENTITY_BYTES).unwrap_or_default();
        let copy = copy.and_then(|bytes| SealKey::parse(&bytes));
        let Some(recipient) = self.seal_recipient().await? else {
            return Ok(copy);
        };
        // A restored backup may have another seal.
        if copy
            .as_ref()
            .is_some_and(|copy| copy.recipient() == recipient)
        {
            return Ok(copy);
        }
        let marker = self.seal_marker();
        let found = search_raft_files(move |data| find_identity(data, &marker, &recipient)).await?;
        if let Some(identity) = &found {
            // Without the copy, the next call reads the Raft files again.
            let _ = atomic_file::replace_private(&path, identity.text().as_bytes());
        }
        Ok(found)
    }

    /// Returns the text before the private key in the seal, by which it is found in the Raft files.
    fn seal_marker(&self) -> String {
        format!("{}=", self.names.seal())
    }
}

async fn search_raft_files(
    find: impl Fn(&[u8]) -> Option<SealKey> + Send + 'static,
) -> Result<Option<SealKey>, StoreError> {
    let found = spawn_blocking(|| raft_data::find_map(Path::new(ENGINE_STATE), find)).await;
    let unavailable = |why: &dyn Display| {
        StoreError::Unavailable(format!(
            "cannot read the key of the encrypted configs: {why}"
        ))
    };
    found
        .map_err(|why| unavailable(&why))?
        .map_err(|why| unavailable(&why))
}

/// Returns the private key of `recipient` after a `marker`. Others do not count, because each node
/// writes into the Raft store, for example its labels.
fn find_identity(data: &[u8], marker: &str, recipient: &str) -> Option<SealKey> {
    memchr::memmem::find_iter(data, marker)
        .filter_map(|at| SealKey::parse(data.get(at + marker.len()..)?.get(..IDENTITY_BYTES)?))
        .find(|identity| identity.recipient() == recipient)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_key_of_the_seal_is_found() {
        let [other, own] = [SealKey::generate(), SealKey::generate()];
        let entry = |key: &SealKey| format!("\0seal={}\0", *key.text());
        let recipient = own.recipient();
        let find = |data: String| {
            find_identity(data.as_bytes(), "seal=", &recipient).map(|key| entry(&key))
        };
        assert_eq!(find(entry(&other) + &entry(&own)), Some(entry(&own)));
        assert_eq!(find(entry(&other) + "seal=AGE"), None);
    }
}
