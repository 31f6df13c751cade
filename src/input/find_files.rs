//! Finds `.kit` files in directories.

use std::ffi::OsStr;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use kit_loader::Project;

use crate::output::findings::Findings;
use crate::{Console, Failure, codes, files};

/// Maximum number of files in a directory tree. A repository has some hundred.
const MAX_FILES: usize = 10_000;

/// Maximum depth of a directory tree.
pub(crate) const MAX_DEPTH: usize = 16;

/// Result of a search.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(crate) files: Vec<PathBuf>,
    pub(crate) skipped: Vec<Skipped>,
}

/// An entry of a directory that a search leaves out.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum Skipped {
    /// Such links may form a cycle.
    #[error("`{}` is not searched: it is a symbolic link to a directory", files::display_path(.0))]
    LinkToDirectory(PathBuf),
    /// Errors would quote it, and a pull request can cause them through a module.
    #[error("`{}` is skipped: only its owner may read it, so it may have secrets", files::display_path(.0))]
    Private(PathBuf),
}

impl Found {
    /// Returns the files, after a warning for each skipped entry.
    pub(crate) fn warn(self, console: &mut Console) -> Result<Vec<PathBuf>, Failure> {
        for skipped in &self.skipped {
            writeln!(console.err(), "warning: {skipped}")?;
        }
        Ok(self.files)
    }

    /// Returns the files, for a command that must skip none.
    pub(crate) fn all(self) -> Result<Vec<PathBuf>, Failure> {
        match self.skipped.first() {
            Some(skipped) => Err(Failure::new(codes::UNREADABLE, skipped.to_string()).with_help(
                "--policy must skip nothing: replace or move it, or name the other files and directories",
            )),
            None => Ok(self.files),
        }
    }
}

/// True for a private `.kit` file in a repository, except for a parameter file, whose values the
/// compiler hides. Without a repository, the umask may have made all files private.
fn is_private_source(path: &Path) -> bool {
    is_kit(path) && files::has_secrets(path) && Project::of(path).is_repository() && {
        let mut findings = Findings::default();
        !findings
            .load(path)
            .is_some_and(|source| findings.is_parameter_file(path, source))
    }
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
            if let Some(skipped) = found.skipped.first() {
                return Err(
                    Failure::new(codes::NOTHING_THERE, skipped.to_string()).with_help(
                        "the directory has no other `.kit` files; name this one to use it",
                    ),
                );
            }
            let what = format!(
                "directory `{}` contains no `.kit` files",
                files::display_path(path)
            );
            return Err(Failure::new(codes::NOTHING_THERE, what)
                .with_help("name the directory or the files of your clusters"));
        }
        all.files.extend(found.files);
        all.skipped.extend(found.skipped);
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
    found.skipped.sort();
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
            found.skipped.push(Skipped::LinkToDirectory(path));
        } else if kind.is_file() && keep(&path) && is_private_source(&path) {
            found.skipped.push(Skipped::Private(path));
        } else if keep(&path) && (kind.is_file() || kind.is_symlink()) {
            found.files.push(path);
        }
    }
    Ok(())
}
