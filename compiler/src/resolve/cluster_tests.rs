//! `test` declarations.

use std::rc::Rc;

use kit_lang::{Diagnostic, ast};

use super::Resolver;
use crate::hir::{TestDecl, TextSpan};
use crate::report::suggest;
use crate::{codes, diagnostics};

/// The only field of a test.
const FAILS_WITH: &str = "fails_with";

/// The maximum number of modules with tests. They and 10,000 instances have numbers of 16 bits.
const MAX_INNER_MODULES: usize = 50_000;

impl Resolver<'_> {
    pub(super) fn test(&mut self, test: &ast::Test) -> Option<TestDecl> {
        let written = test.name()?;
        let name_span = Self::text_span(&written);
        let name = self.test_name(&written, name_span);
        let parameters = self.block(test.given());
        if self.program.modules.len() >= MAX_INNER_MODULES {
            let message = format!("more than {MAX_INNER_MODULES} tests and components");
            self.fail(codes::TOO_MUCH, name_span, message, None);
            return None;
        }
        let mut fails_with = None;
        if !self.built.errors.touches(test) {
            for field in test.fields() {
                self.test_field(&field, &mut fails_with);
            }
        }
        let declarations: Vec<ast::Decl> = test.declarations().collect();
        let (body, built) = self.inner_module(&declarations, true);
        // An undefined name is reported once in a file.
        self.built.undefined.clone_from(&built.undefined);
        self.program.modules[body as usize] = built;
        Some(TestDecl {
            name: name?,
            name_span,
            parameters,
            body,
            fails_with,
        })
    }

    fn test_name(&mut self, written: &ast::StringExpr, span: TextSpan) -> Option<Rc<str>> {
        let Some(text) = written.plain_text().filter(|text| !text.trim().is_empty()) else {
            let message = "the name of a test must be a constant string that is not empty";
            self.fail(codes::TEST_NAME, span, message, None);
            return None;
        };
        if let Some(first) = self.built.tests.iter().find(|other| *other.name == *text) {
            let message = format!("two tests have the name \"{text}\"");
            let error = Diagnostic::error(codes::TEST_NAME, self.span(span), message);
            self.report
                .push(error.with_label(self.span(first.name_span), "first test"));
            return None;
        }
        Some(Rc::from(text))
    }

    fn test_field(&mut self, field: &ast::Field, fails_with: &mut Option<(Rc<str>, TextSpan)>) {
        let span = Self::text_span(field);
        let Some(key) = field
            .key()
            .filter(|_| !self.built.errors.touches(field))
            .and_then(|key| key.plain_text())
        else {
            return;
        };
        let (at, Some(value)) = (self.span(span), field.value()) else {
            return;
        };
        if key != FAILS_WITH {
            let error = Diagnostic::error(
                codes::WRONG_PLACE,
                at,
                format!("a test has no field `{key}`"),
            );
            let help = format!(
                "parameters belong before the braces: `test \"…\" with {{ {key} = … }} {{ … }}`"
            );
            self.report
                .push(suggest(error, &key, [FAILS_WITH], "").or_help(help));
            return;
        }
        if let Some((_, first)) = fails_with {
            let first = self.span(*first);
            self.report
                .push(diagnostics::field_twice(at, first, FAILS_WITH));
            return;
        }
        let text = match value {
            ast::Expr::String(text) => text.plain_text().filter(|text| !text.trim().is_empty()),
            _ => None,
        };
        match text {
            Some(text) => *fails_with = Some((Rc::from(text), span)),
            None => self.report.push(
                diagnostics::mismatch(
                    at,
                    FAILS_WITH,
                    "an error code or a part of a message",
                    "another value",
                )
                .with_help("use a constant string, such as \"KIT5004\""),
            ),
        }
    }
}
