//! State of a cluster, collected for `kitc status`, the web page and the metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use kit_controller::{PublishedStatus, STATUS_AT_LEAST_EVERY, status_in};
use kit_model::{
    Address, Availability, ClusterState, Condition, HostProblem, Inventory, LeaseState,
    LoadBalancer, MachineState, Node, NodeId, NodeRole, NodeState, OperationKind, Reachability,
    RevisionId, Role, Spec, Timestamp, serde_millis, short_duration,
};
use kit_planner::{ControllerRole, Drift, DriftKind, Next, Outlook, drift, outlook};
use kit_system::OperatorError;
use serde::{Serialize, Serializer};

use crate::autoscale::AutoscaleReport;
use crate::condition::ConditionReport;
use crate::destroyed::kept_volumes;
use crate::expired::Recovery;
use crate::health::{Health, MemberState};
use crate::quorum::Quorum;
use crate::swarm_services::{DataRisk, ServicesReport};
use crate::view::ClusterView;
use crate::{Operator, Route};

/// Code of [`Condition::ServiceHarmed`].
const SERVICE_HARMED: &str = "KIT7092";

/// State of a cluster.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// The cluster's name.
    pub cluster: String,
    /// Its health, from the fields below.
    pub health: Health,
    /// True if everything is ready and up to date, and no operation is open.
    pub converged: bool,
    /// The next step of Kit, from the controller's plan.
    pub next: Next,
    /// Random ID of the cluster. None before its first `apply`.
    pub uid: Option<String>,
    /// True once the Swarm was initialized.
    pub formed: bool,
    /// True if the provider listed all machines and volumes.
    pub listed: bool,
    /// The Swarm leader.
    pub leader: Option<Address>,
    /// Voting managers. None while the Swarm has no leader.
    pub quorum: Option<Quorum>,
    /// The manager that answered.
    pub via: Option<Address>,
    /// False if only the provider is reachable from this machine, not the Swarm.
    pub swarm_visible: bool,
    /// Why no manager answered.
    pub unreachable: Option<String>,
    /// The error of each manager that was asked.
    pub unreachable_causes: Vec<String>,
    /// Why no controller changes and repairs the cluster: `is not running`.
    pub controller_down: Option<String>,
    /// True while an update moves the Swarm's leadership to another manager, so that the former
    /// leader can be replaced.
    #[serde(skip)]
    pub leader_moves: bool,
    /// True if the managers run their controllers themselves, as on EC2 and Docker.
    #[serde(skip)]
    pub controllers_elsewhere: bool,
    /// The manager whose machine alone has the conditions of pending members.
    pub conditions_on: Option<Address>,
    /// True if only `kitc recover` gives the Swarm a leader again.
    pub needs_recovery: bool,
    /// The committed revision.
    pub revision: Option<RevisionId>,
    /// Author and time of the commit. None for the cluster's first revision.
    pub commit: Option<kit_model::Commit>,
    /// The lease holder's fencing token.
    pub epoch: Option<u64>,
    /// The member whose controller had the lease last.
    pub holder: Option<Address>,
    /// State of its lease.
    #[serde(rename = "permit")]
    pub lease: Option<LeaseState>,
    /// Why the cluster is paused.
    pub paused: Option<String>,
    /// True while `kitc destroy` removes the cluster.
    pub destroying: bool,
    /// True if the cluster was destroyed and volumes are kept.
    pub destroyed: bool,
    /// IDs of all volumes, retired ones included.
    pub volumes: Vec<String>,
    /// Conditions of the whole cluster, of groups and of resources.
    pub conditions: Vec<ConditionReport>,
    /// Members and slots, group by group.
    pub members: Vec<MemberReport>,
    /// Nodes of the Swarm that belong to no member or slot.
    pub unmanaged_nodes: Vec<NodeReport>,
    /// Services of the Swarm. None if their tasks are unknown.
    #[serde(skip_serializing_if = "has_no_services")]
    pub services: Option<ServicesReport>,
    /// Data that the failure of a machine would delete or leave behind.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub data_at_risk: Vec<DataRisk>,
    /// Declared resources.
    pub resources: Vec<ResourceReport>,
    /// Groups with a range as their count.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub autoscaling: Vec<AutoscaleReport>,
    /// Load balancers with their targets.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub load_balancers: BTreeMap<Address, LoadBalancer>,
    /// Resources that use a member's IP address and do not belong to the cluster.
    pub unmanaged: Vec<String>,
    /// Warnings that require no action.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Overlay networks, compared with the MTU of the nodes. A problem is also in `warnings`.
    #[serde(skip)]
    pub mtu: crate::MtuCheck,
    /// Ports between the nodes. A closed one is also in `conditions`.
    #[serde(skip)]
    pub ports: crate::PortCheck,
    /// Error of the last run of the script `notify`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notify_failure: Option<String>,
    /// Controllers that reported their state.
    #[serde(rename = "replicas")]
    pub controllers: Vec<ControllerReport>,
    /// Current addresses of what has moved, by first address. Only
    /// [`Self::at_current_addresses`] uses them in the other fields.
    #[serde(
        serialize_with = "moves_by_first_address",
        skip_serializing_if = "kit_graph::Moves::is_empty"
    )]
    pub moves: Arc<kit_graph::Moves>,
    /// When the state was collected.
    #[serde(rename = "observed_wall_ms")]
    pub observed_at: Timestamp,
}

