//! Groups and their members, as far as they are known before the cluster is created.

use std::net::IpAddr;

use ipnet::IpNet;
use kit_lang::Span;

use super::Index;
use crate::eval::RecordedGroup;
use crate::hir::DefRef;
use crate::names::own;
use crate::value::{Data, ResourceKind};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    pub name: String,
    /// The place of its name.
    pub span: Span,
    /// Its role: `swarm.Manager`.
    pub role: Option<String>,
    /// The number of machines, if it is known.
    pub count: Option<i64>,
    /// True if the number is a literal or follows from the members.
    pub has_members: bool,
    pub members: Vec<MemberDescription>,
    /// The networks of its machines, if they are known.
    pub networks: Vec<IpNet>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    pub id: String,
    /// The place of the ID. Members of a `for` have the same place.
    pub span: Span,
    /// Its IP, if it is known.
    pub ip: Option<IpAddr>,
}

impl Index {
    /// The groups of a file.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupDescription> {
        self.own_groups()
            .map(|(def, recorded)| self.group(*def, recorded))
            .collect()
    }

    /// The group with its name at a place.
    #[must_use]
    pub fn group_at(&self, name: Span) -> Option<GroupDescription> {
        let (def, recorded) = self
            .own_groups()
            .find(|(def, _)| self.program.def_span(**def) == name)?;
        Some(self.group(*def, recorded))
    }

    fn own_groups(&self) -> impl Iterator<Item = (&DefRef, &RecordedGroup)> {
        self.values.groups.iter().filter(|(def, _)| def.module == 0)
    }

    fn group(&self, def: DefRef, recorded: &RecordedGroup) -> GroupDescription {
        let program = &self.program;
        let role = program.group_role(def).map(|role| program.path_of(role));
        let members = recorded
            .members
            .iter()
            .map(|(id, span, ip)| MemberDescription {
                id: id.to_string(),
                span: *span,
                ip: match ip.as_ref().map(|ip| &ip.data) {
                    Some(Data::Ip(ip)) => Some(*ip),
                    _ => None,
                },
            });
        GroupDescription {
            name: program.def_name(def).to_owned(),
            span: program.def_span(def),
            role,
            count: match recorded.count.data {
                Data::Int(count) => Some(count),
                _ => None,
            },
            has_members: !recorded.members.is_empty(),
            members: members.collect(),
            networks: self.networks_of(def),
        }
    }

    /// The networks of the resources that a machine refers to, the smallest of each first. A
    /// network is a field of type `cidr`.
    fn networks_of(&self, group: DefRef) -> Vec<IpNet> {
        let Some(Data::Config(machine)) = self.machine_value(group).map(|machine| &machine.data)
        else {
            return Vec::new();
        };
        let mut networks = Vec::new();
        for field in &machine.fields {
            if let Data::Resource(resource) = &field.data
                && resource.kind == ResourceKind::Resource
                && let Some(resource) = self.values.definitions.get(&resource.def)
                && let Data::Config(described) = &resource.data
            {
                networks.extend(
                    described
                        .fields
                        .iter()
                        .filter_map(|field| match field.data {
                            Data::Cidr(network) => Some(network),
                            _ => None,
                        }),
                );
            }
        }
        networks.sort_by_key(|network| std::cmp::Reverse(network.prefix_len()));
        networks
    }

    fn machine_value(&self, group: DefRef) -> Option<&crate::value::Value> {
        self.values
            .of(group.module, self.program.group_field(group, own::MACHINE)?)
            .first()
    }
}
