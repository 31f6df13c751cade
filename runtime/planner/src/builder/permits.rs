//! Requests of a plan. Each one that disrupts a member is built here, from its permit.

use std::collections::BTreeMap;
use std::net::IpAddr;

use kit_model::{
    Action, Address, Approval, Availability, Batch, Condition, EnsembleStage, GroupSpec,
    MEMBER_LABEL, Machine, Node, NodeRole, Operation, OperationKind, Phase, ServiceChange, Step,
    TransferPhase,
};

use crate::builder::{PlanBuilder, RESERVED_OPERATIONS};
use crate::facts::member::MemberContext;
use crate::gate::{Disruption, Harm, Permit, ServicePermit};
use crate::observation::node_settings::{set_own_label, wanted_labels};
use crate::observation::saturating_count;
use crate::scheduling::data::slots_without;
use crate::scheduling::data_moves::only_node;
use crate::step::{StepResult, refuse};

impl<'s> PlanBuilder<'s> {
    /// Adds a request that disrupts nothing.
    ///
    /// # Errors
    /// While an earlier identical request may still take effect, and when the plan has as many
    /// requests as fit into one lease.
    pub(crate) fn add_step(
        &mut self,
        address: &Address,
        action: Action,
        why: impl Into<String>,
    ) -> StepResult {
        assert!(!needs_permit(&action), "{} needs a permit", action.verb());
        self.push(address, action, why)
    }

    fn push(&mut self, address: &Address, action: Action, why: impl Into<String>) -> StepResult {
        let facts = self.facts;
        if self.steps.len() >= facts.max_requests() {
            return Err(Condition::TooManyOperations.into());
        }
        facts
            .reconcile_state
            .retries
            .may_send(address, &action, facts.now)?;
        self.decisions.addressed.insert(address.clone());
        self.decisions.steps.push(Step {
            address: address.clone(),
            action,
            why: why.into(),
        });
        Ok(())
    }

