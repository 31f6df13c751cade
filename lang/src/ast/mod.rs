//! Typed syntax tree. Each type wraps a node. If a method returns `None` for a required part, the
//! file has an error there, which the parser has reported.

mod blocks;
mod declarations;
mod expressions;
mod strings;
mod types;

pub use blocks::{Block, Element, ElementBlock, Field, FieldKey, For, If, Item, Member};
pub use declarations::{
    Cluster, Component, Decl, DeclBlock, ExternItem, ExternResource, ExternRole, FieldDecl,
    FieldDecls, File, Fn, FnParam, FnParams, Group, Let, Metadata, MetadataBlock, MetadataEntry,
    Moved, Output, Param, Refinement, Require, Resource, Test, TypeDecl, Use, UsePath,
};
pub use expressions::{
    ArgList, BinaryExpr, BinaryOp, CallExpr, ConstructExpr, Expr, FieldExpr, IfExpr, IndexExpr,
    ListExpr, MatchArm, MatchArms, MatchExpr, NameExpr, ParenExpr, Pattern, PatternAlternative,
    RecordExpr, TypePath, UnaryExpr, UnaryOp, WithExpr,
};
pub use strings::{Interpolation, Script, StringExpr, StringPart};
pub use types::{
    LiteralType, LiteralTypeValue, NamedType, OptionalType, ParenType, RecordType, Type, UnionType,
};

pub use crate::literal::{LiteralExpr, LiteralValue};

use crate::source::{SourceId, Span};
use crate::syntax_kind::{SyntaxKind, SyntaxNode, SyntaxToken};

/// A typed node of the syntax tree.
pub trait AstNode: Sized {
    /// True if the type can wrap nodes of this kind. This avoids the creation of other nodes.
    fn can_cast(kind: SyntaxKind) -> bool;

    /// Wraps a node, or returns `None` if it has another kind.
    fn cast(node: SyntaxNode) -> Option<Self>;

    /// Returns the node.
    fn syntax(&self) -> &SyntaxNode;

    /// Returns the position without surrounding whitespace and comments.
    fn span(&self, source: SourceId) -> Span {
        Span::new(source, self.syntax().text_range())
    }
}

/// A name at a position in the file.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Name(SyntaxToken);

impl Name {
    /// Returns the name.
    pub fn text(&self) -> &str {
        self.0.text()
    }

    /// Returns the position.
    pub fn span(&self, source: SourceId) -> Span {
        Span::new(source, self.0.text_range())
    }

    pub fn token(&self) -> &SyntaxToken {
        &self.0
    }
}

