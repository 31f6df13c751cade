//! The input of the machine that initializes the Swarm.

use std::sync::Arc;

use kit_graph::Secrets;
use kit_model::{BootDocument, RevisionId};
use parking_lot::Mutex;

/// The first revision and the secrets, which a [`crate::Bootstrap`] keeps until the first manager
/// is created.
#[derive(Debug, Default)]
pub struct FirstManager {
    revision: Mutex<Option<(RevisionId, Arc<[u8]>)>>,
    secrets: Mutex<Secrets>,
}

impl FirstManager {
    /// Sets the revision that the first manager writes into the Swarm.
    pub fn set_revision(&self, revision: RevisionId, bytes: Arc<[u8]>) {
        *self.revision.lock() = Some((revision, bytes));
    }

    /// Sets all secrets of the cluster, by fingerprint.
    pub fn set_secrets(&self, secrets: Secrets) {
        *self.secrets.lock() = secrets;
    }

    /// Returns the canonical bytes of the revision, if `boot` is that of the first manager.
    #[must_use]
    pub fn revision_for(&self, boot: &BootDocument) -> Option<Arc<[u8]>> {
        let revision = self.revision.lock();
        let (revision, bytes) = revision.as_ref()?;
        (boot.seed && *revision == boot.revision).then(|| Arc::clone(bytes))
    }

    /// Returns all secrets of the cluster. None if there are none.
    #[must_use]
    pub fn secrets(&self) -> Option<Secrets> {
        Some(self.secrets.lock().clone()).filter(|secrets| !secrets.is_empty())
    }
}
