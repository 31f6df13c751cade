//! The provider's definition, and the creation of a cluster.

use std::sync::Arc;

use async_trait::async_trait;
use kit_graph::{Cluster, Instance, Secrets};
use kit_model::{MachineRequest, Provider, StepLog};
use kit_provider::{
    Bootstrap, Credentials, OperatorProvider, ProviderDefinition, Revision, invalid_settings,
};
use kit_system::machine::PROGRAM_PATH;
use kit_system::machine_program::{self, MachineProgram};
use kit_system::own_program::own_sha256;
use kit_system::{OperatorError, codes};

use crate::instance::rebalance_recommendation;
use crate::machines::check_user_data_size;
use crate::metadata::AwsSource;
use crate::programs::downloadable;
use crate::provider::{AwsProvider, PROVIDER};
use kit_provider::user_data::{Program, UserDataError};

/// The provider of `std/aws`.
pub const DEFINITION: ProviderDefinition = ProviderDefinition {
    name: "aws",
    has_tokens: true,
    for_manager,
    for_operator,
    hosts: None,
    data_source: Some(|| Arc::new(AwsSource)),
    rebalance_recommendation: Some(|interval| Box::pin(rebalance_recommendation(interval))),
};

/// Returns the `kitc` for machines whose architecture is not known, with the URL that its release is
/// served from. None for a build that is no release.
#[must_use]
pub fn release() -> Option<Program> {
    let program = machine_program::is_release().then(MachineProgram::find_default)?;
    downloadable(&program.ok()?)
}

fn open(cluster: &str, provider: &Instance) -> Result<AwsProvider, OperatorError> {
    let mut provider =
        AwsProvider::of(cluster, provider).map_err(|why| invalid_settings(PROVIDER, why))?;
    provider.release = release();
    Ok(provider)
}

fn for_manager(
    cluster: &Cluster,
    _credentials: Credentials,
) -> Result<Arc<dyn Provider>, OperatorError> {
    let mut provider = open(&cluster.name, &cluster.provider)?;
    // Without it, new machines download the release.
    provider.kitc_path = own_sha256()
        .ok()
        .map(|sha256| format!("{PROGRAM_PATH}{sha256}"));
    Ok(Arc::new(provider))
}

fn for_operator(
    cluster: &str,
    settings: &serde_json::Value,
) -> Result<OperatorProvider, OperatorError> {
    let provider = Arc::new(open(cluster, &ProviderDefinition::instance(settings)?)?);
    Ok(OperatorProvider {
        provider: Arc::clone(&provider) as _,
        bootstrap: provider,
        machines: None,
    })
}

#[async_trait]
impl Bootstrap for AwsProvider {
    /// [`AwsProvider::ensure_manager_role`] stores them for the first manager.
    fn set_secrets(&self, secrets: Secrets) {
        self.first_manager.set_secrets(secrets);
    }

    fn check_size(&self, seed: &MachineRequest, revision: &[u8]) -> Result<(), UserDataError> {
        check_user_data_size(seed, Some(revision), self.release.as_ref())
    }

    async fn prepare(&self, revision: &Revision, _step: StepLog<'_>) -> Result<(), OperatorError> {
        self.set_first_revision(revision.spec.revision.clone(), Arc::clone(&revision.bytes));
        self.set_first_spec(&revision.spec);
        Ok(())
    }

    /// The controller of the first manager creates the other machines, and needs its role for that.
    async fn finish_claim(&self, revision: &Revision) -> Result<(), OperatorError> {
        self.ensure_manager_role(&revision.spec)
            .await
            .map_err(|error| {
                OperatorError::new(
                    codes::PROVIDER_SILENT,
                    format!("cannot set up the managers' IAM role: {error}"),
                )
            })
    }
}
