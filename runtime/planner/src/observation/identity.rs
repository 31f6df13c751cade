//! Identity of Swarm nodes, from evidence that a node cannot forge: a manager's record, or the
//! machine at its IP address.

use std::cell::OnceCell;
use std::net::IpAddr;

use kit_model::{
    Address, Claim, ClusterState, Generation, Inventory, Leadership, MEMBER_LABEL, Machine, Node,
    NodeState, Observation, SwarmView,
};
use rustc_hash::FxHashMap;

use crate::observation::ensembles::ensemble_reports;
use crate::observation::members::is_unreachable;
use crate::observation::quorum::updated_manager;

/// Returns `swarm` with the proven member or slot and generation of each node.
///
/// A node belongs to the member that a manager recorded for it, at any address. Without a record,
/// it belongs to the member of the machine that `inventory` lists at the source address of its
/// connection. The claim of its engine can only say that the node is from an earlier machine, or
/// name its member after its machine is gone.
#[must_use]
pub fn identify_nodes(swarm: &SwarmView, inventory: &Inventory) -> SwarmView {
    let machines = LiveMachines::from_inventory(inventory);
    let mut swarm = swarm.clone();
    for node in &mut swarm.nodes {
        (node.address, node.generation) = match node.labels.get(MEMBER_LABEL) {
            Some(member) => match &node.claim {
                Some(claim) if claim.address.as_str() == member => {
                    (Some(claim.address.clone()), Some(claim.generation))
                }
                // Its engine has lost Kit's labels, for example because a person wrote
                // `daemon.json` again.
                _ => {
                    let member = Address::new(member);
                    let generation = machines.generation_of_recorded(node, &member);
                    (Some(member), generation)
                }
            },
            None => machines
                .identity_of(node)
                .map(|claim| (claim.address, claim.generation))
                .unzip(),
        };
    }
    swarm
}

/// Returns the nodes and ensembles of an observation on the manager `me`, as in [`identify_nodes`].
/// If it leads, it knows that the leader's node is its own, even without a record and without
/// engine labels.
#[must_use]
pub fn identify_observed(
    seen: &Observation,
    swarm: &SwarmView,
    inventory: &Inventory,
    me: &Address,
) -> SwarmView {
    let mut swarm = SwarmView {
        ensembles: ensemble_reports(&seen.boot_reports),
        ..identify_nodes(swarm, inventory)
    };
    let is_anonymous_leader = |node: &&mut Node| {
        node.address.is_none() && node.manager.is_some_and(|status| status.leader)
    };
    if seen.leadership == Leadership::Leader
        && let Some(node) = swarm.nodes.iter_mut().find(is_anonymous_leader)
        && let Some(machine) = inventory.running_machine_of(me)
    {
        (node.address, node.generation) = (Some(me.clone()), Some(machine.ownership.generation));
    }
    if let Ok(Some(state)) = &seen.cluster_state {
        mark_stopped_manager(&mut swarm, &state.value);
    }
    swarm
}

/// Marks a former leader that has stopped its Docker for its update as down, once it is
/// unreachable. The Swarm reports it as unknown for half a minute.
fn mark_stopped_manager(swarm: &mut SwarmView, state: &ClusterState) {
    let Some((manager, update)) =
        updated_manager(state).and_then(|it| Some((it, state.intent(it)?)))
    else {
        return;
    };
    let has_stopped = |node: &&mut Node| {
        node.address.as_ref() == Some(manager)
            && node.generation < Some(update.generation)
            && node.state == NodeState::Unknown
            && is_unreachable(node)
    };
    for node in swarm.nodes.iter_mut().filter(has_stopped) {
        (node.state, node.running_tasks) = (NodeState::Down, 0);
    }
}

/// Machines that are not terminated.
struct LiveMachines<'a> {
    inventory: &'a Inventory,
    by_identity: FxHashMap<(&'a Address, Generation), &'a Machine>,
    /// Most nodes are where they claim to be, and need neither of these.
    by_ip: OnceCell<FxHashMap<IpAddr, &'a Machine>>,
    newest: OnceCell<FxHashMap<&'a Address, &'a Machine>>,
}

