//! The places of syntax errors. Later passes do not report what follows from them.

use std::collections::BTreeSet;

use kit_lang::ast::AstNode;
use kit_lang::{Code, Diagnostic, Span, SyntaxKind, SyntaxNode, TextSize, codes};

use crate::sources::line_start;

/// The syntax errors of one file.
#[derive(Debug, Clone, Default)]
pub(crate) struct ErrorRegions {
    /// Positions of the errors, sorted.
    offsets: Vec<u32>,
    /// Names that may be declared in text that could not be parsed.
    words: BTreeSet<String>,
}

/// Errors after which the tree has the meant structure.
const HARMLESS: [Code; 4] = [
    codes::UNCLOSED,
    codes::NAME_CASE,
    codes::BAD_ESCAPE,
    codes::MERGE_CONFLICT,
];

/// True for an error that is certainly repaired by a comma, or by removing a character.
fn is_separator(error: &Diagnostic) -> bool {
    error
        .fix
        .as_ref()
        .is_some_and(|fix| fix.safe && matches!(fix.replacement.as_str(), "" | ","))
}

impl ErrorRegions {
    pub(crate) fn new(errors: &[Diagnostic], file: &SyntaxNode, text: &str) -> Self {
        if errors.is_empty() {
            return Self::default();
        }
        let mut regions = Self::default();
        for error in errors {
            let start = (error.span.start as usize).min(text.len());
            let line = line_start(text, start);
            let own_line = if error.code == codes::MISPLACED {
                text[line..].trim_start()
            } else {
                &text[line..]
            };
            regions.words.extend(head_words(own_line));
            if error.code == codes::NAME_CASE {
                let name = &text[start..(error.span.end as usize).min(text.len())];
                regions.words.extend(other_case(name));
            }
            if matches!(error.code, codes::UNCLOSED | codes::MERGE_CONFLICT) {
                // The block contains the declarations after it, and the conflict may contain
                // others.
                regions
                    .words
                    .extend(text[start..].lines().flat_map(head_words));
            }
            if !HARMLESS.contains(&error.code) && !is_separator(error) {
                regions.offsets.push(error.span.start);
            }
        }
        regions.add_unparsed_words(file, text);
        regions.offsets.sort_unstable();
        regions
    }

    /// Adds the words of unexpected text among the declarations of a file and of its components.
    fn add_unparsed_words(&mut self, parent: &SyntaxNode, text: &str) {
        for node in parent.children() {
            match node.kind() {
                SyntaxKind::ERROR => self.words.extend(words(&text[node.text_range()])),
                SyntaxKind::COMPONENT | SyntaxKind::DECL_BLOCK => {
                    self.add_unparsed_words(&node, text)
                }
                _ => {}
            }
        }
    }

    /// True if text that could not be parsed may declare this name.
    pub(crate) fn may_declare(&self, name: &str) -> bool {
        self.words.contains(name)
    }

    /// True if there is an error anywhere in a node.
    pub(crate) fn is_anywhere_in(&self, node: &impl AstNode) -> bool {
        let range = node.syntax().text_range();
        self.offsets
            .iter()
            .any(|place| u32::from(range.start()) <= *place && *place <= u32::from(range.end()))
    }

    /// True if an item has an error outside of its nested blocks.
    pub(crate) fn touches(&self, item: &impl AstNode) -> bool {
        if self.offsets.is_empty() {
            return false;
        }
        let node = item.syntax();
        let (start, end) = (start_with_errors(node), end_with_errors(node));
        let first = self.offsets.partition_point(|place| *place < start);
        self.offsets[first..]
            .iter()
            .take_while(|place| **place <= end)
            .any(|place| !is_in_nested_block(node, *place))
    }

    /// True if unexpected text follows an item: it may belong to the item.
    pub(crate) fn is_cut_short(&self, item: &impl AstNode) -> bool {
        !self.offsets.is_empty()
            && end_with_errors(item.syntax()) > u32::from(item.syntax().text_range().end())
    }

