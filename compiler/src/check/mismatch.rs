//! Errors for values of the wrong type.

use kit_lang::Span;

use super::literals::literal_hint;
use super::{Checker, ValueContext};
use crate::diagnostics;
use crate::hir::{Expr, ExprId, Lit, Program, Ty};
use crate::types::{general, widen};

impl<'a> Checker<'a> {
    /// Reports two types that do not fit, without a subject or a hint.
    pub(super) fn report_mismatch(&mut self, span: Span, expected: &Ty, found: &Ty) {
        let (expected, found) = (self.program.show(expected), self.program.show(found));
        self.report
            .push(|_| diagnostics::mismatch(span, "", &expected, &found));
    }

    /// Reports a value of type `found` where `expected` is needed.
    pub(super) fn mismatch(
        &mut self,
        expr: ExprId,
        expected: &Ty,
        found: &Ty,
        place: ValueContext,
    ) {
        self.mark_error(expr);
        let program = self.program;
        let span = self.expr_span(expr);
        if let Some(error) = self.secret_mismatch(expr, expected, found, place) {
            self.report.push(|_| error);
            return;
        }
        let subject = match place {
            ValueContext::Named(name) => program.names.text(name),
            ValueContext::Unnamed | ValueContext::Computed => "",
        };
        let value = self.expr(expr);
        let expected = program.strip_optional(expected);
        let found = program.strip(found);
        let (expected_shown, found_shown) = (
            program.show(&widen(expected)),
            program.show(&general(found)),
        );
        let (written, quoted_name) = (self.quoted(expr), self.quoted_name(expr));
        self.report.push(|names| match (expected, found) {
            (_, Ty::None) => diagnostics::may_be_none(span, subject, &expected_shown, None),
            (_, Ty::Opt(inner)) if program.fits(inner, expected) => {
                diagnostics::may_be_none(span, subject, &expected_shown, written)
            }
            (Ty::Ref(def), Ty::Config(other)) if def == other => {
                diagnostics::config_for_resource(span, subject, &program.path_of(*def))
                    .maybe_label(declaration(program, value))
            }
            (Ty::Config(def), Ty::Ref(other)) if def == other => {
                diagnostics::resource_for_config(span, subject, &program.path_of(*def))
                    .maybe_label(declaration(program, value))
            }
            (Ty::Ref(_), _) if let Some(name) = quoted_name => diagnostics::quoted_name(
                diagnostics::mismatch(span, subject, &expected_shown, &found_shown),
                name,
            ),
            (Ty::Lit(_) | Ty::Union(_), Ty::Lit(_) | Ty::Union(_))
                if only_literals(program, expected) =>
            {
                let allowed = literal_texts(program, expected);
                let value = literal_texts(program, found)
                    .into_iter()
                    .find(|text| !allowed.contains(text));
                diagnostics::not_allowed(names, span, subject, &value.unwrap_or_default(), &allowed)
            }
            _ => {
                let error = diagnostics::mismatch(span, subject, &expected_shown, &found_shown)
                    .maybe_label(declaration(program, value));
                let interpolated =
                    written.filter(|_| matches!(expected, Ty::Str) && program.is_scalar(found));
                match (literal_hint(value, expected), interpolated) {
                    (Some((help, Some(replacement))), _) => {
                        error.with_help(help).with_fix(span, replacement, true)
                    }
                    (Some((help, None)), _) => error.with_help(help),
                    (None, Some(name)) => error.with_help(format!("use \"${{{name}}}\"")),
                    (None, None) => error,
                }
            }
        });
    }

    /// The text of a string that is a declared name, such as `"net"`.
    pub(super) fn quoted_name(&self, expr: ExprId) -> Option<&'a str> {
        let Expr::Str(text) = self.expr(expr) else {
            return None;
        };
        self.program
            .find_def(self.module, self.program.names.find(text)?)?;
        Some(text)
    }
}

/// Label at the declaration of a named value.
pub(super) fn declaration(program: &Program, value: &Expr) -> Option<(Span, String)> {
    let Expr::Def(def) = value else { return None };
    Some((
        program.def_span(*def),
        format!("`{}` is declared here", program.path_of(*def)),
    ))
}

fn only_literals(program: &Program, ty: &Ty) -> bool {
    match program.strip(ty) {
        Ty::Lit(_) => true,
        Ty::Union(alternatives) => alternatives.iter().all(|one| only_literals(program, one)),
        _ => false,
    }
}

/// The literals that a type allows, without quotes.
pub(crate) fn literal_texts(program: &Program, ty: &Ty) -> Vec<String> {
    match program.strip(ty) {
        Ty::Lit(Lit::Str(text)) => vec![text.to_string()],
        Ty::Lit(Lit::Int(number)) => vec![number.to_string()],
        Ty::Union(alternatives) => alternatives
            .iter()
            .flat_map(|one| literal_texts(program, one))
            .collect(),
        _ => Vec::new(),
    }
}
