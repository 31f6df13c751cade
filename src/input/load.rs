//! Reads source files and their modules.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use kit_compiler::Sources;
use kit_lang::{Diagnostic, MAX_SOURCE_BYTES, SourceId, Span};
use kit_loader::{Files, Joined, Locked, Project};

use crate::codes;
use crate::failure::CodedFailure;
use crate::files::{display_path, is_stdio};
use crate::input::find_files::is_kit;
use crate::output::findings::Findings;
use crate::output::formats;

/// Reads a file into `sources`. Also returns an error if the file, or a part of it, could not be
/// read.
pub(crate) fn load(path: &Path, sources: &mut Sources) -> (SourceId, Option<Diagnostic>) {
    let name = if is_stdio(path) {
        "<stdin>".to_owned()
    } else {
        display_path(path)
    };
    add(name, read(path), sources)
}

/// Like [`load`], for a regular file in `files`.
pub(crate) fn load_from(
    files: &dyn Files,
    path: &Path,
    sources: &mut Sources,
) -> (SourceId, Option<Diagnostic>) {
    let content = files.identity(path).and_then(|file| files.read(&file));
    add(
        display_path(path),
        content.map_err(|error| unreadable(path, &error)),
        sources,
    )
}

fn add(
    name: String,
    content: Result<Vec<u8>, CodedFailure>,
    sources: &mut Sources,
) -> (SourceId, Option<Diagnostic>) {
    // ID of the source that is added below.
    let next = sources.next_id();
    let (text, found) = match content {
        Ok(bytes) => kit_lang::decode(&bytes, next),
        Err(unreadable) => {
            let span = Span::from_bytes(next, 0..0);
            let mut found = Diagnostic::error(unreadable.code, span, unreadable.message);
            found.help = unreadable.help;
            (String::new(), Some(found))
        }
    };
    (sources.add(name, text), found)
}

impl Findings {
    /// Reads a file into the sources. If it cannot be read completely, adds the error and returns
    /// none.
    pub(crate) fn load(&mut self, path: &Path) -> Option<SourceId> {
        let (source, unreadable) = load(path, &mut self.sources);
        let is_read = unreadable.is_none();
        self.diagnostics.extend(unreadable);
        is_read.then_some(source)
    }

    /// Returns true if `source`, the text of `path`, sets parameters, or seems to despite errors.
    pub(crate) fn is_parameter_file(&mut self, path: &Path, source: SourceId) -> bool {
        if is_kit(path) {
            let parsed = self.sources.parse(source);
            kit_loader::may_be_parameter_file(
                path,
                self.sources.text(source),
                &parsed,
                &Project::of(path),
            )
        } else {
            kit_loader::is_named_as_parameters(path)
        }
    }
}

/// Reads a file and all modules that it uses. Errors are added to `findings`. None if the file
/// itself could not be read, or is a parameter file.
pub(crate) fn load_program(path: &Path, findings: &mut Findings) -> Option<SourceId> {
    let root = findings.load(path)?;
    if findings.is_parameter_file(path, root) {
        // It may contain secrets.
        findings.sources.hide_all(root);
        findings.diagnostics.push(
            match kit_loader::cluster_file_of(path, &Project::of(path)) {
                Err(no_cluster) => no_cluster.error(root),
                Ok(cluster) => {
                    let message = format!(
                        "expected a file with declarations, found values for {}",
                        display_path(&cluster)
                    );
                    Diagnostic::error(
                        kit_compiler::NO_CLUSTER_BLOCK,
                        Span::from_bytes(root, 0..0),
                        message,
                    )
                }
            },
        );
        return None;
    }
    load_modules(path, root, findings);
    Some(root)
}

/// Returns the cluster file that `path` names, if that is an environment file.
pub(crate) fn cluster_file_of(path: &Path) -> Option<PathBuf> {
    kit_loader::environment_of(path, &Project::of(path))?.ok()
}

/// Returns [`cluster_file_of`], or else `path` itself.
pub(crate) fn cluster_file(path: &Path) -> PathBuf {
    cluster_file_of(path).unwrap_or_else(|| path.to_owned())
}

