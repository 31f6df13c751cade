//! Records of the data on the volumes of members that are down or change, and of its loss.

use kit_model::{
    Action, Address, Availability, Condition, DataOwners, DiskRecord, Node, ServiceMode,
    VolumeSpec, Workload,
};

use crate::builder::PlanBuilder;
use crate::facts::Facts;
use crate::proposals::successors::{forget_returned, record_of_successor};
use crate::scheduling::placement::lacks_placed_tasks;

/// Space for the names in all records, in bytes, including the other fields of those records.
const NAME_BYTES: usize = 2 << 10;

/// Usual size of a record without its names.
const RECORD_BYTES: usize = 64;

/// Holds the members whose new node has joined as a drained one, because its disk was blank. That is
/// a report of the node, so it concerns no other member.
pub(crate) fn hold_blank_nodes(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    for (address, record) in &mut plan.state_mut().disks {
        record.is_lost |= new_nodes(facts, address).any(|node| {
            node.availability == Availability::Drain && !record.new_nodes.contains(&node.id)
        });
    }
}

fn new_nodes<'a>(facts: &'a Facts<'_>, member: &'a Address) -> impl Iterator<Item = &'a Node> {
    let nodes = facts.swarm.nodes_of(member);
    // Once the machine of a worker is gone, only its own claim names its member.
    let is_stranger = |node: &Node| {
        let mut own = facts
            .observed
            .member(member)
            .machines
            .iter()
            .filter_map(|machine| machine.ip)
            .chain(facts.spec.ip_of(member))
            .peekable();
        !node.is_ready()
            && own.peek().is_some()
            && node.ip.is_some_and(|ip| own.all(|own| own != ip))
    };
    // The drained node of a slot that had the member's IP address stays ready for some seconds.
    nodes.filter(move |node| {
        !node.is_recorded_as(member)
            && !is_stranger(node)
            && node.claim.iter().all(|claim| claim.address == *member)
    })
}

/// Updates the records after all steps of the plan, and reports the held members. So a record is
/// committed with the operation whose ticket it changes, and before the request for another volume.
pub(crate) fn record_disks(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    for volume in facts.data().volumes() {
        let Some(record) = next_record(plan, &volume) else {
            plan.state_mut().disks.remove(&volume.address);
            continue;
        };
        if record.is_lost
            && let Some(owners) = record.undecided(&facts.swarm.workload)
            && !owners.is_empty()
        {
            plan.wait(Some(&volume.address), Condition::DataLost { owners });
        }
        plan.state_mut().disks.insert(volume.address, record);
    }
    // The successor of a removed member needs its record, and the tasks.
    let is_removed = |volume: &Address| facts.spec.volume(volume).is_none();
    if facts.state.disks.keys().any(is_removed) && facts.services().is_err() {
        return;
    }
    // The removal of a member can be taken back.
    plan.state_mut().disks.retain(|volume, _| {
        let member = volume.owner().unwrap_or_else(|| volume.clone());
        let observed = facts.observed.member(&member);
        let is_left = observed.has_machine() || !observed.nodes.is_empty();
        facts.spec.volume(volume).is_some() || (is_left && !facts.spec.contains(&member))
    });
}

