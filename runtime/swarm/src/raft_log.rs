//! Reads and verifies a manager's Raft log on disk, without a running Docker.
//!
//! Docker encrypts the contents of the entries, but not their indexes. The format is that of etcd's
//! write-ahead log.

use std::fs;
use std::io;
use std::path::Path;

use crc32c::{crc32c, crc32c_append};
use kit_system::atomic_file::if_exists;

/// Directory of the log in Docker's data directory.
pub(crate) const LOG: &str = "swarm/raft/wal-v3-encrypted";

/// Record types.
const ENTRY: u64 = 2;
const STATE: u64 = 3;
const CHECKSUM: u64 = 4;
const SNAPSHOT: u64 = 5;

/// Reason why Docker could not start from a copy of its Raft files, or would lose changes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RaftError {
    #[error("its Raft snapshot does not match its checksum")]
    Snapshot,
    #[error("its Raft log does not match its checksums")]
    Checksum,
    #[error("its Raft log does not continue its snapshot at entry {0}")]
    Gap(u64),
    #[error("its Raft log is committed up to entry {committed}, and must reach entry {needed}")]
    Behind { committed: u64, needed: u64 },
}

/// Returns the index of the last committed entry in the log of Docker's data directory `directory`.
/// None if there is no log.
///
/// # Errors
/// If a log file cannot be read.
pub fn committed_on_disk(directory: &Path) -> io::Result<Option<u64>> {
    let mut last = None;
    for entry in if_exists(fs::read_dir(directory.join(LOG)))?
        .into_iter()
        .flatten()
    {
        let file = entry?.path();
        if file.extension().is_some_and(|extension| extension == "wal") {
            let bytes = fs::read(&file)
                .map_err(|error| io::Error::other(format!("{}: {error}", file.display())))?;
            last = last.max(last_committed(&bytes));
        }
    }
    Ok(last)
}

/// Returns the highest committed index in the records.
fn last_committed(mut bytes: &[u8]) -> Option<u64> {
    let mut last = None;
    while let Some((record, rest)) = next_record(bytes) {
        bytes = rest;
        let number = match number_field(record, 1) {
            Some(STATE) => 3,
            Some(SNAPSHOT) => 1,
            _ => continue,
        };
        last = last.max(bytes_field(record, 3).and_then(|data| number_field(data, number)));
    }
    last
}

/// Returns the encrypted data of the entries in a log file.
pub(crate) fn entries(mut file: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut checksum = None;
    std::iter::from_fn(move || next_valid(&mut file, &mut checksum))
        .filter(|(kind, _)| *kind == ENTRY)
        .filter_map(|(_, entry)| bytes_field(entry, 4))
}

/// Verifies the newest snapshot and the files of the log, the oldest first. The log must be
/// committed up to the index `needed`.
pub(crate) fn verify<'a>(
    snapshot: Option<&[u8]>,
    log: impl Iterator<Item = &'a [u8]>,
    needed: u64,
) -> Result<(), RaftError> {
    let start = snapshot.map_or(Some(0), snapshot_index);
    let start = start.ok_or(RaftError::Snapshot)?;
    let (mut checksum, mut has_start, mut committed) = (None, false, 0);
    for mut bytes in log {
        while !bytes.is_empty() {
            let (kind, data) = next_valid(&mut bytes, &mut checksum).ok_or(RaftError::Checksum)?;
            let number = |name| number_field(data, name).unwrap_or(0);
            match kind {
                SNAPSHOT => has_start |= number(1) == start,
                STATE => committed = number(3),
                _ => {}
            }
        }
    }
    let needed = needed.max(start);
    match () {
        () if !has_start => Err(RaftError::Gap(start)),
        () if committed < needed => Err(RaftError::Behind { committed, needed }),
        () => Ok(()),
    }
}

/// Returns the index of the last entry in a snapshot file. None if its checksum is wrong.
fn snapshot_index(file: &[u8]) -> Option<u64> {
    let snapshot = bytes_field(file, 2)?;
    let metadata = bytes_field(snapshot, 2)?;
    let is_intact = number_field(file, 1)? == u64::from(crc32c(snapshot));
    number_field(metadata, 2).filter(|_| is_intact)
}

/// Returns the length of the complete records at the start of a log file. Docker may be writing
/// the next one.
pub(crate) fn valid_length(file: &[u8]) -> usize {
    let (mut rest, mut checksum) = (file, None);
    while next_valid(&mut rest, &mut checksum).is_some() {}
    file.len() - rest.len()
}

/// Removes the first record from `bytes` if its checksum is right, and returns its type and data.
/// Each checksum continues that of the record before, also from one file to the next.
fn next_valid<'a>(bytes: &mut &'a [u8], checksum: &mut Option<u32>) -> Option<(u64, &'a [u8])> {
    let (record, rest) = next_record(bytes)?;
    let kind = number_field(record, 1)?;
    let stored = u32::try_from(number_field(record, 2)?).ok()?;
    let data = bytes_field(record, 3).unwrap_or_default();
    let before = checksum.or((kind == CHECKSUM).then_some(stored))?;
    if crc32c_append(before, data) != stored {
        return None;
    }
    (*bytes, *checksum) = (rest, Some(stored));
    Some((kind, data))
}

/// Splits off the first record. None at the end of the log, where the file contains zeros or an
/// incomplete record.
fn next_record(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<8>()?;
    let length = u64::from_le_bytes(*length);
    // The highest byte of the length contains the number of padding bytes.
    let filled = if length >> 63 == 1 {
        length >> 56 & 7
    } else {
        0
    };
    let length = usize::try_from(length & (u64::MAX >> 8))
        .ok()
        .filter(|length| *length > 0)?;
    let record = rest.get(..length)?;
    Some((record, rest.get(length + usize::try_from(filled).ok()?..)?))
}

/// Value of a Protocol Buffers field.
enum Field<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Returns a number in a Protocol Buffers message.
pub(crate) fn number_field(message: &[u8], wanted: u64) -> Option<u64> {
    match field(message, wanted)? {
        Field::Number(number) => Some(number),
        Field::Bytes(_) => None,
    }
}

/// Returns bytes, or another message, in a Protocol Buffers message.
pub(crate) fn bytes_field(message: &[u8], wanted: u64) -> Option<&[u8]> {
    match field(message, wanted)? {
        Field::Bytes(bytes) => Some(bytes),
        Field::Number(_) => None,
    }
}

/// Returns each value of a repeated field.
pub(crate) fn bytes_fields(message: &[u8], wanted: u64) -> impl Iterator<Item = &[u8]> {
    fields(message).filter_map(move |(number, field)| match field {
        Field::Bytes(bytes) if number == wanted => Some(bytes),
        _ => None,
    })
}

fn field(message: &[u8], wanted: u64) -> Option<Field<'_>> {
    fields(message).find_map(|(number, field)| (number == wanted).then_some(field))
}

/// Returns the fields with their numbers, up to the first one of another wire type.
fn fields(mut message: &[u8]) -> impl Iterator<Item = (u64, Field<'_>)> {
    std::iter::from_fn(move || {
        let key = varint(&mut message)?;
        let field = match key & 7 {
            0 => Field::Number(varint(&mut message)?),
            2 => {
                let length = usize::try_from(varint(&mut message)?).ok()?;
                let (bytes, rest) = message.split_at_checked(length)?;
                message = rest;
                Field::Bytes(bytes)
            }
            _ => return None,
        };
        Some((key >> 3, field))
    })
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first()?;
        *bytes = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
pub(crate) mod tests;
