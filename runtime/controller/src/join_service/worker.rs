//! Worker of the join service. It answers all waiting requests together: one observation, one write
//! of the cluster state, and then the answers. Between these batches, it rotates join tokens that
//! were used.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use kit_graph::{Secrets, Value};
use kit_join::{Answer, JoinGrant, Request};
use kit_model::{
    Address, BootReport, BootStage, ClusterState, CommitResult, EnsembleOrders, EnsembleReport,
    Generation, Inventory, Leadership, Level, Machine, NodeRole, OperationKind, Policy, RevisionId,
    Spec, StateVersion, StoppedUpdate, SwarmPin, SwarmView, TicketKey, Versioned,
};
use kit_planner::{
    JoinPurpose, JoinRequest, TicketRejected, ensemble_reports, identify_nodes, membership,
    precheck, redeem, tokens_rotated, tokens_to_rotate,
};
use kit_swarm::failpoints::{Point, fail_point};
use tokio::sync::{OnceCell, mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::JoinService;
use super::error::JoinServiceError;
use crate::paced_listing::SwarmFingerprint;

/// Longest pause between batches, so that more requests share one write, and the controller can
/// write the cluster state in between.
const ROUND_EVERY: Duration = Duration::from_secs(1);

/// Pause for each request of a batch in a new cluster, whose managers each need a batch of their
/// own, and the number of such batches.
const PAUSE_PER_REQUEST: Duration = Duration::from_millis(50);
const QUICK_ROUNDS: u32 = 30;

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
    Redeemed(NodeRole, Option<kit_model::JoinDrained>),
    /// The machine gets the secrets that its `setup` reads in this revision.
    Secrets(Arc<Spec>),
    Refused(TicketRejected),
    /// Temporary error.
    Failed(String),
}

/// Machines, and the nodes that they identify.
type Seen = (Arc<Inventory>, SwarmView);

/// Observations that the reports of one batch share. Each is made once, when it is needed.
#[derive(Default)]
struct BatchContext {
    cluster_state: OnceCell<Result<Versioned<ClusterState>, Arc<JoinServiceError>>>,
    seen: OnceCell<Result<Seen, Arc<JoinServiceError>>>,
    pin: OnceCell<SwarmPin>,
}

