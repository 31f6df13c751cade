//! Delivery of secrets: those that setup scripts read, and the provider's credentials.

use kit_graph::Secrets;
use kit_model::Spec;
use kit_system::{OperatorError, codes};

use crate::{Operator, Result, is_simulated};

impl Operator {
    /// Sets the secrets for the first manager, by fingerprint. A cluster that `restarts` has its
    /// secrets, but cannot read them before the `setup` of its managers has run.
    ///
    /// # Errors
    /// If one is missing that a machine of `spec` reads.
    pub fn set_first_secrets(&self, spec: &Spec, secrets: Secrets, restarts: bool) -> Result<()> {
        let is_missing = |(_, fingerprint): &(&str, Option<&String>)| {
            fingerprint.is_none_or(|fingerprint| secrets.get(fingerprint).is_none())
        };
        let is_in_setup = |name: &str| {
            spec.managers()
                .iter()
                .any(|it| spec.secrets_of(it).contains(name))
        };
        let mut needed = needed(spec);
        needed.retain(|(name, _)| !restarts || is_in_setup(name));
        if let Some((name, _)) = needed.into_iter().find(is_missing) {
            return Err(missing_secret(name));
        }
        if let Some(bootstrap) = self.connection.bootstrap() {
            bootstrap.set_secrets(secrets);
        }
        Ok(())
    }

    /// Checks that the provider accepts the credentials among `secrets`, which are by fingerprint.
    /// On a manager, it only checks that they are not empty.
    ///
    /// # Errors
    /// If it does not.
    pub async fn check_credentials(&self, spec: &Spec, secrets: &Secrets) -> Result<()> {
        for name in kit_model::credentials_of(&spec.provider) {
            let secret = spec.fingerprints.get(name).and_then(|it| secrets.get(it));
            let what = format!("the managers cannot use the secret {name}");
            if secret.is_some_and(|secret| secret.expose().trim().is_empty()) {
                return Err(OperatorError::caused_by(
                    codes::CANNOT_APPLY,
                    what,
                    "it is empty",
                ));
            }
            if let Some((secret, bootstrap)) = secret.zip(self.connection.credentials_check()) {
                bootstrap.check_credentials(secret).await.map_err(|error| {
                    OperatorError::new(codes::CANNOT_APPLY, format!("{what}: {}", error.message))
                        .with_source(error)
                })?;
            }
        }
        Ok(())
    }

    /// Stores `secrets` in the cluster's Swarm, by fingerprint, before the revision that uses them
    /// is committed.
    ///
    /// # Errors
    /// If the Swarm does not answer, or one is missing that a machine of `spec` reads.
    pub async fn store_secrets(&self, spec: &Spec, secrets: &Secrets) -> Result<()> {
        let needed = needed(spec);
        if needed.is_empty() {
            return Ok(());
        }
        self.check_credentials(spec, secrets).await?;
        let known: Vec<String> = needed
            .iter()
            .filter_map(|(_, fingerprint)| fingerprint.cloned())
            .collect();
        let missing = self.connection.store_secrets(secrets, &known).await?;
        let is_missing = |(_, fingerprint): &&(&str, Option<&String>)| {
            fingerprint.is_none_or(|fingerprint| missing.contains(fingerprint))
        };
        match needed.iter().find(is_missing) {
            Some((name, _)) => Err(missing_secret(name)),
            None => Ok(()),
        }
    }
}

/// Returns the names and fingerprints of the secrets that machines of `spec` read. Simulated
/// machines run no script.
fn needed(spec: &Spec) -> Vec<(&str, Option<&String>)> {
    if is_simulated(&spec.provider.kind) {
        return Vec::new();
    }
    spec.secrets()
        .into_iter()
        .map(|name| (name, spec.fingerprints.get(name)))
        .collect()
}

fn missing_secret(name: &str) -> OperatorError {
    let why = format!("the file uses the secret {name}, which the cluster does not have");
    OperatorError::new(codes::CANNOT_APPLY, why)
        .with_help(format!("add `--secret {name}=@FILE` to the command"))
}
