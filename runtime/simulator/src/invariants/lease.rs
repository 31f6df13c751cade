//! Leases, recorded operations and idempotency tokens: I8, I11, I12, I13.

use std::time::Duration;

use kit_model::{
    Action, Address, Approval, Authority, BootDocument, ClusterState, Epoch, LeaseHolder,
    LeaseState, MachineId, MachineRequest, NodeRole, Timestamp, Token,
};

use super::quorum::disruption;
use super::{Breach, CheckInput, CheckResult, breach};
use crate::history::{Actor, Event, Purpose, SentCall, Span};

/// Tolerance for clocks with different speeds during one lease.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(400);

/// Time until an operator must know that the cluster was formed: one listing.
const MAX_UNNOTICED_FORMED: Duration = Duration::from_secs(15);

/// Time until a recovery must know that enough managers run again: one listing, and the requests
/// that were already sent.
const MAX_UNNOTICED_QUORUM: Duration = Duration::from_secs(30);

pub(super) fn i8(input: &CheckInput<'_>) -> CheckResult {
    let Event::Sending(sent) = input.event else {
        return Ok(());
    };
    let (sender, result) = match (&sent.by, sent.call.authority) {
        (Actor::Controller { member, .. }, Authority::Lease(epoch)) => (
            format!("{member} in epoch {epoch}"),
            in_lease(input, sent, member, epoch),
        ),
        (Actor::Controller { member, .. }, Authority::Recovery) => (
            format!("{member} for a quorum recovery"),
            in_recovery(input, sent),
        ),
        (Actor::Controller { member, .. }, Authority::Operator) => {
            (member.to_string(), Err(breach!("which is not an operator")))
        }
        (Actor::Operator(purpose), authority) => (
            "an operator".to_owned(),
            by_operator(input, sent, *purpose, authority),
        ),
    };
    let (verb, address) = (sent.call.action.verb(), &sent.call.address);
    result.map_err(|why| breach!("\"{verb}\" for {address} was sent by {sender}, {why}"))
}

fn in_lease(
    input: &CheckInput<'_>,
    sent: &SentCall,
    member: &Address,
    epoch: Epoch,
) -> CheckResult {
    // I11 checks that the epoch is committed.
    let Some(committed) = input.history.epochs.get(&epoch) else {
        return Ok(());
    };
    let state = &committed.state;
    if state
        .holder
        .as_ref()
        .is_none_or(|holder| holder.member != *member)
    {
        return Err(breach!("with the lease of another controller"));
    }
    if state.lease != LeaseState::Open {
        return Err(breach!("with a closed lease"));
    }
    if state.paused.is_some() || state.destroying {
        return Err(breach!("in which the cluster is paused or being destroyed"));
    }
    if let Some((other, at)) = committed.replaced {
        let late = input.at - at;
        return Err(breach!(
            "{} ms after another controller committed epoch {other}",
            late.as_millis()
        ));
    }
    let Some(write) = input.history.write(member, epoch) else {
        return Err(breach!("which it never wrote"));
    };
    let policy = &input.history.policy;
    let lease_duration = policy.lease_duration - policy.lease_margin;
    if sent.at > write.started_at + lease_duration + CLOCK_TOLERANCE {
        return Err(breach!(
            "{} ms after the start of the write; the limit is {} ms",
            (sent.at - write.started_at).as_millis(),
            lease_duration.as_millis()
        ));
    }
    Ok(())
}

/// True if a recovery may send this request. I3 checks that only terminated machines lose their
/// volume.
const fn is_for_recovery(action: &Action) -> bool {
    matches!(
        action,
        Action::StartMachine { .. }
            | Action::CreateMachine(_)
            | Action::AttachVolume { .. }
            | Action::ForceDetach { .. }
    )
}

/// Checks that a condition holds, or ended so recently that the sender may not know it.
fn check_span(input: &CheckInput<'_>, span: Option<Span>) -> Result<Timestamp, Breach> {
    match span {
        None => Err(breach!("although there always was a quorum")),
        Some((_, Some(until))) if input.at > until + MAX_UNNOTICED_QUORUM => Err(breach!(
            "{} s after the quorum returned",
            (input.at - until).as_secs()
        )),
        Some((since, _)) => Ok(since),
    }
}

