//! Changes of directories that can be taken back, so that a failed exchange leaves the old data in
//! its place.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};

/// The changes so far, the oldest first.
#[derive(Default)]
pub(crate) struct Journal(Vec<Change>);

enum Change {
    Renamed(PathBuf, PathBuf),
    Swapped(PathBuf, PathBuf),
    /// With the former owner and mode.
    Access(PathBuf, Metadata),
    Removed(PathBuf, Metadata),
}

impl Journal {
    pub(crate) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)?;
        self.0.push(Change::Renamed(from.into(), to.into()));
        Ok(())
    }

    /// Exchanges two paths in one step.
    pub(crate) fn swap(&mut self, one: &Path, other: &Path) -> io::Result<()> {
        swap(one, other)?;
        self.0.push(Change::Swapped(one.into(), other.into()));
        Ok(())
    }

    /// Gives `path` the owner and mode of `model`.
    pub(crate) fn set_access(&mut self, path: &Path, model: &Metadata) -> io::Result<()> {
        self.0.push(Change::Access(path.into(), path.metadata()?));
        set_access(path, model)
    }

    pub(crate) fn remove_if_empty(&mut self, directory: &Path) {
        if let Ok(former) = directory.metadata()
            && fs::remove_dir(directory).is_ok()
        {
            self.0.push(Change::Removed(directory.into(), former));
        }
    }

    /// Takes all changes back. It ends at the first error, because the next step could then put the
    /// old data where Kit deletes its copy.
    pub(crate) fn undo(self) -> io::Result<()> {
        self.0
            .into_iter()
            .rev()
            .try_for_each(|change| match change {
                Change::Renamed(from, to) => fs::rename(to, from),
                Change::Swapped(one, other) => swap(&one, &other),
                Change::Access(path, former) => set_access(&path, &former),
                Change::Removed(path, former) => {
                    fs::create_dir(&path).and_then(|()| set_access(&path, &former))
                }
            })
    }
}

fn swap(one: &Path, other: &Path) -> io::Result<()> {
    Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?)
}

fn set_access(path: &Path, model: &Metadata) -> io::Result<()> {
    chown(path, Some(model.uid()), Some(model.gid()))?;
    fs::set_permissions(path, model.permissions())
}
