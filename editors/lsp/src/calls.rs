//! Call hierarchy: callers and callees of a function.

use kit_compiler::SymbolKind;
use kit_lang::ast::{AstNode as _, Decl};
use kit_lang::{SourceId, Span};
use lsp_types::{
    CallHierarchyIncomingCall, CallHierarchyIncomingCallsParams, CallHierarchyItem,
    CallHierarchyOutgoingCall, CallHierarchyOutgoingCallsParams, CallHierarchyPrepareParams, Range,
};

use crate::labels;
use crate::program::Program;
use crate::server::RequestError;
use crate::state::State;
use crate::text::Encoding;
use crate::view::View;
use crate::workspace::{DeclarationSite, programs, references_to};

pub(crate) fn prepare(
    state: &mut State,
    params: CallHierarchyPrepareParams,
) -> Result<Option<Vec<CallHierarchyItem>>, RequestError> {
    let (view, offset) = View::at(state, &params.text_document_position_params)?;
    let function = view.use_at(offset).and_then(|name| {
        let named = view.index()?.named(&name.symbol);
        (named.kind == SymbolKind::Function).then_some(named.declared?)
    });
    Ok(function
        .and_then(|span| declared_at(&view.program, span, view.encoding))
        .map(|item| vec![item]))
}

pub(crate) fn incoming(
    state: &mut State,
    params: CallHierarchyIncomingCallsParams,
) -> Result<Option<Vec<CallHierarchyIncomingCall>>, RequestError> {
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
            .find(|one| one.urls.get(&one.subject) == Some(&call.location.uri));
        let Some(program) = program else { continue };
        let Some(from) =
            enclosing_declaration(program, program.subject, call.bytes.0, view.encoding)
        else {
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

pub(crate) fn outgoing(
    state: &mut State,
    params: CallHierarchyOutgoingCallsParams,
) -> Result<Option<Vec<CallHierarchyOutgoingCall>>, RequestError> {
    let view = View::new(state, &params.item.uri)?;
    let Some(index) = view.index() else {
        return Ok(None);
    };
    let (start, end) = view.bytes(params.item.range);
    let mut all: Vec<CallHierarchyOutgoingCall> = Vec::new();
    for name in index.uses(view.source()) {
        if name.span.start < start || name.span.end > end || name.declares {
            continue;
        }
        let is_called = index.kind(&name.symbol).0 == SymbolKind::Function;
        let Some(declared) = index.declared(&name.symbol).filter(|_| is_called) else {
            continue;
        };
        let Some(to) = declared_at(&view.program, declared, view.encoding) else {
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
    Ok(Some(all))
}

/// The declaration of the function named at `span`.
fn declared_at(program: &Program, span: Span, encoding: Encoding) -> Option<CallHierarchyItem> {
    enclosing_declaration(program, span.source, span.start, encoding)
}

/// The declaration that encloses a position.
fn enclosing_declaration(
    program: &Program,
    source: SourceId,
    offset: u32,
    encoding: Encoding,
) -> Option<CallHierarchyItem> {
    let token = crate::view::token_at(&program.tree(source)?, offset)?;
    let decl = token
        .parent_ancestors()
        .find_map(|node| Decl::cast(node).filter(|decl| decl.name().is_some()));
    let (node, name) = match &decl {
        Some(decl) => (decl.syntax().clone(), decl.name()?),
        None => return None,
    };
    let index = program.index.as_ref()?;
    let name_span = name.span(source);
    let kind = index
        .use_at(source, name_span.start)
        .map(|found| labels::symbol(index.named(&found.symbol).kind))?;
    let place = node.text_range();
    Some(CallHierarchyItem {
        name: name.text().to_owned(),
        kind,
        tags: None,
        detail: None,
        uri: program.location(name_span, encoding)?.uri,
        range: program.range(
            Span {
                source,
                start: place.start().into(),
                end: place.end().into(),
            },
            encoding,
        ),
        selection_range: program.range(name_span, encoding),
        data: None,
    })
}
