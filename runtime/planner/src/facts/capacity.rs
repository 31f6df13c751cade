//! The tasks of one observation, and the room that nodes have or will have for them.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::{
    Address, Availability, GroupSpec, Machine, Node, NodeState, Phase, Resources, Spec,
};

use crate::facts::Facts;
use crate::observation::node_settings::has_labels;
use crate::observation::{grouped, saturating_count};
use crate::reconcile_state::timers::Timer;
use crate::repair::check_ip;
use crate::scheduling::budget::ServiceHealth;
use crate::scheduling::packing::{Demand, Load, Room, Template, can_pack, can_spread, left_over};
use crate::step::StepResult;

/// Time for which tasks wait for a node that is down: the default `grace`, and a reboot. A group
/// that grows after it still has its node within the ten minutes of I34.
const RETURN_WITHIN: Duration = Duration::from_secs(390);

/// State of a member or slot as a place for tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Prospect {
    /// Its node accepts tasks.
    Open,
    /// It gets a machine, its operation will open its node, or its node has only just failed.
    Coming,
    /// Nothing says when it accepts tasks again: a person has closed it, its IP address is in use,
    /// or it has been down for long, for any reason.
    Held,
    /// Kit creates no further machine for it until an operator resumes it.
    Lost,
}

/// The tasks of one observation, and the room for them.
pub(crate) struct Capacity<'a> {
    pub(crate) facts: &'a Facts<'a>,
    pub(crate) load: Load<'a>,
    /// A new node of each group.
    pub(crate) templates: BTreeMap<&'a str, Template<'a>>,
    /// The gate asks this for each removed node.
    removals_fit: OnceCell<bool>,
    /// The gate asks this for each node of a wave.
    stranded: OnceCell<Vec<Demand<'a>>>,
    stranded_services: OnceCell<Vec<(&'a ServiceHealth<'a>, u32)>>,
}

impl<'s> Facts<'s> {
    pub(crate) fn prospect(&self, address: &Address) -> Prospect {
        let (state, member) = (self.state, self.observed.member(address));
        if member.nodes.iter().any(|node| accepts_tasks(node)) {
            return Prospect::Open;
        }
        let failures = state.failures.get(address);
        if failures.is_some_and(|failures| failures.count >= self.policy.max_failures) {
            return Prospect::Lost;
        }
        // The machine with its IP address may be the one that waits for this room.
        let ip = self.spec.members.get(address).and_then(|member| member.ip);
        if !member.has_machine() && check_ip(ip, self.inventory).is_err() {
            return Prospect::Held;
        }
        let operation = state.intent(address);
        let gets_machine = match operation {
            Some(open) => member.live().all(|machine| {
                machine.ownership.generation >= open.generation || self.is_given_up(machine)
            }),
            None => !member.has_machine() && member.nodes.is_empty(),
        };
        let is_coming = if member.nodes.iter().any(|node| node.is_ready()) {
            operation.is_some() || !member.live().any(Machine::is_running)
        } else {
            // A further slot would get its machine no sooner. A member may wait for its volume.
            (gets_machine && address.slot().is_some())
                || !self
                    .left(Timer::Unready, address.as_str(), RETURN_WITHIN)
                    .is_zero()
        };
        if is_coming && !state.paused_members.contains_key(address) {
            Prospect::Coming
        } else {
            Prospect::Held
        }
    }

    /// True if a slot of a group with a range gets its machine from `former`: that revision works on
    /// a node, and no node of the committed one has passed its update. A creation watches no
    /// service, and a load can ask for many at once.
    pub(crate) fn grows_with(&self, former: &Spec, group: &GroupSpec, slot: &Address) -> bool {
        let content = former.content_of(slot);
        let Some(content) = content.filter(|it| group.autoscale.is_some() && **it != group.content)
        else {
            return false;
        };
        let works = |address: Address| {
            let mut live = self.observed.member(&address).live();
            self.observed.is_healthy(&address) && live.any(|it| it.ownership.content == *content)
        };
        let has_passed = |address: &&Address| {
            address.group() == group.name
                && self.state.intent(address).is_none()
                && self.observed.is_healthy(address)
        };
        // The operator may have changed the file because the provider no longer has these machines.
        let is_refused = self.state.failures.contains_key(slot)
            || self.reconcile_state.unavailable.contains_key(content);
        !is_refused
            && !self.updated_nodes().values().any(has_passed)
            && group.addresses().any(works)
    }

    /// True if the update of `address` waits until one of its tasks has started on another node.
    fn awaits_move(&self, address: &Address) -> bool {
        self.observed.member(address).nodes.iter().any(|node| {
            let mut services = self.swarm.workload.services().iter();
            node.availability == Availability::Pause
                && services.any(|service| service.is_leaving(&node.id))
        })
    }

