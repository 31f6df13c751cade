//! Images of machines. The operator pulls missing ones, which takes minutes. A controller never
//! does.

use std::collections::BTreeSet;
use std::time::Duration;

use bollard::errors::Error;
use bollard::query_parameters::CreateImageOptionsBuilder;
use futures_util::StreamExt as _;
use kit_model::{Spec, StepLog};
use kit_system::{OperatorError, ResultExt as _, codes};
use tokio::time::timeout;

use crate::engine::{Engine, EngineError};

/// Timeout without any progress while Docker pulls an image.
const SILENCE: Duration = Duration::from_secs(120);

/// Timeout for pulling an image: a large one over a slow connection.
const TIME_LIMIT: Duration = Duration::from_secs(3600);

impl Engine {
    /// Pulls the images of `spec` that Docker does not have, without credentials.
    pub(crate) async fn pull_images(
        &self,
        spec: &Spec,
        step: StepLog<'_>,
    ) -> Result<(), OperatorError> {
        let images: BTreeSet<&str> = spec
            .machines()
            .filter_map(|machine| machine.properties.get("image")?.as_str())
            .collect();
        for image in images {
            let boot_method = self.boot_method(image).await;
            if boot_method.with_code(codes::PROVIDER_FAILED)?.is_some() {
                continue;
            }
            step(&format!("pulling image {image}"));
            let too_slow = || {
                EngineError::Silent(format!(
                    "not finished within {} min",
                    TIME_LIMIT.as_secs() / 60
                ))
            };
            let pulled = timeout(TIME_LIMIT, self.pull(image))
                .await
                .unwrap_or_else(|_| Err(too_slow()));
            pulled.map_err(|error| {
                let message = format!("Docker has no image {image} and cannot pull it");
                let help = format!("run `docker pull {image}`, after `docker login` if the registry needs an account");
                OperatorError::new(codes::NO_IMAGE, message).with_causes(vec![error.to_string()]).with_help(help)
            })?;
        }
        Ok(())
    }

    async fn pull(&self, image: &str) -> Result<(), EngineError> {
        let (name, tag) = parts_of(image);
        let options = CreateImageOptionsBuilder::new()
            .from_image(name)
            .tag(tag)
            .build();
        let connection = self.connect().await?.with_timeout(SILENCE);
        let mut parts = connection.create_image(Some(options), None, None);
        loop {
            match timeout(SILENCE, parts.next()).await {
                Ok(None) => return Ok(()),
                Ok(Some(Ok(_))) => {}
                Ok(Some(Err(Error::DockerStreamError { error }))) => {
                    return Err(EngineError::Silent(error));
                }
                Ok(Some(Err(error))) => return Err(self.error(error)),
                Err(_) => {
                    return Err(EngineError::Silent(format!(
                        "no progress for {} s",
                        SILENCE.as_secs()
                    )));
                }
            }
        }
    }
}

/// Splits an image into name and tag. Without a tag, Docker would pull all of them.
pub(crate) fn parts_of(image: &str) -> (&str, &str) {
    let after_host = image.rfind('/').map_or(0, |slash| slash + 1);
    let last = image.get(after_host..).unwrap_or_default();
    if last.contains('@') {
        return (image, "");
    }
    match last.rfind(':') {
        Some(colon) => {
            let (name, tag) = image.split_at(after_host + colon);
            (name, tag.trim_start_matches(':'))
        }
        None => (image, "latest"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_name_and_tag() {
        for (image, parts) in [
            ("docker:27-dind", ("docker", "27-dind")),
            ("docker", ("docker", "latest")),
            ("host:5000/kit/node", ("host:5000/kit/node", "latest")),
            ("host:5000/kit/node:1", ("host:5000/kit/node", "1")),
            ("kit/node@sha256:00", ("kit/node@sha256:00", "")),
        ] {
            assert_eq!(parts_of(image), parts);
        }
    }
}
