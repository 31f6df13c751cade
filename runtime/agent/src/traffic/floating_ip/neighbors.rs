//! Other routers on the networks of the floating IPs, and the choice of a VRRP ID that none of them has.
//!
//! keepalived discards an advertisement with its own ID and another password, but then starts the
//! timer of its next one again (2.2.7 and 2.3.3, `vrrp_dispatcher_read`). So of two routers with one
//! ID, one can fall silent, and its standby takes its address too. Another multicast group would need
//! other rules in firewalls.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::net::Ipv4Addr;
use std::time::Duration;

use kit_model::FloatingIp;
use socket2::{Domain, InterfaceIndexOrAddress, Socket, Type};
use tokio::time::Instant;

use super::config::Instance;

/// IP protocol and multicast group of VRRP.
const VRRP: i32 = 112;
const GROUP: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 18);

/// Time for which an advertisement counts.
const HEARD_FOR: Duration = Duration::from_secs(30);

/// Number of packets that one call reads from an interface: one for each ID.
const MAX_PACKETS: usize = 255;

/// Time for which a removed address is no other router: the other nodes get the order later.
const OWN_FOR: Duration = Duration::from_secs(90);

/// An interface, a VRRP ID, and the first address of a router that advertises it there.
type Advertisement = (String, u8, Ipv4Addr);

#[derive(Default)]
pub(super) struct Neighbors {
    /// A socket for each interface, with its index. One that is created again has another index.
    sockets: BTreeMap<String, (u32, Socket)>,
    /// Addresses of this group, and the last time at which it had each.
    own: BTreeMap<Ipv4Addr, Instant>,
    /// The last sender of each.
    heard: BTreeMap<Advertisement, (Ipv4Addr, Instant)>,
    /// Result of the last [`Self::avoid`].
    chosen: Vec<FloatingIp>,
}

impl Neighbors {
    /// Reads the advertisements since the last call, on the interfaces of `instances`.
    pub(super) fn listen(&mut self, instances: &[Instance]) {
        self.heard.retain(|_, (_, at)| at.elapsed() < HEARD_FOR);
        self.sockets.retain(|name, (index, _)| {
            instances.iter().any(|it| it.interface == *name) && index_of(name) == Some(*index)
        });
        for Instance { interface, .. } in instances {
            if !self.sockets.contains_key(interface) {
                self.sockets
                    .extend(open(interface).map(|it| (interface.clone(), it)));
            }
            let Some((_, socket)) = self.sockets.get_mut(interface) else {
                continue;
            };
            let mut buffer = [0; 128];
            let packets = std::iter::from_fn(|| {
                socket
                    .read(&mut buffer)
                    .ok()
                    .map(|length| parse(&buffer[..length]))
            });
            for (sender, FloatingIp { ip, vrrp_id }) in packets.take(MAX_PACKETS).flatten() {
                let advertisement = (interface.clone(), vrrp_id, ip);
                self.heard.insert(advertisement, (sender, Instant::now()));
            }
        }
    }

    /// Returns the `wanted` instances with IDs that no other router has.
    ///
    /// The nodes agree without a leader: all hear the same routers, try the same IDs in the same
    /// order, and never go back. A node that starts later follows the holder's advertisements.
    pub(super) fn avoid(&mut self, wanted: &[Instance], running: &[Instance]) -> Vec<Instance> {
        self.own.retain(|_, at| at.elapsed() < OWN_FOR);
        let addresses = wanted.iter().chain(running).map(|it| it.address.ip);
        self.own.extend(addresses.map(|ip| (ip, Instant::now())));
        let mut taken = Vec::from_iter(wanted.iter().map(|it| it.address.vrrp_id));
        let mut instances = wanted.to_vec();
        for instance in instances.iter_mut().filter(|it| !it.is_legacy) {
            let FloatingIp { ip, vrrp_id } = instance.address;
            // keepalived refuses an ID twice on one interface.
            let mut others = other_ids(instance.address).to_vec();
            others.retain(|id| !taken.contains(id));
            taken.extend(&others);
            let ids = [&[vrrp_id], &others[..]].concat();
            let is_in_use = |id: &u8| {
                let address = FloatingIp { ip, vrrp_id: *id };
                self.chosen.contains(&address)
                    || running.iter().any(|it| it.address == address)
                    || self
                        .heard
                        .contains_key(&(instance.interface.clone(), *id, ip))
            };
            let remaining = &ids[ids.iter().rposition(is_in_use).unwrap_or(0)..];
            let is_free = |id: &&u8| self.router_with(**id, instance).is_none();
            let free = remaining.iter().find(is_free).or(remaining.last());
            instance.address.vrrp_id = free.copied().unwrap_or(vrrp_id);
        }
        self.chosen = instances.iter().map(|it| it.address).collect();
        instances
    }

