//! Directories for the state of clusters. They may hold keys, so only their owner can enter them.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;

/// The directory below which an operator's machine keeps clusters. It is often in a Git repository,
/// next to the cluster's file.
const KIT: &str = ".kit";

/// Creates the directory at `path` and its missing parents, with mode 0700. Git ignores a `.kit`
/// among them.
///
/// # Errors
/// When one of them cannot be written.
pub fn create(path: &Path) -> io::Result<()> {
    create_all(path)?;
    let Some(kit) = path
        .ancestors()
        .find(|parent| parent.file_name().is_some_and(|name| name == KIT))
    else {
        return Ok(());
    };
    let ignore = kit.join(".gitignore");
    if ignore.exists() {
        Ok(())
    } else {
        fs::write(ignore, "*\n")
    }
}

/// Creates the missing directories above `path`, with mode 0700.
pub fn create_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), create_all)
}

fn create_all(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Creates a temporary directory with mode 0700.
///
/// # Errors
/// When it cannot be created.
pub fn temporary() -> io::Result<tempfile::TempDir> {
    tempfile::Builder::new()
        .prefix("kit-")
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_directories_are_private_and_git_ignores_kit() {
        let place = tempfile::tempdir().unwrap();
        let cluster = place.path().join(".kit/clusters/demo");
        create(&cluster).unwrap();
        create(&cluster).unwrap();
        for directory in cluster.ancestors().take(3) {
            assert_eq!(
                fs::metadata(directory).unwrap().permissions().mode() & 0o777,
                0o700,
                "{directory:?}"
            );
        }
        assert_eq!(
            fs::read_to_string(place.path().join(".kit/.gitignore")).unwrap(),
            "*\n"
        );
        create(&place.path().join("other/demo")).unwrap();
        assert!(!place.path().join("other/.gitignore").exists());
    }
}
