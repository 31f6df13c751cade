//! `kitc fmt`: formats files.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use similar::TextDiff;

use crate::input::find_files::{files_of, is_kit};
use crate::input::load::is_private;
use crate::output::color::{GREEN, PLAIN, RED, paint};
use crate::output::findings::Findings;
use crate::output::printable::printable;
use crate::{Console, Exit, Failure, files};

/// Context lines in a diff.
const CONTEXT_LINES: usize = 2;

/// Format files
#[derive(Args)]
#[command(after_help = "Examples:
  kitc fmt cluster.kit                 rewrite the file in place
  kitc fmt clusters                    all .kit files in a directory and its subdirectories
  kitc fmt --check *.kit               show the changes, and exit with 1 if there are any
  kitc fmt - < cluster.kit             read standard input, write standard output

Files with syntax errors are not changed.")]
pub(crate) struct Fmt {
    /// Files or directories to format; - reads standard input and writes standard output
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,

    /// Only show the changes, and exit with 1 if there are any
    #[arg(long)]
    check: bool,
}

impl Fmt {
    /// Formats all files. Continues after a file with an error.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let files = files_of(&self.files, is_kit)?.warn(console)?;
        let mut exit = Exit::Success;
        for path in &files {
            if self.one(path, console)? != Exit::Success {
                exit = Exit::Problem;
            }
        }
        Ok(exit)
    }

    fn one(&self, path: &Path, console: &mut Console) -> Result<Exit, Failure> {
        let mut findings = Findings::default();
        let Some((id, source)) = findings
            .load(path)
            .and_then(|id| Some((id, findings.sources.get(id)?)))
        else {
            findings.show(console);
            return Ok(Exit::Problem);
        };
        let formatted = match kit_lang::format(&source.text) {
            Ok(formatted) => formatted,
            Err(found) => {
                findings.diagnostics.extend(found);
                if findings.is_parameter_file(path, id) || is_private(path) {
                    // It may contain secrets.
                    findings.sources.hide_all(id);
                }
                findings.show(console);
                return Ok(Exit::Problem);
            }
        };
        if self.check {
            if formatted == source.text {
                return Ok(Exit::Success);
            }
            let (name, text) = (source.name.clone(), source.text.to_string());
            if findings.is_parameter_file(path, id) || is_private(path) {
                // It may contain secrets.
                writeln!(console.out(), "{name} is not formatted")?;
            } else {
                write_difference(&name, &text, &formatted, console)?;
            }
            return Ok(Exit::Problem);
        }
        if files::is_stdio(path) {
            console.out().write_all(formatted.as_bytes())?;
        } else if formatted != source.text {
            // Report a file that cannot be written, and continue with the next.
            if let Err(failure) = files::write_atomically(path, formatted.as_bytes()) {
                console.fail(&failure);
                return Ok(Exit::Problem);
            }
        }
        Ok(Exit::Success)
    }
}

fn write_difference(
    name: &str,
    before: &str,
    after: &str,
    console: &mut Console,
) -> Result<(), Failure> {
    let difference = TextDiff::from_lines(before, after);
    let unified = difference
        .unified_diff()
        .context_radius(CONTEXT_LINES)
        .header(&format!("{name} (current)"), &format!("{name} (formatted)"))
        .to_string();
    for line in unified.lines() {
        let style = match line.as_bytes().first() {
            Some(b'-') => RED,
            Some(b'+') => GREEN,
            _ => PLAIN,
        };
        let line = paint(console.color_out(), style, &printable(line));
        writeln!(console.out(), "{line}")?;
    }
    Ok(())
}
