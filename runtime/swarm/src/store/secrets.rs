//! Secrets of the cluster: one encrypted config each, named by its fingerprint.

use kit_graph::{SecretText, Secrets};
use kit_model::StoreError;

use super::pruning::{is_pending_deletion, put_now};
use super::{StoredConfig, until_written};
use crate::ManagerEngine;

impl ManagerEngine {
    /// Returns the config of the secret with this fingerprint.
    async fn find_secret(&self, fingerprint: &str) -> Result<Option<StoredConfig>, StoreError> {
        let stored = self.find_sealed(&self.names.secret(fingerprint)).await?;
        Ok(stored.filter(|stored| !is_pending_deletion(stored)))
    }

    /// Returns the secret with this fingerprint, if the Swarm has it.
    ///
    /// # Errors
    /// If the Swarm does not answer, or the secret is not valid UTF-8.
    pub async fn secret(&self, fingerprint: &str) -> Result<Option<SecretText>, StoreError> {
        let Some(stored) = self.find_secret(fingerprint).await? else {
            return Ok(None);
        };
        // The error must not repeat the data.
        str::from_utf8(&self.open_sealed(&stored).await?)
            .map(|text| Some(SecretText::new(text.to_owned())))
            .map_err(|_| stored.corrupt("it is not valid UTF-8"))
    }

    /// Stores secrets of the cluster, by fingerprint. The time of an existing one is updated, so
    /// that it is not deleted before a revision refers to it. Returns those of `needed` that the
    /// Swarm still lacks.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn store_secrets(
        &self,
        secrets: &Secrets,
        needed: &[String],
    ) -> Result<Vec<String>, StoreError> {
        for (fingerprint, secret) in secrets.iter() {
            let name = self.names.secret(fingerprint);
            until_written(&name, || async {
                match self.find_sealed(&name).await? {
                    Some(stored) => self.renew(&stored).await,
                    None => {
                        self.create_sealed(&name, put_now(), secret.expose().as_bytes())
                            .await
                    }
                }
            })
            .await?;
        }
        self.guard_new_configs().await;
        let mut missing = Vec::new();
        for fingerprint in needed {
            if secrets.get(fingerprint).is_none() && self.find_secret(fingerprint).await?.is_none()
            {
                missing.push(fingerprint.clone());
            }
        }
        Ok(missing)
    }
}
