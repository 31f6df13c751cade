//! Inlay hints: inferred types, computed values and machine counts.

use kit_compiler::{Known, SymbolKind};
use kit_lang::ast::{self, AstNode as _, Decl, Expr, Item};
use kit_lang::{SyntaxNode, TextRange};
use lsp_types::{InlayHint, InlayHintKind, InlayHintLabel, Position, Range};

use crate::labels;
use crate::view::View;

/// Maximum length of a hint in characters. Longer hints are omitted.
const MAX_LENGTH: usize = 40;

pub(crate) fn hints(view: &View, range: Range) -> Option<Vec<InlayHint>> {
    let (start, end) = view.bytes(range);
    let mut all = Vec::new();
    let visible = TextRange::new(start.into(), end.into());
    let mut visit = |decl: &Decl| {
        if is_shown(decl.syntax(), visible) {
            declaration(view, decl, visible, &mut all);
        }
    };
    for decl in view.file().declarations() {
        if let Decl::Component(component) = &decl {
            component.declarations().for_each(|inner| visit(&inner));
        }
        visit(&decl);
    }
    let (first, last) = (view.position(start), view.position(end));
    all.retain(|hint| first <= hint.position && hint.position <= last);
    Some(all)
}

/// Returns true if a node overlaps the visible range.
fn is_shown(node: &SyntaxNode, visible: TextRange) -> bool {
    node.text_range().intersect(visible).is_some()
}

fn declaration(view: &View, decl: &Decl, visible: TextRange, all: &mut Vec<InlayHint>) {
    match decl {
        Decl::Let(one) => {
            if one.ty().is_none() {
                all.extend(type_of(view, decl));
            }
            all.extend(one.value().and_then(|value| computed_value(view, &value)));
        }
        Decl::Output(one) => all.extend(one.value().and_then(|value| computed_value(view, &value))),
        Decl::Fn(one) if one.result().is_none() => all.extend(result(view, one)),
        Decl::Group(group) => {
            all.extend(machines(view, group));
            all.extend(block_values(view, group.block(), visible));
        }
        Decl::Resource(one) => {
            if let Some(Expr::Construct(value)) = one.value() {
                all.extend(block_values(view, value.block(), visible));
            }
        }
        _ => {}
    }
}

/// Hints for the computed values in a block and its nested blocks.
fn block_values(view: &View, block: Option<ast::Block>, visible: TextRange) -> Vec<InlayHint> {
    let mut all = Vec::new();
    let Some(block) = block else { return all };
    for item in block
        .items()
        .filter(|item| is_shown(item.syntax(), visible))
    {
        match item {
            Item::Field(field) => match field.value() {
                Some(Expr::Record(value)) => all.extend(block_values(view, value.block(), visible)),
                Some(Expr::Construct(value)) => {
                    all.extend(block_values(view, value.block(), visible))
                }
                Some(value) => all.extend(computed_value(view, &value)),
                None => {}
            },
            Item::Member(member) => all.extend(block_values(view, member.block(), visible)),
            Item::For(repeated) => all.extend(block_values(view, repeated.block(), visible)),
            Item::If(conditional) => all.extend(block_values(view, conditional.block(), visible)),
            Item::Require(_) => {}
        }
    }
    all
}

/// The inferred type of a constant without a type annotation.
fn type_of(view: &View, decl: &Decl) -> Option<InlayHint> {
    let index = view.index()?;
    let name = decl.name()?;
    let named = index.named(&view.use_of(&name)?.symbol);
    if named.kind != SymbolKind::Constant {
        return None;
    }
    let ty = named.ty?;
    // The type is obvious: `let node = aws.Machine { … }`.
    let is_said = matches!(decl, Decl::Let(one) if matches!(one.value(), Some(Expr::Construct(_))));
    if is_said {
        return None;
    }
    type_hint(view.position(name.span(view.source()).end), &ty)
}

/// The hint for a type, unless the type is unknown or too long.
fn type_hint(position: Position, ty: &str) -> Option<InlayHint> {
    (ty != "?" && ty.chars().count() <= MAX_LENGTH)
        .then(|| hint(position, format!(": {ty}"), InlayHintKind::TYPE))
}

/// The inferred result type of a function without one.
fn result(view: &View, function: &ast::Fn) -> Option<InlayHint> {
    let index = view.index()?;
    let found = view.use_of(&function.name()?)?;
    let ty = index.signature(&found.symbol)?.result?;
    let params = function
        .syntax()
        .children()
        .find(|node| node.kind() == kit_lang::SyntaxKind::FN_PARAMS)?;
    type_hint(view.end_of(&params), &ty)
}

/// The value of an expression, if it is a single value such as an IP or a count.
fn computed_value(view: &View, value: &Expr) -> Option<InlayHint> {
    let seen = view.index()?.seen_at(view.span_of(value.syntax()))?;
    if seen.is_literal || matches!(value, Expr::String(_) | Expr::Literal(_)) {
        return None;
    }
    let Known::Values(values) = seen.known else {
        return None;
    };
    if values.iter().any(|value| !value.is_single) {
        return None;
    }
    let texts: Vec<&str> = values.iter().map(|value| value.text.as_str()).collect();
    let text = match texts.as_slice() {
        [one] => format!("= {one}"),
        [first, .., last] => format!("= {first} … {last}"),
        [] => return None,
    };
    let end = view.end_of(value.syntax());
    (text.chars().count() <= MAX_LENGTH).then(|| hint(end, text, InlayHintKind::PARAMETER))
}

/// The number of machines in a group with members.
fn machines(view: &View, group: &ast::Group) -> Option<InlayHint> {
    let span = group.name()?.span(view.source());
    // A group with a `count` field shows the number there.
    let count = view
        .index()?
        .group_at(span)
        .filter(|group| group.has_members)?
        .count?;
    let role = group.role()?;
    let end = view.end_of(role.syntax());
    Some(hint(
        end,
        labels::count(count, "machine"),
        InlayHintKind::PARAMETER,
    ))
}

fn hint(position: Position, label: String, kind: InlayHintKind) -> InlayHint {
    InlayHint {
        position,
        label: InlayHintLabel::String(label),
        kind: Some(kind),
        text_edits: None,
        tooltip: None,
        padding_left: Some(kind != InlayHintKind::TYPE),
        padding_right: None,
        data: None,
    }
}
