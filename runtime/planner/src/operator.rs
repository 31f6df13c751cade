//! Plans of the operator's process: create the first machines, recover managers if none can lead,
//! and destroy a cluster.
//!
//! Once a volume is formed, only the Swarm leader creates anything else.

pub(crate) mod bootstrap;
pub(crate) mod change;
pub(crate) mod restore;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kit_model::{
    Action, Address, Approval, BlockedCondition, ClusterState, ClusterUid, Condition, Difference,
    Generation, Inventory, Machine, MachineChange, MachineId, MachineState, ManagerState,
    MemberSpec, Now, Plan, ResourceSpec, Spec, Step, SwarmView, Token, VolumeSpec, VolumeState,
    labels_of,
};

use crate::observation::members::ObservedState;
use crate::observation::quorum::majority;
use crate::reconcile_state::retries::RetryTracker;
use crate::repair::{self, LostMachine, RepairStep};
use crate::step::waits;

/// Next step of a resource, volume or member: a request with its reason, nothing, or the condition
/// that it waits for.
pub(crate) type NextStep = Result<Option<(Action, String)>, Condition>;

/// Next steps of a destruction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TeardownPlan {
    /// Machines to terminate, and the conditions that they wait for.
    pub machines: Plan,
    /// Resources to remove, in this order. Empty while any machine exists.
    pub resources: Vec<Address>,
}

/// Returns true if the Swarm was ever initialized: a volume has the write-once tag.
#[must_use]
pub fn is_formed(inventory: &Inventory) -> bool {
    inventory.volumes.iter().any(|volume| volume.formed)
}

/// Input of one plan for the managers' machines.
pub struct OperatorPlanner<'a> {
    pub spec: &'a Spec,
    pub uid: &'a ClusterUid,
    pub inventory: &'a Inventory,
    /// The earlier requests of this process.
    pub retries: &'a mut RetryTracker,
    pub now: Now,
}

