//! Descriptions of names and expressions.

use kit_lang::Span;

use super::{Index, SymbolId, Use};
use crate::Sources;
use crate::check::method_of;
use crate::hir::{DefKind, DefRef, Expr, ExprId, FnParam, SymbolKind, Target, TextSpan, Ty};
use crate::types::{base, general};
use crate::value::{Data, RuntimeValue, Unknown, Value, show_value};

/// A symbol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named {
    pub kind: SymbolKind,
    /// Its name, with the module if it is another one. Empty for variables and built-in names.
    pub path: String,
    /// Its type, if it has one.
    pub ty: Option<String>,
    /// The place of its declaration. None for built-in names.
    pub declared: Option<Span>,
    /// True for names of the standard library and built-in names.
    pub is_std: bool,
}

/// The signature of a function, a method or a data source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signature {
    pub name: String,
    /// Each parameter as it is declared, such as `step: int = 2`. For a method, only its type.
    pub params: Vec<String>,
    /// The type of the result, if it is known.
    pub result: Option<String>,
}

/// The value of an expression before the cluster is created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Known {
    /// The value as source text, shortened if it is long. In a `for` it has several values, of
    /// which these are the first.
    Values(Vec<String>),
    /// Not yet known: depends on this parameter or data source, which is declared at this place.
    Unknown(String, Span),
    /// Known only at run time, with a description.
    RuntimeValue(String),
    /// No value.
    Nothing,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The place of the expression.
    pub span: Span,
    pub ty: String,
    /// True for literals.
    pub is_literal: bool,
    /// Its value.
    pub known: Known,
}

impl Index {
    /// Describes a symbol.
    #[must_use]
    pub fn named(&self, symbol: &SymbolId) -> Named {
        let program = &self.program;
        let type_name = |ty: &Ty| program.show(&general(ty));
        let (path, ty) = match &symbol.0 {
            Target::Def(def) => {
                let path = program.path_of(*def);
                // Declared types are shown as declared.
                let ty = self
                    .type_of_def(*def)
                    .map(|ty| match &program.def(*def).kind {
                        DefKind::Let { ty: None, .. } | DefKind::Output { ty: None, .. } => {
                            type_name(&ty)
                        }
                        _ => program.show(&ty),
                    });
                (path, ty)
            }
            Target::Module(module) => (program.module(*module).name.to_string(), None),
            Target::Field { module, span }
                if let Some((owner, field)) = self.field_at(*module, *span) =>
            {
                let path = format!(
                    "{}.{}",
                    program.path_of(owner),
                    program.names.text(field.name)
                );
                (path, Some(program.show(&field.ty)))
            }
            Target::Variable { .. } | Target::Field { .. } => (
                String::new(),
                self.type_of_use(symbol).as_ref().map(type_name),
            ),
            Target::Member { group, name } => {
                let path = format!("{}.{}", program.path_of(*group), program.names.text(*name));
                (path, Some(type_name(&Ty::Member(*group))))
            }
            Target::Metadata(path) => (
                format!("meta.{}", program.meta_name(path)),
                program.meta_signature(path).map(|(_, ty)| type_name(ty)),
            ),
            Target::BuiltInField | Target::Method => (String::new(), None),
        };
        let declared = self.declared(symbol);
        let is_std = |span: Span| {
            self.find_module(|module| module.source == span.source && module.is_std)
                .is_some()
        };
        Named {
            kind: self.kind(symbol),
            path,
            ty,
            declared,
            is_std: declared.is_none_or(is_std),
        }
    }

    /// The kind of a symbol.
    #[must_use]
    pub fn kind(&self, symbol: &SymbolId) -> SymbolKind {
        match &symbol.0 {
            Target::Def(def) => self.program.def(*def).kind.kind(),
            Target::Module(_) => SymbolKind::Module,
            Target::Variable { .. } => SymbolKind::Variable,
            Target::Field { module, span } => match self.field_at(*module, *span) {
                Some((_, field)) if field.is_runtime => SymbolKind::RuntimeField,
                _ => SymbolKind::Field,
            },
            Target::Member { .. } => SymbolKind::Member,
            Target::Metadata(_) => SymbolKind::Metadata,
            Target::Method => SymbolKind::Method,
            Target::BuiltInField => SymbolKind::BuiltInField,
        }
    }

    /// The signature of a function or a data source. None for other symbols. `sources` has the text
    /// of default values.
    #[must_use]
    pub fn signature(&self, symbol: &SymbolId, sources: &Sources) -> Option<Signature> {
        let program = &self.program;
        let (module, params) = self.params(symbol)?;
        let show = |param: &FnParam| {
            let declaration = format!(
                "{}: {}",
                program.names.text(param.name),
                program.show(&param.ty)
            );
            let default = param
                .default
                .map(|default| program.expr_span(module, default));
            match default.and_then(|span| sources.text(span.source).get(span.bytes())) {
                Some(default) => format!("{declaration} = {default}"),
                None => declaration,
            }
        };
        let named = self.named(symbol);
        Some(Signature {
            name: named.path,
            params: params.iter().map(show).collect(),
            result: named.ty,
        })
    }

    /// The signature of a method of the expression at the place `receiver`.
    #[must_use]
    pub fn method_signature(&self, receiver: Span, name: &str) -> Option<Signature> {
        let program = &self.program;
        let method = method_of(program, &base(program.strip(self.type_at(receiver)?)), name)?;
        Some(Signature {
            name: name.to_owned(),
            params: method.params.iter().map(|ty| program.show(ty)).collect(),
            result: Some(program.show(&method.result)),
        })
    }

