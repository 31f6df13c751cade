//! The images of this node.

use std::net::IpAddr;
use std::time::Duration;

use kit_join::{NodeAnswer, NodeRequest, ask_managers};
use kit_swarm::Engine;

use crate::boot::{BootPaths, Steps};

/// Timeout of a request to the managers.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// Removes the images that no container uses and no service needs.
pub(super) async fn prune(paths: &BootPaths, managers: &[IpAddr], steps: &mut Steps<'_>) {
    let Some(NodeAnswer::NeededImages(needed)) =
        ask(paths, managers, &NodeRequest::NeededImages).await
    else {
        return steps.warn(
            "prune-images",
            "no image is removed, because no manager names those of the services".to_owned(),
        );
    };
    match Engine::at(&paths.socket).prune_images(&needed).await {
        Ok(0) => {}
        Ok(count) => steps.did("prune-images", format!("removed unused images: {count}")),
        Err(why) => steps.warn("prune-images", format!("cannot remove images: {why}")),
    }
}

/// Returns the answer of a manager that does not refuse.
async fn ask(paths: &BootPaths, managers: &[IpAddr], request: &NodeRequest) -> Option<NodeAnswer> {
    let certificates = paths.state.join("swarm/certificates");
    let answers = ask_managers(managers, None, &certificates, request, ANSWER_WITHIN).await;
    answers
        .into_iter()
        .map(|(_, answer)| answer)
        .find(|answer| *answer != NodeAnswer::Refused)
}