impl OperatorPlanner<'_> {
    /// Plans the declared resources. The plan is empty once all are ready.
    pub(crate) fn create_resources(&self, generation: Generation) -> Plan {
        let mut plan = Plan::default();
        for resource in &self.spec.resources {
            let token = Token::of_generation(self.uid, &resource.address, generation);
            let next = resource_step(self.spec, self.inventory, resource, false, token);
            add(&mut plan, &resource.address, next);
        }
        plan
    }

    pub(crate) fn volume_step(&mut self, address: &Address, generation: Generation) -> NextStep {
        let Some(VolumeSpec {
            member, properties, ..
        }) = self.spec.volume(address)
        else {
            return Ok(None);
        };
        match self
            .inventory
            .volume_of(address)
            .map(|volume| &volume.state)
        {
            Some(VolumeState::Available | VolumeState::Held(_)) => Ok(None),
            Some(VolumeState::Creating | VolumeState::Unknown) => Err(Condition::VolumeCreating),
            None => send(
                Action::CreateVolume {
                    address: address.clone(),
                    generation,
                    properties: Arc::new(properties.clone()),
                    machine: Arc::clone(&member.machine),
                    ip: member.ip,
                    snapshot: None,
                    token: self.retries.token(
                        address,
                        Token::of_volume(self.uid, address, generation),
                        self.now,
                    ),
                },
                self.inventory
                    .wording()
                    .choose("none exists yet", "it is new in the cluster"),
            ),
        }
    }

    /// Returns the step, or the time of its next attempt.
    pub(crate) fn unless_pending(&self, address: &Address, action: Action, why: &str) -> NextStep {
        self.retries.may_send(address, &action, self.now)?;
        send(action, why)
    }

    /// Plans the recovery of all managers, when too few of them run or know the Swarm: starts stopped
    /// ones, and creates missing ones at their IP addresses with their volumes. Running managers are no
    /// reason to stop, because they may have lost their state.
    ///
    /// `absent` has the members without a machine in two complete listings a minute apart.
    #[must_use]
    pub fn recover(self, absent: &BTreeSet<Address>) -> Plan {
        self.recover_after(absent, None)
    }

    /// Plans the restart of a destroyed cluster that kept its volumes: its resources, then its managers
    /// as in [`Self::recover`]. The leader creates everything else.
    #[must_use]
    pub fn restart(self, absent: &BTreeSet<Address>) -> Plan {
        let Self {
            spec, inventory, ..
        } = self;
        if !inventory.complete {
            return waits(Condition::PartialListing);
        }
        // The last machine of the first manager distinguishes one restart from another.
        let swarm = SwarmView::default();
        let observed = ObservedState::new(spec, inventory, &swarm);
        let last = match spec.seed().map(|seed| observed.member(&seed.address)) {
            Some(seed) if let Some(dead) = seed.dead() => dead.id.clone(),
            Some(seed) if let Some(volume) = seed.volume() => {
                repair::unlisted_machine(volume, spec)
            }
            _ => MachineId::new(""),
        };
        let mut plan = Plan::default();
        for resource in &spec.resources {
            let token = Token::of_recovery(self.uid, &resource.address, &last, &resource.content);
            let token = self.retries.token(&resource.address, token, self.now);
            let next = resource_step(spec, inventory, resource, false, token);
            add(&mut plan, &resource.address, next);
        }
        if plan == Plan::default() {
            self.recover(absent)
        } else {
            plan
        }
    }

    /// Plans a recovery. `terminated` is the machine of an only manager that the cluster state names.
    fn recover_after(self, absent: &BTreeSet<Address>, terminated: Option<&MachineId>) -> Plan {
        let Self {
            spec, inventory, ..
        } = self;
        if !inventory.complete {
            return waits(Condition::PartialListing);
        }
        if !is_formed(inventory) {
            return waits(Condition::NotFormed);
        }
        let mut plan = Plan::default();
        let swarm = SwarmView::default();
        let observed = ObservedState::new(spec, inventory, &swarm);
        self.retries
            .note_created(|address, token| observed.created_with(address, token));
        let (existing, missing): (Vec<_>, Vec<_>) =
            managers(spec).partition(|manager| observed.member(&manager.address).has_machine());
        let lacks_a_voter = missing
            .iter()
            .filter_map(|manager| observed.member(&manager.address).volume())
            .any(|volume| volume.formed);
        for manager in existing.into_iter().chain(missing) {
            let address = &manager.address;
            let member = observed.member(address);
            let dead = member.dead();
            let mut next_step = || {
                let volume = member.volume().ok_or(Condition::VolumeDeleted {
                    has_snapshots: false,
                });
                if !member.has_machine() {
                    // A manager that died before its volume was tagged may have state. One without any
                    // known machine probably never joined, so it comes last, or the leader creates it.
                    let is_formed = volume.clone()?.formed;
                    let is_gone = dead.is_some()
                        || (absent.contains(address) && (is_formed || !lacks_a_voter));
                    if !is_formed && !is_gone {
                        return Ok(None);
                    }
                    if !is_gone {
                        let at = inventory.at.boot;
                        return Err(Condition::ConfirmingAbsence {
                            seen_at: at,
                            until: at,
                        });
                    }
                }
                let mut lost = match repair::next_step(
                    member,
                    manager.ip,
                    manager.volume.is_some(),
                    inventory,
                )? {
                    RepairStep::Send(action, why) => return send(action, &why),
                    RepairStep::Done => return Ok(None),
                    RepairStep::Create => LostMachine::of(dead, volume?, spec),
                };
                if let (Some(terminated), None) = (terminated, dead) {
                    // Without the listed machine, the request has another generation, and so needs
                    // another token.
                    lost.id = MachineId::new(format!("{terminated} unlisted"));
                }
                let loss = dead.map_or("machine is gone".into(), |dead| {
                    format!("{} is terminated", dead.id)
                });
                let loss = inventory.wording().choose(&*loss, "Docker is stopped");
                let why = format!("{loss} and the Swarm has no leader");
                match repair::recreate(self.uid, spec, address, &lost, self.retries, self.now) {
                    Some(action) => self.unless_pending(address, action, &why),
                    None => Ok(None),
                }
            };
            add(&mut plan, address, next_step());
        }
        plan
    }

    /// Plans the replacement of the only manager, after an operator approved the outage: terminates its
    /// machine, then recovers the member. Returns `None` if the cluster state has no machine for it to
    /// terminate.
    ///
    /// `state` is the last one that could be read; there is none until the manager is back.
    #[must_use]
    pub fn outage(self, state: &ClusterState, absent: &BTreeSet<Address>) -> Option<Plan> {
        let [address] = self.spec.managers() else {
            return None;
        };
        let pending = &state.operations.get(address)?.pending_termination;
        let is_approved = state.approvals.contains(&Approval::Outage(address.clone()));
        if pending.is_empty() || state.destroying || state.paused.is_some() || !is_approved {
            return None;
        }
        // Managers may have joined since the approval. Until they are removed, this is not the only
        // one.
        let mut members = self
            .inventory
            .live_machines()
            .map(|machine| &machine.ownership.address);
        if members.any(|other| other != address && other.group() == address.group()) {
            return None;
        }
        let mut machines = self.inventory.live_machines_of(address);
        let Some(machine) = machines.find(|machine| pending.contains(&machine.id)) else {
            return Some(self.recover_after(absent, pending.last()));
        };
        let mut plan = Plan::default();
        let next = match machine.state {
            MachineState::ShuttingDown | MachineState::Unknown => {
                repair::check_running(machine).map(|()| None)
            }
            // It may lack another manager.
            _ if !self.inventory.complete => Err(Condition::PartialListing),
            _ => send(terminate(machine), "the outage was approved"),
        };
        add(&mut plan, address, next);
        Some(plan)
    }
}

