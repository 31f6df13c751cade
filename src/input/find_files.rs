//! Finds `.kit` files in directories.

use std::ffi::OsStr;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use crate::{Console, Failure, codes, files};

/// Maximum number of files in a directory tree. A repository has some hundred.
const MAX_FILES: usize = 10_000;

/// Maximum depth of a directory tree.
pub(crate) const MAX_DEPTH: usize = 16;

/// Result of a search.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(crate) files: Vec<PathBuf>,
    /// Symbolic links to directories. They are not followed, because they may form a cycle.
    pub(crate) links: Vec<PathBuf>,
}

impl Found {
    /// Returns the files, after a warning for each link.
    pub(crate) fn warn(self, console: &mut Console) -> Result<Vec<PathBuf>, Failure> {
        for link in &self.links {
            writeln!(console.err(), "warning: {}", skipped(link))?;
        }
        Ok(self.files)
    }

    /// Returns the files, for a command that must skip none.
    pub(crate) fn all(self) -> Result<Vec<PathBuf>, Failure> {
        match self.links.first() {
            Some(link) => Err(Failure::new(codes::UNREADABLE, skipped(link)).with_help(
                "--policy must skip nothing: replace the link, or name the other directories",
            )),
            None => Ok(self.files),
        }
    }
}

fn skipped(link: &Path) -> String {
    format!(
        "`{}` is not searched: it is a symbolic link to a directory",
        files::display_path(link)
    )
}

/// Returns the files in `named`, in their order. Directories are replaced by the files in them
/// that `keep` accepts.
pub(crate) fn files_of(named: &[PathBuf], keep: fn(&Path) -> bool) -> Result<Found, Failure> {
    let mut all = Found::default();
    for path in named {
        if files::is_stdio(path) || !path.is_dir() {
            all.files.push(path.clone());
            continue;
        }
        let found = below(path, keep)?;
        if found.files.is_empty() {
            let what = format!(
                "directory `{}` contains no `.kit` files",
                files::display_path(path)
            );
            return Err(Failure::new(codes::NOTHING_THERE, what)
                .with_help("name the directory or the files of your clusters"));
        }
        all.files.extend(found.files);
        all.links.extend(found.links);
    }
    Ok(all)
}

/// Returns true for a `.kit` file.
pub(crate) fn is_kit(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "kit")
}

/// Returns true for a `.kit` file, and for a parameter file in another format.
pub(crate) fn is_kit_or_parameters(path: &Path) -> bool {
    is_kit(path) || kit_loader::is_named_as_parameters(path)
}

/// Returns true for the name of a hidden file, and for the copies of remote modules.
pub(crate) fn is_skipped(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(b".") || name == kit_loader::COPIES_NAME
}

/// Returns the files in a directory tree that `keep` accepts, sorted by name.
pub(crate) fn below(directory: &Path, keep: fn(&Path) -> bool) -> Result<Found, Failure> {
    let mut found = Found::default();
    let mut left = MAX_FILES;
    walk(directory, keep, 0, &mut left, &mut found)?;
    found.files.sort();
    found.links.sort();
    Ok(found)
}

fn walk(
    directory: &Path,
    keep: fn(&Path) -> bool,
    depth: usize,
    left: &mut usize,
    found: &mut Found,
) -> Result<(), Failure> {
    let too_many = |what: String| {
        Failure::new(codes::UNREADABLE, what).with_help("name smaller directories, or the files")
    };
    let entries = fs::read_dir(directory).map_err(|error| {
        too_many(format!(
            "the directory `{}` cannot be read: {error}",
            files::display_path(directory)
        ))
    })?;
    for entry in entries.flatten() {
        *left = left.checked_sub(1).ok_or_else(|| {
            too_many(format!(
                "the directories contain more than {MAX_FILES} files"
            ))
        })?;
        if is_skipped(&entry.file_name()) {
            continue;
        }
        let path = if directory == Path::new(".") {
            PathBuf::from(entry.file_name())
        } else {
            entry.path()
        };
        let Ok(kind) = entry.file_type() else {
            continue;
        };
        if kind.is_dir() {
            if depth == MAX_DEPTH {
                return Err(too_many(format!(
                    "`{}` is more than {MAX_DEPTH} directories deep",
                    files::display_path(&path)
                )));
            }
            walk(&path, keep, depth + 1, left, found)?;
        } else if kind.is_symlink() && path.is_dir() {
            found.links.push(path);
        } else if keep(&path) && (kind.is_file() || kind.is_symlink()) {
            found.files.push(path);
        }
    }
    Ok(())
}
