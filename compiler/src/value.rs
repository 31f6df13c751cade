//! Values of the evaluator, with their origins.

mod text;

use std::net::IpAddr;
use std::rc::Rc;

use ipnet::IpNet;
pub(crate) use text::{show_value, write_scalar};

use crate::hir::{DefKind, DefRef, Expr, ExprId, Program};
use crate::names::{FxIndexMap, Name};

/// The maximum length of lists, maps and loops: ten times the members of the largest measured
/// cluster.
pub(crate) const MAX_ELEMENTS: usize = 100_000;

/// A map in source order.
pub(crate) type ValueMap = FxIndexMap<Rc<str>, Value>;

/// A value and its origin.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    pub(crate) data: Data,
    pub(crate) origin: Origin,
}

/// The origin of a value. Small, because each value has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Origin {
    pub(crate) kind: OriginKind,
    pub(crate) module: u16,
    pub(crate) index: u32,
}

/// The kind of an [`Origin`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum OriginKind {
    /// An expression. `index` is its number.
    Expr,
    /// An expression that is the default of a field or parameter.
    Default,
    /// A given parameter. `index` is its definition.
    Param,
    /// A lookup. `index` is its expression.
    Lookup,
    /// A generated value, such as the ID of a member. `index` is its place in the evaluator.
    Place,
    /// A value in a data file. `index` is its place in the results of the checker.
    File,
    /// A definition, for example for the count of a group. `index` is its number.
    Def,
}

impl Origin {
    pub(crate) fn expr(module: u16, expr: ExprId) -> Self {
        Self {
            kind: OriginKind::Expr,
            module,
            index: expr.0,
        }
    }

    pub(crate) fn def(DefRef { module, index }: DefRef) -> Self {
        Self {
            kind: OriginKind::Def,
            module,
            index,
        }
    }

    /// The value that is given for the parameter `def`.
    pub(crate) fn param(def: DefRef) -> Self {
        Self {
            kind: OriginKind::Param,
            ..Self::def(def)
        }
    }

    /// The module and the expression, if the origin is an expression.
    pub(crate) fn as_expr(self) -> Option<(u16, ExprId)> {
        (self.kind == OriginKind::Expr).then_some((self.module, ExprId(self.index)))
    }
}

/// The reason why a value is not yet known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unknown {
    /// A missing parameter.
    Param(DefRef),
    /// A lookup without a value.
    Lookup(u16, ExprId),
}

impl Unknown {
    /// The parameter or data source, for messages.
    pub(crate) fn describe(self, program: &Program) -> String {
        match self {
            Self::Param(def) => format!("the parameter `{}`", program.path_of(def)),
            Self::Lookup(module, expr) => match program.expr(module, expr) {
                Expr::Meta(path, _) => format!("`meta.{}`", program.meta_name(path)),
                _ => "a data source".to_owned(),
            },
        }
    }

    /// True if the value will be secret or contain a secret.
    fn is_secret(self, program: &Program) -> bool {
        match self {
            Self::Param(def) => {
                matches!(&program.def(def).kind, DefKind::Param { ty, .. } if program.holds_secret(ty))
            }
            Self::Lookup(module, expr) => {
                matches!(program.expr(module, expr), Expr::Meta(path, _) if program.is_secret_lookup(&program.meta_name(path)))
            }
        }
    }
}

/// A resource, a member or a volume with an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Resource {
    pub(crate) kind: ResourceKind,
    pub(crate) def: DefRef,
    /// The entry of a map of resources, or the member of a group.
    pub(crate) index: u32,
}

impl Resource {
    pub(crate) fn new(kind: ResourceKind, def: DefRef, index: u32) -> Self {
        Self { kind, def, index }
    }

    /// True for a group and its parts, false for the values of a `resource` declaration.
    pub(crate) fn is_of_group(self) -> bool {
        !matches!(self.kind, ResourceKind::Resource | ResourceKind::Entry)
    }
}

/// The kind of a [`Resource`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ResourceKind {
    Resource,
    /// An entry of a map of resources.
    Entry,
    Group,
    Members,
    Member,
    Machine,
    Volume,
}

/// A value that is known only at run time.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum RuntimeValue {
    /// A runtime field and the type of its owner: `net.id`.
    Field(Resource, String),
    /// A string with runtime values.
    Concat(Vec<Value>),
    /// A secret parameter.
    Secret(Rc<str>),
}

/// A resource configuration. The fields have the order of the schema.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ResourceConfig {
    pub(crate) def: DefRef,
    pub(crate) fields: Vec<Value>,
}

impl ResourceConfig {
    /// The fields that are set and not `none`, with their names.
    pub(crate) fn set_fields<'c>(
        &'c self,
        program: &'c Program,
    ) -> impl Iterator<Item = (&'c str, &'c Value)> {
        let fields = program.schema(self.def).fields.iter().zip(&self.fields);
        fields
            .filter(|(field, value)| !field.is_runtime && !value.is_none() && !value.is_missing())
            .map(|(field, value)| (program.names.text(field.name), value))
    }
}

