//! Steps of a member that joins its ensemble.

use kit_model::{Address, Condition, EnsembleMember, EnsembleStage, Generation, Volume};

use crate::builder::PlanBuilder;
use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::reconcile_state::timers::Timer;

/// Records that a member joins its ensemble, or joins it again because its data is lost. If no
/// other one has data, it starts the server.
pub(crate) fn join_ensemble<'s>(
    plan: &mut PlanBuilder<'s>,
    context: &MemberContext<'s>,
    since: Generation,
) {
    let stage = if others_have_data(plan, context) {
        EnsembleStage::Joining
    } else {
        EnsembleStage::First
    };
    if let Some(members) = plan.state_mut().ensembles.get_mut(&context.group.name)
        && let Some(id) = context.address.within_group()
        && let Some(ip) = context.member.and_then(|member| member.ip)
    {
        members.insert(
            id.to_owned(),
            EnsembleMember {
                ip,
                since,
                stage,
                removed_by: None,
            },
        );
    }
}

/// Records that a member does not join its ensemble, because an operator gave it a volume with
/// data.
pub(super) fn keep_ensemble_data<'s>(plan: &mut PlanBuilder<'s>, context: &MemberContext<'s>) {
    if let Some(members) = plan.state_mut().ensembles.get_mut(&context.group.name)
        && let Some(id) = context.address.within_group()
        && let Some(member) = members.get_mut(id)
    {
        member.stage = EnsembleStage::Joined;
    }
}

/// True if another member has the data of the ensemble.
pub(crate) fn others_have_data<'s>(plan: &PlanBuilder<'s>, member: &MemberContext<'s>) -> bool {
    plan.ensemble_peers(member)
        .any(|(_, peer)| peer.stage == EnsembleStage::Joined)
}

/// True if a member reports a failure, and no member's report has changed for a while. After a
/// slow boot, the first reports come from an ensemble that is still starting, and a member that
/// starts late may complete the quorum of the others.
pub(super) fn has_failed_lastingly<'s>(facts: &'s Facts<'s>, member: &MemberContext<'s>) -> bool {
    let has_lasted = |timer, address: &Address| {
        facts
            .left(timer, address.as_str(), facts.policy.stable_for)
            .is_zero()
    };
    let is_unchanged = |address: &Address| {
        [Timer::Down, Timer::Healthy].into_iter().all(|timer| {
            facts.elapsed(timer, address.as_str()).is_none() || has_lasted(timer, address)
        })
    };
    has_lasted(Timer::Down, &member.address) && member.group.members.iter().all(is_unchanged)
}

/// Returns the condition of a member that must join its ensemble again, and has a volume from
/// before.
pub(crate) fn former_volume(volume: &Volume) -> Condition {
    let why = format!(
        "the member has left its ensemble, and can join again only with an empty one. Kit keeps {}",
        volume.id
    );
    Condition::NewNode {
        node: None,
        why,
        keeps_disk: false,
    }
}
