//! The provider's definition.

use std::sync::Arc;

use kit_provider::user_data::Program;
use kit_provider::{CloudProvider, ProviderDefinition};
use kit_system::machine_program::{self, MachineProgram};

use crate::cloud::Account;
use crate::instance::rebalance_recommendation;
use crate::metadata::AwsSource;
use crate::programs::downloadable;

/// The provider of `std/aws`.
pub const DEFINITION: ProviderDefinition = ProviderDefinition {
    name: "aws",
    has_tokens: true,
    for_manager: |cluster, _credentials| {
        let mut account = Account::of(&cluster.name, &cluster.provider)?;
        account.is_on_manager = true;
        Ok(CloudProvider::for_manager(account))
    },
    for_operator: |cluster, settings| {
        let account = Account::of(cluster, &ProviderDefinition::instance(settings)?)?;
        Ok(CloudProvider::for_operator(cluster, account))
    },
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
