//! Tests without requirements.

use kit_lang::Diagnostic;

use crate::codes;
use crate::hir::{Item, Program, TestDecl};

/// The warning of a test that cannot fail.
pub(crate) fn idle_test(program: &Program, module: u16, test: &TestDecl) -> Option<Diagnostic> {
    let rules = &program.module(test.body).requires;
    if test.fails_with.is_some() || rules.iter().any(|item| item.has(Item::is_require)) {
        return None;
    }
    let span = program.span(module, test.name_span);
    let error = Diagnostic::warning(codes::IDLE_TEST, span, "the test has no `require`");
    Some(
        error
            .with_help("add `require … else \"…\"`, or `fails_with = \"…\"` for an expected error"),
    )
}
