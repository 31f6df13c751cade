//! Delivery of secrets: those that setup scripts read, and the provider's credentials.

use kit_graph::Secrets;
use kit_model::{RepositoryError, Spec};
use kit_system::{OperatorError, codes};

use crate::{Operator, Result, is_simulated};

impl Operator {
    /// Sets the secrets for the first manager, by fingerprint. A cluster that `restarts` has its
    /// secrets, but cannot read them before the `setup` of its managers has run.
    ///
    /// # Errors
    /// If one is missing that a machine of `spec` reads.
    pub fn set_first_secrets(&self, spec: &Spec, secrets: Secrets, restarts: bool) -> Result<()> {
        let mut needed = needed(spec);
        needed.retain(|name| {
            !restarts
                || spec
                    .managers()
                    .iter()
                    .any(|manager| spec.secrets_of(manager).contains(name))
        });
        check_present(spec, &needed, |fingerprint| {
            secrets.get(fingerprint).is_some()
        })?;
        if let Some(bootstrap) = self.creation() {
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
        check_backup_key(spec, secrets)?;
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
            if let Some((secret, bootstrap)) = secret.zip(self.bootstrap.as_ref()) {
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
        let known = Vec::from_iter(
            needed
                .iter()
                .filter_map(|name| spec.fingerprints.get(*name).cloned()),
        );
        let missing = self
            .ask_a_manager(async |manager| manager.store_secrets(secrets, &known).await)
            .await?
            .unwrap_or_default();
        check_present(spec, &needed, |fingerprint| !missing.contains(fingerprint))
    }
}

/// Checks the key of the backups, if it is among `secrets`.
fn check_backup_key(spec: &Spec, secrets: &Secrets) -> Result<()> {
    let named = spec
        .fingerprints
        .iter()
        .filter_map(|(name, it)| Some((name.clone(), secrets.get(it)?.clone())));
    match spec
        .repository()
        .map(|it| it.open(&spec.cluster, None, &named.collect()))
    {
        Some(Err(error @ RepositoryError::ShortKey)) => {
            Err(OperatorError::new(codes::CANNOT_APPLY, error))
        }
        _ => Ok(()),
    }
}

/// Returns the names of the secrets that machines of `spec` read. Simulated
/// machines run no script.
fn needed(spec: &Spec) -> Vec<&str> {
    if is_simulated(&spec.provider.kind) {
        return Vec::new();
    }
    Vec::from_iter(spec.secrets())
}

/// Checks that each of these secrets has a fingerprint that `is_present`.
fn check_present(spec: &Spec, names: &[&str], is_present: impl Fn(&String) -> bool) -> Result<()> {
    for &name in names {
        if !spec.fingerprints.get(name).is_some_and(&is_present) {
            let why = format!("the file uses the secret {name}, which the cluster does not have");
            return Err(OperatorError::new(codes::CANNOT_APPLY, why)
                .with_help(format!("add `--secret {name}=@FILE` to the command")));
        }
    }
    Ok(())
}