fn moves_by_first_address<S: Serializer>(
    moves: &kit_graph::Moves,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(moves.iter())
}

impl Report {
    /// Returns the report for people, with the addresses of the file. Other operations need the
    /// first addresses.
    #[must_use]
    pub fn at_current_addresses(mut self) -> Self {
        let moves = &*Arc::clone(&self.moves);
        if moves.is_empty() {
            return self;
        }
        let mut addresses = vec![
            &mut self.leader,
            &mut self.via,
            &mut self.conditions_on,
            &mut self.holder,
        ]
        .into_iter()
        .flatten()
        .chain(self.resources.iter_mut().map(|it| &mut it.address))
        .chain(self.controllers.iter_mut().map(|it| &mut it.member))
        .collect_vec();
        if let Next::Acts { promises } = &mut self.next {
            addresses.extend(promises.iter_mut().flat_map(|promise| &mut promise.address));
        }
        let mut groups = self
            .autoscaling
            .iter_mut()
            .map(|it| &mut it.group)
            .collect_vec();
        let mut conditions = self.conditions.iter_mut().collect_vec();
        let mut texts = self
            .warnings
            .iter_mut()
            .chain(&mut self.unreachable_causes)
            .collect_vec();
        texts.extend(
            [
                &mut self.unreachable,
                &mut self.controller_down,
                &mut self.notify_failure,
            ]
            .into_iter()
            .flatten(),
        );
        for member in &mut self.members {
            addresses.push(&mut member.address);
            groups.push(&mut member.group);
            conditions.extend(&mut member.conditions);
            texts.extend(&mut member.drift);
        }
        addresses.into_iter().for_each(|it| *it = it.current(moves));
        groups.into_iter().for_each(|it| *it = moves.current(it));
        conditions
            .into_iter()
            .for_each(|it| it.use_current_addresses(moves));
        texts.into_iter().for_each(|it| *it = moves.in_text(it));
        let balancers = std::mem::take(&mut self.load_balancers).into_iter();
        self.load_balancers = balancers
            .map(|(address, it)| (address.current(moves), it))
            .collect();
        self
    }
}

#[allow(clippy::ref_option, reason = "serde passes a reference")]
fn has_no_services(services: &Option<ServicesReport>) -> bool {
    services.as_ref().is_none_or(|services| services.count == 0)
}

/// One member or slot.
#[derive(Debug, Clone, Serialize)]
pub struct MemberReport {
    pub address: Address,
    pub group: String,
    /// The role of its group.
    #[serde(serialize_with = "role_name")]
    pub role: Role,
    pub state: MemberState,
    /// True if its machine was created from an earlier revision.
    pub outdated: bool,
    /// The IP address of its machine. Without a machine, that of the file.
    pub ip: Option<String>,
    /// Its machines. More than one is an error that Kit resolves.
    pub machines: Vec<MachineReport>,
    pub volume: Option<VolumeReport>,
    /// Its second volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_volume: Option<VolumeReport>,
    /// Its nodes in the Swarm. More than one is an error that Kit resolves.
    pub nodes: Vec<NodeReport>,
    /// Facts that its node has reported recently. None if they are unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub facts: Option<kit_model::MachineFacts>,
    /// The difference to the revision: `machine i-1 is stopped`.
    pub drift: Option<String>,
    /// The open operation.
    pub operation: Option<OperationKind>,
    /// Why it is pending, or what a person has to do.
    pub conditions: Vec<ConditionReport>,
    /// Failed replacements in a row.
    pub failures: u32,
}

fn role_name<S: Serializer>(role: &Role, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(match role {
        Role::Manager => "manager",
        Role::Worker => "worker",
        Role::Plain => "plain",
        Role::Stateful => "stateful",
    })
}

#[derive(Debug, Clone, Serialize)]
pub struct MachineReport {
    /// The provider's ID.
    pub id: String,
    pub state: MachineState,
    /// Its instance type, if the provider has types.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub type_name: Option<String>,
    /// Its public address, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public_ip: Option<IpAddr>,
    /// Its creation time.
    #[serde(rename = "created_wall_ms", skip_serializing_if = "Option::is_none")]
    pub created_at: Option<Timestamp>,
}

#[derive(Debug, Clone, Serialize)]
pub struct VolumeReport {
    /// The provider's ID.
    pub id: String,
    /// Its size: `20GiB`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<String>,
    /// ID of the machine that it is attached to, if any.
    pub held_by: Option<String>,
    /// True if it has the state of an initialized Swarm.
    pub formed: bool,
}

