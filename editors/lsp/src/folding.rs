//! Folding ranges and selection ranges.

use kit_lang::{SyntaxKind, SyntaxNode, SyntaxToken};
use lsp_types::{
    FoldingRange, FoldingRangeKind, FoldingRangeParams, SelectionRange, SelectionRangeParams,
};

use crate::server::RequestError;
use crate::state::State;
use crate::view::View;

pub(crate) fn folding(
    state: &mut State,
    params: FoldingRangeParams,
) -> Result<Option<Vec<FoldingRange>>, RequestError> {
    let view = View::new(state, &params.text_document.uri)?;
    let lines = |start: u32, end: u32| {
        (
            view.document.lines.line_of(start),
            view.document.lines.line_of(end),
        )
    };
    let mut all = Vec::new();
    let mut add = |start: u32, end: u32, kind: Option<FoldingRangeKind>| {
        let (start_line, end_line) = lines(start, end);
        if start_line < end_line {
            all.push(FoldingRange {
                start_line,
                start_character: None,
                end_line,
                end_character: None,
                kind,
                collapsed_text: None,
            });
        }
    };
    for node in view.root().descendants() {
        let place = node.text_range();
        if is_foldable(node.kind()) {
            // Keep the line with the closing bracket visible.
            let end = u32::from(place.end()).saturating_sub(1);
            let line = view.document.lines.line_of(end);
            let before = view
                .document
                .lines
                .bounds(view.text(), line.saturating_sub(1))
                .map_or(end, |(_, last)| last);
            add(place.start().into(), before.min(end), None);
        }
    }
    let uses: Vec<SyntaxNode> = view
        .root()
        .children()
        .filter(|node| node.kind() == SyntaxKind::USE)
        .collect();
    if let (Some(first), Some(last)) = (uses.first(), uses.last()) {
        add(
            first.text_range().start().into(),
            last.text_range().end().into(),
            Some(FoldingRangeKind::Imports),
        );
    }
    for (start, end) in comments(&view.root()) {
        add(start, end, Some(FoldingRangeKind::Comment));
    }
    all.sort_by_key(|range| (range.start_line, range.end_line));
    all.dedup_by_key(|range| (range.start_line, range.end_line));
    Ok(Some(all))
}

fn is_foldable(kind: SyntaxKind) -> bool {
    use SyntaxKind::*;
    matches!(
        kind,
        BLOCK
            | ELEMENT_BLOCK
            | DECL_BLOCK
            | METADATA_BLOCK
            | FIELD_DECLS
            | LIST_EXPR
            | ARG_LIST
            | FN_PARAMS
            | MATCH_ARMS
            | SCRIPT
            | PAREN_EXPR
    )
}

/// Blocks of comments on consecutive lines.
fn comments(root: &SyntaxNode) -> Vec<(u32, u32)> {
    let mut rows: Vec<(u32, u32)> = Vec::new();
    let mut newlines = usize::MAX;
    let mut next: Option<SyntaxToken> = root.first_token();
    while let Some(token) = next {
        let place = token.text_range();
        match token.kind() {
            SyntaxKind::NEWLINE => newlines = newlines.saturating_add(1),
            SyntaxKind::WHITESPACE => {}
            kind if kind.is_comment() => {
                match rows.last_mut() {
                    Some(last) if newlines == 1 => last.1 = place.end().into(),
                    _ => rows.push((place.start().into(), place.end().into())),
                }
                newlines = 0;
            }
            // Code between two comments separates them.
            _ => newlines = usize::MAX,
        }
        next = token.next_token();
    }
    rows
}

pub(crate) fn selection(
    state: &mut State,
    params: SelectionRangeParams,
) -> Result<Option<Vec<SelectionRange>>, RequestError> {
    let view = View::new(state, &params.text_document.uri)?;
    let at = |position| {
        let offset = view.offset(position);
        let mut places = vec![(0, u32::try_from(view.text().len()).unwrap_or(u32::MAX))];
        if let Some(token) = view.token_at(offset) {
            let mut inner: Vec<(u32, u32)> = Vec::new();
            if !token.kind().is_trivia() {
                inner.push((
                    token.text_range().start().into(),
                    token.text_range().end().into(),
                ));
            }
            for node in token.parent_ancestors() {
                inner.push((
                    node.text_range().start().into(),
                    node.text_range().end().into(),
                ));
            }
            places.extend(inner.into_iter().rev());
        }
        places.dedup();
        let mut around: Option<SelectionRange> = None;
        for (start, end) in places {
            around = Some(SelectionRange {
                range: view.range(start, end),
                parent: around.map(Box::new),
            });
        }
        around.unwrap_or(SelectionRange {
            range: view.range(offset, offset),
            parent: None,
        })
    };
    Ok(Some(params.positions.into_iter().map(at).collect()))
}
