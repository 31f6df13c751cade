//! Name resolution: from the syntax tree of a file to its definitions.

mod cluster_tests;
mod components;
mod data_sources;
mod names;
mod strings;
mod types;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::hash::BuildHasherDefault;
use std::rc::Rc;

use indexmap::IndexMap;
use kit_lang::ast::{self, AstNode};
use kit_lang::{SourceId, Span, SyntaxKind};

use self::components::Outer;
use crate::diagnostics;
use crate::error_regions::ErrorRegions;
use crate::hir::{
    Arm, BinaryOp, Binding, Cluster, DeclKind, Def, DefKind, DefRef, Expr, ExprId, FnParam, ForItem, IfItem, InScript,
    Item, MemberDecl, MemberId, Module, NameUse, ParamsFile, Pattern, Program, Refinement, RequireDecl, Target,
    TextSpan, Ty, UnaryOp, Unused, UnusedKind,
};
use crate::names::{BUILT_IN_NAMES, Name};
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
    let Module { source, is_std, ref name, ref mut allowances, .. } = program.modules[module as usize];
    let built = Module { allowances: std::mem::take(allowances), ..Module::empty(source, name.clone(), is_std) };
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
    for module in std::iter::once(module).chain(components.filter_map(|module| u16::try_from(module).ok())) {
        types::check_aliases(program, report, module);
    }
}

