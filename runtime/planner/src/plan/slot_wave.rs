//! Rolling update of a group with a count. One record in the cluster state covers all slots of a
//! wave, and the rest is observed.
//!
//! ```text
//! Surge ──► Drain ──► Terminate ──► end       a group with `max_surge = 0` begins at Drain
//!   └─────────┴─────► Cancel ─────► end       after a failure, a harmed service or another revision
//! ```
//!
//! The slots of a wave pass its stages together. One with a problem of its own leaves the wave, and
//! the steps for single slots take over: they repair it, or remove one of its two machines.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{
    Action, Address, Availability, Batch, Condition, GroupSpec, Machine, MachineState, Node,
    NodeState, OperationKind, Role, Token, WaveStage,
};

use super::groups::{MAX_RANGES, is_healthy_slot, limit_ranges, ranges};
use super::{MemberContext, Planner, RESERVED_OPERATIONS, StepResult, outcome_unknown};
use crate::budget::saturating_count;
use crate::repair::{self, machine_request};

/// Slot of a wave with its machines that are not terminated.
struct WaveSlot<'s> {
    it: MemberContext<'s>,
    former: Option<&'s Machine>,
    successor: Option<&'s Machine>,
    /// True if the provider is about to end its former machine.
    is_ending: bool,
}

/// State of a successor in [`WaveStage::Surge`], other than a wait.
enum Successor {
    Ready,
    /// This plan has a request for it.
    Requested,
    /// The provider has no capacity for it, with this error.
    Refused(String),
    /// Its machine has ended. Anything may have terminated it, so the first time does not stop the
    /// update.
    Ended(String),
    /// It has failed for this reason.
    Failed(String),
}

impl<'s> WaveSlot<'s> {
    /// The node of its former machine, if that runs.
    fn former_node(&self) -> Option<&'s Node> {
        self.it.observed.node_of(
            self.former
                .filter(|machine| machine.state == MachineState::Running)?,
        )
    }

    fn has_ready_successor(&self) -> bool {
        self.successor
            .is_some_and(|machine| self.it.observed.serves(machine, self.it.group.role))
    }
}

impl<'s> Planner<'s> {
    /// True if a wave can update this healthy slot. Others need an operation of their own, which
    /// records more.
    pub(super) fn fits_wave(&self, it: &MemberContext<'s>) -> bool {
        it.observed.nodes.iter().all(|node| node.availability == Availability::Active && !node.may_vote())
            // A member waits for that IP address.
            && !it.observed.live().any(|machine| self.input.uses_ip_of_another(machine))
            && self.stopped_update(it.group).is_none()
    }

    /// Starts a wave with as many `outdated` slots as the group and the services allow.
    /// `unavailable` slots are not healthy, and `additional` ones have a second machine.
    pub(super) fn start_wave(
        &mut self,
        group: &'s GroupSpec,
        outdated: Vec<MemberContext<'s>>,
        unavailable: u32,
        additional: u32,
    ) -> StepResult {
        let input = self.input;
        let (allowed, surge) = (
            group.max_unavailable.of(group.count),
            group.max_surge.of(group.count),
        );
        let size = match surge {
            0 => allowed.saturating_sub(unavailable),
            _ => surge
                .saturating_sub(additional)
                .min(surge.max(allowed).saturating_sub(unavailable)),
        };
        if size == 0 || unavailable >= allowed {
            return Err(Condition::Budget {
                unavailable,
                allowed,
            });
        }
        input.check_listing()?;
        input.check_resources()?;
        self.next_state.check_space_for_wave()?;
        let reported = self.blocked.len();
        let mut chosen: Vec<&MemberContext<'s>> = Vec::new();
        for it in &outdated {
            if chosen.len() >= size as usize {
                break;
            }
            match self
                .check_failures(&it.address)
                .and_then(|()| self.join_wave_with_own_node(it))
            {
                Ok(()) => chosen.push(it),
                Err(condition) => {
                    let is_own = condition.needs_action()
                        || matches!(condition, Condition::ServiceBudget { .. });
                    self.wait(Some(&it.address), condition);
                    if !is_own {
                        break;
                    }
                }
            }
        }
        self.limit_conditions(reported);
        limit_ranges(&mut chosen);
        let stage = if surge > 0 {
            WaveStage::Surge
        } else {
            WaveStage::Drain
        };
        match self.new_batch(group, OperationKind::Update, &input.spec.revision, &chosen) {
            Some(batch) => self.next_state.start_batch(Batch {
                stage: Some(stage),
                ..batch
            }),
            None => Ok(()),
        }
    }

