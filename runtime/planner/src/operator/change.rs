//! Changes of the cluster state by an operator. None of them changes the epoch or the lease, so
//! they never allow a controller to send requests.

mod compatibility;
pub(crate) mod moves;
pub(crate) mod refusal;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use itertools::{Itertools, chain};
use kit_model::{
    Address, Approval, ClusterState, Generation, Kitc, MachineId, Maintenance, MaintenanceCause,
    MaintenanceOrder, Operation, RevisionId, Scaling, Spec, VolumeSource,
};

use crate::decisions::state_update::order_limit;
use crate::operator::change::refusal::ChangeRefused;

/// Number of earlier revisions that are kept for a rollback. More would need too much space in the
/// cluster state.
const MAX_HISTORY: usize = 9;

/// Maximum length of the reason for a pause, which is part of the cluster state.
pub const MAX_PAUSE_REASON_CHARS: usize = 200;

/// Parameters of [`resume`]. It resets the failures of each member that is named. Without any, it
/// resets all failures and ends a pause.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resume {
    /// Member or slot to retry.
    pub address: Option<Address>,
    /// Members that may get an empty volume.
    pub replace_volumes: Vec<Address>,
    /// The only manager, which may be replaced although the Swarm has no leader until it is back.
    /// Any other node allows drains that may end a service permanently.
    pub outages: Vec<Address>,
    /// Members that may join as a new node with their volume.
    pub rejoins: Vec<Address>,
}

/// Returns the cluster state with the revision `new`. `base` is the revision of the operator's
/// plan, and `committed` the current one.
///
/// # Errors
/// When the cluster changed since the plan, nothing would change, or a member would lose its IP
/// address or volume.
pub fn commit_revision(
    state: &ClusterState,
    base: &RevisionId,
    committed: &Spec,
    new: &Spec,
) -> Result<ClusterState, ChangeRefused> {
    let mut next = changeable(state)?;
    if state.revision != *base {
        return Err(ChangeRefused::BaseMoved {
            planned: base.clone(),
            committed: state.revision.clone(),
        });
    }
    if state.revision == new.revision {
        return Err(ChangeRefused::NothingChanged);
    }
    compatibility::check(committed, new)?;
    next.revision = new.revision.clone();
    next.history.insert(0, state.revision.clone());
    next.history.retain(|revision| *revision != new.revision);
    next.history.truncate(MAX_HISTORY);
    retry_all(&mut next);
    next.guard.may_end = false;
    next.guard.may_lose.clear();
    next.data_moves.add_changes(committed, new);
    // Docker fixes the address of a node when it joins.
    let readdressed = new.readdressed(committed).cloned();
    next.approvals.extend(readdressed.map(Approval::Rejoin));
    next.paused_members
        .retain(|address, _| new.contains(address));
    // Each autoscaled group keeps the count that it has, within its new bounds.
    let counts = new.groups.iter().filter_map(|(name, group)| {
        let former = committed.groups.get(name);
        let mut scaling = state.scaling.get(name).copied().unwrap_or(Scaling {
            count: former.map_or(0, |fixed| fixed.count),
            ..Scaling::default()
        });
        if former.is_some_and(|former| former.machine != group.machine) {
            scaling.size = None;
        }
        scaling.count = group.autoscale.as_ref()?.limit(scaling.count);
        Some((name.clone(), scaling))
    });
    next.scaling = counts.collect();
    let groups = committed.groups.keys().chain(new.groups.keys());
    next.last_good = state
        .last_good
        .for_groups(groups, |group| !committed.groups.contains_key(group));
    // A removal needs the settings of its group, and `kitc resume` its name, also if the group was
    // never complete.
    let removed = committed
        .groups
        .values()
        .filter(|group| !new.groups.contains_key(&group.name));
    for group in removed.filter(|group| group.role == kit_model::Role::Worker) {
        let groups = committed.groups.keys().chain(new.groups.keys());
        next.last_good
            .set_if_missing(&group.name, &committed.revision, groups);
    }
    Ok(next)
}

