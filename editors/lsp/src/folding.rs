//! Folding ranges and selection ranges.

use kit_lang::{SyntaxKind, SyntaxNode, SyntaxToken, TextRange, to_u32};
use lsp_types::{FoldingRange, FoldingRangeKind, Position, SelectionRange};

use crate::view::View;

pub(crate) fn folding(view: &View) -> Option<Vec<FoldingRange>> {
    let lines = &view.document.lines;
    let mut all = Vec::new();
    let mut add = |start: u32, end: u32, kind: Option<FoldingRangeKind>| {
        let (start_line, end_line) = (lines.line_of(start), lines.line_of(end));
        if start_line < end_line {
            all.push(FoldingRange {
                start_line,
                end_line,
                kind,
                ..FoldingRange::default()
            });
        }
    };
    for node in view.root().descendants() {
        let place = node.text_range();
        if is_foldable(node.kind()) {
            // Keep the line with the closing bracket visible.
            let end = u32::from(place.end()).saturating_sub(1);
            let line = lines.line_of(end);
            let before = lines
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
    Some(all)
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

pub(crate) fn selections(view: &View, positions: &[Position]) -> Option<Vec<SelectionRange>> {
    Some(positions.iter().map(|at| selection(view, *at)).collect())
}

/// The ranges around a position: its token, each node around it, and the document.
fn selection(view: &View, position: Position) -> SelectionRange {
    let mut places = Vec::new();
    if let Some(token) = view.token_at(view.offset(position)) {
        if !token.kind().is_trivia() {
            places.push(token.text_range());
        }
        places.extend(token.parent_ancestors().map(|node| node.text_range()));
    }
    let whole = TextRange::up_to(to_u32(view.text().len()).into());
    places.dedup();
    places.retain(|place| *place != whole);
    let mut around = SelectionRange {
        range: view.range_of(whole),
        parent: None,
    };
    for place in places.into_iter().rev() {
        around = SelectionRange {
            range: view.range_of(place),
            parent: Some(Box::new(around)),
        };
    }
    around
}
