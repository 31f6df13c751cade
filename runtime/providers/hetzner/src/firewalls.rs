//! Firewalls: that of each `hetzner.Network`, and each `hetzner.Firewall`. A server admits what any
//! of its firewalls allows.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;
use kit_graph::{Instance, Properties};
use kit_model::{Address, ClusterUid, Difference, Kitc, Setting, Spec};
use kit_provider::labels::{self, Labels};
use kit_provider::{
    Cloud as _, CloudError, CloudMachine, CloudResource, CloudResult, Launch, NewObject, Scope,
    parse_fields,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::Project;
use crate::client::{Labelled, Named, number_of, server_target};
use crate::networks::{NETWORK, SUBNET};

/// Start of the name of a listed network or firewall: the path of the firewall in the API.
const FIREWALLS: &str = "firewalls/";

/// Maximum number of firewalls of a server.
const MAX_PER_SERVER: usize = 5;

/// Fields of a `hetzner.Firewall`, which a `hetzner.Network` has too.
#[derive(Deserialize)]
struct Fields {
    allow: Vec<Rule>,
}

#[derive(Deserialize)]
pub(crate) struct Rule {
    port: u16,
    to_port: Option<u16>,
    from: IpNet,
    protocol: String,
}

#[derive(Deserialize)]
pub(crate) struct Firewall {
    id: u64,
    name: String,
    labels: Labels,
    rules: Vec<FirewallRule>,
    applied_to: Vec<Target>,
}

/// A target of a firewall. A label selector has no `server`.
#[derive(Deserialize)]
struct Target {
    server: Option<Named>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FirewallRule {
    direction: String,
    protocol: String,
    port: Option<String>,
    source_ips: Vec<IpNet>,
    #[serde(skip_serializing)]
    destination_ips: Vec<IpNet>,
}

impl Firewall {
    fn applies_to(&self, server: u64) -> bool {
        let mut servers = self.applied_to.iter().filter_map(|it| it.server.as_ref());
        servers.any(|it| it.id == server)
    }

    /// Returns the cluster's servers in its network to which it does not apply.
    pub(crate) fn lacks(
        &self,
        uid: &ClusterUid,
        servers: &[CloudMachine],
    ) -> impl Iterator<Item = (Address, u64)> {
        servers.iter().filter_map(|server| {
            let id = number_of(server.id.as_str()).ok()?;
            let is_outside =
                server.networks.contains(self.labels.get(NETWORK)?) && !self.applies_to(id);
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

/// Returns the field `allow` in the form of the API.
pub(crate) fn rules(allow: &[Rule]) -> Vec<FirewallRule> {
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
    allow.iter().map(rule).collect()
}

/// Returns the ID of the firewall of a listed network or firewall.
fn firewall_of(resource: &CloudResource) -> CloudResult<u64> {
    number_of(resource.name.as_str().trim_start_matches(FIREWALLS))
}

/// Returns the resources in the field `firewalls` of a machine.
fn declared(machine: &Properties) -> BTreeSet<Address> {
    let mut addresses = BTreeSet::new();
    if let Some(list) = machine.get("firewalls") {
        list.each_ref(&mut |address| addresses.extend([Address::from(address)]));
    }
    addresses
}

fn not_created(address: &Address) -> CloudError {
    CloudError::not_yet(
        "NoSuchFirewall",
        format!(
            "the firewall {address} does not exist; `{}` creates it",
            Kitc::Apply
        ),
    )
}

/// Returns the IDs of all firewalls of a new server.
pub(crate) fn firewalls_for(launch: &Launch<'_>) -> CloudResult<Vec<u64>> {
    let mut ids = vec![firewall_of(launch.network)?];
    for address in declared(launch.fields) {
        let found = launch
            .resources
            .iter()
            .find(|(owner, _)| owner.address == address);
        let (_, firewall) = found.ok_or_else(|| not_created(&address))?;
        ids.push(firewall_of(firewall)?);
    }
    Ok(ids)
}

/// Returns the IDs of the firewalls of a server that the field `firewalls` of its `machine` decides
/// about. Without that field, those of other owners stay.
fn attached(
    all: &[Firewall],
    uid: &ClusterUid,
    server: u64,
    machine: &Properties,
) -> BTreeMap<Setting, u64> {
    let entry = |firewall: &Firewall| {
        let setting = match labels::address_in(&firewall.labels, uid) {
            Some(_) if firewall.labels.contains_key(NETWORK) => return None,
            Some(address) => Setting::Firewall(address),
            None if !machine.contains_key("firewalls") => return None,
            None => Setting::Other(format!("the firewall \"{}\"", firewall.name)),
        };
        Some((setting, firewall.id))
    };
    all.iter()
        .filter(|it| it.applies_to(server))
        .filter_map(entry)
        .collect()
}

impl Project {
    /// Lists the cluster's networks and firewalls.
    pub(crate) async fn list_firewalls(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudResource>> {
        let firewalls: Vec<Labelled> = self.api.list_own("firewalls", uid).await?;
        let resource = |Labelled { id, labels, .. }| {
            let subnet = match labels.get(NETWORK) {
                Some(_) => Some(labels.get(SUBNET)?.replace('-', "/").parse().ok()?),
                None => None,
            };
            Some(CloudResource {
                name: format!("{FIREWALLS}{id}").as_str().into(),
                id: labels
                    .get(NETWORK)
                    .cloned()
                    .unwrap_or_else(|| id.to_string()),
                subnet,
                load_balancer: None,
                labels,
                is_ready: true,
            })
        };
        Ok(firewalls.into_iter().filter_map(resource).collect())
    }

    /// Compares the rules of the firewalls and their servers with `spec`.
    pub(crate) async fn compare_firewalls(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        machines: &[(Address, CloudMachine)],
    ) -> CloudResult<Vec<Difference>> {
        // A server that is created in between must not seem to be outside.
        let servers = self.machines(Scope::All).await?;
        let mut differences = Vec::new();
        let all: Vec<Firewall> = self.api.list("firewalls", &[]).await?;
        for (address, server) in machines {
            let Some(machine) = spec.machine_of(address) else {
                continue;
            };
            let wanted = declared(&machine.properties)
                .into_iter()
                .map(Setting::Firewall);
            let actual = attached(
                &all,
                uid,
                number_of(server.id.as_str())?,
                &machine.properties,
            );
            differences.extend(Difference::between(address, wanted, actual.into_keys()));
        }
        for firewall in &all {
            let address = labels::address_in(&firewall.labels, uid);
            let Some(resource) = address.and_then(|address| spec.resource(&address)) else {
                continue;
            };
            let rules = rules(&parse_fields::<Fields>(&resource.instance.properties)?.allow);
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

    pub(crate) async fn create_firewall(
        &self,
        new: &NewObject,
        resource: &Instance,
    ) -> CloudResult {
        let Fields { allow } = parse_fields(&resource.properties)?;
        let firewall = json!({ "name": new.name, "labels": new.labels, "rules": rules(&allow) });
        self.api.post("firewalls", firewall).await
    }

    pub(crate) async fn change_firewall(
        &self,
        path: &str,
        new: &NewObject,
        resource: &Instance,
    ) -> CloudResult {
        let Fields { allow } = parse_fields(&resource.properties)?;
        let action = format!("{path}/actions/set_rules");
        self.api
            .post(&action, json!({ "rules": rules(&allow) }))
            .await?;
        self.api.put(path, json!({ "labels": new.labels })).await
    }

    /// Gives a server the `firewalls` of its `machine`. Those to remove go last if the server has
    /// room, so that a port which moves to another firewall stays open.
    pub(crate) async fn set_firewalls(
        &self,
        server: &CloudMachine,
        machine: &Properties,
    ) -> CloudResult {
        let uid = ClusterUid::from(server.labels.get(labels::UID).map_or("", String::as_str));
        let server = number_of(server.id.as_str())?;
        let all: Vec<Firewall> = self.api.list("firewalls", &[]).await?;
        let mut surplus = attached(&all, &uid, server, machine);
        let mut actions = Vec::new();
        for address in declared(machine) {
            if surplus
                .remove(&Setting::Firewall(address.clone()))
                .is_none()
            {
                let is_it = |it: &&Firewall| {
                    labels::address_in(&it.labels, &uid).as_ref() == Some(&address)
                };
                let firewall = all
                    .iter()
                    .find(is_it)
                    .ok_or_else(|| not_created(&address))?;
                actions.push((firewall.id, "apply_to"));
            }
        }
        let most = all.iter().filter(|it| it.applies_to(server)).count() + actions.len();
        actions.extend(surplus.into_values().map(|id| (id, "remove_from")));
        if most > MAX_PER_SERVER {
            actions.reverse();
        }
        for (id, action) in actions {
            let path = format!("{FIREWALLS}{id}/actions/{action}_resources");
            self.api
                .post(&path, json!({ action: [server_target(server)] }))
                .await?;
        }
        Ok(())
    }
}
