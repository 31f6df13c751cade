//! Join service of a manager. A new machine sends its join ticket. It may join if this manager is
//! the Swarm leader, the cluster state expects the machine, and the ticket was not used before. The
//! use of the ticket is committed before the answer. The Swarm's join token is sent over TLS, and
//! never written to a file.

mod boot_reports;
mod error;
mod peer_events;
mod refusals;
mod worker;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
pub(crate) use boot_reports::BootReports;
use kit_graph::SecretText;
use kit_join::{
    Answer, JoinHandler, NodeAnswer, NodeIdentity, NodeRequest, PORT, Rejected, Request,
};
use kit_model::{
    Address, BootDocument, Level, NodeRole, Policy, Role, Spec, StoreError, SwarmPin, TicketKey,
};
use kit_swarm::{EngineError, ManagerEngine};
use kit_system::event_log::{EventLog, EventRecord, EventSink, report};
use kit_system::machine::{ENGINE_STATE, MONITOR_FILE};
use kit_system::own_program::{OWN_PROGRAM, own_sha256};
use kit_system::{OperatorError, own_address};
use peer_events::PeerEvents;
use refusals::Refusals;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;
use worker::{JoinWorker, QueuedRequest};

use crate::controller::Context;
use crate::monitor::Monitor;
use crate::this_machine::ThisMachine;

/// Interval between attempts to listen, if the machine does not have its IP address yet.
const LISTEN_EVERY: Duration = Duration::from_secs(5);

/// Pause before a restart after a panic.
const RESTART_AFTER: Duration = Duration::from_secs(5);

/// Maximum number of waiting requests: far more than the shared places of the server, so that those
/// from reserved addresses fit too.
const MAX_WAITING: usize = 512;

/// Tokens and keys in the Swarm.
#[async_trait]
pub(crate) trait Tokens: Send + Sync {
    /// Returns the key of the join tickets.
    async fn ticket_key(&self) -> Result<TicketKey, StoreError>;

    /// Returns the certificates by which machines recognize the managers.
    async fn pin(&self) -> Result<SwarmPin, EngineError>;

    /// Returns the Swarm's join token for a role.
    async fn token(&self, role: NodeRole) -> Result<SecretText, EngineError>;

    /// Rotates the join tokens of `roles`.
    async fn change(&self, roles: &BTreeSet<NodeRole>) -> Result<(), EngineError>;

    /// Returns the secret with this fingerprint, if the Swarm has it.
    async fn secret(&self, fingerprint: &str) -> Result<Option<SecretText>, StoreError>;
}

#[async_trait]
impl Tokens for ManagerEngine {
    async fn ticket_key(&self) -> Result<TicketKey, StoreError> {
        ManagerEngine::ticket_key(self).await
    }

    async fn pin(&self) -> Result<SwarmPin, EngineError> {
        self.engine().swarm_pin().await
    }

    async fn token(&self, role: NodeRole) -> Result<SecretText, EngineError> {
        self.engine().join_token(role).await
    }

    async fn change(&self, roles: &BTreeSet<NodeRole>) -> Result<(), EngineError> {
        self.engine().rotate_join_tokens(roles).await
    }

    async fn secret(&self, fingerprint: &str) -> Result<Option<SecretText>, StoreError> {
        ManagerEngine::secret(self, fingerprint).await
    }
}

pub struct JoinService {
    /// The boot document of this machine, with the managers' IP addresses.
    pub(crate) document: BootDocument,
    /// Directory with the certificate of its node.
    pub(crate) certificates: PathBuf,
    pub(crate) context: Context,
    pub(crate) tokens: Arc<dyn Tokens>,
    /// The specification when the service started, with the managers.
    pub(crate) spec: Arc<Spec>,
    pub(crate) policy: Policy,
    pub(crate) reporter: Arc<EventReporter>,
    /// Reports of machines that did not start Docker.
    pub(crate) findings: BootReports,
    /// Receiver of the requests of nodes.
    pub monitor: Arc<Monitor>,
}

impl JoinService {
    /// Returns the service of `machine`, which is a manager. `spec` counts until the service has
    /// read the committed revision. Events go to the log in `directory`, and to `events`.
    ///
    /// # Errors
    /// If Kit did not create the machine.
    pub fn new(
        machine: &ThisMachine,
        context: Context,
        manager: Arc<ManagerEngine>,
        spec: Arc<Spec>,
        directory: &Path,
        events: Arc<dyn EventSink>,
    ) -> Result<Self, OperatorError> {
        let document = machine.read_boot_document()?;
        let (member, clock) = (document.address.clone(), Arc::clone(&context.clock));
        let certificates = Path::new(ENGINE_STATE).join("swarm/certificates");
        let mut monitor = Monitor::new(certificates.clone());
        monitor.traffic = machine.traffic.clone();
        monitor.restore(MONITOR_FILE.as_ref());
        Ok(Self {
            monitor: Arc::new(monitor),
            document,
            findings: machine.findings.clone(),
            certificates,
            tokens: manager,
            spec,
            policy: Policy::default(),
            reporter: Arc::new(EventReporter {
                member,
                clock,
                log: EventLog::in_directory(directory),
                events,
            }),
            context,
        })
    }

