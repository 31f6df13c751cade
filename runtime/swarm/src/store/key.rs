//! Keys of a cluster: for its secrets, and for its join tickets. Each is an encrypted config that is
//! written once.

use kit_graph::{ClusterKey, KEY_BYTES, sha256_hex};
use kit_model::{StoreError, TicketKey};

use super::label;
use super::sealed::DIGEST_LABEL;
use crate::ManagerEngine;

impl ManagerEngine {
    /// Returns whether the cluster's key is encrypted. None if the Swarm has no key.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn is_key_sealed(&self) -> Result<Option<bool>, StoreError> {
        let config = self.find_sealed(&self.names.key()).await?;
        Ok(config.map(|config| self.names.is_sealed(&config.name)))
    }

    /// Returns the cluster's key from the Swarm. None if it has none yet. Only root on a manager
    /// can read an encrypted key or secret.
    ///
    /// # Errors
    /// If the Swarm does not answer, or the key is invalid.
    pub async fn key(&self) -> Result<Option<ClusterKey>, StoreError> {
        Ok(self.read_key(&self.names.key()).await?.map(ClusterKey::new))
    }

    /// Stores the key of a cluster that has none yet. Returns false if it has another one.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn store_key(&self, key: &ClusterKey) -> Result<bool, StoreError> {
        if self.create_key(&self.names.key(), key.expose()).await? {
            return Ok(true);
        }
        Ok(match self.find_sealed(&self.names.key()).await? {
            Some(config) if self.names.is_sealed(&config.name) => {
                config.label(DIGEST_LABEL) == Some(sha256_hex(key.expose()).as_str())
            }
            Some(config) => *self.open_sealed(&config).await? == key.expose(),
            None => false,
        })
    }

    /// Returns the key of the cluster's join tickets. Creates a missing one.
    ///
    /// # Errors
    /// If the Swarm does not answer, or the key is invalid.
    pub async fn ticket_key(&self) -> Result<TicketKey, StoreError> {
        let name = self.names.tickets();
        if let Some(stored) = self.read_key(&name).await? {
            return Ok(TicketKey::new(stored));
        }
        let new = kit_system::random::bytes().map_err(|error| {
            StoreError::Unavailable(format!("cannot create a random key: {error}"))
        })?;
        if self.create_key(&name, &new).await? {
            return Ok(TicketKey::new(new));
        }
        // Another process created it first.
        let stored = self.read_key(&name).await?;
        stored.map(TicketKey::new).ok_or_else(|| {
            StoreError::Corrupt(format!("config {name} was deleted by another process"))
        })
    }

    async fn read_key(&self, name: &str) -> Result<Option<[u8; KEY_BYTES]>, StoreError> {
        let Some(config) = self.find_sealed(name).await? else {
            return Ok(None);
        };
        let bytes = self.open_sealed(&config).await?;
        // The error must not repeat the data.
        let invalid = |_| config.corrupt(format!("it has no key of {KEY_BYTES} bytes"));
        bytes.as_slice().try_into().map(Some).map_err(invalid)
    }

    /// Stores a key. Returns false if there is one.
    async fn create_key(&self, name: &str, key: &[u8; KEY_BYTES]) -> Result<bool, StoreError> {
        let labels = label(DIGEST_LABEL, sha256_hex(key));
        let is_created = self.find_sealed(name).await?.is_none()
            && self.create_sealed(name, labels, key).await?;
        if is_created {
            self.guard_new_configs().await;
        }
        Ok(is_created)
    }
}
