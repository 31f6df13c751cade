//! The `incus` provider: machines as containers or virtual machines of an Incus project, with its
//! custom volumes. `README.md` lists the traps of that API.
//!
//! ```
//! assert_eq!(kit_incus::DEFINITION.kind(), "incus.Provider");
//! ```

mod checks;
mod client;
mod cloud;
mod exec;
mod identity;
mod instances;
mod tls;
mod volumes;

use kit_graph::{Instance, Value};
use kit_provider::{CloudProvider, ProviderDefinition, invalid_settings, parse_fields};
use kit_system::OperatorError;
use serde::Deserialize;

use crate::client::Incus;
use crate::identity::Identity;

/// The provider of `std/incus`.
pub const DEFINITION: ProviderDefinition = ProviderDefinition {
    name: "incus",
    has_tokens: false,
    for_manager: |cluster, credentials| {
        let settings = Settings::parse(&cluster.provider)?;
        let identity = Identity::manager(credentials);
        Ok(CloudProvider::for_manager(Incus::new(settings, identity)))
    },
    for_operator: |cluster, settings| {
        let settings = Settings::parse(&ProviderDefinition::instance(settings)?)?;
        let identity = Identity::operator(&settings.fingerprint);
        Ok(CloudProvider::for_operator(
            cluster,
            Incus::new(settings, identity),
        ))
    },
    hosts: None,
    data_source: None,
    rebalance_recommendation: None,
};

/// Fields of an `incus.Provider`.
#[derive(Debug, Deserialize)]
struct Settings {
    url: String,
    fingerprint: String,
    project: String,
    pool: String,
    certificate: Value,
}

impl Settings {
    fn parse(provider: &Instance) -> Result<Self, OperatorError> {
        let settings = parse_fields::<Self>(&provider.properties);
        let mut settings = settings.map_err(|error| invalid_settings(&provider.kind, error))?;
        settings.fingerprint.make_ascii_lowercase();
        Ok(settings)
    }
}
