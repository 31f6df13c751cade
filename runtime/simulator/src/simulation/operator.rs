//! The operator: creates the cluster, commits changes, and does what Kit leaves to a person.

mod creation;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Action, Address, Authority, BlockedCondition, BootInstant, Call, CallId, ClusterState, Commit,
    CommitResult, Condition, Consent, Inventory, Kitc, Leadership, MEMBER_LABEL, MachineState,
    MoveObstacle, Node, NodeId, NodeState, Now, Outcome, Plan, SnapshotId, Spec, Timestamp,
    Versioned,
};
use kit_planner::{
    OperatorPlanner, Resume, RetryTracker, Specs, commit_revision, order, pause, resume,
    rollback_target,
};
use kit_sim::{CloudFault, NodeChange, Sender};

use super::scheduler::{NO_SUITABLE_NODE, RestoreProgress};
use super::{Simulation, Task};
use crate::cluster::ClusterChanges;
use crate::fault::FaultKind;
use crate::history::{Actor, Purpose, SentCall, View};
use crate::run::{CONVERGENCE_BOUND, TimelineActor};

/// Interval of the checks while the cluster is created.
const BOOTSTRAP_EVERY: Duration = Duration::from_secs(2);
/// Interval while a change is committed.
const COMMIT_EVERY: Duration = Duration::from_secs(3);
/// Interval at other times.
const WATCH_EVERY: Duration = Duration::from_secs(20);
/// Number of checks with the same problem before the operator acts.
const CHECKS_BEFORE_ACTING: u32 = 3;
/// Number of checks without a leader before the operator recovers the Swarm. Controllers have ten
/// minutes for it.
const CHECKS_BEFORE_RECOVERING: u32 = 30;
/// Time after the last fault from which the operator orders the repairs that a mass failure holds
/// back.
const MASS_FAILURE_PATIENCE: Duration = Duration::from_mins(10);
/// Usual latency of a request.
const CALL_LATENCY: Duration = Duration::from_millis(120);

/// Change that the operator commits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Change {
    Commit(ClusterChanges),
    Rollback,
    Pause,
    PauseMember(Address),
    Reboot,
    Resume(ResumeOptions),
    Order(Address, Option<SnapshotId>),
    /// The end of `kitc restore` for one service, on this node of a member.
    Restored(Address, NodeId, String),
}

/// Options of `kitc resume`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ResumeOptions {
    address: Option<Address>,
    permission: Option<Permission>,
}

/// Harm that the operator allows with `kitc resume`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Permission {
    /// The loss of the data of these services.
    DataLoss(BTreeSet<String>),
    Rejoin,
    Outage,
    /// An update goes on without the tasks that have no room, as after `kitc apply --allow-outage`.
    FewerTasks,
    ReplaceVolume,
}

impl From<Option<Address>> for ResumeOptions {
    fn from(address: Option<Address>) -> Self {
        Self {
            address,
            permission: None,
        }
    }
}

/// State of the operator.
#[derive(Debug, Clone, Default)]
pub(super) struct Operator {
    edition: ClusterChanges,
    /// Changes to commit, in order.
    pub(super) changes: VecDeque<Change>,
    /// Problems that need an operator, and the number of checks with each.
    problems: BTreeMap<ResumeOptions, u32>,
    /// Number of checks without a leader.
    leaderless: u32,
    is_recovering: bool,
    has_reason_to_recover: bool,
    /// Last cluster state with the only manager's machine as pending termination.
    outage: Option<Arc<ClusterState>>,
    /// Promoted worker on which Docker is being restarted.
    stopped_engine: Option<Address>,
    calls: u64,
    retries: RetryTracker,
    /// Further commands that create the cluster at the same time.
    other_applies: Vec<creation::Apply>,
    /// Time at which the operator repeats the command that was killed.
    applies_again_at: Timestamp,
    pub(super) is_formed: bool,
    requests_in_flight: usize,
}

