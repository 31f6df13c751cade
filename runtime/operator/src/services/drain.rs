//! `kitc drain`: its order, the wait for the leader, and its reversal.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::Availability::{Active, Drain};
use kit_model::{
    Action, Address, Availability, ClusterState, Consent, Kitc, Node, NodeState, Phase,
    ServiceHarm, ServiceShortage,
};
use kit_planner::{ChangeRefused, ManualDrain, ServiceHealth};
use kit_system::{OperatorError, ResultExt as _, codes};

use super::{has_unknown_tasks, health_of_services};
use crate::follow::not_converged;
use crate::state::commit::refused;
use crate::{ClusterView, Operator, Order, Progress, Result, Review};

/// State of an ordered drain.
enum DrainProgress {
    /// With the services that lack tasks because of it.
    Done(Vec<ServiceShortage>),
    /// With the reason.
    Waiting(String),
}

impl Operator {
    /// Forecasts the drain of `address`. The `moving` services leave their data. Changes nothing.
    ///
    /// # Errors
    /// If no manager answers, the address has no node, Kit controls its availability, or no other
    /// node accepts tasks.
    pub async fn review_drain(
        &self,
        address: &Address,
        moving: &BTreeSet<String>,
    ) -> Result<Review> {
        let spec = self.spec_to_change(None).await?;
        let view = self.view_with_contents(Some(&spec)).await?;
        self.changeable_node(&view, address, Drain)?;
        let mut state = self.require_state(&view)?.clone();
        let mut review = self
            .review(
                &view,
                &view.specs,
                &mut state,
                Some(ManualDrain { address, moving }),
            )
            .await?;
        review.forecast.use_current_addresses(&spec.moves);
        Ok(review)
    }

    /// Orders the drain of `address`, and waits up to `time_limit` until its tasks run elsewhere.
    /// Returns the services with tasks that no other node fits.
    ///
    /// # Errors
    /// If the order is refused or cancelled, a service does not recover, or time is over.
    pub async fn drain(
        &self,
        address: &Address,
        consent: &Consent,
        time_limit: Duration,
        progress: &dyn Progress,
    ) -> Result<Vec<ServiceShortage>> {
        let mut poller = self.poller(time_limit);
        let view = self.view_with_contents(None).await?;
        self.changeable_node(&view, address, Drain)?;
        let services = health_of_services(view.require_swarm()?).unwrap_or_default();
        let broken =
            BTreeMap::from_iter(services.iter().map(|it| (&*it.service.name, it.broken())));
        self.order(&Order::Drain(address.clone()), consent).await?;
        loop {
            let why = match self.view(None).await {
                Ok(view) => match drain_progress(&view, address, &broken)? {
                    DrainProgress::Done(lacking) => return Ok(lacking),
                    DrainProgress::Waiting(why) => why,
                },
                Err(error) => error.in_one_line(),
            };
            progress.waits_for(&format!("{address}: {why}"));
            if !poller.wait().await {
                let why = format!("{address} after {} s: {why}", time_limit.as_secs());
                return Err(not_converged(why).with_help(format!(
                    "the order stays; `{}` shows its progress, and `{}` cancels it",
                    Kitc::Status,
                    Kitc::UndoDrain(address.into())
                )));
            }
        }
    }

    /// Cancels the order to drain `address`, and lets its node accept tasks. That stops no task, so
    /// it needs no controller, unless one has begun the drain.
    ///
    /// # Errors
    /// If no manager answers, the address has no node, Kit controls its availability, or
    /// `time_limit` is over.
    pub async fn undo_drain(&self, address: &Address, time_limit: Duration) -> Result<()> {
        let cancel = |state: &ClusterState| {
            let mut next = state.clone();
            next.drains.remove(address);
            Ok(next)
        };
        let was_ordered = !self.change_state(None, None, &cancel).await?.unchanged;
        let mut poller = self.poller(time_limit);
        loop {
            let reached = self.reach_for(None).await?;
            let view = self.view(None).await?;
            let node = self.changeable_node(&view, address, Active)?;
            let pending = match self.require_state(&view)?.intent(address) {
                Some(operation)
                    if was_ordered || matches!(operation.phase, Phase::Evict | Phase::Undo) =>
                {
                    "its drain is cancelled, but the leader still works on it".to_owned()
                }
                Some(_) => {
                    let why = format!(
                        "cannot change {address}: Kit is creating, updating or repairing it; try again when it is ready"
                    );
                    return Err(OperatorError::new(codes::CHANGE_REFUSED, why));
                }
                None if node.availability == Active => return Ok(()),
                None => {
                    let action = Action::SetAvailability {
                        node: node.id.clone(),
                        version: node.version,
                        availability: Active,
                    };
                    self.record_command_at(&reached).await;
                    let failure = self.send_to_swarm(&reached, address, action).await;
                    failure.unwrap_or_else(|| "the change is not confirmed".to_owned())
                }
            };
            if !poller.wait().await {
                let why = format!("{address} after {} s: {pending}", time_limit.as_secs());
                return Err(not_converged(why).with_help("run the same command again"));
            }
        }
    }

