//! Declarations of data sources. Each source supports only some forms.

use kit_lang::Span;

use super::Checker;
use crate::codes;
use crate::hir::{FnParam, MetaEntry, MetaKind, Program, Ty};

/// The form of the entries of a source.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    /// Names on one level: `env`.
    Flat,
    /// A function with one string: the path of a file, the URL of a page.
    By(&'static str),
    /// Declared by the standard library.
    Any,
}

impl Checker<'_> {
    pub(super) fn data_sources(&mut self) {
        let program = self.program;
        for root in &program.module(self.module).metadata {
            let MetaKind::Group(entries) = &root.kind else {
                continue;
            };
            let source = program.names.text(root.name);
            let form = match source {
                _ if program.module(self.module).is_std => Form::Any,
                "env" => Form::Flat,
                "file" | "terraform" => Form::By("path"),
                "http" => Form::By("url"),
                _ => Form::Any,
            };
            self.data_source_entries(source, entries, form);
        }
    }

    fn data_source_entries(&mut self, source: &str, entries: &[MetaEntry], form: Form) {
        let program = self.program;
        for entry in entries {
            let span = self.span(entry.span);
            let name = program.names.text(entry.name);
            let problem = match &entry.kind {
                MetaKind::Group(_) if form == Form::Flat => Some("nested entries"),
                MetaKind::Group(inner) => {
                    self.data_source_entries(source, inner, form);
                    None
                }
                MetaKind::Value { ambient: true, .. } if form != Form::Any => {
                    Some("`ambient` entries")
                }
                MetaKind::Value { params, ty, .. } => {
                    self.data_source_params(span, name, params.as_deref(), form);
                    self.data_source_type(span, name, ty);
                    None
                }
            };
            if let Some(problem) = problem {
                let message = format!("`{source}` does not support {problem}");
                self.report.error(codes::METADATA_SHAPE, span, message);
            }
        }
    }

    fn data_source_params(
        &mut self,
        span: Span,
        name: &str,
        params: Option<&[FnParam]>,
        form: Form,
    ) {
        let program = self.program;
        self.param_defaults(params.unwrap_or_default());
        let expected = match (form, params) {
            (Form::Any, _) | (Form::Flat, None) => return,
            (Form::By(word), Some([only]))
                if program.names.text(only.name) == word && *program.strip(&only.ty) == Ty::Str =>
            {
                return;
            }
            (Form::Flat, Some(_)) => format!("{name}: …"),
            (Form::By(word), _) => format!("{name}({word}: string): …"),
        };
        self.report.error(
            codes::METADATA_SHAPE,
            span,
            format!("expected `{expected}`"),
        );
    }

    /// The value of a data source is data, or one secret.
    fn data_source_type(&mut self, span: Span, name: &str, ty: &Ty) {
        let program = self.program;
        self.secret_type(span, ty);
        if let Some(other) = not_data(program, program.strip_secret(ty)) {
            let message = format!("`{name}` cannot have the type {}", program.show(other));
            self.report.error(codes::METADATA_SHAPE, span, message);
        }
    }
}

/// A part of a type that is not data.
fn not_data<'t>(program: &'t Program, ty: &'t Ty) -> Option<&'t Ty> {
    match program.strip(ty) {
        Ty::Error | Ty::Script => None,
        outer @ (Ty::List(_) | Ty::Map(_) | Ty::Opt(_) | Ty::Union(_) | Ty::Record(_)) => outer
            .inner_types()
            .find_map(|inner| not_data(program, inner)),
        other => (!other.is_scalar()).then_some(other),
    }
}
