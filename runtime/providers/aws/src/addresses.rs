//! IP addresses of machines. No other machine gets a member's IP address. In a subnet that Kit
//! created, the members' addresses are reserved, and EC2 assigns the others. In any other subnet,
//! Kit changes nothing and chooses the addresses itself.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use aws_sdk_ec2::types::SubnetCidrReservationType;
use ipnet::{IpNet, Ipv4Net};
use kit_model::{Authority, ErrorClass, GuardedCall, Outcome, Token};

use crate::connection::Connection;
use crate::errors::{Failure, not_sent, refused};
use crate::listing::{PAGE, filter};
use crate::machines::InstanceLaunch;
use crate::provider::send_request;
use crate::subnets::Subnet;

/// Number of addresses at the start of a subnet that EC2 reserves. It also reserves the last one.
const RESERVED_AT_START: u32 = 4;

impl InstanceLaunch<'_> {
    /// Reserves the members' IP addresses in the machine's subnet. Returns true if EC2 assigns none
    /// of them by itself, and false if Kit may not change the subnet.
    ///
    /// # Errors
    /// If EC2 refuses it for another reason, or does not answer.
    pub(crate) async fn reserve_member_ips(
        &self,
        subnet: &Subnet,
        call: &GuardedCall<'_>,
    ) -> Result<bool, Outcome> {
        // An operator only creates members, and quorum recovery must not wait for it.
        if !subnet.is_kits || !matches!(self.authority, Authority::Lease(_)) {
            return Ok(false);
        }
        let in_subnet = |ip: &&IpAddr| matches!(ip, IpAddr::V4(ip) if subnet.cidr.contains(ip));
        let pinned = self.request.reserved_ips.iter().filter(in_subnet);
        let pinned: Vec<IpNet> = pinned.map(|ip| IpNet::from(*ip)).collect();
        let missing = |reserved: &[IpNet]| {
            let is_missing = |ip: &&IpNet| !reserved.iter().any(|range| range.contains(*ip));
            IpNet::aggregate(&pinned.iter().filter(is_missing).copied().collect())
        };
        if missing(&self.known.reserved(&subnet.id)).is_empty() {
            return Ok(true);
        }
        let mut reserved = self
            .connection
            .reservations(&subnet.id)
            .await
            .map_err(not_sent)?;
        // A reservation alone leaves nothing unfinished.
        let mut call = call.aside();
        for range in missing(&reserved.iter().map(|(_, range)| *range).collect::<Vec<_>>()) {
            let request = self
                .connection
                .writer
                .create_subnet_cidr_reservation()
                .subnet_id(&subnet.id)
                .cidr(range.to_string())
                .reservation_type(SubnetCidrReservationType::Explicit)
                .description(format!(
                    "IP addresses of members of the Kit cluster {}",
                    self.cluster
                ));
            match send_request(&mut call, request.send()).await? {
                Ok(_) => reserved.push((String::new(), range)),
                // The role of an older cluster lacks this right until its operator runs
                // `kitc apply`.
                Err(failure) if failure.is("UnauthorizedOperation") => return Ok(false),
                // Another manager may have reserved it. The next attempt shows that.
                Err(failure) if failure.is("InvalidParameterValue") => {
                    let why = format!(
                        "cannot reserve {range} in subnet {}: {failure:?}",
                        subnet.id
                    );
                    return Err(refused(ErrorClass::NotYet, "NotReserved", why));
                }
                Err(failure) => return Err(failure.into_outcome()),
            }
        }
        self.known.learn_reserved(
            &subnet.id,
            reserved.into_iter().map(|(_, range)| range).collect(),
        );
        Ok(true)
    }

    /// Returns a free IP address of the subnet, for a machine without a fixed one, if EC2 might
    /// assign it a member's address. EC2 may not show yet that those in `tried` are in use.
    ///
    /// # Errors
    /// If no address is free, or EC2 does not answer.
    pub(crate) async fn choose_ip(
        &self,
        subnet: &Subnet,
        tried: &[IpAddr],
    ) -> Result<IpAddr, Outcome> {
        let mut taken = self
            .connection
            .held_in(&subnet.id)
            .await
            .map_err(not_sent)?;
        taken.extend(self.request.reserved_ips.iter().chain(tried).copied());
        free_ip(subnet.cidr, &taken, &self.request.token).ok_or_else(|| {
            let why = format!("subnet {} has no free IP address", subnet.id);
            refused(
                ErrorClass::Capacity,
                "InsufficientFreeAddressesInSubnet",
                why,
            )
        })
    }
}