/// A node of the Swarm.
#[derive(Debug, Clone, Serialize)]
pub struct NodeReport {
    /// The Swarm's ID.
    pub id: String,
    /// Its role in the Swarm. It is a manager from its promotion until it has lost its vote.
    pub role: NodeRole,
    /// The address from which it connects to the managers. None for the leader.
    pub ip: Option<IpAddr>,
    /// True if it answers, as the Swarm reports.
    pub state: NodeState,
    /// True if it accepts tasks.
    pub availability: Availability,
    /// Connection to the leader, for managers.
    pub reachability: Option<Reachability>,
    /// True for the leader.
    pub leader: bool,
}

/// A declared resource.
#[derive(Debug, Clone, Serialize)]
pub struct ResourceReport {
    pub address: Address,
    /// The provider's ID, if it exists.
    pub id: Option<String>,
    /// True if it can be used.
    pub ready: bool,
}

#[derive(Debug, Clone, Serialize)]
pub struct ControllerReport {
    pub member: Address,
    /// Its process ID.
    pub process: u32,
    /// True if this process still runs on this machine.
    pub runs: bool,
    pub role: ControllerRole,
    /// Time of its last report.
    #[serde(rename = "wall_ms")]
    pub at: Timestamp,
}

impl Operator {
    /// Returns the state of the cluster. `spec` has the managers if nothing is committed yet.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn report(&self, spec: Option<&Spec>) -> Result<Report, OperatorError> {
        let mut view = self.view(spec).await?;
        let mut report = self.report_of(&view, spec);
        if let Some(leader) = &report.leader
            && view.committed().is_some_and(|spec| spec.backup.is_some())
        {
            let failure = self.backup_failure(leader).await;
            report
                .conditions
                .extend(failure.map(|message| ConditionReport {
                    address: None,
                    code: kit_system::codes::BACKUP_FAILED,
                    message,
                    action_required: true,
                    command: None,
                }));
        }
        self.check_lost_states(&view, spec, &mut report).await;
        let monitor = self.read_monitor(&view, &report.members).await;
        if let Ok(swarm) = &mut view.swarm {
            swarm.add_contents(monitor.contents());
        }
        if let Some(committed) = view.committed() {
            report.warnings = view.warnings(committed);
        }
        report.warnings.extend(view.container_warnings());
        report.data_at_risk = view.data_risks();
        report.conditions.extend(view.services_without_node());
        report.add_facts(&monitor);
        report.add_probes(view.committed().map(AsRef::as_ref));
        self.check_mtu(&mut report).await;
        report.health = report.health_of();
        Ok(report)
    }

    /// Replaces the outlook if too few managers have a Swarm state. Their controllers cannot see
    /// that, and wait for an election.
    async fn check_lost_states(
        &self,
        view: &ClusterView,
        spec: Option<&Spec>,
        report: &mut Report,
    ) {
        let spec = view.cached.as_ref().map(|(_, spec)| &**spec).or(spec);
        let (Some(spec), Ok(inventory), Err(_)) = (spec, &view.inventory, &view.via) else {
            return;
        };
        // A Docker that looks for a leader has its state.
        let electing = report.unreachable_causes.len() - report.connection_errors().count();
        if electing > spec.managers().len() / 2 {
            return;
        }
        let Some(lost) = self
            .lost_states(spec, inventory, &Recovery::default())
            .await
        else {
            return;
        };
        report.conditions.retain(|it| it.address.is_some());
        report.conditions.push(lost.condition());
        report.next = Next::NeedsPerson;
        report.needs_recovery = true;
        report.leader_moves = false;
    }

    pub(crate) fn report_of(&self, view: &ClusterView, spec: Option<&Spec>) -> Report {
        let last_seen = view.cached.as_ref().map(|(state, _)| &state.value);
        let cluster_state = view.state().or(last_seen);
        let cached = view.cached.as_ref().map(|(_, spec)| &**spec);
        let spec = view.committed().map(AsRef::as_ref).or(cached).or(spec);
        let (inventory, swarm) = (view.inventory.as_ref().ok(), view.swarm.as_ref().ok());
        // A cluster whose manager answers exists.
        let destroyed = view.via.is_err()
            && inventory.is_some_and(|seen| kept_volumes(seen, spec, cluster_state).is_some());
        let outlook = outlook_of(view, spec.filter(|_| !destroyed));
        let conditions = collect_conditions(view, spec, cluster_state, &outlook);
        let drifts = spec
            .zip(inventory)
            .map(|(spec, inventory)| drift(spec, inventory, swarm, cluster_state));
        let is_known = view.cluster_state.is_some() && view.swarm.is_ok();
        let converged = is_known && drifts.as_ref().is_some_and(Vec::is_empty);
        let differences = drifts.map(drift_by_address);
        let input = ReportInput::of(view, cluster_state, &conditions, differences.as_ref());
        let members = input.members(spec);
        let unreachable = view.via.as_ref().err();
        let mut report = Report {
            cluster: self.cluster().to_owned(),
            health: Health::Unknown,
            converged,
            uid: view
                .cluster_claim
                .as_ref()
                .map(|cluster_claim| cluster_claim.uid.to_string()),
            formed: inventory.is_some_and(kit_planner::is_formed),
            listed: inventory.is_some_and(|inventory| inventory.complete),
            leader: view.leader.clone(),
            quorum: swarm.and_then(|swarm| Quorum::of(swarm, inventory)),
            via: view.via.clone().ok(),
            swarm_visible: self.route() != Route::ProviderOnly,
            unreachable: unreachable.map(|error| error.message.clone()),
            unreachable_causes: unreachable
                .map(|error| error.causes.clone())
                .unwrap_or_default(),
            controller_down: controller_down(view),
            controllers_elsewhere: view.remote_controllers,
            leader_moves: self.is_leader_moving(view, spec),
            conditions_on: conditions_on(view, &members),
            needs_recovery: outlook.needs_recovery(),
            next: outlook.next,
            revision: cluster_state.map(|state| state.revision.clone()),
            commit: cluster_state.and_then(|state| state.commits.get(&state.revision).cloned()),
            epoch: cluster_state.map(|state| state.epoch.0),
            holder: cluster_state.and_then(|state| Some(state.holder.as_ref()?.member.clone())),
            lease: cluster_state.map(|state| state.lease),
            paused: cluster_state.and_then(|state| state.paused.clone()),
            destroying: cluster_state.is_some_and(|state| state.destroying),
            destroyed,
            volumes: inventory.map(volume_ids).unwrap_or_default(),
            conditions: conditions_of_no_member(conditions, &members, converged),
            members,
            unmanaged_nodes: unmanaged_nodes(view, cluster_state)
                .map(node_report)
                .collect(),
            services: swarm.and_then(ServicesReport::from_swarm),
            data_at_risk: Vec::new(),
            resources: resources_of(view, spec),
            autoscaling: view.autoscaling(),
            load_balancers: inventory
                .map(|inventory| inventory.load_balancers.clone())
                .unwrap_or_default(),
            unmanaged: inventory.map(unmanaged_resources).unwrap_or_default(),
            warnings: spec.map(|spec| view.warnings(spec)).unwrap_or_default(),
            mtu: crate::MtuCheck::Unknown,
            ports: crate::PortCheck::default(),
            notify_failure: None,
            controllers: controllers_of(view),
            moves: spec.map(|spec| Arc::clone(&spec.moves)).unwrap_or_default(),
            observed_at: view.at.wall,
        };
        self.translate_messages(&mut report);
        report
    }

    /// Returns true if no manager answers, probably because an update replaces the leader.
    fn is_leader_moving(&self, view: &ClusterView, spec: Option<&Spec>) -> bool {
        view.via.is_err()
            && self.state_changed_within(LEADER_MOVES_WITHIN)
            && spec
                .zip(view.inventory.as_ref().ok())
                .is_some_and(|(spec, inventory)| is_rolling(spec, inventory))
    }

    fn translate_messages(&self, report: &mut Report) {
        for member in &mut report.members {
            let messages = member
                .conditions
                .iter_mut()
                .map(|condition| &mut condition.message);
            messages
                .chain(&mut member.drift)
                .for_each(|message| *message = self.translate(message));
        }
        report
            .conditions
            .iter_mut()
            .for_each(|condition| condition.message = self.translate(&condition.message));
    }
}

