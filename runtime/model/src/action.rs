//! Requests to the provider and the Swarm, and their results.
//!
//! Every request is harmless if it arrives late: creations have a token and an exclusive name, IP
//! address or volume, and everything that removes or detaches something names exact IDs. No request
//! deletes or formats a volume: a machine formats its own new disk at boot.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use kit_graph::{Instance, Properties};
use serde::{Deserialize, Serialize};

use crate::{
    Address, Availability, BootDocument, BootInstant, ContentHash, Epoch, Generation, MachineId,
    NodeId, NodeRole, Pin, ResourceId, SnapshotId, Timestamp, Token, VolumeId,
};

/// Request to the provider or the Swarm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    /// Creates a declared resource, or changes it to this configuration.
    CreateResource {
        /// Address of the resource.
        address: Address,
        /// Type and fields.
        instance: Arc<Instance>,
        /// Hash of both.
        content: ContentHash,
        /// True if it exists with another configuration.
        changes: bool,
        /// Idempotency token.
        token: Token,
    },
    /// Creates a volume for a member.
    CreateVolume {
        address: Address,
        /// Generation. It is above 0 only if an operator approved the loss of the former volume.
        generation: Generation,
        /// Fields of the volume.
        properties: Arc<Properties>,
        /// Machine of the member. Some providers create a volume at the location of its machine.
        machine: Arc<Instance>,
        /// Fixed IP address of the member.
        ip: Option<IpAddr>,
        /// The snapshot with its first content. Without one, it is blank.
        #[serde(skip_serializing_if = "Option::is_none")]
        snapshot: Option<SnapshotId>,
        /// Idempotency token.
        token: Token,
    },
    /// Takes a snapshot of a volume in use, and deletes its oldest ones.
    TakeSnapshot {
        volume: VolumeId,
        /// With a later snapshot, none is taken, so that the
        /// request may be repeated.
        #[serde(rename = "since_wall_ms")]
        since: Timestamp,
        /// Number of complete snapshots that the volume keeps.
        keep: u32,
    },
    CreateMachine(Arc<MachineRequest>),
    /// Creates an [`crate::UnfinishedMachine`] while its member still has another machine.
    /// [`Self::CreateMachine`] finishes it. Only for [`crate::Inventory::creates_in_steps`].
    ReserveMachine(Arc<MachineRequest>),
    /// Starts a stopped machine.
    StartMachine {
        machine: MachineId,
    },
    /// Reboots a running machine with a node that is down. A provider may stop it instead; it is
    /// then started on another host.
    RebootMachine {
        machine: MachineId,
    },
    /// Terminates a machine that the cluster state lists as pending termination.
    TerminateMachine {
        machine: MachineId,
    },
    /// Deletes an [`crate::UnfinishedMachine`]. It has no effect on a machine that has run.
    DiscardMachine {
        machine: MachineId,
    },
    /// Attaches a member's volume to its machine.
    AttachVolume {
        volume: VolumeId,
        machine: MachineId,
    },
    /// Detaches a volume from a terminated machine.
    ForceDetach {
        volume: VolumeId,
        /// The terminated machine.
        machine: MachineId,
    },
    /// Sets the write-once tag of a volume with the state of a formed Swarm.
    MarkFormed {
        volume: VolumeId,
    },
    /// Changes the size, type or speed of a volume in use. Only operators send it.
    ChangeVolume {
        volume: VolumeId,
        /// New fields of the volume.
        properties: Arc<Properties>,
    },
    /// Removes a volume from its member, after an operator approved its loss. The volume keeps its
    /// data and gets a tag.
    RetireVolume {
        volume: VolumeId,
    },
    /// Gives a retired volume back to its member, which has no other one, after an operator ordered
    /// that.
    ReturnVolume {
        volume: VolumeId,
    },
    /// Changes machines in place. Only operators send it.
    ChangeMachines {
        machines: Vec<MachineId>,
        change: Arc<MachineChange>,
    },
    /// Adds running machines to a load balancer.
    RegisterTargets {
        load_balancer: ResourceId,
        machines: Vec<MachineId>,
    },
    /// Removes machines from a load balancer. If it arrives late, the next plan registers those
    /// that stayed.
    DeregisterTargets {
        load_balancer: ResourceId,
        machines: Vec<MachineId>,
    },
    /// Sets the availability of a node.
    SetAvailability {
        node: NodeId,
        /// Expected version of the node.
        version: u64,
        availability: Availability,
    },
    /// Sets the role of a node. A demotion removes its vote.
    SetRole {
        node: NodeId,
        /// Expected version of the node.
        version: u64,
        role: NodeRole,
    },
    /// Sets the labels of a node.
    SetLabels {
        node: NodeId,
        /// Expected version of the node.
        version: u64,
        /// All labels of the node.
        labels: BTreeMap<String, String>,
    },
    /// Removes a node from the Swarm. It has no vote, and its machine no longer exists.
    RemoveNode {
        node: NodeId,
        /// True if the Swarm may still report it as ready. Docker otherwise refuses that.
        force: bool,
    },
    /// Gives a service of the Swarm temporary settings for its placement, or takes them back.
    ChangeService {
        /// Name of the service.
        service: String,
        /// Expected version of the service, so that a change by its owner wins.
        version: u64,
        change: ServiceChange,
    },
}

