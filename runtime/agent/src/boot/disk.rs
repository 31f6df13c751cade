//! The disk of a member's volume, if the provider only attaches it. It is found independently of
//! its device name, formatted once while it is new and blank, and mounted.

mod content;
mod find;
mod superblock;
#[cfg(test)]
mod tests;
mod tools;
mod watch;

use std::fs;
use std::io::{Seek as _, SeekFrom};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use content::Content;
use find::{AttachedDisk, DevicePaths, SearchResult, UnresponsiveDisks, find};
use itertools::Itertools as _;
use kit_model::{BootDisk, BootDocument, DataDisk};
use kit_planner::{DiskName, DiskStep, disk as decide};
use kit_system::{OperatorError, ResultExt as _, atomic_file, codes};
use rustix::fs::{Dev, major, minor, statvfs};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tools::Check;
pub(super) use tools::wait_for_mkfs;
use watch::{SEARCH_INTERVAL, Watch};

use super::steps::Steps;

/// Timeout for the disk to appear. A cloud attaches it once the machine runs, which may take
/// minutes.
const TIME_LIMIT: Duration = Duration::from_secs(300);

/// File that records which disk was mounted, in the directory of the boot document, on the root
/// disk.
const MOUNTED: &str = "disk.json";

/// Maximum size of this file, in bytes.
const MAX_MOUNTED_BYTES: usize = 4096;

/// Free space below which a warning is reported, in percent.
const LOW_SPACE_PERCENT: u64 = 5;

/// Size of a block group of ext4 with blocks of 4 KiB. A file system may omit an incomplete one.
const BLOCK_GROUP_BYTES: u64 = 128 << 20;

/// A disk and its mount point.
pub(super) struct Disk<'a> {
    disk: &'a BootDisk,
    name: DiskName,
    place: &'a Path,
    memory: PathBuf,
    shown: DevicePaths,
    time_limit: Duration,
    search_interval: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MountedDisk {
    /// Origin of the mount.
    pub(super) how: Outcome,
    pub(super) device: String,
    /// True if the volume grew, and its file system was grown.
    pub(super) grown: bool,
    /// Warnings for the operator.
    pub(super) warnings: Vec<String>,
}

impl MountedDisk {
    /// Reports the result for the disk with this serial number.
    pub(super) fn report(self, serial: &str, steps: &mut Steps<'_>) {
        let label = format!("disk {serial} ({})", self.device);
        for warning in self.warnings {
            steps.warn("boot-disk", warning);
        }
        if self.grown {
            steps.did("boot-disk", format!("grew the file system of {label}"));
        }
        match self.how {
            Outcome::AlreadyMounted => steps.is("boot-disk", format!("{label} is mounted")),
            Outcome::Mounted => steps.did("boot-disk", format!("mounted {label}")),
            Outcome::Formatted => steps.did(
                "boot-disk",
                format!("formatted and mounted the new {label}"),
            ),
        }
    }
}

/// Result of mounting a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// It was mounted before.
    AlreadyMounted,
    /// It was mounted.
    Mounted,
    /// It was new: formatted and mounted.
    Formatted,
}

