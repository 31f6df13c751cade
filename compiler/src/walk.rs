//! Subexpressions, for passes that do not evaluate the program.

use crate::hir::{Expr, ExprId, Item, Piece, Program};

/// Returns the direct subexpressions of an expression.
pub(crate) fn parts_of_expr(program: &Program, module: u16, expr: ExprId, parts: &mut Vec<ExprId>) {
    match program.expr(module, expr) {
        Expr::Field { base, .. } => parts.push(*base),
        Expr::Index { base, index } => parts.extend([*base, *index]),
        Expr::CallMethod { base, args, .. } => {
            parts.push(*base);
            parts.extend(args.iter());
        }
        Expr::CallFn { args, .. } | Expr::Meta(_, Some(args)) => parts.extend(args.iter()),
        Expr::Unary { operand, .. } => parts.push(*operand),
        Expr::Binary { left, right, .. } => parts.extend([*left, *right]),
        Expr::If {
            condition,
            then,
            otherwise,
        } => parts.extend([*condition, *then, *otherwise]),
        Expr::Match { value, arms } => {
            parts.push(*value);
            parts.extend(arms.iter().map(|arm| arm.value));
        }
        Expr::Interpolation(pieces) => {
            parts.extend(pieces.iter().filter_map(|piece| match piece {
                Piece::Value(value) => Some(*value),
                Piece::Text(_) => None,
            }))
        }
        Expr::With { base, items } => {
            parts.push(*base);
            each_of(items, parts);
        }
        Expr::Record(items) | Expr::Construct { items, .. } | Expr::List(items) => {
            each_of(items, parts)
        }
        _ => {}
    }
}

fn each_of(items: &[Item], parts: &mut Vec<ExprId>) {
    for item in items {
        match item {
            Item::Field { value, .. } | Item::Element(value) => parts.push(*value),
            Item::Entry { key, value } => parts.extend([*key, *value]),
            Item::For(repeated) => {
                parts.push(repeated.iterated);
                parts.extend(repeated.condition);
                each_of(&repeated.items, parts);
            }
            Item::If(conditional) => {
                parts.push(conditional.condition);
                each_of(&conditional.items, parts);
            }
            Item::Member(_) | Item::Require(_) | Item::Error => {}
        }
    }
}
