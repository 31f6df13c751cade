//! Pins services to the nodes with their data, so that their tasks wait for a drained node instead
//! of starting empty on another one.
//!
//! A rolling update pins the services of all its members when it begins, and until it ends. So they
//! also wait for a node that fails during the update. A label of the service records its pin, and any
//! leader continues from there.

use std::collections::BTreeMap;

use kit_model::{
    Address, Availability, Condition, DrainHazard, Generation, Node, NodeId, Pin, ServiceChange,
    SwarmService,
};

use crate::placement::{
    could_swap_nodes, lacks_placed_tasks, may_stay, needs_pin, pin_in_place, runs_with_data_on,
};
use crate::plan::{Planner, StepResult};

impl<'s> Planner<'s> {
    /// Pins the services that Docker would move away from their data on `node`.
    pub(crate) fn pin_movable_services(&mut self, address: &Address, node: &Node) -> StepResult {
        let input = self.input;
        self.pin_services(address, node, |service| {
            needs_pin(service, node, input.swarm, input.spec)
        })
    }

    /// Pins the `affected` services with data on `node`, before their tasks stop.
    ///
    /// # Errors
    /// Until an observation shows all pins.
    pub(crate) fn pin_services(
        &mut self,
        address: &Address,
        node: &Node,
        affected: impl Fn(&SwarmService) -> bool,
    ) -> StepResult {
        let input = self.input;
        let intent = self.operation(address);
        let generation = intent.map_or(Generation(0), |intent| intent.generation);
        let mut result = Ok(());
        for health in input.services()? {
            let service = health.service;
            if !runs_with_data_on(service, node) || !affected(service) {
                continue;
            }
            if could_swap_nodes(service) {
                return Err(Condition::ServiceBudget {
                    shortage: health.shortage(),
                    budget: 1,
                });
            }
            self.pinned.insert(&service.name);
            if service
                .pin
                .as_ref()
                .is_some_and(|pin| pin.generation >= generation)
            {
                continue;
            }
            // After another change, Docker could no longer roll a failed rollout back.
            let is_updating = service.is_updating && service.pin.is_none();
            if !is_updating {
                self.pin(service, pin_in_place(service, input.swarm, generation));
            }
            result = Err(Condition::PinningService {
                service: service.name.clone(),
                is_updating,
            });
        }
        result
    }

    fn pin(&mut self, service: &SwarmService, pin: Pin) {
        self.next_state.guard.pinning = true;
        let why = "its tasks wait for the nodes with their data";
        self.change_service(service, ServiceChange::Pin(pin), why);
    }

    /// Pins the services of the members that an update has yet to reach, and removes the pins that are
    /// no longer needed.
    pub(crate) fn update_pins(&mut self) {
        let (input, state) = (self.input, &*self.next_state);
        let is_open = state.has_open_update();
        let services = input.swarm.workload.services();
        let has_work = if state.guard.pinning {
            input.services().is_ok()
        } else {
            is_open && services.iter().any(SwarmService::has_data)
        };
        if !has_work {
            return;
        }
        let upcoming = self.upcoming_nodes();
        for service in services {
            let is_protected =
                !input.state.guard.may_lose_data_of(&service.name) && !lacks_placed_tasks(service);
            match &service.pin {
                _ if self.pinned.contains(service.name.as_str()) => {}
                Some(pin) => self.update_pin(
                    service,
                    pin,
                    is_protected && (is_open || !upcoming.is_empty()),
                ),
                None if is_open
                    && is_protected
                    && !service.is_updating
                    && service.hazard.is_none()
                    && upcoming
                        .iter()
                        .any(|node| needs_pin(service, node, input.swarm, input.spec)) =>
                {
                    self.pin(service, pin_in_place(service, input.swarm, Generation(0)));
                }
                None => {}
            }
        }
        let is_free =
            |service: &SwarmService| service.pin.is_none() && !self.has_step(&service.address());
        if self.pinned.is_empty() && services.iter().all(is_free) && input.settle_left().is_zero() {
            self.next_state.guard.pinning = false;
        }
    }

