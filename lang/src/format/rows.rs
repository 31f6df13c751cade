//! Items of brackets and files, and the alignment of their `=`.

use rowan::{GreenNodeData, NodeOrToken};

use super::{Child, Equals, Formatter, INDENT, children, kind_of};
use crate::syntax_kind::SyntaxKind;

/// Format of the items in brackets.
#[derive(Clone, Copy)]
pub(super) struct Style {
    /// True for a space inside the brackets on one line.
    pub(super) padded: bool,
    /// True for a comma after each item on its own line.
    pub(super) commas: bool,
}

/// True for nodes with brackets and items, which are on one line or one per line.
pub(crate) fn is_bracketed(kind: SyntaxKind) -> bool {
    style(kind).is_some()
}

pub(super) fn style(kind: SyntaxKind) -> Option<Style> {
    use SyntaxKind::*;
    match kind {
        BLOCK | FIELD_DECLS | METADATA_BLOCK | DECL_BLOCK | MATCH_ARMS => Some(Style {
            padded: true,
            commas: false,
        }),
        // A line that begins with an operator continues the previous one, so elements need commas.
        ELEMENT_BLOCK => Some(Style {
            padded: true,
            commas: true,
        }),
        LIST_EXPR | ARG_LIST | FN_PARAMS => Some(Style {
            padded: false,
            commas: true,
        }),
        _ => None,
    }
}

/// State of a list of items.
pub(super) struct Row {
    style: Style,
    /// Consecutive fields whose `=` are aligned.
    pub(super) run: Vec<Equals>,
    /// Line breaks since the last item or comment.
    newlines: usize,
    /// True if there was no item and no comment yet.
    empty: bool,
    /// True if the last line is a comment.
    after_comment: bool,
    /// End of the last item in the output.
    item_end: usize,
}

impl Row {
    pub(super) fn new(style: Style) -> Row {
        Row {
            style,
            run: Vec::new(),
            newlines: 0,
            empty: true,
            after_comment: false,
            item_end: 0,
        }
    }
}

impl Formatter {
    pub(super) fn brackets(&mut self, node: &GreenNodeData, style: Style) {
        if has_line_break(node) {
            self.broken(node, style);
        } else {
            self.inline(node, style);
        }
    }

    fn inline(&mut self, node: &GreenNodeData, style: Style) {
        let mut first = true;
        for child in children(node) {
            match child {
                NodeOrToken::Node(item) => {
                    if !first {
                        self.out.push_str(", ");
                    } else if style.padded {
                        self.out.push(' ');
                    }
                    first = false;
                    self.node(item);
                }
                NodeOrToken::Token((kind, text)) => match kind {
                    SyntaxKind::L_BRACE | SyntaxKind::L_BRACKET | SyntaxKind::L_PAREN => {
                        self.out.push_str(text)
                    }
                    SyntaxKind::R_BRACE | SyntaxKind::R_BRACKET | SyntaxKind::R_PAREN => {
                        if !first && style.padded {
                            self.out.push(' ');
                        }
                        self.out.push_str(text);
                    }
                    _ => {}
                },
            }
        }
    }

    fn broken(&mut self, node: &GreenNodeData, style: Style) {
        let mut row = Row::new(style);
        for child in children(node) {
            match child {
                NodeOrToken::Token((
                    SyntaxKind::L_BRACE | SyntaxKind::L_BRACKET | SyntaxKind::L_PAREN,
                    text,
                )) => {
                    self.out.push_str(text);
                    self.level += 1;
                }
                NodeOrToken::Token((
                    SyntaxKind::R_BRACE | SyntaxKind::R_BRACKET | SyntaxKind::R_PAREN,
                    text,
                )) => {
                    self.end_run(&mut row.run);
                    self.level -= 1;
                    if !row.empty {
                        self.line_break();
                    }
                    self.out.push_str(text);
                }
                other => self.row_child(&mut row, other),
            }
        }
    }