    /// True if a wave is about to drain `node`, and its successor accepts tasks. So its slot brings
    /// no further room.
    pub(crate) fn is_replaced(&'s self, node: &Node) -> bool {
        let Some((slot, wave)) = node
            .address
            .as_ref()
            .and_then(|it| Some((it, self.state.wave_of(it)?)))
        else {
            return false;
        };
        let member = self.member(slot);
        let is_new = |node: &Node| node.generation >= Some(wave.generation);
        let is_successor = |other: &&Node| {
            is_new(other) && accepts_tasks(other) && self.has_wanted_settings(&member, other)
        };
        matches!(wave.phase, Phase::Surge | Phase::Drain)
            && !is_new(node)
            && member.observed.nodes.iter().any(is_successor)
    }

    /// Returns the tasks and their room.
    ///
    /// # Errors
    /// While the tasks are unknown.
    pub(crate) fn capacity(&'s self) -> StepResult<&'s Capacity<'s>> {
        self.services()?;
        let template = |group: &'s GroupSpec| {
            let recorded = self.state.scaling.get(&group.name);
            let size = recorded.and_then(|scaling| scaling.size);
            (
                group.name.as_str(),
                Template::new(self.observed, group, size),
            )
        };
        Ok(self.capacity.get_or_init(|| Capacity {
            facts: self,
            load: Load::new(self.swarm.workload.services()),
            templates: self.spec.groups.values().map(template).collect(),
            removals_fit: OnceCell::new(),
            stranded: OnceCell::new(),
            stranded_services: OnceCell::new(),
        }))
    }
}

/// True if Docker gives `node` new tasks, or will when it has heard from it after an election.
pub(crate) fn accepts_tasks(node: &Node) -> bool {
    node.availability == Availability::Active
        && matches!(node.state, NodeState::Ready | NodeState::Unknown)
}

impl<'a> Capacity<'a> {
    /// Returns the nodes that the revision no longer has, in order of address.
    pub(crate) fn removed_nodes(&self) -> impl Iterator<Item = (&'a Address, &'a Node)> {
        let observed = self.facts.observed;
        observed.removed.iter().flat_map(move |address| {
            let nodes = observed.member(address).nodes.iter();
            nodes.map(move |node| (*address, *node))
        })
    }

    /// Returns the room on a node. One of a group with a range counts at most with the group's size,
    /// so that a false report does not make the others look unneeded.
    pub(crate) fn room_on(&self, node: &'a Node) -> Room<'a> {
        let limit = node.address.as_ref().and_then(|address| {
            let template = self.templates.get(address.group())?;
            template.group.task_range().and(template.size)
        });
        let excess = limit.map_or(Resources::NONE, |limit| node.resources.without(limit));
        self.load.room_on(node, node.resources.without(excess))
    }

    /// Returns the nodes that stay and accept tasks.
    pub(crate) fn open_nodes(&self) -> impl Iterator<Item = &'a Node> {
        let Facts { spec, swarm, .. } = *self.facts;
        swarm.nodes.iter().filter(move |node| {
            accepts_tasks(node)
                && !self.facts.is_replaced(node)
                && node.address.iter().all(|address| spec.contains(address))
        })
    }

