//! Reads the files that a source names in `file("path")`.

use std::io;
use std::path::{Component, Path, PathBuf};

use kit_compiler::{FilePath, file_paths};
use kit_lang::{Diagnostic, SourceId, Span};
use url::Url;

use super::{Loader, Open, Refused, boxed};
use crate::codes;
use crate::display_path::display_path;
use crate::location::{Base, Location};

/// Maximum size of a file in bytes. A whole revision has at most as many, after compression.
const MAX_FILE_BYTES: usize = 1 << 20;

/// Maximum number of files of a program. It limits the downloads of a remote module.
const MAX_FILES: usize = 1024;

impl Loader<'_> {
    /// Adds the files that a source reads, and links them.
    pub(super) fn read_files(&mut self, open: &Open) {
        let root = self.sources.parse(open.source).syntax();
        for call in file_paths(open.source, self.sources.text(open.source), &root) {
            let target = self
                .text_file(&call, &open.base)
                .unwrap_or_else(|refused| self.report(refused));
            self.sources.link_file(open.source, call.path, target);
        }
    }

    /// Reads a file. Each is read once, and reported once.
    fn text_file(&mut self, call: &FilePath, base: &Base) -> Result<Option<SourceId>, Refused> {
        let names = names_in_path(call)?;
        let identity = match base {
            Base::Directory(directory) => Location::File(directory.join(names.join("/"))),
            Base::Remote(module) => Location::Remote(address_of(module, &names)),
        };
        if let Some(known) = self.text_files.get(&identity) {
            return Ok(*known);
        }
        if self.text_files.len() >= MAX_FILES {
            let reason = format!("a program can read at most {MAX_FILES} files");
            return Err(boxed(unreadable(call, &reason)));
        }
        self.text_files.insert(identity.clone(), None);
        let (name, target, bytes) = match base {
            Base::Directory(directory) => {
                let path = directory.join(names.join("/"));
                let (target, bytes) = self.local_file(call, directory, &path)?;
                let name = display_path(&self.directory.0, &self.directory.1, &path);
                (name, Some(target), bytes)
            }
            Base::Remote(module) => {
                let url = address_of(module, &names);
                let bytes = self.remotes.get(&url);
                let bytes = bytes.map_err(|refusal| self.refused(refusal, call.span))?;
                (url.into(), None, bytes)
            }
        };
        if bytes.len() > MAX_FILE_BYTES {
            let reason = format!("it has more than {MAX_FILE_BYTES} bytes");
            return Err(boxed(unreadable(call, &reason)));
        }
        self.check_limits(bytes.len(), call.span)?;
        let next = self.sources.next_id();
        self.text_paths.extend(target.map(|target| (next, target)));
        self.bytes += bytes.len();
        let source = self.add_text(call, name, &bytes)?;
        self.text_files.insert(identity, Some(source));
        Ok(Some(source))
    }

    /// Returns the canonical path and the content of a file below `directory`.
    fn local_file(
        &self,
        call: &FilePath,
        directory: &Path,
        path: &Path,
    ) -> Result<(PathBuf, Vec<u8>), Refused> {
        let failed = |error: io::Error| {
            boxed(match error.kind() {
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => {
                    unreadable(call, "there is no such file")
                        .with_help("paths are relative to the directory of this file")
                }
                io::ErrorKind::IsADirectory => unreadable(call, "it is a directory"),
                _ => unreadable(call, &error.to_string()),
            })
        };
        let target = self.files.identity(path).map_err(failed)?;
        let is_hidden = |name: Component<'_>| name.as_os_str().as_encoded_bytes().starts_with(b".");
        let reason = match target.strip_prefix(directory) {
            Err(_) => "a symbolic link leads out of the directory of this file",
            Ok(below) if below.components().any(is_hidden) => {
                "a symbolic link leads to a name that begins with a dot"
            }
            Ok(_) if let Some(reason) = self.files.why_private(&target) => {
                let help = "plans show such a file, and revisions store it; give a private key to a `secret<string>` parameter instead, or name the file with its public key";
                return Err(boxed(unreadable(call, reason).with_help(help)));
            }
            Ok(_) => {
                let bytes = self.files.read(&target).map_err(failed)?;
                return Ok((target, bytes));
            }
        };
        Err(boxed(unreadable(call, reason)))
    }

    /// Adds a source. Of a binary file, it has only the text before the first invalid byte.
    fn add_text(
        &mut self,
        call: &FilePath,
        name: String,
        bytes: &[u8],
    ) -> Result<SourceId, Refused> {
        let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let text = valid.split('\0').next().unwrap_or_default();
        let source = self.sources.add(name, text);
        let Some(byte) = bytes.get(text.len()) else {
            return Ok(source);
        };
        let end = Span::from_bytes(source, text.len()..text.len());
        let message = format!("expected text in UTF-8, found the byte {byte:#04x}");
        Err(boxed(
            Diagnostic::error(codes::FILE_UNREADABLE, end, message)
                .with_label(call.span, "read here"),
        ))
    }
}

/// Returns the names of the directories and the file in a path, if it stays in its directory.
fn names_in_path(call: &FilePath) -> Result<Vec<&str>, Refused> {
    let path = call.path.as_str();
    let names: Vec<&str> = path.split('/').filter(|name| *name != ".").collect();
    let is_outside = path.starts_with(['/', '~']) || path.contains("://") || names.contains(&"..");
    let error = if is_outside {
        unreadable(call, "it is not in the directory of this file, or below it")
            .with_help("read it in a module in its own directory, and `use` that module")
    } else if names.iter().any(|name| name.starts_with('.')) {
        unreadable(call, "no name in the path can begin with a dot")
    } else if names.is_empty()
        || names.contains(&"")
        || path.contains(|character: char| character.is_control() || character == '\\')
    {
        unreadable(call, "expected names with `/` between them")
    } else {
        return Ok(names);
    };
    Err(boxed(error))
}

/// Returns the address of a file in the directory of a remote module.
fn address_of(module: &Url, names: &[&str]) -> Url {
    let mut url = module.clone();
    url.set_query(None);
    // An HTTPS address always has a path. `?`, `#` and `%` in the names are escaped.
    if let Ok(mut path) = url.path_segments_mut() {
        path.pop().extend(names);
    }
    url
}

fn unreadable(call: &FilePath, reason: &str) -> Diagnostic {
    let message = format!("cannot read {:?}: {reason}", call.path);
    Diagnostic::error(codes::FILE_UNREADABLE, call.span, message)
}