    /// Returns a router in the network of `instance` that advertises a foreign address with this ID.
    pub(super) fn router_with(&self, id: u8, instance: &Instance) -> Option<Ipv4Addr> {
        let is_clash = |(interface, theirs, ip): &Advertisement| {
            *interface == instance.interface && *theirs == id && !self.own.contains_key(ip)
        };
        let (_, (sender, _)) = self.heard.iter().find(|(it, _)| is_clash(it))?;
        Some(*sender)
    }
}

/// Returns the IDs that an address tries after that of the file. They depend on the whole address, so
/// that two clusters of Kit with one ID do not both change to the same one.
fn other_ids(FloatingIp { ip, vrrp_id }: FloatingIp) -> [u8; 3] {
    [(64, 61), (128, 59), (192, 53)].map(|(distance, prime)| {
        let id = (u32::from(vrrp_id) + distance + ip.to_bits() % prime) % 255 + 1;
        u8::try_from(id).unwrap_or(vrrp_id)
    })
}

fn index_of(interface: &str) -> Option<u32> {
    let text = std::fs::read_to_string(format!("/sys/class/net/{interface}/ifindex"));
    text.ok()?.trim().parse().ok()
}

/// Opens a socket that hears the routers before keepalived runs. `None` if the kernel refuses it.
fn open(interface: &str) -> Option<(u32, Socket)> {
    let index = index_of(interface)?;
    let socket = Socket::new(Domain::IPV4, Type::RAW, Some(VRRP.into())).ok()?;
    socket.set_nonblocking(true).ok()?;
    #[cfg(target_os = "linux")]
    socket.bind_device(Some(interface.as_bytes())).ok()?;
    socket
        .join_multicast_v4_n(&GROUP, &InterfaceIndexOrAddress::Index(index))
        .ok()?;
    Some((index, socket))
}

/// Returns the sender of an IP packet with an advertisement of VRRP 2 or 3, and its first address. A
/// packet that was routed, or sent to this node alone, does not count (RFC 9568, section 5.1.1).
fn parse(packet: &[u8]) -> Option<(Ipv4Addr, FloatingIp)> {
    let address = |at: usize| Some(Ipv4Addr::from(*packet.get(at..)?.first_chunk::<4>()?));
    let start = usize::from(packet.first()? & 0xf) * 4;
    let (ip, vrrp_id) = (address(start + 8)?, *packet.get(start + 1)?);
    let (ttl, version_and_type) = (*packet.get(8)?, *packet.get(start)?);
    let is_valid = ttl == 255 && address(16)? == GROUP && matches!(version_and_type, 0x21 | 0x31);
    is_valid.then_some((address(12)?, FloatingIp { ip, vrrp_id }))
}

#[cfg(test)]
mod tests {
    use super::super::config::tests::instance;
    use super::*;

    const ROUTER: u8 = 250;

