//! Availability of a node, set by an operator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use kit_model::Availability::{Active, Drain, Pause};
use kit_model::{
    Action, Address, Availability, ClusterState, Generation, Node, NodeState, ServiceChange,
    ServiceShortage, SwarmService,
};
use kit_planner::{ChangeRefused, ManualDrain, ServiceHealth, needs_pin, pin_in_place};
use kit_system::{OperatorError, ResultExt as _, codes};

use super::{has_unknown_tasks, health_of_services};
use crate::follow::not_converged;
use crate::state::commit::refused;
use crate::{ClusterView, Operator, Result, Review};

/// Time until a node gets an order about its traffic: a round of the leader, and a report.
const ORDER_ARRIVES: Duration = Duration::from_secs(5);

impl Operator {
    /// Forecasts the drain of `address`. The `moving` services leave their data. Changes nothing.
    ///
    /// # Errors
    /// Those of [`Self::set_availability`].
    pub async fn review_drain(
        &self,
        address: &Address,
        moving: &BTreeSet<String>,
    ) -> Result<Review> {
        let spec = self.spec_to_change(None).await?;
        let view = self.view_with_contents(Some(&spec)).await?;
        self.changeable_node(&view, address, Drain)?;
        let mut state = self.require_state(&view)?.clone();
        let mut review = self.review(
            &view,
            &view.specs,
            &mut state,
            Some(ManualDrain { address, moving }),
        )?;
        review.forecast.use_current_addresses(&spec.moves);
        Ok(review)
    }

    /// Sets the availability of the node of `address`. After a drain, waits up to `time_limit`
    /// until its tasks run elsewhere, and returns the services with tasks that no other node fits.
    /// A service with data waits for the node, unless it is in `data_loss`.
    ///
    /// # Errors
    /// If no manager answers, the address has no node, Kit controls its availability, no other node
    /// accepts tasks, or time is over.
    pub async fn set_availability(
        &self,
        address: &Address,
        availability: Availability,
        data_loss: &BTreeSet<String>,
        time_limit: Duration,
    ) -> Result<Vec<ServiceShortage>> {
        let mut poller = self.poller(time_limit);
        let mut broken_before = None;
        let mut paused_at = None;
        loop {
            let reached = self.reach_for(None).await?;
            let view = self.view_with_contents(None).await?;
            let node = self.changeable_node(&view, address, availability)?;
            let (swarm, guard) = (view.require_swarm()?, &self.require_state(&view)?.guard);
            let known = health_of_services(swarm).filter(|_| !has_unknown_tasks(swarm));
            let services = known.as_deref().unwrap_or_default();
            let mut harmed = Vec::new();
            if known.is_some() {
                let broken: &BTreeMap<_, _> = broken_before.get_or_insert_with(|| {
                    services
                        .iter()
                        .map(|health| (health.service.name.clone(), health.broken()))
                        .collect()
                });
                harmed.extend(services.iter().filter(|health| {
                    health.is_guarded()
                        && broken
                            .get(&health.service.name)
                            .is_some_and(|before| health.missing() > *before)
                }));
            }
            let (drains, is_set) = (availability == Drain, node.availability == availability);
            let moving = services
                .iter()
                .find(|health| drains && !is_set && health.must_leave(&node.id));
            if !guard.pinning && services.iter().any(|health| health.service.pin.is_some()) {
                // The controller removes the pins when the tasks are back.
                let set_flag = |state: &ClusterState| {
                    let mut next = state.clone();
                    next.guard.pinning = true;
                    Ok(next)
                };
                self.change_state(None, None, &set_flag).await?;
            }
            // The leader takes the floating IP from a paused node.
            let group = view.committed().and_then(|spec| spec.group_of(address));
            let readiness = group.and_then(|group| group.readiness);
            let keeps_ip = readiness.is_some_and(|readiness| {
                let paused_for = (node.availability == Pause)
                    .then(|| paused_at.get_or_insert_with(Instant::now).elapsed());
                drains
                    && !is_set
                    && readiness.floating_ip.is_some()
                    && paused_for < Some(ORDER_ARRIVES + readiness.delay)
            });
            let request = pin_request(&view, node, data_loss)
                .filter(|_| drains)
                .or_else(|| match moving {
                    _ if keeps_ip => {
                        (node.availability == Active).then(|| set_availability(node, Pause))
                    }
                    Some(_) => move_request(node, services),
                    None => next_request(node, availability, services),
                });
            let pending = if known.is_none() && !is_set {
                "the tasks of services are not known".to_owned()
            } else if moving.is_some() && guard.moving {
                // The controller would take the move back.
                "it waits for an update that moves services".to_owned()
            } else if let Some(action) = request {
                self.record_command_at(&reached).await;
                self.send_to_swarm(&reached, address, action)
                    .await
                    .unwrap_or_else(|| "the change is not confirmed".to_owned())
            } else if keeps_ip {
                "it is paused, and the floating IP leaves it".to_owned()
            } else if let Some(health) = moving {
                format!("it is paused, and {}", health.failed_move())
            } else if !drains {
                return Ok(Vec::new());
            } else if known.is_none() {
                "it gets no new tasks, but the tasks of services are not known".to_owned()
            } else if node.running_tasks > 0 {
                format!(
                    "it gets no new tasks, but still runs {}",
                    node.running_tasks
                )
            } else if let Some(health) = harmed
                .iter()
                .find(|health| health.missing() > lasting_shortage(health))
            {
                format!("it has no tasks, but {}", health.shortage())
            } else {
                return Ok(harmed.iter().map(|health| health.shortage()).collect());
            };
            if !poller.wait().await {
                let why = format!("{address} after {} s: {pending}", time_limit.as_secs());
                return Err(not_converged(why).with_help("run the same command again"));
            }
        }
    }

