//! Conversion of values to a type: default values are added, records become maps or resource
//! configurations, conditions are checked.

use kit_lang::{Code, Span};

use super::{Evaluator, Mode};
use crate::hir::{DefKind, DefRef, ExprId, FieldTy, Lit, Program, RecordTy, Ty};
use crate::places::{self, Places};
use crate::value::{Data, Origin, OriginKind, ResourceConfig, Value, ValueMap, show_value};
use crate::{codes, diagnostics};

/// The code and the place of failed conditions in a converted value.
#[derive(Debug, Clone)]
pub(crate) struct ErrorSite {
    pub(crate) code: Code,
    /// The place of a value from outside of the file. None for the origin of the value.
    pub(crate) places: Option<Places>,
}

impl Default for ErrorSite {
    fn default() -> Self {
        Self {
            code: codes::REFINEMENT,
            places: None,
        }
    }
}

impl ErrorSite {
    pub(super) fn at(code: Code, span: Span) -> Self {
        Self {
            code,
            places: Some(Places::at(span)),
        }
    }

    /// The site of a part of the value.
    pub(super) fn inside(&self, step: &str) -> Self {
        let places = self.places.as_ref().map(|places| places.step(step).clone());
        Self { places, ..*self }
    }
}

impl Evaluator<'_> {
    /// Converts a value that is written in a file to a type.
    pub(super) fn convert(&mut self, value: Value, ty: &Ty) -> Value {
        self.coerce(value, ty, &ErrorSite::default())
    }

    /// Like [`Self::convert`], but skips types that the checker has checked completely.
    #[inline]
    pub(super) fn convert_if_needed(&mut self, value: Value, ty: &Ty) -> Value {
        if self.program.needs_coercion(ty) {
            self.convert(value, ty)
        } else {
            value
        }
    }

    /// Evaluates an expression, and converts its value if it has a declared type.
    pub(super) fn eval_as(&mut self, module: u16, expr: ExprId, ty: Option<&Ty>) -> Value {
        let value = self.eval(module, expr);
        match ty {
            Some(ty) => self.convert(value, ty),
            None => value,
        }
    }

    /// The place of an error in the value with this origin.
    pub(super) fn error_span(&self, site: &ErrorSite, origin: Origin) -> Span {
        site.places
            .as_ref()
            .map_or_else(|| self.origin_span(origin), |places| places.span)
    }

    /// Converts a value to a type.
    pub(crate) fn coerce(&mut self, value: Value, ty: &Ty, site: &ErrorSite) -> Value {
        if value.is_opaque() {
            if self.mode == Mode::Policy {
                self.report_skipped_rule(&value, ty);
            }
            return value;
        }
        self.steps += 1;
        if self.steps >= super::MAX_STEPS {
            // The next expression reports it.
            return Value::error(value.origin);
        }
        let program = self.program;
        // From a file in the language, not from JSON.
        let is_written = site.places.is_none() || value.origin.kind == OriginKind::Expr;
        match (ty, &value.data) {
            (Ty::Alias(def), _) => {
                let DefKind::Type { ty, refinement } = &program.def(*def).kind else {
                    return self.coerce(value, program.alias_target(*def), site);
                };
                let value = self.coerce(value, ty, site);
                self.refined(value, refinement.as_ref(), site, "")
            }
            (Ty::Error | Ty::Any, _) | (Ty::Opt(_) | Ty::None, Data::None) => value,
            (Ty::Opt(inner), _) => self.coerce(value, inner, site),
            // Secrets are hidden before, and a secret in a file is an error.
            (Ty::Secret(_), _) => Value::error(value.origin),
            (ty, _) if ty.is_scalar() && self.is_of(&value, ty) => value,
            (Ty::Script, Data::Script(_))
            | (Ty::Ref(_) | Ty::Group(_) | Ty::Members(_) | Ty::Member(_), Data::Resource(_)) => {
                value
            }
            (Ty::List(element), Data::List(items)) => {
                // The checker has checked the values of the file.
                if site.places.is_none() && !program.needs_coercion(element) {
                    return value;
                }
                let coerced = |(index, item): (usize, &Value)| {
                    self.coerce(item.clone(), element, &site.inside(&places::element(index)))
                };
                Value::new(
                    Data::list(items.iter().enumerate().map(coerced)),
                    value.origin,
                )
            }
            (Ty::List(element), Data::Range(..)) if matches!(**element, Ty::Int | Ty::Error) => {
                value
            }
            (Ty::List(_), Data::Range(first, last)) => {
                self.coerce_range(*first, *last, value.origin, ty, site)
            }
            (Ty::Map(of), Data::Record(fields)) => Value::new(
                self.coerce_entries(&self.as_entries(fields), of, site),
                value.origin,
            ),
            (Ty::Map(of), Data::Map(entries)) => {
                if site.places.is_none() && !program.needs_coercion(of) {
                    return value;
                }

                Value::new(self.coerce_entries(entries, of, site), value.origin)
            }
            (Ty::Record(record), Data::Record(_)) => self.coerce_record(value, record, site),
            // A record with an `if`.
            (Ty::Record(record), Data::Map(entries)) if is_written => {
                let value = Value::new(named(program, record, entries), value.origin);
                self.coerce_record(value, record, site)
            }
            (Ty::Config(def), Data::Map(entries)) if is_written => {
                let value = Value::new(named(program, program.schema(*def), entries), value.origin);
                self.coerce_config(value, *def)
            }
            (Ty::Config(def), Data::Record(_)) => self.coerce_config(value, *def),
            (Ty::Config(def), Data::Config(config)) if config.def == *def => {
                self.complete(&config.fields, *def, value.origin, None);
                value
            }
            // The group that uses the machine checks it, with the fields of its members.
            (Ty::Config(def), Data::Config(config)) if program.is_config_of(config.def, *def) => {
                value
            }
            (Ty::Config(def), Data::Config(config)) if program.is_config_of(*def, config.def) => {
                let value = Value::new(set_fields_of(program, config), value.origin);
                self.coerce_config(value, *def)
            }
            (Ty::Union(alternatives), _) => {
                match alternatives.iter().find(|one| self.is_of(&value, one)) {
                    Some(one) => self.coerce(value, one, site),
                    None => self.not_of_type(&value, ty, site),
                }
            }
            _ => self.not_of_type(&value, ty, site),
        }
    }

    /// Converts a range to the list type `ty`.
    fn coerce_range(
        &mut self,
        first: i64,
        last: i64,
        origin: Origin,
        ty: &Ty,
        site: &ErrorSite,
    ) -> Value {
        if last.saturating_sub(first) >= super::MAX_ELEMENTS as i64 {
            let span = self.error_span(site, origin);
            let message = format!("more than {} elements", super::MAX_ELEMENTS);
            self.report.error(codes::TOO_MUCH, span, message);
            return Value::error(origin);
        }
        let numbers = (first..=last).map(|number| Value::new(Data::Int(number), origin));
        self.coerce(Value::new(Data::list(numbers), origin), ty, site)
    }

    /// Returns a map of `entries`, each converted to the type `of`.
    fn coerce_entries(&mut self, entries: &ValueMap, of: &Ty, site: &ErrorSite) -> Data {
        Data::map(entries.iter().map(|(key, entry)| {
            (
                key.clone(),
                self.coerce(entry.clone(), of, &site.inside(key)),
            )
        }))
    }

    /// True if a scalar value has a type. Conditions are not checked.
    pub(super) fn is_of(&self, value: &Value, ty: &Ty) -> bool {
        match (self.program.strip(ty), &value.data) {
            (Ty::Bool, Data::Bool(_))
            | (Ty::Int, Data::Int(_))
            | (Ty::Str, Data::Str(_))
            | (Ty::Ip, Data::Ip(_))
            | (Ty::Cidr, Data::Cidr(_))
            | (Ty::Bytes, Data::Bytes(_))
            | (Ty::Duration, Data::Duration(_))
            | (Ty::Percent, Data::Percent(_)) => true,
            (Ty::Lit(Lit::Str(wanted)), Data::Str(text)) => wanted == text,
            (Ty::Lit(Lit::Int(wanted)), Data::Int(number)) => wanted == number,
            (Ty::Union(alternatives), _) => alternatives.iter().any(|one| self.is_of(value, one)),
            _ => false,
        }
    }

    /// Reports a value of the wrong type, of which the checker knew only the type in `std/any`.
    fn not_of_type(&mut self, value: &Value, ty: &Ty, site: &ErrorSite) -> Value {
        let program = self.program;
        let span = self.error_span(site, value.origin);
        let (expected, found) = (program.show(ty), show_value(program, value));
        self.report
            .push(diagnostics::mismatch(span, "", &expected, &found));
        Value::error(value.origin)
    }

    /// Returns the record with all fields of its type, in their order.
    fn coerce_record(&mut self, value: Value, record: &RecordTy, site: &ErrorSite) -> Value {
        let Data::Record(entries) = &value.data else {
            return value;
        };
        let program = self.program;
        let mut fields = Vec::with_capacity(record.fields.len());
        let mut missing = Vec::new();
        for field in &record.fields {
            let found = entries
                .iter()
                .find(|(name, _)| *name == field.name)
                .map(|(_, value)| value.clone());
            let coerced = match (found, field.default) {
                (Some(found), _) => {
                    let name = program.names.text(field.name);
                    let site = &site.inside(name);
                    let found = self.coerce(found, &field.ty, site);
                    self.refined(found, field.refinement.as_ref(), site, name)
                }
                (None, Some(default)) => self.field_default(default, field),
                (None, None) if matches!(field.ty, Ty::Opt(_)) => self.absent(field, value.origin),
                (None, None) => {
                    if !matches!(field.ty, Ty::Error) {
                        missing.push(field);
                    }
                    Value::error(value.origin)
                }
            };
            fields.push((field.name, coerced));
        }
        if !missing.is_empty() {
            let span = self.error_span(site, value.origin);
            self.report
                .push(diagnostics::missing_fields(program, span, "", missing));
        }
        Value::new(Data::record(fields), value.origin)
    }

    /// Converts a record to a resource configuration.
    fn coerce_config(&mut self, value: Value, def: DefRef) -> Value {
        let Data::Record(entries) = &value.data else {
            return value;
        };
        let schema = self.program.schema(def);
        // An unknown field is probably a missing one with a wrong name.
        let is_unknown = entries
            .iter()
            .any(|(name, _)| schema.position(*name).is_none());
        let missing = if is_unknown {
            Data::Error
        } else {
            Data::Missing
        };
        let mut fields = self.filled_fields(def, Value::new(missing, value.origin));
        for (name, found) in entries.iter() {
            let Some(position) = schema.position(*name) else {
                continue;
            };
            fields[position] = match self.program.component(def) {
                Some(_) => found.clone(),
                None => self.field_value(found.clone(), &schema.fields[position]),
            };
        }
        self.fill_defaults(def, &mut fields, value.origin);
        self.complete(&fields, def, value.origin, None);
        Value::new(Data::config(def, fields), value.origin)
    }
}

/// The fields of a configuration that are not `none`, as a record.
fn set_fields_of(program: &Program, config: &ResourceConfig) -> Data {
    let names = program
        .schema(config.def)
        .fields
        .iter()
        .map(|field| field.name);
    let fields = names.zip(config.fields.iter().cloned());
    Data::record(fields.filter(|(_, value)| !value.is_none()))
}

/// The entries of a map as the fields of a record.
fn named(program: &Program, record: &RecordTy, entries: &ValueMap) -> Data {
    let field = |field: &FieldTy| {
        Some((
            field.name,
            entries.get(program.names.text(field.name))?.clone(),
        ))
    };
    Data::record(record.fields.iter().filter_map(field))
}
