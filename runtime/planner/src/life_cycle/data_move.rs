//! The move of data with its label (I32).
//!
//! ```text
//! Copy ─► Stop ─► Finish ─► Start ─► end
//!   └───────┴───────┴─► the record ends, and the source gets its labels back
//! ```
//!
//! One commit makes the target the home. The source has the valid data until then, and the target
//! after that. So nothing needs a repair, and a rollback is either an end or another move.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{
    Address, Condition, CopyProgress, DataMoves, Failures, Kitc, MoveObstacle, MoveStep, Node,
    NodeId, ServiceChange, ServiceHarm, Transfer, TransferPhase, TransferReport, TransferState,
    plain_text, short_duration,
};

use crate::builder::PlanBuilder;
use crate::facts::Facts;
use crate::gate::{Cause, Disruption, Harm, ServiceEdit};
use crate::life_cycle::drain::edit_service;
use crate::reconcile_state::timers::Timer;
use crate::scheduling::data_moves::{DataMove, may_answer, only_node};
use crate::step::{StepResult, wait_until};

/// Time for which a node may send no report. It learns of a transfer within 10 s.
const MAX_SILENCE: Duration = Duration::from_secs(90);

/// Limit of the phases in which the services are stopped, in addition to the time to read the data.
const MAX_STOP: Duration = Duration::from_mins(10);
const SLOWEST_BYTES_PER_SECOND: u64 = 20 << 20;

/// Limit of the time to read the data. Only the source knows its size.
const MAX_READ: Duration = Duration::from_hours(6);

/// Maximum length of the recorded error.
const MAX_ERROR_CHARS: usize = 200;

/// Reason why a transfer ends before its copy is verified.
#[derive(derive_more::Display)]
enum Failure<'a> {
    #[display("{_0} has failed")]
    Member(&'a Address),
    #[display("{_0}: {_1}")]
    Reported(&'a Address, &'a str),
    #[display("{_0} does not report; its kitc may need `{}`", Kitc::Upgrade)]
    Silent(&'a Address),
    #[display("a deployment has changed the services or their mounts")]
    Deployed,
    #[display("the label has returned to the old node")]
    Relabelled,
    #[display("the stop has lasted for {}", short_duration(*_0))]
    TooSlow(Duration),
    Obstacle(MoveObstacle),
}

/// Plans the next step of each move. One transfer runs at a time.
pub(crate) fn move_data(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    if facts.state.data_moves.is_empty() {
        return;
    }
    if let Err(refusal) = facts.services() {
        return plan.wait(None, refusal);
    }
    let open = facts.state.data_moves.transfer.as_ref();
    let DataMoves {
        homes, transfer, ..
    } = &mut plan.state_mut().data_moves;
    homes.retain(|label, _| facts.data_moves.iter().any(|it| it.labels.contains(label)));
    transfer.take_if(|open| !facts.data_moves.iter().any(|it| carries(open, it)));
    for data in facts.data_moves {
        let result = match open.filter(|open| carries(open, data)) {
            Some(open) if open.phase == TransferPhase::Start => await_tasks(plan, data, &open.from),
            Some(open) => continue_transfer(plan, data, open),
            None if data.is_leaving() => begin_transfer(plan, data),
            None => end_move(plan, data),
        };
        plan.report(data.home, result);
    }
    if plan.next_state.data_moves.homes.is_empty() {
        plan.state_mut().data_moves = DataMoves::default();
    }
    for home in BTreeSet::from_iter(plan.next_state.data_moves.homes.values().cloned()) {
        let result = plan.label_home(&home);
        plan.report(&home, result);
    }
}

/// True if `transfer` takes this data to where the revision wants it.
fn carries(transfer: &Transfer, data: &DataMove<'_>) -> bool {
    data.target == Some(&transfer.to)
        && match transfer.phase {
            TransferPhase::Start => *data.home == transfer.to,
            _ => transfer.labels == data.labels,
        }
}

fn at_step(plan: &PlanBuilder<'_>, data: &DataMove<'_>, step: MoveStep) -> Condition {
    Condition::MovingData {
        owners: data.owners(),
        to: data.target.unwrap_or(data.home).clone(),
        step,
        failure: plan
            .next_state
            .data_moves
            .failures
            .as_ref()
            .map(|it| it.last.clone()),
    }
}

fn has_labels(data: &DataMove<'_>, node: &Node) -> bool {
    data.labels.iter().all(|label| label.is_in(&node.labels))
}

/// Returns the node of a member that can send or receive data.
fn idle_node<'s>(facts: &'s Facts<'s>, member: &Address) -> Option<&'s Node> {
    let is_idle = facts.state.intent(member).is_none()
        && !facts.state.is_held(member)
        && !facts.awaits_restore(member);
    only_node(facts.swarm, member)
        .filter(|node| is_idle && may_answer(node) && !facts.is_lost(node))
}

fn begin_transfer<'s>(plan: &mut PlanBuilder<'s>, data: &DataMove<'s>) -> StepResult {
    let facts = plan.facts;
    remove_former_pins(plan, data);
    let waiting = |member: &Address| at_step(plan, data, MoveStep::Waiting(member.clone()));
    let target = match (
        data.obstacle(facts.data_moves, facts.spec, facts.swarm, facts.state),
        data.target,
    ) {
        (None, Some(target)) => target,
        // Its repair or its hold has a condition of its own.
        (Some(MoveObstacle::SourceDown | MoveObstacle::SourceHeld), _)
            if facts.spec.contains(data.home) =>
        {
            return Err(waiting(data.home).into());
        }
        (why, _) => {
            return Err(Condition::MoveBlocked {
                owners: data.owners(),
                why: why.unwrap_or(MoveObstacle::NoTarget),
            }
            .into());
        }
    };
    if let Some(other) = &plan.next_state.data_moves.transfer {
        return Err(Condition::WaitingForMove {
            from: other.from.clone(),
        }
        .into());
    }
    let ready = |member| idle_node(facts, member).filter(|node| node.is_ready());
    // Once the labels are back, no request of an earlier attempt can return them late.
    let from = ready(data.home)
        .filter(|node| has_labels(data, node))
        .ok_or_else(|| waiting(data.home))?;
    let to = ready(target)
        .filter(|node| facts.has_wanted_settings(&facts.member(target), node))
        .ok_or_else(|| waiting(target))?;
    plan.gate().check_not_paused(data.home)?;
    plan.gate().check_not_paused(target)?;
    plan.state_mut().start_transfer(Transfer {
        id: facts.now.wall,
        phase: TransferPhase::Copy,
        labels: data.labels.clone(),
        from: data.home.clone(),
        to: target.clone(),
        nodes: [from.id.clone(), to.id.clone()],
        services: Transfer::hash_of(&data.services),
    })?;
    Err(at_step(plan, data, MoveStep::Copying(CopyProgress::default())).into())
}

