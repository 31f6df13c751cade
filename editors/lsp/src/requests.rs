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
    CallHierarchyServerCapability, CodeActionProviderCapability, CodeLensOptions,
    CompletionOptions, DocumentLinkOptions, DocumentOnTypeFormattingOptions,
    FoldingRangeProviderCapability, HoverProviderCapability, OneOf, RenameOptions,
    SelectionRangeProviderCapability, SemanticTokensFullOptions, SemanticTokensOptions,
    ServerCapabilities, SignatureHelpOptions, TypeDefinitionProviderCapability,
};
use serde_json::Value;

use crate::server::RequestError;
use crate::state::State;
use crate::{
    actions, calls, completion, folding, formatting, hints, hover, lens, links, navigation, rename,
    signature, symbols, tokens,
};

/// Adds the supported requests to the server capabilities.
pub(crate) fn offer(capabilities: &mut ServerCapabilities) {
    let letters = |all: &[&str]| Some(all.iter().map(|one| (*one).to_owned()).collect());
    capabilities.hover_provider = Some(HoverProviderCapability::Simple(true));
    capabilities.definition_provider = Some(OneOf::Left(true));
    capabilities.type_definition_provider = Some(TypeDefinitionProviderCapability::Simple(true));
    capabilities.references_provider = Some(OneOf::Left(true));
    capabilities.document_highlight_provider = Some(OneOf::Left(true));
    capabilities.rename_provider = Some(OneOf::Right(RenameOptions {
        prepare_provider: Some(true),
        work_done_progress_options: Default::default(),
    }));
    capabilities.document_symbol_provider = Some(OneOf::Left(true));
    capabilities.workspace_symbol_provider = Some(OneOf::Left(true));
    capabilities.semantic_tokens_provider = Some(
        SemanticTokensOptions {
            legend: tokens::legend(),
            range: Some(true),
            full: Some(SemanticTokensFullOptions::Bool(true)),
            work_done_progress_options: Default::default(),
        }
        .into(),
    );
    capabilities.folding_range_provider = Some(FoldingRangeProviderCapability::Simple(true));
    capabilities.selection_range_provider = Some(SelectionRangeProviderCapability::Simple(true));
    capabilities.document_link_provider = Some(DocumentLinkOptions {
        resolve_provider: Some(false),
        work_done_progress_options: Default::default(),
    });
    capabilities.document_formatting_provider = Some(OneOf::Left(true));
    capabilities.document_range_formatting_provider = Some(OneOf::Left(true));
    capabilities.document_on_type_formatting_provider = Some(DocumentOnTypeFormattingOptions {
        first_trigger_character: "}".to_owned(),
        more_trigger_character: letters(&["\n"]),
    });
    capabilities.inlay_hint_provider = Some(OneOf::Left(true));
    capabilities.code_lens_provider = Some(CodeLensOptions {
        resolve_provider: Some(false),
    });
    capabilities.completion_provider = Some(CompletionOptions {
        trigger_characters: letters(&[".", "\"", "/"]),
        ..CompletionOptions::default()
    });
    capabilities.signature_help_provider = Some(SignatureHelpOptions {
        trigger_characters: letters(&["(", ","]),
        ..SignatureHelpOptions::default()
    });
    capabilities.code_action_provider =
        Some(CodeActionProviderCapability::Options(actions::options()));
    capabilities.call_hierarchy_provider = Some(CallHierarchyServerCapability::Simple(true));
}

/// Dispatches a request by method name: deserializes the parameters, calls the handler and
/// serializes the result.
macro_rules! answers {
    ($state:ident, $request:ident, { $($kind:ty => $answer:path,)* }) => {
        match $request.method.as_str() {
            $(<$kind>::METHOD => {
                let params: <$kind as lsp_types::request::Request>::Params = serde_json::from_value($request.params)
                    .map_err(|error| RequestError::new(ErrorCode::InvalidParams, error.to_string()))?;
                let answer: <$kind as lsp_types::request::Request>::Result = $answer($state, params)?;
                serde_json::to_value(answer).map_err(|error| RequestError::new(ErrorCode::InternalError, error.to_string()))
            })*
            method => Err(RequestError::new(ErrorCode::MethodNotFound, format!("unknown method {method}"))),
        }
    };
}

/// Handles a request.
pub(crate) fn answer(state: &mut State, request: Request) -> Result<Value, RequestError> {
    answers!(state, request, {
        HoverRequest => hover::hover,
        GotoDefinition => navigation::definition,
        GotoTypeDefinition => navigation::type_definition,
        References => navigation::references,
        DocumentHighlightRequest => navigation::highlight,
        PrepareRenameRequest => rename::prepare,
        Rename => rename::rename,
        DocumentSymbolRequest => symbols::of_document,
        WorkspaceSymbolRequest => symbols::of_workspace,
        SemanticTokensFullRequest => tokens::full,
        SemanticTokensRangeRequest => tokens::range,
        FoldingRangeRequest => folding::folding,
        SelectionRangeRequest => folding::selection,
        DocumentLinkRequest => links::links,
        Formatting => formatting::whole,
        RangeFormatting => formatting::range,
        OnTypeFormatting => formatting::on_type,
        InlayHintRequest => hints::hints,
        CodeLensRequest => lens::lenses,
        Completion => completion::complete,
        SignatureHelpRequest => signature::help,
        CodeActionRequest => actions::actions,
        CallHierarchyPrepare => calls::prepare,
        CallHierarchyIncomingCalls => calls::incoming,
        CallHierarchyOutgoingCalls => calls::outgoing,
    })
}
