//! Networks: Docker bridges with fixed IP addresses for machines. Docker does not allow overlapping
//! networks.

use std::net::Ipv4Addr;

use bollard::models::{Ipam, IpamConfig, Network, NetworkCreateRequest};
use ipnet::Ipv4Net;
use kit_graph::{Instance, Value};
use kit_model::{
    Address, ClusterUid, ContentHash, ErrorClass, Generation, GuardedCall, Outcome, OwnershipTags,
    ProviderError, Token,
};

use crate::engine::{Engine, EngineError, failed, refused};
use crate::{labels, names};

/// The resource type of networks.
const NETWORK: &str = "docker.Network";

/// Network of a machine.
#[derive(Debug, Clone)]
pub(crate) struct MachineNetwork {
    /// Its name in Docker.
    pub(crate) name: String,
    /// The IP addresses for machines.
    pub(crate) subnet: Ipv4Net,
}

/// Converts a network of Docker. None if it has no IPv4 subnet.
pub(crate) fn machine_network(network: &Network) -> Option<MachineNetwork> {
    let config = network.ipam.as_ref()?.config.as_ref()?.first()?;
    let subnet = config
        .ip_range
        .as_ref()
        .or(config.subnet.as_ref())?
        .parse()
        .ok()?;
    Some(MachineNetwork {
        name: network.name.clone()?,
        subnet,
    })
}

/// Returns the gateway's address in a subnet: the first one.
pub(crate) fn gateway(subnet: Ipv4Net) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(subnet.network()).saturating_add(1))
}

impl Engine {
    pub(crate) async fn create_network(
        &self,
        uid: &ClusterUid,
        address: &Address,
        instance: &Instance,
        content: &ContentHash,
        token: &Token,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        if instance.kind != NETWORK {
            let why = format!(
                "the docker provider cannot create a resource of type {}",
                instance.kind
            );
            return Err(refused(ErrorClass::Fatal, "UnknownKind", why));
        }
        let field = |name: &str| {
            let text = instance
                .properties
                .get(name)
                .and_then(Value::as_str)
                .unwrap_or_default();
            text.parse::<Ipv4Net>().map_err(|_| {
                let why =
                    format!("{address}: expected an IPv4 network in `{name}`, found \"{text}\"");
                refused(ErrorClass::Fatal, "InvalidNetwork", why)
            })
        };
        let (cidr, subnet) = (field("cidr")?, field("subnet")?);
        let existing = self
            .networks(uid)
            .await
            .map_err(EngineError::into_outcome)?;
        if let Some(existing) = existing
            .iter()
            .filter_map(|network| network.labels.as_ref())
            .find(|labels| {
                labels
                    .get(labels::TOKEN)
                    .is_some_and(|label| label == token.as_str())
                    || labels
                        .get(labels::ADDRESS)
                        .is_some_and(|label| label == address.as_str())
            })
        {
            return if existing
                .get(labels::CONTENT)
                .is_some_and(|label| label == content.as_str())
            {
                Ok(())
            } else {
                Err(refused(
                    ErrorClass::Conflict,
                    "AlreadyExists",
                    format!("{address} already exists, with another configuration"),
                ))
            };
        }
        let ownership = OwnershipTags {
            uid: uid.clone(),
            address: address.clone(),
            generation: Generation(0),
            content: content.clone(),
            token: token.clone(),
        };
        let name = names::network(uid, address);
        let config = IpamConfig {
            subnet: Some(cidr.to_string()),
            ip_range: Some(subnet.to_string()),
            gateway: Some(gateway(subnet).to_string()),
            ..IpamConfig::default()
        };
        let request = NetworkCreateRequest {
            name: name.clone(),
            driver: Some("bridge".to_owned()),
            ipam: Some(Ipam {
                config: Some(vec![config]),
                ..Ipam::default()
            }),
            labels: Some(labels::of_ownership(&ownership, content)),
            ..NetworkCreateRequest::default()
        };
        let connection = self.connect().await.map_err(EngineError::into_outcome)?;
        call.check_lease()?;
        match connection
            .create_network(request)
            .await
            .map_err(|error| self.error(error))
        {
            Ok(_) => Ok(()),
            Err(EngineError::Answered(_, message)) if message.contains("overlaps") => {
                // Another process may have created the same network. Old versions of Docker allow
                // duplicate names, but no overlap.
                let existing = self
                    .networks(uid)
                    .await
                    .map_err(EngineError::into_outcome)?;
                if existing
                    .iter()
                    .any(|network| network.name.as_deref() == Some(name.as_str()))
                {
                    return Ok(());
                }
                let why = format!(
                    "another Docker network uses addresses of {cidr}; to find it, run `docker network ls`"
                );
                Err(refused(ErrorClass::Conflict, "AddressesInUse", why))
            }
            Err(error) => Err(error.into_outcome()),
        }
    }

    pub(crate) async fn remove_network(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<(), ProviderError> {
        let containers = self
            .containers()
            .await
            .map_err(EngineError::into_provider)?;
        let ours = containers.iter().find(|container| {
            container
                .labels
                .as_ref()
                .is_some_and(|labels| labels::ownership(labels, uid).is_some())
        });
        if ours.is_some() {
            return Err(failed("InUse", format!("{address} still has machines")));
        }
        let networks = self
            .networks(uid)
            .await
            .map_err(EngineError::into_provider)?;
        for network in networks {
            let labels = network.labels.unwrap_or_default();
            let (Some(id), true) = (
                network.id,
                labels
                    .get(labels::ADDRESS)
                    .is_some_and(|at| at == address.as_str()),
            ) else {
                continue;
            };
            match self
                .connect()
                .await
                .map_err(EngineError::into_provider)?
                .remove_network(&id)
                .await
                .map_err(|error| self.error(error))
            {
                Ok(()) | Err(EngineError::Answered(404, _)) => {}
                Err(EngineError::Answered(403, message)) => {
                    let why = format!(
                        "{address} has containers that do not belong to the cluster: {message}"
                    );
                    return Err(failed("InUse", why).permanent());
                }
                Err(error) => return Err(error.into_provider()),
            }
        }
        Ok(())
    }
}
