//! Subexpressions and nested items, for passes that do not evaluate the program.

use crate::hir::{Expr, ExprId, Item, Piece, Program, TextSpan};
use crate::names::Name;

/// Returns the items in source order, also those inside of `for` and `if`.
pub(crate) fn nested(items: &[Item]) -> Vec<&Item> {
    let mut all = Vec::new();
    for item in items {
        all.push(item);
        match item {
            Item::For(repeated) => all.extend(nested(&repeated.items)),
            Item::If(conditional) => all.extend(nested(&conditional.items)),
            _ => {}
        }
    }
    all
}

/// Returns the fields among the [`nested`] items.
pub(crate) fn nested_fields(items: &[Item]) -> impl Iterator<Item = (Name, TextSpan, ExprId)> {
    nested(items).into_iter().filter_map(Item::as_field)
}

/// Returns the direct subexpressions of an expression.
pub(crate) fn parts_of_expr(expr: &Expr) -> Vec<ExprId> {
    let mut parts = match expr {
        Expr::Field { base, .. } | Expr::With { base, .. } => vec![*base],
        Expr::Index { base, index } => vec![*base, *index],
        Expr::CallMethod { base, args, .. } => [&[*base], &args[..]].concat(),
        Expr::CallFn { args, .. } | Expr::Meta(_, Some(args)) => args.to_vec(),
        Expr::Unary { operand, .. } => vec![*operand],
        Expr::Binary { left, right, .. } => vec![*left, *right],
        Expr::If {
            condition,
            then,
            otherwise,
        } => vec![*condition, *then, *otherwise],
        Expr::Match { value, arms } => std::iter::once(*value)
            .chain(arms.iter().map(|arm| arm.value))
            .collect(),
        Expr::Interpolation(pieces) => {
            Vec::from_iter(pieces.iter().filter_map(|piece| match piece {
                Piece::Value(value) => Some(*value),
                Piece::Text(_) => None,
            }))
        }
        _ => Vec::new(),
    };
    parts.extend(parts_of_items(expr.items()));
    parts
}

/// Returns the expressions of the [`nested`] items, without those of members.
pub(crate) fn parts_of_items(items: &[Item]) -> Vec<ExprId> {
    let mut parts = Vec::new();
    for item in nested(items) {
        match item {
            Item::Field { value, .. } | Item::Element(value) => parts.push(*value),
            Item::Entry { key, value } => parts.extend([*key, *value]),
            Item::For(repeated) => {
                parts.push(repeated.iterated);
                parts.extend(repeated.condition);
            }
            Item::If(conditional) => parts.push(conditional.condition),
            Item::Require(require) => {
                parts.push(require.condition);
                parts.extend(require.message);
            }
            Item::Member(_) | Item::Error => {}
        }
    }
    parts
}

/// Returns some expressions and all their subexpressions.
pub(crate) fn descendants(
    program: &Program,
    module: u16,
    mut left: Vec<ExprId>,
) -> impl Iterator<Item = &Expr> {
    std::iter::from_fn(move || {
        let expr = program.expr(module, left.pop()?);
        left.extend(parts_of_expr(expr));
        Some(expr)
    })
}

/// True if all direct subexpressions meet a condition, and no `for` or `if` selects among them.
pub(crate) fn all_parts(expr: &Expr, meets: impl Fn(ExprId) -> bool) -> bool {
    let is_plain = |item: &Item| {
        matches!(
            item,
            Item::Field { .. } | Item::Entry { .. } | Item::Element(_)
        )
    };
    expr.items().iter().all(is_plain) && parts_of_expr(expr).into_iter().all(meets)
}
