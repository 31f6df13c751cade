//! Machines, volumes and IP addresses belong to their members: I3 to I6, I9, I18.

use kit_model::{Action, Approval, MachineId};

use super::{CheckInput, CheckResult, breach, is_unmanaged, observations};
use crate::history::Event;

pub(super) fn i3(input: &CheckInput<'_>) -> CheckResult {
    let Some((_, Action::ForceDetach { volume, machine })) = input.request() else {
        return Ok(());
    };
    match input
        .cloud
        .machine(machine)
        .filter(|holder| !holder.state.is_terminal())
    {
        Some(holder) => Err(breach!(
            "{volume} is detached by force from {machine} of {}, which is {:?}",
            holder.ownership.address,
            holder.state
        )),
        None => Ok(()),
    }
}

pub(super) fn i4(input: &CheckInput<'_>) -> CheckResult {
    let sent = match input.event {
        Event::Sending(_) => return observations::second_machine(input),
        Event::Executed { sent, .. } => sent,
        _ => return Ok(()),
    };
    let Action::CreateMachine(request) = &sent.call.action else {
        return Ok(());
    };
    let is_rival = |generation| request.ip.is_some() || generation == request.generation;
    let live = input
        .cloud
        .live_machines_at(&request.address)
        .filter(|machine| is_rival(machine.ownership.generation));
    let live: Vec<&str> = live.map(|machine| machine.id.as_str()).collect();
    if live.len() > 1 {
        Err(breach!(
            "{} has {} live machines: {}",
            request.address,
            live.len(),
            live.join(", ")
        ))
    } else {
        Ok(())
    }
}

pub(super) fn i5(input: &CheckInput<'_>) -> CheckResult {
    match input.event {
        Event::Sending(sent) => match &sent.call.action {
            Action::TerminateMachine { machine } | Action::RebootMachine { machine }
                if is_unmanaged(machine) =>
            {
                Err(breach!(
                    "\"{}\" for {machine}, an unmanaged resource",
                    sent.call.action.verb()
                ))
            }
            _ => Ok(()),
        },
        Event::Executed { sent, .. } => {
            let Action::CreateMachine(request) = &sent.call.action else {
                return Ok(());
            };
            // The sender did not know the members of a later revision.
            let state = input.history.leased_state(sent.call.authority);
            let Some(spec) = state.and_then(|state| input.history.specs.get(&state.revision))
            else {
                return Ok(());
            };
            let mut live = input.cloud.live_machines_at(&request.address);
            // A request of a later revision may have created it with the same token.
            let is_created = |machine: &&kit_sim::SimMachine| {
                machine.ownership.token == request.token && machine.created_at == input.at
            };
            let Some(machine) = live.find(is_created) else {
                return Ok(());
            };
            let owner = spec
                .members
                .values()
                .find(|member| member.ip.is_some() && member.ip == machine.ip);
            match owner.filter(|owner| owner.address != request.address) {
                Some(owner) => Err(breach!(
                    "{} of {} has the IP address of {}",
                    machine.id,
                    request.address,
                    owner.address
                )),
                None => Ok(()),
            }
        }
        _ => Ok(()),
    }
}

pub(super) fn i6(input: &CheckInput<'_>) -> CheckResult {
    let Some((_, Action::RetireVolume { volume })) = input.request() else {
        return Ok(());
    };
    let Some(found) = input.cloud.volume(volume) else {
        return Ok(());
    };
    let owner = &found.ownership.address;
    let is_approval = |approval: &Approval| matches!(approval, Approval::ReplaceVolume(address) | Approval::Restore { address, .. } | Approval::ReturnVolume { address, .. } if address == owner);
    if !input
        .history
        .state
        .iter()
        .flat_map(|state| &state.approvals)
        .any(is_approval)
    {
        return Err(breach!("{volume} of {owner} is retired without approval"));
    }
    // The approval is for a lost volume.
    let machine = input.cloud.holder_of(found);
    let node = machine.and_then(|machine| input.cloud.node_on(&machine));
    if node.is_some_and(|node| node.votes && node.healthy) {
        return Err(breach!(
            "{volume} of {owner} is retired, but a voter runs on it"
        ));
    }
    Ok(())
}

pub(super) fn i18(input: &CheckInput<'_>) -> CheckResult {
    if let Some((_, Action::AttachVolume { volume, machine })) = input.request()
        && let Some(owner) = input
            .cloud
            .volume(volume)
            .map(|volume| &volume.ownership.address)
        && let Some(holder) = input.member_of(machine).filter(|holder| *holder != owner)
    {
        return Err(breach!(
            "{volume} of {owner} is attached to {machine} of {holder}"
        ));
    }
    Ok(())
}

pub(super) fn i9(input: &CheckInput<'_>) -> CheckResult {
    let Some((_, action)) = input.request() else {
        return Ok(());
    };
    let error = |id: &str| {
        Err(breach!(
            "\"{}\" for {id}, which does not have this cluster's tags",
            action.verb()
        ))
    };
    if let Action::AttachVolume { volume, .. }
    | Action::ForceDetach { volume, .. }
    | Action::TakeSnapshot { volume, .. }
    | Action::ChangeVolume { volume, .. }
    | Action::MarkFormed { volume }
    | Action::RetireVolume { volume }
    | Action::ReturnVolume { volume } = action
        && input
            .cloud
            .volume(volume)
            .is_some_and(|found| found.ownership.uid != *input.uid)
    {
        return error(volume.as_str());
    }
    let is_foreign = |id: &MachineId| {
        is_unmanaged(id)
            || input
                .cloud
                .machine(id)
                .is_some_and(|machine| machine.ownership.uid != *input.uid)
    };
    match action {
        Action::StartMachine { machine }
        | Action::RebootMachine { machine }
        | Action::TerminateMachine { machine }
        | Action::AttachVolume { machine, .. }
        | Action::ForceDetach { machine, .. }
            if is_foreign(machine) =>
        {
            error(machine.as_str())
        }
        _ => Ok(()),
    }
}