fn report_of<'s>(
    facts: &Facts<'s>,
    transfer: &Transfer,
    node: &NodeId,
) -> Option<&'s TransferReport> {
    facts
        .swarm
        .transfers
        .get(node)
        .filter(|report| report.id == transfer.id)
}

fn continue_transfer<'s>(
    plan: &mut PlanBuilder<'s>,
    data: &DataMove<'s>,
    transfer: &'s Transfer,
) -> StepResult {
    let facts = plan.facts;
    let reports = transfer
        .nodes
        .each_ref()
        .map(|node| report_of(facts, transfer, node));
    let progress = reports[0].map(|it| it.progress).unwrap_or_default();
    let source = match check_transfer(facts, data, transfer, progress) {
        Ok(source) => source,
        Err(failure) => {
            undo_transfer(plan, transfer, &failure);
            return Err(at_step(plan, data, MoveStep::Waiting(transfer.from.clone())).into());
        }
    };
    let both_are = |state| {
        reports
            .iter()
            .all(|report| report.is_some_and(|it| it.state == state))
    };
    let step = match transfer.phase {
        TransferPhase::Copy if both_are(TransferState::CaughtUp) && has_labels(data, source) => {
            let member = facts.member(data.home);
            let stop = Disruption::new(Harm::MoveData, Cause::Update, &member).of_node(source);
            plan.stop_for_move(plan.gate().admit(stop)?)?;
            MoveStep::Stopping
        }
        TransferPhase::Copy => MoveStep::Copying(progress),
        TransferPhase::Stop => {
            if is_closed(data, source) {
                plan.state_mut().advance_transfer(TransferPhase::Finish);
            }
            MoveStep::Stopping
        }
        _ if both_are(TransferState::Verified) => {
            plan.state_mut().advance_transfer(TransferPhase::Start);
            let moves = &mut plan.state_mut().data_moves;
            moves.homes.extend(
                data.labels
                    .iter()
                    .map(|label| (label.clone(), transfer.to.clone())),
            );
            moves.failures = None;
            MoveStep::Starting
        }
        _ => MoveStep::Verifying(progress),
    };
    Err(at_step(plan, data, step).into())
}

/// True if Docker starts no further task on `node`. Only the node knows when the last one has ended.
fn is_closed(data: &DataMove<'_>, node: &Node) -> bool {
    !data.labels.iter().any(|label| label.is_in(&node.labels))
        && !data
            .services
            .iter()
            .any(|service| service.has_task_on(&node.id))
}

