//! The files of a Git revision. The program `git` reads them, so that every form of revision and
//! of repository works.
//!
//! The working tree may be a stranger's. So Git runs only at the root of the repository, also for
//! submodules, and without the filters of a checkout.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};
use std::process::Command;

use kit_loader::{Disk, Files, Project};

use crate::files::relative_path;
use crate::input::find_files::is_skipped;
use crate::output::printable::printable_line;

/// Maximum number of symbolic links in one path, as on Linux.
const MAX_LINKS: usize = 40;

/// The file system as it would be after a checkout of a revision. It has no file outside of the
/// repository.
pub(super) struct GitRevision {
    name: String,
    /// Canonical paths of the working tree and of the current directory.
    root: PathBuf,
    current: PathBuf,
    /// The directories with the objects of all submodules, separated as in `PATH`.
    submodules: OsString,
    /// Entries by their canonical path.
    entries: BTreeMap<PathBuf, Entry>,
    /// Contents of the files that were read.
    contents: RefCell<BTreeMap<PathBuf, Vec<u8>>>,
}

/// Files and links have the ID of their blob.
enum Entry {
    Directory,
    File(String),
    Link(String),
}

/// Reason why Git did not answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum GitError {
    #[error("cannot run git: {0}")]
    NotStarted(#[from] io::Error),
    /// The first line of Git's error message.
    #[error("{}", printable_line(.0))]
    Failed(String),
    #[error("this clone does not have it")]
    NoRevision,
}

impl GitRevision {
    /// Lists a revision of the repository that contains the current directory.
    pub(super) fn open(name: &str) -> Result<Self, GitError> {
        let current = Disk.identity(Path::new("."))?;
        let root = output_of(Project::git(&current).args(["rev-parse", "--show-toplevel"]))?;
        let root = Disk.identity(&path_in(&root))?;
        let mut revision = Self {
            name: name.to_owned(),
            root: root.clone(),
            current,
            submodules: OsString::new(),
            entries: BTreeMap::from([(root.clone(), Entry::Directory)]),
            contents: RefCell::default(),
        };
        let tree = format!("{name}^{{tree}}");
        let tree = revision.git(&["rev-parse", "--verify", "--end-of-options", &tree]);
        let tree = tree.map_err(|_| GitError::NoRevision)?;
        let modules = root.join(path_in(&revision.git(&[
            "rev-parse",
            "--git-path",
            "modules",
        ])?));
        revision.submodules =
            std::env::join_paths(object_directories(&modules)).unwrap_or_default();
        revision.add_tree(&root, String::from_utf8_lossy(&tree).trim())?;
        Ok(revision)
    }

    fn git(&self, arguments: &[&str]) -> Result<Vec<u8>, GitError> {
        let mut git = Project::git(&self.root);
        output_of(
            git.env("GIT_ALTERNATE_OBJECT_DIRECTORIES", &self.submodules)
                .args(arguments),
        )
    }

    fn add_tree(&mut self, directory: &Path, tree: &str) -> Result<(), GitError> {
        let listing = self.git(&["ls-tree", "-r", "-t", "-z", "--full-tree", tree])?;
        self.entries
            .insert(directory.join(".git"), Entry::Directory);
        // Each line is `MODE TYPE ID`, a tab and the path.
        for line in listing.split(|byte| *byte == 0) {
            let mut parts = line.splitn(2, |byte| *byte == b'\t');
            let head = String::from_utf8_lossy(parts.next().unwrap_or_default());
            let (Some(path), [mode, _, id]) = (parts.next(), &Vec::from_iter(head.split(' '))[..])
            else {
                continue;
            };
            let path = directory.join(OsStr::from_bytes(path));
            let entry = match *mode {
                "040000" => Entry::Directory,
                "120000" => Entry::Link((*id).to_owned()),
                "160000" => {
                    // A submodule that is not fetched is empty, as in a working tree.
                    let _ = self.add_tree(&path, id);
                    Entry::Directory
                }
                _ => Entry::File((*id).to_owned()),
            };
            self.entries.insert(path, entry);
        }
        Ok(())
    }

    /// True if `path` leads out of the repository on the disk.
    pub(super) fn is_outside(&self, path: &Path) -> bool {
        Disk.identity(path)
            .is_ok_and(|path| !path.starts_with(&self.root))
    }

    /// Returns the hash of a commit of the repository. None for another object, such as a tree.
    pub(super) fn commit(&self, name: &str) -> Option<String> {
        let commit = format!("{name}^{{commit}}");
        let hash = self.git(&["rev-parse", "--verify", "--end-of-options", &commit]);
        Some(String::from_utf8_lossy(&hash.ok()?).trim().to_owned())
    }

