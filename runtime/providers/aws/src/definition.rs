//! The provider's definition.

use std::sync::Arc;

use kit_provider::{CloudProvider, ProviderDefinition};

use crate::cloud::Account;
use crate::instance::rebalance_recommendation;
use crate::metadata::AwsSource;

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