/// Reads a test file and joins it with the file that it tests and all modules. `text` replaces the
/// content of the test file. Returns the source ID of the joined text. `Joined` is missing if
/// errors make further checks useless.
pub(crate) fn load_tests(
    file: &Path,
    tests: &Path,
    text: Option<&str>,
    findings: &mut Findings,
) -> (SourceId, Option<Joined>) {
    let (tested, unreadable) = load(file, &mut findings.sources);
    if let Some(unreadable) = unreadable {
        let is_missing = unreadable.code == codes::NOT_FOUND;
        let alone = || {
            kit_loader::tested_file_missing(
                &display_path(tests),
                &display_path(file),
                unreadable.span,
            )
        };
        findings
            .diagnostics
            .push(if is_missing { alone() } else { unreadable });
        return (findings.sources.next_id(), None);
    }
    let text = match text {
        Some(text) => text.to_owned(),
        None => {
            let (alone, unreadable) = load(tests, &mut findings.sources);
            if unreadable.is_some() {
                findings.diagnostics.extend(unreadable);
                return (alone, None);
            }
            findings.sources.text(alone).to_owned()
        }
    };
    let (joined, found) = Joined::new(&mut findings.sources, &display_path(tests), &text, tested);
    let is_whole = !found.has_errors();
    findings.add(found);
    if is_whole {
        load_modules(file, joined.root, findings);
        joined.map_diagnostics(&mut findings.diagnostics);
    }
    (joined.root, is_whole.then_some(joined))
}

/// Reads all modules that a file uses.
pub(crate) fn load_modules(path: &Path, root: SourceId, findings: &mut Findings) {
    let on_disk = Some(path).filter(|path| !is_stdio(path));
    let project = Project::of(path);
    let mut remotes = Locked::in_files(&project, on_disk);
    let found = kit_loader::load(&mut findings.sources, root, on_disk, &project, &mut remotes);
    findings.add(found);
}

/// Reads a file, up to one byte more than a source may have, so that `decode` can report a file
/// that is too large.
fn read(path: &Path) -> Result<Vec<u8>, CodedFailure> {
    let limit = MAX_SOURCE_BYTES as u64 + 1;
    let failed = |error| unreadable(path, &error);
    let mut bytes = Vec::new();
    if is_stdio(path) {
        // Standard input can be read only once, but a command may compile its file twice.
        static READ: OnceLock<Vec<u8>> = OnceLock::new();
        if READ.get().is_none() {
            io::stdin()
                .lock()
                .take(limit)
                .read_to_end(&mut bytes)
                .map_err(failed)?;
        }
        return Ok(READ.get_or_init(|| bytes).clone());
    }
    // The user may have named it by a directory or a pattern, without knowing of a link. But a shell
    // passes pipes as links, and Kubernetes mounts files of parameters so.
    let project = Project::of(path);
    if is_kit(path) || project.is_repository() {
        project.identity(path).map_err(failed)?;
    }
    let file = File::open(path).map_err(failed)?;
    let metadata = file.metadata().map_err(failed)?;
    if metadata.is_dir() {
        return Err(CodedFailure::new(
            codes::UNREADABLE,
            format!("`{}` is a directory", display_path(path)),
        )
        .with_help("list the files, for example `*.kit`"));
    }
    bytes.reserve_exact(usize::try_from(metadata.len().min(limit)).unwrap_or(0));
    file.take(limit).read_to_end(&mut bytes).map_err(failed)?;
    Ok(bytes)
}

fn unreadable(path: &Path, error: &io::Error) -> CodedFailure {
    match error.kind() {
        io::ErrorKind::NotFound => CodedFailure {
            help: nearest(path).map(|found| format!("did you mean `{}`?", display_path(&found))),
            ..CodedFailure::new(
                codes::NOT_FOUND,
                format!("there is no file `{}`", display_path(path)),
            )
        },
        _ => CodedFailure::new(
            codes::UNREADABLE,
            format!("`{}` cannot be read: {error}", display_path(path)),
        ),
    }
}

/// Maximum number of directory entries that are compared with a missing name.
const MAX_ENTRIES_COMPARED: usize = 1000;

/// Returns a file in the same directory with a similar name.
fn nearest(path: &Path) -> Option<PathBuf> {
    let wanted = path.file_name()?.to_str()?;
    let parent = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    let entries = fs::read_dir(parent.unwrap_or(Path::new("."))).ok()?;
    let names = entries
        .take(MAX_ENTRIES_COMPARED)
        .flatten()
        .filter_map(|entry| entry.file_name().into_string().ok());
    formats::nearest(wanted, names).map(|name| path.with_file_name(name))
}
