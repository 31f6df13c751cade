//! Questions of the forecast to the gate: which updates cannot begin now, and why.

use kit_model::{Address, BlockedCondition, ClusterState, GroupSpec, Policy, Role};

use crate::builder::{MAX_REPORTED_SLOTS, PlanBuilder};
use crate::facts::Facts;
use crate::gate::{Cause, Disruption, Harm};
use crate::observation::members::{ObservedState, Specs};
use crate::proposals::groups::outdated_members;
use crate::reconcile_state::ReconcileState;
use crate::step::Verdict;

/// Returns the first refusal that may outlast the command, for the outdated members of each group.
/// A refusal that needs a person has its own lines in the forecast.
pub(crate) fn held_updates(
    specs: &Specs,
    observed: &ObservedState<'_>,
    state: &ClusterState,
) -> Vec<BlockedCondition> {
    let now = observed.inventory.at;
    let (timers, policy) = (ReconcileState::new(now), Policy::default());
    // The leader's own update is no special case here, because it hands over.
    let no_member = Address::new("");
    let facts = Facts::new(specs, observed, state, &timers, &policy, &no_member, now);
    let plan = PlanBuilder::new(&facts);
    let refusal = |group| {
        let outdated = outdated_members(&plan, group);
        outdated.iter().take(MAX_REPORTED_SLOTS).find_map(|member| {
            let begin = Disruption::new(Harm::Begin, Cause::Update, member);
            let refusal = plan.gate().admit(begin).err()?;
            (refusal.verdict == Verdict::GiveWay).then(|| BlockedCondition {
                reason: refusal.condition,
                address: Some(member.address.clone()),
            })
        })
    };
    let groups = observed.spec.groups.values();
    groups
        .filter(|group| is_comparable(&facts, group))
        .filter_map(refusal)
        .collect()
}

/// False if the gate will see another group than now: members join or leave first, or an election
/// hides their state. The only manager needs a consent instead.
fn is_comparable<'s>(facts: &'s Facts<'s>, group: &GroupSpec) -> bool {
    let is_known = |address: Address| {
        let member = facts.member(&address);
        member.check_nodes_known().is_ok()
            && !(member.observed.machines.is_empty() && member.observed.nodes.is_empty())
    };
    (group.role != Role::Manager
        || (group.count > 1 && facts.observed.removed_voters().count() == 0))
        && group.addresses().all(is_known)
}
