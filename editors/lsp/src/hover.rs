//! Hover information.

use kit_compiler::{Index, Known, SymbolId, SymbolKind};
use kit_lang::Span;
use lsp_types::{Hover, HoverContents, MarkupContent, MarkupKind};

use crate::labels;
use crate::view::{View, documentation, token_at};

pub(crate) fn hover(view: &View, offset: u32) -> Option<Hover> {
    of_name(view, offset).or_else(|| of_value(view, offset))
}

fn of_name(view: &View, offset: u32) -> Option<Hover> {
    let index = view.index()?;
    let name = view.use_at(offset)?;
    let named = index.named(&name.symbol);
    let written = view.slice(name.span.start, name.span.end).trim_matches('"');
    let path = if named.path.is_empty() {
        written
    } else {
        named.path.as_str()
    };
    let seen = index.seen(name);
    let seen_type = seen.as_ref().map(|seen| seen.ty.clone());
    let ty = match named.kind {
        // Variables and fields: use the type at this position.
        SymbolKind::Variable | SymbolKind::BuiltInField | SymbolKind::Method => {
            seen_type.or(named.ty)
        }
        _ => named.ty.or(seen_type),
    };
    let word = labels::kind(named.kind);
    let parameters = index
        .signature(&name.symbol, &view.program.sources)
        .map_or_else(String::new, |it| format!("({})", it.params.join(", ")));
    let head = match (named.kind, ty) {
        (SymbolKind::Variable, Some(ty)) if path == "it" => format!("it: {ty}"),
        (SymbolKind::Type, Some(ty)) => format!("{word} {path} = {ty}"),
        (SymbolKind::Group, _) => format!("{word} {path}{}", role_and_count(index, &name.symbol)),
        (_, Some(ty)) => format!("{word} {path}{parameters}: {ty}"),
        (_, None) => format!("{word} {path}{parameters}"),
    };
    let mut parts = vec![format!("```kit\n{head}\n```")];
    let known = match (index.known(&name.symbol), seen) {
        (Known::Nothing, Some(seen)) => seen.known,
        (known, _) => known,
    };
    // Skip values shown as `Type { … }`: the type above already says that.
    let says_more = match &known {
        Known::Nothing => false,
        Known::Values(values) => values.iter().any(|value| !value.ends_with("{ … }")),
        _ => true,
    };
    if named.kind != SymbolKind::Group && says_more {
        let description = labels::known(&known, |span| place(view, span));
        let by_default = named.kind == SymbolKind::Param
            && matches!(known, Known::Values(_))
            && !view.document.is_parameter_file();
        parts.push(if by_default {
            description.replacen("**known**", "**known** by its default", 1)
        } else {
            description
        });
    }
    if let Some(declared) = named.declared {
        parts.extend(documentation_at(view, declared));
    }
    Some(shown(view, name.span, &parts))
}

/// The role of a group and its machine count, as far as they are known.
fn role_and_count(index: &Index, group: &SymbolId) -> String {
    let role = index
        .role(group)
        .map(|role| format!(": {role}"))
        .unwrap_or_default();
    match index.machine_count(group) {
        Some(1) => format!("{role} # 1 machine"),
        Some(count) => format!("{role} # {count} machines"),
        None => role,
    }
}

/// Hover for an expression without a name.
fn of_value(view: &View, offset: u32) -> Option<Hover> {
    let index = view.index()?;
    let token = token_at(&view.root(), offset)?;
    if token.kind().is_trivia() {
        return None;
    }
    let seen = index.enclosing_expression(view.source(), offset)?;
    // A multi-line literal says nothing about the word under the cursor.
    if seen.is_literal && view.slice(seen.span.start, seen.span.end).contains('\n') {
        return None;
    }
    let mut parts = vec![format!("```kit\n{}\n```", seen.ty)];
    if !seen.is_literal && seen.known != Known::Nothing {
        parts.push(labels::known(&seen.known, |span| place(view, span)));
    }
    Some(shown(view, seen.span, &parts))
}

/// A position as text: the line, and the file if it is not the current one.
fn place(view: &View, span: Span) -> String {
    let span = view.program.original_span(span);
    let line = view.program.range(span).start.line + 1;
    match view.program.sources.get(span.source) {
        Some(source) if span.source != view.source() => format!("{}, line {line}", source.name),
        _ => format!("line {line}"),
    }
}

/// The documentation of a declaration in any file.
pub(crate) fn documentation_at(view: &View, declared: Span) -> Option<String> {
    let declared = view.program.original_span(declared);
    if declared.source == view.source() {
        return documentation(&view.root(), declared.start);
    }
    documentation(&view.program.tree(declared.source)?, declared.start)
}

fn shown(view: &View, span: Span, parts: &[String]) -> Hover {
    Hover {
        contents: HoverContents::Markup(MarkupContent {
            kind: MarkupKind::Markdown,
            value: parts.join("\n\n"),
        }),
        range: Some(view.range(span.start, span.end)),
    }
}
