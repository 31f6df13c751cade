//! Finds the disk of a member among those of its machine: by its serial number, by the UUID of the
//! file system that Kit created on it, or by its device name if the machine shows no serial
//! numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use kit_model::BootDisk;
use tokio::task::JoinSet;

use super::superblock;

/// Prefixes of device names that are never volumes of a provider, such as loop devices, RAM disks
/// and CD drives.
const OTHER_DEVICES: [&str; 9] = [
    "loop", "ram", "zram", "dm-", "md", "nbd", "sr", "fd", "mtdblock",
];

/// Directories in which a machine lists its disks.
#[derive(Debug, Clone)]
pub(super) struct DevicePaths {
    /// Links by disk ID.
    pub(super) by_id: PathBuf,
    /// Attributes of block devices.
    pub(super) block: PathBuf,
    /// Device files.
    pub(super) dev: PathBuf,
}

impl DevicePaths {
    /// Returns the directories of Linux.
    pub(super) fn of_linux() -> Self {
        Self {
            by_id: "/dev/disk/by-id".into(),
            block: "/sys/class/block".into(),
            dev: "/dev".into(),
        }
    }

    /// Returns the directories that change when a disk is attached.
    pub(super) fn paths(&self) -> Vec<&Path> {
        // The directory of the links may not exist yet. Then its parent changes first.
        [
            Some(self.dev.as_path()),
            self.by_id.parent(),
            Some(self.by_id.as_path()),
        ]
        .into_iter()
        .flatten()
        .collect()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AttachedDisk {
    /// Path of its device file.
    pub(super) device: PathBuf,
    /// Device number. It is unique, while a disk can have several names.
    pub(super) number: u64,
    /// Serial number, if the disk reports one.
    serial: Option<String>,
    /// Names of its links by ID.
    ids: Vec<String>,
}

impl AttachedDisk {
    /// Returns the device with its serial number or ID, for messages.
    pub(super) fn display_name(&self) -> String {
        let device = self.device.display();
        match (&self.serial, self.ids.first()) {
            (Some(serial), _) => format!("{device} (serial {serial})"),
            (None, Some(id)) => format!("{device} ({id})"),
            (None, None) => format!("{device} (no serial)"),
        }
    }

    fn is_anonymous(&self) -> bool {
        self.serial.is_none() && self.ids.is_empty()
    }

    fn is(&self, serial: &str) -> bool {
        let ends = |id: &String| {
            id == serial
                || id
                    .strip_suffix(serial)
                    .is_some_and(|before| before.ends_with('_'))
        };
        self.serial.as_deref() == Some(serial) || self.ids.iter().any(ends)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum SearchResult {
    /// The disk, and others with the same file system UUID.
    One {
        disk: AttachedDisk,
        copies: Vec<AttachedDisk>,
    },
    /// The disk is not attached. Contains all attached disks.
    None(Vec<AttachedDisk>),
    /// Several disks match, by this property.
    Many {
        by: &'static str,
        disks: Vec<AttachedDisk>,
    },
}

/// Disks that did not answer. They are not read again, because each attempt leaves a blocked
/// process.
#[derive(Debug, Default)]
pub(super) struct UnresponsiveDisks {
    silent: BTreeMap<u64, AttachedDisk>,
}

impl UnresponsiveDisks {
    /// Returns the disks that did not answer.
    pub(super) fn silent(&self) -> impl Iterator<Item = &AttachedDisk> {
        self.silent.values()
    }

    /// Returns the device numbers of the disks whose file system has this UUID. Reads all disks at
    /// the same time.
    async fn matching(&mut self, disks: Vec<AttachedDisk>, uuid: &str) -> BTreeSet<u64> {
        let mut unresponsive = JoinSet::new();
        for disk in disks
            .into_iter()
            .filter(|disk| !self.silent.contains_key(&disk.number))
        {
            unresponsive.spawn(async move {
                let found = superblock::uuid_of(&disk.device, superblock::READ_TIMEOUT).await;
                (disk, found)
            });
        }
        let mut matching = BTreeSet::new();
        while let Some(answered) = unresponsive.join_next().await {
            let Ok((disk, found)) = answered else {
                continue;
            };
            match found {
                Ok(found) if found.as_deref() == Some(uuid) => drop(matching.insert(disk.number)),
                Ok(_) => {}
                Err(superblock::NoAnswer) => drop(self.silent.insert(disk.number, disk)),
            }
        }
        matching
    }
}

/// Searches for the disk `wanted`, whose file system has this UUID.
pub(super) async fn find(
    device_paths: &DevicePaths,
    wanted: &BootDisk,
    uuid: &str,
    unresponsive: &mut UnresponsiveDisks,
) -> SearchResult {
    let disks = disks(device_paths, wanted);
    let all = |which: &dyn Fn(&AttachedDisk) -> bool| {
        disks
            .iter()
            .filter(|disk| which(disk))
            .cloned()
            .collect::<Vec<_>>()
    };
    let by_serial = all(&|disk| disk.is(&wanted.serial));
    // A disk that matches by serial number does not need the UUID. The others may be copies of it.
    let matching = unresponsive
        .matching(all(&|disk| !disk.is(&wanted.serial)), uuid)
        .await;
    let matches_uuid = |disk: &AttachedDisk| matching.contains(&disk.number);
    let (by, mut found) = match by_serial.is_empty() {
        false => ("its serial", by_serial),
        // A disk with another serial number is another disk, even if its UUID matches.
        true => (
            "its label",
            all(&|disk| disk.is_anonymous() && matches_uuid(disk)),
        ),
    };
    if found.is_empty() {
        let names = names_of(wanted);
        found = all(&|disk| {
            disk.is_anonymous() && names.iter().any(|name| disk.device.ends_with(name))
        });
    }
    match found.len() {
        0 => SearchResult::None(disks),
        1 => {
            let disk = found.remove(0);
            let copies = all(&|other| other.number != disk.number && matches_uuid(other));
            SearchResult::One { disk, copies }
        }
        _ => SearchResult::Many { by, disks: found },
    }
}

/// Returns all disks, but no partitions, sorted by device path. Includes devices with a name under
/// which `wanted` may be attached.
fn disks(device_paths: &DevicePaths, wanted: &BootDisk) -> Vec<AttachedDisk> {
    let mut by_number: BTreeMap<u64, AttachedDisk> = BTreeMap::new();
    let mut names = names_in(&device_paths.block);
    names.retain(|name| {
        !OTHER_DEVICES.iter().any(|kind| name.starts_with(kind))
            && !device_paths.block.join(name).join("partition").exists()
    });
    names.extend(names_of(wanted));
    let mut add = |device: PathBuf, serial: Option<String>, id: Option<String>| {
        let Some(number) = number_of(&device) else {
            return;
        };
        let seen = by_number.entry(number).or_insert(AttachedDisk {
            device,
            number,
            serial: None,
            ids: Vec::new(),
        });
        seen.serial = seen.serial.take().or(serial);
        seen.ids.extend(id);
    };
    for name in names {
        let serials = ["serial", "device/serial"]
            .map(|file| fs::read_to_string(device_paths.block.join(&name).join(file)));
        let mut serials = serials
            .into_iter()
            .flatten()
            .map(|serial| serial.trim().to_owned());
        add(
            device_paths.dev.join(&name),
            serials.find(|serial| !serial.is_empty()),
            None,
        );
    }
    for id in names_in(&device_paths.by_id) {
        // Partitions have the name of their disk with a numeric suffix.
        let of_partition = id
            .rsplit_once("-part")
            .is_some_and(|(_, number)| number.bytes().all(|it| it.is_ascii_digit()));
        let device = fs::canonicalize(device_paths.by_id.join(&id))
            .ok()
            .filter(|_| !of_partition);
        if let Some(device) = device {
            add(device, None, Some(id));
        }
    }
    let mut disks: Vec<AttachedDisk> = by_number.into_values().collect();
    disks.sort_by(|one, other| one.device.cmp(&other.device));
    disks
}

/// Returns the names under which `wanted` may be attached if it has no serial number: its own, and
/// that of Xen.
fn names_of(wanted: &BootDisk) -> Vec<String> {
    let Some(device) = &wanted.device else {
        return Vec::new();
    };
    let name = device.strip_prefix("/dev/").unwrap_or(device);
    let of_xen = name.strip_prefix("sd").map(|letter| format!("xvd{letter}"));
    [Some(name.to_owned()), of_xen]
        .into_iter()
        .flatten()
        .filter(|name| !name.contains('/'))
        .collect()
}

/// Returns the device number of the block device at `path`.
fn number_of(path: &Path) -> Option<u64> {
    let device = fs::metadata(path).ok()?;
    device.file_type().is_block_device().then(|| device.rdev())
}

fn names_in(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .map(|entry| entry.file_name().display().to_string())
        .sorted()
        .collect()
}
