//! Conditions that are always true or always false.

use crate::codes;
use crate::hir::{DefKind, Expr, ExprId, Item, Program, is_comparison};
use crate::report::Report;
use crate::walk::{all_parts, nested};

/// Reports constant conditions, except in tests.
pub(super) fn find(program: &Program, index: u16, report: &mut Report) {
    let module = program.module(index);
    let mut found = Vec::new();
    for expr in &module.exprs {
        if let Expr::If { condition, .. } = expr {
            found.push(*condition);
        }
        of_items(expr.items(), &mut found);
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
        let message = "the condition is always true or always false";
        report.warn(
            codes::FIXED_CONDITION,
            span,
            message,
            "remove it, or use a value that can change",
        );
    }
}

/// Collects the conditions of items. Recursion is limited by the parser.
fn of_items(items: &[Item], found: &mut Vec<ExprId>) {
    for item in nested(items) {
        match item {
            Item::Require(require) => found.push(require.condition),
            Item::If(conditional) => found.push(conditional.condition),
            Item::For(repeated) => found.extend(repeated.condition),
            Item::Member(member) => of_items(&member.items, found),
            _ => {}
        }
    }
}

/// True if an expression has no names, or compares a value with itself.
fn is_fixed(program: &Program, module: u16, expr: ExprId) -> bool {
    match program.expr(module, expr) {
        Expr::Binary { op, left, right }
            if is_comparison(*op) && program.same_path(module, *left, *right) =>
        {
            true
        }
        expr @ (Expr::Binary { .. }
        | Expr::Unary { .. }
        | Expr::Interpolation(_)
        | Expr::List(_)) => all_parts(expr, |part| is_fixed(program, module, part)),
        Expr::Script(_) | Expr::Record(_) | Expr::Construct { .. } => false,
        other => other.is_literal(),
    }
}
