//! Records: empty volumes whose labels store a fact. Labels never change and names are unique, so
//! each record is written once, even by several processes.

use bollard::models::{Volume as EngineVolume, VolumeCreateRequest};
use kit_model::{
    ClusterClaim, ClusterUid, GuardedCall, MachineId, Outcome, OwnershipTags, ProviderError,
    VolumeId,
};

use crate::engine::{Engine, EngineError, failed};
use crate::labels::{self, Labels};
use crate::names;

/// The cluster claims its name.
pub(crate) const ANCHOR: &str = "anchor";
/// The volume has had the state of an initialized Swarm.
pub(crate) const FORMED: &str = "formed";
/// The volume no longer belongs to a member.
pub(crate) const RETIRED: &str = "retired";
/// Kit terminated the machine.
pub(crate) const ENDED: &str = "ended";

/// Time for which the record of a terminated machine is kept, in seconds. No call for it is still
/// running then.
const RECORD_RETENTION_S: u64 = 3600;

/// A terminated machine.
pub(crate) struct Ended {
    pub(crate) machine: MachineId,
    pub(crate) ownership: OwnershipTags,
    pub(crate) request: String,
    pub(crate) ip: Option<std::net::IpAddr>,
}

/// Returns the kind of a record. None for a volume with data.
pub(crate) fn kind(volume: &EngineVolume) -> Option<&str> {
    volume.labels.get(labels::RECORD).map(String::as_str)
}

/// True if there is a `record` about `of`.
pub(crate) fn has_record(volumes: &[EngineVolume], record: &str, of: &str) -> bool {
    volumes.iter().any(|volume| {
        kind(volume) == Some(record)
            && volume
                .labels
                .get(labels::OF)
                .is_some_and(|about| about == of)
    })
}

/// Returns the terminated machines that have a record.
pub(crate) fn ended<'a>(
    volumes: &'a [EngineVolume],
    uid: &'a ClusterUid,
) -> impl Iterator<Item = Ended> + 'a {
    volumes
        .iter()
        .filter(|volume| kind(volume) == Some(ENDED))
        .filter_map(move |volume| {
            let text = |name: &str| volume.labels.get(name);
            Some(Ended {
                machine: MachineId::from(text(labels::OF)?.as_str()),
                ownership: labels::ownership(&volume.labels, uid)?,
                request: text(labels::REQUEST)?.clone(),
                ip: text(labels::IP).and_then(|ip| ip.parse().ok()),
            })
        })
}

impl Engine {
    /// Creates a volume with this name and these labels, unless it exists. Returns the existing
    /// one.
    pub(crate) async fn volume_once(
        &self,
        name: &str,
        labels: Labels,
    ) -> Result<EngineVolume, EngineError> {
        let request = VolumeCreateRequest {
            name: Some(name.to_owned()),
            driver: Some("local".to_owned()),
            labels: Some(labels),
            ..VolumeCreateRequest::default()
        };
        self.connect()
            .await?
            .create_volume(request)
            .await
            .map_err(|error| self.error(error))?;
        // The API does not specify the answer for a volume that already exists, so this reads it
        // again.
        let existing = self.volume(name).await?;
        existing.ok_or_else(|| EngineError::Silent(format!("the new volume {name} is gone again")))
    }

    pub(crate) async fn remove_volume_named(&self, name: &str) -> Result<(), EngineError> {
        let options = None::<bollard::query_parameters::RemoveVolumeOptions>;
        match self
            .connect()
            .await?
            .remove_volume(name, options)
            .await
            .map_err(|error| self.error(error))
        {
            Err(EngineError::Answered(404, _)) => Ok(()),
            done => done,
        }
    }

    pub(crate) async fn cluster_claim(
        &self,
        cluster: &str,
    ) -> Result<Option<ClusterClaim>, ProviderError> {
        let existing = self
            .volume(&names::cluster_claim(cluster))
            .await
            .map_err(EngineError::into_provider)?;
        existing
            .map(|volume| claim_in(&volume, cluster))
            .transpose()
    }

    pub(crate) async fn claim_cluster(
        &self,
        cluster: &str,
        uid: &ClusterUid,
    ) -> Result<ClusterClaim, ProviderError> {
        let labels = [
            (labels::RECORD, ANCHOR),
            (labels::CLUSTER, cluster),
            (labels::UID, uid.as_str()),
        ];
        let labels = labels
            .into_iter()
            .map(|(name, text)| (name.to_owned(), text.to_owned()))
            .collect();
        let existing = self
            .volume_once(&names::cluster_claim(cluster), labels)
            .await
            .map_err(EngineError::into_provider)?;
        claim_in(&existing, cluster)
    }