fn managers(spec: &Spec) -> impl Iterator<Item = &MemberSpec> {
    spec.managers()
        .iter()
        .filter_map(|address| spec.members.get(address))
}

fn send(action: Action, why: &str) -> NextStep {
    Ok(Some((action, why.to_owned())))
}

pub(crate) fn terminate(machine: &Machine) -> Action {
    Action::TerminateMachine {
        machine: machine.id.clone(),
    }
}

/// Adds a step to the plan.
pub(crate) fn add(plan: &mut Plan, address: &Address, next: NextStep) {
    match next {
        Ok(None) => {}
        Ok(Some((action, why))) => plan.steps.push(Step {
            address: address.clone(),
            action,
            why,
        }),
        Err(reason) => plan.blocked.push(BlockedCondition {
            address: Some(address.clone()),
            reason,
        }),
    }
}

/// Plans the resources of a new revision, before it is committed: creates missing ones, and changes
/// resources and volumes with another configuration. `committed` is the revision that it replaces.
/// Changed volumes and machines, and the corrections of `differences`, are always part of the plan.
#[must_use]
pub fn update_resources(
    committed: &Spec,
    spec: &Spec,
    uid: &ClusterUid,
    inventory: &Inventory,
    differences: &[Difference],
) -> Plan {
    let drifted = BTreeSet::from_iter(differences.iter().map(|difference| &difference.address));
    let mut plan = Plan::default();
    for wanted in spec.volumes() {
        if committed
            .volume(&wanted.address)
            .is_some_and(|before| before.properties != wanted.properties)
            && let Some(volume) = inventory.volume_of(&wanted.address)
        {
            let properties = Arc::new(wanted.properties.clone());
            let action = Action::ChangeVolume {
                volume: volume.id.clone(),
                properties,
            };
            add(
                &mut plan,
                &wanted.address,
                send(action, "its configuration changed"),
            );
        }
    }
    plan.steps
        .extend(change_machines(committed, spec, inventory, &drifted));
    for resource in &spec.resources {
        let live = inventory.resource(&resource.address);
        let changes = live.is_some_and(|live| {
            live.ready && (live.content != resource.content || drifted.contains(&resource.address))
        });
        // The ID tells one change from another, and from a creation.
        let former = live.map_or("", |live| live.content.as_str());
        let token = Token::of_recovery(
            uid,
            &resource.address,
            &MachineId::new(former),
            &resource.content,
        );
        let next = resource_step(spec, inventory, resource, changes, token);
        add(&mut plan, &resource.address, next);
    }
    // A machine can only get a firewall that exists. Other resources change after the machines, so
    // that a port which moves from the network to a firewall stays open.
    plan.steps.sort_by_key(|step| match &step.action {
        Action::CreateResource {
            instance,
            changes: false,
            ..
        } => ![".Firewall", ".SecurityGroup"]
            .iter()
            .any(|kind| instance.kind.ends_with(kind)),
        _ => true,
    });
    plan
}

