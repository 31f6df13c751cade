//! A manager's answers to nodes about images.

use kit_join::NodeAnswer;

use super::JoinService;

impl JoinService {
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
