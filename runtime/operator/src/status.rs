//! State of a cluster, collected for `kitc status`, the web page and the metrics.

pub(crate) mod autoscale;
pub(crate) mod backups;
pub(crate) mod conditions;
pub(crate) mod controllers;
pub(crate) mod engines;
pub(crate) mod facts;
pub(crate) mod floating_ip;
pub(crate) mod health;
pub(crate) mod members;
pub(crate) mod mesh;
pub(crate) mod mtu;
pub(crate) mod network;
mod outputs;
pub(crate) mod probes;
pub(crate) mod quorum;
pub(crate) mod table;
pub(crate) mod view;
mod warnings;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use itertools::chain;
use kit_graph::Moves;
use kit_model::{Address, Difference, Inventory, Kitc, LoadBalancer, RevisionId, Spec, Timestamp};
use kit_planner::{Next, drift};
use kit_system::codes;
use serde::{Serialize, Serializer};

use crate::connection::reach::connection_errors;
use crate::lifecycle::kept_volumes::kept_volumes;
use crate::preview::NOT_COMPARED;
use crate::recovery::managers::Managers;
use crate::{
    AutoscaleReport, ClusterView, ConditionReport, ControllerReport, DataRisk, Health,
    MemberReport, NodeReport, Operator, Quorum, Result, Route, ServicesReport,
};

/// State of a cluster.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Report {
    /// The cluster's name.
    pub cluster: String,
    /// True if it has no real machines.
    pub simulated: bool,
    /// True if its machines are hosts, whose IDs only Kit uses.
    #[serde(skip)]
    pub has_hosts: bool,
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
    /// The same without the answers that the Swarm has no leader: the headline says that.
    #[serde(skip)]
    pub connection_errors: Vec<String>,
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
    /// True if Docker has failed to list them. A warning has its error.
    #[serde(skip)]
    pub are_tasks_unreadable: bool,
    /// Data that the failure of a machine would delete or leave behind.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub data_at_risk: Vec<DataRisk>,
    /// The data of services and the Swarm, each with its last good backup.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<backups::BackupReport>,
    /// Declared resources.
    pub resources: Vec<ResourceReport>,
    /// Groups with a range as their count.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub autoscaling: Vec<AutoscaleReport>,
    /// Floating IPs with their nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub floating_ips: Vec<floating_ip::FloatingIpReport>,
    /// Load balancers with their targets.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub load_balancers: BTreeMap<Address, LoadBalancer>,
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
        skip_serializing_if = "Moves::is_empty"
    )]
    pub moves: Arc<Moves>,
    /// The committed revision, if a manager has sent it.
    #[serde(skip)]
    pub spec: Option<Arc<Spec>>,
    /// When the state was collected.
    #[serde(rename = "observed_wall_ms")]
    pub observed_at: Timestamp,
}

fn moves_by_first_address<S: Serializer>(moves: &Moves, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(moves.iter())
}

