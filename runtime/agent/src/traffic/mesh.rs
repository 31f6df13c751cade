//! Faults of the routing mesh that this node finds without a connection to a service.

use std::collections::BTreeSet;
use std::path::Path;

use kit_swarm::run_command;

use crate::probe::listeners;

/// File that exists while the kernel has IPVS.
const IPVS: &str = "/proc/net/ip_vs";

/// True if the kernel has no IPVS. Docker loads the module in the same way, but only when a service
/// needs it.
pub(crate) async fn lacks_ipvs() -> bool {
    !Path::new(IPVS).exists() && run_command(&["modprobe", "ip_vs"]).await.is_err()
}

/// Returns the TCP ports with a listener and without a rule of the routing mesh. Empty if the rules
/// cannot be read.
pub(crate) async fn unrouted_ports() -> BTreeSet<u16> {
    // Docker adds a rule before its listener, and removes it first.
    let before = listeners();
    let Ok(rules) = run_command(&["iptables", "-w", "5", "-t", "nat", "-S"]).await else {
        return BTreeSet::new();
    };
    let routed = routed_ports(&rules);
    let ports = listeners().into_keys();
    ports
        .filter(|port| before.contains_key(port) && !routed.contains(port))
        .collect()
}

/// Returns the TCP ports that the rules of the table `nat` lead into the routing mesh.
fn routed_ports(rules: &str) -> BTreeSet<u16> {
    let is_entry =
        |rule: &str| rule.starts_with("-A PREROUTING ") && rule.ends_with("-j DOCKER-INGRESS");
    if !rules.lines().any(is_entry) {
        return BTreeSet::new();
    }
    let port_of = |rule: &str| {
        let (_, rest) = rule
            .strip_prefix("-A DOCKER-INGRESS -p tcp ")?
            .split_once("--dport ")?;
        rest.split(' ').next()?.parse().ok()
    };
    rules.lines().filter_map(port_of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRY: &str = "-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER-INGRESS\n";
    const PORTS: &str = "\
-A DOCKER-INGRESS -p tcp -m tcp --dport 8080 -j DNAT --to-destination 172.18.0.2:8080
-A DOCKER-INGRESS -p udp -m udp --dport 53 -j DNAT --to-destination 172.18.0.2:53
";

    #[test]
    fn port_is_routed_only_with_its_rule_and_the_jump_to_it() {
        assert_eq!(routed_ports(&format!("{ENTRY}{PORTS}")), [8080].into());
        assert_eq!(routed_ports(PORTS), [].into());
        assert_eq!(routed_ports(ENTRY), [].into());
    }
}
