//! Rules of the gate about the changes that Kit makes to a service: pins and moves.

use kit_model::{Condition, DrainHazard, SwarmService};

use crate::gate::{Gate, ServiceEdit};
use crate::scheduling::placement::could_swap_nodes;
use crate::step::{StepResult, refuse};

impl Gate<'_, '_> {
    /// Only one task with its own data waits at a time. Docker could give each of two the node of the
    /// other one (I29).
    pub(super) fn tasks_keep_nodes(&self, _: ServiceEdit, service: &SwarmService) -> StepResult {
        if !could_swap_nodes(service) {
            return Ok(());
        }
        let mut services = self.facts.services()?.iter();
        let health = services.find(|health| health.service.name == service.name);
        refuse(health.map(|health| Condition::ServiceBudget {
            shortage: health.shortage(),
            budget: 1,
        }))
    }

    /// Each change of a service continues its paused rollout, and replaces the settings to which
    /// Docker would roll a failed one back. The rollout of Kit's own change does not count.
    pub(super) fn rollout_is_intact(
        &self,
        edit: ServiceEdit,
        service: &SwarmService,
    ) -> StepResult {
        let has_rollout = match edit {
            ServiceEdit::Pin => service.is_updating && service.pin.is_none(),
            ServiceEdit::Move => service.is_updating && service.leaving.is_none(),
            // The pin may be the reason why a task has no node.
            ServiceEdit::Unpin | ServiceEdit::Correct => {
                service.hazard == Some(DrainHazard::PausedUpdate)
                    || (service.is_updating && service.tasks.iter().all(|task| task.node.is_some()))
            }
        };
        let service = service.name.clone();
        refuse(has_rollout.then_some(match edit {
            ServiceEdit::Pin => Condition::PinningService {
                service,
                is_updating: true,
            },
            _ => Condition::RolloutRunning { service },
        }))
    }
}