impl JoinService {
    /// Answers requests until the queue is closed. `own` is the IP address of this manager.
    pub(super) async fn answer_queue(&self, own: IpAddr, mut queue: mpsc::Receiver<QueuedRequest>) {
        let mut tokens_at = Instant::now() + TOKENS_EVERY;
        let mut quick_rounds = 0..QUICK_ROUNDS;
        let (mut trouble, mut spec_read) = (None, Instant::now());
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
                    self.emit(Level::Warn, "tokens", None, what);
                }
                trouble = failed;
                // So a manager that does not lead learns of new managers, too.
                if spec_read.elapsed() >= SPEC_EVERY {
                    spec_read = Instant::now();
                    if let Ok(Ok(state)) = timeout(TOKENS_EVERY, self.existing_state()).await {
                        self.follow_revision(&state.value).await;
                    }
                }
                tokens_at = Instant::now() + TOKENS_EVERY;
            }
            match timeout_at(tokens_at, queue.recv()).await {
                Ok(Some(first)) => {
                    let mut waiting = vec![first];
                    while let Ok(next) = queue.try_recv() {
                        waiting.push(next);
                    }
                    let requests = waiting.len() as u32;
                    let is_creation = waiting
                        .iter()
                        .all(|queued| queued.request.generation == Generation(0));
                    self.answer_batch(own, waiting).await;
                    // One machine must not be able to cause listings at this rate for long.
                    sleep(if is_creation && quick_rounds.next().is_some() {
                        (PAUSE_PER_REQUEST * requests).min(ROUND_EVERY)
                    } else {
                        ROUND_EVERY
                    })
                    .await;
                }
                Ok(None) => return,
                Err(_) => {}
            }
        }
    }

    /// Answers a batch of requests.
    async fn answer_batch(&self, own: IpAddr, waiting: Vec<QueuedRequest>) {
        let not_here = match self.context.detector.observe().await {
            Leadership::Leader => None,
            Leadership::Follower(leader) => {
                Some(leader.and_then(|leader| self.spec().members.get(&leader)?.ip))
            }
            Leadership::NoLeader(_) | Leadership::NotManager | Leadership::Unknown(_) => Some(None),
        };
        if let Some(leader) = not_here {
            for queued in waiting {
                let _ = queued.answer.send(Answer::NotLeader { leader });
            }
            return;
        }
        let (reports, waiting): (Vec<_>, _) = waiting
            .into_iter()
            .partition(|queued| queued.request.found.is_some());
        // Join requests first.
        self.let_in(own, waiting).await;
        let context = BatchContext::default();
        for queued in reports {
            let answer = self.handle_report(&queued, &context).await;
            let _ = queued.answer.send(answer.unwrap_or_else(not_known));
        }
    }

    async fn let_in(&self, own: IpAddr, waiting: Vec<QueuedRequest>) {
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
            let answer = self
                .answer(own, &queued, found)
                .await
                .unwrap_or_else(not_known);
            // If the machine is gone, it asks again and gets the same answer.
            let _ = queued.answer.send(answer);
        }
    }

    /// Returns the policy with the lifetime of tickets that the committed revision needs.
    pub(super) fn ticket_policy(&self) -> Policy {
        Policy {
            ticket_lifetime: self.spec().ticket_lifetime(self.policy.ticket_lifetime),
            ..self.policy.clone()
        }
    }

    /// Handles the report of one machine. Its ticket proves its identity, even if it is old. The
    /// report is only stored: a person must approve what follows from it.
    async fn handle_report(
        &self,
        queued: &QueuedRequest,
        context: &BatchContext,
    ) -> Result<Answer, JoinServiceError> {
        let join_request = join_request_of(queued, self.key().await?);
        // Before any observation.
        if !join_request.has_valid_ticket {
            return Ok(self.refuse(queued, &TicketRejected::WrongTicket, false));
        }
        let read = || async { self.existing_state().await.map_err(Arc::new) };
        let cluster_state = context.cluster_state.get_or_init(read).await;
        let cluster_state = &cluster_state.as_ref().map_err(Arc::clone)?.value;
        if let Some(why) = self
            .report_refusal(&join_request, queued, cluster_state, context)
            .await?
        {
            return Ok(self.refuse(queued, &why, false));
        }
        let Some(found) = queued.request.found.clone().map(presentable) else {
            return Ok(Answer::Stored {});
        };
        let mut script = None;
        if let BootReport::Health(..) = found {
            script = self.awaited_health_script(&join_request, cluster_state);
            if script.is_none() {
                return Ok(Answer::Stored {});
            }
        }
        let (level, kind, what) = describe(&found);
        let is_ensemble = matches!(found, BootReport::Ensemble(_));
        if self
            .boot_reports
            .record(&join_request.address, join_request.generation, found)
        {
            self.emit(level, kind, Some(&join_request.address), what);
        }
        if is_ensemble {
            let pin = context.pin.get_or_try_init(|| self.tokens.pin()).await?;
            return self
                .ensemble_orders(&join_request.address, cluster_state, pin.clone())
                .await;
        }
        Ok(script.map_or(Answer::Stored {}, |script| Answer::Health { script }))
    }

    /// Returns the `health` script of the committed revision, if an update waits for this machine.
    fn awaited_health_script(
        &self,
        machine: &JoinRequest,
        cluster_state: &ClusterState,
    ) -> Option<Value> {
        let intent = cluster_state.intent(&machine.address)?;
        let is_awaited =
            intent.kind == OperationKind::Update && intent.generation == machine.generation;
        let script = self
            .spec()
            .group_of(&machine.address)?
            .health
            .as_deref()?
            .clone();
        is_awaited.then(|| Value::Script(Box::new(script)))
    }

    /// Returns the orders for the machine of an ensemble.
    async fn ensemble_orders(
        &self,
        address: &Address,
        cluster_state: &ClusterState,
        pin: SwarmPin,
    ) -> Result<Answer, JoinServiceError> {
        let committed = self.spec();
        let ensembles = ensemble_reports(&self.boot_reports.all());
        let membership = membership(cluster_state, &committed, &ensembles, address);
        // While an update is stopped, machines are created from the last good revision.
        let is_stopped = |stopped: &StoppedUpdate| stopped.revision == cluster_state.revision;
        let last_good = cluster_state.last_good.get(address.group());
        let revision = last_good.filter(|_| {
            cluster_state
                .stopped_updates
                .get(address.group())
                .is_some_and(is_stopped)
        });
        let spec = self
            .spec_of(revision.unwrap_or(&cluster_state.revision))
            .await?;
        let ensemble = spec
            .group_of(address)
            .and_then(|group| group.ensemble.as_ref());
        let (membership, ensemble) = membership
            .zip(ensemble)
            .ok_or(JoinServiceError::NoMembers)?;
        let orders = Box::new(EnsembleOrders {
            authorized_keys: committed.monitoring.authorized_keys.clone(),
            membership,
            scripts: ensemble.scripts.clone(),
            managers: committed.manager_ips(),
            pin,
        });
        Ok(Answer::Orders { orders })
    }

    /// Returns the reason if a report with a valid ticket is refused.
    async fn report_refusal(
        &self,
        join_request: &JoinRequest,
        queued: &QueuedRequest,
        cluster_state: &ClusterState,
        context: &BatchContext,
    ) -> Result<Option<TicketRejected>, JoinServiceError> {
        if join_request.uid != cluster_state.uid {
            return Ok(Some(TicketRejected::WrongTicket));
        }
        self.follow_revision(cluster_state).await;
        let member = self
            .spec()
            .members
            .get(&join_request.address)
            .and_then(|member| member.ip);
        // A member that leaves its ensemble still reports.
        let leaving = || {
            let members = cluster_state.ensembles.get(join_request.address.group())?;
            Some(members.get(join_request.address.within_group()?)?.ip)
        };
        let sender = (join_request.generation, queued.from);
        if let Some(BootReport::Health(generation, _)) = queued.request.found {
            if generation != join_request.generation {
                return Ok(Some(TicketRejected::OtherAddress));
            }
            // These reports are frequent, so only the first one needs a listing.
            if member == Some(queued.from)
                || self.listed_senders.lock().get(&join_request.address) == Some(&sender)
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
        if let Some(BootReport::Ensemble(report)) = &queued.request.found {
            // No listing for these frequent reports. The planner compares the generation with that
            // of the machine.
            let is_own = report.generation == join_request.generation;
            let has_ensemble = self
                .spec()
                .group_of(&join_request.address)
                .is_some_and(|group| group.ensemble.is_some());
            return Ok((!is_own || !has_ensemble).then_some(TicketRejected::NotIntended));
        }
        // The ticket of a replaced machine is still valid, and the machine may boot once more.
        if !needs_listing
            && cluster_state
                .intent(&join_request.address)
                .is_some_and(|intent| intent.generation == join_request.generation)
        {
            return Ok(None);
        }
        let observe = || async { self.observe(cluster_state, None).await.map_err(Arc::new) };
        let seen = context.seen.get_or_init(observe).await;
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
                .lock()
                .insert(join_request.address.clone(), sender);
        }
        Ok(unlisted_refusal(inventory, join_request))
    }

    /// Decides about join requests, and writes the cluster state before it returns.
    async fn found(
        &self,
        waiting: &[QueuedRequest],
    ) -> Result<Vec<RequestResult>, JoinServiceError> {
        let key = self.key().await?;
        let requests: Vec<JoinRequest> = waiting
            .iter()
            .map(|queued| join_request_of(queued, key))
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
        &self,
        cluster_state: &ClusterState,
        requests: &[JoinRequest],
    ) -> Result<(Vec<RequestResult>, ClusterState), JoinServiceError> {
        self.follow_revision(cluster_state).await;
        let policy = self.ticket_policy();
        let mut after = cluster_state.clone();
        let mut found = Vec::with_capacity(requests.len());
        let mut seen: Option<Seen> = None;
        for one in requests {
            let now = self.context.clock.now();
            let revision = match precheck(&after, one, &policy, now) {
                Ok(()) => after
                    .intent(&one.address)
                    .ok_or(JoinServiceError::Conflict)?
                    .revision
                    .clone(),
                Err(why) => {
                    found.push(RequestResult::Refused(why));
                    continue;
                }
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
                None => seen.insert(self.observe(cluster_state, None).await?),
            };
            match redeem(&after, &spec, inventory, nodes, one, &policy, now) {
                Ok(redeemed) => {
                    if let Some(journal) = redeemed.journal {
                        after = *journal;
                    }
                    found.push(match one.purpose {
                        JoinPurpose::ToJoin => {
                            RequestResult::Redeemed(redeemed.role, after.join_drained(&one.address))
                        }
                        JoinPurpose::Secrets => RequestResult::Secrets(Arc::clone(&spec)),
                    });
                }
                Err(why) => found.push(RequestResult::Refused(why)),
            }
        }
        Ok((found, after))
    }

    async fn answer(
        &self,
        own: IpAddr,
        queued: &QueuedRequest,
        found: RequestResult,
    ) -> Result<Answer, JoinServiceError> {
        let (address, ip) = (&queued.request.address, queued.from);
        Ok(match found {
            RequestResult::Refused(why) => self.refuse(queued, &why, why.passes()),
            RequestResult::Failed(why) => not_known(why),
            RequestResult::Secrets(spec) => {
                let secrets = self.secrets(&spec, address).await?;
                let names = spec.secrets_of(address).iter().join(", ");
                let what = format!("machine at {ip} got the secrets of its setup script: {names}");
                self.emit(Level::Info, "secrets", Some(address), what);
                Answer::Secrets { secrets }
            }
            RequestResult::Redeemed(role, drained) => {
                let token = self.tokens.token(role).await?;
                let role = name_of(&role);
                let what = format!(
                    "machine at {ip} used its join ticket, and joins the Swarm as a {role}"
                );
                self.emit(Level::Info, "let-in", Some(address), what);
                self.boot_reports.forget(address);
                // Docker only tries the first address, so it must be that of the leader.
                let managers = std::iter::once(own).chain(self.spec().manager_ips());
                Answer::Granted(JoinGrant {
                    token,
                    managers: managers.unique().collect(),
                    ip,
                    data_path_ip: self.spec().data_path_ip(address),
                    drained,
                })
            }
        })
    }

    /// Logs the refusal of a request, and returns its answer.
    fn refuse(&self, queued: &QueuedRequest, why: &TicketRejected, passes: bool) -> Answer {
        // Without a valid ticket, the member in the request is not logged.
        let proven = (*why != TicketRejected::WrongTicket).then_some(&queued.request.address);
        self.refusal(proven, queued.from, why, passes)
    }

    /// The same for a request from `from`, whose ticket is that of the member `proven`.
    pub(super) fn refusal(
        &self,
        proven: Option<&Address>,
        from: IpAddr,
        why: &TicketRejected,
        passes: bool,
    ) -> Answer {
        let (code, message) = (why.code().to_owned(), why.to_string());
        if !why.is_queued() {
            self.log_refusal(proven, from, &code, &message);
        }
        Answer::Refused {
            code,
            message,
            passes,
        }
    }

    /// Returns the secrets that the `setup` of the machine of `address` reads.
    async fn secrets(&self, spec: &Spec, address: &Address) -> Result<Secrets, JoinServiceError> {
        let mut secrets = Vec::new();
        for name in spec.secrets_of(address) {
            let secret = match spec.fingerprints.get(name) {
                Some(fingerprint) => self.tokens.secret(fingerprint).await?,
                None => None,
            };
            let missing = || JoinServiceError::MissingSecret(name.to_owned());
            secrets.push((name.to_owned(), secret.ok_or_else(missing)?));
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
        let (_, nodes) = self.observe(&cluster_state, Some(version)).await?;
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
        let names = roles
            .iter()
            .map(|role| format!("{}s", name_of(role)))
            .join(" and ");
        fail_point(Point::TokensChanged, &names);
        let rotated = tokens_rotated(&cluster_state, &roles);
        // Without the commit they are rotated again, which does no harm.
        if let CommitResult::Committed(_) = self.context.store.update_state(version, &rotated).await
        {
            let what = format!("rotated the Swarm's join tokens for {names}");
            self.emit(Level::Info, "tokens", None, what);
        }
        Ok(())
    }

    /// Reads the committed revision, which has the managers. After an error, the last one stays.
    async fn follow_revision(&self, cluster_state: &ClusterState) {
        if let Ok(spec) = self.spec_of(&cluster_state.revision).await {
            *self.spec.lock() = spec;
        }
    }

    pub(super) async fn existing_state(&self) -> Result<Versioned<ClusterState>, JoinServiceError> {
        self.context
            .store
            .cluster_state()
            .await?
            .ok_or(JoinServiceError::NoState)
    }

    /// Returns the machines and the identified nodes. A check that is repeated passes the `version`
    /// of the cluster state, and may then get an earlier listing.
    pub(super) async fn observe(
        &self,
        cluster_state: &ClusterState,
        version: Option<StateVersion>,
    ) -> Result<Seen, JoinServiceError> {
        let (provider, uid) = (&self.context.provider, &cluster_state.uid);
        let observation = async {
            let nodes = async {
                self.context
                    .swarm
                    .nodes()
                    .await
                    .map_err(JoinServiceError::Nodes)
            };
            let listing = provider.list(uid, &[]);
            let Some(version) = version else {
                let (inventory, nodes) = tokio::join!(listing, nodes);
                return Ok((Arc::new(inventory?), nodes?));
            };
            let nodes = nodes.await?;
            let pace = (provider.listing_pace(), self.context.clock.now());
            let swarm = SwarmFingerprint::new(uid, version, &nodes);
            let inventory = self.listing.list(pace, Some(swarm), listing).await?;
            Ok::<_, JoinServiceError>((inventory, nodes))
        };
        let observed = timeout(self.policy.call_timeout, observation).await;
        let (inventory, nodes) = observed.map_err(|_| JoinServiceError::ProviderTimeout)??;
        if inventory.complete && version.is_none() {
            // Reports of machines that were replaced are deleted.
            self.boot_reports.retain(|address, generation| {
                let intended = cluster_state
                    .intent(address)
                    .is_some_and(|intent| intent.generation == generation);
                intended || is_listed(&inventory, address, generation)
            });
        }
        let nodes = identify_nodes(&nodes, &inventory);
        Ok((inventory, nodes))
    }

    pub(super) async fn spec_of(
        &self,
        revision: &RevisionId,
    ) -> Result<Arc<Spec>, JoinServiceError> {
        if let Some(spec) = self
            .specs
            .lock()
            .iter()
            .find(|spec| spec.revision == *revision)
        {
            return Ok(Arc::clone(spec));
        }
        let bytes = self.context.store.revision(revision).await?;
        let spec = Arc::new(crate::spec_of(&bytes, revision)?);
        let mut specs = self.specs.lock();
        specs.insert(0, Arc::clone(&spec));
        specs.truncate(MAX_SPECS);
        Ok(spec)
    }
}

