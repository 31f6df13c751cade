//! Message handling and publication of diagnostics.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use kit_lang::Source;
use lsp_server::{Connection, ErrorCode, Message, Notification, Request, RequestId, Response};
use lsp_types::notification::{
    DidChangeTextDocument, DidChangeWatchedFiles, DidChangeWorkspaceFolders, DidCloseTextDocument,
    DidOpenTextDocument, LogMessage, Notification as _, PublishDiagnostics,
};
use lsp_types::request::{RegisterCapability, Request as _};
use lsp_types::{
    ClientCapabilities, Diagnostic, LogMessageParams, MessageType, PublishDiagnosticsParams, Uri,
};
use serde_json::{Value, from_value, json};

use crate::diagnostics;
use crate::documents::Document;
use crate::program::Program;
use crate::requests;
use crate::state::{State, path_of};
use crate::workspace::folder_paths;

/// Patterns of the files that are always watched. The last one finds most files of `file("…")` that
/// are missing and then created.
const WATCHED: [&str; 3] = ["**/*.kit", "**/kit.lock", "**/*.{sh,json,yaml,yml,toml}"];

/// Server state and the connection to the client.
pub(crate) struct Server<'a> {
    state: State,
    connection: &'a Connection,
    /// Last published diagnostics of each file.
    published: BTreeMap<Uri, Vec<Diagnostic>>,
    /// Patterns of the files whose changes the client reports. None if it cannot watch files.
    watched: Option<BTreeSet<String>>,
}

/// Error response to a request.
#[derive(Debug)]
pub(crate) struct RequestError {
    pub(crate) code: ErrorCode,
    pub(crate) message: String,
}

/// The result of a request that may have no answer.
pub(crate) type Reply<T> = Result<Option<T>, RequestError>;

impl RequestError {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }
}

impl<'a> Server<'a> {
    pub(crate) fn new(state: State, connection: &'a Connection) -> Self {
        Self {
            state,
            connection,
            published: BTreeMap::new(),
            watched: None,
        }
    }

    /// Asks the client to report changes of files on disk.
    pub(crate) fn register_file_watchers(&mut self, editor: &ClientCapabilities) {
        let can_watch = editor
            .workspace
            .as_ref()
            .and_then(|workspace| workspace.did_change_watched_files?.dynamic_registration);
        self.watched = (can_watch == Some(true)).then(BTreeSet::new);
        self.watch(WATCHED.map(str::to_owned).into());
    }

    /// Asks the client to report changes of the files that a program has read with `file("…")`.
    fn watch_text_files(&mut self, program: &Program) {
        // Patterns have no escapes, and `?` matches any character.
        let pattern = |file: &Source| {
            let name = file.name.rsplit('/').next().unwrap_or_default();
            format!("**/{}", name.replace(['*', '[', ']', '{', '}'], "?"))
        };
        self.watch(program.sources.text_files().map(pattern).collect());
    }

    /// Registers the patterns that are not yet watched.
    fn watch(&mut self, mut patterns: Vec<String>) {
        let Some(watched) = &mut self.watched else {
            return;
        };
        let id = match watched.len() {
            0 => "watched-files".to_owned(),
            count => format!("watched-files-{count}"),
        };
        patterns.retain(|pattern| watched.insert(pattern.clone()));
        if patterns.is_empty() {
            return;
        }
        let watchers = patterns
            .iter()
            .map(|pattern| json!({ "globPattern": pattern }));
        let params = json!({ "registrations": [{
            "id": id,
            "method": DidChangeWatchedFiles::METHOD,
            "registerOptions": { "watchers": Value::from_iter(watchers) },
        }] });
        self.send(Request::new(
            RequestId::from(id),
            RegisterCapability::METHOD.to_owned(),
            params,
        ));
    }

    /// Sends a message. Ignores a closed connection: the next read reports it.
    pub(crate) fn send(&self, message: impl Into<Message>) {
        let _ = self.connection.sender.send(message.into());
    }

    fn notify<N: lsp_types::notification::Notification>(&self, params: N::Params) {
        self.send(Notification::new(N::METHOD.to_owned(), params));
    }

