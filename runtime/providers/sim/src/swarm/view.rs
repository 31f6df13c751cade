//! The Swarm's API: leadership, nodes, and changes to nodes.

use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Action, Address, Availability, BootReport, CallError, ErrorClass, Leadership, ManagerStatus,
    Node, NodeId, NodeRole, NodeState, Reachability, StoreError, SwarmView, Timestamp,
    TrafficReport, Workload, millis,
};

use super::Entry;
use super::election::RaftState;
use crate::cloud::{SimCloud, Timer};
use crate::records::{Key, node_key};

impl SimCloud {
    /// Returns the leadership as reported by Docker on `via`.
    #[must_use]
    pub fn leadership(&self, via: &Address) -> Leadership {
        match self.raft_state(via) {
            RaftState::Leader | RaftState::StaleLeader => Leadership::Leader,
            RaftState::Follower | RaftState::StaleFollower => {
                Leadership::Follower(self.swarm.last_leader.clone())
            }
            RaftState::NoLeader => {
                Leadership::NoLeader("the Swarm does not have a leader".to_owned())
            }
            RaftState::Down => Leadership::Unknown(format!("Docker on {via} does not answer")),
            RaftState::NotManager => Leadership::NotManager,
        }
    }

    /// Lists the Swarm's nodes through Docker on `via`.
    ///
    /// # Errors
    /// When Docker on `via` does not answer, is not a manager, or has no leader.
    pub fn nodes(&self, via: &Address) -> Result<SwarmView, StoreError> {
        match self.readable_state(via)? {
            Some(stale_leader) => Ok(SwarmView::clone(&stale_leader.nodes)),
            None => {
                let mut swarm = self.true_nodes();
                let managers = swarm.nodes.iter().filter(|node| node.manager.is_some());
                swarm.traffic = managers.filter_map(|node| self.traffic_of(node)).collect();
                Ok(swarm)
            }
        }
    }

    /// Returns the report of a node that reaches the leader. It has followed each order at once.
    /// `kit-simulator` replaces the fields about ports by the state of its own nodes.
    #[must_use]
    pub fn traffic_of(&self, node: &Node) -> Option<(NodeId, TrafficReport)> {
        let entry = self.swarm.entries.get(&node_key(&node.id)?)?;
        let report = TrafficReport {
            generation: entry.generation,
            serves: true,
            is_withdrawn: true,
            failed_probe: None,
            runs_keepalived: true,
            uses_legacy_vrrp: Some(false),
            ports: std::collections::BTreeMap::new(),
        };
        (entry.link.up && node.state == NodeState::Ready).then(|| (node.id.clone(), report))
    }

    /// Returns the leader's list of nodes.
    #[must_use]
    pub fn true_nodes(&self) -> SwarmView {
        let nodes = self
            .swarm
            .entries
            .iter()
            .map(|(node, entry)| self.node_of(*node, entry))
            .collect();
        // Its tasks belong to no service.
        SwarmView {
            nodes,
            workload: Workload::Services(Arc::default()),
            ..SwarmView::default()
        }
    }

    /// Calls `note` with each time at which the leadership or the list of nodes changes by itself.
    pub(crate) fn note_swarm_changes(&self, note: &mut impl FnMut(Timestamp)) {
        let (swarm, settings) = (&self.swarm, &self.settings);
        note(swarm.elected_at + settings.reachability_unknown_for);
        note(swarm.elected_at + settings.unknown_for);
        if swarm.leader.is_none() {
            note(swarm.lost_at + settings.belief.max);
        }
        swarm
            .stale_leaders
            .values()
            .for_each(|claim| note(claim.until));
        self.machines
            .values()
            .for_each(|machine| note(machine.island_since + settings.belief.max));
        for (node, entry) in &swarm.entries {
            if entry.link.up {
                note(entry.link.since + settings.ready_after);
            } else {
                note(entry.link.down_at(*node, swarm.elected_at, settings));
                note(entry.link.since + settings.unreachable_after);
            }
            if entry.availability == Availability::Drain {
                // The tasks end at equal intervals.
                let tasks = u64::from(settings.tasks_per_node);
                (0..tasks).for_each(|left| {
                    note(
                        entry.availability_since + settings.task_stop_time
                            - Duration::from_millis(left * millis(settings.task_stop_time) / tasks),
                    )
                });
            }
        }
    }

