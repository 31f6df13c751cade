//! The disk of a member's volume, if the provider only attaches it. It is found independently of
//! its device name, formatted once while it is new and blank, and mounted.

mod content;
mod find;
mod superblock;
#[cfg(test)]
mod tests;
mod tools;

use std::collections::BTreeSet;
use std::fs;
use std::io::{Seek as _, SeekFrom};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use content::Content;
use find::AttachedDisk;
use itertools::Itertools as _;
use kit_model::{BootDisk, BootDocument, DataDisk, DiskFacts, Kitc, Usage};
use kit_planner::{DiskName, DiskStep, disk as decide};
use kit_system::atomic_file;
use kit_system::mounts::is_mounted;
use rustix::fs::{Dev, major, minor};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use tools::Check;
pub(super) use tools::wait_for_mkfs;

use super::steps::Steps;
use crate::error::{BootError, ErrorKind, ResultExt as _};

/// Timeout for the disk to appear. A cloud attaches it once the machine runs, which may take
/// minutes.
const TIME_LIMIT: Duration = Duration::from_secs(300);

/// Interval between searches for it.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

/// Kind of the events.
const KIND: &str = "boot-disk";

/// File that records which disk was mounted, in the directory of the boot document, on the root
/// disk.
const MOUNTED: &str = "disk.json";

/// Maximum size of this file, in bytes.
const MAX_MOUNTED_BYTES: usize = 4096;

/// Free space below which a warning is reported, in percent.
const LOW_SPACE_PERCENT: u64 = 5;

/// Size of a block group of ext4 with blocks of 4 KiB. A file system may omit an incomplete one.
const BLOCK_GROUP_BYTES: u64 = 128 << 20;

/// Contents of the file [`MOUNTED`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct MountRecord {
    /// Serial number of the disk.
    serial: String,
    /// UUID of its file system.
    uuid: String,
}

/// A disk and its mount point.
pub(super) struct Disk<'a> {
    disk: &'a BootDisk,
    name: DiskName,
    place: &'a Path,
    memory: PathBuf,
    /// Directory with `dev` and `sys`.
    root: &'a Path,
    time_limit: Duration,
}

impl<'a> Disk<'a> {
    /// Returns the disk of the machine with the boot document `document` at `path`.
    pub(super) fn of(
        document: &BootDocument,
        path: &Path,
        disk: &'a BootDisk,
        place: &'a Path,
    ) -> Self {
        Self {
            disk,
            name: DiskName::of(&document.uid, &document.address),
            place,
            memory: path.with_file_name(MOUNTED),
            root: Path::new("/"),
            time_limit: TIME_LIMIT,
        }
    }

    /// Returns the disk of the member's data volume.
    pub(super) fn of_data(document: &BootDocument, path: &Path, data: &'a DataDisk) -> Self {
        Self {
            name: DiskName::of(&document.uid, &document.address.data_volume()),
            memory: path.with_file_name(format!("data-{MOUNTED}")),
            ..Self::of(document, path, &data.disk, Path::new(&data.mount))
        }
    }

    /// Mounts the disk, or checks the one that is mounted. Its file system grows with the volume.
    pub(super) async fn mount(&self, steps: &mut Steps<'_>) -> Result<(), BootError> {
        let mut unresponsive = BTreeSet::new();
        let at = self.wait_for_disk(&mut unresponsive).await?;
        self.warn_of_other_disks(&at, &mut unresponsive, steps)
            .await;
        let device = at.device.display().to_string();
        let label = format!("disk {} ({device})", self.disk.serial);
        let mut is_new = false;
        if is_mounted(self.place).context(ErrorKind::NoVolume, &label)? {
            self.check_mounted(&at)?;
            steps.is(KIND, format!("{label} is mounted"));
        } else {
            is_new = self.needs_format(&at, &label).await?;
            if is_new {
                tools::make(&device, &self.name.label, &self.name.uuid)
                    .await
                    .context(ErrorKind::NoVolume, &label)?;
                steps.did(KIND, format!("formatted the new {label}"));
            }
            if let Check::Damaged(why) = tools::check(&device)
                .await
                .context(ErrorKind::NoVolume, &label)?
            {
                let why =
                    format!("{label}: its file system is damaged, and was not changed: {why}");
                return Err(BootError::new(ErrorKind::NoVolume, why).with_help(format!(
                    "make a snapshot first; then repair it with `e2fsck -f {device}`, and run `{}`",
                    Kitc::Boot
                )));
            }
            fs::create_dir_all(self.place).context(ErrorKind::NoVolume, &label)?;
            tools::mount(&device, &self.place.display().to_string())
                .await
                .context(ErrorKind::NoVolume, &label)?;
            self.record_mount()?;
            steps.did(KIND, format!("mounted {label}"));
        }
        let has_grown = match is_new {
            true => Ok(false),
            false => tools::grow(&device).await,
        };
        match has_grown {
            Ok(true) => steps.did(KIND, format!("grew the file system of {label}")),
            Ok(false) => {}
            // The member works with the former size.
            Err(why) => steps.warn(
                KIND,
                format!("the file system on {device} cannot grow: {why}"),
            ),
        }
        if let Some(warning) = self.low_space_warning() {
            steps.warn(KIND, warning);
        }
        Ok(())
    }

