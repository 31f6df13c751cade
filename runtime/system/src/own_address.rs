//! IP addresses and interfaces of this machine.

use std::net::{IpAddr, Ipv4Addr};

use if_addrs::{IfAddr, Interface};
use itertools::Itertools as _;
use kit_model::BootDocument;
use thiserror::Error;

/// Reason why the IP address of this manager is unknown.
#[derive(Debug, Error)]
pub enum OwnAddressError {
    #[error("cannot list the IP addresses of this machine: {0}")]
    Interfaces(#[from] std::io::Error),
    #[error("this machine has none of the managers' IP addresses ({})", .0.iter().join(", "))]
    NoneOf(Vec<IpAddr>),
}

/// Returns the managers' IP address that an interface of this machine has. That an address can be
/// bound proves nothing: with `ip_nonlocal_bind=1`, which keepalived needs, every address can.
pub fn of_manager(document: &BootDocument) -> Result<IpAddr, OwnAddressError> {
    let interfaces = if_addrs::get_if_addrs()?;
    let is_here = |ip: &&IpAddr| interfaces.iter().any(|interface| interface.ip() == **ip);
    document
        .manager_ips
        .iter()
        .find(is_here)
        .copied()
        .ok_or_else(|| OwnAddressError::NoneOf(document.manager_ips.clone()))
}

/// Returns the address that this machine uses to reach `peer`. Sends nothing.
#[must_use]
pub fn toward(peer: IpAddr) -> Option<IpAddr> {
    let any = if peer.is_ipv4() {
        "0.0.0.0:0"
    } else {
        "[::]:0"
    };
    let socket = std::net::UdpSocket::bind(any).ok()?;
    socket.connect((peer, crate::machine::JOIN_PORT)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Returns the MTU of the interface with the address [`toward`] `peer`.
#[must_use]
pub fn mtu_toward(peer: IpAddr) -> Option<u32> {
    let name = interface_with(toward(peer)?)?;
    let mtu = std::fs::read_to_string(format!("/sys/class/net/{name}/mtu")).ok()?;
    mtu.trim().parse().ok()
}

/// True if an interface has this address.
#[must_use]
pub fn has(ip: IpAddr) -> bool {
    interface_with(ip).is_some()
}

/// Returns the name of the interface with the smallest network that has the address `neighbor`, as
/// the kernel's routes do. A VLAN may be part of the network of another interface.
#[must_use]
pub fn interface_for(neighbor: Ipv4Addr) -> Option<String> {
    let interfaces = if_addrs::get_if_addrs().ok()?;
    let networks = interfaces.iter().filter_map(|it| match &it.addr {
        IfAddr::V4(address) => Some((it, address.ip, address.netmask)),
        IfAddr::V6(_) => None,
    });
    nearest(networks, neighbor).map(name_of)
}

/// Returns the first interface with the longest prefix. Each has an address and its netmask.
fn nearest<T>(
    networks: impl IntoIterator<Item = (T, Ipv4Addr, Ipv4Addr)>,
    neighbor: Ipv4Addr,
) -> Option<T> {
    networks
        .into_iter()
        .filter(|&(_, ip, netmask)| ip != neighbor && ip & netmask == neighbor & netmask)
        .min_by_key(|&(_, _, netmask)| !netmask)
        .map(|(interface, ..)| interface)
}

/// Returns the name of the interface with this address.
#[must_use]
pub fn interface_with(ip: IpAddr) -> Option<String> {
    let interfaces = if_addrs::get_if_addrs().ok()?;
    interfaces.iter().find(|it| it.ip() == ip).map(name_of)
}

/// Returns its name without the label that a second address may have, as in `eth0:1`.
fn name_of(interface: &Interface) -> String {
    interface.name.split(':').take(1).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_is_on_the_interface_with_the_smallest_network() {
        let networks = [
            ("eth0", [10, 0, 0, 5].into(), [255, 255, 0, 0].into()),
            ("vlan", [10, 0, 5, 2].into(), [255, 255, 255, 0].into()),
        ];
        assert_eq!(nearest(networks, [10, 0, 5, 10].into()), Some("vlan"));
        assert_eq!(nearest(networks, [10, 0, 6, 10].into()), Some("eth0"));
        assert_eq!(nearest(networks, [10, 1, 0, 10].into()), None);
    }

    #[test]
    fn address_that_can_only_be_bound_is_not_the_own_one() {
        // Linux binds all of 127.0.0.0/8, but the interface has only 127.0.0.1.
        let document = serde_json::json!({
            "uid": "u", "address": "managers.m2", "generation": 1, "revision": "sha256:1", "manager": true,
            "manager_ips": ["127.0.0.2", "127.0.0.1"], "seed": false, "has_volume": true,
        });
        let own = of_manager(&serde_json::from_value(document).unwrap()).unwrap();
        assert_eq!(own, IpAddr::from([127, 0, 0, 1]));
    }
}
