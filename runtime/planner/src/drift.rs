//! Differences between a cluster and its revision, from one observation. A cluster without any is
//! healthy and up to date.

use std::collections::BTreeMap;

use kit_model::{
    Address, Availability, ClusterState, Condition, HostProblem, HostWork, Inventory, Machine,
    MachineState, Maintenance, Node, NodeState, Reachability, Role, ServiceReport, Spec, SwarmView,
    Volume,
};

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
    let seen = Observed::of(inventory, swarm);
    let mut drifts = DriftList::default();
    drifts.add_cluster(spec, inventory, cluster_state);
    drifts.add_resources(spec, inventory);
    drifts.add_load_balancers(spec, inventory, &seen);
    drifts.add_members(spec, inventory, &seen, cluster_state);
    drifts.add_removed_members(spec, &seen);
    drifts.serious.append(&mut drifts.harmless);
    drifts.serious
}

#[derive(Default)]
struct DriftList {
    serious: Vec<Drift>,
    /// Differences that need no action.
    harmless: Vec<Drift>,
}

impl DriftList {
    fn add(&mut self, address: Option<&Address>, kind: DriftKind, why: impl Into<String>) {
        let list = if matches!(kind, DriftKind::Stabilizing | DriftKind::Unknown) {
            &mut self.harmless
        } else {
            &mut self.serious
        };
        list.push(Drift {
            address: address.cloned(),
            kind,
            why: why.into(),
        });
    }

    fn add_cluster(
        &mut self,
        spec: &Spec,
        inventory: &Inventory,
        cluster_state: Option<&ClusterState>,
    ) {
        if let Some(cluster_state) =
            cluster_state.filter(|cluster_state| cluster_state.revision != spec.revision)
        {
            self.add(
                None,
                DriftKind::Outdated,
                format!("revision {} is committed", cluster_state.revision.short()),
            );
        }
        if let Some(why) = cluster_state.and_then(|cluster_state| cluster_state.paused.as_ref()) {
            self.add(
                None,
                DriftKind::NotReady,
                format!("the cluster is paused: {why}"),
            );
        }
        if !inventory.complete {
            self.add(
                None,
                DriftKind::NotReady,
                Condition::PartialListing.to_string(),
            );
        }
    }

    fn add_resources(&mut self, spec: &Spec, inventory: &Inventory) {
        for resource in &spec.resources {
            let why = match inventory.resource(&resource.address) {
                None => "not created yet",
                Some(live) if !live.ready => "is being created",
                Some(_) => continue,
            };
            self.add(Some(&resource.address), DriftKind::NotReady, why);
        }
    }

    fn add_load_balancers(&mut self, spec: &Spec, inventory: &Inventory, seen: &Observed<'_>) {
        for (address, balancer) in inventory
            .load_balancers
            .iter()
            .filter(|(_, balancer)| balancer.error.is_none())
        {
            let mut machines = seen.machines.values().flatten();
            let is_wrong = |it: &&&Machine| {
                spec.is_target_of(&it.ownership.address, address) != balancer.is_registered(&it.id)
            };
            if let Some(machine) = machines.find(is_wrong) {
                self.add(
                    Some(address),
                    DriftKind::Stabilizing,
                    format!("its target {} is not up to date", machine.id),
                );
            }
        }
    }

    fn add_members(
        &mut self,
        spec: &Spec,
        inventory: &Inventory,
        seen: &Observed<'_>,
        cluster_state: Option<&ClusterState>,
    ) {
        let needs_maintenance = |address: &Address| {
            let state = cluster_state.filter(|state| !state.maintenance.is_empty());
            let mut machines = seen.machines.get(address).into_iter().flatten();
            state.is_some_and(|state| {
                machines
                    .any(|machine| Maintenance::is_due(state, spec, inventory, machine, |_| true))
            })
        };
        let is_ordered = |address: &Address| {
            let mut orders = cluster_state.iter().flat_map(|state| &state.approvals);
            orders.any(|order| order.is_order() && order.member() == *address)
        };
        for group in spec.groups.values() {
            for address in &Vec::from_iter(group.addresses()) {
                let nodes = || seen.nodes.get(address).into_iter().flatten();
                if let Some((kind, why)) = seen.drift_of(spec, group.role, address) {
                    let why = host_problem(inventory, address)
                        .filter(|_| kind != DriftKind::Outdated)
                        .unwrap_or(why);
                    self.add(Some(address), kind, why);
                } else if needs_maintenance(address) {
                    self.add(Some(address), DriftKind::Outdated, "its maintenance is due");
                } else if cluster_state
                    .is_some_and(|cluster_state| cluster_state.intent(address).is_some())
                {
                    self.add(Some(address), DriftKind::Stabilizing, "stabilizing");
                } else if is_ordered(address) {
                    self.add(
                        Some(address),
                        DriftKind::Outdated,
                        "an operator wants a new machine for it",
                    );
                } else if !nodes().all(|node| has_labels(group.labels_of(address), node)) {
                    self.add(Some(address), DriftKind::Stabilizing, "labels are outdated");
                } else if nodes().any(|node| {
                    wanted_availability(group, address, node).is_some()
                        || (node.availability == Availability::Active
                            && group.availability_of(address) != Availability::Active)
                }) {
                    self.add(
                        Some(address),
                        DriftKind::Stabilizing,
                        "availability is outdated",
                    );
                }
            }
        }
    }

