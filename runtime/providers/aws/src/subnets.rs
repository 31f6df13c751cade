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
}

/// Converts a subnet. None without IPv4 addresses, or if it is not for machines.
fn of(subnet: &ec2::Subnet) -> Option<Subnet> {
    let tags = tags::by_name(subnet.tags());
    let mut ipv6 = subnet
        .ipv6_cidr_block_association_set()
        .iter()
        .filter_map(|it| it.ipv6_cidr_block_state()?.state());
    (!tags.contains_key(tags::NO_MACHINES)).then_some(Subnet {
        has_ipv6: ipv6.any(|state| *state == ec2::SubnetCidrBlockStateCode::Associated),
        id: subnet.subnet_id()?.to_owned(),
        zone: subnet.availability_zone()?.to_owned(),
        cidr: subnet.cidr_block()?.parse().ok()?,
        is_kits: tags.contains_key(tags::RESOURCE) && !tags.contains_key(tags::ADOPTED),
    })
}

/// Subnet of the file.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Declared<'f> {
    /// ID of an existing one.
    Existing(&'f str),
    /// One that Kit creates.
    Created(&'f ResourceSpec),
}

/// Returns the subnet of the file for a machine or interface: the one with `ip`. Without an IP
/// address, the only one of its network.
pub(crate) fn declared<'f>(
    spec: &'f Spec,
    described: &'f Properties,
    ip: Option<IpAddr>,
) -> Option<Declared<'f>> {
    let network = of_network(described, "id");
    let mut subnets: Vec<(Option<&str>, Declared<'f>)> = match of_network(described, "subnets") {
        Some(Value::Map(existing)) => existing
            .iter()
            .map(|(id, cidr)| (cidr.as_str(), Declared::Existing(id.as_str())))
            .collect(),
        _ => {
            let is_in_network = |resource: &&ResourceSpec| {
                let vpc = resource.instance.properties.get("vpc");
                resource.instance.kind == "aws.Subnet"
                    && tags::has_machines(&resource.instance.properties)
                    && matches!((network, vpc), (Some(Value::Ref(id)), Some(Value::Ref(vpc)))
                        if id.strip_suffix(".id") == Some(vpc.as_str()))
            };
            let created = spec.resources.iter().filter(is_in_network);
            created
                .map(|subnet| {
                    (
                        text(&subnet.instance.properties, "cidr"),
                        Declared::Created(subnet),
                    )
                })
                .collect()
        }
    };
    if let Some(ip) = ip {
        subnets.retain(|(cidr, _)| {
            cidr.and_then(|cidr| cidr.parse::<IpNet>().ok())
                .is_some_and(|it| it.contains(&ip))
        });
    }
    match subnets.as_slice() {
        [(_, only)] => Some(*only),
        _ => None,
    }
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