    /// Returns the open nodes that are the only one of their member. An interrupted update leaves
    /// two: one will go anyway, and a lower count would remove both.
    pub(crate) fn sole_nodes(&self) -> impl Iterator<Item = &'a Node> {
        let observed = self.facts.observed;
        self.open_nodes().filter(move |node| {
            let mut address = node.address.iter();
            address.all(|address| observed.member(address).nodes.len() <= 1)
        })
    }

    /// Returns the room on all nodes, and on those that are [`Prospect::Coming`].
    pub(crate) fn present_and_coming_rooms(&'a self) -> Vec<Room<'a>> {
        let facts = self.facts;
        // A node that has just joined gets the labels of its group a moment later.
        let once_labelled = |node: &'a Node| {
            let address = node.address.as_ref()?;
            let template = self.templates.get(address.group())?;
            let is_new = node.generation == Some(facts.state.intent(address)?.generation);
            (is_new && !has_labels(template.group.labels_of(address), node))
                .then(|| self.room_on(node).like_new(template, address.clone()))
        };
        let room = |node| once_labelled(node).unwrap_or_else(|| self.room_on(node));
        // A demoted manager takes the tasks of a worker only until it gets its vote back.
        let keeps_role = |node: &&Node| {
            let mut address = node.address.iter();
            node.may_vote() || address.all(|it| !facts.spec.managers().contains(it))
        };
        let mut rooms = Vec::from_iter(self.open_nodes().filter(keeps_role).map(room));
        for template in self.templates.values() {
            let mut waves = facts
                .state
                .waves()
                .filter(|wave| wave.group == template.group.name);
            let wave_waits =
                waves.any(|wave| wave.addresses().any(|slot| facts.awaits_move(&slot)));
            for address in template.group.active_nodes() {
                let nodes = &facts.observed.member(&address).nodes;
                let waits_with_wave = wave_waits
                    && facts.state.wave_of(&address).is_some()
                    && nodes.iter().any(|node| node.is_ready());
                if facts.prospect(&address) != Prospect::Coming
                    || facts.awaits_move(&address)
                    || waits_with_wave
                {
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

    /// Returns the tasks that need another node without the removed and the `leaving` ones, and the
    /// room on the nodes that are at rest.
    pub(crate) fn without(&self, leaving: &[&'a Node]) -> (Vec<Demand<'a>>, Vec<Room<'a>>) {
        let removed = self.removed_nodes().map(|(_, node)| node);
        let gone = Vec::from_iter(leaving.iter().copied().chain(removed));
        let mut tasks = Vec::from_iter(gone.iter().flat_map(|node| self.load.moving_from(node)));
        let fits = |task: &&Demand<'_>| gone.iter().any(|node| task.service.fits(node));
        tasks.extend(self.load.failed.iter().filter(fits));
        let stays = |node: &&Node| {
            let mut address = node.address.iter();
            leaving.iter().all(|other| other.id != node.id)
                && !self.facts.swarm.failing.contains_key(&node.id)
                && address.all(|address| self.facts.state.intent(address).is_none())
        };
        let others = self
            .sole_nodes()
            .take_while(|_| !tasks.is_empty())
            .filter(stays);
        let rooms = others.map(|node| self.room_on(node)).collect();
        (tasks, rooms)
    }

    /// True if the other nodes can take the tasks of the removed ones, and no service ends with the
    /// removed nodes of the groups with a range.
    pub(crate) fn removals_fit(&self) -> bool {
        *self.removals_fit.get_or_init(|| {
            let spec = self.facts.spec;
            let has_range = |address| {
                spec.group_of(address)
                    .and_then(GroupSpec::task_range)
                    .is_some()
            };
            let own = self
                .removed_nodes()
                .filter(|(address, _)| has_range(*address));
            let ids = BTreeSet::from_iter(own.map(|(_, node)| &node.id));
            let mut services = self.facts.services().unwrap_or_default().iter();
            let (tasks, rooms) = self.without(&[]);
            // A removal that has begun goes on while some order fits.
            (can_spread(tasks.clone(), &rooms) || can_pack(tasks, rooms))
                && services.all(|it| !it.is_guarded() || it.why_ends(&ids, spec).is_none())
        })
    }

    /// Returns the tasks that are still on replaced nodes.
    pub(crate) fn replaced_tasks(&self) -> impl Iterator<Item = Demand<'a>> {
        let nodes = self
            .facts
            .swarm
            .nodes
            .iter()
            .filter(|node| self.facts.is_replaced(node));
        nodes.flat_map(|node| self.load.moving_from(node))
    }

    /// Returns those of them for which no other node has room.
    pub(crate) fn stranded(&self) -> &[Demand<'a>] {
        self.stranded.get_or_init(|| {
            let tasks = self
                .replaced_tasks()
                .filter(|task| task.service.needs_room());
            let tasks = Vec::from_iter(tasks);
            let nodes = self.open_nodes().take_while(|_| !tasks.is_empty());
            let rooms = nodes.map(|node| self.room_on(node)).collect();
            left_over(tasks, rooms)
        })
    }

    /// Returns the services of [`Self::stranded`], each with its number of those tasks.
    pub(crate) fn stranded_services(&self) -> &[(&'a ServiceHealth<'a>, u32)] {
        self.stranded_services.get_or_init(|| {
            let tasks = grouped(self.stranded().iter().map(|it| (&it.service.name, it)));
            let services = self.facts.services().unwrap_or_default().iter();
            services
                .filter_map(|it| Some((it, saturating_count(tasks.get(&it.service.name)?.len()))))
                .collect()
        })
    }

    /// True if a waiting task would get a new node at `slot` once the `leaving` ones are gone.
    pub(crate) fn would_grow_at(&self, slot: &Address, leaving: &[&Node]) -> bool {
        let mut template = self.templates[slot.group()].clone();
        template
            .peers
            .retain(|peer| leaving.iter().all(|node| node.id != peer.id));
        let room = self.load.room_on_new(&template, slot.clone());
        self.load.waiting.iter().any(|task| room.takes(*task))
    }
}
