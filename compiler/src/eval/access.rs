//! Names, fields and indexes.

use std::rc::Rc;

use kit_lang::Diagnostic;

use super::Evaluator;
use crate::codes;
use crate::hir::{DefKind, DefRef, ExprId, Program};
use crate::names::Name;
use crate::report::suggest;
use crate::value::{
    Data, Origin, Resource, ResourceConfig, ResourceKind, RuntimeValue, Value, ValueMap,
    range_length,
};
use crate::walk::all_parts;

impl<'a> Evaluator<'a> {
    /// The value of a name. A declared resource is a reference, not its configuration.
    pub(super) fn named(&mut self, def: DefRef, origin: Origin) -> Value {
        let reference = |kind, index| Data::Resource(Resource { kind, def, index });
        let data = match &self.program.def(def).kind {
            DefKind::Param { .. } | DefKind::Let { .. } => return self.def_value(def),
            DefKind::Group { .. } => reference(ResourceKind::Group, 0),
            DefKind::Resource { .. } => match self.def_value(def).data {
                Data::Map(entries) => {
                    let entry = |(index, (key, value)): (u32, (&Rc<str>, &Value))| {
                        let data = if value.is_unresolved() {
                            value.data.clone()
                        } else {
                            reference(ResourceKind::Entry, index)
                        };
                        (key.clone(), Value::new(data, value.origin))
                    };
                    Data::map((0..).zip(entries.iter()).map(entry))
                }
                Data::None => Data::None,
                Data::Unknown(unknown)
                    if self
                        .checked
                        .is_optional_resource(self.program.written_def(def)) =>
                {
                    Data::Unknown(unknown)
                }
                // The resource exists, also if its configuration is unknown.
                Data::Config(_) | Data::Unknown(_) => reference(ResourceKind::Resource, 0),
                _ => Data::Error,
            },
            _ => Data::Error,
        };
        Value::new(data, origin)
    }

    pub(super) fn field(
        &mut self,
        module: u16,
        expr: ExprId,
        base: ExprId,
        name: Name,
        origin: Origin,
    ) -> Value {
        let is_presence_test = std::mem::take(&mut self.is_presence_test);
        let value = self.eval(module, base);
        self.is_presence_test = is_presence_test;
        self.at = Some((module, expr));
        let program = self.program;
        let error = Value::error(origin);
        match &value.data {
            Data::Record(fields) => fields
                .iter()
                .find(|(known, _)| *known == name)
                .map_or(error, |(_, value)| value.clone()),
            Data::Config(config) => {
                let Some(position) = program.schema(config.def).position(name) else {
                    return self.lacking_field(config.def, name, origin);
                };
                match &config.fields[position] {
                    value if value.is_missing() => self.unset_field(module, expr, config, name),
                    // The fields of an instance are converted when it is created.
                    value if program.component(config.def).is_some() => {
                        let ty = &program.schema(config.def).fields[position].ty;
                        self.convert(value.clone(), ty)
                    }
                    value => value.clone(),
                }
            }
            Data::Resource(resource) => self.resource_field(*resource, name, origin),
            Data::Unknown(_) | Data::Runtime(_) => self.undecided(module, expr, value, origin),
            data => {
                if let Data::Map(entries) = data {
                    self.count_parts(entries.len());
                }
                match self.attribute(data, name, origin, value.origin) {
                    Some(value) => value,
                    None if matches!(data, Data::Range(..) | Data::Cidr(_)) => {
                        self.overflow(module, expr)
                    }
                    None => error,
                }
            }
        }
    }

    /// A field that a configuration does not set: a constant default value, `none`, or an error.
    fn unset_field(
        &mut self,
        module: u16,
        expr: ExprId,
        config: &ResourceConfig,
        name: Name,
    ) -> Value {
        let program = self.program;
        if let Some(field) = program.schema(config.def).field(name) {
            match field.default {
                Some(default) if is_constant(program, default.module, default.expr) => {
                    return self.field_default(default, field);
                }
                None if program.is_optional(&field.ty) => {
                    return Value::new(Data::None, Origin::expr(module, expr));
                }
                _ => {}
            }
        }
        let (kind, name) = (program.path_of(config.def), program.names.text(name));
        let message = format!("this configuration of `{kind}` does not set `{name}`");
        let help = "set it there, or read it from the declared resource";
        self.fail(codes::MISSING_FIELD, module, expr, message, Some(help))
    }

