//! The secrets with which a manager authenticates to its provider.

use std::sync::Arc;

use kit_graph::{SecretText, Secrets, Value};
use parking_lot::RwLock;

use crate::CloudError;

/// The secrets in the fields of a cluster's provider, by name. All clones share them, and a commit
/// can change them at any time, so a provider reads them for each request.
#[derive(Debug, Clone, Default)]
pub struct Credentials {
    secrets: Arc<RwLock<Secrets>>,
    plugin: Arc<RwLock<Option<Arc<str>>>>,
}

impl Credentials {
    /// Replaces all secrets.
    pub fn set(&self, secrets: Secrets) {
        *self.secrets.write() = secrets;
    }

    /// Sets the program of a plugin, the only other field of a provider that a commit can change.
    pub fn set_plugin(&self, program: Option<&str>) {
        *self.plugin.write() = program.map(Arc::from);
    }

    /// Returns the program of the committed revision. None until a manager has read that.
    #[must_use]
    pub fn plugin(&self) -> Option<Arc<str>> {
        self.plugin.read().clone()
    }

    /// Returns the current value of a provider's field of the type `secret`.
    ///
    /// # Errors
    /// If this manager has not got it from the Swarm yet.
    pub fn value(&self, field: &Value) -> Result<SecretText, CloudError> {
        let secret = match field {
            Value::Secret(name) => self.secrets.read().get(name).cloned(),
            _ => None,
        };
        secret.ok_or_else(|| {
            let why = "this manager has not read the provider's credentials from the Swarm yet";
            CloudError::Unreachable(why.into())
        })
    }
}
