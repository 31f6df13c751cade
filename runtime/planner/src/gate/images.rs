//! Rule of the gate about the images of services.

use kit_model::Condition;

use crate::gate::{Disruption, Gate, Harm};
use crate::step::{StepResult, refuse};

impl<'s> Gate<'_, 's> {
    /// No task stops before the nodes that would get it have its image, or it is pinned to those that
    /// do (I26).
    pub(super) fn images_are_ready(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, address) = (self.facts, &disruption.member.address);
        let outlooks = match (disruption.harm, self.serving_node(disruption)) {
            (Harm::MoveData, _) => facts.image_outlooks_of_move(),
            (harm, Some(node)) => facts.image_outlooks(node, harm != Harm::Evict),
            (_, None) => return Ok(()),
        };
        let obstacles = outlooks
            .iter()
            .filter_map(|outlook| facts.image_obstacle(address, outlook));
        refuse(obstacles.min_by_key(|it| !Condition::needs_action(it)))
    }
}
