//! The providers of a build.

use std::sync::Arc;

use kit_graph::Cluster;
use kit_model::{Kitc, Provider};
use kit_system::{OperatorError, codes};

use crate::{Credentials, ProviderDefinition};

/// The real providers that a `kitc` supports. The simulated cloud is none of them: it runs in the
/// operator's process.
#[derive(Debug)]
pub struct Registry {
    /// In the order in which messages list them.
    pub providers: &'static [ProviderDefinition],
    /// Names of providers that this build lacks, each with the message for a user who needs it.
    pub left_out: &'static [(&'static str, &'static str)],
}

impl Registry {
    /// Returns the provider with this type, such as `aws.Provider`.
    ///
    /// # Errors
    /// If this build does not have it.
    pub fn definition(&self, kind: &str) -> Result<&'static ProviderDefinition, OperatorError> {
        if let Some(definition) = self
            .providers
            .iter()
            .find(|definition| definition.kind() == kind)
        {
            return Ok(definition);
        }
        if let Some((_, message)) = self
            .left_out
            .iter()
            .find(|(name, _)| kind.strip_suffix(".Provider") == Some(name))
        {
            return Err(OperatorError::new(codes::PROVIDER_NOT_SERVED, *message));
        }
        let others: String = self
            .providers
            .iter()
            .filter(|definition| definition.name != kit_graph::PLUGIN)
            .map(|definition| format!(" or {}", definition.kind()))
            .collect();
        let message = format!("provider {kind} is not supported; expected sim.Provider{others}");
        Err(
            OperatorError::new(codes::PROVIDER_NOT_SERVED, message).with_help(format!(
                "`{}` and `{}` still work with this file",
                Kitc::Check.name(),
                Kitc::Compile.name()
            )),
        )
    }

    /// True if the machines of the provider with this type are hosts that Kit did not create.
    #[must_use]
    pub fn has_hosts(&self, kind: &str) -> bool {
        self.definition(kind)
            .is_ok_and(|definition| definition.hosts.is_some())
    }

    /// Opens the provider of a cluster on one of its managers.
    ///
    /// # Errors
    /// If this build does not have the provider, or a setting is invalid.
    pub fn for_manager(
        &self,
        cluster: &Cluster,
        credentials: Credentials,
    ) -> Result<Arc<dyn Provider>, OperatorError> {
        (self.definition(&cluster.provider.kind)?.for_manager)(cluster, credentials)
    }
}