    fn add_removed_members(&mut self, spec: &Spec, seen: &Observed<'_>) {
        for (address, machines) in &seen.machines {
            if !spec.contains(address) {
                let ids: Vec<&str> = machines.iter().map(|machine| machine.id.as_str()).collect();
                self.add(
                    Some(address),
                    DriftKind::NotReady,
                    format!("machine {} is being removed", ids.join(", ")),
                );
            }
        }
        for address in seen.nodes.keys().filter(|address| !spec.contains(address)) {
            if !seen.machines.contains_key(address) {
                self.add(
                    Some(address),
                    DriftKind::NotReady,
                    "node is being removed from the Swarm",
                );
            }
        }
    }
}

/// Describes the problem of a member's host, if it has one.
#[must_use]
pub fn host_problem(inventory: &Inventory, address: &Address) -> Option<String> {
    let problem = inventory.problem_of(address);
    if !matches!(problem, Some(HostProblem::BootFailed(_)))
        && let Some(work) = boot_work(inventory, address)
    {
        return Some(work.to_string());
    }
    Some(match problem? {
        HostProblem::Unreachable { why, .. } => format!("host does not answer ({why})"),
        HostProblem::DockerDown => "Docker does not answer".to_owned(),
        HostProblem::BootFailed(why) => Condition::BootFailed { why: why.clone() }.to_string(),
    })
}

fn boot_work(inventory: &Inventory, address: &Address) -> Option<HostWork> {
    // The check saves a search in clusters with thousands of machines.
    if inventory.busy.is_empty() {
        return None;
    }
    let mut machines = inventory.machines_of(address);
    machines.find_map(|machine| inventory.boot_work(&machine.id))
}

/// Machines, volumes and nodes by address. Terminated machines are left out.
struct Observed<'a> {
    machines: BTreeMap<&'a Address, Vec<&'a Machine>>,
    volumes: BTreeMap<&'a Address, Vec<&'a Volume>>,
    nodes: BTreeMap<&'a Address, Vec<&'a Node>>,
    services: Option<&'a BTreeMap<Address, ServiceReport>>,
    has_no_leader: bool,
    is_complete: bool,
    termination_reasons: BTreeMap<&'a Address, &'a str>,
}

fn not_ready(why: impl Into<String>) -> Option<(DriftKind, String)> {
    Some((DriftKind::NotReady, why.into()))
}

impl<'a> Observed<'a> {
    fn of(inventory: &'a Inventory, swarm: Option<&'a SwarmView>) -> Self {
        let mut seen = Self {
            machines: BTreeMap::new(),
            volumes: BTreeMap::new(),
            nodes: BTreeMap::new(),
            services: swarm.map(|swarm| &swarm.services),
            has_no_leader: swarm.is_none(),
            is_complete: inventory.complete,
            termination_reasons: termination_reasons(inventory),
        };
        for machine in inventory.live_machines() {
            seen.machines
                .entry(&machine.ownership.address)
                .or_default()
                .push(machine);
        }
        for volume in &inventory.volumes {
            seen.volumes
                .entry(&volume.ownership.address)
                .or_default()
                .push(volume);
        }
        for node in swarm.iter().flat_map(|swarm| &swarm.nodes) {
            if let Some(address) = &node.address {
                seen.nodes.entry(address).or_default().push(node);
            }
        }
        seen
    }

