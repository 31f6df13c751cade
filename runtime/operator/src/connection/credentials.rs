//! The provider's credentials on a manager. They come from the Swarm, and each manager keeps a copy
//! on its volume, because a quorum recovery cannot read the Swarm.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kit_graph::{Graph, Secrets};
use kit_model::{RevisionId, StateStore as _, StoreError};
use kit_provider::Credentials;
use kit_swarm::ManagerEngine;
use kit_system::atomic_file;

use super::Endpoints;
use crate::{Connection, Result};

/// Name of the copy, in the manager's directory. Only root can read it.
const COPY: &str = "credentials.json";

/// Maximum size of the copy, in bytes. A certificate with its key has 5,000.
const MAX_COPY_BYTES: usize = 1 << 20;

/// Interval at which a manager looks for a new revision: as often as a standby controller.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Returns the credentials of the copy in `directory`. They are empty if it cannot be read.
pub(super) fn from_copy(directory: &Path) -> Credentials {
    let bytes = atomic_file::read_limited(&directory.join(COPY), MAX_COPY_BYTES);
    let secrets = bytes
        .ok()
        .flatten()
        .and_then(|it| Secrets::from_json(&it).ok());
    let credentials = Credentials::default();
    credentials.set(secrets.unwrap_or_default());
    credentials
}

/// Reads the secrets that the provider of `graph` has in its fields, by name.
pub(super) async fn from_swarm(
    engine: &ManagerEngine,
    graph: &Graph,
) -> Result<Secrets, StoreError> {
    let mut secrets = Vec::new();
    for name in kit_model::credentials_of(&graph.cluster.provider) {
        let secret = match graph.fingerprints.get(name) {
            Some(fingerprint) => engine.secret(fingerprint).await?,
            None => None,
        };
        let missing =
            || StoreError::Unavailable(format!("the Swarm does not have the secret {name}"));
        secrets.push((name.to_owned(), secret.ok_or_else(missing)?));
    }
    Ok(secrets.into_iter().collect())
}

/// Keeps the credentials of a manager and their copy as the committed revision has them.
struct Follower {
    engine: Arc<ManagerEngine>,
    credentials: Credentials,
    copy: PathBuf,
    /// Counts until the first manager has committed it.
    first: Graph,
    /// The revision whose credentials are in the copy.
    copied: Option<RevisionId>,
}

impl Follower {
    async fn update(&mut self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let state = self.engine.cluster_state().await?;
        let revision = state.map(|state| state.value.revision);
        let graph = match &revision {
            Some(_) if revision == self.copied => return Ok(()),
            Some(revision) => &Graph::from_bytes(&self.engine.revision(revision).await?)?,
            None => &self.first,
        };
        let secrets = from_swarm(&self.engine, graph).await?;
        let json = secrets.to_json();
        // First, so that a full disk does not stop repairs.
        self.credentials.set(secrets);
        self.credentials.set_plugin(graph.cluster.provider.plugin());
        atomic_file::replace_private(&self.copy, &json)?;
        self.copied = revision;
        Ok(())
    }
}

impl Connection {
    /// Follows the provider's credentials and plugin in the committed revision, until it is dropped.
    /// Ends at once if the provider of `graph` has neither, or this machine is not a manager.
    pub fn follow_credentials(&self, graph: &Graph) -> impl Future<Output = ()> + use<> {
        let provider = &graph.cluster.provider;
        let follower = match &self.endpoints {
            Endpoints::OnManager(manager)
                if provider.plugin().is_some()
                    || !kit_model::credentials_of(provider).is_empty() =>
            {
                Some(Follower {
                    engine: Arc::clone(&manager.engine),
                    credentials: manager.credentials.clone(),
                    copy: self.directory.join(COPY),
                    first: graph.clone(),
                    copied: None,
                })
            }
            _ => None,
        };
        async move {
            let Some(mut follower) = follower else { return };
            loop {
                // Without a leader this fails each time, and the copy counts.
                if let Err(error) = follower.update().await {
                    tracing::debug!(%error, "cannot update the provider's credentials");
                }
                tokio::time::sleep(CHECK_EVERY).await;
            }
        }
    }
}
