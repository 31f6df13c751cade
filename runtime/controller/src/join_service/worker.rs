//! Worker of the join service. It answers all waiting requests together: one observation, one write
//! of the cluster state, and then the answers. Between these batches, it rotates join tokens that
//! were used.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use kit_graph::{Graph, Script, Secrets};
use kit_join::{Answer, JoinGrant, Request};
use kit_model::{
    Address, BootReport, BootStage, ClusterState, ClusterUid, CommitResult, Generation, Inventory,
    Leadership, Level, Machine, NodeRole, OperationKind, Policy, RevisionId, ServiceOrders,
    ServiceReport, Spec, StateVersion, StoppedUpdate, SwarmPin, SwarmView, TicketKey, Versioned,
};
use kit_planner::{
    JoinPurpose, JoinRequest, TicketRejected, identify_nodes, membership, precheck, redeem,
    service_reports, tokens_rotated, tokens_to_rotate,
};
use kit_swarm::failpoints::{Point, fail_point};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::boot_reports::BootReports;
use super::error::JoinServiceError;
use super::refusals::Refusals;
use super::{EventReporter, JoinService, Tokens};
use crate::controller::Context;
use crate::paced_listing::{PacedListing, SwarmFingerprint};

/// Pause between batches, so that more requests share one write, and the controller can write the
/// cluster state in between.
const ROUND_EVERY: Duration = Duration::from_secs(1);

/// Interval for checking if a token must be rotated.
const TOKENS_EVERY: Duration = Duration::from_secs(2);

/// Interval for reading the committed revision without a request.
const SPEC_EVERY: Duration = Duration::from_secs(30);

/// Maximum number of attempts, if other processes change the cluster state at the same time.
const MAX_WRITES: usize = 3;

/// Maximum length of a machine's error message.
const MAX_FINDING_LETTERS: usize = 500;

/// Number of cached revisions: the committed one, and those of running operations.
const MAX_SPECS: usize = 4;

/// A request with its sender.
pub(crate) struct QueuedRequest {
    pub(crate) request: Request,
    pub(crate) from: IpAddr,
    pub(crate) answer: oneshot::Sender<Answer>,
}

enum RequestResult {
    /// The machine may join, once the cluster state is written.
    Redeemed(NodeRole),
    /// The machine gets the secrets that its `setup` reads: their names and known fingerprints.
    Secrets(BTreeMap<String, Option<String>>),
    Refused(TicketRejected),
    /// Temporary error.
    Failed(String),
}

/// Observations that the reports of one batch share. Each is made once, when it is needed.
#[derive(Default)]
struct BatchContext {
    cluster_state: Option<Result<Versioned<ClusterState>, Arc<JoinServiceError>>>,
    seen: Option<Result<(Inventory, SwarmView), Arc<JoinServiceError>>>,
    pin: Option<SwarmPin>,
}

pub(crate) struct JoinWorker {
    own: IpAddr,
    context: Context,
    tokens: Arc<dyn Tokens>,
    /// The specification, with the managers.
    spec: Arc<Spec>,
    spec_read: Instant,
    /// The same, for the server.
    shared_spec: watch::Sender<Arc<Spec>>,
    specs: Vec<(RevisionId, Arc<Spec>)>,
    policy: Policy,
    reporter: Arc<EventReporter>,
    refusals: Arc<Refusals>,
    boot_reports: BootReports,
    key: Option<TicketKey>,
    /// The last sender of a report for each slot that a listing has confirmed.
    listed_senders: BTreeMap<Address, (Generation, IpAddr)>,
    listing: PacedListing,
}

impl JoinWorker {
    pub(crate) fn new(own: IpAddr, service: &JoinService, refusals: Arc<Refusals>) -> Self {
        Self {
            own,
            context: service.context.clone(),
            tokens: Arc::clone(&service.tokens),
            shared_spec: watch::Sender::new(Arc::clone(&service.spec)),
            spec: Arc::clone(&service.spec),
            specs: Vec::new(),
            policy: service.policy.clone(),
            reporter: Arc::clone(&service.reporter),
            refusals,
            boot_reports: service.findings.clone(),
            key: None,
            listed_senders: BTreeMap::new(),
            listing: PacedListing::default(),
            spec_read: Instant::now(),
        }
    }

