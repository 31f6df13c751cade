//! Applies policies to the cluster of a file.

use kit_lang::{Severity, SourceId};

use crate::compile::{Findings, load_into};
use crate::eval::{Evaluator, Mode};
use crate::hir::Program;
use crate::inputs::Inputs;
use crate::report::Report;
use crate::sources::Sources;

/// Applies policies to the cluster of a file, and returns the errors. A rule that needs a value
/// which `inputs` lacks is an error, too. Returns none if the file has no cluster.
pub fn check_policies(
    sources: &mut Sources,
    root: SourceId,
    policies: &[SourceId],
    inputs: &Inputs,
) -> Option<Findings> {
    let mut report = Report::default();
    let (program, checked) =
        load_into(Program::new(), sources, root, policies, inputs, &mut report);
    if program.module(0).clusters.is_empty() {
        return None;
    }
    Evaluator::new(&program, &checked, &mut report, Mode::Policy, inputs).apply_policies();
    let mut found = Findings::of(report);
    found
        .diagnostics
        .retain(|diagnostic| diagnostic.severity == Severity::Error);
    Some(found)
}