    /// Writes an item or a comment, or counts a line break.
    pub(super) fn row_child(&mut self, row: &mut Row, child: Child<'_>) {
        match child {
            NodeOrToken::Node(item) => {
                let follows = row.newlines <= 1 && !row.after_comment;
                if !row.style.commas && !row.empty && begins_with_minus(item) {
                    // Without a comma, the minus would continue the previous line.
                    self.comma_of_row(row);
                }
                if !follows {
                    // Aligned before the next item is written, because this moves the end of the
                    // output.
                    self.end_run(&mut row.run);
                }
                self.begin_line(row);
                let begin = self.out.len();
                self.statement(item);
                row.item_end = self.out.len();
                if row.style.commas {
                    self.out.push(',');
                }
                self.align(row, item, begin);
                row.after_comment = false;
            }
            NodeOrToken::Token((SyntaxKind::NEWLINE, _)) => row.newlines += 1,
            NodeOrToken::Token((kind, text)) if kind.is_comment() => {
                let comment = text.trim_end();
                let begins_file = row.empty && self.out.is_empty();
                if row.newlines == 0 && !begins_file {
                    self.out.push(' ');
                    self.out.push_str(comment);
                    row.empty = false;
                } else {
                    self.begin_line(row);
                    self.out.push_str(comment);
                    row.after_comment = true;
                }
            }
            NodeOrToken::Token(_) => {}
        }
    }

    /// Inserts a comma after the last item.
    fn comma_of_row(&mut self, row: &Row) {
        if self.out.is_char_boundary(row.item_end) && row.item_end > 0 {
            self.out.insert(row.item_end, ',');
        }
    }

    /// Begins a line for an item or a comment, and keeps one blank line before it.
    fn begin_line(&mut self, row: &mut Row) {
        if !self.out.is_empty() {
            if row.newlines > 1 && !row.empty {
                self.out.push('\n');
            }
            self.line_break();
        }
        row.newlines = 0;
        row.empty = false;
    }

    pub(super) fn line_break(&mut self) {
        self.out.push('\n');
        for _ in 0..self.level {
            self.out.push_str(INDENT);
        }
    }

    /// Writes an item. Its continuation lines are indented by one level.
    fn statement(&mut self, item: &GreenNodeData) {
        let (level, continued) = (self.level, self.continued);
        self.continued = false;
        self.node(item);
        self.level = level;
        self.continued = continued;
    }

    // ---- Alignment

    /// Adds the last field to the aligned fields, or ends the alignment.
    fn align(&mut self, row: &mut Row, item: &GreenNodeData, begin: usize) {
        let equals = self
            .equals
            .take()
            .filter(|_| kind_of(item) == SyntaxKind::FIELD && !self.out[begin..].contains('\n'));
        match equals {
            Some(equals) => row.run.push(equals),
            None => row.item_end += self.end_run(&mut row.run),
        }
    }

    /// Aligns the `=` of the collected fields. Returns the number of inserted spaces.
    pub(super) fn end_run(&mut self, run: &mut Vec<Equals>) -> usize {
        let widest = run
            .iter()
            .map(|field| field.width)
            .max()
            .unwrap_or_default();
        let missing: usize = run.iter().map(|field| widest - field.width).sum();
        if missing > 0
            && let Some(first) = run.first()
        {
            let begin = first.at;
            self.scratch.clear();
            let mut from = begin;
            for field in run.iter() {
                self.scratch.push_str(&self.out[from..field.at]);
                self.scratch
                    .extend(std::iter::repeat_n(' ', widest - field.width));
                from = field.at;
            }
            self.scratch.push_str(&self.out[from..]);
            self.out.truncate(begin);
            self.out.push_str(&self.scratch);
        }
        run.clear();
        missing
    }
}

fn has_line_break(node: &GreenNodeData) -> bool {
    children(node).any(|child| match child {
        NodeOrToken::Node(inner) => has_line_break(inner),
        NodeOrToken::Token((_, text)) => text.contains('\n'),
    })
}

fn begins_with_minus(node: &GreenNodeData) -> bool {
    children(node).next().is_some_and(|first| match first {
        NodeOrToken::Node(inner) => begins_with_minus(inner),
        NodeOrToken::Token((kind, _)) => kind == SyntaxKind::MINUS,
    })
}