/// Number of machines in one change. Most providers send a request for each.
const MAX_CHANGED: usize = 10;

/// True if the provider must change the running machine of a member or slot.
#[must_use]
pub fn has_new_settings(committed: &Spec, spec: &Spec, address: &Address) -> bool {
    let machines = committed.machine_of(address).zip(spec.machine_of(address));
    machines.is_some_and(|(before, after)| {
        kit_model::changes_in_place(before, after).any(|field| {
            [
                "labels",
                "tags",
                "cpus",
                "memory",
                "firewalls",
                "security_groups",
            ]
            .contains(&field)
        })
    })
}

/// Plans the changes in place of the machines that `spec` does not replace.
fn change_machines(
    committed: &Spec,
    spec: &Spec,
    inventory: &Inventory,
    drifted: &BTreeSet<&Address>,
) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for Machine {
        id,
        ownership,
        state,
        ..
    } in inventory.live_machines()
    {
        let address = &ownership.address;
        let (Some(machine), Some(content)) = (spec.machine_of(address), spec.content_of(address))
        else {
            continue;
        };
        let stays = *content == ownership.content
            || (committed.is_current(ownership) && committed.content_of(address) == Some(content));
        let differs = drifted.contains(address) || has_new_settings(committed, spec, address);
        if !stays || !differs || *state == MachineState::ShuttingDown {
            continue;
        }
        let labels = labels_of(machine);
        let former = committed
            .machine_of(address)
            .into_iter()
            .flat_map(|before| labels_of(before).into_keys());
        let own = Arc::new(MachineChange {
            machine: Arc::clone(machine),
            removed_labels: former.filter(|name| !labels.contains_key(name)).collect(),
            content: (*content != ownership.content).then(|| content.clone()),
        });
        let group = Address::from(address.group());
        match steps
            .iter_mut()
            .rfind(|step| step.address == group)
            .map(|step| &mut step.action)
        {
            Some(Action::ChangeMachines { machines, change })
                if *change == own && machines.len() < MAX_CHANGED =>
            {
                machines.push(id.clone())
            }
            _ => steps.push(Step {
                address: group,
                action: Action::ChangeMachines {
                    machines: vec![id.clone()],
                    change: own,
                },
                why: "their settings differ from the file".to_owned(),
            }),
        }
    }
    steps
}

/// Creates a resource. One that is ready is left alone, unless it `changes`.
fn resource_step(
    spec: &Spec,
    inventory: &Inventory,
    resource: &ResourceSpec,
    changes: bool,
    token: Token,
) -> NextStep {
    let is_pending = |address: &&Address| {
        spec.resource(address).is_some()
            && inventory.resource(address).is_none_or(|live| !live.ready)
    };
    let why = match inventory.resource(&resource.address) {
        Some(_) if changes => "it differs from the file",
        Some(live) if live.ready => return Ok(None),
        _ if let Some(address) = resource.depends_on.iter().find(is_pending).cloned() => {
            return Err(Condition::DependsOn { address });
        }
        // It may need several requests, and an earlier process may have sent the first ones.
        Some(_) => "not finished yet",
        None => "none exists yet",
    };
    let action = Action::CreateResource {
        address: resource.address.clone(),
        instance: Arc::clone(&resource.instance),
        content: resource.content.clone(),
        changes,
        token,
    };
    send(action, why)
}

