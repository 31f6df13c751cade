//! The source's half of a pass. It only reads.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use kit_system::{PathError, mounts};
use rustix::fs::{Mode, OFlags};

use super::Status;
use super::attributes::Attributes;
use super::data::{Layout, root_of, size_of};
use super::wire::{
    CHUNK_BYTES, Chunk, Entry, FileId, Hash, Header, Item, MIN_BLOCK_BYTES, Wire, chunks, hash,
};
use crate::staging::INSIDE_PREFIX;
use crate::{Error, Result};

/// Number of blocks above which they get larger, so that their hashes need about 64 MiB.
const USUAL_BLOCKS: u64 = 4 << 20;

/// Number of hashes and files that the target may list: those of 64 TiB.
const MAX_HASHES: usize = 64 << 20;

/// Maximum depth of directories. Each level has an open file.
const MAX_DEPTH: usize = 200;

static ZEROS: [u8; MIN_BLOCK_BYTES] = [0; MIN_BLOCK_BYTES];

pub(super) struct Sender {
    layout: Layout,
    pub(super) header: Header,
    status: Status,
}

/// One pass over one root.
struct Walk<'a> {
    sender: &'a Sender,
    wire: &'a mut Wire,
    is_last: bool,
    /// True if Kit keeps its own directories in the root.
    is_mount_point: bool,
    /// The blocks that the target has.
    known: HashMap<FileId, Vec<Hash>>,
    seen: HashSet<FileId>,
    buffer: Vec<u8>,
    sent: u64,
}

impl Sender {
    pub(super) fn new(layout: Layout, status: Status) -> Self {
        let mut header = Header {
            block_bytes: 0,
            roots: [].into(),
            mounts: [].into(),
        };
        let mut total = 0;
        for (name, path) in &layout {
            let root = root_of(&layout, path);
            if root.as_ref().is_some_and(|(root, _)| root == name) {
                let (stored, length) = size_of(path);
                header.roots.insert(name.clone(), stored);
                total = length.saturating_add(total);
            }
            header.mounts.insert(name.clone(), root);
        }

        status.lock().1.total = total;
        header.block_bytes = ((total / USUAL_BLOCKS) as usize)
            .next_power_of_two()
            .clamp(MIN_BLOCK_BYTES, CHUNK_BYTES);
        Self {
            layout,
            header,
            status,
        }
    }

    /// Returns the bytes of content that it has sent. The last pass needs data that does not change.
    pub(super) fn pass(&self, mut wire: Wire, is_last: bool) -> Result<u64> {
        wire.send(&(&self.header, is_last))?;
        if wire.receive::<bool>()? {
            return Ok(0);
        }
        self.status.lock().1.done = 0;
        let mut sent = 0;
        for root in self.header.roots.keys().map(|name| &self.layout[name]) {
            let mut walk = Walk {
                known: receive_hashes(&mut wire)?,
                sender: self,
                wire: &mut wire,
                is_last,
                is_mount_point: mounts::is_mounted(root)?,
                seen: HashSet::new(),
                buffer: vec![0; CHUNK_BYTES],
                sent: 0,
            };
            walk.visit(root, root, 0)?;
            sent += walk.sent;
            wire.send(&Item::End)?;
        }
        wire.receive::<()>()?;
        let progress = &mut self.status.lock().1;
        (progress.passes, progress.total) = (progress.passes + 1, progress.done);
        Ok(sent)
    }
}

fn receive_hashes(wire: &mut Wire) -> Result<HashMap<FileId, Vec<Hash>>> {
    let (mut known, mut left) = (HashMap::new(), MAX_HASHES);
    while let Some((file, blocks)) = wire.receive::<Option<(FileId, usize)>>()? {
        left = left.checked_sub(blocks.max(1)).ok_or(Error::Protocol)?;
        let mut hashes = vec![Hash::default(); blocks];
        wire.receive_bytes(hashes.as_flattened_mut())?;
        known.insert(file, hashes);
    }
    Ok(known)
}

/// Opens a file or a directory. A running task may have put a link or a pipe in its place.
fn open(path: &Path) -> io::Result<(Option<File>, Metadata)> {
    let metadata = path.symlink_metadata()?;
    if !metadata.is_file() && !metadata.is_dir() {
        return Ok((None, metadata));
    }
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    let metadata = file.metadata()?;
    Ok((Some(file), metadata))
}

