//! Updates while the provider lacks capacity.
//!
//! A member has one IP address and one volume, so its successor cannot run next to the former
//! machine. Where a machine can be created stopped, phase `Surge` does that first. Elsewhere, a
//! member whose new type is sold out returns to its former type.

use std::sync::Arc;

use kit_model::{
    Action, Condition, ErrorClass, Machine, MachineRequest, Operation, OperationKind, Phase,
    RevisionId, StoppedUpdate, Token,
};

use crate::plan::{MemberContext, Planner, Progress, StepResult};

/// Number of refusals of one creation after which Kit tries another way.
pub(crate) const REFUSALS: u32 = 2;

/// Number of refusals of the former type after which Kit tries the new one again. Their pauses add
/// up to minutes.
const REFUSALS_OF_FORMER_TYPE: u32 = 6;

impl<'s> Planner<'s> {
    /// Creates the stopped successor of a member, and then begins to drain `machine`.
    pub(crate) fn reserve_successor(
        &mut self,
        member: &MemberContext<'s>,
        operation: &Operation,
        machine: &'s Machine,
    ) -> StepResult {
        let (input, address) = (self.input, &member.address);
        let request = input.request(&operation.revision, address, operation.generation);
        let is_wanted = operation.revision == *self.update_revision(member)
            && input.observed.is_healthy(address)
            && self.check_available(member).is_ok();
        let Some(request) = request.filter(|_| is_wanted) else {
            // Nothing is disrupted yet, and a late request leaves only an unfinished machine.
            self.end(address);
            return Ok(());
        };
        let action = Action::ReserveMachine(Arc::new(MachineRequest {
            reserved_ips: self.reserved_ips(),
            ..request
        }));
        match input.reconcile_state.retries.answer_to(address, &action) {
            // After these refusals, only the end of the former machine makes room.
            Some(Ok(()) | Err(ErrorClass::Quota | ErrorClass::Conflict)) => {
                self.next_state.advance(address, Some(Phase::Drain));
                self.update_machine(member, machine)
            }
            _ => self.add_step(
                address,
                action,
                format!("machine {} runs until its successor exists", machine.id),
            ),
        }
    }

    /// Returns whether the successor that `operation` has reserved is still the machine that the
    /// revision `wanted` would create. None for an operation that reserves none.
    pub(crate) fn reservation_fits(
        &self,
        member: &MemberContext<'s>,
        operation: &Operation,
        wanted: &RevisionId,
    ) -> Option<bool> {
        let (input, address) = (self.input, &member.address);
        let machine_in = |revision| {
            let spec = input.specs.get(revision)?;
            let ip = spec.members.get(address)?.ip;
            Some((
                spec.content_of(address),
                spec.machine_of(address),
                ip,
                spec.managers(),
            ))
        };
        let reserves = operation.is_update() && input.inventory.creates_in_steps;
        reserves.then_some(machine_in(&operation.revision)? == machine_in(wanted)?)
    }

    /// Restarts a creation whose type is sold out: with the type of the last good revision instead
    /// of the committed one, or the other way round. That stops the update, because each further
    /// attempt would cost a healthy machine.
    pub(crate) fn try_other_type(
        &mut self,
        member: &MemberContext<'s>,
        operation: &Operation,
    ) -> StepResult<Progress> {
        let (input, address, group) = (self.input, &member.address, member.group);
        let (current, last_good) = (
            &input.state.revision,
            input.state.last_good.get(&group.name),
        );
        let is_sold_out = self
            .stopped_update(group)
            .is_some_and(|stopped| stopped.is_sold_out);
        let (other, times) = match last_good {
            Some(last_good) if operation.revision == *current => (last_good, REFUSALS),
            _ if is_sold_out => (current, REFUSALS_OF_FORMER_TYPE),
            _ => return Ok(Progress::Done),
        };
        let token = Token::of_generation(&input.state.uid, address, operation.generation);
        let refusal =
            input
                .reconcile_state
                .retries
                .refusal(address, &token, ErrorClass::Capacity, times);
        let type_in = |revision: &RevisionId| {
            input
                .specs
                .get(revision)?
                .machine_of(address)?
                .properties
                .get("type")
        };
        let has_other_type =
            || type_in(other).is_some() && type_in(other) != type_in(&operation.revision);
        let Some(why) =
            refusal.filter(|_| has_other_type() && input.creation_left(address).is_zero())
        else {
            return Ok(Progress::Done);
        };
        match self.restart(address, OperationKind::Repair, other) {
            Err(Condition::TooManyOperations) => return Ok(Progress::Done),
            result => result?,
        }
        let stopped = StoppedUpdate {
            revision: current.clone(),
            because: address.clone(),
            why: why.to_owned(),
            is_sold_out: true,
        };
        self.next_state.record_stop(&group.name, stopped);
        Ok(Progress::Sent)
    }
}
