//! The variables `ssh_ports` and `closed_ssh_port` of roles. A machine's own rules cannot warn
//! about a closed port, because only managers need an open one.

use super::super::Evaluator;
use crate::hir::{DefRef, Program};
use crate::value::{Data, Origin, Value};

impl Evaluator<'_> {
    /// Returns 22, and each other port at which a machine of a group is known to run SSH.
    pub(super) fn ssh_ports(&mut self, group: DefRef) -> Value {
        let (program, origin) = (self.program, Origin::def(group));
        let mut ports = vec![Value::new(Data::Int(22), origin)];
        if let Some(config) = self.machine_config(group)
            // Hosts over SSH have a `port`.
            && let Some(position) = match program.path_of(config.def).as_str() {
                "ssh.Machine" => program.field_position(config.def, "port"),
                _ => program.field_position(config.def, "ssh_port"),
            }
        {
            ports.extend(config.fields.get(position).cloned());
            let members = self.population(group).map_or(0, |it| it.entries.len());
            for index in (0..).take(members) {
                let member = self.member_value(group, index);
                ports.extend(member.and_then(|it| it.override_at(position).cloned()));
            }
        }
        ports.retain(|port| matches!(port.data, Data::Int(_)));
        Value::new(Data::list(ports), origin)
    }

    /// Returns the SSH port of the first member of a group at Hetzner, if it is certain that no
    /// firewall opens it. On EC2, Session Manager needs no open port.
    pub(super) fn closed_ssh_port(&mut self, group: DefRef) -> Option<Value> {
        let program = self.program;
        let config = self.machine_config(group)?;
        if program.path_of(config.def) != "hetzner.Machine" {
            return None;
        }
        let member = self.member_value(group, 0)?;
        let field = |name| {
            let position = program.field_position(config.def, name)?;
            member.override_at(position).or(config.fields.get(position))
        };
        let (of_network, own_port) = (self.allow_of(field("network")?)?, field("ssh_port")?);
        let (port, origin) = match own_port.data {
            Data::Int(port) => (port, own_port.origin),
            Data::None => (22, of_network.origin),
            _ => return None,
        };
        if opens(program, &of_network, port)? {
            return None;
        }
        for firewall in items(field("firewalls")?)? {
            if opens(program, &self.allow_of(firewall)?, port)? {
                return None;
            }
        }
        Some(Value::new(Data::Int(port), origin))
    }

    /// Returns the field `allow` of a resource.
    fn allow_of(&mut self, reference: &Value) -> Option<Value> {
        let Data::Resource(resource) = reference.data else {
            return None;
        };
        Some(self.resource_field(
            resource,
            self.program.names.find("allow")?,
            reference.origin,
        ))
    }
}

/// Returns the items of a list that may be `none`. `None` if they are not known.
fn items(list: &Value) -> Option<&[Value]> {
    match &list.data {
        Data::List(items) => Some(items),
        Data::None => Some(&[]),
        _ => None,
    }
}

/// Tells whether one of the `rules` opens a TCP port. `None` if that is not known.
fn opens(program: &Program, rules: &Value, port: i64) -> Option<bool> {
    for rule in items(rules)? {
        let Data::Record(fields) = &rule.data else {
            return None;
        };
        let field = |text: &str| {
            let found = fields
                .iter()
                .find(|(name, _)| program.names.text(*name) == text);
            found.map(|(_, value)| &value.data)
        };
        let ports = match (field("port")?, field("to_port")) {
            (Data::Int(first), Some(Data::Int(last))) => *first..=*last,
            (Data::Int(only), None | Some(Data::None)) => *only..=*only,
            _ => return None,
        };
        let is_udp = matches!(field("protocol")?, Data::Str(name) if &**name == "udp");
        if ports.contains(&port) && !is_udp {
            return Some(true);
        }
    }
    Some(false)
}
