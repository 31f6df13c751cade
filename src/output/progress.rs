//! Progress of long work: one changing line on a terminal, separate lines in a log.

use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use kit_graph::Moves;
use kit_operator::Progress;
use parking_lot::Mutex;

use crate::output::printable::printable_line;

/// The line that a terminal shows now.
static SHOWN: Mutex<Option<ProgressBar>> = Mutex::new(None);

/// Writes to standard error while the progress line is hidden.
pub(crate) fn suspended<T>(write: impl FnOnce() -> T) -> T {
    let current_line = SHOWN.lock().clone();
    match current_line {
        Some(bar) => bar.suspend(write),
        None => write(),
    }
}

/// Says that an answer is slow, at most once a minute.
pub(crate) fn note_slow_answer(text: &str) {
    static SAID_AT: Mutex<Option<Instant>> = Mutex::new(None);
    let mut said_at = SAID_AT.lock();
    if said_at.is_none_or(|at| at.elapsed() >= Duration::from_mins(1)) {
        *said_at = Some(Instant::now());
        // A closed standard error is no reason to stop.
        let _ = suspended(|| writeln!(std::io::stderr(), "note: {}", printable_line(text)));
    }
}

/// Progress on standard error.
pub(crate) struct ProgressLine {
    bar: Option<ProgressBar>,
    last: Mutex<String>,
    /// Done and total, from the last count.
    counted: Mutex<Option<(usize, usize)>>,
    moves: Moves,
}

impl ProgressLine {
    /// Shows a spinner if standard error is a terminal. Messages get the current addresses of
    /// `moves`.
    pub(crate) fn new(moves: &Moves) -> Self {
        let bar = std::io::stderr().is_terminal().then(|| {
            let bar = ProgressBar::new_spinner();
            if let Ok(style) = ProgressStyle::with_template("{spinner} {msg}") {
                bar.set_style(style);
            }
            bar.enable_steady_tick(Duration::from_millis(200));
            bar
        });
        SHOWN.lock().clone_from(&bar);
        Self {
            bar,
            last: Mutex::new(String::new()),
            counted: Mutex::new(None),
            moves: moves.clone(),
        }
    }

    /// Removes the spinner.
    pub(crate) fn finish(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

/// Prints a line on standard error.
fn write_line(text: &str) {
    // Ignore write errors on standard error.
    let _ = suspended(|| writeln!(std::io::stderr(), "{text}"));
}

impl Progress for ProgressLine {
    fn step(&self, message: &str) {
        write_line(&printable_line(&self.moves.in_text(message)));
    }

    fn waiting(&self, done: usize, total: usize, message: &str) {
        *self.counted.lock() = Some((done, total));
        self.waits_for(message);
    }

    fn waits_for(&self, message: &str) {
        let message = &self.moves.in_text(message);
        let counted = *self.counted.lock();
        let text = match counted {
            Some((done, total)) if message == "done" => format!("{done} of {total} up to date"),
            Some((done, total)) => format!(
                "{done} of {total} up to date; waiting for {}",
                printable_line(message)
            ),
            None => format!("waiting: {}", printable_line(message)),
        };
        match &self.bar {
            Some(bar) => bar.set_message(text),
            None => {
                let mut last = self.last.lock();
                if *last != text {
                    write_line(&text);
                    *last = text;
                }
            }
        }
    }
}
