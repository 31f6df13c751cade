//! The directory in which an operator's computer keeps its clusters.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{env, fs};

/// Default directory, relative to the working directory.
const DIRECTORY: &str = ".kit/clusters";

/// Default directory of earlier versions.
const FORMER_DIRECTORY: &str = ".kit/sim";

/// Environment variables that override the default, unless they are empty. The second is that of
/// earlier versions.
const VARIABLES: [&str; 2] = ["KIT_STATE_DIR", "KIT_SIM_DIR"];

/// Returns the directory for commands without `--state-dir`.
pub(crate) fn default_state_directory() -> &'static Path {
    static CHOSEN: OnceLock<PathBuf> = OnceLock::new();
    CHOSEN.get_or_init(|| {
        match VARIABLES
            .iter()
            .filter_map(env::var_os)
            .find(|value| !value.is_empty())
        {
            Some(directory) => directory.into(),
            None => choose(Path::new(FORMER_DIRECTORY), Path::new(DIRECTORY)).to_owned(),
        }
    })
}

/// Returns `former` if an earlier version has created it first. Nothing is moved: it has the keys
/// of clusters, and other processes may use it.
fn choose<'a>(former: &'a Path, current: &'a Path) -> &'a Path {
    if former.is_dir() && !has_clusters(current) {
        former
    } else {
        current
    }
}

/// True if a cluster in `directory` has a file, such as its key or its provider's settings. Earlier
/// versions kept only subdirectories there, with caches for `--via`.
fn has_clusters(directory: &Path) -> bool {
    let entries = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten();
    entries(directory)
        .flat_map(|cluster| entries(&cluster.path()))
        .any(|entry| entry.path().is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen_with(files: &[&str]) -> PathBuf {
        let kit = tempfile::tempdir().unwrap();
        for file in files.iter().map(|file| kit.path().join(file)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        }
        choose(&kit.path().join("sim"), &kit.path().join("clusters"))
            .strip_prefix(&kit)
            .unwrap()
            .to_owned()
    }

    #[test]
    fn directory_of_an_earlier_version_stays_in_use() {
        assert_eq!(chosen_with(&["sim/shop/key"]), Path::new("sim"));
        assert_eq!(
            chosen_with(&["sim/shop/key", "clusters/blog/operator/head.json"]),
            Path::new("sim")
        );
    }

    #[test]
    fn earlier_version_does_not_hide_the_keys_of_this_one() {
        assert_eq!(chosen_with(&[]), Path::new("clusters"));
        assert_eq!(
            chosen_with(&["sim/shop/vars", "clusters/shop/key"]),
            Path::new("clusters")
        );
    }
}
