//! The committed revision and its secrets, for the tasks that run next to a manager's controller.

use std::sync::Arc;
use std::time::Duration;

use kit_controller::spec_of;
use kit_graph::SecretText;
use kit_model::{ClusterState, Spec, StateStore as _};
use kit_swarm::ManagerEngine;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::Connection;

/// Interval at which a manager looks for a new revision.
const CHECK_EVERY: Duration = Duration::from_secs(5);

impl Connection {
    /// Sends each newly committed revision, until it is dropped. Without a Swarm leader, the last
    /// one stays. Ends at once if this machine is not a manager.
    pub async fn follow_revision(&self, committed: watch::Sender<Arc<Spec>>) {
        while let Some(engine) = self.local_engine() {
            sleep(CHECK_EVERY).await;
            let known = Arc::clone(&committed.borrow());
            if let Some((_, spec)) = committed_revision(engine, Some(&known)).await
                && spec.revision != known.revision
            {
                committed.send_replace(spec);
            }
        }
    }

    /// Returns a secret from the Swarm of this manager. None if the Swarm does not answer.
    pub(crate) async fn own_secret(&self, fingerprint: &str) -> Option<SecretText> {
        self.local_engine()?.secret(fingerprint).await.ok()?
    }
}

/// Returns the cluster state and its revision, which may be `known`. None if they cannot be read.
pub(crate) async fn committed_revision(
    engine: &ManagerEngine,
    known: Option<&Arc<Spec>>,
) -> Option<(ClusterState, Arc<Spec>)> {
    let state = engine.cluster_state().await.ok()??.value;
    let spec = match known {
        Some(known) if known.revision == state.revision => Arc::clone(known),
        _ => Arc::new(
            spec_of(
                &engine.revision(&state.revision).await.ok()?,
                &state.revision,
            )
            .ok()?,
        ),
    };
    Some((state, spec))
}
