//! Records, maps and lists, and their `for` and `if` items.

use std::rc::Rc;

use super::resource_configs::with_data;
use super::{Evaluator, Flow, Invariants, MAX_ELEMENTS};
use crate::hir::{ExprId, ForItem, Item};
use crate::value::{Data, Origin, Value, ValueMap};
use crate::{codes, diagnostics};

impl<'a> Evaluator<'a> {
    /// `{ … }`: a record, or a map if it has keys or a `for`.
    pub(super) fn braces(&mut self, module: u16, items: &'a [Item], origin: Origin) -> Value {
        if items.iter().all(|item| matches!(item, Item::Field { .. })) {
            let mut fields = Vec::with_capacity(items.len());
            for item in items {
                if let Item::Field { name, value, .. } = item {
                    fields.push((*name, self.eval(module, *value)));
                }
            }
            return Value::new(Data::Record(Rc::new(fields)), origin);
        }
        let mut entries = ValueMap::default();
        let flow = self.entries(module, items, &mut entries);
        with_data(flow, origin, || Data::Map(Rc::new(entries)))
    }

    pub(super) fn entries(
        &mut self,
        module: u16,
        items: &'a [Item],
        entries: &mut ValueMap,
    ) -> Flow {
        for item in items {
            match item {
                Item::Field {
                    name,
                    span: written,
                    value,
                } => {
                    let (key, span) = (
                        self.program.names.shared(*name),
                        self.program.span(module, *written),
                    );
                    let value = self.eval(module, *value);
                    if let Some(first) = entries.get(&key) {
                        let first = self.origin_span(first.origin);
                        // `for tier in … { tier = 1 }` has the key "tier" each time.
                        let is_variable =
                            self.program.module(module).variable_keys.contains(written);
                        self.report.push(|_| {
                            let error = diagnostics::field_twice(span, first, &key);
                            let help =
                                format!("the key is \"{key}\"; use `\"${{{key}}}\" = …` for the value of the variable");
                            error.maybe_help(is_variable.then_some(help))
                        });
                        return Err(Value::error(value.origin));
                    }
                    entries.insert(key, value);
                }
                Item::Entry { key, value } => {
                    let key_value = self.eval(module, *key);
                    let Data::Str(text) = &key_value.data else {
                        return Err(self.undecided(
                            module,
                            *key,
                            key_value,
                            Origin::expr(module, *key),
                        ));
                    };
                    let value = self.eval(module, *value);
                    if text.starts_with('$') {
                        let message = || {
                            format!("invalid key {text:?}: keys with `$` are reserved in the graph")
                        };
                        return Err(self.fail(codes::BAD_NAME, module, *key, message, None));
                    }
                    if let Some(first) = entries.get(text) {
                        let (span, first) = (
                            self.program.expr_span(module, *key),
                            self.origin_span(first.origin),
                        );
                        self.report
                            .push(|_| diagnostics::field_twice(span, first, text));
                        return Err(Value::error(value.origin));
                    }
                    if entries.len() >= MAX_ELEMENTS {
                        return Err(self.too_many(module, *key));
                    }
                    entries.insert(text.clone(), value);
                }
                Item::For(repeated) => {
                    self.repeat(module, repeated, |evaluator| {
                        evaluator.entries(module, &repeated.items, entries)
                    })?;
                }
                Item::If(conditional) => {
                    if self.holds(module, conditional.condition)? {
                        self.entries(module, &conditional.items, entries)?;
                    }
                }
                Item::Error => {
                    return Err(Value::error(Origin::expr(module, ExprId(0))));
                }
                Item::Element(_) | Item::Member(_) | Item::Require(_) => {}
            }
        }
        Ok(())
    }

    pub(super) fn too_many(&mut self, module: u16, at: ExprId) -> Value {
        self.fail(
            codes::TOO_MUCH,
            module,
            at,
            || format!("more than {MAX_ELEMENTS} elements"),
            None,
        )
    }

    pub(super) fn list(
        &mut self,
        module: u16,
        expr: ExprId,
        items: &'a [Item],
        origin: Origin,
    ) -> Value {
        let mut elements = Vec::with_capacity(items.len());
        let flow = self.elements(module, expr, items, &mut elements);
        with_data(flow, origin, || Data::List(Rc::new(elements)))
    }

