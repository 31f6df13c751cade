//! One planning run: from an observation to the next requests. [`plan`] lists its steps in order.
//!
//! ```text
//! observation ─► Facts ─► proposals, life cycle ─► Gate ─► Permit ─► PlanBuilder ─► requests
//!                                                    └─► Verdict ─► status, plan, alerts
//! ```

use kit_model::{
    ClusterState, Condition, ControllerIdentity, Inventory, Now, Plan, Policy, SwarmView,
};

use crate::builder::PlanBuilder;
use crate::decisions::state_update::WORKER_LIMIT;
use crate::facts::Facts;
use crate::life_cycle::data_move::move_data;
use crate::life_cycle::demote::{demote_stale_voter, record_voters};
use crate::life_cycle::drain::restore_services;
use crate::life_cycle::images::prepare_images;
use crate::life_cycle::load_balancer::update_targets;
use crate::life_cycle::pin::{pin_to_held_members, update_pins};
use crate::life_cycle::plan_member;
use crate::life_cycle::reboot::confirm_reboots;
use crate::life_cycle::surplus::discard_unfinished_machines;
use crate::life_cycle::tasks::{finish_waves, stop_at_rejections};
use crate::life_cycle::traffic::plan_traffic;
use crate::life_cycle::wave::continue_removed_waves;
use crate::observation::members::{ObservedState, Specs};
use crate::proposals::autoscale::scale_for_tasks;
use crate::proposals::consents::end_consents;
use crate::proposals::disks::{hold_blank_nodes, record_disks};
use crate::proposals::drains::finish_drains;
use crate::proposals::ensemble::plan_ensemble;
use crate::proposals::groups::{
    has_new_slots, repair_and_update_slots, repair_members, update_managers, update_members,
    update_slots_and_kept_machines,
};
use crate::proposals::hook::scale_for_hooks;
use crate::proposals::maintenance::update_maintenance_orders;
use crate::proposals::records::{
    count_refused_requests, finish_updates, reset_old_failures, withdraw_unused_approvals,
};
use crate::proposals::removal::{demote_removed_voters, remove_workers};
use crate::proposals::snapshots::take_snapshots;
use crate::reconcile_state::ReconcileState;
use crate::repair::restarted;
use crate::scheduling::data_moves::data_moves;
use crate::step::waits;

/// Plans the next requests and the changes of the cluster state.
///
/// `specs` must hold every revision that `state` needs ([`Specs::missing`] is empty). The same
/// input gives the same plan.
#[must_use]
#[allow(
    clippy::too_many_arguments,
    reason = "the complete input of a pure function"
)]
pub fn plan(
    specs: &Specs,
    inventory: &Inventory,
    swarm: &SwarmView,
    state: &ClusterState,
    reconcile_state: &ReconcileState,
    policy: &Policy,
    me: &ControllerIdentity,
    now: Now,
) -> Plan {
    let Some(spec) = specs.committed(state) else {
        return waits(Condition::RevisionUnreadable {
            why: format!("{} is not loaded", state.revision),
        });
    };
    plan_observed(
        specs,
        &ObservedState::new(&spec, inventory, swarm),
        state,
        reconcile_state,
        policy,
        me,
        now,
    )
}

