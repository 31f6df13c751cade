//! The provider's credentials on a manager. They come from the Swarm, and each manager keeps a copy
//! on its volume, because a quorum recovery cannot read the Swarm.

use std::path::Path;

use kit_graph::{Graph, Secrets};
use kit_model::{StoreError, credentials_of};
use kit_swarm::ManagerEngine;
use kit_system::{AnyError, atomic_file};

use crate::{Operator, Result};

/// Name of the copy, in the manager's directory. Only root can read it.
const COPY: &str = "credentials.json";

/// Maximum size of the copy, in bytes. A certificate with its key has 5,000.
const MAX_COPY_BYTES: usize = 1 << 20;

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
    let names = credentials_of(&graph.cluster.provider);
    engine.secrets_by_name(&graph.fingerprints, names).await
}

impl Operator {
    /// Gives the provider of this manager the credentials and the plugin of `graph`, if it has any.
    pub async fn update_credentials(&self, graph: &Graph) -> Result<(), AnyError> {
        let (manager, provider) = (self.this_manager()?, &graph.cluster.provider);
        if provider.plugin().is_none() && credentials_of(provider).is_empty() {
            return Ok(());
        }
        let secrets = from_swarm(&manager.engine, graph).await?;
        let json = secrets.to_json();
        // First, so that a full disk does not stop repairs.
        manager.credentials.set(secrets);
        manager.credentials.set_plugin(provider.plugin());
        Ok(atomic_file::replace_private(
            &self.directory.join(COPY),
            &json,
        )?)
    }
}