/// Forgets all failures, so that Kit tries again.
fn retry_all(state: &mut ClusterState) {
    state.failures.clear();
    state.stopped_updates.clear();
    state.guard.stopped = None;
    state.data_moves.failures = None;
}

/// Returns the revision of a rollback: the previous one, or the one with the ID prefix `wanted`,
/// with or without `sha256:`.
///
/// # Errors
/// When there is none, or more than one.
pub fn rollback_target(
    state: &ClusterState,
    wanted: Option<&str>,
) -> Result<RevisionId, ChangeRefused> {
    let none = |revision: &str| ChangeRefused::NoSuchRevision {
        revision: revision.to_owned(),
        history: state.history.clone(),
    };
    let Some(wanted) = wanted else {
        return state
            .history
            .first()
            .cloned()
            .ok_or_else(|| none("before the current one"));
    };
    let digits = wanted.trim_start_matches("sha256:");
    let fits = |revision: &&RevisionId| !digits.is_empty() && revision.digits().starts_with(digits);
    match state.history.iter().filter(fits).at_most_one() {
        Ok(Some(revision)) => Ok(revision.clone()),
        Ok(None) if fits(&&state.revision) => Err(ChangeRefused::NothingChanged),
        Ok(None) => Err(none(wanted)),
        Err(_) => Err(ChangeRefused::AmbiguousRevision {
            revision: wanted.to_owned(),
        }),
    }
}

/// Returns the paused cluster state. Requests of an open lease may still arrive until it expires.
///
/// # Errors
/// When the cluster is being destroyed.
pub fn pause(state: &ClusterState, why: &str) -> Result<ClusterState, ChangeRefused> {
    let mut next = changeable(state)?;
    next.paused = Some(pause_reason(why));
    Ok(next)
}

/// Returns a copy of the cluster state, unless the cluster is being destroyed.
fn changeable(state: &ClusterState) -> Result<ClusterState, ChangeRefused> {
    if state.destroying {
        return Err(ChangeRefused::Destroying);
    }
    Ok(state.clone())
}

fn check_exists(address: &Address, exists: bool) -> Result<(), ChangeRefused> {
    exists
        .then_some(())
        .ok_or_else(|| ChangeRefused::NoSuchAddress {
            address: address.clone(),
        })
}

fn pause_reason(why: &str) -> String {
    let printable = why.chars().filter(|character| !character.is_control());
    printable.take(MAX_PAUSE_REASON_CHARS).collect()
}

/// Returns the cluster state in which Kit leaves one member alone. `spec` is the committed revision.
///
/// # Errors
/// When the cluster is being destroyed, or the member does not exist or has an open operation.
pub fn pause_member(
    state: &ClusterState,
    spec: &Spec,
    address: &Address,
    why: &str,
) -> Result<ClusterState, ChangeRefused> {
    let mut next = changeable(state)?;
    check_exists(address, spec.contains(address))?;
    next.paused_members
        .insert(address.clone(), pause_reason(why));
    let stops_manager = |(address, operation): (&Address, &Operation)| {
        spec.is_in_manager_group(address) && operation.is_update()
    };
    let why = match () {
        () if address.slot().is_some() => &format!(
            "the machines of a `count` are interchangeable; `{}` pauses the whole cluster",
            Kitc::Pause
        ),
        // Other members would wait for the operation until the pause ends.
        () if state.intent(address).is_some() => &format!(
            "Kit is creating, updating or repairing it; `{}` stops that with all other work",
            Kitc::Pause
        ),
        () if state
            .data_moves
            .transfer
            .iter()
            .any(|it| it.involves(address)) =>
        {
            "Kit is moving data from or to it"
        }
        () if spec.is_in_manager_group(address) && state.operations.iter().any(stops_manager) => {
            "Kit is updating another manager, and the Swarm may need this one; try again when that is Ready"
        }
        () if next.size() > order_limit(spec, address) => "too many members are paused",
        () => return Ok(next),
    };
    Err(ChangeRefused::NotPossible {
        address: address.clone(),
        verb: "paused",
        why: why.to_owned(),
    })
}

