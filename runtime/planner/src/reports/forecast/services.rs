//! Forecast of what a change does to the Swarm's services.

use std::collections::BTreeSet;
use std::fmt;

use kit_model::{Availability, Node, NodeId, Resources, ServiceMode, Spec, SwarmView};
use serde::Serialize;

use crate::observation::saturating_count;
use crate::scheduling::budget::{ServiceHealth, reserve_for_waiting_tasks, service_health};
use crate::scheduling::data::shortened;
use crate::scheduling::placement::{ends_with_demotion, new_nodes};

/// Effect of a change on the services. Jobs are left out: they get the drain time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct ServiceForecast {
    /// Number of services that stay within their disruption budget.
    pub stay_up: usize,
    /// The other services, in order of name.
    pub affected: Vec<AffectedService>,
}

/// Service that a change takes below its budget.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AffectedService {
    pub name: String,
    /// The effect on it, as the rest of a sentence that starts with its name.
    pub effect: String,
    /// True if it is left without a node or may end permanently, which an operator must allow.
    pub needs_approval: bool,
}

impl ServiceForecast {
    /// Compares the nodes `before` and `after` the change of their settings, and then replaces or
    /// removes those that are `leaving`. `waits` is true for a service that waits for its data.
    pub(super) fn new(
        [before, after]: [&SwarmView; 2],
        spec: &Spec,
        leaving: &BTreeSet<&NodeId>,
        waits: impl Fn(&str) -> bool,
    ) -> Self {
        let leaving = Vec::from_iter(after.nodes.iter().filter(|node| leaving.contains(&node.id)));
        let [now, mut later] = [before, after]
            .map(|swarm| service_health(swarm, swarm.workload.services(), |_| false));
        reserve_for_waiting_tasks(&mut later);
        let rivals = Vec::from_iter(
            later
                .iter()
                .filter(|health| lacks_room(health, &leaving, spec)),
        );
        let mut forecast = Self::default();
        for (health, later) in now
            .iter()
            .zip(&later)
            .filter(|(health, _)| expected(health) > 0)
        {
            let name = health.service.name.clone();
            let (new_nodes, waits) = (new_nodes(health.service, after, spec), waits(&name));
            let is_evicted = |node: &&Node| {
                health.tasks_on(&node.id) > 0
                    && (node.availability == Availability::Drain || !later.service.fits(node))
            };
            let evicted = Vec::from_iter(after.nodes.iter().filter(is_evicted));
            let stays = |node: &Node| !spec.removes(node);
            let has_node = new_nodes > 0 || later.destinations().any(stays);
            let places = has_node.then(|| later.places(stays, new_nodes));
            let staying = later.destinations().filter(|node| stays(node)).count();
            let of_settings = effect_of_eviction(health, &evicted, places, staying, waits);
            let of_machines = effect_on(later, &leaving, new_nodes, spec, waits)
                .or_else(|| {
                    effect_of_second_move(health, later, &evicted, &leaving, spec)
                        .filter(|_| !waits)
                })
                .or_else(|| effect_of_rivals(later, &rivals, &leaving));
            match of_machines
                .into_iter()
                .chain(of_settings)
                .max_by_key(|(_, ends)| *ends)
            {
                Some((effect, ends)) => {
                    let needs_approval = ends && health.is_guarded();
                    forecast.affected.push(AffectedService {
                        name,
                        effect,
                        needs_approval,
                    });
                }
                None => forecast.stay_up += 1,
            }
        }
        forecast
    }

    /// Returns the services that may end permanently.
    pub fn needing_approval(&self) -> impl Iterator<Item = &AffectedService> {
        self.affected
            .iter()
            .filter(|service| service.needs_approval)
    }
}

/// Returns the number of tasks that run, or will when the change begins: Kit waits for those that
/// start.
const fn expected(health: &ServiceHealth<'_>) -> u32 {
    health.wanted - health.broken()
}

pub(super) fn size_of(health: &ServiceHealth<'_>) -> String {
    match (health.service.mode, health.wanted) {
        (ServiceMode::Replicated(_), 1) => "1 replica".to_owned(),
        (ServiceMode::Replicated(_), replicas) => format!("{replicas} replicas"),
        (_, 1) => "global, 1 node".to_owned(),
        (_, nodes) => format!("global, {nodes} nodes"),
    }
}

