//! Reads all modules of a program and links them.

mod text_files;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};

use kit_compiler::{Findings, MAX_MODULES, Sources};
use kit_lang::{Diagnostic, MAX_DIAGNOSTICS, MAX_SOURCE_BYTES, SourceId, Span, ast};
use url::Url;

use crate::codes;
use crate::display_path::display_path;
use crate::files::Files;
use crate::location::{Base, EXTENSION, Location, locate};
use crate::remotes::{Placed, Refusal, Remotes};

/// Maximum total size of a program in bytes. Equal to the limit for one file, so that splitting a
/// file into modules changes nothing.
pub const MAX_PROGRAM_BYTES: usize = MAX_SOURCE_BYTES;

/// Reads all modules that `root` uses, directly or indirectly, adds them to `sources` and links
/// each `use "…"` to its module. `path` is the file of the root; without it, paths are relative to
/// the current directory.
///
/// Paths are relative to the directory of the file that contains them. Symbolic links are resolved,
/// so a file is one module even if it is used by several paths. Also reads the file of each
/// `file("…")`.
pub fn load(
    sources: &mut Sources,
    root: SourceId,
    path: Option<&Path>,
    files: &dyn Files,
    remotes: &mut dyn Remotes,
) -> Loaded {
    Loader::new(sources, root, path, files, remotes).run()
}

/// Result of loading a program.
#[derive(Debug, Default)]
pub struct Loaded {
    /// Errors of loading.
    pub found: Findings,
    /// Canonical paths of the sources that are files, including the root.
    pub files: Vec<(SourceId, PathBuf)>,
}

/// A source whose `use` declarations are not yet resolved.
struct Open {
    source: SourceId,
    base: Base,
}

/// State of loading a program.
struct Loader<'a> {
    sources: &'a mut Sources,
    files: &'a dyn Files,
    remotes: &'a mut dyn Remotes,
    /// Directory of the root file: as given by the user, and canonical.
    directory: (PathBuf, PathBuf),
    /// Loaded modules by canonical path or address; `None` for modules that could not be loaded.
    known: BTreeMap<Location, Option<SourceId>>,
    /// The same for the files of `file("…")`, by their paths as written.
    text_files: BTreeMap<Location, Option<SourceId>>,
    /// Canonical paths of the local ones.
    text_paths: Vec<(SourceId, PathBuf)>,
    open: VecDeque<Open>,
    bytes: usize,
    /// Reported errors in files that are not part of the program, such as the lock file.
    reported_files: Vec<Placed>,
    found: Findings,
}

/// Error of loading a module; `None` if it was already reported.
type Refused = Option<Box<Diagnostic>>;

impl<'a> Loader<'a> {
    fn new(
        sources: &'a mut Sources,
        root: SourceId,
        path: Option<&Path>,
        files: &'a dyn Files,
        remotes: &'a mut dyn Remotes,
    ) -> Self {
        let identity = path.and_then(|path| files.identity(path).ok());
        let written = path
            .and_then(Path::parent)
            .unwrap_or(Path::new(""))
            .to_owned();
        let real = match identity.as_deref().and_then(Path::parent) {
            Some(parent) => parent.to_owned(),
            None => {
                let directory = if written.as_os_str().is_empty() {
                    Path::new(".")
                } else {
                    written.as_path()
                };
                files
                    .identity(directory)
                    .unwrap_or_else(|_| directory.to_owned())
            }
        };
        let bytes = sources.text(root).len();
        let open = VecDeque::from([Open {
            source: root,
            base: Base::Directory(real.clone()),
        }]);
        let known = identity
            .map(|identity| (Location::File(identity), Some(root)))
            .into_iter()
            .collect();
        Self {
            sources,
            files,
            remotes,
            directory: (written, real),
            known,
            text_files: BTreeMap::new(),
            text_paths: Vec::new(),
            open,
            bytes,
            reported_files: Vec::new(),
            found: Findings::default(),
        }
    }

