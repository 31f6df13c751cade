//! Images of machines. The operator pulls missing ones, which takes minutes. A controller never
//! does.

use std::time::Duration;

use bollard::errors::Error;
use bollard::query_parameters::CreateImageOptionsBuilder;
use futures_util::StreamExt as _;
use tokio::time::timeout;

use crate::engine::{Engine, EngineError};
use crate::provider::DockerProvider;

/// Timeout without any progress while Docker pulls an image.
const SILENCE: Duration = Duration::from_secs(120);

/// Timeout for pulling an image: a large one over a slow connection.
const TIME_LIMIT: Duration = Duration::from_secs(3600);

impl DockerProvider {
    /// Returns true if Docker has this image.
    ///
    /// # Errors
    /// If Docker does not answer; the reason.
    pub async fn has_image(&self, image: &str) -> Result<bool, String> {
        self.engine()
            .has_image(image)
            .await
            .map_err(|error| error.into_provider().message)
    }

    /// Pulls an image without credentials.
    ///
    /// # Errors
    /// If Docker cannot pull it; the reason.
    pub async fn fetch_image(&self, image: &str) -> Result<(), String> {
        match timeout(TIME_LIMIT, self.engine().fetch_image(image)).await {
            Ok(done) => done,
            Err(_) => Err(format!(
                "not finished within {} min",
                TIME_LIMIT.as_secs() / 60
            )),
        }
    }
}

impl Engine {
    async fn has_image(&self, image: &str) -> Result<bool, EngineError> {
        match self
            .connect()
            .await?
            .inspect_image(image)
            .await
            .map_err(|error| self.error(error))
        {
            Ok(_) => Ok(true),
            Err(EngineError::Answered(404, _)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn fetch_image(&self, image: &str) -> Result<(), String> {
        let words = |error: EngineError| error.into_provider().message;
        let (name, tag) = parts_of(image);
        let options = CreateImageOptionsBuilder::new()
            .from_image(name)
            .tag(tag)
            .build();
        let connection = self.connect().await.map_err(words)?.with_timeout(SILENCE);
        let mut parts = connection.create_image(Some(options), None, None);
        loop {
            match timeout(SILENCE, parts.next()).await {
                Ok(None) => return Ok(()),
                Ok(Some(Ok(_))) => {}
                Ok(Some(Err(Error::DockerStreamError { error }))) => return Err(error),
                Ok(Some(Err(error))) => return Err(words(self.error(error))),
                Err(_) => return Err(format!("no progress for {} s", SILENCE.as_secs())),
            }
        }
    }
}

/// Splits an image into name and tag. Without a tag, Docker would pull all of them.
fn parts_of(image: &str) -> (&str, &str) {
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
