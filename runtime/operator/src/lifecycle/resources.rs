//! Declared resources and volumes of a new revision. The operator creates and changes them before
//! the commit, because the managers may not do that.

use std::time::Duration;

use kit_model::{Action, ErrorClass, GroupSpec, ResourceSpec, Spec, VolumeSpec};
use kit_system::{OperatorError, codes};
use tokio::time::sleep;

use crate::driver::Driver;
use crate::{Operator, Progress, Result, Route};

/// Timeout for the resources of one revision. A NAT gateway takes two minutes.
const TIME_LIMIT: Duration = Duration::from_secs(600);

/// Time after which a listing shows an object that exists.
const MAX_LISTING_LAG: Duration = Duration::from_secs(60);

impl Operator {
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
    ) -> Result<()> {
        let is_known = |one: &ResourceSpec| {
            !one.is_load_balancer()
                && committed
                    .resource(&one.address)
                    .is_some_and(|known| known.content == one.content)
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
        let mut driver = Driver::new(self, &uid, new, TIME_LIMIT, progress);
        let mut waits_for = String::new();

        loop {
            let inventory = driver.list().await?;
            let mut plan = kit_planner::update_resources(committed, new, &uid, &inventory);
            // No listing shows the effect of the other requests.
            plan.steps.retain(|step| {
                matches!(step.action, Action::CreateResource { .. }) || !driver.done.contains(step)
            });
            if plan.steps.is_empty() && plan.blocked.is_empty() {
                return Ok(());
            }
            for step in &plan.steps {
                let sent = driver.send(step, |error| {
                    matches!(error.class, ErrorClass::Fatal | ErrorClass::Conflict)
                });
                let help = "nothing was committed, but the steps above may have taken effect. Correct the file and apply it";
                waits_for = sent
                    .await
                    .map_err(|error| error.with_help(help))?
                    .unwrap_or(waits_for);
            }
            if !driver.poller.wait().await {
                let why = format!(
                    "resources are not ready after {} s: {waits_for}",
                    TIME_LIMIT.as_secs()
                );
                return Err(OperatorError::new(codes::PROVIDER_SILENT, why)
                    .with_help("nothing was committed; run the same command again to continue"));
            }
        }
    }

    /// Adds the rights that the managers need for this version and for the machines of `spec`.
    /// Returns the role whose rights changed. Does nothing on a manager, which cannot change its
    /// own rights.
    ///
    /// # Errors
    /// If the provider does not answer, or the operator lacks the right.
    pub async fn update_iam_policy(&self, spec: &Spec) -> Result<Option<String>> {
        match self.provider().permissions() {
            Some(permissions) if self.route() != Route::OnManager => {
                self.call_provider(permissions.update_permissions(spec))
                    .await
            }
            _ => Ok(None),
        }
    }
}
