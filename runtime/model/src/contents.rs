//! Containers and volumes of a node, which the Swarm does not know.
//!
//! Each node reports its own. A false report can hide data on that node, or make its replacement
//! wait for an operator's consent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{LocalData, Node, NodeId, ServiceMode, SwarmView, Workload};

/// Maximum size of each list of a report as JSON, in bytes.
const MAX_LIST_BYTES: usize = 16 << 10;

/// Maximum length of a container's name, as for that of a service.
const MAX_NAME_BYTES: usize = 63;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeContents {
    /// Containers outside of services that run, should run, or have data.
    pub containers: Vec<Container>,
    /// Named volumes, each with the place of its data. `None` if that is not on a local disk.
    pub volumes: Vec<(String, Option<LocalData>)>,
    /// Mount points of network file systems.
    pub shared_paths: Vec<String>,
    /// `None` from earlier versions, and until Docker has listed them.
    pub images: Option<crate::NodeImages>,
}

/// Container outside of a service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Container {
    pub name: String,
    pub data: Vec<LocalData>,
    pub is_running: bool,
    /// True if its restart policy starts it with Docker.
    pub restarts: bool,
    /// True if it restarts, and its last start has failed.
    pub has_failed: bool,
}

impl NodeContents {
    /// Returns the real place of data that a mount names. `None` if it is not on a local disk. A
    /// volume that existed before its service keeps its own driver and options.
    #[must_use]
    pub fn locate<'a>(&'a self, data: &'a LocalData) -> Option<&'a LocalData> {
        let volume = self
            .volumes
            .iter()
            .find(|(name, _)| matches!(data, LocalData::Volume(wanted) if wanted == name));
        let place = volume.map_or(Some(data), |(_, place)| place.as_ref())?;
        let is_shared = self.shared_paths.iter().any(|path| place.is_in(path));
        (!is_shared).then_some(place)
    }

    /// True if it has a volume with this name, which may be a template such as `db-{{.Task.Slot}}`.
    fn has_volume(&self, wanted: &str) -> bool {
        let around = wanted.split_once("{{").zip(wanted.rsplit_once("}}"));
        self.volumes.iter().any(|(name, _)| match around {
            Some(((start, _), (_, end))) => {
                name.starts_with(start)
                    && name.ends_with(end)
                    && !(start.is_empty() && end.is_empty())
            }
            None => name == wanted,
        })
    }

    /// Limits the size, and removes characters that a terminal, a shell or a chat would interpret.
    /// Containers with data are dropped last.
    #[must_use]
    pub fn sanitized(mut self) -> Self {
        let clean = |text: &mut String| {
            text.retain(|letter| letter.is_alphanumeric() || "./-_+~@ ".contains(letter));
        };
        let clean_data = |data: &mut LocalData| {
            let (LocalData::Volume(text) | LocalData::Path(text)) = data;
            clean(text);
        };
        for container in &mut self.containers {
            clean(&mut container.name);
            container.name.retain(|letter| letter.is_ascii_graphic());
            container.name.truncate(MAX_NAME_BYTES);
            container.data.iter_mut().for_each(clean_data);
        }
        self.volumes
            .iter_mut()
            .flat_map(|(_, place)| place)
            .for_each(clean_data);
        self.containers
            .sort_by_key(|container| container.data.is_empty());
        limit_size(&mut self.containers, MAX_LIST_BYTES);
        limit_size(&mut self.volumes, MAX_LIST_BYTES);
        limit_size(&mut self.shared_paths, MAX_LIST_BYTES);
        self.images = self.images.map(crate::NodeImages::sanitized);
        self
    }
}

pub(crate) fn limit_size<T: Serialize>(items: &mut Vec<T>, max_bytes: usize) {
    let mut bytes = 0;
    items.retain(|item| {
        bytes += serde_json::to_vec(item).map_or(0, |json| json.len() + 1);
        bytes <= max_bytes
    });
}

impl SwarmView {
    /// Adds the containers and images of each node, and the places of the services' data on it. A report counts
    /// only for its sender.
    pub fn add_contents(&mut self, mut reports: BTreeMap<NodeId, NodeContents>) {
        let Workload::Services(services) = &mut self.workload else {
            return;
        };
        let known = BTreeSet::from_iter(self.nodes.iter().map(|node| &node.id));
        reports.retain(|node, _| known.contains(node));
        let services = Arc::make_mut(services).iter_mut();
        for service in services.filter(|it| !it.data.is_empty()) {
            // Docker deletes the tasks of a service with zero replicas.
            let has_no_history =
                service.mode == ServiceMode::Replicated(0) && service.used_nodes.is_empty();
            let may_have_data = |node: &&Node| {
                service
                    .data
                    .iter()
                    .any(|data| match (data, reports.get(&node.id)) {
                        (LocalData::Volume(name), Some(report)) => report.has_volume(name),
                        _ => has_no_history && service.fits(node),
                    })
            };
            let found = Vec::from_iter(
                self.nodes
                    .iter()
                    .filter(may_have_data)
                    .map(|node| node.id.clone()),
            );
            service.used_nodes.extend(found);
            for (node, report) in &reports {
                let places = || service.data.iter().filter_map(|data| report.locate(data));
                if !places().eq(&service.data) {
                    let places = BTreeSet::from_iter(places().cloned());
                    service
                        .reported_data
                        .insert(node.clone(), Vec::from_iter(places));
                }
            }
        }
        self.images = reports
            .iter_mut()
            .filter_map(|(node, report)| Some((node.clone(), report.images.take()?)))
            .collect();
        let containers = reports
            .into_iter()
            .map(|(node, report)| (node, report.containers));
        self.containers = containers.collect();
    }
}
