//! Requests with which a node describes its own Docker Engine.

use std::net::{IpAddr, SocketAddr};

use crate::engine::{Engine, EngineError, QUERY_TIMEOUT};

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
}
