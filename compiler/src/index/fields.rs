//! Completion of fields in braces and after a dot.

use kit_lang::{SourceId, Span};

use super::describe::SymbolKind;
use super::{Index, Target};
use crate::check::{JSON, attribute, attributes_of, method_names, method_of};
use crate::hir::{DefKind, DefRef, Expr, FieldTy, Item, Lit, RecordTy, TextSpan, Ty};
use crate::names::own;
use crate::types::base;

/// A field that can be set or read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    pub name: String,
    pub ty: String,
    pub kind: SymbolKind,
    /// True if it must be set.
    pub is_required: bool,
    /// The place of its declaration. None for built-in fields.
    pub declared: Option<Span>,
    /// An example value.
    pub example: String,
    /// True if it is already set.
    pub is_given: bool,
}

impl Field {
    /// An optional field that no file declares.
    pub fn built_in(name: &str, ty: String) -> Self {
        Self {
            name: name.to_owned(),
            ty,
            kind: SymbolKind::BuiltInField,
            is_required: false,
            declared: None,
            example: String::new(),
            is_given: false,
        }
    }
}

/// The kind of access to a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// As fields in braces.
    Given,
    /// After a dot.
    Read,
}

impl Index {
    /// The fields and methods of the expression at a place.
    #[must_use]
    pub fn fields_of(&self, span: Span) -> Vec<Field> {
        self.type_at(span)
            .map_or_else(Vec::new, |ty| self.readable(ty))
    }

    fn readable(&self, ty: &Ty) -> Vec<Field> {
        let program = &self.program;
        let built_in = |name: &str, ty: &Ty| Field::built_in(name, program.show(ty));
        match program.strip(ty) {
            Ty::Record(record) => {
                let mut fields = self.all(record, Access::Read);
                fields.extend(method_of(program, ty, JSON).map(|json| Field {
                    kind: SymbolKind::Method,
                    ..built_in(JSON, &json.result)
                }));
                fields
            }
            Ty::Config(def) => self.all(program.schema(*def), Access::Given),
            Ty::Ref(def) => {
                let mut fields = self.all(program.schema(*def), Access::Read);
                if let Some(inside) = program.component(*def) {
                    fields.extend(program.outputs(inside).map(|output| {
                        let ty = self.type_of_def(output).unwrap_or(Ty::Error);
                        Field {
                            kind: SymbolKind::Output,
                            declared: Some(program.def_span(output)),
                            ..built_in(program.def_name(output), &ty)
                        }
                    }));
                }
                fields
            }
            Ty::Group(def) => {
                let mut fields = vec![
                    built_in("count", &Ty::Int),
                    built_in("members", &Ty::Members(*def)),
                    built_in("name", &Ty::Str),
                    built_in(
                        "machine",
                        &self.machine_of(*def).map_or(Ty::Error, Ty::Config),
                    ),
                ];
                if let Some(role) = program.group_role(*def) {
                    fields.extend(self.all(program.schema(role), Access::Read));
                }
                fields.extend(program.named_members(*def).map(|(name, span)| Field {
                    kind: SymbolKind::Member,
                    declared: Some(span),
                    ..built_in(program.names.text(name), &Ty::Member(*def))
                }));
                fields
            }
            Ty::Member(def) => {
                let machine = self.machine_of(*def);
                let machine = machine.map_or(Ty::Error, Ty::Ref);
                vec![
                    built_in("id", &Ty::Str),
                    built_in("ip", &Ty::Ip),
                    built_in("machine", &machine),
                    built_in("volume", &Ty::Error),
                ]
            }
            other => {
                let other = base(other);
                let attributes = attributes_of(&other).iter().filter_map(|name| {
                    let ty = attribute(&other, name)?;
                    Some(built_in(name, &ty))
                });
                let methods = method_names(&other).iter().filter_map(|name| {
                    let method = method_of(program, &other, name)?;
                    Some(Field {
                        kind: SymbolKind::Method,
                        ..built_in(name, &method.result)
                    })
                });
                attributes.chain(methods).collect()
            }
        }
    }

