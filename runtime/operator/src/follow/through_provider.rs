//! Progress of a cluster as its provider shows it, without access to the Swarm. The tag of a
//! manager's volume shows that its node joined: the Swarm leader writes it once the node is ready.

use std::time::Duration;

use kit_model::{GroupSpec, Inventory, Spec};
use kit_planner::{Drift, DriftKind, drift};
use kit_provider::Revision;
use kit_system::{OperatorError, codes};

use super::{not_up_to_date, show, summary};
use crate::{Operator, Progress, Result};

/// Interval between checks. The managers share the account's request limits.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

const RUN_WITH_LOGIN: &str =
    "run the same command again on a computer that can log in to a manager";

impl Operator {
    /// Waits until all resources and machines exist, and the managers have joined the Swarm.
    ///
    /// # Errors
    /// If it takes longer than `time_limit`, a machine has another revision, or the managers only
    /// know a part of this one.
    pub async fn wait_through_provider(
        &self,
        revision: &Revision,
        time_limit: Duration,
        progress: &dyn Progress,
    ) -> Result<()> {
        if self.check_managers_have_revision(revision).await.is_err() {
            self.follow_through_provider(
                &self.initial_revision(revision)?.spec,
                time_limit,
                progress,
            )
            .await?;
            self.check_managers_have_revision(revision).await?;
        }
        self.follow_through_provider(&revision.spec, time_limit, progress)
            .await
    }

    /// Checks that the managers know all of `revision`, as far as the provider shows that.
    ///
    /// # Errors
    /// If the first manager only got a part of it, and another group has no machine yet: then the
    /// rest was not committed.
    pub async fn check_managers_have_revision(&self, revision: &Revision) -> Result<()> {
        if self
            .initial_revision(revision)
            .is_ok_and(|initial| initial.spec.revision == revision.spec.revision)
        {
            return Ok(());
        }
        let uid = self.existing_uid().await?;
        let inventory = self.list(&uid, Some(&revision.spec)).await?;
        let mut groups = revision
            .spec
            .groups
            .values()
            .filter(|group| group.count > 0);
        if groups.all(|group| {
            inventory
                .machines
                .iter()
                .any(|machine| machine.ownership.address.group() == group.name)
        }) {
            return Ok(());
        }
        let why = format!(
            "{} has only its managers so far: the whole configuration does not fit into the user data of the first machine",
            self.cluster()
        );
        Err(OperatorError::new(codes::BEGUN_IN_PART, why)
            .with_help(format!("to create the other groups, {RUN_WITH_LOGIN}")))
    }

    async fn follow_through_provider(
        &self,
        spec: &Spec,
        time_limit: Duration,
        progress: &dyn Progress,
    ) -> Result<()> {
        let mut poller = self.poller(time_limit);

        let mut lost_since = None;
        loop {
            let uid = self.existing_uid().await?;
            let waits = match self.list(&uid, Some(spec)).await {
                Ok(inventory) => {
                    let found = missing_parts(spec, &inventory)?;
                    if found.is_empty() {
                        show(progress, spec, &[], None, "");
                        return Ok(());
                    }
                    let text = summary(&found);
                    show(progress, spec, &found, None, "");
                    self.recover_if_lost(spec, &mut lost_since, progress).await;
                    text
                }

                Err(error) => {
                    progress.waits_for(&error.in_one_line());
                    error.in_one_line()
                }
            };
            if !poller.rest(POLL_INTERVAL.max(self.poll_interval())).await {
                return Err(not_up_to_date(time_limit, &waits, "managers"));
            }
        }
    }
}

/// Returns everything that is missing or not ready. Fails for a machine from another revision.
fn missing_parts(spec: &Spec, inventory: &Inventory) -> Result<Vec<Drift>> {
    for address in spec.groups.values().flat_map(GroupSpec::addresses) {
        let is_of_another_revision = match Vec::from_iter(inventory.live_machines_of(&address))[..]
        {
            [machine] => spec.content_of(&address) != Some(&machine.ownership.content),
            [_, _] => address.slot().is_some(),
            _ => false,
        };
        if is_of_another_revision {
            let why = format!("the machine of {address} was created from another revision");
            return Err(
                OperatorError::new(codes::NO_MANAGER_ANSWERS, why).with_help(RUN_WITH_LOGIN)
            );
        }
    }
    let mut found = drift(spec, inventory, None, None);
    found.retain_mut(|drift| match &drift.address {
        // Its machine runs with its volume. Only a manager's volume shows that its node joined.
        Some(address)
            if drift.kind == DriftKind::Unknown
                && inventory.running_machine_of(address).is_some() =>
        {
            drift.why = "no controller has confirmed its node yet".to_owned();
            spec.managers().contains(address)
                && spec.has_volume(address)
                && !inventory.has_joined(address)
        }
        _ => {
            let is_wanted = |address| spec.contains(address) || spec.resource(address).is_some();
            drift.kind != DriftKind::Stabilizing && drift.address.iter().any(is_wanted)
        }
    });
    Ok(found)
}
