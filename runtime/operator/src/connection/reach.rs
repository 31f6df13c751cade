//! Search for a manager through which the cluster state can be read. Commands use
//! [`Operator::reach_for`].

use std::error::Error as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use kit_model::{
    Address, ClusterState, HostState, Inventory, Kitc, LeaderDetector, Leadership, Spec,
    StateStore, StoreError, SwarmControl, Versioned,
};
use kit_provider::AccessError;
use kit_swarm::{Engine, ManagerEngine, is_no_leader_error};
use kit_system::{OperatorError, ResultExt as _, codes};
use tokio::time::{Instant, sleep, timeout};

use super::Endpoints;
use super::candidates::Candidates;
use super::search::NOT_CONNECTED;
use crate::{Operator, Result, Route};

/// Maximum number of members that are asked at a time: the most managers that Docker recommends.
const MAX_ASKED: usize = 7;

/// Time for the answer of the leader, once another manager has answered.
const LEADER_PATIENCE: Duration = Duration::from_secs(3);

/// Time for the last leader to answer, before the other managers are asked too.
const LEADER_HEAD_START: Duration = Duration::from_millis(500);

/// Time for which Docker's client waits for a Swarm leader. An election takes 10 to 20 s, and a
/// request to a manager can hang for 30 s during it.
const ELECTION_PATIENCE: Duration = Duration::from_secs(90);

/// A manager that answered.
#[derive(Clone)]
pub(crate) struct Reached {
    /// The manager.
    pub(crate) via: Address,
    /// The Swarm leader, as it reports.
    pub(crate) leader: Option<Address>,
    pub(crate) cluster_state: Option<Versioned<ClusterState>>,
    pub(crate) engine: Arc<dyn ManagerApi>,
}

/// Docker Engine of a real or a simulated manager.
pub(crate) trait ManagerApi: LeaderDetector + SwarmControl + StateStore {}

impl<T: LeaderDetector + SwarmControl + StateStore> ManagerApi for T {}

/// The error of each manager that was asked.
#[derive(Debug, thiserror::Error)]
#[error("no manager answers")]
struct ManagerErrors(Vec<(Address, AccessError)>);

/// Returns the causes of an error of [`Operator::reach`], except those of managers that have
/// answered that the Swarm has no leader.
pub(crate) fn connection_errors(error: &OperatorError) -> Vec<String> {
    let source = error.source().and_then(|source| source.downcast_ref());
    source
        .into_iter()
        .flat_map(|ManagerErrors(errors)| errors)
        .filter(|(_, error)| !matches!(error, AccessError::NoLeader(_)))
        .map(describe)
        .collect()
}

/// True if a manager has answered [`Operator::reach`] that the Swarm has no leader.
fn is_election(error: &OperatorError) -> bool {
    let source = error.source().and_then(|source| source.downcast_ref());
    source.is_some_and(|ManagerErrors(errors)| {
        let mut errors = errors.iter();
        errors.any(|(_, error)| matches!(error, AccessError::NoLeader(_)))
    })
}

fn describe((manager, error): &(Address, AccessError)) -> String {
    format!("{manager}: {error}")
}

/// Classifies an error that quotes Docker.
fn docker_error(message: String) -> AccessError {
    match is_no_leader_error(&message) {
        true => AccessError::NoLeader(message),
        false => AccessError::Unavailable(message),
    }
}

impl Operator {
    /// Connects to the Docker Engine of `member`.
    async fn api_of(&self, member: &Address) -> Result<Arc<dyn ManagerApi>, AccessError> {
        match &*self.endpoints {
            Endpoints::Simulated(cloud) => Ok(Arc::new(cloud.file.on_member(member.clone()))),
            _ => Ok(self.engine_of(member).await?),
        }
    }

    /// The same for a real machine.
    pub(super) async fn engine_of(
        &self,
        member: &Address,
    ) -> Result<Arc<ManagerEngine>, AccessError> {
        match &*self.endpoints {
            Endpoints::OnManager(manager) if manager.member == *member => {
                Ok(Arc::clone(&manager.engine))
            }
            Endpoints::ThroughManager(remote) if remote.current() == member => {
                Ok(Arc::clone(&remote.engine))
            }
            Endpoints::Direct(machines) => {
                // The name may belong to a new cluster by now.
                let claim = self.provider.cluster_claim(&self.cluster).await?;
                let claim =
                    claim.ok_or_else(|| format!("cluster {} does not exist", self.cluster))?;
                let socket = machines.engine_socket(member).await?;
                let engine = Engine::at(&socket)
                    .with_place(member.to_string())
                    .with_connect_time(machines.connect_time())
                    .with_patience();
                let engine = ManagerEngine::without_unit(engine, claim.uid.clone());
                let engine = Arc::new(engine.map_err(AccessError::other)?);
                let mut known = self.engines.lock();
                Ok(Arc::clone(
                    known.entry((socket, claim.uid)).or_insert(engine),
                ))
            }
            Endpoints::ProviderOnly { errors, .. } => Err(errors
                .lock()
                .get(member)
                .cloned()
                .map_or(NOT_CONNECTED.into(), docker_error)),
            _ => Err("not reachable from this machine".into()),
        }
    }

