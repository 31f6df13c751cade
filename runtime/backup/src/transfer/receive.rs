//! The target's half of a pass. It trusts no name and no size of the source.
//!
//! Contents are numbered files in a private directory. The last pass links them into a new tree, so
//! nothing is ever merged, and no path leads through a link.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, symlink};
use std::path::{Path, PathBuf};

use kit_system::{PathError, atomic_file};

use super::attributes::Attributes;
use super::data::{Layout, root_of};
use super::wire::{
    CHUNK_BYTES, Chunk, Entry, FileId, Hash, Header, Item, MIN_BLOCK_BYTES, Wire, chunks, hash,
};
use crate::journal::Journal;
use crate::staging::Staging;
use crate::{Error, Result};

/// Space that a copy leaves free for other services and the Raft log, in bytes.
const RESERVE: u64 = 256 << 20;

/// Hash of a block that was not read back yet. If its pass breaks off, the next one sends it again.
const UNKNOWN: Hash = [0; _];

pub(super) struct Receiver {
    layout: Layout,
    /// Sources of all bind mounts, also read-only ones.
    pub(super) binds: Vec<PathBuf>,
    /// The value from the first pass.
    header: Option<Header>,
    /// One for each root.
    copies: Vec<RootCopy>,
    is_complete: bool,
}

struct RootCopy {
    place: PathBuf,
    staging: Staging,
    block_bytes: usize,
    /// Hashes of the first blocks of each file, as they were read back. The rest is a hole.
    hashes: HashMap<FileId, Vec<Hash>>,
    buffer: Vec<u8>,
}

impl Receiver {
    pub(super) const fn new(layout: Layout) -> Self {
        Self {
            layout,
            binds: Vec::new(),
            header: None,
            copies: Vec::new(),
            is_complete: false,
        }
    }

    /// Returns true once the last pass is verified, and on the disk.
    pub(super) fn pass(&mut self, mut wire: Wire) -> Result<bool> {
        let (header, is_last): (Header, bool) = wire.receive()?;
        wire.send(&self.is_complete)?;
        if !self.is_complete {
            self.prepare(header)?;
            for copy in &mut self.copies {
                copy.pass(&mut wire, is_last).map_err(|error| match error {
                    Error::Io(error) => PathError::at(&copy.staging.directory)(error).into(),
                    other => other,
                })?;
            }
            self.check_inner_mounts()?;
            self.is_complete = is_last;
            wire.send(&())?;
        }
        wire.flush()?;
        Ok(self.is_complete)
    }

    /// Creates the directories, unless a source that has restarted can continue in them.
    fn prepare(&mut self, header: Header) -> Result<()> {
        let block_bytes = header.block_bytes;
        if self
            .header
            .as_ref()
            .is_some_and(|it| it.block_bytes == block_bytes && it.mounts == header.mounts)
        {
            return Ok(());
        }
        if !block_bytes.is_power_of_two() || !(MIN_BLOCK_BYTES..=CHUNK_BYTES).contains(&block_bytes)
        {
            return Err(Error::Protocol);
        }
        self.check_others(&header)?;
        self.copies.clear();
        let mut needed = BTreeMap::<_, u64>::new();
        for (name, root) in &header.mounts {
            let path = self
                .layout
                .get(name)
                .filter(|path| root_of(&self.layout, path) == *root);
            let path = path.ok_or_else(|| Error::OtherLayout(name.clone()))?;
            if root.as_ref().is_some_and(|(root, _)| root == name) {
                let staging = Staging::for_move(path)?;
                let bytes = needed
                    .entry(staging.directory.metadata()?.dev())
                    .or_default();
                *bytes = bytes.saturating_add(*header.roots.get(name).ok_or(Error::Protocol)?);
                check_space(&staging.directory, *bytes)?;
                self.copies.push(RootCopy {
                    place: path.clone(),
                    staging,
                    block_bytes,
                    hashes: HashMap::new(),
                    buffer: vec![0; CHUNK_BYTES],
                });
            }
        }
        self.header = Some(header);
        Ok(())
    }

    /// Checks the mounts that the source lacks. Old data must not run next to the new copies.
    fn check_others(&self, header: &Header) -> Result<()> {
        let is_copied = |path| {
            root_of(&self.layout, path).is_some_and(|(root, _)| header.mounts.contains_key(&root))
        };
        for path in self.layout.values().filter(|path| !is_copied(path)) {
            if !path.try_exists()? {
                return Err(Error::NotCopied(path.clone()));
            }
            if !path.is_dir() || path.read_dir()?.next().is_some() {
                return Err(Error::OnlyOnTarget(path.clone()));
            }
        }
        Ok(())
    }

    /// Fails if the way to a mount inside of a copy has a link, which Docker would follow.
    fn check_inner_mounts(&self) -> Result<()> {
        for copy in &self.copies {
            let inner = self
                .layout
                .values()
                .chain(&self.binds)
                .filter_map(|path| path.strip_prefix(&copy.place).ok());
            for part in inner.flat_map(Path::ancestors) {
                if copy
                    .staging
                    .copy()
                    .join(part)
                    .symlink_metadata()
                    .is_ok_and(|it| !it.is_dir() && !it.is_file())
                {
                    return Err(Error::LinkedMount(
                        copy.place.join(part).display().to_string(),
                    ));
                }
            }
        }
        Ok(())
    }

