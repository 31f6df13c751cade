//! The slots of groups with a range and without a hook. They follow the tasks of the Swarm.
//!
//! - A group grows for waiting tasks that fit no node, also none that the facts say is coming.
//! - It shrinks by nodes whose tasks have fitted on the others for the whole cool-down. The gate
//!   must admit their removal.
//! - It takes a node back that is needed again before its machine ends.
//!
//! Only the count and the slots change here. The next plan creates and removes the machines.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{
    Address, Autoscale, Condition, GroupSpec, Kitc, Node, Scaling, SkippedSlots, SwarmService,
    Timestamp, short_duration,
};

use crate::builder::{MAX_REPORTED_SLOTS, PlanBuilder};
use crate::facts::capacity::{Capacity, Prospect, accepts_tasks};
use crate::gate::{Cause, Disruption, Harm};
use crate::observation::saturating_count;
use crate::reconcile_state::timers::Timer;
use crate::scheduling::data::{gaps_fit, slots_without};
use crate::scheduling::packing::{Demand, FirstFit, Room};
use crate::step::Refusal;

/// Time for which a task waits before a group grows for it. `docker stack deploy` creates its
/// services one after another, and all of them should get their machines in one step.
const GROW_AFTER: Duration = Duration::from_secs(10);

/// Number of nodes of a group whose removal one plan tries. Each try reads all nodes.
const MAX_CANDIDATES: usize = 32;

/// Returns true if a group has got other slots.
pub(crate) fn scale_for_tasks(plan: &mut PlanBuilder<'_>) -> bool {
    let facts = plan.facts;
    if facts
        .spec
        .groups
        .values()
        .any(|group| confirm_removals(plan, group))
    {
        return true;
    }
    let groups = facts.spec.groups.values();
    let groups = Vec::from_iter(groups.filter_map(|group| Some((group, group.task_range()?))));
    if groups.is_empty() || !facts.inventory.complete {
        return false;
    }
    let capacity = match facts.capacity() {
        Ok(capacity) => capacity,
        Err(Refusal {
            condition: Condition::TasksUnknown { why: None },
            ..
        }) => return false,
        Err(unknown) => {
            hold(plan, groups[0].0, &Hold::Waits(unknown.condition));
            return false;
        }
    };
    for (group, _) in &groups {
        let (template, mut scaling) = (&capacity.templates[&*group.name], scaling_of(plan, group));
        if template.is_current {
            scaling.size = template.size;
        }
        plan.state_mut().set_scaling(&group.name, scaling);
    }
    // One change at a time, so that no two groups count on each other's nodes.
    grow(plan, capacity, &groups)
        || groups
            .iter()
            .any(|(group, range)| shrink(plan, capacity, group, range))
}

fn scaling_of(plan: &PlanBuilder<'_>, group: &GroupSpec) -> Scaling {
    let recorded = plan.next_state.scaling.get(&group.name);
    Scaling {
        count: group.count,
        ..recorded.copied().unwrap_or_default()
    }
}

/// Reason why a group keeps its count.
#[derive(derive_more::Display)]
pub(super) enum Hold<'a> {
    Waits(Condition),
    HookFailed(&'a dyn std::fmt::Display),
    #[display("{_0} is not needed, but stays: {_1}")]
    NodeStays(Address, Condition),
    #[display(
        "the group grew again soon after its last removal, so the next one waits {} instead of {} (`autoscale.cooldown`)",
        short_duration(*longer),
        short_duration(*usual)
    )]
    RemovalUndone {
        longer: Duration,
        usual: Duration,
    },
}

/// Returns the reason for a cool-down that has exceeded the one of the file, and still lasts.
pub(super) fn longer_cooldown(
    range: &Autoscale,
    scaling: &Scaling,
    now: Timestamp,
) -> Option<Hold<'static>> {
    let (usual, longer) = (range.cooldown, range.removal_cooldown(scaling, now));
    let elapsed = now - scaling.cooldown_from?;
    (usual..longer)
        .contains(&elapsed)
        .then_some(Hold::RemovalUndone { longer, usual })
}

