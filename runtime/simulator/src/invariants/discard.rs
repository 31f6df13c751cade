//! Nothing is discarded without an order: I23.

use kit_model::{Action, Approval, ClusterState};

use super::{CheckInput, CheckResult, breach};
use crate::history::Event;

pub(super) fn i23(input: &CheckInput<'_>) -> CheckResult {
    super::ensembles::i23(input)?;
    match input.event {
        Event::Sending(sent) => {
            let Action::CreateMachine(request) = &sent.call.action else {
                return Ok(());
            };
            if !request.boot.new_node {
                return Ok(());
            }
            let state = input.history.leased_state(sent.call.authority);
            let order = Approval::Rejoin(request.address.clone());
            if state.is_some_and(|state| state.approvals.contains(&order)) {
                return Ok(());
            }
            Err(breach!(
                "the new machine of {} erases its Swarm state, and no order is committed",
                request.address
            ))
        }
        Event::Committed {
            old: Some(old),
            new,
        } => check_new_orders(input, old, new),
        // The cloud reports the loss of a node that the Swarm still lists.
        _ => Ok(()),
    }
}

/// Checks that each new order to erase Swarm state follows from an operator's approval, restore or
/// removal of the member.
fn check_new_orders(input: &CheckInput<'_>, old: &ClusterState, new: &ClusterState) -> CheckResult {
    for approval in new.approvals.difference(&old.approvals) {
        let Approval::Rejoin(member) = approval else {
            continue;
        };
        let is_restored =
            |order: &Approval| order.address() == member && order.restoration().is_some();
        let is_removed = input
            .history
            .specs
            .get(&new.revision)
            .is_some_and(|spec| !spec.members.contains_key(member));
        if !is_removed
            && !input.history.may_rejoin.contains(member)
            && !old.approvals.iter().any(is_restored)
        {
            return Err(breach!(
                "a controller ordered by itself that {member} erases its Swarm state"
            ));
        }
    }
    Ok(())
}