fn in_recovery(input: &CheckInput<'_>, sent: &SentCall) -> CheckResult {
    if !is_for_recovery(&sent.call.action) {
        return Err(breach!("which may not send it"));
    }
    // Nothing tells a host that is off from one that is cut off.
    let history = input.history;
    let since = check_span(
        input,
        if history.has_hosts {
            history.no_answers
        } else {
            history.no_quorum
        },
    )?;
    if history
        .majority_terminated_at
        .is_some_and(|terminated_at| terminated_at >= since)
    {
        return check_no_lease(input, sent);
    }
    let needed = input.history.policy.recovery_after;
    if input.at + CLOCK_TOLERANCE * 5 < since + needed {
        let lost_for = input.at - since;
        return Err(breach!(
            "{} ms after the loss of the quorum; {} ms are required",
            lost_for.as_millis(),
            needed.as_millis()
        ));
    }
    Ok(())
}

/// Checks that no other controller that still runs may send requests under its lease.
fn check_no_lease(input: &CheckInput<'_>, sent: &SentCall) -> CheckResult {
    let history = input.history;
    if let Some(state) = &history.state
        && state.lease == LeaseState::Open
        && let Some(LeaseHolder { member: holder, .. }) = &state.holder
        && !matches!(&sent.by, Actor::Controller { member, .. } if member == holder)
        && input.cloud.machine_runs(holder)
        && let Some(write) = history.write(holder, state.epoch)
        && sent.at < write.started_at + history.policy.lease_duration
    {
        return Err(breach!("while the lease of {holder} is open"));
    }
    Ok(())
}

fn by_operator(
    input: &CheckInput<'_>,
    sent: &SentCall,
    purpose: Purpose,
    authority: Authority,
) -> CheckResult {
    if authority != Authority::Operator {
        return Err(breach!("as a controller"));
    }
    match (purpose, &sent.call.action) {
        (Purpose::Bootstrap, _) => match input.history.formed_since {
            Some(since) if input.at > since + MAX_UNNOTICED_FORMED => Err(breach!(
                "{} s after the cluster was formed",
                (input.at - since).as_secs()
            )),
            _ => Ok(()),
        },
        (Purpose::Outage, Action::TerminateMachine { machine }) => {
            in_outage(input, &sent.call.address, machine)
        }
        // An operator sees whether managers answer, not only whether their machines run.
        (_, action) if is_for_recovery(action) => {
            check_span(input, input.history.no_answers).map(drop)
        }
        _ => Err(breach!("which may not send it for a recovery")),
    }
}

/// Checks that an operator may terminate the machine of the only manager.
fn in_outage(input: &CheckInput<'_>, address: &Address, machine: &MachineId) -> CheckResult {
    let group = input.history.spec().and_then(|spec| spec.manager_group());
    if group.is_none_or(|group| group.members.as_slice() != [address.clone()])
        || input.cloud.voters().len() > 1
    {
        return Err(breach!("although it is not the only manager"));
    }
    if !input
        .history
        .is_approved(&Approval::Outage(address.clone()))
    {
        return Err(breach!("although the outage was not approved"));
    }
    let operation = input.history.operation(address);
    if !operation.is_some_and(|operation| operation.pending_termination.contains(machine)) {
        return Err(breach!("although {machine} is not pending termination"));
    }
    Ok(())
}

pub(super) fn i11(input: &CheckInput<'_>) -> CheckResult {
    first_machines_are_adopted(input)?;
    let Event::Sending(sent) = input.event else {
        return Ok(());
    };
    let Authority::Lease(epoch) = sent.call.authority else {
        return Ok(());
    };
    let result = match input.history.epochs.get(&epoch) {
        Some(committed) => is_recorded(input, sent, &committed.state),
        None => Err(breach!("is not committed")),
    };
    let (verb, address) = (sent.call.action.verb(), &sent.call.address);
    result.map_err(|why| breach!("\"{verb}\" for {address} was sent in epoch {epoch}, which {why}"))
}

/// Checks that the first cluster state has an operation for each machine that an operator requests
/// next to the first manager, before or after that commit.
fn first_machines_are_adopted(input: &CheckInput<'_>) -> CheckResult {
    let history = input.history;
    let check = |state: &ClusterState, address: &Address| {
        let seed = history
            .specs
            .get(&state.revision)
            .and_then(|spec| spec.seed());
        let is_adopted = state
            .intent(address)
            .is_some_and(|intent| intent.generation.0 == 0);
        match is_adopted || seed.is_some_and(|seed| seed.address == *address) {
            true => Ok(()),
            false => Err(breach!(
                "an operator creates {address}, and the first cluster state has no operation for it"
            )),
        }
    };
    match (input.event, history.epochs.get(&Epoch(0))) {
        (Event::Committed { old: None, new }, _) => history
            .created
            .iter()
            .try_for_each(|address| check(new, address)),
        (Event::Sending(sent), Some(first))
            if sent.by == Actor::Operator(Purpose::Bootstrap)
                && matches!(sent.call.action, Action::CreateMachine(_)) =>
        {
            check(&first.state, &sent.call.address)
        }
        _ => Ok(()),
    }
}

