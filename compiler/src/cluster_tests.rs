//! Runs the tests of a file. Each test compiles the file with its own parameters.

use kit_lang::{Diagnostic, Severity, SourceId, Span};

use crate::codes;
use crate::compile::{Findings, Step, evaluate_and_lower, load};
use crate::hir::{Program, TestDecl};
use crate::inputs::{Answer, Inputs, MAX_LOOKUP_ROUNDS};
use crate::lookups::Lookup;
use crate::report::Report;
use crate::sources::Sources;

/// Results of the tests of a file.
#[derive(Debug, Clone)]
pub struct TestRun {
    /// Diagnostics of the file. If there are errors, no test was run.
    pub findings: Findings,
    /// Results of the tests that were run, in the order of the file.
    pub outcomes: Vec<TestOutcome>,
    /// The number of tests in the file.
    pub declared: usize,
}

/// The result of a test.
#[derive(Debug, Clone)]
pub struct TestOutcome {
    /// The name of the test.
    pub name: String,
    /// The place of its name.
    pub span: Span,
    /// Diagnostics of the test.
    pub findings: Findings,
}

impl TestOutcome {
    /// True if the test has no errors.
    #[must_use]
    pub fn passed(&self) -> bool {
        !self.findings.has_errors()
    }
}

/// Runs the tests of a file for which `wanted` returns true. It gets their names and places.
///
/// Parameters that a test does not set have their values in `inputs`, or their defaults. Values of
/// data sources come from `inputs` or from `answer`, which returns them by key.
pub fn run_tests<A: Into<Answer>>(
    sources: &mut Sources,
    root: SourceId,
    inputs: &Inputs,
    wanted: impl Fn(&str, Span) -> bool,
    mut answer: impl FnMut(&[Lookup]) -> Result<Vec<(String, A)>, Vec<Diagnostic>>,
) -> TestRun {
    let mut report = Report::default();
    let (program, checked) = load(sources, root, inputs, &mut report);
    let findings = Findings::of(report);
    let tests = &program.module(0).tests;
    let mut run = TestRun {
        findings,
        outcomes: Vec::new(),
        declared: tests.len(),
    };
    if run.findings.has_errors() {
        return run;
    }
    for test in tests
        .iter()
        .filter(|test| wanted(&test.name, program.span(0, test.name_span)))
    {
        let mut inputs = inputs.clone();
        let mut found = Findings::default();
        // After the last round, the file is compiled once more.
        for _ in 0..=MAX_LOOKUP_ROUNDS {
            match evaluate_and_lower(
                &program,
                &checked,
                sources,
                Report::default(),
                &inputs,
                Some(test),
            ) {
                Step::Done(compiled) => found.diagnostics = compiled.warnings,
                Step::Failed(failed) => found = failed,
                Step::Need(lookups) => match answer(&lookups) {
                    Ok(answers) => {
                        inputs.answer(answers);
                        continue;
                    }
                    Err(unanswered) => found.diagnostics = unanswered,
                },
            }
            break;
        }
        let mut findings = expected_errors_removed(&program, test, found);
        if !findings.has_errors() {
            let mut idle = Report::default();
            idle.extend(crate::warnings::idle_test(&program, 0, test));
            crate::warnings::allow(&program, &mut idle);
            findings.diagnostics.extend(idle.into_sorted());
        }
        let span = program.span(0, test.name_span);
        run.outcomes.push(TestOutcome {
            name: test.name.to_string(),
            span,
            findings,
        });
    }
    run
}

/// Removes the expected errors of a test, or adds an error if there are none.
fn expected_errors_removed(program: &Program, test: &TestDecl, mut found: Findings) -> Findings {
    let Some((expected, span)) = &test.fails_with else {
        return found;
    };
    let before = found.diagnostics.len();
    found.diagnostics.retain(|one| {
        one.severity != Severity::Error
            || !(one.code.as_str() == &**expected || one.message.contains(&**expected))
    });
    if found.diagnostics.len() == before {
        let none = found
            .diagnostics
            .iter()
            .all(|one| one.severity != Severity::Error);
        let what = if none { "no error" } else { "other errors" };
        found.diagnostics.push(
            Diagnostic::error(
                codes::NO_SUCH_ERROR,
                program.span(0, *span),
                format!("expected the error \"{expected}\", found {what}"),
            )
            .with_help("use the code of an error, or a part of its message"),
        );
    }
    found
}