/// A script with its variables.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Script {
    pub(crate) text: Rc<str>,
    pub(crate) variables: ValueMap,
    /// The scripts that `+` has joined, from which the text and the variables are generated.
    pub(crate) parts: Vec<Rc<Script>>,
}

impl Script {
    /// A script without variables.
    pub(crate) fn new(text: Rc<str>) -> Self {
        Self {
            text,
            variables: ValueMap::default(),
            parts: Vec::new(),
        }
    }
}

/// The data of a value.
#[derive(Clone, Debug)]
pub(crate) enum Data {
    /// The value of an expression with an error. Values that depend on it cause no more errors.
    Error,
    /// A field that is not set.
    Missing,
    Unknown(Unknown),
    None,
    Bool(bool),
    Int(i64),
    Str(Rc<str>),
    Ip(IpAddr),
    Cidr(IpNet),
    Bytes(i64),
    /// In milliseconds.
    Duration(i64),
    Percent(i64),
    Range(i64, i64),
    List(Rc<Vec<Value>>),
    Map(Rc<ValueMap>),
    Record(Rc<Vec<(Name, Value)>>),
    Config(Rc<ResourceConfig>),
    Script(Rc<Script>),
    Resource(Resource),
    Runtime(Rc<RuntimeValue>),
}

impl Data {
    pub(crate) fn list(items: impl IntoIterator<Item = Value>) -> Self {
        Self::List(Rc::new(items.into_iter().collect()))
    }

    pub(crate) fn map(entries: impl IntoIterator<Item = (Rc<str>, Value)>) -> Self {
        Self::Map(Rc::new(entries.into_iter().collect()))
    }

    pub(crate) fn config(def: DefRef, fields: Vec<Value>) -> Self {
        Self::Config(Rc::new(ResourceConfig { def, fields }))
    }

    /// The secret with this name.
    pub(crate) fn secret(name: impl Into<Rc<str>>) -> Self {
        Self::Runtime(Rc::new(RuntimeValue::Secret(name.into())))
    }

    pub(crate) fn record(fields: impl IntoIterator<Item = (Name, Value)>) -> Self {
        Self::Record(Rc::new(fields.into_iter().collect()))
    }

    /// The number of some elements.
    pub(crate) fn count(count: usize) -> Self {
        Self::Int(i64::try_from(count).unwrap_or(i64::MAX))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.data == other.data
    }
}

impl PartialEq for Data {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::None, Self::None) | (Self::Missing, Self::Missing) => true,
            (Self::Bool(a), Self::Bool(b)) => a == b,
            (Self::Int(a), Self::Int(b))
            | (Self::Bytes(a), Self::Bytes(b))
            | (Self::Duration(a), Self::Duration(b))
            | (Self::Percent(a), Self::Percent(b)) => a == b,
            (Self::Str(a), Self::Str(b)) => a == b,
            (Self::Ip(a), Self::Ip(b)) => a == b,
            (Self::Cidr(a), Self::Cidr(b)) => a == b,
            (Self::Range(a, b), Self::Range(c, d)) => (a, b) == (c, d) || (a > b && c > d),
            (Self::Range(first, last), Self::List(items))
            | (Self::List(items), Self::Range(first, last)) => items
                .iter()
                .map(|item| item.data.clone())
                .eq((*first..=*last).map(Self::Int)),
            (Self::List(a), Self::List(b)) => a == b,
            (Self::Map(a), Self::Map(b)) => a == b,
            (Self::Record(a), Self::Record(b)) => {
                a.len() == b.len()
                    && a.iter().all(|(name, value)| {
                        b.iter()
                            .any(|(other, found)| other == name && found == value)
                    })
            }
            (Self::Config(a), Self::Config(b)) => a == b,
            (Self::Script(a), Self::Script(b)) => a == b,
            (Self::Resource(a), Self::Resource(b)) => a == b,
            (Self::Runtime(a), Self::Runtime(b)) => a == b,
            _ => false,
        }
    }
}

impl Value {
    pub(crate) fn new(data: Data, origin: Origin) -> Self {
        Self { data, origin }
    }

    pub(crate) fn error(origin: Origin) -> Self {
        Self::new(Data::Error, origin)
    }

    /// True for values that are not yet known or have an error.
    pub(crate) fn is_unresolved(&self) -> bool {
        matches!(self.data, Data::Error | Data::Unknown(_) | Data::Missing)
    }

    pub(crate) fn is_error(&self) -> bool {
        matches!(self.data, Data::Error)
    }

    pub(crate) fn is_missing(&self) -> bool {
        matches!(self.data, Data::Missing)
    }

