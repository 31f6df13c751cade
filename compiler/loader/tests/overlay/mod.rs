//! Open documents of an editor on top of other files.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use kit_loader::Files;

/// Files with the contents of open documents, saved or not. All other files come from `below`.
pub(crate) struct Overlay<'a, F> {
    open: BTreeMap<PathBuf, String>,
    below: &'a F,
}

impl<'a, F: Files> Overlay<'a, F> {
    /// Creates an overlay without open documents.
    pub(crate) fn new(below: &'a F) -> Self {
        Self {
            open: BTreeMap::new(),
            below,
        }
    }

    /// Adds an open document.
    pub(crate) fn open(&mut self, path: &Path, text: impl Into<String>) {
        let unsaved = || {
            Some(
                self.below
                    .identity(path.parent()?)
                    .ok()?
                    .join(path.file_name()?),
            )
        };
        let identity = self
            .below
            .identity(path)
            .ok()
            .or_else(unsaved)
            .unwrap_or_else(|| path.to_owned());
        self.open.insert(identity, text.into());
    }
}

impl<F: Files> Files for Overlay<'_, F> {
    fn identity(&self, path: &Path) -> io::Result<PathBuf> {
        self.below.identity(path).or_else(|error| {
            // An unsaved document has no file yet, but its directory exists.
            let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else {
                return Err(error);
            };
            let unsaved = self.below.identity(directory)?.join(name);
            if self.open.contains_key(&unsaved) {
                Ok(unsaved)
            } else {
                Err(error)
            }
        })
    }

    fn read(&self, identity: &Path) -> io::Result<Vec<u8>> {
        match self.open.get(identity) {
            Some(text) => Ok(text.clone().into_bytes()),
            None => self.below.read(identity),
        }
    }

    fn names_in(&self, directory: &Path) -> Vec<String> {
        let mut names = self.below.names_in(directory);
        let open = self
            .open
            .keys()
            .filter(|path| path.parent() == Some(directory));
        names.extend(open.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())));
        names
    }
}