    /// Returns the last revision that this worker has read, now and later.
    pub(crate) fn watch_spec(&self) -> watch::Receiver<Arc<Spec>> {
        self.shared_spec.subscribe()
    }

    /// Runs until the queue is closed.
    pub(crate) async fn work(mut self, mut queue: mpsc::Receiver<QueuedRequest>) {
        let mut tokens_at = Instant::now() + TOKENS_EVERY;
        let mut trouble = None;
        loop {
            // Before the requests, so that constant requests do not prevent the rotation.
            if Instant::now() >= tokens_at {
                // After an error, it is tried again later.
                let failed = self
                    .change_tokens()
                    .await
                    .err()
                    .map(|error| error.to_string());
                if let Some(why) = failed.as_ref().filter(|why| trouble.as_ref() != Some(*why)) {
                    let what = format!("cannot rotate the Swarm's join tokens yet: {why}");
                    self.reporter.emit(Level::Warn, "tokens", None, what);
                }
                trouble = failed;
                self.refresh_spec().await;
                tokens_at = Instant::now() + TOKENS_EVERY;
            }
            match timeout_at(tokens_at, queue.recv()).await {
                Ok(Some(first)) => {
                    let mut waiting = vec![first];
                    while let Ok(next) = queue.try_recv() {
                        waiting.push(next);
                    }
                    self.answer_batch(waiting).await;
                    self.shared_spec.send_replace(Arc::clone(&self.spec));
                    sleep(ROUND_EVERY).await;
                }
                Ok(None) => return,
                Err(_) => {}
            }
        }
    }

    /// Answers a batch of requests.
    async fn answer_batch(&mut self, waiting: Vec<QueuedRequest>) {
        let not_here = match self.context.detector.observe().await {
            Leadership::Leader => None,
            Leadership::Follower(leader) => {
                Some(leader.and_then(|leader| self.spec.members.get(&leader)?.ip))
            }
            Leadership::NoLeader(_) | Leadership::NotManager | Leadership::Unknown(_) => Some(None),
        };
        if let Some(leader) = not_here {
            for queued in waiting {
                let _ = queued.answer.send(Answer::NotLeader { leader });
            }
            return;
        }
        let (reports, waiting) = waiting
            .into_iter()
            .partition(|queued| queued.request.found.is_some());
        // Join requests first.
        self.let_in(waiting).await;
        self.handle_reports(reports).await;
    }

    async fn let_in(&mut self, waiting: Vec<QueuedRequest>) {
        if waiting.is_empty() {
            return;
        }
        let found = match self.found(&waiting).await {
            Ok(found) => found,
            Err(why) => waiting
                .iter()
                .map(|_| RequestResult::Failed(why.to_string()))
                .collect(),
        };
        for (queued, found) in waiting.into_iter().zip(found) {
            let answer = self.answer(&queued, found).await;
            // If the machine is gone, it asks again and gets the same answer.
            let _ = queued.answer.send(answer);
        }
    }

    /// Returns the policy with the lifetime of tickets that the committed revision needs.
    fn ticket_policy(&self) -> Policy {
        Policy {
            ticket_lifetime: self.spec.ticket_lifetime(self.policy.ticket_lifetime),
            ..self.policy.clone()
        }
    }

    /// Returns the key of the join tickets.
    async fn key(&mut self) -> Result<TicketKey, JoinServiceError> {
        Ok(match &self.key {
            Some(key) => key.clone(),
            None => self.key.insert(self.tokens.ticket_key().await?).clone(),
        })
    }

    /// Handles the reports of machines that did not start Docker.
    async fn handle_reports(&mut self, reports: Vec<QueuedRequest>) {
        let mut context = BatchContext::default();
        for queued in reports {
            let answer = self.handle_report(&queued, &mut context).await;
            let _ = queued.answer.send(answer.unwrap_or_else(not_known));
        }
    }

