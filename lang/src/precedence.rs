//! Precedence of binary operators.

use crate::syntax_kind::SyntaxKind;

/// Precedence from low to high. Unary operators, `.name`, `( )`, `[ ]` and `with` are higher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Precedence {
    Or,
    And,
    /// `==`, `<`, `in`, …; they cannot be chained.
    Comparison,
    /// `??`, right-associative: `a ?? b ?? c` is `a ?? (b ?? c)`.
    Coalesce,
    Range,
    Sum,
    Product,
}

impl Precedence {
    pub(crate) fn is_right(self) -> bool {
        self == Self::Coalesce
    }
}

/// Returns the precedence of a binary operator.
pub(crate) fn of(kind: SyntaxKind) -> Option<Precedence> {
    Some(match kind {
        SyntaxKind::OR_OR => Precedence::Or,
        SyntaxKind::AND_AND => Precedence::And,
        SyntaxKind::EQ_EQ
        | SyntaxKind::NOT_EQ
        | SyntaxKind::LESS
        | SyntaxKind::LESS_EQ
        | SyntaxKind::GREATER
        | SyntaxKind::GREATER_EQ
        | SyntaxKind::IN_KW => Precedence::Comparison,
        SyntaxKind::COALESCE => Precedence::Coalesce,
        SyntaxKind::RANGE => Precedence::Range,
        SyntaxKind::PLUS | SyntaxKind::MINUS => Precedence::Sum,
        SyntaxKind::STAR => Precedence::Product,
        _ => return None,
    })
}
