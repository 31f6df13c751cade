//! Expansion: resources, groups and members of a program, and their rules.

mod addresses;
mod cluster;
mod cluster_tests;
mod requires;
mod resource_cycles;
mod state_size;
pub(super) mod subnets;

use std::collections::BTreeSet;
use std::hash::BuildHasherDefault;
use std::rc::Rc;

use indexmap::IndexMap;
use kit_lang::{Diagnostic, Span};
use rustc_hash::FxHasher;

use super::eval_stack::Task;
use super::loop_cache::Invariants;
use super::{ErrorSite, Evaluator, LeaderGroup, MAX_ELEMENTS, Mode, RecordedGroup, RecordedValues, Slot};
use crate::codes;
use crate::disclosure::sent_fields;
use crate::hir::{DefKind, DefRef, Expr, ExprId, Item, MemberDecl, MemberId, Program, ROLE_VARIABLES};
use crate::names::{Name, own};
use crate::types::Ty;
use crate::value::{Data, Origin, OriginKind, Resource, ResourceConfig, ResourceKind, Unknown, Value};
use crate::walk::parts_of_expr;

/// Evaluated parts of a group.
#[derive(Debug, Default)]
pub(crate) struct GroupState<'a> {
    machine: Option<Value>,
    machine_is_open: bool,
    count: Option<Value>,
    /// The minimum of a `count` that is a range. `count` has its maximum.
    pub(crate) min_count: Option<i64>,
    population: Option<Result<Rc<Population<'a>>, Value>>,
    population_is_open: bool,
    members: Vec<MemberSlot>,
    /// IPs that were needed before the rest of their member.
    ips: IndexMap<u32, Value, BuildHasherDefault<FxHasher>>,
    is_checked: bool,
    has_duplicate: bool,
    /// The record of the first machine, for the rules of roles.
    first_machine: Option<Value>,
    /// Fields of the role, in the order of its schema.
    pub(crate) role: Vec<Value>,
}

/// The members of a group, without their fields.
#[derive(Debug, Default)]
pub(crate) struct Population<'a> {
    pub(crate) entries: Vec<Entry<'a>>,
    by_id: IndexMap<Rc<str>, u32, BuildHasherDefault<FxHasher>>,
}

#[derive(Debug)]
pub(crate) struct Entry<'a> {
    pub(crate) id: Rc<str>,
    pub(crate) decl: &'a MemberDecl,
    /// Variables of the `for`s around the member.
    env: Option<Box<[Value]>>,
}

#[derive(Debug, Clone)]
enum MemberSlot {
    New,
    Open,
    Done(Rc<MemberValue>),
}

impl MemberSlot {
    fn value(&self) -> Option<&MemberValue> {
        match self {
            MemberSlot::Done(value) => Some(value),
            MemberSlot::New | MemberSlot::Open => None,
        }
    }
}

/// The fields of a member.
#[derive(Debug)]
pub(crate) struct MemberValue {
    pub(crate) ip: Value,
    pub(crate) volume: Value,
    /// Fields that differ from the machine of the group, by position in the schema.
    pub(crate) overrides: Vec<(usize, Value)>,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    ProviderResource,
    Instance,
}

/// The evaluated `cluster` block and outputs.
#[derive(Debug, Default)]
pub(crate) struct Expanded {
    pub(crate) name: Option<Value>,
    pub(crate) provider: Option<Value>,
    pub(crate) leader: Option<DefRef>,
    pub(crate) outputs: Vec<(Name, Value)>,
}

impl<'a> Evaluator<'a> {
    /// Evaluates and checks all declarations.
    pub(crate) fn expand(&mut self) -> Expanded {
        let program = self.program;
        let module = program.module(0);
        let mut expanded = self.cluster();
        let provider = expanded.provider.as_ref();
        // Errors in resources come before errors in the groups that use them.
        self.resources(0, provider, Kind::ProviderResource);
        // If the leading group has errors, the rules of other groups do not depend on it.
        if let LeaderGroup::Group(leader, _) = self.leads {
            let before = self.report.count();
            self.group(leader, provider);
            if self.report.count() > before {
                self.leads = LeaderGroup::Unknown;
            }
        }
        self.declarations(0, provider);
        self.duplicate_addresses();
        self.check_state_size();
        self.check_subnets(provider);
        for (index, module) in (0..).zip(&program.modules).filter(|(_, module)| !module.is_component) {
            self.requires(index, &module.requires, &[], None);
            if index > 0 && !module.is_std {
                for (number, _) in (0..).zip(&module.defs).filter(|(_, def)| matches!(def.kind, DefKind::Let { .. })) {
                    self.def_value(DefRef { module: index, index: number });
                }
            }
        }
        if self.mode == Mode::Check {
            self.unused_components(expanded.provider.as_ref());
        }
        for index in &module.outputs {
            let value = self.def_value(DefRef { module: 0, index: *index });
            expanded.outputs.push((module.defs[*index as usize].name, value));
        }
        self.resource_cycles();
        expanded
    }

    fn resource(&mut self, def: DefRef, provider: Option<&Value>, kind: Kind) {
        let value = self.def_value(def);
        match &value.data {
            Data::Config(config) if self.is_of_kind(config, kind) => {
                let resource = Resource { kind: ResourceKind::Resource, def, index: 0 };
                self.declared_resource(resource, config, value.origin, provider);
            }
            Data::Map(entries) => {
                for (index, (key, entry)) in (0..).zip(entries.iter()) {
                    if kind == Kind::ProviderResource {
                        self.check_label(key, MAX_ID_BYTES, self.origin_span(entry.origin), "key of a resource");
                        self.resource_known(def, entry);
                    }
                    if let Data::Config(config) = &entry.data
                        && self.is_of_kind(config, kind)
                    {
                        let resource = Resource { kind: ResourceKind::Entry, def, index };
                        self.declared_resource(resource, config, entry.origin, provider);
                    }
                }
            }
            _ if kind == Kind::ProviderResource => self.resource_known(def, &value),
            _ => {}
        }
    }

    /// Reports a resource whose existence depends on a data source.
    fn resource_known(&mut self, def: DefRef, value: &Value) {
        if matches!(value.data, Data::Unknown(Unknown::Lookup(..)) | Data::Runtime(_))
            && let DefKind::Resource { value: whole } = self.program.def(def).kind
        {
            let Origin { kind, module, index } = value.origin;
            let at = if kind == OriginKind::Expr { (module, ExprId(index)) } else { (def.module, whole) };
            self.known_early(value, at.0, at.1, "the existence of a resource");
        }
    }

    fn is_of_kind(&self, config: &ResourceConfig, kind: Kind) -> bool {
        // Components of the standard library have only resources of the provider.
        let is_std = self.program.module(config.def.module).is_std;
        (self.program.component(config.def).is_some() && !is_std) == (kind == Kind::Instance)
    }

    /// Checks a resource of the provider, or an instance and its resources.
    fn declared_resource(
        &mut self,
        resource: Resource,
        config: &Rc<ResourceConfig>,
        origin: Origin,
        provider: Option<&Value>,
    ) {
        if self.program.component(config.def).is_none() {
            self.same_provider(config.def, origin, provider);
            self.complete(&config.fields, config.def, origin, None);
            self.note_subnet(resource, config, origin);
            return;
        }
        self.missing_fields(&config.fields, config.def, origin, None);
        if let Some(instance) = self.instance(resource, config, origin) {
            self.expand_instance(instance, provider);
        }
    }

    fn expand_instance(&mut self, instance: u16, provider: Option<&Value>) {
        let outer = self.enter_module(instance);
        self.resources(instance, provider, Kind::ProviderResource);
        self.declarations(instance, provider);
        let inside = self.program.module(instance);
        self.requires(instance, &inside.requires, &[], None);
        for index in &inside.outputs {
            self.def_value(DefRef { module: instance, index: *index });
        }
        self.leave_module(outer);
    }

