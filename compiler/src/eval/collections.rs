//! Records, maps and lists, and their `for` and `if` items.

use std::rc::Rc;

use super::resource_configs::with_data;
use super::{Evaluator, Flow, Invariants, MAX_ELEMENTS};
use crate::hir::{ExprId, ForItem, Item};
use crate::value::{Data, Origin, Value, ValueMap, range_length};
use crate::{codes, diagnostics};

impl<'a> Evaluator<'a> {
    /// `{ … }`: a record, or a map if it has keys or a `for`.
    pub(super) fn braces(&mut self, module: u16, items: &'a [Item], origin: Origin) -> Value {
        if items.iter().all(|item| matches!(item, Item::Field { .. })) {
            let fields = items.iter().filter_map(Item::as_field);
            let fields = fields.map(|(name, _, value)| (name, self.eval(module, value)));
            return Value::new(Data::record(fields), origin);
        }
        let mut entries = ValueMap::default();
        let flow = self.entries(module, items, &mut entries);
        with_data(flow, origin, || Data::Map(Rc::new(entries)))
    }

    /// Calls `visit` with each item, also those in the iterations of a `for` and in a true `if`.
    pub(super) fn each_item(
        &mut self,
        module: u16,
        items: &'a [Item],
        visit: &mut dyn FnMut(&mut Self, &'a Item) -> Flow,
    ) -> Flow {
        for item in items {
            match item {
                Item::For(repeated) => self.repeat(module, repeated, |evaluator| {
                    evaluator.each_item(module, &repeated.items, visit)
                })?,
                Item::If(conditional) if self.holds(module, conditional.condition)? => {
                    self.each_item(module, &conditional.items, visit)?
                }
                Item::If(_) => {}
                _ => visit(self, item)?,
            }
        }
        Ok(())
    }

    pub(super) fn entries(
        &mut self,
        module: u16,
        items: &'a [Item],
        entries: &mut ValueMap,
    ) -> Flow {
        let program = self.program;
        self.each_item(module, items, &mut |evaluator, item| {
            let (key, span, expr) = match *item {
                Item::Field { name, span, value } => (
                    program.names.shared(name),
                    program.span(module, span),
                    value,
                ),
                Item::Entry { key, value } if entries.len() < MAX_ELEMENTS => (
                    evaluator.key(module, key)?,
                    program.expr_span(module, key),
                    value,
                ),
                Item::Entry { key, .. } => return Err(evaluator.too_many(module, key)),
                Item::Error => return Err(Value::error(Origin::expr(module, ExprId(0)))),
                _ => return Ok(()),
            };
            let value = evaluator.eval(module, expr);
            if let Some(first) = entries.get(&key) {
                let first = evaluator.origin_span(first.origin);
                evaluator
                    .report
                    .push(diagnostics::field_twice(span, first, &key));
                return Err(Value::error(value.origin));
            }
            entries.insert(key, value);
            Ok(())
        })
    }

    /// Evaluates the key of an entry.
    fn key(&mut self, module: u16, key: ExprId) -> Result<Rc<str>, Value> {
        let value = self.eval(module, key);
        match value.data {
            Data::Str(text) if text.starts_with('$') => {
                let message =
                    format!("invalid key {text:?}: keys with `$` are reserved in the graph");
                Err(self.fail(codes::BAD_NAME, module, key, message, None))
            }
            Data::Str(text) => Ok(text),
            _ => Err(self.undecided(module, key, value, Origin::expr(module, key))),
        }
    }

    pub(super) fn too_many(&mut self, module: u16, at: ExprId) -> Value {
        self.fail(
            codes::TOO_MUCH,
            module,
            at,
            format!("more than {MAX_ELEMENTS} elements"),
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
        let flow = self.each_item(module, items, &mut |evaluator, item| {
            if elements.len() >= MAX_ELEMENTS {
                return Err(evaluator.too_many(module, expr));
            }
            if let Item::Element(value) = item {
                elements.push(evaluator.eval(module, *value));
            }
            Ok(())
        });
        with_data(flow, origin, || Data::List(Rc::new(elements)))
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
        let integer = move |number| Value::new(Data::Int(number), origin);
        let indexes = (0..).map(integer);
        let with_key =
            |(key, value): (Rc<str>, Value)| (Value::new(Data::Str(key), value.origin), value);
        // Each value, with its index or its key.
        let (count, mut pairs): (usize, Box<dyn Iterator<Item = (Value, Value)>>) = match &iterated
            .data
        {
            Data::Range(first, last) => (
                range_length(*first, *last),
                Box::new(indexes.zip((*first..=*last).map(integer))),
            ),
            Data::List(items) => (items.len(), Box::new(indexes.zip(items.iter().cloned()))),
            Data::Map(entries) => (
                entries.len(),
                Box::new(
                    entries
                        .iter()
                        .map(|(key, value)| with_key((key.clone(), value.clone()))),
                ),
            ),
            Data::Record(fields) => (
                fields.len(),
                Box::new(self.as_entries(fields).into_iter().map(with_key)),
            ),
            Data::Resource(resource) => (
                0,
                Box::new(self.member_resources(*resource, origin)?.into_iter()),
            ),
            _ => return Err(self.undecided(module, repeated.iterated, iterated.clone(), origin)),
        };
        if count > MAX_ELEMENTS {
            let message = format!("the `for` has more than {MAX_ELEMENTS} iterations");
            return Err(self.fail(codes::TOO_MUCH, module, repeated.iterated, message, None));
        }
        let depth = self.stack.len();
        debug_assert_eq!(
            depth - self.base,
            repeated.slot as usize,
            "slots are numbered by depth"
        );
        let outer = self.begin_loop(self.base, Invariants::before(repeated.slot));
        let flow = pairs.try_for_each(|(key, value)| {
            self.next_iteration(module, repeated.iterated)?;
            self.stack.truncate(depth);
            self.stack.extend(repeated.pair.then_some(key));
            self.stack.push(value);
            match repeated.condition {
                Some(condition) if !self.holds(module, condition)? => Ok(()),
                _ => work(self),
            }
        });
        self.stack.truncate(depth);
        self.end_loop(outer);
        flow
    }
}
