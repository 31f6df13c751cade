//! The directory in which an operator's computer keeps its clusters.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{env, fs, io};

/// Default directory, relative to the working directory.
const DIRECTORY: &str = ".kit/clusters";

/// Default directory of earlier versions.
const FORMER_DIRECTORY: &str = ".kit/sim";

/// Environment variables that override the default. The second is that of earlier versions.
const VARIABLES: [&str; 2] = ["KIT_STATE_DIR", "KIT_SIM_DIR"];

/// Returns the directory for commands without `--state-dir`. The first call moves the clusters of an earlier version there.
pub(crate) fn default_state_directory() -> &'static Path {
    static CHOSEN: OnceLock<PathBuf> = OnceLock::new();
    CHOSEN.get_or_init(|| match VARIABLES.iter().find_map(env::var_os) {
        Some(directory) => directory.into(),
        None => migrate(Path::new(FORMER_DIRECTORY), Path::new(DIRECTORY)).to_owned(),
    })
}

/// Renames `former` to `current`, and leaves a link, so that an earlier `kitc` finds the same clusters and keys. Returns the directory to
/// use: `former` if it cannot be renamed, as on a read-only file system.
fn migrate<'a>(former: &'a Path, current: &'a Path) -> &'a Path {
    if !former.symlink_metadata().is_ok_and(|metadata| metadata.is_dir()) {
        // A link of the user's own, such as to a shared directory, stays in use.
        let is_own_link = former.is_dir() && former.canonicalize().ok() != current.canonicalize().ok();
        return if is_own_link { former } else { current };
    }
    if has_own_clusters(current) {
        return current;
    }
    if merge(current, former).and_then(|()| fs::rename(former, current)).is_err() && former.is_dir() {
        return former;
    }
    // Only earlier versions need the link.
    let _ = std::os::unix::fs::symlink(current.file_name().unwrap_or_default(), former);
    current
}

/// True if this version has stored a cluster in `directory`. An earlier one may have created the former directory afterwards.
fn has_own_clusters(directory: &Path) -> bool {
    let entries = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten();
    entries(directory).flat_map(|cluster| entries(&cluster.path())).any(|entry| entry.file_name() != "members")
}

/// Moves the contents of `cache` into `directory`, and removes `cache`. Earlier versions kept only copies of a manager's files there, for
/// `--via`, so a file that both have is taken from `directory`.
fn merge(cache: &Path, directory: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(cache) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let (from, to) = (entry.path(), directory.join(entry.file_name()));
        match (to.exists(), entry.file_type()?.is_dir()) {
            (false, _) => fs::rename(&from, &to)?,
            (true, true) => merge(&from, &to)?,
            (true, false) => fs::remove_file(&from)?,
        }
    }
    fs::remove_dir(cache)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory_with(files: &[(&str, &str)]) -> tempfile::TempDir {
        let kit = tempfile::tempdir().unwrap();
        for (path, text) in files {
            fs::create_dir_all(kit.path().join(path).parent().unwrap()).unwrap();
            fs::write(kit.path().join(path), text).unwrap();
        }
        kit
    }

    #[test]
    fn clusters_of_an_earlier_version_keep_their_keys_under_both_names() {
        let kit = directory_with(&[
            ("sim/shop/key", "secret"),
            ("sim/shop/members/m1/state", "own"),
            ("clusters/shop/members/m1/state", "copy"),
            ("clusters/blog/members/m1/state", "copy"),
        ]);
        let (former, current) = (kit.path().join("sim"), kit.path().join("clusters"));
        for _ in 0..2 {
            assert_eq!(migrate(&former, &current), current);
        }
        let read = |path: &str| fs::read_to_string(kit.path().join(path)).unwrap();
        assert_eq!([read("clusters/shop/key"), read("sim/shop/key")], ["secret", "secret"]);
        assert_eq!([read("clusters/shop/members/m1/state"), read("clusters/blog/members/m1/state")], ["own", "copy"]);
    }

    #[test]
    fn key_of_this_version_is_never_replaced() {
        let kit = directory_with(&[("sim/shop/key", "later"), ("clusters/shop/key", "first")]);
        let current = kit.path().join("clusters");
        assert_eq!(migrate(&kit.path().join("sim"), &current), current);
        assert_eq!(fs::read_to_string(current.join("shop/key")).unwrap(), "first");
    }

    #[test]
    fn link_of_the_user_stays_in_use() {
        let kit = directory_with(&[("shared/shop/key", "secret")]);
        let (former, current) = (kit.path().join("sim"), kit.path().join("clusters"));
        std::os::unix::fs::symlink("shared", &former).unwrap();
        assert_eq!(migrate(&former, &current), former);
    }
}
