//! Call hierarchy: callers and callees of a function.

use kit_compiler::{SymbolKind, Use};
use kit_lang::SourceId;
use kit_lang::ast::{AstNode as _, Decl};
use lsp_types::{
    CallHierarchyIncomingCall, CallHierarchyIncomingCallsParams, CallHierarchyItem,
    CallHierarchyOutgoingCall, Range,
};

use crate::labels;
use crate::program::Program;
use crate::server::Reply;
use crate::state::State;
use crate::view::View;
use crate::workspace::{DeclarationSite, programs, references_to};

pub(crate) fn prepare(view: &View, offset: u32) -> Option<Vec<CallHierarchyItem>> {
    Some(vec![function(view, view.use_at(offset)?)?])
}

pub(crate) fn incoming(
    state: &mut State,
    params: CallHierarchyIncomingCallsParams,
) -> Reply<Vec<CallHierarchyIncomingCall>> {
    let view = View::new(state, &params.item.uri)?;
    let offset = view.offset(params.item.selection_range.start);
    let Some(place) = DeclarationSite::at(&view, offset) else {
        return Ok(None);
    };
    let calls = references_to(state, &view, &place)
        .into_iter()
        .filter(|found| !found.declares);
    let mut all: Vec<CallHierarchyIncomingCall> = Vec::new();
    let programs = programs(state);
    for call in calls {
        let program = programs
            .iter()
            .find(|one| one.url() == Some(&call.location.uri));
        let Some(program) = program else { continue };
        let Some(from) = enclosing_declaration(program, program.subject, call.bytes.0) else {
            continue;
        };
        match all.iter_mut().find(|known| known.from == from) {
            Some(known) => known.from_ranges.push(call.location.range),
            None => all.push(CallHierarchyIncomingCall {
                from,
                from_ranges: vec![call.location.range],
            }),
        }
    }
    Ok(Some(all))
}

pub(crate) fn outgoing(view: &View, range: Range) -> Option<Vec<CallHierarchyOutgoingCall>> {
    let index = view.index()?;
    let (start, end) = view.bytes(range);
    let mut all: Vec<CallHierarchyOutgoingCall> = Vec::new();
    for name in index.uses(view.source()) {
        if name.span.start < start || name.span.end > end || name.declares {
            continue;
        }
        let Some(to) = function(view, name) else {
            continue;
        };
        let range: Range = view.range(name.span.start, name.span.end);
        match all.iter_mut().find(|known| known.to == to) {
            Some(known) => known.from_ranges.push(range),
            None => all.push(CallHierarchyOutgoingCall {
                to,
                from_ranges: vec![range],
            }),
        }
    }
    Some(all)
}

/// The declaration of the function that a name refers to.
fn function(view: &View, name: &Use) -> Option<CallHierarchyItem> {
    let index = view.index()?;
    let is_function = index.kind(&name.symbol).0 == SymbolKind::Function;
    let declared = index.declared(&name.symbol).filter(|_| is_function)?;
    enclosing_declaration(&view.program, declared.source, declared.start)
}

/// The declaration that encloses a position.
fn enclosing_declaration(
    program: &Program,
    source: SourceId,
    offset: u32,
) -> Option<CallHierarchyItem> {
    let token = crate::view::token_at(&program.tree(source)?, offset)?;
    let decl = token
        .parent_ancestors()
        .find_map(|node| Decl::cast(node).filter(|decl| decl.name().is_some()))?;
    let name = decl.name()?;
    let index = program.index.as_ref()?;
    let name_span = name.span(source);
    let kind = index
        .use_at(source, name_span.start)
        .map(|found| labels::symbol(index.named(&found.symbol).kind))?;
    Some(CallHierarchyItem {
        name: name.text().to_owned(),
        kind,
        tags: None,
        detail: None,
        uri: program.location(name_span)?.uri,
        range: program.range(decl.span(source)),
        selection_range: program.range(name_span),
        data: None,
    })
}
