//! Analysis result of a document and the modules it uses.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;

use kit_compiler::{Findings, Index, Sources, SymbolId};
use kit_lang::{Parse, SourceId, Span, SyntaxNode};
use kit_loader::Joined;
use lsp_types::{Location, Range, Uri};

use crate::documents::Open;
use crate::files::{Stamp, stamp};
use crate::text;

/// Analysis result of a document and its modules.
#[derive(Debug, Default)]
pub(crate) struct Program {
    /// Version number of the analysed text.
    pub(crate) stamp: u64,
    pub(crate) sources: Sources,
    pub(crate) found: Findings,
    /// Names, types and values. `None` if the document is not a program.
    pub(crate) index: Option<Index>,
    /// The document in `sources`. For a test file, this is the test text followed by the tested
    /// file.
    pub(crate) subject: SourceId,
    /// For a test file: how its text was joined with the tested file.
    pub(crate) joined: Option<Joined>,
    /// Paths of the sources that are files.
    pub(crate) files: Vec<(SourceId, PathBuf)>,
    /// URLs of the sources that the editor can open.
    pub(crate) urls: BTreeMap<SourceId, Uri>,
    /// Versions of all files that were read. The result is outdated if one of them has changed.
    pub(crate) dependencies: BTreeMap<PathBuf, Stamp>,
    /// Syntax trees, parsed on first use.
    pub(crate) trees: RefCell<BTreeMap<SourceId, Parse>>,
}

impl Program {
    /// The URL of the document.
    pub(crate) fn url(&self) -> Option<&Uri> {
        self.urls.get(&self.subject)
    }

    /// Returns true if no file that was read has changed.
    pub(crate) fn is_current(&self, open: &Open) -> bool {
        self.dependencies
            .iter()
            .all(|(path, known)| stamp(open, path) == *known)
    }

    /// The text of a span in any source.
    pub(crate) fn text_at(&self, span: Span) -> &str {
        self.sources
            .text(span.source)
            .get(span.bytes())
            .unwrap_or_default()
    }

    /// Maps a span from the index to the file that contains it.
    pub(crate) fn original_span(&self, span: Span) -> Span {
        self.joined
            .map_or(span, |joined| joined.original_span(span))
    }

    /// The span of a declaration; `None` for built-in names.
    pub(crate) fn declared(&self, symbol: &SymbolId) -> Option<Span> {
        Some(self.original_span(self.index.as_ref()?.declared(symbol)?))
    }

    /// The text of a source, without the appended tested file.
    pub(crate) fn text(&self, source: SourceId) -> &str {
        let text = self.sources.text(source);
        self.joined
            .filter(|joined| joined.root == source)
            .map_or(text, |joined| joined.tests(text))
    }

    pub(crate) fn tree(&self, source: SourceId) -> Option<SyntaxNode> {
        let text = &self.sources.get(source)?.text;
        Some(
            self.trees
                .borrow_mut()
                .entry(source)
                .or_insert_with(|| kit_lang::parse(text))
                .syntax(),
        )
    }

    /// Converts a span to an LSP range.
    pub(crate) fn range(&self, span: Span) -> Range {
        let span = self.original_span(span);
        let source = self.sources.get(span.source);
        source.map_or_else(Range::default, |source| {
            text::range(source, span.start, span.end)
        })
    }

    /// Converts a span to a URL and range; `None` if the file cannot be opened.
    pub(crate) fn location(&self, span: Span) -> Option<Location> {
        let span = self.original_span(span);
        let uri = self.urls.get(&span.source)?.clone();
        Some(Location {
            uri,
            range: self.range(span),
        })
    }
}
