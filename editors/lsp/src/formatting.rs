//! Formatting of a document.

use kit_lang::to_u32;
use lsp_types::{Position, Range, TextEdit};
use similar::{DiffOp, DiffTag, TextDiff};

use crate::view::View;

/// Returns an edit for each run of changed lines, so that the cursor and bookmarks stay in place.
/// Returns `None` if the document has syntax errors.
pub(crate) fn format(view: &View) -> Option<Vec<TextEdit>> {
    let formatted = kit_lang::format_parsed(&view.document.parsed, view.text()).ok()?;
    let old: Vec<&str> = view.text().split_inclusive('\n').collect();
    let new: Vec<&str> = formatted.split_inclusive('\n').collect();
    let difference = TextDiff::configure()
        // After this time the diff is approximate, which still produces the correct text.
        .timeout(std::time::Duration::from_millis(50))
        .diff_slices(&old, &new);
    // The last line may have no line break.
    let end = crate::text::position(&view.document.source, u32::MAX);
    let start_of = |line: usize| Position::new(to_u32(line), 0).min(end);
    let edit = |change: &DiffOp| {
        let lines = change.old_range();
        let range = Range::new(start_of(lines.start), start_of(lines.end));
        TextEdit::new(range, new[change.new_range()].concat())
    };
    let changes = difference.ops().iter();
    Some(
        changes
            .filter(|op| op.tag() != DiffTag::Equal)
            .map(edit)
            .collect(),
    )
}