    /// Puts the complete copies into their places. Returns where the former data is.
    pub(super) fn install(&mut self) -> Result<Vec<PathBuf>> {
        let (copies, mut journal) = (std::mem::take(&mut self.copies), Journal::default());
        let former_paths = copies
            .iter()
            .filter_map(|it| it.staging.exchange(&mut journal).transpose());
        let former_paths: Result<Vec<PathBuf>> = former_paths.collect();
        if former_paths.is_err() {
            journal.undo()?;
        }
        copies.iter().try_for_each(|it| it.staging.sync_now())?;
        former_paths
    }
}

fn check_space(path: &Path, bytes: u64) -> Result<()> {
    let disk = rustix::fs::statvfs(path).map_err(std::io::Error::from)?;
    let (free, needed) = (
        disk.f_bavail.saturating_mul(disk.f_frsize),
        bytes.saturating_add(RESERVE),
    );
    if free < needed {
        return Err(Error::NoSpace {
            path: path.parent().unwrap_or(path).to_owned(),
            free,
            needed,
        });
    }
    Ok(())
}

impl RootCopy {
    fn content(&self, (device, inode): FileId) -> PathBuf {
        self.staging.directory.join(format!("{device}-{inode}"))
    }

    fn pass(&mut self, wire: &mut Wire, is_last: bool) -> Result<()> {
        for (file, hashes) in &self.hashes {
            wire.send(&Some((file, hashes.len())))?;
            wire.send_bytes(hashes.as_flattened())?;
        }
        wire.send(&None::<()>)?;
        atomic_file::remove(&self.staging.copy())?;
        let (mut seen, mut open) = (HashSet::new(), Vec::new());
        loop {
            match wire.receive()? {
                Item::Content { file, length } => {
                    seen.insert(file);
                    self.receive_content(wire, file, length, is_last)?;
                }
                Item::Enter(name) => {
                    let path = self.path_in(open.last(), &name)?;
                    fs::create_dir(&path)?;
                    open.push(path);
                }
                Item::Leave(attributes) => attributes.apply(&open.pop().ok_or(Error::Protocol)?)?,
                // Docker would mount the target of a link in place of the volume.
                Item::Entry(_, Entry::Link(_) | Entry::Special(_), _) if open.is_empty() => {
                    return Err(Error::Protocol);
                }
                Item::Entry(name, entry, attributes) => {
                    self.create(&self.path_in(open.last(), &name)?, &entry, &attributes)?
                }
                Item::End => break,
            }
        }
        for (file, _) in Vec::from_iter(self.hashes.extract_if(|file, _| !seen.contains(file))) {
            fs::remove_file(self.content(file))?;
        }
        self.staging.sync_now()
    }

    /// Returns the path of an entry in a directory that this pass has created, or that of the root.
    fn path_in(&self, directory: Option<&PathBuf>, name: &[u8]) -> Result<PathBuf> {
        let name = OsStr::from_bytes(name);
        match directory {
            None => Ok(self.staging.copy()),
            Some(directory) if Path::new(name).file_name() == Some(name) => {
                Ok(directory.join(name))
            }
            Some(_) => Err(Error::Protocol),
        }
    }

    fn create(&self, path: &Path, entry: &Entry, attributes: &Attributes) -> Result<()> {
        match entry {
            Entry::File(file) => fs::hard_link(self.content(*file), path)?,
            Entry::Link(target) => symlink(OsStr::from_bytes(target), path)?,
            Entry::Special(device) => attributes.create_special(path, *device)?,
        }
        Ok(attributes.apply(path)?)
    }

    /// Writes the changed blocks, and reads them back. The last pass reads all blocks back.
    fn receive_content(
        &mut self,
        wire: &mut Wire,
        id: FileId,
        length: u64,
        is_last: bool,
    ) -> Result<()> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(self.content(id))?;
        let (block_bytes, hashes) = (self.block_bytes, self.hashes.entry(id).or_default());
        resize(&file, length, block_bytes, hashes)?;
        for (offset, size) in chunks(length) {
            let chunk: Chunk = wire.receive()?;
            let (buffer, first) = (&mut self.buffer[..size], offset as usize / block_bytes);
            let end = first + size.div_ceil(block_bytes);
            hashes.resize(end.max(hashes.len()), UNKNOWN);
            let own = &mut hashes[first..end];
            if !chunk.changed.is_empty() {
                check_space(&self.staging.directory, size as u64)?;
            }
            for index in chunk.changed {
                let block = buffer
                    .chunks_mut(block_bytes)
                    .nth(index)
                    .ok_or(Error::Protocol)?;
                wire.receive_bytes(block)?;
                own[index] = UNKNOWN;
                file.write_all_at(block, offset + (index * block_bytes) as u64)?;
            }
            if is_last || own.contains(&UNKNOWN) {
                file.read_exact_at(buffer, offset)?;
                for (known, block) in own.iter_mut().zip(buffer.chunks(block_bytes)) {
                    *known = hash(block);
                }
            }
            if hash(own.as_flattened()) != chunk.digest {
                return Err(Error::Mismatch);
            }
        }
        Ok(())
    }
}

/// Sets the length of a file, and forgets the hashes that this changes.
fn resize(file: &File, length: u64, block_bytes: usize, hashes: &mut Vec<Hash>) -> Result<()> {
    let former = file.metadata()?.len();
    if former != length {
        file.set_len(length)?;
        hashes.truncate((length as usize).div_ceil(block_bytes));
        if let Some(partial) = hashes.get_mut(former.min(length) as usize / block_bytes) {
            *partial = UNKNOWN;
        }
    }
    Ok(())
}
