//! Output formats, and the exit code that follows from diagnostics.

use std::io::{self, Write};

use clap::ValueEnum;
use serde::Serialize;

use crate::output::findings::Findings;
use crate::output::{github, json_diagnostics, sarif};
use crate::{Console, Exit, Failure};

/// Output format of a result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    #[default]
    Human,
    Json,
}

/// Output format of diagnostics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum DiagnosticFormat {
    /// Text for people, on standard error
    #[default]
    Human,
    /// One JSON array, on standard output
    Json,
    /// GitHub workflow commands, on standard output, for annotations
    Github,
    /// SARIF 2.1.0, on standard output, for code scanning
    Sarif,
}

impl DiagnosticFormat {
    /// Writes the diagnostics of all files, and a summary for people. Returns the exit code.
    pub(crate) fn write(self, all: &[Findings], console: &mut Console) -> Result<Exit, Failure> {
        let entries = all.iter().flat_map(json_diagnostics::entries);
        match self {
            Self::Human => all
                .iter()
                .for_each(|findings| findings.show_as_block(console)),
            Self::Json => write_json(console.out(), &Vec::from_iter(entries))?,
            Self::Sarif => write_json(console.out(), &sarif::log(&Vec::from_iter(entries)))?,
            Self::Github => {
                for entry in entries {
                    writeln!(console.out(), "{}", github::command(entry))?;
                }
            }
        }
        if self != Self::Json {
            // An error on standard error does not change the result.
            let _ = writeln!(console.err(), "{}", summary(all));
        }
        Ok(Exit::problem_if(all.iter().any(Findings::has_errors)))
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

/// Formats a value as JSON in one line.
pub(crate) fn json_line(value: &impl Serialize) -> String {
    // All keys are strings, so serialization cannot fail.
    serde_json::to_string(value).unwrap_or_default()
}

/// Writes a value as indented JSON, with a line break after it.
pub(crate) fn write_json(out: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer_pretty(&mut *out, value)?;
    writeln!(out)
}

/// Formats a count: `no errors`, `1 error`, `2 errors`.
pub(crate) fn counted(count: usize, what: &str) -> String {
    match count {
        0 => format!("no {what}s"),
        1 => format!("1 {what}"),
        _ => format!("{count} {what}s"),
    }
}
