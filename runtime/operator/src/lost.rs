//! A cluster that loses its quorum while an operator follows its first minutes. The managers that
//! are left may never have read the cluster's state, and cannot repair it then.

use std::time::Duration;

use kit_model::{Address, BootInstant, Inventory, Spec};
use kit_system::OperatorError;

use crate::{Operator, Progress, Recovery};

/// Since when each complete listing showed too few running managers, on the clock of leases.
#[derive(Debug, Default)]
pub(crate) struct Lost {
    since: Option<BootInstant>,
}

impl Operator {
    /// Recovers the managers, as `kitc recover` does, once listings have shown for long enough that
    /// too few of those that joined have a machine. Call it repeatedly while no manager answers.
    pub(crate) async fn recover_if_lost(
        &self,
        spec: &Spec,
        lost: &mut Lost,
        progress: &dyn Progress,
    ) -> Result<(), OperatorError> {
        let Some(cluster_claim) = self.cluster_claim().await? else {
            return Ok(());
        };
        let inventory = self.list(&cluster_claim.uid, Some(spec)).await?;
        if !inventory.complete {
            return Ok(());
        }
        let (joined, running) = joined(spec, &inventory);
        if joined == 0 || running > joined / 2 {
            lost.since = None;
            return Ok(());
        }
        let policy = self.connection.policy();
        // A manager that runs and knows the cluster does the same, a little earlier.
        let wait_for_others = if running == 0 {
            Duration::ZERO
        } else {
            2 * policy.recovery_stagger
        };
        let now = self.connection.clock_now();
        if now.since(*lost.since.get_or_insert(now.boot)) < policy.recovery_after + wait_for_others
        {
            return Ok(());
        }
        progress.step(&format!(
            "{running} of {joined} managers have a machine; creating new ones for the others, with their volumes"
        ));
        self.recover(spec, &Recovery::default(), progress).await?;
        lost.since = None;
        Ok(())
    }
}

/// Returns how many managers joined, by the marks of their volumes, and how many of these have a
/// live machine.
fn joined(spec: &Spec, inventory: &Inventory) -> (usize, usize) {
    let joined = inventory.joined_managers(spec);
    let runs = |address: &&&Address| inventory.live_machines_of(address).next().is_some();
    (joined.len(), joined.iter().filter(runs).count())
}
