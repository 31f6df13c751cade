//! Resource configurations, and `with`.

use std::rc::Rc;

use super::{Evaluator, Flow};
use crate::diagnostics;
use crate::hir::{DefRef, ExprId, FieldTy, Item, TextSpan, Ty};
use crate::names::{FxIndexMap, Name};
use crate::value::{Data, Origin, Value, ValueMap};
use crate::walk::{nested, nested_fields};

impl<'a> Evaluator<'a> {
    /// `aws.Machine { … }`. Fields that are not set stay missing, because a member can set them.
    pub(super) fn construct(
        &mut self,
        module: u16,
        def: DefRef,
        items: &'a [Item],
        origin: Origin,
    ) -> Value {
        let mut fields = self.filled_fields(def, Value::new(Data::Missing, origin));
        if let Err(other) = self.set_fields(module, def, items, &mut fields) {
            return Value::new(other.data, origin);
        }
        self.fill_defaults(def, &mut fields, origin);
        Value::new(Data::config(def, fields), origin)
    }

    /// The fields of a configuration of the type `def`, all with the same value.
    pub(super) fn filled_fields(&self, def: DefRef, value: Value) -> Vec<Value> {
        vec![value; self.program.schema(def).fields.len()]
    }

    /// Sets the fields of a configuration.
    pub(crate) fn set_fields(
        &mut self,
        module: u16,
        def: DefRef,
        items: &'a [Item],
        fields: &mut [Value],
    ) -> Flow {
        self.set_once(module, items, &mut Vec::new())?;
        let program = self.program;
        let schema = program.schema(def);
        let is_component = program.component(def).is_some();
        let mut unknown = None;
        for item in items {
            match item {
                Item::Field { name, value, .. } => {
                    let Some(position) = schema.position(*name) else {
                        if *name != crate::names::own::NODE
                            && program.common_field(def, *name).is_none()
                        {
                            unknown = Some(*value);
                        }
                        continue;
                    };
                    let field = &schema.fields[position];
                    if field.is_runtime {
                        continue;
                    }
                    let value = self.eval(module, *value);
                    // The parameters of an instance are converted when it is created.
                    fields[position] = if is_component {
                        value
                    } else {
                        self.field_value(value, field)
                    };
                }
                Item::If(conditional) => match self.holds(module, conditional.condition) {
                    Ok(true) => self.set_fields(module, def, &conditional.items, fields)?,
                    Ok(false) => {}
                    Err(unknown) if matches!(unknown.data, Data::Unknown(_)) => {
                        for position in nested_fields(&conditional.items)
                            .filter_map(|(name, ..)| schema.position(name))
                        {
                            fields[position] = unknown.clone();
                        }
                    }
                    Err(error) => return Err(error),
                },
                Item::Entry { value, .. } => unknown = Some(*value),
                Item::Error => unknown = Some(ExprId(0)),
                _ => {}
            }
        }
        if let Some(unknown) = unknown {
            // An unknown field is probably a missing one with a wrong name.
            let error = Value::error(Origin::expr(module, unknown));
            for field in fields.iter_mut().filter(|field| field.is_missing()) {
                *field = error.clone();
            }
        }
        Ok(())
    }

    /// Reports a field that two `if`s with true conditions set.
    fn set_once(
        &mut self,
        module: u16,
        items: &'a [Item],
        seen: &mut Vec<(Name, TextSpan)>,
    ) -> Flow {
        let program = self.program;
        for item in items {
            let Item::If(conditional) = item else {
                continue;
            };
            if !matches!(self.holds(module, conditional.condition), Ok(true)) {
                continue;
            }
            for (name, span, _) in conditional.items.iter().filter_map(Item::as_field) {
                let Some((_, first)) = seen.iter().find(|(known, _)| *known == name) else {
                    seen.push((name, span));
                    continue;
                };
                let (span, first) = (program.span(module, span), program.span(module, *first));
                self.report.push(diagnostics::field_twice(
                    span,
                    first,
                    program.names.text(name),
                ));
                return Err(Value::error(self.span_origin(span)));
            }
            self.set_once(module, &conditional.items, seen)?;
        }
        Ok(())
    }

    /// Converts a value to the type of a field.
    pub(crate) fn field_value(&mut self, value: Value, field: &FieldTy) -> Value {
        let value = match self.program.any {
            // The checker may know only the type of the field in `std/any`.
            Some(_) => self.convert(value, &field.ty),
            None => self.convert_if_needed(value, &field.ty),
        };
        self.refined_field(value, field)
    }

