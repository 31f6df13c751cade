//! Output formats, and the exit code that follows from diagnostics.

use std::io::Write as _;

use clap::{Args, ValueEnum};
use kit_lang::{Diagnostic, Severity, SourceId};

use crate::codes;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::console::Console;
use crate::output::findings::Findings;
use crate::output::{github, json_diagnostics, render, sarif};

/// Options for the output of diagnostics.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct DiagnosticArgs {
    /// Output format: human, json, sarif or github
    #[arg(
        long,
        value_name = "FORMAT",
        value_enum,
        default_value_t,
        hide_possible_values = true
    )]
    format: DiagnosticFormat,

    /// Treat warnings as errors: all of them, or those of a code such as KIT6001; may be repeated
    #[arg(long, value_name = "warnings|CODE", value_parser = denied)]
    deny: Vec<String>,
}

/// Output format of a result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Text for people
    #[default]
    Human,
    /// JSON
    Json,
}

/// Output format of diagnostics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum DiagnosticFormat {
    /// Text for people, on standard error
    #[default]
    Human,
    /// One JSON array, on standard output
    Json,
    /// One SARIF 2.1.0 log, on standard output, for code hosts
    Sarif,
    /// GitHub workflow commands, on standard output, for annotations
    Github,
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
    if let Some(info) = codes::all().find(|info| is_meant(info.code)) {
        return Ok(info.code.to_owned());
    }
    Err(NotAWarning)
}

impl DiagnosticArgs {
    /// Turns denied warnings into errors.
    pub(crate) fn judge(&self, findings: &mut Findings) {
        let denied = |found: &Diagnostic| {
            found.severity == Severity::Warning
                && self
                    .deny
                    .iter()
                    .any(|one| one == ALL_WARNINGS || one == found.code.as_str())
        };
        for found in findings
            .diagnostics
            .iter_mut()
            .filter(|found| denied(found))
        {
            found.severity = Severity::Error;
        }
    }

    /// Returns true if diagnostics are printed for people, on standard error.
    pub(crate) fn is_for_people(&self) -> bool {
        self.format == DiagnosticFormat::Human
    }

    /// Returns true if `--deny` was given.
    pub(crate) fn denies(&self) -> bool {
        !self.deny.is_empty()
    }

    /// Adds the warnings that only `check` finds, if `--deny` was given.
    pub(crate) fn add_warnings(&self, root: SourceId, findings: &mut Findings) {
        if !self.denies() || findings.has_errors() {
            return;
        }
        let found = kit_compiler::check(&mut findings.sources, root);
        let new = |one: &Diagnostic| {
            one.severity == Severity::Warning && !findings.diagnostics.contains(one)
        };
        let new: Vec<Diagnostic> = found.diagnostics.into_iter().filter(new).collect();
        findings.diagnostics.extend(new);
    }

    /// Writes the diagnostics of all files, and a summary for people. Returns the exit code.
    pub(crate) fn write(&self, all: &[Findings], console: &mut Console) -> Result<Exit, Failure> {
        match self.format {
            DiagnosticFormat::Human => {
                for findings in all
                    .iter()
                    .filter(|findings| !findings.diagnostics.is_empty())
                {
                    show(findings, console);
                    let _ = writeln!(console.err());
                }
                // An error on standard error does not change the result.
                let _ = writeln!(console.err(), "{}", summary(all));
            }
            DiagnosticFormat::Json => json_diagnostics::write(all, console.out())?,
            DiagnosticFormat::Sarif => sarif::write(all, console.out())?,
            DiagnosticFormat::Github => {
                github::write(all, console.out())?;
                let _ = writeln!(console.err(), "{}", summary(all));
            }
        }
        Ok(if all.iter().any(Findings::has_errors) {
            Exit::Problem
        } else {
            Exit::Success
        })
    }
}

/// Prints diagnostics on standard error.
pub(crate) fn show(findings: &Findings, console: &mut Console) -> Exit {
    let color = console.color_err();
    let err = console.err();
    // An error on standard error does not change the result.
    let _ = render::render(findings, color, err);
    if findings.has_errors() {
        Exit::Problem
    } else {
        Exit::Success
    }
}

fn summary(all: &[Findings]) -> String {
    let errors: usize = all.iter().map(Findings::errors).sum();
    let warnings: usize = all.iter().map(Findings::warnings).sum();
    if warnings == 0 {
        return counted(errors, "error");
    }
    format!(
        "{}, {}",
        counted(errors, "error"),
        counted(warnings, "warning")
    )
}

/// Formats a count: `no errors`, `1 error`, `2 errors`.
pub(crate) fn counted(count: usize, what: &str) -> String {
    match count {
        0 => format!("no {what}s"),
        1 => format!("1 {what}"),
        _ => format!("{count} {what}s"),
    }
}
