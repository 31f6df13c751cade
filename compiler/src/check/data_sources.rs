//! Declarations of data sources. Each source supports only some forms.

use kit_lang::Span;

use super::{Checker, ValueContext};
use crate::diagnostics;
use crate::hir::{FnParam, MetaEntry, MetaKind, Program};
use crate::types::Ty;

/// The form of the entries of a source.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    /// Names on one level: `env`.
    Flat,
    /// Names on any level: `vars`.
    Named,
    /// A function with one string: the path of a file, the URL of a page.
    By(&'static str),
    /// Declared by the standard library.
    Any,
}

impl Checker<'_> {
    pub(super) fn data_sources(&mut self, module: u16) {
        let program = self.program;
        for root in &program.module(module).metadata {
            let MetaKind::Group(entries) = &root.kind else {
                continue;
            };
            let source = program.names.text(root.name);
            let form = match source {
                _ if program.module(module).is_std => Form::Any,
                "env" => Form::Flat,
                "vars" => Form::Named,
                "file" | "terraform" => Form::By("path"),
                "http" => Form::By("url"),
                _ => Form::Any,
            };
            self.data_source_entries(module, source, entries, form);
        }
    }

    fn data_source_entries(
        &mut self,
        module: u16,
        source: &str,
        entries: &[MetaEntry],
        form: Form,
    ) {
        let program = self.program;
        for entry in entries {
            let span = program.span(module, entry.span);
            let name = program.names.text(entry.name);
            let problem = match &entry.kind {
                MetaKind::Group(_) if form == Form::Flat => Some("nested entries"),
                MetaKind::Group(inner) => {
                    self.data_source_entries(module, source, inner, form);
                    None
                }
                MetaKind::Value { ambient: true, .. } if form != Form::Any => {
                    Some("`ambient` entries")
                }
                MetaKind::Value { ty, .. }
                    if form == Form::Named && matches!(program.strip(ty), Ty::Secret(_)) =>
                {
                    Some("secrets")
                }
                MetaKind::Value { params, ty, .. } => {
                    self.data_source_params(module, span, name, params.as_deref(), form);
                    self.data_source_type(span, name, ty);
                    None
                }
            };
            if let Some(problem) = problem {
                let message = format!("`{source}` does not support {problem}");
                self.report
                    .push(|_| diagnostics::data_source_form(span, message));
            }
        }
    }

    fn data_source_params(
        &mut self,
        module: u16,
        span: Span,
        name: &str,
        params: Option<&[FnParam]>,
        form: Form,
    ) {
        let program = self.program;
        for param in params.unwrap_or_default() {
            if let Some(default) = param.default {
                self.check(module, default, &param.ty, ValueContext::Named(param.name));
            }
        }
        let expected = match (form, params) {
            (Form::Any, _) | (Form::Flat | Form::Named, None) => return,
            (Form::By(word), Some([only]))
                if program.names.text(only.name) == word && *program.strip(&only.ty) == Ty::Str =>
            {
                return;
            }
            (Form::Flat | Form::Named, Some(_)) => format!("{name}: …"),
            (Form::By(word), _) => format!("{name}({word}: string): …"),
        };
        self.report
            .push(|_| diagnostics::data_source_form(span, format!("expected `{expected}`")));
    }

    /// The value of a data source is data, or one secret.
    fn data_source_type(&mut self, span: Span, name: &str, ty: &Ty) {
        let program = self.program;
        self.secret_type(span, ty);
        let whole = match program.strip(ty) {
            Ty::Secret(inner) => inner,
            other => other,
        };
        if let Some(other) = not_data(program, whole) {
            let message = format!("`{name}` cannot have the type {}", program.show(other));
            self.report
                .push(|_| diagnostics::data_source_form(span, message));
        }
    }
}

/// A part of a type that is not data.
fn not_data<'t>(program: &'t Program, ty: &'t Ty) -> Option<&'t Ty> {
    match program.strip(ty) {
        Ty::Error | Ty::Script => None,
        Ty::List(inner) | Ty::Map(inner) | Ty::Opt(inner) => not_data(program, inner),
        Ty::Union(alternatives) => alternatives.iter().find_map(|one| not_data(program, one)),
        Ty::Record(record) => record
            .fields
            .iter()
            .find_map(|field| not_data(program, &field.ty)),
        other => (!other.is_scalar()).then_some(other),
    }
}
