//! Server lifecycle: `initialize`, message loop, `shutdown`, `exit`.

use std::path::PathBuf;

use lsp_server::{Connection, ErrorCode, Message, Response};
use lsp_types::{ClientCapabilities, InitializeParams};

use crate::pages::Pages;
use crate::queue::Queue;
use crate::requests::capabilities;
use crate::server::Server;
use crate::state::State;
use crate::uri;
use crate::workspace::folder_paths;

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
    let (id, mut params) = match connection.initialize_start() {
        Ok(begun) => begun,
        Err(error) => return Ended::Abruptly(error.to_string()),
    };
    uri::escape_all(&mut params);
    // Fall back to the default capabilities if the parameters are invalid.
    let params: InitializeParams = serde_json::from_value(params).unwrap_or_default();
    let answer = serde_json::json!({
        "capabilities": capabilities(),
        "serverInfo": { "name": "kitc lsp", "version": env!("CARGO_PKG_VERSION") },
    });
    if let Err(error) = connection.initialize_finish(id, answer) {
        return Ended::Abruptly(error.to_string());
    }
    let state = State {
        pages,
        folders: folders(&params),
        snippets: takes_snippets(&params.capabilities),
        ..State::default()
    };
    let mut server = Server::new(state, connection);
    server.register_file_watchers(&params.capabilities);
    let mut queue = Queue::new(connection);
    let mut shut_down = false;
    while let Some(message) = queue.next() {
        match message {
            Message::Notification(last) if last.method == "exit" => {
                return if shut_down {
                    Ended::Properly
                } else {
                    Ended::Abruptly("the client sent `exit` without `shutdown`".to_owned())
                };
            }
            Message::Request(request) if shut_down => {
                let refused = "the server is shut down".to_owned();
                server.send(Response::new_err(
                    request.id,
                    ErrorCode::InvalidRequest as i32,
                    refused,
                ));
            }
            Message::Request(request) if request.method == "shutdown" => {
                shut_down = true;
                server.send(Response::new_ok(request.id, ()));
            }
            Message::Request(request) => server.request(request),
            Message::Notification(notification) if !shut_down => {
                server.notification(notification);
                // Check only after the last of several pending changes. Publish diagnostics before
                // answering the next request, so that a client with constant requests still
                // receives them.
                if !queue.next_is_text_change() {
                    server.publish();
                }
            }
            Message::Notification(_) | Message::Response(_) => {}
        }
    }
    Ended::Abruptly("the client disconnected without `exit`".to_owned())
}

/// Returns true if the client supports snippets in completions.
fn takes_snippets(editor: &ClientCapabilities) -> bool {
    editor.text_document.as_ref().and_then(|text| {
        text.completion
            .as_ref()?
            .completion_item
            .as_ref()?
            .snippet_support
    }) == Some(true)
}

/// The workspace folders at startup.
#[allow(deprecated, reason = "older clients send only `root_uri`")]
fn folders(params: &InitializeParams) -> Vec<PathBuf> {
    let mut all = folder_paths(params.workspace_folders.as_deref().unwrap_or_default());
    if all.is_empty() {
        all.extend(params.root_uri.as_ref().and_then(uri::to_path));
    }
    all
}
