//! Error of an effect that only reads, or that has no [`crate::Outcome`].

use std::error::Error;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// Error of the Swarm, the provider, the store or a hook, of any type. The planner only
/// reports it, so it is compared and serialized as its message.
#[derive(Debug, Clone, thiserror::Error, Serialize, Deserialize)]
#[error(transparent)]
#[serde(from = "String", into = "String")]
pub struct EffectError(Arc<dyn Error + Send + Sync>);

impl EffectError {
    /// Wraps an error, or a message that has no cause.
    pub fn new(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self(error.into().into())
    }
}

impl PartialEq for EffectError {
    fn eq(&self, other: &Self) -> bool {
        self.to_string() == other.to_string()
    }
}

impl Eq for EffectError {}

impl From<String> for EffectError {
    fn from(message: String) -> Self {
        Self::new(message)
    }
}

impl From<EffectError> for String {
    fn from(error: EffectError) -> Self {
        error.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_is_serialized_as_its_message() {
        let error = EffectError::new(crate::ProviderError::new("Throttled", "slow down"));
        let json = serde_json::to_string(&error).unwrap();
        assert_eq!(json, r#""Throttled: slow down""#);
        assert_eq!(serde_json::from_str::<EffectError>(&json).unwrap(), error);
    }
}
