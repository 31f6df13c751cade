//! Ports at which the tasks answer, and the tasks that Kit takes from the clients (I33).

use kit_model::{NodeId, ServiceMode, TaskState};
use kit_sim::SimNode;

use super::{HostsById, RunningService, Scheduler, SimTask, Simulation, count, is_new_machine};
use crate::FaultKind;

impl RunningService {
    fn serving_tasks(&self) -> impl Iterator<Item = &SimTask> {
        self.tasks_in(TaskState::Running)
            .filter(|task| !task.is_dead)
    }

    fn uses_mesh(&self) -> bool {
        self.listed.ports.iter().any(|port| port.is_ingress)
    }
}

impl Scheduler {
    pub(in crate::simulation) fn has_mesh_port(&self) -> bool {
        self.services.iter().any(RunningService::uses_mesh)
    }

    /// Returns the names of the services of which no task runs or starts.
    pub(in crate::simulation) fn services_without_tasks(&self) -> impl Iterator<Item = String> {
        let is_down = |it: &&RunningService| {
            it.serving_tasks()
                .chain(it.tasks_in(TaskState::Starting))
                .next()
                .is_none()
        };
        self.services
            .iter()
            .filter(is_down)
            .map(|it| it.listed.name.clone())
    }

    /// True if a task of the service at `index` answers.
    pub(in crate::simulation) fn is_serving(&self, index: usize) -> bool {
        self.services[index].serving_tasks().next().is_some()
    }

    /// True if a load balancer expects the port of a service on `node`. One that `trusts_node` checks
    /// only the readiness port, so it expects a global service on each node that fits.
    pub(in crate::simulation) fn may_listen(
        &self,
        index: usize,
        node: &NodeId,
        trusts_node: bool,
    ) -> bool {
        let service = &self.services[index];
        let has_run = |task: &SimTask| {
            task.node.as_ref() == Some(node)
                && matches!(task.state, TaskState::Running | TaskState::Stopping)
        };
        let is_everywhere = trusts_node && service.listed.mode == ServiceMode::Global;
        service.uses_mesh()
            || service.tasks.iter().any(has_run)
            || (is_everywhere && service.served_on.contains(node))
    }
}

impl Simulation {
    fn is_silent(&self, service: &RunningService, node: &SimNode) -> bool {
        service.settings.is_silent_on_new_machines
            && is_new_machine(&self.cloud, &self.cluster, node)
    }

    /// True if the tasks of the service `name` fail on new machines, and one of those exists.
    pub(in crate::simulation) fn suffers_from_image(&self, name: &str) -> bool {
        let mut services = self.cluster.stack().iter();
        services.any(|it| it.listed.name == name && it.fails_on_new_machines)
            && self
                .cloud
                .sim_nodes()
                .any(|node| is_new_machine(&self.cloud, &self.cluster, &node))
    }

    /// True if the image of `node` breaks a published port, so that it must get no connections.
    pub(in crate::simulation) fn has_broken_port(&self, node: &SimNode) -> bool {
        let breaks = |it: &crate::StackService| {
            it.is_silent_on_new_machines || (it.fails_on_new_machines && !it.host_ports.is_empty())
        };
        self.cluster.stack().iter().any(breaks) && is_new_machine(&self.cloud, &self.cluster, node)
    }

    /// Returns the result of a node's probe of a port of the routing mesh.
    pub(in crate::simulation) fn mesh_answers(&self, port: u16, node: &SimNode) -> bool {
        self.scheduler.services.iter().any(|service| {
            service
                .listed
                .ports
                .iter()
                .any(|it| it.is_ingress && it.number == port)
                && service.tasks_in(TaskState::Running).next().is_some()
                && !self.is_silent(service, node)
        })
    }

    /// True if the published port of the service at `index` answers on `node`.
    pub(in crate::simulation) fn port_answers(&self, index: usize, node: &SimNode) -> bool {
        let service = &self.scheduler.services[index];
        let mut tasks = service.serving_tasks();
        match service.uses_mesh() {
            true => tasks.next().is_some() && !self.is_silent(service, node),
            false => tasks.any(|task| task.node.as_ref() == Some(&node.id)),
        }
    }

    /// Checks each service that has lost its last task since the last tick.
    pub(super) fn track_serving_tasks(&mut self, hosts: &HostsById) {
        let mut has_changed = false;
        for index in 0..self.scheduler.services.len() {
            let service = &mut self.scheduler.services[index];
            let nodes =
                Vec::from_iter(service.serving_tasks().filter_map(|task| task.node.clone()));
            if nodes == service.serves_on {
                continue;
            }
            has_changed = true;
            service.served_on.extend(nodes.iter().cloned());
            let before = std::mem::replace(&mut service.serves_on, nodes);
            let wanted = match service.listed.mode {
                ServiceMode::Replicated(replicas) => replicas,
                _ => count(before.iter()),
            };
            // With such a budget, its owner has allowed that all tasks stop together.
            let may_stop = service.listed.budget_label.is_some()
                && service.listed.budget().of(wanted) >= wanted;
            if service.serves_on.is_empty() && !may_stop {
                let last = before.iter().filter_map(|node| hosts.get(node));
                let last = Vec::from_iter(last.map(|host| &host.actual.address));
                let name = service.listed.name.clone();
                self.check_outage(&name, &last);
            }
        }
        if has_changed {
            self.count_requests();
        }
    }

    /// True if the service `name` may run on the node of `member`, or has run there. That includes
    /// a member whose node is gone, and a worker that was a manager by hand.
    pub(in crate::simulation) fn may_host(&self, member: &kit_model::Address, name: &str) -> bool {
        let Some(service) = self
            .scheduler
            .services
            .iter()
            .find(|it| it.listed.name == name)
        else {
            return false;
        };
        let is_ensemble = self
            .wanted
            .group_of(member)
            .is_some_and(|it| it.role == kit_model::Role::Stateful);
        let fits = |node: SimNode| {
            service.served_on.contains(&node.id)
                || self
                    .scheduler
                    .offers
                    .get(&node.id)
                    .is_none_or(|it| it.fits[service.index])
        };
        let mut nodes = self
            .cloud
            .sim_nodes()
            .filter(|node| node.address == *member)
            .peekable();
        let was_promoted = self.faults.iter().enumerate().any(|(index, fault)| {
            fault.kind == FaultKind::Promote && self.tracker.target_of(index) == Some(member)
        });
        !is_ensemble && (nodes.peek().is_none() || nodes.any(fits) || was_promoted)
    }
}
