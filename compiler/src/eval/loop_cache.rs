//! Cache for loops: expressions that use no changing variable are evaluated once.

use super::Evaluator;
use crate::hir::{Expr, ExprId, FieldTy, Program};
use crate::names::FxIndexMap;
use crate::value::{Origin, Value};
use crate::walk::all_parts;

/// Values of invariant expressions. None for expressions that change.
type Cache = FxIndexMap<(u16, ExprId), Option<Value>>;

#[derive(Default)]
pub(crate) struct LoopCache {
    /// The first variable of the body that has the loop. Called functions have other variables.
    base: usize,
    invariants: Invariants,
    values: Cache,
    /// Values converted to the types of fields.
    fields: Cache,
}

/// Variables that do not change in a loop: one bit for each slot. Slots without a bit count as
/// changing.
#[derive(Clone, Copy, Default)]
pub(crate) struct Invariants(u64);

impl Invariants {
    /// The variables before a slot.
    pub(crate) fn before(slot: u32) -> Self {
        Self(1u64.checked_shl(slot).map_or(u64::MAX, |bit| bit - 1))
    }

    pub(crate) fn without(self, bits: u64) -> Self {
        Self(self.0 & !bits)
    }

    fn has(self, slot: u32) -> bool {
        1u64.checked_shl(slot).is_some_and(|bit| self.0 & bit != 0)
    }
}

impl Evaluator<'_> {
    /// Begins a loop and returns the cache of the outer one, for `end_loop`.
    pub(crate) fn begin_loop(&mut self, base: usize, invariants: Invariants) -> Option<LoopCache> {
        self.loop_cache.replace(LoopCache {
            base,
            invariants,
            ..LoopCache::default()
        })
    }

    pub(crate) fn end_loop(&mut self, outer: Option<LoopCache>) {
        self.loop_cache = outer;
    }

    /// Uses the cache of all members that a `for` creates. They are evaluated one by one, when they
    /// are needed.
    pub(crate) fn begin_member(&mut self) -> Option<LoopCache> {
        let cache = std::mem::take(&mut self.member_cache);
        self.loop_cache.replace(LoopCache {
            base: self.base,
            ..cache
        })
    }

    pub(crate) fn end_member(&mut self, outer: Option<LoopCache>) {
        self.member_cache = std::mem::replace(&mut self.loop_cache, outer).unwrap_or_default();
    }

    /// The value of a field in a loop, converted to its type.
    pub(crate) fn cached_field(&mut self, module: u16, expr: ExprId, field: &FieldTy) -> Value {
        let key = (module, expr);
        let known = self
            .loop_cache
            .as_ref()
            .and_then(|cache| cache.fields.get(&key));
        if let Some(Some(value)) = known {
            return value.clone();
        }
        let is_new = known.is_none();
        let value = self.eval(module, expr);
        let value = self.field_value(value, field);
        if is_new && let Some(cache) = &mut self.loop_cache {
            let is_invariant = is_invariant(self.program, module, expr, cache.invariants);
            cache
                .fields
                .insert(key, is_invariant.then(|| value.clone()));
        }
        value
    }

    /// The value of an expression that does not change in the current loop.
    pub(super) fn cached(&mut self, module: u16, expr: ExprId, origin: Origin) -> Option<Value> {
        let base = self.base;
        let cache = self
            .loop_cache
            .as_mut()
            .filter(|cache| cache.base == base)?;
        if let Some(known) = cache.values.get(&(module, expr)) {
            return known.clone();
        }
        // In a recursive use, the value is not cached.
        cache.values.insert((module, expr), None);
        if !is_invariant(self.program, module, expr, cache.invariants) {
            return None;
        }
        let value = self.eval_inner(module, expr, origin);
        if let Some(cache) = self.loop_cache.as_mut().filter(|cache| cache.base == base) {
            cache.values.insert((module, expr), Some(value.clone()));
        }
        Some(value)
    }
}

/// True if an expression uses only invariant variables. False for some rare kinds of expressions,
/// which is always correct.
fn is_invariant(program: &Program, module: u16, expr: ExprId, invariants: Invariants) -> bool {
    match program.expr(module, expr) {
        Expr::Local(slot) => invariants.has(*slot),
        Expr::Interpolation(_)
        | Expr::Meta(..)
        | Expr::With { .. }
        | Expr::If { .. }
        | Expr::Match { .. } => false,
        other => all_parts(other, |part| {
            is_invariant(program, module, part, invariants)
        }),
    }
}
