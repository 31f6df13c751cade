//! A manager's answers to nodes about images.

use std::time::Duration;

use kit_join::NodeAnswer;
use kit_model::{NodeId, RegistryLogins};
use kit_system::machine::ENGINE_STATE;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::JoinService;

/// Minimum interval between two readings of the Raft files, which can have more than 100 MB.
const READ_EVERY: Duration = Duration::from_secs(10);

/// The logins of all services, and the time at which they were read.
#[derive(Default)]
pub(super) struct LoginCache(Mutex<Option<(Instant, RegistryLogins)>>);

impl JoinService {
    /// Returns the logins for the pulls that this leader has ordered from `node`, and no others. Docker
    /// gives a node the same login with the task.
    pub(super) async fn registry_logins(&self, node: &NodeId) -> Option<NodeAnswer> {
        let ordered = self.monitor.traffic.pulls_of(node);
        if ordered.is_empty() {
            return None;
        }
        let mut cache = self.data.as_ref()?.logins.0.lock().await;
        if cache
            .as_ref()
            .is_none_or(|(at, _)| at.elapsed() > READ_EVERY)
        {
            let logins = kit_swarm::registry_logins(ENGINE_STATE.as_ref()).await;
            *cache = Some((Instant::now(), logins));
        }
        let (_, RegistryLogins(all)) = cache.as_ref()?;
        let logins = ordered
            .iter()
            .filter_map(|image| Some((image.clone(), all.get(image)?.clone())));
        Some(NodeAnswer::RegistryLogins(RegistryLogins(logins.collect())))
    }

    /// Returns the images that no node may remove. `None` if the Swarm does not answer.
    pub(super) async fn needed_images(&self) -> Option<NodeAnswer> {
        let engine = self.data.as_ref()?.manager.engine();
        engine
            .needed_images()
            .await
            .ok()
            .map(NodeAnswer::NeededImages)
    }
}
