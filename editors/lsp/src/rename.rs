//! Rename, across all files.

mod moves;

use std::collections::BTreeMap;
use std::rc::Rc;

use kit_compiler::SymbolKind;
use kit_lang::{SourceId, SyntaxKind};
use lsp_server::ErrorCode;
use lsp_types::{RenameParams, TextEdit, Uri, WorkspaceEdit};

use crate::program::Program;
use crate::server::{Reply, RequestError};
use crate::state::State;
use crate::view::View;
use crate::workspace::{DeclarationSite, programs, references_to};

pub(crate) fn rename(state: &mut State, params: RenameParams) -> Reply<WorkspaceEdit> {
    let (view, offset) = View::at(state, &params.text_document_position)?;
    let kind = renameable_kind(&view, offset)?;
    let new = params.new_name;
    check_name(&new, kind)?;
    let Some(place) = DeclarationSite::at(&view, offset) else {
        return Ok(None);
    };
    if let Some(why) = name_conflict(&view, offset, &new, kind)
        .or_else(|| syntax_errors(state, &view, &place, kind))
    {
        return refused(why);
    }
    let mut changes: BTreeMap<Uri, Vec<TextEdit>> = BTreeMap::new();
    for found in references_to(state, &view, &place) {
        let mut edit = TextEdit::new(found.location.range, new.clone());
        let (start, end) = found.bytes;
        let written = view.slice(start, end);
        let here = Some(&found.location.uri) == view.program.url();
        if kind == SymbolKind::Module && here && is_path(written) {
            // With `as`, the alias is renamed by its own reference.
            if !found.declares {
                continue;
            }
            // Keep the path and add an alias.
            edit = TextEdit::new(view.range(end, end), format!(" as {new}"));
        } else if here && written.starts_with('"') {
            edit.new_text = format!("{new:?}");
        }
        changes.entry(found.location.uri).or_default().push(edit);
    }
    if matches!(
        kind,
        SymbolKind::Group | SymbolKind::Member | SymbolKind::Resource
    ) && let Some(declared) = view
        .use_at(offset)
        .and_then(|name| view.program.declared(&name.symbol))
        && let Some(edits) = moves::edits(&view.program, declared, &new)
    {
        changes.entry(place.url).or_default().extend(edits);
    }
    Ok(Some(WorkspaceEdit::new(changes.into_iter().collect())))
}

fn refused<T>(why: impl Into<String>) -> Result<T, RequestError> {
    Err(RequestError::new(ErrorCode::RequestFailed, why))
}

fn is_path(written: &str) -> bool {
    written.contains(['/', '"'])
}

/// The kind of the symbol, or an error if it cannot be renamed.
fn renameable_kind(view: &View, offset: u32) -> Result<SymbolKind, RequestError> {
    let (Some(index), Some(name)) = (view.index(), view.use_at(offset)) else {
        return refused("no name to rename here");
    };
    let named = index.named(&name.symbol);
    if named.kind == SymbolKind::Module {
        return Ok(named.kind);
    }
    let Some(declared) = named.declared else {
        return refused("cannot rename a built-in name");
    };
    if named.is_std {
        return refused("cannot rename a name of the standard library");
    }
    if !view.program.urls.contains_key(&declared.source) {
        return refused("cannot rename a name of a remote module");
    }
    let written = view.program.text_at(declared);
    if written == "it" || written.starts_with("where") {
        return refused("cannot rename `it`, the built-in name for the value in `where`");
    }
    Ok(named.kind)
}

/// Checks that a new name is valid for the kind of symbol.
fn check_name(text: &str, kind: SymbolKind) -> Result<(), RequestError> {
    let mut all = text.chars();
    let first = all.next().unwrap_or(' ');
    if !(first.is_ascii_alphabetic() || first == '_')
        || !all.all(|one| one.is_ascii_alphanumeric() || one == '_')
    {
        return refused(format!(
            "invalid name `{text}`: use letters, digits and `_`, and start with a letter"
        ));
    }
    let capital = matches!(kind, SymbolKind::Type | SymbolKind::Component);
    if kit_lang::names_a_type(text) != capital {
        let wanted = if capital {
            "an upper-case letter"
        } else {
            "a lower-case letter"
        };
        return refused(format!(
            "invalid name `{text}`: this kind of name starts with {wanted}"
        ));
    }
    let is_field = matches!(kind, SymbolKind::Field | SymbolKind::RuntimeField);
    if !is_field && (SyntaxKind::from_keyword(text).is_some() || matches!(text, "meta" | "it")) {
        return refused(format!("`{text}` is a reserved word"));
    }
    Ok(())
}

/// Returns an error message if the name is already used in the declaring file.
fn name_conflict(view: &View, offset: u32, new: &str, kind: SymbolKind) -> Option<String> {
    if has_own_scope(kind) {
        return None;
    }
    let index = view.index()?;
    // Module names are local to each file.
    let source = match kind {
        SymbolKind::Module => view.source(),
        _ => index.declared(&view.use_at(offset)?.symbol)?.source,
    };
    let same = index.uses(source).iter().find(|name| {
        name.declares
            && view.program.text_at(name.span) == new
            && !has_own_scope(index.kind(&name.symbol))
    })?;
    let place = view.program.original_span(same.span);
    let line = view.program.range(place).start.line + 1;
    let file = if place.source == view.source() {
        String::new()
    } else {
        format!(" of {}", file_name(&view.program, place.source))
    };
    Some(format!(
        "`{new}` is already declared on line {line}{file}; names in a file must be unique"
    ))
}

/// Returns an error message if a file that may contain the name has syntax errors.
fn syntax_errors(
    state: &mut State,
    view: &View,
    place: &DeclarationSite,
    kind: SymbolKind,
) -> Option<String> {
    let mut concerned = vec![view.program.clone()];
    // Other files cannot refer to these.
    if !matches!(kind, SymbolKind::Module | SymbolKind::Variable) {
        let uses = |program: &Rc<Program>| {
            program.index.is_some() && program.urls.values().any(|url| *url == place.url)
        };
        concerned.extend(programs(state).into_iter().filter(uses));
    }
    let has_errors =
        |program: &Program, source: SourceId| kit_lang::parse(program.text(source)).has_errors();
    concerned.iter().find_map(|program| {
        let declares = program
            .urls
            .iter()
            .filter(|(_, url)| !place.only_here && **url == place.url);
        let mut sources =
            std::iter::once(program.subject).chain(declares.map(|(source, _)| *source));
        let broken = sources.find(|source| has_errors(program, *source))?;
        let file = file_name(program, broken);
        Some(format!(
            "cannot rename: {file} has syntax errors, so references in it may be missed"
        ))
    })
}

/// Returns true if such a name cannot conflict with the declarations of its file.
fn has_own_scope(kind: SymbolKind) -> bool {
    matches!(
        kind,
        SymbolKind::Field | SymbolKind::RuntimeField | SymbolKind::Member | SymbolKind::Output
    )
}

fn file_name(program: &Program, source: SourceId) -> String {
    let name = program.sources.name(source);
    name.rsplit('/').next().unwrap_or(name).to_owned()
}