    /// Handles a request. A panic is reported to the client, and the server continues.
    pub(crate) fn request(&mut self, request: Request) {
        let id = request.id.clone();
        let method = request.method.clone();
        let state = &mut self.state;
        let answered = catch_unwind(AssertUnwindSafe(|| requests::answer(state, request)));
        let response = match answered {
            Ok(Ok(value)) => Response::new_ok(id, value),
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
        self.send(response);
    }

    pub(crate) fn notification(&mut self, notification: Notification) {
        let Notification { method, params } = notification;
        match catch_unwind(AssertUnwindSafe(|| self.update_state(&method, params))) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => self.log(format!("invalid parameters of {method}: {error}")),
            Err(_) => self.recover(&method),
        }
    }

    /// Discards all cached results after a panic, because they may be incomplete.
    fn recover(&mut self, method: &str) {
        self.state.programs.clear();
        self.log(format!(
            "{method} failed; this is a bug in kitc, the server continues"
        ));
    }

    fn log(&self, message: String) {
        let params = LogMessageParams {
            typ: MessageType::ERROR,
            message,
        };
        self.notify::<LogMessage>(params);
    }

    fn update_state(&mut self, method: &str, params: Value) -> serde_json::Result<()> {
        let state = &mut self.state;
        match method {
            DidOpenTextDocument::METHOD => {
                let opened =
                    from_value::<lsp_types::DidOpenTextDocumentParams>(params)?.text_document;
                let path = path_of(&opened.uri);
                state.set_document(
                    Document::new(opened.uri, path, &opened.text),
                    opened.version,
                );
            }
            DidChangeTextDocument::METHOD => {
                let params: lsp_types::DidChangeTextDocumentParams = from_value(params)?;
                let changed = params.text_document;
                // Ignore changes of documents that are not open.
                if let Some(document) = state.open.get(&changed.uri).cloned() {
                    // The positions of each change refer to the text after the previous one.
                    let changes = params.content_changes.into_iter();
                    state.set_document(changes.fold(document, Document::changed), changed.version);
                }
            }
            DidCloseTextDocument::METHOD => {
                let closed =
                    from_value::<lsp_types::DidCloseTextDocumentParams>(params)?.text_document;
                state.open.remove(&closed.uri);
                state.programs.remove(&closed.uri);
            }
            DidChangeWorkspaceFolders::METHOD => {
                let event = from_value::<lsp_types::DidChangeWorkspaceFoldersParams>(params)?.event;
                let removed = folder_paths(&event.removed);
                state.folders.retain(|folder| !removed.contains(folder));
                state.folders.extend(folder_paths(&event.added));
            }
            // Changed files need nothing: their versions are compared before a result is used.
            _ => {}
        }
        Ok(())
    }

    /// Publishes the diagnostics of all open documents and their modules, for files where they
    /// changed.
    pub(crate) fn publish(&mut self) {
        let mut all: BTreeMap<Uri, Vec<Diagnostic>> = BTreeMap::new();
        for document in self.state.open.clone().values() {
            let check = AssertUnwindSafe(|| self.state.program(document));
            let Ok(program) = catch_unwind(check) else {
                self.recover(PublishDiagnostics::METHOD);
                continue;
            };
            self.watch_text_files(&program);
            for (file, found) in diagnostics::by_file(&program, &self.state.pages) {
                let known = all.entry(file).or_default();
                // A module is checked with each file that uses it: remove duplicates.
                for diagnostic in found {
                    if !known.contains(&diagnostic) {
                        known.push(diagnostic);
                    }
                }
            }
        }
        for url in self.published.keys().filter(|url| !all.contains_key(*url)) {
            self.send_diagnostics(url.clone(), Vec::new());
        }
        for (url, found) in &all {
            if self.published.get(url) != Some(found) {
                self.send_diagnostics(url.clone(), found.clone());
            }
        }
        self.published = all;
    }

    fn send_diagnostics(&self, uri: Uri, diagnostics: Vec<Diagnostic>) {
        let version = self.state.open.get(&uri).map(|document| document.version);
        let params = PublishDiagnosticsParams {
            uri,
            diagnostics,
            version,
        };
        self.notify::<PublishDiagnostics>(params);
    }
}
