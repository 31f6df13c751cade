//! Reads source files and their modules.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use kit_compiler::Sources;
use kit_lang::{Diagnostic, MAX_SOURCE_BYTES, SourceId, Span};
use kit_loader::{Files, Joined, Locked, Project};

use crate::codes;
use crate::files::{display_path, is_stdio};
use crate::input::find_files::{is_kit, is_kit_or_parameters};
use crate::output::findings::Findings;

/// Reads a file into `sources`. Also returns an error if the file, or a part of it, could not be
/// read.
pub(crate) fn load(path: &Path, sources: &mut Sources) -> (SourceId, Option<Diagnostic>) {
    let name = if is_stdio(path) {
        "<stdin>".to_owned()
    } else {
        display_path(path)
    };
    add(name, path, read(path), sources)
}

/// Like [`load`], for a regular file in `files`.
pub(crate) fn load_from(
    files: &dyn Files,
    path: &Path,
    sources: &mut Sources,
) -> (SourceId, Option<Diagnostic>) {
    let content = files.identity(path).and_then(|file| files.read(&file));
    add(display_path(path), path, content, sources)
}

fn add(
    name: String,
    path: &Path,
    content: io::Result<Vec<u8>>,
    sources: &mut Sources,
) -> (SourceId, Option<Diagnostic>) {
    // ID of the source that is added below.
    let next = sources.next_id();
    let (text, found) = match content {
        Ok(bytes) => kit_lang::decode(&bytes, next),
        Err(error) => (String::new(), Some(unreadable(path, &error, next))),
    };
    (sources.add(name, text), found)
}

impl Findings {
    /// Reads a file into the sources. If it cannot be read completely, adds the error and returns
    /// none.
    pub(crate) fn load(&mut self, path: &Path) -> Option<SourceId> {
        // A search or a pattern may have found it. Only an option can name a pipe, or a link that
        // leaves the project.
        let (source, unreadable) = match is_kit_or_parameters(path) && path.is_symlink() {
            true => load_from(&Project::of(path), path, &mut self.sources),
            false => load(path, &mut self.sources),
        };
        let error = unreadable.or_else(|| self.hide_stray_values(path, source));
        let is_read = error.is_none();
        self.diagnostics.extend(error);
        is_read.then_some(source)
    }

    /// Returns the error of a private environment file with a declaration. It would count as a
    /// program, and the compiler would quote each of its values as a misplaced one.
    pub(crate) fn hide_stray_values(
        &mut self,
        path: &Path,
        source: SourceId,
    ) -> Option<Diagnostic> {
        if !is_kit(path) || !crate::files::is_private(path) || kit_loader::tested(path).is_some() {
            return None;
        }
        let file = self.sources.parse(source).file();
        file.values().next()?;
        if kit_loader::is_cluster_file(&file) || self.is_parameter_file(path, source) {
            return None;
        }
        self.sources.hide_all(source);
        let message = "this private file has both values of parameters and declarations";
        let start = Span::from_bytes(source, 0..0);
        let help = "an environment file has one `use`, and otherwise only lines `name = value`";
        Some(Diagnostic::error(kit_compiler::NO_CLUSTER_BLOCK, start, message).with_help(help))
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
    load_modules(&Project::of(path), path, root, findings);
    Some(root)
}

/// True if no output may quote the file at `path`, because of its mode.
pub(crate) fn is_private(path: &Path) -> bool {
    let real = path.canonicalize();
    real.is_ok_and(|real| Project::of(path).why_private(&real).is_some())
}

/// Returns the cluster file that `path` names, if that is an environment file.
pub(crate) fn cluster_file_of(path: &Path) -> Option<PathBuf> {
    kit_loader::environment_of(path, &Project::of(path))?.ok()
}

/// Returns [`cluster_file_of`], or else `path` itself.
pub(crate) fn cluster_file(path: &Path) -> PathBuf {
    cluster_file_of(path).unwrap_or_else(|| path.to_owned())
}

/// Reads a test file and joins it with the file that it tests and all modules. `None` if errors make
/// further checks useless. `text` replaces the text of the test file.
pub(crate) fn load_tests(
    file: &Path,
    tests: &Path,
    text: Option<&str>,
    findings: &mut Findings,
) -> Option<Joined> {
    let (tested, unreadable) = match why_private_for(tests, file) {
        Some(reason) => add(
            display_path(file),
            file,
            Err(io::Error::other(reason)),
            &mut findings.sources,
        ),
        None => load(file, &mut findings.sources),
    };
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
        return None;
    }
    let alone = findings.load(tests)?;
    let text = text.unwrap_or(findings.sources.text(alone)).to_owned();
    let (joined, found) = Joined::new(&mut findings.sources, &display_path(tests), &text, tested);
    let is_whole = !found.has_errors();
    findings.add(found);
    if is_whole {
        load_modules(&Project::of(file), file, joined.root, findings);
        joined.map_diagnostics(&mut findings.diagnostics);
    }
    is_whole.then_some(joined)
}

/// Returns why the file `user` may not use `file`, if that may hold a secret.
fn why_private_for(user: &Path, file: &Path) -> Option<&'static str> {
    Project::of(user).why_private(&file.canonicalize().ok()?)
}

/// Reads all modules that a file uses, from `files`.
pub(crate) fn load_modules(
    files: &dyn Files,
    path: &Path,
    root: SourceId,
    findings: &mut Findings,
) {
    let on_disk = Some(path).filter(|path| !is_stdio(path));
    let mut remotes = Locked::in_files(files, on_disk);
    let found = kit_loader::load(&mut findings.sources, root, on_disk, files, &mut remotes).found;
    findings.add(found);
}

/// Reads a file, up to one byte more than a source may have, so that `decode` can report a file
/// that is too large.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    let limit = MAX_SOURCE_BYTES as u64 + 1;
    let mut bytes = Vec::new();
    if is_stdio(path) {
        // Standard input can be read only once, but a command may compile its file twice.
        static READ: OnceLock<Vec<u8>> = OnceLock::new();
        if READ.get().is_none() {
            io::stdin().lock().take(limit).read_to_end(&mut bytes)?;
        }
        return Ok(READ.get_or_init(|| bytes).clone());
    }
    // The user may have named it by a directory or a pattern, without knowing of a link. But a shell
    // passes pipes as links, and Kubernetes mounts files of parameters so.
    let project = Project::of(path);
    if is_kit(path) || project.is_repository() {
        project.identity(path)?;
    }
    File::open(path)?.take(limit).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn unreadable(path: &Path, error: &io::Error, source: SourceId) -> Diagnostic {
    let (path, span) = (display_path(path), Span::from_bytes(source, 0..0));
    match error.kind() {
        io::ErrorKind::NotFound => {
            Diagnostic::error(codes::NOT_FOUND, span, format!("there is no file `{path}`"))
        }
        io::ErrorKind::IsADirectory => {
            Diagnostic::error(codes::UNREADABLE, span, format!("`{path}` is a directory"))
                .with_help("list the files, for example `*.kit`")
        }
        _ => Diagnostic::error(
            codes::UNREADABLE,
            span,
            format!("`{path}` cannot be read: {error}"),
        ),
    }
}
