//! Rolling update of a group with a count. One record in the cluster state covers all slots of a
//! wave, and the rest is observed.
//!
//! ```text
//! Surge ──► Drain ──► Terminate ──► end       a group with `max_surge = 0` begins at Drain
//!   └─────────┴─────► Undo ───────► end       after a failure, a harmed service or another revision
//! ```
//!
//! The slots of a wave pass its phases together. One with a problem of its own leaves the wave, and
//! the steps for single slots take over: they repair it, or remove one of its two machines.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{
    Action, Address, Availability, Batch, Condition, ErrorClass, GroupSpec, Machine, MachineState,
    Node, OperationKind, Phase, Role, Token, UnfinishedMachine,
};

use crate::builder::{PlanBuilder, RESERVED_OPERATIONS};
use crate::decisions::state_update::MAX_RANGES;
use crate::facts::Facts;
use crate::facts::member::{MemberContext, is_healthy_slot};
use crate::gate::{Cause, Disruption, Harm};
use crate::life_cycle::batch::{ranges, reproduces_batch};
use crate::life_cycle::capacity::REFUSALS;
use crate::life_cycle::create::send_creation;
use crate::life_cycle::drain::{drain_nodes, empty_machine};
use crate::life_cycle::join::{is_proven, remove_gone_node, stop_at_silent_node};
use crate::life_cycle::load_balancer::check_registered;
use crate::life_cycle::node_settings::change_node;
use crate::life_cycle::plan_member;
use crate::life_cycle::start::{
    health_failure, start_condition, start_left, start_timed_out, uncorrected_health_failure,
    why_not_joined,
};
use crate::life_cycle::surplus::discard;
use crate::life_cycle::tasks::{
    check_services_recovered, check_tasks_moved, check_tasks_returned, stop_disruptions,
};
use crate::life_cycle::terminate::end_machine;
use crate::life_cycle::traffic::port_failure;
use crate::life_cycle::undo::{finish_step, restore_availability};
use crate::reconcile_state::timers::Timer;
use crate::repair;
use crate::step::{Progress, Refusal, StepResult, Verdict};

/// Slot of a wave with its machines that are not terminated.
struct WaveSlot<'s> {
    member: MemberContext<'s>,
    former: Option<&'s Machine>,
    successor: Option<&'s Machine>,
    /// True if the provider is about to end its former machine.
    is_ending: bool,
}

/// State of a successor in [`Phase::Surge`], other than a wait.
enum Successor {
    Ready,
    /// This plan has a request for it.
    Requested,
    /// A quota has no room for it, with this error. The former machine goes first.
    OverQuota(String),
    /// The provider has no capacity for it, with this error. The former machine stays.
    SoldOut(String),
    /// Its machine has ended. Anything may have terminated it, so the first time does not stop the
    /// update.
    Ended(String),
    /// It has failed for this reason.
    Failed(String),
}

impl<'s> WaveSlot<'s> {
    /// The node of its former machine, if that runs.
    fn former_node(&self) -> Option<&'s Node> {
        self.member
            .observed
            .node_of(self.former.filter(|machine| machine.is_running())?)
    }

    fn has_ready_successor(&self) -> bool {
        self.successor
            .is_some_and(|machine| self.member.observed.serves(machine, self.member.group.role))
    }
}

/// Plans the next steps of the waves whose group no longer has a count.
pub(crate) fn continue_removed_waves(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    for wave in facts.state.waves() {
        if !facts
            .spec
            .groups
            .get(&wave.group)
            .is_some_and(|group| group.members.is_empty())
        {
            continue_wave(plan, facts.group_or_removed(&wave.group), wave);
        }
    }
}