    /// Evaluates the parameters, constants, groups and instances of a module or an instance.
    fn declarations(&mut self, module: u16, provider: Option<&Value>) {
        self.resources(module, provider, Kind::Instance);
        for (index, def) in (0..).zip(&self.program.module(module).defs) {
            match &def.kind {
                DefKind::Param { .. } | DefKind::Let { .. } => drop(self.def_value(DefRef { module, index })),
                DefKind::Group { .. } => self.group(DefRef { module, index }, provider),
                _ => {}
            }
        }
    }

    fn resources(&mut self, module: u16, provider: Option<&Value>, kind: Kind) {
        for (index, def) in (0..).zip(&self.program.module(module).defs) {
            if matches!(def.kind, DefKind::Resource { .. }) {
                self.resource(DefRef { module, index }, provider, kind);
            }
        }
    }

    /// Checks components that the file declares and does not use.
    fn unused_components(&mut self, provider: Option<&Value>) {
        let program = self.program;
        // A group in such a component may lead a cluster later.
        let leads = std::mem::take(&mut self.leads);
        for (module, read) in (0..).zip(&program.modules).filter(|(_, module)| !module.is_std && !module.is_component) {
            for def in (0..).zip(&read.defs).map(|(index, _)| DefRef { module, index }) {
                if program.component(def).is_some()
                    && self.is_unused(def)
                    && let Some(instance) = self.unused_instance(def)
                {
                    self.expand_instance(instance, provider);
                }
            }
        }
        self.leads = leads;
    }

    /// Reports an invalid name of a cluster, member or resource.
    fn check_label(&mut self, text: &str, max_bytes: usize, span: Span, what: &str) -> bool {
        let is_valid = is_label(text, max_bytes);
        if !is_valid {
            self.report.push(|_| {
                Diagnostic::error(codes::BAD_NAME, span, format!("{text:?} cannot be the {what}")).with_help(format!(
                    "use up to {max_bytes} lower-case letters, digits, `-` and `_`, beginning with a letter"
                ))
            });
        }
        is_valid
    }

    /// Reports a resource of another provider, once for each provider.
    fn same_provider(&mut self, def: DefRef, origin: Origin, provider: Option<&Value>) {
        // An unused component may be for another cluster.
        let Some(Value { data: Data::Config(config), origin: provider }) = provider.filter(|_| !self.is_in_unused())
        else {
            return;
        };
        if config.def.module == def.module || !self.reported_providers.insert(def.module) {
            return;
        }
        // A component of the standard library is reported at its instance.
        let is_std = self.program.module(origin.module).is_std;
        let span = self.created_at(origin.module).filter(|_| is_std).unwrap_or_else(|| self.origin_span(origin));
        let provider = self.origin_span(*provider);
        let (resource, cluster) = (self.program.path_of(def), self.program.path_of(config.def));
        self.report.push(|_| {
            let message = format!("`{resource}` does not belong to the provider of the cluster, `{cluster}`");
            Diagnostic::error(codes::FOREIGN_PROVIDER, span, message).with_label(provider, "provider of the cluster")
        });
    }

    /// Returns a value that must be known before data sources are queried. Returns None if it is not known, and reports an error if it never
    /// can be.
    fn known_early(&mut self, value: &Value, module: u16, expr: ExprId, what: &str) -> Option<Value> {
        let (source, label) = match value.first_unresolved().map(|value| &value.data) {
            None if value.has_runtime_value() => ("a value that is known only at run time".to_owned(), None),
            None => return Some(value.clone()),
            Some(Data::Unknown(unknown @ Unknown::Lookup(module, expr))) => {
                (self.describe_unknown(*unknown), Some(self.program.expr_span(*module, *expr)))
            }
            Some(_) => return None,
        };
        let span = self.program.expr_span(module, expr);
        self.report.push_of(self.cause(module, expr), codes::NEEDED_EARLIER, span, |_| {
            let message = format!("{what} cannot depend on {source}");
            let error =
                Diagnostic::error(codes::NEEDED_EARLIER, span, message).with_help("use a parameter or a constant");
            match label.filter(|label| *label != span) {
                Some(label) => error.with_label(label, "data source"),
                None => error,
            }
        });
        None
    }

    /// Takes the values and groups that were recorded for editors.
    pub(crate) fn take_recorded(&mut self) -> RecordedValues {
        let Some(mut recorded) = self.recorded.take() else { return RecordedValues::default() };
        for (module, slots) in (0..).zip(&self.slots).take(self.program.modules.len()) {
            for (index, slot) in (0..).zip(slots) {
                if let Slot::Done(value) = slot {
                    recorded.definitions.insert(DefRef { module, index }, value.clone());
                }
            }
        }
        for (def, state) in &self.groups {
            let population = state.population.as_ref().and_then(|population| population.as_ref().ok());
            let members = population.iter().flat_map(|population| population.entries.iter().zip(&state.members));
            let members = members.map(|(entry, slot)| {
                let span = self.program.span(def.module, entry.decl.span);
                (entry.id.clone(), span, slot.value().map(|value| value.ip.clone()))
            });
            let members: Vec<_> = members.collect();
            let count = Data::Int(i64::try_from(members.len()).unwrap_or(i64::MAX));
            let count = state.count.clone().unwrap_or_else(|| Value::new(count, Self::def_origin(*def)));
            recorded.groups.insert(*def, RecordedGroup { count, members });
        }
        recorded
    }

    /// An origin that is not an expression.
    pub(crate) fn span_origin(&mut self, span: Span) -> Origin {
        let index = u32::try_from(self.spans.len()).unwrap_or(u32::MAX);
        self.spans.push(span);
        Origin { kind: OriginKind::Place, module: 0, index }
    }
}

/// The maximum length of a member's ID or a resource's key, in bytes. With the cluster's name it is part of a host name of at most 63.
const MAX_ID_BYTES: usize = 40;

/// True for a name of lower-case letters, digits, `-` and `_`. Host names have `-` instead of `_`.
fn is_label(text: &str, max_bytes: usize) -> bool {
    text.len() <= max_bytes
        && text.starts_with(|first: char| first.is_ascii_lowercase())
        && !text.ends_with('-')
        && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'_'))
}

/// The maximum `count` of a group: ten times the machines of the largest measured cluster.
const MAX_COUNT: i64 = 100_000;

