//! The hold of a member that has lost a disk with data: its node stays drained until an operator has
//! restored the data of each service, or given it up (I32).
//!
//! `proposals/disks.rs` records the data and its loss.

use std::collections::BTreeMap;

use kit_model::{Address, Availability, Condition, Node};

use crate::builder::PlanBuilder;
use crate::facts::member::MemberContext;
use crate::observation::node_settings::{NO_TASKS, wanted_labels};
use crate::step::{Progress, StepResult};

/// Number of lost disks from which no further worker with data gets another volume. Each has a record
/// in the cluster state.
const MAX_LOST_DISKS: usize = 32;

/// Checks that the cluster state has space to hold `member`, if it has data.
pub(super) fn check_space_for_hold(
    plan: &PlanBuilder<'_>,
    member: &MemberContext<'_>,
) -> StepResult {
    let (state, address) = (&plan.next_state, &member.address);
    let has_data = state
        .disks_of(address)
        .any(|(_, record)| record.may_have_data());
    let mut lost = state.disks.iter().filter(|(_, record)| record.is_lost);
    match lost.nth(MAX_LOST_DISKS - 1) {
        Some((other, _)) if has_data && !member.is_manager() && !state.is_held(address) => {
            Err(Condition::DependsOn {
                address: other.clone(),
            }
            .into())
        }
        _ => Ok(()),
    }
}

/// Drains the node of a held member before it gets a machine. With another data volume, it returns
/// as the same node, and does not join.
pub(super) fn drain_before_return(
    plan: &mut PlanBuilder<'_>,
    member: &MemberContext<'_>,
) -> StepResult<Progress> {
    let mut nodes = member.observed.nodes.iter();
    match nodes.find(|node| node.availability != Availability::Drain) {
        Some(node) if plan.next_state.is_held(&member.address) => {
            plan.drain_held(&member.address, node).map(Progress::sent)
        }
        _ => Ok(Progress::Done),
    }
}

/// Keeps the ready node of a held member drained, or ends the hold.
pub(super) fn continue_hold(
    plan: &mut PlanBuilder<'_>,
    member: &MemberContext<'_>,
    node: &Node,
) -> StepResult<Progress> {
    let address = &member.address;
    plan.state_mut()
        .forget_restores_except_on(address, &node.id);
    let (waits, is_drained) = (
        needs_decision(plan, address) || awaits_volume(plan, address),
        node.availability == Availability::Drain,
    );
    if is_drained && let Some(labels) = wanted_labels(member.group, address, node) {
        plan.label_drained(address, node, labels, "labels are outdated")?;
    } else if waits && is_drained {
        return Ok(Progress::Done);
    } else if waits {
        plan.drain_held(address, node)?;
    } else if is_drained && !node.labels.contains_key(NO_TASKS) {
        // With this label, any leader gives the node the availability of the file.
        let mut labels = BTreeMap::clone(&node.labels);
        labels.insert(NO_TASKS.to_owned(), "true".to_owned());
        plan.label_drained(address, node, labels, "it waits for no more data")?;
    } else {
        plan.state_mut().end_hold(address);
    }
    Ok(Progress::Sent)
}

fn needs_decision(plan: &PlanBuilder<'_>, member: &Address) -> bool {
    let mut disks = plan.next_state.disks_of(member);
    disks.any(|(_, record)| record.is_lost && record.needs_decision(&plan.facts.swarm.workload))
}

/// True while an order for another volume is open. The decisions are about that volume.
fn awaits_volume(plan: &PlanBuilder<'_>, member: &Address) -> bool {
    let mut disks = plan.next_state.disks_of(member);
    disks.any(|(volume, _)| plan.restore_order(volume).is_some())
}
