//! Execution of the reconciler's effects.
//!
//! Each request is sent once. After a timeout, its result is unknown.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kit_graph::Graph;
use kit_model::{
    Action, Authority, Call, ClusterClaim, ClusterState, ClusterUid, CommitResult, EffectId, Event, Inventory,
    Leadership, MachineRequest, Now, Observation, Outcome, Policy, RevisionId, Spec, SpecStore, StateError,
    StateVersion, StoreError, SwarmView, Versioned,
};
use kit_planner::LeaseGuard;
use kit_swarm::failpoints::{Point, pass};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::context::Context;
use crate::request_log::logged;
use crate::state_directory::StateDirectory;

/// Maximum number of simultaneous requests: within the limits of providers, and enough for a full batch during one lease.
const MAX_CALLS: usize = 10;

/// Executor of one controller.
pub(crate) struct Executor {
    context: Context,
    state: Arc<StateDirectory>,
    policy: Policy,
    lease_guard: Mutex<LeaseGuard>,
    calls: Semaphore,
    /// IP addresses of members in all revisions that were read. Listings show who uses them.
    ips: Mutex<BTreeSet<IpAddr>>,
    /// Version of the cluster state in the cache.
    cached: Mutex<Option<StateVersion>>,
    /// The cluster's ID, once it is known.
    uid: Mutex<Option<ClusterUid>>,
}

impl Executor {
    pub(crate) fn new(context: Context, state: Arc<StateDirectory>, policy: Policy, uid: Option<ClusterUid>) -> Self {
        Self {
            context,
            state,
            policy,
            lease_guard: Mutex::new(LeaseGuard::closed()),
            calls: Semaphore::new(MAX_CALLS),
            ips: Mutex::new(BTreeSet::new()),
            cached: Mutex::new(None),
            uid: Mutex::new(uid),
        }
    }

    /// Replaces the lease guard that admits requests.
    pub(crate) fn publish(&self, lease_guard: LeaseGuard) {
        *self.lease_guard.lock().unwrap_or_else(PoisonError::into_inner) = lease_guard;
    }

    pub(crate) fn now(&self) -> Now {
        self.context.clock.now()
    }

    /// Returns an observation in which every source failed.
    pub(crate) fn saw_nothing(begun: Now, full: bool, why: &str) -> Observation {
        Observation {
            begun,
            leadership: Leadership::Unknown(why.to_owned()),
            cluster_state: Err(StoreError::Unavailable(why.to_owned())),
            state_unreadable: None,
            inventory: full.then(|| Err(why.to_owned())),
            swarm: full.then(|| Err(why.to_owned())),
            boot_findings: Vec::new(),
            cluster_claim: None,
        }
    }

    fn time_limit(&self) -> Duration {
        Duration::from_millis(self.policy.call_timeout_ms)
    }

    /// Observes the cluster. The cluster state is read before the machines are listed: otherwise, the listing could lack a machine that the state
    /// already expects.
    pub(crate) async fn observe(&self, id: EffectId, full: bool) -> Event {
        let begun = self.context.clock.now();
        let time_limit = self.time_limit();
        let leadership = timeout(time_limit, self.context.detector.observe())
            .await
            .unwrap_or_else(|_| Leadership::Unknown(too_long("Docker", time_limit)));
        // Without a leader, the Swarm answers no request, and waiting for it would delay the next observation.
        let leaderless = match &leadership {
            Leadership::NoLeader(why) | Leadership::Unknown(why) => Some(why.clone()),
            Leadership::Leader | Leadership::Follower(_) => None,
        };
        let read = match &leaderless {
            Some(why) => Err(StoreError::Unavailable(why.clone())),
            None => timeout(time_limit, self.context.store.cluster_state())
                .await
                .unwrap_or_else(|_| Err(StoreError::Unavailable(too_long("the Swarm", time_limit)))),
        };
        let state_unreadable = match &read {
            Err(StoreError::TooNew { format }) => Some(StateError::TooNew { format: *format }),
            _ => None,
        };
        if let Ok(Some(cluster_state)) = &read {
            self.remember(cluster_state);
        }
        let boot_findings = timeout(time_limit, self.context.host.boot_findings()).await.unwrap_or_default();
        let mut observation = Observation {
            begun,
            leadership,
            cluster_state: read,
            state_unreadable,
            inventory: None,
            swarm: None,
            boot_findings,
            cluster_claim: None,
        };
        if full {
            let cluster_claim = self.cluster_claim().await;
            let unclaimed = match &cluster_claim {
                Ok(_) => format!("cluster {} does not exist", self.context.cluster),
                Err(why) => format!("cannot check if cluster {} exists: {why}", self.context.cluster),
            };
            observation.cluster_claim = cluster_claim.ok().flatten();
            let uid = match &observation.cluster_state {
                Ok(Some(cluster_state)) => Some(cluster_state.value.uid.clone()),
                _ => observation.cluster_claim.as_ref().map(|cluster_claim| cluster_claim.uid.clone()),
            };
            if uid.is_some() {
                uid.clone_into(&mut self.uid.lock().unwrap_or_else(PoisonError::into_inner));
            }
            let (inventory, swarm) = tokio::join!(
                async {
                    match &uid {
                        Some(uid) => self.list(uid).await,
                        None => Err(unclaimed),
                    }
                },
                async {
                    match leaderless {
                        Some(why) => Err(why),
                        None => self.nodes().await,
                    }
                },
            );
            observation.inventory = Some(inventory);
            observation.swarm = Some(swarm);
        }
        Event::Observed(id, Box::new(observation))
    }

