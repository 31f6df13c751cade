//! Identity of Swarm nodes, from evidence that a node cannot forge: a manager's record, or the machine at its IP address.

use std::collections::BTreeMap;
use std::net::IpAddr;

use kit_model::{Address, Claim, Generation, Inventory, MEMBER_LABEL, Machine, Node, NodeState, SwarmView};

/// Returns `swarm` with the proven member or slot and generation of each node.
///
/// A node belongs to the member that a manager recorded for it, at any address. Without a record, it belongs to the machine that
/// `inventory` lists at the source address of its connection. The claim of its engine only distinguishes several machines at one IP
/// address, and identifies the former machine of a node that is down.
#[must_use]
pub fn identify_nodes(swarm: &SwarmView, inventory: &Inventory) -> SwarmView {
    let machines = LiveMachines::of(inventory);
    let identified = |node: &Node| {
        let proven = machines.identity_of(node);
        let recorded = node.labels.get(MEMBER_LABEL).map(|member| Address::from(member.as_str()));
        let (address, generation) = match (recorded, proven) {
            (Some(recorded), proven) => {
                let named = proven.or_else(|| node.claim.clone());
                let generation = named.filter(|named| named.address == recorded).map(|named| named.generation);
                (Some(recorded), generation)
            }
            (None, Some(proven)) => (Some(proven.address), Some(proven.generation)),
            (None, None) => (None, None),
        };
        Node { address, generation, ..node.clone() }
    };
    SwarmView { nodes: swarm.nodes.iter().map(identified).collect(), services: swarm.services.clone() }
}

/// Machines that are not terminated.
struct LiveMachines<'a> {
    by_ip: BTreeMap<IpAddr, &'a Machine>,
    by_identity: BTreeMap<(&'a Address, Generation), &'a Machine>,
}

impl<'a> LiveMachines<'a> {
    fn of(inventory: &'a Inventory) -> Self {
        let live = || inventory.machines.iter().filter(|machine| !machine.state.is_terminal());
        Self {
            by_ip: live().filter_map(|machine| Some((machine.ip?, machine))).collect(),
            by_identity: live()
                .map(|machine| ((&machine.ownership.address, machine.ownership.generation), machine))
                .collect(),
        }
    }

    fn identity_of(&self, node: &Node) -> Option<Claim> {
        let claim = node.claim.as_ref();
        // The leader and nodes that never connected have no source address.
        let Some(ip) = node.ip else { return claim.cloned() };
        let claimed = claim.and_then(|claim| self.by_identity.get(&(&claim.address, claim.generation)));
        match (claim, claimed) {
            (Some(claim), Some(machine)) if machine.ip.is_none_or(|own| own == ip) => Some(claim.clone()),
            // The machine is terminated, and another one may have its IP address.
            (Some(claim), None) => Some(claim.clone()),
            // A false claim, or none.
            _ => match self.by_ip.get(&ip) {
                Some(Machine { ownership, .. }) => {
                    Some(Claim { address: ownership.address.clone(), generation: ownership.generation })
                }
                // No machine can return as this node. It is removed with the nodes of the claimed member.
                None => claim.filter(|_| node.state != NodeState::Ready).cloned(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use kit_model::{Availability, MachineState, ManagerStatus, NodeRole, OwnershipTags, Reachability, Token};

    use super::*;

    const M2: [u8; 4] = [10, 0, 0, 12];
    const W1: [u8; 4] = [10, 0, 0, 21];

    fn machine(address: &str, generation: u64, ip: [u8; 4], state: MachineState) -> Machine {
        let (uid, address, generation) = ("u".into(), Address::from(address), Generation(generation));
        let token = Token::of_generation(&uid, &address, generation);
        let ownership = OwnershipTags { uid, address, generation, content: "c".into(), token };
        Machine { id: format!("i-{}", ownership.generation).as_str().into(), ownership, state, ip: Some(ip.into()) }
    }

    /// A cluster with the manager `managers.m2` (generation 2) and the worker `workers.1` (generation 5).
    fn inventory() -> Inventory {
        let machines = vec![
            machine("managers.m2", 2, M2, MachineState::Running),
            machine("workers.1", 5, W1, MachineState::Running),
        ];
        Inventory { machines, ..Inventory::default() }
    }

    fn node(claim: Option<(&str, u64)>, ip: Option<[u8; 4]>, state: NodeState) -> Node {
        Node {
            id: "n".into(),
            claim: claim
                .map(|(address, generation)| Claim { address: address.into(), generation: Generation(generation) }),
            address: None,
            generation: None,
            ip: ip.map(IpAddr::from),
            role: NodeRole::Worker,
            availability: Availability::Active,
            state,
            manager: None,
            running_tasks: 0,
            labels: BTreeMap::new(),
            version: 1,
        }
    }

    fn identity(node: Node) -> Option<(String, Option<u64>)> {
        let swarm = identify_nodes(&SwarmView { nodes: vec![node], ..SwarmView::default() }, &inventory());
        let node = &swarm.nodes[0];
        Some((node.address.as_ref()?.to_string(), node.generation.map(|generation| generation.0)))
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
        let elsewhere = node(Some(("workers.1", 5)), Some([192, 0, 2, 1]), NodeState::Ready);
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
    fn node_of_terminated_machine_keeps_its_identity() {
        // The worker of generation 5 has the IP address of the former one.
        let former = node(Some(("workers.1", 4)), Some(W1), NodeState::Down);
        assert_eq!(identity(former), is("workers.1", 4));
    }

    #[test]
    fn recorded_node_belongs_to_its_member() {
        let recorded = |mut node: Node| {
            node.labels.insert(MEMBER_LABEL.to_owned(), "managers.m2".to_owned());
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
        leader.manager = Some(ManagerStatus { leader: true, reachability: Reachability::Reachable });
        assert_eq!(identity(leader), is("managers.m2", 2));
    }
}
