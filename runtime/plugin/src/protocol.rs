//! The messages of protocol 1. `protocol-1.schema.json` describes them, and a test compares the two.

use std::net::IpAddr;

use ipnet::Ipv4Net;
use kit_provider::labels::Labels;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Version of the protocol. New keys and optional verbs do not change it.
pub const VERSION: u32 = 1;

/// The standard input of a plugin. It has secrets, so it cannot be printed.
#[derive(Serialize)]
pub struct Request<'a> {
    pub protocol: u32,
    /// `operator` or `manager`.
    pub caller: &'a str,
    pub timeout_seconds: u64,
    /// The provider's fields.
    pub provider: Value,
    #[serde(flatten)]
    pub verb: &'a Verb,
}

/// A verb with its arguments.
#[derive(Debug, Clone, Serialize)]
#[serde(tag = "verb", rename_all = "snake_case")]
pub enum Verb {
    List,
    GetMachine {
        name: String,
    },
    CheckMachine {
        fields: Value,
    },
    CheckCredentials,
    CreateResource {
        name: String,
        labels: Labels,
        #[serde(rename = "type")]
        kind: String,
        fields: Value,
    },
    DeleteResource(Target),
    CreateVolume {
        name: String,
        labels: Labels,
        bytes: Option<u64>,
        fields: Value,
        machine: Value,
    },
    LabelVolume {
        #[serde(flatten)]
        volume: Target,
        label: String,
        value: String,
    },
    DeleteVolume(Target),
    CreateMachine {
        name: String,
        labels: Labels,
        #[serde(flatten)]
        launch: Launch,
    },
    PrepareMachine {
        #[serde(flatten)]
        machine: Target,
        #[serde(flatten)]
        launch: Launch,
    },
    StartMachine(Target),
    ShutDownMachine(Target),
    StopMachine(Target),
    RebootMachine(Target),
    DeleteMachine(Target),
    /// A verb that no plugin knows. Only the conformance tests send it.
    NoSuchVerb,
}

impl Verb {
    /// Returns its name in the protocol.
    pub fn name(&self) -> String {
        let json = serde_json::to_value(self).unwrap_or_default();
        json["verb"].as_str().unwrap_or_default().to_owned()
    }
}

/// An existing object.
#[derive(Debug, Clone, Serialize)]
pub struct Target {
    pub id: String,
    pub name: String,
}

impl Target {
    /// Returns the target for a volume, which has no name besides its ID.
    pub fn volume(id: &str) -> Self {
        Self {
            id: id.to_owned(),
            name: id.to_owned(),
        }
    }
}

/// The configuration of a machine.
#[derive(Debug, Clone, Serialize)]
pub struct Launch {
    pub fields: Value,
    pub host_name: String,
    pub network: Resource,
    pub ip: IpAddr,
    pub volume: Option<Volume>,
    pub user_data: String,
}

/// A failure that a plugin reports.
#[derive(Debug, Clone, Deserialize)]
pub struct Refusal {
    pub kind: ErrorKind,
    pub message: String,
}

/// Kind of a [`Refusal`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorKind {
    NotFound,
    Conflict,
    Retry,
    Throttled,
    Capacity,
    Quota,
    Fatal,
    Unsupported,
    /// The request may have taken effect.
    Unknown,
}

/// The result of `list`. No key has a default, so that a missing part is never an empty one.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Listing {
    pub complete: bool,
    pub machines: Vec<Machine>,
    pub volumes: Vec<Volume>,
    pub resources: Vec<Resource>,
}

/// A listed machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    pub id: String,
    pub name: String,
    pub labels: Labels,
    pub state: State,
    pub has_run: bool,
    pub ips: Vec<IpAddr>,
    pub volumes: Vec<String>,
    /// Command that runs one more argument, a line of shell, on the machine.
    pub exec: Option<Vec<String>>,
    /// The same on a terminal.
    pub terminal: Option<Vec<String>>,
}

/// State of a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Starting,
    Running,
    Stopping,
    Stopped,
    Unknown,
}

/// A listed volume.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Volume {
    pub id: String,
    pub labels: Labels,
    pub bytes: Option<u64>,
    /// Serial number of its disk in a machine. None if the platform mounts it.
    pub serial: Option<String>,
}

/// A listed resource or claim.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Resource {
    pub id: String,
    pub name: String,
    pub labels: Labels,
    pub subnet: Option<Ipv4Net>,
}

impl Resource {
    pub fn target(&self) -> Target {
        Target {
            id: self.id.clone(),
            name: self.name.clone(),
        }
    }
}
