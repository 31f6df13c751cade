//! File access for the module loader: open documents take precedence over files on disk.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use kit_loader::{Disk, Files};

use crate::documents::{Open, by_path};

/// Identifies one version of a file's content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stamp {
    /// Open document, with the server's version number.
    Open(u64),
    /// File on disk: modification time and length.
    Disk(Option<SystemTime>, u64),
    /// No such file.
    Missing,
}

/// The current version of a file.
pub(crate) fn stamp(open: &Open, path: &Path) -> Stamp {
    if let Some(document) = by_path(open, path) {
        return Stamp::Open(document.stamp);
    }
    match std::fs::metadata(path) {
        Ok(found) => Stamp::Disk(found.modified().ok(), found.len()),
        Err(_) => Stamp::Missing,
    }
}

/// File access that records every requested path, so that results can be invalidated when one of
/// the files changes.
pub(crate) struct TrackedFiles<'a> {
    open: &'a Open,
    versions: RefCell<BTreeMap<PathBuf, Stamp>>,
}

impl<'a> TrackedFiles<'a> {
    pub(crate) fn new(open: &'a Open) -> Self {
        Self {
            open,
            versions: RefCell::default(),
        }
    }

    /// The recorded paths and versions.
    pub(crate) fn into_versions(self) -> BTreeMap<PathBuf, Stamp> {
        self.versions.into_inner()
    }

    /// Records a path, even if no file exists there.
    pub(crate) fn note(&self, path: &Path) {
        let mut versions = self.versions.borrow_mut();
        if !versions.contains_key(path) {
            versions.insert(path.to_owned(), stamp(self.open, path));
        }
    }
}

impl Files for TrackedFiles<'_> {
    fn identity(&self, path: &Path) -> io::Result<PathBuf> {
        self.note(path);
        Disk.identity(path).or_else(|error| {
            // An unsaved document has no file yet, but its directory exists.
            let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else {
                return Err(error);
            };
            let unsaved = Disk.identity(directory)?.join(name);
            if by_path(self.open, &unsaved).is_some() {
                Ok(unsaved)
            } else {
                Err(error)
            }
        })
    }

    fn read(&self, identity: &Path) -> io::Result<Vec<u8>> {
        self.note(identity);
        match by_path(self.open, identity) {
            Some(document) => Ok(document.text().as_bytes().to_vec()),
            None => Disk.read(identity),
        }
    }

    fn names_in(&self, directory: &Path) -> Vec<String> {
        // A new or deleted file changes the modification time of its directory.
        self.note(directory);
        let mut names = Disk.names_in(directory);
        let open = self
            .open
            .values()
            .filter_map(|document| document.path.as_deref());
        let here = open.filter(|path| path.parent() == Some(directory));
        names.extend(here.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())));
        names
    }
}
