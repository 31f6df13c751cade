//! Program with resolved names. Expressions are stored in vectors and referred to by index.

mod name_use;
mod program;
mod types;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::rc::Rc;

use ipnet::IpNet;
pub(crate) use kit_lang::ast::{BinaryOp, UnaryOp};
use kit_lang::{SourceId, Span, to_u32};

pub(crate) use self::name_use::Target;
pub use self::name_use::{SymbolId, Use};
pub(crate) use self::program::{ParamsFile, Program};
pub(crate) use self::types::{FieldTy, Lit, RecordTy, Ty};
use crate::error_regions::ErrorRegions;
use crate::files::TextFile;
use crate::names::{FxIndexMap, Name};

/// The maximum length of a chain of definitions and their expressions. The checker and the
/// evaluator are recursive.
pub(crate) const MAX_DEPENDENCY_DEPTH: u32 = 250;

/// A definition of a module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct DefRef {
    pub(crate) module: u16,
    pub(crate) index: u32,
}

/// An expression of a module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ExprId(pub(crate) u32);

/// An expression of any module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ExprRef {
    pub(crate) module: u16,
    pub(crate) expr: ExprId,
}

/// A range of bytes in the source text of a module.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct TextSpan {
    pub(crate) start: u32,
    pub(crate) end: u32,
}

impl TextSpan {
    /// The range of `length` bytes from `start`.
    pub(crate) fn at(start: u32, length: usize) -> Self {
        let end = start.saturating_add(to_u32(length));
        Self { start, end }
    }

    pub(crate) fn in_source(self, source: SourceId) -> Span {
        Span {
            source,
            start: self.start,
            end: self.end,
        }
    }
}

impl From<kit_lang::TextRange> for TextSpan {
    fn from(range: kit_lang::TextRange) -> Self {
        Self {
            start: range.start().into(),
            end: range.end().into(),
        }
    }
}

/// A file or a component.
#[derive(Debug, Default)]
pub(crate) struct Module {
    pub(crate) source: SourceId,
    /// The name in messages. Empty for the file of the cluster.
    pub(crate) name: Rc<str>,
    /// True for modules of the standard library.
    pub(crate) is_std: bool,
    /// True for the schema of a plugin: a module whose `Provider` has the field `plugin`.
    pub(crate) is_plugin: bool,
    /// True for components, and for the bodies of tests: modules inside a file.
    pub(crate) is_component: bool,
    /// True for the body of a test. Unlike a component, it can use all names of its file.
    pub(crate) is_test: bool,
    pub(crate) exprs: Vec<Expr>,
    pub(crate) spans: Vec<TextSpan>,
    pub(crate) defs: Vec<Def>,
    pub(crate) by_name: FxIndexMap<Name, Binding>,
    pub(crate) clusters: Vec<Cluster>,
    /// Conditions at the top level, also in `for` and `if`.
    pub(crate) requires: Vec<Item>,
    /// The indexes of the outputs.
    pub(crate) outputs: Vec<u32>,
    pub(crate) metadata: Vec<MetaEntry>,
    pub(crate) tests: Vec<TestDecl>,
    pub(crate) moves: Vec<MovedDecl>,
    /// Declared names that the file does not use.
    pub(crate) unused: Vec<Unused>,
    /// Names of definitions in functions and default values, which can use only constants.
    pub(crate) constant_uses: Vec<ExprId>,
    /// Names after `$` in strings that are not interpolated: `"$name"`.
    pub(crate) only_text: Vec<(Name, TextSpan)>,
    /// Names of variables in scripts.
    pub(crate) in_scripts: Vec<InScript>,
    /// Comments that allow warnings.
    pub(crate) allowances: Vec<Allowance>,
    pub(crate) errors: Rc<ErrorRegions>,
    /// Undefined names that are reported.
    pub(crate) undefined: BTreeSet<Name>,
    /// True if the component ends too early because of a syntax error.
    pub(crate) is_incomplete: bool,
}

/// `moved from -> to`. The addresses are relative to the file or component.
#[derive(Debug)]
pub(crate) struct MovedDecl {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) span: TextSpan,
}

/// An unused name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unused {
    pub(crate) name: Name,
    pub(crate) span: TextSpan,
    /// The constants of a test count as variables.
    pub(crate) kind: SymbolKind,
}

/// A comment that allows warnings in a line: `# allow KIT6001: reason`.
#[derive(Clone, Debug)]
pub(crate) struct Allowance {
    /// The code and its place.
    pub(crate) code: (Rc<str>, TextSpan),
    /// True if there is a reason.
    pub(crate) has_reason: bool,
    /// The line to which the comment applies.
    pub(crate) line: TextSpan,
}

