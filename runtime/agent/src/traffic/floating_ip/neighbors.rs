//! Other routers with the VRRP ID of a floating IP. They log the advertisements that they discard, so
//! the status names them.

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::net::Ipv4Addr;
use std::time::Duration;

use kit_model::FloatingIp;
use socket2::{Domain, Socket, Type};
use tokio::time::Instant;

use super::config::Instance;

/// IP protocol of VRRP.
const VRRP: i32 = 112;

/// Time after its last advertisement for which a router is named.
const NAMED_FOR: Duration = Duration::from_secs(30);

/// Number of packets that one call reads from an interface: one for each ID.
const MAX_PACKETS: usize = 255;

#[derive(Default)]
pub(super) struct Neighbors {
    /// A socket for each interface, unless the kernel has refused it.
    sockets: BTreeMap<String, io::Result<Socket>>,
    /// The last sender for each floating IP.
    heard: BTreeMap<Ipv4Addr, (Ipv4Addr, Instant)>,
}

impl Neighbors {
    /// Reads the advertisements since the last call. keepalived has joined their multicast group.
    pub(super) fn listen(&mut self, instances: &[Instance]) {
        self.heard.retain(|_, (_, at)| at.elapsed() < NAMED_FOR);
        self.sockets
            .retain(|name, _| instances.iter().any(|it| it.interface == *name));
        for Instance { interface, .. } in instances {
            let Ok(socket) = self
                .sockets
                .entry(interface.clone())
                .or_insert_with(|| open(interface))
            else {
                continue;
            };
            let mut buffer = [0; 128];
            let packets = std::iter::from_fn(|| {
                socket
                    .read(&mut buffer)
                    .ok()
                    .map(|length| parse(&buffer[..length]))
            });
            for (sender, theirs) in packets.take(MAX_PACKETS).flatten() {
                let ours = instances
                    .iter()
                    .filter(|it| it.interface == *interface)
                    .map(|it| it.address);
                for ours in ours.filter(|it| it.vrrp_id == theirs.vrrp_id && it.ip != theirs.ip) {
                    self.heard.insert(ours.ip, (sender, Instant::now()));
                }
            }
        }
    }

    pub(super) fn of(&self, ip: Ipv4Addr) -> Option<Ipv4Addr> {
        Some(self.heard.get(&ip)?.0)
    }
}

#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
fn open(interface: &str) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::RAW, Some(VRRP.into()))?;
    socket.set_nonblocking(true)?;
    #[cfg(target_os = "linux")]
    socket.bind_device(Some(interface.as_bytes()))?;
    Ok(socket)
}

/// Returns the sender of an IP packet with VRRP 2 or 3, and its first address.
fn parse(packet: &[u8]) -> Option<(Ipv4Addr, FloatingIp)> {
    let address = |at: usize| Some(Ipv4Addr::from(*packet.get(at..)?.first_chunk::<4>()?));
    let start = usize::from(packet.first()? & 0xf) * 4;
    let (ip, vrrp_id) = (address(start + 8)?, *packet.get(start + 1)?);
    Some((address(12)?, FloatingIp { ip, vrrp_id }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advertisement_is_read_only_if_it_is_complete() {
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
    }
}
