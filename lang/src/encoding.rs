//! Binary form of a syntax tree, from which a build embeds the trees of the standard library.
//!
//! It has one record for each token and node, children first. A record is two little-endian 16-bit
//! numbers: the kind, and the bytes of a token or the children of a node. It contains no text.

use rowan::{GreenNode, GreenToken, NodeOrToken, WalkEvent};

use crate::parse::Parse;
use crate::syntax_error::SyntaxErrors;

/// Bit that is set in the kind of a node.
const NODE: u16 = 1 << 15;

impl Parse {
    /// Returns the tree in the form that [`Parse::decode`] of this version reads.
    ///
    /// Returns `None` if the text has errors, a token of 64 KiB, or a node with 65,536 children.
    pub fn encode(&self) -> Option<Vec<u8>> {
        if self.has_errors() {
            return None;
        }
        let mut bytes = Vec::new();
        for event in self.syntax().preorder_with_tokens() {
            let (kind, size) = match event {
                WalkEvent::Enter(_) => continue,
                WalkEvent::Leave(NodeOrToken::Token(token)) => {
                    (token.kind() as u16, token.text().len())
                }
                WalkEvent::Leave(NodeOrToken::Node(node)) => {
                    (node.kind() as u16 | NODE, node.green().children().len())
                }
            };
            bytes.extend(kind.to_le_bytes());
            bytes.extend(u16::try_from(size).ok()?.to_le_bytes());
        }
        Some(bytes)
    }

    /// Returns the tree that [`Parse::encode`] wrote for `text`, without running the grammar.
    ///
    /// Returns `None` unless `bytes` are one file with the length of `text`. Another text of the
    /// same length gets a wrong tree.
    pub fn decode(text: &str, bytes: &[u8]) -> Option<Parse> {
        let mut rest = text;
        let mut stack = Vec::new();
        for &[kind_low, kind_high, size_low, size_high] in bytes.as_chunks().0 {
            let tag = u16::from_le_bytes([kind_low, kind_high]);
            let size = usize::from(u16::from_le_bytes([size_low, size_high]));
            let kind = rowan::SyntaxKind(tag & !NODE);
            let element = if tag & NODE == 0 {
                let (token, after) = rest.split_at_checked(size)?;
                rest = after;
                NodeOrToken::Token(GreenToken::new(kind, token))
            } else {
                let first = stack.len().checked_sub(size)?;
                NodeOrToken::Node(GreenNode::new(kind, stack.drain(first..)))
            };
            stack.push(element);
        }
        let green = stack.pop()?.into_node()?;
        let is_file = green.kind() == crate::SyntaxKind::FILE.into();
        (is_file && stack.is_empty() && rest.is_empty()).then(|| Parse {
            green,
            errors: SyntaxErrors::default(),
        })
    }
}
