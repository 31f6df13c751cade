//! Read-only files for content that is not in the workspace: standard library modules and error
//! code pages.
//!
//! Virtual documents would need an extension for each editor. Every editor can open a file, and its
//! search, highlighting and history work there.

use std::fs;
use std::path::{Path, PathBuf};

use kit_lang::{CodeInfo, Source};
use lsp_types::Uri;

use crate::uri;

/// Writes such files on first use.
#[derive(Debug, Default)]
pub struct Pages {
    directory: Option<PathBuf>,
}

impl Pages {
    /// Uses the given directory and creates it when needed. Without a directory, no files are
    /// written.
    #[must_use]
    pub fn new(directory: Option<PathBuf>) -> Self {
        Self { directory }
    }

    /// The file of a source, if it is a standard library module such as `std/aws`.
    pub(crate) fn module(&self, source: &Source) -> Option<Uri> {
        let module = kit_compiler::stdlib::module(&source.name)
            .filter(|module| module.text == source.text)?;
        self.file(&format!("{}.kit", module.path), module.text)
    }

    /// The documentation page of an error code.
    pub(crate) fn code(&self, code: &str) -> Option<Uri> {
        let info = all_codes().find(|info| info.code.as_str() == code)?;
        self.file(&format!("explain/{code}.md"), info.page)
    }

    /// The module path, such as `std/aws`, if the file is a standard library module written by
    /// [`Pages`].
    pub(crate) fn module_at(&self, path: &Path) -> Option<&'static str> {
        let directory = self.directory.as_deref()?;
        let inside = path.strip_prefix(directory).ok().or_else(|| {
            let real = fs::canonicalize(directory).ok()?;
            path.strip_prefix(real).ok()
        })?;
        let name = inside.to_str()?.strip_suffix(".kit")?;
        kit_compiler::stdlib::module(name).map(|module| module.path)
    }

    fn file(&self, name: &str, text: &str) -> Option<Uri> {
        let path = self.directory.as_deref()?.join(name);
        if !fs::read(&path).is_ok_and(|found| found == text.as_bytes()) {
            write_read_only(&path, text).ok()?;
        }
        uri::from_path(&path)
    }
}

/// Writes a read-only file atomically.
fn write_read_only(path: &Path, text: &str) -> std::io::Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(Path::new("/")))?;
    // Other servers may write the same file at the same time, so use a temporary name per process.
    let unfinished = path.with_extension(format!("{}.unfinished", std::process::id()));
    fs::write(&unfinished, text)?;
    let mut permissions = fs::metadata(&unfinished)?.permissions();
    permissions.set_readonly(true);
    fs::set_permissions(&unfinished, permissions)?;
    fs::rename(&unfinished, path)
}

/// All codes that `kitc check` can report.
fn all_codes() -> impl Iterator<Item = &'static CodeInfo> {
    kit_lang::CODES
        .iter()
        .chain(kit_compiler::CODES)
        .chain(kit_loader::CODES)
}
