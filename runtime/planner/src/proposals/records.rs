//! Records of the cluster state that end or change by themselves: failures, approvals and the
//! last good revisions.

use std::collections::{BTreeMap, BTreeSet};

use kit_model::{Address, Approval, Condition, GroupSpec, Phase};

use crate::builder::PlanBuilder;
use crate::life_cycle::undo::give_up;
use crate::life_cycle::wave::fail_wave;

/// Counts creations that the provider refused as failures.
pub(crate) fn count_refused_requests(plan: &mut PlanBuilder<'_>) {
    for (address, why) in &plan.facts.reconcile_state.refused {
        let wave = plan
            .facts
            .state
            .wave_of(address)
            .filter(|wave| wave.phase != Phase::Terminate);
        if let Some(wave) = wave {
            fail_wave(plan, wave, address, why);
        } else if plan.operation(address).is_some() && plan.state_mut().operation(address).is_ok() {
            plan.state_mut().fail(address, why);
            if plan.gate().check_failures(address).is_err() {
                give_up(plan, address);
            }
        }
    }
}

/// Resets the failures of members that have been healthy for a long time, and of removed ones.
/// While other workers wait for their space, a short time is enough.
pub(crate) fn reset_old_failures(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    let policy = facts.policy;
    let needed = if plan.next_state.has_many_failures() {
        policy.stable_for
    } else {
        policy.reset_failures_after
    };
    for address in facts.state.failures.keys() {
        let is_removed = !facts.spec.contains(address)
            && facts.state.intent(address).is_none()
            && plan.ensemble_member(&facts.member(address)).is_none();
        let needed = if facts.is_manager(address) {
            policy.reset_failures_after
        } else {
            needed
        };
        if is_removed || facts.healthy_left(address, needed).is_zero() {
            plan.state_mut().failures.remove(address);
        }
    }
}

/// Withdraws approvals to discard state for members that are healthy: an approval is only for
/// the loss that the operator saw. Also withdraws orders that are carried out, or whose member
/// no longer exists.
pub(crate) fn withdraw_unused_approvals(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    for approval in &facts.state.approvals {
        let is_unused = match approval {
            Approval::Rejoin(address) if !facts.spec.contains(address) => {
                facts.inventory.complete && facts.observed.member(address).volumes.is_empty()
            }
            Approval::ReplaceVolume(address) | Approval::Rejoin(address) => match address.owner() {
                Some(member) => {
                    facts.observed.is_healthy(&member) && facts.state.intent(&member).is_none()
                }
                None => facts.is_stable(address) && facts.state.intent(address).is_none(),
            },
            Approval::Replace { address, after } => {
                // A successor may still fail while the former machine runs.
                let generations = facts
                    .observed
                    .member(address)
                    .live()
                    .map(|machine| machine.ownership.generation);
                !facts.spec.contains(address)
                    || generations.min().is_some_and(|oldest| oldest >= *after)
            }
            Approval::Restore { address, .. } => facts.spec.volume(address).is_none(),
            Approval::ReturnVolume {
                address, volume, ..
            } => {
                let is_listed = facts
                    .inventory
                    .all_volumes()
                    .any(|listed| listed.id == *volume && listed.ownership.address == *address);
                facts.spec.volume(address).is_none() || (facts.inventory.complete && !is_listed)
            }
            // It was given for a Swarm with one manager.
            Approval::Outage(address) => {
                facts.spec.managers().len() > 1 && facts.state.intent(address).is_none()
            }
        };
        // Quorum recovery may have created the machine for a restored volume, and ends no order.
        let is_restored = approval.restoration().is_some_and(|(source, after)| {
            let volume = facts.observed.member(approval.address()).volume();
            facts.observed.is_healthy(&approval.member())
                && volume.is_some_and(|volume| source.is_restored(volume, after))
        });
        if is_unused || is_restored {
            plan.state_mut().approvals.remove(approval);
        }
    }
}

/// Records the revision as the last good one of each group that runs it on all members.
pub(crate) fn finish_updates<'s>(plan: &mut PlanBuilder<'s>) {
    let facts = plan.facts;
    let is_running = |address: &Address| {
        let machine = facts.observed.member(address).live().next();
        let content = machine.map(|machine| &machine.ownership.content);
        content == facts.spec.content_of(address) && facts.observed.is_healthy(address)
    };
    // A removed manager that still votes is needed if the quorum is lost, and only the former
    // revision has it.
    let has_vote = |address: &Address| {
        facts.is_manager(address) || plan.ensemble_member(&facts.member(address)).is_some()
    };
    let removed: BTreeSet<&str> = facts
        .observed
        .removed
        .iter()
        .filter(|address| has_vote(address))
        .map(|address| address.group())
        .collect();
    if !facts.state.ended.is_empty() && facts.reconcile_state.absent.is_empty() {
        plan.state_mut().ended.clear();
    }
    plan.state_mut().retain_groups(facts.spec);
    report_stopped_updates(plan);
    if !facts.inventory.complete {
        return;
    }
    let state = &*plan.next_state;
    let mut busy: BTreeSet<&str> = state
        .operations
        .keys()
        .map(Address::group)
        .chain(removed)
        .collect();
    busy.extend(
        state
            .batches
            .iter()
            .map(|batch| &batch.group)
            .chain(state.stopped_updates.keys())
            .map(String::as_str),
    );
    let last_good = |group: &'s GroupSpec| {
        let recorded = state.last_good.get(&group.name);
        let is_settled = !busy.contains(group.name.as_str()) && state.guard.stopped.is_none();
        let is_good = recorded != Some(&state.revision)
            && is_settled
            && group.addresses().all(|address| is_running(&address));
        (
            group.name.as_str(),
            if is_good {
                Some(&state.revision)
            } else {
                recorded
            },
        )
    };
    // The removal of a group follows its last good settings.
    let leaving = facts
        .observed
        .removed
        .iter()
        .filter(|address| facts.observed.member(address).has_machine());
    let mut groups: BTreeMap<_, _> = leaving
        .map(|address| (address.group(), state.last_good.get(address.group())))
        .collect();
    // A machine that was requested may still appear.
    let batches = state.batches.iter().map(|batch| batch.group.as_str());
    let requested = batches.chain(
        state
            .operations
            .keys()
            .filter(|it| it.slot().is_some())
            .map(|it| it.group()),
    );
    groups.extend(requested.map(|group| (group, state.last_good.get(group))));
    groups.extend(facts.spec.groups.values().map(last_good));
    let groups = groups
        .into_iter()
        .map(|(group, revision)| (group.to_owned(), revision.cloned()));
    plan.state_mut().last_good = groups.collect();
}

/// Reports a stopped update that no member waits for, because a `health` or `patch` script has
/// failed on the last one, or the window has closed.
fn report_stopped_updates(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    for (name, stopped) in facts
        .state
        .stopped_updates
        .iter()
        .filter(|(_, stopped)| stopped.revision == facts.state.revision)
    {
        let reason = Condition::UpdateStopped {
            because: stopped.because.clone(),
            why: stopped.why.clone(),
        };
        let has_script = facts
            .spec
            .groups
            .get(name)
            .is_some_and(|group| group.health.is_some() || group.window.is_some());
        if has_script && !plan.blocked.iter().any(|blocked| blocked.reason == reason) {
            plan.wait(None, reason);
        }
    }
}