    /// True if a block may have items that could not be parsed.
    pub(crate) fn hides_items_of(&self, block: &impl AstNode) -> bool {
        let node = block.syntax();
        let is_closed = node
            .green()
            .children()
            .next_back()
            .is_some_and(|last| last.kind() == SyntaxKind::R_BRACE.into());
        let is_open = !is_closed
            && node
                .last_token()
                .is_none_or(|last| last.kind() != SyntaxKind::R_BRACE);
        is_open
            || (!self.offsets.is_empty()
                && node
                    .children()
                    .any(|child| child.kind() == SyntaxKind::ERROR))
    }
}

/// The text that an unclosed bracket puts into the wrong block: from the end of the block, judged
/// by its indentation, to the place where the parser expects the closing bracket.
pub(crate) fn misplaced_text(errors: &[Diagnostic], text: &str) -> Vec<Span> {
    let indentation = |line: &str| line.len() - line.trim_start().len();
    let unclosed = errors.iter().filter(|error| error.code == codes::UNCLOSED);
    let misplaced = unclosed.filter_map(|error| {
        let bracket = error.span.end as usize;
        let end = error.labels.first()?.span.start;
        let own = indentation(&text[line_start(text, bracket)..]);
        let mut start = bracket;
        for (number, line) in text[bracket..].split_inclusive('\n').enumerate() {
            if number > 0 && !line.trim().is_empty() && indentation(line) <= own {
                return Some(Span {
                    start: start as u32,
                    end,
                    ..error.span
                });
            }
            start += line.len();
        }
        None
    });
    misplaced.filter(|span| span.start < span.end).collect()
}

/// The words of a line before its value or block. Declarations are not indented.
fn head_words(text: &str) -> impl Iterator<Item = String> {
    let head = text
        .split(['\n', '=', ':', '{', '('])
        .next()
        .unwrap_or_default();
    words(if head.starts_with(char::is_whitespace) {
        ""
    } else {
        head
    })
}

/// A name with the other case of its first letter.
fn other_case(name: &str) -> Option<String> {
    let first = name.chars().next()?;
    let other = if first.is_uppercase() {
        first.to_ascii_lowercase()
    } else {
        first.to_ascii_uppercase()
    };
    Some(format!("{other}{}", &name[first.len_utf8()..]))
}

fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_')
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
}

/// The start of an item, with unexpected text before it in the same line.
fn start_with_errors(node: &SyntaxNode) -> u32 {
    let mut start = node.text_range().start();
    let mut previous = node.prev_sibling_or_token();
    while let Some(element) = previous {
        match element.kind() {
            SyntaxKind::WHITESPACE => {}
            // In a block, the keyword of a declaration is parsed as a field: `resource lan = …`.
            SyntaxKind::ERROR | SyntaxKind::FIELD => start = element.text_range().start(),
            _ => break,
        }
        previous = element.prev_sibling_or_token();
    }
    start.into()
}

/// The end of an item, with the unexpected text after it.
fn end_with_errors(node: &SyntaxNode) -> u32 {
    let mut end = node.text_range().end();
    let mut next = node.next_sibling_or_token();
    while let Some(element) = next {
        match element.kind() {
            SyntaxKind::WHITESPACE => {}
            SyntaxKind::ERROR => end = element.text_range().end(),
            _ => break,
        }
        next = element.next_sibling_or_token();
    }
    end.into()
}

/// True if a position in an item is inside one of its blocks, whose items have errors of their own.
fn is_in_nested_block(node: &SyntaxNode, place: u32) -> bool {
    let at = TextSize::from(place);
    let Some(token) = node
        .text_range()
        .contains(at)
        .then(|| node.token_at_offset(at).left_biased())
        .flatten()
    else {
        return false;
    };
    token
        .parent_ancestors()
        .take_while(|ancestor| ancestor != node)
        .any(|ancestor| {
            let is_block = matches!(
                ancestor.kind(),
                SyntaxKind::BLOCK
                    | SyntaxKind::ELEMENT_BLOCK
                    | SyntaxKind::FIELD_DECLS
                    | SyntaxKind::DECL_BLOCK
            );
            is_block && ancestor.text_range().start() < at && at < ancestor.text_range().end()
        })
}
