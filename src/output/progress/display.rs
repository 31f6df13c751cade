//! Progress of an operation on a cluster.

use std::io::{self, IsTerminal as _};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar};
use itertools::Itertools as _;
use kit_graph::Moves;
use kit_operator::{Progress, TargetProgress};
use kit_system::OperatorError;
use parking_lot::Mutex;

use super::board::Board;
use super::{DISPLAYS, LIVE, for_display, write_line};
use crate::{Failure, interrupt};

/// Interval at which a log shows a long copy.
const LOG_EVERY: Duration = Duration::from_secs(5);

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