    /// Records that a disruption uses the budgets of services and the managers' turn, so that the
    /// gate counts it for the rest of this plan.
    fn redeem<'m>(&mut self, permit: Permit<'m, 's>, harm: Harm) -> StepResult<Disruption<'m, 's>> {
        let disruption = *permit;
        // An eviction changes labels and drains.
        let is_part =
            disruption.harm == Harm::Evict && matches!(harm, Harm::Settings | Harm::Drain);
        assert!(
            disruption.harm == harm || is_part,
            "the permit is for another request"
        );
        let member = disruption.member;
        let has_surge = member.group.max_surge.of(member.group.count) > 0;
        if disruption.wave_size.is_some() && (harm == Harm::Withdraw || !has_surge) {
            self.decisions
                .withdrawn
                .extend(disruption.node.map(|node| &node.id));
        }
        match disruption.harm {
            Harm::Settings | Harm::Withdraw | Harm::LeaveEnsemble | Harm::MoveData => {}
            Harm::Begin | Harm::Drain | Harm::Evict => self.join_wave(&disruption)?,
            Harm::ScaleDown => self.decisions.scaled_down.push(member.address.clone()),
            Harm::Demote | Harm::Reboot | Harm::Terminate | Harm::HandOver => {
                // The demotion of a stale voter stops nothing.
                let is_stale = member.observed.has_healthy_voter() && !disruption.stops_voter();
                if !is_stale && self.facts.is_manager(&member.address) {
                    self.decisions.next_state.voters.turn = Some(member.address.clone());
                }
            }
        }
        Ok(disruption)
    }

    /// Chooses a slot for [`Self::remove_slots`].
    pub(crate) fn scale_down(&mut self, permit: Permit<'_, 's>) -> StepResult {
        self.redeem(permit, Harm::ScaleDown).map(drop)
    }

    /// Takes the chosen slots out of `group`, as far as the cluster state has space for the gaps.
    /// Returns its new count.
    pub(crate) fn remove_slots(&mut self, group: &GroupSpec) -> u32 {
        let mut leaving = std::mem::take(&mut self.decisions.scaled_down);
        while !leaving.is_empty() {
            if let Some(skipped) = slots_without(&self.next_state, group, &leaving) {
                self.decisions.next_state.set_slots(&group.name, skipped);
                break;
            }
            leaving.truncate(leaving.len() / 2);
        }
        group.count - saturating_count(leaving.len())
    }

    /// Counts the start of an update or removal. The caller opens its operation or wave.
    pub(crate) fn begin(&mut self, permit: Permit<'_, 's>) -> StepResult {
        self.redeem(permit, Harm::Begin).map(drop)
    }

    /// Closes the readiness port of a machine, and takes it out of its load balancers. The slots of
    /// a wave do that together, once the caller has a permit for each.
    pub(crate) fn withdraw(&mut self, permit: Permit<'_, 's>) -> StepResult {
        let address = &self.redeem(permit, Harm::Withdraw)?.member.address;
        self.decisions
            .next_state
            .advance(address, Some(Phase::Drain));
        Ok(())
    }

    /// Opens the operation in which new settings stop tasks of a node.
    pub(crate) fn begin_eviction(&mut self, permit: Permit<'_, 's>) -> StepResult {
        let address = &self.redeem(permit, Harm::Evict)?.member.address;
        // A slot leaves the batch that has created it.
        self.decisions.next_state.start(
            address,
            OperationKind::Repair,
            self.facts.revision_of(address),
            RESERVED_OPERATIONS,
        )?;
        self.decisions
            .next_state
            .advance(address, Some(Phase::Evict));
        Ok(())
    }

    /// Moves the tasks off a node. `prepare` returns its next availability, or what it waits for. The
    /// operation records the former one, for the case that the node stays.
    pub(crate) fn restrict(
        &mut self,
        permit: Permit<'_, 's>,
        prepare: impl FnOnce(&mut Self) -> StepResult<(Availability, String)>,
    ) -> StepResult {
        let disruption = self.redeem(permit, Harm::Drain)?;
        let (address, node) = (&disruption.member.address, disruption.target_node());
        let (availability, why) = prepare(self)?;
        if self.next_state.wave_of(address).is_none() {
            self.decisions
                .next_state
                .operation(address)?
                .availability
                .get_or_insert(node.availability);
        }
        self.push(address, set_availability(node, availability), why)
    }

    /// Gives a node the availability from before its operation, which takes no task from it.
    pub(crate) fn lift_restriction(
        &mut self,
        address: &Address,
        node: &Node,
        why: &str,
    ) -> StepResult {
        let former = self
            .operation(address)
            .and_then(|operation| operation.availability);
        self.push(
            address,
            set_availability(node, former.unwrap_or(Availability::Active)),
            why,
        )
    }

    /// Takes back the moves of services off a paused node that stays, and waits for that. On an
    /// active node, Docker would stop the task that a service's temporary constraint excludes.
    pub(crate) fn await_end_of_moves(&mut self, node: &'s Node) -> StepResult {
        let facts = self.facts;
        if !facts.state.guard.moving || node.availability != Availability::Pause {
            return Ok(());
        }
        self.staying.insert(&node.id);
        let mut services = facts.services()?.iter().map(|health| health.service);
        let leaving = services.find(|service| service.is_leaving(&node.id));
        refuse(leaving.map(|service| Condition::RestoringService {
            service: service.name.clone(),
        }))
    }

    /// Gives a node the labels of the file, or else its availability.
    pub(crate) fn apply_settings(&mut self, permit: Permit<'_, 's>) -> StepResult {
        let disruption = self.redeem(permit, Harm::Settings)?;
        let (MemberContext { address, group, .. }, node) =
            (disruption.member, disruption.target_node());
        if let Some(labels) = wanted_labels(group, address, node) {
            return self.push(address, set_labels(node, labels), "labels are outdated");
        }
        let Some(availability) = self.facts.wanted_availability(disruption.member, node) else {
            return Ok(());
        };
        if availability == Availability::Active {
            self.await_end_of_moves(node)?;
        }
        let why = self
            .facts
            .availability_reason(disruption.member, availability);
        // Otherwise the open operation would restore the former availability, again and again. It
        // keeps no restriction of the file: on a new node, that would look like an operator's.
        if self
            .next_state
            .operations
            .get(address)
            .is_some_and(|it| it.availability.is_some())
        {
            self.state_mut().operation(address)?.availability =
                (availability == Availability::Active).then_some(availability);
        }
        self.push(address, set_availability(node, availability), why)
    }

    /// Begins the phase of a transfer in which its source loses the labels.
    pub(crate) fn stop_for_move(&mut self, permit: Permit<'_, 's>) -> StepResult {
        self.redeem(permit, Harm::MoveData)?;
        self.state_mut().advance_transfer(TransferPhase::Stop);
        Ok(())
    }

    /// Gives a member the labels of the data that it has, except those that [`Self::stop_for_move`]
    /// has taken. The revision may have removed the member.
    pub(crate) fn label_home(&mut self, home: &Address) -> StepResult {
        let Some(node) = only_node(self.facts.swarm, home) else {
            return Ok(());
        };
        let moves = &self.next_state.data_moves;
        let stop = moves
            .transfer
            .as_ref()
            .filter(|it| it.stops_services() && it.from == *home);
        let mut labels = BTreeMap::clone(&node.labels);
        for (label, _) in moves.homes.iter().filter(|(_, member)| *member == home) {
            let is_rival = |other: &Node| other.id != node.id && label.is_in(&other.labels);
            if self.facts.swarm.nodes.iter().any(is_rival) {
                continue;
            }
            set_own_label(
                &mut labels,
                label,
                stop.is_none_or(|it| !it.labels.contains(label)),
            );
        }
        if labels == *node.labels {
            return Ok(());
        }
        self.gate().check_not_paused(home)?;
        let why = match stop {
            Some(transfer) => format!("tasks stop, so that their data can move to {}", transfer.to),
            None => "tasks start where their data is".to_owned(),
        };
        self.push(home, set_labels(node, labels), why)
    }

    /// Drains the node of a held member. No rule may delay that: its tasks would write to the wrong
    /// disk.
    pub(crate) fn drain_held(&mut self, address: &Address, node: &Node) -> StepResult {
        assert!(self.next_state.is_held(address), "{address} is not held");
        self.start_repair(address)?;
        self.push(
            address,
            set_availability(node, Availability::Drain),
            "it has lost a disk with data",
        )
    }

    /// Sets the labels of a drained node, which has no task to lose.
    pub(crate) fn label_drained(
        &mut self,
        address: &Address,
        node: &Node,
        labels: BTreeMap<String, String>,
        why: &str,
    ) -> StepResult {
        assert_eq!(node.availability, Availability::Drain, "it needs a permit");
        self.start_repair(address)?;
        self.push(address, set_labels(node, labels), why)
    }

    /// Records the member or slot of a node in the Swarm. Its other labels stay.
    pub(crate) fn record_node(&mut self, address: &Address, node: &Node) -> StepResult {
        let mut labels = BTreeMap::clone(&node.labels);
        labels.insert(MEMBER_LABEL.to_owned(), address.to_string());
        self.push(
            address,
            set_labels(node, labels),
            "set the member of this node in the Swarm",
        )
    }

    /// Adds a request for a service, unless this plan has one. A second one would name an outdated
    /// version.
    pub(crate) fn change_service(
        &mut self,
        service: ServicePermit<'_>,
        change: ServiceChange,
        why: &str,
    ) {
        let address = &service.address();
        self.decisions.next_state.guard.pinning |= matches!(change, ServiceChange::Pin(_));
        if !self.has_step(address) {
            let result = self.push(address, service.action(change), why);
            self.report(address, result);
        }
    }

    pub(crate) fn demote(&mut self, permit: Permit<'_, 's>, why: impl Into<String>) -> StepResult {
        let disruption = self.redeem(permit, Harm::Demote)?;
        let (address, node) = (&disruption.member.address, disruption.target_node());
        self.start_repair(address)?;
        // A batch records no demotion.
        self.decisions.next_state.operation(address)?;
        self.push(
            address,
            Action::SetRole {
                node: node.id.clone(),
                version: node.version,
                role: NodeRole::Worker,
            },
            why,
        )
    }

    /// Orders the member with the IP address `by` to take another one out of their ensemble.
    pub(crate) fn leave_ensemble(&mut self, permit: Permit<'_, 's>, by: IpAddr) -> StepResult {
        let address = &self.redeem(permit, Harm::LeaveEnsemble)?.member.address;
        let members = self.decisions.next_state.ensembles.get_mut(address.group());
        for (id, member) in members.into_iter().flatten() {
            if address.within_group() == Some(id) {
                member.removed_by = Some(by);
            } else if member.stage == EnsembleStage::First {
                // It could no longer start with the first list of members.
                member.removed_by.get_or_insert(by);
            }
        }
        Ok(())
    }

    /// Reboots a machine, in a new repair unless one has tried that before.
    pub(crate) fn reboot(&mut self, permit: Permit<'_, 's>, why: String) -> StepResult {
        let disruption = self.redeem(permit, Harm::Reboot)?;
        let (member, machine) = (disruption.member, disruption.target_machine());
        let address = &member.address;
        if !self.operation(address).is_some_and(Operation::reboots) {
            let revision = self.repair_revision(member.group, address, Some(machine));
            self.decisions.next_state.start(
                address,
                OperationKind::Repair,
                revision,
                RESERVED_OPERATIONS,
            )?;
        }
        self.decisions.next_state.operation(address)?.phase = Phase::Reboot;
        self.push(
            address,
            Action::RebootMachine {
                machine: machine.id.clone(),
            },
            why,
        )
    }

    /// Records a machine as pending termination in the open operation.
    pub(crate) fn decide_termination(&mut self, permit: Permit<'_, 's>) -> StepResult {
        let machine = self.redeem(permit, Harm::Terminate)?.target_machine();
        self.give_up_machine(machine)
    }

    /// Requests the end of a machine that is pending termination.
    pub(crate) fn request_termination(&mut self, permit: Permit<'_, 's>, why: &str) -> StepResult {
        let disruption = self.redeem(permit, Harm::Terminate)?;
        let machine = disruption.target_machine().id.clone();
        self.push(
            &disruption.member.address,
            Action::TerminateMachine { machine },
            why,
        )
    }

    fn give_up_machine(&mut self, machine: &Machine) -> StepResult {
        let address = &machine.ownership.address;
        let open = self.decisions.next_state.operation(address)?;
        if open.generation <= machine.ownership.generation {
            // The token of this generation is used. That must be known after the provider has
            // forgotten the machine, as when a removal is taken back.
            let (kind, revision) = (open.kind, open.revision.clone());
            self.decisions
                .next_state
                .start(address, kind, &revision, 0)?;
        }
        let operation = self.decisions.next_state.operation(address)?;
        operation.phase = Phase::Terminate;
        operation.pending_termination.insert(machine.id.clone());
        Ok(())
    }

    /// Makes the former machines of a wave pending termination, with a permit for each.
    pub(crate) fn terminate_wave(
        &mut self,
        wave: &Batch,
        permits: Vec<Permit<'_, 's>>,
    ) -> StepResult {
        for permit in permits {
            self.redeem(permit, Harm::Terminate)?;
        }
        self.decisions
            .next_state
            .set_wave_phase(&wave.group, Phase::Terminate);
        Ok(())
    }

    /// Lets the leader stop its Docker Engine, so that its successor replaces it. The only manager
    /// continues to run until the operator's process terminates it. Returns that condition.
    pub(crate) fn hand_over(&mut self, permit: Permit<'_, 's>) -> StepResult<Condition> {
        let disruption = self.redeem(permit, Harm::HandOver)?;
        let (facts, address, machine) = (
            self.facts,
            &disruption.member.address,
            disruption.target_machine(),
        );
        self.start(address, OperationKind::Update, &facts.spec.revision, 0)?;
        if !facts.is_only_manager(address) {
            self.transfer_leadership = Some(address.clone());
            return Ok(Condition::TransferringLeadership);
        }
        self.give_up_machine(machine)?;
        // The operator creates the new machine with the same generation, which would never fulfil an order.
        for order in &facts.state.approvals {
            if matches!(order, Approval::Replace { .. }) && order.address() == address {
                self.decisions.next_state.approvals.remove(order);
            }
        }
        Ok(Condition::OperatorTerminates {
            machine: machine.id.clone(),
        })
    }

    /// Adds the node of a permit to this plan's wave, and records the losses that are excused.
    fn join_wave(&mut self, disruption: &Disruption<'_, 's>) -> StepResult {
        let Some(node) = self.gate().joining_node(disruption)? else {
            return Ok(());
        };
        let services = self.gate().concerned_services(node)?;
        let mut guard = self.gate().baseline(disruption.member.group);
        for health in services.iter().filter(|health| health.is_guarded()) {
            let name = &health.service.name;
            let excused = guard.excused(name).unwrap_or(0);
            if guard.may_end && self.gate().why_ends(disruption, health, node).is_some() {
                let taken = self.wave.tasks_of(health);
                guard.excuse(name, taken.max(excused) + health.tasks_on(&node.id));
            } else if self.facts.service_index()?.fails_on(health, node) {
                // A member keeps its node, and with it the failed tasks of its former machine.
                guard.excuse(name, excused);
            }
        }
        self.decisions.next_state.set_guard(guard)?;
        self.decisions.wave.add(node, &services);
        Ok(())
    }
}

const fn needs_permit(action: &Action) -> bool {
    matches!(
        action,
        Action::RebootMachine { .. }
            | Action::TerminateMachine { .. }
            | Action::SetAvailability { .. }
            | Action::SetLabels { .. }
            | Action::ChangeService { .. }
            | Action::SetRole {
                role: NodeRole::Worker,
                ..
            }
    )
}

fn set_availability(node: &Node, availability: Availability) -> Action {
    Action::SetAvailability {
        node: node.id.clone(),
        version: node.version,
        availability,
    }
}

fn set_labels(node: &Node, labels: BTreeMap<String, String>) -> Action {
    Action::SetLabels {
        node: node.id.clone(),
        version: node.version,
        labels,
    }
}
