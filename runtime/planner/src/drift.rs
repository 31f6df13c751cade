//! Differences between a cluster and its revision, from one observation. A cluster without any is
//! healthy and up to date.

use kit_model::{
    Address, Availability, ClusterState, Condition, GroupSpec, HostProblem, Inventory, Machine,
    MachineState, Maintenance, Node, NodeState, Reachability, Role, Spec, SwarmView, Wording,
};

use self::DriftKind::{NotReady, Outdated, Stabilizing, Unknown};
use crate::observed::ObservedState;
use crate::plan::{has_labels, wanted_availability};

/// One difference between the cluster and its revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Drift {
    /// The member, slot or resource; none for the whole cluster.
    pub address: Option<Address>,
    /// Severity.
    pub kind: DriftKind,
    /// The difference, for an operator: `machine i-1 is stopped`.
    pub why: String,
}

/// Severity of a difference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DriftKind {
    /// It is missing, not ready, or no longer in the revision.
    NotReady,
    /// It is ready, but its machine was created from an earlier revision.
    Outdated,
    /// It is ready and up to date; its operation ends once it stays ready for some seconds.
    Stabilizing,
    /// The Swarm does not report whether its node is ready.
    Unknown,
}

/// Compares a cluster with `spec`. Differences that need no action, `Stabilizing` and `Unknown`,
/// come last.
///
/// `swarm` is none while the Swarm has no leader: the state of its nodes is then unknown.
/// `cluster_state` is none before anything is committed.
#[must_use]
pub fn drift(
    spec: &Spec,
    inventory: &Inventory,
    swarm: Option<&SwarmView>,
    cluster_state: Option<&ClusterState>,
) -> Vec<Drift> {
    let no_nodes = SwarmView::default();
    let observed = ObservedState::new(spec, inventory, swarm.unwrap_or(&no_nodes));
    let wording = inventory.wording();
    let mut drifts = Vec::new();
    let mut add = |address: Option<&Address>, kind, why| {
        drifts.push(Drift {
            address: address.cloned(),
            kind,
            why,
        })
    };
    if let Some(state) = cluster_state {
        if state.revision != spec.revision {
            add(
                None,
                Outdated,
                format!("revision {} is committed", state.revision.short()),
            );
        }
        if let Some(why) = &state.paused {
            add(None, NotReady, format!("the cluster is paused: {why}"));
        }
    }
    if !inventory.complete {
        add(
            None,
            NotReady,
            Condition::PartialListing.message_in(wording),
        );
    }
    for resource in &spec.resources {
        let why = match inventory.resource(&resource.address) {
            None => "not created yet",
            Some(live) if !live.ready => "is being created",
            Some(_) => continue,
        };
        add(Some(&resource.address), NotReady, why.into());
    }
    for (address, balancer) in &inventory.load_balancers {
        let is_wrong = |machine: &&Machine| {
            spec.is_target_of(&machine.ownership.address, address)
                != balancer.is_registered(&machine.id)
        };
        if balancer.error.is_none()
            && let Some(machine) = inventory.live_machines().find(is_wrong)
        {
            add(
                Some(address),
                Stabilizing,
                format!("its target {} is not up to date", machine.id),
            );
        }
    }
    for group in spec.groups.values() {
        for address in group.addresses() {
            if let Some((kind, why)) =
                member_drift(&observed, group.role, &address, swarm.is_some())
            {
                let problem = (kind != Outdated).then(|| host_problem(inventory, &address));
                add(Some(&address), kind, problem.flatten().unwrap_or(why));
            } else if let Some((kind, why)) =
                pending_work(&observed, group, &address, cluster_state)
            {
                add(Some(&address), kind, why);
            }
        }
    }
    for address in &observed.removed {
        let member = observed.member(address);
        let ids = Vec::from_iter(member.live().map(|machine| machine.id.as_str())).join(", ");
        if !ids.is_empty() || inventory.has_unreachable_host(address) {
            let what = wording.choose(format!("machine {ids}"), "the host".into());
            add(Some(address), NotReady, format!("{what} is being removed"));
        } else if !member.nodes.is_empty() {
            add(
                Some(address),
                NotReady,
                "node is being removed from the Swarm".into(),
            );
        }
    }
    drifts.sort_by_key(|drift| matches!(drift.kind, Stabilizing | Unknown));
    drifts
}

/// Severity and description of a difference, if there is one.
type Difference = Option<(DriftKind, String)>;

impl DriftKind {
    fn because(self, why: impl Into<String>) -> Difference {
        Some((self, why.into()))
    }
}

