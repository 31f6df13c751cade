//! Strings and scripts.

use crate::ast::{AstNode, Expr, ast_nodes, token};
use crate::script_text::{self, ScriptText};
use crate::string_escape;
use crate::syntax_kind::{SyntaxKind, SyntaxToken};

ast_nodes! {
    /// `"…"`, possibly with `${…}` inside.
    StringExpr = STRING,
    /// `${expr}`
    Interpolation = INTERPOLATION {
        /// Returns the expression.
        expr: Expr[0],
    },
    /// `sh"""…"""`
    Script = SCRIPT,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum StringPart {
    /// Text without escape sequences.
    Text(String),
    /// `${expr}`
    Interpolation(Interpolation),
}

impl StringExpr {
    /// Returns the parts in order.
    pub fn parts(&self) -> impl Iterator<Item = StringPart> + use<> {
        self.syntax()
            .children_with_tokens()
            .filter_map(|element| match element {
                rowan::NodeOrToken::Token(token) if token.kind() == SyntaxKind::STRING_TEXT => {
                    Some(StringPart::Text(string_escape::unescape(token.text())))
                }
                rowan::NodeOrToken::Token(_) => None,
                rowan::NodeOrToken::Node(node) => {
                    Interpolation::cast(node).map(StringPart::Interpolation)
                }
            })
    }

    /// Returns the text, or `None` if it contains `${…}`.
    pub fn plain_text(&self) -> Option<String> {
        let mut text = String::new();
        // The inner tree needs no allocation for each child, and most strings are plain.
        for part in self.syntax().green().children() {
            let token = part.into_token()?;
            if token.kind() == SyntaxKind::STRING_TEXT.into() {
                text.push_str(&string_escape::unescape(token.text()));
            }
        }
        Some(text)
    }
}

impl Script {
    /// Returns the script without common indentation.
    pub fn content(&self) -> ScriptText {
        script_text::read(self.text().as_ref().map_or("", |token| token.text()))
    }

    /// Returns the raw text between the quotes.
    pub fn text(&self) -> Option<SyntaxToken> {
        token(self.syntax(), SyntaxKind::SCRIPT_TEXT)
    }
}
