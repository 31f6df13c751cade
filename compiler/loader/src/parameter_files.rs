//! Parameter files. One that names its cluster file by `use "PATH"` is an environment file.

use std::path::{Path, PathBuf};

use kit_lang::ast::{self, Decl};
use kit_lang::{Diagnostic, Parse, Severity, SourceId, Span};

use crate::codes;
use crate::display_path::display_path;
use crate::files::Files;
use crate::location::{Base, EXTENSION, Location, locate};

/// Returns true for `params.kit`, `params.toml` and `params.json`, also with a prefix such as
/// `production.`.
#[must_use]
pub fn is_named_as_parameters(path: &Path) -> bool {
    let mut parts = file_name(path).rsplit('.');
    matches!(parts.next(), Some("kit" | "toml" | "json")) && parts.next() == Some("params")
}

/// Returns true if a `.kit` file sets parameters: it has values, and no declaration but the `use`
/// of its cluster file. The name decides for one without values.
#[must_use]
pub fn is_parameter_file(path: &Path, file: &ast::File) -> bool {
    declares_nothing(file) && (file.values().next().is_some() || is_named_as_parameters(path))
}

fn declares_nothing(file: &ast::File) -> bool {
    file.declarations().next().is_none() || file.cluster_use().is_some()
}

/// Returns true if a `.kit` file is a parameter file, or may be one with a syntax error. Its text
/// may have secrets. A file without a brace is no broken cluster file.
#[must_use]
pub fn may_be_parameter_file(path: &Path, text: &str, parsed: &Parse, files: &dyn Files) -> bool {
    let file = parsed.file();
    let is_broken = || parsed.has_errors() && declares_nothing(&file) && !text.contains('{');
    is_parameter_file(path, &file)
        || file.cluster_use().is_some() && environment_of(path, files).is_some_and(|it| it.is_ok())
        || is_broken() && nearest_cluster_file(path, files).is_some()
}

/// Returns true if a `.kit` file has a `cluster` block.
#[must_use]
pub fn is_cluster_file(file: &ast::File) -> bool {
    file.declarations()
        .any(|declaration| matches!(declaration, Decl::Cluster(_)))
}

/// Reason why a parameter file has no cluster file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoClusterFile {
    /// It names none. `nearest` is a path for its `use`, if a cluster file is in its directory or above.
    Unnamed { nearest: Option<String> },
    /// It is in TOML or JSON.
    OtherFormat,
    /// The file that it names by `path` cannot be its cluster file.
    Invalid { path: String, reason: String },
}

impl NoClusterFile {
    /// Returns the diagnostic for the parameter file `source`. One that names no cluster file gets a
    /// warning, unless a comment in its `text` allows it.
    #[must_use]
    pub fn warning(&self, source: SourceId, text: &str) -> Option<Diagnostic> {
        if let Self::Invalid { .. } = self {
            return Some(self.error(source));
        }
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
        let unnamed = "this parameter file names no cluster file".to_owned();
        let (message, help) = match self {
            Self::Unnamed { nearest } => {
                let path = nearest.as_deref().unwrap_or("./cluster.kit");
                (unnamed, format!("add a line such as `use \"{path}\"`"))
            }
            Self::OtherFormat => (
                unnamed,
                "only a `.kit` file can; name this one with --params, after its cluster file"
                    .to_owned(),
            ),
            Self::Invalid { path, reason } => (
                format!("cannot use {path:?} as the cluster file: {reason}"),
                "paths are relative to the directory of this file".to_owned(),
            ),
        };
        let start = Span::from_bytes(source, 0..0);
        Diagnostic::error(codes::NO_CLUSTER_FILE, start, message).with_help(help)
    }
}

/// Returns the cluster file that a parameter file names.
///
/// # Errors
/// If it names none, or a file that cannot be read or has no `cluster` block.
pub fn cluster_file_of(parameters: &Path, files: &dyn Files) -> Result<PathBuf, NoClusterFile> {
    if !file_name(parameters).ends_with(EXTENSION) {
        return Err(NoClusterFile::OtherFormat);
    }
    environment_of(parameters, files).unwrap_or_else(|| {
        let nearest = nearest_cluster_file(parameters, files);
        Err(NoClusterFile::Unnamed { nearest })
    })
}

/// Like [`cluster_file_of`], for any file. `None` if it has another declaration than one `use`, or none.
pub fn environment_of(path: &Path, files: &dyn Files) -> Option<Result<PathBuf, NoClusterFile>> {
    let identity = files
        .identity(path)
        .ok()
        .filter(|_| file_name(path).ends_with(EXTENSION))?;
    let text = text_of(&identity, files).ok()?;
    // A cluster file need not be parsed.
    if text.contains("\ncluster {") {
        return None;
    }
    let named = kit_lang::parse(&text).file().cluster_use()?.path_text()?;
    let directory = identity.parent()?;
    let find = || {
        let cluster = match locate(&named, &Base::Directory(directory.to_owned())) {
            Ok(Location::File(cluster)) => cluster,
            Ok(Location::Remote(_)) => return Err("it is not a local file".to_owned()),
            Err(invalid) => return Err(invalid.message),
        };
        let cluster = files
            .identity(&cluster)
            .map_err(|error| match error.kind() {
                std::io::ErrorKind::NotFound => "there is no such file".to_owned(),
                _ => error.to_string(),
            })?;
        if !has_cluster(&cluster, files) {
            return Err("it has no `cluster` block".to_owned());
        }
        if let Some(reason) = files.why_private(&cluster) {
            return Err(reason.to_owned());
        }
        // The file may be a link from another directory.
        let written = path.parent().unwrap_or(Path::new(""));
        let real = files.identity(&written.join("."));
        let relative = PathBuf::from(display_path(written, &real.unwrap_or_default(), &cluster));
        let is_same = files.identity(&relative).is_ok_and(|it| it == cluster);
        Ok(if is_same { relative } else { cluster })
    };
    Some(find().map_err(|reason| NoClusterFile::Invalid {
        path: named.clone(),
        reason,
    }))
}

/// Returns the path of the nearest cluster file in the directory of `parameters` or above, unless
/// there are several.
/// The search ends at the root of a Git repository.
fn nearest_cluster_file(parameters: &Path, files: &dyn Files) -> Option<String> {
    let start = files.identity(&parameters.parent()?.join(".")).ok()?;
    for (levels, directory) in start.ancestors().enumerate() {
        files.identity(directory).ok()?;
        let mut names = files.names_in(directory);
        names.retain(|name| name.ends_with(EXTENSION) && has_cluster(&directory.join(name), files));
        if let [name, others @ ..] = &names[..] {
            let up = if levels == 0 {
                "./".to_owned()
            } else {
                "../".repeat(levels)
            };
            return others.is_empty().then(|| up + name);
        }
        if files.identity(&directory.join(".git")).is_ok() {
            break;
        }
    }
    None
}

/// True also if a syntax error may hide the block.
fn has_cluster(path: &Path, files: &dyn Files) -> bool {
    let text = text_of(path, files).unwrap_or_default();
    // Most files need not be parsed.
    text.contains("\ncluster {")
        || text.contains("cluster") && is_cluster_file(&kit_lang::parse(&text).file())
}

fn text_of(path: &Path, files: &dyn Files) -> std::io::Result<String> {
    let bytes = files.read(&files.identity(path)?)?;
    Ok(kit_lang::decode(&bytes, SourceId::default()).0)
}

fn file_name(path: &Path) -> &str {
    let name = path.file_name().and_then(|name| name.to_str());
    name.unwrap_or_default()
}
