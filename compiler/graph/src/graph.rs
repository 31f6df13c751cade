//! The graph: cluster, resources and groups.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::value::{Properties, Value};

/// Supported format version.
pub const FORMAT_VERSION: u32 = 1;

/// A compiled cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Graph {
    /// Format version, see [`FORMAT_VERSION`].
    pub version: u32,
    /// Content hash, see [`Graph::content_hash`].
    pub hash: String,
    /// Settings of the cluster itself.
    pub cluster: Cluster,
    /// Declared resources. Dependencies come first, otherwise sorted by address.
    pub resources: Vec<Resource>,
    /// Groups, sorted by name.
    pub groups: Vec<Group>,
    /// Outputs of the file, by name.
    pub outputs: Properties,
    /// Data-source values used for compiling, by key (`aws.image("debian-13-amd64-*")`).
    /// Controllers never query them again. Also contains the given parameters, see
    /// [`Graph::parameters`], and [`Graph::moves`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lookups: BTreeMap<String, Value>,
    /// Fingerprints of the secrets in the graph, by name, so that a changed secret changes the
    /// graph. Empty if compiled without the cluster's key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fingerprints: BTreeMap<String, String>,
    /// Origins of values by address (`managers.m1.ip`, or `managers.*.ip` for members created by
    /// one `for`). Not part of the hash, so moving a line does not change the cluster.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub provenance: BTreeMap<String, Origin>,
}

/// The `cluster` block of the file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    /// Name of the cluster.
    pub name: String,
    /// Type (`sim.Provider`) and settings of the provider.
    pub provider: Instance,
    /// Name of the group that leads the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
}

/// The module of the types of all plugins, as in `plugin.Machine`. It is also the field of
/// `plugin.Provider` with the text of the program.
pub const PLUGIN: &str = "plugin";

impl Instance {
    /// Returns the text of the program, if this is the provider of a plugin.
    #[must_use]
    pub fn plugin(&self) -> Option<&str> {
        let program = self.properties.get(PLUGIN)?.as_str();
        program.filter(|_| self.kind.strip_suffix(".Provider") == Some(PLUGIN))
    }
}

/// An instance of a type of the standard library or of a plugin.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Instance {
    /// Qualified type name, such as `sim.Machine` or `swarm.Manager`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Field values. Optional fields without a value are omitted.
    pub properties: Properties,
}

/// A declared resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Resource {
    /// Address, such as `net`, or `nets["a"]` for an entry of a map.
    pub address: String,
    /// Qualified type name.
    #[serde(rename = "type")]
    pub kind: String,
    /// Field values.
    pub properties: Properties,
    /// Sorted addresses of the resources that must exist first.
    pub depends_on: Vec<String>,
}

/// A group of machines with one role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Name and address of the group.
    pub name: String,
    /// Role with the fields set in the group (`update`, `labels`, …).
    pub role: Instance,
    /// Machine configuration of the group.
    pub machine: Instance,
    /// Sorted addresses of the resources that must exist before the machines.
    pub depends_on: Vec<String>,
    /// Members or machine count.
    #[serde(flatten)]
    pub population: Population,
}

/// Contents of a group: named members, or a number of equal machines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Population {
    /// Named members in source order. Each keeps its IP and volume for life.
    Members(Vec<Member>),
    /// Number of machines without name, state or fixed IP.
    Count(u32),
    /// Bounds of such a number, which the role's `autoscale` chooses at run time. Older versions
    /// reject a graph with it.
    Range { min: u32, max: u32 },
}

/// A named member, which owns one private IP and one volume for life.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    /// ID within the group.
    pub id: String,
    /// Private IP, if the role has fixed IPs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip: Option<IpAddr>,
    /// Volume configuration (`{"size": "20GiB"}`), if the role has volumes. Shared, because most
    /// members of a group have the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<Arc<Properties>>,
    /// Machine fields that override those of the group, with complete values.
    #[serde(default, skip_serializing_if = "Properties::is_empty")]
    pub machine: Properties,
}

/// Place in the source that determined a value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Origin {
    /// File name as given by the user, or a module such as `std/aws`. Shared by most origins.
    pub file: Arc<str>,
    /// Line, starting at 1.
    pub line: u32,
    /// Column in characters, starting at 1.
    pub column: u32,
    /// Kind of expression at this place.
    pub kind: OriginKind,
}

/// Kind of expression that determined a value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OriginKind {
    Literal,
    /// Computed from other values.
    Computed,
    /// The default of a field or parameter.
    Default,
    /// The parameter with this name.
    Param(String),
    /// The data source with this key.
    Lookup(String),
}

/// Key of the given parameters in [`Graph::lookups`]. Keys of data sources contain a dot, so this
/// cannot collide.
///
/// The parameters have no field of their own, because older versions of `kitc` reject graphs with
/// unknown fields, and an upgrade is a revision that the managers' older `kitc` must be able to
/// read.
const PARAMETERS: &str = "param";

/// Prefix of the keys in [`Graph::provenance`] whose [`Origin::file`] is the text of a source file.
/// No address has a space.
///
/// The files have no field of their own, for the same reason as [`PARAMETERS`]. Like origins, they
/// are not part of the hash.
const SOURCE_FILE: &str = "source ";

impl Graph {
    /// Records the text of the cluster's file, with the empty name, or that of a module.
    pub fn add_source_file(&mut self, name: &str, text: &str) {
        let origin = Origin {
            file: text.into(),
            line: 1,
            column: 1,
            kind: OriginKind::Literal,
        };
        self.provenance
            .insert(format!("{SOURCE_FILE}{name}"), origin);
    }

    /// Returns the texts of [`Self::add_source_file`] by name.
    #[must_use]
    pub fn source_files(&self) -> BTreeMap<&str, &str> {
        let origins = self.provenance.iter();
        origins
            .filter_map(|(key, origin)| Some((key.strip_prefix(SOURCE_FILE)?, &*origin.file)))
            .collect()
    }

    /// Returns the parameters used for compiling, or `None` for graphs of older versions. Secrets
    /// are represented by their names.
    #[must_use]
    pub fn parameters(&self) -> Option<&Properties> {
        self.lookups.get(PARAMETERS)?.as_map()
    }

    /// Records the parameters used for compiling.
    #[must_use]
    pub fn with_parameters(mut self, parameters: Properties) -> Self {
        self.lookups
            .insert(PARAMETERS.to_owned(), Value::Map(parameters));
        self.sealed()
    }
}

impl Group {
    /// Returns the named members, or an empty slice for a counted group.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        match &self.population {
            Population::Members(members) => members,
            Population::Count(_) | Population::Range { .. } => &[],
        }
    }

    /// Iterates over the fields of the role, the machine, and the machines and volumes of members.
    pub fn all_properties(&self) -> impl Iterator<Item = &Properties> {
        let of_members = self.members().iter().flat_map(|member| {
            member
                .volume
                .as_deref()
                .into_iter()
                .chain([&member.machine])
        });
        [&self.role.properties, &self.machine.properties]
            .into_iter()
            .chain(of_members)
    }

    /// Returns the number of machines, or the maximum of a range.
    #[must_use]
    pub fn count(&self) -> usize {
        match &self.population {
            Population::Members(members) => members.len(),
            Population::Count(count) | Population::Range { max: count, .. } => *count as usize,
        }
    }
}