type Conditions = BTreeMap<Option<Address>, Vec<ConditionReport>>;

/// Returns the conditions of the planner, and those that the operator observes itself.
fn collect_conditions(
    view: &ClusterView,
    spec: Option<&Spec>,
    cluster_state: Option<&ClusterState>,
    outlook: &Outlook,
) -> Conditions {
    let mut conditions = Conditions::new();
    for blocked in &outlook.conditions {
        conditions
            .entry(blocked.address.clone())
            .or_default()
            .push(ConditionReport::from(blocked));
    }
    // The cluster state has a stop, also if the plan of the leader is not known here.
    conditions
        .values_mut()
        .for_each(|all| all.retain(|condition| condition.code != SERVICE_HARMED));
    let harm = cluster_state
        .and_then(|state| state.guard.stopped.clone())
        .map(Condition::ServiceHarmed);
    let unmanaged = unmanaged_nodes(view, cluster_state).map(|node| Condition::UnmanagedNode {
        node: node.id.clone(),
        ip: node.ip,
    });
    for reason in harm.into_iter().chain(unmanaged) {
        conditions
            .entry(None)
            .or_default()
            .push(ConditionReport::new(None, &reason));
    }
    if let Ok(inventory) = &view.inventory {
        if let Some(spec) = spec {
            add_ip_conflicts(&mut conditions, spec, inventory);
        }
        add_host_problems(&mut conditions, inventory, view.leader.is_some());
    }
    conditions
}

