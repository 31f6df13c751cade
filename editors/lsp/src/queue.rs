//! Queue of incoming messages. Makes it possible to cancel requests and to process several
//! keystrokes together.

use std::collections::VecDeque;

use lsp_server::{Connection, ErrorCode, Message, Notification, Request, RequestId, Response};
use lsp_types::notification::{
    DidChangeTextDocument, DidCloseTextDocument, DidOpenTextDocument, Notification as _,
};
use serde::Deserialize as _;

use crate::uri;

/// Maximum number of queued messages. The client has to wait when the queue is full.
const MAX_WAITING: usize = 1024;

pub(crate) struct Queue<'a> {
    connection: &'a Connection,
    waiting: VecDeque<Message>,
}

impl<'a> Queue<'a> {
    pub(crate) fn new(connection: &'a Connection) -> Self {
        Self {
            connection,
            waiting: VecDeque::new(),
        }
    }

    /// Waits for the next message. Returns `None` if the client disconnected.
    pub(crate) fn next(&mut self) -> Option<Message> {
        self.fill();
        while self.waiting.is_empty() {
            self.take(self.connection.receiver.recv().ok()?);
        }
        self.waiting.pop_front()
    }

    /// Returns true if the next message is another document change.
    pub(crate) fn next_is_text_change(&mut self) -> bool {
        self.fill();
        let changes = [
            DidOpenTextDocument::METHOD,
            DidChangeTextDocument::METHOD,
            DidCloseTextDocument::METHOD,
        ];
        matches!(self.waiting.front(), Some(Message::Notification(next)) if changes.contains(&next.method.as_str()))
    }

    fn fill(&mut self) {
        while self.waiting.len() < MAX_WAITING
            && let Ok(message) = self.connection.receiver.try_recv()
        {
            self.take(message);
        }
    }

    /// Queues a message, or answers the waiting request that it cancels.
    fn take(&mut self, mut message: Message) {
        if let Message::Request(Request { params, .. })
        | Message::Notification(Notification { params, .. }) = &mut message
        {
            uri::escape_all(params);
        }
        let params = match message {
            Message::Notification(cancel) if cancel.method == "$/cancelRequest" => cancel.params,
            other => return self.waiting.push_back(other),
        };
        let Ok(id) = RequestId::deserialize(&params["id"]) else {
            return;
        };
        let is_meant =
            |waiting: &Message| matches!(waiting, Message::Request(request) if request.id == id);
        if let Some(at) = self.waiting.iter().position(is_meant) {
            self.waiting.remove(at);
            let code = ErrorCode::RequestCanceled as i32;
            let response = Response::new_err(id, code, "cancelled".to_owned());
            // The next read reports a closed connection.
            let _ = self.connection.sender.send(response.into());
        }
    }
}
