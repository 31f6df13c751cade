//! IP addresses of machines. No other machine gets a member's IP address. In a subnet that Kit
//! created, the members' addresses are reserved, and EC2 assigns the others. In any other subnet,
//! Kit changes nothing and chooses the addresses itself.

use std::collections::BTreeSet;
use std::net::IpAddr;

use aws_sdk_ec2::types::SubnetCidrReservationType;
use ipnet::{IpNet, Ipv4Net};
use kit_model::{Authority, ErrorClass, Token};
use kit_provider::{CloudError, CloudResult};

use crate::connection::Connection;
use crate::errors::{Failure, not_sent};
use crate::listing::{filter, ips_of};
use crate::machines::InstanceLaunch;
use crate::requests::send_request;
use crate::subnets::Subnet;

/// Number of addresses at the start of a subnet that EC2 reserves. It also reserves the last one.
const RESERVED_AT_START: u32 = 4;

impl InstanceLaunch<'_> {
    /// Reserves the members' IP addresses in the machine's subnet. Returns true if EC2 assigns none
    /// of them by itself, and false if Kit may not change the subnet.
    ///
    /// # Errors
    /// If EC2 refuses it for another reason, or does not answer.
    pub(crate) async fn reserve_member_ips(&self, subnet: &Subnet) -> CloudResult<bool> {
        // A recovery only creates members, and must not wait for it.
        let is_needed = self.request.ip.is_none() || matches!(self.authority, Authority::Lease(_));
        if !subnet.is_kits || !is_needed {
            return Ok(false);
        }
        let pinned = self
            .request
            .reserved_ips
            .iter()
            .filter(|ip| subnet.has(**ip));
        let pinned: Vec<IpNet> = pinned.map(|ip| IpNet::from(*ip)).collect();
        let missing = |reserved: &[IpNet]| {
            let is_missing = |ip: &&IpNet| !reserved.iter().any(|range| range.contains(*ip));
            IpNet::aggregate(&pinned.iter().filter(is_missing).copied().collect())
        };
        let mut known = self.connection.known.reserved.lock().await;
        let reserved = known.get(&subnet.id).cloned().unwrap_or_default();
        if missing(&reserved).is_empty() {
            return Ok(true);
        }
        let reservations = self
            .connection
            .reservations(&subnet.id)
            .await
            .map_err(not_sent)?;
        let mut reserved: Vec<IpNet> = reservations.into_iter().map(|(_, range)| range).collect();

        for range in missing(&reserved) {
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
            match send_request(request.send()).await? {
                Ok(_) => reserved.push(range),
                // The role of an older cluster lacks this right until its operator runs
                // `kitc apply`.
                Err(failure) if failure.is("UnauthorizedOperation") => return Ok(false),
                // Another manager may have reserved it. The next attempt shows that.
                Err(failure) if failure.is("InvalidParameterValue") => {
                    let why = format!(
                        "cannot reserve {range} in subnet {}: {failure:?}",
                        subnet.id
                    );
                    return Err(CloudError::not_yet("NotReserved", why));
                }
                Err(failure) => return Err(failure.into()),
            }
        }
        known.insert(subnet.id.clone(), reserved);
        Ok(true)
    }

    /// Returns a free IP address of the subnet, for a machine without a fixed one, if EC2 might
    /// assign it a member's address. EC2 may not show yet that those in `tried` are in use.
    ///
    /// # Errors
    /// If no address is free, or EC2 does not answer.
    pub(crate) async fn choose_ip(&self, subnet: &Subnet, tried: &[IpAddr]) -> CloudResult<IpAddr> {
        let in_subnet = vec![filter("subnet-id", [&subnet.id])];
        let interfaces = self
            .connection
            .interfaces_by(in_subnet)
            .await
            .map_err(not_sent)?;
        let mut taken: BTreeSet<IpAddr> = interfaces.iter().flat_map(ips_of).collect();
        taken.extend(self.request.reserved_ips.iter().chain(tried));
        free_ip(subnet.cidr, &taken, &self.request.token).ok_or_else(|| {
            let why = format!("subnet {} has no free IP address", subnet.id);
            CloudError::refused(ErrorClass::Quota, "InsufficientFreeAddressesInSubnet", why)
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
    (start..last)
        .chain(first..start)
        .map(|number| IpAddr::V4(number.into()))
        .find(|ip| !taken.contains(ip))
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