/// Plans the next steps of a wave.
pub(crate) fn continue_wave<'s>(plan: &mut PlanBuilder<'s>, group: &'s GroupSpec, wave: &'s Batch) {
    let facts = plan.facts;
    let slot = |address: Address| {
        let member = facts.member(&address);
        let is_former = |machine: &&Machine| machine.ownership.generation < wave.generation;
        let former = member
            .observed
            .live()
            .filter(is_former)
            .max_by_key(|machine| machine.ownership.generation);
        let is_ending = former.is_some_and(|former| facts.inventory.ending.contains(&former.id));
        WaveSlot {
            former,
            is_ending,
            successor: member.observed.live().find(|machine| !is_former(machine)),
            member,
        }
    };
    let state = &*plan.next_state;
    let slots: Vec<WaveSlot<'s>> = wave
        .addresses()
        .filter(|address| state.wave_of(address).is_some())
        .map(slot)
        .collect();
    let reported = plan.blocked.len();
    let result = match wave.phase {
        Phase::Terminate => finish_wave(plan, group, wave, &slots),
        _ if repair_wave_slots(plan, &slots) || drain_ending(plan, &slots) => Ok(()),
        // Only single slots pass through the other phases.
        Phase::Undo
        | Phase::Demote
        | Phase::Evict
        | Phase::Reboot
        | Phase::Rebooted
        | Phase::Create
        | Phase::Join => cancel_wave(plan, wave, &slots),
        _ if must_cancel(plan, group, wave, &slots) => {
            plan.state_mut().set_wave_phase(&wave.group, Phase::Undo);
            Ok(())
        }
        Phase::Surge => surge(plan, group, wave, &slots),
        Phase::Drain => drain_wave(plan, group, wave, &slots),
    };
    plan.limit_conditions(reported);
    plan.report(&Address::from(wave.group.as_str()), result);
}

/// Plans the slots without a former machine like new ones: no repair waits for a wave. Returns
/// true if that has changed the wave.
fn repair_wave_slots<'s>(plan: &mut PlanBuilder<'s>, slots: &[WaveSlot<'s>]) -> bool {
    let mut has_changed = false;
    for member in slots
        .iter()
        .filter(|slot| slot.former.is_none())
        .map(|slot| &slot.member)
    {
        if plan.facts.spec.contains(&member.address) && !is_healthy_slot(member) {
            plan_member(plan, member);
            has_changed |= plan.next_state.wave_of(&member.address).is_none();
        }
    }
    has_changed
}

/// Drains the former machines that the provider is about to end, in any phase and without a
/// budget. Returns true if it has sent that.
fn drain_ending<'s>(plan: &mut PlanBuilder<'s>, slots: &[WaveSlot<'s>]) -> bool {
    let planned = plan.steps.len();
    for slot in slots.iter().filter(|slot| slot.is_ending) {
        let takes_tasks =
            |node: &&Node| node.is_ready() && node.availability != Availability::Drain;
        if let Some(former) = slot
            .former
            .filter(|_| slot.former_node().iter().any(takes_tasks))
        {
            let result = drain_nodes(plan, &slot.member, former, Cause::Decided);
            plan.report(&slot.member.address, result.map(drop));
        }
    }
    plan.steps.len() > planned
}

/// Removes the nodes of the terminated machines of these slots. They have no proven slot until the
/// Swarm has noticed their end.
pub(super) fn remove_ended_nodes(
    plan: &mut PlanBuilder<'_>,
    group: &GroupSpec,
    is_own: impl Fn(&Address) -> bool,
) -> StepResult<Progress> {
    let facts = plan.facts;
    let unproven = facts
        .swarm
        .nodes
        .iter()
        .filter(|node| node.address.is_none() && node.is_ready());
    let mut progress = Progress::Done;
    for (node, claim) in unproven.filter_map(|node| Some((node, node.claim.as_ref()?))) {
        // Any node can make this claim, so the wait is limited.
        let limit = group.drain_timeout.saturating_add(group.service_timeout);
        let address = &claim.address;
        if is_own(address) && !facts.operation_left(address, limit).is_zero() {
            if !plan.has_step(address) {
                remove_gone_node(plan, address, node)?;
            }
            progress = Progress::Sent;
        }
    }
    Ok(progress)
}

fn must_cancel<'s>(
    plan: &PlanBuilder<'s>,
    group: &GroupSpec,
    wave: &Batch,
    slots: &[WaveSlot<'s>],
) -> bool {
    let facts = plan.facts;
    let creates = facts
        .specs
        .get(&wave.revision)
        .and_then(|spec| spec.groups.get(&wave.group));
    let is_odd = |slot: &WaveSlot<'s>| {
        !facts.spec.contains(&slot.member.address) || slot.member.observed.may_vote()
    };
    creates.is_none_or(|creates| creates.content != group.content)
        || (group.role == Role::Worker && facts.state.guard.stopped.is_some())
        || plan.stopped_update(group).is_some()
        || slots.iter().any(is_odd)
}