impl<'a> LiveMachines<'a> {
    fn from_inventory(inventory: &'a Inventory) -> Self {
        let mut by_identity = FxHashMap::default();
        by_identity.reserve(inventory.machines.len());
        for machine in inventory.live_machines() {
            let tags = &machine.ownership;
            by_identity.insert((&tags.address, tags.generation), machine);
        }
        Self {
            inventory,
            by_identity,
            by_ip: OnceCell::new(),
            newest: OnceCell::new(),
        }
    }

    fn at(&self, ip: IpAddr) -> Option<&'a Machine> {
        let by_ip = self.by_ip.get_or_init(|| {
            let live = self.inventory.live_machines();
            live.filter_map(|it| Some((it.ip?, it))).collect()
        });
        by_ip.get(&ip).copied()
    }

    fn newest_of(&self, address: &Address) -> Option<&'a Machine> {
        let newest = self.newest.get_or_init(|| {
            let mut live = Vec::from_iter(self.inventory.live_machines());
            live.sort_by_key(|it| it.ownership.generation);
            live.into_iter()
                .map(|it| (&it.ownership.address, it))
                .collect()
        });
        newest.get(address).copied()
    }

    /// Returns the generation of the machine that runs, or ran, as the recorded node of `member`.
    fn generation_of_recorded(&self, node: &Node, member: &Address) -> Option<Generation> {
        let at_its_ip = node
            .ip
            .and_then(|ip| self.at(ip))
            .filter(|machine| machine.ownership.address == *member);
        // The newest machine of a slot may be the successor of this node's.
        let is_slot = member.slot().is_some() && node.ip.is_some();
        let machine = at_its_ip.or_else(|| {
            self.newest_of(member)
                .filter(|machine| !is_slot || machine.ip.is_none())
        })?;
        let runs_there = node.is_ready() || node.ip.is_none() || node.ip == machine.ip;
        runs_there.then_some(machine.ownership.generation)
    }

    /// Returns the member and generation of a node without a record.
    fn identity_of(&self, node: &Node) -> Option<Claim> {
        let claim = node.claim.as_ref();
        // The leader and nodes that never connected have no source address.
        let Some(ip) = node.ip else {
            return claim.cloned();
        };
        let claimed =
            claim.and_then(|claim| self.by_identity.get(&(&claim.address, claim.generation)));
        if claimed.is_some_and(|machine| machine.ip.is_none_or(|own| own == ip)) {
            return claim.cloned();
        }
        if claim.is_some() && claimed.is_none() && !node.is_ready() {
            // Its machine is terminated, and another one may have its IP address.
            return claim.cloned();
        }
        let Some(Machine { ownership, .. }) = self.at(ip) else {
            // A node stays ready for some seconds after its machine is gone. It must not speak for
            // a member that has a machine.
            return claim
                .filter(|claim| !node.is_ready() || self.newest_of(&claim.address).is_none())
                .cloned();
        };
        // A slot's machine can be created again with the same generation, at another IP address.
        let has_moved =
            |claim: &Claim| node.state == NodeState::Down && claim.address.slot().is_some();
        let generation = match claim {
            // The node had this IP address before, or it lies and harms only itself.
            Some(claim) if claimed.is_none() || has_moved(claim) => {
                claim.generation.min(ownership.generation)
            }
            _ => ownership.generation,
        };
        Some(Claim {
            address: ownership.address.clone(),
            generation,
        })
    }
}

#[cfg(test)]
mod tests {
    use kit_model::{
        Availability, MachineState, ManagerStatus, NodeRole, OwnershipTags, Reachability, Token,
    };

    use super::*;

    const M2: [u8; 4] = [10, 0, 0, 12];
    const W1: [u8; 4] = [10, 0, 0, 21];

