//! The slots of groups with a range and without a hook. They follow the tasks of the Swarm.
//!
//! - A group grows for waiting tasks that fit no node, also none that boots or is being repaired.
//! - It shrinks by nodes whose tasks have fitted on the others for the whole cool-down. The gate
//!   must admit their removal.
//! - It takes a node back that is needed again before its machine ends.
//!
//! Only the count and the slots change here. The next plan creates and removes the machines.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{
    Address, Amount, Autoscale, Availability, Condition, GroupSpec, Node, NodeState, Resources,
    Scaling, ServiceMode, SkippedSlots, SwarmService,
};

use crate::builder::{MAX_REPORTED_SLOTS, PlanBuilder};
use crate::facts::Facts;
use crate::gate::{Cause, Disruption, Harm};
use crate::observation::saturating_count;
use crate::proposals::hook::removable;
use crate::reconcile_state::timers::Timer;
use crate::scheduling::budget::ServiceHealth;
use crate::scheduling::data::gaps_fit;
use crate::scheduling::packing::{Demand, Load, Room, Template, can_spread};
use crate::scheduling::placement::unmet_on_new_node;
use crate::step::Refusal;

/// Time for which a task waits before a group grows for it. `docker stack deploy` creates its
/// services one after another, and all of them should get their machines in one step.
const GROW_AFTER: Duration = Duration::from_secs(10);

/// Number of nodes of a group whose removal one plan tries. Each try reads all nodes.
const MAX_CANDIDATES: usize = 32;

/// The tasks of one observation, and the room for them.
struct Capacity<'a, 's> {
    facts: &'s Facts<'s>,
    load: Load<'a>,
    templates: &'a BTreeMap<&'a str, Template<'a>>,
}

/// Returns true if a group has got other slots.
pub(crate) fn scale_for_tasks<'s>(plan: &mut PlanBuilder<'s>) -> bool {
    let facts = plan.facts;
    let groups = facts.spec.groups.values();
    let groups = Vec::from_iter(groups.filter_map(|group| Some((group, group.task_range()?))));
    if groups.is_empty() || !facts.inventory.complete {
        return false;
    }
    match facts.services() {
        Ok(_) => {}
        Err(Refusal {
            condition: Condition::TasksUnknown { why: None },
            ..
        }) => return false,
        Err(unknown) => {
            hold(plan, groups[0].0, unknown.condition.to_string());
            return false;
        }
    }
    let template = |group: &'s GroupSpec| {
        let recorded = facts.state.scaling.get(&group.name);
        let size = recorded.and_then(|scaling| scaling.size);
        let template = Template::new(facts.observed, group, size);
        (group.name.as_str(), template)
    };
    let templates = BTreeMap::from_iter(facts.spec.groups.values().map(template));
    for (group, _) in &groups {
        let (template, mut scaling) = (&templates[&*group.name], scaling_of(plan, group));
        if template.is_current {
            scaling.size = template.size;
        }
        plan.state_mut().set_scaling(&group.name, scaling);
    }
    let capacity = Capacity {
        facts,
        load: Load::new(facts.swarm.workload.services()),
        templates: &templates,
    };
    // One change at a time, so that no two groups count on each other's nodes.
    let all = || groups.iter().copied();
    all().any(|(group, range)| take_back(plan, &capacity, group, range))
        || grow(plan, &capacity, &groups)
        || all().any(|(group, range)| shrink(plan, &capacity, group, range))
}

fn scaling_of(plan: &PlanBuilder<'_>, group: &GroupSpec) -> Scaling {
    let recorded = plan.next_state.scaling.get(&group.name);
    Scaling {
        count: group.count,
        ..recorded.copied().unwrap_or_default()
    }
}

pub(super) fn hold(plan: &mut PlanBuilder<'_>, group: &GroupSpec, why: String) {
    let address = Address::from(group.name.as_str());
    plan.wait(Some(&address), Condition::AutoscalingOnHold { why });
}

/// Adds slots to a group, and ends its cool-down.
fn add_slots(plan: &mut PlanBuilder<'_>, group: &GroupSpec, added: &[u32]) {
    let slots = group.skipped.slots(group.count);
    let skipped = SkippedSlots::between(slots.chain(added.iter().copied()).sorted());
    if gaps_fit(&plan.next_state, &group.name, &skipped) {
        plan.state_mut().set_slots(&group.name, skipped);
    }
    let scaling = Scaling {
        count: group.count + saturating_count(added.len()),
        cooldown_from: None,
        ..scaling_of(plan, group)
    };
    plan.state_mut().set_scaling(&group.name, scaling);
}

