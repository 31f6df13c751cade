//! Positions where a long line can be broken: before operators and keywords that join the parts of
//! an expression.

use crate::ast::{token, token_of};
use crate::precedence;
use crate::syntax_kind::{SyntaxKind, SyntaxNode, SyntaxToken};

/// Positions where a line can be broken, and the end of the text that must exceed the line for
/// that.
pub(crate) struct LineBreaks {
    pub(crate) positions: Vec<usize>,
    pub(crate) end: usize,
}

/// Returns the break positions of a node. Returns `None` if the node is part of another chain of
/// operators, or if a line cannot continue there.
pub(crate) fn of(node: &SyntaxNode) -> Option<LineBreaks> {
    let whole = |positions: Vec<usize>| LineBreaks {
        positions,
        end: node.text_range().end().into(),
    };
    let found = match node.kind() {
        SyntaxKind::BINARY_EXPR if !continues_parent(node) => whole(operators(node)),
        SyntaxKind::IF_EXPR if !continues_parent(node) => whole(keywords(node)),
        // The message stays after its condition regardless of its length. It only gets its own line
        // if the condition reaches the end of the line.
        SyntaxKind::REQUIRE | SyntaxKind::REFINEMENT => {
            let message = start(&token(node, SyntaxKind::ELSE_KW)?);
            LineBreaks {
                positions: vec![message],
                end: message,
            }
        }
        SyntaxKind::PARAM | SyntaxKind::FIELD_DECL | SyntaxKind::TYPE_DECL => {
            let refinement = node
                .children()
                .find(|child| child.kind() == SyntaxKind::REFINEMENT)?;
            let message = start(&token(&refinement, SyntaxKind::ELSE_KW)?);
            LineBreaks {
                positions: vec![refinement.text_range().start().into()],
                end: message,
            }
        }
        _ => return None,
    };
    (!found.positions.is_empty() && !is_match_value(node)).then_some(found)
}

/// Returns the operator of a binary expression.
fn operator(node: &SyntaxNode) -> Option<SyntaxToken> {
    token_of(node, |kind| precedence::of(kind).is_some())
}

fn precedence_of(node: &SyntaxNode) -> Option<precedence::Precedence> {
    operator(node).and_then(|operator| precedence::of(operator.kind()))
}

/// True if the node continues the chain of operators of its parent.
fn continues_parent(node: &SyntaxNode) -> bool {
    node.parent()
        .is_some_and(|parent| match (node.kind(), parent.kind()) {
            (SyntaxKind::BINARY_EXPR, SyntaxKind::BINARY_EXPR) => {
                precedence_of(node) == precedence_of(&parent)
            }
            (SyntaxKind::IF_EXPR, SyntaxKind::IF_EXPR) => {
                parent.last_child().as_ref() == Some(node)
            }
            _ => false,
        })
}

/// Returns the operators of a chain with the same precedence. Ranges are not broken.
fn operators(node: &SyntaxNode) -> Vec<usize> {
    let loosest = precedence_of(node);
    if loosest.is_none_or(|loosest| loosest == precedence::Precedence::Range) {
        return Vec::new();
    }
    let mut found = Vec::new();
    let mut rows = vec![node.clone()];
    while let Some(row) = rows.pop() {
        found.extend(operator(&row).map(|operator| start(&operator)));
        let same = |child: &SyntaxNode| {
            child.kind() == SyntaxKind::BINARY_EXPR && precedence_of(child) == loosest
        };
        rows.extend(row.children().filter(same));
    }
    found.sort_unstable();
    found
}

/// Returns the `then` and `else` of an `if`, or each `else` in a chain of `else if`.
fn keywords(node: &SyntaxNode) -> Vec<usize> {
    let mut found = Vec::new();
    let mut choice = node.clone();
    loop {
        found.extend(token(&choice, SyntaxKind::ELSE_KW).map(|word| start(&word)));
        match choice
            .last_child()
            .filter(|last| last.kind() == SyntaxKind::IF_EXPR)
        {
            Some(next) => choice = next,
            None => break,
        }
    }
    if found.len() == 1 {
        found.extend(token(node, SyntaxKind::THEN_KW).map(|word| start(&word)));
        found.sort_unstable();
    }
    found
}

/// True if the node is the value of a `match`, which must be on the same line, except inside
/// brackets.
fn is_match_value(node: &SyntaxNode) -> bool {
    let mut inner = node.clone();
    for outer in node.ancestors().skip(1) {
        if outer.kind() == SyntaxKind::MATCH_EXPR {
            return outer.first_child().as_ref() == Some(&inner);
        }
        if crate::format::is_bracketed(outer.kind())
            || matches!(
                outer.kind(),
                SyntaxKind::PAREN_EXPR | SyntaxKind::INDEX_EXPR
            )
        {
            return false;
        }
        inner = outer;
    }
    false
}

fn start(token: &SyntaxToken) -> usize {
    token.text_range().start().into()
}