pub(super) fn hold(plan: &mut PlanBuilder<'_>, group: &GroupSpec, why: &Hold<'_>) {
    let why = why.to_string();
    let address = Address::from(group.name.as_str());
    plan.wait(Some(&address), Condition::AutoscalingOnHold { why });
}

/// Adds slots to a group, and ends its cool-down.
fn add_slots(plan: &mut PlanBuilder<'_>, group: &GroupSpec, range: &Autoscale, added: &[u32]) {
    let slots = group.skipped.slots(group.count);
    let skipped = SkippedSlots::between(slots.chain(added.iter().copied()).sorted());
    if gaps_fit(&plan.next_state, &group.name, &skipped) {
        plan.state_mut().set_slots(&group.name, skipped);
    }
    let count = group.count + saturating_count(added.len());
    let scaling = Scaling {
        cooldown_from: None,
        ..range.resized(scaling_of(plan, group), count, plan.facts.now.wall)
    };
    plan.state_mut().set_scaling(&group.name, scaling);
}

/// Asks the gate again for each removed slot that can still return, and gives those back that it
/// refuses. Returns true if there are any.
fn confirm_removals(plan: &mut PlanBuilder<'_>, group: &GroupSpec) -> bool {
    let facts = plan.facts;
    let Some(range) = group
        .autoscale
        .as_ref()
        .filter(|_| facts.inventory.complete)
    else {
        return false;
    };
    let can_return = |node: &&Node| {
        node.is_ready()
            && facts.data().machine_of(node).is_some_and(|machine| {
                !facts.is_given_up(machine) && !facts.state.guard.kept.contains_key(&machine.id)
            })
    };
    let is_refused = |address: &&Address| {
        let slot = facts.member(address);
        let removal = Disruption::new(Harm::ScaleDown, Cause::Decided, &slot);
        address.group() == group.name
            && slot.observed.nodes.iter().any(can_return)
            && plan
                .gate()
                .admit(removal)
                .is_err_and(|refusal| refusal.gives_way())
    };
    let refused = facts.observed.removed.iter().copied().filter(is_refused);
    let slots = Vec::from_iter(
        refused
            .filter_map(Address::slot)
            .take((range.max - group.count) as usize),
    );
    if !slots.is_empty() {
        add_slots(plan, group, range, &slots);
    }
    !slots.is_empty()
}

/// Gives each waiting task the first room that takes it, the largest task first. A task without
/// one adds a node to the first group that fits.
fn grow<'s>(
    plan: &mut PlanBuilder<'s>,
    capacity: &'s Capacity<'s>,
    groups: &[(&GroupSpec, &Autoscale)],
) -> bool {
    let (facts, load) = (plan.facts, &capacity.load);
    let has_waited =
        |service: &SwarmService, time| facts.left(Timer::Unplaced, &service.name, time).is_zero();
    let mut tasks = Vec::from_iter(load.waiting.iter().map(|task| (*task, true)));
    // A group with a range takes its own nodes back instead.
    for (address, node) in capacity.removed_nodes() {
        if facts
            .spec
            .group_of(address)
            .and_then(GroupSpec::task_range)
            .is_none()
        {
            tasks.extend(load.moving_from(node).map(|task| (task, false)));
        }
    }
    if !capacity.stranded().is_empty() {
        tasks.extend(capacity.replaced_tasks().map(|task| (task, false)));
    }
    if tasks.is_empty() {
        return false;
    }
    tasks.sort_by_key(|(task, _)| Reverse(task.reserved));
    let mut rooms = capacity.present_and_coming_rooms();
    let (known, mut is_due) = (rooms.len(), false);
    let mut added: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
    let mut refused: BTreeMap<&str, (u32, String)> = BTreeMap::new();
    let mut search = FirstFit::default();
    for (task, waits) in tasks {
        let service = task.service;
        let found = match search.position(&rooms, task) {
            Some(index) => Ok(index),
            None => add_node(capacity, task, groups, &mut added).map(|room| {
                rooms.push(room);
                rooms.len() - 1
            }),
        };
        let why = match found {
            Ok(index) => {
                rooms[index].add(task);
                is_due |= index >= known && (!waits || has_waited(service, GROW_AFTER));
                match rooms[index]
                    .node()
                    .filter(|node| node.is_ready() && accepts_tasks(node))
                {
                    Some(node) => why_ignored(service, node),
                    None => continue,
                }
            }
            Err(reasons) => reasons.iter().join("; "),
        };
        if waits && has_waited(service, facts.policy.stable_for) {
            refused.entry(&service.name).or_insert((0, why)).0 += 1;
        }
    }
    if is_due {
        for (group, range) in groups {
            if let Some(slots) = added.get(group.name.as_str()) {
                add_slots(plan, group, range, slots);
            }
        }
        return true;
    }
    for (service, (tasks, why)) in refused.into_iter().take(MAX_REPORTED_SLOTS) {
        let address = SwarmService::address_of(service);
        plan.wait(Some(&address), Condition::NoRoom { tasks, why });
    }
    false
}