/// Returns the cluster state with an operator's order to drain a node. `spec` is the committed
/// revision.
///
/// # Errors
/// When the cluster is being destroyed, the node does not exist, it or the cluster is paused, or
/// too many orders are open.
pub fn order_drain(
    state: &ClusterState,
    spec: &Spec,
    address: &Address,
) -> Result<ClusterState, ChangeRefused> {
    let mut next = changeable(state)?;
    check_exists(address, spec.contains(address))?;
    next.drains.insert(address.clone());
    let why = match () {
        // The order would surprise the operator at the end of the pause.
        () if state.paused.is_some() => {
            &format!("the cluster is paused; run `{}` first", Kitc::Resume)
        }
        () if state.paused_members.contains_key(address) => {
            "it is paused; resume it, drain it, and then pause it again"
        }
        () if next.size() > order_limit(spec, address) => "too many orders are open",
        () => return Ok(next),
    };
    Err(ChangeRefused::NotPossible {
        address: address.clone(),
        verb: "drained",
        why: why.to_owned(),
    })
}

/// Returns the cluster state with an operator's order to do `work` on a host, or on each host of a
/// group. It replaces an earlier order. Without `work`, the operator's orders for them end.
///
/// # Errors
/// When the cluster is being destroyed, or `target` does not exist or cannot be rebooted.
pub fn order_maintenance(
    state: &ClusterState,
    spec: &Spec,
    target: &Address,
    work: Option<Maintenance>,
) -> Result<ClusterState, ChangeRefused> {
    let mut next = changeable(state)?;
    let is_target = |address: &Address| address == target || address.group() == target.as_str();
    let members = || {
        spec.members
            .values()
            .filter(|member| is_target(&member.address))
    };
    check_exists(target, members().next().is_some())?;
    next.maintenance.retain(|address, order| {
        !is_target(address) || matches!(order.cause, MaintenanceCause::Window(_))
    });
    let Some(work) = work else {
        return Ok(next);
    };
    let order = MaintenanceOrder {
        after: Generation(state.epoch.0.saturating_add(1)),
        cause: MaintenanceCause::Operator(work),
    };
    next.maintenance.insert(target.clone(), order);
    let why = match spec.managers() {
        [only] if is_target(only) => &format!(
            "no other manager could take over. If `{}` names no data at risk on it, log in to the host, and reboot it yourself",
            Kitc::Status
        ),
        _ if work.patch && !members().any(|member| member.can_patch()) => {
            "--patch needs a `patch` script in its `ssh.Machine`"
        }
        _ if next.size() > order_limit(spec, target) => {
            "too many orders are open; name the group instead of its members"
        }
        _ => return Ok(next),
    };
    Err(ChangeRefused::NotPossible {
        address: target.clone(),
        verb: "rebooted",
        why: why.to_owned(),
    })
}

/// Returns the resumed cluster state. `spec` is the committed revision.
///
/// # Errors
/// When the cluster is being destroyed, or a given address does not exist.
pub fn resume(
    state: &ClusterState,
    spec: &Spec,
    what: &Resume,
) -> Result<ClusterState, ChangeRefused> {
    let mut next = changeable(state)?;
    if *what == Resume::default() {
        next.paused = None;
        next.data_moves.is_restored = false;
        retry_all(&mut next);
    }
    for address in chain!(
        &what.address,
        &what.replace_volumes,
        &what.outages,
        &what.rejoins
    ) {
        // A removed node that waits for this approval has no record.
        let known = spec.contains(address)
            || (what.outages.contains(address) && (spec.groups.contains_key(address.as_str()) || state.last_good.get(address.group()).is_some()))
            || spec.volume(address).is_some()
            || state.operations.contains_key(address)
            || state.failures.contains_key(address)
            // Autoscaling may have removed the slot that stopped an update.
            || state.stopped_updates.values().any(|stopped| stopped.because == *address)
            || state
                .guard
                .stopped
                .as_ref()
                .is_some_and(|harm| harm.address == *address);
        check_exists(address, known)?;
        next.paused_members.remove(address);
        let member = address.owner().unwrap_or_else(|| address.clone());
        next.failures.remove(&member);
        next.stopped_updates
            .retain(|_, stopped| stopped.because != member);
        next.guard.stopped.take_if(|harm| harm.address == member);
    }
    for volume in &what.replace_volumes {
        next.reopen_decisions(volume);
    }
    // The operator gives up a snapshot.
    next.approvals.retain(|approval| {
        !(approval.is_order() && what.replace_volumes.contains(approval.address()))
    });
    next.approvals.extend(
        what.replace_volumes
            .iter()
            .cloned()
            .map(Approval::ReplaceVolume),
    );
    for address in &what.outages {
        if spec.is_only_manager(address) {
            next.approvals.insert(Approval::Outage(address.clone()));
            // Its drain has begun while other managers were left, and may wait for a service.
            next.guard.may_end |= state
                .operations
                .get(address)
                .is_some_and(|it| it.availability.is_some());
        } else {
            next.guard.may_end = true;
        }
    }
    next.approvals
        .extend(what.rejoins.iter().cloned().map(Approval::Rejoin));
    Ok(next)
}