/// Returns the first free address after a position that depends on the token, so that machines that
/// are created together try different ones.
fn free_ip(subnet: Ipv4Net, taken: &BTreeSet<IpAddr>, token: &Token) -> Option<IpAddr> {
    let (first, last) = (
        u32::from(subnet.network()) + RESERVED_AT_START,
        u32::from(subnet.broadcast()),
    );
    let start = token.as_str().bytes().fold(0u32, |sum, byte| {
        sum.wrapping_mul(31).wrapping_add(byte.into())
    });
    let start = first + start % last.checked_sub(first).filter(|count| *count > 0)?;
    let free = |number: &u32| !taken.contains(&IpAddr::V4(Ipv4Addr::from(*number)));
    (start..last)
        .chain(first..start)
        .find(free)
        .map(|number| IpAddr::V4(number.into()))
}

impl Connection {
    /// Returns the reservations of a subnet: their IDs and ranges.
    pub(crate) async fn reservations(&self, subnet: &str) -> Result<Vec<(String, IpNet)>, Failure> {
        let mut found = Vec::new();
        let mut next = None;
        loop {
            let request = self
                .reader
                .get_subnet_cidr_reservations()
                .subnet_id(subnet)
                .set_next_token(next);
            let page = request.send().await?;
            found.extend(
                page.subnet_ipv4_cidr_reservations()
                    .iter()
                    .filter_map(|reservation| {
                        Some((
                            reservation.subnet_cidr_reservation_id()?.to_owned(),
                            reservation.cidr()?.parse().ok()?,
                        ))
                    }),
            );
            next = page.next_token;
            if next.as_ref().is_none_or(String::is_empty) {
                return Ok(found);
            }
        }
    }

    /// Returns the addresses of a subnet that are in use.
    async fn held_in(&self, subnet: &str) -> Result<BTreeSet<IpAddr>, Failure> {
        let in_subnet = filter("subnet-id", [subnet]);
        let mut pages = self
            .reader
            .describe_network_interfaces()
            .filters(in_subnet)
            .into_paginator()
            .page_size(PAGE)
            .send();
        let mut in_use = BTreeSet::new();
        while let Some(page) = pages.next().await {
            let interfaces = page?.network_interfaces.unwrap_or_default();
            let addresses = interfaces
                .iter()
                .flat_map(|interface| interface.private_ip_addresses());
            in_use.extend(
                addresses
                    .filter_map(|address| address.private_ip_address()?.parse::<IpAddr>().ok()),
            );
        }
        Ok(in_use)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_free_address_is_found_and_no_other() {
        let subnet: Ipv4Net = "10.0.0.0/28".parse().unwrap();
        let mut taken: BTreeSet<IpAddr> = ["10.0.0.9".parse().unwrap()].into();
        let mut found = Vec::new();
        while let Some(ip) = free_ip(subnet, &taken, &Token::from("t")) {
            found.push(ip);
            taken.insert(ip);
        }
        found.sort();
        let expected =
            [4, 5, 6, 7, 8, 10, 11, 12, 13, 14].map(|last| IpAddr::from([10, 0, 0, last]));
        assert_eq!(found, expected, "EC2 keeps the first four and the last");
    }
}
