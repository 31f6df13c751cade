//! Members' volumes as named Docker volumes, and records.
//!
//! Labels of Docker never change. So the claim and each flag is a record: an empty volume whose
//! unique name and labels store one fact.

use bollard::models::{Volume, VolumeCreateRequest};
use bollard::query_parameters::{ListVolumesOptionsBuilder, RemoveVolumeOptions};
use kit_model::{ClusterUid, Kitc, VolumeId};
use kit_provider::labels::{self, FORMED, Labels, RETIRED, UID, UNFINISHED};
use kit_provider::{CloudError, CloudResult, CloudVolume, NewObject};

use crate::engine::{Engine, of_cluster};
use crate::names;

/// Label of a record with its kind: `anchor` for the claim, or a flag without its prefix. Earlier
/// versions also wrote `ended` for each terminated machine.
const RECORD: &str = "kit.record";
/// Label of a record with the volume that it describes.
const OF: &str = "kit.of";

/// Returns the kind of the record of a flag.
fn kind_of(flag: &str) -> &str {
    flag.trim_start_matches(labels::PREFIX)
}

fn has_record(volumes: &[Volume], volume: &str, flag: &str) -> bool {
    let name = names::record(volume, kind_of(flag));
    volumes
        .iter()
        .any(|record| record.name == name && record.labels.contains_key(RECORD))
}

impl Engine {
    pub(crate) async fn claim(&self, cluster: &str) -> CloudResult<Option<Labels>> {
        let record = self
            .connect()
            .await?
            .inspect_volume(&names::cluster_claim(cluster))
            .await;
        Ok(self
            .found(record)?
            .map(|record| record.labels.into_iter().collect()))
    }

    pub(crate) async fn create_claim(&self, cluster: &str, labels: &Labels) -> CloudResult {
        let mut labels = labels.clone();
        labels.insert(RECORD.to_owned(), "anchor".to_owned());
        self.create_volume(names::cluster_claim(cluster), labels)
            .await
    }

    /// Removes the records of what no longer exists, and then the claim.
    pub(crate) async fn remove_claim(&self, cluster: &str, uid: &ClusterUid) -> CloudResult {
        let volumes = self.volumes(uid).await?;
        for record in &volumes {
            if record
                .labels
                .get(OF)
                .is_some_and(|of| volumes.iter().all(|volume| volume.name != *of))
            {
                self.remove_volume(&record.name).await?;
            }
        }
        self.remove_volume(&names::cluster_claim(cluster)).await
    }

    pub(crate) async fn member_volumes(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudVolume>> {
        let volumes = self.volumes(uid).await?;
        let with_flags = |volume: &Volume| {
            let flags = [FORMED, RETIRED].map(|flag| {
                (
                    flag.to_owned(),
                    has_record(&volumes, &volume.name, flag).to_string(),
                )
            });
            CloudVolume {
                id: volume.name.as_str().into(),
                labels: volume.labels.clone().into_iter().chain(flags).collect(),
                bytes: None,
                zone: None,
                created: None,
                snapshots: Vec::new(),
                state: None,
            }
        };
        let with_data = volumes
            .iter()
            .filter(|volume| !volume.labels.contains_key(RECORD));
        Ok(with_data.map(with_flags).collect())
    }

    pub(crate) async fn create_member_volume(&self, new: &NewObject) -> CloudResult {
        let (uid, address) = (&new.ownership.uid, &new.ownership.address);
        let name = names::volume(uid, address, new.ownership.generation);
        let volumes = self.volumes(uid).await?;
        if has_record(&volumes, &name, FORMED) && volumes.iter().all(|it| it.name != name) {
            // A new volume with the same name would look like the one that had the state.
            let why = format!(
                "volume {name} with the state of {address} is gone; `{}` creates an empty one",
                Kitc::NewVolume(address.into())
            );
            return Err(CloudError::fatal("StateLost", why));
        }
        let mut labels = new.labels.clone();
        labels.remove(UNFINISHED);
        self.create_volume(name, labels).await
    }

    pub(crate) async fn set_flag(
        &self,
        volume: &CloudVolume,
        flag: &str,
        is_set: bool,
    ) -> CloudResult {
        let name = names::record(volume.id.as_str(), kind_of(flag));
        if !is_set {
            return self.remove_volume(&name).await;
        }
        let mut labels = volume.labels.clone();
        labels.retain(|name, _| name == UID);
        labels.insert(RECORD.to_owned(), kind_of(flag).to_owned());
        labels.insert(OF.to_owned(), volume.id.to_string());
        self.create_volume(name, labels).await
    }

    /// Removes a volume with its data, and then its records.
    pub(crate) async fn remove_member_volume(&self, volume: &VolumeId) -> CloudResult {
        self.remove_volume(volume.as_str()).await?;
        for flag in [FORMED, RETIRED] {
            self.remove_volume(&names::record(volume.as_str(), kind_of(flag)))
                .await?;
        }
        Ok(())
    }

    /// Returns the volumes of a cluster, including records.
    async fn volumes(&self, uid: &ClusterUid) -> CloudResult<Vec<Volume>> {
        let options = ListVolumesOptionsBuilder::new()
            .filters(&of_cluster(uid))
            .build();
        let answer = self.connect().await?.list_volumes(Some(options)).await;
        Ok(self.result(answer)?.volumes.unwrap_or_default())
    }

    /// Creates a volume. For a name in use, Docker returns the existing one instead of an error.
    async fn create_volume(&self, name: String, labels: Labels) -> CloudResult {
        let request = VolumeCreateRequest {
            name: Some(name),
            driver: Some("local".to_owned()),
            labels: Some(labels.clone().into_iter().collect()),
            ..VolumeCreateRequest::default()
        };
        let volume = self.connect().await?.create_volume(request).await;
        let volume = self.result(volume)?;
        if Labels::from_iter(volume.labels) == labels {
            return Ok(());
        }
        let why = format!(
            "volume {} exists, but this request did not create it",
            volume.name
        );
        Err(CloudError::conflict("NameInUse", why))
    }

    async fn remove_volume(&self, name: &str) -> CloudResult {
        let removed = self
            .connect()
            .await?
            .remove_volume(name, None::<RemoveVolumeOptions>)
            .await;
        Ok(self.found(removed).map(drop)?)
    }
}
