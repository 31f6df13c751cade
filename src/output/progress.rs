//! Progress of long work. A terminal shows one live line for each machine; a log gets a line when
//! something changes.

use std::io::{self, IsTerminal as _, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar};
use itertools::Itertools as _;
use kit_graph::Moves;
use kit_operator::{Progress, TargetProgress};
use kit_system::OperatorError;
use parking_lot::Mutex;

use crate::output::printable::printable_line;
use crate::{Failure, interrupt};

/// Lines that fit a terminal of the usual height.
const MAX_LINES: usize = 20;

/// Waits that one line of a log names.
const MAX_LOGGED: usize = 3;

/// Interval at which a log shows a long copy.
const LOG_EVERY: Duration = Duration::from_secs(5);

/// The live lines at the end of a terminal.
static LIVE: OnceLock<MultiProgress> = OnceLock::new();

/// Number of displays in [`LIVE`].
static DISPLAYS: AtomicUsize = AtomicUsize::new(0);

/// Returns true while a terminal shows live lines.
pub(crate) fn is_live() -> bool {
    DISPLAYS.load(Ordering::Relaxed) > 0
}

/// A stream whose text appears above the live lines.
pub(crate) struct AboveProgress<W>(pub(crate) W);

impl<W: Write> Write for AboveProgress<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match LIVE.get() {
            Some(live) => live.suspend(|| self.0.write(bytes)),
            None => self.0.write(bytes),
        }
    }

    fn write_fmt(&mut self, text: std::fmt::Arguments<'_>) -> io::Result<()> {
        // The live lines would overwrite a part of a line.
        self.write_all(text.to_string().as_bytes())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Prints a line on standard error. An error of that stream has nowhere to be reported.
pub(crate) fn write_line(text: &str) {
    let _ = writeln!(AboveProgress(io::stderr()), "{}", printable_line(text));
}

/// Says that an answer is slow, at most once a minute.
pub(crate) fn note_slow_answer(text: &str) {
    static SAID_AT: Mutex<Option<Instant>> = Mutex::new(None);
    let mut said_at = SAID_AT.lock();
    if said_at.is_none_or(|at| at.elapsed() >= Duration::from_mins(1)) {
        *said_at = Some(Instant::now());
        write_line(&format!("note: {text}"));
    }
}

/// Progress on standard error. The live lines go when it is dropped.
pub(crate) struct ProgressDisplay {
    bar: Option<ProgressBar>,
    /// The last line of a log.
    logged: Mutex<String>,
    logged_at: Mutex<Instant>,
    /// The targets as last reported.
    targets: Mutex<Vec<TargetProgress>>,
    moves: Moves,
}

impl ProgressDisplay {
    /// Starts the display. Messages get the current addresses of `moves`.
    pub(crate) fn new(moves: &Moves) -> Self {
        let bar = io::stderr().is_terminal().then(|| {
            DISPLAYS.fetch_add(1, Ordering::Relaxed);
            let bar = LIVE
                .get_or_init(MultiProgress::new)
                .add(ProgressBar::new_spinner());
            bar.enable_steady_tick(Duration::from_millis(200));
            bar
        });
        Self {
            bar,
            logged: Mutex::default(),
            logged_at: Mutex::new(Instant::now()),
            targets: Mutex::default(),
            moves: moves.clone(),
        }
    }

    /// Shows what a machine does. Unlike [`Progress::waits_for`], a log gets at most one line in
    /// [`LOG_EVERY`].
    pub(crate) fn activity(&self, text: &str) {
        let mut logged_at = self.logged_at.lock();
        match &self.bar {
            Some(bar) => bar.set_message(printable_line(&self.moves.in_text(text)).into_owned()),
            None if logged_at.elapsed() >= LOG_EVERY => {
                *logged_at = Instant::now();
                self.step(text);
            }
            None => {}
        }
    }

    /// Shows the progress of `work`, until it ends or a signal arrives.
    pub(crate) async fn of<T>(
        moves: &Moves,
        work: impl AsyncFnOnce(&Self) -> Result<T, OperatorError>,
    ) -> Result<T, Failure> {
        Ok(interrupt::or_fail(work(&Self::new(moves))).await??)
    }
}

impl Drop for ProgressDisplay {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
            DISPLAYS.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Progress for ProgressDisplay {
    fn step(&self, message: &str) {
        write_line(&self.moves.in_text(message));
    }

    fn request(&self, message: &str) {
        if self.bar.is_none() {
            self.step(message);
        }
    }

    fn targets(&self, targets: Vec<TargetProgress>, message: &str) {
        *self.targets.lock() = targets;
        self.waits_for(message);
    }

    fn waits_for(&self, message: &str) {
        let targets = self.targets.lock();
        let Some(bar) = &self.bar else {
            let text = log_line(&targets, message);
            if std::mem::replace(&mut *self.logged.lock(), text.clone()) != text {
                self.step(&text);
            }
            return;
        };
        let lines = live_lines(&targets, message, &self.moves);
        bar.set_message(lines.iter().map(|line| printable_line(line)).join("\n"));
    }
}

/// Returns `2 of 5 up to date; waiting for …`.
fn heading(targets: &[TargetProgress], message: &str) -> String {
    let done = targets.iter().filter(|target| target.waits_for.is_none());
    match (targets.len(), message) {
        (0, _) => format!("waiting: {message}"),
        (total, "") => format!("{} of {total} up to date", done.count()),
        (total, _) => format!(
            "{} of {total} up to date; waiting for {message}",
            done.count()
        ),
    }
}

/// Returns the heading with the first few waits.
fn log_line(targets: &[TargetProgress], message: &str) -> String {
    let mut waits = targets
        .iter()
        .sorted_by_key(|target| target.is_queued)
        .filter_map(|target| {
            Some(format!(
                "{}: {}",
                target.address,
                target.waits_for.as_ref()?
            ))
        });
    let mut text = waits.by_ref().take(MAX_LOGGED).join("; ");
    if let more @ 1.. = waits.count() {
        text += &format!("; and {more} more");
    }
    heading(targets, if message.is_empty() { &text } else { message })
}

/// Returns the heading, and a line for each target. Of too many, those at work come first.
fn live_lines(targets: &[TargetProgress], message: &str, moves: &Moves) -> Vec<String> {
    let mut ordered = Vec::from_iter(targets);
    if ordered.len() > MAX_LINES {
        ordered.sort_by_key(|target| (target.waits_for.is_none(), target.is_queued));
    }
    let rows = ordered.iter().take(MAX_LINES).map(|target| {
        let state = target.waits_for.as_deref().unwrap_or("up to date");
        format!(
            "  {:<16} {}",
            moves.current(target.address.as_str()),
            moves.in_text(state)
        )
    });
    let more = targets
        .len()
        .checked_sub(MAX_LINES)
        .filter(|more| *more > 0);
    let heading = moves.in_text(&heading(targets, message));
    let more = more.map(|more| format!("  and {more} more"));
    itertools::chain!([heading], rows, more).collect()
}