/// Defines the types of nodes. In braces, `right: Expr[1]` defines the method `right`, which
/// returns the second child of type `Expr`.
macro_rules! ast_nodes {
    ($(
        $(#[$doc:meta])* $name:ident = $kind:ident
        $({ $($(#[$part_doc:meta])* $part:ident: $type:ident[$index:literal],)* })?,
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        pub struct $name(crate::SyntaxNode);

        impl crate::ast::AstNode for $name {
            fn can_cast(kind: crate::SyntaxKind) -> bool {
                kind == crate::SyntaxKind::$kind
            }

            fn cast(node: crate::SyntaxNode) -> Option<Self> {
                Self::can_cast(node.kind()).then_some($name(node))
            }

            fn syntax(&self) -> &crate::SyntaxNode {
                &self.0
            }
        }

        $(impl $name {$(
            $(#[$part_doc])*
            pub fn $part(&self) -> Option<$type> {
                crate::ast::nth_child(&self.0, $index)
            }
        )*})?
    )*};
}

macro_rules! ast_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident($node:ident),)* }) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        pub enum $name { $($(#[$variant_doc])* $variant($node),)* }

        impl crate::ast::AstNode for $name {
            fn can_cast(kind: crate::SyntaxKind) -> bool {
                $($node::can_cast(kind))||*
            }

            fn cast(node: crate::SyntaxNode) -> Option<Self> {
                let kind = node.kind();
                $(if $node::can_cast(kind) {
                    return $node::cast(node).map($name::$variant);
                })*
                None
            }

            fn syntax(&self) -> &crate::SyntaxNode {
                match self { $($name::$variant(node) => crate::ast::AstNode::syntax(node),)* }
            }
        }
    };
}

pub(crate) use {ast_enum, ast_nodes};

/// Returns the first child of a type.
pub(crate) fn child<N: AstNode>(node: &SyntaxNode) -> Option<N> {
    node.children().find_map(N::cast)
}

/// Returns all children of a type.
pub(crate) fn children<N: AstNode>(node: &SyntaxNode) -> impl Iterator<Item = N> + use<N> {
    node.children().filter_map(N::cast)
}

/// Returns the children of type `N` in the first child of type `Parent`, such as a block.
pub(crate) fn children_in<Parent: AstNode, N: AstNode>(
    node: &SyntaxNode,
) -> impl Iterator<Item = N> + use<Parent, N> {
    child::<Parent>(node)
        .into_iter()
        .flat_map(|parent| children(parent.syntax()))
}

/// Returns a child by its index among the children of its type.
pub(crate) fn nth_child<N: AstNode>(node: &SyntaxNode, index: usize) -> Option<N> {
    children(node).nth(index)
}

/// Returns the first direct token of a kind.
pub(crate) fn token(node: &SyntaxNode, kind: SyntaxKind) -> Option<SyntaxToken> {
    token_of(node, |other| other == kind)
}

/// Returns the first direct token whose kind matches.
pub(crate) fn token_of(
    node: &SyntaxNode,
    matches: impl std::ops::Fn(SyntaxKind) -> bool,
) -> Option<SyntaxToken> {
    tokens(node).find(|token| matches(token.kind()))
}

/// Returns the direct tokens with trivia.
pub(crate) fn tokens(node: &SyntaxNode) -> impl Iterator<Item = SyntaxToken> + use<> {
    node.children_with_tokens()
        .filter_map(rowan::NodeOrToken::into_token)
}

/// True for the token kinds of names.
fn is_name(kind: SyntaxKind) -> bool {
    matches!(kind, SyntaxKind::IDENT | SyntaxKind::TYPE_IDENT)
}

/// Returns the names among the direct tokens.
pub(crate) fn names(node: &SyntaxNode) -> impl Iterator<Item = Name> + use<> {
    tokens(node).filter(|token| is_name(token.kind())).map(Name)
}

/// Returns the first name among the direct tokens.
pub(crate) fn name(node: &SyntaxNode) -> Option<Name> {
    token_of(node, is_name).map(Name)
}

/// Returns the text of a comment without `#`.
fn comment_text(text: &str) -> &str {
    let text = text.trim_start_matches('#');
    text.strip_prefix(' ').unwrap_or(text).trim_end()
}

/// Returns the documentation directly above a node, without a blank line in between.
pub fn doc_above(node: &SyntaxNode) -> Option<String> {
    let mut lines: Vec<String> = Vec::new();
    let mut newlines = 0;
    let mut before = node.prev_sibling_or_token();
    while let Some(rowan::NodeOrToken::Token(token)) = before {
        match token.kind() {
            SyntaxKind::WHITESPACE => {}
            SyntaxKind::NEWLINE if newlines == 0 => newlines += 1,
            SyntaxKind::DOC_COMMENT if newlines == 1 => {
                lines.push(comment_text(token.text()).to_owned());
                newlines = 0;
            }
            _ => break,
        }
        before = token.prev_sibling_or_token();
    }
    lines.reverse();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// Returns the documentation at the start of a file: `##` lines that are followed by a blank line.
fn doc_of_file(file: &SyntaxNode) -> Option<String> {
    let mut lines: Vec<&str> = Vec::new();
    let mut newlines = 0;
    let all: Vec<SyntaxToken> = file
        .children_with_tokens()
        .map_while(rowan::NodeOrToken::into_token)
        .collect();
    for token in &all {
        match token.kind() {
            SyntaxKind::DOC_COMMENT => {
                lines.push(comment_text(token.text()));
                newlines = 0;
            }
            SyntaxKind::NEWLINE if !lines.is_empty() => {
                newlines += 1;
                if newlines == 2 {
                    return Some(lines.join("\n"));
                }
            }
            SyntaxKind::WHITESPACE | SyntaxKind::NEWLINE => {}
            _ => return None,
        }
    }
    // A file that has only documentation.
    let has_declarations = file.first_child().is_some();
    (!lines.is_empty() && !has_declarations).then(|| lines.join("\n"))
}
