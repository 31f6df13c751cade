//! Asks the registries for the images that a change needs on other nodes. Nothing is pulled.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use kit_model::{Address, ImageKey, ImagePulls, SwarmView};
use kit_provider::Transport as _;
use kit_swarm::RegistryRefusal;
use kit_system::machine::ENGINE_STATE;
use kit_system::process::RootCommand;

use crate::{ClusterView, Operator};

type Refusals = BTreeMap<String, RegistryRefusal>;

impl Operator {
    /// Returns the Swarm with the `pulls` that would fail. `None` if none would, or if no manager can
    /// tell: the leader finds that out before each drain.
    pub(super) async fn with_refused_pulls(
        &self,
        view: &ClusterView,
        pulls: &ImagePulls,
    ) -> Option<SwarmView> {
        let (manager, swarm) = (view.via.as_ref().ok()?, view.swarm.as_ref().ok()?);
        let images = pulls.by_node.values().flatten().cloned().collect();
        let refused = &self
            .refusals_on(manager, images)
            .await
            .filter(|it| !it.is_empty())?;
        // Only a manager has the logins, but another node may reach a registry that it does not.
        let of_nodes = pulls.by_node.iter().map(|(id, images)| async move {
            let mut refusals = refused.clone();
            refusals.retain(|image, _| images.contains(image));
            let anonymous = refusals
                .iter()
                .filter(|(_, it)| !it.had_login)
                .map(|(image, _)| image.clone())
                .collect();
            let address = swarm.node(id).and_then(|node| node.address.as_ref());
            if let Some(address) = address.filter(|it| *it != manager)
                && let Some(own) = self.refusals_on(address, anonymous).await
            {
                refusals.retain(|_, it| it.had_login);
                refusals.extend(own);
            }
            (id, refusals)
        });
        let mut swarm = swarm.clone();
        for (id, refusals) in join_all(of_nodes).await {
            let mut report = swarm.images.remove(id).unwrap_or_default();
            report.pulls.extend(
                refusals
                    .into_iter()
                    .map(|(image, it)| (ImageKey::of(&image), Err(it.why))),
            );
            swarm.images.insert(id.clone(), report.sanitized());
        }
        Some(swarm)
    }

    /// Returns the `images` that a machine cannot pull. `None` if this route does not lead there.
    async fn refusals_on(&self, address: &Address, images: BTreeSet<String>) -> Option<Refusals> {
        if images.is_empty() {
            return Some(Refusals::new());
        }
        if let Ok((member, manager)) = self.local_manager()
            && member == *address
        {
            // Without root, the logins are unreadable, and each private image would seem refused.
            std::fs::read_dir(ENGINE_STATE).ok()?;
            return Some(
                manager
                    .engine()
                    .refused_images(images, ENGINE_STATE.as_ref())
                    .await,
            );
        }
        let input = serde_json::to_vec(&images).ok()?;
        let output = self
            .run(address, RootCommand::boot("--images").with_input(&input))
            .await;
        serde_json::from_slice(&output.ok()?).ok()
    }
}
