//! The Swarm's store: the cluster state and the revisions, replicated by Raft.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Address, ClusterState, CommitResult, RevisionId, StateError, StateVersion, StoreError,
    Timestamp, Versioned,
};

use super::election::RaftState;
use super::{StaleLeader, StoredBytes, StoredRevision, Swarm, UncommittedWrite, Write};
use crate::cloud::SimCloud;

/// Maximum size of a revision: a Swarm config can hold 1,000 KiB, including Kit's own data.
const MAX_REVISION_BYTES: usize = 1_000_000;

/// Minimum number of revisions that are kept.
const RETAINED_REVISIONS: usize = 10;

/// Error of a write on a partitioned leader.
pub(crate) const TIMED_OUT: &str =
    "the write timed out: the leader cannot reach a majority of the managers";

/// Minimum age of deleted revisions, because a commit stores its revision before the cluster state.
const PRUNE_AFTER: Duration = Duration::from_hours(1);

/// Time that an engine retries an accepted write, even after the client has
/// disconnected.
const ENGINE_TRIES_FOR: Duration = Duration::from_secs(20);

/// Maximum number of writes that wait for a later leader, more than a partitioned controller sends.
const MAX_UNCOMMITTED: usize = 32;

/// Reason why the store does not answer through a member.
#[derive(Debug, thiserror::Error)]
enum Unavailable {
    #[error("Docker on {0} does not answer")]
    EngineDown(Address),
    #[error("{0} is not a Swarm manager")]
    NotManager(Address),
    #[error("the leader did not answer in time")]
    SilentLeader,
    #[error("the Swarm does not have a leader")]
    NoLeader,
}

impl SimCloud {
    /// Reads the cluster state through Docker on `via`.
    ///
    /// # Errors
    /// When Docker on `via` does not answer, is not a manager, or has no leader.
    pub fn cluster_state(
        &self,
        via: &Address,
    ) -> Result<Option<Versioned<Arc<ClusterState>>>, StoreError> {
        Ok(match self.readable_state(via)? {
            Some(stale_leader) => stale_leader.cluster_state.clone(),
            None => self.swarm.cluster_state.clone(),
        })
    }

    /// Returns the outdated state with which `via` answers reads, if it is a partitioned leader.
    pub(crate) fn readable_state(&self, via: &Address) -> Result<Option<&StaleLeader>, StoreError> {
        self.stale_leader_at(via)
            .map_err(|why| StoreError::Unavailable(why.to_string()))
    }

    /// Same as [`Self::readable_state`], with the reason why the store does not answer.
    fn stale_leader_at(&self, via: &Address) -> Result<Option<&StaleLeader>, Unavailable> {
        match self.raft_state(via) {
            RaftState::Leader | RaftState::Follower => Ok(None),
            RaftState::StaleLeader => Ok(self
                .machine_of(via)
                .map(|key| &self.swarm.stale_leaders[&key])),
            RaftState::Down => Err(Unavailable::EngineDown(via.clone())),
            RaftState::NotManager => Err(Unavailable::NotManager(via.clone())),
            RaftState::StaleFollower => Err(Unavailable::SilentLeader),
            RaftState::NoLeader => Err(Unavailable::NoLeader),
        }
    }

    /// Replaces version `base` of the cluster state through Docker on `via`. Without a version, it
    /// creates the cluster state.
    pub fn write_state(
        &mut self,
        via: &Address,
        base: Option<StateVersion>,
        cluster_state: &ClusterState,
    ) -> CommitResult {
        if let Err(error @ StateError::TooLarge { .. }) = cluster_state.to_bytes() {
            return CommitResult::Unknown(error.to_string());
        }
        self.touch();
        let cluster_state = Arc::new(cluster_state.clone());
        match self.stale_leader_at(via) {
            Ok(None) => self.commit_state(base, cluster_state),
            Ok(Some(_)) => {
                self.store_uncommitted(
                    via,
                    Write::ClusterState {
                        base,
                        cluster_state,
                    },
                );
                CommitResult::Unknown(TIMED_OUT.to_owned())
            }
            Err(why) => CommitResult::Unknown(why.to_string()),
        }
    }

    fn commit_state(
        &mut self,
        base: Option<StateVersion>,
        cluster_state: Arc<ClusterState>,
    ) -> CommitResult {
        let swarm = &mut self.swarm;
        if swarm.cluster_state.as_ref().map(|state| state.version) != base {
            return CommitResult::Stale;
        }
        swarm.next_version += 1;
        let version = StateVersion(swarm.next_version);
        swarm.cluster_state = Some(Versioned {
            version,
            value: Arc::clone(&cluster_state),
        });
        self.history.committed(cluster_state);
        self.retry_joins();
        CommitResult::Committed(version)
    }

    /// Stores a write of a partitioned leader. If there is already another leader, the write is not
    /// in its log, but the engine retries it for a while and sends it as soon as it reaches that
    /// leader.
    pub(crate) fn store_uncommitted(&mut self, via: &Address, write: Write) {
        let survives = self.random.chance(self.settings.late_commit_permille);
        let (swarm, now) = (&mut self.swarm, self.now);
        if swarm.uncommitted.len() < MAX_UNCOMMITTED {
            let tries_until = swarm.leader.is_some().then(|| now + ENGINE_TRIES_FOR);
            swarm.uncommitted.push(UncommittedWrite {
                by: via.clone(),
                survives,
                tries_until,
                write,
            });
        }
    }

