//! Services of a simulated Swarm.

use std::time::Duration;

use kit_model::{
    Address, LocalData, PublishedPort, Resources, START_FIRST, ServiceMode, SwarmService,
    serde_millis,
};

/// Rate at which the simulated client sends requests to each service.
pub const REQUESTS_PER_SECOND: u64 = 10;

/// Service that runs in the simulated Swarm.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StackService {
    /// The service as Docker lists it, without tasks. Jobs are not simulated, and restarts are not
    /// counted. For constraints, nodes have a role, the labels of their group, and a host name such
    /// as `managers-m1`.
    pub listed: SwarmService,
    /// Ports that each task publishes on its node, such as `80/tcp`. No other service can use them
    /// there. With a port, `max_per_node` must be 1.
    pub host_ports: Vec<String>,
    /// Time from the scheduling of a task until it is healthy.
    pub start_time: Duration,
    /// Source of that time, for the report.
    pub start_source: &'static str,
    /// Time in which a task ends after Docker has told it to.
    pub stop_time: Duration,
    /// Source of that time, for the report.
    pub stop_source: &'static str,
    /// Number of tasks that an update replaces at a time: `update_config.parallelism`. 0 means all.
    pub parallelism: u32,
    /// True if its tasks fail on each machine with another configuration than the first revision's.
    pub fails_on_new_machines: bool,
    /// True if its ports of the routing mesh do not answer on those machines, as without IPVS.
    pub is_silent_on_new_machines: bool,
}

impl StackService {
    /// Returns a service whose tasks start and stop in two seconds.
    #[must_use]
    pub fn new(listed: SwarmService) -> Self {
        Self {
            listed,
            start_time: Duration::from_secs(2),
            start_source: "a guess",
            stop_time: Duration::from_secs(2),
            stop_source: "a guess",
            parallelism: 1,
            ..Self::default()
        }
    }

    /// Returns its availability at the start, with these numbers of tasks.
    pub(crate) fn first_outage(&self, running: u32, unplaced: u32) -> ServiceOutage {
        let fits = unplaced == 0 && (running > 0 || self.listed.mode != ServiceMode::Global);
        ServiceOutage {
            service: self.listed.name.clone(),
            data: self.listed.data.clone(),
            fewest_tasks: running,
            first_tasks: running,
            unplaced_tasks: unplaced,
            unmet_placement: (!fits).then(|| self.placement()),
            start_time: self.start_time,
            start_source: self.start_source,
            stop_time: self.stop_time,
            stop_source: self.stop_source,
            ..ServiceOutage::default()
        }
    }

    /// Describes the node that a task needs.
    fn placement(&self) -> String {
        let listed = &self.listed;
        let constraints = listed.constraints.iter().map(|text| format!("`{text}`"));
        let ports = self
            .host_ports
            .iter()
            .map(|port| format!("the free host port {port}"));
        let limit = listed.max_per_node.filter(|_| self.host_ports.is_empty());
        let limit = limit.map(|max| format!("room within `max_replicas_per_node: {max}`"));
        let free =
            (listed.reserved != Resources::NONE).then(|| format!("{} free", listed.reserved));
        let needs = Vec::from_iter(constraints.chain(ports).chain(limit).chain(free));
        if needs.is_empty() {
            "an active node".to_owned()
        } else {
            format!("an active node with {}", needs.join(" and "))
        }
    }
}

/// Returns the services of `--deploy`: one of each kind that the planner treats differently. The
/// database is pinned to the last manager.
pub(crate) fn sample_stack(managers: &[Address]) -> Vec<StackService> {
    let mut api = replicated("api", 8);
    api.start_time = Duration::from_secs(10);

    let mut db = replicated("db", 1);
    let pinned = managers
        .last()
        .map(|manager| format!("node.hostname=={}", manager.host_name()));
    db.listed.constraints.extend(pinned);

    let mut proxy = replicated("proxy", 1);
    proxy.start_time = Duration::from_secs(20);
    proxy.listed.order_label = Some(START_FIRST.to_owned());

    let mut queue = replicated("queue", 2);
    queue.listed.max_per_node = Some(1);
    queue.listed.constraints = vec!["node.role==worker".to_owned()];

    let mut web = replicated("web", 2);
    web.start_time = Duration::from_secs(40);
    web.listed.ports = vec![PublishedPort {
        number: 8080,
        protocol: "tcp".to_owned(),
        is_ingress: true,
    }];

    let agent = StackService::new(SwarmService::new("agent", ServiceMode::Global));
    vec![agent, api, db, proxy, queue, web]
}

fn replicated(name: &str, replicas: u32) -> StackService {
    StackService::new(SwarmService::new(name, ServiceMode::Replicated(replicas)))
}

/// Availability of a service from the time when the cluster was first ready.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
pub struct ServiceOutage {
    /// Its name.
    pub service: String,
    /// Longest time without any healthy task.
    #[serde(rename = "longest_ms", with = "serde_millis")]
    pub longest: Duration,
    /// Number of requests that the client has sent, at [`REQUESTS_PER_SECOND`].
    pub requests: u64,
    /// Number of those that found no task, or a node that did not answer.
    pub failed_requests: u64,
    /// Smallest number of healthy tasks.
    pub fewest_tasks: u32,
    /// Number of healthy tasks at the start.
    pub first_tasks: u32,
    /// Number of tasks that no node fitted at the start.
    pub unplaced_tasks: u32,
    /// Largest number of tasks without a node at the end of a `--load`.
    pub unplaced_under_load: u32,
    /// The node that a task needs, if the cluster lacked one at the start.
    pub unmet_placement: Option<String>,
    /// Assumed time in which a task starts.
    #[serde(rename = "start_ms", with = "serde_millis")]
    pub start_time: Duration,
    pub start_source: &'static str,
    /// Assumed time in which a task stops.
    #[serde(rename = "stop_ms", with = "serde_millis")]
    pub stop_time: Duration,
    pub stop_source: &'static str,
    /// True if it has no healthy task at the end of the run, so that its longest outage is not
    /// over.
    pub is_down: bool,
    /// Places of its data on its nodes.
    pub data: Vec<LocalData>,
    pub data_outcome: DataOutcome,
    /// Number of rows that it has written: one a second on each node that ran it.
    pub rows: u64,
    /// Number of those that none of its tasks can read at the end.
    pub lost_rows: u64,
}

/// Fate of the data of a service in one run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum DataOutcome {
    /// Its tasks can read each row, or it has no data.
    #[default]
    Kept,
    /// A failure has destroyed a disk, or Docker has started a task on another one.
    LostInFailure,
    /// Kit has held a change or a repair, until the simulated operator gave the data up.
    NeedsConsent,
    /// A member has lost its volume, and took no task until the simulated operator gave the data up.
    LostWithVolume,
    /// A member has lost its volume, and Docker has started the task on another node without waiting.
    StartedElsewhere,
}

/// Returns the services of `--deploy-data`: one for each kind of disk, and one with two copies.
pub(crate) fn stack_with_data() -> Vec<StackService> {
    let service = |name, replicas, role: &str, data| {
        let mut service = replicated(name, replicas);
        service.listed.constraints = vec![format!("node.role=={role}")];
        service.listed.data = vec![data];
        service
    };
    vec![
        service("admin", 1, "manager", LocalData::Volume("admin".into())),
        service("db", 1, "worker", LocalData::Volume("db".into())),
        service("files", 1, "manager", LocalData::Path("/srv/files".into())),
        service("search", 2, "manager", LocalData::Volume("search".into())),
        replicated("web", 2),
    ]
}