    /// Returns the IDs of the `wanted` instances after these advertisements: the last byte of an
    /// address, and an ID.
    fn ids_after(neighbors: &mut Neighbors, wanted: &[Instance], heard: &[(u8, u8)]) -> Vec<u8> {
        let entry = |&(last_byte, id): &(u8, u8)| {
            let Instance {
                address, interface, ..
            } = instance(last_byte, false);
            ((interface, id, address.ip), (address.ip, Instant::now()))
        };
        neighbors.heard = heard.iter().map(entry).collect();
        let instances = neighbors.avoid(wanted, &[]);
        instances.iter().map(|it| it.address.vrrp_id).collect()
    }

    #[test]
    fn address_leaves_the_id_of_a_router_and_never_returns() {
        let (neighbors, wanted) = (&mut Neighbors::default(), [instance(10, false)]);
        let [first, second, _] = other_ids(wanted[0].address);
        let mut ids = |heard: &[_]| ids_after(neighbors, &wanted, heard);
        assert_eq!(ids(&[(10, 10), (ROUTER, 11)]), [10]);
        assert_eq!(ids(&[(ROUTER, 10), (ROUTER, first)]), [second]);
        assert_eq!(ids(&[(10, 10)]), [second]);
    }

    #[test]
    fn new_node_follows_the_id_of_the_holder() {
        let (neighbors, wanted) = (&mut Neighbors::default(), [instance(200, false)]);
        let [_, second, _] = other_ids(wanted[0].address);
        assert_eq!(ids_after(neighbors, &wanted, &[(200, second)]), [second]);
    }

    #[test]
    fn next_process_keeps_the_id_of_its_keepalived() {
        let (wanted, mut running) = ([instance(10, false)], [instance(10, false)]);
        running[0].address.vrrp_id = other_ids(wanted[0].address)[0];
        assert_eq!(Neighbors::default().avoid(&wanted, &running), running);
    }

    #[test]
    fn addresses_of_one_group_never_get_the_same_id() {
        let neighbors = &mut Neighbors::default();
        let [first, second, _] = other_ids(instance(10, false).address);
        let wanted = [instance(10, false), instance(first, false)];
        assert_eq!(
            ids_after(neighbors, &wanted, &[(ROUTER, 10)]),
            [second, first]
        );
    }

    #[test]
    fn present_and_former_addresses_of_the_group_are_no_routers() {
        let neighbors = &mut Neighbors::default();
        let wanted = [instance(10, false), instance(11, false)];
        assert_eq!(ids_after(neighbors, &wanted, &[(11, 10)]), [10, 11]);
        assert_eq!(ids_after(neighbors, &wanted[..1], &[(11, 10)]), [10]);
    }

    #[test]
    fn two_clusters_with_one_id_change_to_different_ones() {
        let [one, other] = [1, 2].map(|net| other_ids(FloatingIp::new([10, 0, net, 10].into())));
        assert!(one.iter().all(|id| !other.contains(id)));
    }

    #[test]
    fn address_that_earlier_versions_share_keeps_its_id() {
        let wanted = [instance(10, true)];
        assert_eq!(
            ids_after(&mut Neighbors::default(), &wanted, &[(ROUTER, 10)]),
            [10]
        );
    }

    #[test]
    fn advertisement_is_read_only_if_it_is_complete_and_reaches_all_nodes() {
        let header = [
            0x45, 0, 0, 32, 0, 0, 0, 0, 255, 112, 0, 0, 10, 0, 0, 2, 224, 0, 0, 18,
        ];
        let packet = [&header[..], &[0x31, 7, 100, 1, 0, 100, 0, 0, 10, 0, 0, 1]].concat();
        let theirs = FloatingIp {
            ip: [10, 0, 0, 1].into(),
            vrrp_id: 7,
        };
        assert_eq!(parse(&packet), Some(([10, 0, 0, 2].into(), theirs)));
        assert!((0..packet.len()).all(|length| parse(&packet[..length]).is_none()));
        // Its TTL, its destination, and its version.
        for at in [8, 16, 20] {
            let mut other = packet.clone();
            other[at] = 10;
            assert_eq!(parse(&other), None);
        }
    }
}
