//! File access needed by the loader. Editors provide their open documents this way.

use std::io;
use std::path::{Path, PathBuf};

/// A source of files.
pub trait Files {
    /// Returns the canonical path of a file, without symbolic links. It identifies the module.
    ///
    /// # Errors
    /// If the file does not exist or is not accessible.
    fn identity(&self, path: &Path) -> io::Result<PathBuf>;

    /// Reads a regular file. If the file is larger than the maximum source size, returns at least
    /// one byte more than that.
    ///
    /// # Errors
    /// `IsADirectory` for a directory, `InvalidInput` for other special files, and any other I/O
    /// error.
    fn read(&self, identity: &Path) -> io::Result<Vec<u8>>;

    /// Returns names in a directory in any order, to suggest corrections of misspelled names. May
    /// be incomplete.
    fn names_in(&self, directory: &Path) -> Vec<String>;

    /// Returns why a file may hold a secret, so that no other file may read or use it.
    fn why_private(&self, _identity: &Path) -> Option<&'static str> {
        None
    }
}