/// Machines, counts and members of groups.
impl<'a> Evaluator<'a> {
    pub(crate) fn group_items(&self, def: DefRef) -> &'a [Item] {
        match &self.program.def(def).kind {
            DefKind::Group { items, .. } => items,
            _ => &[],
        }
    }

    /// The expression of a field that a group sets.
    pub(crate) fn group_field_expr(&self, def: DefRef, wanted: Name) -> Option<ExprId> {
        self.group_items(def).iter().find_map(|item| match item {
            Item::Field { name, value, .. } if *name == wanted => Some(*value),
            _ => None,
        })
    }

    fn count_field(&self, def: DefRef) -> Option<ExprId> {
        self.group_field_expr(def, own::COUNT)
    }

    fn state(&mut self, def: DefRef) -> &mut GroupState<'a> {
        self.groups.entry(def).or_default()
    }

    fn eval_isolated(&mut self, module: u16, expr: ExprId) -> Value {
        let outer = self.isolate(module);
        let value = self.eval(module, expr);
        self.restore(outer);
        value
    }

    /// The machine configuration of a group. Members can change its fields.
    pub(crate) fn group_machine(&mut self, def: DefRef) -> Value {
        if let Some(machine) = &self.state(def).machine {
            return machine.clone();
        }
        let origin = Self::def_origin(def);
        if std::mem::replace(&mut self.state(def).machine_is_open, true) {
            // The checker has reported most of these cycles.
            if !self.report.has_errors() {
                self.cycle(Task::Machine(def));
            }
            return Value::new(Data::Error, origin);
        }
        self.begin(Task::Machine(def));
        let machine = match self.group_field_expr(def, own::MACHINE) {
            Some(expr) => self.eval_isolated(def.module, expr),
            None => Value::new(Data::Error, origin),
        };
        self.end();
        self.state(def).machine = Some(machine.clone());
        machine
    }

    /// The number of machines of a group. For a range it is the maximum, so that rules hold for the largest cluster.
    pub(crate) fn group_count(&mut self, def: DefRef) -> Value {
        let origin = Self::def_origin(def);
        if let Some(count) = &self.state(def).count {
            return count.clone();
        }
        let Some(expr) = self.count_field(def) else {
            return match self.population(def) {
                Ok(population) => {
                    Value::new(Data::Int(i64::try_from(population.entries.len()).unwrap_or(i64::MAX)), origin)
                }
                Err(other) => Value::new(other.data, origin),
            };
        };
        if self.state(def).population_is_open {
            return self.group_cycle(def);
        }
        self.state(def).population_is_open = true;
        self.begin(Task::Group(def));
        let mut count = self.eval_isolated(def.module, expr);
        self.end();
        self.state(def).population_is_open = false;
        match count.data {
            Data::Runtime(_) => {
                let message = || "a count cannot depend on a value that is known only at run time".to_owned();
                let help = Some("use a parameter, a constant or a data source");
                count = self.fail(codes::NEEDED_EARLIER, def.module, expr, message, help);
            }
            Data::Int(number) if !(0..=MAX_COUNT).contains(&number) => {
                let span = self.program.expr_span(def.module, expr);
                let code = if number < 0 { codes::NEGATIVE_COUNT } else { codes::TOO_MUCH };
                let mut error = Diagnostic::error(code, span, format!("count is {number}: expected 0 to {MAX_COUNT}"));
                for mention in self.mentions(def.module, expr, &[]).into_iter().filter(|mention| mention.span != span) {
                    error = error.with_label(mention.span, mention.text);
                }
                self.report.push(|_| error);
                count = Value::new(Data::Error, count.origin);
            }
            Data::Range(min, max) if 0 <= min && min <= max && max <= MAX_COUNT => {
                self.state(def).min_count = Some(min);
                count.data = Data::Int(max);
            }
            Data::Range(min, max) => {
                let code = if min < 0 || min > max { codes::NEGATIVE_COUNT } else { codes::TOO_MUCH };
                let message = || match min > max {
                    true => format!("count is {min}..={max}, which is empty: write the minimum first"),
                    false => format!("count is {min}..={max}: expected a range within 0..={MAX_COUNT}"),
                };
                count = self.fail(code, def.module, expr, message, None);
            }
            _ => {}
        }
        self.state(def).count = Some(count.clone());
        count
    }

    /// True if the `count` of a group is a range. Without an `if`, that is known before its bounds are.
    fn has_range(&mut self, def: DefRef) -> Value {
        let Some(expr) = self.count_field(def) else { return Value::new(Data::Bool(false), Self::def_origin(def)) };
        let data = match self.group_count(def).data {
            Data::Int(_) => Data::Bool(self.state(def).min_count.is_some()),
            Data::Unknown(_) if !matches!(self.program.expr(def.module, expr), Expr::If { .. }) => {
                Data::Bool(self.program.is_range(def.module, expr))
            }
            unresolved => unresolved,
        };
        Value::new(data, Origin::expr(def.module, expr))
    }

    fn group_cycle(&mut self, def: DefRef) -> Value {
        self.cycle(Task::Group(def));
        Value::new(Data::Error, Self::def_origin(def))
    }

    /// The members of a group, or the value that they depend on if it is unknown or an error.
    pub(crate) fn population(&mut self, def: DefRef) -> Result<Rc<Population<'a>>, Value> {
        if let Some(population) = &self.state(def).population {
            return population.clone();
        }
        if self.state(def).population_is_open {
            return Err(self.group_cycle(def));
        }
        self.state(def).population_is_open = true;
        self.begin(Task::Group(def));
        let mut population = Population::default();
        let outer = self.isolate(def.module);
        let flow = self.populate(def, self.group_items(def), &mut population);
        self.restore(outer);
        self.end();
        self.duplicate_hosts(def, &population);
        let result = flow.map(|()| Rc::new(population));
        let members = result.as_ref().map_or(0, |population| population.entries.len());
        let state = self.state(def);
        state.population_is_open = false;
        state.members = vec![MemberSlot::New; members];
        state.population = Some(result.clone());
        result
    }

    fn populate(&mut self, def: DefRef, items: &'a [Item], population: &mut Population<'a>) -> Result<(), Value> {
        let module = def.module;
        for item in items {
            match item {
                Item::Member(decl) => self.add_member(def, decl, population)?,
                // Rules are checked when the members are known.
                Item::For(_) | Item::If(_) if !is_for_members(item) => {}
                Item::For(repeated) => {
                    self.members_known(module, repeated.iterated)?;
                    let flow =
                        self.repeat(module, repeated, |evaluator| evaluator.populate(def, &repeated.items, population));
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
                    return Err(Value::new(Data::Error, Self::def_origin(def)));
                }
                Item::Field { .. } | Item::Require(_) => {}
            }
        }
        Ok(())
    }

    fn add_member(&mut self, def: DefRef, decl: &'a MemberDecl, population: &mut Population<'a>) -> Result<(), Value> {
        let module = def.module;
        let span = self.program.span(module, decl.span);
        let id = match &decl.id {
            MemberId::Name(name) => self.program.names.shared(*name),
            MemberId::Computed(expr) => {
                let value = self.eval(module, *expr);
                match self.known_early(&value, module, *expr, "the ID of a member").map(|known| known.data) {
                    Some(Data::Str(text)) => text,
                    _ => return Err(value),
                }
            }
        };
        // An upper-case letter without quotes is a syntax error.
        let is_syntax_error = span.end as usize == span.start as usize + id.len() && id.starts_with(char::is_uppercase);
        let is_valid = is_syntax_error || self.check_label(&id, MAX_ID_BYTES, span, "ID of a member");
        if population.entries.len() >= MAX_ELEMENTS {
            self.report.error(codes::TOO_MUCH, span, || format!("more than {MAX_ELEMENTS} members"));
            return Err(Value::new(Data::Error, Self::def_origin(def)));
        }
        let index = u32::try_from(population.entries.len()).unwrap_or(u32::MAX);
        match population.by_id.entry(id.clone()) {
            indexmap::map::Entry::Occupied(first) => {
                let first = population.entries[*first.get() as usize].decl.span;
                let first = self.program.span(module, first);
                let error = Diagnostic::error(codes::MEMBER_TWICE, span, format!("duplicate member ID `{id}`"));
                let error = match first == span {
                    true => error.with_help("use a variable of the `for` in the ID: `member \"m${n}\"`"),
                    false => error.with_label(first, "first member"),
                };
                if is_valid {
                    self.report.push(|_| error);
                }
                self.state(def).has_duplicate = true;
            }
            indexmap::map::Entry::Vacant(free) => drop(free.insert(index)),
        }
        let env = (self.stack.len() > self.base).then(|| Box::from(&self.stack[self.base..]));
        population.entries.push(Entry { id, decl, env });
        Ok(())
    }

    /// Reports members that depend on a data source. Values in a collection are checked where they are used.
    fn members_known(&mut self, module: u16, expr: ExprId) -> Result<(), Value> {
        let value = self.eval(module, expr);
        let is_collection = matches!(value.data, Data::List(_) | Data::Map(_) | Data::Record(_));
        if is_collection || self.known_early(&value, module, expr, "the members of a group").is_some() {
            Ok(())
        } else {
            Err(value)
        }
    }

    /// Reports IDs such as `a_1` and `a-1`, which have the same host name.
    fn duplicate_hosts(&mut self, def: DefRef, population: &Population<'a>) {
        if !population.entries.iter().any(|entry| entry.id.contains('_')) {
            return;
        }
        let mut hosts: IndexMap<String, usize> = IndexMap::new();
        for (index, entry) in population.entries.iter().enumerate() {
            let first = *hosts.entry(entry.id.replace('_', "-")).or_insert(index);
            let first = &population.entries[first];
            if first.id == entry.id {
                continue;
            }
            let span = |entry: &Entry<'_>| self.program.span(def.module, entry.decl.span);
            let (span, first_span) = (span(entry), span(first));
            self.report.push(|_| {
                let host = entry.id.replace('_', "-");
                let message = format!("`{}` and `{}` have the same host name `{host}`", first.id, entry.id);
                Diagnostic::error(codes::MEMBER_TWICE, span, message).with_label(first_span, "first member")
            });
        }
    }
}