/// Ends the removals of a group if it needs these nodes again. So they never wait for a consent.
fn take_back<'s>(
    plan: &mut PlanBuilder<'s>,
    capacity: &Capacity<'_, 's>,
    group: &GroupSpec,
    range: &Autoscale,
) -> bool {
    let facts = plan.facts;
    let can_return = |(address, node): &(&Address, &Node)| {
        address.group() == group.name
            && node.is_ready()
            && facts.data().machine_of(node).is_some_and(|machine| {
                !facts.is_given_up(machine) && !facts.state.guard.kept.contains_key(&machine.id)
            })
    };
    let leaving = Vec::from_iter(capacity.removed_nodes().filter(can_return));
    let is_kept = |(address, node): &(&Address, &Node)| capacity.why_kept(address, node).is_some();
    let ids = BTreeSet::from_iter(leaving.iter().map(|(_, node)| &node.id));
    let would_end = |health: &ServiceHealth<'_>| {
        health.is_guarded() && health.why_ends(&ids, facts.spec).is_some()
    };
    let is_needed = || {
        leaving.iter().any(is_kept)
            || !capacity.can_spare(&leaving)
            || facts.services().unwrap_or_default().iter().any(would_end)
    };
    if leaving.is_empty() || !is_needed() {
        return false;
    }
    let slots = leaving.iter().filter_map(|(address, _)| address.slot());
    let slots = Vec::from_iter(slots.dedup().take((range.max - group.count) as usize));
    add_slots(plan, group, &slots);
    !slots.is_empty()
}

