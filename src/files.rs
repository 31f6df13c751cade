//! Names and permissions of files, and atomic writes of output files.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use kit_loader::Project;
use kit_model::Kitc;
use kit_system::atomic_file;

use crate::input::arguments::shell_word;
use crate::output::printable::printable_line;
use crate::{Failure, codes};

/// Formats a path for messages. A file's name cannot add a line to a log, or begin one with the
/// `::` of GitHub's workflow commands.
pub(crate) fn display_path(path: &Path) -> String {
    let text = path.to_string_lossy();
    let prefix = if text.trim_start().starts_with("::") {
        "./"
    } else {
        ""
    };
    format!("{prefix}{}", printable_line(&text))
}

/// Formats a path for a suggested command.
pub(crate) fn quoted_path(path: &Path) -> String {
    shell_word(display_path(path))
}

/// Returns `path` relative to `directory`. Both are relative to the same directory, or absolute.
pub(crate) fn relative_path(directory: &Path, path: &Path) -> PathBuf {
    let directory = directory.strip_prefix(".").unwrap_or(directory);
    let mut ancestors = directory.ancestors().enumerate();
    let relative = ancestors.find_map(|(depth, ancestor)| {
        let below = path.strip_prefix(ancestor).ok()?;
        Some(PathBuf::from("../".repeat(depth)).join(below))
    });
    relative.unwrap_or_else(|| path.to_owned())
}

/// Returns true if the path means standard input or output.
pub(crate) fn is_stdio(path: &Path) -> bool {
    path == Path::new("-")
}

/// Returns true if only its owner can read the file. Standard input counts as private.
pub(crate) fn is_private(path: &Path) -> bool {
    is_stdio(path) || fs::metadata(path).is_ok_and(|found| found.permissions().mode() & 0o077 == 0)
}

/// Returns true if the values in a file count as secrets: it is private, and not just by the umask
/// of a checkout.
pub(crate) fn has_secrets(path: &Path) -> bool {
    is_private(path)
        && !fs::canonicalize(path).is_ok_and(|real| Project::of(path).has_mode_of_checkout(&real))
}

/// Writes a file atomically. Keeps the permissions of an existing file, and follows symbolic links.
pub(crate) fn write_atomically(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    replace(path, bytes).map_err(|error| not_written(path, &error))
}

/// Returns the error for a file that cannot be written.
pub(crate) fn not_written(path: &Path, error: &io::Error) -> Failure {
    Failure::new(
        codes::NOT_WRITTEN,
        format!("`{}` cannot be written: {error}", display_path(path)),
    )
}

/// Creates a file, which is empty until it has all bytes. Fails if it already exists.
pub(crate) fn write_new(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    let written = File::create_new(path).and_then(|_| {
        atomic_file::replace(path, bytes).inspect_err(|_| drop(fs::remove_file(path)))
    });
    written.map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => exists(path),
        _ => not_written(path, &error),
    })
}

fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    match fs::metadata(path) {
        Ok(old) if old.is_file() => atomic_file::replace_config(&fs::canonicalize(path)?, bytes),
        // A terminal, a pipe or /dev/stdout cannot be replaced, only written to.
        Ok(_) => File::options().write(true).open(path)?.write_all(bytes),
        Err(_) => {
            // The error of the write would name a temporary file instead of a missing directory.
            fs::metadata(path.with_file_name("."))?;
            atomic_file::replace(path, bytes)
        }
    }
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
    .with_help(format!(
        "choose another name: {}",
        Kitc::Init("other.kit".into())
    ))
}
