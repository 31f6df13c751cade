//! Components: modules inside a file. They see only those names of the file that are the same in
//! all clusters.

use std::cell::RefCell;
use std::collections::BTreeSet;

use kit_lang::ast;

use super::{Bindings, Found, Resolver};
use crate::diagnostics;
use crate::hir::{
    Binding, Def, DefKind, DefRef, ExprRef, FieldTy, Module, RecordTy, SymbolKind, TextSpan,
};
use crate::names::Name;

/// The names of the file of a component.
#[derive(Clone, Copy)]
pub(super) struct Outer<'a> {
    pub(super) module: u16,
    pub(super) name_spans: &'a [(Name, TextSpan)],
    kinds: &'a [SymbolKind],
    pub(super) by_name: &'a Bindings,
    used: &'a RefCell<BTreeSet<Name>>,
    /// True in a test, which can also use the parameters, resources and groups.
    pub(super) sees_all: bool,
}

impl Outer<'_> {
    pub(super) fn find(&self, name: Name) -> Option<Found> {
        let binding = self.by_name.get(&name)?;
        self.used.borrow_mut().insert(name);
        Some(match binding {
            Binding::Def(index) => Found::Def(
                DefRef {
                    module: self.module,
                    index: *index,
                },
                self.kinds[*index as usize],
            ),
            Binding::Module(module, _) => Found::Module(*module),
        })
    }

    /// The place of a name that a component can use. Constants are returned, because some depend on
    /// a parameter and cannot be used.
    pub(super) fn visible(&self, name: Name) -> Option<(TextSpan, Option<DefRef>)> {
        let index = match *self.by_name.get(&name)? {
            Binding::Def(index) => index,
            Binding::Module(_, span) => return Some((span, None)),
        };
        let (_, span) = self.name_spans[index as usize];
        match self.kinds[index as usize] {
            _ if self.sees_all => Some((span, None)),
            SymbolKind::Let => Some((
                span,
                Some(DefRef {
                    module: self.module,
                    index,
                }),
            )),
            kind => (!kind.is_of_cluster()).then_some((span, None)),
        }
    }

    /// Marks a module as used by one of its data sources.
    pub(super) fn mark_module_used(&self, module: u16) {
        for (name, binding) in self.by_name {
            if binding.module() == Some(module) {
                self.used.borrow_mut().insert(*name);
            }
        }
    }
}

impl Resolver<'_> {
    /// The names of this module, as a component inside it sees them.
    pub(super) fn own_names(&self) -> Outer<'_> {
        Outer {
            module: self.module,
            name_spans: &self.name_spans,
            kinds: &self.kinds,
            by_name: &self.built.by_name,
            used: &self.used,
            sees_all: false,
        }
    }

    /// Resolves the declarations of a component or a test into a module of their own.
    pub(super) fn inner_module(
        &mut self,
        declarations: &[ast::Decl],
        is_test: bool,
    ) -> (u16, Module) {
        let module = self.program.next_module();
        let name = self.program.modules[self.module as usize].name.clone();
        let empty = || Module {
            is_component: true,
            is_test,
            ..Module::empty(self.built.source, name.clone(), self.built.is_std)
        };
        let mut built = Module {
            errors: self.built.errors.clone(),
            ..empty()
        };
        if is_test {
            built.undefined.clone_from(&self.built.undefined);
        }
        self.program.modules.push(empty());
        let outer = Outer {
            module: self.module,
            name_spans: &self.name_spans,
            kinds: &self.kinds,
            by_name: &self.built.by_name,
            used: &self.used,
            sees_all: is_test,
        };
        let mut inner = Resolver::new(self.program, self.report, module, built);
        inner.outer = Some(outer);
        (module, inner.resolve(declarations))
    }

    /// Resolves a component into a module of its own.
    pub(super) fn component(&mut self, component: &ast::Component) -> DefKind {
        let declarations: Vec<ast::Decl> = component.declarations().collect();
        let (module, mut built) = self.inner_module(&declarations, false);
        built.is_incomplete = self.built.errors.is_cut_short(component);
        let schema = RecordTy {
            fields: built
                .defs
                .iter()
                .filter_map(|def| field_of(module, def))
                .collect(),
        };
        for index in &built.outputs {
            let output = &built.defs[*index as usize];
            if let Some(field) = schema.field(output.name) {
                self.conflict(
                    output.name,
                    output.name_span,
                    field.span,
                    diagnostics::declared_twice,
                );
            }
        }
        self.program.modules[module as usize] = built;
        DefKind::Component { module, schema }
    }

    /// Declares an output. Outputs have a namespace of their own.
    pub(super) fn declare_output(&mut self, name: Name, span: TextSpan, index: u32) -> Option<u32> {
        let first = (self.kinds.iter().zip(&self.name_spans))
            .find(|(kind, (known, _))| **kind == SymbolKind::Output && *known == name)
            .map(|(_, (_, span))| *span);
        if let Some(first) = first {
            self.conflict(name, span, first, diagnostics::declared_twice);
            return None;
        }
        self.kinds.push(SymbolKind::Output);
        self.name_spans.push((name, span));
        Some(index)
    }

    /// Reports a name that hides another. If that is a constant, the checker decides later if the
    /// component can use it at all.
    pub(super) fn shadowed(
        &mut self,
        name: Name,
        span: TextSpan,
        (first, constant): (TextSpan, Option<DefRef>),
    ) {
        match constant {
            Some(constant) => {
                let span = self.span(span);
                self.program.hidden_constants.push((constant, span));
            }
            None => self.conflict(name, span, first, diagnostics::shadowed),
        }
    }

    /// Reports a component that uses a parameter, resource or group of its file.
    pub(super) fn check_visible(&mut self, def: DefRef, kind: SymbolKind, span: TextSpan) -> bool {
        if self
            .outer
            .as_ref()
            .is_none_or(|outer| outer.sees_all || outer.module != def.module)
            || !kind.is_of_cluster()
        {
            return true;
        }
        let path = self.path_of(def);
        let name = self.program.names.intern(&path);
        if !self.built.errors.may_declare(&path) && self.built.undefined.insert(name) {
            self.report.push(diagnostics::not_visible(
                self.span(span),
                true,
                (kind, &path),
                None,
            ));
        }
        false
    }
}

/// A parameter as a field of its component. Its condition is checked when the parameter gets its
/// value.
fn field_of(module: u16, def: &Def) -> Option<FieldTy> {
    let DefKind::Param { ty, default, .. } = &def.kind else {
        return None;
    };
    let default = default.map(|expr| ExprRef { module, expr });
    Some(FieldTy {
        default,
        ..FieldTy::plain(def.name, ty.clone(), def.name_span, module)
    })
}
