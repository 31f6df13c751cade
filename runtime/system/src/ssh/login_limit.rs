//! Limit of simultaneous logins, and the repetition of dropped ones.
//!
//! By default, sshd drops connections at random while ten others have not logged in yet
//! (`MaxStartups` in sshd_config(5)). All logins behind a jump host share that limit.

use std::fmt::Display;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::sleep;

/// Maximum number of simultaneous logins of this process.
const MAX_LOGINS: usize = 8;

/// Pauses before the repetitions of a dropped login.
pub(super) const RETRY_PAUSES: [Duration; 4] = [
    Duration::from_millis(250),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_secs(2),
];

/// Beginnings of OpenSSH's errors for a connection that ended before the login.
const DROPPED: [&str; 3] = [
    "kex_exchange_identification: ",
    "Connection closed by ",
    "Connection reset by ",
];

static LOGINS: Semaphore = Semaphore::const_new(MAX_LOGINS);

/// True if `error`, a line of ssh, says that the server dropped the connection. No command has run.
pub(super) fn is_dropped(error: &impl Display) -> bool {
    let line = error.to_string();
    DROPPED.iter().any(|start| line.starts_with(start))
}

/// Runs `login` once fewer than eight others run, and again if the server drops it.
///
/// # Errors
/// The error of the last attempt.
pub async fn limited_login<T, E: Display, Login>(login: impl Fn() -> Login) -> Result<T, E>
where
    Login: Future<Output = Result<T, E>>,
{
    // The semaphore is never closed. The pauses count too, so that an overloaded server recovers.
    let _permit = LOGINS.acquire().await;
    for pause in RETRY_PAUSES {
        match login().await {
            Err(error) if is_dropped(&error) => {}
            result => return result,
        }
        sleep(pause).await;
    }
    login().await
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

    use tokio::task::JoinSet;

    use super::*;
    use crate::process::last_error_line;

    const CLOSED: &str = "kex_exchange_identification: Connection closed by remote host\r\n\
                          Connection closed by UNKNOWN port 65535\r\n";

    /// Returns the error and the number of attempts of a login that always prints `stderr_text`.
    async fn failing_login(stderr_text: &str) -> (String, usize) {
        let attempts = AtomicUsize::new(0);
        let login = || async {
            attempts.fetch_add(1, SeqCst);
            Err::<(), _>(last_error_line(stderr_text))
        };
        (
            limited_login(login).await.unwrap_err(),
            attempts.load(SeqCst),
        )
    }

    /// One test, because the limit is that of the process.
    #[tokio::test(start_paused = true)]
    async fn logins_are_limited_and_only_dropped_ones_are_repeated() {
        let running = Arc::new(AtomicUsize::new(0));
        let mut logins = JoinSet::new();
        for _ in 0..24 {
            let running = Arc::clone(&running);
            logins.spawn(limited_login(move || {
                let running = Arc::clone(&running);
                async move {
                    let count = running.fetch_add(1, SeqCst) + 1;
                    sleep(Duration::from_secs(1)).await;
                    running.fetch_sub(1, SeqCst);
                    Ok::<_, &str>(count)
                }
            }));
        }
        assert_eq!(logins.join_all().await.into_iter().max(), Some(Ok(8)));

        let dropped = format!("Connection reset by 10.0.0.1 port 22\r\n{CLOSED}");
        assert_eq!(failing_login(&dropped).await.1, 5);
        for reason in [
            "channel 0: open failed: connect failed: No route to host",
            "bob@jump: Permission denied (publickey).",
            "ssh: connect to host jump port 22: Connection refused",
        ] {
            let result = failing_login(&format!("{reason}\r\n{CLOSED}")).await;
            assert_eq!(result, (reason.to_owned(), 1));
        }
    }
}
