//! Networks: Docker bridges with fixed IP addresses for machines. Docker does not allow overlapping
//! networks.

use bollard::models::{Ipam, IpamConfig, Network, NetworkCreateRequest};
use bollard::query_parameters::ListNetworksOptionsBuilder;
use ipnet::Ipv4Net;
use kit_graph::Instance;
use kit_model::ClusterUid;
use kit_provider::{CloudError, CloudResource, CloudResult, NewObject, parse_fields};
use serde::Deserialize;

use crate::engine::{Engine, EngineError, of_cluster};
use crate::names;

/// Fields of a `docker.Network`.
#[derive(Deserialize)]
struct Fields {
    cidr: Ipv4Net,
    subnet: Ipv4Net,
}

fn resource(network: Network) -> Option<CloudResource> {
    let config = network.ipam?.config?.into_iter().next()?;
    Some(CloudResource {
        name: network.name?.as_str().into(),
        id: network.id?,
        labels: network.labels?.into_iter().collect(),
        load_balancer: None,
        subnet: config.ip_range.or(config.subnet)?.parse().ok(),
        is_ready: true,
    })
}

impl Engine {
    pub(crate) async fn networks(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudResource>> {
        let options = ListNetworksOptionsBuilder::new()
            .filters(&of_cluster(uid))
            .build();
        let networks = self.connect().await?.list_networks(Some(options)).await;
        let networks = self.result(networks)?;
        Ok(networks.into_iter().filter_map(resource).collect())
    }

    pub(crate) async fn create_network(&self, new: &NewObject, network: &Instance) -> CloudResult {
        let Fields { cidr, subnet } = parse_fields(&network.properties)?;
        let config = IpamConfig {
            subnet: Some(cidr.to_string()),
            ip_range: Some(subnet.to_string()),
            gateway: subnet.hosts().next().map(|first| first.to_string()),
            ..IpamConfig::default()
        };
        let request = NetworkCreateRequest {
            name: names::resource(&new.ownership.uid, &new.ownership.address),
            driver: Some("bridge".to_owned()),
            ipam: Some(Ipam {
                config: Some(vec![config]),
                ..Ipam::default()
            }),
            labels: Some(new.labels.clone().into_iter().collect()),
            ..NetworkCreateRequest::default()
        };
        let created = self.connect().await?.create_network(request).await;
        match self.result(created) {
            Err(EngineError::Answered(_, message)) if message.contains("overlaps") => {
                let why = format!(
                    "another Docker network uses addresses of {cidr}; to find it, run `docker network ls`"
                );
                Err(CloudError::conflict("AddressesInUse", why))
            }
            result => Ok(result.map(drop)?),
        }
    }

    pub(crate) async fn remove_network(&self, network: &CloudResource) -> CloudResult {
        let removed = self.connect().await?.remove_network(&network.id).await;
        match self.result(removed) {
            Err(EngineError::Answered(403, message)) => {
                let why = format!(
                    "network {} has containers that do not belong to the cluster: {message}",
                    network.name
                );
                Err(CloudError::fatal("InUse", why))
            }
            result => Ok(result?),
        }
    }
}
