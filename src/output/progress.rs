//! Progress of long work. A terminal shows one live line for each machine; a log gets a line when
//! something changes.

mod board;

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

use self::board::Board;
use crate::output::printable::printable_line;
use crate::output::wrap::fitted;
use crate::{Failure, interrupt};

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
    let _ = writeln!(AboveProgress(io::stderr()), "{}", for_display(text));
}

fn for_display(line: &str) -> String {
    fitted(&printable_line(line), io::stderr())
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
    /// Time of the last [`Self::activity`] in a log.
    logged_at: Mutex<Instant>,
    board: Mutex<Board>,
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

            logged_at: Mutex::new(Instant::now()),
            board: Mutex::new(Board::new(Instant::now())),
            moves: moves.clone(),
        }
    }

    /// Shows what a machine does. Unlike [`Progress::waits_for`], a log gets at most one line in
    /// [`LOG_EVERY`].
    pub(crate) fn activity(&self, text: &str) {
        let mut logged_at = self.logged_at.lock();
        match &self.bar {
            Some(bar) => bar.set_message(for_display(&self.moves.in_text(text))),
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
        Ok(interrupt::or_fail_with_children(work(&Self::new(moves))).await??)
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
        let finished = self.board.lock().set_targets(targets, Instant::now());
        finished.iter().for_each(|line| self.step(line));
        self.waits_for(message);
    }

    fn waits_for(&self, message: &str) {
        let (mut board, now) = (self.board.lock(), Instant::now());
        board.set_message(message, now);
        let Some(bar) = &self.bar else {
            if let Some(line) = board.next_log_line(now) {
                self.step(&line);
            }
            return;
        };
        let lines = board.live_lines(&self.moves, now);
        bar.set_message(lines.iter().map(|line| for_display(line)).join("\n"));
    }
}
