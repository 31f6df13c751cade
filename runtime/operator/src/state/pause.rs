//! Pauses of a cluster or a member, and their end.

use kit_model::{Address, ClusterState, Spec};
use kit_planner::Resume;
use tokio::time::sleep;

use super::author::author;
use super::commit::refused;
use crate::{Changed, Operator, Result, Route};

impl Operator {
    /// Pauses the changes and repairs of `member`, or else all. The operator's name is added to the
    /// reason.
    ///
    /// # Errors
    /// If no manager answers, or the cluster is being destroyed.
    pub async fn pause(&self, member: Option<&Address>, why: Option<&str>) -> Result<Changed> {
        let by = author();
        // A long reason is shortened, so that the name fits.
        let room =
            kit_planner::MAX_PAUSE_REASON_CHARS.saturating_sub(by.chars().count() + " ()".len());
        let cut = |why: &str| why.chars().take(room).collect::<String>();
        let why = why.map_or_else(
            || format!("no reason given ({by})"),
            |why| format!("{} ({by})", cut(why)),
        );
        let member = match member {
            Some(address) => Some((address, self.spec_to_continue(None).await?)),
            None => None,
        };
        let pause = |state: &ClusterState| match &member {
            Some((address, spec)) => kit_planner::pause_member(state, spec, address, &why),
            None => kit_planner::pause(state, &why),
        };
        let changed = self
            .change_state(None, None, &|state| pause(state).map_err(refused))
            .await?;
        if self.route() != Route::Simulated {
            // A controller whose Docker stops before it has read the pause would start it again.
            sleep(3 * self.policy().standby_every).await;
        }
        Ok(changed)
    }

    /// Continues after a pause or failures.
    ///
    /// # Errors
    /// If no manager answers, an address does not exist, or the cluster is being destroyed.
    pub async fn resume(&self, spec: Option<&Spec>, what: &Resume) -> Result<Changed> {
        // A recovery asks for the other approvals, possibly before an upgrade.
        let committed = match what.outages[..] {
            [] => self.spec_to_continue(spec).await?,
            _ => self.spec_to_change(spec).await?,
        };
        self.change_state(spec, None, &|cluster_state| {
            kit_planner::resume(cluster_state, &committed, what).map_err(refused)
        })
        .await
    }
}