    pub(crate) fn is_none(&self) -> bool {
        matches!(self.data, Data::None)
    }

    /// True for values that no calculation can use: unresolved ones, and runtime values.
    pub(crate) fn is_opaque(&self) -> bool {
        self.is_unresolved() || matches!(self.data, Data::Runtime(_))
    }

    /// The parts of a string with runtime values. Any other value is its own part.
    pub(crate) fn pieces(&self) -> &[Value] {
        match self.as_runtime() {
            Some(RuntimeValue::Concat(parts)) => parts,
            _ => std::slice::from_ref(self),
        }
    }

    pub(crate) fn as_runtime(&self) -> Option<&RuntimeValue> {
        match &self.data {
            Data::Runtime(runtime) => Some(runtime),
            _ => None,
        }
    }

    /// The resources of the declaration `def` with this value: one, or each entry of a map.
    pub(crate) fn resources(&self, def: DefRef) -> Vec<(Resource, &Value)> {
        let Data::Map(entries) = &self.data else {
            return vec![(Resource::new(ResourceKind::Resource, def, 0), self)];
        };
        let resources = (0..).map(|index| Resource::new(ResourceKind::Entry, def, index));
        resources.zip(entries.values()).collect()
    }

    /// Returns the first result of `find` for the values that a collection, a script, a
    /// configuration or a string contains directly.
    #[inline]
    fn find_inside<'v, T>(&'v self, mut find: impl FnMut(&'v Value) -> Option<T>) -> Option<T> {
        match &self.data {
            Data::List(items) => items.iter().find_map(find),
            Data::Map(entries) => entries.values().find_map(find),
            Data::Script(script) => script.variables.values().find_map(find),
            Data::Record(fields) => fields.iter().find_map(|(_, value)| find(value)),
            Data::Config(config) => config.fields.iter().find_map(find),
            Data::Runtime(runtime) if let RuntimeValue::Concat(parts) = &**runtime => {
                parts.iter().find_map(find)
            }
            _ => None,
        }
    }

    #[inline]
    fn any_inside(&self, mut is_wanted: impl FnMut(&Value) -> bool) -> bool {
        self.find_inside(|value| is_wanted(value).then_some(()))
            .is_some()
    }

    /// Visits the values directly inside this one.
    pub(crate) fn for_each_inside(&self, mut visit: impl FnMut(&Value)) {
        self.any_inside(|value| {
            visit(value);
            false
        });
    }

    /// The number of values in this value, including itself, up to a limit.
    pub(crate) fn parts(&self, most: usize) -> usize {
        fn count(value: &Value, most: usize, parts: &mut usize) {
            *parts += 1;
            match &value.data {
                // In the graph, it is a list.
                Data::Range(first, last) if first <= last => {
                    *parts = parts.saturating_add(range_length(*first, *last) - 1);
                }
                _ => {
                    value.any_inside(|inner| {
                        let is_full = *parts > most;
                        if !is_full {
                            count(inner, most, parts);
                        }
                        is_full
                    });
                }
            }
        }
        let mut parts = 0;
        count(self, most, &mut parts);
        parts
    }

    /// The first value inside that is not yet known or has an error.
    pub(crate) fn first_unresolved(&self) -> Option<&Value> {
        match &self.data {
            Data::Error | Data::Unknown(_) | Data::Missing => Some(self),
            // Missing fields of a configuration are checked when the resource is created. Runtime
            // fields are always missing.
            Data::Config(config) => {
                let set_fields = config.fields.iter().filter(|field| !field.is_missing());
                set_fields.filter_map(Value::first_unresolved).next()
            }

            _ => self.find_inside(Value::first_unresolved),
        }
    }

    /// True if there is a runtime field inside, except in scripts and configurations.
    pub(crate) fn has_runtime_field(&self) -> bool {
        matches!(self.as_runtime(), Some(RuntimeValue::Field(..)))
            || !matches!(self.data, Data::Script(_) | Data::Config(_))
                && self.any_inside(Value::has_runtime_field)
    }

    /// True if there is a secret inside.
    pub(crate) fn has_secret(&self, program: &Program) -> bool {
        match &self.data {
            Data::Unknown(unknown) => unknown.is_secret(program),
            Data::Runtime(runtime) if let RuntimeValue::Secret(_) = **runtime => true,
            Data::Config(_) => false,
            _ => self.any_inside(|value| value.has_secret(program)),
        }
    }

    /// True if there is a runtime value inside.
    pub(crate) fn has_runtime_value(&self) -> bool {
        matches!(self.data, Data::Runtime(_)) || self.any_inside(Value::has_runtime_value)
    }
}

/// The number of elements of a range, at most `usize::MAX`.
pub(crate) fn range_length(first: i64, last: i64) -> usize {
    (first..=last).size_hint().0
}
