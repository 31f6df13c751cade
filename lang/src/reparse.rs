//! Parses a text again after one change. Only one member or the declarations around the change are
//! parsed; all other nodes are reused.
//!
//! The result equals that of `parse`: a declaration at the start of a line ends all open brackets
//! above it, and errors of one declaration do not depend on others. Strings over several lines can
//! contain such lines, so with them the whole text is parsed.

use std::iter::successors;
use std::ops::Range;

use rowan::TextRange;

use crate::depth;
use crate::keywords::declaration_keywords;
use crate::parse::{Parse, parse};
use crate::syntax_error::{Problem, SyntaxError, SyntaxErrors};
use crate::syntax_kind::{SyntaxElement, SyntaxKind, SyntaxNode};

/// A declaration behind the part that is parsed, so that the part ends as it does in the text.
const BEHIND: &str = "let behind = 0\n";

/// The start of a group around a member that is parsed.
const GROUP: &str = "group around: Role {\n";

/// Shorter texts are parsed as a whole, in less than a millisecond.
const SMALL: usize = 4096;

/// A change of a text: bytes `start..old_end` became `start..new_end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// The first changed byte.
    pub start: usize,
    /// The end of the change in the old text.
    pub old_end: usize,
    /// The end of the change in the new text.
    pub new_end: usize,
}

/// Parses `new_text`, which is `old_text` after one change. `old` is the parsed old text.
pub fn reparse(old: &Parse, old_text: &str, new_text: &str, change: Change) -> Parse {
    if new_text.len() < SMALL {
        return parse(new_text);
    }
    let again = part(old, old_text, new_text, change);
    again
        .filter(|again| !again.may_need_indentation(new_text))
        .unwrap_or_else(|| parse(new_text))
}

fn part(old: &Parse, old_text: &str, new_text: &str, change: Change) -> Option<Parse> {
    if is_refused(&old.errors) || old.ignores_indentation {
        return None;
    }
    // Merge conflicts and comments of other languages can span declarations.
    let is_special = |text: &str| {
        ["<<<<<<< ", ">>>>>>> ", "/*", "<!--"]
            .iter()
            .any(|sign| text.contains(sign))
    };
    if is_special(old_text) || is_special(new_text) {
        return None;
    }
    member(old, old_text, new_text, change)
        .or_else(|| declarations(old, old_text, new_text, change))
}

/// Parses one member of a group again. The change must be in its braces, and it must have lines of
/// its own and all errors of the text.
fn member(old: &Parse, old_text: &str, new_text: &str, change: Change) -> Option<Parse> {
    let member = member_at(old, change.start)?;
    let (block, range) = (
        Range::<usize>::from(member.last_child()?.text_range()),
        Range::<usize>::from(member.text_range()),
    );
    let line = old_text[..range.start].trim_end_matches([' ', '\t']);
    if change.start <= block.start
        || change.old_end >= block.end
        || !line.ends_with('\n')
        || !old_text[range.end..].starts_with(['\r', '\n'])
    {
        return None;
    }
    let now = new_text.get(line.len()..range.end + change.new_end - change.old_end)?;
    if !has_all_errors(old, &member) || spans_lines(&old_text[range.clone()]) || spans_lines(now) {
        return None;
    }
    let again = parse(&format!("{GROUP}{now}\n}}\n"));
    let new = member_at(&again, GROUP.len() + range.start - line.len())?;
    if usize::from(new.text_range().end()) != GROUP.len() + now.len()
        || !has_all_errors(&again, &new)
        || again.ignores_indentation
    {
        return None;
    }
    let moved_errors = again
        .errors
        .kept
        .iter()
        .map(|error| error.moved(GROUP.len(), line.len()))
        .collect();
    Some(Parse {
        ignores_indentation: false,
        green: member.replace_with(new.green().into_owned()),
        errors: SyntaxErrors {
            kept: moved_errors,
            ..again.errors
        },
    })
}

/// The member with the byte `at`, if it is directly in a group of the file.
fn member_at(parsed: &Parse, at: usize) -> Option<SyntaxNode> {
    let path = [SyntaxKind::GROUP, SyntaxKind::BLOCK, SyntaxKind::MEMBER];
    path.into_iter().try_fold(parsed.syntax(), |node, kind| {
        child_at(&node, at)?
            .into_node()
            .filter(|child| child.kind() == kind)
    })
}

fn child_at(node: &SyntaxNode, at: usize) -> Option<SyntaxElement> {
    node.child_or_token_at_range(TextRange::at(at.try_into().ok()?, 1.into()))
}

