//! Hosts of the cluster that answer at a new IP address. Their record identifies them.
//!
//! The operator stops such a host and lists it at that address. The commit then lets it join as a
//! new node, because Docker fixes the address of a node.

use std::net::IpAddr;

use super::error::HostError;
use super::host_list::HostList;
use super::inspect::{Facts, FoundSwarm};
use super::preflight::Candidate;

/// Returns the address at which `list` has the host that now answers at `ip`, if that is another.
pub(super) fn former_ip(list: &HostList, ip: IpAddr, facts: &Facts) -> Option<IpAddr> {
    let own = facts.record()?.enrollment;
    let (listed, _) = list.find(&own.address)?;
    (own.uid == list.uid && listed != ip).then_some(listed)
}

impl Candidate {
    /// True if it stays the same member at its new address.
    pub(super) fn is_readdressed(&self) -> bool {
        let record = self.former_ip.and_then(|_| self.facts.record());
        record.is_some_and(|it| it.enrollment.address == self.target.address)
    }

    /// Checks that nothing works at the former address any more. No gate is asked before the stop,
    /// so it must not hit a working member.
    pub(super) fn check_former_address(&self, swarm: Option<&FoundSwarm>) -> Result<(), HostError> {
        let Some(former) = self.former_ip.filter(|_| self.removed_machine().is_some()) else {
            return Ok(());
        };
        let mut nodes = swarm.iter().flat_map(|swarm| &swarm.nodes);
        let finding = if self.facts.has("ip", &former.to_string()) {
            format!(
                "it still has its former address {former}: drain its node, and remove that address from the host first"
            )
        } else if nodes.any(|node| node.is_ready && node.ip == Some(former)) {
            format!(
                "it has the disk of the host at {former}, whose node is still ready: wait until that is down. \
                 A copy of a member cannot join"
            )
        } else {
            return Ok(());
        };
        Err(HostError::Check(finding))
    }
}
