//! The part of the file system that the files of a cluster may name.

use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use cap_std::ambient_authority;
use cap_std::fs::Dir;

use crate::disk::{Disk, read_limited, regular};
use crate::files::Files;

/// The files that a source file may read. Its author may be a stranger, and errors quote files.
///
/// In a Git repository, these are the files of the repository. Elsewhere, a path may lead anywhere,
/// but no symbolic link may leave the working directory. No name may begin with a dot, except in
/// the path of the source file itself.
#[derive(Clone, Debug)]
pub struct Project {
    /// Canonical path of the repository, or else of the working directory or the file's.
    root: PathBuf,
    is_repository: bool,
    /// Path of the source file below `root`, as the user has written it.
    file: PathBuf,
}

impl Project {
    /// Returns the project of a file, which need not exist.
    #[must_use]
    pub fn of(file: &Path) -> Self {
        let (file, current) = (absolute(file), env::current_dir().unwrap_or_default());
        let directory = file.parent().unwrap_or(&file);
        let has_file = |root: &&Path| directory.starts_with(root);
        // The working directory comes first: a link on the way to the file may lead into another repository.
        let repository = repository_of(&current).filter(has_file);
        let repository = repository.or_else(|| repository_of(directory));
        let written = repository.or(Some(&*current).filter(has_file));
        let written = written.unwrap_or(directory);
        let root = fs::canonicalize(written).unwrap_or_else(|_| written.to_owned());
        Self {
            file: root.join(file.strip_prefix(written).unwrap_or(&file)),
            is_repository: repository.is_some(),
            root,
        }
    }

    /// Returns a command that runs Git in `directory`, and no program that files there could choose.
    #[must_use]
    pub fn git(directory: &Path) -> Command {
        let mut git = Command::new("git");
        git.args(["-c", "safe.bareRepository=explicit"]);
        git.args(["-c", "core.fsmonitor=false", "-C"]);
        git.arg(directory).stdin(Stdio::null());
        git
    }

    /// True if the project is a Git repository.
    #[must_use]
    pub const fn is_repository(&self) -> bool {
        self.is_repository
    }

    /// True if the mode of a file says nothing about its secrecy: Git tracks it, in a checkout that
    /// was made with a umask such as 077. `identity` is its canonical path.
    #[must_use]
    pub fn has_mode_of_checkout(&self, identity: &Path) -> bool {
        let mut git = Self::git(&self.root);
        git.args(["--literal-pathspecs", "ls-files", "--error-unmatch", "--"]);
        fs::metadata(self.root.join(".git")).is_ok_and(|it| it.permissions().mode() & 0o044 == 0)
            && git
                .arg(identity)
                .output()
                .is_ok_and(|output| output.status.success())
    }

    fn is_ignored(&self, path: &Path) -> bool {
        // Git ignores no tracked file, and its start would double the time of a check.
        let index = fs::read(self.root.join(".git/index")).unwrap_or_default();
        let below = path.strip_prefix(&self.root).unwrap_or(path);
        if tracked_paths(&index).any(|name| name == below.as_os_str().as_encoded_bytes()) {
            return false;
        }
        let mut git = Self::git(&self.root);
        git.args(["check-ignore", "--quiet", "--"]).arg(path);
        self.is_repository && git.output().is_ok_and(|output| output.status.success())
    }
}

impl Files for Project {
    /// # Errors
    /// Also `PermissionDenied` with the reason, for a file outside of the project.
    fn identity(&self, path: &Path) -> io::Result<PathBuf> {
        let real = Disk.identity(path)?;
        let is_hidden = |ancestor: &Path| {
            let name = ancestor.file_name().unwrap_or_default();
            name.as_encoded_bytes().starts_with(b".") && !self.file.starts_with(ancestor)
        };
        let is_outside = !real.starts_with(&self.root);
        let reason = if is_outside && real != absolute(path) {
            "a symbolic link leads out of the project"
        } else if is_outside && self.is_repository {
            "it is outside of the Git repository"
        } else if real.ancestors().any(is_hidden) {
            "it leads to a name that begins with a dot"
        } else if real != absolute(path) && real != self.file && self.why_private(&real).is_some() {
            "a symbolic link leads to a file that is private, or that Git ignores"
        } else {
            return Ok(real);
        };
        Err(io::Error::new(io::ErrorKind::PermissionDenied, reason))
    }

    fn read(&self, identity: &Path) -> io::Result<Vec<u8>> {
        let Ok(below) = identity.strip_prefix(&self.root) else {
            return Disk.read(&self.identity(identity)?);
        };
        regular(&fs::metadata(identity)?)?;
        let root = Dir::open_ambient_dir(&self.root, ambient_authority())?;
        read_limited(root.open(below)?.into_std())
    }

    fn names_in(&self, directory: &Path) -> Vec<String> {
        Disk.names_in(directory)
    }

    fn why_private(&self, identity: &Path) -> Option<&'static str> {
        let is_private = |path: &Path| {
            fs::symlink_metadata(path)
                .is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o044 == 0)
        };
        // Without Git, only the source file shows whether the umask makes all files private.
        let is_by_umask = || match self.is_repository {
            true => self.has_mode_of_checkout(identity),
            false => is_private(&self.file),
        };
        if is_private(identity) && !is_by_umask() {
            Some("only its owner may read it")
        } else if self.is_ignored(identity) && !self.is_ignored(&self.file) {
            Some("Git ignores it")
        } else {
            None
        }
    }
}

/// Returns the paths in a Git index of version 2 with SHA-1, and none of another version
/// (gitformat-index).
fn tracked_paths(index: &[u8]) -> impl Iterator<Item = &[u8]> {
    /// Offset of the path in an entry. The two bytes before it are its length, and flags.
    const PATH: usize = 62;
    let header = index.strip_prefix(b"DIRC\0\0\0\x02");
    let (count, mut rest) = header
        .and_then(<[u8]>::split_first_chunk)
        .unwrap_or((&[0; 4], &[]));
    (0..u32::from_be_bytes(*count)).map_while(move |_| {
        let length = usize::from(u16::from_be_bytes(*rest.get(PATH - 2..)?.first_chunk()?));
        let path = rest.get(PATH..PATH + length)?;
        rest = rest.get((PATH + length + 1).next_multiple_of(8)..)?;
        Some(path)
    })
}

fn repository_of(directory: &Path) -> Option<&Path> {
    let mut ancestors = directory.ancestors();
    ancestors.find(|ancestor| ancestor.join(".git").exists())
}

/// Returns the absolute path without `.` and `..`. Follows no link.
fn absolute(path: &Path) -> PathBuf {
    let mut absolute = env::current_dir().unwrap_or_default();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir => _ = absolute.pop(),
            _ => absolute.push(component),
        }
    }
    absolute
}
