//! Name resolution: from the syntax tree of a file to its definitions.

mod blocks;
mod cluster_tests;
mod components;
mod data_sources;
mod declarations;
mod expressions;
mod files;
mod hints;
mod names;
mod strings;
mod types;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use kit_lang::ast::{self, AstNode};
use kit_lang::{Code, Diagnostic, SourceId, Span, to_u32};

use self::components::Outer;
use crate::diagnostics;
use crate::error_regions::ErrorRegions;
use crate::hir::{
    Binding, Def, DefKind, DefRef, Expr, ExprId, Module, ParamsFile, Program, SymbolKind, Target,
    TextSpan, Ty, Unused,
};
use crate::names::{FxIndexMap, Name};
use crate::report::Report;

/// Names of the top level of a module, in the order of the file.
type Bindings = FxIndexMap<Name, Binding>;

/// The definition or module that a name refers to.
#[derive(Clone, Copy, Debug)]
enum Found {
    Def(DefRef, SymbolKind),
    /// None if the module was not found, which is reported.
    Module(Option<u16>),
}

/// Resolver of one file or one component.
struct Resolver<'a> {
    program: &'a mut Program,
    report: &'a mut Report,
    module: u16,
    /// The module so far. The program gets it at the end.
    built: Module,
    kinds: Vec<SymbolKind>,
    name_spans: Vec<(Name, TextSpan)>,
    /// The names of the top level that are used.
    used: RefCell<BTreeSet<Name>>,
    /// Variables of the current body.
    scope: Vec<(Name, TextSpan)>,
    /// All variables, and true if they are used.
    variables: FxIndexMap<TextSpan, (Name, bool)>,
    /// In a function or a default value, which can use only constants.
    only_constants: bool,
    /// The file of a component.
    outer: Option<Outer<'a>>,
    /// Depth of the current expression.
    depth: u32,
    /// The last string that lacks its quotes. Its other words are not reported as names.
    unquoted: std::ops::Range<u32>,

    /// The condition of each `if` of declarations.
    conditions: FxIndexMap<TextSpan, ExprId>,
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
    let declarations: Vec<ast::Decl> = file.declarations().collect();
    let built = Module {
        is_plugin: !is_std && declarations::is_plugin(&declarations),
        allowances: std::mem::take(allowances),
        errors: errors.into(),
        ..Module::empty(source, name.clone(), is_std)
    };
    let mut resolver = Resolver::new(program, report, module, built);
    resolver.values_in_file(file);
    for (name, module, span) in uses {
        resolver.bind(name, Binding::Module(module, span), span);
    }
    let first_component = resolver.program.next_module();
    let built = resolver.resolve(&declarations);
    program.modules[module as usize] = built;
    // The types of a component may refer to those of the file.
    for module in std::iter::once(module).chain(first_component..program.next_module()) {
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
    let module = program.next_module();
    let empty = || Module::empty(source, Rc::from(""), false);
    program.modules.push(empty());
    let mut resolver = Resolver::new(program, report, module, empty());
    resolver.built.errors = errors.into();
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
    let (exprs, spans) = (resolver.built.exprs, resolver.built.spans);
    let built = &mut program.modules[module as usize];
    (built.exprs, built.spans) = (exprs, spans);
    program.params_files.push(ParamsFile {
        module,
        values,
        hidden_from,
    });
}

impl<'a> Resolver<'a> {
    fn new(program: &'a mut Program, report: &'a mut Report, module: u16, built: Module) -> Self {
        Self {
            program,
            report,
            module,
            built,
            kinds: Vec::new(),
            name_spans: Vec::new(),
            used: RefCell::default(),
            scope: Vec::new(),
            variables: FxIndexMap::default(),
            only_constants: false,
            outer: None,
            depth: 0,
            unquoted: 0..0,

            conditions: FxIndexMap::default(),
        }
    }
}