    /// The module and the parameters of a function or a data source.
    pub(super) fn params(&self, symbol: &SymbolId) -> Option<(u16, &[FnParam])> {
        match &symbol.0 {
            Target::Def(def) => match &self.program.def(*def).kind {
                DefKind::Fn { params, .. } => Some((def.module, &params[..])),
                _ => None,
            },
            Target::Metadata(path) => Some((path.module, self.program.meta_signature(path)?.0?)),
            _ => None,
        }
    }

    /// The role of a group, such as `swarm.Manager`.
    #[must_use]
    pub fn role(&self, group: &SymbolId) -> Option<String> {
        Some(self.program.path_of(self.program.group_role(group.def()?)?))
    }

    /// The number of machines in a group, if it is known.
    #[must_use]
    pub fn machine_count(&self, group: &SymbolId) -> Option<i64> {
        match self.values.group_counts.get(&group.def()?)? {
            Data::Int(count) => Some(*count),
            _ => None,
        }
    }

    /// The place of a declaration.
    #[must_use]
    pub fn declared(&self, symbol: &SymbolId) -> Option<Span> {
        let program = &self.program;
        Some(match &symbol.0 {
            Target::Def(def) => program.def_span(*def),
            Target::Module(module) => program.span(*module, TextSpan::default()),
            Target::Variable { module, span } | Target::Field { module, span } => {
                program.span(*module, *span)
            }
            Target::Member { group, name } => {
                program.named_members(*group).find(|(id, _)| id == name)?.1
            }
            Target::Metadata(path) => program.span(path.module, program.meta_entry(path)?.span),
            Target::BuiltInField | Target::Method => return None,
        })
    }

    /// The expression that ends with a name.
    #[must_use]
    pub fn seen(&self, name: &Use) -> Option<Seen> {
        let (module, expr) = self.expression_of_use(name)?;
        self.seen_expression(module, expr)
    }

    /// The smallest expression with a type around a position.
    #[must_use]
    pub fn enclosing_expression(&self, source: kit_lang::SourceId, offset: u32) -> Option<Seen> {
        let around = self
            .expressions(source)
            .filter(|(.., span)| span.start <= offset && offset < span.end);
        let known = around.filter(|(module, expr, _)| self.types.of(*module, *expr).is_some());
        let (module, expr, _) = known.min_by_key(|(.., span)| span.end - span.start)?;
        self.seen_expression(module, expr)
    }

    fn seen_expression(&self, module: u16, expr: ExprId) -> Option<Seen> {
        let ty = self.program.show(&general(self.types.of(module, expr)?));
        let is_literal = self.program.expr(module, expr).is_literal();
        let known = self.known_of(self.values.of(module, expr));
        Some(Seen {
            span: self.program.expr_span(module, expr),
            ty,
            is_literal,
            known,
        })
    }

    /// The value of a definition.
    #[must_use]
    pub fn known(&self, symbol: &SymbolId) -> Known {
        match symbol
            .def()
            .and_then(|def| self.values.definitions.get(&def))
        {
            Some(value) => self.known_of(std::slice::from_ref(value)),
            None => Known::Nothing,
        }
    }

    fn known_of(&self, values: &[Value]) -> Known {
        let Some(first) = values.first() else {
            return Known::Nothing;
        };
        match &first.data {
            Data::Error | Data::Missing => Known::Nothing,
            Data::Unknown(unknown) => {
                let span = match *unknown {
                    Unknown::Param(def) => self.program.def_span(def),
                    Unknown::Lookup(module, expr) => self.program.expr_span(module, expr),
                };
                Known::Unknown(unknown.describe(&self.program), span)
            }
            Data::Runtime(runtime) => Known::RuntimeValue(match &**runtime {
                RuntimeValue::Field(_, address) => format!("`{address}`"),
                RuntimeValue::Concat(_) => "a string with runtime values".to_owned(),
                RuntimeValue::Secret(name) => format!("the secret `{name}`"),
            }),
            _ => Known::Values(
                values
                    .iter()
                    .map(|value| show_value(&self.program, value))
                    .collect(),
            ),
        }
    }

    /// The expression whose value a name has.
    fn expression_of_use(&self, name: &Use) -> Option<(u16, ExprId)> {
        let found = self
            .expressions(name.span.source)
            .filter(
                |(module, expr, span)| match self.program.expr(*module, *expr) {
                    Expr::Local(_) | Expr::Def(_) => {
                        span.end == name.span.end && span.start <= name.span.start
                    }
                    Expr::Field { name_start, .. } | Expr::CallMethod { name_start, .. } => {
                        *name_start == name.span.start
                    }
                    Expr::Meta(..) => span.start <= name.span.start && name.span.end <= span.end,
                    Expr::CallFn { .. } => span.start == name.span.start,
                    _ => false,
                },
            );
        found
            .min_by_key(|(.., span)| span.end - span.start)
            .map(|(module, expr, _)| (module, expr))
    }

    /// The type of a variable or a field, from its uses.
    fn type_of_use(&self, symbol: &SymbolId) -> Option<Ty> {
        let mut uses = self
            .uses
            .values()
            .flatten()
            .filter(|name| name.symbol == *symbol && !name.declares);
        uses.find_map(|name| {
            let (module, expr) = self.expression_of_use(name)?;
            self.types.of(module, expr).cloned()
        })
    }

    pub(super) fn type_of_def(&self, def: DefRef) -> Option<Ty> {
        match &self.program.def(def).kind {
            DefKind::Type { ty, .. }
            | DefKind::Param { ty, .. }
            | DefKind::Fn { ret: Some(ty), .. } => Some(ty.clone()),
            DefKind::ExternResource { .. }
            | DefKind::ExternRole { .. }
            | DefKind::Component { .. }
            | DefKind::Error => None,
            _ => self
                .types
                .definitions
                .get(&def)
                .cloned()
                .filter(|ty| *ty != Ty::Error),
        }
    }
}
