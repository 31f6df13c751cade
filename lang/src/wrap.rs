//! Breaks long lines: the outermost brackets that exceed the width get one item per line, and the
//! outermost chain of operators is broken before each of them.
//!
//! Only line breaks are inserted: after an opening bracket whose closing one is on the same line,
//! so that there is no comment between them, or before an operator that can continue a line. The
//! formatter then treats them like line breaks of the author.

use rowan::{NodeOrToken, WalkEvent};

use crate::diagnostic::Diagnostic;
use crate::format::{is_bracketed, layout};
use crate::line_breaks::{self, LineBreaks};
use crate::parse::{Parse, parse};
use crate::source::SourceId;
use crate::syntax_kind::{SyntaxKind, SyntaxNode};

/// Maximum line length in characters. Two files fit next to each other on a screen.
pub(crate) const MAX_WIDTH: usize = 120;

/// Maximum number of passes over a file. Each pass breaks one level of brackets. If more are
/// needed, the lines stay long.
const MAX_PASSES: u32 = 100;

/// Formats a parsed text with this line length. Brackets that exceed it get one item per line, and
/// chains of operators are broken. Lines without such positions, such as those with a long string,
/// stay long.
pub fn format_within(parsed: &Parse, text: &str, width: usize) -> Result<String, Vec<Diagnostic>> {
    if parsed.has_errors() {
        return Err(parsed.diagnostics(SourceId::default()));
    }
    let as_written = layout(parsed);
    if as_written.lines().all(|line| line.len() <= width) {
        return Ok(as_written);
    }
    let mut out = as_written.clone();
    for _ in 0..MAX_PASSES {
        // Most files are already formatted.
        let current = if out == text {
            parsed.clone()
        } else {
            parse(&out)
        };
        let Some(broken) = broken(&current, &out, width) else {
            return Ok(out);
        };
        let parsed = parse(&broken);
        if parsed.has_errors() {
            return Ok(out);
        }
        out = layout(&parsed);
        if out.lines().all(|line| line.len() <= width) {
            return Ok(out);
        }
    }
    // Without a partial result, so that formatting is idempotent.
    Ok(as_written)
}

/// A long line, without the comment at its end.
struct Line {
    start: usize,
    end: usize,
    /// Indentation in characters, if the line begins at a closing bracket that will be moved to a
    /// new line.
    indent: usize,
    is_broken: bool,
}

impl Line {
    /// True if the line has at least `width` characters up to `end`.
    fn reaches(&self, text: &str, end: usize, width: usize) -> bool {
        let room = width.saturating_sub(self.indent);
        // Stops at the width, because a long line is checked for each of its parts.
        room == 0 || text[self.start..end].chars().nth(room - 1).is_some()
    }
}

/// Returns the text with a line break in each long line that can be broken, or `None` if there is
/// none.
fn broken(parsed: &Parse, text: &str, width: usize) -> Option<String> {
    let positions = positions(parsed, text, width);
    let mut broken = String::with_capacity(text.len() + positions.len());
    let mut from = 0;
    for at in &positions {
        broken.push_str(&text[from..*at]);
        broken.push('\n');
        from = *at;
    }
    broken.push_str(&text[from..]);
    (!positions.is_empty()).then_some(broken)
}

