//! `kitc test`: runs the tests in files, without a network, or the conformance tests of a plugin.

#[cfg(feature = "full")]
mod conformance;
mod test_files;

use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use kit_compiler::TestOutcome;
use kit_model::Kitc;

use crate::commands::test::test_files::Unit;
use crate::input::Input;
use crate::input::arguments::InputArgs;
use crate::input::load::{load_program, load_tests};
use crate::output::findings::Findings;
use crate::output::formats::{DiagnosticFormat, counted};
use crate::output::junit::{self, Case, Errors, Verdict};
use crate::output::printable::printable;
use crate::{Console, Exit, Failure, codes, data_sources, files};

/// Run the tests in files
#[derive(Args)]
#[command(after_help = "Examples:
  kitc test                            all files with tests in this directory and its subdirectories
  kitc test cluster.kit                the tests in cluster.kit and in cluster.test.kit
  kitc test clusters --filter workers
  kitc test envs/prod.kit              the same, with the values of an environment
  kitc test --conformance cluster.kit  test the file's provider plugin on its real platform
  kitc test cluster.kit --metadata snapshot.json
  kitc test --format github            annotations on standard output
  kitc test --junit report.xml         also a report for a CI system

A test sets parameters and checks the resulting cluster:
  test \"five machines\" with { size = 5 } {
    require workers.count == 2 else \"${workers.count} workers\"
  }
All other parameters have their values from the options, or their defaults. Environment variables do
not apply to tests, and only `meta.sim` answers without --metadata.
A test with fails_with = \"…\" passes if the only error has that code or contains that text.")]
pub(crate) struct Test {
    /// Files or directories with tests; - reads standard input
    #[arg(value_name = "FILE", default_value = ".", hide_default_value = true)]
    files: Vec<PathBuf>,

    #[command(flatten)]
    input_args: InputArgs,

    /// Test the provider plugin of the cluster file instead; creates and deletes real machines
    #[arg(long, conflicts_with_all = ["format", "junit"])]
    conformance: bool,

    /// Run only the tests whose names contain this text
    #[arg(long, value_name = "TEXT")]
    filter: Option<String>,

    /// Also write the results to this file, as JUnit XML
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,

    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: DiagnosticFormat,
}

/// Results of all files.
#[derive(Debug, Default)]
struct TestTotals {
    passed: usize,
    failed: usize,
    declared: usize,
    /// Number of files with errors that do not depend on a test.
    wrong_files: usize,
    /// Each test, and each of those files.
    cases: Vec<Case>,
}

