//! Builds the syntax tree from the events of the grammar: nests rows of operators by precedence,
//! turns missing and unexpected parts into errors, and reads the text between captures as plain
//! tokens.

mod expressions;

use rowan::{Checkpoint, GreenNode, GreenNodeBuilder};

use crate::diagnostic::MAX_DIAGNOSTICS;
use crate::diagnostics::token_end;
use crate::precedence::Precedence;
use crate::syntax_error::{ErrorContext, Expected, Problem, SyntaxErrors};
use crate::syntax_kind::SyntaxKind;
use crate::{literal, plain_token, string_escape};

/// The maximum height of a tree. A row of operators nests to the left, one level each, and code
/// that reads the tree recurses.
pub(crate) const MAX_HEIGHT: u32 = 512;

/// The meaning of a captured rule for the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Node(SyntaxKind),
    /// A token of a kind that the grammar knows.
    Token(SyntaxKind),
    /// A name, even if it looks like a keyword.
    Name,
    /// A number or an address: a node with one token.
    Literal,
    /// A literal, or a string without interpolation and escapes.
    Value,
    /// A name, `=` and a [`Part::Value`].
    Field,
    /// A string over several lines, which is an error.
    MultilineString,
    /// A flat row of operands and operators.
    Expr,
    /// A flat row of alternatives.
    Type,
    /// A node around the operand before it, with a node for the suffix itself if there is a second
    /// kind.
    Suffix(SyntaxKind, Option<SyntaxKind>),
    /// `{ … }` after a `for` or an `if` among elements.
    ElementBlock,
    /// A missing part, of zero width.
    Missing(Expected),
    /// A missing closing bracket, of zero width.
    MissingClose,
    /// A missing closing quote, of zero width.
    MissingQuote,
    /// Unexpected text.
    Unexpected(ErrorContext),
}

/// An open node.
struct Frame {
    kind: FrameKind,
    /// The height of the highest node in it; in an expression, the height of the current operand.
    height: u32,
    start: usize,
}

enum FrameKind {
    Node(SyntaxKind),
    Expr(ExprFrame),
    Type {
        start: Checkpoint,
        atom: Checkpoint,
        is_union: bool,
    },
    /// True if two nodes are open.
    Suffix(bool),
    Unexpected,
    /// True if the block belongs to an `if`, whose node is open, too.
    ElementBlock(bool),
}

struct ExprFrame {
    /// The index of this expression's first operator in `TreeBuilder::operators`.
    operators: usize,
    /// The start of the current operand.
    operand: Checkpoint,
    expects_operand: bool,
    after_dot: bool,
    /// True after the `else` of a condition's message.
    in_message: bool,
}

/// An operator whose right side is incomplete.
struct Operator {
    kind: OperatorKind,
    checkpoint: Checkpoint,
    left_height: u32,
    start: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum OperatorKind {
    Prefix,
    Binary(Precedence),
    /// `if` before its `then`. Its node is not open yet, as it may belong to a block.
    Condition,
    Then,
    Else,
}

/// The current line.
#[derive(Clone, Copy, Default)]
struct Line {
    start: usize,
    indent: usize,
    /// True after its first token that is not whitespace.
    has_token: bool,
}

/// An open bracket and its line.
#[derive(Clone, Copy)]
struct Bracket {
    at: usize,
    line: Line,
}

#[derive(Default)]
pub(crate) struct TreeBuilder<'text> {
    /// The text that the grammar read.
    text: &'text str,
    /// The text of the tokens. It differs only in comments.
    original: &'text str,
    green: GreenNodeBuilder<'static>,
    /// The end of the text that is in the tree.
    at: usize,
    frames: Vec<Frame>,
    operators: Vec<Operator>,
    /// An `if` with its condition; the next event shows whether its block follows.
    pending_if: Option<Operator>,
    brackets: Vec<Bracket>,
    /// The start and end of the last token that is not trivia.
    last: (usize, usize),
    too_long: Option<usize>,
    line: Line,
    errors: SyntaxErrors,
    /// The end of the line of the last error. Other errors on that line are probably its
    /// consequence.
    reported_to: Option<usize>,
    /// True if brackets or quotes of this declaration are unbalanced, and that is reported.
    is_unbalanced: bool,
    /// The first brace that was closed by one with another indentation: if one is missing, it is
    /// probably this one.
    misaligned: Option<usize>,
}

