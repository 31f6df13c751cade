//! Types in the source text.

use std::collections::BTreeMap;
use std::rc::Rc;

use kit_lang::ast::{self, ExternItem, LiteralTypeValue};
use kit_lang::to_u32;

use super::{Resolver, TextSpan};
use crate::hir::{
    DefKind, DefRef, ExprRef, FieldTy, Item, Lit, Program, ROLE_VARIABLES, RecordTy, SymbolKind,
    Target, Ty,
};
use crate::names::Name;
use crate::report::Report;
use crate::types::MAX_TYPE_PARTS;
use crate::{codes, diagnostics};

const UNION_OF_SCALARS: &str = "a union can have only scalar types and literals";

impl Resolver<'_> {
    pub(super) fn read_type(&mut self, ty: &ast::Type) -> Ty {
        match ty {
            ast::Type::Named(named) => self.named_type(named),
            ast::Type::Optional(optional) => match self.ty(optional.inner()) {
                Ty::Error => Ty::Error,
                Ty::Opt(_) => self.invalid_type(
                    Self::text_span(optional),
                    "a type can be optional only once",
                ),
                inner => Ty::optional(inner),
            },
            ast::Type::Union(union) => {
                let mut alternatives = Vec::new();
                for alternative in union.alternatives() {
                    match self.read_type(&alternative) {
                        Ty::Error => return Ty::Error,
                        Ty::Union(inner) => alternatives.extend(inner.iter().cloned()),
                        ty if ty.is_scalar() || matches!(ty, Ty::Alias(_)) => alternatives.push(ty),
                        Ty::Opt(_) => {
                            let message = "`?` applies to the whole union: `(\"a\" | \"b\")?`";
                            return self.invalid_type(Self::text_span(&alternative), message);
                        }
                        _ => {
                            return self
                                .invalid_type(Self::text_span(&alternative), UNION_OF_SCALARS);
                        }
                    }
                }
                Ty::Union(alternatives.into())
            }
            ast::Type::Record(record) => {
                let mut fields = Vec::new();
                for field in record
                    .fields()
                    .into_iter()
                    .flat_map(|fields| fields.fields())
                {
                    self.field_decl(&field, &mut fields, Vec::new());
                }
                Ty::record(fields)
            }
            ast::Type::Literal(literal) => match literal.value() {
                Some(LiteralTypeValue::String(text)) if let Some(text) = text.plain_text() => {
                    Ty::Lit(Lit::Str(text.into()))
                }
                Some(LiteralTypeValue::Literal(value))
                    if let Some(ast::LiteralValue::Int(number)) = value.value() =>
                {
                    Ty::Lit(Lit::Int(number))
                }
                Some(LiteralTypeValue::Literal(value)) if value.value().is_none() => Ty::Error,
                None => Ty::Error,
                Some(_) => self.invalid_type(
                    Self::text_span(literal),
                    "only strings and integers can be literal types",
                ),
            },
            ast::Type::Paren(paren) => self.ty(paren.inner()),
        }
    }

    fn invalid_type(&mut self, span: TextSpan, message: &str) -> Ty {
        self.fail(codes::MISMATCH, span, message, None);
        Ty::Error
    }

    fn named_type(&mut self, named: &ast::NamedType) -> Ty {
        let Some(name) = named.name() else {
            return Ty::Error;
        };
        let (text, span) = (name.text(), Self::text_span(named));
        if let Some(module) = named.module() {
            let found = self.type_in_module(&module, &name);
            return self.type_of(found, span);
        }
        let argument = named.argument();
        if matches!(text, "list" | "map" | "ref" | "secret") {
            let Some(argument) = argument else {
                return self.invalid_type(
                    span,
                    &format!("`{text}` needs a type, such as `{text}<string>`"),
                );
            };
            return match (text, self.read_type(&argument)) {
                (_, Ty::Error) => Ty::Error,
                ("list", inner) => Ty::list(inner),
                ("map", inner) => Ty::Map(Rc::new(inner)),
                ("secret", inner)
                    if inner.is_scalar() || matches!(inner, Ty::Alias(_) | Ty::Union(_)) =>
                {
                    Ty::Secret(Rc::new(inner))
                }
                ("secret", _) => {
                    self.report.push(diagnostics::secret_type(
                        self.span(Self::text_span(&argument)),
                    ));
                    Ty::Error
                }
                (_, Ty::Config(def)) => Ty::Ref(def),
                _ => self.invalid_type(
                    span,
                    "`ref<…>` needs a resource type, such as `ref<aws.Network>`",
                ),
            };
        }
        if let Some(built_in) = scalar(text).or_else(|| (text == "script").then_some(Ty::Script)) {
            return match argument {
                Some(_) => self.invalid_type(span, &format!("`{text}` has no type argument")),
                None => built_in,
            };
        }
        let interned = self.program.names.intern(text);
        if self.find(interned).is_none() {
            self.undefined_type(&name, interned);
            return Ty::Error;
        }
        let found = self.find_definition(&name, "a type");
        self.type_of(found, span)
    }

    fn type_of(&mut self, found: Option<(DefRef, SymbolKind)>, span: TextSpan) -> Ty {
        match found {
            Some((def, SymbolKind::Type | SymbolKind::Role)) => Ty::Alias(def),
            Some((def, SymbolKind::ResourceType | SymbolKind::Component)) => Ty::Config(def),
            Some((def, kind)) => {
                self.wrong_definition(span, "a type", def, kind);
                Ty::Error
            }
            None => Ty::Error,
        }
    }

    /// Adds the declaration of a field. Its default value can use `variables`.
    pub(super) fn field_decl(
        &mut self,
        field: &ast::FieldDecl,
        fields: &mut Vec<FieldTy>,
        variables: Vec<(Name, TextSpan)>,
    ) {
        let Some(written) = field.name() else { return };
        let name = self.intern(&written);
        let span = Self::name_span(&written);
        if let Some(first) = fields.iter().find(|field| field.name == name) {
            self.conflict(name, span, first.span, diagnostics::field_twice);
            return;
        }
        if field.is_mutable() && !self.built.is_std {
            let keyword = TextSpan::at(Self::text_span(field).start, "mutable".len());
            self.report
                .push(diagnostics::only_in_std(self.span(keyword), "mutable"));
        }
        let ty = self.ty(field.ty());
        let outer = std::mem::replace(&mut self.scope, variables);
        let default = field
            .default()
            .filter(|_| !self.built.errors.touches(field));
        let default = default.map(|value| self.constant(|resolver| resolver.expr(&value)));
        self.scope = outer;
        let refinement = self.refinement(field.refinement());
        let default = default.map(|expr| ExprRef {
            module: self.module,
            expr,
        });
        fields.push(FieldTy {
            name,
            ty,
            default,
            refinement,
            is_runtime: field.is_live(),
            span,
            home: self.module,
        });
        self.record_declaration(
            &written,
            Target::Field {
                module: self.module,
                span,
            },
        );
    }

    /// The fields and `require`s of a resource type or a role. The `require`s can use the fields,
    /// and those of a role also [`ROLE_VARIABLES`].
    pub(super) fn extern_body(
        &mut self,
        items: impl Iterator<Item = ExternItem>,
        is_role: bool,
    ) -> (RecordTy, Vec<Item>) {
        let mut fields = Vec::new();
        let mut others = Vec::new();
        let variables: &[&str] = if is_role { &ROLE_VARIABLES } else { &[] };
        let mut scope: Vec<(Name, TextSpan)> = variables
            .iter()
            .map(|name| (self.program.names.intern(name), TextSpan::default()))
            .collect();
        for item in items {
            match item {
                ExternItem::Field(field) => self.field_decl(&field, &mut fields, scope.clone()),
                other => others.push(other),
            }
        }
        scope.extend(fields.iter().map(|field| (field.name, field.span)));
        self.scope = scope;
        let requires = others.into_iter().filter_map(|item| match item {
            ExternItem::Require(require) => Some(self.require(&require)),
            ExternItem::For(repeated) => Some(self.for_block(&repeated)),
            ExternItem::If(conditional) => Some(self.if_block(&conditional)),
            ExternItem::Field(_) => None,
        });
        let requires = requires.collect();
        self.scope.clear();
        (RecordTy { fields }, requires)
    }
}