/// New settings of running machines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineChange {
    /// Type and fields in the new revision.
    pub machine: Arc<Instance>,
    /// Labels that only the committed revision has. Those of other programs stay.
    pub removed_labels: BTreeSet<String>,
    /// Today's form of the hash, for machines whose tag has a former one. That includes the changed fields.
    pub content: Option<ContentHash>,
}

/// Returns the fields `labels` and `tags` of a machine.
#[must_use]
pub fn labels_of(machine: &Instance) -> BTreeMap<String, String> {
    let maps = ["labels", "tags"]
        .into_iter()
        .filter_map(|field| machine.properties.get(field)?.as_map());
    maps.flatten()
        .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
        .collect()
}

/// Change of a service. A label of the service records its own settings until they are restored,
/// and `docker stack deploy` replaces both.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ServiceChange {
    /// Replaces its tasks on this node. Each one stops when its successor on another node is
    /// healthy. The node must be paused: Docker stops the task at once when an active node changes.
    LeaveNode(NodeId),
    /// Excludes these nodes instead of those that it leaves, so that Docker keeps the former tasks
    /// and stops their successors.
    TurnBack(BTreeSet<NodeId>),
    /// Keeps its tasks on their nodes. No task restarts.
    Pin(Pin),
    /// Restores its own settings. No task restarts.
    Restore,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineRequest {
    /// Member or slot.
    pub address: Address,
    pub generation: Generation,
    /// Idempotency token.
    pub token: Token,
    /// Type and fields. References are `$ref` objects.
    pub machine: Arc<Instance>,
    /// Hash of type and fields.
    pub content: ContentHash,
    /// Fixed private IP address. Without one, the machine gets any address that is not in
    /// `reserved_ips`.
    pub ip: Option<IpAddr>,
    /// IP addresses of members, which no other machine may get. They are not part of the hash.
    #[serde(rename = "pinned", default, skip_serializing_if = "BTreeSet::is_empty")]
    pub reserved_ips: Arc<BTreeSet<IpAddr>>,
    pub boot: BootDocument,
    /// Hash of the request, as recorded in the cluster state.
    #[serde(rename = "request")]
    pub hash: ContentHash,
}

impl MachineRequest {
    /// Returns the hash of a request. Every controller renders the same one.
    #[must_use]
    pub fn hash_of(
        address: &Address,
        generation: Generation,
        content: &ContentHash,
        ip: Option<IpAddr>,
        boot: &BootDocument,
    ) -> ContentHash {
        let boot = serde_json::to_vec(boot).unwrap_or_default();
        let ip = ip.map(|ip| ip.to_string()).unwrap_or_default();
        ContentHash::of(&[
            address.as_bytes(),
            &generation.0.to_be_bytes(),
            content.as_bytes(),
            ip.as_bytes(),
            &boot,
        ])
    }
}

