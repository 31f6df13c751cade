//! Changes of the labels and the availability of a node.

use kit_model::{Node, SwarmService};

use crate::builder::PlanBuilder;
use crate::facts::member::MemberContext;
use crate::gate::{Cause, Disruption, Harm};
use crate::life_cycle::pin::pin_services;
use crate::observation::node_settings::has_wanted_settings;
use crate::scheduling::placement::may_stay;
use crate::step::{Progress, StepResult};

/// Gives a node the labels and the availability of the file.
pub(super) fn change_node<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    node: &'s Node,
) -> StepResult<Progress> {
    let (facts, address) = (plan.facts, &member.address);
    if has_wanted_settings(member.group, address, node) {
        return Ok(Progress::Done);
    }
    let mut permit = plan
        .gate()
        .admit(Disruption::new(Harm::Settings, Cause::Update, member).of_node(node));
    if permit.is_ok() && facts.evicts_tasks(member, node) {
        // A service that is left without a node returns to this one after a rollback.
        let is_evicted = |service: &SwarmService| {
            !may_stay(service, node, facts.spec)
                && !facts.state.guard.may_lose_data_of(&service.name)
        };
        permit = pin_services(plan, address, node, is_evicted).and(permit);
    }
    match permit {
        Ok(permit) => {
            plan.start_repair(address)?;
            plan.apply_settings(permit).map(Progress::sent)
        }
        // A repair of this node ends without its settings.
        Err(refusal) => {
            plan.wait(Some(address), refusal);
            Ok(Progress::Done)
        }
    }
}