    /// Returns the node of `address`, if an operator may give it this availability.
    fn changeable_node<'v>(
        &self,
        view: &'v ClusterView,
        address: &Address,
        wanted: Availability,
    ) -> Result<&'v Node> {
        let what = format!("cannot change {address}");
        let cannot = |why: &str| OperatorError::caused_by(codes::CHANGE_REFUSED, &what, why);
        let nodes = &view
            .require_swarm()
            .context(codes::CHANGE_REFUSED, &what)?
            .nodes;
        view.require_inventory()
            .context(codes::CHANGE_REFUSED, &what)?;
        let (spec, state) = view
            .committed()
            .zip(view.state())
            .ok_or_else(|| self.not_formed())?;
        let group = spec.content_of(address).and(spec.group_of(address));
        let group = group.ok_or_else(|| {
            refused(ChangeRefused::NoSuchAddress {
                address: address.clone(),
            })
        })?;
        if state.is_held(address) {
            return Err(cannot(&format!(
                "it has lost a disk with data, and stays drained; see `{}`",
                Kitc::Explain("KIT7110".into())
            )));
        }
        let (own, others): (Vec<&Node>, _) = nodes
            .iter()
            .partition(|node| node.address.as_ref() == Some(address));
        let node = own
            .into_iter()
            .max_by_key(|node| node.state == NodeState::Ready);
        let node = node.ok_or_else(|| cannot("it is not a node of the Swarm"))?;
        let accepts = |node: &Node| {
            node.state == NodeState::Ready
                && node.availability == Active
                && node
                    .address
                    .as_ref()
                    .is_none_or(|it| !state.drains.contains(it))
        };
        let of_file = group.availability_of(address);
        match wanted {
            _ if of_file != Active && of_file != wanted => Err(cannot(
                match group.nodes.get(address).and_then(|node| node.availability) {
                    Some(_) => "the file sets its `availability` in the member's `node`",
                    None => "its group has `tasks = false`",
                },
            )),
            Drain if accepts(node) && !others.into_iter().any(accepts) => Err(cannot(
                "no other node accepts tasks, so all services would stop",
            )),
            _ => Ok(node),
        }
    }
}

/// Returns the number of tasks that a drain need not wait for.
const fn lasting_shortage(health: &ServiceHealth<'_>) -> u32 {
    match health.service.hazard {
        Some(_) => health.broken(),
        None => health.unplaced,
    }
}

/// Returns the state of the drain of `address`. `broken` has the number of tasks that each service
/// lacked before it.
fn drain_progress(
    view: &ClusterView,
    address: &Address,
    broken: &BTreeMap<&str, u32>,
) -> Result<DrainProgress> {
    let waiting = |why: &str| Ok(DrainProgress::Waiting(why.to_owned()));
    let (Some(state), Ok(swarm)) = (view.state(), &view.swarm) else {
        return waiting("no Swarm leader answers");
    };
    if state.drains.contains(address) {
        if let Some(ServiceHarm {
            address: at,
            shortage,
        }) = &state.guard.stopped
        {
            let why = format!("all drains have stopped at {at}: {shortage}");
            return Err(not_converged(why).with_help(format!(
                "`{}` tries again; `{}` cancels the order",
                Kitc::ResumeMember(at.into()),
                Kitc::UndoDrain(address.into())
            )));
        }
        let mut conditions = view.leader_conditions().iter();
        let is_own = |it: &Address| it == address || it.as_str() == address.group();
        return match conditions.find(|it| it.address.as_ref().is_none_or(is_own)) {
            Some(blocked) => waiting(&blocked.reason.to_string()),
            None => waiting("the leader's controller has yet to drain it"),
        };
    }
    let nodes = swarm.nodes_of(address);
    let node = nodes.max_by_key(|node| node.state == NodeState::Ready);
    let Some(node) = node.filter(|node| node.availability == Drain) else {
        let why = format!("{address} is not drained: another change has ended the order");
        return Err(
            not_converged(why).with_help(format!("`{}` shows which", Kitc::HistoryOfCommands))
        );
    };
    let Some(mut harmed) = health_of_services(swarm).filter(|_| !has_unknown_tasks(swarm)) else {
        return waiting("it gets no new tasks, but the tasks of services are not known");
    };
    harmed.retain(|health| {
        let before = broken.get(&*health.service.name);
        health.is_guarded() && before.is_some_and(|before| health.missing() > *before)
    });
    match (
        node.running_tasks,
        harmed.iter().find(|it| it.missing() > lasting_shortage(it)),
    ) {
        (0, None) => Ok(DrainProgress::Done(
            harmed.iter().map(|it| it.shortage()).collect(),
        )),
        (0, Some(health)) => waiting(&format!("it has no tasks, but {}", health.shortage())),
        (tasks, _) => waiting(&format!("it gets no new tasks, but still runs {tasks}")),
    }
}
