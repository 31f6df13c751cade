//! An open document with its analysis result; the starting point of most requests.

use std::rc::Rc;

use kit_compiler::{Index, Use};
use kit_lang::ast::{self, AstNode as _};
use kit_lang::{SourceId, Span, SyntaxNode, SyntaxToken, TextSize};
use lsp_server::ErrorCode;
use lsp_types::{Location, Position, Range, TextDocumentPositionParams, Url};

use crate::documents::Document;
use crate::program::Program;
use crate::server::RequestError;
use crate::state::State;
use crate::text::Encoding;

/// An open document and its analysis result.
pub(crate) struct View {
    pub(crate) document: Document,
    pub(crate) program: Rc<Program>,
    pub(crate) encoding: Encoding,
}

impl View {
    /// Analyses an open document, or uses the cached result.
    pub(crate) fn new(state: &mut State, url: &Url) -> Result<View, RequestError> {
        let document = state.open.get(url).cloned();
        let program = state.program(url);
        let (Some(document), Some(program)) = (document, program) else {
            return Err(RequestError::new(
                ErrorCode::InvalidParams,
                format!("{url} is not open"),
            ));
        };
        Ok(View {
            document,
            program,
            encoding: state.encoding,
        })
    }

    /// Returns the view of a request's document, and the offset of its position.
    pub(crate) fn at(
        state: &mut State,
        at: &TextDocumentPositionParams,
    ) -> Result<(View, u32), RequestError> {
        let view = View::new(state, &at.text_document.uri)?;
        let offset = view.offset(at.position);
        Ok((view, offset))
    }

    /// Names, types and values; `None` if the document is not a program.
    pub(crate) fn index(&self) -> Option<&Index> {
        self.program.index.as_ref()
    }

    /// The ID of the document in the index.
    pub(crate) fn source(&self) -> SourceId {
        self.program.subject
    }

    pub(crate) fn text(&self) -> &str {
        &self.document.text
    }

    pub(crate) fn offset(&self, position: Position) -> u32 {
        self.document
            .lines
            .offset(self.text(), position, self.encoding)
    }

    /// Converts an LSP range to byte offsets.
    pub(crate) fn bytes(&self, range: Range) -> (u32, u32) {
        let start = self.offset(range.start);
        (start, self.offset(range.end).max(start))
    }

    pub(crate) fn range(&self, start: u32, end: u32) -> Range {
        self.document
            .lines
            .range(self.text(), start, end, self.encoding)
    }

    pub(crate) fn position(&self, offset: u32) -> Position {
        self.document
            .lines
            .position(self.text(), offset, self.encoding)
    }

    /// Converts byte offsets to a span of the document.
    pub(crate) fn span(&self, start: u32, end: u32) -> Span {
        Span {
            source: self.source(),
            start,
            end,
        }
    }

    pub(crate) fn span_of(&self, node: &SyntaxNode) -> Span {
        let range = node.text_range();
        self.span(range.start().into(), range.end().into())
    }

    pub(crate) fn range_of(&self, node: &SyntaxNode) -> Range {
        let span = self.span_of(node);
        self.range(span.start, span.end)
    }

    /// Converts a span of any source to a URL and range.
    pub(crate) fn location(&self, span: Span) -> Option<Location> {
        self.program.location(span, self.encoding)
    }

    pub(crate) fn root(&self) -> SyntaxNode {
        self.document.parsed.syntax()
    }

    pub(crate) fn file(&self) -> ast::File {
        self.document.parsed.file()
    }

    /// The token at an offset. Between two tokens, a word is preferred.
    pub(crate) fn token_at(&self, offset: u32) -> Option<SyntaxToken> {
        token_at(&self.root(), offset)
    }

    /// The name at an offset.
    pub(crate) fn use_at(&self, offset: u32) -> Option<&Use> {
        self.index()?.use_at(self.source(), offset)
    }

    /// A part of the document's text.
    pub(crate) fn slice(&self, start: u32, end: u32) -> &str {
        self.text()
            .get(start as usize..end as usize)
            .unwrap_or_default()
    }

    /// The text of a span in any source.
    pub(crate) fn text_at(&self, span: Span) -> &str {
        let text = self.program.sources.text(span.source);
        text.get(span.start as usize..span.end as usize)
            .unwrap_or_default()
    }
}

/// The token at an offset. Between two tokens, a word is preferred.
pub(crate) fn token_at(root: &SyntaxNode, offset: u32) -> Option<SyntaxToken> {
    let at = TextSize::from(offset.min(root.text_range().end().into()));
    let tokens = root.token_at_offset(at);
    let is_word = |token: &SyntaxToken| {
        token
            .text()
            .starts_with(|first: char| first.is_alphanumeric() || first == '_')
    };
    match (tokens.clone().left_biased(), tokens.right_biased()) {
        (Some(left), Some(right)) if is_word(&left) && !is_word(&right) => Some(left),
        (_, Some(right)) => Some(right),
        (left, None) => left,
    }
}

/// The documentation (`##` lines) of the declaration at an offset.
pub(crate) fn documentation(root: &SyntaxNode, offset: u32) -> Option<String> {
    let token = token_at(root, offset)?;
    for node in token.parent_ancestors() {
        let found = [
            ast::FieldDecl::cast(node.clone()).map(|one| one.doc()),
            ast::MetadataEntry::cast(node.clone()).map(|one| one.doc()),
            ast::Member::cast(node.clone()).map(|one| one.doc()),
            ast::Field::cast(node.clone()).map(|one| one.doc()),
            ast::Decl::cast(node.clone()).map(|one| one.doc()),
            ast::File::cast(node.clone()).map(|one| one.documentation()),
        ];
        if let Some(documentation) = found.into_iter().flatten().next() {
            return documentation;
        }
        // Variables and function parameters have no documentation of their own.
        if matches!(
            node.kind(),
            kit_lang::SyntaxKind::FN_PARAM | kit_lang::SyntaxKind::FOR
        ) {
            return None;
        }
    }
    None
}