    fn drift_of(&self, spec: &Spec, role: Role, address: &Address) -> Option<(DriftKind, String)> {
        let machine = match self.machines.get(address).map(Vec::as_slice) {
            None | Some([]) if !self.is_complete => {
                return Some((DriftKind::Unknown, Condition::PartialListing.to_string()));
            }
            None | Some([]) => {
                return not_ready(match self.termination_reasons.get(address) {
                    Some(reason) => {
                        format!("no machine; the provider terminated the last one: {reason}")
                    }
                    None => "no machine".to_owned(),
                });
            }
            Some([machine]) => *machine,
            Some(machines)
                if address.slot().is_some()
                    && machines.iter().any(|it| self.serves(address, it)) =>
            {
                return Some((
                    DriftKind::Outdated,
                    format!("one of its {} machines will be removed", machines.len()),
                ));
            }
            Some(machines) => return not_ready(format!("{} machines are running", machines.len())),
        };
        if machine.state != MachineState::Running {
            return not_ready(format!(
                "machine {} {}",
                machine.id,
                machine_state(machine.state)
            ));
        }
        if let Some((actual, wanted)) = machine.ip.zip(spec.ip_of(address))
            && actual != wanted
        {
            return not_ready(Condition::WrongIp { actual, wanted }.to_string());
        }
        if spec.has_volume(address) {
            let volumes = self.volumes.get(address).into_iter().flatten();
            let mut holders = volumes.filter_map(|volume| volume.holder());
            if !holders.any(|holder| holder.attached && holder.machine == machine.id) {
                return not_ready("volume is not attached");
            }
        }
        let found = match role {
            Role::Plain => None,
            Role::Stateful => self.service_drift(address, machine),
            Role::Manager | Role::Worker => self.node_drift(role, address, machine),
        };
        if found.is_some() {
            return found;
        }
        let is_current = spec.content_of(address) == Some(&machine.ownership.content);
        (!is_current).then(|| {
            (
                DriftKind::Outdated,
                format!("machine {} is outdated", machine.id),
            )
        })
    }

    /// True if a machine runs with a ready node.
    fn serves(&self, address: &Address, machine: &Machine) -> bool {
        let is_ready = |node: &&Node| {
            node.state == NodeState::Ready && node.generation == Some(machine.ownership.generation)
        };
        machine.state == MachineState::Running
            && self.nodes.get(address).into_iter().flatten().any(is_ready)
    }

    fn service_drift(&self, address: &Address, machine: &Machine) -> Option<(DriftKind, String)> {
        let report = self.services.and_then(|services| services.get(address));
        match report.filter(|report| report.generation == machine.ownership.generation) {
            Some(report) => report
                .failure
                .as_ref()
                .map(|why| (DriftKind::NotReady, format!("service: {why}"))),
            None => Some((
                DriftKind::Unknown,
                "its machine has not reported the state of its service yet".to_owned(),
            )),
        }
    }

    fn node_drift(
        &self,
        role: Role,
        address: &Address,
        machine: &Machine,
    ) -> Option<(DriftKind, String)> {
        if self.has_no_leader {
            return Some((
                DriftKind::Unknown,
                "the Swarm has no leader that reports its nodes".to_owned(),
            ));
        }
        let node = match self.nodes.get(address).map(Vec::as_slice) {
            None | Some([]) => return not_ready("node has not joined the Swarm yet"),
            Some([node]) => *node,
            Some(_) if address.slot().is_some() && self.serves(address, machine) => {
                return Some((
                    DriftKind::Outdated,
                    "the node of its former machine is being removed".to_owned(),
                ));
            }
            Some(nodes) => return not_ready(format!("{} nodes in the Swarm", nodes.len())),
        };
        // The Swarm reports the node of the former machine as ready until it misses its heartbeats.
        if node
            .generation
            .is_some_and(|generation| generation != machine.ownership.generation)
        {
            return not_ready("node has not joined the Swarm yet");
        }
        let is_unreachable = node
            .manager
            .is_some_and(|status| status.reachability == Reachability::Unreachable);
        if node.is_unknown() && !is_unreachable {
            return Some((
                DriftKind::Unknown,
                "the new Swarm leader has not heard from its node yet".to_owned(),
            ));
        }
        match role {
            Role::Manager if node.manager.is_none() => not_ready("node is not a manager"),
            Role::Manager if !node.is_healthy_voter() => {
                not_ready("node is not a reachable manager")
            }
            Role::Worker if node.state != NodeState::Ready => not_ready("node is down"),
            Role::Manager | Role::Worker | Role::Plain | Role::Stateful => None,
        }
    }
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

/// Returns the addresses whose newest machine the provider terminated by itself, with the reason.
fn termination_reasons(inventory: &Inventory) -> BTreeMap<&Address, &str> {
    let is_newest = |machine: &&Machine| {
        let own = &machine.ownership;
        inventory
            .machines_of(&own.address)
            .all(|other| other.ownership.generation <= own.generation)
    };
    let terminated = inventory
        .machines
        .iter()
        .filter(|machine| machine.state.is_terminal());
    let with_reason =
        terminated.filter_map(|machine| Some((machine, inventory.termination_reason(machine)?)));
    with_reason
        .filter(|(machine, _)| is_newest(machine))
        .map(|(it, reason)| (&it.ownership.address, reason))
        .collect()
}