    /// Handles the report of one machine. Its ticket proves its identity, even if it is old. The
    /// report is only stored: a person must approve what follows from it.
    async fn handle_report(
        &mut self,
        queued: &QueuedRequest,
        context: &mut BatchContext,
    ) -> Result<Answer, JoinServiceError> {
        let key = self.key().await?;
        let join_request = join_request_of(queued, &key);
        if let Some(why) = self.report_refusal(&join_request, queued, context).await? {
            return Ok(self.refuse(queued, &why, false));
        }
        let Some(found) = queued.request.found.clone().map(presentable) else {
            return Ok(Answer::Stored);
        };
        let mut script = None;
        if let BootReport::Health(..) = found {
            script = self.awaited_health_script(&join_request, context);
            if script.is_none() {
                return Ok(Answer::Stored);
            }
        }
        let what = match &found {
            BootReport::Health(_, Some(why)) => why.clone(),
            BootReport::Health(_, None) => "the script `health` has passed".to_owned(),
            BootReport::CanRejoin => "machine boots normally".to_owned(),
            BootReport::NewNode(reason) => format!("machine does not start Docker: {reason}"),
            BootReport::Refused(why) => format!("machine does not start Docker: {why}"),
            BootReport::DockerFails(why) => format!("Docker fails at every start: {why}"),
            BootReport::Service(ServiceReport {
                failure: Some(why), ..
            }) => format!("service is not healthy: {why}"),
            BootReport::Service(_) => "service is healthy".to_owned(),
            BootReport::Rebalance(_) => {
                "the provider recommends replacing this spot instance".to_owned()
            }
            BootReport::Stage(_, BootStage::Setup) => "the setup script is running".to_owned(),
            BootReport::Stage(_, BootStage::SetupDone) => "the setup script succeeded".to_owned(),
            BootReport::Stage(_, BootStage::Warning(why)) => why.clone(),
            BootReport::Stage(_, BootStage::Failed(why)) => {
                format!("boot failed, and is repeated: {why}")
            }
        };
        let is_service = matches!(found, BootReport::Service(_));
        let (level, kind) = match found {
            BootReport::Service(_) => (Level::Info, "service"),
            BootReport::Health(..) => (Level::Info, "health"),
            BootReport::Stage(_, BootStage::Setup | BootStage::SetupDone) => {
                (Level::Info, "boot-setup")
            }
            _ => (Level::Warn, "boot-finding"),
        };
        if self
            .boot_reports
            .record(&join_request.address, join_request.generation, found)
        {
            self.reporter
                .emit(level, kind, Some(&join_request.address), what);
        }
        if is_service {
            return self.service_orders(&join_request.address, context).await;
        }
        Ok(script.map_or(Answer::Stored, Answer::HealthScript))
    }

    /// Returns the `health` script of the committed revision, if an update waits for this machine.
    fn awaited_health_script(
        &self,
        machine: &JoinRequest,
        context: &BatchContext,
    ) -> Option<Box<Script>> {
        let intent = context
            .cluster_state
            .as_ref()?
            .as_ref()
            .ok()?
            .value
            .intent(&machine.address)?;
        let is_awaited =
            intent.kind == OperationKind::Update && intent.generation == machine.generation;
        let script = self
            .spec
            .group_of(&machine.address)?
            .health
            .as_deref()
            .filter(|_| is_awaited)?;
        Some(Box::new(script.clone()))
    }

    /// Returns the orders for the machine of a stateful service.
    async fn service_orders(
        &mut self,
        address: &Address,
        context: &mut BatchContext,
    ) -> Result<Answer, JoinServiceError> {
        if context.pin.is_none() {
            context.pin = Some(self.tokens.pin().await?);
        }
        let (Some(Ok(cluster_state)), Some(pin)) = (&context.cluster_state, context.pin.clone())
        else {
            return Err(JoinServiceError::StateNotRead);
        };
        let services = service_reports(&self.boot_reports.all());
        let membership = membership(&cluster_state.value, &self.spec, &services, address);
        // While an update is stopped, machines are created from the last good revision.
        let is_stopped = |stopped: &StoppedUpdate| stopped.revision == cluster_state.value.revision;
        let last_good = cluster_state.value.last_good.get(address.group());
        let revision = last_good.filter(|_| {
            cluster_state
                .value
                .stopped_updates
                .get(address.group())
                .is_some_and(is_stopped)
        });
        let authorized_keys = self.spec.monitoring.authorized_keys.clone();
        let (managers, revision) = (
            self.spec.manager_ips(),
            revision.unwrap_or(&cluster_state.value.revision).clone(),
        );
        let spec = self.spec_of(&revision).await?;
        let service = spec
            .group_of(address)
            .and_then(|group| group.service.as_ref());
        let (Some(membership), Some(service)) = (membership, service) else {
            return Err(JoinServiceError::NoMembers);
        };
        let scripts = service.scripts.clone();
        Ok(Answer::Orders(Box::new(ServiceOrders {
            authorized_keys,
            membership,
            scripts,
            managers,
            pin,
        })))
    }