/// Describes the loss of `lost` tasks that start on other nodes. `None` within the budget.
fn effect_of_move(health: &ServiceHealth<'_>, lost: u32, place: &str) -> Option<(String, bool)> {
    let what = match lost {
        _ if lost >= expected(health) => "is down while it starts on another node".to_owned(),
        _ if lost > health.budget() => format!("loses {lost} tasks at a time"),
        _ => return None,
    };
    Some((format!("({}{place}) {what}", size_of(health)), false))
}

/// [`effect_on`] for the nodes that stop its tasks because of their new settings. `staying` other
/// nodes fit it now. With new ones, they hold `places` of its tasks: `None` if no node accepts it.
fn effect_of_eviction(
    health: &ServiceHealth<'_>,
    evicted: &[&Node],
    places: Option<u32>,
    staying: usize,
    waits: bool,
) -> Option<(String, bool)> {
    let (first, size) = (evicted.first()?, size_of(health));
    let lost: u32 = evicted.iter().map(|node| health.tasks_on(&node.id)).sum();
    let fullest = evicted.iter().map(|node| health.tasks_on(&node.id)).max()?;
    // The tasks of the first node may move to one that is evicted later.
    let crowded = health.most_per_node(saturating_count(staying + 1));
    let at_a_time = fullest.max(crowded).min(lost);
    let is_drain = evicted
        .iter()
        .all(|node| node.availability == Availability::Drain && health.service.fits(node));
    let is_global = health.service.mode == ServiceMode::Global;
    let address = first.address.as_ref()?;
    let is_unmet = |text: &&String| {
        let constraint = kit_model::Constraint::parse(text);
        constraint.is_some_and(|constraint| !constraint.allows_labels(&first.labels))
    };
    let cause = match health.service.constraints.iter().find(is_unmet) {
        Some(constraint) => format!("{address} no longer meets `{constraint}`"),
        None if first.availability != Availability::Drain => {
            format!("{address} gets the role of its group again")
        }
        None => format!("{address} is drained"),
    };
    let harm = match health.service.hazard {
        Some(hazard) if places.is_none() => {
            format!("is left without a node, and may end permanently: {hazard}")
        }
        _ if places.is_none() => {
            format!("({size}) is left without a node: {cause}, and no other node fits")
        }
        _ if is_global && lost < expected(health) => return None,
        Some(hazard) => format!("may end permanently: {hazard}"),
        None if is_global => return effect_of_move(health, lost, ""),
        None if waits => format!("({size}) waits for its data for as long as {cause}"),
        None if let Some(places) = places.filter(|places| *places < expected(health)) => {
            let failing = health.failing_destination(|node| node.id == first.id);
            let failing = failing
                .map(|it| format!(", and {it} fails a probe"))
                .unwrap_or_default();
            format!("({size}) has room for only {places}: {cause}{failing}")
        }
        None if is_drain && health.service.starts_first() => return None,
        None => return effect_of_move(health, at_a_time, ""),
    };
    Some((harm, true))
}

/// [`effect_on`] for tasks that leave the `evicted` nodes, and then meet the update of another one.
/// `later` is the service once all nodes have their settings.
fn effect_of_second_move(
    health: &ServiceHealth<'_>,
    later: &ServiceHealth<'_>,
    evicted: &[&Node],
    leaving: &[&Node],
    spec: &Spec,
) -> Option<(String, bool)> {
    let staying = Vec::from_iter(later.destinations().filter(|node| !spec.removes(node)));
    let replaced = Vec::from_iter(
        staying
            .iter()
            .filter(|node| leaving.iter().any(|other| other.id == node.id)),
    );
    if evicted.is_empty() || replaced.is_empty() {
        return None;
    }
    let others =
        staying.len() - usize::from(!replaced.iter().all(|node| gets_successor(node, spec)));
    if others == 0 {
        let (size, last) = (size_of(health), replaced[0].address.as_ref()?);
        return Some((
            format!("({size}, only {last} remains) stops during that node's update"),
            false,
        ));
    }
    if health.service.starts_first() {
        return None;
    }
    let nodes = if replaced.len() > 1 {
        others
    } else {
        staying.len()
    };
    effect_of_move(health, health.most_per_node(saturating_count(nodes)), "")
}

/// True if tasks of a service wait for room, now or while one of the `leaving` nodes is away.
fn lacks_room(health: &ServiceHealth<'_>, leaving: &[&Node], spec: &Spec) -> bool {
    let away = leaving
        .iter()
        .filter(|node| !gets_successor(node, spec))
        .max_by_key(|node| health.tasks_on(&node.id));
    let stays = |node: &Node| away.is_none_or(|away| away.id != node.id);
    health.service.reserved != Resources::NONE
        && health.service.mode != ServiceMode::Global
        && health.places(stays, 0) < health.wanted
}

