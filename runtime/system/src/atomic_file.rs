//! Atomic writes: after a crash, a file has either its old or its new content.

use std::fs::{self, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use serde::de::DeserializeOwned;
use tempfile::NamedTempFile;

use crate::PathError;

/// Replaces the content of the file at `path`. Writes and syncs a temporary file, renames it, and
/// syncs the directory.
///
/// # Errors
/// If the directory cannot be written. The file then has its old content. If the last sync failed,
/// it may have the new one.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    finish(path, temporary(path, bytes, 0o666)?)
}

/// Like [`replace`], for a file that only its owner may read.
///
/// # Errors
/// Those of [`replace`].
pub fn replace_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    finish(path, temporary(path, bytes, 0o600)?)
}

/// Like [`replace`], for system configuration, with any umask: the file keeps its mode, and a new
/// one has 0644. Missing directories are created with 0755.
///
/// # Errors
/// Those of [`replace`].
pub fn replace_config(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if let Some(parent) = path.parent().filter(|parent| !parent.exists()) {
        fs::create_dir_all(parent)?;
        fs::set_permissions(parent, Permissions::from_mode(0o755))?;
    }
    let mode = fs::metadata(path).map_or(0o644, |file| file.permissions().mode() & 0o777);
    let file = temporary(path, bytes, 0o600)?;
    file.as_file()
        .set_permissions(Permissions::from_mode(mode))?;
    finish(path, file)
}

/// Like [`replace`], but without a sync, for a status or a cache. A crash of the machine may lose
/// the file.
///
/// # Errors
/// If the directory cannot be written.
pub fn replace_unsynced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    temporary(path, bytes, 0o666)?.persist(path)?;
    Ok(())
}

/// Creates a file that only its owner may read. Returns false if it exists.
///
/// # Errors
/// Those of [`replace`].
pub fn create_private(path: &Path, bytes: &[u8]) -> io::Result<bool> {
    let file = temporary(path, bytes, 0o600)?;
    file.as_file().sync_all()?;
    match file.persist_noclobber(path) {
        Ok(_) => Ok(true),
        Err(error) if error.error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(error.error),
    }
}

/// Removes a file, or a directory with its content. No error if it does not exist.
///
/// # Errors
/// The path with the reason.
pub fn remove(path: &Path) -> Result<(), PathError> {
    let removed = if path.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    };
    if_exists(removed).map(drop).map_err(PathError::at(path))
}

/// Writes a temporary file in the directory of `path`. The umask restricts its mode.
fn temporary(path: &Path, bytes: &[u8], mode: u32) -> io::Result<NamedTempFile> {
    let permissions = Permissions::from_mode(mode);
    let mut file = tempfile::Builder::new()
        .prefix(".")
        .suffix(".tmp")
        .permissions(permissions)
        .tempfile_in(directory_of(path))?;
    file.write_all(bytes)?;
    Ok(file)
}

fn finish(path: &Path, file: NamedTempFile) -> io::Result<()> {
    file.as_file().sync_all()?;
    file.persist(path)?;
    File::open(directory_of(path))?.sync_all()
}

fn directory_of(path: &Path) -> &Path {
    path.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

/// Reads a file of at most `limit` bytes. None if it does not exist.
///
/// # Errors
/// If it cannot be read, or is larger.
pub fn read_limited(path: &Path, limit: usize) -> io::Result<Option<Vec<u8>>> {
    let Some(file) = if_exists(File::open(path))? else {
        return Ok(None);
    };
    let mut bytes = Vec::new();
    // One byte more than allowed shows that there are more.
    file.take(limit as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > limit {
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("larger than {limit} bytes"),
        ));
    }
    Ok(Some(bytes))
}

/// Like [`read_limited`], for a file with JSON.
pub fn read_json<T: DeserializeOwned>(path: &Path, limit: usize) -> io::Result<Option<T>> {
    let bytes = read_limited(path, limit)?;
    Ok(bytes.as_deref().map(serde_json::from_slice).transpose()?)
}

/// Returns the result of an operation on a file. None if the file does not exist.
pub fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Appends to a file with a single write, without a sync. Creates a missing file.
pub fn append(path: &Path, bytes: &[u8]) -> io::Result<()> {
    File::options()
        .create(true)
        .append(true)
        .open(path)?
        .write_all(bytes)
}

/// Creates the missing directories above `path`.
pub fn create_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn replaced_file_has_the_new_content() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        replace(&path, b"one").unwrap();
        replace_private(&path, b"two").unwrap();
        assert_eq!(mode(&path), 0o600);
        replace_unsynced(&path, b"three").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"three");
        assert_eq!(
            fs::read_dir(directory.path()).unwrap().count(),
            1,
            "no temporary file is left"
        );
    }

    #[test]
    fn configuration_is_readable_and_keeps_its_mode() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("docker.service.d/kit.conf");
        // The umask in user data.
        let before = rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
        replace_config(&path, b"one").unwrap();
        rustix::process::umask(before);
        assert_eq!((mode(&path), mode(path.parent().unwrap())), (0o644, 0o755));
        fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
        replace_config(&path, b"two").unwrap();
        assert_eq!(
            (mode(&path), fs::read(&path).unwrap()),
            (0o640, b"two".to_vec())
        );
    }

    #[test]
    fn read_has_a_size_limit() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        assert_eq!(read_limited(&path, 3).unwrap(), None);
        fs::write(&path, b"1234").unwrap();
        assert!(read_limited(&path, 3).is_err());
        assert_eq!(read_limited(&path, 4).unwrap().unwrap(), b"1234");
    }
}
