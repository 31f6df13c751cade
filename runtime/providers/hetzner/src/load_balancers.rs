//! Load balancers. The planner adds and removes their targets, so that a machine gets connections
//! only while it is a ready node.

use kit_graph::{Instance, Value};
use kit_model::{ClusterUid, LoadBalancer, TargetState};
use kit_provider::labels::{self, Labels};
use kit_provider::{CloudError, CloudMachine, CloudResource, CloudResult, NewObject, parse_fields};
use serde::Deserialize;
use serde_json::json;

use crate::Project;
use crate::client::{Named, number_of};
use crate::cloud::selector_of;
use crate::servers::PublicNet;

/// Fields of a `hetzner.LoadBalancer`.
#[derive(Deserialize)]
pub(crate) struct Fields {
    network: Value,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    listeners: Vec<Listener>,
}

#[derive(Deserialize)]
struct Listener {
    port: u16,
    target_port: u16,
    health_path: Option<String>,
    proxy_protocol: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Listed {
    id: u64,
    labels: Labels,
    load_balancer_type: Named,
    public_net: PublicNet,
    services: Vec<Service>,
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Service {
    listen_port: u16,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Target {
    server: Option<Named>,
    health_status: Option<Vec<Health>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Health {
    status: String,
}

impl Listener {
    /// Returns it as a service. A target that fails gets no connections after about 10 s.
    fn to_service(&self) -> serde_json::Value {
        let mut check = json!({ "protocol": "tcp", "port": self.target_port, "interval": 3, "timeout": 2, "retries": 3 });
        if let Some(path) = &self.health_path {
            check["protocol"] = "http".into();
            check["http"] = json!({ "path": path });
        }
        json!({
            "protocol": "tcp", "listen_port": self.port, "destination_port": self.target_port,
            "proxyprotocol": self.proxy_protocol, "health_check": check,
        })
    }
}

impl Target {
    fn state(&self) -> TargetState {
        let states = self
            .health_status
            .iter()
            .flatten()
            .map(|it| match it.status.as_str() {
                "healthy" => TargetState::Healthy,
                "unhealthy" => TargetState::Unhealthy,
                _ => TargetState::Initial,
            });
        states.min().unwrap_or(TargetState::Initial)
    }
}

impl Listed {
    fn into_resource(self) -> CloudResource {
        let path = format!("load_balancers/{}", self.id);
        let target = |it: &Target| {
            Some((
                it.server.as_ref()?.id.to_string().as_str().into(),
                it.state(),
            ))
        };
        let load_balancer = LoadBalancer {
            id: path.as_str().into(),
            dns_name: self
                .public_net
                .ip()
                .map(|ip| ip.to_string())
                .unwrap_or_default(),
            targets: self.targets.iter().filter_map(target).collect(),
            error: None,
        };
        CloudResource {
            name: path.as_str().into(),
            id: self.id.to_string(),
            labels: self.labels,
            subnet: None,
            load_balancer: Some(load_balancer),
        }
    }
}

impl Project {
    pub(crate) async fn list_load_balancers(
        &self,
        uid: &ClusterUid,
    ) -> CloudResult<Vec<CloudResource>> {
        let query = [("label_selector", &*selector_of(uid))];
        let listed: Vec<Listed> = self.api.list("load_balancers", &query).await?;
        Ok(listed.into_iter().map(Listed::into_resource).collect())
    }

    pub(crate) async fn create_load_balancer(
        &self,
        new: &NewObject,
        resource: &Instance,
    ) -> CloudResult {
        let (fields, uid): (Fields, _) = (parse_fields(&resource.properties)?, &new.ownership.uid);
        let network = self
            .list_networks(uid)
            .await?
            .into_iter()
            .find_map(|mut network| {
                labels::decode(&mut network.labels);
                let owner = labels::ownership(&network.labels, labels::PREFIX, uid)?;
                (fields.network == Value::Ref(owner.address.to_string())).then_some(network.id)
            });
        let network = network.ok_or_else(|| {
            CloudError::not_yet("NoSuchNetwork", "its network does not exist yet")
        })?;
        let load_balancer = json!({
            "name": new.name, "labels": new.labels, "load_balancer_type": fields.kind,
            "location": self.location, "network": number_of(&network)?,
            "services": Vec::from_iter(fields.listeners.iter().map(Listener::to_service)),
        });
        self.api.post("load_balancers", load_balancer).await
    }

    /// Removes listeners before it changes the type and adds others, because the type limits their
    /// number.
    pub(crate) async fn change_load_balancer(
        &self,
        path: &str,
        new: &NewObject,
        resource: &Instance,
    ) -> CloudResult {
        let fields: Fields = parse_fields(&resource.properties)?;
        let listed: Listed = self.api.get(path).await?;
        let ports = Vec::from_iter(listed.services.iter().map(|it| it.listen_port));
        let mut actions = Vec::new();
        for port in &ports {
            if fields.listeners.iter().all(|it| it.port != *port) {
                actions.push(("delete_service", json!({ "listen_port": port })));
            }
        }
        if listed.load_balancer_type.name != fields.kind {
            actions.push(("change_type", json!({ "load_balancer_type": fields.kind })));
        }
        for listener in &fields.listeners {
            let exists = ports.contains(&listener.port);
            let action = if exists {
                "update_service"
            } else {
                "add_service"
            };
            actions.push((action, listener.to_service()));
        }
        for (action, body) in actions {
            self.api
                .post(&format!("{path}/actions/{action}"), body)
                .await?;
        }
        self.api.put(path, json!({ "labels": new.labels })).await
    }

    pub(crate) async fn change_target(
        &self,
        path: &str,
        server: &CloudMachine,
        is_target: bool,
    ) -> CloudResult {
        let mut target =
            json!({ "type": "server", "server": { "id": number_of(server.id.as_str())? } });
        if !is_target {
            return self
                .api
                .post(&format!("{path}/actions/remove_target"), target)
                .await;
        }
        target["use_private_ip"] = true.into();
        self.api
            .post(&format!("{path}/actions/add_target"), target)
            .await
    }
}
