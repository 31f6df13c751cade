//! Boot of the machines that an operator creates before the Swarm exists. They get `kitc` from the
//! first manager while that still boots, and their join tickets once it runs its controller.

use std::net::SocketAddr;
use std::time::Duration;

use kit_join::{JoinRequestError, PORT};
use kit_model::{JoinCredentials, Kitc};
use kit_system::machine::TICKET;
use kit_system::{atomic_file, own_address};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::{JOIN_TIMEOUT, Machine, POLL_INTERVAL, REPORT_TIMEOUT, USER_DATA, document_of};
use crate::error::{BootError, ErrorKind, ResultExt as _};

/// Longest pause between two requests for the ticket. The pause is a twentieth of the time so far.
const MAX_PAUSE: Duration = Duration::from_secs(5);

impl Machine<'_> {
    /// Serves `kitc` on a first manager with user data, until the returned task ends.
    pub(super) fn serve_program(&self) -> JoinSet<()> {
        let mut task = JoinSet::new();
        if self.document.creation_key().is_some()
            && self.paths.file(USER_DATA).exists()
            && !self
                .paths
                .state
                .join(super::new_cluster::DOCKER_STATE)
                .exists()
            && let Some(&own) = self.document.manager_ips.first()
        {
            task.spawn(async move {
                // The private network may come up later.
                loop {
                    match TcpListener::bind((own, PORT)).await {
                        Ok(listener) => kit_join::serve_own_program(listener).await,
                        Err(_) => sleep(POLL_INTERVAL).await,
                    }
                }
            });
        }
        task
    }

    /// Waits until a machine with a voucher has its join ticket.
    pub(super) async fn await_ticket(&mut self) -> Result<(), BootError> {
        let begun = Instant::now();
        let mut last_message = String::new();
        loop {
            let message = match self.fetch_ticket().await {
                Ok(credentials) => {
                    self.document.join = credentials;
                    return Ok(());
                }
                Err(error) if begun.elapsed() > JOIN_TIMEOUT => return Err(error),
                Err(error) => error.message,
            };
            if message != last_message {
                self.steps.is("boot-swarm", message.clone());
                last_message = message;
            }
            sleep((begun.elapsed() / 20).clamp(POLL_INTERVAL, MAX_PAUSE)).await;
        }
    }

    /// Returns the machine's join ticket. Tries once to exchange a voucher for it.
    pub(super) async fn fetch_ticket(&self) -> Result<Option<Box<JoinCredentials>>, BootError> {
        let document = &self.document;
        let (Some(voucher), Some(&first)) = (document.voucher(), document.manager_ips.first())
        else {
            return Ok(document.join.clone());
        };
        if let Some(stored) = document_of(self.paths)?.join {
            return Ok(Some(stored));
        }
        let from = own_address::of_manager(document)
            .ok()
            .filter(|_| document.manager);
        let exchange =
            kit_join::exchange_voucher(SocketAddr::new(first, PORT), from, document, voucher);
        let credentials = timeout(REPORT_TIMEOUT, exchange)
            .await
            .unwrap_or_else(|why| Err(JoinRequestError::Unreachable(why.to_string())))
            .map_err(|why| no_ticket(&why))?;
        let path = self.paths.file(TICKET);
        let bytes = serde_json::to_vec(&credentials).at_path(&path)?;
        atomic_file::replace_private(&path, &bytes).at_path(&path)?;
        Ok(Some(Box::new(credentials)))
    }
}

fn no_ticket(why: &JoinRequestError) -> BootError {
    let message = match why {
        // Until then, its port speaks only HTTP.
        JoinRequestError::Broken(_) => {
            "waiting for the first manager to start its join service".to_owned()
        }
        _ => format!("the first manager has not sent a join ticket yet: {why}"),
    };
    BootError::new(ErrorKind::NotInSwarm, message).with_help(format!(
        "`{}` shows the state of the first manager",
        Kitc::Apply
    ))
}