impl Module {
    /// A module before its names are resolved.
    pub(crate) fn empty(source: SourceId, name: Rc<str>, is_std: bool) -> Self {
        Self {
            source,
            name,
            is_std,
            ..Self::default()
        }
    }

    /// True if the module can declare resource types. Errors of their rules are reported at the
    /// user's values.
    pub(crate) fn is_schema(&self) -> bool {
        self.is_std || self.is_plugin
    }

    /// True if the module would have this name without its errors.
    pub(crate) fn may_declare(&self, name: Name, text: &str) -> bool {
        self.is_incomplete || self.errors.may_declare(text) || self.undefined.contains(&name)
    }

    /// True if the file can be used as a module.
    pub(crate) fn is_for_others(&self) -> bool {
        let mut kinds = self.defs.iter().map(|def| def.kind.kind());
        self.clusters.is_empty()
            && self.metadata.is_empty()
            && !self.defs.is_empty()
            && !kinds.any(|kind| kind.is_of_cluster() || kind == SymbolKind::Output)
    }
}

/// The meaning of a name at the top level.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Binding {
    Def(u32),
    /// None if the module could not be loaded.
    Module(Option<u16>, TextSpan),
}

impl Binding {
    /// The module, if the name is that of a loaded one.
    pub(crate) fn module(&self) -> Option<u16> {
        match self {
            Self::Module(module, _) => *module,
            Self::Def(_) => None,
        }
    }
}

/// A definition at the top level.
#[derive(Debug)]
pub(crate) struct Def {
    pub(crate) name: Name,
    pub(crate) name_span: TextSpan,
    pub(crate) kind: DefKind,
}

/// The contents of a definition.
#[derive(Debug)]
pub(crate) enum DefKind {
    Param {
        ty: Ty,
        default: Option<ExprId>,
        refinement: Option<Refinement>,
    },
    Let {
        ty: Option<Ty>,
        value: ExprId,
    },
    Type {
        ty: Ty,
        refinement: Option<Refinement>,
    },
    Fn {
        params: Vec<FnParam>,
        ret: Option<Ty>,
        body: ExprId,
    },
    Resource {
        value: ExprId,
    },
    Group {
        role: Option<DefRef>,
        items: Vec<Item>,
        /// Conditions of the `if`s around it, the outermost first.
        conditions: Vec<ExprId>,
    },
    ExternResource {
        schema: RecordTy,
        requires: Vec<Item>,
    },
    ExternRole {
        schema: RecordTy,
        /// The role as a type: a record of its fields, without their defaults.
        record: Ty,
        requires: Vec<Item>,
    },
    /// `component Name { … }`: a module, and its parameters as fields.
    Component {
        module: u16,
        schema: RecordTy,
    },
    /// Outputs have a namespace of their own.
    Output {
        ty: Option<Ty>,
        value: ExprId,
    },
    /// A declaration with an error.
    Error,
}

impl DefKind {
    pub(crate) fn kind(&self) -> SymbolKind {
        match self {
            Self::Param { .. } => SymbolKind::Param,
            Self::Let { .. } => SymbolKind::Let,
            Self::Type { .. } => SymbolKind::Type,
            Self::Fn { .. } => SymbolKind::Fn,
            Self::Resource { .. } => SymbolKind::Resource,
            Self::Group { .. } => SymbolKind::Group,
            Self::ExternResource { .. } => SymbolKind::ResourceType,
            Self::ExternRole { .. } => SymbolKind::Role,
            Self::Component { .. } => SymbolKind::Component,
            Self::Output { .. } => SymbolKind::Output,
            Self::Error => SymbolKind::Error,
        }
    }
}

/// The kind of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SymbolKind {
    Param,
    Let,
    Type,
    Fn,
    Resource,
    Group,
    ResourceType,
    Role,
    Component,
    Output,
    Module,
    Variable,
    Member,
    Field,
    RuntimeField,
    BuiltInField,
    Method,
    Metadata,
    /// A declaration with an error.
    Error,
}

impl SymbolKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Param => "parameter",
            Self::Let => "constant",
            Self::Type => "type",
            Self::Fn => "function",
            Self::Resource => "resource",
            Self::Group => "group",
            Self::ResourceType => "resource type",
            Self::Role => "role",
            Self::Component => "component",
            Self::Output => "output",
            Self::Module => "module",
            Self::Variable => "variable",
            Self::Member => "member",
            Self::Field | Self::RuntimeField | Self::BuiltInField => "field",
            Self::Method => "method",
            Self::Metadata => "data source",
            Self::Error => "error",
        }
    }

    /// True for declarations of one cluster. Functions and components cannot use them.
    #[must_use]
    pub fn is_of_cluster(self) -> bool {
        matches!(self, Self::Param | Self::Resource | Self::Group)
    }
}

