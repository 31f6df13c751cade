//! Differences between a cluster and its revision, from one observation. A cluster without any is
//! healthy and up to date.

use self::DriftKind::{NotReady, Outdated, Stabilizing, Unknown};
use kit_model::{
    Address, Availability, ClusterState, Condition, GroupSpec, HostProblem, Inventory, Machine,
    MachineState, Role, Spec, SwarmView,
};

use crate::observation::members::{
    MachineHealth, NodeHealth, ObservedState, describe_machine, is_unreachable,
};
use crate::observation::node_settings::{has_labels, wanted_availability};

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

/// Describes the health of a member or slot, unless it is ready.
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
    let (health, machines) = (observed.health_of(address)?, member.live().count());
    match health.machine {
        MachineHealth::Single(MachineState::Running) => {}
        MachineHealth::Several if is_serving_slot() => {
            return Outdated.because(format!("one of its {machines} machines will be removed"));
        }
        MachineHealth::Several => {
            return NotReady.because(format!("{machines} machines are running"));
        }
        _ => return NotReady.because(describe_machine(machine, wording)),
    }
    if let Some((actual, wanted)) = machine.ip.zip(spec.ip_of(address))
        && actual != wanted
    {
        return NotReady.because(Condition::WrongIp { actual, wanted }.to_string());
    }
    if !health.volume.is_ready() {
        return NotReady.because("volume is not attached");
    }
    match (role, health.node) {
        (Role::Plain, _) => None,
        (Role::Stateful, NodeHealth::Missing) => {
            Unknown.because("its machine has not reported the state of its service yet")
        }
        (Role::Stateful, _) => {
            let why = member.ensemble_on(machine)?.failure.as_ref()?;
            NotReady.because(format!("service: {why}"))
        }
        _ if !has_leader => Unknown.because("the Swarm has no leader that reports its nodes"),
        _ if member.nodes.len() > 1 && is_serving_slot() => {
            Outdated.because("the node of its former machine is being removed")
        }
        _ if member.nodes.len() > 1 => {
            NotReady.because(format!("{} nodes in the Swarm", member.nodes.len()))
        }
        (_, NodeHealth::Ready | NodeHealth::StaleVoter | NodeHealth::NotNeeded) => None,
        (_, NodeHealth::Missing) => NotReady.because("node has not joined the Swarm yet"),
        (_, NodeHealth::NotPromoted) => NotReady.because("node is not a manager"),
        (_, NodeHealth::Unknown) if !member.nodes.iter().any(|node| is_unreachable(node)) => {
            Unknown.because("the new Swarm leader has not heard from its node yet")
        }
        (Role::Manager, _) => NotReady.because("node is not a reachable manager"),
        (Role::Worker, _) => NotReady.because("node is down"),
    }
}

/// Returns the work that is left for a member or slot that is ready.
fn pending_work(
    observed: &ObservedState<'_>,
    group: &GroupSpec,
    address: &Address,
    state: Option<&ClusterState>,
) -> Difference {
    let member = observed.member(address);
    let mut homes = state.into_iter().flat_map(|state| &state.data_moves.homes);
    if let Some((label, _)) = homes.find(|(_, home)| *home == address) {
        return Outdated.because(format!("the label {label} moves with its data"));
    }
    if let Some(why) = observed.why_outdated(member.newest()?, state, |_| true) {
        return Outdated.because(why.describe(observed.inventory.wording()));
    }
    if state.is_some_and(|state| state.intent(address).is_some()) {
        return Stabilizing.because("stabilizing");
    }
    let node = member.nodes.first()?;
    if !has_labels(group.labels_of(address), node) {
        return Stabilizing.because("labels are outdated");
    }
    if let Some(state) = state.filter(|state| state.is_held(address)) {
        // The wait for an operator has its own condition.
        let mut disks = state.disks_of(address);
        let waits =
            disks.any(|(_, disk)| disk.is_lost && disk.needs_decision(&observed.swarm.workload));
        return Stabilizing
            .because("availability is outdated")
            .filter(|_| !waits);
    }
    if wanted_availability(group, address, node).is_some()
        || (node.availability == Availability::Active
            && group.availability_of(address) != Availability::Active)
    {
        return Stabilizing.because("availability is outdated");
    }
    None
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
        Some(HostProblem::Unreachable {
            why,
            is_running: true,
            ..
        }) => Condition::HostRefuses { why }.to_string(),
        Some(HostProblem::Unreachable { why, .. }) => format!("host does not answer ({why})"),
        Some(HostProblem::DockerDown) => "Docker does not answer".to_owned(),
        None => return None,
    })
}