    /// Returns the reason if a report is refused. A request without a valid ticket is refused
    /// before any observation.
    async fn report_refusal(
        &mut self,
        join_request: &JoinRequest,
        queued: &QueuedRequest,
        context: &mut BatchContext,
    ) -> Result<Option<TicketRejected>, JoinServiceError> {
        if !join_request.has_valid_ticket {
            return Ok(Some(TicketRejected::WrongTicket));
        }
        let cluster_state = match &context.cluster_state {
            Some(result) => result,
            None => context
                .cluster_state
                .insert(self.existing_state().await.map_err(Arc::new)),
        };
        let cluster_state = &cluster_state.as_ref().map_err(Arc::clone)?.value;
        if join_request.uid != cluster_state.uid {
            return Ok(Some(TicketRejected::WrongTicket));
        }
        if let Ok(spec) = self.spec_of(&cluster_state.revision).await {
            self.spec = spec;
        }
        let member = self
            .spec
            .members
            .get(&join_request.address)
            .and_then(|member| member.ip);
        // A member that leaves its service still reports.
        let leaving = || {
            let members = cluster_state.services.get(join_request.address.group())?;
            Some(members.get(join_request.address.within_group()?)?.ip)
        };
        let sender = (join_request.generation, queued.from);
        if let Some(BootReport::Health(generation, _)) = queued.request.found {
            if generation != join_request.generation {
                return Ok(Some(TicketRejected::OtherAddress));
            }
            // These reports are frequent, so only the first one needs a listing.
            if member == Some(queued.from)
                || self.listed_senders.get(&join_request.address) == Some(&sender)
            {
                return Ok(None);
            }
        }
        // Machines without a fixed address send these reports too. The provider's listing has their
        // address.
        let needs_listing = match queued.request.found {
            Some(BootReport::Rebalance(generation)) => generation == join_request.generation,
            Some(BootReport::Stage(generation, _) | BootReport::Health(generation, _)) => {
                generation == join_request.generation && member.is_none()
            }
            _ => false,
        };
        if !needs_listing && member.or_else(leaving) != Some(queued.from) {
            return Ok(Some(TicketRejected::OtherAddress));
        }
        if let Some(BootReport::Service(report)) = &queued.request.found {
            // No listing for these frequent reports. The planner compares the generation with that
            // of the machine.
            let is_own = report.generation == join_request.generation;
            let has_service = self
                .spec
                .group_of(&join_request.address)
                .is_some_and(|group| group.service.is_some());
            return Ok((!is_own || !has_service).then_some(TicketRejected::NotIntended));
        }
        // The ticket of a replaced machine is still valid, and the machine may boot once more.
        if !needs_listing
            && cluster_state
                .intent(&join_request.address)
                .is_some_and(|intent| intent.generation == join_request.generation)
        {
            return Ok(None);
        }
        let seen = match &context.seen {
            Some(result) => result,
            None => context
                .seen
                .insert(self.observe(cluster_state).await.map_err(Arc::new)),
        };
        let (inventory, _) = seen.as_ref().map_err(Arc::clone)?;
        if needs_listing {
            let is_sender = |machine: &Machine| {
                machine
                    .ip
                    .is_some_and(|ip| (machine.ownership.generation, ip) == sender)
            };
            if !inventory.machines_of(&join_request.address).any(is_sender) {
                return Ok(Some(TicketRejected::OtherAddress));
            }
            self.listed_senders
                .insert(join_request.address.clone(), sender);
        }
        Ok(unlisted_refusal(inventory, join_request))
    }

    /// Decides about join requests, and writes the cluster state before it returns.
    async fn found(
        &mut self,
        waiting: &[QueuedRequest],
    ) -> Result<Vec<RequestResult>, JoinServiceError> {
        let key = self.key().await?;
        let requests: Vec<JoinRequest> = waiting
            .iter()
            .map(|queued| join_request_of(queued, &key))
            .collect();
        for _ in 0..MAX_WRITES {
            let Versioned {
                version,
                value: before,
            } = self.existing_state().await?;
            let (found, after) = self.judged(&before, &requests).await?;
            if after == before {
                return Ok(found);
            }
            fail_point(Point::RedemptionToWrite, "");
            match self.context.store.update_state(version, &after).await {
                CommitResult::Committed(_) => {
                    fail_point(Point::RedemptionWritten, "");
                    return Ok(found);
                }
                CommitResult::Stale => {}
                CommitResult::Unknown(why) => {
                    return Err(JoinServiceError::UnknownCommit(why));
                }
            }
        }
        Err(JoinServiceError::Conflict)
    }