/// Returns the positions of the new line breaks in ascending order.
fn positions(parsed: &Parse, text: &str, width: usize) -> Vec<usize> {
    let mut lines = long_lines(parsed, text, width);
    let mut positions = Vec::new();
    if lines.is_empty() {
        return positions;
    }
    let syntax = parsed.syntax();
    let mut walk = syntax.preorder();
    while let Some(event) = walk.next() {
        let WalkEvent::Enter(node) = event else {
            continue;
        };
        let (start, end) = (
            usize::from(node.text_range().start()),
            usize::from(node.text_range().end()),
        );
        // The first long line that does not end before the node.
        let line = lines.partition_point(|line| line.end <= start);
        if lines.get(line).is_none_or(|line| line.start >= end) {
            walk.skip_subtree();
            continue;
        }
        if matches!(node.kind(), SyntaxKind::STRING | SyntaxKind::SCRIPT) {
            walk.skip_subtree();
            continue;
        }
        if let Some(breaks) = line_breaks::of(&node) {
            positions.extend(break_at(&breaks, text, width, &mut lines));
        }
        let line = lines.partition_point(|line| line.end <= start);
        let Some(line) = lines.get_mut(line) else {
            continue;
        };
        let is_whole = line.start <= start && end <= line.end;
        if !is_whole || !is_bracketed(node.kind()) {
            continue;
        }
        if line.is_broken || !line.reaches(text, end, width) {
            walk.skip_subtree();
        } else if let Some(bracket) = node.first_token().filter(|_| is_worth_breaking(&node)) {
            positions.push(bracket.text_range().end().into());
            // The closing bracket begins a new line with the same indentation, which can be long
            // too.
            line.indent = line.indent.max(indentation(&text[line.start..end]));
            line.start = end - 1;
            line.is_broken = !line.reaches(text, line.end, width + 1);
            walk.skip_subtree();
        }
    }
    positions.sort_unstable();
    positions.dedup();
    positions
}

/// Returns the break positions of a chain in long lines that it exceeds. Marks these lines as
/// broken.
fn break_at(breaks: &LineBreaks, text: &str, width: usize, lines: &mut [Line]) -> Vec<usize> {
    let mut broken = Vec::new();
    for position in &breaks.positions {
        let index = lines.partition_point(|line| line.end <= *position);
        let Some(line) = lines
            .get(index)
            .filter(|line| line.start <= *position && !line.is_broken)
        else {
            continue;
        };
        let is_first = text[line.start..*position].trim().is_empty();
        let reached = text[line.start..breaks.end.min(line.end).max(line.start)]
            .trim_end()
            .len();
        let reaches_beyond = line.reaches(text, line.start + reached, width + 1);
        if !is_first && reaches_beyond {
            broken.push(*position);
        }
    }
    for position in &broken {
        let index = lines.partition_point(|line| line.end <= *position);
        if let Some(line) = lines.get_mut(index) {
            line.is_broken = true;
        }
    }
    broken
}

/// Returns the lines whose code has more than `width` characters.
fn long_lines(parsed: &Parse, text: &str, width: usize) -> Vec<Line> {
    let mut lines = Vec::new();
    let mut start = 0;
    for line in text.split_inclusive('\n') {
        // A character has at least one byte.
        if line.len() > width {
            lines.push(Line {
                start,
                end: start + line.trim_end().len(),
                indent: 0,
                is_broken: false,
            });
        }
        start += line.len();
    }
    if lines.is_empty() {
        return lines;
    }
    let tokens = parsed
        .syntax()
        .descendants_with_tokens()
        .filter_map(NodeOrToken::into_token);
    for comment in tokens.filter(|token| token.kind().is_comment()) {
        let at = usize::from(comment.text_range().start());
        let line = lines.partition_point(|line| line.end <= at);
        if let Some(line) = lines.get_mut(line).filter(|line| line.start <= at) {
            line.end = line.start + text[line.start..at].trim_end().len();
        }
    }
    lines.retain(|line| line.reaches(text, line.end, width + 1));
    lines
}

/// Returns the number of spaces at the start of a line.
fn indentation(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

/// False for brackets around a single name or number, which would only move to its own line.
fn is_worth_breaking(node: &SyntaxNode) -> bool {
    let items = node.children().count();
    match node.kind() {
        SyntaxKind::LIST_EXPR | SyntaxKind::ARG_LIST | SyntaxKind::FN_PARAMS => {
            items > 1
                || node
                    .descendants()
                    .skip(1)
                    .any(|inner| is_bracketed(inner.kind()))
        }
        _ => items > 0,
    }
}
