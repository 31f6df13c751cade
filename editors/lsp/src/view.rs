//! An open document with its analysis result; the starting point of most requests.

use std::rc::Rc;

use kit_compiler::{Index, Use};
use kit_lang::ast::{self, AstNode as _};
use kit_lang::{SourceId, Span, SyntaxKind, SyntaxNode, SyntaxToken, TextRange, TextSize};
use lsp_server::ErrorCode;
use lsp_types::{Range, TextDocumentPositionParams, Uri};

use crate::documents::Document;
use crate::program::Program;
use crate::server::RequestError;
use crate::state::State;
use crate::text;

/// An open document and its analysis result.
pub(crate) struct View {
    pub(crate) document: Document,
    pub(crate) program: Rc<Program>,
}

impl View {
    /// Analyses an open document, or uses the cached result.
    pub(crate) fn new(state: &mut State, url: &Uri) -> Result<View, RequestError> {
        let Some(document) = state.open.get(url).cloned() else {
            let message = format!("{} is not open", url.as_str());
            return Err(RequestError::new(ErrorCode::InvalidParams, message));
        };
        let program = state.program(&document);
        Ok(View { document, program })
    }

    /// Returns the view of a request's document, and the offset of its position.
    pub(crate) fn at(
        state: &mut State,
        at: &TextDocumentPositionParams,
    ) -> Result<(View, u32), RequestError> {
        let view = View::new(state, &at.text_document.uri)?;
        let offset = text::offset(&view.document.source, at.position);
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
        self.document.text()
    }

    pub(crate) fn range(&self, start: u32, end: u32) -> Range {
        text::range(&self.document.source, start, end)
    }

    pub(crate) fn span_of(&self, node: &SyntaxNode) -> Span {
        Span::new(self.source(), node.text_range())
    }

    /// Converts a range of the syntax tree to an LSP range.
    pub(crate) fn range_of(&self, range: TextRange) -> Range {
        self.range(range.start().into(), range.end().into())
    }

    pub(crate) fn root(&self) -> SyntaxNode {
        self.document.parsed.syntax()
    }

    pub(crate) fn file(&self) -> ast::File {
        self.document.parsed.file()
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
        (left, right) => right.or(left),
    }
}

/// The documentation (`##` lines) of the declaration at an offset.
pub(crate) fn documentation(root: &SyntaxNode, offset: u32) -> Option<String> {
    let token = token_at(root, offset)?;
    for node in token.parent_ancestors() {
        if let Some(file) = ast::File::cast(node.clone()) {
            return file.documentation();
        }
        let kind = node.kind();
        if matches!(
            kind,
            SyntaxKind::FIELD_DECL
                | SyntaxKind::METADATA_ENTRY
                | SyntaxKind::MEMBER
                | SyntaxKind::FIELD
        ) || ast::Decl::can_cast(kind)
        {
            let doc = ast::doc_above(&node);
            return match ast::FieldDecl::cast(node).is_some_and(|field| field.is_mutable()) {
                true => doc.map(|doc| format!("{doc} Changes in place.")),
                false => doc,
            };
        }
        // Variables and function parameters have no documentation of their own.
        if matches!(kind, SyntaxKind::FN_PARAM | SyntaxKind::FOR) {
            return None;
        }
    }
    None
}
