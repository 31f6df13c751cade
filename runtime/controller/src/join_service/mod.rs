//! Join service of a manager. A new machine sends its join ticket. It may join if this manager is
//! the Swarm leader, the cluster state expects the machine, and the ticket was not used before. The
//! use of the ticket is committed before the answer. The Swarm's join token is sent over TLS, and
//! never written to a file.

mod boot_reports;
mod data_requests;
mod error;
mod image_requests;
mod listed_nodes;
mod peer_events;
mod refusals;
mod stop_turns;
mod transfers;
mod vouchers;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
pub(crate) use boot_reports::BootReports;
use data_requests::DataRequests;
use kit_graph::SecretText;
use kit_join::{
    Answer, JoinHandler, NodeAnswer, NodeIdentity, NodeRequest, PORT, Rejected, Request,
};
use kit_model::{
    Address, BootDocument, Generation, Level, NodeRole, Policy, Role, Spec, StoreError, SwarmPin,
    TicketKey,
};
use kit_planner::TicketRejected;
use kit_swarm::{EngineError, ManagerEngine};
use kit_system::event_log::{EventLog, EventRecord, EventSink, report};
use kit_system::machine::{ENGINE_STATE, MONITOR_FILE};
use kit_system::{OperatorError, codes, own_address};
use listed_nodes::ListedNodes;
use parking_lot::Mutex;
use refusals::{REFUSED, Refusals};
use tokio::net::TcpListener;
use tokio::sync::{OnceCell, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::sleep;
pub(crate) use transfers::TransferReports;
use worker::QueuedRequest;

use crate::controller::Context;
use crate::monitor::{Monitor, PublishedMonitor};
use crate::paced_listing::PacedListing;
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
    document: BootDocument,
    context: Context,
    tokens: Arc<dyn Tokens>,
    policy: Policy,
    /// The controller's log.
    log: EventLog,
    events: Arc<dyn EventSink>,
    /// Reports of machines that did not start Docker.
    boot_reports: BootReports,
    /// Receiver of the requests of nodes.
    pub monitor: Arc<Monitor>,
    /// The last known revision, with the managers.
    spec: Mutex<Arc<Spec>>,
    /// The revisions that were read last.
    specs: Mutex<Vec<Arc<Spec>>>,
    key: OnceCell<TicketKey>,
    refusals: Mutex<Refusals>,
    /// The last sender of a report for each slot that a listing has confirmed.
    listed_senders: Mutex<BTreeMap<Address, (Generation, IpAddr)>>,
    listing: PacedListing,
    nodes: ListedNodes,
    /// `None` without a real Swarm.
    data: Option<DataRequests>,
    transfers: TransferReports,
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
        let former = PublishedMonitor::read(MONITOR_FILE.as_ref());
        Ok(Self {
            document: machine.read_boot_document()?,
            context,
            data: Some(DataRequests::new(Arc::clone(&manager))),
            tokens: manager,
            transfers: machine.transfers.clone(),
            policy: Policy::default(),
            log: EventLog::in_directory(directory),
            events,
            boot_reports: machine.findings.clone(),
            monitor: Arc::new(Monitor::new(
                certificates(),
                former,
                machine.traffic.clone(),
            )),
            spec: Mutex::new(spec),
            specs: Mutex::default(),
            key: OnceCell::new(),
            refusals: Mutex::default(),
            listed_senders: Mutex::default(),
            listing: PacedListing::default(),
            nodes: ListedNodes::default(),
        })
    }

    fn spec(&self) -> Arc<Spec> {
        Arc::clone(&self.spec.lock())
    }

    /// Returns the key of the join tickets.
    async fn key(&self) -> Result<&TicketKey, StoreError> {
        self.key.get_or_try_init(|| self.tokens.ticket_key()).await
    }

    /// Notes that this manager has dropped a request from `from` unread. It may have been a report.
    fn excuse_silence(&self, from: IpAddr) {
        let spec = self.spec();
        if let Some(member) = spec.members.values().find(|it| it.ip == Some(from)) {
            self.boot_reports.excuse_silence(&member.address);
        }
    }

    /// Reports an event to the controller's log and to `events`.
    fn emit(&self, level: Level, kind: &str, address: Option<&Address>, what: String) {
        let mut report = report(level, kind, what);
        report.address = address.cloned();
        let member = Some(self.document.address.clone());
        let mut record = EventRecord::new(self.context.clock.now().wall, member, report);
        record.code = (kind == REFUSED).then(|| codes::TICKET_REFUSED.to_owned());
        self.log.event(&record);
        self.events.event(&record);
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
                join_service.emit(Level::Error, "restart", None, what);
            }
            sleep(RESTART_AFTER).await;
        }
    }

    async fn work(self: Arc<Self>) {
        let (own, listener) = self.listen().await;
        let (requests, asking) = mpsc::channel(MAX_WAITING);
        let service = Arc::clone(&self);
        // All end together.
        tokio::join!(
            self.answer_queue(own, asking),
            kit_join::serve(
                listener,
                certificates(),
                Arc::new(JoinQueue { requests, service })
            ),
            self.copy_events(own),
            self.end_abandoned_stops(),
            self.nodes.follow(&*self.context.swarm),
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
                Err(error) => error.to_string(),
            };
            if !reported {
                let what = format!("new machines cannot join through this manager: {failed}");
                self.emit(Level::Warn, "tickets", None, what);
                reported = true;
            }
            sleep(LISTEN_EVERY).await;
        }
    }
}