    fn elements(
        &mut self,
        module: u16,
        expr: ExprId,
        items: &'a [Item],
        elements: &mut Vec<Value>,
    ) -> Flow {
        for item in items {
            match item {
                Item::Element(value) => {
                    if elements.len() >= MAX_ELEMENTS {
                        return Err(self.too_many(module, expr));
                    }
                    let value = self.eval(module, *value);
                    elements.push(value);
                }
                Item::For(repeated) => {
                    self.repeat(module, repeated, |evaluator| {
                        evaluator.elements(module, expr, &repeated.items, elements)
                    })?;
                }
                Item::If(conditional) if self.holds(module, conditional.condition)? => {
                    self.elements(module, expr, &conditional.items, elements)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The value of a condition. An unknown value or an error stops the evaluation of the items.
    pub(crate) fn holds(&mut self, module: u16, condition: ExprId) -> Result<bool, Value> {
        let value = self.eval(module, condition);
        match value.data {
            Data::Bool(truth) => Ok(truth),
            _ => Err(self.undecided(module, condition, value, Origin::expr(module, condition))),
        }
    }

    /// Runs `work` for each iteration of a `for`, with its variables on the stack.
    pub(crate) fn repeat(
        &mut self,
        module: u16,
        repeated: &'a ForItem,
        mut work: impl FnMut(&mut Self) -> Flow,
    ) -> Flow {
        let mut iterated = self.eval(module, repeated.iterated);
        if let Some(ty) = self
            .checked
            .iterated_as(self.program.written(module), repeated.iterated)
        {
            iterated = self.convert(iterated, ty);
        }
        let origin = Origin::expr(module, repeated.iterated);
        let count = match &iterated.data {
            Data::Range(first, last) => last
                .checked_sub(*first)
                .and_then(|difference| difference.checked_add(1))
                .map_or(usize::MAX, |count| usize::try_from(count).unwrap_or(0)),
            Data::List(items) => items.len(),
            Data::Map(entries) => entries.len(),
            Data::Record(fields) => fields.len(),
            Data::Resource(_) => 0,
            _ => return Err(self.undecided(module, repeated.iterated, iterated, origin)),
        };
        if count > MAX_ELEMENTS {
            let message = || format!("the `for` has more than {MAX_ELEMENTS} iterations");
            return Err(self.fail(codes::TOO_MUCH, module, repeated.iterated, message, None));
        }
        let mut iteration = |evaluator: &mut Self, first: Value, second: Option<Value>| -> Flow {
            evaluator.next_iteration(module, repeated.iterated)?;
            let depth = evaluator.stack.len();
            debug_assert_eq!(
                depth - evaluator.base,
                repeated.slot as usize,
                "slots are numbered by depth"
            );
            evaluator.stack.push(first);
            evaluator.stack.extend(second);
            let result = match repeated
                .condition
                .map(|condition| evaluator.holds(module, condition))
            {
                None | Some(Ok(true)) => work(evaluator),
                Some(Ok(false)) => Ok(()),
                Some(Err(other)) => Err(other),
            };
            evaluator.stack.truncate(depth);
            result
        };
        let outer = self.begin_loop(self.base, Invariants::before(repeated.slot));
        let flow = self.iterate(&iterated.data, repeated.pair, origin, &mut iteration);
        self.end_loop(outer);
        flow
    }

    /// Calls `iteration` with each value, or with each key or index and its value.
    fn iterate(
        &mut self,
        iterated: &Data,
        pair: bool,
        origin: Origin,
        iteration: &mut impl FnMut(&mut Self, Value, Option<Value>) -> Flow,
    ) -> Flow {
        let mut element = |evaluator: &mut Self, index: i64, value: Value| match pair {
            true => iteration(evaluator, Value::new(Data::Int(index), origin), Some(value)),
            false => iteration(evaluator, value, None),
        };
        match iterated {
            Data::Range(first, last) => {
                for (index, number) in (0..).zip(*first..=*last) {
                    element(self, index, Value::new(Data::Int(number), origin))?;
                }
            }
            Data::List(items) => {
                for (index, item) in (0..).zip(items.iter()) {
                    element(self, index, item.clone())?;
                }
            }
            Data::Map(entries) => {
                for (key, value) in entries.iter() {
                    iteration(
                        self,
                        Value::new(Data::Str(key.clone()), value.origin),
                        Some(value.clone()),
                    )?;
                }
            }
            Data::Record(fields) => {
                for (name, value) in fields.iter() {
                    let key = self.program.names.shared(*name);
                    iteration(
                        self,
                        Value::new(Data::Str(key), value.origin),
                        Some(value.clone()),
                    )?;
                }
            }
            Data::Resource(resource) => {
                for (id, member) in self.member_resources(*resource, origin)? {
                    if pair {
                        iteration(self, id, Some(member))?;
                    } else {
                        iteration(self, member, None)?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}