    /// Loads all modules. Terminates, because each is read once and their number is limited to
    /// `MAX_MODULES`.
    fn run(mut self) -> Loaded {
        while let Some(open) = self.open.pop_front() {
            for declaration in self.sources.parse(open.source).file().uses() {
                // Invalid or missing paths are syntax errors, which the parser reports.
                let (Some(ast::UsePath::Location(_)), Some(path), Some(span)) = (
                    declaration.path(),
                    declaration.path_text(),
                    declaration.path_span(open.source),
                ) else {
                    continue;
                };
                if self.sources.is_linked(open.source, &path) {
                    continue;
                }
                let target = self
                    .module(&path, span, &open.base)
                    .unwrap_or_else(|refused| self.report(refused));
                self.sources.link(open.source, path, target);
            }
            self.read_files(&open);
        }
        let mut files = self.text_paths;
        for (location, source) in self.known {
            if let (Location::File(path), Some(source)) = (location, source) {
                files.push((source, path));
            }
        }
        self.found.diagnostics.sort_by_key(|error| error.span);
        Loaded {
            found: self.found,
            files,
        }
    }

    /// Keeps an error, or counts it if there are too many. Returns no source.
    fn report(&mut self, refused: Refused) -> Option<SourceId> {
        match refused {
            Some(_) if self.found.diagnostics.len() >= MAX_DIAGNOSTICS => self.found.omitted += 1,
            Some(error) => self.found.diagnostics.push(*error),
            None => {}
        }
        None
    }

    /// Loads the module at a path.
    fn module(&mut self, path: &str, span: Span, base: &Base) -> Result<Option<SourceId>, Refused> {
        if self.found.diagnostics.len() >= MAX_DIAGNOSTICS {
            self.found.omitted += 1;
            return Err(None);
        }
        let location = locate(path, base).map_err(|invalid| {
            let message = format!("invalid module path \"{path}\": {}", invalid.message);
            boxed(Diagnostic::error(codes::INVALID_PATH, span, message).with_help(invalid.help))
        })?;
        match location {
            Location::File(file) => self.file(path, &file, span),
            Location::Remote(url) => self.remote(&url, span),
        }
    }

    fn file(&mut self, path: &str, file: &Path, span: Span) -> Result<Option<SourceId>, Refused> {
        let identity = self
            .files
            .identity(file)
            .map_err(|error| self.unreadable(path, file, span, &error))?;
        if let Some(known) = self.known.get(&Location::File(identity.clone())) {
            return Ok(*known);
        }
        if identity
            .extension()
            .is_none_or(|extension| extension != EXTENSION.trim_start_matches('.'))
        {
            let real = display_path(&self.directory.0, &self.directory.1, &identity);
            let message = format!(
                "\"{path}\" is a link to `{real}`; the name of a module must end in {EXTENSION}"
            );
            return Err(boxed(Diagnostic::error(codes::NOT_A_FILE, span, message)));
        }
        if let Some(reason) = self.files.why_private(&identity) {
            let message = format!("cannot use \"{path}\" as a module: {reason}");
            let help = "errors quote a module, and revisions store it; give secrets to `secret<string>` parameters instead. If it has none, make it readable for others, and add it to Git";
            return Err(boxed(
                Diagnostic::error(codes::NOT_A_FILE, span, message).with_help(help),
            ));
        }
        let bytes = self
            .files
            .read(&identity)
            .map_err(|error| self.unreadable(path, file, span, &error))?;
        self.check_limits(bytes.len(), span)?;
        let name = display_path(&self.directory.0, &self.directory.1, &identity);
        let base = Base::Directory(identity.parent().unwrap_or(Path::new("/")).to_owned());
        let source = self.add(name, &bytes, base);
        self.known.insert(Location::File(identity), source);
        Ok(source)
    }

    fn remote(&mut self, url: &Url, span: Span) -> Result<Option<SourceId>, Refused> {
        let identity = Location::Remote(url.clone());
        if let Some(known) = self.known.get(&identity) {
            return Ok(*known);
        }
        self.check_limits(0, span)?;
        let bytes = self
            .remotes
            .get(url)
            .map_err(|refused| self.refused(refused, span));
        // Each module is requested only once, even if it failed.
        let source =
            match bytes.and_then(|bytes| self.check_limits(bytes.len(), span).map(|()| bytes)) {
                Ok(bytes) => self.add(url.as_str().to_owned(), &bytes, Base::Remote(url.clone())),
                Err(refused) => {
                    self.known.insert(identity, None);
                    return Err(refused);
                }
            };
        self.known.insert(identity, source);
        Ok(source)
    }

