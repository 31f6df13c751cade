//! Notices about slow answers, so that a person who waits can tell slow from dead.

use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::timeout;

/// Time after which an answer is slow.
const SLOW_AFTER: Duration = Duration::from_secs(5);

static RECEIVER: Mutex<fn(&str)> = Mutex::new(|_| {});

/// Sets the function that shows the notices of this process. Without one, they are dropped.
pub fn show_with(receiver: fn(&str)) {
    *RECEIVER.lock() = receiver;
}

/// Waits for the `answer` of `who`, which ends by itself after `time_limit`. Says so if it is slow.
pub async fn noticed<T>(who: &str, time_limit: Duration, answer: impl Future<Output = T>) -> T {
    let mut answer = pin!(answer);
    if let Ok(answer) = timeout(SLOW_AFTER, &mut answer).await {
        return answer;
    }
    let (show, slow, limit) = (*RECEIVER.lock(), SLOW_AFTER.as_secs(), time_limit.as_secs());
    show(&format!(
        "{who} has not answered for {slow} s; waiting up to {limit} s"
    ));
    answer.await
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_answer_gets_a_notice() {
        static SHOWN: Mutex<Vec<String>> = Mutex::new(Vec::new());
        show_with(|notice| SHOWN.lock().push(notice.to_owned()));
        let limit = Duration::from_secs(25);
        noticed("m1", limit, sleep(Duration::from_secs(4))).await;
        noticed("m2", limit, sleep(Duration::from_secs(20))).await;
        assert_eq!(
            *SHOWN.lock(),
            ["m2 has not answered for 5 s; waiting up to 25 s"]
        );
    }
}
