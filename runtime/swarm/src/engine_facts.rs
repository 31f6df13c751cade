//! Requests with which a node describes and cleans its own Docker Engine.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use bollard::query_parameters::PruneImagesOptions;

use crate::engine::{Engine, EngineError, QUERY_TIMEOUT};

/// Time to wait for the removal of images. Docker continues after it.
const PRUNE_TIMEOUT: Duration = Duration::from_secs(50);

impl Engine {
    /// Returns Docker's version.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn version(&self) -> Result<Option<String>, EngineError> {
        let answer = self.send_with_version(None, QUERY_TIMEOUT, async |it| it.version().await);
        Ok(answer.await?.version)
    }

    /// Returns the IP addresses of the managers that this node knows. Workers know them too.
    ///
    /// # Errors
    /// If Docker does not answer, as on a manager without a Swarm leader.
    pub async fn known_managers(&self) -> Result<Vec<IpAddr>, EngineError> {
        let swarm = self.info(QUERY_TIMEOUT).await?.swarm.unwrap_or_default();
        let managers = swarm.remote_managers.into_iter().flatten();
        let addresses = managers.filter_map(|manager| manager.addr?.parse::<SocketAddr>().ok());
        let ips = addresses.map(|address| address.ip());
        Ok(ips.filter(|ip| !ip.is_unspecified()).collect())
    }

    /// Removes the images that no container uses, as `docker image prune --all`. Returns the freed
    /// bytes.
    ///
    /// # Errors
    /// If Docker refuses, or does not finish in time.
    pub async fn prune_images(&self) -> Result<u64, EngineError> {
        let filter = ("dangling".to_owned(), vec!["false".to_owned()]);
        let options = PruneImagesOptions {
            filters: Some(HashMap::from([filter])),
        };
        let prune = async |docker: bollard::Docker| docker.prune_images(Some(options)).await;
        let freed = self.send_request(PRUNE_TIMEOUT, prune).await?;
        Ok(u64::try_from(freed.space_reclaimed.unwrap_or(0)).unwrap_or(0))
    }
}