/// Starts or ends the cool-down of a group. After it, removes the nodes that the group can spare.
fn shrink<'s>(
    plan: &mut PlanBuilder<'s>,
    capacity: &'s Capacity<'s>,
    group: &'s GroupSpec,
    range: &Autoscale,
) -> bool {
    let (facts, mut scaling) = (plan.facts, scaling_of(plan, group));
    // A new leader knows neither the states nor the containers of the nodes yet.
    if !facts.election_left().is_zero() {
        return false;
    }
    // The clock of an earlier leader may have been ahead.
    let now = facts.now.wall;
    scaling.cooldown_from = Some(scaling.cooldown_from.map_or(now, |from| from.min(now)));
    let is_due = range.cooldown_left(&scaling, now).is_zero();
    let candidates = candidates(plan, capacity, group, range);
    // Nodes that take no tasks do not count for the minimum.
    let surplus = candidates.len().saturating_sub(range.min as usize);
    let (mut is_any_spare, mut obstacle) = (false, None);
    for address in candidates.into_iter().take(MAX_CANDIDATES) {
        if plan.scaled_down.len() == surplus {
            break;
        }
        let slot = facts.member(address);
        let admit = |harm| {
            plan.gate()
                .admit(Disruption::new(harm, Cause::Removal, &slot))
        };
        let result = match admit(Harm::ScaleDown) {
            Err(refusal) if refusal.gives_way() => Err(refusal),
            Ok(permit) if is_due => {
                is_any_spare = true;
                admit(Harm::Begin).map(|_| permit)
            }
            Ok(_) | Err(_) => {
                (is_any_spare, obstacle) = (true, longer_cooldown(range, &scaling, now));
                break;
            }
        };
        if result.is_ok()
            && slots_without(facts.state, group, std::slice::from_ref(address)).is_none()
        {
            continue;
        }
        if let Err(refusal) = result.and_then(|permit| plan.scale_down(permit))
            && refusal.condition != Condition::NodeNeeded
        {
            obstacle.get_or_insert(Hold::NodeStays(address.clone(), refusal.condition));
        }
    }
    if is_any_spare {
        facts.watch_wall_clock();
    } else {
        scaling.cooldown_from = None;
    }
    scaling = range.resized(scaling, plan.remove_slots(group), now);
    let has_shrunk = scaling.count < group.count;
    if !has_shrunk && let Some(why) = obstacle {
        hold(plan, group, &why);
    }
    plan.state_mut().set_scaling(&group.name, scaling);
    has_shrunk
}