    /// Decides about join requests. Returns the results and the new cluster state.
    async fn judged(
        &mut self,
        cluster_state: &ClusterState,
        requests: &[JoinRequest],
    ) -> Result<(Vec<RequestResult>, ClusterState), JoinServiceError> {
        // The committed revision has the managers. If it cannot be read, the last known one is
        // used.
        if let Ok(spec) = self.spec_of(&cluster_state.revision).await {
            self.spec = spec;
        }
        let policy = self.ticket_policy();
        let mut after = cluster_state.clone();
        let mut found = Vec::with_capacity(requests.len());
        let mut seen: Option<(Inventory, SwarmView)> = None;
        for one in requests {
            let now = self.context.clock.now();
            let intent = match precheck(&after, one, &policy, now) {
                Ok(()) => after
                    .intent(&one.address)
                    .map(|intent| intent.revision.clone()),
                Err(why) => {
                    found.push(RequestResult::Refused(why));
                    continue;
                }
            };
            let Some(revision) = intent else {
                found.push(RequestResult::Failed(
                    "the cluster state changed".to_owned(),
                ));
                continue;
            };
            let spec = match self.spec_of(&revision).await {
                Ok(spec) => spec,
                Err(why) => {
                    found.push(RequestResult::Failed(why.to_string()));
                    continue;
                }
            };
            let (inventory, nodes) = match &seen {
                Some(seen) => seen,
                None => seen.insert(self.observe(cluster_state).await?),
            };
            match redeem(&after, &spec, inventory, nodes, one, &policy, now) {
                Ok(redeemed) => {
                    if let Some(journal) = redeemed.journal {
                        after = *journal;
                    }
                    found.push(match one.purpose {
                        JoinPurpose::ToJoin => RequestResult::Redeemed(redeemed.role),
                        JoinPurpose::Secrets => {
                            RequestResult::Secrets(fingerprints_of(&spec, &one.address))
                        }
                    });
                }
                Err(why) => found.push(RequestResult::Refused(why)),
            }
        }
        Ok((found, after))
    }

    async fn answer(&self, queued: &QueuedRequest, found: RequestResult) -> Answer {
        let address = &queued.request.address;
        let role = match found {
            RequestResult::Redeemed(role) => role,
            RequestResult::Secrets(fingerprints) => {
                return match self.secrets(&fingerprints).await {
                    Ok(secrets) => {
                        let names = fingerprints.keys().join(", ");
                        let event_text = format!(
                            "machine at {} got the secrets of its setup script: {names}",
                            queued.from
                        );
                        self.reporter
                            .emit(Level::Info, "secrets", Some(address), event_text);
                        Answer::Secrets(secrets)
                    }
                    Err(error) => not_known(error),
                };
            }
            RequestResult::Refused(why) => return self.refuse(queued, &why, why.passes()),
            RequestResult::Failed(why) => return not_known(why),
        };
        match self.tokens.token(role).await {
            Ok(token) => {
                let what = match role {
                    NodeRole::Manager => "a manager",
                    NodeRole::Worker => "a worker",
                };
                let event_text = format!(
                    "machine at {} used its join ticket, and joins the Swarm as {what}",
                    queued.from
                );
                self.reporter
                    .emit(Level::Info, "let-in", Some(address), event_text);
                self.boot_reports.forget(address);
                // Docker only tries the first address, so it must be that of the leader.
                let others = self
                    .spec
                    .manager_ips()
                    .into_iter()
                    .filter(|ip| *ip != self.own);
                let managers = std::iter::once(self.own).chain(others).collect();
                Answer::Granted(JoinGrant {
                    token,
                    managers,
                    ip: queued.from,
                    data_path_ip: self.spec.data_path_ip(address),
                })
            }
            Err(error) => not_known(error),
        }
    }

