//! SIGINT (Ctrl-C) and SIGTERM. Both are safe at any time.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::Failure;

/// Time in which a signal reaches its listener on a busy computer.
const SIGNAL_DELAY: Duration = Duration::from_millis(200);

/// True after a signal. Tokio never removes its handler, and drops a signal without a listener, so
/// one task listens until the process ends.
static RECEIVED: LazyLock<watch::Receiver<bool>> = LazyLock::new(|| {
    let (sender, receiver) = watch::channel(false);
    // Without a handler the signal ends the process immediately, which is safe too.
    let listeners = [SignalKind::interrupt(), SignalKind::terminate()].map(signal);
    for mut listener in listeners.into_iter().flatten() {
        let sender = sender.clone();
        tokio::spawn(async move {
            listener.recv().await;
            sender.send_replace(true);
        });
    }
    receiver
});

/// Waits for SIGINT or SIGTERM. Returns at once if one has arrived since the first call.
pub(crate) async fn received() {
    if RECEIVED.clone().wait_for(|it| *it).await.is_err() {
        std::future::pending().await
    }
}

/// Runs `work` until it ends, or fails at SIGINT or SIGTERM.
pub(crate) async fn or_fail<T>(work: impl Future<Output = T>) -> Result<T, Failure> {
    tokio::select! {
        // The handler must exist before `work` prints anything: until then, a signal ends the
        // process without a message.
        biased;
        () = received() => Err(failure()),
        result = work => Ok(result),
    }
}

/// Like [`or_fail`], for work with child processes. Ctrl-C ends `ssh` too, and its error may arrive
/// before the signal.
pub(crate) async fn or_fail_with_children<T, E>(
    work: impl Future<Output = Result<T, E>>,
) -> Result<Result<T, E>, Failure> {
    unless_caused_by(received(), or_fail(work).await?).await
}

/// Replaces an error that `signal` follows at once.
async fn unless_caused_by<T, E>(
    signal: impl Future<Output = ()>,
    result: Result<T, E>,
) -> Result<Result<T, E>, Failure> {
    match result {
        Err(_) if timeout(SIGNAL_DELAY, signal).await.is_ok() => Err(failure()),
        result => Ok(result),
    }
}

/// Returns the error of an interrupted command.
pub(crate) fn failure() -> Failure {
    Failure::new(
        kit_system::codes::NOT_CONVERGED,
        "interrupted; operations that have started are recorded",
    )
    .with_help("run the same command again to continue")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustix::process::{Signal, getpid, kill_process};
    use tokio::time::{sleep, timeout};

    #[tokio::test]
    async fn signal_between_two_waits_is_not_lost() {
        assert!(timeout(Duration::ZERO, super::received()).await.is_err());
        kill_process(getpid(), Signal::TERM).expect("a signal");
        sleep(Duration::from_millis(100)).await;
        let second_wait = timeout(Duration::from_secs(60), super::received());
        assert!(second_wait.await.is_ok());
    }

    #[tokio::test]
    async fn error_just_before_a_signal_is_an_interruption() {
        let failed = Err::<(), _>("ssh ended");
        let signal = sleep(Duration::from_millis(10));
        assert!(super::unless_caused_by(signal, failed).await.is_err());
        let alone = super::unless_caused_by(std::future::pending(), failed);
        assert_eq!(alone.await.unwrap(), failed);
    }
}
