//! Messages of a pass. None is ever stored.
//!
//! ```text
//! source ─► Header                                    target ─► whether it has everything
//! for each root:  target ─► the hashes of each file   source ─► Items, and End
//!                                                     target ─► the pass is on its disk
//! ```

use std::collections::BTreeMap;
use std::io::{BufReader, BufWriter, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::attributes::Attributes;
use crate::{Error, Result};

/// Size of the parts in which files are read and verified.
pub(super) const CHUNK_BYTES: usize = 1 << 20;

/// Smallest unit that is sent: a page of PostgreSQL.
pub(super) const MIN_BLOCK_BYTES: usize = 8 << 10;

pub(super) const BUFFER_BYTES: usize = 256 << 10;

/// Maximum size of a message. Extended attributes make the largest.
const MAX_MESSAGE_BYTES: usize = 4 << 20;

/// Time without a byte after which a connection counts as broken. The target may be writing its
/// whole page cache to the disk.
const MAX_SILENCE: Duration = Duration::from_mins(5);

/// The start of the BLAKE3 hash of a block.
pub(super) type Hash = [u8; 16];

/// Device and inode at the source. PostgreSQL renames WAL files when it stops, and their blocks
/// must not be sent again. A reused inode is harmless, because contents are compared.
pub(super) type FileId = (u64, u64);

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Header {
    /// A power of two from [`MIN_BLOCK_BYTES`] to [`CHUNK_BYTES`].
    pub(super) block_bytes: usize,
    /// Mounts that are not inside of another one, with their size in bytes.
    pub(super) roots: BTreeMap<String, u64>,
    /// For each mount, its root and its path in that.
    pub(super) mounts: BTreeMap<String, Option<(String, PathBuf)>>,
}

/// Step through the files of one root. Only the last pass has names.
#[derive(Serialize, Deserialize)]
pub(super) enum Item {
    /// A [`Chunk`] follows for each part of its length.
    Content {
        file: FileId,
        length: u64,
    },
    /// Creates a directory, which gets the entries until its `Leave`.
    Enter(Vec<u8>),
    Leave(Attributes),
    Entry(Vec<u8>, Entry, Attributes),
    End,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Entry {
    File(FileId),
    Link(Vec<u8>),
    /// A pipe, a socket, or the device with this number.
    Special(u64),
}

/// Part of a file. Its changed blocks follow.
#[derive(Serialize, Deserialize)]
pub(super) struct Chunk {
    /// Positions of those blocks in it.
    pub(super) changed: Vec<usize>,
    /// Hash of the hashes of all its blocks.
    pub(super) digest: Hash,
}

pub(super) fn hash(bytes: &[u8]) -> Hash {
    let mut start = Hash::default();
    start.copy_from_slice(&blake3::hash(bytes).as_bytes()[..size_of::<Hash>()]);
    start
}

/// Returns the offset and the size of each chunk of a file.
pub(super) fn chunks(length: u64) -> impl Iterator<Item = (u64, usize)> {
    (0..length)
        .step_by(CHUNK_BYTES)
        .map(move |offset| (offset, (length - offset).min(CHUNK_BYTES as u64) as usize))
}

pub(super) fn broken(why: impl ToString) -> Error {
    Error::Link(why.to_string())
}

/// A connection. Each of its failures is an [`Error::Link`].
pub(super) struct Wire {
    input: BufReader<UnixStream>,
    output: BufWriter<UnixStream>,
}

impl Wire {
    pub(super) fn new(stream: UnixStream) -> Result<Self> {
        stream.set_read_timeout(Some(MAX_SILENCE))?;
        stream.set_write_timeout(Some(MAX_SILENCE))?;
        Ok(Self {
            input: BufReader::with_capacity(BUFFER_BYTES, stream.try_clone()?),
            output: BufWriter::with_capacity(BUFFER_BYTES, stream),
        })
    }

    pub(super) fn send(&mut self, message: &impl Serialize) -> Result<()> {
        let bytes = serde_json::to_vec(message)?;
        self.send_bytes(&(bytes.len() as u32).to_be_bytes())?;
        self.send_bytes(&bytes)
    }

    pub(super) fn send_bytes(&mut self, bytes: &[u8]) -> Result<()> {
        self.output.write_all(bytes).map_err(broken)
    }

    pub(super) fn flush(&mut self) -> Result<()> {
        self.output.flush().map_err(broken)
    }

    pub(super) fn receive<T: DeserializeOwned>(&mut self) -> Result<T> {
        self.flush()?;
        let mut length = [0; 4];
        self.receive_bytes(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        if length > MAX_MESSAGE_BYTES {
            return Err(Error::Protocol);
        }
        let mut bytes = vec![0; length];
        self.receive_bytes(&mut bytes)?;
        serde_json::from_slice(&bytes).map_err(|_| Error::Protocol)
    }

    pub(super) fn receive_bytes(&mut self, bytes: &mut [u8]) -> Result<()> {
        self.input.read_exact(bytes).map_err(broken)
    }
}