/// Variables that the `require`s of a role can use, in the order of their slots. The fields of the
/// role follow.
pub(crate) const ROLE_VARIABLES: [&str; 13] = [
    "count",
    "members",
    "leads",
    "machines",
    "leader",
    "reads_secrets",
    "sets_role",
    "has_data_volume",
    "has_range",
    "machine_kind",
    "closed_ssh_port",
    "ssh_ports",
    "largest_placement_group",
];

/// A parameter of a function.
#[derive(Debug)]
pub(crate) struct FnParam {
    pub(crate) name: Name,
    pub(crate) ty: Ty,
    pub(crate) default: Option<ExprId>,
}

/// `where condition else "message"`, with `it` in slot 0.
#[derive(Clone, Debug)]
pub(crate) struct Refinement {
    pub(crate) module: u16,
    pub(crate) condition: ExprId,
    pub(crate) message: Option<ExprId>,
    pub(crate) span: TextSpan,
}

/// The `cluster` block.
#[derive(Debug)]
pub(crate) struct Cluster {
    /// The place of the keyword.
    pub(crate) keyword: TextSpan,
    pub(crate) items: Vec<Item>,
}

/// `test "name" with { … } { … }`.
#[derive(Debug)]
pub(crate) struct TestDecl {
    pub(crate) name: Rc<str>,
    pub(crate) name_span: TextSpan,
    /// The parameters of the test, as fields.
    pub(crate) parameters: Vec<Item>,
    /// The module with its constants, resources, groups and conditions.
    pub(crate) body: u16,
    /// The code of the expected error, or a part of its message.
    pub(crate) fails_with: Option<(Rc<str>, TextSpan)>,
}

/// An item in braces or brackets.
#[derive(Debug)]
pub(crate) enum Item {
    /// `name = value`
    Field {
        name: Name,
        span: TextSpan,
        value: ExprId,
    },
    /// `"key" = value`
    Entry {
        key: ExprId,
        value: ExprId,
    },
    /// An element of a list.
    Element(ExprId),
    /// `member name { … }`
    Member(Box<MemberDecl>),
    /// `require condition else "message"`
    Require(Box<RequireDecl>),
    For(Box<ForItem>),
    If(Box<IfItem>),
    /// Items that could not be parsed.
    Error,
}

impl Item {
    /// Returns the value of the first field `wanted` among `items`, outside of `if` and `for`.
    pub(crate) fn field(items: &[Self], wanted: Name) -> Option<ExprId> {
        let mut fields = items.iter().filter_map(Self::as_field);
        fields.find_map(|(name, _, value)| (name == wanted).then_some(value))
    }

    /// Like [`Self::field`], but returns the place of the name.
    pub(crate) fn field_span(items: &[Self], wanted: Name) -> Option<TextSpan> {
        let mut fields = items.iter().filter_map(Self::as_field);
        fields.find_map(|(name, span, _)| (name == wanted).then_some(span))
    }

    /// The name of a field, the place of the name, and the value.
    pub(crate) fn as_field(&self) -> Option<(Name, TextSpan, ExprId)> {
        match *self {
            Self::Field { name, span, value } => Some((name, span, value)),
            _ => None,
        }
    }

    /// True if the item or an item in its `for` and `if` blocks fulfils a condition.
    pub(crate) fn has(&self, is_one: fn(&Item) -> bool) -> bool {
        match self {
            Item::For(repeated) => repeated.items.iter().any(|item| item.has(is_one)),
            Item::If(conditional) => conditional.items.iter().any(|item| item.has(is_one)),
            item => is_one(item),
        }
    }

    pub(crate) fn is_require(&self) -> bool {
        matches!(self, Item::Require(_))
    }
}

/// A variable in a script with the name of a value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InScript {
    pub(crate) name: Name,
    /// The place of the variable, with `$`.
    pub(crate) span: TextSpan,
    /// The start of the script.
    pub(crate) script: u32,
}

/// `member m1 { … }` or `member "m${n}" { … }`.
#[derive(Debug)]
pub(crate) struct MemberDecl {
    pub(crate) id: MemberId,
    pub(crate) span: TextSpan,
    pub(crate) items: Vec<Item>,
}

#[derive(Debug)]
pub(crate) enum MemberId {
    Name(Name),
    Computed(ExprId),
}

/// `require condition else "message"`.
#[derive(Debug)]
pub(crate) struct RequireDecl {
    /// True for `prefer`, which gives a warning.
    pub(crate) is_advice: bool,
    pub(crate) condition: ExprId,
    pub(crate) message: Option<ExprId>,
}

/// `for x in xs if c { … }`.
#[derive(Debug)]
pub(crate) struct ForItem {
    /// The slot of the variable. In a pair, it is the key or the index, and the value has the next slot.
    pub(crate) slot: u32,
    /// `for key, value in map`
    pub(crate) pair: bool,
    pub(crate) iterated: ExprId,
    pub(crate) condition: Option<ExprId>,
    pub(crate) items: Vec<Item>,
}