    async fn cluster_claim(&self) -> Result<Option<ClusterClaim>, String> {
        let time_limit = self.time_limit();
        match timeout(time_limit, self.context.provider.cluster_claim(&self.context.cluster)).await {
            Ok(answer) => answer.map_err(|error| error.to_string()),
            Err(_) => Err(too_long("the provider", time_limit)),
        }
    }

    async fn list(&self, uid: &ClusterUid) -> Result<Arc<Inventory>, String> {
        let ips: Vec<IpAddr> = self.ips.lock().unwrap_or_else(PoisonError::into_inner).iter().copied().collect();
        let time_limit = self.time_limit();
        match timeout(time_limit, self.context.provider.list(uid, &ips)).await {
            Ok(Ok(inventory)) => Ok(Arc::new(inventory)),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(too_long("the provider", time_limit)),
        }
    }

    async fn nodes(&self) -> Result<Arc<SwarmView>, String> {
        let time_limit = self.time_limit();
        timeout(time_limit, self.context.swarm.nodes())
            .await
            .unwrap_or_else(|_| Err(too_long("the Swarm", time_limit)))
            .map(Arc::new)
    }

    /// Caches each version of the cluster state once, for quorum recovery.
    fn remember(&self, cluster_state: &Versioned<ClusterState>) {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        // After an error, the next observation tries again.
        if *cached != Some(cluster_state.version) && self.state.cache_state(cluster_state).is_ok() {
            *cached = Some(cluster_state.version);
        }
    }

    /// Reads a revision from the cache or the Swarm.
    pub(crate) async fn load(&self, id: EffectId, revision: RevisionId) -> Event {
        let loaded = self.spec(&revision).await;
        Event::Revision(id, revision, loaded)
    }

    async fn spec(&self, revision: &RevisionId) -> Result<Arc<Spec>, String> {
        if let Ok(spec) = self.cached_spec(revision).await {
            return Ok(spec);
        }
        let time_limit = self.time_limit();
        let bytes = timeout(time_limit, self.context.store.revision(revision))
            .await
            .map_err(|_| too_long("the Swarm", time_limit))?
            .map_err(|error| error.to_string())?;
        let spec = spec_of(&bytes, revision)?;
        // After an error, it is read again after a restart.
        let _ = self.state.revisions().put_revision(revision, &bytes).await;
        if let Some(cluster_state) = self.state.cached_state() {
            let named: Vec<RevisionId> = cluster_state.value.revisions().cloned().collect();
            // After an error, the next revision tries again.
            let _ = self.state.revisions().prune_unnamed(&named);
        }
        Ok(self.known(spec))
    }

    /// Returns the specification of a revision in the cache.
    pub(crate) async fn cached_spec(&self, revision: &RevisionId) -> Result<Arc<Spec>, String> {
        let bytes = self.state.revisions().revision(revision).await.map_err(|error| error.to_string())?;
        Ok(self.known(spec_of(&bytes, revision)?))
    }

    fn known(&self, spec: Spec) -> Arc<Spec> {
        let ips = spec.members.values().filter_map(|member| member.ip);
        self.ips.lock().unwrap_or_else(PoisonError::into_inner).extend(ips);
        Arc::new(spec)
    }

    /// Writes the first revision, which is in the machine's boot files, and then the first cluster state.
    pub(crate) async fn create_state(
        &self,
        id: EffectId,
        cluster_state: &ClusterState,
        revision: &RevisionId,
    ) -> Event {
        pass(Point::FirstStateToWrite, "");
        let write = async {
            match self.state.revisions().revision(revision).await {
                Ok(bytes) => match self.context.store.put_revision(revision, &bytes).await {
                    Ok(()) => {
                        pass(Point::FirstRevisionPut, "");
                        self.context.store.create_state(cluster_state).await
                    }
                    Err(error) => CommitResult::Unknown(format!("cannot store the revision: {error}")),
                },
                Err(error) => CommitResult::Unknown(format!("the first revision is missing on this machine: {error}")),
            }
        };
        Event::Committed(id, self.committed(write).await)
    }