    pub(crate) async fn release_cluster(
        &self,
        cluster: &str,
        uid: &ClusterUid,
    ) -> Result<(), ProviderError> {
        match self.cluster_claim(cluster).await? {
            None => return Ok(()),
            Some(cluster_claim) if cluster_claim.uid == *uid => {}
            Some(cluster_claim) => {
                let why = format!(
                    "the name {cluster} now belongs to another cluster, {}",
                    cluster_claim.uid
                );
                return Err(failed("AnchorConflict", why));
            }
        }
        // The records of terminated machines are no longer needed.
        let volumes = self
            .volumes(uid)
            .await
            .map_err(EngineError::into_provider)?;
        for volume in volumes.iter().filter(|volume| kind(volume) == Some(ENDED)) {
            self.remove_volume_named(&volume.name)
                .await
                .map_err(EngineError::into_provider)?;
        }
        self.remove_volume_named(&names::cluster_claim(cluster))
            .await
            .map_err(EngineError::into_provider)
    }

    /// Writes a `record` about `volume`.
    pub(crate) async fn note(
        &self,
        uid: &ClusterUid,
        volume: &VolumeId,
        record: &str,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        let existing = self
            .volume(volume.as_str())
            .await
            .map_err(EngineError::into_outcome)?;
        if existing.is_none_or(|existing| {
            labels::ownership(&existing.labels, uid).is_none() || kind(&existing).is_some()
        }) {
            return Err(crate::volumes::no_such(volume));
        }
        let name = if record == FORMED {
            names::formed(volume)
        } else {
            names::retired(volume)
        };
        let labels = [
            (labels::RECORD, record),
            (labels::OF, volume.as_str()),
            (labels::UID, uid.as_str()),
        ];
        let labels = labels
            .into_iter()
            .map(|(name, text)| (name.to_owned(), text.to_owned()))
            .collect();
        call.check_lease()?;
        self.volume_once(&name, labels)
            .await
            .map(|_| ())
            .map_err(EngineError::into_outcome)
    }

    /// Writes the record of a terminated machine, before its termination.
    pub(crate) async fn note_ended(
        &self,
        machine: &MachineId,
        ownership: &OwnershipTags,
        labels: &Labels,
    ) -> Result<(), EngineError> {
        let mut labels = labels.clone();
        labels.retain(|name, _| name.starts_with(labels::PREFIX) && name != labels::BOOT);
        labels.insert(labels::RECORD.to_owned(), ENDED.to_owned());
        labels.insert(labels::OF.to_owned(), machine.to_string());
        labels.insert(labels::AT_S.to_owned(), now_s().to_string());
        self.volume_once(&names::ended(&ownership.uid, machine), labels)
            .await
            .map(|_| ())
    }

    /// Deletes old records of terminated machines.
    pub(crate) async fn forget_ended(&self, uid: &ClusterUid, call: &mut GuardedCall<'_>) {
        let Ok(volumes) = self.volumes(uid).await else {
            return;
        };
        let now_s = now_s();
        for volume in volumes.iter().filter(|volume| kind(volume) == Some(ENDED)) {
            let at_s = volume
                .labels
                .get(labels::AT_S)
                .and_then(|text| text.parse::<u64>().ok());
            let old = at_s.is_some_and(|at_s| now_s.saturating_sub(at_s) > RECORD_RETENTION_S);
            // Errors do not matter: the next call tries again.
            if old
                && (call.check_lease().is_err()
                    || self.remove_volume_named(&volume.name).await.is_err())
            {
                return;
            }
        }
    }
}

fn claim_in(volume: &EngineVolume, cluster: &str) -> Result<ClusterClaim, ProviderError> {
    let text = |name: &str| volume.labels.get(name).map(String::as_str);
    match (
        text(labels::RECORD),
        text(labels::CLUSTER),
        text(labels::UID),
    ) {
        (Some(ANCHOR), Some(name), Some(uid)) if name == cluster => Ok(ClusterClaim {
            uid: ClusterUid::from(uid),
        }),
        _ => Err(failed(
            "AnchorConflict",
            format!(
                "Docker volume {} exists, but Kit did not create it for the cluster {cluster}; choose another name for the cluster",
                volume.name
            ),
        )),
    }
}

fn now_s() -> u64 {
    std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}
