//! Completion of fields in braces and after a dot.

use kit_lang::{SourceId, Span};

use super::{Completed, Index, SymbolId};
use crate::check::{JSON, attributes_of, method_names, method_of};
use crate::hir::{DefKind, DefRef, Expr, FieldTy, Lit, RecordTy, SymbolKind, TextSpan, Ty};
use crate::names::own;
use crate::types::base;

/// The kind of access to a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    /// As fields in braces.
    Given,
    /// After a dot.
    Read,
}

impl Index {
    /// The fields and methods of the expression at a place.
    #[must_use]
    pub fn fields_of(&self, span: Span) -> Vec<Completed> {
        self.type_at(span)
            .map_or_else(Vec::new, |ty| self.readable(ty))
    }

    fn readable(&self, ty: &Ty) -> Vec<Completed> {
        let program = &self.program;
        let built_in =
            |name: &str, ty: &Ty| Completed::new(name, SymbolKind::BuiltInField, program.show(ty));
        match program.strip(ty) {
            Ty::Record(record) => {
                let mut fields = self.all(record, Access::Read);
                fields.extend(method_of(program, ty, JSON).map(|json| Completed {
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
                        Completed {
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
                fields.extend(program.named_members(*def).map(|(name, span)| Completed {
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
                let attributes = attributes_of(&other)
                    .into_iter()
                    .map(|(name, ty)| built_in(name, &ty));
                let methods = method_names(&other).iter().filter_map(|name| {
                    let method = method_of(program, &other, name)?;
                    Some(Completed {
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
    pub fn fields_wanted(&self, span: Span) -> Option<Vec<Completed>> {
        let (module, expr) = self.expression_at(span)?;
        match self.program.expr(module, expr) {
            Expr::Construct { def, .. } => self.givable(&Ty::Config(*def)),
            Expr::With { base, .. } => self.givable(self.types.of(module, *base)?).map(optional),
            Expr::Record(_) => self.givable(self.types.wanted_of(module, expr)?),
            _ => None,
        }
    }

    fn givable(&self, ty: &Ty) -> Option<Vec<Completed>> {
        let program = &self.program;
        match program.strip(ty) {
            Ty::Opt(inner) => self.givable(inner),
            Ty::Record(record) => Some(self.all(record, Access::Given)),
            Ty::Config(def) => Some(self.all(program.schema(*def), Access::Given)),
            _ => None,
        }
    }

    /// The fields that can be set in a group.
    #[must_use]
    pub fn fields_of_group(&self, group: &SymbolId) -> Vec<Completed> {
        let mut fields = vec![
            built_in_field("machine", "the description of a machine").required(),
            built_in_field("count", "int"),
        ];
        if let Some(role) = group.def().and_then(|def| self.program.group_role(def)) {
            fields.extend(self.all(self.program.schema(role), Access::Given));
        }
        fields
    }

    /// The fields that can be set in a member of a group.
    #[must_use]
    pub fn fields_of_member(&self, group: &SymbolId) -> Vec<Completed> {
        let Some((def, machine)) = group
            .def()
            .and_then(|def| Some((def, self.machine_of(def)?)))
        else {
            return Vec::new();
        };
        let mut fields = optional(self.all(self.program.schema(machine), Access::Given));
        if self.program.nodes_field(def, machine).is_some() {
            fields.push(built_in_field("node", "swarm.Node"));
        }
        fields
    }

    /// The parameters that a parameter file can set. Empty if `source` is none.
    #[must_use]
    pub fn parameters_for(&self, source: SourceId) -> Vec<Completed> {
        let program = &self.program;
        let mut files = program.params_files.iter();
        if !files.any(|file| program.module(file.module).source == source) {
            return Vec::new();
        }
        let fields = program.defs(0).filter_map(|(param, def)| {
            let DefKind::Param { ty, default, .. } = &def.kind else {
                return None;
            };
            Some(Completed {
                // Secrets usually come from elsewhere.
                is_required: default.is_none()
                    && !program.is_optional(ty)
                    && !program.holds_secret(ty),
                declared: Some(program.def_span(param)),
                ..Completed::new(program.def_name(param), SymbolKind::Param, program.show(ty))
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

    fn all(&self, record: &RecordTy, access: Access) -> Vec<Completed> {
        let visible = record
            .fields
            .iter()
            .filter(|field| access == Access::Read || !field.is_runtime);
        visible.map(|field| self.field(field)).collect()
    }

    fn field(&self, field: &FieldTy) -> Completed {
        let program = &self.program;
        let is_place = field.span != TextSpan::default();
        let kind = if field.is_runtime {
            SymbolKind::RuntimeField
        } else {
            SymbolKind::Field
        };
        Completed {
            is_required: !field.may_be_absent(),
            declared: is_place.then(|| program.span(field.home, field.span)),
            ..Completed::new(
                program.names.text(field.name),
                kind,
                program.show(&field.ty),
            )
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

    fn machine_of(&self, group: DefRef) -> Option<DefRef> {
        let machine = self.program.group_field(group, own::MACHINE)?;
        match self.program.strip(self.types.of(group.module, machine)?) {
            Ty::Config(def) => Some(*def),
            _ => None,
        }
    }
}

fn built_in_field(name: &str, ty: &str) -> Completed {
    Completed::new(name, SymbolKind::BuiltInField, ty.to_owned())
}

/// Returns fields that override those of another value, so that none is required.
fn optional(mut fields: Vec<Completed>) -> Vec<Completed> {
    for field in &mut fields {
        field.is_required = false;
    }
    fields
}
