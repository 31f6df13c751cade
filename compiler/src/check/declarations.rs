//! Types of declarations.

use std::rc::Rc;

use kit_lang::Diagnostic;

use super::mismatch::{declaration, without_quotes};
use super::{Checker, ValueContext};
use crate::hir::{
    Cluster, DefKind, DefRef, ExprId, FieldTy, FnParam, Item, Program, ROLE_VARIABLES, RecordTy,
    Refinement, SymbolKind, Target, TextSpan, Ty,
};
use crate::types::widen;
use crate::{codes, diagnostics};

/// Fields of the `cluster` block.
const CLUSTER_FIELDS: [&str; 3] = ["name", "provider", "leader"];

/// The fields that Kit reads from the types of each plugin: type, field, and the field's type.
const PLUGIN_FIELDS: [(&str, &str, &str); 5] = [
    ("Provider", kit_graph::PLUGIN, "string"),
    ("Network", "cidr", "cidr"),
    ("Machine", "network", "ref<Network>"),
    ("Machine", "ip", "ip?"),
    ("Machine", "volume", "Volume?"),
];

impl Checker<'_> {
    /// Checks a definition and returns the type of its value.
    pub(super) fn definition(&mut self, def: DefRef) -> Ty {
        let program = self.program;
        let name = program.def(def).name;
        match &program.def(def).kind {
            DefKind::Param {
                ty,
                default,
                refinement,
            } => {
                self.secret_type(program.def_span(def), ty);
                self.type_defaults(ty);
                if let Some(default) = default {
                    self.check(*default, ty, ValueContext::Named(name));
                }
                self.refinement(refinement.as_ref(), ty);
                ty.clone()
            }
            DefKind::Let {
                ty: Some(ty),
                value,
            } => {
                self.type_defaults(ty);
                self.check(*value, ty, ValueContext::Named(name));
                ty.clone()
            }
            DefKind::Let { ty: None, value } if self.is_document(def) => self.document(*value),
            DefKind::Let { ty: None, value } => self.infer(*value),
            DefKind::Type { ty, refinement } => {
                self.secret_type(program.def_span(def), ty);
                self.type_defaults(ty);
                self.refinement(refinement.as_ref(), ty);
                Ty::Error
            }
            DefKind::Fn { params, ret, body } => self.function(params, ret.as_ref(), *body),
            DefKind::Resource { value } => self.resource(def, *value),
            DefKind::Group {
                role,
                items,
                conditions,
            } => {
                self.assuming_all(conditions, |checker| checker.group(def, *role, items));
                Ty::Group(def)
            }
            kind @ (DefKind::ExternResource { schema, requires }
            | DefKind::ExternRole {
                schema, requires, ..
            }) => {
                if matches!(kind, DefKind::ExternRole { .. }) {
                    self.locals.extend(role_variables(program));
                }
                if program.module(def.module).is_plugin && program.def_name(def) == "Provider" {
                    self.plugin_fields(def);
                }
                self.schema_defaults(schema);
                self.locals
                    .extend(schema.fields.iter().map(|field| field.ty.clone()));
                self.requires(requires);
                Ty::Error
            }
            DefKind::Component { module, .. } => {
                self.component(def, *module);
                Ty::Error
            }
            DefKind::Output { ty, value } => self.output(def, ty.as_ref(), *value),
            DefKind::Error => Ty::Error,
        }
    }

    /// Reports each of [`PLUGIN_FIELDS`] that the schema with this `provider` lacks.
    fn plugin_fields(&mut self, provider: DefRef) {
        let program = self.program;
        let prefix = format!("{}.", program.module(provider.module).name);
        for (kind, name, expected) in PLUGIN_FIELDS {
            let def = program.names.find(kind);
            let def = def.and_then(|kind| program.find_def(provider.module, kind));
            let field = def.and_then(|def| program.schema(def).field(program.names.find(name)?));
            if field.is_some_and(|field| {
                let found = program.show(&field.ty).replace(&prefix, "");
                field.ty == Ty::Error || found == expected && !field.is_runtime
            }) {
                continue;
            }
            let span = program.def_span(def.unwrap_or(provider));
            let message = format!(
                "the schema of a plugin needs `extern resource {kind}` with the field `{name}: {expected}`"
            );
            self.report.error(codes::MISSING_FIELD, span, message);
        }
    }

    /// A declared resource, or a map of them.
    fn resource(&mut self, def: DefRef, value: ExprId) -> Ty {
        let program = self.program;
        let mut ty = self.infer(value);
        // A record of configurations is a map.
        if let Ty::Record(record) = program.strip(&ty)
            && let Some(common) = self.common_type(record)
            && matches!(program.strip(&common), Ty::Config(_))
        {
            let map = Ty::Map(Rc::new(common));
            self.complete(value, &ty, &map);
            ty = map;
        }
        let (one, is_map) = match program.strip(&ty) {
            Ty::Map(inner) => (program.strip(inner), true),
            // A resource that exists only under a condition.
            Ty::Opt(inner) => (program.strip(inner), false),
            one => (one, false),
        };
        match one {
            Ty::Error => Ty::Error,
            Ty::Config(of) if program.schema(*of).is_machine() => {
                let error = Diagnostic::error(
                    codes::WRONG_PLACE,
                    program.def_span(def),
                    "a machine cannot be a `resource`",
                );
                self.report
                    .push(error.with_help("use `let`, and the name as the `machine` of a group"));
                Ty::Error
            }
            Ty::Config(of) if is_map => Ty::Map(Rc::new(Ty::Ref(*of))),
            Ty::Config(of) if program.is_optional(&ty) => {
                self.checked.optional_resources.insert(def);
                Ty::optional(Ty::Ref(*of))
            }
            Ty::Config(of) => Ty::Ref(*of),
            _ => self.unexpected(value, "", "a resource configuration or a map of them", &ty),
        }
    }

    fn function(&mut self, params: &[FnParam], ret: Option<&Ty>, body: ExprId) -> Ty {
        for ty in params.iter().map(|param| &param.ty).chain(ret) {
            self.type_defaults(ty);
        }
        self.param_defaults(params);
        self.locals
            .extend(params.iter().map(|param| param.ty.clone()));
        self.declared_or_inferred(ret, body, ValueContext::Unnamed)
    }

    /// Checks default values and conditions in a type.
    fn type_defaults(&mut self, ty: &Ty) {
        match ty {
            Ty::Record(record) => self.schema_defaults(record),
            Ty::List(inner) | Ty::Map(inner) | Ty::Opt(inner) | Ty::Secret(inner) => {
                self.type_defaults(inner)
            }
            _ => {}
        }
    }

    fn schema_defaults(&mut self, schema: &RecordTy) {
        for field in &schema.fields {
            if let Some(default) = field.default {
                self.check(default.expr, &field.ty, ValueContext::Named(field.name));
            }
            self.refinement(field.refinement.as_ref(), &field.ty);
            self.type_defaults(&field.ty);
        }
    }

    fn refinement(&mut self, refinement: Option<&Refinement>, ty: &Ty) {
        let Some(refinement) = refinement else { return };
        let outer = std::mem::replace(&mut self.base, self.locals.len());
        self.locals.push(ty.clone());
        self.rule(refinement.condition, refinement.message);
        self.locals.truncate(self.base);
        self.base = outer;
    }

    pub(super) fn cluster(&mut self, cluster: &Cluster) {
        let program = self.program;
        for item in &cluster.items {
            let Item::Field { name, span, value } = item else {
                self.misplaced(item, "in a cluster");
                continue;
            };
            let at = self.span(*span);
            program.record_use(at, Target::BuiltInField);
            let text = program.names.text(*name);
            if text == "name" {
                self.check(*value, &Ty::Str, ValueContext::Named(*name));
                continue;
            }
            let ty = self.infer(*value);
            let (code, expected) = match (text, program.strip(&ty)) {
                (_, Ty::Error) | ("leader", Ty::Group(_)) => continue,
                ("provider", Ty::Config(of)) if program.def_name(*of) == "Provider" => continue,
                ("provider", _) => (codes::MISMATCH, "a provider such as `aws.Provider { … }`"),
                ("leader", _) => (codes::BAD_LEADER, "a group"),
                _ => {
                    let known = CLUSTER_FIELDS.into_iter();
                    self.report.push_with(|| {
                        diagnostics::unknown_field(at, "a cluster", text, known, None)
                    });
                    continue;
                }
            };
            let message =
                diagnostics::expected(text, expected, &program.show(&widen(program.strip(&ty))));
            let label = declaration(program, self.expr(*value));
            let group = self
                .quoted_name(*value, SymbolKind::Group)
                .filter(|_| text == "leader");
            self.reject(*value, |span| {
                without_quotes(
                    Diagnostic::error(code, span, message).maybe_label(label),
                    group,
                )
            });
        }
    }
}

/// The types of [`ROLE_VARIABLES`].
fn role_variables(program: &Program) -> [Ty; ROLE_VARIABLES.len()] {
    let field = |(text, ty): (&str, Ty)| {
        let name = program.names.find(text)?;
        Some(FieldTy::plain(name, ty, TextSpan::default(), 0))
    };
    let record =
        |fields: Vec<(&str, Ty)>| Ty::record(fields.into_iter().filter_map(field).collect());
    let member = record(vec![
        ("id", Ty::Str),
        ("ip", Ty::optional(Ty::Ip)),
        ("volume", Ty::Any),
    ]);
    let machine = record(vec![
        ("id", Ty::Str),
        ("network", Ty::Str),
        ("cidr", Ty::Cidr),
        ("subnet", Ty::Cidr),
    ]);
    [
        Ty::Int,
        Ty::list(member),
        Ty::Bool,
        Ty::list(machine.clone()),
        machine,
        Ty::Bool,
        Ty::Bool,
        Ty::Bool,
        Ty::Bool,
        Ty::Str,
        Ty::optional(Ty::Int),
        Ty::list(Ty::Int),
        Ty::Int,
    ]
}