/// True if all errors of the text are in the block of a member. Open brackets and strings would
/// hide others.
fn has_all_errors(parsed: &Parse, member: &SyntaxNode) -> bool {
    let Some(block) = member
        .last_child()
        .filter(|block| block.kind() == SyntaxKind::BLOCK)
    else {
        return false;
    };
    let range = Range::<usize>::from(block.text_range());
    let is_inside = |error: &SyntaxError| {
        range.start < error.start
            && error.end < range.end
            && !matches!(error.problem, Problem::Unclosed { .. })
    };
    let is_closed = |node: SyntaxNode| {
        let last = node
            .children_with_tokens()
            .skip(1)
            .last()
            .map(|last| last.kind());
        match node.kind() {
            SyntaxKind::STRING => last == Some(SyntaxKind::QUOTE),
            SyntaxKind::BLOCK => last == Some(SyntaxKind::R_BRACE),
            _ => true,
        }
    };
    let group_end = member
        .parent()
        .and_then(|group| group.last_child_or_token());
    group_end.is_some_and(|last| last.kind() == SyntaxKind::R_BRACE)
        && member.descendants().all(is_closed)
        && !is_refused(&parsed.errors)
        && parsed.errors.kept.iter().all(is_inside)
}

/// Parses the text again from the last declaration before the change to the first one after it.
fn declarations(old: &Parse, old_text: &str, new_text: &str, change: Change) -> Option<Parse> {
    let changed = child_at(
        &old.syntax(),
        change.start.min(old_text.len().checked_sub(1)?),
    )?;
    let declaration = |child: SyntaxElement| {
        let at = usize::from(child.as_node()?.text_range().start());
        is_declaration_at(old_text, at).then(|| (at, child.index()))
    };
    let mut above = successors(Some(changed.clone()), SyntaxElement::prev_sibling_or_token)
        .filter_map(declaration);
    let mut below =
        successors(Some(changed), SyntaxElement::next_sibling_or_token).filter_map(declaration);
    let (start, first) = above
        .find(|(at, _)| *at < change.start && is_declaration_at(new_text, *at))
        .unwrap_or_default();
    let (end, last) = below
        .find(|(at, _)| *at > change.old_end)
        .unwrap_or((old_text.len(), old.green.children().len()));
    let new_end = end + change.new_end - change.old_end;
    let (before, now) = (old_text.get(start..end)?, new_text.get(start..new_end)?);
    // An open bracket makes those below it deeper. Without errors, none is open above.
    let is_balanced = old.errors.count == 0 && depth::open_brackets(now) == Ok(0);
    let is_too_deep = !is_balanced && depth::first_too_deep(new_text).is_some();
    if spans_lines(before) || spans_lines(now) || is_too_deep {
        return None;
    }
    let is_last = end == old_text.len();
    let again = parse(&format!("{now}{}", if is_last { "" } else { BEHIND }));
    if is_refused(&again.errors) || again.ignores_indentation {
        return None;
    }
    let mut children: Vec<_> = again
        .green
        .children()
        .map(|child| child.to_owned())
        .collect();
    if !is_last {
        let mut at = 0;
        let behind = children.iter().position(|child| {
            let begins = at == now.len();
            at += usize::from(child.text_len());
            begins && child.kind() == SyntaxKind::LET.into()
        })?;
        children.truncate(behind);
    }
    let old_errors = || old.errors.kept.iter();
    let above = old_errors().filter(|error| error.start < start).cloned();
    let within = again.errors.kept.iter().map(|error| error.moved(0, start));
    let below = old_errors()
        .filter(|error| !is_last && error.start >= end)
        .map(|error| error.moved(change.old_end, change.new_end));
    let errors: Vec<SyntaxError> = above.chain(within).chain(below).collect();
    let count = errors.len();
    (count <= crate::MAX_DIAGNOSTICS).then(|| Parse {
        ignores_indentation: false,
        green: old.green.splice_children(first..last, children),
        errors: SyntaxErrors {
            kept: errors,
            count,
        },
    })
}

/// True if some errors are not kept, or the text has no tree.
fn is_refused(errors: &SyntaxErrors) -> bool {
    let whole = |problem: &Problem| matches!(problem, Problem::TooDeep | Problem::TooLong);
    errors.kept.len() < errors.count || errors.kept.iter().any(|error| whole(&error.problem))
}

/// True if a text may have a string over several lines.
fn spans_lines(text: &str) -> bool {
    text.contains("\"\"\"") || text.contains("<<")
}

fn is_declaration_at(text: &str, at: usize) -> bool {
    (at == 0 || text.as_bytes().get(at - 1) == Some(&b'\n'))
        && text.get(at..).is_some_and(begins_declaration)
}

/// True if a line begins with a declaration that ends all open brackets above it: rule
/// `declaration_start` of the grammar.
pub(crate) fn begins_declaration(line: &str) -> bool {
    if !line.starts_with(|first: char| first.is_ascii_lowercase()) {
        return false;
    }
    let word_end = line
        .find(|one: char| !one.is_ascii_lowercase())
        .unwrap_or(line.len());
    let (word, rest) = line.split_at(word_end);
    let name = rest.trim_start_matches([' ', '\t', '\r']);
    match word {
        "cluster" => name.starts_with('{'),
        // Conditions may also be indented, and do not end a block.
        "require" => false,
        _ => {
            name.len() < rest.len()
                && name
                    .starts_with(|one: char| one.is_ascii_alphabetic() || matches!(one, '_' | '"'))
                && declaration_keywords().any(|keyword| keyword == word)
        }
    }
}