    /// Converts an error of a remote module. An error in the lock file is reported once, at its
    /// position there.
    fn refused(&mut self, refused: Refusal, span: Span) -> Refused {
        let span = match &refused.placed {
            None => span,
            Some(placed) if self.reported_files.contains(placed) => return None,
            Some(placed) => {
                let source = self.sources.add(placed.name.as_str(), &*placed.text);
                self.reported_files.push(placed.clone());
                let at = placed.text.floor_char_boundary(placed.at);
                Span::from_bytes(source, at..at)
            }
        };
        boxed(Diagnostic::error(refused.code, span, refused.message).maybe_help(refused.help))
    }

    /// Adds a source and schedules its own modules. If it is not valid text, reports that and
    /// returns `None`.
    fn add(&mut self, name: String, bytes: &[u8], base: Base) -> Option<SourceId> {
        let (text, decode_error) = kit_lang::decode(bytes, self.sources.next_id());
        self.bytes += text.len();
        let source = self.sources.add(name, text);
        if let Some(decode_error) = decode_error {
            return self.report(boxed(decode_error));
        }
        let parsed = self.sources.parse(source);
        if parsed.file().values().next().is_some()
            && parsed
                .file()
                .declarations()
                .all(|it| matches!(it, ast::Decl::Use(_)))
        {
            // A parameter file may have secrets.
            self.sources.hide_all(source);
        }
        self.open.push_back(Open { source, base });
        Some(source)
    }

    /// Checks the limits for one more module of the given size.
    fn check_limits(&self, bytes: usize, span: Span) -> Result<(), Refused> {
        let message = if self.known.len() > MAX_MODULES {
            format!("too many modules: a program can have at most {MAX_MODULES}")
        } else if bytes <= MAX_SOURCE_BYTES && self.bytes + bytes > MAX_PROGRAM_BYTES {
            format!(
                "program too large: all modules together can have at most {MAX_PROGRAM_BYTES} bytes"
            )
        } else {
            return Ok(());
        };
        Err(boxed(Diagnostic::error(
            codes::TOO_MANY_MODULES,
            span,
            message,
        )))
    }

    fn unreadable(&self, path: &str, file: &Path, span: Span, error: &io::Error) -> Refused {
        let diagnostic = match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => {
                let found = Diagnostic::error(
                    codes::MODULE_MISSING,
                    span,
                    format!("there is no file \"{path}\""),
                );
                match self.nearest(path, file) {
                    Some(nearest) => found.with_help(format!("did you mean \"{nearest}\"?")),
                    None => found.with_help("paths are relative to the directory of this file"),
                }
            }
            io::ErrorKind::IsADirectory => Diagnostic::error(
                codes::NOT_A_FILE,
                span,
                format!("\"{path}\" is a directory"),
            )
            .with_help(format!("use a file in it: \"{path}/name.kit\"")),
            io::ErrorKind::InvalidInput => Diagnostic::error(
                codes::NOT_A_FILE,
                span,
                format!("\"{path}\" is not a regular file: {error}"),
            ),
            _ => Diagnostic::error(
                codes::UNREADABLE,
                span,
                format!("\"{path}\" cannot be read: {error}"),
            ),
        };
        boxed(diagnostic)
    }

    /// The path with the most similar file name in the same directory.
    fn nearest(&self, path: &str, file: &Path) -> Option<String> {
        let wanted = file.file_name()?.to_str()?;
        let directory = self.files.identity(file.parent()?).ok()?;
        let limit = (wanted.trim_end_matches(EXTENSION).chars().count() / 3).max(1);
        let names = self
            .files
            .names_in(&directory)
            .into_iter()
            .filter(|name| name.ends_with(EXTENSION));
        let (.., best) = names
            .map(|name| {
                (
                    strsim::damerau_levenshtein(wanted, &name),
                    !name.eq_ignore_ascii_case(wanted),
                    name,
                )
            })
            .filter(|(distance, ..)| (1..=limit).contains(distance))
            .min()?;
        Some(format!("{}{best}", path.strip_suffix(wanted)?))
    }
}

fn boxed(diagnostic: Diagnostic) -> Refused {
    Some(Box::new(diagnostic))
}
