//! Output streams of a command: results on standard output, diagnostics on standard error.

use std::io::{self, BufWriter, IsTerminal, Stderr, Stdout, Write};
use std::path::Path;

use clap::ValueEnum;
use itertools::Itertools as _;
use kit_graph::Moves;
use serde_json::{Value, json};

use crate::output::color::{BOLD_RED, CYAN, paint};
use crate::output::printable::{printable, printable_line};
use crate::output::progress::AboveProgress;
use crate::output::suggestions::Suggestions;
use crate::{Exit, Failure, codes, files};

/// Buffer size of standard output. A graph can have several megabytes.
const BUFFER_BYTES: usize = 64 * 1024;

/// Use of colours in the output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Color {
    /// On a terminal, unless NO_COLOR is set
    #[default]
    Auto,
    /// Always
    Always,
    /// Never
    Never,
}

/// Standard output and standard error, with their colour settings.
pub(crate) struct Console {
    out: BufWriter<AboveProgress<Stdout>>,
    err: AboveProgress<Stderr>,
    color: Color,
    color_out: bool,
    color_err: bool,
    /// Current addresses of the command's cluster, for its error.
    pub(crate) moves: Moves,
    /// Words that select the command's cluster in the commands that it suggests.
    pub(crate) suggestions: Suggestions,
    /// The errors that were printed, in the form of `kitc check --format json`.
    pub(super) errors: Vec<Value>,
}

impl Console {
    /// Opens the streams and determines which of them are coloured.
    pub(crate) fn new(color: Color) -> Self {
        let allowed = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        let dumb = || std::env::var_os("TERM").is_some_and(|term| term == "dumb");
        let colored = |terminal: bool| match color {
            Color::Always => true,
            Color::Never => false,
            Color::Auto => terminal && allowed && !dumb(),
        };
        let (out, err) = (io::stdout(), io::stderr());
        let (color_out, color_err) = (colored(out.is_terminal()), colored(err.is_terminal()));
        Self {
            out: BufWriter::with_capacity(BUFFER_BYTES, AboveProgress(out)),
            err: AboveProgress(err),
            color,
            color_out,
            color_err,
            moves: Moves::default(),
            suggestions: Suggestions::default(),
            errors: Vec::new(),
        }
    }

    /// Opens the streams again, for work that runs at the same time.
    pub(crate) fn reopened(&self) -> Self {
        Self::new(self.color)
    }

    /// Prints a line on standard error. An error of that stream has nowhere to be reported.
    pub(crate) fn warn(&mut self, text: &str) {
        let text = self.suggestions.in_text(text);
        let _ = writeln!(self.err(), "warning: {}", printable_line(&text));
    }

    /// Prints a line on standard output, and completes the commands in it.
    pub(crate) fn print(&mut self, text: &str) -> Result<(), Failure> {
        let text = self.suggestions.in_text(text);
        Ok(writeln!(self.out, "{}", printable(&text))?)
    }

    /// Prints the help, the version, or an error of the command line.
    pub(crate) fn print_usage(&mut self, error: &clap::Error) -> Result<Exit, Failure> {
        // A closed pipe is not an error.
        let _ = error.print();
        if !error.use_stderr() {
            return Ok(Exit::Success);
        }
        let text = error.to_string();
        let message = text.split("\n\n").next().unwrap_or_default();
        self.record_error(
            codes::WRONG_USAGE.as_str(),
            message.trim_start_matches("error: "),
            None,
        );
        Err(Failure::Usage)
    }

    fn record_error(&mut self, code: &str, message: &str, help: Option<&str>) {
        self.errors.push(json!({
            "code": code, "severity": "error", "message": message, "help": help,
        }));
    }

    /// Prints the errors so far on standard output, as an array in one line.
    pub(crate) fn print_errors_as_json(&mut self) {
        if !self.errors.is_empty() {
            // The text on standard error has them too.
            let _ = writeln!(self.out, "{}", json!(self.errors));
        }
    }

    /// Returns standard output.
    pub(crate) fn out(&mut self) -> &mut impl Write {
        &mut self.out
    }

    /// Returns standard error. Flushes standard output first, so that the order of the output is
    /// kept.
    pub(crate) fn err(&mut self) -> &mut impl Write {
        let _ = self.out.flush();
        &mut self.err
    }

    /// Returns true if standard output is coloured.
    pub(crate) fn color_out(&self) -> bool {
        self.color_out
    }

    /// Returns true if standard error is coloured.
    pub(crate) fn color_err(&self) -> bool {
        self.color_err
    }

    /// Returns true if standard output and standard error are terminals.
    pub(crate) fn is_interactive(&self) -> bool {
        io::stdout().is_terminal() && io::stderr().is_terminal()
    }

    /// Flushes standard output.
    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        Ok(self.out.flush()?)
    }

    /// Writes the result of a command to the file of `--output`, or else to standard output.
    pub(crate) fn write_output(
        &mut self,
        file: Option<&Path>,
        bytes: &[u8],
    ) -> Result<(), Failure> {
        match file {
            Some(path) => files::write_atomically(path, bytes),
            None => Ok(self.out().write_all(bytes)?),
        }
    }

    /// Prints a failure on standard error.
    pub(crate) fn fail(&mut self, failure: &Failure) {
        let Failure::Coded(failure, _) = failure else {
            return;
        };
        let help = failure
            .help
            .as_deref()
            .map(|help| self.suggestions.in_text(help));
        let message = [&failure.message]
            .into_iter()
            .chain(&failure.causes)
            .join("\n");
        self.record_error(failure.code, &self.moves.in_text(&message), help.as_deref());
        let mut text = format!(
            "{}: {}\n",
            paint(
                self.color_err,
                BOLD_RED,
                &format!("error[{}]", failure.code)
            ),
            printable_line(&self.moves.in_text(&failure.message))
        );
        for cause in &failure.causes {
            text.push_str(&format!(
                "  {}\n",
                printable_line(&self.moves.in_text(cause))
            ));
        }
        if let Some(help) = &help {
            let label = paint(self.color_err, CYAN, "help:");
            text.push_str(&format!("  {label} {}\n", printable(help)));
        }
        // An error on standard error has nowhere to be reported.
        let _ = self.err().write_all(text.as_bytes());
    }
}
