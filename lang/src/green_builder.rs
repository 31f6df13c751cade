//! Builder of rowan's green trees.
//!
//! Unlike `rowan::GreenNodeBuilder`, it remembers only recent tokens and nodes, which is faster, and shares nodes of any size. The members
//! of a large group repeat most of their fields.

use std::hash::Hasher as _;

use rowan::{GreenNode, GreenNodeData, GreenToken, GreenTokenData, NodeOrToken, SyntaxKind};
use rustc_hash::FxHasher;

/// The number of recent tokens, and of recent nodes, that are kept, so that equal ones share their memory.
const RECENT: usize = 1024;

/// A place at which a node can be started later.
#[derive(Clone, Copy)]
pub(crate) struct Checkpoint(usize);

/// A tree whose nodes are started and finished in the order of the text.
pub(crate) struct GreenBuilder {
    /// Open nodes, each with the place of its first child.
    parents: Vec<(SyntaxKind, Checkpoint)>,
    /// Children of all open nodes.
    children: Vec<NodeOrToken<GreenNode, GreenToken>>,
    /// Recent tokens, by the hash of their text.
    tokens: Vec<Option<GreenToken>>,
    /// Recent nodes, by the hash of their children's addresses.
    nodes: Vec<Option<GreenNode>>,
}

impl GreenBuilder {
    pub(crate) fn new() -> Self {
        Self { parents: Vec::new(), children: Vec::new(), tokens: vec![None; RECENT], nodes: vec![None; RECENT] }
    }

    pub(crate) fn token(&mut self, kind: SyntaxKind, text: &str) {
        let recent = &mut self.tokens[slot(kind, text.bytes().map(usize::from))];
        let token = match recent {
            // Most tokens are so short that a call of `memcmp` would be slower.
            Some(token) if token.kind() == kind && token.text().bytes().eq(text.bytes()) => token,
            _ => recent.insert(GreenToken::new(kind, text)),
        };
        self.children.push(token.clone().into());
    }

    pub(crate) fn checkpoint(&self) -> Checkpoint {
        Checkpoint(self.children.len())
    }

    pub(crate) fn start_node(&mut self, kind: SyntaxKind) {
        self.start_node_at(self.checkpoint(), kind);
    }

    /// Starts a node that contains everything after `checkpoint`, which must be in the current node.
    pub(crate) fn start_node_at(&mut self, checkpoint: Checkpoint, kind: SyntaxKind) {
        self.parents.push((kind, checkpoint));
    }

    pub(crate) fn finish_node(&mut self) {
        let Some((kind, Checkpoint(first))) = self.parents.pop() else { unreachable!("a node is open") };
        let addresses = self.children[first..].iter().map(|child| match child {
            NodeOrToken::Node(node) => address(NodeOrToken::Node(node)),
            NodeOrToken::Token(token) => address(NodeOrToken::Token(token)),
        });
        let recent = &mut self.nodes[slot(kind, addresses.clone())];
        let node = match recent {
            Some(node) if node.kind() == kind && node.children().map(address).eq(addresses) => node,
            _ => recent.insert(GreenNode::new(kind, self.children.drain(first..))),
        };
        self.children.truncate(first);
        self.children.push(node.clone().into());
    }

    /// Returns the root, which must be finished.
    pub(crate) fn finish(mut self) -> GreenNode {
        match self.children.pop() {
            Some(NodeOrToken::Node(root)) if self.children.is_empty() => root,
            _ => unreachable!("the tree has one root"),
        }
    }
}

fn slot(kind: SyntaxKind, parts: impl Iterator<Item = usize>) -> usize {
    let mut hasher = FxHasher::default();
    hasher.write_u16(kind.0);
    parts.for_each(|part| hasher.write_usize(part));
    hasher.finish() as usize % RECENT
}

/// The identity of a child.
fn address(child: NodeOrToken<&GreenNodeData, &GreenTokenData>) -> usize {
    match child {
        NodeOrToken::Node(node) => std::ptr::from_ref(node).addr(),
        NodeOrToken::Token(token) => std::ptr::from_ref(token).addr(),
    }
}
