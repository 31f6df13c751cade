//! MTU of overlay networks. Docker does not adapt it to the machines' network.

use kit_model::OverlayNetwork;
use serde_json::{Value, json};

use crate::SwarmMembership;
use crate::engine::{CALL_TIMEOUT, Engine, EngineError};

/// MTU of an overlay network without [`MTU_OPTION`].
pub const DEFAULT_MTU: u32 = 1500;

/// Option of a network with the MTU of the network below it.
pub const MTU_OPTION: &str = "com.docker.network.driver.mtu";

/// Name of the network of published ports in a new Swarm.
const INGRESS: &str = "ingress";

/// Temporary label of a node that waits for a new `ingress`.
const INGRESS_LABEL: &str = "kit.ingress";

impl Engine {
    /// Returns the overlay networks of the Swarm.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn overlay_networks(&self) -> Result<Vec<OverlayNetwork>, EngineError> {
        let networks = self.send_json("/networks", None).await?;
        let networks = networks.as_array().into_iter().flatten();
        Ok(networks.filter_map(overlay_network).collect())
    }

    /// Takes the next step towards an `ingress` network that fits `mtu`: Docker cannot change a
    /// network, so this removes it and creates it again. Returns true once it fits. Only for a new
    /// Swarm.
    ///
    /// # Errors
    /// If Docker does not answer, or has not finished the previous step.
    pub async fn resize_ingress(&self, mtu: u32) -> Result<bool, EngineError> {
        let networks = self.overlay_networks().await?;
        match networks.iter().find(|network| network.is_ingress) {
            Some(ingress) if ingress.mtu <= mtu => Ok(true),
            Some(ingress) => {
                let remove = async |it: bollard::Docker| it.remove_network(&ingress.name).await;
                self.send_request(CALL_TIMEOUT, remove).await?;
                Ok(false)
            }
            None => {
                let network = json!({
                    "Name": INGRESS,
                    "Driver": "overlay",
                    "Ingress": true,
                    "Options": { MTU_OPTION: mtu.to_string() },
                });
                self.send_json("/networks/create", Some(&network)).await?;
                Ok(true)
            }
        }
    }

    /// Adds or removes a label of this manager's node, only to change the node. Docker attaches a
    /// node to a new `ingress` at its next change. That can fail, and is repeated at the change after
    /// it. Returns false if the machine is no active node.
    ///
    /// # Errors
    /// If Docker does not answer, or the node has changed at the same time.
    pub async fn label_for_ingress(&self, is_labelled: bool) -> Result<bool, EngineError> {
        let SwarmMembership::Active { node, .. } = self.part(CALL_TIMEOUT).await? else {
            return Ok(false);
        };
        let Some(mut node) = self.inspect("nodes", node.as_str()).await? else {
            return Ok(false);
        };
        let labels = &mut node["Spec"]["Labels"];
        if is_labelled {
            labels[INGRESS_LABEL] = json!("pending");
        } else if let Some(labels) = labels.as_object_mut() {
            labels.remove(INGRESS_LABEL);
        }
        self.update("nodes", &node).await?;
        Ok(true)
    }
}

fn overlay_network(network: &Value) -> Option<OverlayNetwork> {
    let mtu = network["Options"][MTU_OPTION].as_str();
    let mtu = mtu.and_then(|mtu| mtu.parse().ok()).filter(|mtu| *mtu > 0);
    let overlay = OverlayNetwork {
        name: network["Name"].as_str()?.to_owned(),
        is_ingress: network["Ingress"] == true,
        is_allocated: network["Driver"] == "overlay",
        mtu: mtu.unwrap_or(DEFAULT_MTU),
    };
    // Docker names the driver only after the allocation, which a new `ingress` still waits for.
    let has_failed = network["Scope"] == "swarm" && network["Driver"] == "" && !overlay.is_ingress;
    (overlay.is_allocated || has_failed).then_some(overlay)
}
