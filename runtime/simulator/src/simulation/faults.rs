//! Start and end of faults.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{Action, Address, Level, Now, Role, SnapshotId, Timestamp, millis};
use kit_sim::{CloudFault, Engine, NodeChange};

use super::operator::Change;
use super::{ControllerTask, Simulation};
use crate::cluster::workers_of;
use crate::fault::{Fault, FaultKind, Target};
use crate::run::TimelineActor;
use crate::stack::{sample_stack, stack_with_data};

/// Usual time until a supervisor restarts kitc.
const RESTART_TIME: Duration = Duration::from_millis(1_500);

/// Jump of a wall clock, in milliseconds.
const CLOCK_JUMP_MS: i64 = 3_600_000;

impl Simulation {
    /// Returns the manager that loses its Swarm state or its vote in a fault.
    fn lost_manager<'f>(&self, fault: &'f Fault) -> Option<&'f Address> {
        match &fault.target {
            Some(Target::Address(address)) if fault.kind.loses_state() => {
                Some(address).filter(|address| self.cluster.managers().contains(address))
            }
            _ => None,
        }
    }

    pub(super) fn start_fault(&mut self, index: usize) {
        self.started_faults += 1;
        let Some(fault) = self.faults.get(index).cloned() else {
            return;
        };
        self.has_stalls |= !fault.kind.is_change();
        if !self.cluster.can_have(fault.kind) {
            return self.log_missed(
                &fault,
                match self.hosts {
                    Some(_) => "it cannot happen on hosts",
                    None => "it can happen only on hosts",
                },
            );
        }
        let is_void = matches!(fault.kind, FaultKind::Deploy | FaultKind::DeployData)
            && !self.scheduler.is_empty();
        if !is_void {
            self.damage.note_kind(fault.kind, self.at + fault.duration);
        }
        if fault.kind.blinds_controllers() {
            self.watch.note_disturbance(self.at + fault.duration);
        }
        let leader = self.cloud.leader();
        let target = match &fault.target {
            None => return self.start_general_fault(&fault),
            Some(Target::Address(address)) => Some(address.clone()),
            Some(Target::Leader) => leader.clone(),
            Some(Target::Follower) => {
                let is_follower = |member: &&Address| {
                    Some(*member) != leader.as_ref() && self.controllers.contains_key(*member)
                };
                self.cluster.managers().iter().find(is_follower).cloned()
            }
        };
        let Some(target) = target else {
            return self.log_missed(&fault, "no such member runs");
        };
        if let Some(why) = self.why_immune(fault.kind, &target) {
            return self.log_missed(&fault, why);
        }
        let before = self.identity(&target);
        self.tracker.note_fault(index, &target, self.at, before);
        if self.keeps_majority(fault.kind, &target) {
            self.damage.note_hit(&fault, &target, self.at);
            self.start_member_fault(&fault, &target);
        } else {
            return self.log(
                TimelineActor::Fault,
                "spared",
                None,
                format!("{fault}: skipped, because the Swarm could lose its quorum permanently"),
            );
        }
        let leads = if leader.as_ref() == Some(&target) {
            " (the leader)"
        } else {
            ""
        };
        let about = match fault.kind {
            FaultKind::Kill if self.hosts.is_some() => "breaks the host; its disk stays",
            kind => kind.info().about,
        };
        let what = format!("{target}{leads}: {about}");
        self.log(
            TimelineActor::Fault,
            fault.kind.info().name,
            Some(&target),
            what,
        );
    }

    fn log_missed(&mut self, fault: &Fault, why: &str) {
        self.log(
            TimelineActor::Fault,
            "missed",
            None,
            format!("{fault}: {why}"),
        );
    }

    /// Returns why a fault cannot hit its target.
    fn why_immune(&self, kind: FaultKind, target: &Address) -> Option<&'static str> {
        let group = self.cluster.spec().group_of(target)?;
        let may_vote = group.role == Role::Manager || self.history.promoted.contains(target);
        let exists =
            self.wanted.contains(target) || self.cloud.live_machines_at(target).next().is_some();
        match kind {
            FaultKind::Kill | FaultKind::Stop if !exists => Some("it has no machine"),
            FaultKind::LoseVolume | FaultKind::Restore if group.members.is_empty() => {
                Some("it has no volume")
            }
            FaultKind::Promote if group.role != Role::Worker => Some("it is no worker"),
            FaultKind::PauseMember if target.slot().is_some() => {
                Some("only a named member can be paused; --pause pauses the whole cluster")
            }
            FaultKind::Demote if !may_vote => Some("it is no manager"),
            _ => None,
        }
    }

    /// Starts a fault of the whole cluster or cloud, or a change by the operator.
    fn start_general_fault(&mut self, fault: &Fault) {
        match fault.kind {
            FaultKind::Throttle => self.inject(&CloudFault::Throttle(fault.duration)),
            FaultKind::Capacity => self.inject(&CloudFault::NoCapacity),
            FaultKind::Lag => self.inject(&CloudFault::Lag(fault.duration)),
            FaultKind::PartialListing => self.has_partial_listings = true,
            FaultKind::Update => self.operator.change(|edition| edition.image += 1),
            FaultKind::Scale | FaultKind::Rename if !self.cluster.can_scale() => {
                return self.log_missed(fault, "no group has a count");
            }
            FaultKind::Scale => self.operator.change(|edition| edition.scale += 1),
            FaultKind::Pin => {
                let mut slots = self
                    .cluster
                    .others()
                    .into_iter()
                    .filter(|address| address.slot().is_some());
                let ip = slots.find_map(|slot| {
                    self.cloud
                        .live_machines_at(&slot)
                        .find_map(|machine| machine.ip)
                });
                let Some(ip) = ip else {
                    return self.log_missed(fault, "no numbered machine runs");
                };
                self.operator
                    .change(|edition| _ = edition.pinned.get_or_insert(ip));
            }
            FaultKind::FailWorkers => {
                let specs = self.history.specs.values();
                self.failed_workers
                    .extend(specs.flat_map(|spec| workers_of(spec)));
                for worker in self.failed_workers.clone() {
                    self.inject(&CloudFault::Kill(worker.clone()));
                    self.damage.note_hit(fault, &worker, self.at);
                    self.note_event(Some(&worker));
                    self.without_docker.insert(worker);
                }
            }
            FaultKind::SlowStart => self.change_boot_time(millis(fault.duration).cast_signed()),
            FaultKind::Rename => self.operator.change(|edition| edition.is_renamed ^= true),
            FaultKind::Move => self.operator.change(|edition| edition.moves += 1),
            FaultKind::MoveData => self.operator.change(|edition| edition.data_moves += 1),
            FaultKind::Relabel => self.operator.change(|edition| edition.labels += 1),
            FaultKind::Availability => self.operator.change(|edition| edition.availability += 1),
            FaultKind::Resize => self.operator.change(|edition| edition.resize += 1),
            FaultKind::Rollback => self.operator.changes.push_back(Change::Rollback),
            FaultKind::Pause => self.operator.changes.push_back(Change::Pause),
            FaultKind::Reboot => self.operator.changes.push_back(Change::Reboot),
            FaultKind::Load => self.change_load(1),
            FaultKind::BackUp => self.back_up_rows(),
            kind if kind.hits_creation() && self.operator.is_formed => {
                return self.log_missed(
                    fault,
                    "the cluster exists already; use a time such as boot+5s",
                );
            }
            FaultKind::KillApply => self.kill_apply(fault.duration),
            FaultKind::SecondApply | FaultKind::OtherApply => self.start_apply(fault.kind),
            FaultKind::DeployData => self.deploy(&stack_with_data()),
            FaultKind::Deploy => self.deploy(&sample_stack(self.cluster.managers())),
            FaultKind::RotateCa if self.may_rotate_ca() => self.inject(&CloudFault::RotateCa),
            FaultKind::RotateCa => {
                return self.log_missed(fault, "the Swarm could lose its quorum permanently");
            }
            _ => {}
        }
        if !self.operator.changes.is_empty() {
            self.check_as_operator(Duration::ZERO);
        }
        self.log(
            TimelineActor::Fault,
            fault.kind.info().name,
            None,
            fault.kind.info().about,
        );
    }

    fn start_member_fault(&mut self, fault: &Fault, target: &Address) {
        if self.start_host_fault(fault, target) {
            return;
        }
        let (duration, member) = (fault.duration, target.clone());
        match fault.kind {
            FaultKind::Kill => self.inject(&CloudFault::Kill(member)),
            FaultKind::Stop => self.inject(&CloudFault::Stop(member)),
            FaultKind::Cut => self.inject(&CloudFault::Cut(member)),
            FaultKind::Isolate => self.inject(&CloudFault::Isolate(member)),
            FaultKind::UnknownState => self.inject(&CloudFault::UnknownState(member, duration)),
            FaultKind::Expire => self.inject(&CloudFault::ExpireCertificate(member)),
            FaultKind::StaleVoter => {
                self.note_join_by_hand(target);
                self.inject(&CloudFault::RejoinWiped(member));
            }
            FaultKind::Impersonate => self.inject(&CloudFault::Impersonate(member)),
            FaultKind::FalseReport => self.liars.extend([member]),
            FaultKind::Promote => self.change_by_hand(target, NodeChange::Promote),
            FaultKind::Demote => self.change_by_hand(target, NodeChange::Demote),
            FaultKind::Leave => self.change_by_hand(target, NodeChange::Leave),
            FaultKind::RemoveNode => self.change_by_hand(target, NodeChange::Remove),
            FaultKind::RewriteDaemonJson => {
                self.change_by_hand(target, NodeChange::RemoveEngineLabels)
            }
            FaultKind::FreezeMachine => {
                self.inject(&CloudFault::Freeze(member));
                self.freeze(target, duration, "");
            }
            FaultKind::LoseVolume => {
                self.volumes.remove(target);
                self.inject(&CloudFault::LoseVolume(member));
            }
            FaultKind::Wipe => {
                self.volumes.remove(target);
                self.inject(&CloudFault::WipeDisk(member.clone()));
                self.inject(&CloudFault::Reboot(member));
            }
            FaultKind::Replace => self.ask_operator(Change::Order(member, None)),
            FaultKind::PauseMember => self.ask_operator(Change::PauseMember(member)),
            FaultKind::Restore => {
                self.volumes.remove(target);
                if let Some(snapshot) = self.take_snapshot(target) {
                    self.ask_operator(Change::Order(member, Some(snapshot)));
                }
            }
            FaultKind::UnmanagedResource => {
                self.unmanaged_ips.extend(self.cluster.spec().ip_of(target))
            }
            FaultKind::FailDocker => {
                self.without_docker.insert(member);
                self.stop_docker();
            }
            FaultKind::Freeze => self.freeze(target, duration, ""),
            FaultKind::Crash => self.crash(target, ""),
            FaultKind::CrashOnCommit
            | FaultKind::CrashOnSend
            | FaultKind::FreezeOnSend
            | FaultKind::LoseReply
            | FaultKind::LoseCommit
            | FaultKind::LoseCall
            | FaultKind::DelayCall => {
                if let Some(controller) = self.controllers.get_mut(target) {
                    controller.pending_faults.push((fault.kind, duration));
                }
            }
            FaultKind::ClockJump => {
                if let Some(controller) = self.controllers.get_mut(target) {
                    controller.clocks.wall_skew_ms += CLOCK_JUMP_MS;
                }
            }
            _ => {}
        }
    }

    /// Changes the node of a member as a person would, and records a change of the voters.
    pub(super) fn change_by_hand(&mut self, member: &Address, change: NodeChange) {
        let votes = self
            .cloud
            .voters()
            .iter()
            .any(|voter| voter.address == *member);
        if change == NodeChange::Promote {
            self.history.promoted.insert(member.clone());
        }
        if change == NodeChange::Promote
            || (votes && matches!(change, NodeChange::Demote | NodeChange::Remove))
        {
            self.history.voters_changed_at = Some(self.at);
        }
        // The person may undo the effect of Kit's last request.
        self.history.repeats.remove(member);
        self.inject(&CloudFault::ByHand(member.clone(), change));
    }

    fn change_boot_time(&mut self, change_ms: i64) {
        let mut settings = self.cloud.settings().clone();
        settings.boot_time =
            Duration::from_millis(millis(settings.boot_time).saturating_add_signed(change_ms));
        self.cloud.set_settings(settings);
    }

    /// Lets the operator commit a change now.
    fn ask_operator(&mut self, change: Change) {
        self.operator.changes.push_back(change);
        self.check_as_operator(Duration::ZERO);
    }

    fn take_snapshot(&mut self, member: &Address) -> Option<SnapshotId> {
        let volume = self.cloud.volumes_at(member).next()?.id.clone();
        let action = Action::TakeSnapshot {
            volume,
            since: self.at,
            // An earlier order may still need its snapshot.
            keep: u32::MAX,
        };
        self.execute_by_hand(member, action);
        let now = Now {
            wall: self.at,
            ..self.operator_now()
        };
        self.cloud
            .snapshots(&self.uid, member, now)
            .first()
            .map(|snapshot| snapshot.id.clone())
    }

    /// Injects a fault into the cloud. Nothing happens if its target is missing or in the wrong
    /// state.
    fn inject(&mut self, fault: &CloudFault) {
        if let Err(why) = self.cloud.inject(fault) {
            self.add_line(TimelineActor::Fault, "spared", Level::Debug, None, why);
        }
        self.touch();
    }

    /// True if a majority of the managers keeps its Swarm state during this fault. Kit cannot
    /// repair more losses, and schedules avoid them, but they do not know stale voters.
    fn keeps_majority(&self, kind: FaultKind, target: &Address) -> bool {
        let is_complete = || {
            let voters = self.cloud.voters();
            voters.len() == self.cluster.managers().len()
                && voters.len() >= 3
                && voters.iter().all(|it| it.healthy)
        };
        if kind == FaultKind::Promote {
            // A promoted worker may lose its state with its machine.
            let loses = |fault: &Fault| {
                self.lost_manager(fault).is_some() || fault.kind == FaultKind::RotateCa
            };
            return is_complete()
                && self.history.promoted.is_empty()
                && !self.faults.iter().any(loses);
        }
        if !kind.loses_state() || !self.cluster.managers().contains(target) {
            return true;
        }
        // Docker refuses a demotion that would cost the quorum.
        if matches!(kind, FaultKind::Demote | FaultKind::RemoveNode) && !is_complete() {
            return false;
        }
        if self.has_fault(FaultKind::Resize) {
            return false;
        }
        let is_rejoin = kind == FaultKind::StaleVoter;
        let voters = self.cloud.voters();
        let addresses: BTreeSet<&Address> = voters.iter().map(|voter| &voter.address).collect();
        let stale = voters.len() - addresses.len() + usize::from(is_rejoin);
        if stale == 0 {
            return true;
        }
        let started = self
            .faults
            .iter()
            .enumerate()
            .filter(|(index, _)| self.tracker.target_of(*index).is_some());
        let lost = started
            .filter_map(|(_, fault)| self.lost_manager(fault))
            .filter(|address| !self.is_healthy(address));
        let lost: BTreeSet<&Address> = lost.chain((!is_rejoin).then_some(target)).collect();
        let managers = self.cluster.managers().len();
        managers.saturating_sub(lost.len()) > (managers + stale) / 2
    }

    /// True if a majority of the managers gets a new certificate. The others lose their Swarm
    /// state.
    fn may_rotate_ca(&self) -> bool {
        let managers = self.cluster.managers();
        let mut lost: BTreeSet<&Address> = managers
            .iter()
            .filter(|member| !self.is_healthy(member))
            .collect();
        lost.extend(
            self.faults
                .iter()
                .filter_map(|fault| self.lost_manager(fault)),
        );
        // With fewer managers, a single one may be too many.
        let tolerated = if self.has_fault(FaultKind::Resize) {
            0
        } else {
            managers.len().saturating_sub(1) / 2
        };
        self.cloud.leader().is_some() && lost.len() <= tolerated
    }

    /// True if the schedule has a fault of this kind.
    pub(super) fn has_fault(&self, kind: FaultKind) -> bool {
        self.faults.iter().any(|fault| fault.kind == kind)
    }

    /// Applies running faults to new machines and to IP addresses that have become free.
    pub(super) fn repeat_faults(&mut self) {
        self.update_hosts();
        self.stop_docker();
        for ip in self.unmanaged_ips.clone() {
            // Fails while the member's machine uses the address.
            if self
                .cloud
                .inject(&CloudFault::UnmanagedResource(ip))
                .is_ok()
            {
                self.unmanaged_ips.remove(&ip);
                self.log(
                    TimelineActor::Fault,
                    "unmanaged-resource",
                    None,
                    format!("an unmanaged resource uses {ip}"),
                );
            }
        }
    }

    fn stop_docker(&mut self) {
        for member in self.without_docker.clone() {
            if self
                .cloud
                .live_machines_at(&member)
                .any(|machine| machine.engine == Engine::Up)
            {
                // The Swarm reports a worker that has registered as ready for a while, so its start
                // did not fail. It may still be drained.
                if !self.cluster.managers().contains(&member) && self.is_ready(&member) {
                    self.history.creations.remove(&member);
                }
                self.note_event(Some(&member));
                self.inject(&CloudFault::FailDocker(member));
            }
        }
    }

    pub(super) fn end_fault(&mut self, index: usize) {
        let Some(fault) = self.faults.get(index) else {
            return;
        };
        let (kind, duration) = (fault.kind, fault.duration);
        // The leader may be another member now.
        let target = self.tracker.target_of(index).cloned();
        if fault.target.is_some() && target.is_none() {
            return;
        }
        match (kind, target.clone()) {
            (FaultKind::Capacity, _) => self.inject(&CloudFault::Capacity),
            (FaultKind::SlowStart, _) => self.change_boot_time(-millis(duration).cast_signed()),
            (FaultKind::FailWorkers, _) => {
                for worker in std::mem::take(&mut self.failed_workers) {
                    self.without_docker.remove(&worker);
                    self.inject(&CloudFault::StartDocker(worker));
                }
            }
            (FaultKind::Load, _) => self.change_load(-1),
            (FaultKind::PartialListing, _) => self.has_partial_listings = false,
            (FaultKind::Pause | FaultKind::PauseMember, member) => {
                self.ask_operator(Change::Resume(member.into()));
            }
            (FaultKind::Cut | FaultKind::Isolate, Some(target)) => {
                self.inject(&CloudFault::Mend(target))
            }
            (FaultKind::FalseReport, Some(target)) => _ = self.liars.remove(&target),
            (FaultKind::FreezeMachine, Some(target)) => self.inject(&CloudFault::Thaw(target)),
            (FaultKind::UnmanagedResource, Some(target)) => {
                if let Some(ip) = self.cluster.spec().ip_of(&target) {
                    self.unmanaged_ips.remove(&ip);
                    self.inject(&CloudFault::RemoveUnmanaged(ip));
                }
            }
            (FaultKind::FailDocker, Some(target)) => {
                self.without_docker.remove(&target);
                self.inject(&CloudFault::StartDocker(target));
            }
            (FaultKind::Throttle | FaultKind::Lag | FaultKind::Freeze, _) => {}
            _ => return,
        }
        self.log(
            TimelineActor::Fault,
            "over",
            target.as_ref(),
            format!("end of {}", kind.info().name),
        );
    }

    /// Freezes a controller.
    pub(super) fn freeze(&mut self, member: &Address, duration: Duration, when: &str) {
        let Some(controller) = self.controllers.get_mut(member) else {
            return;
        };
        controller.frozen_until = controller.frozen_until.max(self.at + duration);
        self.note_freeze(member, self.at + duration);
        self.watch.note_disturbance(self.at + duration);
        if !when.is_empty() {
            self.log(
                TimelineActor::Fault,
                "freeze",
                Some(member),
                format!("kitc is frozen {when} for {} s", duration.as_secs()),
            );
        }
    }

    /// Kills a controller. Its supervisor restarts it.
    pub(super) fn crash(&mut self, member: &Address, when: &str) {
        self.processes += 1;
        let Some(controller) = self.controllers.get_mut(member) else {
            return;
        };
        controller.process = self.processes;
        controller.running = None;
        controller.frozen_until = Timestamp::ZERO;
        self.cancel_tasks_of(member);
        if !when.is_empty() {
            self.log(
                TimelineActor::Fault,
                "crash",
                Some(member),
                format!("kitc is killed {when}"),
            );
        }
        let start = self.at + self.random.latency(RESTART_TIME);
        self.schedule_for(member, start, ControllerTask::Start);
    }
}
