//! Which new machine may join the Swarm: join tickets, and the rotation of the Swarm's own join
//! tokens.

use std::collections::BTreeSet;
use std::net::IpAddr;

use derive_more::Display;
use kit_model::{
    Address, Approval, ClusterState, ClusterUid, Generation, Inventory, Machine, NodeRole,
    NonceHash, Now, OperationKind, Policy, Redemption, Role, Spec, SwarmView,
};

use crate::decisions::state_update::state_limit;

/// Maximum number of workers that join at the same time. Each needs about 110 bytes of the cluster
/// state, for seconds. Others retry.
pub const MAX_JOINING: usize = 20;

/// Request of a machine with its join ticket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinRequest {
    /// Cluster that the machine names.
    pub uid: ClusterUid,
    /// Member or slot that it names.
    pub address: Address,
    /// Generation that it names.
    pub generation: Generation,
    /// True if the ticket belongs to all three.
    pub has_valid_ticket: bool,
    /// Identifies the machine when it retries.
    pub nonce: NonceHash,
    /// Source address of the request.
    pub from: IpAddr,
    /// Purpose of the request.
    pub purpose: JoinPurpose,
}

/// Purpose of a [`JoinRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JoinPurpose {
    /// To join the Swarm as a new node.
    ToJoin,
    /// The secrets that its `setup` reads. A machine that returns as its former node needs them
    /// too.
    Secrets,
}

/// Accepted join ticket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TicketAccepted {
    /// Role of the new node.
    pub role: NodeRole,
    /// Cluster state to commit before the answer, unless it already has this redemption.
    pub journal: Option<Box<ClusterState>>,
}

/// Reason why a join ticket was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Display, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum TicketRejected {
    /// The ticket belongs to another cluster, machine or generation.
    #[display("its join ticket belongs to another machine")]
    WrongTicket,
    /// The request does not come from the machine's IP address.
    #[display("the request comes from another IP address")]
    OtherAddress,
    /// Another machine used the ticket.
    #[display("its join ticket was already used")]
    OtherNonce,
    /// The listing is incomplete.
    #[display("the provider returned an incomplete list")]
    PartialListing,
    /// The machine is not listed yet.
    #[display("the provider does not list its machine yet")]
    NoMachine,
    /// No volume has the tag of a formed cluster yet.
    #[display("the first manager has not finished initializing the Swarm")]
    NotFormed,
    /// Too many machines are joining.
    #[display("too many machines are joining the Swarm")]
    TooMany,
    /// Another manager is joining.
    #[display("another manager is joining the Swarm")]
    NotItsTurn,
    /// The cluster state is full.
    #[display("too many operations are running")]
    JournalFull,
    /// The cluster is paused or being destroyed.
    #[display("the cluster is paused or being destroyed")]
    Stopped,
    /// The machine does not run.
    #[display("it does not run")]
    NotRunning,
    /// No operation creates a machine of this generation.
    #[display("no operation expects this machine")]
    NotIntended,
    /// The ticket has expired.
    #[display("it was created too long ago for the `start_timeout` of its group")]
    TooLate,
    /// The Swarm already lists its node.
    #[display("its node is already in the Swarm")]
    Listed,
    /// Its volume has the state of a former node, which needs an approval.
    #[display("its volume has held the state of a node")]
    Formed,
    /// The member's volume is not attached to it.
    #[display("it does not hold its volume")]
    NoVolume,
}

impl TicketRejected {
    /// Stable code for logs.
    #[must_use]
    pub fn code(self) -> &'static str {
        self.into()
    }

    /// True if the machine only waits for its turn, as in each new cluster.
    #[must_use]
    pub const fn is_queued(self) -> bool {
        matches!(self, Self::NotFormed | Self::NotItsTurn | Self::TooMany)
    }

    /// True if the same request may succeed later.
    #[must_use]
    pub const fn passes(self) -> bool {
        !matches!(
            self,
            Self::WrongTicket | Self::OtherNonce | Self::TooLate | Self::Formed
        )
    }
}