/// Fields of members and groups, and addresses of resources.
impl<'a> Evaluator<'a> {
    /// The machine configuration of a group, without the fields of members. None if its type is unknown.
    pub(crate) fn machine_config(&mut self, def: DefRef) -> Option<Rc<ResourceConfig>> {
        let machine = self.group_machine(def);
        if let Data::Config(config) = &machine.data {
            return Some(Rc::clone(config));
        }
        // The type can be known although the configuration is not.
        let kind = self.checked.group(self.program.written_def(def)).and_then(|info| info.machine)?;
        let open = if matches!(machine.data, Data::Unknown(_)) { machine.data } else { Data::Error };
        let fields = vec![Value::new(open, machine.origin); self.program.schema(kind).fields.len()];
        Some(Rc::new(ResourceConfig { def: kind, fields }))
    }

    /// The fields of a member.
    pub(crate) fn member_value(&mut self, def: DefRef, index: u32) -> Option<Rc<MemberValue>> {
        if let Some(MemberSlot::Done(value)) = self.groups.get(&def).and_then(|state| state.members.get(index as usize))
        {
            return Some(value.clone());
        }
        let population = self.population(def).ok()?;
        // The machine can use the IPs of members, so it comes before the slot is open.
        let machine = self.group_machine(def);
        match self.state(def).members.get(index as usize)? {
            MemberSlot::Done(value) => return Some(value.clone()),
            MemberSlot::Open => {
                self.cycle(Task::Member(def, index));
                return None;
            }
            MemberSlot::New => {}
        }
        self.state(def).members[index as usize] = MemberSlot::Open;
        self.begin(Task::Member(def, index));
        let entry = &population.entries[index as usize];
        let outer_context = self.isolate(def.module);
        if let Some(env) = &entry.env {
            self.stack.extend_from_slice(env);
        }
        let value = Rc::new(self.member_fields(def, &machine, (index, entry)));
        self.restore(outer_context);
        self.end();
        self.state(def).members[index as usize] = MemberSlot::Done(value.clone());
        Some(value)
    }

    /// The IP that is set in a member. It is evaluated separately, because the machine can use it.
    fn declared_ip(&mut self, def: DefRef, index: u32) -> Option<Value> {
        if let Some(ip) = self.state(def).ips.get(&index) {
            return Some(ip.clone());
        }
        let population = self.population(def).ok()?;
        let entry = population.entries.get(index as usize)?;
        let written = entry.decl.items.iter().find_map(|item| match item {
            Item::Field { name: own::IP, value, .. } => Some(*value),
            _ => None,
        })?;
        let what = Task::Ip(def, index);
        if self.is_open(what) {
            self.cycle(what);
            let error = Value::new(Data::Error, Self::def_origin(def));
            self.state(def).ips.insert(index, error.clone());
            return Some(error);
        }
        self.begin(what);
        let outer_context = self.isolate(def.module);
        if let Some(env) = &entry.env {
            self.stack.extend_from_slice(env);
        }
        let ip = self.eval(def.module, written);
        self.restore(outer_context);
        self.end();
        // A cycle may have set an error.
        Some(self.state(def).ips.entry(index).or_insert(ip).clone())
    }

    /// The place of the ID of a member.
    pub(crate) fn member_span(&self, def: DefRef, index: u32) -> Option<Span> {
        let population = self.groups.get(&def)?.population.as_ref()?.as_ref().ok()?;
        Some(self.program.span(def.module, population.entries.get(index as usize)?.decl.span))
    }

    /// True if all fields of a member are evaluated.
    fn is_done(&self, def: DefRef, index: u32) -> bool {
        let members = self.groups.get(&def).map(|state| &state.members);
        matches!(members.and_then(|members| members.get(index as usize)), Some(MemberSlot::Done(_)))
    }

