//! Formatter. Line breaks of the author are kept; spaces are not. Items on one line stay on one
//! line if there is room; if brackets contain a line break, each item gets its own line.
//! Indentation is two spaces. The `=` of consecutive one-line fields are aligned. At most one blank
//! line is kept. Comments keep their position.

mod rows;

use rowan::{GreenNodeData, Language as _, NodeOrToken};

use crate::diagnostic::Diagnostic;
use crate::parse::{Parse, parse};
use crate::precedence;
use crate::syntax_kind::{Kit, SyntaxKind};
use crate::wrap::{MAX_WIDTH, format_within};

pub(crate) use rows::is_bracketed;
use rows::{Row, Style, style};

/// Indentation of one level.
const INDENT: &str = "  ";

/// Formats a text. If it has errors, returns them with `SourceId(0)`.
pub fn format(text: &str) -> Result<String, Vec<Diagnostic>> {
    format_parsed(&parse(text), text)
}

/// Formats a parsed text.
pub fn format_parsed(parsed: &Parse, text: &str) -> Result<String, Vec<Diagnostic>> {
    format_within(parsed, text, MAX_WIDTH)
}

/// Formats a text without errors and keeps its line breaks, regardless of the line length.
pub(crate) fn layout(parsed: &Parse) -> String {
    let mut formatter = Formatter::default();
    formatter.file(&parsed.green);
    formatter.out
}

#[derive(Default)]
struct Formatter {
    out: String,
    scratch: String,
    level: usize,
    /// True if the current statement continues on another line, which is indented by one more
    /// level.
    continued: bool,
    /// The `=` of the last field.
    equals: Option<Equals>,
}

/// Position of an `=` in the output, and width of the text before it on its line.
#[derive(Clone, Copy)]
struct Equals {
    at: usize,
    width: usize,
}

/// A node, or the kind and text of a token.
type Child<'tree> = NodeOrToken<&'tree GreenNodeData, (SyntaxKind, &'tree str)>;

fn children(node: &GreenNodeData) -> impl Iterator<Item = Child<'_>> {
    node.children().map(|child| match child {
        NodeOrToken::Node(node) => NodeOrToken::Node(node),
        NodeOrToken::Token(token) => {
            NodeOrToken::Token((Kit::kind_from_raw(token.kind()), token.text()))
        }
    })
}

fn kind_of(node: &GreenNodeData) -> SyntaxKind {
    Kit::kind_from_raw(node.kind())
}

/// Trivia between two parts of an item: the number of line breaks, and comments with whether a
/// line break precedes them.
#[derive(Default)]
struct Gap<'tree> {
    newlines: usize,
    comments: Vec<(&'tree str, bool)>,
}

impl Formatter {
    fn file(&mut self, file: &GreenNodeData) {
        let mut row = Row::new(Style {
            padded: false,
            commas: false,
        });
        for child in children(file) {
            self.row_child(&mut row, child);
        }
        self.end_run(&mut row.run);
        if !self.out.is_empty() {
            self.out.push('\n');
        }
    }

    fn node(&mut self, node: &GreenNodeData) {
        let kind = kind_of(node);
        if let Some(style) = style(kind) {
            self.brackets(node, style);
        } else if matches!(kind, SyntaxKind::STRING | SyntaxKind::SCRIPT) {
            self.out.push_str(&node.to_string());
        } else {
            self.plain(node, kind);
        }
    }

    // ---- Other nodes: tokens with or without a space between them

    fn plain(&mut self, node: &GreenNodeData, parent: SyntaxKind) {
        let mut before: Option<SyntaxKind> = None;
        let mut gap = Gap::default();
        let begin = self.out.len();
        let mut equals = None;
        for child in children(node) {
            let kind = match &child {
                NodeOrToken::Node(node) => kind_of(node),
                NodeOrToken::Token((SyntaxKind::NEWLINE, _)) => {
                    gap.newlines += 1;
                    continue;
                }
                NodeOrToken::Token((SyntaxKind::WHITESPACE, _)) => continue,
                NodeOrToken::Token((kind, text)) if kind.is_comment() => {
                    gap.comments.push((*text, gap.newlines > 0));
                    continue;
                }
                NodeOrToken::Token((kind, _)) => *kind,
            };
            if parent == SyntaxKind::FIELD && kind == SyntaxKind::EQ && equals.is_none() {
                equals = Some(Equals {
                    at: self.out.len(),
                    width: self.out[begin..].chars().count(),
                });
            }
            if let Some(before) = before {
                self.gap(parent, before, kind, &gap);
            }
            gap = Gap::default();
            match child {
                NodeOrToken::Node(node) => self.node(node),
                NodeOrToken::Token((_, text)) => self.out.push_str(text),
            }
            before = Some(kind);
        }
        if parent == SyntaxKind::FIELD {
            self.equals = equals;
        }
    }

    fn gap(&mut self, parent: SyntaxKind, before: SyntaxKind, after: SyntaxKind, gap: &Gap<'_>) {
        if !gap.comments.is_empty() {
            for (comment, on_own_line) in &gap.comments {
                if *on_own_line {
                    self.continue_line();
                } else {
                    self.out.push(' ');
                }
                self.out.push_str(comment.trim_end());
            }
            self.continue_line();
        } else if gap.newlines > 0
            && (keeps_line_break(before, after) || (parent, after) == CONDITION_OF_FOR)
        {
            self.continue_line();
        } else if has_space(parent, before, after) {
            self.out.push(' ');
        }
    }

    /// Continues the statement on the next line.
    fn continue_line(&mut self) {
        if !self.continued {
            self.continued = true;
            self.level += 1;
        }
        self.line_break();
    }
}

/// Parent and token of the condition of a `for`. In a list, it can be on its own line.
const CONDITION_OF_FOR: (SyntaxKind, SyntaxKind) = (SyntaxKind::FOR, SyntaxKind::IF_KW);

/// True if a line break between these tokens is kept: before an operator or keyword that continues
/// a line, and after one that needs a right side.
fn keeps_line_break(before: SyntaxKind, after: SyntaxKind) -> bool {
    use SyntaxKind::*;
    let begins = |kind| {
        precedence::of(kind).is_some()
            || matches!(kind, DOT | THEN_KW | ELSE_KW | WITH_KW | PIPE | REFINEMENT)
    };
    let wants = |kind| precedence::of(kind).is_some() || matches!(kind, THEN_KW | ELSE_KW | PIPE);
    begins(after) || wants(before)
}

fn has_space(parent: SyntaxKind, before: SyntaxKind, after: SyntaxKind) -> bool {
    use SyntaxKind::*;
    if matches!(after, COMMA | COLON | QUESTION | DOT | FN_PARAMS | ARG_LIST)
        || matches!(before, DOT | BANG)
    {
        return false;
    }
    match parent {
        BINARY_EXPR => before != RANGE && after != RANGE,
        UNARY_EXPR | FIELD_EXPR | CALL_EXPR | INDEX_EXPR | PAREN_EXPR | TYPE_PATH | NAMED_TYPE
        | OPTIONAL_TYPE | PAREN_TYPE => false,
        _ => true,
    }
}
