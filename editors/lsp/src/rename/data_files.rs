//! JSON and TOML files that may set a renamed parameter. The server edits only `.kit` files, so it
//! reports these to the user.

use std::fs;
use std::path::{Path, PathBuf};

use crate::state::State;
use crate::workspace::{DeclarationSite, files_where};

/// Maximum size of a JSON or TOML file that is searched for parameters. Larger files are usually
/// generated.
const MAX_BYTES: u64 = 64 << 10;

/// Maximum number of directory entries that are searched for JSON and TOML files.
const MAX_DATA_FILES: usize = 200;

/// Returns the names of the files that seem to set the parameter `key`, declared at `place`: the
/// parameter files below the directory of its cluster file, and other files in that.
pub(super) fn with_key(state: &State, place: &DeclarationSite, key: &str) -> Vec<String> {
    let Some(cluster) = state.path_of(&place.url) else {
        return Vec::new();
    };
    let mut paths = files_where(state, |name| {
        !name.ends_with(".kit") && kit_loader::is_named_as_parameters(Path::new(name))
    });
    let directory = cluster.parent().unwrap_or(&cluster);
    paths.retain(|path| path.starts_with(directory));
    paths.extend(nearby_data_files(&cluster));
    paths.sort();
    paths.dedup();
    let with_key = paths.iter().filter(|path| has_key(path, key));
    with_key
        .filter_map(|path| Some(path.strip_prefix(directory).ok()?.display().to_string()))
        .collect()
}

/// JSON and TOML files in the directory of a file.
fn nearby_data_files(path: &Path) -> Vec<PathBuf> {
    let entries = path
        .parent()
        .and_then(|directory| fs::read_dir(directory).ok());
    let mut all: Vec<PathBuf> = entries
        .into_iter()
        .flat_map(|entries| entries.take(MAX_DATA_FILES).flatten())
        .filter(|entry| {
            entry
                .metadata()
                .is_ok_and(|about| about.is_file() && about.len() <= MAX_BYTES)
        })
        .map(|entry| entry.path())
        .filter(|path| {
            path.extension()
                .is_some_and(|extension| extension == "json" || extension == "toml")
        })
        .collect();
    all.sort();
    all
}

/// Returns true if the file seems to have this key: the name is followed by `=` or `:`.
fn has_key(path: &Path, name: &str) -> bool {
    let Ok(text) = fs::read_to_string(path) else {
        return false;
    };
    text.split(['\n', '{', ',']).any(|part| {
        let behind = part.trim_start().trim_start_matches('"').strip_prefix(name);
        behind.is_some_and(|behind| {
            behind
                .trim_start_matches('"')
                .trim_start()
                .starts_with(['=', ':'])
        })
    })
}
