//! `kitc test`: runs the tests in files, without a network.

mod test_files;

use std::cell::Cell;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use clap::Args;
use kit_compiler::{Inputs, TestOutcome};
use kit_lang::{Diagnostic, Span};

use crate::commands::test::test_files::Unit;
use crate::input::Input;
use crate::input::arguments::InputArgs;
use crate::input::load::{load_program, load_tests};
use crate::output::findings::Findings;
use crate::output::formats::DiagnosticArgs;
use crate::output::junit::{Case, Suite};
use crate::output::printable::printable;
use crate::output::{formats, junit, render};
use crate::{Console, Exit, Failure, codes, data_sources, files};

/// Run the tests in files
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc test                            all files with tests in this directory and its subdirectories
  kitc test cluster.kit                the tests in cluster.kit and in cluster.test.kit
  kitc test clusters --filter workers
  kitc test envs/prod.kit              the same, with the values of an environment
  kitc test cluster.kit --metadata snapshot.json --junit report.xml
  kitc test --format github            annotations on standard output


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

    /// Test the file's provider plugin instead. Each test creates and deletes the file's resources, up
    /// to three real machines, and a few volumes
    #[arg(long, conflicts_with_all = ["junit", "format", "deny"])]
    pub(crate) conformance: bool,

    /// Run only the tests whose names contain this text
    #[arg(long, value_name = "TEXT")]
    filter: Option<String>,

    /// Also write the results to this file, as JUnit XML
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,

    #[command(flatten)]
    reporting: DiagnosticArgs,
}

/// Results of all files.
#[derive(Debug, Default)]
struct TestTotals {
    passed: usize,
    failed: usize,
    declared: usize,
    /// Number of files with errors that do not depend on a test.
    wrong_files: usize,
    suites: Vec<Suite>,
    /// Diagnostics, for the output formats of programs.
    found: Vec<Findings>,
}

impl Test {
    /// Runs the conformance tests of a provider plugin.
    pub(crate) async fn run_conformance(self, console: &mut Console) -> Result<Exit, Failure> {
        let [file] = &self.files[..] else {
            return Err(Failure::wrong_usage(
                codes::WRONG_USAGE,
                "--conformance needs one file",
            ));
        };
        let input = Input::new(file.clone(), self.input_args);
        super::conformance::run(&input, self.filter.as_deref().unwrap_or_default(), console).await
    }

