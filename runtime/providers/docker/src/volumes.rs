//! Members' volumes as named Docker volumes. A container gets its volumes when it is created, so a
//! volume is attached with its machine, and free once that is terminated.

use bollard::models::{ContainerSummary, ContainerSummaryStateEnum, Volume as EngineVolume};
use kit_graph::Properties;
use kit_model::{
    Address, ClusterUid, ContentHash, ErrorClass, Generation, GuardedCall, MachineId, Outcome,
    OwnershipTags, ProviderError, Token, VolumeId,
};

use crate::engine::{Engine, EngineError, failed, machine_id, refused};
use crate::records::{self, FORMED, RETIRED};
use crate::{labels, names};

/// Outcome if the cluster has no such volume.
pub(crate) fn no_such(volume: &VolumeId) -> Outcome {
    refused(
        ErrorClass::Fatal,
        "NoSuchVolume",
        format!("the cluster has no volume {volume}"),
    )
}

/// Returns the container that uses a volume: a machine of the cluster, even if it is stopped, or
/// else any running container.
pub(crate) fn holder(
    containers: &[ContainerSummary],
    uid: &ClusterUid,
    volume: &str,
) -> Option<MachineId> {
    let mounts = |container: &&ContainerSummary| {
        container
            .mounts
            .iter()
            .flatten()
            .any(|mount| mount.name.as_deref() == Some(volume))
    };
    let ours = |container: &&ContainerSummary| {
        container
            .labels
            .as_ref()
            .is_some_and(|labels| labels::ownership(labels, uid).is_some())
    };
    let runs = |container: &&ContainerSummary| {
        !matches!(
            container.state,
            Some(
                ContainerSummaryStateEnum::EXITED
                    | ContainerSummaryStateEnum::CREATED
                    | ContainerSummaryStateEnum::DEAD
            )
        )
    };
    let holding = || containers.iter().filter(mounts);
    let holder = holding().find(ours).or_else(|| holding().find(runs))?;
    Some(machine_id(holder.id.as_deref()))
}

impl Engine {
    pub(crate) async fn create_volume(
        &self,
        uid: &ClusterUid,
        address: &Address,
        generation: Generation,
        properties: &Properties,
        token: &Token,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        let fields = serde_json::to_vec(properties).unwrap_or_default();
        let ownership = OwnershipTags {
            uid: uid.clone(),
            address: address.clone(),
            generation,
            content: ContentHash::of(&[&fields]),
            token: token.clone(),
        };
        let request = ContentHash::of(&[
            address.as_str().as_bytes(),
            &generation.0.to_be_bytes(),
            &fields,
        ]);
        let name = names::volume(uid, address, generation);
        let volumes = self.volumes(uid).await.map_err(EngineError::into_outcome)?;
        let same_token = |volume: &&EngineVolume| {
            records::kind(volume).is_none()
                && volume
                    .labels
                    .get(labels::TOKEN)
                    .is_some_and(|label| label == token.as_str())
        };
        if let Some(label) = volumes.iter().find(same_token) {
            return check_same_request(label, &request);
        }
        if records::has_record(&volumes, FORMED, &name) {
            // A new volume with the same name would look like the one that had the state.
            return Err(refused(
                ErrorClass::Fatal,
                "StateLost",
                format!(
                    "volume {name} with the state of {address} is gone; `kitc resume --replace-volume {address}` creates an empty one"
                ),
            ));
        }
        call.check_lease()?;
        let label = self
            .volume_once(&name, labels::of_ownership(&ownership, &request))
            .await
            .map_err(EngineError::into_outcome)?;
        check_same_request(&label, &request)
    }

    pub(crate) async fn attach(
        &self,
        uid: &ClusterUid,
        volume: &VolumeId,
        machine: &MachineId,
    ) -> Result<(), Outcome> {
        let holder = self.holder_of(uid, volume).await?;
        match holder {
            Some(holder) if holder == *machine => Ok(()),
            Some(holder) => Err(refused(
                ErrorClass::Conflict,
                "VolumeInUse",
                format!("volume {volume} is in use by container {holder}"),
            )),
            None => Err(refused(
                ErrorClass::Fatal,
                "MadeWithout",
                format!(
                    "container {machine} was created without volume {volume}, which Docker cannot attach later; it must be replaced"
                ),
            )),
        }
    }

