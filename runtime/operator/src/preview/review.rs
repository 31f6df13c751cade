//! Forecast of a change with the consent that it needs.

use std::collections::BTreeSet;

use itertools::Itertools as _;
use kit_model::{Address, Approval, ClusterState, Condition, Consent, DataLoss, Kitc};
use kit_planner::{DataEffect, DataFate, Forecast, ManualDrain, Specs, choose_slots, forecast};
use kit_system::{OperatorError, codes};
use serde::Serialize;

use crate::{ClusterView, Operator, Result};

/// Forecast of a change, and of earlier ones that have not ended.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Review {
    #[serde(flatten)]
    pub forecast: Forecast,
    /// Consent without which the change is refused.
    #[serde(skip_serializing_if = "Consent::is_empty")]
    pub needs_consent: Consent,
    /// Services and containers whose data holds up an earlier change. That refuses no other change,
    /// which may be the one that saves the data.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub on_hold_for: BTreeSet<String>,
    /// The losses of the forecast with their disks, which are all that a consent can cover.
    #[serde(skip)]
    shown: Vec<DataLoss>,
    /// True if an update waits for tasks without a node. After its last drain, no forecast names them.
    #[serde(skip)]
    waits_for_room: bool,
}

impl Review {
    /// Adds a condition that holds up the committed revision.
    pub(crate) fn add_wait(&mut self, condition: &Condition) {
        self.waits_for_room |= match condition {
            Condition::WaitingForRoom { .. } => true,
            // The same, for a command that lacks the timers of the leader.
            Condition::WaitingForTasks { shortage, .. } => shortage
                .why
                .iter()
                .any(|why| why.starts_with("no suitable node")),
            _ => false,
        };
    }

    /// Adds the data that these hosts had before they were installed again.
    pub(crate) fn add_reinstalled(&mut self, view: &ClusterView, hosts: Vec<Address>) {
        let state = view.state().filter(|_| !hosts.is_empty());
        let (Some(state), Ok(inventory), Ok(swarm)) = (state, &view.inventory, &view.swarm) else {
            return;
        };
        let mut next = state.clone();
        for host in hosts {
            next.reopen_decisions(&host);
            next.approvals.insert(Approval::ReplaceVolume(host));
        }
        for effect in forecast(&view.specs, inventory, swarm, &next, None).data {
            if effect.fate == DataFate::Replaced && !self.forecast.data.contains(&effect) {
                self.shown.extend(effect.loss());
                self.forecast.data.push(effect);
            }
        }
        self.forecast.data.sort();
    }

    /// Returns the part of `given` that the forecast has a use for.
    ///
    /// # Errors
    /// If `given` lacks a part of [`Self::needs_consent`].
    pub fn check(&self, given: &Consent) -> Result<Consent> {
        let refuse = |why: String, help: &str| {
            Err(
                OperatorError::new(codes::CHANGE_REFUSED, format!("{why}; nothing was changed"))
                    .with_help(help),
            )
        };
        let lacking = self
            .needs_consent
            .data_loss
            .difference(&given.data_loss)
            .join(", ");
        if !lacking.is_empty() {
            return refuse(
                format!("{lacking} would lose data"),
                &format!(
                    "`{}` shows how to keep it, or to mark it as disposable. To give it up, name each one after --allow-data-loss",
                    Kitc::Explain("KIT7096".into())
                ),
            );
        }
        let outage = self.forecast.outages().next();
        if let Some(service) = outage.filter(|_| self.needs_consent.outage && !given.outage) {
            return refuse(
                format!("service {} {}", service.name, service.effect),
                &format!(
                    "change the service (`{}` shows how), or add --allow-outage",
                    Kitc::Explain("KIT7093".into())
                ),
            );
        }
        let mut losses = self.shown.clone();
        losses.retain(|loss| given.data_loss.contains(&loss.owner));
        Ok(Consent {
            outage: given.outage && (outage.is_some() || self.waits_for_room),
            data_loss: losses.iter().map(|loss| loss.owner.clone()).collect(),
            losses,
        })
    }
}

impl Operator {
    /// Forecasts the cluster state `next`, and gives it the slots that the controller will choose.
    pub(crate) async fn review(
        &self,
        view: &ClusterView,
        specs: &Specs,
        next: &mut ClusterState,
        drain: Option<ManualDrain<'_>>,
    ) -> Result<Review> {
        let (inventory, swarm) = (view.require_inventory()?, view.require_swarm()?);
        let state = self.require_state(view)?;
        choose_slots(specs, inventory, swarm, next);
        let hoped = forecast(specs, inventory, swarm, next, drain);
        let (earlier, forecast) = match self.with_refused_pulls(view, &hoped.unchecked_pulls).await
        {
            Some(swarm) => (
                forecast(specs, inventory, &swarm, state, None),
                forecast(specs, inventory, &swarm, next, drain),
            ),
            None => (forecast(specs, inventory, swarm, state, None), hoped),
        };

        let mut review = Review::default();
        for effect @ DataEffect { owner, .. } in &forecast.data {
            let Some(loss) = effect.loss() else { continue };
            let is_earlier = earlier.data.contains(effect);
            if effect.fate == DataFate::Replaced {
                // The member is held instead, so that the operator can restore the data.
            } else if is_earlier && !state.allows(&loss) {
                review.on_hold_for.insert(owner.clone());
            } else if !is_earlier || !next.allows(&loss) {
                review.needs_consent.data_loss.insert(owner.clone());
            }
            review.shown.push(loss);
        }
        review.shown.extend(forecast.declinable_moves());
        let is_new_revision = next.revision != state.revision;
        review.needs_consent.outage = forecast
            .outages()
            .any(|outage| is_new_revision || !earlier.outages().contains(outage));
        Ok(Review { forecast, ..review })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn takes_outage_while_tasks_wait(why: Option<&str>) -> bool {
        let shortage = kit_model::ServiceShortage {
            service: "queue".into(),
            running: 1,
            wanted: 2,
            why: why.map(str::to_owned),
        };
        let (mut review, left) = (Review::default(), std::time::Duration::from_mins(5));
        review.add_wait(&Condition::WaitingForTasks { shortage, left });
        let consent = Consent {
            outage: true,
            ..Consent::default()
        };
        review.check(&consent).unwrap().outage
    }

    #[test]
    fn allowed_outage_counts_without_a_forecast_only_for_tasks_without_room() {
        assert!(takes_outage_while_tasks_wait(Some(
            "no suitable node (insufficient resources on 1 node)"
        )));
        assert!(!takes_outage_while_tasks_wait(None));
    }
}
