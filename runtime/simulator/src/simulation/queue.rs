//! Tasks in the order of their times.

/// Queue of tasks. Those with the same time stay in the order in which they were added.
///
/// A run has few tasks at once, and most new ones are due soon, so a sorted list is faster than a
/// tree.
#[derive(Debug, Clone)]
pub(super) struct Queue<T> {
    /// Times in milliseconds and their tasks, the next one last.
    tasks: Vec<(u64, T)>,
}

impl<T> Queue<T> {
    pub(super) const fn new() -> Self {
        Self { tasks: Vec::new() }
    }

    pub(super) fn add(&mut self, at_ms: u64, task: T) {
        let index = self
            .tasks
            .partition_point(|(other_ms, _)| *other_ms > at_ms);
        self.tasks.insert(index, (at_ms, task));
    }

    /// Returns the time of the next task.
    pub(super) fn next_ms(&self) -> Option<u64> {
        self.tasks.last().map(|(at_ms, _)| *at_ms)
    }

    /// Returns the time of the next matching task.
    pub(super) fn next_ms_of(&self, matches: impl Fn(&T) -> bool) -> Option<u64> {
        self.tasks
            .iter()
            .rfind(|(_, task)| matches(task))
            .map(|(at_ms, _)| *at_ms)
    }

    /// Removes and returns the next task.
    pub(super) fn pop(&mut self) -> Option<T> {
        self.tasks.pop().map(|(_, task)| task)
    }

    /// Removes the latest matching task, if any.
    pub(super) fn cancel(&mut self, matches: impl Fn(&T) -> bool) {
        if let Some(index) = self.tasks.iter().position(|(_, task)| matches(task)) {
            self.tasks.remove(index);
        }
    }
}
