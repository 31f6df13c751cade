//! The fields of a member: its own ones over those of the group's machine.

use std::rc::Rc;

use kit_lang::Span;

use super::{Entry, MemberValue};
use crate::check::GroupInfo;
use crate::codes;
use crate::eval::Evaluator;
use crate::eval::eval_stack::Task;
use crate::hir::{DefRef, ExprId, Item};
use crate::names::{Name, own};
use crate::value::{Data, Origin, Resource, ResourceConfig, ResourceKind, Value};

/// Fields of members and groups, and addresses of resources.
impl<'a> Evaluator<'a> {
    /// The machine configuration of a group, without the fields of members. None if its type is
    /// unknown.
    pub(crate) fn machine_config(&mut self, def: DefRef) -> Option<Rc<ResourceConfig>> {
        let machine = self.group_machine(def);
        if let Data::Config(config) = &machine.data {
            return Some(Rc::clone(config));
        }
        // The type can be known although the configuration is not.
        let kind = self.group_info(def)?.machine?;
        let open = if matches!(machine.data, Data::Unknown(_)) {
            machine.data
        } else {
            Data::Error
        };
        let fields = self.filled_fields(kind, Value::new(open, machine.origin));
        Some(Rc::new(ResourceConfig { def: kind, fields }))
    }

