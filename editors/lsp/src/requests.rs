//! Request dispatch.

use lsp_server::{ErrorCode, Request};
use lsp_types::request::{
    CodeActionRequest, Completion, DocumentSymbolRequest, FoldingRangeRequest, Formatting,
    GotoDefinition, HoverRequest, References, Rename, Request as _, SignatureHelpRequest,
};
use lsp_types::{
    CodeActionKind, TextDocumentIdentifier, TextDocumentPositionParams, TextDocumentSyncKind,
};
use serde_json::{Value, json};

use crate::server::RequestError;
use crate::state::State;
use crate::view::View;
use crate::{
    actions, completion, folding, formatting, hover, navigation, rename, signature, symbols,
};

/// The capabilities in the response to `initialize`.
pub(crate) fn capabilities() -> Value {
    json!({
        "textDocumentSync": {
            "openClose": true,
            "change": TextDocumentSyncKind::INCREMENTAL,
            "save": { "includeText": false },
        },
        "workspace": { "workspaceFolders": { "supported": true, "changeNotifications": true } },
        "hoverProvider": true,
        "definitionProvider": true,
        "referencesProvider": true,
        "renameProvider": true,
        "documentSymbolProvider": true,
        "documentFormattingProvider": true,
        "completionProvider": { "triggerCharacters": [".", "\"", "/"] },
        "signatureHelpProvider": { "triggerCharacters": ["(", ","] },
        "foldingRangeProvider": true,
        "codeActionProvider": { "codeActionKinds": [CodeActionKind::QUICKFIX] },
    })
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
        References => navigation::references(state, params)?,
        Rename => rename::rename(state, params)?,
        DocumentSymbolRequest => symbols::of_document(&view(params.text_document)?),
        Formatting => formatting::format(&view(params.text_document)?),
        Completion => completion::complete(state, params)?,
        SignatureHelpRequest => signature::help(state, params)?,
        FoldingRangeRequest => Some(folding::ranges(&view(params.text_document)?)),
        CodeActionRequest => actions::actions(state, params)?,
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
