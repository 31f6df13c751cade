//! Go to definition, find references, highlight.

use lsp_types::{
    DocumentHighlight, DocumentHighlightKind, GotoDefinitionResponse, Location, ReferenceParams,
};

use crate::server::Reply;
use crate::state::State;
use crate::view::View;
use crate::workspace::{DeclarationSite, references_to};

pub(crate) fn definition(view: &View, offset: u32) -> Option<GotoDefinitionResponse> {
    let declared = view.program.declared(&view.use_at(offset)?.symbol)?;
    view.location(declared).map(GotoDefinitionResponse::Scalar)
}

pub(crate) fn type_definition(view: &View, offset: u32) -> Option<GotoDefinitionResponse> {
    let declared = view.index()?.type_declared(view.use_at(offset)?)?;
    view.location(declared).map(GotoDefinitionResponse::Scalar)
}

pub(crate) fn references(state: &mut State, params: ReferenceParams) -> Reply<Vec<Location>> {
    let (view, offset) = View::at(state, &params.text_document_position)?;
    let Some(place) = DeclarationSite::at(&view, offset) else {
        return Ok(None);
    };
    let found = references_to(state, &view, &place);
    let wanted = found
        .into_iter()
        .filter(|found| params.context.include_declaration || !found.declares);
    Ok(Some(wanted.map(|found| found.location).collect()))
}

pub(crate) fn highlight(view: &View, offset: u32) -> Option<Vec<DocumentHighlight>> {
    let name = view.use_at(offset)?;
    // Built-in names have no declaration.
    view.program.declared(&name.symbol)?;
    let same = view
        .program
        .uses()
        .iter()
        .filter(|other| other.symbol == name.symbol);
    let highlights = same.map(|other| DocumentHighlight {
        range: view.range(other.span.start, other.span.end),
        kind: Some(if other.declares {
            DocumentHighlightKind::WRITE
        } else {
            DocumentHighlightKind::READ
        }),
    });
    Some(highlights.collect())
}