/// Returns the cluster state with an operator's order: a new machine for `address`, or a volume
/// with the data of `source`. It replaces an earlier order. `spec` is the committed revision.
///
/// # Errors
/// When the cluster is being destroyed, or the member does not exist or cannot be replaced so.
pub fn order(
    state: &ClusterState,
    spec: &Spec,
    address: &Address,
    source: Option<&VolumeSource>,
) -> Result<ClusterState, ChangeRefused> {
    let mut next = changeable(state)?;
    let has_volume = spec.volume(address).is_some();
    check_exists(
        address,
        spec.contains(address) || (source.is_some() && has_volume),
    )?;
    next.failures
        .remove(address.owner().as_ref().unwrap_or(address));
    if source.is_some() {
        next.reopen_decisions(address);
    }
    // A restore also brings a new machine, and must not be lost halfway.
    next.approvals.retain(|approval| {
        let is_replaced = match approval {
            Approval::Replace { .. } => true,
            Approval::ReplaceVolume(_)
            | Approval::Restore { .. }
            | Approval::ReturnVolume { .. } => source.is_some(),
            Approval::Outage(_) | Approval::Rejoin(_) => false,
        };
        approval.address() != address || !is_replaced
    });
    next.approvals.insert({
        let (address, after) = (address.clone(), Generation(state.epoch.0.saturating_add(1)));
        match source.cloned() {
            Some(VolumeSource::Snapshot(snapshot)) => Approval::Restore {
                address,
                after,
                snapshot,
            },
            Some(VolumeSource::Retired(volume)) => Approval::ReturnVolume {
                address,
                after,
                volume,
            },
            None => Approval::Replace { address, after },
        }
    });
    let has_peers = spec
        .group_of(address)
        .is_some_and(|group| group.ensemble.is_some() && group.count > 1);
    let why = match source {
        _ if spec.is_only_manager(address) => &format!(
            "it is the only manager. Change its machine in the file, and run `{}`",
            Kitc::ApplyWithOutage
        ),
        _ if state.paused_members.contains_key(address) => &format!(
            "it is paused; `{}` ends that",
            Kitc::ResumeMember(address.into())
        ),
        Some(_) if !has_volume => "it has no volume",
        // Its old copy of the data could outvote newer ones.
        Some(VolumeSource::Snapshot(_)) if has_peers => {
            "it gets its data from the other members of its ensemble"
        }
        _ if next.size() > order_limit(spec, address) => {
            "too many orders are open; wait until Kit has carried them out"
        }
        _ => return Ok(next),
    };
    Err(ChangeRefused::NotPossible {
        address: address.clone(),
        verb: "replaced",
        why: why.to_owned(),
    })
}

/// Returns the cluster state that starts a destruction. `managers` are the machines of the
/// managers.
#[must_use]
pub fn destroy(state: &ClusterState, managers: &BTreeSet<MachineId>) -> ClusterState {
    let mut next = state.clone();
    next.destroying = true;
    next.ended.extend(managers.iter().cloned());
    next
}
