//! Lookup of names: variables, definitions of the file, of its component and of other modules.

use kit_lang::SyntaxKind;
use kit_lang::ast::{self, AstNode as _};

use super::{Found, Resolver, TextSpan};
use crate::diagnostics;
use crate::hir::{Binding, DeclKind, DefRef, Target};
use crate::names::Name;

impl Resolver<'_> {
    /// Adds a variable to the scope.
    pub(super) fn enter(&mut self, written: &ast::Name) {
        let name = self.intern(written);
        let span = Self::name_span(written);
        let hidden = match self.scope.iter().find(|(known, _)| *known == name) {
            Some((_, span)) => Some((*span, None)),
            None => match self.built.by_name.get(&name) {
                Some(Binding::Def(index)) => Some((self.name_spans[*index as usize].1, None)),
                Some(Binding::Module(_, span)) => Some((*span, None)),
                None => self.outer.as_ref().and_then(|outer| outer.visible(name)),
            },
        };
        if let Some(hidden) = hidden {
            self.shadowed(name, span, hidden);
        }
        self.record_declaration(
            written,
            Target::Variable {
                module: self.module,
                span,
            },
        );
        self.scope.push((name, span));
        self.variables.insert(span, (name, false));
    }

    /// The target of a name of the top level, which is marked as used.
    pub(super) fn find(&self, name: Name) -> Option<Found> {
        self.own_names()
            .find(name)
            .or_else(|| self.outer?.find(name))
    }

    pub(super) fn def_ref(&self, index: u32) -> DefRef {
        DefRef {
            module: self.module,
            index,
        }
    }

    /// A public definition of another module: `aws.Machine`.
    pub(super) fn find_in_module(
        &mut self,
        module: u16,
        written: &ast::Name,
    ) -> Option<(DefRef, DeclKind)> {
        let text = written.text();
        let name = self.program.names.intern(text);
        let target = self.program.module(module);
        let is_private = text.starts_with('_');
        if !is_private && let Some(def) = self.program.find_def(module, name) {
            self.record(written, Target::Def(def));
            return Some((def, self.program.def(def).kind.kind()));
        }
        if !target.may_declare(name, text) {
            let span = self.span(Self::name_span(written));
            let names = &self.program.names;
            let defs = target
                .by_name
                .iter()
                .filter(|(_, binding)| matches!(binding, Binding::Def(_)));
            let public = defs
                .map(|(name, _)| names.text(*name))
                .filter(|name| !name.starts_with('_'));
            let is_private = is_private && target.by_name.contains_key(&name);
            self.report.push(|names| {
                diagnostics::not_in_module(names, span, &target.name, text, public, is_private)
            });
        }
        None
    }

    /// The name of a definition, for messages. Definitions of the current file are not in the
    /// program yet.
    pub(super) fn path_of(&self, def: DefRef) -> String {
        let spans = match &self.outer {
            _ if def.module == self.module => self.name_spans.as_slice(),
            Some(outer) if outer.module == def.module => outer.name_spans,
            _ => return self.program.path_of(def),
        };
        self.program
            .names
            .text(spans[def.index as usize].0)
            .to_owned()
    }

    /// A type or role by its path: `aws.Machine` or `Port`.
    pub(super) fn type_path(&mut self, path: &ast::TypePath) -> Option<(DefRef, DeclKind)> {
        let name = path.name()?;
        match path.module() {
            Some(module) => self.type_in_module(&module, &name),
            None => self.type_in_file(&name),
        }
    }

    pub(super) fn type_in_module(
        &mut self,
        module: &ast::Name,
        name: &ast::Name,
    ) -> Option<(DefRef, DeclKind)> {
        let interned = self.intern(module);
        let found = match self.find(interned) {
            Some(Found::Module(found)) => found?,
            Some(Found::Def(_, DeclKind::Error)) => return None,
            Some(Found::Def(_, kind)) => {
                self.wrong_kind(Self::name_span(module), "a module", kind, module.text());
                return None;
            }
            None => {
                self.undefined(module, interned);
                return None;
            }
        };
        self.record(module, Target::Module(found));
        self.find_in_module(found, name)
    }

    pub(super) fn type_in_file(&mut self, written: &ast::Name) -> Option<(DefRef, DeclKind)> {
        let name = self.intern(written);
        match self.find(name) {
            Some(Found::Def(def, kind)) => {
                self.record(written, Target::Def(def));
                Some((def, kind))
            }
            Some(Found::Module(_)) => None,
            None => {
                self.undefined(written, name);
                None
            }
        }
    }

    pub(super) fn wrong_kind(
        &mut self,
        span: TextSpan,
        expected: &str,
        kind: DeclKind,
        path: &str,
    ) {
        if kind != DeclKind::Error {
            self.error(span, |span| {
                diagnostics::wrong_kind(span, expected, kind, path)
            });
        }
    }

    pub(super) fn wrong_definition(
        &mut self,
        span: TextSpan,
        expected: &str,
        def: DefRef,
        kind: DeclKind,
    ) {
        self.wrong_kind(span, expected, kind, &self.path_of(def));
    }

    /// Returns the only module of the file that defines a name.
    fn module_with(&self, name: Name) -> Option<Name> {
        let defines = |module: u16| self.program.find_def(module, name).is_some();
        let bindings = self
            .built
            .by_name
            .iter()
            .chain(self.outer.iter().flat_map(|outer| outer.by_name));
        let mut modules = bindings.filter(|(_, it)| it.module().is_some_and(defines));
        modules
            .next()
            .filter(|_| modules.next().is_none())
            .map(|(name, _)| *name)
    }

    /// Reports an undefined name, once in a file, unless a declaration with a syntax error may
    /// declare it.
    pub(super) fn undefined(&mut self, written: &ast::Name, name: Name) {
        let (text, span) = (written.text(), Self::name_span(written));
        if span.start < self.bare_string_end
            || self.built.errors.may_declare(text)
            || !self.built.undefined.insert(name)
        {
            return;
        }
        let field = written
            .token()
            .parent()
            .and_then(|node| node.parent())
            .and_then(ast::FieldExpr::cast);
        let field = field.and_then(|field| field.field());
        if let Some((string, end)) = bare_string(written) {
            self.bare_string_end = end;
            self.error(span, |span| {
                diagnostics::unquoted_string(span, text, &string)
            });
            return;
        }
        if let Some(module) = self
            .module_with(name)
            .filter(|_| text.starts_with(char::is_uppercase))
        {
            let (span, module) = (self.span(span), self.program.names.text(module));
            self.report
                .push(|_| diagnostics::name_of_module(span, module, text));
            return;
        }
        let is_called = written
            .token()
            .parent_ancestors()
            .nth(1)
            .is_some_and(|node| node.kind() == SyntaxKind::CALL_EXPR);
        let (scope, by_name, names) = (&self.scope, &self.built.by_name, &self.program.names);
        let file = self.outer.iter().filter(|outer| outer.sees_all);
        let known = scope
            .iter()
            .map(|(name, _)| *name)
            .chain(by_name.keys().copied())
            .chain(file.flat_map(|outer| outer.by_name.keys().copied()))
            .map(|name| names.text(name));
        let is_known = |name: &str| known.clone().any(|known| known == name);
        let (source, span, errors) = (self.built.source, self.span(span), &self.built.errors);
        self.report.push(|names| {
            if let Some(field) = &field
                && matches!(text, "var" | "local" | "param" | "params")
                && (is_known(field.text()) || errors.may_declare(field.text()))
            {
                return diagnostics::value_by_name(span, field.span(source), text, field.text());
            }
            match field
                .as_ref()
                .filter(|field| is_known(field.text()) && text.contains('_'))
            {
                Some(field) => diagnostics::resource_by_type(span, text, field.text()),
                None => diagnostics::undefined(names, span, text, known.clone(), is_called),
            }
        });
    }
}

/// A string without quotes, such as `eu-west-1`, and its end: the widest expression with `-` that
/// begins with a name and has no whitespace.
fn bare_string(written: &ast::Name) -> Option<(String, u32)> {
    let start = written.token().text_range().start();
    let is_bare = |node: &kit_lang::SyntaxNode| {
        node.text_range().start() == start
            && matches!(
                node.kind(),
                SyntaxKind::BINARY_EXPR | SyntaxKind::FIELD_EXPR | SyntaxKind::NAME_EXPR
            )
            && node
                .text()
                .to_string()
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
    };
    let node = written
        .token()
        .parent_ancestors()
        .take_while(is_bare)
        .last()?;
    let text = node.text().to_string();
    text.contains('-')
        .then(|| (text, node.text_range().end().into()))
}
