//! Duplicate IP addresses of members, and duplicate floating IPs.

use std::collections::BTreeMap;
use std::net::IpAddr;

use kit_lang::{Diagnostic, Span};

use super::super::Evaluator;
use crate::codes;
use crate::hir::{DefRef, Item};
use crate::names::own;
use crate::value::{Data, OriginKind};

/// A member: its group and index.
type Member = (DefRef, u32);

impl Evaluator<'_> {
    /// Reports IP addresses of two members, in all groups after the first `skipped` together.
    pub(super) fn duplicate_addresses(&mut self, skipped: usize) {
        let mut all: Vec<(IpAddr, Member)> = Vec::new();
        let groups: Vec<DefRef> = self.groups.keys().skip(skipped).copied().collect();
        for &def in &groups {
            let Ok(population) = self.population(def) else {
                continue;
            };
            for (index, _) in (0..).zip(&population.entries) {
                if let Some(member) = self.member_value(def, index)
                    && let Data::Ip(ip) = member.ip.data
                {
                    all.push((ip, (def, index)));
                }
            }
        }
        // Equal addresses stay in the order of the file.
        all.sort_unstable();
        let mut reported = Vec::new();
        for equal in all.chunk_by(|a, b| a.0 == b.0) {
            let (ip, first) = equal[0];
            for (_, member) in &equal[1..] {
                self.duplicate_address(ip, first, *member, &mut reported);
            }
        }
        self.check_floating_ips(&groups, &all);
    }

    /// Returns the floating IP of a checked group, and its place in the file.
    pub(super) fn floating_ip(&mut self, def: DefRef) -> Option<(IpAddr, Span)> {
        let field = self.program.names.find("floating_ip")?;
        let expr = self.program.group_field(def, field)?;
        if !self.state(def).is_checked {
            return None;
        }
        match self.role_field(def, field)?.data {
            Data::Ip(ip) => Some((ip, self.program.expr_span(def.module, expr))),
            _ => None,
        }
    }

    /// Reports each floating IP that one of the `members` or an earlier group has, whose VRRP ID
    /// is taken, or whose group can become empty.
    fn check_floating_ips(&mut self, groups: &[DefRef], members: &[(IpAddr, Member)]) {
        let program = self.program;
        let mut owners = BTreeMap::new();
        for &def in groups {
            let Some((ip, span)) = self.floating_ip(def) else {
                continue;
            };
            let group = program.path_of(def);
            self.group_count(def);
            if self.state(def).min_count == Some(0) {
                let message = format!(
                    "{group} can shrink to no machine, but its floating IP needs one: let `count` begin at 1"
                );
                self.report.error(codes::REQUIRE_FAILED, span, message);
            }
            let member = members.iter().find(|(other, _)| *other == ip);
            let member = member.and_then(|(_, member)| self.ip_location(*member));
            let IpAddr::V4(address) = ip else { continue };
            // keepalived's virtual router ID, which is never 0.
            let earlier = owners.insert(address.octets()[3].max(1), (ip, (span, group.clone())));
            let (problem, help, (place, owner)) =
                match member.map(|member| (ip, member)).or(earlier) {
                    None => continue,
                    Some((other, owner)) if other == ip => (
                        "is also the address of",
                        "use an address that no machine and no other group has",
                        owner,
                    ),
                    Some((_, owner)) => (
                        "has the same VRRP ID as that of",
                        "use an address with another last byte",
                        owner,
                    ),
                };
            let message = format!("the floating IP {ip} of {group} {problem} {owner}");
            let error = Diagnostic::error(codes::IP_TWICE, span, message);
            self.report
                .push(error.with_label(place, owner).with_help(help));
        }
    }

    fn duplicate_address(
        &mut self,
        ip: IpAddr,
        first: Member,
        second: Member,
        reported: &mut Vec<Span>,
    ) {
        let (Some((first_span, first_name)), Some((span, name))) =
            (self.ip_location(first), self.ip_location(second))
        else {
            return;
        };
        // A duplicate member is reported already. A `for` or a machine that sets the IP of several
        // members is reported once.
        if first_name == name || reported.contains(&span) {
            return;
        }
        reported.push(span);
        // In instances of a component, both members have the same place.
        let mut places = vec![(first_span, &first_name)];
        for ((group, _), name) in [(first, &first_name), (second, &name)] {
            places.extend(
                self.created_within(group.module)
                    .into_iter()
                    .map(|span| (span, name)),
            );
        }
        let message = format!("{first_name} and {name} have the same IP address {ip}");
        let mut error = Diagnostic::error(codes::IP_TWICE, span, message);
        for (place, name) in places.into_iter().filter(|(place, _)| *place != span) {
            error = error.with_label(place, name.clone());
        }
        if first_span == span && first.0 == second.0 {
            let help = "compute the address from the variable of the `for`, such as `net.subnet.host(10 + n)`";
            error = error.with_help(help);
        }
        self.report.push(error);
    }

    /// The place of the IP of a member, and the address of the member.
    fn ip_location(&mut self, (def, index): Member) -> Option<(Span, String)> {
        let member = self.member_value(def, index)?;
        let entry = self.known_entry(def, index)?;
        let written = Item::field(&entry.decl.items, own::IP)
            .filter(|_| member.ip.origin.kind != OriginKind::File)
            .map(|ip| self.program.expr_span(def.module, ip));
        let span = written.unwrap_or_else(|| self.origin_span(member.ip.origin));
        Some((span, format!("{}.{}", self.program.path_of(def), entry.id)))
    }
}
