//! The temporary stop of a service, and the label from which any leader ends it.
//!
//! A replicated service gets zero replicas, and a global one a constraint against the node. Neither
//! depends on the restart policy or the order of updates, and both keep the registry's credentials.

use kit_model::{NodeId, ServiceStop, SwarmService};
use serde_json::{Value, json};

use crate::engine::{Engine, EngineError};

/// Label of a stopped service. Its value is a [`ServiceStop`] as JSON.
pub(crate) const STOP_LABEL: &str = "kit.stopped";

pub(crate) fn parse_stop(label: &str) -> Option<ServiceStop> {
    serde_json::from_str(label).ok()
}

pub(crate) fn stop_constraint(node: &NodeId) -> String {
    format!("node.id != {node}")
}

impl Engine {
    /// Returns the names of the services with the label of a stop, without a list of all tasks.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn stopped_services(&self) -> Result<Vec<String>, EngineError> {
        let path = format!("/services?filters=%7B%22label%22:%5B%22{STOP_LABEL}%22%5D%7D");
        let listed = self.send_json(&path, None).await?;
        let services = listed.as_array().into_iter().flatten();
        Ok(services
            .filter_map(|it| Some(it["Spec"]["Name"].as_str()?.to_owned()))
            .collect())
    }

    /// Replaces the stop of a service, or ends it.
    ///
    /// # Errors
    /// If Docker does not answer, or the service has another version by now.
    pub async fn set_stop(
        &self,
        service: &SwarmService,
        stop: Option<&ServiceStop>,
    ) -> Result<(), EngineError> {
        let mut object = self
            .send_json(&format!("/services/{}", service.name), None)
            .await?;
        object["Version"]["Index"] = json!(service.version);
        apply(&mut object["Spec"], service.stop.as_ref(), stop);
        self.update("services", &object).await
    }
}

fn apply(spec: &mut Value, former: Option<&ServiceStop>, next: Option<&ServiceStop>) {
    for (stop, begins) in [(former, false), (next, true)] {
        let Some(stop) = stop else { continue };
        if let Some(own) = stop.replicas {
            spec["Mode"]["Replicated"]["Replicas"] = json!(if begins { 0 } else { own });
        } else {
            let own = Vec::from_iter(stop.nodes().map(|(node, _)| json!(stop_constraint(node))));
            let list = &mut spec["TaskTemplate"]["Placement"]["Constraints"];
            let mut constraints = list.as_array().cloned().unwrap_or_default();
            constraints.retain(|other| !own.contains(other));
            constraints.extend(own.into_iter().filter(|_| begins));
            *list = constraints.into();
        }
    }
    if let Some(stop) = next {
        spec["Labels"][STOP_LABEL] = json!(json!(stop).to_string());
    } else if let Some(labels) = spec["Labels"].as_object_mut() {
        labels.remove(STOP_LABEL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn end_of_a_stop_restores_the_specification() {
        for (mode, replicas) in [
            (json!({"Replicated": {"Replicas": 2}}), Some(2)),
            (json!({"Global": {}}), None),
        ] {
            let template = json!({"Placement": {"Constraints": ["node.role == manager"]}});
            let own = json!({"Labels": {}, "Mode": mode, "TaskTemplate": template});
            let stop = ServiceStop {
                node: "n1".into(),
                replicas,
                is_locked: false,
                others: replicas
                    .is_none()
                    .then(|| ("n2".into(), true))
                    .into_iter()
                    .collect(),
            };
            let mut spec = own.clone();
            apply(&mut spec, None, Some(&stop));
            assert!(spec["Mode"] != mode || spec["TaskTemplate"] != template);
            let read = parse_stop(spec["Labels"][STOP_LABEL].as_str().unwrap());
            apply(&mut spec, read.as_ref(), None);
            assert_eq!(spec, own);
        }
    }
}
