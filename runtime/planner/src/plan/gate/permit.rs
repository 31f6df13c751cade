//! Requests of a plan. Each one that disrupts a member is built here, from its permit.

use std::collections::BTreeMap;

use kit_model::{
    Action, Address, Approval, Availability, Batch, Condition, MEMBER_LABEL, Machine, Node,
    NodeRole, Operation, OperationKind, Phase, Step,
};

use crate::plan::gate::{Cause, Disruption, Harm, Permit};
use crate::plan::proposals::node_settings::wanted_labels;
use crate::plan::{MemberContext, Planner, RESERVED_OPERATIONS, StepResult};

impl<'s> Planner<'s> {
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
        let input = self.input;
        if self.steps.len() >= input.policy.max_requests {
            return Err(Condition::TooManyOperations);
        }
        input
            .reconcile_state
            .retries
            .may_send(address, &action, input.now)?;
        self.steps.0.push(Step {
            address: address.clone(),
            action,
            why: why.into(),
        });
        Ok(())
    }

    /// Records that a disruption uses the budgets of services and the managers' turn, so that the
    /// gate counts it for the rest of this plan.
    fn redeem<'m>(&mut self, permit: Permit<'m, 's>, harm: Harm) -> StepResult<Disruption<'m, 's>> {
        let Permit(disruption) = permit;
        assert_eq!(disruption.harm, harm, "the permit is for another request");
        let member = disruption.member;
        match harm {
            Harm::Settings => {}
            Harm::Begin | Harm::Drain => self.join_wave(&disruption)?,
            Harm::Demote | Harm::Reboot | Harm::Terminate | Harm::HandOver => {
                // The demotion of a stale voter stops nothing.
                let is_stale = member.observed.has_healthy_voter() && !disruption.stops_voter();
                if !is_stale && self.input.is_manager(&member.address) {
                    self.next_state.voters.turn = Some(member.address.clone());
                }
            }
        }
        Ok(disruption)
    }

    /// Counts the start of an update or removal. The caller opens its operation or wave.
    pub(crate) fn begin(&mut self, permit: Permit<'_, 's>) -> StepResult {
        self.redeem(permit, Harm::Begin).map(drop)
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
            self.next_state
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

    /// Gives a node the labels of the file, or else its availability.
    pub(crate) fn apply_settings(&mut self, permit: Permit<'_, 's>) -> StepResult {
        let disruption = self.redeem(permit, Harm::Settings)?;
        let (MemberContext { address, group, .. }, node) =
            (disruption.member, disruption.target_node());
        if let Some(labels) = wanted_labels(group, address, node) {
            return self.push(address, set_labels(node, labels), "labels are outdated");
        }
        let availability = group.availability_of(address);
        let why = match availability {
            _ if group.nodes.contains_key(address) => "the file sets its availability",
            Availability::Active => "its group runs services",
            Availability::Drain | Availability::Pause => "its group runs no services",
        };
        self.push(address, set_availability(node, availability), why)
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

    pub(crate) fn demote(&mut self, permit: Permit<'_, 's>, why: impl Into<String>) -> StepResult {
        let disruption = self.redeem(permit, Harm::Demote)?;
        let (address, node) = (&disruption.member.address, disruption.target_node());
        self.start_repair(address)?;
        // A batch records no demotion.
        self.next_state.operation(address)?;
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

    /// Reboots a machine, in a new repair unless one has tried that before.
    pub(crate) fn reboot(&mut self, permit: Permit<'_, 's>, why: String) -> StepResult {
        let disruption = self.redeem(permit, Harm::Reboot)?;
        let (member, machine) = (disruption.member, disruption.target_machine());
        let address = &member.address;
        if !self.operation(address).is_some_and(Operation::reboots) {
            let revision = self.repair_revision(member.group, address, Some(machine));
            self.next_state.start(
                address,
                OperationKind::Repair,
                revision,
                RESERVED_OPERATIONS,
            )?;
        }
        self.next_state.operation(address)?.phase = Phase::Reboot;
        self.push(
            address,
            Action::RebootMachine {
                machine: machine.id.clone(),
            },
            why,
        )
    }

    /// Records a machine as pending termination in the open operation, and requests that.
    pub(crate) fn terminate(&mut self, permit: Permit<'_, 's>, why: &str) -> StepResult {
        let (member, machine) = (permit.0.member, permit.0.target_machine());
        if let Some(node) = member.anonymous_node(machine) {
            return self.record_node(&member.address, node);
        }
        self.redeem(permit, Harm::Terminate)?;
        if self
            .next_state
            .is_pending_termination(&machine.id, &machine.ownership)
        {
            return self.push(
                &member.address,
                Action::TerminateMachine {
                    machine: machine.id.clone(),
                },
                why,
            );
        }
        self.give_up_machine(machine)?;
        self.end_machine(member, machine, Cause::Decided, why)
    }

    fn give_up_machine(&mut self, machine: &Machine) -> StepResult {
        let address = &machine.ownership.address;
        let open = self.next_state.operation(address)?;
        if open.generation <= machine.ownership.generation {
            // The token of this generation is used. That must be known after the provider has
            // forgotten the machine, as when a removal is taken back.
            let (kind, revision) = (open.kind, open.revision.clone());
            self.next_state.start(address, kind, &revision, 0)?;
        }
        let operation = self.next_state.operation(address)?;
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
        self.next_state
            .set_wave_phase(&wave.group, Phase::Terminate);
        Ok(())
    }

    /// Lets the leader stop its Docker Engine, so that its successor replaces it. The only manager
    /// continues to run until the operator's process terminates it. Returns that condition.
    pub(crate) fn hand_over(&mut self, permit: Permit<'_, 's>) -> StepResult<Condition> {
        let disruption = self.redeem(permit, Harm::HandOver)?;
        let (input, address, machine) = (
            self.input,
            &disruption.member.address,
            disruption.target_machine(),
        );
        self.start(address, OperationKind::Update, &input.spec.revision, 0)?;
        if !input.is_only_manager(address) {
            self.transfer_leadership = Some(address.clone());
            return Ok(Condition::TransferringLeadership);
        }
        self.give_up_machine(machine)?;
        // The operator creates the new machine with the same generation, which would never fulfil an order.
        for order in &input.state.approvals {
            if matches!(order, Approval::Replace { .. }) && order.address() == address {
                self.next_state.approvals.remove(order);
            }
        }
        Ok(Condition::OperatorTerminates {
            machine: machine.id.clone(),
        })
    }
}

/// The requests of a plan, in order. Only this file can add one.
#[derive(Default, derive_more::Deref, derive_more::Into)]
pub(crate) struct Steps(Vec<Step>);

impl<'s> Disruption<'_, 's> {
    const fn target_node(&self) -> &'s Node {
        self.node
            .expect("a change of a node is proposed with its node")
    }

    const fn target_machine(&self) -> &'s Machine {
        self.machine
            .expect("the end of a machine is proposed with its machine")
    }
}

const fn needs_permit(action: &Action) -> bool {
    matches!(
        action,
        Action::RebootMachine { .. }
            | Action::TerminateMachine { .. }
            | Action::SetAvailability { .. }
            | Action::SetLabels { .. }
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
