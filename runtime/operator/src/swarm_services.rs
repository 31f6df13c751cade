//! Services of the Swarm, as `kitc status`, `kitc plan` and the metrics show them.

use std::collections::BTreeSet;

use kit_model::{
    Address, Approval, BUDGET_LABEL, ClusterState, NodeState, ORDER_LABEL, START_FIRST,
    ServiceShortage, Spec, SwarmView, Workload,
};
use kit_planner::{ServiceForecast, ServiceHealth, service_health};
use kit_system::{OperatorError, codes};
use serde::Serialize;

use crate::changes::{ChangeKind, PlannedChange};
use crate::{DryRun, Operator};

/// Services of the Swarm, without jobs.
#[derive(Debug, Clone, Default, Serialize)]
pub struct ServicesReport {
    pub count: usize,
    /// Those that lack tasks, in order of name.
    pub lacking: Vec<ServiceShortage>,
}

impl ServicesReport {
    /// Counts the tasks of all services. `None` if they were not read, or the state of their nodes
    /// is unknown, as after an election.
    pub(crate) fn from_swarm(swarm: &SwarmView) -> Option<Self> {
        let Workload::Services(services) = &swarm.workload else {
            return None;
        };
        if !services.is_empty() && has_unknown_tasks(swarm) {
            return None;
        }
        let all = service_health(swarm, services, |_| false);
        let lacking = all
            .iter()
            .filter(|health| health.missing() > 0)
            .map(|health| health.shortage());
        Some(Self {
            count: all.len(),
            lacking: lacking.collect(),
        })
    }
}

/// Returns the health of each service. None if the services were not read.
pub(crate) fn health_of_services(swarm: &SwarmView) -> Option<Vec<ServiceHealth<'_>>> {
    match &swarm.workload {
        Workload::Services(services) => Some(service_health(swarm, services, |_| false)),
        Workload::NotRead | Workload::Unreadable(_) => None,
    }
}

pub(crate) fn has_unknown_tasks(swarm: &SwarmView) -> bool {
    swarm
        .nodes
        .iter()
        .any(|node| node.state == NodeState::Unknown && node.running_tasks > 0)
}

/// Returns warnings about services that cannot be read, and about labels that Kit ignores.
pub(crate) fn service_warnings(swarm: &SwarmView) -> Vec<String> {
    match &swarm.workload {
        Workload::NotRead => Vec::new(),
        Workload::Unreadable(why) => vec![format!(
            "cannot read the Swarm's services, so updates wait: {why}"
        )],
        Workload::Services(services) => {
            let invalid = services
                .iter()
                .filter_map(|service| Some((&service.name, service.invalid_budget()?)));
            let warning = |(name, label)| {
                format!(
                    "service {name} has the label {BUDGET_LABEL}={label}: expected a number or a percentage above 0. Kit uses 25%"
                )
            };
            let orders = services.iter().filter_map(|service| {
                let (name, label) = (&service.name, service.invalid_order()?);
                Some(format!(
                    "service {name} has the label {ORDER_LABEL}={label}: expected {START_FIRST}. Kit ignores it"
                ))
            });
            invalid.map(warning).chain(orders).collect()
        }
    }
}

/// Forecasts `changes` and open orders for the services. `None` without services, and if no node is
/// replaced or removed.
pub(crate) fn forecast_services(
    swarm: &SwarmView,
    spec: &Spec,
    state: &ClusterState,
    changes: &[PlannedChange],
) -> Option<ServiceForecast> {
    let Workload::Services(services) = &swarm.workload else {
        return None;
    };
    let disrupts =
        |change: &&PlannedChange| matches!(change.change, ChangeKind::Replace | ChangeKind::Delete);
    let ordered = state
        .approvals
        .iter()
        .filter(|approval| approval.is_order())
        .map(Approval::address);
    let changed: BTreeSet<&Address> = changes
        .iter()
        .filter(disrupts)
        .map(|it| &it.address)
        .chain(ordered)
        .collect();
    let is_known = !services.is_empty() && !has_unknown_tasks(swarm);
    (is_known && !changed.is_empty()).then(|| ServiceForecast::new(swarm, services, spec, &changed))
}

impl DryRun {
    /// True if a drain of this plan may end a service permanently.
    #[must_use]
    pub fn may_end_services(&self) -> bool {
        self.services
            .as_ref()
            .is_some_and(|forecast| forecast.needing_approval().next().is_some())
    }

    /// Checks that a new revision may be committed without `--allow-outage`.
    ///
    /// # Errors
    /// If it may end a service permanently.
    pub fn check_services(&self) -> Result<(), OperatorError> {
        let is_new = self.base.as_ref() != Some(&self.revision);
        let Some(service) = self
            .services
            .iter()
            .flat_map(ServiceForecast::needing_approval)
            .find(|_| is_new)
        else {
            return Ok(());
        };
        Err(OperatorError::new(
            codes::CHANGE_REFUSED,
            format!("service {} {}", service.name, service.effect),
        )
        .with_help("change the service (`kitc explain KIT7093` shows how), or add --allow-outage"))
    }
}

impl Operator {
    /// Allows drains that may end a service permanently, until the cluster is up to date.
    ///
    /// # Errors
    /// If no manager answers, or the managers' `kitc` is too old.
    pub async fn allow_ending_services(&self, spec: &Spec) -> Result<(), OperatorError> {
        let allow = |state: &ClusterState| {
            let mut next = state.clone();
            next.guard.may_end |= state.revision == spec.revision;
            Ok(next)
        };
        self.change_state(Some(spec), None, &allow).await.map(drop)
    }
}
