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

    /// Returns a field that a checked group sets, and its place in the file.
    fn written_field(&mut self, def: DefRef, name: &str) -> Option<(Data, Span)> {
        let field = self.program.names.find(name)?;
        let expr = self.program.group_field(def, field)?;
        if !self.state(def).is_checked {
            return None;
        }
        let span = self.program.expr_span(def.module, expr);
        Some((self.role_field(def, field)?.data, span))
    }

    /// Returns the floating IPs of a checked group, each with the place of its field.
    pub(super) fn floating_ips(&mut self, def: DefRef) -> Vec<(IpAddr, Span)> {
        if let Some((Data::Ip(ip), span)) = self.written_field(def, "floating_ip") {
            return vec![(ip, span)];
        }
        let Some((Data::List(items), span)) = self.written_field(def, "floating_ips") else {
            return Vec::new();
        };
        let ips = items.iter().filter_map(|item| match item.data {
            Data::Ip(ip) => Some((ip, span)),
            _ => None,
        });
        ips.collect()
    }

    /// Returns the VRRP ID of a group's first floating IP, which is never 0.
    fn vrrp_id(&mut self, def: DefRef, first: IpAddr) -> Option<i64> {
        match (self.written_field(def, "vrrp_id"), first) {
            (Some((Data::Int(id), _)), _) => Some(id),
            (None | Some((Data::None, _)), IpAddr::V4(ip)) => Some(ip.octets()[3].max(1).into()),
            _ => None,
        }
    }

    /// Reports each floating IP that one of the `members` or an earlier group has, whose VRRP ID
    /// is taken, or whose group can become empty.
    fn check_floating_ips(&mut self, groups: &[DefRef], members: &[(IpAddr, Member)]) {
        let program = self.program;
        let (mut owners, mut ids) = (BTreeMap::new(), BTreeMap::new());
        for &def in groups {
            let all = self.floating_ips(def);
            let Some(&(first, span)) = all.first() else {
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
            let id = self.vrrp_id(def, first);
            let mut same_id = id.and_then(|id| ids.insert(id, (span, group.clone())));
            for (ip, _) in all {
                let member = members.iter().find(|(other, _)| *other == ip);
                let member = member.and_then(|(_, member)| self.ip_location(*member));
                let earlier = owners.insert(ip, (span, group.clone()));
                let (problem, help, (place, owner)) = match (member.or(earlier), same_id.take()) {
                    (None, None) => continue,
                    (Some(owner), _) if owner.1 == group => {
                        ("is twice in the list of", "remove one", owner)
                    }
                    (Some(owner), _) => (
                        "is also the address of",
                        "use an address that no machine and no other group has",
                        owner,
                    ),
                    (None, Some(owner)) => (
                        "has the same VRRP ID as that of",
                        "give one group another `vrrp_id`",
                        owner,
                    ),
                };
                let message = format!("the floating IP {ip} of {group} {problem} {owner}");
                let error = Diagnostic::error(codes::IP_TWICE, span, message);
                self.report
                    .push(error.with_label(place, owner).with_help(help));
            }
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