pub(super) fn scalar(name: &str) -> Option<Ty> {
    Some(match name {
        "bool" => Ty::Bool,
        "int" => Ty::Int,
        "string" => Ty::Str,
        "ip" => Ty::Ip,
        "cidr" => Ty::Cidr,
        "bytes" => Ty::Bytes,
        "duration" => Ty::Duration,
        "percent" => Ty::Percent,
        _ => return None,
    })
}

/// The maximum length of a chain of type names.
const MAX_ALIAS_DEPTH: u32 = 32;

/// Reports named types that contain themselves, are too large, or are not allowed where they are
/// used. Their uses have the error type.
pub(super) fn check_aliases(program: &mut Program, report: &mut Report, module: u16) {
    let count = to_u32(program.module(module).defs.len());
    let mut search = AliasSearch {
        program,
        module,
        sizes: BTreeMap::new(),
        invalid: Vec::new(),
    };
    // A chain usually leads to later declarations.
    for index in (0..count).rev() {
        search.visit(index, 0);
    }
    // One error is enough for a long chain.
    let mut is_size_reported = false;
    for (index, is_cycle) in search.invalid {
        let def = DefRef { module, index };
        let (span, name) = (program.def_span(def), program.path_of(def));
        if is_cycle {
            report.error(
                codes::CYCLE,
                span,
                format!("the type `{name}` contains itself"),
            );
        } else if !std::mem::replace(&mut is_size_reported, true) {
            report.error(
                codes::TOO_MUCH,
                span,
                format!("the type `{name}` is too large or nested too deeply"),
            );
        }
        if let DefKind::Type { ty, .. } =
            &mut program.modules[module as usize].defs[index as usize].kind
        {
            *ty = Ty::Error;
        }
    }
    for (def, declared) in program.defs(module) {
        let found = match &declared.kind {
            DefKind::Param { ty, .. }
            | DefKind::Type { ty, .. }
            | DefKind::Let { ty: Some(ty), .. }
            | DefKind::Output { ty: Some(ty), .. } => hidden_problem(program, ty),
            DefKind::Fn { params, ret, .. } => params
                .iter()
                .map(|param| &param.ty)
                .chain(ret)
                .find_map(|ty| hidden_problem(program, ty)),
            _ => None,
        };
        if let Some(message) = found {
            report.error(codes::MISMATCH, program.def_span(def), message);
        }
    }
}