fn unmanaged_nodes<'a>(
    view: &'a ClusterView,
    cluster_state: Option<&'a ClusterState>,
) -> impl Iterator<Item = &'a Node> {
    // The node of a terminated machine has no proven slot while the Swarm still reports it as
    // ready.
    let is_former = move |node: &Node| {
        let claimed = node
            .claim
            .as_ref()
            .map(|claim| &claim.address)
            .filter(|address| address.slot().is_some());
        claimed
            .zip(cluster_state)
            .is_some_and(|(address, state)| state.intent(address).is_some())
    };
    let nodes = view.swarm.iter().flat_map(|swarm| &swarm.nodes);
    nodes.filter(move |node| node.address.is_none() && !is_former(node))
}

fn drift_by_address(drifts: Vec<Drift>) -> BTreeMap<Address, Drift> {
    drifts
        .into_iter()
        .filter_map(|drift| Some((drift.address.clone()?, drift)))
        .collect()
}

fn volume_ids(inventory: &Inventory) -> Vec<String> {
    inventory
        .all_volumes()
        .map(|volume| volume.id.to_string())
        .collect()
}

fn unmanaged_resources(inventory: &Inventory) -> Vec<String> {
    inventory
        .unmanaged
        .iter()
        .map(|other| format!("{} uses {}", other.what, other.ip))
        .collect()
}

/// Returns what the planner says about the controllers that run. With a known leader, only its
/// controller counts.
fn outlook_of(view: &ClusterView, spec: Option<&Spec>) -> Outlook {
    let is_asked = |published: &&PublishedStatus| {
        view.leader
            .as_ref()
            .is_none_or(|leader| *leader == published.controller)
    };
    let reports = view
        .controllers
        .values()
        .filter(is_asked)
        .filter(|published| is_up(view, published))
        .map(|published| {
            // Earlier versions do not report the time of their plan.
            let planned_at = published.status.planned_at.unwrap_or(published.at);
            (&published.status, view.at.wall - planned_at)
        });
    outlook(
        view.via.is_ok(),
        &Vec::from_iter(reports),
        spec.zip(view.inventory.as_ref().ok()),
    )
}

/// Adds a condition for each member whose IP address is in use by something else. The provider's
/// list shows that without a controller.
fn add_ip_conflicts(conditions: &mut Conditions, spec: &Spec, inventory: &Inventory) {
    for other in &inventory.unmanaged {
        let members = spec
            .members
            .iter()
            .filter(|(_, member)| member.ip == Some(other.ip));
        for (address, _) in members {
            let reason = Condition::IpHeldByUnmanaged {
                what: other.what.clone(),
            };
            conditions
                .entry(Some(address.clone()))
                .or_insert_with(|| vec![ConditionReport::new(Some(address), &reason)]);
        }
    }
}

/// Adds failed boots of hosts, and hosts that do not answer this machine, unless a controller
/// reports them.
fn add_host_problems(conditions: &mut Conditions, inventory: &Inventory, has_leader: bool) {
    for machine in &inventory.machines {
        let address = Some(machine.ownership.address.clone());
        let reason = match inventory.problems.get(&machine.id) {
            Some(HostProblem::BootFailed(why)) => Condition::BootFailed { why: why.clone() },
            Some(HostProblem::Unreachable { why, .. }) => {
                let because = if has_leader {
                    "the Swarm leader reports no restart"
                } else {
                    "Kit restarts no host without a Swarm leader"
                };
                Condition::HostUnreachable {
                    why: why.clone(),
                    because: because.to_owned(),
                }
            }
            None if let Some(work) = inventory.boot_work(&machine.id) => {
                Condition::HostBusy { work }
            }
            _ => continue,
        };
        // The controller decides if a person is needed.
        let report = ConditionReport::new(address.as_ref(), &reason);
        let reported = conditions.entry(address).or_default();
        let is_about_host = |condition: &ConditionReport| {
            HOST_DOES_NOT_ANSWER.contains(&condition.code) || condition.code == report.code
        };
        if !reported.iter().any(is_about_host) {
            reported.insert(
                0,
                ConditionReport {
                    action_required: false,
                    ..report
                },
            );
        }
    }
}

/// Codes of the conditions of a host that does not answer.
const HOST_DOES_NOT_ANSWER: [&str; 4] = ["KIT7063", "KIT7064", "KIT7082", MEMBER_PAUSED];

/// Codes of conditions that last while their member is ready.
const OUTSIDE_WINDOW: &str = "KIT7083";
pub(crate) const MEMBER_PAUSED: &str = "KIT7084";

/// Conditions that belong to no member. In a converged cluster those of groups and resources are
/// outdated, except the error of a hook.
fn conditions_of_no_member(
    conditions: Conditions,
    members: &[MemberReport],
    converged: bool,
) -> Vec<ConditionReport> {
    let of_members: BTreeSet<&Address> = members.iter().map(|member| &member.address).collect();
    let hook_failed = Condition::HookFailed { why: String::new() }.code();
    let is_current = |condition: &ConditionReport| match &condition.address {
        None => true,
        Some(address) => {
            condition.code == hook_failed || (!converged && !of_members.contains(address))
        }
    };
    conditions
        .into_values()
        .flatten()
        .filter(is_current)
        .collect()
}