/// Checks that `machine` may join as a new node: it runs, the Swarm has no node of it, and its
/// volume has no state.
fn may_join(
    state: &ClusterState,
    inventory: &Inventory,
    nodes: &SwarmView,
    machine: &Machine,
) -> Result<(), TicketRejected> {
    let (address, generation) = (&machine.ownership.address, machine.ownership.generation);
    if !machine.is_running() {
        return Err(TicketRejected::NotRunning);
    }
    if machine.ownership.uid != state.uid {
        return Err(TicketRejected::NotIntended);
    }
    // Nothing restores the quorum of a cluster that is not formed. Only the operator's machines
    // exist that early.
    if generation == Generation(0) && !inventory.volumes.iter().any(|volume| volume.formed) {
        return Err(TicketRejected::NotFormed);
    }
    // A second voter at one address would be a stale voter.
    let has_voter = nodes.nodes_of(address).any(|node| node.manager.is_some());
    if has_voter || has_joined(nodes, address, generation) {
        return Err(TicketRejected::Listed);
    }
    let Some(volume) = inventory.volume_of(address) else {
        return Ok(());
    };
    if volume.formed && !state.approvals.contains(&Approval::Rejoin(address.clone())) {
        return Err(TicketRejected::Formed);
    }
    match volume.holder() {
        Some(holder) if holder.attached && holder.machine == machine.id => Ok(()),
        _ => Err(TicketRejected::NoVolume),
    }
}

/// Checks a request against the cluster state alone, before machines and nodes are listed for it.
///
/// # Errors
/// The reason why it is rejected.
pub fn precheck(
    state: &ClusterState,
    request: &JoinRequest,
    policy: &Policy,
    now: Now,
) -> Result<(), TicketRejected> {
    // First, so that requests without a ticket learn nothing.
    if !request.has_valid_ticket || request.uid != state.uid {
        return Err(TicketRejected::WrongTicket);
    }
    if state.paused.is_some() || state.destroying {
        return Err(TicketRejected::Stopped);
    }
    let intent = state
        .intent(&request.address)
        .filter(|intent| {
            intent.generation == request.generation && intent.kind != OperationKind::Remove
        })
        .ok_or(TicketRejected::NotIntended)?;
    if now.wall > intent.begun_at + policy.ticket_lifetime {
        return Err(TicketRejected::TooLate);
    }
    match redemption(state, request) {
        Some(redeemed) if redeemed.nonce != request.nonce => Err(TicketRejected::OtherNonce),
        _ => Ok(()),
    }
}

/// Redeems a join ticket. `spec` is the revision from which the machine was created.
///
/// # Errors
/// The reason why it is rejected.
pub fn redeem(
    state: &ClusterState,
    spec: &Spec,
    inventory: &Inventory,
    nodes: &SwarmView,
    request: &JoinRequest,
    policy: &Policy,
    now: Now,
) -> Result<TicketAccepted, TicketRejected> {
    precheck(state, request, policy, now)?;
    if !inventory.complete {
        // A volume with the state of a former node may be missing.
        return Err(TicketRejected::PartialListing);
    }
    let address = &request.address;
    let machine = inventory
        .live_machines_of(address)
        .find(|machine| machine.ownership.generation == request.generation)
        .ok_or(TicketRejected::NoMachine)?;
    let known = [spec.ip_of(address), machine.ip];
    if !known.iter().flatten().all(|ip| *ip == request.from) || known == [None, None] {
        return Err(TicketRejected::OtherAddress);
    }
    let joins = request.purpose == JoinPurpose::ToJoin;
    if joins {
        may_join(state, inventory, nodes, machine)?;
        if spec.has_volume(address) && inventory.volume_of(address).is_none() {
            return Err(TicketRejected::NoVolume);
        }
    }
    let role = match spec.group_of(address).map(|group| group.role) {
        Some(Role::Manager) => NodeRole::Manager,
        Some(Role::Worker) => NodeRole::Worker,
        // It only gets the secrets of its `setup`.
        Some(Role::Stateful) if !joins => NodeRole::Worker,
        Some(Role::Plain | Role::Stateful) | None => {
            return Err(TicketRejected::NotIntended);
        }
    };
    let is_redeemed = redemption(state, request).is_some();
    let had_turn = redemption(state, request).is_some_and(|redeemed| redeemed.has_turn);
    let takes_turn = joins && role == NodeRole::Manager && !had_turn;
    // Managers boot together, and the voters change one at a time.
    let holds_turn = |(other, redeemed): (&Address, &Redemption)| {
        redeemed.has_turn
            && inventory.running_machine_of(other).is_some()
            && is_joining(state, nodes, other, redeemed, policy, now)
    };
    if takes_turn && state.redeemed.iter().any(holds_turn) {
        return Err(TicketRejected::NotItsTurn);
    }
    if is_redeemed && !takes_turn && (!joins || state.tokens_used.contains(&role)) {
        return Ok(TicketAccepted {
            role,
            journal: None,
        });
    }
    // `setup` runs before Docker. Afterwards the nonce is forgotten, and any process that can read
    // the user data could use the ticket again.
    if !joins && has_joined(nodes, address, request.generation) {
        return Err(TicketRejected::Listed);
    }
    let mut next = Box::new(state.clone());
    next.redeemed
        .retain(|address, redeemed| is_joining(state, nodes, address, redeemed, policy, now));
    if !is_redeemed && role == NodeRole::Worker && next.redeemed.len() >= MAX_JOINING {
        return Err(TicketRejected::TooMany);
    }
    let redemption = Redemption {
        generation: request.generation,
        role,
        nonce: request.nonce.clone(),
        has_turn: had_turn || takes_turn,
    };
    next.redeemed.insert(address.clone(), redemption);
    if joins {
        next.tokens_used.insert(role);
    }
    if next.size() > state_limit(spec, address) {
        return Err(TicketRejected::JournalFull);
    }
    Ok(TicketAccepted {
        role,
        journal: Some(next),
    })
}

