//! Overlay networks whose packets are larger than the MTU of a node, or of a path.

use itertools::Itertools as _;
use kit_model::{Address, Finding, OverlayNetwork, PathMtu};
use kit_swarm::MTU_OPTION;

use super::conditions::{MAX_NAMES, list};
use super::network::by_node;
use crate::MemberReport;

/// Result of comparing the overlay networks with the nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum MtuCheck {
    /// The networks, or the MTU of a node, are unknown.
    #[default]
    Unknown,
    /// All networks fit all nodes.
    Fits,
    /// Some networks are too large, with this warning.
    TooLarge(Finding),
}

/// Largest packet that a member can send.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Limit<'a> {
    mtu: u32,
    /// End of the path with this limit. None if it is that of the interface.
    to: Option<&'a Address>,
    from: &'a Address,
}

impl MemberReport {
    /// Returns the MTU of its interface.
    fn mtu(&self) -> Option<u32> {
        self.facts.as_ref()?.mtu
    }

    /// Returns the narrowest path, if it carries less than the interface does.
    fn narrow_path(&self) -> Option<&PathMtu> {
        let path = self.network()?.narrowest.as_ref()?;
        (path.mtu < self.mtu()?).then_some(path)
    }

    /// Returns the cell of `kitc status --all`: `1500, path 1400`.
    pub(super) fn mtu_cell(&self) -> Option<String> {
        self.mtu().map(|mtu| match self.narrow_path() {
            Some(path) => format!("{mtu}, path {}", path.mtu),
            None => mtu.to_string(),
        })
    }
}

impl MtuCheck {
    /// Compares the overlay networks with the smallest limit in the facts of `members`.
    pub(super) fn of(networks: &[OverlayNetwork], members: &[MemberReport]) -> Self {
        let by_node = by_node(members);
        let nodes = || members.iter().filter(|member| member.is_in_swarm());
        let smallest = nodes()
            .filter_map(|member| {
                let (mtu, to) = match member.narrow_path() {
                    Some(path) if let Some(peer) = by_node.get(&path.to) => {
                        (path.mtu, Some(&peer.address))
                    }
                    _ => (member.mtu()?, None),
                };
                Some(Limit {
                    mtu,
                    to,
                    from: &member.address,
                })
            })
            .min();
        if let Some(smallest) = smallest {
            if let Some(warning) = warning(networks, smallest) {
                return Self::TooLarge(warning);
            }
            if nodes().all(|member| {
                member.mtu().is_some() && member.network().is_none_or(|network| network.is_settled)
            }) {
                return Self::Fits;
            }
        }
        Self::Unknown
    }
}

fn warning(networks: &[OverlayNetwork], Limit { mtu, to, from }: Limit<'_>) -> Option<Finding> {
    let too_large = networks
        .iter()
        .filter(|network| network.is_allocated && network.mtu > mtu);
    let names = list(too_large.map(|network| &network.name).sorted(), MAX_NAMES)?;
    let place = to.map_or(from.to_string(), |to| {
        format!("the path from {from} to {to}")
    });
    Some(Finding {
        problem: format!(
            "overlay networks exceed the MTU {mtu} of {place}, so large responses may not arrive: {names}"
        ),
        advice: format!("Create them again with the option {MTU_OPTION}={mtu}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_networks_above_the_smallest_mtu_are_named() {
        let networks =
            [("web", 1500), ("ingress", 1400), ("db", 1450)].map(|(name, mtu)| OverlayNetwork {
                name: name.to_owned(),
                is_ingress: false,
                is_allocated: true,
                mtu,
            });
        let member = Address::from("workers.w1");
        let limit = |mtu| Limit {
            mtu,
            to: None,
            from: &member,
        };
        assert_eq!(warning(&networks, limit(1500)), None);
        let warning = warning(&networks, limit(1400)).unwrap().to_string();
        assert!(warning.contains("MTU 1400 of workers.w1") && warning.contains(": db, web. "));
    }
}
