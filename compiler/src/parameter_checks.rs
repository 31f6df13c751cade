//! Checks of a file with values for its parameters, for `kitc check` and for editors.

use kit_lang::SourceId;

use crate::codes;
use crate::compile::{Findings, Step, check_with, checked, compile};
use crate::hir::Program;
use crate::index::Index;
use crate::inputs::Inputs;
use crate::sources::Sources;

/// Checks a file as far as `inputs` allow. Missing parameters are no error, and no data source is
/// needed.
pub fn check_inputs(sources: &mut Sources, root: SourceId, inputs: &Inputs) -> Findings {
    let mut found = check_with(sources, root, inputs);
    if found.has_errors() {
        return found;
    }
    // Some errors appear only when all values are known, such as cyclic dependencies.
    if let Step::Failed(mut compiled) = compile(sources, root, inputs) {
        // A file without a `cluster` block that has passed the check is a module.
        let expected = [codes::PARAM_MISSING, codes::CLUSTER_COUNT];
        compiled
            .diagnostics
            .retain(|one| !expected.contains(&one.code) && !found.diagnostics.contains(one));
        found.diagnostics.append(&mut compiled.diagnostics);
        found.omitted += compiled.omitted;
    }
    found
}

/// Checks the `.kit` parameter file `file` with its cluster file `root`, like [`check_inputs`], and
/// returns the names, types and values of both. `private`: only its owner can read it.
///
/// Secrets stay in the text of `file`, because an editor shows them anyway. Messages have none.
pub fn analyse_parameter_file(
    sources: &mut Sources,
    root: SourceId,
    file: SourceId,
    private: bool,
) -> (Findings, Index) {
    let text = sources.text(file).to_owned();
    let mut inputs = Inputs::new();
    inputs.params_in_kit(sources, file, private);
    let found = check_inputs(sources, root, &inputs);

    let (_, program, checked, values) = checked(Program::recording(), sources, root, &inputs);
    sources.unhide(file, text);
    (found, Index::new(program, checked, values))
}
