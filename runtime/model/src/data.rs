//! Data that services and containers keep on the disks of their nodes.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

/// Label of a service or container whose mounts Kit need not protect. Its value is one of
/// [`DATA_LABEL_VALUES`].
pub const DATA_LABEL: &str = "kit.data";

/// Values of [`DATA_LABEL`]: the data may be lost, or other nodes have it too.
pub const DATA_LABEL_VALUES: [&str; 2] = ["disposable", "shared"];

/// Directories of the system, with everything in them except [`DATA_IN_SYSTEM_DIRECTORIES`].
const SYSTEM_DIRECTORIES: &str = "/bin /boot /dev /etc /lib /lib64 /proc /run /sbin /sys /tmp \
    /usr/bin /usr/lib /usr/libexec /usr/local/bin /usr/sbin /usr/share/ca-certificates \
    /usr/share/zoneinfo /var/cache /var/lib/containerd /var/lib/dbus /var/lib/docker/containers \
    /var/lib/docker/plugins /var/lock /var/log /var/run /var/tmp";

/// Directories in which applications keep certificates, keys or databases.
const DATA_IN_SYSTEM_DIRECTORIES: &str = "/etc/dokploy /etc/gitlab /etc/letsencrypt /etc/pihole";

/// Directories that agents mount to look at the whole node. A directory in them can have data.
const NODE_DIRECTORIES: &str = "/ /usr /var /var/lib /var/lib/docker /var/lib/docker/volumes";

/// Extensions of sockets, and of files that a container only reads, although few stacks mark them
/// as read-only.
const EXTENSIONS_WITHOUT_DATA: &str =
    "sock socket cfg cnf conf crt env ini key pem properties sh toml xml yaml yml";

/// File systems on other machines or in memory, by their names in `/proc/mounts` without `fuse.`.
const FILE_SYSTEMS_WITHOUT_DISK: &str = "9p beegfs ceph ceph-fuse cifs davfs efs gcsfuse gfs2 \
    glusterfs juicefs lustre mfs nfs nfs4 ocfs2 ramfs rclone s3fs seaweedfs smb3 sshfs tmpfs virtiofs";

/// Mount of a service or container, as Docker's API describes it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    pub kind: MountKind,
    /// Name of the volume, or path on the node. Empty for an anonymous volume of a service.
    pub source: String,
    pub is_read_only: bool,
    /// Driver of the volume. `None` for the default, `local`.
    pub driver: Option<String>,
    /// Options of that driver, such as `type`, `o` and `device`.
    pub options: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MountKind {
    #[default]
    Volume,
    Bind,
    /// A tmpfs, an image, a named pipe or a cluster volume.
    Other,
}

/// Place of data on a node.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display,
)]
#[serde(rename_all = "kebab-case")]
pub enum LocalData {
    /// A volume with this name, in Docker's data directory.
    #[display("volume {_0}")]
    Volume(String),
    /// The source of a bind mount.
    #[display("{_0}")]
    Path(String),
}

/// Prospect that a new task runs next to an earlier task of its replica, on the same data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Overlap {
    /// The service asks for that, it has no data to protect, or the new task will not start.
    Allowed,
    /// The Swarm has not ordered the start yet. It usually waits for the earlier task.
    Postponed,
    /// The Swarm has ordered the start.
    Imminent,
}

impl Mount {
    /// Returns the place of its data. `None` if it keeps none on a disk of the node.
    #[must_use]
    pub fn local_data(&self) -> Option<LocalData> {
        let option = |name| self.options.get(name).map_or("", String::as_str);
        let has_flag = |flags: &[&str]| {
            let mut options = option("o").split([',', '=']);
            options.any(|flag| flags.contains(&flag))
        };
        // Each new task starts with an empty one, also on the same node.
        let is_per_task = self.source.is_empty()
            || self.source.contains(".Task.ID")
            || self.source.contains(".Task.Name");
        let is_local = matches!(self.driver.as_deref(), None | Some("" | "local"));
        match self.kind {
            _ if self.is_read_only || is_per_task => None,
            MountKind::Other => None,
            MountKind::Bind => data_at(&self.source),
            MountKind::Volume if !is_local || has_flag(&["ro", "addr"]) => None,
            MountKind::Volume if has_flag(&["bind", "rbind"]) => data_at(option("device")),
            MountKind::Volume if !is_on_local_disk(option("type")) => None,
            MountKind::Volume if option("device").starts_with("/dev/") => {
                Some(LocalData::Path(option("device").to_owned()))
            }
            MountKind::Volume => Some(LocalData::Volume(self.source.clone())),
        }
    }
}

