//! Floating IPs: their VRRP IDs, and what a node reports about them.

use std::net::Ipv4Addr;
use std::time::Duration;

use kit_graph::{Properties, Value};
use serde::{Deserialize, Serialize};

use crate::fields::{Parsed, from_text, list, number, optional};

/// Maximum number of floating IPs of a group, as in `std/swarm`.
pub(crate) const MAX_FLOATING_IPS: usize = 16;

/// One floating IP of a group. Each has an election of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FloatingIp {
    pub ip: Ipv4Addr,
    /// From 1 to 255, and unique in its group.
    pub vrrp_id: u8,
}

impl FloatingIp {
    /// Returns an address with its default ID: its last byte.
    #[must_use]
    pub fn new(ip: Ipv4Addr) -> Self {
        let vrrp_id = ip.octets()[3].max(1);
        Self { ip, vrrp_id }
    }

    /// Reads the fields `floating_ip`, `floating_ips` and `vrrp_id` of a role. An address whose ID
    /// is taken gets the next free one, because keepalived refuses an ID twice on one interface.
    pub(crate) fn of_role(fields: &Properties) -> Parsed<Vec<Self>> {
        let addresses =
            |field: &Value| -> Parsed<Vec<_>> { list(field)?.iter().map(from_text).collect() };
        let several = optional(fields, "floating_ips", addresses)?.unwrap_or_default();
        let ips = optional(fields, "floating_ip", from_text)?
            .into_iter()
            .chain(several);
        let first_id = optional(fields, "vrrp_id", number)?;
        let mut all: Vec<Self> = Vec::new();
        for ip in ips.take(MAX_FLOATING_IPS) {
            let mut vrrp_id = first_id.unwrap_or(Self::new(ip).vrrp_id);
            while all.iter().any(|other| other.vrrp_id == vrrp_id) {
                vrrp_id = vrrp_id % u8::MAX + 1;
            }
            all.push(Self { ip, vrrp_id });
        }
        Ok(all)
    }
}

/// Report of a node about a floating IP of its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FloatingIpFacts {
    /// The address as the node knows it, which follows a new revision with a delay.
    pub ip: Ipv4Addr,
    /// True while an interface of the node has the address.
    pub holds: bool,
    /// Time since `holds` has changed.
    pub age: Duration,
    pub fault: Option<FloatingIpFault>,
    /// A router that advertises another address with the same VRRP ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub neighbor: Option<Ipv4Addr>,
    /// False while its group [uses the legacy VRRP](crate::TrafficOrder::uses_legacy_vrrp).
    #[serde(default)]
    pub has_password: bool,
}

/// Reason why a node cannot take a floating IP. Its log has the details.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
pub enum FloatingIpFault {
    #[display("apt cannot install keepalived")]
    NotInstalled,
    #[display("keepalived does not start")]
    NotStarted,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(fields: &str) -> Vec<u8> {
        let all = FloatingIp::of_role(&serde_json::from_str(fields).unwrap()).unwrap();
        all.iter().map(|it| it.vrrp_id).collect()
    }

    #[test]
    fn each_address_of_a_group_has_its_own_id() {
        assert_eq!(ids(r#"{"floating_ip": "10.0.1.0"}"#), [1]);
        let several = r#""floating_ips": ["10.0.1.3", "10.0.2.3", "10.0.2.9"]"#;
        assert_eq!(ids(&format!("{{{several}}}")), [3, 4, 9]);
        assert_eq!(
            ids(&format!(r#"{{{several}, "vrrp_id": 254}}"#)),
            [254, 255, 1]
        );
    }
}