    /// Logs the refusal of a request, and returns its answer.
    fn refuse(&self, queued: &QueuedRequest, why: &TicketRejected, passes: bool) -> Answer {
        // Without a valid ticket, the member in the request is not logged.
        let proven = Some(&queued.request.address).filter(|_| *why != TicketRejected::WrongTicket);
        let (code, message) = (why.code().to_owned(), why.to_string());
        self.refusals.emit(proven, queued.from, &code, &message);
        Answer::Refused {
            code,
            message,
            passes,
        }
    }

    /// Returns the secrets with these names and fingerprints.
    async fn secrets(
        &self,
        fingerprints: &BTreeMap<String, Option<String>>,
    ) -> Result<Secrets, JoinServiceError> {
        let mut secrets = Vec::new();
        for (name, fingerprint) in fingerprints {
            let secret = match fingerprint {
                Some(fingerprint) => self.tokens.secret(fingerprint).await?,
                None => None,
            };
            let missing = || JoinServiceError::MissingSecret(name.clone());
            secrets.push((name.clone(), secret.ok_or_else(missing)?));
        }
        Ok(secrets.into_iter().collect())
    }

    /// Rotates join tokens that were used, once no machine is joining with them. If a machine still
    /// is, it has to ask again.
    async fn change_tokens(&self) -> Result<(), JoinServiceError> {
        if self.context.detector.observe().await != Leadership::Leader {
            return Ok(());
        }
        // After an error, the next call tries again.
        let Ok(Versioned {
            version,
            value: cluster_state,
        }) = self.existing_state().await
        else {
            return Ok(());
        };
        if cluster_state.tokens_used.is_empty()
            || cluster_state.paused.is_some()
            || cluster_state.destroying
        {
            return Ok(());
        }
        let nodes = self.poll_nodes(&cluster_state.uid, version).await?;
        let roles = tokens_to_rotate(
            &cluster_state,
            &nodes,
            &self.ticket_policy(),
            self.context.clock.now(),
        );
        if roles.is_empty() {
            return Ok(());
        }
        self.tokens.change(&roles).await?;
        fail_point(Point::TokensChanged, &names_of(&roles));
        match self
            .context
            .store
            .update_state(version, &tokens_rotated(&cluster_state, &roles))
            .await
        {
            CommitResult::Committed(_) => {
                let what = format!("rotated the Swarm's join tokens for {}", names_of(&roles));
                self.reporter.emit(Level::Info, "tokens", None, what);
            }
            // They are rotated again, which does no harm.
            CommitResult::Stale | CommitResult::Unknown(_) => {}
        }
        Ok(())
    }

    /// Reads the committed revision every [`SPEC_EVERY`], so that a manager that does not lead
    /// learns of new managers, too.
    async fn refresh_spec(&mut self) {
        if self.spec_read.elapsed() < SPEC_EVERY {
            return;
        }
        self.spec_read = Instant::now();
        if let Ok(Ok(state)) = timeout(TOKENS_EVERY, self.existing_state()).await
            && let Ok(spec) = self.spec_of(&state.value.revision).await
        {
            self.shared_spec.send_replace(Arc::clone(&spec));
            self.spec = spec;
        }
    }

    async fn existing_state(&self) -> Result<Versioned<ClusterState>, JoinServiceError> {
        self.context
            .store
            .cluster_state()
            .await?
            .ok_or(JoinServiceError::NoState)
    }

    async fn observe(
        &self,
        cluster_state: &ClusterState,
    ) -> Result<(Inventory, SwarmView), JoinServiceError> {
        let time_limit = self.policy.call_timeout;
        let listed = timeout(time_limit, async {
            tokio::join!(
                self.context.provider.list(&cluster_state.uid, &[]),
                self.context.swarm.nodes()
            )
        });
        let (inventory, nodes) = listed
            .await
            .map_err(|_| JoinServiceError::ProviderTimeout)?;
        let inventory = inventory?;
        if inventory.complete {
            // Reports of machines that were replaced are deleted.
            self.boot_reports.retain(|address, generation| {
                let intended = cluster_state
                    .intent(address)
                    .is_some_and(|intent| intent.generation == generation);
                intended || is_listed(&inventory, address, generation)
            });
        }
        let nodes = identify_nodes(&nodes.map_err(JoinServiceError::Nodes)?, &inventory);
        Ok((inventory, nodes))
    }