impl Report {
    /// Returns the report for people, with the addresses of the file. Other operations need the
    /// first addresses.
    #[must_use]
    pub fn at_current_addresses(mut self) -> Self {
        let moves = &*Arc::clone(&self.moves);
        let move_address = |address: &mut Address| *address = address.current(moves);
        let move_in_text = |text: &mut String| *text = moves.in_text(text);
        chain!(
            &mut self.leader,
            &mut self.via,
            &mut self.conditions_on,
            &mut self.holder
        )
        .for_each(move_address);
        for resource in &mut self.resources {
            move_address(&mut resource.address);
        }
        for backup in &mut self.backups {
            move_address(&mut backup.member);
        }
        for controller in &mut self.controllers {
            move_address(&mut controller.member);
        }
        chain!(
            &mut self.warnings,
            &mut self.unreachable_causes,
            &mut self.connection_errors,
            &mut self.unreachable,
            &mut self.controller_down,
            &mut self.notify_failure
        )
        .for_each(move_in_text);
        if let Next::Acts { promises } = &mut self.next {
            promises
                .iter_mut()
                .flat_map(|promise| &mut promise.address)
                .for_each(move_address);
        }
        let floating_ips = self.floating_ips.iter_mut();
        floating_ips
            .flat_map(|floating| chain!(&mut floating.holder, &mut floating.holders))
            .for_each(move_address);
        for scaling in &mut self.autoscaling {
            scaling.group = moves.current(&scaling.group);
        }
        conditions::use_current_addresses(&mut self.conditions, moves);
        for member in &mut self.members {
            move_address(&mut member.address);
            member.group = moves.current(&member.group);
            conditions::use_current_addresses(&mut member.conditions, moves);
            member.drift.iter_mut().for_each(move_in_text);
        }
        let balancers = std::mem::take(&mut self.load_balancers).into_iter();
        self.load_balancers = balancers
            .map(|(address, balancer)| (address.current(moves), balancer))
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
        let last_spec = view.last_spec().cloned();
        let spec = last_spec.as_deref().or(spec);
        let mut report = self.report_of(&view, spec);
        if let Some(leader) = &report.leader
            && view
                .committed()
                .is_some_and(|spec| spec.backup.iter().any(|it| it.upload.is_some()))
            && let Some(failure) = self.backup_failure(leader).await
        {
            report
                .conditions
                .push(ConditionReport::urgent(codes::BACKUP_FAILED, failure, None));
        }
        // The controllers cannot see that too few managers have a Swarm state, and wait for an
        // election. A Docker that looks for a leader has its state.
        if let (Some(spec), Ok(inventory), Err(_)) = (spec, &view.inventory, &view.via)
            && report.electing_managers() <= spec.managers().len() / 2
            && let Some(lost) = Managers::new(self, spec, None).lost_states(inventory).await
        {
            report
                .conditions
                .retain(|condition| condition.address.is_some());
            report.conditions.push(lost.condition());
            report.next = Next::NeedsPerson;
            report.needs_recovery = true;
            report.leader_moves = false;
        }
        let monitor = self.read_monitor(&view, &mut report.members).await;
        if let Ok(swarm) = &mut view.swarm {
            swarm.add_contents(monitor.contents());
        }
        report.notify_failure.clone_from(&monitor.notify_failure);
        report.warnings = spec.map(|spec| view.warnings(spec)).unwrap_or_default();
        report
            .warnings
            .extend(view.swarm.iter().flat_map(warnings::container_warnings));
        report
            .warnings
            .extend(spec.and_then(|spec| warnings::key_warning(spec, &report.members)));
        report.data_at_risk = view.data_risks();
        report.conditions.extend(view.lost_disks());
        report.conditions.extend(view.services_without_node());
        report.check_facts();
        report.check_engines(&view);
        if !self.is_simulated() {
            report.check_backups(&view, &monitor);
        }
        // Simulated machines run no keepalived.
        if let Some(spec) = view.committed()
            && self.route() != crate::Route::Simulated
        {
            report.check_floating_ips(spec);
        }
        if let Ok(swarm) = &view.swarm {
            report.check_mesh(swarm.workload.services());
        }
        self.check_network(&view, view.committed(), &mut report)
            .await;
        if let Ok(swarm) = &view.swarm {
            report.check_probes(swarm);
        }
        report.health = report.health_of();
        Ok(report)
    }

    /// Adds the settings at the provider and of the Swarm that differ from the committed revision.
    /// That takes more requests and permissions than controllers have, so only commands ask for it.
    pub async fn add_differences(&self, report: &mut Report) {
        let Some(spec) = report
            .spec
            .clone()
            .filter(|_| report.formed && report.listed && !report.destroying && !report.destroyed)
        else {
            return;
        };
        let differences = self.differences(&spec).await.unwrap_or_else(|error| {
            report
                .warnings
                .push(format!("{NOT_COMPARED}: {}", error.message));
            Vec::new()
        });
        // Without a leader, Docker does not answer.
        if report.leader.is_some() {
            let changes = self
                .option_changes(&spec, &spec)
                .await
                .unwrap_or_else(|error| {
                    report.warnings.push(error.message);
                    Vec::new()
                });
            for kit_model::OptionChange {
                field,
                actual,
                wanted,
            } in changes
            {
                let message =
                    format!("the Swarm has {field} {actual}, and the committed file has {wanted}");
                let command = Some(Kitc::Apply);
                report
                    .conditions
                    .push(ConditionReport::urgent(codes::DRIFT, message, command));
                report.converged = false;
            }
        }
        for Difference {
            address,
            setting,
            is_missing,
        } in differences
        {
            let message = match is_missing {
                true => format!("lacks {setting}"),
                false => format!("has {setting}, unlike the committed file"),
            };
            let command = Some(match setting {
                kit_model::Setting::AtCreation(_) => {
                    Kitc::Replace((&address.current(&spec.moves)).into())
                }
                _ => Kitc::Apply,
            });
            report.conditions.push(ConditionReport {
                address: Some(address),
                ..ConditionReport::urgent(codes::DRIFT, message, command)
            });
            report.converged = false;
        }
        report.health = report.health_of();
    }