    /// The facts that the checker has found about a group.
    pub(super) fn group_info(&self, def: DefRef) -> Option<&'a GroupInfo> {
        self.checked.group(self.program.written_def(def))
    }

    /// The fields of a member.
    pub(crate) fn member_value(&mut self, def: DefRef, index: u32) -> Option<Rc<MemberValue>> {
        if let Some(value) = self.known_member(def, index) {
            return Some(value.clone());
        }
        let population = self.population(def).ok()?;
        // The machine can use the IPs of members, so it comes before the task of the member.
        let machine = self.machine_config(def);
        if let Some(value) = self.state(def).members.get(index as usize)? {
            return Some(value.clone());
        }
        let entry = &population.entries[index as usize];
        let value = self.run(Task::Member(def, index), |evaluator| {
            evaluator.stack.extend_from_slice(&entry.env);
            Rc::new(evaluator.member_fields(def, machine.as_deref(), (index, entry)))
        });
        let value = value.ok()?;
        self.state(def).members[index as usize] = Some(value.clone());
        Some(value)
    }

    /// The IP that is set in a member. It is evaluated separately, because the machine can use it.
    fn declared_ip(&mut self, def: DefRef, index: u32) -> Option<Value> {
        if let Some(ip) = self.state(def).ips.get(&index) {
            return Some(ip.clone());
        }
        let population = self.population(def).ok()?;
        let entry = population.entries.get(index as usize)?;
        let written = Item::field(&entry.decl.items, own::IP)?;
        let ip = self.run(Task::Ip(def, index), |evaluator| {
            evaluator.stack.extend_from_slice(&entry.env);
            evaluator.eval(def.module, written)
        });
        let ip = ip.unwrap_or_else(|error| error);
        // A cycle may have set an error.
        Some(self.state(def).ips.entry(index).or_insert(ip).clone())
    }

    /// The place of the ID of a member.
    pub(crate) fn member_span(&self, def: DefRef, index: u32) -> Option<Span> {
        Some(
            self.program
                .span(def.module, self.known_entry(def, index)?.decl.span),
        )
    }

    /// A member's ID and declaration. Each index comes from a population that is known.
    pub(super) fn known_entry(&self, def: DefRef, index: u32) -> Option<&Entry<'a>> {
        self.known_population(def)?.entries.get(index as usize)
    }

    /// The fields of a member, if all of them are evaluated.
    fn known_member(&self, def: DefRef, index: u32) -> Option<&Rc<MemberValue>> {
        self.groups.get(&def)?.members.get(index as usize)?.as_ref()
    }

    fn member_fields(
        &mut self,
        def: DefRef,
        machine: Option<&ResourceConfig>,
        (index, entry): (u32, &Entry<'a>),
    ) -> MemberValue {
        let origin = Origin::def(def);
        let unset = Value::new(machine.map_or(Data::Error, |_| Data::None), origin);
        let mut member = MemberValue {
            ip: unset.clone(),
            volume: unset,
            overrides: Vec::new(),
        };
        let Some(machine) = machine else {
            // The IP is needed to find duplicates.
            if let Some(ip) = Item::field(&entry.decl.items, own::IP) {
                member.ip = self.eval(def.module, ip);
            }
            return member;
        };
        let mut own_values = self.filled_fields(machine.def, Value::new(Data::Missing, origin));
        let error = self
            .member_overrides(def, machine.def, (index, entry), &mut own_values)
            .err();
        let fields = self
            .program
            .schema(machine.def)
            .fields
            .iter()
            .zip(own_values);
        for (position, (field, own_value)) in fields.enumerate() {
            let inherited = &machine.fields[position];
            let own_value = Some(own_value).filter(|own_value| !own_value.is_missing());
            let otherwise = || error.as_ref().unwrap_or(inherited).clone();
            match (field.name, own_value) {
                (own::IP, own_value) => member.ip = own_value.unwrap_or_else(otherwise),
                (own::VOLUME, own_value) => member.volume = own_value.unwrap_or_else(otherwise),
                // `none` instead of `none` is not an override.
                (_, Some(own_value)) if !(own_value.is_none() && inherited.is_none()) => {
                    member.overrides.push((position, own_value))
                }
                _ => {}
            }
        }
        member
    }

    /// Evaluates the fields that a member sets. Those that are the same in each iteration of a
    /// `for` are evaluated once.
    fn member_overrides(
        &mut self,
        def: DefRef,
        kind: DefRef,
        (index, entry): (u32, &Entry<'a>),
        overrides: &mut [Value],
    ) -> Result<(), Value> {
        let module = def.module;
        let items = &entry.decl.items;
        if items.iter().any(|item| !matches!(item, Item::Field { .. })) {
            return self.set_fields(module, kind, items, overrides);
        }
        let known_ip = self.state(def).ips.get(&index).cloned();
        let schema = self.program.schema(kind);
        let outer = (!entry.env.is_empty()).then(|| self.begin_member());
        let mut unknown = false;
        for (name, _, expr) in items.iter().filter_map(Item::as_field) {
            let Some(position) = schema.position(name) else {
                unknown |= name != own::NODE && self.program.common_field(kind, name).is_none();
                continue;
            };
            let field = &schema.fields[position];
            if field.is_runtime {
                continue;
            }
            overrides[position] = match &known_ip {
                Some(ip) if name == own::IP => self.field_value(ip.clone(), field),
                _ => self.cached_field(module, expr, field),
            };
            if name == own::IP
                && let Some(error) = self.state(def).ips.get(&index).filter(|ip| ip.is_error())
            {
                // A cycle.
                overrides[position] = error.clone();
            }
        }
        if let Some(outer) = outer {
            self.end_member(outer);
        }
        if unknown {
            // An unknown field is probably a missing one with a wrong name.
            for field in overrides.iter_mut().filter(|field| field.is_missing()) {
                field.data = Data::Error;
            }
        }
        Ok(())
    }

    /// A field of a group, a member, or its machine or volume.
    pub(crate) fn group_resource_field(
        &mut self,
        resource: Resource,
        name: Name,
        origin: Origin,
    ) -> Value {
        let program = self.program;
        let text = program.names.text(name);
        let Resource { kind, def, index } = resource;
        let part = |kind| Value::new(Data::Resource(Resource { kind, ..resource }), origin);
        let found = match (kind, text) {
            (ResourceKind::Group | ResourceKind::Members, "count") => Some(self.group_count(def)),
            (ResourceKind::Group, "members") => Some(part(ResourceKind::Members)),
            (ResourceKind::Group, "name") => Some(Value::new(
                Data::Str(program.names.shared(program.def(def).name)),
                origin,
            )),
            (ResourceKind::Group, _) if matches!(self.group_exists(def), Ok(false)) => {
                Some(self.absent_group(def, origin))
            }
            // A member with the name of a field comes first.
            (ResourceKind::Group, _)
                if self
                    .group_info(def)
                    .is_none_or(|info| !info.members.contains_key(&name)) =>
            {
                match name {
                    own::MACHINE => Some(self.group_machine(def)),
                    _ => self.role_field(def, name),
                }
            }
            (ResourceKind::Group, _) => match self.population(def) {
                Ok(population) => population
                    .by_id
                    .get(text)
                    .map(|index| member_reference(def, *index, origin)),
                Err(other) => Some(Value::new(other.data, origin)),
            },
            (ResourceKind::Member, "id") => self
                .known_entry(def, index)
                .map(|entry| Value::new(Data::Str(entry.id.clone()), origin)),
            (ResourceKind::Member, "machine") => Some(part(ResourceKind::Machine)),
            (ResourceKind::Member, "ip")
                if self.known_member(def, index).is_none()
                    && let Some(ip) = self.declared_ip(def, index) =>
            {
                Some(ip)
            }
            (ResourceKind::Member, "ip" | "volume") => {
                self.member_value(def, index).map(|member| {
                    let value = if name == own::IP {
                        &member.ip
                    } else {
                        &member.volume
                    };
                    match &value.data {
                        _ if self.is_unset_on_member(def, index, name, value) => self.fail_at(
                            codes::MAY_BE_NONE,
                            origin,
                            format!("the `{text}` of this member is `none`"),
                        ),
                        _ if name == own::IP => value.clone(),
                        Data::Config(_) => part(ResourceKind::Volume),
                        other => Value::new(other.clone(), origin),
                    }
                })
            }
            (ResourceKind::Machine, _) => self.machine_field(resource, name, origin),
            (ResourceKind::Volume, _) => self.volume_field(resource, name, origin),
            _ => None,
        };
        found.unwrap_or_else(|| Value::error(origin))
    }

    fn machine_field(&mut self, resource: Resource, name: Name, origin: Origin) -> Option<Value> {
        let config = self.machine_config(resource.def)?;
        let field = self.program.schema(config.def).field(name);
        // Runtime fields do not depend on the member, which may use them.
        if field.is_none_or(|field| field.is_runtime) {
            return Some(self.config_value(resource, &config, name, origin));
        }
        let machine = self
            .member_value(resource.def, resource.index)?
            .machine(self.program, &config);
        Some(self.config_value(resource, &machine, name, origin))
    }

    fn volume_field(&mut self, resource: Resource, name: Name, origin: Origin) -> Option<Value> {
        match &self.member_value(resource.def, resource.index)?.volume.data {
            Data::Config(volume) => Some(self.config_value(resource, volume, name, origin)),
            _ => None,
        }
    }

    /// True if a member lacks an IP or volume that it sets according to its type: the value is
    /// `none`.
    fn is_unset_on_member(&self, def: DefRef, index: u32, field: Name, value: &Value) -> bool {
        if self.is_presence_test || !value.is_none() {
            return false;
        }
        let id = self
            .known_entry(def, index)
            .and_then(|entry| self.program.names.find(&entry.id));
        self.group_info(def)
            .is_some_and(|info| info.owns(id, field))
    }

    /// `managers.members["m1"]`
    pub(crate) fn member_by_id(
        &mut self,
        module: u16,
        at: ExprId,
        def: DefRef,
        id: &str,
        origin: Origin,
    ) -> Value {
        match self.population(def) {
            Ok(population) => match population.by_id.get(id) {
                Some(index) => member_reference(def, *index, origin),
                None => {
                    let keys = population.by_id.keys().map(|key| &**key);
                    let message =
                        format!("the group `{}` has no member", self.program.path_of(def));
                    self.unknown_key(module, at, id, keys, &message)
                }
            },
            Err(other) => Value::new(other.data, origin),
        }
    }

    /// The IDs and members of a group, for a `for`.
    pub(crate) fn member_resources(
        &mut self,
        resource: Resource,
        origin: Origin,
    ) -> Result<Vec<(Value, Value)>, Value> {
        if resource.kind != ResourceKind::Members {
            return Err(Value::error(origin));
        }
        if self.count_field(resource.def).is_some() {
            let group = self.program.path_of(resource.def);
            return Err(self.fail_at(
                codes::POPULATION,
                origin,
                format!("the group `{group}` has a count, so its machines cannot be iterated"),
            ));
        }
        let population = self.population(resource.def)?;
        let all = (0..).zip(&population.entries).map(|(index, entry)| {
            (
                Value::new(Data::Str(entry.id.clone()), origin),
                member_reference(resource.def, index, origin),
            )
        });
        Ok(all.collect())
    }

    /// The address of a resource in the graph and in commands.
    pub(crate) fn address(&self, resource: Resource) -> String {
        let name = self.program.path_of(resource.def);
        let member = || {
            let id = self.known_entry(resource.def, resource.index);
            id.map_or_else(String::new, |entry| format!("{name}.{}", entry.id))
        };
        match resource.kind {
            ResourceKind::Resource | ResourceKind::Group | ResourceKind::Members => name,
            ResourceKind::Entry => {
                let described =
                    match &self.slots[resource.def.module as usize][resource.def.index as usize] {
                        Some(Value {
                            data: Data::Map(entries),
                            ..
                        }) => entries
                            .get_index(resource.index as usize)
                            .map(|(key, _)| &**key),
                        _ => None,
                    };
                format!("{name}[\"{}\"]", described.unwrap_or_default())
            }
            ResourceKind::Member => member(),
            ResourceKind::Machine => format!("{}.machine", member()),
            ResourceKind::Volume => format!("{}.volume", member()),
        }
    }
}

fn member_reference(group: DefRef, index: u32, origin: Origin) -> Value {
    Value::new(
        Data::Resource(Resource::new(ResourceKind::Member, group, index)),
        origin,
    )
}
