//! The hold of a new member that takes the place of a dead one (I32). Another host
//! is another member, and Docker would start the waiting database there, on an empty volume.

use std::collections::BTreeMap;

use kit_model::{Address, DataOwners, DiskRecord, NodeState, ServiceMode, SwarmService};

use crate::builder::PlanBuilder;
use crate::facts::Facts;
use crate::scheduling::placement::{lacks_placed_tasks, unmet_on_new_node};
use crate::scheduling::volumes::data_written_on;

/// Returns the record of a `member` that has never run, if it would get tasks of a dead one.
pub(super) fn record_of_successor(plan: &PlanBuilder<'_>, member: &Address) -> Option<DiskRecord> {
    let facts = plan.facts;
    let mut predecessors = BTreeMap::new();
    for service in facts
        .swarm
        .workload
        .services()
        .iter()
        .filter(|service| is_bound_to_members(service))
    {
        // Of several new members, each takes another dead one.
        let is_taken = |home: &Address| {
            let mut records = plan.next_state.disks.values();
            records.any(|record| record.predecessors.get(&service.name) == Some(home))
        };
        let homes =
            homes_of(facts, service).filter(|home| takes_over(facts, service, home, member));
        predecessors.extend(
            homes
                .min_by_key(is_taken)
                .map(|home| (service.name.clone(), home)),
        );
    }
    (!predecessors.is_empty()).then(|| DiskRecord {
        owners: DataOwners::Named(predecessors.keys().cloned().collect()),
        is_lost: true,
        predecessors,
        ..DiskRecord::default()
    })
}

/// Ends the wait for the services that run on their former member again.
pub(super) fn forget_returned(facts: &Facts<'_>, record: &mut DiskRecord) {
    for service in facts.swarm.workload.services() {
        if let Some(home) = record.predecessors.get(&service.name)
            && facts.spec.contains(home)
            && facts
                .swarm
                .nodes_of(home)
                .any(|node| node.is_ready() && service.has_task_on(&node.id))
            && let DataOwners::Named(names) = &mut record.owners
        {
            names.remove(&service.name);
            record.predecessors.remove(&service.name);
        }
    }
}

/// False for a service that asks for a role at most. Docker moves that after each failure.
fn is_bound_to_members(service: &SwarmService) -> bool {
    !service.data.is_empty()
        && service
            .constraints()
            .any(|constraint| constraint.attribute().as_deref() != Some("node.role"))
}

/// Returns the members on which `service` has written data. A record outlasts the node.
fn homes_of<'a>(facts: &'a Facts<'_>, service: &'a SwarmService) -> impl Iterator<Item = Address> {
    let recorded = facts.state.disks.iter().filter_map(|(volume, record)| {
        let owners = record.undecided(&facts.swarm.workload)?;
        let home = record.predecessors.get(&service.name).unwrap_or(volume);
        owners
            .contains(&service.name)
            .then(|| home.owner().unwrap_or_else(|| home.clone()))
    });
    let nodes = facts
        .swarm
        .nodes
        .iter()
        .filter(|node| !data_written_on(service, node, facts.swarm).is_empty());
    nodes
        .filter_map(|node| node.address.clone())
        .filter(|address| address.slot().is_none())
        .chain(recorded)
}

/// True if `home` is dead, and its task of `service` could start on the new `member`.
fn takes_over(facts: &Facts<'_>, service: &SwarmService, home: &Address, member: &Address) -> bool {
    let is_removed = !facts.spec.contains(home);
    // A node that no longer fits has only an earlier copy.
    let is_dead_home = facts.swarm.nodes_of(home).all(|node| {
        node.state == NodeState::Down
            && (service.fits_with(&node.id, &node.labels) || service.is_stopped_on(&node.id))
    });
    let has_spare_task = match service.mode {
        ServiceMode::Replicated(1..) => {
            lacks_placed_tasks(service) && (is_removed || service.pin.is_none())
        }
        _ => is_removed,
    };
    // The removal needs that consent, which gives up the disk, and not its backups.
    let has_backup = facts.spec.repository().is_some() && !service.skips_backup;
    let is_given_up = facts.state.guard.may_leave(&service.name, home) && !has_backup;
    // A host may get the name of the one that it replaces.
    let keeps_host_name = is_removed && facts.inventory.self_reported;
    // Two managers whose removal was taken back each return to their own volume.
    let both_return = !is_removed
        && facts
            .observed
            .member(member)
            .volume()
            .is_some_and(|volume| volume.formed);
    is_dead_home
        && has_spare_task
        && !both_return
        && !is_given_up
        && unmet_on_new_node(service, facts.spec, member, keeps_host_name).is_none()
}
