//! Failures in a row. A single one is no finding.

use std::time::Duration;

use tokio::time::Instant;

/// The time and the error of the first failure. Later errors are often only its consequence.
#[derive(Default)]
pub(super) struct Streak(Option<(Instant, String)>);

impl Streak {
    /// Adds the result of an attempt. Returns the error once attempts have failed for `limit`.
    pub(super) fn add(&mut self, error: Option<String>, limit: Duration) -> Option<String> {
        let (former, error) = (self.0.take(), error?);
        let (since, error) = self.0.insert(former.unwrap_or((Instant::now(), error)));
        (since.elapsed() >= limit).then(|| error.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_success_ends_a_streak() {
        let (mut streak, limit) = (Streak::default(), Duration::from_secs(15));
        for (error, expected) in [
            (Some("a"), None),
            (None, None),
            (Some("b"), None),
            (Some("c"), Some("b")),
            (None, None),
        ] {
            assert_eq!(
                streak.add(error.map(str::to_owned), limit).as_deref(),
                expected
            );
            tokio::time::advance(limit).await;
        }
    }
}
