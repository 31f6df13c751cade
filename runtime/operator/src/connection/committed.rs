//! The committed revision and its secrets, for the tasks that run next to a manager's controller.

use std::sync::Arc;
use std::time::Duration;

use kit_controller::spec_of;
use kit_graph::SecretText;
use kit_model::{Spec, StateStore as _};
use tokio::sync::watch;

use super::{Connection, Endpoints};

/// Interval at which a manager looks for a new revision.
const CHECK_EVERY: Duration = Duration::from_secs(5);

impl Connection {
    /// Sends each newly committed revision, until it is dropped. Without a Swarm leader, the last
    /// one stays. Ends at once if this machine is not a manager.
    pub async fn follow_revision(&self, committed: watch::Sender<Arc<Spec>>) {
        let Endpoints::OnManager(manager) = &self.endpoints else {
            return;
        };
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            let known = committed.borrow().revision.clone();
            if let Ok(Some(state)) = manager.engine.cluster_state().await
                && state.value.revision != known
                && let Ok(bytes) = manager.engine.revision(&state.value.revision).await
                && let Ok(spec) = spec_of(&bytes, &state.value.revision)
            {
                committed.send_replace(Arc::new(spec));
            }
        }
    }

    /// Returns a secret from the Swarm of this manager. None if the Swarm does not answer.
    pub(crate) async fn own_secret(&self, fingerprint: &str) -> Option<SecretText> {
        let Endpoints::OnManager(manager) = &self.endpoints else {
            return None;
        };
        manager.engine.secret(fingerprint).await.ok()?
    }
}
