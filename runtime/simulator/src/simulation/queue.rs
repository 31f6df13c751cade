//! Tasks in the order of their times.

use kit_model::Timestamp;

/// Queue of tasks. Those with the same time stay in the order in which they were added.
///
/// A run has few tasks at once, and most new ones are due soon, so a sorted list is faster than a
/// tree.
#[derive(Debug, Clone)]
pub(super) struct Queue<T> {
    /// Times and their tasks, the next one last.
    tasks: Vec<(Timestamp, T)>,
}

impl<T> Queue<T> {
    pub(super) const fn new() -> Self {
        Self { tasks: Vec::new() }
    }

    pub(super) fn add(&mut self, at: Timestamp, task: T) {
        let index = self.tasks.partition_point(|(other, _)| *other > at);
        self.tasks.insert(index, (at, task));
    }

    /// Returns the time of the next task.
    pub(super) fn next(&self) -> Option<Timestamp> {
        self.tasks.last().map(|(at, _)| *at)
    }

    /// Returns the time of the next matching task.
    pub(super) fn next_ms_of(&self, matches: impl Fn(&T) -> bool) -> Option<Timestamp> {
        self.tasks
            .iter()
            .rfind(|(_, task)| matches(task))
            .map(|(at, _)| *at)
    }

    /// Removes and returns the next task.
    pub(super) fn pop(&mut self) -> Option<T> {
        self.tasks.pop().map(|(_, task)| task)
    }

    /// Removes all matching tasks.
    pub(super) fn cancel(&mut self, matches: impl Fn(&T) -> bool) {
        self.tasks.retain(|(_, task)| !matches(task));
    }
}
