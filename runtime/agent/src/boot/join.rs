//! Join requests of a new machine: it sends its join ticket to one manager after another until one
//! accepts it.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use kit_join::{Answer, JoinRequestError, PORT, Request, ask};
use kit_model::{
    BootDocument, BootInstant, BootReport, EnsembleOrders, EnsembleReport, Generation,
    NewNodeReason, Nonce, SwarmPin,
};
use kit_system::atomic_file;
use kit_system::clock::{Clock as _, SystemClock};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::own_address;
use crate::error::{BootError, ErrorKind, ResultExt as _};

/// File with the machine's nonce, in the directory of the boot document.
const NONCE: &str = "nonce.json";

/// Maximum size of this file, in bytes.
const MAX_NONCE_BYTES: usize = 1024;

/// Pause after all managers were asked: the first one, and the maximum. Doubled each time. An
/// election takes half a minute at most.
const RETRY_INTERVAL: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(8));

/// Codes of the refusals that end within a second or two in a new cluster.
const QUEUED: [&str; 2] = ["(not-formed)", "(not-its-turn)"];

/// Number of such refusals after which the pause grows. Each costs the leader a listing.
const QUICK_RETRIES: u32 = 20;

/// Codes of the refusals that a manager gets if the leader expects it back as its former node.
const NEEDS_FORMER_STATE: [&str; 3] = ["not-intended", "listed", "formed"];

/// Join requests of this machine.
pub(crate) struct JoinAttempts {
    request: Request,
    pin: SwarmPin,
    managers: Vec<SocketAddr>,
    /// Its own IP address, if it is a manager.
    from: Option<IpAddr>,
    due: Instant,
    pause: Duration,
    quick_retries: u32,
    /// The last answer or error.
    last_reply: String,
}

/// Reason why no leader has accepted a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoAnswer {
    #[error("{0}")]
    NotYet(String),
    /// It was refused permanently.
    #[error("{0}")]
    Never(String),
}

/// The stored nonce. It belongs to one generation of the machine.
#[derive(Serialize, Deserialize)]
struct StoredNonce {
    generation: Generation,
    nonce: Nonce,
}

impl JoinAttempts {
    /// Returns the join requests of the machine with the boot document `document` at `path`. None
    /// if it has no join ticket.
    pub(crate) fn of(document: &BootDocument, path: &Path) -> Result<Option<Self>, BootError> {
        let Some(entry) = document.join.as_deref().cloned() else {
            return Ok(None);
        };
        let place = path.with_file_name(NONCE);
        let nonce = nonce_at(&place, document.generation).at_path(&place)?;
        let (uid, address) = (document.uid.clone(), document.address.clone());
        let from = if document.manager {
            Some(own_address::of_manager(document)?)
        } else {
            None
        };
        Ok(Some(Self {
            request: Request::new(uid, address, document.generation, entry.ticket, nonce),
            managers: join_services(&document.manager_ips, &entry.pin, from),
            pin: entry.pin,
            from,
            due: Instant::now(),
            pause: RETRY_INTERVAL.0,
            quick_retries: QUICK_RETRIES,
            last_reply: String::new(),
        }))
    }

    /// Like [`Self::of`], for a machine that must have a join ticket.
    pub(crate) fn required(document: &BootDocument, path: &Path) -> Result<Self, BootError> {
        Self::of(document, path)?
            .ok_or("this machine has no join ticket")
            .with_kind(ErrorKind::BadDocument)
    }

    /// Asks the leader to let the machine join. Does nothing before the next attempt is due.
    pub(crate) async fn request_join(&mut self) -> Result<Answer, NoAnswer> {
        self.request_from_all(&self.request.clone()).await
    }

    /// Requests the secrets for the machine's `setup` in the same way.
    pub(crate) async fn request_secrets(&mut self) -> Result<Answer, NoAnswer> {
        self.request_from_all(&self.request.clone().for_secrets())
            .await
    }

    async fn request_from_all(&mut self, request: &Request) -> Result<Answer, NoAnswer> {
        if Instant::now() >= self.due {
            match self.ask_leader(request, &self.pin).await {
                Err(NoAnswer::NotYet(why)) => self.last_reply = why,
                result => return result.map(|(answer, _)| answer),
            }
            if self.quick_retries > 0 && QUEUED.iter().any(|code| self.last_reply.ends_with(code)) {
                self.quick_retries -= 1;
            } else {
                self.due = Instant::now() + self.pause;
                self.pause = (self.pause * 2).min(RETRY_INTERVAL.1);
            }
        }
        Err(NoAnswer::NotYet(self.last_reply.clone()))
    }

    /// Reports a boot error to the leader.
    ///
    /// # Errors
    /// The reason why no manager has accepted the report.
    pub(crate) async fn send_report(&self, found: &BootReport) -> Result<(), NoAnswer> {
        // Managers may have changed since the machine was created. A removed one gets no secret,
        // and its answer is not used.
        let pin = SwarmPin {
            managers: Vec::new(),
            ..self.pin.clone()
        };
        let request = self.request.clone().reporting(found.clone());
        match self.ask_leader(&request, &pin).await? {
            (Answer::Stored {}, _) => Ok(()),
            _ => Err(NoAnswer::NotYet("the leader has not stored it".to_owned())),
        }
    }