/// Returns the level, the kind and the message of the event for a report.
fn describe(report: &BootReport) -> (Level, &'static str, String) {
    let info = |kind, what: &str| (Level::Info, kind, what.to_owned());
    let warn = |what: &str| (Level::Warn, "boot-finding", what.to_owned());
    match report {
        BootReport::Health(_, Some(why)) => info("health", why),
        BootReport::Health(_, None) => info("health", "the script `health` has passed"),
        BootReport::CanRejoin => warn("machine boots normally"),
        BootReport::NewNode(why @ kit_model::NewNodeReason::NoState) => {
            warn(&format!("machine cannot return as its node: {why}"))
        }
        BootReport::NewNode(why) => warn(&format!("machine does not start Docker: {why}")),
        BootReport::Refused(why) => warn(&format!("machine does not start Docker: {why}")),
        BootReport::DockerFails(why) => warn(&format!("Docker fails at every start: {why}")),
        BootReport::Ensemble(ensemble) => match &ensemble.failure {
            Some(why) => info("service", &format!("ensemble member is not healthy: {why}")),
            None => info("service", "ensemble member is healthy"),
        },
        BootReport::Rebalance(_) => warn("the provider recommends replacing this spot instance"),
        BootReport::Stage(_, stage) => match stage {
            BootStage::Setup => info("boot-setup", "the setup script is running"),
            BootStage::SetupDone => info("boot-setup", "the setup script succeeded"),
            BootStage::Packages => info("boot-packages", "a package manager is running"),
            BootStage::PackagesDone => info("boot-packages", "no package manager is running"),
            BootStage::Warning(why) => warn(why),
            BootStage::Failed(why) => warn(&format!("boot failed, and is repeated: {why}")),
        },
    }
}