    /// Replaces the cluster state.
    pub(crate) async fn commit(&self, id: EffectId, base: StateVersion, cluster_state: &ClusterState) -> Event {
        pass(Point::StateToWrite, cluster_state.lease.word());
        let result = self.committed(self.context.store.update_state(base, cluster_state)).await;
        pass(Point::StateConfirmed, cluster_state.lease.word());
        Event::Committed(id, result)
    }

    async fn committed(&self, write: impl Future<Output = CommitResult>) -> CommitResult {
        let time_limit = self.time_limit();
        timeout(time_limit, write).await.unwrap_or_else(|_| CommitResult::Unknown(too_long("the Swarm", time_limit)))
    }

    /// Sends a request once. The provider asks the lease guard right before that.
    pub(crate) async fn send(&self, call: Call) -> Event {
        let uid = self.uid.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let Some(uid) = uid else {
            return Event::Called(call.id, Outcome::NotSent("the cluster's ID is not known yet".to_owned()));
        };
        let Ok(_turn) = self.calls.acquire().await else {
            return Event::Called(call.id, Outcome::NotSent("the controller is stopping".to_owned()));
        };
        let admission = || {
            let lease_guard = *self.lease_guard.lock().unwrap_or_else(PoisonError::into_inner);
            let admitted = lease_guard.admit(&call, &self.policy, self.context.clock.now());
            if admitted.is_ok() {
                pass(Point::CallAdmitted, call.action.verb());
            }
            admitted.map_err(|refusal| refusal.to_string())
        };
        pass(Point::CallToSend, call.action.verb());
        let time_limit = self.time_limit();
        // Before the lease guard is asked, which must be last.
        let call = match self.with_join_ticket(&call).await {
            Ok(None) => call.clone(),
            Ok(Some(whole)) => whole,
            Err(why) => return Event::Called(call.id, Outcome::NotSent(why)),
        };
        let send = async {
            let sent = async {
                if call.action.is_for_swarm() {
                    self.context.swarm.send(&call, &admission).await
                } else {
                    self.context.provider.send(&uid, &call, &admission).await
                }
            };
            timeout(time_limit, sent).await.unwrap_or_else(|_| Outcome::Unknown(too_long("the provider", time_limit)))
        };
        let outcome = logged(&call, send).await;
        pass(Point::CallAnswered, call.action.verb());
        Event::Called(call.id, outcome)
    }

    /// Adds the join ticket to the request for a new machine. None if the request needs no change. During quorum recovery, a machine gets no ticket,
    /// because it continues as the same node.
    async fn with_join_ticket(&self, call: &Call) -> Result<Option<Call>, String> {
        let (Action::CreateMachine(request), Authority::Lease(_)) = (&call.action, call.authority) else {
            return Ok(None);
        };
        let time_limit = self.time_limit();
        let entry = timeout(time_limit, self.context.swarm.entry(&request.boot))
            .await
            .unwrap_or_else(|_| Err(too_long("the Swarm", time_limit)))
            .map_err(|why| format!("cannot create its join ticket: {why}"))?;
        pass(Point::TicketCreated, call.action.verb());
        Ok(entry.map(|entry| {
            let mut request = MachineRequest::clone(request);
            request.boot.entry = Some(Box::new(entry));
            Call { action: Action::CreateMachine(Arc::new(request)), ..call.clone() }
        }))
    }

    /// Stops the Docker Engine of this machine.
    pub(crate) async fn stop_engine(&self, id: EffectId) -> Event {
        pass(Point::EngineToStop, "");
        let time_limit = self.time_limit();
        let stopped = timeout(time_limit, self.context.swarm.stop_local_engine())
            .await
            .unwrap_or_else(|_| Err(too_long("Docker", time_limit)));
        pass(Point::EngineStopped, "");
        Event::EngineStopped(id, stopped)
    }

    /// Starts the Docker Engine of this machine, if it does not run.
    pub(crate) async fn start_engine(&self, id: EffectId) -> Event {
        pass(Point::EngineToStart, "");
        let time_limit = self.time_limit();
        let started = timeout(time_limit, self.context.swarm.start_local_engine())
            .await
            .unwrap_or_else(|_| Err(too_long("Docker", time_limit)));
        pass(Point::EngineStarted, "");
        Event::EngineStarted(id, started)
    }
}

/// Returns the specification in `bytes`, if they are the graph of `revision`.
pub(crate) fn spec_of(bytes: &[u8], revision: &RevisionId) -> Result<Spec, String> {
    let graph = Graph::from_bytes(bytes).map_err(|error| error.to_string())?;
    if graph.hash != revision.as_str() {
        return Err(format!("expected graph {revision}, found {}", graph.hash));
    }
    Spec::from_graph(&graph).map_err(|error| error.to_string())
}

fn too_long(who: &str, time_limit: Duration) -> String {
    format!("{who} did not answer within {} s", time_limit.as_secs())
}

#[cfg(test)]
pub(crate) mod tests;
