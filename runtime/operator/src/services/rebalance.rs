//! Spreads the tasks of services over the nodes again, one service after another.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{Availability, DrainHazard, ServiceChange, SwarmService, SwarmView, Workload};
use kit_planner::{UnevenService, uneven_services};
use kit_system::{AnyError, OperatorError, codes};
use tokio::time::{Instant, sleep};

use super::{has_unknown_tasks, health_of_services};
use crate::follow::not_converged;
use crate::{Operator, Result};

/// Time in which Docker reports that it has begun an update.
const UPDATE_BEGINS_WITHIN: Duration = Duration::from_secs(10);

/// Time in which Kit ends the last operation of an update, after `kitc status` has become Healthy.
const SETTLES_WITHIN: Duration = Duration::from_secs(60);

impl Operator {
    /// Restarts each service that Docker then spreads more evenly, within its disruption budget.
    /// `report` gets it first. Each service may lack tasks or wait for one for `time_limit`.
    ///
    /// # Errors
    /// If no manager answers, Kit is changing nodes, or a service does not recover. The remaining
    /// services are not touched.
    pub async fn rebalance(
        &self,
        is_dry_run: bool,
        time_limit: Duration,
        report: &mut dyn FnMut(&UnevenService<'_>),
    ) -> Result<()> {
        let mut done = BTreeSet::new();
        loop {
            let swarm = self.settled_swarm().await?;
            let services = health_of_services(&swarm).unwrap_or_default();
            let uneven = uneven_services(&services).into_iter();
            if is_dry_run {
                uneven.for_each(|uneven| report(&uneven));
                return Ok(());
            }
            // An earlier run was interrupted, or a drain that is no longer needed.
            let is_emptied = |id| {
                swarm
                    .node(id)
                    .is_some_and(|node| node.availability == Availability::Pause)
            };
            let left = services
                .iter()
                .map(|health| health.service)
                .find(|service| {
                    !is_paused(service)
                        && service
                            .leaving
                            .as_ref()
                            .is_some_and(|nodes| !nodes.iter().any(is_emptied))
                });
            if let Some(service) = left {
                self.finish_restart(&service.name, time_limit).await?;
                continue;
            }
            let next = uneven
                .filter(|uneven| done.insert(uneven.service.name.clone()))
                .inspect(|uneven| report(uneven))
                .find_map(|uneven| Some((uneven.service, uneven.change().ok()?)));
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
        let why: AnyError = loop {
            let view = self.view_with_contents(None).await?;
            let state = self.require_state(&view)?;
            let member = state.operations.keys().next().map(ToString::to_string);
            let changing = member.or_else(|| Some(state.batches.first()?.group.clone()));
            break match (changing, view.swarm) {
                (Some(_), _) if poller.wait().await => continue,
                (Some(name), _) => format!("Kit is creating, updating or repairing {name}").into(),
                (_, Err(error)) => error.into(),
                (_, Ok(swarm)) => match swarm.workload {
                    Workload::Unreadable(why) => why.into(),
                    _ if has_unknown_tasks(&swarm) => {
                        "the Swarm does not know the state of all nodes".into()
                    }
                    _ => return Ok(swarm),
                },
            };
        };
        Err(
            OperatorError::caused_by(codes::CHANGE_REFUSED, "cannot rebalance now", why)
                .with_help("run the same command again when `kitc status` is Healthy"),
        )
    }

    /// Waits until Docker has restarted all tasks of a service, and restores its settings.
    async fn finish_restart(&self, name: &str, time_limit: Duration) -> Result<()> {
        let (begun, seconds) = (Instant::now(), time_limit.as_secs());
        let (mut has_begun, mut last_progress, mut tasks) = (false, begun, Vec::new());
        let why = loop {
            sleep(self.connection.poll_interval()).await;
            let view = self.view_with_contents(None).await;
            let swarm = view.ok().and_then(|view| view.swarm.ok());
            let Some(services) = swarm.as_ref().and_then(health_of_services) else {
                if last_progress.elapsed() < time_limit {
                    continue;
                }
                break format!("cannot read the Swarm's services for {seconds} s");
            };
            let Some(health) = services.iter().find(|health| health.service.name == name) else {
                // Its owner has removed it.
                return Ok(());
            };
            let (service, shortage) = (health.service, health.shortage());
            has_begun |= service.is_updating || begun.elapsed() >= UPDATE_BEGINS_WITHIN;
            if service.tasks != tasks {
                (last_progress, tasks) = (Instant::now(), service.tasks.clone());
            }
            if has_begun && service.leaving.is_none() {
                // Its owner has deployed it again.
                return Ok(());
            } else if is_paused(service) {
                break format!("Docker paused the restart after a failure: {shortage}");
            } else if has_begun && !service.is_updating && health.missing() == 0 {
                return self.change_service(service, ServiceChange::Restore).await;
            } else if last_progress.elapsed() >= time_limit {
                break format!("no progress for {seconds} s: {shortage}");
            }
        };
        Err(not_converged(why).with_help(format!(
            "`docker service ps --no-trunc {name}` on a manager shows its tasks; \
             once they run, `kitc apply --rebalance` restores its update settings"
        )))
    }

    async fn change_service(&self, service: &SwarmService, change: ServiceChange) -> Result<()> {
        let reached = self.reach_for(None).await?;
        match self
            .send_to_swarm(&reached, &service.address(), service.action(change))
            .await
        {
            None => Ok(()),
            Some(why) => {
                let error = not_converged(format!("cannot change service {}: {why}", service.name));
                Err(error.with_help("run the same command again"))
            }
        }
    }
}

fn is_paused(service: &SwarmService) -> bool {
    service.hazard == Some(DrainHazard::PausedUpdate)
}
