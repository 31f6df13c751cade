//! Reasons why an operator's change is refused.

use itertools::Itertools;
use kit_model::{Address, IpNet, RevisionId};

/// Reason why a change was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeRefused {
    /// The cluster changed since the plan was made.
    #[error(
        "this was planned against revision {planned}, but revision {committed} is committed now"
    )]
    BaseMoved {
        /// Revision of the plan.
        planned: RevisionId,
        /// Committed revision.
        committed: RevisionId,
    },
    /// This revision is already committed.
    #[error("this revision is already committed")]
    NothingChanged,
    /// The cluster is being destroyed.
    #[error("the cluster is being destroyed; nothing can be committed")]
    Destroying,
    /// The new revision has another cluster name, provider or group of managers.
    #[error("{what} is \"{committed}\" in the committed revision and \"{new}\" in this one")]
    OtherCluster {
        /// The difference, such as "the cluster's name".
        what: String,
        /// Committed value.
        committed: String,
        /// New value.
        new: String,
    },
    /// A member would get another IP address or volume.
    #[error(
        "{member}: this change of {what} is not possible, because a member keeps its IP address and volume for life"
    )]
    Pairing {
        member: Address,
        /// The change, such as "the IP address from 10.0.0.1 to 10.0.0.2".
        what: String,
    },
    /// The hosts of most managers would get another IP address.
    #[error(
        "{changed} of {managers} managers would get another IP address, so no quorum would be left to let them join again"
    )]
    QuorumReaddressed { changed: usize, managers: usize },
    /// A new member would get the IP address of another one.
    #[error("{member} cannot get {ip}: it belongs to {owner} in the committed revision")]
    IpCrossed {
        member: Address,
        /// Owner of the address.
        owner: Address,
        /// The address.
        ip: std::net::IpAddr,
    },
    /// The address pool of the overlay networks would change.
    #[error(
        "overlay_pool would change from {formed} to {new}; Docker fixes it when the Swarm is formed: \
         write `overlay_pool = {formed}` in the group that leads"
    )]
    OverlayPool {
        /// Pool of the Swarm.
        formed: IpNet,
        /// New pool.
        new: IpNet,
    },
    /// A declared resource would change in a way that the provider does not support.
    #[error("{field} of {address} would change, but it is fixed while the resource exists")]
    Resource {
        address: Address,
        /// The changed field.
        field: String,
    },
    /// An ensemble would get or lose members, and has no script for that.
    #[error(
        "the members of {group} would change, but its ensemble has no script `{script}` that tells the other members; without it, \
         the ensemble could lose its data"
    )]
    EnsembleSize {
        group: String,
        /// The missing script.
        script: &'static str,
    },
    /// A group would get another role.
    #[error(
        "the role of {group} would change, but its machines were set up for the committed role"
    )]
    GroupRole { group: String },
    /// Machines would move to a network in which they cannot reach the running ones.
    #[error(
        "{address} would be in {new}, but the cluster runs in {committed}: new machines could not reach the running ones"
    )]
    Network {
        /// The group or member.
        address: String,
        /// Network of the running machines, such as "the network net".
        committed: String,
        /// Network in the new revision.
        new: String,
    },
    /// A `moved` declaration was removed, or added for something that has not moved.
    #[error("{}", describe_other_origin(.address, .committed, .new))]
    OtherFirstAddress {
        /// Current address in both revisions.
        address: String,
        /// First address in the committed revision.
        committed: String,
        /// First address in the new one.
        new: String,
    },
    /// A `moved` declaration connects two kinds of things, such as a group and a resource.
    #[error("{from} is a {former_kind} and cannot move to {to}, which is a {kind}")]
    MovedKind {
        from: String,
        former_kind: &'static str,
        to: String,
        kind: &'static str,
    },
    /// The member or slot does not exist.
    #[error("the committed revision has no member or slot {address}")]
    NoSuchAddress {
        /// Given address.
        address: Address,
    },
    /// A member cannot be paused, drained or replaced, or a group or member cannot be rebooted.
    #[error("{address} cannot be {verb}: {why}")]
    NotPossible {
        address: Address,
        /// "paused", "drained", "replaced" or "rebooted".
        verb: &'static str,
        why: String,
    },
    /// The history does not have the revision.
    #[error("no revision {revision} in the history; it has {}", describe_history(.history))]
    NoSuchRevision {
        /// Given ID.
        revision: String,
        /// Revisions of the history, the newest first.
        history: Vec<RevisionId>,
    },
    /// Several revisions begin with the given ID.
    #[error("several revisions begin with {revision}")]
    AmbiguousRevision {
        /// Given ID.
        revision: String,
    },
}

fn describe_other_origin(address: &str, committed: &str, new: &str) -> String {
    match committed == address {
        true => format!("the file has `moved {new} -> {address}`, but {address} has never moved"),
        false => format!("the cluster has `moved {committed} -> {address}`, but the file does not"),
    }
}

fn describe_history(history: &[RevisionId]) -> String {
    if history.is_empty() {
        return "none before the current one".to_owned();
    }
    history.iter().join(", ")
}