/// Returns the slots that a group could remove. Those with the fewest tasks come first, and of those
/// the last ones. Slots that must stay come last, so that they use none of the tries.
fn candidates<'s>(
    plan: &PlanBuilder<'s>,
    capacity: &Capacity<'s>,
    group: &GroupSpec,
    range: &Autoscale,
) -> Vec<&'s Address> {
    let nodes = capacity
        .sole_nodes()
        .take_while(|_| group.count > range.min);
    nodes
        .filter_map(|node| Some((node.address.as_ref()?, node)))
        .filter(|(address, _)| address.group() == group.name)
        .sorted_by_cached_key(|(address, node)| {
            let must_stay = plan.gate().check_disposable(address).is_err();
            (
                must_stay,
                capacity.load.moving_from(node).count(),
                Reverse(address.slot()),
            )
        })
        .map(|(address, _)| address)
        .collect()
}

/// Reason why a group adds no node for a task.
#[derive(Debug, thiserror::Error)]
enum CannotGrow<'a> {
    #[error("a new node of {group} {why}")]
    Unsuitable { group: &'a str, why: String },
    #[error("{group} has its maximum of {max}")]
    AtMaximum { group: &'a str, max: u32 },
    #[error("the new machines of {0} fail")]
    MachinesFail(Address),
    #[error("no node of {group} has reported its size yet")]
    UnknownSize { group: &'a str },
}

/// Describes a task that waits although `node` has room for it.
fn why_ignored(service: &SwarmService, node: &Node) -> String {
    let node = node
        .address
        .as_ref()
        .map_or(node.id.as_str(), Address::as_str);
    let name = &service.name;
    if service.is_pinned_to_image() {
        "it waits for the node with its image".to_owned()
    } else if service.pin.is_some() {
        "it waits for the node with its data".to_owned()
    } else if service.has_stale_task {
        format!(
            "{node} has room, but Docker ignores tasks that waited while their service changed; run `{}`",
            Kitc::ForceUpdate(name.into())
        )
    } else {
        format!(
            "{node} has room; `{}` shows Docker's reason",
            Kitc::ServiceTasks(name.into())
        )
    }
}

/// Adds a slot for `task` to `added`, and returns its room.
///
/// # Errors
/// Why each group refuses.
fn add_node<'a>(
    capacity: &'a Capacity<'a>,
    task: Demand<'a>,
    groups: &[(&GroupSpec, &Autoscale)],
    added: &mut BTreeMap<&'a str, Vec<u32>>,
) -> Result<Room<'a>, Vec<CannotGrow<'a>>> {
    let facts = capacity.facts;
    let mut reasons = Vec::new();
    for (group, range) in groups {
        let template = &capacity.templates[&*group.name];
        let name = template.group.name.as_str();
        let own = added.get(name).map_or(&[][..], Vec::as_slice);
        let is_free = |slot: &u32| {
            let address = Address::of_slot(name, *slot);
            let member = facts.observed.member(&address);
            !group.skipped.has_slot(group.count, *slot)
                && facts.state.intent(&address).is_none()
                && member.nodes.is_empty()
                && !member.has_machine()
        };
        let slots = own.last().map_or(1, |last| last + 1)..=u32::MAX;
        let room_of = |slot| {
            capacity
                .load
                .room_on_new(template, Address::of_slot(name, slot))
        };
        // Each constraint can exclude the host name of one slot.
        let slot = slots
            .filter(is_free)
            .take(task.service.constraints.len() + 1)
            .find_or_last(|slot| room_of(*slot).takes(task))
            .unwrap_or(u32::MAX);
        let room = room_of(slot);
        let count = group.count + saturating_count(own.len());
        let mut failed = facts.state.failures.keys();
        reasons.push(if !room.takes(task) {
            CannotGrow::Unsuitable {
                group: name,
                why: room.refusal(task),
            }
        } else if count >= range.max {
            CannotGrow::AtMaximum {
                group: name,
                max: range.max,
            }
        } else if let Some(failed) =
            failed.find(|at| at.group() == name && facts.prospect(at) == Prospect::Lost)
        {
            CannotGrow::MachinesFail(failed.clone())
        } else if count > 0 && template.size.is_none() {
            CannotGrow::UnknownSize { group: name }
        } else {
            added.entry(name).or_default().push(slot);
            return Ok(room);
        });
    }
    Err(reasons)
}
