//! The provider's credentials on a manager. They come from the Swarm, and each manager keeps a copy
//! on its volume, because a quorum recovery cannot read the Swarm.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kit_graph::{Graph, Secrets};
use kit_model::{StateStore as _, StoreError};
use kit_swarm::ManagerEngine;
use kit_system::{AnyError, atomic_file};

use super::{Endpoints, Manager};
use crate::{Connection, Result};

/// Name of the copy, in the manager's directory. Only root can read it.
const COPY: &str = "credentials.json";

/// Maximum size of the copy, in bytes. A certificate with its key has 5,000.
const MAX_COPY_BYTES: usize = 1 << 20;

/// Interval at which a manager looks for a new revision: as often as a standby controller.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Returns the secrets of the copy in `directory`, if it can be read.
pub(super) fn from_copy(directory: &Path) -> Option<Secrets> {
    let bytes = atomic_file::read_limited(&directory.join(COPY), MAX_COPY_BYTES).ok()??;
    Secrets::from_json(&bytes).ok()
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

impl Connection {
    /// Follows the provider's credentials and plugin in the committed revision, until it is dropped.
    /// `first` counts until the first manager has committed it. Ends at once if its provider has
    /// neither, or this machine is not a manager.
    pub async fn follow_credentials(self: Arc<Self>, first: Graph) {
        let provider = &first.cluster.provider;
        let Endpoints::OnManager(Manager {
            engine,
            credentials,
            ..
        }) = &self.endpoints
        else {
            return;
        };
        // The revision whose credentials are in the copy.
        let mut copied = None;
        if provider.plugin().is_none() && kit_model::credentials_of(provider).is_empty() {
            return;
        }
        loop {
            let update = async {
                let revision = engine
                    .cluster_state()
                    .await?
                    .map(|state| state.value.revision);
                let graph = match &revision {
                    Some(_) if revision == copied => return Ok(()),
                    Some(revision) => &Graph::from_bytes(&engine.revision(revision).await?)?,
                    None => &first,
                };
                let secrets = from_swarm(engine, graph).await?;
                let json = secrets.to_json();
                // First, so that a full disk does not stop repairs.
                credentials.set(secrets);
                credentials.set_plugin(graph.cluster.provider.plugin());
                atomic_file::replace_private(&self.directory.join(COPY), &json)?;
                copied = revision;
                Ok::<_, AnyError>(())
            };
            // Without a leader this fails each time, and the copy counts.
            if let Err(error) = update.await {
                tracing::debug!(%error, "cannot update the provider's credentials");
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }
}
