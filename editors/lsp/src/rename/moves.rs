//! The `moved` declaration that keeps a renamed group, member or resource in running clusters.

use kit_compiler::address_below;
use kit_lang::ast::{self, AstNode as _};
use kit_lang::{SourceId, Span, SyntaxKind, SyntaxNode, TextRange, to_u32};
use lsp_types::TextEdit;

use crate::program::Program;

/// Returns the edits of the declaring file, if `declared` is the name of a group, member or
/// resource.
pub(super) fn edits(program: &Program, declared: Span, new_name: &str) -> Option<Vec<TextEdit>> {
    let Span { source, start, .. } = declared;
    let tree = program.tree(source)?;
    let name = tree.token_at_offset(start.into()).right_biased()?;
    let has_address =
        |node: &SyntaxNode| matches!(node.kind(), SyntaxKind::GROUP | SyntaxKind::RESOURCE);
    let declaration = name.parent_ancestors().find(has_address)?;
    let scope = declaration.parent()?;
    if !matches!(scope.kind(), SyntaxKind::FILE | SyntaxKind::DECL_BLOCK) {
        return None;
    }
    let own_name = ast::Decl::cast(declaration.clone())?.name()?;
    let (old, new) = if *own_name.token() == name {
        (name.text().to_owned(), new_name.to_owned())
    } else {
        let member = |id: &str| format!("{}.{}", own_name.text(), id.trim_matches('"'));
        (member(program.text_at(declared)), member(new_name))
    };
    if old == new {
        return None;
    }
    let moves = Vec::from_iter(scope.children().filter_map(ast::Moved::cast));
    let leads_to_old =
        |moved: &ast::Moved| moved.addresses().is_some_and(|(_, to)| to.text() == old);
    let edits = match moves.iter().any(leads_to_old) {
        true => moves
            .iter()
            .flat_map(|moved| updated(program, source, moved, (&old, &new)))
            .collect(),
        false => vec![added(program, source, &declaration, (&old, &new))],
    };
    Some(edits)
}

fn edit(program: &Program, source: SourceId, range: TextRange, text: String) -> TextEdit {
    TextEdit::new(program.range(Span::new(source, range)), text)
}

/// Returns a new line after `declaration`, and after a comment at its end.
fn added(
    program: &Program,
    source: SourceId,
    declaration: &SyntaxNode,
    (old, new): (&str, &str),
) -> TextEdit {
    let (text, range) = (program.text(source), declaration.text_range());
    let (before, after) = (&text[..range.start().into()], &text[range.end().into()..]);
    let first_line = before.rsplit('\n').next().unwrap_or_default();
    let indent = &first_line[..first_line.len() - first_line.trim_start().len()];
    let rest = after.lines().next().unwrap_or_default();
    let comment = if rest.trim_start().starts_with('#') {
        rest.len()
    } else {
        0
    };
    let end = u32::from(range.end()) + to_u32(comment);
    let line_break = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let line = format!("{line_break}{indent}moved {old} -> {new}");
    edit(program, source, TextRange::empty(end.into()), line)
}

/// Replaces `old`, which was not the first address, in one declaration. Removes a declaration that
/// then moves nothing.
fn updated(
    program: &Program,
    source: SourceId,
    moved: &ast::Moved,
    (old, new): (&str, &str),
) -> Vec<TextEdit> {
    let Some((from, to)) = moved.addresses() else {
        return Vec::new();
    };
    let renamed = |address: &str| address_below(address, old).map(|rest| format!("{new}{rest}"));
    if renamed(to.text()).is_some_and(|to| to == from.text()) {
        return vec![edit(
            program,
            source,
            moved.syntax().text_range(),
            String::new(),
        )];
    }
    let replace = |token: kit_lang::SyntaxToken| {
        Some(edit(
            program,
            source,
            token.text_range(),
            renamed(token.text())?,
        ))
    };
    [from, to].into_iter().filter_map(replace).collect()
}
