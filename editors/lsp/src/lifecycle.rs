//! Server lifecycle: `initialize`, message loop, `shutdown`, `exit`.

use std::path::PathBuf;

use lsp_server::{Connection, ErrorCode, Message, Response};
use lsp_types::{ClientCapabilities, InitializeParams};

use crate::pages::Pages;
use crate::queue::Queue;
use crate::server::{Server, capabilities};
use crate::state::State;
use crate::text::Encoding;

/// Result of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The client sent `shutdown` and `exit`.
    Properly,
    /// The connection was lost or a message was invalid, with the reason.
    Abruptly(String),
}

/// Serves one client over standard input and output.
pub fn stdio(pages: Pages) -> Ended {
    let (connection, threads) = Connection::stdio();
    let ended = serve(&connection, pages);
    drop(connection);
    match (ended, threads.join()) {
        (Ended::Properly, _) => Ended::Properly,
        (ended, Ok(())) => ended,
        (_, Err(error)) => Ended::Abruptly(error.to_string()),
    }
}

/// Serves one client until it sends `exit` or disconnects.
pub fn serve(connection: &Connection, pages: Pages) -> Ended {
    let (id, params) = match connection.initialize_start() {
        Ok(begun) => begun,
        Err(error) => return Ended::Abruptly(error.to_string()),
    };
    // Fall back to the default capabilities if the parameters are invalid.
    let params: InitializeParams = serde_json::from_value(params).unwrap_or_default();
    let offered = params
        .capabilities
        .general
        .as_ref()
        .and_then(|general| general.position_encodings.as_deref());
    let encoding = Encoding::negotiate(offered);
    let answer = serde_json::json!({
        "capabilities": capabilities(encoding),
        "serverInfo": { "name": "kitc lsp", "version": env!("CARGO_PKG_VERSION") },
    });
    if let Err(error) = connection.initialize_finish(id, answer) {
        return Ended::Abruptly(error.to_string());
    }
    let mut state = State::new(encoding, pages, folders(&params));
    state.snippets = takes_snippets(&params.capabilities);
    state.has_grammar = has_grammar(&params.capabilities);
    let mut server = Server::new(state, connection.sender.clone(), &params.capabilities);
    server.register_file_watchers();
    let mut queue = Queue::new(connection.receiver.clone());
    let mut shut_down = false;
    loop {
        let mut cancelled = Vec::new();
        let message = queue.next(&mut cancelled);
        for response in cancelled {
            server.answer(response);
        }
        match message {
            None if queue.is_closed() => {
                return Ended::Abruptly("the client disconnected without `exit`".to_owned());
            }
            None => continue,
            Some(Message::Notification(last)) if last.method == "exit" => {
                return if shut_down {
                    Ended::Properly
                } else {
                    Ended::Abruptly("the client sent `exit` without `shutdown`".to_owned())
                };
            }
            Some(Message::Request(request)) if shut_down => {
                let refused = "the server is shut down".to_owned();
                server.answer(Response::new_err(
                    request.id,
                    ErrorCode::InvalidRequest as i32,
                    refused,
                ));
            }
            Some(Message::Request(request)) if request.method == "shutdown" => {
                shut_down = true;
                server.answer(Response::new_ok(request.id, ()));
            }
            Some(Message::Request(request)) => server.request(request),
            Some(Message::Notification(notification)) if !shut_down => {
                server.notification(notification);
                // Check only after the last of several pending changes. Publish diagnostics before
                // answering the next request, so that a client with constant requests still
                // receives them.
                let mut cancelled = Vec::new();
                if !queue.next_is_text_change(&mut cancelled) {
                    server.publish(queue.has_requests());
                }
                for response in cancelled {
                    server.answer(response);
                }
            }
            Some(Message::Notification(_) | Message::Response(_)) => {}
        }
    }
}

/// Returns true if the client highlights by its own grammar and adds semantic tokens to it.
fn has_grammar(editor: &ClientCapabilities) -> bool {
    let tokens = editor
        .text_document
        .as_ref()
        .and_then(|text| text.semantic_tokens.as_ref());
    tokens
        .and_then(|tokens| tokens.augments_syntax_tokens)
        .unwrap_or(false)
}

/// Returns true if the client supports snippets in completions.
fn takes_snippets(editor: &ClientCapabilities) -> bool {
    let completion = editor
        .text_document
        .as_ref()
        .and_then(|document| document.completion.as_ref());
    let item = completion.and_then(|completion| completion.completion_item.as_ref());
    item.and_then(|item| item.snippet_support).unwrap_or(false)
}

/// The workspace folders at startup.
#[allow(deprecated, reason = "older clients send only `root_uri`")]
fn folders(params: &InitializeParams) -> Vec<PathBuf> {
    let named = params
        .workspace_folders
        .iter()
        .flatten()
        .map(|folder| &folder.uri);
    let mut all: Vec<PathBuf> = named.filter_map(|uri| uri.to_file_path().ok()).collect();
    if all.is_empty() {
        all.extend(
            params
                .root_uri
                .as_ref()
                .and_then(|uri| uri.to_file_path().ok()),
        );
    }
    all
}
