//! Names and permissions of files, and atomic writes of output files.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use crate::output::printable::printable;
use crate::{Failure, codes};

/// Path for standard input.
pub(crate) const STANDARD_INPUT: &str = "-";

/// Formats a path for messages.
pub(crate) fn display_path(path: &Path) -> String {
    printable(&path.to_string_lossy()).into_owned()
}

/// Formats a path for a suggested command.
pub(crate) fn quoted_path(path: &Path) -> String {
    // Only a NUL cannot be quoted, and `display_path` escapes it.
    shlex::try_quote(&display_path(path))
        .unwrap_or_default()
        .into_owned()
}

/// Returns true if the path means standard input or output.
pub(crate) fn is_stdio(path: &Path) -> bool {
    path == Path::new(STANDARD_INPUT)
}

/// Returns true if only its owner can read the file. Standard input counts as private.
pub(crate) fn is_private(path: &Path) -> bool {
    is_stdio(path) || fs::metadata(path).is_ok_and(|found| found.permissions().mode() & 0o077 == 0)
}

/// Writes a file atomically. Keeps the permissions of an existing file, and follows symbolic links.
pub(crate) fn write_atomically(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    replace(path, bytes).map_err(|error| not_written(path, &error))
}

fn not_written(path: &Path, error: &io::Error) -> Failure {
    Failure::new(
        codes::NOT_WRITTEN,
        format!("`{}` cannot be written: {error}", display_path(path)),
    )
}

/// Creates a file atomically. Fails if it already exists.
pub(crate) fn write_new(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    let write = || -> io::Result<()> {
        let file = temporary_beside(path, bytes, None)?;
        file.persist_noclobber(path).map_err(|error| error.error)?;
        Ok(())
    };
    write().map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => exists(path),
        _ => not_written(path, &error),
    })
}

/// Writes `bytes` to a temporary file in the directory of `target`.
fn temporary_beside(
    target: &Path,
    bytes: &[u8],
    permissions: Option<fs::Permissions>,
) -> io::Result<tempfile::NamedTempFile> {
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
        .permissions(
            permissions
                .clone()
                .unwrap_or(fs::Permissions::from_mode(0o666)),
        )
        .tempfile_in(directory)?;
    file.write_all(bytes)?;
    // The umask applies only to a new file.
    if let Some(permissions) = permissions {
        file.as_file().set_permissions(permissions)?;
    }
    file.as_file().sync_all()?;
    Ok(file)
}

fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let (target, permissions) = match fs::metadata(path) {
        Ok(old) if old.is_file() => (fs::canonicalize(path)?, Some(old.permissions())),
        Ok(old) if old.is_dir() => return Err(io::ErrorKind::IsADirectory.into()),
        // A terminal, a pipe or /dev/stdout cannot be replaced, only written to.
        Ok(_) => return File::options().write(true).open(path)?.write_all(bytes),
        Err(_) => (path.to_owned(), None),
    };
    let file = temporary_beside(&target, bytes, permissions)?;
    file.persist(&target).map_err(|error| error.error)?;
    Ok(())
}

/// Returns the error for a file that already exists.
pub(crate) fn exists(file: &Path) -> Failure {
    Failure::new(
        codes::FILE_EXISTS,
        format!(
            "`{}` already exists and was not changed",
            display_path(file)
        ),
    )
    .with_help("choose another name: kitc init other.kit")
}
