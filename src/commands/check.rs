//! `kitc check`: finds all errors in a file in one run, without a network.

mod fix;
mod policies;
mod shell_check;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::Args;
use kit_compiler::Inputs;
use kit_lang::{Diagnostic, Severity, SourceId, Span};

use self::policies::Policies;
use crate::input::arguments::InputArgs;
use crate::input::environment::{self, ONE_ENVIRONMENT};
use crate::input::find_files::{files_of, is_kit, is_kit_or_parameters};
use crate::input::load::{cluster_file, load_modules, load_program, load_tests};
use crate::output::findings::Findings;
use crate::output::formats::DiagnosticFormat;
use crate::{Console, Exit, Failure, codes, files};

/// Find all errors in a file, without a network
#[derive(Args)]
#[command(after_help = "Examples:
  kitc check cluster.kit
  kitc check clusters                  all .kit files in a directory and its subdirectories
  kitc check cluster.kit --fix
  kitc check *.kit --deny warnings --format github
  kitc check cluster.kit --format json | jq '.[].message'
  kitc check cluster.kit --shell
  kitc check clusters --policy rules.kit

Parameters without a default need no value here. Checks that depend on them run only if you set
them.

Data sources are not queried. To check with their answers, write a snapshot with `kitc metadata
snapshot` and pass it with --metadata; it must contain the answers of all data sources in the
file.

An environment file, which has values and the line `use \"../cluster.kit\"`, is checked with that
cluster file. Two environments must not name the same cluster.

To allow a warning, add a comment on its line or on the line above: # allow KIT6001: the reason")]
pub(crate) struct Check {
    /// Files or directories to check; - reads standard input
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,

    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: DiagnosticFormat,
    /// Treat warnings as errors: all of them, or those of a code such as KIT6001; may be repeated
    #[arg(long, value_name = "warnings|CODE", value_parser = denied)]
    deny: Vec<String>,
    #[command(flatten)]
    input_args: InputArgs,

    /// Apply safe fixes to the files, except parameter files, and report the remaining errors
    #[arg(long)]
    fix: bool,

    /// Also check the syntax of shell scripts in the files (sh -n)
    #[arg(long)]
    shell: bool,

    #[command(flatten)]
    policies: Policies,

    /// The first environment file of each cluster, by the cluster's name.
    #[arg(skip)]
    environments: RefCell<BTreeMap<String, PathBuf>>,
}

/// Argument of `--deny` for all warnings.
const ALL_WARNINGS: &str = "warnings";

/// Prefix of the codes of warnings.
const WARNING_PREFIX: &str = "KIT6";

/// Error of a value of `--deny`.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected `{ALL_WARNINGS}` or the code of a warning, which begins with {WARNING_PREFIX}")]
struct NotAWarning;

fn denied(text: &str) -> Result<String, NotAWarning> {
    if text.eq_ignore_ascii_case(ALL_WARNINGS) {
        return Ok(ALL_WARNINGS.to_owned());
    }
    // Codes are not case-sensitive, as in `kitc explain`.
    let is_meant = |code: &str| code.eq_ignore_ascii_case(text) && code.starts_with(WARNING_PREFIX);
    let info = codes::all().find(|info| is_meant(info.code));
    Ok(info.ok_or(NotAWarning)?.code.to_owned())
}