    /// Returns the part of the report that needs no further request. `spec` is the last known
    /// revision.
    fn report_of(&self, view: &ClusterView, spec: Option<&Spec>) -> Report {
        let state = view.last_state();
        let (inventory, swarm) = (view.inventory.as_ref().ok(), view.swarm.as_ref().ok());
        let no_listing = Inventory::default();
        let listing = inventory.unwrap_or(&no_listing);
        let formed = kit_planner::is_formed(listing);
        // A cluster whose manager answers exists.
        let destroyed = view.via.is_err()
            && inventory.is_some_and(|seen| kept_volumes(seen, spec, state).is_some());
        let outlook = view.outlook(spec.filter(|_| !destroyed));
        let drifts = inventory
            .and(spec)
            .map(|spec| drift(spec, listing, swarm, state));
        let converged =
            view.state().is_some() && swarm.is_some() && drifts.as_ref().is_some_and(Vec::is_empty);
        let mut conditions = view.conditions(spec, listing, &outlook);
        let members = view.members(spec, listing, drifts.as_deref(), &mut conditions);
        let mut groups = spec.iter().flat_map(|spec| spec.groups.values());
        let has_empty_group = groups.any(|group| group.count == 0);
        let are_reasons_hidden =
            view.is_leader_hidden() && !members.iter().all(MemberReport::is_ready);
        let mut report = Report {
            cluster: self.cluster().to_owned(),
            simulated: self.is_simulated(),
            has_hosts: self.has_hosts(),
            converged,
            uid: view
                .cluster_claim
                .as_ref()
                .map(|claim| claim.uid.to_string()),
            formed,
            listed: listing.complete,
            leader: view.leader.clone(),
            quorum: swarm.and_then(|swarm| Quorum::of(swarm, listing)),
            via: view.via.clone().ok(),
            swarm_visible: self.route() != Route::ProviderOnly,
            controller_down: view.controller_down().filter(|_| formed),
            controllers_elsewhere: view.remote_controllers,
            conditions_on: view.leader.clone().filter(|_| are_reasons_hidden),
            needs_recovery: outlook.needs_recovery(),
            next: outlook.next,
            destroyed,
            volumes: listing
                .all_volumes()
                .map(|volume| volume.id.to_string())
                .collect(),
            conditions: conditions
                .into_values()
                .flatten()
                .filter(|condition| !converged || condition.outlasts_convergence())
                .collect(),
            members,
            unmanaged_nodes: view.unmanaged_nodes().map(NodeReport::new).collect(),
            services: swarm.and_then(|swarm| ServicesReport::from_swarm(swarm, has_empty_group)),
            are_tasks_unreadable: swarm
                .is_some_and(|it| matches!(it.workload, kit_model::Workload::Unreadable(_))),
            autoscaling: view.autoscaling(),
            load_balancers: listing.load_balancers.clone(),
            controllers: view.controllers.values().cloned().collect(),
            observed_at: view.at.wall,
            spec: view.committed().cloned(),
            ..Report::default()
        };
        if let Err(error) = &view.via {
            report.unreachable = Some(error.message.clone());
            report.unreachable_causes = error.causes.clone();
            report.connection_errors = connection_errors(error);
            report.leader_moves = self.state_changed_within(LEADER_MOVES_WITHIN)
                && spec.is_some_and(|spec| is_rolling(spec, listing));
        }
        if let Some(state) = state {
            report.revision = Some(state.revision.clone());
            report.commit = state.commits.get(&state.revision).cloned();
            report.epoch = Some(state.epoch.0);
            report.holder = state.holder.as_ref().map(|holder| holder.member.clone());
            report.paused = state.paused.clone();
            report.destroying = state.destroying;
        }
        if let Some(spec) = spec {
            report.moves = Arc::clone(&spec.moves);
            // A person may delete one that the file no longer has.
            report.load_balancers.retain(|address, balancer| {
                balancer.error.is_none() || spec.resource(address).is_some()
            });
            for resource in &spec.resources {
                let found = listing.resource(&resource.address);
                report.resources.push(ResourceReport {
                    address: resource.address.clone(),
                    id: found.map(|found| found.id.to_string()),
                    ready: found.is_some_and(|found| found.ready),
                });
            }
        }
        report
    }
}

/// Time in which another manager becomes the Swarm leader, with some reserve. The controller writes
/// the cluster state right before.
const LEADER_MOVES_WITHIN: Duration = Duration::from_secs(60);

/// True if an update replaces managers, and the machines of all of them run. After a failure, one
/// does not.
fn is_rolling(spec: &Spec, inventory: &Inventory) -> bool {
    let mut has_outdated = false;
    for address in spec.managers() {
        let Some(machine) = inventory.running_machine_of(address) else {
            return false;
        };
        has_outdated |= spec.content_of(address) != Some(&machine.ownership.content);
    }
    has_outdated
}