    /// Sends the next reports to the managers that these orders name. They may have changed since
    /// the machine was created.
    pub(crate) fn follow(&mut self, orders: &EnsembleOrders) {
        self.managers = join_services(&orders.managers, &orders.pin, self.from);
        self.pin = orders.pin.clone();
    }

    /// Reports the state of the machine's ensemble to the leader, and returns its orders.
    pub(crate) async fn report_ensemble(
        &self,
        report: &EnsembleReport,
    ) -> Option<(EnsembleOrders, BootInstant)> {
        match self
            .report(BootReport::Ensemble(report.clone()), &self.pin)
            .await
        {
            Some((Answer::Orders { orders }, sent_at)) => Some((*orders, sent_at)),
            _ => None,
        }
    }

    /// Reports the result of the `health` script to the leader. `None` if no leader answers.
    pub(crate) async fn report_health(&self, failure: Option<String>) -> Option<Answer> {
        let report = BootReport::Health(self.request.generation, failure);
        Some(self.report(report, &self.pin).await?.0)
    }

    async fn report(&self, found: BootReport, pin: &SwarmPin) -> Option<(Answer, BootInstant)> {
        self.ask_leader(&self.request.clone().reporting(found), pin)
            .await
            .ok()
    }

    /// Asks one manager after another. If one returns the address of the leader, that is next.
    /// Returns the answer of the leader, with the time of that request.
    async fn ask_leader(
        &self,
        request: &Request,
        pin: &SwarmPin,
    ) -> Result<(Answer, BootInstant), NoAnswer> {
        let mut left = self.managers.clone();
        if let (Some(own), Some(BootReport::Health(..))) = (self.from, &request.found) {
            // A manager that has joined may be the leader itself.
            left.push(SocketAddr::new(own, PORT));
        }
        left.reverse();
        let (mut last_reply, mut refusal) = (String::new(), None);
        while let Some(manager) = left.pop() {
            let (ip, sent_at) = (manager.ip(), SystemClock.now().boot);
            match ask(manager, self.from, pin, request).await {
                Ok(Answer::NotLeader { leader }) => {
                    last_reply = format!("{ip}: not the Swarm leader");
                    prefer(&mut left, leader);
                }
                // A report also goes to the others, because a busy manager refuses it.
                Ok(Answer::Refused { code, message, .. }) if request.found.is_some() => {
                    refusal = Some(format!("{ip}: {message} ({code})"));
                }
                Ok(Answer::Refused {
                    code,
                    message,
                    passes,
                }) => {
                    let is_manager_joining = self.from.is_some() && !request.secrets;
                    if is_manager_joining && NEEDS_FORMER_STATE.contains(&code.as_str()) {
                        // Only a person can let it join as a new node, so the status must say that.
                        let found = BootReport::NewNode(NewNodeReason::NoState);
                        let report = request.clone().reporting(found);
                        let _repeated_with_the_join = ask(manager, self.from, pin, &report).await;
                    }
                    let why = format!("{ip}: {message} ({code})");
                    return Err(if passes {
                        NoAnswer::NotYet(why)
                    } else {
                        NoAnswer::Never(why)
                    });
                }
                Ok(answer) => return Ok((answer, sent_at)),
                // The answers of other managers are more useful than connection errors.
                Err(error) => {
                    if last_reply.is_empty() || matches!(error, JoinRequestError::NoManager(_)) {
                        last_reply = format!("{ip}: {error}");
                    }
                }
            }
        }
        Err(NoAnswer::NotYet(refusal.unwrap_or(last_reply)))
    }
}

/// Returns the addresses to ask: the managers of the revision, then those that are still in the
/// Swarm. `own` is left out.
fn join_services(of_revision: &[IpAddr], pin: &SwarmPin, own: Option<IpAddr>) -> Vec<SocketAddr> {
    let leaving = pin.ips.iter().filter(|ip| !of_revision.contains(ip));
    of_revision
        .iter()
        .chain(leaving)
        .filter(|ip| Some(**ip) != own)
        .map(|ip| SocketAddr::new(*ip, PORT))
        .collect()
}

/// Moves `leader` to the front of the queue.
fn prefer(left: &mut Vec<SocketAddr>, leader: Option<IpAddr>) {
    if let Some(at) = left.iter().position(|other| Some(other.ip()) == leader) {
        let leader = left.remove(at);
        left.push(leader);
    }
}

/// Returns the nonce of `generation` from the file at `path`, or writes a new one.
fn nonce_at(path: &Path, generation: Generation) -> io::Result<Nonce> {
    let stored = atomic_file::read_limited(path, MAX_NONCE_BYTES)?;
    // An unreadable one was never used, because it is written before.
    let stored = stored.and_then(|bytes| serde_json::from_slice::<StoredNonce>(&bytes).ok());
    if let Some(stored) = stored.filter(|stored| stored.generation == generation) {
        return Ok(stored.nonce);
    }
    let nonce = Nonce::new(kit_system::random::bytes()?);
    let stored = StoredNonce {
        generation,
        nonce: nonce.clone(),
    };
    atomic_file::replace_private(path, &serde_json::to_vec(&stored)?)?;
    Ok(nonce)
}

#[cfg(test)]
pub(crate) mod tests;
