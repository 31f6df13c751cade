//! SIGINT (Ctrl-C) and SIGTERM. Both are safe at any time.

use std::sync::LazyLock;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use crate::Failure;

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
        result = work => Ok(result),
        () = received() => Err(failure()),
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
}