    /// Runs the tests of all files in parallel and prints the results.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let (units, skipped) = test_files::units(&self.files)?;
        skipped.warn(console)?;
        let mut tally = TestTotals::default();
        for ran in self.all(&units) {
            self.print_results(ran, &mut tally, console)?;
        }
        if let Some(path) = &self.junit {
            files::write_atomically(path, junit::document(&tally.suites).as_bytes())?;
        }
        if tally.wrong_files == 0 && tally.passed + tally.failed == 0 {
            return Err(self.nothing_to_run(&tally));
        }
        let mut summary = format!("{} passed, {} failed", tally.passed, tally.failed);
        if tally.wrong_files > 0 {
            let files = formats::counted(tally.wrong_files, "file");
            summary.push_str(&format!(", {files} not tested because of errors"));
        }
        self.line(&summary, console)?;
        if !self.reporting.is_for_people() {
            self.reporting.write(&tally.found, console)?;
        }
        Ok(Exit::problem_if(tally.failed + tally.wrong_files > 0))
    }

    /// Runs all tests and returns the results in the order of the files. If there are more
    /// processors than files, several threads share the tests of a file; each of them reads the
    /// file.
    fn all(&self, units: &[Unit]) -> Vec<FileResults> {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let shares = processors.div_ceil(units.len().max(1));
        let jobs: Vec<(&Unit, usize)> = units
            .iter()
            .flat_map(|unit| (0..shares).map(move |share| (unit, share)))
            .collect();
        let next = AtomicUsize::new(0);
        let work = || {
            let mut done = Vec::new();
            loop {
                let job = next.fetch_add(1, Ordering::Relaxed);
                let Some((unit, share)) = jobs.get(job) else {
                    return done;
                };
                done.push((job, self.one(unit, *share, shares)));
            }
        };
        // Standard input can be read only once, and a single job needs no threads.
        let alone = jobs.len() == 1 || units.iter().any(|unit| files::is_stdio(&unit.file));
        let mut done = if alone {
            units
                .iter()
                .enumerate()
                .map(|(job, unit)| (job * shares, self.one(unit, 0, 1)))
                .collect()
        } else {
            std::thread::scope(|scope| {
                let workers: Vec<_> = (0..processors.min(jobs.len()))
                    .map(|_| scope.spawn(work))
                    .collect();
                let joined = workers.into_iter().map(|worker| {
                    worker
                        .join()
                        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
                });
                joined.flatten().collect::<Vec<(usize, FileResults)>>()
            })
        };
        done.sort_by_key(|(job, _)| *job);
        let mut all: Vec<FileResults> = Vec::with_capacity(units.len());
        for (job, ran) in done {
            match all.last_mut() {
                // Each share of a file finds the same errors in the file itself.
                Some(first) if job % shares != 0 => {
                    first.outcomes.extend(ran.outcomes);
                    if !ran.is_wrong {
                        first.others.push(ran.findings);
                    }
                }
                _ => all.push(ran),
            }
        }
        for ran in &mut all {
            // Tests in the file itself come before those in its test file.
            let file = ran.unit.file.clone();
            ran.outcomes
                .sort_by_key(|(path, outcome, _)| (*path != file, outcome.span.start));
        }
        all
    }

    /// Runs a share of a file's tests: every `shares`th test, starting at number `share`.
    fn one(&self, unit: &Unit, share: usize, shares: usize) -> FileResults {
        let mut findings = Findings::default();
        let joined = match &unit.tests {
            Some(tests) => {
                let (root, joined) = load_tests(&unit.file, tests, None, &mut findings);
                joined.map(|joined| (root, Some(joined)))
            }
            None => load_program(&unit.file, &mut findings).map(|root| (root, None)),
        };
        let inputs = self.inputs(unit, &mut findings);
        let mut ran = FileResults {
            unit: unit.clone(),
            findings,
            declared: 0,
            outcomes: Vec::new(),
            others: Vec::new(),
            is_wrong: true,
        };
        let Some((root, joined)) = joined.filter(|_| !ran.findings.has_errors()) else {
            return ran;
        };
        let map_diagnostics = |diagnostics: &mut Vec<Diagnostic>| {
            if let Some(joined) = joined {
                joined.map_diagnostics(diagnostics);
            }
        };
        let is_in_test_file = |span| joined.is_some_and(|joined| joined.is_of_tests(span));
        self.reporting.add_warnings(root, &mut ran.findings);
        self.reporting.judge(&mut ran.findings);
        if ran.findings.has_errors() {
            map_diagnostics(&mut ran.findings.diagnostics);
            return ran;
        }
        let is_run = |span| unit.own || is_in_test_file(span);
        let ours = Cell::new(0_usize);
        let wanted = |name: &str, span: Span| {
            if !is_run(span)
                || self
                    .filter
                    .as_ref()
                    .is_some_and(|text| !name.contains(text.as_str()))
            {
                return false;
            }
            ours.set(ours.get() + 1);
            (ours.get() - 1) % shares == share
        };
        let mut run = kit_compiler::run_tests(
            &mut ran.findings.sources,
            root,
            &inputs,
            wanted,
            data_sources::answer,
        );
        map_diagnostics(&mut run.findings.diagnostics);
        map_diagnostics(&mut ran.findings.diagnostics);
        ran.findings.add(run.findings);
        ran.declared = run.declared;
        let mut reported = Findings::default();
        for mut outcome in run.outcomes {
            let path = unit
                .tests
                .as_ref()
                .filter(|_| is_in_test_file(outcome.span))
                .unwrap_or(&unit.file)
                .clone();
            map_diagnostics(&mut outcome.findings.diagnostics);
            let output = self.judge_test(&mut outcome, &mut ran.findings, &mut reported);
            ran.outcomes.push((path, outcome, output));
        }
        ran.is_wrong = ran.findings.has_errors();
        if !self.reporting.is_for_people() {
            if share != 0 {
                // Only the first share reports errors in the file itself.
                ran.findings.diagnostics.clear();
            }
            ran.findings.diagnostics.extend(reported.diagnostics);
            ran.findings.omitted += reported.omitted;
        }
        ran
    }

    /// Reads the parameter files and the snapshot.
    fn inputs(&self, unit: &Unit, findings: &mut Findings) -> Inputs {
        let mut input_args = self.input_args.clone().without_variables();
        if let Some(environment) = &unit.environment {
            input_args = input_args.with_environment(environment);
        }
        let (inputs, errors) = input_args.read(&mut findings.sources);
        findings.diagnostics.extend(errors);
        inputs
    }

    /// Decides if a test has passed, and moves its diagnostics to `reported`.
    fn judge_test(
        &self,
        outcome: &mut TestOutcome,
        file_findings: &mut Findings,
        reported: &mut Findings,
    ) -> TestOutput {
        let mut findings = Findings::default();
        findings.add(std::mem::take(&mut outcome.findings));
        // Warnings about the file itself are reported once, with the file.
        findings
            .diagnostics
            .retain(|found| !file_findings.diagnostics.contains(found));
        self.reporting.judge(&mut findings);
        let passed = !findings.has_errors();
        let drawing = (!findings.diagnostics.is_empty()).then(|| {
            std::mem::swap(&mut findings.sources, &mut file_findings.sources);
            let drawing = (drawn(&findings, false), drawn(&findings, true));
            std::mem::swap(&mut findings.sources, &mut file_findings.sources);
            drawing
        });
        reported.diagnostics.extend(findings.diagnostics);
        reported.omitted += findings.omitted;
        TestOutput { passed, drawing }
    }

    /// Prints the results of a file: its errors, and a line for each test, followed by the errors
    /// of that test.
    fn print_results(
        &self,
        ran: FileResults,
        tally: &mut TestTotals,
        console: &mut Console,
    ) -> Result<(), Failure> {
        tally.declared += ran.declared;
        tally.wrong_files += usize::from(ran.is_wrong);
        let suite = |path: &Path| Suite {
            file: files::display_path(path),
            error: None,
            cases: Vec::new(),
        };
        let mut suites = vec![suite(if ran.unit.own {
            &ran.unit.file
        } else {
            ran.unit.tests.as_ref().unwrap_or(&ran.unit.file)
        })];
        if !ran.findings.diagnostics.is_empty() && self.reporting.is_for_people() {
            ran.findings.show(console);
            // An error on standard error does not change the result.
            let _ = writeln!(console.err());
        }
        if ran.is_wrong {
            suites[0].error = Some(drawn(&ran.findings, false));
        }
        for (path, outcome, result) in ran.outcomes {
            *(if result.passed {
                &mut tally.passed
            } else {
                &mut tally.failed
            }) += 1;
            let verdict = if result.passed { "ok     " } else { "FAILED " };
            let name = printable(&outcome.name).replace(['\n', '\t'], " ");
            let file = files::display_path(&path);
            self.line(&format!("{verdict}{file}: {name}"), console)?;
            if let Some((plain, colored)) = result
                .drawing
                .as_ref()
                .filter(|_| self.reporting.is_for_people())
            {
                let drawing = if console.color_err() { colored } else { plain };
                let _ = writeln!(console.err(), "{drawing}");
            }
            if suites.last().is_none_or(|last| last.file != file) {
                suites.push(suite(&path));
            }
            let failure = result
                .drawing
                .filter(|_| !result.passed)
                .map(|(plain, _)| plain);
            if let Some(last) = suites.last_mut() {
                last.cases.push(Case { name, failure });
            }
        }
        suites.retain(|suite| suite.error.is_some() || !suite.cases.is_empty());
        tally.suites.extend(suites);
        if !self.reporting.is_for_people() {
            tally.found.push(ran.findings);
            tally.found.extend(ran.others);
        }
        Ok(())
    }

    /// Prints a line of the test list: on standard error if standard output has diagnostics for a
    /// program.
    fn line(&self, line: &str, console: &mut Console) -> Result<(), Failure> {
        if self.reporting.is_for_people() {
            writeln!(console.out(), "{line}")?;
        } else {
            // An error on standard error does not change the result.
            let _ = writeln!(console.err(), "{line}");
        }
        Ok(())
    }

    fn nothing_to_run(&self, tally: &TestTotals) -> Failure {
        match &self.filter {
            Some(text) if tally.declared > 0 => {
                let (among, has) = match tally.declared {
                    1 => ("the name of the 1 test".to_owned(), "does not contain"),
                    count => (format!("the names of the {count} tests"), "do not contain"),
                };
                let shown = printable(text);
                Failure::new(
                    codes::NOTHING_THERE,
                    format!("{among} in these files {has} \"{shown}\""),
                )
                .with_help("`kitc test FILE` without --filter lists and runs all tests")
            }
            _ => Failure::new(codes::NOTHING_THERE, "these files contain no tests").with_help(
                "add a test: `test \"five machines\" with { size = 5 } { require … else \"…\" }`",
            ),
        }
    }
}

/// Results of a file.
struct FileResults {
    unit: Unit,
    /// Errors in the file itself. For the output formats of programs, also the diagnostics of its
    /// tests.
    findings: Findings,
    /// True if errors prevented its tests.
    is_wrong: bool,
    declared: usize,
    /// The tests: the file that contains it, the result, and the text to print.
    outcomes: Vec<(PathBuf, TestOutcome, TestOutput)>,
    /// Diagnostics of the other shares.
    others: Vec<Findings>,
}

/// Result of a test, as text.
struct TestOutput {
    passed: bool,
    /// Diagnostics, without and with colours.
    drawing: Option<(String, String)>,
}

/// Formats diagnostics for people.
fn drawn(findings: &Findings, color: bool) -> String {
    let mut bytes = Vec::new();
    // Writing to memory does not fail.
    let _ = render::render(findings, color, &mut bytes);
    String::from_utf8_lossy(&bytes).into_owned()
}
