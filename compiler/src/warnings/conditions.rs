//! Conditions that are always true or always false.

use super::warn;
use crate::codes;
use crate::hir::{DefKind, Expr, ExprId, Item, Piece, Program, is_comparison};
use crate::report::Report;

/// Reports constant conditions, except in tests.
pub(super) fn find(program: &Program, index: u16, report: &mut Report) {
    let module = program.module(index);
    let mut found = Vec::new();
    for expr in &module.exprs {
        match expr {
            Expr::If { condition, .. } => found.push(*condition),
            Expr::List(items)
            | Expr::Record(items)
            | Expr::Construct { items, .. }
            | Expr::With { items, .. } => of_items(items, &mut found),
            _ => {}
        }
    }
    if !module.is_test {
        of_items(&module.requires, &mut found);
    }
    for def in &module.defs {
        match &def.kind {
            DefKind::Group { items, .. } => of_items(items, &mut found),
            DefKind::Param {
                refinement: Some(refinement),
                ..
            }
            | DefKind::Type {
                refinement: Some(refinement),
                ..
            } => {
                found.push(refinement.condition);
            }
            _ => {}
        }
    }
    for condition in found
        .into_iter()
        .filter(|condition| is_fixed(program, index, *condition))
    {
        let span = program.expr_span(index, condition);
        let message = "the condition is always true or always false".to_owned();
        warn(
            report,
            codes::FIXED_CONDITION,
            span,
            message,
            "remove it, or use a value that can change",
        );
    }
}

/// Collects the conditions of items. Recursion is limited by the parser.
fn of_items(items: &[Item], found: &mut Vec<ExprId>) {
    for item in items {
        match item {
            Item::Require(require) => found.push(require.condition),
            Item::If(conditional) => {
                found.push(conditional.condition);
                of_items(&conditional.items, found);
            }
            Item::For(repeated) => {
                found.extend(repeated.condition);
                of_items(&repeated.items, found);
            }
            Item::Member(member) => of_items(&member.items, found),
            Item::Field { .. } | Item::Entry { .. } | Item::Element(_) | Item::Error => {}
        }
    }
}

/// True if an expression has no names, or compares a value with itself.
fn is_fixed(program: &Program, module: u16, expr: ExprId) -> bool {
    let fixed = |part: &ExprId| is_fixed(program, module, *part);
    match program.expr(module, expr) {
        Expr::Binary { op, left, right } => {
            (is_comparison(*op) && program.same_path(module, *left, *right))
                || (fixed(left) && fixed(right))
        }
        Expr::Unary { operand, .. } => fixed(operand),
        Expr::Interpolation(pieces) => pieces.iter().all(|piece| match piece {
            Piece::Text(_) => true,
            Piece::Value(value) => fixed(value),
        }),
        Expr::List(items) => items
            .iter()
            .all(|item| matches!(item, Item::Element(element) if fixed(element))),
        Expr::Script(_) | Expr::File(_) | Expr::Record(_) | Expr::Construct { .. } => false,
        other => other.is_literal(),
    }
}