fn is_recorded(input: &CheckInput<'_>, sent: &SentCall, state: &ClusterState) -> CheckResult {
    let address = &sent.call.address;
    let operation = state.operations.get(address);
    let intent = state.intent(address);
    match &sent.call.action {
        Action::CreateMachine(request) | Action::ReserveMachine(request) => {
            let generation = intent.map(|intent| intent.generation);
            if generation != Some(request.generation) {
                return Err(breach!(
                    "has generation {generation:?}, not {}",
                    request.generation
                ));
            }
            let hash = operation.and_then(|operation| operation.request_hash.as_ref());
            if hash.is_some_and(|hash| *hash != request.hash) {
                Err(breach!("has another request"))
            } else {
                Ok(())
            }
        }
        Action::CreateVolume { .. } | Action::RetireVolume { .. } | Action::ForceDetach { .. }
            if intent.is_none() =>
        {
            Err(breach!("has no operation for it"))
        }
        Action::TerminateMachine { machine }
            if !input.is_pending_termination(state, address, machine) =>
        {
            Err(breach!("does not have {machine} as pending termination"))
        }
        Action::RebootMachine { .. } if operation.is_none_or(|operation| !operation.reboots()) => {
            Err(breach!("does not have the reboot"))
        }
        Action::SetRole {
            node,
            role: NodeRole::Worker,
            ..
        } if operation.is_none() && disruption(input).is_some() => {
            Err(breach!("does not have the demotion of {node}"))
        }
        _ => Ok(()),
    }
}

pub(super) fn i12(input: &CheckInput<'_>) -> CheckResult {
    let Event::Sending(sent) = input.event else {
        return Ok(());
    };
    let Some((token, request)) = token_of(&sent.call.action) else {
        return Ok(());
    };
    if let Some(former) = input
        .history
        .tokens
        .get(token)
        .filter(|former| **former != request)
    {
        return Err(breach!(
            "token {token} of {} has two requests: {former}, then {request}",
            sent.call.address
        ));
    }
    // A recovery cannot commit a new generation.
    if let (Action::CreateMachine(request), Authority::Lease(_)) =
        (&sent.call.action, sent.call.authority)
        && let Some(former) = input
            .history
            .generations
            .get(&(request.address.clone(), request.generation))
        && former != token
    {
        return Err(breach!(
            "generation {} of {} has two tokens: {former}, then {token}",
            request.generation,
            request.address
        ));
    }
    Ok(())
}

/// Returns the idempotency token of a creation, and a description of the request.
pub(crate) fn token_of(action: &Action) -> Option<(&Token, String)> {
    match action {
        Action::CreateMachine(request) => {
            let MachineRequest {
                address,
                generation,
                content,
                ip,
                boot,
                ..
            } = &**request;
            // The leader repeats an operator's request with a ticket instead of the voucher.
            let boot = &BootDocument {
                creation: None,
                ..boot.clone()
            };
            let hash = MachineRequest::hash_of(address, *generation, content, *ip, boot);
            Some((&request.token, format!("machine {address} {hash}")))
        }
        Action::CreateVolume {
            address,
            generation,
            properties,
            token,
            ..
        } => Some((
            token,
            format!("volume {address} {generation} {properties:?}"),
        )),
        Action::CreateResource {
            address,
            content,
            token,
            ..
        } => Some((token, format!("resource {address} {content}"))),
        _ => None,
    }
}

pub(super) fn i13(input: &CheckInput<'_>) -> CheckResult {
    let Some((sent, Action::CreateMachine(request))) = input.request() else {
        return Ok(());
    };
    let state = match sent.call.authority {
        Authority::Recovery => input.history.state.as_deref(),
        authority => input.history.leased_state(authority),
    };
    let Some(state) = state else { return Ok(()) };
    let (address, revision) = (&request.address, &request.boot.revision);
    let is_named = *revision == state.revision
        || state.last_good.revisions().any(|good| good == revision)
        || state.intent(address).is_some_and(|intent| intent.revision == *revision)
        // A recovery knows only the cluster state before the loss of the quorum.
        || (sent.call.authority == Authority::Recovery && state.history.contains(revision));
    if !is_named {
        return Err(breach!(
            "{address} is created from {revision}, which the cluster state does not name"
        ));
    }
    // The number of slots in that revision does not matter.
    let content =
        input
            .history
            .specs
            .get(revision)
            .and_then(|spec| match spec.members.get(address) {
                Some(member) => Some(&member.content),
                None => spec.groups.get(address.group()).map(|group| &group.content),
            });
    if content == Some(&request.content) {
        Ok(())
    } else {
        Err(breach!("{address} does not match revision {revision}"))
    }
}