    /// Returns the node of `address`, if an operator may give it this availability.
    fn changeable_node<'v>(
        &self,
        view: &'v ClusterView,
        address: &Address,
        wanted: Availability,
    ) -> Result<&'v Node> {
        let what = format!("cannot change {address}");
        let cannot = |why: &str| OperatorError::caused_by(codes::CHANGE_REFUSED, &what, why);
        let nodes = &view
            .require_swarm()
            .context(codes::CHANGE_REFUSED, &what)?
            .nodes;
        view.require_inventory()
            .context(codes::CHANGE_REFUSED, &what)?;
        let (spec, state) = view
            .committed()
            .zip(view.state())
            .ok_or_else(|| self.not_formed())?;
        let group = spec.content_of(address).and(spec.group_of(address));
        let group = group.ok_or_else(|| {
            refused(ChangeRefused::NoSuchAddress {
                address: address.clone(),
            })
        })?;
        if state.is_held(address) {
            return Err(cannot(
                "it has lost a disk with data, and stays drained; see `kitc explain KIT7110`",
            ));
        }
        if state.intent(address).is_some() {
            return Err(cannot(
                "Kit is creating, updating or repairing it; try again when it is ready",
            ));
        }
        let (own, others): (Vec<&Node>, _) = nodes
            .iter()
            .partition(|node| node.address.as_ref() == Some(address));
        let node = own
            .into_iter()
            .max_by_key(|node| node.state == NodeState::Ready);
        let node = node.ok_or_else(|| cannot("it is not a node of the Swarm"))?;
        let accepts = |node: &Node| node.state == NodeState::Ready && node.availability == Active;
        let of_file = group.availability_of(address);
        match wanted {
            _ if of_file != Active && of_file != wanted => Err(cannot(
                match group.nodes.get(address).and_then(|node| node.availability) {
                    Some(_) => "the file sets its `availability` in the member's `node`",
                    None => "its group has `tasks = false`",
                },
            )),
            Drain if accepts(node) && !others.into_iter().any(accepts) => Err(cannot(
                "no other node accepts tasks, so all services would stop",
            )),
            _ => Ok(node),
        }
    }
}

/// Returns the number of tasks that a drain need not wait for.
const fn lasting_shortage(health: &ServiceHealth<'_>) -> u32 {
    match health.service.hazard {
        Some(_) => health.broken(),
        None => health.unplaced,
    }
}

/// Returns the next request that moves the services which start first off `node`. The node is
/// paused during the move.
fn move_request(node: &Node, services: &[ServiceHealth<'_>]) -> Option<Action> {
    if node.availability == Active {
        return Some(set_availability(node, Pause));
    }
    let service = services
        .iter()
        .filter(|health| health.must_leave(&node.id))
        .map(|health| health.service)
        .find(|service| {
            !service.is_leaving(&node.id) && (!service.is_updating || service.leaving.is_some())
        })?;
    Some(service.action(ServiceChange::LeaveNode(node.id.clone())))
}

/// Returns the next request that gives `node` the `wanted` availability, in the order of an update.
fn next_request(
    node: &Node,
    wanted: Availability,
    services: &[ServiceHealth<'_>],
) -> Option<Action> {
    let change = (node.availability != wanted).then(|| set_availability(node, wanted));
    let mut moved = services.iter().map(|health| health.service);
    if wanted == Drain {
        let service = moved.find(|service| service.is_leaving(&node.id));
        return change.or(service.map(|service| service.action(ServiceChange::Restore)));
    }
    // On an active node, Docker would stop the task that the service's temporary constraint
    // excludes. A move that turns back excludes other nodes than the paused one.
    let is_moved = |service: &&SwarmService| {
        let leaves = service.leaving.iter().flatten().next().is_some();
        service.is_leaving(&node.id)
            || (leaves && node.availability == Pause && service.has_task_on(&node.id))
    };
    match moved.find(is_moved) {
        // While Docker stops the successors, a request without an effect is repeated.
        Some(service) => Some(service.end_of_move().map_or_else(
            || set_availability(node, node.availability),
            |change| service.action(change),
        )),
        None => change,
    }
}

/// Returns the next request that lets the services with data on `node` wait for it, except those in
/// `data_loss`. The node is paused first, because the controller removes a pin on an active node.
fn pin_request(view: &ClusterView, node: &Node, data_loss: &BTreeSet<String>) -> Option<Action> {
    let (swarm, spec) = (view.swarm.as_ref().ok()?, view.committed()?);
    swarm.workload.services().iter().find_map(|service| {
        if data_loss.contains(&service.name) {
            return service
                .is_pinned_to(&node.id)
                .then(|| service.action(ServiceChange::Restore));
        }
        if !needs_pin(service, node, swarm, spec) {
            return None;
        }
        if node.availability == Active {
            return Some(set_availability(node, Pause));
        }
        let is_pinned = service
            .pin
            .as_ref()
            .is_some_and(|pin| pin.max_per_node <= Some(1));
        (!is_pinned).then(|| {
            service.action(ServiceChange::Pin(pin_in_place(
                service,
                swarm,
                Generation(0),
            )))
        })
    })
}

fn set_availability(node: &Node, availability: Availability) -> Action {
    Action::SetAvailability {
        node: node.id.clone(),
        version: node.version,
        availability,
    }
}