/// [`plan`] for an observation that is already grouped by the committed revision.
pub(crate) fn plan_observed(
    specs: &Specs,
    observed: &ObservedState<'_>,
    state: &ClusterState,
    reconcile_state: &ReconcileState,
    policy: &Policy,
    me: &ControllerIdentity,
    now: Now,
) -> Plan {
    if state.destroying {
        let machine = observed.inventory.running_machine_of(&me.member);
        return match machine.and_then(|machine| restarted(state, machine)) {
            Some(next) => Plan {
                cluster_state: Some(Box::new(next)),
                ..Plan::default()
            },
            None => waits(Condition::Destroying),
        };
    }
    if let Some(why) = &state.paused {
        return waits(Condition::Paused { why: why.clone() });
    }
    let specs = &specs.scaled(state);
    // A label stays with its data, so all other steps see a revision that says so.
    let moves = data_moves(observed.spec, observed.swarm, state);
    let homes = moves
        .iter()
        .flat_map(|it| it.labels.iter().map(|label| (label, it.home)));
    let spec = (!moves.is_empty()).then(|| observed.spec.with_labels_at(homes));
    let regrouped = spec
        .as_ref()
        .map(|spec| ObservedState::new(spec, observed.inventory, observed.swarm));
    let observed = regrouped.as_ref().unwrap_or(observed);
    let mut facts = Facts::new(
        specs,
        observed,
        state,
        reconcile_state,
        policy,
        &me.member,
        now,
    );
    facts.data_moves = &moves;
    let mut plan = PlanBuilder::new(&facts);
    if !facts.is_formed() {
        finish_first_manager(&mut plan);
        return finish(plan);
    }
    // Managers come first, so that they get the requests of this lease and the space in the cluster
    // state.
    plan_managers(&mut plan);
    plan_workers(&mut plan);
    let whole = finish(plan);
    let bytes = whole.cluster_state.as_ref().map_or(0, |next| next.size());
    if bytes <= WORKER_LIMIT {
        return whole;
    }
    // The repair of a manager never depends on workers: if they need more than their space, only
    // they wait.
    let mut plan = PlanBuilder::new(&facts);
    plan_managers(&mut plan);
    if bytes <= plan.next_state.size() {
        return whole;
    }
    plan.wait(
        None,
        Condition::StateFull {
            bytes,
            limit: WORKER_LIMIT,
        },
    );
    finish(plan)
}

/// Updates the records of all members, and plans the next steps of the managers.
fn plan_managers(plan: &mut PlanBuilder<'_>) {
    // The records come first, because they decide which steps are allowed.
    hold_blank_nodes(plan);
    count_refused_requests(plan);
    confirm_reboots(plan);
    reset_old_failures(plan);
    withdraw_unused_approvals(plan);
    update_maintenance_orders(plan);
    move_data(plan);
    // A stale voter blocks every other disruption.
    demote_stale_voters(plan);
    if let Some(managers) = plan.facts.spec.manager_group() {
        repair_members(plan, managers);
        update_managers(plan, managers);
    }
    // New managers join before old ones leave.
    demote_removed_voters(plan);
}

/// Plans the next steps of all other groups, and records which groups run the revision.
fn plan_workers(plan: &mut PlanBuilder<'_>) {
    if scale_for_tasks(plan) {
        // All other steps depend on the slots. The next plan follows the write at once.
        return;
    }
    update_slots_and_kept_machines(plan);
    let spec = plan.facts.spec;
    for group in spec
        .groups
        .values()
        .filter(|group| spec.leader.as_ref() != Some(&group.name))
    {
        if has_new_slots(plan, &group.name) {
            continue;
        }
        if group.ensemble.is_some() {
            plan_ensemble(plan, group);
        } else if group.members.is_empty() {
            repair_and_update_slots(plan, group);
        } else {
            repair_members(plan, group);
            update_members(plan, group);
        }
    }
    continue_removed_waves(plan);

    remove_workers(plan);
    // These steps depend on the operations that the ones above have started.
    scale_for_hooks(plan);
    update_targets(plan);
    take_snapshots(plan);
    discard_unfinished_machines(plan);
    prepare_images(plan);
    stop_at_rejections(plan);
    restore_services(plan);
    pin_to_held_members(plan);
    update_pins(plan);
    finish_drains(plan);
    finish_updates(plan);
    finish_waves(plan);
    end_consents(plan);
}

/// Marks the volume of the first manager as formed. Nothing else happens before that.
fn finish_first_manager(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    if facts.observed.is_healthy(facts.me) {
        plan_member(plan, &facts.member(facts.me));
    }
    plan.wait(None, Condition::NotFormed);
}

/// Demotes manager entries at an address where another manager answers.
fn demote_stale_voters(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    for node in facts
        .swarm
        .nodes
        .iter()
        .filter(|node| facts.voters.stale().contains(&node.id))
    {
        if let Some(address) = &node.address {
            let result = demote_stale_voter(plan, address, node);
            plan.report(address, result);
        }
    }
}

fn finish(mut plan: PlanBuilder<'_>) -> Plan {
    record_voters(&mut plan);
    record_disks(&mut plan);
    let traffic = plan_traffic(&plan);
    plan.build(traffic)
}
