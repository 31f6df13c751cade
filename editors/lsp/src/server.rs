//! Message handling and publication of diagnostics.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crossbeam_channel::Sender;
use lsp_server::{ErrorCode, Message, Notification, Request, RequestId, Response};
use lsp_types::notification::{
    DidChangeTextDocument, DidChangeWatchedFiles, DidChangeWorkspaceFolders, DidCloseTextDocument,
    DidOpenTextDocument, DidSaveTextDocument, LogMessage, Notification as _, PublishDiagnostics,
    ShowMessage,
};
use lsp_types::request::{RegisterCapability, Request as _};
use lsp_types::{
    ClientCapabilities, Diagnostic, DidChangeWatchedFilesRegistrationOptions, FileSystemWatcher,
    GlobPattern, LogMessageParams, MessageType, PublishDiagnosticsParams, Registration,
    RegistrationParams, SaveOptions, ServerCapabilities, ShowMessageParams,
    TextDocumentSyncCapability, TextDocumentSyncKind, TextDocumentSyncOptions,
    TextDocumentSyncSaveOptions, Url, WorkspaceFoldersServerCapabilities,
    WorkspaceServerCapabilities,
};
use serde::de::DeserializeOwned;

use crate::diagnostics;
use crate::documents::Document;
use crate::requests;
use crate::state::State;
use crate::text::Encoding;

/// Capabilities sent in the response to `initialize`.
pub(crate) fn capabilities(encoding: Encoding) -> ServerCapabilities {
    let mut capabilities = ServerCapabilities {
        position_encoding: Some(encoding.kind()),
        text_document_sync: Some(TextDocumentSyncCapability::Options(
            TextDocumentSyncOptions {
                open_close: Some(true),
                change: Some(TextDocumentSyncKind::INCREMENTAL),
                save: Some(TextDocumentSyncSaveOptions::SaveOptions(SaveOptions {
                    include_text: Some(false),
                })),
                ..TextDocumentSyncOptions::default()
            },
        )),
        workspace: Some(WorkspaceServerCapabilities {
            workspace_folders: Some(WorkspaceFoldersServerCapabilities {
                supported: Some(true),
                change_notifications: Some(lsp_types::OneOf::Left(true)),
            }),
            file_operations: None,
        }),
        ..ServerCapabilities::default()
    };
    requests::offer(&mut capabilities);
    capabilities
}

/// Server state and the connection to the client.
pub(crate) struct Server {
    state: State,
    sender: Sender<Message>,
    /// Last published diagnostics of each file.
    published: BTreeMap<Url, Vec<Diagnostic>>,
    watches: bool,
}

/// Error response to a request.
#[derive(Debug)]
pub(crate) struct RequestError {
    pub(crate) code: ErrorCode,
    pub(crate) message: String,
}

impl RequestError {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }
}

impl Server {
    pub(crate) fn new(state: State, sender: Sender<Message>, editor: &ClientCapabilities) -> Self {
        let watched = editor
            .workspace
            .as_ref()
            .and_then(|workspace| workspace.did_change_watched_files.as_ref());
        let watches = watched
            .and_then(|watched| watched.dynamic_registration)
            .unwrap_or(false);
        Self {
            state,
            sender,
            published: BTreeMap::new(),
            watches,
        }
    }

    /// Asks the client to report changes of `.kit` and `kit.lock` files on disk.
    pub(crate) fn register_file_watchers(&self) {
        if !self.watches {
            return;
        }
        let watcher = |glob: &str| FileSystemWatcher {
            glob_pattern: GlobPattern::String(glob.to_owned()),
            kind: None,
        };
        let options = DidChangeWatchedFilesRegistrationOptions {
            watchers: vec![watcher("**/*.kit"), watcher("**/kit.lock")],
        };
        let Ok(options) = serde_json::to_value(options) else {
            return;
        };
        let params = RegistrationParams {
            registrations: vec![Registration {
                id: "watched-files".to_owned(),
                method: DidChangeWatchedFiles::METHOD.to_owned(),
                register_options: Some(options),
            }],
        };
        let id = RequestId::from("watched-files".to_owned());
        self.send(Message::Request(Request::new(
            id,
            RegisterCapability::METHOD.to_owned(),
            params,
        )));
    }

    /// Sends a message. Ignores a closed connection: the next read reports it.
    fn send(&self, message: Message) {
        let _ = self.sender.send(message);
    }

    pub(crate) fn answer(&self, response: Response) {
        self.send(Message::Response(response));
    }

    /// Handles a request. A panic is reported to the client, and the server continues.
    pub(crate) fn request(&mut self, request: Request) {
        let id = request.id.clone();
        let method = request.method.clone();
        let state = &mut self.state;
        let answered = catch_unwind(AssertUnwindSafe(|| requests::answer(state, request)));
        let response = match answered {
            Ok(Ok(value)) => Response {
                id,
                result: Some(value),
                error: None,
            },
            Ok(Err(refused)) => Response::new_err(id, refused.code as i32, refused.message),
            Err(_) => {
                self.recover(&method);
                Response::new_err(
                    id,
                    ErrorCode::InternalError as i32,
                    format!("{method} failed; this is a bug in kitc"),
                )
            }
        };
        self.answer(response);
        for message in std::mem::take(&mut self.state.notices) {
            let params = ShowMessageParams {
                typ: MessageType::WARNING,
                message,
            };
            self.send(Message::Notification(Notification::new(
                ShowMessage::METHOD.to_owned(),
                params,
            )));
        }
    }

