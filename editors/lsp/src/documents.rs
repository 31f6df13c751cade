//! Open documents.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use kit_lang::{Parse, Source, SourceId};
use lsp_types::{Range, TextDocumentContentChangeEvent, Uri};

use crate::text::offset;

/// The open documents.
pub(crate) type Open = BTreeMap<Uri, Document>;

/// Finds an open document by its canonical path.
pub(crate) fn by_path<'a>(open: &'a Open, path: &Path) -> Option<&'a Document> {
    open.values()
        .find(|document| document.path.as_deref() == Some(path))
}

/// An open document, including unsaved changes.
#[derive(Clone, Debug)]
pub(crate) struct Document {
    /// URL as sent by the client.
    pub(crate) url: Uri,
    /// Canonical path; `None` for a document that is not a file.
    pub(crate) path: Option<PathBuf>,
    /// Version number assigned by the client.
    pub(crate) version: i32,
    /// Version number assigned by the server, unique among all texts of one server run. It is 0 for
    /// a text that the client does not have.
    pub(crate) stamp: u64,
    pub(crate) source: Rc<Source>,
    pub(crate) parsed: Parse,
}

impl Document {
    pub(crate) fn new(url: Uri, path: Option<PathBuf>, text: &str) -> Self {
        Self {
            url,
            path,
            version: 0,
            stamp: 0,
            source: Rc::new(Source::new(SourceId::default(), "", text)),
            parsed: kit_lang::parse(text),
        }
    }

    pub(crate) fn text(&self) -> &str {
        &self.source.text
    }

    /// Returns true if it sets the parameters of a cluster file.
    pub(crate) fn is_parameter_file(&self) -> bool {
        let path = self.path.clone().unwrap_or_default();
        kit_loader::is_parameter_file(&path, &self.parsed.file())
    }

    /// Converts an LSP range to byte offsets.
    pub(crate) fn bytes(&self, range: Range) -> (u32, u32) {
        let start = offset(&self.source, range.start);
        (start, offset(&self.source, range.end).max(start))
    }

    /// Returns the document after a change.
    pub(crate) fn changed(self, change: TextDocumentContentChangeEvent) -> Self {
        let text = match change.range {
            Some(range) => self.text_with(self.bytes(range), &change.text),
            None => change.text,
        };
        Self::new(self.url, self.path, &text)
    }

    /// Returns the text with `new` instead of the bytes `start..end`.
    pub(crate) fn text_with(&self, (start, end): (u32, u32), new: &str) -> String {
        let text = self.text();
        [&text[..start as usize], new, &text[end as usize..]].concat()
    }
}
