//! The directories with the data of a service, and the containers that use them.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use kit_model::{DataMount, DataService, LocalData, Mount, MountKind};
use kit_swarm::Engine;
use kit_system::{PathError, mounts};
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::{Error, Result};

const SLOT: &str = ".Task.Slot";

/// A directory or file with data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Place {
    /// Path in the container.
    pub(crate) target: String,
    /// Path on the machine, without symbolic links: restic would save only the link.
    pub(crate) path: PathBuf,
    /// True if a new copy next to it would be inside of a volume or of itself. A running task could
    /// then put a link there, which root would follow.
    pub(crate) is_exposed: bool,
    volume: Option<String>,
}

/// The data of one service, or of one of its slots.
pub(crate) struct Places {
    pub(crate) all: Vec<Place>,
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn items(list: &Value) -> std::slice::Iter<'_, Value> {
    list.as_array().map_or(&[][..], Vec::as_slice).iter()
}

/// Returns the running containers of a service, by the [name](crate::StoredBackup::name) of their data.
pub(crate) fn tasks_of<'a>(
    service: &DataService,
    containers: &'a [Value],
) -> BTreeMap<String, &'a Value> {
    let words = if has_data_per_slot(service) { 2 } else { 1 };
    let running = containers
        .iter()
        .filter(|it| it["State"]["Running"] == true && service_of(it) == service.name);
    // A task has the name SERVICE.SLOT.ID.
    let name = |it: &Value| {
        text(&it["Config"]["Labels"]["com.docker.swarm.task.name"])
            .split('.')
            .take(words)
            .join(".")
    };
    running.map(|it| (name(it), it)).collect()
}

pub(crate) fn service_of(container: &Value) -> &str {
    text(&container["Config"]["Labels"]["com.docker.swarm.service.name"])
}

pub(crate) fn has_data_per_slot(service: &DataService) -> bool {
    service.mounts.iter().any(|it| {
        it.mount
            .options
            .values()
            .chain([&it.mount.source])
            .any(|text| text.contains(SLOT))
    })
}

/// Fills in the templates whose values a restore can know. `name` is that of the data.
pub(crate) fn expand(template: &str, name: &str) -> Option<String> {
    let (service, slot) = crate::catalog::service_and_slot(name);
    let Some((before, rest)) = template.split_once("{{") else {
        return Some(template.to_owned());
    };
    let (variable, after) = rest.split_once("}}")?;
    let system = rustix::system::uname();
    let value = match variable.trim() {
        // In a global service it is the ID of the node, which ends with the disk.
        SLOT => slot.filter(|slot| slot.parse::<u64>().is_ok())?,
        ".Service.Name" => service,
        ".Node.Hostname" => system.nodename().to_str().ok()?,
        _ => return None,
    };
    Some(format!("{before}{value}{}", expand(after, name)?))
}

impl Places {
    /// Finds the data with this `name`. Leaves out network file systems, and missing volumes unless
    /// it `creates` them. Paths need not exist.
    pub(crate) async fn find(
        engine: &Engine,
        service: &DataService,
        name: &str,
        creates: bool,
    ) -> Result<Self> {
        let mut all = Vec::new();
        for mount in &service.mounts {
            all.extend(locate(engine, mount, name, creates).await?);
        }
        all.sort_by(|one, other| (&one.path, &one.target).cmp(&(&other.path, &other.target)));
        Ok(Self { all })
    }

    /// Returns the places that are not inside of another one.
    pub(crate) fn outermost(&self) -> Vec<&Place> {
        let mut places = self.all.iter().collect_vec();
        places.dedup_by(|inner, outer| inner.path.starts_with(&outer.path));
        places
    }

    /// Returns the directory that a dump replaces. Its restore would leave any other one empty.
    pub(crate) fn only(&self) -> Result<&Place> {
        match self.outermost()[..] {
            [place] if !place.path.is_file() => Ok(place),
            _ => Err(Error::DumpOfSeveral(
                self.all.iter().map(|it| &it.target).join(" and "),
            )),
        }
    }

    /// Returns a text that changes if one of them is created again. Fails for a missing path, which
    /// restic 0.18.0 skips with exit code 0.
    pub(crate) fn origin(&self) -> Result<String> {
        let identities = self
            .outermost()
            .into_iter()
            .map(|Place { path, .. }| -> Result<String> {
                let found = path.metadata().map_err(PathError::at(path))?;
                let born = found
                    .created()
                    .ok()
                    .and_then(|it| it.duration_since(std::time::UNIX_EPOCH).ok());
                Ok(format!(
                    "{}-{}",
                    found.ino(),
                    born.unwrap_or_default().as_secs()
                ))
            });
        identities.process_results(|mut all| all.join(" "))
    }

