//! Facts about the Swarm's services and their tasks.

use std::rc::Rc;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{
    Address, Availability, Condition, GroupSpec, Machine, MachineState, Node, NodeId, NodeState,
    Role, ServiceShortage, SwarmService, TaskState, Workload,
};
use rustc_hash::FxHashMap;

use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::reconcile_state::timers::Timer;
use crate::scheduling::budget::{ServiceHealth, service_health};
use crate::scheduling::data::DataView;
use crate::scheduling::placement::{ends_with_promotion, unmet_on_new_node};
use crate::step::{StepResult, refuse};

/// Number of failed tasks on updated nodes from which a service counts as unable to run there.
/// After five, Docker prefers other nodes, and the service looks healthy until the last old node is
/// drained.
const FAILURES_ON_NEW_NODES: usize = 3;

/// Names of services, each with the number of tasks that it will not get by waiting.
pub(crate) type Shortfalls<'a> = Rc<[(&'a str, u32)]>;

impl<'s> Facts<'s> {
    /// Returns the health of the Swarm's services, and asks the next observation to read them, too.
    pub(crate) fn services(&'s self) -> StepResult<&'s [ServiceHealth<'s>]> {
        self.reads_tasks.set(true);
        match &self.swarm.workload {
            Workload::NotRead => Err(Condition::TasksUnknown { why: None }.into()),
            Workload::Unreadable(why) => Err(Condition::TasksUnknown {
                why: Some(why.clone()),
            }
            .into()),
            Workload::Services(services) => Ok(self
                .services
                .get_or_init(|| service_health(self.swarm, services, |node| self.is_lost(node)))),
        }
    }

    /// True if the provider lists the machine of a node as stopped or gone. The Swarm needs half a
    /// minute to notice that.
    pub(crate) fn is_lost(&self, node: &Node) -> bool {
        let Some(address) = &node.address else {
            return false;
        };
        let (member, address_has_one_node) =
            (self.observed.member(address), address.slot().is_none());
        let may_run = |state| {
            matches!(
                state,
                MachineState::Pending | MachineState::Running | MachineState::Unknown
            )
        };
        // A slot may have another machine, for another node.
        let own = || {
            member.machines.iter().filter(|machine| {
                address_has_one_node || node.generation == Some(machine.ownership.generation)
            })
        };
        own().next().is_some() && !own().any(|machine| may_run(machine.state))
    }

    pub(crate) const fn data(&self) -> DataView<'s> {
        DataView {
            observed: self.observed,
            specs: self.specs,
        }
    }

    /// Returns the number of tasks that a service will not get by waiting. A task can also hang before
    /// it runs, for example in the pull of its image.
    pub(crate) fn broken_tasks(&self, health: &ServiceHealth<'_>, group: &GroupSpec) -> u32 {
        match self.left(Timer::Starting, &health.service.name, group.service_timeout) {
            Duration::ZERO => health.missing(),
            _ => health.broken(),
        }
    }

    /// Returns the guarded services that have [`Self::broken_tasks`], or fail on updated nodes.
    pub(crate) fn shortfalls(&'s self, group: &GroupSpec) -> Shortfalls<'s> {
        let shortfall = |health: &ServiceHealth<'s>| {
            let broken = self.broken_tasks(health, group);
            (broken > 0 || failure_on_new_nodes(health, self.updated_nodes()).is_some())
                .then_some((health.service.name.as_str(), broken))
        };
        let guarded = self
            .services()
            .unwrap_or_default()
            .iter()
            .filter(|it| it.is_guarded());
        let mut known = self.shortfalls.borrow_mut();
        let entry = known.entry(group.service_timeout);
        Rc::clone(entry.or_insert_with(|| guarded.filter_map(shortfall).collect()))
    }

    /// Checks that the Swarm knows the nodes of all tasks. After an election, it does not.
    pub(crate) fn check_nodes_known(&self) -> StepResult {
        let is_unknown = |node: &&Node| node.state == NodeState::Unknown && node.running_tasks > 0;
        match self
            .unknown_node
            .get_or_init(|| self.swarm.nodes.iter().find(is_unknown))
        {
            Some(node) => Err(Condition::TasksUnknown {
                why: Some(format!("the state of node {} is unknown", node.id)),
            }
            .into()),
            None => Ok(()),
        }
    }

