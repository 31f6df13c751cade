//! The configuration file of Kit's keepalived.
//!
//! Routers with the same VRRP ID hold one election, even for different addresses (keepalived 2.3.3,
//! acassen/keepalived#2444). So Kit uses VRRP 2, with the address as the password: a router discards
//! an advertisement with another version or authentication (RFC 3768 and RFC 9568, section 7.1).
//! The password is no secret. It protects both until [`super::neighbors`] has chosen another ID.

use std::net::IpAddr;

use itertools::Itertools as _;
use kit_model::FloatingIp;

/// The election for one address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Instance {
    pub(super) address: FloatingIp,
    /// True for VRRP 3, which has no password.
    pub(super) is_legacy: bool,
    pub(super) interface: String,
}

impl Instance {
    fn name(&self) -> String {
        format!("kit_{}", self.address.ip)
    }

    /// `settings` are the lines that depend on the node.
    fn render(&self, settings: &str) -> String {
        let (FloatingIp { ip, vrrp_id }, interface, name) =
            (self.address, &self.interface, self.name());
        let version = match self.is_legacy {
            true => "3".to_owned(),
            false => format!(
                "2\n  authentication {{\n    auth_type PASS\n    auth_pass {:08x}\n  }}",
                ip.to_bits()
            ),
        };
        format!(
            "vrrp_instance {name} {{
  version {version}
  interface {interface}
  virtual_router_id {vrrp_id}
  {settings}
  nopreempt
  garp_master_refresh 60
  virtual_ipaddress {{
    {ip}/32 dev {interface}
  }}
}}
"
        )
    }
}

/// Returns the configuration of keepalived. Source: keepalived.conf(5).
///
/// With `nopreempt`, the address moves only when its node gives it up. Its successor is the node
/// with the highest priority, which waits least (RFC 9568, section 6.1). Neighbouring addresses get
/// distant priorities, so that two nodes do not take it at the same moment.
///
/// A guest of Incus advertises from a link-local address. With `br_netfilter`, which Docker loads,
/// the NAT of Incus 6.0.4 also applies to multicast from the subnet within a bridge. That breaks the
/// checksum of VRRP 3, and lets only the first sender of VRRP 2 through. LXD had the same fault:
/// canonical/lxd#14279.
pub(super) fn render(instances: &[Instance], own: IpAddr, is_on_incus: bool) -> String {
    let [.., high, low] = match own {
        IpAddr::V4(own) => own.to_ipv6_mapped().octets(),
        IpAddr::V6(own) => own.octets(),
    };
    let priority = format!("priority {}", 128 + u32::from(low) * 41 % 127);
    // `rp_filter` accepts the link-local range on one interface only.
    let link_local = instances.first().filter(|_| is_on_incus);
    let blocks = instances.iter().map(|it| match link_local {
        Some(first) if first.interface == it.interface => it.render(&format!(
            "{priority}\n  mcast_src_ip 169.254.{}.{low}",
            high % 128
        )),
        _ => it.render(&priority),
    });
    link_local
        .map(link_local_route)
        .into_iter()
        .chain(blocks)
        .join("")
}

/// Returns the route to the link-local senders, which `rp_filter` needs. It leaves out the metadata
/// service, 169.254.169.254. systemd-networkd deletes it when it restarts, and keepalived restores
/// only a route with a `track_group`.
fn link_local_route(instance: &Instance) -> String {
    let (name, interface) = (instance.name(), &instance.interface);
    format!(
        "track_group kit {{
  group {{
    {name}
  }}
}}
static_routes {{
  169.254.0.0/17 dev {interface} track_group kit
}}
"
    )
}

/// Returns the instances in a file of [`render`], also of an earlier version.
pub(super) fn parse(text: &str) -> Vec<Instance> {
    let instance = |block: &str| {
        let lines = || block.lines().map(str::trim);
        let (ip, interface) = lines().find_map(|line| line.split_once("/32 dev "))?;
        let id = lines().find_map(|line| line.strip_prefix("virtual_router_id "))?;
        Some(Instance {
            address: FloatingIp {
                ip: ip.parse().ok()?,
                vrrp_id: id.parse().ok()?,
            },
            is_legacy: lines().contains(&"version 3"),
            interface: interface.to_owned(),
        })
    };
    text.split("vrrp_instance ").filter_map(instance).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in super::super) fn instance(last_byte: u8, is_legacy: bool) -> Instance {
        Instance {
            address: FloatingIp::new([10, 77, 0, last_byte].into()),
            is_legacy,
            interface: "eth0.4000".to_owned(),
        }
    }

    fn config(is_on_incus: bool) -> String {
        render(
            &[instance(10, true), instance(9, false)],
            [10, 77, 3, 11].into(),
            is_on_incus,
        )
    }

    #[test]
    fn next_process_finds_the_addresses_in_the_configuration() {
        assert_eq!(
            parse(&config(true)),
            [instance(10, true), instance(9, false)]
        );
    }

    #[test]
    fn source_is_link_local_only_on_incus() {
        assert!(config(true).contains("\n  mcast_src_ip 169.254.3.11\n"));
        assert!(!config(false).contains("169.254."));
    }

    #[test]
    fn password_is_the_address_in_eight_characters() {
        assert!(config(false).contains("auth_pass 0a4d0009\n"));
    }
}
