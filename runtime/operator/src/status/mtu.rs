//! Overlay networks whose packets are larger than the MTU of a node, or of a path.

use kit_model::{Address, OverlayNetwork, PathMtu};
use kit_swarm::MTU_OPTION;

use super::conditions::list;
use super::network::by_node;
use crate::{ClusterView, MemberReport, Operator, Report};

/// Number of networks that the warning names.
const MAX_NETWORKS: usize = 5;

/// Result of comparing the overlay networks with the nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum MtuCheck {
    /// The networks, or the MTU of a node, are unknown.
    #[default]
    Unknown,
    /// All networks fit all nodes.
    Fits,
    /// Some networks are too large, with this warning.
    TooLarge(String),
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
    /// Returns the narrowest path, if it carries less than the interface does.
    fn narrow_path(&self) -> Option<&PathMtu> {
        let path = self.network()?.narrowest.as_ref()?;
        (path.mtu < self.facts.as_ref()?.mtu?).then_some(path)
    }

    /// Returns the cell of `kitc status --all`: `1500, path 1400`.
    pub(crate) fn mtu_cell(&self) -> Option<String> {
        let path = self.narrow_path().map(|it| format!(", path {}", it.mtu));
        Some(format!(
            "{}{}",
            self.facts.as_ref()?.mtu?,
            path.unwrap_or_default()
        ))
    }
}

/// Returns the smallest limit of all members, and true if that of each one is known.
fn smallest_limit(members: &[MemberReport]) -> (Option<Limit<'_>>, bool) {
    let by_node = by_node(members);
    let (mut limits, mut is_complete) = (Vec::new(), true);
    for member in members.iter().filter(|member| member.is_in_swarm()) {
        let (from, interface) = (&member.address, member.facts.as_ref().and_then(|it| it.mtu));
        is_complete &= interface.is_some() && member.network().is_none_or(|it| it.is_settled);
        limits.extend(interface.map(|mtu| Limit {
            mtu,
            to: None,
            from,
        }));
        if let Some(path) = member.narrow_path()
            && let Some(peer) = by_node.get(&path.to)
        {
            limits.push(Limit {
                mtu: path.mtu,
                to: Some(&peer.address),
                from,
            });
        }
    }
    (limits.into_iter().min(), is_complete)
}

impl Operator {
    /// Compares the networks with the facts in `report`, and adds the result.
    pub(crate) async fn check_mtu(&self, view: &ClusterView, report: &mut Report) {
        let (Some(engine), (Some(smallest), is_complete)) =
            (&view.engine, smallest_limit(&report.members))
        else {
            return;
        };
        let Ok(networks) = self.in_time(engine.overlay_networks()).await else {
            return;
        };
        if let Some(warning) = warning(&networks, smallest) {
            report.warnings.push(warning.clone());
            report.mtu = MtuCheck::TooLarge(warning);
        } else if is_complete {
            report.mtu = MtuCheck::Fits;
        }
    }
}

fn warning(networks: &[OverlayNetwork], Limit { mtu, to, from }: Limit<'_>) -> Option<String> {
    let too_large = networks.iter().filter(|network| network.mtu > mtu);
    let mut names = Vec::from_iter(too_large.map(|network| network.name.as_str()));
    names.sort_unstable();
    let place = to.map_or_else(
        || from.to_string(),
        |to| format!("the path from {from} to {to}"),
    );
    (!names.is_empty()).then(|| {
        format!(
            "overlay networks exceed the MTU {mtu} of {place}, so large responses may not arrive: {}. Create them again with the option {MTU_OPTION}={mtu}",
            list(&names, MAX_NETWORKS)
        )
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
                mtu,
            });
        let member = Address::from("workers.w1");
        let limit = |mtu| Limit {
            mtu,
            to: None,
            from: &member,
        };
        assert_eq!(warning(&networks, limit(1500)), None);
        let warning = warning(&networks, limit(1400)).unwrap();
        assert!(warning.contains("MTU 1400 of workers.w1") && warning.contains(": db, web. "));
    }
}