    /// Returns true for a new and blank disk, and false for one with the member's file system.
    /// Refuses any other.
    async fn needs_format(&self, at: &AttachedDisk, label: &str) -> Result<bool, BootError> {
        let failed = |why: &str| BootError::new(ErrorKind::NoVolume, format!("{label}: {why}"));
        if is_read_only(at) {
            let why = "it is read-only; the provider attached it that way, or it failed: check the kernel's log";
            return Err(failed(why));
        }
        let content = content::observe(&at.device).await;
        let content = content.context(ErrorKind::NoVolume, label)?;
        let was_mounted = self.was_mounted()?;
        let is_blank = match decide(
            self.disk,
            &self.name,
            &content.found,
            content.bytes,
            was_mounted,
        ) {
            DiskStep::Format => true,
            DiskStep::Mount => false,
            DiskStep::Refuse(why) => return Err(self.refused(at, &why, &content)),
        };
        if let Some(whole) = content
            .file_system_bytes
            .filter(|whole| *whole > content.bytes)
        {
            let why = format!(
                "it is truncated: its file system has {whole} bytes, the disk only {}",
                content.bytes
            );
            return Err(failed(&why).with_help(
                "nothing was changed; check that the provider attached the complete volume",
            ));
        }
        Ok(is_blank)
    }

    /// Warns of copies of the disk `at`, and of disks that do not answer. Kit uses neither, but a
    /// mount by label could choose the copy, and a defective disk blocks tools such as `blkid`.
    async fn warn_of_other_disks(
        &self,
        at: &AttachedDisk,
        unresponsive: &mut BTreeSet<u64>,
        steps: &mut Steps<'_>,
    ) {
        let mut others = find::disks(self.root, self.disk);
        others.retain(|disk| disk.number != at.number);
        for copy in find::with_uuid(others.iter().collect(), &self.name.uuid, unresponsive).await {
            let (copy, serial) = (copy.display_name(), &self.disk.serial);
            let warning = format!("{copy} is a copy of disk {serial}, and is ignored; detach it");
            steps.warn(KIND, warning);
        }
        others.retain(|disk| unresponsive.contains(&disk.number));
        for disk in others {
            let (disk, seconds) = (disk.display_name(), superblock::READ_TIMEOUT.as_secs());
            let warning = format!(
                "{disk} did not answer within {seconds} s, and is ignored; it may be defective"
            );
            steps.warn(KIND, warning);
        }
    }

    async fn wait_for_disk(
        &self,
        unresponsive: &mut BTreeSet<u64>,
    ) -> Result<AttachedDisk, BootError> {
        let (serial, begun) = (&self.disk.serial, Instant::now());
        loop {
            let disks = find::disks(self.root, self.disk);
            let (by, found) = find::matches(&disks, self.disk, &self.name.uuid, unresponsive).await;
            match found[..] {
                [disk] => return Ok(disk.clone()),
                [] if begun.elapsed() < self.time_limit => sleep(SEARCH_INTERVAL).await,
                [] => {
                    let seconds = self.time_limit.as_secs();
                    let why = format!(
                        "disk {serial} is not attached after {seconds} s; Docker is not started"
                    );
                    return Err(BootError::new(ErrorKind::NoVolume, why).with_help(format!(
                        "check that the provider attached {serial} to this machine; its disks: [{}]",
                        disks.iter().map(AttachedDisk::display_name).join(", ")
                    )));
                }
                _ => {
                    let found = found.into_iter().map(AttachedDisk::display_name).join(", ");
                    let why =
                        format!("several disks match {serial} by {by}: {found}; none is used");
                    return Err(BootError::new(ErrorKind::WrongVolume, why)
                        .with_help("nothing was changed; detach the copies"));
                }
            }
        }
    }

    /// Checks that the mounted disk is this one.
    fn check_mounted(&self, at: &AttachedDisk) -> Result<(), BootError> {
        let (place, device) = (self.place.display(), at.device.display());
        let mounted = fs::metadata(self.place).context(ErrorKind::NoVolume, &place)?;
        if mounted.dev() == at.number {
            return Ok(());
        }
        let serial = &self.disk.serial;
        let number = major_and_minor(mounted.dev());
        let why =
            format!("the file system at {place} (device {number}) is not disk {serial} ({device})");
        Err(
            BootError::new(ErrorKind::WrongVolume, why).with_help(format!(
                "check /etc/fstab, unmount {place}, and run `{}`, which mounts the disk itself",
                Kitc::Boot
            )),
        )
    }

