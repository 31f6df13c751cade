//! A new copy of some data, and its exchange with the old one. A restore over existing files would
//! merge the two: a newer `-wal` file undoes a restored SQLite database.

use std::cell::Cell;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kit_system::atomic_file::{self, if_exists};
use kit_system::{PathError, mounts};

use crate::journal::Journal;
use crate::{Error, Result};

/// Start of the names of Kit's directories inside of data. Backups leave them out.
pub(crate) const INSIDE_PREFIX: &str = ".kit-";

const SYNC_EVERY: Duration = Duration::from_millis(250);

/// A private directory on the file system of some data. It never has the old data, and is deleted
/// when this value is dropped, or by the next attempt.
pub(crate) struct Staging {
    data: PathBuf,
    pub(crate) directory: PathBuf,
    /// True if the data is a mount point, which cannot be renamed.
    is_inside: bool,
}

impl Staging {
    pub(crate) fn next_to(data: &Path) -> Result<Self> {
        match mounts::first_inside(data)? {
            Some(mount) => Err(Error::MountInside(mount)),
            None => Self::new(data, mounts::is_mounted(data)?),
        }
    }

    /// Like [`Self::next_to`], in a directory that a restore does not use.
    pub(crate) fn for_move(data: &Path) -> Result<Self> {
        Self::named(data, mounts::is_mounted(data)?, "move")
    }

    fn new(data: &Path, is_inside: bool) -> Result<Self> {
        Self::named(data, is_inside, "restore")
    }

    fn named(data: &Path, is_inside: bool, name: &str) -> Result<Self> {
        let directory = own_path(data, is_inside, name);
        atomic_file::remove(&directory)?;
        atomic_file::create_parent(&directory)
            .and_then(|()| DirBuilder::new().mode(0o700).create(&directory))
            .map_err(PathError::at(&directory))?;
        Ok(Self {
            data: data.to_owned(),
            directory,
            is_inside,
        })
    }

    /// Returns the path at which the caller creates the copy, with its owner and mode.
    pub(crate) fn copy(&self) -> PathBuf {
        self.directory.join("copy")
    }

    /// Writes the copy to the disk.
    pub(crate) async fn sync(&self) -> Result<()> {
        let directory = File::open(&self.directory)?;
        crate::blocking(move || sync(&directory)).await
    }

    /// [`Self::sync`] for a thread that may block.
    pub(crate) fn sync_now(&self) -> Result<()> {
        sync(&File::open(&self.directory)?)
    }

    /// Writes the copy to the disk while `work` fills it. Linux would keep gigabytes in memory, and
    /// the disk would be idle until [`Self::sync`].
    pub(crate) async fn sync_during(&self, work: impl Future<Output = Result<()>>) -> Result<()> {
        let is_over = Cell::new(false);
        let work = async {
            let result = work.await;
            is_over.set(true);
            result
        };
        // Linux reports a failed write only once, so no call is abandoned.
        let sync = async {
            while !is_over.get() {
                tokio::time::sleep(SYNC_EVERY).await;
                self.sync().await?;
            }
            Ok(())
        };
        tokio::try_join!(work, sync).map(drop)
    }

    /// Puts the copy into the place of the data. Returns where the old data is, if there was any.
    pub(crate) fn exchange(&self, journal: &mut Journal) -> Result<Option<PathBuf>> {
        let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.3fZ");
        let former = own_path(&self.data, self.is_inside, &format!("before-{time}"));
        let mut exchange = || {
            if self.is_inside {
                self.exchange_entries(&former, journal)?;
            } else if if_exists(self.data.symlink_metadata())?.is_none() {
                journal.rename(&self.copy(), &self.data)?;
            } else {
                journal.rename(&self.copy(), &former)?;
                if journal.swap(&former, &self.data).is_err() {
                    // Not each file system can do that in one step.
                    journal.rename(&former, &self.copy())?;
                    journal.rename(&self.data, &former)?;
                    journal.rename(&self.copy(), &self.data)?;
                }
            }
            File::open(self.directory.join(".."))?.sync_all()
        };
        exchange().map_err(PathError::at(&self.data))?;
        journal.remove_if_empty(&former);
        Ok(former.exists().then_some(former))
    }

    fn exchange_entries(&self, former: &Path, journal: &mut Journal) -> io::Result<()> {
        DirBuilder::new().mode(0o700).create(former)?;
        let top = self.copy().metadata()?;
        for (from, to) in [(&self.data, former), (&self.copy(), self.data.as_path())] {
            for entry in fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()? {
                if !entry
                    .file_name()
                    .to_string_lossy()
                    .starts_with(INSIDE_PREFIX)
                {
                    journal.rename(&entry.path(), &to.join(entry.file_name()))?;
                }
            }
        }
        journal.set_access(&self.data, &top)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.directory);
    }
}

fn sync(directory: &File) -> Result<()> {
    cfg_select! {
        target_os = "linux" => Ok(rustix::fs::syncfs(directory).map_err(io::Error::from)?),
        _ => Ok(directory.sync_all()?),
    }
}

fn own_path(data: &Path, is_inside: bool, name: &str) -> PathBuf {
    match is_inside {
        true => data.join(format!("{INSIDE_PREFIX}{name}")),
        false => data.with_added_extension(format!("kit-{name}")),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn exchange_merges_nothing_and_keeps_the_old_data_and_the_new_mode() {
        for is_inside in [false, true] {
            let directory = tempfile::tempdir().unwrap();
            let data = directory.path().join("data");
            fs::create_dir(&data).unwrap();
            fs::write(data.join("db-wal"), "newer").unwrap();
            let stage = |file| {
                let staging = Staging::new(&data, is_inside).unwrap();
                DirBuilder::new()
                    .mode(0o700)
                    .create(staging.copy())
                    .unwrap();
                fs::write(staging.copy().join(file), "restored").unwrap();
                staging
            };
            std::mem::forget(stage("interrupted"));
            let former = stage("db")
                .exchange(&mut Journal::default())
                .unwrap()
                .unwrap();
            assert_eq!(
                ["db", "db-wal", "interrupted"].map(|it| data.join(it).exists()),
                [true, false, false]
            );
            assert_eq!(data.metadata().unwrap().mode() & 0o777, 0o700);
            drop(stage("db"));
            assert_eq!(fs::read(former.join("db-wal")).unwrap(), b"newer");
        }
    }

    #[test]
    fn failed_exchange_is_undone_with_those_before_it() {
        for is_inside in [false, true] {
            let directory = tempfile::tempdir().unwrap();
            let places = ["full", "empty", "failing"].map(|name| directory.path().join(name));
            places
                .iter()
                .for_each(|data| DirBuilder::new().mode(0o700).create(data).unwrap());
            fs::write(places[0].join("db"), "old").unwrap();
            let copies = places
                .each_ref()
                .map(|data| Staging::new(data, is_inside).unwrap());
            let mut journal = Journal::default();
            for staging in &copies[..2] {
                fs::create_dir(staging.copy()).unwrap();
                fs::write(staging.copy().join("db"), "restored").unwrap();
                staging.exchange(&mut journal).unwrap();
            }
            copies[2].exchange(&mut journal).unwrap_err();
            journal.undo().unwrap();
            drop(copies);
            assert_eq!(fs::read(places[0].join("db")).unwrap(), b"old");
            assert!(!places[1].join("db").exists());
            assert!(
                places
                    .iter()
                    .all(|data| data.metadata().unwrap().mode() & 0o777 == 0o700)
            );
        }
    }
}