/// Returns the roles with a Swarm join token that must be rotated: it was used, and no machine with
/// it is still joining.
#[must_use]
pub fn tokens_to_rotate(
    state: &ClusterState,
    nodes: &SwarmView,
    policy: &Policy,
    now: Now,
) -> BTreeSet<NodeRole> {
    let mut roles = state.tokens_used.clone();
    for (address, redeemed) in &state.redeemed {
        if is_joining(state, nodes, address, redeemed, policy, now) {
            roles.remove(&redeemed.role);
        }
    }
    roles
}

/// Returns the cluster state after the join tokens of `roles` were rotated.
#[must_use]
pub fn tokens_rotated(state: &ClusterState, roles: &BTreeSet<NodeRole>) -> Box<ClusterState> {
    let mut next = Box::new(state.clone());
    next.tokens_used.retain(|role| !roles.contains(role));
    next.redeemed
        .retain(|_, redeemed| !roles.contains(&redeemed.role));
    next
}

/// The earlier redemption of the same ticket.
fn redemption<'s>(state: &'s ClusterState, request: &JoinRequest) -> Option<&'s Redemption> {
    state
        .redeemed
        .get(&request.address)
        .filter(|redeemed| redeemed.generation == request.generation)
}

/// True if a machine redeemed its ticket, may still join, and the Swarm has no node of it.
fn is_joining(
    state: &ClusterState,
    nodes: &SwarmView,
    address: &Address,
    redeemed: &Redemption,
    policy: &Policy,
    now: Now,
) -> bool {
    let is_valid = state.intent(address).is_some_and(|intent| {
        intent.generation == redeemed.generation
            && now.wall <= intent.begun_at + policy.ticket_lifetime
    });
    is_valid && !has_joined(nodes, address, redeemed.generation)
}

/// True if the machine of this generation has a node. A node that is down and has no engine labels
/// may be from an earlier one.
fn has_joined(nodes: &SwarmView, address: &Address, generation: Generation) -> bool {
    nodes.nodes_of(address).any(|node| {
        node.generation == Some(generation) && (node.claims(address) || node.is_ready())
    })
}

#[cfg(test)]
mod tests {
    use kit_model::{
        Attachment, Availability, Generation, ManagerStatus, Node, NodeRole, NodeState, Operation,
        OwnershipTags, Reachability, Timestamp, Token, Volume, VolumeState,
    };

    use kit_model::MachineState;

    use super::*;

    struct World {
        state: ClusterState,
        inventory: Inventory,
        nodes: SwarmView,
        now: Now,
    }

    fn ownership() -> OwnershipTags {
        OwnershipTags {
            uid: "u".into(),
            address: "managers.m2".into(),
            generation: Generation(4),
            content: "c".into(),
            token: Token::of_volume(&"u".into(), &"managers.m2".into(), Generation(4)),
        }
    }

