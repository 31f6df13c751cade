//! Members' volumes as custom volumes of the pool, and their snapshots.

use async_trait::async_trait;
use kit_model::{ClusterUid, SnapshotId};
use kit_provider::labels::{FORMED, Labels, RETIRED, UID};
use kit_provider::{
    Bytes, CloudError, CloudResult, CloudSnapshots, CloudVolume, NewVolume, parse_fields,
};
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::{Config, Incus, NAME, own_labels, time_of, to_config, zone_of};
use crate::instances;

/// Fields of an `incus.Volume`.
#[derive(Deserialize)]
pub(crate) struct Fields {
    pub(crate) size: Bytes,
}

/// A volume, or a snapshot with the name `VOLUME/SNAPSHOT`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Volume {
    name: String,
    location: String,
    created_at: String,
    config: Config,
}

impl Incus {
    /// Returns the path of the custom volumes, or of something below them.
    fn volume_path<'a>(&'a self, rest: &[&'a str]) -> Vec<&'a str> {
        [
            &["storage-pools", &self.settings.pool, "volumes", "custom"],
            rest,
        ]
        .concat()
    }

    pub(crate) async fn custom_volumes(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudVolume>> {
        let mut volumes = Vec::new();
        let listed = self.get::<Vec<Volume>>(&self.volume_path(&[])).await;
        if matches!(listed, Err(CloudError::NotFound(_))) {
            self.check_pool().await?;
        }
        // Incus 6.0.4 lists snapshots among the volumes, and 7.0 does not.
        for volume in listed? {
            let labels = own_labels(&volume.name, &volume.config);
            if volume.name.contains('/') || labels.get(UID).is_none_or(|it| it != uid.as_str()) {
                continue;
            }
            let path = self.volume_path(&[&volume.name, "snapshots"]);
            let snapshots = match self.get::<Option<Vec<Volume>>>(&path).await {
                Err(CloudError::NotFound(_)) => None,
                result => result?,
            };
            let with_time = |it: Volume| Some((it.name.as_str().into(), time_of(&it.created_at)?));
            volumes.push(CloudVolume {
                id: volume.name.as_str().into(),
                labels,
                bytes: volume.config.get("size").and_then(|it| it.parse().ok()),
                created: time_of(&volume.created_at),
                snapshots: snapshots
                    .into_iter()
                    .flatten()
                    .filter_map(with_time)
                    .collect(),
                zone: zone_of(volume.location),
                state: None,
            });
        }
        Ok(volumes)
    }

    pub(crate) async fn create_custom_volume(&self, new: &NewVolume<'_>) -> CloudResult {
        let Fields { size: Bytes(size) } = parse_fields(new.fields)?;
        let machine: instances::Fields = parse_fields(&new.machine.properties)?;
        let mut labels =
            Labels::from([FORMED, RETIRED].map(|flag| (flag.to_owned(), false.to_string())));
        labels.extend(new.object.labels.clone());
        let mut config = to_config(&labels);
        config.insert("size".to_owned(), size.to_string());
        config.insert(NAME.to_owned(), new.object.name.clone());
        let content = if machine.is_container() {
            "filesystem"
        } else {
            "block"
        };
        let mut volume =
            json!({ "name": new.object.name, "config": config, "content_type": content });
        let mut zone = machine.zone;
        if let Some(snapshot) = new.snapshot {
            let settings = &self.settings;
            volume["source"] = json!({ "type": "copy", "name": snapshot, "pool": settings.pool, "project": settings.project });
            let has_it = |it: &CloudVolume| it.snapshots.iter().any(|(id, _)| id == snapshot);
            if let Some(original) = self
                .custom_volumes(&new.object.ownership.uid)
                .await?
                .into_iter()
                .find(has_it)
            {
                zone = original.zone;
                // A container shifts the owners of the files from this map to its own.
                let path =
                    self.volume_path(&[original.id.as_str(), "snapshots", name_of(snapshot)]);
                let snapshot: Volume = self.get(&path).await?;
                for (key, value) in snapshot
                    .config
                    .iter()
                    .filter(|(key, _)| key.starts_with("volatile.idmap."))
                {
                    volume["config"][key] = value.as_str().into();
                }
            }
        }
        self.change(
            Method::POST,
            &self.volume_path(&[]),
            zone.as_deref(),
            Some(volume),
        )
        .await
    }

    /// Sets keys of a volume. PATCH leaves the others as they are.
    pub(crate) async fn set_keys(&self, volume: &CloudVolume, config: Config) -> CloudResult {
        self.change_custom_volume(
            Method::PATCH,
            volume,
            &[],
            Some(json!({ "config": config })),
        )
        .await
    }

    pub(crate) async fn change_custom_volume(
        &self,
        method: Method,
        volume: &CloudVolume,
        rest: &[&str],
        body: Option<Value>,
    ) -> CloudResult {
        let path = self.volume_path(&[&[volume.id.as_str()], rest].concat());
        self.change(method, &path, volume.zone.as_deref(), body)
            .await
    }
}

/// Returns the name of a snapshot without its volume.
fn name_of(snapshot: &SnapshotId) -> &str {
    snapshot.as_str().rsplit('/').next().unwrap_or_default()
}

#[async_trait]
impl CloudSnapshots for Incus {
    async fn take_snapshot(&self, volume: &CloudVolume) -> CloudResult {
        // Incus would use the name of a deleted snapshot again.
        let now = jiff::Timestamp::now();
        let snapshot = json!({ "name": now.strftime("%Y%m%d-%H%M%S").to_string() });
        self.change_custom_volume(Method::POST, volume, &["snapshots"], Some(snapshot))
            .await
    }

    async fn delete_snapshot(&self, volume: &CloudVolume, snapshot: &SnapshotId) -> CloudResult {
        self.change_custom_volume(
            Method::DELETE,
            volume,
            &["snapshots", name_of(snapshot)],
            None,
        )
        .await
    }
}