    /// A field of a declared resource: from its configuration, or known only at run time.
    pub(crate) fn resource_field(
        &mut self,
        resource: Resource,
        name: Name,
        origin: Origin,
    ) -> Value {
        let program = self.program;
        let error = Value::error(origin);
        if resource.is_of_group() {
            return self.group_resource_field(resource, name, origin);
        }
        let value = self.config_of(resource);
        match &value.data {
            Data::Config(config) if program.component(config.def).is_some() => {
                let instance = self.instance(resource, config, value.origin);
                let offered = instance.and_then(|instance| program.offered(instance, name));
                offered.map_or(error, |offered| self.def_value(offered))
            }
            Data::Config(config) => match self.config_value(resource, config, name, origin) {
                value if value.is_missing() => error,
                value => value,
            },
            Data::Unknown(unknown) => Value::new(Data::Unknown(*unknown), origin),
            _ => error,
        }
    }

    /// A field of `resource`, whose configuration is `config`.
    pub(super) fn config_value(
        &mut self,
        resource: Resource,
        config: &ResourceConfig,
        name: Name,
        origin: Origin,
    ) -> Value {
        let schema = self.program.schema(config.def);
        match schema.position(name) {
            Some(position) if schema.fields[position].is_runtime => {
                self.runtime_field(resource, name, origin)
            }
            Some(position) => config.fields[position].clone(),
            None => self.lacking_field(config.def, name, origin),
        }
    }

    pub(super) fn config_of(&mut self, resource: Resource) -> Value {
        let value = self.def_value(resource.def);
        match (&value.data, resource.kind) {
            (Data::Map(entries), ResourceKind::Entry) => entries
                .get_index(resource.index as usize)
                .map_or(value.clone(), |(_, value)| value.clone()),
            _ => value,
        }
    }

    /// A field that is known only at run time. The graph refers to it by address.
    pub(crate) fn runtime_field(
        &mut self,
        resource: Resource,
        name: Name,
        origin: Origin,
    ) -> Value {
        let address = format!(
            "{}.{}",
            self.address(resource),
            self.program.names.text(name)
        );
        self.uses_runtime_field_of_group |= resource.is_of_group();
        Value::new(
            Data::Runtime(Rc::new(RuntimeValue::Field(resource, address))),
            origin,
        )
    }

    pub(super) fn index(
        &mut self,
        module: u16,
        expr: ExprId,
        base: ExprId,
        index: ExprId,
        origin: Origin,
    ) -> Value {
        let value = self.eval(module, base);
        let key = self.eval(module, index);
        self.at = Some((module, expr));
        for side in [&value, &key] {
            if side.is_opaque() {
                return self.undecided(module, expr, side.clone(), origin);
            }
        }
        let out_of_range = |evaluator: &mut Self, position: i64, count: usize| {
            let message =
                format!("index {position} is out of range: the list has {count} elements");
            evaluator.fail(
                codes::NO_ENTRY,
                module,
                index,
                message,
                Some("the first index is 0"),
            )
        };
        match (&value.data, &key.data) {
            (Data::List(items), Data::Int(position)) => {
                let item = usize::try_from(*position)
                    .ok()
                    .and_then(|position| items.get(position));
                item.cloned()
                    .unwrap_or_else(|| out_of_range(self, *position, items.len()))
            }
            (Data::Range(first, last), Data::Int(position)) => {
                match first
                    .checked_add(*position)
                    .filter(|number| *position >= 0 && number <= last)
                {
                    Some(number) => Value::new(Data::Int(number), origin),
                    None => out_of_range(self, *position, range_length(*first, *last)),
                }
            }
            (Data::Map(entries), Data::Str(wanted)) => self.entry(module, index, entries, wanted),
            (Data::Record(fields), Data::Str(wanted)) => {
                self.entry(module, index, &self.as_entries(fields), wanted)
            }
            (Data::Resource(resource), Data::Str(wanted))
                if resource.kind == ResourceKind::Members =>
            {
                self.member_by_id(module, index, resource.def, wanted, origin)
            }
            _ => Value::error(origin),
        }
    }

    /// The entry of a map with the key `wanted`, which is the value of `key`.
    fn entry(&mut self, module: u16, key: ExprId, entries: &ValueMap, wanted: &str) -> Value {
        let keys = entries.keys().map(|key| &**key);
        entries
            .get(wanted)
            .cloned()
            .unwrap_or_else(|| self.unknown_key(module, key, wanted, keys, "the map has no key"))
    }

    pub(crate) fn unknown_key<'k>(
        &mut self,
        module: u16,
        key: ExprId,
        wanted: &str,
        keys: impl Iterator<Item = &'k str>,
        message: &str,
    ) -> Value {
        self.reject(codes::NO_ENTRY, module, key, |span| {
            let error = Diagnostic::error(codes::NO_ENTRY, span, format!("{message} \"{wanted}\""));
            suggest(error, wanted, keys, "keys")
        })
    }
}

/// True for a literal, and a list, record or configuration of literals.
pub(super) fn is_constant(program: &Program, module: u16, expr: ExprId) -> bool {
    let expr = program.expr(module, expr);
    expr.is_literal() && all_parts(expr, |part| is_constant(program, module, part))
}
