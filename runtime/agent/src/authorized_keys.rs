//! Lines that Kit keeps in a user's `authorized_keys`. A comment at their end marks them, and all
//! other lines stay.

use std::fs::{self, DirBuilder};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, chown, fchown};
use std::path::{Path, PathBuf};

use kit_swarm::{CommandError, run_command};
use kit_system::PathError;
use kit_system::atomic_file::if_exists;

/// Comment of the keys in the managers' field `authorized_keys`.
pub const OPERATORS: &str = "kit-operator";

/// Reason why the file cannot be changed.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    #[error(transparent)]
    User(#[from] CommandError),
    #[error("cannot find the home directory of {0}")]
    NoHome(String),
    #[error(transparent)]
    File(#[from] PathError),
}

/// The file of one user.
pub struct AuthorizedKeys {
    path: PathBuf,
    /// The user's ID.
    pub uid: u32,
    gid: u32,
}

impl AuthorizedKeys {
    /// Finds the file of `user`, which need not exist.
    ///
    /// # Errors
    /// If the user does not exist.
    pub async fn of(user: &str) -> Result<Self, KeysError> {
        let entry = run_command(&["getent", "passwd", "--", user]).await?;
        let fields: Vec<&str> = entry.trim_end().split(':').collect();
        let number = |at: usize| fields.get(at)?.parse().ok();
        let (Some(uid), Some(gid), Some(home)) = (number(2), number(3), fields.get(5)) else {
            return Err(KeysError::NoHome(user.to_owned()));
        };
        let path = Path::new(home).join(".ssh/authorized_keys");
        // The file may be a link.
        let path = fs::canonicalize(&path).unwrap_or(path);
        Ok(Self { path, uid, gid })
    }

    /// Replaces the lines that end with `comment` by `keys`.
    ///
    /// # Errors
    /// If the file cannot be read or written. It then stays as it was.
    pub fn replace(&self, comment: &str, keys: &[String]) -> Result<(), KeysError> {
        Ok(self
            .write(comment, keys)
            .map_err(PathError::at(&self.path))?)
    }

    fn write(&self, comment: &str, keys: &[String]) -> io::Result<()> {
        let Self { ref path, uid, gid } = *self;
        let Some(directory) = path.parent().filter(|_| !keys.is_empty() || path.exists()) else {
            return Ok(());
        };
        if !directory.exists() {
            DirBuilder::new().mode(0o700).create(directory)?;
            chown(directory, Some(uid), Some(gid))?;
        }
        // On a host, two processes write the file. NFS cannot lock a directory.
        let lock = fs::File::open(directory)?;
        lock.lock().ok();
        let former = fs::metadata(path).ok();
        // A pipe would block.
        if former.as_ref().is_some_and(|former| !former.is_file()) {
            return Err(io::Error::other("it is not a regular file"));
        }
        let before = if_exists(fs::read(path))?.unwrap_or_default();
        let after = with_keys(&before, comment, keys);
        if after == before {
            return Ok(());
        }
        // The file gets its owner before its name: otherwise a crash could lock the operator out.
        let mut file = tempfile::NamedTempFile::new_in(directory)?;
        let (uid, gid) = former
            .as_ref()
            .map_or((uid, gid), |former| (former.uid(), former.gid()));
        fchown(file.as_file(), Some(uid), Some(gid))?;
        former.map_or(Ok(()), |former| {
            file.as_file().set_permissions(former.permissions())
        })?;
        file.write_all(&after)?;
        file.as_file().sync_all()?;
        file.persist(path)?;
        lock.sync_all()
    }
}

fn with_keys(file: &[u8], comment: &str, keys: &[String]) -> Vec<u8> {
    let end = format!(" {comment}");
    let is_other = |line: &&[u8]| !line.trim_ascii_end().ends_with(end.as_bytes());
    let lines = file.split_inclusive(|byte| *byte == b'\n');
    let mut file: Vec<u8> = lines.filter(is_other).flatten().copied().collect();
    // A line without the comment would stay for ever.
    for key in keys.iter().flat_map(|key| key.lines()) {
        if file.last().is_some_and(|last| *last != b'\n') {
            file.push(b'\n');
        }
        file.extend(format!("{key}{end}\n").bytes());
    }
    file
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lines_with_the_comment_are_replaced() {
        let before =
            b"ssh-ed25519 BOB kit-operator\nssh-ed25519 M1 kit-manager\nssh-rsa ALICE alice";
        let others = "ssh-ed25519 M1 kit-manager\nssh-rsa ALICE alice\n";
        let after = with_keys(before, OPERATORS, &["ssh-ed25519 CAROL".to_owned()]);
        assert_eq!(
            String::from_utf8_lossy(&after),
            format!("{others}ssh-ed25519 CAROL kit-operator\n")
        );
        assert_eq!(with_keys(&after, OPERATORS, &[]), others.as_bytes());
    }
}
