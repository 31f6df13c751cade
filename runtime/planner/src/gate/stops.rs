//! Rule of the gate about services that are stopped for a backup or a restore.

use std::time::Duration;

use kit_model::{Condition, NodeId, NodeState, ServiceMode, SwarmService, Workload};

use crate::gate::{Disruption, Gate, Harm};
use crate::reconcile_state::timers::Timer;
use crate::scheduling::placement::may_stay;
use crate::step::StepResult;

/// Time for which the stop of a service holds up changes. A stolen node can renew its stop for ever.
const PATIENCE: Duration = Duration::from_mins(30);

impl<'s> Gate<'_, 's> {
    /// A stopped task counts for no budget and gets no pin. So no node of its service changes, and no
    /// other node gets the label with which it would return there, without its data (I26, I29).
    pub(super) fn stops_are_over(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let facts = self.facts;
        let Some(node) = disruption.node.filter(|node| node.is_ready()) else {
            return Ok(());
        };
        if facts.spec.repository().is_some() && facts.swarm.workload == Workload::NotRead {
            facts.services()?;
        }
        let is_up = |id: &NodeId| {
            facts
                .swarm
                .node(id)
                .is_some_and(|node| node.state != NodeState::Down)
        };
        let is_disturbed = |service: &SwarmService| {
            disruption.harm != Harm::Settings
                && (service.is_stopped_on(&node.id) || service.has_task_on(&node.id))
                && service
                    .stopped_nodes()
                    .any(|(node, is_locked)| !is_locked && is_up(node))
                && !facts
                    .left(Timer::Stopped, &service.name, PATIENCE)
                    .is_zero()
        };
        let is_attracted = |service: &SwarmService| {
            matches!(disruption.harm, Harm::Settings | Harm::Evict)
                && service
                    .stopped_nodes()
                    .any(|(home, _)| *home != node.id && is_up(home))
                && service.mode != ServiceMode::Global
                && !service.fits(node)
                && may_stay(service, node, facts.spec)
        };
        let mut services = facts.stopped_services().iter();
        let stopped = services.find(|service| is_disturbed(service) || is_attracted(service));
        disruption
            .wait_if_begun()
            .refuse(stopped.map(|service| Condition::ServiceStopped {
                service: service.name.clone(),
            }))
    }
}