/// Returns the record of `volume`. `None` if it needs none.
fn next_record(plan: &PlanBuilder<'_>, volume: &VolumeSpec<'_>) -> Option<DiskRecord> {
    let (facts, member) = (plan.facts, &volume.member.address);
    let (data, former) = (facts.data(), plan.next_state.disks.get(&volume.address));
    let nodes = &facts.observed.member(member).nodes;
    let is_new = former.is_none() && !data.has_run(member, facts.state);
    let inherited = (is_new && volume.address == *member)
        .then(|| record_of_successor(plan, member))
        .flatten();
    let former = former.or(inherited.as_ref());
    let is_needed = plan.operation(member).is_some()
        || former.is_some_and(|record| record.is_lost || awaits_first_task(facts, record))
        || data.is_replaced(volume, &plan.next_state);
    // Each election hides the state of all nodes.
    let is_unknown = former.is_none() && nodes.iter().any(|node| node.is_unknown());
    if !is_needed && (facts.observed.is_healthy(member) || is_unknown) {
        return None;
    }
    let has_no_data = matches!(&facts.swarm.workload, Workload::Services(all) if all.iter().all(|service| service.data.is_empty()));
    if former.is_none() && is_new {
        return None;
    }
    let is_read = facts.services().is_ok();
    if former.is_none() && has_no_data {
        return None;
    }
    let mut record = former.cloned().unwrap_or_default();
    forget_returned(facts, &mut record);
    if !record.is_lost {
        record
            .new_nodes
            .retain(|node| facts.swarm.node(node).is_some());
        record
            .new_nodes
            .extend(new_nodes(facts, member).map(|node| node.id.clone()));
    }
    // An incomplete listing may hide whose a node is.
    if is_read && facts.inventory.complete && record.owners != DataOwners::TooMany {
        let mut owners = data.owners(volume, &record, facts.state);
        // No task shows the data that has just arrived.
        let arrived = facts
            .data_moves
            .iter()
            .filter(|it| it.home == member && !record.is_lost)
            .flat_map(|it| &it.services);
        owners.extend(
            arrived
                .filter(|it| it.data.iter().any(|place| data.is_on(volume, place)))
                .map(|it| it.name.clone()),
        );
        record.owners = DataOwners::Named(owners);
        let others = plan
            .next_state
            .disks
            .iter()
            .filter(|(other, _)| **other != volume.address);
        let used: usize = others.map(|(_, other)| name_bytes(other)).sum();
        if name_bytes(&record) > NAME_BYTES.saturating_sub(used) {
            record.owners = DataOwners::TooMany;
            record.predecessors.clear();
        }
    }
    record.is_lost |= record.may_have_data() && gets_other_disk(plan, volume);
    // Thousands of hosts may be down, and their nodes still have what these records lack.
    (is_needed || name_bytes(&record) > 0 || (nodes.is_empty() && former.is_some()))
        .then_some(record)
}

/// True if only `record` knows of restored data on which a task is about to run.
fn awaits_first_task<'s>(facts: &'s Facts<'s>, record: &DiskRecord) -> bool {
    let Some(node) = record
        .restored_on
        .as_ref()
        .and_then(|id| facts.swarm.node(id))
    else {
        return false;
    };
    let Ok(services) = facts.services() else {
        return true;
    };
    let owners = record.undecided(&facts.swarm.workload).unwrap_or_default();
    services.iter().map(|health| health.service).any(|service| {
        let is_coming = service.has_task_on(&node.id)
            || lacks_placed_tasks(service)
            || service.mode == ServiceMode::Global;
        owners.contains(&service.name)
            && is_coming
            && service.fits(node)
            && !service.used_nodes.contains(&node.id)
    })
}

fn name_bytes(record: &DiskRecord) -> usize {
    match &record.owners {
        DataOwners::Named(names) if !names.is_empty() => {
            let predecessors = record
                .predecessors
                .iter()
                .map(|(name, home)| name.len() + home.as_str().len() + 6);
            RECORD_BYTES
                + predecessors.sum::<usize>()
                + names.iter().map(|name| name.len() + 3).sum::<usize>()
        }
        _ => 0,
    }
}

/// True if this plan gives the member another volume in place of `volume`.
fn gets_other_disk(plan: &PlanBuilder<'_>, volume: &VolumeSpec<'_>) -> bool {
    let (facts, member) = (plan.facts, &volume.member.address);
    let is_requested = plan.steps.iter().any(|step| match &step.action {
        Action::CreateVolume { address, .. } => *address == volume.address,
        Action::ReturnVolume { volume: id } => {
            let mut retired = facts.inventory.retired.iter();
            retired.any(|retired| retired.id == *id && retired.ownership.address == volume.address)
        }
        _ => false,
    });
    // The first data volume of a member replaces none.
    is_requested
        && (volume.address == *member || plan.gets_other_volume(&volume.address))
        && !facts.data().keeps_disk(member)
}