/// Creates the successors, and waits until all are ready or refused.
fn surge<'s>(
    plan: &mut PlanBuilder<'s>,
    group: &'s GroupSpec,
    wave: &'s Batch,
    slots: &[WaveSlot<'s>],
) -> StepResult {
    let facts = plan.facts;
    facts.check_listing()?;
    let mut excess = BTreeSet::new();
    let (mut over_quota, mut failed, mut is_waiting) = (None, BTreeSet::new(), false);
    for slot in slots.iter().filter(|slot| slot.former.is_some()) {
        let address = &slot.member.address;
        let (why, is_tolerated) = match advance_successor(plan, slot, wave) {
            Ok(Successor::Ready) => continue,
            Ok(Successor::SoldOut(why)) => {
                plan.wait(Some(address), Condition::NoSuccessor { why });
                excess.insert(address);
                continue;
            }
            Ok(Successor::OverQuota(why)) => {
                over_quota.get_or_insert(why);
                continue;
            }
            Ok(Successor::Ended(why)) => {
                let is_first = !facts.state.failures.contains_key(address)
                    && !plan.next_state.has_many_failures();
                (why, is_first)
            }
            Ok(Successor::Failed(why)) => (why, false),
            waiting => {
                is_waiting = true;
                plan.report(address, waiting.map(drop));
                continue;
            }
        };
        if !is_tolerated {
            fail_wave(plan, wave, address, &why);
            return Ok(());
        }
        plan.state_mut().fail(address, &why);
        failed.insert(address);
    }
    if !failed.is_empty() {
        drop_slots(plan, wave, slots, &failed);
        return Ok(());
    }
    if let Some(why) = over_quota {
        plan.wait(
            Some(&Address::from(group.name.as_str())),
            Condition::NoSurge { why },
        );
    }
    if is_waiting {
        return Ok(());
    }
    let permitted = withdraw_slots(plan, slots, &mut excess);
    if !excess.is_empty() {
        check_settled(facts, slots)?;
        drop_slots(plan, wave, slots, &excess);
        return Ok(());
    }
    // A global service already runs on the successors, and may fail there.
    if let Some(slot) = slots.iter().rfind(|slot| slot.has_ready_successor()) {
        check_services_recovered(plan, &slot.member)?;
    }
    permitted?;
    plan.state_mut().set_wave_phase(&wave.group, Phase::Drain);
    Ok(())
}

/// Asks for the permits to close the ports of the former machines, except those in `excess`. A slot
/// without a successor that must give way is added to these.
fn withdraw_slots<'a, 's>(
    plan: &mut PlanBuilder<'s>,
    slots: &'a [WaveSlot<'s>],
    excess: &mut BTreeSet<&'a Address>,
) -> StepResult {
    let mut unavailable = 0;
    for slot in slots {
        let address = &slot.member.address;
        let Some(former) = slot.former.filter(|_| !excess.contains(address)) else {
            continue;
        };
        let disruption = Disruption::new(Harm::Withdraw, Cause::Update, &slot.member);
        match plan
            .gate()
            .admit(disruption.of_machine(former).in_wave(unavailable))
        {
            Err(refusal) if refusal.gives_way() && slot.successor.is_none() => {
                excess.insert(address);
            }
            permit => {
                plan.withdraw(permit?)?;
                unavailable += u32::from(slot.successor.is_none());
            }
        }
    }
    Ok(())
}

/// Plans the next step for the successor of a slot that still has its former machine.
fn advance_successor<'s>(
    plan: &mut PlanBuilder<'s>,
    slot: &WaveSlot<'s>,
    wave: &Batch,
) -> StepResult<Successor> {
    let (facts, member) = (plan.facts, &slot.member);
    let Some(machine) = slot.successor else {
        return request_successor(plan, member, wave);
    };
    let node = member.observed.node_of(machine);
    match (machine.state, node) {
        (MachineState::Running, Some(node)) if node.is_ready() => {
            if change_node(plan, member, node)?.is_sent() {
                return Ok(Successor::Requested);
            }
            if let Some(why) = port_failure(facts, member, node)? {
                return Ok(Successor::Failed(why));
            }
            check_registered(plan, member, machine)?;
            plan.gate().successor_is_standby(member, node)?;
            Ok(health_failure(facts, member, machine, &wave.revision)?
                .map_or(Successor::Ready, Successor::Failed))
        }
        (MachineState::Running, Some(node)) if node.is_unknown() => Err(Condition::NodeUnknown {
            node: node.id.clone(),
        }
        .into()),
        (MachineState::Pending, _) if start_left(facts, member, machine).is_zero() => Ok(
            Successor::Failed(start_timed_out(facts, member, "not started")),
        ),
        (MachineState::Running, _) if start_left(facts, member, machine).is_zero() => {
            facts.check_election()?;
            Ok(Successor::Failed(why_not_joined(facts, member, machine)))
        }
        (MachineState::Running, _) => Err(start_condition(facts, member, machine).into()),
        (MachineState::Stopped, _) => {
            let action = Action::StartMachine {
                machine: machine.id.clone(),
            };
            plan.add_step(
                &member.address,
                action,
                format!("machine {} is stopped", machine.id),
            )?;
            Ok(Successor::Requested)
        }
        _ => {
            repair::check_running(machine)?;
            Ok(Successor::Requested)
        }
    }
}

