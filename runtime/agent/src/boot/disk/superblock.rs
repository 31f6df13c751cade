//! Superblock of an ext4 file system and its backup copies. Only the UUID and the size are read.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use kit_swarm::{CommandError, output_within};

/// Size of a superblock, and offset of the first one, in bytes.
const BYTES: usize = 1024;
const FIRST: u64 = 1024;

/// Offsets of the magic number and the UUID in a superblock.
const MAGIC: (usize, [u8; 2]) = (0x38, [0x53, 0xef]);
const UUID: std::ops::Range<usize> = 0x68..0x78;

/// Offsets of the block count (lower half), the block size, the feature flags and the block count
/// (upper half).
const BLOCKS_AT: (usize, usize, usize, usize) = (0x04, 0x18, 0x60, 0x150);
const HAS_UPPER_HALF: u32 = 0x80;

/// Possible block sizes, in bytes.
const BLOCKS: [u64; 3] = [4096, 1024, 2048];

/// Backup copy of a superblock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Backup {
    /// UUID of the file system.
    pub(super) uuid: String,
    /// Number of its block.
    pub(super) block: u64,
    /// Block size in bytes.
    pub(super) block_bytes: u64,
}

impl Backup {
    /// Returns its offset in bytes.
    pub(super) const fn offset(&self) -> u64 {
        self.block * self.block_bytes
    }
}

/// Timeout for reading the first bytes of a disk. A healthy disk needs milliseconds. A defective
/// one can block its reader in the kernel forever.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// The disk did not answer in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NoAnswer;

/// Returns the UUID of the file system on a device, from its first superblock. None without a file
/// system, or if it cannot be read. A child process reads it: a thread that is blocked in the
/// kernel would prevent this process from exiting.
pub(super) async fn uuid_of(
    device: &Path,
    time_limit: Duration,
) -> Result<Option<String>, NoAnswer> {
    let (length, device) = (
        (FIRST as usize + BYTES).to_string(),
        device.to_string_lossy(),
    );
    let bytes = match output_within(time_limit, &["head", "-c", &length, &device]).await {
        Err(CommandError::Timeout(..)) => return Err(NoAnswer),
        read => read.map(|output| output.stdout).unwrap_or_default(),
    };
    let superblock = bytes
        .get(FIRST as usize..)
        .and_then(|bytes| bytes.get(..BYTES));
    Ok(superblock
        .filter(|bytes| is_superblock(bytes))
        .and_then(uuid_in))
}

/// Returns the size of the file system on a device, from its first superblock. None without a file
/// system.
pub(super) fn bytes_of(file: &File) -> io::Result<Option<u64>> {
    Ok(superblock_at(file, FIRST)?.and_then(|superblock| bytes_in(&superblock)))
}

/// Finds a backup copy of a superblock on a device of this length.
pub(super) fn copy_in(file: &File, length: u64) -> io::Result<Option<Backup>> {
    for mut copy in backups(length) {
        let uuid = superblock_at(file, copy.offset())?.and_then(|superblock| uuid_in(&superblock));
        if let Some(uuid) = uuid {
            copy.uuid = uuid;
            return Ok(Some(copy));
        }
    }
    Ok(None)
}

/// Returns the possible positions of backup copies on a device of this length: the start of block
/// group 1, and of the groups that are powers of 3, 5 and 7. A group has as many blocks as a block
/// has bits.
pub(super) fn backups(length: u64) -> Vec<Backup> {
    let mut backups = Vec::new();
    for block_bytes in BLOCKS {
        let blocks = length / block_bytes;
        let in_group = block_bytes * 8;
        // With blocks of 1 KiB, block 0 is reserved for the boot loader.
        let first = u64::from(block_bytes == 1024);
        let mut groups = vec![1];
        for base in [3_u64, 5, 7] {
            groups.extend(
                std::iter::successors(Some(base), |group| group.checked_mul(base)).take_while(
                    |group| {
                        group
                            .checked_mul(in_group)
                            .is_some_and(|block| block < blocks)
                    },
                ),
            );
        }
        groups.sort_unstable();
        backups.extend(groups.into_iter().map(|group| Backup {
            uuid: String::new(),
            block: group * in_group + first,
            block_bytes,
        }));
    }
    backups.retain(|copy| copy.offset() + BYTES as u64 <= length);
    backups
}

