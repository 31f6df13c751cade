//! The fields of a file as the types of a provider.

use kit_graph::Properties;
use kit_model::{Address, GroupSpec, Spec};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};

use crate::{CloudError, CloudResult};

/// A value of the type `bytes`, such as `20GiB`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bytes(pub u64);

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = kit_graph::parse_bytes(&String::deserialize(deserializer)?);
        bytes.map(Self).map_err(D::Error::custom)
    }
}

/// Returns all members and slots of `spec`, with the fields of their machines.
///
/// # Errors
/// As [`parse_fields`].
pub fn machines_of<T: DeserializeOwned>(spec: &Spec) -> CloudResult<Vec<(Address, T)>> {
    let mut machines = Vec::new();
    for address in spec.groups.values().flat_map(GroupSpec::addresses) {
        if let Some(machine) = spec.machine_of(&address) {
            machines.push((address, parse_fields(&machine.properties)?));
        }
    }
    Ok(machines)
}

/// Reads the fields of a provider, a resource, a volume or a machine. `T` may leave some out.
///
/// # Errors
/// If they do not fit `T`. The schema prevents that.
pub fn parse_fields<T: DeserializeOwned>(fields: &Properties) -> CloudResult<T> {
    let parsed = serde_json::to_value(fields).and_then(serde_json::from_value);
    parsed.map_err(|error| CloudError::invalid(error.to_string()))
}