    /// Always refused: the volume of a terminated machine is free, and that of any other must not
    /// be detached.
    pub(crate) async fn force_detach(
        &self,
        uid: &ClusterUid,
        volume: &VolumeId,
        machine: &MachineId,
    ) -> Result<(), Outcome> {
        let why = match self.holder_of(uid, volume).await? {
            Some(holder) if holder == *machine => {
                format!("container {machine} uses volume {volume} and is not terminated yet")
            }
            _ => format!("container {machine} does not use volume {volume}"),
        };
        Err(refused(ErrorClass::NotYet, "VolumeState", why))
    }

    async fn holder_of(
        &self,
        uid: &ClusterUid,
        volume: &VolumeId,
    ) -> Result<Option<MachineId>, Outcome> {
        let existing = self
            .volume(volume.as_str())
            .await
            .map_err(EngineError::into_outcome)?;
        if existing.is_none_or(|existing| {
            labels::ownership(&existing.labels, uid).is_none() || records::kind(&existing).is_some()
        }) {
            return Err(no_such(volume));
        }
        let containers = self.containers().await.map_err(EngineError::into_outcome)?;
        Ok(holder(&containers, uid, volume.as_str()))
    }

    /// Gives a retired volume back to its member.
    pub(crate) async fn return_volume(
        &self,
        uid: &ClusterUid,
        volume: &VolumeId,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        // Fails unless the volume belongs to the cluster.
        self.holder_of(uid, volume).await?;
        call.check_lease()?;
        self.remove_volume_named(&names::retired(volume))
            .await
            .map_err(EngineError::into_outcome)
    }

    /// Removes a volume with its data, and then its records.
    pub(crate) async fn remove_volume(
        &self,
        uid: &ClusterUid,
        volume: &VolumeId,
    ) -> Result<(), ProviderError> {
        let existing = self
            .volume(volume.as_str())
            .await
            .map_err(EngineError::into_provider)?;
        let noted = self
            .volumes(uid)
            .await
            .map_err(EngineError::into_provider)?;
        match existing {
            Some(existing)
                if labels::ownership(&existing.labels, uid).is_some()
                    && records::kind(&existing).is_none() =>
            {
                match self.remove_volume_named(volume.as_str()).await {
                    Err(EngineError::Answered(409, message)) => {
                        return Err(failed(
                            "VolumeInUse",
                            format!("volume {volume} is in use: {message}"),
                        ));
                    }
                    done => done.map_err(EngineError::into_provider)?,
                }
            }
            // An interrupted removal continues here.
            None if [FORMED, RETIRED]
                .iter()
                .any(|record| records::has_record(&noted, record, volume.as_str())) => {}
            _ => {
                return Err(failed(
                    "NoSuchVolume",
                    format!("the cluster has no volume {volume}"),
                ));
            }
        }
        for record in [names::formed(volume), names::retired(volume)] {
            self.remove_volume_named(&record)
                .await
                .map_err(EngineError::into_provider)?;
        }
        Ok(())
    }
}

/// Checks that an existing volume was created by the same request.
fn check_same_request(existing: &EngineVolume, request: &ContentHash) -> Result<(), Outcome> {
    match existing.labels.get(labels::REQUEST) {
        Some(same) if same == request.as_str() => Ok(()),
        Some(_) if existing.labels.contains_key(labels::TOKEN) => Err(refused(
            ErrorClass::Fatal,
            "TokenReused",
            format!(
                "volume {} was already created from another request",
                existing.name
            ),
        )),
        _ => Err(refused(
            ErrorClass::Conflict,
            "NameInUse",
            format!("volume {} exists, but Kit did not create it", existing.name),
        )),
    }
}
