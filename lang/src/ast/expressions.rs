//! Expressions.

use crate::ast::{
    AstNode, Block, Element, LiteralExpr, Name, Script, StringExpr, ast_enum, ast_nodes, children,
    children_in, name, names, token_of, tokens,
};
use crate::syntax_kind::SyntaxKind;

ast_nodes! {
    /// `name`
    NameExpr = NAME_EXPR,
    /// `{ … }`: a record, or a map if the keys are strings.
    RecordExpr = RECORD_EXPR {
        block: Block[0],
    },
    /// `[ … ]`
    ListExpr = LIST_EXPR,
    /// `( … )`
    ParenExpr = PAREN_EXPR {
        /// Returns the expression in the parentheses.
        inner: Expr[0],
    },
    /// `aws.Machine { … }`
    ConstructExpr = CONSTRUCT_EXPR {
        type_path: TypePath[0],
        /// Returns the fields.
        block: Block[0],
    },
    /// `aws.Machine`
    TypePath = TYPE_PATH,
    /// `!a`, `-a`
    UnaryExpr = UNARY_EXPR {
        operand: Expr[0],
    },
    /// `a + b`
    BinaryExpr = BINARY_EXPR {
        /// Returns the left operand.
        left: Expr[0],
        /// Returns the right operand.
        right: Expr[1],
    },
    /// `a.name`
    FieldExpr = FIELD_EXPR {
        /// Returns the expression before the dot.
        base: Expr[0],
    },
    /// `f(a, b)`
    CallExpr = CALL_EXPR {
        /// Returns the called expression: a name, or a field expression for methods and data
        /// sources.
        callee: Expr[0],
    },
    /// `(a, b)` of a call.
    ArgList = ARG_LIST,
    /// `a["key"]`
    IndexExpr = INDEX_EXPR {
        /// Returns the expression before the brackets.
        base: Expr[0],
        /// Returns the expression in the brackets.
        index: Expr[1],
    },
    /// `a with { … }`
    WithExpr = WITH_EXPR {
        /// Returns the value that is copied.
        base: Expr[0],
        /// Returns the changed fields.
        block: Block[0],
    },
    /// `if c then a else b`
    IfExpr = IF_EXPR {
        condition: Expr[0],
        /// Returns the value after `then`.
        then_value: Expr[1],
        /// Returns the value after `else`.
        else_value: Expr[2],
    },
    /// `match a { p => b }`
    MatchExpr = MATCH_EXPR {
        /// Returns the matched value.
        scrutinee: Expr[0],
    },
    /// `{ p => a, q => b }`
    MatchArms = MATCH_ARMS,
    /// `p | q => b`
    MatchArm = MATCH_ARM {
        pattern: Pattern[0],
        value: Expr[0],
    },
    /// `p | q`, or `_`
    Pattern = PATTERN,
}

ast_enum! {
    Expr {
        /// A number, an address, `true`, `none`, …
        Literal(LiteralExpr),
        /// `"…"`
        String(StringExpr),
        /// `sh"""…"""`
        Script(Script),
        /// `name`
        Name(NameExpr),
        /// `{ … }`
        Record(RecordExpr),
        /// `[ … ]`
        List(ListExpr),
        /// `( … )`
        Paren(ParenExpr),
        /// `aws.Machine { … }`
        Construct(ConstructExpr),
        /// `!a`, `-a`
        Unary(UnaryExpr),
        /// `a + b`
        Binary(BinaryExpr),
        /// `a.name`
        Field(FieldExpr),
        /// `f(a, b)`
        Call(CallExpr),
        /// `a["key"]`
        Index(IndexExpr),
        /// `a with { … }`
        With(WithExpr),
        /// `if c then a else b`
        If(IfExpr),
        /// `match a { p => b }`
        Match(MatchExpr),
    }
}

impl NameExpr {
    pub fn name(&self) -> Option<Name> {
        name(self.syntax())
    }
}

impl ListExpr {
    pub fn elements(&self) -> impl Iterator<Item = Element> + use<> {
        children(self.syntax())
    }
}

impl TypePath {
    /// Returns the module before the dot, if there is one.
    pub fn module(&self) -> Option<Name> {
        let mut all = names(self.syntax());
        let first = all.next()?;
        all.next().map(|_| first)
    }

    /// Returns the name without the module.
    pub fn name(&self) -> Option<Name> {
        names(self.syntax()).last()
    }
}

/// A unary operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum UnaryOp {
    /// `!`
    Not,
    /// `-`
    Negate,
}

impl UnaryExpr {
    /// Returns the operator.
    pub fn op(&self) -> Option<UnaryOp> {
        tokens(self.syntax()).find_map(|token| match token.kind() {
            SyntaxKind::BANG => Some(UnaryOp::Not),
            SyntaxKind::MINUS => Some(UnaryOp::Negate),
            _ => None,
        })
    }
}

/// A binary operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum BinaryOp {
    Add,
    Subtract,
    Multiply,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    And,
    Or,
    /// `a ?? b`
    Coalesce,
    /// `a in b`
    In,
    /// `a..=b`
    Range,
}

impl BinaryOp {
    /// Returns the operator of a token kind.
    pub fn from_kind(kind: SyntaxKind) -> Option<Self> {
        Some(match kind {
            SyntaxKind::PLUS => Self::Add,
            SyntaxKind::MINUS => Self::Subtract,
            SyntaxKind::STAR => Self::Multiply,
            SyntaxKind::EQ_EQ => Self::Equal,
            SyntaxKind::NOT_EQ => Self::NotEqual,
            SyntaxKind::LESS => Self::Less,
            SyntaxKind::LESS_EQ => Self::LessOrEqual,
            SyntaxKind::GREATER => Self::Greater,
            SyntaxKind::GREATER_EQ => Self::GreaterOrEqual,
            SyntaxKind::AND_AND => Self::And,
            SyntaxKind::OR_OR => Self::Or,
            SyntaxKind::COALESCE => Self::Coalesce,
            SyntaxKind::IN_KW => Self::In,
            SyntaxKind::RANGE => Self::Range,
            _ => return None,
        })
    }

    /// Returns the operator as it is written.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Equal => "==",
            Self::NotEqual => "!=",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
            Self::And => "&&",
            Self::Or => "||",
            Self::Coalesce => "??",
            Self::In => "in",
            Self::Range => "..=",
        }
    }
}

impl BinaryExpr {
    /// Returns the operator.
    pub fn op(&self) -> Option<BinaryOp> {
        let token = token_of(self.syntax(), |kind| BinaryOp::from_kind(kind).is_some())?;
        BinaryOp::from_kind(token.kind())
    }
}

impl FieldExpr {
    /// Returns the name of the field.
    pub fn field(&self) -> Option<Name> {
        name(self.syntax())
    }
}

impl CallExpr {
    /// Returns the arguments.
    pub fn args(&self) -> impl Iterator<Item = Expr> + use<> {
        children_in::<ArgList, _>(self.syntax())
    }
}

impl MatchExpr {
    pub fn arms(&self) -> impl Iterator<Item = MatchArm> + use<> {
        children_in::<MatchArms, _>(self.syntax())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum PatternAlternative {
    /// A literal, a string or a range of literals.
    Value(Expr),
    /// `_`, which matches all other values.
    Rest(Name),
}

impl Pattern {
    pub fn alternatives(&self) -> impl Iterator<Item = PatternAlternative> + use<> {
        children::<Expr>(self.syntax()).filter_map(|expr| match expr {
            Expr::Name(rest) => rest.name().map(PatternAlternative::Rest),
            value => Some(PatternAlternative::Value(value)),
        })
    }
}
