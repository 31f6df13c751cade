//! Finds `.kit` files in directories.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::{Failure, codes, files};

/// Maximum number of files in a directory tree. A repository has some hundred.
const MAX_FILES: usize = 10_000;

/// Maximum depth of a directory tree.
pub(crate) const MAX_DEPTH: usize = 16;

/// Returns the files in `named`, in their order. Directories are replaced by the `.kit` files in
/// them that `keep` accepts.
pub(crate) fn files_of(
    named: &[PathBuf],
    keep: impl Fn(&Path) -> bool,
) -> Result<Vec<PathBuf>, Failure> {
    let mut all = Vec::with_capacity(named.len());
    for path in named {
        if files::is_stdio(path) || !path.is_dir() {
            all.push(path.clone());
            continue;
        }
        let found = below(path)?;
        if found.is_empty() {
            let what = format!(
                "directory `{}` contains no `.kit` files",
                files::display_path(path)
            );
            return Err(Failure::new(codes::NOTHING_THERE, what)
                .with_help("name the directory or the files of your clusters"));
        }
        all.extend(found.into_iter().filter(|path| keep(path)));
    }
    Ok(all)
}

/// Returns the `.kit` files in a directory tree, sorted by name.
pub(crate) fn below(directory: &Path) -> Result<BTreeSet<PathBuf>, Failure> {
    let mut found = BTreeSet::new();
    let mut left = MAX_FILES;
    walk(directory, 0, &mut left, &mut found)?;
    Ok(found)
}

fn walk(
    directory: &Path,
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
        let name = entry.file_name();
        let name = name.to_string_lossy();
        // Skip hidden files and copies of remote modules.
        if name.starts_with('.') || name == kit_loader::COPIES_NAME {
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
            walk(&path, depth + 1, left, found)?;
        } else if name.ends_with(".kit") && (kind.is_file() || leads_to_no_directory(&path)) {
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