impl Walk<'_> {
    /// Sends what is at `path`, which begins at its open parent, so that no link leads out of the
    /// data. `shown` is its path for people.
    fn visit(&mut self, path: &Path, shown: &Path, depth: usize) -> Result<()> {
        match self.send_entry(path, shown, depth) {
            Err(Error::Io(error)) if !self.is_last && error.kind() == io::ErrorKind::NotFound => {
                Ok(())
            }
            Err(Error::Io(error)) => Err(PathError::at(shown)(error).into()),
            result => result,
        }
    }

    fn send_entry(&mut self, path: &Path, shown: &Path, depth: usize) -> Result<()> {
        let (file, metadata) = open(path)?;
        let name = path.file_name().unwrap_or_default().as_bytes().to_vec();
        let entry = match file {
            Some(directory) if metadata.is_dir() => {
                self.describe(|| Ok(Item::Enter(name)))?;
                self.send_children(&directory, shown, depth)?;
                return self.describe(|| Ok(Item::Leave(Attributes::of(path, &metadata)?)));
            }
            Some(file) if metadata.is_file() => Entry::File(self.send_content(&file, &metadata)?),
            _ if metadata.is_symlink() => {
                Entry::Link(fs::read_link(path)?.into_os_string().into_vec())
            }
            _ => Entry::Special(metadata.rdev()),
        };
        self.describe(|| Ok(Item::Entry(name, entry, Attributes::of(path, &metadata)?)))
    }

    fn describe(&mut self, item: impl FnOnce() -> io::Result<Item>) -> Result<()> {
        if self.is_last {
            self.wire.send(&item()?)
        } else {
            Ok(())
        }
    }

    fn send_children(&mut self, directory: &File, shown: &Path, depth: usize) -> Result<()> {
        if depth >= MAX_DEPTH {
            return Err(io::Error::other("too many levels of directories").into());
        }
        let path = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
        let names = fs::read_dir(&path)?.map(|entry| Ok(entry?.file_name()));
        for name in names.collect::<io::Result<Vec<_>>>()? {
            if !(depth == 0
                && self.is_mount_point
                && name.as_bytes().starts_with(INSIDE_PREFIX.as_bytes()))
            {
                self.visit(&path.join(&name), &shown.join(&name), depth + 1)?;
            }
        }
        Ok(())
    }

    fn send_content(&mut self, mut file: &File, metadata: &Metadata) -> Result<FileId> {
        let (id, length) = ((metadata.dev(), metadata.ino()), metadata.len());
        if !self.seen.insert(id) {
            return Ok(id);
        }
        self.wire.send(&Item::Content { file: id, length })?;
        let known = self.known.remove(&id).unwrap_or_default();
        for (offset, size) in chunks(length) {
            match file.read_exact(&mut self.buffer[..size]) {
                // It has shrunk, and the next pass corrects its copy.
                Err(error) if !self.is_last && error.kind() == io::ErrorKind::UnexpectedEof => {
                    self.buffer.fill(0)
                }
                result => result?,
            }
            let first = offset as usize / self.sender.header.block_bytes;
            self.send_chunk(size, known.get(first..).unwrap_or_default())?;
        }
        Ok(id)
    }

    fn send_chunk(&mut self, size: usize, known: &[Hash]) -> Result<()> {
        let blocks = Vec::from_iter(self.buffer[..size].chunks(self.sender.header.block_bytes));
        let hashes = Vec::from_iter(blocks.iter().map(|block| hash(block)));
        let differs = |index: &usize| match known.get(*index) {
            Some(known) => *known != hashes[*index],
            // The rest of the copy is a hole.
            None => !blocks[*index]
                .chunks(ZEROS.len())
                .all(|part| ZEROS.starts_with(part)),
        };
        let chunk = Chunk {
            changed: (0..blocks.len()).filter(differs).collect(),
            digest: hash(hashes.as_flattened()),
        };
        self.wire.send(&chunk)?;
        for block in chunk.changed.iter().map(|index| blocks[*index]) {
            self.wire.send_bytes(block)?;
            self.sent += block.len() as u64;
        }
        self.sender.status.lock().1.done += size as u64;
        // The target reads its copy at the same time.
        if size == CHUNK_BYTES {
            self.wire.flush()
        } else {
            Ok(())
        }
    }
}
