//! Refactoring: extract the selected expression into a `let` constant.

use std::collections::BTreeSet;

use kit_compiler::SymbolKind;
use kit_lang::ast::{self, AstNode as _, Decl};
use kit_lang::{NodeOrToken, SyntaxKind, SyntaxNode, TextRange, to_u32};
use lsp_types::{CodeAction, CodeActionKind};

use super::in_document;
use crate::view::View;

/// Moves the selected expression into a new constant above the enclosing declaration.
pub(super) fn constant(view: &View, start: u32, end: u32) -> Option<CodeAction> {
    let selected = view.slice(start, end);
    let lead = to_u32(selected.len() - selected.trim_start().len());
    let (start, end) = (start + lead, start + to_u32(selected.trim_end().len()));
    // Test files cannot declare constants.
    let has_no_constants = view.program.joined.is_some() || view.document.is_parameter_file();
    if start >= end || view.document.parsed.has_errors() || has_no_constants {
        return None;
    }
    let place = TextRange::new(start.into(), end.into());
    let node = match view.root().covering_element(place) {
        NodeOrToken::Node(node) => node,
        NodeOrToken::Token(token) => token.parent()?,
    };
    // Several nodes can have the same range: take the outermost expression.
    let node = node
        .ancestors()
        .take_while(|node| node.text_range() == place)
        .filter(is_value)
        .last()?;
    let top = node.ancestors().find(|node| {
        node.parent().is_some_and(|parent| {
            matches!(parent.kind(), SyntaxKind::FILE | SyntaxKind::DECL_BLOCK)
        })
    })?;
    // `for` variables and function parameters are not in scope at the new constant.
    let index = view.index()?;
    let uses = index
        .uses(view.source())
        .iter()
        .filter(|name| start <= name.span.start && name.span.end <= end);
    if uses
        .clone()
        .any(|name| index.named(&name.symbol).kind == SymbolKind::Variable && !name.declares)
    {
        return None;
    }
    // The expression is already the complete value of a `let`.
    if matches!(Decl::cast(top.clone()), Some(Decl::Let(one)) if one.value().is_some_and(|value| value.syntax() == &node))
    {
        return None;
    }
    let name = free_name(view, &node);
    let at = u32::from(documented_start(&top));
    let (line_start, _) = view.line_at(at)?;
    let indent = view.slice(line_start, at);
    let indent = if indent.trim().is_empty() { indent } else { "" };
    let declaration = format!("let {name} = {}\n\n{indent}", view.slice(start, end));
    let title = format!("extract to `let {name}`");
    Some(in_document(
        view,
        title,
        CodeActionKind::REFACTOR_EXTRACT,
        vec![(at, at, declaration), (start, end, name)],
    ))
}

fn is_value(node: &SyntaxNode) -> bool {
    // A plain name needs no constant.
    node.kind() != SyntaxKind::NAME_EXPR && ast::Expr::cast(node.clone()).is_some()
}

/// The start of a declaration, including its documentation comment.
fn documented_start(node: &SyntaxNode) -> kit_lang::TextSize {
    let mut start = node.text_range().start();
    let mut newlines = 0;
    let mut before = node.prev_sibling_or_token();
    while let Some(element) = before {
        match element.kind() {
            SyntaxKind::WHITESPACE => {}
            SyntaxKind::NEWLINE if newlines == 0 => newlines = 1,
            kind if kind.is_comment() && newlines == 1 => {
                start = element.text_range().start();
                newlines = 0;
            }
            _ => break,
        }
        before = element.prev_sibling_or_token();
    }
    start
}

/// The name of the field that the expression is assigned to, or `value`. Adds a number if the name
/// is taken.
fn free_name(view: &View, node: &SyntaxNode) -> String {
    let field = node
        .parent()
        .and_then(ast::Field::cast)
        .and_then(|field| field.key()?.plain_text());
    let base = field
        .filter(|name| name.starts_with(|first: char| first.is_ascii_lowercase()))
        .unwrap_or_else(|| "value".to_owned());
    let taken: BTreeSet<String> = view
        .root()
        .descendants_with_tokens()
        .filter_map(NodeOrToken::into_token)
        .filter(|token| token.kind() == SyntaxKind::IDENT)
        .filter(|token| {
            token
                .parent()
                .is_none_or(|parent| parent.kind() != SyntaxKind::FIELD)
        })
        .map(|token| token.text().to_owned())
        .collect();
    let is_free = |name: &String| !taken.contains(name) && SyntaxKind::from_keyword(name).is_none();
    let numbered = (2..).map(|number| format!("{base}_{number}"));
    std::iter::once(base.clone())
        .chain(numbered)
        .find(is_free)
        .unwrap_or(base)
}
