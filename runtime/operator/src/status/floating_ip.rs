//! The nodes that have each floating IP, from the facts of the nodes.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use kit_model::{Address, FloatingIp, FloatingIpFacts, Kitc, Spec};
use serde::Serialize;

use super::conditions::{MAX_NAMES, list};
use super::members::MemberState::{NotReady, Ready, Removing, Replacing, Unknown};
use crate::{ConditionReport, MemberReport, Report};

/// Code of a floating IP that does not work.
pub const FLOATING_IP: &str = "KIT7104";

/// Age from which the reports of two nodes are about the same time. A manager keeps one for 90 s.
const SETTLED_AFTER: Duration = Duration::from_mins(2);

/// A floating IP of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FloatingIpReport {
    pub ip: IpAddr,
    /// The working node that has reported last that it took the address.
    pub holder: Option<Address>,
    /// All working nodes that report the address, that one first. More than one is a fault, or a move.
    pub holders: Vec<Address>,
    /// False while a node of the group may have the address without a report, as after an election.
    pub is_known: bool,
}

impl fmt::Display for FloatingIpReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Floating IP {}: ", self.ip)?;
        match list(self.holders.iter(), usize::MAX) {
            Some(holders) => write!(f, "on {holders}"),
            None if self.is_known => write!(f, "no node reports it"),
            None => write!(f, "not known yet"),
        }
    }
}

impl Report {
    /// Adds the floating IPs of `spec` with their conditions. The members must have their facts.
    pub(super) fn check_floating_ips(&mut self, spec: &Spec) {
        for (group, addresses) in &spec.monitoring.floating_ips {
            for address in addresses {
                self.check_floating_ip(group, *address);
            }
        }
    }

    fn check_floating_ip(&mut self, name: &str, FloatingIp { ip, .. }: FloatingIp) {
        let ip = IpAddr::V4(ip);
        // A node that the Swarm does not report as ready may have the address nevertheless.
        let may_hold = |member: &&MemberReport| {
            let mut reports = member.facts.iter().flat_map(|facts| facts.floating_ips());
            member.state == Unknown
                || (member.state == NotReady && reports.any(|it| it.ip == ip && it.holds))
        };
        let group = self.members.iter().filter(|member| member.group == name);
        let (mut nodes, mut expected) = (Vec::new(), group.filter(may_hold).count());
        let members = self
            .members
            .iter_mut()
            .filter(|member| member.group == *name);
        for member in members.filter(|member| matches!(member.state, Ready | Replacing | Removing))
        {
            expected += member.nodes.len();
            let mut reports = member.facts.iter().flat_map(|facts| facts.floating_ips());
            let Some(&facts) = reports.find(|facts| facts.ip == ip) else {
                continue;
            };
            let address = &member.address;
            member.conditions.extend(facts.fault.map(|fault| {
                let text = format!("it cannot take the floating IP {ip}: {fault}");
                let command = Kitc::Logs(address.into());
                ConditionReport {
                    address: Some(address.clone()),
                    ..ConditionReport::urgent(FLOATING_IP, text, Some(command))
                }
            }));
            nodes.push((address.clone(), facts));
        }
        self.conditions
            .extend(problem_of(ip, &nodes, expected).map(|text| {
                let command = Kitc::Explain(FLOATING_IP.into());
                ConditionReport::urgent(FLOATING_IP, text, Some(command))
            }));
        let old = self.names_of(|it| it.group == name && it.probes().is_none());
        if let Some(old) = old.filter(|_| nodes.iter().any(|(_, facts)| !facts.has_password)) {
            self.warnings.push(format!(
                "the floating IP {ip} can disturb a router with the same VRRP ID until these nodes \
                 report with this version of Kit: {old}"
            ));
        } else if let Some(router) = nodes.iter().find_map(|(_, facts)| facts.neighbor) {
            self.warnings.push(format!(
                "the router {router} uses the VRRP ID of the floating IP {ip}, so Kit changes to \
                 another ID. If this warning stays, give {name} another `vrrp_id`"
            ));
        }
        let is_known = nodes.len() >= expected;
        nodes.retain(|(_, facts)| facts.holds);
        nodes.sort_by_key(|(_, facts)| facts.age);
        let holders = Vec::from_iter(nodes.into_iter().map(|(address, _)| address));
        self.floating_ips.push(FloatingIpReport {
            ip,
            holder: holders.first().cloned(),
            holders,
            is_known,
        });
    }
}