    /// Returns the revision as the user has written it.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Converts the path of `REVISION:PATH` to one from the current directory. As in Git, it starts
    /// at the root of the repository unless it begins with `./` or `../`.
    pub(super) fn path_of(&self, path: &str) -> PathBuf {
        let path = Path::new(path);
        if path.starts_with(".") || path.starts_with("..") {
            return path.to_owned();
        }
        match relative_path(&self.current, &self.root.join(path)) {
            relative if relative == Path::new("") => ".".into(),
            relative => relative,
        }
    }

    /// Returns the files in a directory tree that `keep` accepts, as a search on the disk would.
    pub(super) fn below(&self, directory: &Path, keep: fn(&Path) -> bool) -> Vec<PathBuf> {
        let Ok(identity) = self.identity(directory) else {
            return Vec::new();
        };
        let prefix = directory.strip_prefix(".").unwrap_or(directory);
        self.entries
            .iter()
            .filter(|(_, entry)| !matches!(entry, Entry::Directory))
            .filter_map(|(path, _)| path.strip_prefix(&identity).ok())
            .filter(|path| keep(path) && !path.iter().any(is_skipped))
            .map(|path| prefix.join(path))
            .collect()
    }

    /// Follows `path` from the canonical path `position`. `links` counts the symbolic links.
    fn resolve(
        &self,
        mut position: PathBuf,
        path: &Path,
        links: &mut usize,
    ) -> io::Result<PathBuf> {
        for component in path.components() {
            match component {
                Component::CurDir => {}
                Component::ParentDir => _ = position.pop(),
                Component::RootDir | Component::Prefix(_) => position.push(component),
                Component::Normal(name) => {
                    position.push(name);
                    match self.entries.get(&position) {
                        Some(Entry::Link(_)) if *links == MAX_LINKS => {
                            return Err(io::Error::other("too many symbolic links"));
                        }
                        Some(Entry::Link(blob)) => {
                            *links += 1;
                            let target = self.git(&["cat-file", "blob", blob]);
                            let target = target.map_err(io::Error::other)?;
                            position.pop();
                            position =
                                self.resolve(position, OsStr::from_bytes(&target).as_ref(), links)?;
                        }
                        Some(_) => {}
                        None if position.starts_with(&self.root) => {
                            return Err(ErrorKind::NotFound.into());
                        }
                        None => position = Disk.identity(&position)?,
                    }
                }
            }
        }
        Ok(position)
    }
}

impl Files for GitRevision {
    fn identity(&self, path: &Path) -> io::Result<PathBuf> {
        self.resolve(self.current.clone(), path, &mut 0)
    }

    fn read(&self, identity: &Path) -> io::Result<Vec<u8>> {
        if !identity.starts_with(&self.root) {
            return Err(io::Error::other("it is outside of the Git repository"));
        }
        let Some(Entry::File(blob)) = self.entries.get(identity) else {
            return Err(ErrorKind::IsADirectory.into());
        };
        if let Some(content) = self.contents.borrow().get(identity) {
            return Ok(content.clone());
        }
        let content = self
            .git(&["cat-file", "blob", blob])
            .map_err(io::Error::other)?;
        self.contents
            .borrow_mut()
            .insert(identity.to_owned(), content.clone());
        Ok(content)
    }

    fn names_in(&self, directory: &Path) -> Vec<String> {
        let paths = self
            .entries
            .keys()
            .filter(|path| path.parent() == Some(directory));
        paths
            .filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()))
            .collect()
    }
}

/// Returns the object directories of the repositories below `.git/modules`, whose names may have slashes.
fn object_directories(directory: &Path) -> Vec<PathBuf> {
    let is_repository = directory.join("HEAD").is_file();
    let below = if is_repository {
        directory.join("modules")
    } else {
        directory.to_owned()
    };
    let entries = std::fs::read_dir(below).into_iter().flatten().flatten();
    let others = entries.flat_map(|entry| object_directories(&entry.path()));
    others
        .chain(is_repository.then(|| directory.join("objects")))
        .collect()
}

fn path_in(output: &[u8]) -> PathBuf {
    OsStr::from_bytes(output.trim_ascii_end()).into()
}

fn output_of(git: &mut Command) -> Result<Vec<u8>, GitError> {
    let output = git.output()?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let message = String::from_utf8_lossy(&output.stderr);
    let line = message.lines().next().unwrap_or("git failed");
    Err(GitError::Failed(
        line.trim_start_matches("fatal: ").to_owned(),
    ))
}
