//! Request dispatch.

use lsp_server::{ErrorCode, Request};
use lsp_types::request::{
    CallHierarchyIncomingCalls, CallHierarchyOutgoingCalls, CallHierarchyPrepare,
    CodeActionRequest, CodeLensRequest, Completion, DocumentHighlightRequest, DocumentLinkRequest,
    DocumentSymbolRequest, FoldingRangeRequest, Formatting, GotoDefinition, GotoTypeDefinition,
    HoverRequest, InlayHintRequest, OnTypeFormatting, PrepareRenameRequest, RangeFormatting,
    References, Rename, Request as _, SelectionRangeRequest, SemanticTokensFullRequest,
    SemanticTokensRangeRequest, SignatureHelpRequest, WorkspaceSymbolRequest,
};
use lsp_types::{
    CodeLensOptions, CompletionOptions, DocumentLinkOptions, DocumentOnTypeFormattingOptions,
    OneOf, RenameOptions, SemanticTokensFullOptions, SemanticTokensOptions, ServerCapabilities,
    SignatureHelpOptions, TextDocumentIdentifier, TextDocumentPositionParams,
};
use serde_json::Value;

use crate::server::RequestError;
use crate::state::State;
use crate::view::View;
use crate::{
    actions, calls, completion, folding, formatting, hints, hover, lens, links, navigation, rename,
    signature, symbols, tokens,
};

/// The capabilities for the supported requests.
pub(crate) fn capabilities() -> ServerCapabilities {
    let letters = |all: &[&str]| Some(all.iter().map(|one| (*one).to_owned()).collect());
    ServerCapabilities {
        hover_provider: Some(true.into()),
        definition_provider: Some(OneOf::Left(true)),
        type_definition_provider: Some(true.into()),
        references_provider: Some(OneOf::Left(true)),
        document_highlight_provider: Some(OneOf::Left(true)),
        rename_provider: Some(OneOf::Right(RenameOptions {
            prepare_provider: Some(true),
            work_done_progress_options: Default::default(),
        })),
        document_symbol_provider: Some(OneOf::Left(true)),
        workspace_symbol_provider: Some(OneOf::Left(true)),
        semantic_tokens_provider: Some(
            SemanticTokensOptions {
                legend: tokens::legend(),
                range: Some(true),
                full: Some(SemanticTokensFullOptions::Bool(true)),
                ..Default::default()
            }
            .into(),
        ),
        folding_range_provider: Some(true.into()),
        selection_range_provider: Some(true.into()),
        document_link_provider: Some(DocumentLinkOptions {
            resolve_provider: Some(false),
            work_done_progress_options: Default::default(),
        }),
        document_formatting_provider: Some(OneOf::Left(true)),
        document_range_formatting_provider: Some(OneOf::Left(true)),
        document_on_type_formatting_provider: Some(DocumentOnTypeFormattingOptions {
            first_trigger_character: "}".to_owned(),
            more_trigger_character: letters(&["\n"]),
        }),
        inlay_hint_provider: Some(OneOf::Left(true)),
        code_lens_provider: Some(CodeLensOptions {
            resolve_provider: Some(false),
        }),
        completion_provider: Some(CompletionOptions {
            trigger_characters: letters(&[".", "\"", "/"]),
            ..Default::default()
        }),
        signature_help_provider: Some(SignatureHelpOptions {
            trigger_characters: letters(&["(", ","]),
            ..Default::default()
        }),
        code_action_provider: Some(actions::options().into()),
        call_hierarchy_provider: Some(true.into()),
        ..Default::default()
    }
}

/// Dispatches a request by method name: deserializes the parameters, calls the handler and
/// serializes the result.
macro_rules! answers {
    ($request:ident, |$params:ident| { $($kind:ty => $answer:expr,)* }) => {
        match $request.method.as_str() {
            $(<$kind>::METHOD => reply::<$kind>($request.params, |$params| Ok($answer)),)*
            method => Err(RequestError::new(ErrorCode::MethodNotFound, format!("unknown method {method}"))),
        }
    };
}

fn reply<R: lsp_types::request::Request>(
    params: Value,
    answer: impl FnOnce(R::Params) -> Result<R::Result, RequestError>,
) -> Result<Value, RequestError> {
    let params = serde_json::from_value(params)
        .map_err(|error| RequestError::new(ErrorCode::InvalidParams, error.to_string()))?;
    serde_json::to_value(answer(params)?)
        .map_err(|error| RequestError::new(ErrorCode::InternalError, error.to_string()))
}

/// Handles a request.
pub(crate) fn answer(state: &mut State, request: Request) -> Result<Value, RequestError> {
    let mut view = |document: TextDocumentIdentifier| View::new(state, &document.uri);
    answers!(request, |params| {
        HoverRequest => at(state, params.text_document_position_params, hover::hover)?,
        GotoDefinition => at(state, params.text_document_position_params, navigation::definition)?,
        GotoTypeDefinition =>
            at(state, params.text_document_position_params, navigation::type_definition)?,
        References => navigation::references(state, params)?,
        DocumentHighlightRequest =>
            at(state, params.text_document_position_params, navigation::highlight)?,
        PrepareRenameRequest => at(state, params, rename::prepare)??,
        Rename => rename::rename(state, params)?,
        DocumentSymbolRequest => symbols::of_document(&view(params.text_document)?),
        WorkspaceSymbolRequest => symbols::of_workspace(state, &params.query),
        SemanticTokensFullRequest =>
            Some(tokens::tokens(state, &params.text_document, None)?.into()),
        SemanticTokensRangeRequest =>
            Some(tokens::tokens(state, &params.text_document, Some(params.range))?.into()),
        FoldingRangeRequest => folding::folding(&view(params.text_document)?),
        SelectionRangeRequest =>
            folding::selections(&view(params.text_document)?, &params.positions),
        DocumentLinkRequest => links::links(&view(params.text_document)?),
        Formatting => formatting::whole(&view(params.text_document)?),
        RangeFormatting => formatting::range(&view(params.text_document)?, params.range),
        OnTypeFormatting => {
            let at = params.text_document_position;
            formatting::on_type(&view(at.text_document)?, at.position, &params.ch)
        },
        InlayHintRequest => hints::hints(&view(params.text_document)?, params.range),
        CodeLensRequest => lens::lenses(&view(params.text_document)?),
        Completion => completion::complete(state, params)?,
        SignatureHelpRequest => signature::help(state, params)?,
        CodeActionRequest => actions::actions(state, params)?,
        CallHierarchyPrepare => at(state, params.text_document_position_params, calls::prepare)?,
        CallHierarchyIncomingCalls => calls::incoming(state, params)?,
        CallHierarchyOutgoingCalls =>
            calls::outgoing(&View::new(state, &params.item.uri)?, params.item.range),
    })
}

/// Answers a request about a position in a document.
fn at<T>(
    state: &mut State,
    position: TextDocumentPositionParams,
    answer: fn(&View, u32) -> T,
) -> Result<T, RequestError> {
    let (view, offset) = View::at(state, &position)?;
    Ok(answer(&view, offset))
}
