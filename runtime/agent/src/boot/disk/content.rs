//! Content of a disk. If `blkid` finds nothing, the disk is also read.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use kit_planner::FoundDisk;
use kit_swarm::CommandError;
use thiserror::Error;
use tokio::time::timeout;

use super::superblock::{self, Backup};
use super::tools::{TIME_LIMIT, probe};

/// Number of bytes that are read at the beginning and at the end of a disk, where partition tables
/// and file systems have their signatures.
const EDGE_BYTES: u64 = 16 << 20;

/// Number and size of the samples in between.
const SAMPLES: u64 = 256;
const SAMPLE_BYTES: u64 = 64 << 10;

/// Content and size of a disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Content {
    pub(super) found: FoundDisk,
    pub(super) bytes: u64,
    /// Size of its ext4 file system, if it has one.
    pub(super) file_system_bytes: Option<u64>,
    /// The superblock copy that was found, if the first superblock is missing.
    pub(super) copy: Option<Backup>,
}

/// Reason why the content of a disk is unknown.
#[derive(Debug, Error)]
pub(super) enum ContentError {
    #[error(transparent)]
    Probe(#[from] CommandError),
    #[error("it cannot be read: {0}")]
    Read(#[source] io::Error),
    #[error("it cannot be read: the disk does not answer")]
    Timeout,
    #[error(transparent)]
    Reader(#[from] tokio::task::JoinError),
}

pub(super) async fn observe(device: &Path) -> Result<Content, ContentError> {
    let probed = probe(&device.display().to_string()).await?;
    let value = |name: &str| {
        let line = probed
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        line.unwrap_or_default().to_owned()
    };
    let kinds = [value("TYPE"), value("PTTYPE"), value("USAGE")];
    let signed = kinds.into_iter().find(|kind| !kind.is_empty());
    let signed = signed.map(|kind| FoundDisk::Signed {
        kind,
        label: value("LABEL"),
        uuid: value("UUID"),
    });
    let probe_result = signed.or_else(|| (!probed.trim().is_empty()).then_some(FoundDisk::Written));
    // A defective disk may block its reader in the kernel, so it is read in another thread.
    let path = device.to_owned();
    let read = tokio::task::spawn_blocking(move || read(&path, probe_result));
    let read = timeout(TIME_LIMIT, read)
        .await
        .map_err(|_| ContentError::Timeout)?;
    read?.map_err(ContentError::Read)
}

/// Reads the disk. `probe_result` is the result of `blkid`.
fn read(device: &Path, probe_result: Option<FoundDisk>) -> io::Result<Content> {
    let mut file = File::open(device)?;
    let bytes = file.seek(SeekFrom::End(0))?;
    let (found, copy) = match probe_result {
        Some(found) => (found, None),
        None if is_blank(&mut file, bytes)? => (FoundDisk::Blank, None),
        None => match superblock::copy_in(&file, bytes)? {
            Some(copy) => (
                FoundDisk::DamagedSuperblock {
                    uuid: copy.uuid.clone(),
                },
                Some(copy),
            ),
            None => (FoundDisk::Written, None),
        },
    };
    let file_system_bytes = superblock::bytes_of(&file)?;
    Ok(Content {
        found,
        bytes,
        file_system_bytes,
        copy,
    })
}

/// True if all bytes that are read are zero. A small device is read completely.
fn is_blank(file: &mut File, length: u64) -> io::Result<bool> {
    let edge = EDGE_BYTES.min(length);
    let mut samples = vec![(0, edge), (length - edge, edge)];
    samples.extend((1..SAMPLES).map(|number| (length / SAMPLES * number, SAMPLE_BYTES)));
    // Superblock copies of a file system whose beginning was overwritten.
    samples.extend(
        superblock::backups(length)
            .into_iter()
            .map(|copy| (copy.offset(), SAMPLE_BYTES)),
    );
    for (from, bytes) in samples {
        file.seek(SeekFrom::Start(from))?;
        let mut sample = Vec::new();
        file.by_ref().take(bytes).read_to_end(&mut sample)?;
        if sample.iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::fs::OpenOptions;
    use std::os::unix::fs::FileExt as _;

    use super::*;

    /// `blkid` of util-linux 2.41 (Debian 13) finds no file system if the checksum of the
    /// superblock is wrong; that of 2.38 finds ext4. `e2fsck` repairs it without loss.
    #[test]
    fn damaged_superblock_is_no_blank_disk() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("disk");
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .open(&path)
            .unwrap();
        file.set_len(64 << 20).unwrap();
        let made = std::process::Command::new("mkfs.ext4")
            .args(["-q", "-F"])
            .arg(&path)
            .status()
            .unwrap();
        assert!(made.success());
        // The superblock is at 1024, and 1024 bytes long.
        file.write_all_at(&[0; 512], 1536).unwrap();
        let found = read(&path, None).unwrap().found;
        assert_matches!(found, FoundDisk::DamagedSuperblock { .. });
    }
}
