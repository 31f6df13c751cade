//! Orders of operators: changes of nodes without a new revision.

use kit_model::{Address, ClusterState, Consent, Kitc, Maintenance, Spec, VolumeSource};
use kit_system::{OperatorError, codes};

use super::commit::refused;
use crate::{Changed, Operator, Result, Review};

/// Change of nodes without a new revision. The leader carries it out.
#[derive(Debug, Clone)]
pub enum Order {
    /// A new machine for a member or slot, and optionally a new volume.
    Replace(Address, Option<VolumeSource>),
    /// Work for each host of these groups or members. `None` cancels their orders.
    Reboot(Vec<Address>, Option<Maintenance>),
    /// An empty volume for the next machine of a member that is not healthy.
    NewVolume(Address),
    /// The tasks of a member or slot leave its node. [`Operator::review_drain`] forecasts that.
    Drain(Address),
    /// Nothing new: the changes that are on hold.
    Continue,
}

impl Order {
    fn add_to(&self, state: &ClusterState, spec: &Spec) -> Result<ClusterState> {
        match self {
            Self::Replace(address, source) => {
                kit_planner::order(state, spec, address, source.as_ref())
            }
            Self::Reboot(targets, work) => {
                targets.iter().try_fold(state.clone(), |state, target| {
                    kit_planner::order_maintenance(&state, spec, target, *work)
                })
            }
            Self::NewVolume(address) => {
                let approval = kit_planner::Resume {
                    replace_volumes: vec![address.clone()],
                    ..Default::default()
                };
                kit_planner::resume(state, spec, &approval)
            }
            Self::Drain(address) => kit_planner::order_drain(state, spec, address),
            Self::Continue => Ok(state.clone()),
        }
        .map_err(refused)
    }
}

impl Operator {
    /// Forecasts `order`. Changes nothing.
    ///
    /// # Errors
    /// If no manager answers, the order is not possible, or the managers' `kitc` is too old.
    pub async fn review_order(&self, order: &Order) -> Result<Review> {
        if matches!(order, Order::Reboot(..)) && !self.has_hosts() {
            let why =
                "only hosts of std/ssh are rebooted: Kit replaces the machines of this provider";
            return Err(
                OperatorError::new(codes::CHANGE_REFUSED, why).with_help(format!(
                    "`{}` creates a new machine; a new image in the file updates all",
                    Kitc::Replace("ADDRESS".into())
                )),
            );
        }
        let spec = self.spec_to_change(None).await?;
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
    pub async fn order(&self, order: &Order, consent: &Consent) -> Result<Changed> {
        let committed = self.spec_to_change(None).await?;
        self.change_state(None, None, &|state| {
            let mut next = order.add_to(state, &committed)?;
            next.allow(consent);
            Ok(next)
        })
        .await
    }
}
