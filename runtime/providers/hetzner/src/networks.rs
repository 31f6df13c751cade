//! Networks and their firewalls.
//!
//! The firewall has the labels of a `hetzner.Network`, because Kit does not change an existing
//! network. It is created last and deleted last, so a listed one has its network.

use ipnet::{IpNet, Ipv4Net};
use kit_graph::Instance;
use kit_model::{Address, ClusterUid, Difference, OwnershipTags, Setting, Spec};
use kit_provider::labels::{self, Labels};
use kit_provider::{
    Cloud as _, CloudError, CloudMachine, CloudResource, CloudResult, NewObject, Scope,
    parse_fields,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::Project;
use crate::client::{Labelled, Named, number_of, server_target};

/// Label of a firewall with the ID of its network.
const NETWORK: &str = "kit.network";

/// Label of a firewall with the addresses for machines. It has `-` in place of `/`.
const SUBNET: &str = "kit.subnet";

/// Start of the name of a listed network: the path of its firewall in the API.
const FIREWALLS: &str = "firewalls/";

/// Fields of a `hetzner.Network`.
#[derive(Deserialize)]
pub(crate) struct Fields {
    cidr: Ipv4Net,
    subnet: Ipv4Net,
    existing: Option<String>,
    pub(crate) allow: Vec<Rule>,
}

#[derive(Deserialize)]
pub(crate) struct Rule {
    pub(crate) port: u16,
    pub(crate) to_port: Option<u16>,
    pub(crate) from: IpNet,
    pub(crate) protocol: String,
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

#[derive(Deserialize)]
struct Firewall {
    labels: Labels,
    rules: Vec<FirewallRule>,
    applied_to: Vec<Target>,
}

/// What a firewall applies to. A label selector has no `server`.
#[derive(Deserialize)]
struct Target {
    server: Option<Named>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct FirewallRule {
    direction: String,
    protocol: String,
    port: Option<String>,
    source_ips: Vec<IpNet>,
    #[serde(skip_serializing)]
    destination_ips: Vec<IpNet>,
}

impl Firewall {
    /// Returns the cluster's servers in its network to which it does not apply.
    fn lacks(
        &self,
        uid: &ClusterUid,
        servers: &[CloudMachine],
    ) -> impl Iterator<Item = (Address, u64)> {
        servers.iter().filter_map(|server| {
            let id = number_of(server.id.as_str()).ok()?;
            let is_outside = server.networks.contains(self.labels.get(NETWORK)?)
                && !self
                    .applied_to
                    .iter()
                    .any(|target| target.server.as_ref().is_some_and(|it| it.id == id));
            Some((
                labels::address_in(&server.labels, uid).filter(|_| is_outside)?,
                id,
            ))
        })
    }
}

impl FirewallRule {
    fn settings(&self) -> Vec<Setting> {
        let ports = match &self.port {
            Some(port) => format!("{port}/{}", self.protocol),
            None => self.protocol.clone(),
        };
        let incoming = self.source_ips.iter().map(|from| Setting::Rule {
            ports: ports.clone(),
            from: from.to_string(),
        });
        let outgoing = self
            .destination_ips
            .iter()
            .map(|to| Setting::Other(format!("the outgoing rule {ports} to {to}")));
        incoming.chain(outgoing).collect()
    }
}

impl Fields {
    fn rules(&self) -> Vec<FirewallRule> {
        let rule = |rule: &Rule| FirewallRule {
            direction: "in".to_owned(),
            protocol: rule.protocol.clone(),
            port: Some(match rule.to_port {
                Some(last) if last != rule.port => format!("{}-{last}", rule.port),
                _ => rule.port.to_string(),
            }),
            source_ips: vec![rule.from],
            destination_ips: Vec::new(),
        };
        self.allow.iter().map(rule).collect()
    }

    fn labels(&self, new: &NewObject, network: u64) -> Labels {
        let mut labels = new.labels.clone();
        labels.insert(NETWORK.to_owned(), network.to_string());
        labels.insert(SUBNET.to_owned(), self.subnet.to_string().replace('/', "-"));
        labels
    }
}

/// Returns the ID of a network's firewall.
pub(crate) fn firewall_of(network: &CloudResource) -> CloudResult<u64> {
    number_of(network.name.as_str().trim_start_matches(FIREWALLS))
}

impl Project {
    pub(crate) async fn list_networks(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudResource>> {
        let firewalls: Vec<Labelled> = self.api.list_own("firewalls", uid).await?;
        let network = |Labelled { id, labels, .. }| {
            Some(CloudResource {
                name: format!("{FIREWALLS}{id}").as_str().into(),
                id: labels.get(NETWORK)?.clone(),
                subnet: Some(labels.get(SUBNET)?.replace('-', "/").parse().ok()?),
                load_balancer: None,
                labels,
                is_ready: true,
            })
        };
        Ok(firewalls.into_iter().filter_map(network).collect())
    }

    /// Compares the rules of the firewalls with `spec`, and finds servers outside of their firewall.
    pub(crate) async fn compare_firewalls(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
    ) -> CloudResult<Vec<Difference>> {
        // A server that is created in between must not seem to be outside.
        let servers = self.machines(Scope::All).await?;
        let mut differences = Vec::new();
        for firewall in self.api.list_own::<Firewall>("firewalls", uid).await? {
            let address = labels::address_in(&firewall.labels, uid);
            let Some(resource) = address.and_then(|address| spec.resource(&address)) else {
                continue;
            };
            let rules = parse_fields::<Fields>(&resource.instance.properties)?.rules();
            let attachments = firewall.lacks(uid, &servers).map(|(member, id)| {
                Setting::Other(format!("the firewall on server {id} of {member}"))
            });
            let wanted = rules
                .iter()
                .flat_map(FirewallRule::settings)
                .chain(attachments);
            differences.extend(Difference::between(
                &resource.address,
                wanted,
                firewall.rules.iter().flat_map(FirewallRule::settings),
            ));
        }
        Ok(differences)
    }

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
            "name": new.name, "labels": fields.labels(new, network.id), "rules": fields.rules(),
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

    pub(crate) async fn change_firewall(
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
            .post(&path, json!({ "rules": fields.rules() }))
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
