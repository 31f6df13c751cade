//! Snapshots and retired volumes, from which a member can get its data back.

use kit_model::{Address, ClusterUid, Kitc, Snapshot, Spec, Volume};
use kit_planner::ChangeRefused;
use kit_system::{OperatorError, codes};

use crate::state::commit::refused;
use crate::{Operator, Result};

impl Operator {
    /// Returns the snapshots of a member's volumes, and its retired volumes, each the newest first.
    ///
    /// # Errors
    /// If the provider does not answer, or the cluster or the member does not exist, or it has
    /// neither.
    pub async fn restore_sources(&self, address: &Address) -> Result<(Vec<Snapshot>, Vec<Volume>)> {
        let known = self
            .last_known_graph()
            .await
            .ok()
            .and_then(|graph| Spec::from_graph(&graph).ok());
        let why = match known
            .as_ref()
            .map(|spec| (spec.content_of(address), spec.volume(address)))
        {
            Some((None, None)) => {
                return Err(refused(ChangeRefused::NoSuchAddress {
                    address: address.clone(),
                }));
            }
            Some((_, None)) if address.slot().is_some() => "only members have volumes",
            Some((_, None)) => "it has no volume",
            Some(_) if self.provider().snapshots().is_none() => &format!(
                "the provider of this cluster takes none; `{}` saves the Swarm's state",
                Kitc::Backup
            ),
            Some((_, Some(volume))) if volume.snapshots.is_none() => {
                "add `snapshots = { every = 24h }` to its volume"
            }
            Some(_) | None => "the first one is taken after the time in `every`",
        };
        let uid = self.existing_uid().await?;
        let snapshots = self.snapshots_of(&uid, address).await?;
        let mut retired = self.list(&uid, known.as_ref()).await?.retired;
        retired.retain(|volume| volume.ownership.address == *address);
        retired.sort_by_key(|volume| std::cmp::Reverse(volume.ownership.generation));
        if snapshots.is_empty() && retired.is_empty() {
            return Err(OperatorError::new(
                codes::CHANGE_REFUSED,
                format!("{address} has no retired volume, and no snapshots: {why}"),
            ));
        }
        Ok((snapshots, retired))
    }

    /// Returns the snapshots of a member's volumes, the newest first. Empty if the provider takes
    /// none.
    pub(crate) async fn snapshots_of(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<Vec<Snapshot>> {
        let Some(snapshots) = self.provider().snapshots() else {
            return Ok(Vec::new());
        };
        self.call_provider(snapshots.snapshots_of(uid, address))
            .await
    }
}
