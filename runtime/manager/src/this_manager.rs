//! Tasks that a manager runs next to its controller.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kit_controller::{Monitor, spec_of};
use kit_graph::Graph;
use kit_model::{
    Address, Leadership, Level, RevisionId, SEALED_FORMAT, Spec, StateStore as _, StoreError,
};
use kit_operator::Operator;
use kit_swarm::ManagerEngine;
use kit_system::AnyError;
use kit_system::event_log::{EventRecord, EventSink, report};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::Result;

/// Interval at which a manager looks for a new revision: as often as a standby controller.
const FOLLOW_EVERY: Duration = Duration::from_secs(2);

/// Interval at which the leader checks that Kit's configs are guarded. It reads all revisions.
const GUARD_EVERY: Duration = Duration::from_secs(30);

/// The manager that this process runs on.
#[derive(Clone)]
pub struct ThisManager {
    pub operator: Operator,
    pub member: Address,
    pub(crate) engine: Arc<ManagerEngine>,
    committed: watch::Sender<Arc<Spec>>,
    events: Arc<dyn EventSink>,
}

impl ThisManager {
    /// Returns this machine. `spec` counts until the committed revision is read.
    ///
    /// # Errors
    /// If it is not a manager.
    pub fn new(operator: &Operator, spec: Arc<Spec>, events: Arc<dyn EventSink>) -> Result<Self> {
        let (member, engine) = operator.local_manager()?;
        Ok(Self {
            operator: operator.clone(),
            member,
            engine,
            committed: watch::Sender::new(spec),
            events,
        })
    }

    /// Starts its tasks, which end when the result is dropped. The credentials of `first` count
    /// until the first manager has committed it.
    #[must_use]
    pub fn start_tasks(&self, first: Graph, monitor: Arc<Monitor>) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        tasks.spawn(self.clone().follow_revisions(first));
        tasks.spawn(self.clone().notify(monitor));
        tasks.spawn(self.clone().prune_hosts_while_leading());
        tasks.spawn(self.clone().guard_configs_while_leading());
        tasks.spawn(self.clone().back_up_while_leading());
        tasks
    }

    /// Returns the committed revision. Without a Swarm leader, the last one stays.
    #[must_use]
    pub fn committed(&self) -> Arc<Spec> {
        Arc::clone(&self.committed.borrow())
    }

    /// Reports an event of a task.
    pub fn emit(&self, level: Level, kind: &str, message: impl Into<String>) {
        let (now, member) = (self.operator.now().wall, self.member.clone());
        let record = EventRecord::new(now, Some(member), report(level, kind, message));
        self.events.event(&record);
    }

    pub(crate) async fn leads(&self) -> bool {
        self.operator.leadership_at(&self.member).await == Leadership::Leader
    }

    /// Returns the path of a file in the directory of its controller.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.operator.member_directory(&self.member).join(name)
    }

    async fn follow_revisions(self, first: Graph) {
        let mut adopted = None;
        loop {
            match self.adopt_revision(adopted.as_ref(), &first).await {
                Ok(revision) => adopted = revision,
                // Without a leader this fails each time, and the copy of the credentials counts.
                Err(error) => {
                    tracing::debug!(%error, "cannot read the committed revision and its credentials")
                }
            }
            sleep(FOLLOW_EVERY).await;
        }
    }

    /// Gives the committed revision to the tasks and to the provider, unless it is `adopted`
    /// already. Returns its ID, or none before the first commit.
    async fn adopt_revision(
        &self,
        adopted: Option<&RevisionId>,
        first: &Graph,
    ) -> Result<Option<RevisionId>, AnyError> {
        let state = self.engine.cluster_state().await?;
        let committed = state.map(|state| state.value.revision);
        match &committed {
            None => self.operator.update_credentials(first).await?,
            Some(revision) if Some(revision) == adopted => {}
            Some(revision) => {
                let bytes = self.engine.revision(revision).await?;
                // A recovery needs the credentials, even of a revision that this version cannot apply.
                if let Ok(spec) = spec_of(&bytes, revision) {
                    self.committed.send_replace(Arc::new(spec));
                }
                self.operator
                    .update_credentials(&Graph::from_bytes(&bytes)?)
                    .await?;
            }
        }
        Ok(committed)
    }

    /// Encrypts Kit's configs, once the format of the cluster state has stopped older controllers.
    async fn seal_configs(&self) -> Result<(), StoreError> {
        match self.engine.cluster_state().await? {
            Some(state) if state.value.format >= SEALED_FORMAT => self.engine.seal_configs().await,
            _ => Ok(()),
        }
    }

    /// Restores the seal, and the service that protects Kit's configs against cleanup jobs. A person
    /// may delete them.
    async fn guard_configs_while_leading(self) {
        loop {
            if self.leads().await {
                if let Err(error) = self.seal_configs().await {
                    tracing::warn!("cannot encrypt Kit's secrets in Docker's configs: {error}");
                }
                if let Err(error) = self.engine.guard_configs().await {
                    tracing::warn!("cannot protect Kit's configs against deletion: {error}");
                }
            }
            self.engine.copy_seal().await;
            sleep(GUARD_EVERY).await;
        }
    }
}
