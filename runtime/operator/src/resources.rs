//! Declared resources and volumes of a new revision. The operator creates and changes them before
//! the commit, because the managers may not do that.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_controller::describe_failure;
use kit_model::{
    Action, ClusterUid, ErrorClass, Generation, GroupSpec, Outcome, ResourceSpec, Spec, Token,
    VolumeSpec,
};
use kit_planner::RetryTracker;
use kit_system::{OperatorError, codes};
use tokio::time::{Instant, sleep};

use crate::apply::step_refused;
use crate::changes::{ChangeKind, PlannedChange};
use crate::{Operator, Progress};

/// Timeout for the resources of one revision. A NAT gateway takes two minutes.
const TIME_LIMIT: Duration = Duration::from_secs(600);

/// Time after which a listing shows an object that exists.
const MAX_LISTING_LAG: Duration = Duration::from_secs(60);

impl Operator {
    /// Checks that the provider can create the new machines of a revision, such as that their image
    /// exists. Others are not checked: a change of the firewall must work although their image was
    /// deleted.
    ///
    /// # Errors
    /// If it cannot.
    pub(crate) async fn check_machines(
        &self,
        spec: &Spec,
        changes: &[PlannedChange],
    ) -> Result<(), OperatorError> {
        // The result does not depend on the cluster's ID, which may not exist yet.
        let uid = ClusterUid::from("00000000-0000-0000-0000-000000000000");
        let mut known = BTreeSet::new();
        let mut machines = Vec::new();
        let creates = |change: &&PlannedChange| {
            matches!(change.change, ChangeKind::Create | ChangeKind::Replace)
        };
        for address in changes.iter().filter(creates).map(|change| &change.address) {
            // Members of a group usually have the same configuration.
            if !known.insert((
                address.group().to_owned(),
                spec.content_of(address).cloned(),
            )) {
                continue;
            }
            let token = Token::of_generation(&uid, address, Generation(0));
            machines.extend(kit_planner::machine_request(
                &uid,
                spec,
                address,
                Generation(0),
                token,
            ));
        }
        self.provider()
            .check_machines(spec, &machines)
            .await
            .map_err(|(address, why)| {
                let why = match spec.resources.iter().any(|it| it.address == address) {
                    true => format!("{address}: {why}"),
                    false => format!("the machine of {address} cannot be created: {why}"),
                };
                OperatorError::new(codes::CANNOT_APPLY, why)
            })
    }

    /// True if a declared resource is gone. A listing that may lag must show that twice.
    async fn lacks_a_resource(&self, spec: &Spec) -> bool {
        let listing_without_one = async || {
            let inventory = self.try_list(Some(spec)).await?;
            let is_missing = |it: &ResourceSpec| inventory.resource(&it.address).is_none();
            (inventory.complete && spec.resources.iter().any(is_missing)).then_some(inventory)
        };
        if spec.resources.is_empty() {
            return false;
        }
        match listing_without_one().await {
            Some(inventory) if !inventory.strong => {
                sleep(MAX_LISTING_LAG).await;
                listing_without_one().await.is_some()
            }
            listing => listing.is_some(),
        }
    }

    /// Creates the resources that `new` adds to `committed`, and changes others and the volumes to
    /// their new configuration. Also restores a resource that was deleted, and a load balancer
    /// whose change was interrupted. May be repeated.
    ///
    /// # Errors
    /// If the provider refuses a request, or does not finish in time.
    pub async fn update_resources(
        &self,
        committed: &Spec,
        new: &Spec,
        progress: &dyn Progress,
    ) -> Result<(), OperatorError> {
        let is_known = |one: &ResourceSpec| {
            !one.is_load_balancer()
                && committed
                    .resources
                    .iter()
                    .any(|known| known.address == one.address && known.content == one.content)
        };
        let is_same = |volume: VolumeSpec<'_>| {
            committed
                .volume(&volume.address)
                .is_none_or(|before| before.properties == volume.properties)
        };
        let mut machines = new.groups.values().flat_map(GroupSpec::addresses);
        let has_same_tags =
            machines.all(|address| kit_planner::changed_tags(committed, new, &address).is_empty());
        let is_unchanged =
            new.resources.iter().all(is_known) && new.volumes().all(is_same) && has_same_tags;
        if is_unchanged && !self.lacks_a_resource(new).await {
            return Ok(());
        }
        let uid = self.existing_uid().await?;
        let deadline = Instant::now() + TIME_LIMIT;
        let mut attempts = RetryTracker::default();
        let mut waits_for = String::new();
        // Requests with an effect that no listing shows.
        let mut done: Vec<Action> = Vec::new();
        loop {
            let inventory = self.list(&uid, Some(new)).await?;
            let mut plan = kit_planner::update_resources(committed, new, &uid, &inventory);
            plan.steps.retain(|step| !done.contains(&step.action));
            if plan.steps.is_empty() && plan.blocked.is_empty() {
                return Ok(());
            }
            for step in &plan.steps {
                let Some(outcome) = self.send(&uid, step, &mut attempts, progress).await else {
                    continue;
                };
                if let Outcome::Refused(error) = &outcome
                    && matches!(error.class, ErrorClass::Fatal | ErrorClass::Conflict)
                {
                    let help = "nothing was committed, but the steps above may have taken effect. Correct the file and apply it";
                    return Err(step_refused(step, error).with_help(help));
                }
                if outcome == Outcome::Done && !matches!(step.action, Action::CreateResource { .. })
                {
                    done.push(step.action.clone());
                }
                waits_for = format!(
                    "{}: {}",
                    step.address,
                    describe_failure(&outcome).unwrap_or_default()
                );
            }
            if Instant::now() >= deadline {
                let why = format!(
                    "resources are not ready after {} s: {waits_for}",
                    TIME_LIMIT.as_secs()
                );
                return Err(OperatorError::new(codes::PROVIDER_SILENT, why)
                    .with_help("nothing was committed; run the same command again to continue"));
            }
            sleep(self.connection.poll_interval()).await;
        }
    }
}