fn request_successor<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    wave: &Batch,
) -> StepResult<Successor> {
    let (facts, address) = (plan.facts, &member.address);
    let retries = &facts.reconcile_state.retries;
    let token = Token::of_generation(&facts.state.uid, address, wave.generation);
    let listed = member
        .observed
        .machines
        .iter()
        .find(|machine| machine.ownership.generation == wave.generation);
    // A weak listing may omit a machine that an earlier one showed.
    let forgotten = retries
        .created_machine(address, &token)
        .filter(|_| facts.inventory.strong);
    if let Some(ended) = listed.map(|machine| &machine.id).or(forgotten) {
        return Ok(Successor::Ended(format!(
            "machine {ended} ended before it was ready"
        )));
    }
    if facts.is_creation_lost(address, &token)? {
        return Ok(Successor::Ended(
            "the provider does not list the new machine".to_owned(),
        ));
    }

    let refusal = |class| retries.refusal(address, &token, class, REFUSALS);
    if let Some(why) = refusal(ErrorClass::Quota) {
        return Ok(Successor::OverQuota(why.to_owned()));
    }
    if let Some(why) = refusal(ErrorClass::Capacity) {
        return Ok(Successor::SoldOut(why.to_owned()));
    }
    let spec = facts
        .specs
        .get(&wave.revision)
        .filter(|spec| reproduces_batch(facts, address, spec));
    let request = spec.and_then(|spec| facts.request(&spec.revision, address, wave.generation));
    let Some(request) = request else {
        plan.state_mut().set_wave_phase(&wave.group, Phase::Undo);
        return Err(Condition::CannotReproduce.into());
    };
    send_creation(
        plan,
        address,
        request,
        "it replaces an outdated machine, which runs until then".to_owned(),
    )?;
    Ok(Successor::Requested)
}

/// Counts a failed successor, and cancels its wave. The former machines stay.
pub(crate) fn fail_wave(plan: &mut PlanBuilder<'_>, wave: &Batch, address: &Address, why: &str) {
    let state = plan.facts.state;
    plan.state_mut().fail(address, why);
    // Without an earlier revision to stay at, only the failures limit the attempts.
    let has_earlier = state
        .last_good
        .get(&wave.group)
        .is_some_and(|good| *good != state.revision);
    if has_earlier && wave.revision == state.revision {
        plan.state_mut().stop_update(&wave.group, address);
    }
    plan.state_mut().set_wave_phase(&wave.group, Phase::Undo);
}

/// Takes slots that are not drained out of a wave. Cancels the wave instead if the rest would
/// need too much space.
fn drop_slots<'s>(
    plan: &mut PlanBuilder<'s>,
    wave: &Batch,
    slots: &[WaveSlot<'s>],
    dropped: &BTreeSet<&Address>,
) {
    let staying = slots
        .iter()
        .map(|slot| &slot.member.address)
        .filter(|address| !dropped.contains(address));
    if ranges(staying.filter_map(Address::slot)).len() > 2 * MAX_RANGES {
        return plan.state_mut().set_wave_phase(&wave.group, Phase::Undo);
    }
    dropped
        .iter()
        .for_each(|address| plan.state_mut().end(address));
}