    /// Returns the state of a node that the leader reports.
    fn reported_state(&self, node: Key, entry: &Entry) -> NodeState {
        entry
            .link
            .state(node, self.swarm.elected_at, self.now, &self.settings)
    }

    fn node_of(&self, node: Key, entry: &Entry) -> Node {
        let (swarm, state) = (&self.swarm, self.reported_state(node, entry));
        let leads = entry.machine.is_some() && swarm.leader == entry.machine;
        let manager = swarm.voters.contains(&node).then(|| ManagerStatus {
            leader: leads,
            reachability: self.reachability(entry, leads),
        });
        Node {
            id: entry.id.clone(),
            claim: (!entry.is_unlabelled).then(|| entry.claim()),
            address: None,
            generation: None,
            // The leader has no connection to itself.
            ip: entry
                .ip
                .filter(|_| !manager.is_some_and(|status| status.leader)),
            role: entry.role,
            availability: entry.availability,
            state,
            manager,
            host_name: None,
            engine_version: None,
            resources: kit_model::Resources::NONE,
            running_tasks: self.tasks_of(entry, state),
            changed_at: None,
            labels: entry.labels.clone(),
            version: entry.version,
        }
    }

    /// Returns the reachability of a manager. The leader checks only the IP address, so a stale
    /// voter is reachable if another node uses its address.
    fn reachability(&self, entry: &Entry, leads: bool) -> Reachability {
        let swarm = &self.swarm;
        if !leads && self.now < swarm.elected_at + self.settings.reachability_unknown_for {
            return Reachability::Unknown;
        }
        let answers = entry.link.up
            || swarm
                .voters
                .iter()
                .filter_map(|other| swarm.entries.get(other))
                .any(|other| {
                    other.link.up && other.address == entry.address && other.ip == entry.ip
                });
        let recent = entry.machine.is_some()
            && self.now < entry.link.since + self.settings.unreachable_after;
        if answers || recent {
            Reachability::Reachable
        } else {
            Reachability::Unreachable
        }
    }

    pub(crate) fn tasks_of(&self, entry: &Entry, state: NodeState) -> u32 {
        if state == NodeState::Down {
            return 0;
        }
        let tasks = self.settings.tasks_per_node;
        let passed = self.now - entry.availability_since;
        match entry.availability {
            Availability::Active | Availability::Pause => tasks,
            Availability::Drain => {
                let left = self.settings.task_stop_time.saturating_sub(passed);
                let share = (u64::from(tasks) * millis(left))
                    .div_ceil(millis(self.settings.task_stop_time).max(1));
                u32::try_from(share).unwrap_or(tasks)
            }
        }
    }

    /// Returns the boot reports that the leader received from machines that did not join, and from
    /// machines with a volume.
    #[must_use]
    pub fn boot_reports(&self, via: &Address) -> Vec<(Address, BootReport)> {
        if !matches!(
            self.raft_state(via),
            RaftState::Leader | RaftState::Follower
        ) {
            return Vec::new();
        }
        let mut found: Vec<(Address, BootReport)> = self
            .machines
            .values()
            .filter(|machine| machine.runs() && machine.island == self.swarm.home)
            .filter(|machine| {
                machine.boot.data.is_none() && (machine.boot.has_volume || machine.node.is_none())
            })
            .filter_map(|machine| Some((machine.boot.address.clone(), machine.finding.clone()?)))
            .collect();
        found.extend(self.ensemble_reports());
        found.extend(self.health_reports());
        found.sort_by(|(one, _), (other, _)| one.cmp(other));
        found
    }

