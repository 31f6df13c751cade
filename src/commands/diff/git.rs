//! The files of a Git revision. The program `git` reads them, so that every form of revision and
//! of repository works.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};
use std::rc::Rc;

use kit_loader::{Disk, Files};

use crate::input::find_files::is_skipped;
use crate::output::printable::printable_line;

/// Maximum number of symbolic links in one path, as on Linux.
const MAX_LINKS: usize = 40;

/// The file system as it would be after a checkout of a revision. Paths outside of the repository
/// are read from the disk.
pub(super) struct GitRevision {
    name: String,
    /// Canonical paths of the working tree and of the current directory.
    root: PathBuf,
    current: PathBuf,
    /// Entries by their canonical path.
    entries: BTreeMap<PathBuf, Entry>,
    /// Contents of the files that were read.
    contents: RefCell<BTreeMap<PathBuf, Vec<u8>>>,
}

enum Entry {
    Directory,
    File(Blob),
    Link(Blob),
}

struct Blob {
    id: String,
    /// The working tree of the repository or submodule that has it.
    repository: Rc<Path>,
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
        let root = git(&current, ["rev-parse", "--show-toplevel"])?;
        let root = Disk.identity(Path::new(OsStr::from_bytes(root.trim_ascii_end())))?;
        let tree = format!("{name}^{{tree}}");
        let tree = git(&root, ["rev-parse", "--verify", "--end-of-options", &tree])
            .map_err(|_| GitError::NoRevision)?;
        let mut revision = Self {
            name: name.to_owned(),
            root: root.clone(),
            current,
            entries: BTreeMap::from([(root.clone(), Entry::Directory)]),
            contents: RefCell::default(),
        };
        revision.add_tree(&root, String::from_utf8_lossy(&tree).trim())?;
        Ok(revision)
    }

    fn add_tree(&mut self, repository: &Path, tree: &str) -> Result<(), GitError> {
        let listing = git(
            repository,
            ["ls-tree", "-r", "-t", "-z", "--full-tree", tree],
        )?;
        self.entries
            .insert(repository.join(".git"), Entry::Directory);
        let repository = Rc::<Path>::from(repository);
        // Each line is `MODE TYPE ID`, a tab and the path.
        for line in listing.split(|byte| *byte == 0) {
            let mut parts = line.splitn(2, |byte| *byte == b'\t');
            let head = String::from_utf8_lossy(parts.next().unwrap_or_default());
            let (Some(path), [mode, _, id]) = (parts.next(), &Vec::from_iter(head.split(' '))[..])
            else {
                continue;
            };
            let path = repository.join(OsStr::from_bytes(path));
            let blob = Blob {
                id: (*id).to_owned(),
                repository: Rc::clone(&repository),
            };
            let entry = match *mode {
                "040000" => Entry::Directory,
                "120000" => Entry::Link(blob),
                "160000" => {
                    // A submodule that is not fetched is empty, as in a working tree.
                    let _ = self.add_tree(&path, id);
                    Entry::Directory
                }
                _ => Entry::File(blob),
            };
            self.entries.insert(path, entry);
        }
        Ok(())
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
        let target = self.root.join(path);
        let common = self.current.ancestors().enumerate();
        let mut paths = common.filter_map(|(levels, ancestor)| {
            let up = PathBuf::from_iter(std::iter::repeat_n("..", levels));
            Some(up.join(target.strip_prefix(ancestor).ok()?))
        });
        let relative = paths.next().filter(|path| path != Path::new(""));
        relative.unwrap_or_else(|| ".".into())
    }

    /// Returns the files in a directory tree that `keep` accepts, as a search on the disk would.
    pub(super) fn below(&self, directory: &Path, keep: fn(&Path) -> bool) -> BTreeSet<PathBuf> {
        let Ok(identity) = self.identity(directory) else {
            return BTreeSet::new();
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
                            let target = git(&blob.repository, ["cat-file", "blob", &blob.id]);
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
            return Disk.read(identity);
        }
        let Some(Entry::File(blob)) = self.entries.get(identity) else {
            return Err(ErrorKind::IsADirectory.into());
        };
        if let Some(content) = self.contents.borrow().get(identity) {
            return Ok(content.clone());
        }
        // With the filters of a checkout, such as those for line endings.
        let mut path = OsString::from("--path=");
        path.push(identity.strip_prefix(&blob.repository).unwrap_or(identity));
        let arguments = [
            "cat-file".as_ref(),
            "--filters".as_ref(),
            &*path,
            blob.id.as_ref(),
        ];
        let content = git(&blob.repository, arguments).map_err(io::Error::other)?;
        self.contents
            .borrow_mut()
            .insert(identity.to_owned(), content.clone());
        Ok(content)
    }

    fn names_in(&self, directory: &Path) -> Vec<String> {
        if !directory.starts_with(&self.root) {
            return Disk.names_in(directory);
        }
        let paths = self
            .entries
            .keys()
            .filter(|path| path.parent() == Some(directory));
        paths
            .filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()))
            .collect()
    }
}

/// Runs Git in a directory, and returns its output.
fn git(
    directory: &Path,
    arguments: impl IntoIterator<Item: AsRef<OsStr>>,
) -> Result<Vec<u8>, GitError> {
    let mut command = Command::new("git");
    command.arg("-C").arg(directory).args(arguments);
    let output = command.stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let message = String::from_utf8_lossy(&output.stderr);
    let line = message.lines().next().unwrap_or("git failed");
    Err(GitError::Failed(
        line.trim_start_matches("fatal: ").to_owned(),
    ))
}
