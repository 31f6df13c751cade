//! Server state: open documents and cached analysis results.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use kit_loader::{Disk, Files as _};
use lsp_types::Uri;

use crate::documents::{Document, Open, by_path};
use crate::files::{TrackedFiles, stamp};
use crate::pages::Pages;
use crate::program::Program;
use crate::uri;

/// The state of the server.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) open: Open,
    pub(crate) pages: Pages,
    /// Workspace folders.
    pub(crate) folders: Vec<PathBuf>,
    /// The client supports snippets.
    pub(crate) snippets: bool,
    /// Cached analysis results, of open documents and of other files of the workspace.
    pub(crate) programs: BTreeMap<Uri, Rc<Program>>,
    /// The last [`Document::stamp`].
    pub(crate) last_stamp: u64,
}

impl State {
    /// Adds or replaces an open document.
    pub(crate) fn set_document(&mut self, mut document: Document, version: i32) {
        self.last_stamp += 1;
        document.stamp = self.last_stamp;
        document.version = version;
        self.open.insert(document.url.clone(), document);
    }

    /// The analysis result of an open document. Repeats the analysis if a file has changed.
    pub(crate) fn program(&mut self, document: &Document) -> Rc<Program> {
        if let Some(known) = self.cached(&document.url, document.stamp) {
            return known;
        }
        let program = Rc::new(self.analyse(document));
        self.programs.insert(document.url.clone(), program.clone());
        program
    }

    /// The analysis result of a file that is not open. Repeats the analysis if a file has changed.
    pub(crate) fn closed_program(&mut self, path: &Path) -> Option<Rc<Program>> {
        let url = uri::from_path(path)?;
        if let Some(known) = self.cached(&url, 0) {
            return Some(known);
        }
        let before_reading = stamp(&self.open, path);
        let bytes = Disk.read(path).ok()?;
        // Skip files that are not valid text.
        let (text, None) = kit_lang::decode(&bytes, kit_lang::SourceId::default()) else {
            return None;
        };
        let mut program = self.analyse(&Document::new(url.clone(), Some(path.to_owned()), &text));
        program.dependencies.insert(path.to_owned(), before_reading);
        let program = Rc::new(program);
        self.programs.insert(url, program.clone());
        Some(program)
    }

    /// Returns a cached result if it is current. Otherwise frees it, to limit the memory for large
    /// files.
    fn cached(&mut self, url: &Uri, stamp: u64) -> Option<Rc<Program>> {
        let known = self.programs.get(url)?;
        if known.stamp == stamp && known.is_current(&self.open) {
            return Some(known.clone());
        }
        self.programs.remove(url);
        None
    }

    /// Analyses a document without caching the result.
    pub(crate) fn analyse(&self, document: &Document) -> Program {
        let mut program = Program {
            stamp: document.stamp,
            ..Program::default()
        };
        let tracked = TrackedFiles::new(&self.open);
        match document
            .path
            .as_deref()
            .and_then(|path| self.pages.module_at(path))
        {
            Some(module) => program.read_standard(module),
            None => program.read(document, &tracked),
        }
        program.dependencies = tracked.into_versions();
        for source in program.sources.iter() {
            let page = self.pages.module(source);
            program.urls.extend(page.map(|url| (source.id, url)));
        }
        for (source, path) in &program.files {
            program
                .urls
                .extend(self.url_of(path).map(|url| (*source, url)));
        }
        program.urls.insert(program.subject, document.url.clone());
        program
    }

    /// The URL of a file. If it is open, the client's own spelling.
    fn url_of(&self, path: &Path) -> Option<Uri> {
        match by_path(&self.open, path) {
            Some(document) => Some(document.url.clone()),
            None => uri::from_path(path),
        }
    }
}

/// The canonical path of a file URL, also for a file that is not yet saved.
pub(crate) fn path_of(url: &Uri) -> Option<PathBuf> {
    let path = uri::to_path(url)?;
    let unsaved = || {
        let directory = Disk.identity(path.parent()?).ok()?;
        Some(directory.join(path.file_name()?))
    };
    let canonical = Disk.identity(&path).ok().or_else(unsaved);
    Some(canonical.unwrap_or(path))
}