/// Returns the answer after a temporary error.
pub(super) fn not_known(why: impl ToString) -> Answer {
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

pub(super) fn has_valid_ticket(request: &Request, key: &TicketKey) -> bool {
    request
        .ticket
        .is_of(key, &request.uid, &request.address, request.generation)
}

fn join_request_of(queued: &QueuedRequest, key: &TicketKey) -> JoinRequest {
    let request = &queued.request;
    let purpose = if request.secrets {
        JoinPurpose::Secrets
    } else {
        JoinPurpose::ToJoin
    };
    JoinRequest {
        uid: request.uid.clone(),
        address: request.address.clone(),
        generation: request.generation,
        has_valid_ticket: has_valid_ticket(request, key),
        nonce: request.nonce.hash(),
        from: queued.from,
        purpose,
    }
}

/// True if the machine of this generation exists.
fn is_listed(inventory: &Inventory, address: &Address, generation: Generation) -> bool {
    inventory
        .machines_of(address)
        .any(|machine| machine.ownership.generation == generation && !machine.state.is_terminal())
}

/// Shortens a machine's error message, and removes its markup. It is untrusted, and shown on
/// terminals and in chats.
fn presentable(mut found: BootReport) -> BootReport {
    let message = match &mut found {
        BootReport::Refused(why)
        | BootReport::DockerFails(why)
        | BootReport::Stage(_, BootStage::Warning(why) | BootStage::Failed(why)) => Some(why),
        BootReport::Health(_, failure) | BootReport::Ensemble(EnsembleReport { failure, .. }) => {
            failure.as_mut()
        }
        BootReport::CanRejoin
        | BootReport::NewNode(_)
        | BootReport::Rebalance(_)
        | BootReport::Stage(..) => None,
    };
    if let Some(message) = message {
        *message = kit_model::plain_text(message, MAX_FINDING_LETTERS);
    }
    found
}

fn name_of(role: &NodeRole) -> &'static str {
    match role {
        NodeRole::Manager => "manager",
        NodeRole::Worker => "worker",
    }
}
