//! Rules of the gate about a member that leaves its ensemble.

use std::collections::BTreeMap;

use kit_model::{
    Address, ClusterState, Condition, EnsembleReport, EnsembleStage, GroupSpec, Membership,
};

use crate::gate::{Disruption, Gate};
use crate::observation::ensembles::stays;
use crate::observation::quorum::ensemble_address;
use crate::reconcile_state::timers::Timer;
use crate::step::{StepResult, wait_for, wait_until};

impl<'s> Gate<'_, 's> {
    /// All members that stay are healthy, which proves that the ensemble keeps a quorum (I28).
    pub(super) fn ensemble_is_healthy(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (state, reports) = (&self.decisions.next_state, &self.facts.swarm.ensembles);
        wait_for(unreliable_member(state, disruption.member.group, reports).as_ref())
    }

    /// A script with orders from before the revision could add the member after its removal.
    pub(super) fn join_script_is_over(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let own = self.decisions.ensemble_member(disruption.member);
        if !own.is_some_and(|own| own.stage == EnsembleStage::Joining && own.removed_by.is_none()) {
            return Ok(());
        }
        let limit = Membership::VALID_FOR + Membership::SCRIPT_TIMEOUT;
        let left = self
            .facts
            .left(Timer::Demotion, disruption.member.address.as_str(), limit);
        wait_until(left, |left| Condition::LateRequest { left })
    }
}

/// Returns a member that stays in its ensemble, and on whose vote a removal cannot rely.
pub(crate) fn unreliable_member(
    state: &ClusterState,
    group: &GroupSpec,
    reports: &BTreeMap<Address, EnsembleReport>,
) -> Option<Address> {
    let is_reliable = |address: &Address| {
        reports.get(address).is_some_and(|report| report.failure.is_none())
            // A termination that was safe with all members may still arrive.
            && state.operations.get(address).is_none_or(|it| it.pending_termination.is_empty())
            // An operator may stop a paused member at any time (I31).
            && !state.paused_members.contains_key(address)
    };
    let members = state.ensembles.get(&group.name)?.iter();
    members
        .filter(|(id, member)| stays(group, id, member))
        .find_map(|(id, member)| {
            let address = ensemble_address(group, id);
            match member.stage {
                // It needs the same list of members as those that have started.
                EnsembleStage::First => Some(address),
                EnsembleStage::Joined => Some(address).filter(|it| !is_reliable(it)),
                EnsembleStage::Joining => None,
            }
        })
}
