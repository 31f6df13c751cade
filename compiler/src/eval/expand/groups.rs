//! The size of a group, and the IDs of its members.

use std::collections::BTreeMap;
use std::rc::Rc;

use kit_lang::{Diagnostic, to_u32};

use super::requires::with_mentions;
use super::roles::is_for_members;
use super::{Entry, GroupState, Population};
use crate::codes;
use crate::eval::eval_stack::Task;
use crate::eval::{Evaluator, MAX_ELEMENTS};
use crate::hir::{DefRef, Expr, ExprId, Item, MemberDecl, MemberId};
use crate::names::own;
use crate::value::{Data, Origin, Value};

/// The maximum length of a member's ID or a resource's key, in bytes. With the cluster's name it is
/// part of a host name of at most 63.
pub(super) const MAX_ID_BYTES: usize = 40;

/// True for a name of lower-case letters, digits, `-` and `_`. Host names have `-` instead of `_`.
pub(super) fn is_label(text: &str, max_bytes: usize) -> bool {
    text.len() <= max_bytes
        && text.starts_with(|first: char| first.is_ascii_lowercase())
        && !text.ends_with('-')
        && text.bytes().all(|byte| {
            byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'_')
        })
}

/// The maximum `count` of a group: ten times the machines of the largest measured cluster.
const MAX_COUNT: i64 = 100_000;

/// Machines, counts and members of groups.
impl<'a> Evaluator<'a> {
    pub(super) fn count_field(&self, def: DefRef) -> Option<ExprId> {
        self.program.group_field(def, own::COUNT)
    }

