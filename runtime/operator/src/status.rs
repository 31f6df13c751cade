//! State of a cluster, collected for `kitc status`, the web page and the metrics.

pub(crate) mod autoscale;
pub(crate) mod conditions;
pub(crate) mod controllers;
pub(crate) mod facts;
pub(crate) mod health;
pub(crate) mod members;
pub(crate) mod mtu;
pub(crate) mod network;
mod outputs;
pub(crate) mod quorum;
pub(crate) mod table;
pub(crate) mod view;
mod warnings;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{
    Address, Inventory, LeaseState, LoadBalancer, RevisionId, Spec, SwarmView, Timestamp,
};
use kit_planner::{Next, drift, observe_members};
use kit_system::codes;
use serde::{Serialize, Serializer};

use self::autoscale::AutoscaleReport;
use self::conditions::{
    ConditionReport, collect_conditions, conditions_of_no_member, unmanaged_nodes,
};
use self::controllers::{
    ControllerReport, conditions_on, controller_down, controllers_of, outlook_of,
};
use self::health::Health;
use self::members::{MemberReport, MemberReporter, NodeReport, node_report};
use self::quorum::Quorum;
use self::view::ClusterView;
use crate::lifecycle::kept_volumes::kept_volumes;
use crate::{DataRisk, Operator, Recovery, Result, Route, ServicesReport};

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

/// A declared resource.
#[derive(Debug, Clone, Serialize)]
pub struct ResourceReport {
    pub address: Address,
    /// The provider's ID, if it exists.
    pub id: Option<String>,
    /// True if it can be used.
    pub ready: bool,
}

impl Operator {
    /// Returns the state of the cluster. `spec` has the managers if nothing is committed yet.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn report(&self, spec: Option<&Spec>) -> Result<Report> {
        let mut view = self.view(spec).await?;
        let mut report = self.report_of(&view, spec);
        if let Some(leader) = &report.leader
            && view.committed().is_some_and(|spec| spec.backup.is_some())
        {
            let failure = self.backup_failure(leader).await;
            report.conditions.extend(
                failure.map(|message| ConditionReport::urgent(codes::BACKUP_FAILED, message, None)),
            );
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
        self.check_mtu(&view, &mut report).await;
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
        let (no_listing, no_nodes) = (Inventory::default(), SwarmView::default());
        let listing = inventory.unwrap_or(&no_listing);
        let members = MemberReporter {
            inventory: listing,
            observed: observe_members(None, listing, swarm.unwrap_or(&no_nodes)),
            cluster_state,
            conditions: &conditions,
            differences: drifts.map(|drifts| {
                drifts
                    .into_iter()
                    .filter_map(|drift| Some((drift.address.clone()?, drift)))
                    .collect()
            }),
        }
        .members(spec);
        let unreachable = view.via.as_ref().err();
        Report {
            cluster: self.cluster().to_owned(),
            health: Health::Unknown,
            converged,
            uid: view
                .cluster_claim
                .as_ref()
                .map(|cluster_claim| cluster_claim.uid.to_string()),
            formed: kit_planner::is_formed(listing),
            listed: listing.complete,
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
            volumes: listing
                .all_volumes()
                .map(|volume| volume.id.to_string())
                .collect(),
            conditions: conditions_of_no_member(conditions, &members, converged),
            members,
            unmanaged_nodes: unmanaged_nodes(view, cluster_state)
                .map(node_report)
                .collect(),
            services: swarm.and_then(ServicesReport::from_swarm),
            data_at_risk: Vec::new(),
            resources: resources_of(listing, spec),
            autoscaling: view.autoscaling(),
            load_balancers: listing.load_balancers.clone(),
            unmanaged: listing
                .unmanaged
                .iter()
                .map(|other| format!("{} uses {}", other.what, other.ip))
                .collect(),
            warnings: spec.map(|spec| view.warnings(spec)).unwrap_or_default(),
            mtu: crate::MtuCheck::Unknown,
            ports: crate::PortCheck::default(),
            notify_failure: None,
            controllers: controllers_of(view),
            moves: spec.map(|spec| Arc::clone(&spec.moves)).unwrap_or_default(),
            observed_at: view.at.wall,
        }
    }

    /// Returns true if no manager answers, probably because an update replaces the leader.
    fn is_leader_moving(&self, view: &ClusterView, spec: Option<&Spec>) -> bool {
        view.via.is_err()
            && self.state_changed_within(LEADER_MOVES_WITHIN)
            && spec
                .zip(view.inventory.as_ref().ok())
                .is_some_and(|(spec, inventory)| is_rolling(spec, inventory))
    }
}

fn resources_of(inventory: &Inventory, spec: Option<&Spec>) -> Vec<ResourceReport> {
    spec.iter()
        .flat_map(|spec| &spec.resources)
        .map(|resource| {
            let found = inventory.resource(&resource.address);
            ResourceReport {
                address: resource.address.clone(),
                id: found.map(|found| found.id.to_string()),
                ready: found.is_some_and(|found| found.ready),
            }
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
