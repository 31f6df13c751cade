//! `--policy`: the rules of an organisation for each cluster.

use std::path::PathBuf;

use kit_compiler::Inputs;
use kit_lang::SourceId;

use crate::Failure;
use crate::input::find_files::{files_of, is_kit};
use crate::input::load::load_program;
use crate::output::findings::Findings;

/// Returns the policies in the named files and directories.
pub(crate) fn files(named: &[PathBuf]) -> Result<Vec<PathBuf>, Failure> {
    files_of(named, |path| {
        is_kit(path) && kit_loader::tested(path).is_none()
    })?
    .all()
}

/// Returns the violations by the cluster of `root`. `None` without a policy or a cluster, and after
/// errors, which are in `findings`.
pub(crate) fn apply(
    policies: &[PathBuf],
    root: SourceId,
    inputs: &Inputs,
    findings: &mut Findings,
) -> Option<kit_compiler::Findings> {
    if policies.is_empty() || findings.has_errors() {
        return None;
    }
    let policies = Vec::from_iter(
        policies
            .iter()
            .filter_map(|path| load_program(path, findings)),
    );
    if findings.has_errors() {
        return None;
    }
    kit_compiler::check_policies(&mut findings.sources, root, &policies, inputs)
}