    pub(crate) fn state(&mut self, def: DefRef) -> &mut GroupState<'a> {
        self.groups.entry(def).or_default()
    }

    /// True unless a condition around a group is false. The error is a condition that is unknown or
    /// wrong.
    pub(crate) fn group_exists(&mut self, def: DefRef) -> Result<bool, Value> {
        let conditions = self.program.group_conditions(def);
        if conditions.is_empty() {
            return Ok(true);
        }
        if let Some(exists) = self.existence.get(&def) {
            return exists.clone();
        }
        let exists = self.run(Task::Group(def), |evaluator| {
            for condition in conditions {
                let value = evaluator.eval(def.module, *condition);
                match evaluator.known_early(
                    &value,
                    def.module,
                    *condition,
                    "the existence of a group",
                ) {
                    Some(Data::Bool(true)) => {}
                    Some(Data::Bool(false)) => return Ok(false),
                    _ if matches!(value.data, Data::Unknown(_)) => return Err(value),
                    _ => return Err(Value::error(value.origin)),
                }
            }
            Ok(true)
        })?;
        self.existence.insert(def, exists.clone());
        exists
    }

    /// Reports a use of a group whose condition is false.
    pub(super) fn absent_group(&mut self, def: DefRef, origin: Origin) -> Value {
        let group = self.program.path_of(def);
        self.fail_at(
            codes::MAY_BE_NONE,
            origin,
            format!(
                "the group `{group}` does not exist, because the condition of its `if` is false"
            ),
        )
    }

    /// The machine configuration of a group. Members can change its fields.
    pub(crate) fn group_machine(&mut self, def: DefRef) -> Value {
        if let Some(machine) = &self.state(def).machine {
            return machine.clone();
        }
        let (task, error) = (Task::Machine(def), Value::error(Origin::def(def)));
        // The checker has reported most of these cycles.
        if self.is_open(task) && self.report.has_errors() {
            return error;
        }
        let expr = self.program.group_field(def, own::MACHINE);
        match self.run(task, |evaluator| {
            expr.map_or(error, |expr| evaluator.eval(def.module, expr))
        }) {
            Ok(machine) => self.state(def).machine.insert(machine).clone(),
            Err(error) => error,
        }
    }

    /// The number of machines of a group. For a range it is the maximum, so that rules hold for the
    /// largest cluster.
    pub(crate) fn group_count(&mut self, def: DefRef) -> Value {
        let origin = Origin::def(def);
        match self.group_exists(def) {
            Ok(true) => {}
            Ok(false) => return Value::new(Data::Int(0), origin),
            Err(other) => return Value::new(other.data, origin),
        }
        if let Some(count) = &self.state(def).count {
            return count.clone();
        }
        let Some(expr) = self.count_field(def) else {
            return match self.population(def) {
                Ok(population) => Value::new(Data::count(population.entries.len()), origin),
                Err(other) => Value::new(other.data, origin),
            };
        };
        let mut count = match self.run(Task::Group(def), |evaluator| {
            evaluator.eval(def.module, expr)
        }) {
            Ok(count) => count,
            Err(error) => return error,
        };
        match count.data {
            Data::Runtime(_) => {
                let message = "a count cannot depend on a value that is known only at run time";
                let help = Some("use a parameter, a constant or a data source");
                count = self.fail(codes::NEEDED_EARLIER, def.module, expr, message, help);
            }
            Data::Int(number) if !(0..=MAX_COUNT).contains(&number) => {
                let span = self.program.expr_span(def.module, expr);
                let code = if number < 0 {
                    codes::NEGATIVE_COUNT
                } else {
                    codes::TOO_MUCH
                };
                let message = format!("count is {number}: expected 0 to {MAX_COUNT}");
                let mentions = self.mentions(def.module, expr, &[]);
                self.report.push(with_mentions(
                    Diagnostic::error(code, span, message),
                    mentions,
                ));
                count = Value::error(count.origin);
            }
            Data::Range(min, max) if min > max => {
                let message =
                    format!("count is {min}..={max}, which is empty: write the minimum first");
                count = self.fail(codes::NEGATIVE_COUNT, def.module, expr, message, None);
            }
            Data::Range(min, max) if min < 0 || max > MAX_COUNT => {
                let code = if min < 0 {
                    codes::NEGATIVE_COUNT
                } else {
                    codes::TOO_MUCH
                };
                let message =
                    format!("count is {min}..={max}: expected a range within 0..={MAX_COUNT}");
                count = self.fail(code, def.module, expr, message, None);
            }
            Data::Range(min, max) => {
                self.state(def).min_count = Some(min);
                count.data = Data::Int(max);
            }
            _ => {}
        }
        self.state(def).count = Some(count.clone());
        count
    }

    /// True if the `count` of a group is a range. Without an `if`, that is known before its bounds
    /// are.
    pub(super) fn has_range(&mut self, def: DefRef) -> Value {
        let Some(expr) = self.count_field(def) else {
            return Value::new(Data::Bool(false), Origin::def(def));
        };
        let data = match self.group_count(def).data {
            Data::Int(_) => Data::Bool(self.state(def).min_count.is_some()),
            Data::Unknown(_) if !matches!(self.program.expr(def.module, expr), Expr::If { .. }) => {
                Data::Bool(self.program.is_range(def.module, expr))
            }
            unresolved => unresolved,
        };
        Value::new(data, Origin::expr(def.module, expr))
    }

    /// The members of a group, or the value that they depend on if it is unknown or an error.
    pub(crate) fn population(&mut self, def: DefRef) -> Result<Rc<Population<'a>>, Value> {
        if !self.group_exists(def)? {
            return Ok(Rc::default());
        }
        if let Some(population) = &self.state(def).population {
            return population.clone();
        }
        let (items, mut population) = (self.program.group_items(def), Population::default());
        let flow = self.run(Task::Group(def), |evaluator| {
            evaluator.populate(def, items, &mut population)
        })?;
        self.duplicate_hosts(def, &population);
        let result = flow.map(|()| Rc::new(population));
        let members = result
            .as_ref()
            .map_or(0, |population| population.entries.len());
        let state = self.state(def);

        state.members = vec![None; members];
        state.population = Some(result.clone());
        result
    }

    /// The members of a group, if they are evaluated already.
    pub(super) fn known_population(&self, def: DefRef) -> Option<&Population<'a>> {
        self.groups.get(&def)?.population.as_ref()?.as_deref().ok()
    }

    fn populate(
        &mut self,
        def: DefRef,
        items: &'a [Item],
        population: &mut Population<'a>,
    ) -> Result<(), Value> {
        let module = def.module;
        for item in items {
            match item {
                Item::Member(decl) => self.add_member(def, decl, population)?,
                // Rules are checked when the members are known.
                Item::For(_) | Item::If(_) if !is_for_members(item) => {}
                Item::For(repeated) => {
                    self.members_known(module, repeated.iterated)?;
                    let flow = self.repeat(module, repeated, |evaluator| {
                        evaluator.populate(def, &repeated.items, population)
                    });
                    if let (Err(unknown), Some(condition)) = (&flow, repeated.condition)
                        && unknown.origin == Origin::expr(module, condition)
                    {
                        self.known_early(unknown, module, condition, "the members of a group");
                    }
                    flow?;
                }
                Item::If(conditional) => {
                    self.members_known(module, conditional.condition)?;
                    if self.holds(module, conditional.condition)? {
                        self.populate(def, &conditional.items, population)?;
                    }
                }
                Item::Entry { .. } | Item::Element(_) | Item::Error => {
                    return Err(Value::error(Origin::def(def)));
                }
                Item::Field { .. } | Item::Require(_) => {}
            }
        }
        Ok(())
    }

    fn add_member(
        &mut self,
        def: DefRef,
        decl: &'a MemberDecl,
        population: &mut Population<'a>,
    ) -> Result<(), Value> {
        let module = def.module;
        let span = self.program.span(module, decl.span);
        let id = match &decl.id {
            MemberId::Name(name) => self.program.names.shared(*name),
            MemberId::Computed(expr) => {
                let value = self.eval(module, *expr);
                match self.known_early(&value, module, *expr, "the ID of a member") {
                    Some(Data::Str(text)) => text,
                    _ => return Err(value),
                }
            }
        };
        // An upper-case letter without quotes is a syntax error.
        let is_syntax_error = span.end as usize == span.start as usize + id.len()
            && id.starts_with(char::is_uppercase);
        let is_valid =
            is_syntax_error || self.check_label(&id, MAX_ID_BYTES, span, "ID of a member");
        if population.entries.len() >= MAX_ELEMENTS {
            self.report.error(
                codes::TOO_MUCH,
                span,
                format!("more than {MAX_ELEMENTS} members"),
            );
            return Err(Value::error(Origin::def(def)));
        }
        let index = to_u32(population.entries.len());
        let first = *population.by_id.entry(id.clone()).or_insert(index);
        if let Some(first) = population.entries.get(first as usize) {
            let first = self.program.span(module, first.decl.span);
            let error = Diagnostic::error(
                codes::MEMBER_TWICE,
                span,
                format!("duplicate member ID `{id}`"),
            );
            let error = match first == span {
                true => {
                    error.with_help("use a variable of the `for` in the ID: `member \"m${n}\"`")
                }
                false => error.with_label(first, "first member"),
            };
            if is_valid {
                self.report.push(error);
            }
            self.state(def).has_duplicate = true;
        }
        let env = self.stack[self.base..].into();
        population.entries.push(Entry { id, decl, env });
        Ok(())
    }

    /// Reports members that depend on a data source. Values in a collection are checked where they
    /// are used.
    fn members_known(&mut self, module: u16, expr: ExprId) -> Result<(), Value> {
        let value = self.eval(module, expr);
        let is_collection = matches!(value.data, Data::List(_) | Data::Map(_) | Data::Record(_));
        if is_collection
            || self
                .known_early(&value, module, expr, "the members of a group")
                .is_some()
        {
            Ok(())
        } else {
            Err(value)
        }
    }

    /// Reports IDs such as `a_1` and `a-1`, which have the same host name.
    fn duplicate_hosts(&mut self, def: DefRef, population: &Population<'a>) {
        if !population
            .entries
            .iter()
            .any(|entry| entry.id.contains('_'))
        {
            return;
        }
        let mut hosts = BTreeMap::new();
        for entry in &population.entries {
            let host = entry.id.replace('_', "-");
            let first = *hosts.entry(host.clone()).or_insert(entry);
            if first.id == entry.id {
                continue;
            }
            let span = |entry: &Entry<'_>| self.program.span(def.module, entry.decl.span);
            let (span, first_span) = (span(entry), span(first));
            let message = format!(
                "`{}` and `{}` have the same host name `{host}`",
                first.id, entry.id
            );
            self.report.push(
                Diagnostic::error(codes::MEMBER_TWICE, span, message)
                    .with_label(first_span, "first member"),
            );
        }
    }
}