    /// The fields that can be set in the braces at a place.
    #[must_use]
    pub fn fields_wanted(&self, span: Span) -> Option<Vec<Field>> {
        let program = &self.program;
        let (module, expr) = self.expression_at(span)?;
        let (ty, items) = match program.expr(module, expr) {
            Expr::Construct { def, items } => (Ty::Config(*def), items),
            Expr::With { base, items } => (self.types.of(module, *base)?.clone(), items),
            Expr::Record(items) => (self.types.wanted_of(module, expr)?.clone(), items),
            _ => return None,
        };
        let mut fields = self.givable(&ty)?;
        let is_whole = !matches!(program.expr(module, expr), Expr::With { .. });
        for field in &mut fields {
            field.is_given = gives(program, items, &field.name);
            field.is_required &= is_whole;
        }
        Some(fields)
    }

    fn givable(&self, ty: &Ty) -> Option<Vec<Field>> {
        let program = &self.program;
        match program.strip(ty) {
            Ty::Opt(inner) => self.givable(inner),
            Ty::Record(record) => Some(self.all(record, Access::Given)),
            Ty::Config(def) => Some(self.all(program.schema(*def), Access::Given)),
            _ => None,
        }
    }

    /// The fields that can be set in a group or in its members. `group` is the place of the name of
    /// the group.
    #[must_use]
    pub fn fields_of_group(&self, name: Span, in_member: bool) -> Vec<Field> {
        let program = &self.program;
        let Some(def) = self.def_at(name) else {
            return Vec::new();
        };
        let DefKind::Group { role, items, .. } = &program.def(def).kind else {
            return Vec::new();
        };
        if in_member {
            let Some(machine) = self.machine_of(def) else {
                return Vec::new();
            };
            let node = program.nodes_field(def, machine).map(|_| Field {
                example: "{}".to_owned(),
                ..Field::built_in("node", "swarm.Node".to_owned())
            });
            let fields = self.all(program.schema(machine), Access::Given);
            return fields.into_iter().chain(node).collect();
        }
        let built_in = |name: &str, ty: &str, example: &str| Field {
            is_required: name == "machine",
            example: example.to_owned(),
            ..Field::built_in(name, ty.to_owned())
        };
        let mut fields = vec![
            built_in("machine", "the description of a machine", ""),
            built_in("count", "int", "1"),
        ];
        if let Some(role) = role {
            fields.extend(self.all(program.schema(*role), Access::Given));
        }
        for field in &mut fields {
            field.is_given = gives(program, items, &field.name);
        }
        fields
    }

    /// The parameters that a parameter file can set. Empty if `source` is none.
    #[must_use]
    pub fn parameters_for(&self, source: SourceId) -> Vec<Field> {
        let program = &self.program;
        let mut files = program.params_files.iter();
        let Some(file) = files.find(|file| program.module(file.module).source == source) else {
            return Vec::new();
        };
        let fields = program.defs(0).filter_map(|(param, def)| {
            let DefKind::Param { ty, default, .. } = &def.kind else {
                return None;
            };
            Some(Field {
                kind: SymbolKind::Parameter,
                // Secrets usually come from elsewhere.
                is_required: default.is_none()
                    && !program.is_optional(ty)
                    && !program.holds_secret(ty),
                declared: Some(program.def_span(param)),
                example: self.example(ty),
                is_given: file.values.iter().any(|(name, _)| *name == def.name),
                ..Field::built_in(program.def_name(param), program.show(ty))
            })
        });
        fields.collect()
    }

    /// The allowed values at a place, if there are only a few.
    #[must_use]
    pub fn values_wanted(&self, span: Span) -> Vec<String> {
        let wanted = self
            .expression_at(span)
            .and_then(|(module, expr)| self.types.wanted_of(module, expr));
        wanted.map_or_else(Vec::new, |ty| self.alternatives(ty))
    }

    fn alternatives(&self, ty: &Ty) -> Vec<String> {
        match self.program.strip(ty) {
            Ty::Bool => vec!["true".to_owned(), "false".to_owned()],
            Ty::Lit(Lit::Str(text)) => vec![format!("{text:?}")],
            Ty::Lit(Lit::Int(number)) => vec![number.to_string()],
            Ty::Union(all) => all.iter().flat_map(|one| self.alternatives(one)).collect(),
            Ty::Opt(inner) => {
                let mut all = self.alternatives(inner);
                all.push("none".to_owned());
                all
            }
            _ => Vec::new(),
        }
    }