    /// Checks that the machine of `member` runs, if this route shows that.
    async fn check_running(&self, member: &Address) -> Result<(), AccessError> {
        let state = match &*self.endpoints {
            Endpoints::Simulated(cloud) => cloud.context_of(member).host.state().await,
            Endpoints::Direct(machines) => return machines.check_running(member).await,
            _ => return Ok(()),
        };
        match state {
            HostState::Running(_) => Ok(()),
            HostState::Frozen => Err("does not answer".into()),
            HostState::Down(why) => Err(why.into()),
        }
    }
}

impl Operator {
    /// Lets [`Self::reach`] ask this manager first, which saves the logins to the others.
    pub(crate) fn expect_leader(&self, manager: Option<&Address>) {
        *self.last_leader.lock() = manager.cloned();
    }

    /// Finds a manager through which the cluster state can be read. Prefers the Swarm leader: a
    /// follower that lost its connection may return an old state. A Swarm without the cluster state
    /// is the last choice.
    ///
    /// # Errors
    /// If none answers; with the error of each.
    pub(crate) async fn reach(&self, candidates: &Candidates) -> Result<Reached> {
        let mut errors = Vec::new();
        let (mut following, mut without_state) = (None, None);
        // In parallel, because a manager may hang.
        let last_leader = &self
            .last_leader
            .lock()
            .take()
            .filter(|it| candidates.contains(it));
        let ask = |via: Address| async move {
            if last_leader.as_ref().is_some_and(|leader| *leader != via) {
                sleep(LEADER_HEAD_START).await;
            }
            (self.in_time(self.ask(&via)).await, via)
        };
        let mut answers = stream::iter(candidates.to_vec())
            .map(ask)
            .buffer_unordered(MAX_ASKED);
        loop {
            let next = match following {
                Some(_) => timeout(LEADER_PATIENCE, answers.next())
                    .await
                    .ok()
                    .flatten(),
                None => answers.next().await,
            };
            match next {
                Some((Ok(reached), _)) if reached.cluster_state.is_none() => {
                    without_state.get_or_insert(reached);
                }
                Some((Ok(reached), via)) if reached.leader.as_ref() == Some(&via) => {
                    *self.last_leader.lock() = Some(via);
                    return Ok(reached);
                }
                Some((Ok(reached), _)) => drop(following.get_or_insert(reached)),
                Some((Err(error), via)) => errors.push((via, error)),
                None => break,
            }
        }
        errors.sort_by_key(|(via, _)| candidates.iter().position(|other| other == via));
        following.or(without_state).ok_or_else(|| {
            let message = if errors.is_empty() {
                format!("cluster {} has no manager yet", self.cluster())
            } else {
                format!("no manager of {} answers", self.cluster())
            };
            let help = format!(
                "`{}` shows which machines run; if the Swarm just lost its leader, try again \
                 in 20 s",
                Kitc::Status
            );
            OperatorError::new(codes::NO_MANAGER_ANSWERS, message)
                .with_causes(errors.iter().map(describe).collect())
                .with_source(ManagerErrors(errors))
                .with_help(help)
        })
    }

    /// Returns a socket on this computer that leads to the Docker Engine of a manager, and the
    /// operator that keeps it open. Waits for the end of an election.
    ///
    /// # Errors
    /// If no manager answers, or the Swarm has no leader.
    pub async fn docker_socket(&self) -> Result<(Self, PathBuf)> {
        let (mut operator, mut poller) = (self.clone(), self.poller(ELECTION_PATIENCE));
        let reached = loop {
            let begun = Instant::now();
            // A refused login fails at once, and would fail again.
            let may_pass = |error: &OperatorError| {
                let has_hung = begun.elapsed() > LEADER_PATIENCE;
                is_election(error) || (error.code == codes::NO_MANAGER_ANSWERS && has_hung)
            };
            match operator.reach_for(None).await {
                Err(error) if may_pass(&error) && poller.wait().await => {}
                result => break result?,
            }
            operator = operator.connect().await.ok().flatten().unwrap_or(operator);
        };
        let engine = operator.engine_of(&reached.via).await;
        let engine = engine.with_code(codes::NO_MANAGER_ANSWERS)?;
        Ok((operator, engine.engine().socket().to_owned()))
    }