impl Test {
    /// Runs the tests of all files and prints the results.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        if self.conformance {
            return self.test_plugin(console);
        }
        let (units, skipped) = test_files::units(&self.files)?;
        skipped.warn(console)?;
        let (mut totals, mut all) = (TestTotals::default(), Vec::new());
        for unit in &units {
            all.push(self.test_file(unit, &mut totals, console)?);
        }
        if totals.wrong_files + totals.passed + totals.failed == 0 {
            return Err(self.nothing_to_run(totals.declared));
        }
        let mut summary = format!("{} passed, {} failed", totals.passed, totals.failed);
        if totals.wrong_files > 0 {
            let files = counted(totals.wrong_files, "file");
            summary.push_str(&format!(", {files} not tested because of errors"));
        }
        self.line(&summary, console)?;
        if self.format != DiagnosticFormat::Human {
            self.format.write(&all, console)?;
        }
        if let Some(path) = &self.junit {
            files::write_atomically(path, &junit::document(&totals.cases)?)?;
        }
        Ok(Exit::problem_if(totals.failed + totals.wrong_files > 0))
    }

    #[cfg(not(feature = "full"))]
    fn test_plugin(self, _: &mut Console) -> Result<Exit, Failure> {
        Err(super::left_out::refusal())
    }

    #[cfg(feature = "full")]
    fn test_plugin(self, console: &mut Console) -> Result<Exit, Failure> {
        let input = match &self.files[..] {
            [file] if !file.is_dir() => Input::new(file.clone(), self.input_args),
            _ => {
                let why = "--conformance needs exactly one cluster file";
                return Err(Failure::wrong_usage(codes::WRONG_USAGE, why));
            }
        };
        let filter = self.filter.unwrap_or_default();
        super::block_on(conformance::run(&input, &filter, console))
    }

    /// Prints the errors of a file, and a line for each test, followed by the errors of that test.
    /// Returns the diagnostics that are left for the output formats of programs.
    fn test_file(
        &self,
        unit: &Unit,
        totals: &mut TestTotals,
        console: &mut Console,
    ) -> Result<Findings, Failure> {
        let mut findings = Findings::default();
        let outcomes = self.outcomes(unit, &mut findings, totals);
        if findings.has_errors() {
            totals.wrong_files += 1;
            totals.cases.push(Case {
                file: files::display_path(&unit.file),
                name: "the file compiles".to_owned(),
                verdict: Verdict::NotRun(Errors::of(&findings)),
            });
        }
        let of_file = findings.diagnostics.clone();
        self.show(&mut findings, console);
        for (path, mut outcome) in outcomes.unwrap_or_default() {
            let has_passed = outcome.passed();
            let (verdict, count) = match has_passed {
                true => ("ok     ", &mut totals.passed),
                false => ("FAILED ", &mut totals.failed),
            };
            *count += 1;
            let name = printable(&outcome.name).replace(['\n', '\t'], " ");
            self.line(
                &format!("{verdict}{}: {name}", files::display_path(path)),
                console,
            )?;
            // Warnings about the file itself are reported once, with the file.
            outcome
                .findings
                .diagnostics
                .retain(|found| !of_file.contains(found));
            // The report of a test has only its own diagnostics.
            let earlier = std::mem::take(&mut findings.diagnostics);
            findings.add(outcome.findings);
            totals.cases.push(Case {
                file: files::display_path(path),
                name,
                verdict: match has_passed {
                    true => Verdict::Passed,
                    false => Verdict::Failed(Errors::of(&findings)),
                },
            });
            findings.diagnostics.splice(0..0, earlier);
            self.show(&mut findings, console);
        }
        Ok(findings)
    }

    /// Runs the tests of a file. Returns each result with the file that contains the test. `None` if
    /// the files cannot be read.
    fn outcomes<'u>(
        &self,
        unit: &'u Unit,
        findings: &mut Findings,
        totals: &mut TestTotals,
    ) -> Option<Vec<(&'u PathBuf, TestOutcome)>> {
        let (root, joined) = match &unit.tests {
            Some(tests) => load_tests(&unit.file, tests, None, findings)
                .map(|joined| (joined.root, joined))
                .unzip(),
            None => (load_program(&unit.file, findings), None),
        };
        let mut input_args = self.input_args.clone().without_variables();
        if let Some(environment) = &unit.environment {
            input_args = input_args.with_environment(environment);
        }
        let (inputs, errors) = input_args.read(&mut findings.sources);
        findings.diagnostics.extend(errors);
        let root = root.filter(|_| !findings.has_errors())?;

        let is_in_test_file = |span| joined.is_some_and(|joined| joined.is_of_tests(span));
        let is_wanted = |name: &str, span| {
            (unit.own || is_in_test_file(span))
                && self.filter.iter().all(|text| name.contains(text.as_str()))
        };
        let mut run = kit_compiler::run_tests(
            &mut findings.sources,
            root,
            &inputs,
            is_wanted,
            data_sources::answer,
        );
        if let Some(joined) = joined {
            joined.map_diagnostics(&mut run.findings.diagnostics);
            for outcome in &mut run.outcomes {
                joined.map_diagnostics(&mut outcome.findings.diagnostics);
            }
        }
        findings.add(run.findings);
        totals.declared += run.declared;
        // Tests in the file itself come before those in its test file.
        run.outcomes
            .sort_by_key(|outcome| is_in_test_file(outcome.span));
        let with_path = |outcome: TestOutcome| match &unit.tests {
            Some(tests) if is_in_test_file(outcome.span) => (tests, outcome),
            _ => (&unit.file, outcome),
        };
        Some(run.outcomes.into_iter().map(with_path).collect())
    }

    /// Prints and removes the diagnostics, unless they are for a program.
    fn show(&self, findings: &mut Findings, console: &mut Console) {
        if self.format == DiagnosticFormat::Human {
            findings.show_as_block(console);
            findings.diagnostics.clear();
            findings.omitted = 0;
        }
    }

    /// Prints a line of the test list: on standard error if standard output has diagnostics for a
    /// program.
    fn line(&self, line: &str, console: &mut Console) -> Result<(), Failure> {
        if self.format == DiagnosticFormat::Human {
            writeln!(console.out(), "{line}")?;
        } else {
            // An error on standard error does not change the result.
            let _ = writeln!(console.err(), "{line}");
        }
        Ok(())
    }

    fn nothing_to_run(&self, declared: usize) -> Failure {
        match &self.filter {
            Some(text) if declared > 0 => {
                let why = format!(
                    "no test in these files has \"{}\" in its name",
                    printable(text)
                );
                Failure::new(codes::NOTHING_THERE, why).with_help(format!(
                    "`{}` without --filter lists and runs all tests",
                    Kitc::Test
                ))
            }
            _ => Failure::new(codes::NOTHING_THERE, "these files contain no tests").with_help(
                "add a test: `test \"five machines\" with { size = 5 } { require … else \"…\" }`",
            ),
        }
    }
}
