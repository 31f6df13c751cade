//! `match`: types of patterns, unreachable arms and missing values.

use kit_lang::{Diagnostic, Span};

use super::mismatch::suggest_literal;
use super::{Checker, ValueContext};
use crate::codes;
use crate::hir::{Arm, BinaryOp, Expr, ExprId, Lit, Pattern, Program, Ty, UnaryOp};
use crate::types::widen;

/// Values that an earlier pattern matches.
#[derive(Clone, Copy)]
enum Matched<'a> {
    Value(&'a Expr),
    Numbers(Numbers),
    Type(&'a Ty),
}

/// A range of numbers, with both ends.
#[derive(Clone, Copy)]
struct Numbers {
    first: i64,
    last: i64,
}

impl Numbers {
    fn contains(self, lit: &Lit) -> bool {
        matches!(lit, Lit::Int(number) if (self.first..=self.last).contains(number))
    }
}

impl<'a> Checker<'a> {
    pub(super) fn infer_match(
        &mut self,
        expr: ExprId,
        value: ExprId,
        arms: &'a [Arm],
        wanted: Option<(&Ty, ValueContext)>,
    ) -> Ty {
        let program = self.program;
        // In the arm of one value, a nested `match` of the same path is not an error.
        let is_one = self
            .matched_type(value)
            .is_some_and(|ty| matches!(ty, Ty::Lit(_)));
        let outer = if is_one {
            std::mem::take(&mut self.matched)
        } else {
            Vec::new()
        };
        let mut ty = self.infer(value);
        if is_one {
            self.matched = outer;
        }
        if program.holds_secret(&ty) {
            ty = self.secret_used(value, self.expr_span(value), "be matched");
        }
        // A constant may be changed: `let kind = "prod"` is any string.
        if let Ty::Lit(_) = program.strip(&ty) {
            ty = widen(program.strip(&ty));
        }
        let narrowed = self.patterns(expr, &ty, arms);
        let mut result: Option<(Ty, ExprId)> = None;
        for (arm, narrowed) in arms.iter().zip(narrowed) {
            self.matched.push((self.module, value, narrowed));
            match wanted {
                Some((wanted, place)) => self.check(arm.value, wanted, place),
                None => {
                    let ty = self.infer(arm.value);
                    result = Some(match result {
                        None => (ty, arm.value),
                        Some((before, first)) => {
                            (self.joined(expr, (&before, first), (&ty, arm.value)), first)
                        }
                    });
                }
            }
            self.matched.pop();
        }
        match (wanted, result) {
            (Some((wanted, _)), _) => wanted.clone(),
            (None, Some((ty, _))) => ty,
            (None, None) => Ty::Error,
        }
    }

    /// Checks the patterns, and returns the type of the matched value in each arm.
    fn patterns(&mut self, expr: ExprId, value: &Ty, arms: &'a [Arm]) -> Vec<Ty> {
        let program = self.program;
        let mut matched: Vec<Matched<'a>> = Vec::new();
        let mut has_rest = false;
        let mut has_error = matches!(program.strip(value), Ty::Error);
        let mut narrowed: Vec<Ty> = Vec::with_capacity(arms.len());
        for arm in arms {
            let is_unreachable =
                has_rest || (arm.patterns.is_empty() && self.missing(value, &matched).is_empty());
            if is_unreachable && !has_error {
                let span = self.span(arm.span);
                self.unreachable(span, "the arms above match all values");
            }
            if arm.patterns.is_empty() {
                has_rest = true;
                narrowed.push(if has_error {
                    Ty::Error
                } else {
                    self.remaining(value, &matched)
                });
                continue;
            }
            let mut types: Vec<Ty> = Vec::new();
            for pattern in &arm.patterns {
                let ty = match pattern {
                    Pattern::Value(pattern) => self.value_pattern(*pattern, value, &mut matched),
                    Pattern::Type(ty, span) => {
                        self.type_pattern(ty, self.span(*span), value, &mut matched)
                    }
                };
                has_error |= matches!(ty, Ty::Error);
                types.push(ty);
            }
            narrowed.push(either(types));
        }
        // A wrong pattern may be meant for a missing value.
        if !has_rest && !has_error {
            let missing = self.missing(value, &matched);
            if !missing.is_empty() {
                let message = format!("no arm for {}", missing.join(", "));
                let help = "add the arm, or `_ => …` for all other values";
                self.fail(codes::MATCH_ARMS, expr, message, Some(help));
            }
        }
        narrowed
    }

    /// The type of the values that a literal or a range matches, or the error type.
    fn value_pattern(&mut self, pattern: ExprId, value: &Ty, matched: &mut Vec<Matched<'a>>) -> Ty {
        let program = self.program;
        let span = self.expr_span(pattern);
        let described = self.expr(pattern);
        let ty = match (described, self.infer(pattern)) {
            (_, Ty::Error) => return Ty::Error,
            (
                Expr::Binary {
                    op: BinaryOp::Range,
                    ..
                },
                Ty::List(element),
            ) => (*element).clone(),
            (_, ty) => ty,
        };
        let numbers = self.numbers(described);
        let is_matched = |lit: &Lit| match (numbers, &ty) {
            (Some(numbers), _) => numbers.contains(lit),
            (None, Ty::Lit(pattern)) => pattern == lit,
            _ => true,
        };
        let allowed = program.literals(value);
        let is_known = matches!(described, Expr::None)
            || allowed.iter().flatten().any(is_matched)
            || allowed.is_none();
        if !program.comparable(&ty, value) {
            self.report_mismatch(span, value, &widen(&ty));
        } else if !is_known {
            let text = if let Ty::Lit(literal) = &ty {
                literal.text()
            } else {
                String::new()
            };
            let excluded = if text.is_empty() {
                "in this range".to_owned()
            } else {
                format!("`{text}`")
            };
            let error = Diagnostic::error(
                codes::MATCH_ARMS,
                span,
                format!("unreachable pattern: the value is never {excluded}"),
            );
            self.report.push_with(|| {
                suggest_literal(error, &text, &allowed.unwrap_or_default(), "values")
            });
        } else {
            let is_repeated = matched.iter().any(|known| match known {
                Matched::Type(of) => **of == widen(&ty),
                Matched::Value(known) => same_literal(known, described),
                Matched::Numbers(_) => false,
            });
            if is_repeated
                || numbers.is_some_and(|numbers| {
                    numbers.first > numbers.last || are_matched(numbers, matched)
                })
            {
                self.unreachable(span, "the range is empty, or the arms above match it");
            }
            matched.push(numbers.map_or(Matched::Value(described), Matched::Numbers));
            return match (numbers, allowed) {
                // The literals in a range.
                (Some(_), Some(allowed)) => either(
                    allowed
                        .into_iter()
                        .filter(|lit| is_matched(lit))
                        .map(Ty::Lit),
                ),
                _ => ty,
            };
        }
        self.mark_error(pattern);
        Ty::Error
    }

    fn unreachable(&mut self, span: Span, reason: &str) {
        self.report.error(
            codes::MATCH_ARMS,
            span,
            format!("unreachable pattern: {reason}"),
        );
    }

    /// The numbers of a pattern that is a number or a range.
    fn numbers(&self, pattern: &Expr) -> Option<Numbers> {
        let number = |expr: &Expr| match expr {
            Expr::Int(number) => Some(*number),
            Expr::Unary {
                op: UnaryOp::Negate,
                operand,
            } => match self.expr(*operand) {
                Expr::Int(number) => number.checked_neg(),
                _ => None,
            },
            _ => None,
        };
        let (first, last) = match pattern.as_range() {
            Some((first, last)) => (self.expr(first), self.expr(last)),
            None => (pattern, pattern),
        };
        Some(Numbers {
            first: number(first)?,
            last: number(last)?,
        })
    }

    fn type_pattern(
        &mut self,
        ty: &'a Ty,
        span: Span,
        value: &Ty,
        matched: &mut Vec<Matched<'a>>,
    ) -> Ty {
        let program = self.program;
        if !program.comparable(ty, value) {
            self.report_mismatch(span, value, ty);
            return Ty::Error;
        }
        if matched
            .iter()
            .any(|known| matches!(known, Matched::Type(known) if *known == ty))
        {
            self.unreachable(span, "the arms above match it");
        }
        matched.push(Matched::Type(ty));
        either(
            program
                .alternatives(value)
                .into_iter()
                .filter(|one| widen(program.strip(one)) == *ty),
        )
    }

    /// The values of a type that no pattern matches.
    fn missing(&self, value: &Ty, matched: &[Matched<'_>]) -> Vec<String> {
        let has = |wanted: &Expr| {
            matched
                .iter()
                .any(|known| matches!(known, Matched::Value(known) if same_literal(known, wanted)))
        };
        if is_matched(self.program, value, matched) {
            return Vec::new();
        }
        match self.program.strip(value) {
            Ty::Error => Vec::new(),
            Ty::Bool => {
                let missing = [true, false]
                    .into_iter()
                    .filter(|truth| !has(&Expr::Bool(*truth)));
                missing.map(|truth| truth.to_string()).collect()
            }
            Ty::Opt(inner) => {
                let none = (!has(&Expr::None)).then(|| "none".to_owned());
                none.into_iter()
                    .chain(self.missing(inner, matched))
                    .collect()
            }
            Ty::Union(alternatives) => alternatives
                .iter()
                .flat_map(|one| self.missing(one, matched))
                .collect(),
            other => vec![self.program.show(other)],
        }
    }

    /// The type of the values that no pattern matches.
    fn remaining(&self, value: &Ty, matched: &[Matched<'_>]) -> Ty {
        let alternatives = self.program.alternatives(value).into_iter();
        let left: Vec<Ty> = alternatives
            .filter(|one| !is_matched(self.program, one, matched))
            .collect();
        if left.is_empty() {
            value.clone()
        } else {
            either(left)
        }
    }
}

/// The union of some types.
fn either(types: impl IntoIterator<Item = Ty>) -> Ty {
    let mut all: Vec<Ty> = Vec::new();
    for ty in types {
        if matches!(ty, Ty::Error) {
            return Ty::Error;
        }
        if !all.contains(&ty) {
            all.push(ty);
        }
    }
    let is_optional = all.len() > 1 && all.contains(&Ty::None);
    if is_optional {
        all.retain(|one| *one != Ty::None);
    }
    let ty = match all.len() {
        0 => Ty::Error,
        1 => all.swap_remove(0),
        _ => Ty::Union(all.into()),
    };
    if is_optional { Ty::optional(ty) } else { ty }
}

/// True if patterns match all values of a type that is not a union.
fn is_matched(program: &Program, ty: &Ty, matched: &[Matched<'_>]) -> bool {
    let ty = program.strip(ty);
    matched.iter().any(|matched| match (matched, ty) {
        (Matched::Type(of), ty) => widen(ty) == **of,
        (Matched::Value(Expr::None), Ty::None) => true,
        (Matched::Value(Expr::Str(text)), Ty::Lit(Lit::Str(wanted))) => text == wanted,
        (Matched::Numbers(numbers), Ty::Lit(lit)) => numbers.contains(lit),
        _ => false,
    })
}

/// True if earlier patterns together match all of these numbers.
fn are_matched(numbers: Numbers, matched: &[Matched<'_>]) -> bool {
    let numbers_of = |known: &Matched<'_>| match known {
        Matched::Numbers(numbers) => Some(*numbers),
        _ => None,
    };
    let mut earlier: Vec<Numbers> = matched.iter().filter_map(numbers_of).collect();
    earlier.sort_by_key(|numbers| numbers.first);
    let mut next = numbers.first;
    for known in earlier {
        if known.first > next {
            return false;
        }
        if known.last >= numbers.last {
            return true;
        }
        next = next.max(known.last.saturating_add(1));
    }
    false
}

fn same_literal(a: &Expr, b: &Expr) -> bool {
    match (a, b) {
        (Expr::None, Expr::None) => true,
        (Expr::Bool(a), Expr::Bool(b)) => a == b,
        (Expr::Str(a), Expr::Str(b)) => a == b,
        (Expr::Bytes(a), Expr::Bytes(b))
        | (Expr::Duration(a), Expr::Duration(b))
        | (Expr::Percent(a), Expr::Percent(b)) => a == b,
        (Expr::Ip(a), Expr::Ip(b)) => a == b,
        (Expr::Cidr(a), Expr::Cidr(b)) => a == b,
        _ => false,
    }
}
