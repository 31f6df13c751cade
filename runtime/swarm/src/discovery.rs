//! Service discovery on the local node: whether Docker has entered its tasks into DNS.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

use crate::engine::{Engine, EngineError};

/// Label of a task's container with the name of its service.
const SERVICE_LABEL: &str = "com.docker.swarm.service.name";

/// Age at which a table of services is read again without a sign of a change.
const MAX_TABLE_AGE: Duration = Duration::from_mins(15);

/// The last table of services of each network.
///
/// Whenever Docker 26 describes such a table, it logs the error "Inconsistent driver and libnetwork
/// state" once for each node in the network: a node's own endpoint belongs to no service. So a table
/// is read only if it may say something new.
#[derive(Debug, Default)]
pub struct ServiceTables {
    /// By the ID of the network.
    tables: BTreeMap<String, ServiceTable>,
}

#[derive(Debug)]
struct ServiceTable {
    /// The field `Services` of a verbose inspection.
    services: Value,
    read_at: Instant,
    /// TCP ports at which the node listened before the table was read.
    listeners: BTreeSet<u16>,
}

/// Overlay networks of the local tasks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Discovery {
    /// Service of each running container that a network's table of services lacks, by the name of
    /// the container. Docker lists a task from its first good health check until its shutdown.
    pub unregistered: BTreeMap<String, String>,
    /// True if one of the networks is encrypted.
    pub is_encrypted: bool,
    pub endpoints: crate::Endpoints,
}

impl Engine {
    /// Compares the local tasks with the tables of their overlay networks. Each node is also in the
    /// network with the ID `ingress`.
    ///
    /// `listeners` are the TCP ports at which the node listens now. Docker opens a port of the routing
    /// mesh after the first task of its service has entered the table, and closes it after the last
    /// has left.
    ///
    /// # Errors
    /// If Docker does not answer, or a network has just been removed.
    pub async fn discovery(
        &self,
        ingress: Option<&str>,
        listeners: &BTreeSet<u16>,
        known: &mut ServiceTables,
    ) -> Result<Discovery, EngineError> {
        let containers = self.send_json("/containers/json", None).await?;
        let tasks = || {
            let all = containers.as_array().into_iter().flatten();
            all.filter(|container| container["Labels"][SERVICE_LABEL].is_string())
        };
        let mut found = Discovery::default();
        tasks().for_each(|task| found.endpoints.add_task(task));
        let networks = BTreeSet::from_iter(tasks().flat_map(networks_of).chain(ingress));
        known.tables.retain(|id, _| networks.contains(id.as_str()));
        for id in networks {
            let missing = |network: &Value| -> Vec<_> {
                let attached = tasks().filter(|task| networks_of(task).any(|other| other == id));
                attached
                    .filter_map(|task| missing_in(network, task))
                    .collect()
            };
            let mut network = self.send_json(&format!("/networks/{id}"), None).await?;
            let table = known.tables.get(id).filter(|table| {
                table.read_at.elapsed() < MAX_TABLE_AGE
                    && (Some(id) != ingress || table.listeners == *listeners)
            });
            if let (Some(table), Some(fields)) = (table, network.as_object_mut()) {
                fields.insert("Services".to_owned(), table.services.clone());
            }
            if table.is_none() || !missing(&network).is_empty() {
                let path = format!("/networks/{id}?verbose=true");
                network = self.send_json(&path, None).await?;
                let table = ServiceTable {
                    services: network["Services"].clone(),
                    read_at: Instant::now(),
                    listeners: listeners.clone(),
                };
                known.tables.insert(id.to_owned(), table);
            }
            found.endpoints.add_network(&network);
            found.is_encrypted |= network["Options"].get("encrypted").is_some();
            found.unregistered.extend(missing(&network));
        }
        Ok(found)
    }
}

fn networks_of(container: &Value) -> impl Iterator<Item = &str> {
    let networks = container["NetworkSettings"]["Networks"].as_object();
    let networks = networks.into_iter().flat_map(|all| all.values());
    networks.filter_map(|network| network["NetworkID"].as_str().filter(|id| !id.is_empty()))
}

