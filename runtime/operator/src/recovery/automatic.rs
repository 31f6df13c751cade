//! A cluster that loses its quorum while an operator follows its first minutes. The managers that
//! are left may never have read the cluster's state, and cannot repair it then.

use std::time::Duration;

use kit_model::{BootInstant, Spec};

use crate::{Operator, Progress, Recovery};

impl Operator {
    /// Recovers the managers, as `kitc recover` does, once listings have shown for long enough that
    /// too few of those that joined have a machine. Call it repeatedly while no manager answers.
    /// `lost_since` is the time of the first of these listings.
    pub(crate) async fn recover_if_lost(
        &self,
        spec: &Spec,
        lost_since: &mut Option<BootInstant>,
        progress: &dyn Progress,
    ) {
        let Some(inventory) = self
            .try_list(Some(spec))
            .await
            .filter(|inventory| inventory.complete)
        else {
            return;
        };
        let joined = inventory.joined_managers(spec);
        let running = joined
            .iter()
            .filter(|address| inventory.live_machines_of(address).next().is_some());
        let (joined, running) = (joined.len(), running.count());
        if joined == 0 || running > joined / 2 {
            *lost_since = None;
            return;
        }
        let policy = self.policy();
        // A manager that runs and knows the cluster does the same, a little earlier.
        let wait_for_others = if running == 0 {
            Duration::ZERO
        } else {
            2 * policy.recovery_stagger
        };
        let now = self.now();
        if now.since(*lost_since.get_or_insert(now.boot)) < policy.recovery_after + wait_for_others
        {
            return;
        }
        progress.step(&format!(
            "{running} of {joined} managers have a machine; creating new ones for the others, with their volumes"
        ));
        match self.recover(spec, &Recovery::default(), progress).await {
            Ok(_) => *lost_since = None,
            // The next call tries again.
            Err(error) => progress.waits_for(&error.in_one_line()),
        }
    }
}
