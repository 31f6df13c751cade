//! Parameter files, and the cluster file that each of them belongs to.

use std::path::{Component, Path, PathBuf};

use kit_lang::ast::{self, Decl};
use kit_lang::{Diagnostic, Parse, Severity, SourceId, Span};

use crate::codes;
use crate::files::Files;
use crate::location::EXTENSION;

/// Returns true for `params.kit`, `params.toml` and `params.json`, also with a prefix such as
/// `production.`.
#[must_use]
pub fn is_named_as_parameters(path: &Path) -> bool {
    let mut parts = file_name(path).rsplit('.');
    matches!(parts.next(), Some("kit" | "toml" | "json")) && parts.next() == Some("params")
}

/// Returns true if a `.kit` file sets parameters: it has values and no declarations. The name
/// decides for an empty one.
#[must_use]
pub fn is_parameter_file(path: &Path, file: &ast::File) -> bool {
    file.declarations().next().is_none()
        && (file.values().next().is_some() || is_named_as_parameters(path))
}

/// Returns true if a `.kit` file is a parameter file, or may be one with a syntax error. Its text
/// may have secrets. A file without a brace is no broken cluster file.
#[must_use]
pub fn may_be_parameter_file(path: &Path, text: &str, parsed: &Parse, files: &dyn Files) -> bool {
    let file = parsed.file();
    let has_only_errors = || parsed.has_errors() && file.declarations().next().is_none();
    is_parameter_file(path, &file)
        || has_only_errors() && !text.contains('{') && cluster_file_of(path, files).is_ok()
}

/// Returns true if a `.kit` file has a `cluster` block.
#[must_use]
pub fn is_cluster_file(file: &ast::File) -> bool {
    file.declarations()
        .any(|declaration| matches!(declaration, Decl::Cluster(_)))
}

/// Error of a parameter file that belongs to no cluster file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoClusterFile {
    /// The cluster files in the nearest directory that has any: none, or several.
    pub candidates: Vec<PathBuf>,
}

impl NoClusterFile {
    /// Returns the warning for the parameter file `source`, unless a comment in its `text` allows
    /// it.
    #[must_use]
    pub fn warning(&self, source: SourceId, text: &str) -> Option<Diagnostic> {
        let comment = format!("# allow {}", codes::NO_CLUSTER_FILE);
        let is_allowed = text.lines().any(|line| line.starts_with(&comment));
        (!is_allowed).then(|| Diagnostic {
            severity: Severity::Warning,
            ..self.error(source)
        })
    }

    /// Returns the error for the parameter file `source`, if it must not be skipped.
    #[must_use]
    pub fn error(&self, source: SourceId) -> Diagnostic {
        let names = Vec::from_iter(self.candidates.iter().map(|path| file_name(path)));
        let (reason, help) = match names.first() {
            None => (
                "no cluster file is in its directory or above".to_owned(),
                "move it into the directory of its cluster file, or below it".to_owned(),
            ),
            Some(first) => (
                format!("it may belong to {}", names.join(" or ")),
                format!(
                    "begin its name with that of its cluster file, such as `{}.`",
                    first.trim_end_matches(EXTENSION)
                ),
            ),
        };
        let message = format!("this parameter file is skipped: {reason}");
        let start = Span::from_bytes(source, 0..0);
        Diagnostic::error(codes::NO_CLUSTER_FILE, start, message).with_help(help)
    }
}

/// Returns the cluster file that a parameter file belongs to: the one in its directory, or in the
/// nearest directory above that has one. The search ends at the root of a Git repository. Of
/// several in one directory, the name selects one: `shop.production.kit` belongs to `shop.kit`.
///
/// # Errors
/// If there is no cluster file, or the name selects none of several.
pub fn cluster_file_of(parameters: &Path, files: &dyn Files) -> Result<PathBuf, NoClusterFile> {
    let mut candidates = nearest_cluster_files(parameters, files);
    if candidates.len() == 1 {
        return Ok(candidates.remove(0));
    }
    let is_prefix = |cluster: &&PathBuf| {
        let stem = file_name(cluster).trim_end_matches(EXTENSION);
        let rest = file_name(parameters).strip_prefix(stem);
        rest.is_some_and(|rest| rest.starts_with('.'))
    };
    let selected = candidates.iter().filter(is_prefix);
    let longest = selected.max_by_key(|cluster| file_name(cluster).len());
    longest.cloned().ok_or(NoClusterFile { candidates })
}

fn nearest_cluster_files(parameters: &Path, files: &dyn Files) -> Vec<PathBuf> {
    let mut directory = parameters.parent().unwrap_or(Path::new("")).to_owned();
    // Terminates: each step goes one directory up.
    while let Ok(identity) = files.identity(&directory.join(".")) {
        let mut names = files.names_in(&identity);
        names.sort();
        names.dedup();
        names.retain(|name| name.ends_with(EXTENSION) && has_cluster(&identity.join(name), files));
        let is_root =
            || identity.parent().is_none() || files.identity(&identity.join(".git")).is_ok();
        if !names.is_empty() || is_root() {
            return names.iter().map(|name| directory.join(name)).collect();
        }
        match directory.components().next_back() {
            Some(Component::Normal(_)) => _ = directory.pop(),
            _ => directory.push(".."),
        }
    }
    Vec::new()
}

fn has_cluster(path: &Path, files: &dyn Files) -> bool {
    let bytes = files.identity(path).and_then(|file| files.read(&file));
    let (text, _) = kit_lang::decode(&bytes.unwrap_or_default(), SourceId::default());
    // Most other files need not be parsed.
    text.contains("cluster") && is_cluster_file(&kit_lang::parse(&text).file())
}

fn file_name(path: &Path) -> &str {
    let name = path.file_name().and_then(|name| name.to_str());
    name.unwrap_or_default()
}