/// `if c { … }`.
#[derive(Debug)]
pub(crate) struct IfItem {
    pub(crate) condition: ExprId,
    pub(crate) items: Vec<Item>,
}

/// A data source, or a group of them.
#[derive(Debug)]
pub(crate) struct MetaEntry {
    pub(crate) name: Name,
    /// The place of the name.
    pub(crate) span: TextSpan,
    pub(crate) doc: Option<String>,
    pub(crate) kind: MetaKind,
}

/// The contents of a [`MetaEntry`].
#[derive(Debug)]
pub(crate) enum MetaKind {
    Group(Vec<MetaEntry>),
    Value {
        ambient: bool,
        params: Option<Vec<FnParam>>,
        ty: Ty,
    },
}

/// The path of a data source, as indexes of entries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MetaPath {
    pub(crate) module: u16,
    pub(crate) indexes: Vec<u32>,
}

/// True for comparisons.
pub(crate) fn is_comparison(op: BinaryOp) -> bool {
    matches!(
        op,
        BinaryOp::Equal
            | BinaryOp::NotEqual
            | BinaryOp::Less
            | BinaryOp::LessOrEqual
            | BinaryOp::Greater
            | BinaryOp::GreaterOrEqual
    )
}

/// A part of a string with interpolations.
#[derive(Debug)]
pub(crate) enum Piece {
    Text(Rc<str>),
    Value(ExprId),
}

/// An arm of a `match`.
#[derive(Debug)]
pub(crate) struct Arm {
    /// Alternative patterns. Empty for `_`.
    pub(crate) patterns: Vec<Pattern>,
    pub(crate) span: TextSpan,
    pub(crate) value: ExprId,
}

/// A pattern of an arm.
#[derive(Debug)]
pub(crate) enum Pattern {
    /// A literal or a range.
    Value(ExprId),
    /// A scalar type, such as `int`, which matches all its values.
    Type(Ty, TextSpan),
}

#[derive(Debug)]
pub(crate) enum Expr {
    /// An expression with an error, which is reported.
    Error,
    None,
    Bool(bool),
    Int(i64),
    Str(Rc<str>),
    Ip(IpAddr),
    Cidr(IpNet),
    Bytes(i64),
    Duration(i64),
    Percent(i64),
    Interpolation(Box<[Piece]>),
    /// The text of a script.
    Script(Rc<str>),
    /// `file("path")`
    File(Rc<TextFile>),
    /// A variable: of a `for`, a function or a condition.
    Local(u32),
    Def(DefRef),
    Meta(Box<MetaPath>, Option<Box<[ExprId]>>),
    Field {
        base: ExprId,
        name: Name,
        name_start: u32,
    },
    Index {
        base: ExprId,
        index: ExprId,
    },
    CallFn {
        function: DefRef,
        args: Box<[ExprId]>,
    },
    CallMethod {
        base: ExprId,
        name: Name,
        name_start: u32,
        args: Box<[ExprId]>,
    },
    Unary {
        op: UnaryOp,
        operand: ExprId,
    },
    Binary {
        op: BinaryOp,
        left: ExprId,
        right: ExprId,
    },
    With {
        base: ExprId,
        items: Box<[Item]>,
    },
    Record(Box<[Item]>),
    Construct {
        def: DefRef,
        items: Box<[Item]>,
    },
    List(Box<[Item]>),
    If {
        condition: ExprId,
        then: ExprId,
        otherwise: ExprId,
    },
    Match {
        value: ExprId,
        arms: Box<[Arm]>,
    },
}

impl Expr {
    /// The items in the braces or brackets of an expression.
    pub(crate) fn items(&self) -> &[Item] {
        match self {
            Self::Record(items)
            | Self::List(items)
            | Self::Construct { items, .. }
            | Self::With { items, .. } => items,
            _ => &[],
        }
    }

    /// The ends of a range such as `6..=40`.
    pub(crate) fn as_range(&self) -> Option<(ExprId, ExprId)> {
        match *self {
            Self::Binary {
                op: BinaryOp::Range,
                left,
                right,
            } => Some((left, right)),
            _ => None,
        }
    }

    /// True for literals, lists and records.
    pub(crate) fn is_literal(&self) -> bool {
        matches!(
            self,
            Self::None
                | Self::Bool(_)
                | Self::Int(_)
                | Self::Str(_)
                | Self::Ip(_)
                | Self::Cidr(_)
                | Self::Bytes(_)
                | Self::Duration(_)
                | Self::Percent(_)
                | Self::Script(_)
                | Self::Record(_)
                | Self::Construct { .. }
                | Self::List(_)
        )
    }
}
