//! Stateful services: I28.

use kit_model::{Action, Address, Authority};

use super::CheckInput;
use super::ownership::reported;
use crate::history::{Actor, Event, SentCall};

/// A member may only be stopped if the others have a majority, as far as the leader knew.
pub(super) fn i28(input: &CheckInput<'_>) -> Result<(), String> {
    reported(input, "I28")?;
    let Event::Sending(SentCall { by: Actor::Controller { member, .. }, call, .. }) = input.event else {
        return Ok(());
    };
    let (Action::TerminateMachine { machine } | Action::RebootMachine { machine }) = &call.action else {
        return Ok(());
    };
    let Some(address) = input.member_of(machine) else { return Ok(()) };
    let Some((members, others)) = input.cloud.service_of(address) else { return Ok(()) };
    if members == 1 || others > members / 2 {
        return Ok(());
    }
    let Authority::Lease(epoch) = call.authority else { return Ok(()) };
    let Some(swarm) = input.history.write(member, epoch).and_then(|write| write.view.swarm.as_ref()) else {
        return Ok(());
    };
    let operations = input.history.state.as_ref().map(|state| &state.operations);
    let is_ending = |other: &Address| {
        operations.and_then(|all| all.get(other)).is_some_and(|operation| !operation.pending_termination.is_empty())
    };
    let counts = |other: &Address| other.group() == address.group() && other != address && !is_ending(other);
    let seen = swarm.services.iter().filter(|(other, report)| counts(other) && report.failure.is_none()).count();
    if seen > members / 2 {
        return Ok(());
    }
    Err(format!("{} for {address} leaves {others} of {members} members of its service", call.action.verb()))
}