    /// Runs until it is dropped. Continues after errors.
    pub async fn run(self) {
        let join_service = Arc::new(self);
        loop {
            // In a task of its own, so that a panic does not end the service.
            let mut work = JoinSet::new();
            work.spawn(Arc::clone(&join_service).work());
            if let Some(Err(error)) = work.join_next().await {
                let what = format!(
                    "the join service crashed because of a bug in kitc; restarting it: {error}"
                );
                join_service
                    .reporter
                    .emit(Level::Error, "restart", None, what);
            }
            sleep(RESTART_AFTER).await;
        }
    }

    async fn work(self: Arc<Self>) {
        let (own, listener) = self.listen().await;
        let (request_sender, asking) = mpsc::channel(MAX_WAITING);
        let refusals = Arc::new(Refusals::of(Arc::clone(&self.reporter)));
        let join_worker = JoinWorker::new(own, &self, Arc::clone(&refusals));
        let peers = Arc::new(PeerEvents::new(Arc::clone(&self)));
        let spec = join_worker.watch_spec();
        let queue = Arc::new(JoinQueue {
            requests: request_sender,
            refusals,
            spec: spec.clone(),
            peers: Some(Arc::clone(&peers)),
            monitor: Arc::clone(&self.monitor),
        });
        // All end together.
        tokio::join!(
            join_worker.work(asking),
            kit_join::serve(listener, self.certificates.clone(), queue),
            peers.copy(own, spec),
            self.monitor.publish(MONITOR_FILE.as_ref())
        );
    }

    /// Listens at the machine's IP address, once it has that.
    async fn listen(&self) -> (IpAddr, TcpListener) {
        let mut reported = false;
        loop {
            let failed = match own_address::of_manager(&self.document) {
                Ok(own) => match TcpListener::bind((own, PORT)).await {
                    Ok(listener) => return (own, listener),
                    Err(error) => {
                        format!("cannot listen on {}: {error}", SocketAddr::new(own, PORT))
                    }
                },
                Err(error) => error.message,
            };
            if !reported {
                let what = format!("new machines cannot join through this manager: {failed}");
                self.reporter.emit(Level::Warn, "tickets", None, what);
                reported = true;
            }
            sleep(LISTEN_EVERY).await;
        }
    }
}

/// Queue for requests, which are answered one after another.
pub(crate) struct JoinQueue {
    pub(crate) requests: mpsc::Sender<QueuedRequest>,
    pub(crate) refusals: Arc<Refusals>,
    /// The last known revision.
    pub(crate) spec: watch::Receiver<Arc<Spec>>,
    /// Answers requests for events, which need no leader.
    pub(crate) peers: Option<Arc<PeerEvents>>,
    pub(crate) monitor: Arc<Monitor>,
}

#[async_trait]
impl JoinHandler for JoinQueue {
    async fn answer(&self, request: Request, from: IpAddr) -> Answer {
        if let Some((peers, after)) = self.peers.as_ref().zip(request.events_after) {
            let spec = Arc::clone(&self.spec.borrow());
            return peers.answer(&request, after, from, &spec).await;
        }
        let (answer, answered) = oneshot::channel();
        let busy = || Answer::try_again("busy", "the manager is busy");
        if self
            .requests
            .try_send(QueuedRequest {
                request,
                from,
                answer,
            })
            .is_err()
        {
            return busy();
        }
        answered.await.unwrap_or_else(|_| busy())
    }

    fn answer_node(&self, request: NodeRequest, sender: NodeIdentity, from: IpAddr) -> NodeAnswer {
        let spec = Arc::clone(&self.spec.borrow());
        let managers = spec.manager_ips();
        self.monitor
            .answer(request, (sender, from), (&spec.monitoring, &managers))
    }

    fn rejected(&self, from: IpAddr, why: Rejected) {
        self.refusals.emit(None, from, why.code(), &why.to_string());
    }

    /// Kit repairs a stateful member that stops reporting, and needs its managers most. Workers are
    /// left out, because any task can use their address.
    fn is_reserved(&self, from: IpAddr) -> bool {
        let spec = self.spec.borrow();
        let groups = spec
            .groups
            .values()
            .filter(|group| matches!(group.role, Role::Manager | Role::Stateful));
        let mut members = groups
            .flat_map(|group| &group.members)
            .filter_map(|address| spec.members.get(address));
        members.any(|member| member.ip == Some(from))
    }

    fn program(&self, sha256: &str) -> Option<PathBuf> {
        own_sha256()
            .is_ok_and(|own| own == sha256)
            .then(|| OWN_PROGRAM.into())
    }
}

/// Reporter of events, to the controller's log and to `events`.
pub(crate) struct EventReporter {
    pub(crate) member: Address,
    pub(crate) clock: Arc<dyn kit_system::clock::Clock>,
    pub(crate) log: EventLog,
    pub(crate) events: Arc<dyn EventSink>,
}

impl EventReporter {
    fn emit(&self, level: Level, kind: &str, address: Option<&Address>, what: String) {
        self.report_with_code(level, kind, address, what, None);
    }

    fn report_with_code(
        &self,
        level: Level,
        kind: &str,
        address: Option<&Address>,
        what: String,
        code: Option<&str>,
    ) {
        let mut report = report(level, kind, what);
        report.address = address.cloned();
        let mut record = EventRecord::new(self.clock.now().wall, Some(self.member.clone()), report);
        record.code = code.map(str::to_owned);
        self.log.event(&record);
        self.events.event(&record);
    }
}

#[cfg(test)]
pub(crate) mod tests;
