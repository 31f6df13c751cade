//! Names and permissions of files, and atomic writes of output files.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use crate::codes;
use crate::failure::Failure;
use crate::output::printable::printable;

/// Path for standard input.
pub(crate) const STANDARD_INPUT: &str = "-";

/// Formats a path for messages.
pub(crate) fn display_path(path: &Path) -> String {
    printable(&path.to_string_lossy()).into_owned()
}

/// Returns true if only its owner can read the file. Standard input counts as private.
pub(crate) fn is_private(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt as _;
    path == Path::new(STANDARD_INPUT)
        || fs::metadata(path).is_ok_and(|found| found.permissions().mode() & 0o077 == 0)
}

/// Writes a file atomically. Keeps the permissions of an existing file, and follows symbolic links.
pub(crate) fn write_atomically(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    let result = replace(path, bytes);
    result.map_err(|error| {
        Failure::new(
            codes::NOT_WRITTEN,
            format!("`{}` cannot be written: {error}", display_path(path)),
        )
    })
}

/// Creates a file atomically. Fails if it already exists.
pub(crate) fn write_new(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    let write = || -> io::Result<()> {
        let file = temporary_beside(path, bytes)?;
        file.as_file().set_permissions(new_file_permissions()?)?;
        file.as_file().sync_all()?;
        file.persist_noclobber(path).map_err(|error| error.error)?;
        Ok(())
    };
    write().map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => exists(path),
        _ => Failure::new(
            codes::NOT_WRITTEN,
            format!("`{}` cannot be written: {error}", display_path(path)),
        ),
    })
}

/// Writes `bytes` to a temporary file in the directory of `target`.
fn temporary_beside(target: &Path, bytes: &[u8]) -> io::Result<tempfile::NamedTempFile> {
    let directory = target
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    // Report a missing directory here; the error of `tempfile_in` would contain the name of the
    // temporary file.
    fs::metadata(directory)?;
    let mut file = tempfile::Builder::new()
        .prefix(".kitc-")
        .suffix(".tmp")
        .tempfile_in(directory)?;
    file.write_all(bytes)?;
    Ok(file)
}

fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    // A terminal, a pipe or /dev/stdout cannot be replaced, only written to.
    let old = fs::metadata(path).ok();
    if old
        .as_ref()
        .is_some_and(|old| !old.is_file() && !old.is_dir())
    {
        return File::options().write(true).open(path)?.write_all(bytes);
    }
    if old.as_ref().is_some_and(fs::Metadata::is_dir) {
        return Err(io::Error::from(io::ErrorKind::IsADirectory));
    }
    let target = if old.is_some() {
        fs::canonicalize(path)?
    } else {
        path.to_owned()
    };
    let file = temporary_beside(&target, bytes)?;
    match &old {
        Some(old) => file.as_file().set_permissions(old.permissions())?,
        None => file.as_file().set_permissions(new_file_permissions()?)?,
    }
    file.as_file().sync_all()?;
    file.persist(&target).map_err(|error| error.error)?;
    Ok(())
}

/// Returns the permissions that `open` gives to a new file. A temporary file is readable only by
/// its owner.
fn new_file_permissions() -> io::Result<fs::Permissions> {
    use std::os::unix::fs::PermissionsExt as _;
    let mask = rustix::process::umask(rustix::fs::Mode::empty());
    rustix::process::umask(mask);
    Ok(fs::Permissions::from_mode(0o666 & !mask.bits()))
}

/// Returns the error for a file that already exists.
pub(crate) fn exists(file: &std::path::Path) -> Failure {
    Failure::new(
        codes::FILE_EXISTS,
        format!(
            "`{}` already exists and was not changed",
            display_path(file)
        ),
    )
    .with_help("choose another name: kitc init other.kit")
}
