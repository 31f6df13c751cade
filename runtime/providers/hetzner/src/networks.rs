//! Networks and their firewalls.
//!
//! The firewall has the labels of a `hetzner.Network`, because Kit does not change an existing
//! network. It is created last and deleted last, so a listed one has its network.

use ipnet::Ipv4Net;
use kit_graph::Instance;
use kit_model::{ClusterUid, OwnershipTags};
use kit_provider::labels::{self, Labels};
use kit_provider::{
    Cloud as _, CloudError, CloudResource, CloudResult, NewObject, Scope, parse_fields,
};
use serde::Deserialize;
use serde_json::json;

use crate::Project;
use crate::client::{Named, server_target};
use crate::firewalls::{Firewall, Rule, rules};

/// Label of a firewall with the ID of its network.
pub(crate) const NETWORK: &str = "kit.network";

/// Label of a firewall with the addresses for machines. It has `-` in place of `/`.
pub(crate) const SUBNET: &str = "kit.subnet";

/// Fields of a `hetzner.Network`.
#[derive(Deserialize)]
pub(crate) struct Fields {
    cidr: Ipv4Net,
    subnet: Ipv4Net,
    existing: Option<String>,
    allow: Vec<Rule>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Network {
    id: u64,
    name: String,
    labels: Labels,
    ip_range: Ipv4Net,
    subnets: Vec<Subnet>,
    servers: Vec<u64>,
    load_balancers: Vec<u64>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Subnet {
    #[serde(rename = "type")]
    kind: String,
    ip_range: Ipv4Net,
    network_zone: String,
}

impl Fields {
    fn labels(&self, new: &NewObject, network: u64) -> Labels {
        let mut labels = new.labels.clone();
        labels.insert(NETWORK.to_owned(), network.to_string());
        labels.insert(SUBNET.to_owned(), self.subnet.to_string().replace('/', "-"));
        labels
    }
}

impl Project {
    /// Returns the network in the field `existing`, if that is set.
    pub(crate) async fn existing_network(&self, fields: &Fields) -> CloudResult<Option<Network>> {
        let Some(name) = &fields.existing else {
            return Ok(None);
        };
        let network: Network = self.api.find("networks", name).await?.ok_or_else(|| {
            CloudError::invalid(format!(
                "the project has no network {name}; `hcloud network list` shows the existing ones"
            ))
        })?;
        let (zone, subnet) = (self.api.network_zone(&self.location).await?, fields.subnet);
        if network.ip_range != fields.cidr {
            let why = format!(
                "the network {name} has the addresses {}, not {}; correct `cidr`",
                network.ip_range, fields.cidr
            );
            return Err(CloudError::invalid(why));
        }
        let fits = |it: &Subnet| {
            it.kind != "vswitch" && it.network_zone == zone && it.ip_range.contains(&subnet)
        };
        if !network.subnets.iter().any(fits) {
            return Err(CloudError::invalid(format!(
                "the network {name} has no subnet in {zone} that contains {subnet}; `hcloud network describe {name}` shows its subnets"
            )));
        }
        Ok(Some(network))
    }

    pub(crate) async fn create_network(&self, new: &NewObject, resource: &Instance) -> CloudResult {
        let fields: Fields = parse_fields(&resource.properties)?;
        let network = match self.existing_network(&fields).await? {
            Some(network) => network,
            None => self.own_network(new, &fields).await?,
        };
        // The cluster has servers if a person has deleted the firewall.
        let servers: Vec<Named> = self.api.list_own("servers", &new.ownership.uid).await?;
        let servers = servers.iter().filter(|it| network.servers.contains(&it.id));
        let targets = servers.map(|it| server_target(it.id));
        let firewall = json!({
            "name": new.name, "labels": fields.labels(new, network.id), "rules": rules(&fields.allow),
            "apply_to": Vec::from_iter(targets),
        });
        self.api.post("firewalls", firewall).await
    }

    /// Creates a network, unless it exists without its firewall.
    async fn own_network(&self, new: &NewObject, fields: &Fields) -> CloudResult<Network> {
        let OwnershipTags { uid, address, .. } = &new.ownership;
        let mut networks: Vec<Network> = self.api.list_own("networks", uid).await?;
        networks.retain(|it| labels::address_in(&it.labels, uid).as_ref() == Some(address));
        if let Some(network) = networks.pop() {
            let has_subnet = network
                .subnets
                .iter()
                .any(|it| it.ip_range == fields.subnet);
            if network.ip_range == fields.cidr && has_subnet {
                return Ok(network);
            }
            // The operator has corrected the file since an interrupted creation.
            self.delete_unused(&network).await?;
        }
        let zone = self.api.network_zone(&self.location).await?;
        let network = json!({
            "name": new.name, "labels": new.labels, "ip_range": fields.cidr,
            "subnets": [{ "type": "cloud", "ip_range": fields.subnet, "network_zone": zone }],
        });
        self.api.post("networks", network).await?;
        let network = self.api.find("networks", &new.name).await?;
        network.ok_or_else(|| {
            CloudError::NotFound(format!("the new network {} is gone again", new.name))
        })
    }

    pub(crate) async fn change_network(
        &self,
        listed: &CloudResource,
        new: &NewObject,
        resource: &Instance,
    ) -> CloudResult {
        let fields: Fields = parse_fields(&resource.properties)?;
        let network: Network = self.api.get(&format!("networks/{}", listed.id)).await?;
        let is_other = fields
            .existing
            .as_ref()
            .is_some_and(|it| *it != network.name);
        if is_other
            || listed.subnet != Some(fields.subnet)
            || !network.ip_range.contains(&fields.cidr)
        {
            let why = "the network already exists, and only its `allow` can change";
            return Err(CloudError::conflict("AlreadyExists", why));
        }
        let path = format!("{}/actions/set_rules", listed.name);
        self.api
            .post(&path, json!({ "rules": rules(&fields.allow) }))
            .await?;
        let servers = self.machines(Scope::All).await?;
        let firewall: Firewall = self.api.get(listed.name.as_str()).await?;
        let outside = firewall.lacks(&new.ownership.uid, &servers);
        let outside = Vec::from_iter(outside.map(|(_, id)| server_target(id)));
        if !outside.is_empty() {
            let path = format!("{}/actions/apply_to_resources", listed.name);
            self.api.post(&path, json!({ "apply_to": outside })).await?;
        }
        let labels = json!({ "labels": fields.labels(new, network.id) });
        self.api.put(listed.name.as_str(), labels).await
    }

    /// Deletes the networks that Kit created for a cluster: the one with the ID `only`, or all.
    pub(crate) async fn delete_networks(
        &self,
        uid: &ClusterUid,
        only: Option<&str>,
    ) -> CloudResult {
        for network in self.api.list_own::<Network>("networks", uid).await? {
            if only.is_none_or(|id| id == network.id.to_string()) {
                self.delete_unused(&network).await?;
            }
        }
        Ok(())
    }

    /// The API would detach the servers and load balancers of other owners.
    async fn delete_unused(&self, network: &Network) -> CloudResult {
        if !network.servers.is_empty() || !network.load_balancers.is_empty() {
            let name = &network.name;
            let why = format!(
                "the network {name} still has servers or load balancers; `hcloud network describe {name}` shows it"
            );
            return Err(CloudError::not_yet("InUse", why));
        }
        self.api.delete(&format!("networks/{}", network.id)).await
    }
}
