//! Folding ranges: brackets, scripts, and consecutive lines of comments or `use` declarations.

use kit_lang::{SyntaxKind, TextRange};
use lsp_types::{FoldingRange, FoldingRangeKind};

use crate::view::View;

/// Returns the ranges sorted by their first lines. Only the syntax tree is needed.
pub(crate) fn ranges(view: &View) -> Vec<FoldingRange> {
    let mut all: Vec<FoldingRange> = Vec::new();
    for element in view.root().descendants_with_tokens() {
        let kind = match element.kind() {
            SyntaxKind::USE => Some(FoldingRangeKind::Imports),
            kind if kind.is_comment() && begins_line(view, element.text_range()) => {
                Some(FoldingRangeKind::Comment)
            }
            kind if is_foldable(kind) => None,
            _ => continue,
        };
        let range = view.range_of(element.text_range());
        match all.last_mut() {
            Some(last)
                if kind.is_some() && last.kind == kind && last.end_line + 1 == range.start.line =>
            {
                last.end_line = range.end.line;
            }
            _ => all.push(FoldingRange {
                start_line: range.start.line,
                // The line with the closing bracket stays visible.
                end_line: range.end.line.saturating_sub(u32::from(kind.is_none())),
                kind,
                ..FoldingRange::default()
            }),
        }
    }
    all.retain(|range| range.start_line < range.end_line);
    // Editors show one marker in a line, which folds the outermost range.
    all.dedup_by_key(|range| range.start_line);
    all
}

fn begins_line(view: &View, range: TextRange) -> bool {
    let before = view
        .slice(0, range.start().into())
        .trim_end_matches([' ', '\t']);
    before.is_empty() || before.ends_with('\n')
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
