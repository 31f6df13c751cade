//! Open documents.

use std::path::PathBuf;
use std::rc::Rc;

use kit_lang::{Change, Parse};
use lsp_types::{TextDocumentContentChangeEvent, Url};

use crate::text::{Encoding, Lines};

/// An open document, including unsaved changes.
#[derive(Clone, Debug)]
pub(crate) struct Document {
    /// URL as sent by the client.
    pub(crate) url: Url,
    /// Canonical path; `None` for a document that is not a file.
    pub(crate) path: Option<PathBuf>,
    /// Version number assigned by the client.
    pub(crate) version: i32,
    /// Version number assigned by the server, unique among all texts of one server run.
    pub(crate) stamp: u64,
    pub(crate) text: Rc<str>,
    pub(crate) lines: Rc<Lines>,
    pub(crate) parsed: Parse,
}

impl Document {
    pub(crate) fn new(
        url: Url,
        path: Option<PathBuf>,
        version: i32,
        stamp: u64,
        text: &str,
    ) -> Self {
        let parsed = kit_lang::parse(text);
        Self {
            url,
            path,
            version,
            stamp,
            text: Rc::from(text),
            lines: Rc::new(Lines::new(text)),
            parsed,
        }
    }

    /// Applies changes in order. The positions of each change refer to the text after the previous
    /// one.
    pub(crate) fn change(
        &mut self,
        version: i32,
        stamp: u64,
        changes: Vec<TextDocumentContentChangeEvent>,
        encoding: Encoding,
    ) {
        for change in changes {
            let (text, parsed) = match change.range {
                None => {
                    let parsed = kit_lang::parse(&change.text);
                    (change.text, parsed)
                }
                Some(range) => {
                    let start = self.lines.offset(&self.text, range.start, encoding) as usize;
                    let old_end =
                        (self.lines.offset(&self.text, range.end, encoding) as usize).max(start);
                    let mut text = String::with_capacity(self.text.len() + change.text.len());
                    text.push_str(&self.text[..start]);
                    text.push_str(&change.text);
                    text.push_str(&self.text[old_end..]);
                    let change = Change {
                        start,
                        old_end,
                        new_end: start + change.text.len(),
                    };
                    let parsed = kit_lang::reparse(&self.parsed, &self.text, &text, change);
                    (text, parsed)
                }
            };
            self.lines = Rc::new(Lines::new(&text));
            self.text = Rc::from(text);
            self.parsed = parsed;
        }
        self.version = version;
        self.stamp = stamp;
    }
}
