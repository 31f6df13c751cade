//! Text of the progress: the step of each machine, what it waits for, and for how long.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use kit_graph::Moves;
use kit_operator::TargetProgress;

/// Lines that fit a terminal of the usual height.
const MAX_LINES: usize = 20;

/// Waits that one line of a log names.
const MAX_LOGGED: usize = 3;

/// Interval at which a log repeats a line in which only the times have changed.
const REPEAT_EVERY: Duration = Duration::from_secs(30);

/// A target with the time at which this process first saw its step.
struct Row {
    target: TargetProgress,
    since: Instant,
}

impl Row {
    /// Returns `draining: waits for shop_app (20s)`. None if it is up to date.
    fn state(&self, now: Instant) -> Option<String> {
        let (what, elapsed) = (self.target.waits_for.as_ref()?, stopwatch(now - self.since));
        Some(
            match self
                .target
                .step
                .or(self.target.is_queued.then_some("queued"))
            {
                Some(step) => format!("{step}: {what} ({elapsed})"),
                None => format!("{what} ({elapsed})"),
            },
        )
    }
}

/// The last state that a command has reported.
pub(super) struct Board {
    rows: Vec<Row>,
    /// Further reason for the wait, or empty.
    message: String,
    message_since: Instant,
    /// The last line of a log, without its times.
    logged: String,
    logged_at: Instant,
}

impl Board {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            rows: Vec::new(),
            message: String::new(),
            message_since: now,
            logged: String::new(),
            logged_at: now,
        }
    }

    /// Replaces the targets. Returns a line for each step that has ended, except for the slots of a
    /// large cluster.
    pub(super) fn set_targets(
        &mut self,
        targets: Vec<TargetProgress>,
        now: Instant,
    ) -> Vec<String> {
        let is_small = self.rows.len() <= MAX_LINES;
        let mut former = BTreeMap::from_iter(
            self.rows
                .drain(..)
                .map(|row| (row.target.address.clone(), row)),
        );
        for target in targets {
            let continues = former.get(&target.address).is_some_and(|row| {
                row.target.step == target.step && row.target.waits_for.is_some()
            });
            let same = continues.then(|| former.remove(&target.address)).flatten();
            let since = same.map_or(now, |row| row.since);
            self.rows.push(Row { target, since });
        }
        former.retain(|address, _| is_small || address.slot().is_none());
        let lines = former.iter().filter_map(|(address, row)| {
            let (step, took) = (row.target.step?, stopwatch(now - row.since));
            Some(format!("{address}: {step} took {took}"))
        });
        lines.collect()
    }

    pub(super) fn set_message(&mut self, message: &str, now: Instant) {
        if without_times(message) != without_times(&self.message) {
            self.message_since = now;
        }
        message.clone_into(&mut self.message);
    }

    /// Returns `2 of 5 machines up to date; waiting for …`.
    fn heading(&self, now: Instant) -> String {
        let machines = self.rows.iter().filter(|row| row.target.is_machine);
        let done = machines
            .clone()
            .filter(|row| row.target.waits_for.is_none());
        let count = format!(
            "{} of {} machines up to date",
            done.count(),
            machines.count()
        );
        let (message, elapsed) = (&self.message, stopwatch(now - self.message_since));
        if self.rows.is_empty() {
            format!("waiting: {message} ({elapsed})")
        } else if message.is_empty() {
            count
        } else {
            format!("{count}; waiting for {message} ({elapsed})")
        }
    }

    /// Returns the heading with the first few waits, if a log needs a new line.
    pub(super) fn next_log_line(&mut self, now: Instant) -> Option<String> {
        let mut line = self.heading(now);
        if self.message.is_empty() {
            let rows = self.rows.iter().sorted_by_key(|row| row.target.is_queued);
            let mut waits = rows
                .filter_map(|row| Some(format!("; {}: {}", row.target.address, row.state(now)?)));
            line.extend(waits.by_ref().take(MAX_LOGGED));
            if let more @ 1.. = waits.count() {
                line += &format!("; and {more} more");
            }
        }
        let content = without_times(&line);
        if content == self.logged && now - self.logged_at < REPEAT_EVERY {
            return None;
        }
        (self.logged, self.logged_at) = (content, now);
        Some(line)
    }

    /// Returns the heading, and a line for each target. Of too many, those at work come first.
    pub(super) fn live_lines(&self, moves: &Moves, now: Instant) -> Vec<String> {
        let mut rows = Vec::from_iter(&self.rows);
        let more = rows.len().saturating_sub(MAX_LINES);
        if more > 0 {
            rows.sort_by_key(|row| (row.target.waits_for.is_none(), row.target.is_queued));
        }
        let lines = rows.iter().take(MAX_LINES).map(|row| {
            let state = moves.in_text(row.state(now).as_deref().unwrap_or("up to date"));
            format!(
                "  {:<16} {state}",
                moves.current(row.target.address.as_str())
            )
        });
        let more = (more > 0).then(|| format!("  and {more} more"));
        itertools::chain!([moves.in_text(&self.heading(now))], lines, more).collect()
    }
}

/// Returns `20s` or `2m 5s`.
fn stopwatch(elapsed: Duration) -> String {
    match elapsed.as_secs() {
        seconds @ ..60 => format!("{seconds}s"),
        seconds => format!("{}m {}s", seconds / 60, seconds % 60),
    }
}

/// Returns the words of `text`, except those such as `20s`.
fn without_times(text: &str) -> String {
    let is_time = |word: &str| {
        word.strip_suffix(['s', 'm', 'h'])
            .is_some_and(|it| it.parse::<u64>().is_ok())
    };
    text.split([' ', ',', ';', '(', ')'])
        .filter(|word| !is_time(word))
        .join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn targets(step: Option<&'static str>, waits_for: Option<&str>) -> Vec<TargetProgress> {
        let network = TargetProgress {
            address: "net".into(),
            is_machine: false,
            step: None,
            waits_for: None,
            is_queued: false,
        };
        let member = TargetProgress {
            address: "db.a".into(),
            is_machine: true,
            step,
            waits_for: waits_for.map(str::to_owned),
            is_queued: false,
        };
        vec![member, network]
    }

    #[test]
    fn line_has_the_step_and_its_time_and_a_finished_step_stays() {
        let start = Instant::now();
        let (mut board, later) = (Board::new(start), start + Duration::from_secs(20));
        board.set_targets(targets(Some("draining"), Some("its port closes")), start);
        assert!(
            board
                .set_targets(targets(Some("draining"), Some("waits for app")), later)
                .is_empty()
        );
        assert_eq!(
            board.live_lines(&Moves::default(), later)[..2],
            [
                "0 of 1 machines up to date",
                "  db.a             draining: waits for app (20s)"
            ]
        );
        assert_eq!(
            board.set_targets(targets(None, None), later),
            ["db.a: draining took 20s"]
        );
    }

    #[test]
    fn log_repeats_a_countdown_only_twice_a_minute() {
        let start = Instant::now();
        let mut board = Board::new(start);
        let logged = (0..60).filter(|second| {
            let (now, service) = (start + Duration::from_secs(*second), second / 50);
            let wait = format!("waits for app{service}, {}s at most", 100 - second);
            board.set_targets(targets(Some("draining"), Some(&wait)), now);
            board.next_log_line(now).is_some()
        });
        assert_eq!(Vec::from_iter(logged), [0, 30, 50]);
    }
}
