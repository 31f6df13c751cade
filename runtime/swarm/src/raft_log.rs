//! Reads the committed index from a manager's Raft log on disk, without a running Docker.
//!
//! Docker encrypts the contents of the entries, but not their indexes. The format is that of etcd's
//! write-ahead log.

use std::fs;
use std::io;
use std::path::Path;

/// Directory of the log in Docker's data directory.
const LOG: &str = "swarm/raft/wal-v3-encrypted";

/// Record types.
const STATE: u64 = 3;
const SNAPSHOT: u64 = 5;

/// Returns the index of the last committed entry in the log of Docker's data directory `directory`.
/// None if there is no log.
///
/// # Errors
/// If a log file cannot be read.
pub fn committed_on_disk(directory: &Path) -> io::Result<Option<u64>> {
    let entries = match fs::read_dir(directory.join(LOG)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        entries => entries?,
    };
    let mut last = None;
    for entry in entries {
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
        let number = match field(record, 1).and_then(Field::number) {
            Some(STATE) => 3,
            Some(SNAPSHOT) => 1,
            _ => continue,
        };
        let data = field(record, 3).and_then(Field::bytes);
        last = last.max(
            data.and_then(|data| field(data, number))
                .and_then(Field::number),
        );
    }
    last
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
#[derive(Clone, Copy)]
enum Field<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

impl<'a> Field<'a> {
    fn number(self) -> Option<u64> {
        if let Self::Number(number) = self {
            Some(number)
        } else {
            None
        }
    }

    fn bytes(self) -> Option<&'a [u8]> {
        if let Self::Bytes(bytes) = self {
            Some(bytes)
        } else {
            None
        }
    }
}

/// Returns a field of a Protocol Buffers message.
fn field(mut message: &[u8], wanted: u64) -> Option<Field<'_>> {
    while !message.is_empty() {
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
        if key >> 3 == wanted {
            return Some(field);
        }
    }
    None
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
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    /// Start of a log written by Docker 20.10: two entries, each followed by a record that commits
    /// it.
    const LOG_OF_DOCKER: &str = "BAAAAAAAAIQIBBAAAAAAAEYAAAAAAACCCAEQ5/Pz0wgaPAj42N/p4fL/1z4SGTVrOXRudmZhZnVtemJ4eDRoaHg1aHBvbXEaEzE5OC4x\
        OS4xNTYuMTAxOjIzNzciAAAADgAAAAAAAIIIBRCltomdBxoECAAQAAAAjQAAAAAAAIMIAhCvu4G+CxqCAQgBEAEYASJ6CAESXKRjI8z7\
        dYdg+M17XUZUFo3WtOr28aiO6VmgOD9aOQmJK5sCxMkDnRPQR5sIq3pzddjGZV8La7AFYTwEiDAadcY2rn2hC9sN1LjtwqcEkvvgc2LD\
        cjzWehe/To4dGhg0ToYfwh9bAZw3oGeXahhbh17PYka0SSEAAAAQAAAAAAAAAAgDEMu4ntkPGgYIARAAGAFAAAAAAAAAAAgCEJOKxOoG\
        GjYIABACGAIiLggBEhDA9V+r/yjHLsekAcBlw1KSGhiZwK+6NLgV2Jhxn0g8runpqGyDpU8XxIcYAAAAAAAAAAgDEIWq3JENGg4IAhD4\
        2N/p4fL/1z4YAg==";

    #[test]
    fn committed_entries_are_counted_without_a_key() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join(LOG);
        let committed = || committed_on_disk(directory.path()).unwrap();
        assert_eq!(committed(), None);
        fs::create_dir_all(&log).unwrap();
        assert_eq!(committed(), None);
        let whole = STANDARD.decode(LOG_OF_DOCKER).unwrap();
        // The last record is incomplete: its entry is in the log, but not known to be committed.
        fs::write(
            log.join("0000000000000000-0000000000000000.wal"),
            &whole[..whole.len() - 8],
        )
        .unwrap();
        assert_eq!(committed(), Some(1));
        fs::write(log.join("1.tmp"), &whole).unwrap();
        assert_eq!(committed(), Some(1));
        // Docker preallocates files with zeros.
        fs::write(
            log.join("0000000000000001-0000000000000002.wal"),
            [whole, vec![0; 4096]].concat(),
        )
        .unwrap();
        assert_eq!(committed(), Some(2));
    }
}
