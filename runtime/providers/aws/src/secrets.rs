//! Transfer of the cluster's secrets to the first manager through AWS Secrets Manager. They are
//! deleted once the Swarm has them.
//!
//! The managers' policy allows them to read and delete the secret.

use async_trait::async_trait;
use aws_sdk_secretsmanager::primitives::Blob;
use kit_graph::Secrets;
use kit_model::{ClusterUid, ProviderError, SecretStore};

use crate::cloud::Account;
use crate::cluster_claim;
use crate::connection::Connection;
use crate::errors::Failure;

/// The maximum size of one secret.
/// <https://docs.aws.amazon.com/secretsmanager/latest/userguide/reference_limits.html>
const MAX_BYTES: usize = 65_536;

/// Returns the name of the secret of `cluster`.
pub(crate) fn name(cluster: &str) -> String {
    format!("{}/secrets", cluster_claim::name(cluster))
}

fn is_missing(failure: &Failure) -> bool {
    failure.is("ResourceNotFoundException")
}

impl Connection {
    /// Stores `secrets` for the first manager. May be repeated.
    pub(crate) async fn put_secrets(
        &self,
        cluster: &str,
        secrets: &Secrets,
    ) -> Result<(), ProviderError> {
        let json = secrets.to_json();
        if json.len() > MAX_BYTES {
            let why = format!(
                "the secrets of the cluster have {} bytes; AWS Secrets Manager allows {MAX_BYTES}",
                json.len()
            );
            return Err(ProviderError::new("SecretsTooLong", why));
        }
        let name = name(cluster);
        let created = self
            .secrets
            .create_secret()
            .name(&name)
            .description(format!(
                "Secrets for the first manager of the Kit cluster {cluster}; deleted once its Swarm has them"
            ))
            .secret_binary(Blob::new(json.to_vec()));
        match created.send().await.map_err(Failure::from) {
            Ok(_) => Ok(()),
            Err(failure) if failure.is("ResourceExistsException") => {
                let put = self
                    .secrets
                    .put_secret_value()
                    .secret_id(&name)
                    .secret_binary(Blob::new(json.to_vec()));
                put.send().await.map_err(Failure::from)?;
                Ok(())
            }
            Err(failure) => Err(failure.into()),
        }
    }
}

#[async_trait]
impl SecretStore for Account {
    async fn secrets(&self, _uid: &ClusterUid) -> Result<Option<Secrets>, ProviderError> {
        let request = self.connection().await.secrets.get_secret_value();
        let got = request.secret_id(name(&self.cluster)).send().await;
        match got.map_err(Failure::from) {
            Ok(got) => {
                let bytes = got.secret_binary().map(AsRef::as_ref).unwrap_or_default();
                Secrets::from_json(bytes)
                    .map(Some)
                    .map_err(|why| ProviderError::new("InvalidSecrets", why.to_string()))
            }
            Err(failure) if is_missing(&failure) => Ok(None),
            Err(failure) => Err(failure.into()),
        }
    }

    /// Deletes the stored secrets at once. May be repeated.
    async fn forget_secrets(&self, _uid: &ClusterUid) -> Result<(), ProviderError> {
        let request = self.connection().await.secrets.delete_secret();
        let delete = request
            .secret_id(name(&self.cluster))
            .force_delete_without_recovery(true);
        match delete.send().await.map_err(Failure::from) {
            Err(failure) if !is_missing(&failure) => Err(failure.into()),
            _ => Ok(()),
        }
    }
}
