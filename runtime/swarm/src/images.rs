//! Images of the local Docker Engine, and those that the Swarm's services need.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bollard::models::ImageSummary;
use bollard::query_parameters::{ListContainersOptions, ListImagesOptions, RemoveImageOptions};
use kit_model::{ImageKey, RegistryLogins, familiar_image};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::task::JoinSet;

use crate::engine::{CALL_TIMEOUT, Engine, EngineError};

/// Time to wait for the removal of an image. Docker continues after it.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(50);

/// Time for a pull. The leader waits only for the group's `service_timeout`.
const PULL_TIMEOUT: Duration = Duration::from_mins(30);

/// Time for a manifest. Docker gives up on a silent registry after 15 s, and then names it.
const MANIFEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Reason why a machine could not pull an image.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RegistryRefusal {
    /// The words of the registry, or those of Docker about it.
    pub why: String,
    /// True if the machine has asked with the login of a service.
    pub had_login: bool,
}

impl Engine {
    /// Returns the names of the local images, the newest first.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn image_keys(&self) -> Result<Vec<ImageKey>, EngineError> {
        Ok(self
            .list_images()
            .await?
            .iter()
            .flat_map(names_of)
            .map(ImageKey::of)
            .collect())
    }

    /// True if Docker answers that it has an image.
    pub async fn has_image(&self, image: &str) -> bool {
        self.send_json(&format!("/images/{}/json", familiar_image(image)), None)
            .await
            .is_ok()
    }

    /// Pulls an image.
    ///
    /// # Errors
    /// With the words of the registry. A task shows only "No such image" for all of them.
    pub async fn pull_image(
        &self,
        image: &str,
        logins: &RegistryLogins,
    ) -> Result<(), EngineError> {
        let path = format!("/images/create?fromImage={}", familiar_image(image));
        let progress = self
            .send_raw(PULL_TIMEOUT, &path, Some(&Value::Null), logins.0.get(image))
            .await?;
        // Once Docker has sent progress, an error is one more line of a successful answer.
        let lines = serde_json::Deserializer::from_slice(&progress).into_iter::<Value>();
        let error = lines
            .map_while(Result::ok)
            .find_map(|line| Some(line["errorDetail"]["message"].as_str()?.to_owned()));
        error.map_or(Ok(()), |message| {
            Err(EngineError::Refused {
                status: 200,
                message,
            })
        })
    }

    /// Asks the registry for the manifest of an image, and pulls nothing.
    ///
    /// # Errors
    /// With the words of the registry.
    pub async fn check_registry(
        &self,
        image: &str,
        logins: &RegistryLogins,
    ) -> Result<(), EngineError> {
        let path = format!("/distribution/{}/json", familiar_image(image));
        match self
            .send_raw(MANIFEST_TIMEOUT, &path, None, logins.0.get(image))
            .await
        {
            // Docker waits longer than that for DNS and for a connection.
            Err(EngineError::Silent(_)) if self.answers().await => Err(EngineError::Silent(
                "the registry does not answer".to_owned(),
            )),
            answer => answer.map(drop),
        }
    }

    /// Returns the `images` that their registries refuse. `directory` is Docker's data directory.
    pub async fn refused_images(
        &self,
        images: BTreeSet<String>,
        directory: &Path,
    ) -> BTreeMap<String, RegistryRefusal> {
        let logins = Arc::new(crate::registry_logins(directory).await);
        let checks = images.into_iter().map(|image| {
            let (engine, logins) = (self.clone(), Arc::clone(&logins));
            async move {
                let why = engine
                    .check_registry(&image, &logins)
                    .await
                    .err()?
                    .to_string();
                let had_login = logins.0.get(&image).is_some();
                Some((image, RegistryRefusal { why, had_login }))
            }
        });
        JoinSet::from_iter(checks)
            .join_all()
            .await
            .into_iter()
            .flatten()
            .collect()
    }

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
