//! Subnets of a network. A member is in the subnet of its IP address, and so in one availability
//! zone. Other machines are distributed evenly.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use aws_sdk_ec2::types as ec2;
use ipnet::{IpNet, Ipv4Net};
use kit_graph::{Properties, Value};
use kit_model::{ClusterUid, ResourceSpec, Spec};
use kit_provider::{CloudError, CloudResult};

use crate::connection::Connection;
use crate::errors::not_sent;
use crate::listing::{filter, of_tag};
use crate::references::{of_network, text};
use crate::tags;

/// Time for which the subnets of a network are cached. A new revision can add one.
const CACHE_TTL: Duration = Duration::from_secs(60);

/// Subnet for machines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Subnet {
    pub(crate) id: String,
    /// Its availability zone.
    pub(crate) zone: String,
    pub(crate) cidr: Ipv4Net,
    /// True if it also has IPv6 addresses.
    pub(crate) has_ipv6: bool,
    /// True if Kit created it, and may change it.
    pub(crate) is_kits: bool,
}

impl Subnet {
    pub(crate) fn has(&self, ip: IpAddr) -> bool {
        matches!(ip, IpAddr::V4(ip) if self.cidr.contains(&ip))
    }
}

impl Connection {
    /// Returns the subnets in which a machine or interface can be, in order of their zones: the one
    /// with `ip`, or all of its network.
    ///
    /// # Errors
    /// If EC2 shows none yet, or does not answer.
    pub(crate) async fn subnets_for(
        &self,
        cluster: &str,
        uid: &ClusterUid,
        described: &Properties,
        ip: Option<IpAddr>,
    ) -> CloudResult<Vec<Subnet>> {
        let filters = match of_network(described, "subnets") {
            Some(Value::Map(existing)) => {
                vec![filter("subnet-id", existing.iter().map(|(id, _)| id))]
            }
            _ => {
                let vpc = self.id(uid, of_network(described, "id"), "network").await?;
                let ours = of_tag(tags::CLUSTER, cluster);
                vec![filter("vpc-id", [vpc]), ours]
            }
        };
        let wanted = |subnets: &[Subnet]| -> Vec<Subnet> {
            subnets
                .iter()
                .filter(|subnet| ip.is_none_or(|ip| subnet.has(ip)))
                .cloned()
                .collect()
        };
        let network = format!("{filters:?}");
        let known = self.known.subnets.lock().get(&network).cloned();
        if let Some((at, known)) = known
            && at.elapsed() < CACHE_TTL
            && let found = wanted(&known)
            && !found.is_empty()
        {
            return Ok(found);
        }
        let request = self.reader.describe_subnets().set_filters(Some(filters));
        let described = request.into_paginator().items().send().try_collect().await;
        let mut described: Vec<Subnet> =
            described.map_err(not_sent)?.iter().filter_map(of).collect();
        described.sort_by(|a, b| (&a.zone, &a.id).cmp(&(&b.zone, &b.id)));
        let found = wanted(&described);
        self.known
            .subnets
            .lock()
            .insert(network, (Instant::now(), described));
        if found.is_empty() {
            let what = ip.map_or("a subnet of the network".to_owned(), |ip| {
                format!("the subnet of {ip}")
            });
            return Err(CloudError::not_yet(
                "NoSuchResource",
                format!("EC2 does not show {what} yet"),
            ));
        }
        Ok(found)
    }

    /// Returns the zone of a machine's subnet in the file: the one with `ip`, or without an IP
    /// address, the only one of its network. None if it has no zone yet, or EC2 does not answer.
    pub(crate) async fn declared_zone(
        &self,
        spec: &Spec,
        machine: &Properties,
        ip: Option<IpAddr>,
    ) -> Option<String> {
        if let Some(Value::Map(existing)) = of_network(machine, "subnets") {
            let ids: Vec<&str> = existing
                .iter()
                .filter(|(_, cidr)| has_ip(cidr.as_str(), ip))
                .map(|(id, _)| id.as_str())
                .collect();
            let [id] = ids[..] else { return None };
            let answer = self.reader.describe_subnets().subnet_ids(id).send().await;
            return answer.ok()?.subnets?.pop()?.availability_zone;
        }
        let subnet = declared_subnet(spec, machine, ip)?;
        text(&subnet.instance.properties, "zone").map(str::to_owned)
    }
}

/// True if a machine with this fixed IP address, or with none, fits into a subnet.
fn has_ip(cidr: Option<&str>, ip: Option<IpAddr>) -> bool {
    let range = cidr.and_then(|cidr| cidr.parse::<IpNet>().ok());
    ip.is_none_or(|ip| range.is_some_and(|range| range.contains(&ip)))
}

/// Returns the subnet that Kit creates for a machine or interface, if exactly one fits.
pub(crate) fn declared_subnet<'s>(
    spec: &'s Spec,
    machine: &Properties,
    ip: Option<IpAddr>,
) -> Option<&'s ResourceSpec> {
    let Value::Ref(network) = of_network(machine, "id")? else {
        return None;
    };
    let vpc = Value::Ref(network.strip_suffix(".id")?.to_owned());
    let mut subnets = spec.resources.iter().filter(|resource| {
        let fields = &resource.instance.properties;
        resource.instance.kind == "aws.Subnet"
            && fields.get("vpc") == Some(&vpc)
            && tags::has_machines(fields)
            && has_ip(text(fields, "cidr"), ip)
    });
    subnets.next().filter(|_| subnets.next().is_none())
}

/// Converts a subnet. None without IPv4 addresses, or if it is not for machines.
fn of(subnet: &ec2::Subnet) -> Option<Subnet> {
    let has_tag = |name| tags::value(subnet.tags(), name).is_some();
    let mut ipv6 = subnet
        .ipv6_cidr_block_association_set()
        .iter()
        .filter_map(|it| it.ipv6_cidr_block_state()?.state());
    (!has_tag(tags::NO_MACHINES)).then_some(Subnet {
        has_ipv6: ipv6.any(|state| *state == ec2::SubnetCidrBlockStateCode::Associated),
        id: subnet.subnet_id()?.to_owned(),
        zone: subnet.availability_zone()?.to_owned(),
        cidr: subnet.cidr_block()?.parse().ok()?,
        is_kits: has_tag(tags::RESOURCE) && !has_tag(tags::ADOPTED),
    })
}

/// Moves the subnet for machine number `slot` of a group to the front, so that each zone gets as
/// many machines as the others. If a zone has no capacity, the next one is tried.
pub(crate) fn rotate(subnets: &mut [Subnet], slot: u32) {
    let first = slot.saturating_sub(1) as usize;
    if !subnets.is_empty() {
        subnets.rotate_left(first % subnets.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machines_are_distributed_evenly() {
        let subnet = |zone: &str| Subnet {
            id: format!("subnet-{zone}"),
            zone: zone.to_owned(),
            cidr: "10.0.0.0/24".parse().unwrap(),
            is_kits: true,
            has_ipv6: false,
        };
        let zone_of = |slot: u32| {
            let mut subnets = ["a", "b", "c"].map(subnet);
            rotate(&mut subnets, slot);
            subnets[0].zone.clone()
        };
        assert_eq!(
            [1, 2, 3, 4, 5, 6].map(zone_of),
            ["a", "b", "c", "a", "b", "c"]
        );
    }
}