    /// Returns the results of `health` scripts, which always pass, from the new machines of open
    /// operations.
    fn health_reports(&self) -> impl Iterator<Item = (Address, BootReport)> {
        let state = self.swarm.cluster_state.as_ref();
        let joined = self
            .machines
            .values()
            .filter(|it| it.boot.health && it.runs() && it.node.is_some());
        joined.filter_map(move |machine| {
            let intent = state?.value.intent(&machine.boot.address)?;
            let report = BootReport::Health(intent.generation, None);
            (intent.generation == machine.boot.generation)
                .then(|| (machine.boot.address.clone(), report))
        })
    }

    /// Applies a Swarm request on the leader.
    pub(crate) fn apply_to_swarm(&mut self, action: &Action) -> Result<(), CallError> {
        let now = self.now;
        match action {
            Action::SetAvailability {
                node,
                version,
                availability,
            } => {
                let key = self.find_node(node)?;
                self.change_node(key, *version, |entry| {
                    let differs = entry.availability != *availability;
                    if differs {
                        entry.availability = *availability;
                        entry.availability_since = now;
                    }
                    differs
                })?;
            }
            Action::SetLabels {
                node,
                version,
                labels,
            } => {
                let key = self.find_node(node)?;
                self.change_node(key, *version, |entry| {
                    let differs = *entry.labels != *labels;
                    entry.labels = labels.clone().into();
                    differs
                })?;
            }
            Action::SetRole {
                node,
                version,
                role,
            } => {
                let (voters, key) = (&self.swarm.voters, self.find_node(node)?);
                if *role == NodeRole::Worker && voters.len() == 1 && voters.contains(&key) {
                    let why = format!("node {node} is the last manager of the Swarm");
                    return Err(refusal(ErrorClass::Fatal, "FailedPrecondition", why));
                }
                let has_changed = self.change_node(key, *version, |entry| {
                    std::mem::replace(&mut entry.role, *role) != *role
                })?;
                if has_changed {
                    self.schedule_with_jitter(self.settings.role_time, Timer::RoleSettles(key));
                }
            }
            Action::RemoveNode { node, force } => {
                let key = self.find_node(node)?;
                if self.swarm.voters.contains(&key) {
                    let why = format!("node {node} is a manager. Demote it before removing it");
                    return Err(refusal(ErrorClass::NotYet, "FailedPrecondition", why));
                }
                if !force && self.reported_state(key, &self.swarm.entries[&key]) != NodeState::Down
                {
                    let why = format!("node {node} is not down and cannot be removed");
                    return Err(refusal(ErrorClass::NotYet, "FailedPrecondition", why));
                }
                self.remove_entry(key);
            }
            _ => {
                let why = "unsupported Swarm request";
                return Err(refusal(ErrorClass::Fatal, "Unimplemented", why));
            }
        }
        Ok(())
    }

    fn find_node(&self, node: &NodeId) -> Result<Key, CallError> {
        let key = node_key(node).filter(|key| self.swarm.entries.contains_key(key));
        key.ok_or_else(|| {
            let why = format!("node {node} does not exist in the Swarm");
            refusal(ErrorClass::Fatal, "NotFound", why)
        })
    }

    /// Changes this version of a node, and returns false if it was already so.
    fn change_node(
        &mut self,
        node: Key,
        version: u64,
        change: impl FnOnce(&mut Entry) -> bool,
    ) -> Result<bool, CallError> {
        let entry = self.swarm.entries.get_mut(&node);
        let entry = entry
            .filter(|entry| entry.version == version)
            .ok_or_else(|| refusal(ErrorClass::NotYet, "Unknown", "update out of sequence"))?;
        let has_changed = change(entry);
        if has_changed {
            self.swarm.renew_version(node);
            self.touch();
        }
        Ok(has_changed)
    }
}

/// Returns the error of a refused request.
pub fn refusal(class: ErrorClass, code: &str, message: impl Into<String>) -> CallError {
    CallError {
        class,
        code: code.to_owned(),
        message: message.into(),
    }
}
