//! Errors for values of the wrong type.

use kit_lang::{Diagnostic, Span};

use super::literals::literal_hint;
use super::{Checker, ValueContext};
use crate::hir::{Expr, ExprId, Lit, Program, SymbolKind, Ty};
use crate::report::suggest;
use crate::types::{general, widen};
use crate::{codes, diagnostics};

impl Checker<'_> {
    /// Reports a value of type `found` where `expected` describes the allowed ones, and returns the
    /// error type.
    pub(super) fn unexpected(
        &mut self,
        expr: ExprId,
        subject: &str,
        expected: &str,
        found: &Ty,
    ) -> Ty {
        let found = self.program.show(&widen(self.program.strip(found)));
        let machine = self
            .quoted_name(expr, SymbolKind::Let)
            .filter(|_| subject == "machine");
        self.reject(expr, |span| {
            without_quotes(
                diagnostics::mismatch(span, subject, expected, &found),
                machine,
            )
        })
    }

    /// Returns the text of a string such as `"net"`, if a declaration of this kind has that name.
    pub(super) fn quoted_name(&self, expr: ExprId, kind: SymbolKind) -> Option<String> {
        let Expr::Str(text) = self.expr(expr) else {
            return None;
        };
        let def = self
            .program
            .find_def(self.module, self.program.names.find(text)?)?;
        (self.program.def(def).kind.kind() == kind).then(|| text.to_string())
    }

    /// Reports two types that do not fit, without a subject or a hint.
    pub(super) fn report_mismatch(&mut self, span: Span, expected: &Ty, found: &Ty) {
        let (expected, found) = (self.program.show(expected), self.program.show(found));
        self.report
            .push(diagnostics::mismatch(span, "", &expected, &found));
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
            self.report.push(error);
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
        let written = self.quoted(expr);
        let label = declaration(program, value);
        let resource = self.quoted_name(expr, SymbolKind::Resource);
        let mixed_up = |expected: String, found: String| {
            Diagnostic::error(
                codes::CONFIG_OR_RESOURCE,
                span,
                diagnostics::expected(subject, &expected, &found),
            )
            .maybe_label(label.clone())
        };
        self.report.push_with(|| match (expected, found) {
            (_, Ty::None) => diagnostics::may_be_none(span, subject, &expected_shown, None),
            (_, Ty::Opt(inner)) if program.fits(inner, expected) => {
                diagnostics::may_be_none(span, subject, &expected_shown, written)
            }
            (Ty::Ref(def), Ty::Config(other)) if def == other => mixed_up(
                format!("a declared `{found_shown}`"),
                format!("a configuration of `{found_shown}`"),
            )
            .with_help(format!(
                "declare it: `resource name = {found_shown} {{ … }}`"
            )),
            (Ty::Config(def), Ty::Ref(other)) if def == other => mixed_up(
                format!("a configuration of `{expected_shown}`"),
                format!("a declared `{expected_shown}`"),
            )
            .with_help("write the fields here: `{ … }`"),
            (Ty::Ref(_), _) if resource.is_some() => without_quotes(
                diagnostics::mismatch(span, subject, &expected_shown, &found_shown),
                resource,
            ),
            (_, Ty::Lit(_) | Ty::Union(_))
                if let Some(allowed) = program.literals(expected)
                    && let Some(found) = program.literals(found) =>
            {
                let value = found
                    .iter()
                    .find(|literal| !allowed.contains(literal))
                    .map_or_else(String::new, Lit::text);
                let message = format!("{}`{value}` is not allowed", diagnostics::prefix(subject));
                let error = Diagnostic::error(codes::NOT_ALLOWED, span, message);
                suggest_literal(error, &value, &allowed, "allowed values")
            }
            _ => {
                let error = diagnostics::mismatch(span, subject, &expected_shown, &found_shown)
                    .maybe_label(label.clone());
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
}

/// Adds the help and the fix for a [`Checker::quoted_name`], if there is one.
pub(super) fn without_quotes(error: Diagnostic, name: Option<String>) -> Diagnostic {
    let Some(name) = name else { return error };
    let span = error.span;
    error
        .with_help(format!("remove the quotes: {name}"))
        .with_fix(span, name, true)
}

/// Label at the declaration of a named value.
pub(super) fn declaration(program: &Program, value: &Expr) -> Option<(Span, String)> {
    let Expr::Def(def) = value else { return None };
    Some((
        program.def_span(*def),
        format!("`{}` is declared here", program.path_of(*def)),
    ))
}

/// Adds the literal that is similar to `text` to an error, or the list of all.
pub(super) fn suggest_literal(
    error: Diagnostic,
    text: &str,
    allowed: &[Lit],
    list: &str,
) -> Diagnostic {
    let allowed = Vec::from_iter(allowed.iter().map(Lit::text));
    suggest(error, text, allowed.iter().map(String::as_str), list)
}