/// Returns the node of the source, if the transfer can continue.
fn check_transfer<'s>(
    facts: &'s Facts<'s>,
    data: &DataMove<'s>,
    transfer: &'s Transfer,
    progress: CopyProgress,
) -> Result<&'s Node, Failure<'s>> {
    let check_end = |member: &'s Address, id: &NodeId| {
        let node = idle_node(facts, member)
            .filter(|node| node.id == *id)
            .ok_or(Failure::Member(member))?;
        match report_of(facts, transfer, id).map(|report| &report.state) {
            Some(TransferState::Failed(why)) => Err(Failure::Reported(member, why)),
            None if facts
                .left(Timer::Unreported, id.as_str(), MAX_SILENCE)
                .is_zero() =>
            {
                Err(Failure::Silent(member))
            }
            _ => Ok(node),
        }
    };
    let source = check_end(&transfer.from, &transfer.nodes[0])?;
    check_end(&transfer.to, &transfer.nodes[1])?;
    let limit =
        MAX_STOP + Duration::from_secs(progress.total / SLOWEST_BYTES_PER_SECOND).min(MAX_READ);
    if let Some(obstacle) = data.obstacle(facts.data_moves, facts.spec, facts.swarm, facts.state) {
        Err(Failure::Obstacle(obstacle))
    } else if transfer.services != Transfer::hash_of(&data.services) {
        Err(Failure::Deployed)
    } else if transfer.phase == TransferPhase::Finish && !is_closed(data, source) {
        Err(Failure::Relabelled)
    } else if transfer.stops_services()
        && facts
            .left(Timer::Transfer, transfer.to.as_str(), limit)
            .is_zero()
    {
        Err(Failure::TooSlow(limit))
    } else {
        Ok(source)
    }
}

/// Ends a transfer. It counts as failed if it has caused an outage, or if the next one would begin
/// at once.
fn undo_transfer(plan: &mut PlanBuilder<'_>, transfer: &Transfer, failure: &Failure<'_>) {
    let counts =
        transfer.stops_services() || matches!(failure, Failure::Reported(..) | Failure::Silent(_));
    let moves = &mut plan.state_mut().data_moves;
    moves.transfer = None;
    moves.failures = Some(Failures {
        count: moves
            .failures
            .as_ref()
            .map_or(0, |it| it.count)
            .saturating_add(counts.into()),
        last: plain_text(&failure.to_string(), MAX_ERROR_CHARS),
    });
}

/// Ends the transfer once the tasks run at their new home, or their time is over. In that case, a
/// person decides before the `source` or its disk is removed: it is the way back.
fn await_tasks<'s>(
    plan: &mut PlanBuilder<'s>,
    data: &DataMove<'s>,
    source: &Address,
) -> StepResult {
    let facts = plan.facts;
    remove_former_pins(plan, data);
    let short = facts.services()?.iter().find(|health| {
        (health.missing() > 0 || !facts.observed.is_healthy(data.home))
            && data
                .labels
                .iter()
                .any(|label| label.is_needed_by(health.service))
    });
    if let Some(health) = short {
        let limit = facts.member(data.home).group.service_timeout;
        wait_until(
            facts.left(Timer::Transfer, data.home.as_str(), limit),
            |_| at_step(plan, data, MoveStep::Starting),
        )?;
        if !facts.spec.contains(source)
            || data
                .services
                .iter()
                .any(|it| facts.state.guard.may_leave(&it.name, source))
        {
            plan.state_mut().guard.stopped.get_or_insert(ServiceHarm {
                address: source.clone(),
                shortage: health.shortage(),
            });
        }
    }
    plan.state_mut().data_moves.transfer = None;
    end_move(plan, data)
}

/// Forgets the labels once the member that the revision names has them and their data.
fn end_move<'s>(plan: &mut PlanBuilder<'s>, data: &DataMove<'s>) -> StepResult {
    let node = only_node(plan.facts.swarm, data.home);
    if remove_former_pins(plan, data)
        || !node.is_some_and(|node| node.is_ready() && has_labels(data, node))
    {
        return Err(at_step(plan, data, MoveStep::Waiting(data.home.clone())).into());
    }
    plan.state_mut()
        .data_moves
        .homes
        .retain(|label, _| !data.labels.contains(label));
    Ok(())
}

/// Removes the pins to a former home. Returns true if there is one.
fn remove_former_pins<'s>(plan: &mut PlanBuilder<'s>, data: &DataMove<'s>) -> bool {
    let mut has_pin = false;
    for service in &data.services {
        if service
            .pin
            .as_ref()
            .is_some_and(|pin| !pin.nodes.contains_key(data.home))
        {
            edit_service(
                plan,
                ServiceEdit::Correct,
                service,
                ServiceChange::Restore,
                "its data has moved",
            );
            plan.pinned.insert(&service.name);
            has_pin = true;
        }
    }
    has_pin
}