/// Plans a destruction, after it is committed and the last lease has expired. Volumes are never
/// part of it.
#[must_use]
pub fn plan_teardown(spec: &Spec, inventory: &Inventory) -> TeardownPlan {
    let mut plan = TeardownPlan::default();
    if !inventory.complete {
        plan.machines = waits(Condition::PartialListing);
        return plan;
    }
    let why = "the cluster is being destroyed";
    for machine in inventory.live_machines() {
        let next = match machine.state {
            MachineState::ShuttingDown => repair::check_running(machine).map(|()| None),
            _ => send(terminate(machine), why),
        };
        add(&mut plan.machines, &machine.ownership.address, next);
    }
    for machine in &inventory.unfinished {
        let action = Action::DiscardMachine {
            machine: machine.id.clone(),
        };
        add(&mut plan.machines, &machine.address, send(action, why));
    }
    if plan.machines == Plan::default() {
        plan.resources
            .extend(inventory.resources.iter().map(|live| live.address.clone()));
        plan.resources.sort_by_key(|address| {
            Reverse(
                spec.resources
                    .iter()
                    .position(|resource| resource.address == *address),
            )
        });
    }
    plan
}

/// Remedy for a Swarm without a leader because the certificates of its managers have expired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ForceNewCluster {
    /// None is needed: a majority has valid certificates, or the Swarm has a leader.
    NotNeeded,
    /// Too few managers answer to know the newest state.
    TooFewAnswer,
    /// These managers' certificates expired by their own clocks alone: the clocks are wrong.
    WrongClocks(Vec<Address>),
    /// A majority of the certificates expired. The Swarm can be started again from any of these
    /// managers: no other one has a newer state.
    From(Vec<Address>),
}

/// Decides from which managers `docker swarm init --force-new-cluster` may restart a Swarm with
/// `voters` managers. `states` has those that answered, and `now_s` is the operator's own time in
/// seconds since 1970.
///
/// Docker keeps only the entries that the log of this manager records as committed. The last entry
/// of a log says nothing.
#[must_use]
pub fn force_new_cluster(
    voters: u32,
    states: &BTreeMap<Address, ManagerState>,
    now_s: u64,
) -> ForceNewCluster {
    let needed = majority(voters) as usize;
    if states.values().any(|state| state.has_leader) {
        return ForceNewCluster::NotNeeded;
    }
    let logs = states.values().filter_map(|state| state.committed);
    if logs.clone().count() < needed {
        return ForceNewCluster::TooFewAnswer;
    }
    let valid = states
        .values()
        .filter(|state| state.committed.is_some() && !state.is_expired())
        .count();
    if valid >= needed {
        return ForceNewCluster::NotNeeded;
    }

    let of = |is: &dyn Fn(&ManagerState) -> bool| -> Vec<Address> {
        states
            .iter()
            .filter(|(_, state)| is(state))
            .map(|(address, _)| address.clone())
            .collect()
    };
    let has_wrong_clock = of(&|state| state.is_expired() && state.expires_s > now_s);
    if !has_wrong_clock.is_empty() {
        return ForceNewCluster::WrongClocks(has_wrong_clock);
    }
    let newest = logs.max();
    ForceNewCluster::From(of(&|state| state.committed == newest))
}

