//! Name resolution: from the syntax tree of a file to its definitions.

mod blocks;
mod cluster_tests;
mod components;
mod data_sources;
mod declarations;
mod expressions;
mod names;
mod strings;
mod types;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::hash::BuildHasherDefault;
use std::rc::Rc;

use indexmap::IndexMap;
use kit_lang::ast::{self, AstNode};
use kit_lang::{SourceId, Span};

use self::components::Outer;
use crate::diagnostics;
use crate::error_regions::ErrorRegions;
use crate::hir::{
    Binding, DeclKind, Def, DefKind, DefRef, Expr, ExprId, InScript, Module, NameUse, ParamsFile,
    Program, Target, TextSpan, Ty, Unused, UnusedKind,
};
use crate::names::Name;
use crate::report::Report;

/// Names of the top level of a module, in the order of the file.
type Bindings = IndexMap<Name, Binding, BuildHasherDefault<rustc_hash::FxHasher>>;

/// The definition or module that a name refers to.
#[derive(Clone, Copy, Debug)]
enum Found {
    Def(DefRef, DeclKind),
    /// None if the module was not found, which is reported.
    Module(Option<u16>),
}

/// Resolver of one file or one component.
struct Resolver<'a> {
    program: &'a mut Program,
    report: &'a mut Report,
    source: SourceId,
    module: u16,
    /// Part of the standard library, which has declarations of its own.
    is_std: bool,
    exprs: Vec<Expr>,
    spans: Vec<TextSpan>,
    kinds: Vec<DeclKind>,
    name_spans: Vec<(Name, TextSpan)>,
    by_name: Bindings,
    /// The names of `by_name` that are used, by index.
    used: RefCell<Vec<bool>>,
    /// Variables of the current body.
    scope: Vec<(Name, TextSpan)>,
    /// All variables, and true if they are used.
    variables: IndexMap<TextSpan, (Name, bool), BuildHasherDefault<rustc_hash::FxHasher>>,
    variable_keys: Vec<TextSpan>,
    /// In a function or a default value, which can use only constants.
    only_constants: bool,
    /// The file of a component.
    outer: Option<Outer<'a>>,
    /// Depth of the current expression.
    depth: u32,
    errors: Rc<ErrorRegions>,
    /// Undefined names. Each is reported once.
    undefined: BTreeSet<Name>,
    /// End of the last string without quotes that was reported.
    bare_string_end: u32,
    /// Names of values in strings that are not interpolated: `"$name"`.
    only_text: Vec<(Name, TextSpan)>,
    in_scripts: Vec<InScript>,
}

/// A module that a file uses: its name there, the module, and the place of its path.
pub(crate) type Used = (Name, Option<u16>, TextSpan);

/// Resolves a file into its module of the program. The modules that it uses are resolved before.
pub(crate) fn resolve(
    program: &mut Program,
    report: &mut Report,
    file: &ast::File,
    module: u16,
    uses: impl IntoIterator<Item = Used>,
    errors: ErrorRegions,
) {
    let Module {
        source,
        is_std,
        ref name,
        ref mut allowances,
        ..
    } = program.modules[module as usize];
    let built = Module {
        allowances: std::mem::take(allowances),
        ..Module::empty(source, name.clone(), is_std)
    };
    let declarations: Vec<ast::Decl> = file.declarations().collect();
    let mut resolver = Resolver::new(program, report, source, module, is_std);
    resolver.errors = errors.into();
    resolver.values_in_file(file);
    for (name, module, span) in uses {
        resolver.bind(name, Binding::Module(module, span), span);
    }
    let components = resolver.program.modules.len();
    let built = resolver.resolve(&declarations, built);
    program.modules[module as usize] = built;
    // The types of a component may refer to those of the file.
    let components = components..program.modules.len();
    for module in
        std::iter::once(module).chain(components.filter_map(|module| u16::try_from(module).ok()))
    {
        types::check_aliases(program, report, module);
    }
}

