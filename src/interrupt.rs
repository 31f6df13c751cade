//! SIGINT (Ctrl-C) and SIGTERM. Both are safe at any time.

use tokio::signal::unix::{SignalKind, signal};

use crate::Failure;

/// Waits for SIGINT or SIGTERM.
pub(crate) async fn received() {
    let (Ok(mut interrupt), Ok(mut terminate)) = (
        signal(SignalKind::interrupt()),
        signal(SignalKind::terminate()),
    ) else {
        // Without a handler the signal ends the process immediately, which is safe too.
        return std::future::pending().await;
    };
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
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
