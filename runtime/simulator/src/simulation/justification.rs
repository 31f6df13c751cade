//! Faults that justify each command of the simulated operator (I30). Without this check, the
//! operator would hide a repair that never starts, or a needless request to discard data.

use kit_model::{
    Address, BlockedCondition, ClusterState, Condition, MoveObstacle, Role, ServiceHarm, Timestamp,
};

use super::Simulation;
use crate::FaultKind;

impl Simulation {
    /// True if a fault or a change explains why a condition needs an operator.
    pub(super) fn is_justified(&self, blocked: &BlockedCondition) -> bool {
        let has = |holds: fn(FaultKind) -> bool| self.faults.iter().any(|fault| holds(fault.kind));
        match &blocked.reason {
            Condition::NewNode { .. } | Condition::VolumeDeleted { .. } => blocked
                .address
                .iter()
                .all(|address| self.may_have_lost_state(address)),
            Condition::DataLost { .. } => blocked
                .address
                .iter()
                .all(|volume| self.has_other_disk(volume)),
            Condition::MoveBlocked { why, .. } => match why {
                MoveObstacle::SourceDown | MoveObstacle::SourceHeld | MoveObstacle::NoTarget => {
                    self.has_fault(FaultKind::Resize) || self.has_fault(FaultKind::Relabel)
                }
                MoveObstacle::SourcePaused => self.has_fault(FaultKind::Availability),
                MoveObstacle::Failed(_) => has(FaultKind::breaks_machines),
                // An earlier change of the label was no move, or the operator has given it up.
                MoveObstacle::SecondNode(label) => {
                    self.has_given_up_data()
                        || self
                            .history
                            .specs
                            .values()
                            .any(|spec| !spec.unique_labels().contains_key(label))
                }
                MoveObstacle::LabelInUse(_)
                | MoveObstacle::Mount(_)
                | MoveObstacle::Constraint(_)
                | MoveObstacle::Shared(_) => self.has_fault(FaultKind::MoveData),
                MoveObstacle::SameIp | MoveObstacle::Restored => false,
            },
            Condition::DataAtRisk { owners }
                if owners.iter().any(|it| self.can_always_move(it)) =>
            {
                false
            }
            Condition::NeedsOutage => {
                self.cluster.managers().len() == 1 || self.has_fault(FaultKind::Resize)
            }
            Condition::UpdateStopped { .. }
                if self.has_fault(FaultKind::Capacity) || self.has_harmful_image() =>
            {
                true
            }
            Condition::Paused { .. } => self.has_fault(FaultKind::Pause),
            Condition::ServiceWouldEnd { .. }
            | Condition::DataAtRisk { .. }
            | Condition::DataKept { .. } => {
                has(FaultKind::is_change) || has(FaultKind::breaks_machines)
            }
            Condition::WaitingForRoom { service, .. } => self.is_out_of_room(service),
            // A user's service may need more time than its group allows, or more nodes than are left.
            Condition::ServiceHarmed(harm)
                if self.cannot_move_in_time(harm)
                    || self.waits_for_restricted_node(&harm.shortage.service)
                    || (self.has_fault(FaultKind::Rename)
                        && self.is_out_of_room(&harm.shortage.service))
                    || self.cluster.workers().len() < 2
                        && self.faults.iter().any(|fault| {
                            matches!(fault.kind, FaultKind::Deploy | FaultKind::DeployData)
                                && !fault.at.is_zero()
                        })
                    || has(|kind| {
                        matches!(
                            kind,
                            FaultKind::Scale | FaultKind::Resize | FaultKind::Promote
                        )
                    }) =>
            {
                true
            }
            Condition::MassFailure { .. }
                if self.hosts.is_some() && self.has_fault(FaultKind::UnknownState) =>
            {
                true
            }

            Condition::UpdateStopped { because, .. } => self.may_have_failed(because),
            Condition::PausedAfterFailures { .. } | Condition::MassFailure { .. } => blocked
                .address
                .iter()
                .any(|address| self.may_have_failed(address)),
            Condition::ServiceHarmed(harm) => {
                let mut hit = self.damage.hit_since(Timestamp::ZERO);
                hit.any(|member| self.may_host(member, &harm.shortage.service))
                    || self.had_host_without_ip(&harm.shortage.service)
                    || self.may_have_failed(&harm.address)
            }
            Condition::StateFull { .. } => self.has_fault(FaultKind::FailWorkers),
            _ => false,
        }
    }

    /// True if the harmed service itself explains a stop: it does not work on the new image, or it
    /// needs more than the group's `service_timeout`.
    fn cannot_move_in_time(&self, harm: &ServiceHarm) -> bool {
        let groups = self.cluster.spec().groups.values();
        let timeout = groups.map(|group| group.service_timeout).min();
        self.cluster.stack().iter().any(|service| {
            let rounds = match service.parallelism {
                tasks @ 1.. if service.listed.starts_first() => {
                    harm.shortage.wanted.div_ceil(tasks)
                }
                _ => 1,
            };
            service.listed.name == harm.shortage.service
                && (service.fails_on_new_machines
                    || service.is_silent_on_new_machines
                    || Some((service.stop_time + service.start_time) * rounds) >= timeout)
        })
    }