/// Returns the directory with the certificate of this node.
fn certificates() -> PathBuf {
    Path::new(ENGINE_STATE).join("swarm/certificates")
}

/// Queue for requests, which are answered one after another.
struct JoinQueue {
    requests: mpsc::Sender<QueuedRequest>,
    service: Arc<JoinService>,
}

#[async_trait]
impl JoinHandler for JoinQueue {
    async fn answer(&self, request: Request, from: IpAddr) -> Answer {
        // Requests for events need no leader.
        if let Some(after) = request.events_after {
            return self.service.answer_peer(&request, after, from).await;
        }
        if let Some(step) = request.voucher {
            let answer = self.service.answer_voucher(&request, step, from).await;
            return answer.unwrap_or_else(worker::not_known);
        }
        // In the queue, it would keep its place until the next batch.
        if self.service.key.initialized() && !self.has_valid_ticket(&request) {
            return self
                .service
                .refusal(None, from, &TicketRejected::WrongTicket, false);
        }
        let (answer, answered) = oneshot::channel();
        // A full queue drops the request, with the sender of its answer.
        let _ = self.requests.try_send(QueuedRequest {
            request,
            from,
            answer,
        });
        answered.await.unwrap_or_else(|_| {
            self.service.excuse_silence(from);
            Answer::try_again("busy", "the manager is busy")
        })
    }

    fn has_valid_ticket(&self, request: &Request) -> bool {
        let key = self.service.key.get();
        key.is_some_and(|key| worker::has_valid_ticket(request, key))
    }

    async fn answer_node(
        &self,
        request: NodeRequest,
        sender: NodeIdentity,
        from: IpAddr,
    ) -> NodeAnswer {
        let (service, spec) = (&self.service, self.service.spec());
        let managers = spec.manager_ips();
        // Managers must hear each other without a quorum, when the list may be old.
        let is_listed = match sender.is_manager && managers.contains(&from) {
            true => Some(true),
            false => {
                service
                    .nodes
                    .has(&sender.node, &*service.context.swarm)
                    .await
            }
        };
        if is_listed == Some(false) {
            return NodeAnswer::Refused;
        }
        if request == NodeRequest::RegistryLogins {
            return service
                .registry_logins(&sender.node)
                .await
                .unwrap_or(NodeAnswer::Refused);
        }
        if request == NodeRequest::NeededImages {
            return service.needed_images().await.unwrap_or(NodeAnswer::Refused);
        }
        if let NodeRequest::Overlap { task } = &request {
            let overlap = service.overlap(&sender.node, task).await;
            return overlap.map_or(NodeAnswer::Refused, NodeAnswer::Overlap);
        }
        if let NodeRequest::Backups | NodeRequest::Stop { .. } = request {
            return service.answer_about_data(request, &sender.node, from).await;
        }
        if let NodeRequest::Transfer(_) | NodeRequest::TransferData(_) | NodeRequest::Relay(_) =
            request
        {
            return service
                .answer_about_transfer(request, &sender.node)
                .await
                .unwrap_or(NodeAnswer::Refused);
        }
        let mut answer =
            service
                .monitor
                .answer(request, (sender, from), (&spec.monitoring, &managers));
        match (&mut answer, is_listed) {
            (NodeAnswer::Facts { probes, .. }, None) => *probes = None,
            (NodeAnswer::Traffic(order), None) => order.authorized_keys = None,
            _ => {}
        }
        answer
    }

    fn rejected(&self, from: IpAddr, why: Rejected) {
        if matches!(why, Rejected::TooMany | Rejected::NoCertificate(_)) {
            self.service.excuse_silence(from);
        }
        self.service
            .log_refusal(None, from, (&why).into(), &why.to_string());
    }

    /// Kit repairs a stateful member that stops reporting, and needs its managers most. Workers are
    /// left out, because any task can use their address.
    fn is_reserved(&self, from: IpAddr) -> bool {
        let spec = self.service.spec();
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
        kit_join::own_program(sha256)
    }
}

#[cfg(test)]
pub(crate) mod tests;
