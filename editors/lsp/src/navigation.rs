//! Go to definition, find references, highlight.

use lsp_types::{
    DocumentHighlight, DocumentHighlightKind, DocumentHighlightParams, GotoDefinitionParams,
    GotoDefinitionResponse, Location, ReferenceParams,
};

use crate::server::RequestError;
use crate::state::State;
use crate::view::View;
use crate::workspace::{DeclarationSite, references_to};

pub(crate) fn definition(
    state: &mut State,
    params: GotoDefinitionParams,
) -> Result<Option<GotoDefinitionResponse>, RequestError> {
    let (view, offset) = View::at(state, &params.text_document_position_params)?;
    let declared = view
        .use_at(offset)
        .and_then(|name| view.program.declared(&name.symbol));
    Ok(declared
        .and_then(|span| view.location(span))
        .map(GotoDefinitionResponse::Scalar))
}

pub(crate) fn type_definition(
    state: &mut State,
    params: GotoDefinitionParams,
) -> Result<Option<GotoDefinitionResponse>, RequestError> {
    let (view, offset) = View::at(state, &params.text_document_position_params)?;
    let declared = view
        .use_at(offset)
        .and_then(|name| view.index()?.type_declared(name));
    Ok(declared
        .and_then(|span| view.location(span))
        .map(GotoDefinitionResponse::Scalar))
}

pub(crate) fn references(
    state: &mut State,
    params: ReferenceParams,
) -> Result<Option<Vec<Location>>, RequestError> {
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

pub(crate) fn highlight(
    state: &mut State,
    params: DocumentHighlightParams,
) -> Result<Option<Vec<DocumentHighlight>>, RequestError> {
    let (view, offset) = View::at(state, &params.text_document_position_params)?;
    let Some(name) = view.use_at(offset) else {
        return Ok(None);
    };
    if view.program.declared(&name.symbol).is_none() {
        return Ok(None);
    }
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
    Ok(Some(highlights.collect()))
}