impl Operator {
    /// Changes the file of the cluster, and commits it.
    pub(super) fn change(&mut self, change: impl FnOnce(&mut ClusterChanges)) {
        change(&mut self.edition);
        self.changes.push_back(Change::Commit(self.edition));
    }

    /// True if nothing is left to do.
    pub(super) fn is_done(&self) -> bool {
        self.is_formed
            && self.changes.is_empty()
            && !self.is_recovering
            && self.requests_in_flight == 0
    }
}

impl Simulation {
    /// Schedules the operator's next check, and cancels an earlier one.
    pub(super) fn check_as_operator(&mut self, wait: Duration) {
        self.tasks.cancel(|task| matches!(task, Task::Operator));
        self.schedule(self.at + wait, Task::Operator);
    }

    /// Lets the operator check the cluster and act.
    pub(super) fn operate(&mut self) {
        self.note_check();
        if !self.operator.is_formed {
            self.attend_to_hosts(false);
            self.create_cluster();
            return self.check_as_operator(BOOTSTRAP_EVERY);
        }
        self.check_status();
        let is_asked_to_recover = self.attend_to_hosts(true);
        if let Some(change) = self.operator.changes.front().cloned() {
            self.commit_change(&change);
        }
        self.solve_problems();
        self.demote_leading_worker();
        self.remove_unmanaged_node();
        self.replace_only_manager();
        if self.operator.outage.is_none() {
            self.recover_swarm(is_asked_to_recover);
        }
        let operator = &self.operator;
        let is_busy =
            !operator.changes.is_empty() || operator.is_recovering || operator.outage.is_some();
        let is_waiting = self.at > self.faults_over_at + CONVERGENCE_BOUND
            && self
                .blocked()
                .iter()
                .all(|blocked| blocked.reason.is_postponed());
        if let Some(left) = self.time_to_window() {
            // The leader's clock may be slow.
            self.window_opens_at = self.at + left + left / 50;
        }
        // The operator checks less often until a window opens.
        let pause = self
            .time_to_window()
            .filter(|_| is_waiting)
            .map_or(WATCH_EVERY, |left| WATCH_EVERY.max(left / 4));
        self.check_as_operator(if is_busy { COMMIT_EVERY } else { pause });
    }

