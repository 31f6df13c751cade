//! Declared resources and volumes of a new revision. The operator creates and changes them before
//! the commit, because the managers may not do that.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{
    Action, Difference, ErrorClass, GroupSpec, ResourceSpec, Setting, Spec, VolumeSpec,
};
use kit_system::{OperatorError, codes};
use tokio::time::sleep;

use crate::driver::Driver;
use crate::{Operator, Progress, Result, Route};

/// Timeout for the resources of one revision. A NAT gateway takes two minutes.
const TIME_LIMIT: Duration = Duration::from_secs(600);

/// Time after which a listing shows an object that exists.
const MAX_LISTING_LAG: Duration = Duration::from_secs(60);

impl Operator {
    /// Compares the provider's firewall rules, load balancers and settings of machines with `spec`.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn differences(&self, spec: &Spec) -> Result<Vec<Difference>> {
        let uid = self.existing_uid().await?;
        self.call_provider(self.provider().differences(&uid, spec))
            .await
    }

    /// Checks that a correction changes nothing but what its plan has shown.
    async fn check_differences(
        &self,
        committed: &Spec,
        spec: &Spec,
        planned: &[Difference],
    ) -> Result<()> {
        // A machine that gets one new setting gets all of them.
        let machines = spec.groups.values().flat_map(GroupSpec::addresses);
        let changed: BTreeSet<_> = machines
            .filter(|address| kit_planner::has_new_settings(committed, spec, address))
            .chain(planned.iter().map(|difference| difference.address.clone()))
            .collect();
        if changed.is_empty() {
            return Ok(());
        }
        let is_new = |found: &Difference| {
            !found.needs_replacement()
                && !planned.contains(found)
                && changed.contains(&found.address)
        };
        let Some(new) = self.differences(spec).await?.into_iter().find(is_new) else {
            return Ok(());
        };
        let why = format!(
            "{} has changed at the provider since the plan: Kit would also {new}",
            new.address
        );
        Err(OperatorError::new(codes::BASE_MOVED, why)
            .with_help("nothing was changed; run the same command again"))
    }

    /// Returns the differences of the firewalls and machines for which `spec` opens SSH to new
    /// addresses.
    pub async fn closed_firewalls(&self, spec: &Spec) -> Vec<Difference> {
        let all = self.differences(spec).await.unwrap_or_default();
        let is_closed = |own: &&Difference| {
            all.iter().any(|other| {
                other.address == own.address
                    && other.is_missing
                    && kit_provider::opens_ssh(spec, &other.setting)
            })
        };
        all.iter().filter(is_closed).cloned().collect()
    }

    /// Corrects the result of [`Self::closed_firewalls`], and nothing else. It needs no manager.
    ///
    /// # Errors
    /// As [`Self::update_resources`].
    pub async fn open_firewalls(
        &self,
        spec: &Spec,
        differences: &[Difference],
        progress: &dyn Progress,
    ) -> Result<()> {
        let mut spec = spec.clone();
        spec.resources.retain(|resource| {
            // A machine may lack a firewall that does not exist yet.
            let firewall = Setting::Firewall(resource.address.clone());
            differences.iter().any(|difference| {
                difference.address == resource.address || difference.setting == firewall
            })
        });
        self.update_resources(&spec, &spec, differences, progress)
            .await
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
    /// their new configuration. Also restores a resource that was deleted, and corrects the
    /// `differences` that a plan has shown. May be repeated.
    ///
    /// # Errors
    /// If the provider refuses a request, or does not finish in time.
    pub async fn update_resources(
        &self,
        committed: &Spec,
        new: &Spec,
        differences: &[Difference],
        progress: &dyn Progress,
    ) -> Result<()> {
        let is_known = |one: &ResourceSpec| {
            committed
                .resource(&one.address)
                .is_some_and(|known| known.content == one.content)
        };
        let is_same = |volume: VolumeSpec<'_>| {
            committed
                .volume(&volume.address)
                .is_none_or(|before| before.properties == volume.properties)
        };
        let mut machines = new.groups.values().flat_map(GroupSpec::addresses);
        let is_unchanged = differences.is_empty()
            && new.resources.iter().all(is_known)
            && new.volumes().all(is_same)
            && !machines.any(|address| kit_planner::has_new_settings(committed, new, &address));
        if is_unchanged && !self.lacks_a_resource(new).await {
            return Ok(());
        }
        self.check_differences(committed, new, differences).await?;
        let mut differences = differences.to_vec();
        let uid = self.existing_uid().await?;
        let mut driver = Driver::new(self, &uid, new, TIME_LIMIT, progress);
        let mut waits_for = String::new();

        loop {
            let inventory = driver.list().await?;
            differences.retain(|difference| {
                driver
                    .done
                    .iter()
                    .all(|step| step.address != difference.address)
            });
            let mut plan =
                kit_planner::update_resources(committed, new, &uid, &inventory, &differences);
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
                return Err(OperatorError::new(codes::PROVIDER_FAILED, why)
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
