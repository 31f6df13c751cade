//! `kitc lock`: downloads remote modules and determines the files to write.

use kit_compiler::FileCommand;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use url::Url;

use crate::codes;
use crate::disk::Disk;
use crate::fetch::Fetcher;
use crate::lock::{LOCK_NAME, Lock, Pin};
use crate::locked::{copy, read_copy, read_lock};
use crate::remotes::{Refusal, Remotes};

/// Result for one module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Newly locked.
    Added(Pin),
    /// Locked with a new hash.
    Updated {
        /// Previous hash.
        from: Pin,
        /// New hash.
        to: Pin,
    },
    /// Unchanged.
    Same,
}

/// A file to write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// Path of the file.
    pub path: PathBuf,
    /// Contents of the file.
    pub bytes: Vec<u8>,
}

/// Resolves remote modules while updating the lock file.
#[derive(Debug)]
pub struct Locking {
    directory: PathBuf,
    lock: Lock,
    before: Lock,
    fetcher: Option<Fetcher>,
    update: Update,
    copies: BTreeMap<Pin, Vec<u8>>,
    changes: BTreeMap<String, Change>,
}

#[derive(Debug)]
enum Update {
    /// Download only modules that are not locked.
    Missing,
    /// Download these modules, or all if there are none, and accept changes.
    These(BTreeSet<String>),
    /// Download all modules and reject changes.
    Verify,
}

impl Locking {
    /// Locks the modules of a root file that are not yet locked. Without a fetcher, modules that
    /// would have to be downloaded are errors.
    ///
    /// # Errors
    /// If the existing lock file is invalid.
    pub fn for_root(root: &Path, fetcher: Option<Fetcher>) -> Result<Self, Refusal> {
        let directory = root.parent().unwrap_or(Path::new("")).to_owned();
        let lock = read_lock(&Disk, &directory)?;
        Ok(Self {
            directory,
            before: lock.clone(),
            lock,
            fetcher,
            update: Update::Missing,
            copies: BTreeMap::new(),
            changes: BTreeMap::new(),
        })
    }

    /// Accepts new versions of the given modules, or of all modules if there are none.
    #[must_use]
    pub fn updating(self, addresses: impl IntoIterator<Item = String>) -> Self {
        let update = Update::These(addresses.into_iter().collect());
        Self { update, ..self }
    }

    /// Downloads all modules and reports changes as errors. Writes nothing.
    #[must_use]
    pub fn verifying(self) -> Self {
        Self {
            update: Update::Verify,
            ..self
        }
    }

    /// Returns the result for each module of the program.
    #[must_use]
    pub fn changes(&self) -> &BTreeMap<String, Change> {
        &self.changes
    }

    /// Checks that the program uses all modules given to [`Locking::updating`].
    ///
    /// # Errors
    /// For the first unused module.
    pub fn all_used(&self) -> Result<(), Refusal> {
        let Update::These(these) = &self.update else {
            return Ok(());
        };
        let Some(unused) = these
            .iter()
            .find(|address| !self.changes.contains_key(*address))
        else {
            return Ok(());
        };
        let used: Vec<&str> = self.changes.keys().map(String::as_str).collect();
        let help = match used.as_slice() {
            [] => "it uses no remote modules".to_owned(),
            used => format!("it uses {}", used.join(", ")),
        };
        Err(
            Refusal::new(codes::NOT_LOCKED, format!("the file does not use {unused}"))
                .with_help(help),
        )
    }

    /// Returns the files to write, in this order: the lock file comes last, so that it never refers
    /// to a missing copy. Entries that other root files in the directory may use are kept.
    #[must_use]
    pub fn writes(&self) -> Vec<Write> {
        let copies = self.copies.iter();
        let mut all: Vec<Write> = copies
            .map(|(pin, bytes)| Write {
                path: copy(&self.directory, pin),
                bytes: bytes.clone(),
            })
            .collect();
        if self.lock != self.before {
            all.push(Write {
                path: self.directory.join(LOCK_NAME),
                bytes: self.lock.to_text().into_bytes(),
            });
        }
        all
    }

    fn fetch(&self, url: &Url) -> Result<Vec<u8>, Refusal> {
        match &self.fetcher {
            Some(fetcher) => Ok(fetcher.get(url)?.into_bytes()),
            None => Err(Refusal::new(
                codes::NOT_LOCKED,
                format!("cannot download {url}, because of --offline"),
            )
            .with_help("run the same command without --offline")),
        }
    }
}

impl Remotes for Locking {
    fn get(&mut self, url: &Url) -> Result<Vec<u8>, Refusal> {
        let address = url.as_str().to_owned();
        let is_verifying = matches!(self.update, Update::Verify);
        let take_new = match &self.update {
            Update::Missing | Update::Verify => false,
            Update::These(these) => these.is_empty() || these.contains(&address),
        };
        let locked = self.lock.modules.get(&address).cloned();
        let here = match &locked {
            Some(pin) => read_copy(&Disk, &self.directory, pin),
            None if is_verifying => {
                let message = format!("{LOCK_NAME} has no entry for {url}");
                return Err(Refusal::new(codes::NOT_LOCKED, message)
                    .with_help("run the same command without --verify"));
            }
            None => Ok(None),
        };
        let bytes = match &here {
            Ok(Some(bytes)) if !take_new && !is_verifying => bytes.clone(),
            _ => self.fetch(url)?,
        };
        let found = Pin::of(&bytes);
        let change = match locked {
            None => Change::Added(found.clone()),
            Some(pin) if pin == found => Change::Same,
            Some(from) if take_new => Change::Updated {
                from,
                to: found.clone(),
            },
            Some(pin) => {
                let message = format!(
                    "{url} has changed: {LOCK_NAME} has {pin}, the server returned {found}"
                );
                let help = format!(
                    "check the changes, then accept them with `{}`",
                    FileCommand::UpdateLock(url.to_string().into())
                );
                return Err(Refusal::new(codes::LOCK_MISMATCH, message).with_help(help));
            }
        };
        if is_verifying {
            // Report a damaged copy.
            here?;
        } else if change != Change::Same || !matches!(here, Ok(Some(_))) {
            self.copies.insert(found.clone(), bytes.clone());
        }
        self.lock.modules.insert(address.clone(), found);
        self.changes.insert(address, change);
        Ok(bytes)
    }
}
