//! The `hetzner` provider: servers, volumes, networks and load balancers of a project of Hetzner
//! Cloud. `README.md` lists the traps of that API.
//!
//! ```
//! assert_eq!(kit_hetzner::DEFINITION.kind(), "hetzner.Provider");
//! ```

mod catalog;
mod checks;
mod client;
mod cloud;
mod errors;
mod firewalls;
mod load_balancers;
mod metadata;
mod networks;
mod placement_groups;
mod prices;
mod servers;
mod volumes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use kit_graph::{Instance, Value};
use kit_provider::{CloudProvider, ProviderDefinition, invalid_settings, parse_fields};
use kit_system::OperatorError;
use parking_lot::Mutex;
use serde::Deserialize;

use crate::client::{Client, Token};

/// The provider of `std/hetzner`.
pub const DEFINITION: ProviderDefinition = ProviderDefinition {
    name: "hetzner",
    has_tokens: false,
    for_manager: |cluster, credentials| {
        let settings = Settings::parse(&cluster.provider)?;
        let token = Token::Manager(credentials, settings.token);
        let project = Project::new(&cluster.name, settings.location, token);
        Ok(CloudProvider::for_manager(project))
    },
    for_operator: |cluster, settings| {
        let settings = Settings::parse(&ProviderDefinition::instance(settings)?)?;
        let project = Project::new(cluster, settings.location, Token::Operator);
        Ok(CloudProvider::for_operator(cluster, project))
    },
    hosts: None,
    data_source: Some(|| Arc::new(metadata::HetznerSource)),
    rebalance_recommendation: None,
};

/// Fields of a `hetzner.Provider`.
#[derive(Debug, Deserialize)]
struct Settings {
    location: String,
    token: Value,
}

impl Settings {
    fn parse(provider: &Instance) -> Result<Self, OperatorError> {
        parse_fields(&provider.properties).map_err(|error| invalid_settings(&provider.kind, error))
    }
}

/// A project, as one cluster uses it.
struct Project {
    api: Client,
    cluster: String,
    /// The location of machines that name none.
    location: String,
    /// The last time at which a server type was sold out, by location and type.
    sold_out: Mutex<BTreeMap<(String, String), Instant>>,
}

impl Project {
    fn new(cluster: &str, location: String, token: Token) -> Self {
        Self {
            api: Client::new(token),
            cluster: cluster.to_owned(),
            location,
            sold_out: Mutex::default(),
        }
    }
}