    /// Returns the identified nodes, for a check that is repeated until machines have joined.
    async fn poll_nodes(
        &self,
        uid: &ClusterUid,
        version: StateVersion,
    ) -> Result<SwarmView, JoinServiceError> {
        let Context {
            provider,
            swarm,
            clock,
            ..
        } = &self.context;
        let poll = async {
            let nodes = swarm.nodes().await.map_err(JoinServiceError::Nodes)?;
            let fingerprint = SwarmFingerprint::new(uid, version, &nodes);
            let pace = (provider.listing_pace(), clock.now());
            let inventory = self
                .listing
                .list(pace, Some(fingerprint), provider.list(uid, &[]))
                .await?;
            Ok(identify_nodes(&nodes, &inventory))
        };
        timeout(self.policy.call_timeout, poll)
            .await
            .map_err(|_| JoinServiceError::ProviderTimeout)?
    }

    async fn spec_of(&mut self, revision: &RevisionId) -> Result<Arc<Spec>, JoinServiceError> {
        if let Some((_, spec)) = self.specs.iter().find(|(cached, _)| cached == revision) {
            return Ok(Arc::clone(spec));
        }
        let bytes = self.context.store.revision(revision).await?;
        let graph = Graph::from_bytes(&bytes)?;
        let spec = Arc::new(Spec::from_graph(&graph)?);
        if self.specs.len() >= MAX_SPECS {
            self.specs.remove(0);
        }
        self.specs.push((revision.clone(), Arc::clone(&spec)));
        Ok(spec)
    }
}

/// Returns the answer after a temporary error.
fn not_known(why: impl ToString) -> Answer {
    Answer::try_again("not-known", why)
}

/// Returns the reason to refuse a machine that the provider does not list.
fn unlisted_refusal(inventory: &Inventory, request: &JoinRequest) -> Option<TicketRejected> {
    if is_listed(inventory, &request.address, request.generation) {
        None
    } else if inventory.complete {
        Some(TicketRejected::NoMachine)
    } else {
        Some(TicketRejected::PartialListing)
    }
}

fn join_request_of(queued: &QueuedRequest, key: &TicketKey) -> JoinRequest {
    let request = &queued.request;
    let has_valid_ticket =
        request
            .ticket
            .is_of(key, &request.uid, &request.address, request.generation);
    let purpose = if request.secrets {
        JoinPurpose::Secrets
    } else {
        JoinPurpose::ToJoin
    };
    JoinRequest {
        uid: request.uid.clone(),
        address: request.address.clone(),
        generation: request.generation,
        has_valid_ticket,
        nonce: request.nonce.hash(),
        from: queued.from,
        purpose,
    }
}

/// Returns the secrets that the `setup` of the machine of `address` reads, with their fingerprints.
fn fingerprints_of(spec: &Spec, address: &Address) -> BTreeMap<String, Option<String>> {
    let names = spec.secrets_of(address).into_iter();
    names
        .map(|name| (name.to_owned(), spec.fingerprints.get(name).cloned()))
        .collect()
}

/// True if the machine of this generation exists.
fn is_listed(inventory: &Inventory, address: &Address, generation: Generation) -> bool {
    inventory
        .machines_of(address)
        .any(|machine| machine.ownership.generation == generation && !machine.state.is_terminal())
}

/// Shortens a machine's error message, and removes control characters. It is untrusted, and shown
/// on terminals.
fn presentable(mut found: BootReport) -> BootReport {
    let message = match &mut found {
        BootReport::Refused(why)
        | BootReport::DockerFails(why)
        | BootReport::Stage(_, BootStage::Warning(why) | BootStage::Failed(why)) => Some(why),
        BootReport::Health(_, failure) | BootReport::Service(ServiceReport { failure, .. }) => {
            failure.as_mut()
        }
        BootReport::CanRejoin
        | BootReport::NewNode(_)
        | BootReport::Rebalance(_)
        | BootReport::Stage(..) => None,
    };
    if let Some(message) = message {
        let plain = message.replace(char::is_control, " ");
        *message = plain.chars().take(MAX_FINDING_LETTERS).collect();
    }
    found
}

fn names_of(roles: &BTreeSet<NodeRole>) -> String {
    let name = |role: &NodeRole| match role {
        NodeRole::Manager => "managers",
        NodeRole::Worker => "workers",
    };
    roles.iter().map(name).join(" and ")
}