impl LocalData {
    /// Returns the data of a service or container. `label` is the value of its [`DATA_LABEL`].
    #[must_use]
    pub fn from_mounts(mounts: &[Mount], label: Option<&str>) -> Vec<Self> {
        if label.is_some_and(|label| DATA_LABEL_VALUES.contains(&label)) {
            return Vec::new();
        }
        let mut data = Vec::from_iter(mounts.iter().filter_map(Mount::local_data));
        data.sort();
        data.dedup();
        data
    }

    /// True if it is a path in `directory`.
    #[must_use]
    pub fn is_in(&self, directory: &str) -> bool {
        matches!(self, Self::Path(path) if Path::new(path).starts_with(directory))
    }
}

/// False for a type of file system that is on other machines or in memory, such as `nfs4`.
#[must_use]
pub fn is_on_local_disk(file_system: &str) -> bool {
    let name = file_system.trim_start_matches("fuse.");
    !any_of(FILE_SYSTEMS_WITHOUT_DISK, |other| other == name)
}

fn data_at(source: &str) -> Option<LocalData> {
    let path = Path::new(source);
    let is_in = |directories| any_of(directories, |directory| path.starts_with(directory));
    let extension = path.extension().unwrap_or_default();
    let has_no_data = (is_in(SYSTEM_DIRECTORIES) && !is_in(DATA_IN_SYSTEM_DIRECTORIES))
        || any_of(NODE_DIRECTORIES, |directory| path == Path::new(directory))
        || any_of(EXTENSIONS_WITHOUT_DATA, |other| other == extension);
    // Traefik keeps its certificates in this file.
    (!has_no_data || path.ends_with("acme.json")).then(|| LocalData::Path(source.to_owned()))
}

fn any_of(words: &str, holds: impl Fn(&str) -> bool) -> bool {
    words.split(' ').any(holds)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bind(source: &str) -> Mount {
        Mount {
            kind: MountKind::Bind,
            source: source.to_owned(),
            ..Mount::default()
        }
    }

    fn volume(options: &[(&str, &str)]) -> Mount {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Mount {
            source: "db".to_owned(),
            options: options.iter().map(owned).collect(),
            ..Mount::default()
        }
    }

    #[test]
    fn writable_volumes_and_directories_are_data() {
        for (mount, expected) in [
            (volume(&[]), "volume db"),
            (volume(&[("o", "bind"), ("device", "/srv/db")]), "/srv/db"),
            (bind("/var/lib/mysql"), "/var/lib/mysql"),
            (bind("/etcd"), "/etcd"),
            (bind("/etc/letsencrypt"), "/etc/letsencrypt"),
            (bind("/etc/traefik/acme.json"), "/etc/traefik/acme.json"),
        ] {
            assert_eq!(mount.local_data().unwrap().to_string(), expected);
        }
    }

    #[test]
    fn other_mounts_are_not_data() {
        let changed = |change: fn(&mut Mount)| {
            let mut mount = volume(&[]);
            change(&mut mount);
            mount
        };
        for mount in [
            bind("/"),
            bind("/proc"),
            bind("/var/lib/docker/volumes/"),
            bind("/var/run/docker.sock"),
            bind("/home/ops/agent.sock"),
            bind("/srv/nginx.conf"),
            volume(&[("type", "nfs"), ("device", ":/export")]),
            volume(&[("type", "tmpfs")]),
            changed(|mount| mount.is_read_only = true),
            changed(|mount| mount.driver = Some("rexray/ebs".to_owned())),
            changed(|mount| mount.source.clear()),
        ] {
            assert_eq!(mount.local_data(), None, "{mount:?}");
        }
    }

    #[test]
    fn only_a_known_label_marks_data_as_unprotected() {
        let count = |label| LocalData::from_mounts(&[volume(&[])], Some(label)).len();
        assert_eq!(["disposable", "shared", "keep"].map(count), [0, 0, 1]);
    }
}