fn resources_of(view: &ClusterView, spec: Option<&Spec>) -> Vec<ResourceReport> {
    let inventory = view.inventory.as_ref().ok();
    spec.iter()
        .flat_map(|spec| &spec.resources)
        .map(|resource| {
            let found = inventory.and_then(|inventory| inventory.resource(&resource.address));
            ResourceReport {
                address: resource.address.clone(),
                id: found.map(|found| found.id.to_string()),
                ready: found.is_some_and(|found| found.ready),
            }
        })
        .collect()
}

fn controllers_of(view: &ClusterView) -> Vec<ControllerReport> {
    view.controllers
        .values()
        .map(|published| ControllerReport {
            member: published.controller.clone(),
            process: published.process,
            runs: if view.seen_elsewhere.contains(&published.controller) {
                is_up(view, published)
            } else {
                runs(published)
            },
            role: published.status.role,
            at: published.at,
        })
        .collect()
}

/// Time in which another manager becomes the Swarm leader, with some reserve. The controller writes
/// the cluster state right before.
const LEADER_MOVES_WITHIN: Duration = Duration::from_secs(60);

/// True if an update replaces managers, and the machines of all of them run. After a failure, one
/// does not.
fn is_rolling(spec: &Spec, inventory: &Inventory) -> bool {
    let managers = spec.managers();
    let machines: Option<Vec<_>> = managers
        .iter()
        .map(|address| inventory.running_machine_of(address))
        .collect();
    machines.is_some_and(|machines| {
        machines.iter().any(|machine| {
            spec.content_of(&machine.ownership.address) != Some(&machine.ownership.content)
        })
    })
}

/// Age at which a controller's last report counts as stale: several times the interval between
/// reports.
const STALE_AFTER: Duration = STATUS_AT_LEAST_EVERY.saturating_mul(6);

/// Why no controller changes and repairs the cluster, as far as the reports on this machine show.
/// The text follows "Controller".
fn controller_down(view: &ClusterView) -> Option<String> {
    let now = view.at.wall;
    if !view.inventory.as_ref().is_ok_and(kit_planner::is_formed) {
        return None;
    }
    if view.remote_controllers
        && view
            .leader
            .as_ref()
            .is_none_or(|leader| !view.controllers.contains_key(leader))
    {
        return None;
    }
    let controllers = || view.controllers.values();
    let Some(last) = controllers().map(|controller| controller.at).max() else {
        return Some("never started".to_owned());
    };
    if !controllers().any(|controller| is_up(view, controller)) {
        let age = short_duration(now - last);

        return Some(
            match controllers().any(|controller| has_process(view, controller)) {
                true => format!("not responding since {age}"),
                false => format!("not running since {age}"),
            },
        );
    }
    let leader = view.leader.as_ref()?;
    let leads_up = view
        .controllers
        .get(leader)
        .is_some_and(|controller| is_up(view, controller));
    (!leads_up).then(|| format!("not running on {leader}, the Swarm leader"))
}

/// The leader, if only its machine has the conditions of pending members.
fn conditions_on(view: &ClusterView, members: &[MemberReport]) -> Option<Address> {
    let is_hidden =
        |leader: &&Address| view.remote_controllers && !view.controllers.contains_key(*leader);
    let leader = view.leader.as_ref().filter(is_hidden)?;
    members
        .iter()
        .any(|member| member.state != MemberState::Ready)
        .then(|| leader.clone())
}

/// True if a controller reported its state recently. On this machine its process must run, too.
fn is_up(view: &ClusterView, published: &PublishedStatus) -> bool {
    has_process(view, published) && is_recent(published, view.at.wall)
}

/// False if the controller belongs to this machine, and its process has ended.
fn has_process(view: &ClusterView, published: &PublishedStatus) -> bool {
    view.seen_elsewhere.contains(&published.controller) || runs(published)
}

fn is_recent(published: &PublishedStatus, now: Timestamp) -> bool {
    now - published.at < STALE_AFTER
}

/// State of a controller that runs in this process.
#[derive(Debug, Clone, Serialize)]
pub struct ControllerStatus {
    /// The manager that it runs for.
    pub member: Address,
    /// True if it reported its state in time.
    pub running: bool,
    /// Why it counts as not running.
    pub error: Option<String>,
    /// Its role, from its last report.
    pub role: Option<ControllerRole>,
    /// True if its manager is the Swarm leader, from its last report.
    pub leads: bool,
    /// Age of its last report.
    #[serde(default, rename = "age_ms", with = "serde_millis::option")]
    pub age: Option<Duration>,
}

