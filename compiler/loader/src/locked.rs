//! Reads remote modules from their local copies, without network access.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use kit_lang::{Code, MAX_SOURCE_BYTES};
use url::Url;

use crate::codes;
use crate::lock::{LOCK_NAME, Lock, MAX_LOCK_BYTES, Pin};
use crate::remotes::{Placed, Refusal, Remotes};

/// Name of the directory with the copies, next to the lock file. File names are hashes, so copies
/// are never overwritten, and branches that add modules merge without conflicts.
pub const COPIES_NAME: &str = "kit.modules";

/// The locked remote modules. The lock file is read on first use.
#[derive(Debug)]
pub struct Locked {
    directory: PathBuf,
    root: String,
    lock: Option<Result<Lock, Refusal>>,
}

impl Locked {
    /// Uses the lock file in the directory of the root file, or in the current directory if the
    /// root is not a file.
    #[must_use]
    pub fn for_root(root: Option<&Path>) -> Self {
        let directory = root
            .and_then(Path::parent)
            .unwrap_or(Path::new(""))
            .to_owned();
        let root = root.map_or_else(
            || "FILE".to_owned(),
            |path| path.to_string_lossy().into_owned(),
        );
        Self {
            directory,
            root,
            lock: None,
        }
    }
}

impl Remotes for Locked {
    fn get(&mut self, url: &Url) -> Result<Vec<u8>, Refusal> {
        let command = format!("run `kitc lock {}` to download and lock it", self.root);
        let directory = &self.directory;
        let lock = self.lock.get_or_insert_with(|| read_lock(directory));
        let lock = lock.as_ref().map_err(Clone::clone)?;
        let Some(pin) = lock.modules.get(url.as_str()) else {
            return Err(Refusal::new(
                codes::NOT_LOCKED,
                format!("{LOCK_NAME} has no entry for {url}"),
            )
            .with_help(command));
        };
        match read_copy(directory, pin) {
            Ok(Some(bytes)) => Ok(bytes),
            Ok(None) => {
                let missing = format!(
                    "the copy of {url} is missing: {}",
                    copy(directory, pin).display()
                );
                Err(Refusal::new(codes::NOT_LOCKED, missing).with_help(command))
            }
            Err(refused) => Err(refused.with_help(format!("delete it and {command}"))),
        }
    }
}

/// Reads the lock file in a directory. A missing file counts as empty.
pub(crate) fn read_lock(directory: &Path) -> Result<Lock, Refusal> {
    let path = directory.join(LOCK_NAME);
    let Some(bytes) = read_if_exists(&path, MAX_LOCK_BYTES, codes::INVALID_LOCK)? else {
        return Ok(Lock::default());
    };
    Lock::parse(&bytes).map_err(|no_lock| {
        let message = format!("{} is {}", path.display(), no_lock.reason);
let help = "restore it from version control, or delete it and run `kitc lock` to lock the current versions";
let refusal = Refusal::new(codes::INVALID_LOCK, message).with_help(help);
        // Show the position only if the file is valid UTF-8.
        let placed = String::from_utf8(bytes).ok().map(|text| Placed { name: path.display().to_string(), text: Rc::from(text), at: no_lock.at });
Refusal { placed, ..refusal }
    })
}

/// Reads the copy of a module and checks its hash. Returns `None` if the copy does not exist.
pub(crate) fn read_copy(directory: &Path, pin: &Pin) -> Result<Option<Vec<u8>>, Refusal> {
    let path = copy(directory, pin);
    let Some(bytes) = read_if_exists(&path, MAX_SOURCE_BYTES, codes::UNREADABLE)? else {
        return Ok(None);
    };
    let found = Pin::of(&bytes);
    if found != *pin {
        let message = format!(
            "{} was modified: {LOCK_NAME} has {pin}, the file has {found}",
            path.display()
        );
        return Err(Refusal::new(codes::LOCK_MISMATCH, message));
    }
    Ok(Some(bytes))
}

/// Path of the copy of a module.
pub(crate) fn copy(directory: &Path, pin: &Pin) -> PathBuf {
    directory
        .join(COPIES_NAME)
        .join(format!("{}.kit", pin.digits()))
}

/// Like [`read`], but returns `None` for a missing file. Other errors get `code`.
fn read_if_exists(path: &Path, limit: usize, code: Code) -> Result<Option<Vec<u8>>, Refusal> {
    match read(path, limit) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Refusal::new(
            code,
            format!("{} cannot be read: {error}", path.display()),
        )),
    }
}

/// Reads at most one byte more than `limit`.
fn read(path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    let metadata = std::fs::metadata(path)?;
    if !metadata.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    let mut bytes = Vec::new();
    File::open(path)?
        .take(limit as u64 + 1)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}
