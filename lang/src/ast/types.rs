//! Types in declarations.

use crate::ast::{
    AstNode, FieldDecls, LiteralExpr, Name, StringExpr, ast_enum, ast_nodes, child, children,
    names, token,
};
use crate::syntax_kind::SyntaxKind;

ast_nodes! {
    /// `int`, `list<T>`, `Port`, `aws.Machine`
    NamedType = NAMED_TYPE {
        /// Returns the type in `<…>`, if there is one.
        argument: Type[0],
    },
    /// `T?`
    OptionalType = OPTIONAL_TYPE {
        /// Returns the type before `?`.
        inner: Type[0],
    },
    /// `A | B | C`
    UnionType = UNION_TYPE,
    /// `{ a: int, b: string? }`
    RecordType = RECORD_TYPE {
        fields: FieldDecls[0],
    },
    /// `"t3.small"`, `1`
    LiteralType = LITERAL_TYPE,
    /// `(T)`
    ParenType = PAREN_TYPE {
        /// Returns the type in the parentheses.
        inner: Type[0],
    },
}

ast_enum! {
    Type {
        /// `int`, `list<T>`, `aws.Machine`
        Named(NamedType) = NAMED_TYPE,
        /// `T?`
        Optional(OptionalType) = OPTIONAL_TYPE,
        /// `A | B`
        Union(UnionType) = UNION_TYPE,
        /// `{ a: int }`
        Record(RecordType) = RECORD_TYPE,
        /// `"t3.small"`
        Literal(LiteralType) = LITERAL_TYPE,
        /// `(T)`
        Paren(ParenType) = PAREN_TYPE,
    }
}

impl NamedType {
    /// Returns the module before the dot, if there is one.
    pub fn module(&self) -> Option<Name> {
        token(self.syntax(), SyntaxKind::DOT)?;
        names(self.syntax()).next()
    }

    /// Returns the name of the type.
    pub fn name(&self) -> Option<Name> {
        names(self.syntax()).last()
    }
}

impl UnionType {
    pub fn alternatives(&self) -> impl Iterator<Item = Type> + use<> {
        children(self.syntax())
    }
}

/// The value that a literal type allows.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum LiteralTypeValue {
    String(StringExpr),
    /// Another literal.
    Literal(LiteralExpr),
}

impl LiteralType {
    /// Returns the only value of the type.
    pub fn value(&self) -> Option<LiteralTypeValue> {
        if let Some(string) = child(self.syntax()) {
            return Some(LiteralTypeValue::String(string));
        }
        child(self.syntax()).map(LiteralTypeValue::Literal)
    }
}
