//! Images of the local Docker Engine, and those that the Swarm's services need.

use std::collections::BTreeSet;
use std::time::Duration;

use bollard::models::ImageSummary;
use bollard::query_parameters::{ListContainersOptions, ListImagesOptions, RemoveImageOptions};
use kit_model::ImageKey;

use crate::engine::{CALL_TIMEOUT, Engine, EngineError};

/// Time to wait for the removal of an image. Docker continues after it.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(50);

impl Engine {
    /// Returns the images of all services and jobs, and those to which a rollback returns.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn needed_images(&self) -> Result<BTreeSet<ImageKey>, EngineError> {
        let services = self.send_json("/services", None).await?;
        Ok(services
            .as_array()
            .into_iter()
            .flatten()
            .flat_map(|service| [&service["Spec"], &service["PreviousSpec"]])
            .filter_map(|spec| spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str())
            .map(ImageKey::of)
            .collect())
    }

    /// Removes the images that no container uses, except the `needed` ones. Returns their number.
    /// `docker image prune` can spare an image only by its labels.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn prune_images(&self, needed: &BTreeSet<ImageKey>) -> Result<usize, EngineError> {
        let images = self.list_images().await?;
        let all = ListContainersOptions {
            all: true,
            ..ListContainersOptions::default()
        };
        let containers = self
            .send_request(CALL_TIMEOUT, async |docker| {
                docker.list_containers(Some(all)).await
            })
            .await?;
        let used = BTreeSet::from_iter(containers.into_iter().filter_map(|it| it.image_id));
        let mut removed = 0;
        for image in images {
            if !used.contains(&image.id)
                && !names_of(&image).any(|name| needed.contains(&ImageKey::of(name)))
            {
                removed += usize::from(self.remove_image(&image).await?);
            }
        }
        Ok(removed)
    }

    /// Removes each name of an image. False if Docker keeps it, as for a new container.
    async fn remove_image(&self, image: &ImageSummary) -> Result<bool, EngineError> {
        for name in names_of(image) {
            let remove = async |docker: bollard::Docker| {
                docker
                    .remove_image(name, None::<RemoveImageOptions>, None)
                    .await
            };
            match self.send_request(REMOVE_TIMEOUT, remove).await {
                // The last tag takes the other names with it.
                Ok(_) | Err(EngineError::Refused { status: 404, .. }) => {}
                Err(EngineError::Refused { .. }) => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    /// Returns the images, the newest first.
    async fn list_images(&self) -> Result<Vec<ImageSummary>, EngineError> {
        self.send_request(CALL_TIMEOUT, async |docker| {
            docker.list_images(None::<ListImagesOptions>).await
        })
        .await
    }
}

/// Returns the tags, the digests and the ID of an image.
fn names_of(image: &ImageSummary) -> impl Iterator<Item = &str> {
    let names = itertools::chain!(&image.repo_tags, &image.repo_digests, [&image.id]);
    names
        .map(String::as_str)
        .filter(|name| !name.starts_with("<none>"))
}