/// Describes an address that several nodes have, or none of the `expected` ones. A move is neither.
fn problem_of(ip: IpAddr, nodes: &[(Address, FloatingIpFacts)], expected: usize) -> Option<String> {
    let settled = nodes.iter().filter(|(_, facts)| facts.age >= SETTLED_AFTER);
    let (holders, others): (Vec<_>, Vec<_>) = settled.partition(|(_, facts)| facts.holds);
    if holders.len() > 1 {
        let names = list(holders.iter().map(|(address, _)| address), MAX_NAMES)?;
        return Some(format!(
            "the floating IP {ip} is on several nodes, which do not receive each other's VRRP: {names}"
        ));
    }
    (!nodes.is_empty() && others.len() == expected)
        .then(|| format!("no node has the floating IP {ip}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each node is whether it holds the address, and since how many seconds.
    fn problem(nodes: &[(bool, u64)]) -> String {
        problem_among(nodes.len(), nodes)
    }

    fn problem_among(expected: usize, nodes: &[(bool, u64)]) -> String {
        let ip = [10, 0, 0, 9].into();
        let nodes = nodes.iter().zip(1..).map(|(&(holds, age_s), number)| {
            let (age, fault) = (Duration::from_secs(age_s), None);
            let address = Address::new(format!("web.w{number}"));
            (
                address,
                FloatingIpFacts {
                    ip,
                    holds,
                    age,
                    fault,
                    neighbor: None,
                    has_password: true,
                },
            )
        });
        problem_of(ip.into(), &Vec::from_iter(nodes), expected).unwrap_or_default()
    }

    #[test]
    fn old_reports_during_a_move_are_no_problem() {
        assert_eq!(problem(&[(true, 900), (true, 5), (false, 900)]), "");
        assert_eq!(problem(&[(false, 5), (false, 900)]), "");
    }

    #[test]
    fn line_names_each_holder_or_says_why_it_has_none() {
        let line = |holders: &[&str], is_known| {
            FloatingIpReport {
                ip: [10, 0, 0, 9].into(),
                holder: None,
                holders: holders.iter().copied().map(Address::from).collect(),
                is_known,
            }
            .to_string()
        };
        assert!(line(&["web.a", "web.b"], true).ends_with(": on web.a, web.b"));
        assert!(line(&[], true).ends_with(": no node reports it"));
        assert!(line(&[], false).ends_with(": not known yet"));
    }

    #[test]
    fn node_without_a_report_may_have_the_address() {
        assert_eq!(problem_among(2, &[(false, 900)]), "");
    }

    #[test]
    fn lasting_second_holder_or_none_is_a_problem() {
        assert!(problem(&[(true, 900), (true, 130)]).ends_with("VRRP: web.w1, web.w2"));
        assert_eq!(
            problem(&[(false, 130), (false, 900)]),
            "no node has the floating IP 10.0.0.9"
        );
    }

    #[test]
    fn holder_that_a_new_leader_has_not_heard_is_no_problem() {
        let ip = std::net::Ipv4Addr::new(10, 0, 0, 9);
        let member = |state, holds| {
            let facts = FloatingIpFacts {
                ip,
                holds,
                age: SETTLED_AFTER,
                fault: None,
                neighbor: None,
                has_password: true,
            };
            let node = serde_json::json!({
                "id": "n", "role": "worker", "availability": "active", "state": "ready",
                "running_tasks": 0, "labels": {}, "version": 1,
            });
            MemberReport {
                address: "web.a".into(),
                group: "web".to_owned(),
                role: kit_model::Role::Worker,
                state,
                outdated: false,
                ip: None,
                machines: Vec::new(),
                volume: None,
                data_volume: None,
                nodes: vec![crate::NodeReport::new(
                    &serde_json::from_value(node).unwrap(),
                )],
                facts: Some(kit_model::MachineFacts {
                    floating_ip: Some(facts),
                    ..Default::default()
                }),
                drift: None,
                operation: None,
                conditions: Vec::new(),
                failures: 0,
            }
        };
        for (state, holds, problems) in [
            (Unknown, true, 0),
            (NotReady, true, 0),
            (NotReady, false, 1),
        ] {
            let members = vec![member(Ready, false), member(state, holds)];
            let mut report = Report {
                members,
                ..Report::default()
            };
            report.check_floating_ip("web", FloatingIp { ip, vrrp_id: 9 });
            assert_eq!(report.conditions.len(), problems, "{state:?}");
        }
    }
}