    /// True if a container can write to them, or with `or_reads`, read them. An agent that mounts
    /// the whole node does not count.
    pub(crate) fn are_used_by(&self, container: &Value, or_reads: bool) -> bool {
        items(&container["Mounts"])
            .filter(|mount| or_reads || mount["RW"] == true)
            .any(|mount| {
                let source = text(&mount["Source"]);
                let is_data = Mount {
                    kind: MountKind::Bind,
                    source: source.to_owned(),
                    ..Mount::default()
                }
                .local_data()
                .is_some();
                let source = resolved(source.as_ref());
                self.all.iter().any(|Place { path, volume, .. }| {
                    volume.as_deref() == Some(text(&mount["Name"]))
                        || source.starts_with(path)
                        || (is_data && path.starts_with(&source))
                })
            })
    }
}

async fn locate(
    engine: &Engine,
    declared: &DataMount,
    name: &str,
    creates: bool,
) -> Result<Option<Place>> {
    let mut mount = declared.mount.clone();
    let unsupported = || Error::Unsupported(declared.mount.source.clone());
    for template in mount.options.values_mut().chain([&mut mount.source]) {
        *template = expand(template, name).ok_or_else(unsupported)?;
    }
    let (volume, mut mount_point) = (
        (mount.kind == MountKind::Volume).then(|| mount.source.clone()),
        String::new(),
    );
    if let Some(volume) = &volume {
        // Docker ignores the options of a mount whose volume exists.
        let wanted =
            json!({"Name": volume, "DriverOpts": mount.options, "Labels": declared.volume_labels});
        let found = match engine.volume(volume).await? {
            Some(found) => found,
            None if creates => engine.create("volumes", volume, &wanted).await?,
            None => return Ok(None),
        };
        mount.driver = Some(text(&found["Driver"]).to_owned());
        mount.options = BTreeMap::deserialize(&found["Options"]).unwrap_or_default();
        text(&found["Mountpoint"]).clone_into(&mut mount_point);
    }
    let top = match mount.local_data() {
        None => return Ok(None),
        Some(LocalData::Volume(_)) => mount_point,
        Some(device) if device.is_in("/dev") => return Err(unsupported()),
        // The mount point of a volume with `o=bind` is empty while no container uses it.
        Some(LocalData::Path(path)) => path,
    };
    let top = resolved(top.as_ref());
    let path = resolved(
        &top.components()
            .chain(Path::new(&declared.subpath).components())
            .collect::<PathBuf>(),
    );
    // A container can put a link into its volume.
    if !path.starts_with(&top) || path.parent().is_none() {
        return Err(unsupported());
    }
    let is_local = !mounts::shared_paths()
        .iter()
        .any(|shared| path.starts_with(shared));
    let is_exposed = path != top || mounts::is_mounted(&path)?;
    Ok(is_local.then(|| Place {
        is_exposed,
        target: declared.target.clone(),
        path,
        volume,
    }))
}

/// Follows the links in a path whose end need not exist.
pub(crate) fn resolved(path: &Path) -> PathBuf {
    path.canonicalize()
        .unwrap_or_else(|_| match path.parent().zip(path.file_name()) {
            Some((parent, name)) => resolved(parent).join(name),
            None => path.to_owned(),
        })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) async fn places_of(sources: &[&str]) -> Places {
        let mounts = sources.iter().map(|source| DataMount {
            mount: Mount {
                kind: MountKind::Bind,
                source: (*source).to_owned(),
                ..Mount::default()
            },
            ..DataMount::default()
        });
        let service = DataService {
            mounts: mounts.collect(),
            ..DataService::default()
        };
        Places::find(&Engine::at("/none"), &service, "db.2", false)
            .await
            .unwrap()
    }

    #[tokio::test]
    async fn nested_mounts_are_one_place_and_a_missing_one_is_an_error() {
        let places = places_of(&[
            "/absent/db-2/logs",
            "/absent/{{.Service.Name}}-{{ .Task.Slot }}",
        ])
        .await;
        assert_eq!(places.only().unwrap().path, Path::new("/absent/db-2"));
        assert!(places.origin().is_err());
        assert!(
            places_of(&["/absent/db", "/absent/uploads"])
                .await
                .only()
                .is_err()
        );
    }

    #[tokio::test]
    async fn container_with_a_part_or_a_parent_uses_the_data() {
        let places = places_of(&["/absent/db"]).await;
        let uses = |source| {
            places.are_used_by(&json!({"Mounts": [{"Source": source, "RW": true}]}), false)
        };
        assert_eq!(
            ["/absent/db/wal", "/absent", "/absent/db2", "/", ""].map(uses),
            [true, true, false, false, false]
        );
    }

    #[test]
    fn slot_from_a_repository_cannot_change_the_path() {
        assert_eq!(expand("/srv/{{.Task.Slot}}", "db./../etc"), None);
    }
}
