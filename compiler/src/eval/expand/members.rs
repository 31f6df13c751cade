//! The fields of a member: its own ones over those of the group's machine.

use std::rc::Rc;

use kit_lang::Span;

use super::{Entry, MemberValue};
use crate::check::GroupInfo;
use crate::codes;
use crate::eval::eval_stack::Task;
use crate::eval::{Evaluator, Slot};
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
        // The machine can use the IPs of members, so it comes before the slot is open.
        let machine = self.group_machine(def);
        match self.state(def).members.get(index as usize)? {
            Slot::Done(value) => return Some(value.clone()),
            Slot::Open => {
                self.cycle(Task::Member(def, index));
                return None;
            }
            Slot::New => {}
        }
        self.state(def).members[index as usize] = Slot::Open;
        let outer = self.begin(Task::Member(def, index));
        let entry = &population.entries[index as usize];
        if let Some(env) = &entry.env {
            self.stack.extend_from_slice(env);
        }
        let value = Rc::new(self.member_fields(def, &machine, (index, entry)));
        self.end(outer);
        self.state(def).members[index as usize] = Slot::Done(value.clone());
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
        let what = Task::Ip(def, index);
        if self.is_open(what) {
            self.cycle(what);
            let error = Value::error(Origin::def(def));
            self.state(def).ips.insert(index, error.clone());
            return Some(error);
        }
        let outer = self.begin(what);
        if let Some(env) = &entry.env {
            self.stack.extend_from_slice(env);
        }
        let ip = self.eval(def.module, written);
        self.end(outer);
        // A cycle may have set an error.
        Some(self.state(def).ips.entry(index).or_insert(ip).clone())
    }

    /// The place of the ID of a member.
    pub(crate) fn member_span(&self, def: DefRef, index: u32) -> Option<Span> {
        let population = self.known_population(def)?;
        Some(self.program.span(
            def.module,
            population.entries.get(index as usize)?.decl.span,
        ))
    }

    /// The fields of a member, if all of them are evaluated.
    fn known_member(&self, def: DefRef, index: u32) -> Option<&Rc<MemberValue>> {
        self.groups.get(&def)?.members.get(index as usize)?.value()
    }

    fn member_fields(
        &mut self,
        def: DefRef,
        machine: &Value,
        (index, entry): (u32, &Entry<'a>),
    ) -> MemberValue {
        let program = self.program;
        let origin = Origin::def(def);
        let described = match &machine.data {
            Data::Config(config) => Some(config.def),
            _ => self.group_info(def).and_then(|info| info.machine),
        };
        let Some(kind) = described else {
            let error = Value::error(origin);
            // The IP is needed to find duplicates.
            let ip = Item::field(&entry.decl.items, own::IP);
            let ip = ip.map_or_else(|| error.clone(), |ip| self.eval(def.module, ip));
            return MemberValue {
                ip,
                volume: error,
                overrides: Vec::new(),
            };
        };
        let schema = program.schema(kind);
        let mut field_values = std::mem::take(&mut self.scratch);
        // Each member resets the buffer, so it is initialized once for a group.
        if field_values.len() != schema.fields.len() {
            field_values.clear();
            field_values.resize(schema.fields.len(), Value::new(Data::Missing, origin));
        }
        let error = self
            .member_overrides(def, kind, (index, entry), &mut field_values)
            .err();
        let mut member = MemberValue {
            ip: Value::new(Data::None, origin),
            volume: Value::new(Data::None, origin),
            overrides: Vec::new(),
        };
        for (position, (field, own)) in schema.fields.iter().zip(&mut field_values).enumerate() {
            let is_given = !own.is_missing();
            let pinned = match field.name {
                own::IP => &mut member.ip,
                own::VOLUME => &mut member.volume,
                _ => {
                    // `none` instead of `none` is not an override.
                    let is_same = own.is_none()
                        && matches!(&machine.data, Data::Config(config)
                            if config.fields[position].is_none());
                    if is_same {
                        own.data = Data::Missing;
                    } else if is_given {
                        member.overrides.push((
                            position,
                            std::mem::replace(own, Value::new(Data::Missing, origin)),
                        ));
                    }
                    continue;
                }
            };
            *pinned = match (&error, &machine.data) {
                _ if is_given => std::mem::replace(own, Value::new(Data::Missing, origin)),
                (Some(error), _) => error.clone(),
                (None, Data::Config(config)) => config.fields[position].clone(),
                (None, Data::Unknown(unknown)) => {
                    Value::new(Data::Unknown(*unknown), machine.origin)
                }
                (None, _) => Value::error(machine.origin),
            };
        }
        self.scratch = field_values;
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
        let outer = entry.env.is_some().then(|| self.begin_member());
        let mut unknown = false;
        for item in items {
            let Item::Field {
                name, value: expr, ..
            } = item
            else {
                continue;
            };
            let Some(position) = schema.position(*name) else {
                unknown |= *name != own::NODE && self.program.common_field(kind, *name).is_none();
                continue;
            };
            let field = &schema.fields[position];
            if field.is_runtime {
                continue;
            }
            overrides[position] = match &known_ip {
                Some(ip) if *name == own::IP => self.field_value(ip.clone(), field),
                _ => self.cached_field(module, *expr, field),
            };
            if *name == own::IP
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
            (ResourceKind::Member, "id") => match self.population(def) {
                Ok(population) => population
                    .entries
                    .get(index as usize)
                    .map(|entry| Value::new(Data::Str(entry.id.clone()), origin)),
                Err(other) => Some(Value::new(other.data, origin)),
            },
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
                        _ if self.is_unset_on_member(def, index, name, value) => {
                            self.missing_identity(name, origin)
                        }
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
        let program = self.program;
        let config = self.machine_config(resource.def)?;
        let schema = program.schema(config.def);
        let Some(position) = schema.position(name) else {
            return Some(self.lacking_field(config.def, name, origin));
        };
        if schema.fields[position].is_runtime {
            return Some(self.runtime_field(resource, name, origin));
        }
        let member = self.member_value(resource.def, resource.index)?;
        Some(match name {
            own::IP => member.ip.clone(),
            own::VOLUME => member.volume.clone(),
            _ => member
                .override_at(position)
                .unwrap_or(&config.fields[position])
                .clone(),
        })
    }

    fn volume_field(&mut self, resource: Resource, name: Name, origin: Origin) -> Option<Value> {
        let program = self.program;
        let member = self.member_value(resource.def, resource.index)?;
        let Data::Config(volume) = &member.volume.data else {
            return None;
        };
        let schema = program.schema(volume.def);
        let Some(position) = schema.position(name) else {
            return Some(self.lacking_field(volume.def, name, origin));
        };
        if schema.fields[position].is_runtime {
            return Some(self.runtime_field(resource, name, origin));
        }
        Some(volume.fields[position].clone())
    }

    /// True if a member lacks an IP or volume that it sets according to its type: the value is
    /// `none`.
    fn is_unset_on_member(&mut self, def: DefRef, index: u32, field: Name, value: &Value) -> bool {
        if self.is_presence_test || !value.is_none() {
            return false;
        }
        let population = self.population(def).ok();
        let id = population.and_then(|population| {
            self.program
                .names
                .find(&population.entries.get(index as usize)?.id)
        });
        self.group_info(def)
            .is_some_and(|info| info.owns(id, field))
    }

    fn missing_identity(&mut self, field: Name, origin: Origin) -> Value {
        let field = self.program.names.text(field);
        self.fail_at(codes::MAY_BE_NONE, origin, || {
            format!("the `{field}` of this member is `none`")
        })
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
            return Err(self.fail_at(codes::POPULATION, origin, || {
                format!("the group `{group}` has a count, so its machines cannot be iterated")
            }));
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
            let id = self
                .known_population(resource.def)
                .and_then(|known| known.entries.get(resource.index as usize));
            id.map_or_else(String::new, |entry| format!("{name}.{}", entry.id))
        };
        match resource.kind {
            ResourceKind::Resource | ResourceKind::Group | ResourceKind::Members => name,
            ResourceKind::Entry => {
                let described =
                    match &self.slots[resource.def.module as usize][resource.def.index as usize] {
                        Slot::Done(Value {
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