/// [`effect_on`] for a service that needs room on nodes for which the tasks of `rivals` wait. Those
/// fill each node as soon as it returns.
fn effect_of_rivals(
    health: &ServiceHealth<'_>,
    rivals: &[&ServiceHealth<'_>],
    leaving: &[&Node],
) -> Option<(String, bool)> {
    let service = health.service;
    if service.reserved == Resources::NONE
        || leaving.iter().all(|node| health.tasks_on(&node.id) == 0)
    {
        return None;
    }
    let rival = rivals.iter().map(|rival| rival.service).find(|rival| {
        rival.name != service.name && health.destinations().all(|node| rival.fits(node))
    })?;
    let effect = format!(
        "({}) may lose its room to the waiting tasks of {}",
        size_of(health),
        rival.name
    );
    Some((effect, false))
}

/// Describes a service that lacks room during an update, because a node fails a probe.
fn effect_of_failing_node(
    health: &ServiceHealth<'_>,
    leaving: &[&Node],
    new_nodes: usize,
) -> Option<String> {
    let moves = health.service.mode != ServiceMode::Global;
    let mut with_tasks = leaving
        .iter()
        .filter(|node| moves && health.tasks_on(&node.id) > 0);
    with_tasks.find_map(|node| {
        let failing = health.failing_destination(|it| it.id == node.id)?;
        let places = health.places(|it| it.id != node.id, new_nodes);
        let (size, address) = (size_of(health), node.address.as_ref()?);
        let effect = format!("({size}) has room for only {places} during the update of {address}");
        (places < expected(health)).then(|| format!("{effect}: {failing} fails a probe"))
    })
}

/// [`effect_on`] for a service that is pinned to its data, and loses some of the `leaving` nodes for
/// ever. Their tasks crowd on the other nodes of the pin, and then meet the update of one of those.
fn effect_of_lost_nodes(
    health: &ServiceHealth<'_>,
    leaving: &[&Node],
    spec: &Spec,
) -> Option<(String, bool)> {
    let tasks_on = |node: &&Node| health.tasks_on(&node.id);
    let returns = |node: &&Node| node.address.iter().any(|it| spec.has_volume(it));
    let with_tasks = leaving.iter().copied().filter(|node| tasks_on(node) > 0);
    let (returning, lost): (Vec<_>, Vec<_>) = with_tasks.clone().partition(returns);
    let first = returning.first().filter(|_| !lost.is_empty())?;
    let remains = |node: &&Node| tasks_on(node) > 0 && lost.iter().all(|it| it.id != node.id);
    let nodes = health.destinations().filter(remains).count();
    let fullest = with_tasks.map(|node| tasks_on(&node)).max()?;
    let crowded = health.most_per_node(saturating_count(nodes)).max(fullest);
    if crowded < expected(health) {
        return effect_of_move(health, crowded, &format!(", up to {crowded} on one node"));
    }
    let (size, address) = (size_of(health), first.address.as_ref()?);
    let effect = format!("({size}, all move to {address}) stops during that node's update");
    Some((effect, false))
}

/// True if the update of `node` creates the new machine before it drains this one.
pub(super) fn gets_successor(node: &Node, spec: &Spec) -> bool {
    let group = node
        .address
        .as_ref()
        .and_then(|address| spec.group_of(address));
    // A machine with the IP address of a new member goes without a successor.
    let is_in_the_way =
        node.ip.is_some() && spec.members.values().any(|member| member.ip == node.ip);
    !is_in_the_way && group.is_some_and(|group| group.max_surge.of(group.count) > 0)
}

/// Returns what happens to a service, and whether an operator must allow that. `None` if it stays
/// within its budget.
fn effect_on(
    health: &ServiceHealth<'_>,
    leaving: &[&Node],
    new_nodes: usize,
    spec: &Spec,
    waits: bool,
) -> Option<(String, bool)> {
    let fullest = leaving
        .iter()
        .copied()
        .max_by_key(|node| health.tasks_on(&node.id))?;
    let address = fullest
        .address
        .as_ref()
        .filter(|_| health.tasks_on(&fullest.id) > 0)?;
    let ids: BTreeSet<&NodeId> = leaving.iter().map(|node| &node.id).collect();
    let is_removed = |node: &Node| spec.removes(node);
    // The controller checks again before the drain, when the new node exists.
    let may_move_to_new_node =
        new_nodes > 0 && health.destinations().any(is_removed) && health.service.hazard.is_none();
    if let Some(why) = health
        .why_ends(&ids, spec)
        .filter(|_| !may_move_to_new_node)
    {
        return Some((format!("may end permanently: {why}"), true));
    }
    let size = size_of(health);
    let waits = waits && health.service.mode != ServiceMode::Global && !is_removed(fullest);
    if waits && fullest.availability == Availability::Pause {
        return Some((
            format!("({size}) cannot return to its data while {address} is paused"),
            true,
        ));
    }

    // A successor is one more node that fits, if no node that is replaced lacks one.
    let replaced = || {
        health
            .destinations()
            .filter(|node| ids.contains(&node.id) && !is_removed(node))
    };
    let has_successors =
        replaced().next().is_some() && replaced().all(|node| gets_successor(node, spec));
    let staying = health
        .destinations()
        .filter(|node| !is_removed(node))
        .count()
        + usize::from(has_successors);
    let is_other = |node: &Node| !is_removed(node) && node.id != fullest.id;
    let places = health.places(is_other, usize::from(has_successors));
    // A demotion stops a task before its successor starts, perhaps on the next manager that goes.
    let demoted = leaving
        .iter()
        .filter(|node| is_removed(node) && ends_with_demotion(health.service, node));
    let lost = demoted.map(|node| health.tasks_on(&node.id)).sum();
    if lost >= expected(health) {
        return effect_of_move(health, lost, "");
    }
    let last = replaced()
        .find_map(|node| node.address.as_ref())
        .filter(|_| staying <= 1 && health.destinations().any(is_removed));
    // Nothing can move the tasks of the only manager.
    let stops_in_place = leaving.iter().any(|node| {
        health.tasks_on(&node.id) > 0
            && node
                .address
                .iter()
                .any(|address| spec.is_only_manager(address))
    });
    if spec.is_only_manager(address)
        && !waits
        && staying > 1
        && health.tasks_on(&fullest.id) >= expected(health)
    {
        return Some((
            format!("({size}, on the only manager) stops during that node's update"),
            false,
        ));
    }
    if health.service.starts_first() && places >= health.wanted && last.is_none() && !stops_in_place
    {
        return None;
    }
    if staying <= 1 && !is_removed(fullest) && health.tasks_on(&fullest.id) >= expected(health) {
        return Some((
            format!("({size}, pinned to {address}) stops during that node's update"),
            false,
        ));
    }
    if let Some(last) = last {
        return Some((
            format!("({size}, only {last} remains) stops during that node's update"),
            false,
        ));
    }
    if waits && health.tasks_on(&fullest.id) >= expected(health) {
        return Some((
            format!("({size}, data on {address}) stops during that node's update"),
            false,
        ));
    }
    if let Some(effect) = effect_of_lost_nodes(health, leaving, spec).filter(|_| waits) {
        return Some(effect);
    }
    if health.service.reserved != Resources::NONE
        && health.service.mode != ServiceMode::Global
        && !is_removed(fullest)
        && places < expected(health)
    {
        let reserved = health.service.reserved;
        let effect = format!(
            "({size}, {reserved} each) has room for only {places} during the update of {address}"
        );
        return Some((effect, false));
    }
    if let Some(effect) = effect_of_failing_node(health, leaving, usize::from(has_successors)) {
        return Some((effect, false));
    }
    // The tasks of the first node crowd on the others, and a later drain takes them together.
    let others = saturating_count(staying.saturating_sub(1));
    let crowded = match replaced().count() {
        2.. if !waits => health.most_per_node(others),
        // The removals come first.
        1 if health.destinations().any(is_removed) => {
            health.most_per_node(saturating_count(staying - usize::from(has_successors)))
        }
        _ => 0,
    };
    let lost = health.tasks_on(&fullest.id).max(crowded);
    let place = match lost > health.tasks_on(&fullest.id) {
        true => format!(", only {staying} nodes fit"),
        false if lost > 1 => format!(", {lost} on {address}"),
        false if expected(health) < health.wanted => format!(", {} running", expected(health)),
        false => String::new(),
    };
    effect_of_move(health, lost, &place)
}

impl fmt::Display for ServiceForecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Services: {} {} up",
            self.stay_up,
            if self.stay_up == 1 { "stays" } else { "stay" }
        )?;
        let others = self
            .affected
            .iter()
            .filter(|service| !service.needs_approval);
        let effects = self
            .needing_approval()
            .chain(others)
            .map(|service| format!("{} {}", service.name, service.effect));
        if self.affected.is_empty() {
            return Ok(());
        }
        write!(f, "; {}", shortened(effects, "; "))
    }
}
