//! Volumes.

use kit_graph::Properties;
use kit_model::{Address, ClusterUid, Spec, StepLog, VolumeId};
use kit_provider::labels::{self, Labels};
use kit_provider::{Bytes, Cloud as _, CloudResult, CloudVolume, NewVolume, Scope, parse_fields};
use serde::Deserialize;
use serde_json::json;

use crate::client::{Named, parse_time};
use crate::{Project, servers};

/// Hetzner's unit "GB".
const GIB: u64 = 1 << 30;

/// Start of the name of a retired volume. A late request for another flag replaces all labels, but
/// leaves the name.
const RETIRED_NAME: &str = "kit-retired-";

/// Fields of a `hetzner.Volume`.
#[derive(Deserialize)]
struct Fields {
    size: Bytes,
}

#[derive(Deserialize)]
struct Volume {
    id: u64,
    name: String,
    labels: Labels,
    size: Option<u64>,
    location: Option<Named>,
    created: Option<String>,
}

/// Returns the size in the fields of a volume.
pub(crate) fn gibibytes(fields: &Properties) -> CloudResult<u64> {
    parse_fields(fields).map(|Fields { size }| size.0 / GIB)
}

/// A volume in another location than the file has for its member.
pub(crate) struct Misplaced {
    pub(crate) member: Address,
    pub(crate) id: VolumeId,
    pub(crate) location: String,
    /// False as long as the cluster has never had a Swarm, and no server has one of its volumes.
    pub(crate) may_have_data: bool,
}

impl Project {
    pub(crate) async fn misplaced_volumes(&self, spec: &Spec) -> CloudResult<Vec<Misplaced>> {
        let Some(uid) = self.uid().await? else {
            return Ok(Vec::new());
        };
        let (volumes, servers) =
            tokio::try_join!(self.list_volumes(&uid), self.machines(Scope::All))?;
        let may_have_data = volumes.iter().any(|volume| {
            volume.labels.contains_key(labels::FORMED)
                || servers
                    .iter()
                    .any(|server| server.volumes.contains(&volume.id))
                || !labels::address_in(&volume.labels, &uid)
                    .is_some_and(|member| spec.managers().contains(&member))
        });
        let misplaced = volumes
            .into_iter()
            .filter(CloudVolume::is_in_use)
            .filter_map(|volume| {
                let member = labels::address_in(&volume.labels, &uid)?;
                let fields = parse_fields(&spec.machine_of(&member)?.properties).ok()?;
                let location = volume
                    .zone
                    .filter(|zone| zone != self.location_of(&fields))?;
                Some(Misplaced {
                    member,
                    id: volume.id,
                    location,
                    may_have_data,
                })
            });
        Ok(misplaced.collect())
    }

    /// Lets a new cluster leave a location that has accepted its volumes, but no server.
    pub(crate) async fn delete_misplaced_volumes(
        &self,
        spec: &Spec,
        step: StepLog<'_>,
    ) -> CloudResult {
        for Misplaced {
            member,
            id,
            location,
            may_have_data,
        } in self.misplaced_volumes(spec).await?
        {
            if !may_have_data {
                self.api.delete(&format!("volumes/{id}")).await?;
                step(&format!(
                    "{member}: deleted its unused volume {id} in {location}"
                ));
            }
        }
        Ok(())
    }

    pub(crate) async fn list_volumes(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudVolume>> {
        let mut volumes: Vec<Volume> = self.api.list_own("volumes", uid).await?;
        for volume in &mut volumes {
            if volume.name == format!("{RETIRED_NAME}{}", volume.id) {
                let flag = labels::RETIRED.to_owned();
                volume.labels.insert(flag, true.to_string());
            }
        }
        let listed = volumes.into_iter().map(|volume| CloudVolume {
            id: volume.id.to_string().as_str().into(),
            labels: volume.labels,
            bytes: volume.size.and_then(|size| size.checked_mul(GIB)),
            zone: volume.location.map(|it| it.name),
            created: volume.created.as_deref().and_then(parse_time),
            snapshots: Vec::new(),
            state: None,
        });
        Ok(listed.collect())
    }

    /// Creates it without a file system. `kitc boot` formats it.
    pub(crate) async fn new_volume(&self, volume: &NewVolume<'_>) -> CloudResult {
        let machine: servers::Fields = parse_fields(&volume.machine.properties)?;
        let volume = json!({
            "name": volume.object.name, "labels": volume.object.labels,
            "size": gibibytes(volume.fields)?, "location": self.location_of(&machine),
        });
        self.api.post("volumes", volume).await
    }

    /// Replaces all labels, because the API cannot change only one.
    pub(crate) async fn label_volume(
        &self,
        volume: &CloudVolume,
        flag: &str,
        is_set: bool,
    ) -> CloudResult {
        let mut labels = labels::as_listed(&volume.labels);
        labels.insert(flag.to_owned(), is_set.to_string());
        let mut change = json!({ "labels": labels });
        if flag == labels::RETIRED {
            let prefix = if is_set { RETIRED_NAME } else { "kit-volume-" };
            change["name"] = format!("{prefix}{}", volume.id).into();
        }
        let path = format!("volumes/{}", volume.id);
        self.api.put(&path, change).await
    }

    pub(crate) async fn resize_volume(
        &self,
        volume: &CloudVolume,
        fields: &Properties,
    ) -> CloudResult {
        let size = gibibytes(fields)?;
        // The API refuses the size that it has.
        if volume.bytes >= Some(size * GIB) {
            return Ok(());
        }
        let path = format!("volumes/{}/actions/resize", volume.id);
        self.api.post(&path, json!({ "size": size })).await
    }
}