    /// True if a fault explains why a machine of this member, slot or group did not become healthy.
    fn may_have_failed(&self, address: &Address) -> bool {
        let is_ensemble = self
            .wanted
            .group_of(address)
            .is_some_and(|group| group.role == Role::Stateful);
        let explains = |hit: &Address| {
            hit == address
                || hit.group() == address.as_str()
                || (is_ensemble && hit.group() == address.group())
                // No machine can join while the Swarm has no quorum.
                || (self.history.no_answers.is_some() && self.cluster.managers().contains(hit))
        };
        // Nor can it during a pause.
        self.damage.had(
            &[FaultKind::Pause, FaultKind::SlowStart, FaultKind::RotateCa],
            Timestamp::ZERO,
        ) || self.damage.hit_since(Timestamp::ZERO).any(explains)
            || self.has_short_start_timeout()
    }

    /// True if a fault has taken the IP address of a member that the service may run on.
    fn had_host_without_ip(&self, service: &str) -> bool {
        self.faults.iter().enumerate().any(|(index, fault)| {
            let mut targets = self.tracker.target_of(index).into_iter();
            fault.kind == FaultKind::UnmanagedResource
                && targets.any(|member| self.may_host(member, service))
        })
    }

    /// True if the volume with this address was erased, deleted or retired.
    fn has_other_disk(&self, address: &Address) -> bool {
        let mut faults = self.faults.iter().enumerate();
        let mut volumes = self.cloud.volumes();
        volumes.any(|volume| volume.retired && volume.ownership.address == *address)
            || faults.any(|(index, fault)| {
                matches!(fault.kind, FaultKind::Wipe | FaultKind::LoseVolume)
                    && self.tracker.target_of(index) == Some(address)
            })
    }

    /// True if a service does not work on updated machines.
    pub(super) fn has_harmful_image(&self) -> bool {
        let mut services = self.cluster.stack().iter();
        services.any(|service| service.fails_on_new_machines || service.is_silent_on_new_machines)
    }

    fn has_short_start_timeout(&self) -> bool {
        let settings = self.cloud.settings();
        self.wanted.groups.values().any(|group| {
            self.policy.start_timeout(group) <= settings.pending_time + settings.boot_time
        })
    }

    /// True if a fault has damaged the state on the member's volume, or lets its machine say so.
    pub(super) fn may_have_lost_state(&self, address: &Address) -> bool {
        let is_stateful = self
            .cluster
            .spec()
            .group_of(address)
            .is_some_and(|group| group.role == Role::Stateful);
        // Kit orders nothing for a removed host that it cannot reach: it may be another one later.
        let may_miss_removal = self.hosts.is_some() && self.has_fault(FaultKind::Resize);
        self.faults
            .iter()
            .enumerate()
            .any(|(index, fault)| match fault.kind {
                FaultKind::RotateCa => true,
                FaultKind::Cut | FaultKind::Isolate if may_miss_removal => true,
                // A member that has left its ensemble can return only with an empty volume.
                FaultKind::Rollback => is_stateful,
                kind => {
                    (kind.loses_state()
                        || kind == FaultKind::FalseReport
                        || (may_miss_removal
                            && (kind.breaks_machines() || kind == FaultKind::UnknownState)))
                        && self.tracker.target_of(index) == Some(address)
                }
            })
    }

    /// True if a fault has hit the controller of `manager`, and its last cluster state has a voter
    /// that Kit has demoted since. That controller still counts the vote, so it sees no lost quorum.
    fn has_missed_demotion(&self, manager: &Address, state: &ClusterState) -> bool {
        let voters = self.cloud.voters();
        let is_demoted = |member: &Address| {
            state.intent(member).is_none() && voters.iter().all(|voter| voter.address != *member)
        };
        state.voters.members.iter().any(is_demoted)
            && self.faults.iter().enumerate().any(|(index, fault)| {
                fault.kind.hits_controller() && self.tracker.target_of(index) == Some(manager)
            })
    }

    /// True if no controller could have restored the quorum.
    pub(super) fn needs_recovery_by_hand(&self) -> bool {
        let voters = self.cloud.voters();
        let is_able = |voter: &kit_sim::SimNode| {
            let Some(reconciler) = self
                .running(&voter.address)
                .map(|running| &running.reconciler)
            else {
                return false;
            };
            let has_given_up = reconciler
                .blocked()
                .iter()
                .any(|blocked| matches!(blocked.reason, Condition::RecoveryFailed { .. }));
            // Docker returns the cluster state and the revisions only while the Swarm has a leader.
            !has_given_up
                && reconciler.has_revision()
                && reconciler.cluster_state().is_some_and(|state| {
                    state.value.paused.is_none()
                        && !self.has_missed_demotion(&voter.address, &state.value)
                })
        };
        let has_foreign_votes = self.faults.iter().any(|fault| {
            fault.kind.loses_state()
                || matches!(fault.kind, FaultKind::Promote | FaultKind::RotateCa)
        });
        // No controller can switch on a host without a leader, or end a fault that still lasts.
        let is_beyond_kit = (self.hosts.is_some()
            && self.faults.iter().any(|fault| fault.kind.breaks_machines()))
            || self.at < self.faults_over_at + 4 * self.policy.recovery_stagger;
        // Faults have delayed a recovery beyond the operator's patience. I24 checks that it starts.
        let is_delayed = self.has_fault(FaultKind::SlowStart)
            || (self.faults.iter().any(|fault| fault.kind.hits_controller())
                && matches!(self.outlook(None).next, kit_planner::Next::Acts { .. }));
        has_foreign_votes || is_beyond_kit || is_delayed || !voters.iter().any(is_able)
    }
}