    fn world() -> World {
        let mut state = ClusterState::first("u".into(), "sha256:1".into());
        let operation = serde_json::json!({
            "kind": "create", "phase": "join",
            "generation": 4, "revision": "sha256:1", "begun_wall_ms": 1000,
        });
        state
            .operations
            .insert("managers.m2".into(), operation_of(operation));
        let machine = Machine {
            id: "i-1".into(),
            ownership: ownership(),
            state: MachineState::Running,
            ip: None,
        };
        let held = VolumeState::Held(Attachment {
            machine: "i-1".into(),
            attached: true,
        });
        let volume = Volume {
            id: "v".into(),
            ownership: ownership(),
            state: held,
            formed: false,
        };
        let inventory = Inventory {
            machines: vec![machine],
            volumes: vec![volume],
            ..Inventory::default()
        };
        World {
            state,
            inventory,
            nodes: SwarmView::default(),
            now: Now {
                wall: Timestamp::from_millis(2000),
                ..Now::default()
            },
        }
    }

    fn operation_of(value: serde_json::Value) -> Operation {
        serde_json::from_value(value).unwrap()
    }

    fn node(generation: u64, voter: bool) -> Node {
        Node {
            id: "n".into(),
            claim: Some(kit_model::Claim {
                address: "managers.m2".into(),
                generation: Generation(generation),
            }),
            address: Some("managers.m2".into()),
            generation: Some(Generation(generation)),
            ip: None,
            role: NodeRole::Manager,
            availability: Availability::Active,
            state: NodeState::Down,
            manager: voter.then_some(ManagerStatus {
                leader: false,
                reachability: Reachability::Unreachable,
            }),
            host_name: None,
            engine_version: None,
            resources: kit_model::Resources::NONE,
            running_tasks: 0,
            changed_at: None,
            labels: std::sync::Arc::default(),
            version: 1,
        }
    }

    #[test]
    fn machine_joins_only_with_a_matching_operation() {
        type Change = fn(&mut World);
        let table: [(Change, Result<(), TicketRejected>); 14] = [
            (|_| {}, Ok(())),
            (|it| it.inventory.volumes.clear(), Ok(())),
            (|it| it.nodes.nodes.push(node(3, false)), Ok(())),
            (
                |it| it.nodes.nodes.push(node(3, true)),
                Err(TicketRejected::Listed),
            ),
            (
                |it| it.nodes.nodes.push(node(4, false)),
                Err(TicketRejected::Listed),
            ),
            (
                |it| it.inventory.volumes[0].formed = true,
                Err(TicketRejected::Formed),
            ),
            (
                |it| it.inventory.volumes[0].state = VolumeState::Available,
                Err(TicketRejected::NoVolume),
            ),
            (
                |it| it.inventory.machines[0].state = MachineState::Stopped,
                Err(TicketRejected::NotRunning),
            ),
            (
                |it| it.inventory.machines[0].ownership.generation = Generation(3),
                Err(TicketRejected::NotIntended),
            ),
            (
                |it| it.inventory.machines[0].ownership.uid = "v".into(),
                Err(TicketRejected::NotIntended),
            ),
            (
                |it| it.state.operations.clear(),
                Err(TicketRejected::NotIntended),
            ),
            (
                |it| it.now.wall = Timestamp::from_millis(1001) + Policy::default().ticket_lifetime,
                Err(TicketRejected::TooLate),
            ),
            (
                |it| it.state.destroying = true,
                Err(TicketRejected::Stopped),
            ),
            (
                |it| it.state.paused = Some("maintenance".to_owned()),
                Err(TicketRejected::Stopped),
            ),
        ];
        for (number, (change, expected)) in table.into_iter().enumerate() {
            let mut it = world();
            change(&mut it);
            let machine = it.inventory.machines[0].clone();
            let request = JoinRequest {
                uid: it.state.uid.clone(),
                address: machine.ownership.address.clone(),
                generation: machine.ownership.generation,
                has_valid_ticket: true,
                nonce: kit_model::Nonce::new([1; 16]).hash(),
                from: [10, 0, 0, 2].into(),
                purpose: JoinPurpose::ToJoin,
            };
            let result = precheck(&it.state, &request, &Policy::default(), it.now)
                .and_then(|()| may_join(&it.state, &it.inventory, &it.nodes, &machine));
            assert_eq!(result, expected, "row {number}");
        }
    }
}