fn superblock_at(file: &File, place: u64) -> io::Result<Option<[u8; BYTES]>> {
    let mut bytes = [0; BYTES];
    match file.read_exact_at(&mut bytes, place) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        other => other?,
    }
    Ok(is_superblock(&bytes).then_some(bytes))
}

fn is_superblock(bytes: &[u8]) -> bool {
    let (at, magic) = MAGIC;
    bytes.get(at..at + magic.len()) == Some(&magic)
}

fn uuid_in(superblock: &[u8]) -> Option<String> {
    Some(
        uuid::Uuid::from_slice(superblock.get(UUID)?)
            .ok()?
            .to_string(),
    )
}

fn bytes_in(superblock: &[u8]) -> Option<u64> {
    let number = |at: usize| {
        Some(u32::from_le_bytes(
            superblock.get(at..at + 4)?.try_into().ok()?,
        ))
    };
    let (count, size, features, upper) = BLOCKS_AT;
    let upper = if number(features)? & HAS_UPPER_HALF == 0 {
        0
    } else {
        number(upper)?
    };
    let blocks = u64::from(upper) << 32 | u64::from(number(count)?);
    // The size is stored as a power of two, in KiB.
    blocks.checked_mul(1024_u64.checked_shl(number(size)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reading_a_blocked_disk_times_out() {
        let directory = tempfile::tempdir().unwrap();
        // Opening a FIFO blocks until another process writes to it.
        let silent = directory.path().join("silent");
        let made = std::process::Command::new("mkfifo")
            .arg(&silent)
            .status()
            .unwrap();
        assert!(made.success());
        assert_eq!(
            uuid_of(&silent, Duration::from_millis(50)).await,
            Err(NoAnswer)
        );
        let mut bytes = vec![0; 4096];
        let (at, magic) = MAGIC;
        bytes[BYTES + at..BYTES + at + 2].copy_from_slice(&magic);
        bytes[BYTES + UUID.start..BYTES + UUID.end].copy_from_slice(&[0xab; 16]);
        let other = directory.path().join("other");
        let time_limit = Duration::from_secs(3600);
        std::fs::write(&other, &bytes).unwrap();
        let uuid = "abababab-abab-abab-abab-abababababab".to_owned();
        assert_eq!(uuid_of(&other, time_limit).await, Ok(Some(uuid)));
        // Too short, without the magic number, and missing.
        std::fs::write(&other, &bytes[..2047]).unwrap();
        assert_eq!(uuid_of(&other, time_limit).await, Ok(None));
        std::fs::write(&other, vec![0; 4096]).unwrap();
        assert_eq!(uuid_of(&other, time_limit).await, Ok(None));
        assert_eq!(
            uuid_of(&directory.path().join("none"), time_limit).await,
            Ok(None)
        );
    }

    #[test]
    fn backup_positions_match_mke2fs() {
        let of = |length, size| {
            let backups = backups(length)
                .into_iter()
                .filter(|copy| copy.block_bytes == size);
            backups.map(|copy| copy.block).collect::<Vec<_>>()
        };
        // From the output of `mke2fs -n`.
        assert_eq!(
            of(4 << 30, 4096),
            [32768, 98_304, 163_840, 229_376, 294_912, 819_200, 884_736]
        );
        assert_eq!(of(64 << 20, 1024), [8193, 24577, 40961, 57345]);
        assert!(backups(0).is_empty() && backups(1 << 20).is_empty());
    }
}
