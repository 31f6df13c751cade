//! Formatting of a document, of a range, and while typing.

use std::ops::Range;

use kit_lang::to_u32;
use lsp_types::{Position, TextEdit};

use crate::view::View;

pub(crate) fn whole(view: &View) -> Option<Vec<TextEdit>> {
    let old: Vec<&str> = view.text().split_inclusive('\n').collect();
    Some(edits(view, &old, changes(&old, &formatted(view)?)))
}

pub(crate) fn range(view: &View, range: lsp_types::Range) -> Option<Vec<TextEdit>> {
    let (first, end) = (range.start.line, range.end);
    // A selection that ends at the start of a line does not include that line.
    let last = if end.character == 0 && end.line > first {
        end.line - 1
    } else {
        end.line
    };
    Some(within(view, &formatted(view)?, first, last))
}

/// Formats the enclosing block after `}`, or the previous line after a newline.
pub(crate) fn on_type(view: &View, position: Position, typed: &str) -> Option<Vec<TextEdit>> {
    let text = formatted(view)?;
    let line = position.line;
    let (first, last) = if typed == "}" {
        let offset = view.offset(position).saturating_sub(1);
        let bracket = view.root().token_at_offset(offset.into()).right_biased();
        let start = bracket
            .and_then(|bracket| bracket.parent())
            .map_or(offset, |node| node.text_range().start().into());
        (view.position(start).line, line)
    } else {
        (line.saturating_sub(1), line.saturating_sub(1))
    };
    Some(within(view, &text, first, last))
}

/// The formatted text, or `None` if the document has syntax errors.
fn formatted(view: &View) -> Option<String> {
    kit_lang::format_parsed(&view.document.parsed, view.text()).ok()
}

/// A change of consecutive lines between the original and the formatted text.
struct Change {
    lines: Range<usize>,
    new: String,
    /// Only whitespace changes.
    is_space: bool,
}

impl Change {
    fn is_within(&self, first: u32, last: u32) -> bool {
        let end = self.lines.end.saturating_sub(1).max(self.lines.start);
        first as usize <= self.lines.start && end <= last as usize
    }
}

/// The edits within a range of lines. Returns none if they depend on edits outside the range:
/// formatting their result must give the same text as formatting the whole document.
fn within(view: &View, new: &str, first: u32, last: u32) -> Vec<TextEdit> {
    let old: Vec<&str> = view.text().split_inclusive('\n').collect();
    let mut changes = changes(&old, new);
    changes.retain(|change| change.is_within(first, last));
    let is_whole = || kit_lang::format(&applied(&old, &changes)).is_ok_and(|text| text == new);
    if changes.iter().all(|change| change.is_space) || is_whole() {
        edits(view, &old, changes)
    } else {
        Vec::new()
    }
}

/// The original text with some of the changes applied.
fn applied(old: &[&str], changes: &[Change]) -> String {
    let mut text = String::new();
    let mut at = 0;
    for change in changes {
        text.extend(old[at..change.lines.start].iter().copied());
        text.push_str(&change.new);
        at = change.lines.end;
    }
    text.extend(old[at..].iter().copied());
    text
}

fn edits(view: &View, old: &[&str], changes: Vec<Change>) -> Vec<TextEdit> {
    let position = |line: usize| {
        if line >= old.len() {
            return view.position(to_u32(view.text().len()));
        }
        Position::new(to_u32(line), 0)
    };
    let edit = |change: Change| TextEdit {
        range: lsp_types::Range {
            start: position(change.lines.start),
            end: position(change.lines.end),
        },
        new_text: change.new,
    };
    changes.into_iter().map(edit).collect()
}

/// Differences between the original and the formatted text, by line, so that the cursor and
/// bookmarks stay in place.
fn changes(old: &[&str], new: &str) -> Vec<Change> {
    let new: Vec<&str> = new.split_inclusive('\n').collect();
    let difference = similar::TextDiff::configure()
        .algorithm(similar::Algorithm::Myers)
        // After this time the diff is approximate, which still produces the correct text.
        .timeout(std::time::Duration::from_millis(50))
        .diff_slices(old, &new);
    let change = |from: Range<usize>, to: Range<usize>| {
        let (before, after) = (old[from.clone()].concat(), new[to].concat());
        Change {
            lines: from,
            is_space: differs_only_in_whitespace(&before, &after),
            new: after,
        }
    };
    let changed = difference
        .ops()
        .iter()
        .filter(|op| op.tag() != similar::DiffTag::Equal);
    changed
        .flat_map(|op| {
            let (from, to) = (op.old_range(), op.new_range());
            // If only whitespace differs, split the change into lines so that each can be applied
            // separately.
            let mut pairs = from.clone().zip(to.clone());
            if from.len() == to.len()
                && pairs
                    .clone()
                    .all(|(at, to)| differs_only_in_whitespace(old[at], new[to]))
            {
                let changed = pairs.by_ref().filter(|(at, to)| old[*at] != new[*to]);
                return changed
                    .map(|(at, to)| change(at..at + 1, to..to + 1))
                    .collect::<Vec<_>>();
            }
            vec![change(from, to)]
        })
        .collect()
}

fn differs_only_in_whitespace(one: &str, other: &str) -> bool {
    let written = |text: &'_ str| {
        text.chars()
            .filter(|one| !one.is_whitespace())
            .collect::<String>()
    };
    written(one) == written(other)
}