    fn all(&self, record: &RecordTy, access: Access) -> Vec<Field> {
        let visible = record
            .fields
            .iter()
            .filter(|field| access == Access::Read || !field.is_runtime);
        visible.map(|field| self.field(field)).collect()
    }

    fn field(&self, field: &FieldTy) -> Field {
        let program = &self.program;
        let is_place = field.span != TextSpan::default();
        Field {
            name: program.names.text(field.name).to_owned(),
            ty: program.show(&field.ty),
            kind: if field.is_runtime {
                SymbolKind::RuntimeField
            } else {
                SymbolKind::Field
            },
            is_required: !field.may_be_absent(),
            declared: is_place.then(|| program.span(field.home, field.span)),
            example: self.example(&field.ty),
            is_given: false,
        }
    }

    /// An example value of a type.
    fn example(&self, ty: &Ty) -> String {
        let program = &self.program;
        match program.strip(ty) {
            Ty::Bool => "false".to_owned(),
            Ty::Int => "1".to_owned(),
            Ty::Str => "\"\"".to_owned(),
            Ty::Ip => "10.0.0.1".to_owned(),
            Ty::Cidr => "10.0.0.0/16".to_owned(),
            Ty::Bytes => "1GiB".to_owned(),
            Ty::Duration => "1min".to_owned(),
            Ty::Percent => "25%".to_owned(),
            Ty::Script => "sh\"\"\"\"\"\"".to_owned(),
            Ty::List(_) => "[]".to_owned(),
            Ty::Opt(_) => "none".to_owned(),
            Ty::Union(_) | Ty::Lit(_) if let Some(first) = self.alternatives(ty).first() => {
                first.clone()
            }
            Ty::Union(all) => all
                .first()
                .map_or_else(String::new, |first| self.example(first)),
            // An existing resource, if there is one.
            Ty::Ref(def) => {
                let found = program
                    .defs(0)
                    .find(|(resource, _)| self.type_of_def(*resource) == Some(Ty::Ref(*def)));
                found
                    .map_or("none", |(resource, _)| program.def_name(resource))
                    .to_owned()
            }
            _ => "{}".to_owned(),
        }
    }

    /// The field declared at a place, and the definition that has it.
    pub(super) fn field_at(&self, module: u16, span: TextSpan) -> Option<(DefRef, &FieldTy)> {
        fn within(ty: &Ty, module: u16, span: TextSpan) -> Option<&FieldTy> {
            match ty {
                Ty::Record(record) => in_record(record, module, span),
                Ty::List(inner) | Ty::Map(inner) | Ty::Opt(inner) | Ty::Secret(inner) => {
                    within(inner, module, span)
                }
                _ => None,
            }
        }
        fn in_record(record: &RecordTy, module: u16, span: TextSpan) -> Option<&FieldTy> {
            record.fields.iter().find_map(|field| {
                if field.home == module && field.span == span {
                    return Some(field);
                }
                within(&field.ty, module, span)
            })
        }
        self.program.defs(module).find_map(|(owner, def)| {
            let found = match &def.kind {
                DefKind::ExternResource { schema, .. } | DefKind::ExternRole { schema, .. } => {
                    in_record(schema, module, span)
                }
                DefKind::Type { ty, .. } | DefKind::Param { ty, .. } => within(ty, module, span),
                _ => None,
            };
            Some((owner, found?))
        })
    }

    pub(super) fn machine_of(&self, group: DefRef) -> Option<DefRef> {
        let machine = self.program.group_field(group, own::MACHINE)?;
        match self.program.strip(self.types.of(group.module, machine)?) {
            Ty::Config(def) => Some(*def),
            _ => None,
        }
    }

    /// The definition with its name at a place.
    pub(super) fn def_at(&self, name: Span) -> Option<DefRef> {
        let mut uses = self
            .uses(name.source)
            .iter()
            .filter(|found| found.span == name);
        uses.find_map(|found| match &found.symbol.0 {
            Target::Def(def) => Some(*def),
            _ => None,
        })
    }
}

fn gives(program: &crate::hir::Program, items: &[Item], wanted: &str) -> bool {
    items
        .iter()
        .any(|item| matches!(item, Item::Field { name, .. } if program.names.text(*name) == wanted))
}