impl Operator {
    /// Returns the state of the controller of `member`, or none if another process runs it.
    #[must_use]
    pub fn controller_status(&self, member: &Address) -> Option<ControllerStatus> {
        let now = self.connection.clock_now().wall;
        let failed = |error: String| ControllerStatus {
            member: member.clone(),
            running: false,
            error: Some(error),
            role: None,
            leads: false,
            age: None,
        };
        let published = match status_in(&self.connection.member_directory(member)) {
            Ok(Some(published)) => published,
            Ok(None) => return Some(failed(format!("the controller of {member} is starting"))),
            Err(error) => {
                return Some(failed(format!(
                    "cannot read the state of the controller of {member}: {error}"
                )));
            }
        };
        if published.process != std::process::id() {
            return (!runs(&published))
                .then(|| failed(format!("the controller of {member} is starting")));
        }
        let age = now - published.at;
        let running = runs(&published) && is_recent(&published, now);
        Some(ControllerStatus {
            member: member.clone(),
            running,
            error: (!running).then(|| {
                format!(
                    "the controller of {member} has not responded since {}",
                    short_duration(age)
                )
            }),
            role: Some(published.status.role),
            leads: running
                && matches!(
                    published.status.role,
                    ControllerRole::LeaseHolder | ControllerRole::Waiting
                ),
            age: Some(age),
        })
    }
}

/// True if the controller's process runs on this machine.
fn runs(published: &PublishedStatus) -> bool {
    std::path::Path::new("/proc")
        .join(published.process.to_string())
        .exists()
}

/// Machines, volumes and nodes by address, and what else a member's report is made from.
struct ReportInput<'a> {
    machines: BTreeMap<&'a Address, Vec<MachineReport>>,
    /// Addresses whose terminated machine is still listed.
    terminated: BTreeSet<&'a Address>,
    ips: BTreeMap<&'a Address, IpAddr>,
    volumes: BTreeMap<&'a Address, VolumeReport>,
    nodes: BTreeMap<&'a Address, Vec<NodeReport>>,
    cluster_state: Option<&'a ClusterState>,
    conditions: &'a Conditions,
    /// None if the machines are unknown.
    differences: Option<&'a BTreeMap<Address, Drift>>,
}

impl<'a> ReportInput<'a> {
    fn of(
        view: &'a ClusterView,
        cluster_state: Option<&'a ClusterState>,
        conditions: &'a Conditions,
        differences: Option<&'a BTreeMap<Address, Drift>>,
    ) -> Self {
        let mut input = Self {
            machines: BTreeMap::new(),
            terminated: BTreeSet::new(),
            ips: BTreeMap::new(),
            volumes: BTreeMap::new(),
            nodes: BTreeMap::new(),
            cluster_state,
            conditions,
            differences,
        };
        if let Ok(inventory) = &view.inventory {
            let details = |id: &str| inventory.details.get(id).cloned().unwrap_or_default();
            // Of two machines of a slot, the row describes the last one.
            let mut machines: Vec<_> = inventory.machines.iter().collect();
            machines.sort_by_key(|machine| machine.ownership.generation);
            for machine in machines {
                let address = &machine.ownership.address;
                if machine.state.is_terminal() {
                    input.terminated.insert(address);
                    continue;
                }
                let details = details(machine.id.as_str());
                let report = MachineReport {
                    id: machine.id.to_string(),
                    state: machine.state,
                    type_name: details.type_name,
                    public_ip: details.public_ip,
                    created_at: details.created_at,
                };
                input.machines.entry(address).or_default().push(report);
                if let Some(ip) = machine.ip {
                    input.ips.insert(address, ip);
                }
            }
            for volume in &inventory.volumes {
                let held_by = volume.holder().map(|hold| hold.machine.to_string());
                let size = details(volume.id.as_str()).size;
                let report = VolumeReport {
                    id: volume.id.to_string(),
                    size,
                    held_by,
                    formed: volume.formed,
                };
                input.volumes.insert(&volume.ownership.address, report);
            }
        }
        for node in view.swarm.iter().flat_map(|swarm| &swarm.nodes) {
            if let Some(address) = &node.address {
                input
                    .nodes
                    .entry(address)
                    .or_default()
                    .push(node_report(node));
            }
        }
        input
    }

    /// Reports the members of `spec`, then those that exist but are not in it.
    fn members(&self, spec: Option<&Spec>) -> Vec<MemberReport> {
        let mut members: Vec<MemberReport> = Vec::new();
        for group in spec.iter().flat_map(|spec| spec.groups.values()) {
            members.extend(group.addresses().map(|address| {
                let ip = spec.and_then(|spec| spec.ip_of(&address));
                self.member(address, ip, Some(group.role))
            }));
        }
        let is_wanted = |address: &Address| spec.is_some_and(|spec| spec.contains(address));
        let existing = self
            .machines
            .keys()
            .merge(self.nodes.keys())
            .dedup()
            .copied();
        let surplus = existing.filter(|address| !is_wanted(address));
        members.extend(surplus.map(|address| self.member(address.clone(), None, None)));
        members
    }

