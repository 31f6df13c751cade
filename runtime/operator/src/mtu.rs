//! Overlay networks whose packets are larger than the MTU that a node reports.

use kit_model::{Address, OverlayNetwork};
use kit_swarm::MTU_OPTION;
use tokio::time::timeout;

use crate::Operator;
use crate::condition::list;
use crate::report::Report;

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

impl Operator {
    /// Compares the networks with the facts in `report`, and adds the result.
    pub(crate) async fn check_mtu(&self, report: &mut Report) {
        let nodes = report.members.iter().filter(|member| member.is_in_swarm());
        let mtus = Vec::from_iter(nodes.map(|it| Some((it.facts.as_ref()?.mtu?, &it.address))));
        let (Some(via), Some(smallest)) = (&report.via, mtus.iter().flatten().min()) else {
            return;
        };
        let swarm = self.connection.context_of(via).swarm;
        let Ok(Ok(networks)) = timeout(self.time_limit(), swarm.overlay_networks()).await else {
            return;
        };
        if let Some(warning) = warning(&networks, *smallest) {
            report.warnings.push(warning.clone());
            report.mtu = MtuCheck::TooLarge(warning);
        } else if !mtus.contains(&None) {
            report.mtu = MtuCheck::Fits;
        }
    }
}

fn warning(networks: &[OverlayNetwork], (mtu, member): (u32, &Address)) -> Option<String> {
    let too_large = networks.iter().filter(|network| network.mtu > mtu);
    let mut names = Vec::from_iter(too_large.map(|network| network.name.as_str()));
    names.sort_unstable();
    (!names.is_empty()).then(|| {
        format!(
            "overlay networks exceed the MTU {mtu} of {member}, so large responses may not arrive: {}. Create them again with the option {MTU_OPTION}={mtu}",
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
        assert_eq!(warning(&networks, (1500, &member)), None);
        let warning = warning(&networks, (1400, &member)).unwrap();
        assert!(warning.contains("MTU 1400 of workers.w1") && warning.contains(": db, web. "));
    }
}
