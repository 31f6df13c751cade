//! Types in declarations.

use crate::ast::{
    AstNode, FieldDecls, LiteralExpr, Name, StringExpr, ast_enum, ast_nodes, children, names, token,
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
    LiteralType = LITERAL_TYPE {
        /// Returns the only value of the type.
        value: LiteralTypeValue[0],
    },
    /// `(T)`
    ParenType = PAREN_TYPE {
        /// Returns the type in the parentheses.
        inner: Type[0],
    },
}

ast_enum! {
    Type {
        /// `int`, `list<T>`, `aws.Machine`
        Named(NamedType),
        /// `T?`
        Optional(OptionalType),
        /// `A | B`
        Union(UnionType),
        /// `{ a: int }`
        Record(RecordType),
        /// `"t3.small"`
        Literal(LiteralType),
        /// `(T)`
        Paren(ParenType),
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

ast_enum! {
    /// The value that a literal type allows.
    LiteralTypeValue {
        String(StringExpr),
        /// Another literal.
        Literal(LiteralExpr),
    }
}