    /// Returns a service whose task without a place is about to get one, on a node that joins or has
    /// just come to fit it. The task would pass for broken, or arrive on `node` just before the drain.
    pub(crate) fn service_being_placed<'h>(
        &self,
        node: &Node,
        services: &[&'h ServiceHealth<'h>],
    ) -> Option<&'h ServiceHealth<'h>> {
        let fits = |health: &&ServiceHealth<'_>| health.is_guarded() && health.service.fits(node);
        services.iter().copied().filter(fits).find(|health| {
            let placeable_for = self.elapsed(Timer::Placeable, &health.service.name);
            placeable_for
                .is_some_and(|elapsed| !self.timer(self.policy.stable_for, elapsed).is_zero())
                || (health.unplaced > 0
                    && health.tasks_on(&node.id) > 0
                    && self.awaits_node_for(health.service))
        })
    }

    /// Returns the number of tasks outside of `drained` that end because they need a worker. A
    /// promotion waits for no budget.
    pub(crate) fn lost_by_promotions(&self, health: &ServiceHealth<'_>, drained: &Node) -> u32 {
        self.spec
            .managers()
            .iter()
            .flat_map(|address| self.observed.member(address).nodes.iter())
            .filter(|node| {
                node.id != drained.id && ends_with_promotion(health.service, node, self.spec)
            })
            .map(|node| health.tasks_on(&node.id))
            .sum()
    }

    /// True while a new machine has time left to join as a node that fits `service`.
    fn awaits_node_for(&self, service: &SwarmService) -> bool {
        self.inventory.live_machines().any(|machine| {
            let address = &machine.ownership.address;
            let Some((group, elapsed)) = self
                .spec
                .group_of(address)
                .zip(self.elapsed(Timer::Joining, machine.id.as_str()))
            else {
                return false;
            };
            matches!(group.role, Role::Manager | Role::Worker)
                && unmet_on_new_node(service, self.spec, address, false).is_none()
                && !self
                    .timer(self.policy.start_timeout(group), elapsed)
                    .is_zero()
        })
    }

    /// Returns the nodes of `machine` that must be drained before it ends. An empty one is among them,
    /// so that it gets no task of another one.
    ///
    /// # Errors
    /// While the tasks are not read, or a node in an unknown state may run some.
    pub(crate) fn nodes_to_drain(
        &'s self,
        member: &MemberContext<'s>,
        machine: &Machine,
    ) -> StepResult<Vec<&'s Node>> {
        let address = &member.address;
        let mut nodes = self.nodes_on(member, machine);
        nodes.retain(|node| matches!(node.state, NodeState::Ready | NodeState::Unknown));
        let may_run = matches!(machine.state, MachineState::Pending | MachineState::Running);
        if nodes.is_empty() || !may_run || self.is_only_manager(address) {
            return Ok(Vec::new());
        }
        // The provider does not wait until the tasks are known.
        if !self.inventory.ending.contains(&machine.id)
            && self.services()?.is_empty()
            && !self.swarm.workload.has_services()
        {
            nodes.retain(|node| {
                !self.is_manager(address) && (self.spec.contains(address) || node.running_tasks > 0)
            });
        }
        let unknown = nodes.iter().find(|node| node.state == NodeState::Unknown);
        refuse(unknown.map(|node| Condition::NodeUnknown {
            node: node.id.clone(),
        }))?;
        Ok(nodes)
    }

    /// Checks that a node is drained, and that its tasks have stopped or their time is over.
    pub(crate) fn check_empty(&'s self, node: &Node, group: &GroupSpec) -> StepResult {
        let (tasks, left) = (
            node.running_tasks,
            self.left(Timer::Draining, node.id.as_str(), group.drain_timeout),
        );
        if node.availability == Availability::Drain && !left.is_zero() {
            self.services()?;
        }
        let is_empty = node.availability == Availability::Drain && (tasks == 0 || left.is_zero());
        refuse((!is_empty).then_some(Condition::Draining { tasks, left }))
    }
}

/// Returns how a service fails on the updated nodes of a group, if it runs on none of them.
pub(crate) fn failure_on_new_nodes(
    health: &ServiceHealth<'_>,
    updated: &FxHashMap<&NodeId, &Address>,
) -> Option<ServiceShortage> {
    let tasks = |state| {
        health
            .service
            .tasks
            .iter()
            .filter(move |task| task.state == state)
            .filter_map(|task| Some((task, *updated.get(task.node.as_ref()?)?)))
    };
    let is_failing = |group: &str| {
        let in_group = |state| tasks(state).filter(|(_, address)| address.group() == group);
        in_group(TaskState::Failed).count() >= FAILURES_ON_NEW_NODES
            && in_group(TaskState::Running).next().is_none()
    };
    let (task, address) = tasks(TaskState::Failed)
        .rev()
        .dedup_by(|one, other| one.1.group() == other.1.group())
        .find(|(_, address)| is_failing(address.group()))?;
    // A failure on a node that accepts no tasks any more could never be disproved.
    health
        .destinations()
        .find(|node| updated.contains_key(&node.id))?;
    let why = format!(
        "its tasks fail on the updated {address}: {}",
        task.error.as_deref().unwrap_or("no reason given")
    );
    Some(ServiceShortage {
        why: Some(why),
        ..health.shortage()
    })
}