    fn planner<'a>(&'a mut self, spec: &'a Spec, inventory: &'a Inventory) -> OperatorPlanner<'a> {
        OperatorPlanner {
            now: self.operator_now(),
            spec,
            uid: &self.uid,
            inventory,
            retries: &mut self.operator.retries,
        }
    }

    pub(super) fn list_as_operator(&mut self) -> Option<Arc<Inventory>> {
        self.list(&Sender::Operator, Now::default()).ok()
    }

    /// Time on the operator's machine.
    pub(super) fn operator_now(&self) -> Now {
        Now {
            boot: BootInstant::from_millis(self.at.as_millis()),
            ..Now::default()
        }
    }

    fn send_as_operator(&mut self, plan: Plan, inventory: &Arc<Inventory>, purpose: Purpose) {
        let mut arrival = self.at;
        for step in plan.steps {
            let now = self.operator_now();
            if self
                .operator
                .retries
                .may_send(&step.address, &step.action, now)
                .is_err()
            {
                continue;
            }
            arrival += self.random.latency(CALL_LATENCY);
            if matches!(purpose, Purpose::Bootstrap) && !self.apply_sends(&step.address, arrival) {
                break;
            }
            self.operator.calls += 1;
            self.log(
                TimelineActor::Operator,
                "step",
                Some(&step.address),
                format!("{}: {}", step.action.verb_in(inventory.wording()), step.why),
            );
            let call = operator_call(CallId(self.operator.calls), step.address, step.action);
            self.operator.retries.sent(&call, now, &self.policy);
            let view = View {
                inventory: Some(Arc::clone(inventory)),
                ..View::default()
            };
            let sent = SentCall {
                at: self.at,
                by: Actor::Operator(purpose),
                step: self.cloud.next_step(&call.action),
                call,
                view,
            };
            self.note_sent(&sent);
            self.operator.requests_in_flight += 1;
            self.deliver(arrival, sent, 0, None);
        }
    }

    /// Records the result of an operator's request.
    pub(super) fn note_answer(&mut self, call: &Call, outcome: Outcome) {
        self.operator.requests_in_flight = self.operator.requests_in_flight.saturating_sub(1);
        let now = self.operator_now();
        self.operator
            .retries_of(call.id)
            .answered(call, &outcome, now, &self.policy);
        if let Outcome::Refused(error) = outcome {
            let verb = call.action.verb_in(self.cluster.wording());
            self.log(
                TimelineActor::Operator,
                "refused",
                Some(&call.address),
                format!("{verb} was refused: {error}"),
            );
        }
    }

    /// Reads the cluster state through a manager that reports itself as leader.
    fn read_state(&self) -> Option<(Address, Versioned<Arc<ClusterState>>)> {
        let mut managers = self.cluster.managers().iter();
        let via = managers.find(|member| self.cloud.leadership(member) == Leadership::Leader)?;
        Some((via.clone(), self.cloud.cluster_state(via).ok()??))
    }

    fn commit_change(&mut self, change: &Change) {
        self.touch();
        let Some((via, state)) = self.read_state() else {
            return;
        };
        let Some((next, what)) = self.changed_state(change, &state.value) else {
            // It is already committed, or no longer possible. The operator notices if a former
            // leader has shown an old state.
            if self.cloud.leader().as_ref() == Some(&via) {
                self.operator.changes.pop_front();
            }
            return;
        };
        if matches!(
            change,
            Change::Commit(_)
                | Change::Rollback
                | Change::Reboot
                | Change::Order(..)
                | Change::Resume(_)
        ) {
            self.read_forecast(&next);
        }
        // A commit without an answer may still take effect.
        if let Change::Order(member, Some(_))
        | Change::Resume(ResumeOptions {
            address: Some(member),
            permission: Some(Permission::ReplaceVolume),
        }) = change
        {
            let open = state.value.operations.get(member);
            self.history
                .released_generations
                .extend(open.map(|it| (member.clone(), it.generation)));
            self.history.released_volumes.extend(
                self.cloud
                    .volumes_at(member)
                    .map(|volume| volume.id.clone()),
            );
        }
        if let CommitResult::Committed(_) = self.cloud.write_state(&via, Some(state.version), &next)
        {
            self.operator.changes.pop_front();
            match change {
                Change::Commit(_) | Change::Rollback => {
                    self.wanted = Arc::clone(&self.history.specs[&next.revision]);
                }
                Change::Resume(ResumeOptions {
                    address: Some(address),
                    ..
                }) => _ = self.history.creations.remove(address),
                Change::Resume(ResumeOptions {
                    permission: None, ..
                }) => self.history.creations.clear(),
                _ => {}
            }
            self.log(TimelineActor::Operator, "commit", None, what);
        }
        self.track_commits();
    }

    /// Returns the result of a command, or shows in the timeline why Kit has refused it.
    fn unless_refused<T>(&mut self, result: Result<T, kit_planner::ChangeRefused>) -> Option<T> {
        if let Err(why) = &result {
            let what = format_args!("Kit refuses the command: {why}");
            self.add_line(
                TimelineActor::Operator,
                "refused",
                kit_model::Level::Warn,
                None,
                what,
            );
        }
        result.ok()
    }

    /// Returns the cluster state that `kitc apply` would commit for `new`.
    fn with_revision(
        &mut self,
        state: &ClusterState,
        committed: &Spec,
        new: &Spec,
    ) -> Option<ClusterState> {
        let next = self.unless_refused(commit_revision(state, &state.revision, committed, new))?;
        Some(next.signed(Commit {
            by: "operator".to_owned(),
            at: self.at,
        }))
    }

    /// Returns the changed cluster state, and a description.
    fn changed_state(
        &mut self,
        change: &Change,
        state: &ClusterState,
    ) -> Option<(ClusterState, String)> {
        let committed = self.history.specs.get(&state.revision).cloned()?;
        match change {
            Change::Commit(edition) => {
                // A former leader shows old slots, and the checks need the committed ones.
                let latest = self.history.state.as_deref().unwrap_or(state);
                let new = self.cluster.edition(*edition).scaled(latest);
                if state.revision == new.revision {
                    // It was committed, but the answer was lost.
                    self.wanted = new;
                    return None;
                }
                self.history
                    .specs
                    .insert(new.revision.clone(), Arc::clone(&new));
                let next = self.with_revision(state, &committed, &new)?;
                let updated = self.cluster.wording().choose("image", "setup");
                let what = match state.guard.stopped.is_some() && edition.image == 0 {
                    true => {
                        format!("goes back to the first {updated}, because the update has stopped")
                    }
                    false => describe(&committed, &new, updated),
                };
                Some((next, what))
            }
            Change::Rollback => {
                let revision = self.unless_refused(rollback_target(state, None))?;
                let new = self.history.specs.get(&revision).cloned()?;
                let next = self.with_revision(state, &committed, &new)?;
                Some((next, "commits the previous revision".to_owned()))
            }
            Change::Pause if state.paused.is_none() => Some((
                pause(state, "maintenance").ok()?,
                "pauses the cluster".to_owned(),
            )),
            Change::Pause => None,
            Change::Restored(member, node, service) => {
                let mut next = state.clone();
                next.confirm_restored(member, Some(node), service);
                (next != *state).then(|| (next, format!("has restored {service} on {member}")))
            }
            Change::PauseMember(member) => {
                let next = kit_planner::pause_member(state, &committed, member, "maintenance");
                Some((self.unless_refused(next)?, format!("pauses {member}")))
            }
            Change::Reboot => {
                let work = Some(kit_model::Maintenance {
                    patch: false,
                    reboot: kit_model::RebootPolicy::Always,
                });
                // The only manager is refused.
                let next = committed.groups.keys().fold(state.clone(), |state, group| {
                    kit_planner::order_maintenance(&state, &committed, &group.as_str().into(), work)
                        .unwrap_or(state)
                });
                (next != *state).then(|| (next, "orders a reboot of all hosts".to_owned()))
            }
            Change::Order(member, snapshot) => {
                self.note_replacement(member);
                let next = order(
                    state,
                    &committed,
                    member,
                    snapshot
                        .clone()
                        .map(kit_model::VolumeSource::Snapshot)
                        .as_ref(),
                );
                let next = self.unless_refused(next)?;
                let what = snapshot.as_ref().map_or("machine".to_owned(), |snapshot| {
                    format!("volume from {snapshot}")
                });
                Some((next, format!("orders a new {what} for {member}")))
            }
            Change::Resume(ResumeOptions {
                permission: Some(Permission::DataLoss(data_loss)),
                ..
            }) => {
                let mut losses = self.forecast_data(state)?;
                losses.retain(|loss| loss.is_loss() && data_loss.contains(&loss.owner));
                // A commit without an answer may still take effect.
                losses.iter().for_each(|loss| self.note_consent(loss));
                let mut next = state.clone();
                next.allow(&Consent {
                    outage: false,
                    data_loss: data_loss.clone(),
                    losses: losses
                        .iter()
                        .filter_map(kit_planner::DataEffect::loss)
                        .collect(),
                });
                let names = Vec::from_iter(data_loss.iter().cloned()).join(", ");
                (next != *state).then(|| (next, format!("gives up the data of {names}")))
            }
            Change::Resume(ResumeOptions {
                address,
                permission,
            }) => {
                let chosen = |kind| -> Vec<Address> {
                    let is_chosen = *permission == Some(kind);
                    address.iter().filter(|_| is_chosen).cloned().collect()
                };
                let what = Resume {
                    address: address.clone(),
                    replace_volumes: chosen(Permission::ReplaceVolume),
                    outages: [Permission::Outage, Permission::FewerTasks]
                        .map(chosen)
                        .concat(),
                    rejoins: chosen(Permission::Rejoin),
                };
                let mut next = resume(state, &committed, &what).ok()?;
                next.allow(&Consent {
                    outage: *permission == Some(Permission::FewerTasks),
                    ..Consent::default()
                });
                self.history.may_rejoin.extend(what.rejoins);
                let target = address
                    .as_ref()
                    .map_or("the cluster".to_owned(), ToString::to_string);
                let option = match permission {
                    Some(Permission::ReplaceVolume) => " with an empty volume",
                    Some(Permission::Outage | Permission::FewerTasks) => " and allows an outage",
                    Some(Permission::Rejoin) => " as a new node",
                    _ => "",
                };
                (next != *state).then(|| (next, format!("resumes {target}{option}")))
            }
        }
    }

    /// Returns the lines about data that `kitc apply` shows without a file.
    fn forecast_data(&mut self, state: &ClusterState) -> Option<Vec<kit_planner::DataEffect>> {
        let inventory = self.list_as_operator()?;
        let mut swarm = self.cloud.nodes(&self.cloud.leader()?).ok()?;
        self.scheduler.add_tasks(&mut swarm, true);
        let swarm = kit_planner::identify_nodes(&swarm, &inventory);
        let specs: Specs = self.history.specs.values().cloned().collect();
        Some(kit_planner::forecast(&specs, &inventory, &swarm, state, None).data)
    }

    /// Conditions that the controller on the leader reports.
    pub(super) fn blocked(&self) -> &[BlockedCondition] {
        // A leader without changes is not the lease holder.
        let leader = self.cloud.leader();
        let holder = self
            .history
            .state
            .as_ref()
            .and_then(|state| state.holder.as_ref())
            .map(|holder| &holder.member);
        let running = leader
            .as_ref()
            .or(holder)
            .and_then(|member| self.running(member));
        running.map_or(&[], |running| running.reconciler.blocked())
    }

    /// Continues `kitc restore`, with one service after another. False if no lost data has a backup.
    fn restore_held_members(&mut self) -> bool {
        let mut lost = Vec::new();
        for blocked in self.blocked() {
            if let (Some(volume), Condition::DataLost { owners }) =
                (&blocked.address, &blocked.reason)
            {
                let member = volume.owner().unwrap_or_else(|| volume.clone());
                lost.extend(owners.iter().map(|owner| (member.clone(), owner.clone())));
            }
        }
        lost.into_iter().any(
            |(member, service)| match self.continue_restore(&member, &service) {
                RestoreProgress::NoBackup => false,
                RestoreProgress::Unfinished => true,
                RestoreProgress::Complete(node) => {
                    let change = Change::Restored(member, node, service);
                    if !self.operator.changes.contains(&change) {
                        self.operator.changes.push_back(change);
                    }
                    true
                }
            },
        )
    }

    /// Resumes what has needed an operator for several checks.
    fn solve_problems(&mut self) {
        let restoring = self.restore_held_members();
        let is_over = self.at >= self.faults_over_at;
        let image = |spec: &Spec| spec.manager_group().map(|group| group.content.clone());
        let is_harmful =
            self.has_harmful_image() && image(&self.wanted) != image(self.cluster.spec());
        let problem = |blocked: &BlockedCondition| {
            let resume = |address: Option<&Address>| ResumeOptions::from(address.cloned());
            let allow = |permission| {
                Some(ResumeOptions {
                    address: blocked.address.clone(),
                    permission: Some(permission),
                })
            };
            match &blocked.reason {
                Condition::NewNode {
                    keeps_disk: true, ..
                } => allow(Permission::Rejoin),
                Condition::VolumeDeleted { .. } | Condition::NewNode { .. } => {
                    allow(Permission::ReplaceVolume)
                }
                Condition::NeedsOutage | Condition::ServiceWouldEnd { .. } => {
                    allow(Permission::Outage)
                }
                Condition::DataLost { .. } if restoring => None,
                Condition::MoveBlocked {
                    why: MoveObstacle::Failed(_),
                    ..
                } => Some(resume(None)),
                Condition::DataAtRisk { owners }
                | Condition::MoveBlocked { owners, .. }
                | Condition::DataLost { owners }
                | Condition::DataKept { owners, .. } => Some(ResumeOptions {
                    address: None,
                    permission: Some(Permission::DataLoss(owners.iter().cloned().collect())),
                }),
                _ if !is_over => None,
                Condition::WaitingForRoom {
                    is_overdue: true, ..
                } => allow(Permission::FewerTasks),
                Condition::PausedAfterFailures { failures: 0, .. }
                | Condition::StateFull { .. }
                | Condition::Paused { .. } => Some(resume(None)),
                Condition::PausedAfterFailures { .. } => Some(resume(blocked.address.as_ref())),
                Condition::UpdateStopped { because, .. } if !is_harmful => {
                    Some(resume(Some(because)))
                }
                Condition::ServiceHarmed(harm) if !is_harmful => Some(ResumeOptions {
                    address: Some(harm.address.clone()),
                    // Another attempt would find no node either.
                    permission: (harm.shortage.why.iter())
                        .any(|why| why.ends_with(NO_SUITABLE_NODE))
                        .then_some(Permission::Outage),
                }),
                _ => None,
            }
        };
        let problems: BTreeSet<ResumeOptions> = self.blocked().iter().filter_map(problem).collect();
        let is_held =
            |blocked: &&BlockedCondition| matches!(blocked.reason, Condition::MassFailure { .. });
        let member = self
            .blocked()
            .iter()
            .filter(is_held)
            .find_map(|blocked| blocked.address.clone());
        let has_stopped = self.blocked().iter().any(|blocked| {
            matches!(
                blocked.reason,
                Condition::ServiceHarmed(_) | Condition::UpdateStopped { .. }
            )
        });
        let is_due = |blocked: &&BlockedCondition| {
            is_held(blocked)
                || problem(blocked).is_some_and(|problem| {
                    self.operator.problems.get(&problem) == Some(&(CHECKS_BEFORE_ACTING - 1))
                })
        };
        if let Some(blocked) = self
            .blocked()
            .iter()
            .filter(is_due)
            .find(|blocked| !self.is_justified(blocked))
        {
            let subject = blocked
                .address
                .as_ref()
                .map_or("the cluster", Address::as_str);
            let what = format!("{subject} needs an operator: {}", blocked.reason);
            return self.report_violation("I30", what);
        }
        let operator = &mut self.operator;
        if has_stopped && is_harmful && operator.changes.is_empty() {
            operator.change(|edition| edition.image = 0);
        }
        if self.at >= self.faults_over_at + MASS_FAILURE_PATIENCE && operator.changes.is_empty() {
            operator
                .changes
                .extend(member.map(|member| Change::Order(member, None)));
        }
        operator
            .problems
            .retain(|problem, _| problems.contains(problem));
        for problem in problems {
            let checks = operator.problems.entry(problem.clone()).or_default();
            *checks += 1;
            let change = Change::Resume(problem);
            if *checks >= CHECKS_BEFORE_ACTING && !operator.changes.contains(&change) {
                *checks = 0;
                operator.changes.push_back(change);
            }
        }
    }

    /// Demotes a promoted worker that has been the Swarm leader for several checks. It has no
    /// controller.
    fn demote_leading_worker(&mut self) {
        if let Some(worker) = self.operator.stopped_engine.take()
            && self.cloud.machine_runs(&worker)
        {
            let _it_runs = self.cloud.inject(&CloudFault::StartDocker(worker));
        }
        let waited = self.at - self.cloud.elected_at();
        let Some(worker) = self
            .cloud
            .leader()
            .filter(|leader| self.history.promoted.contains(leader))
        else {
            return;
        };
        let patience = CHECKS_BEFORE_ACTING * WATCH_EVERY;
        if waited >= 3 * patience
            && self
                .cloud
                .inject(&CloudFault::FailDocker(worker.clone()))
                .is_ok()
        {
            // Docker refuses the demotion while the quorum needs its vote.
            self.log(
                TimelineActor::Operator,
                "restart",
                Some(&worker),
                "restarts Docker",
            );
            self.operator.stopped_engine = Some(worker);
        } else if waited >= patience {
            self.change_by_hand(&worker, NodeChange::Demote);
            self.log(
                TimelineActor::Operator,
                "demote",
                Some(&worker),
                "runs `docker node demote`",
            );
        }
    }

    /// Removes a node that is down and that the status shows without a member: its slot lost the
    /// engine labels and the machine before Kit had recorded it.
    fn remove_unmanaged_node(&mut self) {
        let is_rewritten = self.has_fault(FaultKind::RewriteDaemonJson);
        let Some(leader) = self
            .cloud
            .leader()
            .filter(|_| is_rewritten && self.at >= self.faults_over_at)
        else {
            return;
        };
        let Ok(swarm) = self.cloud.nodes(&leader) else {
            return;
        };
        let is_lost = |node: &Node| {
            let machine = self
                .cloud
                .node(&node.id)
                .filter(|node| !self.wanted.has_volume(&node.address));
            machine.is_some_and(|node| {
                node.machine.is_none_or(|id| {
                    self.cloud
                        .machine(&id)
                        .is_none_or(|it| it.state.is_terminal())
                })
            })
        };
        let is_unmanaged = |node: &&Node| {
            node.claim.is_none() && !node.labels.contains_key(MEMBER_LABEL) && is_lost(node)
        };
        let Some(node) = swarm
            .nodes
            .iter()
            .filter(is_unmanaged)
            .find(|node| node.state == NodeState::Down)
        else {
            return;
        };
        self.cloud.remove_node_by_hand(&node.id);
        self.log(
            TimelineActor::Operator,
            "remove-node",
            None,
            format!("runs `docker node rm {}`", node.id),
        );
    }

    /// Continues `kitc apply --allow-outage`: terminates the only manager's machine and creates it
    /// again.
    fn replace_only_manager(&mut self) {
        if self
            .wanted
            .manager_group()
            .is_none_or(|group| group.count > 1)
        {
            self.operator.outage = None;
            return;
        }
        if let Some((_, state)) = self.read_state() {
            self.operator.outage = Some(state.value);
        }
        let Some(state) = self.operator.outage.clone() else {
            return;
        };
        let Some(spec) = self.history.specs.get(&state.revision).cloned() else {
            return;
        };
        let Some(inventory) = self.list_as_operator() else {
            return;
        };
        let absent = self.absent_managers(&inventory);
        match self.planner(&spec, &inventory).outage(&state, &absent) {
            None => self.operator.outage = None,
            Some(plan) if self.operator.requests_in_flight == 0 => {
                self.send_as_operator(plan, &inventory, Purpose::Outage);
            }
            Some(_) => {}
        }
    }

    /// Managers without a listed machine. The operator has checked for longer than a minute.
    fn absent_managers(&self, inventory: &Inventory) -> BTreeSet<Address> {
        let is_absent = |member: &&Address| {
            inventory.complete && inventory.machines_of(member).next().is_none()
        };
        self.cluster
            .managers()
            .iter()
            .filter(is_absent)
            .cloned()
            .collect()
    }

    /// Starts or continues `kitc recover` after a long time without a leader. On hosts, `is_asked`
    /// says if the status names that command.
    fn recover_swarm(&mut self, is_asked: Option<bool>) {
        if self.cloud.leader().is_some() {
            self.operator.leaderless = 0;
            self.operator.is_recovering = false;
            return;
        }
        self.operator.leaderless += 1;
        let runs = |member: &Address| {
            self.cloud
                .live_machines_at(member)
                .any(|machine| machine.state == MachineState::Running)
        };
        let is_any_running = self.cluster.managers().iter().any(runs);
        let needed = if is_any_running {
            CHECKS_BEFORE_RECOVERING
        } else {
            CHECKS_BEFORE_ACTING
        };
        if is_asked.unwrap_or(self.operator.leaderless >= needed) && !self.operator.is_recovering {
            self.operator.is_recovering = true;
            self.operator.has_reason_to_recover = self.needs_recovery_by_hand();
            self.log(
                TimelineActor::Operator,
                "recover",
                None,
                format!("runs `{}`, because the Swarm has no leader", Kitc::Recover),
            );
        }
        if !self.operator.is_recovering || self.operator.requests_in_flight > 0 {
            return;
        }
        let Some(inventory) = self.list_as_operator() else {
            return;
        };
        let absent = self.absent_managers(&inventory);
        let specs: Specs = self.history.specs.values().cloned().collect();
        let voting = self
            .history
            .state
            .as_ref()
            .and_then(|state| specs.with_removed_voters(state, &inventory));
        let spec = voting.unwrap_or_else(|| {
            Arc::clone(self.history.spec().unwrap_or_else(|| self.cluster.spec()))
        });
        let plan = self.planner(&spec, &inventory).recover(&absent);
        // The command also creates managers that never joined, which does not restore the quorum.
        let voters = self.cloud.voters();
        if let Some(step) = plan
            .steps
            .iter()
            .find(|step| voters.iter().any(|voter| voter.address == step.address))
            .filter(|_| !self.operator.has_reason_to_recover)
        {
            let what = format!(
                "`{}` has to {} for {}, although a voter runs its controller",
                Kitc::Recover,
                step.action.verb(),
                step.address
            );
            self.report_violation("I30", what);
        }
        self.send_as_operator(plan, &inventory, Purpose::Recover);
    }
}