    fn machine(address: &str, generation: u64, ip: [u8; 4], state: MachineState) -> Machine {
        let (uid, address, generation) =
            ("u".into(), Address::from(address), Generation(generation));
        let token = Token::of_generation(&uid, &address, generation);
        let ownership = OwnershipTags {
            uid,
            address,
            generation,
            content: "c".into(),
            token,
        };
        Machine {
            id: format!("i-{}", ownership.generation).as_str().into(),
            ownership,
            state,
            ip: Some(ip.into()),
        }
    }

    /// A cluster with the manager `managers.m2` (generation 2) and the worker `workers.1`
    /// (generation 5).
    fn inventory() -> Inventory {
        let machines = vec![
            machine("managers.m2", 2, M2, MachineState::Running),
            machine("workers.1", 5, W1, MachineState::Running),
        ];
        Inventory {
            machines,
            ..Inventory::default()
        }
    }

    fn node(claim: Option<(&str, u64)>, ip: Option<[u8; 4]>, state: NodeState) -> Node {
        Node {
            id: "n".into(),
            claim: claim.map(|(address, generation)| Claim {
                address: address.into(),
                generation: Generation(generation),
            }),
            address: None,
            generation: None,
            ip: ip.map(IpAddr::from),
            role: NodeRole::Worker,
            availability: Availability::Active,
            state,
            manager: None,
            host_name: None,
            engine_version: None,
            resources: kit_model::Resources::NONE,
            running_tasks: 0,
            changed_at: None,
            labels: std::sync::Arc::default(),
            version: 1,
        }
    }

    fn identity(node: Node) -> Option<(String, Option<u64>)> {
        let swarm = identify_nodes(
            &SwarmView {
                nodes: vec![node],
                ..SwarmView::default()
            },
            &inventory(),
        );
        let node = &swarm.nodes[0];
        Some((
            node.address.as_ref()?.to_string(),
            node.generation.map(|generation| generation.0),
        ))
    }

    #[test]
    fn only_the_unreachable_manager_of_an_update_is_down_early() {
        let state_of = |kind: &str, generation, reachability| {
            let mut state = ClusterState::first("u".into(), "sha256:1".into());
            let operation = serde_json::json!({
                "kind": kind, "phase": "drain", "generation": 3, "revision": "sha256:1", "begun_wall_ms": 0,
            });
            let operation = serde_json::from_value(operation).unwrap();
            state.operations.insert("managers.m2".into(), operation);
            state.voters.turn = Some("managers.m2".into());
            let mut swarm = SwarmView::default();
            swarm.nodes.push(Node {
                address: Some("managers.m2".into()),
                generation: Some(Generation(generation)),
                role: NodeRole::Manager,
                manager: Some(ManagerStatus {
                    leader: false,
                    reachability,
                }),
                ..node(None, Some(M2), NodeState::Unknown)
            });
            mark_stopped_manager(&mut swarm, &state);
            swarm.nodes[0].state
        };
        assert_eq!(
            state_of("roll", 2, Reachability::Unreachable),
            NodeState::Down
        );
        assert_eq!(
            state_of("roll", 2, Reachability::Reachable),
            NodeState::Unknown
        );
        assert_eq!(
            state_of("roll", 3, Reachability::Unreachable),
            NodeState::Unknown
        );
        assert_eq!(
            state_of("repair", 2, Reachability::Unreachable),
            NodeState::Unknown
        );
    }

    fn is(address: &str, generation: u64) -> Option<(String, Option<u64>)> {
        Some((address.to_owned(), Some(generation)))
    }

    #[test]
    fn node_belongs_to_the_machine_at_its_ip() {
        let honest = node(Some(("workers.1", 5)), Some(W1), NodeState::Ready);
        assert_eq!(identity(honest), is("workers.1", 5));
        let without_labels = node(None, Some(W1), NodeState::Ready);
        assert_eq!(identity(without_labels), is("workers.1", 5));
        let elsewhere = node(
            Some(("workers.1", 5)),
            Some([192, 0, 2, 1]),
            NodeState::Ready,
        );
        assert_eq!(identity(elsewhere), None);
    }

