//! Load balancers. The planner adds and removes their targets, so that a machine gets connections
//! only while it is a ready node.

use kit_graph::{Instance, Value};
use kit_model::{ClusterUid, Difference, LoadBalancer, ResourceSpec, Setting, Spec, TargetState};
use kit_provider::labels::{self, Labels};
use kit_provider::{CloudError, CloudResource, CloudResult, NewObject, parse_fields};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::Project;
use crate::client::{Named, number_of};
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

/// A listener in the form of the API.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Service {
    protocol: String,
    listen_port: u16,
    destination_port: u16,
    proxyprotocol: bool,
    health_check: HealthCheck,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct HealthCheck {
    protocol: String,
    port: u16,
    /// In seconds.
    interval: u32,
    /// In seconds.
    timeout: u32,
    retries: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    http: Option<HttpCheck>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct HttpCheck {
    path: String,
}

impl Service {
    fn setting(&self) -> Setting {
        let check = &self.health_check;
        let proxy = if self.proxyprotocol {
            " with the PROXY protocol"
        } else {
            ""
        };
        let http = check.http.as_ref().filter(|_| check.protocol != "tcp");
        let path = http.map_or("", |http| &http.path);
        Setting::Other(format!(
            "the listener {}/{} to port {}{proxy} (health check {}{path})",
            self.listen_port, self.protocol, self.destination_port, check.port
        ))
    }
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

#[derive(Deserialize)]
struct Type {
    name: String,
    max_services: usize,
    max_targets: usize,
}

impl Listener {
    /// Returns it as a service. A target that fails gets no connections after about 10 s.
    fn to_service(&self) -> Service {
        let http = self.health_path.clone().map(|path| HttpCheck { path });
        Service {
            protocol: "tcp".to_owned(),
            listen_port: self.port,
            destination_port: self.target_port,
            proxyprotocol: self.proxy_protocol,
            health_check: HealthCheck {
                protocol: if http.is_some() { "http" } else { "tcp" }.to_owned(),
                port: self.target_port,
                interval: 3,
                timeout: 2,
                retries: 3,
                http,
            },
        }
    }
}

impl Target {
    fn state(&self) -> TargetState {
        let checks = self.health_status.iter().flatten();
        let states = checks.map(|it| match it.status.as_str() {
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
            let server = it.server.as_ref()?.id.to_string();
            Some((server.as_str().into(), it.state()))
        };
        let ip = self.public_net.ip().map(|ip| ip.to_string());
        let load_balancer = LoadBalancer {
            id: path.as_str().into(),
            dns_name: ip.unwrap_or_default(),
            targets: self.targets.iter().filter_map(target).collect(),
            error: None,
        };
        CloudResource {
            name: path.as_str().into(),
            id: self.id.to_string(),
            labels: self.labels,
            subnet: None,
            load_balancer: Some(load_balancer),
            is_ready: true,
        }
    }
}

impl Project {
    pub(crate) async fn list_load_balancers(
        &self,
        uid: &ClusterUid,
    ) -> CloudResult<Vec<CloudResource>> {
        let listed: Vec<Listed> = self.api.list_own("load_balancers", uid).await?;
        Ok(listed.into_iter().map(Listed::into_resource).collect())
    }

    pub(crate) async fn compare_load_balancers(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
    ) -> CloudResult<Vec<Difference>> {
        let mut differences = Vec::new();
        for listed in self.api.list_own::<Listed>("load_balancers", uid).await? {
            let address = labels::address_in(&listed.labels, uid);
            let Some(resource) = address.and_then(|address| spec.resource(&address)) else {
                continue;
            };
            let fields: Fields = parse_fields(&resource.instance.properties)?;
            let kind = |name: &str| [Setting::Other(format!("the type {name}"))];
            let wanted = fields
                .listeners
                .iter()
                .map(|listener| listener.to_service().setting());
            let actual = listed.services.iter().map(Service::setting);
            differences.extend(Difference::between(
                &resource.address,
                wanted.chain(kind(&fields.kind)),
                actual.chain(kind(&listed.load_balancer_type.name)),
            ));
        }
        Ok(differences)
    }

    /// Checks that the type of a load balancer exists, and has room for its listeners and targets.
    pub(crate) async fn check_load_balancer(
        &self,
        resource: &ResourceSpec,
        spec: &Spec,
    ) -> CloudResult {
        let fields: Fields = parse_fields(&resource.instance.properties)?;
        let targets = spec.max_targets_of(&resource.address);
        let (name, count) = (&fields.kind, fields.listeners.len());
        let mut types: Vec<Type> = self.api.list("load_balancer_types", &[]).await?;
        types.retain(|it| it.max_services >= count && it.max_targets >= targets);
        let names = Vec::from_iter(types.into_iter().map(|it| it.name));
        if names.contains(name) {
            return Ok(());
        }
        Err(CloudError::invalid(format!(
            "{name} is no type of load balancer with room for {count} listeners and {targets} targets; Hetzner has these: {}",
            names.join(", ")
        )))
    }

    pub(crate) async fn create_load_balancer(
        &self,
        new: &NewObject,
        resource: &Instance,
    ) -> CloudResult {
        let (fields, uid): (Fields, _) = (parse_fields(&resource.properties)?, &new.ownership.uid);
        let networks = self.list_firewalls(uid).await?;
        let network = networks.iter().find(|network| {
            let address = labels::address_in(&network.labels, uid);
            address.is_some_and(|it| fields.network == Value::Ref(it.to_string()))
        });
        let network = network.ok_or_else(|| {
            CloudError::not_yet("NoSuchNetwork", "its network does not exist yet")
        })?;
        let load_balancer = json!({
            "name": new.name, "labels": new.labels, "load_balancer_type": fields.kind,
            "location": self.location, "network": number_of(&network.id)?,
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
            actions.push((action, json!(listener.to_service())));
        }
        for (action, body) in actions {
            self.api
                .post(&format!("{path}/actions/{action}"), body)
                .await?;
        }
        self.api.put(path, json!({ "labels": new.labels })).await
    }
}
