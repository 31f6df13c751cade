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

use crate::budget::saturating_count;
use crate::plan::gate::{Cause, Disruption, Harm};
use crate::plan::life_cycle::capacity::REFUSALS;
use crate::plan::proposals::groups::{
    MAX_RANGES, concerns_one_member, is_healthy_slot, limit_ranges, ranges,
};
use crate::plan::{MemberContext, Planner, Progress, RESERVED_OPERATIONS, StepResult};
use crate::repair::{self};
use crate::timers::Timer;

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

impl<'s> Planner<'s> {
    /// True if a wave can update this healthy slot. Others need an operation of their own, which
    /// records more.
    pub(crate) fn fits_wave(&self, member: &MemberContext<'s>) -> bool {
        member.observed.nodes.iter().all(|node| node.availability == Availability::Active && !node.may_vote())
            // A member waits for that IP address.
            && !self.input.is_in_the_way(member)
            && self.stopped_update(member.group).is_none()
    }

    /// Starts a wave with as many `outdated` slots as the gate allows.
    pub(crate) fn start_wave(
        &mut self,
        group: &'s GroupSpec,
        outdated: &[MemberContext<'s>],
    ) -> StepResult {
        let input = self.input;
        input.check_listing()?;
        input.check_resources()?;
        self.next_state.check_space_for_wave()?;
        let reported = self.blocked.len();
        let mut chosen: Vec<&MemberContext<'s>> = Vec::new();
        for slot in outdated {
            let disruption = Disruption::new(Harm::Begin, Cause::Update, slot)
                .in_wave(saturating_count(chosen.len()));
            match self.admit(disruption).and_then(|permit| self.begin(permit)) {
                Ok(()) => chosen.push(slot),
                Err(Condition::Budget { .. }) if !chosen.is_empty() => break,
                Err(condition @ Condition::Budget { .. }) => return Err(condition),
                Err(condition) => {
                    let is_own = concerns_one_member(&condition);
                    self.wait(Some(&slot.address), condition);
                    if !is_own {
                        break;
                    }
                }
            }
        }
        self.limit_conditions(reported);
        limit_ranges(&mut chosen);
        if let Some(batch) =
            self.new_batch(group, OperationKind::Update, &input.spec.revision, &chosen)
        {
            self.next_state.start_batch(batch)?;
            self.next_state.set_wave_phase(
                &group.name,
                match group.max_surge.of(group.count) {
                    0 => Phase::Drain,
                    _ => Phase::Surge,
                },
            );
        }
        Ok(())
    }

    /// Plans the next steps of the waves whose group no longer has a count.
    pub(crate) fn continue_removed_waves(&mut self) {
        let input = self.input;
        for wave in input.state.waves() {
            if !input
                .spec
                .groups
                .get(&wave.group)
                .is_some_and(|group| group.members.is_empty())
            {
                self.continue_wave(input.group_or_removed(&wave.group), wave, 0);
            }
        }
    }

    /// Plans the next steps of a wave. `unavailable` other slots of its group are not healthy.
    pub(crate) fn continue_wave(
        &mut self,
        group: &'s GroupSpec,
        wave: &'s Batch,
        unavailable: u32,
    ) {
        let input = self.input;
        let slot = |address: Address| {
            let member = input.member(&address);
            let is_former = |machine: &&Machine| machine.ownership.generation < wave.generation;
            let former = member
                .observed
                .live()
                .filter(is_former)
                .max_by_key(|machine| machine.ownership.generation);
            let is_ending =
                former.is_some_and(|former| input.inventory.ending.contains(&former.id));
            WaveSlot {
                former,
                is_ending,
                successor: member.observed.live().find(|machine| !is_former(machine)),
                member,
            }
        };
        let state = &*self.next_state;
        let slots: Vec<WaveSlot<'s>> = wave
            .addresses()
            .filter(|address| state.wave_of(address).is_some())
            .map(slot)
            .collect();
        let reported = self.blocked.len();
        let result = match wave.phase {
            Phase::Terminate => self.finish_wave(group, wave, &slots),
            _ if self.repair_wave_slots(&slots) || self.drain_ending(&slots) => Ok(()),
            // Only single slots pass through the other phases.
            Phase::Undo
            | Phase::Demote
            | Phase::Reboot
            | Phase::Rebooted
            | Phase::Create
            | Phase::Join => self.cancel_wave(wave, &slots),
            _ if self.must_cancel(group, wave, &slots) => {
                self.next_state.set_wave_phase(&wave.group, Phase::Undo);
                Ok(())
            }
            Phase::Surge => self.surge(group, wave, &slots, unavailable),
            Phase::Drain => self.drain_wave(group, wave, &slots),
        };
        self.limit_conditions(reported);
        self.report(&Address::from(wave.group.as_str()), result);
    }

    /// Plans the slots without a former machine like new ones: no repair waits for a wave. Returns
    /// true if that has changed the wave.
    fn repair_wave_slots(&mut self, slots: &[WaveSlot<'s>]) -> bool {
        let mut has_changed = false;
        for member in slots
            .iter()
            .filter(|slot| slot.former.is_none())
            .map(|slot| &slot.member)
        {
            if self.input.spec.contains(&member.address) && !is_healthy_slot(member) {
                self.plan_member(member);
                has_changed |= self.next_state.wave_of(&member.address).is_none();
            }
        }
        has_changed
    }

    /// Drains the former machines that the provider is about to end, in any phase and without a
    /// budget. Returns true if it has sent that.
    fn drain_ending(&mut self, slots: &[WaveSlot<'s>]) -> bool {
        let planned = self.steps.len();
        for slot in slots.iter().filter(|slot| slot.is_ending) {
            let takes_tasks =
                |node: &&Node| node.is_ready() && node.availability != Availability::Drain;
            if let Some(former) = slot
                .former
                .filter(|_| slot.former_node().iter().any(takes_tasks))
            {
                let result = self.drain_nodes(&slot.member, former, Cause::Decided);
                self.report(&slot.member.address, result.map(drop));
            }
        }
        self.steps.len() > planned
    }

    /// Removes the nodes of the terminated machines of these slots. They have no proven slot until the
    /// Swarm has noticed their end.
    pub(crate) fn remove_ended_nodes(
        &mut self,
        group: &GroupSpec,
        is_own: impl Fn(&Address) -> bool,
    ) -> StepResult<Progress> {
        let input = self.input;
        let unproven = input
            .swarm
            .nodes
            .iter()
            .filter(|node| node.address.is_none() && node.is_ready());
        let mut progress = Progress::Done;
        for (node, claim) in unproven.filter_map(|node| Some((node, node.claim.as_ref()?))) {
            // Any node can make this claim, so the wait is limited.
            let limit = group.drain_timeout.saturating_add(group.service_timeout);
            let address = &claim.address;
            if is_own(address) && !input.operation_left(address, limit).is_zero() {
                if !self.has_step(address) {
                    self.remove_gone_node(address, node)?;
                }
                progress = Progress::Sent;
            }
        }
        Ok(progress)
    }

    fn must_cancel(&self, group: &GroupSpec, wave: &Batch, slots: &[WaveSlot<'s>]) -> bool {
        let input = self.input;
        let creates = input
            .specs
            .get(&wave.revision)
            .and_then(|spec| spec.groups.get(&wave.group));
        let is_odd = |slot: &WaveSlot<'s>| {
            !input.spec.contains(&slot.member.address) || slot.member.observed.may_vote()
        };
        // A successor may end, and be forgotten, between two plans.
        let uncovered = slots
            .iter()
            .filter(|slot| slot.former.is_some() && slot.successor.is_none());
        let exceeds_budget = wave.phase == Phase::Drain
            && input.inventory.complete
            && saturating_count(uncovered.count()) > group.max_unavailable.of(group.count).max(1);
        exceeds_budget
            || creates.is_none_or(|creates| creates.content != group.content)
            || (group.role == Role::Worker && input.state.guard.stopped.is_some())
            || self.stopped_update(group).is_some()
            || slots.iter().any(is_odd)
    }

    /// Creates the successors, and waits until all are ready or refused.
    fn surge(
        &mut self,
        group: &'s GroupSpec,
        wave: &'s Batch,
        slots: &[WaveSlot<'s>],
        unavailable: u32,
    ) -> StepResult {
        let input = self.input;
        input.check_listing()?;
        let mut sold_out = Vec::new();
        let (mut refused, mut failed, mut is_waiting) = (Vec::new(), BTreeSet::new(), false);
        for slot in slots.iter().filter(|slot| slot.former.is_some()) {
            let address = &slot.member.address;
            let (why, is_tolerated) = match self.advance_successor(slot, wave) {
                Ok(Successor::Ready) => continue,
                Ok(Successor::SoldOut(why)) => {
                    self.wait(Some(address), Condition::NoSuccessor { why });
                    sold_out.push(address);
                    continue;
                }
                Ok(Successor::OverQuota(why)) => {
                    refused.push((address, why));
                    continue;
                }
                Ok(Successor::Ended(why)) => {
                    let is_first = !input.state.failures.contains_key(address)
                        && !self.next_state.has_many_failures();
                    (why, is_first)
                }
                Ok(Successor::Failed(why)) => (why, false),
                waiting => {
                    is_waiting = true;
                    self.report(address, waiting.map(drop));
                    continue;
                }
            };
            if !is_tolerated {
                self.fail_wave(wave, address, &why);
                return Ok(());
            }
            self.next_state.fail(address, &why);
            failed.insert(address);
        }
        if !failed.is_empty() {
            self.drop_slots(wave, slots, &failed);
            return Ok(());
        }
        if let Some((_, why)) = refused.first() {
            self.wait(
                Some(&Address::from(group.name.as_str())),
                Condition::NoSurge { why: why.clone() },
            );
        }
        if is_waiting {
            return Ok(());
        }
        // A slot without a successor will be unavailable.
        let lost = slots
            .iter()
            .filter(|slot| slot.former.is_none() && !slot.has_ready_successor())
            .count();
        let room = group
            .max_unavailable
            .of(group.count)
            .saturating_sub(unavailable)
            .saturating_sub(saturating_count(lost));
        let excess: BTreeSet<&Address> = refused
            .iter()
            .skip(room as usize)
            .map(|(address, _)| *address)
            .chain(sold_out)
            .collect();
        if !excess.is_empty() {
            self.check_settled(slots)?;
            self.drop_slots(wave, slots, &excess);
            return Ok(());
        }
        // A global service already runs on the successors, and may fail there.
        if let Some(slot) = slots.iter().rfind(|slot| slot.has_ready_successor()) {
            self.check_services_recovered(&slot.member)?;
        }
        self.next_state.set_wave_phase(&wave.group, Phase::Drain);
        Ok(())
    }

    /// Plans the next step for the successor of a slot that still has its former machine.
    fn advance_successor(&mut self, slot: &WaveSlot<'s>, wave: &Batch) -> StepResult<Successor> {
        let (input, member) = (self.input, &slot.member);
        let Some(machine) = slot.successor else {
            return self.request_successor(member, wave);
        };
        let node = member.observed.node_of(machine);
        match (machine.state, node) {
            (MachineState::Running, Some(node)) if node.is_ready() => {
                if self.change_node(member, node)?.is_sent() {
                    return Ok(Successor::Requested);
                }
                if let Some(why) = self.port_failure(member, node)? {
                    return Ok(Successor::Failed(why));
                }
                self.check_registered(member, machine)?;
                self.successor_is_standby(member, node)?;
                Ok(self
                    .health_failure(member, machine, &wave.revision)?
                    .map_or(Successor::Ready, Successor::Failed))
            }
            (MachineState::Running, Some(node)) if node.is_unknown() => {
                Err(Condition::NodeUnknown {
                    node: node.id.clone(),
                })
            }
            (MachineState::Pending, _) if self.start_left(member, machine).is_zero() => Ok(
                Successor::Failed(self.start_timed_out(member, "not started")),
            ),
            (MachineState::Running, _) if self.start_left(member, machine).is_zero() => {
                input.check_election()?;
                Ok(Successor::Failed(self.why_not_joined(member, machine)))
            }
            (MachineState::Running, _) => Err(self.start_condition(member, machine)),
            (MachineState::Stopped, _) => {
                let action = Action::StartMachine {
                    machine: machine.id.clone(),
                };
                self.add_step(
                    &member.address,
                    action,
                    format!("machine {} is stopped", machine.id),
                )?;
                Ok(Successor::Requested)
            }
            _ => repair::check_running(machine).map(|()| Successor::Requested),
        }
    }

    fn request_successor(
        &mut self,
        member: &MemberContext<'s>,
        wave: &Batch,
    ) -> StepResult<Successor> {
        let (input, address) = (self.input, &member.address);
        let retries = &input.reconcile_state.retries;
        let token = Token::of_generation(&input.state.uid, address, wave.generation);
        let listed = member
            .observed
            .machines
            .iter()
            .find(|machine| machine.ownership.generation == wave.generation);
        // A weak listing may omit a machine that an earlier one showed.
        let forgotten = retries
            .created_machine(address, &token)
            .filter(|_| input.inventory.strong);
        if let Some(ended) = listed.map(|machine| &machine.id).or(forgotten) {
            return Ok(Successor::Ended(format!(
                "machine {ended} ended before it was ready"
            )));
        }
        if input.is_creation_lost(address, &token)? {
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
        let spec = input
            .specs
            .get(&wave.revision)
            .filter(|spec| self.reproduces_batch(address, spec));
        let request = spec.and_then(|spec| input.request(&spec.revision, address, wave.generation));
        let Some(request) = request else {
            self.next_state.set_wave_phase(&wave.group, Phase::Undo);
            return Err(Condition::CannotReproduce);
        };
        self.send_creation(
            address,
            request,
            "it replaces an outdated machine, which runs until then".to_owned(),
        )?;
        Ok(Successor::Requested)
    }

    /// Counts a failed successor, and cancels its wave. The former machines stay.
    pub(crate) fn fail_wave(&mut self, wave: &Batch, address: &Address, why: &str) {
        let state = self.input.state;
        self.next_state.fail(address, why);
        // Without an earlier revision to stay at, only the failures limit the attempts.
        let has_earlier = state
            .last_good
            .get(&wave.group)
            .is_some_and(|good| *good != state.revision);
        if has_earlier && wave.revision == state.revision {
            self.next_state.stop_update(&wave.group, address);
        }
        self.next_state.set_wave_phase(&wave.group, Phase::Undo);
    }

    /// Takes slots that are not drained out of a wave. Cancels the wave instead if the rest would
    /// need too much space.
    fn drop_slots(&mut self, wave: &Batch, slots: &[WaveSlot<'s>], dropped: &BTreeSet<&Address>) {
        let staying = slots
            .iter()
            .map(|slot| &slot.member.address)
            .filter(|address| !dropped.contains(address));
        if ranges(staying.filter_map(Address::slot)).len() > 2 * MAX_RANGES {
            return self.next_state.set_wave_phase(&wave.group, Phase::Undo);
        }
        dropped
            .iter()
            .for_each(|address| self.next_state.end(address));
    }

    /// Drains the former nodes, and gives up their machines once the tasks run elsewhere.
    fn drain_wave(
        &mut self,
        group: &'s GroupSpec,
        wave: &Batch,
        slots: &[WaveSlot<'s>],
    ) -> StepResult {
        let input = self.input;
        input.check_listing()?;
        let (mut permits, mut is_empty) = (Vec::new(), true);
        for (slot, former) in slots.iter().filter_map(|slot| Some((slot, slot.former?))) {
            let termination =
                Disruption::new(Harm::Terminate, Cause::Update, &slot.member).of_machine(former);
            let result = match self.empty_slot(slot) {
                Ok(Progress::Done) if former.state == MachineState::ShuttingDown => continue,
                Ok(Progress::Done) => self.admit(termination).map(|permit| permits.push(permit)),
                Ok(Progress::Sent) => {
                    is_empty = false;
                    continue;
                }
                Err(condition) => Err(condition),
            };
            if let Err(Condition::DataAtRisk { .. } | Condition::DataKept { .. }) = result {
                // The data is newer than the wave.
                self.next_state.set_wave_phase(&wave.group, Phase::Undo);
                return Ok(());
            }
            is_empty &= result.is_ok();
            self.report(&slot.member.address, result);
        }
        if !is_empty {
            return Ok(());
        }
        let drained = slots
            .iter()
            .filter_map(|slot| Some((&slot.member.address, slot.former_node()?)));
        let drained = drained.filter(|(_, node)| node.is_ready());
        let last = drained.min_by_key(|(_, node)| input.elapsed(Timer::Emptied, node.id.as_str()));
        if let Some((address, node)) = last {
            let lacks_successors = !slots.iter().all(WaveSlot::has_ready_successor);
            self.check_tasks_moved(address, node, group, lacks_successors)?;
        }
        self.terminate_wave(wave, permits)
    }

    /// Drains the former node of a slot. Done once its machine may be given up.
    fn empty_slot(&mut self, slot: &WaveSlot<'s>) -> StepResult<Progress> {
        let (input, member) = (self.input, &slot.member);
        member.check_machines_known()?;
        member.check_nodes_known()?;
        let Some(former) = slot
            .former
            .filter(|former| member.observed.serves(former, member.group.role))
        else {
            if slot.successor.is_none() {
                // It has failed, and its repair does not wait for the others.
                self.plan_member(member);
            }
            return Ok(self
                .next_state
                .wave_of(&member.address)
                .map_or(Progress::Sent, |_| Progress::Done));
        };
        if slot.successor.is_some() && !slot.has_ready_successor() {
            // The former machine may be the better one now.
            let revision = &input.spec.revision;
            self.next_state.start(
                &member.address,
                OperationKind::Remove,
                revision,
                RESERVED_OPERATIONS,
            )?;
            return Ok(Progress::Sent);
        }
        self.check_deregistered(former)?;
        match self.drain_nodes(member, former, Cause::Update) {
            Err(Condition::ServiceBudget { shortage, budget }) => {
                let limit = member
                    .group
                    .drain_timeout
                    .saturating_add(member.group.service_timeout);
                match input.operation_left(&member.address, limit) {
                    Duration::ZERO => Err(self.stop_disruptions(&member.address, shortage)),
                    _ => Err(Condition::ServiceBudget { shortage, budget }),
                }
            }
            result => result,
        }
    }

    /// Terminates the former machines, and ends the wave once all slots and services are healthy.
    fn finish_wave(
        &mut self,
        group: &'s GroupSpec,
        wave: &Batch,
        slots: &[WaveSlot<'s>],
    ) -> StepResult {
        let input = self.input;
        let mut is_finished = true;
        for slot in slots {
            let address = &slot.member.address;
            match slot.former {
                Some(former) => {
                    let result = self.end_machine(
                        &slot.member,
                        former,
                        Cause::Decided,
                        &self.update_reason(&slot.member, former),
                    );
                    self.finish_step(&slot.member, result);
                }
                None if !input.spec.contains(address) && input.inventory.complete => {
                    // Only the wave tells the next leader that a creation may still arrive.
                    match self.check_creation_is_known(address, wave.generation) {
                        Ok(()) => self.next_state.end(address),
                        Err(condition) => self.wait(Some(address), condition),
                    }
                }
                None if !input.spec.contains(address) => {}
                None if is_healthy_slot(&slot.member) => continue,
                None => self.plan_member(&slot.member),
            }
            is_finished = false;
        }
        if !is_finished {
            return Ok(());
        }
        let is_own = |address: &Address| input.state.wave_of(address) == Some(wave);
        if self.remove_ended_nodes(group, is_own)?.is_sent() {
            return Ok(());
        }
        for (member, machine) in slots
            .iter()
            .filter_map(|slot| Some((&slot.member, slot.successor?)))
        {
            let node = member.observed.node_of(machine);
            if !self.is_proven(member, node) {
                input.check_stable(&member.address)?;
            }
            if let Some(node) = node
                && let Some(why) = self.port_failure(member, node)?
                && self.stop_at_silent_node(member, wave, &why)?.is_sent()
            {
                return Ok(());
            }
            self.check_registered(member, machine)?;
            if self.stopped_update(group).is_none()
                && let Some(why) = self.health_failure(member, machine, &wave.revision)?
            {
                self.next_state.fail(&member.address, &why);
                self.next_state.stop_update(&group.name, &member.address);
                break;
            }
        }
        if let Some(slot) = slots.last() {
            self.check_tasks_returned(&slot.member)?;
        }
        self.next_state.end_wave(&wave.group);
        Ok(())
    }

    /// Makes the former nodes active again, and ends the wave once none of its requests can arrive
    /// late.
    fn cancel_wave(&mut self, wave: &Batch, slots: &[WaveSlot<'s>]) -> StepResult {
        self.input.check_listing()?;
        let mut is_restored = true;
        for slot in slots.iter().filter(|slot| !slot.is_ending) {
            let node = slot
                .former
                .and_then(|former| slot.member.observed.node_of(former));
            if let Some(node) = node.filter(|node| node.availability != Availability::Active) {
                let result = self
                    .restore_availability(&slot.member.address, node)
                    .map(drop);
                self.report(&slot.member.address, result);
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
        let mut unfinished = self
            .input
            .inventory
            .unfinished
            .iter()
            .filter(is_successor)
            .peekable();
        if unfinished.peek().is_some() {
            return unfinished.try_for_each(|machine| self.discard(machine));
        }
        self.check_settled(slots)?;
        // A repair needs the wave's join ticket.
        let is_joining = |slot: &&WaveSlot<'s>| {
            slot.former.is_none() && slot.successor.is_some() && !slot.has_ready_successor()
        };
        let is_wanted = |slot: &&WaveSlot<'s>| self.input.spec.contains(&slot.member.address);

        if !slots
            .iter()
            .filter(is_wanted)
            .any(|slot| is_joining(&slot) || self.has_step(&slot.member.address))
        {
            self.next_state.end_wave(&wave.group);
        }
        Ok(())
    }

    /// Checks that a slot with a vote is in no wave that will be cancelled for it. Only that wave
    /// waits for its late requests.
    pub(crate) fn check_wave_is_final(&self, address: &Address) -> StepResult {
        let (input, left) = (self.input, self.input.settle_left());
        let is_settled = left.is_zero() && !input.reconcile_state.is_unconfirmed(address);
        match input.state.wave_of(address).map(|wave| wave.phase) {
            None | Some(Phase::Terminate) => Ok(()),
            Some(Phase::Undo) if is_settled => Ok(()),
            Some(_) => Err(Condition::LateRequest { left }),
        }
    }

    /// Checks that no request for these slots can still take effect unnoticed.
    fn check_settled(&self, slots: &[WaveSlot<'s>]) -> StepResult {
        let unconfirmed = slots.iter().filter(|slot| {
            self.input
                .reconcile_state
                .is_unconfirmed(&slot.member.address)
        });
        match unconfirmed
            .map(|slot| self.input.creation_left(&slot.member.address))
            .fold(self.input.settle_left(), Duration::max)
        {
            Duration::ZERO => Ok(()),
            left => Err(Condition::LateRequest { left }),
        }
    }
}