/// Resolves a parameter file into a module that has only values. Values at or after `hidden_from`
/// may be part of a secret and are errors.
pub(crate) fn resolve_values(
    program: &mut Program,
    report: &mut Report,
    file: &ast::File,
    source: SourceId,
    errors: ErrorRegions,
    hidden_from: Option<u32>,
) {
    let module = u16::try_from(program.modules.len()).unwrap_or(u16::MAX);
    program
        .modules
        .push(Module::empty(source, Rc::from(""), false));
    let mut resolver = Resolver::new(program, report, source, module, false);
    resolver.errors = errors.into();
    let mut values: Vec<(Name, ExprId)> = Vec::new();
    for field in file.values() {
        let (Some(key), Some(value)) =
            (field.key().and_then(|key| key.plain_text()), field.value())
        else {
            continue;
        };
        let name = resolver.program.names.intern(&key);
        let span = Resolver::text_span(&field);
        let value = match hidden_from {
            Some(from) if from <= span.start => resolver.error_expr(span),
            _ => resolver.value_of(Some(value), &field),
        };
        // Duplicates are reported already.
        if !values.iter().any(|(known, _)| *known == name) {
            values.push((name, value));
        }
    }
    let (exprs, spans) = (resolver.exprs, resolver.spans);
    let built = &mut program.modules[module as usize];
    (built.exprs, built.spans) = (exprs, spans);
    program.params_files.push(ParamsFile {
        module,
        values,
        hidden_from,
    });
}

impl<'a> Resolver<'a> {
    fn new(
        program: &'a mut Program,
        report: &'a mut Report,
        source: SourceId,
        module: u16,
        is_std: bool,
    ) -> Self {
        Self {
            program,
            report,
            source,
            module,
            is_std,
            exprs: Vec::new(),
            spans: Vec::new(),
            kinds: Vec::new(),
            name_spans: Vec::new(),
            by_name: IndexMap::default(),
            used: RefCell::default(),
            scope: Vec::new(),
            variables: IndexMap::default(),
            variable_keys: Vec::new(),
            only_constants: false,
            outer: None,
            depth: 0,
            errors: Rc::default(),
            undefined: BTreeSet::new(),
            bare_string_end: 0,
            only_text: Vec::new(),
            in_scripts: Vec::new(),
        }
    }
}