/// Drains the former nodes, and gives up their machines once the tasks run elsewhere.
fn drain_wave<'s>(
    plan: &mut PlanBuilder<'s>,
    group: &'s GroupSpec,
    wave: &Batch,
    slots: &[WaveSlot<'s>],
) -> StepResult {
    let facts = plan.facts;
    facts.check_listing()?;
    let (mut permits, mut is_empty) = (Vec::new(), true);
    for (slot, former) in slots.iter().filter_map(|slot| Some((slot, slot.former?))) {
        let termination =
            Disruption::new(Harm::Terminate, Cause::Update, &slot.member).of_machine(former);
        let result = match empty_slot(plan, slot) {
            Ok(Progress::Done) if former.state == MachineState::ShuttingDown => continue,
            Ok(Progress::Done) => plan
                .gate()
                .admit(termination)
                .map(|permit| permits.push(permit)),
            Ok(Progress::Sent) => {
                is_empty = false;
                continue;
            }
            Err(refusal) => Err(refusal),
        };
        if result.as_ref().is_err_and(Refusal::gives_way) {
            plan.state_mut().set_wave_phase(&wave.group, Phase::Undo);
            return Ok(());
        }
        is_empty &= result.is_ok();
        plan.report(&slot.member.address, result);
    }
    if !is_empty {
        return Ok(());
    }
    let drained = slots
        .iter()
        .filter_map(|slot| Some((&slot.member.address, slot.former_node()?)));
    let drained = drained.filter(|(_, node)| node.is_ready());
    let last = drained.min_by_key(|(_, node)| facts.elapsed(Timer::Emptied, node.id.as_str()));
    if let Some((address, node)) = last {
        let lacks_successors = !slots.iter().all(WaveSlot::has_ready_successor);
        check_tasks_moved(plan, address, node, group, lacks_successors)?;
    }
    plan.terminate_wave(wave, permits)
}

/// Drains the former node of a slot. Done once its machine may be given up.
fn empty_slot<'s>(plan: &mut PlanBuilder<'s>, slot: &WaveSlot<'s>) -> StepResult<Progress> {
    let (facts, member) = (plan.facts, &slot.member);
    member.check_machines_known()?;
    member.check_nodes_known()?;
    let Some(former) = slot
        .former
        .filter(|former| member.observed.serves(former, member.group.role))
    else {
        if slot.successor.is_none() {
            // It has failed, and its repair does not wait for the others.
            plan_member(plan, member);
        }
        return Ok(plan
            .next_state
            .wave_of(&member.address)
            .map_or(Progress::Sent, |_| Progress::Done));
    };
    if slot.successor.is_some() && !slot.has_ready_successor() {
        // The former machine may be the better one now.
        let revision = &facts.spec.revision;
        plan.state_mut().start(
            &member.address,
            OperationKind::Remove,
            revision,
            RESERVED_OPERATIONS,
        )?;
        return Ok(Progress::Sent);
    }
    match empty_machine(plan, member, former, Cause::Update) {
        Err(Refusal {
            condition: Condition::ServiceBudget { shortage, budget },
            verdict: Verdict::Wait,
            ..
        }) => {
            let limit = member
                .group
                .drain_timeout
                .saturating_add(member.group.service_timeout);
            match facts.operation_left(&member.address, limit) {
                Duration::ZERO => Err(stop_disruptions(plan, &member.address, shortage).into()),
                _ => Err(Condition::ServiceBudget { shortage, budget }.into()),
            }
        }
        result => result,
    }
}

