//! Detection of a destroyed cluster whose volumes were kept, as opposed to an outage.

use itertools::Itertools as _;
use kit_model::{ClusterState, Inventory, Kitc, Spec, VolumeId};
use kit_system::{OperatorError, codes};

use crate::Operator;

/// Outcome of a destruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DestroyOutcome {
    /// Its name is free, or belongs to another cluster.
    Gone,
    /// These volumes were kept, and reserve the name.
    Kept(Vec<VolumeId>),
}

/// Returns the volumes that were kept, if the cluster was destroyed.
///
/// Without machines, it may also be an outage. But a destruction was committed before, or deleted
/// the declared resources, too. An incomplete listing proves nothing.
pub(crate) fn kept_volumes(
    inventory: &Inventory,
    spec: Option<&Spec>,
    cluster_state: Option<&ClusterState>,
) -> Option<Vec<VolumeId>> {
    let ended = inventory.live_machines().next().is_none();
    let committed = cluster_state.is_some_and(|cluster_state| cluster_state.destroying);
    let declared = spec.is_some_and(|spec| !spec.resources.is_empty());
    let taken = inventory.resources.is_empty() && (declared || committed);
    let over =
        inventory.complete && ended && taken && inventory.all_volumes().any(|volume| volume.formed);
    over.then(|| {
        inventory
            .all_volumes()
            .map(|volume| volume.id.clone())
            .collect()
    })
}

impl Operator {
    /// Returns how the cluster with this ID ended. None if it exists, or the provider does not
    /// answer.
    pub async fn over(
        &self,
        uid: &kit_model::ClusterUid,
        spec: Option<&Spec>,
    ) -> Option<DestroyOutcome> {
        match self.cluster_claim().await.ok()? {
            Some(cluster_claim) if cluster_claim.uid == *uid => {}
            _ => return Some(DestroyOutcome::Gone),
        }
        let inventory = self.list(uid, spec).await.ok()?;
        // On hosts, the caches take a request for each revision of each manager.
        if inventory.live_machines().next().is_some() {
            return None;
        }
        match self.cached(uid).await {
            Some((state, spec)) => kept_volumes(&inventory, Some(&spec), Some(&state)),
            None => kept_volumes(&inventory, spec, None),
        }
        .map(DestroyOutcome::Kept)
    }

    /// True if the cluster was destroyed and its volumes were kept.
    pub async fn is_destroyed(&self, spec: &Spec) -> bool {
        // A manager that answers outweighs a listing without machines.
        self.manager().is_none() && self.if_destroyed(Some(spec)).await.is_some()
    }

    /// Returns the error of a command that needs a running cluster, if this one was destroyed.
    pub(crate) async fn if_destroyed(&self, spec: Option<&Spec>) -> Option<OperatorError> {
        let DestroyOutcome::Kept(volumes) =
            self.over(&self.existing_uid().await.ok()?, spec).await?
        else {
            return None;
        };
        let why = format!(
            "cluster {} was destroyed; its volumes {} are kept",
            self.cluster(),
            volumes.iter().join(", ")
        );
        Some(OperatorError::new(codes::DESTROYED, why).with_help(format!(
            "start it again on these volumes with `{}`",
            Kitc::Apply
        )))
    }
}

#[cfg(test)]
mod tests {
    use kit_model::{
        Address, ClusterUid, ContentHash, Generation, OwnershipTags, RevisionId, Token, Volume,
        VolumeState,
    };

    use super::*;

    fn left() -> Inventory {
        let volume = Volume {
            id: VolumeId::from("vol-1"),
            ownership: OwnershipTags {
                uid: ClusterUid::from("uid"),
                address: Address::from("managers.m1"),
                generation: Generation(0),
                content: ContentHash::from("content"),
                token: Token::from("token"),
            },
            state: VolumeState::Available,
            formed: true,
        };
        Inventory {
            complete: true,
            volumes: vec![volume],
            ..Inventory::default()
        }
    }

    fn cluster_state(destroying: bool) -> ClusterState {
        ClusterState {
            destroying,
            ..ClusterState::first(ClusterUid::from("uid"), RevisionId::from("sha256:1"))
        }
    }

    #[test]
    fn outage_is_not_a_destruction() {
        assert_eq!(
            kept_volumes(&left(), None, Some(&cluster_state(true))),
            Some(vec![VolumeId::from("vol-1")])
        );
        assert_eq!(
            kept_volumes(&left(), None, Some(&cluster_state(false))),
            None,
            "it was not destroyed"
        );
        assert_eq!(
            kept_volumes(&left(), None, None),
            None,
            "the declared resources are unknown"
        );
        let partial = Inventory {
            complete: false,
            ..left()
        };
        assert_eq!(
            kept_volumes(&partial, None, Some(&cluster_state(true))),
            None,
            "an incomplete listing proves nothing"
        );
    }
}
