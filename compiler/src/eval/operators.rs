//! Operators, with checked arithmetic.

use std::cmp::Ordering;
use std::rc::Rc;

use super::{Evaluator, MAX_ELEMENTS};
use crate::codes;
use crate::hir::{BinaryOp, Expr, ExprId, Program};
use crate::names::own;
use crate::value::{Data, Origin, Value, ValueMap};
use crate::walk::all_parts;

impl Evaluator<'_> {
    pub(super) fn overflow(&mut self, module: u16, expr: ExprId) -> Value {
        self.fail(
            codes::ARITHMETIC,
            module,
            expr,
            "the result exceeds 64 bits",
            None,
        )
    }

    pub(super) fn binary(
        &mut self,
        module: u16,
        expr: ExprId,
        op: BinaryOp,
        left: ExprId,
        right: ExprId,
        origin: Origin,
    ) -> Value {
        // Comparing the IP of a member with `none` is not an error if the member has none.
        let program = self.program;
        let is_none = |expr| matches!(program.expr(module, expr), Expr::None);
        let is_own = |expr| {
            matches!(
                program.expr(module, expr),
                Expr::Field {
                    name: own::IP | own::VOLUME,
                    ..
                }
            )
        };
        let compares = matches!(op, BinaryOp::Equal | BinaryOp::NotEqual);
        self.is_presence_test =
            is_own(left) && (op == BinaryOp::Coalesce || (compares && is_none(right)));
        let a = self.eval(module, left);
        self.is_presence_test = false;
        match (op, &a.data) {
            (BinaryOp::And, Data::Bool(false)) | (BinaryOp::Or, Data::Bool(true)) => {
                return Value::new(a.data, origin);
            }
            (BinaryOp::And | BinaryOp::Or, Data::Bool(_)) => {
                let b = self.eval(module, right);
                return match b.data {
                    Data::Bool(_) => Value::new(b.data, origin),
                    _ => self.undecided(module, right, b, origin),
                };
            }
            // The right side may decide alone.
            (BinaryOp::And | BinaryOp::Or, Data::Unknown(_) | Data::Error)
                if self.is_quiet || !a.is_error() =>
            {
                // The right side may fail if the left side excludes it.
                if matches!(a.data, Data::Unknown(_)) && !is_total(self.program, module, right) {
                    return Value::new(a.data, origin);
                }
                let b = self.eval(module, right);
                let decided = Data::Bool(op == BinaryOp::Or);
                return if b.data == decided {
                    Value::new(decided, origin)
                } else {
                    Value::new(a.data, origin)
                };
            }
            (BinaryOp::Coalesce, Data::None) => return self.eval(module, right),
            // A runtime value is never `none`.
            (BinaryOp::Coalesce, Data::Runtime(_)) => return a,
            (BinaryOp::Coalesce, Data::Unknown(_) | Data::Error) => {
                return self.undecided(module, left, a, origin);
            }
            (BinaryOp::Coalesce, _) => return a,
            _ => {}
        }
        if op == BinaryOp::In
            && let Some(ends) = program.expr(module, right).as_range()
            && matches!(
                a.data,
                Data::Bytes(_) | Data::Duration(_) | Data::Percent(_) | Data::Ip(_)
            )
        {
            return self.between(module, &a, ends, origin);
        }
        self.is_presence_test = compares && is_none(left) && is_own(right);
        let b = self.eval(module, right);
        self.is_presence_test = false;
        self.apply_operator(module, expr, op, (left, a), (right, b), origin)
    }

    /// Applies an operator to two evaluated operands.
    fn apply_operator(
        &mut self,
        module: u16,
        expr: ExprId,
        op: BinaryOp,
        (left, a): (ExprId, Value),
        (right, b): (ExprId, Value),
        origin: Origin,
    ) -> Value {
        if matches!(
            (&a.data, &b.data),
            (Data::Runtime(_), Data::None) | (Data::None, Data::Runtime(_))
        ) && matches!(op, BinaryOp::Equal | BinaryOp::NotEqual)
        {
            return Value::new(Data::Bool(op == BinaryOp::NotEqual), origin);
        }
        for (side, at) in [(&a, left), (&b, right)] {
            if side.is_opaque() {
                return self.undecided(module, at, side.clone(), origin);
            }
        }
        let data = match op {
            BinaryOp::Equal | BinaryOp::NotEqual => {
                self.visit(&a);
                self.visit(&b);
                // Parts of the values can be unknown. Comparisons with `none` do not need them.
                if !a.is_none() && !b.is_none() {
                    for (side, at) in [(&a, left), (&b, right)] {
                        if let Some(open) = side.first_unresolved() {
                            return self.undecided(module, at, open.clone(), origin);
                        }
                        if side.has_runtime_value() {
                            return self.runtime_value_used(module, at);
                        }
                    }
                }
                Data::Bool((a.data == b.data) == (op == BinaryOp::Equal))
            }
            BinaryOp::Less
            | BinaryOp::LessOrEqual
            | BinaryOp::Greater
            | BinaryOp::GreaterOrEqual => match compare(&a.data, &b.data) {
                Some(order) => Data::Bool(match op {
                    BinaryOp::Less => order.is_lt(),
                    BinaryOp::LessOrEqual => order.is_le(),
                    BinaryOp::Greater => order.is_gt(),
                    _ => order.is_ge(),
                }),
                None => Data::Error,
            },
            BinaryOp::In => return self.membership(module, right, &a, &b, origin),
            BinaryOp::Range => match (&a.data, &b.data) {
                (Data::Int(first), Data::Int(last)) => Data::Range(*first, *last),
                _ => Data::Error,
            },
            BinaryOp::Add
                if let (Data::Script(first), Data::Script(second)) = (&a.data, &b.data) =>
            {
                return self.join_scripts(module, expr, [first, second]);
            }
            BinaryOp::Add if matches!(a.data, Data::Map(_) | Data::Record(_)) => {
                return self.merged(module, expr, [&a, &b]);
            }
            BinaryOp::Add | BinaryOp::Subtract | BinaryOp::Multiply => {
                match arithmetic(op, &a.data, &b.data) {
                    Some(Some(data)) => data,
                    Some(None) => return self.overflow(module, expr),
                    None => Data::Error,
                }
            }
            BinaryOp::And | BinaryOp::Or | BinaryOp::Coalesce => Data::Error,
        };
        Value::new(data, origin)
    }

    /// `common + own`: the entries of both maps. Of two with the same key, the later one counts.
    fn merged(&mut self, module: u16, expr: ExprId, maps: [&Value; 2]) -> Value {
        let origin = Origin::expr(module, expr);
        let mut merged = ValueMap::default();
        for map in maps {
            match &map.data {
                Data::Map(entries) => merged.extend((**entries).clone()),
                Data::Record(fields) => merged.extend(self.as_entries(fields)),
                _ => return Value::error(origin),
            }
        }
        if merged.len() > MAX_ELEMENTS {
            return self.too_many(module, expr);
        }
        self.limited(module, expr, Value::new(Data::Map(Rc::new(merged)), origin))
    }

    /// `disk in 10GiB..=1TiB`
    fn between(
        &mut self,
        module: u16,
        value: &Value,
        ends: (ExprId, ExprId),
        origin: Origin,
    ) -> Value {
        let mut lies_between = true;
        for (end, beyond) in [(ends.0, Ordering::Less), (ends.1, Ordering::Greater)] {
            let limit = self.eval(module, end);
            match compare(&value.data, &limit.data) {
                Some(order) => lies_between &= order != beyond,
                None => return self.undecided(module, end, limit, origin),
            }
        }
        Value::new(Data::Bool(lies_between), origin)
    }

    fn membership(
        &mut self,
        module: u16,
        right: ExprId,
        a: &Value,
        b: &Value,
        origin: Origin,
    ) -> Value {
        if let Data::List(items) = &b.data {
            self.count_parts(items.len());
        }
        let found = match (&a.data, &b.data) {
            (Data::Ip(ip), Data::Cidr(net)) => net.contains(ip),
            (Data::Cidr(inner), Data::Cidr(net)) => net.contains(inner),
            (Data::Int(number), Data::Range(first, last)) => (first..=last).contains(&number),
            (Data::Str(key), Data::Map(entries)) => entries.contains_key(key),
            (Data::Str(key), Data::Record(fields)) => fields
                .iter()
                .any(|(name, _)| self.program.names.text(*name) == &**key),
            (_, Data::List(items)) => {
                if items.iter().any(|item| item.data == a.data) {
                    true
                } else if let Some(open) = std::iter::once(a)
                    .chain(items.iter())
                    .find_map(Value::first_unresolved)
                {
                    return self.undecided(module, right, open.clone(), origin);
                } else if !items.is_empty()
                    && (a.has_runtime_value() || items.iter().any(Value::has_runtime_value))
                {
                    return self.runtime_value_used(module, right);
                } else {
                    false
                }
            }
            _ => return Value::error(origin),
        };
        Value::new(Data::Bool(found), origin)
    }
}

