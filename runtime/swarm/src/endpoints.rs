//! The places at which the local node answers TCP: its published ports, and its own address in each
//! overlay network.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use kit_model::Endpoint;
use serde_json::Value;

use crate::engine::{Engine, EngineError};

/// Directory of Docker's network namespaces, with the default `exec-root`.
const NAMESPACES: &str = "/var/run/docker/netns";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Endpoints {
    pub all: BTreeSet<Endpoint>,
    /// The network namespace with the node's address, by the name of each overlay network. Docker has
    /// one for the virtual IPs of each network, also if no service has such an address.
    pub namespaces: BTreeMap<String, PathBuf>,
}

impl Engine {
    /// Returns the ID of the network of the routing mesh, if the node has one.
    ///
    /// # Errors
    /// If Docker does not answer, as on a manager without a Swarm leader.
    pub async fn ingress_id(&self) -> Result<Option<String>, EngineError> {
        let networks = self.send_json("/networks", None).await?;
        let ingress = items(&networks).find(|it| it["Ingress"] == true);
        Ok(ingress.and_then(|it| Some(it["Id"].as_str()?.to_owned())))
    }
}

impl Endpoints {
    /// Adds the TCP ports of a task in Docker's list of containers.
    pub(crate) fn add_task(&mut self, container: &Value) {
        let public =
            items(&container["Ports"]).filter(|it| it["Type"] == "tcp" && it["IP"] == "0.0.0.0");
        self.all.extend(public.filter_map(|it| {
            Some(Endpoint::HostPort {
                port: it["PublicPort"].as_u64()?.try_into().ok()?,
                id: short_id(&container["Id"])?,
            })
        }));
    }

    /// Adds the node's address in a network, and the ports of the mesh that have a task. Docker does
    /// not name their protocol here.
    pub(crate) fn add_network(&mut self, network: &Value) -> Option<()> {
        let name = network["Name"].as_str()?;
        let (key, namespace) = match network["Ingress"] == true {
            true => ("ingress-sbox".to_owned(), "ingress_sbox".to_owned()),
            false => (
                format!("lb-{name}"),
                format!("lb_{}", network["Id"].as_str()?.get(..9)?),
            ),
        };
        let own = &network["Containers"][key];
        self.all.insert(Endpoint::Overlay {
            network: name.to_owned(),
            ip: own["IPv4Address"]
                .as_str()?
                .split('/')
                .next()?
                .parse()
                .ok()?,
            id: short_id(&own["EndpointID"])?,
        });
        self.namespaces
            .insert(name.to_owned(), Path::new(NAMESPACES).join(namespace));
        let ports = network["Services"]
            .as_object()?
            .values()
            .flat_map(|service| items(&service["Ports"]));
        let numbers =
            ports.filter_map(|port| port.as_str()?.split_once("Publish: ")?.1.parse().ok());
        self.all.extend(numbers.map(Endpoint::MeshPort));
        Some(())
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn short_id(id: &Value) -> Option<u32> {
    u32::from_str_radix(id.as_str()?.get(..8)?, 16).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn tcp_ports_and_own_addresses_are_endpoints() {
        let mut found = Endpoints::default();
        let port = |kind, port| json!({ "IP": "0.0.0.0", "PublicPort": port, "Type": kind });
        found.add_task(&json!({ "Id": "0000002aff", "Ports": [port("tcp", 80), port("udp", 53)] }));
        found.add_network(&json!({ "Name": "bridge", "Id": "0123456789", "Containers": {} }));
        found.add_network(&json!({
            "Name": "ingress",
            "Ingress": true,
            "Containers": { "ingress-sbox": { "EndpointID": "00000007ff", "IPv4Address": "10.0.0.2/24" } },
            "Services": { "web": { "Ports": ["Target: 80, Publish: 8080"] } },
        }));
        let (network, ip) = ("ingress".to_owned(), [10, 0, 0, 2].into());
        assert_eq!(
            found.all,
            [
                Endpoint::HostPort { port: 80, id: 42 },
                Endpoint::MeshPort(8080),
                Endpoint::Overlay { network, ip, id: 7 }
            ]
            .into()
        );
    }
}