impl Resolver<'_> {
    fn span(&self, span: TextSpan) -> Span {
        span.in_source(self.built.source)
    }

    /// Reports an error at a place of the file, and returns the error expression.
    fn fail(
        &mut self,
        code: Code,
        span: TextSpan,
        message: impl Into<String>,
        help: Option<&str>,
    ) -> Expr {
        let error = Diagnostic::error(code, self.span(span), message);
        self.report.push(error.maybe_help(help.map(str::to_owned)));
        Expr::Error
    }

    /// Reports a name at `span` that conflicts with the one at `first`.
    fn conflict(
        &mut self,
        name: Name,
        span: TextSpan,
        first: TextSpan,
        error: fn(Span, Span, &str) -> Diagnostic,
    ) {
        let (span, first) = (self.span(span), self.span(first));
        self.report
            .push(error(span, first, self.program.names.text(name)));
    }

    fn intern(&mut self, written: &ast::Name) -> Name {
        self.program.names.intern(written.text())
    }

    fn is_variable(&self, name: Name) -> bool {
        self.scope.iter().any(|(variable, _)| *variable == name)
    }

    /// Resolves the declarations of a file or a component into its module.
    fn resolve(mut self, declarations: &[ast::Decl]) -> Module {
        // They come last: the others keep their positions, and the conditions are resolved before.
        let conditional = declarations.iter().flat_map(ast::Decl::conditional_groups);
        let declarations = &Vec::from_iter(declarations.iter().cloned().chain(conditional));

        let bound: Vec<Option<u32>> = declarations
            .iter()
            .map(|declaration| self.declare(declaration))
            .collect();
        self.declare_data_sources(declarations);

        for (declaration, index) in declarations.iter().zip(bound) {
            self.scope.clear();
            self.check_allowed_here(declaration);
            let Some(index) = index else {
                self.unnamed_declaration(declaration);
                continue;
            };
            let (name, name_span) = self.name_spans[index as usize];
            let kind = self.definition(declaration);
            if matches!(kind, DefKind::Output { .. }) {
                self.built.outputs.push(index);
            }
            self.built.defs.push(Def {
                name,
                name_span,
                kind,
            });
        }
        self.built.unused = self.unused();
        self.built.metadata =
            std::mem::take(&mut self.program.modules[self.module as usize].metadata);
        self.built
    }

    /// Names that the file declares and does not use.
    fn unused(&self) -> Vec<Unused> {
        let used = self.used.borrow();
        let mut all = Vec::new();
        for (&name, binding) in self
            .built
            .by_name
            .iter()
            .filter(|(name, _)| !used.contains(name))
        {
            let (kind, span) = match *binding {
                Binding::Module(Some(_), span) => (SymbolKind::Module, span),
                Binding::Module(None, _) => continue,
                Binding::Def(index) => match (
                    self.kinds[index as usize],
                    self.name_spans[index as usize].1,
                ) {
                    (
                        SymbolKind::Resource
                        | SymbolKind::Group
                        | SymbolKind::ResourceType
                        | SymbolKind::Role
                        | SymbolKind::Error,
                        _,
                    ) => continue,
                    (_, span) if self.built.is_test => (SymbolKind::Variable, span),
                    declared => declared,
                },
            };
            all.push(Unused { name, span, kind });
        }
        let variables = self.variables.iter().filter(|(_, (_, is_used))| !is_used);
        all.extend(variables.map(|(&span, &(name, _))| Unused {
            name,
            span,
            kind: SymbolKind::Variable,
        }));
        all
    }

    fn text_span(node: &impl AstNode) -> TextSpan {
        node.syntax().text_range().into()
    }

    fn name_span(name: &ast::Name) -> TextSpan {
        name.token().text_range().into()
    }

    /// Records the target of a name for editors.
    fn record(&self, written: &ast::Name, target: Target) {
        self.program
            .record_use(written.span(self.built.source), target);
    }

    fn record_declaration(&self, written: &ast::Name, target: Target) {
        self.program
            .record_declaration(written.span(self.built.source), target);
    }

    fn push(&mut self, expr: Expr, span: TextSpan) -> ExprId {
        let id = ExprId(to_u32(self.built.exprs.len()));
        if self.only_constants && matches!(expr, Expr::Def(_)) {
            self.built.constant_uses.push(id);
        }
        self.built.exprs.push(expr);
        self.built.spans.push(span);
        id
    }

    /// Binds a name of the top level.
    fn bind(&mut self, name: Name, binding: Binding, span: TextSpan) {
        let Some(first) = self.built.by_name.get(&name).copied() else {
            self.built.by_name.insert(name, binding);
            return;
        };
        let first_span = match first {
            Binding::Def(index) => {
                // Uses of the name would be ambiguous.
                self.kinds[index as usize] = SymbolKind::Error;
                self.name_spans[index as usize].1
            }
            Binding::Module(_, span) => span,
        };
        // A module that was not found may have another name.
        if matches!(binding, Binding::Module(None, _)) {
            return;
        }
        self.conflict(name, span, first_span, diagnostics::declared_twice);
    }

    fn expr_or_error(&mut self, expr: Option<ast::Expr>, span: TextSpan) -> ExprId {
        match expr {
            Some(expr) => self.expr(&expr),
            None => self.error_expr(span),
        }
    }

    /// The value of an item, or an error if the item has a syntax error.
    fn value_of(&mut self, value: Option<ast::Expr>, item: &impl AstNode) -> ExprId {
        let value = value.filter(|_| !self.built.errors.touches(item));
        self.expr_or_error(value, Self::text_span(item))
    }

    fn ty(&mut self, ty: Option<ast::Type>) -> Ty {
        ty.map_or(Ty::Error, |ty| self.read_type(&ty))
    }

    fn error_expr(&mut self, span: TextSpan) -> ExprId {
        self.push(Expr::Error, span)
    }
}
