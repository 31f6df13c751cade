//! Reads remote modules from their local copies, without network access.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use kit_compiler::{Argument, FileCommand};
use kit_lang::Code;
use url::Url;

use crate::codes;
use crate::disk::Disk;
use crate::files::Files;
use crate::lock::{LOCK_NAME, Lock, Pin};
use crate::remotes::{Placed, Refusal, Remotes};

/// Name of the directory with the copies, next to the lock file. File names are hashes, so copies
/// are never overwritten, and branches that add modules merge without conflicts.
pub const COPIES_NAME: &str = "kit.modules";

/// The locked remote modules. The lock file is read on first use.
pub struct Locked<'f> {
    files: &'f dyn Files,
    directory: PathBuf,
    root: String,
    lock: Option<Result<Lock, Refusal>>,
}

impl<'f> Locked<'f> {
    /// Uses the lock file in the directory of the root file, or in the current directory if the
    /// root is not a file.
    #[must_use]
    pub fn for_root(root: Option<&Path>) -> Self {
        Self::in_files(&Disk, root)
    }

    /// Like [`Self::for_root`], but reads the lock file and the copies from `files`.
    #[must_use]
    pub fn in_files(files: &'f dyn Files, root: Option<&Path>) -> Self {
        let directory = root
            .and_then(Path::parent)
            .unwrap_or(Path::new(""))
            .to_owned();
        let root = root.map_or_else(
            || "FILE".to_owned(),
            |path| path.to_string_lossy().into_owned(),
        );
        Self {
            files,
            directory,
            root,
            lock: None,
        }
    }
}

impl Remotes for Locked<'_> {
    fn get(&mut self, url: &Url) -> Result<Vec<u8>, Refusal> {
        let command = format!(
            "run `{}` to download and lock it",
            FileCommand::Lock(self.root.clone().into())
        );
        let (files, directory) = (self.files, &self.directory);
        let lock = self.lock.get_or_insert_with(|| read_lock(files, directory));
        let lock = lock.as_ref().map_err(Clone::clone)?;
        let Some(pin) = lock.modules.get(url.as_str()) else {
            return Err(Refusal::new(
                codes::NOT_LOCKED,
                format!("{LOCK_NAME} has no entry for {url}"),
            )
            .with_help(command));
        };
        match read_copy(files, directory, pin) {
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
pub(crate) fn read_lock(files: &dyn Files, directory: &Path) -> Result<Lock, Refusal> {
    let path = directory.join(LOCK_NAME);
    let Some(bytes) = read_if_exists(files, &path, codes::INVALID_LOCK)? else {
        return Ok(Lock::default());
    };
    Lock::parse(&bytes).map_err(|no_lock| {
        let message = format!("{} is {}", path.display(), no_lock.reason);
        let lock = FileCommand::Lock(Argument::default());
        let help = format!(
            "restore it from version control, or delete it and run `{lock}` to lock the \
             current versions"
        );
        let refusal = Refusal::new(codes::INVALID_LOCK, message).with_help(help);
        // Show the position only if the file is valid UTF-8.
        let placed = String::from_utf8(bytes).ok().map(|text| Placed {
            name: path.display().to_string(),
            text: Rc::from(text),
            at: no_lock.at,
        });
        Refusal { placed, ..refusal }
    })
}

/// Reads the copy of a module and checks its hash. Returns `None` if the copy does not exist.
pub(crate) fn read_copy(
    files: &dyn Files,
    directory: &Path,
    pin: &Pin,
) -> Result<Option<Vec<u8>>, Refusal> {
    let path = copy(directory, pin);
    let Some(bytes) = read_if_exists(files, &path, codes::UNREADABLE)? else {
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

/// Reads a file. Returns `None` for a missing file. Other errors get `code`.
fn read_if_exists(files: &dyn Files, path: &Path, code: Code) -> Result<Option<Vec<u8>>, Refusal> {
    match files.identity(path).and_then(|file| files.read(&file)) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Refusal::new(
            code,
            format!("{} cannot be read: {error}", path.display()),
        )),
    }
}