/// Record of a mounted disk, which is never formatted again.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Mounted {
    serial: String,
    uuid: String,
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
            shown: DevicePaths::of_linux(),
            time_limit: TIME_LIMIT,
            search_interval: SEARCH_INTERVAL,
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

    /// Mounts the disk. `mounted` is true if something is mounted there already, which is then only
    /// checked.
    pub(super) async fn mount(&self, mounted: bool) -> Result<MountedDisk, OperatorError> {
        let mut unresponsive = UnresponsiveDisks::default();
        let (at, copies) = self.wait_for_disk(&mut unresponsive).await?;
        let device_name = at.device.display().to_string();
        let label = format!("disk {} ({device_name})", self.disk.serial);
        let failed = |why: &str| OperatorError::new(codes::NO_VOLUME, format!("{label}: {why}"));
        let copies = copies.iter().map(|copy| {
            format!(
                "{} also has the label {}: it is a copy, and is ignored",
                copy.display_name(),
                self.name.label
            )
        });
        let silent = unresponsive
            .silent()
            .filter(|disk| disk.number != at.number)
            .map(|disk| {
                let seconds = superblock::READ_TIMEOUT.as_secs();
                format!(
                    "{} did not answer within {seconds} s, and is ignored; it may be defective",
                    disk.display_name()
                )
            });
        let mut warnings: Vec<String> = copies.chain(silent).collect();
        if mounted {
            self.check_mounted(&at)?;
            let grown = grow(&device_name, &mut warnings).await;
            warnings.extend(self.low_space_warning());
            return Ok(MountedDisk {
                how: Outcome::AlreadyMounted,
                device: device_name,
                grown,
                warnings,
            });
        }
        if is_read_only(&at) {
            let why = "it is read-only; the provider attached it that way, or it failed: check the kernel's log";
            return Err(failed(why));
        }
        let content = content::observe(&at.device).await;
        let content = content.context(codes::NO_VOLUME, &label)?;
        let was_mounted = self.was_mounted()?;
        let how = match decide(
            self.disk,
            &self.name,
            &content.found,
            content.bytes,
            was_mounted,
        ) {
            DiskStep::Format => Outcome::Formatted,
            DiskStep::Mount => Outcome::Mounted,
            DiskStep::Refuse(why) => return Err(self.refused(&device_name, &why, &content)),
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
        if how == Outcome::Formatted {
            tools::make(&device_name, &self.name.label, &self.name.uuid)
                .await
                .context(codes::NO_VOLUME, &label)?;
        }
        match tools::check(&device_name)
            .await
            .context(codes::NO_VOLUME, &label)?
        {
            Check::Intact => {}
            Check::Damaged(why) => {
                let error = failed(&format!(
                    "its file system is damaged, and was not changed: {why}"
                ));
                return Err(error.with_help(format!(
                    "make a snapshot first; then repair it with `e2fsck -f {device_name}`, and run `kitc boot`"
                )));
            }
        }
        fs::create_dir_all(self.place).context(codes::NO_VOLUME, &label)?;
        tools::mount(&device_name, &self.place.display().to_string())
            .await
            .context(codes::NO_VOLUME, &label)?;
        self.record_mount()?;
        let grown = how == Outcome::Mounted && grow(&device_name, &mut warnings).await;
        warnings.extend(self.low_space_warning());
        Ok(MountedDisk {
            how,
            device: device_name,
            grown,
            warnings,
        })
    }

    /// Waits for the disk. Returns it with its copies.
    async fn wait_for_disk(
        &self,
        unresponsive: &mut UnresponsiveDisks,
    ) -> Result<(AttachedDisk, Vec<AttachedDisk>), OperatorError> {
        let begun = Instant::now();
        let watch = Watch::of(&self.shown.paths(), self.search_interval);
        loop {
            watch.begin();
            let others = match find(&self.shown, self.disk, &self.name.uuid, unresponsive).await {
                SearchResult::One { disk, copies } => return Ok((disk, copies)),
                SearchResult::Many { by, disks } => {
                    let shown = list(&disks);
                    let why = format!(
                        "several disks match {} by {by}: {shown}; none is used",
                        self.disk.serial
                    );
                    return Err(OperatorError::new(codes::WRONG_VOLUME, why)
                        .with_help("nothing was changed; detach the copies"));
                }
                SearchResult::None(others) => others,
            };
            let Some(left) = self
                .time_limit
                .checked_sub(begun.elapsed())
                .filter(|left| !left.is_zero())
            else {
                let (serial, seconds) = (&self.disk.serial, self.time_limit.as_secs());
                let shown = if others.is_empty() {
                    "none".to_owned()
                } else {
                    list(&others)
                };
                let why = format!(
                    "disk {serial} is not attached after {seconds} s; Docker is not started"
                );
                return Err(OperatorError::new(codes::NO_VOLUME, why).with_help(format!(
                    "check that the provider attached {serial} to this machine; its disks: {shown}"
                )));
            };
            watch.changed(left).await;
        }
    }

    /// Checks that the mounted disk is this one.
    fn check_mounted(&self, at: &AttachedDisk) -> Result<(), OperatorError> {
        let (place, device) = (self.place.display(), at.device.display());
        let mounted = fs::metadata(self.place).context(codes::NO_VOLUME, &place)?;
        if mounted.dev() == at.number {
            return Ok(());
        }
        let serial = &self.disk.serial;
        let number = major_and_minor(mounted.dev());
        let why =
            format!("the file system at {place} (device {number}) is not disk {serial} ({device})");
        Err(OperatorError::new(codes::WRONG_VOLUME, why)
            .with_help(format!("check /etc/fstab, unmount {place}, and run `kitc boot`, which mounts the disk itself")))
    }

    fn refused(&self, device: &str, why: &str, content: &Content) -> OperatorError {
        let error = format!("cannot use disk {} ({device}): {why}", self.disk.serial);
        let help = match &content.copy {
            Some(copy) if copy.uuid == self.name.uuid => format!(
                "nothing was changed; make a snapshot first, then restore the superblock with `e2fsck -b {} -B {} {device}`, and run \
                 `kitc boot`",
                copy.block, copy.block_bytes
            ),
            _ => "nothing was changed; check to which machine the disk belongs".to_owned(),
        };
        OperatorError::new(codes::WRONG_VOLUME, error).with_help(help)
    }

    fn low_space_warning(&self) -> Option<String> {
        const MIB: u64 = 1 << 20;
        let space = statvfs(self.place).ok()?;
        let (all, free) = (
            space.f_blocks.saturating_mul(space.f_frsize),
            space.f_bavail.saturating_mul(space.f_frsize),
        );
        (free < all / 100 * LOW_SPACE_PERCENT).then(|| {
            let (serial, free, all) = (&self.disk.serial, free / MIB, all / MIB);
            format!("disk {serial} is nearly full: {free} MiB of {all} MiB free; Docker fails without space")
        })
    }

    /// True if this machine mounted this disk in an earlier boot.
    fn was_mounted(&self) -> Result<bool, OperatorError> {
        let bytes =
            atomic_file::read_limited(&self.memory, MAX_MOUNTED_BYTES).at_path(&self.memory)?;
        // An unreadable record was never completed, so the disk was not mounted.
        let record = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Ok(record == Some(self.mounted()))
    }

    fn record_mount(&self) -> Result<(), OperatorError> {
        if self.was_mounted()? {
            return Ok(());
        }
        let bytes = serde_json::to_vec(&self.mounted()).at_path(&self.memory)?;
        atomic_file::replace(&self.memory, &bytes).at_path(&self.memory)
    }

    fn mounted(&self) -> Mounted {
        Mounted {
            serial: self.disk.serial.clone(),
            uuid: self.name.uuid.clone(),
        }
    }
}

/// Grows a mounted file system to the size of its device. An error is only a warning: the member
/// works with the former size.
async fn grow(device: &str, warnings: &mut Vec<String>) -> bool {
    tools::grow(device).await.unwrap_or_else(|why| {
        warnings.push(format!("the file system on {device} cannot grow: {why}"));
        false
    })
}

/// Returns the bytes by which the file system that is mounted at `place` could grow. None if it
/// fills its disk, or if the disk cannot be read.
pub(super) fn room_to_grow(place: &Path) -> Option<u64> {
    let number = fs::metadata(place).ok()?.dev();
    let is_its_disk = |entry: &fs::DirEntry| {
        let metadata = entry.metadata();
        metadata.is_ok_and(|it| it.file_type().is_block_device() && it.rdev() == number)
    };
    let devices = fs::read_dir(DevicePaths::of_linux().dev).ok()?;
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

fn list(disks: &[AttachedDisk]) -> String {
    disks.iter().map(AttachedDisk::display_name).join(", ")
}