/// Compares the machine, the volume and the node of a member or slot with the revision.
fn member_drift(
    observed: &ObservedState<'_>,
    role: Role,
    address: &Address,
    has_leader: bool,
) -> Difference {
    let ObservedState {
        spec, inventory, ..
    } = observed;
    let (member, wording) = (observed.member(address), inventory.wording());
    let Some(machine) = member.newest() else {
        let last = member.machines.iter().map(|machine| {
            (
                machine.ownership.generation,
                inventory
                    .termination_reason(machine)
                    .map(ToString::to_string),
            )
        });
        return match last.max() {
            _ if !inventory.complete => {
                Unknown.because(Condition::PartialListing.message_in(wording))
            }
            Some((_, Some(reason))) => NotReady.because(format!(
                "no machine; the provider terminated the last one: {reason}"
            )),
            _ => NotReady.because(wording.choose("no machine", "Kit has not started Docker on it")),
        };
    };
    let is_serving_slot = || {
        address.slot().is_some()
            && member
                .live()
                .any(|machine| member.serves(machine, Role::Worker))
    };
    match member.live().count() {
        1 => {}
        count if is_serving_slot() => {
            return Outdated.because(format!("one of its {count} machines will be removed"));
        }
        count => return NotReady.because(format!("{count} machines are running")),
    }
    if machine.state != MachineState::Running {
        return NotReady.because(describe_machine(machine, wording));
    }
    if let Some((actual, wanted)) = machine.ip.zip(spec.ip_of(address))
        && actual != wanted
    {
        return NotReady.because(Condition::WrongIp { actual, wanted }.to_string());
    }
    let mut holders = member.volumes.iter().filter_map(|volume| volume.holder());
    if spec.has_volume(address)
        && !holders.any(|holder| holder.attached && holder.machine == machine.id)
    {
        return NotReady.because("volume is not attached");
    }
    let difference = match (role, &member.nodes[..]) {
        (Role::Plain, _) => None,
        (Role::Stateful, _) => match member.service_on(machine) {
            Some(report) => report
                .failure
                .as_ref()
                .and_then(|why| NotReady.because(format!("service: {why}"))),
            None => Unknown.because("its machine has not reported the state of its service yet"),
        },
        _ if !has_leader => Unknown.because("the Swarm has no leader that reports its nodes"),
        // The Swarm reports the node of the former machine as ready until it misses its heartbeats.
        (_, [node])
            if node
                .generation
                .is_none_or(|generation| generation == machine.ownership.generation) =>
        {
            node_drift(role, node)
        }
        (_, [] | [_]) => NotReady.because("node has not joined the Swarm yet"),
        _ if is_serving_slot() => {
            Outdated.because("the node of its former machine is being removed")
        }
        (_, nodes) => NotReady.because(format!("{} nodes in the Swarm", nodes.len())),
    };
    if difference.is_some() || spec.content_of(address) == Some(&machine.ownership.content) {
        return difference;
    }
    Outdated.because(match wording {
        Wording::Machines => format!("machine {} is outdated", machine.id),
        Wording::Hosts => "its setup is outdated".into(),
    })
}

fn node_drift(role: Role, node: &Node) -> Difference {
    let is_unreachable = node
        .manager
        .is_some_and(|status| status.reachability == Reachability::Unreachable);
    match role {
        _ if node.is_unknown() && !is_unreachable => {
            Unknown.because("the new Swarm leader has not heard from its node yet")
        }
        Role::Manager if node.manager.is_none() => NotReady.because("node is not a manager"),
        Role::Manager if !node.is_healthy_voter() => {
            NotReady.because("node is not a reachable manager")
        }
        Role::Worker if node.state != NodeState::Ready => NotReady.because("node is down"),
        _ => None,
    }
}

/// Returns the work that is left for a member or slot that is ready on a current machine.
fn pending_work(
    observed: &ObservedState<'_>,
    group: &GroupSpec,
    address: &Address,
    state: Option<&ClusterState>,
) -> Difference {
    let ObservedState {
        spec, inventory, ..
    } = observed;
    let member = observed.member(address);
    if let Some(state) = state {
        let is_due = |machine| Maintenance::is_due(state, spec, inventory, machine, |_| true);
        if !state.maintenance.is_empty() && member.live().any(is_due) {
            return Outdated.because("its maintenance is due");
        }
        if state.intent(address).is_some() {
            return Stabilizing.because("stabilizing");
        }
        if state
            .approvals
            .iter()
            .any(|order| order.is_order() && order.member() == *address)
        {
            return Outdated.because(inventory.wording().choose(
                "an operator wants a new machine for it",
                "an operator wants it set up again",
            ));
        }
    }
    let node = member.nodes.first()?;
    if !has_labels(group.labels_of(address), node) {
        return Stabilizing.because("labels are outdated");
    }
    if wanted_availability(group, address, node).is_some()
        || (node.availability == Availability::Active
            && group.availability_of(address) != Availability::Active)
    {
        return Stabilizing.because("availability is outdated");
    }
    None
}

/// Describes the state of a machine: `machine i-1 is stopped`.
#[must_use]
pub fn describe_machine(machine: &Machine, wording: Wording) -> String {
    match (wording, machine.state) {
        (Wording::Hosts, MachineState::Stopped | MachineState::Terminated) => {
            "Docker is stopped".into()
        }
        (_, state) => format!("machine {} {}", machine.id, machine_state(state)),
    }
}

/// Describes the problem of a member's host, if it has one.
#[must_use]
pub fn host_problem(inventory: &Inventory, address: &Address) -> Option<String> {
    let boot_work = |machine: &Machine| inventory.boot_work(&machine.id);
    Some(match inventory.problem_of(address).cloned() {
        Some(HostProblem::BootFailed(why)) => Condition::BootFailed { why }.to_string(),
        // The first check saves a search in clusters with thousands of machines.
        _ if !inventory.busy.is_empty()
            && let Some(work) = inventory.machines_of(address).find_map(boot_work) =>
        {
            work.to_string()
        }
        Some(HostProblem::Unreachable { why, .. }) => format!("host does not answer ({why})"),
        Some(HostProblem::DockerDown) => "Docker does not answer".to_owned(),
        None => return None,
    })
}

/// A machine's state as the end of a sentence: `is stopped`.
#[must_use]
pub const fn machine_state(state: MachineState) -> &'static str {
    match state {
        MachineState::Pending => "is starting",
        MachineState::Running => "is running",
        MachineState::Stopping => "is stopping",
        MachineState::Stopped => "is stopped",
        MachineState::ShuttingDown => "is terminating",
        MachineState::Terminated => "is terminated",
        MachineState::Unknown => "is in an unknown state",
    }
}
