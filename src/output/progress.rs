//! Progress of long work. A terminal shows one live line for each machine; a log gets a line when
//! something changes.

#[cfg(feature = "full")]
mod board;
#[cfg(feature = "full")]
mod display;

use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use indicatif::MultiProgress;
use parking_lot::Mutex;

#[cfg(feature = "full")]
pub(crate) use self::display::ProgressDisplay;
use crate::output::printable::printable_line;
use crate::output::wrap::fitted;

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