    fn refused(&self, at: &AttachedDisk, why: &str, content: &Content) -> BootError {
        let device = at.device.display();
        let error = format!("cannot use disk {} ({device}): {why}", self.disk.serial);
        let help = match &content.copy {
            Some(copy) if copy.uuid == self.name.uuid => format!(
                "nothing was changed; make a snapshot first, then restore the superblock with `e2fsck -b {} -B {} {device}`, and run \
                 `{}`",
                copy.block,
                copy.block_bytes,
                Kitc::Boot
            ),
            _ => "nothing was changed; check to which machine the disk belongs".to_owned(),
        };
        BootError::new(ErrorKind::WrongVolume, error).with_help(help)
    }

    fn low_space_warning(&self) -> Option<String> {
        const MIB: u64 = 1 << 20;
        let Usage { total, free } = usage(self.place)?.bytes;
        (free < total / 100 * LOW_SPACE_PERCENT).then(|| {
            let (serial, free, total) = (&self.disk.serial, free / MIB, total / MIB);
            format!("disk {serial} is nearly full: {free} MiB of {total} MiB free; Docker fails without space")
        })
    }

    /// True if this machine mounted this disk in an earlier boot.
    fn was_mounted(&self) -> Result<bool, BootError> {
        let bytes =
            atomic_file::read_limited(&self.memory, MAX_MOUNTED_BYTES).at_path(&self.memory)?;
        // An unreadable record was never completed, so the disk was not mounted.
        let record = bytes.and_then(|bytes| serde_json::from_slice::<MountRecord>(&bytes).ok());
        Ok(record == Some(self.mounted()))
    }

    fn record_mount(&self) -> Result<(), BootError> {
        if self.was_mounted()? {
            return Ok(());
        }
        let bytes = serde_json::to_vec(&self.mounted()).expect("two strings are valid JSON");
        atomic_file::replace(&self.memory, &bytes).at_path(&self.memory)
    }

    /// Returns the record of a mounted disk, which is never formatted again.
    fn mounted(&self) -> MountRecord {
        MountRecord {
            serial: self.disk.serial.clone(),
            uuid: self.name.uuid.clone(),
        }
    }
}

/// Returns the usage of the file system at `path`, as `df` counts it.
pub(crate) fn usage(path: &Path) -> Option<DiskFacts> {
    let stat = rustix::fs::statvfs(path).ok()?;
    let used = stat.f_blocks.saturating_sub(stat.f_bfree);
    Some(DiskFacts {
        path: path.display().to_string(),
        bytes: Usage {
            total: (used + stat.f_bavail).saturating_mul(stat.f_frsize),
            free: stat.f_bavail.saturating_mul(stat.f_frsize),
        },
        inodes: Usage {
            total: stat.f_files,
            free: stat.f_favail,
        },
    })
}

/// Returns the bytes by which the file system that is mounted at `place` could grow. None if it
/// fills its disk, or if the disk cannot be read.
pub(crate) fn room_to_grow(place: &Path) -> Option<u64> {
    let number = fs::metadata(place).ok()?.dev();
    let is_its_disk = |entry: &fs::DirEntry| {
        let metadata = entry.metadata();
        metadata.is_ok_and(|it| it.file_type().is_block_device() && it.rdev() == number)
    };
    let devices = fs::read_dir("/dev").ok()?;
    let mut disk = fs::File::open(devices.flatten().find(is_its_disk)?.path()).ok()?;
    // The kernel keeps the superblock of a mounted file system in memory, so a defective disk does
    // not block this read.
    let file_system_bytes = superblock::bytes_of(&disk).ok()??;
    let disk_bytes = disk.seek(SeekFrom::End(0)).ok()?;
    Some(disk_bytes.saturating_sub(file_system_bytes)).filter(|bytes| *bytes >= BLOCK_GROUP_BYTES)
}

/// Returns a device number as the kernel prints it, such as `259:0`.
fn major_and_minor(number: u64) -> String {
    // `Dev` has 32 bits on macOS.
    format!("{}:{}", major(number as Dev), minor(number as Dev))
}

/// True if the kernel reports the disk as read-only.
fn is_read_only(at: &AttachedDisk) -> bool {
    let path = format!("/sys/dev/block/{}/ro", major_and_minor(at.number));
    fs::read_to_string(path).is_ok_and(|printed| printed.trim() == "1")
}