/// A named type that makes a type optional twice, or is in a union without being scalar.
fn hidden_problem(program: &Program, ty: &Ty) -> Option<&'static str> {
    match ty {
        Ty::Opt(inner)
            if matches!((&**inner, program.strip(inner)), (Ty::Alias(_), Ty::Opt(_))) =>
        {
            Some("a type can be optional only once")
        }
        Ty::Union(alternatives) => {
            let is_wrong =
                |one: &Ty| !program.is_scalar(one) && !matches!(program.strip(one), Ty::Error);
            alternatives
                .iter()
                .any(is_wrong)
                .then_some(UNION_OF_SCALARS)
        }
        _ => ty
            .inner_types()
            .find_map(|inner| hidden_problem(program, inner)),
    }
}

struct AliasSearch<'p> {
    program: &'p Program,
    module: u16,
    /// The size of each type. None while it is computed.
    sizes: BTreeMap<u32, Option<Size>>,
    /// Types that are too large, or, with true, contain themselves.
    invalid: Vec<(u32, bool)>,
}

#[derive(Clone, Copy)]
struct Size {
    /// The number of parts.
    parts: usize,
    /// The length of the longest chain of type names.
    depth: u32,
}

impl AliasSearch<'_> {
    fn visit(&mut self, index: u32, level: u32) -> Size {
        const ONE: Size = Size { parts: 1, depth: 0 };
        let DefKind::Type { ty, .. } = &self
            .program
            .def(DefRef {
                module: self.module,
                index,
            })
            .kind
        else {
            return ONE;
        };
        match self.sizes.get(&index) {
            Some(Some(size)) => return *size,
            Some(None) => {
                self.invalid.push((index, true));
                return ONE;
            }
            None => {}
        }
        self.sizes.insert(index, None);
        let mut size = ONE;
        if level < MAX_ALIAS_DEPTH {
            size = self.measure(ty, level + 1);
            size.depth += 1;
        }
        if level >= MAX_ALIAS_DEPTH || size.depth > MAX_ALIAS_DEPTH || size.parts > MAX_TYPE_PARTS {
            self.invalid.push((index, false));
            size = ONE;
        }
        self.sizes.insert(index, Some(size));
        size
    }

    fn measure(&mut self, ty: &Ty, level: u32) -> Size {
        match ty {
            Ty::Alias(def) if def.module == self.module => self.visit(def.index, level),
            Ty::Alias(_) => Size {
                parts: self.program.parts_of(ty),
                depth: 0,
            },
            Ty::List(inner) | Ty::Map(inner) | Ty::Opt(inner) | Ty::Secret(inner) => {
                self.measure(inner, level)
            }
            _ => ty
                .inner_types()
                .fold(Size { parts: 1, depth: 0 }, |sum, ty| {
                    let size = self.measure(ty, level);
                    Size {
                        parts: sum.parts.saturating_add(size.parts),
                        depth: sum.depth.max(size.depth),
                    }
                }),
        }
    }
}