impl<'text> TreeBuilder<'text> {
    pub(crate) fn new(text: &'text str, original: &'text str) -> TreeBuilder<'text> {
        TreeBuilder {
            text,
            original,
            ..TreeBuilder::default()
        }
    }

    /// The tree and its errors.
    pub(crate) fn finish(self) -> (GreenNode, SyntaxErrors) {
        match self.too_long {
            Some(at) => unparsed(self.original, Problem::TooLong, at),
            None => (self.green.finish(), self.errors),
        }
    }

    /// Handles the start of a captured rule.
    pub(crate) fn enter(&mut self, part: Part, start: usize) {
        if self.too_long.is_some() {
            return;
        }
        if part != Part::ElementBlock {
            self.resolve_pending_if();
        }
        self.plain_tokens(start);
        match part {
            // The whitespace before the first declaration belongs to the file.
            Part::Node(SyntaxKind::FILE) => self.open(SyntaxKind::FILE, 0),
            Part::Field => self.open(SyntaxKind::FIELD, start),
            Part::Node(kind) => {
                self.operand_begins();
                self.open(kind, start);
            }
            Part::Literal | Part::MultilineString => {
                self.operand_begins();
                self.green.start_node(SyntaxKind::LITERAL_EXPR.into());
            }
            Part::Token(_) | Part::Name | Part::Value => {}
            Part::Expr => {
                let frame = ExprFrame {
                    operators: self.operators.len(),
                    operand: self.green.checkpoint(),
                    expects_operand: true,
                    after_dot: false,
                    in_message: false,
                };
                self.push(FrameKind::Expr(frame), start);
            }
            Part::Type => {
                let start_of_type = self.green.checkpoint();
                self.push(
                    FrameKind::Type {
                        start: start_of_type,
                        atom: start_of_type,
                        is_union: false,
                    },
                    start,
                );
            }
            Part::Suffix(outer, inner) => {
                let operand = self.operand().unwrap_or(self.green.checkpoint());
                self.green.start_node_at(operand, outer.into());
                if let Some(inner) = inner {
                    self.green.start_node(inner.into());
                }
                self.push(FrameKind::Suffix(inner.is_some()), start);
            }
            Part::ElementBlock => {
                let condition = self.pending_if.take();
                if let Some(condition) = &condition {
                    self.green
                        .start_node_at(condition.checkpoint, SyntaxKind::IF.into());
                } else if !self.parent_is(SyntaxKind::FOR) {
                    self.report(
                        Problem::Unexpected(ErrorContext::AfterItem),
                        start,
                        start + 1,
                    );
                }
                self.green.start_node(SyntaxKind::ELEMENT_BLOCK.into());
                self.push(FrameKind::ElementBlock(condition.is_some()), start);
            }
            Part::Missing(expected) => self.missing(expected),
            Part::MissingClose => self.missing_close(),
            Part::MissingQuote => {
                let opened = self.frames.last().map_or(start, |frame| frame.start);
                if self.parent_is(SyntaxKind::SCRIPT) {
                    self.report(
                        Problem::UnterminatedScript,
                        opened,
                        opened + "sh\"\"\"".len(),
                    );
                } else {
                    self.report(Problem::UnterminatedString, opened, start);
                }
                // The text may hold closing brackets.
                self.is_unbalanced = true;
            }
            Part::Unexpected(_) => {
                self.green.start_node(SyntaxKind::ERROR.into());
                self.push(FrameKind::Unexpected, start);
            }
        }
    }

    /// Handles the end of a captured rule.
    pub(crate) fn leave(&mut self, part: Part, end: usize) {
        if self.too_long.is_some() {
            return;
        }
        match part {
            Part::Token(kind) => {
                if kind == SyntaxKind::STRING_TEXT {
                    self.check_escapes(end);
                }
                self.token(kind, end);
            }
            Part::Name => self.name(end),
            Part::Literal => self.literal(end),
            Part::Value => self.plain_value(end),
            Part::Field => {
                let text = &self.text[self.at..end];
                let name_length = text.find('=').map_or(0, |at| at + 1);
                self.plain_tokens(end - text[name_length..].trim_start().len());
                self.plain_value(end);
                self.close_frame();
            }
            Part::MultilineString => {
                let start = self.at;
                self.report(
                    Problem::MultilineString,
                    start,
                    end.min(start + "\"\"\"".len()),
                );
                self.token(SyntaxKind::BAD_LITERAL, end);
                self.green.finish_node();
                self.raise(1);
            }
            Part::Missing(_) | Part::MissingClose | Part::MissingQuote => {}
            Part::Unexpected(place) => {
                let start = self.frames.last().map_or(end, |frame| frame.start);
                self.plain_tokens(end);
                self.close_frame();
                let first = start
                    + (self.text[start..end].len() - self.text[start..end].trim_start().len());
                let follows_bracket = place == ErrorContext::BelowDeclaration && self.is_unbalanced;
                if !follows_bracket {
                    self.report(
                        Problem::Unexpected(place),
                        first,
                        token_end(self.text, first).min(end),
                    );
                }
            }
            Part::Expr => {
                self.plain_tokens(end);
                self.leave_expr();
            }
            Part::Node(_) | Part::Type | Part::Suffix(..) | Part::ElementBlock => {
                self.resolve_pending_if();
                self.plain_tokens(end);
                self.close_frame();
            }
        }
    }

    // ---- Errors

    /// Adds an error, unless its line has one.
    fn report(&mut self, problem: Problem, start: usize, end: usize) {
        if self.reported_to.is_some_and(|reported| start <= reported) {
            return;
        }
        // A comment of another language may span lines. The limit keeps the time linear.
        let comment = [("/*", "*/"), ("<!--", "-->")]
            .into_iter()
            .find(|(open, _)| self.text[start..].starts_with(open));
        let close = comment
            .filter(|_| self.errors.count < MAX_DIAGNOSTICS)
            .map(|(_, close)| close);
        let last = close.and_then(|close| Some(start + self.text[start..].find(close)?));
        let rest = &self.text.as_bytes()[last.unwrap_or(start.max(end.saturating_sub(1)))..];
        let length = rest
            .iter()
            .position(|byte| *byte == b'\n')
            .unwrap_or(rest.len());
        self.reported_to = Some(self.text.len() - rest.len() + length);
        self.errors.push(problem, start, end);
    }

    fn missing(&mut self, expected: Expected) {
        match self.expr() {
            Some(expr) if expected == Expected::Name && expr.after_dot => {
                expr.after_dot = false;
                self.finish_field_access();
            }
            Some(expr) if expected == Expected::Value && expr.expects_operand => {
                self.operand_begins()
            }
            _ => {}
        }
        self.expected(expected);
    }

    /// Reports a part that is missing after the last token.
    fn expected(&mut self, expected: Expected) {
        let end = self.last.1;
        let start =
            end + self.text[end..].len() - self.text[end..].trim_start_matches([' ', '\t']).len();
        match token_end(self.text, start) {
            // At the end of the line.
            found if found == start => self.report(Problem::Expected(expected), end, end),
            found => self.report(Problem::Expected(expected), start, found),
        }
    }

    fn missing_close(&mut self) {
        let Some(bracket) = self.brackets.pop() else {
            return;
        };
        let end = self.last.1;
        if self.is_unbalanced || self.reported_to.is_some_and(|reported| end <= reported) {
            return;
        }
        let opened = self
            .misaligned
            .take()
            .filter(|_| self.text[bracket.at..].starts_with('{'))
            .unwrap_or(bracket.at);
        let length = if self.text[opened..].starts_with("${") {
            2
        } else {
            1
        };
        self.errors
            .push(Problem::Unclosed { end }, opened, opened + length);
        self.is_unbalanced = true;
    }

    /// Types, roles and components have upper-case names, values have lower-case names.
    fn check_name(&mut self, kind: SyntaxKind, end: usize) {
        use SyntaxKind::*;
        let Some(Frame {
            kind: FrameKind::Node(declaration),
            ..
        }) = self.frames.last()
        else {
            return;
        };
        let declaration = *declaration;
        let (start, word) = (self.at, &self.text[self.at..end]);
        let upper = matches!(
            declaration,
            TYPE_DECL | COMPONENT | EXTERN_RESOURCE | EXTERN_ROLE
        );
        let is_value = matches!(
            declaration,
            PARAM
                | LET
                | FN
                | FN_PARAM
                | RESOURCE
                | GROUP
                | METADATA
                | OUTPUT
                | FIELD_DECL
                | MEMBER
                | FOR
                | USE
        );
        let is_read = matches!(
            declaration,
            PARAM | LET | FN | FN_PARAM | RESOURCE | GROUP | FOR
        );
        const RESERVED: [&str; 12] = [
            "if", "then", "else", "in", "with", "where", "match", "for", "true", "false", "none",
            "it",
        ];
        if word.contains('-') {
            self.report(Problem::DashedName, start, end);
        } else if is_read && RESERVED.contains(&word) {
            self.report(Problem::ReservedName, start, end);
        } else if (upper && kind == IDENT) || (is_value && kind == TYPE_IDENT) {
            // Other errors in the line are independent of it.
            self.errors.push(Problem::NameCase { upper }, start, end);
        }
    }

    fn check_escapes(&mut self, end: usize) {
        let text = &self.text[self.at..end];
        for bad in string_escape::bad_escapes(text) {
            self.errors
                .push(Problem::BadEscape, self.at + bad.start, self.at + bad.end);
        }
    }

    // ---- Tokens

    fn token(&mut self, kind: SyntaxKind, end: usize) {
        if end <= self.at {
            return;
        }
        self.green.token(kind.into(), &self.original[self.at..end]);
        match kind {
            SyntaxKind::NEWLINE => {
                self.line = Line {
                    start: end,
                    indent: 0,
                    has_token: false,
                }
            }
            SyntaxKind::WHITESPACE if self.at == self.line.start => {
                self.line.indent = end - self.at
            }
            _ if kind.is_trivia() => {}
            _ => {
                self.line.has_token = true;
                self.last = (self.at, end);
            }
        }
        self.at = end;
    }

    /// Reads the text up to `end` as plain tokens.
    fn plain_tokens(&mut self, end: usize) {
        while self.at < end {
            let (kind, length) = plain_token::first(&self.text[self.at..end]);
            if kind.is_trivia() && self.expr().is_some_and(|expr| !expr.expects_operand) {
                // An operator after whitespace closes nodes, which must not contain the whitespace.
                let start = self.after_trivia(end);
                if start < end {
                    let (kind, length) = plain_token::first(&self.text[start..end]);
                    self.operator(kind, start, start + length);
                    continue;
                }
            }
            self.plain_token(kind, self.at + length);
        }
    }

    /// The end of the whitespace and comments at the current position.
    fn after_trivia(&self, limit: usize) -> usize {
        let mut at = self.at;
        while at < limit {
            let (kind, length) = plain_token::first(&self.text[at..limit]);
            if !kind.is_trivia() {
                break;
            }
            at += length;
        }
        at
    }

    /// Adds whitespace and comments up to `end`.
    fn trivia(&mut self, end: usize) {
        while self.at < end {
            let (kind, length) = plain_token::first(&self.text[self.at..end]);
            self.token(kind, self.at + length);
        }
    }

    fn plain_token(&mut self, kind: SyntaxKind, end: usize) {
        use SyntaxKind::*;
        if kind.is_trivia() {
            self.token(kind, end);
            return;
        }
        match self.frames.last_mut().map(|frame| &mut frame.kind) {
            // Brackets in unexpected text are balanced.
            Some(FrameKind::Unexpected) => {}
            _ if matches!(kind, L_BRACE | L_PAREN | L_BRACKET | INTERPOLATION_START) => {
                self.brackets.push(Bracket {
                    at: self.at,
                    line: self.line,
                });
            }
            _ if matches!(kind, R_BRACE | R_PAREN | R_BRACKET) => self.close_bracket(kind),
            _ => {}
        }
        match self.frames.last_mut().map(|frame| &mut frame.kind) {
            Some(FrameKind::Expr(_)) => self.operator(kind, self.at, end),
            Some(FrameKind::Type {
                start, is_union, ..
            }) if kind == PIPE => {
                if !std::mem::replace(is_union, true) {
                    self.green.start_node_at(*start, UNION_TYPE.into());
                }
                self.token(kind, end);
            }
            Some(FrameKind::Type { atom, .. }) if kind == QUESTION => {
                self.green.start_node_at(*atom, OPTIONAL_TYPE.into());
                self.token(kind, end);
                self.green.finish_node();
                self.raise(self.height() + 1);
            }
            // `sh` and the quotes after it are one token.
            Some(FrameKind::Node(SCRIPT)) if kind == IDENT => {
                self.token(SCRIPT_START, end + "\"\"\"".len())
            }
            // The name of a field may look like a keyword.
            Some(FrameKind::Node(FIELD)) if kind.is_word() => self.name(end),
            Some(FrameKind::Node(TYPE_PATH | NAMED_TYPE | NAME_EXPR)) if kind.is_word() => {
                self.token(plain_token::name_kind(&self.text[self.at..end]), end);
            }
            _ => self.token(kind, end),
        }
    }

    fn close_bracket(&mut self, kind: SyntaxKind) {
        let Some(bracket) = self.brackets.pop() else {
            return;
        };
        let begins_line = !self.line.has_token && bracket.line.start < self.line.start;
        if kind == SyntaxKind::R_BRACE && begins_line && bracket.line.indent != self.line.indent {
            self.misaligned.get_or_insert(bracket.at);
        }
    }

    fn name(&mut self, end: usize) {
        let kind = plain_token::name_kind(&self.text[self.at..end]);
        self.check_name(kind, end);
        self.token(kind, end);
        if let Some(expr) = self.expr()
            && expr.after_dot
        {
            expr.after_dot = false;
            self.finish_field_access();
        }
    }

    fn finish_field_access(&mut self) {
        self.green.finish_node();
        self.raise(self.height() + 1);
    }

    fn plain_value(&mut self, end: usize) {
        if !self.text[self.at..].starts_with('"') {
            self.green.start_node(SyntaxKind::LITERAL_EXPR.into());
            return self.literal(end);
        }
        self.green.start_node(SyntaxKind::STRING.into());
        self.token(SyntaxKind::QUOTE, self.at + 1);
        self.token(SyntaxKind::STRING_TEXT, end - 1);
        self.token(SyntaxKind::QUOTE, end);
        self.green.finish_node();
        self.raise(1);
    }

    fn literal(&mut self, end: usize) {
        let start = self.at;
        let kind = match literal::read(&self.text[start..end]) {
            Ok(value) => value.kind(),
            Err(problem) => {
                self.errors
                    .push(Problem::Literal(Box::new(problem)), start, end);
                SyntaxKind::BAD_LITERAL
            }
        };
        self.token(kind, end);
        self.green.finish_node();
        self.raise(1);
    }

    // ---- Frames

    fn push(&mut self, kind: FrameKind, start: usize) {
        self.frames.push(Frame {
            kind,
            height: 0,
            start,
        });
    }

    fn open(&mut self, kind: SyntaxKind, start: usize) {
        if self.frames.len() == 1 {
            // A declaration.
            (self.is_unbalanced, self.misaligned) = (false, None);
        }
        self.green.start_node(kind.into());
        self.push(FrameKind::Node(kind), start);
    }

    fn close_frame(&mut self) {
        let Some(frame) = self.frames.pop() else {
            return;
        };
        let nodes = match &frame.kind {
            FrameKind::Node(_) | FrameKind::Unexpected => 1,
            FrameKind::Suffix(both) | FrameKind::ElementBlock(both) => 1 + u32::from(*both),
            FrameKind::Type { is_union, .. } => u32::from(*is_union),
            FrameKind::Expr(_) => 0,
        };
        for _ in 0..nodes {
            self.green.finish_node();
        }
        self.raise(frame.height + nodes);
    }

    /// The height of the current frame.
    fn height(&self) -> u32 {
        self.frames.last().map_or(0, |frame| frame.height)
    }

    /// Notes that the current node contains one of this height.
    fn raise(&mut self, height: u32) {
        if height > MAX_HEIGHT && self.too_long.is_none() {
            self.too_long = Some(self.last.0);
        }
        if let Some(parent) = self.frames.last_mut() {
            parent.height = parent.height.max(height);
        }
    }

    fn parent_is(&self, kind: SyntaxKind) -> bool {
        matches!(self.frames.last(), Some(Frame { kind: FrameKind::Node(found), .. }) if *found == kind)
    }
}

/// The tree of a text that is refused as a whole: tokens without structure.
pub(crate) fn unparsed(text: &str, problem: Problem, at: usize) -> (GreenNode, SyntaxErrors) {
    let mut green = GreenNodeBuilder::new();
    green.start_node(SyntaxKind::FILE.into());
    green.start_node(SyntaxKind::ERROR.into());
    let mut start = 0;
    while start < text.len() {
        let (kind, length) = plain_token::first(&text[start..]);
        green.token(kind.into(), &text[start..start + length]);
        start += length;
    }
    green.finish_node();
    green.finish_node();
    let mut errors = SyntaxErrors::default();
    errors.push(problem, at, token_end(text, at));
    (green.finish(), errors)
}
