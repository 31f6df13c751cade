//! The cluster of an environment file. Each environment has one of its own.

use std::fs;
use std::path::{Path, PathBuf};

use kit_compiler::Inputs;

use crate::files::display_path;
use crate::input::arguments::read_params;
use crate::input::load::{cluster_file_of, load, load_program};
use crate::output::findings::Findings;
use crate::{Failure, codes};

/// Help for two environments of one cluster.
pub(crate) const ONE_ENVIRONMENT: &str =
    "applying one would undo the other; give each environment its own cluster name";

/// Returns the name of the cluster of an environment file, by its own values. `None` for other
/// files, and if the name needs more.
pub(crate) fn cluster_name(path: &Path) -> Option<String> {
    let (mut findings, mut inputs) = (Findings::default(), Inputs::new());
    let root = load_program(&cluster_file_of(path)?, &mut findings)?;
    read_params(
        &[path.to_owned()],
        &mut inputs,
        &mut findings.sources,
        &load,
    );
    kit_compiler::identify(&mut findings.sources, root, &inputs).name
}

/// Fails if `path` is the environment of another cluster than `name`, which all inputs give.
pub(crate) fn check_name(path: &Path, name: Option<&str>) -> Result<(), Failure> {
    let Some((own, name)) = cluster_name(path)
        .zip(name)
        .filter(|(own, name)| own != name)
    else {
        return Ok(());
    };
    let why = format!(
        "{} is the environment of cluster {own}, but other inputs name cluster {name}",
        display_path(path)
    );
    Err(Failure::wrong_usage(codes::WRONG_CLUSTER, why)
        .with_help("remove the --set, --params or KIT_PARAM_* variable that changes the name"))
}

/// Fails if `path` is an environment, and another one names the same cluster in its directory.
pub(crate) fn check_unique(path: &Path) -> Result<(), Failure> {
    let Some(name) = cluster_name(path) else {
        return Ok(());
    };
    let entries = fs::read_dir(path.with_file_name("."))
        .into_iter()
        .flatten()
        .flatten();
    let mut others = entries.map(|entry| path.with_file_name(entry.file_name()));
    let is_twin = |other: &PathBuf| {
        other.canonicalize().ok() != path.canonicalize().ok()
            && cluster_name(other).as_ref() == Some(&name)
    };
    match others.find(is_twin) {
        Some(other) => {
            Err(Failure::new(codes::WRONG_CLUSTER, twin(&other, &name)).with_help(ONE_ENVIRONMENT))
        }
        None => Ok(()),
    }
}

/// Returns the message about a second environment of the cluster `name`.
pub(crate) fn twin(other: &Path, name: &str) -> String {
    format!(
        "{} is an environment of cluster {name}, too",
        display_path(other)
    )
}