impl Resolver<'_> {
    fn span(&self, span: TextSpan) -> Span {
        Span {
            source: self.source,
            start: span.start,
            end: span.end,
        }
    }

    /// Resolves the declarations of a file or a component into its module.
    fn resolve(mut self, declarations: &[ast::Decl], mut built: Module) -> Module {
        self.by_name.reserve(declarations.len());
        self.program.names.reserve(declarations.len());
        let bound: Vec<Option<u32>> = declarations
            .iter()
            .map(|declaration| self.declare(declaration))
            .collect();
        self.declare_data_sources(declarations);
        let mut defs: Vec<Option<Def>> = (0..self.kinds.len()).map(|_| None).collect();
        for (position, (declaration, index)) in declarations.iter().zip(bound).enumerate() {
            self.scope.clear();
            self.check_allowed_here(declaration);
            match index {
                Some(index)
                    if self.module == 0 && self.program.skipped.get(position) == Some(&true) =>
                {
                    let (name, name_span) = self.name_spans[index as usize];
                    // It was used in the last complete check, and still is.
                    self.find(name);
                    defs[index as usize] = Some(Def {
                        name,
                        name_span,
                        kind: DefKind::Error,
                    });
                }
                Some(index) => {
                    let kind = self.definition(declaration);
                    let (name, name_span) = self.name_spans[index as usize];
                    if matches!(kind, DefKind::Output { .. }) {
                        built.outputs.push(index);
                    }
                    defs[index as usize] = Some(Def {
                        name,
                        name_span,
                        kind,
                    });
                }
                None => self.unnamed_declaration(declaration, &mut built),
            }
        }
        built.unused = self.unused();
        built.variable_keys = self.variable_keys;
        built.errors = self.errors;
        built.undefined = self.undefined;
        built.only_text = self.only_text;
        built.in_scripts = self.in_scripts;
        built.defs = defs.into_iter().flatten().collect();
        built.exprs = self.exprs;
        built.spans = self.spans;
        built.by_name = self.by_name;
        built.metadata = std::mem::take(&mut self.program.modules[self.module as usize].metadata);
        built
    }

    /// Names that the file declares and does not use.
    fn unused(&self) -> Vec<Unused> {
        let used = self.used.borrow();
        let names = self
            .by_name
            .iter()
            .enumerate()
            .filter(|(at, _)| !used.get(*at).copied().unwrap_or(false));
        let names = names.filter_map(|(_, (name, binding))| {
            let (kind, span) = match binding {
                Binding::Module(Some(_), span) => (UnusedKind::Module, *span),
                Binding::Module(None, _) => return None,
                Binding::Def(index) => {
                    let kind = self.kinds[*index as usize];
                    let may_be_unused = matches!(
                        kind,
                        DeclKind::Param
                            | DeclKind::Let
                            | DeclKind::Type
                            | DeclKind::Fn
                            | DeclKind::Component
                    );
                    let kind = may_be_unused.then_some(UnusedKind::Declared(kind))?;
                    (kind, self.name_spans[*index as usize].1)
                }
            };
            Some(Unused {
                name: *name,
                span,
                kind,
            })
        });
        let variables = self.variables.iter().filter(|(_, (_, read))| !read);
        let variables = variables.map(|(span, (name, _))| Unused {
            name: *name,
            span: *span,
            kind: UnusedKind::Variable,
        });
        names.chain(variables).collect()
    }

    fn mark_used(used: &RefCell<Vec<bool>>, index: usize) {
        let mut used = used.borrow_mut();
        if used.len() <= index {
            used.resize(index + 1, false);
        }
        used[index] = true;
    }

    fn text_span(node: &impl AstNode) -> TextSpan {
        let range = node.syntax().text_range();
        TextSpan {
            start: range.start().into(),
            end: range.end().into(),
        }
    }

    fn name_span(name: &ast::Name) -> TextSpan {
        let range = name.token().text_range();
        TextSpan {
            start: range.start().into(),
            end: range.end().into(),
        }
    }

    /// Records the target of a name for editors.
    fn record(&self, written: &ast::Name, target: impl FnOnce() -> Target) {
        self.program
            .record_name(|| NameUse::new(written.span(self.source), target()));
    }

    fn record_def(&self, written: &ast::Name, def: Option<DefRef>) {
        if let Some(def) = def {
            self.record(written, || Target::Def(def));
        }
    }

    fn record_declaration(&self, written: &ast::Name, target: Target) {
        self.program
            .record_name(|| NameUse::new(written.span(self.source), target).declaring());
    }

    fn push(&mut self, expr: Expr, span: TextSpan) -> ExprId {
        let id = ExprId(u32::try_from(self.exprs.len()).unwrap_or(u32::MAX));
        self.exprs.push(expr);
        self.spans.push(span);
        id
    }

    /// Binds a name of the top level.
    fn bind(&mut self, name: Name, binding: Binding, span: TextSpan) {
        let Some(first) = self.by_name.get(&name).copied() else {
            self.by_name.insert(name, binding);
            return;
        };
        let first_span = match first {
            Binding::Def(index) => {
                // Uses of the name would be ambiguous.
                self.kinds[index as usize] = DeclKind::Error;
                self.name_spans[index as usize].1
            }
            Binding::Module(_, span) => span,
        };
        // A module that was not found may have another name.
        if matches!(binding, Binding::Module(None, _)) {
            return;
        }
        let (span, first) = (self.span(span), self.span(first_span));
        let text = self.program.names.text(name);
        self.report
            .push(|_| diagnostics::declared_twice(span, first, text));
    }

    fn expr_or_error(&mut self, expr: Option<ast::Expr>, span: TextSpan) -> ExprId {
        match expr {
            Some(expr) => self.expr(&expr),
            None => self.error_expr(span),
        }
    }

    /// The value of an item, or an error if the item has a syntax error.
    fn value_of(&mut self, value: Option<ast::Expr>, item: &impl AstNode) -> ExprId {
        let value = value.filter(|_| !self.errors.touches(item));
        self.expr_or_error(value, Self::text_span(item))
    }

    fn ty(&mut self, ty: Option<ast::Type>) -> Ty {
        ty.map_or(Ty::Error, |ty| self.read_type(&ty))
    }

    fn error_expr(&mut self, span: TextSpan) -> ExprId {
        self.push(Expr::Error, span)
    }
}
