//! The Swarm's own options. The operator sets them before a commit, as it does firewall rules.

use std::time::Duration;

use kit_model::{OptionChange, Spec, SwarmOptions};
use kit_system::{ResultExt as _, codes};

use crate::{Operator, Progress, Result};

/// Time for the repetition of an update. The leader writes the same object when it rotates the join
/// tokens, and Docker does not answer while the second manager joins.
const TIME_LIMIT: Duration = Duration::from_secs(30);

impl Operator {
    /// Returns what the Swarm must change to go from the `committed` revision to `new`. Sends no
    /// request if neither has an option.
    pub(crate) async fn option_changes(
        &self,
        committed: &Spec,
        new: &Spec,
    ) -> Result<Vec<OptionChange>> {
        let wanted = new.swarm.options.replacing(committed.swarm.options);
        if wanted == SwarmOptions::default() {
            return Ok(Vec::new());
        }
        let engine = self.reach_for(Some(committed)).await?.engine;
        let actual = self.in_time(engine.settings()).await.context(
            codes::NO_MANAGER_ANSWERS,
            "cannot read the settings of the Swarm",
        )?;
        Ok(actual.map_or_else(Vec::new, |actual| wanted.changes_from(actual.options)))
    }

    /// Gives the Swarm the options of `new`. May be repeated.
    ///
    /// # Errors
    /// If no manager answers, or Docker refuses a value.
    pub async fn update_swarm_options(
        &self,
        committed: &Spec,
        new: &Spec,
        progress: &dyn Progress,
    ) -> Result<()> {
        let mut poller = self.poller(TIME_LIMIT);
        loop {
            match self.set_options(committed, new, progress).await {
                Err(_) if poller.wait().await => {}
                result => return result,
            }
        }
    }

    async fn set_options(
        &self,
        committed: &Spec,
        new: &Spec,
        progress: &dyn Progress,
    ) -> Result<()> {
        let changes = self.option_changes(committed, new).await?;
        if changes.is_empty() {
            return Ok(());
        }
        let wanted = new.swarm.options.replacing(committed.swarm.options);
        let engine = self.reach_for(Some(committed)).await?.engine;
        self.in_time(engine.set_options(wanted)).await.context(
            codes::NO_MANAGER_ANSWERS,
            "cannot change the settings of the Swarm",
        )?;
        for change in changes {
            progress.step(&format!("updated the Swarm: {change}"));
        }
        Ok(())
    }
}