    /// Sets missing fields to their default value or `none`.
    pub(crate) fn fill_defaults(&mut self, def: DefRef, fields: &mut [Value], origin: Origin) {
        let program = self.program;
        if program.component(def).is_some() {
            // The default value of a parameter can depend on other parameters.
            if program.module(origin.module).is_test {
                self.fill_secrets(def, fields, origin);
            }
            return;
        }
        for (field, value) in program.schema(def).fields.iter().zip(fields.iter_mut()) {
            if !value.is_missing() || field.is_runtime {
                continue;
            }
            if let Some(default) = field.default {
                *value = self.field_default(default, field);
            } else if matches!(field.ty, Ty::Opt(_)) {
                *value = self.absent(field, origin);
            }
        }
    }

    /// Gives placeholders to the secret parameters of an instance in a test, which has no secrets.
    fn fill_secrets(&self, def: DefRef, fields: &mut [Value], origin: Origin) {
        let program = self.program;
        for (field, value) in program.schema(def).fields.iter().zip(fields) {
            if value.is_missing() && field.default.is_none() && program.is_secret(&field.ty) {
                *value = Value::new(Data::secret(program.names.shared(field.name)), origin);
            }
        }
    }

    /// The value of a field of `std/any` that the type `def` lacks: its default, or `none`.
    pub(super) fn lacking_field(&mut self, def: DefRef, name: Name, origin: Origin) -> Value {
        match self.program.common_field(def, name) {
            Some(field) if let Some(default) = field.default => self.field_default(default, field),
            Some(_) => Value::new(Data::None, origin),
            None => Value::error(origin),
        }
    }

    /// `none` for an optional field, after its condition is checked.
    pub(crate) fn absent(&mut self, field: &FieldTy, origin: Origin) -> Value {
        self.refined_field(Value::new(Data::None, origin), field)
    }

    pub(super) fn with(
        &mut self,
        module: u16,
        expr: ExprId,
        base: ExprId,
        items: &'a [Item],
        origin: Origin,
    ) -> Value {
        let value = self.eval(module, base);
        match &value.data {
            Data::Config(config) => {
                let mut fields = config.fields.clone();
                let flow = self.set_fields(module, config.def, items, &mut fields);
                with_data(flow, origin, || Data::config(config.def, fields))
            }
            // A record that is used as a map.
            Data::Record(fields)
                if nested(items)
                    .iter()
                    .any(|item| matches!(item, Item::Entry { .. } | Item::For(_))) =>
            {
                let entries = self.as_entries(fields);
                self.with_entries(module, entries, items, origin)
            }
            Data::Record(fields) => {
                let mut fields = FxIndexMap::from_iter(fields.iter().cloned());
                let flow = self.replace_fields(module, items, &mut fields);
                with_data(flow, origin, || Data::record(fields))
            }
            Data::Map(entries) => self.with_entries(module, (**entries).clone(), items, origin),
            Data::Script(script) => {
                let changed = self.script_with(module, expr, script, items);
                Value::new(changed.unwrap_or_else(|other| other.data), origin)
            }
            _ => self.undecided(module, base, value, origin),
        }
    }

    /// The map of `entries` and of `items`, which override them.
    fn with_entries(
        &mut self,
        module: u16,
        mut entries: ValueMap,
        items: &'a [Item],
        origin: Origin,
    ) -> Value {
        let mut overriding = ValueMap::default();
        let flow = self.entries(module, items, &mut overriding);
        entries.extend(overriding);
        with_data(flow, origin, || Data::Map(Rc::new(entries)))
    }

    /// The fields of a record as the entries of a map.
    pub(super) fn as_entries(&self, fields: &[(Name, Value)]) -> ValueMap {
        fields
            .iter()
            .map(|(name, value)| (self.program.names.shared(*name), value.clone()))
            .collect()
    }

    fn replace_fields(
        &mut self,
        module: u16,
        items: &'a [Item],
        fields: &mut FxIndexMap<Name, Value>,
    ) -> Flow {
        self.set_once(module, items, &mut Vec::new())?;
        self.each_item(module, items, &mut |evaluator, item| {
            if let Some((name, _, value)) = item.as_field() {
                fields.insert(name, evaluator.eval(module, value));
            }
            Ok(())
        })
    }
}

/// The result of a change, or the value that prevents it.
pub(super) fn with_data(flow: Flow, origin: Origin, data: impl FnOnce() -> Data) -> Value {
    Value::new(flow.map_or_else(|other| other.data, |()| data()), origin)
}
