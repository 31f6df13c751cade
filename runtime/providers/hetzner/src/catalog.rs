//! Locations, server types and images.

use kit_provider::{CloudError, CloudResult};
use kit_system::machine_program::Architecture;
use serde::Deserialize;

use crate::client::{Client, Named};
use crate::prices::Price;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Location {
    name: String,
    network_zone: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ServerType {
    pub(crate) name: String,
    /// `x86` or `arm`.
    pub(crate) architecture: String,
    pub(crate) cores: f64,
    /// In GiB.
    pub(crate) memory: f64,
    locations: Vec<Offer>,
    pub(crate) prices: Vec<Price>,
}

/// A server type in one location.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Offer {
    name: String,
    deprecation: Option<Deprecation>,
    available: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Deprecation {
    unavailable_after: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Image {
    pub(crate) id: u64,
    architecture: String,
}

impl ServerType {
    /// Returns the time after which a location no longer has it, if that is announced.
    pub(crate) fn end_in(&self, location: &str) -> Option<jiff::Timestamp> {
        let offer = self.locations.iter().find(|it| it.name == location)?;
        offer.deprecation.as_ref()?.unavailable_after.parse().ok()
    }

    /// True if a location has it. It may be sold out.
    pub(crate) fn is_offered_in(&self, location: &str) -> bool {
        let is_retired = self
            .end_in(location)
            .is_some_and(|end| end < jiff::Timestamp::now());
        !is_retired && self.locations.iter().any(|it| it.name == location)
    }

    /// True if Hetzner lists it as sold out. Users report that a creation may succeed anyway.
    pub(crate) fn is_sold_out_in(&self, location: &str) -> bool {
        self.locations
            .iter()
            .any(|offer| offer.name == location && offer.available == Some(false))
    }

    /// Returns the architecture of its `kitc`.
    pub(crate) fn program_architecture(&self) -> Architecture {
        Architecture::from_name(match self.architecture.as_str() {
            "x86" => "amd64",
            "arm" => "arm64",
            other => other,
        })
    }
}

impl Client {
    pub(crate) async fn server_types(&self) -> CloudResult<Vec<ServerType>> {
        self.list("server_types", &[]).await
    }

    /// Returns the network zone of a location, such as `eu-central`.
    pub(crate) async fn network_zone(&self, location: &str) -> CloudResult<String> {
        let locations: Vec<Location> = self.list("locations", &[]).await?;
        let found = locations.iter().find(|it| it.name == location);
        found.map(|it| it.network_zone.clone()).ok_or_else(|| {
            let names = Vec::from_iter(locations.iter().map(|it| it.name.as_str())).join(", ");
            CloudError::invalid(format!(
                "Hetzner has no location {location}; it has {names}"
            ))
        })
    }

    /// Finds an image for an architecture by its name or its ID.
    pub(crate) async fn image(&self, name: &str, architecture: &str) -> CloudResult<Option<Image>> {
        if name.parse::<u64>().is_err() {
            let query = [
                ("name", name),
                ("architecture", architecture),
                ("include_deprecated", "true"),
            ];
            return Ok(self.list("images", &query).await?.pop());
        }
        match self.get::<Image>(&format!("images/{name}")).await {
            Ok(image) => Ok(Some(image).filter(|it| it.architecture == architecture)),
            Err(CloudError::NotFound(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn ssh_keys(&self) -> CloudResult<Vec<Named>> {
        self.list("ssh_keys", &[]).await
    }
}
