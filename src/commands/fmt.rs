//! `kitc fmt`: formats files.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use similar::{DiffOp, TextDiff};

use crate::input::arguments::Expected;
use crate::input::find_files::{files_of, is_kit};
use crate::output::findings::Findings;
use crate::output::formats;
use crate::output::printable::printable;
use crate::{Console, Exit, Failure, codes, files};

/// Context lines in a diff.
const CONTEXT_LINES: usize = 2;

/// Format files
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc fmt cluster.kit                 rewrite the file in place
  kitc fmt clusters                    all .kit files in a directory and its subdirectories
  kitc fmt --check *.kit               show the changes, and exit with 1 if there are any
  kitc fmt - < cluster.kit             read standard input, write standard output
  kitc fmt --lines 3:10 cluster.kit    format only lines 3 to 10

Files with syntax errors are not changed.")]
pub(crate) struct Fmt {
    /// Files or directories to format; - reads standard input and writes standard output
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,

    /// Only show the changes, and exit with 1 if there are any
    #[arg(long)]
    check: bool,

    /// Format only these lines of one file, counted from 1
    #[arg(long, value_name = "FIRST:LAST", value_parser = lines)]
    lines: Option<(usize, usize)>,
}

fn lines(text: &str) -> Result<(usize, usize), Expected> {
    let parsed = text
        .split_once(':')
        .and_then(|(first, last)| Some((first.parse().ok()?, last.parse().ok()?)));
    parsed
        .filter(|(first, last)| (1..=*last).contains(first))
        .ok_or(Expected("FIRST:LAST, such as 3:10"))
}

impl Fmt {
    /// Formats all files. Continues after a file with an error.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let files = files_of(&self.files, is_kit)?.warn(console)?;
        if self.lines.is_some() && files.len() > 1 {
            return Err(Failure::wrong_usage(
                codes::BAD_LINES,
                "--lines works with one file only",
            ));
        }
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
            Ok(formatted) => match self.lines {
                Some(lines) => within(lines, &source.text, &formatted)?,
                None => formatted,
            },
            Err(found) => {
                findings.diagnostics.extend(found);
                if findings.is_parameter_file(path, id) {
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
            if findings.is_parameter_file(path, id) {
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

/// Returns `before` with the changes of `after` in the lines `first` to `last`. Each difference
/// covers whole lines.
fn within((first, last): (usize, usize), before: &str, after: &str) -> Result<String, Failure> {
    let count = before.lines().count();
    if first > count.max(1) {
        let what = format!(
            "line {first} does not exist: the file has {}",
            formats::counted(count, "line")
        );
        return Err(Failure::new(codes::BAD_LINES, what));
    }
    let old: Vec<&str> = before.split_inclusive('\n').collect();
    let new: Vec<&str> = after.split_inclusive('\n').collect();
    // Ignore differences of line ends: unchanged lines keep theirs, and changed lines get those of
    // the file.
    let windows = old.first().is_some_and(|line| line.ends_with("\r\n"));
    let ends_alike: Vec<String> = old.iter().map(|line| line.replace("\r\n", "\n")).collect();
    let compared: Vec<&str> = ends_alike.iter().map(String::as_str).collect();
    let mut text = String::with_capacity(after.len());
    for operation in TextDiff::from_slices(&compared, &new).ops() {
        let (was, is) = (operation.old_range(), operation.new_range());
        // An insertion belongs to the line after it.
        let touched = was.start < last && was.end.max(was.start + 1) >= first;
        if touched && !matches!(operation, DiffOp::Equal { .. }) {
            let ended = |line: &&str| {
                if windows {
                    line.replace('\n', "\r\n")
                } else {
                    (*line).to_owned()
                }
            };
            text.extend(new[is].iter().map(ended));
        } else {
            text.extend(old[was].iter().copied());
        }
    }
    Ok(text)
}

fn write_difference(
    name: &str,
    before: &str,
    after: &str,
    console: &mut Console,
) -> Result<(), Failure> {
    let (red, green, plain) = if console.color_out() {
        ("\x1b[31m", "\x1b[32m", "\x1b[0m")
    } else {
        ("", "", "")
    };
    let difference = TextDiff::from_lines(before, after);
    let unified = difference
        .unified_diff()
        .context_radius(CONTEXT_LINES)
        .header(&format!("{name} (current)"), &format!("{name} (formatted)"))
        .to_string();
    for line in unified.lines() {
        let color = match line.as_bytes().first() {
            Some(b'-') => red,
            Some(b'+') => green,
            _ => "",
        };
        let end = if color.is_empty() { "" } else { plain };
        writeln!(console.out(), "{color}{}{end}", printable(line))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_are_not_asked_for_keep_their_ends() {
        let before = "let a=1\r\n# b\r\nlet c=3\r\nlet d = 4\r\n";
        let after = kit_lang::format(before).unwrap();
        let within = |lines| within(lines, before, &after).unwrap();
        assert_eq!(
            within((3, 3)),
            "let a=1\r\n# b\r\nlet c = 3\r\nlet d = 4\r\n"
        );
        assert_eq!(within((2, 2)), before);
        assert_eq!(
            within((1, 4)),
            "let a = 1\r\n# b\r\nlet c = 3\r\nlet d = 4\r\n"
        );
    }
}
