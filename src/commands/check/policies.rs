//! `kitc check --policy`: applies the rules of an organisation to each cluster.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;
use kit_compiler::Inputs;
use kit_lang::{Diagnostic, SourceId};

use crate::input::load::cluster_file_of;
use crate::input::policies;
use crate::output::findings::Findings;
use crate::{Failure, codes};

/// The policies of a check.
#[derive(Args)]
pub(super) struct Policies {
    /// Apply the rules in this file, or in each file of this directory, to each cluster; may be
    /// repeated
    ///
    /// No comment can allow a violation. A rule that needs a parameter or a data source without a
    /// value is an error.
    #[arg(long = "policy", value_name = "FILE")]
    paths: Vec<PathBuf>,

    /// Canonical paths of the cluster files that are also checked with a parameter file.
    #[arg(skip)]
    with_parameter_file: BTreeSet<PathBuf>,

    /// True if a checked file had a cluster.
    #[arg(skip)]
    is_applied: Cell<bool>,
}

impl Policies {
    pub(super) fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    /// Replaces each directory by its policies, and finds the parameter files among `checked`.
    pub(super) fn prepare(&mut self, checked: &[PathBuf]) -> Result<(), Failure> {
        self.paths = policies::files(&self.paths)?;
        if !self.paths.is_empty() {
            let clusters = checked
                .iter()
                .filter_map(|path| cluster_file_of(path)?.canonicalize().ok());
            self.with_parameter_file = clusters.collect();
        }
        Ok(())
    }

    /// Adds the violations by the cluster of `root`, if it has one. `checked` is the path of `root`
    /// or of one of its parameter files.
    pub(super) fn apply(
        &self,
        checked: &Path,
        root: SourceId,
        inputs: &Inputs,
        findings: &mut Findings,
    ) {
        let Some(found) = policies::apply(&self.paths, root, inputs, findings) else {
            return;
        };
        // A file that needs parameters is no environment by itself. Its parameter files decide.
        let needs_parameter = |found: &Diagnostic| found.code.as_str() == "KIT4001";
        let is_checked_later = |path: PathBuf| self.with_parameter_file.contains(&path);
        if found.diagnostics.iter().any(needs_parameter)
            && checked.canonicalize().is_ok_and(is_checked_later)
        {
            return;
        }
        self.is_applied.set(true);
        findings.add(found);
    }

    /// Fails if the check would pass without applying the policies.
    pub(super) fn require_cluster(&self, all: &[Findings]) -> Result<(), Failure> {
        if self.paths.is_empty() || self.is_applied.get() || all.iter().any(Findings::has_errors) {
            return Ok(());
        }
        let message = "--policy has nothing to check: none of the files has a `cluster` block";
        Err(Failure::new(codes::NOTHING_THERE, message)
            .with_help("name the directory or the files of your clusters"))
    }
}