    /// Commits the writes that a machine's engine still retries, in order, after it reaches the
    /// leader again.
    pub(crate) fn retry_uncommitted(&mut self, key: u64) {
        let (swarm, machine, now) = (&mut self.swarm, &self.machines[&key], self.now);
        let (by, island) = (&machine.boot.address, machine.island);
        let reaches = swarm.home == island && swarm.leader.is_some_and(|leader| leader != key);
        let mut due = Vec::new();
        swarm.uncommitted.retain(|entry| match entry.tries_until {
            Some(until) if now > until => false,
            Some(_) if reaches && entry.by == *by => {
                due.extend(entry.survives.then(|| entry.clone()));
                false
            }
            _ => true,
        });
        due.into_iter().for_each(|entry| self.commit_late(entry));
    }

    /// Commits the writes in the log of the new leader, in order.
    pub(crate) fn commit_replicated(&mut self, elected: bool) {
        let swarm = &mut self.swarm;
        let (in_log, tried): (Vec<_>, _) = std::mem::take(&mut swarm.uncommitted)
            .into_iter()
            .partition(|one| one.tries_until.is_none());
        swarm.uncommitted = tried;
        for entry in in_log {
            // The same leader has its complete log. Another one has only the replicated part.
            if !elected || entry.survives {
                self.commit_late(entry);
            }
        }
    }

    fn commit_late(&mut self, entry: UncommittedWrite) {
        match entry.write {
            Write::ClusterState {
                base,
                cluster_state,
            } => {
                self.commit_state(base, cluster_state);
            }
            Write::Call(action) => {
                let _late = self.apply_to_swarm(&action);
            }
        }
    }

    /// Returns the committed revision, also if no manager could read it now.
    #[must_use]
    pub fn committed_revision(&self) -> Option<Arc<[u8]>> {
        let committed = &self.swarm.cluster_state.as_ref()?.value.revision;
        Some(self.swarm.revisions.get(committed)?.content())
    }

    /// Reads a revision through Docker on `via`.
    ///
    /// # Errors
    /// When the store does not answer, or the revision does not exist.
    pub fn revision(&self, via: &Address, revision: &RevisionId) -> Result<Arc<[u8]>, StoreError> {
        self.readable_state(via)?;
        let stored = self.swarm.revisions.get(revision);
        stored
            .map(StoredRevision::content)
            .ok_or_else(|| StoreError::NoRevision(revision.to_string()))
    }

    /// Stores a revision through Docker on `via`. Storing it again is not an error.
    ///
    /// # Errors
    /// When it is too large, the store does not answer, or another revision has the same ID.
    pub fn put_revision(
        &mut self,
        via: &Address,
        revision: &RevisionId,
        bytes: &[u8],
    ) -> Result<(), StoreError> {
        StoreError::check_size(bytes, MAX_REVISION_BYTES)?;
        if self.readable_state(via)?.is_some() {
            return Err(StoreError::Unavailable(TIMED_OUT.to_owned()));
        }
        let (swarm, stored_at) = (&mut self.swarm, self.now);
        let is_graph = |bytes: &[u8]| kit_graph::Graph::from_bytes(bytes).is_ok();
        match swarm.revisions.get_mut(revision) {
            // Its minimum age starts again.
            Some(stored) if *stored.content() == *bytes => stored.stored_at = stored_at,
            // As in a real Swarm, only a damaged revision is written again.
            Some(stored) if is_graph(&stored.content()) || !is_graph(bytes) => {
                return Err(StoreError::Corrupt(format!(
                    "revision {revision} already exists with different content"
                )));
            }
            Some(_) | None => {
                let stored = StoredRevision {
                    stored_at,
                    bytes: match str::from_utf8(bytes) {
                        Ok(text) => StoredBytes::Text(text.into()),
                        Err(_) => StoredBytes::Binary(bytes.into()),
                    },
                };
                swarm.revisions.insert(revision.clone(), stored);
                swarm.prune(stored_at);
            }
        }
        self.touch();
        Ok(())
    }

    /// Lists the stored revisions through Docker on `via`.
    ///
    /// # Errors
    /// When the store does not answer.
    pub fn revisions(&self, via: &Address) -> Result<Vec<RevisionId>, StoreError> {
        self.readable_state(via)?;
        Ok(self.swarm.revisions.keys().cloned().collect())
    }
}

impl Swarm {
    /// Deletes the oldest revisions that the cluster state does not reference, down to the minimum
    /// number.
    fn prune(&mut self, now: Timestamp) {
        let named: BTreeSet<&RevisionId> = self
            .cluster_state
            .iter()
            .flat_map(|cluster_state| cluster_state.value.revisions())
            .collect();
        let mut old: Vec<(Timestamp, RevisionId)> = self
            .revisions
            .iter()
            .filter(|(id, stored)| now >= stored.stored_at + PRUNE_AFTER && !named.contains(id))
            .map(|(id, stored)| (stored.stored_at, id.clone()))
            .collect();
        old.sort();
        let surplus = self.revisions.len().saturating_sub(RETAINED_REVISIONS);
        for (_, id) in old.into_iter().take(surplus) {
            self.revisions.remove(&id);
        }
    }
}
