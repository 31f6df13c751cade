//! The directory in which an operator's computer keeps its clusters.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{env, fs};

use crate::files::display_path;
use crate::{Failure, codes};

/// Default directory, relative to the working directory.
const DIRECTORY: &str = ".kit/clusters";

/// Returns the directory for commands without `--state-dir`.
pub(crate) fn default_state_directory() -> &'static Path {
    static CHOSEN: OnceLock<PathBuf> = OnceLock::new();
    CHOSEN.get_or_init(|| {
        let variable = env::var_os("KIT_STATE_DIR").filter(|value| !value.is_empty());
        variable.map_or(DIRECTORY.into(), PathBuf::from)
    })
}

/// Fails if there is a symbolic link in `.kit`. Kit creates none, but a repository can bring one,
/// through which Kit would write to other files.
pub(crate) fn refuse_links() -> Result<(), Failure> {
    let Some(link) = first_link(Path::new(".kit")) else {
        return Ok(());
    };
    let why = format!(
        "`{}` is a symbolic link, and Kit follows none in its state",
        display_path(&link)
    );
    Err(Failure::new(codes::NOT_WRITTEN, why)
        .with_help("remove the link; KIT_STATE_DIR selects another state directory"))
}

fn first_link(path: &Path) -> Option<PathBuf> {
    if path.is_symlink() {
        return Some(path.to_owned());
    }
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let mut others = entries.filter(|entry| !entry.file_type().is_ok_and(|kind| kind.is_file()));
    others.find_map(|entry| first_link(&entry.path()))
}