/// Returns a request of an operator, which has no deadline.
pub(super) fn operator_call(id: CallId, address: Address, action: Action) -> Call {
    Call {
        id,
        address,
        authority: Authority::Operator,
        not_after: BootInstant::MAX,
        action,
    }
}

/// Describes a commit. `updated` names the field that an update of machines changes.
fn describe(old: &Spec, new: &Spec, updated: &str) -> String {
    if let Some(name) = old
        .groups
        .keys()
        .find(|name| !new.groups.contains_key(*name))
    {
        return format!("commits another name for {name}");
    }
    if let Some(member) = new
        .members
        .values()
        .find(|member| !old.members.contains_key(&member.address))
    {
        let ip = member.ip.map(|ip| ip.to_string()).unwrap_or_default();
        return format!("commits the new member {} at {ip}", member.address);
    }
    let resized = new.groups.iter().find_map(|(name, group)| {
        let before = old.groups.get(name)?.count;
        (before != group.count)
            .then(|| format!("commits {} {name} instead of {before}", group.count))
    });
    let is_moved = old.moves != new.moves && old.groups == new.groups;
    let mut groups = old.groups.values().zip(new.groups.values());
    let other = if is_moved {
        "commits new addresses"
    } else if groups.all(|(old, new)| old.content == new.content) {
        "commits other settings for the same machines"
    } else {
        &format!("commits another {updated}")
    };
    resized.unwrap_or_else(|| other.to_owned())
}