    #[test]
    fn worker_cannot_claim_to_be_a_manager() {
        let liar = node(Some(("managers.m2", 2)), Some(W1), NodeState::Ready);
        assert_eq!(identity(liar), is("workers.1", 5));
        let rebooting = node(Some(("managers.m2", 2)), Some(W1), NodeState::Down);
        assert_eq!(identity(rebooting), is("workers.1", 5));
    }

    #[test]
    fn dead_node_of_a_slot_is_not_that_of_a_later_machine_at_its_ip() {
        let machines = vec![
            machine("managers.m2", 7, M2, MachineState::Pending),
            machine("workers.1", 5, W1, MachineState::Running),
        ];
        let inventory = Inventory {
            machines,
            ..Inventory::default()
        };
        let nodes = vec![node(Some(("workers.1", 5)), Some(M2), NodeState::Down)];
        let swarm = identify_nodes(
            &SwarmView {
                nodes,
                ..SwarmView::default()
            },
            &inventory,
        );
        assert_eq!(swarm.nodes[0].generation, Some(Generation(5)));
    }

    #[test]
    fn worker_cannot_invent_a_member_or_a_generation() {
        assert_eq!(
            identity(node(Some(("ghost.x", 99)), Some(W1), NodeState::Ready)),
            is("workers.1", 5)
        );
        assert_eq!(
            identity(node(Some(("workers.1", 99)), Some(W1), NodeState::Ready)),
            is("workers.1", 5)
        );
        assert_eq!(
            identity(node(Some(("managers.m2", 1)), Some(W1), NodeState::Ready)),
            is("workers.1", 1)
        );
        assert_eq!(
            identity(node(
                Some(("managers.m2", 1)),
                Some([192, 0, 2, 1]),
                NodeState::Ready
            )),
            None
        );
    }

    #[test]
    fn recorded_node_needs_no_engine_labels() {
        let recorded = |member: &str, ip, state| {
            let mut node = node(None, ip, state);
            std::sync::Arc::make_mut(&mut node.labels)
                .insert(MEMBER_LABEL.to_owned(), member.to_owned());
            identity(node)
        };
        let leader = recorded("managers.m2", None, NodeState::Ready);
        assert_eq!(leader, is("managers.m2", 2));
        let without_machine = recorded("db.s1", Some([10, 0, 0, 31]), NodeState::Down);
        assert_eq!(without_machine, Some(("db.s1".to_owned(), None)));
    }

    #[test]
    fn node_of_terminated_machine_keeps_its_identity() {
        // The worker of generation 5 has the IP address of the former one.
        let former = node(Some(("workers.1", 4)), Some(W1), NodeState::Down);
        assert_eq!(identity(former), is("workers.1", 4));
    }

    #[test]
    fn recorded_node_belongs_to_its_member() {
        let recorded = |mut node: Node| {
            std::sync::Arc::make_mut(&mut node.labels)
                .insert(MEMBER_LABEL.to_owned(), "managers.m2".to_owned());
            node
        };
        let unlabelled = recorded(node(None, Some(M2), NodeState::Ready));
        assert_eq!(identity(unlabelled), is("managers.m2", 2));
        let liar = recorded(node(Some(("workers.1", 5)), Some(M2), NodeState::Ready));
        assert_eq!(identity(liar), is("managers.m2", 2));
        let former_leader = recorded(node(Some(("managers.m2", 1)), None, NodeState::Down));
        assert_eq!(identity(former_leader), is("managers.m2", 1));
    }

    #[test]
    fn leader_is_identified_by_its_claim() {
        let mut leader = node(Some(("managers.m2", 2)), None, NodeState::Ready);
        leader.manager = Some(ManagerStatus {
            leader: true,
            reachability: Reachability::Reachable,
        });
        assert_eq!(identity(leader), is("managers.m2", 2));
    }
}
