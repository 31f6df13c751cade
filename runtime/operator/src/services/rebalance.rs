//! Spreads the tasks of services over the nodes again, one service after another.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{
    Availability, ClusterState, DrainHazard, NodeId, ServiceChange, SwarmService, SwarmView,
    Workload,
};
use kit_planner::{RebalanceObstacle, uneven_services};
use kit_system::{OperatorError, codes};
use tokio::time::{Instant, sleep};

use super::{has_unknown_tasks, health_of_services};
use crate::{Operator, Result};

/// Time in which Docker reports that it has begun an update.
const UPDATE_BEGINS_WITHIN: Duration = Duration::from_secs(10);

/// Time in which Kit ends the last operation of an update, after `kitc status` has become Healthy.
const SETTLES_WITHIN: Duration = Duration::from_secs(60);

/// Progress of [`Operator::rebalance`] for one service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rebalancing {
    /// Its tasks are restarted, or would be in a dry run.
    Restarts {
        /// Number of tasks at a time.
        parallelism: u32,
    },
    /// It is not spread evenly, and stays so.
    Stays(RebalanceObstacle),
}

impl Operator {
    /// Restarts each service that Docker then spreads more evenly, within its disruption budget.
    /// `report` gets its name first. Each service may lack tasks or wait for one for `time_limit`.
    ///
    /// # Errors
    /// If no manager answers, Kit is changing nodes, or a service does not recover. The remaining
    /// services are not touched.
    pub async fn rebalance(
        &self,
        is_dry_run: bool,
        time_limit: Duration,
        report: &mut dyn FnMut(&str, Rebalancing),
    ) -> Result<()> {
        let mut done = BTreeSet::new();
        loop {
            let swarm = self.settled_swarm().await?;
            let services = health_of_services(&swarm).unwrap_or_default();
            // An earlier run was interrupted, or a drain that is no longer needed.
            let is_emptied = |id: &NodeId| {
                swarm
                    .nodes
                    .iter()
                    .any(|it| it.id == *id && it.availability == Availability::Pause)
            };
            let is_left = |it: &&SwarmService| {
                it.leaving
                    .as_ref()
                    .is_some_and(|nodes| !nodes.iter().any(is_emptied))
                    && !is_paused(it)
            };
            if let Some(service) = services
                .iter()
                .map(|health| health.service)
                .find(is_left)
                .filter(|_| !is_dry_run)
            {
                self.finish_restart(&service.name, time_limit).await?;
                continue;
            }
            let mut next = None;
            for uneven in uneven_services(&services) {
                if !done.insert(uneven.service.name.clone()) {
                    continue;
                }
                match uneven.change {
                    Ok(change @ ServiceChange::Spread { parallelism, .. }) => {
                        report(&uneven.service.name, Rebalancing::Restarts { parallelism });
                        next = (!is_dry_run).then_some((uneven.service, change));
                    }
                    Ok(_) => {}
                    Err(obstacle) => report(&uneven.service.name, Rebalancing::Stays(obstacle)),
                }
                if next.is_some() {
                    break;
                }
            }
            let Some((service, change)) = next else {
                return Ok(());
            };
            self.change_service(service, change).await?;
            self.finish_restart(&service.name, time_limit).await?;
        }
    }

    /// Returns the Swarm with its tasks, unless Kit is changing nodes.
    async fn settled_swarm(&self) -> Result<SwarmView> {
        let mut poller = self.poller(SETTLES_WITHIN);
        let mut view = self.view_with_contents(None).await?;
        let is_busy =
            |state: &ClusterState| !state.operations.is_empty() || !state.batches.is_empty();
        while view.state().is_some_and(is_busy) && poller.wait().await {
            view = self.view_with_contents(None).await?;
        }
        let state = view.state().ok_or_else(|| self.not_formed())?;
        let later = |why: String| {
            OperatorError::new(
                codes::CHANGE_REFUSED,
                format!("cannot rebalance now: {why}"),
            )
            .with_help("run the same command again when `kitc status` is Healthy")
        };
        let changing = state.operations.keys().map(|address| address.as_str());
        if let Some(name) = changing
            .chain(state.batches.iter().map(|batch| batch.group.as_str()))
            .next()
        {
            return Err(later(format!(
                "Kit is creating, updating or repairing {name}"
            )));
        }
        let swarm = view.swarm.clone().map_err(|error| later(error.into()))?;
        match &swarm.workload {
            Workload::Unreadable(why) => Err(later(why.clone())),
            _ if has_unknown_tasks(&swarm) => Err(later(
                "the Swarm does not know the state of all nodes".to_owned(),
            )),
            _ => Ok(swarm),
        }
    }

    /// Waits until Docker has restarted all tasks of a service, and restores its settings.
    async fn finish_restart(&self, name: &str, time_limit: Duration) -> Result<()> {
        let begun = Instant::now();
        let (mut has_begun, mut progress) = (false, (begun, Vec::new()));
        loop {
            sleep(self.connection.poll_interval()).await;
            let swarm = self
                .view_with_contents(None)
                .await
                .ok()
                .and_then(|view| view.swarm.ok())
                .unwrap_or_default();
            let services = health_of_services(&swarm);
            let is_known = services.is_some();
            let failed = |why: String| {
                OperatorError::new(codes::NOT_CONVERGED, why).with_help(format!(
                    "`docker service ps --no-trunc {name}` on a manager shows its tasks; \
                     once they run, `kitc rebalance` restores its update settings"
                ))
            };
            let Some(health) = services
                .iter()
                .flatten()
                .find(|health| health.service.name == name)
            else {
                match () {
                    // Its owner has removed it.
                    () if is_known => return Ok(()),
                    () if progress.0.elapsed() < time_limit => continue,
                    () => {
                        return Err(failed(format!(
                            "cannot read the Swarm's services for {} s",
                            time_limit.as_secs()
                        )));
                    }
                }
            };
            let service = health.service;
            has_begun |= service.is_updating || begun.elapsed() >= UPDATE_BEGINS_WITHIN;
            if service.tasks != progress.1 {
                progress = (Instant::now(), service.tasks.clone());
            }
            match () {
                // Its owner has deployed it again.
                () if service.leaving.is_none() && has_begun => return Ok(()),
                () if is_paused(service) => {
                    return Err(failed(format!(
                        "Docker paused the restart after a failure: {}",
                        health.shortage()
                    )));
                }
                () if has_begun && !service.is_updating && health.missing() == 0 => {
                    return self.change_service(service, ServiceChange::Restore).await;
                }
                () if progress.0.elapsed() >= time_limit => {
                    return Err(failed(format!(
                        "no progress for {} s: {}",
                        time_limit.as_secs(),
                        health.shortage()
                    )));
                }
                () => {}
            }
        }
    }

    async fn change_service(&self, service: &SwarmService, change: ServiceChange) -> Result<()> {
        let reached = self.reach_for(None).await?;
        match self
            .send_to_swarm(&reached, &service.address(), service.action(change))
            .await
        {
            None => Ok(()),
            Some(why) => {
                let error = OperatorError::new(
                    codes::NOT_CONVERGED,
                    format!("cannot change service {}: {why}", service.name),
                );
                Err(error.with_help("run the same command again"))
            }
        }
    }
}

fn is_paused(service: &SwarmService) -> bool {
    service.hazard == Some(DrainHazard::PausedUpdate)
}
