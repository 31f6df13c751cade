//! Finds `.kit` files in directories.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use crate::{Failure, codes, files};

/// Maximum number of files in a directory tree. A repository has some hundred.
const MAX_FILES: usize = 10_000;

/// Maximum depth of a directory tree.
pub(crate) const MAX_DEPTH: usize = 16;

/// Returns the files in `named`, in their order. Directories are replaced by the files in them
/// that `keep` accepts.
pub(crate) fn files_of(
    named: &[PathBuf],
    keep: fn(&Path) -> bool,
) -> Result<Vec<PathBuf>, Failure> {
    let mut all = Vec::with_capacity(named.len());
    for path in named {
        if files::is_stdio(path) || !path.is_dir() {
            all.push(path.clone());
            continue;
        }
        let found = below(path, keep)?;
        if found.is_empty() {
            let what = format!(
                "directory `{}` contains no `.kit` files",
                files::display_path(path)
            );
            return Err(Failure::new(codes::NOTHING_THERE, what)
                .with_help("name the directory or the files of your clusters"));
        }
        all.extend(found);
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
pub(crate) fn below(
    directory: &Path,
    keep: fn(&Path) -> bool,
) -> Result<BTreeSet<PathBuf>, Failure> {
    let mut found = BTreeSet::new();
    let mut left = MAX_FILES;
    walk(directory, keep, 0, &mut left, &mut found)?;
    Ok(found)
}

fn walk(
    directory: &Path,
    keep: fn(&Path) -> bool,
    depth: usize,
    left: &mut usize,
    found: &mut BTreeSet<PathBuf>,
) -> Result<(), Failure> {
    let too_many = |what: String| {
        Failure::new(codes::TOO_MANY_FILES, what)
            .with_help("name smaller directories, or the files")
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
        } else if keep(&path) && (kind.is_file() || leads_to_no_directory(&path)) {
            found.insert(path);
        }
    }
    Ok(())
}

/// Returns true for a symbolic link that is not a directory. Links to directories are not followed,
/// because they may form a cycle; a broken link is reported when the file is read.
fn leads_to_no_directory(path: &Path) -> bool {
    path.is_symlink() && !path.is_dir()
}
