//! Services of a simulated Swarm.

use std::time::Duration;

use kit_model::{Address, DrainHazard, START_FIRST, ServiceMode, serde_millis};

/// Service that runs in the simulated Swarm. Times are milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StackService {
    pub name: String,
    /// Its mode. Jobs are not simulated.
    pub mode: ServiceMode,
    /// Its placement constraints. Simulated nodes have a role, the labels of their group, and their
    /// member's ID as hostname.
    pub constraints: Vec<String>,
    /// Maximum number of its tasks on one node.
    pub max_per_node: Option<u32>,
    /// Value of [`kit_model::BUDGET_LABEL`].
    pub budget_label: Option<String>,
    /// Value of [`kit_model::ORDER_LABEL`].
    pub order_label: Option<String>,
    /// Its restart policy, if a drain can end it. The simulated Swarm counts no attempts.
    pub hazard: Option<DrainHazard>,
    /// Time from the scheduling of a task until it is healthy.
    pub start_time: Duration,
    /// Time in which a task ends after Docker has told it to.
    pub stop_time: Duration,
    /// True if its tasks fail on each machine with another configuration than the first revision's.
    pub fails_on_new_machines: bool,
}

impl StackService {
    /// Returns a service without constraints, whose tasks start and stop in two seconds.
    #[must_use]
    pub fn new(name: impl Into<String>, mode: ServiceMode) -> Self {
        Self {
            name: name.into(),
            mode,
            constraints: Vec::new(),
            max_per_node: None,
            budget_label: None,
            order_label: None,
            hazard: None,
            start_time: Duration::from_secs(2),
            stop_time: Duration::from_secs(2),
            fails_on_new_machines: false,
        }
    }
}

/// Returns the services of `--deploy`: one of each kind that the planner treats differently. The
/// database is pinned to the last manager.
pub(crate) fn sample_stack(managers: &[Address]) -> Vec<StackService> {
    let replicated = |name, replicas| StackService::new(name, ServiceMode::Replicated(replicas));
    let pinned = managers
        .last()
        .and_then(Address::within_group)
        .map(|id| format!("node.hostname=={id}"));
    vec![
        StackService::new("agent", ServiceMode::Global),
        StackService {
            start_time: Duration::from_secs(10),
            ..replicated("api", 8)
        },
        StackService {
            constraints: pinned.into_iter().collect(),
            ..replicated("db", 1)
        },
        StackService {
            start_time: Duration::from_secs(20),
            order_label: Some(START_FIRST.to_owned()),
            ..replicated("proxy", 1)
        },
        StackService {
            max_per_node: Some(1),
            constraints: vec!["node.role==worker".to_owned()],
            ..replicated("queue", 2)
        },
        StackService {
            start_time: Duration::from_secs(40),
            ..replicated("web", 2)
        },
    ]
}

/// Availability of a service from the time when the cluster was first ready.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
pub struct ServiceOutage {
    /// Its name.
    pub service: String,
    /// Longest time without any healthy task.
    #[serde(rename = "longest_ms", with = "serde_millis")]
    pub longest: Duration,
    /// Smallest number of healthy tasks.
    pub fewest_tasks: u32,
    /// Number of healthy tasks at the start.
    pub first_tasks: u32,
    /// Number of tasks that no node fitted at the start.
    pub unplaced_tasks: u32,
    /// True if it has no healthy task at the end of the run, so that its longest outage is not
    /// over.
    pub is_down: bool,
}
