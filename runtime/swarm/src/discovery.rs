//! Service discovery on the local node: whether Docker has entered its tasks into DNS.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::engine::{Engine, EngineError};

/// Label of a task's container with the name of its service.
const SERVICE_LABEL: &str = "com.docker.swarm.service.name";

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
    /// # Errors
    /// If Docker does not answer, or a network has just been removed.
    pub async fn discovery(&self, ingress: Option<&str>) -> Result<Discovery, EngineError> {
        let containers = self.send_json("/containers/json", None).await?;
        let tasks = || {
            let all = containers.as_array().into_iter().flatten();
            all.filter(|container| container["Labels"][SERVICE_LABEL].is_string())
        };
        let mut found = Discovery::default();
        tasks().for_each(|task| found.endpoints.add_task(task));
        for id in BTreeSet::from_iter(tasks().flat_map(networks_of).chain(ingress)) {
            let path = format!("/networks/{id}?verbose=true");
            let network = self.send_json(&path, None).await?;
            found.endpoints.add_network(&network);
            found.is_encrypted |= network["Options"].get("encrypted").is_some();
            let attached = tasks().filter(|task| networks_of(task).any(|other| other == id));
            found
                .unregistered
                .extend(attached.filter_map(|task| missing_in(&network, task)));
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