impl Check {
    /// Checks each file separately.
    pub(crate) fn run(mut self, console: &mut Console) -> Result<Exit, Failure> {
        if self.fix && self.files.iter().any(|path| files::is_stdio(path)) {
            return Err(Failure::wrong_usage(
                codes::WRONG_USAGE,
                "--fix cannot change standard input",
            )
            .with_help(
                "save the text to a file first, or use --format json, which lists the fixes",
            ));
        }
        let found = files_of(&self.files, is_kit_or_parameters)?;
        let mut files = match self.policies.is_empty() {
            true => found.warn(console)?,
            false => found.all()?,
        };
        // The files of --params are checked with each of the others.
        let identity = |path: &PathBuf| path.canonicalize().ok();
        let parameter_files = self.input_args.parameter_files().iter();
        let parameter_files = Vec::from_iter(parameter_files.filter_map(identity));
        if !parameter_files.is_empty() {
            let is_other =
                |path: &PathBuf| identity(path).is_none_or(|path| !parameter_files.contains(&path));
            files.retain(|path| self.files.contains(path) || is_other(path));
        }
        if self.fix {
            files
                .iter()
                .try_for_each(|path| apply_fixes(path, console))?;
        }
        self.policies.prepare(&files)?;
        let mut all = Vec::from_iter(files.iter().map(|path| self.one(path)));
        self.policies.require_cluster(&all)?;
        remove_duplicates(&mut all);
        let exit = self.format.write(&all, console);
        // The process ends here; freeing the memory would only cost time.
        std::mem::forget(all);
        exit
    }

    fn one(&self, path: &Path) -> Findings {
        let mut findings = Findings::default();
        if let Some(file) = kit_loader::tested(path) {
            check_tests(&file, path, None, &mut findings);
        } else if let Some(root) = findings.load(path) {
            self.loaded(path, root, &mut findings);
        }
        for found in &mut findings.diagnostics {
            let is_denied =
                |denied: &String| denied == ALL_WARNINGS || denied == found.code.as_str();
            if self.deny.iter().any(is_denied) {
                found.severity = Severity::Error;
            }
        }
        findings
    }

    /// Checks the source `root`, which has the text of `path`.
    fn loaded(&self, path: &Path, root: SourceId, findings: &mut Findings) {
        if findings.is_parameter_file(path, root) {
            return self.parameters(path, root, findings);
        }
        let input_args = self.inputs_of(root, findings);
        load_modules(&kit_loader::Project::of(path), path, root, findings);
        self.judge(path, root, &input_args, findings);
    }

    /// Returns the inputs for a file. With several files, an environment variable whose name is
    /// similar to a parameter is not a mistake.
    fn inputs_of(&self, root: SourceId, findings: &mut Findings) -> InputArgs {
        let input_args = self.input_args.clone();
        match self.is_of_several_files() {
            false => input_args,
            true => input_args.only_variables_of(&findings.sources.parse(root).file()),
        }
    }

    /// Checks a parameter file together with its cluster file. `source` has its text.
    fn parameters(&self, path: &Path, source: SourceId, findings: &mut Findings) {
        let cluster = match kit_loader::cluster_file_of(path, &kit_loader::Project::of(path)) {
            Ok(cluster) => cluster,
            Err(no_cluster) => {
                let is_broken = is_kit(path) && findings.sources.parse(source).has_errors();
                let text = findings.sources.text(source);
                findings
                    .diagnostics
                    .extend(match self.policies.is_empty() && !is_broken {
                        true => no_cluster.warning(source, text),
                        // Otherwise an environment could evade the policies.
                        false => Some(no_cluster.error(source)),
                    });
                // The file may contain secrets.
                return findings.sources.hide_all(source);
            }
        };
        findings.sources.hide_all(source);
        let Some(root) = load_program(&cluster, findings) else {
            return;
        };
        let input_args = self.inputs_of(root, findings).with_environment(path);
        let own_diagnostics = self.judge(path, root, &input_args, findings);
        let name = files::display_path(path);
        let is_in_file = |span: Span| findings.sources.name(span.source) == name;
        // Several environments share a cluster file, so an error there must name the environment.
        for found in &mut findings.diagnostics[own_diagnostics..] {
            if !is_in_file(found.span) {
                found.message.push_str(&format!(" (with {name})"));
            }
        }
        // The check of the cluster file itself reports its warnings.
        let mut index = 0..;
        findings.diagnostics.retain(|found| {
            index.next() >= Some(own_diagnostics) || found.severity == Severity::Error
        });
        if self.is_of_several_files() && !findings.has_errors() {
            let duplicate = self.duplicate(path).map(|message| {
                Diagnostic::error(
                    codes::WRONG_CLUSTER,
                    Span::from_bytes(source, 0..0),
                    message,
                )
                .with_help(ONE_ENVIRONMENT)
            });
            findings.diagnostics.extend(duplicate);
        }
    }

