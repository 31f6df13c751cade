//! Go to definition and find references.

use lsp_types::{GotoDefinitionResponse, Location, ReferenceParams};

use crate::server::Reply;
use crate::state::State;
use crate::view::View;
use crate::workspace::{DeclarationSite, references_to};

pub(crate) fn definition(view: &View, offset: u32) -> Option<GotoDefinitionResponse> {
    let declared = view.program.declared(&view.use_at(offset)?.symbol)?;
    view.program
        .location(declared)
        .map(GotoDefinitionResponse::Scalar)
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