    pub(crate) fn notification(&mut self, notification: Notification) {
        let method = notification.method.clone();
        if catch_unwind(AssertUnwindSafe(|| self.handle_notification(notification))).is_err() {
            self.recover(&method);
        }
    }

    /// Discards all cached results after a panic, because they may be incomplete.
    fn recover(&mut self, method: &str) {
        self.state.forget();
        self.log(format!(
            "{method} failed; this is a bug in kitc, the server continues"
        ));
    }

    fn log(&self, message: String) {
        let params = LogMessageParams {
            typ: MessageType::ERROR,
            message,
        };
        self.send(Message::Notification(Notification::new(
            LogMessage::METHOD.to_owned(),
            params,
        )));
    }

    fn handle_notification(&mut self, notification: Notification) {
        match notification.method.as_str() {
            DidOpenTextDocument::METHOD => {
                let Some(params) = self.read::<lsp_types::DidOpenTextDocumentParams>(notification)
                else {
                    return;
                };
                let opened = params.text_document;
                let path = self.state.path_of(&opened.uri);
                let stamp = self.state.next_stamp();
                self.state.forget_program(&opened.uri);
                self.state.open.insert(Document::new(
                    opened.uri,
                    path,
                    opened.version,
                    stamp,
                    &opened.text,
                ));
            }
            DidChangeTextDocument::METHOD => {
                let Some(params) =
                    self.read::<lsp_types::DidChangeTextDocumentParams>(notification)
                else {
                    return;
                };
                let (stamp, encoding) = (self.state.next_stamp(), self.state.encoding);
                let changed = params.text_document;
                // Ignore changes of documents that are not open.
                let Some(document) = self.state.open.get_mut(&changed.uri) else {
                    return;
                };
                document.change(changed.version, stamp, params.content_changes, encoding);
            }
            DidCloseTextDocument::METHOD => {
                let Some(params) = self.read::<lsp_types::DidCloseTextDocumentParams>(notification)
                else {
                    return;
                };
                self.state.open.remove(&params.text_document.uri);
                self.state.forget_program(&params.text_document.uri);
            }
            DidChangeWorkspaceFolders::METHOD => {
                let Some(params) =
                    self.read::<lsp_types::DidChangeWorkspaceFoldersParams>(notification)
                else {
                    return;
                };
                let paths = |folders: Vec<lsp_types::WorkspaceFolder>| -> Vec<_> {
                    folders
                        .into_iter()
                        .filter_map(|folder| folder.uri.to_file_path().ok())
                        .collect()
                };
                let removed = paths(params.event.removed);
                self.state
                    .folders
                    .retain(|folder| !removed.contains(folder));
                self.state.folders.extend(paths(params.event.added));
            }
            // Nothing to do: file versions are compared before a cached result is used.
            DidChangeWatchedFiles::METHOD | DidSaveTextDocument::METHOD => {}
            _ => {}
        }
    }

    fn read<T: DeserializeOwned>(&self, notification: Notification) -> Option<T> {
        match serde_json::from_value(notification.params) {
            Ok(params) => Some(params),
            Err(error) => {
                self.log(format!(
                    "invalid parameters of {}: {error}",
                    notification.method
                ));
                None
            }
        }
    }

    /// Publishes the diagnostics of all open documents and their modules, for files where they
    /// changed. If requests are waiting, names are analysed in the same pass.
    pub(crate) fn publish(&mut self, has_waiting_requests: bool) {
        let documents: Vec<Url> = self
            .state
            .open
            .iter()
            .map(|document| document.url.clone())
            .collect();
        let mut all: BTreeMap<Url, Vec<Diagnostic>> = BTreeMap::new();
        for url in documents {
            let program = match catch_unwind(AssertUnwindSafe(|| {
                self.state.findings(&url, has_waiting_requests)
            })) {
                Ok(program) => program,
                Err(_) => {
                    self.recover(PublishDiagnostics::METHOD);
                    continue;
                }
            };
            let Some(program) = program else { continue };
            for (file, found) in
                diagnostics::by_file(&program, self.state.encoding, &mut self.state.pages)
            {
                let known = all.entry(file).or_default();
                // A module is checked with each file that uses it: remove duplicates.
                for diagnostic in found {
                    if !known.contains(&diagnostic) {
                        known.push(diagnostic);
                    }
                }
            }
        }
        let gone: Vec<Url> = self
            .published
            .keys()
            .filter(|url| !all.contains_key(*url))
            .cloned()
            .collect();
        for url in gone {
            self.published.remove(&url);
            self.send_diagnostics(url, Vec::new());
        }
        for (url, found) in all {
            if self.published.get(&url) != Some(&found) {
                self.published.insert(url.clone(), found.clone());
                self.send_diagnostics(url, found);
            }
        }
    }

    fn send_diagnostics(&self, uri: Url, diagnostics: Vec<Diagnostic>) {
        let version = self.state.open.get(&uri).map(|document| document.version);
        let params = PublishDiagnosticsParams {
            uri,
            diagnostics,
            version,
        };
        self.send(Message::Notification(Notification::new(
            PublishDiagnostics::METHOD.to_owned(),
            params,
        )));
    }
}