    fn member_fields(&mut self, def: DefRef, machine: &Value, (index, entry): (u32, &Entry<'a>)) -> MemberValue {
        let program = self.program;
        let origin = Self::def_origin(def);
        let described = match &machine.data {
            Data::Config(config) => Some(config.def),
            _ => self.checked.group(self.program.written_def(def)).and_then(|info| info.machine),
        };
        let Some(kind) = described else {
            let error = Value::new(Data::Error, origin);
            // The IP is needed to find duplicates.
            let ip = entry.decl.items.iter().find_map(|item| match item {
                Item::Field { name: own::IP, value, .. } => Some(*value),
                _ => None,
            });
            let ip = ip.map_or_else(|| error.clone(), |ip| self.eval(def.module, ip));
            return MemberValue { ip, volume: error, overrides: Vec::new() };
        };
        let schema = program.schema(kind);
        let mut given = std::mem::take(&mut self.scratch);
        // Each member resets the buffer, so it is initialized once for a group.
        if given.len() != schema.fields.len() {
            given.clear();
            given.resize(schema.fields.len(), Value::new(Data::Missing, origin));
        }
        let error = self.member_overrides(def, kind, (index, entry), &mut given).err();
        let mut member = MemberValue {
            ip: Value::new(Data::None, origin),
            volume: Value::new(Data::None, origin),
            overrides: Vec::new(),
        };
        for (position, (field, own)) in schema.fields.iter().zip(&mut given).enumerate() {
            let is_given = !matches!(own.data, Data::Missing);
            let pinned = match field.name {
                own::IP => &mut member.ip,
                own::VOLUME => &mut member.volume,
                _ => {
                    // `none` instead of `none` is not an override.
                    let is_same = matches!(own.data, Data::None)
                        && matches!(&machine.data, Data::Config(config)
                            if matches!(config.fields[position].data, Data::None));
                    if is_same {
                        own.data = Data::Missing;
                    } else if is_given {
                        member.overrides.push((position, std::mem::replace(own, Value::new(Data::Missing, origin))));
                    }
                    continue;
                }
            };
            *pinned = match (&error, &machine.data) {
                _ if is_given => std::mem::replace(own, Value::new(Data::Missing, origin)),
                (Some(error), _) => error.clone(),
                (None, Data::Config(config)) => config.fields[position].clone(),
                (None, Data::Unknown(unknown)) => Value::new(Data::Unknown(*unknown), machine.origin),
                (None, _) => Value::new(Data::Error, machine.origin),
            };
        }
        self.scratch = given;
        member
    }

    /// Evaluates the fields that a member sets. Those that are the same in each iteration of a `for` are evaluated once.
    fn member_overrides(
        &mut self,
        def: DefRef,
        kind: DefRef,
        (index, entry): (u32, &Entry<'a>),
        given: &mut [Value],
    ) -> Result<(), Value> {
        let module = def.module;
        let items = &entry.decl.items;
        if items.iter().any(|item| !matches!(item, Item::Field { .. })) {
            return self.set_fields(module, kind, items, given);
        }
        let known_ip = self.state(def).ips.get(&index).cloned();
        let schema = self.program.schema(kind);
        let outer = entry.env.is_some().then(|| self.begin_member());
        let mut unknown = false;
        for item in items {
            let Item::Field { name, value: expr, .. } = item else { continue };
            let Some(position) = schema.position(*name) else {
                unknown = true;
                continue;
            };
            let field = &schema.fields[position];
            if field.is_runtime {
                continue;
            }
            given[position] = match &known_ip {
                Some(ip) if *name == own::IP => self.field_value(ip.clone(), field),
                _ => self.cached_field(module, *expr, field),
            };
            if *name == own::IP
                && let Some(error) = self.state(def).ips.get(&index).filter(|ip| matches!(ip.data, Data::Error))
            {
                // A cycle.
                given[position] = error.clone();
            }
        }
        if let Some(outer) = outer {
            self.end_member(outer);
        }
        if unknown {
            // An unknown field is probably a missing one with a wrong name.
            for field in given.iter_mut().filter(|field| matches!(field.data, Data::Missing)) {
                field.data = Data::Error;
            }
        }
        Ok(())
    }

    /// A field of a group, a member, or its machine or volume.
    pub(crate) fn group_resource_field(&mut self, resource: Resource, name: Name, origin: Origin) -> Value {
        let program = self.program;
        let text = program.names.text(name);
        let def = resource.def;
        match (resource.kind, text) {
            (ResourceKind::Group | ResourceKind::Members, "count") => self.group_count(def),
            (ResourceKind::Group, "members") => {
                Value::new(Data::Resource(Resource { kind: ResourceKind::Members, ..resource }), origin)
            }
            (ResourceKind::Group, "name") => Value::new(Data::Str(program.names.shared(program.def(def).name)), origin),
            (ResourceKind::Group, _) => match self.population(def) {
                Ok(population) => match population.by_id.get(text) {
                    Some(index) => {
                        Value::new(Data::Resource(Resource { kind: ResourceKind::Member, def, index: *index }), origin)
                    }
                    None => Value::new(Data::Error, origin),
                },
                Err(other) => Value::new(other.data, origin),
            },
            (ResourceKind::Member, "id") => match self.population(def) {
                Ok(population) => match population.entries.get(resource.index as usize) {
                    Some(entry) => Value::new(Data::Str(entry.id.clone()), origin),
                    None => Value::new(Data::Error, origin),
                },
                Err(other) => Value::new(other.data, origin),
            },
            (ResourceKind::Member, "machine") => {
                Value::new(Data::Resource(Resource { kind: ResourceKind::Machine, ..resource }), origin)
            }
            (ResourceKind::Member, "ip")
                if !self.is_done(def, resource.index)
                    && let Some(ip) = self.declared_ip(def, resource.index) =>
            {
                ip
            }
            (ResourceKind::Member, "ip") => match self.member_value(def, resource.index) {
                Some(member) if self.is_unset_on_member(def, resource.index, name, &member.ip) => {
                    self.missing_identity(name, origin)
                }
                Some(member) => member.ip.clone(),
                None => Value::new(Data::Error, origin),
            },
            (ResourceKind::Member, "volume") => match self.member_value(def, resource.index) {
                Some(member) if self.is_unset_on_member(def, resource.index, name, &member.volume) => {
                    self.missing_identity(name, origin)
                }
                Some(member) => match &member.volume.data {
                    Data::Config(_) => {
                        Value::new(Data::Resource(Resource { kind: ResourceKind::Volume, ..resource }), origin)
                    }
                    other => Value::new(other.clone(), origin),
                },
                None => Value::new(Data::Error, origin),
            },
            (ResourceKind::Machine, _) => {
                let Some(config) = self.machine_config(def) else { return Value::new(Data::Error, origin) };
                let schema = program.schema(config.def);
                let Some(position) = schema.position(name) else { return Value::new(Data::Error, origin) };
                if schema.fields[position].is_runtime {
                    return self.runtime_field(resource, name, origin);
                }
                let Some(member) = self.member_value(def, resource.index) else {
                    return Value::new(Data::Error, origin);
                };
                match text {
                    "ip" => member.ip.clone(),
                    "volume" => member.volume.clone(),
                    _ => match member.overrides.iter().find(|(at, _)| *at == position) {
                        Some((_, value)) => value.clone(),
                        None => config.fields[position].clone(),
                    },
                }
            }
            (ResourceKind::Volume, _) => {
                let Some(member) = self.member_value(def, resource.index) else {
                    return Value::new(Data::Error, origin);
                };
                let Data::Config(volume) = &member.volume.data else { return Value::new(Data::Error, origin) };
                let schema = program.schema(volume.def);
                match schema.position(name) {
                    Some(position) if schema.fields[position].is_runtime => self.runtime_field(resource, name, origin),
                    Some(position) => volume.fields[position].clone(),
                    None => Value::new(Data::Error, origin),
                }
            }
            _ => Value::new(Data::Error, origin),
        }
    }

    /// True if a member lacks an IP or volume that it sets according to its type: the value is `none`.
    fn is_unset_on_member(&mut self, def: DefRef, index: u32, field: Name, value: &Value) -> bool {
        if self.is_presence_test || !matches!(value.data, Data::None) {
            return false;
        }
        let population = self.population(def).ok();
        let id =
            population.as_ref().and_then(|population| population.entries.get(index as usize)).map(|entry| &entry.id);
        let id = id.and_then(|id| self.program.names.find(id));
        self.checked.group(self.program.written_def(def)).is_some_and(|info| info.owns(id, field))
    }

    fn missing_identity(&mut self, field: Name, origin: Origin) -> Value {
        let (span, field) = (self.origin_span(origin), self.program.names.text(field));
        self.report.error(codes::MAY_BE_NONE, span, || format!("the `{field}` of this member is `none`"));
        Value::new(Data::Error, origin)
    }

    /// `managers.members["m1"]`
    pub(crate) fn member_by_id(&mut self, module: u16, at: ExprId, def: DefRef, id: &str, origin: Origin) -> Value {
        match self.population(def) {
            Ok(population) => match population.by_id.get(id) {
                Some(index) => {
                    Value::new(Data::Resource(Resource { kind: ResourceKind::Member, def, index: *index }), origin)
                }
                None => {
                    let keys = population.by_id.keys().map(|key| &**key);
                    let message = format!("the group `{}` has no member", self.program.path_of(def));
                    self.unknown_key(module, at, id, keys, &message)
                }
            },
            Err(other) => Value::new(other.data, origin),
        }
    }

    /// The IDs and members of a group, for a `for`.
    pub(crate) fn member_resources(
        &mut self,
        resource: Resource,
        origin: Origin,
    ) -> Result<Vec<(Value, Value)>, Value> {
        if resource.kind != ResourceKind::Members {
            return Err(Value::new(Data::Error, origin));
        }
        if self.count_field(resource.def).is_some() {
            let (span, group) = (self.origin_span(origin), self.program.path_of(resource.def));
            self.report.error(codes::POPULATION, span, || {
                format!("the group `{group}` has a count, so its machines cannot be iterated")
            });
            return Err(Value::new(Data::Error, origin));
        }
        let population = self.population(resource.def)?;
        let all = population.entries.iter().enumerate().map(|(index, entry)| {
            let index = u32::try_from(index).unwrap_or(u32::MAX);
            let member = Data::Resource(Resource { kind: ResourceKind::Member, def: resource.def, index });
            (Value::new(Data::Str(entry.id.clone()), origin), Value::new(member, origin))
        });
        Ok(all.collect())
    }

    /// The address of a resource in the graph and in commands.
    pub(crate) fn address(&self, resource: Resource) -> String {
        let name = self.program.path_of(resource.def);
        let member = || {
            let population = self.groups.get(&resource.def).and_then(|state| state.population.as_ref());
            let id = population
                .and_then(|known| known.as_ref().ok())
                .and_then(|known| known.entries.get(resource.index as usize));
            id.map_or_else(String::new, |entry| format!("{name}.{}", entry.id))
        };
        match resource.kind {
            ResourceKind::Resource | ResourceKind::Group | ResourceKind::Members => name,
            ResourceKind::Entry => {
                let described = match &self.slots[resource.def.module as usize][resource.def.index as usize] {
                    Slot::Done(Value { data: Data::Map(entries), .. }) => {
                        entries.get_index(resource.index as usize).map(|(key, _)| key.clone())
                    }
                    _ => None,
                };
                format!("{name}[\"{}\"]", described.unwrap_or_else(|| "".into()))
            }
            ResourceKind::Member => member(),
            ResourceKind::Machine => format!("{}.machine", member()),
            ResourceKind::Volume => format!("{}.volume", member()),
        }
    }
}

/// The slots of some [`ROLE_VARIABLES`].
const MEMBERS: u32 = 1;
const MACHINES: u32 = 3;
const LEADER: u32 = 4;
const READS_SECRETS: u32 = 5;
const SETS_ROLE: u32 = 6;
const HAS_DATA_VOLUME: u32 = 7;

/// Rules of groups: a machine, members or a count, and the rules of the role.
impl<'a> Evaluator<'a> {
    fn group(&mut self, def: DefRef, provider: Option<&Value>) {
        if !std::mem::replace(&mut self.state(def).is_checked, true) {
            let outer = self.isolate(def.module);
            self.check_group(def, provider);
            self.restore(outer);
        }
    }

    fn check_group(&mut self, def: DefRef, provider: Option<&Value>) {
        let program = self.program;
        let span = program.def_span(def);
        let machine = self.group_machine(def);
        let has_errors = matches!(program.def(def).kind, DefKind::Group { role: None, .. })
            || self.checked.group(program.written_def(def)).is_some_and(|info| info.has_errors);
        if self.group_field_expr(def, own::MACHINE).is_none() && !has_errors {
            self.report
                .error(codes::MISSING_FIELD, span, || format!("missing field `machine` of `{}`", program.path_of(def)));
        }
        if let Data::Config(config) = &machine.data {
            self.same_provider(config.def, machine.origin, provider);
        }
        let population = self.population(def);
        let has_members = self.group_items(def).iter().any(is_for_members);
        match (self.count_field(def), has_members) {
            (Some(count), true) => {
                let count = program.expr_span(def.module, count);
                self.report.push(|_| {
                    Diagnostic::error(codes::POPULATION, count, "a group has either members or a count, not both")
                        .with_label(span, "this group has members")
                });
            }
            (Some(_), false) => self.counted_machines(def, &machine),
            (None, false) => {
                if !has_errors {
                    let message = || format!("the group `{}` has neither members nor a count", program.path_of(def));
                    self.report.error(codes::POPULATION, span, message);
                }
                return;
            }
            (None, true) => {
                if let Ok(population) = &population {
                    self.members(def, population.entries.len());
                }
            }
        }
        for item in self.group_items(def).iter().filter(|item| item.has(Item::is_require)) {
            self.requires(def.module, std::slice::from_ref(item), &[], None);
        }
        if let DefKind::Group { role: Some(role), .. } = &program.def(def).kind {
            self.role(def, *role);
        }
    }

    /// Checks the machine of a group with a count. Its machines have no names, and so no IP and no volume.
    fn counted_machines(&mut self, def: DefRef, machine: &Value) {
        self.group_count(def);
        let Data::Config(config) = &machine.data else { return };
        // Many groups can share a valid configuration.
        if self.counted.as_ref().is_some_and(|valid| Rc::ptr_eq(valid, config)) {
            return;
        }
        let before = self.report.count();
        self.complete(&config.fields, config.def, machine.origin, self.machine_span(def));
        let program = self.program;
        for (field, value) in program.schema(config.def).fields.iter().zip(&config.fields) {
            // A host has a volume by default. Its rule about the IP reports the count.
            let is_pinned = matches!(field.name, own::IP | own::VOLUME) && field.default.is_none();
            if !is_pinned || matches!(value.data, Data::None) || value.is_unresolved() {
                continue;
            }
            let (span, declared) = (self.origin_span(value.origin), program.def_span(def));
            let field = program.names.text(field.name);
            self.report.push(|_| {
                Diagnostic::error(
                    codes::PINNED_COUNT,
                    span,
                    format!("machines of a group with a count cannot have `{field}`"),
                )
                .with_label(declared, "this group has a count")
                .with_help("give the group members instead")
            });
        }
        if self.report.count() == before {
            self.counted = Some(config.clone());
        }
    }

    fn machine_span(&self, def: DefRef) -> Option<Span> {
        self.group_field_expr(def, own::MACHINE).map(|expr| self.program.expr_span(def.module, expr))
    }

    /// Checks the machine of each member.
    fn members(&mut self, def: DefRef, count: usize) {
        let Some(config) = self.machine_config(def) else { return };
        let (kind, base) = (config.def, &config.fields);
        let machine = self.group_machine(def);
        let program = self.program;
        let schema = program.schema(kind);
        let (ip_at, volume_at) = (schema.position(own::IP), schema.position(own::VOLUME));
        let (requires, names) = self.requires_of(kind);
        let fields_of_requires = self.fields_of_requires(kind);
        // Rules that use no field of a member are checked once.
        let mut is_checked = vec![false; requires.len()];
        let bit = |position: usize| if position < 64 { 1u64 << position } else { u64::MAX };
        let pinned = ip_at.map_or(0, bit) | volume_at.map_or(0, bit);
        let power = program.names.find("power").and_then(|name| Some((name, schema.position(name)?)));
        if let Some((name, position)) = power {
            self.check_script_variables(name, &base[position]);
        }
        let login_fields = sent_fields(&program.path_of(kind)).iter().filter_map(|name| program.names.find(name));
        let login_fields: Vec<_> = login_fields.filter_map(|name| Some((name, schema.position(name)?))).collect();
        // The stack has the fields of the group; those of each member replace them in turn.
        let bottom = self.stack.len();
        self.stack.extend_from_slice(base);
        let invariants = Invariants::before(u32::try_from(base.len()).unwrap_or(u32::MAX)).without(pinned);
        let outer_loop = self.begin_loop(bottom, invariants);
        let mut changed_before = pinned;
        let named = self.checked.group(program.written_def(def)).and_then(|info| info.machine_named.as_ref());
        let is_quiet = self.is_quiet || base.iter().any(Value::has_runtime_value);
        let outer_quiet = std::mem::replace(&mut self.is_quiet, is_quiet);
        for index in 0..count {
            let index = u32::try_from(index).unwrap_or(u32::MAX);
            let Some(member) = self.member_value(def, index) else { continue };
            self.check_identity_is_known(def, index, own::IP, &member.ip);
            self.check_identity_is_known(def, index, own::VOLUME, &member.volume);
            for (name, position) in &login_fields {
                let own = member.overrides.iter().find(|(at, _)| at == position).map(|(_, value)| value);
                self.check_identity_is_known(def, index, *name, own.unwrap_or(&base[*position]));
            }
            let outer = std::mem::replace(&mut self.base, bottom);
            let mut changed = pinned;
            self.is_quiet = is_quiet || member.overrides.iter().any(|(_, value)| value.has_runtime_value());
            for (position, value) in &member.overrides {
                self.stack[self.base + position] = value.clone();
                changed |= bit(*position);
                if let Some((name, _)) = power.filter(|(_, at)| at == position) {
                    self.check_script_variables(name, value);
                }
            }
            // Members that set the same fields share a cache.
            if std::mem::replace(&mut changed_before, changed) != changed {
                self.begin_loop(bottom, invariants.without(changed));
            }
            for (position, value) in [(ip_at, &member.ip), (volume_at, &member.volume)] {
                if let Some(position) = position {
                    self.stack[self.base + position] = value.clone();
                }
            }
            let fields = schema.fields.iter().zip(&self.stack[self.base..]);
            if fields.into_iter().any(|(field, value)| !field.is_runtime && matches!(value.data, Data::Missing)) {
                let fields = self.stack[self.base..].to_vec();
                self.missing_fields(&fields, kind, machine.origin, self.machine_span(def));
            }
            if let Some(named) = named {
                self.check_named_machine(def, index, kind, named);
            }
            for (at, item) in requires.iter().enumerate() {
                let is_shared = fields_of_requires.get(at).is_some_and(|fields| fields & changed == 0);
                if !is_shared || !std::mem::replace(&mut is_checked[at], true) {
                    self.requires(kind.module, std::slice::from_ref(item), &names, Some(machine.origin));
                }
            }
            for (position, _) in &member.overrides {
                self.stack[bottom + position] = base[*position].clone();
            }
            self.base = outer;
        }
        self.is_quiet = outer_quiet;
        self.end_loop(outer_loop);
        self.stack.truncate(bottom);
    }

    /// Checks the conditions of a named machine type with the fields of a member.
    fn check_named_machine(&mut self, def: DefRef, index: u32, kind: DefRef, mut named: &'a Ty) {
        let Some(span) = self.member_span(def, index) else { return };
        let fields = self.stack[self.base..].to_vec();
        let machine = Data::Config(Rc::new(ResourceConfig { def: kind, fields }));
        let mut machine = Value::new(machine, self.span_origin(span));
        let site = ErrorSite { span: Some(span), ..ErrorSite::default() };
        // The resolver excludes cycles of type names.
        while let Ty::Alias(alias) = named
            && let DefKind::Type { ty, refinement } = &self.program.def(*alias).kind
        {
            machine = self.refined(machine, refinement.as_ref(), &site, "");
            named = ty;
        }
    }

    /// Reports an IP, a volume or a login of a member that depends on a data source.
    fn check_identity_is_known(&mut self, def: DefRef, index: u32, field: Name, value: &Value) {
        if !matches!(value.data, Data::Unknown(Unknown::Lookup(..)) | Data::Runtime(_)) {
            return;
        }
        let Ok(population) = self.population(def) else { return };
        let Some(entry) = population.entries.get(index as usize) else { return };
        let expr = entry.decl.items.iter().find_map(|item| match item {
            Item::Field { name, value, .. } if *name == field => Some(*value),
            _ => None,
        });
        if let Some(expr) = expr.or_else(|| self.group_field_expr(def, own::MACHINE)) {
            let what = format!("the {} of a member", self.program.names.text(field));
            self.known_early(value, def.module, expr, &what);
        }
    }

    /// Evaluates the fields of the role, and checks its rules.
    fn role(&mut self, def: DefRef, role: DefRef) {
        let program = self.program;
        let schema = program.schema(role);
        let origin = Self::def_origin(def);
        let mut fields = vec![Value::new(Data::Missing, origin); schema.fields.len()];
        for item in self.group_items(def) {
            let Item::Field { name, value, .. } = item else { continue };
            let Some(position) = schema.position(*name) else { continue };
            let value = self.eval(def.module, *value);
            self.check_script_variables(*name, &value);
            fields[position] = self.field_value(value, &schema.fields[position]);
            if program.names.text(*name) == "autoscale" {
                self.check_hook(&mut fields[position]);
            }
        }
        let outer = std::mem::replace(&mut self.base, self.stack.len());
        let (requires, names) = self.requires_of(role);
        let used = *self.used_by_role.entry(role).or_insert_with(|| used_variables(program, role, requires));
        let variables = self.role_variables(def, used);
        self.stack.extend(variables);
        self.role_defaults(role, &mut fields, origin);
        self.missing_fields(&fields, role, origin, None);
        self.stack.extend_from_slice(&fields);
        self.requires(role.module, requires, &names, Some(origin));
        self.stack.truncate(self.base);
        self.base = outer;
        if let Some(state) = self.groups.get_mut(&def) {
            state.role = fields;
        }
    }

    /// Reports secrets and runtime fields in `autoscale`. Controllers read it from the revision, which has neither.
    fn check_hook(&mut self, hook: &mut Value) {
        let Data::Record(fields) = &hook.data else { return };
        for (field, value) in fields.iter() {
            if matches!(value.data, Data::Script(_)) {
                self.check_script_variables(*field, value);
            } else if value.has_runtime_field() {
                let (span, field) = (self.origin_span(value.origin), self.program.names.text(*field));
                let message = || format!("`{field}` of `autoscale` is known only at run time");
                self.report.error(codes::RUNTIME_VALUE_USED, span, message);
            }
        }
        if hook.has_runtime_field() {
            // The rules of the role would report it again.
            hook.data = Data::Error;
        }
    }

    /// Reports variables of a script that only the `setup` of a machine can have.
    fn check_script_variables(&mut self, field: Name, value: &Value) {
        let Data::Script(script) = &value.data else { return };
        let program = self.program;
        let (span, field) = (self.origin_span(value.origin), program.names.text(field));
        for (name, variable) in &script.variables {
            let (code, problem) = if variable.has_secret(program) {
                (codes::SECRET_USED, "is a secret")
            } else if variable.has_runtime_field() {
                (codes::RUNTIME_VALUE_USED, "is known only at run time")
            } else {
                continue;
            };
            let message = format!("the variable {name} of the script `{field}` {problem}");
            let help = "only `setup` can use it: write it to a file there, and read that file";
            self.report.push(|_| Diagnostic::error(code, span, message).with_help(help));
        }
    }

    /// The values of [`crate::hir::ROLE_VARIABLES`] for a group. Those without a bit in `used` are missing.
    fn role_variables(&mut self, def: DefRef, used: u64) -> [Value; ROLE_VARIABLES.len()] {
        let origin = Self::def_origin(def);
        let missing = Value::new(Data::Missing, origin);
        let is_used = |slot: u32| used & (1 << slot) != 0;
        // With a duplicate ID, the number of members is not certain.
        let unknown = self.state(def).has_duplicate.then(|| Value::new(Data::Error, origin));
        let count = unknown.clone().unwrap_or_else(|| self.group_count(def));
        let members = match unknown {
            Some(unknown) => unknown,
            None if is_used(MEMBERS) => self.member_records(def),
            None => missing.clone(),
        };
        let leads = match self.leads {
            LeaderGroup::Group(leader, origin) if leader == def => Value::new(Data::Bool(true), origin),
            LeaderGroup::Group(..) | LeaderGroup::None => Value::new(Data::Bool(false), origin),
            LeaderGroup::Unknown => Value::new(Data::Error, origin),
        };
        let machines = if is_used(MACHINES) { self.machine_records(def) } else { missing.clone() };
        let leader = match self.leads {
            _ if !is_used(LEADER) => missing.clone(),
            LeaderGroup::Group(leader, _) => self.first_machine(leader),
            LeaderGroup::None | LeaderGroup::Unknown => self.first_machine(def),
        };
        let reads_secrets = if is_used(READS_SECRETS) { self.reads_secrets(def) } else { missing.clone() };
        let sets_role = match is_used(SETS_ROLE) {
            true => self.any_machine(def, "role", |role| matches!(role.data, Data::Str(_))),
            false => missing.clone(),
        };
        let has_data_volume = match is_used(HAS_DATA_VOLUME) {
            true => self.any_machine(def, "data_volume", |volume| matches!(volume.data, Data::Config(_))),
            false => missing,
        };
        [count, members, leads, machines, leader, reads_secrets, sets_role, has_data_volume, self.has_range(def)]
    }

    /// The record of the first machine of a group, for the rules of roles.
    fn first_machine(&mut self, def: DefRef) -> Value {
        if let Some(first) = &self.state(def).first_machine {
            return first.clone();
        }
        let machines = self.machine_records(def);
        let first = match &machines.data {
            Data::List(records) => records.first().cloned().unwrap_or_else(|| Value::new(Data::Error, machines.origin)),
            _ => machines,
        };
        self.state(def).first_machine = Some(first.clone());
        first
    }

    /// True if a setup script of the group, or of one of its members, reads a secret.
    fn reads_secrets(&mut self, def: DefRef) -> Value {
        let program = self.program;
        self.any_machine(def, "setup", |setup| setup.has_secret(program))
    }

    /// True if a field of the machine of a group, or of one of its members, meets a condition. The origin is that field.
    fn any_machine(&mut self, def: DefRef, field: &str, meets: impl Fn(&Value) -> bool) -> Value {
        let no = Value::new(Data::Bool(false), Self::def_origin(def));
        let Some((config, field)) = self.machine_config(def).zip(self.program.names.find(field)) else { return no };
        let Some(position) = self.program.schema(config.def).position(field) else { return no };
        let members = self.population(def).map_or(0, |population| population.entries.len());
        let own = (0..members).filter_map(|index| {
            let member = self.member_value(def, u32::try_from(index).ok()?)?;
            member.overrides.iter().find(|(at, _)| *at == position).map(|(_, value)| value.clone())
        });
        let values: Vec<Value> = own.chain(config.fields.get(position).cloned()).collect();
        match values.iter().find(|value| meets(value)) {
            Some(value) => Value::new(Data::Bool(true), value.origin),
            None => no,
        }
    }

    /// Sets missing fields of a role to their default values, which can use the variables on the stack.
    fn role_defaults(&mut self, role: DefRef, fields: &mut [Value], origin: Origin) {
        for (field, value) in self.program.schema(role).fields.iter().zip(fields) {
            match field.default {
                Some(default) if matches!(value.data, Data::Missing) => {
                    let found = self.eval(default.module, default.expr);
                    let found = self.field_value(found, field);
                    *value = self.as_default(found);
                }
                None if matches!(value.data, Data::Missing) && matches!(field.ty, Ty::Opt(_)) => {
                    *value = self.absent(field, origin);
                }
                _ => {}
            }
        }
    }

    /// Records for the rules of roles: one machine for each network of a group.
    fn machine_records(&mut self, def: DefRef) -> Value {
        let origin = Self::def_origin(def);
        let program = self.program;
        let error = || Value::new(Data::Error, origin);
        let names = ["id", "network", "cidr"].map(|text| program.names.find(text));
        let [Some(id), Some(network), Some(cidr)] = names else { return error() };
        let Some(config) = self.machine_config(def) else { return error() };
        let group = program.path_of(def);
        let Some(position) = program.schema(config.def).position(network) else {
            // Hosts that exist already have no declared network. The address of the first one represents it.
            let first = self.member_value(def, 0).map(|member| member.ip.clone());
            let addresses = match first {
                Some(Value { data: Data::Ip(ip), origin }) => Value::new(Data::Cidr(ip.into()), origin),
                Some(unknown @ Value { data: Data::Unknown(_), .. }) => unknown,
                _ => return error(),
            };
            let text = |text: &str| Value::new(Data::Str(text.into()), origin);
            let fields = vec![(id, text(&group)), (network, text("")), (cidr, addresses)];
            return Value::new(Data::List(Rc::new(vec![Value::new(Data::Record(Rc::new(fields)), origin)])), origin);
        };
        let mut machines = Vec::new();
        if self.count_field(def).is_some() {
            machines.push((group, config.fields[position].clone()));
        } else {
            let population = match self.population(def) {
                Ok(population) => population,
                Err(other) => return Value::new(other.data, origin),
            };
            let mut known = BTreeSet::new();
            for (index, entry) in (0..).zip(&population.entries) {
                let Some(member) = self.member_value(def, index) else { return error() };
                let own = member.overrides.iter().find(|(at, _)| *at == position).map(|(_, value)| value);
                let mut place = own.unwrap_or(&config.fields[position]).clone();
                if matches!(place.data, Data::Resource(resource) if !known.insert(resource)) {
                    continue;
                }
                // The origin is the field of the member, not the declaration of the network.
                let written = entry.decl.items.iter().find_map(|item| match item {
                    Item::Field { name, value, .. } if *name == network => Some(*value),
                    _ => None,
                });
                place.origin = written.map_or(place.origin, |written| Origin::expr(def.module, written));
                machines.push((format!("{group}.{}", entry.id), place));
            }
        }
        let mut records = Vec::with_capacity(machines.len());
        for (machine, place) in machines {
            let Data::Resource(resource) = place.data else { return Value::new(place.data, origin) };
            let addresses = self.resource_field(resource, cidr, place.origin);
            let fields = vec![
                (id, Value::new(Data::Str(machine.into()), origin)),
                (network, Value::new(Data::Str(self.address(resource).into()), place.origin)),
                (cidr, addresses),
            ];
            records.push(Value::new(Data::Record(Rc::new(fields)), place.origin));
        }
        Value::new(Data::List(Rc::new(records)), origin)
    }

    /// Records for the rules of roles: all members of a group.
    fn member_records(&mut self, def: DefRef) -> Value {
        let origin = Self::def_origin(def);
        let population = match self.population(def) {
            Ok(population) => population,
            Err(other) => return Value::new(other.data, origin),
        };
        let program = self.program;
        let names = ["id", "ip", "volume"].map(|text| program.names.find(text));
        let [Some(id), Some(ip), Some(volume)] = names else { return Value::new(Data::Error, origin) };
        let mut records = Vec::with_capacity(population.entries.len());
        for (index, entry) in population.entries.iter().enumerate() {
            let Some(member) = self.member_value(def, u32::try_from(index).unwrap_or(u32::MAX)) else { continue };
            let here = self.span_origin(program.span(def.module, entry.decl.span));
            // The origin of a missing IP or volume is the member.
            let own = |value: &Value| match value.data {
                Data::None => Value::new(Data::None, here),
                _ => value.clone(),
            };
            let fields = vec![
                (id, Value::new(Data::Str(entry.id.clone()), here)),
                (ip, own(&member.ip)),
                (volume, own(&member.volume)),
            ];
            records.push(Value::new(Data::Record(Rc::new(fields)), here));
        }
        Value::new(Data::List(Rc::new(records)), origin)
    }
}

/// The variables that the rules and default values of a role use, as bits by slot.
fn used_variables(program: &Program, role: DefRef, requires: &[Item]) -> u64 {
    let mut left = Vec::new();
    roots_of(requires, &mut left);
    left.extend(program.schema(role).fields.iter().filter_map(|field| Some(field.default.as_ref()?.expr)));
    let mut used = 0;
    while let Some(expr) = left.pop() {
        match program.expr(role.module, expr) {
            Expr::Local(slot) => used |= 1u64.checked_shl(*slot).unwrap_or(0),
            _ => parts_of_expr(program, role.module, expr, &mut left),
        }
    }
    used
}

/// The expressions of rules that decide whether they are met.
fn roots_of(items: &[Item], roots: &mut Vec<ExprId>) {
    for item in items {
        match item {
            Item::Require(require) => roots.extend(require.message.into_iter().chain([require.condition])),
            Item::For(repeated) => {
                roots.extend(repeated.condition.into_iter().chain([repeated.iterated]));
                roots_of(&repeated.items, roots);
            }
            Item::If(conditional) => {
                roots.push(conditional.condition);
                roots_of(&conditional.items, roots);
            }
            _ => {}
        }
    }
}

/// True for members, and for wrong items that may be meant as members.
fn is_for_members(item: &Item) -> bool {
    !matches!(item, Item::Field { .. } | Item::Error) && item.has(|item| !item.is_require())
}