    /// Returns a message if an earlier environment file names the same cluster as the one at `path`.
    fn duplicate(&self, path: &Path) -> Option<String> {
        let name = environment::cluster_name(path)?;
        let mut environments = self.environments.borrow_mut();
        let first = environments.entry(name.clone()).or_insert(path.to_owned());
        (first.canonicalize().ok() != path.canonicalize().ok())
            .then(|| environment::twin(first, &name))
    }

    fn is_of_several_files(&self) -> bool {
        !matches!(self.files.as_slice(), [file] if !file.is_dir())
    }

    /// Checks a file by itself, and then with its inputs and the policies. Returns the number of
    /// diagnostics before the second step.
    fn judge(
        &self,
        path: &Path,
        root: SourceId,
        input_args: &InputArgs,
        findings: &mut Findings,
    ) -> usize {
        let found = kit_compiler::check_cluster(&mut findings.sources, root);
        findings.add(found);
        if self.shell {
            let found = shell_check::scripts_of(&mut findings.sources);
            findings.diagnostics.extend(found);
        }
        let own_diagnostics = findings.diagnostics.len();
        if !findings.has_errors() && !input_args.is_empty() {
            let (mut inputs, input_errors) = input_args.read(&mut findings.sources);
            // Only an option shows that the user means a secret for this file.
            if self.input_args.first_option().is_none() {
                inputs.skip_conditions_of_secrets();
            }
            findings.diagnostics.extend(input_errors);
            if !self.is_of_several_files() {
                let others = self
                    .input_args
                    .other_environments(&cluster_file(path), root);
                findings.diagnostics.extend(others);
            }
            let found = kit_compiler::check_inputs(&mut findings.sources, root, &inputs);
            findings.add_new(found);
            self.policies.apply(path, root, &inputs, findings);
        } else {
            self.policies.apply(path, root, &Inputs::new(), findings);
        }
        own_diagnostics
    }
}

/// Checks the test file `tests` with the file that it tests. `text` replaces the text of `tests`.
fn check_tests(file: &Path, tests: &Path, text: Option<&str>, findings: &mut Findings) {
    if let Some(joined) = load_tests(file, tests, text, findings) {
        let found = kit_compiler::check(&mut findings.sources, joined.root);
        findings.add(joined.of_tests(found));
    }
}

/// Applies the safe fixes to a file. The check that follows reports a file that cannot be read.
fn apply_fixes(path: &Path, console: &mut Console) -> Result<(), Failure> {
    let mut read = Findings::default();
    // The list of changes would show the secrets of a parameter file.
    let Some(source) = read
        .load(path)
        .filter(|source| !read.is_parameter_file(path, *source))
    else {
        return Ok(());
    };
    let check = |text: &str| {
        let mut findings = Findings::default();
        if let Some(file) = kit_loader::tested(path) {
            check_tests(&file, path, Some(text), &mut findings);
        } else {
            let root = findings.sources.add(files::display_path(path), text);
            load_modules(&kit_loader::Project::of(path), path, root, &mut findings);
            let found = kit_compiler::check(&mut findings.sources, root);
            findings.add(found);
        }
        // A warning's fix removes what seems unused, but the test file may use it.
        if kit_loader::tests_of(path).is_some_and(|tests| tests.is_file()) {
            findings
                .diagnostics
                .retain(|found| found.severity == Severity::Error);
        }
        findings
    };
    fix::fix_file(path, read.sources.text(source).to_owned(), check, console)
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
