//! Items of blocks and lists: fields, members, elements, `for`, `if`.

use crate::ast::{
    AstNode, Expr, Name, Require, StringExpr, ast_enum, ast_nodes, children, names, token_of,
};
use crate::source::{SourceId, Span};
use crate::syntax_kind::{SyntaxKind, SyntaxNode};

ast_nodes! {
    /// `{ … }`: fields, members, requires, `for`, `if`.
    Block = BLOCK,
    /// `{ … }` of a `for` or an `if` in a list: elements.
    ElementBlock = ELEMENT_BLOCK,
    /// `name = value` or `"key" = value`
    Field = FIELD,
    /// `member m1 { … }` or `member "m${n}" { … }`
    Member = MEMBER {
        /// Returns the block with the fields.
        block: Block[0],
    },
    /// `for x in xs if c { … }`
    For = FOR {
        /// Returns the repeated items of a block.
        block: Block[0],
        /// Returns the repeated elements of a list.
        element_block: ElementBlock[0],
    },
    /// `if c { … }`
    If = IF {
        condition: Expr[0],
        /// Returns the conditional items of a block.
        block: Block[0],
        /// Returns the conditional elements of a list.
        element_block: ElementBlock[0],
    },
}

ast_enum! {
    /// An item of a block.
    Item {
        /// A field or an entry.
        Field(Field),
        /// A member of a group.
        Member(Member),
        /// Repeated items.
        For(For),
        /// Conditional items.
        If(If),
        /// A condition.
        Require(Require),
    }
}

ast_enum! {
    /// An element of a list.
    Element {
        /// One value.
        Expr(Expr),
        /// Repeated elements.
        For(For),
        /// Conditional elements.
        If(If),
    }
}

impl Block {
    pub fn items(&self) -> impl Iterator<Item = Item> + use<> {
        children(self.syntax())
    }

    /// Returns the fields that are directly in the block.
    pub fn fields(&self) -> impl Iterator<Item = Field> + use<> {
        children(self.syntax())
    }

    /// Returns the first field with this name that is directly in the block.
    pub fn field(&self, name: &str) -> Option<Field> {
        self.fields()
            .find(|field| field.key().is_some_and(|key| key.is(name)))
    }
}

impl ElementBlock {
    pub fn elements(&self) -> impl Iterator<Item = Element> + use<> {
        children(self.syntax())
    }
}

/// The name of a field.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FieldKey {
    /// `name`
    Name(Name),
    /// `"name"`, possibly with `${…}`
    String(StringExpr),
}

impl FieldKey {
    /// Returns the position.
    pub fn span(&self, source: SourceId) -> Span {
        match self {
            Self::Name(name) => name.span(source),
            Self::String(string) => string.span(source),
        }
    }

    /// True if the name is equal to `text`.
    pub fn is(&self, text: &str) -> bool {
        self.plain_text().as_deref() == Some(text)
    }

    /// Returns the name, or `None` if it contains `${…}`.
    pub fn plain_text(&self) -> Option<String> {
        match self {
            Self::Name(name) => Some(name.text().to_owned()),
            Self::String(string) => string.plain_text(),
        }
    }
}

/// Returns the name or string at the start of a field or member.
fn key(node: &SyntaxNode) -> Option<FieldKey> {
    let begins = |kind| {
        matches!(
            kind,
            SyntaxKind::IDENT | SyntaxKind::TYPE_IDENT | SyntaxKind::STRING | SyntaxKind::EQ
        )
    };
    match node
        .children_with_tokens()
        .find(|child| begins(child.kind()))?
    {
        rowan::NodeOrToken::Node(text) => StringExpr::cast(text).map(FieldKey::String),
        rowan::NodeOrToken::Token(sign) => {
            (sign.kind() != SyntaxKind::EQ).then_some(FieldKey::Name(Name(sign)))
        }
    }
}

impl Field {
    /// True if `=` or `:` follows the name.
    pub fn has_sign(&self) -> bool {
        token_of(self.syntax(), |kind| {
            matches!(kind, SyntaxKind::EQ | SyntaxKind::COLON)
        })
        .is_some()
    }

    /// Returns the name of the field.
    pub fn key(&self) -> Option<FieldKey> {
        key(self.syntax())
    }

    /// Returns the value after `=`, or after the name if `=` is missing.
    pub fn value(&self) -> Option<Expr> {
        let first = self.syntax().first_child()?;
        // A string as the name is a node too.
        let is_key = first.text_range().start() == self.syntax().text_range().start();
        if is_key {
            first.next_sibling().and_then(Expr::cast)
        } else {
            Expr::cast(first)
        }
    }
}

impl Member {
    pub fn id(&self) -> Option<FieldKey> {
        key(self.syntax())
    }
}

impl For {
    /// Returns the variables: one for the elements of a list, two for the keys and values of a map.
    pub fn names(&self) -> impl Iterator<Item = Name> + use<> {
        names(self.syntax())
    }

    /// Returns the list, map or range after `in`.
    pub fn iterable(&self) -> Option<Expr> {
        self.after(SyntaxKind::IN_KW)
    }

    /// Returns the condition after `if`, if there is one.
    pub fn condition(&self) -> Option<Expr> {
        self.after(SyntaxKind::IF_KW)
    }

    /// Returns the expression after a keyword.
    fn after(&self, keyword: SyntaxKind) -> Option<Expr> {
        let mut found = false;
        for element in self.syntax().children_with_tokens() {
            match element {
                rowan::NodeOrToken::Token(token) if token.kind() == keyword => found = true,
                rowan::NodeOrToken::Token(token)
                    if matches!(token.kind(), SyntaxKind::IF_KW) && found =>
                {
                    return None;
                }
                rowan::NodeOrToken::Node(node) if found => return Expr::cast(node),
                _ => {}
            }
        }
        None
    }
}