    /// Like [`Self::reach`], and also returns who was asked. If no manager of `spec` answers, tries
    /// those that the provider lists: the file may have renamed or replaced all managers. `listed`
    /// saves a listing.
    pub(crate) async fn search(
        &self,
        spec: Option<&Spec>,
        listed: Option<&Inventory>,
    ) -> (Candidates, Result<Reached>) {
        let first = match self.candidates(spec, listed).await {
            Ok(first) => first,
            Err(error) => return (Candidates::default(), Err(error)),
        };
        let result = self.reach(&first).await;
        if result.is_err()
            && spec.is_some()
            && self.route() != Route::ProviderOnly
            && let Ok(all) = self.candidates(None, listed).await
        {
            let second = self.reach(&all.only(|it| !first.contains(it))).await;
            if second.is_ok() || first.is_empty() {
                return (all, second);
            }
        }
        (first, result)
    }

    async fn ask(&self, via: &Address) -> Result<Reached, AccessError> {
        self.check_running(via).await?;
        let engine = self.api_of(via).await?;
        let leader = match engine.observe().await {
            Leadership::Leader => Some(via.clone()),
            Leadership::Follower(leader) => leader,
            Leadership::NoLeader(why) => return Err(AccessError::NoLeader(why)),
            other => return Err(other.why_no_leader().unwrap_or_default().into()),
        };
        let cluster_state = engine.cluster_state().await.map_err(|error| match error {
            StoreError::Unavailable(why) => docker_error(why),
            other => AccessError::other(other),
        })?;
        Ok(Reached {
            via: via.clone(),
            leader,
            cluster_state,
            engine,
        })
    }

    /// Returns the leadership that the Docker Engine of `member` reports.
    pub async fn leadership_at(&self, member: &Address) -> Leadership {
        let answer = async { Ok::<_, AccessError>(self.api_of(member).await?.observe().await) };
        self.in_time(answer)
            .await
            .unwrap_or_else(|error| Leadership::Unknown(error.to_string()))
    }

    /// Finds a manager of this cluster's Swarm: one that has the cluster state under the cluster's
    /// ID. Only then may a command send it anything. The managers of `spec` are asked first.
    ///
    /// # Errors
    /// If none answers, or its Swarm does not have the cluster state.
    pub(crate) async fn reach_for(&self, spec: Option<&Spec>) -> Result<Reached> {
        let reached = self.reach_unverified(spec).await?;
        self.state_at(&reached).await?;
        Ok(reached)
    }

    /// Like [`Self::reach_for`], but the Swarm may be another one. For a command that sends
    /// nothing: it waits for the first cluster state, or reports its loss.
    pub(crate) async fn reach_unverified(&self, spec: Option<&Spec>) -> Result<Reached> {
        match Box::pin(self.search(spec, None)).await.1 {
            Ok(reached) => Ok(reached),
            // A destroyed cluster has no manager.
            Err(error) => Err(self.if_destroyed(spec).await.unwrap_or(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use kit_provider::{MachineAccess, Transport};
    use kit_sim::{Sender, SimFile, SimSettings};
    use kit_system::clock::{Clock as _, SystemClock};
    use kit_system::process::RootCommand;

    use super::*;

    /// Machines whose sockets are never opened.
    struct Machines;

    #[async_trait]
    impl Transport for Machines {
        async fn run(&self, _: &Address, _: RootCommand<'_>) -> Result<Vec<u8>, AccessError> {
            Err("no commands".into())
        }
    }

    #[async_trait]
    impl MachineAccess for Machines {
        async fn check_running(&self, _: &Address) -> Result<(), AccessError> {
            Ok(())
        }

        async fn engine_socket(&self, member: &Address) -> Result<PathBuf, AccessError> {
            Ok(member.as_str().into())
        }
    }

    #[tokio::test]
    async fn client_of_a_manager_is_kept_until_the_cluster_has_another_id() {
        let directory = tempfile::tempdir().unwrap();
        let clock = Arc::new(|| SystemClock.now());
        let cloud = SimFile::open(directory.path(), SimSettings::default(), 1, clock).unwrap();
        let provider = Arc::new(cloud.provider(Sender::Operator));
        let endpoints = Endpoints::Direct(Arc::new(Machines));
        let operator = Operator::new("demo", directory.path().into(), provider, endpoints);
        let manager = Address::from("managers.m1");
        let client = async || operator.engine_of(&manager).await.unwrap();

        let uid = operator.claim().await.unwrap().uid;
        let first = client().await;
        assert!(Arc::ptr_eq(&first, &client().await));

        let released = operator.provider().release_cluster("demo", &uid);
        released.await.unwrap();
        operator.claim().await.unwrap();
        assert!(!Arc::ptr_eq(&first, &client().await));
    }
}