/// Terminates the former machines, and ends the wave once all slots and services are healthy.
fn finish_wave<'s>(
    plan: &mut PlanBuilder<'s>,
    group: &'s GroupSpec,
    wave: &Batch,
    slots: &[WaveSlot<'s>],
) -> StepResult {
    let facts = plan.facts;
    let mut is_finished = true;
    for slot in slots {
        let address = &slot.member.address;
        match slot.former {
            Some(former) => {
                let result = end_machine(
                    plan,
                    &slot.member,
                    former,
                    Cause::Decided,
                    &plan.update_reason(&slot.member, former),
                );
                finish_step(plan, &slot.member, result);
            }
            None if !facts.spec.contains(address) && facts.inventory.complete => {
                // Only the wave tells the next leader that a creation may still arrive.
                match facts.check_creation_is_known(address, wave.generation) {
                    Ok(()) => plan.state_mut().end(address),
                    Err(refusal) => plan.wait(Some(address), refusal),
                }
            }
            None if !facts.spec.contains(address) => {}
            None if is_healthy_slot(&slot.member) => continue,
            None => plan_member(plan, &slot.member),
        }
        is_finished = false;
    }
    if !is_finished {
        return Ok(());
    }
    let is_own = |address: &Address| facts.state.wave_of(address) == Some(wave);
    if remove_ended_nodes(plan, group, is_own)?.is_sent() {
        return Ok(());
    }
    let mut failure = None;
    for (member, machine) in slots
        .iter()
        .filter_map(|slot| Some((&slot.member, slot.successor?)))
    {
        let node = member.observed.node_of(machine);
        if !is_proven(facts, member, node) {
            facts.check_stable(&member.address)?;
        }
        if let Some(node) = node
            && let Some(why) = port_failure(facts, member, node)?
            && stop_at_silent_node(plan, member, wave, &why)?.is_sent()
        {
            return Ok(());
        }
        check_registered(plan, member, machine)?;
        if plan.stopped_update(group).is_none()
            && let Some(why) = uncorrected_health_failure(facts, member, machine, &wave.revision)?
        {
            failure = Some((&member.address, why));
            break;
        }
    }
    if let Some(slot) = slots.last() {
        check_tasks_returned(plan, &slot.member)?;
    }
    // Only with the end of the wave, or the next plan would undo a `kitc resume`.
    if let Some((address, why)) = failure {
        plan.state_mut().fail(address, &why);
        plan.state_mut().stop_update(&group.name, address);
    }
    plan.state_mut().end_wave(&wave.group);
    Ok(())
}

/// Makes the former nodes active again, and ends the wave once none of its requests can arrive
/// late.
fn cancel_wave<'s>(plan: &mut PlanBuilder<'s>, wave: &Batch, slots: &[WaveSlot<'s>]) -> StepResult {
    plan.facts.check_listing()?;
    let mut is_restored = true;
    for slot in slots.iter().filter(|slot| !slot.is_ending) {
        let node = slot
            .former
            .and_then(|former| slot.member.observed.node_of(former));
        if let Some(node) = node.filter(|node| node.availability != Availability::Active) {
            let result = restore_availability(plan, &slot.member.address, node).map(drop);
            plan.report(&slot.member.address, result);
            is_restored = false;
        }
    }
    if !is_restored {
        return Ok(());
    }
    // A request that starts an unfinished successor never expires.
    let is_successor = |machine: &&UnfinishedMachine| {
        slots
            .iter()
            .any(|slot| slot.former.is_some() && slot.member.address == machine.address)
    };
    let mut unfinished = plan
        .facts
        .inventory
        .unfinished
        .iter()
        .filter(is_successor)
        .peekable();
    if unfinished.peek().is_some() {
        return unfinished.try_for_each(|machine| discard(plan, machine));
    }
    check_settled(plan.facts, slots)?;
    // A repair needs the wave's join ticket.
    let is_joining = |slot: &&WaveSlot<'s>| {
        slot.former.is_none() && slot.successor.is_some() && !slot.has_ready_successor()
    };
    let is_wanted = |slot: &&WaveSlot<'s>| plan.facts.spec.contains(&slot.member.address);

    if !slots
        .iter()
        .filter(is_wanted)
        .any(|slot| is_joining(&slot) || plan.has_step(&slot.member.address))
    {
        plan.state_mut().end_wave(&wave.group);
    }
    Ok(())
}

/// Checks that a slot with a vote is in no wave that will be cancelled for it. Only that wave
/// waits for its late requests.
pub(super) fn check_wave_is_final<'s>(facts: &'s Facts<'s>, address: &Address) -> StepResult {
    let left = facts.settle_left();
    let is_settled = left.is_zero() && !facts.reconcile_state.is_unconfirmed(address);
    match facts.state.wave_of(address).map(|wave| wave.phase) {
        None | Some(Phase::Terminate) => Ok(()),
        Some(Phase::Undo) if is_settled => Ok(()),
        Some(_) => Err(Condition::LateRequest { left }.into()),
    }
}

/// Checks that no request for these slots can still take effect unnoticed.
fn check_settled<'s>(facts: &'s Facts<'s>, slots: &[WaveSlot<'s>]) -> StepResult {
    let unconfirmed = slots
        .iter()
        .filter(|slot| facts.reconcile_state.is_unconfirmed(&slot.member.address));
    match unconfirmed
        .map(|slot| facts.creation_left(&slot.member.address))
        .fold(facts.settle_left(), Duration::max)
    {
        Duration::ZERO => Ok(()),
        left => Err(Condition::LateRequest { left }.into()),
    }
}
