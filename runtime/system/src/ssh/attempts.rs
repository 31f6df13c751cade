//! Logins at several addresses at once.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{SshError, SshLogin};
use crate::process::output_of;

/// Time after which the next login is tried while the earlier ones still connect. A firewall that
/// drops packets costs ssh 10 s.
const NEXT_ATTEMPT_AFTER: Duration = Duration::from_secs(3);

/// Returns the first of `logins` that works.
///
/// # Errors
/// The error of ssh for the first login.
pub async fn working_login(logins: Vec<SshLogin>) -> Result<SshLogin, SshError> {
    let attempts = logins.into_iter().map(|login| async move {
        let mut ssh = login.batch_command(&[]);
        ssh.arg("true");
        output_of(ssh).await.map(|_| login)
    });
    first_success(attempts).await.map_err(|errors| {
        errors
            .into_iter()
            .next()
            .map_or(SshError::NoLogin, SshError::Process)
    })
}

/// Starts one attempt after the other, until one succeeds. Slow ones continue in parallel, as in
/// RFC 8305.
///
/// # Errors
/// The errors of all attempts, in their order.
pub async fn first_success<T: Send + 'static, E: Send + 'static>(
    attempts: impl IntoIterator<Item = impl Future<Output = Result<T, E>> + Send + 'static>,
) -> Result<T, Vec<E>> {
    let mut attempts = Vec::from_iter(attempts).into_iter().enumerate();
    let (mut running, mut errors) = (JoinSet::new(), BTreeMap::new());
    loop {
        if let Some((index, attempt)) = attempts.next() {
            running.spawn(async move { attempt.await.map_err(|error| (index, error)) });
        }
        match timeout(NEXT_ATTEMPT_AFTER, running.join_next()).await {
            Ok(Some(Ok(Ok(result)))) => return Ok(result),
            Ok(Some(Ok(Err((index, error))))) => drop(errors.insert(index, error)),
            Ok(Some(Err(panicked))) => std::panic::resume_unwind(panicked.into_panic()),
            Ok(None) => return Err(errors.into_values().collect()),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silent_login_does_not_delay_the_next_one_until_its_timeout() {
        let attempt = async |seconds, result: Result<&'static str, &'static str>| {
            sleep(Duration::from_secs(seconds)).await;
            result
        };
        let started = Instant::now();
        let attempts = [
            attempt(10, Err("silent")),
            attempt(0, Err("refused")),
            attempt(1, Ok("open")),
        ];
        assert_eq!(
            (first_success(attempts).await, started.elapsed().as_secs()),
            (Ok("open"), 4)
        );
        let attempts = [attempt(10, Err("silent")), attempt(0, Err("refused"))];
        assert_eq!(
            first_success(attempts).await,
            Err(vec!["silent", "refused"])
        );
    }
}
