//! Finds the disk of a member among those of its machine: by its serial number, by the UUID of the
//! file system that Kit created on it, or by its device name if the machine shows no serial
//! numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use futures_util::future::join_all;
use itertools::Itertools as _;
use kit_model::BootDisk;

use super::superblock;

/// Prefixes of device names that are never volumes of a provider, such as loop devices, RAM disks
/// and CD drives.
const OTHER_DEVICES: [&str; 9] = [
    "loop", "ram", "zram", "dm-", "md", "nbd", "sr", "fd", "mtdblock",
];

/// Directories below the root in which a machine lists its disks: links by ID, attributes of block
/// devices, and device files.
const BY_ID: &str = "dev/disk/by-id";
const BLOCK: &str = "sys/class/block";
const DEV: &str = "dev";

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

/// Returns those of `disks` that match `wanted`, whose file system has this UUID, and the property
/// by which they match.
///
/// `unresponsive` has the numbers of the disks that did not answer. They are not read again,
/// because each attempt leaves a blocked process.
pub(super) async fn matches<'a>(
    disks: &'a [AttachedDisk],
    wanted: &BootDisk,
    uuid: &str,
    unresponsive: &mut BTreeSet<u64>,
) -> (&'static str, Vec<&'a AttachedDisk>) {
    let by_serial = Vec::from_iter(disks.iter().filter(|disk| disk.is(&wanted.serial)));
    if !by_serial.is_empty() {
        return ("its serial", by_serial);
    }
    // A disk with another serial number is another disk, even if its UUID matches.
    let mut anonymous = Vec::from_iter(disks.iter().filter(|disk| disk.is_anonymous()));
    let by_label = with_uuid(anonymous.clone(), uuid, unresponsive).await;
    if !by_label.is_empty() {
        return ("its label", by_label);
    }
    let names = names_of(wanted);
    anonymous.retain(|disk| names.iter().any(|name| disk.device.ends_with(name)));
    ("its device name", anonymous)
}

/// Returns those of `disks` whose file system has this UUID. `unresponsive` is as for [`matches()`].
/// Reads all disks at once, so that several defective ones delay the boot by only one timeout.
pub(super) async fn with_uuid<'a>(
    mut disks: Vec<&'a AttachedDisk>,
    uuid: &str,
    unresponsive: &mut BTreeSet<u64>,
) -> Vec<&'a AttachedDisk> {
    disks.retain(|disk| !unresponsive.contains(&disk.number));
    let reads = Vec::from_iter(
        disks
            .iter()
            .map(|disk| superblock::uuid_of(&disk.device, superblock::READ_TIMEOUT)),
    );
    let answers = join_all(reads).await;
    let mut matching = Vec::new();
    for (disk, answer) in disks.into_iter().zip(answers) {
        match answer {
            Ok(found) => matching.extend((found.as_deref() == Some(uuid)).then_some(disk)),
            Err(superblock::NoAnswer) => drop(unresponsive.insert(disk.number)),
        }
    }
    matching
}

/// Returns all disks, but no partitions, sorted by device path. Includes devices with a name under
/// which `wanted` may be attached.
pub(super) fn disks(root: &Path, wanted: &BootDisk) -> Vec<AttachedDisk> {
    let [by_id, block, dev] = [BY_ID, BLOCK, DEV].map(|directory| root.join(directory));
    let mut by_number: BTreeMap<u64, AttachedDisk> = BTreeMap::new();
    let mut names = names_in(&block);
    names.retain(|name| {
        !OTHER_DEVICES.iter().any(|kind| name.starts_with(kind))
            && !block.join(name).join("partition").exists()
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
            .map(|file| fs::read_to_string(block.join(&name).join(file)));
        let mut serials = serials
            .into_iter()
            .flatten()
            .map(|serial| serial.trim().to_owned());
        add(
            dev.join(&name),
            serials.find(|serial| !serial.is_empty()),
            None,
        );
    }
    for id in names_in(&by_id) {
        // Partitions have the name of their disk with a numeric suffix.
        let of_partition = id
            .rsplit_once("-part")
            .is_some_and(|(_, number)| number.bytes().all(|it| it.is_ascii_digit()));
        let device = fs::canonicalize(by_id.join(&id))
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