/// Returns the name and the service of a container, if the table of an overlay network lacks it.
fn missing_in(network: &Value, container: &Value) -> Option<(String, String)> {
    let name = container["Names"][0].as_str()?.trim_start_matches('/');
    let service = container["Labels"][SERVICE_LABEL].as_str()?;
    let mut entries = network["Services"][service]["Tasks"]
        .as_array()
        .into_iter()
        .flatten();
    let is_missing = network["Driver"] == "overlay"
        && !container["Status"].as_str()?.contains("health: starting")
        && !entries.any(|task| task["Name"] == name);
    is_missing.then(|| (name.to_owned(), service.to_owned()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::engine::tests::{FakeEngine, reply};

    /// Starts an engine with one task in `ingress`, whose table has the task `listed`.
    fn engine_that_lists(listed: &'static str) -> FakeEngine {
        FakeEngine::answering(move |request| {
            let mut network = json!({
                "Name": "ingress",
                "Driver": "overlay",
                "Ingress": true,
                "Containers": {"ingress-sbox": {"EndpointID": "00000007", "IPv4Address": "10.0.0.2/24"}},
            });
            if request.contains("verbose") {
                let ports = ["Target: 80, Publish: 8080"];
                network["Services"] = json!({"web": {"Ports": ports, "Tasks": [{"Name": listed}]}});
            }
            let containers = json!([{
                "Names": ["/web.1.a"],
                "Labels": {SERVICE_LABEL: "web"},
                "Status": "Up 2 minutes",
                "NetworkSettings": {"Networks": {"ingress": {"NetworkID": "n"}}},
            }]);
            let is_network = request.contains("/networks/");
            reply(&if is_network { network } else { containers }.to_string())
        })
    }

    fn tables_read(fake: &FakeEngine) -> usize {
        let requests = fake.asked().into_iter();
        requests.filter(|it| it.contains("verbose")).count()
    }

    #[tokio::test]
    async fn table_is_read_again_only_if_the_ports_change_or_it_is_old() {
        let (fake, mut known) = (engine_that_lists("web.1.a"), ServiceTables::default());
        let mut discover = async |listeners: BTreeSet<u16>| {
            let found = fake.engine.discovery(Some("n"), &listeners, &mut known);
            found.await.unwrap()
        };
        let first = discover([22].into()).await;
        assert_eq!(discover([22].into()).await, first);
        assert_eq!(tables_read(&fake), 1);

        discover([22, 8080].into()).await;
        assert_eq!(tables_read(&fake), 2);

        tokio::time::pause();
        tokio::time::advance(MAX_TABLE_AGE).await;
        tokio::time::resume();
        discover([22, 8080].into()).await;
        assert_eq!(tables_read(&fake), 3);
    }

    #[tokio::test]
    async fn task_is_called_missing_only_by_a_table_that_was_just_read() {
        let (fake, mut known) = (engine_that_lists("web.2.b"), ServiceTables::default());
        let listeners = BTreeSet::new();
        for round in 1..=2 {
            let found = fake.engine.discovery(Some("n"), &listeners, &mut known);
            assert_eq!(found.await.unwrap().unregistered["web.1.a"], "web");
            assert_eq!(tables_read(&fake), round);
        }
    }

    #[test]
    fn task_is_missing_unless_it_is_in_the_table_or_still_starts() {
        let network =
            json!({"Driver": "overlay", "Services": {"web": {"Tasks": [{"Name": "web.1.a"}]}}});
        let is_missing = |name: &str, status: &str| {
            let task = json!({"Names": [name], "Labels": {SERVICE_LABEL: "web"}, "Status": status});
            missing_in(&network, &task).is_some()
        };
        assert!(is_missing("/web.2.b", "Up 2 minutes (healthy)"));
        assert!(!is_missing("/web.1.a", "Up 2 minutes (healthy)"));
        assert!(!is_missing("/web.2.b", "Up 2 seconds (health: starting)"));
    }
}
