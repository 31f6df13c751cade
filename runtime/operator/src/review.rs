//! Forecast of a change with the consent that it needs, and the orders of operators.

use std::collections::BTreeSet;

use itertools::Itertools as _;
use kit_model::{Address, ClusterState, Consent, Maintenance, Spec, VolumeSource};
use kit_planner::{DataEffect, Forecast, ManualDrain, Specs, choose_slots, forecast};
use kit_system::{OperatorError, ResultExt as _, codes};
use serde::Serialize;

use crate::apply::refused;
use crate::versions::NeededFormat;
use crate::view::ClusterView;
use crate::{Changed, Operator};

/// Change of nodes without a new revision. The leader carries it out.
#[derive(Debug, Clone)]
pub enum Order {
    /// A new machine for a member or slot, and optionally a new volume.
    Replace(Address, Option<VolumeSource>),
    /// Work for each host of these groups or members. `None` cancels their orders.
    Reboot(Vec<Address>, Option<Maintenance>),
    /// Nothing new: the changes that are on hold.
    Continue,
}

impl Order {
    fn add_to(&self, state: &ClusterState, spec: &Spec) -> Result<ClusterState, OperatorError> {
        match self {
            Self::Replace(address, source) => {
                kit_planner::order(state, spec, address, source.as_ref())
            }
            Self::Reboot(targets, work) => {
                targets.iter().try_fold(state.clone(), |state, target| {
                    kit_planner::order_maintenance(&state, spec, target, *work)
                })
            }
            Self::Continue => Ok(state.clone()),
        }
        .map_err(refused)
    }
}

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
}

impl Review {
    /// Returns the part of `given` that the forecast has a use for.
    ///
    /// # Errors
    /// If `given` lacks a part of [`Self::needs_consent`].
    pub fn check(&self, given: &Consent) -> Result<Consent, OperatorError> {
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
                "`kitc explain KIT7096` shows how to keep it, or to mark it as disposable. To give it up, name each one after --allow-data-loss",
            );
        }
        let outage = self.forecast.outages().next();
        if let Some(service) = outage.filter(|_| self.needs_consent.outage && !given.outage) {
            return refuse(
                format!("service {} {}", service.name, service.effect),
                "change the service (`kitc explain KIT7093` shows how), or add --allow-outage",
            );
        }
        let owners = self.forecast.losses().map(|loss| loss.owner.clone());
        Ok(Consent {
            outage: given.outage && outage.is_some(),
            data_loss: owners
                .filter(|owner| given.data_loss.contains(owner))
                .collect(),
        })
    }
}

impl Operator {
    /// Forecasts `order`. Changes nothing.
    ///
    /// # Errors
    /// If no manager answers, the order is not possible, or the managers' `kitc` is too old.
    pub async fn review_order(&self, order: &Order) -> Result<Review, OperatorError> {
        if matches!(order, Order::Reboot(..)) && !self.has_hosts() {
            let why =
                "only hosts of std/ssh are rebooted: Kit replaces the machines of this provider";
            return Err(OperatorError::new(codes::CHANGE_REFUSED, why).with_help(
                "`kitc replace ADDRESS` creates a new machine; a new image in the file updates all",
            ));
        }
        let spec = self.committed_spec(None).await?;
        let view = self.view_with_contents(Some(&spec)).await?;
        let state = view
            .state()
            .ok_or_else(|| view.via.clone().err().unwrap_or_else(|| self.not_formed()))?;
        let mut review = self
            .review(&view, &view.specs, &mut order.add_to(state, &spec)?, None)
            .await?;
        if let Order::Replace(address, _) = order {
            // The controller would hold this order, too.
            for loss in review
                .forecast
                .losses()
                .filter(|loss| loss.address == *address)
            {
                review
                    .needs_consent
                    .data_loss
                    .extend(review.on_hold_for.take(&loss.owner));
            }
        }
        review.forecast.use_current_addresses(&spec.moves);
        Ok(review)
    }

    /// Commits `order` together with `consent`.
    ///
    /// # Errors
    /// If no manager answers, or the order is not possible.
    pub async fn order(&self, order: &Order, consent: &Consent) -> Result<Changed, OperatorError> {
        let committed = self.committed_spec(None).await?;
        self.change_state(None, None, &|state| {
            let mut next = order.add_to(state, &committed)?;
            next.guard.allow(consent);
            Ok(next)
        })
        .await
    }

    /// Forecasts the cluster state `next`, and gives it the slots that the controller will choose.
    pub(crate) async fn review(
        &self,
        view: &ClusterView,
        specs: &Specs,
        next: &mut ClusterState,
        drain: Option<ManualDrain<'_>>,
    ) -> Result<Review, OperatorError> {
        let inventory = view.inventory.as_ref().with_code(codes::PROVIDER_SILENT)?;
        let swarm = view.swarm.as_ref().with_code(codes::NO_MANAGER_ANSWERS)?;
        let state = view.state().ok_or_else(|| self.not_formed())?;
        choose_slots(specs, inventory, swarm, next);
        let (earlier, forecast) = (
            forecast(specs, inventory, swarm, state, None),
            forecast(specs, inventory, swarm, next, drain),
        );
        if let Some(committed) = view
            .committed()
            .filter(|_| forecast.data != earlier.data && !forecast.data.is_empty())
        {
            self.check_versions(committed, Some(NeededFormat::DATA))
                .await?;
        }
        let mut review = Review::default();
        for loss @ DataEffect { owner, .. } in forecast.losses() {
            let is_earlier = earlier.data.contains(loss);
            if is_earlier && !state.guard.may_lose_data_of(owner) {
                review.on_hold_for.insert(owner.clone());
            } else if !is_earlier || !next.guard.may_lose_data_of(owner) {
                review.needs_consent.data_loss.insert(owner.clone());
            }
        }
        let is_new_revision = next.revision != state.revision;
        review.needs_consent.outage = forecast
            .outages()
            .any(|outage| is_new_revision || !earlier.outages().contains(outage));
        Ok(Review { forecast, ..review })
    }
}
