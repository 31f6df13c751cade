//! IP addresses of machines without a fixed one.
//!
//! A cloud could assign that of a member whose machine is being
//! replaced. Kit chooses them instead: from the end of the subnet, because fixed addresses are
//! usually at its beginning.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::Ipv4Net;

use parking_lot::Mutex;

/// IP addresses that running calls have chosen.
#[derive(Debug, Default)]
pub(crate) struct ReservedIps(Mutex<BTreeSet<IpAddr>>);

/// IP address that this process does not choose again until this is dropped.
#[derive(Debug)]
pub(crate) struct IpReservation<'a> {
    pub(crate) ip: IpAddr,
    chosen: &'a ReservedIps,
}

impl ReservedIps {
    /// Returns a free address of the subnet. None if all are in use.
    pub(crate) fn choose(
        &self,
        subnet: Ipv4Net,
        taken: &BTreeSet<IpAddr>,
    ) -> Option<IpReservation<'_>> {
        let mut chosen = self.0.lock();
        let mut hosts = subnet.hosts();
        let _gateway = hosts.next();
        let ip = hosts
            .rev()
            .map(IpAddr::V4)
            .find(|ip| !taken.contains(ip) && !chosen.contains(ip))?;
        chosen.insert(ip);
        Some(IpReservation { ip, chosen: self })
    }
}

impl Drop for IpReservation<'_> {
    fn drop(&mut self) {
        self.chosen.0.lock().remove(&self.ip);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chosen_addresses_are_unique() {
        let chosen = ReservedIps::default();
        let subnet: Ipv4Net = "10.0.0.0/29".parse().unwrap();
        let taken: BTreeSet<IpAddr> = ["10.0.0.5".parse().unwrap()].into();
        let mut choices = Vec::new();
        while let Some(choice) = chosen.choose(subnet, &taken) {
            choices.push(choice);
        }
        let ips: Vec<String> = choices.iter().map(|choice| choice.ip.to_string()).collect();
        // Not the subnet's own, the gateway's, the one that is taken, or the broadcast.
        assert_eq!(ips, ["10.0.0.6", "10.0.0.4", "10.0.0.3", "10.0.0.2"]);
        choices.pop();
        assert_eq!(
            chosen
                .choose(subnet, &taken)
                .map(|choice| choice.ip.to_string())
                .as_deref(),
            Some("10.0.0.2")
        );
    }
}