/// Number of a request, unique for one reconciler.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// Permission of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Authority {
    /// The lease of this epoch, which recorded its operation.
    Lease(Epoch),
    /// Quorum recovery: nothing can be committed, and IP address and volume are the lock.
    Recovery,
    /// An operator: before the cluster is formed, in a recovery, and in a destruction.
    Operator,
}

/// Lease of the process that acts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// Epoch of the write that opened it.
    pub epoch: Epoch,
    /// Expiry.
    pub not_after: BootInstant,
}

/// Request with its permission. It is sent once; the next plan decides about a repetition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Call {
    pub id: CallId,
    /// Member, slot or resource.
    pub address: Address,
    /// Permission.
    pub authority: Authority,
    /// Time until which it may be sent.
    pub not_after: BootInstant,
    /// The request.
    pub action: Action,
}

/// Result of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// Accepted. Its effect may become visible later.
    Done,
    /// A termination has begun with a shutdown. It must be repeated once the machine is no longer
    /// listed as shutting down.
    Begun(String),
    /// Not sent, because the lease guard refused it. Of a call with several requests, earlier ones
    /// may have left something that its repetition finishes.
    NotSent(String),
    /// Refused by the provider. It has no effect.
    Refused(CallError),
    /// No answer. It may have taken effect, or may do so later.
    Unknown(String),
}

/// Error of a refused request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{code}: {message}")]
pub struct CallError {
    pub class: ErrorClass,
    /// Provider's error code.
    pub code: String,
    /// Provider's message.
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ErrorClass {
    /// Rate limit. Retried later, and not a failure.
    Throttled,
    /// The provider has no capacity, as for a type that is sold out. Retried later, and not a failure.
    Capacity,
    /// The account, the subnet or the host is full, and the removal of a machine makes room. Retried
    /// later, and not a failure.
    Quota,
    /// Another change must finish first. Retried after the next observation, and not a failure.
    NotYet,
    /// The IP address or name is in use.
    Conflict,
    /// The request can never succeed.
    Fatal,
}

impl Action {
    /// Name for logs and messages.
    #[must_use]
    pub const fn verb(&self) -> &'static str {
        match self {
            Self::CreateResource { changes: true, .. } => "change resource",
            Self::CreateResource { .. } => "create resource",
            Self::CreateVolume { .. } => "create volume",
            Self::TakeSnapshot { .. } => "take snapshot",
            Self::CreateMachine(_) => "create machine",
            Self::ReserveMachine(_) => "reserve machine",
            Self::StartMachine { .. } => "start machine",
            Self::RebootMachine { .. } => "reboot machine",
            Self::TerminateMachine { .. } => "terminate machine",
            Self::DiscardMachine { .. } => "discard machine",
            Self::AttachVolume { .. } => "attach volume",
            Self::ForceDetach { .. } => "force-detach volume",
            Self::MarkFormed { .. } => "mark volume formed",
            Self::ChangeVolume { .. } => "change volume",
            Self::RetireVolume { .. } => "retire volume",
            Self::ReturnVolume { .. } => "return volume",
            Self::ChangeMachines { .. } => "change machines",
            Self::RegisterTargets { .. } => "register targets",
            Self::DeregisterTargets { .. } => "deregister targets",
            Self::SetAvailability { .. } => "set availability",
            Self::SetRole { .. } => "set role",
            Self::SetLabels { .. } => "set labels",
            Self::RemoveNode { .. } => "remove node",
            Self::ChangeService { change, .. } => match change {
                ServiceChange::LeaveNode(_) => "move tasks",
                ServiceChange::TurnBack(_) => "keep former tasks",
                ServiceChange::Pin(_) => "pin service",
                ServiceChange::Restore => "restore service",
            },
        }
    }

    /// True if the Swarm executes it, not the provider.
    #[must_use]
    pub const fn is_for_swarm(&self) -> bool {
        matches!(
            self,
            Self::SetAvailability { .. }
                | Self::SetRole { .. }
                | Self::SetLabels { .. }
                | Self::RemoveNode { .. }
                | Self::ChangeService { .. }
        )
    }
}