    /// `ip` is the address in the file. `role` is none for a member that the revision no longer
    /// contains.
    fn member(&self, address: Address, ip: Option<IpAddr>, role: Option<Role>) -> MemberReport {
        let operation = self
            .cluster_state
            .and_then(|cluster_state| cluster_state.intent(&address))
            .map(|intent| intent.kind);
        let drift = self
            .differences
            .and_then(|differences| differences.get(&address));
        let state = match drift.map(|drift| drift.kind) {
            // Before the first commit, the members are not known.
            _ if role.is_none() && self.cluster_state.is_none() => MemberState::Pending,
            _ if role.is_none() => MemberState::Removing,
            _ if self.differences.is_none() => MemberState::Unknown,
            None | Some(DriftKind::Outdated | DriftKind::Stabilizing) => MemberState::Ready,
            Some(DriftKind::Unknown) => MemberState::Unknown,
            Some(DriftKind::NotReady) => match operation {
                Some(OperationKind::Update) => MemberState::Replacing,
                Some(OperationKind::Remove) => MemberState::Removing,
                Some(OperationKind::Create) => MemberState::Pending,
                Some(OperationKind::Repair) => MemberState::NotReady,
                None if self.has_existed(&address) => MemberState::NotReady,
                None => MemberState::Pending,
            },
        };
        // A member that is ready without an operation only waits for its turn. Of an unknown one
        // nothing is known now.
        let says_more =
            state != MemberState::Unknown && (state != MemberState::Ready || operation.is_some());
        let waits_for_service = |condition: &ConditionReport| {
            drift.is_some() && condition.code == Condition::TasksUnknown { why: None }.code()
        };
        let is_current = |condition: &&ConditionReport| {
            says_more
                || condition.code == MEMBER_PAUSED
                || (condition.code == OUTSIDE_WINDOW && drift.is_some())
                || waits_for_service(condition)
                || condition.action_required && (state != MemberState::Ready || drift.is_some())
        };
        let conditions = self
            .conditions
            .get(&Some(address.clone()))
            .into_iter()
            .flatten()
            .filter(is_current)
            .cloned();
        let mut conditions: Vec<ConditionReport> = conditions.collect();
        for reason in self.deviations(&address, ip, role) {
            if !conditions
                .iter()
                .any(|condition| condition.code == reason.code())
            {
                conditions.push(ConditionReport::new(Some(&address), &reason));
            }
        }
        MemberReport {
            group: address.group().to_owned(),
            role: role.unwrap_or(Role::Plain),
            state,
            outdated: drift.is_some_and(|drift| drift.kind == DriftKind::Outdated),
            ip: self
                .ips
                .get(&address)
                .copied()
                .or(ip)
                .map(|ip| ip.to_string()),
            machines: self.machines.get(&address).cloned().unwrap_or_default(),
            volume: self.volumes.get(&address).cloned(),
            data_volume: self.volumes.get(&address.data_volume()).cloned(),
            nodes: self.nodes.get(&address).cloned().unwrap_or_default(),
            facts: None,
            drift: drift.map(|drift| drift.why.clone()),
            operation,
            conditions,
            failures: self
                .cluster_state
                .and_then(|cluster_state| cluster_state.failures.get(&address))
                .map_or(0, |failures| failures.count),
            address,
        }
    }

    /// Returns where a member differs from the file in ways that Kit does not correct: a promoted
    /// worker, and a wrong IP address.
    fn deviations(
        &self,
        address: &Address,
        ip: Option<IpAddr>,
        role: Option<Role>,
    ) -> Vec<Condition> {
        let nodes = self.nodes.get(address).into_iter().flatten();
        let promoted =
            nodes.filter(|node| role == Some(Role::Worker) && node.role == NodeRole::Manager);
        let promoted = promoted.map(|node| Condition::PromotedByHand {
            node: NodeId::from(node.id.as_str()),
        });
        let wrong_ip = self
            .ips
            .get(address)
            .copied()
            .zip(ip)
            .filter(|(actual, wanted)| actual != wanted);
        promoted
            .chain(wrong_ip.map(|(actual, wanted)| Condition::WrongIp { actual, wanted }))
            .collect()
    }

    /// True if the member was ready before, as far as its remains show.
    fn has_existed(&self, address: &Address) -> bool {
        let is_down = |machine: &MachineReport| {
            !matches!(machine.state, MachineState::Pending | MachineState::Running)
        };
        self.terminated.contains(address)
            || self.nodes.contains_key(address)
            || self
                .volumes
                .get(address)
                .is_some_and(|volume| volume.formed)
            || self
                .machines
                .get(address)
                .into_iter()
                .flatten()
                .any(is_down)
    }
}

fn node_report(node: &Node) -> NodeReport {
    NodeReport {
        id: node.id.to_string(),
        role: if node.manager.is_some() {
            NodeRole::Manager
        } else {
            node.role
        },
        ip: node.ip,
        state: node.state,
        availability: node.availability,
        reachability: node.manager.map(|status| status.reachability),
        leader: node.manager.is_some_and(|status| status.leader),
    }
}