/// Gives each waiting task the first room that takes it, the largest task first. A task without
/// one adds a node to the first group that fits.
fn grow<'s>(
    plan: &mut PlanBuilder<'s>,
    capacity: &Capacity<'_, 's>,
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
    if tasks.is_empty() {
        return false;
    }
    tasks.sort_by_key(|(task, _)| Reverse(task.reserved));
    let mut rooms = capacity.present_and_coming_rooms();
    let (known, mut is_due) = (rooms.len(), false);
    let mut added: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
    let mut refused: BTreeMap<&str, (u32, String)> = BTreeMap::new();
    for (task, waits) in tasks {
        let service = task.service;
        let found = match rooms.iter().position(|room| room.takes(task)) {
            Some(index) => Ok(index),
            None => capacity.add_node(task, groups, &mut added).map(|room| {
                rooms.push(room);
                rooms.len() - 1
            }),
        };
        let why = match found {
            Ok(index) => {
                rooms[index].add(task);
                is_due |= index >= known && (!waits || has_waited(service, GROW_AFTER));
                match rooms[index].node().filter(|node| accepts_tasks(node)) {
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
        for (name, slots) in added {
            add_slots(plan, &facts.spec.groups[name], &slots);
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
    capacity: &Capacity<'_, 's>,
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
    let candidates = capacity.candidates(group, range);
    // Nodes that take no tasks do not count for the minimum.
    let surplus = saturating_count(candidates.len()).saturating_sub(range.min);
    let allowed = match range.cooldown_left(&scaling, now) {
        Duration::ZERO => removable(plan, group).min(surplus),
        _ => 0,
    };
    let mut slots = BTreeSet::from_iter(group.skipped.slots(group.count));
    let (mut leaving, mut is_any_spare, mut obstacle) = (Vec::new(), false, None);
    let tries = if surplus > 0 { MAX_CANDIDATES } else { 0 };
    for (address, node, why_kept) in candidates.into_iter().take(tries) {
        if !capacity.can_spare(&[&leaving[..], &[(address, node)]].concat()) {
            continue;
        }
        is_any_spare |= why_kept.is_none();
        if why_kept.is_none() && leaving.len() == allowed as usize {
            obstacle = None;
            break;
        }
        let member = facts.member(address);
        let removal = Disruption::new(Harm::Begin, Cause::Removal, &member);
        if let Some(why) =
            why_kept.or_else(|| Some(plan.gate().admit(removal).err()?.condition.to_string()))
        {
            obstacle.get_or_insert(format!("{address} is not needed, but stays: {why}"));
            continue;
        }
        let others = slots
            .iter()
            .copied()
            .filter(|slot| Some(*slot) != address.slot());
        let others = BTreeSet::from_iter(others);
        if gaps_fit(
            facts.state,
            &group.name,
            &SkippedSlots::between(others.clone()),
        ) {
            slots = others;
            leaving.push((address, node));
        }
    }
    if is_any_spare {
        // The cool-down depends on the wall clock, which may jump.
        facts.timer(Duration::from_millis(1), Duration::ZERO);
    } else {
        scaling.cooldown_from = None;
    }
    scaling.count = saturating_count(slots.len());
    plan.state_mut().set_scaling(&group.name, scaling);
    if leaving.is_empty() {
        obstacle.into_iter().for_each(|why| hold(plan, group, why));
        return false;
    }
    plan.state_mut()
        .set_slots(&group.name, SkippedSlots::between(slots));
    true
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

/// True if Docker gives `node` new tasks, or will when it has heard from it after an election.
fn accepts_tasks(node: &Node) -> bool {
    node.availability == Availability::Active
        && matches!(node.state, NodeState::Ready | NodeState::Unknown)
}

/// Describes a task that waits although `node` has room for it.
fn why_ignored(service: &SwarmService, node: &Node) -> String {
    let node = node
        .address
        .as_ref()
        .map_or(node.id.as_str(), Address::as_str);
    let name = &service.name;
    if service.has_stale_task {
        format!(
            "{node} has room, but Docker ignores tasks that waited while their service changed; run `kitc docker service update --force {name}`"
        )
    } else {
        format!("{node} has room; `kitc docker service ps --no-trunc {name}` shows Docker's reason")
    }
}

impl<'a, 's: 'a> Capacity<'a, 's> {
    /// Returns the nodes that the revision no longer has, in order of address.
    fn removed_nodes(&self) -> impl Iterator<Item = (&'a Address, &'a Node)> {
        let observed = self.facts.observed;
        observed.removed.iter().flat_map(move |address| {
            let nodes = observed.member(address).nodes.iter();
            nodes.map(move |node| (*address, *node))
        })
    }

    /// Returns the room on a node. One of a group with a range counts at most with the group's size,
    /// so that a false report does not make the others look unneeded.
    fn room_on(&self, node: &'a Node) -> Room<'a> {
        let limit = node.address.as_ref().and_then(|address| {
            let template = self.templates.get(address.group())?;
            template.group.task_range().and(template.size)
        });
        let excess = limit.map_or(Resources::NONE, |limit| node.resources.without(limit));
        self.load.room_on(node, node.resources.without(excess))
    }

    /// Returns the nodes that stay and accept tasks.
    fn open_nodes(&self) -> impl Iterator<Item = &'a Node> {
        let Facts { spec, swarm, .. } = *self.facts;
        swarm.nodes.iter().filter(move |node| {
            accepts_tasks(node) && node.address.iter().all(|address| spec.contains(address))
        })
    }

    /// Returns the open nodes that are the only one of their member. An interrupted update leaves
    /// two: one will go anyway, and a lower count would remove both.
    fn sole_nodes(&self) -> impl Iterator<Item = &'a Node> {
        let observed = self.facts.observed;
        self.open_nodes().filter(move |node| {
            let mut address = node.address.iter();
            address.all(|address| observed.member(address).nodes.len() <= 1)
        })
    }

    /// True if Kit creates no further machine for `address` until an operator resumes it.
    fn has_failed(&self, address: &Address) -> bool {
        let failures = self.facts.state.failures.get(address);
        failures.is_some_and(|failures| failures.count >= self.facts.policy.max_failures)
    }

    /// Returns the room on all nodes, and on those that Kit is creating, repairing or updating.
    fn present_and_coming_rooms(&self) -> Vec<Room<'a>> {
        let facts = self.facts;
        let mut rooms = Vec::from_iter(self.open_nodes().map(|node| self.room_on(node)));
        for template in self.templates.values() {
            for address in template.group.active_nodes() {
                let nodes = &facts.observed.member(&address).nodes;
                let is_closed_by_hand = facts.state.intent(&address).is_none()
                    && nodes.iter().any(|node| node.is_ready());
                let is_open = nodes.iter().any(|node| accepts_tasks(node));
                if is_open || is_closed_by_hand || self.has_failed(&address) {
                    continue;
                }
                rooms.push(match nodes.first().filter(|_| address.slot().is_none()) {
                    Some(node) => self.room_on(node),
                    None => self.load.room_on_new(template, address),
                });
            }
        }
        rooms
    }

    /// Adds a slot for `task` to `added`, and returns its room.
    ///
    /// # Errors
    /// Why each group refuses.
    fn add_node(
        &self,
        task: Demand<'a>,
        groups: &[(&GroupSpec, &Autoscale)],
        added: &mut BTreeMap<&'a str, Vec<u32>>,
    ) -> Result<Room<'a>, Vec<CannotGrow<'a>>> {
        let facts = self.facts;
        let mut reasons = Vec::new();
        for (group, range) in groups {
            let template = &self.templates[&*group.name];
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
                self.load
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
            } else if let Some(failed) = failed.find(|at| at.group() == name && self.has_failed(at))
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

    /// Returns the nodes that a group could remove, each with [`Self::why_kept`]. Those with the
    /// fewest tasks come first, and of those the last slots.
    fn candidates(
        &self,
        group: &GroupSpec,
        range: &Autoscale,
    ) -> Vec<(&'a Address, &'a Node, Option<String>)> {
        let nodes = self.sole_nodes().filter(|_| group.count > range.min);
        let own = nodes.filter_map(|node| {
            let address = node.address.as_ref()?;
            (address.group() == group.name).then(|| (address, node, self.why_kept(address, node)))
        });
        own.sorted_by_cached_key(|(address, node, why_kept)| {
            let tasks = self.load.moving_from(node).count();
            (why_kept.is_some(), tasks, Reverse(address.slot()))
        })
        .collect()
    }

    /// Returns what the end of a node would destroy, although other nodes have room.
    fn why_kept(&self, address: &Address, node: &Node) -> Option<String> {
        let Facts { spec, swarm, .. } = *self.facts;
        if let Some(effect) = self.facts.data().effects(node, true).first() {
            return Some(format!("it has data of {}", effect.owner));
        }
        let is_silent = !swarm.containers.is_empty() && !swarm.containers.contains_key(&node.id);
        if is_silent && spec.contains(address) {
            return Some("it has not reported its containers".to_owned());
        }
        self.load
            .on(node)
            .iter()
            .find_map(|Demand { service, .. }| {
                let name = &service.name;
                match (service.mode, service.hazard) {
                    (ServiceMode::Job, _) => Some(format!("it runs the job {name}")),
                    (_, Some(hazard)) if service.budget() != Amount::Percent(100) => {
                        Some(format!("it runs service {name}, and {hazard}"))
                    }
                    (ServiceMode::Global, _) => unmet_on_new_node(service, spec, address, true)
                        .map(|_| format!("it runs service {name}, which a new node would not get")),
                    _ => None,
                }
            })
    }

    /// True if the tasks of these nodes of one group, and of all removed ones, fit on the others, and
    /// the group would not grow again for a task that waits.
    fn can_spare(&self, leaving: &[(&Address, &Node)]) -> bool {
        let stays = |node: &&Node| leaving.iter().all(|(_, other)| other.id != node.id);
        let is_wanted_again = |(address, _): &(&Address, &Node)| {
            let mut template = self.templates[address.group()].clone();
            template.peers.retain(stays);
            let room = self.load.room_on_new(&template, (*address).clone());
            self.load.waiting.iter().any(|task| room.takes(*task))
        };
        let removed = self.removed_nodes().map(|(_, node)| node).filter(stays);
        let nodes = leaving.iter().map(|(_, node)| *node).chain(removed);
        let mut tasks = Vec::from_iter(nodes.flat_map(|node| self.load.moving_from(node)));
        let fits = |task: &&Demand<'_>| leaving.iter().any(|(_, node)| task.service.fits(node));
        tasks.extend(self.load.failed.iter().filter(fits));
        let is_at_rest = |node: &&Node| {
            let mut address = node.address.iter();
            address.all(|address| self.facts.state.intent(address).is_none())
        };
        let others = self.sole_nodes().filter(stays).filter(is_at_rest);
        !leaving.iter().any(is_wanted_again)
            && (tasks.is_empty()
                || can_spread(tasks, others.map(|node| self.room_on(node)).collect()))
    }
}