/// Resolves a parameter file into a module that has only values. Values at or after `hidden_from` may be part of a secret and are errors.
pub(crate) fn resolve_values(
    program: &mut Program,
    report: &mut Report,
    file: &ast::File,
    source: SourceId,
    errors: ErrorRegions,
    hidden_from: Option<u32>,
) {
    let module = u16::try_from(program.modules.len()).unwrap_or(u16::MAX);
    program.modules.push(Module::empty(source, Rc::from(""), false));
    let mut resolver = Resolver::new(program, report, source, module, false);
    resolver.errors = errors.into();
    let mut values: Vec<(Name, ExprId)> = Vec::new();
    for field in file.values() {
        let (Some(key), Some(value)) = (field.key().and_then(|key| key.plain_text()), field.value()) else { continue };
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
    program.params_files.push(ParamsFile { module, values, hidden_from });
}

impl<'a> Resolver<'a> {
    fn new(program: &'a mut Program, report: &'a mut Report, source: SourceId, module: u16, is_std: bool) -> Self {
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
        Span { source: self.source, start: span.start, end: span.end }
    }

    /// Resolves the declarations of a file or a component into its module.
    fn resolve(mut self, declarations: &[ast::Decl], mut built: Module) -> Module {
        self.by_name.reserve(declarations.len());
        self.program.names.reserve(declarations.len());
        let bound: Vec<Option<u32>> = declarations.iter().map(|declaration| self.declare(declaration)).collect();
        self.declare_data_sources(declarations);
        let mut defs: Vec<Option<Def>> = (0..self.kinds.len()).map(|_| None).collect();
        for (position, (declaration, index)) in declarations.iter().zip(bound).enumerate() {
            self.scope.clear();
            self.check_allowed_here(declaration);
            match index {
                Some(index) if self.module == 0 && self.program.skipped.get(position) == Some(&true) => {
                    let (name, name_span) = self.name_spans[index as usize];
                    // It was used in the last complete check, and still is.
                    self.find(name);
                    defs[index as usize] = Some(Def { name, name_span, kind: DefKind::Error });
                }
                Some(index) => {
                    let kind = self.definition(declaration);
                    let (name, name_span) = self.name_spans[index as usize];
                    if matches!(kind, DefKind::Output { .. }) {
                        built.outputs.push(index);
                    }
                    defs[index as usize] = Some(Def { name, name_span, kind });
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
        let names = self.by_name.iter().enumerate().filter(|(at, _)| !used.get(*at).copied().unwrap_or(false));
        let names = names.filter_map(|(_, (name, binding))| {
            let (kind, span) = match binding {
                Binding::Module(Some(_), span) => (UnusedKind::Module, *span),
                Binding::Module(None, _) => return None,
                Binding::Def(index) => {
                    let kind = self.kinds[*index as usize];
                    let may_be_unused = matches!(
                        kind,
                        DeclKind::Param | DeclKind::Let | DeclKind::Type | DeclKind::Fn | DeclKind::Component
                    );
                    let kind = may_be_unused.then_some(UnusedKind::Declared(kind))?;
                    (kind, self.name_spans[*index as usize].1)
                }
            };
            Some(Unused { name: *name, span, kind })
        });
        let variables = self.variables.iter().filter(|(_, (_, read))| !read);
        let variables =
            variables.map(|(span, (name, _))| Unused { name: *name, span: *span, kind: UnusedKind::Variable });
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
        TextSpan { start: range.start().into(), end: range.end().into() }
    }

    fn name_span(name: &ast::Name) -> TextSpan {
        let range = name.token().text_range();
        TextSpan { start: range.start().into(), end: range.end().into() }
    }

    /// Records the target of a name for editors.
    fn record(&self, written: &ast::Name, target: impl FnOnce() -> Target) {
        self.program.record_name(|| NameUse::new(written.span(self.source), target()));
    }

    fn record_def(&self, written: &ast::Name, def: Option<DefRef>) {
        if let Some(def) = def {
            self.record(written, || Target::Def(def));
        }
    }

    fn record_declaration(&self, written: &ast::Name, target: Target) {
        self.program.record_name(|| NameUse::new(written.span(self.source), target).declaring());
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
        self.report.push(|_| diagnostics::declared_twice(span, first, text));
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

/// Declarations. Their names are declared before their bodies are resolved, because a file has no order.
impl Resolver<'_> {
    /// Declares the name of a declaration and returns its index among the definitions.
    fn declare(&mut self, declaration: &ast::Decl) -> Option<u32> {
        let kind = match declaration {
            ast::Decl::Param(_) => DeclKind::Param,
            ast::Decl::Let(_) => DeclKind::Let,
            ast::Decl::Type(_) => DeclKind::Type,
            ast::Decl::Fn(_) => DeclKind::Fn,
            ast::Decl::Resource(_) => DeclKind::Resource,
            ast::Decl::Group(_) => DeclKind::Group,
            ast::Decl::ExternResource(_) => DeclKind::ResourceType,
            ast::Decl::ExternRole(_) => DeclKind::Role,
            ast::Decl::Component(_) => DeclKind::Component,
            ast::Decl::Output(_) => DeclKind::Output,
            _ => return None,
        };
        if self.outer.is_some() && !is_allowed_in_component(declaration) {
            return None;
        }
        let written = declaration.name()?;
        let span = Self::name_span(&written);
        let name = self.program.names.intern(written.text());
        if BUILT_IN_NAMES.contains(&written.text()) {
            let at = self.span(span);
            self.report.push(|_| diagnostics::reserved_name(at, written.text()));
        }
        let index = u32::try_from(self.kinds.len()).ok()?;
        if kind == DeclKind::Output {
            self.declare_output(name, span, index)?;
        } else {
            self.kinds.push(kind);
            self.name_spans.push((name, span));
            if let Some(hidden) = self.outer.as_ref().and_then(|outer| outer.visible(name)) {
                self.shadowed(name, span, hidden);
            }
            self.bind(name, Binding::Def(index), span);
        }
        self.record_declaration(&written, Target::Def(self.def_ref(index)));
        Some(index)
    }

    /// Resolves the body of a declaration.
    fn definition(&mut self, declaration: &ast::Decl) -> DefKind {
        match declaration {
            ast::Decl::Param(param) => {
                if self.errors.touches(param) {
                    let default = Some(self.error_expr(Self::text_span(param)));
                    return DefKind::Param { ty: Ty::Error, default, refinement: None };
                }
                let ty = self.ty(param.ty());
                let default = param.default().map(|value| self.expr(&value));
                let refinement = param.refinement().map(|refinement| self.refinement(&refinement));
                DefKind::Param { ty, default, refinement }
            }
            ast::Decl::Let(declaration) => {
                let ty = declaration.ty().filter(|_| !self.errors.touches(declaration)).map(|ty| self.read_type(&ty));
                DefKind::Let { ty, value: self.value_of(declaration.value(), declaration) }
            }
            ast::Decl::Type(declaration) => {
                if self.errors.touches(declaration) {
                    return DefKind::Type { ty: Ty::Error, refinement: None };
                }
                let ty = self.ty(declaration.ty());
                let refinement = declaration.refinement().map(|refinement| self.refinement(&refinement));
                DefKind::Type { ty, refinement }
            }
            ast::Decl::Fn(function) => self.function(function),
            ast::Decl::Resource(resource) => DefKind::Resource { value: self.value_of(resource.value(), resource) },
            ast::Decl::Group(group) => self.group(group),
            ast::Decl::ExternResource(declaration) => {
                let (schema, requires) = self.extern_body(declaration.items(), false);
                DefKind::ExternResource { schema, requires }
            }
            ast::Decl::ExternRole(declaration) => {
                let (schema, requires) = self.extern_body(declaration.items(), true);
                DefKind::ExternRole { schema, requires }
            }
            ast::Decl::Component(component) => self.component(component),
            ast::Decl::Output(output) => {
                let ty = output.ty().filter(|_| !self.errors.touches(output)).map(|ty| self.read_type(&ty));
                DefKind::Output { ty, value: self.value_of(output.value(), output) }
            }
            _ => DefKind::Error,
        }
    }

    /// Resolves a declaration without a name in the namespace of the file.
    fn unnamed_declaration(&mut self, declaration: &ast::Decl, module: &mut Module) {
        if self.outer.is_some() && !is_allowed_in_component(declaration) {
            return;
        }
        match declaration {
            ast::Decl::Cluster(cluster) => {
                let mut items = self.block(cluster.block());
                if self.errors.touches(cluster) {
                    items.push(Item::Error);
                }
                module.clusters.push(Cluster { span: Self::text_span(cluster), items });
            }
            ast::Decl::For(repeated) => module.requires.push(self.for_block(repeated)),
            ast::Decl::If(conditional) => module.requires.push(self.if_block(conditional)),
            ast::Decl::Require(require) => module.requires.push(self.require(require)),
            ast::Decl::Test(test) => {
                let test = self.test(test, &module.tests);
                module.tests.extend(test);
            }
            // Data sources are declared before, modules are loaded before, and a missing name is a syntax error.
            _ => {}
        }
    }

    /// Reports a declaration that is not allowed in a component, in a module, or outside of the standard library.
    fn check_allowed_here(&mut self, declaration: &ast::Decl) {
        let (keyword, is_allowed_in_module) = match declaration {
            ast::Decl::ExternResource(_) => ("extern resource", self.is_std),
            ast::Decl::ExternRole(_) => ("extern role", self.is_std),
            ast::Decl::Param(_) => ("param", false),
            ast::Decl::Cluster(_) => ("cluster", false),
            ast::Decl::Output(_) => ("output", false),
            ast::Decl::Metadata(_) => ("metadata", false),
            ast::Decl::Resource(_) => ("resource", false),
            ast::Decl::Group(_) => ("group", false),
            ast::Decl::Component(_) => ("component", true),
            ast::Decl::Use(_) => ("use", true),
            ast::Decl::Test(_) => ("test", true),
            _ => return,
        };
        let start = Self::text_span(declaration).start;
        let span = self.span(TextSpan { start, end: start + u32::try_from(keyword.len()).unwrap_or(0) });
        if self.outer.is_some() {
            if !is_allowed_in_component(declaration) {
                self.report.push(|_| diagnostics::not_in_component(span, keyword));
            }
        } else if keyword.starts_with("extern") && !self.is_std {
            self.report.push(|_| diagnostics::only_in_std(span, keyword));
        } else if self.module != 0 && !self.is_std && !is_allowed_in_module {
            // A file with a cluster is reported where it is used.
            let file = declaration.syntax().parent();
            if !file.is_some_and(|file| file.children().any(|other| other.kind() == SyntaxKind::CLUSTER)) {
                self.report.push(|_| diagnostics::not_in_used_module(span, keyword));
            }
        }
    }

    /// Reports values among the declarations. Their names count as declared.
    fn values_in_file(&mut self, file: &ast::File) {
        for field in file.values() {
            let Some(key) = field.key().and_then(|key| key.plain_text()) else { continue };
            let start = Self::text_span(&field).start;
            let span = self.span(TextSpan { start, end: start + u32::try_from(key.len()).unwrap_or(0) });
            let name = self.program.names.intern(&key);
            self.undefined.insert(name);
            self.report.push(|_| diagnostics::value_in_file(span, &key));
        }
    }

    fn function(&mut self, function: &ast::Fn) -> DefKind {
        if self.errors.touches(function) {
            return DefKind::Error;
        }
        let params = self.fn_params(function.params());
        for param in function.params() {
            if let Some(name) = param.name() {
                self.enter(&name);
            }
        }
        let ret = function.result().map(|ty| self.read_type(&ty));
        let body = function.body().filter(|body| !self.errors.is_anywhere_in(body));
        let body = self.constant(|resolver| resolver.expr_or_error(body, Self::text_span(function)));
        DefKind::Fn { params, ret, body }
    }

    fn fn_params(&mut self, params: impl Iterator<Item = ast::FnParam>) -> Vec<FnParam> {
        let mut all = Vec::new();
        for param in params {
            let Some(name) = param.name() else { continue };
            let ty = self.ty(param.ty());
            let default = param.default().map(|value| self.constant(|resolver| resolver.expr(&value)));
            all.push(FnParam { name: self.program.names.intern(name.text()), ty, default });
        }
        all
    }

    /// Resolves a part that can use only constants and functions.
    fn constant<R>(&mut self, resolve: impl FnOnce(&mut Self) -> R) -> R {
        let outer = std::mem::replace(&mut self.only_constants, true);
        let result = resolve(self);
        self.only_constants = outer;
        result
    }

    /// `where it … else "…"`, with `it` as the only variable.
    fn refinement(&mut self, refinement: &ast::Refinement) -> Refinement {
        let outer = std::mem::take(&mut self.scope);
        let it = self.program.names.intern("it");
        let span = Self::text_span(refinement);
        self.scope.push((it, span));
        let condition = self.expr_or_error(refinement.condition(), span);
        let message = refinement.message().map(|message| self.expr(&message));
        self.scope = outer;
        Refinement { module: self.module, condition, message, span }
    }

    fn group(&mut self, group: &ast::Group) -> DefKind {
        let mut role = None;
        if let Some(path) = group.role() {
            match self.type_path(&path) {
                Some((def, DeclKind::Role)) => role = Some(def),
                Some((def, kind)) => self.wrong_kind(Self::text_span(&path), "a role", kind, &self.path_of(def)),
                None => {}
            }
        }
        let mut items = self.block(group.block());
        if self.errors.may_declare("member") || self.errors.is_cut_short(group) {
            items.push(Item::Error);
        }
        DefKind::Group { role, items }
    }
}

fn is_allowed_in_component(declaration: &ast::Decl) -> bool {
    !matches!(
        declaration,
        ast::Decl::Cluster(_)
            | ast::Decl::Component(_)
            | ast::Decl::Use(_)
            | ast::Decl::Metadata(_)
            | ast::Decl::ExternResource(_)
            | ast::Decl::ExternRole(_)
            | ast::Decl::Test(_)
    )
}

/// Blocks with more fields use a hash table to find duplicates.
const FEW_FIELDS: usize = 16;

/// Items in braces and brackets.
impl Resolver<'_> {
    fn block(&mut self, block: Option<ast::Block>) -> Vec<Item> {
        let Some(block) = block else { return vec![Item::Error] };
        let mut items = Vec::new();
        for item in block.items() {
            items.push(match item {
                ast::Item::Field(field) => self.field(&field),
                ast::Item::Member(member) => self.member(&member),
                ast::Item::For(repeated) => self.for_block(&repeated),
                ast::Item::If(conditional) => self.if_block(&conditional),
                ast::Item::Require(require) => self.require(&require),
            });
        }
        if self.errors.hides_items_of(&block) {
            items.push(Item::Error);
        }
        self.remove_duplicate_fields(&mut items);
        items
    }

    fn remove_duplicate_fields(&mut self, items: &mut Vec<Item>) {
        let mut duplicates: Vec<(usize, TextSpan)> = Vec::new();
        let field = |item: &Item| match item {
            Item::Field { name, span, .. } => Some((*name, *span)),
            _ => None,
        };
        if items.len() <= FEW_FIELDS {
            for (index, item) in items.iter().enumerate() {
                let Some((name, _)) = field(item) else { continue };
                let first = items[..index].iter().filter_map(field).find(|(known, _)| *known == name);
                duplicates.extend(first.map(|(_, span)| (index, span)));
            }
        } else {
            let mut seen: IndexMap<Name, TextSpan, std::hash::BuildHasherDefault<rustc_hash::FxHasher>> =
                IndexMap::default();
            for (index, item) in items.iter().enumerate() {
                let Some((name, span)) = field(item) else { continue };
                match seen.get(&name) {
                    Some(first) => duplicates.push((index, *first)),
                    None => drop(seen.insert(name, span)),
                }
            }
        }
        if duplicates.is_empty() {
            return;
        }
        let (mut index, mut duplicates) = (0, duplicates.into_iter().peekable());
        items.retain(|item| {
            let first = duplicates.next_if(|(duplicate, _)| *duplicate == index);
            index += 1;
            if let (Some((_, first)), Some((name, span))) = (first, field(item)) {
                let (span, first) = (self.span(span), self.span(first));
                let text = self.program.names.text(name);
                self.report.push(|_| diagnostics::field_twice(span, first, text));
            }
            first.is_none()
        });
    }

    fn field(&mut self, field: &ast::Field) -> Item {
        let Some(key) = field.key() else { return Item::Error };
        if self.errors.touches(field) {
            return match key {
                // Only the value has an error, so the rest of the block can be checked.
                ast::FieldKey::Name(written) if field.has_sign() => {
                    let name = self.program.names.intern(written.text());
                    Item::Field {
                        name,
                        span: Self::name_span(&written),
                        value: self.error_expr(Self::text_span(field)),
                    }
                }
                _ => Item::Error,
            };
        }
        match key {
            ast::FieldKey::Name(written) => {
                let name = self.program.names.intern(written.text());
                if self.scope.iter().any(|(variable, _)| *variable == name) {
                    self.variable_keys.push(Self::name_span(&written));
                }
                let value = self.expr_or_error(field.value(), Self::text_span(field));
                Item::Field { name, span: Self::name_span(&written), value }
            }
            ast::FieldKey::String(key) => {
                let key = self.expr(&ast::Expr::String(key));
                Item::Entry { key, value: self.expr_or_error(field.value(), Self::text_span(field)) }
            }
        }
    }

    fn member(&mut self, member: &ast::Member) -> Item {
        let (id, span) = match member.id() {
            None => return Item::Error,
            Some(ast::FieldKey::Name(written)) => {
                (MemberId::Name(self.program.names.intern(written.text())), Self::name_span(&written))
            }
            Some(ast::FieldKey::String(text)) => {
                let span = Self::text_span(&text);
                let id = self.expr(&ast::Expr::String(text));
                match &self.exprs[id.0 as usize] {
                    Expr::Str(text) => (MemberId::Name(self.program.names.intern(&text.clone())), span),
                    _ => (MemberId::Computed(id), span),
                }
            }
        };
        Item::Member(Box::new(MemberDecl { id, span, items: self.block(member.block()) }))
    }

    fn require(&mut self, require: &ast::Require) -> Item {
        let is_advice = require.is_advice();
        if is_advice && !self.is_std {
            let start = Self::text_span(require).start;
            let span = self.span(TextSpan { start, end: start + 6 });
            self.report.push(|_| diagnostics::only_in_std(span, "prefer"));
            return Item::Error;
        }
        let condition = self.value_of(require.condition(), require);
        let message = require.message().filter(|_| !self.errors.touches(require)).map(|message| self.expr(&message));
        Item::Require(Box::new(RequireDecl { is_advice, condition, message }))
    }

    fn for_block(&mut self, repeated: &ast::For) -> Item {
        self.for_item(repeated, |resolver| resolver.block(repeated.block()))
    }

    fn if_block(&mut self, conditional: &ast::If) -> Item {
        let condition = self.value_of(conditional.condition(), conditional);
        let items = self.block(conditional.block());
        if self.errors.is_cut_short(conditional) {
            return Item::Error;
        }
        Item::If(Box::new(IfItem { condition, items }))
    }

    fn for_item(&mut self, repeated: &ast::For, resolve: impl FnOnce(&mut Self) -> Vec<Item>) -> Item {
        let span = Self::text_span(repeated);
        let iterated = self.value_of(repeated.iterable(), repeated);
        let slot = u32::try_from(self.scope.len()).unwrap_or(u32::MAX);
        let names: Vec<ast::Name> = repeated.names().collect();
        for name in names.iter().take(2) {
            self.enter(name);
        }
        if names.is_empty() {
            // A syntax error. The evaluator needs the slot.
            let unnamed = self.program.names.intern("");
            self.scope.push((unnamed, span));
        }
        let pair = names.len() > 1;
        let condition = repeated.condition().map(|condition| self.expr(&condition));
        let items = resolve(self);
        self.scope.truncate(slot as usize);
        Item::For(Box::new(ForItem { slot, pair, iterated, condition, items }))
    }

    /// The elements of a list.
    fn elements(&mut self, elements: &mut dyn Iterator<Item = ast::Element>) -> Vec<Item> {
        let element = |element| match element {
            ast::Element::Expr(value) => Item::Element(self.value_of(Some(value.clone()), &value)),
            ast::Element::For(repeated) => self.for_item(&repeated, |resolver| {
                resolver.elements(&mut repeated.element_block().into_iter().flat_map(|block| block.elements()))
            }),
            ast::Element::If(conditional) => {
                let condition = self.expr_or_error(conditional.condition(), Self::text_span(&conditional));
                let block = conditional.element_block();
                let items = self.elements(&mut block.into_iter().flat_map(|block| block.elements()));
                Item::If(Box::new(IfItem { condition, items }))
            }
        };
        elements.map(element).collect()
    }
}

/// The maximum depth of an expression, including chains of operators and fields. Later passes are recursive.
const MAX_EXPRESSION_DEPTH: u32 = 100;

/// Expressions.
impl Resolver<'_> {
    fn expr(&mut self, expr: &ast::Expr) -> ExprId {
        let span = Self::text_span(expr);
        if self.depth >= MAX_EXPRESSION_DEPTH {
            let at = self.span(span);
            self.report.push(|_| diagnostics::too_deep(at, MAX_EXPRESSION_DEPTH));
            return self.error_expr(span);
        }
        self.depth += 1;
        // Parentheses have no expression of their own.
        let id = match expr {
            ast::Expr::Paren(paren) => self.expr_or_error(paren.inner(), span),
            _ => {
                let expr = self.read_expr(expr, span);
                self.push(expr, span)
            }
        };
        self.depth -= 1;
        id
    }

    fn read_expr(&mut self, expr: &ast::Expr, span: TextSpan) -> Expr {
        match expr {
            ast::Expr::Literal(literal) => literal.value().map_or(Expr::Error, |value| self.literal(value, span)),
            ast::Expr::String(text) => self.string(text),
            ast::Expr::Script(script) => self.script(script, span),
            ast::Expr::Name(name) => name.name().map_or(Expr::Error, |name| self.name(&name)),
            ast::Expr::Record(record) => Expr::Record(self.block(record.block()).into()),
            ast::Expr::List(list) => Expr::List(self.elements(&mut list.elements()).into()),
            ast::Expr::Paren(_) => Expr::Error,
            ast::Expr::Construct(construct) if construct.block().is_none() => Expr::Error,
            ast::Expr::Construct(construct) => {
                let found = construct.type_path().and_then(|path| self.type_path(&path));
                let items = self.block(construct.block());
                match found {
                    Some((def, DeclKind::ResourceType | DeclKind::Component)) => {
                        Expr::Construct { def, items: items.into() }
                    }
                    Some((def, kind)) => {
                        let path = self.path_of(def);
                        self.wrong_kind(span, "a resource type or a component", kind, &path);
                        Expr::Error
                    }
                    None => Expr::Error,
                }
            }
            ast::Expr::Unary(unary) => {
                let operand = self.expr_or_error(unary.operand(), span);
                match unary.op() {
                    Some(ast::UnaryOp::Not) => Expr::Unary { op: UnaryOp::Not, operand },
                    Some(ast::UnaryOp::Negate) => Expr::Unary { op: UnaryOp::Negate, operand },
                    None => Expr::Error,
                }
            }
            ast::Expr::Binary(binary) => {
                let left = self.expr_or_error(binary.left(), span);
                let right = self.expr_or_error(binary.right(), span);
                binary.op().map_or(Expr::Error, |op| Expr::Binary { op: binary_op(op), left, right })
            }
            ast::Expr::Field(field) => self.field_expr(field, span),
            ast::Expr::Call(call) => self.call(call, span),
            ast::Expr::Index(index) => Expr::Index {
                base: self.expr_or_error(index.base(), span),
                index: self.expr_or_error(index.index(), span),
            },
            ast::Expr::With(with) => {
                Expr::With { base: self.expr_or_error(with.base(), span), items: self.block(with.block()).into() }
            }
            ast::Expr::If(conditional) => Expr::If {
                condition: self.expr_or_error(conditional.condition(), span),
                then: self.expr_or_error(conditional.then_value(), span),
                otherwise: self.expr_or_error(conditional.else_value(), span),
            },
            ast::Expr::Match(matched) => Expr::Match {
                value: self.expr_or_error(matched.scrutinee(), span),
                arms: matched.arms().map(|arm| self.arm(&arm)).collect(),
            },
        }
    }

    fn arm(&mut self, arm: &ast::MatchArm) -> Arm {
        let span = Self::text_span(arm);
        let mut patterns = Vec::new();
        let mut is_rest = false;
        for alternative in arm.pattern().into_iter().flat_map(|pattern| pattern.alternatives()) {
            match alternative {
                ast::PatternAlternative::Value(value) => patterns.push(Pattern::Value(self.expr(&value))),
                ast::PatternAlternative::Rest(name) if name.text() == "_" => is_rest = true,
                ast::PatternAlternative::Rest(name) => {
                    let span = Self::name_span(&name);
                    patterns.push(match types::scalar(name.text()) {
                        Some(ty) => Pattern::Type(ty, span),
                        None => {
                            let at = self.span(span);
                            self.report.push(|_| diagnostics::invalid_pattern(at, name.text()));
                            Pattern::Value(self.error_expr(span))
                        }
                    });
                }
            }
        }
        if is_rest {
            patterns.clear();
        } else if patterns.is_empty() {
            patterns.push(Pattern::Value(self.error_expr(span)));
        }
        let value = self.expr_or_error(arm.value(), span);
        Arm { patterns, span, value }
    }

    fn literal(&mut self, value: ast::LiteralValue, span: TextSpan) -> Expr {
        let quantity = |quantity: u64, make: fn(i64) -> Expr| i64::try_from(quantity).map(make);
        let expr = match value {
            ast::LiteralValue::None => Ok(Expr::None),
            ast::LiteralValue::Bool(value) => Ok(Expr::Bool(value)),
            ast::LiteralValue::Int(number) => Ok(Expr::Int(number)),
            ast::LiteralValue::Ip(ip) => Ok(Expr::Ip(ip)),
            ast::LiteralValue::Cidr(cidr) => Ok(Expr::Cidr(cidr)),
            ast::LiteralValue::Bytes(bytes) => quantity(bytes, Expr::Bytes),
            ast::LiteralValue::DurationMs(duration_ms) => quantity(duration_ms, Expr::Duration),
            ast::LiteralValue::Percent(percent) => Ok(Expr::Percent(i64::from(percent))),
        };
        expr.unwrap_or_else(|_| {
            let span = self.span(span);
            self.report.push(|_| diagnostics::overflow(span));
            Expr::Error
        })
    }

    fn name(&mut self, written: &ast::Name) -> Expr {
        let name = self.program.names.intern(written.text());
        if let Some(slot) = self.scope.iter().rposition(|(known, _)| *known == name) {
            let declared = self.scope[slot].1;
            if let Some((_, is_used)) = self.variables.get_mut(&declared) {
                *is_used = true;
            }
            self.record(written, || Target::Variable { module: self.module, span: declared });
            return Expr::Local(u32::try_from(slot).unwrap_or(u32::MAX));
        }
        match self.find(name) {
            Some(Found::Def(def, kind)) => {
                self.record_def(written, Some(def));
                self.definition_as_value(def, kind, Self::name_span(written))
            }
            Some(Found::Module(module)) => {
                if module.is_some() {
                    self.wrong_kind(Self::name_span(written), "a value", DeclKind::Module, written.text());
                }
                Expr::Error
            }
            None => {
                self.undefined(written, name);
                Expr::Error
            }
        }
    }

    fn definition_as_value(&mut self, def: DefRef, kind: DeclKind, span: TextSpan) -> Expr {
        if !self.check_visible(def, kind, span) {
            return Expr::Error;
        }
        match kind {
            DeclKind::Param | DeclKind::Resource | DeclKind::Group if self.only_constants => {
                let (span, path) = (self.span(span), self.path_of(def));
                self.report.push(|_| diagnostics::not_visible(span, false, (kind, &path), None));
                Expr::Error
            }
            DeclKind::Param | DeclKind::Let | DeclKind::Resource | DeclKind::Group => Expr::Def(def),
            _ => {
                self.wrong_kind(span, "a value", kind, &self.path_of(def));
                Expr::Error
            }
        }
    }

    /// `a.b` is a definition of a module, a data source, or a field of a value.
    fn field_expr(&mut self, field: &ast::FieldExpr, span: TextSpan) -> Expr {
        let (Some(base), Some(written)) = (field.base(), field.field()) else { return Expr::Error };
        if self.is_data_source(&base) {
            return self.data_source(&ast::Expr::Field(field.clone()), None, span);
        }
        if let Some(module) = self.module_of(&base) {
            let found = module.and_then(|module| self.find_in_module(module, &written));
            return found
                .map_or(Expr::Error, |(def, kind)| self.definition_as_value(def, kind, Self::name_span(&written)));
        }
        let base = self.expr(&base);
        let name = self.program.names.intern(written.text());
        Expr::Field { base, name, name_start: Self::name_span(&written).start }
    }

    /// True if a chain of fields begins with `meta`.
    fn is_data_source(&self, expr: &ast::Expr) -> bool {
        let mut expr = expr.clone();
        // The depth of the tree is limited.
        while let ast::Expr::Field(field) = expr {
            let Some(base) = field.base() else { return false };
            expr = base;
        }
        let ast::Expr::Name(name) = expr else { return false };
        name.name().is_some_and(|name| name.text() == "meta")
    }

    /// The module that an expression names. `Some(None)` if the module was not found.
    fn module_of(&self, expr: &ast::Expr) -> Option<Option<u16>> {
        let ast::Expr::Name(name) = expr else { return None };
        let written = name.name()?;
        let name = self.program.names.find(written.text())?;
        if self.scope.iter().any(|(variable, _)| *variable == name) {
            return None;
        }
        match self.find(name)? {
            Found::Module(module) => {
                if let Some(module) = module {
                    self.record(&written, || Target::Module(module));
                }
                Some(module)
            }
            Found::Def(..) => None,
        }
    }

    fn call(&mut self, call: &ast::CallExpr, span: TextSpan) -> Expr {
        let args: Vec<ExprId> = call.args().map(|arg| self.expr(&arg)).collect();
        match call.callee() {
            Some(ast::Expr::Name(name)) => {
                let Some(written) = name.name() else { return Expr::Error };
                let at = Self::name_span(&written);
                let name = self.program.names.intern(written.text());
                if self.scope.iter().any(|(variable, _)| *variable == name) {
                    self.wrong_kind(at, "a function", DeclKind::Variable, written.text());
                    return Expr::Error;
                }
                match self.find(name) {
                    Some(Found::Def(def, kind)) => {
                        self.record_def(&written, Some(def));
                        self.call_of(def, kind, args, at)
                    }
                    Some(Found::Module(module)) => {
                        if module.is_some() {
                            self.wrong_kind(at, "a function", DeclKind::Module, written.text());
                        }
                        Expr::Error
                    }
                    None => {
                        self.undefined(&written, name);
                        Expr::Error
                    }
                }
            }
            Some(ast::Expr::Field(field)) => {
                let (Some(base), Some(written)) = (field.base(), field.field()) else { return Expr::Error };
                if self.is_data_source(&base) {
                    return self.data_source(&ast::Expr::Field(field), Some(args), span);
                }
                if let Some(module) = self.module_of(&base) {
                    let found = module.and_then(|module| self.find_in_module(module, &written));
                    return found
                        .map_or(Expr::Error, |(def, kind)| self.call_of(def, kind, args, Self::name_span(&written)));
                }
                let base = self.expr(&base);
                let name = self.program.names.intern(written.text());
                Expr::CallMethod { base, name, name_start: Self::name_span(&written).start, args: args.into() }
            }
            _ => {
                let span = self.span(span);
                self.report.push(|_| diagnostics::not_callable(span));
                Expr::Error
            }
        }
    }

    fn call_of(&mut self, def: DefRef, kind: DeclKind, args: Vec<ExprId>, at: TextSpan) -> Expr {
        if kind == DeclKind::Fn {
            return Expr::CallFn { function: def, args: args.into() };
        }
        let path = self.path_of(def);
        self.wrong_kind(at, "a function", kind, &path);
        Expr::Error
    }
}

fn binary_op(op: ast::BinaryOp) -> BinaryOp {
    match op {
        ast::BinaryOp::Add => BinaryOp::Add,
        ast::BinaryOp::Subtract => BinaryOp::Sub,
        ast::BinaryOp::Multiply => BinaryOp::Mul,
        ast::BinaryOp::Equal => BinaryOp::Eq,
        ast::BinaryOp::NotEqual => BinaryOp::NotEq,
        ast::BinaryOp::Less => BinaryOp::Less,
        ast::BinaryOp::LessOrEqual => BinaryOp::LessEq,
        ast::BinaryOp::Greater => BinaryOp::Greater,
        ast::BinaryOp::GreaterOrEqual => BinaryOp::GreaterEq,
        ast::BinaryOp::And => BinaryOp::And,
        ast::BinaryOp::Or => BinaryOp::Or,
        ast::BinaryOp::Coalesce => BinaryOp::Coalesce,
        ast::BinaryOp::In => BinaryOp::In,
        ast::BinaryOp::Range => BinaryOp::Range,
    }
}