/// Returns the cluster state with the approval that `members` may join as new nodes on their
/// volumes.
#[must_use]
pub fn allow_rejoin(state: &ClusterState, members: &[Address]) -> ClusterState {
    let mut next = state.clone();
    next.approvals
        .extend(members.iter().cloned().map(Approval::Rejoin));
    next
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_and_changed_resources_are_sent_before_a_commit() {
        let resource = |address: &str, content: &str| ResourceSpec {
            address: address.into(),
            instance: Arc::new(kit_graph::Instance {
                kind: "sim.Network".to_owned(),
                properties: [].into_iter().collect(),
            }),
            content: content.into(),
            depends_on: Vec::new(),
        };
        let live = |address: &str, content: &str| kit_model::LiveResource {
            id: address.into(),
            address: address.into(),
            content: content.into(),
            ready: true,
        };
        let spec = Spec {
            cluster: "demo".to_owned(),
            revision: "r".into(),
            provider: kit_graph::Instance {
                kind: "sim.Provider".to_owned(),
                properties: [].into_iter().collect(),
            },
            leader: None,
            resources: vec![
                resource("new", "1"),
                resource("changed", "2"),
                resource("same", "1"),
            ],
            groups: BTreeMap::new(),
            members: BTreeMap::new(),
            monitoring: kit_model::Monitoring::default(),
            moves: Default::default(),
            overlay_pool: None,
            swarm: kit_model::SwarmSettings::default(),
            backup: None,
            fingerprints: BTreeMap::new(),
        };
        let resources = vec![live("changed", "1"), live("same", "1"), live("former", "1")];
        let inventory = Inventory {
            resources,
            complete: true,
            ..Inventory::default()
        };
        let plan = update_resources(&spec, &spec, &"u".into(), &inventory, &[]);
        let sent: Vec<_> = plan
            .steps
            .iter()
            .map(|step| (step.address.as_str(), step.action.verb()))
            .collect();
        assert_eq!(
            sent,
            [("new", "create resource"), ("changed", "change resource")]
        );
    }

    const NOW_S: u64 = 1_000_000;
    const DAY_S: u64 = 86_400;

    /// A manager with this number of committed entries, and a certificate that is valid for this
    /// number of days.
    fn manager(committed: u64, days: i64) -> ManagerState {
        let expires_s = NOW_S.saturating_add_signed(days * 86_400);
        ManagerState {
            node: "n".into(),
            expires_s,
            clock_s: NOW_S,
            committed: Some(committed),
            has_leader: false,
        }
    }

    fn decided(states: &[ManagerState]) -> ForceNewCluster {
        let states = states.iter().enumerate().map(|(n, state)| {
            (
                format!("managers.m{}", n + 1).as_str().into(),
                state.clone(),
            )
        });
        force_new_cluster(3, &states.collect(), NOW_S)
    }

    fn from(members: &[&str]) -> ForceNewCluster {
        ForceNewCluster::From(
            members
                .iter()
                .map(|member| Address::from(*member))
                .collect(),
        )
    }

    #[test]
    fn manager_that_knows_most_commits_restarts_the_swarm() {
        let (m1, m2, m3) = (manager(78, -9), manager(80, -1), manager(79, -5));
        assert_eq!(
            decided(&[m1.clone(), m2.clone(), m3.clone()]),
            from(&["managers.m2"])
        );
        assert_eq!(
            decided(&[m2.clone(), m2.clone(), m1.clone()]),
            from(&["managers.m1", "managers.m2"])
        );
        // The others are a majority.
        assert_eq!(decided(&[m1.clone(), m3]), from(&["managers.m2"]));
        let lost = ManagerState {
            committed: None,
            ..m2
        };
        assert_eq!(decided(&[m1.clone(), lost]), ForceNewCluster::TooFewAnswer);
        assert_eq!(decided(&[m1]), ForceNewCluster::TooFewAnswer);
    }

    #[test]
    fn valid_majority_needs_no_restart() {
        let (valid, expired) = (manager(90, 1), manager(95, -1));
        assert_eq!(
            decided(&[valid.clone(), valid.clone(), expired.clone()]),
            ForceNewCluster::NotNeeded
        );
        assert_eq!(
            decided(&[valid, expired.clone(), expired.clone()]),
            from(&["managers.m2", "managers.m3"])
        );
        let led = ManagerState {
            has_leader: true,
            ..expired.clone()
        };
        assert_eq!(
            decided(&[led, expired.clone(), expired]),
            ForceNewCluster::NotNeeded
        );
    }

    #[test]
    fn wrong_clock_restarts_nothing() {
        let ahead = |days: u64| ManagerState {
            clock_s: NOW_S + 2000 * DAY_S,
            ..manager(90, i64::try_from(days).unwrap())
        };
        let wrong = ForceNewCluster::WrongClocks(vec!["managers.m1".into(), "managers.m2".into()]);
        assert_eq!(decided(&[ahead(30), ahead(60), manager(90, 30)]), wrong);
        // Expired by both clocks.
        assert_eq!(
            decided(&[manager(90, -1), manager(91, -1)]),
            from(&["managers.m2"])
        );
    }
}
