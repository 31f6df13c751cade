//! A minimal LSP client for a server in the same process.

// Each test binary uses only some of the functions.
#![allow(dead_code)]

use std::collections::BTreeMap;
use std::path::Path;
use std::thread::JoinHandle;

use kit_lsp::{Ended, Pages};
use lsp_server::{Connection, Message, Notification, Request, RequestId, Response};
use serde_json::{Value, json};

/// A client and its server.
pub(crate) struct Client {
    connection: Connection,
    server: Option<JoinHandle<Ended>>,
    next: i32,
    /// The latest diagnostics of each file.
    pub(crate) diagnostics: BTreeMap<String, Vec<Value>>,
    /// The response to `initialize`.
    pub(crate) initialized: Value,
    /// Messages from `window/logMessage`.
    pub(crate) logged: Vec<String>,
    /// Patterns of the files that the server has asked to watch.
    pub(crate) watched: Vec<String>,
    /// Responses that arrived while waiting for another one.
    early: BTreeMap<String, Response>,
}

impl Client {
    /// Starts a server with the given workspace folders.
    pub(crate) fn start(folders: &[&Path], pages: &Path) -> Client {
        let (connection, other) = Connection::memory();
        let pages = Pages::new(Some(pages.to_owned()));
        let server = std::thread::spawn(move || kit_lsp::serve(&other, pages));
        let mut client = Client {
            connection,
            server: Some(server),
            next: 0,
            diagnostics: BTreeMap::new(),
            initialized: Value::Null,
            logged: Vec::new(),
            watched: Vec::new(),
            early: BTreeMap::new(),
        };
        let folders: Vec<Value> = folders
            .iter()
            .map(|folder| json!({ "uri": url(folder), "name": "folder" }))
            .collect();
        client.initialized = client
            .request(
                "initialize",
                json!({
                    "processId": null,
                    "rootUri": null,
                    "workspaceFolders": folders,
                    "capabilities": {
                        "workspace": { "didChangeWatchedFiles": { "dynamicRegistration": true } },
                        "textDocument": { "completion": { "completionItem": { "snippetSupport": true } } },
                    },
                }),
            )
            .expect("initialize is answered");
        client.notify("initialized", json!({}));
        client
    }

    pub(crate) fn notify(&mut self, method: &str, params: Value) {
        let sent = Notification {
            method: method.to_owned(),
            params,
        };
        self.connection
            .sender
            .send(Message::Notification(sent))
            .expect("the server reads");
    }

    /// Sends a request without waiting for its answer.
    pub(crate) fn ask(&mut self, method: &str, params: Value) -> RequestId {
        self.next += 1;
        let id = RequestId::from(self.next);
        let request = Request {
            id: id.clone(),
            method: method.to_owned(),
            params,
        };
        self.connection
            .sender
            .send(Message::Request(request))
            .expect("the server reads");
        id
    }

    /// Waits for the response to a request.
    pub(crate) fn answer(&mut self, id: &RequestId) -> Response {
        if let Some(early) = self.early.remove(&id.to_string()) {
            return early;
        }
        loop {
            match self.connection.receiver.recv().expect("the server answers") {
                Message::Response(response) if response.id == *id => return response,
                Message::Response(response) => {
                    self.early.insert(response.id.to_string(), response);
                }
                Message::Notification(notification) => self.handle_notification(notification),
                Message::Request(request) => self.handle_request(request),
            }
        }
    }

    /// Sends a request and waits for its result or error message.
    pub(crate) fn request(&mut self, method: &str, params: Value) -> Result<Value, String> {
        let id = self.ask(method, params);
        let response = self.answer(&id);
        response.response_result.map_err(|error| error.message)
    }

    /// Waits until the server has processed all messages.
    pub(crate) fn settle(&mut self) {
        // The error response to this unknown request comes after the diagnostics of all earlier
        // messages.
        let _ = self.request("kit/settle", Value::Null);
    }

    /// Waits for the next diagnostics of a file.
    pub(crate) fn next_diagnostics(&mut self, uri: &str) {
        loop {
            match self
                .connection
                .receiver
                .recv()
                .expect("the server says something")
            {
                Message::Notification(notification) => {
                    let is_meant = notification.method == "textDocument/publishDiagnostics"
                        && notification.params["uri"].as_str() == Some(uri);
                    self.handle_notification(notification);
                    if is_meant {
                        return;
                    }
                }
                Message::Request(request) => self.handle_request(request),
                Message::Response(_) => {}
            }
        }
    }

    fn handle_request(&mut self, request: Request) {
        let watchers = &request.params["registrations"][0]["registerOptions"]["watchers"];
        let patterns = watchers.as_array().into_iter().flatten();
        self.watched
            .extend(patterns.filter_map(|it| Some(it["globPattern"].as_str()?.to_owned())));
        // The server may have ended.
        let _ = self
            .connection
            .sender
            .send(Response::new_ok(request.id, ()).into());
    }

    fn handle_notification(&mut self, notification: Notification) {
        match notification.method.as_str() {
            "textDocument/publishDiagnostics" => {
                let uri = notification.params["uri"]
                    .as_str()
                    .unwrap_or_default()
                    .to_owned();
                let found = notification.params["diagnostics"]
                    .as_array()
                    .cloned()
                    .unwrap_or_default();
                self.diagnostics.insert(uri, found);
            }
            "window/logMessage" => {
                self.logged.push(
                    notification.params["message"]
                        .as_str()
                        .unwrap_or_default()
                        .to_owned(),
                );
            }
            _ => {}
        }
    }

    pub(crate) fn open(&mut self, path: &Path, text: &str) {
        let document = json!({ "uri": url(path), "languageId": "kit", "version": 1, "text": text });
        self.notify("textDocument/didOpen", json!({ "textDocument": document }));
    }

    pub(crate) fn change(&mut self, path: &Path, version: i32, changes: Value) {
        let document = json!({ "uri": url(path), "version": version });
        self.notify(
            "textDocument/didChange",
            json!({ "textDocument": document, "contentChanges": changes }),
        );
    }

    pub(crate) fn close(&mut self, path: &Path) {
        self.notify(
            "textDocument/didClose",
            json!({ "textDocument": { "uri": url(path) } }),
        );
    }

    /// Ends the session with `shutdown` and `exit`.
    pub(crate) fn end(mut self) -> Ended {
        self.request("shutdown", Value::Null)
            .expect("shutdown is answered");
        self.notify("exit", Value::Null);
        self.server
            .take()
            .expect("it runs")
            .join()
            .expect("the server ends without a panic")
    }

    /// Disconnects without `shutdown`.
    pub(crate) fn disconnect(mut self) -> Ended {
        let server = self.server.take().expect("it runs");
        drop(self);
        server.join().expect("the server ends without a panic")
    }
}

/// The file URL of a path.
pub(crate) fn url(path: &Path) -> String {
    url::Url::from_file_path(path)
        .expect("an absolute path")
        .to_string()
}