/// True if the evaluation of an expression cannot fail.
fn is_total(program: &Program, module: u16, expr: ExprId) -> bool {
    let expr = program.expr(module, expr);
    let may_fail = match expr {
        Expr::CallMethod { name, args, .. } => match program.names.text(*name) {
            "host" | "subnet" => true,
            "div" | "mod" => !args
                .iter()
                .all(|arg| matches!(program.expr(module, *arg), Expr::Int(1..))),
            _ => false,
        },
        Expr::Index { .. }
        | Expr::CallFn { .. }
        | Expr::Match { .. }
        | Expr::With { .. }
        | Expr::Record(_)
        | Expr::Construct { .. }
        | Expr::Meta(_, Some(_))
        | Expr::Error => true,
        _ => false,
    };
    !may_fail && all_parts(expr, |part| is_total(program, module, part))
}

/// Compares two values of one type.
pub(super) fn compare(a: &Data, b: &Data) -> Option<Ordering> {
    Some(match (a, b) {
        (Data::Int(a), Data::Int(b))
        | (Data::Bytes(a), Data::Bytes(b))
        | (Data::Duration(a), Data::Duration(b))
        | (Data::Percent(a), Data::Percent(b)) => a.cmp(b),
        (Data::Str(a), Data::Str(b)) => a.cmp(b),
        (Data::Ip(a), Data::Ip(b)) => a.cmp(b),
        _ => return None,
    })
}

/// The result of an operator. `Some(None)` is an overflow, `None` a wrong type.
fn arithmetic(op: BinaryOp, a: &Data, b: &Data) -> Option<Option<Data>> {
    let calculate = |a: &i64, b: &i64| match op {
        BinaryOp::Add => a.checked_add(*b),
        BinaryOp::Subtract => a.checked_sub(*b),
        _ => a.checked_mul(*b),
    };
    Some(match (op, a, b) {
        (_, Data::Int(a), Data::Int(b)) => calculate(a, b).map(Data::Int),
        (BinaryOp::Multiply, Data::Int(_), _) => return arithmetic(op, b, a),
        (BinaryOp::Multiply, Data::Bytes(a), Data::Int(b))
        | (_, Data::Bytes(a), Data::Bytes(b)) => calculate(a, b).map(Data::Bytes),
        (BinaryOp::Multiply, Data::Duration(a), Data::Int(b))
        | (_, Data::Duration(a), Data::Duration(b)) => calculate(a, b).map(Data::Duration),
        (BinaryOp::Multiply, Data::Percent(a), Data::Int(b))
        | (_, Data::Percent(a), Data::Percent(b)) => calculate(a, b).map(Data::Percent),
        _ => return None,
    })
}