    /// Plans the next steps of the waves whose group no longer has a count.
    pub(super) fn continue_removed_waves(&mut self) {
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
    pub(super) fn continue_wave(
        &mut self,
        group: &'s GroupSpec,
        wave: &'s Batch,
        unavailable: u32,
    ) {
        let input = self.input;
        let slot = |address: Address| {
            let it = MemberContext::new(input, group, &address);
            let is_former = |machine: &&Machine| machine.ownership.generation < wave.generation;
            let former = it
                .observed
                .live()
                .filter(is_former)
                .max_by_key(|it| it.ownership.generation);
            let is_ending =
                former.is_some_and(|former| input.inventory.ending.contains(&former.id));
            WaveSlot {
                former,
                is_ending,
                successor: it.observed.live().find(|it| !is_former(it)),
                it,
            }
        };
        let state = self.next_state.state();
        let slots: Vec<WaveSlot<'s>> = wave
            .addresses()
            .filter(|it| state.wave_of(it).is_some())
            .map(slot)
            .collect();
        let reported = self.blocked.len();
        let result = match wave.stage {
            Some(WaveStage::Terminate) => self.finish_wave(group, wave, &slots),
            _ if self.repair_wave_slots(&slots) || self.drain_ending(&slots) => Ok(()),
            Some(WaveStage::Cancel) | None => self.cancel_wave(wave, &slots),
            _ if self.must_cancel(group, wave, &slots) => {
                self.next_state.set_stage(&wave.group, WaveStage::Cancel);
                Ok(())
            }
            Some(WaveStage::Surge) => self.surge(group, wave, &slots, unavailable),
            Some(WaveStage::Drain) => self.drain_wave(group, wave, &slots),
        };
        self.limit_conditions(reported);
        self.report(&Address::from(wave.group.as_str()), result);
    }

    /// Plans the slots without a former machine like new ones: no repair waits for a wave. Returns
    /// true if that has changed the wave.
    fn repair_wave_slots(&mut self, slots: &[WaveSlot<'s>]) -> bool {
        let mut has_changed = false;
        for it in slots
            .iter()
            .filter(|slot| slot.former.is_none())
            .map(|slot| &slot.it)
        {
            if self.input.spec.contains(&it.address) && !is_healthy_slot(it) {
                self.plan_member(it);
                has_changed |= self.next_state.state().wave_of(&it.address).is_none();
            }
        }
        has_changed
    }

    /// Drains the former machines that the provider is about to end, in any stage and without a
    /// budget. Returns true if it has sent that.
    fn drain_ending(&mut self, slots: &[WaveSlot<'s>]) -> bool {
        let planned = self.steps.len();
        for slot in slots.iter().filter(|slot| slot.is_ending) {
            let takes_tasks = |node: &&Node| {
                node.state == NodeState::Ready && node.availability != Availability::Drain
            };
            if let Some(node) = slot.former_node().filter(takes_tasks) {
                let result = self.drain(&slot.it.address, node, slot.it.group.drain_timeout);
                self.report(&slot.it.address, result.map(drop));
            }
        }
        self.steps.len() > planned
    }

    /// Checks that the Swarm has noticed the end of the terminated machines of these slots. Until
    /// then, their nodes have no proven slot.
    pub(super) fn check_nodes_noticed(
        &self,
        group: &GroupSpec,
        is_own: impl Fn(&Address) -> bool,
    ) -> StepResult {
        let input = self.input;
        let unproven = input
            .swarm
            .nodes
            .iter()
            .filter(|node| node.address.is_none() && node.state == NodeState::Ready);
        for (node, claim) in unproven.filter_map(|node| Some((node, node.claim.as_ref()?))) {
            // Any node can make this claim, so the wait is limited.
            let limit = group.drain_timeout.saturating_add(group.service_timeout);
            if is_own(&claim.address)
                && !input
                    .timer(
                        limit,
                        input
                            .reconcile_state
                            .operation_for(&claim.address, input.now),
                    )
                    .is_zero()
            {
                return Err(Condition::NodeStillReady {
                    node: node.id.clone(),
                });
            }
        }
        Ok(())
    }

    fn must_cancel(&self, group: &GroupSpec, wave: &Batch, slots: &[WaveSlot<'s>]) -> bool {
        let input = self.input;
        let creates = input
            .specs
            .get(&wave.revision)
            .and_then(|spec| spec.groups.get(&wave.group));
        let is_odd = |slot: &WaveSlot<'s>| {
            !input.spec.contains(&slot.it.address) || slot.it.observed.may_vote()
        };
        creates.is_none_or(|creates| creates.content != group.content)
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
        let (mut refused, mut failed, mut is_waiting) = (Vec::new(), BTreeSet::new(), false);
        for slot in slots.iter().filter(|slot| slot.former.is_some()) {
            let address = &slot.it.address;
            let (why, is_tolerated) = match self.advance_successor(slot, wave) {
                Ok(Successor::Ready) => continue,
                Ok(Successor::Refused(why)) => {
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
            .collect();
        if !excess.is_empty() {
            self.check_settled(slots)?;
            self.drop_slots(wave, slots, &excess);
            return Ok(());
        }
        // A global service already runs on the successors, and may fail there.
        if let Some(slot) = slots.iter().rfind(|slot| slot.has_ready_successor()) {
            self.check_services_recovered(&slot.it)?;
        }
        self.next_state.set_stage(&wave.group, WaveStage::Drain);
        Ok(())
    }

    /// Plans the next step for the successor of a slot that still has its former machine.
    fn advance_successor(&mut self, slot: &WaveSlot<'s>, wave: &Batch) -> StepResult<Successor> {
        let (input, it) = (self.input, &slot.it);
        let Some(machine) = slot.successor else {
            return self.request_successor(it, wave);
        };
        let node = it.observed.node_of(machine);
        match (machine.state, node) {
            (MachineState::Running, Some(node)) if node.state == NodeState::Ready => {
                if self.change_node(it, None, node)? {
                    return Ok(Successor::Requested);
                }
                input.check_stable(&it.address)?;
                self.check_registered(it, machine)?;
                Ok(self
                    .health_failure(it, machine, &wave.revision)?
                    .map_or(Successor::Ready, Successor::Failed))
            }
            (MachineState::Running, Some(node)) if node.is_unknown() => {
                Err(Condition::NodeUnknown {
                    node: node.id.clone(),
                })
            }
            (MachineState::Pending, _) if self.start_left(it, machine).is_zero() => {
                Ok(Successor::Failed(self.start_timed_out(it, "not started")))
            }
            (MachineState::Running, _) if self.start_left(it, machine).is_zero() => {
                input.check_election()?;
                Ok(Successor::Failed(self.why_not_joined(it, machine)))
            }
            (MachineState::Running, _) => Err(self.start_condition(it, machine)),
            (MachineState::Stopped, _) => {
                let action = Action::StartMachine {
                    machine: machine.id.clone(),
                };
                self.add_step(
                    &it.address,
                    action,
                    format!("machine {} is stopped", machine.id),
                )?;
                Ok(Successor::Requested)
            }
            _ => repair::check_running(machine).map(|()| Successor::Requested),
        }
    }

    fn request_successor(&mut self, it: &MemberContext<'s>, wave: &Batch) -> StepResult<Successor> {
        let (input, address) = (self.input, &it.address);
        let retries = &input.reconcile_state.retries;
        let token = Token::of_generation(&input.state.uid, address, wave.generation);
        let listed = it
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
        if retries.is_lost(address, &token, input.inventory.at) {
            return Ok(Successor::Ended(
                "the provider does not list the new machine".to_owned(),
            ));
        }
        if retries.is_lost(address, &token, input.now) {
            // The next listing is late enough to decide.
            return Err(outcome_unknown("create machine", Duration::ZERO));
        }
        if let Some(why) = retries.lacks_capacity(address) {
            return Ok(Successor::Refused(why.to_owned()));
        }
        let spec = input
            .specs
            .get(&wave.revision)
            .filter(|spec| self.reproduces_batch(address, spec));
        let request = spec.and_then(|spec| {
            machine_request(&input.state.uid, spec, address, wave.generation, token)
        });
        let Some(request) = request else {
            self.next_state.set_stage(&wave.group, WaveStage::Cancel);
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
    pub(super) fn fail_wave(&mut self, wave: &Batch, address: &Address, why: &str) {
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
        self.next_state.set_stage(&wave.group, WaveStage::Cancel);
    }

    /// Takes slots that are not drained out of a wave. Cancels the wave instead if the rest would
    /// need too much space.
    fn drop_slots(&mut self, wave: &Batch, slots: &[WaveSlot<'s>], dropped: &BTreeSet<&Address>) {
        let staying = slots
            .iter()
            .map(|slot| &slot.it.address)
            .filter(|address| !dropped.contains(address));
        if ranges(staying.filter_map(Address::slot)).len() > 2 * MAX_RANGES {
            return self.next_state.set_stage(&wave.group, WaveStage::Cancel);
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
        for slot in slots {
            let node = slot
                .former
                .and_then(|former| slot.it.observed.node_of(former));
            let result = node.map_or(Ok(()), |node| input.check_data(node, true));
            if let Err(Condition::DataAtRisk { .. }) = result {
                // The data is newer than the wave.
                self.next_state.set_stage(&wave.group, WaveStage::Cancel);
                return Ok(());
            }
            result?;
        }
        let mut is_empty = true;
        for slot in slots.iter().filter(|slot| slot.former.is_some()) {
            let result = self.empty_slot(slot);
            is_empty &= result == Ok(true);
            self.report(&slot.it.address, result.map(drop));
        }
        if !is_empty {
            return Ok(());
        }
        let drained = slots
            .iter()
            .filter_map(|slot| Some((&slot.it.address, slot.former_node()?)));
        let drained = drained.filter(|(_, node)| node.state == NodeState::Ready);
        let last =
            drained.min_by_key(|(_, node)| input.reconcile_state.emptied_for(node, input.now));
        if let Some((address, node)) = last {
            let lacks_successors = !slots.iter().all(WaveSlot::has_ready_successor);
            self.check_tasks_moved(address, node, group, lacks_successors)?;
        }
        self.next_state.set_stage(&wave.group, WaveStage::Terminate);
        Ok(())
    }

    /// Drains the former node of a slot. Returns true once its machine may be given up.
    fn empty_slot(&mut self, slot: &WaveSlot<'s>) -> StepResult<bool> {
        let (input, it) = (self.input, &slot.it);
        it.check_machines_known()?;
        it.check_nodes_known()?;
        let Some(former) = slot
            .former
            .filter(|former| it.observed.serves(former, it.group.role))
        else {
            if slot.successor.is_none() {
                // It has failed, and its repair does not wait for the others.
                self.plan_member(it);
            }
            return Ok(self.next_state.state().wave_of(&it.address).is_some());
        };
        if slot.successor.is_some() && !slot.has_ready_successor() {
            // The former machine may be the better one now.
            let revision = &input.spec.revision;
            self.next_state.start(
                &it.address,
                OperationKind::Remove,
                revision,
                RESERVED_OPERATIONS,
            )?;
            return Ok(false);
        }
        self.check_machine_deregistered(&it.address, former)?;
        let Some(node) = slot.former_node() else {
            return Ok(true);
        };
        input.services()?;
        match self.empty_node(it, node, it.group) {
            Err(Condition::ServiceBudget { shortage, budget }) => {
                let limit = it
                    .group
                    .drain_timeout
                    .saturating_add(it.group.service_timeout);
                match input.timer(
                    limit,
                    input.reconcile_state.operation_for(&it.address, input.now),
                ) {
                    Duration::ZERO => Err(self.stop_disruptions(&it.address, shortage)),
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
            let address = &slot.it.address;
            match slot.former {
                Some(former) => {
                    let result = self.terminate_former(&slot.it, former);
                    self.report(address, result);
                }
                None if !input.spec.contains(address) && input.inventory.complete => {
                    self.next_state.end(address)
                }
                None if !input.spec.contains(address) => {}
                None if is_healthy_slot(&slot.it) => continue,
                None => self.plan_member(&slot.it),
            }
            is_finished = false;
        }
        if !is_finished {
            return Ok(());
        }
        self.check_nodes_noticed(group, |address| input.state.wave_of(address) == Some(wave))?;
        for (it, machine) in slots
            .iter()
            .filter_map(|slot| Some((&slot.it, slot.successor?)))
        {
            input.check_stable(&it.address)?;
            self.check_registered(it, machine)?;
            if self.stopped_update(group).is_none()
                && let Some(why) = self.health_failure(it, machine, &wave.revision)?
            {
                self.next_state.fail(&it.address, &why);
                self.next_state.stop_update(&group.name, &it.address);
                break;
            }
        }
        if let Some(slot) = slots.last() {
            self.check_tasks_returned(&slot.it)?;
        }
        self.next_state.end_wave(&wave.group);
        Ok(())
    }

    fn terminate_former(&mut self, it: &MemberContext<'s>, former: &Machine) -> StepResult {
        if matches!(
            former.state,
            MachineState::ShuttingDown | MachineState::Unknown
        ) {
            return repair::check_running(former);
        }
        self.check_no_vote(it)?;
        if let Some(node) = it.anonymous_node(former) {
            return self.record_node(&it.address, node);
        }
        // A node that was down during the drain may have come back.
        if let Some(node) = it
            .observed
            .node_of(former)
            .filter(|node| node.state == NodeState::Ready)
            && !self.drain(&it.address, node, it.group.drain_timeout)?
        {
            return Ok(());
        }
        self.add_step(
            &it.address,
            Action::TerminateMachine {
                machine: former.id.clone(),
            },
            self.update_reason(it, former),
        )
    }

    /// Makes the former nodes active again, and ends the wave once none of its requests can arrive
    /// late.
    fn cancel_wave(&mut self, wave: &Batch, slots: &[WaveSlot<'s>]) -> StepResult {
        self.input.check_listing()?;
        let mut is_restored = true;
        for slot in slots.iter().filter(|slot| !slot.is_ending) {
            let node = slot
                .former
                .and_then(|former| slot.it.observed.node_of(former));
            if let Some(node) = node.filter(|node| node.availability != Availability::Active) {
                let why = "its update is cancelled, so it takes tasks again";
                let result =
                    self.restore_availability(&slot.it.address, node, Availability::Active, why);
                self.report(&slot.it.address, result);
                is_restored = false;
            }
        }
        if !is_restored {
            return Ok(());
        }
        self.check_settled(slots)?;
        // A repair needs the wave's join ticket.
        let is_joining = |slot: &&WaveSlot<'s>| {
            slot.former.is_none() && slot.successor.is_some() && !slot.has_ready_successor()
        };
        let is_wanted = |slot: &&WaveSlot<'s>| self.input.spec.contains(&slot.it.address);

        if !slots
            .iter()
            .filter(is_wanted)
            .any(|slot| is_joining(&slot) || self.has_step(&slot.it.address))
        {
            self.next_state.end_wave(&wave.group);
        }
        Ok(())
    }

    /// Checks that a slot with a vote is in no wave that will be cancelled for it. Only that wave
    /// waits for its late requests.
    pub(super) fn check_wave_is_final(&self, address: &Address) -> StepResult {
        let (input, left) = (self.input, self.input.settle_left());
        let is_settled = left.is_zero() && !input.reconcile_state.is_unconfirmed(address);
        match input.state.wave_of(address).and_then(|wave| wave.stage) {
            None | Some(WaveStage::Terminate) => Ok(()),
            Some(WaveStage::Cancel) if is_settled => Ok(()),
            Some(_) => Err(Condition::WaveCancelled { left }),
        }
    }

    /// Checks that no request for these slots can still take effect unnoticed.
    fn check_settled(&self, slots: &[WaveSlot<'s>]) -> StepResult {
        let unconfirmed = slots
            .iter()
            .filter(|slot| self.input.reconcile_state.is_unconfirmed(&slot.it.address));
        match unconfirmed
            .map(|slot| self.confirmation_wait(&slot.it.address))
            .fold(self.input.settle_left(), Duration::max)
        {
            Duration::ZERO => Ok(()),
            left => Err(Condition::WaveCancelled { left }),
        }
    }
}
