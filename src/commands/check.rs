//! `kitc check`: finds all errors in a file in one run, without a network.

mod fix;
mod shell_check;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;
use kit_compiler::Step;
use kit_lang::SourceId;

use crate::input::arguments::InputArgs;
use crate::input::find_files::files_of;
use crate::input::load::{load_modules, load_program, load_tests};
use crate::output::findings::Findings;
use crate::output::formats::DiagnosticArgs;
use crate::{Console, Exit, Failure, codes, files};

/// Find all errors in a file, without a network
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc check cluster.kit
  kitc check clusters                  all .kit files in a directory and its subdirectories
  kitc check cluster.kit --fix
  kitc check *.kit --deny warnings --format github
  kitc check cluster.kit --format json | jq '.[].message'
  kitc check cluster.kit --shell

Parameters without a default need no value here. Checks that depend on them run only if you set
them.

Data sources are not queried. To check with their answers, write a snapshot with `kitc metadata
snapshot` and pass it with --metadata; it must contain the answers of all data sources in the
file.

In directories, parameter files are skipped; check them together with the cluster: --params FILE.

To allow a warning, add a comment on its line or on the line above: # allow KIT6001: the reason")]
pub(crate) struct Check {
    /// Files or directories to check; - reads standard input
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,

    #[command(flatten)]
    reporting: DiagnosticArgs,

    /// Apply safe fixes to the files, and report the remaining errors
    #[arg(long)]
    fix: bool,

    #[command(flatten)]
    input_args: InputArgs,

    /// Also check the syntax of shell scripts in the files (sh -n)
    #[arg(long)]
    shell: bool,
}

impl Check {
    /// Checks each file separately.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        if self.fix && self.files.iter().any(|path| files::is_stdio(path)) {
            return Err(Failure::wrong_usage(
                codes::NO_FILE_TO_FIX,
                "--fix cannot change standard input",
            )
            .with_help(
                "save the text to a file first, or use --format json, which lists the fixes",
            ));
        }
        let files = files_of(&self.files, |path| !is_of_parameters(path))?;
        let mut all: Vec<Findings> = Vec::with_capacity(files.len());
        for path in &files {
            let mut findings = if self.fix {
                self.fixed(path, console)?
            } else {
                self.one(path)
            };
            self.reporting.judge(&mut findings);
            all.push(findings);
        }
        remove_duplicates(&mut all);
        let exit = self.reporting.write(&all, console);
        // The process ends here; freeing the memory would only cost time.
        std::mem::forget(all);
        exit
    }

    fn one(&self, path: &Path) -> Findings {
        let mut findings = Findings::default();
        if let Some(file) = kit_loader::tested(path) {
            self.tests(&file, path, None, &mut findings);
        } else if let Some(root) = load_program(path, &mut findings) {
            self.judge(root, &mut findings);
        }
        findings
    }

    /// Checks a test file together with the file that it tests. Returns the source that the
    /// diagnostics refer to.
    fn tests(
        &self,
        file: &Path,
        tests: &Path,
        text: Option<&str>,
        findings: &mut Findings,
    ) -> SourceId {
        let (root, joined) = load_tests(file, tests, text, findings);
        if let Some(joined) = joined {
            let found = kit_compiler::check(&mut findings.sources, root);
            findings.add(joined.of_tests(found));
        }
        root
    }

    /// Applies safe fixes to the file. Returns the remaining diagnostics.
    fn fixed(&self, path: &Path, console: &mut Console) -> Result<Findings, Failure> {
        let mut findings = Findings::default();
        let Some(root) = findings.load(path) else {
            return Ok(self.one(path));
        };
        let text = findings.sources.text(root).to_owned();
        let (fixed, findings) = fix::fix(text, |text| {
            let mut findings = Findings::default();
            if let Some(file) = kit_loader::tested(path) {
                let root = self.tests(&file, path, Some(text), &mut findings);
                return (findings, root);
            }
            let root = findings.sources.add(files::display_path(path), text);
            load_modules(path, root, &mut findings);
            self.judge(root, &mut findings);
            (findings, root)
        });
        fixed.write(path, console)?;
        Ok(findings)
    }

    fn judge(&self, root: SourceId, findings: &mut Findings) {
        let found = kit_compiler::check_cluster(&mut findings.sources, root);
        findings.add(found);
        if self.shell {
            let found = shell_check::scripts_of(&mut findings.sources);
            findings.diagnostics.extend(found);
        }
        if !findings.has_errors() && !self.input_args.is_empty() {
            self.check_with_inputs(root, findings);
        }
    }

    /// Repeats the check with the given parameters. Missing parameters are not an error here.
    fn check_with_inputs(&self, root: SourceId, findings: &mut Findings) {
        let (inputs, input_errors) = self.input_args.read(&mut findings.sources);
        findings.diagnostics.extend(input_errors);
        let found = kit_compiler::check_with(&mut findings.sources, root, &inputs);
        findings.add_new(found);
        if findings.has_errors() {
            return;
        }
        // Some errors appear only when all values are known, such as cyclic dependencies.
        match kit_compiler::compile(&mut findings.sources, root, &inputs) {
            // Data sources belong to `compile`: there is no network here.
            Step::Done(_) | Step::Need(_) => {}
            Step::Failed(mut found) => {
                found
                    .diagnostics
                    .retain(|one| one.code.as_str() != "KIT4001");
                findings.add_new(found);
            }
        }
    }
}

/// Returns true for a file that contains only values. Only the file that takes these parameters can
/// check them.
fn is_of_parameters(path: &Path) -> bool {
    let mut findings = Findings::default();
    let Some(source) = findings.load(path) else {
        return false;
    };
    let file = findings.sources.parse(source).file();
    file.values().next().is_some() && file.declarations().next().is_none()
}

/// Removes repeated diagnostics: errors in a module are found again with each file that uses it.
fn remove_duplicates(all: &mut [Findings]) {
    if all.len() < 2 {
        return;
    }
    let mut reported = BTreeSet::new();
    for Findings {
        sources,
        diagnostics,
        ..
    } in all
    {
        diagnostics.retain(|found| {
            let Some(source) = sources.get(found.span.source) else {
                return true;
            };
            let location = (source.name.clone(), found.span.start, found.span.end);
            reported.insert((location, found.code, found.message.clone()))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameter_file_has_only_values() {
        let directory = tempfile::tempdir().unwrap();
        for (text, expected) in [
            ("size = 5\n# so\nzones = [\"a\"]\n", true),
            ("size = 5\nlet a = 1\n", false),
            ("let a = 1\n", false),
            ("# nothing\n", false),
        ] {
            let path = directory.path().join("one.kit");
            std::fs::write(&path, text).unwrap();
            assert_eq!(is_of_parameters(&path), expected, "{text:?}");
        }
        // An unreadable file is not skipped.
        assert!(!is_of_parameters(&directory.path().join("none.kit")));
    }
}