    /// Returns the nodes of the members with a volume that Kit will update without an operator.
    fn upcoming_nodes(&self) -> Vec<&'s Node> {
        let input = self.input;
        if self.check_not_stopped().is_err()
            || self
                .blocked
                .iter()
                .any(|blocked| blocked.reason.needs_action())
        {
            return Vec::new();
        }
        input
            .spec
            .members
            .keys()
            .map(|address| input.member(address))
            .filter(|member| {
                member.has_volume()
                    && self.is_outdated(member)
                    && self.check_update_is_due(member).is_ok()
                    && self.check_not_paused(&member.address).is_ok()
            })
            .flat_map(|member| member.observed.nodes.iter().copied())
            .collect()
    }

    /// Corrects a pin, or removes it once all tasks are back, unless an update `continues`.
    fn update_pin(&mut self, service: &SwarmService, pin: &Pin, continues: bool) {
        let input = self.input;
        let is_protected = service.has_data() && !input.state.guard.may_lose_data_of(&service.name);
        // A member was removed while its node was down, or no longer fits.
        let never_returning = pin.nodes.iter().find_map(|(key, id)| {
            let Some(node) = input.swarm.node(id) else {
                return pin
                    .members()
                    .find(|member| *member == key && !input.spec.contains(member));
            };
            // The pin names the node of a slot by its ID.
            node.address.as_ref().filter(|member| {
                input.spec.contains(member)
                    && !service.has_task_on(id)
                    && input.state.intent(member).is_none()
                    && input.data().moves_away(service, node)
            })
        });
        if let Some(member) = never_returning.filter(|_| is_protected) {
            let owners = vec![service.name.clone()];
            return self.wait(Some(member), Condition::DataAtRisk { owners });
        }
        let current = |(address, id): (&Address, &NodeId)| {
            let id = if input.spec.has_volume(address) {
                // A member can return with its data as a new node.
                let member = input.observed.member(address);
                member
                    .newest()
                    .and_then(|machine| member.node_of(machine))
                    .map_or(id, |node| &node.id)
            } else {
                &input.swarm.node(id)?.id
            };
            Some((address.clone(), id.clone()))
        };
        let nodes: BTreeMap<Address, NodeId> = pin.nodes.iter().filter_map(current).collect();
        let is_awaited = nodes.values().any(|id| self.is_awaited(service, id));
        let is_changing = nodes
            .keys()
            .any(|address| input.spec.has_volume(address) && self.operation(address).is_some());
        let (is_short, own_max) = (
            lacks_placed_tasks(service),
            pin.max_per_node.map(|_| pin.most_per_node),
        );
        // The drain of a stopped update may still arrive.
        let may_be_drained = input.state.guard.stopped.is_some() && !input.settle_left().is_zero();
        // Each change of a service continues its paused rollout, and prevents a rollback.
        let has_rollout = service.hazard == Some(DrainHazard::PausedUpdate)
            || (service.is_updating && service.tasks.iter().all(|task| task.node.is_some()));
        let is_void = nodes.is_empty() || !service.has_data();
        if !is_void && nodes != pin.nodes {
            self.pin(
                service,
                Pin {
                    nodes,
                    ..pin.clone()
                },
            );
        } else if !is_void && !is_awaited && is_short && pin.max_per_node != own_max {
            // Each node has a task again, and some had several.
            self.pin(
                service,
                Pin {
                    max_per_node: own_max,
                    ..pin.clone()
                },
            );
        } else if is_void
            || !(is_awaited || is_changing || continues || may_be_drained || has_rollout)
        {
            let why = "its tasks no longer wait for a node";
            self.change_service(service, ServiceChange::Restore, why);
        }
    }

    /// True if a task of a pinned service waits for this node, or is about to.
    fn is_awaited(&self, service: &SwarmService, id: &NodeId) -> bool {
        let input = self.input;
        let Some(node) = input.swarm.node(id) else {
            return true;
        };
        let returns = may_stay(service, node, input.spec)
            && node
                .address
                .as_ref()
                .is_some_and(|address| input.spec.has_volume(address));
        let accepts = node.is_ready()
            && node.availability == Availability::Active
            && service.fits(node)
            && may_stay(service, node, input.spec);
        (returns || !input.state.guard.may_lose_data_of(&service.name))
            && (!accepts || (lacks_placed_tasks(service) && !service.has_task_on(id)))
    }
}
